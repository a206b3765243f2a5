"""A fetch does only what its flags say, and trusts a file or a caller only on evidence.

P2P_EVIDENCE_SEEDS=N runs N random histories of each kind.
"""

import base64
import contextlib
import hashlib
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import threading
import time
import unittest

from tests.e2e.object_stores.object_store_test import ObjectStore
from tests.e2e.replicas.retention_test import A_YEAR_AHEAD, FAKETIME
from tests.e2e.upgrade.released_test import OLD, Versions, for_each
from tests.kit.cloud_stores import UPLOAD_TIME, Azure, Google, base64_of, crc32c
from tests.kit.harness import CORRUPT, EXISTS, OK, REFUSED, USAGE
from tests.kit.hosts import files_in, needs_fuse
from tests.kit.object_stores import S3
from tests.kit.waiting import DEADLINE, wait_until

SEEDS = int(os.environ.get("P2P_EVIDENCE_SEEDS", "6"))
BYTES = 2000
STORES = ("gs", "az", "s3")
PERMISSION_SECONDS = 60


def cases(*each):
    return for_each(lambda: each)


def zarr_chunk(rng=random):
    """It ends in its own CRC32C, so all have the same size and the same CRC32C."""
    data = rng.randbytes(BYTES)
    return data + base64.b64decode(crc32c(data))[::-1]


def tree_of(folder):
    """Without the partial download that a failed update leaves."""
    return {str(path.relative_to(folder)): path.read_bytes() for path in files_in(folder) if ".p2p-partial" not in str(path)}


class Prefix(ObjectStore):
    def open_store(self, scheme):
        """S3 has ETags that are no MD5, as with KMS, and states a CRC32C."""
        self.env = {name: value for name, value in self.env.items() if not name.startswith(("AZURE_", "GOOGLE_", "STORAGE_EMULATOR_"))}
        self.url, self.is_withdrawn, self.on_read = f"{scheme}://bucket/data/", False, lambda: None
        self.store = store = self.own({"gs": lambda: Google({}, self.folder), "az": lambda: Azure({}), "s3": lambda: S3({})}[scheme]())
        store.is_public = True
        if scheme == "s3":
            store.headers_of = lambda key: {"ETag": f'"{hashlib.sha1(store.files.get(key, b"")).hexdigest()[:32]}"',
                                            "x-amz-server-side-encryption": "aws:kms", "x-amz-checksum-crc32c": crc32c(store.files.get(key, b""))}
        self.env |= {"AWS_ENDPOINT_URL": store.url} if scheme == "s3" else store.env
        respond = store.respond

        def guarded(request):
            is_object = "/data/" in request.decoded
            if is_object and self.is_withdrawn:
                return request.reply(403)
            if is_object and request.command == "GET" and request.headers["Range"] != "bytes=0-0":
                self.on_read()
                if self.is_damaged_once and request.decoded.endswith(tuple(store.damaged)):
                    respond(request)
                    return store.damaged.clear()
            return respond(request)

        store.respond, self.is_damaged_once = guarded, False

    def put(self, name, data):
        self.store.files[f"data/{name}"] = data

    def rewrite(self, name, data):
        """Dates the object after all existing files."""
        self.put(name, data)
        self.store.times[f"data/{name}"] = time.time() + 1

    def assert_update_reads(self, host, files, *flags):
        before = self.store.sent
        self.succeed(host, "--update", *flags)
        self.assertEqual(((self.store.sent - before) // BYTES, tree_of(host.got)), (files, self.objects()))

    def objects(self):
        return {key.removeprefix("data/"): data for key, data in self.store.files.items()}

    def fetch_to(self, host, target, *flags):
        return host.start("fetch", self.url, "-o", target, "--no-sign-request", *flags)

    def succeed(self, host, *flags, target=None):
        process = self.fetch_to(host, target or host.got, *flags)
        self.assertEqual(process.wait(), OK, process.error_text())
        return process

    def preview(self, host):
        """Returns the changes of a dry run, which must download nothing."""
        before = self.store.sent
        *lines, _ = self.succeed(host, "--update", "--dry-run", "--json").json_lines()
        self.assertEqual(self.store.sent, before)
        return {line["path"]: line["change"] for line in lines}

    def follow_advice(self, host, advice):
        """Runs a command line as a shell would."""
        done = subprocess.run(["sh", "-c", f'"$0" {advice} --no-sign-request', self.binary], env=self.env | host.env, cwd=host.folder,
                              capture_output=True, text=True, timeout=DEADLINE)
        self.assertEqual(done.returncode, OK, done.stderr)
        return done.stderr

    @staticmethod
    def forget_state(host):
        shutil.rmtree(host.folder / "state", ignore_errors=True)


class Checksums(Prefix):
    @cases(("gs", True), ("gs", False), ("s3", False))
    def test_an_equal_crc_keeps_no_old_bytes(self, scheme, has_md5):
        self.open_store(scheme)
        self.store.has_md5 = has_md5
        for host in (self.host(), self.host(agent=True)):
            for name in "ab":
                self.put(name, zarr_chunk())
            self.succeed(host)
            self.put("a", zarr_chunk())
            self.forget_state(host)
            self.assertEqual(host.start("verify", self.url, host.got).wait(), CORRUPT)
            before = self.store.sent
            self.succeed(host, "--update")
            self.assertEqual(tree_of(host.got), self.objects())
            if has_md5:
                self.assertLess(self.store.sent - before, 2 * BYTES)

    @cases((False,), (True,))
    def test_a_stale_md5_fails_by_name_with_a_way_to_get_the_blob(self, agent):
        self.open_store("az")
        host, old = self.host(agent), os.urandom(BYTES)
        self.put("it's, new", old)
        self.put("other", b"other")
        self.succeed(host)
        self.rewrite("it's, new", new := os.urandom(BYTES))
        self.store.md5s["data/it's, new"] = base64_of(hashlib.md5(old).digest())
        self.forget_state(host)
        self.assert_refused(update := self.fetch_to(host, host.got, "--update"), (CORRUPT, "it's, new has a checksum mismatch"))
        blob, others = re.search(r"run: p2p (fetch .* --sha256 \w+)\. To get the others, pass (.*)", update.error_text()).groups()
        self.follow_advice(host, f"{blob} -o blob")
        self.assertEqual((host.folder / "blob").read_bytes(), new)
        self.follow_advice(host, f"fetch {self.url} -o others {others}")
        self.assertEqual(tree_of(host.folder / "others"), {"other": b"other"})

    @cases((False,), (True,))
    def test_a_stale_md5_counts_neither_against_a_record_nor_in_a_rehash(self, agent):
        self.open_store("az")
        self.put("a", old := os.urandom(BYTES))
        self.succeed(host := self.host(agent))
        self.put("a", os.urandom(BYTES))
        self.store.md5s["data/a"] = base64_of(hashlib.md5(old).digest())
        self.assertEqual(self.fetch_to(host, host.got, "--update").wait(), CORRUPT)

        self.forget_state(host)
        self.assertEqual(self.fetch_to(host, host.got, "--update", "--rehash").wait(), CORRUPT)
        self.assertEqual(host.start("verify", self.url, host.got).wait(), CORRUPT)

    @cases((False,), (True,), (True, "--copy", "none"))
    def test_content_md5_confirms_a_file_that_is_not_older_than_its_blob(self, agent, *flags):
        self.open_store("az")
        self.start_cluster(key=True)
        (host := self.host(agent)).got.mkdir()
        for name, age in {"newer": -1, "as old": 0, "older": 1, "edited": -1, "no MD5": -1}.items():
            self.put(name, data := os.urandom(BYTES))
            (host.got / name).write_bytes(data[::-1] if name == "edited" else data)
            os.utime(host.got / name, (UPLOAD_TIME - age,) * 2)
        self.store.md5s["data/no MD5"] = ""
        self.assert_update_reads(host, 3, *flags)

    @cases((False,), (True,))
    def test_an_object_with_a_customers_key_is_verified_by_its_response(self, agent):
        self.open_store("gs")
        host, self.store.lists_checksums = self.host(agent), False
        self.put("a", os.urandom(BYTES))
        self.store.damaged["data/a"] = bytes(BYTES)
        self.assert_refused(self.fetch_to(host, host.got), (CORRUPT, "a has a checksum mismatch: its CRC32C"))
        self.store.damaged.clear()
        self.assertNotIn("warning", self.succeed(host).error_text())
        self.put("b", b"new")
        self.store.states_checksums = False
        self.assertIn("cannot verify the checksum of b", self.succeed(host, "--update").error_text())

    def test_a_blob_without_an_md5_gets_a_warning_without_tls(self):
        self.open_store("az")
        self.env |= {name: value.replace("127.0.0.1", "0.0.0.0") for name, value in self.store.env.items()}  # the mock, by no loopback address
        self.put("a", b"data")
        self.store.md5s["data/a"] = ""
        self.assertIn("the endpoint has no TLS", self.succeed(self.host()).error_text())

    @cases(("gs", {"edited": "replace", "same-crc": "replace"}),
           ("s3", {"edited": "replace", "equal": "unverified", "same-crc": "unverified"}),
           ("az", {"edited": "unverified", "same-crc": "unverified"}))
    def test_a_dry_run_says_what_it_could_not_compare(self, scheme, changes):
        self.open_store(scheme)
        for name in ("edited", "equal", "same-crc"):
            self.put(name, zarr_chunk())
        for host in (self.host(), self.host(agent=True)):
            host.got.mkdir()
            for name, data in (self.objects() | {"edited": bytes(BYTES + 4), "same-crc": zarr_chunk()}).items():
                (host.got / name).write_bytes(data)
            before, sent = tree_of(host.got), self.store.sent
            for flags, expected in (((), changes), (("--rehash",), {"edited": "replace", "same-crc": "replace"})):
                self.assertEqual(self.store.sent, sent)
                run = self.succeed(host, "--update", "--dry-run", "--json", *flags)
                *lines, done = run.json_lines()
                self.assertEqual({line["path"]: line["change"] for line in lines}, expected)
                unverified = list(expected.values()).count("unverified")
                self.assertEqual((done["updated"]["replaced"], done["updated"]["unverified"]), (len(expected) - unverified, unverified))
                self.assertEqual("pass --rehash" in run.error_text(), unverified > 0)
            self.assertEqual(tree_of(host.got), before)

    @cases(("gs",), ("az",), ("s3",))
    def test_a_dry_run_counts_another_recorded_version_as_replaced(self, scheme):
        self.open_store(scheme)
        self.store.has_md5 = False
        for host in (self.host(), self.host(agent=True)):
            for name in "ab":
                self.put(name, zarr_chunk())
            self.succeed(host)
            self.put("b", zarr_chunk())
            self.assertEqual(self.preview(host), {"b": "replace"})

    def test_a_dry_run_accepts_equal_bytes_that_were_uploaded_again_in_parts(self):
        def multipart_etag(key):
            return {"ETag": f'"{hashlib.md5(hashlib.md5(self.store.files.get(key, b"")).digest()).hexdigest()}-1"'}

        self.open_store("s3")
        self.store.headers_of = multipart_etag
        for name in "ab":
            self.put(name, os.urandom(BYTES))
        self.succeed(host := self.host())
        self.rewrite("a", self.objects()["a"])
        self.rewrite("b", os.urandom(BYTES))
        self.assertEqual(self.preview(host), {"b": "replace"})


class Advice(Prefix):
    def test_an_advised_pattern_drops_only_the_object_that_it_names(self):
        self.open_store("gs")
        good = {name: name.encode() for name in ("train/0", "it's/0", "it-is", "grün/0", "grxn", "a,b/0", "a", "tab-s", "x/y", "b[c]/0", "bc")}
        for name in (*good, "train", "it's", "grün", "a,b", "tab\ts", "x/../y", "b[c]"):
            self.put(name, name.encode())
        host = self.host()
        self.assert_refused(refused := self.fetch_to(host, host.got), (USAGE, "Exclude them with"))
        advice = refused.error_text().partition("Exclude them with")[2]
        for flags in ("", "--update --delete"):
            self.assertNotIn("warning", self.follow_advice(host, f"fetch {self.url} -o got {flags} {advice}"))
            self.assertEqual(tree_of(host.got), good)


class Refusals(Prefix):
    @needs_fuse
    def test_a_refused_rm_removes_no_version(self):
        self.open_store("gs")
        host = self.host(agent=True)
        self.put("a", b"pinned")
        self.succeed(host, "--pin")
        self.put("a", b"mounted")
        mount = host.mount(self.url, self.folder / "at", "--no-sign-request")
        self.assertEqual(tree_of(self.folder / "at"), self.objects())
        self.assert_refused(host.start("rm", self.url), (USAGE, "is in use"))
        self.assertEqual(sorted(each["pinned"] for each in host.run("list", "--json").json_lines()), [False, True])
        mount.stop()


class RememberedState(Prefix):
    def host_with_clock(self):
        """Returns a host with an agent, and a function that sets the agent's clock ahead."""
        host, clock, ahead = self.host(), self.folder / "clock", [0]

        def advance(seconds):
            ahead[0] += seconds
            clock.with_suffix(".new").write_text(f"+{ahead[0]}\n")
            clock.with_suffix(".new").replace(clock)

        advance(0)
        variables = {**A_YEAR_AHEAD, "FAKETIME_NO_CACHE": "1", "FAKETIME_TIMESTAMP_FILE": str(clock), "NO_FAKE_STAT": "1"}
        del variables["FAKETIME"]
        host.env |= variables
        agent = host.start_agent().agent
        # At a normal exit, libfaketime destroys a lock that other threads still use. After SIGKILL it leaves these files behind.
        for name in ("faketime_shm", "sem.faketime_sem"):
            self.addCleanup(pathlib.Path(f"/dev/shm/{name}_{agent.process.pid}").unlink, missing_ok=True)
        self.addCleanup(agent.stop, signal.SIGKILL)
        host.env = {name: value for name, value in host.env.items() if name not in variables}
        return host, advance

    def change_store(self, rng, story):
        name, store = rng.choice(("a", "b", "d/c")), self.store
        key, old = f"data/{name}", self.objects().get(name)
        self.rewrite(name, zarr_chunk(rng))
        store.damaged, store.md5s = {}, {}
        fault = rng.choice(("none", "none", "stale MD5", "damage", "one damaged response"))
        self.is_damaged_once = fault == "one damaged response"
        if fault == "stale MD5" and old:
            store.md5s[key] = base64_of(hashlib.md5(old).digest())
        if "damage" in fault:
            store.damaged[key] = bytes(BYTES + 4)
        store.lists_checksums, store.has_md5 = rng.random() < 0.7, rng.random() < 0.5
        story.append(f"rewrite {name}, fault: {fault}, listed checksums: {store.lists_checksums}, MD5: {store.has_md5}")

    @unittest.skipUnless(FAKETIME, "needs libfaketime")
    @cases(*((seed,) for seed in range(SEEDS)))
    def test_a_fetch_with_state_ends_like_one_without(self, seed):
        rng, story = random.Random(seed), []
        self.open_store(STORES[seed % len(STORES)])
        host, advance = self.host_with_clock()
        for name in ("a", "b", "d/c"):
            self.put(name, zarr_chunk(rng))
        self.succeed(host)
        for _ in range(5):
            flags = rng.choice((["--update"], ["--update", "--copy", "none"], ["--update", "--no-agent"], ["--overwrite"]))
            if self.is_withdrawn or rng.random() < 0.7:
                self.is_withdrawn = False
                self.change_store(rng, story)
            else:
                self.store.damaged, self.store.md5s, flags = {}, {}, ["--overwrite"]
                self.succeed(host, *flags)
                self.is_withdrawn = True
                if rng.random() < 0.5:
                    story.append("access was withdrawn a minute ago")
                    advance(PERMISSION_SECONDS)
                else:
                    story.append("access is withdrawn, and one object was refused")
                    self.assertEqual(host.start("fetch", self.url + "a", "--store-only", "--no-sign-request").wait(), REFUSED)
            if rng.random() < 0.5:
                story.append("the state folder is lost")
                self.forget_state(host)
            story.append(f"fetch {flags}")
            fresh, before = self.host(), tree_of(host.got)
            fetches = self.fetch_to(host, host.got, *flags), self.fetch_to(fresh, fresh.got)
            code, expected = (each.wait() for each in fetches)
            self.assertEqual(code, expected, story)
            self.assertEqual(tree_of(fresh.got), {} if expected else self.objects(), story)
            self.assertEqual(tree_of(host.got), before if expected else self.objects(), story)


class Workers(Prefix):
    PARTS = ("a/", "b/", "c/")

    def start_workers(self, host, flags_of_each):
        """All but the first wait. Returns them, and what lets the first go on."""
        arrived, gate = threading.Event(), threading.Event()
        self.addCleanup(gate.set)
        self.on_read = lambda: (arrived.set(), gate.wait(DEADLINE))
        workers = [self.fetch_to(host, host.got, *flags_of_each[0])]
        wait_until(arrived.is_set, "the download stalls", *workers)
        workers += [self.fetch_to(host, host.got, *flags) for flags in flags_of_each[1:]]
        for each in workers[1:]:
            each.wait_line(each.err, lambda line: "waiting for another process" in line)
        return workers, gate.set

    @contextlib.contextmanager
    def held_listings(self):
        gate, respond = threading.Event(), self.store.respond
        self.store.respond = lambda request: ("/data/" in request.decoded or gate.wait(DEADLINE), respond(request))
        try:
            yield
        finally:
            gate.set()

    def put_parts(self, rng=random):
        for name in ("a/1", "b/1", "b/2", "c/1", "config"):
            self.put(name, rng.randbytes(BYTES))

    @cases(*((seed,) for seed in range(2 * SEEDS)))
    def test_concurrent_fetches_touch_other_files_only_as_their_flags_allow(self, seed):
        rng = random.Random(seed)
        self.open_store("gs")
        self.put_parts(rng)
        host, ways = self.host(agent=rng.random() < 0.5), ((), (), (), ("--update",), ("--update", "--delete"), ("--overwrite",))
        first, waiters = rng.choice(ways), [rng.choice(ways)] * rng.randint(1, 2) + [()] * rng.randint(0, 1)
        event = rng.choice(("nothing", "edit", "edit", "other folder", "new version"))
        story, old = f"{first} {waiters}, agent: {bool(host.agent)}, {event}", self.objects()
        theirs = {"config": bytes(BYTES), "notes": b"of another program"}
        (holder, *others), release = self.start_workers(host, [first, *waiters])

        def write_theirs():
            host.got.mkdir(exist_ok=True)
            for name, data in theirs.items():
                (host.got / name).write_bytes(data)

        with self.held_listings():
            if event == "other folder":
                write_theirs()
            release()
            # An update through an agent opens its target only after the download.
            may_replace = first == ("--overwrite",) or first and host.agent
            self.assertEqual(holder.wait(), OK if event != "other folder" or may_replace else EXISTS, story)
            if event == "edit":
                write_theirs()
            if event == "new version":
                self.put_parts(rng)
            placed = tree_of(host.got)
        codes, flags = [each.wait() for each in others], {flag for each in waiters for flag in each}
        is_foreign = holder.wait() != OK
        for code, own in zip(codes, waiters):
            # Without flags, a worker finds the folder of another program, unless a further one has replaced that.
            self.assertIn(code, (OK,) if own or not is_foreign else (OK, EXISTS) if flags else (EXISTS,), story)
        expected = placed if not flags else self.objects() if flags != {"--update"} else placed | self.objects()
        self.assertEqual(tree_of(host.got), expected, story)
        if event == "nothing":
            self.assertEqual(expected, old, story)

    @cases(*((agent, exists) for agent in (False, True) for exists in (False, True)))
    def test_delete_keeps_what_appears_during_the_download(self, agent, exists):
        self.open_store("gs")
        self.put_parts()
        host = self.host(agent)
        if exists:
            self.random_file(host.got / "old/surplus", 10)
        (update,), release = self.start_workers(host, [("--update", "--delete")])
        mine = {"old/result": self.random_file(host.got / "old/result", 10).read_bytes()}
        release()
        self.assertEqual((update.wait(), tree_of(host.got)), (OK, self.objects() | mine) if exists or agent else (EXISTS, mine))

    @cases(("--update", "a/1"), ("--update --delete", "a/1"), ("--update --delete", "new"), ("--update --delete", None), ("--overwrite", "new"))
    def test_a_suspended_fetch_does_not_undo_a_newer_one(self, flags, changed):
        """Without a changed object, the bucket returns to the version that the target has."""
        self.open_store("gs")
        self.put_parts()
        host = self.host(agent=True)
        self.succeed(host)
        installed = dict(self.store.files)
        self.put("config", b"soon outdated")
        (older,), release = self.start_workers(host, [flags.split()])
        older.process.send_signal(signal.SIGSTOP)
        release()
        wait_until(lambda: [each["state"] for each in host.run("list", "--json").json_lines()] == ["complete"] * 2, "the agent has the older version")
        if changed:
            self.put(changed, b"newer")
        else:
            self.store.files = installed
        self.succeed(host, *flags.split(), "--stall-timeout", "1s")
        older.process.send_signal(signal.SIGCONT)
        self.assert_refused(older, (EXISTS, "another fetch has updated"))
        self.assertEqual(tree_of(host.got), self.objects())

    def test_a_worker_with_other_headers_does_not_take_the_result_as_its_own(self):
        self.open_store("gs")
        self.put_parts()
        host = self.host()
        (first, second), release = self.start_workers(host, [("--header", f"X-Tenant: {name}") for name in "ab"])
        with self.held_listings():
            release()
            self.assertEqual(first.wait(), OK)
            self.put_parts()
        self.assertEqual(second.wait(), EXISTS)

    def test_a_worker_with_another_login_does_not_take_the_result_as_its_own(self):
        self.open_store("s3")
        self.put("a", os.urandom(BYTES))
        self.store._refusal = lambda *_: None
        host, self.url = self.host(), f"{self.store.url}/bucket/data/a"
        logins = iter(("ann", "bob"))

        def fetch_to(host, target):
            (netrc := self.folder / (login := next(logins))).write_text(f"machine 127.0.0.1 login {login} password secret\n")
            host.env["NETRC"] = str(netrc)
            return host.start("fetch", self.url, "-o", target)

        self.fetch_to = fetch_to
        (first, second), release = self.start_workers(host, [(), ()])
        release()
        self.assertEqual((first.wait(), second.wait()), (OK, OK))
        self.assertIn("is up to date", second.error_text())  # by a download of its own, and not "by the other process"

    @cases(("url", False), ("url", True), ("link", False), ("link", True))
    def test_workers_with_different_parts_add_their_files(self, kind, agent):
        self.open_store("az")
        self.put_parts()
        host, parts = self.host(agent), [("--only", part, "--only", "config") for part in self.PARTS] + [()]
        if kind == "url":
            workers, release = self.start_workers(host, parts)
        else:
            self.put("a/1", os.urandom(1_000_000))
            self.succeed(self.publisher, target=self.folder / "source")
            relay, link = self.serve_link(self.folder / "source", hold_at=300_000)
            workers, release = [host.start("fetch", link, "-o", host.got, *parts[0])], relay.release
            wait_until(relay.is_holding, "the download stalls", *workers)
            for flags in parts[1:]:
                workers.append(host.start("fetch", link, "-o", host.got, *flags))
                workers[-1].wait_line(workers[-1].err, lambda line: "waiting for another process" in line)
        release()
        self.assertEqual([each.wait() for each in workers], [OK] * 4, [each.error_text() for each in workers])
        self.assertEqual(tree_of(host.got), self.objects())

    @cases((False,), (True,))
    def test_a_worker_that_adds_its_part_replaces_nothing(self, agent):
        self.open_store("gs")
        self.put_parts()
        host = self.host(agent)
        (first, adds, conflicts), release = self.start_workers(host, [("--only", part) for part in self.PARTS])
        with self.held_listings():
            release()
            self.assertEqual(first.wait(), OK)
            (host.got / "c").mkdir()
            for name in ("a/1", "c/1", "notes"):
                (host.got / name).write_bytes(bytes(BYTES))
            before = tree_of(host.got)
        self.assertEqual(adds.wait(), OK, adds.error_text())
        self.assert_refused(conflicts, (EXISTS, "c/1 already exists, and differs"))
        self.assertEqual(tree_of(host.got), before | {name: self.objects()[name] for name in ("b/1", "b/2")})

    def test_a_worker_with_nothing_to_write_still_reports_and_pins(self):
        self.open_store("gs")
        self.put_parts()
        host = self.host(agent=True)
        workers, release = self.start_workers(host, [("--json",), ("--json", "--pin")])
        release()
        self.assertEqual([each.wait() for each in workers], [OK, OK])
        first, second = (each.json_lines()[-1] for each in workers)
        for key in ("event", "id", "path", "name", "bytes_total", "folder"):
            self.assertEqual(second[key], first[key], key)
        self.assertTrue(host.listed()[self.url]["pinned"])


class CopyOfe5ca2ea(Versions, Prefix):
    """Version 0.4.0 trusted weak checksums, so its records and its store prove less than later ones."""

    commit = "e5ca2ea"

    def setUp(self):
        super().setUp()
        del self.host  # the attribute of Versions hides the method

    def copy_by_old_version(self, scheme, agent):
        """Returns a host whose agent is of this version, and lacks the objects."""
        self.open_store(scheme)
        self.store.has_md5, self.store.md5s = False, {"data/b": ""}
        for name in "ab":
            self.put(name, zarr_chunk())
        host = self.host(agent)
        with self.by(OLD):
            self.succeed(host, "--no-agent")
        return host

    def change_behind_checksum(self):
        """Only the object's version shows the change; its time stays too."""
        self.store.md5s["data/a"] = base64_of(hashlib.md5(self.objects()["a"]).digest())
        self.put("a", zarr_chunk())

    def assert_notices_change(self, host):
        code = self.fetch_to(host, host.got, "--update").wait()
        self.assertEqual((code, tree_of(host.got) == self.objects()), (OK, True) if self.url.startswith("gs") else (CORRUPT, False))

    @cases(("gs", False), ("gs", True), ("az", False), ("az", True))
    def test_its_unchanged_copy_is_not_downloaded_again(self, scheme, agent):
        host = self.copy_by_old_version(scheme, agent)
        self.assertIn("is up to date", self.succeed(host, "--update", "--dry-run").error_text())
        self.assert_update_reads(host, 0, "--delete")
        self.assert_update_reads(host, 2, "--rehash")

    @cases(("gs",), ("az",))
    def test_its_record_of_another_version_outweighs_a_checksum(self, scheme):
        host = self.copy_by_old_version(scheme, agent=False)
        self.change_behind_checksum()
        self.assertEqual(self.preview(host), {"a": "replace"})
        self.assert_notices_change(host)

    @cases(("gs",), ("gs", "--no-agent"), ("az",), ("az", "--no-agent"))
    def test_neither_its_index_nor_its_store_keeps_old_bytes(self, scheme, *flags):
        self.open_store(scheme)
        self.store.has_md5 = False
        self.put("a", old := zarr_chunk())
        with self.by(OLD):
            self.succeed(host := self.host(agent=True))
            self.rewrite("a", zarr_chunk())
            self.store.md5s = {"data/a": base64_of(hashlib.md5(old).digest())}
            self.forget_state(host)
            self.assertEqual(self.fetch_to(host, host.got, "--update").wait(), OK if scheme == "gs" else CORRUPT)
        self.assertEqual(tree_of(host.got), {"a": old})
        host.agent.stop()
        code = self.fetch_to(host.restart_agent(), host.got, "--update", *flags).wait()
        self.assertEqual((code, tree_of(host.got)["a"]), (OK, self.objects()["a"]) if scheme == "gs" else (CORRUPT, old))


if __name__ == "__main__":
    unittest.main()
