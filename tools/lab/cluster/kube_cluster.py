"""A Kubernetes cluster in namespaces: a control plane, a node with containerd 1, one with containerd 2, and two registries with TLS.

registry.example is open; private.example has the same images, and requires LOGIN. dnsmasq stands in for CoreDNS, and a script for systemctl.
"""

import json
import pathlib
import re
import resource
import shlex
import signal
import time

from tools.lab.cluster import host, network
from tools.lab.cluster.kube_control import CONTROL, ControlPlane
from tools.lab.cluster.kube_disk import Disk
from tools.lab.cluster.testbed import STOP_SIGNALS, Command

HERE = pathlib.Path(__file__).resolve().parent
NODES, REGISTRIES = ("n1", "n2"), ("registry", "private")
LOGIN = ("user", "secret")
CNI_FOLDER = "/usr/lib/cni"
PROGRAMS = ("containerd", "dnsmasq", "docker-registry", "htpasswd", "iptables", "kube-proxy", "kubelet", "mkfs.ext4", "runc", "skopeo",
            f"{CNI_FOLDER}/bridge")
CONTAINERD_2_PROGRAMS = ("containerd", "containerd-shim-runc-v2", "ctr")
CONTAINERD_1_CONFIG = f"""version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "registry.example/pause:1"
  restrict_oom_score_adj = true # the lab may lack CAP_SYS_RESOURCE
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "{CNI_FOLDER}"
"""
CONTAINERD_2_CONFIG = f"""version = 3
[plugins."io.containerd.cri.v1.images".pinned_images]
  sandbox = "registry.example/pause:1"
[plugins."io.containerd.cri.v1.runtime"]
  restrict_oom_score_adj = true # the lab may lack CAP_SYS_RESOURCE
[plugins."io.containerd.cri.v1.runtime".cni]
  bin_dirs = ["{CNI_FOLDER}"]
"""
CONFIG_PATH = '[plugins."{plugin}".registry]\n  config_path = "/etc/containerd/certs.d"\n'
# In percent of a node's disk. The first two are the defaults of the kubelet's image collector, and the last is that of managed clusters.
COLLECT_FROM, COLLECT_TO, DISK_PRESSURE_FROM = 85, 80, 90
SYSTEMCTL = """#!/bin/sh
[ "$*" = 'restart containerd' ] || exit 0
echo restart >>/var/log/restarts
old=$(cat /run/containerd.pid)
kill "$old"
while [ "$(cat /run/containerd.pid)" = "$old" ]; do sleep 0.2; done
until ctr version >/dev/null 2>&1; do sleep 0.2; done
"""
DNS = """dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --address=/#/ --addn-hosts=hosts --addn-hosts=services &
while :; do
  kubectl get services --all-namespaces --watch --output name | while read -r _; do
    kubectl get services --all-namespaces --no-headers | awk '{print $4, $2 "." $1 ".svc.cluster.local"}' >services
    kill -HUP $!
  done
  sleep 1
done"""


def parent_cgroups() -> list[pathlib.Path]:
    """For each hierarchy, the cgroup below which the nodes get theirs."""
    root = pathlib.Path("/sys/fs/cgroup")
    own = [line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines()]
    if version_1 := [root / names / path.lstrip("/") for _, names, path in own if names and not names.startswith("name=")]:
        return version_1
    enabled = (host.unified_cgroups() / "cgroup.subtree_control").read_text().split()
    if lacking := {"cpu", "cpuset", "memory", "pids"} - set(enabled):
        raise network.CannotRun(f"a kubelet needs the cgroup controllers {', '.join(sorted(lacking))}, which {root}/cgroup.subtree_control "
                                "does not enable; the lab does not change that setting")
    return [host.unified_cgroups()]


class Cluster(ControlPlane):
    """n1 has a zone label, and its containerd has no config_path. n2 has a taint, no zone label, and a config_path."""

    def __init__(self, path: str, ipv6: bool, logs: pathlib.Path, containerd_2: pathlib.Path, containerd_2_node: str) -> None:
        """That node runs the programs in the folder `containerd_2`, and the other one the machine's containerd."""
        if lacking := [name for name in CONTAINERD_2_PROGRAMS if not (containerd_2 / name).is_file()]:
            raise network.CannotRun(f"it needs {', '.join(lacking)} of containerd 2 in {containerd_2}; `./dev lab kubernetes` installs them")
        self._containerd_2, self.containerd_2_node = containerd_2, containerd_2_node
        self.disks: dict[str, Disk] = {}
        self._parent_cgroups = parent_cgroups()
        for parent in self._parent_cgroups:
            host.remove_dead_cgroups(parent)
        super().__init__(path, (*REGISTRIES, *NODES), logs, ipv6)
        self.certificate = self.folder / "registry.crt"
        self.door = self.folder / "on"  # `on HOST COMMAND...` runs a command on the control plane or a node

    def __exit__(self, *_: object) -> None:
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        try:
            for node in set(NODES) & set(self.processes):
                self.power_off(node)
        finally:
            super().__exit__()
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def pod_range(self, node: str) -> str:
        return f"fd00:78:0:{node[1:]}::/64" if self.ipv6 else f"10.78.{node[1:]}.0/24"

    def on(self, name: str, *words: object) -> str:
        return self.output_of(Command(CONTROL, (self.door, name, *words)))

    def push(self, archive: pathlib.Path, name: str) -> None:
        self.on(CONTROL, "skopeo", "--insecure-policy", "copy", "--quiet", f"oci-archive:{archive}", f"docker://registry.example/{name}")

    def bytes_read(self, digest: str) -> int:
        """The bytes of this blob that the registries have sent, by their access logs."""
        logs = "".join(self.log_of(name) for name in REGISTRIES)
        return sum(map(int, re.findall(rf'"GET \S+/blobs/{digest}\S* HTTP/[\d.]+" 20[06] (\d+)', logs)))

    def restarts(self, node: str) -> int:
        """How often systemctl has restarted containerd."""
        return len((self.folder / node / "var/log/restarts").read_text().split())

    # ---- starting

    def start_registries(self) -> None:
        for name in (CONTROL, *NODES) if self.ipv6 else ():
            self.output_of(Command(name, ("ip", "address", "add", f"{self.address(name)}/64", "dev", "eth0", "nodad")))
        self.make_certificate("registry", [f"DNS:{name}.example" for name in REGISTRIES])
        (self.folder / "hosts").write_text("".join(f"{self.network.address(name)} {name}.example\n" for name in REGISTRIES) + "127.0.0.1 localhost\n")
        (self.folder / "users").write_text(self.output_of(Command(CONTROL, ("htpasswd", "-Bbn", *LOGIN))))
        self.door.write_text(f"""#!/bin/sh
name=$1
shift
set -- env -i {shlex.join(f'{key}={value}' for key, value in self._environment.items())} SSL_CERT_FILE={self.certificate} "$@"
[ "$name" = {CONTROL} ] || exec nsenter --mount --net --pid --uts --ipc --target "$(pgrep -P "$(cat "{self.folder}/$name/pid")")" "$@"
exec nsenter --net=/run/netns/{self.network.namespace(CONTROL)} unshare --mount \\
  sh -c 'mount --bind {self.folder}/hosts /etc/hosts && exec "$@"' sh "$@"
""")
        self.door.chmod(0o755)
        for name in REGISTRIES:
            self.start_registry(name)

    def start_registry(self, name: str) -> None:
        config: dict[str, object] = {
            "version": "0.1", "log": {"level": "error"}, "storage": {"filesystem": {"rootdirectory": str(self.folder / "images")}},
            "http": {"addr": ":443", "tls": {"certificate": str(self.certificate), "key": str(self.folder / "registry.key")}}}
        if name == "private":
            config["auth"] = {"htpasswd": {"realm": name, "path": str(self.folder / "users")}}
        self.start(name, name, "docker-registry", "serve", self.write_json(f"{name}.json", config))
        self.wait_for(name, lambda: self.on(CONTROL, "curl", "-si", "--cacert", self.certificate, f"https://{name}.example/v2/"))

    def start_kubernetes(self) -> None:
        """The registry must have the image pause:1."""
        self.start_control_plane()
        self.start("dns", CONTROL, "unshare", "--pid", "--fork", "--kill-child", f"--wd={self.folder}", "sh", "-c", DNS)
        for node in NODES:
            self._install_node(node)
            self.power_on(node)
        self.wait_for("the nodes", lambda: self.kubectl("wait", "--for=condition=Ready", *(f"node/{node}" for node in NODES)))
        self.wait_for("the controllers", lambda: self.kubectl("get", "serviceaccount/default"))
        self.kubectl("label", "node/n1", "topology.kubernetes.io/zone=zone-a")
        self.kubectl("taint", "nodes", "n2", "dedicated=gpu:NoSchedule")

    def _install_node(self, node: str) -> None:
        folder = self.folder / node
        self.disks[node] = Disk(folder)
        for name in ("etc", "sbin", "work", "var/lib", "var/tmp"):
            (folder / name).mkdir(parents=True)
        (folder / "var/run").symlink_to("/run")
        config, plugin = CONTAINERD_1_CONFIG, "io.containerd.grpc.v1.cri"
        if node == self.containerd_2_node:
            config, plugin = CONTAINERD_2_CONFIG, "io.containerd.cri.v1.images"
            for name in CONTAINERD_2_PROGRAMS:
                (folder / "sbin" / name).symlink_to(self._containerd_2 / name)  # that folder is first in the node's PATH
        cni = {"cniVersion": "0.4.0", "name": "pods", "type": "bridge", "isDefaultGateway": True,
               "ipam": {"type": "host-local", "subnet": self.pod_range(node)}}
        files = {"first-boot/containerd/config.toml": config + (CONFIG_PATH.format(plugin=plugin) if node == "n2" else ""),
                 "first-boot/cni/net.d/pods.conf": json.dumps(cni), "first-boot/hosts": f"127.0.0.1 localhost {node}\n",
                 "first-boot/resolv.conf": f"nameserver {self.address(CONTROL)}\n",
                 "first-boot/ssl/certs/ca-certificates.crt": self.certificate.read_text(), "sbin/systemctl": SYSTEMCTL, "var/log/restarts": ""}
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        (folder / "sbin/systemctl").chmod(0o755)
        score = int(pathlib.Path("/proc/self/oom_score_adj").read_text())
        self.write_json(f"{node}/kubelet.json", {
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "clusterDomain": "cluster.local",
            "clusterDNS": [self.address(CONTROL)], "syncFrequency": "10s", "volumePluginDir": "/var/lib/plugins",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
            # The machine's memory and limits are not the kubelet's to manage.
            "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "failCgroupV1": False, "failSwapOn": False,
            "evictionHard": {"memory.available": "0%", "nodefs.available": f"{100 - DISK_PRESSURE_FROM}%"},
            "oomScoreAdj": score, "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1]})
        self.write_json(f"{node}/kube-proxy.json", {
            "apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration", "oomScoreAdj": score,
            "clientConnection": {"kubeconfig": self._environment["KUBECONFIG"]}, "clusterCIDR": "fd00:78::/48" if self.ipv6 else "10.78.0.0/16",
            "conntrack": {"maxPerCore": 0}})  # the size of that table is global
        self.output_of(Command(node, ("ip", "route", "add", "default", "via", self.address(CONTROL))))
        for other in {CONTROL, *NODES} - {node}:
            self.output_of(Command(other, ("ip", "route", "add", self.pod_range(node), "via", self.address(node))))

    def _cgroups(self, node: str) -> list[pathlib.Path]:
        return [parent / self.network.namespace(node) for parent in self._parent_cgroups]

    def power_on(self, node: str) -> None:
        for cgroup in self._cgroups(node):
            cgroup.mkdir()
            for name in ("cpuset.cpus", "cpuset.mems") if (cgroup / "cpuset.effective_cpus").exists() else ():  # empty at first in cgroup v1
                (cgroup / name).write_text((cgroup.parent / name).read_text())
        self.start(node, node, HERE / "kube_node.sh", self.folder / node, node, *self._cgroups(node), variables={"NODE_IP": self.address(node)})
        (self.folder / node / "pid").write_text(str(self.processes[node].pid))

    def power_off(self, node: str) -> None:
        """All processes and mounts of the node end with its first process."""
        self.kill(node)
        deadline = time.monotonic() + 30
        for cgroup in self._cgroups(node):
            while cgroup.exists() and time.monotonic() < deadline:
                host.remove_cgroup(cgroup)
                time.sleep(0.05)

    def save_state(self) -> None:
        """Adds the pods, their logs and the events to the lab's logs."""
        with open(self.folder / "state.log", "w") as log:
            for kind in ("pods", "events"):
                log.write(self.run_on(CONTROL, "kubectl", "get", kind, "--all-namespaces", "--output=wide", "--request-timeout=10s").stdout.decode())
            for path in sorted(self.folder.glob("*/var/log/pods/*/*/*.log")):
                log.write(f"== {path.relative_to(self.folder)}\n{path.read_text(errors='replace')}")
