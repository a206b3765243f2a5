"""Test data. A tree maps relative paths to bytes; a single file has the path ""."""

import base64
import functools
import hashlib
import os
import random
import shutil

CHUNK = 64 * 1024


@functools.cache
def noise(label, size=2 * CHUNK + 1000):
    return random.Random(label).randbytes(size)


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def content_id(link):
    return base64.urlsafe_b64decode(link.removeprefix("p2p://")[:43] + "=").hex()


def program(version):
    """Versions share one file. The others differ in their bytes, but not in their lengths."""
    return {"lib/shared.bin": noise("shared", CHUNK + 500), "main.bin": noise(version), "version.txt": version.ljust(20).encode(), "empty": b""}


CONTENTS = {"app-1": program("app-1"), "app-2": program("app-2"), "disk": {"": noise("disk")}, "big": {"": noise("big", 12 * CHUNK)}}
SEEDED_BY = {"app-1": "a", "app-2": "b", "disk": "c", "big": "a"}
ITEMS = tuple(CONTENTS)
FOLDERS = ("app-1", "app-2")


def main_file(tree):
    return "" if "" in tree else "main.bin"


def write_tree(root, tree):
    for name, data in tree.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)


def read_tree(root):
    """None if nothing is there."""
    try:
        with open(root, "rb", buffering=0) as file:
            return {"": file.read()}
    except FileNotFoundError:
        return None
    except IsADirectoryError:
        return {f"{name}/{below}".rstrip("/"): data for name in os.listdir(root) for below, data in (read_tree(f"{root}/{name}") or {}).items()}


def files_below(root):
    return sorted(root / folder / name for folder, _, names in os.walk(root) for name in names)


def remove(path):
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def summary(tree):
    return "nothing" if tree is None else ", ".join(f"{name} {len(data)} B {sha256(data)[:8]}".strip() for name, data in sorted(tree.items()))
