"""The chart's rule: the cluster returns to what the values say, or a pod turns unready and an event says why."""

import json
import pathlib
import socket
from collections.abc import Iterator
from typing import NamedTuple

from tools.lab.cluster.kube_kubelet import Json, Kubelet, Pod, first_child

STARTUP_TAINT = "p2p.example/starting"
DEDICATED = {"key": "dedicated", "effect": "NoExecute"}
LEAVING_TAINTS = ("karpenter.sh/disrupted", "ToBeDeletedByClusterAutoscaler")
ZONE = "topology.kubernetes.io/zone"
Files = dict[str, bytes]


class Fault(NamedTuple):
    text: str
    excuse: str = ""  # if p2p cannot repair it: what the event must name


def read_files(folder: pathlib.Path) -> Files:
    try:
        return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
    except OSError:
        return {}


def matches(terms: list[Json], labels: dict[str, str]) -> bool:
    return any(all((labels.get(each["key"]) in each["values"]) == (each["operator"] == "In") for each in term["matchExpressions"]) for term in terms)


def taints_of(node: Json) -> list[str]:
    return [taint["key"] for taint in node["spec"].get("taints", [])]


def is_deleted(item: Json) -> bool:
    return "deletionTimestamp" in item["metadata"]


class Rule:
    def __init__(self, kubelet: Kubelet, values: Json, sources: dict[str, Files]) -> None:
        self.kubelet, self.api, self.values, self.sources = kubelet, kubelet.api, values, sources
        self.mounted: dict[str, Files] = {}  # what each application pod must see, by its name

    def violations(self) -> list[str]:
        faults = list(self._faults())
        events = self.events()
        found = [fault.text for fault in faults if not fault.excuse]
        found += [f"no event says that {fault.text}" for fault in faults if fault.excuse and not self.is_reported(fault.excuse)]
        unready = [pod for pod in self.kubelet.pods.values() if not pod.is_ready() and not (faults and pod.workload == "p2p-controller")]
        found += [f"{pod.workload} on {pod.node} is not Ready: {events[pod]}" for pod in unready]
        return found + [f"{pod['metadata']['name']} is pending or stopping" for pod in self.kubelet.listed
                        if is_deleted(pod) or pod["metadata"]["uid"] not in self.kubelet.pods]

    def events(self) -> dict[Pod, str]:
        return {pod: " ".join(each.event for each in pod.containers if not each.is_ready) for pod in self.kubelet.pods.values()}

    def is_reported(self, name: str) -> bool:
        # An event lists five problems.
        return any(name in event or event.endswith(" more") for event in self.events().values())

    def has_agent(self, node: Json, more: Json = None) -> bool:
        agent, labels = self.values["agent"], node["metadata"]["labels"]
        terms = agent["nodeAffinity"].get("requiredDuringSchedulingIgnoredDuringExecution", {}).get("nodeSelectorTerms")
        return ({**agent["nodeSelector"], **(more or {})}.items() <= labels.items() and (not terms or matches(terms, labels))
                and (DEDICATED["key"] not in taints_of(node) or {"operator": "Exists"} in agent["tolerations"]))

    def gets(self, node: Json, model: Json) -> bool:
        return self.has_agent(node) and self.has_agent(node, model["nodeSelector"])

    def model_folder(self, node: str, model: Json) -> pathlib.Path:
        return self.kubelet.root(node) / f"{self.values['store']['path'][1:]}/claims/{model['name']}"

    def ask_agent(self, node: str, op: str) -> Json:
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(5)
                connection.connect(str(self.kubelet.root(node) / "run/p2p/agent.sock"))
                connection.sendall(json.dumps({"op": op, "version": "lab"}).encode() + b"\n")
                return json.loads(connection.makefile().readline())
        except (OSError, ValueError):
            return {}

    def _faults(self) -> Iterator[Fault]:
        for each in self.api.items("/apis/apps/v1/daemonsets") + self.api.items("/apis/apps/v1/deployments"):
            status = each["status"]
            updated = status.get("updatedNumberScheduled", status.get("updatedReplicas", 0))
            if status.get("observedGeneration") != each["metadata"]["generation"] or updated != status.get("desiredNumberScheduled", 1):
                yield Fault(f"{each['metadata']['name']} is not rolled out")
        nodes = self.api.items("/api/v1/nodes")
        for node in nodes:
            yield from self._node_faults(node)
        yield from self._claim_faults(nodes)
        for pod in self.kubelet.pods.values():
            wanted, process = self.mounted.get(pod.metadata["name"]), pod.containers and pod.containers[0].process
            if wanted and process and process.poll() is None and read_files(pathlib.Path(f"/proc/{first_child(process)}/root/model")) != wanted:
                yield Fault(f"the pod {pod.metadata['name']} does not have the files that it started with")

    def _node_faults(self, node: Json) -> Iterator[Fault]:
        name, labels, has_agent = node["metadata"]["name"], node["metadata"]["labels"], self.has_agent(node)
        if STARTUP_TAINT in taints_of(node):
            yield Fault(f"{name} keeps the start-up taint", "" if has_agent else f"node {name} ")
        wanted = {f"p2p-model/{model['name']}": "ready" if self.gets(node, model) else "absent" for model in self.values["models"]}
        # A model's other label, its version, has its test in kube_steps.py.
        if (found := {key: value for key, value in labels.items() if key.startswith("p2p-model/") and not key.endswith(".version")}) != wanted:
            yield Fault(f"{name} has the labels {found}, not {wanted}")
        if not has_agent:
            return
        if (zone := self.ask_agent(name, "status").get("zone")) != labels.get(ZONE, ""):
            yield Fault(f"the agent of {name} has the zone {zone!r}, not {labels.get(ZONE, '')!r}")
        is_leaving = node["spec"].get("unschedulable", False) or bool(set(LEAVING_TAINTS) & set(taints_of(node)))
        if self.ask_agent(name, "replica_status").get("draining") != is_leaving:
            yield Fault(f"the agent of {name} is {'not ' * is_leaving}draining")
        if b"127.0.0.1:7949" not in read_files(self.kubelet.root(name) / "etc/containerd").get("certs.d/docker.io/hosts.toml", b""):
            yield Fault(f"containerd on {name} lacks the mirror")
        pinned = {each["id"] for each in self.ask_agent(name, "list").get("contents", []) if each["pinned"]}
        for model in (model for model in self.values["models"] if self.gets(node, model)):
            folder = self.model_folder(name, model).resolve()
            if read_files(folder) != self.sources[model["source"]]:
                yield Fault(f"new pods on {name} do not get the files of {model['name']}")
            elif folder.name not in pinned or not (folder.parents[2] / f"store/contents/{folder.name}/data").exists():
                yield Fault(f"{model['name']} is not pinned in the store of {name}")

    def _claim_faults(self, nodes: list[Json]) -> Iterator[Fault]:
        namespaces = {each["metadata"]["name"] for each in self.api.items("/api/v1/namespaces") if not is_deleted(each)}
        claims = {(each["metadata"]["namespace"], each["metadata"]["name"]): each for each in self.api.items("/api/v1/persistentvolumeclaims")}
        volumes = {each["metadata"]["name"]: each for each in self.api.items("/api/v1/persistentvolumes")}
        for model, namespace in ((model, namespace) for model in self.values["models"] for namespace in model["namespaces"]):
            title, name = f"{namespace}/{model['name']}", f"p2p-model-{model['name']}.{namespace}"
            claim, volume = claims.pop((namespace, model["name"]), None), volumes.pop(name, None)
            if namespace not in namespaces or (claim and claim["spec"].get("volumeName") != name):
                yield Fault(f"the claim {title} cannot be created", title)
            elif not claim or not volume or is_deleted(claim) or is_deleted(volume) or claim["status"]["phase"] != "Bound":
                yield Fault(f"the claim {title} is not usable")
            elif volume["spec"]["local"]["path"] != f"{self.values['store']['path']}/claims/{model['name']}":
                yield Fault(f"the claim {title} reads {volume['spec']['local']['path']}")
            else:
                terms = volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"]
                yield from (Fault(f"the claim {title} is wrong about {node['metadata']['name']}") for node in nodes
                            if matches(terms, node["metadata"]["labels"]) != self.gets(node, model))
        for item in [*volumes.values(), *claims.values()]:
            if not is_deleted(item) and "app.kubernetes.io/part-of" in item["metadata"].get("labels", {}):
                yield Fault(f"{item['metadata']['name']} is left over")
