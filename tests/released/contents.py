"""The contents that the archives here are of: made anew wherever they are needed, always the same."""

import os

SMALL, PINNED, UNFINISHED = "small.txt", "tree", "unfinished.txt"
# From 95243c0 on.
BY_DIGEST, BY_ETAG, LAYER = BLOBS = "by-digest.txt", "by-etag.txt", "layer.txt"
RELEASES = "release-1", "release-2"
MOUNT_READ_BYTES = 4096  # read from the start of UNFINISHED through an on-demand mount
# From e5ca2ea on. A stored file list belongs to its hub's URL, so that has no port; the mock is reached as its proxy.
HUB = "http://hub.test"
# From 9568d6f on. Two tags of one manifest.
IMAGES = "r.test/app:v1", "r.test/app:stable"


def text(size):
    """No two chunks are alike, and yet it takes little room once it is packed."""
    return b"".join(b"line %06d\n" % number for number in range(size // 12 + 1))[:size]


def make(folder):
    """Each as a file or folder of its name."""
    (folder / SMALL).write_bytes(text(1000))
    (folder / UNFINISHED).write_bytes(text(1_200_000))
    root = folder / PINNED
    (root / "empty").mkdir(parents=True)
    (root / "notes.txt").write_bytes(text(70_000))
    (root / "tool").write_bytes(b"#!/bin/sh\n")
    (root / "tool").chmod(0o755)
    os.symlink("notes.txt", root / "link")
    for number, name in enumerate(BLOBS):
        (folder / name).write_bytes(text(140_000 + number))
    for name in RELEASES:
        (folder / name).mkdir()
        (folder / name / "version").write_text(name)
        (folder / name / "notes.txt").write_bytes(text(70_000))
