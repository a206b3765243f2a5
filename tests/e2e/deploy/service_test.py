"""A deployment that exits with 0 leaves a service that can read its release, and has been restarted on it."""

from tests.e2e.deploy.applications_test import Applications
from tests.kit.harness import FAILED, OK


class Service(Applications):
    def setUp(self):
        super().setUp()
        self.outage, self.running = self.folder / "outage", self.folder / "running"
        self.hook = ("--then", f"cd {self.current} && echo x >>config/.env && test ! -e {self.outage} && cat server config/.env >{self.running}")

    def outcome(self, action, number, *flags):
        process = self.web.start("deploy", self.app, action, self.link(number), *flags)
        self.assertEqual(process.wait(), OK, process.error_text())
        return process.out[-1].split()[0]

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
