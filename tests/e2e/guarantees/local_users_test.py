"""What the other users of a host can see by default: nothing of a store, and no secret in the process list."""

import glob
import grp
import os
import pathlib
import shutil
import stat
import subprocess
import sys
import unittest

from tests.e2e.guarantees.secrets_test import ID, KEY, PASSWORD
from tests.e2e.support.builds import Builds
from tests.kit.harness import USAGE
from tests.kit.hosts import Host, Hosts
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import wait_until

# These ids have no names.
USER, STRANGER, SHARED_GROUP = 4001, 4002, 4200

SYSTEMD_LIBRARY = glob.glob("/usr/lib*/*/systemd/libsystemd-shared-*.so") + glob.glob("/usr/lib*/systemd/libsystemd-shared-*.so")
# Runs a command under systemd's own filter for RestrictSUIDSGID=yes.
RESTRICT_SETGID = """import ctypes, os, sys
assert ctypes.CDLL(sys.argv[1]).seccomp_restrict_suid_sgid() == 0
os.execv(sys.argv[2], sys.argv[2:])"""


@unittest.skipUnless(os.geteuid() == 0, "needs root")
class Store(Hosts):
    launcher = Builds.launcher

    def setUp(self):
        super().setUp()
        self.binary = self.public_binary()
        self.folder.chmod(0o755)
        self.home = self.folder / "home"
        self.home.mkdir()
        os.chown(self.home, USER, USER)

    def start_agent(self, owner, group, mode):
        self.store = self.home / f"{owner}-{group}-{mode:o}"
        self.store.mkdir(exist_ok=True)
        os.chown(self.store, owner, group)
        self.store.chmod(mode)
        return self.start("agent", "--store", self.store, "--socket", self.home / "agent.sock", "--listen", "127.0.0.1:0",
                          binary=self.binary, user=USER, group=group, extra_groups=[], env={"XDG_STATE_HOME": str(self.home / "state")})

    def test_each_start_closes_it(self):
        shared = [SHARED_GROUP, grp.getgrgid(0).gr_gid]
        cases = [(USER, 0o755, 0o750), (USER, 0o755, 0o750), (USER, 0o2777, 0o770), (USER, 0o700, 0o700)]
        for group, before, after in cases + [(group, 0o775, 0o700) for group in shared]:
            agent = self.start_agent(USER, group, before)
            agent.wait_line(agent.err, lambda line: "an agent with" in line)
            self.assertEqual(stat.S_IMODE(self.store.stat().st_mode), after, (group, oct(before)))
            agent.stop()

    def test_a_store_that_cannot_be_closed_is_refused(self):
        self.assert_refused(self.start_agent(0, USER, 0o777), (USAGE, f"sudo chown {USER} "))
        agent = self.start_agent(0, USER, 0o770)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)

    def test_a_folder_with_other_files_is_refused_and_unchanged(self):
        (store := self.home / f"{USER}-{USER}-755").mkdir()
        (store / "www").mkdir()
        self.assert_refused(self.start_agent(USER, USER, 0o755), (USAGE, f"other files, such as www.*{store}/p2p"))
        self.assertEqual((stat.S_IMODE(store.stat().st_mode), os.listdir(store)), (0o755, ["www"]))

    def test_a_folder_opens_if_nobody_loses_access(self):
        for number, (mode, names) in enumerate(((0o755, ("lost+found/", "agent.log", "settings", "key")),
                                                (0o755, ("contents/", "removed/", "notes")),
                                                (0o755, ("lock", "removed/", "notes")),
                                                (0o700, ("notes",)))):
            host = Host(self, f"host{number}")
            host.store.mkdir(mode)
            for name in names:
                (host.store / name).mkdir() if name.endswith("/") else (host.store / name).touch()
            flags = ()
            if "key" in names:
                (host.store / "key").unlink()
                host.run("keygen", "-o", host.store / "key")
                flags = ("--config", host.store / "settings", "--cluster-key", host.store / "key")
            host.start_agent(*flags).agent.stop()
            self.assertEqual(stat.S_IMODE(host.store.stat().st_mode), mode & 0o750, names)

    @unittest.skipUnless(shutil.which("setfacl"), "needs setfacl")
    def test_an_inherited_acl_lets_nobody_in(self):
        for entry, after in ((f"u:{STRANGER}:rx,g::rx", 0o750), (f"g:{SHARED_GROUP}:rx,g::-", 0o700)):
            host = Host(self, f"host{after:o}")
            if subprocess.run(["setfacl", "--default", "-m", entry, host.folder]).returncode:
                self.skipTest("the file system has no ACLs")
            host.start_agent()
            listing = subprocess.run(["ls", host.store], user=STRANGER, group=SHARED_GROUP, extra_groups=[], capture_output=True)
            self.assertNotEqual(listing.returncode, 0, entry)
            self.assertEqual((stat.S_IMODE(host.store.stat().st_mode), os.listxattr(host.store)), (after, []))

    @unittest.skipUnless(SYSTEMD_LIBRARY, "needs systemd's library")
    def test_a_setgid_disk_works_in_the_sandbox_of_the_service(self):
        source = self.random_folder("app", 1000)
        (source / "deep").chmod(0o2700)
        sources = self.serve_link(source)[1], self.serve_url(source / "a.bin").url
        sandbox = self.launcher("sandbox", sys.executable, "-c", RESTRICT_SETGID, SYSTEMD_LIBRARY[0], self.binary)
        for mode in (0o2755, 0o2700):
            host = Host(self, f"host{mode:o}")
            host.store.mkdir()
            host.store.chmod(mode)
            host.start_agent(binary=sandbox)
            for each in sources:
                host.run("fetch", each, "--store-only")
            self.assertEqual([entry["state"] for entry in host.listed().values()], ["complete"] * 2)
            host.run("gc")
            self.assertEqual(os.listdir(host.store / "contents"), [])

    def test_the_folder_of_all_users_is_not_closed(self):
        script = 'mount -t tmpfs none /var/tmp; "$0" agent --store /var/tmp; echo $? $(stat -c %a /var/tmp)'
        self.assertEqual(self.start("-m", "sh", "-c", script, self.binary, binary="unshare").first_line(), f"{USAGE} 1777")


class ProcessList(Hosts):
    def test_a_running_command_shows_no_secret(self):
        address = reserved_address()
        link, wait = f"p2p://{ID}/s={address}#", ("--stall-timeout", "5m")
        for secret, arguments, kept in (
                (KEY, ("fetch", link + KEY, *wait), link),
                (KEY[20:], ("fetch", link + KEY[:20], KEY[20:], *wait), link),
                (PASSWORD, ("fetch", f"http://me:{PASSWORD}@{address}/file", *wait), f"@{address}/file"),
                ("pw", ("fetch", f"http://me:pw@{address}/file", *wait), "me:*@"),
                ("s3cr3t", ("fetch", f"http://{address}/file?X-Amz-Signature=s3cr3t", *wait), "Signature="),
                ("s3cr3t", ("fetch", f"http://{address}/file", "--header", "Authorization: Bearer s3cr3t", *wait), "Authorization:"),
                ("s3cr3t", ("fetch", f"http://{address}/file", "--header=X-Token: s3cr3t", *wait), "X-Token:"),
                (PASSWORD, ("tracker", "--store", f"redis://:{PASSWORD}@{address}", "--listen", "127.0.0.1:0"), "redis://")):
            process = self.publisher.start(*arguments)
            words = pathlib.Path(f"/proc/{process.process.pid}/cmdline")
            wait_until(lambda secret=secret, words=words: words.read_text() and secret not in words.read_text(), "the secret is gone", process)
            self.assertIn(kept, words.read_text())
            self.assertEqual(words.read_text().rstrip("\0").split("\0")[-2:], list(arguments[-2:]))
            process.stop()


class Ports(Hosts):
    def test_a_bare_port_is_on_loopback(self):
        host, page, http, mirror = Host(self, "host"), free_port(), free_port(), free_port()
        host.http = http
        log = host.start_agent("--images", mirror).agent.error_text()
        self.assertIn(f"contents and metrics at http://127.0.0.1:{http}/", log)
        self.assertIn(f"mirror at http://127.0.0.1:{mirror};", log)
        tracker = self.tracker("--http", page)[0]
        tracker.wait_line(tracker.err, lambda line: f"http://127.0.0.1:{page}" in line)


if __name__ == "__main__":
    unittest.main()
