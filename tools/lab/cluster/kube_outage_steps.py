"""The steps of the Kubernetes lab that show what an outage of the registry costs, and whether the user can see that in advance."""

import contextlib
import re
import time
from collections.abc import Callable, Iterator

from tools.lab.cluster.kube_cluster import COLLECT_TO, LOGIN, NODES
from tools.lab.cluster.kube_holdings import Node, clean_nodes, push_layer, push_whole_image
from tools.lab.cluster.kube_steps import KubernetesLab, check

MAX_IDLE_S = 20
SHORT_IDLE = f"store.maxIdle={MAX_IDLE_S}s"
REPORT_INTERVAL_S = 10  # how often an agent learns of its node's pods
USUAL, NEARLY_FULL = 83, 89  # percent of the disk


@contextlib.contextmanager
def registry_down(lab: KubernetesLab) -> Iterator[None]:
    lab.cluster.kill("registry")
    try:
        yield
    finally:
        lab.cluster.start_registry("registry")


def outlast_max_idle(lab: KubernetesLab, node: Node) -> None:
    """Returns when the agent has evicted a newer image that nothing runs, so it has surely considered all older ones."""
    image = push_layer(lab, 1 << 20)
    pod = node.start(image.name)
    lab.cluster.wait_for(f"{node.name} to store {image.name}", lambda: node.stores(image))
    node.stop(pod)
    lab.cluster.wait_for(f"{node.name} to evict {image.name}, which nothing runs", lambda: not node.stores(image))


def pull_failures(lab: KubernetesLab, pod: str) -> list[str]:
    """Waits for the first one."""
    def messages() -> list[str]:
        events = lab.cluster.get("events", f"--field-selector=involvedObject.name={pod.partition('/')[2]}")["items"]
        return [event["message"] for event in events if event["message"].startswith("Failed to pull image")]

    lab.cluster.wait_for(f"the pull of {pod} to fail", messages)
    return messages()


def survivor(lab: KubernetesLab) -> str:
    """in an outage, a new node starts an image that has run on the other for longer than store.maxIdle; both disks are 83 % full"""
    lab.need_chart(SHORT_IDLE)
    with clean_nodes(lab) as (old, new), old.without_disk_pressure(), new.without_disk_pressure():
        image = push_whole_image(lab)
        old.disk.fill(COLLECT_TO)
        old.start(image.name)
        started = time.monotonic()
        old.disk.fill(USUAL)
        outlast_max_idle(lab, old)
        check(old.stores(image), f"{old.name} has kept {old.layers_in_store(image)} of the {len(image.layers)} layers of an image that it runs")
        check(new.layers_in_runtime(image) + new.layers_in_store(image) == 0, f"{new.name} already has a layer of the image")
        for node in (old, new):
            node.disk.fill(USUAL)
        with registry_down(lab):
            age = time.monotonic() - started
            new.start(image.name)
        check(new.layers_in_runtime(image) == len(image.layers), f"{new.name} runs the image without having pulled its layers")
    return (f"{new.name} started an image that had run on {old.name} for {age:.0f} s, with a maxIdle of {MAX_IDLE_S} s; "
            f"its disk went from {USUAL} to at most {new.disk.peak:.1f} %")


def lastpod(lab: KubernetesLab) -> str:
    """an image is kept against store.maxIdle until its last pod is gone, and evicted after that time"""
    lab.need_chart(SHORT_IDLE)
    with clean_nodes(lab) as (_, node):
        image = push_whole_image(lab)
        first, last = node.start(image.name), node.start(image.name)
        node.stop(first)
        outlast_max_idle(lab, node)
        check(node.stores(image), "the image was evicted although a pod runs it")
        node.await_state(image.name, "stored")
        stopped = time.monotonic()
        node.stop(last)
        lab.cluster.wait_for("the first eviction after the last pod", lambda: not node.stores(image))
        idle = time.monotonic() - stopped
        check(idle >= MAX_IDLE_S - REPORT_INTERVAL_S, f"the image was evicted {idle:.0f} s after its last pod, with a maxIdle of {MAX_IDLE_S} s")
        lab.cluster.wait_for("all layers to go", lambda: node.layers_in_store(image) == 0)
        check(not node.counts_as_incomplete(image), "the metric names an image that nothing runs")
    return f"it outlived the first of two pods and a newer image, and went {idle:.0f} s after the last, with a maxIdle of {MAX_IDLE_S} s"


def yields(lab: KubernetesLab) -> str:
    """when other data fills the disk to 89 %, a running image is evicted, and the metric names it"""
    lab.need_chart()
    with clean_nodes(lab) as (node, _), node.without_disk_pressure():
        image = push_whole_image(lab)
        pod = node.start(image.name)
        node.disk.fill(USUAL)
        node.await_state(image.name, "stored")
        check(node.stores(image) and not node.counts_as_incomplete(image), f"the image is not whole at {USUAL} %")
        node.disk.fill(NEARLY_FULL)
        filled = time.monotonic()
        lab.cluster.wait_for("the running image to yield", lambda: not node.stores(image))
        evicted = time.monotonic() - filled
        lab.cluster.wait_for("the metric to name the image", lambda: node.counts_as_incomplete(image))
        named, used = time.monotonic() - filled, node.disk.used()
        node.await_state(image.name, "incomplete")
        check(lab.cluster.get(pod)["status"]["phase"] == "Running", "the pod has ended")
    return f"evicted after {evicted:.0f} s and named after {named:.0f} s; the disk is {used:.1f} % full, and the pod runs"


def earlier(lab: KubernetesLab) -> str:
    """the metric and `p2p images` name an image that ran before the installation, and the printed command completes it"""
    if lab.installed:
        lab.uninstall()
    with clean_nodes(lab) as (old, new):
        image = push_whole_image(lab)
        old.start(image.name)
        lab.need_chart()
        row = old.await_state(image.name, "incomplete")
        check(old.counts_as_incomplete(image), "the metric does not name the image")
        command = row["command"]
        check(command.startswith(f"p2p images fetch {image.name}"), f"the command is `{command}`")
        check(command in old.p2p("images"), f"`p2p images` does not print `{command}`")
        lab.on_agent(old.name, "sh", "-c", command)
        old.await_state(image.name, "stored")
        check(old.stores(image) and not old.counts_as_incomplete(image), "the image is still incomplete after that command")
        with registry_down(lab):
            new.start(image.name)
    return f"both named it; after the printed command, {new.name} started it by its tag in an outage"


def bypass(lab: KubernetesLab) -> str:
    """the metric, `p2p images` and `p2p doctor` name a registry that is not mirrored, until `extraRegistries` has it"""
    registry = "private.example"
    metric = f'p2p_images_running_unmirrored{{registry="{registry}"}}'
    lab.need_chart()
    with clean_nodes(lab) as (_, node):
        def doctor() -> str:
            return lab.on_agent(node.name, "sh", "-c", "p2p doctor 2>&1 || true")

        secret, image = lab.unique("login"), lab.new_image(registry)
        lab.cluster.kubectl("create", "secret", "docker-registry", secret, f"--docker-server={registry}", f"--docker-username={LOGIN[0]}",
                            f"--docker-password={LOGIN[1]}")
        node.start(image, imagePullSecrets=[{"name": secret}])
        node.await_state(image, "unmirrored")
        check(node.metrics().get(metric) == 1, f"{metric} is not 1")
        check(registry in node.p2p("images"), f"`p2p images` does not name {registry}")
        report = doctor()
        check(re.search(rf"^warning.*{re.escape(registry)}", report, re.M), f"`p2p doctor` does not warn of {registry}:\n{report}")
        lab.need_chart(f"extraRegistries={{{registry}}}")
        lab.cluster.wait_for("the new agent to learn of the pods", lambda: node.metrics()["p2p_images_running"] > 0)
        check(not node.metrics().get(metric), "the metric still names the registry")
        check("docker.io" in lab.containerd_files()[node.name], "extraRegistries has replaced the default list")
        shared = lab.pull_shared(registry, imagePullSecrets=[{"name": secret}])
    return f"all three named {registry}; with extraRegistries, {shared}"


def missing(lab: KubernetesLab) -> str:
    """in an outage, the event for an image that the cluster lacks does not say "not found"; for a wrong tag it still does"""
    def says_not_found(pod: str) -> list[str]:
        return [message for message in pull_failures(lab, pod) if re.search("not ?found", message, re.I)]

    lab.need_chart()
    with clean_nodes(lab):
        image = lab.new_image()
        for node, pod in zip(NODES, lab.start_pods(f"{image}-misspelt")):
            check(says_not_found(pod), f"the event for a wrong tag on {node} is {pull_failures(lab, pod)}")
        with registry_down(lab):
            pods = lab.start_pods(image)
            for node, pod in zip(NODES, pods):
                check(not says_not_found(pod), f"the event in an outage on {node} is {says_not_found(pod)}")
            reason = pull_failures(lab, pods[NODES.index(lab.cluster.containerd_2_node)])[0]
        lab.await_ready(*pods)
    return f"containerd 2 said \"...{reason[-70:]}\"; both pods started once the registry was back"


STEPS: dict[str, Callable[[KubernetesLab], str]] = {step.__name__: step for step in (earlier, missing, yields, bypass, survivor, lastpod)}
