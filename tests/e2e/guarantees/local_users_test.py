"""What the other users of a host can see by default: nothing of a store, and no secret in the process list."""

import grp
import os
import pathlib
import stat
import unittest

from tests.e2e.guarantees.secrets_test import ID, KEY, PASSWORD
from tests.kit.harness import USAGE
from tests.kit.hosts import Host, Hosts
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import wait_until

# These ids have no names.
USER, SHARED_GROUP = 4001, 4200


@unittest.skipUnless(os.geteuid() == 0, "needs root")
class Store(Hosts):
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
        cases = [(USER, 0o755, 0o750), (USER, 0o755, 0o750), (USER, 0o2777, 0o2770), (USER, 0o700, 0o700)]
        for group, before, after in cases + [(group, 0o775, 0o700) for group in shared]:
            agent = self.start_agent(USER, group, before)
            agent.wait_line(agent.err, lambda line: "an agent with" in line)
            self.assertEqual(stat.S_IMODE(self.store.stat().st_mode), after, (group, oct(before)))
            agent.stop()

    def test_a_store_that_cannot_be_closed_is_refused(self):
        self.assert_refused(self.start_agent(0, USER, 0o777), (USAGE, f"sudo chown {USER} "))
        agent = self.start_agent(0, USER, 0o770)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)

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
