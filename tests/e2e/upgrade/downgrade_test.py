"""Going back to the last release loses no data: it opens whole what this version has written, or has opened and migrated."""

import unittest

from tests.e2e.upgrade.archives import Archive, HostArchive
from tests.e2e.upgrade.stored_hosts_test import Since7a118de
from tests.kit.harness import OK
from tests.kit.hosts import Host, wait_release
from tests.kit.released_binaries import NoBinary, released_binary
from tests.kit.releases import LAST_RELEASE, for_releases
from tests.kit.waiting import wait_until
from tests.released import contents


class Downgrade:
    @classmethod
    def setUpClass(cls):
        try:
            cls.last_release = str(released_binary(LAST_RELEASE))
        except NoBinary as why:
            raise unittest.SkipTest(str(why))

    def downgrade(self):
        """Stops the host's agent. Later processes are of the last release."""
        if self.host.agent:
            self.assertEqual(self.host.agent.stop(), OK)
        self.binary = self.last_release

    def assert_store_survives(self, name, *flags, complete):
        """The last release lists the store as this version does, and gives all complete contents to a peer."""
        def facts(listed):
            return {name: [entry.get(key) for key in ("id", "state", "bytes", "pinned", "owners")] for name, entry in listed.items()}

        before = facts(self.open_store(name, *self.network_flags, *flags, complete=complete))
        links = {name: self.host.run("link", each[0]).first_line() for name, each in before.items() if each[1] == "complete"}
        self.downgrade()
        self.assertEqual(facts(self.open_store(name, *self.network_flags, *flags, complete=complete)), before)

        peer = Host(self, "peer")
        for name, link in links.items():
            self.links[name] = link
            peer.run("fetch", self.link_without_peers(name), "-o", peer.folder / name, *self.key_flags)
            self.assert_same(self.sources / name, peer.folder / name)


class Files1cb07e5(Downgrade, Archive):
    commit = "1cb07e5"

    def test_a_store_is_whole_and_its_fetch_goes_on(self):
        self.assert_store_survives("store", complete=2)
        self.assertGreater(wait_until(lambda: self.host.listed()[contents.UNFINISHED]["bytes_verified"], "the partial data is verified"), 300_000)
        self.host.run("fetch", self.seed_again(contents.UNFINISHED), "-o", self.got)
        self.assert_same(self.sources / contents.UNFINISHED, self.got)


@for_releases(since="95243c0", before="7a118de")
class Files95243c0(Files1cb07e5):
    def follow_and_serve(self, peer):
        """Only the follower's folder has the signed record and the data."""
        link = self.link_without_peers("app")
        follower, late = self.host.follow(link, self.folder / "follower"), peer.follow(link, peer.folder / "app")
        wait_release(late, 2)
        self.assert_same(self.sources / contents.RELEASES[1], (peer.folder / "app/current").resolve())
        late.stop()
        return follower

    def test_a_followers_folder_is_served_and_rolls_back_without_a_peer(self):
        self.assertEqual(self.follow_and_serve(Host(self, "first")).stop(), OK)
        self.downgrade()

        self.start_cluster()
        follower = self.follow_and_serve(Host(self, "second"))
        self.publish("--rollback")
        wait_release(follower, 3)
        self.assert_same(self.sources / contents.RELEASES[0], (self.folder / "follower/current").resolve())
        self.assertNotIn("corrupt", follower.error_text())


@for_releases(since="7a118de")
class Files7a118de(Files95243c0):
    def assert_project_survives(self, store):
        (self.sources / contents.PROJECT / "build.log").unlink()  # the content excludes it
        self.assert_store_survives(store, complete=1)
        copy = self.folder / "peer" / contents.PROJECT
        self.assertEqual({path: (copy / path).stat().st_mode & 0o777 for path in contents.PROJECT_MODES}, contents.PROJECT_MODES)

    def test_a_folder_with_private_entries_and_excludes_is_whole(self):
        self.assert_project_survives("project-store")

    def test_a_seeded_path_with_private_entries_and_excludes_is_whole(self):
        self.assert_project_survives("seeding-store")


class Host1cb07e5(Downgrade, HostArchive):
    commit = "1cb07e5"

    def test_a_store_with_a_cluster_key_is_whole(self):
        self.use_stored_key()
        self.assert_store_survives("scripted-store", complete=4)

    def test_a_deployment_keeps_its_releases_and_pins(self):
        self.open_store("scripted-store", *self.stored_key, complete=4)
        self.deploy("scripted", "release", self.seed_build(4))
        self.downgrade()

        self.open_store("scripted-store", *self.stored_key, complete=5)
        self.assert_kept("scripted", 2, 3, 4)
        self.assertEqual(self.owners(), self.pins_of("scripted", 2, 3, 4))
        for bad in (4, 3):
            self.deploy("scripted", "rollback", self.id_of(bad))
            self.assert_same(self.build(bad - 1), (self.folder / "scripted/current").resolve())


@for_releases(since="95243c0", before="7a118de")
class Host95243c0(Host1cb07e5):
    def test_a_follower_rolls_back_past_a_release_of_this_version(self):
        def follow():
            self.open_store("following-store", *self.tracker_flags, complete=len(list(self.folder.glob("following-store/contents/*"))))
            return self.host.follow(self.link_without_peers("app"), self.folder / "following", "--then", contents.LINK_SETTINGS.format("following"))

        def wait_restarts(*restarts):
            pending = self.folder / "following/.then-pending"
            wait_until(lambda: self.text_of("following/restarts").split() == list(restarts) and not pending.exists(), "the hook has run", follower)

        follower = follow()
        self.publish(self.build(3))
        wait_restarts("1", "2", "3")
        self.assertEqual(follower.stop(), OK)
        self.downgrade()

        follower = follow()
        self.publish("--rollback")
        wait_restarts("1", "2", "3", "2")
        self.assert_same(self.build(2) / "server", self.folder / "following/current/server")
        self.assertEqual(self.text_of("following/current/config/.env"), "production")
        self.assertNotIn("corrupt", follower.error_text())


@for_releases(since="7a118de")
class Host7a118de(Since7a118de, Host95243c0):
    def test_a_hook_runs_again_on_the_originals_that_this_version_has_kept(self):
        hook = ("--then", contents.RENDER.format("rendered"))
        self.deploy("rendered", "rollback", self.id_of(2), *hook)
        for number in (3, 4):
            seeder, link = self.seed(self.build(number), "--no-agent")
            self.deploy("rendered", "release", link, *hook)
            seeder.stop()
        self.downgrade()

        for bad in (4, 3):
            self.deploy("rendered", "rollback", self.id_of(bad), *hook)
            self.assertEqual([self.text_of(f"rendered/current/{path}") for path in ("config/.env", "log/app.log")],
                             ["published and rendered", "served"])
        self.assertEqual(self.text_of("rendered/restarts").split(), list("1213431"))


class Written(Downgrade, HostArchive):
    """Only this version has written these folders; the archive gives just the keys."""

    commit = LAST_RELEASE

    def test_a_store_with_a_cluster_key_is_whole(self):
        self.use_stored_key()
        self.host.store = self.folder / "new-store"
        self.host.start_agent(*self.network_flags)
        for number, flags in ((1, self.network_flags), (2, ())):
            seeder, link = self.seed(self.build(number), "--no-agent", *flags)
            self.host.run("fetch", link, "--store-only", *(("--pin",) if flags else ()))
            seeder.stop()
        self.host.run("seed", self.build(3))
        self.host.agent.stop()
        self.assert_store_survives("new-store", complete=3)

    def test_group_marks_are_the_owners_and_a_manifest_of_version_6_is_kept(self):
        self.use_stored_key()
        self.host.store = self.folder / "new-store"
        self.host.start_agent(*self.network_flags)
        folder = self.folder / "team"
        for file in (self.random_file(folder / "notes", 1000), single := self.random_file("single", 1000)):
            file.chmod(0o640)
        for source in (folder, single):
            seeder, link = self.seed(source, "--no-agent", *self.network_flags)
            self.host.run("fetch", link, "--store-only", "--pin")
            seeder.stop()

        current = self.binary
        self.downgrade()
        self.host.start_agent(*self.network_flags)
        self.host.run("fetch", self.host.run("link", "team").first_line(), "-o", self.got)
        self.assert_same(folder, self.got)
        self.assertEqual((self.got / "notes").stat().st_mode & 0o777, 0o600)
        self.assertIn("unsupported version 6", self.host.listed()["single"]["problem"])
        self.host.run("gc")
        self.assertEqual(self.host.agent.stop(), OK)

        self.binary = current
        self.host.start_agent(*self.network_flags)
        self.host.run("fetch", self.host.run("link", "single").first_line(), "-o", copy := self.folder / "copy")
        self.assert_same(single, copy)

    def test_a_deployment_keeps_its_shared_data_and_runs_no_migration_twice(self):
        flags = (*contents.SHARED, "--before", contents.MIGRATE)
        for number in (1, 2):
            self.deploy("new", "release", self.seed_build(number), *flags)
        (self.folder / "new/current/log/app.log").write_text("served")
        self.downgrade()

        self.assert_kept("new", 1, 2)
        self.deploy("new", "release", self.id_of(1), *flags)
        self.deploy("new", "release", self.seed_build(3), *flags)
        self.assert_kept("new", 2, 1, 3)
        self.assertEqual([self.text_of(f"new/current/{path}") for path in ("log/app.log", "db/migrations")], ["served", "1\n2\n3\n"])

    def test_a_follower_rolls_back_without_a_peer(self):
        for number in (1, 2):
            _, link = self.serve_name(self.build(number))
            wait_release(follower := self.host.follow(link, self.got), number)
            self.assertEqual(follower.stop(), OK)
            self.stop_seeder()
        self.downgrade()

        follower = self.host.follow(link, self.got)
        self.publisher.run("publish", "app", "--rollback", "--key", "publisher.key", *self.tracker_flags)
        wait_release(follower, 3)
        self.assert_same(self.build(1), (self.got / "current").resolve())
        self.assertNotIn("corrupt", follower.error_text())


if __name__ == "__main__":
    unittest.main()
