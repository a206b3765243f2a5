#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Runs six agents through rounds of fetches, updates, publishes, repairs and evictions, and checks that their resources level off.

Prints the largest figures among the agents, the followers and the tracker once a minute. A figure grows if its median in the last quarter
of the run is a tenth above that in the third. Two tables would take longer than the run to reach their limits, so they are filled first:
the withdrawn replica requests, and the cache of manifests for updates.

Needs root. Exit code 1: a command failed, a copy is wrong, or a figure grows. 77: the lab cannot run here.
"""

import argparse
import collections
import contextlib
import os
import pathlib
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from tests.kit.checkout import ROOT
from tools.lab.cluster.busy_loads import Load
from tools.lab.cluster.busy_testbed import SEEDER, TRACKER, BusyTestbed, Failed, verify
from tools.lab.cluster.busy_workloads import Agents, Binaries, Content
from tools.lab.cluster.large import call
from tools.lab.cluster.testbed import executable, positive, run_lab

FILES, FILE_BYTES = 8, 128 << 10
KEPT_SEEDS = 20
MAX_GROWTH = 1.1
CACHED_MANIFESTS = 1000  # HashCacheLimits


def fill_tables(bed: BusyTestbed, withdrawals: int) -> None:
    def withdraw(number: int) -> None:
        call(bed, SEEDER, op="replicate", copies=0, key=f"old-{number}", name=f"old-{number}", purge=True)

    with ThreadPoolExecutor(32) as pool:
        list(pool.map(withdraw, range(withdrawals)))
    manifest = next(bed.folder.glob("state-*/p2p/hashes/*.manifest"))
    for number in range(CACHED_MANIFESTS):
        manifest.with_stem(f"{number:064x}").write_bytes(manifest.read_bytes())


class Soak:
    def __init__(self, bed: BusyTestbed, binary: str) -> None:
        self.bed = bed
        self.agents = Agents(bed, Binaries(binary, [binary]), ["--max-size", "24MiB", "--replica-space", "8MiB", "--min-free", "0"])
        self.tree, self.key = bed.sources / "tree", bed.folder / "publisher.key"
        self.tree.mkdir()
        self.seeded: list[Content] = []
        self.run(SEEDER, "keygen", "--publisher", "-o", self.key)
        for number in range(FILES):
            self.change(number)
        self.name = self.publish()
        for host in bed.hosts:
            command = self.agents.command(host, "follow", self.name, "--into", bed.folder / f"app-{host}")
            bed.start(f"follower-{host}", host, *command.words, variables=command.variables)

    def run(self, host: str, *words: object) -> str:
        return self.bed.output_of(self.agents.command(host, *words)).strip()

    def change(self, number: int) -> None:
        (self.tree / str(number % FILES)).write_bytes(os.urandom(FILE_BYTES))

    def publish(self, *flags: str) -> str:
        return self.run(SEEDER, "publish", "app", self.tree, "--key", self.key, *flags).split()[0]

    def round(self, number: int) -> None:
        bed, host = self.bed, self.bed.hosts[number % len(self.bed.hosts)]
        self.change(number)
        self.publish("--wait", "--timeout", "2m")
        self.run(bed.hosts[0], "fetch", self.name, "-o", bed.folder / "copy", "--update", "--delete")
        for file in self.tree.iterdir():
            verify(bed.folder / "copy" / file.name, file)
        content = self.agents.seed(bed.new_source(2 * FILE_BYTES))
        self.run(SEEDER, "replicate", content.link, "--copies", 2, "--wait")
        self.agents.fetch_everywhere([content])
        with self.agents.stored(host, content).open("r+b") as stored:
            stored.write(b"corrupt")
        command = self.agents.command(host, "verify", content.link)
        bed.run_on(host, *command.words, variables=command.variables)
        self.agents.fetch_everywhere([content])
        self.seeded.append(content)
        if len(self.seeded) > KEPT_SEEDS:
            old = self.seeded.pop(0)
            self.run(SEEDER, "replicate", old.link, "--copies", 0)
            self.run(SEEDER, "rm", old.link)
            old.source.unlink()

    def figures(self) -> dict[str, int]:
        found: dict[str, list[int]] = collections.defaultdict(list)
        for name, process in self.bed.processes.items():
            kind = name if name in (TRACKER, SEEDER) else "follower" if name.startswith("follower") else "agent"
            proc = pathlib.Path(f"/proc/{process.pid}")
            found[f"{kind} KiB"].append(int((proc / "status").read_text().split("RssAnon:")[1].split()[0]))
            found[f"{kind} descriptors"].append(len(os.listdir(proc / "fd")))
        for kind in ("store", "state", "app"):
            for folder in self.bed.folder.glob(f"{kind}-*"):
                sizes = []
                for parent, _, names in os.walk(folder):
                    with contextlib.suppress(FileNotFoundError):
                        sizes += [os.lstat(f"{parent}/{name}").st_size for name in names if name != "data" and not name.isdigit()]
                found[f"{kind} files"].append(len(sizes))
                found[f"{kind} metadata KiB"].append(sum(sizes) >> 10)
        return {key: max(values) for key, values in found.items()}


def run(options: argparse.Namespace) -> int:
    samples: list[dict[str, int]] = []
    with BusyTestbed(Load(hosts=5, mib=1, mbit=1000), "cubic", options.folder, None) as bed:
        soak = Soak(bed, options.binary)
        soak.round(0)
        fill_tables(bed, options.withdrawals)
        began, printed = time.monotonic(), -1
        while (minute := int((time.monotonic() - began) / 60)) < options.minutes or len(samples) < 4:
            soak.round(len(samples))
            time.sleep(options.pause)
            samples.append(soak.figures())
            if minute > printed:
                printed = minute
                print(f"minute {minute}, round {len(samples)}:", ", ".join(f"{key} {value}" for key, value in samples[-1].items()), flush=True)
    quarter = len(samples) // 4
    third, last = ({key: statistics.median(sample[key] for sample in part) for key in samples[-1]}
                   for part in (samples[-2 * quarter:-quarter], samples[-quarter:]))
    if growing := [f"{key} from {third[key]} to {last[key]}" for key in last if last[key] > MAX_GROWTH * third[key] + 1]:
        raise Failed("still growing: " + ", ".join(growing))
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--minutes", type=positive(int), default=120)
    parser.add_argument("--withdrawals", type=int, default=10_000, help="made before the run (default: their limit, %(default)s)")
    parser.add_argument("--pause", type=positive(float), default=1, help="seconds between rounds (default: %(default)s)")
    parser.add_argument("--folder", default="/dev/shm", help="for sources, stores and copies (default: %(default)s)")
    options = parser.parse_args()
    return run_lab("soak", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
