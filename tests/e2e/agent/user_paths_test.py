"""Paths that a user gives to the agent: on a disk that is unmounted later, or where the agent cannot read them."""

import os
import re
import shlex
import shutil
import subprocess
import unittest

from tests.e2e.object_stores.live_objects_test import cases
from tests.e2e.support.builds import Builds
from tests.kit.harness import BINARY, LIMIT
from tests.kit.hosts import CHUNK, Host, Hosts, http_get
from tests.kit.waiting import wait_until

NOBODY = 65534
DENIED, MISSING, OTHER = "denied", "missing", "other"


class Paths(Hosts):
    launcher = Builds.launcher

    def setUp(self):
        super().setUp()
        if os.geteuid() != 0 or subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode:
            self.skipTest("needs root, and the right to mount")
        self.host = Host(self, "host")

    def assert_served(self, link, source):
        self.publisher.run("fetch", link, "-o", "got", "--overwrite", *self.key_flags)
        self.assert_same(source, self.folder / "got")


class Unmounting(Paths):
    @cases(("folder",), ("file",))
    def test_an_idle_seed_can_be_unmounted_and_returns_with_its_disk(self, kind):
        self.start_cluster(key=True)
        self.random_folder("volume/folder", CHUNK)
        self.random_file("volume/file", CHUNK)
        (disk := self.folder / "disk").mkdir()
        self.addCleanup(subprocess.run, ["umount", "-l", disk], capture_output=True)
        self.host.start_agent(*self.network_flags)

        link = None
        for restarts in (False, False, True):
            subprocess.run(["mount", "--bind", self.folder / "volume", disk], check=True)
            link = link or self.host.run("seed", disk / kind).first_line()
            if restarts:
                self.host.agent.stop()
                self.host.restart_agent()
            self.assert_served(link, disk / kind)
            wait_until(lambda: subprocess.run(["umount", disk], capture_output=True).returncode == 0, "the disk is unmounted")


class Publishing(Paths):
    def start_blind_agent(self, view, *flags):
        """`view` is what the agent finds in place of the build."""
        self.build = self.random_folder("home/build", 4 * CHUNK)
        self.host.run("keygen", "--publisher", "-o", "publisher.key")
        if view == DENIED:
            self.folder.chmod(0o755)
            self.build.parent.chmod(0o750)
            for path in (self.host.folder, *self.key_flags[1:]):
                os.chown(path, NOBODY, NOBODY)
            options = {"binary": self.public_binary(), "user": NOBODY, "group": NOBODY, "extra_groups": ()}
        else:
            self.random_folder("private/build" if view == OTHER else "private/unrelated", 10)
            options = {"binary": self.launcher("sandbox", "unshare", "-m", "sh", "-c", 'mount --bind private home && exec "$0" "$@"', BINARY)}
        self.host.start_agent(*self.network_flags, *flags, **options)

    def publish(self, *flags):
        return self.host.run("publish", "app", self.build, "--key", "publisher.key", *flags).first_line()

    @cases((DENIED, "key"), (MISSING, "key"), (OTHER, "key"), (DENIED, "link"))
    def test_the_agent_gets_a_pinned_copy(self, view, access):
        self.start_cluster(key=access == "key")
        self.start_blind_agent(view)
        expected = shutil.copytree(self.build, self.folder / "expected")
        (self.build / "debug.log").touch()
        for _ in range(2):
            name = self.publish("--exclude", "*.log")
            self.assert_served(name, expected)
        self.host.run("rm", "build")
        self.publish("--exclude", "*.log")

        shutil.rmtree(self.build)
        self.host.run("gc")
        [entry] = self.host.run("list", "--json").json_lines()
        self.assertEqual((entry["access"], entry["source"]), (access, ""))
        self.assertRegex(" ".join(entry["owners"]), r"^name app \(\w+\), release \d$")
        self.assert_served(name, expected)

    def test_replicas_need_no_key_of_the_user(self):
        self.start_cluster(key=True)
        self.start_blind_agent(OTHER)
        Host(self, "holder").start_agent(*self.network_flags, "--replica-space", "8MiB")
        name = self.publish("--copies", 1)
        self.host.agent.stop()
        self.assert_served(name, self.build)

    def test_a_store_that_is_too_small_fails_the_command(self):
        self.start_cluster(key=True)
        self.start_blind_agent(MISSING, "--max-size", "512KiB")
        self.assert_refused(self.host.start("publish", "app", self.build, "--key", "publisher.key"), (LIMIT, "cannot copy .* --max-size"))
        self.assertEqual(self.host.listed(), {})

    @cases((0,), (1,))
    def test_seed_works_from_a_private_home_too(self, copies):
        self.start_cluster(key=True)
        self.start_blind_agent(DENIED)
        Host(self, "holder").start_agent(*self.network_flags, "--replica-space", "8MiB")
        link = self.host.run("seed", self.build, *["--copies", 1] * copies).first_line()
        self.host.run("gc")
        self.assertEqual(len(self.host.listed()), 1 - copies)
        self.assert_served(link, self.build)

    def test_seed_prints_how_to_unpin_the_earlier_versions_of_its_path_only(self):
        def seed(path):
            return re.findall(r"earlier version.*`p2p (unpin .*)`", self.host.run("seed", path).error_text())

        def pinned():
            return {entry["id"] for entry in self.host.run("list", "--json").json_lines() if entry["pinned"]}

        self.start_cluster(key=True)
        self.start_blind_agent(DENIED)
        self.assertEqual(seed(self.random_folder("home/other/build", 10)), [])
        namesake = pinned()
        self.assertEqual(seed(self.build), [])
        for night in range(2):
            before = pinned()
            (self.build / "night").write_text(str(night))
            command, = seed("home/build/")
        newest = pinned() - before
        self.assertEqual(len(pinned()), 4)

        self.host.run(*shlex.split(command))
        self.assertEqual(pinned(), namesake | newest)
        self.assertEqual(seed(self.build), [])

    def test_http_serves_a_copied_private_file_only_if_it_was_opened(self):
        self.start_cluster(key=True)
        self.start_blind_agent(DENIED)
        self.random_file("home/build/.env", 10).chmod(0o600)
        for flags, status in (((), 403), (("--private", "open"), 200), (("--archive",), 403), (("--exclude", ".env"), 404)):
            self.host.run("seed", self.build, *flags)
            [entry] = self.host.run("list", "--json").json_lines()
            self.assertEqual(http_get(self.host.http, f"/content/{entry['id']}/.env")[0], status)
            self.host.run("rm", entry["id"])


if __name__ == "__main__":
    unittest.main()
