"""Full disks, and damage to what p2p has stored."""

import contextlib
import errno
import os
import shutil

from tests.chaos.data import CHUNK, CONTENTS, ITEMS, files_below, main_file, noise, read_tree
from tests.chaos.host import DISK_BYTES, HOSTS
from tests.chaos.origin import BLOBS, Resource
from tests.chaos.plan import step
from tests.chaos.steps.store import entries
from tests.chaos.verdict import DESTROYS, check, eventually, require
from tests.kit.harness import flip_bytes

RECORDS = ("manifest", "holding", "files", "proofs", "index", "journal")
HOW = ("flip", "flip", "truncate", "delete")
PERCENT = DISK_BYTES // 100
SPARED_BYTES = 4 * PERCENT  # recently used entries may take a fifth of the default reserve


def fill(host, leave):
    host.full = True
    host.world.model.disturbed.add(host)
    with open(host.disk / "filler", "wb") as file:
        while (size := shutil.disk_usage(host.disk).free - leave) > 0:
            try:
                return os.posix_fallocate(file.fileno(), 0, size)
            except OSError as error:
                if error.errno != errno.ENOSPC:  # p2p writes meanwhile
                    raise


@step(1, host=HOSTS, leave=("0", "8192", "100000"))
def fill_disk(world, host, leave):
    require(world.has_tmpfs and not host.full)
    fill(host, int(leave))


@step(20, host=HOSTS)
def free_disk(world, host):
    require(host.full)
    (host.disk / "filler").unlink()
    host.full = False


@step(0.3, host=HOSTS)
def crowd_disk(world, host):
    """Downloads into the disk's reserve must succeed, and unused entries must make way."""
    require(world.has_tmpfs and world.model.must_download(host))

    def evictable():
        return sum(entry["bytes"] for entry in entries(host).values()
                   if entry["state"] == "complete" and not (entry["pinned"] or entry["in_use"] or entry["source"]))

    fill(host, 15 * PERCENT)
    try:
        for _ in range(3):
            name = world.new_path(host.folder).name
            world.origin.resources[f"/files/{name}"] = Resource(noise(name, 2 * PERCENT), {"ETag": f'"{name}"'})
            host.transfer("fetch", f"{world.origin.url}/files/{name}", "--store-only", must=True)
        kept = eventually(lambda: shutil.disk_usage(host.disk).free >= 10 * PERCENT or evictable() <= SPARED_BYTES)
        check(kept, DESTROYS, "unused entries keep the disk more than 90 % full", f"{evictable()} bytes are unused")
    finally:
        free_disk(world, host)


def stored_files(host):
    return files_below(host.store) + files_below(host.disk / "cache")


def copies_of(host, item):
    """Finds an item's largest file by its first bytes, wherever p2p keeps it."""
    world = host.world
    require(item != "release" or world.model.releases)
    tree = {"": world.origin.current(item)} if item in BLOBS else CONTENTS.get(item) or world.model.releases[-1]
    found = []
    for path in stored_files(host):
        with contextlib.suppress(OSError), open(path, "rb", buffering=0) as file:
            if file.read(32) == tree[main_file(tree)][:32]:
                found.append(path)
    return found


def damage(host, path, how):
    """Copies that are hard links change with the file. That is the test's doing, so the model takes the change over."""
    model = host.world.model
    model.disturbed.add(host)
    model.name_known &= host.name != "a"  # its store may hold the only copy of the newest release
    with contextlib.suppress(FileNotFoundError, IndexError):  # p2p has removed or emptied the file meanwhile
        before = path.stat()
        if how == "delete":
            return path.unlink()
        shared = [copy for copy in model.user_files if any(os.path.samestat(before, (copy / name).stat()) for name in model.user_files[copy])]
        for installed in host.disk.glob("app/releases/*/main.bin"):
            if os.path.samestat(before, installed.stat()):
                model.damaged_releases.add(str(installed.parent))
        try:
            if not os.access(path, os.W_OK):
                path.chmod(0o600)
            if how == "flip":
                flip_bytes(path, [min(CHUNK + 7, before.st_size // 2)])
            else:
                os.truncate(path, before.st_size // 2)
        except OSError as error:
            if error.errno != errno.ENOSPC:  # a hole on a full disk
                raise
        finally:
            model.user_files.update({copy: read_tree(copy) for copy in shared})


@step(14, host=HOSTS, item=(*ITEMS, *ITEMS, *BLOBS, "release"), how=HOW)
def damage_data(world, host, item, how):
    paths = copies_of(host, item)
    require(paths)
    world.model.damaged.add((host, item))
    for path in paths:
        damage(host, path, how)


@step(4, host=HOSTS, item=(*ITEMS, *BLOBS), record=RECORDS, how=HOW)
def damage_record(world, host, item, record, how):
    ids = {part for path in copies_of(host, item) for part in path.parts if len(part) == 64}
    if item in world.model.links:
        ids.add(world.model.content_id(item))
    paths = [path for path in stored_files(host) if path.name == record and ids.intersection(path.parts)]
    require(paths)
    world.model.bad_records.add((host, item))
    for path in paths:
        damage(host, path, how)
