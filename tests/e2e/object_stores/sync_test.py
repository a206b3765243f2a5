"""The second version of a prefix, a model or a folder: what it costs, and that its bytes are right."""

import base64
import hashlib
import os
import shutil
import signal
import subprocess
import time
import unittest
import urllib.request
import zlib

from tests.e2e.object_stores.object_store_test import ObjectStore
from tests.e2e.upgrade.released_test import NEW, OLD, Versions, WithLastRelease
from tests.kit.harness import CORRUPT, LIMIT, USAGE, flip_bytes
from tests.kit.hosts import CHUNK, MIB, files_in
from tests.kit.object_stores import S3, Hub
from tests.kit.ports import reserved_address
from tests.kit.waiting import wait_until

PREFIX = "s3://bucket/data/"
OBJECT = 300_001
CONSTANT_ETAG = hashlib.md5(b"a gateway").hexdigest()
PROBES = 100  # bytes of access checks


def stored_bytes(host):
    files = [path.stat() for data in host.store.glob("contents/*/data") for path in files_in(data)]
    return sum({status.st_ino: status.st_size for status in files}.values())


class Synced(ObjectStore):
    def setUp(self):
        super().setUp()
        self.files, self.s3 = {}, self.own(S3({}))
        self.s3.is_public = True
        self.env["AWS_ENDPOINT_URL"] = self.s3.url
        self.clock = int(time.time()) - 1000
        for number in range(6):
            self.put(f"d/{number}.bin")

    def put(self, name, data=None):
        self.clock += 1
        self.files[name] = self.s3.files[f"data/{name}"] = os.urandom(OBJECT) if data is None else data
        self.s3.times[f"data/{name}"] = self.clock

    def drop(self, name):
        del self.files[name], self.s3.files[f"data/{name}"]

    def sync(self, host, *flags, source=PREFIX, reads=None):
        """Returns the last JSON event. `reads`: the bytes that the origin must send."""
        before = self.s3.sent
        done = host.run("fetch", source, "-o", host.got, "--json", *(flags or ("--update", "--delete"))).json_lines()[-1]
        self.assert_has(host.got, self.files)
        if reads is not None:
            self.assertAlmostEqual(self.s3.sent - before, reads, delta=PROBES)
        return done


class Prefixes(Synced):
    def test_a_cluster_reads_receives_and_stores_only_the_changed_object(self):
        self.start_cluster(key=True)
        first, second = self.host(agent=True), self.host(agent=True)
        for change, size in ((lambda: None, 6 * OBJECT), (lambda: self.put("d/2.bin"), OBJECT), (lambda: self.put("a", b"x" * 777), 777),
                             (lambda: self.drop("d/1.bin"), 0)):
            change()
            before = stored_bytes(first)
            self.sync(first, reads=size)
            self.assertLessEqual(self.sync(second, "--overwrite", reads=0)["bytes_fetched"], 1.1 * size)
            self.assertEqual([stored_bytes(first), stored_bytes(second)], [before + size] * 2)
        second.agent.stop()
        self.sync(self.host(agent=True), reads=0)

    def test_a_copy_with_the_mtimes_of_its_producer_is_kept_if_it_was_made_after_the_upload(self):
        (host := self.host()).got.joinpath("d").mkdir(parents=True)
        if subprocess.check_output(["stat", "-c", "%W", host.got]) == b"0\n":
            self.skipTest("this file system keeps no time of creation")
        for name, data in self.files.items():
            (host.got / name).write_bytes(data)
            os.utime(host.got / name, (1, 1))
        self.s3.times["data/d/1.bin"] += 2000
        self.sync(host, reads=OBJECT)

    def test_an_update_fetches_only_what_the_target_lacks(self):
        for host in (self.host(), self.host(agent=True)):
            self.sync(host, "--overwrite")
            if host.agent:
                host.run("gc")
            before = self.s3.sent
            self.assertEqual(set(self.sync(host)["updated"].values()), {0})
            self.assertEqual(self.s3.sent, before)
            self.put("d/0.bin", os.urandom(1234))
            (host.got / "d/3.bin").write_bytes(bytes(OBJECT))
            done = self.sync(host, reads=1234 + OBJECT)
            self.assertEqual((done["updated"]["replaced"], done["bytes_total"]), (2, sum(map(len, self.files.values()))))
            self.drop("d/0.bin")
            self.put(f"empty-{host.folder.name}", b"")
            self.assertEqual(self.sync(host, reads=0)["updated"], {"added": 1, "replaced": 0, "metadata": 0, "deleted": 1})
            self.put("d/0.bin")

    def test_a_copy_without_an_index_is_recognised_by_its_checksums(self):
        host = self.host()
        self.sync(host)
        shutil.rmtree(host.folder / "state")
        parts = [os.urandom(size) for size in (5 * MIB, 10)]
        etag = hashlib.md5(b"".join(hashlib.md5(part).digest() for part in parts)).hexdigest()
        self.s3.headers_of = lambda key: {"ETag": f'"{etag}-2"'} if key == "data/x" else {}
        self.put("x", b"".join(parts))
        (host.got / "x").write_bytes(self.files["x"])
        self.sync(host, reads=0)
        before = self.s3.sent
        host.run("fetch", PREFIX + "d/1.bin", "-o", host.got / "d/1.bin", "--update")
        self.assertLess(self.s3.sent - before, PROBES)

    def test_delete_spares_what_the_patterns_leave_out(self):
        for host in (self.host(), self.host(agent=True)):
            self.sync(host)
            for name in (".env", "old.bin", "notes.txt"):
                (host.got / name).touch()
            update = ("fetch", PREFIX, "-o", host.got, "--update", "--delete")
            self.assertEqual(host.run(*update, "--only", "*.bin", "--dry-run").first_line(), "delete   old.bin")
            self.assertNotIn("nothing in", host.run(*update, "--except", ".env", "--except", "*.txt", "--except", "1.bin").error_text())
            self.assert_has(host.got, {**self.files, ".env": b"", "notes.txt": b""})

    def test_a_dry_run_downloads_nothing(self):
        for host in (self.host(), self.host(agent=True)):
            self.sync(host)
            self.put("d/1.bin")
            self.put("d/2.bin", os.urandom(len(self.files["d/2.bin"]) + 1))
            self.put(new := f"new-{host.folder.name}")
            before = len(self.s3.ranges)
            changes = host.run("fetch", PREFIX, "-o", host.got, "--update", "--dry-run", "--json").json_lines()
            self.assertEqual([(each["change"], each["path"], each.get("detail")) for each in changes[:-1]],
                             [("replace", "d/1.bin", None), ("replace", "d/2.bin", None), ("add", new, None)])
            self.assertEqual(changes[-1]["updated"]["replaced"], 2)
            single = host.run("fetch", PREFIX + "d/1.bin", "-o", host.got / "d/1.bin", "--update", "--dry-run")
            self.assertIn("not compared", single.first_line())
            self.assertEqual(self.s3.ranges[before:], [])

    def test_max_delete_is_not_blamed_on_the_store(self):
        host = self.host(agent=True)
        self.sync(host, "--copy", "none")
        self.drop("d/1.bin")
        self.drop("d/2.bin")
        self.put("new")
        for copy in ("none", "auto"):
            update = host.start("fetch", PREFIX, "-o", host.got, "--copy", copy, "--update", "--delete", "--max-delete", 1)
            self.assert_refused(update, (LIMIT, "--max-delete is 1"))
            self.assertNotIn("without the agent", update.error_text())

    def test_an_emptied_prefix_reports_its_deletions(self):
        self.sync(host := self.host())
        self.files, self.s3.files = {"_SUCCESS": b""}, {"data/": b"", "data/_SUCCESS": b""}
        self.assertEqual(self.sync(host)["updated"]["deleted"], 7)

    def test_inspect_and_verify(self):
        for host in (self.host(), self.host(agent=True)):
            self.assertEqual([each["path"] for each in host.run("inspect", PREFIX, "--files", "--json").json_lines()[0]["files"]], list(self.files))
            self.sync(host)
            host.run("verify", PREFIX, host.got)
            flip_bytes(host.got / "d/1.bin", [5])
            (host.got / "d/2.bin").rename(host.got / "x")
            verify = host.start("verify", PREFIX, host.got, "--json")
            self.assertEqual(verify.wait(), CORRUPT)
            self.assertEqual(verify.json_lines()[0]["differences"], ["different: d/1.bin", "missing: d/2.bin", "extra: x"])

    def test_a_detached_fetch_survives_a_restart_and_stores_no_credentials(self):
        host = self.host(agent=True)
        self.assert_refused(host.start("fetch", PREFIX, "--detach", "--header", "X-Token: 1"), (USAGE, "credentials"))
        self.s3.hold_at(OBJECT)
        host.run("fetch", PREFIX, "--detach", "--pin")
        host.agent.stop(signal.SIGKILL)
        self.s3.release()
        host.restart_agent()
        wait_until(lambda: not (host.store / "detached").read_text(), "the fetch has ended", host.agent)
        self.assertTrue(host.listed()[PREFIX]["pinned"])
        self.sync(host, reads=0)

    def test_replicas_follow_a_change_by_its_files(self):
        self.start_cluster(key=True)
        runner, holder = self.host(agent=True), self.host().start_agent(*self.network_flags, "--replica-space", "10MiB")
        runner.run("replicate", PREFIX, "--copies", 1, "--wait")
        self.put("d/0.bin", os.urandom(OBJECT + 5))
        runner.run("replicate", PREFIX, "--copies", 1, "--wait")
        self.assertLess(holder.run("status", "--json").json_lines()[0]["received_bytes"], 7.3 * OBJECT)
        runner.agent.stop()
        self.sync(self.host(agent=True), reads=0)


class RightBytes(Synced):
    def test_an_object_with_the_same_etag_and_another_time_is_another_object(self):
        self.start_cluster(key=True)
        # A mismatch is read again, and so are two other objects, to learn whether the ETags are MD5s.
        for etag, reads in (("0" * 32 + "-1", 1), (hashlib.md5(self.files["d/1.bin"]).hexdigest(), 4)):
            self.s3.headers_of = lambda key: {"ETag": f'"{etag}"'}
            alone, first, second = self.host(), self.host(agent=True), self.host(agent=True)
            self.sync(alone)
            self.sync(first)
            self.put("d/1.bin")
            self.sync(second)  # its peer has the old bytes
            self.sync(alone, reads=reads * OBJECT)
            self.sync(first, "--overwrite")

    def test_a_replica_does_not_serve_an_older_object_with_the_same_etag(self):
        self.start_cluster(key=True)
        self.s3.headers_of = lambda key: {"ETag": f'"{CONSTANT_ETAG}-1"'}
        runner = self.host(agent=True)
        self.host().start_agent(*self.network_flags, "--replica-space", "10MiB")
        runner.run("replicate", PREFIX, "--copies", 1, "--wait")
        runner.agent.stop()
        self.put("d/1.bin")
        self.sync(self.host(agent=True))

    def test_a_body_that_fails_its_checksum_is_not_stored(self):
        self.start_cluster(key=True)
        host = self.host(agent=True)
        for size in (1000, 3 * MIB):
            for name in ("crc32", "sha256", "md5"):
                good = os.urandom(size)
                value = zlib.crc32(good).to_bytes(4, "big") if name == "crc32" else hashlib.sha256(good).digest()
                stated = {"Server": "AmazonS3"} if name == "md5" else {f"x-amz-checksum-{name}": base64.b64encode(value).decode()}
                self.s3.headers_of = lambda key: {"ETag": f'"{hashlib.md5(good).hexdigest()}"', **stated} if key == "data/x" else {}
                self.put("x", bytes([good[0] ^ 1]) + good[1:])
                self.assert_refused(host.start("fetch", PREFIX, "-o", host.got, "--update"), (CORRUPT, f"(?i)checksum mismatch: its {name[:3]}"))
                with open(os.devnull, "wb") as output:
                    self.assertEqual(host.start("fetch", PREFIX + "x", "-o", "-", stdout=output).wait(), CORRUPT)
                self.files["x"] = self.s3.files["data/x"] = good
                self.sync(host)

    def upload_in_parts(self, sizes, suffix="", is_composite=True):
        """Returns the object, whose SHA-256 the bucket states with this suffix."""
        parts = [os.urandom(size) for size in sizes]
        value = hashlib.sha256(b"".join(hashlib.sha256(part).digest() if is_composite else part for part in parts)).digest()
        stated = {"x-amz-checksum-sha256": base64.b64encode(value).decode() + suffix, "ETag": f'"{value.hex()[:32]}-{len(sizes)}"'}
        self.s3.headers_of = lambda key: stated if key == "data/x" else {}
        self.s3.part_sizes["data/x"] = sizes
        self.put("x", b"".join(parts))
        return self.files["x"]

    def test_the_checksum_of_a_multipart_upload(self):
        unequal, seemingly_equal = [5000, 3000, 8000, 10], [500, 400, *[500] * 15, 600, 10]
        for host in (self.host(), self.host(agent=True)):
            fetch = ("fetch", PREFIX, "-o", host.got, "--update")
            for upload in ((unequal, "-4"), (seemingly_equal, "-19"), (unequal,), (seemingly_equal,), ([1000],), (unequal, "", False)):
                with self.subTest(upload=upload, agent=bool(host.agent)):
                    data = self.upload_in_parts(*upload)
                    self.put("x", data[:-1] + bytes([data[-1] ^ 1]))
                    self.assert_refused(host.start(*fetch), (CORRUPT, "checksum mismatch"))
                    self.put("x", data)
                    self.assertNotIn("cannot verify", host.run(*fetch).error_text())
                    self.assert_has(host.got, self.files)

    def test_a_checksum_that_cannot_be_verified_is_reported(self):
        for host in (self.host(), self.host(agent=True)):
            def warnings():
                return host.run("fetch", PREFIX + "x", "-o", host.got, "--overwrite").error_text()

            for suffix, is_composite in (("-2", True), ("", True), ("", False)):
                self.upload_in_parts([1000, 10], suffix, is_composite)
                self.s3.part_sizes.clear()
                self.assertEqual("cannot verify the checksum of the file: the server does not state the sizes" in warnings(), is_composite)
            self.s3.headers_of = lambda key: {"x-amz-checksum-xxhash64": "AAAAAAAAAAA="}
            self.put("x", os.urandom(1000))
            self.assertIn("does not support its algorithm", warnings())
            self.s3.headers_of = lambda key: {}
            self.put("x", os.urandom(1000))
            self.assertNotIn("cannot verify", warnings())

    def test_a_host_that_may_not_ask_for_checksums_says_so(self):
        self.start_cluster(key=True)
        respond = self.s3.respond
        self.s3.respond = lambda request: request.reply(405) if request.command == "HEAD" else respond(request)
        self.s3.headers_of = lambda key: {"ETag": f'"{hashlib.sha1(key.encode()).hexdigest()}"'}
        self.sync(self.host(agent=True))
        self.assertRegex(self.host().run("fetch", PREFIX, *self.network_flags).error_text(), "d/0.bin: .* refuses HEAD .*objects: 6")

    def test_a_corrupt_file_of_the_store_is_not_reused(self):
        host = self.host(agent=True)
        self.sync(host)
        stored, = host.store.glob("contents/*/data/d/4.bin")
        stored.chmod(0o644)
        flip_bytes(stored, [OBJECT // 2])
        stored.chmod(0o444)
        self.put("d/0.bin")
        self.sync(host, "--overwrite", reads=2 * OBJECT)

    def test_a_repair_fetches_only_the_lost_file(self):
        host = self.host(agent=True)
        self.sync(host)
        stored, = host.store.glob("contents/*/data/d/4.bin")
        stored.chmod(0o644)
        flip_bytes(stored, [OBJECT // 2])
        self.sync(host, "--overwrite", reads=OBJECT)


class Store(Synced):
    def version(self, number):
        """A folder under an unrelated name, in which an early file changes its size."""
        self.files["a.json"] = os.urandom(100 + number)
        folder = self.folder / os.urandom(4).hex()
        for name, data in self.files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(data)
        return self.serve_link(folder)

    def test_a_model_file_is_fetched_and_stored_once(self):
        hub = self.own(Hub({**self.files, "README.md": b"1"}))
        self.env["HF_ENDPOINT"] = hub.url
        host = self.host(agent=True)
        by_digest = [(f"{hub.storage.url}/{name}", "--sha256", hashlib.sha256(data).hexdigest()) for name, data in self.files.items()]
        for source in (by_digest[0], by_digest[1][:1], by_digest[1], ("hf://org/model", "--only", "[0-3].bin"), ("hf://org/model",), by_digest[5]):
            host.run("fetch", *source, "--store-only")
        self.files["README.md"] = b"22"
        hub.push(self.files)
        self.sync(host, source="hf://org/model")
        self.assertAlmostEqual(hub.storage.sent, 6 * OBJECT, delta=PROBES)
        self.assertEqual(stored_bytes(host), 6 * OBJECT + 3)

    def test_the_hub_mirror_shares_its_files_with_fetch(self):
        hub, mirror = self.own(Hub(self.files)), reserved_address()
        self.env["HF_ENDPOINT"] = hub.url
        host = self.host().start_agent("--images", mirror, "--hub", hub.url)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for name in ("d/0.bin", "d/1.bin"):
            with direct.open(f"http://{mirror}/hf/org/model/resolve/{hub.commit}/{name}") as response:
                self.assertEqual(response.read(), self.files[name])
            wait_until(lambda: all(row["activity"] == "serving" for row in host.listed().values()), "the file is stored", host.agent)
            host.run("fetch", "hf://org/model", "--store-only")
        self.assertAlmostEqual(hub.storage.sent, 6 * OBJECT, delta=PROBES)
        self.assertEqual(stored_bytes(host), 6 * OBJECT)

    def test_a_digest_does_not_reveal_a_private_file(self):
        hub = self.own(Hub(self.files, "hf_token_of_ann"))
        self.env |= {"HF_ENDPOINT": hub.url, "HF_TOKEN": hub.token}
        host = self.host(agent=True)
        self.sync(host, source="hf://org/model")
        wanted = hashlib.sha256(self.files["d/0.bin"]).hexdigest()
        self.assert_refused(host.start("fetch", f"{hub.storage.url}/d/1.bin", "--sha256", wanted, "--store-only"), (CORRUPT, "mismatch"))

    def test_ten_pinned_versions_fit_in_the_space_of_one(self):
        host = self.host().start_agent("--max-size", "2MiB")
        versions = []
        for number in range(10):
            _, link = self.version(number)
            versions.append((link, dict(self.files), self.sync(host, "--overwrite", "--pin", source=link)["id"]))
            self.stop_seeder()
            if number == 5:
                host.agent.stop(signal.SIGKILL)
                self.sync(host.restart_agent(), "--overwrite", source=link)
        self.assertLess(stored_bytes(host), 6.1 * OBJECT)
        self.assert_refused(host.start("fetch", PREFIX, "--store-only"), (LIMIT, "pinned"))
        for link, self.files, content in versions:
            self.sync(host, "--overwrite", source=link)
            host.run("unpin", content)
        self.sync(host, "--overwrite", source=link)
        host.run("fetch", PREFIX, "--store-only")
        self.assertEqual(list(host.listed()), [PREFIX])

    def test_a_wrong_guess_and_a_repair_leave_the_other_version_alone(self):
        host = self.host().start_agent("--max-size", int(7.5 * OBJECT))
        _, first = self.version(0)
        old_files, old = dict(self.files), self.sync(host, "--overwrite", "--pin", source=first)["id"]
        self.files["d/3.bin"] = b"new header" + self.files["d/3.bin"][10:]
        relay, second = self.version(1)
        new = self.sync(host, "--overwrite", "--pin", source=second)["id"]
        self.assert_has(host.store / "contents" / old / "data", old_files)
        shared = [host.store / "contents" / each / "data/d/5.bin" for each in (old, new)]
        self.assertTrue(shared[0].samefile(shared[1]))
        shared[0].chmod(0o644)
        flip_bytes(shared[0], [2 * CHUNK])
        host.run("verify", old)
        self.stop_seeder()
        host.run("verify", new)  # from the repaired version
        self.assertTrue(shared[0].samefile(shared[1]))
        self.sync(host, "--overwrite", source=second)
        self.assertLess(relay.sent, OBJECT)

    def test_update_with_pin_reuses_the_target(self):
        host = self.host()
        self.sync(host, source=self.version(0)[1])
        relay, link = self.version(1)
        self.sync(host.start_agent(), "--update", "--pin", source=link)
        self.assertLess(relay.sent, OBJECT)
        self.assertEqual([(each["state"], each["pinned"]) for each in host.listed().values()], [("complete", True)])


class BesideLastRelease(WithLastRelease, Synced):
    def setUp(self):
        super().setUp()
        del self.host  # the attribute of Versions hides the method
        self.start_cluster(key=True)

    def test_agents_share_a_prefix_both_ways(self):
        with self.by(OLD):
            old = self.host(agent=True)
        new = self.host(agent=True)
        for first, second in ((old, new), (new, old)):
            self.put("d/0.bin")
            self.sync(first)
            self.sync(second, reads=0)

    def test_an_old_agent_cannot_pass_off_an_older_object_with_the_same_etag(self):
        self.s3.headers_of = lambda key: {"ETag": f'"{CONSTANT_ETAG}"'}
        with self.by(OLD):
            self.sync(self.host(agent=True))
        self.put("d/1.bin")
        self.sync(self.host(agent=True))

    def test_a_store_is_reused_after_an_upgrade_and_a_downgrade(self):
        with self.by(OLD):
            self.sync(host := self.host(agent=True))
        self.put("d/0.bin")
        for version, reads in ((NEW, OBJECT), (OLD, 0)):
            host.agent.stop()
            with self.by(version):
                self.sync(host.restart_agent(), "--overwrite", reads=reads)


class StoreOf3e1a047(Versions, Synced):
    commit = "3e1a047"

    def test_its_objects_are_reused_after_the_upgrade(self):
        del self.host  # the attribute of Versions hides the method
        with self.by(OLD):
            self.start_cluster(key=True)
            self.sync(host := self.host(agent=True))
        for process in reversed(self.processes):
            process.stop()

        self.tracker(*self.key_flags, listen=self.tracker_flags[1])
        self.put("d/0.bin")
        self.sync(host.restart_agent(), "--overwrite", reads=OBJECT)


if __name__ == "__main__":
    unittest.main()
