"""Recursive removal for labs and benchmarks, which may leave mounts behind when they fail."""

import errno
import os
import pathlib
import re
import shutil


def mount_points() -> list[pathlib.Path]:
    """The mount points of this namespace; proc(5) describes the table and its octal escapes."""
    lines = pathlib.Path("/proc/self/mountinfo").read_bytes().rstrip(b"\n").split(b"\n")
    fields = (re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), line.split(b" ")[4]) for line in lines)
    return [pathlib.Path(os.fsdecode(field)) for field in fields]


def remove_tree(folder: str | pathlib.Path, ignore_errors: bool = False) -> None:
    """Like shutil.rmtree, but leaves the tree alone if it is or contains a mount point."""
    root = os.path.realpath(folder)
    mounted = [point for point in mount_points() if point.is_relative_to(root)]
    if not mounted:
        shutil.rmtree(folder, ignore_errors=ignore_errors)
    elif not ignore_errors:
        raise OSError(errno.EBUSY, f"cannot remove {folder}: {mounted[0]} is a mount point")
