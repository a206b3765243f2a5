"""The steps of the Kubernetes lab. Each returns what it has shown, or raises Failed."""

import base64
import dataclasses
import hashlib
import json
import lzma
import os
import pathlib
import subprocess
from collections.abc import Callable, Sequence
from typing import Any

from tests.kit.checkout import ROOT
from tests.kit.releases import LAST_RELEASE, VERSIONS
from tools.kubernetes.oci import Image, Layer, digest, tar_of
from tools.lab.cluster.kube_cluster import LOGIN, NODES, Cluster
from tools.lab.cluster.kube_control import CONTROL, LINK_RATE, TIMEOUT_S, extract_chart
from tools.lab.cluster.testbed import Command, Failed

CHART, MANIFESTS = ROOT / "tools/deploy/helm/p2p", ROOT / "tools/deploy/kubernetes"
IMAGE = "registry.example/p2p:0.10.0"
NAMESPACE = json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "p2p"}})
LAST_IMAGE = f"p2p:{VERSIONS[LAST_RELEASE]}"
DATA_BYTES = 16 << 20  # of each test image and model
ONE_COPY = 1.25  # allows for ranges that two nodes both read
SLOW_RATE = DATA_BYTES / 60
IDLE = ["sh", "-c", "trap exit TERM; sleep infinity & wait"]
WAIT = f"--timeout={TIMEOUT_S}s"


def check(holds: object, complaint: str) -> None:
    if not holds:
        raise Failed(complaint)


class KubernetesLab:
    def __init__(self, cluster: Cluster, archive: pathlib.Path) -> None:
        self.cluster = cluster
        self.image = Image.read(archive)
        self.installed = False
        self._values: tuple[str, ...] = ()  # of the last need_chart()
        self.layers: dict[str, Layer] = {}  # the layer with random data of each test image
        self.untouched: dict[str, str] = {}  # containerd_files() before any installation
        self._serial = 0

    def boot(self) -> str:
        self.cluster.start_registries()
        self.push(self.image, "p2p:0.10.0")
        for name in ("pause:1", "app:1", "model-server:1"):
            self.push(self.idle_image(), name)
        self.cluster.start_kubernetes()
        self.untouched = self.containerd_files()
        infos = {node: self.cluster.get(f"node/{node}")["status"]["nodeInfo"] for node in NODES}
        runtimes = {node: info["containerRuntimeVersion"].replace("://", " ") for node, info in infos.items()}
        check(runtimes[self.cluster.containerd_2_node].startswith(("containerd 2.", "containerd v2.")), f"the nodes run {runtimes}")
        helm = self.cluster.on(CONTROL, "helm", "version", "--template={{.Version}}")
        return f"Kubernetes {infos['n1']['kubeletVersion']}, {', '.join(f'{runtimes[node]} on {node}' for node in NODES)}, Helm {helm}"

    def unique(self, name: str) -> str:
        self._serial += 1
        return f"{name}-{self._serial}"

    # ---- images and pods

    def idle_image(self, *more: Layer) -> Image:
        return Image(self.image.architecture, {"Cmd": IDLE, "Env": self.image.config["Env"]}, (self.image.layers[0], *more))

    def push(self, image: Image, name: str) -> None:
        image.write(self.cluster.folder / "push.tar")
        self.cluster.push(self.cluster.folder / "push.tar", name)

    def new_image(self, registry: str = "registry.example") -> str:
        name, layer = self.unique("app") + ":1", Layer.of(tar_of({"data": os.urandom(DATA_BYTES)}), level=0)
        self.push(self.idle_image(layer), name)
        self.layers[f"{registry}/{name}"] = layer
        return f"{registry}/{name}"

    def copies_read(self, image: str) -> float:
        data = self.layers[image].compressed
        return self.cluster.bytes_read(digest(data)) / len(data)

    def apply(self, text: str, *flags: str) -> None:
        (self.cluster.folder / "apply.yaml").write_text(text)
        self.cluster.kubectl("apply", "--filename", self.cluster.folder / "apply.yaml", *flags)

    def start_pods(self, image: str, nodes: Sequence[str] = NODES, **spec: object) -> list[str]:
        pods: list[Any] = [{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": self.unique("pull")},
                            "spec": {"nodeName": node, "containers": [{"name": "app", "image": image, "imagePullPolicy": "Always"}], **spec}}
                           for node in nodes]
        self.apply("".join(map(json.dumps, pods)))
        return [f"pod/{pod['metadata']['name']}" for pod in pods]

    def await_ready(self, *pods: str) -> None:
        self.cluster.kubectl("wait", "--for=condition=Ready", WAIT, *pods)

    def pull(self, image: str, nodes: Sequence[str] = NODES, **spec: object) -> float:
        """Runs the image on these nodes at once. Returns the copies of it that the registry has sent so far."""
        pods = self.start_pods(image, nodes, **spec)
        self.await_ready(*pods)
        self.cluster.kubectl("delete", "--wait=false", *pods)
        return self.copies_read(image)

    def pull_shared(self, registry: str = "registry.example", **spec: object) -> str:
        copies = self.pull(self.new_image(registry), NODES, **spec)
        check(1 <= copies <= ONE_COPY, f"two nodes read {copies:.2f} copies from {registry}")
        return f"two nodes read {copies:.2f} copies from {registry}"

    # ---- the installation

    def helm(self, command: str, *flags: str) -> str:
        """Returns stdout and stderr."""
        return self.cluster.on(CONTROL, "sh", "-c", 'exec "$@" 2>&1', "sh", "helm", command, "p2p", *flags, "--namespace=p2p")

    def need_chart(self, *values: str) -> None:
        """Steps that ask for the same values also inherit each other's upgrades."""
        if not self.installed or values != self._values:
            flags = (f"--set={value}" for value in (f"image={IMAGE}", "store.keepOnUninstall=false", *values))
            self.helm("upgrade" if self.installed else "install", str(CHART), "--create-namespace", *flags)
            self.installed, self._values = True, values
            self.await_rollout()

    def upgrade(self, *values: str) -> None:
        self.helm("upgrade", str(CHART), "--reuse-values", *(f"--set={value}" for value in values))

    def uninstall(self) -> str:
        self.installed = False
        return self.helm("uninstall")

    def await_rollout(self) -> None:
        self.cluster.kubectl("--namespace=p2p", "rollout", "status", "deployments,daemonsets", WAIT)

    def pod(self, name: str, node: str) -> Any:
        pods = self.cluster.get("pods", "--namespace=p2p", f"--selector=app.kubernetes.io/name={name}", f"--field-selector=spec.nodeName={node}")
        check(len(pods["items"]) == 1, f"{node} has {len(pods['items'])} pods of {name}")
        return pods["items"][0]

    def is_ready(self, name: str, node: str) -> bool:
        return any(each["type"] == "Ready" and each["status"] == "True" for each in self.pod(name, node)["status"].get("conditions", []))

    def on_agent(self, node: str, *words: str) -> str:
        return self.cluster.kubectl("--namespace=p2p", "exec", self.pod("p2p-agent", node)["metadata"]["name"], "--", *words).strip()

    def key(self) -> bytes:
        return base64.b64decode(self.cluster.get("secret/p2p-cluster", "--namespace=p2p")["data"]["cluster.key"])

    def containerd_files(self) -> dict[str, str]:
        listing = "find /etc/containerd -printf '%p %m %U:%G\\n' -type f -exec sha256sum {} + | sort"
        return {node: self.cluster.on(node, "sh", "-c", listing) for node in NODES}

    def check_restored(self, nodes: Sequence[str] = NODES) -> None:
        files = self.containerd_files()
        for node in nodes:
            check(files[node] == self.untouched[node], f"/etc/containerd of {node} is not restored:\n{files[node]}")
            left = os.listdir(self.cluster.folder / node / "var/lib/p2p")
            check(not left, f"{left} is left in the store folder of {node}")

    # ---- models

    def new_model(self, copies: int = 1) -> tuple[str, str]:
        """Seeds a model on n1. Returns its grant, and the SHA-256 of its weights."""
        path = f"/var/lib/p2p/{self.unique('model')}"
        self.on_agent("n1", "sh", "-c", f"mkdir {path} && head -c {DATA_BYTES} /dev/urandom >{path}/weights")
        checksum = hashlib.sha256((self.cluster.folder / f"n1{path}/weights").read_bytes()).hexdigest()
        link = self.on_agent("n1", "p2p", "seed", path, "--copies", str(copies))
        self.on_agent("n1", "rm", "-r", path)
        return self.on_agent("n1", "p2p", "grant", link, "--for", "1h"), checksum

    def start_example(self, file: str, level: str, grant: str, count: int = 1) -> str:
        """Starts pods of an example on n2, in a new namespace that enforces this Pod Security level. Returns the flag that selects it."""
        namespace = self.unique(level)
        flag = f"--namespace={namespace}"
        self.cluster.kubectl("create", "namespace", namespace)
        self.cluster.kubectl("label", "namespace", namespace, f"pod-security.kubernetes.io/enforce={level}")
        self.cluster.kubectl(flag, "create", "secret", "generic", "model-v1", f"--from-literal=link={grant}")
        self.cluster.wait_for("the namespace", lambda: self.cluster.kubectl(flag, "get", "serviceaccount/default"))
        pod = json.loads(self.cluster.kubectl("create", "--dry-run=client", "--output=json", f"--filename={MANIFESTS / file}"))
        pod["spec"]["nodeName"] = "n2"
        self.apply("".join(json.dumps({**pod, "metadata": {"name": f"model-{number}"}}) for number in range(count)), flag)
        return flag

    def check_weights(self, namespace: str, pod: str, folder: str, checksum: str) -> None:
        self.await_ready(namespace, f"pod/{pod}")
        found = self.cluster.kubectl(namespace, "exec", pod, "--", "sha256sum", f"{folder}/weights")
        check(found.startswith(checksum), f"{pod} has other weights than were seeded")


def install(lab: KubernetesLab) -> str:
    """helm install with only the image; the zone comes from the node's label, and containerd restarts only where it must"""
    cluster = lab.cluster
    before = [cluster.restarts(node) for node in NODES]
    lab.need_chart()
    restarts = [cluster.restarts(node) - count for node, count in zip(NODES, before)]
    check(restarts == [1, 0], f"containerd was restarted {restarts} times on {NODES}")
    zones = [json.loads(lab.on_agent(node, "p2p", "status", "--json")).get("zone", "") for node in NODES]
    check(zones == ["zone-a", ""], f"the agents have the zones {zones}")
    return "n1: zone-a, one restart of containerd; n2 (tainted): no zone, no restart"


def public(lab: KubernetesLab) -> str:
    """both nodes pull an image, and the registry sends it once"""
    lab.need_chart()
    return lab.pull_shared()


def private(lab: KubernetesLab) -> str:
    """the same with a pull secret, `registries` and `caCertificates`; a pod without the secret is refused"""
    lab.need_chart()
    lab.upgrade("registries={registry.example,private.example}", "trustNodeCertificates=false",
                f"caCertificates={lab.cluster.certificate.read_text()}")
    lab.await_rollout()
    check("docker.io" not in "".join(lab.containerd_files().values()), "a registry that is no longer listed is still mirrored")
    secret = lab.unique("login")
    lab.cluster.kubectl("create", "secret", "docker-registry", secret, "--docker-server=private.example", f"--docker-username={LOGIN[0]}",
                        f"--docker-password={LOGIN[1]}")
    shared = lab.pull_shared("private.example", imagePullSecrets=[{"name": secret}])
    pod, = lab.start_pods(list(lab.layers)[-1], ["n2"])
    lab.cluster.wait_for("the refusal of a pod without the secret", lambda: "ImagePull" in json.dumps(lab.cluster.get(pod)["status"]))
    lab.cluster.kubectl("delete", "--wait=false", pod)
    return f"{shared}; refused without the secret"


def warm(lab: KubernetesLab) -> str:
    """after `p2p replicate`, pulls read no layer from the registry"""
    lab.need_chart()
    image = lab.new_image()
    lab.on_agent("n1", "p2p", "replicate", image, "--copies", "all", "--wait", "--timeout", str(TIMEOUT_S))
    request, = (each for each in map(json.loads, lab.on_agent("n2", "p2p", "replicas", "--json").splitlines()) if image in each.get("name", ""))
    check(request["complete"] == len(NODES), f"the request has {request['complete']} copies")
    warmed = lab.copies_read(image)
    pulled = lab.pull(image) - warmed
    check(1 <= warmed <= ONE_COPY and pulled == 0, f"warming read {warmed:.2f} copies, and the pulls {pulled:.2f}")
    return f"warming both nodes read {warmed:.2f} copies, and their pulls none"


def model(lab: KubernetesLab) -> str:
    """example.yaml at Pod Security `restricted` gets its model, and no other"""
    lab.need_chart()
    (grant, checksum), (other, _) = lab.new_model(), lab.new_model()
    namespace = lab.start_example("example.yaml", "restricted", grant)
    lab.check_weights(namespace, "model-0", "/data/model", checksum)
    wrong = lab.start_example("example.yaml", "restricted", f"{other.partition('#')[0]}#{grant.partition('#')[2]}")
    lab.cluster.kubectl(wrong, "wait", WAIT, "--for=jsonpath={.status.initContainerStatuses[0].lastState.terminated.exitCode}=5", "pod/model-0")
    for each in (namespace, wrong):
        lab.cluster.kubectl(each, "delete", "pods", "--all", "--wait=false")
    return "the weights are right; the same token is refused for another model"


def mount(lab: KubernetesLab) -> str:
    """two pods of mounted.yaml run on one node, and can be deleted"""
    lab.need_chart()
    grant, checksum = lab.new_model()
    namespace = lab.start_example("mounted.yaml", "privileged", grant, count=2)
    for pod in ("model-0", "model-1"):
        lab.check_weights(namespace, pod, "/mounted/model", checksum)
    lab.cluster.kubectl(namespace, "delete", "pods", "--all", WAIT)
    check("fuse.p2p" not in lab.cluster.on("n2", "cat", "/proc/mounts"), "a mount is left on n2")
    return "both read the right weights, and left no mount"


def claims(lab: KubernetesLab) -> str:
    """three `restricted` pods share one copy of an entry of `models`; it is repaired, and neither an update nor a new volume disturbs them"""
    cluster, namespace = lab.cluster, "--namespace=serving"
    lab.need_chart()
    cluster.kubectl("create", "namespace", "serving")
    cluster.kubectl("label", "namespace", "serving", "pod-security.kubernetes.io/enforce=restricted")
    cluster.kubectl("label", "node/n2", "pool=gpu")
    pod = json.loads(cluster.kubectl("create", "--dry-run=client", "--output=json", f"--filename={MANIFESTS / 'claim.yaml'}"))
    pod["spec"]["tolerations"] = [{"key": "dedicated", "operator": "Exists"}]
    pod["spec"]["volumes"][0]["persistentVolumeClaim"]["readOnly"] = False

    def serve(grant: str) -> None:
        lab.upgrade("models[0].name=llama", "models[0].namespaces={serving}", "models[0].nodeSelector.pool=gpu",
                    f"models[0].source={grant.partition('#')[0]}")

    def start(*names: str) -> None:
        lab.apply("".join(json.dumps({**pod, "metadata": {"name": name}}) for name in names), namespace)

    def await_version_label() -> str:
        version = (cluster.folder / "n2/var/lib/p2p/claims/llama").resolve().name[:12]
        wanted = {"p2p-model/llama": "ready", "p2p-model/llama.version": version}
        cluster.wait_for(f"the labels {wanted}", lambda: wanted.items() <= cluster.get("node/n2")["metadata"]["labels"].items())
        return version

    (first, first_sum), (second, second_sum) = lab.new_model(copies=2), lab.new_model()
    serve("p2p://" + "A" * 43)
    start(*"abc")
    cluster.wait_for("a pod to wait for its model", lambda: "FailedMount" in cluster.kubectl(namespace, "events"))
    serve(first)
    for name in "abc":
        lab.check_weights(namespace, name, "/model", first_sum)
    root = cluster.folder / "n2/var/lib/p2p"
    inodes = {path.stat().st_ino for path in root.rglob("weights") if hashlib.sha256(path.read_bytes()).hexdigest() == first_sum}
    inodes |= {int(cluster.kubectl(namespace, "exec", name, "--", "stat", "-c%i", "/model/weights")) for name in "abc"}
    check(len(inodes) == 1, f"the store and the pods have {len(inodes)} copies")
    check("Read-only" in cluster.kubectl(namespace, "exec", "a", "--", "sh", "-c", "touch /model/new 2>&1; true"), "the mount is writable")
    first_version = await_version_label()
    check("p2p-model/llama.version" not in cluster.get("node/n1")["metadata"]["labels"], "a node without the model has a version of it")
    weights = root / "claims/llama/weights"
    before = weights.stat()
    with open(weights, "r+b") as file:
        file.write(b"rot")
    os.utime(weights, ns=(before.st_atime_ns, before.st_mtime_ns))
    lab.on_agent("n2", "p2p", "verify", weights.resolve().parent.name)
    start("repaired")
    for name in ("repaired", "a"):
        lab.check_weights(namespace, name, "/model", first_sum)
    lab.on_agent("n1", "p2p", "replicate", first.partition("#")[0], "--copies", "0")  # with a copy on each node, none could drain
    cluster.kubectl("label", "node/n2", "tier=fast")
    lab.upgrade("models[0].name=llama", "models[0].namespaces={serving}", "models[0].nodeSelector.tier=fast",
                f"models[0].source={second.partition('#')[0]}")
    lab.await_rollout()
    check("fast" in json.dumps(cluster.get("persistentvolume/p2p-model-llama.serving")), "the volume has its old node affinity")
    cluster.kubectl(namespace, "delete", "persistentvolumeclaim/llama", WAIT)
    start("d")
    lab.check_weights(namespace, "d", "/model", second_sum)
    check(await_version_label() != first_version, "the label has the old version")
    unused = root / "claims/.versions/unused"
    unused.mkdir()
    os.chown(unused, 10001, 10001)
    cluster.kubectl(namespace, "exec", "a", "--", "sh", "-c", "(sleep 1; kill 1) >/dev/null 2>&1 &")
    cluster.wait_for("the collector", lambda: not unused.exists())
    cluster.kubectl(namespace, "wait", WAIT, "--for=jsonpath={.status.containerStatuses[0].restartCount}=1", "pod/a")
    for name in "abc":
        lab.check_weights(namespace, name, "/model", first_sum)
    cluster.kubectl(namespace, "delete", "pods", "--all", WAIT)
    lab.helm("upgrade", str(CHART), "--reuse-values", "--set-json=models=[]")
    cluster.wait_for("the unused versions to go", lambda: not os.listdir(unused.parent))
    check('"pinned":true' not in lab.on_agent("n2", "p2p", "list", "--json"), "a pin is left")
    check("llama" not in cluster.kubectl("get", "nodes,persistentvolumes", "--show-labels"), "a label or a volume is left")
    return ("the pods waited, shared the store's inode, got a repair, and kept their version through an update, a new volume, a new claim "
            "and a restart; the node's label followed the version; unused versions were deleted")


def taint(lab: KubernetesLab) -> str:
    """the start-up taint is removed, also if it comes back, and no other"""
    cluster = lab.cluster
    lab.need_chart()
    lab.upgrade("startupTaint=p2p.example/starting")
    for _ in range(2):
        cluster.kubectl("taint", "nodes", "n2", "p2p.example/starting:NoSchedule")
        cluster.wait_for("the taint to go", lambda: [each["key"] for each in cluster.get("node/n2")["spec"]["taints"]] == ["dedicated"])
    lab.await_rollout()
    return "n2 kept only its own taint"


def drain(lab: KubernetesLab) -> str:
    """a cordoned node hands over its only replica while its agent still runs"""
    cluster = lab.cluster
    lab.need_chart()
    _, checksum = lab.new_model()

    def holders() -> list[str]:
        return [node for node in NODES for path in (cluster.folder / node / "var/lib/p2p/store").glob("contents/*/data/weights")
                if hashlib.sha256(path.read_bytes()).hexdigest() == checksum]

    before = holders()
    check(len(before) == 1, f"the model is on {before}")
    cluster.kubectl("cordon", before[0])
    cluster.wait_for("the hand-over", lambda: set(holders()) - set(before))
    cluster.kubectl("--namespace=p2p", "delete", "pod", lab.pod("p2p-agent", before[0])["metadata"]["name"], WAIT)
    cluster.kubectl("uncordon", before[0])
    lab.await_rollout()
    cluster.wait_for("the end of the drain", lambda: "draining" not in lab.on_agent("n1", "p2p", "hosts"))
    check("FailedPreStopHook" not in cluster.kubectl("--namespace=p2p", "events"), "the preStop hook has failed")
    return f"the other node had the right bytes after the cordon of {before[0]}"


def upgrade(lab: KubernetesLab) -> str:
    """helm upgrade to a new image, during a pull"""
    cluster = lab.cluster

    def state() -> object:
        return lab.key(), lab.containerd_files(), [cluster.restarts(node) for node in NODES]

    def limit_registry(rate: float) -> None:
        cluster.output_of(Command("registry", f"tc qdisc replace dev eth0 root tbf rate {rate * 8:.0f}bit burst 256kb latency 50ms".split()))

    lab.need_chart()
    before, old_agents = state(), {lab.pod("p2p-agent", node)["metadata"]["uid"] for node in NODES}
    lab.push(dataclasses.replace(lab.image, config={**lab.image.config, "Labels": {"build": "next"}}), "p2p:next")
    image, sent = lab.new_image(), cluster.network.counters()["registry"][0]
    limit_registry(SLOW_RATE)
    pods = lab.start_pods(image)
    cluster.wait_for("the pull to start", lambda: cluster.network.counters()["registry"][0] - sent > DATA_BYTES / 16)
    lab.upgrade("image=registry.example/p2p:next", "agent.maxUnavailable=100%")
    cluster.wait_for("the old agents to stop", lambda: not any(uid in json.dumps(cluster.get("pods", "--namespace=p2p")) for uid in old_agents))
    check(all(cluster.get(pod)["status"]["phase"] == "Pending" for pod in pods), "the pull ended before the agents stopped")
    limit_registry(LINK_RATE)
    lab.await_ready(*pods)
    lab.await_rollout()
    cluster.kubectl("delete", "--wait=false", *pods)
    check(state() == before, "the upgrade changed the key or containerd's files, or restarted containerd")
    return f"all agents were replaced during the pull, which finished; the key and containerd are unchanged; then {lab.pull_shared()}"


def reboot(lab: KubernetesLab) -> str:
    """a power cut of a node with a model pod"""
    cluster = lab.cluster
    lab.need_chart()
    grant, checksum = lab.new_model()
    namespace = lab.start_example("example.yaml", "restricted", grant)
    lab.check_weights(namespace, "model-0", "/data/model", checksum)

    def restart_counts() -> list[int]:
        pods = (cluster.get(namespace, "pod/model-0"), lab.pod("p2p-agent", "n2"), lab.pod("p2p-containerd", "n2"))
        return [pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods]

    before, restarts = restart_counts(), cluster.restarts("n2")
    cluster.power_off("n2")
    cluster.power_on("n2")
    cluster.wait_for("the pods of n2 to restart", lambda: all(now > then for now, then in zip(restart_counts(), before)))
    cluster.wait_for("the mirror of n2", lambda: lab.is_ready("p2p-containerd", "n2"))
    lab.check_weights(namespace, "model-0", "/data/model", checksum)
    cluster.kubectl(namespace, "delete", "pods", "--all", "--wait=false")
    check(cluster.restarts("n2") == restarts, "containerd was restarted")
    return f"the pod is back with the right weights; then {lab.pull_shared()}"


def outage(lab: KubernetesLab) -> str:
    """with the registry down, a node pulls by its tag an image that the other has"""
    lab.need_chart()
    image = lab.new_image()
    lab.pull(image, ["n1"])
    lab.cluster.kill("registry")
    lab.pull(image, ["n2"])
    lab.cluster.start_registry("registry")
    return "n2 ran the image"


def rotation(lab: KubernetesLab) -> str:
    """the key is rotated without a restart; helm upgrade and rollback keep the new one"""
    cluster = lab.cluster
    lab.need_chart()
    agents = [lab.pod("p2p-agent", node)["status"]["containerStatuses"][0]["containerID"] for node in NODES]
    old, new = lab.key().strip(), lab.on_agent("n1", "p2p", "keygen").encode()
    for keys in ([old, new], [new, old], [new]):
        text = b"\n".join(keys)
        patch = {"data": {"cluster.key": base64.b64encode(text).decode()}}
        cluster.kubectl("--namespace=p2p", "patch", "secret/p2p-cluster", f"--patch={json.dumps(patch)}")
        for pod in cluster.get("pods", "--namespace=p2p")["items"]:
            if any(volume["name"] == "key" for volume in pod["spec"]["volumes"]):
                read = ("--namespace=p2p", "exec", pod["metadata"]["name"], "--", "cat", "/etc/p2p/cluster.key")
                cluster.wait_for("the kubelet to update the key", lambda: cluster.kubectl(*read).encode() == text)
    lab.upgrade()
    lab.helm("rollback")
    check(lab.key() == new, "Helm changed the key")
    check(agents == [lab.pod("p2p-agent", node)["status"]["containerStatuses"][0]["containerID"] for node in NODES], "an agent was restarted")
    name = lab.on_agent("n1", "p2p", "keys", "list", "/etc/p2p/cluster.key").split()[0]
    cluster.wait_for("the agents to use the new key", lambda: all(name in lab.on_agent(node, "p2p", "status") for node in NODES))
    return f"no agent restarted; then {lab.pull_shared()}"


def broken(lab: KubernetesLab) -> str:
    """a config.toml that cannot be extended is reported, and the agent still starts"""
    cluster = lab.cluster
    lab.need_chart()
    cluster.on("n2", "sh", "-c", "cd /etc/containerd && cp -p config.toml /run/config.toml && echo '[broken' >>config.toml")
    cluster.kubectl("--namespace=p2p", "delete", "pods", "--field-selector=spec.nodeName=n2", WAIT)
    cluster.wait_for("the agent of n2", lambda: lab.is_ready("p2p-agent", "n2"))
    setup = lab.pod("p2p-containerd", "n2")["metadata"]["name"]
    cluster.wait_for("the reason in an event", lambda: "config.toml" in cluster.kubectl("--namespace=p2p", "events", f"--for=pod/{setup}"))
    check(not lab.is_ready("p2p-containerd", "n2"), "the setup pod is Ready")
    cluster.on("n2", "cp", "-p", "/run/config.toml", "/etc/containerd/config.toml")
    cluster.wait_for("the repair to be noticed", lambda: lab.is_ready("p2p-containerd", "n2"))
    return "the agent was Ready; the setup pod named the file, and was not Ready until its repair"


def uninstall(lab: KubernetesLab) -> str:
    """helm uninstall restores containerd's files and, with store.keepOnUninstall=false, deletes the stores"""
    lab.need_chart()
    lab.uninstall()
    lab.check_restored()
    copies = lab.pull(lab.new_image())
    check(copies == len(NODES), f"the registry sent {copies:.2f} copies")
    return "/etc/containerd is as before, byte for byte; the stores are gone; pulls go to the registry"


def unreachable(lab: KubernetesLab) -> str:
    """helm uninstall ends although a node is down, and names it"""
    cluster = lab.cluster
    lab.need_chart()
    lab.upgrade("uninstallTimeoutSeconds=60")
    cluster.power_off("n2")
    lab.uninstall()
    report = cluster.kubectl("--namespace=p2p", "logs", "job/p2p-await-cleanup").splitlines()
    check("WARNING" in report[0] and report[1:] == ["n2"], f"the report is {report}")
    cluster.power_on("n2")
    copies = lab.pull(lab.new_image(), ["n2"])
    check(copies == 1, f"the registry sent {copies:.2f} copies")
    lab.check_restored(["n1"])
    clean_up(lab)
    return "n1 was restored and n2 named; n2 still pulled when it was back, and cleanup.yaml restored it"


def interrupted(lab: KubernetesLab) -> str:
    """an installation removes the cleanup that an interrupted uninstall has left"""
    if lab.installed:
        lab.uninstall()
    lab.apply(NAMESPACE)
    lab.apply((MANIFESTS / "uninstall/cleanup.yaml").read_text().replace(IMAGE, "registry.example/misspelt:1"))
    lab.need_chart()
    check("p2p-cleanup" not in lab.cluster.kubectl("--namespace=p2p", "get", "daemonsets"), "the cleanup is still there")
    return "the cleanup is gone, and the agents are Ready"


def clean_up(lab: KubernetesLab) -> None:
    lab.cluster.kubectl("apply", "--filename", MANIFESTS / "uninstall/cleanup.yaml")
    lab.await_rollout()
    lab.cluster.kubectl("delete", "--cascade=foreground", "--filename", MANIFESTS / "uninstall/cleanup.yaml")
    lab.check_restored()


def template(lab: KubernetesLab) -> str:
    """helm template | kubectl apply, and an upgrade beside the cleanup that version 0.2 emitted"""
    cluster = lab.cluster
    if lab.installed:
        lab.uninstall()
    lab.apply(NAMESPACE)
    secret, key = lab.unique("key"), base64.urlsafe_b64encode(os.urandom(32)).decode().rstrip("=")
    cluster.kubectl("--namespace=p2p", "create", "secret", "generic", secret, f"--from-literal=cluster.key={key}")

    def apply(max_size: str) -> None:
        lab.apply(lab.helm("template", str(CHART), f"--set=image={IMAGE},clusterKey.existingSecret={secret},store.maxSize={max_size}"))
        lab.await_rollout()

    apply("10GiB")
    lab.new_model()
    stored = {path: path.stat().st_ino for path in cluster.folder.glob("n?/var/lib/p2p/store/contents/*/data/weights")}
    cluster.kubectl("apply", "--filename", MANIFESTS / "uninstall/cleanup.yaml")
    apply("20GiB")
    shared = lab.pull_shared()
    apply("20GiB")
    cluster.kubectl("delete", "--cascade=foreground", "--filename", cluster.folder / "apply.yaml")
    check(stored and all(path.exists() and path.stat().st_ino == inode for path, inode in stored.items()), "the store was deleted")
    clean_up(lab)
    return f"the store outlived the upgrade and the deletion; {shared}"


def released(lab: KubernetesLab) -> str:
    """an upgrade from the chart and the image of the last release, its rollback, and an uninstall, under a pod with a model"""
    cluster, namespace = lab.cluster, "--namespace=default"
    archive = pathlib.Path(os.environ.get("P2P_RELEASED", ROOT.parent / "shared/release")) / f"p2p-{LAST_RELEASE}.xz"
    check(archive.exists(), f"there is no released binary at {archive}; P2P_RELEASED may name its folder")
    if lab.installed:
        lab.uninstall()
    binary = Layer.of(tar_of({"usr/bin/p2p": lzma.decompress(archive.read_bytes())}), level=1)
    lab.push(dataclasses.replace(lab.image, layers=(lab.image.layers[0], binary)), LAST_IMAGE)
    chart = extract_chart(LAST_RELEASE, cluster.folder)
    lab.helm("install", str(chart), "--create-namespace", f"--set=image=registry.example/{LAST_IMAGE},store.keepOnUninstall=false",
             "--set=startupTaint=p2p.example/starting")
    lab.await_rollout()
    grant, checksum = lab.new_model()
    lab.helm("upgrade", str(chart), "--reuse-values", f"--set=models[0].name=llama,models[0].source={grant.partition('#')[0]}")
    pod = json.loads(cluster.kubectl("create", "--dry-run=client", "--output=json", f"--filename={MANIFESTS / 'claim.yaml'}"))

    def start_pod(name: str) -> object:
        lab.await_rollout()
        lab.apply(json.dumps({**pod, "metadata": {"name": name}}), namespace)
        for each in (name, "first"):
            lab.check_weights(namespace, each, "/model", checksum)
        found = cluster.get(namespace, "persistentvolumes,persistentvolumeclaims")["items"]
        return [(each["metadata"]["uid"], each["metadata"].get("deletionTimestamp")) for each in found]

    before = start_pod("first")
    upgrade = ("upgrade", str(CHART), "--reuse-values", f"--set=image={IMAGE}")
    for number, command in enumerate((upgrade, ("rollback",), upgrade)):
        lab.helm(*command)
        check(start_pod(f"later-{number}") == before, f"helm {command[0]} has replaced the claim or its volume")
    lab.upgrade("agent.tolerations[0].key=dedicated", "agent.tolerations[0].operator=Exists")
    check(start_pod("last") != before, "the volume was not replaced")
    cluster.kubectl(namespace, "delete", "pods", "--all", WAIT)
    lab.uninstall()
    cluster.wait_for("the claim, its volume and the labels to go",
                     lambda: "llama" not in cluster.kubectl(namespace, "get", "nodes,persistentvolumes,persistentvolumeclaims", "--show-labels"))
    return f"the claim and the pods of {LAST_RELEASE} outlived an upgrade, a rollback and a new volume; the uninstall left no claim or label"


def plain(lab: KubernetesLab) -> str:
    """kubectl apply of the plain manifests, over the released ones"""
    cluster = lab.cluster
    if lab.installed:
        lab.uninstall()
    lab.apply(NAMESPACE)
    key = base64.urlsafe_b64encode(os.urandom(32)).decode().rstrip("=")
    cluster.kubectl("--namespace=p2p", "delete", "secret/p2p-cluster", "--ignore-not-found")
    cluster.kubectl("--namespace=p2p", "create", "secret", "generic", "p2p-cluster", f"--from-literal=cluster.key={key}")
    earlier = [subprocess.run(["git", "-c", "safe.directory=*", "-C", ROOT, "show", f"{LAST_RELEASE}:tools/deploy/kubernetes/{name}.yaml"],
                              capture_output=True, text=True).stdout for name in ("tracker", "agent")]
    has_released = all(earlier) and not cluster.ipv6
    paths = [MANIFESTS / f"{name}.yaml" for name in ("tracker", "agent", "containerd")]
    for texts in ([earlier] if has_released else []) + [[path.read_text() for path in paths]]:
        lab.apply("---\n".join(texts).replace(LAST_IMAGE, "p2p:0.10.0"))
        lab.await_rollout()
    shared = lab.pull_shared()
    cluster.kubectl("delete", "--cascade=foreground", *(f"--filename={path}" for path in paths))
    clean_up(lab)
    over = f"over those of {LAST_RELEASE}" if has_released else f"NOT over those of {LAST_RELEASE}, which need its commit and IPv4"
    return f"applied {over}; {shared}; cleanup.yaml restored the nodes"


STEPS: dict[str, Callable[[KubernetesLab], str]] = {step.__name__: step for step in (
    install, public, private, warm, model, mount, claims, taint, drain, upgrade, reboot, outage, rotation, broken, uninstall, unreachable,
    interrupted, template, released, plain)}
