"""Releases that hooks and applications write into, with shared paths and a hook before the switch."""

import os
import shutil

from tests.kit.harness import CORRUPT, EXISTS, FAILED, OK, USAGE, flip_bytes
from tests.kit.hosts import Host, Hosts, wait_release
from tests.kit.waiting import wait_until

SHARED = ("--shared", "log", "--shared", "config/.env", "--shared", "tmp/uploads/")
BYTECODE = "__pycache__/app.cpython-311.pyc"


class Applications(Hosts):
    def setUp(self):
        super().setUp()
        self.web = Host(self, "web")
        self.app = self.folder / "app"
        self.current, self.shared = self.app / "current", self.app / "shared"
        self.links = {}

    def build(self, number):
        """All its files share one chunk."""
        folder = self.folder / f"build-{number}"
        if not folder.exists():
            for name in ("version", "server", "log/README", "config/.env", BYTECODE):
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                (folder / name).write_text(f"{number}\n")
        return folder

    def link(self, number):
        if number not in self.links:
            self.links[number] = self.seed(self.build(number))[1]
        return self.links[number]

    def deploy(self, action, number, *flags, code=OK):
        process = self.web.start("deploy", self.app, action, self.link(number), *flags)
        self.assertEqual(process.wait(), code, process.error_text())
        return process.error_text()

    def version(self):
        return int((self.current / "version").read_text())

    def two_releases(self, *flags):
        """Returns the folder of the first."""
        self.deploy("release", 1, *flags)
        first = self.current.resolve()
        self.deploy("release", 2, *flags)
        return first


class Hooks(Applications):
    CHANGES = 'cd "$P2P_RELEASE_PATH" && rm -rf log && echo secret >config/.env'

    def test_what_a_hook_has_changed_blocks_no_rollback(self):
        self.two_releases("--then", self.CHANGES)
        self.assertNotIn("warning", self.deploy("rollback", 2) + self.deploy("release", 1))
        self.assertEqual(self.version(), 1)

    def test_a_hook_finds_the_files_that_it_has_removed_before(self):
        for number in (1, 2, 1):
            self.deploy("release", number, "--then", 'cd "$P2P_RELEASE_PATH" && mv config/.env .')
        self.assertEqual(self.version(), 1)

    def test_without_a_peer_or_a_hook_the_changed_copy_serves(self):
        seeder, self.links[1] = self.seed(self.build(1))
        self.two_releases("--then", self.CHANGES)
        seeder.stop()
        self.deploy("release", 1)
        self.assertEqual((self.version(), (self.current / "config/.env").read_text()), (1, "secret\n"))

    def test_a_hook_does_not_run_again_on_its_own_symlink(self):
        hook = ("--then", 'cd "$P2P_RELEASE_PATH" && rm -rf log/ tmp/; ln -s ../../shared/log log; ln -s ../../shared/log tmp')
        (log := self.shared / "log/app.log").parent.mkdir(parents=True)
        log.touch()
        for number in (1, 2, 3):
            (self.build(number) / "tmp").mkdir()
        for action, number in (("release", 1), ("release", 2), ("rollback", 2), ("release", 3), ("release", 1)):
            self.deploy(action, number, *hook)
        self.assertEqual((self.version(), os.listdir(self.current / "log")), (1, [log.name]))

    def test_restored_files_and_folders_have_the_modes_of_an_installation(self):
        hook = ("--then", 'cd "$P2P_RELEASE_PATH" && stat -c %a config config/.env >modes && rm -r config && ln -s log config')
        file = self.build(1) / "config/.env"
        file.write_text("")
        file.parent.chmod(0o710)
        self.addCleanup(os.umask, os.umask(0o022))

        opens = ["--private", "open"]
        for mode, flags, umask, expected in ((0o640, ["--archive"], 0o022, ["710", "640"]), (0o755, opens, 0o022, ["755", "755"]),
                                             (0o644, opens, 0o077, ["700", "600"]), (0o644, opens, 0o002, ["775", "664"]),
                                             (0o640, [], 0o022, ["700", "600"])):
            os.umask(umask)
            file.chmod(mode)
            self.links[1] = self.seed(self.build(1), *flags)[1]
            modes = self.two_releases(*hook) / "modes"
            self.assertEqual(modes.read_text().split(), expected)

            modes.unlink()
            self.assertIn("restoring", self.deploy("rollback", 2, *hook))
            self.assertEqual(modes.read_text().split(), expected)
            shutil.rmtree(self.app)

    def test_a_symlink_that_no_hook_has_made_is_never_removed(self):
        hook = ("--then", 'rm "$P2P_RELEASE_PATH/log/README"')
        first = self.two_releases(*hook)
        (first / "log").rmdir()
        (outside := self.folder / "outside").mkdir()
        (first / "log").symlink_to(outside)
        self.assertIn("is no folder", self.deploy("rollback", 2, *hook, code=CORRUPT))
        self.assertEqual((os.readlink(first / "log"), os.listdir(outside)), (str(outside), []))

    def test_a_release_with_shared_or_before_returns_as_it_is(self):
        for flags in (("--before", self.CHANGES), ("--shared", "log")):
            self.two_releases(*flags)
            self.deploy("rollback", 2, "--then", "true")
            self.assertEqual(self.version(), 1)
            shutil.rmtree(self.app)

    def test_a_script_may_pass_its_own_release_path(self):
        self.web.env["P2P_RELEASE_PATH"] = "own"
        self.deploy("release", 1, "--then", 'test "$P2P_RELEASE_PATH" = own')
        self.deploy("release", 2, "--before", "grep -qx 2 version")

    def test_damage_in_the_same_chunk_is_still_corruption(self):
        first = self.two_releases("--then", self.CHANGES)
        flip_bytes(first / "server", [0])
        self.assertIn("the data differs", self.deploy("rollback", 2, code=CORRUPT))
        (first / "server").unlink()
        self.assertIn(f"lacks {first}/server", self.deploy("rollback", 2, code=CORRUPT))
        self.assertEqual(self.version(), 2)

    def test_a_symlink_needs_no_record(self):
        first = self.two_releases()
        shutil.rmtree(first / "log")
        (first / "log").symlink_to("../../shared/log")
        self.deploy("rollback", 2)
        self.assertEqual(self.version(), 1)

    def test_hooks_get_both_paths(self):
        hook = f'echo "$P2P_PREVIOUS_RELEASE_PATH>$P2P_RELEASE_PATH" >>{self.folder}/said'
        first = self.two_releases("--before", hook, "--then", hook)
        second = self.current.resolve()
        self.deploy("rollback", 2, "--before", hook, "--then", hook)
        self.assertEqual((self.folder / "said").read_text().split(), 2 * [f">{first}"] + 2 * [f"{first}>{second}"] + [f"{second}>{first}"])

    def test_a_failed_before_changes_nothing_and_is_retried(self):
        first = self.two_releases()
        history = (self.app / "history").read_text()
        flags = ("--keep", "1", "--before", "rm server && mkdir made && test -e ../../ready", "--then", f"touch {self.app}/then")
        self.assertIn("--before command failed", self.deploy("release", 3, *flags, code=FAILED))
        self.assertEqual((self.version(), (self.app / "history").read_text(), first.exists()), (2, history, True))
        self.assertFalse((self.app / "then").exists())

        (self.app / "ready").touch()
        self.assertNotIn("corrupt", self.deploy("release", 3, *flags))
        self.assertEqual((self.version(), first.exists()), (3, False))

    def test_a_retry_needs_no_peer_while_the_published_files_are_intact(self):
        self.random_file(self.build(1) / "large", 2 << 20)
        seeder, self.links[1] = self.seed(self.build(1))
        self.deploy("release", 1, *SHARED, "--before", "touch half && false", code=FAILED)
        seeder.stop()
        self.deploy("release", 1, *SHARED, "--stall-timeout", "5s")
        self.assertEqual(list(self.app.glob("releases/*/half")), [])
        self.assertIn("--before does not run", self.deploy("release", 1, "--before", "false"))

    def test_before_succeeds_once_for_each_installed_folder(self):
        before = ("--before", "cat version >>../../ran")
        self.deploy("release", 1)
        first = self.current.resolve()
        for action, number in (("release", 2), ("release", 2), ("rollback", 2), ("release", 2), ("release", 1), ("release", 2)):
            self.deploy(action, number, *before)
        self.assertEqual((self.app / "ran").read_text(), "2\n")

        flip_bytes(first / "server", [0])
        self.deploy("release", 1, "--before", "false", code=FAILED)
        self.deploy("release", 1, *before)
        self.assertEqual((self.app / "ran").read_text(), "2\n1\n")


class Shared(Applications):
    def test_shared_data_starts_from_the_release_and_outlives_it(self):
        self.deploy("release", 1, *SHARED, "--before", "echo started >log/app.log")
        self.assertEqual([os.readlink(self.current / name) for name in ("log", "config/.env")], ["../../shared/log", "../../../shared/config/.env"])
        (self.current / "tmp/uploads/photo").write_text("photo")
        for action, number in (("release", 2), ("release", 3), ("rollback", 3)):
            self.assertNotIn("warning", self.deploy(action, number, *SHARED, "--keep", "2"))

        kept = {"version": "2\n", "config/.env": "1\n", "log/README": "1\n", "log/app.log": "started\n", "tmp/uploads/photo": "photo"}
        self.assertEqual({name: (self.current / name).read_text() for name in kept}, kept)

    def test_a_write_to_shared_data_does_not_reach_the_store(self):
        self.web.start_agent()
        self.deploy("release", 1, *SHARED, "--copy", "link")
        status = (self.shared / "config/.env").stat()
        self.assertEqual((status.st_nlink, status.st_mode & 0o200), (1, 0o200))

    def test_a_path_without_data_says_what_to_create(self):
        self.assertIn(f"Create {self.shared}/secrets", self.deploy("release", 1, *SHARED, "--shared", "secrets", code=FAILED))
        self.assertFalse(self.current.exists() or self.shared.exists())

    def test_data_of_the_current_release_must_be_moved_first(self):
        self.deploy("release", 1)
        (self.current / "log/app.log").write_text("old")
        self.assertIn(f"Move {self.current.resolve()}/log to {self.shared}/log", self.deploy("release", 2, *SHARED, code=EXISTS))
        (self.current / "log").rename(self.folder / "logs")
        (self.current / "log").symlink_to(self.folder / "logs")
        self.assertIn("is a symlink", self.deploy("release", 2, *SHARED, code=EXISTS))
        self.assertEqual(self.version(), 1)

        self.shared.mkdir(exist_ok=True)
        (self.shared / "log").symlink_to(self.folder / "logs")
        for action in ("release", "rollback"):
            self.deploy(action, 2, *SHARED)
            self.assertEqual((self.current / "log/app.log").read_text(), "old")

    def test_data_that_arrives_after_a_failed_attempt_is_not_left_behind(self):
        self.deploy("release", 1)
        self.deploy("release", 2, *SHARED, "--before", "false", code=FAILED)
        (self.current / "log/app.log").write_text("late")
        for number in (2, 3):
            self.assertIn("log/app.log", self.deploy("release", number, *SHARED, code=EXISTS))
        shutil.copy2(self.current / "log/app.log", self.shared / "log")
        self.deploy("release", 2, *SHARED)

    def test_the_release_of_another_tool_counts_too(self):
        other = shutil.copytree(self.build(1), self.app / "releases/20270101")
        self.current.symlink_to(other)
        (other / "log/app.log").write_text("old")
        self.assertIn("log/app.log", self.deploy("release", 1, *SHARED, code=EXISTS))
        (other / "log/app.log").unlink()
        self.assertIn(f"has not installed {other}", self.deploy("release", 1, *SHARED))

    def install_as_capistrano(self):
        (self.shared / "log").mkdir(parents=True)
        (self.shared / "config").mkdir()
        (self.shared / "config/.env").write_text("production")
        (other := self.app / "releases/20270101/config").mkdir(parents=True)
        for name in ("log", "config/.env"):
            (other.parent / name).symlink_to(self.shared / name)
        self.current.symlink_to(other.parent)

    def test_the_shared_paths_of_another_tool_stay(self):
        self.install_as_capistrano()
        self.two_releases()
        self.assertEqual(((self.current / "config/.env").read_text(), (self.current / "log").resolve()), ("production", self.shared / "log"))

    def test_a_hook_may_be_meant_to_make_those_symlinks(self):
        self.install_as_capistrano()
        hook = ("--before", "rm -r log && ln -s ../../shared/log log")
        self.assertIn("pass --shared config/.env --shared log. ", self.deploy("release", 1, *hook, code=USAGE))
        self.deploy("release", 1, "--shared", "config/.env", "--unshare", "log", *hook)
        self.assertEqual(((self.current / "config/.env").read_text(), (self.current / "log").resolve()), ("production", self.shared / "log"))

    def test_shared_paths_stay_until_they_are_ended(self):
        self.deploy("release", 1, *SHARED)
        for action, number, *flags in (("release", 2), ("release", 3, "--shared", "db/"), ("rollback", 3), ("release", 4)):
            self.assertNotIn("warning", self.deploy(action, number, *flags))
            self.assertTrue(all((self.current / name).is_symlink() for name in ("log", "config/.env", "tmp/uploads")))
        self.assertTrue((self.current / "db").is_symlink())

        self.assertNotIn("warning", self.deploy("release", 5, "--unshare", "log") + self.deploy("release", 6))
        self.assertEqual([(top / "log/README").read_text() for top in (self.current, self.shared)], ["6\n", "1\n"])
        self.assertTrue((self.current / "config/.env").is_symlink())

    def test_a_kept_release_gets_back_what_was_published_at_an_ended_path(self):
        seeder, self.links[1] = self.seed(self.build(1))
        self.two_releases(*SHARED)
        seeder.stop()
        (self.shared / "config/.env").write_text("production")
        self.deploy("rollback", 2, "--unshare", "config/.env")
        self.deploy("release", 1, "--unshare", "log/", "--unshare", "tmp/uploads")
        self.assertEqual([path for path in self.current.rglob("*") if path.is_symlink()], [])
        self.assertEqual([(self.current / name).read_text() for name in ("config/.env", "log/README")], ["1\n", "1\n"])
        self.assertEqual((self.shared / "config/.env").read_text(), "production")

        (self.current / "log/README").write_text("edited")
        self.deploy("release", 1, code=CORRUPT)

    def test_flags_that_contradict_the_shared_paths_are_refused(self):
        self.deploy("release", 1, *SHARED)
        for flags in (("--shared", "log", "--unshare", "log"), ("--unshare", ".."), ("--shared", "log/README"), ("--unshare", "log/README")):
            self.assertIn("--unshare", self.deploy("release", 2, *flags, code=USAGE))
        self.deploy("release", 2, "--shared", "config")

    def test_the_symlink_of_a_hook_is_not_taken_over(self):
        (self.shared / "db").mkdir(parents=True)
        hook = ("--then", 'ln -sT ../../shared/db "$P2P_RELEASE_PATH/db"')
        self.two_releases(*hook)
        self.deploy("release", 2, "--unshare", "db")
        self.assertIn("--shared db", self.deploy("release", 3))

    def test_a_link_deletes_no_unpublished_data(self):
        first = self.two_releases()
        (first / "log/app.log").write_text("old")
        (self.shared / "log").mkdir(parents=True)
        self.assertIn("unpublished data", self.deploy("rollback", 2, *SHARED))
        self.assertEqual([path.read_text() for path in self.app.glob("releases/.*.replaced-*/app.log")], ["old"])

    def test_a_path_must_stay_in_the_release(self):
        (self.folder / "outside").mkdir()
        (self.build(1) / "out").symlink_to(self.folder / "outside")
        for path in ("/etc", "..", "log/../../x", ".", "out/x/", "out/x/y/", "version/x/", "log/README"):
            with self.subTest(path):
                self.deploy("release", 1, "--shared", "log", "--shared", path, code=USAGE)
        self.assertEqual(os.listdir(self.folder / "outside"), [])
        self.assertFalse(self.current.exists())

    def test_a_lingering_deployment_serves_the_release_as_published(self):
        self.start_cluster()
        link = self.serve_link(self.build(1))[1]
        self.web.start("deploy", self.app, "release", link, *SHARED, "--before", "echo x >config/.env", "--linger", "10m").first_line()
        self.stop_seeder()
        Host(self, "other").run("fetch", link, "-o", self.folder / "got")
        self.assert_files(self.build(1), self.folder / "got")


class Following(Applications):
    ONLY_FIRST_WORKS = ("--rollback-on-failure", "--then", 'grep -qx 1 "$P2P_RELEASE_PATH/version"')

    def follow_first(self, *flags):
        """Its publisher is gone afterwards."""
        self.start_cluster()
        self.name = self.serve_name(self.build(1))[1]
        self.follower = self.web.follow(self.name, self.app, *flags)
        wait_release(self.follower, 1)
        self.stop_seeder()

    def wait_log(self, text, times=1):
        wait_until(lambda: self.follower.error_text().count(text) >= times, text)

    def test_a_follower_serves_the_release_as_published(self):
        self.follow_first(*SHARED, "--before", "echo x >config/.env")
        for name in ("running", "restarted"):
            Host(self, name).run("fetch", self.name, "-o", self.folder / name / "got")
            self.assert_files(self.build(1), self.folder / name / "got")
            self.follower.stop()
            self.follower = self.web.follow(self.name, self.app, *SHARED)

    def test_a_follower_keeps_the_shared_paths(self):
        self.follow_first(*SHARED)
        self.follower.stop()
        self.follower = self.web.follow(self.name, self.app, "--unshare", "log")
        self.serve_name(self.build(2))
        wait_release(self.follower, 2)
        self.assertEqual([(self.current / name).is_symlink() for name in ("log", "config/.env")], [False, True])

    def test_a_follower_skips_a_hook_that_would_do_harm(self):
        then = 'cd "$P2P_RELEASE_PATH" && cat version >>../../ran && echo x >server && grep -qx 1 version'
        self.follow_first("--rollback-on-failure", "--then", then)
        self.serve_name(self.build(2))
        self.wait_log("its command was skipped, since", 2)
        self.assertEqual((self.version(), (self.app / "ran").read_text().count("1")), (1, 1))

    def test_a_failed_before_is_reported_and_the_next_release_follows(self):
        self.follow_first("--before", 'echo "$P2P_PREVIOUS_RELEASE_NUMBER>$P2P_RELEASE_NUMBER" >../../ran; ! grep -qx 2 version')
        self.serve_name(self.build(2))
        wait_until(lambda: "--before command failed" in "".join(filter(None, self.releases())), "the report")
        self.assertEqual(self.version(), 1)

        self.serve_name(self.build(3))
        wait_release(self.follower, 3)
        self.assertEqual((self.app / "ran").read_text(), "1>3\n")

    def releases(self):
        process = self.publisher.start("releases", self.name)
        process.wait()
        return process.out

    def test_a_rollback_to_rewritten_bytecode_needs_no_peer(self):
        self.follow_first(*self.ONLY_FIRST_WORKS)
        (self.current / BYTECODE).write_text("rewritten")
        self.serve_name(self.build(2))
        self.wait_log("release 1 of app is current", 2)
        self.assertNotIn("Fetching it again", self.follower.error_text())

    def roll_back_after(self, hook):
        self.start_cluster()
        self.web.start_agent(*self.tracker_flags)
        self.name = self.serve_name(self.build(1))[1]
        then = f'cd "$P2P_RELEASE_PATH" && {hook} && grep -qx 1 version'
        self.follower = self.web.follow(self.name, self.app, "--rollback-on-failure", "--then", then)
        wait_release(self.follower, 1)
        self.serve_name(self.build(2))
        self.wait_log("release 1 of app is current", 2)

    def test_a_rollback_gives_the_hook_the_published_files(self):
        self.roll_back_after('sed -i "s/^1$/after $P2P_PREVIOUS_RELEASE_NUMBER/" config/.env')
        wait_until(lambda: (self.current / "config/.env").read_text() == "after 2\n", "the hook has filled in its template")

    def test_a_rollback_keeps_a_release_whose_hook_changes_only_metadata(self):
        self.roll_back_after("touch server && chmod 600 config/.env")
        self.assertNotIn("Fetching it again", self.follower.error_text())

    def test_an_incomplete_release_stays_unusable_on_a_retry(self):
        self.follow_first(*self.ONLY_FIRST_WORKS, "--stall-timeout", "5s")
        (self.current / "server").unlink()
        self.serve_name(self.build(2))
        self.wait_log("could not be fetched")
        self.publisher.run("publish", "app", "--confirm", "--key", "publisher.key", *self.tracker_flags)
        self.wait_log("could not be fetched", 2)
        self.assertNotIn("is not verified", self.follower.error_text())
        self.assertEqual(self.version(), 2)
