"""The set-up of tests with archives: hosts whose commands and agents run as other users."""

import os
import shutil
import subprocess
import unittest

from tests.e2e.support.random_tree import ACCESS_ACL, CAPABILITY, NET_RAW, acl, rsync_differences, snapshot
from tests.kit.hosts import Host, Hosts

# Arguments of subprocess.Popen. USER is in the agent's group, and STRANGER is not.
AGENT = {"user": 65534, "group": 65534, "extra_groups": ()}
USER = {"user": 12345, "group": 12345, "extra_groups": (65534,)}
STRANGER = {"user": 23456, "group": 23456, "extra_groups": ()}

IS_ROOT = os.geteuid() == 0
needs_root = unittest.skipUnless(IS_ROOT, "only root can act as other users")


class HostOf(Host):
    """Its commands run as `user`, and its agent as AGENT. Without root, both run as the user of the tests."""

    def __init__(self, test, name, user=None):
        super().__init__(test, name)
        self.options = {"binary": test.shared_binary, **user} if user and IS_ROOT else {}
        self.copy = self.folder / "copy"
        for path in (self.folder, self.folder / "tmp"):
            path.chmod(0o1777)

    def start(self, *arguments, **options):
        if arguments[0] == "agent" and IS_ROOT:
            return super().start(*arguments, binary=self.test.shared_binary, **AGENT)
        return super().start(*arguments, **self.options, **options)

    def join_cluster(self, has_agent):
        """Returns the flags that its commands need."""
        key = shutil.copy(self.test.key_flags[1], self.folder)
        if IS_ROOT:
            os.chown(key, (AGENT if has_agent else self.options).get("user", 0), -1)
        flags = (*self.test.tracker_flags, "--cluster-key", key)
        if has_agent:
            self.start_agent(*flags)
        return () if has_agent else flags


@unittest.skipUnless(shutil.which("rsync"), "there is no rsync here")
class Archives(Hosts):
    rsync_flags = ()

    def setUp(self):
        super().setUp()
        self.addCleanup(subprocess.run, ["chmod", "-Rf", "u+rwX", self.folder])  # so that it can be removed
        self.folder.chmod(0o755)
        self.shared_binary = self.public_binary()
        probe = self.random_file("probe", 0)
        try:
            os.setxattr(probe, "user.probe", b"")
            os.setxattr(probe, ACCESS_ACL, acl(os.getuid(), 4))
            if IS_ROOT:
                os.chown(probe, AGENT["user"], AGENT["group"])
                os.setxattr(probe, CAPABILITY, NET_RAW)
        except OSError as error:
            self.skipTest(f"files in {self.folder} cannot have attributes, ACLs or owners: {error}")

    def serve_archive(self, path, hold_at=None):
        return self._serve(("seed", path, "--archive"), hold_at)

    def assert_archive(self, source, target, has_owners=False, has_extras=False):
        flags = [*(() if has_owners else ("--no-owner", "--no-group")), *(() if has_extras else ("--delete",))]
        self.assertEqual(rsync_differences(source, target, *flags, *self.rsync_flags), [])
        # rsync does not report hard links that only the target has.
        wanted, found = snapshot(source), snapshot(target)
        self.assertEqual({path: tuple(name for name in found[path].names if name in wanted) for path in wanted},
                         {path: each.names for path, each in wanted.items()})
