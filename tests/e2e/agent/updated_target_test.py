"""After `fetch --update` of a link, the agent serves the whole content from the target."""

import json
import os
import shutil
import signal
import unittest

from tests.kit import fuse
from tests.kit.harness import CORRUPT, LIMIT, OK, USAGE, flip_bytes
from tests.kit.hosts import CHUNK, MIB, Host, Hosts, files_in, http_get
from tests.kit.waiting import wait_until

NOBODY = 65534


class Updates(Hosts):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.source, self.count, self.seeder = self.random_folder("model", MIB), 0, None
        self.host = self.new_host()

    def new_host(self):
        self.count += 1
        host = Host(self, f"host{self.count}")
        host.got = host.folder / "got"
        return host

    def seed(self):
        if self.seeder:
            self.seeder.stop()
        self.link = self.serve_link(self.source)[1]

    def copy_source(self, target):
        (shutil.copytree if self.source.is_dir() else shutil.copy)(self.source, target)

    def change_source(self, at=5):
        flip_bytes(self.source / "b.bin" if self.source.is_dir() else self.source, [at])
        self.seed()

    def update(self, *flags):
        fetch = self.host.run("fetch", self.link, "-o", self.host.got, "--update", "--json", *flags)
        self.id = fetch.json_lines()[-1]["id"]
        self.assert_copy(self.host.got)
        return fetch

    def assert_copy(self, target):
        self.assert_files(self.source, target)

    def updated_host(self, *agent_flags):
        """The first version has never been in the store. Returns a copy of it."""
        self.host.start_agent(*self.network_flags, *agent_flags)
        self.copy_source(self.host.got)
        self.copy_source(old := self.folder / "old")
        self.change_source()
        self.update()
        self.seeder.stop()
        return old

    def entry(self, content=None):
        rows = self.host.run("list", "--json").json_lines()
        return next((row for row in rows if row["id"] == (content or self.id)), {})

    def stored_bytes(self):
        return self.host.run("status", "--json").json_lines()[0]["stored_bytes"]

    def peers(self):
        rows = self.publisher.run("lookup", self.link, "--json", *self.key_flags).json_lines()
        return [(row["complete"], row["have_percent"]) for row in rows if "peer" in row]

    def assert_serves(self):
        wait_until(lambda: self.peers() == [(True, 100)], "the host is announced as complete", self.host.agent)
        peer = self.new_host()
        peer.run("fetch", self.link, "-o", peer.got, "--linger", 0, *self.key_flags)
        self.assert_copy(peer.got)

    def assert_serves_changes(self, old):
        wait_until(lambda: self.peers() == [(False, None)], "the host is announced with a part", self.host.agent)
        self.new_host().run("fetch", self.link, "-o", old, "--update", "--linger", 0, *self.key_flags)
        self.assert_copy(old)


class Served(Updates):
    def check_versions(self):
        self.updated_host()
        self.assert_serves()
        self.assertEqual((self.entry()["source"], self.entry()["state"]), (str(self.host.got), "complete"))
        self.assertEqual(self.stored_bytes(), CHUNK)

        self.host.agent.stop(signal.SIGKILL)
        self.host.restart_agent()
        self.assert_serves()
        self.assertTrue(CHUNK <= self.stored_bytes() < 2 * CHUNK)

        earlier = self.id
        self.change_source(at=MIB // 2)
        self.update()
        self.seeder.stop()
        self.assert_serves()
        wait_until(lambda: self.entry(earlier)["state"] == "partial", "the earlier version is a part", self.host.agent)
        self.assertNotIn("verifying", self.host.agent.error_text())

    def test_a_folder_is_served_also_after_a_restart_and_the_next_update(self):
        self.check_versions()

    def test_a_file_is_served_too(self):
        self.source = self.source / "a.bin"
        self.assert_copy = lambda target: self.assertTrue(target.read_bytes() == self.source.read_bytes())
        self.check_versions()

    def test_an_update_that_needs_no_chunk_needs_no_peer_for_that(self):
        self.host.start_agent(*self.network_flags)
        self.copy_source(self.host.got)
        self.seed()
        self.update()
        self.seeder.stop()
        self.assert_serves()

        wait_until(lambda: self.host.run("gc") and not self.entry(), "the entry is evicted", self.host.agent)
        for _ in range(2):
            self.update()
            self.assert_serves()
        self.assertEqual(self.stored_bytes(), 0)

    def test_a_later_fetch_fills_the_store_from_the_target(self):
        self.updated_host()
        self.host.run("fetch", self.link, "-o", second := self.host.folder / "second")
        self.assert_copy(second)
        for each in (self.host.got, second):
            shutil.rmtree(each)
        self.assert_serves()

    def test_a_later_selection_stores_only_its_files(self):
        self.updated_host()
        self.host.run("fetch", self.link, "-o", self.host.folder / "second", "--only", "a.bin")
        self.assert_serves()
        self.assertLess(self.stored_bytes(), MIB + 3 * CHUNK)

        shutil.rmtree(self.host.got)
        self.host.run("fetch", self.link, "-o", third := self.host.folder / "third", "--only", "a.bin")
        self.assert_files(self.source, third, ["a.bin"])
        wait_until(lambda: self.peers() == [(False, None)], "the host is announced with a part", self.host.agent)

    def test_a_later_only_copy_takes_its_place(self):
        self.updated_host()
        self.host.run("fetch", self.link, "-o", self.host.folder / "second", "--copy", "none")
        shutil.rmtree(self.host.got)
        self.assert_serves()
        self.assertEqual(self.stored_bytes(), CHUNK)

    def test_it_stays_served_if_the_store_has_no_space_for_a_later_fetch(self):
        self.updated_host("--max-size", "1MiB")
        self.host.run("fetch", self.link, "-o", second := self.host.folder / "second")
        self.assert_copy(second)
        self.assert_serves()


class Mounted(Updates):
    def setUp(self):
        if missing := fuse.what_is_missing():
            self.skipTest(missing)
        super().setUp()

    def mount_and_remove_target(self, *flags):
        self.updated_host()
        mount = self.host.mount(self.link, at := self.folder / "mounted", *flags)
        mount.wait_line(mount.err, lambda line: "download complete" in line)
        shutil.rmtree(self.host.got)
        return at

    def test_a_complete_mount_outlasts_the_target(self):
        self.assert_copy(self.mount_and_remove_target())
        self.assert_serves()

    def test_so_does_the_mount_of_a_selection(self):
        self.assert_files(self.source, self.mount_and_remove_target("--only", "a.bin"), ["a.bin"])

    def test_a_store_without_space_for_the_mount_leaves_the_target_served(self):
        self.updated_host("--max-size", "1MiB")
        mount = self.host.start_mount(self.link, self.folder / "mounted")
        self.assertEqual(mount.wait(), LIMIT)
        self.assertIn("--on-demand", mount.error_text())
        self.assert_serves()


class NotServed(Updates):
    def test_a_changed_target_leaves_the_changes_to_peers_and_to_the_next_update(self):
        old = self.updated_host()
        self.assertEqual(self.entry()["state"], "complete")
        shutil.rmtree(self.host.got)
        shutil.copytree(old, self.host.got)
        self.update()
        self.assert_serves()

        shutil.rmtree(self.host.got)
        self.assertEqual(self.entry()["state"], "partial")
        self.assert_serves_changes(old)
        self.assertLess(self.stored_bytes(), 2 * CHUNK)

    def test_a_change_without_a_trace_reaches_nobody(self):
        old = self.updated_host()
        self.assert_serves()
        flip_bytes(self.host.got / "b.bin", [5])
        self.host.run("fetch", self.link, "-o", second := shutil.copytree(old, self.host.folder / "second"), "--update")
        self.assert_copy(second)

        flip_bytes(second / "b.bin", [5])
        self.new_host().run("fetch", self.link, "-o", old, "--update", "--linger", 0, *self.key_flags)
        self.assert_copy(old)

    def test_a_change_while_the_agent_is_down_is_noticed(self):
        old = self.updated_host()
        self.host.agent.stop()
        (self.host.got / "a.bin").write_bytes(os.urandom(MIB + 1000))
        self.host.restart_agent()
        self.assert_serves_changes(old)

    def test_verify_reports_a_changed_target(self):
        self.updated_host()
        self.assertEqual(self.host.start("verify", self.id).wait(), OK)
        flip_bytes(self.host.got / "a.bin", [5])
        self.assertEqual(self.host.start("verify", self.id).wait(), CORRUPT)

    def test_a_pin_copies_the_rest_from_the_target(self):
        self.updated_host()
        self.assertEqual(self.host.run("pin", self.id).error_text(), "")
        shutil.rmtree(self.host.got)
        self.assertEqual((self.entry()["state"], self.entry()["pinned"], self.entry()["source"]), ("complete", True, ""))
        self.assert_serves()

    def test_a_pin_without_space_changes_nothing(self):
        self.updated_host("--max-size", MIB)
        self.assert_refused(self.host.start("pin", self.id), (LIMIT, "cannot pin model"))
        self.assertEqual((self.entry()["state"], self.entry()["pinned"], self.entry()["source"]), ("complete", False, str(self.host.got)))
        self.assert_serves()

    def test_a_part_is_pinned_only_if_it_is_a_selection(self):
        self.updated_host()
        shutil.rmtree(self.host.got)
        self.assertEqual(self.entry()["state"], "partial")
        self.host.agent.stop()
        self.host.restart_agent()
        self.assert_refused(self.host.start("pin", self.id), (USAGE, "only a part of model.* --store-only --pin"))
        self.assertFalse(self.entry()["pinned"])

        self.seed()
        self.host.run("fetch", self.link, "--store-only", "--only", "b.bin")
        self.host.agent.stop()
        self.host.restart_agent()
        self.assertEqual(self.host.run("pin", self.id).error_text(), "")
        self.assertEqual((self.entry()["state"], self.entry()["pinned"]), ("partial", True))

    def test_other_flags_keep_their_effect(self):
        self.host.start_agent(*self.network_flags)
        self.copy_source(self.host.got)
        for number, flags in enumerate((("--copy", "copy"), ("--only", "b.bin"), ("--pin",))):
            self.change_source(at=number)
            self.update(*flags)
            self.seeder.stop()
            self.assertEqual(self.entry()["source"], "")
            wanted = [(True, 100) if flags == ("--pin",) else (False, None)]
            wait_until(lambda: self.peers() == wanted, f"the host is announced after {flags}", self.host.agent)

    @unittest.skipIf(os.geteuid() != 0, "needs root")
    def test_an_agent_that_cannot_read_a_file_is_neither_complete_nor_fetching(self):
        for path in (self.folder, self.host.folder):
            path.chmod(0o755)
        for path in (self.host.folder, self.key_flags[1]):
            os.chown(path, NOBODY, NOBODY)
        self.host.start_agent(*self.network_flags, binary=self.public_binary(), user=NOBODY)
        self.copy_source(self.host.got)
        self.copy_source(old := self.folder / "old")
        self.change_source()
        max(files_in(self.host.got)).chmod(0o600)
        self.assertNotIn("warn", self.update().error_text())
        self.assertEqual((self.entry()["state"], self.entry()["source"]), ("partial", ""))

        def swarm():
            return json.loads(http_get(self.tracker_http, f"/api/swarms/{self.entry()['swarm']}")[1])

        wait_until(lambda: [swarm()[key] for key in ("peers", "complete", "seeders", "fetching")] == [2, 1, 1, 0], "nobody is fetching")
        self.assertEqual(sorted(peer["part"] for peer in swarm()["members"]), [False, True])
        self.seeder.stop()
        self.assertNotIn("still downloading", self.seeder.error_text())
        self.assert_serves_changes(old)


if __name__ == "__main__":
    unittest.main()
