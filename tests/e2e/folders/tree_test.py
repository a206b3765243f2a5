"""Choosing what is seeded: --exclude, --dereference and --archive, alone and through an agent, and `verify` of archives."""

import os
import random
import shutil
import subprocess
import unittest

from tests.kit.harness import BINARY, CORRUPT, FAILED, OK, USAGE
from tests.kit.hosts import Host, Hosts


def listed(process):
    return {entry["path"]: entry for entry in process.json_lines()[0].get("files", [])}


class Choice(Hosts):
    @unittest.skipUnless(shutil.which("git"), "git is not installed")
    def test_random_ignore_files_leave_out_what_git_does(self):
        chance = random.Random(1)
        names = ["a", "b", "ab", "a.o", "a b", "b ", "#a", "!b", "[a]", "*", "\u00e9"]
        tree = self.folder / "tree"
        for _ in range(150):
            path = tree.joinpath(*chance.choices(names[:4], k=chance.randrange(4)), chance.choice(names))
            if not path.exists() and not any(above.is_file() for above in path.parents):
                path.parent.mkdir(parents=True, exist_ok=True)
                path.touch() if chance.random() < 0.9 else path.symlink_to(".")
        git = ["git", "--git-dir", self.folder / "git", "--work-tree", tree]
        env = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
        subprocess.run([*git, "init", "-q"], env=env, check=True, capture_output=True)
        words = [*names, "*", "**", "**", "a*", "*.o", "?", "??", "[ab]", "[!a]*", "b\\ ", "\\#a", "\\!b", "\\[a]", "\\*", ".", ""]

        def random_text():
            lines = [chance.choice(["", "", "", "!", "/", "!/"]) + "/".join(chance.choices(words, k=chance.choice([1, 1, 2, 3, 4])))
                     + chance.choice(["", "", "", "/", "  "]) for _ in range(chance.randrange(1, 9))]
            return chance.choice(["", "\ufeff"]) + chance.choice(["\n", "\r\n"]).join(lines)

        folders = sorted(path for path in tree.rglob("*") if path.is_dir() and not path.is_symlink())
        outcomes = set()
        for _ in range(int(os.environ.get("P2P_IGNORE_ROUNDS", "80"))):
            texts = {folder: random_text() for folder in (tree, *chance.sample(folders, 2))}
            for folder, text in texts.items():
                (folder / ".gitignore").write_bytes(text.encode())
            kept = subprocess.run([*git, "ls-files", "-zo", "--exclude-standard"], cwd=tree, env=env, check=True,
                                  capture_output=True, encoding="utf-8").stdout.split("\0")[:-1]
            ours = listed(self.publisher.run("inspect", tree, "--files", "--json", "--gitignore"))
            self.assertEqual({path for path, entry in ours.items() if entry["kind"] != "folder"}, set(kept), texts)
            for folder in texts:
                (folder / ".gitignore").unlink()
            outcomes.add(tuple(path for path in kept if not path.endswith(".gitignore")))
        self.assertGreater(len(outcomes), 30)

    def test_every_refused_name_is_listed_with_a_flag_that_works_when_pasted(self):
        good = {"Icons", "Gr\u00fce", "a"}
        bad = [b"Icon\r", b"Gr\xf6\xdfe", b"it's [1]*\\\xe9", b"\x1b[2J%s\xff\n", "\u202e".encode(), b"C:x"]
        bad += [b"%d\xe9" % number for number in range(10)]
        for name in (*good, *map(os.fsdecode, bad)):
            self.random_file(f"tree/{name}", 1)
        for host in (self.publisher, Host(self, "host").start_agent()):
            refused = host.start("seed", "tree", "--chunking", "fixed")
            self.assertEqual(refused.wait(), FAILED)
            self.assertNotIn("\x1b", refused.error_text())
            flags = [line.split("skip it with ")[1] for line in refused.err[:-1] if "skip it with " in line]
            self.assertEqual(len(flags), len(bad), refused.error_text())
        pasted = subprocess.run(["sh", "-c", '"$0" seed tree --chunking fixed ' + " ".join(flags), BINARY], env={**self.env, **host.env},
                                cwd=self.folder, capture_output=True, text=True)
        self.assertEqual(pasted.returncode, OK, pasted.stderr)
        self.assertEqual(set(listed(host.run("inspect", pasted.stdout.strip(), "--files", "--json"))), good)

    def test_flags_that_cannot_do_what_was_meant_are_refused(self):
        for name in (".env", "a", "b,c"):
            self.random_file(f"app/{name}", 1)
        for arguments, reason in ((("-", "--exclude", "x"), "need a path"), (("-", "-a"), "need a path"),
                                  (("app", "--exclude", "../.env"), "'../.env'"), (("app", "--exclude-from", "app"), "cannot read app")):
            self.assert_refused(self.publisher.start("seed", *arguments), (USAGE, reason))
        self.assert_refused(self.publisher.start("inspect", "app", "--exclude", "app/.env"), (USAGE, "write '/.env'"))
        kept = self.publisher.run("inspect", "app", "--files", "--json", "--exclude", "[ab]", "--exclude", "b,c")
        self.assertEqual(set(listed(kept)), {".env"})


class ThroughAgent(Hosts):
    FLAGS = ("--archive", "-L", "--exclude", ".git")

    def setUp(self):
        super().setUp()
        self.blob = self.random_file("blobs/1", 200_000)
        self.index = self.random_file("app/.git/index", 100)
        (self.folder / "app/model").symlink_to("../blobs/1")
        self.start_cluster(key=True)
        self.publisher.start_agent(*self.network_flags)
        self.content = self.publisher.run("inspect", "app", "--json", *self.FLAGS).json_lines()[0]["content"]

    def assert_served(self, link, host):
        target = host.folder / "got"
        host.run("fetch", link, "-o", target, "--overwrite", *(() if host.agent else self.key_flags))
        self.assertEqual({path.name: path.read_bytes() for path in target.iterdir()}, {"model": self.data})
        self.assertFalse((target / "model").is_symlink())

    def test_the_agent_remembers_the_flags_across_a_restart_and_a_lost_manifest(self):
        self.data = self.blob.read_bytes()
        link = self.publisher.run("seed", "app", *self.FLAGS).first_line()
        self.assertEqual(self.publisher.listed()["app"]["id"], self.content)
        self.index.write_bytes(b"changed")
        self.publisher.agent.stop()
        (self.publisher.store / "contents" / self.content / "manifest").unlink()
        self.assert_served(link, self.publisher.restart_agent())
        self.publisher.agent.stop()
        self.blob.chmod(0o640)
        self.publisher.restart_agent()
        self.assert_served(link, Host(self, "other"))

    def test_a_published_archive_keeps_its_id_in_the_store(self):
        self.data = self.blob.read_bytes()
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
        publish = ("publish", "app", "app", "--key", "publisher.key")
        self.assert_refused(self.publisher.start(*publish, "--exclude", "*"), (USAGE, "all of its files are excluded"))
        published = self.publisher.run(*publish, "--json", *self.FLAGS).json_lines()[0]
        self.assertEqual(published["content"], self.content)
        self.blob.unlink()
        self.assert_served(published["link"], Host(self, "other"))

    def test_a_copy_with_other_metadata_can_be_seeded_under_the_link(self):
        self.data = self.blob.read_bytes()
        link = self.publisher.run("seed", "app", *self.FLAGS).first_line()
        self.random_file("copy/model", 0).write_bytes(self.data)
        Host(self, "second").start_agent(*self.network_flags).run("seed", "copy", "--link", link)
        self.publisher.agent.stop()
        self.assert_served(link, Host(self, "other"))


class Archives(Hosts):
    def test_inspect_shows_metadata_and_verify_names_what_differs(self):
        key = self.random_file("tree/keys/id", 100)
        key.chmod(0o600)
        os.utime(key, ns=(0, 86_400_000_000_007))
        os.link(key, self.folder / "tree/same")
        seeder, link = self.seed("tree", "--archive")
        shown = self.publisher.run("inspect", link, "--files", "--json")
        self.assertTrue(shown.json_lines()[0]["archive"])
        self.assertEqual([folder["path"] for folder in shown.json_lines()[0]["folders"]], [".", "keys"])
        self.assertLessEqual({"mode": "0600", "uid": os.geteuid(), "mtime": 86_400, "mtime_nanoseconds": 7,
                              "hard_link_to": "keys/id"}.items(), listed(shown)["same"].items())
        self.assertRegex(self.publisher.run("inspect", link, "--files").out[-2],
                         r"0600 +\d+:\d+  1970-01-02T00:00:00Z  same \(hard link to keys/id\)")
        shutil.copytree(self.folder / "tree", self.folder / "copy")
        (self.folder / "copy/keys/id").chmod(0o644)
        differing = self.publisher.start("verify", link, "copy")
        self.assertEqual(differing.wait(), CORRUPT)
        self.assertEqual(differing.out[:2], ["keys/id: differs in mode", "same: should be a hard link to keys/id"])
        seeder.stop()
        self.publisher.run("verify", link, "tree", "--same-owner")


if __name__ == "__main__":
    unittest.main()
