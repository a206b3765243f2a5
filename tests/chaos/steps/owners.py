"""References on one host: pins by several owners, and seeded paths."""

import contextlib

from tests.chaos.data import content_id, noise, remove, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.references import OPERATOR, Kept
from tests.chaos.steps.outages import running
from tests.chaos.steps.replicas import check_fetch, source_of
from tests.chaos.steps.store import entries
from tests.chaos.verdict import DESTROYS, KEPT, check, eventually, require


def neighbour(world, host):
    return world.hosts[HOSTS[HOSTS.index(host.name) - 1]]


def require_pair(world, host):
    """Returns another host that can exchange new contents with this one."""
    model, other = world.model, neighbour(world, host)
    require(model.can_receive(host) and model.can_receive(other) and model.keys_settled())
    return other


@contextlib.contextmanager
def seeded(host, path, *flags):
    link = host.succeed("seed", path, *flags).out.decode().strip()
    try:
        yield link
    finally:
        host.run("rm", link)


@step(0.7, host=HOSTS, first=(OPERATOR, "folder"), leaves=(OPERATOR, "folder", "other-folder"))
def share_pin(world, host, first, leaves):
    """Two owners pin one content, and one of them leaves. The other pin must then last through the later steps."""
    other = require_pair(world, host)
    if earlier := world.model.shared_pins.pop(host, None):
        host.run("rm", earlier.id)
    folder = world.new_path(host.folder)
    kept = Kept(folder.name)
    owners = [OPERATOR if leaves != "other-folder" else leaves, "folder"]

    def deploy(owner, link):
        host.transfer("deploy", folder / owner, "release", link, "--keep", "1", "--pin", must=True)

    with source_of(other, kept.name, kept.tree) as path, seeded(other, path) as kept.link:
        for owner in owners if first == OPERATOR else reversed(owners):
            if owner == OPERATOR:
                host.transfer("fetch", kept.link, "--store-only", "--pin", must=True)
            else:
                deploy(owner, kept.link)
    kept.pins = {(host, owner) for owner in owners if owner != leaves}
    world.model.shared_pins[host] = kept
    if leaves == OPERATOR:
        host.run("unpin", kept.id)
    else:
        with source_of(other, "next", {"main.bin": noise(kept.name, 100)}) as path, seeded(other, path) as link:
            deploy(leaves, link)
        host.run("rm", link)
    host.succeed("gc")


@step(0.8, host=HOSTS, restart=YES_NO)
def remove_deployment(world, host, restart):
    other = require_pair(world, host)
    folder = world.new_path(host.folder)
    with source_of(other, folder.name, Kept(folder.name).tree) as path, seeded(other, path) as link:
        host.transfer("deploy", folder, "release", link, "--pin", must=True)
    host.succeed("gc")
    check(content_id(link) in entries(host), KEPT, "a deployed release is evicted", link)
    if restart == "yes":
        running(world, host.name).stop()
    remove(folder)
    if restart == "yes":
        host.agent.start()
    check(eventually(lambda: not entries(host).get(content_id(link), {}).get("pinned") or not host.succeed("gc")),
          DESTROYS, "the pin of a removed deployment stays", link)


@step(0.5, host=HOSTS)
def seed_twice(world, host):
    """One folder is seeded whole, and without one of its files."""
    other = require_pair(world, host)
    tree = Kept(world.new_path(host.folder).name).tree
    with source_of(host, "twice", tree) as path, seeded(host, path) as whole, seeded(host, path, "--exclude", "main.bin") as part:
        for link, expected in ((whole, tree), (part, {"name.txt": tree["name.txt"]})):
            check_fetch(other, link, expected, "a second seed of a path ends the first")
            other.run("rm", link)


@step(0.5, host=HOSTS, how=("delete", "change"))
def lose_seeded_path(world, host, how):
    other = require_pair(world, host)
    require(world.model.discovery_works())
    tree = Kept(world.new_path(host.folder).name).tree
    with source_of(host, "lost", tree) as path, seeded(host, path) as link:
        other.transfer("fetch", link, "--store-only", "--pin", must=True)
        if how == "delete":
            remove(path)
        else:
            write_tree(path, {"main.bin": noise("next build", len(tree["main.bin"]))})
        try:
            check_fetch(host, link, tree, "a seeded path that is gone blocks a fetch from peers")
        finally:
            other.run("rm", link)
