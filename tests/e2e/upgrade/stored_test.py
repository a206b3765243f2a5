"""What each released version stored, from the archives of tests/released, is opened whole by this one."""

import json
import os
import re
import shutil
import subprocess
import unittest

from tests.e2e.upgrade.archives import Archive, files_with_key
from tests.kit.harness import BINARY, OK, REFUSED, USAGE
from tests.kit.hosts import Host, Hosts, digest, http_get, needs_fuse, wait_release
from tests.kit.object_stores import Hub
from tests.kit.ports import reserved_address
from tests.kit.releases import for_releases
from tests.kit.upstream import Upstream, sha256
from tests.kit.waiting import wait_until
from tests.released import contents


class Stored1cb07e5(Archive):
    """What every released version stored. Each later class adds the formats of its release."""

    commit = "1cb07e5"

    def test_a_store_is_opened_whole_and_its_fetch_goes_on(self):
        stored = self.open_store("store", *self.tracker_flags, complete=2)
        self.assertEqual({name: one["pinned"] for name, one in stored.items()},
                         {contents.SMALL: False, contents.PINNED: True, contents.UNFINISHED: False})
        for name in (contents.SMALL, contents.PINNED):
            self.host.run("fetch", self.links[name], "-o", f"got-{name}")
            self.assert_same(self.sources / name, self.folder / f"got-{name}")

        before = wait_until(lambda: self.host.listed()[contents.UNFINISHED]["bytes_verified"], "the partial data is verified")
        self.assertGreater(before, 300_000)
        self.host.run("fetch", self.seed_again(contents.UNFINISHED), "-o", self.got)
        self.assert_same(self.sources / contents.UNFINISHED, self.got)

    def test_an_unfinished_fetch_is_finished(self):
        target = self.folder / contents.UNFINISHED
        fetcher = self.fetch(self.seed_again(contents.UNFINISHED), target, "--no-agent")
        self.assert_fetched(fetcher, self.sources / contents.UNFINISHED, target)
        self.assertGreater(fetcher.json_lines()[-1]["bytes_reused"], 300_000)

    def test_a_member_and_its_keys_are_as_they_were(self):
        for known in (self.folder / "state/p2p/members").glob("*.json"):
            before = json.loads(known.read_text())
            node = self.start("node", "--gossip", f"127.0.0.1:{known.stem}", "--cluster-key", "cluster.key")
            node.first_line()
            node.stop()
            after = json.loads(known.read_text())
            self.assertEqual(before["private_key"], after["private_key"])
            self.assertGreater(after["epoch"], before["epoch"])
        self.assertEqual(len(self.run_p2p("keys", "list", "cluster.key").out[:-1]), 2)


@for_releases(since="95243c0", before="6581126")
class Stored95243c0(Stored1cb07e5):
    """The formats that 95243c0 added. Since 724bd89, the mount cache is a store, and the follower keeps `.rollout` and `.records`."""

    def test_blobs_are_served_without_reading_their_origins(self):
        file, layer = (self.serve_url(self.sources / name) for name in (contents.BY_DIGEST, contents.LAYER))
        mirror = reserved_address()
        self.host.store = self.folder / "blob-store"
        self.host.start_agent(*self.network_flags, "--images", mirror, "--registry", f"registry.test=http://{layer.address}",
                              "--hub", f"http://{layer.address}")
        wait_until(lambda: [entry["state"] for entry in self.host.listed().values()] == ["complete"] * 3, "all blobs are complete")
        # The second host needs the stored proofs.
        for host in (self.host, Host(self, "peer")):
            host.run("fetch", file.url, "--sha256", file.sha256, "-o", host.folder / "got", *self.tracker_flags)
            self.assert_files(self.sources / contents.BY_DIGEST, host.folder / "got")
        status, body = http_get(mirror, f"/v2/team/app/blobs/sha256:{layer.sha256}?ns=registry.test")
        self.assertEqual((status, digest(body)), (200, digest((self.sources / contents.LAYER).read_bytes())))
        self.assertLess(file.sent + layer.sent, 10_000, "the origins sent more than headers")

    @needs_fuse
    def test_a_whole_mount_cache_needs_no_peer(self):
        self.host.env["XDG_CACHE_HOME"] = str(self.folder / "cache")
        for flags in ((), ("--cache", self.folder / "cache/p2p/mounts")):
            mount = self.host.mount(self.link_without_peers(contents.PINNED), self.at, *flags)
            self.assert_same(self.sources / contents.PINNED, self.at)
            self.assertEqual(mount.stop(), OK)

    @needs_fuse
    def test_a_partial_mount_cache_serves_what_it_has_and_is_completed(self):
        source, mounted = self.sources / contents.UNFINISHED, self.at / contents.UNFINISHED
        cache = ("--cache", self.folder / "cache/p2p/mounts")
        mount = self.host.mount(self.link_without_peers(contents.UNFINISHED), self.at, *cache, "--on-demand", "--stall-timeout", "1")
        with open(mounted, "rb", buffering=0) as file:
            self.assertEqual(file.read(contents.MOUNT_READ_BYTES), source.read_bytes()[:contents.MOUNT_READ_BYTES])
            with self.assertRaises(OSError):
                os.pread(file.fileno(), 1, source.stat().st_size - 1)
        self.assertEqual(mount.stop(), OK)
        self.host.mount(self.seed_again(contents.UNFINISHED), self.at, *cache)
        self.assert_files(source, mounted)

    def test_a_part_is_completed_in_place(self):
        """A part record holds no manifest, so this needs a peer."""
        part = self.folder / "part"
        inode = (part / "notes.txt").stat().st_ino
        self.host.run("fetch", self.seed_again(contents.PINNED), "-o", part)
        self.assert_same(self.sources / contents.PINNED, part)
        self.assertEqual((part / "notes.txt").stat().st_ino, inode)

    def test_a_publishers_keys_and_releases_are_kept(self):
        link = self.publish("--confirm")
        releases = self.host.run("releases", link, "--json").json_lines()
        self.assertEqual({release["content"] for release in releases}, set((self.folder / "follower/history").read_text().split()))
        self.publisher.run("keygen", "--publisher", "--root", "publisher.key.root", "-o", "next.key")
        self.publish(self.sources / contents.SMALL, key="next.key")
        self.host.run("fetch", link, "-o", self.got)
        self.assert_files(self.sources / contents.SMALL, self.got)

    def test_a_followers_folder_is_served_and_rolls_back_without_a_peer(self):
        link, into = self.link_without_peers("app"), self.folder / "follower"
        follower = self.host.follow(link, into)
        # Only the follower's folder has the signed record and the data.
        late = Host(self, "late").follow(link, self.got)
        wait_release(late, 2)
        self.assert_same(self.sources / contents.RELEASES[1], (self.got / "current").resolve())
        late.stop()
        self.publish("--rollback")
        wait_release(follower, 3)
        self.assert_same(self.sources / contents.RELEASES[0], (into / "current").resolve())


class Stored6581126(Stored95243c0):
    """It added the control state of trackers, drained hosts, the owners of pins, and revoked grants."""

    commit = "6581126"

    def start_keyed_tracker(self, state=None, *flags, key="cluster.key"):
        address = reserved_address()
        if state:
            shutil.copytree(state, self.folder / "state/p2p/trackers" / address.replace(":", "-"))
        self.key_flags, self.tracker_flags = ("--cluster-key", self.folder / key), ("--tracker", address)
        self.tracker(*self.key_flags, *flags, listen=address)

    def start_stored_agent(self, *flags):
        """Its tracker knows nothing, so all comes from the store."""
        self.start_keyed_tracker()
        self.open_store("cluster-store", *self.network_flags, "--replica-space", "1MiB", *flags, complete=2)

    def test_a_tracker_alone_knows_its_requests_and_names(self):
        self.start_keyed_tracker(self.folder / "tracker-state")
        requests = self.host.run("replicas", "--json", *self.network_flags).json_lines()
        self.assertIn((contents.SMALL, 1, "operator"), [(each["name"], each["wanted"], each["owner"]) for each in requests])
        releases = self.host.run("releases", self.link_without_peers("shop"), "--json", *self.key_flags).json_lines()
        self.assertEqual([(each["number"], each["state"]) for each in releases], [(1, "promoted")])

    def test_a_drained_store_loses_the_cluster_key(self):
        self.assert_start_removes_key("cluster-store", "--replica-space", "1MiB", complete=2)

    def test_a_drained_agent_keeps_its_replica(self):
        self.start_stored_agent()
        self.assertTrue(self.host.run("status", "--json").json_lines()[0]["replicas"]["draining"])
        self.assertTrue(self.host.listed()[contents.SMALL]["replica"])

    def test_the_operator_ends_only_the_operators_pin(self):
        self.start_stored_agent()
        self.assertEqual(len(self.host.listed()[contents.RELEASES[0]]["pins"]), 2)
        self.host.run("unpin", contents.RELEASES[0])
        self.host.run("gc")
        self.assertRegex(" ".join(self.host.listed()[contents.RELEASES[0]]["owners"]), r"^name shop \(\w+\), release 1$")

    def test_a_revoked_grant_stays_revoked(self):
        grants, pod = reserved_address(), Host(self, "pod")
        self.start_stored_agent("--grants", grants)
        del pod.env["P2P_NO_AGENT"]
        pod.env["P2P_AGENT"] = f"tcp://{grants}"
        self.assert_refused(pod.start("fetch", self.links["revoked-grant"], "-o", self.got), (REFUSED, "is revoked"))
        pod.run("fetch", self.links["valid-grant"], "-o", self.got)
        self.assert_files(self.sources / contents.SMALL, self.got)


class Storede5ca2ea(Stored6581126):
    """It added the file lists of hub commits, a user's grants, invites, and signed requests."""

    commit = "e5ca2ea"

    def start_tracker_with_operator(self):
        operator = self.host.run("keys", "list", "operators/operator.key").first_line().split()[0]
        self.start_keyed_tracker(self.folder / "operators/tracker-state", "--operators", operator, key="operators/cluster.key")

    def test_a_public_commit_needs_no_hub(self):
        proxy = Hub({})
        self.addCleanup(proxy.close)
        proxy.respond = lambda request: request.reply(503)
        self.host.env |= {"HF_ENDPOINT": contents.HUB, "http_proxy": proxy.url}
        self.open_store("hub-store", complete=1)
        self.assertIn("stored list", self.host.run("fetch", self.links["model"], "-o", self.got).error_text())
        self.assert_files(self.sources / contents.RELEASES[0], self.got)

    def test_a_user_knows_their_grants(self):
        self.host.env["XDG_STATE_HOME"], key = str(self.folder / "user-state"), ("--cluster-key", "cluster.key")
        self.assertCountEqual([each["state"] for each in self.host.run("grant", "--list", "--json", *key).json_lines()], ["revoked", "unknown"])
        self.assert_refused(self.host.start("grant", self.links["revoked-grant"], "--for", "1h", *key), (REFUSED, "is revoked"))

    def test_only_its_maker_withdraws_a_signed_request(self):
        self.start_tracker_with_operator()
        request, = self.host.run("replicas", "--json", *self.network_flags).json_lines()
        withdrawal = ("replicate", request["id"], "--copies", 0, *self.network_flags)
        self.assert_refused(self.host.start(*withdrawal), (REFUSED, "operator"))
        self.host.env["XDG_STATE_HOME"] = str(self.folder / "user-state")
        self.host.run(*withdrawal)
        self.assertEqual(self.host.run("replicas", "--json", *self.network_flags).json_lines(), [])

    @unittest.skipIf(os.geteuid() == 0 and os.path.exists("/run/systemd/system"), "would set up this machine's services")
    def test_an_invite_is_accepted(self):
        self.start_tracker_with_operator()
        self.host.env["XDG_CONFIG_HOME"] = str(self.folder / "config")
        self.host.run("join", re.sub(r"127\.0\.0\.1:\d+", self.tracker_flags[1], self.links["invite"]))
        keys = [self.host.run("keys", "list", f"{folder}/cluster.key").out for folder in ("operators", "config/p2p")]
        self.assertEqual(*keys)


class Stored2c84110(Storede5ca2ea):
    """It added suspects, and the records of private images."""

    commit = "2c84110"

    def test_a_users_suspects_reach_the_agent(self):
        self.host.start_agent()
        self.host.env["XDG_STATE_HOME"] = str(self.folder / "user-state")
        shutil.copy(self.folder / "suspects", self.folder / "user-state/p2p")
        self.host.run("seed", self.sources / contents.SMALL)
        wait_until((self.host.store / "suspects").exists, "the agent has saved the list")
        self.assertEqual((self.host.store / "suspects").read_bytes(), (self.folder / "suspects").read_bytes())

    def test_a_store_of_layers_loses_the_cluster_key(self):
        self.assert_start_removes_key("private-store", complete=1)

    def test_a_private_layer_is_served_in_an_outage(self):
        registry, mirror = Upstream(), reserved_address()
        self.addCleanup(registry.close)
        registry.quirk = lambda handler: handler.respond(503, {})
        self.start_keyed_tracker()
        self.host.store = self.folder / "private-store"
        self.host.start_agent(*self.network_flags, "--images", mirror, "--registry", f"r.test={registry.url}", "--hub", registry.url,
                              "--serve-private", "r.test")

        layer = (self.sources / contents.LAYER).read_bytes()
        wait_until(lambda: http_get(mirror, f"/v2/app/blobs/sha256:{sha256(layer)}?ns=r.test") == (200, layer), "the layer is served")


class Stored9568d6f(Stored2c84110):
    """It added the pins of images."""

    commit = "9568d6f"

    def test_each_image_keeps_its_own_pin(self):
        def pinned():
            return sum(blob["pinned"] for blob in self.host.run("list", "--json").json_lines())

        self.host.store = self.folder / "image-store"
        self.host.start_agent()
        for image in contents.IMAGES:
            self.assertEqual(pinned(), 3)
            self.host.run("unpin", image)
        self.assertEqual(pinned(), 0)


class Storeddb85a9e(Stored9568d6f):
    """It added manifests of version 4, and the listings of mounted buckets."""

    commit = "db85a9e"

    def test_a_folder_with_file_cuts_is_served_and_keeps_its_id(self):
        source = self.sources / contents.RELEASES[0]
        self.host.store = self.folder / "cuts-store"
        self.host.start_agent().run("fetch", self.link_without_peers("cuts"), "-o", self.got)
        self.assert_files(source, self.got)

        inspected = self.host.run("inspect", source, "--chunking", "files", "--chunk-size", "64KiB")
        self.assertIn(self.host.listed()[source.name]["id"], inspected.first_line())

    @needs_fuse
    def test_a_mount_keeps_its_listing_across_an_upgrade_of_the_agent(self):
        bucket = contents.Bucket()
        self.addCleanup(bucket.close)
        self.host.env |= bucket.env
        mount = self.host.start_agent().mount(contents.PREFIX, self.at, "--on-demand")
        self.host.agent.stop()

        shutil.rmtree(self.host.store / "listings")
        shutil.copytree(self.folder / "listings", self.host.store / "listings")
        bucket.files["set/added"] = b"new"
        self.host.restart_agent()

        self.assertEqual({path.name: path.read_bytes() for path in self.at.iterdir()}, {name: bucket.files[f"set/{name}"] for name in "ab"})
        self.assertEqual(mount.stop(), OK)


class Stored3e1a047(Storeddb85a9e):
    """It added the updated copy that an agent serves, and hash records by place."""

    commit = "3e1a047"

    def test_the_chunks_of_an_updated_copy_stay_and_it_is_served_after_the_next_update(self):
        """Unpacking gives the copy other inodes, so the agent must first return to its stored chunks."""
        name, copy = contents.DATASETS[1], self.folder / "updated"
        self.host.env["XDG_STATE_HOME"] = str(self.folder / "update-state")
        self.assertEqual(self.open_store("update-store", *self.tracker_flags, complete=0)[name]["state"], "partial")
        link = self.link_without_peers(name)
        self.host.run("fetch", link, "--only", "deep/added", "-o", "added")
        self.assert_files(self.sources / name, self.folder / "added", ["deep/added"])

        self.host.run("fetch", link, "-o", copy, "--update")
        self.assert_same(self.sources / name, copy)
        Host(self, "peer").run("fetch", link, "-o", self.got)
        self.assert_same(self.sources / name, self.got)


@for_releases(since="7a118de")
class Stored7a118de(Stored3e1a047):
    """It added manifests of version 5, the marks of leftover parts and running images, and version 6 of the frames of `cp`."""

    def assert_start_removes_key(self, name, *flags, complete):
        """This release has stored no key, so the store only has to open."""
        self.use_stored_key()
        self.open_store(name, *self.network_flags, *flags, complete=complete)
        self.assertEqual(files_with_key(self.folder / name, self.folder / "cluster.key"), [])

    def assert_project_is_served(self, link):
        """A peer's copy has the private modes, and an update spares what the excludes match."""
        peer = Host(self, "peer")
        peer.run("fetch", link, "-o", self.got)
        self.assert_files(self.sources / contents.PROJECT, self.got, ["notes.txt", ".env", "keys/host"])
        self.assertEqual({path: (self.got / path).stat().st_mode & 0o777 for path in contents.PROJECT_MODES}, contents.PROJECT_MODES)

        for name in ("own.log", "stray"):
            (self.got / name).touch()
        peer.run("fetch", link, "-o", self.got, "--update", "--delete")
        self.assertCountEqual(os.listdir(self.got), ["notes.txt", ".env", "keys", "own.log"])

    def test_a_folder_with_private_entries_and_excludes_is_served_and_keeps_its_id(self):
        entry = self.open_store("project-store", *self.tracker_flags, complete=1)[contents.PROJECT]
        self.assertTrue(entry["pinned"])
        self.assert_project_is_served(self.link_without_peers(contents.PROJECT))
        self.assertIn(entry["id"], self.host.run("inspect", self.sources / contents.PROJECT, *contents.PROJECT_FLAGS).first_line())

    def test_a_seeded_path_keeps_its_private_entries_and_excludes(self):
        entry = self.open_store("seeding-store", *self.tracker_flags, complete=1)[contents.PROJECT]
        self.assert_project_is_served(self.link_without_peers("seeded"))

        link = self.host.run("seed", self.folder / "seeded" / contents.PROJECT, *contents.PROJECT_FLAGS).first_line()
        self.assertEqual(link.split("#")[1], self.links["seeded"].split("#")[1])
        self.assertEqual([each["id"] for each in self.host.run("list", "--json").json_lines()], [entry["id"]])

    def test_a_selection_can_be_pinned_and_a_leftover_part_cannot(self):
        self.open_store("leftover-store", complete=0)
        self.assert_refused(self.host.start("pin", contents.UNFINISHED), (USAGE, "only a part"))
        self.host.run("pin", contents.DATASETS[0])
        self.assertEqual({name: entry["pinned"] for name, entry in self.host.listed().items()},
                         {contents.UNFINISHED: False, contents.DATASETS[0]: True})

    def test_a_running_image_outlasts_an_idle_content(self):
        self.host.store = self.folder / "running-store"
        self.host.start_agent("--max-idle", "1s")
        wait_until(lambda: contents.PINNED not in self.host.listed(), "the idle content is evicted", self.host.agent)
        self.assertEqual(len(self.host.run("list", "--json").json_lines()), 3, "the image's manifest, configuration and layer")

    def test_a_source_carries_out_the_job_of_cp(self):
        output = self.folder / "responses"
        with open(output, "wb") as file, subprocess.Popen([BINARY, "cp-host", "6", "60"], cwd=self.sources, env=self.env,
                                                          stdin=subprocess.PIPE, stdout=file, bufsize=0) as source:
            source.stdin.write((self.folder / "cp-frames").read_bytes())
            wait_until(lambda: b'"op":"seeding"' in output.read_bytes(), "the source seeds")
            self.host.run("fetch", re.search(rb'"link":"([^"]+)"', output.read_bytes())[1].decode(), "-o", self.got)
        self.assertCountEqual(os.listdir(self.got), ["empty", "link", "notes.txt"], "the job excludes the file tool")


class NewStore(Hosts):
    """A backup of a store must not give access to the cluster."""

    def test_no_kind_of_content_stores_the_cluster_key(self):
        self.start_cluster(key=True)
        host = Host(self, "host").start_agent(*self.network_flags, "--replica-space", "8MiB", "--min-free", "0")
        host.run("seed", self.random_file("seeded", 1000))
        host.run("fetch", self.serve_link(self.random_file("fetched", 1000))[1], "--store-only", "--pin")
        host.run("fetch", self.serve_link(self.random_folder("part", 100_000))[1], "--only", "a.bin", "--store-only")
        host.run("fetch", self.serve_url(self.random_file("url", 1000)).url, "--store-only")
        host.run("keygen", "--publisher", "-o", "publisher.key")
        host.run("publish", "app", self.random_file("published", 1000), "--key", "publisher.key")
        self.publisher.run("seed", self.random_file("replica", 1000), "--copies", 1, *self.network_flags)
        self.assertEqual(len(host.listed()), 6)

        host.agent.stop()
        self.assertEqual(files_with_key(host.store, self.folder / "cluster.key"), [])


if __name__ == "__main__":
    unittest.main()
