"""A stand-in for the kubelets of a cluster, which starts a pod in milliseconds.

It runs the chart's real containers under bubblewrap, with their users, mounts, tokens, hooks and probes. The machine's /usr takes the place
of the image. All pods use their node's network, so tracker pods only seem to run: their names resolve to a tracker of the lab.
"""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import re
import signal
import ssl
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from tools.lab.cluster import network
from tools.lab.cluster.kube_control import CONTROL, ControlPlane
from tools.lab.cluster.testbed import Failed

Json = Any
PROBE_INTERVAL_S = 2.0  # a probe also runs when the pod has written to an emptyDir
RESTART_DELAY_S = 0.3
GRACE_S = 30


class Api:
    """The calling thread must be in the control plane's network namespace."""

    def __init__(self, plane: ControlPlane) -> None:
        context = ssl.create_default_context(cafile=plane.folder / "api.crt")
        self._connection = http.client.HTTPSConnection(plane.address(CONTROL), 6443, context=context, timeout=60)

    def call(self, method: str, path: str, body: object = None) -> Json:
        """Returns None for 404 and 409."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        self._connection.request(method, path, None if body is None else json.dumps(body), {"Authorization": "Bearer admin", "Content-Type": kind})
        response = self._connection.getresponse()
        data = response.read()
        if response.status in (404, 409):
            return None
        if response.status >= 300:
            raise Failed(f"{method} {path}: {data.decode()[:500]}")
        return json.loads(data)

    def items(self, path: str) -> list[Json]:
        return list(self.call("GET", path)["items"])


def path_of(pod: Json) -> str:
    return f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"


def send_signal(sandbox: "subprocess.Popen[bytes]", number: int) -> None:
    """Signals the container's process, which bubblewrap would not do."""
    if sandbox.poll() is None and (child := first_child(sandbox)):
        with contextlib.suppress(ProcessLookupError):
            os.kill(child, number)


def first_child(sandbox: "subprocess.Popen[bytes]") -> int:
    return int((pathlib.Path(f"/proc/{sandbox.pid}/task/{sandbox.pid}/children").read_text().split() or ["0"])[0])


class Container:
    def __init__(self, pod: "Pod", spec: Json) -> None:
        self.pod, self.spec = pod, spec
        self.process: subprocess.Popen[bytes] | None = None
        self.is_started = self.is_ready = False
        self.event = ""  # the output of the last probe, if it has failed
        self.started_at = 0.0
        self._probed: tuple[float, object] = (0.0, None)
        fields = {"status.hostIP": pod.address, "spec.nodeName": pod.node}
        self._variables: dict[str, str] = {"PATH": "/opt/bin:/usr/bin:/usr/sbin", "KUBERNETES_SERVICE_HOST": pod.kubelet.plane.address(CONTROL),
                                           "KUBERNETES_SERVICE_PORT": "6443"}
        for each in spec.get("env", []):
            source = each.get("valueFrom")
            self._variables[each["name"]] = fields[source["fieldRef"]["fieldPath"]] if source else self._expand(each.get("value", ""))

    def _expand(self, text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda found: self._variables.get(found[1], found[0]), text)

    def spawn(self, command: list[str], captures: bool = False) -> "subprocess.Popen[bytes]":
        kubelet = self.pod.kubelet
        words: list[object] = ["bwrap", "--die-with-parent", "--ro-bind", "/usr", "/usr", "--dev", "/dev", "--proc", "/proc", "--dir", "/etc",
                               "--dir", "/opt/bin", "--dir", "/var/lib", "--dir", "/run", "--dir", "/host", "--unshare-uts",
                               "--hostname", self.pod.node, "--ro-bind", kubelet.binary, "/opt/bin/p2p",
                               "--ro-bind", kubelet.plane.folder / "hosts", "/etc/hosts"]
        words += [] if self.pod.spec.get("hostPID") else ["--unshare-pid", "--as-pid-1"]
        for name in ("bin", "lib", "lib64"):
            words += ["--symlink", f"usr/{name}", f"/{name}"]
        for mount in self.spec.get("volumeMounts", []):
            self.pod.volumes[mount["name"]].mkdir(parents=True, exist_ok=True)  # as containerd does
            words += ["--ro-bind" if mount.get("readOnly") else "--bind", self.pod.volumes[mount["name"]], mount["mountPath"]]
        user = self.spec.get("securityContext", {}).get("runAsUser", 0)
        words += ["setpriv", f"--reuid={user}", f"--regid={user}", "--groups=10001", "--pdeathsig=KILL", *command]
        with open(kubelet.plane.folder / f"{self.pod.node}-{self.pod.workload}.log", "ab") as log, \
                network.inside(kubelet.plane.network.namespace(self.pod.node)):
            return subprocess.Popen([str(word) for word in words], env=self._variables, stdin=subprocess.DEVNULL,
                                    stdout=subprocess.PIPE if captures else log, stderr=log)

    def start(self) -> None:
        self.process = self.spawn([self._expand(word) for word in self.spec.get("command", ["p2p"]) + self.spec.get("args", [])])
        self.started_at = time.monotonic()

    def start_hook(self, name: str) -> "subprocess.Popen[bytes] | None":
        hook = self.spec.get("lifecycle", {}).get(name)
        return self.spawn(hook["exec"]["command"]) if hook else None

    def keep_running(self) -> None:
        if not self.process or self.process.poll() is not None:
            self.is_started = self.is_ready = False
            if time.monotonic() > self.started_at + RESTART_DELAY_S:
                self.start()
            return
        written = [folder.stat().st_mtime_ns for folder in self.pod.empty_dirs]
        is_http = "httpGet" in self.spec.get("readinessProbe", {})
        if is_http or written != self._probed[1] or time.monotonic() > self._probed[0] + PROBE_INTERVAL_S:
            self._probed = (time.monotonic(), written)
            self.is_started = self.is_started or self._passes("startupProbe")
            self.is_ready = self.is_started and self._passes("readinessProbe")

    def _passes(self, name: str) -> bool:
        probe = self.spec.get(name, {})
        if "exec" in probe:
            process = self.spawn(probe["exec"]["command"], captures=True)
            self.event = process.communicate()[0].decode().strip()
            return process.returncode == 0
        if "httpGet" not in probe:
            return True
        port = next(each["containerPort"] for each in self.spec["ports"] if each["name"] == probe["httpGet"]["port"])
        try:
            with contextlib.closing(http.client.HTTPConnection(self.pod.address, port, timeout=5)) as connection:
                connection.request("GET", probe["httpGet"]["path"])
                return connection.getresponse().status == 200
        except OSError:
            return False


class Pod:
    def __init__(self, kubelet: "Kubelet", pod: Json) -> None:
        self.kubelet, self.spec, self.metadata, self.path = kubelet, pod["spec"], pod["metadata"], path_of(pod)
        self.node: str = self.spec["nodeName"]
        self.address: str = kubelet.plane.address(self.node)
        self.workload: str = self.metadata.get("labels", {}).get("app.kubernetes.io/name", "app")
        self.folder = kubelet.root(self.node) / "pods" / self.metadata["uid"]
        self.volumes: dict[str, pathlib.Path] = {}
        self.empty_dirs: list[pathlib.Path] = [self.folder / volume["name"] for volume in self.spec.get("volumes", []) if "emptyDir" in volume]
        self._is_fake = self.workload.startswith("p2p-tracker")
        self.containers = [] if self._is_fake else [Container(self, each) for each in self.spec["containers"]]
        self._helpers: list[subprocess.Popen[bytes] | None] = []
        self._life = self._run()
        self._death = self._stop()
        self._status: object = None

    def is_ready(self) -> bool:
        return all(each.is_ready for each in self.containers)

    def advance(self, is_deleted: bool) -> None:
        api = self.kubelet.api
        if next(self._death if is_deleted else self._life, "ended") == "ended":
            api.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})
            return
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(self.is_ready())}], "containerStatuses": [
            {"name": each.spec["name"], "ready": each.is_ready, "started": each.is_started, "image": "", "imageID": "", "restartCount": 0}
            for each in self.containers]}
        if status != self._status:
            api.call("PATCH", f"{self.path}/status", {"status": status})
            self._status = status

    def kill(self) -> None:
        for process in filter(None, [*self._helpers, *(each.process for each in self.containers)]):
            send_signal(process, signal.SIGKILL)
            process.kill()
            process.wait()

    def _run(self) -> Iterator[None]:
        while not self._is_fake and not all(self._mount(volume) for volume in self.spec.get("volumes", [])):
            yield
        for container in (Container(self, each) for each in self.spec.get("initContainers", [])):
            while not container.process or container.process.poll() != 0:
                if not container.process or container.process.returncode is not None:
                    container.start()
                    self._helpers.append(container.process)
                    time.sleep(0.02)
                yield
        self._helpers += [each.start_hook("postStart") for each in self.containers]
        while True:
            for container in self.containers:
                container.keep_running()
            for volume in self.spec.get("volumes", []):
                if "configMap" in volume:
                    self._mount(volume)
            yield

    def _stop(self) -> Iterator[None]:
        deadline = time.monotonic() + GRACE_S
        hooks = {each.process: each.start_hook("preStop") for each in self.containers if each.process}
        self._helpers += hooks.values()
        running = list(hooks)
        while any(process.poll() is None for process in running) and time.monotonic() < deadline:
            for process, hook in list(hooks.items()):
                if not hook or hook.poll() is not None:
                    send_signal(process, signal.SIGKILL if self.workload == "app" else signal.SIGTERM)
                    del hooks[process]
            yield
        self.kill()

    def _mount(self, volume: Json) -> bool:
        api, root = self.kubelet.api, self.kubelet.root(self.node)
        namespace, folder = f"/api/v1/namespaces/{self.metadata['namespace']}", self.folder / volume["name"]
        files: dict[str, str] = {}
        if source := volume.get("persistentVolumeClaim"):
            claim = api.call("GET", f"{namespace}/persistentvolumeclaims/{source['claimName']}")
            found = claim and api.call("GET", f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}")
            self.volumes[volume["name"]] = (root / found["spec"]["local"]["path"][1:]).resolve() if found else folder
            return self.volumes[volume["name"]].is_dir()
        if source := volume.get("hostPath"):
            folder = pathlib.Path("/proc") if source["path"] == "/proc" else root / source["path"][1:]
        elif source := volume.get("secret"):
            data = api.call("GET", f"{namespace}/secrets/{source['secretName']}")["data"]
            files = {name: base64.b64decode(text).decode() for name, text in data.items()}
        elif source := volume.get("configMap"):
            files = (api.call("GET", f"{namespace}/configmaps/{source['name']}") or {}).get("data", {})
        elif "projected" in volume:
            token = api.call("POST", f"{namespace}/serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {"expirationSeconds": 86400}})
            files = {"token": token["status"]["token"], "ca.crt": (self.kubelet.plane.folder / "api.crt").read_text()}
        folder.mkdir(parents=True, exist_ok=True)
        if "emptyDir" in volume:
            folder.chmod(0o777)
        for name, text in files.items():
            (folder / ".new").write_text(text)
            os.chown(folder / ".new", 0, 10001)
            (folder / ".new").chmod(0o440)
            (folder / ".new").rename(folder / name)
        self.volumes[volume["name"]] = folder
        return True


class Kubelet:
    """Call tick() often."""

    def __init__(self, plane: ControlPlane, api: Api, binary: str) -> None:
        self.plane, self.api, self.binary = plane, api, binary
        self.pods: dict[str, Pod] = {}  # by uid
        self.listed: list[Json] = []  # all pods of the cluster, as of the last tick

    def root(self, node: str) -> pathlib.Path:
        return self.plane.folder / node

    def tick(self) -> None:
        self.listed = self.api.items("/api/v1/pods")
        bound = {pod["metadata"]["uid"]: pod for pod in self.listed if pod["spec"].get("nodeName")}
        for uid in set(self.pods) - set(bound):
            self.pods.pop(uid).kill()
        for uid, pod in bound.items():
            if uid not in self.pods:
                self.pods[uid] = Pod(self, pod)
            self.pods[uid].advance("deletionTimestamp" in pod["metadata"])

    def power_off(self, node: str | None = None) -> None:
        for uid in [uid for uid, pod in self.pods.items() if node in (None, pod.node)]:
            self.pods.pop(uid).kill()
