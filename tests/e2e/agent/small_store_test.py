"""A content that fits its target arrives through the agent, although the store is too small for it."""

import os
import signal
import unittest

from tests.e2e.agent.own_target_test import LINK, URL, Sources
from tests.e2e.object_stores.live_objects_test import cases
from tests.e2e.object_stores.sync_test import OBJECT, stored_bytes
from tests.e2e.upgrade.released_test import OLD, WithLastRelease
from tests.kit.harness import DISK_FULL, LIMIT, OK
from tests.kit.hosts import IN_FLIGHT, MIB, SAMPLE_STEP, http_get, needs_fuse, samples, wait_release
from tests.kit.ports import reserved_address
from tests.kit.waiting import wait_until

DISK, MAX_SIZE = "disk", "max_size"
NOTICE = "goes only to the target"
UNUSED_BYTES = 1000
FIRST, REST = ("--only", "[0-3].bin"), ("--only", "*.bin")


class SmallStore(Sources):
    """Only the agents have the cluster key, so a command cannot get anything from peers by itself."""

    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)

    def small_host(self, limit=MAX_SIZE):
        """Its store has room for one object, and an unused content."""
        host = self.host_on_disk(MIB // 2) if limit == DISK else self.host()
        host.got, host.metrics = host.folder / "got", reserved_address()
        host.start_agent(*self.network_flags, "--metrics", host.metrics, "--min-free", 0, *["--max-size", "512KiB"] * (limit == MAX_SIZE))
        self.s3.files["unused"] = os.urandom(UNUSED_BYTES)
        host.run("fetch", "s3://bucket/unused", "--store-only")
        return host

    def assert_skipped(self, host, process):
        self.assertIn(NOTICE, process.error_text())
        self.assertNotRegex(process.error_text(), "without the agent|warn")
        self.assertEqual(stored_bytes(host), UNUSED_BYTES)
        self.assertIn(b'p2p_agent_fetches_total{outcome="failed"} 0', http_get(host.metrics, "/metrics")[1])

    def objects(self, count):
        return {name: self.files[name] for name in (f"d/{number}.bin" for number in range(count))}


class Fetches(SmallStore):
    @cases((URL, DISK), (URL, MAX_SIZE), (LINK, DISK), (LINK, MAX_SIZE))
    def test_the_content_comes_from_peers_and_is_served(self, kind, limit):
        first, second, (origin, source) = self.small_host(limit), self.small_host(limit), self.serve(kind)
        for host in (first, second):
            self.assert_skipped(host, host.run("fetch", source, "-o", host.got))
            self.assert_has(host.got, self.files)
            if kind == LINK:
                self.stop_seeder()
        self.assertLess(origin.sent, 1.1 * self.total())

    @cases((URL, DISK), (LINK, DISK), (LINK, MAX_SIZE))
    def test_a_selection_is_fetched_and_updated(self, kind, limit):
        host, (origin, source) = self.small_host(limit), self.serve(kind)
        self.assert_skipped(host, host.run("fetch", source, "-o", host.got, *FIRST))
        self.assert_has(host.got, self.objects(4))
        self.assertLess(origin.sent, 4.6 * OBJECT)

        for number in range(3):
            self.put(f"d/{number}.bin")
        self.assert_skipped(host, host.run("fetch", self.serve(kind)[1], "-o", host.got, *FIRST, "--update"))
        self.assert_has(host.got, self.objects(4))

    def test_selections_add_up(self):
        host, (origin, link) = self.small_host(), self.serve(LINK)
        self.assertNotIn(NOTICE, host.run("fetch", link, "-o", host.got, "--only", "0.bin").error_text())
        for flags, count in ((FIRST, 4), (REST, 6)):
            self.assert_skipped(host, host.run("fetch", link, "-o", host.got, *flags))
            self.assert_has(host.got, self.objects(count))
        host.run("fetch", link, "-o", host.got, *REST, "--copy", "none")
        self.assertLess(origin.sent, 7.2 * OBJECT)
        wait_until(lambda: "model" not in host.listed(), "the entry is gone")
        host.run("verify", link, host.got)

    def test_concurrent_fetches_all_finish(self):
        host, (_, link) = self.small_host(), self.serve(LINK)
        wanted = [(FIRST, self.objects(4)), (REST, self.objects(6)), (("--only", "0.bin"), self.objects(1)), ((), self.files), ((), self.files)]
        fetches = [host.start("fetch", link, "-o", f"got{number}", "--down-limit", "2MB/s", *flags) for number, (flags, _) in enumerate(wanted)]
        for number, fetch in enumerate(fetches):
            self.assertEqual(fetch.wait(), OK)
            self.assert_has(self.folder / f"got{number}", wanted[number][1])

    @needs_fuse
    def test_an_on_demand_mount_of_the_content_goes_on(self):
        host, (_, link) = self.small_host(), self.serve(LINK)
        host.mount(link, at := self.folder / "mounted", "--on-demand")
        for name, flags, wanted in (("d/4.bin", FIRST, self.objects(4)), ("d/5.bin", (), self.files)):
            fetch = host.start("fetch", link, "-o", host.got, "--down-limit", "1MB/s", *flags)
            fetch.wait_line(fetch.err, lambda line: NOTICE in line)
            self.assertEqual((at / name).read_bytes(), self.files[name])
            self.assertEqual(fetch.wait(), OK)
            self.assert_has(host.got, wanted)

    def test_an_interrupted_selection_resumes(self):
        host, (origin, link) = self.small_host(), self.serve(LINK, hold_at=MIB)
        wanted = samples(self.write_files())
        fetch = host.start("fetch", link, "-o", host.got, *REST)
        wait_until(lambda: len(wanted & samples(host.folder)) * SAMPLE_STEP >= MIB - IN_FLIGHT, "half has arrived", fetch)
        fetch.stop(signal.SIGKILL)
        origin.release()
        done = host.run("fetch", link, "-o", host.got, *REST, "--json").json_lines()[-1]
        self.assert_has(host.got, self.objects(6))
        self.assertGreater(done["bytes_reused"], MIB // 2)

    def test_the_stores_disk_fills_during_the_download(self):
        self.put("large", os.urandom(17 * MIB))  # enough to be copied during the download
        host, (origin, link) = self.host_on_disk(32 * MIB).start_agent(*self.network_flags), self.serve(LINK, hold_at=MIB)
        fetch = host.start("fetch", link, "-o", "got")
        wait_until(lambda: origin.sent >= MIB, "the download has begun", fetch)
        (host.store.parent / "log").write_bytes(bytes(24 * MIB))
        origin.release()
        self.assertEqual(fetch.wait(), OK)
        self.assertIn(NOTICE, fetch.error_text())
        self.assert_has(self.folder / "got", self.files)

    @cases((DISK, DISK_FULL), (MAX_SIZE, LIMIT))
    def test_a_request_for_a_stored_copy_fails(self, limit, code):
        host, (_, link) = self.small_host(limit), self.serve(LINK)
        for command in (("fetch", link, "--store-only"), ("fetch", link, "-o", host.got, "--pin"), ("deploy", "app", "release", link, "--pin")):
            self.assert_refused(host.start(*command), (code, "no space"))
        self.assertEqual(stored_bytes(host), UNUSED_BYTES)
        self.sync(host, "--overwrite", source=link)

    def test_a_target_that_is_too_small_too_is_named(self):
        host, (_, link) = self.small_host(DISK), self.serve(LINK)
        self.assert_refused(host.start("fetch", link, "-o", host.store.parent / "got"), (DISK_FULL, "no space for .*disk/got"))
        self.assertEqual(stored_bytes(host), UNUSED_BYTES)


class Releases(SmallStore):
    @cases((DISK,), (MAX_SIZE,))
    def test_deploy_goes_on_without_a_pin(self, limit):
        host = self.small_host(limit)
        for flags in ((), (), (), FIRST):
            self.put("d/0.bin")
            self.assert_skipped(host, host.run("deploy", host.got, "release", self.serve(LINK)[1], "--keep", 2, *flags))
            self.assert_has((host.got / "current").resolve(), self.objects(4) if flags else self.files)
        self.assertFalse(any(entry["pinned"] for entry in host.run("list", "--json").json_lines()))

    def test_a_follower_serves_its_releases_from_their_folders(self):
        host, follower = self.small_host(), None
        for number in (1, 2):
            self.put("d/0.bin")
            _, name = self.serve_name(self.write_files())
            follower = follower or host.follow(name, host.got)
            wait_release(follower, number)
            follower.wait_line(follower.err, lambda line: f"serving release {number}" in line)
            self.stop_seeder()
        self.sync(self.host(agent=True), source=name)
        self.assert_skipped(host, follower)


class BesideLastRelease(WithLastRelease):
    def test_a_released_agent_takes_parts_and_whole_contents(self):
        self.start_cluster(key=True)
        _, link = self.serve_link(source := self.random_folder("data", MIB))
        with self.by(OLD):
            self.host.start_agent(*self.network_flags, "--max-size", "512KiB")
        self.assertIn(NOTICE, self.host.run("fetch", link, "-o", "part", "--only", "a.bin").error_text())
        self.assert_same(source / "a.bin", self.folder / "part/a.bin")
        self.assertIn(NOTICE, self.host.run("fetch", link, "-o", self.got).error_text())
        self.assert_files(source, self.got)


if __name__ == "__main__":
    unittest.main()
