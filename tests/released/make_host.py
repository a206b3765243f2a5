#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../env.sh" unshare --map-root-user --mount --net --uts python3 -B "$0" "$@"'
"""Makes an archive of the deployments, pins and interrupted transfers that a released p2p leaves on a host.

    make_host.py BINARY COMMIT     writes hosts/COMMIT.tar.xz beside this script; COMMIT must be in releases.txt

Pins name their folder, so the script works in an empty /srv of its own mount namespace.
"""

import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import time
import unittest

HERE = pathlib.Path(__file__).resolve().parent
os.environ["P2P_BINARY"] = str(pathlib.Path(sys.argv[1]).resolve())

from tests.kit.checkout import ROOT  # noqa: E402
from tests.kit.harness import BINARY, INTERRUPTED, OK  # noqa: E402
from tests.kit.hosts import CHUNK, Host, Hosts, files_in, wait_release  # noqa: E402
from tests.kit.releases import is_since  # noqa: E402
from tests.kit.waiting import wait_until  # noqa: E402
from tests.released import contents  # noqa: E402

COMMIT = sys.argv[2]
KEPT = pathlib.Path(contents.HOST_ROOT)


class Maker(Hosts):
    def setUp(self):
        super().setUp()
        self.env["PATH"] = f"{pathlib.Path(BINARY).parent}:{self.env['PATH']}"
        self.sources = KEPT / "sources"
        contents.make_for_hosts(self.sources)
        time.sleep(2.5)  # the times of younger files are not kept

        self.script = self.folder / "release.sh"
        self.script.write_bytes(subprocess.check_output(["git", "-C", ROOT, "show", f"{COMMIT}:tools/deploy/release.sh"]))
        self.start_cluster(key=True)
        self.open_cluster = ("--tracker", self.tracker()[1])
        shutil.copy(self.folder / "cluster.key", KEPT)
        self.links = {name: self.seed(self.sources / name, "--no-agent")[1] for name in contents.BUILDS[:3]}

    def runTest(self):
        self.keep_scripted()
        self.keep_linked()
        self.keep_pending()
        if is_since(COMMIT, "95243c0"):
            self.keep_name()
            self.keep_rollout()
        if is_since(COMMIT, "724bd89"):
            self.keep_replicas()
            self.keep_update()
        if is_since(COMMIT, "e5ca2ea"):
            self.keep_copy()
        if is_since(COMMIT, "db85a9e"):
            self.keep_shared()
        if is_since(COMMIT, "7a118de"):
            self.keep_rendered()
            self.keep_pending_rollback()
            self.keep_selection()
            self.keep_root_only()

        shutil.rmtree(self.sources)
        (KEPT / "links").write_text("".join(f"{name} {link}\n" for name, link in self.links.items()))
        for path in files_in(KEPT):
            data = os.fsencode(os.readlink(path)) if path.is_symlink() else path.read_bytes()
            for local in (self.folder, ROOT, BINARY):
                self.assertNotIn(os.fsencode(local), data, f"{path} contains a path of this machine")
        with tarfile.open(HERE / f"hosts/{COMMIT}.tar.xz", "w:xz", format=tarfile.PAX_FORMAT, preset=9) as archive:
            archive.add(KEPT, ".", filter=self.with_exact_time)

    @staticmethod
    def with_exact_time(member):
        """tarfile would round it to a float, and a hook's original is valid only with its time to the nanosecond."""
        member.pax_headers["mtime"] = "%d.%09d" % divmod((KEPT / member.name).lstat().st_mtime_ns, 10**9)
        return member

    def host(self, name):
        host = Host(self, name)
        host.store = KEPT / f"{name}-store"
        del host.env["P2P_LISTEN"]  # 1cb07e5 takes it as a request to work without the agent
        return host

    def start_release(self, host, folder, build, *flags, by_script=False):
        """Versions without `deploy` have only the script."""
        arguments = (KEPT / folder, "release", self.links[build], *flags)
        if by_script or not is_since(COMMIT, "724bd89"):
            return host.start("-c", f'cd {KEPT} && exec sh {self.script} "$@"', "sh", *arguments, binary="/bin/sh")
        return self.start_deploy(host, *arguments)

    @staticmethod
    def start_deploy(host, *arguments, umask="022"):
        return host.start("-c", f'cd {KEPT} && umask {umask} && exec p2p deploy "$@"', "sh", *arguments, binary="/bin/sh")

    def release(self, *arguments, **options):
        process = self.start_release(*arguments, **options)
        self.assertEqual(process.wait(), OK, process.error_text())

    def keep_scripted(self):
        """Three releases by release.sh, and their pins in the store of an agent with a cluster key."""
        host = self.host("scripted").start_agent(*self.network_flags)
        for build in contents.BUILDS[:3]:
            self.release(host, "scripted", build, "--then", contents.RESTART.format("scripted"), by_script=True)
        self.assertEqual([entry["pinned"] for entry in host.listed().values()], [True] * 3)

        # Its link has no secret of its own, so the store has the cluster key.
        seeder, link = self.seed(self.sources / contents.OLD_DATA, "--no-agent", *self.network_flags)
        host.run("fetch", link, "--store-only")
        seeder.stop()
        host.agent.stop()

    def keep_linked(self):
        """Two releases without an agent, in which a hook has replaced a published file by a symlink."""
        host = self.host("linked")
        for build in contents.BUILDS[:2]:
            self.release(host, "linked", build, "--then", contents.LINK_SETTINGS.format("linked"))
            (KEPT / "linked/current/log/app.log").write_text(f"{build} ran")
        (KEPT / "linked/settings").write_text("production")

    def keep_pending(self):
        """A second release whose --then has failed."""
        host = self.host("pending")
        self.release(host, "pending", contents.BUILDS[0])
        self.assertNotEqual(self.start_release(host, "pending", contents.BUILDS[1], "--then", "false").wait(), OK)

    def keep_shared(self):
        """Two releases with shared paths and a migration, and a third whose host died in --before."""
        host = self.host("sharing").start_agent()
        for build in contents.BUILDS[:2]:
            self.release(host, "sharing", build, *contents.SHARED, "--before", contents.MIGRATE)
        (KEPT / "sharing/current/log/app.log").write_text("served")
        (KEPT / "sharing/current/config/.env").write_text("production")

        dying = self.start_release(host, "sharing", contents.BUILDS[2], *contents.SHARED, "--before", "touch half-done; kill -KILL $PPID")
        self.assertEqual(dying.wait(), -signal.SIGKILL)
        self.assertTrue(list(KEPT.glob("sharing/releases/.*.before-started")))
        host.agent.stop()

    def render(self, folder):
        """Deploys two releases with a shared path, and a --then that edits a published file. Returns the host."""
        host = self.host(folder)
        for build in contents.BUILDS[:2]:
            self.release(host, folder, build, "--shared", "log", "--then", contents.RENDER.format(folder))
        (KEPT / folder / "current/log/app.log").write_text("served")
        return host

    def keep_rendered(self):
        """Two releases with their path records, the originals of the edited file, and their lists of shared paths."""
        self.render("rendered")
        for pattern in (".records/*.paths", "releases/.*.originals", ".records/*.shared"):
            self.assertEqual(len(list((KEPT / "rendered").glob(pattern))), 2, pattern)

    def keep_pending_rollback(self):
        """The same after a rollback whose --then has edited the file, and then failed."""
        host, folder = self.render("reverting"), KEPT / "reverting"
        (folder / "broken").touch()
        rollback = self.start_deploy(host, folder, "rollback", self.links[contents.BUILDS[1]], "--then", contents.RENDER.format(folder.name))
        self.assertNotEqual(rollback.wait(), OK)
        (folder / "broken").unlink()
        self.assertTrue((folder / ".then-rollback").exists())

    def keep_selection(self):
        """A release that lacks a file because of --except."""
        self.release(self.host("selected"), "selected", contents.BUILDS[0], "--except", "server")

    def keep_root_only(self):
        """A release that only root can read, because of its umask."""
        process = self.start_deploy(self.host("closed"), KEPT / "closed", "release", self.links[contents.BUILDS[0]], umask="027")
        self.assertEqual(process.wait(), OK, process.error_text())
        self.assertTrue(list(KEPT.glob("closed/releases/.*.root-only")))

    def keep_name(self):
        """The stores of a publisher and a follower after two releases, and the follower's folder, which has the hook of keep_linked()."""
        publisher, follower = (self.host(name).start_agent(*self.open_cluster) for name in ("publishing", "following"))
        publisher.env["XDG_STATE_HOME"] = str(KEPT / "publisher-state")
        publisher.run("keygen", "--publisher", "-o", KEPT / "publisher.key")

        for number, build in enumerate(contents.BUILDS[:2], start=1):
            job = publisher.run("publish", "app", self.sources / build, "--key", KEPT / "publisher.key", *self.open_cluster)
            self.links["app"] = job.first_line()
            process = follower.follow(self.links["app"], KEPT / "following", "--then", contents.LINK_SETTINGS.format(KEPT / "following"))
            wait_release(process, number)
            wait_until(lambda: not (KEPT / "following/.then-pending").exists(), "the hook has run")
            process.stop()
        (KEPT / "following/settings").write_text("production")

        self.assertEqual([entry["pinned"] for entry in follower.listed().values()], [True] * 2)
        for host in (publisher, follower):
            host.agent.stop()

    def keep_rollout(self):
        """Two followers after a release with a canary stage. The canary is then stopped while it runs --then for the next one."""
        publisher, started = self.host("staging"), self.folder / "hook-started"
        publisher.run("keygen", "--publisher", "-o", "staging.key")

        def publish(number, *flags):
            build = self.sources / contents.BUILDS[number - 1]
            return publisher.start("publish", "app", build, "--key", "staging.key", *flags, *self.open_cluster).first_line()

        link = self.links["staged"] = publish(1)
        hook = f"test $(cat {KEPT}/canary/current/version) != 3 || {{ touch {started}; sleep 10; false; }}"
        canary = self.host("canary").follow(link, KEPT / "canary", "--zone", "canary", "--then", hook)
        other = self.host("fleet").follow(link, KEPT / "fleet", "--zone", "fleet")
        stage = ("--canary", "canary", "--bake-time", 1)
        for number in (1, 2):
            for follower in (canary, other):
                wait_release(follower, number)
            if number == 2:
                other.stop()
            publish(number + 1, *stage)

        wait_until(started.exists, "the hook runs", canary)
        canary.stop()
        self.assertTrue((KEPT / "canary/.then-pending").exists())

    def keep_replicas(self):
        """A store with the replicas of two releases of `shop`, and one that the operator has requested."""
        holder = self.host("holding").start_agent(*self.network_flags, "--replica-space", "8MiB", "--min-free", "0")
        job = self.host("job")
        job.env["XDG_STATE_HOME"] = str(KEPT / "publisher-state")
        for build in contents.BUILDS[:2]:
            job.run("publish", "shop", self.sources / build, "--key", KEPT / "publisher.key", "--copies", 1, *self.network_flags)
        job.run("seed", self.sources / contents.OLD_DATA, "--copies", 1, *self.network_flags)
        holder.agent.stop()

    def keep_update(self):
        """An update that is interrupted while its only peer has just the file b-changed."""
        host, target, source = self.host("updating"), KEPT / "updating", self.sources / contents.NEW_DATA
        host.env["XDG_STATE_HOME"] = str(KEPT / "update-state")
        shutil.copytree(self.sources / contents.OLD_DATA, target)
        time.sleep(2.5)  # as in setUp()

        seeder, link = self.seed(source, "--chunk-size", CHUNK, "--no-agent", *self.open_cluster)
        peer = self.fetch(link, self.folder / "part", "--only", "b-changed", "--linger", "60s", "--no-agent")
        peer.wait_line(peer.out, lambda line: '"done"' in line)
        seeder.stop()

        update = host.start("fetch", link, "-o", target, "--update", "--delete")
        inner = (source / "b-changed").read_bytes()[CHUNK:-CHUNK]  # the outer chunks are shared with other files
        wait_until(lambda: list(target.rglob("journal")) and any(inner in path.read_bytes() for path in files_in(target)), "it is staged", update)
        self.assertEqual(update.stop(signal.SIGINT), INTERRUPTED)
        peer.stop()

    def keep_copy(self):
        """A `cp` over a slow network, which is interrupted after its first journal."""
        target, rsh = KEPT / "copying", self.folder / "rsh"
        rsh.write_text(contents.RSH)
        rsh.chmod(0o755)
        target.mkdir()

        subprocess.run("ip link set lo mtu 1500 && tc qdisc add dev lo root tbf rate 100kbit burst 4k latency 10s", shell=True, check=True)
        copy = self.host("copying").start("cp", self.sources / contents.MODEL, f"localhost:{target}", "--rsh", rsh)
        wait_until(lambda: list(target.rglob("journal")), "the host has written a journal", copy)
        self.assertEqual(copy.stop(signal.SIGINT), INTERRUPTED)
        subprocess.run("tc qdisc del dev lo root", shell=True, check=True)
        self.assertEqual([path.name for path in target.iterdir()], [f".{contents.MODEL}.p2p-partial"])


if __name__ == "__main__":
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "none", KEPT], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    socket.sethostname("host")
    sys.exit(not unittest.TextTestRunner().run(Maker()).wasSuccessful())
