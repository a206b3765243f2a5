"""Imports and registry patterns with the real Docker, Podman and containerd, in namespaces without outside routes."""

import os
import pathlib
import signal
import subprocess

from tests.e2e.images import images_docker_test
from tests.e2e.images.images_setup_test import needs
from tests.e2e.images.import_test import Imports
from tests.kit.harness import BINARY, USAGE, make_certificate
from tests.kit.saved_images import config_of, digest, docker_files, layer, tar
from tests.kit.upstream import Upstream, request
from tests.kit.waiting import LONG_DEADLINE, wait_until


def setUpModule():
    images_docker_test.setUpModule()
    subprocess.run(["sh", "-ec", "for each in /etc/containerd /var/lib; do mkdir -p $each; mount -t tmpfs none $each; done"], check=True)


@needs("containerd", "ctr", "docker", "podman", "skopeo")
class Runtimes(Imports):
    start_dockerd = images_docker_test.Docker.start_dockerd

    def setUp(self):
        super().setUp()
        self.start_tracker()
        (self.folder / "containerd.toml").write_text('version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n')
        daemon = subprocess.Popen("containerd --config containerd.toml".split() + [f"--{name}={self.folder}/{name}.d" for name in ("root", "state")],
                                  cwd=self.folder, stderr=subprocess.DEVNULL)
        self.addCleanup(daemon.wait)
        self.addCleanup(daemon.terminate)
        wait_until(pathlib.Path("/run/containerd/containerd.sock").exists, "containerd listens")

    def shell(self, script):
        podman = 'podman() { command podman --root $PWD/podman --storage-driver vfs --events-backend none --cgroup-manager cgroupfs "$@"; }; '
        done = subprocess.run(["bash", "-o", "pipefail", "-ec", podman + script], cwd=self.folder, capture_output=True, text=True,
                              timeout=LONG_DEADLINE, env={**self.publisher.env, "PATH": os.environ["PATH"], "HOME": str(self.folder)})
        self.assertEqual(done.returncode, 0, script + done.stderr)
        return done.stdout.strip()

    def set_up(self, host, registry, *flags):
        self.publisher.run("images", "setup", "--mirror", host.mirror, "--registry", registry, *flags)
        self.addCleanup(self.publisher.run, "images", "setup", "--undo")

    def test_each_runtime_pulls_what_each_has_saved_after_all_have_restarted(self):
        holders, layers = [self.mirror(), self.mirror()], [layer(), layer()] * 2
        self.start_dockerd()
        (self.folder / "app.tar").write_bytes(tar(docker_files(layers)))
        self.shell("docker load -i app.tar; podman load -i app.tar; ctr images import --no-unpack app.tar")
        savers = {"docker": "docker save app:1 | gzip", "podman": "podman save app:1", "oci": "podman save --format oci-archive app:1",
                  "ctr": "ctr images export - docker.io/library/app:1",
                  "zstd": "skopeo copy -q --dest-compress-format zstd docker-archive:app.tar oci:layout; tar -C layout -c ."}
        flags = " ".join(map(str, self.network_flags))
        digests = {tag: self.shell(f"{save} | {BINARY} images import - --as p2p.invalid/app:{tag} --copies 2 {flags}")
                   for tag, save in savers.items()}
        self.shell("docker rmi app:1; podman rmi -a; ctr images rm --sync docker.io/library/app:1")

        for process in (self.tracker_process, *(host.agent for host in holders)):
            process.stop(signal.SIGKILL)
        self.start_tracker()
        for host in holders:
            self.wait_reporting(host.restart_agent())
        self.set_up(new := self.mirror(space="0"), "p2p.invalid")

        for tag, printed in digests.items():
            with self.subTest(tag):
                image = f"p2p.invalid/app:{tag}"
                self.assertIn(printed, self.shell(f"ctr images pull --snapshotter native --hosts-dir /etc/containerd/certs.d {image}"))
                inspected = self.shell(f"podman pull {image}; podman inspect {image}; podman rmi -a")
                self.assertIn(digest(layers[1]), inspected)
                if tag == "docker":
                    self.assertIn(digest(config_of(layers))[7:], inspected)
                    self.assertIn("probe", inspected)
                if tag != "zstd":  # Docker 20.10 cannot unpack that
                    self.assertIn(printed, self.shell(f"docker pull {new.mirror}/{image}; docker rmi {new.mirror}/{image}"))

    def test_a_pinned_image_is_whole_although_containerd_had_its_base_layer(self):
        holder, base = self.mirror(), layer()
        names = [f"p2p.invalid/{name}:1" for name in ("first", "second")]
        for name in names:
            (self.folder / "app.tar").write_bytes(tar(docker_files([base, layer()])))
            self.publisher.run("images", "import", self.folder / "app.tar", "--as", name, "--copies", 1, *self.network_flags)
        self.set_up(node := self.mirror(space="0"), "p2p.invalid")
        pull = "ctr images pull --snapshotter native --hosts-dir /etc/containerd/certs.d"

        self.shell(f"{pull} {names[0]}")
        node.run("gc")
        self.shell(f"{pull} {names[1]}")
        self.assertIn("fetching the missing parts", node.run("pin", names[1]).error_text())
        node.run("images", "fetch", names[0])
        node.run("pin", names[0])
        node.run("unpin", names[0])
        node.run("gc")

        holder.agent.stop()
        self.shell(f"ctr images rm --sync {' '.join(names)}")
        self.assertEqual(self.shell("ctr content ls -q"), "")
        self.shell(f"{pull} {names[1]}")

    def test_a_pattern_mirrors_its_domain_by_https_and_nothing_else(self):
        tls = (self.folder / "ca.crt", self.folder / "ca.key")
        make_certificate(*tls, "DNS:*.reg.localhost,DNS:*.other.localhost")
        registry, storage = Upstream(tls), Upstream()
        for server in (registry, storage):
            self.addCleanup(server.close)
        manifest, _ = registry.push()
        self.env |= {"SSL_CERT_FILE": str(tls[0]), "https_proxy": "", "HTTPS_PROXY": ""}
        domain = f"reg.localhost:{registry.server_port}"
        host = self.mirror("--registry", f"*.{domain}")

        for name in (domain, f"a{domain}", f"a.other.localhost:{registry.server_port}", "a.reg.localhost", f"127.0.0.1%23.{domain}"):
            self.assertEqual(request(host.mirror, f"/v2/app/manifests/v1?ns={name}").status, 404, name)
        self.assertEqual(registry.requests, [])
        self.set_up(host, f"*.{domain},p2p.invalid", "--best-effort")
        self.assertIn(digest(manifest), self.shell(f"ctr content fetch --hosts-dir /etc/containerd/certs.d a.{domain}/app:v1"))
        self.assertRegex(str(host.run("images").out), f"containerd: (set up|uses the mirror).*a.{domain}: up")

        self.shell(f"cp {BINARY} p2p; chmod a+rx . {host.folder}; chmod a+w {host.env['P2P_AGENT']}")
        self.assertIn("Podman and CRI-O: uses the mirror",
                      self.shell(f"setpriv --reuid 65534 env -i ./p2p images --agent {host.env['P2P_AGENT']}"))

        registry.quirk = lambda handler: handler.respond(307, {"Location": storage.url + handler.path})
        request(host.mirror, f"/v2/app/blobs/{digest(b'x')}?ns=b.{domain}")
        self.assertEqual(storage.requests, [])
        self.assert_refused(self.publisher.start("agent", "--store", "s", "--socket", "a", "--images", "127.0.0.1:0", "--registry", "*.a.test",
                                                 "--serve-private", "*.a.test", *self.key_flags), (USAGE, "takes no pattern"))
