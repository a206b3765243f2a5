"""Updates in place, from links, archives and changing prefixes. Each host has one target for all of them."""

import os
import unittest.mock

from tests.chaos.data import CHUNK, CONTENTS, FOLDERS, noise, program, read_tree, remove, summary, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import RARELY, YES_NO, step
from tests.chaos.steps.fetch import COPIES, VIA, copy_flags, fetch_arguments
from tests.chaos.steps.objects import undetectable
from tests.chaos.verdict import BYTES, DESTROYS, check, eventually, require
from tests.kit.harness import LIMIT, OK

OWN = {"logs/today": b"the user's only copy"}
ENDINGS = ("never", "never", "never", "0.02", "0.05", "0.2")


def files_at(target):
    return {name: data for name, data in (read_tree(target) or {}).items() if ".p2p-" not in name}


def update(host, arguments, allowed_trees, must, delete, kill):
    """After any ending, each file is old or new. `allowed_trees` is called after the command."""
    target = host.disk / "synced"
    require((target.exists() or not host.full))
    if not target.exists():
        write_tree(target, OWN)
    before = files_at(target)
    arguments = [*arguments, "-o", target, "--update", *["--delete", "--except", "logs/"] * (delete != "no"),
                 *["--max-delete", "0"] * (delete == "0")]
    must = must and delete != "0" and len(allowed_trees()) == 1
    process = host.transfer(*arguments, must=must, also=[LIMIT]) if kill == "never" else host.run(*arguments, seconds=float(kill))
    found, trees = files_at(target), allowed_trees()
    detail = f"{target} had {summary(before)}, has {summary(found)}, expected {summary(trees[-1])}\n{process}"
    kept = OWN if delete == "yes" else before
    check(kept.keys() | (before.keys() & trees[-1].keys()) <= found.keys(), DESTROYS, "an update deleted a file that must stay", detail)
    check(all(any(tree.get(name) == data for tree in (before, *trees)) for name, data in found.items()), BYTES,
          "an update left a file that is neither old nor new", detail)
    check(process.code != OK or found in [kept | tree for tree in trees], BYTES, "exit code 0 with wrong bytes for an update", detail)
    return process


@step(4, host=HOSTS, item=FOLDERS, via=VIA, delete=("yes", "yes", "no", "0"), kill=ENDINGS)
def update_from_link(world, host, item, via, delete, kill):
    update(host, fetch_arguments(world, host, item, via), lambda: [CONTENTS[item]], world.model.must_get(host, item, via), delete, kill)


@step(9, host=HOSTS, item=("bucket", "bucket", "repository"), via=VIA, delete=("yes", "yes", "no", "0"), kill=ENDINGS, rehash=RARELY, copy=COPIES)
def update_from_url(world, host, item, via, delete, kill, rehash, copy):
    require(via == "alone" or host.agent.up)
    origin, tree = world.origin, world.origin.current(item)
    arguments = ["fetch", "s3://bucket/data/" if item == "bucket" else "hf://org/model", *host.via(via), *["--rehash"] * (rehash == "yes"),
                 *["--linger", "0", *world.discovery_flags] * (via == "alone"), *copy_flags(host, via, copy, host.disk / "synced")]
    with unittest.mock.patch.dict(host.env, AWS_ENDPOINT_URL=origin.s3.url, AWS_EC2_METADATA_DISABLED="true",
                                  HF_ENDPOINT=origin.hubs["repository"].url):
        update(host, arguments, lambda: undetectable(origin, tree) if item == "bucket" else [tree],
               world.model.must_download(host, via), delete, kill)


@step(2, host=HOSTS, via=VIA, mode=("600", "640", "755"), version=("1", "2"), delete=YES_NO, kill=ENDINGS)
def update_from_archive(world, host, via, mode, version, delete, kill):
    require((via == "alone" or host.agent.up))
    source, tree, target = world.new_path(world.folder), program(f"archive {version}"), host.disk / "synced"
    write_tree(source, tree)
    os.link(source / "main.bin", source / "twin")
    os.chmod(source / "twin", int(mode, 8))
    seeder = host.start("seed", "--archive", source, "--no-agent", "--listen", "127.0.0.1:0")
    try:
        require(eventually(lambda: seeder.out.endswith(b"\n")))
        world.model.archives.add(link := seeder.out.decode().strip())
        arguments = ["fetch", link, *host.via(via), *["--linger", "0"] * (via == "alone")]
        process = update(host, arguments, lambda: [{**tree, "twin": tree["main.bin"]}], world.model.can_receive(host, via), delete, kill)
    finally:
        seeder.finish(0)
    if process.code == OK:
        wanted, found = ((status.st_mode, status.st_mtime_ns, status.st_nlink) for status in (os.stat(each / "twin") for each in (source, target)))
        check(wanted == found, BYTES, "exit code 0 with wrong metadata for an update", f"{found}, expected {wanted}\n{process}")


@step(1, host=HOSTS, then=("nothing", "restart", "delete", "pin"))
def update_from_updated_host(world, host, then):
    """The seeder has left. The host serves all of an intact target, and otherwise the changes in its store. After a pin, it needs no target."""
    require(world.model.is_healthy())
    source, target, other = world.new_path(world.folder), world.new_path(host.disk), world.new_path(world.folder)
    old = {"kept.bin": noise(source.name, 3 * CHUNK), "main.bin": noise(target.name, CHUNK)}
    write_tree(source, tree := {**old, "main.bin": noise(other.name, CHUNK)})
    write_tree(target, old)
    seeder = host.start("seed", source, *host.via("alone"), *world.discovery_flags)
    try:
        require(eventually(lambda: seeder.out.endswith(b"\n")))
        link = seeder.out.decode().strip()
        host.transfer("fetch", link, "-o", target, "--update", must=True)
    finally:
        seeder.finish(0)

    world.model.copies["none"].add((host, target))  # the agent must keep no descriptor there either
    if then == "restart":
        host.agent.stop()
        world.model.note_outage()
        host.agent.start()
    elif then == "delete":
        remove(target)
        host.succeed("list")
        write_tree(other, old)
    elif then == "pin" and host.run("pin", link).code == OK:
        remove(target)
    process = host.transfer("fetch", link, "-o", other, "--update", *host.via("alone"), "--linger", "0", must=True)
    check(files_at(other) == tree, BYTES, "exit code 0 with wrong bytes from an updated target", process)
    if then == "pin":
        host.run("unpin", link)
    remove(target)


@step(5, item=("bucket", "bucket", "repository"), file=("a.txt", "lib/more.bin", "z/last"), size=("none", "0", "10", "chunk"))
def change_prefix(world, item, file, size):
    tree = {name: data for name, data in world.origin.current(item).items() if name != file}
    if size != "none":
        tree[file] = noise(f"{file} {len(world.origin.versions[item])}", CHUNK + 300 if size == "chunk" else int(size))
    world.origin.replace(item, tree)


@step(3, host=HOSTS, how=("edit", "delete", "add"), mode=("same", "600", "664", "6755"))
def change_synced_copy(world, host, how, mode):
    file = host.disk / "synced/main.bin"
    require(file.exists() and not host.full)
    if how == "edit":
        before = file.stat()
        file.write_bytes(noise("edited"))
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    elif how == "delete":
        remove(file)
    else:
        write_tree(file.parent, {"stray/file": b"surplus"})
    if mode != "same" and file.exists():
        file.chmod(int(mode, 8))
