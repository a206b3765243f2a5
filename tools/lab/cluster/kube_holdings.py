"""What a node of the Kubernetes lab holds, in containerd and in its store, and what its agent reports of that."""

import contextlib
import dataclasses
import gzip
import json
import os
from collections.abc import Iterator
from typing import Any

from tools.kubernetes.oci import Layer, digest, tar_of
from tools.lab.cluster.kube_cluster import DISK_PRESSURE_FROM, NODES
from tools.lab.cluster.kube_steps import WAIT, KubernetesLab, check

METRICS_PORT, MIRROR_PORT = 7948, 7949
TAR_BLOCK = 512
PREFIX = "registry.example/held"


@dataclasses.dataclass(frozen=True)
class Pushed:
    name: str
    layers: tuple[Layer, ...]  # those that no other image has


def push_whole_image(lab: KubernetesLab) -> Pushed:
    """Even its base layer is its own. The nodes had the common one before the installation, so that has never passed a mirror."""
    entry = tar_of({"build": os.urandom(TAR_BLOCK)})[:2 * TAR_BLOCK]
    layers = (Layer.of(entry + gzip.decompress(lab.image.layers[0].compressed), level=1), Layer.of(tar_of({"data": os.urandom(1 << 20)}), level=0))
    return _push(lab, layers, layers)


def push_layer(lab: KubernetesLab, size: int) -> Pushed:
    """An image of the common base and one layer of this size."""
    layer = Layer.of(tar_of({"data": os.urandom(size)}), level=0)
    return _push(lab, (lab.image.layers[0], layer), (layer,))


def _push(lab: KubernetesLab, layers: tuple[Layer, ...], own: tuple[Layer, ...]) -> Pushed:
    name = f"{lab.unique(PREFIX)}:1"
    lab.push(dataclasses.replace(lab.idle_image(), layers=layers), name.partition("/")[2])
    return Pushed(name, own)


class Node:
    def __init__(self, lab: KubernetesLab, name: str) -> None:
        self._lab, self._cluster, self.name = lab, lab.cluster, name
        self.disk = lab.cluster.disks[name]
        self._contents = self.disk.folder / "var/lib/p2p/store/contents"

    # ---- pods and containerd

    def start(self, image: str, **spec: object) -> str:
        """Returns the pod once it runs."""
        pod, = self._lab.start_pods(image, [self.name], **spec)
        self._lab.await_ready(pod)
        return pod

    def stop(self, pod: str) -> None:
        self._cluster.kubectl("delete", WAIT, pod)

    def run_once(self, image: Pushed) -> None:
        self.stop(self.start(image.name))

    def _ctr(self, *words: str) -> str:
        return self._cluster.on(self.name, "ctr", "--namespace=k8s.io", *words)

    def layers_in_runtime(self, image: Pushed) -> int:
        blobs = self._ctr("content", "list", "--quiet").split()
        return sum(digest(layer.compressed) in blobs for layer in image.layers)

    def remove_unused_images(self) -> None:
        """Does at once what the kubelet's collector does every five minutes, which cannot be configured."""
        used = {container["image"] for pod in self._cluster.get("pods", f"--field-selector=spec.nodeName={self.name}")["items"]
                for container in pod["spec"]["containers"]}
        rows = [line.split() for line in self._ctr("images", "list").splitlines()[1:]]
        unused = {row[2] for row in rows if row[0].startswith((PREFIX, "registry.example/app-", "private.example/")) and "@" not in row[0]
                  and row[0] not in used}
        if names := [row[0] for row in rows if row[2] in unused]:
            self._ctr("images", "remove", "--sync", *names)

    def _disk_pressure(self) -> tuple[str, str]:
        condition, = (each for each in self._cluster.get(f"node/{self.name}")["status"]["conditions"] if each["type"] == "DiskPressure")
        return condition["status"], condition["lastTransitionTime"]

    @contextlib.contextmanager
    def without_disk_pressure(self) -> Iterator[None]:
        """Also fails for a peak that the kubelet happened to miss."""
        before = self._disk_pressure()
        with self.disk.watched():
            yield
        check(self.disk.peak < DISK_PRESSURE_FROM, f"the disk of {self.name} was {self.disk.peak:.1f} % full, at which a kubelet evicts pods")
        check(before[0] == "False" and self._disk_pressure() == before, f"{self.name} has had DiskPressure")

    # ---- the store, by its files, since a request for a blob would count as a use

    def layers_in_store(self, image: Pushed) -> int:
        def is_stored(data: bytes) -> bool:
            for path in self._contents.glob("*/data"):
                with contextlib.suppress(FileNotFoundError):  # it has just been evicted
                    if path.stat().st_size == len(data) and path.read_bytes() == data:
                        return True
            return False

        return sum(is_stored(layer.compressed) for layer in image.layers)

    def stores(self, image: Pushed) -> bool:
        return self.layers_in_store(image) == len(image.layers)

    def store_share(self) -> float:
        """In percent of the disk."""
        total = 0
        for path in self._contents.glob("*/data"):
            with contextlib.suppress(FileNotFoundError):
                total += path.stat().st_blocks * 512
        return 100 * total / self.disk.capacity

    # ---- the agent's reports

    def p2p(self, *words: str) -> str:
        return self._lab.on_agent(self.name, "p2p", *words)

    def metrics(self) -> dict[str, float]:
        address = self._cluster.address(self.name)
        text = self._cluster.on(self.name, "curl", "-fsS", f"http://{f'[{address}]' if self._cluster.ipv6 else address}:{METRICS_PORT}/metrics")
        return {name: float(value) for name, _, value in (line.rpartition(" ") for line in text.splitlines() if not line.startswith("#"))}

    def is_below_reserve(self) -> bool:
        """The condition of the alert P2pDiskBelowReserve."""
        metrics = self.metrics()
        return metrics["p2p_agent_disk_free_bytes"] < metrics["p2p_agent_disk_reserve_bytes"]

    def counts_as_incomplete(self, image: Pushed) -> bool:
        metrics = self.metrics()
        check("p2p_images_running" in metrics, f"the agent of {self.name} has no metric p2p_images_running")
        return metrics.get(f'p2p_images_running_incomplete{{image="{image.name}"}}', 0) > 0

    def await_state(self, image: str, state: str) -> Any:
        """Returns the image's row of `p2p images --json`."""
        check("running" in json.loads(self.p2p("images", "--json")), "`p2p images --json` does not list the running images")
        rows: list[Any] = []

        def has_state() -> bool:
            rows[:] = [row for row in json.loads(self.p2p("images", "--json"))["running"] if row["image"] == image]
            check([row["state"] for row in rows] == [state], f"its rows are {rows}")
            return True

        self._cluster.wait_for(f"{image} to be {state} on {self.name}", has_state)
        return rows[0]


@contextlib.contextmanager
def clean_nodes(lab: KubernetesLab) -> Iterator[list[Node]]:
    """Other steps leave no pod, image or cached content that would blur a share of the disk, and get empty disks back."""
    nodes = [Node(lab, name) for name in NODES]
    lab.cluster.kubectl("delete", "pods", "--all", WAIT)
    for node in nodes:
        node.remove_unused_images()
        if lab.installed:
            node.p2p("gc")
    try:
        yield nodes
    finally:
        for node in nodes:
            node.disk.fill(0)
    lab.cluster.kubectl("delete", "pods", "--all", WAIT)
