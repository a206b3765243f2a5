"""Large contents, which an agent serves from their targets while the user moves, edits or deletes those."""

import contextlib
import json
import os
import unittest.mock

from tests.chaos.data import CHUNK, files_below, noise, read_tree, remove, summary, write_tree
from tests.chaos.host import HOSTS, LARGE_BYTES
from tests.chaos.plan import YES_NO, step
from tests.chaos.steps import outages
from tests.chaos.steps.fetch import check_target
from tests.chaos.steps.prefixes import Bucket
from tests.chaos.steps.store import entries
from tests.chaos.verdict import DESTROYS, LIVENESS, check, eventually, require

EDITED, UPDATED = "edited.bin", "updated.bin"
# Each file ends at a chunk's border, so that an edit spoils no chunk of a neighbour with either of the cuts.
SIZES = {"a.bin": LARGE_BYTES // 2, EDITED: 2 * CHUNK, UPDATED: CHUNK, "z/last.bin": LARGE_BYTES // 2}
RESTARTS = ("never", "never", "SIGKILL-before", "SIGKILL-after", "SIGTERM-before", "SIGTERM-after")
SERVED = {"host": HOSTS, "by": ("link", "url"), "update": YES_NO, "restart": RESTARTS}


@contextlib.contextmanager
def seeded(world, tree, name="large", modes=None):
    """Yields a link whose seeder is known to no tracker, and leaves afterwards."""
    source = world.new_path(world.folder) / name
    write_tree(source, tree)
    for file, mode in (modes or {}).items():
        (source / file).chmod(mode)

    seeder = world.ci.start("seed", source, "--chunk-size", CHUNK, *world.ci.via("alone"))
    try:
        eventually(lambda: seeder.out.endswith(b"\n") or seeder.code is not None)
        check(seeder.out.endswith(b"\n"), LIVENESS, "seed prints no link", seeder)
        yield seeder.out.decode().strip()
    finally:
        seeder.finish(0)
        remove(source.parent)


class LinkSource:
    """Its seeder runs only during a fetch."""

    def __init__(self, world):
        self.world, self.tree = world, {}
        for name in SIZES:
            self.change(name)

    def change(self, name):
        self.tree = self.tree | {name: noise.__wrapped__(self.world.new_path(self.world.folder).name, SIZES[name])}

    def fetch(self, host, *flags):
        with seeded(self.world, self.tree) as link:
            return host.transfer("fetch", link, *flags, must=True)

    def close(self):
        """No seeder outlasts its fetch."""


class UrlSource:
    def __init__(self, world):
        self.bucket = Bucket(world, SIZES)

    @property
    def tree(self):
        return self.bucket.tree()

    def change(self, name):
        self.bucket.put(name, SIZES[name])

    def fetch(self, host, *flags):
        with unittest.mock.patch.dict(host.env, self.bucket.variables):
            return host.transfer("fetch", self.bucket.source, *flags, must=True)

    def close(self):
        self.bucket.close()


class Served:
    """A large content that `host` has fetched to `target`. The last release stores it, so only its bytes are judged."""

    def __init__(self, host, source):
        self.world, self.host, self.source = host.world, host, source
        self.folder = self.world.new_path(self.world.folder)
        self.folder.mkdir()
        self.target = self.folder / "target"
        self.id, self.fetched = None, set()  # the newest version; each (host, id)
        self.user_files = {}  # path -> the tree that the user has left there

    def new_path(self):
        return self.world.new_path(self.folder)

    def fetch(self, host, target, *flags):
        process = self.source.fetch(host, "-o", target, "--json", *flags)
        check_target(host, process, target, [self.source.tree], "a large content")
        self.id = json.loads(process.out.splitlines()[-1])["id"]
        self.fetched.add((host, self.id))
        self.user_files[target] = self.source.tree

    def entry(self):
        return entries(self.host).get(self.id, {})

    def check_only_copy(self):
        if self.host.version == "tested":
            entry = self.entry()
            stored = sum(path.stat().st_blocks * 512 for path in files_below(self.host.store / "contents" / self.id) if path.name.endswith(".bin"))
            check(entry.get("source") == str(self.target) and not stored, LIVENESS,
                  "a large content is in the store, or is not served from its target", f"{stored} bytes are stored: {entry}")

    @contextlib.contextmanager
    def changing(self, restart):
        """Restarts the agent before the user's change, or after it."""
        by, _, when = restart.partition("-")
        if when == "before":
            outages.restart(self.world, self.host.name, by)
            self.check_only_copy()
        yield
        if when == "after":
            outages.restart(self.world, self.host.name, by)

    def check_user_files(self):
        for path, tree in self.user_files.items():
            found = read_tree(path)
            check(found == tree, DESTROYS, "an agent has changed a served target", f"{path} had {summary(tree)}, and now has {summary(found)}")


@contextlib.contextmanager
def served_target(host, by, update):
    world = host.world
    # With a tmpfs of its own, the store cannot get a clone of the target.
    require(world.has_tmpfs and world.model.can_receive(host) and world.model.keys_settled())
    with contextlib.closing(LinkSource(world) if by == "link" else UrlSource(world)) as source:
        served = Served(host, source)
        served.fetch(host, served.target)
        served.check_only_copy()
        if update == "yes":
            source.change(UPDATED)
            served.fetch(host, served.target, "--update")
            served.check_only_copy()

        yield served

    served.check_user_files()
    for holder, content in served.fetched:  # the model assumes that the disks have room
        holder.run("rm", content)
    served.check_user_files()
    remove(served.folder)


@step(0.8, **SERVED, how=("delete", "move"))
def lose_served_target(world, host, by, update, restart, how):
    """The next fetch gets the content from its source, and the store then keeps it."""
    with served_target(host, by, update) as served:
        with served.changing(restart):
            if how == "move":
                served.user_files[served.target.rename(served.new_path())] = served.source.tree
            else:
                remove(served.target)

        served.fetch(host, served.target)
        served.check_user_files()
        if host.version == "tested":
            remove(served.target)
            served.user_files[served.target] = None
            entry = served.entry()
            check((entry.get("state"), entry.get("source")) == ("complete", ""), LIVENESS,
                  "the store does not keep a large content whose target had gone", entry)
            process = host.transfer("fetch", served.id, "-o", copy := served.new_path(), must=True)
            check_target(host, process, copy, [served.source.tree], "a large content from the store")


def fetch_from_edited_link(served, peer):
    """The seeder has left, so the intact files can come only from the edited target."""
    host, tree = served.host, served.source.tree
    link = host.succeed("link", served.id).out.decode().strip()
    served.fetched.add((peer, served.id))

    process = peer.transfer("fetch", link, "-o", whole := served.new_path(), must=False)
    check_target(peer, process, whole, [tree], "a link to an edited target")
    peer.run("rm", served.id)  # the next fetch must find no chunks at home

    must = host.version == peer.version == "tested"
    process = peer.transfer("fetch", link, "-o", part := served.new_path(), "--except", EDITED, must=must)
    check_target(peer, process, part, [{name: data for name, data in tree.items() if name != EDITED}], "the intact files of an edited target")
    served.fetch(peer, served.new_path())


def fetch_from_edited_url(served, peer):
    """A download that finds no peer in time reads the origin, so it gets further attempts."""
    model, bucket = served.world.model, served.source.bucket
    must_share = model.is_calm() and not model.rotated and served.host.version == peer.version == "tested"

    def shares():
        before = bucket.sent
        served.fetch(peer, copy := served.new_path())
        peer.run("rm", served.id)
        served.check_user_files()
        remove(copy)
        del served.user_files[copy]
        return bucket.sent - before < SIZES[EDITED] + CHUNK

    check(eventually(lambda: shares() or not must_share), LIVENESS, "the intact files of an edited target are not served")


@step(0.8, **SERVED, peer=HOSTS, how=("rewrite", "truncate", "delete"))
def edit_served_target(world, host, by, update, restart, peer, how):
    """Another host gets the intact files from the target, and the edited one from the source."""
    peer = world.hosts[peer]
    require(peer is not host and world.model.can_receive(peer))
    with served_target(host, by, update) as served:
        with served.changing(restart):
            file = served.target / EDITED
            if how == "rewrite":
                file.write_bytes(noise("an edit", SIZES[EDITED]))
            elif how == "truncate":
                os.truncate(file, CHUNK + 1)
            else:
                file.unlink()
            edit = {name: data for name, data in served.source.tree.items() if name != EDITED}
            served.user_files[served.target] = edit | ({EDITED: file.read_bytes()} if file.exists() else {})

        (fetch_from_edited_link if by == "link" else fetch_from_edited_url)(served, peer)
