"""An agent works, stops and starts while the file system of some seeded paths hangs, as a dead network mount does."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import unittest

from tests.kit.harness import OK
from tests.kit.hosts import MIB, Host, Hosts, needs_fuse
from tests.kit.waiting import wait_until


def of_threads(process, name):
    texts = []
    for path in pathlib.Path(f"/proc/{process.pid}/task").glob(f"*/{name}"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            texts.append(path.read_text())
    return texts


def freeze_between_requests(server, client):
    """Returns whether that has worked. Not even SIGKILL ends the wait for a request that a FUSE server has already read."""
    server.send_signal(signal.SIGSTOP)
    wait_until(lambda: all("State:\tT" in status for status in of_threads(server, "status")), "the server has stopped")
    if "request_wait_answer" not in of_threads(client, "wchan"):
        return True
    server.send_signal(signal.SIGCONT)
    return False


@needs_fuse
@unittest.skipUnless(os.geteuid() == 0 and shutil.which("bindfs"), "needs root and bindfs")
class DeadMount(Hosts):
    def test_contents_on_other_disks_are_served(self):
        names = [self.random_file(f"export/{number}", MIB).name for number in range(6)]
        (view := self.folder / "view").mkdir()

        # In a namespace, so that no other process meets the mount.
        server = subprocess.Popen(["unshare", "-m", "bindfs", "-f", "-o", "attr_timeout=0,entry_timeout=0", self.folder / "export", view])
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        wait_until(lambda: os.listdir(f"/proc/{server.pid}/root{view}"), "the folder is mounted")
        inside = self.folder / "p2p"
        inside.write_text(f'#!/bin/sh\nexec nsenter -m -t {server.pid} {self.public_binary()} "$@"\n')
        inside.chmod(0o755)

        self.start_cluster(key=True)
        host, other = Host(self, "host").start_agent(*self.network_flags, binary=inside), Host(self, "other")
        links = [host.run("seed", view / name, binary=inside).first_line() for name in names]
        wait_until(lambda: freeze_between_requests(server, host.agent.process), "the mount hangs")
        for number, link in enumerate(links):  # more than the agent has threads
            other.start("fetch", link, "-o", other.folder / str(number), *self.network_flags)

        for name in ("before", "after"):
            link = host.run("seed", source := self.random_file(name, MIB)).first_line()
            other.run("fetch", link, "-o", other.folder / name, *self.network_flags)
            host.run("fetch", link, "-o", host.folder / name)
            for each in (host, other):
                self.assert_same(source, each.folder / name)
            self.assertIn(name, host.listed())
            self.assertEqual(host.agent.stop(), OK)
            host.start_agent(*self.network_flags, binary=inside)


if __name__ == "__main__":
    unittest.main()
