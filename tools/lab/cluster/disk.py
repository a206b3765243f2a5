#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Data of real sizes on a real disk (root). Each time includes the hashing and a final sync.

  model      4 cold shards, or a copy of --model, to one host, beside a local cp and rsync
  files      many cold files of 4 KiB to one host; then an update after one has grown, and after one was rewritten
  neighbour  3 small files, alone and while another program has unwritten data
  fleet      a cold model to 8 hosts on limited links by `p2p cp`, from the command's start
  scale      seed, fetch, update and mount through agents, with --files files and with ten times as many

The way through agents has these targets. `direct` is a seed and a fetch without agents.

  model --mib 2048      1.1 times as long as direct; one copy is written, and one is on disk afterwards
  model --mib 4096      also 1.25 times as long as the local cp
  files --files 100000  1.2 times as long as direct, for the first copy and for the update after a file has grown

Other sizes are judged alike, but up to 1 GiB and 10,000 files the store gets a second copy by design.
Written copies are the bytes that the lab's processes write to the disk. On disk, a clone counts as a copy, so use ext4.

`./dev lab sync nightly` has the memory of an agent after many syncs. --folder needs space for three copies.
"""

import argparse
import contextlib
import functools
import json
import os
import pathlib
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from tests.kit.checkout import ROOT
from tools.lab.cluster import network
from tools.lab.cluster.comparison import Comparison, Figures, medians, ratios
from tools.lab.cluster.cp import SETTLE_SECONDS, SOURCE, start_sshd
from tools.lab.cluster.scenario import Link
from tools.lab.cluster.testbed import Command, Failed, Testbed, executable, positive, run_lab
from tools.lab.cluster.trees import remove_tree

MIB = 1 << 20
SHARDS, FILES_PER_FOLDER, FILE_BYTES = 4, 1000, 4096
# In the row `scale`, only one in so many files has data, so that both sizes fit into the page cache.
SCALE_FACTOR, SCALE_DATA_SHARE = 10, 8
TIMEOUT_S = 3600
P2P_WAYS = ("direct", "cp", "agents")
COLUMNS = {"last_s": "copy, s", "grown_s": "one grows, s", "rewritten_s": "one is rewritten, s", "alone_s": "alone, s", "bounds": "times the bound",
           "seed_s": "seed, s", "mount_s": "mount and list, s", "agent_mib": "agent's peak, MiB", "mount_mib": "mount's peak, MiB",
           "written_copies": "copies written", "kept_copies": "copies on disk"}


class Limit(NamedTuple):
    """A target of the way through agents."""
    figure: str
    most: float
    base: str | None = None  # the limit is a ratio to this way's figure


ONE_COPY = 1.05  # with the agents' records and logs
MODEL_LIMITS = (Limit("last_s", 1.1, "direct"), Limit("written_copies", ONE_COPY), Limit("kept_copies", ONE_COPY))
LOCAL_LIMIT, LOCAL_LIMIT_MIB = Limit("last_s", 1.25, "local"), 4096
FILES_LIMITS = (Limit("last_s", 1.2, "direct"), Limit("grown_s", 1.2, "direct"))


def make_model(folder: pathlib.Path, mib: float) -> None:
    folder.mkdir()
    for shard in range(SHARDS):
        with open(folder / f"shard-{shard}", "wb") as file:
            for _ in range(max(1, int(mib / SHARDS))):
                file.write(os.urandom(MIB))


def add_files(folder: pathlib.Path, numbers: range, data_share: int = 1) -> None:
    for number in numbers:
        parent = f"{folder}/{number // FILES_PER_FOLDER}"
        if number % FILES_PER_FOLDER == 0:
            os.makedirs(parent)
        with open(f"{parent}/{number}.jpg", "wb", buffering=0) as file:
            if number % data_share == 0:
                file.write(os.urandom(FILE_BYTES))


def evict_from_page_cache(folder: pathlib.Path) -> None:
    os.sync()
    for _, _, names, parent in os.fwalk(folder):
        for name in names:
            file = os.open(name, os.O_RDONLY, dir_fd=parent)
            os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
            os.close(file)


def timed(action: Callable[[], object], syncs: bool = True) -> float:
    began = time.monotonic()
    action()
    if syncs:
        os.sync()
    return time.monotonic() - began


class Bench:
    """The first host has the source. Except in the row `fleet` it also gets the copy, over loopback."""

    def __init__(self, bed: Testbed, options: argparse.Namespace) -> None:
        self.bed, self.options = bed, options
        self.variables = {"PATH": f"{start_sshd(bed, bed.network.names)}:{os.environ['PATH']}"}
        self.source, self.work = bed.folder / "data", bed.folder / "work"
        self.target = self.work / "copy"
        self.binaries = {"": options.binary} | ({" (other)": options.beside} if options.beside else {})
        self.comparison = Comparison(COLUMNS, options.rounds, options.json, None)
        for binary in self.binaries.values():  # the hosts cache it
            self.run(binary, "cp", bed.folder / "ssh.conf", f"{','.join(bed.network.names)}:~/")

    def run(self, *words: object) -> str:
        return self.bed.output_of(Command(SOURCE, ["timeout", TIMEOUT_S, *words], self.variables)).strip()

    def agent_flags(self, name: str) -> list[object]:
        return ["--agent", self.work / f"{name}.sock"]

    @contextlib.contextmanager
    def trial(self, binary: str, way: str) -> Iterator[None]:
        """Leaves no copy, daemon or cached hash for the next trial."""
        self.work.mkdir()
        try:
            for name in ("sender", "receiver") if way == "agents" else ():
                self.bed.start(name, SOURCE, binary, "agent", "--store", self.work / name, "--socket", self.work / f"{name}.sock",
                               "--listen", "127.0.0.1:0", "--min-free", 0, "--max-size", "1TB")
                self.bed.wait_until(name, lambda: self.bed.run_on(SOURCE, binary, "status", *self.agent_flags(name)).returncode == 0)
            yield
        finally:
            for name in self.bed.processes.keys() - set(self.bed.network.names):
                self.bed.kill(name)
            for folder in (self.work, self.bed.folder / f"state-{SOURCE}", *self.bed.folder.glob("*/.local")):
                remove_tree(folder, ignore_errors=True)

    def seed(self, binary: str, way: str) -> str:
        if way == "agents":
            return self.run(binary, "seed", self.source, *self.agent_flags("sender")).split()[0]
        name = f"seed-{time.monotonic_ns()}"
        self.bed.start(name, SOURCE, binary, "seed", self.source, "--no-agent", "--listen", "127.0.0.1:0")
        self.bed.wait_until(name, lambda: "p2p://" in self.bed.log_of(name), TIMEOUT_S)
        return next(word for word in self.bed.log_of(name).split() if word.startswith("p2p://"))

    def copy(self, binary: str, way: str, *flags: str) -> None:
        if way == "local":
            self.run("cp", "-r", self.source, self.target)
        elif way == "rsync":
            # A small run rewrites a file within one second, so rsync must compare nanoseconds.
            self.run("rsync", "-a", "--modify-window=-1", "-e", "ssh -c aes128-gcm@openssh.com",
                     f"{self.source}/", f"{SOURCE}:{self.target}")
        elif way == "cp":
            self.run(binary, "cp", "-T", self.source, f"{SOURCE}:{self.target}", *flags)
        else:
            engine = self.agent_flags("receiver") if way == "agents" else ["--no-agent"]
            self.run(binary, "fetch", self.seed(binary, way), "-o", self.target, *engine, *flags)

    def update(self, binary: str, way: str, mode: str) -> float:
        """Writes to the first file, so that growing it moves the chunks of all others."""
        with open(self.source / "0/0.jpg", mode) as file:
            file.write(os.urandom(5))
        return timed(lambda: self.copy(binary, way, "--update"))

    def check(self, copy: pathlib.Path) -> None:
        if subprocess.run(["diff", "-rq", self.source, copy]).returncode != 0:
            raise Failed(f"{copy} differs from its source")

    def agent_peak(self) -> Figures:
        peaks = [self.bed.memory_mib(name, "VmHWM") for name in ("sender", "receiver") if name in self.bed.processes]
        return {"agent_mib": max(peaks)} if peaks else {}

    def written_bytes(self) -> int:
        """A process's counter includes the children that it has waited for. The disk's own counter would include other programs."""
        pids = [os.getpid(), *(process.pid for process in self.bed.processes.values())]
        return sum(int(pathlib.Path(f"/proc/{pid}/io").read_text().split("\nwrite_bytes:")[1].split()[0]) for pid in pids)

    def judge(self, row: str, runs: Mapping[str, Sequence[Figures]], limits: Sequence[Limit]) -> None:
        """Skips a limit if a way that it needs has failed, or was not selected."""
        for figure, most, base in limits:
            if not {"agents", base or "agents"} <= runs.keys():
                continue

            value = (ratios(runs["agents"], runs[base]) if base else medians(runs["agents"]))[figure]
            if self.options.json:
                print(json.dumps({"row": row, "figure": figure, "base": base, "value": value, "target": most, "met": value <= most}), flush=True)
            else:
                subject = f"agents / {base}" if base else "agents"
                print(f"{row}, {subject}, {COLUMNS[figure].removesuffix(', s')}: {value:.2f}, target {most}:",
                      "met" if value <= most else "MISSED", flush=True)

    def compare(self, row: str, description: str, ways: Sequence[str], measure: Callable[[str, str], Figures]) -> dict[str, list[Figures]]:
        def trial(binary: str, way: str, _logs: pathlib.Path | None) -> Figures:
            with self.trial(binary, way):
                return measure(binary, way)

        time.sleep(SETTLE_SECONDS)
        trials = {way + suffix: functools.partial(trial, binary, way)
                  for way in ways if way in (self.options.only or ways)
                  for suffix, binary in self.binaries.items() if way in P2P_WAYS or not suffix}
        return self.comparison.run(row, description, trials, base="local")

    def cold_copy(self, binary: str, way: str, updates: bool = False) -> Figures:
        evict_from_page_cache(self.source)
        figures = {"last_s": timed(lambda: self.copy(binary, way))} | self.agent_peak()
        if updates:
            figures |= {"grown_s": self.update(binary, way, "ab"), "rewritten_s": self.update(binary, way, "r+b")}
        self.check(self.target)
        return figures

    def model(self) -> None:
        def measure(binary: str, way: str) -> Figures:
            before = self.written_bytes()
            figures = self.cold_copy(binary, way)
            written = self.written_bytes() - before
            kept = int(self.run("du", "--summarize", "--block-size=1", self.work).split()[0])
            return figures | {"written_copies": written / MIB / mib, "kept_copies": kept / MIB / mib}

        if self.options.model:
            shutil.copytree(self.options.model, self.source)
        else:
            make_model(self.source, self.options.mib)
        mib = sum(path.stat().st_size for path in self.source.rglob("*") if path.is_file()) / MIB
        runs = self.compare("model", f"{mib:.0f} MiB", ("local", "rsync", *P2P_WAYS), measure)
        self.judge("model", runs, [*MODEL_LIMITS, LOCAL_LIMIT] if mib == LOCAL_LIMIT_MIB else MODEL_LIMITS)

    def files(self) -> None:
        add_files(self.source, range(self.options.files))
        runs = self.compare("files", f"{self.options.files} files", ("rsync", *P2P_WAYS), functools.partial(self.cold_copy, updates=True))
        self.judge("files", runs, FILES_LIMITS)

    def neighbour(self) -> None:
        def measure(binary: str, way: str) -> Figures:
            os.sync()
            alone = timed(lambda: self.copy(binary, way), syncs=False)
            remove_tree(self.target)
            self.run("dd", "if=/dev/zero", f"of={self.work}/unwritten", "bs=1M", f"count={unwritten_mib}")
            beside = timed(lambda: self.copy(binary, way), syncs=False)
            self.check(self.target)
            return {"last_s": beside, "alone_s": alone}

        unwritten_mib = int(self.options.mib / 4)
        add_files(self.source, range(3))
        self.compare("neighbour", f"beside {unwritten_mib} MiB", ("direct",), measure)

    def fleet(self) -> None:
        def measure(binary: str, _way: str) -> Figures:
            evict_from_page_cache(self.source)
            seconds = timed(lambda: self.run(binary, "cp", self.source, f"{','.join(hosts)}:~/"))
            for host in hosts:
                self.check(self.bed.folder / host / self.source.name)
                remove_tree(self.bed.folder / host / self.source.name)
            return {"last_s": seconds, "bounds": seconds * self.options.mbit * 1e6 / 8 / (mib * MIB)}

        hosts, mib = self.bed.network.names[1:], self.options.mib / 16
        make_model(self.source, mib)
        self.compare("fleet", f"{mib:g} MiB to {len(hosts)} hosts at {self.options.mbit:g} Mbit/s", ("cp",), measure)

    def list_mounted(self, binary: str, link: str, count: int) -> Figures:
        point = self.work / "mount"
        point.mkdir()
        began = time.monotonic()
        self.bed.start("mount", SOURCE, binary, "mount", link, point, *self.agent_flags("receiver"))
        try:
            self.bed.wait_until("mount", point.is_mount, TIMEOUT_S)
            if (listed := len(self.run("find", point, "-type", "f", "-printf", "."))) != count:
                raise Failed(f"the mount has {listed} of {count} files")
            return {"mount_s": time.monotonic() - began, "mount_mib": self.bed.memory_mib("mount", "VmHWM")}
        finally:
            subprocess.run(["umount", "--lazy", point], capture_output=True)

    def scale(self) -> None:
        def measure(binary: str, way: str) -> Figures:
            os.sync()
            links: list[str] = []
            figures = {"seed_s": timed(lambda: links.append(self.seed(binary, way)))}
            figures["last_s"] = timed(lambda: self.run(binary, "fetch", links[0], "-o", self.target, *self.agent_flags("receiver")))
            figures |= self.agent_peak() | self.list_mounted(binary, links[0], numbers.stop) | {"grown_s": self.update(binary, way, "ab")}
            self.check(self.target)
            return figures

        for numbers in (range(self.options.files), range(self.options.files, self.options.files * SCALE_FACTOR)):
            add_files(self.source, numbers, SCALE_DATA_SHARE)
            self.compare("scale", f"{numbers.stop} files", ("agents",), measure)


ROWS = {row.__name__: row for row in (Bench.model, Bench.files, Bench.neighbour, Bench.fleet, Bench.scale)}


def run_row(row: str, options: argparse.Namespace) -> int:
    hosts = [SOURCE, *(f"host{number}" for number in range(options.hosts if row == "fleet" else 0))]
    rate = options.mbit * 1e6 / 8
    with Testbed(network.Network({name: Link(rate, rate) for name in hosts}), options.folder, None) as bed:
        bench = Bench(bed, options)
        ROWS[row](bench)
        return int(bench.comparison.failed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="all by default")
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--beside", type=executable, metavar="BINARY", help="another p2p to compare with")
    parser.add_argument("--only", action="append", choices=("local", "rsync", *P2P_WAYS), help="may be repeated")
    parser.add_argument("--mib", type=positive(float), default=8192, help="of the model; the neighbour has 1/4 of it, and the fleet 1/16")
    parser.add_argument("--model", metavar="FOLDER", help="real files for the row `model`, in place of random data")
    parser.add_argument("--files", type=positive(int), default=200_000)
    parser.add_argument("--hosts", type=positive(int), default=8, help="of the fleet")
    parser.add_argument("--mbit", type=positive(float), default=200, help="of the fleet's links")
    parser.add_argument("--rounds", type=positive(int), default=3, help="the figures are medians (default: 3)")
    parser.add_argument("--folder", default="/var/tmp", help="on the disk to measure (default: %(default)s)")
    parser.add_argument("--json", action="store_true", help="one JSON line for each row and contender, and for each target")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"there is no row {', '.join(sorted(unknown))}")
    return run_lab("disk", lambda: max(run_row(row, options) for row in options.rows or ROWS))


if __name__ == "__main__":
    sys.exit(main())
