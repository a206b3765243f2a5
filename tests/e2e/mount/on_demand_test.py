"""Mounts of a bucket that fetch each object when it is read, and what all mounts of a bucket share."""

import concurrent.futures
import contextlib
import errno
import io
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import threading
import unittest
import unittest.mock
import zlib

from tests.e2e.mount.mount_test import BLOCK, read_some, setUpModule  # noqa: F401
from tests.e2e.object_stores.object_store_test import ObjectStore
from tests.kit import object_stores
from tests.kit.harness import BINARY, CORRUPT, EXISTS, OK, UNREACHABLE, USAGE
from tests.kit.hosts import MIB, files_in, needs_fuse, wait_mounted
from tests.kit.ports import reserved_address
from tests.kit.waiting import DEADLINE, wait_until

PREFIX = "s3://bucket/set/"
SHARD = MIB // 4
LARGE = 33 * MIB  # above kMaxCheckedFirstBytes
MAX_OPEN_OBJECTS = 128
WORKER = """
import mmap, pathlib, sys, tarfile, zlib
for path in map(pathlib.Path, sys.argv[1:]):
    with tarfile.open(path) as archive, open(path, "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapped:
        print(zlib.crc32(mapped))
        assert all(member.name == str(zlib.crc32(archive.extractfile(member).read())) for member in archive)
"""


class CountingS3(object_stores.S3):
    def __init__(self):
        super().__init__({})
        self.requests = []  # the names of objects
        self.etags = {}
        self.gate = threading.Lock()  # holds back all responses
        self.headers_of = lambda key: {"Server": "AmazonS3", "ETag": self.etags[key]}

    def respond(self, request):
        with self.gate:
            if "list-type" not in request.query:
                self.requests.append(request.decoded.rpartition("/")[2])
        super().respond(request)


@needs_fuse
class Mounts(ObjectStore):
    def setUp(self):
        super().setUp()
        self.s3, self.files, self.etag_of = self.own(CountingS3()), {}, object_stores.etag_of
        self.enterContext(unittest.mock.patch.object(object_stores, "etag_of", lambda _: ""))  # it would hash for each request
        for number in range(8):
            self.put(str(number), os.urandom(SHARD))

    def put(self, name, data):
        key = f"set/{name}"
        self.s3.etags[key], self.s3.times[key] = self.etag_of(data), self.s3.times.get(key, 1e9) + 1
        self.files[name] = self.s3.files[key] = data

    def caller(self, *flags, agent=True):
        host = self.host()
        if agent:
            host.start_agent("--min-free", "0", *self.network_flags, *flags)
        host.at = self.folder / f"at{self.count}"
        host.env |= {"AWS_ENDPOINT_URL": self.s3.url, "AWS_REGION": self.s3.REGION, **({} if agent else {"P2P_MIN_FREE": "0"})}
        return self.log_in(host, "ann")

    @staticmethod
    def mounted(host, flags=("--on-demand",)):
        host.mounting = host.mount(PREFIX, host.at, *flags)
        return host

    def assert_reads(self, host, names, files=None):
        for name in names:
            self.assertTrue((host.at / name).read_bytes() == (files or self.files)[name], name)

    def assert_fails(self, host, name, reason):
        with self.assertRaises(OSError) as caught:
            (host.at / name).read_bytes()
        self.assertEqual(caught.exception.errno, errno.EIO)
        host.mounting.wait_line(host.mounting.err, lambda line: PREFIX + name in line and reason in line)

    def assert_sent(self, count):
        """Apart from the single bytes of access checks."""
        self.assertAlmostEqual(self.s3.sent, count, delta=100)

    @staticmethod
    def wait_stored(host, count):
        wait_until(lambda: len(list(host.folder.glob("**/contents/*/index"))) >= count, "the stored objects")


class Reads(Mounts):
    def test_only_a_read_requests_an_object(self):
        self.put("deep/what?#+ %41", b"odd")
        self.put("empty", b"")
        for agent in (False, True):
            self.s3.requests.clear()
            host = self.mounted(self.caller(agent=agent))
            self.assertEqual({str(path.relative_to(host.at)): path.stat().st_size for path in files_in(host.at)},
                             {name: len(data) for name, data in self.files.items()})
            self.assertEqual(self.s3.requests, [])
            self.assert_reads(host, ["3", "deep/what?#+ %41", "empty"])
            self.assertEqual(self.s3.requests, ["3", "what?#+ %41"])
            self.assertEqual(host.mounting.stop(), OK)
        self.assert_nowhere(self.s3.secret_of("ann"), self.s3.token_of("ann"))

    def test_an_object_is_the_entry_of_its_key(self):
        host = self.mounted(self.caller())
        self.assert_reads(host, "3")
        host.run("fetch", PREFIX + "3", "--store-only")
        host.mount(PREFIX + "3", self.folder / "one", "--on-demand")
        self.assert_has(self.folder / "one", {"3": self.files["3"]})
        self.assertEqual([entry["name"] for entry in host.run("list", "--json").json_lines()], [PREFIX + "3"])
        self.assert_sent(SHARD)
        self.assert_refused(host.start_mount(PREFIX + "3", self.folder / "other", "--on-demand", "--sha256", "0" * 64), (USAGE, "--sha256"))

    def test_files_have_the_times_of_their_objects(self):
        self.put("deep/empty", b"")
        self.s3.times |= {f"set/{name}": 1.6e9 + number for number, name in enumerate(self.files)}
        for agent, flags in ((True, ["--on-demand"]), (True, ["--except", "1"]), (False, ["--on-demand"]), (False, [])):
            host = self.mounted(self.caller(agent=agent), flags)
            self.assertEqual({f"set/{path.relative_to(host.at)}": path.stat().st_mtime for path in files_in(host.at)},
                             {key: time for key, time in self.s3.times.items() if key[4:] not in flags})
            self.assertEqual((host.at / "deep").stat().st_mtime, max(self.s3.times.values()))

    def test_a_footer_costs_little_and_the_rest_follows_when_it_is_read(self):
        self.put("large", os.urandom(LARGE))
        host = self.mounted(self.caller())
        for offset in (0, LARGE - BLOCK):
            self.assertEqual(read_some(host.at / "large", offset), self.files["large"][offset:offset + BLOCK])
        wait_until(lambda: not host.listed()[PREFIX + "large"]["in_use"], "the release of the object")
        self.assertNotIn("failed", host.agent.error_text())
        self.assertLess(self.s3.sent, 5 * MIB)
        self.assert_reads(host, ["large"])
        self.wait_stored(host, 1)

    def test_a_column_costs_its_blocks_and_most_of_an_object_the_whole(self):
        self.put("large", os.urandom(LARGE))
        host = self.mounted(self.caller())
        with open(host.at / "large", "rb", buffering=0) as file:
            def read(offset, size):
                self.assertTrue(os.pread(file.fileno(), size, offset) == self.files["large"][offset:offset + size])

            read(LARGE - BLOCK, BLOCK)
            read(0, 3 * MIB)
            wait_until(lambda: not host.listed()[PREFIX + "large"]["in_use"], "the release of the object")
            self.assertLessEqual(self.s3.sent, 3 * 3 * 2 * MIB)
            for block in (13, 5, 11, 3, 9, 7):
                read(block * 2 * MIB, BLOCK)
        self.wait_stored(host, 1)

    def test_eight_processes_read_more_than_fits(self):
        for name in list(self.files):
            with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w") as archive:
                for data in (os.urandom(SHARD // 5) for _ in range(4)):
                    member = tarfile.TarInfo(str(zlib.crc32(data)))
                    member.size = len(data)
                    archive.addfile(member, io.BytesIO(data))
            self.put(name, packed.getvalue())
        host, names = self.mounted(self.caller("--max-size", "1MiB")), list(self.files)

        def work(first):
            order = names[first:] + names[:first]
            sums = subprocess.check_output([sys.executable, "-S", "-c", WORKER, *(host.at / name for name in order)], timeout=DEADLINE)
            self.assertEqual(list(map(int, sums.split())), [zlib.crc32(self.files[name]) for name in order])

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(work, range(8)))
        self.assertLessEqual(sum(entry["bytes"] for entry in host.listed().values()), MIB)

    def test_a_store_that_is_too_small_for_the_open_files_is_reported(self):
        names = ["first", "second"]
        for name in names:
            self.put(name, os.urandom(3 * SHARD))
        host = self.mounted(self.caller("--max-size", "1MiB"))
        self.s3.hold_at(0)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            reads = pool.map(lambda name: self.assert_reads(host, [name]), names)
            host.mounting.wait_line(host.mounting.err, lambda line: "raise --max-size" in line)
            self.s3.release()
            list(reads)

    def test_reads_beyond_the_limit_of_open_objects_wait(self):
        names = [f"small/{number}" for number in range(MAX_OPEN_OBJECTS + 5)]
        for name in names:
            self.put(name, name.encode())
        host = self.mounted(self.caller())
        self.s3.hold_at(0)
        with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
            reads = pool.map(lambda name: self.assert_reads(host, [name]), names)
            wait_until(lambda: len(host.listed()) >= MAX_OPEN_OBJECTS, "the requests")
            count = len(host.listed())
            self.s3.release()
            list(reads)
        self.assertEqual(count, MAX_OPEN_OBJECTS)

    def test_a_store_of_many_objects_stays_within_its_limit(self):
        """From kEntriesPerBatchedBlob entries on, it evicts for several objects at once."""
        names = [f"small/{number}" for number in range(140)]
        for name in names:
            self.put(name, os.urandom(MIB // 130))
        host = self.mounted(self.caller("--max-size", "1MiB"))
        self.assert_reads(host, names[:130])
        for name in names[130:]:
            self.assert_reads(host, [name])
            self.assertIn(len(host.listed()), (128, 129, 130))

    @unittest.skipUnless(os.geteuid() == 0, "a small disk needs root")
    def test_the_disk_keeps_its_reserve(self):
        for name in list(self.files):
            self.put(name, os.urandom(MIB))
        host = self.caller(agent=False)
        (disk := host.folder / "cache").mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=7M", "none", disk], check=True)
        self.addCleanup(subprocess.run, ["umount", "-l", disk], check=True)
        self.assert_has(self.mounted(host, ["--on-demand", "--min-free", "3MiB"]).at, self.files)
        wait_until(lambda: shutil.disk_usage(disk).free >= 3 * MIB, "the reserve")


class Failures(Mounts):
    def test_an_object_fails_only_its_own_reads(self):
        self.put("big", os.urandom(2 * MIB))
        self.put("large", bytes(range(256)) * (LARGE // 256))
        self.s3.denied["ann"] = {"set/0"}
        host = self.mounted(self.caller("--max-size", "1MiB"))
        self.put("1", os.urandom(SHARD))
        del self.s3.files["set/2"]
        self.s3.files["set/3"] = os.urandom(SHARD)
        for name, reason in {"big": "--max-size", "large": "--max-size", "0": "AccessDenied", "1": "changed", "2": "gone", "3": "checksum"}.items():
            self.assert_fails(host, name, reason)
        self.assert_reads(host, "4567")
        host.mounting.wait_line(host.mounting.err, lambda line: "2 objects do not fit" in line and PREFIX + "large" in line)
        self.assertNotRegex(host.mounting.error_text(), "--no-agent|--except")

    @unittest.skipUnless(os.geteuid() == 0 and shutil.which("setpriv"), "it takes a capability from root")
    def test_a_refused_mount_names_apparmor(self):
        host = self.caller(agent=False)
        refused = subprocess.run(["setpriv", "--bounding-set", "-sys_admin", BINARY, "mount", PREFIX, host.at, "--on-demand"],
                                 env=host.env, capture_output=True, text=True, timeout=DEADLINE)
        self.assertRegex(refused.stderr, "cannot mount at .*AppArmor")

    def test_wrong_bytes_of_a_large_object_end_the_mount(self):
        self.put("large", bytes(range(256)) * (LARGE // 256))
        self.s3.files["set/large"] = b"x" + self.files["large"][1:]
        host = self.mounted(self.caller())
        with self.assertRaises(OSError):
            (host.at / "large").read_bytes()
        self.assert_refused(host.mounting, (CORRUPT, "large.*checksum"))

    def test_a_reader_with_a_cached_footer_waits_for_the_check(self):
        self.put("large", bytes(range(256)) * (LARGE // 256))
        self.s3.files["set/large"] = self.files["large"][:MIB] + b"x" + self.files["large"][MIB + 1:]
        host, respond, checks = self.mounted(self.caller()), self.s3.respond, threading.Event()
        self.addCleanup(checks.set)
        self.s3.respond = lambda request: (request.command == "HEAD" and checks.wait(DEADLINE), respond(request))
        read_some(host.at / "large", LARGE - BLOCK)
        wait_until(lambda: not host.listed()[PREFIX + "large"]["in_use"], "the release of the object")

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            read = pool.submit((host.at / "large").read_bytes)
            wait_until(lambda: self.s3.sent >= LARGE, "the download")
            concurrent.futures.wait([read], timeout=1)
            checks.set()
            self.assertRaises(OSError, read.result)
        self.assert_refused(host.mounting, (CORRUPT, "large.*checksum"))

    def send_large(self, wrong_at=None):
        """The object's ETag stays that of its right bytes."""
        if "large" not in self.files:
            self.put("large", bytes(range(256)) * (LARGE // 256))
        right = self.files["large"]
        self.s3.files["set/large"] = right if wrong_at is None else right[:wrong_at] + b"x" + right[wrong_at + 1:]

    @staticmethod
    def evict_large(host):
        wait_until(lambda: not host.listed()[PREFIX + "large"]["in_use"], "the release of the object")
        host.run("rm", PREFIX + "large")

    def test_a_wrong_block_is_noticed_after_its_eviction(self):
        for restarts in (False, True):
            with self.subTest(restarts=restarts):
                self.send_large(wrong_at=LARGE - 1)
                host = self.mounted(self.caller())
                read_some(host.at / "large", LARGE - BLOCK)
                self.evict_large(host)
                self.send_large()
                if restarts:
                    host.agent.stop(signal.SIGKILL)
                    host.restart_agent()
                self.assertRaises(OSError, (host.at / "large").read_bytes)
                self.assert_refused(host.mounting, (CORRUPT, "large.*differ"))

    def test_a_reader_waits_for_the_check_after_a_restart_of_the_agent(self):
        self.send_large(wrong_at=MIB)
        host, respond, checks = self.mounted(self.caller()), self.s3.respond, threading.Event()
        self.addCleanup(checks.set)
        self.s3.respond = lambda request: (request.command == "HEAD" and checks.wait(DEADLINE), respond(request))
        with open(host.at / "large", "rb") as file, concurrent.futures.ThreadPoolExecutor(1) as pool:
            file.read(24 * MIB)
            host.agent.stop(signal.SIGKILL)
            host.restart_agent()
            rest = pool.submit(file.read)
            concurrent.futures.wait([rest], timeout=3)
            checks.set()
            self.assertRaises(OSError, rest.result)
        self.assert_refused(host.mounting, (CORRUPT, "large.*checksum"))

    def test_a_checked_object_is_downloaded_again_only_with_the_same_bytes(self):
        self.send_large()
        host = self.mounted(self.caller())
        self.assert_reads(host, ["large"])

        def evict_start(wrong_at):
            self.evict_large(host)
            self.send_large(wrong_at)
            with open(host.at / "large", "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 2 * MIB, os.POSIX_FADV_DONTNEED)

        evict_start(wrong_at=None)
        self.assert_reads(host, ["large"])
        self.assertLess(self.s3.sent, 1.5 * LARGE)
        evict_start(wrong_at=MIB)
        self.assertRaises(OSError, (host.at / "large").read_bytes)
        self.assert_refused(host.mounting, (CORRUPT, "large.*differ"))

    def test_a_refused_request_for_a_checksum_gets_a_warning(self):
        self.send_large()
        host, respond = self.mounted(self.caller()), self.s3.respond
        self.s3.respond = lambda request: request.reply(403) if request.command == "HEAD" else respond(request)
        self.assert_reads(host, ["large"])
        host.mounting.wait_line(host.mounting.err, lambda line: "cannot verify the checksum" in line)

    def test_the_listing_survives_restarts_of_the_agent(self):
        host, listed = self.mounted(self.caller()), dict(self.files)
        for name, how in (("0", signal.SIGKILL), ("1", signal.SIGTERM)):
            host.agent.stop(how)
            self.put(f"new{name}", b"new")
            self.put("7", os.urandom(SHARD))
            host.restart_agent()
            self.assert_reads(host, name)
        self.assertEqual(sorted(os.listdir(host.at)), sorted(listed))
        self.assert_fails(host, "7", "changed")

    def test_a_restart_before_the_first_chunk(self):
        for flags in ((), ("--on-demand",)):
            host, respond = self.caller(), self.s3.respond

            def withhold(request):
                is_read = "list-type" not in request.query and request.headers["Range"] != "bytes=0-0"
                return (self.s3.holding.set(), request.reply(503)) if is_read else respond(request)

            self.s3.holding.clear()
            with concurrent.futures.ThreadPoolExecutor(1) as pool:
                with unittest.mock.patch.object(self.s3, "respond", withhold):
                    read = pool.submit(self.assert_reads, self.mounted(host, flags), "0")
                    self.assertTrue(self.s3.holding.wait(DEADLINE))
                    host.agent.stop()
                self.put(f"new{self.count}", b"new")
                host.restart_agent()
                read.result()
            self.assertEqual(host.mounting.stop(), OK)

    def test_a_fallback_names_its_folder_and_the_flag(self):
        host = self.mounted(self.caller("--max-size", "1MiB"), ())
        self.assertRegex(host.mounting.error_text(), f"{host.folder}/cache/p2p/mounts.*--on-demand")
        self.assert_has(host.at, self.files)


class Logins(Mounts):
    def with_key_file(self, agent=True):
        host = self.caller(agent=agent)
        host.env = {name: value for name, value in host.env.items() if not name.endswith(("_KEY_ID", "_ACCESS_KEY", "_SESSION_TOKEN"))}
        host.env["AWS_SHARED_CREDENTIALS_FILE"] = str(self.folder / "credentials")
        self.s3.expired.clear()
        self.write_key("ann")
        return host

    def write_key(self, key_id):
        staged = self.folder / "staged"
        staged.write_text(f"[default]\naws_access_key_id = {key_id}\naws_secret_access_key = {self.s3.secret_of(key_id)}\n"
                          f"aws_session_token = {self.s3.token_of(key_id)}\n")
        staged.replace(self.folder / "credentials")

    def wait_readable(self, host, name):
        def is_readable():
            with contextlib.suppress(OSError):
                return (host.at / name).read_bytes() == self.files[name]

        wait_until(is_readable, f"a read of {name}", host.mounting)

    def test_a_rejected_key_is_tried_again(self):
        for agent in (False, True):
            host = self.mounted(self.with_key_file(agent))
            self.s3.expired.add("ann")
            self.assert_fails(host, "0", "ExpiredToken")
            self.s3.expired.clear()
            self.assert_reads(host, "1")
            self.wait_readable(host, "0")

    def test_a_rotated_key_is_read_again(self):
        refusal = self.s3._refusal
        for agent, status, code in ((False, 403, "SignatureDoesNotMatch"), (True, 403, "AccessDenied"), (False, 401, "Unauthorized")):
            host = self.mounted(self.with_key_file(agent))
            with unittest.mock.patch.object(self.s3, "_refusal", lambda request, key: (
                    (status, code) if "=ann/" in request.headers["Authorization"] else refusal(request, key))):
                self.assert_fails(host, "0", code)
                self.write_key("bob")
                self.assert_reads(host, "1")

    def test_the_agent_restarts_during_an_expired_login(self):
        host = self.mounted(self.with_key_file())
        self.assert_reads(host, "0")
        self.s3.expired.add("ann")
        host.agent.stop()
        host.restart_agent()
        self.assertRaises(OSError, (host.at / "1").read_bytes)
        self.s3.denied["bob"] = {"set/2"}
        self.write_key("bob")
        self.wait_readable(host, "1")
        self.assert_fails(host, "2", "AccessDenied")

    def test_a_background_download_outlives_its_key(self):
        for agent in (False, True):
            respond = self.s3.respond

            def expire_at_read(request):
                if "list-type" not in request.query and request.headers["Range"] != "bytes=0-0":
                    self.s3.expired.add("ann")
                respond(request)

            with unittest.mock.patch.object(self.s3, "respond", expire_at_read):
                host = self.mounted(self.with_key_file(agent), ())
                self.assertRaises(OSError, (host.at / "0").read_bytes)
                self.write_key("bob")
                self.wait_readable(host, "0")
                self.assert_has(host.at, self.files)

    def test_a_fetch_that_loses_its_agent_is_not_interrupted(self):
        host = self.caller()
        self.s3.hold_at(SHARD)
        fetch = host.start("fetch", PREFIX, "-o", host.got, "--update")
        wait_until(self.s3.holding.is_set, "the response stalls", fetch)
        host.agent.stop()
        self.assert_refused(fetch, (UNREACHABLE, "agent"))


class Sharing(Mounts):
    def test_hosts_share_objects_also_after_a_change(self):
        self.start_cluster(key=True)
        first, second, listed = self.mounted(self.caller()), self.mounted(self.caller()), dict(self.files)
        self.assert_reads(first, "012")
        self.wait_stored(first, 3)
        self.put("2", os.urandom(SHARD))
        self.assert_reads(second, "012", listed)
        self.assert_sent(3 * SHARD)

    def test_hosts_read_different_parts_of_a_large_object(self):
        self.start_cluster(key=True)
        self.put("large", os.urandom(LARGE))
        hosts = [self.mounted(self.caller()) for _ in range(2)]
        for host, offset in zip(hosts, (LARGE - BLOCK, 0)):
            self.assertEqual(read_some(host.at / "large", offset), self.files["large"][offset:offset + BLOCK])
        self.assertLess(self.s3.sent, 5 * MIB)

    def test_a_host_that_samples_an_object_does_not_hold_up_a_fetch(self):
        self.start_cluster(key=True)
        self.put("large", os.urandom(LARGE))
        first, second = self.mounted(self.caller()), self.caller()
        with open(first.at / "large", "rb", buffering=0) as file:
            def sample():
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                os.pread(file.fileno(), BLOCK, LARGE - BLOCK)

            sample()
            fetch = second.start("fetch", PREFIX + "large", "--store-only")
            wait_until(lambda: sample() or list(second.folder.glob("**/contents/*/index")), "the fetch")
        self.assertEqual(fetch.wait(), OK)
        self.assertNotIn("peers are not delivering", second.agent.error_text())
        self.assertEqual(list(first.folder.glob("**/contents/*/index")), [])

    def test_an_object_from_a_peer_costs_only_its_access_check(self):
        self.start_cluster(key=True)
        self.put("large", os.urandom(LARGE))
        uniform = ("--uniform-access", PREFIX)
        self.caller().run("fetch", PREFIX, "--store-only", "--pin")
        for flags, requests in (((), len(self.files)), (uniform, 1)):
            host = self.mounted(self.caller(*flags))
            self.s3.requests.clear()
            self.assert_reads(host, self.files)
            self.assertEqual(len(self.s3.requests), requests, self.s3.requests)
            self.assertEqual(host.mounting.stop(), OK)
            host.agent.stop()

    def test_a_tracker_that_is_down_gets_one_warning(self):
        self.tracker_flags = ("--tracker", reserved_address())
        host = self.caller()
        wait_until(lambda: "is failing" in host.agent.error_text(), "the agent's warning")
        self.assert_reads(self.mounted(host), self.files)
        self.assertEqual(host.mounting.stop(), OK)
        self.assertEqual(host.mounting.error_text().count(f"tracker {self.tracker_flags[1]} is failing"), 1)

    def test_a_refused_caller_gets_nothing_from_the_store_or_a_peer(self):
        self.start_cluster(key=True)
        first = self.caller()
        for name in "012":
            first.run("fetch", PREFIX + name, "--store-only")
        self.s3.denied["eve"] = {"set/0", "set/1"}
        hosts = [self.mounted(self.log_in(host, "eve")) for host in (first, self.caller())]
        self.put("1", os.urandom(SHARD))
        del self.s3.files["set/2"]
        for host in hosts:
            for name, reason in {"0": "AccessDenied", "1": "AccessDenied", "2": "gone"}.items():
                self.assert_fails(host, name, reason)

    def test_a_remount_reads_only_the_changed_object(self):
        for agent in (False, True):
            host = self.caller(agent=agent)
            for flags, objects, entries in (((), 8, 1), ((), 1, 2), (("--on-demand",), 1, 10), (("--on-demand",), 1, 11), ((), 1, 12)):
                with self.subTest(agent=agent, entries=entries):
                    self.s3.sent = 0
                    self.put("5", os.urandom(SHARD))
                    self.assert_has(self.mounted(host, flags).at, self.files)
                    self.wait_stored(host, entries)
                    self.assertEqual(host.mounting.stop(), OK)
                    self.assert_sent(objects * SHARD)

    def test_a_remount_reuses_an_unfinished_download(self):
        host, respond = self.caller(), self.s3.respond

        def replace_at_read(request):
            if request.decoded.endswith("/0") and request.headers["Range"] != "bytes=0-0":
                self.put("0", os.urandom(SHARD + 1000))
            respond(request)

        with unittest.mock.patch.object(self.s3, "respond", replace_at_read):
            self.assert_reads(self.mounted(host, ()), "1234567")
            self.assertEqual(host.mounting.stop(), OK)
        wait_until(lambda: not host.listed()[PREFIX]["in_use"], "the end of the download")
        self.s3.sent = 0
        self.assert_has(self.mounted(host, ()).at, self.files)
        self.assertLess(self.s3.sent, 2 * SHARD)

    def test_ranks_get_one_mount(self):
        for agent, flags in ((True, ["--on-demand"]), (False, [])):
            host = self.caller(agent=agent)
            with self.s3.gate:
                ranks = [host.start_mount(PREFIX, host.at, *flags) for _ in range(4)]
                wait_until(lambda: sum("waiting for another" in rank.error_text() for rank in ranks) == 3, "three ranks wait")
            ranks = list(map(wait_mounted, ranks))
            late = host.start_mount(PREFIX, host.at, *flags)
            if flags:
                self.assertEqual(wait_mounted(late).stop(), OK)
            else:
                self.assert_refused(late, (EXISTS, "already mounted"))
            joiners = [rank for rank in ranks if "by another process" in rank.error_text()]
            self.assertEqual(len(joiners), 3)
            self.assertEqual(joiners[0].stop(), OK)
            self.assert_has(host.at, self.files)
            self.assert_refused(host.start_mount(PREFIX, host.at, *flags, "--only", "1"), (EXISTS, "already mounted"))
            host.run("umount", host.at)
            self.assertEqual([rank.wait() for rank in ranks], [OK] * 4)
            self.assertEqual(os.listdir(host.at), [])

    def test_a_joining_rank_prints_the_events_of_the_first(self):
        for agent in (True, False):
            with self.subTest(agent=agent):
                host = self.caller(agent=agent)
                with self.s3.gate:
                    ranks = [host.start_mount(PREFIX, host.at, "--json") for _ in range(2)]
                    wait_until(lambda: any("waiting for another" in rank.error_text() for rank in ranks), "one rank waits")
                for rank in ranks:
                    rank.wait_line(rank.out, lambda line: '"complete"' in line)
                    wait_mounted(rank)
                host.run("umount", host.at)
                self.assertEqual([rank.wait() for rank in ranks], [OK, OK])

                ranks.sort(key=lambda rank: "by another process" in rank.error_text())
                first, joiner = ({each["event"]: each for each in rank.json_lines()} for rank in ranks)
                self.assertLessEqual({"id", "name"}, first["mounted"].keys())
                self.assertEqual(joiner, first | {"mounted": first["mounted"] | {"joined": True}})


if __name__ == "__main__":
    unittest.main()
