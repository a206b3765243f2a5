"""Once one part of p2p has seen a file corrupt, no other part trusts that file's unchanged size and times."""

import mmap
import shutil
import time

from tests.e2e.object_stores.sync_test import OBJECT, PREFIX, Synced
from tests.kit.harness import CORRUPT, EXISTS, flip_bytes
from tests.kit.hosts import CHUNK, MIB, Host, Hosts
from tests.kit.waiting import wait_until

SETTLE_SECONDS = 2.1  # cached hashes are not used for a newer file


def corrupt(test, path, offset=None):
    """Flips one bit as a faulty disk would, so that not even the ctime changes. Flipping it again restores the file."""
    before = path.stat()
    if not before.st_mode & 0o200:  # a store's file, whose ctime does not count
        path.chmod(0o644)
        flip_bytes(path, [offset or before.st_size // 2])
        path.chmod(before.st_mode)
        return
    with open(path, "r+b") as file, mmap.mmap(file.fileno(), 0) as data:
        data[offset or len(data) // 2] ^= 1  # on tmpfs the read maps the page as writable, so the write causes no fault
    if (path.stat().st_mtime_ns, path.stat().st_ctime_ns) != (before.st_mtime_ns, before.st_ctime_ns):
        test.skipTest("this file system notices a write through a memory map")


def start_agent(host, *flags):
    """The agent has its own state folder, as that of another user has."""
    own = host.env["XDG_STATE_HOME"]
    host.env["XDG_STATE_HOME"] = str(host.folder / "agent-state")
    host.start_agent(*flags)
    host.env["XDG_STATE_HOME"] = own
    return host


class Links(Hosts):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.source = self.random_folder("source", MIB // 2)
        self.link = self.serve_link(self.source)[1]
        self.host, self.got = Host(self, "host"), self.folder / "got"

    def update(self, *flags):
        flags += () if self.host.agent else self.network_flags
        self.host.run("fetch", self.link, "-o", self.got, "--update", *flags)

    def verify_fails(self, path):
        flags = () if self.host.agent else self.key_flags
        self.assertEqual(self.host.start("verify", self.link, path, *flags).wait(), CORRUPT)

    def seeded_link(self, *flags):
        seed = self.host.start("seed", self.got, "--name", "source", *flags)
        link = seed.first_line()
        seed.stop()
        return link[:49]

    def problem(self):
        return self.host.listed()["source"]["problem_kind"]

    def test_an_update_repairs_what_verify_has_found(self):
        self.update()
        time.sleep(SETTLE_SECONDS)
        corrupt(self, self.got / "b.bin")
        self.verify_fails(self.got)
        self.update()
        self.assert_files(self.source, self.got)

    def test_seed_and_update_share_what_a_rehash_has_found(self):
        self.update()
        time.sleep(SETTLE_SECONDS)
        self.assertEqual(self.seeded_link(), self.link[:49])
        corrupt(self, self.got / "b.bin")
        self.update("--rehash", "--dry-run")
        self.assertNotEqual(self.seeded_link(), self.link[:49])
        corrupt(self, self.got / "b.bin")
        self.assertEqual(self.seeded_link("--rehash"), self.link[:49])
        self.update()
        corrupt(self, self.got / "a.bin")
        self.assertNotEqual(self.seeded_link("--rehash"), self.link[:49])
        self.update()
        self.assert_files(self.source, self.got)

    def test_an_update_repairs_a_target_that_the_agent_has_found_corrupt(self):
        start_agent(self.host, *self.network_flags)
        self.update("--copy", "none")
        time.sleep(SETTLE_SECONDS)
        corrupt(self, self.got / "b.bin")
        self.assertEqual(self.host.start("verify", "source").wait(), CORRUPT)
        self.host.agent.stop()
        start_agent(self.host, *self.network_flags)
        self.update("--copy", "none")
        self.assert_files(self.source, self.got)

    def test_the_agent_repairs_a_hard_link_that_verify_has_found_corrupt(self):
        start_agent(self.host, *self.network_flags).run("fetch", self.link, "-o", self.got, "--copy", "link")
        corrupt(self, self.got / "b.bin")
        self.verify_fails(self.got)
        self.host.run("fetch", self.link, "--store-only")
        self.assert_files(self.source, next(self.host.store.glob("contents/*/data")))

    def test_a_part_is_not_complete_once_a_file_has_changed(self):
        fetch = ("fetch", self.link, "-o", self.got, "--only", "b.bin", *self.network_flags)
        self.host.run(*fetch)
        for offset in (MIB // 4, 1):  # in a whole chunk, and in one that a.bin shares
            corrupt(self, self.got / "b.bin", offset)
            self.verify_fails(self.got)
            self.assert_refused(self.host.start(*fetch), (EXISTS, "b.bin; `p2p fetch --update`"))
            self.update("--only", "b.bin")
            self.host.run(*fetch)
        flip_bytes(self.got / "b.bin", [MIB // 4])
        self.assert_refused(self.host.start(*fetch), (EXISTS, "b.bin; `p2p fetch --update`"))

    def test_deploy_does_not_confirm_a_release_that_verify_has_found_corrupt(self):
        deploy = ("deploy", self.folder / "app", "release", self.link, *self.network_flags)
        self.host.run(*deploy)
        corrupt(self, self.folder / "app/current/b.bin")
        self.verify_fails(self.folder / "app/current/")
        self.assert_refused(self.host.start(*deploy), (CORRUPT, "current release .* is corrupt"))
        corrupt(self, self.folder / "app/current/b.bin")
        self.host.run(*deploy)

    def test_deploy_repairs_a_current_release_that_lacks_a_file(self):
        deploy = ("deploy", self.folder / "app", "release", self.link, *self.network_flags)
        for _ in range(2):
            self.assertNotIn("warning", self.host.run(*deploy).error_text())
        (self.folder / "app/current/b.bin").unlink()
        self.assertIn("putting back", self.host.run(*deploy).error_text())
        self.assert_files(self.source, self.folder / "app/current")

    def test_deploy_does_not_confirm_a_part_that_verify_has_found_corrupt(self):
        deploy = ("deploy", self.folder / "app", "release", self.link, "--only", "b.bin", *self.network_flags)
        self.host.run(*deploy)
        corrupt(self, self.folder / "app/current/b.bin")
        self.verify_fails((self.folder / "app/current").resolve())
        self.assert_refused(self.host.start(*deploy), (EXISTS, "has changed since it was fetched"))

    def two_versions(self, changed="deep/c.bin"):
        """The store has this version, and a seeder has another with the same b.bin."""
        start_agent(self.host, *self.network_flags).run("fetch", self.link, "--store-only", "--pin")
        second = shutil.copytree(self.source, self.folder / "second")
        self.random_file(f"second/{changed}", 2000)
        return next(self.host.store.glob("contents/*/data")), second, self.serve_link(second)[1]

    def test_an_entry_that_shares_a_corrupt_file_is_repaired_too(self):
        first, second, link = self.two_versions()
        self.host.run("fetch", link, "--store-only")
        self.assertEqual((first / "b.bin").stat().st_nlink, 2)
        corrupt(self, first / "b.bin")
        self.assertIn("is repaired", self.host.run("verify", "second").first_line())
        self.host.run("fetch", self.link, "--store-only")
        self.assert_files(self.source, first)

    def test_an_entry_is_repaired_when_a_download_cannot_reuse_its_file(self):
        self.publisher.env["P2P_CHUNKING"] = "fixed"
        self.link = self.serve_link(self.source)[1]
        first, second, link = self.two_versions("a.bin")  # this moves the chunks of b.bin, so they are hashed
        corrupt(self, first / "b.bin", 2 * CHUNK + 9)  # not in a chunk by which the file is recognised
        self.host.run("fetch", link, "--store-only")
        self.host.run("fetch", self.link, "--store-only")
        self.assert_files(self.source, first)

    def test_a_corrupt_file_that_was_linked_unread_reaches_no_target(self):
        first, second, link = self.two_versions()
        corrupt(self, first / "b.bin", 2 * CHUNK + 9)
        self.host.run("fetch", link, "--store-only")
        self.assertEqual((first / "b.bin").stat().st_nlink, 2)
        self.host.run("fetch", link, "-o", self.got)
        self.assert_files(second, self.got)
        self.host.run("fetch", self.link, "--store-only")
        self.assert_files(self.source, first)

    def test_a_peer_report_makes_the_agent_check_a_seeded_path(self):
        self.stop_seeder()
        shutil.copytree(self.source, self.got)
        time.sleep(SETTLE_SECONDS)
        start_agent(self.host, *self.network_flags)
        self.assertEqual(self.seeded_link(), self.link[:49])
        corrupt(self, self.got / "b.bin")

        def is_banned_by(name):
            fetch = Host(self, name).start("fetch", self.link, "-o", self.folder / name / "got", *self.network_flags)
            fetch.wait_line(fetch.err, lambda line: "banning this peer" in line or "changed since they were seeded" in line)
            fetch.stop()
            return "banning" in fetch.error_text()

        self.assertTrue(is_banned_by("first"))
        # The report is not acknowledged, and may be late or lost if its sender is stopped at once.
        self.assertFalse(all(is_banned_by(f"next{number}") for number in range(5)))
        wait_until(lambda: self.problem() == "damaged", "the path is listed as damaged")
        self.host.agent.stop()
        start_agent(self.host, *self.network_flags)
        wait_until(lambda: self.problem() == "damaged", "it is still listed so after a restart")
        self.assertNotEqual(self.seeded_link(), self.link[:49])

    def test_a_false_alarm_costs_only_a_rehash(self):
        start_agent(self.host, *self.network_flags)
        self.update("--copy", "none")
        other = self.serve_link(self.random_folder("other", MIB // 2))[1]
        self.assertEqual(self.host.start("verify", other, self.got).wait(), CORRUPT)
        inode = (self.got / "b.bin").stat().st_ino
        self.update("--copy", "none")
        self.assertEqual(((self.got / "b.bin").stat().st_ino, self.host.listed()["source"]["state"]), (inode, "complete"))
        self.assertEqual(self.host.agent.error_text().count("verifying source"), 1)


class Urls(Synced):
    def test_an_update_fetches_only_the_object_that_verify_has_found_corrupt(self):
        host = self.host()
        self.sync(host)
        corrupt(self, host.got / "d/3.bin")
        self.assertEqual(host.start("verify", PREFIX, host.got).wait(), CORRUPT)
        self.sync(host, reads=OBJECT)

    def test_an_update_reports_a_kept_file_that_the_agent_meets_corrupt(self):
        host = start_agent(self.host())
        self.sync(host, "--update", "--copy", "none")
        corrupt(self, host.got / "d/3.bin")
        self.put("a", b"moves all chunks")
        update = host.start("fetch", PREFIX, "-o", host.got, "--update", "--copy", "none")
        if update.wait() != 0:  # unless the scrubber has come first
            self.assert_refused(update, (CORRUPT, "d/3.bin is corrupt"))
            self.sync(host, "--update", "--copy", "none")
        self.assert_has(host.got, self.files)

    def test_an_update_repairs_a_target_that_the_agent_has_found_corrupt(self):
        host = start_agent(self.host())
        self.sync(host, "--update", "--copy", "none")
        corrupt(self, host.got / "d/3.bin")
        self.assertEqual(host.start("verify", PREFIX).wait(), CORRUPT)
        self.sync(host, "--update", "--copy", "none")
