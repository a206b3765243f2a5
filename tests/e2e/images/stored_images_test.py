"""`pin`, `unpin`, `rm`, `verify` and `list` of images that share a base layer."""

import json
import os
import pty
import socket
import subprocess
import unittest

from tests.e2e.replicas.replicas_images_test import APP, INDEX, OWN, Images
from tests.kit.harness import BINARY, CORRUPT, UNREACHABLE, USAGE, flip_bytes
from tests.kit.hosts import files_in
from tests.kit.upstream import sha256
from tests.kit.waiting import DEADLINE

OTHER, BASE_BYTES = "r.test/other:v1", 200_000


class References(Images):
    def setUp(self):
        super().setUp()
        self.node, self.base = self.mirror(), os.urandom(BASE_BYTES)
        self.index, self.layers = self.registry.push_image(shared=[self.base])
        self.registry.push_image("other", [self.base])
        for image in (APP, OTHER):
            self.node.run("images", "fetch", image)

    def blobs(self):
        return self.node.run("list", "--json").json_lines()

    def base_id(self):
        return next(blob["id"] for blob in self.blobs() if blob["bytes"] == BASE_BYTES)

    def assert_pins(self, count):
        self.assertEqual(sum(blob["pinned"] for blob in self.blobs()), count)

    def assert_survives(self):
        self.node.run("gc")
        self.registry.go_down()
        self.node.agent.stop()
        self.node.restart_agent()
        self.assertEqual(self.get(self.node, "manifests/v1").body, self.index)
        for layer in self.layers[OWN]:
            self.assertEqual(self.get(self.node, f"blobs/sha256:{sha256(layer)}").body, layer)

    def test_each_image_has_its_own_pin(self):
        self.assertEqual([set(line) for line in self.node.run("pin", APP, OTHER, "--json").json_lines()], [{"id", "pinned"}] * 2)
        self.assert_pins(9)
        self.assertEqual(self.node.run("unpin", OTHER).error_text(), "")
        self.assert_pins(5)
        self.assert_survives()
        self.node.run("unpin", self.base_id())
        self.assert_pins(4)
        self.node.run("unpin", APP)
        self.assert_pins(0)

    def test_the_agent_ends_the_operators_pin_with_the_last_images(self):
        """Commands that run at the same time send these requests without knowing of each other."""
        base = self.base_id()
        for op, image, is_pinned in (("pin", OTHER, True), ("pin", APP, True), ("unpin", OTHER, True), ("unpin", OTHER, True), ("unpin", APP, False)):
            with socket.socket(socket.AF_UNIX) as agent, agent.makefile("rwb", buffering=0) as stream:
                agent.settimeout(DEADLINE)
                agent.connect(self.node.env["P2P_AGENT"])
                stream.write(json.dumps({"op": op, "id": base, "owner": f"operator, for the image {image}"}).encode() + b"\n")
                self.assertEqual("operator" in json.loads(stream.readline())["owners"], is_pinned, (op, image))
        self.assert_pins(0)

    def test_rm_spares_what_another_image_has(self):
        self.node.run("pin", OTHER)
        self.assertRegex(self.node.run("rm", OTHER).error_text(), f"(?s)keeping 1 blob.*pinned for operator, for the image {OTHER}$")
        self.assert_pins(0)
        for command in ("rm", "pin"):  # the base layer still has that name
            self.assert_refused(self.node.start(command, OTHER), (USAGE, "only layers"))
        self.assertEqual(len(self.blobs()), 5)
        self.node.run("rm", APP)
        self.assertEqual(self.blobs(), [])

    def test_rm_refuses_a_replica_and_spares_its_layers(self):
        self.node.run("replicate", APP, "--copies", 1, "--wait")
        self.assert_refused(self.node.start("rm", APP), (USAGE, "as a replica"))
        self.node.run("rm", OTHER)
        self.assertEqual(len(self.blobs()), 5)

    def test_a_pin_fetches_the_rest_or_pins_nothing(self):
        self.node.run("rm", self.base_id())
        self.registry.quirk = lambda handler: sha256(self.base) in handler.path and handler.respond(404)
        self.assert_refused(self.node.start("pin", APP), (UNREACHABLE, f"cannot pin {APP}, which lacks sha256:{sha256(self.base)}"))
        self.assert_pins(0)
        self.registry.quirk = self.registry.check_token
        self.registry.push_image()  # the tag moves
        self.node.run("pin", APP)
        self.assert_pins(5)
        self.assert_survives()

    def test_a_digest_and_a_second_tag_are_references_of_their_own(self):
        self.registry.put("app", INDEX, self.index, "latest")
        self.node.run("images", "fetch", "r.test/app")
        self.node.run("pin", APP, f"r.test/app@sha256:{sha256(self.index)}")
        self.node.run("unpin", APP)
        self.node.run("rm", "r.test/app")
        self.assert_pins(5)
        self.assert_survives()

    def test_rm_of_an_index_spares_a_pinned_platform(self):
        own, = (entry["digest"] for entry in json.loads(self.index)["manifests"] if entry["platform"]["architecture"] == OWN)
        self.node.run("pin", f"r.test/app@{own}")
        self.node.run("rm", APP)
        self.assert_pins(4)

    def test_the_pins_of_earlier_versions_end_with_their_images(self):
        self.node.run("pin", *(blob["id"] for blob in self.blobs()))
        self.node.run("unpin", OTHER)
        self.assert_pins(5)
        self.node.run("unpin", APP)
        self.assert_pins(0)

    def test_an_earlier_versions_pin_does_not_end_through_another_tag(self):
        stable = "r.test/app:stable"
        self.registry.put("app", INDEX, self.index, "stable")
        self.node.run("images", "fetch", stable)
        for commands in ([], ["unpin"], ["pin", "unpin"], ["rm"]):
            self.node.run("pin", *(blob["id"] for blob in self.blobs() if blob["name"] == stable))
            for command in commands:
                self.node.run(command, APP)
            self.assert_pins(5)
            self.node.run("unpin", stable)
            self.assert_pins(0)

    def test_rm_ends_an_earlier_versions_pin_on_a_shared_layer(self):
        self.node.run("pin", *(blob["id"] for blob in self.blobs()))
        self.node.run("unpin", APP)
        self.node.run("rm", OTHER)
        self.assert_pins(0)

    def test_old_and_new_pins_spare_each_other(self):
        for first, second in ((APP, OTHER), (OTHER, APP)):
            self.node.run("pin", *(blob["id"] for blob in self.blobs()), APP)
            self.node.agent.stop()
            self.node.restart_agent().run("unpin", first)
            self.assert_pins(5)
            self.node.run("unpin", second)
            self.assert_pins(0)

    def corrupt(self, data):
        path, = (path for path in files_in(self.node.store) if path.read_bytes() == data)
        flip_bytes(path, [10])
        return path

    def test_verify_reports_a_corrupt_layer_that_a_later_image_shares(self):
        self.corrupt(self.base)
        self.assert_refused(self.node.start("verify", APP, "--stall-timeout", "1s"), (CORRUPT, f"{APP}.* is corrupt"))

    def test_verify_repairs_a_manifest_and_then_its_layers(self):
        intact, = self.node.run("verify", APP, "--json").json_lines()
        self.assertEqual((intact["name"], round(intact["bytes"] / 1024), intact["repaired"]), (APP, 294, False))
        self.mirror().run("images", "fetch", APP)
        own, = (entry["digest"] for entry in json.loads(self.index)["manifests"] if entry["platform"]["architecture"] == OWN)
        self.corrupt(self.registry.resources[f"/v2/app/manifests/{own}"][1])
        base = self.corrupt(self.base)
        self.assertEqual(self.node.run("verify", APP, "--json").json_lines(), [intact | {"repaired": True}])
        self.assertEqual(base.read_bytes(), self.base)

    def test_verify_fails_for_parts_that_are_not_stored(self):
        self.node.run("rm", self.base_id())
        self.assert_refused(self.node.start("verify", APP), (CORRUPT, f"lacks sha256:{sha256(self.base)}.* `p2p pin {APP}`"))

    def test_images_fetch_takes_no_remembered_tag(self):
        self.node.run("replicate", APP, "--copies", 1, "--wait")
        self.registry.go_down()
        by_digest = f"{APP}@sha256:{sha256(self.index)}"
        self.assert_refused(self.node.start("images", "fetch", APP), (UNREACHABLE, f"run: p2p images fetch {by_digest}"))
        self.assertEqual(self.get(self.node, "manifests/v1").body, self.index)
        self.node.run("images", "fetch", by_digest)
        self.mirror().run("images", "fetch", by_digest)

    def test_only_a_terminal_gets_one_row_for_each_image(self):
        self.node.run("pin", APP)
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        subprocess.run([BINARY, "list"], env=self.env | self.node.env, stdout=theirs, check=True)
        os.write(theirs, b"end")
        os.close(theirs)
        text = b""
        while not text.endswith(b"end"):
            text += os.read(ours, 4096)
        self.assertEqual([line.split()[:6] for line in text.decode().splitlines()[1:-1]],
                         [["(image)", name, "294", "KiB", "complete", kept] for name, kept in ((APP, "pinned"), (OTHER, "-"))])
        self.assertEqual(str(self.node.run("list").out).count("r.test/"), 9)


if __name__ == "__main__":
    unittest.main()
