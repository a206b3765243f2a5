"""`p2p images setup` on configurations with the shape of those of managed nodes, judged by the containerd in PATH."""

import json
import os
import pathlib
import re
import tempfile
import tomllib
import unittest

from tests.e2e.images.images_setup_test import NAME, Setup, needs
from tests.kit.harness import BINARY, OK, Process, make_certificate
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import wait_until

OLD, NEW = 'plugins."io.containerd.grpc.v1.cri"', 'plugins."io.containerd.cri.v1.images"'
CONFIG, CERTS, DOCKER_CERTS = "etc/containerd/config.toml", "etc/containerd/certs.d", "etc/docker/certs.d"
RUNC = f'''[{OLD}.containerd]
snapshotter = "native"
discard_unpacked_layers = true
[{OLD}.containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
'''
# Makes the test's folders the host's, in a mount namespace.
ON_NODE = '''cd "$0" && mount --bind etc /etc && mount --bind run /run && mount --bind var/lib /var/lib && mount -t tmpfs none /opt && exec "$@"'''


def config_path(plugin, value):
    return f'[{plugin}.registry]\nconfig_path = "{value}"\n'


@needs("containerd", "docker-registry", "skopeo", "curl", "openssl")
@unittest.skipUnless(os.geteuid() == 0, "containerd needs root")
class Nodes(Setup):
    def setUp(self):
        super().setUp()
        for name in ("etc", "run", "var/lib"):
            (self.root / name).mkdir(parents=True)
        if self.run_program(*self.on_node("true")).returncode != 0:
            self.skipTest("this process cannot make a mount namespace")
        self.is_version_2 = bool(re.search(r" v?2\.", self.run_program("containerd", "--version").stdout))
        self.mirror = self.start_registry(reserved_address())
        self.images, self.config, self.daemon = [f"{self.mirror.registry}/{NAME}:v1"], CONFIG, None
        (self.folder / "c.sock").symlink_to(self.root / "run/containerd/containerd.sock")
        self.env = {name: value for name, value in self.env.items() if "proxy" not in name.lower() and not name.startswith("SSL_")}

    def on_node(self, *words):
        return ["unshare", "--mount", "sh", "-c", ON_NODE, self.root, *words]

    def restart(self):
        if self.daemon:
            self.daemon.stop()
        self.daemon = Process(self.on_node("containerd", "--config", f"/{self.config}")[1:], self.env, self.folder, "unshare", "unshare")
        self.addCleanup(self.daemon.close)
        self.daemon.wait_line(self.daemon.err, lambda line: "successfully booted" in line)
        wait_until(lambda: "not initialized" not in self.pull("INVALID"), "the CRI plugin is ready", self.daemon)

    def add_private_registry(self, folder):
        """Only its certificate in `folder` makes it trusted. Returns that file."""
        port = free_port()
        name, key, certificate = f"private.test:{port}", self.folder / "key", self.folder / "certificate"
        self.write("etc/hosts", "127.0.0.1 private.test localhost\n")
        make_certificate(certificate, key, "DNS:private.test")
        config = json.loads((self.folder / "registry.yml").read_text())
        config["http"] = {"addr": f"127.0.0.1:{port}", "tls": {"certificate": str(certificate), "key": str(key)}}
        (self.folder / "private.yml").write_text(json.dumps(config))
        self.start_program("listening on", "docker-registry", "serve", self.folder / "private.yml")
        self.images.append(f"{name}/{NAME}:v1")
        return self.write(f"{folder}/{name}/ca.crt", certificate.read_text())

    def effective(self):
        """containerd's own view, without the settings that lead to the mirror."""
        dump = tomllib.loads(self.run_program(*self.on_node("containerd", "--config", f"/{self.config}", "config", "dump"), check=True).stdout)
        for plugin in dump["plugins"].values():
            plugin.get("registry", {}).pop("config_path", None)
            mirrors = plugin.get("registry", {}).get("mirrors", {})
            for name in list(mirrors):
                if not (endpoints := [each for each in mirrors.pop(name)["endpoint"] if self.mirror.address not in each]):
                    continue
                mirrors[name] = endpoints
        return {**dump, "imports": sorted(dump["imports"])}

    def files(self):
        return {path: path.read_bytes() for top in ("etc", "var/lib/rancher") for path in (self.root / top).rglob("*") if path.is_file()}

    def run_setup(self):
        registries = ",".join(["docker.io", *(image.partition("/")[0] for image in self.images)])
        result = json.loads(self.set_up("--containerd", "--json", "--mirror", self.mirror.address, "--registry", registries))
        self.assertEqual(result["runtimes"][0]["skipped"], [])
        return result

    def assert_pulls(self, by_mirror):
        """The mirror has nothing, so each pull also needs the registry."""
        self.mirror.has_images = False
        for image in self.images:
            self.mirror.asked.clear()
            self.assertEqual((self.pull(image), bool(self.mirror.asked)), ("0", by_mirror))

    def check(self, text, restarts):
        self.write(self.config, text)
        self.restart()
        self.assert_pulls(False)
        files, effective = self.files(), self.effective()
        self.assertEqual(self.run_setup()["restart_needed"], restarts)
        if restarts:
            self.restart()
        self.assert_pulls(True)
        self.assertEqual((self.effective(), self.run_setup()["changes"]), (effective, []))
        self.set_up("--containerd", "--undo")
        self.assertEqual(self.files(), files)

    def test_eks_also_with_a_certificate_that_comes_after_the_set_up(self):
        certificate = self.add_private_registry(DOCKER_CERTS)
        self.check(f"version = 2\n{RUNC}{config_path(OLD, f'/{CERTS}:/{DOCKER_CERTS}')}", restarts=False)
        certificate.parent.rename(self.folder / "later")
        self.run_setup()
        (self.folder / "later").rename(certificate.parent)
        for name in ("ca.crt", "renewed.crt"):
            certificate.rename(certificate.with_name(name))
            self.run_setup()
            self.assert_pulls(True)

    def test_aks(self):
        self.add_private_registry(CERTS)
        plugin, start = (NEW, f'[{NEW}]\nsnapshotter = "native"\nuse_local_image_pull = true\n') if self.is_version_2 else (OLD, RUNC)
        self.check(f'version = 2\n{start}{config_path(plugin, "/" + CERTS)}[{plugin}.registry.headers]\nX-Fleet = ["one"]\n', restarts=False)

    def test_a_file_without_a_version(self):
        self.check('[plugins.cri.containerd]\nsnapshotter = "native"\ndiscard_unpacked_layers = true\n', restarts=True)

    def test_concurrent_runs_succeed_and_undo_restores_an_empty_daemon_json(self):
        self.write("etc/docker/daemon.json", "{}\n")
        files = self.files()
        runs = [self.start("images", "setup", "--docker", "--root", self.root) for _ in range(4)]
        self.assertEqual([each.wait() for each in runs], [OK] * 4)
        self.set_up("--docker", "--undo")
        self.assertEqual(self.files(), files)

    def test_gke(self):
        self.check(f'version = 2\n{RUNC}[{OLD}.registry.mirrors."docker.io"]\n  endpoint = [\n"https://cache.example"]\n', restarts=True)

    def test_a_gpu_node_with_a_drop_in_file(self):
        self.write("etc/containerd/conf.d/99-gpu.toml", f'version = 2\n{RUNC}[{OLD}.containerd.runtimes.gpu]\nruntime_type = "io.containerd.runc.v2"')
        self.check(f'version = 2\nimports = ["/etc/containerd/conf.d/*.toml"]\n{config_path(OLD, "/" + CERTS)}', restarts=not self.is_version_2)

    def test_k3s(self, name="k3s"):
        folder = f"var/lib/rancher/{name}/agent/etc/containerd"
        self.config = f"{folder}/config.toml"
        self.add_private_registry(f"{folder}/certs.d")
        self.check(f"version = 2\n{RUNC}{config_path(OLD, f'/{folder}/certs.d')}", restarts=False)

    def test_rke2(self):
        self.test_k3s("rke2")


class Files(Setup):
    def test_the_new_plugin_name_in_a_file_of_version_2(self):
        config = self.write(CONFIG, text := f"version = 2\n{config_path(NEW, '/etc/hosts.d')}")
        self.set_up("--registry", "a.test")
        self.assertEqual((config.read_text(), os.listdir(self.root / "etc/hosts.d")), (text, ["a.test"]))

    def test_an_insecure_registry_of_docker_gets_no_hosts_file(self):
        for entry, left in (("127.0.0.0/8", ["a.test:5000", "b.test", "quay.io"]), ("a.test:5000", ["b.test", "quay.io"]),
                            ("10.0.0.0/8", ["quay.io"])):
            self.write("etc/docker/daemon.json", json.dumps({"insecure-registries": [entry]}))
            self.assertEqual("as insecure" in self.set_up("--registry", "a.test:5000,b.test,quay.io", "--best-effort"), len(left) < 3)
            self.assertEqual(sorted(os.listdir(self.root / DOCKER_CERTS)), left)

    @unittest.skipUnless(os.geteuid() == 0, "mounting needs root")
    def test_a_folder_that_the_pod_cannot_see_stops_the_set_up(self):
        config = self.write(CONFIG, f"version = 2\n{RUNC}{config_path(OLD, f'/{CERTS}:/{DOCKER_CERTS}')}")
        pod = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(dir="/var/tmp")))
        (pod / "etc/containerd").mkdir(parents=True)
        if pod.stat().st_dev != os.stat("/").st_dev or self.run_program("unshare", "--mount", "true").returncode != OK:
            self.skipTest("it needs a mount namespace, and /var/tmp on the root file system")
        script = 'mount -t tmpfs none "$0/etc/containerd" && cp "$1" "$0/etc/containerd" && "$2" images setup --containerd --root "$0"'
        self.assertIn("certs.d, which is not mounted", self.run_program("unshare", "--mount", "sh", "-c", script, pod, config, BINARY).stderr)


if __name__ == "__main__":
    unittest.main()
