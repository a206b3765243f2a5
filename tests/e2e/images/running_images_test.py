"""Which images a node's store keeps for an outage, and what it says about those that it lacks."""

import json
import os
import shutil
import socket
import subprocess
import unittest

from tests.e2e.replicas.replicas_images_test import AUTH, Images
from tests.kit.harness import DISK_FULL
from tests.kit.hosts import http_get
from tests.kit.saved_images import OWN
from tests.kit.upstream import sha256
from tests.kit.waiting import DEADLINE, wait_until

MIB = 1 << 20
DISK_BYTES = 100 * MIB
MAX_RUNNING_IMAGES = 5000


class Nodes(Images):
    def setUp(self):
        super().setUp()
        self.indexes, self.layers = {}, {}

    def push(self, name, *layers):
        self.indexes[name], by_platform = self.registry.push_image(name, layers, architectures=[OWN])
        self.layers[name] = by_platform[OWN]

    def pull(self, node, name, has=()):
        """As a runtime does, which requests only the layers that it lacks. Returns whether it has got all."""
        index = self.get(node, "manifests/v1", name)
        manifest = self.get(node, "manifests/" + json.loads(index.body)["manifests"][0]["digest"], name) if index.status == 200 else index
        if manifest.status != 200:
            return False
        listed = json.loads(manifest.body)
        wanted = {blob["digest"] for blob in (listed["config"], *listed["layers"])} - {"sha256:" + sha256(layer) for layer in has}
        return all("sha256:" + sha256(self.get(node, f"blobs/{digest}", name).body) == digest for digest in sorted(wanted))

    def push_and_pull(self, node, name, size):
        self.push(name, os.urandom(size))
        self.assertTrue(self.pull(node, name))

    @staticmethod
    def send(node, images, disk_pressure=False):
        with socket.socket(socket.AF_UNIX) as agent, agent.makefile("rb") as stream:
            agent.settimeout(DEADLINE)
            agent.connect(node.env["P2P_AGENT"])
            agent.sendall(json.dumps({"op": "images_running", "images": images, "disk_pressure": disk_pressure}).encode() + b"\n")
            return json.loads(stream.readline())

    def run_pods(self, node, *names, others=(), disk_pressure=False):
        images = [{"name": f"r.test/{name}:v1", "digest": "sha256:" + sha256(self.indexes[name])} for name in names]
        self.assertEqual(self.send(node, [*images, *others], disk_pressure)["event"], "done")

    def wait_states(self, node, expected, others=()):
        def states():
            self.run_pods(node, *expected, others=others)
            rows = node.run("images", "--json").json_lines()[0]["running"]
            return {row["image"].removeprefix("r.test/").removesuffix(":v1"): row["state"] for row in rows}
        wait_until(lambda: expected.items() <= states().items(), f"the states are {expected}")

    @staticmethod
    def stored(node):
        """The images whose large layer is in the store."""
        rows = node.run("list", "--json").json_lines()
        return {row["name"].removeprefix("r.test/").removesuffix(":v1") for row in rows if row["bytes"] >= MIB and row["state"] == "complete"}

    @staticmethod
    def text_of(process):
        return "\n".join(filter(None, process.out))

    @staticmethod
    def metrics(node):
        lines = http_get(node.http, "/metrics")[1].decode().splitlines()
        return {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines if not line.startswith("#")}


class Keeping(Nodes):
    def test_a_pull_uses_the_layers_that_the_runtime_has_already(self):
        node, base = self.mirror("--max-size", "6MiB", space=None), os.urandom(2 * MIB)
        for build in range(8):
            self.push(f"build{build}", base, os.urandom(MIB))
            self.assertTrue(self.pull(node, f"build{build}", has=[base] if build else []))
        self.registry.go_down()
        self.assertTrue(self.pull(self.mirror(space=None), "build7"))

    def test_a_request_for_an_index_uses_its_layers(self):
        node = self.mirror("--max-size", "3MiB", space=None)
        for name in "ab":
            self.push_and_pull(node, name, MIB)
        self.get(node, "manifests/v1", "a", method="HEAD")
        self.push_and_pull(node, "c", MIB)
        self.assertEqual(self.stored(node), {"a", "c"})

    def test_a_running_image_outlasts_max_idle_and_a_restart_but_not_its_last_pod(self):
        node = self.mirror("--max-idle", "3s", space=None)
        self.push_and_pull(node, "app", MIB)
        self.run_pods(node, "app")
        node.agent.stop()
        node.restart_agent()
        self.push_and_pull(node, "job", MIB)
        wait_until(lambda: self.stored(node) == {"app"}, "the image without a pod is evicted")
        node.run("gc")

        self.registry.go_down()
        self.assertTrue(self.pull(self.mirror(space=None), "app"))
        self.run_pods(node)
        wait_until(lambda: not self.stored(node), "the image is evicted after its last pod")

    def test_a_running_image_gives_way_to_no_pull_but_to_other_contents(self):
        node = self.mirror("--max-size", "5MiB", space=None)
        self.push_and_pull(node, "app", 3 * MIB)
        self.run_pods(node, "app")
        for name, size in (("a", MIB), ("b", MIB), ("large", 3 * MIB)):
            self.push_and_pull(node, name, size)
        self.assertEqual(self.stored(node), {"app", "b"})

        _, link = self.serve_link(self.random_folder("model", MIB))
        node.run("fetch", link, "--store-only")
        self.wait_states(node, {"app": "incomplete"})


class Reports(Nodes):
    def test_the_printed_command_completes_an_image_from_before_the_installation(self):
        node, other = self.mirror(space=None), self.mirror(space=None)
        self.push_and_pull(node, "here", MIB)
        self.push_and_pull(other, "there", MIB)
        self.push("old", os.urandom(MIB))
        self.wait_states(node, {"here": "stored", "there": "in_cluster", "old": "incomplete"})
        self.assertEqual([name for name in self.metrics(node) if "running_incomplete" in name],
                         ['p2p_images_running_incomplete{image="r.test/old:v1"}'])

        text = self.text_of(node.run("images"))
        self.assertIn("3 images; a new node could start 2 in an outage", text)
        self.assertIn("r.test/old:v1: the cluster lacks parts of it; run `p2p images fetch r.test/old:v1`", text)
        node.run("images", "fetch", "r.test/old:v1")
        self.wait_states(node, {"old": "stored"})
        self.registry.go_down()
        self.assertTrue(self.pull(other, "old"))

    def test_an_image_by_digest_needs_no_tag_and_one_by_tag_does(self):
        node = self.mirror(space=None)
        self.push("app", os.urandom(MIB))
        digest = "sha256:" + sha256(self.indexes["app"])
        node.run("images", "fetch", f"r.test/app@{digest}")
        self.wait_states(node, {"app": "incomplete"}, others=[{"name": f"r.test/app@{digest}", "digest": digest}])
        self.assertEqual([row["state"] for row in node.run("images", "--json").json_lines()[0]["running"]], ["incomplete", "stored"])

    def test_a_private_image_counts_only_with_serve_private(self):
        self.registry.is_private = True
        self.write_logins(auths={"r.test": {"auth": AUTH}})
        self.push("app", os.urandom(MIB))
        for flags, state in (((), "private"), (("--serve-private", "r.test"), "stored")):
            node = self.mirror(*flags, space=None)
            node.run("images", "fetch", "r.test/app:v1")
            self.wait_states(node, {"app": state})

    def test_a_registry_that_bypasses_the_mirror_is_named(self):
        node = self.mirror(space=None)
        digest = "sha256:" + sha256(b"")
        self.run_pods(node, others=[{"name": "other.test/a", "digest": digest}, {"name": "other.test/b:1", "digest": ""},
                                    {"name": "r.test/not-pulled", "digest": ""}, {"name": "NO NAME", "digest": "x"}])
        self.assertEqual({name: value for name, value in self.metrics(node).items() if "images_running" in name},
                         {"p2p_images_running": 3, 'p2p_images_running_unmirrored{registry="other.test"}': 2})
        self.assertIn("other.test bypasses the mirror (2 images)", self.text_of(node.run("images")))
        (doctor := node.start("doctor")).wait()
        self.assertIn("other.test bypasses the mirror", self.text_of(doctor))

    def test_the_number_of_images_is_limited(self):
        node = self.mirror(space=None)
        images = [{"name": f"a:{number}", "digest": ""} for number in range(MAX_RUNNING_IMAGES + 1)]
        self.assertEqual(self.send(node, images[1:])["event"], "done")
        self.assertIn(f"at most {MAX_RUNNING_IMAGES} running images", self.send(node, images)["message"])


class FullDisk(Nodes):
    """The store has the chart's limits."""

    def setUp(self):
        super().setUp()
        self.node = self.host()
        (disk := self.node.folder / "disk").mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "none", disk], capture_output=True).returncode:
            self.skipTest("cannot mount a tmpfs")
        self.addCleanup(subprocess.run, ["umount", "-l", disk], capture_output=True)
        self.disk, self.node.store = disk, disk / "store"
        self.start_mirror(self.node, "--min-size", "10%", "--critical-free", "12%")

    def free_percent(self):
        return 100 * shutil.disk_usage(self.disk).free / DISK_BYTES

    def fill_to(self, percent):
        """Other data grows or shrinks, as the runtime's images do."""
        with open(self.disk / "other", "ab") as other:
            size = other.tell() + int((self.free_percent() - (100 - percent)) / 100 * DISK_BYTES)
            other.truncate(size)
            os.posix_fallocate(other.fileno(), 0, size)

    def test_a_disk_that_the_kubelet_keeps_full_has_a_store(self):
        for number in range(8):
            self.fill_to(82)
            self.push_and_pull(self.node, f"i{number}", 2 * MIB)
        wait_until(lambda: self.stored(self.node) == {"i4", "i5", "i6", "i7"}, "a tenth of the disk is kept")
        metrics = self.metrics(self.node)
        self.assertEqual(metrics["p2p_agent_disk_reserve_bytes"], 12 * MIB)
        self.assertGreater(metrics["p2p_agent_disk_free_bytes"], 12 * MIB)

    def test_nothing_is_stored_in_the_critical_space(self):
        self.fill_to(83)
        self.push_and_pull(self.node, "large", 3 * MIB)  # the runtime's copy would not fit beside it
        self.assertEqual(self.stored(self.node), set())
        _, link = self.serve_link(self.random_folder("model", 2 * MIB))
        self.assert_refused(self.node.start("fetch", link, "--store-only", "--pin"), (DISK_FULL, "--critical-free"))

    def test_running_images_outlast_the_reserve_and_yield_one_at_a_time(self):
        for name in "abc":
            self.push(name, os.urandom(2 * MIB), os.urandom(2 * MIB))
            self.assertTrue(self.pull(self.node, name))
        self.run_pods(self.node, *"abc")
        self.fill_to(83)
        self.push_and_pull(self.node, "job", MIB)
        self.wait_states(self.node, dict.fromkeys("abc", "stored"))

        self.fill_to(92)
        wait_until(lambda: self.free_percent() >= 12, "the critical space is free")
        self.wait_states(self.node, {"a": "incomplete", "b": "stored", "c": "stored"})

    def test_disk_pressure_shows_that_more_space_is_critical(self):
        self.push_and_pull(self.node, "app", 4 * MIB)
        self.fill_to(86)
        self.run_pods(self.node, "app", disk_pressure=True)
        wait_until(lambda: self.free_percent() >= 16, "the image has yielded")


if __name__ == "__main__":
    unittest.main()
