"""The contents that the archives here are of: made anew wherever they are needed, always the same."""

import os

from tests.kit.object_stores import S3

SMALL, PINNED, UNFINISHED = "small.txt", "tree", "unfinished.txt"
# From 95243c0 on.
BY_DIGEST, BY_ETAG, LAYER = BLOBS = "by-digest.txt", "by-etag.txt", "layer.txt"
RELEASES = "release-1", "release-2"
MOUNT_READ_BYTES = 4096  # read from the start of UNFINISHED through an on-demand mount
# From e5ca2ea on. A stored file list belongs to its hub's URL, so that has no port; the mock is reached as its proxy.
HUB = "http://hub.test"
# From 9568d6f on. Two tags of one manifest.
IMAGES = "r.test/app:v1", "r.test/app:stable"
# From db85a9e on. A saved listing belongs to its endpoint's URL, so that mock is reached as a proxy too.
S3_ENDPOINT, PREFIX = "http://s3.test", "s3://bucket/set/"
# Two versions of a folder. The second keeps one file, changes one, drops one, and adds one.
DATASETS = "dataset-1", "dataset-2"


def text(size):
    """No two chunks are alike, and yet it takes little room once it is packed."""
    return b"".join(b"line %06d\n" % number for number in range(size // 12 + 1))[:size]


def pages(label: str, size: int) -> bytes:
    """Each 4 KiB differs from all others, also of another label, and yet packs into a few bytes."""
    return b"".join(f"{label} {number}\n".encode().ljust(4096, b".") for number in range(size // 4096 + 1))[:size]


class Bucket(S3):
    """A public bucket with two objects below PREFIX. A host reaches it with the variables in `env`."""

    def __init__(self):
        super().__init__({"set/a": text(1000), "set/b": text(2000)})
        self.is_public, self.times = True, dict.fromkeys(self.files, 1e9)
        self.env = {"AWS_ENDPOINT_URL": S3_ENDPOINT, "AWS_REGION": self.REGION, "AWS_EC2_METADATA_DISABLED": "true", "http_proxy": self.url}

    def respond(self, request):
        request.decoded = request.decoded.removeprefix(S3_ENDPOINT)
        super().respond(request)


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
    for name, labels in zip(DATASETS, ({"a-kept": "kept", "b-changed": "old", "dropped": "dropped"},
                                       {"a-kept": "kept", "b-changed": "new", "deep/added": "added"})):
        for file, label in labels.items():
            (folder / name / file).parent.mkdir(parents=True, exist_ok=True)
            (folder / name / file).write_bytes(pages(label, 600_000))
