"""Prefixes and models that change while hosts read them: a changed object never costs the others."""

import hashlib
import itertools
import os
import random
import re
import shlex
import signal
import subprocess
import threading
import time
import unittest

from tests.e2e.object_stores.sync_test import OBJECT, PREFIX, PROBES, Synced
from tests.e2e.upgrade.released_test import NEW, OLD, WithLastRelease, for_each
from tests.kit.harness import BINARY, CORRUPT, DISK_FULL, LIMIT, OK, REFUSED, UNREACHABLE, USAGE, flip_bytes
from tests.kit.hosts import CHUNK, MIB, SAMPLE_BYTES, SAMPLE_STEP, files_in, samples
from tests.kit.object_stores import Hub, etag_of
from tests.kit.waiting import wait_until

README = 1000
MAX_LISTINGS = 5
SEEDS = int(os.environ.get("P2P_SYNC_SEEDS", "8"))
# What the origin sends for a gap of two chunks. A lone connection asks for the rest of an object and hangs up, which the mock notices too late.
GAP = 2 * CHUNK + OBJECT
# Whether the host has an agent, and the flags of its command.
ALONE, AGENT, ONLY_COPY = (False, ()), (True, ()), (True, ("--copy", "none"))
NO_SUCH_KEY = "<Error><Code>NoSuchKey</Code></Error>"


def cases(*each):
    return for_each(lambda: each)


class Live(Synced):
    def setUp(self):
        super().setUp()
        self.put("README.md", os.urandom(README))
        self.requests, self.listings = [], 0  # the names of the objects that were asked for, in any way
        self.on_read = {}  # by name: called before a GET that is no access check. If it returns True, it has answered.
        self._respond, self.s3.respond = self.s3.respond, self.respond

    def respond(self, request):
        name = request.decoded.removeprefix("/bucket/data/")
        if "list-type" in request.query:
            self.listings += "continuation-token" not in request.query
        else:
            self.requests.append(name)
        is_read = request.command == "GET" and request.headers["Range"] != "bytes=0-0"
        if not (is_read and name in self.on_read and self.on_read[name](request) is True):
            self._respond(request)

    def before_first_read(self, name, change):
        def once(_):
            if self.on_read.pop(name, None):
                change()
        self.on_read[name] = once

    def damage(self, name, times=1, server=(("Server", "AmazonS3"),)):
        """The next responses for this object begin with a flipped bit. By default, its ETag is known to be the MD5."""
        left = [None] * times

        def flip(request):
            if not left or request.headers.get("If-Match") not in (None, etag_of(self.files[name])):
                return False
            left.pop()
            data, at = bytearray(self.files[name]), int(re.search(r"\d+", request.headers.get("Range", "0"))[0])
            request.stated = {**dict(server), "ETag": etag_of(data),
                              "Last-Modified": request.date_time_string(self.s3.times[f"data/{name}"])}
            data[at] ^= 1
            request.reply_file(data)
            return True

        self.s3.headers_of = lambda _: dict(server)
        self.on_read[name] = flip

    def total(self):
        return sum(map(len, self.files.values()))

    def change_readme(self):
        """Its size changes, which moves all other objects within the chunks. Returns that size."""
        self.put("README.md", os.urandom(len(self.files["README.md"]) + 1))
        return len(self.files["README.md"])

    def assert_reads(self, host, *arguments, reads):
        before = self.s3.sent
        fetch = host.run("fetch", *arguments)
        self.assertAlmostEqual(self.s3.sent - before, reads, delta=PROBES)
        return fetch


class Peers(Live):
    def holder(self, *flags, agent_flags=()):
        self.start_cluster(key=True)
        host = self.host().start_agent(*self.network_flags, *agent_flags)
        self.sync(host, *flags, reads=self.total())
        return host

    def test_a_readme_changes_between_three_hosts(self):
        self.holder()
        for _ in range(2):
            self.sync(self.host(agent=True), reads=self.change_readme())
        self.assertLess(self.s3.sent, 1.1 * self.total())

    def test_objects_that_change_after_each_listing_do_not_cost_their_neighbours(self):
        for number in range(30):
            self.put(f"log/{number:02}", os.urandom(30_000))
        self.holder()

        def respond(request):
            self.respond(request)
            if "list-type" not in request.query and len(self.requests) == 1:
                self.put("log/29", b"changed")

        self.requests.clear()
        self.s3.respond, before, host = respond, self.s3.sent, self.host(agent=True)
        self.sync(host, "--origin-connections", 1)
        self.assertLess(self.s3.sent - before, CHUNK)

    def test_parts_of_a_prefix_come_from_a_peer_unless_they_are_small(self):
        self.put("small", os.urandom(16_000))
        self.holder()
        objects = {name: data for name, data in self.files.items() if name.startswith("d/")}
        for arguments, files, reads in (((PREFIX, "--only", "[12].bin"), {name: objects[name] for name in ("d/1.bin", "d/2.bin")}, 0),
                                        ((PREFIX + "d/",), {name[2:]: data for name, data in objects.items()}, 0),
                                        ((PREFIX + "d/3.bin",), {".": objects["d/3.bin"]}, 0),
                                        ((PREFIX + "small",), {".": self.files["small"]}, 16_000)):
            with self.subTest(arguments=arguments):
                host = self.host(agent=True)
                self.assert_reads(host, *arguments, "-o", host.got, reads=reads)
                self.assert_has(host.got, files)
                host.agent.stop()

    def test_a_command_without_an_agent_borrows_from_a_target(self):
        self.holder("--copy", "none")
        self.sync(self.host(), *self.network_flags, reads=self.change_readme())

    def test_a_restarted_holder_still_lends(self):
        holder = self.holder()
        holder.agent.stop(signal.SIGKILL)
        holder.restart_agent()
        wait_until(lambda: holder.listed()[PREFIX]["activity"] == "serving", "the prefix is served", holder.agent)
        self.sync(self.host(agent=True), reads=self.change_readme())

    def test_a_peer_lends_while_it_downloads(self):
        self.start_cluster(key=True)
        first, second = self.host(agent=True), self.host(agent=True)
        arrived, gate = threading.Event(), threading.Event()
        self.addCleanup(gate.set)
        self.before_first_read("d/4.bin", lambda: (arrived.set(), gate.wait()))
        old, fetches = dict(self.files), [first.start("fetch", PREFIX, "-o", first.got, "--origin-connections", 1)]
        wait_until(arrived.is_set, "the first host has four objects", *fetches)
        self.change_readme()
        time.sleep(1 - time.time() % 1)  # of two downloads that start in the same second, either may count as the earlier
        fetches.append(second.start("fetch", PREFIX, "-o", second.got))
        wait_until(lambda: self.files["d/1.bin"][:SAMPLE_BYTES] in samples(second.store), "the second host has an object", *fetches)
        gate.set()
        self.assertEqual([each.wait() for each in fetches], [OK, OK])
        self.assert_has(first.got, old)
        self.assert_has(second.got, self.files)
        self.assertLess(self.s3.sent, 1.1 * self.total())

    def test_the_origin_takes_over_from_a_dead_holder(self):
        holder, host = self.holder(agent_flags=("--up-limit", "700kB/s")), self.host(agent=True)
        self.change_readme()
        before, wanted = self.s3.sent, samples(holder.got)
        fetch = host.start("fetch", PREFIX, "-o", host.got)
        wait_until(lambda: host.bytes_on_disk(wanted) >= OBJECT, "a part is borrowed", fetch)
        holder.agent.stop(signal.SIGKILL)
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assert_has(host.got, self.files)
        self.assertTrue(2 * README < self.s3.sent - before < self.total() - OBJECT / 2, self.s3.sent - before)

    def test_two_revisions_of_a_model_share_their_files(self):
        self.start_cluster(key=True)
        hub = self.own(Hub(dict(self.files)))
        self.env["HF_ENDPOINT"] = hub.url
        self.sync(self.host(agent=True), source="hf://org/model")
        self.change_readme()
        self.put("d/2.bin")
        hub.push(self.files)
        self.sync(self.host(agent=True), source="hf://org/model")
        self.assertAlmostEqual(hub.storage.sent, 7 * OBJECT, delta=PROBES)

    def test_a_peer_does_not_replace_the_right_to_read(self):
        self.start_cluster(key=True)
        self.s3.is_public, self.s3.denied["eve"] = False, {"data/d/3.bin"}
        self.sync(self.log_in(self.host(agent=True), "ann"))
        self.change_readme()
        for host, flags in ((self.host(agent=True), ()), (self.host(), self.network_flags)):
            for url in (PREFIX, PREFIX + "d/", PREFIX + "d/3.bin"):
                self.assert_refused(self.log_in(host, "eve").start("fetch", url, "-o", host.got, *flags), (REFUSED, "3.bin"))
            self.assertFalse(host.got.exists())
            self.assertNotIn(self.files["d/3.bin"][:SAMPLE_BYTES], samples(host.folder))
        self.sync(self.log_in(self.host(agent=True), "bob"), reads=README + 1)

    def test_without_a_key_only_a_trusting_host_borrows(self):
        self.start_cluster()
        self.sync(self.host().start_agent(*self.network_flags, "--trust-peers"))
        self.change_readme()
        self.sync(self.host(agent=True), reads=self.total())
        self.sync(self.host().start_agent(*self.network_flags, "--trust-peers"), reads=self.change_readme())


class Changes(Live):
    @cases(ALONE, AGENT, ONLY_COPY, (False, ("--update",)), (True, ("--update",)), (True, ("--store-only",)))
    def test_changed_new_and_deleted_objects_cost_only_themselves(self, agent, flags):
        host = self.host(agent)
        self.put("d/2.log", b"first")
        self.put("d/4.tmp", b"soon gone")
        if "--update" in flags:
            (host.got / "d").mkdir(parents=True)
            (host.got / "d/0.bin").write_bytes(b"outdated")
        self.before_first_read("d/2.log", lambda: (self.put("d/2.log", b"the second"), self.put("d/3.new", b"new")))
        self.before_first_read("d/4.tmp", lambda: self.drop("d/4.tmp"))
        fetch = host.run("fetch", PREFIX, *flags, *(() if "--store-only" in flags else ("-o", host.got)))
        self.assertRegex(fetch.error_text(), r"these objects changed after the listing.*: d/2.log, d/3.new \(new\), d/4.tmp \(deleted\)")
        self.assertEqual(self.listings, 2)
        self.assertLess(self.s3.sent, self.total() + 2 * GAP)
        if "--store-only" in flags:
            self.sync(host, reads=0)
        self.assert_has(host.got, self.files)
        self.assertEqual(list(host.folder.rglob("*.p2p-partial")), [])

    @cases(ALONE, AGENT)
    def test_a_log_that_changes_at_each_read_is_delivered_in_one_version(self, agent, flags):
        host = self.host(agent)
        self.put("d/2.log", os.urandom(5000))
        self.on_read["d/2.log"] = lambda _: self.put("d/2.log", os.urandom(len(self.files["d/2.log"]) + 10))
        self.assertRegex(host.run("fetch", PREFIX, "-o", host.got, *flags).error_text(), "changed after the listing.*: d/2.log")
        self.assert_has(host.got, self.files)
        self.assertEqual(self.listings, 2)
        self.assertLess(self.s3.sent, self.total() + GAP)

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_an_object_that_is_never_whole_is_named_and_the_others_are_kept(self, agent, flags):
        def change_midway(request):
            self.put("d/2.log", os.urandom(2000))
            if "If-Match" in request.headers or "Range" in request.headers:
                return False
            request.begin(200, 2000, {"ETag": etag_of(self.files["d/2.log"]), "Accept-Ranges": "bytes"})
            request.wfile.write(self.files["d/2.log"][:1000])
            request.close_connection = True
            return True

        host = self.host(agent)
        self.put("d/2.log", os.urandom(2000))
        self.on_read["d/2.log"] = change_midway
        fetch = host.start("fetch", PREFIX, "-o", host.got, *flags)
        self.assert_refused(fetch, (CORRUPT, "--except '/d/2.log'"))
        self.assertEqual((self.listings, host.got.exists()), (MAX_LISTINGS, False))
        self.assertLess(self.s3.sent, self.total() + MAX_LISTINGS * CHUNK + GAP)
        before = self.s3.sent
        del self.files["d/2.log"]
        self.sync(host, *flags, *shlex.split(re.search("--except '.*'", fetch.error_text())[0]))
        self.assertLess(self.s3.sent - before, GAP)

    @cases(ALONE, AGENT)
    def test_stdout_never_starts_over(self, agent, _):
        host, old = self.host(agent), os.urandom(MIB)
        self.put("large", old)
        self.s3.hold_at(MIB // 2)
        with open(host.got, "wb") as output:
            fetch = host.start("fetch", PREFIX + "large", "-o", "-", stdout=output)
        wait_until(self.s3.holding.is_set, "the response stalls", fetch)
        self.put("large", os.urandom(MIB))
        self.s3.release()
        self.assert_refused(fetch, (CORRUPT, "changed"))
        self.assertTrue(old.startswith(host.got.read_bytes()))

    @cases(ALONE, AGENT)
    def test_a_model_stays_on_its_commit(self, agent, _):
        hub, moved = self.own(Hub(self.files)), self.own(Hub({name: os.urandom(len(data)) for name, data in self.files.items()}))
        self.env["HF_ENDPOINT"] = hub.url
        host, respond = self.host(agent), hub.respond
        hub.storage.hold_at(OBJECT)
        fetch = host.start("fetch", "hf://org/model", "-o", host.got)
        wait_until(hub.storage.holding.is_set, "the response stalls", fetch)
        hub.respond = lambda request: (respond if hub.commit in request.path else moved.respond)(request)
        hub.storage.release()
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assert_has(host.got, self.files)
        self.assertEqual(moved.sent + moved.storage.sent, 0)

    @cases(ALONE, AGENT)
    def test_a_change_during_an_update_reads_no_file_that_the_target_has(self, agent, _):
        for number in range(10):
            self.put(f"log/{number}", os.urandom(100))
        self.sync(host := self.host(agent))
        self.put("log/5", b"second")
        self.before_first_read("log/5", lambda: self.put("log/5", b"third"))
        self.requests.clear()
        self.sync(host)
        self.assertEqual(set(self.requests), {"log/5"})

    def test_an_object_that_is_not_found_for_a_second_is_not_skipped(self):
        times = []

        def hide(request):
            times.append(time.monotonic())
            return times[-1] < times[0] + 1 and (request.reply(404, NO_SUCH_KEY) or True)

        self.on_read["d/2.bin"] = hide
        self.sync(self.host())

    @unittest.skipUnless(os.geteuid() == 0, "only root can mount a tmpfs")
    def test_a_changed_object_on_a_tight_disk(self):
        (disk := self.folder / "disk").mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=5m", "none", disk], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", disk], check=True)
        self.put("big/a", os.urandom(3 * MIB))
        self.before_first_read("big/a", lambda: self.put("big/a", os.urandom(3 * MIB)))
        self.host().run("fetch", PREFIX + "big/", "-o", disk / "got")
        self.assertEqual((disk / "got/a").read_bytes(), self.files["big/a"])
        host = self.host()
        host.store = disk / "store"
        self.on_read["big/a"] = lambda _: self.put("big/a", os.urandom(3 * MIB))
        self.assert_refused(host.start_agent().start("fetch", PREFIX + "big/", "-o", host.got, "--copy", "none"), (DISK_FULL, "a changing object"))

    def test_a_later_command_is_no_further_attempt(self):
        host = self.host(agent=True)
        self.before_first_read("d/4.bin", lambda: self.put("d/4.bin"))
        self.sync(host)
        self.assertNotIn("changed after", self.assert_reads(host, PREFIX, "-o", host.got, "--update", reads=0).error_text())


class Damage(Live):
    def setUp(self):
        super().setUp()
        self.put("d/2.json", os.urandom(5000))

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_a_damaged_object_is_read_again(self, agent, flags):
        self.damage("d/2.json")
        self.sync(self.host(agent), "--update", *flags)
        self.assertLess(self.s3.sent, self.total() + GAP)

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_an_object_that_stays_wrong_is_named_and_the_others_are_kept(self, agent, flags):
        host = self.host(agent)
        self.damage("d/2.json", 2)
        self.assert_refused(host.start("fetch", PREFIX, "-o", host.got, *flags), (CORRUPT, "d/2.json has a checksum mismatch"))
        self.assertFalse(host.got.exists())
        before = self.s3.sent
        self.sync(host, "--update", *flags)
        self.assertLess(self.s3.sent - before, GAP)

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_an_object_that_is_wrongly_listed_as_empty_keeps_its_data(self, agent, flags):
        host = self.host(agent)
        self.sync(host, "--update", *flags)
        page = self.s3._page
        self.s3._page = lambda query: page(query).replace("<Size>5000<", "<Size>0<")
        self.sync(host, "--update", *flags)
        self.assertEqual((host.got / "d/2.json").read_bytes(), self.files["d/2.json"])
        self.s3.respond = lambda request: request.reply(404, NO_SUCH_KEY) if request.decoded.endswith(".json") else self.respond(request)
        self.assertEqual(host.start("fetch", PREFIX, "-o", host.got, "--update", *flags).wait(), CORRUPT)
        self.assert_has(host.got, self.files)

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_the_etag_of_an_upload_in_parts_is_checked_without_tls(self, agent, flags):
        self.env["AWS_ENDPOINT_URL"] = self.s3.url.replace("127.0.0.1", "0.0.0.0")  # the mock, by no loopback address
        data, self.s3.part_sizes["data/d/2.json"] = self.files["d/2.json"], [3000, 2000]
        stated = {"Server": "MinIO", "ETag": etag_of(hashlib.md5(data[:3000]).digest() + hashlib.md5(data[3000:]).digest())[:-1] + '-2"'}
        self.s3.headers_of = lambda key: stated if key == "data/d/2.json" else {"Server": "MinIO"}
        bodies = [bytes(len(data))]
        self.on_read["d/2.json"] = lambda _: self.s3.files.update({"data/d/2.json": bodies.pop() if bodies else data})
        host = self.host(agent)
        fetch = ("fetch", PREFIX, "-o", host.got, "--update", *flags)
        self.assertNotIn("cannot verify", host.run(*fetch).error_text())
        self.assert_has(host.got, self.files)
        (host.got / "d/2.json").unlink()
        stated["ETag"] = etag_of(b"unlike the other objects")[:-1] + '-2"'
        self.assertIn("d/2.json: its MD5 differs from its ETag", host.run(*fetch).error_text())  # as with --no-compat
        (host.got / "d/2.json").unlink()
        self.s3.headers_of = lambda key: stated if key == "data/d/2.json" else {}
        stated |= {"Server": "nginx", "ETag": etag_of(b"made up")[:-1] + '-2"'}
        bodies.append(bytes(len(data)))
        self.assertIn("d/2.json: its MD5 differs from its ETag", host.run(*fetch).error_text())
        self.assert_has(host.got, self.files)
        (host.got / "d/2.json").unlink()
        stated["Server"] = "AmazonS3"
        stated["ETag"] = etag_of(b"of other bytes")[:-1] + '-2"'
        self.assert_refused(host.start(*fetch), (CORRUPT, "d/2.json has a checksum mismatch"))
        # Two requests give a guess of the parts. The mismatch stands if no more are allowed.
        stated["ETag"], heads = etag_of(b"of third bytes")[:-1] + '-2"', itertools.count()
        self.s3.respond = lambda request: request.reply(403) if "partNumber" in request.query and next(heads) >= 2 else self.respond(request)
        self.assert_refused(host.start(*fetch), (CORRUPT, "d/2.json has a checksum mismatch"))
        self.assertFalse((host.got / "d/2.json").exists())

    @cases(ALONE, AGENT)
    def test_verify_checks_the_download_that_it_compares_with(self, agent, flags):
        self.sync(host := self.host(agent), "--no-agent")
        data = self.files["d/2.json"]
        (host.got / "d/2.json").write_bytes(bytes([data[0] ^ 1]) + data[1:])
        self.damage("d/2.json")
        verify = host.start("verify", PREFIX, host.got, "--json")
        self.assertEqual(verify.wait(), CORRUPT)
        self.assertEqual(verify.json_lines()[-1]["differences"], ["different: d/2.json"])

    def test_a_pause_that_the_server_asks_for_is_no_stall(self):
        def throttle(request):
            del self.on_read["d/2.json"]
            request.reply(429, headers={"Retry-After": 7})
            return True

        self.on_read["d/2.json"] = throttle
        self.host().run("fetch", PREFIX + "d/2.json", "-o", self.folder / "got", "--stall-timeout", 5)
        self.assertEqual((self.on_read, (self.folder / "got").read_bytes()), ({}, self.files["d/2.json"]))

    @cases(({},), ({"Retry-After": 1},))
    def test_the_stall_timeout_ends_the_retries_of_a_changed_object(self, headers):
        def change(request):
            if self.listings < 2:
                return self.put("d/2.json", b"changed")
            request.reply(503, headers=headers)
            return True

        self.on_read["d/2.json"] = change
        fetch = self.host().start("fetch", PREFIX, "-o", self.folder / "got", "--stall-timeout", 5)
        self.assert_refused(fetch, (UNREACHABLE, "d/2.json: .* status 503"))

    def test_an_object_that_nothing_protects_gets_a_warning(self):
        self.env["AWS_ENDPOINT_URL"] = self.s3.url.replace("127.0.0.1", "0.0.0.0")  # the mock, by no loopback address
        self.s3.headers_of = lambda _: {"Server": "MinIO", "x-amz-server-side-encryption": "aws:kms"}
        self.assertIn("the endpoint has no TLS", self.host().run("fetch", PREFIX, "-o", self.folder / "got").error_text())

    def test_an_object_that_changes_and_is_then_renamed_is_listed_again(self):
        def change(_):
            if self.listings == 1:
                self.put("d/2.json", b"changed")
            elif "d/2.json" in self.files:
                self.put("d/renamed", b"changed")
                self.drop("d/2.json")

        self.on_read["d/2.json"] = change
        self.sync(self.host())
        self.assertIn("d/renamed", self.files)

    @cases(("<html>no route</html>", "text/html"), ("", "text/plain"), ("<Error><Code>NoSuchBucket</Code></Error>", "application/xml"))
    def test_a_404_that_is_not_about_the_object_fails_the_fetch(self, body, kind):
        self.s3.respond = lambda request: (request.reply(404, body, headers={"Content-Type": kind}) if request.decoded.endswith(".json")
                                           else self.respond(request))
        self.assert_refused(self.host().start("fetch", PREFIX, "-o", self.folder / "got"), (CORRUPT, "d/2.json at .* status 404(?!.*--except)"))

    def test_a_mismatch_with_an_etag_that_nothing_proves_to_be_an_md5_is_named(self):
        self.s3.headers_of = lambda key: {"Server": "nginx", "ETag": etag_of(b"other bytes") if key == "data/d/2.json" else '"opaque"'}
        host = self.host(agent=True)
        for target in ("downloaded", "from-the-store"):
            self.assertIn("d/2.json: its MD5 differs from its ETag, so it may be damaged\n",
                          host.run("fetch", PREFIX, "-o", self.folder / target).error_text())

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_a_mismatch_fails_if_the_servers_other_etags_are_md5s(self, agent, flags):
        """The object is checked first, and an update downloads no other."""
        self.sync(updated := self.host(agent), "--update", *flags)
        old = dict(self.files)
        self.put("A", os.urandom(20_000))
        self.damage("A", 999, {"Server": "nginx"})
        for host in (updated, self.host(agent)):
            fetch = host.start("fetch", PREFIX, "-o", host.got, "--update", *flags)
            self.assert_refused(fetch, (CORRUPT, "A has a checksum mismatch.* --except '/A'"))
            self.assertFalse((host.got / "A").exists())
        updated.run("fetch", PREFIX, "-o", updated.got, "--update", "--except", "/A", *flags)
        self.assert_has(updated.got, old)

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_a_damaged_object_of_an_unknown_server_is_read_again(self, agent, flags):
        self.damage("d/2.json", server={"Server": "nginx"})
        self.sync(self.host(agent), "--update", *flags)

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_an_update_refuses_the_damage_that_a_full_fetch_refuses(self, agent, flags):
        self.sync(host := self.host(agent), "--update", *flags)
        self.put("new")
        self.damage("new", 99, {"Server": "MinIO"})
        self.on_read["README.md"] = lambda request: bool((request.reply(403),))
        self.assert_refused(host.start("fetch", PREFIX, "-o", host.got, "--update", *flags), (CORRUPT, "new has a checksum mismatch"))
        self.on_read.clear()
        self.sync(host, "--update", *flags)

    def test_only_two_objects_with_made_up_etags_are_read_twice(self):
        self.s3.headers_of = lambda key: {"ETag": etag_of(key.encode())}
        self.sync(host := self.host(), reads=self.total() + README + OBJECT)
        with open(self.folder / "piped", "wb") as output:
            self.assertEqual(host.start("fetch", PREFIX + "d/1.bin", "-o", "-", stdout=output).wait(), OK)

    @cases(AGENT, ONLY_COPY, (True, ("--pin",)))
    def test_verify_and_a_rehash_read_an_object_without_a_checksum_from_its_origin(self, agent, flags):
        self.start_cluster(key=True)
        self.damage("d/2.json", server={"x-amz-server-side-encryption": "aws:kms"})
        host, other = self.host(agent), self.host()
        host.run("fetch", PREFIX, "-o", host.got, *flags)
        self.sync(other, "--update", "--rehash", *self.network_flags)
        host.run("verify", PREFIX, other.got)
        host.run("fetch", PREFIX, "-o", other.got, "--update", "--rehash")
        self.assert_has(other.got, self.files)
        self.assertEqual(host.start("verify", PREFIX, host.got).wait(), CORRUPT)
        self.assertEqual(self.sync(host, "--update", "--rehash", *flags)["updated"]["replaced"], 1)
        self.sync(host, "--update", *flags)
        if PREFIX in host.listed():
            host.run("rm", PREFIX)
        for name in ("a", "d/2.k"):  # the second shares a chunk with the repaired file
            self.put(name, b"new")
            self.sync(host, "--update", *flags)
        host.run("verify", PREFIX, host.got, "--no-agent")

    def test_a_local_edit_is_found_and_repaired_beside_an_agent(self):
        self.s3.headers_of = lambda key: {"ETag": etag_of(key.encode()), "x-amz-server-side-encryption": "aws:kms"}
        self.sync(host := self.host(agent=True))
        flip_bytes(host.got / "d/1.bin", [5])
        self.assertEqual(host.start("verify", PREFIX, host.got).wait(), CORRUPT)
        self.sync(host, "--update", "--rehash", reads=self.total())
        self.assertIn(PREFIX, host.listed())

    def test_an_sse_s3_object_is_read_again_but_may_have_any_etag(self):
        self.env["AWS_ENDPOINT_URL"] = self.s3.url.replace("127.0.0.1", "0.0.0.0")  # the mock, by no loopback address
        self.damage("d/2.json", server=(server := {"Server": "MinIO", "x-amz-server-side-encryption": "AES256"}))
        self.sync(self.host())
        self.s3.headers_of = lambda key: {**server, "ETag": etag_of(key.encode())}
        self.sync(self.host())

    def test_a_rehash_still_pins_and_uses_verified_copies(self):
        done = self.sync(host := self.host(agent=True), "--update", "--rehash", "--pin")
        self.assertEqual((host.listed()[PREFIX]["id"], host.listed()[PREFIX]["pinned"]), (done["id"], True))
        self.s3.headers_of = lambda _: {"Server": "AmazonS3"}
        flip_bytes(host.got / "d/1.bin", [5])
        self.sync(host, "--update", "--rehash", reads=0)

    def test_the_only_copy_of_a_prefix_is_pinned_by_its_url(self):
        self.sync(host := self.host(agent=True), "--copy", "none")
        self.assert_reads(host, PREFIX, "--store-only", "--pin", reads=0)
        self.assertTrue(host.listed()[PREFIX]["pinned"])

    def test_a_single_object_is_read_again(self):
        self.damage("d/2.json")
        host = self.host()
        host.run("fetch", PREFIX + "d/2.json", "-o", host.got)
        self.assertEqual(host.got.read_bytes(), self.files["d/2.json"])

    def test_a_damaged_object_costs_a_cluster_only_that_object(self):
        self.start_cluster(key=True)
        hosts, arrived, gate = [self.host(agent=True) for _ in range(3)], threading.Event(), threading.Event()
        self.addCleanup(gate.set)
        self.damage("d/2.json")
        self.before_first_read("d/5.bin", lambda: (arrived.set(), gate.wait()))
        fetches = [hosts[0].start("fetch", PREFIX, "-o", hosts[0].got, "--origin-connections", 1)]
        wait_until(arrived.is_set, "the first host has the damaged object", *fetches)
        fetches += [host.start("fetch", PREFIX, "-o", host.got) for host in hosts[1:]]
        for host in hosts[1:]:
            wait_until(lambda: any(path.name == "2.json" for path in files_in(host.store)), "its peers have it too", *fetches)
        gate.set()
        for host, fetch in zip(hosts, fetches):
            self.assertEqual(fetch.wait(), OK, fetch.error_text())
            self.assert_has(host.got, self.files)
        self.assertLess(self.s3.sent, self.total() + OBJECT + 2 * GAP)


class WithSmallObject(Live):
    def setUp(self):
        super().setUp()
        self.put("d/2.json", os.urandom(5000))


class Missing(WithSmallObject):
    @cases(ALONE, AGENT, (True, ("--store-only",)))
    def test_an_object_that_is_listed_but_not_found_fails_the_fetch(self, agent, flags):
        host, gone = self.host(agent), ("README.md", "d/2.json")
        self.s3.respond = lambda request: request.reply(404, NO_SUCH_KEY) if request.decoded.endswith(gone) else self.respond(request)
        command = ("fetch", PREFIX, *(flags or ("-o", host.got)))
        while (fetch := host.start(*command)).wait() != OK:
            self.assert_refused(fetch, (CORRUPT, "is listed, but not found"))
            self.assertFalse(host.got.exists())
            command += tuple(shlex.split(re.search("--except .*", fetch.error_text())[0]))
        self.assertEqual(command.count("--except"), len(gone))
        if not flags:
            self.assert_has(host.got, {name: data for name, data in self.files.items() if name not in gone})

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_a_target_stays_as_it_is_while_a_listed_object_is_not_found(self, agent, flags):
        self.sync(host := self.host(agent), "--update", *flags)
        old = dict(self.files)
        self.put("d/2.json", b"not found")
        self.put("new", b"new")
        self.drop("d/4.bin")
        self.s3.respond = lambda request: request.reply(404, NO_SUCH_KEY) if request.decoded.endswith(".json") else self.respond(request)
        for how in (("--update",), ("--update", "--delete"), ("--overwrite",)):
            self.assert_refused(host.start("fetch", PREFIX, "-o", host.got, *how, *flags), (CORRUPT, "d/2.json is listed"))
            self.assert_has(host.got, old)

    @cases(ALONE, AGENT)
    def test_a_single_404_drops_no_object(self, agent, _):
        def produce():
            self.put("d/2.json", b"changed")
            self.put("d/new", b"new")

        self.before_first_read("d/2.json", produce)
        self.on_read["d/new"] = lambda request: bool((self.on_read.pop("d/new"), request.reply(404, NO_SUCH_KEY)))
        self.sync(self.host(agent))


class BadResponses(WithSmallObject):
    @cases((None, b"<html>"), (None, b""), ('"5f3a-6"', b"<html>"),
           (etag_of(b"old") + "\r\nLast-Modified: Thu, 01 Jan 1970 00:00:01 GMT", b"old"))
    def test_the_page_of_a_gateway_is_no_new_version(self, etag, page):
        def gateway(request):
            request.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(page)}\r\n".encode()
                                + (f"ETag: {etag}\r\n".encode() if etag else b"") + b"\r\n" + page)
            return True

        self.sync(host := self.host())
        old = dict(self.files)
        self.put("d/2.json", b"the next version")
        self.on_read["d/2.json"] = gateway
        self.assert_refused(host.start("fetch", PREFIX, "-o", host.got, "--update"), (CORRUPT, "d/2.json is not that object"))
        self.assert_has(host.got, old)

    @cases((False,), (True,))
    def test_a_shortened_response_is_no_new_version(self, confirmation_fails):
        def refuse(request):
            if not request.decoded.endswith("2.json"):
                return self.respond(request)
            self.s3.respond = self.respond
            request.reply(400)

        def change(request):
            self.put("d/2.json", data := os.urandom(500).hex().encode())
            if self.listings > 1:
                del self.on_read["d/2.json"]
                if confirmation_fails:
                    self.s3.respond = refuse
                request.reply(200, data[:500].decode(), {"ETag": etag_of(data), **self.s3.headers_of("")})
                return True

        self.s3.headers_of = lambda _: {"x-amz-server-side-encryption": "aws:kms"}
        self.on_read["d/2.json"] = change
        self.sync(self.host())
        self.assertFalse(self.on_read)

    def test_an_upload_in_parts_that_is_replaced_after_each_read_ends_with_a_warning(self):
        def respond(request):
            if "partNumber" in request.query:
                versions.append(self.files["d/2.json"])
                self.put("d/2.json", os.urandom(1000))
                return request.reply(412)
            self.respond(request)

        versions, self.s3.respond = [], respond
        self.s3.headers_of = lambda key: {"x-amz-checksum-crc32": "AAAAAA==-2"} if key == "data/d/2.json" else {}
        self.assertIn("cannot verify the checksum of d/2.json", self.host().run("fetch", PREFIX, "-o", self.folder / "got").error_text())
        self.assertEqual((self.folder / "got/d/2.json").read_bytes(), versions[-1])

    def test_an_agent_waits_for_a_server_that_drops_the_second_listing(self):
        def respond(request):
            if "list-type" in request.query and not self.on_read and drops:
                request.close_connection = drops.pop()
            else:
                self.respond(request)

        drops, self.s3.respond = [True] * 12, respond
        self.before_first_read("d/2.bin", lambda: self.put("d/2.bin"))
        self.host(agent=True).run("fetch", PREFIX, "--store-only")
        self.assertFalse(drops)

    def test_a_truncated_listing_is_requested_again(self):
        def respond(request):
            self.s3.respond = self.respond
            request.reply(200, "<ListBucketResult><Contents><Key>data/")

        self.s3.respond = respond
        self.sync(self.host())


class Vanishing(WithSmallObject):
    @cases(ALONE, AGENT)
    def test_a_part_that_is_compacted_again_and_again_is_followed(self, agent, _):
        def compact(number):
            self.put(f"d/{number + 1}.json", os.urandom(100))
            self.drop(f"d/{number}.json")

        for number in (2, 3, 4):
            self.before_first_read(f"d/{number}.json", lambda number=number: compact(number))
        self.sync(self.host(agent))
        self.assertIn("d/5.json", self.files)

    @cases(ALONE, AGENT)
    def test_short_lived_objects_that_escape_the_sync_fail_it_only_if_they_are_large(self, agent, _):
        def respond(request):
            if "list-type" in request.query and "continuation-token" not in request.query:
                self.put(f"tmp-{self.listings}", bytes(size))
            elif (name := request.decoded.removeprefix("/bucket/data/")).startswith("tmp-") and name in self.files:
                self.drop(name)
            self.respond(request)

        self.sync(host := self.host(agent))
        self.drop("d/4.bin")
        size, self.s3.respond = OBJECT, respond
        self.assert_refused(host.start("fetch", PREFIX, "-o", host.got, "--update", "--delete"), (CORRUPT, "keep vanishing"))
        self.assertTrue((host.got / "d/4.bin").exists())
        if agent:
            self.assert_refused(host.start("fetch", PREFIX, "--store-only"), (CORRUPT, "keep vanishing"))
        size = 100
        host.run("fetch", PREFIX, "-o", host.got, "--update", "--delete")
        self.assert_has(host.got, {name: data for name, data in self.files.items() if not name.startswith("tmp-")})
        if agent:
            host.run("fetch", PREFIX, "--store-only")

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_a_prefix_with_only_its_marker_empties_no_copy(self, agent, flags):
        self.sync(host := self.host(agent), "--update", *flags)
        self.s3.files.clear()
        self.s3.files["data/"] = b""
        for how in (("--update", "--delete"), ("--overwrite",)):
            self.assert_refused(host.start("fetch", PREFIX, "-o", host.got, *how, *flags), (USAGE, "pass --allow-empty"))
            host.run("fetch", PREFIX, "-o", host.folder / "empty", *how, *flags)
        self.s3.files["data/sub/"] = self.s3.files["data/_temporary_$folder$"] = b""
        for _ in range(2):
            host.run("fetch", PREFIX, "-o", host.folder / "empty", "--update", "--delete", *flags)
        self.assert_refused(host.start("fetch", PREFIX, "-o", host.got, "--update", "--delete", *flags), (USAGE, "pass --allow-empty"))
        host.env["TMPDIR"] = str(self.folder)
        self.assert_refused(host.start("cp", PREFIX, "a:copy", "--rsh", "false", "--update", "--delete"), (USAGE, "pass --allow-empty"))
        if agent:
            for marker in ("data/", "data/folder/"):
                self.s3.files[marker] = b""
                self.assert_refused(host.start("fetch", PREFIX, "--store-only"), (USAGE, "no objects"))
        self.assert_has(host.got, self.files)

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_only_allow_empty_lets_a_lone_marker_empty_the_copy(self, agent, flags):
        self.sync(host := self.host(agent), "--update", *flags)
        count, update = len(list(host.got.rglob("*"))), ("fetch", PREFIX, "-o", host.got, "--update", "--delete", *flags)
        self.s3.files.clear()
        self.assert_refused(host.start(*update, "--allow-empty"), (USAGE, "no objects"))

        self.s3.files["data/"] = b""
        for limit in ((), ("--max-delete", count)):
            self.assert_refused(host.start(*update, *limit), (USAGE, "pass --allow-empty"))
        self.assert_refused(host.start(*update, "--allow-empty", "--max-delete", count - 1), (LIMIT, "--max-delete is"))
        self.assertEqual(host.run(*update, "--allow-empty", "--dry-run", "--json").json_lines()[-1]["updated"]["deleted"], count)
        self.assert_has(host.got, self.files)

        for flag in (("--allow-empty",), ()):
            host.run(*update, *flag)
            self.assertEqual(list(host.got.iterdir()), [])

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_the_summary_counts_all_attempts(self, agent, flags):
        self.before_first_read("d/2.json", lambda: self.put("d/2.json", b"changed"))
        self.damage("d/5.bin")
        done = self.sync(self.host(agent), "--update", *flags)
        self.assertAlmostEqual(done["bytes_origin"], self.total() + GAP, delta=GAP)
        self.assertEqual(done["bytes_reused"], 0)

    def test_data_under_the_key_of_a_folder_gets_a_warning(self):
        self.s3.files.update({"data/d/": b"", "data/export/": b"rows"})
        self.assertIn("its data is skipped: export/\n", self.host().run("fetch", PREFIX, "-o", self.folder / "got").error_text())

    def test_the_spool_is_closed_after_a_sync(self):
        self.before_first_read("d/2.json", lambda: self.put("d/2.json", b"changed"))
        self.sync(host := self.host(agent=True), "--update", "--copy", "none")
        files = f"/proc/{host.agent.process.pid}/fd"
        wait_until(lambda: ".p2p-spool" not in subprocess.getoutput(f"ls -l {files}"), "the agent has closed it")

    def test_a_fetch_ends_while_objects_expire_in_key_order(self):
        def respond(request):
            with turn:
                self.respond(request)
                if "list-type" in request.query and "continuation-token" not in request.query:
                    self.drop(min(self.files))

        for number in range(30):
            self.put(f"A{number:02}", b"expires")
        self.s3.respond, host, turn = respond, self.host(), threading.Lock()
        host.run("fetch", PREFIX, "-o", host.got)
        self.assertLess(self.listings, 15)

    @cases(ALONE, AGENT)
    def test_many_objects_that_are_not_found_take_few_listings(self, agent, _):
        for number in range(20):
            self.put(f"A{number}.gone", b"x")
        self.s3.respond = lambda request: request.reply(404, NO_SUCH_KEY) if request.decoded.endswith(".gone") else self.respond(request)
        host = self.host(agent)
        self.assert_refused(host.start("fetch", PREFIX, "-o", host.got), (CORRUPT, "is listed, but not found"))
        self.assertLessEqual(self.listings, MAX_LISTINGS)

    def test_cp_copies_nothing_if_an_object_is_not_found(self):
        self.env["TMPDIR"] = str(self.folder)
        self.on_read["d/2.json"] = lambda request: bool((request.reply(404, NO_SUCH_KEY),))
        rsh = f"PATH={os.path.dirname(BINARY)}:$PATH sh -s"
        for flags in ((), ("--update", "--delete")):
            self.assert_refused(cp := self.host().start("cp", PREFIX, "a:copy", "--rsh", rsh, *flags), (CORRUPT, "d/2.json is listed"))
            self.assertNotIn("--delete", cp.error_text())
        self.assertFalse((self.folder / "copy").exists())

    @cases(ALONE, AGENT)
    def test_a_waiting_fetch_fails_too_if_an_object_is_not_found(self, agent, _):
        host, arrived, gate = self.host(agent), threading.Event(), threading.Event()
        self.addCleanup(gate.set)
        self.on_read["d/2.json"] = lambda request: bool((arrived.set(), gate.wait(), request.reply(404, NO_SUCH_KEY)))
        first = host.start("fetch", PREFIX, "-o", host.got)
        wait_until(arrived.is_set, "the first fetch reads", first)
        second = host.start("fetch", PREFIX, "-o", host.got, "--json")
        second.wait_line(second.out, lambda line: "waiting for another process" in line)
        gate.set()
        for fetch in (first, second):
            self.assert_refused(fetch, (CORRUPT, "d/2.json is listed"))

    def test_all_objects_that_stay_wrong_are_named(self):
        for name in ("d/1.bin", "d/5.bin"):
            self.damage(name, 9)
        host = self.host()
        self.assert_refused(host.start("fetch", PREFIX, "-o", host.got), (CORRUPT, "d/1.bin, d/5.bin"))

    def test_a_multipart_object_that_nothing_protects_gets_a_warning(self):
        self.s3.headers_of = lambda key: {"ETag": etag_of(self.s3.files[key])[:-1] + '-3"'} if key == "data/d/3.bin" else {}
        host = self.host()
        self.assertIn("cannot verify the checksum of d/3.bin", host.run("fetch", PREFIX, "-o", host.got).error_text())

    def test_a_server_that_finds_no_object_deletes_no_file(self):
        self.sync(host := self.host())
        old = dict(self.files)
        for name in ("README.md", "d/1.bin"):
            self.put(name)
        self.s3.respond = lambda request: self.respond(request) if "list-type" in request.query else request.reply(404, NO_SUCH_KEY)
        self.assert_refused(host.start("fetch", PREFIX, "-o", host.got, "--update", "--delete"), (CORRUPT, "is listed, but not found"))
        self.assert_has(host.got, old)


class Producers(Live):
    @cases(*((seed,) for seed in range(SEEDS)))
    def test_random_syncs_end_beside_producers_and_damaged_responses(self, seed):
        """Producers write at a share of the requests, so their rate does not depend on the machine."""
        rng, turn = random.Random(seed), threading.Lock()
        agent, flags = (ALONE, AGENT, ONLY_COPY, (False, ("--origin-connections", 1)))[seed % 4]
        small, share = [f"{rng.choice('ade')}/{number}.json" for number in range(rng.choice((40, 120)))], rng.choice((0.05, 0.3))
        for name in small:
            self.put(name, rng.randbytes(rng.choice((100, 5000, 40_000))))
        versions, written = {}, [0]

        def produce(request):
            with turn:
                if rng.random() < share:
                    name = rng.choice(small)
                    self.drop(name) if name in self.files and rng.random() < 0.1 else self.put(name, rng.randbytes(rng.randrange(1, 9000)))
                    versions.setdefault(name, [None]).append(self.files.get(name))
                    written[0] += len(self.files.get(name, b""))
                if request.decoded.removeprefix("/bucket/data/") not in self.files:
                    self.on_read.pop(request.decoded.removeprefix("/bucket/data/"), None)
                self.respond(request)

        host, got = self.host(agent), {}
        for _ in range(2):
            versions = {name: [data] for name, data in self.files.items()}
            written[0], before, prefix = 0, self.s3.sent, self.total()
            for name in rng.sample(sorted(self.files), 2):
                self.damage(name)
            self.s3.respond = produce
            warnings = host.run("fetch", PREFIX, "-o", host.got, "--update", "--delete", *flags).error_text()
            with turn:
                self.s3.respond, self.on_read = self.respond, {}
            for name in got:  # --delete keeps the file of an object that was deleted after the last listing
                if None in versions.get(name, ()) and "changed after the listing" in warnings:
                    versions[name].append(got[name])
            got = {str(path.relative_to(host.got)): path.read_bytes() for path in files_in(host.got)}
            self.assertEqual([name for name in {*got, *versions} if got.get(name) not in versions.get(name, [None])], [], warnings)
            self.assertLessEqual(self.s3.sent - before, 2 * (prefix + written[0]))
        self.sync(host, "--update", "--delete", *flags)


class Resume(Live):
    def interrupt(self, host, flags, number):
        """Ends a fetch in the middle of a large object, and changes the README. Returns the bytes that are left."""
        self.put("large", os.urandom(2 * MIB))
        self.s3.hold_at(self.total() - MIB)
        fetch = host.start("fetch", PREFIX, "-o", host.got, "--origin-connections", 1, *flags)
        # Chunks may be written in any order.
        half = {self.files["large"][at:at + SAMPLE_BYTES] for at in range(0, MIB - CHUNK, SAMPLE_STEP)}
        wait_until(lambda: self.s3.holding.is_set() and half <= samples(host.folder), "half of the large object is on the disk", fetch)
        restarts = host.agent and number == signal.SIGKILL
        if restarts:
            host.agent.process.send_signal(signal.SIGSTOP)  # so that it does not see the command end
        fetch.stop(number)
        if restarts:
            host.agent.stop(number)
            host.restart_agent()
        self.s3.release()
        return MIB + self.change_readme()

    @cases(*((*way, number) for way in (ALONE, AGENT, ONLY_COPY) for number in (signal.SIGINT, signal.SIGKILL)))
    def test_a_fetch_resumes_under_another_listing(self, agent, flags, number):
        host = self.host(agent)
        left, before = self.interrupt(host, flags, number), self.s3.sent
        self.sync(host, "--origin-connections", 1, *flags)
        self.assertLess(self.s3.sent - before, left + 2 * CHUNK + GAP)

    def test_a_fetch_resumes_with_other_patterns(self):
        host = self.host(agent=True)
        left, before = self.interrupt(host, (), signal.SIGINT), self.s3.sent
        self.sync(host, "--origin-connections", 1, "--only", "*")
        self.assertLess(self.s3.sent - before, left + 2 * CHUNK + GAP)

    @cases(ALONE, AGENT, ONLY_COPY)
    def test_a_corrupt_byte_of_the_kept_files_is_not_delivered(self, agent, flags):
        host = self.host(agent)
        self.interrupt(host, flags, signal.SIGKILL)
        self.s3.ranges.clear()
        for name in ("d/2.bin", "large"):
            kept, = (path for path in files_in(host.folder) if path.is_file() and path.read_bytes().startswith(self.files[name][:100]))
            flip_bytes(kept, [OBJECT // 2])
        self.sync(host, "--origin-connections", 1, *flags)
        self.assertEqual({path.removeprefix("/bucket/data/") for path, _ in self.s3.ranges}, {"README.md", "d/0.bin", "d/2.bin", "large"})


class AccessChecks(Live):
    def test_an_agent_waits_for_a_server_that_drops_them(self):
        def respond(request):
            if request.decoded.endswith("2.bin") and drops:
                request.close_connection = drops.pop()
                if not drops:
                    request.reply(503, headers={"Retry-After": 60})
            else:
                self.respond(request)

        self.sync(host := self.host(agent=True))
        drops, self.s3.respond = [True] * 12, respond
        self.log_in(host, "ann").run("fetch", PREFIX, "--store-only")
        self.assertFalse(drops)

    @cases(("list-type",), ("2.bin",))
    def test_minio_may_restart_before_the_download(self, at):
        def respond(request):
            if at in request.path + str(request.query) and statuses:
                request.reply(statuses.pop(), headers={"Server": "MinIO", "Retry-After": 60})
            else:
                self.respond(request)

        statuses, self.s3.respond = [503, 499], respond
        self.host(agent=True).run("fetch", PREFIX, "--store-only")
        self.assertFalse(statuses)

    def test_only_the_same_credentials_skip_them_and_only_after_a_listing(self):
        self.s3.is_public, self.s3.denied["eve"] = False, {"data/d/3.bin"}
        host = self.host(agent=True)
        for key_id, asked in (("ann", self.files), ("ann", ()), ("bob", self.files), ("bob", ()), ("ann", ())):
            self.requests.clear()
            self.sync(self.log_in(host, key_id), "--overwrite")
            self.assertEqual(set(self.requests), set(asked), key_id)
        self.assertAlmostEqual(self.s3.sent, self.total(), delta=PROBES)
        denied = ("fetch", PREFIX, "-o", host.folder / "denied")
        for _ in range(2):
            self.assert_refused(self.log_in(host, "eve").start(*denied), (REFUSED, "3.bin"))
        self.log_in(host, "ann").env["AWS_SECRET_ACCESS_KEY"] = "wrong"
        self.assert_refused(host.start(*denied), (REFUSED, "SignatureDoesNotMatch"))
        self.s3.respond = lambda request: request.reply(403) if "list-type" in request.query else self.respond(request)
        self.assert_refused(self.log_in(host, "ann").start(*denied), (REFUSED, "403"))
        self.s3.respond, self.s3.denied["ann"] = self.respond, {"data/d/1.bin"}
        self.put("d/1.bin")
        self.sync(self.log_in(host, "bob"), "--overwrite")
        self.assert_refused(self.log_in(host, "ann").start(*denied), (REFUSED, "1.bin"))  # she has read only its earlier version
        self.assertFalse((host.folder / "denied").exists())


class BesideLastRelease(WithLastRelease, Live):
    def test_a_released_holder_does_no_harm(self):
        del self.host  # the attribute of Versions hides the method
        self.start_cluster(key=True)
        with self.by(OLD):
            self.sync(old := self.host(agent=True))
        self.change_readme()
        self.sync(self.host(agent=True))
        self.sync(self.host(agent=True), reads=self.change_readme())
        self.sync(old, "--overwrite", reads=0)
        self.assertLess(self.s3.sent, 2.1 * self.total())

    @cases((OLD, NEW), (NEW, OLD))
    def test_a_changed_and_a_damaged_object_in_a_mix_of_versions(self, agent, command):
        del self.host
        with self.by(agent):
            host = self.host(agent=True)
        self.before_first_read("d/4.bin", lambda: self.put("d/4.bin"))
        self.damage("d/1.bin")
        with self.by(command):
            self.sync(host, "--update", "--copy", "none")


if __name__ == "__main__":
    unittest.main()
