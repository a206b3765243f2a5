"""How the file reaches the hosts of the crowd lab. Each route starts its daemons and fetches first, and then measures the transfer."""

import base64
import json
import pathlib
import shlex
import time
from collections.abc import Callable, Sequence

from tests.kit.checkout import python_command
from tools.lab.cluster.busy_libtorrent import PYTHON
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.crowd_rows import Route
from tools.lab.cluster.crowd_testbed import FILE_NAME, POLL_S, SOURCE, TRACKER, CrowdTestbed, Transfer, agent_of
from tools.lab.cluster.lab import GOSSIP_PORT, TRACKER_PORT

FETCH_STARTS_PER_S = 200
LIBTORRENT = python_command(pathlib.Path(__file__).resolve().with_name("crowd_libtorrent.py"), interpreter=PYTHON)


class Crowd:
    def __init__(self, bed: CrowdTestbed, binary: str) -> None:
        self._bed, self._binary = bed, binary
        self._key = ["--cluster-key", str(bed.folder / "cluster.key")]
        self._tracker = f"{bed.network.address(TRACKER)}:{TRACKER_PORT}"
        self._cluster = ["--tracker", self._tracker, *self._key]

    def run(self) -> Figures:
        routes: dict[Route, Callable[[], Figures]] = {
            Route.DIRECT: self._direct, Route.TRACKER: self._by_tracker, Route.GOSSIP: self._by_gossip, Route.AGENTS: self._by_agents,
            Route.FOLLOW: self._follow, Route.REPLICAS: self._replicas, Route.CP: self._cp, Route.HOLDERS: self._from_holders}
        self._output_of("keygen", "-o", self._key[1])
        return routes[self._bed.row.route]()

    # ---- routes ----

    def _direct(self) -> Figures:
        return self._seed_and_fetch([])

    def _by_tracker(self) -> Figures:
        self._start_tracker()
        return self._seed_and_fetch(self._cluster)

    def _by_gossip(self) -> Figures:
        member = f"{self._bed.network.address(TRACKER)}:{GOSSIP_PORT}"
        self._start(TRACKER, TRACKER, "node", "--gossip", member, *self._key)
        self._bed.first_line(TRACKER)
        return self._seed_and_fetch(["--gossip", f":{GOSSIP_PORT}", "--join", member, *self._key])

    def _by_agents(self) -> Figures:
        self._start_tracker()
        self._start_agents([SOURCE, *self._bed.hosts])
        return self._seed_and_fetch([])

    def _from_holders(self) -> Figures:
        bed = self._bed
        self._start_tracker()
        self._start_holders(bed.holders)
        link = self._output_of("seed", bed.original, "--copies", len(bed.holders), *self._cluster).strip()

        self._start_fetches(self._cluster)
        return bed.measure(lambda: begin_fetches(bed, link))

    def _follow(self) -> Figures:
        """A small first release shows that every follower is connected."""
        bed = self._bed
        self._start_tracker()
        self._output_of("keygen", "--publisher", "-o", "publisher.key")
        flags = ["--key", "publisher.key", *self._cluster]
        first = bed.home(SOURCE) / "first"
        first.mkdir()
        (first / "marker").write_text("first")
        self._start("first-publisher", SOURCE, "publish", "app", first, *flags)
        name = bed.first_line("first-publisher")

        for host in bed.hosts:
            self._start(host, host, "follow", name, "--into", "app", "--json", *self._key)
        for host in bed.hosts:
            bed.wait_until(host, (bed.home(host) / "app/current/marker").exists, bed.row.timeout_s)
        bed.processes["first-publisher"].terminate()
        bed.processes["first-publisher"].wait()

        def has_failed(host: str) -> bool:
            return any(event.get("state") == "failed" and event["release"] > 1 for event in bed.new_events(host))

        def begin() -> Transfer:
            self._start(SOURCE, SOURCE, "publish", "app", bed.original.parent, *flags)
            bed.first_line(SOURCE)
            return Transfer(lambda host: bed.home(host) / "app/current" / FILE_NAME, has_failed=has_failed)

        return bed.measure(begin)

    def _replicas(self) -> Figures:
        bed = self._bed
        self._start_tracker()
        self._start_holders(bed.hosts)

        def begin() -> Transfer:
            self._start(SOURCE, SOURCE, "seed", bed.original, "--copies", "all", *self._cluster)
            content = base64.urlsafe_b64decode(bed.first_line(SOURCE).removeprefix("p2p://")[:43] + "=").hex()
            return Transfer(lambda host: bed.home(host) / f"store/contents/{content}/data", command=SOURCE)

        return bed.measure(begin)

    def _cp(self) -> Figures:
        """The hosts already have p2p, and a script stands in for ssh."""
        bed = self._bed
        programs, by_address = bed.folder / "bin", bed.folder / "by-address"
        programs.mkdir()
        (programs / "p2p").symlink_to(self._binary)
        by_address.mkdir()
        for host in bed.hosts:
            (by_address / bed.network.address(host)).symlink_to(bed.home(host))
        (bed.folder / "hosts").write_text("".join(f"{bed.network.address(host)}\n" for host in bed.hosts))
        (programs / "rsh").write_text(f"""#!/bin/sh
cd -P {shlex.quote(str(by_address))}/"$1" || exit 255
shift
sleep {bed.row.login_s}
exec nsenter --net="/run/netns/{bed.network.namespace('${PWD##*/}')}" \\
  env -i HOME="$PWD" PATH={shlex.quote(str(programs))}:/usr/bin:/bin P2P_NO_AGENT=true sh -c "$*"
""")
        (programs / "rsh").chmod(0o755)

        def begin() -> Transfer:
            # The hosts' processes are children of `cp`. Its PID namespace ends them with it, and it is no server, or they would inherit its priority.
            bed.launch(SOURCE, SOURCE, "unshare", "--pid", "--kill-child", "--mount-proc", self._binary, "cp", bed.original, f":{FILE_NAME}",
                       "--hosts", bed.folder / "hosts", "--rsh", shlex.quote(str(programs / "rsh")), "--no-agent")
            return Transfer(lambda host: bed.home(host) / FILE_NAME, command=SOURCE)

        return bed.measure(begin)

    # ---- steps ----

    def _seed_and_fetch(self, flags: Sequence[str]) -> Figures:
        def begin() -> Transfer:
            self._start(SOURCE, SOURCE, "seed", self._bed.original, *flags)
            return begin_fetches(self._bed, self._bed.first_line(SOURCE))

        self._start_fetches(flags)
        return self._bed.measure(begin)

    def _start_fetches(self, flags: Sequence[str]) -> None:
        """Each fetch waits for the link on stdin, so that all begin at once."""
        row = self._bed.row
        if row.fault:
            flags = [*flags, "--json", "--stall-timeout", f"{row.stall_timeout_s:g}s"]
        for host in self._bed.hosts:
            self._start(host, host, "fetch", "-", *flags)
        time.sleep(1 + row.hosts / FETCH_STARTS_PER_S)

    def _start_tracker(self) -> None:
        self._start(TRACKER, TRACKER, "tracker", "--listen", self._tracker, *self._key)
        self._bed.first_line(TRACKER)

    def _start_agents(self, hosts: Sequence[str], *flags: object) -> None:
        bed = self._bed
        for host in hosts:
            bed.launch(agent_of(host), host, self._binary, "agent", "--store", "store", "--socket", self._socket(host), "--min-free", 0,
                       *self._cluster, *flags, is_server=self._is_server(host))
        for host in hosts:
            bed.wait_until(agent_of(host), self._socket(host).exists)

    def _start_holders(self, hosts: Sequence[str]) -> None:
        """`--copies all` covers only the agents that have reported to the tracker."""
        def have_reported() -> bool:
            listed = self._output_of("hosts", "--json", *self._cluster).splitlines()
            return sum(json.loads(line)["state"] == "up" for line in listed) == len(hosts)

        self._start_agents(hosts, "--replica-space", "1GiB")
        self._bed.wait_until(TRACKER, have_reported, self._bed.row.timeout_s, POLL_S)

    def _start(self, name: str, host: str, *arguments: object) -> None:
        """A host without an agent of the lab must not find this machine's agent."""
        variables = {"P2P_AGENT": str(self._socket(host))} if agent_of(host) in self._bed.processes else {"P2P_NO_AGENT": "true"}
        self._bed.launch(name, host, self._binary, *arguments, variables=variables, is_server=self._is_server(host))

    def _output_of(self, command: str, *arguments: object) -> str:
        """Runs a command on the source."""
        self._start(command, SOURCE, command, *arguments)
        return self._bed.finish(command, self._bed.row.timeout_s)

    def _is_server(self, host: str) -> bool:
        return host in (SOURCE, TRACKER, *self._bed.holders)

    def _socket(self, host: str) -> pathlib.Path:
        return self._bed.home(host) / "agent.sock"


def begin_fetches(bed: CrowdTestbed, link: str) -> Transfer:
    for host in bed.hosts:
        bed.send_line(host, link)
    return Transfer(lambda host: bed.home(host) / FILE_NAME)


def run_p2p(binary: str, bed: CrowdTestbed) -> Figures:
    return Crowd(bed, binary).run()


def run_libtorrent(bed: CrowdTestbed) -> Figures:
    """Every host has the torrent before the clock starts."""
    torrents, tracker = bed.folder / "torrents", bed.network.address(TRACKER)
    bed.launch(TRACKER, TRACKER, *LIBTORRENT, "tracker", torrents, bed.original.parent, tracker, is_server=True)
    bed.first_line(TRACKER)

    for host in [SOURCE, *bed.hosts]:
        bed.launch(host, host, *LIBTORRENT, "peer", torrents, bed.original.parent.name, tracker, bed.network.address(host), is_server=host == SOURCE)
    for host in [SOURCE, *bed.hosts]:
        bed.first_line(host)
    bed.send_line(SOURCE, "")
    bed.wait_until(SOURCE, (bed.home(SOURCE) / FILE_NAME).exists)
    return bed.measure(lambda: begin_fetches(bed, ""))
