"""The steps that start p2p's tracker, agents and commands on the hosts of a lab."""

import json
import pathlib
import shlex
from collections.abc import Collection, Sequence

from tools.lab.cluster.home_testbed import SOURCE, TRACKER, HomeTestbed, agent_of
from tools.lab.cluster.lab import TRACKER_PORT

POLL_S = 0.25


class Deployment:
    """The base class of a lab's routes."""

    def __init__(self, bed: HomeTestbed, binary: str, timeout_s: float, servers: Collection[str] = ()) -> None:
        """The processes of the hosts in `servers` get a higher priority."""
        self._bed, self._binary, self._timeout_s, self._servers = bed, binary, timeout_s, servers
        self._key = ["--cluster-key", str(bed.folder / "cluster.key")]
        self._tracker = f"{bed.network.address(TRACKER)}:{TRACKER_PORT}"
        self._cluster = ["--tracker", self._tracker, *self._key]

    def _make_cluster_key(self) -> None:
        self._output_of("keygen", "-o", self._key[1])

    def _start_tracker(self) -> None:
        self._start(TRACKER, TRACKER, "tracker", "--listen", self._tracker, *self._key)
        self._bed.first_line(TRACKER)

    def _start_agents(self, hosts: Sequence[str], *flags: object) -> None:
        bed = self._bed
        for host in hosts:
            bed.launch(agent_of(host), host, self._binary, "agent", "--store", "store", "--socket", self._socket(host), "--min-free", 0,
                       *self._cluster, *flags, is_server=host in self._servers)
        for host in hosts:
            bed.wait_until(agent_of(host), self._socket(host).exists)

    def _start_holders(self, hosts: Sequence[str], space: str = "1GiB") -> None:
        """`--copies all` covers only the agents that have reported to the tracker."""
        def have_reported() -> bool:
            listed = self._output_of("hosts", "--json", *self._cluster).splitlines()
            return sum(json.loads(line)["state"] == "up" for line in listed) == len(hosts)

        self._start_agents(hosts, "--replica-space", space)
        self._bed.wait_until(TRACKER, have_reported, self._timeout_s, POLL_S)

    def _prepare_cp(self, hosts: Sequence[str], login_s: float) -> None:
        """The hosts already have p2p, and a script stands in for ssh."""
        bed = self._bed
        programs, by_address = bed.folder / "bin", bed.folder / "by-address"
        programs.mkdir()
        (programs / "p2p").symlink_to(self._binary)
        by_address.mkdir()
        for host in hosts:
            (by_address / bed.network.address(host)).symlink_to(bed.home(host))
        (bed.folder / "hosts").write_text("".join(f"{bed.network.address(host)}\n" for host in hosts))
        (programs / "rsh").write_text(f"""#!/bin/sh
cd -P {shlex.quote(str(by_address))}/"$1" || exit 255
shift
sleep {login_s}
exec nice -n 19 nsenter --net="/run/netns/{bed.network.namespace('${PWD##*/}')}" \\
  env -i HOME="$PWD" PATH={shlex.quote(str(programs))}:/usr/bin:/bin P2P_NO_AGENT=true sh -c "$*"
""")
        (programs / "rsh").chmod(0o755)

    def _start_cp(self, name: str, *arguments: object) -> None:
        """The hosts' processes are children of `cp`. Its PID namespace ends them with it.

        They lower their own priority, in place of a server's higher one, which they would inherit.
        """
        bed = self._bed
        bed.launch(name, SOURCE, "unshare", "--pid", "--kill-child", "--mount-proc", self._binary, "cp", *arguments,
                   "--hosts", bed.folder / "hosts", "--rsh", shlex.quote(str(bed.folder / "bin/rsh")), "--no-agent")

    def _start(self, name: str, host: str, *arguments: object) -> None:
        """A host without an agent of the lab must not find this machine's agent."""
        variables = {"P2P_AGENT": str(self._socket(host))} if agent_of(host) in self._bed.processes else {"P2P_NO_AGENT": "true"}
        self._bed.launch(name, host, self._binary, *arguments, variables=variables, is_server=host in self._servers)

    def _output_of(self, command: str, *arguments: object) -> str:
        """Runs a command on the source."""
        self._start(command, SOURCE, command, *arguments)
        return self._bed.finish(command, self._timeout_s)

    def _socket(self, host: str) -> pathlib.Path:
        return self._bed.home(host) / "agent.sock"
