"""A version that an update has replaced, or whose release was pruned, leaves the store ten minutes after its last use."""

import os
import pathlib
import shutil
import signal
import unittest

from tests.e2e.agent.own_target_test import LINK, URL, Sources
from tests.e2e.object_stores.live_objects_test import cases
from tests.e2e.object_stores.sync_test import OBJECT
from tests.kit.hosts import MIB
from tests.kit.waiting import wait_until

GRACE = 600


class Versions(Sources):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.own_host = self.host()
        self.start_agent()

    def start_agent(self, *flags):
        if self.own_host.agent:
            self.own_host.agent.stop()
        (config := self.folder / "agent.toml").touch()
        self.own_host.start_agent(*self.network_flags, "--config", config, *flags)

    def next_version(self, kind=LINK):
        for name in self.files:
            self.put(name, os.urandom(20_000))
        return self.serve(kind)[1]

    def fetch(self, source, *flags, at="got"):
        return self.own_host.run("fetch", source, "-o", self.own_host.folder / at, "--json", *flags).json_lines()[-1]["id"]

    def ids(self):
        return {row["id"] for row in self.own_host.run("list", "--json").json_lines()}

    def kept_after(self, seconds):
        """The store's clock counts the agent's uptime. A reload applies the limits at once."""
        host = self.own_host
        host.agent.stop()
        (clock := host.store / "clock").write_text(f"{int(clock.read_text()) + seconds}\n")
        host.restart_agent()
        wait_until(lambda: not any(row["in_use"] for row in host.run("list", "--json").json_lines()), "the store is loaded")
        host.agent.process.send_signal(signal.SIGHUP)
        host.agent.wait_line(host.agent.err, lambda line: "reloaded" in line)
        return self.ids()


class Updates(Versions):
    @cases(*((kind, flag) for kind in (LINK, URL) for flag in ("--update", "--overwrite")))
    def test_only_the_last_replaced_version_stays(self, kind, flag):
        ids = [self.fetch(self.next_version(kind), flag) for _ in range(4)]
        self.assertEqual(self.kept_after(GRACE // 2), set(ids))
        self.assertEqual(self.kept_after(GRACE // 2), set(ids[2:]))

    def test_a_large_one_does_not(self):
        self.env["P2P_TEST_LARGE_BYTES"] = "100000"
        self.start_agent()
        ids = [self.fetch(self.next_version(), "--overwrite", "--copy", "copy") for _ in range(2)]
        self.assertEqual(self.kept_after(GRACE), {ids[1]})

    def test_a_reference_or_a_later_fetch_keeps_it(self):
        ids = [self.fetch(self.next_version(), "--overwrite") for _ in range(5)]
        self.own_host.run("pin", ids[0])
        self.fetch(ids[1], at="elsewhere")
        self.assertEqual(self.kept_after(GRACE), set(ids) - {ids[2]})

    def test_a_wiped_workspace_has_replaced_nothing(self):
        ids = set()
        for _ in range(3):
            ids.add(self.fetch(self.next_version(), "--update"))
            shutil.rmtree(self.own_host.got)
        self.assertEqual(self.kept_after(GRACE), ids)

    def test_the_entries_with_the_unchanged_objects_of_a_prefix_stay(self):
        self.start_agent("--store-changes")
        self.put("big.bin", os.urandom(20 * MIB))
        for night in range(5):
            self.put("latest.bin", os.urandom(OBJECT + night))
            self.sync(self.own_host)
        self.assertEqual(len(self.kept_after(GRACE)), 3)  # the first version, the last change, and the one before it
        self.sync(self.host(agent=True), reads=0)

    def test_a_base_is_evicted_before_a_content_that_was_used_less_recently(self):
        self.start_agent("--max-size", "500kB")  # for three versions
        other = self.fetch(self.next_version(), at="other")
        ids = [self.fetch(self.next_version(), "--overwrite") for _ in range(3)]
        self.assertEqual(self.ids(), {other, *ids[1:]})

    def test_idle_contents_hold_no_descriptor(self):
        def in_store():
            links = [os.path.realpath(each) for each in pathlib.Path(f"/proc/{self.own_host.agent.process.pid}/fd").iterdir()]
            return [each for each in links if "/contents/" in each]

        for _ in range(3):
            self.fetch(link := self.next_version(), "--update")
            self.stop_seeder()
            (peer := self.host()).run("fetch", link, "-o", peer.got, "--linger", 0, *self.key_flags)
        self.own_host.run("fetch", self.next_version(), "--store-only", "--only", "d/0.bin")
        wait_until(lambda: not in_store(), "the files are closed", self.own_host.agent)


class Releases(Versions):
    def test_a_pruned_release_leaves(self):
        for _ in range(5):
            self.own_host.run("deploy", self.own_host.folder / "app", "release", self.next_version(), "--keep", 2)
        self.assertEqual(len(self.ids()), 5)
        self.assertEqual(self.kept_after(GRACE), {release.name for release in (self.own_host.folder / "app/releases").iterdir()})

    def test_a_publisher_keeps_its_listed_releases(self):
        self.env["P2P_TEST_RECONNECT_TIME"] = "1"
        self.own_host.run("keygen", "--publisher", "-o", "publisher.key")
        ids = []
        for number in range(11):
            self.put("d/0.bin", str(number).encode())
            before = self.ids()
            self.own_host.run("publish", "app", self.write_files(), "--key", "publisher.key")
            ids += self.ids() - before
        self.assertEqual(self.kept_after(GRACE), set(ids[3:]))


if __name__ == "__main__":
    unittest.main()
