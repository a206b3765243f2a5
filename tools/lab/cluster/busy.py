#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Measures agents on a busy cluster: 8 hosts and a seeder at 50 Mbit/s, 64 MiB for each host, unless a row says otherwise.

  one               one content
  many-20, many-60  the same bytes as 20 or 60 contents at once
  many-200          200 contents of 128 KiB
  folder            one folder with files of mixed sizes
  holders           three replicas with a fifth of the rate feed ten hosts, 32 MiB
  exchange          each host seeds one content and fetches all the others
  small             4 MiB
  hotfix            4 MiB while a large content fills the links
  sites             two sites of 4 hosts behind NAT, 20 Mbit/s a site, 16 MiB
  sites-link        the same without a tracker
  mount             8 programs read a mount on one host at 100 Mbit/s
  older             one host fetches compressible data --from a version that shares little
  all               all of the above; the default without --random
  random-SEED       a random load

Times run from the start of the first command to the exit of the last, and bytes are counted at the switch port. CPU time is that of agents,
tracker and mounts; if `CPU idle` is near 0, a run has measured the cores and not the links. Each run has a new network, new agents and empty stores
on tmpfs, and the contenders reverse their order every round. Links add no delay beyond their queues. A random load is marked CLIFF if a round
takes longer than 1.4 times the bound plus 0.5 s, which does not change the exit code.

Needs root. Exit code 1: a fetch failed, timed out or gave wrong bytes. 77: a row cannot run here.
"""

import argparse
import dataclasses
import functools
import os
import pathlib
import resource
import sys
from collections.abc import Callable

from tests.kit.checkout import ROOT
from tools.lab.cluster import busy_http, busy_libtorrent, busy_workloads, network
from tools.lab.cluster.busy_loads import ROWS, Load, load_of
from tools.lab.cluster.busy_testbed import BusyTestbed
from tools.lab.cluster.busy_workloads import Binaries
from tools.lab.cluster.comparison import OTHER, THIS, Comparison, Figures, Trial
from tools.lab.cluster.network import machine_congestion
from tools.lab.cluster.testbed import executable, positive, run_lab

COLUMNS = {"last_s": "last, s", "last_by_bound": "last/bound", "median_by_bound": "median/bound", "seeder_copies": "seeder",
           "received_copies": "received", "bytes_by_plain": "bytes/plain", "cpu_s_per_gib": "CPU s/GiB",
           "switches_per_chunk": "switches/chunk", "cpu_idle": "CPU idle"}
FILE_CUTS, FIXED_CUTS = ("--chunking", "files"), ("--chunking", "fixed")


def trials(load: Load, options: argparse.Namespace) -> dict[str, Trial]:
    def trial(workload: Callable[[BusyTestbed], Figures], logs: pathlib.Path | None) -> Figures:
        with BusyTestbed(load, options.congestion, options.folder, logs) as bed:
            return workload(bed)

    this, other = options.binary, options.beside
    clusters = {THIS: Binaries(this, [this], FIXED_CUTS)}
    if options.chunking == "files":
        clusters[THIS] = Binaries(this, [this], FILE_CUTS)
    if options.chunking == "both" and load.workload in busy_workloads.SEED_FOLDERS:
        clusters[f"{THIS}-files"] = Binaries(this, [this], FILE_CUTS)
    if other:
        clusters[OTHER] = Binaries(other, [other])
    if options.mixed:
        clusters |= {"mixed-this-seeds": Binaries(this, [other, this]), "mixed-other-seeds": Binaries(other, [this, other])}
    found: dict[str, Trial] = {name: functools.partial(trial, functools.partial(busy_workloads.run, each)) for name, each in clusters.items()}
    if options.libtorrent and busy_libtorrent.supports(load):
        found["libtorrent"] = functools.partial(trial, busy_libtorrent.run)
    if options.http and busy_libtorrent.supports(load):
        found["http"] = functools.partial(trial, busy_http.run)
    return found


def run(loads: dict[str, Load], options: argparse.Namespace) -> int:
    if options.libtorrent:
        busy_libtorrent.check_installed()
    max_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))  # each running fetch takes one
    table = Comparison(COLUMNS, options.rounds, options.json, options.keep_logs)
    slowest: dict[str, float] = {}
    skipped = False
    for row, load in loads.items():
        try:
            if load.workload == "mount" and not os.access("/dev/fuse", os.W_OK):
                raise network.CannotRun("/dev/fuse is not writable")
            runs = table.run(row, f"{load}, {options.congestion}", trials(load, options))
        except network.CannotRun as reason:
            print(f"busy: skipped {row}: {reason}", file=sys.stderr)
            skipped = True
            continue
        if row not in ROWS and THIS in runs:
            slowest[row] = max(figures["last_s"] for figures in runs[THIS])
    if slowest and not options.json:
        print("Random loads by last/bound of this binary's slowest round:")
        for multiple, row in sorted(((seconds / loads[row].bound_s, row) for row, seconds in slowest.items()), reverse=True):
            print(f"{multiple:6.2f} {'CLIFF' if loads[row].is_cliff(slowest[row]) else '':5} {row}: {loads[row]}")
    return 1 if table.failed else network.SKIPPED if skipped else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW")
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--beside", type=executable, metavar="BINARY", help="another p2p to compare with")
    parser.add_argument("--chunking", choices=("fixed", "files", "both"), default="fixed",
                        help="the cuts of --binary, which matter in the rows folder and mount; --beside and --mixed keep fixed ones")
    parser.add_argument("--mixed", action="store_true", help="also run half of the agents on each binary, with a seeder of either")
    parser.add_argument("--libtorrent", action="store_true", help="also run libtorrent, in rows that are plain fetches without NAT")
    parser.add_argument("--http", action="store_true", help="in the same rows, also fetch the bytes as one file from nginx")
    parser.add_argument("--rounds", type=positive(int), default=3, help="runs of each contender; the figures are medians (default: 3)")
    parser.add_argument("--random", type=positive(int), default=0, metavar="N", help="add N random loads")
    parser.add_argument("--seed", type=positive(int), default=1, help="seed of the first random load (default: 1)")
    parser.add_argument("--congestion", metavar="NAME", default=machine_congestion(),
                        help="TCP congestion control (default: this machine's, %(default)s)")
    parser.add_argument("--folder", default="/dev/shm", help="for sources and stores (default: %(default)s)")
    parser.add_argument("--keep-logs", type=pathlib.Path, metavar="FOLDER", help="keep the logs of each run in a subfolder")
    parser.add_argument("--json", action="store_true", help="one JSON line for each row and contender")
    group = parser.add_argument_group("overrides for every row")
    flags = [group.add_argument("--hosts", type=positive(int), help="without the seeder; all sites together"),
             group.add_argument("--contents", type=positive(int), help="or readers of the mount; no effect on exchange, folder and older"),
             group.add_argument("--mib", type=positive(float), help="total that each host fetches"),
             group.add_argument("--mbit", type=positive(float), help="rate of each host or site"),
             group.add_argument("--queue-ms", type=positive(float), help="length of each link's queue")]
    options = parser.parse_intermixed_args()
    if options.mixed and not options.beside:
        parser.error("--mixed needs --beside")
    if not os.path.isdir(options.folder):
        parser.error(f"{options.folder} is not a folder")
    overrides = {flag.dest: value for flag in flags if (value := getattr(options, flag.dest))}
    rows = [row for name in options.rows for row in (ROWS if name == "all" else [name])]
    rows += [f"random-{options.seed + number}" for number in range(options.random)]
    loads = {}
    for row in rows or ROWS:
        try:
            loads[row] = dataclasses.replace(load_of(row), **overrides)
            loads[row].validate()
        except ValueError as problem:
            parser.error(f"{row}: {problem}")
    return run_lab("busy", lambda: run(loads, options))


if __name__ == "__main__":
    sys.exit(main())
