"""The requests that Docker 29.1 and later add to a pull: for the platform's attestation, and for that one's referrers."""

import json
import unittest

from tests.e2e.replicas.replicas_images_test import APP, INDEX, OWN, Images
from tests.kit.harness import UNREACHABLE
from tests.kit.upstream import request

DOCKER = {"User-Agent": "docker/29.1.0 go/go1.25"}


class Attestations(Images):
    def setUp(self):
        super().setUp()
        self.node = self.mirror()
        entries = json.loads(self.registry.push_image(attested=True)[0])["manifests"]
        self.image, = (entry["digest"] for entry in entries if entry["platform"]["architecture"] == OWN)
        self.attestation, = (entry["digest"] for entry in entries if self.image in entry.get("annotations", {}).values())

    def pull(self, host, *manifests):
        self.assertEqual(self.get(host, "manifests/v1").status, 200)
        for digest in manifests:
            response = self.get(host, f"manifests/{digest}")
            self.assertEqual(response.status, 200, digest)
            manifest = json.loads(response.body)
            for blob in (manifest["config"], *manifest["layers"]):
                self.assertEqual(self.get(host, f"blobs/{blob['digest']}").status, 200)

    def assert_docker_pulls(self, host):
        self.pull(host, self.image, self.attestation)
        response = self.get(host, f"referrers/{self.attestation}", **DOCKER)
        self.assertEqual((response.status, response.headers["Content-Type"], json.loads(response.body).get("manifests")), (200, INDEX, []))

    def fail_attestation(self, status):
        self.registry.quirk = lambda handler: self.attestation in handler.path and handler.respond(status)

    def test_a_replica_has_only_its_platforms_attestation(self):
        self.warm(APP, "--wait", copies=1)
        self.assertEqual(len(self.replica_sizes(self.node)), 7)
        self.registry.go_down()
        self.assert_docker_pulls(self.mirror(space=None))

    def test_a_pin_fetches_the_attestation_that_a_pull_has_left_out(self):
        self.pull(self.node, self.image)
        self.node.run("verify", APP)
        self.node.run("pin", APP)
        self.node.run("gc")
        self.registry.go_down()
        self.node.agent.stop()
        self.node.restart_agent()
        self.assert_docker_pulls(self.node)

    def test_such_a_pin_keeps_the_images_name_and_gives_no_warning(self):
        self.pull(self.node, self.image)
        self.node.agent.stop()
        self.node.restart_agent()
        self.assertNotIn("warning", self.node.run("pin", APP).error_text())
        rows = self.node.run("list", "--json").json_lines()
        self.assertEqual([(row["name"], row["state"], row["pinned"]) for row in rows], [(APP, "complete", True)] * 7)

    def test_an_absent_attestation_is_skipped_but_a_failing_one_is_not(self):
        self.fail_attestation(503)
        self.assert_refused(self.node.start("replicate", APP, "--copies", 1), (UNREACHABLE, "cannot read"))
        self.fail_attestation(404)
        self.node.run("replicate", APP, "--copies", 1, "--wait")
        self.assertEqual(len(self.replica_sizes(self.node)), 4)
        self.assertIn("without its attestation", self.node.run("pin", APP).error_text())

        self.registry.quirk = self.registry.check_token
        self.node.run("replicate", APP, "--copies", 1, "--wait")
        self.assertEqual(len(self.replica_sizes(self.node)), 7)

    def test_an_outage_does_not_make_an_attestation_absent(self):
        self.pull(self.node, self.image)
        self.registry.go_down()
        self.assert_refused(self.node.start("pin", APP), (UNREACHABLE, f"the image without it is r.test/app@{self.image}"))
        self.assertFalse(any(row["pinned"] for row in self.node.run("list", "--json").json_lines()))
        self.node.run("pin", f"r.test/app@{self.image}")

    def test_an_attestation_without_its_layer_is_skipped(self):
        layer = json.loads(self.get(self.node, f"manifests/{self.attestation}").body)["layers"][0]["digest"]
        self.registry.quirk = lambda handler: layer in handler.path and handler.respond(404)
        self.node.run("images", "fetch", APP)
        self.node.run("replicate", APP, "--copies", 1, "--wait")
        self.assertEqual(len(self.replica_sizes(self.node)), 4)
        self.assertIn("skipping the attestation", self.node.agent.error_text())

    def test_an_outage_hides_no_other_signature(self):
        self.node.run("images", "fetch", APP)
        signatures = json.dumps({"manifests": [{"artifactType": "signature"}]}).encode()
        self.registry.quirk = lambda handler: "/referrers/" in handler.path and handler.respond(200, {"Content-Type": INDEX}, signatures)
        self.assertEqual(self.get(self.node, f"referrers/{self.attestation}", **DOCKER).body, signatures)

        self.registry.go_down()
        self.assert_docker_pulls(self.node)
        # 404 sends a runtime on to the registry, whose failure it then reports.
        self.assertEqual(self.get(self.node, f"referrers/{self.image}", **DOCKER).status, 404)
        for digest in (self.image, self.attestation):
            self.assertEqual(request(self.node.mirror, f"/v2/r.test/app/referrers/{digest}", **{"User-Agent": "cosign/v3"}).status, 503)

    def test_the_mirror_fails_no_pull_that_the_registry_can_serve(self):
        """If the registry has no referrers, containerd's client fails with any error of another host but 404."""
        self.node.run("images", "fetch", APP)
        for status in (401, 403, 429, 500):
            self.registry.quirk = lambda handler: "/manifests/sha256:" not in handler.path and handler.respond(status)
            for path in (f"referrers/{self.attestation}", "manifests/" + self.attestation.replace(":", "-")):
                self.assertEqual(self.get(self.node, path, **DOCKER).status, 404, (status, path))
        self.assertEqual(request(self.node.mirror, f"/v2/app/referrers/{self.attestation}?ns=unlisted.test", **DOCKER).status, 404)


if __name__ == "__main__":
    unittest.main()
