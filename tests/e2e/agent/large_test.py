"""With default flags, a large content is written only to its target, and the agent serves it from there."""

import os
import pathlib
import re
import shutil
import signal
import unittest

from tests.e2e.agent.own_target_test import LINK, URL, Sources
from tests.e2e.object_stores.live_objects_test import cases
from tests.e2e.object_stores.sync_test import OBJECT, PROBES
from tests.kit.harness import CORRUPT, OK
from tests.kit.hosts import CHUNK, MIB, Host, Hosts, needs_fuse
from tests.kit.waiting import wait_until

AGENT_USER, USER = 4000, 4001
ADVICE = "--copy none would save"
BOTH = cases((LINK,), (URL,))


def stored(host):
    return host.run("status", "--json").json_lines()[0]["stored_bytes"]


def rows(host):
    return host.run("list", "--json").json_lines()


class Large(Sources):
    """Its 1.8 MB count as large."""

    def setUp(self):
        super().setUp()
        self.env["P2P_TEST_LARGE_BYTES"] = str(MIB)
        self.start_cluster(key=True)
        self.first = self.host(agent=True)

    def fetch(self, host, source, *flags, at=None):
        fetch = host.run("fetch", source, "-o", at or host.got, "--json", *flags)
        self.assert_has(at or host.got, self.files)
        return fetch

    def fetched(self, kind):
        """The first host has the files, and nobody else does."""
        self.origin, self.source = self.serve(kind)
        self.content = self.fetch(self.first, self.source).json_lines()[-1]["id"]
        if kind == LINK:
            self.stop_seeder()
        return self.source

    def assert_served_in_place(self, host, at=None):
        self.assertEqual([(row["source"], row["state"], row["problem"]) for row in rows(host)], [(str(at or host.got), "complete", "")])
        self.assertEqual(stored(host), 0)

    def assert_peer_gets_all(self, source):
        before = self.s3.sent
        self.fetch(peer := self.host(agent=True), source)
        self.assertLessEqual(self.s3.sent - before, PROBES)
        peer.agent.stop()


class Served(Large):
    @BOTH
    def test_the_target_is_the_only_copy_also_after_a_restart(self, kind):
        source = self.fetched(kind)
        self.assert_served_in_place(self.first)
        self.first.agent.stop(signal.SIGKILL)
        self.first.restart_agent()
        self.assert_peer_gets_all(source)
        self.assertIn("up to date", self.first.run("fetch", source, "-o", self.first.got).error_text())

    def test_an_update_does_not_read_each_tiny_file_for_each_of_its_neighbours(self):
        def reads():
            return int(re.search(r"syscr: (\d+)", pathlib.Path(f"/proc/{self.first.agent.process.pid}/io").read_text())[1])

        for number in range(count := 500):
            self.put(f"labels/{number}", os.urandom(20))
        source, before = self.fetched(URL), reads()
        self.put("labels/10", b"corrected")
        self.fetch(self.first, source, "--update")
        self.assert_served_in_place(self.first)
        self.assertLess(reads() - before, 40 * count)

    @BOTH
    def test_an_update_replaces_the_served_version(self, kind):
        self.fetched(kind)
        self.put("d/2.bin", self.files["d/2.bin"][:-1000] + os.urandom(5000))
        origin, source = self.serve(kind)
        self.fetch(self.first, source, "--update")
        self.assertLess(origin.sent, CHUNK if kind == LINK else OBJECT + CHUNK)
        if kind == LINK:
            self.stop_seeder()
        self.assert_served_in_place(self.first)
        self.assert_peer_gets_all(source)
        self.assertEqual(set(self.fetch(self.first, source, "--update").json_lines()[-1]["updated"].values()), {0})

    @BOTH
    def test_an_interrupted_fetch_and_update_resume_at_the_target(self, kind):
        for flags in ((), ("--update",)):
            for name in self.files:
                self.put(name)
            origin, source = self.serve(kind, hold_at=4 * OBJECT)
            fetch = self.first.start("fetch", source, "-o", self.first.got, *flags)
            wait_until(lambda: any(row["state"] != "complete" and row["bytes_verified"] > 2 * OBJECT for row in rows(self.first)), "data arrives")
            fetch.stop(signal.SIGINT)
            origin.release()
            self.assertGreater(self.fetch(self.first, source, *flags).json_lines()[-1]["bytes_reused"], OBJECT)
            self.assert_served_in_place(self.first)

    @BOTH
    def test_two_fetches_at_once_share_one_download(self, kind):
        origin, source = self.serve(kind, hold_at=2 * OBJECT)
        targets = [self.first.folder / name for name in "ab"]
        fetches = [self.first.start("fetch", source, "-o", target, "--json") for target in targets]
        for fetch in fetches:
            fetch.wait_line(fetch.out, lambda line: '"progress"' in line or '"waiting"' in line)
        origin.release()
        for fetch, target in zip(fetches, targets):
            self.assertEqual(fetch.wait(), OK, fetch.error_text())
            self.assert_has(target, self.files)
        self.assertLess(origin.sent, 1.1 * sum(map(len, self.files.values())))
        self.assertEqual(stored(self.first), 0)

    @BOTH
    def test_it_is_fetched_again_verified_and_pinned_like_a_stored_content(self, kind):
        source = self.fetched(kind)
        self.fetch(self.first, source, at=self.first.folder / "second")
        self.fetch(self.first, self.content, at=self.first.folder / "third")
        self.first.run("verify", self.content)
        if kind == LINK:
            self.assert_peer_gets_all(self.first.run("link", self.content).first_line())
        self.assert_served_in_place(self.first)

        self.first.run("pin", source if kind == URL else self.content)
        shutil.rmtree(self.first.got)
        self.assertEqual([(row["source"], row["state"], row["pinned"]) for row in rows(self.first)], [("", "complete", True)])
        self.first.agent.stop(signal.SIGKILL)
        self.first.restart_agent()
        self.assert_peer_gets_all(source)

    @needs_fuse
    @BOTH
    def test_a_mount_reads_the_target(self, kind):
        source, before = self.fetched(kind), self.s3.sent
        self.first.mount(source, at := self.folder / "mounted")
        self.assert_has(at, self.files)
        self.assertLessEqual(self.s3.sent - before, PROBES)
        self.assertEqual(stored(self.first), 0)

    def test_it_is_the_base_of_the_next_version_at_another_path(self):
        self.fetched(LINK)
        self.put("d/0.bin", b"moved" + self.files["d/0.bin"])
        origin, link = self.serve(LINK)
        self.fetch(self.first, link, at=self.first.folder / "next")
        self.assertLess(origin.sent, CHUNK)

    def test_twelve_hosts_in_turn_read_the_origin_once(self):
        source = self.fetched(URL)
        for _ in range(11):
            self.fetch(self.host(agent=True), source)
        self.assertAlmostEqual(self.s3.sent, sum(map(len, self.files.values())), delta=12 * PROBES)


class Changed(Large):
    def damage(self, host, edited, removed):
        with open(host.got / edited, "r+b") as file:
            file.write(b"an edit")
        (host.got / removed).unlink()
        wait_until(lambda: rows(host)[0]["problem"], "the agent notices", host.agent)

    @BOTH
    def test_an_edit_ends_the_serving_of_only_its_own_chunks(self, kind):
        source = self.fetched(kind)
        self.fetch(second := self.host(agent=True), source)
        self.damage(self.first, "d/0.bin", "d/1.bin")
        self.damage(second, "d/4.bin", "d/5.bin")
        self.assertTrue(3 * OBJECT < rows(second)[0]["bytes_verified"] < 5 * OBJECT)
        self.assertEqual(second.start("verify", self.content).wait(), CORRUPT)
        self.assertNotIn("changed or removed", "".join(second.start("doctor").out))
        self.assert_peer_gets_all(source)

    @cases((False,), (True,))
    def test_another_host_reads_the_lost_chunks_from_the_origin_in_its_turn(self, is_noticed):
        source = self.fetched(URL)
        (self.first.got / "d/1.bin").unlink()
        if is_noticed:
            wait_until(lambda: rows(self.first)[0]["problem"], "the agent notices", self.first.agent)
        self.fetch(peer := self.host(agent=True), source)
        self.assertNotIn("peers are not delivering", peer.agent.error_text())

    def test_an_idle_folder_of_many_files_keeps_its_other_chunks_too(self):
        for number in range(100):
            self.put(f"small/{number}", b"x")
        self.first.agent.stop()
        self.first.start_agent(*self.network_flags, "-v")
        self.fetched(LINK)
        self.first.agent.wait_line(self.first.agent.err, lambda line: "unloading the file list" in line)
        self.damage(self.first, "d/0.bin", "d/1.bin")
        (peer := self.host()).run("fetch", self.source, "-o", peer.got, "--only", "d/4.bin", "--linger", 0, *self.key_flags)
        self.assert_has(peer.got, {"d/4.bin": self.files["d/4.bin"]})

    @BOTH
    def test_an_update_repairs_the_target_and_its_serving(self, kind):
        self.fetched(kind)
        self.damage(self.first, "d/0.bin", "d/1.bin")
        origin, source = self.serve(kind)
        self.fetch(self.first, source, "--update")
        self.assertLess(origin.sent, 4 * OBJECT)  # with a neighbour that shares a chunk
        self.assert_served_in_place(self.first)

    @BOTH
    def test_a_fetch_to_another_path_takes_the_intact_chunks(self, kind):
        self.fetched(kind)
        self.damage(self.first, "d/0.bin", "d/1.bin")
        origin, source = self.serve(kind)
        self.fetch(self.first, source, at=(second := self.first.folder / "second"))
        self.assertLess(origin.sent, 4 * OBJECT)
        self.assert_served_in_place(self.first, second)

    @cases(*((kind, restarts) for kind in (LINK, URL) for restarts in (False, True)))
    def test_the_store_keeps_what_is_asked_for_again_after_its_target_has_gone(self, kind, restarts):
        origin, source = self.serve(kind)
        self.fetch(self.first, source, "--update")
        shutil.rmtree(self.first.got)
        if restarts:
            self.assertEqual(rows(self.first), [])
            self.first.agent.stop()
            self.first.restart_agent()
        self.fetch(self.first, source, "--update")
        shutil.rmtree(self.first.got)
        before = origin.sent
        self.fetch(self.first, source, "--update")
        self.assertLessEqual(origin.sent - before, PROBES)

    def test_with_store_changes_the_target_goes_on_serving_the_unchanged_objects(self):
        self.first.agent.stop()
        self.first.start_agent(*self.network_flags, "--store-changes")
        self.put("big.bin", os.urandom(20 * MIB))
        source = self.fetched(URL)
        for night in range(2):
            self.put("d/2.bin", os.urandom(OBJECT + night))
            self.sync(self.first, reads=OBJECT)
            self.assertEqual(stored(self.first), (night + 1) * OBJECT + night)
        for name in ("big.bin", "d/3.bin"):
            self.put(name, os.urandom(30 * MIB if name == "big.bin" else 2 * MIB))
            self.sync(self.first)
            self.assertLess(stored(self.first), MIB)

        before = self.s3.sent
        self.fetch(self.host(agent=True), source)
        self.assertLess(self.s3.sent - before, 3 * OBJECT)


class Stored(Large):
    def assert_stored(self, host):
        self.assertEqual([(row["source"], row["state"]) for row in rows(host)], [("", "complete")])

    @cases(("--pin",), ("--copy", "copy"), ("--copy", "link"))
    def test_the_store_gets_what_is_asked_for(self, *flags):
        self.assertNotIn(ADVICE, self.fetch(self.first, self.serve(LINK)[1], *flags).error_text())
        self.assert_stored(self.first)

    def test_a_release_stays_in_the_store(self):
        self.first.run("deploy", self.first.folder / "app", "release", self.serve(LINK)[1])
        self.assert_stored(self.first)

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    @cases(*((kind, *rest) for kind in (LINK, URL) for rest in ((0o755, 0o022, True), (0o700, 0o022, False), (0o755, 0o027, False))))
    def test_the_store_gets_what_the_agent_could_not_read(self, kind, home_mode, umask, is_readable):
        host, binary = self.host(), self.public_binary()
        (home := self.folder / "home").mkdir(home_mode)
        for path, owner in ((host.folder, AGENT_USER), (self.key_flags[1], AGENT_USER), (home, USER)):
            os.chown(path, owner, owner)
        self.folder.chmod(0o755)
        host.start_agent(*self.network_flags, binary=binary, user=AGENT_USER, group=AGENT_USER)
        host.env |= {"XDG_STATE_HOME": str(home / "state"), "HOME": str(home)}

        command = ("fetch", self.serve(kind)[1], "-o", home / "got")
        as_user = {"binary": binary, "user": USER, "group": USER, "extra_groups": [AGENT_USER], "umask": umask}
        fetch = host.run(*command, **as_user)
        self.assert_has(home / "got", self.files)
        self.assertEqual(fetch.error_text().count(ADVICE), not is_readable)
        self.assert_served_in_place(host, home / "got") if is_readable else self.assert_stored(host)
        self.assertNotIn(ADVICE, host.run(*command, "--update", **as_user).error_text())


class Limits(Hosts):
    def is_served_in_place(self, source):
        host = Host(self, f"for-{source.name}").start_agent()
        seeder = self.publisher.start("seed", source)
        host.run("fetch", seeder.first_line(), "-o", host.folder / "got")
        return rows(host)[0]["source"] != ""

    def test_a_content_is_large_above_1_gib(self):
        for extra in (0, 1):
            with open(source := self.folder / f"sparse{extra}", "wb") as file:
                file.write(b"data")
                file.truncate(1024 * MIB + extra)
            self.assertEqual(self.is_served_in_place(source), extra == 1)

    def test_or_above_10000_files(self):
        (source := self.folder / "fewer").mkdir()
        for number in range(10_000):
            (source / str(number)).write_text("x")
        self.assertFalse(self.is_served_in_place(source))
        (source / "last").write_text("x")
        self.assertTrue(self.is_served_in_place(source.rename(self.folder / "more")))


if __name__ == "__main__":
    unittest.main()
