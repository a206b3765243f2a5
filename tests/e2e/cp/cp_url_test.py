"""`p2p cp URL --update` reads from the origin only the objects that some host lacks."""

import collections
import hashlib
import os
import signal
import time
import unittest.mock

from tests.e2e.cp.cp_agents_test import SOURCE, WithAgents
from tests.e2e.cp.cp_test import Copies
from tests.e2e.upgrade.released_test import NEW, OLD, WithLastRelease
from tests.kit import object_stores
from tests.kit.harness import BINARY, CORRUPT, FAILED, INTERRUPTED, LIMIT, OK, UNREACHABLE, USAGE, flip_bytes
from tests.kit.hosts import digest, files_in
from tests.kit.object_stores import S3, Hub
from tests.kit.waiting import DEADLINE
from tests.kit.wire import Origin

PREFIX = "s3://bucket/data/"
OBJECT = 50_001
PROBES = 100  # bytes of access checks
MIRROR = ("--update", "--delete")


class FromBucket(Copies):
    def setUp(self):
        super().setUp()
        self.s3 = S3({})
        self.addCleanup(self.s3.close)
        self.s3.is_public = True
        self.env = {name: value for name, value in self.env.items() if not name.startswith(("AWS_", "HF_", "HUGGING_"))}
        self.env |= {"AWS_ENDPOINT_URL": self.s3.url, "AWS_EC2_METADATA_DISABLED": "true", "HOME": str(self.folder)}

        (installed := self.folder / "installed").mkdir()
        (installed / "p2p").symlink_to(BINARY)
        self.env["PATH"] = f"{installed}:{self.env['PATH']}"
        self.rsh.write_text(self.rsh.read_text().replace("case $1 in", f'echo "$1" >>{self.folder}/logins\ncase $1 in'))

        self.files, self.clock = {}, int(time.time()) - 10_000
        for name in ("one", "two", "sub/three", "sub/four.log"):
            self.put(name)

    def put(self, name, data=None):
        self.clock += 1
        self.files[name] = self.s3.files[f"data/{name}"] = os.urandom(OBJECT) if data is None else data
        self.s3.times[f"data/{name}"] = self.clock

    def drop(self, name):
        del self.files[name], self.s3.files[f"data/{name}"]

    def copy_on(self, host):
        return self.hosts / host / "data"

    def write_copies(self, *hosts):
        """As another tool would."""
        for host in hosts:
            for name, data in self.files.items():
                self.random_file(self.copy_on(host) / name, 0).write_bytes(data)

    def assert_has(self, host, files=None):
        self.assertEqual({str(path.relative_to(self.copy_on(host))): digest(path.read_bytes()) for path in files_in(self.copy_on(host))},
                         {name: digest(data) for name, data in (self.files if files is None else files).items()}, host)

    def sync(self, hosts, *flags, reads, source=PREFIX, path="", code=OK):
        """`reads` is the number of objects that the origin must send. Returns the result of each host."""
        (logins := self.folder / "logins").write_text("")
        before = self.s3.sent
        results = self.cp(source, f"{hosts}:{path}", *flags, code=code)
        self.logins = collections.Counter(logins.read_text().split())
        self.assertAlmostEqual(self.s3.sent - before, reads * OBJECT, delta=PROBES, msg=self.process.error_text())
        if code == OK:
            self.assertEqual(list(self.folder.glob("p2p-cp-*")), [])
        return results

    def mirror(self, hosts, *flags, reads):
        """Returns how many paths each host has added, replaced and deleted."""
        results = self.sync(hosts, *MIRROR, *flags, reads=reads)
        for host in results:
            self.assert_has(host)
        self.assertNotRegex(self.process.error_text(), "warning: (?!this host has no network address)")
        return {host: tuple(each["updated"][key] for key in ("added", "replaced", "deleted")) for host, each in results.items() if "updated" in each}

    def changes(self):
        return sorted((each["host"], each["change"], each["path"]) for each in self.process.json_lines() if each["event"] == "change")

    def at_second_login(self, host, command):
        self.login(host, f"[ ! -e seen ] || {{ rm login; {command}; }}; touch seen")


class Reads(FromBucket):
    def test_only_changed_objects_are_read_and_only_hosts_that_differ_get_a_second_login(self):
        self.mirror("a,b", reads=4)
        self.assertEqual(self.mirror("a,b", reads=0), {"a": (0, 0, 0), "b": (0, 0, 0)})
        self.assertEqual(self.logins, {"a": 1, "b": 1})
        done = self.process.json_lines()[-1]
        self.assertEqual((done["name"], done["bytes"], done["hosts"], done["unchanged"]), ("data", 4 * OBJECT, 2, 2))

        self.put("two")
        self.put("sub/new")
        self.assertEqual(self.mirror("a,b", reads=2), {"a": (1, 1, 0), "b": (1, 1, 0)})
        self.assertEqual(self.process.json_lines()[-1]["bytes"], 5 * OBJECT)

        (self.copy_on("b") / "one").unlink()
        self.assertEqual(self.mirror("a,b", reads=1), {"a": (0, 0, 0), "b": (1, 0, 0)})
        self.assertEqual(self.logins, {"a": 1, "b": 2})

    def test_hosts_that_lack_different_objects_get_their_own(self):
        self.write_copies("a", "b", "c")
        (self.copy_on("a") / "one").unlink()
        flip_bytes(self.copy_on("b") / "sub/three", [7])
        (self.copy_on("c") / "extra").touch()
        self.assertEqual(self.mirror("a,b,c", reads=2), {"a": (1, 0, 0), "b": (0, 1, 0), "c": (0, 0, 1)})
        self.mirror("a,b,new", reads=4)

    def test_deletions_read_nothing_and_obey_their_limit(self):
        self.write_copies("a")
        whole = dict(self.files)
        self.drop("one")
        self.drop("sub/three")
        self.sync("a", "--update", reads=0)
        self.put("two")
        self.sync("a", *MIRROR, "--max-delete", 1, reads=0, code=LIMIT)
        self.assert_has("a", whole)

        self.write_copies("a")
        self.assertEqual(self.mirror("a", "--max-delete", 2, reads=0), {"a": (0, 0, 2)})

    def test_an_object_without_a_checksum_is_known_after_a_plain_copy(self):
        self.s3.headers_of = lambda key: {"ETag": f'"{hashlib.md5(self.s3.files[key] + b"parts").hexdigest()}-3"'}
        self.sync("a", reads=4)
        self.mirror("a", reads=0)
        self.put("two")
        self.sync("a", *MIRROR, reads=1)
        self.assert_has("a")

        self.write_copies("b")
        time.sleep(2.1)  # newer files are not recorded
        self.sync("a,b", *MIRROR, "--dry-run", reads=0)
        self.assertEqual(self.changes(), [("b", "unverified", name) for name in sorted(self.files)])
        self.sync("a,b", *MIRROR, reads=4)
        self.mirror("a,b", reads=0)

    def test_empty_objects_and_folder_markers(self):
        self.write_copies("a")
        self.put("empty", b"")
        self.put("one", b"")
        self.s3.files |= {"data/": b"", "data/void/": b""}
        self.mirror("a", reads=0)
        self.assertTrue((self.copy_on("a") / "void").is_dir())
        self.assertEqual((self.mirror("a", reads=0), self.logins), ({"a": (0, 0, 0)}, {"a": 1}))

        self.put("two")
        self.assertEqual(self.mirror("a", reads=1), {"a": (0, 1, 0)})
        self.assertTrue((self.copy_on("a") / "void").is_dir())

    def test_a_file_and_a_folder_change_places(self):
        self.write_copies("a")
        for name in ("one", "sub/three", "sub/four.log"):
            self.drop(name)
        self.put("one/inner")
        self.put("sub")
        self.mirror("a", reads=2)


class Selections(FromBucket):
    def test_what_a_pattern_leaves_out_is_neither_read_nor_deleted(self):
        for host, flags in (("a", ["--exclude", "*.log"]), ("b", ["--except", "*.log"]), ("c", ["--only", "one", "--only", "t*"])):
            self.write_copies(host)
            (self.copy_on(host) / "own.log").write_bytes(b"own")
            (self.copy_on(host) / "trash").touch()
            kept = {"own.log": b"own", "sub/four.log": self.files["sub/four.log"]}
            self.put("sub/four.log")
            self.put("two")
            for reads in (1, 0):
                self.sync(host, *MIRROR, *flags, reads=reads)
                self.assertNotIn("warning", self.process.error_text())
                self.assertEqual(self.logins, {host: 1 + reads})
                self.assert_has(host, self.files | kept)

    def test_a_mistaken_exclude_is_refused_before_any_read(self):
        for pattern, advice in (("one,two", "repeat the flag"), ("data/one", "write '/one'")):
            for flags in ([], ["--update"], ["--update", "--dry-run"]):
                self.sync("a", "--exclude", pattern, *flags, reads=0, code=USAGE)
                self.assertIn(advice, self.process.error_text())

    def test_delete_excluded_deletes_an_excluded_object_from_the_hosts(self):
        self.write_copies("a")
        del self.files["sub/four.log"]
        self.assertEqual(self.mirror("a", "--exclude", "*.log", "--delete-excluded", reads=0), {"a": (0, 0, 1)})

    def test_a_dry_run_reads_nothing_and_lists_the_changes(self):
        self.write_copies("a", "b")
        whole = dict(self.files)
        self.put("two")
        self.put("new")
        self.drop("one")
        self.write_copies("b")
        (self.copy_on("b") / "one").unlink()
        for flags in (MIRROR, ["--overwrite"]):
            self.sync("a,b", *flags, "--dry-run", reads=0)
            self.assertEqual(self.changes(), [("a", "add", "new"), ("a", "delete", "one"), ("a", "replace", "two")])
            self.assertEqual((self.process.json_lines()[-1]["unchanged"], self.logins), (1, {"a": 1, "b": 1}))
        self.assert_has("a", whole)

        self.sync("c", "--update", "--dry-run", reads=0)
        self.assertLessEqual({("c", "add", name) for name in self.files}, set(self.changes()))
        self.assertFalse(self.copy_on("c").exists())

    def test_a_single_object(self):
        for reads in (1, 0):
            self.sync("a,b", "--update", source=f"{PREFIX}one", path="data/", reads=reads)
        self.put("one")
        self.sync("a,b", "--update", "--dry-run", source=f"{PREFIX}one", path="data/", reads=0)
        self.assertEqual([change for _, change, _ in self.changes()], ["replace"] * 2)
        for reads in (1, 0):
            self.sync("a,b", "--update", source=f"{PREFIX}one", path="data/one", reads=reads)
            self.assert_has("b", {"one": self.files["one"]})


class OtherOrigins(FromBucket):
    def test_a_model_of_a_hub(self):
        self.files = {"config.json": os.urandom(OBJECT), "1.bin": os.urandom(OBJECT), "2.bin": os.urandom(OBJECT)}
        hub = Hub(dict(self.files))
        self.addCleanup(hub.close)
        self.env["HF_ENDPOINT"] = hub.url
        self.write_copies("a")
        for changed in ([], ["2.bin"], ["config.json"], []):
            self.files |= {name: os.urandom(OBJECT) for name in changed}
            hub.push(dict(self.files))
            hub.sent = hub.storage.sent = 0
            self.cp("hf://org/model", "a:data", "-T", *MIRROR)
            self.assert_has("a")
            self.assertAlmostEqual(hub.sent + hub.storage.sent, len(changed) * OBJECT, delta=PROBES)

    def test_a_file_with_a_given_hash(self):
        origin = Origin(file := self.random_file("file", OBJECT))
        self.addCleanup(origin.close)
        for is_changed, flags, reads in ((False, [], 1), (False, [], 0), (True, ["--dry-run"], 0), (False, [], 1)):
            if is_changed:
                origin.replace(self.random_file("file", OBJECT))
            before = origin.sent
            self.cp(origin.url, "a,b:", "--update", "--sha256", origin.sha256, *flags)
            self.assertEqual((origin.sent - before) // OBJECT, reads)
        self.assert_same(file, self.hosts / "b/file")

    def test_a_list_that_needs_several_messages(self):
        self.enterContext(unittest.mock.patch.object(object_stores, "PAGE", 1000))
        for number in range(1500):
            self.put("/".join(os.urandom(120).hex() for _ in range(3)), b"%d" % number)
        self.write_copies("a")
        self.put(max(self.files))
        self.assertEqual(self.mirror("a", reads=1), {"a": (0, 1, 0)})


class Disturbances(FromBucket):
    def test_objects_that_change_after_the_survey_arrive_in_their_new_versions(self):
        def respond(request):
            if (self.folder / "logins").read_text() and "new" not in self.files:
                self.put("new")
                self.put("one")
                self.drop("sub/three")
            S3.respond(self.s3, request)

        self.write_copies("a")
        self.put("two")
        self.s3.respond = respond
        self.assertEqual(self.mirror("a", reads=3), {"a": (1, 2, 1)})

    def test_a_file_that_changes_after_the_survey_fails_only_its_host(self):
        self.write_copies("a", "b")
        self.put("two")
        self.at_second_login("a", "echo edited >data/one")
        results = self.sync("a,b", *MIRROR, reads=1, code=CORRUPT)
        self.assertEqual({host: each["ok"] for host, each in results.items()}, {"a": False, "b": True})
        self.assertIn("changed", results["a"]["message"])
        self.assert_has("b")
        self.mirror("a,b", reads=1)

    def test_the_download_of_a_failed_run_is_used_but_never_for_another_version(self):
        self.write_copies("a")
        old = dict(self.files)
        for name in ("one", "two", "sub/three", "gone"):
            self.put(name)
        self.at_second_login("a", "exit 1")
        self.assertFalse(self.sync("a", *MIRROR, reads=4, code=UNREACHABLE)["a"]["ok"])

        self.put("one", old["one"])
        self.put("two")
        self.drop("gone")
        self.assertEqual(self.mirror("a", reads=1), {"a": (0, 2, 0)})

    def test_an_interrupted_download_changes_no_host(self):
        self.write_copies("a")
        old = dict(self.files)
        self.put("one")
        self.put("two")
        self.s3.hold_at(OBJECT)
        process = self.start_cp(PREFIX, "a:", *MIRROR)
        self.assertTrue(self.s3.holding.wait(DEADLINE))
        self.assertEqual(process.stop(signal.SIGINT), INTERRUPTED)
        self.s3.release()
        self.assert_has("a", old)

        self.put("one", old["one"])
        self.cp(PREFIX, "a:", *MIRROR)
        self.assert_has("a")
        self.assertEqual(list(self.folder.glob("p2p-cp-*")), [])

    def test_a_host_that_fails_in_the_survey_gets_no_second_login_and_causes_no_read(self):
        self.write_copies("a", "b")
        self.put("two")
        self.login("b", "echo 'Permission denied (publickey).' >&2; exit 255")
        (self.hosts / "c").mkdir()
        self.copy_on("c").symlink_to(self.source)
        results = self.sync("a,b,c", *MIRROR, reads=1, code=FAILED)
        self.assertEqual({host: each["ok"] for host, each in results.items()}, {"a": True, "b": False, "c": False})
        self.assertEqual(self.logins, {"a": 2, "b": 1, "c": 1})
        self.assert_has("a")

    def test_hosts_may_share_the_target(self):
        for reads in (4, 0, 1):
            if reads == 1:
                self.put("two")
            self.sync("a,b,c", *MIRROR, path=self.hosts / "nfs", reads=reads)
            self.assert_has("nfs")


class ThroughAgents(FromBucket, WithAgents):
    def test_only_lacking_objects_are_read(self):
        self.start_agents([SOURCE, "a", "b"])
        self.write_copies("a", "b")
        self.mirror("a,b", reads=0)
        (self.copy_on("a") / "one").unlink()
        self.put("two")
        self.drop("sub/three")
        self.assertEqual(self.mirror("a,b", reads=2), {"a": (1, 1, 1), "b": (0, 1, 1)})
        self.assertGreater(self.status("b")["received_bytes"], 0)
        self.mirror("a,b", reads=0)


class BesideLastRelease(WithLastRelease, FromBucket):
    def test_a_host_with_the_last_release_is_updated_too(self):
        self.use_own_p2p(OLD, self.binaries[OLD])
        self.write_copies(OLD, NEW)
        whole = dict(self.files)
        self.put("two")
        self.drop("one")
        self.cp(PREFIX, f"{OLD},{NEW}:", *MIRROR, "--dry-run")
        self.assertEqual(self.changes(), sorted((host, *change) for host in (OLD, NEW) for change in (("delete", "one"), ("replace", "two"))))
        self.assert_has(OLD, whole)

        for _ in range(2):
            self.mirror(f"{OLD},{NEW}", reads=3)
        self.assertEqual(self.process.json_lines()[-1]["unchanged"], 2)
