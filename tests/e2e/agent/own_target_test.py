"""A target belongs to its user: `--copy none`, `--copy link`, several commands for one place, and updates on small disks."""

import base64
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import threading
import unittest
import zlib

from tests.e2e.guarantees.suspects_test import corrupt
from tests.e2e.object_stores.live_objects_test import Live, cases
from tests.e2e.object_stores.sync_test import OBJECT, PREFIX, stored_bytes
from tests.e2e.support.builds import Builds
from tests.kit.harness import BINARY, EXISTS, LIMIT, OK
from tests.kit.hosts import CHUNK, MIB, files_in, samples
from tests.kit.waiting import wait_until

URL, LINK = "prefix", "link"
NONE = ("--copy", "none")


def open_files(process):
    paths = []
    for descriptor in pathlib.Path(f"/proc/{process.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            paths.append(descriptor.readlink())
    return paths


def inodes(folder):
    return {path.stat().st_ino for path in files_in(folder)}


class Sources(Live):
    def write_files(self):
        folder = self.folder / os.urandom(4).hex() / "model"
        for name, data in self.files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(data)
        return folder

    def serve(self, kind, hold_at=None):
        """Returns what counts the bytes of the present files, and their source."""
        if kind == LINK:
            return self.serve_link(self.write_files(), hold_at)
        self.s3.sent = 0
        self.s3.hold_at(hold_at)
        return self.s3, PREFIX

    def host_on_disk(self, size):
        """Its store and its target share a disk of this size."""
        host = self.host()
        (disk := host.folder / "disk").mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "none", disk], capture_output=True).returncode:
            self.skipTest("cannot mount a tmpfs")
        self.addCleanup(subprocess.run, ["umount", "-l", disk], capture_output=True)
        host.store, host.got = disk / "store", disk / "got"
        return host


class OnlyCopy(Sources):
    launcher = Builds.launcher

    def assert_serves(self, source):
        """A new host gets the files, and not from their origin."""
        self.sync(peer := self.host(agent=True), source=source, reads=0)
        peer.agent.stop()

    @cases((URL,), (LINK,))
    def test_the_agent_keeps_no_descriptor_of_an_idle_target(self, kind):
        self.start_cluster(key=True)
        host, (_, source) = self.host(agent=True), self.serve(kind)
        self.sync(host, *NONE, source=source)
        if kind == LINK:
            self.stop_seeder()
        self.assert_serves(source)
        wait_until(lambda: not any(path.is_relative_to(host.got) or ".got." in str(path) for path in open_files(host.agent)),
                   "the target is closed", host.agent)
        self.assertEqual(stored_bytes(host), 0)

    @cases((URL,), (LINK,))
    def test_the_agent_evicts_for_a_target_on_its_disk(self, kind):
        host = self.host_on_disk(4 * MIB).start_agent("--min-free", 0)
        self.s3.files["old"] = os.urandom(5 * MIB // 2)
        host.run("fetch", "s3://bucket/old", "--store-only")
        origin, source = self.serve(kind)
        self.sync(host, *NONE, source=source)
        self.assertEqual([each["source"] for each in host.listed().values()], [str(host.got)])
        self.assertLess(origin.sent, 1.05 * self.total())

    @cases((URL,), (LINK,))
    def test_the_next_version_reuses_the_store_or_an_earlier_target(self, kind):
        host = self.host(agent=True)
        content = self.sync(host, source=self.serve(kind)[1])["id"]
        for number, flags in enumerate((NONE, NONE, ("--copy", "copy"))):
            earlier, host.got = host.got, host.folder / f"version{number}"
            self.change_readme()
            origin, source = self.serve(kind)
            outdated, content = content, self.sync(host, *flags, source=source)["id"]
            self.assertLess(origin.sent, OBJECT, f"version {number}")
            self.assertFalse(inodes(host.got) & (inodes(earlier) | inodes(host.store)))
            host.run("rm", outdated)
            shutil.rmtree(earlier)

    def test_an_updated_target_is_served_as_the_whole_new_version(self):
        self.start_cluster(key=True)
        host = self.host(agent=True)
        self.sync(host, *NONE)
        for change, size in ((lambda: self.put("d/2.bin"), OBJECT), (lambda: self.drop("d/0.bin"), 0), (lambda: None, 0)):
            change()
            self.sync(host, "--update", "--delete", *NONE, reads=size)
            wait_until(lambda: len(host.run("list", "--json").json_lines()) == 1, "the old version is gone", host.agent)
            self.assert_serves(PREFIX)
        self.assertEqual((list(host.listed()), stored_bytes(host)), ([PREFIX], 0))

    @cases((URL,), (LINK,))
    def test_a_deleted_target_is_not_listed(self, kind):
        host, (_, source) = self.host(agent=True), self.serve(kind)
        self.sync(host, *NONE, source=source)
        (host.got / "d/3.bin").unlink()
        wait_until(lambda: [row["problem_kind"] for row in host.listed().values()] == ["damaged"], "the rest is served", host.agent)
        shutil.rmtree(host.got)
        self.assertEqual(host.listed(), {})

    def host_with_edited_target(self):
        """The edit keeps the file's size and mtime."""
        host = self.host(agent=True)
        self.sync(host, *NONE)
        before = (path := host.got / "d/3.bin").stat()
        path.write_bytes(bytes(OBJECT))
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
        host.got = host.folder / "second"
        return host

    def test_a_target_that_was_edited_without_a_trace_is_no_source(self):
        self.sync(self.host_with_edited_target(), "--overwrite")

    def test_after_a_failed_repair_the_target_still_counts_as_damaged(self):
        host = self.host_with_edited_target()
        self.on_read["d/3.bin"] = lambda request: request.reply(403) or True
        self.assertNotEqual(host.start("fetch", PREFIX, "-o", host.got).wait(), OK)
        wait_until(lambda: [row["problem_kind"] for row in host.listed().values()] == ["damaged"], "the rest is served", host.agent)
        self.on_read.clear()
        self.sync(host, "--overwrite")

    def test_a_refused_fetch_of_a_url_downloads_and_pins_nothing(self):
        host = self.host(agent=True)
        host.got.mkdir()
        (host.got / "mine").touch()
        for code, flags in ((EXISTS, ()), (LIMIT, ("--update", "--delete", "--max-delete", 0))):
            self.assertEqual(host.start("fetch", PREFIX, "-o", host.got, "--pin", *flags).wait(), code)
        self.assertEqual(host.listed(), {})
        self.assertLessEqual(self.s3.sent, 1)  # the access check of the comparison

    def test_store_only_takes_a_url_from_the_target(self):
        for url, files in ((PREFIX, self.files), (PREFIX + "d/1.bin", {".": self.files["d/1.bin"]})):
            host = self.host(agent=True)
            host.run("fetch", url, "-o", host.got, *NONE)
            self.assert_reads(host, url, "--store-only", reads=0)
            self.assert_has(host.got, files)
            shutil.rmtree(host.got) if host.got.is_dir() else host.got.unlink()
            self.assert_reads(host, url, "-o", host.got, reads=0)
            self.assert_has(host.got, files)

    @cases((URL,), (LINK,))
    def test_a_pin_that_does_not_fit_leaves_the_target_served(self, kind):
        self.start_cluster(key=True)
        host, (_, source) = self.host().start_agent(*self.network_flags, "--max-size", "1MiB"), self.serve(kind)
        self.sync(host, *NONE, source=source)
        if kind == LINK:
            self.stop_seeder()
        self.assert_refused(host.start("fetch", source, "--store-only", "--pin"), (LIMIT, "max-size"))
        self.assertEqual([(each["source"], each["state"], each["pinned"]) for each in host.listed().values()], [(str(host.got), "complete", False)])
        self.assert_serves(source)

    @cases((URL,), (LINK,))
    def test_a_refused_target_leaves_the_partial_download(self, kind):
        host, (origin, source) = self.host(agent=True), self.serve(kind, hold_at=MIB)
        wanted = samples(self.write_files())
        fetch = host.start("fetch", source, "--store-only", "--origin-connections", 1)
        wait_until(lambda: host.bytes_on_disk(wanted) >= MIB - 3 * CHUNK, "half is in the store", fetch)
        fetch.stop(signal.SIGINT)
        wait_until(lambda: all(each["activity"] != "fetching" for each in host.listed().values()), "the download has ended", host.agent)
        origin.reset() if kind == LINK else origin.release()
        taken = self.random_file("taken/mine", 10).parent
        self.assert_refused(host.start("fetch", source, "-o", taken, *NONE), (EXISTS, "already exists"))
        self.assertEqual(os.listdir(taken), ["mine"])
        before = origin.sent
        self.sync(host, source=source)
        self.assertLess(origin.sent - before, self.total() - MIB + 5 * CHUNK)

    def test_a_target_that_is_unreadable_at_a_restart_is_served_once_it_is_readable(self):
        self.start_cluster(key=True)
        host = self.host(agent=True)
        self.sync(host, *NONE)
        host.agent.stop()
        host.got.chmod(0)
        self.addCleanup(host.got.chmod, 0o755)
        drops = ("setpriv", "--bounding-set", "-dac_override,-dac_read_search") if os.geteuid() == 0 else ()
        host.restart_agent(binary=self.launcher("unprivileged", *drops, BINARY))
        wait_until(lambda: "Permission denied" in str(host.listed()[PREFIX]), "the agent has tried to read it", host.agent)
        host.got.chmod(0o755)
        wait_until(lambda: host.listed()[PREFIX]["activity"] == "serving", "it is served again", host.agent)
        self.assert_serves(PREFIX)


class Confirmed(Sources):
    """Targets of which the agent has no hashes."""

    UPDATE = ("--update", "--delete", *NONE)
    assert_serves = OnlyCopy.assert_serves

    def hide_md5s(self, has_crcs=True):
        def headers(key):
            crc = base64.b64encode(zlib.crc32(self.s3.files[key]).to_bytes(4, "big")).decode()
            return {"ETag": f'"version-{self.s3.times[key]}"', **({"x-amz-checksum-crc32": crc} if has_crcs else {})}
        self.s3.headers_of = headers

    @cases((False,), (True,))
    def test_the_copy_of_another_tool_is_served(self, changes):
        self.start_cluster(key=True)
        self.write_files().rename((host := self.host(agent=True)).got)
        if changes:
            self.change_readme()
        self.sync(host, *self.UPDATE)
        self.assertLess(self.s3.sent, CHUNK // 4)
        self.assertEqual(stored_bytes(host), 0)
        self.assert_serves(PREFIX)

    @cases((True,), (False,))
    def test_a_target_is_served_again_after_gc(self, has_md5s):
        self.start_cluster(key=True)
        if not has_md5s:
            self.hide_md5s()
        self.sync(host := self.host(agent=True), *self.UPDATE)
        wait_until(lambda: host.run("gc") and not host.listed(), "the entry is evicted")
        self.sync(host, *self.UPDATE, reads=0)
        self.assert_serves(PREFIX)

    def test_a_target_is_served_if_another_content_is_evicted_during_the_comparison(self):
        self.start_cluster(key=True)
        self.hide_md5s()
        self.sync(host := self.host(agent=True), *self.UPDATE)
        wait_until(lambda: host.run("gc") and not host.listed(), "the entry is evicted")
        seeder, link = self.seed(self.random_file("other", 1000), "--no-agent")
        host.run("fetch", link, "--store-only")
        seeder.stop()
        self.assertEqual(list(host.listed()), ["other"])

        def evict_at_checksum_request(request):
            if request.command == "HEAD" and request.decoded.endswith("/d/3.bin"):
                wait_until(lambda: host.run("gc") and not host.listed(), "the other content is evicted")
            self.respond(request)
        self.s3.respond = evict_at_checksum_request
        self.sync(host, *self.UPDATE, reads=0)
        self.s3.respond = self.respond
        self.assertEqual(list(host.listed()), [PREFIX])
        self.assert_serves(PREFIX)

    @cases((True,), (False,))
    def test_a_file_that_was_damaged_without_a_trace_reaches_no_peer(self, has_crcs):
        self.start_cluster(key=True)
        self.hide_md5s(has_crcs)
        self.sync(host := self.host(agent=True), *self.UPDATE)
        for name in {"d/3.bin", min(sorted(self.files), key=lambda each: len(self.files[each]) or MIB)}:
            corrupt(self, host.got / name)
        wait_until(lambda: host.run("gc") and not host.listed(), "the entry is evicted")
        said = host.run("fetch", PREFIX, "-o", host.got, *self.UPDATE).error_text()
        self.assertEqual((PREFIX in host.listed(), "does not serve the target's existing files" in said), (has_crcs, not has_crcs))
        self.sync(self.host(agent=True))
        if has_crcs:
            self.assertIn("3.bin fails its checksum", said)
            self.assert_has(host.got, self.files)

    def test_a_damaged_single_object_is_named_and_replaced(self):
        self.start_cluster(key=True)
        self.hide_md5s()
        host = self.host(agent=True)
        fetch = ("fetch", PREFIX + "d/3.bin", "-o", host.got, "--update", "--copy", "none")
        host.run(*fetch)
        corrupt(self, host.got)
        wait_until(lambda: host.run("gc") and not host.listed(), "the entry is evicted")
        self.assertIn("d/3.bin fails its checksum", host.run(*fetch).error_text())
        self.assertEqual(host.got.read_bytes(), self.files["d/3.bin"])
        wait_until((host.store / "suspects").exists, "the suspect is recorded")

    def test_an_agent_that_lacks_space_for_their_lists_serves_only_the_last_version(self):
        for number in range(100):
            self.put(f"empty/{number}", b"")
        self.start_cluster(key=True)
        host = self.host().start_agent(*self.network_flags, "--max-size", "20KiB")
        for number in range(3):
            self.put(f"new-{number}", b"appended")
            last = self.sync(host, "--update", *NONE)["id"]
        wait_until(lambda: [each["id"] for each in host.run("list", "--json").json_lines()] == [last], "the others are evicted")
        self.assert_has(host.got, self.files)
        self.assert_serves(PREFIX)

    def test_a_renamed_target_is_served_once_it_is_confirmed(self):
        self.start_cluster(key=True)
        self.sync(host := self.host(agent=True), *self.UPDATE)
        host.got = host.got.rename(host.folder / "moved")
        self.sync(host, *self.UPDATE, reads=0)
        self.assert_serves(PREFIX)

    @cases(("127.0.0.1",), ("0.0.0.0",))
    def test_the_etag_of_an_encrypted_object_shows_no_damage(self, address):
        self.env["AWS_ENDPOINT_URL"] = self.s3.url.replace("127.0.0.1", address)
        self.start_cluster(key=True)
        encrypted = {"ETag": f'"{os.urandom(16).hex()}"', "x-amz-server-side-encryption": "aws:kms"}
        self.s3.headers_of = lambda key: encrypted if key == "data/d/3.bin" else {}
        self.sync(host := self.host(agent=True), *self.UPDATE)
        wait_until(lambda: host.run("gc") and not host.listed(), "the entry is evicted")
        self.sync(host, *self.UPDATE, reads=0)

    @unittest.skipUnless(os.geteuid() == 0, "needs root, to run a command as another user")
    @cases((True,), (False,))
    def test_the_word_of_another_user_needs_a_hash(self, has_md5s):
        self.start_cluster(key=True)
        if not has_md5s:
            self.hide_md5s()
        host = self.host(agent=True)
        shutil.copy(BINARY, binary := host.folder / "p2p")
        self.folder.chmod(0o755)
        for path in (host.folder, host.folder / "tmp", host.folder / "agent.sock"):
            path.chmod(0o777)
        env = self.env | host.env | {"XDG_STATE_HOME": str(host.folder / "theirs"), "HOME": str(host.folder)}
        for _ in range(2):
            wait_until(lambda: host.run("gc") and not host.listed(), "the entry is evicted")
            done = subprocess.run([binary, "fetch", PREFIX, "-o", host.got, *self.UPDATE], env=env, user=65534, group=65534, capture_output=True)
            self.assertEqual(done.returncode, OK, done.stderr)
        self.assertAlmostEqual(self.s3.sent, self.total(), delta=CHUNK)
        self.assertEqual(PREFIX in host.listed(), has_md5s)


class Links(Sources):
    def assert_copied(self, host, source, writable):
        """The user of the files in `writable` cannot change what `--copy link` delivers."""
        linked = host.folder / "linked"
        self.assertRegex(host.run("fetch", source, "-o", linked, "--copy", "link").error_text(), "not (hard.)?linked|copying the content")
        self.assert_has(linked, self.files)
        self.assertFalse(inodes(linked) & inodes(writable))

    def test_a_seeded_path_is_copied(self):
        host, folder = self.host(agent=True), self.write_files()
        for path in files_in(folder):
            path.chmod(0o444)  # its owner can undo that
        self.assert_copied(host, host.run("seed", folder).first_line(), folder)

    @cases((URL,), (LINK,))
    def test_an_only_copy_is_copied(self, kind):
        host, (origin, source) = self.host(agent=True), self.serve(kind)
        self.sync(host, *NONE, source=source)
        self.assert_copied(host, source, host.got)
        self.assertLess(origin.sent, 1.05 * self.total())

    def test_a_file_of_the_store_that_was_made_writable_is_copied(self):
        self.sync(host := self.host(agent=True), "--copy", "link")
        self.assertLessEqual(inodes(host.got), inodes(host.store))
        (host.got / "d/3.bin").chmod(0o644)
        self.assert_copied(host, PREFIX, host.got / "d/3.bin")


class Turns(Sources):
    def start_held(self, host, kind, flags, count):
        """Starts commands of which all but the first wait. Returns them, the origin, and what lets that go on."""
        origin, source = self.serve(kind, hold_at=MIB if kind == LINK else None)
        arrived, gate = threading.Event(), threading.Event()
        self.addCleanup(gate.set)
        self.before_first_read("d/4.bin", lambda: (arrived.set(), gate.wait()))
        fetches = [host.start("fetch", source, "-o", host.got, *flags)]
        wait_until(origin.is_holding if kind == LINK else arrived.is_set, "the download stalls", *fetches)
        fetches += [host.start("fetch", source, "-o", host.got, *flags) for _ in range(count - 1)]
        for each in fetches[1:]:
            each.wait_line(each.err, lambda line: "waiting for another process" in line)
        return fetches, origin, origin.release if kind == LINK else gate.set

    @cases(*((kind, agent, flags) for kind in (URL, LINK) for agent in (False, True) for flags in ((), ("--update",), ("--overwrite",))),
           (URL, True, NONE))
    def test_all_succeed_with_one_download(self, kind, agent, flags):
        host = self.host(agent)
        if flags in (("--update",), ("--overwrite",)):
            self.random_file(host.got / "d/0.bin", 10)
        fetches, origin, release = self.start_held(host, kind, flags, 3)
        release()
        self.assertEqual([each.wait() for each in fetches], [OK] * 3, [each.error_text() for each in fetches])
        self.assert_has(host.got, self.files)
        self.assertLess(origin.sent, 1.05 * self.total())

    def test_waiters_succeed_although_the_bucket_has_changed(self):
        host = self.host(agent=True)
        fetches, _, release = self.start_held(host, URL, (), 2)
        listed = dict(self.files)
        self.put("new", b"x")
        release()
        self.assertEqual([each.wait() for each in fetches], [OK] * 2, [each.error_text() for each in fetches])
        self.assert_has(host.got, listed)

    @cases((URL, False), (LINK, True))
    def test_a_waiter_takes_over_and_another_source_does_not_wait(self, kind, agent):
        host = self.host(agent)
        host.got.mkdir()
        (first, *others), origin, release = self.start_held(host, kind, ("--update",), 3)
        self.s3.files["other/file"] = b"other"
        self.assert_refused(host.start("fetch", "s3://bucket/other/", "-o", host.got, "--update"), (EXISTS, "being fetched by another process"))
        first.stop(signal.SIGKILL)
        release()
        self.assertEqual([each.wait() for each in others], [OK] * 2, [each.error_text() for each in others])
        self.assert_has(host.got, self.files)
        self.assertLess(origin.sent, 1.7 * self.total())


class SmallDisks(Sources):
    def test_deleting_from_the_only_copy_frees_space_although_a_peer_has_read_it(self):
        self.start_cluster(key=True)
        host, peer = self.host_on_disk(7 * MIB).start_agent(*self.network_flags, "--min-free", 0), self.host(agent=True)
        for step in range(3):
            self.put(f"step{step}", os.urandom(3 * MIB))
            self.sync(host, "--update", "--delete-before", *NONE)
            self.sync(peer, reads=0)
            self.drop(f"step{step}")

    def test_a_sync_beside_a_producer_ends_although_it_skips_the_store(self):
        host = self.host_on_disk(7 * MIB)
        self.put("large", os.urandom(2 * MIB))
        self.sync(host)
        self.put("large", os.urandom(2 * MIB))
        self.on_read["large"] = lambda _: self.put("large", os.urandom(2 * MIB))
        host.start_agent().start("fetch", PREFIX, "-o", host.got, "--update").wait()
        self.assertLess(self.listings, 15)

    @cases((URL,), (LINK,))
    def test_an_update_through_an_agent_needs_its_space_only_once(self, kind):
        host = self.host_on_disk(7 * MIB)
        self.put("large", os.urandom(2 * MIB))
        self.sync(host, source=self.serve(kind)[1])
        self.put("large", os.urandom(2 * MIB))
        origin, source = self.serve(kind)
        self.sync(host.start_agent(), "--update", source=source)
        self.assertLess(origin.sent, 2 * MIB + 3 * CHUNK)
        self.assertTrue(all(path.stat().st_nlink == 1 for path in files_in(host.got)))


if __name__ == "__main__":
    unittest.main()
