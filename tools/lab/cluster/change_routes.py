"""The two hosts of the change lab, the bytes that they read, and the routes by which a folder gets from one to the other."""

import abc
import functools
import os
import pathlib
import re
import select
import time
from collections.abc import Callable
from typing import NamedTuple

from tests.kit.waiting import eventually
from tools.lab.cluster import network
from tools.lab.cluster.change_folder import MIB
from tools.lab.cluster.cp import SETTLE_SECONDS, SOURCE, start_sshd
from tools.lab.cluster.lab import TRACKER_PORT, Failed
from tools.lab.cluster.scenario import Link
from tools.lab.cluster.testbed import Command, Testbed

TARGET, TRACKER = "target", "tracker"
RATE = 10e9 / 8
TIMEOUT_S = 900
# The hosts are idle once they read less than this in this time.
IDLE_MIB, IDLE_S = 0.05, 1


class Cost(NamedTuple):
    source_mib: float
    target_mib: float
    seconds: float


class ChangeTestbed(Testbed):
    """The name of each process starts with that of its host."""

    def __init__(self, binary: str, cuts: str, parent: str, logs: pathlib.Path | None) -> None:
        super().__init__(network.Network({name: Link(RATE, RATE) for name in (SOURCE, TARGET, TRACKER)}), parent, logs)
        self.binary, self.source = binary, self.folder / "data"
        self._environment |= {"P2P_CHUNKING": cuts, "PATH": f"{self.folder}/bin:{os.environ['PATH']}"}
        self._launched = 0
        self._read_by_ended: dict[str, float] = {}

    def launch(self, host: str, *words: object) -> str:
        self._launched += 1
        self.start(name := f"{host}-{self._launched}", host, *words)
        return name

    def finish(self, name: str) -> None:
        # The counters of a process vanish when it is reaped.
        with open(os.pidfd_open(self.processes[name].pid), "rb", buffering=0) as handle:
            if not select.select([handle], [], [], TIMEOUT_S)[0]:
                raise Failed(f"{name} did not finish in {TIMEOUT_S} s: {self.log_of(name)[-800:]}")
        self._read_by_ended[name] = self._read_by(name)
        if code := self.processes.pop(name).wait():
            raise Failed(f"{name} exited with code {code}: {self.log_of(name)[-800:]}")

    def call(self, host: str, *words: object) -> None:
        self.finish(self.launch(host, *words))

    def read_mib(self, host: str) -> float:
        read = self._read_by_ended | {name: self._read_by(name) for name in self.processes}
        return sum(mib for name, mib in read.items() if name.startswith(host))

    def is_idle(self) -> bool:
        before = self.read_mib(SOURCE) + self.read_mib(TARGET)
        time.sleep(IDLE_S)
        return self.read_mib(SOURCE) + self.read_mib(TARGET) - before < IDLE_MIB

    def _read_by(self, name: str) -> float:
        """Includes the children that the process has reaped, such as the sessions of sshd."""
        words = pathlib.Path(f"/proc/{self.processes[name].pid}/io").read_text().split()
        return int(words[words.index("rchar:") + 1]) / MIB


class Route(abc.ABC):
    def __init__(self, bed: ChangeTestbed, copy: pathlib.Path) -> None:
        self.bed, self.copy = bed, copy
        self._seeders: list[str] = []  # that serve only the running update

    @abc.abstractmethod
    def update(self) -> None:
        """Returns when the copy is current."""

    def measure(self) -> Cost:
        """The bytes include those that daemons read after the update; the time does not."""
        bed = self.bed
        time.sleep(SETTLE_SECONDS)
        source, target, began = bed.read_mib(SOURCE), bed.read_mib(TARGET), time.monotonic()
        self.update()
        seconds = time.monotonic() - began

        while self._seeders:
            bed.processes[self._seeders[-1]].terminate()
            bed.finish(self._seeders.pop())
        if not eventually(bed.is_idle, TIMEOUT_S):
            raise Failed(f"the hosts still read {TIMEOUT_S} s after an update")
        return Cost(bed.read_mib(SOURCE) - source, bed.read_mib(TARGET) - target, seconds)

    def verify(self) -> None:
        done = self.bed.run_on(TARGET, "diff", "--recursive", "--brief", self.bed.source, self.copy)
        if done.returncode != 0:
            raise Failed(f"the copy is wrong: {(done.stdout + done.stderr).decode()[:800]}")


class OverSsh(Route):
    def __init__(self, bed: ChangeTestbed, name: str) -> None:
        super().__init__(bed, bed.folder / TARGET / name)
        self.remote = f"{TARGET}:{bed.folder}/home/{name}"
        if TARGET not in bed.processes:
            start_sshd(bed, [TARGET])


class Rsync(OverSsh):
    def __init__(self, bed: ChangeTestbed) -> None:
        super().__init__(bed, "rsync")

    def update(self) -> None:
        self.bed.call(SOURCE, "rsync", "-a", "--delete", f"{self.bed.source}/", self.remote)


class Cp(OverSsh):
    def __init__(self, bed: ChangeTestbed) -> None:
        super().__init__(bed, "cp")
        bed.call(SOURCE, bed.binary, "cp", bed.folder / "ssh.conf", f"{TARGET}:~/")  # uploads the binary

    def update(self) -> None:
        self.bed.call(SOURCE, self.bed.binary, "cp", "-T", self.bed.source, self.remote, "--update", "--delete")


class InCluster(Route):
    def __init__(self, bed: ChangeTestbed, copy: pathlib.Path, has_agents: bool) -> None:
        super().__init__(bed, copy)
        self._has_agents = has_agents
        key, address = bed.folder / "cluster.key", f"{bed.network.address(TRACKER)}:{TRACKER_PORT}"
        bed.output_of(Command(TRACKER, [bed.binary, "keygen", "-o", key]))
        bed.start(TRACKER, TRACKER, bed.binary, "tracker", "--listen", address, "--cluster-key", key)
        bed.wait_until(TRACKER, lambda: address in bed.log_of(TRACKER))
        self._cluster = ["--tracker", address, "--cluster-key", str(key)]

        for host in (SOURCE, TARGET) if has_agents else ():
            agent = bed.launch(host, bed.binary, "agent", "--store", bed.folder / f"store-{host}", "--socket", bed.folder / f"{host}.sock",
                               "--min-free", 0, *self._cluster)
            bed.wait_until(agent, lambda: "an agent with" in bed.log_of(agent))

    def p2p(self, host: str, *arguments: object) -> str:
        flags = ["--agent", f"{self.bed.folder}/{host}.sock"] if self._has_agents else ["--no-agent", *self._cluster]
        return self.bed.launch(host, self.bed.binary, *arguments, *flags)

    def serve(self, *arguments: object) -> str:
        """Runs `seed` or `publish`, and returns its link."""
        def links() -> list[str]:
            return re.findall(r"^(p2p://\S+)\n", self.bed.log_of(name), re.MULTILINE)

        name = self.p2p(SOURCE, *arguments)
        if self._has_agents:
            self.bed.finish(name)
        else:
            self._seeders.append(name)
            self.bed.wait_until(name, links, TIMEOUT_S)
        return links()[0]


class Fetch(InCluster):
    def __init__(self, bed: ChangeTestbed, has_agents: bool = False, pins: bool = False) -> None:
        super().__init__(bed, bed.folder / "fetched", has_agents)
        self._flags = ["--update", "--delete", *["--pin"] * pins]

    def update(self) -> None:
        self.bed.finish(self.p2p(TARGET, "fetch", self.serve("seed", self.bed.source), "-o", self.copy, *self._flags))


class Follow(InCluster):
    def __init__(self, bed: ChangeTestbed, has_agents: bool = False) -> None:
        super().__init__(bed, bed.folder / "releases/current", has_agents)
        self._key = bed.folder / "publisher.key"
        self._follower: str | None = None
        bed.call(SOURCE, bed.binary, "keygen", "--publisher", "-o", self._key)

    def update(self) -> None:
        before = os.path.realpath(self.copy)
        link = self.serve("publish", "data", self.bed.source, "--key", self._key)
        self._follower = self._follower or self.p2p(TARGET, "follow", link, "--into", self.copy.parent, "--keep", 2)
        self.bed.wait_until(self._follower, lambda: os.path.realpath(self.copy) != before, TIMEOUT_S)


ROUTES: dict[str, Callable[[ChangeTestbed], Route]] = {
    "rsync": Rsync,
    "cp": Cp,
    "fetch": Fetch,
    "fetch-agents": functools.partial(Fetch, has_agents=True),
    "fetch-pin": functools.partial(Fetch, has_agents=True, pins=True),
    "follow": Follow,
    "follow-agents": functools.partial(Follow, has_agents=True),
}
