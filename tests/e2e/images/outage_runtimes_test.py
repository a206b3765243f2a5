"""Real runtimes whose mirror cannot reach the registry, in namespaces where docker.io is a mock."""

import json
import os
import pathlib
import shutil
import subprocess
import time

from tests.e2e.images import images_docker_test
from tests.e2e.images.images_setup_test import needs
from tests.e2e.images.import_runtimes_test import setUpModule  # noqa: F401
from tests.e2e.images.mirror_test import Scenario
from tests.kit.harness import Process, make_certificate
from tests.kit.upstream import Upstream, request
from tests.kit.waiting import DEADLINE, LONG_DEADLINE
from tools.lab.cluster import containerd

HUB = "registry-1.docker.io"
IMAGE = "docker.io/library/app:v1"
DOCKER_RETRIES = 50  # seconds for which Docker's classic store retries a layer's 502, at least


def drop(server, part="/"):
    """Closes the connection of each request whose path has `part`."""
    def quirk(handler):
        handler.close_connection = part in handler.path
        return handler.close_connection

    server.quirk = quirk


def stop(server):
    drop(server)  # on the connections that are open
    server.close()


class Outage:
    """`upstream` is the registry as the agent reaches it, and `direct` as the runtime does."""

    push = images_docker_test.Docker.push

    def setUp(self):
        super().setUp()
        pathlib.Path("/etc/hosts").write_text(f"127.0.0.1 localhost docker.io {HUB}\n")
        tls = (self.folder / "hub.crt", self.folder / "hub.key")
        make_certificate(*tls, f"DNS:{HUB},DNS:docker.io")
        self.runtime_env = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "SSL_CERT_FILE": str(tls[0])}
        self.direct = Upstream(tls, 443)
        self.addCleanup(self.direct.close)
        self.push()
        self.direct.resources = self.upstream.resources
        self.host = self.agent("a", "--registry", f"docker.io={self.upstream.url}")

    def start_daemon(self, program, *arguments):
        daemon = Process(arguments, self.runtime_env, self.folder, shutil.which(program), program)
        self.addCleanup(daemon.close)
        self.addCleanup(daemon.stop)
        return daemon

    def set_up(self, runtime):
        self.publisher.run("images", "setup", runtime, "--mirror", self.host.mirror, "--registry", "docker.io")
        self.addCleanup(self.publisher.run, "images", "setup", runtime, "--undo")

    def store_all_but_the_layer(self):
        def get(path):
            response = request(self.host.mirror, f"/v2/library/app/{path}?ns=docker.io")
            self.assertEqual(response.status, 200)
            return json.loads(response.body)

        get("blobs/" + get("manifests/v1")["config"]["digest"])

    def pull(self):
        done = subprocess.run(self.command, env=self.runtime_env, capture_output=True, text=True, timeout=LONG_DEADLINE)
        return done.returncode, done.stderr.strip()

    def assert_falls_back(self):
        before, began = self.metric(self.host, "p2p_images_requests_total"), time.monotonic()
        code, errors = self.pull()
        self.assertEqual(code, 0, errors)
        self.assertLess(time.monotonic() - began, DOCKER_RETRIES)
        self.assertGreater(self.metric(self.host, "p2p_images_requests_total"), before)

    def assert_reports_the_outage(self):
        code, errors = self.pull()
        self.assertNotEqual(code, 0)
        self.assertRegex(errors, "connection refused|502 .?Bad Gateway|cannot read")
        self.assertNotRegex(errors.splitlines()[-1].lower(), "not found|(manifest|blob) unknown|unknown blob|does not exist")

    def test_an_unknown_image_comes_from_the_registry(self):
        stop(self.upstream)
        self.assert_falls_back()

    def test_an_incomplete_image_comes_from_the_registry(self):
        self.store_all_but_the_layer()
        stop(self.upstream)
        self.assert_falls_back()

    def test_an_unknown_image_is_not_reported_as_absent(self):
        stop(self.upstream)
        stop(self.direct)
        self.assert_reports_the_outage()

    def test_an_incomplete_image_is_not_reported_as_absent(self):
        self.store_all_but_the_layer()
        stop(self.upstream)
        stop(self.direct)
        self.assert_reports_the_outage()

    def drop_the_layer(self):
        """The outage begins after the runtime has chosen the mirror."""
        manifest = json.loads(self.upstream.resources["/v2/library/app/manifests/v1"][1])
        drop(self.upstream, manifest["layers"][0]["digest"])


@needs("containerd", "ctr")
class Containerd(Outage, Scenario):
    def setUp(self):
        super().setUp()
        home, hosts = self.folder / "containerd", self.folder / "hosts/docker.io"
        self.start_daemon(*containerd.command(home))
        self.assertTrue(containerd.starts(home, DEADLINE))
        hosts.mkdir(parents=True)
        (hosts / "hosts.toml").write_text(f'[host."http://{self.host.mirror}"]\ncapabilities = ["pull", "resolve"]\n')
        self.command = ["ctr", "--address", home / "containerd.sock", "content", "fetch", "--all-platforms", "--hosts-dir", hosts.parent, IMAGE]


@needs("podman")
class Podman(Outage, Scenario):
    def setUp(self):
        super().setUp()
        self.set_up("--podman")
        self.command = ["podman", "--root", self.folder / "podman", *"--storage-driver vfs --events-backend none --cgroup-manager cgroupfs".split(),
                        "pull", "-q", IMAGE]

    def test_a_layer_that_fails_is_not_reported_as_absent(self):
        self.drop_the_layer()
        self.assert_reports_the_outage()


@needs("docker")
class Docker(Outage, Scenario):
    def setUp(self):
        super().setUp()
        daemon = self.start_daemon("dockerd", "--bridge=none", "--iptables=false", "--ip-forward=false", "--storage-driver=vfs",
                                   f"--data-root={self.folder}/docker", f"--registry-mirror=http://{self.host.mirror}")
        daemon.wait_line(daemon.err, lambda line: "API listen on" in line)
        self.command = ["docker", "pull", "-q", IMAGE]

    def test_a_layer_that_fails_comes_from_the_registry(self):
        self.drop_the_layer()
        self.assert_falls_back()

    def test_a_layer_that_fails_is_not_reported_as_absent(self):
        self.drop_the_layer()
        stop(self.direct)
        self.assert_reports_the_outage()
