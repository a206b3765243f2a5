"""What --delete must spare, and targets on file systems that lack calls or space."""

import errno
import os
import platform
import signal
import subprocess
import sys
import unittest

from tests.e2e.support.builds import Builds
from tests.kit.harness import BINARY, EXISTS, FAILED, LIMIT, OK, USAGE
from tests.kit.hosts import CHUNK, Host
from tests.kit.waiting import DEADLINE, wait_until

SYSTEM_CALLS = {"flock": 73, "fsync": 74, "fchmod": 91, "fchown": 93, "fsetxattr": 190, "flistxattr": 196, "fremovexattr": 199, "linkat": 265,
                "symlinkat": 266, "utimensat": 280, "fallocate": 285, "renameat2": 316, "statfs": 137, "fstatfs": 138}
# Arguments: errno, the numbers of system calls, and a command. See seccomp(2).
REFUSE = """
import ctypes, os, struct, sys
rules = [(0x20, 0, 0, 0)]
for number in sys.argv[2].split(","):
    rules += [(0x15, 0, 1, int(number)), (6, 0, 0, 0x50000 | int(sys.argv[1]))]
rules.append((6, 0, 0, 0x7fff0000))
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
prctl = ctypes.CDLL(None).prctl
assert prctl(38, 1, 0, 0, 0) == 0 and prctl(22, 2, struct.pack("HP", len(rules), ctypes.addressof(code)), 0, 0) == 0
os.execv(sys.argv[3], sys.argv[3:])
"""


class Targets(Builds):
    def setUp(self):
        super().setUp()
        self.host, self.got = Host(self, "host"), self.folder / "srv/shop"
        self.source = self.random_folder("shop", 4 * CHUNK, ("a.bin", "shop/b.bin"))
        self.got.mkdir(parents=True)

    def update(self, link, *flags, to=None, **options):
        return self.host.start("fetch", link, "-o", to or self.got, "--update", "--delete", *flags, **options)


class Deletes(Targets):
    def test_files_that_appear_during_the_download_stay_and_staged_ones_are_hidden(self):
        relay, link = self.serve_link(self.source, hold_at=3 * CHUNK)
        old = self.random_file("srv/shop/runs/7/old.log", 1)
        (self.got / "logs").symlink_to(self.host.folder)
        fetch = self.update(link, "--except", "*.ckpt", "--except", "logs/", "--json")
        wait_until(lambda: list(self.got.rglob("*.p2p-staged")), "a file is staged", fetch)
        self.assertEqual(list(self.got.rglob("*.bin")), [])
        new = [self.random_file(f"srv/shop/runs/7/{name}", 1) for name in ("1.ckpt", "new.log")]
        relay.release()
        self.assertEqual(fetch.wait(), OK)
        self.assertEqual([path.exists() for path in (old, *new)], [False, True, True])
        self.assertEqual(fetch.json_lines()[-1]["updated"]["deleted"], 1)

    def test_a_store_and_a_state_folder_inside_the_target_stay(self):
        _, link = self.serve_link(self.source)
        self.host.store, self.host.env["XDG_STATE_HOME"] = self.got / "cache", str(self.got / "state")
        self.host.start_agent()
        for _ in range(2):
            self.assert_refused(self.update(link, "--pin"), (OK, "cache/ holds the state of p2p"))
        self.assertTrue(list(self.got.glob("cache/contents/*/data/a.bin")) and list(self.got.glob("state/p2p/hashes/*")))

    def test_a_comma_in_a_pattern_is_no_list(self):
        _, link = self.serve_link(self.source)
        for pattern in ("*,v", "*.c,v", "RCS/*,v", "*,cover", "[x,*]y", r"extra.c\,old"):
            extra = self.random_file("srv/shop/extra.c", 1)
            self.assert_refused(self.update(link, "--except", pattern), (OK, "1 deleted"))
            self.assertFalse(extra.exists())
        extra = self.random_file("srv/shop/extra.c", 1)
        for pattern in ("logs,extra.c", "*.o,*.c", "logs/*, extra.c", "{logs,extra.c}", "*.{o,c}", "[ab],extra.c"):
            self.assert_refused(self.update(link, "--except", pattern), (USAGE, "repeat the flag"))
        self.assertTrue(extra.exists())

    def test_a_part_that_cannot_be_read_is_not_called_different(self):
        _, link = self.serve_link(self.source)
        self.assertEqual(self.update(link, "--only", "a.bin").wait(), OK)
        (self.got / "a.bin").chmod(0)
        drops = ("setpriv", "--bounding-set", "-dac_override,-dac_read_search") if os.geteuid() == 0 else ()
        verify = self.host.start("verify", link, self.got, binary=self.launcher("unprivileged", *drops, BINARY))
        self.assert_refused(verify, (FAILED, "Permission denied"))

    def test_mistakes_delete_nothing(self):
        _, link = self.serve_link(self.source)
        self.assertEqual(self.update(link).wait(), OK)
        mine = [self.random_file(f"srv/{name}", 1) for name in ("shop/shop/settings", "shop/.env", "other")]
        self.assert_refused(self.update(link, to=f"{self.got}/"), (USAGE, f"in {self.got}/shop, .* {self.got};"))
        self.assert_refused(self.update(link, to="srv"), (USAGE, f"in {self.got.parent}, .* {self.got};"))
        self.assert_refused(self.update(link, "--except", "settings,.env"), (USAGE, "repeat the flag"))
        self.assert_refused(self.update(link, "--max-delete", 1), (LIMIT, "would delete 2 "))
        self.assertTrue(all(path.exists() for path in mine))
        self.assert_refused(self.update(link, "--max-delete", 1, "--except", ".env", "--except", "setings", to="srv/"),
                            (OK, "(?s)matches --except 'setings', so.*1 deleted"))


@unittest.skipUnless(platform.machine() == "x86_64", "the numbers of the system calls are those of x86_64")
class FileSystems(Targets):
    def refusing(self, error, *calls):
        return self.launcher("refusing", sys.executable, "-c", REFUSE, error, ",".join(str(SYSTEM_CALLS[call]) for call in calls), BINARY)

    def in_mounts(self, script, link):
        return subprocess.run(["unshare", "-rm", "sh", "-ec", script, BINARY, link], cwd=self.folder, env=self.env | self.host.env,
                              capture_output=True, text=True, timeout=DEADLINE)

    def test_plain_files_need_no_optional_call(self):
        (self.source / "a.bin").chmod(0o755)
        _, link = self.serve_link(self.source)
        for error, calls in ((errno.ENOSYS, SYSTEM_CALLS), (errno.EOPNOTSUPP, SYSTEM_CALLS), (errno.EPERM, ("fchmod", "fchown", "fsetxattr"))):
            for flag in ("--overwrite", "--update"):
                self.random_file("srv/shop/a.bin", 5)
                fetch = self.host.run("fetch", link, "-o", self.got, flag, binary=self.refusing(error, *calls))
                self.assert_files(self.source, self.got)
                self.assertIn("not executable", fetch.error_text())

    def test_a_call_that_the_content_needs_fails_before_the_download(self):
        (self.source / "link").symlink_to("a.bin")
        (self.source / "twin").hardlink_to(self.source / "a.bin")
        relay, link = self._serve(("seed", "--archive", self.source), None)
        for call, what in (("symlinkat", "symlinks"), ("linkat", "hard links"), ("utimensat", "times"), ("fchmod", "modes")):
            self.assert_refused(self.update(link, binary=self.refusing(errno.EPERM, call)), (FAILED, f"cannot store .*{what}"))
        self.assertLess(relay.sent, CHUNK)
        self.assertEqual(list(self.got.iterdir()), [])

    def test_two_fetches_exclude_each_other_without_flock(self):
        relay, link = self.serve_link(self.source, hold_at=3 * CHUNK)
        binary = self.refusing(errno.ENOSYS, "flock")
        first = self.update(link, binary=binary)
        wait_until(lambda: list(self.got.rglob("*.p2p-staged")), "a file is staged", first)
        # A fetch of the same content would wait for its turn.
        other = self.serve_link(self.random_folder("other/" + self.source.name, 10))[1]
        self.assert_refused(self.update(other, binary=binary), (EXISTS, "another process"))
        first.stop(signal.SIGKILL)
        relay.release()
        self.assertEqual(self.update(link, binary=binary).wait(), OK)

    def test_a_folder_of_a_container_image_is_updated_but_not_replaced(self):
        relay, link = self.serve_link(self.source)
        done = self.in_mounts('mount -t tmpfs none srv; cd srv; mkdir -p low/app/old up work root; touch low/app/a.bin;'
                              'mount -t overlay -o lowerdir=low,upperdir=up,workdir=work,userxattr none root || exit 77;'
                              '"$0" fetch "$1" -o root/app --overwrite || "$0" fetch "$1" -o root/app --update --delete;'
                              'diff -r ../shop root/app', link)
        if done.returncode == 77:
            self.skipTest("overlayfs cannot be mounted")
        self.assertEqual(done.returncode, OK, done.stderr)
        self.assertIn("pass --update --delete", done.stderr)
        self.assert_copies(relay, self.source)

    def test_hashes_are_reused_only_in_the_upper_layer_of_an_overlay(self):
        """The next image may have other bytes under the same stamps."""
        done = self.in_mounts('mount -t tmpfs none srv; cd srv; mkdir low; head -c 40M /dev/urandom >low/old; sleep 0.1; mkdir up work root;'
                              'mount -t overlay -o lowerdir=low,upperdir=up,workdir=work,userxattr none root || exit 77;'
                              'cp root/old root/new; sleep 2.2; for name in old new old new; do rm -f link;'
                              '"$0" seed root/$name --no-agent --listen 127.0.0.1:0 >link 2>$name.log &'
                              'until [ -s link ]; do sleep 0.05; done; kill $!; wait; done; grep -l "nothing has changed" old.log new.log', "")
        if done.returncode == 77:
            self.skipTest("overlayfs cannot be mounted")
        self.assertEqual((done.returncode, done.stdout), (OK, "new.log\n"), done.stderr)


if __name__ == "__main__":
    unittest.main()
