"""The contents that the archives here are of: made anew wherever they are needed, always the same."""

import hashlib
import os
import pathlib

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
# From 3e1a047 on. Two versions of a folder. The second keeps one file, changes one, drops one, and adds one.
DATASETS = "dataset-1", "dataset-2"
# From 7a118de on. A folder with a private file and a private folder, the flags that seed it without its log, and the modes in a copy.
PROJECT, PROJECT_FLAGS = "project", ("--exclude", "*.log", "--chunking", "files", "--chunk-size", "64KiB")
PROJECT_MODES = {"notes.txt": 0o644, ".env": 0o600, "keys": 0o700, "keys/host": 0o600}

# The archives in hosts/ were written in this folder, which the pins in their stores name.
HOST_ROOT = "/srv"
# They have the first two or three builds of an application. The last is left for the tests to deploy.
BUILDS = "build-1", "build-2", "build-3", "build-4"
# Two versions of a folder, for an update that was interrupted after the file b-changed.
OLD_DATA, NEW_DATA = "old-data", "data"
# The source of an interrupted `cp`. Its id depends on its times.
MODEL, MODEL_TIME = "model", 1_000_000_000
# Hooks. They run in the folder that holds the deployments, except for MIGRATE, which runs in the release.
RESTART = "cat {0}/current/version >>{0}/restarts"
LINK_SETTINGS = "ln -sf ../../../settings {0}/current/config/.env && " + RESTART
MIGRATE = "cat version >>db/migrations && cp version compiled"
SHARED = "--shared", "log", "--shared", "config/.env", "--shared", "db/"
# Edits a published file, so a second run on its own output shows. It then fails if the deployment has a file `broken`.
RENDER = "sed -i 's/$/ and rendered/' {0}/current/config/.env && test ! -e {0}/broken && " + RESTART
# Stands in for ssh, and finds p2p in a folder of the PATH.
RSH = """#!/bin/sh
shift
exec "$@"
"""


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

    (folder / PROJECT / "keys").mkdir(parents=True)
    for file in ("notes.txt", ".env", "keys/host", "build.log"):
        (folder / PROJECT / file).write_bytes(pages(file, 70_000))
    for path, mode in PROJECT_MODES.items():
        (folder / PROJECT / path).chmod(mode)


def make_for_hosts(folder: pathlib.Path) -> None:
    """The contents of the archives in hosts/."""
    files = {f"{build}/{name}": data for number, build in enumerate(BUILDS, start=1) for name, data in {
        "version": b"%d\n" % number, "server": pages(build, 70_000), "config/.env": b"published", "log/README": b"logs"}.items()}
    for name, changed, own in ((OLD_DATA, pages("old", 100_000), "dropped"), (NEW_DATA, pages("new", 600_000), "deep/added")):
        files |= {f"{name}/a-kept": pages("kept", 200_000), f"{name}/b-changed": changed, f"{name}/{own}": pages(own, 100_000)}

    # Each compressed frame has the noise once, so a slow link takes its time. An archive has it once in all.
    noise = hashlib.shake_128(b"noise").digest(4088)
    files |= {f"{MODEL}/weights": b"".join(b"%08d" % number + noise for number in range(1024)), f"{MODEL}/config": b"{}"}

    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)
    for path in (folder / MODEL, *(folder / MODEL).rglob("*")):
        os.utime(path, (MODEL_TIME, MODEL_TIME))
