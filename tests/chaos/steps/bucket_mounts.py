"""Mounts of a bucket: on demand while objects and stores change, and by several ranks at once."""

import contextlib
import subprocess
import unittest.mock

from tests.chaos.data import CHUNK
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.steps import outages
from tests.chaos.steps.fetch import VIA
from tests.chaos.steps.prefixes import WORKERS, Bucket, can_fetch
from tests.chaos.steps.system_disks import own_agent
from tests.chaos.verdict import ACCESS, BYTES, DEADLINE, LIVENESS, SILENT, check, eventually, require
from tests.kit.harness import EXISTS, OK

SIZES = {"a.bin": 2 * CHUNK + 10, "b.bin": CHUNK, "log": 100, "z/last.bin": CHUNK + 1}


@contextlib.contextmanager
def mounted(host, via, bucket, flags, ranks=1):
    """Yields the mount point and the commands, which must all end with one `umount`."""
    point = host.world.new_path(host.folder)
    with unittest.mock.patch.dict(host.env, bucket.variables):
        processes = [host.start("mount", bucket.source, point, "--stall-timeout", DEADLINE, *host.via(via), *flags) for _ in range(ranks)]
    try:
        for process in processes:
            eventually(lambda: process.code is not None or "is mounted at" in process.err)
        if "--on-demand" not in flags:  # a rank that starts after the folder has appeared is refused
            processes = [process for process in processes if process.code != EXISTS] or processes
        for process in processes:
            check("is mounted at" in process.err, LIVENESS, "the mount of a bucket fails", process)
        yield point, processes

        subprocess.run(["umount", "--lazy", point], capture_output=True)
        for process in processes:
            host.check_exit(process.finish(DEADLINE))
            check(process.code == OK, LIVENESS, "a command does not end with its mount", process)
    finally:
        for process in processes:
            process.finish(0)
        subprocess.run(["umount", "--lazy", point], capture_output=True)


def read_files(world, point, process, tree, may_fail=()):
    """All at once, and past the kernel's cache."""
    readers = {name: world.processes.start(["dd", f"if={point / name}", "iflag=direct", "bs=1M"]) for name in tree}
    world.model.required += 1
    for name, reader in readers.items():
        if reader.finish(DEADLINE).code == OK:
            check(reader.out == tree[name], BYTES, "a mount shows another version than it has listed", process)
            continue
        check(name in may_fail and not reader.killed, LIVENESS, "an object of a mount cannot be read", f"{reader}\n{process}")
        check(name in process.err, SILENT, "a failed read of a mount is not logged", process)


@step(1, host=HOSTS, via=VIA, file=("a.bin", "b.bin"), how=("changes", "vanishes", "damaged"), restart=("no", "no", "SIGTERM", "SIGKILL"))
def mount_on_demand(world, host, via, file, how, restart):
    """Only a.bin is read before the change."""
    require(world.has_fuse and can_fetch(host, via))
    with contextlib.closing(Bucket(world, SIZES)) as bucket, mounted(host, via, bucket, ["--on-demand"]) as (point, [process]):
        tree = bucket.tree()
        read_files(world, point, process, {"a.bin": tree["a.bin"]})

        if how == "damaged":
            bucket.damage(file)
        else:
            bucket.put(file, SIZES[file] if how == "changes" else None)
        if restart != "no" and via == "agent":
            outages.restart(world, host.name, restart)
        read_files(world, point, process, tree, may_fail=[file] * (how != "damaged"))


@step(0.5, host=HOSTS, via=VIA, restart=("no", "SIGTERM", "SIGKILL"))
def mount_while_refused(world, host, via, restart):
    """The bucket refuses all requests for a while, as after a login has expired."""
    require(world.has_fuse and can_fetch(host, via))
    with contextlib.closing(Bucket(world, SIZES)) as bucket, mounted(host, via, bucket, ["--on-demand"]) as (point, [process]):
        bucket.is_public = False
        if restart != "no" and via == "agent":
            outages.restart(world, host.name, restart)

        def is_readable():
            return world.processes.start(["dd", f"if={point / 'log'}", "iflag=direct", "bs=1M"]).finish(DEADLINE).code == OK

        check(not is_readable(), ACCESS, "a mount reads an object without access", process)
        bucket.is_public = True
        eventually(is_readable)  # an error stays for a moment, for the kernel's repeat of the read
        read_files(world, point, process, bucket.tree())


@step(0.5)
def mount_more_than_fits(world):
    require(world.has_fuse and world.model.keys_settled())
    host = world.new_host()
    with own_agent(host, "--max-size", 3 * CHUNK), contextlib.closing(Bucket(world, SIZES | {"huge": 4 * CHUNK})) as bucket, \
            mounted(host, "agent", bucket, ["--on-demand"]) as (point, [process]):
        for _ in range(2):
            read_files(world, point, process, bucket.tree(), may_fail=["huge"])


@step(0.5, host=HOSTS, via=VIA, lazy=YES_NO)
def mount_by_ranks(world, host, via, lazy):
    require(world.has_fuse and can_fetch(host, via))
    flags = ["--on-demand"] * (lazy == "yes")
    with contextlib.closing(Bucket(world, SIZES)) as bucket, mounted(host, via, bucket, flags, WORKERS) as (point, processes):
        read_files(world, point, processes[0], bucket.tree())
