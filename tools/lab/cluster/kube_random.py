#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Changes a Kubernetes cluster at random, and checks the chart's rule after each step.

The rule: the cluster returns to what the values say, or a pod turns unready and an event says why. An upgrade succeeds, or changes nothing.
The control plane and p2p's containers are real; kube_kubelet.py stands in for the kubelets. A seed gives the same steps, but not the same timing.
Needs root. Exit code 0: no violation. 1: a violation. 77: the lab cannot run here.
"""

import argparse
import collections
import contextlib
import copy
import json
import os
import pathlib
import random
import re
import shutil
import socket
import stat
import sys
import time
from collections.abc import Callable, Iterator

from tests.kit.checkout import ROOT
from tests.kit.releases import LAST_RELEASE
from tools.lab.cluster import network
from tools.lab.cluster.kube_control import CHART, CONTROL, ControlPlane, extract_chart, search_path
from tools.lab.cluster.kube_kubelet import Api, Json, Kubelet, path_of
from tools.lab.cluster.kube_rule import DEDICATED, LEAVING_TAINTS, STARTUP_TAINT, ZONE, Files, Rule, is_deleted, read_files, taints_of
from tools.lab.cluster.testbed import Command, Failed, executable, run_lab

NODES, NAMESPACES, MODELS = ("n1", "n2", "n3"), ("default", "red", "blue"), ("llama", "bert")
SETTLE_S = 90
TICK_S = 0.1
MOST_APPS = 3
CROWD = 500
# Whether the webhook hangs, and its failurePolicy. The API server lets a write pass a slow one after the timeout.
WEBHOOKS = {"failing": (False, "Fail"), "hanging": (True, "Fail"), "slow": (True, "Ignore")}
WEBHOOK_TIMEOUT_S = 10
AFFINITY = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
    {"matchExpressions": [{"key": "pool", "operator": "NotIn", "values": ["b"]}]}]}}
CHOICES: dict[tuple[str, str], list[object]] = {
    ("agent", "nodeSelector"): [{}, {}, {"pool": "a"}], ("agent", "nodeAffinity"): [{}, {}, AFFINITY],
    ("agent", "tolerations"): [[{"operator": "Exists"}], [{"operator": "Exists", "effect": "NoSchedule"}]],
    ("store", "path"): ["/var/lib/p2p", "/mnt/large/p2p"], ("tracker", "count"): [1, 2]}
# Kubernetes rejects each of these.
REJECTED: list[tuple[str, str, object]] = [("priorityClass", "value", 7), ("agent", "nodeSelector", {"pool": "a b"}),
                                           ("tracker", "tolerations", [{"operator": "Sometimes"}]),
                                           ("agent", "resources", {"requests": {"memory": "1Gi"}})]
KINDS = "daemonsets,deployments,services,configmaps,priorityclasses,persistentvolumes,persistentvolumeclaims"


class Driver:
    def __init__(self, plane: ControlPlane, options: argparse.Namespace) -> None:
        self.plane, self.options, self.random = plane, options, random.Random(options.seed)
        self.api = Api(plane)
        self.kubelet = Kubelet(plane, self.api, options.binary)
        self.chart = extract_chart(LAST_RELEASE, plane.folder) if options.released else ROOT / CHART
        self.sources: dict[str, Files] = {}
        self.values: Json = {
            "image": "registry.example/p2p:lab", "clusterKey": {"existingSecret": "key"}, "registries": ["docker.io"], "models": [],
            "startupTaint": STARTUP_TAINT, "containerd": {"restart": False}, "agent": {"maxUnavailable": "100%"}, "priorityClass": {},
            "store": {"minFree": 0}, "tracker": {}}
        for (section, key), choices in CHOICES.items():
            self.values[section][key] = choices[0]
        self.values["startupTaintTimeoutSeconds"] = 0  # a time limit would hide a taint that is stuck
        self.rule = Rule(self.kubelet, self.values, self.sources)
        self.applied: set[str] = set()
        self.apps = 0

    def boot(self) -> None:
        plane, folder = self.plane, self.plane.folder
        (folder / "hosts").write_text(f"{plane.address(CONTROL)} p2p-tracker.p2p.svc p2p-tracker-2.p2p.svc\n")
        key = ("--cluster-key", folder / "cluster.key")
        plane.output_of(Command(CONTROL, (self.options.binary, "keygen", "-o", key[1])))
        plane.start("tracker", CONTROL, self.options.binary, "tracker", "--listen=:7000", *key)
        plane.start("seeder", CONTROL, self.options.binary, "agent", f"--store={folder}/seeder", f"--socket={folder}/seeder.sock",
                    f"--tracker={plane.address(CONTROL)}:7000", *key)
        plane.wait_until("seeder", (folder / "seeder.sock").exists)
        for number, names in enumerate((["weights"], ["weights", "sub/config"], ["weights", "extra"], ["weights", "a/b/c"])):
            files = {name: self.random.randbytes(200_000) for name in names}
            for name, data in files.items():
                (folder / f"source-{number}/{name}").parent.mkdir(parents=True, exist_ok=True)
                (folder / f"source-{number}/{name}").write_bytes(data)
            path = folder / f"source-{number}" / ("weights" if len(names) == 1 else "")
            self.sources[plane.output_of(Command(CONTROL, (self.options.binary, "seed", path, f"--agent={folder}/seeder.sock"))).strip()] = files
        for namespace in ("p2p", *NAMESPACES):
            self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
        plane.kubectl("--namespace=p2p", "create", "secret", "generic", "key", f"--from-file={key[1]}")
        for node in NODES:
            self.add_node(node)
        self.values["models"] = [self.random_model(MODELS[0])]
        self.must_upgrade()
        self.settle()

    # ---- waiting

    def wait(self, complaints: Callable[[], list[str]]) -> None:
        deadline = time.monotonic() + SETTLE_S
        while True:
            self.kubelet.tick()
            if not (left := complaints()):
                return
            if time.monotonic() > deadline:
                raise Failed(f"after {SETTLE_S} s: " + "; ".join(left))
            time.sleep(TICK_S)

    def settle(self) -> None:
        self.wait(self.rule.violations)

    def await_event(self, text: str) -> None:
        self.wait(lambda: [f"no event says: {text}"] * (not self.rule.is_reported(text)))

    def run(self, *words: object) -> tuple[int, str]:
        """Keeps the kubelets going meanwhile. Returns the exit code and the output."""
        (self.plane.folder / "command.log").write_text("")
        self.plane.start("command", CONTROL, *words)
        self.wait(lambda: [f"{words[0]} is still running"] * (self.plane.processes["command"].poll() is None))
        return self.plane.processes.pop("command").returncode, self.plane.log_of("command")

    # ---- values

    def upgrade(self, values: Json) -> tuple[int, str]:
        common = ("p2p", self.chart, "--namespace=p2p", f"--values={self.plane.write_json('values.json', values)}")
        if not self.options.no_lookups:
            return self.run("helm", "upgrade", "--install", "--history-max=2", *common)
        rendered = self.plane.folder / "rendered.yaml"
        rendered.write_text(self.plane.output_of(Command(CONTROL, ("helm", "template", *common))))
        code, output = self.run("kubectl", "apply", "--output=name", f"--filename={rendered}")
        names = {line for line in output.splitlines() if " " not in line}
        if errors := [line for line in output.splitlines() if line.startswith("Error")]:
            code = int(not all(re.search(r'namespaces "\w+" not found', line) for line in errors))  # a later sync adds their Roles
        if code == 0 and (gone := self.applied - names):
            self.plane.kubectl("--namespace=p2p", "delete", "--ignore-not-found", "--wait=false", *gone)
        self.applied = names
        return code, output

    def must_upgrade(self) -> None:
        code, output = self.upgrade(self.values)
        if code != 0:
            raise Failed(f"the upgrade has failed: {output[-600:]}")

    def random_model(self, name: str) -> Json:
        return {"name": name, "source": self.random.choice(list(self.sources)),
                "namespaces": self.random.sample(NAMESPACES, self.random.randint(1, 2)), "nodeSelector": self.random.choice([{}, {}, {"gpu": "yes"}])}

    def change_value(self) -> str:
        section, key = self.random.choice(list(CHOICES))
        self.values[section][key] = self.random.choice([each for each in CHOICES[section, key] if each != self.values[section][key]])
        self.must_upgrade()
        return f"{section}.{key}={json.dumps(self.values[section][key])}"

    def change_model(self) -> str:
        name = self.random.choice(MODELS)
        added = [self.random_model(name)] if self.random.random() < 0.8 else []
        self.values["models"] = [model for model in self.values["models"] if model["name"] != name] + added
        self.must_upgrade()
        return f"{name}: {[(model['namespaces'], model['nodeSelector']) for model in added] or 'removed'}"

    def reject_value(self) -> str:
        def generations() -> object:
            return [(each["metadata"]["name"], each["metadata"]["generation"]) for kind in ("daemonsets", "deployments")
                    for each in self.api.items(f"/apis/apps/v1/{kind}")]

        section, key, value = self.random.choice(REJECTED)
        if self.options.no_lookups:
            return "only Helm can refuse an upgrade"
        values, before = copy.deepcopy(self.values), generations()
        values[section][key] = value
        values["store"]["maxIdle"] = "3d"
        values["tracker"]["extraArgs"] = ["--verbose"]
        if self.upgrade(values)[0] == 0 or generations() != before:
            raise Failed(f"the upgrade with {section}.{key}={value} was not refused before it changed something")
        return f"{section}.{key}"

    # ---- objects

    def delete_object(self) -> str:
        """The namespace, the controller, its RBAC and the key are excepted from the rule."""
        items = self.plane.get(KINDS, "--all-namespaces", "--selector=app.kubernetes.io/part-of=p2p")["items"]
        names = sorted((each["kind"], each["metadata"]["name"], each["metadata"].get("namespace", "p2p")) for each in items)
        kind, name, namespace = self.random.choice([each for each in names if each[1] not in ("p2p-controller", "p2p-cleanup")])
        self.plane.kubectl(f"--namespace={namespace}", "delete", kind, name, "--wait=false", "--ignore-not-found")
        if not kind.startswith("PersistentVolume"):
            self.await_event(f"{kind} {name} was deleted")
            self.must_upgrade()
        return f"{kind} {name}"

    def edit_object(self) -> str:
        def in_pod(**spec: Json) -> Json:
            return {"template": {"spec": spec}}

        source = in_pod(containers=[{"name": "model", "env": [{"name": "P2P_LINK", "value": "p2p://" + "A" * 43}]}])
        kind, name, patch, text = self.random.choice([
            ("Service", "p2p-tracker", {"selector": {"x": "y"}}, "has the spec."),
            ("DaemonSet", "p2p-agent", in_pod(nodeSelector={"gpu": "yes"}), "has the spec."),
            ("DaemonSet", "p2p-agent", in_pod(containers=[{"name": "agent", "image": "edited"}]), "differs"),
            *(("DaemonSet", f"p2p-model-{model['name']}", source, "differs") for model in self.values["models"])])
        self.plane.kubectl("--namespace=p2p", "patch", kind, name, f"--patch={json.dumps({'spec': patch})}")
        self.await_event(f"{kind} {name} {text}")
        self.plane.kubectl("--namespace=p2p", "delete", kind, name)
        self.must_upgrade()
        return f"{kind} {name}"

    def delete_claim(self) -> str:
        """Sometimes another claim takes its name, if that is faster than p2p."""
        namespace, name = self.random.choice(NAMESPACES), self.random.choice(MODELS)
        claims = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
        with_volume, is_taken = self.random.random() < 0.5, self.random.random() < 0.15
        self.api.call("DELETE", f"{claims}/{name}")
        if with_volume:
            self.api.call("DELETE", f"/api/v1/persistentvolumes/p2p-model-{name}.{namespace}")
        if is_taken and self.api.call("GET", f"/api/v1/namespaces/{namespace}"):
            time.sleep(0.2)
            spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
            self.api.call("POST", claims, {"metadata": {"name": name}, "spec": spec})
            self.settle()
            self.api.call("DELETE", f"{claims}/{name}")
        return f"{namespace}/{name}{' and its volume' * with_volume}{', then taken' * is_taken}"

    def delete_pod(self) -> str:
        pods = sorted(self.kubelet.pods.values(), key=lambda pod: (pod.node, pod.workload))
        pod = pods[int(self.random.random() * len(pods))]
        self.api.call("DELETE", pod.path)
        return f"{pod.workload} on {pod.node}"

    def toggle_namespace(self) -> str:
        name = self.random.choice(NAMESPACES[1:])
        path = f"/api/v1/namespaces/{name}"
        if self.api.call("DELETE", path):
            self.wait(lambda: [f"the namespace {name} is still there"] * bool(self.api.call("GET", path)))
            if self.random.random() < 0.5:
                return f"{name} deleted"
        self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        self.settle()  # its claims need no upgrade
        self.must_upgrade()  # later steps delete claims that are in use, and their repair needs the Role
        return f"{name} created"

    def start_app(self) -> str:
        apps = sorted((pod for pod in self.kubelet.listed if pod["metadata"]["namespace"] != "p2p"), key=lambda pod: pod["metadata"]["name"])
        for pod in apps[:1 - MOST_APPS]:
            self.api.call("DELETE", path_of(pod))
        usable = [(model, namespace) for model in self.values["models"] for namespace in model["namespaces"]
                  if self.api.call("GET", f"/api/v1/namespaces/{namespace}/serviceaccounts/default")
                  and any(self.rule.gets(node, model) and not node["spec"].get("unschedulable") for node in self.api.items("/api/v1/nodes"))]
        if not usable:
            return "no claim to mount"
        model, namespace = self.random.choice(usable)
        self.apps += 1
        name = f"app-{self.apps:05}"
        self.rule.mounted[name] = self.sources[model["source"]]
        self.api.call("POST", f"/api/v1/namespaces/{namespace}/pods", {"metadata": {"name": name}, "spec": {
            "automountServiceAccountToken": False, "volumes": [{"name": "model", "persistentVolumeClaim": {"claimName": model["name"]}}],
            "tolerations": [{"key": key, "operator": "Exists"} for key in (STARTUP_TAINT, DEDICATED["key"], *LEAVING_TAINTS)],
            "containers": [{"name": "app", "image": "app", "command": ["sleep", "infinity"],
                            "volumeMounts": [{"name": "model", "mountPath": "/model"}]}]}})
        return f"{name} with {namespace}/{model['name']}"

    # ---- nodes

    def add_node(self, name: str) -> None:
        root = self.kubelet.root(name)
        shutil.rmtree(root, ignore_errors=True)
        for folder in ("etc/containerd", "run/containerd"):
            (root / folder).mkdir(parents=True)
        (root / "etc/containerd/config.toml").write_text(
            'version = 2\n[plugins."io.containerd.grpc.v1.cri".registry]\n  config_path = "/etc/containerd/certs.d"\n')
        os.mknod(root / "run/containerd/containerd.sock", stat.S_IFSOCK)
        # n1 always has room for the trackers and the controller.
        self.api.call("POST", "/api/v1/nodes", {
            "metadata": {"name": name, "labels": {"kubernetes.io/os": "linux", "kubernetes.io/hostname": name,
                                                  "gpu": self.random.choice(["yes", "no"]),
                                                  "pool": "a" if name == NODES[0] else self.random.choice("ab")}},
            "spec": {"taints": [{"key": STARTUP_TAINT, "effect": "NoSchedule"}]},
            "status": {"capacity": {"cpu": "8", "memory": "8Gi", "pods": "50"}, "conditions": [{"type": "Ready", "status": "True"}]}})

    def replace_node(self) -> str:
        name = self.random.choice(NODES)
        self.kubelet.power_off(name)
        self.api.call("DELETE", f"/api/v1/nodes/{name}")
        for pod in self.api.items(f"/api/v1/pods?fieldSelector=spec.nodeName={name}"):
            self.api.call("DELETE", path_of(pod), {"gracePeriodSeconds": 0})
        self.add_node(name)
        return name

    @contextlib.contextmanager
    def webhook(self, kind: str, labels: dict[str, str]) -> Iterator[None]:
        """Intercepts p2p's changes of the Nodes with these labels."""
        hangs, policy = WEBHOOKS[kind]
        path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
        with socket.socket() as server:
            server.bind(("127.0.0.1", 0))
            if hangs:
                server.listen(CROWD)
            self.api.call("POST", path, {"metadata": {"name": "lab"}, "webhooks": [{
                "name": "lab.p2p.example", "admissionReviewVersions": ["v1"], "sideEffects": "None", "failurePolicy": policy,
                "timeoutSeconds": WEBHOOK_TIMEOUT_S, "clientConfig": {"url": f"https://127.0.0.1:{server.getsockname()[1]}/"},
                "objectSelector": {"matchLabels": labels},
                "matchConditions": [{"name": "p2p", "expression": "request.userInfo.username != 'admin'"}],
                "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["nodes"]}]}]})
            time.sleep(1)  # the API server loads it in the background
            yield
            self.api.call("DELETE", f"{path}/lab")

    def await_untainted(self, selector: str) -> None:
        self.wait(lambda: [f"{node['metadata']['name']} keeps the start-up taint" for node in self.api.items(
            f"/api/v1/nodes?labelSelector={selector}") if STARTUP_TAINT in taints_of(node)][:5])

    def break_webhook(self) -> str:
        """All nodes get the start-up taint again, and a webhook covers one of them."""
        nodes = {node["metadata"]["name"]: node for node in self.api.items("/api/v1/nodes") if self.rule.has_agent(node)}
        kind, covered = self.random.choice(list(WEBHOOKS)), self.random.choice(list(nodes))
        with self.webhook(kind, {"kubernetes.io/hostname": covered}):
            for name, node in nodes.items():
                taints = [*node["spec"].get("taints", []), {"key": STARTUP_TAINT, "effect": "NoSchedule"}]
                self.api.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": taints}})
            for name in nodes:
                if name != covered or kind == "slow":
                    self.await_untainted(f"kubernetes.io/hostname={name}")
                else:
                    self.await_event(f"from the node {name}: ")
        return f"{kind} for {covered}"

    def add_crowd(self) -> str:
        """Nodes without pods join, so only the time limit frees them. A webhook covers every tenth."""
        kind = self.random.choice(list(WEBHOOKS))
        self.values["startupTaintTimeoutSeconds"] = 1
        self.must_upgrade()
        self.settle()
        with self.webhook(kind, {"crowd": "covered"}):
            for number in range(CROWD):
                self.api.call("POST", "/api/v1/nodes", {
                    "metadata": {"name": f"crowd-{number}", "labels": {"crowd": "free" if number % 10 else "covered"}},
                    "spec": {"taints": [{"key": STARTUP_TAINT, "effect": "NoSchedule"}]}})
            start = time.monotonic()
            self.await_untainted("crowd=free")
            seconds = time.monotonic() - start
            for model in self.values["models"]:
                unlabelled = f"/api/v1/nodes?labelSelector=crowd=free,!p2p-model/{model['name']}"
                self.wait(lambda: ["nodes lack a label"] * bool(self.api.items(unlabelled)))
        self.await_untainted("crowd")
        self.api.call("DELETE", "/api/v1/nodes?labelSelector=crowd")
        self.values["startupTaintTimeoutSeconds"] = 0
        self.must_upgrade()
        return f"{CROWD} nodes and a {kind} webhook; the others were free {seconds:.1f} s after the last had joined"

    def relabel_node(self) -> str:
        name = self.random.choice(NODES)
        choices: dict[str, list[str | None]] = {ZONE: ["z1", "z2", None], "gpu": ["yes", "no"], f"p2p-model/{MODELS[0]}": ["ready", "absent", None],
                                                "pool": ["a"] if name == NODES[0] else ["a", "b"]}
        key = self.random.choice(list(choices))
        labels = {key: self.random.choice(choices[key])}
        self.api.call("PATCH", f"/api/v1/nodes/{name}", {"metadata": {"labels": labels}})
        return f"{name} {labels}"

    def taint_node(self) -> str:
        """Adds or removes a taint or the cordon."""
        key = self.random.choice([STARTUP_TAINT, DEDICATED["key"], "cordon", *LEAVING_TAINTS])
        name = self.random.choice(NODES if key == STARTUP_TAINT else NODES[1:])
        spec = self.api.call("GET", f"/api/v1/nodes/{name}")["spec"]
        taints = [taint for taint in spec.get("taints", []) if taint["key"] != key]
        adds = not spec.get("unschedulable") if key == "cordon" else taints == spec.get("taints", [])
        taint = DEDICATED if key == DEDICATED["key"] else {"key": key, "effect": "NoSchedule"}
        self.api.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"unschedulable": adds} if key == "cordon" else {"taints": taints + [taint] * adds}})
        return f"{name} {'+' if adds else '-'}{key}"

    def corrupt_file(self) -> str:
        copies = [(node["metadata"]["name"], model) for node in self.api.items("/api/v1/nodes") for model in self.values["models"]
                  if self.rule.gets(node, model)]
        if not copies:
            return "no model on any node"
        node, model = self.random.choice(copies)
        link = self.rule.model_folder(node, model)
        file, agent = link / "weights", f"--agent={self.kubelet.root(node)}/run/p2p/agent.sock"
        kind = self.random.choices(["rot", "overwrite", "delete", "add", "unlink", "unpin", "rm", "hosts.toml"], [6, 4, 3, 3, 3, 1, 1, 1])[0]
        if kind in ("rot", "overwrite"):
            before = file.stat()
            with open(file, "r+b") as opened:
                opened.write(b"corrupt")
            if kind == "rot":  # only a scrub finds this
                os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
                self.run(self.options.binary, "verify", link.resolve().name, agent)
        elif kind in ("unpin", "rm"):
            self.run(self.options.binary, kind, link.resolve().name, agent)
        elif kind == "add":
            (link / "stray").write_text("stray")
        else:
            {"delete": file, "unlink": link, "hosts.toml": self.kubelet.root(node) / "etc/containerd/certs.d/docker.io/hosts.toml"}[kind].unlink()
        return f"{kind} of {model['name']} on {node}"

    def delete_store(self) -> str:
        node = self.random.choice([node["metadata"]["name"] for node in self.api.items("/api/v1/nodes") if self.rule.has_agent(node)])
        is_whole, pods = self.random.random() < 0.5, [pod for pod in self.kubelet.pods.values() if pod.node == node]
        folder = self.kubelet.root(node) / self.values["store"]["path"][1:] / ("" if is_whole else "store")
        for pod in pods * is_whole:
            if pod.workload == "app":
                self.api.call("DELETE", pod.path)
        while folder.exists():
            shutil.rmtree(folder, ignore_errors=True)
        if is_whole:
            self.await_event("store.path was deleted")
            self.api.call("DELETE", next(pod.path for pod in pods if pod.workload == "p2p-agent"))
        return f"{folder.name} on {node}"

    def remove_all_models(self) -> str:
        for pod in self.kubelet.listed:
            if pod["metadata"]["namespace"] != "p2p" and not is_deleted(pod):
                self.api.call("DELETE", path_of(pod))
        self.values["models"] = []
        self.must_upgrade()
        folders = [self.rule.model_folder(node["metadata"]["name"], {"name": ".versions"}) for node in self.api.items("/api/v1/nodes")
                   if self.rule.has_agent(node)]
        self.wait(lambda: [f"{folder} is not empty" for folder in folders if read_files(folder)])
        return "their files are gone"


WEIGHTS: dict[Callable[[Driver], str], int] = {
    Driver.change_value: 3, Driver.change_model: 4, Driver.reject_value: 1, Driver.delete_object: 3, Driver.delete_claim: 3, Driver.delete_pod: 3,
    Driver.toggle_namespace: 1, Driver.start_app: 3, Driver.replace_node: 2, Driver.relabel_node: 5, Driver.taint_node: 6, Driver.corrupt_file: 5,
    Driver.edit_object: 1, Driver.delete_store: 1, Driver.break_webhook: 1, Driver.add_crowd: 1}


def drive(driver: Driver, steps: int) -> int:
    driver.boot()
    plan = random.Random(driver.options.seed).choices(list(WEIGHTS), list(WEIGHTS.values()), k=steps)
    for number, step in enumerate([*plan, Driver.remove_all_models], 1):
        start, detail = time.monotonic(), ""
        try:
            detail = step(driver)
            driver.settle()
        except Failed as problem:
            print(f"{number:4} {step.__name__} {detail}: VIOLATION: {problem}")
            return 1
        print(f"{number:4} {time.monotonic() - start:5.1f} s  {step.__name__} {detail}", flush=True)
    counts = collections.Counter(step.__name__ for step in plan)
    print(f"no violation in {steps} steps of seed {driver.options.seed}: {', '.join(f'{count} {name}' for name, count in counts.most_common())}")
    return 0


def run(options: argparse.Namespace) -> int:
    path = search_path(options.programs.resolve(), ["bwrap", "setpriv"])
    logs = ROOT / f"build/lab/kubernetes-logs/seed-{options.seed}"
    with ControlPlane(path, NODES, logs) as plane, network.inside(plane.network.namespace(CONTROL)):
        plane.start_control_plane(["--disable-admission-plugins=TaintNodesByCondition"], [
            "--controllers=*,-node-lifecycle-controller", "--pvclaimbinder-sync-period=1s", "--kube-api-qps=200", "--kube-api-burst=400"])
        driver = Driver(plane, options)
        try:
            return drive(driver, options.steps)
        finally:
            driver.kubelet.power_off()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=500)
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--released", action="store_true", help="use the chart of the last release; pass its --binary too")
    parser.add_argument("--no-lookups", action="store_true", help="render the chart without the cluster, then apply and prune, as Argo CD does")
    parser.add_argument("--programs", type=pathlib.Path, default=ROOT / "build/lab/kubernetes", help="where Kubernetes, Helm and etcd are installed")
    options = parser.parse_args()
    return run_lab("kubernetes", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
