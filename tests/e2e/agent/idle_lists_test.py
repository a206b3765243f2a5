"""An agent unloads the file lists of idle contents, and nobody else can tell."""

import os
import shutil
import subprocess
import unittest

from tests.e2e.agent.own_target_test import LINK, URL, Sources
from tests.e2e.object_stores.live_objects_test import cases
from tests.e2e.object_stores.sync_test import OBJECT, PREFIX, PROBES, stored_bytes
from tests.kit.harness import flip_bytes
from tests.kit.hosts import CHUNK, http_get, needs_fuse
from tests.kit.waiting import wait_until

SMALL_FILES = 150  # above kMinUnloadedEntries
OVERHEAD = 160 * SMALL_FILES


class IdleLists(Sources):
    def setUp(self):
        super().setUp()
        for number in range(SMALL_FILES):
            self.put(f"small/{number}", os.urandom(100))
        self.start_cluster(key=True)

    def agent(self, *flags):
        return self.host().start_agent(*self.network_flags, "--verbose", *flags)

    def wait_unloaded(self, host, count=1):
        wait_until(lambda: host.agent.error_text().count("unloading the file list") >= count, "the list is unloaded", host.agent)

    def assert_never_loaded(self, host):
        self.assertNotIn(" loading the file list", host.agent.error_text())

    def idle_holder(self, kind, *flags):
        """Returns the only host that has the files, and their source."""
        host, (_, source) = self.agent(), self.serve(kind)
        host.run("fetch", source, "-o", host.got, *flags)
        if kind == LINK:
            self.stop_seeder()
        self.wait_unloaded(host)
        self.s3.sent = 0
        return host, source

    def assert_peer_gets(self, source, files, *flags):
        peer = self.agent()
        peer.run("fetch", source, "-o", peer.got, *flags)
        self.assert_has(peer.got, files)
        self.assertLess(self.s3.sent, PROBES + 2 * SMALL_FILES)


class Peers(IdleLists):
    @cases((LINK, "auto"), (LINK, "none"), (URL, "auto"), (URL, "none"))
    def test_a_peer_is_served(self, kind, copy):
        _, source = self.idle_holder(kind, "--copy", copy)
        self.assert_peer_gets(source, self.files)

    def test_a_part_is_served_and_completed(self):
        host, link = self.idle_holder(LINK, "--only", "2.bin")
        self.assert_peer_gets(link, {"d/2.bin": self.files["d/2.bin"]}, "--only", "2.bin")
        host.run("fetch", self.serve(LINK)[1], "-o", host.got, "--update")
        self.assert_has(host.got, self.files)

    def test_a_seeded_path_is_served_and_checked_also_after_a_restart(self):
        host, folder = self.agent(), self.write_files()
        link = host.run("seed", folder).first_line()
        for _ in range(2):
            self.wait_unloaded(host)
            (peer := self.host()).run("fetch", link, "-o", peer.got, *self.network_flags)
            self.assert_has(peer.got, self.files)
            host.agent.stop()
            host.restart_agent()

        self.wait_unloaded(host)
        (folder / "small/77").write_text("shorter")
        wait_until(lambda: "small/77" in host.listed()["model"]["problem"], "the change is listed")

    def test_a_replica_is_unloaded_and_served(self):
        holder = self.agent("--replica-space", "8MiB")
        link = self.publisher.run("seed", self.write_files(), "--copies", 1, *self.network_flags).first_line()
        self.wait_unloaded(holder)
        self.assertTrue(holder.listed()["model"]["replica"])
        self.assert_peer_gets(link, self.files)

    def test_another_listing_finds_its_objects_after_a_restart(self):
        host, _ = self.idle_holder(URL)
        host.agent.stop()
        self.wait_unloaded(host.restart_agent())
        self.drop("d/0.bin")

        def is_served_by_the_peer():
            self.s3.sent = 0
            (peer := self.host()).run("fetch", PREFIX, "-o", peer.got, *self.network_flags)
            self.assert_has(peer.got, self.files)
            return self.s3.sent < OBJECT
        wait_until(is_served_by_the_peer, "the agent offers its objects")


class Requests(IdleLists):
    @cases(("fetch",), ("verify",), ("http",), ("replicate",))
    def test_a_request_is_served(self, command):
        host, link = self.idle_holder(LINK)
        entry = host.listed()["model"]
        self.assertEqual((entry["state"], entry["activity"]), ("complete", "serving"))
        self.assert_never_loaded(host)

        if command == "fetch":
            host.run("fetch", link, "-o", self.folder / "again")
            self.assert_has(self.folder / "again", self.files)
        elif command == "verify":
            host.run("verify", link, host.got)
        elif command == "http":
            self.assertEqual(http_get(host.http, f"/content/{entry['id']}/small/7")[:2], (200, self.files["small/7"]))
        else:
            holder = self.agent("--replica-space", "8MiB")
            host.run("replicate", entry["id"], "--copies", 1, "--wait")
            self.assertEqual(holder.listed()["model"]["state"], "complete")

    @cases(("data/d/1.bin",), ("manifest",))
    def test_damage_while_it_was_idle_is_repaired(self, name):
        host, _ = self.idle_holder(LINK)
        [file] = host.store.glob(f"contents/*/{name}")
        file.chmod(0o644)
        flip_bytes(file, [500])
        host.run("fetch", self.serve(LINK)[1], "-o", self.folder / "again")
        self.assert_has(self.folder / "again", self.files)

    def test_a_removed_only_copy_is_forgotten(self):
        host, _ = self.idle_holder(LINK, "--copy", "none")
        shutil.rmtree(host.got)
        wait_until(lambda: not host.listed(), "the entry is gone")


class Versions(IdleLists):
    @cases((LINK,), (URL,))
    def test_a_new_version_shares_the_files_of_an_idle_one(self, kind):
        host, _ = self.idle_holder(kind)
        before = stored_bytes(host)
        self.put("d/3.bin")
        origin, source = self.serve(kind)
        host.run("fetch", source, "-o", host.got, "--overwrite")

        self.assert_has(host.got, self.files)
        self.assertEqual(stored_bytes(host), before + OBJECT)
        self.assertLess(origin.sent, OBJECT + 2 * CHUNK)
        self.assert_never_loaded(host)

    @needs_fuse
    def test_a_mount_of_a_subfolder_reads_the_idle_prefix(self):
        host, _ = self.idle_holder(URL)
        host.mount(PREFIX + "d/", at := self.folder / "mounted")
        self.assertEqual((at / "4.bin").read_bytes(), self.files["d/4.bin"])
        self.assertLess(self.s3.sent, PROBES)

    def test_the_overhead_evicts_only_superseded_versions(self):
        host = self.agent("--max-size", self.total() + OVERHEAD // 2)
        for night in range(4):
            self.put(f"night-{night}", b"x")
            self.assertNotIn("only to the target", host.run("fetch", PREFIX, "-o", host.got, "--update", *["--pin"] * (night == 0)).error_text())

        def versions():
            return sorted((row["bytes"], row["pinned"]) for row in host.run("list", "--json").json_lines())
        wait_until(lambda: versions() == [(self.total() - 3, True), (self.total(), False)], "the pinned and the last version are left")

    def test_the_disk_figure_agrees_with_du(self):
        host = self.agent()
        for number in range(SMALL_FILES):
            self.put(f"modules/{number}/index.js", os.urandom(10))
        for night in range(3):
            self.put(f"night-{night}", b"x")
            host.run("fetch", PREFIX, "--store-only")

        status = host.run("status", "--json").json_lines()[0]
        used = int(subprocess.check_output(["du", "-sB1", status["store"]]).split()[0])
        self.assertAlmostEqual(status["disk_bytes"], used, delta=used / 5)


if __name__ == "__main__":
    unittest.main()
