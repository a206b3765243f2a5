"""The steps of the Kubernetes lab in which a store with the chart's defaults shares a nearly full disk with the kubelet.

Sizes are in percent of a node's disk.
"""

import math
import statistics
import time
from collections.abc import Callable

from tools.kubernetes.oci import MEDIA_TYPE, digest
from tools.lab.cluster.kube_cluster import COLLECT_FROM, COLLECT_TO
from tools.lab.cluster.kube_holdings import MIRROR_PORT, Node, Pushed, clean_nodes, push_layer, push_whole_image
from tools.lab.cluster.kube_steps import KubernetesLab, check

IMAGE = 5.0  # what containerd takes for an image
LAYER = IMAGE / 2  # containerd keeps a layer both as it came and unpacked
MIN_SIZE = 10  # the default of store.minSize
USEFUL = MIN_SIZE - LAYER - 0.1  # a store evicts whole layers
UNCOLLECTED = COLLECT_FROM - 1  # the fullest disk that the collector leaves alone, since it rounds up
IMAGES = 12
RECENT_S = 600  # for so long an agent spares a content from the reserve anyway
SLACK_S = 45


def next_image(lab: KubernetesLab, node: Node) -> Pushed:
    return push_layer(lab, node.disk.bytes_of(LAYER))


def after_collection(level: float) -> float:
    """Where a round of the kubelet's collector leaves a disk. It removes whole images."""
    return level - IMAGE * math.ceil((level - COLLECT_TO) / IMAGE) if level > UNCOLLECTED else level


def largelayer(lab: KubernetesLab) -> str:
    """the mirror serves a layer of 5 % of a disk that is 87 % full, without filling it"""
    level = 87
    lab.need_chart()
    with clean_nodes(lab) as (node, _):
        image = push_layer(lab, node.disk.bytes_of(IMAGE))
        wanted, repository = digest(image.layers[0].compressed), image.name.partition("/")[2].partition(":")[0]
        base = f"http://127.0.0.1:{MIRROR_PORT}/v2/{repository}"
        node.disk.fill(level)
        # curl stands in for containerd, whose own copies would fill this disk.
        with node.without_disk_pressure():
            lab.cluster.on(node.name, "curl", "-fsS", f"-HAccept: {MEDIA_TYPE}.manifest.v1+json", f"{base}/manifests/1?ns=registry.example")
            found = lab.cluster.on(node.name, "sh", "-c", f"curl -fsSL '{base}/blobs/{wanted}?ns=registry.example' | sha256sum")
        check(f"sha256:{found}".startswith(wanted), "the mirror has not sent the layer")
    return f"the bytes are right, and the disk went from {level} to at most {node.disk.peak:.1f} %"


def churn(lab: KubernetesLab) -> str:
    """a node at 80 to 85 % goes through twelve images of 5 %: no DiskPressure, a useful store, and the running image stays"""
    lab.need_chart()
    with clean_nodes(lab) as (_, node), node.without_disk_pressure():
        running = push_whole_image(lab)
        node.start(running.name)
        images: list[Pushed] = []
        shares: list[float] = []

        def pull_at(level: float) -> None:
            images.append(next_image(lab, node))
            node.remove_unused_images()
            node.disk.fill(level)  # stands for the older images that the collector has left
            node.run_once(images[-1])
            shares.append(node.store_share())
            check(node.stores(running), f"the running image was evicted for image {len(images)}, from {level:.1f} %")

        pull_at(COLLECT_TO)
        while len(images) < IMAGES - 1:
            pull_at(after_collection(node.disk.used()))
        pull_at(UNCOLLECTED)
        check(not node.stores(images[0]), "the first image was never evicted")
        # The store needs half of the pulls to grow, and must give up a layer when containerd takes the disk to 89 %.
        settled = shares[IMAGES // 2:]
        history = " ".join(f"{share:.1f}" for share in shares)
        check(statistics.median(settled) >= USEFUL and min(settled) >= USEFUL - LAYER, f"after each image, the store had {history} % of the disk")
        node.remove_unused_images()
        node.disk.fill(UNCOLLECTED)
        lab.cluster.wait_for(f"the alert's condition to end at {UNCOLLECTED} %", lambda: not node.is_below_reserve())
    return f"the disk was at most {node.disk.peak:.1f} % full; after each image, the store had {history} %; no alert at {UNCOLLECTED} %"


def longlived(lab: KubernetesLab) -> str:
    """beside the kubelet's own collector, at 83 %, a tenth of the disk stays in the store for over ten minutes, without an alert"""
    level = 83
    lab.need_chart()
    with clean_nodes(lab) as (node, _), node.without_disk_pressure():
        images = [next_image(lab, node) for _ in range(round(MIN_SIZE / LAYER))]
        node.disk.fill(COLLECT_FROM + 1 - len(images) * (IMAGE + LAYER))
        for image in images:
            node.run_once(image)
        aged = time.monotonic() + RECENT_S + SLACK_S

        def is_collected() -> bool:
            return not all(node.layers_in_runtime(image) for image in images)

        while not is_collected():
            check(time.monotonic() < aged, f"the kubelet has collected no image at {node.disk.used():.1f} %")
            node.disk.fill(COLLECT_FROM + 1)
            time.sleep(2)
        while time.monotonic() < aged:
            node.disk.fill(level)  # takes what the collector or the agent has freed, as new images would
            time.sleep(2)
        share = node.store_share()
        check(share >= USEFUL, f"after ten minutes at {level} %, the store has {share:.1f} % of the disk")
        check(not node.is_below_reserve(), f"the alert's condition holds at {level} %")
    return f"the kubelet collected images; after {RECENT_S + SLACK_S} s unused, the store has {share:.1f} % of the disk, and no alert"


STEPS: dict[str, Callable[[KubernetesLab], str]] = {step.__name__: step for step in (largelayer, churn, longlived)}
