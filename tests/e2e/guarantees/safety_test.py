"""p2p destroys nothing that it was not asked to replace: targets, copies out of the store, and the disk's free space."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import unittest

from tests.kit.harness import DISK_FULL, EXISTS, OK, USAGE, flip_bytes
from tests.kit.hosts import MIB, Host, Hosts, files_in, needs_fuse
from tests.kit.waiting import wait_until


class Cluster(Hosts):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.publisher.start_agent(*self.network_flags)
        self.host = Host(self, "host")

    def link_of(self, path):
        return self.publisher.run("seed", path).first_line()

    def stored(self):
        return next(self.host.store.glob("contents/*/data"))

    def mount_disk(self, *arguments):
        self.disk = self.folder / "disk"
        self.disk.mkdir()
        if subprocess.run(["mount", *arguments, self.disk], capture_output=True).returncode:
            self.skipTest(f"cannot mount a file system of type {arguments[1]}")
        self.addCleanup(subprocess.run, ["umount", "-l", self.disk], check=True)
        self.host.store = self.disk / "store"


class Targets(Cluster):
    def test_overwrite_keeps_symlinks_to_special_files(self):
        file = self.random_file("tree/image", 1000)
        sources = (self.link_of(file), self.link_of(file.parent), self.serve_url(file).url)
        os.mkfifo(self.folder / "fifo")
        with socket.socket(socket.AF_UNIX) as server:
            server.bind(str(self.folder / "socket"))
        links = {"image": "fifo", "chain": "image", "service": "socket", "inactive": "/dev/p2p-absent/volume", "stdout": "/proc/self/fd/1"}
        for name, end in links.items():
            (self.folder / name).symlink_to(end)
        cases = [(source, name) for source in sources for name in links] + [(sources[0], ".")]
        for flags in (self.network_flags, ()):
            if not flags:
                self.host.start_agent(*self.network_flags)
            for source, name in cases:
                with self.subTest(agent=not flags, source=source, target=name), open(self.folder / "redirected", "w") as out:
                    self.assert_refused(self.host.start("fetch", source, "-o", name, "--overwrite", *flags, stdout=out),
                                        (EXISTS, "is a symlink to a FIFO, socket or device"))
        self.assertEqual({name: os.readlink(self.folder / name) for name in links}, links)

    def test_overwrite_replaces_other_symlinks_and_keeps_their_files(self):
        source, old = self.random_file("new", 1000), self.random_file("old", 10)
        for name, end in (("plain", "old"), ("dangling", "missing"), ("loop", "loop")):
            (self.folder / name).symlink_to(end)
            self.publisher.run("fetch", self.link_of(source), "-o", name, "--overwrite")
            self.assert_same(source, self.folder / name)
        self.assertEqual(old.stat().st_size, 10)

    def test_the_agent_creates_parent_folders(self):
        agent = self.host.start("agent", "--store", "a/b/c/", "--socket", "d/e/sock")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        self.assertEqual((self.folder / "a/b/c").stat().st_mode & 0o777, 0o750)
        self.assertTrue((self.folder / "d/e/sock").is_socket())


class Copies(Cluster):
    def setUp(self):
        super().setUp()
        self.source = self.random_folder("model", 200_000)
        self.link = self.link_of(self.source)
        self.host.start_agent(*self.network_flags)

    def test_copies_and_releases_share_no_inode(self):
        self.host.run("fetch", self.link, "-o", "whole")
        self.host.run("fetch", self.link, "-o", "part", "--only", "b.bin")
        self.host.run("deploy", "app", "release", self.link)
        for copy in ("whole", "part", "app/current"):
            self.assertEqual({path.stat().st_nlink for path in files_in(self.folder / copy)}, {1})

    def test_a_linked_part_has_only_its_files(self):
        self.host.run("fetch", self.link, "--store-only")
        self.host.run("fetch", self.link, "-o", "part", "--only", "b.bin", "--copy", "link")
        self.assert_files(self.source, self.folder / "part", ["b.bin"])
        self.assertTrue((self.folder / "part/b.bin").samefile(self.stored() / "b.bin"))

    def test_a_new_download_can_be_linked(self):
        self.host.run("fetch", self.serve_url(self.source / "a.bin").url, "-o", "got", "--copy", "link")
        self.assertTrue((self.folder / "got").samefile(self.stored()))

    def test_checks_and_repairs_leave_a_linked_copy_alone(self):
        self.host.run("fetch", self.link, "-o", "mine", "--copy", "link")
        mine = self.folder / "mine/b.bin"
        mine.chmod(0o600)
        for name, data in (("checked", mine.read_bytes()), ("repaired", bytes(mine.stat().st_size))):
            mine.write_bytes(data)
            self.host.run("fetch", self.link, "-o", name)
            self.assert_files(self.source, self.folder / name)
            self.assertEqual((mine.read_bytes() == data, mine.stat().st_mode & 0o777), (True, 0o600))

    def test_bit_rot_does_not_reach_a_copy(self):
        for mode in ("auto", "copy", "link"):
            for only in ((), ("--only", "b.bin")):
                with self.subTest(mode=mode, only=only):
                    self.host.run("fetch", self.link, "--store-only")
                    (self.stored() / "b.bin").chmod(0o644)
                    flip_bytes(self.stored() / "b.bin", [0, 100_000])
                    got = self.folder / f"{mode}{len(only)}"
                    self.host.run("fetch", self.link, "-o", got, "--copy", mode, *only)
                    self.assert_files(self.source, got, only[1:])
        self.assertEqual(list(self.folder.glob(".*.p2p-partial")), [])

    def test_bit_rot_in_a_seeded_path_fails_and_leaves_nothing(self):
        flip_bytes(self.source / "b.bin", [5])
        self.assertNotEqual(self.publisher.start("fetch", self.link, "-o", "got", "--stall-timeout", "1").wait(), OK)
        self.assertEqual(list(self.folder.glob("*got*")), [])


class Reserve(Cluster):
    """The disk has 20 MiB, so the default reserve is 4 MiB."""

    def setUp(self):
        super().setUp()
        self.mount_disk("-t", "tmpfs", "-o", "size=20m", "none")

    def start_agent(self, *flags):
        (self.folder / "agent.toml").write_text("[agent]\n")
        self.host.start_agent("--config", "agent.toml", *flags, *self.network_flags)

    def store(self, names, mib, *flags):
        for name in names:
            self.host.run("fetch", self.link_of(self.random_file(name, mib * MIB)), "--store-only", *flags)

    def check_limits_until(self, text):
        self.host.agent.process.send_signal(signal.SIGHUP)  # saves the wait for the periodic check
        self.host.agent.wait_line(self.host.agent.err, lambda line: text in line)

    def wait_for_reserve(self):
        wait_until(lambda: shutil.disk_usage(self.disk).free >= 4 * MIB, "the reserve is free")

    def test_fetches_and_other_data_evict_the_oldest_unpinned_contents(self):
        self.start_agent()
        self.store("p", 3, "--pin")
        self.store("abcde", 3)
        self.assertEqual(set(self.host.listed()), set("pbcde"))
        self.random_file("disk/other", 2 * MIB)
        self.check_limits_until("evicting b")
        self.wait_for_reserve()
        self.assertEqual(set(self.host.listed()), set("pcde"))
        self.assertRegex(self.host.agent.error_text(), "evicting b .* to keep 4.00 MiB of the disk free")

    def test_a_fetch_onto_an_existing_folder_evicts_nothing(self):
        self.start_agent()
        self.store("a", 12)
        link = self.link_of(self.random_folder("large", 2 * MIB))
        self.assert_refused(self.host.start("fetch", link, "-o", self.random_folder("taken", 1)), (EXISTS, "already exists"))
        wait_until(lambda: set(self.host.listed()) == {"a"}, "the store is as it was")

    def test_the_reserve_can_be_changed(self):
        self.assert_refused(self.host.start("agent", "--min-free", "20"), (USAGE, "50GiB or 20%"))
        self.host.env["P2P_MIN_FREE"] = "0"
        self.start_agent()
        self.store("abc", 6)
        self.assertEqual(set(self.host.listed()), set("abc"))
        (self.folder / "agent.toml").write_text('[agent]\nmin-free = "10MiB"\n')
        self.check_limits_until("evicting b")
        self.assertEqual(set(self.host.listed()), {"c"})

    def store_before_the_reserve(self, names, mib):
        self.host.env["P2P_MIN_FREE"] = "0"
        self.start_agent()
        self.store(names, mib)
        self.host.agent.stop()
        for record in self.host.store.glob("contents/*/holding"):
            record.write_text(json.dumps({key: value for key, value in json.loads(record.read_text()).items() if key != "reserve"}))
        del self.host.env["P2P_MIN_FREE"]

    def test_an_upgrade_evicts_nothing_but_new_contents_replace_old_ones(self):
        self.random_file("disk/other", 13 * MIB)
        self.store_before_the_reserve("abcde", 1)
        for _ in range(2):  # the second agent reads the records that the first has saved
            self.start_agent()
            self.check_limits_until("reloaded")
            self.host.agent.stop()
        self.start_agent()
        self.assertEqual(set(self.host.listed()), set("abcde"))
        self.store("fg", 1)
        self.assertEqual((len(self.host.listed()), set(self.host.listed()) - set("abcde")), (5, set("fg")))
        (self.folder / "agent.toml").write_text('[agent]\nmin-free = "20%"\n')
        self.check_limits_until("to keep 4.00 MiB")
        self.wait_for_reserve()

    def test_the_full_reserve_applies_once_the_old_entries_are_gone(self):
        self.random_file("disk/other", 16 * MIB)
        self.store_before_the_reserve("ab", 1)
        self.start_agent()
        self.store("cd", 1)
        self.check_limits_until("evicting c")  # or the periodic check has already evicted it
        self.assertEqual(re.findall(r"evicting (\w) ", self.host.agent.error_text()), list("abc"))
        wait_until(lambda: set(self.host.listed()) == {"d"}, "only the newest entry is left")

    def test_old_entries_on_a_disk_that_has_its_reserve_are_like_others(self):
        self.store_before_the_reserve("abcde", 3)
        self.start_agent()
        self.random_file("disk/other", 3 * MIB)
        self.check_limits_until("to keep 4.00 MiB")
        self.wait_for_reserve()

    def test_the_newest_content_stays_on_a_disk_that_is_always_too_full(self):
        self.random_file("disk/other", 17 * MIB)
        self.start_agent()
        self.store("ab", 1)
        self.check_limits_until("short of its reserve")
        self.assertEqual(set(self.host.listed()), {"b"})

    def test_the_agent_evicts_for_a_copy_on_its_disk(self):
        self.start_agent()
        self.store("ab", 7)
        self.host.run("fetch", "b", "-o", "elsewhere")
        self.assertEqual(set(self.host.listed()), set("ab"))
        self.host.run("fetch", "b", "-o", "disk/got")
        self.assertEqual((self.disk / "got").stat().st_nlink, 1)
        self.assertEqual(set(self.host.listed()), {"b"})

    def test_a_content_that_fits_only_once_is_linked_only_once(self):
        self.start_agent()
        self.store("a", 18)
        self.assert_refused(self.host.start("fetch", "a", "-o", "disk/first", "--copy", "copy"), (DISK_FULL, "no space"))
        self.assertIn("no space for a second copy", self.host.run("fetch", "a", "-o", "disk/first").error_text())
        self.assert_refused(self.host.start("fetch", "a", "-o", "disk/second"), (DISK_FULL, "no space"))
        self.assert_same(self.folder / "a", self.disk / "first")
        self.assertEqual(sorted(os.listdir(self.disk)), ["first", "store"])

    @needs_fuse
    def test_mount_caches_keep_the_reserve(self):
        for name in "abc":
            link = self.link_of(self.random_file(f"{name}/file", 6 * MIB).parent)
            mount = self.host.mount(link, self.folder / "at", "--cache", "disk/deep/cache", *self.network_flags)
            mount.wait_line(mount.err, lambda line: "download complete" in line)
            self.assertEqual(mount.stop(), OK)
            self.assertEqual(mount.error_text().count("of the disk free (--min-free)"), int(name == "c"))
        self.wait_for_reserve()

    @needs_fuse
    def test_an_on_demand_mount_gives_the_reserve_back(self):
        self.start_agent("--min-free", "50%")
        source = self.random_file("a/file", 40 * MIB)
        self.host.mount(self.link_of(source.parent), self.folder / "at", "--on-demand")
        with open(self.folder / "at/file", "rb") as file:
            head = file.read(14 * MIB)
            self.check_limits_until("evicting chunks of an on-demand mount")
            self.assertTrue(head + file.read(4 * MIB) == source.read_bytes()[:18 * MIB])


if __name__ == "__main__":
    unittest.main()
