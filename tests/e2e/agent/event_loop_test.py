"""The event loop of a process that serves peers does not sync, sleep or write data."""

import os
import pathlib
import unittest

from tests.kit.harness import BINARY
from tests.kit.hosts import MIB, Host, Hosts, http_get, needs_fuse, wait_release
from tests.kit.waiting import wait_until

LOOP_WATCH = pathlib.Path(os.environ.get("P2P_BUILD", pathlib.Path(BINARY).parents[1]), "tests/e2e/libloop_watch.so")


class EventLoop(Hosts):
    def setUp(self):
        super().setUp()
        self.assertTrue(LOOP_WATCH.exists())
        self.log = self.folder / "loop.log"
        self.host = Host(self, "host")

    def watched(self, start):
        """Returns start(), whose processes are watched once the log exists."""
        self.env.update(LD_PRELOAD=str(LOOP_WATCH), LOOP_WATCH_LOG=str(self.log),
                        ASAN_OPTIONS=self.env.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0")
        try:
            return start()
        finally:
            del self.env["LD_PRELOAD"]

    def assert_not_blocked(self):
        commands = {str(each.process.pid): each.process.args[1] for each in self.processes}
        calls = [line.split(" in process ") for line in self.log.read_text().splitlines()]
        self.log.unlink()
        self.assertEqual({(commands[pid], call) for call, pid in calls if pid in commands}, set())

    def test_the_watch_notices_a_sync(self):
        self.log.touch()
        self.watched(lambda: self.host.run("keygen", "-o", "key"))
        self.assertIn("fsync", self.log.read_text())

    def test_an_agent_and_its_tracker(self):
        self.watched(lambda: self.start_cluster(key=True))
        self.watched(lambda: self.host.start_agent(*self.network_flags, "--replica-space", "8MiB", "--max-size", "12MiB"))
        self.log.touch()
        for number in range(4):  # the last ones evict
            _, link = self.serve_link(self.random_folder(f"content-{number}", MIB))
            self.host.run("fetch", link, "-o", f"copy-{number}")
        self.host.run("pin", "content-3")
        self.host.run("unpin", "content-3")
        self.host.run("rm", "content-3")
        self.host.run("seed", self.random_folder("own", MIB))
        self.publisher.run("seed", self.random_file("replica", MIB), "--copies", 1, *self.network_flags)
        self.assertEqual(http_get(self.host.http, "/metrics")[0], 200)
        self.assert_not_blocked()

    def test_a_follower(self):
        self.start_cluster()
        self.publisher.start_agent(*self.network_flags)
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")

        def publish(number):
            return self.publisher.run("publish", "app", self.random_folder(f"build-{number}", 1000), "--key", "publisher.key").first_line()

        hangs, started = self.folder / "hangs", self.folder / "started"
        command = f"if rm {hangs} 2>/dev/null; then touch {started}; sleep 600; fi"
        link = publish(1)
        follower = self.watched(lambda: self.host.follow(link, "srv", "--keep", 1, "--then", command))
        wait_release(follower, 1)
        self.log.touch()
        hangs.touch()
        publish(2)
        wait_until(started.exists, "the command runs", follower)
        publish(3)  # cancels the command
        wait_release(follower, 3)
        self.assert_not_blocked()

    @needs_fuse
    def test_a_mount(self):
        source, at = self.random_folder("content", MIB), self.folder / "mounted"
        at.mkdir()
        _, link = self.serve_link(source)
        self.watched(lambda: self.host.mount(link, at))
        self.log.touch()
        self.assert_same(source, at)
        self.assert_not_blocked()


if __name__ == "__main__":
    unittest.main()
