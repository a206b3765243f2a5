"""`fetch` and `fetch --update` of random trees, with rsync as the reference; and updates that are killed.

P2P_TREE_SEEDS=N tries N trees in each set-up instead of one.
"""

import os
import random
import stat
import subprocess
import unittest

from tests.e2e.folders.archives import USER, Archives, HostOf, needs_root
from tests.e2e.support.random_tree import HOLE, ODD_NAMES, RandomTree, rsync_differences, snapshot, write_tree
from tests.kit.harness import BINARY
from tools.lab.bench import update_kills

SEEDS = int(os.environ.get("P2P_TREE_SEEDS", "1"))
PAGE = os.sysconf("SC_PAGESIZE")


def identities(found):
    return {path: (each.status.st_ino, each.status.st_ctime_ns) for path, each in found.items()}


class TreeUpdates:
    def check(self, first_seed, user=None, has_agent=False, is_archive=True):
        self.start_cluster(key=True)
        self.host = HostOf(self, "host", user)
        self.is_archive, self.has_owners = is_archive, is_archive and user is None
        self.flags = (*self.host.join_cluster(has_agent), *(("--same-owner",) if self.has_owners else ()))
        for seed in range(first_seed, first_seed + SEEDS):
            with self.subTest(seed=seed):
                self.check_tree(seed)

    def check_tree(self, seed):
        dice = random.Random(f"chunking {seed}")
        odd_names = dice.choice(((), ODD_NAMES))
        # Each version draws its cuts, so that updates also go from one kind to the other.
        cuts = ("files",) if odd_names else ("fixed", "files")
        tree, target = RandomTree(seed, self.has_owners, odd_names=odd_names), self.host.folder / f"copy-{seed}"
        source, link = self.serve(tree, f"{seed}-first", dice.choice(cuts))
        self.host.run("fetch", link, "-o", target, *self.flags)
        self.assert_copy(source, target, has_extras=False)
        self.stop_seeder()
        for deletes in (False, True):
            tree.mutate(replaces_folders=deletes)
            source, link = self.serve(tree, f"{seed}-{deletes}", dice.choice(cuts))
            update = ("fetch", link, "-o", target, *self.flags, "--update", *(("--delete",) if deletes else ()),
                      *(() if self.is_archive else ("--private", "keep")))
            before = snapshot(target)
            self.host.run(*update, "--dry-run")
            self.assertEqual(identities(snapshot(target)), identities(before), "--dry-run has changed something")

            self.host.run(*update)
            self.assert_copy(source, target, has_extras=not deletes)
            after = snapshot(target)
            self.assert_untouched(before, after)
            if not deletes:
                extras = before.keys() - snapshot(source).keys()
                self.assertEqual({path: after[path].data for path in extras & after.keys()},
                                 {path: before[path].data for path in extras})

            self.host.run(*update)
            self.assertEqual(identities(snapshot(target)), identities(after), "a second update has changed something")
            self.stop_seeder()

    def serve(self, tree, version, cuts):
        self.publisher.env["P2P_CHUNKING"] = cuts
        source = write_tree(tree.nodes, self.folder / version / "tree")
        if "group" in self.host.options:  # another group would get no more than others
            for path in snapshot(source):
                os.chown(source / path, -1, self.host.options["group"], follow_symlinks=False)
        return source, (self.serve_archive if self.is_archive else self.serve_link)(source)[1]

    def assert_copy(self, source, target, has_extras):
        if self.is_archive:
            self.assert_archive(source, target, self.has_owners, has_extras)
        else:
            self.assertEqual(rsync_differences(source, target, *(f"--no-{flag}" for flag in "ptogHAX"),
                                               *(() if has_extras else ("--delete",))), [])
        found = snapshot(target)
        for path, wanted in snapshot(source).items():
            self.assertEqual(found[path].status.st_mode & stat.S_IXUSR, wanted.status.st_mode & stat.S_IXUSR, path)
            if bytes(HOLE) in wanted.data:  # the slack is for blocks at the ends of chunks, and for attributes
                self.assertLess(found[path].status.st_blocks * 512, len(wanted.data) - HOLE // 2 + PAGE, f"{path} has no hole")

    def assert_untouched(self, before, after):
        for path in before.keys() & after.keys():
            old, new = before[path], after[path]
            if not stat.S_ISREG(old.status.st_mode) or old.contents != new.contents:
                continue
            self.assertEqual(new.status.st_ino, old.status.st_ino, f"{path} was rewritten")
            if old.metadata == new.metadata:
                self.assertEqual(new.status.st_ctime_ns, old.status.st_ctime_ns, f"{path} was touched")


class RandomTrees(TreeUpdates, Archives):
    @needs_root
    def test_root(self):
        self.check(1_000)

    @needs_root
    def test_root_with_an_agent(self):
        self.check(2_000, has_agent=True)

    def test_a_user(self):
        self.check(3_000, USER)

    def test_a_user_with_an_agent(self):
        self.check(4_000, USER, has_agent=True)

    def test_no_archive(self):
        self.check(5_000, USER, is_archive=False)

    def test_no_archive_with_an_agent(self):
        self.check(6_000, USER, has_agent=True, is_archive=False)


class Kills(Archives):
    def check(self, host):
        versions = update_kills.make_versions(self.folder / "sources")
        links = [self.serve_archive(version)[1] for version in versions]
        target = host.folder / "target" / "copy"

        def start(version):
            return subprocess.Popen([BINARY, "-q", "fetch", links[version], "-o", target, "--update", "--delete"],
                                    env={**self.env, **host.env}, start_new_session=True)

        outcome = update_kills.kill_updates(start, versions, target, kills=4)
        self.assertEqual((outcome.kills, outcome.faults), (4, []))

    def test_each_file_is_old_or_new_and_the_next_update_completes(self):
        self.check(HostOf(self, "host"))

    def test_the_same_with_an_agent(self):
        self.check(HostOf(self, "host").start_agent())


if __name__ == "__main__":
    unittest.main()
