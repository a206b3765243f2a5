"""--json: every command has it, prints only JSON with it, and docs/json.md names each key."""

import functools
import json
import os
import re
import socket
import subprocess
import unittest

from tests.e2e.mount.mount_test import setUpModule  # noqa: F401 (unittest calls it)
from tests.e2e.replicas.replicas_images_test import APP, Registry
from tests.e2e.support.command_help import all_commands, command_help
from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY, CORRUPT, FAILED, OK, UNREACHABLE, USAGE
from tests.kit.hosts import NO_FUSE, Host, Hosts
from tests.kit.ports import reserved_address
from tests.kit.saved_images import docker_files, tar
from tests.kit.waiting import wait_until

# `keys` only groups its subcommands.
WITHOUT_JSON = {"agent", "completion", "keys"}
# By cp_test.py and init_test.py, which have the hosts for them.
CHECKED_ELSEWHERE = {"cp", "init", "join", "set-store"}
# The keys below these are those of the agent's protocol, and owners.
OPAQUE = {"understands", "pins"}


@functools.cache
def commands():
    return {" ".join(command.words): command for command in all_commands(command_help(os.environ)) if command.words}


def sections():
    parts = re.split(r"^#+ (.*)\n", (ROOT / "docs/json.md").read_text(), flags=re.M)
    return {name.lower(): text for title, text in zip(parts[1::2], parts[2::2]) for name in title.split(", ")}


def documented(name):
    """The keys in the first column of a section's table, and of the sections that it links to."""
    text = sections()[name]
    keys = {key for cell in re.findall(r"^\| (.*?) \|", text, re.M) for key in re.findall(r"`(.*?)`", cell)}
    return keys.union(*(documented(anchor.replace("-", " ")) for anchor in re.findall(r"\]\(#(.*?)\)", text)))


def keys_in(value):
    if isinstance(value, dict):
        return set(value).union(*(keys_in(inner) for key, inner in value.items() if key not in OPAQUE))
    return set().union(*map(keys_in, value)) if isinstance(value, list) else set()


class Json(Hosts):
    def setUp(self):
        super().setUp()
        self.host, self.seen = Host(self, "host"), set()
        self.source = self.random_folder("model", 100_000)

    def check(self, name, process):
        objects = process.json_lines()
        self.assertTrue(objects, name)
        self.assertEqual(keys_in(objects) - documented(name), set(), name)
        self.seen.add(name)
        return objects

    def result(self, name, *arguments, host=None, code=OK):
        process = (host or self.host).start(*name.split(), *arguments, "--json")
        self.assertEqual(process.wait(), code, (process.error_text(), process.out))
        return self.check(name, process)

    def test_every_command_prints_only_documented_keys(self):
        self.check_keys()
        tracker = self.start("tracker", "--listen", "127.0.0.1:0", "--cluster-key", "cluster.key", "--json")
        node = self.host.start("node", "--gossip", "127.0.0.1:0", "--cluster-key", "cluster.key", "--json")
        self.key_flags = ("--cluster-key", self.folder / "cluster.key")
        self.tracker_flags = ("--tracker", json.loads(tracker.first_line())["address"])
        self.registry = Registry()
        self.addCleanup(self.registry.close)
        self.registry.push_image()
        self.host.start_agent(*self.network_flags, "--replica-space", "100MiB", "--images", reserved_address(),
                              "--registry", f"r.test={self.registry.url}")
        seeder = self.publisher.start("seed", self.source, "--archive", *self.network_flags, "--json")
        self.link, self.id = (json.loads(seeder.first_line())[key] for key in ("link", "id"))
        self.check_transfers()
        self.check_releases()
        self.check_agent()
        self.check_members(json.loads(node.first_line())["address"])
        for name, process in (("seed", seeder), ("tracker", tracker), ("node", node)):
            self.assertEqual(process.stop(), OK)
            self.check(name, process)
        self.assertIn(self.result("version")[0]["version"], self.run_p2p("--version").first_line())
        self.assertEqual(set(commands()) - self.seen, WITHOUT_JSON | CHECKED_ELSEWHERE | ({"mount", "umount"} if NO_FUSE else set()))

    def check_keys(self):
        self.assertEqual(len(self.result("keygen")[0]["key"]), 43)
        self.assertEqual(self.result("keygen", "--publisher", "-o", "publisher.key"), [{"path": "publisher.key", "root": "publisher.key.root"}])
        old = self.result("keygen", "-o", "cluster.key")[0]["id"]
        new = self.result("keys add", "cluster.key")[0]["id"]
        self.assertEqual(self.result("keys use", "cluster.key", new), [{"id": new, "in_use": True}])
        self.assertEqual(self.result("keys list", "cluster.key"), [{"id": new, "in_use": True}, {"id": old, "in_use": False}])
        self.assertEqual(self.result("keys remove", "cluster.key", old), [{"id": old, "removed": True}])

    def check_transfers(self):
        self.result("inspect", self.link, "--files", "--only", "a.*")
        self.result("fetch", self.link, "-o", "part", "--only", "a.*")
        self.result("fetch", self.link, "-o", "copy")
        self.assertEqual(self.result("verify", self.link, "copy"), [{"path": "copy", "matches": True, "differences": [], "bad_chunks": []}])
        (self.folder / "copy/a.bin").write_bytes(b"changed")
        [verdict] = self.result("verify", self.link, "copy", code=CORRUPT)
        self.assertEqual((verdict["matches"], verdict["cause"], verdict["bad_chunks"][0][0]), (False, "corrupt", 0))
        self.assertIn("a.bin", "".join(verdict["differences"]))
        self.result("fetch", self.link, "-o", "copy", "--update", "--dry-run")
        self.result("fetch", self.link, "-o", "copy", "--update")
        self.assertEqual(self.result("fetch", self.link, "--detach")[-1], {"event": "detached", "id": self.id})
        self.result("lookup", self.link)
        self.result("doctor", self.link, "--root", self.source, "--timeout", "60")
        if not NO_FUSE:
            mount = self.host.mount(self.link, self.folder / "mounted", "--json")
            self.result("umount", self.folder / "mounted")
            self.assertEqual(mount.wait(), OK)
            self.assertEqual([each["event"] for each in self.check("mount", mount) if each["event"] != "complete"], ["mounted", "unmounted"])

    def check_releases(self):
        publish = ("app", self.random_file("next", 10), "--key", "publisher.key")
        name = self.result("publish", *publish)[0]["link"]
        follower = self.host.follow(name, "followed", "--then", "echo started", "--json")
        self.assertEqual(self.result("releases", name, "--wait")[-1]["outcome"], "rolled_out")
        self.result("publish", *publish, "--canary", "100%", "--bake-time", "0", "--wait")
        self.assertTrue(self.result("releases", name)[-1]["hosts"])
        self.assertEqual(follower.stop(), OK)
        self.assertIn((1, "current"), [(each["runs"], each["state"]) for each in self.check("follow", follower)])
        self.assertEqual(self.result("deploy", "srv", "status"), [{"current": None, "previous": []}])
        first = self.result("deploy", "srv", "release", self.result("link", "next")[0]["link"])[-1]["current"]
        self.assertEqual(self.result("deploy", "srv", "release", self.link, "--then", "echo started")[-1],
                         {"event": "done", "outcome": "released", "current": self.id})
        self.assertEqual(self.result("deploy", "srv", "status"), [{"current": self.id, "previous": [first]}])
        self.assertTrue(os.path.isdir(self.result("deploy", "srv", "path", self.link)[0]["path"]))
        for outcome in ("rolled_back", "unchanged"):
            self.assertEqual(self.result("deploy", "srv", "rollback", self.link), [{"event": "done", "outcome": outcome, "current": first}])

    def check_agent(self):
        self.result("replicate", self.link, "--copies", "1", "--wait")
        self.assertTrue(self.result("replicas")[0]["hosts"])
        self.assertEqual(self.result("hosts")[0]["state"], "up")
        self.assertFalse(self.result("drain", "--undo")[-1]["draining"])
        self.assertFalse(self.result("verify", self.link)[0]["repaired"])
        self.assertEqual(self.result("images fetch", APP)[-1]["event"], "done")
        (self.folder / "app.tar").write_bytes(tar(docker_files([b"layer"])))
        self.assertIn("digest", self.result("images import", "app.tar", "--as", "p2p.invalid/app", "--copies", 1)[-1])
        for name in ("images", "status", "list"):
            self.result(name)
        other = self.result("seed", self.random_file("other", 10))[0]["id"]
        self.assertEqual(self.result("grant", "other")[0]["id"], other)
        self.assertTrue(self.result("images setup", "--root", self.folder, "--containerd")[0]["changes"])
        self.assertEqual(self.result("pin", "other"), [{"id": other, "pinned": True}])
        self.assertEqual(self.result("unpin", "other"), [{"id": other, "pinned": False}])
        self.assertEqual(self.result("rm", "other"), [{"id": other, "removed": True}])
        self.assertGreater(self.result("gc")[0]["bytes"], 0)

    def check_members(self, address):
        flags = ("--join", address, *self.key_flags)
        other = Host(self, "member").start("node", "--gossip", "127.0.0.1:0", *flags)
        wait_until(lambda: len(self.result("members", *flags, host=self.publisher)) == 2, "the member has joined", other)
        other.close()
        self.result("reachability", *flags, host=self.publisher, code=FAILED)

    def test_no_command_lacks_the_flag(self):
        self.assertEqual({name for name, command in commands().items() if "--json" not in command.flags + command.global_flags}, WITHOUT_JSON)

    def assert_error(self, process, code, cause):
        self.assertEqual(process.wait(), code, process.error_text())
        [event] = process.json_lines()
        self.assertEqual(set(event), documented("errors"))
        self.assertEqual((event["event"], event["exit_code"], event["cause"]), ("error", code, cause))
        self.assertIn(event["message"], process.error_text())

    def test_every_failure_is_the_same_event(self):
        for name in set(commands()) - WITHOUT_JSON:
            with self.subTest(name):
                self.assert_error(self.start(*name.split(), "--json", "--typo"), USAGE, "usage")
        for command in (("list",), ("status",), ("gc",), ("pin", "x"), ("images",), ("images", "fetch", "x"), ("replicas",), ("hosts",), ("drain",)):
            with self.subTest(command):
                self.assert_error(self.start(*command, "--json", "--agent", "none.sock"), UNREACHABLE, "no_agent")

    def test_the_cause_tells_failures_with_one_exit_code_apart(self):
        self.host.start_agent()
        self.assert_error(self.host.start("pin", "absent", "--json"), USAGE, "not_found")
        self.assert_error(self.host.start("images", "--json"), USAGE, "unsupported")
        self.assert_error(self.start("keys", "list", "absent.key", "--json"), USAGE, "not_found")
        with socket.create_server(("127.0.0.1", 0)) as taken:
            self.assert_error(self.start("tracker", "--listen", f"127.0.0.1:{taken.getsockname()[1]}", "--json"), FAILED, "in_use")

    def test_the_documented_causes_are_those_of_the_code(self):
        def found(pattern, path):
            return re.findall(pattern, (ROOT / path).read_text(), re.S)

        names = dict(found(r'\{Cause::(\w+), "(\w+)"\}', "lib/base/result.cc"))
        values = re.findall(r"^  (k\w+),", found(r"enum class Cause \{(.*?)\};", "lib/base/result.h")[0], re.M)
        self.assertEqual({"kUnknown", *names}, set(values))
        fallbacks = set(found(r'\{k\w+, "(\w+)",', "lib/base/exit_code.h")) - {"ok"}
        self.assertEqual(documented("causes"), fallbacks | set(names.values()))

    def test_names_that_are_not_utf8_give_valid_json(self):
        name = os.fsdecode(b"caf\xe9\n\x1b\x9b")
        for command in (("keygen", "-o", name), ("keys", "list", name + "x"), ("deploy", name, "path", "ab" * 32)):
            out = subprocess.run([BINARY, *command, "--json"], env=self.env, cwd=self.folder, capture_output=True).stdout
            self.assertIn("caf\ufffd", str(json.loads(out.decode("utf-8"))))

    def test_the_shared_variable_leaves_text_that_scripts_parse(self):
        link = self.host.start_agent().run("seed", self.source).first_line()
        self.host.env["P2P_JSON"] = "true"
        self.assertEqual(self.host.run("link", "model").out, [link, None])
        self.assertEqual(self.host.run("pin", "model").out, [None])
        self.assertEqual(len(self.host.run("keygen").first_line()), 43)
        self.assertIn(" matches: ", self.host.run("verify", link, self.source).first_line())
        self.assertRegex(self.host.run("deploy", "srv", "release", link).out[-2], "^released [0-9a-f]{64}$")
        self.host.env["P2P_LINK_JSON"] = "true"
        self.assertEqual(self.host.run("link", "model").json_lines()[0]["link"], link)
        del self.host.env["P2P_JSON"]
        env = self.env | self.host.env | {"PATH": f"{os.path.dirname(BINARY)}:{os.environ['PATH']}"}
        totals, last = subprocess.check_output([ROOT / "tools/deploy/release.sh", self.folder / "app", "release", link, "--", "--json"],
                                               env=env, text=True).splitlines()
        self.assertEqual((json.loads(totals)["event"], last.split()[0]), ("done", "released"))


if __name__ == "__main__":
    unittest.main()
