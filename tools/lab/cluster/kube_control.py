"""A Kubernetes control plane in a network namespace."""

import json
import os
import pathlib
import shutil
import sys
from collections.abc import Callable, Sequence
from typing import Any

from tests.kit.checkout import ROOT
from tests.kit.waiting import eventually
from tools.lab.cluster import network
from tools.lab.cluster.scenario import Link
from tools.lab.cluster.testbed import Command, Failed, Testbed

CHART = "tools/deploy/helm/p2p"
CONTROL = "control"
LINK_RATE = 1e9 / 8
TIMEOUT_S = 300
CONDA_PACKAGES = ("etcd", "kubernetes-client", "kubernetes-helm", "kubernetes-server")
CONTROL_PROGRAMS = ("etcd", "helm", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl", "openssl")


def search_path(folder: pathlib.Path, programs: Sequence[str]) -> str:
    """Returns a PATH with all programs. Installs those of conda-forge into `folder` if they are missing."""
    path = os.pathsep.join(["/usr/local/sbin", str(folder / "bin"), os.environ.get("PATH", os.defpath), "/usr/sbin", "/sbin"])

    def missing() -> list[str]:
        return [name for name in (*CONTROL_PROGRAMS, *programs) if not shutil.which(name, path=path)]

    if missing() and shutil.which("micromamba"):
        print(f"installing {', '.join(CONDA_PACKAGES)} from conda-forge into {folder}", file=sys.stderr)
        action = "install" if (folder / "conda-meta").is_dir() else "create"
        network.run("micromamba", action, "-y", "-q", "-p", str(folder), "-c", "conda-forge", *CONDA_PACKAGES)
    if missing():
        raise network.CannotRun(f"it needs {', '.join(missing())}; with micromamba in PATH it installs Kubernetes, Helm and etcd itself")
    return path


def extract_chart(commit: str, folder: pathlib.Path) -> pathlib.Path:
    network.run("git", "-c", "safe.directory=*", "-C", str(ROOT), "archive", f"--output={folder}/chart.tar", commit, CHART)
    shutil.unpack_archive(folder / "chart.tar", folder)
    return folder / CHART


class ControlPlane(Testbed):
    def __init__(self, path: str, hosts: Sequence[str], logs: pathlib.Path, ipv6: bool = False) -> None:
        super().__init__(network.Network({name: Link(LINK_RATE, LINK_RATE) for name in (CONTROL, *hosts)}), "/tmp", logs)
        self.ipv6 = ipv6
        self._environment = {"PATH": path, "HOME": str(self.folder), "KUBECONFIG": str(self.folder / "kubeconfig")}

    def address(self, name: str) -> str:
        return f"fd00:77::{self.network.names.index(name) + 1}" if self.ipv6 else self.network.address(name)

    def kubectl(self, *words: object) -> str:
        return self.output_of(Command(CONTROL, ("kubectl", *words)))

    def get(self, *words: object) -> Any:
        return json.loads(self.kubectl("get", "--output=json", *words))

    def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        """A command that fails counts as "not yet"."""
        last = ""

        def holds() -> object:
            nonlocal last
            try:
                return condition()
            except Failed as problem:
                last = f": {problem}"
                return False

        if not eventually(holds, TIMEOUT_S, pause=1):
            raise Failed(f"timed out after {TIMEOUT_S} s waiting for {what}{last}")

    def start_control_plane(self, server_flags: Sequence[str] = (), manager_flags: Sequence[str] = ()) -> None:
        address = self.address(CONTROL)
        certificate, key = self.make_certificate("api", [f"IP:{address}", "IP:fd00:96::1", "IP:10.96.0.1"])
        (self.folder / "tokens").write_text("admin,admin,1,system:masters\n")
        server = f"https://[{address}]:6443" if self.ipv6 else f"https://{address}:6443"
        kubeconfig = self.write_json("kubeconfig", {
            "apiVersion": "v1", "kind": "Config", "current-context": "lab", "users": [{"name": "lab", "user": {"token": "admin"}}],
            "clusters": [{"name": "lab", "cluster": {"server": server, "certificate-authority": str(certificate)}}],
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}]})
        kubeconfig.chmod(0o600)
        self.start("etcd", CONTROL, "etcd", f"--data-dir={self.folder}/etcd", "--unsafe-no-fsync", "--listen-peer-urls=http://127.0.0.1:2380",
                   "--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls=http://127.0.0.1:2379")
        self.start("apiserver", CONTROL, "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={address}",
                   f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={self.folder}/tokens",
                   f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}", f"--service-account-issuer={server}",
                   f"--service-cluster-ip-range={'fd00:96::/112' if self.ipv6 else '10.96.0.0/24'}", "--authorization-mode=RBAC",
                   "--allow-privileged", "--kubelet-preferred-address-types=InternalIP", "--watch-cache=false",  # the cache needs a recent etcd
                   *server_flags)
        self.wait_for("the API server", lambda: self.kubectl("get", "--raw=/readyz"))
        common = (f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self.start("scheduler", CONTROL, "kube-scheduler", *common)
        self.start("controllers", CONTROL, "kube-controller-manager", *common, f"--root-ca-file={certificate}",
                   f"--flex-volume-plugin-dir={self.folder}/plugins", *manager_flags)

    def write_json(self, name: str, value: object) -> pathlib.Path:
        (self.folder / name).write_text(json.dumps(value))
        return self.folder / name

    def make_certificate(self, name: str, subjects: list[str]) -> tuple[pathlib.Path, pathlib.Path]:
        certificate, key = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        self.output_of(Command(CONTROL, ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}", "-out", certificate,
                                         "-keyout", key, "-addext", f"subjectAltName={','.join(subjects)}")))
        return certificate, key
