"""A deployment that exits with 0 leaves a service that can read its release, and has been restarted on it."""

import os

from tests.e2e.deploy.applications_test import Applications
from tests.e2e.folders.archives import Archives, HostOf, needs_root
from tests.kit.harness import FAILED, OK
from tests.kit.hosts import wait_release

SERVICE = 4321


class Service(Applications):
    def setUp(self):
        super().setUp()
        self.outage, self.running = self.folder / "outage", self.folder / "running"
        self.hook = ("--then", f"cd {self.current} && echo x >>config/.env && test ! -e {self.outage} && cat server config/.env >{self.running}")

    def outcome(self, action, number, *flags):
        process = self.web.start("deploy", self.app, action, self.link(number), *flags)
        self.assertEqual(process.wait(), OK, process.error_text())
        return [line for line in process.out if line][-1].split()[0]

    def fail_hook(self, action, number, *flags):
        self.outage.touch()
        self.deploy(action, number, *self.hook, *flags, code=FAILED)
        self.outage.unlink()


class Restarts(Service):
    def test_a_rollback_retries_its_hook_until_that_succeeds(self):
        self.two_releases(*self.hook)
        self.fail_hook("rollback", 2)
        self.fail_hook("rollback", 2)
        self.assertEqual([self.outcome("rollback", 2, *self.hook) for _ in range(2)], ["rolled", "unchanged"])
        self.assertEqual(self.running.read_text(), "1\n1\nx\n")

    def test_a_rollback_does_not_retry_the_hook_of_a_release(self):
        self.two_releases(*self.hook)
        self.fail_hook("rollback", 2)
        self.fail_hook("release", 3)
        self.assertEqual((self.outcome("rollback", 2, *self.hook), self.running.read_text()), ("unchanged", "2\n2\nx\n"))

    def test_restored_files_need_the_hook(self):
        self.deploy("release", 1, *self.hook)
        server = self.current / "server"
        for damage in (lambda: server.write_text("fix\n"), lambda: server.write_text("x\n"), server.unlink):
            for fails_first in (False, True):
                damage()
                self.running.unlink()
                if fails_first:
                    self.fail_hook("release", 1, "--overwrite")
                self.assertEqual([self.outcome("release", 1, "--overwrite", *self.hook) for _ in range(2)], ["released", "unchanged"])
                self.assertEqual(self.running.read_text(), "1\n1\nx\n")

    def test_a_change_of_the_shared_paths_needs_the_hook(self):
        self.deploy("release", 1, *self.hook)
        for flags in (("--shared", "db/"), ("--unshare", "db")):
            self.running.unlink()
            self.fail_hook("release", 1, *flags)
            self.assertEqual([self.outcome("release", 1, *flags, *self.hook) for _ in range(2)], ["released", "unchanged"])
            self.assertEqual(self.running.read_text(), "1\n1\nx\n")

        self.deploy("release", 1, "--shared", "missing", *self.hook, code=FAILED)
        self.assertIn("skipping --then", self.deploy("release", 1, *self.hook))

    def test_a_touched_file_needs_no_hook(self):
        self.deploy("release", 1, *self.hook)
        (self.current / "server").touch()
        self.assertEqual(self.outcome("release", 1, "--overwrite", *self.hook), "unchanged")

    def test_a_rollback_without_a_history_names_the_other_releases(self):
        self.deploy("release", 1, *self.hook)
        good = self.current.resolve().name
        self.fail_hook("release", 2, "--keep", 1)
        self.assertRegex(self.deploy("rollback", 2, code=FAILED), f"no previous release.*: {good}. .*`p2p deploy {self.app} release ID`")
        self.web.run("deploy", self.app, "release", good)
        self.assertEqual(self.version(), 1)


@needs_root
class Access(Service):
    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))
        self.app.mkdir()

    def access(self, *names):
        return [(status.st_uid, status.st_mode & 0o777) for status in ((self.app / name).stat() for name in names)]

    def test_the_service_gets_what_the_umask_has_closed(self):
        os.chown(self.app, SERVICE, SERVICE)
        self.link(1)
        os.umask(0o027)
        self.assertNotIn("warning", self.deploy("release", 1, "--shared", "log"))
        self.assertEqual(self.access("releases", "current", "current/config", "current/log", "current/server"),
                         4 * [(SERVICE, 0o750)] + [(SERVICE, 0o640)])

    def test_a_follower_does_the_same(self):
        os.chown(self.app, SERVICE, SERVICE)
        self.start_cluster()
        name = self.serve_name(self.build(1))[1]
        os.umask(0o077)
        wait_release(self.web.follow(name, self.app), 1)
        self.assertEqual(self.access("releases", "current", "current/server"), 2 * [(SERVICE, 0o700)] + [(SERVICE, 0o600)])

    def test_root_keeps_what_a_setgid_group_can_read(self):
        os.chown(self.app, SERVICE, SERVICE)
        self.app.chmod(0o2750)
        self.link(1)
        os.umask(0o027)
        self.assertNotIn("warning", self.deploy("release", 1))
        self.assertEqual(self.access("current", "current/server"), [(0, 0o750), (0, 0o640)])

    def test_the_top_of_an_archive_is_exempt(self):
        for number, flags, mode in ((1, [], 0o755), (2, ["--same-owner"], 0o700)):
            self.build(number).chmod(0o700)
            self.links[number] = self.seed(self.build(number), "--archive")[1]
            self.assertNotIn("warning", self.deploy("release", number, *flags))
            self.assertEqual(self.access("current"), [(0, mode)])

    def test_private_files_are_handed_over_after_a_chown(self):
        (self.build(1) / "config/.env").chmod(0o600)
        self.assertRegex(self.deploy("release", 1, *self.hook), f"warning: only root can read .*/config/.env.*`chown USER {self.app}`")
        self.assertNotIn("warning", self.deploy("release", 1, *self.hook))

        os.chown(self.app, SERVICE, SERVICE)
        self.running.unlink()
        self.assertEqual([self.outcome("release", 1, *self.hook) for _ in range(2)], ["released", "unchanged"])
        self.assertEqual(self.access("current/config/.env", "current/server"), [(SERVICE, 0o600), (0, 0o644)])
        self.assertEqual(self.running.read_text(), "1\n1\nx\n")

    def test_private_files_are_handed_over_in_a_shared_folder_of_root(self):
        self.shared.mkdir()
        os.chown(self.app, SERVICE, SERVICE)
        (self.build(1) / "config/.env").chmod(0o600)
        (self.build(1) / "log/README").chmod(0o600)
        self.assertNotIn("warning", self.deploy("release", 1, "--shared", "config/.env", "--shared", "log"))
        self.assertEqual(self.access("current/config/.env", "current/log/README", "current/log"), 2 * [(SERVICE, 0o600)] + [(0, 0o755)])

    def test_the_publisher_learns_that_only_root_can_read(self):
        (self.build(1) / "config/.env").chmod(0o600)
        self.start_cluster()
        self.publisher.env["P2P_PUBLISH_PRIVATE"] = "keep"
        name = self.serve_name(self.build(1))[1]

        def assert_reported(hosts):
            listed, waited = (self.publisher.run("releases", name, "--json", *flags).json_lines()[-1] for flags in ([], ["--wait"]))
            self.assertEqual((sum(host["root_only"] for host in listed["hosts"]), len(waited["root_only_hosts"])), (hosts, hosts))
            for flags in ([], ["--wait"]):
                self.assertEqual(self.publisher.run("releases", name, *flags).error_text().count("warning: only root can read"), hosts)

        wait_release(follower := self.web.follow(name, self.app), 1)
        self.publisher.run("releases", name, "--wait")
        assert_reported(1)

        os.chown(self.app, SERVICE, SERVICE)
        follower.stop()
        wait_release(self.web.follow(name, self.app), 1)
        self.publisher.run("releases", name, "--wait")
        assert_reported(0)
        self.assertEqual(self.access("current/config/.env"), [(SERVICE, 0o600)])

    def test_root_keeps_what_a_hook_has_closed(self):
        os.chown(self.app, SERVICE, SERVICE)
        for _ in range(2):
            self.deploy("release", 1, "--before", "chmod 600 server")
        self.assertEqual(self.access("current/server"), [(0, 0o600)])

    def test_a_release_with_an_opened_top_is_served(self):
        self.build(1).chmod(0o700)
        self.links[1] = self.seed(self.build(1), "--archive")[1]
        self.deploy("release", 1)
        self.assertEqual(self.seed(self.current.resolve(), "--link", self.links[1])[1].split("/")[2], self.links[1].split("/")[2])


@needs_root
class OtherUser(Archives):
    def test_another_user_is_warned_of_its_umask(self):
        self.random_file("build/server", 100)
        host = HostOf(self, "user", {"user": SERVICE, "group": SERVICE, "extra_groups": (), "umask": 0o027})
        process = host.start("deploy", host.folder / "app", "release", self.seed(self.folder / "build")[1])
        self.assertEqual(process.wait(), OK)
        self.assertRegex(process.error_text(), "warning: other users cannot read .*umask 022")
