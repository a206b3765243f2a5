#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Sends a version of real software and then the next one, with default flags, and compares time and bytes with those of `rsync -az`.

A row is named PAIR/KIND/ROUTE. An argument selects the rows that have all its parts, such as `go`, `follow` or `nodejs/delta-time/from`.

PAIR   go               conda-forge's 1.26.2, then 1.26.3
       nodejs           conda-forge's 20.19.5, then 20.20.2
       venv             36 MiB in 900 files; four small files are edited, one is added, and 32 KiB are inserted into a binary
       own              the folders or files of --pair, which replace go and nodejs

KIND                    Mbit/s  figure                                       target, as a ratio to rsync
       first-bytes      200     bytes of the first copy                      1.15 by every route
       first-time       200     its time                                     1.1 by fetch and cp
       first-time-1g    1000    its time                                     1.0 by fetch and cp
       update-bytes     200     bytes of the update, from the new version    1.15 by fetch, agents and cp
       delta-bytes      200     the same, if the source has both versions    0.45 by from and follow
       delta-bytes-40   40      the same                                     0.45 by from and follow
       delta-time       40      its time                                     0.55 by from, 0.8 by follow
       delta-time-1g    1000    its time                                     2 by follow
       agents-first     200     time of the first copy through agents        1.15 as a ratio to fetch
       agents-update    200     time of the update through agents            1.15 as a ratio to fetch
       replicas         200     bytes of the update, at 2 followers          0.45
       crowd            20      bytes of the update, at 8 followers          7.5 MiB for nodejs
       peers-one        20      time of the update by fetch, from, torrent   none; not for go
       peers-crowd      20      the same, to 8 hosts                         none; not for go
       small            200     bytes of the venv's update                   2 by every route

ROUTE  rsync            `rsync -az --delete` from a daemon, which does not encrypt
       torrent          `tar --zstd`, libtorrent over TCP with a tracker, and unpacking on each host
       fetch            `seed`, and `fetch --update --delete`, without agents
       from             the same, with `seed --from OLD`
       agents           `seed` and `fetch` through an agent on each host
       follow           `publish`, and a follower beside each agent
       cp               `p2p cp --update --delete`; a script stands in for ssh
       replicas         `publish --copies 2` without an agent, so that only the holders have the old version

The source's data changes in place. The clock runs from the source's command to the last host, and includes a final sync. Bytes are those that a
host receives, with packet headers. Rows with the same pair, rate and hosts share their runs, and every copy is compared with the source.
Each row prints its target, and whether it was met. The first run installs Go and Node.js with micromamba (see --pairs-in).

Needs root. Exit code 1: a command failed, a copy is wrong, or with --check a row missed its target. 77: the lab cannot run here.
"""

import argparse
import functools
import json
import os
import pathlib
import sys
import tempfile
from collections.abc import Mapping, Sequence

from tests.kit.checkout import ROOT
from tools.lab.cluster.comparison import Comparison, Figures
from tools.lab.cluster.testbed import executable, has_parts, positive, run_lab
from tools.lab.cluster.versions_pairs import Pair, conda_pair, venv_pair
from tools.lab.cluster.versions_routes import ROUTES
from tools.lab.cluster.versions_rows import GO, NODEJS, OWN, RSYNC, VENV, Result, Row, Setting, rows_of
from tools.lab.cluster.versions_testbed import VersionsTestbed

COLUMNS = {"first_s": "first, s", "first_cpu_s": "CPU, s", "first_mib": "first, MiB", "update_s": "update, s", "update_cpu_s": "CPU, s",
           "update_mib": "update, MiB", "update_kib": "update, KiB", "update_most_mib": "worst host, MiB", "update_holder_mib": "holder, MiB"}


def pair_named(name: str, options: argparse.Namespace, scratch: pathlib.Path) -> Pair:
    if name == OWN:
        return Pair(*options.pair)
    return venv_pair(scratch) if name == VENV else conda_pair(name, options.pairs_in)


def run_setting(setting: Setting, rows: Sequence[Row], pair: Pair, options: argparse.Namespace) -> dict[str, list[Figures]]:
    """Runs each route that the rows need once a round. Returns the runs of the routes that never failed."""
    def trial(route: str, logs: pathlib.Path | None) -> Figures:
        with VersionsTestbed(setting, ROUTES[route].holders, options.folder, logs) as bed:
            return ROUTES[route](bed, options.binary, pair).run(any(row.figure.needs_update for row in rows if route in row.routes))

    hidden = "update_mib" if setting.pair == VENV else "update_kib"
    table = Comparison({key: heading for key, heading in COLUMNS.items() if key != hidden}, options.rounds, options.json, options.logs)
    trials = {route: functools.partial(trial, route) for row in rows for route in row.routes}
    hosts = "one host" if setting.hosts == 1 else f"{setting.hosts} hosts"
    return table.run(str(setting), f"{pair.old.name}, then {pair.new.name}, to {hosts} at {setting.mbit} Mbit/s", trials, base=RSYNC)


def cells(row: Row, result: Result | None) -> list[str]:
    target = "" if row.limit is None else f"{row.limit:g}" + ("" if row.is_relative else f" {row.figure.unit}")
    if result is None:
        return [row.name, "", "", target, "FAILED"]
    ratio = "" if result.ratio is None else f"{result.ratio:.3f} of {row.base}"
    return [row.name, f"{result.value:.2f} {row.figure.unit}", ratio, target, target and ("met" if result.is_met else "MISSED")]


def report(results: Mapping[Row, Result | None], as_json: bool) -> None:
    if as_json:
        for row, result in results.items():
            outcome = {"value": result.value, f"by_{row.base}": result.ratio, "met": result.is_met} if result else {"failed": True}
            print(json.dumps({"row": row.name, "figure": row.figure, "target": row.limit, **outcome}))
    else:
        print("| row | median | ratio | target | result |\n|---|---|---|---|---|")
        for row, result in results.items():
            print("|", " | ".join(cells(row, result)), "|")
    sys.stdout.flush()


def run(rows: Sequence[Row], options: argparse.Namespace) -> int:
    with tempfile.TemporaryDirectory(dir=options.folder) as scratch:
        pairs = {name: pair_named(name, options, pathlib.Path(scratch).resolve()) for name in {row.setting.pair for row in rows}}
        runs = {setting: run_setting(setting, [row for row in rows if row.setting == setting], pairs[setting.pair], options)
                for setting in dict.fromkeys(row.setting for row in rows)}

    results = {row: row.result(runs[row.setting]) for row in rows}
    report(results, options.json)
    if missed := sum(not result.is_met for result in results.values() if result):
        print(f"versions: {missed} of {len(rows)} rows missed their target", file=sys.stderr)
    return 1 if None in results.values() or (missed and options.check) else 0


def resolved(path: str) -> pathlib.Path:
    return pathlib.Path(path).resolve()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="default: all, or with --pair those of `own`")
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--pairs-in", type=resolved, default=ROOT / "build/lab/versions", metavar="FOLDER",
                        help="has go-1.26.2 and the other versions; micromamba installs missing ones there (default: build/lab/versions)")
    parser.add_argument("--pair", type=resolved, nargs=2, metavar=("OLD", "NEW"), help="two folders or two files")
    parser.add_argument("--rounds", type=positive(int), default=3, help="the figures are medians (default: %(default)s)")
    parser.add_argument("--check", action="store_true", help="fail if a row misses its target")
    parser.add_argument("--folder", default="/var/tmp", help="for the hosts' files (default: %(default)s)")
    parser.add_argument("--logs", "--keep-logs", type=pathlib.Path, metavar="FOLDER", help="keep the logs of each run in a subfolder")
    parser.add_argument("--json", action="store_true", help="one JSON line for each route of a setting, and then one for each row")
    options = parser.parse_intermixed_args()

    if not os.path.isdir(options.folder):
        parser.error(f"{options.folder} is not a folder")
    if options.pair and not (all(map(os.path.isdir, options.pair)) or all(map(os.path.isfile, options.pair))):
        parser.error("--pair needs two folders or two files")

    pairs = (OWN, VENV) if options.pair else (GO, NODEJS, VENV)
    selectors = options.rows or ([OWN] if options.pair else pairs)
    rows = [row for pair in pairs for row in rows_of(pair) if any(has_parts(row.name, selector) for selector in selectors)]
    for selector in selectors:
        if not any(has_parts(row.name, selector) for row in rows):
            parser.error(f"no row matches {selector}")
    return run_lab("versions", lambda: run(rows, options))


if __name__ == "__main__":
    sys.exit(main())
