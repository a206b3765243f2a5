"""What p2p does in a run of the busy lab. Each workload seeds, measures a transfer, and then verifies every copy."""

import base64
import pathlib
import random
import struct
import time
from collections.abc import Sequence
from typing import NamedTuple

from tools.lab.cluster.busy_testbed import SEEDER, TRACKER, BusyTestbed, verify
from tools.lab.cluster.change_folder import Folder, mixed_sizes
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.lab import TRACKER_PORT
from tools.lab.cluster.testbed import Command, Failed
from tools.lab.cluster.trees import mount_points

# The hotfix starts when the links have had time for this share of a background content of so many times its size.
BACKGROUND_HEAD_START, BACKGROUND_FACTOR = 0.225, 20
CHANGED_WEIGHTS = 0.01


class Binaries(NamedTuple):
    seeder: str  # also runs the tracker
    hosts: Sequence[str]  # assigned in rotation
    seed_flags: Sequence[str] = ()


class Content(NamedTuple):
    source: pathlib.Path
    link: str
    seeder: str


class Agents:
    """Starts an agent on each host, and the tracker, all with one cluster key."""

    def __init__(self, bed: BusyTestbed, binaries: Binaries, agent_flags: Sequence[str] = ()) -> None:
        self.bed, self._seed_flags = bed, binaries.seed_flags
        self._key = bed.folder / "cluster.key"
        self._binary = {SEEDER: binaries.seeder} | {host: binaries.hosts[number % len(binaries.hosts)] for number, host in enumerate(bed.hosts)}
        bed.output_of(self.command(SEEDER, "keygen", "-o", self._key))
        flags = ["--cluster-key", self._key]
        if bed.load.tracker:
            address = f"{bed.network.address(TRACKER)}:{TRACKER_PORT}"
            bed.start(TRACKER, TRACKER, binaries.seeder, "tracker", "--listen", address, *flags)
            bed.wait_until(TRACKER, lambda: address in bed.log_of(TRACKER))
            flags += ["--tracker", address]
        for host, binary in self._binary.items():
            bed.start(host, host, binary, "agent", "--store", bed.folder / f"store-{host}", "--socket", self._socket(host), *flags, *agent_flags)
        for host in self._binary:
            bed.wait_until(host, lambda: bed.run_on(host, self._binary[host], "status", "--agent", self._socket(host)).returncode == 0)

    def command(self, host: str, *arguments: object) -> Command:
        return Command(host, [self._binary[host], *arguments], {"P2P_AGENT": self._socket(host)})

    def command_with_fallback(self, host: str, *arguments: object) -> Command:
        """For mounts and --from. Binaries older than --trust-peers run them without the agent, and so need the key."""
        command = self.command(host, *arguments)
        if "--trust-peers" in self.bed.output_of(self.command(host, "agent", "--help")):
            return command
        return Command(host, [*command.words, "--cluster-key", self._key], {"P2P_NO_AGENT": "true"})

    def seed(self, source: pathlib.Path, host: str = SEEDER) -> Content:
        return Content(source, self.bed.output_of(self.command(host, "seed", source, *self._seed_flags)).strip(), host)

    def stored(self, host: str, content: Content) -> pathlib.Path:
        """Verification reads the store directly, because `fetch -o` would repair wrong bytes."""
        identifier = base64.urlsafe_b64decode(content.link.removeprefix("p2p://")[:43] + "=").hex()
        return self.bed.folder / f"store-{host}/contents/{identifier}/data"

    def fetch_everywhere(self, contents: Sequence[Content]) -> Figures:
        fetches = [(host, content) for content in contents for host in self.bed.hosts if host not in (content.seeder, *self.bed.holders)]
        figures = self.measure([self.command(host, "fetch", content.link, "--store-only", "--quiet") for host, content in fetches])
        for host, content in fetches:
            verify(self.stored(host, content), content.source)
        return figures

    def measure(self, commands: Sequence[Command]) -> Figures:
        return self.bed.measure(lambda: self.bed.run_together(commands, self.bed.load.timeout_s))

    def _socket(self, host: str) -> str:
        return f"{self.bed.folder}/{host}.sock"


def without(figures: Figures, *keys: str) -> Figures:
    return {key: value for key, value in figures.items() if key not in keys}


def fetch(bed: BusyTestbed, agents: Agents) -> Figures:
    return agents.fetch_everywhere([agents.seed(bed.new_source(size)) for size in bed.load.sizes()])


def folder(bed: BusyTestbed, agents: Agents) -> Figures:
    return agents.fetch_everywhere([agents.seed(Folder(bed.sources / "folder", mixed_sizes(bed.load.size)).root)])


def holders(bed: BusyTestbed, agents: Agents) -> Figures:
    sources = [bed.new_source(size) for size in bed.load.sizes()]
    return agents.fetch_everywhere([[agents.seed(source, host) for host in bed.holders][0] for source in sources])


def exchange(bed: BusyTestbed, agents: Agents) -> Figures:
    contents = [agents.seed(bed.new_source(bed.load.size // bed.load.count), host) for host in bed.hosts]
    return without(agents.fetch_everywhere(contents), "seeder_copies")


def hotfix(bed: BusyTestbed, agents: Agents) -> Figures:
    """Bytes and CPU are left out, because they include the background transfer."""
    background = agents.seed(bed.new_source(BACKGROUND_FACTOR * bed.load.size))
    contents = [agents.seed(bed.new_source(size)) for size in bed.load.sizes()]
    bed.run_together([agents.command(host, "fetch", background.link, "--store-only", "--detach") for host in bed.hosts], bed.load.timeout_s)
    time.sleep(BACKGROUND_HEAD_START * BACKGROUND_FACTOR * bed.load.bound_s)
    return without(agents.fetch_everywhere(contents), "seeder_copies", "received_copies", "cpu_s_per_gib", "switches_per_chunk")


def mount(bed: BusyTestbed, agents: Agents) -> Figures:
    """Mounting is timed too, because a mount starts to fetch at once."""
    sources = [bed.new_source(size) for size in bed.load.sizes()]
    link = agents.seed(bed.sources).link
    mounts = [agents.command_with_fallback(host, "mount", link, bed.folder / host) for host in bed.hosts]
    copies = {(host, source): bed.folder / f"{host}-{source.name}" for source in sources for host in bed.hosts}

    def mount_and_read() -> list[float]:
        began = time.monotonic()
        for host, words, variables in mounts:
            bed.start(f"mount-{host}", host, *words, variables=variables)
        for host in bed.hosts:
            bed.wait_until(f"mount-{host}", lambda: bed.folder / host in mount_points())
        mounted_s = time.monotonic() - began
        readers = [Command(host, ["dd", f"if={bed.folder / host / source.name}", f"of={copy}", "bs=128K"]) for (host, source), copy in copies.items()]
        return [mounted_s + seconds for seconds in bed.run_together(readers, bed.load.timeout_s)]

    figures = bed.measure(mount_and_read)
    for (_, source), copy in copies.items():
        verify(copy, source)
    return figures


def model_versions(size: int) -> tuple[bytearray, bytearray]:
    """Two versions of normally distributed bfloat16 weights. They compress, and their scattered differences leave little to reuse."""
    rng = random.Random(size)
    count = size // 2
    signs_and_exponents = bytes(struct.pack(">f", rng.gauss(0, 0.02))[0] for _ in range(256))
    old = bytearray(rng.randbytes(2 * count))
    old[1::2] = old[1::2].translate(signs_and_exponents)
    new = old.copy()
    for _ in range(int(count * CHANGED_WEIGHTS)):
        new[2 * rng.randrange(count)] ^= 1
    return old, new


def older(bed: BusyTestbed, agents: Agents) -> Figures:
    """Fetches without and then with --from. CPU is left out, because the command does part of the work."""
    old, new = bed.sources / "old", bed.sources / "new"
    for path, data in zip((old, new), model_versions(bed.load.size)):
        path.write_bytes(data)
    content = agents.seed(new)
    plain = agents.fetch_everywhere([content])
    for host in bed.hosts:
        bed.output_of(agents.command(host, "rm", content.link))
        if agents.stored(host, content).exists():
            raise Failed(f"{host} still has the content after p2p rm")
    figures = agents.measure([agents.command_with_fallback(host, "fetch", content.link, "--from", old, "-o", bed.folder / host)
                              for host in bed.hosts])
    for host in bed.hosts:
        verify(bed.folder / host, new)
    return without(figures, "cpu_s_per_gib", "switches_per_chunk") | {"bytes_by_plain": figures["received_copies"] / plain["received_copies"]}


WORKLOADS = {"fetch": fetch, "folder": folder, "holders": holders, "exchange": exchange, "hotfix": hotfix, "mount": mount, "older": older}
SEED_FOLDERS = ("folder", "mount")  # a single file has the same chunks with either cut


def run(binaries: Binaries, bed: BusyTestbed) -> Figures:
    return WORKLOADS[bed.load.workload](bed, Agents(bed, binaries))
