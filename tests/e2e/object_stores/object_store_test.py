"""Fetches of s3:// and hf:// URLs, against mocks."""

import json
import os
import shlex
import signal
import sys
import unittest

from tests.kit.harness import CORRUPT, MALFORMED, OK, REFUSED, UNREACHABLE, USAGE
from tests.kit.hosts import MIB, Host, Hosts, digest, files_in, needs_fuse, samples
from tests.kit.object_stores import S3, Hub
from tests.kit.waiting import wait_until

ODD_NAMES = ("a b.txt", "a+b.txt", "100%41.txt", "what?#&=.txt", "deep/er/grüße.txt")
HUB_TOKEN = "hf_tokenofann"
CREDENTIAL_PROCESS = """
import datetime, json, sys
issued = json.load(open(sys.argv[1]))
print(issued["AccessKeyId"], file=open(sys.argv[2], "a"))
print(json.dumps({**issued, "Expiration": (datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=3)).isoformat()}))
"""


class ObjectStore(Hosts):
    def setUp(self):
        super().setUp()
        self.env = {name: value for name, value in self.env.items() if not name.startswith(("AWS_", "HF_", "HUGGING_", "SSL_CERT_"))}
        self.env |= {"HOME": str(self.folder), "AWS_EC2_METADATA_DISABLED": "true", "P2P_TEST_WAIT_FOR_NOTES": "1"}
        self.files = {"big.bin": os.urandom(3 * MIB + 1), "empty": b"", **{name: os.urandom(1000) for name in ODD_NAMES}}
        self.size = sum(map(len, self.files.values()))
        self.count = 0

    def own(self, mock):
        self.addCleanup(mock.close)
        return mock

    def host(self, agent=False):
        """The agent starts before the host has any credentials, so it can only get them from a command."""
        self.count += 1
        host = Host(self, f"host{self.count}")
        host.got = host.folder / "got"
        return host.start_agent(*self.network_flags) if agent else host

    @staticmethod
    def log_in(host, key_id):
        host.env |= {"AWS_ACCESS_KEY_ID": key_id, "AWS_SECRET_ACCESS_KEY": S3.secret_of(key_id), "AWS_SESSION_TOKEN": S3.token_of(key_id)}
        return host

    def assert_has(self, folder, files):
        self.assertEqual({str(path.relative_to(folder)): digest(path.read_bytes()) for path in files_in(folder)},
                         {name: digest(data) for name, data in files.items()})

    def assert_nowhere(self, *secrets):
        texts = {str(path): path.read_bytes() for path in files_in(self.folder) if path.is_file()}
        texts |= {str(process.process.args): f"{process.out}{process.err}".encode() for process in self.processes}
        self.assertEqual([(place, secret) for place, text in texts.items() for secret in secrets if secret.encode() in text], [])


class Bucket(ObjectStore):
    def setUp(self):
        super().setUp()
        self.s3 = self.own(S3({"data/": b"", "data/void/": b"", "database": b"outside",
                               **{f"data/{name}": data for name, data in self.files.items()}}))

    def caller(self, key_id="ann", agent=False):
        host = self.host(agent)
        host.env["AWS_ENDPOINT_URL"] = self.s3.url
        return self.log_in(host, key_id) if key_id else host

    def callers(self, key_id="ann"):
        return self.caller(key_id), self.caller(key_id, agent=True)

    def test_objects_and_prefixes(self):
        for host in self.callers():
            for name in ("big.bin", "empty", "100%41.txt", "what?#&=.txt"):
                host.run("fetch", f"s3://bucket/data/{name}", "-o", host.folder / name)
                self.assertEqual(digest((host.folder / name).read_bytes()), digest(self.files[name]))
            self.assertTrue(host.run("fetch", "s3://bucket/data/", "-o", host.got, "--json").json_lines())
            self.assert_has(host.got, self.files)
            self.assertTrue((host.got / "void").is_dir())
        self.assert_nowhere(S3.secret_of("ann"), S3.token_of("ann"))

    def test_only_reads_nothing_else(self):
        for host in self.callers():
            host.run("fetch", "s3://bucket/data/", "-o", host.got, "--only", "*.txt")
            self.assert_has(host.got, {name: self.files[name] for name in ODD_NAMES})
        self.assertLess(self.s3.sent, MIB / 10)

    def test_stdout(self):
        for host in self.callers():
            with open(host.got, "wb") as output:
                host.run("fetch", "s3://bucket/data/big.bin", "-o", "-", stdout=output)
            self.assertEqual(digest(host.got.read_bytes()), digest(self.files["big.bin"]))

    @needs_fuse
    def test_mount(self):
        for host in self.callers():
            at = self.folder / f"at-{host.folder.name}"
            mount = host.mount("s3://bucket/data/", at)
            self.assert_has(at, self.files)
            mount.stop()

    @needs_fuse
    def test_a_far_read_does_not_wait_for_the_host_that_reads_the_origin(self):
        self.start_cluster(key=True)
        data = self.s3.files["large/file"] = os.urandom(32 * MIB)
        first, second = self.caller(None), self.caller("bob", agent=True)
        first.start_agent(*self.network_flags, "--down-limit", "100kB/s")  # reaches the end after five minutes
        fetch = self.log_in(first, "ann").start("fetch", "s3://bucket/large/", "--store-only")
        wait_until(lambda: self.s3.sent > 1000, "the first host reads", fetch)
        mount = second.mount("s3://bucket/large/", self.folder / "at")
        with open(self.folder / "at/file", "rb") as file:
            self.assertEqual(os.pread(file.fileno(), 100, len(data) - 100), data[-100:])
        # Where the first host's further connections start depends on the rate that it has measured.
        self.assertGreaterEqual(min(self.s3.starts[S3.token_of("bob")]), 28 * MIB)
        mount.stop()

    def test_an_empty_folder_does_not_keep_objects_from_being_split(self):
        self.s3.files = {"data/a/": b"", "data/big.bin": self.files["big.bin"]}
        self.caller().run("fetch", "s3://bucket/data/", "-o", self.folder / "got")
        self.assertGreater(max(start for _, start in self.s3.ranges), 0)

    def test_a_prefix_of_empty_objects(self):
        self.s3.files = {"data/a": b"", "data/b": b""}
        for host in self.callers():
            fetch = host.run("fetch", "s3://bucket/data/", "-o", host.got)
            self.assert_has(host.got, {"a": b"", "b": b""})
            self.assertIn(f"fetched {host.got}: 0 B", f"{fetch.out}{fetch.err}")

    def test_an_agent_reads_nothing_for_a_caller_who_may_only_list(self):
        self.s3.denied["eve"] = set(self.s3.files)
        host = self.caller("eve", agent=True)
        self.assert_refused(host.start("fetch", "s3://bucket/data/", "-o", host.got), (REFUSED, "s3:GetObject"))
        self.assertEqual((self.s3.sent, host.listed()), (0, {}))

    def test_a_killed_fetch_resumes(self):
        data = self.s3.files["large"] = os.urandom(16 * MIB)
        (self.folder / "large").write_bytes(data)
        host, wanted = self.caller(), samples(self.folder / "large")
        self.s3.hold_at(12 * MIB)
        fetch = host.start("fetch", "s3://bucket/large", "-o", host.got, "--origin-connections", 1)
        wait_until(lambda: host.bytes_on_disk(wanted) >= 8 * MIB, "half is on the disk", fetch)
        fetch.stop(signal.SIGKILL)
        self.s3.release()
        host.run("fetch", "s3://bucket/large", "-o", host.got)
        self.assertEqual(digest(host.got.read_bytes()), digest(data))
        self.assertLess(self.s3.sent, 22 * MIB)

    def test_two_versions_of_an_object_are_never_mixed(self):
        host = self.caller()
        self.s3.hold_at(MIB)
        fetch = host.start("fetch", "s3://bucket/data/big.bin", "-o", host.got)
        wait_until(self.s3.holding.is_set, "the response stalls", fetch)
        data = self.s3.files["data/big.bin"] = os.urandom(len(self.files["big.bin"]))
        self.s3.release()
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assertEqual(digest(host.got.read_bytes()), digest(data))

    def test_a_key_never_leaves_the_target(self):
        host = self.caller()
        for key in ("../escaped", "a/../../escaped", "[it's]*\\/../../escaped", "escaped/."):
            self.s3.files = {"data/fine": b"1", f"data/{key}": b"2"}
            refused = host.start("fetch", "s3://bucket/data/", "-o", host.got, "--overwrite")
            self.assert_refused(refused, (USAGE, "escaped"))
            host.run("fetch", "s3://bucket/data/", "-o", host.got, "--overwrite", *shlex.split(refused.error_text().partition("them with")[2]))
            self.assert_has(host.got, {"fine": b"1"})
            self.assertEqual(list(self.folder.rglob("escaped")), [])

    def test_empty_and_dot_segments_of_keys_are_dropped(self):
        self.s3.files = {"data/a//b": b"1", "data//c": b"2", "data/./d": b"3", "data/a/a": b"4", "data//": b""}
        for host in self.callers():
            host.run("fetch", "s3://bucket/data/", "-o", host.got, "--except", "/d")
            self.assert_has(host.got, {"a/a": b"4", "a/b": b"1", "c": b"2"})
        self.s3.files["data/a/b"] = b"5"
        self.assert_refused(host.start("fetch", "s3://bucket/data/", "-o", host.folder / "both"), (USAGE, "'a//b' and 'a/b' are the same path"))

    def test_anonymous_callers_and_errors(self):
        for host in self.callers(None):
            self.s3.is_public = False
            self.assert_refused(host.start("fetch", "s3://bucket/data/", "-o", host.got), (REFUSED, "AWS_PROFILE"))
            self.s3.is_public = True
            self.assert_refused(host.start("fetch", "s3://bucket/data", "-o", host.got), (USAGE, "write s3://bucket/data/"))
            host.env |= {"AWS_ACCESS_KEY_ID": "ann", "AWS_SECRET_ACCESS_KEY": "wrong"}
            self.assert_refused(host.start("fetch", "s3://bucket/data/", "-o", host.got), (REFUSED, "SignatureDoesNotMatch"))
            host.run("fetch", "s3://bucket/data/", "-o", host.got, "--no-sign-request")
            self.assert_has(host.got, self.files)

    def test_a_server_that_is_down_at_first_is_retried(self):
        attempts, respond = [], self.s3.respond

        def hang_up(request):
            attempts.append(request.path)
            request.close_connection = True

        self.s3.respond = hang_up
        host = self.caller()
        self.assert_refused(host.start("fetch", "s3://bucket/data/", "-o", host.got, "--stall-timeout", 0.1), (UNREACHABLE, "cannot read"))
        fetch = host.start("fetch", "s3://bucket/data/", "-o", host.got, "--stall-timeout", 0)
        wait_until(lambda: len(attempts) > 5, "it has tried again", fetch)
        self.s3.respond = respond
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assert_has(host.got, self.files)

    def test_errors_say_what_to_do(self):
        host = self.caller()
        self.assert_refused(host.start("fetch", "s3://bucket/data/*.txt"), (USAGE, "--only"))
        self.assert_refused(host.start("fetch", "s3://bucket/data/", "--profile", "x"), (USAGE, "AWS_PROFILE"))
        self.assert_refused(host.start("fetch", "r2://bucket/data/"), (MALFORMED, "AWS_ENDPOINT_URL"))
        self.s3.respond = lambda request: request.reply(429, headers={"Retry-After": 3600})
        self.assert_refused(host.start("fetch", "s3://bucket/data/", "--stall-timeout", 1000), (UNREACHABLE, "asks to retry after 1"))
        host.env["AWS_ENDPOINT_URL"] = self.s3.url.replace("http", "https")
        self.assert_refused(host.start("fetch", "s3://bucket/data/", "--stall-timeout", 0.1), (UNREACHABLE, "try http://"))

    def test_a_refusal_names_a_pasting_mistake_in_the_credentials(self):
        flaws = {"{} # mine": "a trailing comment", '"{}"': "quotes", "{}\u200b": "a zero-width character", "x\u00a0{}": "a space"}
        names = {"AWS_ACCESS_KEY_ID": "access key id", "AWS_SECRET_ACCESS_KEY": "secret access key", "AWS_SESSION_TOKEN": "session token"}
        right = dict(zip(names, ("ann", S3.secret_of("ann"), S3.token_of("ann"))))
        for host in (self.caller(), self.caller(agent=True)):
            for variable, name in names.items():
                for form, flaw in flaws.items():
                    host.env |= {**right, variable: form.format(right[variable])}
                    self.assert_refused(host.start("fetch", "s3://bucket/data/", "-o", host.got), (REFUSED, f"{name} contains {flaw}"))
            host.env |= {variable: value + "\u00a0" for variable, value in right.items()}
            host.run("fetch", "s3://bucket/data/", "-o", host.got)
        self.assert_nowhere(S3.secret_of("ann"), S3.token_of("ann"))

    def test_credentials_are_renewed_during_a_fetch(self):
        issued, script, runs = self.folder / "issued.json", self.folder / "issue.py", self.folder / "runs"
        script.write_text(CREDENTIAL_PROCESS)
        (self.folder / "config").write_text(f"[default]\ncredential_process = {sys.executable} {script} {issued} {runs}\n")

        def issue(key_id):
            (self.folder / "staged").write_text(json.dumps({"Version": 1, "AccessKeyId": key_id, "SecretAccessKey": S3.secret_of(key_id),
                                                            "SessionToken": S3.token_of(key_id)}))
            (self.folder / "staged").replace(issued)

        for agent in (False, True):
            self.s3 = self.own(S3(self.files))
            self.s3.hold_at(MIB)
            host = self.caller(None, agent)
            host.env["AWS_CONFIG_FILE"] = str(self.folder / "config")
            issue("first")
            runs.write_text("")
            fetch = host.start("fetch", "s3://bucket/big.bin", "-o", host.got)
            wait_until(self.s3.holding.is_set, "the response stalls", fetch)
            issue("second")
            self.s3.expired.add("first")
            self.s3.release()
            self.assertEqual(fetch.wait(), OK, fetch.error_text())
            self.assertEqual(digest(host.got.read_bytes()), digest(self.files["big.bin"]))

    def test_hosts_share_under_a_cluster_key_but_each_caller_needs_access(self):
        self.start_cluster(key=True)
        self.s3.denied["eve"] = {"data/big.bin"}  # she may list it, and read the others
        first, second, third = (self.caller(name, agent=True) for name in ("ann", "bob", "eve"))
        for host in (first, second):
            host.run("fetch", "s3://bucket/data/", "-o", host.got)
            self.assert_has(host.got, self.files)
        self.assertLess(self.s3.sent, 1.05 * self.size)
        first.run("fetch", "s3://bucket/data/big.bin", "--store-only")
        for host in (self.log_in(first, "eve"), third):
            for url in ("s3://bucket/data/", "s3://bucket/data/big.bin"):
                self.assert_refused(host.start("fetch", url, "-o", host.folder / "denied"), (REFUSED, "big.bin"))
                self.assertFalse((host.folder / "denied").exists())
        self.assert_nowhere(*(secret(name) for name in ("ann", "bob", "eve") for secret in (S3.secret_of, S3.token_of)))

    def test_private_objects_are_not_shared_without_a_cluster_key(self):
        self.start_cluster()
        for _ in range(2):
            self.caller(agent=True).run("fetch", "s3://bucket/data/", "--store-only")
        self.assertGreaterEqual(self.s3.sent, 2 * self.size)


class Model(ObjectStore):
    def caller(self, hub, agent=False, token=""):
        host = self.host(agent)
        host.env |= {"HF_ENDPOINT": hub.url, "HF_TOKEN": token}
        return host

    def test_a_repository_a_part_and_a_file(self):
        hub = self.own(Hub(self.files))
        for host in (self.caller(hub), self.caller(hub, agent=True)):
            host.run("fetch", "hf://org/model", "-o", host.got)
            self.assert_has(host.got, self.files)
            host.run("fetch", f"hf://org/model@{hub.commit}", "-o", host.folder / "part", "--only", "*.txt")
            self.assert_has(host.folder / "part", {name: self.files[name] for name in ODD_NAMES})
            for name in ("big.bin", "a+b.txt"):
                host.run("fetch", f"hf://org/model/{name}", "-o", host.folder / name)
                self.assertEqual(digest((host.folder / name).read_bytes()), digest(self.files[name]))

    @staticmethod
    def shut_down(hub):
        """Also ends the connections that the agent keeps open."""
        hub.respond = hub.storage.respond = lambda request: setattr(request, "close_connection", True)
        hub.close()

    def test_a_stored_public_commit_needs_no_hub(self):
        hub = self.own(Hub(self.files))
        host = self.caller(hub, agent=True)
        host.run("fetch", "hf://org/model", "--store-only", "--pin")
        host.agent.stop()
        host.restart_agent()
        url = f"hf://org/model@{hub.commit}"
        hub.respond = lambda request: request.reply(401)
        self.assert_refused(host.start("fetch", url, "-o", host.got), (REFUSED, "401"))
        hub.respond = lambda request: request.reply(503)
        self.assertIn("stored list", host.run("fetch", url, "-o", host.got, "--stall-timeout", 0).error_text())
        self.assert_has(host.got, self.files)
        self.shut_down(hub)
        (host.got / "big.bin").unlink()
        host.run("fetch", url, "-o", host.got, "--update")
        self.assert_has(host.got, self.files)
        host.run("fetch", url, "-o", host.folder / "part", "--only", "*.txt")
        self.assert_has(host.folder / "part", {name: self.files[name] for name in ODD_NAMES})
        host.run("fetch", url + "/deep", "-o", host.folder / "deep")
        self.assert_has(host.folder / "deep", {"er/grüße.txt": self.files["deep/er/grüße.txt"]})
        for name in ("big.bin", "a+b.txt"):
            host.run("fetch", f"{url}/{name}", "-o", host.folder / name)
            self.assertEqual(digest((host.folder / name).read_bytes()), digest(self.files[name]))
        for other in ("hf://org/model", url + "/none", f"hf://org/other@{hub.commit}", f"hf://org/model@{'0' * 40}"):
            self.assertEqual(host.start("fetch", other, "--store-only").wait(), UNREACHABLE, other)
        for path in host.store.glob("contents/*/tree-*"):
            path.write_bytes(path.read_bytes().replace(b"big.bin", b"bad.bin"))
        self.assertEqual(host.start("fetch", url, "--store-only").wait(), UNREACHABLE)

    def test_an_outage_opens_no_gated_model_and_completes_no_selection(self):
        for token, flags in ((HUB_TOKEN, ()), ("", ("--only", "*.txt"))):
            hub = self.own(Hub(self.files, token))
            host = self.caller(hub, True, token)
            fetch = ("fetch", f"hf://org/model@{hub.commit}", "--store-only", "--stall-timeout", 1)
            host.run(*fetch, "--pin", *flags)
            self.shut_down(hub)
            self.assertEqual(host.start(*fetch).wait(), UNREACHABLE)
        host.run(*fetch, *flags)

    def test_each_file_is_checked_against_its_digest(self):
        for name in ("big.bin", "a b.txt"):
            hub = self.own(Hub(dict(self.files)))
            hub.files[name] = os.urandom(len(self.files[name]))
            host = self.caller(hub)
            self.assertEqual(host.start("fetch", "hf://org/model", "-o", host.got).wait(), CORRUPT)
            self.assertFalse(host.got.exists())

    def test_a_gated_model_is_shared_only_with_callers_who_have_access(self):
        self.start_cluster(key=True)
        hub = self.own(Hub(self.files, HUB_TOKEN))
        for host in [self.caller(hub, True, HUB_TOKEN) for _ in range(2)]:
            host.run("fetch", "hf://org/model", "-o", host.got)
            self.assert_has(host.got, self.files)
            host.env["HF_TOKEN"] = ""
            self.assert_refused(host.start("fetch", "hf://org/model", "-o", host.folder / "denied"), (REFUSED, "gated"))
            host.env["HF_TOKEN"] = f'"{HUB_TOKEN}"'
            self.assert_refused(host.start("fetch", "hf://org/model", "-o", host.folder / "denied"), (REFUSED, "contains quotes"))
        self.assertLess(hub.sent + hub.storage.sent, 1.05 * self.size)
        self.assert_nowhere(HUB_TOKEN)


if __name__ == "__main__":
    unittest.main()
