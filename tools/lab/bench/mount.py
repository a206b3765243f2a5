#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""How soon and how fast programs read a content that `p2p mount` shows (root, /dev/fuse).

Two hosts with a shaped link between them: one seeds, the other mounts, each time with an empty cache. Reads are made by this
process, or by the program that is named. All files lie in memory, so that no disk is measured.
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import os
import pathlib
import random
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

from tests.kit.waiting import eventually
from tools.lab.bench import measure, paths
from tools.lab.cluster import network
from tools.lab.cluster.scenario import Link

GIGABIT, HUNDRED_MEGABIT = 1000, 100  # Mbit/s
ROUND_TRIP_MS = 1
BLOCK = 4096
READS = 15  # of a block, in each mount
RANDOM_READS = 20_000  # from the page cache
DEBIAN_PYTHON = "/usr/bin/python3"
DEADLINE_S = 120

# Answers each number of four bytes with so many.
BARE_SERVER = """
import socket, sys
connection = socket.create_server((sys.argv[1], int(sys.argv[2]))).accept()[0]
connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
while asked := connection.recv(4):
    connection.sendall(bytes(int.from_bytes(asked, "big")))
"""
# Asks for so many bytes so many times, and prints the seconds of each.
BARE_CLIENT = """
import socket, sys, time
address, port, size, times = sys.argv[1], *map(int, sys.argv[2:])
connection = socket.create_connection((address, port))
for _ in range(times):
    began, left = time.monotonic(), size
    connection.sendall(size.to_bytes(4, "big"))
    while left > 0:
        left -= len(connection.recv(left))
    print(time.monotonic() - began)
"""


class Bench:
    """Over a path with a round trip of 1 ms, which this machine may not fill at 1 Gbit/s; or a cable without delay."""

    def __init__(self, folder: pathlib.Path, binary: str, source: pathlib.Path, mbit: float, is_far: bool = True,
                 seed_flags: tuple[str, ...] = ()) -> None:
        self.seed_flags = seed_flags
        self.folder, self.binary, self.source, self.mbit, self.is_far = folder, binary, source, mbit, is_far
        self.stack = contextlib.ExitStack()
        self.mount_point = folder / "mount"
        self.cache = folder / "cache"
        self.env = {**os.environ, "XDG_STATE_HOME": str(folder / "state"), "P2P_NO_AGENT": "true"}

    def __enter__(self) -> Bench:
        if self.is_far:
            wire = self.stack.enter_context(paths.Wire(paths.Path("mount", self.mbit, ROUND_TRIP_MS, 0, 0), self.folder))
            self.namespace, self.address = wire.namespace, paths.ADDRESSES[paths.FAR]
        else:
            link = Link(self.mbit * 125e3, self.mbit * 125e3)
            cable = self.stack.enter_context(network.Network({paths.FAR: link, paths.NEAR: link}))
            self.namespace, self.address = cable.namespace, cable.address(paths.FAR)
        seeder = self.start(paths.FAR, "seed", str(self.source), "--listen", f"{self.address}:7001", *self.seed_flags)
        self.stack.callback(measure.stop, seeder)
        assert seeder.stdout
        self.link = seeder.stdout.readline().strip()
        return self

    def __exit__(self, *_: object) -> None:
        self.stack.close()

    def start(self, host: str, *arguments: str) -> subprocess.Popen[str]:
        return subprocess.Popen([self.binary, "-q", *arguments], env=self.env, text=True, stdin=subprocess.DEVNULL,
                                stdout=subprocess.PIPE, preexec_fn=network.within(self.namespace(host)))

    @contextlib.contextmanager
    def mounted(self, *flags: str) -> Iterator[pathlib.Path]:
        """The folder, with nothing of it fetched yet."""
        measure.remove_tree(self.cache, ignore_errors=True)
        process = self.start(paths.NEAR, "mount", self.link, str(self.mount_point), "--cache", str(self.cache), *flags)
        try:
            deadline = time.monotonic() + DEADLINE_S
            while not os.path.ismount(self.mount_point):
                if process.poll() is not None or time.monotonic() > deadline:
                    sys.exit("it is not mounted")
                time.sleep(0.001)
            yield self.mount_point
        finally:
            measure.stop(process)

    def wait_until_whole(self) -> None:
        """Until the data has left the partial folder of the cache."""
        if not eventually(lambda: any(self.cache.glob("*/contents/*/data")), DEADLINE_S, pause=0.005):
            sys.exit("it is not fetched in time")

    def bare_seconds(self, size: int, times: int) -> list[float]:
        """What a program takes that asks another for so many bytes, over a connection that is open."""
        def start(host: str, program: str, *arguments: str) -> subprocess.Popen[str]:
            return subprocess.Popen([DEBIAN_PYTHON, "-c", program, self.address, "9000", *arguments], text=True,
                                    stdout=subprocess.PIPE, preexec_fn=network.within(self.namespace(host)))

        server = start(paths.FAR, BARE_SERVER)
        time.sleep(0.5)  # it starts
        out, _ = start(paths.NEAR, BARE_CLIENT, str(size), str(times)).communicate(timeout=DEADLINE_S)
        measure.stop(server)
        return [float(line) for line in out.splitlines()]

    def fetch(self) -> float:
        began = time.monotonic()
        process = self.start(paths.NEAR, "fetch", self.link, "--linger", "0", "-o", str(self.folder / "fetched"))
        if process.wait(DEADLINE_S) != 0:
            sys.exit("the fetch fails")
        took = time.monotonic() - began
        for left in self.folder.glob("fetched*"):
            measure.remove_tree(left) if left.is_dir() else left.unlink()
        return took


def seconds(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def read_all(path: pathlib.Path) -> None:
    block = memoryview(bytearray(1 << 20))
    with open(path, "rb", buffering=0) as file:
        while file.readinto(block):
            pass


def read_block(path: pathlib.Path, offset: int) -> bytes:
    with open(path, "rb", buffering=0) as file:
        return os.pread(file.fileno(), BLOCK, offset)


def first_reads(bench: Bench, *flags: str) -> list[float]:
    """Milliseconds of reads of one block, each at a place of its own."""
    dice = random.Random(1)
    took = []
    with bench.mounted(*flags) as folder:
        file = folder / bench.source.name
        for _ in range(READS):
            offset = dice.randrange(file.stat().st_size // BLOCK) * BLOCK
            took.append(seconds(lambda: read_block(file, offset)) * 1e3)
    return took


def far_reads(options: argparse.Namespace, folder: pathlib.Path) -> measure.Section:
    source = measure.random_file(folder / "big.bin", options.mib)
    chunk = max(1 << 16, 1 << ((options.mib << 20) // 2048 - 1).bit_length())
    rows, targets = [], []
    # This machine has no time for a gigabit of packets that are held back one by one.
    for name, mbit, is_far in (("200 Mbit/s, a round trip of 1 ms", 200, True), ("1 Gbit/s, no delay", GIGABIT, False)):
        with Bench(folder, options.binary, source, mbit, is_far) as bench:
            all_, demand = first_reads(bench), first_reads(bench, "--on-demand")
            bare = [one * 1e3 for one in bench.bare_seconds(chunk, READS)]
        rows.append([name, *(measure.spread(took, 1) for took in (bare, all_, demand))])
        for how, took in (("", all_), (", on demand", demand)):
            more = statistics.median(took) - statistics.median(bare)
            targets.append(measure.Target(f"{name}{how}: at most 10 ms more than its chunk", f"{more:.1f} ms", more <= 10))
    source.unlink()
    return measure.Section(
        "Mount: latency of a first read", ["", "one chunk over plain TCP, ms", "4 KiB, ms", "with --on-demand, ms"], rows,
        targets, f"{options.mib} MiB; {READS} reads at random offsets, starting right after the mount.")


def import_json(library: pathlib.Path) -> float:
    """Seconds. The interpreter has its first modules from this host, and looks for all others there."""
    program = f"import sys; sys.path[:] = [{str(library)!r}, {str(library / 'lib-dynload')!r}]; import json"
    return seconds(lambda: subprocess.run([DEBIAN_PYTHON, "-I", "-S", "-B", "-c", program], check=True))


def copy_python_library(library: pathlib.Path) -> None:
    host = subprocess.run([DEBIAN_PYTHON, "-c", "import sysconfig; print(sysconfig.get_path('stdlib'))"], check=True,
                          capture_output=True, text=True).stdout.strip()
    shutil.copytree(host, library, ignore_dangling_symlinks=True, ignore=shutil.ignore_patterns("dist-packages"))


def python_import(options: argparse.Namespace, folder: pathlib.Path) -> measure.Section:
    rows, targets = [], []
    for name in ("as Debian has it", "compiled with --invalidation-mode unchecked-hash"):
        library = folder / "library"
        copy_python_library(library)
        if "hash" in name:
            subprocess.run([DEBIAN_PYTHON, "-m", "compileall", "-qf", "--invalidation-mode", "unchecked-hash", library],
                           stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=False)  # some tests do not compile
        imported, whole = [], []
        with Bench(folder, options.binary, library, HUNDRED_MEGABIT) as bench:
            for _ in range(options.rounds):
                with bench.mounted() as mounted:
                    began = time.monotonic()
                    imported.append(import_json(mounted))
                    bench.wait_until_whole()
                    whole.append(time.monotonic() - began)
        plain = [import_json(library) for _ in range(options.rounds)]
        measure.remove_tree(library)
        share = statistics.median(one / all_ for one, all_ in zip(imported, whole))
        rows.append([name, measure.spread(imported), measure.spread(plain), measure.spread(whole)])
        targets.append(measure.Target(f"{name}: at most a tenth of the time of the whole", f"{share:.3f}", share <= 0.1))
    return measure.Section(
        "Mount: starting a program", ["", "`import json` from the mount, s", "from a local folder, s", "whole download, s"],
        rows, targets, "Python's standard library, mounted over 100 Mbit/s with a round trip of 1 ms. Without `--archive` a mount has other "
        "modification times, so Python recompiles its cached bytecode, unless that is hash-based.")


@dataclasses.dataclass
class Rates:
    """MB/s, and random reads a second."""
    sequential: list[float] = dataclasses.field(default_factory=list)
    blocks: list[float] = dataclasses.field(default_factory=list)

    def measure(self, file: pathlib.Path) -> None:
        size = file.stat().st_size
        self.sequential.append(size / seconds(lambda: read_all(file)) / 1e6)
        self.blocks.append(random_reads(file, size))


def random_reads(path: pathlib.Path, size: int) -> float:
    dice = random.Random(2)
    offsets = [dice.randrange(size // BLOCK) * BLOCK for _ in range(RANDOM_READS)]
    with open(path, "rb", buffering=0) as file:
        number = file.fileno()

        def read() -> None:
            for offset in offsets:
                os.pread(number, BLOCK, offset)

        return RANDOM_READS / seconds(read)


def streams(options: argparse.Namespace, folder: pathlib.Path) -> Iterator[measure.Section]:
    source = measure.random_file(folder / "stream.bin", options.stream_mib)
    fetched, read, first, again, plain = [], [], [], Rates(), Rates()
    with Bench(folder, options.binary, source, GIGABIT, is_far=False) as bench:
        for _ in range(options.rounds):
            fetched.append(bench.fetch())
            began = time.monotonic()
            with bench.mounted() as mounted:
                read_all(mounted / source.name)
                read.append(time.monotonic() - began)
                again.measure(mounted / source.name)
                plain.measure(source)
                # Nothing of it is in the kernel's cache for this mount: all is asked of the process.
                os.posix_fadvise(descriptor := os.open(mounted / source.name, os.O_RDONLY), 0, 0, os.POSIX_FADV_DONTNEED)
                os.close(descriptor)
                first.append(source.stat().st_size / seconds(lambda: read_all(mounted / source.name)) / 1e6)
    source.unlink()
    share = statistics.median(one / other for one, other in zip(fetched, read))
    yield measure.Section(
        "Mount: streaming during the download", ["", "s"],
        [["`p2p fetch`", measure.spread(fetched)], ["mount and read sequentially", measure.spread(read)]],
        [measure.Target("at least 0.9 times as fast as `p2p fetch`", f"{share:.2f}", share >= 0.9)],
        f"{options.stream_mib} MiB at 1 Gbit/s, from the start of the command.")

    def target(what: str, ours: list[float], theirs: list[float]) -> measure.Target:
        share = statistics.median(one / other for one, other in zip(ours, theirs))
        return measure.Target(f"{what}: at least 0.5 times a plain file", f"{share:.2f}", share >= 0.5)

    yield measure.Section(
        "Mount: reading cached data", ["", "sequential, MB/s", "random 4 KiB reads/s"],
        [["a plain file", measure.spread(plain.sequential, 0), measure.spread(plain.blocks, 0)],
         ["the mount", measure.spread(again.sequential, 0), measure.spread(again.blocks, 0)],
         ["the mount, after the page cache was dropped", measure.spread(first, 0), ""]],
        [target("in order", again.sequential, plain.sequential), target("at random", again.blocks, plain.blocks)],
        "The first two rows read from the page cache. In the last, each request goes through FUSE to the mount's own cache.")


def sections(options: argparse.Namespace) -> Iterator[measure.Section]:
    with measure.scratch_folder() as folder:
        if "far" in options.part:
            yield far_reads(options, folder)
        if "import" in options.part:
            yield python_import(options, folder)
        if "stream" in options.part:
            yield from streams(options, folder)


def extend(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--mib", type=int, default=2048)
    parser.add_argument("--stream-mib", type=int, default=512)
    parser.add_argument("--part", nargs="+", default=["far", "import", "stream"])


if __name__ == "__main__":
    measure.main(__doc__, sections, extend)
