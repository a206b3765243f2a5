"""p2p mount: a content as a folder, read by real programs."""

import ctypes
import mmap
import os
import random
import signal
import socket
import sqlite3
import subprocess
import sys
import time
import unittest

from tests.kit.fuse import what_is_missing
from tests.kit.harness import EXISTS, INTERRUPTED, OK, UNREACHABLE, USAGE, EndToEnd
from tests.kit.ports import reserved_address
from tests.kit.waiting import DEADLINE

BLOCK = 4096
CLONE_NEWNS = 0x00020000


def setUpModule():
    """Another test's new mount namespace would copy a mount, and so keep its process running after `umount`."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0:
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)


def read_some(path, offset=0):
    with open(path, "rb", buffering=0) as file:
        return os.pread(file.fileno(), BLOCK, offset)


@unittest.skipIf(what_is_missing(), what_is_missing())
class Mount(EndToEnd):
    def setUp(self):
        super().setUp()
        self.env["XDG_CACHE_HOME"] = str(self.folder / "cache")
        self.at = self.folder / "at"

    def mount(self, link, *flags):
        process = self.start("mount", link, self.at, "--listen", "127.0.0.1:0", *flags)
        # What a failed test leaves would hold its folder.
        self.addCleanup(subprocess.run, ["umount", "-l", self.at], capture_output=True)
        process.wait_line(process.err, lambda line: "is mounted at" in line)
        return process

    def unmount(self, process):
        self.assertEqual(self.run_p2p("umount", self.at).process.returncode, OK)
        self.assertEqual(process.wait(), OK, process.error_text())

    def run_program(self, *command):
        done = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE, env=self.env, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def test_a_folder_is_there_at_once_and_whole(self):
        source = self.folder / "source"
        self.random_file("source/deep/down/big", 3_000_000)
        self.random_file("source/empty", 0)
        self.random_file("source/program", 100).chmod(0o755)
        (source / "link").symlink_to("deep/down/big")
        _, link = self.seed(source)
        process = self.mount(link)
        self.assert_same(source, self.at)
        with self.assertRaises(OSError):
            (self.at / "new").write_text("")
        self.unmount(process)
        self.assertEqual(list(self.at.iterdir()), [])

    def test_every_way_to_end_it_is_clean(self):
        _, link = self.seed(self.random_file("file", 100_000))
        for end in (lambda process: process.process.send_signal(signal.SIGINT),
                    lambda process: process.process.send_signal(signal.SIGTERM),
                    lambda _: self.run_program("fusermount3", "-u", self.at)):
            process = self.mount(link)
            self.assertEqual(len(read_some(self.at / "file")), BLOCK)
            end(process)
            self.assertEqual(process.wait(), OK, process.error_text())
            self.assertFalse(os.path.ismount(self.at))

    def test_programs_read_while_a_peer_dies(self):
        source = self.folder / "source"
        repository = source / "repository"
        for i in range(20):
            self.random_file(f"source/repository/{i}", 50_000)
        git = ["git", "-c", "user.name=a", "-c", "user.email=a@a.example", "-C"]
        self.run_program(*git, repository, "init", "-q")
        self.run_program(*git, repository, "add", ".")
        self.run_program(*git, repository, "commit", "-qm", "All")
        with sqlite3.connect(source / "table") as table:
            table.execute("create table words (number integer primary key, word text)")
            table.executemany("insert into words values (?, ?)", ((i, str(i) * 20) for i in range(50_000)))
        table.close()
        big = self.random_file("source/big", 5_000_000)
        first, link = self.seed(source)
        self.seed(source, "--link", link)
        self.mount(link, "--on-demand")
        self.run_program("git", "-C", self.at / "repository", "log", "-1")
        # The other one is known by now, as the first has told of it.
        read_some(self.at / "big")
        first.stop(signal.SIGKILL)
        self.assertEqual(self.run_program("git", "-C", self.at / "repository", "status", "--porcelain"), "")
        counted = "import sqlite3, sys; print(*sqlite3.connect(sys.argv[1]).execute('select max(number), count(*) from words').fetchone())"
        self.assertEqual(self.run_program(sys.executable, "-c", counted, self.at / "table").split(), ["49999", "50000"])
        with open(self.at / "big", "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapped:
            wanted = big.read_bytes()
            for offset in random.Random(1).sample(range(len(wanted) - 10), 50):
                self.assertEqual(mapped[offset:offset + 10], wanted[offset:offset + 10])
        self.run_program("tar", "-C", self.at, "-cf", self.folder / "all.tar", ".")
        (self.folder / "unpacked").mkdir()
        self.run_program("tar", "-C", self.folder / "unpacked", "-xf", self.folder / "all.tar")
        self.assert_same(source, self.folder / "unpacked")

    def test_on_demand_only_what_is_read_is_fetched(self):
        source = self.random_file("big", 20_000_000)
        _, link = self.seed(source)
        process = self.mount(link, "--on-demand")
        self.assertEqual(read_some(self.at / "big", 10_000_000), source.read_bytes()[10_000_000:][:BLOCK])
        kept = sum(path.stat().st_blocks * 512 for path in (self.folder / "cache").rglob("*") if path.is_file())
        self.assertLess(kept, 1_000_000)
        self.unmount(process)

    def test_what_was_verified_is_there_again_without_any_peer(self):
        source = self.folder / "source"
        read, unread = self.random_file("source/a", 1_000_000), self.random_file("source/z", 6_000_000)
        seeder, link = self.seed(source)
        process = self.mount(link, "--on-demand")
        self.assertTrue((self.at / "a").read_bytes() == read.read_bytes())
        self.unmount(process)
        seeder.stop(signal.SIGKILL)
        process = self.mount(link, "--stall-timeout", "1")
        self.assertTrue((self.at / "a").read_bytes() == read.read_bytes())
        self.assertEqual((self.at / "z").stat().st_size, unread.stat().st_size)
        with self.assertRaises(OSError):
            read_some(self.at / "z", 5_000_000)
        process.wait_line(process.err, lambda line: "read failed" in line)
        # It goes on as soon as somebody has it.
        self.seed(source, "--link", link, listen=link.split("/s=")[1].split("#")[0])
        deadline = time.monotonic() + DEADLINE
        while time.monotonic() < deadline:
            try:
                self.assertEqual(read_some(self.at / "z", 5_000_000), unread.read_bytes()[5_000_000:][:BLOCK])
                break
            except OSError:
                pass
        self.unmount(process)

    def test_who_waits_for_ever_can_be_killed(self):
        seeder, link = self.seed(self.random_file("big", 5_000_000))
        process = self.mount(link, "--on-demand", "--stall-timeout", "0")
        seeder.stop(signal.SIGKILL)
        reader = subprocess.Popen(["cat", self.at / "big"], stdout=subprocess.DEVNULL)
        self.addCleanup(reader.wait)
        self.addCleanup(reader.kill)
        with self.assertRaises(subprocess.TimeoutExpired):
            reader.wait(0.5)
        reader.kill()
        self.assertEqual(reader.wait(DEADLINE), -signal.SIGKILL)
        self.unmount(process)

    def test_what_a_killed_mount_leaves_is_cleared_away_by_the_next(self):
        source = self.random_file("file", 3_000_000)
        _, link = self.seed(source)
        process = self.mount(link)
        reader = subprocess.Popen(["tail", "-f", self.at / "file"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(reader.wait)
        self.addCleanup(reader.kill)
        self.assertEqual(len(read_some(self.at / "file")), BLOCK)
        process.stop(signal.SIGKILL)
        with self.assertRaises(OSError):  # and it does not hang
            os.statvfs(self.at)
        process = self.mount(link)
        self.assertIn("removed a stale mount", process.error_text())
        self.assertTrue((self.at / "file").read_bytes() == source.read_bytes())
        self.unmount(process)

    def test_a_service_is_ready_when_the_folder_is_there(self):
        _, link = self.seed(self.random_file("file", 1000))
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as told:
            told.bind(str(self.folder / "notify"))
            told.settimeout(DEADLINE)
            self.env["NOTIFY_SOCKET"] = str(self.folder / "notify")
            process = self.start("mount", link, self.at, "--listen", "127.0.0.1:0")
            self.addCleanup(subprocess.run, ["umount", "-l", self.at], capture_output=True)
            self.assertIn(b"READY=1", told.recv(1000))
            self.assertEqual(len((self.at / "file").read_bytes()), 1000)
            self.assertEqual(process.stop(), OK)
            self.assertIn(b"STOPPING=1", told.recv(1000))

    def test_it_goes_on_seeding(self):
        source = self.random_file("file", 1_000_000)
        _, tracker = self.tracker()
        seeder, link = self.seed(source, "--tracker", tracker)
        process = self.mount(link)
        process.wait_line(process.err, lambda line: "download complete" in line)
        seeder.stop(signal.SIGKILL)
        self.assert_fetched(self.fetch(link, self.folder / "fetched"), source, self.folder / "fetched")
        self.unmount(process)

    def test_mistakes_are_told(self):
        _, link = self.seed(self.random_file("file", 1000))
        process = self.mount(link)
        self.assertEqual(self.run_p2p("mount", link, self.at).process.returncode, EXISTS)
        self.unmount(process)
        self.assertEqual(self.run_p2p("umount", self.at).process.returncode, USAGE)
        self.random_file("full/file", 1)
        self.assertEqual(self.run_p2p("mount", link, self.folder / "full").process.returncode, EXISTS)

    def test_without_any_peer_there_is_nothing_to_mount(self):
        seeder, link = self.seed(self.random_file("file", 1000), listen=reserved_address())
        seeder.stop(signal.SIGKILL)
        self.assertEqual(self.run_p2p("mount", link, self.at, "--stall-timeout", "0.5").process.returncode, UNREACHABLE)
        process = self.start("mount", link, self.at)
        process.wait_line(process.err, lambda line: "looking for peers" in line)
        self.assertEqual(process.stop(signal.SIGINT), INTERRUPTED)


if __name__ == "__main__":
    unittest.main()
