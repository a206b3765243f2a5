"""`p2p images setup` against a real dockerd, in namespaces where docker.io is reachable only through an agent."""

import ctypes
import json
import os
import pathlib
import shutil
import signal
import subprocess
import unittest

from tests.e2e.images.images_setup_test import make_image
from tests.e2e.images.mirror_test import Scenario
from tests.kit.harness import Process
from tests.kit.upstream import MANIFEST
from tests.kit.waiting import DEADLINE, wait_until

CLONE_NEWNS, CLONE_NEWNET = 0x00020000, 0x40000000
SOCKET = "/run/docker.sock"


def setUpModule():
    if not all(map(shutil.which, ("dockerd", "curl"))):
        raise unittest.SkipTest("not installed: dockerd")
    if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        raise unittest.SkipTest("mount and network namespaces need root")
    subprocess.run(["sh", "-ec", "mount --make-rprivate /; ip link set lo up; mount -t tmpfs none /run"], check=True)
    if subprocess.run(["sh", "-ec", """for folder in etc opt; do
                mkdir /run/$folder.upper /run/$folder.work
                mount -t overlay none -o lowerdir=/$folder,upperdir=/run/$folder.upper,workdir=/run/$folder.work /$folder
            done
            mkdir -p /etc/docker; mount -t tmpfs none /etc/docker"""], capture_output=True).returncode:
        raise unittest.SkipTest("cannot mount overlays on /etc and /opt")


class Docker(Scenario):
    def api(self, path, body=None):
        post = () if body is None else ("--data-binary", "@-")
        return subprocess.run(["curl", "-s", "--noproxy", "*", "--unix-socket", SOCKET, *post, f"http://localhost{path}"],
                              input=body, capture_output=True, timeout=DEADLINE).stdout.decode()

    def start_dockerd(self):
        flags = ("--bridge=none", "--iptables=false", "--ip-forward=false", "--storage-driver=vfs", f"--data-root={self.folder}/docker")
        self.dockerd = Process(flags, {"PATH": os.environ["PATH"]}, self.folder, shutil.which("dockerd"), "dockerd")
        self.addCleanup(self.dockerd.close)
        self.addCleanup(self.dockerd.stop)
        self.dockerd.wait_line(self.dockerd.err, lambda line: "API listen on" in line)

    def set_up(self, *flags):
        """Also does what the command advises. Returns the output."""
        said = "\n".join(filter(None, self.publisher.run("images", "setup", "--docker", "--registry", "docker.io", *flags).out))
        self.assertIn("run: systemctl reload docker", said)
        self.dockerd.process.send_signal(signal.SIGHUP)
        return said

    def wait_mirrors(self, *hosts):
        wanted = [f"http://{host.mirror}/" for host in hosts]
        wait_until(lambda: (json.loads(self.api("/info"))["RegistryConfig"]["Mirrors"] or []) == wanted, f"dockerd has the mirrors {wanted}")

    def push(self):
        make_image(self.folder / "image")
        for path in (self.folder / "image/blobs/sha256").iterdir():
            self.upstream.resources[f"/v2/library/app/blobs/sha256:{path.name}"] = ({}, path.read_bytes())
        digest = json.loads((self.folder / "image/index.json").read_text())["manifests"][0]["digest"]
        for name in ("v1", digest):
            self.upstream.resources[f"/v2/library/app/manifests/{name}"] = (
                {"Content-Type": MANIFEST, "Docker-Content-Digest": digest}, self.upstream.resources[f"/v2/library/app/blobs/{digest}"][1])

    def pulls(self):
        return "errorDetail" not in (said := self.api("/images/create?fromImage=app&tag=v1", b"")) and "Status: " in said

    def test_dockerd_follows_setup_a_changed_mirror_and_undo(self):
        self.push()
        first, second = (self.agent(name, "--registry", f"docker.io={self.upstream.url}") for name in "ab")
        self.start_dockerd()
        for host in (first, second):
            self.assertIn("BuildKit", self.set_up("--mirror", host.mirror))
            self.wait_mirrors(host)
            self.assertTrue(self.pulls())
            self.assertGreater(self.metric(host, "p2p_images_requests_total"), 0)
        self.set_up("--undo")
        self.wait_mirrors()
        self.assertFalse(self.pulls())
        self.assertEqual(json.loads(pathlib.Path("/etc/docker/daemon.json").read_text()), {"registry-mirrors": []})
        self.set_up("--mirror", first.mirror)
        self.wait_mirrors(first)
