"""The manual's recipes for backups and air-gapped sites, and imports in a pipeline, in namespaces without outside routes."""

import json
import os
import pathlib
import re
import signal
import subprocess
import tomllib

from tests.e2e.images.images_setup_test import needs
from tests.e2e.images.import_runtimes_test import setUpModule  # noqa: F401
from tests.e2e.images.import_test import Imports
from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY
from tests.kit.hosts import files_in
from tests.kit.saved_images import Layout, digest, docker_files, layer, tar
from tests.kit.upstream import request
from tests.kit.waiting import LONG_DEADLINE, wait_until


def commands_below(heading, prompt):
    section = (ROOT / "docs/images.md").read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    return re.findall(rf"^{prompt}\$ (.*)", section, re.M)


def zstd_frame(data):
    """With a window of 128 KiB, and one raw block."""
    return b"\x28\xb5\x2f\xfd\x00\x38" + (len(data) << 3 | 1).to_bytes(3, "little") + data


@needs("docker-registry", "jq", "podman", "skopeo")
class Recipes(Imports):
    def setUp(self):
        super().setUp()
        self.start_tracker()
        layout = Layout()
        self.index = layout.index(layout.image([layer()]), layout.image([layer()], "s390x"))
        self.platforms = tar(layout.files(self.index))

    def shell(self, host, *lines):
        script = "\n".join(lines).replace("p2p ", f"{BINARY} ").replace("127.0.0.1:7949", host.mirror).replace("--copies 3", "--copies 1")
        script = re.sub("--tracker .*", " ".join(map(str, self.network_flags)), script)
        done = subprocess.run(["bash", "-ec", script], cwd=self.folder, capture_output=True, text=True, timeout=LONG_DEADLINE,
                              env={**host.env, "PATH": os.environ["PATH"]})
        self.assertEqual(done.returncode, 0, script + done.stderr)
        return done.stdout

    def test_a_backup_restores_each_tag_with_its_digest(self):
        host = self.mirror()
        digests = {tag: self.imported(archive, name=f"p2p.invalid/app:{tag}")
                   for tag, archive in (("oci", self.platforms), ("docker", docker_files([layer()])))}
        *backup, restore = commands_below("Back up imports", "web1")
        self.shell(host, *backup)
        for name in self.rows():
            self.ci_run("replicate", name, "--copies", 0, "--purge")
        host.agent.stop()

        self.shell(new := self.mirror(), restore)
        self.assertEqual({tag: digest(self.get(new, f"manifests/{tag}").body) for tag in digests}, digests)

    def test_an_air_gapped_site_keeps_the_original_names(self):
        holder = self.mirror("--registry", "ghcr.io")
        (self.folder / "app.tar").write_bytes(self.platforms)
        (self.folder / "registry.yml").write_text(json.dumps({"version": "0.1", "http": {"addr": "127.0.0.1:5000"}, "storage": {"inmemory": {}}}))
        with open(log := self.folder / "registry.log", "w") as output:
            registry = subprocess.Popen(["docker-registry", "serve", self.folder / "registry.yml"], stdout=output, stderr=output)
        try:
            wait_until(lambda: "listening on" in log.read_text(), "the registry listens")
            save, *load = commands_below("Air-gapped sites", "(?:out|in)side")
            self.shell(holder, save.replace("docker://ghcr.io/org/app:v1", "oci-archive:app.tar"), *load)
        finally:
            registry.kill()
            registry.wait()

        new = self.mirror("--registry", "ghcr.io", space="0")
        wait_until(lambda: request(new.mirror, "/v2/org/app/manifests/v1?ns=ghcr.io").status == 200, "the holder offers the tag")
        self.shell(new, "skopeo copy --all --src-tls-verify=false docker://127.0.0.1:7949/ghcr.io/org/app:v1 dir:pulled")
        self.assertEqual(digest((self.folder / "pulled/manifest.json").read_bytes()), self.index["digest"])

    def test_podman_pulls_zstd_layers_of_a_docker_archive(self):
        host, layers = self.mirror(), [layer(), layer()]
        self.imported({**docker_files(layers), "1/layer.tar": zstd_frame(layers[1])})
        podman = "podman --root $PWD/podman --storage-driver vfs --events-backend none --cgroup-manager cgroupfs"
        self.assertIn(digest(layers[1]), self.shell(host, f"{podman} inspect $({podman} pull --tls-verify=false 127.0.0.1:7949/p2p.invalid/app:1)"))

        self.imported(docker_files(layers, lambda data: b"\x53\x2a\x4d\x18" + bytes(4) + zstd_frame(data)))
        self.assertEqual({each["mediaType"] for each in json.loads(self.get(host).body)["layers"]}, {"application/vnd.oci.image.layer.v1.tar+zstd"})

    def test_a_killed_import_leaves_no_temporary_file(self):
        self.mirror("--down-limit", "50KB/s")
        job, temporary = self.start_import(docker_files([layer(8_000_000)])), pathlib.Path(self.publisher.env["TMPDIR"])
        wait_until(self.rows, "the request is made", job)
        self.assertTrue(files_in(temporary))
        job.stop(signal.SIGKILL)
        wait_until(lambda: not os.listdir(temporary), "the temporary store is removed")

    def test_only_dockers_host_for_imports_has_all_capabilities(self):
        root = self.folder / "root"
        for folder in ("etc/docker", "etc/containerd", "usr/bin"):
            (root / folder).mkdir(parents=True)
        for program in ("dockerd", "containerd"):
            (root / "usr/bin" / program).touch()
        before = files_in(root)

        for _ in range(2):
            self.publisher.run("images", "setup", "--root", root, "--registry", "p2p.invalid,ghcr.io")
            found = {(path.parts[-4], path.parts[-2]): tomllib.loads(path.read_text())["host"]["http://127.0.0.1:7949"]["capabilities"]
                     for path in root.rglob("hosts.toml")}
            self.assertEqual((found.pop(("docker", "p2p.invalid")), list(found.values())), ([], [["pull", "resolve"]] * 3))
        self.publisher.run("images", "setup", "--root", root, "--undo")
        self.assertEqual([name for name in files_in(root) if name not in before and "docker" in str(name)], [])
