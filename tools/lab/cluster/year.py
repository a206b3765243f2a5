#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Runs a year of work as fast as it can, on two agents with a tracker and a cluster key. It measures after a tenth and at the end.

  builds     CI imports 3,000 images, each with its own tag and layer and 20 common layers; both hosts keep all
  releases   CI publishes 3,000 releases in which one file changes, and a host follows them
  bounded    the same with stores of 8 MiB, which are full after a tenth; from then on only an agent's checksums may take more memory
  syncs      both hosts sync a prefix 365 times, in which one object is replaced, one added and one deleted

All processes share one loopback, where the tracker's rate limits do not pause a follower of three releases a second.
A figure is that of the busier agent, of the follower, or of the tracker. An operation's time is a median, of one at a time.
Only the first agent restarts, which ends when it responds. The other processes run all year.

The lab fails if an idle agent takes 1 % of a core at the end, or if one more operation takes 1.5 times as long as after a tenth. In `bounded`,
it also limits the growth of memory and of the store. All rows take about 70 minutes.

Needs root, and minio and s5cmd, which it installs from conda-forge if micromamba is there.
Exit code 1: a command failed, a copy is wrong, or a target is missed. 77: the lab cannot run here.
"""

import argparse
import os
import pathlib
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from tests.kit.saved_images import docker_files, layer, tar
from tools.lab.cluster import network
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.s3 import BUILD, cpu_s
from tools.lab.cluster.s3_testbed import BUCKET, MIB, SERVER, TRACKER, Load, S3Testbed, find_tools, read_tree
from tools.lab.cluster.testbed import Command, Failed, executable, positive, run_lab

FOLLOWER = "follower"
TRACKER_ADDRESS, FIRST_PORT = "127.0.0.1:7000", 7001
FILES, FILE_BYTES, COMMON_LAYERS, TIMED_OPERATIONS = 100, 20_000, 20, 9
AGENT_FLAGS = ("--min-free=0", "--images=127.0.0.1:0", "--registry=p2p.invalid")
OPERATION, IDLE_CPU = "one more operation, s", "agent idle, % of a core"
MAX_SLOWDOWN, MAX_IDLE_PERCENT = 1.5, 1
# For each release. An agent fills its table of block checksums by 2 KiB, until that has 32 MiB.
MAX_BOUNDED_GROWTH_KIB = {"agent memory": 2.5, "tracker memory": 0.5, "follower memory": 0.5, "store on disk": 0.5}


class Work:
    """One kind of operation, which is repeated all year."""

    COUNT, AT_ONCE = 3000, 1
    STORE_FLAG = "--replica-space=100GiB"

    def __init__(self, bed: S3Testbed, binary: str) -> None:
        self.bed, self.binary = bed, binary
        key = bed.work / "cluster.key"
        self.run(TRACKER, "keygen", "-o", key)
        self.start(TRACKER, TRACKER, "tracker", "--listen", TRACKER_ADDRESS, "--cluster-key", key)
        bed.wait_until(TRACKER, lambda: TRACKER_ADDRESS in bed.log_of(TRACKER))
        for host in bed.hosts:
            self.start_agent(host)

    def variables(self, host: str) -> dict[str, str]:
        return {"P2P_AGENT": f"{self.bed.work}/{host}.sock", "XDG_STATE_HOME": f"{self.bed.folder}/state-{host}"}

    def start(self, name: str, host: str, *words: object) -> None:
        self.bed.start(name, SERVER, self.binary, *words, variables=self.variables(host))

    def run(self, host: str, *words: object) -> str:
        return self.bed.output_of(Command(SERVER, [self.binary, *words], self.variables(host)))

    def start_agent(self, host: str) -> None:
        bed, variables = self.bed, self.variables(host)
        self.start(host, host, "agent", "--store", bed.store_on(host), "--socket", variables["P2P_AGENT"], "--tracker", TRACKER_ADDRESS,
                   "--listen", f"127.0.0.1:{FIRST_PORT + bed.hosts.index(host)}", "--cluster-key", bed.work / "cluster.key", *bed.load.flags)
        bed.wait_until(host, lambda: bed.run_on(SERVER, self.binary, "status", variables=variables).returncode == 0, timeout_s=300)

    def prepare(self, number: int) -> None:
        raise NotImplementedError

    def operate(self, number: int) -> None:
        raise NotImplementedError

    def is_right(self) -> bool:
        raise NotImplementedError

    def step(self, number: int) -> float:
        self.prepare(number)
        began = time.monotonic()
        self.operate(number)
        return time.monotonic() - began


class Builds(Work):
    AT_ONCE = 8

    def __init__(self, bed: S3Testbed, binary: str) -> None:
        super().__init__(bed, binary)
        self.common = [layer(100) for _ in range(COMMON_LAYERS)]
        self.digests: dict[int, str] = {}

    def prepare(self, number: int) -> None:
        (self.bed.work / f"{number}.tar").write_bytes(tar(docker_files([*self.common, layer(100)])))

    def operate(self, number: int) -> None:
        archive = self.bed.work / f"{number}.tar"
        self.digests[number] = self.run(self.bed.hosts[0], "images", "import", archive, "--as", f"p2p.invalid/app:{number}", "--copies=2").strip()
        archive.unlink()

    def is_right(self) -> bool:
        return all(self.digests[number] in self.run(self.bed.hosts[1], "images", "fetch", f"p2p.invalid/app:{number}")
                   for number in (0, max(self.digests)))


class Releases(Work):
    def __init__(self, bed: S3Testbed, binary: str) -> None:
        super().__init__(bed, binary)
        self.key, self.current = bed.work / "publisher.key", bed.work / "app/current"
        self.run(bed.hosts[0], "keygen", "--publisher", "-o", self.key)
        self.start(FOLLOWER, bed.hosts[1], "follow", self.publish(), "--into", self.current.parent)

    def publish(self) -> str:
        return self.run(self.bed.hosts[0], "publish", "app", self.bed.sources, "--key", self.key).split()[0]

    def prepare(self, number: int) -> None:
        (self.bed.sources / "version").write_text(f"{number:09}")

    def operate(self, number: int) -> None:
        self.publish()
        version = self.current / "version"
        self.bed.wait_until(FOLLOWER, lambda: version.exists() and int(version.read_text()) == number, timeout_s=120, pause_s=0.005)

    def is_right(self) -> bool:
        return read_tree(self.current.resolve()) == read_tree(self.bed.sources)


class BoundedReleases(Releases):
    STORE_FLAG = "--max-size=8MiB"


class Syncs(Work):
    COUNT, PREFIX = 365, f"s3://{BUCKET}/data/"

    def prepare(self, number: int) -> None:
        """The prefix keeps its size, so that only its history grows."""
        changes = {"latest": os.urandom(FILE_BYTES), f"night-{number}": os.urandom(FILE_BYTES), f"night-{number - 1}": None}
        self.bed.change_objects(self.PREFIX, changes)
        for name, data in changes.items():
            (self.bed.sources / name).unlink(missing_ok=True)
            if data:
                (self.bed.sources / name).write_bytes(data)

    def operate(self, number: int) -> None:
        for host in self.bed.hosts:
            self.run(host, "fetch", self.PREFIX, "-o", self.bed.copy_on(host), "--update", "--delete")

    def is_right(self) -> bool:
        return all(read_tree(self.bed.copy_on(host)) == read_tree(self.bed.sources) for host in self.bed.hosts)


ROWS: dict[str, type[Work]] = {"builds": Builds, "releases": Releases, "bounded": BoundedReleases, "syncs": Syncs}


def loopback_bytes(pid: int) -> int:
    return int(pathlib.Path(f"/proc/{pid}/net/dev").read_text().partition(" lo:")[2].split()[0])


def idle_figures(bed: S3Testbed, seconds: float) -> Figures:
    kinds = {"agent": bed.hosts, **{name: [name] for name in (TRACKER, FOLLOWER) if name in bed.processes}}
    pids = {name: process.pid for name, process in bed.processes.items()}
    time.sleep(seconds / 4)
    cpu, traffic = {name: cpu_s(pid) for name, pid in pids.items()}, loopback_bytes(pids[TRACKER])
    time.sleep(seconds)

    figures = {"all traffic idle, kB/s": (loopback_bytes(pids[TRACKER]) - traffic) / seconds / 1000}
    for kind, names in kinds.items():
        figures[f"{kind} idle, % of a core"] = max(cpu_s(pids[name]) - cpu[name] for name in names) / seconds * 100
        figures[f"{kind} memory, MiB"] = max(bed.memory_mib(name, "RssAnon") for name in names)
        figures[f"{kind} descriptors"] = max(len(os.listdir(f"/proc/{pids[name]}/fd")) for name in names)
    for kind, folders in (("store", map(bed.store_on, bed.hosts)), ("state", bed.folder.glob("state-*"))):
        figures[f"{kind} on disk, MiB"] = max((int(network.run("du", "-sk", str(folder)).split()[0]) / 1024 for folder in folders), default=0)
    return figures


def restart_s(work: Work, host: str) -> float:
    process = work.bed.processes[host]
    began = time.monotonic()
    process.terminate()
    process.wait()
    work.start_agent(host)
    return time.monotonic() - began


def run_period(work: Work, numbers: range, idle_s: float) -> Figures:
    with ThreadPoolExecutor(work.AT_ONCE) as pool:
        list(pool.map(work.step, numbers[:-TIMED_OPERATIONS]))
    figures = idle_figures(work.bed, idle_s)
    figures[OPERATION] = statistics.median(map(work.step, numbers[-TIMED_OPERATIONS:]))

    figures["restart, s"] = restart_s(work, work.bed.hosts[0])
    work.bed.wait_until(TRACKER, lambda: work.run(work.bed.hosts[1], "hosts").count(" up ") == len(work.bed.hosts))
    if not work.is_right():
        raise Failed(f"a copy is wrong after {numbers.stop} operations")
    return figures


def excess_growth(early: Figures, late: Figures, releases: int) -> list[str]:
    growth_kib = {what: (late[f"{what}, MiB"] - early[f"{what}, MiB"]) * 1024 / releases for what in MAX_BOUNDED_GROWTH_KIB}
    return [f"bounded: {what} grows by {kib:.1f} KiB for each release" for what, kib in growth_kib.items() if kib > MAX_BOUNDED_GROWTH_KIB[what]]


def run(options: argparse.Namespace) -> int:
    tools, misses = find_tools(options.tools), []
    for row in options.rows or ROWS:
        load = Load(objects=FILES, mib=FILES * FILE_BYTES / MIB, hosts=2, flags=(*AGENT_FLAGS, ROWS[row].STORE_FLAG))
        count = options.count or ROWS[row].COUNT
        tenth = max(1, count // 10)
        with S3Testbed(load, tools, options.folder, options.keep_logs / row if options.keep_logs else None) as bed:
            bed.start_server()
            with bed.trial():
                work = ROWS[row](bed, options.binary)
                early, late = (run_period(work, numbers, options.idle) for numbers in (range(tenth), range(tenth, max(count, 2))))

        print(f"{row:<30}{tenth:>10}{count:>10}", *(f"  {key:<28}{early[key]:>10.2f}{late[key]:>10.2f}" for key in late), sep="\n", flush=True)
        if late[OPERATION] > MAX_SLOWDOWN * early[OPERATION]:
            misses.append(f"{row}: an operation takes {late[OPERATION] / early[OPERATION]:.1f} times as long")
        if late[IDLE_CPU] >= MAX_IDLE_PERCENT:
            misses.append(f"{row}: an idle agent takes {late[IDLE_CPU]:.1f} % of a core")
        if isinstance(work, BoundedReleases):
            misses += excess_growth(early, late, max(1, count - tenth))

    if misses and not options.count:
        raise Failed("; ".join(misses))
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="all by default")
    parser.add_argument("--binary", type=executable, default=str(BUILD / "release/bin/p2p"))
    parser.add_argument("--tools", type=pathlib.Path, default=BUILD / "s3-tools", metavar="FOLDER", help="conda environment with the programs")
    parser.add_argument("--count", type=positive(int), help="operations in each row; the targets then do not apply")
    parser.add_argument("--idle", type=positive(float), default=60, help="seconds of each idle period (default: %(default)s)")
    parser.add_argument("--folder", default="/dev/shm", help="for sources, stores and copies (default: %(default)s)")
    parser.add_argument("--keep-logs", type=pathlib.Path, metavar="FOLDER", help="keep the logs of each row in a subfolder")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"there is no row {', '.join(sorted(unknown))}")
    return run_lab("year", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
