"""The return to a kept release whose files have changed, a --before that meets a new order, and the messages about both."""

import contextlib
import os
import pathlib
import pty
import re
import shutil
import subprocess
import unittest

from tests.e2e.deploy.applications_test import BYTECODE, SHARED, Applications
from tests.e2e.folders.archives import Archives, HostOf, needs_root
from tests.e2e.upgrade.released_test import OLD, Versions, WithLastRelease
from tests.kit.harness import CORRUPT, FAILED, MALFORMED, OK, UNREACHABLE, USAGE, flip_bytes
from tests.kit.hosts import MIB, wait_release
from tests.kit.waiting import DEADLINE, wait_until

ROLLOUT_FAILED = 10
CACHE = ("cache/deep/views", "cache/routes")
MIGRATE = ("--before", "cat version >>../../ran")


class Kept(Applications):
    def build(self, number):
        folder = super().build(number)
        if not (folder / "cache").exists():
            for name in CACHE:
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                (folder / name).write_text(f"{name} of {number}\n")
        return folder

    def change(self, *arguments, code=OK):
        """Runs `deploy`, and returns its stderr."""
        process = self.web.start("deploy", self.app, *arguments)
        self.assertEqual(process.wait(), code, process.error_text())
        return process.error_text()

    def roll_back(self, *flags, code=OK):
        return self.change("rollback", self.current.resolve().name, *flags, code=code)

    def two_releases_without_source(self, *flags):
        seeder, self.links[1] = self.seed(self.build(1))
        first = self.two_releases(*flags)
        seeder.stop()
        return first

    def follow(self, *flags):
        """Returns the folder of the first release."""
        self.name = self.serve_name(self.build(1))[1]
        self.follower = self.web.follow(self.name, self.app, *flags)
        wait_release(self.follower, 1)
        return self.current.resolve()

    def order(self, *flags):
        return self.publisher.start("publish", "app", "--key", "publisher.key", *flags, *self.network_flags)

    def wait_log(self, text):
        self.follower.wait_line(self.follower.err, lambda line: text in line)

    def ran(self):
        return (self.app / "ran").read_text().split()


class LinkedFile(Kept):
    def setUp(self):
        super().setUp()
        (secret := self.folder / "secret").write_text("production")
        self.hook = ("--then", f"ln -sf {secret} {self.current}/config/.env && cat {self.current}/version >>{self.app}/ran")

    def install(self):
        return self.two_releases_without_source(*self.hook)

    def follow_two(self):
        self.start_cluster()
        first = self.follow(*self.hook)
        self.serve_name(self.build(2))
        wait_release(self.follower, 2)
        return first

    def order_first_again(self):
        self.order("--rollback", 1)

    def assert_returns(self, first, change):
        (first / "own").touch()
        self.assertNotRegex(change(), "(?i)fetch(ed|ing)|corrupt|modified|putting back")
        self.assertEqual((self.current.resolve(), (first / "own").exists()), (first, True))
        self.assertEqual(((first / "config/.env").read_text(), self.ran()), ("production", ["1", "2", "1"]))

    def test_rollback(self):
        self.assert_returns(self.install(), lambda: self.roll_back(*self.hook))

    def test_release_by_id(self):
        first = self.install()
        self.assert_returns(first, lambda: self.change("release", first.name, *self.hook))

    def test_follower(self):
        def roll_back():
            self.follower.stop()
            self.follower = self.web.follow(self.name, self.app, *self.hook)
            self.order_first_again()
            wait_release(self.follower, 3)
            return self.follower.error_text()

        self.assert_returns(self.follow_two(), roll_back)

    def render_settings(self):
        """Uses a hook that reads the published file. Returns the file that it writes."""
        rendered = self.folder / "rendered"
        self.hook = ("--then", f"cd {self.current}/config && cat ../version .env >{rendered} && ln -sf {rendered} .env")
        return rendered

    def test_a_hook_that_writes_the_links_target_gets_the_published_file(self):
        rendered = self.render_settings()
        self.two_releases(*self.hook)
        self.change("release", self.links[1], *self.hook)
        self.assertEqual(rendered.read_text(), "".join((self.build(1) / name).read_text() for name in ("version", "config/.env")))

    def test_a_rollback_with_such_a_hook(self):
        rendered = self.render_settings()
        self.install()
        self.roll_back(*self.hook)
        self.assertEqual(rendered.read_text(), "1\n1\n")

    def test_an_edit_of_the_links_target_changes_nothing(self):
        first = self.install()
        (self.folder / "secret").write_text("production")
        self.assert_returns(first, lambda: self.change("release", first.name, *self.hook))


class Upgraded(Kept, Versions):
    """The released binary writes the folder, and has ended before the new one starts."""

    @contextlib.contextmanager
    def before_upgrade(self):
        with self.by(OLD):
            yield
        for process in reversed(self.processes):
            process.stop()
        if self.tracker_flags:
            self.tracker(listen=self.tracker_flags[1])


class LinkedFileOfLastRelease(LinkedFile, Upgraded, WithLastRelease):
    def install(self):
        with self.before_upgrade():
            return super().install()

    def follow_two(self):
        with self.before_upgrade():
            return super().follow_two()

    def order_first_again(self):
        self.serve_name(self.build(1))  # --rollback needs a seeder, and the released one has ended


class LinkedFileOf3e1a047(LinkedFileOfLastRelease):
    """Up to 0.8.0, a release has no record of its paths, and keeps no original of a file that its hook has replaced."""

    commit = "3e1a047"

    def order_first_again(self):
        self.publisher.env["P2P_CHUNKING"] = "fixed"  # as the released binary has cut it
        super().order_first_again()

    def test_a_rollback_with_such_a_hook(self):
        rendered = self.render_settings()
        self.install()
        self.assertIn("leave out --then", self.roll_back(*self.hook, code=CORRUPT))
        self.assertEqual((self.version(), rendered.read_text()), (2, "2\n2\n"))
        self.roll_back()


class LinkedFileOf9568d6f(LinkedFileOf3e1a047):
    commit = "9568d6f"


class LinkedFileOfdb85a9e(LinkedFileOf3e1a047):
    commit = "db85a9e"


class FollowerOf3e1a047(Upgraded):
    commit = "3e1a047"

    def test_neither_its_switch_nor_its_retry_runs_a_hook_on_its_own_output(self):
        rendered = self.folder / "rendered"
        hook = ("--then", f"cd {self.current}/config && cat .env >{rendered} && ln -sf {rendered} .env")
        with self.before_upgrade():
            self.start_cluster()
            self.follow(*hook, *MIGRATE)
            self.serve_name(self.build(2))
            wait_release(self.follower, 2)

        self.follower = self.web.follow(self.name, self.app, *hook, *MIGRATE)
        self.publisher.env["P2P_CHUNKING"] = "fixed"  # as the released binary has cut it
        self.serve_name(self.build(1))
        wait_until(lambda: self.follower.error_text().count("its command was skipped, since") >= 2, "the follower has retried")
        self.assertEqual((self.version(), rendered.read_text()), (1, "2\n"))


class SharedPathsOfLastRelease(Upgraded, WithLastRelease):
    def install(self, *flags):
        with self.before_upgrade():
            self.deploy("release", 1, *flags)

    def test_they_are_kept(self):
        self.install(*SHARED)
        self.deploy("release", 2, *MIGRATE, "--then", "true")
        self.assertTrue(all((self.current / name).is_symlink() for name in ("log", "config/.env", "tmp/uploads")))


class SharedPathsOf3e1a047(SharedPathsOfLastRelease):
    """Version 0.8.0 did not record which symlinks of a release are shared paths."""

    commit = "3e1a047"

    def test_the_symlinks_of_a_hook_are_left_to_it(self):
        (data := self.shared / "log/data").parent.mkdir(parents=True)
        data.touch()
        hook = ("--then", 'cd "$P2P_RELEASE_PATH" && rm -rf log/; ln -s ../../shared/log log')
        self.install(*hook)
        self.deploy("release", 2, *hook)
        self.assertIn("--then may need", self.roll_back(*hook, code=CORRUPT))
        self.assertTrue(data.exists())

    def test_the_user_says_whose_a_doubtful_symlink_is(self):
        self.install("--shared", "db/", *MIGRATE)
        self.assertIn("pass --shared db. Write --unshare", self.deploy("release", 2, *MIGRATE, code=USAGE))
        self.deploy("release", 2, "--shared", "db", *MIGRATE)
        self.deploy("release", 3, *MIGRATE)
        self.assertTrue((self.current / "db").is_symlink())


class RepeatedHook(Kept):
    def then(self, script):
        return "--then", f'cd "$P2P_RELEASE_PATH" && cat config/.env >../../seen && {script}'

    def seen(self):
        return (self.app / "seen").read_text()

    def tree(self):
        return {path: path.is_file() and path.read_bytes() for path in self.app.rglob("*")}

    def test_it_finds_the_files_as_they_were_after_before(self):
        before = ("--before", "echo migrated >>config/.env && chmod 640 config/.env")
        for flags, expected in (((), "1\n"), (before, "1\nmigrated\n"), (("--shared", "log", *before), "1\nmigrated\n")):
            for script in ("mv config ../../moved-$$", "sed -i s/1/x/ config/.env", "echo more >>config/.env", "ln -sf ../version config/.env"):
                with self.subTest(flags=flags, script=script):
                    shutil.rmtree(self.app, ignore_errors=True)
                    hook = self.then(f"stat -c %a config/.env >../../mode && {script}")
                    self.two_releases(*flags, *hook)
                    mode = (self.app / "mode").read_text()
                    self.assertNotIn("warning", self.roll_back(*hook))  # it has no link, and so no peer
                    self.assertEqual((self.version(), self.seen(), (self.app / "mode").read_text()), (1, expected, mode))

    def test_an_overwritten_file_needs_a_peer_once(self):
        hook = self.then("echo x >config/.env")
        self.two_releases(*hook)
        before = self.tree()
        self.assertIn("config/.env", self.roll_back(*hook, code=CORRUPT))
        self.assertEqual(self.tree(), before)

        for change in (lambda: self.deploy("release", 1, *hook), lambda: self.roll_back(*hook)):
            change()
            self.assertEqual(self.seen(), "1\n")
            self.deploy("release", 2, *hook)

    def test_another_hook_gets_the_release_as_it_is(self):
        hook = self.then("sed -i s/$/x/ config/.env")
        self.two_releases(*hook)
        self.roll_back(*self.then("true"))
        self.assertEqual(self.seen(), "1x\n")
        self.deploy("release", 2)
        self.roll_back(*hook)
        self.assertEqual(self.seen(), "1\n")

    def test_a_retry_after_a_failure_or_a_kill(self):
        for end, code in (("false", FAILED), ("kill -KILL $PPID", -9)):
            hook = self.then(f"rm config/.env && test -e ../../go || {end}")
            self.deploy("release", 1, *hook, code=code)
            (self.app / "go").touch()
            self.change("release", self.current.resolve().name, *hook)
            self.assertEqual(self.seen(), "1\n")
            shutil.rmtree(self.app)

    def test_a_retry_in_a_part(self):
        hook = self.then("sed -i s/$/x/ config/.env && test -e ../../go")
        for chunking in ("files", "fixed"):
            with self.subTest(chunking):
                shutil.rmtree(self.app, ignore_errors=True)
                self.links[1] = self.seed(self.build(1), "--chunking", chunking)[1]
                for part in (("--only", "config/*"), ("--only", "config/*"), ("--only", "version")):
                    self.assertNotIn("warning", self.deploy("release", 1, *part, *hook, code=FAILED))
                    self.assertEqual(self.seen(), "1\n")
                (self.app / "go").touch()
                self.deploy("release", 1, "--only", "version", *hook)
                self.assertEqual((self.seen(), sorted(os.listdir(self.current))), ("1\n", ["config", "version"]))

    def test_a_part_that_cannot_be_restored(self):
        seeder, self.links[1] = self.seed(self.build(1))
        flags = ("--except", "cache/*", *self.then("echo x >config/.env && false"))
        self.deploy("release", 1, *flags, code=FAILED)
        seeder.stop()
        before = self.tree()
        self.assertIn("config/.env", self.deploy("release", 1, *flags, "--stall-timeout", "1s", code=CORRUPT))
        self.assertEqual(self.tree(), before)

    def test_a_kill_has_left_the_release_without_records(self):
        self.links[1] = self.seed(self.build(1))[1]
        self.deploy("release", 1)
        subprocess.run(["rm", "-r", "current", "history", ".records"], cwd=self.app, check=True)

        hook = self.then("sed -i s/$/x/ config/.env")
        self.assertNotIn("warning", self.deploy("release", 1, *hook))
        self.deploy("release", 2, *hook)
        self.roll_back(*hook)
        self.assertEqual(self.seen(), "1\n")

    def test_a_later_edit_of_its_output_is_moved_aside(self):
        hook = self.then("sed -i s/$/x/ config/.env")
        (self.two_releases(*hook) / "config/.env").write_text("by hand")
        self.assertEqual(pathlib.Path(re.search(r"moved .* to (\S+),", self.roll_back(*hook))[1]).read_text(), "by hand")

    def test_a_hook_that_changes_no_data_leaves_nothing_behind(self):
        hook = self.then("touch server && chmod 600 version")
        self.two_releases(*hook)
        self.assertNotIn("restoring", self.roll_back(*hook))
        self.assertEqual(list(self.app.glob("releases/.*")), [])

    def test_a_release_that_is_one_file(self):
        for number in (1, 2):
            self.links[number] = self.seed(self.build(number) / "version")[1]
        hook = ("--then", 'sed -i s/$/x/ "$P2P_RELEASE_PATH"')
        self.two_releases(*hook)
        self.roll_back(*hook)
        self.assertEqual(self.current.read_text(), "1x\n")


class EditedFiles(Kept):
    def test_a_release_names_the_file_and_overwrite_restores_it(self):
        for text in ("x\n", "longer\n"):
            for is_current in (True, False):
                with self.subTest(text=text, is_current=is_current):
                    self.deploy("release", 1, *MIGRATE)
                    (self.current / BYTECODE).write_text(text)
                    (file := self.current.resolve() / "server").write_text(text)
                    self.deploy("release", 1 if is_current else 2, code=CORRUPT if is_current else OK)
                    self.assertRegex(self.deploy("release", 1, code=CORRUPT), f"{file}.*--overwrite")
                    self.assertEqual((self.version(), file.read_text()), (1 if is_current else 2, text))

                    aside = re.search(r"moved .* to (\S+),", self.deploy("release", 1, "--overwrite"))[1]
                    self.assertEqual((self.version(), file.read_text(), pathlib.Path(aside).read_text()), (1, "1\n", text))
        self.assertEqual(self.ran(), ["1"])

    def test_a_rollback_keeps_an_edit_and_its_hook_does_not_hide_it(self):
        hook = ("--then", 'sed -i s/$/x/ "$P2P_RELEASE_PATH/config/.env"')
        (self.two_releases(*hook) / "server").write_text("x\n")
        self.assertIn("the changes are kept", self.roll_back(*hook))
        self.assertIn("server", self.deploy("release", 1, *hook, code=CORRUPT))

    def test_a_part_is_checked_too(self):
        part = ("--except", "cache/*", "--shared", "log")
        self.assertNotIn("warning", self.deploy("release", 1, *part))
        (self.current / "version").unlink()
        self.deploy("release", 1, *part)
        self.assertEqual((self.version(), (self.current / "cache/routes").exists()), (1, False))

        (self.current / "server").write_text("x\n")
        self.assertRegex(self.deploy("release", 1, *part, code=CORRUPT), "server.*--overwrite")
        self.deploy("release", 1, *part, "--overwrite")
        self.assertEqual((self.current / "server").read_text(), "1\n")

    def test_what_is_no_edit(self):
        self.deploy("release", 1, *SHARED)
        for name in (BYTECODE, "config/.env", "log/README", "added"):
            (self.current / name).write_text("written")
        (self.current / "server").unlink()
        (self.current / "server").symlink_to("added")
        (self.current / "version").touch()
        self.assertNotIn("warning", self.deploy("release", 1))

    def test_the_current_release_gets_its_missing_paths_back(self):
        (self.build(1) / "empty").mkdir()
        (self.build(1) / "link").symlink_to("server")
        self.deploy("release", 1, "--before", "chmod 710 cache && chmod 600 cache/routes")
        subprocess.run(["rm", "-r", "cache", "empty", "link"], cwd=self.current, check=True)
        self.deploy("release", 1)
        self.assert_same(self.build(1), self.current.resolve())
        self.assertEqual([(self.current / name).stat().st_mode & 0o777 for name in ("cache", "cache/routes")], [0o710, 0o600])


class MissingFiles(Kept):
    def clear_cache(self, release):
        """The application also leaves files of its own, which a new copy would lack."""
        shutil.rmtree(release / "cache")
        (release / "own").write_text("own")
        self.inode = (release / "server").stat().st_ino

    def assert_put_back(self, log):
        self.assertEqual(self.version(), 1)
        self.assert_same(self.build(1) / "cache", self.current / "cache")
        self.assertEqual(((self.current / "own").read_text(), (self.current / "server").stat().st_ino), ("own", self.inode))
        self.assertEqual((self.ran(), list(self.app.glob("releases/.*repair*"))), (["1", "2"], []))
        self.assertIn("putting back", log)
        self.assertNotIn("corrupt", log)

    def test_from_another_kept_release(self):
        shutil.copytree(self.build(1) / "cache", self.build(2) / "cache", dirs_exist_ok=True)
        first = self.two_releases_without_source(*MIGRATE, *SHARED)
        self.clear_cache(first)
        self.assert_put_back(self.roll_back(*MIGRATE, *SHARED))

        self.deploy("release", 2, *MIGRATE, *SHARED)
        self.clear_cache(first)
        self.assert_put_back(self.change("release", first.name, *MIGRATE, *SHARED))

    def test_from_the_agent(self):
        self.web.start_agent()
        for copy in ((), ("--copy", "link")):
            with self.subTest(copy):
                first = self.two_releases_without_source(*MIGRATE, *copy)
                self.clear_cache(first)
                self.assert_put_back(self.roll_back(*MIGRATE))

                self.deploy("release", 2, *MIGRATE, *copy)
                self.clear_cache(first)
                self.assert_put_back(self.change("release", first.name, *MIGRATE, *copy))
            shutil.rmtree(self.app)

    def two_releases_without_copy(self):
        """The first exceeds the store, so the agent serves it from its folder, as with --copy none."""
        first = self.two_releases(*MIGRATE)
        self.assertEqual(self.web.listed()["build-1"]["source"], str(first))
        return first

    def test_an_agent_without_a_copy_fetches_them_by_link(self):
        self.random_file(self.build(1) / "large", 2 * MIB)
        self.web.start_agent("--max-size", MIB)
        self.clear_cache(self.two_releases_without_copy())
        self.assert_put_back(self.deploy("release", 1, *MIGRATE))

    def join_cluster_with_key(self, *flags):
        self.start_cluster(key=True)
        self.web.start_agent(*self.network_flags, *flags)
        self.links = {number: self.serve_link(self.build(number))[1] for number in (2, 1)}

    def test_from_the_agent_under_a_cluster_key(self):
        self.join_cluster_with_key()
        self.clear_cache(self.two_releases(*MIGRATE))
        self.stop_seeder()
        self.assert_put_back(self.roll_back(*MIGRATE))

    def test_under_a_cluster_key_an_agent_without_a_copy_needs_no_link(self):
        self.random_file(self.build(1) / "large", 2 * MIB)
        self.join_cluster_with_key("--max-size", MIB)
        self.clear_cache(self.two_releases_without_copy())
        self.assert_put_back(self.roll_back(*MIGRATE))

    def test_from_peers_only_with_the_link(self):
        first = self.two_releases(*MIGRATE)
        self.clear_cache(first)
        self.assertIn(f"release its link or its id {first.name}", self.roll_back(*MIGRATE, code=CORRUPT))
        self.assert_put_back(self.deploy("release", 1, *MIGRATE))

    def test_only_their_chunks_are_fetched(self):
        self.publisher.env["P2P_CHUNKING"] = "fixed"  # so that the small files fill a chunk
        self.random_file(self.build(1) / "large", 4 * MIB)
        self.start_cluster()
        relay, self.links[1] = self.serve_link(self.build(1))
        self.clear_cache(self.two_releases(*MIGRATE))
        relay.sent = 0
        self.assert_put_back(self.deploy("release", 1, *MIGRATE))
        self.assert_copies(relay, self.build(1), least=0.01, most=0.1)

    def test_a_follower_keeps_the_migrated_release(self):
        self.start_cluster()
        self.clear_cache(self.follow(*MIGRATE))
        self.serve_name(self.build(2))
        wait_release(self.follower, 2)
        self.order("--rollback", 1)
        wait_release(self.follower, 3)
        self.assert_put_back(self.follower.error_text())

    def test_never_through_a_symlink(self):
        (outside := self.folder / "outside").mkdir()
        first = self.two_releases(*MIGRATE)
        shutil.rmtree(first / "cache/deep")
        (first / "cache/deep").symlink_to(outside)
        (first / "config/.env").unlink()
        (first / "config/.env").symlink_to(outside / ".env")
        (first / "cache/routes").unlink()

        self.deploy("release", 1, *MIGRATE)
        self.assertEqual((self.current / "cache/routes").read_text(), "cache/routes of 1\n")
        self.assertEqual([os.readlink(self.current / name) for name in ("cache/deep", "config/.env")], [str(outside), str(outside / ".env")])
        self.assertEqual(os.listdir(outside), [])

    def test_an_archive_keeps_its_modes_and_times(self):
        modes = {"cache": 0o750, "cache/deep": 0o710, "cache/deep/views": 0o640, "cache/routes": 0o555}
        for name, mode in modes.items():
            (self.build(1) / name).chmod(mode)
        os.utime(self.build(1) / "cache/routes", (1e9, 1e9))
        self.links[1] = self.seed(self.build(1), "--archive")[1]
        self.clear_cache(self.two_releases(*MIGRATE))

        self.assert_put_back(self.deploy("release", 1, *MIGRATE))
        self.assertEqual({name: (self.current / name).stat().st_mode & 0o7777 for name in modes}, modes)
        self.assertEqual((self.current / "cache/routes").stat().st_mtime, 1e9)

    def assert_fails(self, cause, code, *arguments):
        """The kept release must stay as it is."""
        before = sorted(self.app.glob("releases/**/*"))
        log = self.change(*arguments, code=code)
        self.assertRegex(log, f"lacks .*/{CACHE[0]} and 1 more file.*{cause}")
        self.assertNotRegex(log, "corrupt|no secret")
        self.assertEqual((self.version(), sorted(self.app.glob("releases/**/*"))), (2, before))

    def test_nobody_has_them(self):
        first = self.two_releases_without_source()
        self.clear_cache(first)
        self.assert_fails("needs its link", CORRUPT, "rollback", self.links[2])
        self.assert_fails("needs its link", MALFORMED, "release", first.name)
        self.assert_fails("could not be fetched", UNREACHABLE, "release", self.links[1], "--stall-timeout", "1s")

    def test_the_agent_is_down(self):
        self.join_cluster_with_key()
        first = self.two_releases(*MIGRATE)
        self.clear_cache(first)
        self.web.agent.stop()
        self.assert_fails("the agent is down", CORRUPT, "rollback", self.links[2])
        for release in (first.name, self.links[1]):
            self.assert_fails("the agent is down", MALFORMED, "release", release)

        self.web.restart_agent()
        self.assert_put_back(self.roll_back(*MIGRATE))

    def test_a_failed_switch_takes_restored_files_back(self):
        hook = ("--then", 'cd "$P2P_RELEASE_PATH" && rm -r log && ln -s ../../shared/log log')
        (self.build(1) / "log/README").write_text("")
        first = self.two_releases(*hook)
        (obstacle := self.app / ".current.next").unlink()
        obstacle.mkdir()
        self.assertIn("restoring", self.roll_back(*hook, code=FAILED))
        self.assertEqual((self.version(), os.readlink(first / "log")), (2, "../../shared/log"))

        obstacle.rmdir()
        self.roll_back(*hook)
        self.assertEqual(self.version(), 1)


class SlowBefore(Kept):
    """The --before of the second build runs until the test lets it end."""

    def setUp(self):
        super().setUp()
        before = 'if grep -qx 2 version; then echo begun >>../../ran; until test -e ../../go; do sleep 0.05; done; fi; cat version >>../../ran'
        self.start_cluster()
        self.follow("--before", before, "--then", f"cat {self.current}/version >>{self.app}/switches")
        self.serve_name(self.build(2))
        wait_until(lambda: "begun" in self.ran(), "--before runs")

    def finish_before(self):
        self.assertEqual((self.version(), self.ran()), (1, ["1", "begun"]))
        (self.app / "go").touch()

    def switches(self):
        return (self.app / "switches").read_text().split()

    def test_a_new_release_waits_for_it(self):
        self.serve_name(self.build(3))
        self.wait_log("finish, for up to 10")
        self.finish_before()
        wait_release(self.follower, 3)
        self.assertEqual((self.ran(), self.switches()), (["1", "begun", "2", "3"], ["1", "3"]))

    def test_a_rollback_is_reported_at_once(self):
        job = self.order("--rollback", 1, "--wait")
        self.assertEqual(job.wait(), OK, job.error_text())
        self.assertIn("running on 1 of 1 host", job.error_text())
        self.finish_before()
        self.wait_log("has finished")

        self.serve_name(self.build(3))
        wait_release(self.follower, 4)
        self.assertEqual((self.ran(), self.switches()), (["1", "begun", "2", "3"], ["1", "3"]))

    def test_a_canary_stage_of_others_cancels_nothing(self):
        self.order(self.build(3), "--canary", "staging", "--listen", "127.0.0.1:0")
        self.wait_log("found release 3")
        self.finish_before()
        wait_until(lambda: self.ran() == ["1", "begun", "2"], "--before has finished")
        self.assertNotIn("for up to", self.follower.error_text())

        self.order("--promote", 3)
        wait_release(self.follower, 3)
        self.assertEqual(self.ran(), ["1", "begun", "2", "3"])


class Messages(Kept):
    def test_a_skipped_before_says_how_to_run_it(self):
        self.app = self.folder / "Ann's app"
        self.current = self.app / "current"
        before = ("--before", """echo "$(cat version)" 'in' "${P2P_RELEASE_PATH##*/}" >>../../ran""")
        self.assertNotIn("skipping", self.deploy("release", 1, *before) + self.deploy("release", 2, *before))

        for action, number in (("release", 2), ("rollback", 2), ("release", 2)):
            (self.app / "ran").write_text("")
            notice = re.search("skipping --before, since it has already succeeded.* To run it again: (.*)", self.deploy(action, number, *before))
            self.assertEqual((bool(notice), self.ran()), (True, []))
            subprocess.run(["sh", "-c", notice[1]], check=True, cwd=self.folder, timeout=DEADLINE)
            self.assertEqual(self.ran(), [str(self.version()), "in", self.current.resolve().name])

    def test_an_unknown_id_needs_its_link(self):
        self.deploy("release", 1)
        process = self.web.start("deploy", self.app, "release", "0" * 64)
        self.assertNotEqual(process.wait(), OK)
        self.assertRegex(process.error_text(), "release 0+ is not in .*; pass its link")

    def test_status_has_names_and_times_only_on_a_terminal(self):
        first, second = self.two_releases().name, self.current.resolve().name
        self.assertEqual(self.web.run("deploy", self.app, "status").out[:-1], [f"before {first}", f"current {second}"])

        ours, theirs = pty.openpty()
        with open(ours) as terminal, open(theirs):
            self.web.run("deploy", self.app, "status", stdout=theirs)
            for start, name in ((f"before  {first}", "build-1"), (f"current {second}", "build-2")):
                self.assertRegex(terminal.readline(), rf"^{start}  \d{{4}}-\d\d-\d\d \d\d:\d\d  {name}$")

    def test_a_rollback_that_fails_in_before_names_what_the_hosts_run(self):
        self.start_cluster()
        first = self.follow("--before", "! grep -qx 1 version || mkdir ../../old-schema")
        self.serve_name(self.build(2))
        wait_release(self.follower, 2)
        flip_bytes(first / "server", [0])  # a new copy runs --before again

        job = self.order("--rollback", 1, "--wait")
        self.assert_refused(job, (ROLLOUT_FAILED, "1 host could not switch back, and .* still runs release 2"))
        self.assertNotIn("outage", job.error_text())
        self.assertEqual(self.version(), 2)


@unittest.skipIf(os.geteuid(), "only root can give files to other users")
class Owners(Kept):
    APPLICATION, OTHER = (4321, 4322), (5321, 5322)

    def owners(self, top):
        return {str(path.relative_to(top)): (path.lstat().st_uid, path.lstat().st_gid) for path in (top, *top.rglob("*"))}

    def create(self, folder, owner):
        folder.mkdir(parents=True)
        os.chown(folder, *owner)

    def test_a_new_shared_folder_belongs_to_the_owner_of_the_deployment(self):
        self.create(self.app, self.APPLICATION)
        self.deploy("release", 1, *SHARED)
        paths = (".", "log", "log/README", "config", "config/.env", "tmp", "tmp/uploads")
        self.assertEqual(self.owners(self.shared), dict.fromkeys(paths, self.APPLICATION))
        self.assertEqual((self.current / "server").stat().st_uid, 0)

    def test_existing_paths_and_the_targets_of_symlinks_keep_their_owners(self):
        self.create(self.shared, self.APPLICATION)
        self.create(self.shared / "config", self.OTHER)
        self.create(outside := self.folder / "outside", self.OTHER)
        (self.shared / "tmp").symlink_to(outside)
        (self.build(1) / "log/out").symlink_to(outside)

        self.deploy("release", 1, *SHARED)
        owners = self.owners(self.shared)
        self.assertEqual([owners[path] for path in ("log", "log/out", "config/.env", "config")], 3 * [self.APPLICATION] + [self.OTHER])
        self.assertEqual(self.owners(outside), {".": self.OTHER, "uploads": (0, 0)})

    def test_restored_paths_have_the_owners_that_before_has_given_them(self):
        hook = ("--then", 'cd "$P2P_RELEASE_PATH" && stat -c %u:%g:%a config config/.env >../../seen && chown -R 0 . && rm -r config')
        self.two_releases("--before", "chown -R 4321:4322 config && chmod 2750 config && chmod 440 config/.env", *hook)
        self.roll_back(*hook)
        self.assertEqual((self.app / "seen").read_text().split(), ["4321:4322:2750", "4321:4322:440"])

    def test_same_owner_keeps_the_owners_of_an_archive(self):
        self.create(self.shared, self.APPLICATION)
        for name in ("log", "log/README"):
            os.chown(self.build(1) / name, *self.OTHER)
        self.links[1] = self.seed(self.build(1), "--archive")[1]
        self.deploy("release", 1, "--shared", "log", "--same-owner")
        self.assertEqual(self.owners(self.shared / "log"), dict.fromkeys((".", "README"), self.OTHER))


@needs_root
class SharedArchive(Archives):
    def test_a_shared_path_keeps_its_group(self):
        project, primary = 4100, 4200
        host = HostOf(self, "web", {"user": 4001, "group": primary, "extra_groups": (project,)})
        self.random_file("build/db/data", 100)
        modes = {"db": 0o750, "db/data": 0o640}
        for name, mode in modes.items():
            os.chown(self.folder / "build" / name, 0, project)
            (self.folder / "build" / name).chmod(mode)

        host.run("deploy", host.folder / "app", "release", self.seed(self.folder / "build", "--archive")[1], "--shared", "db")
        for name, mode in modes.items():
            status = (host.folder / "app/shared" / name).stat()
            self.assertEqual((status.st_gid, status.st_mode & 0o777), (project, mode))
