"""The users of one agent cannot see, read or remove each other's restricted contents."""

import json
import os
import signal
import subprocess
import unittest

from tests.e2e.object_stores.live_objects_test import cases
from tests.e2e.object_stores.sync_test import PREFIX, Synced
from tests.kit.harness import OK, REFUSED, USAGE
from tests.kit.hosts import http_get
from tests.kit.waiting import wait_until

AGENT_USER, ANN, BOB = 4000, 4001, 4002
SECRET = b"the key"


class User:
    """A member of the agent's group."""

    def __init__(self, test, uid):
        self.test, self.uid, self.home = test, uid, test.folder / f"home{uid}"
        self.home.mkdir(0o755)
        os.chown(self.home, uid, uid)
        self.env = test.shared.env | {"HOME": str(self.home), "XDG_STATE_HOME": str(self.home / "state"), "TMPDIR": str(self.home)}
        self.identity = {"user": uid, "group": uid, "extra_groups": [AGENT_USER]}

    def start(self, *arguments):
        return self.test.start(*arguments, env=self.env, **self.identity)

    def run(self, *arguments):
        self.test.assertEqual((process := self.start(*arguments)).wait(), OK, process.error_text())
        return process

    def shell(self, script):
        return subprocess.run(["sh", "-c", script], cwd=self.home, capture_output=True, check=False, **self.identity)

    def ids(self):
        return [row["id"] for row in self.run("list", "--json").json_lines()]


@unittest.skipUnless(os.geteuid() == 0, "needs root")
class Users(Synced):
    def start_agent(self, key=True, user=AGENT_USER):
        self.binary = self.public_binary()
        self.start_cluster(key)
        self.shared = self.host()
        self.folder.chmod(0o755)
        for path in (self.shared.folder, *self.key_flags[1:]):
            os.chown(path, AGENT_USER, AGENT_USER)
        self.agent_identity = {"user": user, "group": AGENT_USER}
        self.shared.start_agent(*self.network_flags, **self.agent_identity)
        self.ann, self.bob = User(self, ANN), User(self, BOB)

    def restart_agent(self):
        self.shared.agent.stop(signal.SIGKILL)
        self.shared.restart_agent(**self.agent_identity)

    def private_link(self):
        (keys := self.folder / "keys").mkdir(exist_ok=True)
        (keys / "id").write_bytes(SECRET)
        (keys / "id").chmod(0o600)
        return self.serve_link(keys)[1]

    def assert_only_for_ann(self, name):
        (content,) = self.ann.ids()
        self.assertEqual(self.bob.ids(), [])
        for command in (("fetch", "-o", self.bob.home / "got"), ("inspect",), ("link",), ("verify",), ("pin",), ("unpin",), ("rm",), ("grant",)):
            # Other commands would look for the prefix among the replicas, which takes long on a new tracker.
            for text in (name, content[:12]) if command[0] in ("pin", "unpin", "rm") else (name,):
                process = self.bob.start(*command, text)
                self.assertNotEqual(process.wait(), OK, (command, text))
                self.assertNotIn(content[12:], f"{process.out}{process.err}")
        self.bob.run("gc")
        self.assertEqual(http_get(self.shared.http, f"/content/{content[:12]}")[0], 404)

        found = self.bob.shell(f"find {self.shared.store}; cat {self.shared.store}/contents/{content}/manifest")
        self.assertNotIn(content.encode(), found.stdout)
        self.assertIn(b"manifest: Permission denied", found.stderr)

        self.restart_agent()
        self.assertEqual((self.ann.ids(), self.bob.ids()), ([content], []))
        self.assertEqual([row["id"] for row in self.shared.run("list", "--json").json_lines()], [content])
        self.ann.run("fetch", content[:12], "-o", self.ann.home / "again")
        return content


class Restricted(Users):
    @cases((True,), (False,))
    def test_private_paths_are_for_those_who_present_the_link(self, has_key):
        self.start_agent(has_key)
        self.ann.run("fetch", link := self.private_link(), "-o", self.ann.home / "keys")
        self.stop_seeder()
        content = self.assert_only_for_ann("keys")
        self.assertEqual(self.bob.run("status", "--json").json_lines()[0]["stored_bytes"], len(SECRET))

        self.assertEqual(self.bob.start("fetch", content, "-o", self.bob.home / "by-id").wait() == OK, has_key)
        if not has_key:
            self.assertEqual(self.bob.start("fetch", link[:-5] + "AAAAA", "-o", self.bob.home / "guessed").wait(), REFUSED)
        self.bob.run("fetch", link, "-o", self.bob.home / "keys")
        self.assertEqual((self.bob.home / "keys/id").read_bytes(), SECRET)
        self.bob.run("rm", "keys")

    @cases((AGENT_USER,), (0,))
    def test_a_path_in_a_closed_home_is_for_its_user(self, agent_user):
        """The agent reads it in place if it is root, and else gets a copy."""
        self.start_agent(user=agent_user)
        self.ann.shell("chmod 700 .; mkdir notes; echo plan >notes/today")
        self.ann.run("seed", self.ann.home / "notes")
        self.assert_only_for_ann("notes")
        self.assert_refused(self.bob.start("drain"), (USAGE, "other users keep 1 private content"))

    def test_a_bucket_is_for_those_who_can_log_in(self):
        self.start_agent()
        self.s3.is_public = False
        self.log_in(self.ann, "ann").run("fetch", PREFIX, "-o", self.ann.home / "data")
        content = self.assert_only_for_ann(self.ann.run("list", "--json").json_lines()[0]["name"])
        self.assertNotEqual(self.bob.start("fetch", content, "-o", self.bob.home / "by-id").wait(), OK)

        self.s3.denied["bob"] = list(self.s3.files)
        self.log_in(self.bob, "bob").start("inspect", PREFIX).wait()
        self.assertEqual(self.bob.start("fetch", PREFIX, "-o", self.bob.home / "data").wait(), REFUSED)
        self.assertEqual(self.bob.ids(), [])
        del self.s3.denied["bob"]
        self.bob.run("fetch", PREFIX, "-o", self.bob.home / "data")
        self.assertEqual(self.bob.ids(), [content])

    def test_the_records_of_the_last_release_are_restricted_by_their_files(self):
        self.start_agent(user=0)
        self.ann.shell("chmod 700 .; mkdir notes; echo plan >notes/today")
        self.ann.run("seed", self.ann.home / "notes")
        for link in (self.private_link(), self.serve_link(self.random_folder("open", 10))[1]):
            self.shared.run("fetch", link, "--store-only")
        self.shared.agent.stop()
        for record in self.shared.store.glob("contents/*/holding"):
            record.write_text(json.dumps({key: value for key, value in json.loads(record.read_text()).items() if key not in ("restricted", "users")}))
        self.restart_agent()

        def names(user):
            return sorted(row["name"] for row in user.run("list", "--json").json_lines())
        wait_until(lambda: (names(self.ann), names(self.bob)) == (["notes", "open"], ["open"]), "the contents are examined")


class Open(Users):
    def test_a_later_request_restricts_nothing(self):
        self.start_agent()
        self.bob.run("fetch", self.serve_link(self.random_folder("model", 1000))[1], "-o", self.bob.home / "model")
        self.bob.shell("chmod 700 .")
        self.bob.run("seed", self.bob.home / "model", "--chunk-size", "64KiB")
        (content,) = self.ann.ids()
        self.ann.run("fetch", "model", "-o", self.ann.home / "model")
        self.assertEqual(http_get(self.shared.http, f"/content/{content[:12]}/a.bin")[0], 200)

    def test_a_replica_belongs_to_the_cluster(self):
        self.start_agent()
        self.shared.agent.stop()
        self.shared.start_agent(*self.network_flags, "--replica-space", "10MiB", **self.agent_identity)
        self.ann.run("replicate", self.private_link(), "--copies", 1, "--wait")
        self.bob.run("fetch", "keys", "-o", self.bob.home / "keys")

    def test_replicate_says_when_it_opens_a_content(self):
        def warning(source):
            return self.ann.run("replicate", source, "--copies", 1).error_text()

        self.start_agent(user=0)
        self.shared.agent.stop()
        self.shared.start_agent(*self.network_flags, "--replica-space", "10MiB", **self.agent_identity)
        self.assertNotIn("every user", warning(PREFIX + "d/"))
        self.s3.is_public = False
        self.log_in(self.ann, "ann").run("fetch", PREFIX, "--store-only")
        (private,) = set(self.ann.ids()) - set(self.bob.ids())
        for source in (private, PREFIX):
            self.assertIn("was read with a login, but every user", warning(source))
        self.ann.shell("chmod 700 .; mkdir notes; echo plan >notes/today")
        self.ann.run("seed", self.ann.home / "notes")
        self.assertIn("was seeded from a closed folder, but every user", warning("notes"))

    def test_the_agent_reads_a_path_only_for_a_user_who_can(self):
        self.start_agent(user=0)
        self.ann.shell("mkdir -p closed/inner mixed acl; echo a >closed/inner/file; echo b >mixed/open; echo c >mixed/key; echo d >acl/file; "
                       "chmod 700 closed; chmod 600 mixed/key acl/file")
        self.bob.shell(f"mkdir links; ln -s {self.ann.home}/closed/inner/file links/file")
        for path, *flags in ((self.ann.home / "closed/inner",), (self.ann.home / "mixed", "--private", "open"), (self.ann.home / "acl",),
                             (self.bob.home / "links", "--dereference"), (self.key_flags[1],)):
            self.assertNotEqual(self.bob.start("seed", path, *flags).wait(), OK, path)
        self.assertEqual(self.shared.run("list", "--json").json_lines(), [])

        self.bob.run("seed", self.ann.home / "mixed", "--exclude", "key")
        entries = [(1, 6, -1), (2, 4, BOB), (4, 0, -1), (0x10, 4, -1), (0x20, 0, -1)]  # linux/posix_acl.h
        acl = (2).to_bytes(4, "little") + b"".join(
            tag.to_bytes(2, "little") + access.to_bytes(2, "little") + who.to_bytes(4, "little", signed=True) for tag, access, who in entries)
        os.setxattr(self.ann.home / "acl/file", "system.posix_acl_access", acl)
        self.bob.run("seed", self.ann.home / "acl")
        sources = {row["source"] for row in self.bob.run("list", "--json").json_lines()}
        self.assertEqual(sources, {str(self.ann.home / name) for name in ("mixed", "acl")})


if __name__ == "__main__":
    unittest.main()
