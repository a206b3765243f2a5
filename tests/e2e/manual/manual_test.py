"""Runs the manual's transcripts, with one scenario for each page. P2P_REWRITE_MANUAL=1 writes changed output into the pages."""

import hashlib
import re
import shutil
import unittest

from tests.e2e.support.transcripts import BLOCK, PAGES, PROMPT, Scenario, masked, scenario_of, steps_of
from tests.kit.checkout import ROOT
from tests.kit.harness import EXISTS, FAILED, MALFORMED, UNREACHABLE, USAGE
from tests.kit.hosts import MIB, needs_fuse
from tests.kit.saved_images import docker_files, tar
from tests.kit.waiting import wait_until

ROLLOUT_FAILED = 10
CLUSTER = "--tracker tracker.example:7000 --cluster-key cluster.key"

# The mocks listen on the loopback interface of a host, so they run there. Each prints its URL.
MOCKS = """
import pathlib, signal, sys
from tests.kit.object_stores import S3, Hub, Storage
from tests.kit.upstream import Upstream
files = {str(path.relative_to("/srv/origin")): path.read_bytes() for path in pathlib.Path("/srv/origin").rglob("*") if path.is_file()}
bucket, registry = S3({"model/" + name: data for name, data in files.items()}), Upstream()
bucket.is_public = True
registry.push()
registry.upload(files)  # it is also the hub behind the mirror
print(bucket.url, Hub(files).url, Storage(files).url, registry.url, flush=True)
signal.pause()
"""

CONTAINERD = """version = 2
root = "{folder}/root"
state = "{folder}/state"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
[grpc]
address = "{folder}/socket"
"""

NOTES = """#!/usr/bin/python3
import os, sqlite3, sys
os.chdir(os.path.dirname(__file__))
print("VERSION", *sys.argv[1:], file=open("log/notes.log", "a"), flush=True)
with sqlite3.connect(open(".env").read().strip().partition("=")[2]) as db:
    if sys.argv[1] == "migrate":
        db.execute("create table if not exists notes (text)")
        print("migrated the database to VERSION")
    elif sys.argv[1] == "add":
        db.execute("insert into notes values (?)", sys.argv[2:])
    else:
        print("notes VERSION:", *(text for text, in db.execute("select text from notes")))
"""


def link_in(output):
    return re.search(r"p2p(-\w+)?://\S+", output)[0]


class Pages(unittest.TestCase):
    def test_every_page_with_a_transcript_has_a_scenario(self):
        scenarios = [name for group in Examples.__subclasses__() for name in unittest.defaultTestLoader.getTestCaseNames(group)]
        self.assertCountEqual([scenario_of(page) for page in PAGES if steps_of(page.read_text())], scenarios)

    def test_other_blocks_show_no_output(self):
        for page in PAGES:
            for kind, text in BLOCK.findall(page.read_text()):
                if kind != "console" and PROMPT.search(text):
                    self.assertEqual(PROMPT.sub("", text), "", f"{page.name}: mark the block as `console`, so that it is run")

    def test_only_ids_times_and_rates_may_differ(self):
        line = "fetched model (0123abcd): 4.00 MiB in 0.1 s (40 MB/s) from 1 peer"
        self.assertEqual(masked(line), masked("fetched model (ffee0011): 4.00 MiB in 1 min 2 s (67.6 kB/s) from 1 peer"))
        for old, new in (("fetched", "copied"), ("4.00", "4.01"), ("1 peer", "2 peer")):
            self.assertNotEqual(masked(line), masked(line.replace(old, new)))


class Examples(Scenario):
    def model(self, host="here", path="model"):
        folder = self.path(host, path)
        for name in ("model-1.bin", "model-2.bin"):
            self.random_file(folder / name, 2 * MIB)
        (folder / "config.json").write_text('{"version": 1}\n')
        return folder

    def build(self, host, path, healthy=True):
        folder = self.path(host, path)
        self.random_file(folder / "server", MIB)
        (folder / "restart").write_text(f"#!/bin/sh\nexit {int(not healthy)}\n")
        (folder / "restart").chmod(0o755)
        return folder

    def provide(self, path):
        """Seeds the LINK of a transcript that shows no seeder."""
        self.values["LINK"] = link_in(self.daemon("here", f"p2p seed {path}", "seeding"))

    def cluster(self, *hosts, flags=""):
        self.shell("tracker", "p2p keygen -o cluster.key")
        self.daemon("tracker", "p2p tracker --listen 0.0.0.0:7000 --cluster-key cluster.key", ":7000")
        self.tracker_process = self.last_daemon
        for host in hosts:
            self.give_key(host)
            self.daemon(host, f"p2p agent {CLUSTER} --store /srv/store --max-size 200GiB {flags}", "started an agent")
        if hosts:
            self.wait_for_agents(*hosts)

    def give_key(self, host):
        shutil.copy(self.path("tracker", "cluster.key"), self.path(host, "cluster.key"))

    def wait_for_agents(self, *hosts):
        wait_until(lambda: self.shell(hosts[0], "p2p hosts || true").count(" up ") == len(hosts), "all agents are listed")

    def origins(self):
        """Serves a model from a bucket, a hub and a web server, and an image from a registry."""
        source = self.model(path="/srv/origin")
        shutil.copytree(ROOT / "tests/kit", self.path("here", "mocks/tests/kit"))  # the host's mounts may hide the checkout
        self.path("here", "mocks/tests/__init__.py").touch()
        self.path("here", "mocks/main.py").write_text(MOCKS)
        bucket, hub, self.web, self.registry = self.daemon("here", "python3 mocks/main.py", "^http").split()
        self.env |= {"AWS_ENDPOINT_URL": bucket, "AWS_REGION": "eu-west-1", "AWS_EC2_METADATA_DISABLED": "true", "HF_ENDPOINT": hub}
        return source

    def fetch_step(self, source, host, target):
        self.step()
        self.assert_same(source, self.path(host, target))


class Files(Examples):
    def test_readme(self):
        source = self.model()
        self.boot("gpu1", "gpu2", "gpu3", "gpu4")
        self.fetch_step(source, "gpu4", "/srv/model")

    def test_cp(self):
        source = self.model()
        self.boot("gpu1", "gpu2", "gpu3", "gpu4")
        self.fetch_step(source, "gpu4", "/srv/model")
        (source / "config.json").write_text('{"version": 2}\n')
        self.fetch_step(source, "gpu4", "/srv/model")
        self.step(UNREACHABLE)

    def test_tasks(self):
        source = self.model()
        self.values["LINK"] = link_in(self.daemon_step("seeding"))
        self.fetch_step(source, "there", "model")
        self.fetch_step(source, "there", "/srv/data/model")
        for _ in ("verify", "inspect", "a part"):
            self.step()
        self.assertEqual(sorted(path.name for path in self.path("there", "part").iterdir()), ["config.json", "model-1.bin"])
        self.assertTrue(self.path("there", ".part.p2p-part").exists())
        self.fetch_step(source, "there", "part")
        self.step()

        self.last_daemon.stop()
        (source / "config.json").write_text('{"version": 2}\n')
        self.provide("model")
        self.fetch_step(source, "there", "model-v2")
        self.step()
        self.assertEqual(str(self.path("there", "current").readlink()), "model-v2")
        self.fetch_step(source, "there", "model")
        self.fetch_step(source, "there", "slow")

        for name in ("a.iso", "b.iso"):
            shutil.copy(self.random_file(f"images/{name}", MIB), self.path("here", name))
        self.shell("there", f"p2p fetch '{link_in(self.daemon_step('seeding'))}'")
        self.assert_same(self.folder / "images", self.path("there", "images"))
        self.values["LINK"] = link_in(self.daemon_step("seeding"))
        self.fetch_step(source, "other", "model")

    def test_folders(self):
        source = self.build("here", "app")
        self.random_file(source / ".git/index", 100)
        self.values["LINK"] = link_in(self.daemon_step("seeding"))
        self.shell("there", "p2p fetch LINK -o /srv/app && echo >/srv/app/old.log && sed -i s/0/1/ /srv/app/restart")
        shutil.rmtree(source / ".git")
        self.step()
        self.fetch_step(source, "there", "/srv/app")

        site, copy = self.path("here", "site"), self.path("there", "/srv/site")
        for folder, files in ((site, {".gitignore": ".env\n", ".env": "test", "index.html": "new", "db.conf": "none", "uploads/a": "test"}),
                              (copy, {".env": "live", "old.html": "old", "db.conf": "none", "uploads/b": "live"})):
            (folder / "uploads").mkdir(parents=True)
            for name, text in files.items():
                (folder / name).write_text(text)
        self.values["LINK"] = link_in(self.daemon_step("seeding"))
        self.step()
        self.assertEqual([(copy / name).read_text() for name in (".env", "uploads/b")], ["live", "live"])

        self.path("here", "build").mkdir()
        self.step(USAGE)

        self.last_daemon.stop()
        (site / "db.conf").write_text("password")
        (site / "db.conf").chmod(0o600)
        self.provide("site --gitignore --exclude /uploads")
        self.step(EXISTS)
        self.assertEqual((copy / "db.conf").read_text(), "none")
        self.step()
        self.assertEqual(((copy / "db.conf").read_text(), (copy / "db.conf").stat().st_mode & 0o777), ("password", 0o600))

    def test_deploy(self):
        for version, name in (("1.4", "LINK"), ("1.5", "NEXT-LINK")):
            build = self.path("here", f"notes-{version}")
            (build / "log").mkdir(parents=True)
            (build / ".env").write_text("DATABASE=db/notes.sqlite\n")
            (build / "manage.py").write_text(NOTES.replace("VERSION", version))
            (build / "manage.py").chmod(0o755)
            self.values[name] = link_in(self.daemon("here", f"p2p seed notes-{version}", "seeding"))

        for _ in ("release", "add a note", "next release", "status"):
            self.step()
        self.values["ID"] = self.path("web1", "/srv/notes/current").readlink().name
        self.step()
        self.assertEqual(self.step(), "notes 1.4: buy milk\n")
        self.assertEqual(self.path("web1", "/srv/notes/shared/log/notes.log").read_text().count("migrate"), 2)

    def test_downloads(self):
        source = self.origins() / "model-1.bin"
        self.values |= {"URL": f"{self.web}/model-1.bin", "HEX": hashlib.sha256(source.read_bytes()).hexdigest()}
        self.fetch_step(source, "here", "model-1.bin")
        self.fetch_step(source, "here", "/srv/data/model-1.bin")

    def test_object_stores(self):
        source = self.origins()
        self.fetch_step(source, "here", "/srv/model")
        self.step()
        self.shell("here", "rm /srv/model/model-2.bin && echo >/srv/model/old.bin")
        self.fetch_step(source, "here", "/srv/model")


class Clusters(Examples):
    def test_clusters(self):
        source = self.model("first")
        self.values["INVITE"] = link_in(self.step())
        settings = [text for kind, text in BLOCK.findall((ROOT / "docs/clusters.md").read_text()) if kind == "toml"]
        for service, lines in zip(("agent", "tracker"), settings):
            config = self.path("first", f".config/p2p/{service}.toml")
            config.write_text(config.read_text().replace(f"[{service}]\n", f"[{service}]\n{lines}"))
        self.daemon("first", "p2p tracker --config .config/p2p/tracker.toml", ":7000")
        self.step()
        for host in ("first", "other"):
            self.daemon(host, "p2p agent --config .config/p2p/agent.toml", "started an agent")
        self.wait_for_agents("first", "other")
        self.query_step()
        self.assertRegex(self.shell("first", "p2p images"), "mirror +127.0.0.1:7949")
        for url in ("localhost:7948/metrics", "localhost:9090/metrics", "localhost:9091/"):
            self.shell("first", f"curl -fsS {url}")

        self.values["LINK"] = link_in(self.shell("first", "p2p seed model --copies 2"))
        self.shell("other", "p2p fetch LINK")
        self.assert_same(source, self.path("other", "model"))

        source = self.model()
        self.step()
        self.daemon_step("tracking on")
        for host in ("here", "there"):
            self.give_key(host)
        self.values["LINK"] = link_in(self.daemon_step("seeding"))
        self.shell("there", "p2p fetch LINK", MALFORMED)
        self.fetch_step(source, "there", "model")

    def test_installation(self):
        self.shell("here", "mount -t tmpfs -o size=500G tmpfs /var/lib")
        self.daemon("here", "p2p agent --store /var/lib/p2p/store --max-size 200GiB", "started an agent")
        self.query_step()

    def test_agent(self):
        source = self.model()
        self.cluster("here")
        self.give_key("web1")
        self.values["LINK"] = link_in(self.shell("here", "p2p seed model"))
        self.daemon_step("started an agent")
        self.fetch_step(source, "web1", "/srv/model")
        self.shell("here", "p2p rm model")
        self.step()
        self.shell("web1", "p2p gc")
        self.query_step()
        self.query_step()
        # The pin has survived an eviction, and the agent serves the content without the seeder.
        self.shell("here", "p2p fetch LINK -o copy")
        self.assert_same(source, self.path("here", "copy"))

    def test_replicas(self):
        self.build("ci", "build")
        self.cluster("web1", "web2", "web3", flags="--replica-space 100GiB")
        self.give_key("ci")
        self.step()
        self.query_step()
        self.step()

    def test_names(self):
        self.cluster("ci")
        good = self.build("ci", "build-1")
        self.build("ci", "build-2", healthy=False)
        fixed = self.build("ci", "build-3")
        self.step()
        self.values["NAME-LINK"] = link_in(self.step())
        for host, zone in (("web1", "staging"), ("web2", "live"), ("web3", "live")):
            self.give_key(host)
            self.daemon(host, f"p2p agent {CLUSTER} --zone {zone}", "started an agent")
        follow = self.next_command()
        self.daemon_step("is current")
        for host in ("web2", "web3"):
            self.daemon(host, follow, "is current")
        wait_until(lambda: "3 current" in self.shell("ci", "p2p releases app"), "all hosts are healthy")
        self.step(ROLLOUT_FAILED)
        self.query_step()
        for host in ("web1", "web2", "web3"):
            self.assert_files(good, self.path(host, "/srv/app/current"))
        self.step()
        self.assert_files(fixed, self.path("web3", "/srv/app/current"))

    def test_images(self):
        self.origins()
        upstreams = f"--registry registry.example={self.registry} --hub {self.registry}"
        self.cluster("here", "web1", "web2", flags=f"--replica-space 1GiB --images 127.0.0.1:7949 {upstreams}")
        self.step()
        self.query_step()
        self.give_key("ci")
        self.path("ci", "app.tar").write_bytes(tar(docker_files([b"layer"])))
        self.step()
        self.step()

    def pull_with_containerd(self, node, mirror):
        """Downloads the image into a new containerd. Its layer is random data, so it is not unpacked."""
        folder = f"/srv/{node}"
        hosts = self.path("here", f"{folder}/certs.d/registry.example/hosts.toml")
        hosts.parent.mkdir(parents=True)
        hosts.write_text(f'server = "{self.registry}"\n[host."http://{mirror}"]\ncapabilities = ["pull", "resolve"]\n')
        self.path("here", f"{folder}/config.toml").write_text(CONTAINERD.format(folder=folder))

        self.daemon("here", f"containerd --config {folder}/config.toml", "successfully booted")
        self.shell("here", f"ctr --address {folder}/socket content fetch --hosts-dir {folder}/certs.d registry.example/app:v1")

    @unittest.skipUnless(shutil.which("containerd") and shutil.which("ctr"), "needs containerd")
    def test_kubernetes(self):
        self.origins()
        registry = f"--registry registry.example={self.registry}"
        self.cluster("here", flags=f"--images 127.0.0.1:7949 {registry}")
        # The first node's agent runs here too, since the registry listens on loopback.
        first = f"p2p agent {CLUSTER} --socket /run/first --store /srv/first --listen 0.0.0.0:7001 --images 127.0.0.1:7002 {registry}"
        self.daemon("here", first, "started an agent")
        self.pull_with_containerd("node-1", "127.0.0.1:7002")
        self.pull_with_containerd("node-2", "127.0.0.1:7949")
        self.query_step()

    def test_monitoring(self):
        self.cluster("web1", flags="--metrics 0.0.0.0:7948")
        self.query_step()

    def test_troubleshooting(self):
        self.cluster("web1")
        self.tracker_process.stop()
        self.query_step(FAILED)


@needs_fuse
class Mounts(Examples):
    def test_mount(self):
        self.model()
        self.provide("model")
        self.daemon_step("is mounted at")
        self.step()
        self.step()


if __name__ == "__main__":
    unittest.main()
