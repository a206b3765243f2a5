"""The requests that a fetch costs its origin, and that saving them opens no access and hides no damage."""

import base64
import collections
import hashlib
import os
import re
import threading
import unittest
import zlib

from tests.e2e.object_stores.live_objects_test import AGENT, ALONE, ONLY_COPY, Live, cases
from tests.e2e.object_stores.object_store_test import HUB_TOKEN
from tests.e2e.object_stores.sync_test import PREFIX
from tests.kit.harness import CORRUPT, LIMIT, OK, REFUSED, USAGE
from tests.kit.hosts import MIB, http_get, needs_fuse, samples
from tests.kit.object_stores import Hub
from tests.kit.waiting import DEADLINE, wait_until

UNIFORM = ("--uniform-access", PREFIX)


class Cluster(Live):
    def setUp(self):
        super().setUp()
        self.s3.is_public = False
        self.start_cluster(key=True)

    def member(self, key_id="ann", *flags):
        return self.log_in(self.host().start_agent(*self.network_flags, *flags), key_id)

    def encrypt(self):
        """As with a KMS key, the ETags are no MD5s, and only a whole object or HEAD has the checksum."""
        def headers_of(key):
            data = self.s3.files[key]
            return {"ETag": f'"{hashlib.sha1(data).hexdigest()[:32]}"', "x-amz-server-side-encryption": "aws:kms",
                    "x-amz-checksum-crc32": base64.b64encode(zlib.crc32(data).to_bytes(4)).decode()}
        self.s3.headers_of = headers_of

    def requests_of(self, host, *flags):
        self.requests.clear()
        self.sync(host, "--overwrite", *flags)
        return len(self.requests)

    def assert_denied(self, host, name, *flags, source=PREFIX):
        self.assert_refused(host.start("fetch", source, "-o", host.folder / "denied", *flags), (REFUSED, name))
        self.assertFalse((host.folder / "denied").exists())


class Requests(Cluster):
    def setUp(self):
        super().setUp()
        for number in range(40):
            self.put(f"small/{number}", os.urandom(4000))

    @cases((False,), (True,))
    def test_each_host_sends_one_request_for_each_object(self, is_encrypted):
        if is_encrypted:
            self.encrypt()
        self.assertEqual(self.requests_of(self.member()), len(self.files) + 1)
        for flags in ((), ("--copy", "none")):
            self.assertEqual(self.requests_of(self.member("bob"), *flags), len(self.files))
        self.change_readme()  # the others now come from another listing
        self.assertEqual(self.requests_of(self.member()), len(self.files) + 1)

    @cases((False,), (True,))
    def test_with_uniform_access_a_further_host_sends_one_request(self, is_encrypted):
        if is_encrypted:
            self.encrypt()
        self.assertEqual(self.requests_of(self.member("ann", *UNIFORM)), len(self.files) + 1)
        second = self.member("bob", *UNIFORM)
        self.assertEqual([self.requests_of(second), self.requests_of(second), self.requests_of(self.log_in(second, "cay"))], [1, 0, 1])

    def test_without_a_holder_that_has_verified_them_a_host_asks_for_the_checksums(self):
        self.encrypt()
        holder = self.log_in(self.host(), "ann")
        fetch = holder.start("fetch", PREFIX, "-o", holder.got, "--linger", DEADLINE, *self.network_flags)
        wait_until(holder.got.exists, "the first host has all", fetch)
        stated = self.s3.headers_of
        self.s3.headers_of = lambda key: stated(key) | ({"x-amz-checksum-crc32": "AAAAAA=="} if key.endswith("3.bin") else {})
        self.assert_refused(self.member("bob", *UNIFORM).start("fetch", PREFIX, "--store-only"), (CORRUPT, "3.bin"))

    @cases((None,), (HUB_TOKEN,))
    def test_a_hub_gets_one_request_for_each_file(self, token):
        self.files = {"a.bin": os.urandom(20 * MIB), "b.bin": os.urandom(12 * MIB), "tokenizer.json": os.urandom(9 * MIB), "config.json": b"{}"}
        hub, asked = self.own(Hub(self.files)), collections.Counter()
        respond = hub.respond

        def count(request):
            asked.update(re.findall(r"/resolve/\w+/(.*)", request.decoded))
            respond(request)

        hub.respond = count
        self.env |= {"HF_ENDPOINT": hub.url, "HF_TOKEN": token or ""}
        self.sync(self.member(), source="hf://org/model")
        self.assertEqual(asked, dict.fromkeys(self.files, 1))


class Access(Cluster):
    @cases(*((*way, is_other_listing) for way in (ALONE, AGENT, ONLY_COPY) for is_other_listing in (False, True)))
    def test_no_byte_of_a_denied_object_comes_from_a_peer(self, agent, flags, is_other_listing):
        self.s3.denied["eve"] = {"data/d/4.bin"}
        self.sync(holder := self.member())
        if is_other_listing:
            self.change_readme()
        host = self.log_in(self.host(agent), "eve")
        self.assert_denied(host, "4.bin", *flags, *(() if agent else self.network_flags))
        self.assertFalse(samples(holder.got / "d/4.bin") & samples(host.folder))

    def test_a_stored_file_of_another_listing_needs_access_too(self):
        self.s3.denied["eve"] = {"data/d/4.bin"}
        self.sync(host := self.member())
        self.assert_denied(self.log_in(host, "eve"), "4.bin", source=PREFIX + "d/")

    def test_a_later_caller_neither_completes_nor_shares_the_refusal_of_an_earlier_one(self):
        self.s3.denied["eve"] = {"data/d/4.bin"}
        is_reading, may_go_on = threading.Event(), threading.Event()
        self.before_first_read("d/4.bin", lambda: is_reading.set() or may_go_on.wait(DEADLINE))
        host = self.member("eve")
        denied = host.start("fetch", PREFIX, "-o", host.folder / "denied")
        wait_until(is_reading.is_set, "the download has begun", denied)
        allowed = self.log_in(host, "ann").start("fetch", PREFIX, "-o", host.got, "--json")
        allowed.wait_line(allowed.out, lambda line: '"progress"' in line)
        may_go_on.set()
        self.assert_refused(denied, (REFUSED, "4.bin"))
        self.assertEqual(allowed.wait(), OK)
        self.assert_has(host.got, self.files)
        self.assertFalse((host.folder / "denied").exists())

    def test_uniform_access_covers_only_its_prefix_and_needs_one_read(self):
        self.put("data.txt")
        self.s3.denied = {"eve": {"data/data.txt"}, "mal": set(self.s3.files)}
        self.sync(host := self.member("ann", "--uniform-access", f"{PREFIX}d/,s3://other,gs://bucket"))
        self.assert_denied(self.log_in(host, "eve"), "data.txt")
        self.assert_denied(self.log_in(host, "mal"), "0.bin", source=PREFIX + "d/")

        other = self.own(type(self.s3)(self.s3.files))
        host.env["AWS_ENDPOINT_URL"] = other.url
        host.run("fetch", PREFIX, "--store-only")
        del host.env["AWS_ENDPOINT_URL"]
        self.assert_denied(host, "0.bin", source=PREFIX + "d/")

    def test_uniform_access_needs_a_key_and_a_prefix(self):
        agent = ("agent", "--store", self.folder / "store", "--socket", self.folder / "socket", "--uniform-access")
        self.assert_refused(self.publisher.start(*agent, PREFIX), (USAGE, "--cluster-key"))
        for url in ("s3://bucket/data", "s3://bucket/*/", "hf://org/model/", "bucket/", "az://c/?sig=topsecret"):
            self.assert_refused(refused := self.publisher.start(*agent, url, *self.key_flags), (USAGE, "a prefix that ends in"))
            self.assertNotIn("topsecret", refused.error_text())


class Replicas(Cluster):
    def test_a_replica_serves_the_listed_versions_of_its_parts_after_an_access_check(self):
        for number in range(120):  # so many that the list is unloaded
            self.put(f"small/{number}", os.urandom(100))
        publisher, holder = self.member(), self.member("bob", "--replica-space", "1G")
        publisher.run("replicate", PREFIX, "--except", "no/such", "--copies", "1", "--wait")
        publisher.agent.stop()
        holder.agent.stop()
        holder.restart_agent()

        self.put("d/2.bin", b"new" * 1000)
        self.assert_reads(holder, PREFIX + "d/1.bin", "-o", holder.folder / "one", reads=0)
        self.assertEqual((holder.folder / "one").read_bytes(), self.files["d/1.bin"])
        self.assert_reads(holder, PREFIX + "d/", "-o", holder.got, reads=3000)
        self.assert_has(holder.got, {name[2:]: data for name, data in self.files.items() if name.startswith("d/")})
        holder.run("rm", PREFIX + "d/")
        wait_until(lambda: self.is_lent("d/5.bin"), "a host without the replica gets an object from it")

        self.s3.denied["eve"] = {"data/d/4.bin"}
        self.assert_denied(self.log_in(holder, "eve"), "4.bin", source=PREFIX + "d/")

    def is_lent(self, name):
        host, before = self.member(), self.s3.sent
        host.run("fetch", PREFIX + name, "-o", host.got)
        host.agent.stop()
        return self.s3.sent - before < 100


@needs_fuse
class Mounts(Cluster):
    def assert_only_one_is_lost(self, at, changed, versions):
        for name in self.files.keys() - {changed}:
            self.assertTrue((at / name).read_bytes() == self.files[name], name)
        try:
            self.assertTrue((at / changed).read_bytes() in versions)
        except OSError as error:
            self.assertEqual(error.strerror, "Input/output error")

    @cases((False, "put"), (True, "put"), (True, "drop"))
    def test_the_neighbours_of_a_changed_object_stay_readable(self, agent, change):
        self.put("d/2.log", b"old")
        self.before_first_read("d/2.log", lambda: getattr(self, change)("d/2.log"))
        self.log_in(self.host(agent), "ann").mount(PREFIX, self.folder / "at")
        self.assert_only_one_is_lost(self.folder / "at", "d/2.log", [])

    @cases(("bytes=0-0",), (None,))
    def test_a_change_at_its_access_check_or_its_checksum_ends_no_mount(self, byte_range):
        self.put("large", old := os.urandom(9 * MIB))
        has_changed = threading.Event()

        def respond(request):
            is_due = request.headers["Range"] == byte_range if byte_range else request.command == "HEAD"
            if is_due and request.decoded.endswith("large"):
                if not byte_range:
                    wait_until(lambda: self.s3.sent >= self.total(), "all is downloaded")
                self.put("large")
                has_changed.set()
            self.respond(request)

        self.s3.respond = respond
        mount = self.member().mount(PREFIX, self.folder / "at")
        wait_until(has_changed.is_set, "the object changes", mount)
        self.assert_only_one_is_lost(self.folder / "at", "large", [old])
        self.assertIsNone(mount.process.poll())

    def test_a_prefix_that_does_not_fit_gets_advice_that_works(self):
        host = self.member("ann", "--max-size", "1MiB")
        self.assert_refused(refused := host.start_mount(PREFIX, self.folder / "at", "--agent", host.env["P2P_AGENT"]), (LIMIT, "--only"))
        self.assertIn("--on-demand", refused.error_text())
        host.mount(PREFIX, self.folder / "at", "--only", "1.bin")


class Reports(Cluster):
    def test_each_failed_fetch_counts_once_in_whatever_phase(self):
        host = self.member()

        def failures():
            return int(re.search(rb'p2p_agent_fetches_total{outcome="failed"} (\d+)', http_get(host.http, "/metrics")[1])[1])

        def assert_counts(text, *arguments):
            before = failures()
            self.assertNotEqual(host.start("fetch", *arguments).wait(), OK)
            host.agent.wait_line(host.agent.err, lambda line: "the fetch of" in line and text in line)
            self.assertEqual(failures(), before + 1, text)

        assert_counts("no objects", "s3://bucket/typo/", "--store-only")
        for name in ("README.md", "d/4.bin"):
            self.s3.denied["ann"] = {f"data/{name}"}
            assert_counts(name, PREFIX, "-o", host.got)
        self.s3.denied.clear()

        self.before_first_read("d/4.bin", lambda: self.put("d/4.bin"))
        self.sync(host)
        self.drop("d/1.bin")
        assert_counts("--max-delete", PREFIX, "-o", host.got, "--update", "--delete", "--max-delete", "0")
        self.assertEqual(failures(), 4)


if __name__ == "__main__":
    unittest.main()
