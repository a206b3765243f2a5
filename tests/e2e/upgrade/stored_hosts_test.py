"""The deployments, pins and interrupted transfers of each released version go on with this one. No released binary runs."""

import os
import pathlib
import tarfile
import unittest

from tests.e2e.upgrade.archives import HostArchive, files_with_key
from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY, OK
from tests.kit.hosts import Host, wait_release
from tests.kit.releases import for_releases
from tests.kit.waiting import wait_until
from tests.released import contents


class Host1cb07e5(HostArchive):
    """Folders of release.sh. Since 724bd89 it runs `deploy`, and since 6581126 pins have owners."""

    commit = "1cb07e5"

    def script(self, *arguments):
        """Runs today's release.sh on the folder `scripted`, and returns its last line."""
        (programs := self.folder / "bin").mkdir(exist_ok=True)
        if not (programs / "p2p").exists():
            (programs / "p2p").symlink_to(os.path.abspath(BINARY))
        self.host.env["PATH"] = f"{programs}:{self.env['PATH']}"
        hook = ("--then", contents.RESTART.format("scripted"))
        return self.host.run(ROOT / "tools/deploy/release.sh", self.folder / "scripted", *arguments, *hook, binary="/bin/sh").out[-2]

    def test_a_deployment_rolls_back_without_an_agent_or_a_peer(self):
        self.assert_kept("scripted", 1, 2, 3)
        for bad in (3, 2):
            self.assertEqual(self.script("rollback", self.id_of(bad)), f"rolled back to {self.id_of(bad - 1)}")
            self.assert_same(self.build(bad - 1), (self.folder / "scripted/current").resolve())
        self.assertEqual(self.text_of("scripted/restarts").split(), list("12321"))

    def test_the_next_release_adopts_the_pins_and_ends_the_oldest(self):
        self.open_store("scripted-store", *self.stored_key, complete=4)
        self.assertCountEqual(self.owners(), contents.BUILDS[:3])

        self.assertEqual(self.script("release", self.seed_build(4)), f"released {self.id_of(4)}")
        self.assert_kept("scripted", 2, 3, 4)
        self.assertEqual(self.owners(), self.pins_of("scripted", 2, 3, 4))
        self.assertFalse((self.folder / "scripted/releases" / self.id_of(1)).exists())

        self.host.run("gc")
        self.assertCountEqual(self.host.listed(), contents.BUILDS[1:])

    def test_the_store_alone_serves_a_stored_release(self):
        self.open_store("scripted-store", *self.stored_key, complete=4)
        self.deploy("restored", "release", self.link_without_peers(contents.BUILDS[0]))
        self.assert_same(self.build(1), (self.folder / "restored/current").resolve())

    def test_a_store_loses_the_cluster_key(self):
        self.assert_start_removes_key("scripted-store", complete=4)

    def assert_first_release_is_back(self, name, *restarts):
        self.assert_same(self.build(1) / "server", self.folder / name / "current/server")
        self.assertEqual(self.text_of(f"{name}/current/config/.env"), "production")
        self.assertEqual(self.text_of(f"{name}/restarts").split(), list(restarts))

    def test_a_rollback_keeps_the_symlink_of_a_hook_and_the_applications_files(self):
        self.assert_kept("linked", 1, 2)
        self.deploy("linked", "rollback", self.id_of(2), "--then", contents.LINK_SETTINGS.format("linked"))
        self.assert_first_release_is_back("linked", "1", "2", "1")
        self.assertEqual(self.text_of("linked/current/log/app.log"), "build-1 ran")

    def test_the_next_release_leaves_the_earlier_ones_as_they_are(self):
        self.deploy("linked", "release", self.seed_build(4), "--then", contents.LINK_SETTINGS.format("linked"))
        self.assert_kept("linked", 1, 2, 4)
        self.assertEqual(self.text_of("linked/current/config/.env"), "production")
        for number in (1, 2):
            self.assertEqual(self.text_of(f"linked/releases/{self.id_of(number)}/log/app.log"), f"build-{number} ran")

    def test_a_failed_hook_runs_again_once(self):
        for outcome in ("released", "unchanged"):
            said = self.deploy("pending", "release", self.link_without_peers(contents.BUILDS[1]), "--then", contents.RESTART.format("pending"))
            self.assertEqual(said[-1], f"{outcome} {self.id_of(2)}")
        self.assertEqual(self.text_of("pending/restarts"), "2\n")
        self.assert_kept("pending", 1, 2)


class Host95243c0(Host1cb07e5):
    """It added publishers and followers."""

    commit = "95243c0"

    def follow(self):
        self.open_store("following-store", *self.tracker_flags, complete=2)
        return self.host.follow(self.link_without_peers("app"), self.folder / "following", "--then", contents.LINK_SETTINGS.format("following"))

    def wait_restarts(self, follower, *restarts):
        wait_until(lambda: self.text_of("following/restarts").split() == list(restarts), "the hook has run", follower)

    def test_a_follower_rolls_back_to_a_release_that_its_hook_has_changed(self):
        follower = self.follow()
        self.publish("--rollback")
        wait_release(follower, 3)
        self.wait_restarts(follower, "1", "2", "1")
        self.assert_first_release_is_back("following", "1", "2", "1")

    def test_a_follower_adopts_its_pins(self):
        follower = self.follow()
        self.publish(self.build(3))
        self.wait_restarts(follower, "1", "2", "3")
        wait_until(lambda: self.owners() == self.pins_of("following", 1, 2, 3), "the folder owns all pins", follower)

    def follow_stage(self, name, *flags):
        return Host(self, f"{name}-host").follow(self.link_without_peers("staged"), self.folder / name, "--zone", name, *flags)

    def test_a_follower_alone_knows_that_a_canary_stage_has_passed(self):
        def states():
            releases = self.host.start("releases", self.link_without_peers("staged"), "--json")
            return releases.wait() == OK and [each["state"] for each in releases.json_lines()]

        wait_release(self.follow_stage("fleet"), 2)
        wait_until(lambda: states() == ["promoted"] * 2, "the outcome is known")
        self.assert_kept("fleet", 1, 2)

    def test_a_canary_that_was_stopped_in_its_hook_runs_it_again_and_halts_the_rollout(self):
        """The release does not fail outright, since the folder counts as that of another machine."""
        self.follow_stage("canary", "--then", "test $(cat canary/current/version) != 3")
        other = self.follow_stage("fleet")
        other.wait_line(other.err, lambda line: "its command failed" in line)
        self.assert_kept("fleet", 1, 2)

    def publish_by_stored_agent(self):
        self.open_store("publishing-store", *self.tracker_flags, complete=2, host=self.publisher)
        self.use_stored_publisher()
        return self.publisher.run("publish", "app", self.build(3), "--key", "publisher.key", *self.tracker_flags).first_line()

    def test_a_publishers_agent_keeps_the_release_that_a_rollback_needs(self):
        link = self.publish_by_stored_agent()
        self.publisher.run("gc")
        self.host.run("fetch", link, "--release", 2, "-o", self.got)
        self.assert_same(self.build(2), self.got)


@for_releases(since="724bd89", before="e5ca2ea")
class Host724bd89(Host95243c0):
    """It added updates, a publisher's pins, and replicas. Pins and requests have owners since 6581126."""

    def test_a_publisher_adopts_its_pins_and_ends_the_oldest(self):
        self.publish_by_stored_agent()
        owners = self.owners(self.publisher)
        self.assertCountEqual(owners, contents.BUILDS[1:3])
        self.assertRegex(" ".join(owners["build-2"]), r"^name app \(\w+\), release 2$")

    def test_an_interrupted_update_is_resumed(self):
        source, target = self.sources / contents.NEW_DATA, self.folder / "updating"
        self.host.env["XDG_STATE_HOME"] = str(self.folder / "update-state")
        _, link = self.seed(source, "--chunk-size", "64KiB", "--no-agent")
        done = self.host.run("fetch", link, "-o", target, "--update", "--delete", "--json").json_lines()[-1]
        self.assert_same(source, target)
        self.assertLess(done["bytes_fetched"], 300_000, "the staged part of b-changed was fetched again")

    def test_an_interrupted_update_gives_way_to_another_version(self):
        source, target = self.sources / contents.NEW_DATA, self.folder / "updating"
        (source / "a-new").write_text("moves all chunks, and renumbers the staged files")
        self.host.run("fetch", self.seed(source, "--no-agent")[1], "-o", target, "--update", "--delete")
        self.assert_same(source, target)

    def test_a_store_of_replicas_loses_the_cluster_key(self):
        self.assert_start_removes_key("holding-store", "--replica-space", "8MiB", "--min-free", "0", complete=3)

    def test_a_publisher_ends_its_earlier_replica_requests_and_not_the_operators(self):
        def requests():
            return {row["name"]: row["owner"] for row in self.host.run("replicas", "--json").json_lines()}

        self.use_stored_key()
        stored = self.open_store("holding-store", *self.network_flags, "--replica-space", "8MiB", "--min-free", "0", complete=3)
        self.assertEqual([entry["replica"] for entry in stored.values()], [True] * 3)
        wait_until(lambda: requests().keys() == stored.keys(), "the new tracker has all requests")

        self.use_stored_publisher()
        for number in range(8):
            build = self.random_file(f"later{number}", 10)
            self.publisher.run("publish", "shop", build, "--key", "publisher.key", "--copies", 1, *self.network_flags)
        earlier = {name: owner for name, owner in requests().items() if name in stored}
        self.assertEqual(list(earlier), [contents.OLD_DATA])
        self.assertRegex(earlier[contents.OLD_DATA], "^operator")


@for_releases(since="e5ca2ea", before="db85a9e")
class Hoste5ca2ea(Host724bd89):
    """It added `cp`."""

    def test_an_interrupted_copy_is_resumed(self):
        source, target, rsh = self.sources / contents.MODEL, self.folder / "copying", self.folder / "rsh"
        rsh.write_text(contents.RSH)
        rsh.chmod(0o755)
        self.host.env["PATH"] = f"{pathlib.Path(BINARY).absolute().parent}:{self.env['PATH']}"

        events = self.host.run("cp", source, f"localhost:{target}", "--rsh", rsh, "--json").json_lines()
        self.assertEqual(os.listdir(target), [contents.MODEL])
        self.assert_same(source, target / contents.MODEL)
        self.assertEqual((target / "model/weights").stat().st_mtime, contents.MODEL_TIME)
        fetched, = (event["bytes_fetched"] for event in events if event["event"] == "host")
        self.assertLess(fetched, (source / "weights").stat().st_size, "the stored chunks were fetched again")


@for_releases(since="db85a9e", before="7a118de")
class Hostdb85a9e(Hoste5ca2ea):
    """It added --shared and --before."""

    def change(self, *arguments):
        self.deploy("sharing", *arguments, *contents.SHARED, "--before", contents.MIGRATE)

    def assert_shared(self, *migrations):
        self.assertEqual([self.text_of(f"sharing/current/{path}") for path in ("log/app.log", "config/.env")], ["served", "production"])
        self.assertEqual(self.text_of("sharing/current/db/migrations").split(), list(migrations))
        self.assertEqual(self.text_of("sharing/current/compiled"), self.text_of("sharing/current/version"))

    def test_kept_releases_return_without_another_migration(self):
        self.assert_kept("sharing", 1, 2)
        for arguments, kept in ((("release", self.id_of(1)), (2, 1)), (("rollback", self.id_of(1)), (2,))):
            self.change(*arguments)
            self.assert_kept("sharing", *kept)
            self.assert_shared("1", "2")

    def test_a_release_whose_migration_was_killed_starts_from_a_fresh_copy(self):
        self.open_store("sharing-store", complete=3)
        self.change("release", self.link_without_peers(contents.BUILDS[2]))
        self.assert_kept("sharing", 1, 2, 3)
        self.assert_shared("1", "2", "3")
        self.assertFalse((self.folder / "sharing/current/half-done").exists())
        self.assertEqual(self.owners(), self.pins_of("sharing", 1, 2, 3))

    def test_shared_data_outlives_all_stored_releases(self):
        self.change("release", self.seed_build(4), "--keep", 1)
        self.assert_kept("sharing", 4)
        self.assert_shared("1", "2", "4")
        self.assertEqual({name.lstrip(".")[:64] for name in os.listdir(self.folder / "sharing/releases")}, {self.id_of(4)})


class Since7a118de:
    """Prepares an archive of hosts/ that has path records."""

    def setUp(self):
        super().setUp()
        del self.env["P2P_CHUNKING"]  # these folders are cut at file borders, the default since that release

        # tarfile has rounded the times to floats, and a hook's original is valid only with its time to the nanosecond.
        with tarfile.open(self.archives / f"{self.commit}.tar.xz") as archive:
            for member in archive:
                if ".originals/" in member.name:
                    os.utime(self.folder / member.name, ns=(0, int(member.pax_headers["mtime"].replace(".", ""))))


@for_releases(since="7a118de")
class Host7a118de(Since7a118de, Hostdb85a9e):
    """It added path records with the originals of a hook's edits, lists of shared paths, and the marks of rollbacks and closed releases."""

    def assert_start_removes_key(self, name, *flags, complete):
        """This release has stored no key, so the store only has to open."""
        self.use_stored_key()
        self.open_store(name, *self.network_flags, *flags, complete=complete)
        self.assertEqual(files_with_key(self.folder / name, self.folder / "cluster.key"), [])

    def render(self, name, *arguments):
        """Returns the last line. No peer or agent has the stored builds."""
        return self.deploy(name, *arguments, "--then", contents.RENDER.format(name))[-1]

    def assert_rendered_once(self, name, *restarts):
        self.assertEqual(self.text_of(f"{name}/current/config/.env"), "published and rendered")
        self.assertEqual(self.text_of(f"{name}/current/log/app.log"), "served")
        self.assertEqual(self.text_of(f"{name}/restarts").split(), list(restarts))

    def test_a_hook_runs_again_on_the_kept_originals(self):
        self.assert_kept("rendered", 1, 2)
        self.assertEqual(self.render("rendered", "rollback", self.id_of(2)), f"rolled back to {self.id_of(1)}")
        self.assert_rendered_once("rendered", "1", "2", "1")

        self.assertEqual(self.render("rendered", "release", self.id_of(2)), f"released {self.id_of(2)}")
        self.assert_rendered_once("rendered", "1", "2", "1", "2")

    def test_the_edits_of_a_hook_leave_the_current_release_unchanged(self):
        self.assertEqual(self.render("rendered", "release", self.id_of(2)), f"unchanged {self.id_of(2)}")
        self.assert_rendered_once("rendered", "1", "2")

    def test_the_next_release_keeps_the_shared_paths_without_the_flag(self):
        self.render("rendered", "release", self.seed_build(4))
        self.assert_kept("rendered", 1, 2, 4)
        self.assert_rendered_once("rendered", "1", "2", "4")

    def test_the_failed_hook_of_a_rollback_runs_again_once(self):
        for outcome in ("rolled back to", "unchanged"):
            self.assertEqual(self.render("reverting", "rollback", self.id_of(2)), f"{outcome} {self.id_of(1)}")
        self.assert_rendered_once("reverting", "1", "2", "1")
        self.assert_kept("reverting", 1)

    def test_a_selection_lacks_its_file_until_the_whole_release_is_deployed(self):
        link, release = self.seed_build(1), self.folder / "selected/releases" / self.id_of(1)
        self.assertEqual(self.deploy("selected", "release", link, "--except", "server")[-1], f"unchanged {self.id_of(1)}")
        self.assert_files(self.build(1), release, ["version", "config/.env", "log/README"])

        self.deploy("selected", "release", link)
        self.assert_same(self.build(1), release)

    @unittest.skipUnless(os.geteuid() == 0, "only root can give a file to another user")
    def test_a_release_that_only_root_can_read_goes_to_the_folders_new_owner(self):
        folder, service = self.folder / "closed", 2001
        os.chown(folder, service, service)
        self.deploy("closed", "release", self.id_of(1))
        status = (folder / "current/server").stat()
        self.assertEqual((status.st_uid, status.st_mode & 0o777), (service, 0o640))


if __name__ == "__main__":
    unittest.main()
