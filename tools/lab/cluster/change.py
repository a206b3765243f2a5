#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Measures what an update of a folder costs its source and its target, and compares that with each row's limit (root).

A row is named FOLDER/ROUTE/CUTS/CHANGE. An argument selects the rows that have all its parts, such as `cp`, `many` or `follow/files/rename`.

FOLDER  mixed    500 MiB in files of 4 KiB to 200 MiB
        large    5 GiB of the same; each host may read 3 %
        many     200,000 files of 4 KiB; the median time may be 1.5 times that of rsync over ssh
ROUTE   rsync, cp, fetch, fetch-agents, fetch-pin, follow, follow-agents
CUTS    files or fixed, as for --chunking
CHANGE  rewrite  a small file gets other bytes of the same size
        config   it grows
        add, delete, rename   a small file appears, vanishes or moves
        nightly  0.1 % more bytes, in scattered new files

The MiB are `rchar` of all processes of a host, so they include pipes, and the binary that `cp` reads. The rows of one route run in order on one
copy. Two runs without a limit come before them: `first` makes the copy, and `second` is a rewrite that pays the one-time costs.
A smaller folder keeps the limits of the default size. Each row prints its limit, and whether it was met.
This lab limits only updates; `./dev lab busy --chunking both --beside OLD_BINARY` compares first copies with either cut.

Exit code 1: a command failed, a copy is wrong, or with --check a row missed its limit.
"""

import argparse
import itertools
import math
import pathlib
import statistics
import sys
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from tests.kit.checkout import ROOT
from tools.lab.cluster.change_folder import CHANGES, MIB, SMALL_BYTES, Folder, mixed_sizes, uneven_sizes
from tools.lab.cluster.change_routes import ROUTES, ChangeTestbed, Cost, Route, Rsync
from tools.lab.cluster.lab import Failed
from tools.lab.cluster.testbed import executable, has_parts, positive, run_lab

MIXED_MIB, LARGE_MIB = 500, 5120
MOST_SHARE_OF_LARGE, MOST_RSYNC_TIMES = 0.03, 1.5
UNLIMITED = math.inf
SMALL_CHANGES = ("rewrite", "config", "add", "delete", "rename")
# The MiB that the source and the target may read of the folder `mixed`, if it is cut at file borders.
LIMITS: dict[str, dict[str, tuple[float, float]]] = {
    "cp": {"config": (100, 10), "nightly": (200, 100)},
    "fetch": {"config": (10, 10), "nightly": (100, 100)},
    "fetch-agents": {"config": (10, 10), "nightly": (100, 100)},
    "fetch-pin": dict.fromkeys(SMALL_CHANGES, (UNLIMITED, 25)),
    "follow": dict.fromkeys(SMALL_CHANGES, (25, 600)),
    "follow-agents": dict.fromkeys(SMALL_CHANGES, (600, 600)),
}


class Row(NamedTuple):
    folder: str
    route: str
    cuts: str
    change: str
    limit: Cost = Cost(UNLIMITED, UNLIMITED, UNLIMITED)

    @property
    def name(self) -> str:
        return "/".join(filter(None, self[:4]))

    def matches(self, selector: str) -> bool:
        return has_parts(self.name, selector)


def all_rows(options: argparse.Namespace) -> Iterator[Row]:
    yield Row("mixed", "rsync", "", "config")
    scale = max(1, options.mib / MIXED_MIB)
    for route, limits in LIMITS.items():
        for cuts in ("files",) if route == "cp" else ("files", "fixed"):
            for change, (source, target) in limits.items():
                # With fixed cuts, a small change that moves bytes may cost each side one more pass.
                more = 0 if cuts == "files" or change == "rewrite" else MIXED_MIB if change in SMALL_CHANGES else UNLIMITED
                yield Row("mixed", route, cuts, change, Cost((source + more) * scale, (target + more) * scale, UNLIMITED))

    most = MOST_SHARE_OF_LARGE * max(options.large_mib, LARGE_MIB)
    routes = ("cp", "fetch", "fetch-agents")
    yield from (Row("large", route, "files", "config", Cost(most, most, UNLIMITED)) for route in routes)
    yield from (Row("many", route, "files", "config") for route in routes)


def report(row: Row, cost: Cost) -> bool:
    """Returns whether the cost is within the row's limit."""
    is_met = all(used <= most for used, most in zip(cost, row.limit))
    cells = [f"{used:.2f}" + ("" if most == UNLIMITED else f" of {round(most, 2):g}") for used, most in zip(cost, row.limit)]
    verdict = "" if min(row.limit) == UNLIMITED else "met" if is_met else "MISSED"
    print("|", " | ".join([row.name, *cells, verdict]), "|", flush=True)
    return is_met


def time_beside_rsync(row: Row, folder: Folder, route: Route, rounds: int) -> bool:
    rsync = Rsync(route.bed)
    rsync.update()
    costs: dict[Route, list[Cost]] = {route: [], rsync: []}
    for _ in range(rounds):
        CHANGES[row.change](folder)
        for each, runs in costs.items():
            runs.append(each.measure())

    ours, theirs = (Cost._make(statistics.median(column) for column in zip(*runs)) for runs in costs.values())
    report(Row(row.folder, "rsync", "", row.change), theirs)
    return report(row._replace(limit=Cost(UNLIMITED, UNLIMITED, MOST_RSYNC_TIMES * theirs.seconds)), ours)


def run_series(rows: Sequence[Row], options: argparse.Namespace) -> int:
    """The rows differ only in their change. Returns how many missed their limit."""
    kind, route_name, cuts = rows[0][:3]
    sizes = (uneven_sizes(options.files, SMALL_BYTES) if kind == "many" else
             mixed_sizes((options.large_mib if kind == "large" else options.mib) * MIB))
    logs = options.keep_logs and options.keep_logs / f"{kind}-{route_name}-{cuts}"
    with ChangeTestbed(options.binary, cuts, options.folder, logs) as bed:
        folder, route = Folder(bed.source, sizes), ROUTES[route_name](bed)
        report(Row(kind, route_name, cuts, "first"), route.measure())
        folder.rewrite()
        report(Row(kind, route_name, cuts, "second"), route.measure())

        missed = 0
        for row in rows:
            if kind == "many":
                missed += not time_beside_rsync(row, folder, route, options.rounds)
            else:
                CHANGES[row.change](folder)
                missed += not report(row, route.measure())
            route.verify()
        return missed


def run(rows: Sequence[Row], options: argparse.Namespace) -> int:
    print("| row | source reads, MiB | target reads, MiB | seconds | limit |\n|---|---|---|---|---|", flush=True)
    missed, has_failed = 0, False
    for series, its_rows in itertools.groupby(rows, lambda row: row[:3]):
        try:
            missed += run_series(list(its_rows), options)
        except Failed as problem:
            print(f"FAILED: {'/'.join(series)}: {problem}", file=sys.stderr)
            has_failed = True
    if missed:
        print(f"change: {missed} of {len(rows)} rows missed their limit", file=sys.stderr)
    return 1 if has_failed or (missed and options.check) else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="default: all")
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--mib", type=positive(int), default=MIXED_MIB, help="size of `mixed`")
    parser.add_argument("--large-mib", type=positive(int), default=LARGE_MIB, help="size of `large`")
    parser.add_argument("--files", type=positive(int), default=200_000, help="files in `many`")
    parser.add_argument("--rounds", type=positive(int), default=5, help="timed updates of `many` (default: %(default)s)")
    parser.add_argument("--check", action="store_true", help="fail if a row misses its limit")
    parser.add_argument("--folder", default="/var/tmp", help="for the files of both hosts, up to 16 GiB (default: %(default)s)")
    parser.add_argument("--keep-logs", type=pathlib.Path, metavar="FOLDER", help="keep the logs of each route in a subfolder")
    options = parser.parse_intermixed_args()

    rows = [row for row in all_rows(options) if not options.rows or any(map(row.matches, options.rows))]
    for selector in options.rows:
        if not any(row.matches(selector) for row in rows):
            parser.error(f"no row matches {selector}")
    return run_lab("change", lambda: run(rows, options))


if __name__ == "__main__":
    sys.exit(main())
