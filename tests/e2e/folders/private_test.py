"""Private entries and excludes where rules_table.py does not reach: in transit, in mounts and releases, and beside earlier versions."""

import json
import os
import shutil
import stat
import subprocess
import unittest

from tests.e2e.cp.cp_test import Copies
from tests.e2e.folders.archive_test import SECRET, files_with
from tests.e2e.folders.archives import STRANGER, USER, Archives, HostOf, needs_root
from tests.e2e.replicas.retention_test import Fleet
from tests.e2e.upgrade.released_test import OLD, Versions, WithLastRelease, both_ways
from tests.kit.harness import OK, UNREACHABLE, USAGE
from tests.kit.hosts import CHUNK, MIB, Host, http_get, needs_fuse
from tests.kit.waiting import wait_until

AT_SOURCE = {".env": 0o640, "run": 0o700, "keys": 0o750, "keys/id": 0o644, "empty": 0o700, "public": 0o644}
IN_COPY = AT_SOURCE | {".env": 0o600, "keys": 0o700}
OPENED = {name: 0o755 if mode & 0o100 else 0o644 for name, mode in AT_SOURCE.items()}
PRIVATE = (".env", "run", "keys", "empty")


def write_app(folder, modes=AT_SOURCE):
    for name in ("keys", "empty"):
        (folder / name).mkdir(parents=True)
    for name in (".env", "run", "keys/id"):
        (folder / name).write_bytes(SECRET)
    (folder / "public").write_bytes(b"the public text" + os.urandom(MIB))
    for name, mode in modes.items():
        (folder / name).chmod(mode)
    return folder


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def modes_in(folder):
    return {name: mode_of(folder / name) for name in AT_SOURCE}


class Apps(Archives):
    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))
        self.source = write_app(self.folder / "source")

    def link(self, *flags, path=None):
        return self.seed(path or self.source, *flags)[1]


class Routes(Apps):
    @needs_root
    def test_no_other_user_reads_a_private_file_while_it_arrives_or_later(self):
        for number, flags in enumerate((None, (), ("--copy", "link"), ("--copy", "none"))):
            with self.subTest(flags=flags):
                host = HostOf(self, f"host{number}")
                if flags is not None:
                    host.start_agent()
                relay, link = self.serve_link(self.source, hold_at=8 * CHUNK)
                fetch = host.start("fetch", link, "-o", host.copy, *flags or ())
                wait_until(lambda: relay.sent >= 8 * CHUNK, "a part has arrived", fetch)
                self.assertEqual(files_with(SECRET, host.folder, USER), [])
                relay.release()
                self.assertEqual(fetch.wait(), OK)

                self.assertEqual(files_with(SECRET, host.folder, USER), [])
                self.assertEqual(files_with(SECRET, host.copy, {}), [".env", "id", "run"])
                self.assertEqual(files_with("the public text", host.copy, STRANGER), ["public"])
                self.assertEqual([(host.copy / name).stat().st_uid for name in PRIVATE], [0] * len(PRIVATE))
                self.stop_seeder()

    def test_parts_have_the_modes_of_a_whole_copy(self):
        host, link = Host(self, "host"), self.link()
        for pattern in ("public", "keys", "*"):
            host.run("fetch", link, "-o", "parts", "--only", pattern)
        self.assertEqual(modes_in(self.folder / "parts"), IN_COPY)

    def test_verify_warns_of_private_entries_that_are_open(self):
        host, link = Host(self, "host"), self.link()
        host.run("fetch", link, "-o", "copy", "--private", "open")
        self.assertIn("private at the source", host.run("verify", link, "copy").error_text())
        host.run("fetch", link, "-o", "copy", "--update", "--private", "keep")
        self.assertNotIn("private", host.run("verify", link, "copy").error_text())

    def test_a_host_that_has_lost_the_excludes_asks_a_peer_or_says_what_to_pass(self):
        host, (seeder, link) = Host(self, "host"), self.seed(self.source, "--private", "open", "--exclude", ".env")
        host.run("fetch", link, "-o", copy := host.folder / "source")
        (copy / ".env").touch()
        shutil.rmtree(host.folder / "state")
        host.run("verify", link, copy)
        seeder.stop()
        shutil.rmtree(host.folder / "state", ignore_errors=True)
        self.assert_refused(host.start("verify", link, copy, "--stall-timeout", "0.1"), (UNREACHABLE, "--exclude"))
        host.run("verify", link, copy, "--exclude", ".env")

    def test_http_withholds_private_files(self):
        host = HostOf(self, "host").start_agent()
        host.run("fetch", self.link(), "--store-only")
        content = f"/content/{host.listed()['source']['id']}"
        self.assertEqual([http_get(host.http, f"{content}/{name}")[0] for name in ("public", ".env", "keys/id")], [200, 403, 403])

    @needs_root
    @needs_fuse
    def test_a_mount_for_all_users_withholds_private_files(self):
        for number, flags in enumerate(((), ("--except", "empty"))):
            mount = HostOf(self, f"host{number}").mount(self.link(), at := self.folder / f"mount{number}", "--allow-others", *flags)
            self.assertEqual(files_with(SECRET, at, {}), [".env", "id", "run"])
            self.assertEqual(files_with("text", at, STRANGER), ["public"])
            self.assertEqual(mount.stop(), OK)

    def test_stdin_is_not_private(self):
        seeder = self.publisher.start("-c", 'echo text | exec "$0" seed -', self.binary, binary="/bin/sh", start_new_session=True)
        self.addCleanup(os.killpg, seeder.process.pid, 9)
        Host(self, "host").run("fetch", seeder.first_line(), "-o", "copy")
        self.assertEqual(mode_of(self.folder / "copy"), 0o644)


class Tops(Apps):
    @needs_root
    def test_a_replaced_top_keeps_its_readers(self):
        (top := self.folder / "top").mkdir(0o750)
        os.chown(top, USER["user"], STRANGER["group"])
        Host(self, "host").run("fetch", self.link(), "-o", top, "--overwrite")
        self.assertEqual((mode_of(top), top.stat().st_uid, top.stat().st_gid), (0o750, USER["user"], STRANGER["group"]))

    @needs_root
    def test_a_volume_is_closed_for_a_private_top_and_not_opened_by_an_archive(self):
        for source_mode, volume_mode, flags in ((0o700, "755", ()), (0o755, "700", ("--archive",))):
            (volume := self.folder / f"volume{volume_mode}").mkdir()
            if subprocess.run(["mount", "-t", "tmpfs", "-o", f"mode={volume_mode}", "none", volume]).returncode != 0:
                self.skipTest("cannot mount a tmpfs")
            self.addCleanup(subprocess.run, ["umount", "--lazy", volume])
            self.source.chmod(source_mode)
            self.publisher.run("fetch", self.link(*flags), "-o", volume)
            self.assertEqual(mode_of(volume), 0o700)


class Releases(Apps):
    def publish(self, *flags):
        return self.publisher.start("publish", "app", self.source, "--key", "publisher.key", *self.network_flags, *flags)

    def test_publish_refuses_private_entries_until_a_flag_decides(self):
        self.start_cluster()
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
        self.assert_refused(self.publish(), (USAGE, r"4 private files or folders \(\.env, empty, keys, run\).*--private keep.*--private open"))
        self.assert_refused(self.publish("--private", "open", "--archive"), (USAGE, "cannot be combined"))

    @needs_root
    def test_root_gives_private_entries_to_the_owner_of_the_folder(self):
        self.source.chmod(0o700)
        for number, (seed_flags, flags) in enumerate((((), ()), ((), ("--copy", "link")), (("--archive",), ()))):
            with self.subTest(seed_flags=seed_flags, flags=flags):
                host, app, link = HostOf(self, f"host{number}"), self.folder / f"app{number}", self.link(*seed_flags)
                if flags:
                    host.start_agent()
                app.mkdir()
                os.chown(app, USER["user"], USER["group"])
                host.run("deploy", app, "release", link, *flags)
                self.assertEqual(files_with(SECRET, f"{app}/current/", USER), [".env", "id", "run"])
                self.assertEqual(files_with(SECRET, app, STRANGER), [])
                self.assertEqual((app / "current/public").stat().st_nlink, 2 if flags else 1)
                host.run("verify", link, app / "current")

    @needs_root
    def test_a_file_that_is_put_back_or_shared_stays_private(self):
        host, app, first = HostOf(self, "host"), self.folder / "app", self.link()
        second = self.link(path=write_app(self.folder / "second"))
        app.mkdir()
        os.chown(app, USER["user"], USER["group"])
        host.run("deploy", app, "release", first)
        shutil.rmtree(app / "current/keys")
        (app / "current/.env").unlink()
        host.run("deploy", app, "release", second)
        host.run("deploy", app, "rollback", second)
        self.assertEqual(files_with(SECRET, f"{app}/current/", USER), [".env", "id", "run"])

        host.run("deploy", app, "release", second, "--shared", "keys/id", "--shared", ".env")
        self.assertEqual(files_with(SECRET, app / "shared", USER), [".env", "id"])
        self.assertEqual(files_with(SECRET, app, STRANGER), [])


class SeededBy3e1a047(Versions, Copies):
    """Version 0.8.0 seeded with fixed cuts, and recorded neither private entries nor excludes. The folder `model` has a private file."""

    commit = "3e1a047"

    def id_of(self, link):
        return link.split("/")[2].split("#")[0]

    def test_an_old_link_verifies_and_is_seeded_without_a_peer(self):
        self.source.chmod(0o700)
        for flags in ((), ("--archive",), ("--chunking", "files")):
            with self.subTest(flags=flags):
                with self.by(OLD):
                    seeder, link = self.seed(self.source, "--exclude", "*.log", *flags)
                seeder.stop()
                self.publisher.run("verify", link, self.source, "--exclude", "*.log")
                self.assertEqual(self.id_of(self.seed(self.source, "--exclude", "*.log", "--link", link)[1]), self.id_of(link))

    def test_a_path_that_the_agent_seeds_keeps_its_link_until_it_changes(self):
        with self.by(OLD):
            host = self.host.start_agent()
            link = host.run("seed", self.source).first_line()
        for _ in range(2):
            host.agent.stop()
            self.assertEqual(host.restart_agent().run("seed", self.source).first_line(), link)

        self.random_file("model/new", 10)
        changed = host.run("seed", self.source).first_line()
        self.assertEqual(len(host.run("list", "--json").json_lines()), 1)
        self.publisher.run("fetch", changed, "-o", "copy")
        self.assertEqual(mode_of(self.folder / "copy/sub/token"), 0o600)

    def test_private_keep_gives_such_a_path_a_new_link(self):
        with self.by(OLD):
            host = self.host.start_agent()
            old = host.run("seed", self.source).first_line()
        host.agent.stop()
        new = host.restart_agent().run("seed", self.source, "--private", "keep").first_line()
        self.assertNotEqual(new, old)
        self.assertEqual(host.run("seed", self.source).first_line(), new)
        self.publisher.run("fetch", old, "-o", "copy")

    def test_publish_keeps_the_id_of_the_current_release_and_a_new_one_gets_its_hooks(self):
        def publish(*flags):
            return self.publisher.start("publish", "app", self.source, "--key", "publisher.key", *self.network_flags, *flags)

        def follow():
            return self.host.follow(name, app, "--before", f"echo >>{self.folder}/hooks")

        def assert_release(number, folders):
            follower.wait_line(follower.err, lambda line: f"release {number} of app is" in line and "current" in line)
            self.assertEqual((len(list(app.glob("releases/[!.]*"))), len((self.folder / "hooks").read_text())), (folders, folders))

        (self.source / "sub/token").chmod(0o644)
        app = self.folder / "app"
        with self.by(OLD):
            self.start_cluster()
            self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
            name = publish().first_line()
            follower = follow()
        assert_release(1, folders=1)
        for process in reversed(self.processes):
            process.stop()

        self.tracker(listen=self.tracker_flags[1])
        follower = follow()
        for number, flags, folders in ((2, (), 1), (3, ("--chunking", "files"), 2)):
            publisher = publish(*flags)
            assert_release(number, folders)
            publisher.stop()


class BesideLastRelease(WithLastRelease, Copies):
    """The folder `model` has a private file."""

    def assert_private_copy(self, copy):
        self.assert_files(self.source, copy, ["weights", "sub/token"])
        self.assertEqual([mode_of(copy / name) for name in ("sub/token", "weights")], [0o600, 0o644])

    @both_ways
    def test_private_files_and_excludes_pass_through_the_other_version(self, first, second):
        self.random_file("model/source.log", 10)
        with self.by(first):
            self.publisher.start_agent()
        with self.by(second):
            link = self.publisher.run("seed", self.source, "--exclude", "*.log").first_line()
            self.host.start_agent()
        self.use_own_p2p("a", self.binaries[second])

        with self.by(first):
            self.assertEqual(self.publisher.run("seed", self.source, "--exclude", "*.log").first_line(), link)
            own = [self.random_file(f"{copy}/own.log", 10) for copy in ("got", "hosts/a/model")]
            self.host.run("fetch", link, "-o", self.got, "--update", "--delete")
            self.cp(link, "a:", "--update", "--delete")
        for file in own:
            self.assertTrue(file.exists(), file)
            file.unlink()
            self.assert_private_copy(file.parent)

    def test_it_gives_the_paths_of_a_group_to_their_owner(self):
        link = self.seed(write_app(self.folder / "app"))[1]
        with self.by(OLD):
            self.host.run("fetch", link, "-o", self.got)
        self.assertEqual(modes_in(self.got), IN_COPY)

    def test_publish_records_its_excludes_only_once_the_folder_has_changed(self):
        def publish():
            publisher = self.publisher.start("publish", "app", self.source, "--key", "publisher.key", *self.network_flags, "--json",
                                             "--private", "keep", "--exclude", "*.log")
            published = json.loads(publisher.first_line())
            excludes = self.host.run("inspect", published["link"], "--json").json_lines()[0].get("excludes")
            publisher.stop()
            return published["content"], excludes

        self.env["P2P_TEST_RECONNECT_TIME"] = "1"
        self.start_cluster()
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
        self.random_file("model/source.log", 10)
        self.random_file("model/of-the-group", 10).chmod(0o640)
        with self.by(OLD):
            first = publish()
        self.assertEqual(publish(), (first[0], None))
        self.random_file("model/new", 10)
        self.assertEqual(publish()[1], ["*.log"])

    @both_ways
    def test_a_store_is_served_after_a_change_of_version(self, first, second):
        app = write_app(self.folder / "app", IN_COPY)
        with self.by(first):
            host, (seeder, link) = self.host.start_agent(), self.seed(self.source)
            host.run("fetch", link, "--store-only", "--pin")
            seeded = host.run("seed", app).first_line()
        seeder.stop()
        host.agent.stop()

        with self.by(second):
            host.restart_agent().run("gc")
            host.run("fetch", link, "-o", self.got)
            self.publisher.run("fetch", seeded, "-o", "seeded")
            self.assertEqual(host.run("seed", app).first_line(), seeded)
        self.assert_private_copy(self.got)
        self.assertEqual(modes_in(self.folder / "seeded"), IN_COPY)


class HolderOfLastRelease(WithLastRelease, Fleet):
    def test_its_replica_keeps_a_file_private(self):
        del self.host  # the attribute of Versions hides the method of Cluster
        with self.by(OLD):
            self.holder()
        (self.source / "a.bin").chmod(0o600)
        link = self.ci_run("seed", self.source, "--copies", 1).first_line()

        self.ci_run("fetch", link, "-o", self.got)
        self.assert_files(self.source, self.got)
        self.assertEqual(mode_of(self.got / "a.bin"), 0o600)


if __name__ == "__main__":
    unittest.main()
