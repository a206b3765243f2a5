"""What `p2p images setup` writes, read by the real containerd, Podman's libraries and Docker, where they are installed.

All of them run in folders of the test's own, and pull from a registry on loopback that stands behind a small mirror."""

import gzip
import hashlib
import io
import json
import os
import shutil
import socket
import struct
import subprocess
import tarfile
import unittest
import urllib.error
import urllib.request

from tests.kit.harness import OK, USAGE, EndToEnd, Process
from tests.kit.http_mock import MockHandler, MockServer
from tests.kit.ports import reserved_address
from tests.kit.waiting import DEADLINE, LONG_DEADLINE

NAME = "team/app"


def needs(*programs):
    missing = [program for program in programs if not shutil.which(program)]
    return unittest.skipIf(missing, f"not installed: {', '.join(missing)}")


class Mirror(MockServer):
    """Answers with what the registry has, or with 404; and remembers what it was asked for."""

    def __init__(self, registry):
        super().__init__(Asked)
        self.registry, self.has_images, self.asked = registry, True, []


class Asked(MockHandler):
    def do_GET(self):
        self.server.asked.append((self.command, self.path))
        path = self.path.partition("?")[0].replace(f"/v2/{self.server.registry}/", "/v2/")  # as Podman has it
        request = urllib.request.Request(f"http://{self.server.registry}{path}", method=self.command)
        for name in ("Accept", "Range"):
            if values := self.headers.get_all(name):
                request.add_header(name, ", ".join(values))
        try:
            if not self.server.has_images:
                raise urllib.error.HTTPError(self.path, 404, "not here", {}, io.BytesIO())
            answer = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=DEADLINE)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            names = ("Content-Type", "Docker-Content-Digest", "Content-Range", "Content-Length")
            self.respond(answer.status, {name: answer.headers[name] for name in names if answer.headers.get(name)}, answer.read())

    do_HEAD = do_GET


def make_image(folder):
    """An image of one layer with one file, as an OCI layout."""
    blobs = folder / "blobs/sha256"
    blobs.mkdir(parents=True)

    def add(content, kind):
        digest = hashlib.sha256(content).hexdigest()
        (blobs / digest).write_bytes(content)
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as tar:
        file = tarfile.TarInfo("hello")
        file.size = 5
        tar.addfile(file, io.BytesIO(b"hello"))
    config = {"architecture": "amd64", "os": "linux", "config": {},
              "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer.getvalue()).hexdigest()]}}
    manifest = {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
                "config": add(json.dumps(config).encode(), "config.v1+json"),
                "layers": [add(gzip.compress(layer.getvalue()), "layer.v1.tar+gzip")]}
    index = {"schemaVersion": 2, "manifests": [add(json.dumps(manifest).encode(), "manifest.v1+json")]}
    index["manifests"][0]["annotations"] = {"org.opencontainers.image.ref.name": "v1"}
    (folder / "index.json").write_text(json.dumps(index))
    (folder / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')


class Setup(EndToEnd):
    def setUp(self):
        super().setUp()
        self.root = self.folder / "host"
        self.root.mkdir()

    def write(self, path, text):
        place = self.root / path
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(text)
        return place

    def set_up(self, *flags, code=OK):
        process = self.run_p2p("images", "setup", "--root", self.root, *flags)
        self.assertEqual(process.wait(), code, process.error_text())
        return "\n".join(line for line in process.out if line is not None)

    def run_program(self, *words, **more):
        return subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=LONG_DEADLINE, **more)

    def start_program(self, ready, *words):
        """Runs until the test ends. `ready` is a part of a line that it logs."""
        process = Process(words[1:], self.env, self.folder, executable=shutil.which(words[0]), called=words[0])

        def end():
            process.stop()
            process.process.stdout.close()
            process.process.stderr.close()

        self.addCleanup(end)
        process.wait_line(process.err, lambda line: ready in line)

    def pull(self, image):
        """By the interface that the kubelet uses. The answer's status: 0, or a number and a message."""
        name = image.encode()
        message = bytes([0x0a, len(name) + 2, 0x0a, len(name)]) + name
        answer = subprocess.run(["curl", "-sS", "--http2-prior-knowledge", "--unix-socket", self.folder / "c.sock", "-H",
                                 "content-type: application/grpc", "-H", "te: trailers", "--data-binary", "@-", "-D", "-",
                                 "-o", "/dev/null", "http://localhost/runtime.v1.ImageService/PullImage"],
                                input=b"\0" + struct.pack(">I", len(message)) + message, capture_output=True, timeout=LONG_DEADLINE)
        return answer.stdout.decode().partition("grpc-status: ")[2].replace("\r\ngrpc-message:", "").strip()

    def start_registry(self, address):
        """A registry with an image, behind a mirror."""
        config = {"version": 0.1, "storage": {"filesystem": {"rootdirectory": str(self.folder / "registry")}},
                  "http": {"addr": address}}
        (self.folder / "registry.yml").write_text(json.dumps(config))
        self.start_program("listening on", "docker-registry", "serve", self.folder / "registry.yml")
        make_image(self.folder / "image")
        registry = address.removesuffix(":80")
        pushed = self.run_program("skopeo", "--insecure-policy", "copy", "--dest-tls-verify=false",
                                  f"oci:{self.folder / 'image'}:v1", f"docker://{registry}/{NAME}:v1")
        self.assertEqual(pushed.returncode, 0, pushed.stderr)
        mirror = Mirror(registry)
        self.addCleanup(mirror.close)
        return mirror


class Command(Setup):
    def test_says_what_it_finds_and_what_it_changes_and_undoes_it(self):
        self.write("etc/docker/daemon.json", '{"debug": true}\n')
        before = {path: path.read_text() for path in self.root.rglob("*") if path.is_file()}
        shown = self.set_up("--dry-run")
        self.assertIn("found Docker", shown)
        self.assertIn('+{"debug": true,"registry-mirrors": ["http://127.0.0.1:7949"]}', shown)
        self.assertEqual(before, {path: path.read_text() for path in self.root.rglob("*") if path.is_file()})
        self.assertIn("systemctl reload docker", self.set_up())
        self.assertIn("nothing to change", self.set_up())
        self.set_up("--undo")
        self.assertEqual((self.root / "etc/docker/daemon.json").read_text(), '{"debug": true}\n')
        self.assertIn("nothing to undo", self.set_up("--undo"))

    def test_a_host_without_a_runtime_and_a_file_that_is_broken_are_errors(self):
        process = self.run_p2p("images", "setup", "--root", self.root)
        self.assertEqual(process.wait(), USAGE)
        self.assertIn("found no containerd, Podman, CRI-O or Docker", process.error_text())
        self.write("etc/docker/daemon.json", "{")
        process = self.run_p2p("images", "setup", "--root", self.root, "--containerd", "--docker")
        self.assertNotEqual(process.wait(), OK)
        self.assertIn("daemon.json:1: invalid JSON", process.error_text())
        self.assertFalse((self.root / "etc/containerd").exists())

    def test_json_tells_of_a_restart_and_best_effort_survives_a_conflict(self):
        def result(*flags):
            return json.loads(self.set_up("--json", "--best-effort", "--registry", "a.test", *flags))

        config = self.write("etc/containerd/config.toml", "version = 2\n")
        first = result()
        self.assertEqual((first["ok"], first["restart_needed"], first["runtimes"][0]["skipped"]), (True, True, []))
        self.assertIn({"path": str(config), "action": "change"}, first["changes"])
        self.assertEqual(result()["changes"], [])
        self.assertTrue(result("--undo")["restart_needed"])
        self.assertEqual([path for path in self.root.rglob("*") if path.is_file()], [config])

        config.write_text('version = 2\n[plugins."io.containerd.grpc.v1.cri".registry.configs."a.test".tls]\n')
        failed = result()
        self.assertEqual((failed["ok"], failed["changes"], failed["restart_needed"]), (False, [], False))
        self.assertIn("config.toml:2: ", failed["error"])
        relative = self.run_p2p("images", "setup", "--root", self.root, "--best-effort", "--containerd-hosts", "certs.d")
        self.assertEqual(relative.wait(), USAGE)


@needs("containerd", "docker-registry", "skopeo", "curl")
class Containerd(Setup):
    def test_containerd_asks_the_mirror_first_and_then_the_registry(self):
        mirror = self.start_registry(reserved_address())
        config = self.write("etc/containerd/config.toml", f"""version = 2
root = "{self.folder}/root"
state = "{self.folder}/state"
[grpc]
  address = "{self.folder}/c.sock"
[ttrpc]
  address = "{self.folder}/c.ttrpc"
[plugins."io.containerd.internal.v1.opt"]
  path = "{self.folder}/opt"
[plugins."io.containerd.grpc.v1.cri"]
  [plugins."io.containerd.grpc.v1.cri".containerd]
    snapshotter = "native"
  [plugins."io.containerd.grpc.v1.cri".registry]
    config_path = "" # the default
""")
        self.set_up("--containerd", "--mirror", mirror.address, "--registry", mirror.registry)
        dump = self.run_program("containerd", "--config", config, "config", "dump")
        self.assertIn('config_path = "/etc/containerd/certs.d"', dump.stdout, dump.stderr)
        # The folder is this test's, and not the host's own.
        config.write_text(config.read_text().replace('"/etc/containerd', f'"{self.root}/etc/containerd'))
        self.start_program("containerd successfully booted", "containerd", "--config", config)

        mirror.has_images = False
        image = f"{mirror.registry}/{NAME}:v1"
        self.assertEqual(self.pull(image), "0")
        self.assertEqual(mirror.asked[0], ("HEAD", f"/v2/{NAME}/manifests/v1?ns={mirror.registry.replace(':', '%3A')}"))
        self.assertTrue(any("/blobs/" in path for _, path in mirror.asked), mirror.asked)

        fetch = ["ctr", "--address", self.folder / "c.sock", "content", "fetch", "--plain-http"]
        mirror.asked.clear()
        self.assertEqual(self.run_program(*fetch, image).returncode, 0)
        self.assertEqual(mirror.asked, [])
        fetch += ["--hosts-dir", self.root / "etc/containerd/certs.d", image]
        self.assertEqual(self.run_program(*fetch).returncode, 0)
        self.assertNotEqual(mirror.asked, [])


@needs("docker-registry", "skopeo")
class Podman(Setup):
    def setUp(self):
        super().setUp()
        # A registry whose name has no port, as those that people use.
        self.address = f"127.{os.getpid() // 250 % 250}.{os.getpid() % 250}.9:80"
        try:
            socket.create_server((self.address[:-3], 80)).close()
        except OSError as error:
            self.skipTest(f"port 80 of a loopback address cannot be had: {error}")
        # What it reads as a user's files is what was written for the host.
        home = self.folder / "home"
        (home / ".config").mkdir(parents=True)
        (home / ".config/containers").symlink_to(self.root / "etc/containers")
        self.env |= {"HOME": str(home), "XDG_CONFIG_HOME": "", "XDG_RUNTIME_DIR": str(home)}

    def copy(self, registry, name):
        copied = self.run_program("skopeo", "--insecure-policy", "copy", f"docker://{registry}/{NAME}:v1",
                                  f"dir:{self.folder / name}", env=self.env)
        self.assertEqual(copied.returncode, 0, copied.stderr)

    def test_the_mirror_is_asked_first_and_then_the_registry(self):
        mirror = self.start_registry(self.address)
        entry = f'[[registry]]\nlocation = "{mirror.registry}"\ninsecure = true\n'
        self.write("etc/containers/registries.conf", entry)
        self.set_up("--podman", "--mirror", mirror.address, "--registry", mirror.registry)
        self.copy(mirror.registry, "first")
        manifest = ("GET", f"/v2/{mirror.registry}/{NAME}/manifests/v1")
        self.assertIn(manifest, mirror.asked)
        self.assertTrue(any("/blobs/" in path for _, path in mirror.asked), mirror.asked)
        mirror.has_images = False
        mirror.asked.clear()
        self.copy(mirror.registry, "second")
        self.assertNotEqual(mirror.asked, [])
        self.assertFalse(any("/blobs/" in path for _, path in mirror.asked), mirror.asked)

    @needs("podman")
    def test_podman_reads_the_file_of_its_own(self):
        self.write("etc/containers/registries.conf", "")
        self.set_up("--podman", "--registry", "docker.io,quay.io")
        info = self.run_program("podman", "--root", self.folder / "root", "--runroot", self.folder / "run", "info",
                                "--format", "{{json .Registries}}", env=self.env)
        self.assertEqual(info.returncode, 0, info.stderr)
        registries = json.loads(info.stdout)
        for registry in ("docker.io", "quay.io"):
            self.assertEqual(registries[registry]["Mirrors"][0]["Location"], f"127.0.0.1:7949/{registry}")
            self.assertTrue(registries[registry]["Mirrors"][0]["Insecure"])


if __name__ == "__main__":
    unittest.main()
