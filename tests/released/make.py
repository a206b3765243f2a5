#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../env.sh" python3 -B "$0" "$@"'
"""Makes an archive of what a released p2p keeps on disk, for the tests of later ones.

    make.py BINARY COMMIT     writes COMMIT.tar.xz beside this script; COMMIT must be in releases.txt
"""

import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
import tarfile
import time

HERE = pathlib.Path(__file__).resolve().parent
os.environ["P2P_BINARY"] = str(pathlib.Path(sys.argv[1]).resolve())

from tests.e2e.images.private_images_test import LOGIN, OPT_IN, demand_login, saved_names  # noqa: E402
from tests.e2e.images.running_images_test import Nodes  # noqa: E402
from tests.e2e.replicas.replicas_images_test import Registry  # noqa: E402
from tests.kit.harness import BINARY, CORRUPT, flip_bytes  # noqa: E402
from tests.kit.hosts import Host, Hosts, files_in, http_get, wait_release  # noqa: E402
from tests.kit.object_stores import Hub  # noqa: E402
from tests.kit.ports import free_port, reserved_address  # noqa: E402
from tests.kit.releases import is_since  # noqa: E402
from tests.kit.saved_images import Layout  # noqa: E402
from tests.kit.upstream import Upstream, request, sha256  # noqa: E402
from tests.kit.waiting import wait_until  # noqa: E402
from tests.kit.wire import Relay  # noqa: E402
from tests.released import contents  # noqa: E402

COMMIT = sys.argv[2]
UNFINISHED_SHARE = 0.6  # that an unfinished fetch has received


class Maker(Hosts):
    def runTest(self):
        self.kept = self.folder / "kept"
        self.kept.mkdir()
        self.env["XDG_STATE_HOME"] = str(self.kept / "state")
        self.env["P2P_CHUNKING"] = "fixed"  # the tests expect the same ids in the files of all releases
        self.sources = self.folder / "sources"
        self.sources.mkdir()
        contents.make(self.sources)
        time.sleep(2.5)  # what was written a moment ago is hashed again, and its times are not kept
        self.keep_keys()
        self.keep_store()
        self.keep_member()
        self.keep_store_record()
        if is_since(COMMIT, "95243c0"):
            self.keep_blobs()
            self.keep_mount_cache()
            self.keep_part()
            self.keep_name()
        if is_since(COMMIT, "6581126"):
            self.keep_cluster()
        if is_since(COMMIT, "e5ca2ea"):
            self.keep_hub_commit()
            first = self.keep_operators()
        if is_since(COMMIT, "2c84110"):
            self.keep_expiring_invite(first)
            self.keep_suspects()
            self.keep_unsigned_proofs()
            self.keep_private_layer()
            self.keep_copy_frames()
        if is_since(COMMIT, "9568d6f"):
            self.keep_image_pins()
        if is_since(COMMIT, "db85a9e"):
            self.keep_file_cuts()
            self.keep_listing()
        if is_since(COMMIT, "3e1a047"):
            self.keep_updated_copy()
        if is_since(COMMIT, "7a118de"):
            self.keep_project()
            self.keep_seeded_project()
            self.keep_leftover()
            self.keep_running_image()
        for path in (*self.kept.glob("*/first-path"), *self.kept.glob("*/contents/*/holding")):
            path.write_text(path.read_text().replace(str(self.kept), "/srv"))
        for path in files_in(self.kept):
            self.assertFalse(self.folder.name.encode() in path.read_bytes(), f"{path} contains a path of this machine")
        with tarfile.open(HERE / f"{COMMIT}.tar.xz", "w:xz", format=tarfile.PAX_FORMAT, preset=9) as archive:
            archive.add(self.kept, ".", filter=self.without_owner)

    @staticmethod
    def without_owner(member):
        member.uid = member.gid = 0
        member.uname = member.gname = ""
        return None if member.name.endswith((".sock", ".lock", "/lock")) else member

    def said(self, *arguments):
        process = self.run_p2p(*arguments)
        self.assertEqual(process.wait(), 0, process.error_text())
        return process.out[0]

    def seed_kept(self, name, *arguments, **options):
        """A seeder of one of the contents, and its link, which is kept too."""
        seeder, link = self.seed(self.sources / name, "--chunk-size", "64KiB", "--no-agent", *arguments, **options)
        with open(self.kept / "links", "a") as file:
            print(name, link, file=file)
        return seeder, link

    def keep_keys(self):
        key = self.kept / "cluster.key"
        self.said("keygen", "-o", key)
        self.said("keys", "add", key)

    def keep_store(self):
        """A store with a pinned content, another, and an unfinished fetch; and a fetch without an agent, unfinished too."""
        agent = self.start("agent", "--store", self.kept / "store", "--socket", "agent.sock", "--listen", "127.0.0.1:0")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        for name, pin in ((contents.SMALL, ()), (contents.PINNED, ("--pin",))):
            seeder, link = self.seed_kept(name)
            self.said("fetch", link, "--store-only", *pin, "--json", "--agent", "agent.sock")
            seeder.stop()
        port = free_port()
        relay = Relay(port)
        self.addCleanup(relay.close)
        seeder, link = self.seed_kept(contents.UNFINISHED, "--advertise", relay.address, listen=f"127.0.0.1:{port}")
        self.said("fetch", link, "-o", "whole", "--json", "--no-agent")
        unfinished_bytes = int(relay.sent * UNFINISHED_SHARE)  # later versions compress
        relay.hold_at(relay.sent + unfinished_bytes)
        self.said("fetch", link, "--store-only", "--detach", "--json", "--agent", "agent.sock")
        wait_until(lambda: list(self.kept.rglob("journal")), "the agent has written a journal")
        agent.stop()
        relay.reset()
        relay.hold_at(relay.sent + unfinished_bytes)
        fetcher = self.fetch(link, self.kept / contents.UNFINISHED, "--no-agent")
        wait_until(lambda: len(list(self.kept.rglob("journal"))) == 2, "the fetch has written a journal")
        fetcher.stop()
        seeder.stop()

    def keep_member(self):
        places, nodes = [], []
        for _ in range(2):
            places.append(reserved_address())
            nodes.append(self.start("node", "--gossip", places[-1], *(("--join", places[0]) if nodes else ())))
            self.assertEqual(nodes[-1].first_line(), places[-1])
        while len(list(self.kept.rglob("*.members"))) < 2:
            time.sleep(0.05)
        for node in nodes:
            node.stop()

    def keep_store_record(self):
        """What a tracker writes of a peer into a redis server."""
        port = free_port()
        server = subprocess.Popen(["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--save", ""],
                                  executable=shutil.which("redis-server") or "/usr/bin/redis-check-rdb",
                                  cwd=self.folder, stdout=subprocess.DEVNULL)
        self.addCleanup(lambda: (server.kill(), server.wait()))
        _, tracker = self.tracker("--store", f"redis://127.0.0.1:{port}/0")
        self.seed(self.sources / contents.SMALL, "--no-agent", "--tracker", tracker)

        def ask(*words):
            return subprocess.run(["redis-cli", "-p", str(port), *words], capture_output=True).stdout[:-1]

        while not (keys := ask("KEYS", "p2p:swarm:*")):
            time.sleep(0.05)
        (self.kept / "redis-key").write_bytes(keys)
        (self.kept / "redis-record").write_bytes(ask("HVALS", keys.decode()))

    def keep_blobs(self):
        """A second store, with a URL known by its digest, one known by its ETag, and a layer."""
        by_digest, by_etag, layer = (self.serve_url(self.sources / name) for name in contents.BLOBS)
        host, mirror = Host(self, "blobs"), reserved_address()
        host.store = self.kept / "blob-store"
        host.start_agent("--images", mirror, "--registry", f"registry.test=http://{layer.address}", "--hub", f"http://{layer.address}")
        self.assertEqual(http_get(mirror, f"/v2/team/app/blobs/sha256:{layer.sha256}?ns=registry.test")[0], 200)
        host.run("fetch", by_digest.url, "--sha256", by_digest.sha256, "--store-only")
        host.run("fetch", by_etag.url, "--store-only")
        host.agent.stop()

    @contextlib.contextmanager
    def seeded_again(self, name):
        seeder, link = self.seed(self.sources / name, "--chunk-size", "64KiB", "--no-agent")
        yield link
        seeder.stop()

    def keep_mount_cache(self):
        """One content whole, and the start of another."""
        host, at = Host(self, "mounts"), self.folder / "mounted"
        host.env["XDG_CACHE_HOME"] = str(self.kept / "cache")
        with self.seeded_again(contents.PINNED) as link:
            mount = host.mount(link, at)
            self.assert_same(self.sources / contents.PINNED, at)
            mount.stop()
        with self.seeded_again(contents.UNFINISHED) as link:
            mount = host.mount(link, at, "--on-demand")
            with open(at / contents.UNFINISHED, "rb", buffering=0) as file:
                file.read(contents.MOUNT_READ_BYTES)
            mount.stop()

    def keep_part(self):
        with self.seeded_again(contents.PINNED) as link:
            Host(self, "part").run("fetch", link, "--only", "notes.txt", "-o", self.kept / "part")

    def keep_name(self):
        """A publisher's keys and state after two releases, and a folder that followed both."""
        self.start_cluster()
        self.publisher.env["XDG_STATE_HOME"] = str(self.kept / "publisher-state")
        host = Host(self, "follower")
        for number, name in enumerate(contents.RELEASES, start=1):
            _, link = self.serve_name(self.sources / name)
            follower = host.follow(link, self.kept / "follower")
            wait_release(follower, number)
            follower.stop()
            self.seeder.stop()
        for key in self.folder.glob("publisher.key*"):
            shutil.copy(key, self.kept)
        with open(self.kept / "links", "a") as file:
            print("app", link, file=file)

    def keep_cluster(self):
        """A tracker's control state, and a drained agent with a replica, pins of two owners, a revoked grant and a valid one."""
        self.key_flags, address = ("--cluster-key", self.kept / "cluster.key"), reserved_address()
        self.tracker_flags = ("--tracker", address)
        self.env["XDG_STATE_HOME"] = str(self.folder / "tracker")
        tracker, _ = self.tracker(*self.key_flags, listen=address)
        host = Host(self, "holder")
        host.store = self.kept / "cluster-store"
        host.start_agent(*self.network_flags, "--replica-space", "1MiB", "--min-free", "0")
        Host(self, "ci").run("seed", self.sources / contents.SMALL, "--copies", 1, *self.network_flags)
        links = {"shop": host.run("publish", "shop", self.sources / contents.RELEASES[0], "--key", "publisher.key").first_line()}
        host.run("pin", contents.RELEASES[0])
        # Without --for, since the tests must not expire.
        links["revoked-grant"], links["valid-grant"] = (host.run("grant", name).first_line() for name in (contents.RELEASES[0], contents.SMALL))
        host.run("grant", "--revoke", links["revoked-grant"])
        force = ("--force",) if is_since(COMMIT, "7a118de") else ()  # the pins are the only copies
        host.start("drain", "--timeout", "1s", *force).wait()  # no other host can take the replica
        self.assertTrue(host.run("status", "--json").json_lines()[0]["replicas"]["draining"])
        host.agent.stop()
        tracker.stop()
        shutil.copytree(self.folder / "tracker/p2p/trackers" / address.replace(":", "-"), self.kept / "tracker-state")
        with open(self.kept / "links", "a") as file:
            file.writelines(f"{name} {link}\n" for name, link in links.items())

    def keep_hub_commit(self):
        """A store with a public commit of a hub, and its file list."""
        hub = Hub({path.name: path.read_bytes() for path in files_in(self.sources / contents.RELEASES[0])})
        self.addCleanup(hub.close)

        def respond_as_proxy(request):
            request.decoded = request.decoded.removeprefix(contents.HUB)
            Hub.respond(hub, request)

        hub.respond = respond_as_proxy
        host = Host(self, "models")
        host.env |= {"HF_ENDPOINT": contents.HUB, "http_proxy": hub.url}
        host.store = self.kept / "hub-store"
        host.start_agent().run("fetch", "hf://org/model", "--store-only", "--pin")
        host.agent.stop()
        with open(self.kept / "links", "a") as file:
            print("model", f"hf://org/model@{hub.commit}", file=file)

    def keep_operators(self):
        """The keys and the invite of `init`, and a request that a user has signed. That user gets the grant records of keep_cluster()."""
        first, address, kept = Host(self, "first"), reserved_address(), self.kept / "operators"
        config = first.folder / "config/p2p"
        config.mkdir(parents=True)
        (config / "tracker.toml").write_text(f'[tracker]\nlisten = "{address}"\n')
        first.env = {"XDG_CONFIG_HOME": str(config.parent), "XDG_STATE_HOME": str(first.folder / "state")}
        invite = first.run("init", "--json").json_lines()[0]["invite"]
        if invite.startswith("p2p-invite://v2/"):  # it would expire
            invite = first.run("init", "--for", "never", "--json").json_lines()[0]["invite"]
        tracker = first.start("tracker", "--config", config / "tracker.toml")
        tracker.first_line()
        flags = ("--tracker", address, "--cluster-key", config / "cluster.key")
        holder, user = Host(self, "worker").start_agent(*flags, "--replica-space", "1MiB", "--min-free", "0"), Host(self, "user")
        user.run("seed", self.sources / contents.SMALL, "--copies", 1, *flags)
        holder.agent.stop()
        tracker.stop()
        shutil.copytree(first.folder / "state/p2p/trackers" / address.replace(":", "-"), kept / "tracker-state")
        for name in ("cluster.key", "operator.key"):
            shutil.copy(config / name, kept)
        shutil.copytree(self.folder / "holder/state/p2p/grants", self.kept / "user-state/p2p/grants")
        shutil.copy(user.folder / "state/p2p/request.key", self.kept / "user-state/p2p")
        with open(self.kept / "links", "a") as file:
            print("invite", invite, file=file)
        return first

    def keep_expiring_invite(self, first):
        (self.kept / "operators/expiring-invite").write_text(first.run("init", "--for", "1h", "--json").json_lines()[0]["invite"])

    def keep_suspects(self):
        """A user's list, after `verify` has found one corrupt file."""
        host, copy = Host(self, "verifier"), self.folder / "corrupt"
        with self.seeded_again(contents.SMALL) as link:
            host.run("fetch", link, "-o", copy)
            flip_bytes(copy, [0])
            self.assertEqual(host.start("verify", link, copy).wait(), CORRUPT)
        shutil.copy(host.folder / "state/p2p/suspects", self.kept)

    def keep_unsigned_proofs(self):
        """Two files of the entry of a `--copy none` target. Its record is left out, since that has the target's path."""
        host, origin = Host(self, "only-copy").start_agent(), self.serve_url(self.sources / contents.BY_DIGEST)
        host.run("fetch", origin.url, "--sha256", origin.sha256, "--copy", "none", "-o", host.folder / "got")
        host.agent.stop()

        entry, = (host.store / "contents").iterdir()
        kept = self.kept / "unsigned" / entry.name
        kept.mkdir(parents=True)
        for name in ("manifest", "proofs"):
            shutil.copy(entry / name, kept)

    def keep_private_layer(self):
        """A store with a layer that needs a login, and its record of --serve-private."""
        registry, layer = Upstream(), (self.sources / contents.LAYER).read_bytes()
        self.addCleanup(registry.close)
        path = f"/v2/app/blobs/sha256:{sha256(layer)}"
        registry.resources[path], registry.quirk = ({}, layer), demand_login

        host, mirror = Host(self, "private"), reserved_address()
        host.store = self.kept / "private-store"
        host.start_agent("--images", mirror, "--registry", f"r.test={registry.url}", "--hub", registry.url, *OPT_IN, *self.key_flags)
        self.assertEqual(request(mirror, f"{path}?ns=r.test", **LOGIN).body, layer)
        wait_until(lambda: sha256(layer) in saved_names(host), "the record is saved")
        wait_until(lambda: [entry["state"] for entry in host.listed().values()] == ["complete"], "the layer is stored")
        host.agent.stop()

    def fetch_image(self, name):
        """Returns a host whose store NAME-store has one image under all its tags, and the image's digest."""
        registry, layout = Registry(), Layout()
        self.addCleanup(registry.close)
        manifest = layout.image([(self.sources / contents.SMALL).read_bytes()])
        for part in layout.parts(manifest):
            registry.put("app", part["mediaType"], layout.blobs[part["digest"]])

        host = Host(self, name)
        host.store = self.kept / f"{name}-store"
        host.start_agent("--images", reserved_address(), "--registry", f"r.test={registry.url}", "--hub", registry.url)
        for image in contents.IMAGES:
            registry.put("app", manifest["mediaType"], layout.blobs[manifest["digest"]], image.split(":")[1])
            host.run("images", "fetch", image)
        return host, manifest["digest"]

    def keep_image_pins(self):
        """A store with an image that is pinned under two tags."""
        host, _ = self.fetch_image("image")
        for image in contents.IMAGES:
            host.run("pin", image)
        host.agent.stop()

    def keep_file_cuts(self):
        """A store with a folder that is cut at file borders."""
        seeder, link = self.seed(self.sources / contents.RELEASES[0], "--chunking", "files", "--chunk-size", "64KiB", "--no-agent")
        host = Host(self, "cuts")
        host.store = self.kept / "cuts-store"
        host.start_agent().run("fetch", link, "--store-only", "--pin")
        host.agent.stop()
        seeder.stop()
        with open(self.kept / "links", "a") as file:
            print("cuts", link, file=file)

    def keep_listing(self):
        """The listing that an agent saves for a mounted bucket."""
        bucket, host = contents.Bucket(), Host(self, "bucket")
        self.addCleanup(bucket.close)
        host.env |= bucket.env
        host.start_agent().mount(contents.PREFIX, self.folder / "mounted-bucket", "--on-demand").stop()
        host.agent.stop()
        shutil.copytree(host.store / "listings", self.kept / "listings")

    def keep_updated_copy(self):
        """A store whose agent serves the target of an update, that target, and the user's hash record of it."""
        host, copy = Host(self, "updater"), self.kept / "updated"
        host.store, host.env["XDG_STATE_HOME"] = self.kept / "update-store", str(self.kept / "update-state")
        shutil.copytree(self.sources / contents.DATASETS[0], copy)
        time.sleep(2.5)  # the hashes of younger files are not kept

        seeder, link = self.seed(self.sources / contents.DATASETS[1], "--chunk-size", "64KiB", "--no-agent")
        host.start_agent().run("fetch", link, "-o", copy, "--update", "--delete")
        wait_until(lambda: any("updated_copy" in path.read_text() for path in host.store.rglob("holding")), "the agent serves the copy")
        host.agent.stop()
        seeder.stop()
        with open(self.kept / "links", "a") as file:
            print(contents.DATASETS[1], link, file=file)

    def assert_has_keys(self, store, *keys):
        entries = "".join(path.read_text() for path in store.glob("contents/*/holding"))
        for key in keys:
            self.assertIn(f'"{key}":', entries)

    def keep_project(self):
        """A store with a folder that has private entries and excludes."""
        seeder, link = self.seed(self.sources / contents.PROJECT, *contents.PROJECT_FLAGS, "--no-agent")
        host = Host(self, "project")
        host.store = self.kept / "project-store"
        host.start_agent().run("fetch", link, "--store-only", "--pin")
        host.agent.stop()
        seeder.stop()
        with open(self.kept / "links", "a") as file:
            print(contents.PROJECT, link, file=file)

    def keep_seeded_project(self):
        """The same folder, and the store of an agent that seeds it in place."""
        host, path = Host(self, "seeding"), self.kept / "seeded" / contents.PROJECT
        host.store = self.kept / "seeding-store"
        shutil.copytree(self.sources / contents.PROJECT, path)
        time.sleep(2.5)  # the hashes of younger files are not kept

        link = host.start_agent().run("seed", path, *contents.PROJECT_FLAGS).first_line()
        host.agent.stop()
        self.assert_has_keys(host.store, "private", "records_excludes")
        with open(self.kept / "links", "a") as file:
            print("seeded", link, file=file)

    def keep_leftover(self):
        """A store with the chunks that an on-demand mount has read, and with a selection of another content."""
        host, at = Host(self, "leftover"), self.folder / "mounted-by-agent"
        host.store = self.kept / "leftover-store"
        host.start_agent()
        with self.seeded_again(contents.UNFINISHED) as link:
            mount = host.mount(link, at, "--on-demand")
            with open(at / contents.UNFINISHED, "rb", buffering=0) as file:
                file.read(contents.MOUNT_READ_BYTES)
            mount.stop()
        with self.seeded_again(contents.DATASETS[0]) as link:
            host.run("fetch", link, "--only", "a-kept", "--store-only")
        host.agent.stop()
        self.assert_has_keys(host.store, "leftover")

    def keep_running_image(self):
        """A store with an image that a pod runs, and a content that nothing keeps."""
        host, digest = self.fetch_image("running")
        with self.seeded_again(contents.PINNED) as link:
            host.run("fetch", link, "--store-only")
        self.assertEqual(Nodes.send(host, [{"name": contents.IMAGES[0], "digest": digest}])["event"], "done")
        wait_until(lambda: sum("runs_until" in path.read_text() for path in host.store.glob("contents/*/holding")) == 3, "its blobs are marked")
        host.agent.stop()

    def keep_copy_frames(self):
        """The frames that `cp` sends to a remote source. Those for a receiver have the source's real path."""
        programs = self.folder / "bin"
        programs.mkdir()
        # Stdin and stdout are one socket. Without cat, p2p would make it non-blocking for tee too.
        scripts = {"rsh": f'cd {self.sources}; shift; HOME=$PWD XDG_CACHE_HOME=$PWD PATH={programs}:$PATH exec "$@"',
                   "p2p": f'exec {BINARY} "$@" < <(tee -a {self.kept}/cp-frames 2>/dev/null) > >(cat)'}
        for name, script in scripts.items():
            (programs / name).write_text(f"#!/bin/bash\n{script}\n")
            (programs / name).chmod(0o755)
        Host(self, "copier").run("cp", f"localhost:{contents.PINNED}", "copied", "--exclude", "tool", "--rsh", programs / "rsh")


if __name__ == "__main__":
    import unittest

    outcome = unittest.TextTestRunner().run(Maker())
    sys.exit(not outcome.wasSuccessful())
