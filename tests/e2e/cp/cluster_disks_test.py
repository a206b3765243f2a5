"""`cp` and `fetch --update` beside rsync, on imitations of cluster file systems (support/cluster_disk.cc)."""

import os
import pathlib
import random
import shutil
import unittest

from tests.e2e.cp import cp_rsync_test
from tests.e2e.cp.cp_test import Copies
from tests.e2e.folders import update_test
from tests.e2e.folders.archives import Archives, HostOf
from tests.e2e.support.random_tree import rsync_differences, snapshot
from tests.kit.harness import BINARY, FAILED, OK
from tests.kit.hosts import Host, Hosts

LIBRARY = pathlib.Path(os.environ.get("P2P_BUILD", pathlib.Path(BINARY).parents[1]), "tests/e2e/libcluster_disk.so")
DISKS = ("gpfs", "lustre", "beegfs", "cephfs", "xfs")
WHOLE_SECONDS = "--modify-window=0"


def imitating(disk, env):
    assert LIBRARY.exists(), LIBRARY
    return {"LD_PRELOAD": str(LIBRARY), "IMITATED_DISK": disk, "ASAN_OPTIONS": env.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}


@unittest.skipUnless(shutil.which("rsync"), "there is no rsync")
class Gpfs(Copies):
    compare = cp_rsync_test.BesideRsync.compare

    def setUp(self):
        super().setUp()
        self.disk, self.copy = type(self).__name__.lower(), self.folder / "shared/model"
        variables = imitating(self.disk, self.env) | {"PATH": f"{pathlib.Path(BINARY).parent}:{self.env['PATH']}"}
        self.env["ENTER"] = "env " + " ".join(map("=".join, variables.items()))

    def assert_copy(self):
        self.assertEqual(rsync_differences(self.source, self.copy, "--delete", WHOLE_SECONDS), [])
        self.assertEqual(os.listdir(self.copy.parent), ["model"])

    def test_no_habit_does_harm(self):
        seeds = range(cp_rsync_test.FIRST_SEED, cp_rsync_test.FIRST_SEED + cp_rsync_test.SEEDS // 8)
        self.assertIn(OK, [self.compare(random.Random(f"{self.disk} {seed}")) for seed in seeds])

    def test_four_hosts_share_a_target(self):
        for flags in ((), ("--update",), ("--overwrite",)):
            for number in range(20):
                self.random_file(f"model/logs/{number}", 50_000)
            self.cp("model", f"n[1-4]:{self.copy.parent}", *flags)
            self.assertEqual(rsync_differences(self.source, self.copy, "--delete", "--omit-dir-times", WHOLE_SECONDS), [])

    def test_hosts_share_a_target_whose_parent_is_read_only(self):
        self.copy.mkdir(parents=True)
        self.copy.parent.chmod(0o555)
        self.addCleanup(self.copy.parent.chmod, 0o755)
        if os.geteuid() == 0:
            self.env["ENTER"] += " setpriv --bounding-set -dac_override"
        for flags in ((), ("--update", "--delete")):
            self.random_file("model/weights", 2_000_000)
            self.cp("model", f"n[1-4]:{self.copy}", "-T", *flags)
            self.assertEqual(rsync_differences(self.source, self.copy, "--delete", "--omit-dir-times", WHOLE_SECONDS), [])

    def test_files_are_replaced_whole_and_then_stay_untouched(self):
        for name in ("logs/kept", "logs/changed", "logs/gone"):
            self.random_file(f"model/{name}", 1000).chmod(0o640)
        self.cp("model", f"a:{self.copy.parent}")
        (self.source / "logs/gone").unlink()

        for flags in (("--overwrite",), ("--update", "--delete")):
            old = (self.copy / "logs/changed").read_bytes()
            self.random_file("model/logs/changed", 1000)
            for name in ("kept", "changed"):
                os.link(self.source / "logs" / name, self.source / f"logs/{name}{flags[0]}")
            (self.source / f"logs/link{flags[0]}").symlink_to("kept")
            with open(self.copy / "logs/changed", "rb") as opened:
                self.cp("model", f"a:{self.copy.parent}", *flags)
                self.assertEqual(opened.read(), old)
            self.assert_copy()

        before = update_test.identities(snapshot(self.copy / "logs"))
        self.assertIn("up to date", self.said("model", f"a:{self.copy.parent}", "--update"))
        self.assertEqual(update_test.identities(snapshot(self.copy / "logs")), before)

        # The same size and time do not hide other bytes.
        status = (self.copy / "weights").stat()
        (self.copy / "weights").write_bytes(bytes(status.st_size))
        os.utime(self.copy / "weights", ns=(status.st_atime_ns, status.st_mtime_ns))
        self.cp("model/weights", f"a:{self.copy}", "--overwrite")
        self.assert_same(self.source, self.copy)


class Lustre(Gpfs):
    pass


class Beegfs(Gpfs):
    pass


class Cephfs(Gpfs):
    pass


class Xfs(Gpfs):
    # It is local to one host.
    test_four_hosts_share_a_target = test_hosts_share_a_target_whose_parent_is_read_only = None


class Fetches(update_test.TreeUpdates, Archives):
    rsync_flags = (WHOLE_SECONDS,)

    def test_random_trees_are_updated_as_by_rsync(self):
        self.start_cluster(key=True)
        self.is_archive, self.has_owners = True, False
        for number, disk in enumerate(DISKS):
            self.host = HostOf(self, disk)
            self.host.env |= imitating(disk, self.env)
            self.flags = self.host.join_cluster(False)
            for seed in range(update_test.SEEDS):
                with self.subTest(disk, seed=seed):
                    self.check_tree(1000 * number + seed)


class Clones(Hosts):
    def test_a_failed_clone_falls_back_to_a_copy_only_by_default(self):
        self.start_cluster()
        source = self.random_file("weights", 100_000)
        link, host = self.serve_link(source)[1], Host(self, "host").start_agent(*self.network_flags)
        host.env |= imitating("zfs", host.env)
        self.assert_refused(host.start("fetch", link, "-o", "got", "--copy", "clone"), (FAILED, "temporarily unavailable"))
        host.run("fetch", link, "-o", "got")
        self.assert_same(source, self.folder / "got")


if __name__ == "__main__":
    unittest.main()
