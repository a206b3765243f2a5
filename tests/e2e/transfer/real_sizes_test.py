"""What large contents rely on, shown with small ones."""

import os
import shutil
import subprocess
import tempfile
import threading
import time
import unittest
from unittest import mock

from tests.e2e.cp.cp_test import Copies
from tests.e2e.object_stores.sync_test import PREFIX, Synced
from tests.e2e.support.builds import Builds
from tests.kit.harness import BINARY, LIMIT, OK
from tests.kit.hosts import Hosts
from tests.kit.waiting import wait_until

SETTLE_SECONDS = 2.2  # p2p trusts no stamp of a younger file


class SystemCalls(Copies):
    def setUp(self):
        super().setUp()
        if not shutil.which("strace") or subprocess.run(["strace", "-o", os.devnull, "true"]).returncode:
            self.skipTest("needs strace")
        self.trace = self.folder / "trace"
        self.env |= {"XDG_STATE_HOME": str(self.folder / "state"), "ASAN_OPTIONS": "detect_leaks=0"}

    def update(self):
        """Returns how many of the dataset's files the host has opened."""
        self.cp("model", "a:", "--update")
        self.assert_same(self.source, self.hosts / "a/model")
        return sum(f'{number:03}.jpg"' in self.trace.read_text() for number in range(300))

    def test_a_reported_hole_in_a_file_with_all_its_blocks_is_read(self):
        source = self.random_file("dense", 1_000_000)
        faulty = Builds.launcher(self, "faulty", "strace", "-Dfo", str(self.trace), "-P", str(source), "-e", "inject=lseek:error=ENXIO", BINARY)
        link = self.start("seed", source, "--no-agent", "--listen", "127.0.0.1:0", binary=faulty).first_line()
        self.assertEqual(self.run_p2p("fetch", link, "-o", "got").wait(), OK)
        self.assert_same(source, self.folder / "got")
        self.assertRegex(self.trace.read_text(), "ENXIO.*INJECTED")

    def test_a_host_reads_only_what_has_changed_although_all_chunks_move(self):
        files = [self.random_file(f"model/set/{number:03}.jpg", 10_000) for number in range(300)]
        time.sleep(SETTLE_SECONDS)
        self.cp("model", "a:")
        time.sleep(SETTLE_SECONDS)
        self.login("a", f"ENTER='strace -f -e trace=openat,openat2 -o {self.trace}'")

        self.random_file("model/added", 5)
        self.assertIn(self.update(), range(1, 20))

        for file in (files[100], self.hosts / "a/model/set/200.jpg"):
            before = file.stat()
            file.write_bytes(os.urandom(before.st_size))
            os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
        self.random_file("model/added", 6)
        self.assertIn(self.update(), range(1, 60))

    def test_a_few_files_and_their_folders_are_synced_singly(self):
        _, link = self.seed(self.source)
        done = subprocess.run(["strace", "-fy", "-e", "trace=fsync,syncfs,sync", "-o", self.trace, BINARY, "fetch", link, "-o", self.folder / "got"],
                              env=self.env, capture_output=True)
        self.assertEqual(done.returncode, OK, done.stderr)
        self.assertNotRegex(self.trace.read_text(), r" sync(fs)?\(")
        for path in ("/data/weights", "/data/sub/token", "/data/sub", "/data", self.folder):
            self.assertIn(f"{path}>", self.trace.read_text())


class Connections(Synced):
    def test_small_objects_get_their_connections_in_a_prefix_with_the_largest_chunks(self):
        class Huge(bytes):
            def __len__(self):
                return 9 << 30

        self.enterContext(mock.patch("tests.kit.object_stores.PAGE", 1000))
        self.s3.files.clear()
        for number in range(3000):
            self.put(f"{number:04}", b"x" * 1000)
        self.put("z", Huge())
        if shutil.disk_usage("/var/tmp").free < 2 * len(Huge()):
            self.skipTest("the target is sparse, but needs 18 GiB of free space")

        respond, waiting, enough = self.s3.respond, set(), threading.Event()

        def respond_slowly(request):
            waiting.add(request)
            if len(waiting) > 32:
                enough.set()
            time.sleep(0.2)
            waiting.remove(request)
            respond(request)
        self.s3.respond = respond_slowly

        target = self.enterContext(tempfile.TemporaryDirectory(dir="/var/tmp"))
        fetch = self.host().start("fetch", PREFIX, "-o", f"{target}/got", "--origin-connections", 64)
        self.addCleanup(fetch.close)
        wait_until(enough.is_set, "more than 32 requests are open", fetch)


class LargeManifest(Hosts):
    def test_a_large_manifest_is_refused_clearly_by_a_small_host(self):
        limited = ("unshare", "-m", "sh", "-ec", 'mount -t tmpfs none "$0"; echo 134217728 >"$0/memory.max"; exec "$@"', "/sys/fs/cgroup")
        if subprocess.run([*limited, "grep", "^0::", "/proc/self/cgroup"], capture_output=True).returncode:
            self.skipTest("cannot mount a tmpfs in place of cgroup v2")
        wanted = self.random_file("data/wanted", 100)
        (deep := wanted.parent.joinpath(*["d" * 250] * 14)).mkdir(parents=True)
        for number in range(20_000):  # 67 MiB of paths
            os.mknod(deep / str(number))
        _, link = self.seed(wanted.parent)
        got = self.folder / "got"
        fetch = ("fetch", link, "-o", got, "--only", "/wanted")

        small = self.start(*fetch, "--stall-timeout", "10s", binary=Builds.launcher(self, "limited", *limited, BINARY))
        self.assert_refused(small, (LIMIT, "memory limit here is 128 MiB"))

        self.assertEqual(self.run_p2p(*fetch).wait(), OK)
        self.assert_same(wanted, got / "wanted")


if __name__ == "__main__":
    unittest.main()
