"""An upgrade of the last release's Helm chart to the new one, on a real control plane without nodes."""

import contextlib
import json
import os
import shutil
import unittest

from tests.kit.checkout import ROOT
from tests.kit.releases import LAST_RELEASE
from tools.lab.cluster import network
from tools.lab.cluster.kube_control import CHART, CONTROL, CONTROL_PROGRAMS, ControlPlane, extract_chart
from tools.lab.cluster.testbed import Command, Failed

PATH = os.pathsep.join([str(ROOT / "build/lab/kubernetes/bin"), os.environ["PATH"]])
# The volumes and claims of this chart stay in the Helm release through every upgrade.
VERSION_0_3 = "6581126"
AFFINITY = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "gpu", "operator": "Exists"}]}]}}
PLACEMENTS = ({}, {"tolerations": [{"key": "gpu", "operator": "Exists"}]}, {"nodeAffinity": AFFINITY, "nodeSelector": {"pool": "a"}})


class Charts(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if missing := [name for name in CONTROL_PROGRAMS if not shutil.which(name, path=PATH)]:
            raise unittest.SkipTest(f"there is no {', '.join(missing)} here (./dev lab kubernetes random --steps 1 installs them)")
        try:
            network.check_possible()
            cls.plane = cls.enterClassContext(ControlPlane(PATH, (), ROOT / "build/lab/kubernetes-logs/charts"))
            cls.charts = {}
            for commit in (VERSION_0_3, LAST_RELEASE):
                (cls.plane.folder / commit).mkdir()
                cls.charts[commit] = extract_chart(commit, cls.plane.folder / commit)
        except network.CannotRun as reason:
            raise unittest.SkipTest(str(reason))
        cls.plane.start_control_plane(manager_flags=["--pvclaimbinder-sync-period=1s"])
        shutil.copy(cls.plane.folder / "api.crt", cls.plane.folder / "ca.crt")

    def helm(self, command, *words):
        self.plane.output_of(Command(CONTROL, ("helm", command, "p2p", "--namespace=p2p", *words)))

    def upgrade(self, *flags):
        self.helm("upgrade", ROOT / CHART, "--reset-then-reuse-values", "--set=image=registry.example/p2p:new", *flags)

    @contextlib.contextmanager
    def installed(self, commit, agent, namespaces=("default",)):
        """A release of the last chart, which was first installed from that of `commit`. Yields its revision."""
        values = {"image": "registry.example/p2p:old", "agent": agent, "tracker": {"count": 1, "persistence": {"enabled": True}},
                  "models": [{"name": "llama", "source": "hf://org/model@v1", "namespaces": namespaces}]}
        self.helm("install", self.charts[commit], "--create-namespace", f"--values={self.plane.write_json('values.json', values)}")
        try:
            if commit != LAST_RELEASE:
                self.helm("upgrade", self.charts[LAST_RELEASE], "--reuse-values")
            yield 1 if commit == LAST_RELEASE else 2
        finally:
            self.helm("uninstall", "--no-hooks")
            self.plane.wait_for("the model's volume to go", lambda: "llama" not in str(self.volumes()))

    def volumes(self):
        items = self.plane.get("persistentvolumes,persistentvolumeclaims", "--all-namespaces")["items"]
        return {each["metadata"]["name"]: (each["metadata"]["uid"], each["metadata"].get("deletionTimestamp")) for each in items}

    def run_controller(self, report="ok\n"):
        """Runs the new binary with the release's settings and account, until its report has that text."""
        plane, status = self.plane, self.plane.folder / "status"
        status.write_text("")
        (plane.folder / "token").write_text(plane.kubectl("--namespace=p2p", "create", "token", "p2p-controller"))
        *words, settings = plane.get("--namespace=p2p", "deployment/p2p-controller")["spec"]["template"]["spec"]["containers"][0]["args"]
        settings = {**json.loads(settings), "credentials": str(plane.folder), "report": str(status)}
        plane.start("p2p", CONTROL, os.environ["P2P_BINARY"], *words, json.dumps(settings),
                    variables={"KUBERNETES_SERVICE_HOST": plane.address(CONTROL), "KUBERNETES_SERVICE_PORT": "6443"})
        try:
            plane.wait_until("p2p", lambda: report in status.read_text(), 120)
        finally:
            plane.kill("p2p")

    def test_unchanged_values_keep_all_volumes_through_upgrades_and_a_rollback(self):
        for commit in self.charts:
            for agent in PLACEMENTS:
                with self.subTest(commit=commit, agent=agent), self.installed(commit, agent) as revision:
                    self.run_controller()
                    before = self.volumes()
                    self.assertEqual(set(before), {"llama", "p2p-model-llama.default", "p2p-tracker"})
                    self.upgrade()
                    self.run_controller()
                    self.upgrade()
                    self.assertEqual(self.volumes(), before)
                    self.helm("rollback", revision)
                    self.assertEqual(self.volumes(), before)

    def test_reuse_values_works_unless_it_keeps_the_defaults_of_a_chart_before_0_9_0(self):
        upgrade = ("upgrade", ROOT / CHART, "--reuse-values", "--set=image=registry.example/p2p:new")
        with self.installed(LAST_RELEASE, {}):
            self.helm(*upgrade)
        with self.installed(VERSION_0_3, {}), self.assertRaisesRegex(Failed, "upgrade with --reset-then-reuse-values"):
            self.helm(*upgrade)

    def test_a_kept_volume_is_replaced_once_the_placement_changes(self):
        with self.installed(VERSION_0_3, PLACEMENTS[1]):
            self.upgrade()
            self.upgrade(f"--set-json=agent.nodeAffinity={json.dumps(AFFINITY)}")
            self.run_controller()
            self.assertIn("gpu", str(self.plane.get("persistentvolume/p2p-model-llama.default")["spec"]["nodeAffinity"]))

    def test_a_later_namespace_gets_its_claim_and_others_grant_no_rights(self):
        def may_patch(namespace):
            return self.plane.run_on(CONTROL, "kubectl", "auth", "can-i", "patch", "persistentvolumeclaims/llama", f"--namespace={namespace}",
                                     "--as=system:serviceaccount:p2p:p2p-controller").returncode == 0

        with self.installed(LAST_RELEASE, {}, ("default", "later")):
            self.upgrade()
            self.run_controller('namespaces "later" not found')
            self.plane.kubectl("create", "namespace", "later")
            self.run_controller()
            self.assertEqual(self.plane.get("--namespace=later", "pvc/llama")["status"]["phase"], "Bound")
            self.assertFalse(may_patch("later"))

            # Only the repair of a claim that is deleted under a pod needs the upgrade.
            pod = {"nodeName": "n1", "volumes": [{"name": "model", "persistentVolumeClaim": {"claimName": "llama"}}]}
            self.plane.kubectl("--namespace=later", "run", "app", "--image=app", f"--overrides={json.dumps({'spec': pod})}")
            self.plane.kubectl("--namespace=later", "delete", "pvc/llama", "--wait=false")
            self.run_controller("stop the claim's pods, or run helm upgrade")
            self.upgrade()
            self.run_controller()
            self.assertEqual([may_patch(each) for each in ("default", "later", "kube-system")], [True, True, False])
            self.plane.kubectl("--namespace=later", "delete", "pod/app", "--force", "--ignore-not-found")

    def test_renaming_a_model_keeps_another_claim_that_took_its_name(self):
        self.check_another_claim("--set=models[0].name=other,models[0].source=hf://org/model@v1")

    def test_so_does_removing_the_last_model_after_its_volume_has_left_the_release(self):
        self.check_another_claim("--set-json=models=[]", "--set=agent.nodeSelector.pool=b")

    def check_another_claim(self, change, earlier=None):
        with self.installed(VERSION_0_3, {}):
            self.plane.wait_for("the binding", lambda: self.plane.get("pvc/llama")["status"]["phase"] == "Bound")
            if earlier:
                self.upgrade(earlier)
            self.plane.kubectl("delete", "pvc/llama")
            self.plane.kubectl("create", "--filename", self.plane.write_json("claim.json", {
                "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "llama"},
                "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "5Gi"}}}}))
            before = self.volumes()["llama"]
            with self.assertRaisesRegex(Failed, "default/llama is not p2p's"):
                self.upgrade(change)
            self.plane.kubectl("annotate", "pvc/llama", "helm.sh/resource-policy=keep")
            self.upgrade(change)
            self.assertEqual(self.volumes()["llama"], before)
            self.plane.kubectl("delete", "pvc/llama")

    def test_private_images_are_refused_without_a_cluster_key(self):
        with self.installed(LAST_RELEASE, {}):
            self.upgrade("--set=servePrivate={ghcr.io}")
            self.plane.kubectl("--namespace=p2p", "create", "secret", "generic", "empty")
            with self.assertRaisesRegex(Failed, "servePrivate needs a cluster key"):
                self.upgrade("--set=clusterKey.existingSecret=empty")


if __name__ == "__main__":
    unittest.main()
