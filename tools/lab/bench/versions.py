#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Two versions of p2p side by side, so that a change that makes it slower is seen: a large file, a folder of many small files and
a file of 1 KiB, each fetched by either version from a seeder of its own, in turn.

    versions.py OLD_BINARY [--binary NEW_BINARY]
"""

import argparse
import contextlib
import pathlib
from collections.abc import Iterator

from tools.lab.bench import folder as many_files, measure


class Fetch:
    """One version's fetch of a path from its own seeder."""

    def __init__(self, name: str, binary: str, source: pathlib.Path, place: pathlib.Path) -> None:
        self.name, self.binary, self.target = name, binary, place / "target"
        self.server = measure.Seeder(binary, source, place / name)

    def run(self) -> measure.Run:
        run = measure.timed([self.binary, "-q", "fetch", self.server.link, "-o", self.target, "--listen", "127.0.0.1:0"],
                            self.server.pid, env=self.server.env)
        if self.target.is_dir():
            measure.remove_tree(self.target)
        else:
            self.target.unlink()
        return run


def compared(title: str, source: pathlib.Path, place: pathlib.Path, options: argparse.Namespace, rounds: int) -> measure.Section:
    with contextlib.ExitStack() as running:
        contenders = []
        for name, binary in (("old", options.old), ("new", options.binary)):
            contenders.append(Fetch(name, binary, source, place))
            running.callback(contenders[-1].server.stop)
        runs = measure.alternate(contenders, rounds)
    rows = [[name, measure.spread([run.wall * 1000 for run in each], 1), measure.spread([run.cpu for run in each], 3),
             f"{measure.ratio(each, runs['old'], 'wall'):.2f}", f"{measure.ratio(each, runs['old'], 'cpu'):.2f}"]
            for name, each in runs.items()]
    return measure.Section(title, ["", "wall, ms", "CPU of both ends, s", "wall / old's", "CPU / old's"], rows, [],
                           f"{rounds} rounds in turn, on tmpfs.")


def sections(options: argparse.Namespace) -> Iterator[measure.Section]:
    with measure.scratch_folder() as place:
        large = measure.random_file(place / "large", options.mib)
        yield compared(f"A file of {options.mib} MiB", large, place, options, options.rounds)
        large.unlink()
        tree = many_files.make_tree(place / "tree", options.files, 4096)
        yield compared(f"{options.files} files of 4 KiB", tree, place, options, options.rounds)
        small = place / "small"
        small.write_bytes(b"x" * 1024)
        yield compared("A file of 1 KiB", small, place, options, 4 * options.rounds)


def extend(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("old", help="the binary to compare with")
    parser.add_argument("--mib", type=int, default=1024)
    parser.add_argument("--files", type=int, default=50_000)


if __name__ == "__main__":
    measure.main(__doc__, sections, extend)
