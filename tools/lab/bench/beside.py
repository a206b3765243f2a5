#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Compares two p2p binaries on the workloads of pair, folder, small and mount. No other program is measured.

Each binary fetches from a seeder of its own version. They alternate, and swap places every round.
"""

import argparse
import contextlib
import functools
import os
import pathlib
import statistics
import time
from collections.abc import Callable, Iterator

from tools.lab.bench import folder, measure, mount

Figures = dict[str, float]  # seconds, by what was measured
Trial = Callable[[], Figures]


def compare(title: str, trials: list[Trial], rounds: int) -> measure.Section:
    """`trials` run this binary and the other one. An extra first round warms up."""
    results: list[list[Figures]] = [[], []]
    for number in range(rounds + 1):
        for side in (number % 2, 1 - number % 2):
            results[side].append(trials[side]())
    rows = []
    for name in results[0][0]:
        ours, theirs = ([figures[name] * 1e3 for figures in each[1:]] for each in results)
        ratios = [one / other for one, other in zip(ours, theirs)]
        rows.append([name, measure.spread(ours, 1), measure.spread(theirs, 1), measure.spread(ratios)])
    return measure.Section(title, ["", "this binary, ms", "the other, ms", "this / other"], rows,
                           note=f"Medians of {rounds} rounds, with the smallest and the largest. A ratio below 1 means that this binary is faster.")


def fetch(binary: str, seeder: measure.Seeder, target: pathlib.Path) -> Figures:
    run = measure.timed([binary, "-q", "fetch", seeder.link, "-o", target, "--listen", "127.0.0.1:0", "--no-agent"], seeder.pid, env=seeder.env)
    if target.is_dir():
        measure.remove_tree(target)
    else:
        target.unlink()
    return {"wall": run.wall, "CPU of both ends": run.cpu}


def compare_fetches(title: str, source: pathlib.Path, options: argparse.Namespace, rounds: int, in_memory: bool = True) -> measure.Section:
    with measure.scratch_folder(in_memory) as scratch, contextlib.ExitStack() as stack:
        trials: list[Trial] = []
        for side, binary in enumerate((options.binary, options.beside)):
            seeder = measure.Seeder(binary, source, scratch / f"state-{side}", "--no-agent")
            stack.callback(seeder.stop)
            trials.append(functools.partial(fetch, binary, seeder, scratch / "target"))
        section = compare(f"{title}, to {'tmpfs' if in_memory else 'the disk'}", trials, options.rounds or rounds)
    return section


def pair_sections(options: argparse.Namespace, scratch: pathlib.Path) -> Iterator[measure.Section]:
    yield compare_fetches(f"pair: {options.mib} MiB", measure.random_file(scratch / "file.bin", options.mib), options, 10)


def folder_sections(options: argparse.Namespace, scratch: pathlib.Path) -> Iterator[measure.Section]:
    yield compare_fetches(f"folder: {options.files} files of 4 KiB", folder.make_tree(scratch / "tree", options.files, 4096), options, 10)


def small_sections(options: argparse.Namespace, scratch: pathlib.Path) -> Iterator[measure.Section]:
    source = scratch / "small.bin"
    source.write_bytes(b"x" * 1024)
    for in_memory in (True, False):
        yield compare_fetches("small: 1 KiB", source, options, 100, in_memory)


def read_mount(binary: str, source: pathlib.Path) -> Figures:
    figures = {}
    with measure.scratch_folder() as scratch, mount.Bench(scratch, binary, source, mount.GIGABIT, is_far=False) as bench:
        began = time.monotonic()
        with bench.mounted() as mounted:
            figures["until it is mounted"] = time.monotonic() - began
            path = mounted / source.name
            mount.read_all(path)
            figures["until it is read in order"] = time.monotonic() - began
            figures["read again from the page cache"] = mount.seconds(lambda: mount.read_all(path))
            with open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            figures["read again from the mount's cache"] = mount.seconds(lambda: mount.read_all(path))
        figures["4 KiB at a random offset"] = statistics.median(mount.first_reads(bench)) / 1e3
        figures["the same, --on-demand"] = statistics.median(mount.first_reads(bench, "--on-demand")) / 1e3
    return figures


def mount_sections(options: argparse.Namespace, scratch: pathlib.Path) -> Iterator[measure.Section]:
    source = measure.random_file(scratch / "stream.bin", options.mount_mib)
    trials: list[Trial] = [functools.partial(read_mount, binary, source) for binary in (options.binary, options.beside)]
    yield compare(f"mount: {options.mount_mib} MiB at 1 Gbit/s", trials, options.rounds or 6)


WORKLOADS = {"pair": pair_sections, "folder": folder_sections, "small": small_sections, "mount": mount_sections}


def sections(options: argparse.Namespace) -> Iterator[measure.Section]:
    for name in options.names or WORKLOADS:
        with measure.scratch_folder() as scratch:
            yield from WORKLOADS[name](options, scratch)


def executable(path: str) -> str:
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file")
    return os.path.abspath(path)


def extend(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", nargs="*", choices=[[], *WORKLOADS], metavar="NAME")
    parser.add_argument("--beside", required=True, type=executable, metavar="BINARY", help="the other p2p")
    parser.add_argument("--mib", type=int, default=1024)
    parser.add_argument("--files", type=int, default=50_000)
    parser.add_argument("--mount-mib", type=int, default=256)
    parser.set_defaults(rounds=None)  # each workload has its own


if __name__ == "__main__":
    measure.main(__doc__, sections, extend)
