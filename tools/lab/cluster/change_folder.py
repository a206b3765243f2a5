"""Folders of random files for the labs, and the changes that the change lab makes to them."""

import os
import pathlib
import random
from collections.abc import Sequence

from tools.lab.cluster.lab import write_random

KIB, MIB = 1 << 10, 1 << 20
SMALL_BYTES, FILES_PER_FOLDER = 4 * KIB, 500
# Sizes of files, each with its percentage of the folder's bytes.
MIX = ((SMALL_BYTES, 2), (100 * KIB, 18), (3 * MIB, 40), (200 * MIB, 40))


def uneven_sizes(count: int, mean: int) -> list[int]:
    """With equal sizes, file borders could coincide with those of fixed chunks."""
    rng = random.Random(count)
    return [mean + rng.randint(-(mean // 200), mean // 200) for _ in range(count)]


def mixed_sizes(total: int) -> list[int]:
    sizes = []
    for usual, percent in MIX:
        part = total * percent // 100
        count = round(part / usual) or 1
        sizes += uneven_sizes(count, part // count)
    return random.Random(total).sample(sizes, len(sizes))


class Folder:
    """The changes hit files that sort early, which moves the most bytes within the content."""

    def __init__(self, root: pathlib.Path, sizes: Sequence[int]) -> None:
        self.root, self._size = root, sum(sizes)
        self._files = [root / f"part-{number // FILES_PER_FOLDER:04}/{number:07}" for number in range(len(sizes))]
        for parent in {file.parent for file in self._files}:
            parent.mkdir(parents=True)
        for file, size in zip(self._files, sizes):
            write_random(file, size)
        for name in ("config", "draft", "obsolete"):
            write_random(root / name, 700)

    def rewrite(self) -> None:
        write_random(self.root / "config", (self.root / "config").stat().st_size)

    def grow(self) -> None:
        with open(self.root / "config", "ab") as file:
            file.write(os.urandom(1))

    def add(self) -> None:
        write_random(self.root / "added", SMALL_BYTES - 1)

    def delete(self) -> None:
        (self.root / "obsolete").unlink()

    def rename(self) -> None:
        (self.root / "draft").rename(self.root / "reviewed")

    def scatter(self) -> None:
        rng = random.Random(self._size)
        for number, size in enumerate(uneven_sizes(self._size // 1000 // SMALL_BYTES or 1, SMALL_BYTES)):
            write_random(f"{rng.choice(self._files)}-{number}", size)


CHANGES = {"rewrite": Folder.rewrite, "config": Folder.grow, "add": Folder.add, "delete": Folder.delete, "rename": Folder.rename,
           "nightly": Folder.scatter}
