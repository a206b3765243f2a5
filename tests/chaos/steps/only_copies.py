"""Fetches that make no second copy: with --copy none and --copy link."""

import contextlib
import os
import subprocess

from tests.chaos.data import CHUNK, noise, read_tree, remove, summary, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.processes import Daemon
from tests.chaos.steps.fetch import check_target, copy_flags
from tests.chaos.steps.prefixes import Bucket, can_fetch
from tests.chaos.verdict import BYTES, DESTROYS, EXIT_CODE, LIVENESS, check, eventually, require
from tests.kit.harness import DISK_FULL, OK

# Disks have room for some objects and a half, so that the agent's records never decide whether a fetch fits.
OBJECT_BYTES = 6 * CHUNK
ROOM = ("1", "2", "3", "4")


@contextlib.contextmanager
def small_disk(folder, objects):
    folder.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={int((objects + 0.5) * OBJECT_BYTES)}", "none", folder], check=True)
    try:
        yield folder
    finally:
        if os.path.ismount(folder):
            subprocess.run(["umount", "--lazy", folder], check=True)


def delivered(target):
    return {name: data for name, data in (read_tree(target) or {}).items() if ".p2p-" not in name}


def usage_of(disk):
    return subprocess.run(["du", "--all", "--threshold=32K", "."], cwd=disk, capture_output=True, text=True).stdout


def compare_with_no_agent(host, disk, objects, copy, then):
    """Fetches two objects, and `then` a version in which one differs. Each command also runs without an agent, on an equal disk."""
    world = host.world
    with small_disk(world.new_path(world.folder), objects) as equal_disk, \
            contextlib.closing(Bucket(world, {"a.bin": OBJECT_BYTES, "b.bin": OBJECT_BYTES, "small": 10})) as bucket:
        target, twin = disk / "copy", equal_disk / "copy"
        for flags in ([], [f"--{then}"] * (then != "delete")):
            expected = bucket.fetch(world.outsider, "apart", twin, *flags)
            process = bucket.fetch(host, "agent", target, *flags, *copy_flags(host, "agent", copy, target))
            detail = f"{process}\n{expected}\n{usage_of(disk)}"
            check({expected.code, process.code} <= {OK, DISK_FULL}, EXIT_CODE, "a fetch onto a small disk fails for another reason", detail)
            check_target(host, process, target, [bucket.tree()], "a small disk", read_tree(target))
            if copy == "link" and process.code == OK != expected.code:  # hard links to the older version take no space
                return
            check(process.code == expected.code, LIVENESS, f"--copy {copy} ends otherwise than a fetch without an agent", detail)
            check(delivered(target) == delivered(twin), BYTES, f"--copy {copy} leaves other files than a fetch without an agent",
                  f"{summary(delivered(target))}, expected {summary(delivered(twin))}\n{detail}")
            bucket.put("b.bin", OBJECT_BYTES)
            for each in (target, twin) if then == "delete" else ():
                remove(each)


@step(0.5, host=HOSTS, room=ROOM, then=("update", "overwrite", "delete"))
def fetch_onto_volume(world, host, room, then):
    """Afterwards the user can unmount it."""
    require(world.has_tmpfs and can_fetch(host, "agent"))
    with small_disk(world.new_path(host.folder), int(room)) as disk:
        compare_with_no_agent(host, disk, int(room), "none", then)
        check(eventually(lambda: subprocess.run(["umount", disk], capture_output=True).returncode == 0), LIVENESS,
              "the agent keeps the volume of a --copy none target busy")


@step(0.6, copy=("none", "link"), room=ROOM, then=("update", "overwrite", "delete"), unused=YES_NO)
def fetch_beside_small_store(world, copy, room, then, unused):
    """The agent is outside the cluster, so that nothing else writes to its disk. It must evict what is `unused`."""
    require(world.has_tmpfs)
    host = world.new_host()
    agent = Daemon(host, lambda: ["agent", "--store", host.store, "--socket", host.socket, "--listen", "127.0.0.1:0"], "an agent with")
    with small_disk(host.disk, int(room)):
        agent.start()
        try:
            if unused == "yes":
                with contextlib.closing(Bucket(world, {"unused": OBJECT_BYTES})) as bucket:
                    host.env |= bucket.variables
                    host.succeed("fetch", bucket.source, "--store-only")
            compare_with_no_agent(host, host.disk, int(room), copy, then)
            check(agent.process.code is None, LIVENESS, "an agent ends on a small disk", agent.process)
        finally:
            agent.stop()


@step(0.7, host=HOSTS, path=("seeded", "target"))
def link_to_served_path(world, host, path):
    """The agent serves a content from a user's path on the disk of the new copy. The user then writes to that path."""
    require(can_fetch(host, "agent"))
    served, target = world.new_path(host.disk), world.new_path(host.disk)
    if path == "seeded":
        write_tree(served, tree := {"main.bin": noise(served.name)})
        link = host.succeed("seed", served).out.decode().strip()
        process = host.transfer("fetch", link, "-o", target, *copy_flags(host, "agent", "link", target), must=True)
        host.succeed("rm", link)
    else:
        with contextlib.closing(Bucket(world, {"main.bin": 2 * CHUNK})) as bucket:
            for each, copy in ((served, "none"), (target, "link")):
                process = bucket.fetch(host, "agent", each, *copy_flags(host, "agent", copy, each))
                check(process.code == OK, LIVENESS, f"--copy {copy} fails without a reason", process)
        tree = bucket.tree()
    check_target(host, process, target, [tree], "--copy link")
    (served / "main.bin").write_bytes(b"the next version")
    check(read_tree(target) == tree, DESTROYS, "a --copy link file changes with a path that the agent serves", process)
    remove(served)
    remove(target)
