#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Sends one file from one source to a crowd of real hosts with default flags, and checks each row's target.

The links are slow, so that a few cores can stand in for a fleet. Each row prints its settings, figures and target, and whether that was met.

  closed-24, closed-200    hosts behind firewalls fetch by a tracker, at 20 Mbit/s
  closed-nat               200 agents, each behind its own NAT
  closed-follow            200 followers behind firewalls
  closed-replicas          `seed --copies all` to 200 agents behind firewalls
  closed-holders           200 hosts behind firewalls fetch from 3 replicas, after the publisher has left
  slow-ROUTE               2 MiB to 250 hosts at 800 kbit/s, by tracker, direct, gossip, agents, follow, replicas or cp
  medium                   8 MiB to 120 hosts at 2000 kbit/s, by a tracker
  unequal-10, unequal-50   4 fast hosts beside 36 or 20 that are 10 or 50 times slower; only the fast ones are timed
  unequal-agents           the same through agents, with hosts that are 125 times slower
  unequal-small            4 fast hosts fetch only 4 MiB, 5 s after 20 that are 25 times slower
  unequal-slow             8 MiB to 4 fast hosts and 36 that are 10 times slower; the slow ones are timed
  unplugged                8 MiB to 48 hosts at 4000 kbit/s, of which 14 lose all packets after a quarter of the bound
  handshakes               0.25 MiB to 250 hosts, from a seeder at 200 kbit/s that is also the tracker
  large-1000, large-1500   2 MiB from a seeder at 8000 kbit/s that is also the tracker
  large-N-nofile           the same with a limit of 1,024 open files at the seeder
  cp-1100, cp-1500         `p2p cp` of 1 MiB, without rate limits; a script stands in for ssh, and its login takes 0.3 s
  cp-logins                the same to 256 hosts whose logins take 0.9 s
  cp-uplink                `p2p cp` of 8 MiB to 250 hosts, from a source at 4000 kbit/s
  killed-ROUTE             slow-tracker or slow-direct with a seeder that is killed after half a copy
  frozen-ROUTE             the same with SIGSTOP

A first word, such as `slow`, selects all its rows; the default is `all`.

The bound is the time in which the source's link carries one copy, or one for each host if the hosts accept no connections. A follower that
reports a failure counts as having given up, even if it finishes later. After a fault, the shortest wait counts from a host's own last data, and
the longest from the last data of any host; each has a tolerance of 2 s. The source and the tracker run at `nice -20`, in place of machines of
their own. While `CPU idle` is near 0, a row measures this machine's cores.

Needs root. Exit code 1: a run broke down or gave wrong bytes, or with --check, --binary missed a target. 77: the lab cannot run here.
"""

import argparse
import dataclasses
import functools
import os
import pathlib
import resource
import sys
from collections.abc import Callable, Mapping

from tests.kit.checkout import ROOT
from tools.lab.cluster import busy_libtorrent, network
from tools.lab.cluster.comparison import OTHER, THIS, Comparison, Figures, Target, Trial
from tools.lab.cluster.crowd_routes import run_libtorrent, run_p2p
from tools.lab.cluster.crowd_rows import MAX_HOSTS, ROWS, Inbound, Route, Row, rows_named
from tools.lab.cluster.crowd_testbed import CrowdTestbed, Settings
from tools.lab.cluster.testbed import executable, positive, run_lab

COLUMNS = {"complete": "complete", "gave_up": "gave up", "median_s": "median, s", "last_s": "last, s", "last_by_bound": "last/bound",
           "slow_by_bound": "slow/bound", "source_copies": "source copies", "source_accepts": "accepts", "cpu_idle": "CPU idle",
           "log_lines_per_host": "log lines/host", "shortest_wait_s": "shortest wait, s", "longest_wait_s": "longest wait, s"}


def trials(row: Row, options: argparse.Namespace) -> dict[str, Trial]:
    def trial(route: Callable[[CrowdTestbed], Figures], logs: pathlib.Path | None) -> Figures:
        with CrowdTestbed(row, Settings(options.congestion, options.folder, options.verbose), logs) as bed:
            bed.prepare()
            return route(bed)

    routes: dict[str, Callable[[CrowdTestbed], Figures]] = {THIS: functools.partial(run_p2p, options.binary)}
    if options.beside:
        routes[OTHER] = functools.partial(run_p2p, options.beside)
    if options.libtorrent and row.route is Route.TRACKER and row.inbound is Inbound.OPEN and not row.fault:
        routes["libtorrent"] = run_libtorrent
    return {name: functools.partial(trial, route) for name, route in routes.items()}


def run(rows: Mapping[str, Row], options: argparse.Namespace) -> int:
    if options.libtorrent:
        busy_libtorrent.check_installed()
    max_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))  # each process takes one for its stdin

    table = Comparison(COLUMNS, options.rounds, options.json, options.logs)
    missed = []
    for name, row in rows.items():
        runs = table.run(name, f"{row}, {options.congestion}", trials(row, options), Target(row.target, row.misses))
        if THIS not in runs or row.misses(runs[THIS]):
            missed.append(name)

    if missed:
        print(f"crowd: {len(missed)} of {len(rows)} rows missed their target: {' '.join(missed)}", file=sys.stderr)
    return 1 if table.failed or (missed and options.check) else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW")
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--beside", type=executable, metavar="BINARY", help="another p2p to compare with")
    parser.add_argument("--libtorrent", action="store_true", help="also run libtorrent, in the tracker's rows, except closed, killed and frozen")
    parser.add_argument("--check", action="store_true", help="fail if --binary misses a target")
    parser.add_argument("--rounds", type=positive(int), default=1, help="runs of each contender; each must meet the target (default: 1)")
    parser.add_argument("--congestion", metavar="NAME", default=network.machine_congestion(),
                        help="TCP congestion control (default: this machine's, %(default)s)")
    parser.add_argument("--folder", default="/dev/shm", help="for the hosts' files (default: %(default)s)")
    parser.add_argument("--logs", "--keep-logs", type=pathlib.Path, metavar="FOLDER", help="keep the logs of each run in a subfolder")
    parser.add_argument("--verbose", action="store_true", help="let the source write a verbose log")
    parser.add_argument("--json", action="store_true", help="one JSON line for each row and contender")
    group = parser.add_argument_group("overrides for every row")
    flags = [group.add_argument("--hosts", type=positive(int), help="without the source"),
             group.add_argument("--mib", type=positive(float), help="size of the file"),
             group.add_argument("--stall-timeout", dest="stall_timeout_s", type=positive(float), metavar="SECONDS",
                                help="of the fetches in the rows killed and frozen (default: 30)")]
    options = parser.parse_intermixed_args()

    if not os.path.isdir(options.folder):
        parser.error(f"{options.folder} is not a folder")
    if (options.hosts or 0) > MAX_HOSTS:
        parser.error(f"--hosts: at most {MAX_HOSTS}")
    if unknown := [name for name in options.rows if not rows_named(name)]:
        parser.error(f"there is no row {', '.join(unknown)}; the rows are {', '.join(ROWS)}")
    overrides = {flag.dest: value for flag in flags if (value := getattr(options, flag.dest))}
    rows = {row: dataclasses.replace(ROWS[row], **overrides) for name in options.rows or ["all"] for row in rows_named(name)}
    return run_lab("crowd", lambda: run(rows, options))


if __name__ == "__main__":
    sys.exit(main())
