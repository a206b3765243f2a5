"""The steps in which a user changes files. Bytes and times depend only on the step's number, so both runs get the same."""

import contextlib
import os

from tests.upgrade.sources import bytes_at, time_at


class Edits:
    def __init__(self, folder, step):
        self.folder, self.step = folder, step

    def apply(self, names, change):
        """Skips a path that is missing or of another type, which depends on what earlier commands have done."""
        for path in (self.folder / name for name in names):
            with contextlib.suppress(FileNotFoundError, FileExistsError, NotADirectoryError, IsADirectoryError):
                path.parent.mkdir(parents=True, exist_ok=True)
                change(path)
                for each in (path, *path.parents):
                    if each.is_relative_to(self.folder) and os.path.lexists(each):
                        os.utime(each, (time_at(self.step),) * 2, follow_symlinks=False)

    def do_write(self, *names):
        self.apply(names, lambda path: path.write_bytes(bytes_at(self.step, path.name)))

    def do_append(self, *names):
        self.apply(names, lambda path: path.write_bytes(path.read_bytes() + b"more\n"))

    def do_lines(self, name, *lines):
        self.apply([name], lambda path: path.write_text("".join(f"{line}\n" for line in lines)))

    def do_remove(self, *names):
        self.apply(names, os.unlink)

    def do_move(self, old, new):
        self.apply([new], (self.folder / old).rename)

    def do_mkdir(self, *names):
        self.apply(names, os.mkdir)

    def do_symlink(self, name, target):
        self.apply([name], lambda path: path.symlink_to(target))

    def do_chmod(self, mode, *names):
        self.apply(names, lambda path: path.chmod(int(mode, 8)))

    def do_chgrp(self, group, name):
        """Includes all that is in the folder."""
        self.apply([name, *(self.folder / name).rglob("*")], lambda path: os.lchown(path, -1, int(group)))
