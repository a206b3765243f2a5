"""Identical files cross the network once, and runs of zeros not at all."""

import os
import random
import shutil
import unittest

from tests.kit.harness import OK, Proxy
from tests.kit.hosts import Host, Hosts, needs_fuse
from tests.kit.waiting import wait_until

MB = 1_000_000


class Repeats(Hosts):
    def setUp(self):
        super().setUp()
        self.tree, self.out = self.folder / "tree", self.folder / "out"

    def linked_files(self, count):
        first = self.random_file("tree/00", MB)
        for number in range(1, count):
            os.link(first, self.tree / f"{number:02}")

    def small_files(self):
        """Returns the distinct bytes."""
        rng = random.Random(1)
        files = [rng.randbytes(rng.randrange(16_000)) for _ in range(300)] * 2
        rng.shuffle(files)
        self.tree.mkdir()
        for number, data in enumerate(files):
            (self.tree / f"{number:03}").write_bytes(data)
        return sum(map(len, files)) // 2

    def fetched(self, link, *arguments, host=None):
        process = (host or Host(self, "fetcher")).run("fetch", link, "-o", self.out, "--json", *arguments)
        return process.json_lines()[-1]

    def wire_bytes(self, source):
        proxy = Proxy()
        _, link = self.seed_behind(proxy, source)
        done = self.fetched(link)
        self.assertEqual(done["bytes_verified"], done["bytes_total"])
        return len(proxy.recorded)

    def test_hard_links(self):
        self.linked_files(20)
        self.assertLess(self.wire_bytes(self.tree), 1.1 * MB)
        self.assert_same(self.tree, self.out)

    def test_small_files_of_which_half_are_duplicates(self):
        distinct = self.small_files()
        self.assertLess(self.wire_bytes(self.tree), 1.1 * distinct)
        self.assert_same(self.tree, self.out)

    def test_zeros_between_scattered_extents(self):
        image = self.random_file("image", 0)
        with image.open("r+b") as file:
            for number in range(256):
                file.seek(number * 200_003)
                file.write(os.urandom(8192))
        self.assertLess(self.wire_bytes(image), 1.1 * 256 * 8192)
        self.assertTrue(self.out.read_bytes() == image.read_bytes())

    def test_agents_after_the_publisher_has_gone(self):
        distinct = self.small_files()
        self.start_cluster(key=True)
        seeder, link = self.seed(self.tree, *self.network_flags)
        for name in ("first", "second"):
            host = Host(self, name).start_agent(*self.network_flags)
            done = self.fetched(link, host=host)
            self.assertLess(done["bytes_fetched"], 1.1 * distinct)
            self.assertEqual(done["bytes_fetched"] + done["bytes_repeated"], done["bytes_total"])
            self.assert_same(self.tree, self.out)
            shutil.rmtree(self.out)
            if name == "first":
                self.assertEqual(seeder.stop(), OK)

    def test_a_part_without_the_first_copy(self):
        self.linked_files(12)
        _, link = self.seed(self.tree)
        for host in (None, Host(self, "with-agent").start_agent()):
            self.assertLess(self.fetched(link, "--only", "0[4-9]", host=host)["bytes_fetched"], 1.3 * MB)
            self.assertEqual([path.read_bytes() == (self.tree / "00").read_bytes() for path in self.out.glob("0*")], [True] * 6)
            shutil.rmtree(self.out)

    def test_an_interrupted_fetch_resumes(self):
        distinct = self.small_files()
        relay, link = self.serve_link(self.tree, hold_at=distinct // 2)
        host = Host(self, "fetcher")
        first = host.start("fetch", link, "-o", self.out)
        wait_until(relay.is_holding, "half has been sent", first)
        first.stop()
        relay.release()
        self.assertGreater(self.fetched(link, host=host)["bytes_reused"], 0)
        self.assertLess(relay.sent, 1.4 * distinct)  # with the chunks that were in flight
        self.assert_same(self.tree, self.out)

    @needs_fuse
    def test_a_mount_reads_a_later_copy_first_and_composes_only_what_is_read(self):
        self.linked_files(30)
        relay, link = self.serve_link(self.tree)
        host, data = Host(self, "host").start_agent(), (self.tree / "00").read_bytes()
        host.mount(link, self.out, "--on-demand")
        for name in ("29", "00", "10", "20"):
            self.assertTrue((self.out / name).read_bytes() == data)
        self.assertLess(sum(path.stat().st_blocks * 512 for path in host.store.rglob("*")), 20 * MB)
        self.assert_same(self.tree, self.out)
        self.assertLess(relay.sent, 10 * MB)

    def test_new_copies_beside_an_older_version(self):
        shutil.copy(self.random_file("tree/kept", MB + 1), self.random_file("old/kept", 0))
        self.linked_files(6)
        _, link = self.seed(self.tree)
        self.assertLess(self.fetched(link, "--from", self.folder / "old")["bytes_fetched"], 1.6 * MB)  # 2 MB without reuse
        self.assert_same(self.tree, self.out)

    def test_an_update_copies_a_file_that_the_target_has(self):
        self.linked_files(6)
        shutil.copy(self.tree / "00", self.random_file("out/00", 0))
        _, link = self.seed(self.tree)
        # The target serves as an older version, in which the groups of segments at a file's ends are not found.
        self.assertLess(self.fetched(link, "--update")["bytes_fetched"], MB)
        self.assert_same(self.tree, self.out)

    def test_files_that_only_seem_identical_are_fetched_where_they_differ(self):
        data = bytearray(self.random_file("tree/a", 2 * MB).read_bytes())
        for offset in (5000, MB + 5000):  # outside the seeder's samples; in a partial chunk and in a whole one
            data[offset] ^= 1
        (self.tree / "b").write_bytes(data)
        _, link = self.seed(self.tree)
        self.assertLess(self.fetched(link)["bytes_fetched"], 2.2 * MB)
        self.assert_same(self.tree, self.out)


if __name__ == "__main__":
    unittest.main()
