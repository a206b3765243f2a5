"""The Helm chart, the plain manifests and the image, without a cluster. `./dev lab kubernetes` runs them on one."""

import base64
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import socketserver
import stat
import subprocess
import sys
import threading
import time
import unittest

import yaml

from tests.e2e.monitoring.http_test import get
from tests.e2e.support.command_help import all_commands, command_help
from tests.kit.checkout import ROOT
from tests.kit.fuse import what_is_missing
from tests.kit.harness import BINARY, FAILED, OK, REFUSED, EndToEnd, make_certificate
from tests.kit.http_mock import MockHandler, MockServer
from tests.kit.object_stores import S3
from tests.kit.ports import free_port
from tests.kit.waiting import DEADLINE, wait_until
from tests.kit.wire import Origin, OriginHandler
from tools.kubernetes import image, oci

try:
    import kubernetes.client
except ImportError:
    kubernetes = None

CHART, MANIFESTS = ROOT / "tools/deploy/helm/p2p", ROOT / "tools/deploy/kubernetes"
PATH = os.pathsep.join([os.environ["PATH"], str(ROOT / "build/helm/bin")])
ALERT_TESTS = pathlib.Path(__file__).with_name("alerts_test.yaml")
CERTIFICATE = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
EVERYTHING = {
    "uninstallHooks": True, "startupTaint": "p2p.example/starting", "grants": {"legacy": False},
    "models": [{"name": "a", "source": "hf://org/a", "secret": "s", "serviceAccount": "r", "namespaces": ["x", "7"], "nodeSelector": {"a": "1"}}],
    "registries": ["a.example", "b.example:5000=http://10.0.0.5:5000"], "caCertificates": CERTIFICATE, "imagePullSecrets": [{"name": "login"}],
    "proxy": {"https": "http://proxy.example:3128", "noProxy": ["a.example"]}, "store": {"maxSize": "1.5Ti", "minFree": 0},
    "agent": {"extraArgs": ["--up-limit", "500MB/s"], "extraEnv": [{"name": "A", "value": "b: c"}], "seLinuxOptions": {"type": "spc_t"},
              "resources": {"limits": {"cpu": "2", "example.com/nic": "1"}},
              "nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}},
    "tracker": {"count": 3, "external": ["t.example:7000"], "extraArgs": ["--handshakes-per-second", 200], "tolerations": [{"operator": "Exists"}],
                "persistence": {"enabled": True, "size": "2Gi", "storageClass": "fast"}},
    "monitoring": {"serviceMonitor": True, "alerts": True, "dashboard": True, "labels": {"release": "prometheus"}}}
NOTHING = {"zoneLabel": "", "trustNodeCertificates": False, "mirror": {"enabled": False}, "grants": {"enabled": False},
           "containerd": {"setup": False}, "store": {"keepOnUninstall": True, "replicaSpace": 0},
           "priorityClass": {"create": False, "name": ""}, "clusterKey": {"existingSecret": "mine"}}


def needs(*programs):
    missing = [name for name in programs if not shutil.which(name, path=PATH)]
    return unittest.skipIf(missing, f"there is no {' and no '.join(missing)} here (./dev test all installs helm by micromamba, others by apt)")


def manifest(name):
    return list(yaml.safe_load_all((MANIFESTS / name).read_text()))


def pod_of(document):
    spec = document.get("spec", {})
    return spec if "containers" in spec else spec.get("template", {}).get("spec")


def containers_of(pod):
    return pod.get("initContainers", []) + pod["containers"]


def pod_named(documents, name):
    return next(pod_of(each) for each in documents if each["metadata"]["name"] == name and pod_of(each))


def value_of(flag, pod):
    arguments = pod["containers"][0]["args"]
    return arguments[arguments.index(flag) + 1]


def serve(test, handler, tls=None):
    server = MockServer(handler, tls=tls)
    server.test = test
    test.addCleanup(server.close)
    return server


class Kubernetes(EndToEnd):
    """Runs a container as a process. Its volumes are folders, and the ports of p2p are replaced by free ones."""

    def setUp(self):
        super().setUp()
        self.ports = {port: free_port() for port in (7000, 7947, 7948, 7949, 7950, 9090, 9091)}
        self.node_address = "127.0.0.1"
        self.secrets = self.folder / "secrets"
        (self.secrets / "p2p-cluster").mkdir(parents=True)
        self.run_p2p("keygen", "-o", self.secrets / "p2p-cluster/cluster.key")
        (self.folder / "bin").mkdir()
        (self.folder / "bin/p2p").symlink_to(os.path.abspath(BINARY))
        self.env["PATH"] = os.pathsep.join([str(self.folder / "bin"), PATH])

    def write(self, name, text):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def stub(self, program, script):
        self.write(f"bin/{program}", f"#!/bin/sh\n{script}\n").chmod(0o755)

    def start_container(self, pod, name, pod_name="pod", hook=None, **variables):
        """Starts the container's command, or that of its lifecycle hook."""
        container = next(each for each in containers_of(pod) if each["name"] == name)
        volumes = {each["name"]: f"node{each['hostPath']['path']}" if "hostPath" in each else
                   f"secrets/{each['secret']['secretName']}" if "secret" in each else f"{pod_name}/{each['name']}" for each in pod["volumes"]}
        folders = {mount["mountPath"]: self.folder / volumes[mount["name"]] for mount in container["volumeMounts"]}
        for folder in folders.values():
            folder.mkdir(parents=True, exist_ok=True)
        folders |= {"/host/proc": pathlib.Path("/proc"), "/host": self.folder / "node"}

        def local(text):
            text = re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), text)
            text = re.sub(rf"(?<![\w/])({'|'.join(folders)})(?=[/\"]|$)", lambda found: str(folders[found[1]]), text)
            text = re.sub(r"p2p-tracker\.p2p\.svc(?=:)", "127.0.0.1", text)
            return re.sub(rf"(^|:)({'|'.join(map(str, self.ports))})$", lambda found: f"{found[1]}{self.ports[int(found[2])]}", text)

        for each in container.get("envFrom", []):
            variables |= {path.name: path.read_text() for path in (self.secrets / each["secretRef"]["name"]).iterdir()}
        for each in container.get("env", []):
            if secret := each.get("valueFrom", {}).get("secretKeyRef"):
                variables[each["name"]] = (self.secrets / secret["name"] / secret["key"]).read_text()
            elif "valueFrom" in each:
                variables[each["name"]] = {"status.hostIP": self.node_address, "spec.nodeName": "n1"}[each["valueFrom"]["fieldRef"]["fieldPath"]]
            else:
                variables[each["name"]] = local(each["value"])
        if hook:
            container = container["lifecycle"][hook]["exec"]
        program, *arguments = container.get("command", [BINARY])
        return self.start(*map(local, arguments + container.get("args", [])), env=variables, binary=program)

    def await_report(self, process, text, path):
        report = self.folder / path / "status"
        wait_until(lambda: report.exists() and re.search(text, report.read_text()), f"the report has {text}", process)

    def start_tracker(self):
        tracker = self.start_container(pod_named(manifest("tracker.yaml"), "p2p-tracker"), "tracker", "tracker")
        tracker.first_line()
        return tracker

    def start_agent(self):
        pod = pod_named(manifest("agent.yaml"), "p2p-agent")
        if not (self.folder / "pod/config/agent.toml").exists():
            self.write("pod/config/agent.toml", "")
        self.assertEqual(self.start_container(pod, "prepare").wait(), OK)
        agent = self.start_container(pod, "agent")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        return agent

    def on_agent(self, *arguments):
        process = self.run_p2p(*arguments, "--agent", self.folder / "node/run/p2p/agent.sock")
        self.assertEqual(process.wait(), OK, process.error_text())
        return process.first_line()

    def assert_well_formed(self, documents):
        commands = {tuple(command.words): command.flags for command in all_commands(command_help(self.env))}
        for document in documents:
            with self.subTest(kind=document["kind"], name=document["metadata"]["name"]):
                pod = pod_of(document) or {"containers": []}
                mounted = {mount["name"] for each in containers_of(pod) for mount in each.get("volumeMounts", [])}
                self.assertLessEqual(mounted, {volume["name"] for volume in pod.get("volumes", [])})
                for each in containers_of(pod):
                    arguments = each.get("args", [])
                    if "kubernetes" in arguments:
                        passed_on = arguments[arguments.index("--") + 1:] if "--" in arguments else []
                        arguments = {"setup": ["images", "setup"], "model": ["fetch"]}.get(each["name"], []) + passed_on
                    command = max((words for words in commands if tuple(arguments[:len(words)]) == words), key=len)
                    self.assertLessEqual({word for word in arguments if word.startswith("--")}, {*commands[command], *commands[()]})
                    # Debian 12's client is older than sidecar containers.
                    self.assertEqual(each.pop("restartPolicy", "Always"), "Always")
                if not document["apiVersion"].startswith("monitoring"):
                    client = kubernetes.client.ApiClient()
                    known = client._ApiClient__deserialize(document, f"V1{document['kind']}")
                    self.assertEqual(client.sanitize_for_serialization(known), document)


class Manifests(Kubernetes):
    @unittest.skipUnless(kubernetes, "there is no Python module kubernetes here (Debian: python3-kubernetes)")
    def test_kubernetes_knows_their_fields_and_p2p_their_flags(self):
        self.assert_well_formed([document for path in MANIFESTS.rglob("*.yaml") for document in manifest(path)])

    def test_the_released_names_and_selectors_stay(self):
        found = {(each["kind"], each["metadata"].get("namespace"), each["metadata"]["name"]): each.get("spec", {}).get("selector")
                 for each in manifest("tracker.yaml") + manifest("agent.yaml")}
        for kind, name in (("Deployment", "p2p-tracker"), ("DaemonSet", "p2p-agent")):
            self.assertEqual(found[kind, "p2p", name], {"matchLabels": {"app.kubernetes.io/name": name}})
        self.assertEqual(found["Service", "p2p", "p2p-tracker"], {"app.kubernetes.io/name": "p2p-tracker"})

    def test_the_example_meets_pod_security_restricted(self):
        pod = pod_of(manifest("example.yaml")[0])
        self.assertEqual([set(volume) for volume in pod["volumes"]], [{"name", "emptyDir"}])
        self.assertEqual([key for key in pod if key.startswith("host")], [])
        self.assertIs(pod["securityContext"]["runAsNonRoot"], True)
        self.assertEqual(pod["securityContext"]["seccompProfile"], {"type": "RuntimeDefault"})
        for container in containers_of(pod):
            self.assertIs(container["securityContext"]["allowPrivilegeEscalation"], False)
            self.assertEqual(container["securityContext"]["capabilities"], {"drop": ["ALL"]})

    def test_the_tracker_responds_to_every_name_of_its_service(self):
        self.start_tracker()
        names = ["p2p-tracker", "p2p-tracker.p2p", "p2p-tracker.p2p.svc.cluster.local"]
        for host, status in (*((each, 200) for each in names), ("p2p-tracker.example", 421)):
            self.assertEqual(get(self.ports[9090], "/metrics", Host=f"{host}:9090")[0], status, host)

    def test_the_alerts_are_those_of_the_manual_and_all_metrics_exist(self):
        rules = [rule["expr"] for rule in yaml.safe_load((CHART / "files/alerts.yaml").read_text())["groups"][0]["rules"]]
        manual = (ROOT / "docs/monitoring.md").read_text()
        self.assertEqual({re.sub(r'(?<=_fds)\{job="p2p"\}', "", rule) for rule in rules}, set(re.findall(r"`([^`\n]+ (?:==|>|<) [^`\n]+)`", manual)))
        queries = [target["expr"] for panel in json.loads((CHART / "files/dashboard.json").read_text())["panels"] for target in panel["targets"]]
        self.start_tracker()
        self.start_agent()
        text = "".join(get(self.ports[port], "/metrics")[1] for port in (9090, 7948))
        used = set(re.findall(r"\b(?:p2p|process)_\w+", " ".join(rules + queries)))
        self.assertEqual(used - set(re.findall(r"^# TYPE (\w+)", text, re.M)), set())

    @needs("promtool")
    def test_prometheus_parses_the_alerts_and_the_dashboard(self):
        panels = json.loads((CHART / "files/dashboard.json").read_text())["panels"]
        rules = [{"record": "query", "expr": target["expr"].replace("$__rate_interval", "5m")} for panel in panels for target in panel["targets"]]
        queries = self.write("queries.yaml", json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
        check = self.start("check", "rules", "--lint=none", CHART / "files/alerts.yaml", queries, binary="promtool")
        self.assertEqual(check.wait(), OK, check.error_text())

    @needs("promtool")
    def test_each_alert_fires_when_it_should_and_not_otherwise(self):
        check = self.start("test", "rules", ALERT_TESTS, binary="promtool")
        self.assertEqual(check.wait(), OK, f"{check.out}\n{check.error_text()}")
        tested = {(case["alertname"], bool(case["exp_alerts"])) for test in yaml.safe_load(ALERT_TESTS.read_text())["tests"]
                  for case in test["alert_rule_test"]}
        rules = yaml.safe_load((CHART / "files/alerts.yaml").read_text())["groups"][0]["rules"]
        self.assertEqual(tested, {(rule["alert"], fires) for rule in rules for fires in (True, False)})

    def test_the_requests_survive_a_restart_of_the_trackers_container(self):
        tracker, agent = self.start_tracker(), self.start_agent()
        self.on_agent("seed", self.random_file("model", 1000), "--copies", 1)
        self.assertEqual(tracker.stop(), OK)
        agent.stop(signal.SIGKILL)
        self.start_tracker()
        self.assertIn("\np2p_replica_requests 1\n", get(self.ports[9090], "/metrics")[1])


class Models(Kubernetes):
    def grant(self, name):
        self.random_file(f"{name}/weights", 300_000)
        grant = self.on_agent("grant", self.on_agent("seed", self.folder / name))
        self.write("secrets/model-v1/link", grant)
        return grant

    def fetch_example(self, pod_name="a"):
        return self.start_container(pod_of(manifest("example.yaml")[0]), "fetch", pod_name)

    def test_the_example_runs_again_after_a_reboot_and_gets_no_other_content(self):
        self.start_agent()
        other, grant = self.grant("other"), self.grant("model")
        for _ in range(2):
            self.assert_fetched(self.fetch_example(), self.folder / "model", self.folder / "a/data/model")
        self.write("secrets/model-v1/link", f"{other.partition('#')[0]}#{grant.partition('#')[2]}")
        self.assertEqual(self.fetch_example("b").wait(), REFUSED)

    def test_pods_and_peers_reach_an_agent_on_an_ipv6_node(self):
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError:
            self.skipTest("there is no IPv6 here")
        self.node_address = "::1"
        self.start_agent()
        self.grant("model")
        self.assert_fetched(self.fetch_example(), self.folder / "model", self.folder / "a/data/model")
        peer = self.fetch(self.on_agent("link", "model"), "copy", "--cluster-key", self.secrets / "p2p-cluster/cluster.key", listen="[::1]:0")
        self.assert_fetched(peer, self.folder / "model", self.folder / "copy")

    @unittest.skipIf(what_is_missing() or os.geteuid() != 0, what_is_missing() or "--allow-others needs root")
    def test_two_pods_mount_one_model_and_unmount_at_sigterm(self):
        self.start_agent()
        self.grant("model")
        pod = pod_of(manifest("mounted.yaml")[0])
        sidecars = {self.folder / name / "mounted/model": self.start_container(pod, "model", name) for name in "ab"}
        for folder, sidecar in sidecars.items():
            self.addCleanup(subprocess.run, ["umount", "-l", folder], capture_output=True)
            sidecar.wait_line(sidecar.err, lambda line: "is mounted at" in line)
        for folder, sidecar in sidecars.items():
            self.assertEqual((folder / "weights").read_bytes(), (self.folder / "model/weights").read_bytes())
            self.assertEqual(sidecar.stop(), OK)
            self.assertFalse(os.path.ismount(folder))


class Setup(Kubernetes):
    CONFIG = "version = 2\n"

    def start_setup(self, systemctl):
        """`systemctl` is the script that restarts containerd."""
        self.config = self.write("node/etc/containerd/config.toml", self.CONFIG)
        running = self.folder / "node/run/containerd/containerd.sock"
        running.parent.mkdir(parents=True)
        os.mknod(running, stat.S_IFSOCK | 0o600)
        os.utime(running, (0, 0))
        self.stub("nsenter", f'case "$*" in *restart*) echo restart >>restarts; {systemctl};; esac')
        return self.start_container(pod_named(manifest("containerd.yaml"), "p2p-containerd"), "setup", "setup")

    def test_setup_restarts_containerd_once_reports_problems_and_stays_until_the_cleanup(self):
        setup = self.start_setup("/bin/sleep 0.1; touch node/run/containerd/containerd.sock")
        for expected, remedy in (("does not respond", self.start_agent), ("reaches no tracker", self.start_tracker)):
            self.await_report(setup, expected, "setup/state")
            self.assertEqual((self.folder / "setup/state/started").exists(), remedy == self.start_tracker)
            remedy()
        self.await_report(setup, "^ok$", "setup/state")
        self.assertEqual(setup.stop(), OK)
        self.assertEqual((self.folder / "restarts").read_text(), "restart\n")
        self.assertIn(f"127.0.0.1:{self.ports[7949]}", (self.config.parent / "certs.d/registry.example/hosts.toml").read_text())
        self.assertEqual(self.start_container(pod_of(manifest("uninstall/cleanup.yaml")[0]), "containerd").wait(), OK)
        self.assertEqual((os.listdir(self.config.parent), self.config.read_text()), (["config.toml"], self.CONFIG))

    def test_a_skipped_registry_is_only_a_warning(self):
        self.CONFIG += '[plugins."io.containerd.grpc.v1.cri".registry]\nconfig_path = "/etc/containerd/certs.d"\n'
        self.write("node/etc/containerd/certs.d/docker.io/hosts.toml", 'server = "https://cache.example"\n')
        self.start_tracker()
        self.start_agent()
        setup = self.start_setup("false")
        self.await_report(setup, "^ok$", "setup/state")
        self.assertTrue((self.folder / "setup/state/started").exists())
        setup.wait_line(setup.err, lambda line: "docker.io do not use the mirror" in line)

    def test_a_bypassed_cache_is_logged(self):
        self.CONFIG += '[plugins."io.containerd.grpc.v1.cri".registry]\nconfig_path = "/etc/containerd/certs.d"\n'
        self.write("node/etc/containerd/certs.d/docker.io/hosts.toml", '[host."https://cache.example"]\n')
        setup = self.start_setup("false")
        setup.wait_line(setup.err, lambda line: "tags from the cache" in line)

    def test_a_node_that_may_not_use_the_mirror_at_all_is_a_problem(self):
        self.write("node/etc/docker/certs.d/docker.io/hosts.toml", 'server = "https://cache.example"\n')
        self.start_agent()
        self.await_report(self.start_setup("false"), "until you set config_path", "setup/state")
        self.assertFalse((self.folder / "setup/state/started").exists())

    def test_setup_rolls_back_if_containerd_does_not_start(self):
        setup = self.start_setup("! grep -q config_path node/etc/containerd/config.toml")
        self.await_report(setup, "was rolled back", "setup/state")
        self.assertEqual(((self.folder / "restarts").read_text(), self.config.read_text()), ("restart\n" * 2, self.CONFIG))


class MockApi(MockServer):
    """Has the node n1, for a get, a list and a watch. `node` is its object, None if it was deleted, or the status of a failure.

    `pods` has the pods of that node, or the status of a failure.
    """

    class Handler(MockHandler):
        def do_GET(self):
            server = self.server
            if "watch=true" in self.path:
                with server.changed:
                    server.changed.wait_for(lambda: not self.path.count(f"resourceVersion={server.version}&"), DEADLINE)
            node, version = server.node, {"resourceVersion": str(server.version)}
            status = 401 if self.headers["Authorization"] != "Bearer token" else node if isinstance(node, int) else 200
            items = [{**node, "metadata": {"name": "n1", **version, **node.get("metadata", {})}}] if isinstance(node, dict) else []
            if self.path.startswith("/api/v1/pods?fieldSelector=spec.nodeName%3Dn1&"):
                server.pod_requests.append(self.path)
                status = server.pods if isinstance(server.pods, int) else 200
                body = {"type": "ERROR", "object": {"code": 410}} if "watch=true" in self.path else {"metadata": version, "items": server.pods}
            elif self.path == "/api/v1/nodes/n1":
                status, body = (404, {}) if node is None else (status, items and items[0])
            elif "watch=true" in self.path:
                body = {"type": "MODIFIED", "object": items[0]} if items else {"type": "ERROR", "object": {"code": 410}}
            else:
                body = {"metadata": version, "items": items}
            self.respond(status, body=json.dumps(body).encode() + b"\n")

    def __init__(self, test, tls):
        super().__init__(self.Handler, tls=tls)
        self.node, self.version, self.changed = {}, 1, threading.Condition()
        self.pods, self.pod_requests = [], []
        test.addCleanup(self.close)
        test.addCleanup(self.set_node, 503)

    def set_node(self, node):
        with self.changed:
            self.node, self.version = node, self.version + 1
            self.changed.notify_all()

    def set_pods(self, pods):
        self.pods = pods
        self.set_node(self.node)


class NodePod(Kubernetes):
    """The other containers of an agent's pod, with a mock of the API server."""

    def setUp(self):
        super().setUp()
        certificate = self.write("pod/credentials/token", "token").with_name("ca.crt")
        make_certificate(certificate, self.folder / "api.key")
        tls = (certificate, self.folder / "api.key")
        self.api = MockApi(self, tls)
        self.env.update(KUBERNETES_SERVICE_HOST="127.0.0.1", KUBERNETES_SERVICE_PORT=str(self.api.server_port))
        self.pod = pod_named(manifest("agent.yaml"), "p2p-agent")


@needs("openssl")
class RunningImages(NodePod):
    """A proxy in front of the agent records the requests that name the running images."""

    def setUp(self):
        super().setUp()
        agent = self.start("agent", "--store", "store", "--socket", "real.sock", "--listen", "127.0.0.1:0")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        requests, real = [], str(self.folder / "real.sock")

        class Recorder(socketserver.StreamRequestHandler):
            def handle(self):
                line = self.rfile.readline()
                if json.loads(line)["op"] == "images_running":
                    requests.append(json.loads(line))
                    self.wfile.write(b'{"event": "done"}\n')
                    return
                with socket.socket(socket.AF_UNIX) as upstream:
                    upstream.connect(real)
                    upstream.sendall(line)
                    self.wfile.write(upstream.makefile("rb").readline())

        (self.folder / "node/run/p2p").mkdir(parents=True)
        server = socketserver.UnixStreamServer(str(self.folder / "node/run/p2p/agent.sock"), Recorder)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.requests = requests

    def await_request(self, loop, names, disk_pressure=False):
        images = [{"name": name, "digest": f"sha256:{'a' * 64}"} for name in names]
        wait_until(lambda: any((each["images"], each["disk_pressure"]) == (images, disk_pressure) for each in self.requests), f"{names} run", loop)
        self.requests.clear()

    @staticmethod
    def running(namespace, name):
        return {"metadata": {"namespace": namespace, "name": "web-0"}, "spec": {"containers": [{"name": "main", "image": name}]},
                "status": {"phase": "Running", "containerStatuses": [{"name": "main", "imageID": f"app@sha256:{'a' * 64}"}]}}

    def test_the_agent_learns_of_pods_and_disk_pressure_and_an_outage_releases_nothing(self):
        self.api.set_pods([self.running("a", "a:1"), self.running("b", "b:1")])
        loop = self.start_container(self.pod, "node")
        self.await_request(loop, ["a:1", "b:1"])
        self.assertIn("&resourceVersion=0", self.api.pod_requests[0])

        self.api.set_pods([self.running("a", "a:1")])
        self.api.set_node({"status": {"conditions": [{"type": "DiskPressure", "status": "True"}]}})
        self.await_request(loop, ["a:1"], True)

        self.api.set_pods(500)
        loop.wait_line(loop.err, lambda line: "keeping the last known images" in line)
        self.requests.clear()
        self.await_request(loop, ["a:1"], True)
        self.await_report(loop, "^ok$", "pod/report")

    def test_nothing_is_sent_before_the_first_list_and_a_missing_permission_is_reported(self):
        self.api.set_pods(403)
        loop = self.start_container(self.pod, "node")
        self.await_report(loop, "cannot watch /api/v1/pods: .* 403", "pod/report")
        self.assertEqual(self.requests, [])
        self.api.set_pods([])
        self.await_request(loop, [])


@needs("openssl")
class Drain(NodePod):
    CORDONED = {"spec": {"unschedulable": True}}

    def setUp(self):
        super().setUp()
        self.marker = self.folder / "node/var/lib/p2p/state/drained-by-hook"

    def pre_stop(self):
        return self.start_container(self.pod, "agent", hook="preStop").wait()

    def is_draining(self):
        return "\np2p_agent_draining 1\n" in get(self.ports[7948], "/metrics")[1]

    def test_replicas_move_when_the_taint_appears_and_the_drain_ends_with_it(self):
        self.start_tracker()
        agent = self.start_agent()
        key = ("--cluster-key", self.secrets / "p2p-cluster/cluster.key", "--tracker", f"127.0.0.1:{self.ports[7000]}")
        seeder = self.run_p2p("seed", self.random_file("model", 1000), "--copies", 1, "--no-agent", *key)
        self.assertEqual(seeder.wait(), OK, seeder.error_text())
        port = free_port()
        other = self.start("agent", "--store", "other", "--socket", "other.sock", "--listen", "127.0.0.1:0", "--replica-space", "1MiB",
                           "--metrics", f"127.0.0.1:{port}", *key)
        other.wait_line(other.err, lambda line: "an agent with" in line)
        loop = self.start_container(self.pod, "node")
        self.await_report(loop, "^ok$", "pod/report")
        self.api.set_node({"spec": {"taints": [{"key": "karpenter.sh/disrupted"}]}})
        wait_until(lambda: '\np2p_agent_replicas{state="complete"} 1\n' in get(port, "/metrics")[1], "the other node has the replica", loop)
        self.assertEqual([self.pre_stop(), loop.stop(), agent.stop()], [OK] * 3)
        self.start_agent()
        self.api.set_node(500)
        loop = self.start_container(self.pod, "node")
        self.await_report(loop, "responded with 500", "pod/report")
        self.assertTrue(self.is_draining())
        self.api.set_node({})
        wait_until(lambda: not self.is_draining() and not self.marker.exists(), "the drain is undone", loop)

    def test_the_hook_drains_a_node_that_is_leaving_and_fails_if_it_cannot_tell(self):
        self.assertEqual(self.pre_stop(), OK)  # without an agent
        self.start_tracker()
        self.start_agent()
        for node, expected in (({}, (OK, False)), (403, (FAILED, False)), (None, (OK, True))):
            self.api.set_node(node)
            self.assertEqual((self.pre_stop(), self.is_draining()), expected, node)
        self.assertTrue(self.marker.exists())

    def test_a_manual_pin_does_not_hold_up_the_hook(self):
        self.start_tracker()
        self.start_agent()
        self.on_agent("fetch", self.on_agent("seed", self.random_file("only-copy", 1000)), "--store-only", "--pin", "--json")
        self.api.set_node(self.CORDONED)
        self.assertEqual((self.pre_stop(), self.is_draining()), (OK, True))

    def test_the_drain_of_an_operator_is_not_undone(self):
        self.start_tracker()
        self.start_agent()
        self.on_agent("drain", "--json")
        self.api.set_node(self.CORDONED)
        self.assertEqual(self.pre_stop(), OK)
        self.api.set_node({})
        self.await_report(self.start_container(self.pod, "node"), "^ok$", "pod/report")
        self.assertTrue(self.is_draining())

    def test_the_zone_follows_the_label_and_stays_while_the_api_is_down(self):
        def in_zone(zone):
            return {"metadata": {"labels": {"topology.kubernetes.io/zone": zone}}}

        self.api.set_node(in_zone("a"))
        agent = self.start_agent()
        self.assertEqual(json.loads(self.on_agent("status", "--json"))["zone"], "a")
        loop = self.start_container(self.pod, "node")
        self.await_report(loop, "^ok$", "pod/report")
        self.api.set_node(in_zone("b"))
        self.assertEqual(agent.wait(), OK)
        self.api.set_node(403)
        self.start_agent()
        self.assertEqual(json.loads(self.on_agent("status", "--json"))["zone"], "b")


class Rendering(Kubernetes):
    def helm(self, values, *flags):
        file = self.write("values.json", json.dumps({"image": "own.example:5000/p2p:1", **values}))
        return subprocess.run(["helm", "template", "p2p", CHART, "--namespace=007", f"--values={file}", *flags], env=self.env,
                              capture_output=True, text=True)

    def render(self, values, *flags):
        done = self.helm(values, *flags)
        self.assertEqual(done.returncode, 0, done.stderr)
        return [document for document in yaml.safe_load_all(done.stdout) if document]


@needs("helm")
class Chart(Rendering):
    def test_the_plain_manifests_and_the_version_are_current(self):
        check = self.start(ROOT / "tools/kubernetes/manifests.py", "--check", binary=sys.executable)
        self.assertEqual(check.wait(), OK, check.error_text())
        self.assertEqual(yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"], self.run_p2p("--version").first_line().split()[1])

    @unittest.skipUnless(kubernetes, "there is no Python module kubernetes here (Debian: python3-kubernetes)")
    def test_all_values_and_none_give_valid_objects(self):
        everything, nothing = self.render(EVERYTHING), self.render(NOTHING)
        self.assert_well_formed(everything + nothing)
        self.assertEqual({each["kind"] for each in nothing},
                         {"ConfigMap", "DaemonSet", "Deployment", "Role", "RoleBinding", "Service", "ServiceAccount"})
        self.assertEqual([pod_of(each)["imagePullSecrets"] for each in everything if pod_of(each)], [[{"name": "login"}]] * 9)
        agent = pod_named(everything, "p2p-agent")
        self.assertEqual(value_of("--tracker", agent).split(","), ["t.example:7000", *(f"p2p-tracker{n}.007.svc:7000" for n in ("", "-2", "-3"))])
        self.assertEqual(value_of("--replica-space", agent), "0.3Ti")
        for pod in (agent, pod_named(everything, "p2p-containerd")):
            self.assertEqual(value_of("--registry", pod), ",".join(EVERYTHING["registries"]))

    def test_by_default_it_generates_a_key_and_mirrors_the_public_registries_and_that_of_the_image(self):
        documents = self.render({})
        secret = next(each for each in documents if each["kind"] == "Secret")
        key = self.write("key", base64.b64decode(secret["data"]["cluster.key"]).decode())
        self.assertEqual(self.run_p2p("keys", "list", key).wait(), OK)
        self.run_p2p("images", "setup", "--containerd", "--root", self.folder)
        self.assertEqual(set(value_of("--registry", pod_named(documents, "p2p-agent")).split(",")),
                         {*os.listdir(self.folder / "etc/containerd/certs.d"), "own.example:5000"})

    def test_operators_reach_every_tracker_and_agent_and_change_nothing_else(self):
        operators = ["1" * 64, "ab" * 32]  # YAML would read the first as a number
        values = {"tracker": {"count": 2}, "clusterKey": {"existingSecret": "mine"}}
        unset = self.render(values)
        self.assertNotIn("--operators", json.dumps(unset))
        for ids in (operators[:1], operators):
            documents = self.render({**values, "operators": ids})
            for name in ("p2p-tracker", "p2p-tracker-2", "p2p-agent"):
                pod = pod_named(documents, name)
                self.assertEqual(value_of("--operators", pod), ",".join(ids), name)
                arguments = pod["containers"][0]["args"]
                place = arguments.index("--operators")
                del arguments[place:place + 2]
            self.assertEqual(documents, unset)

    def test_operators_are_at_most_32_whole_ids(self):
        ids = [f"{number:064x}" for number in range(33)]
        self.assertEqual(value_of("--operators", pod_named(self.render({"operators": ids[:32]}), "p2p-agent")).split(","), ids[:32])
        for wrong in (ids, [ids[0][:8]], ids[0]):
            done = self.helm({"operators": wrong})
            self.assertNotEqual(done.returncode, 0, wrong)
            self.assertIn("operators", done.stderr)

    def test_each_distribution_gets_its_folder_and_privileges_only_for_a_restart(self):
        for version, values, folder, privileged in (
                ("v1.33.1+k3s1", {}, "/var/lib/rancher/k3s/agent/etc/containerd", False),
                ("v1.33.1+rke2r1", {}, "/var/lib/rancher/rke2/agent/etc/containerd", False),
                ("v1.33.1-eks-0a1b2c3", {}, "/etc/containerd", True), ("v1.33.1", {"restart": False}, "/etc/containerd", False),
                ("v1.33.1", {"hostsDir": "/opt/hosts"}, "/opt/hosts", False)):
            with self.subTest(version=version, **values):
                documents = self.render({"containerd": values, "uninstallHooks": True}, f"--kube-version={version}")
                setup, cleanup = (pod_named(documents, name) for name in ("p2p-containerd", "p2p-cleanup"))
                for pod in (setup, cleanup):
                    self.assertIn(folder, [volume["hostPath"]["path"] for volume in pod["volumes"] if "hostPath" in volume])
                self.assertEqual([setup.get("hostPID", False), setup["containers"][0]["securityContext"].get("privileged", False)], [privileged] * 2)

    def test_a_store_is_deleted_only_by_an_explicit_value_and_a_real_hook(self):
        for hooks in ("auto", "true", "false", "null"):
            for keep in ({}, {"keepOnUninstall": True}, {"keepOnUninstall": False}):
                text = self.helm({"store": keep}, f"--set=uninstallHooks={hooks}").stdout
                self.assertEqual(("--undo\"" in text, "[rm, -rf" in text), (hooks == "true", hooks == "true" and False in keep.values()))

    def test_only_the_controller_may_write_and_only_to_nodes_and_the_claims_of_models(self):
        documents = [each for each in self.render(EVERYTHING) if "helm.sh/hook" not in each["metadata"].get("annotations", {})]
        users = {each["roleRef"]["name"]: each["subjects"][0]["name"] for each in documents if "roleRef" in each}
        writes = {(users[each["metadata"]["name"]], *rule["resources"], *rule.get("resourceNames", [])) for each in documents
                  for rule in each.get("rules", []) if set(rule["verbs"]) - {"get", "list", "watch"}}
        self.assertEqual(writes, {("p2p-controller", *each) for each in (
            ["nodes"], ["persistentvolumeclaims"], ["persistentvolumeclaims", "a"],
            ["persistentvolumes", "p2p-model-a.x"], ["persistentvolumes", "p2p-model-a.7"])})

    def test_claims_may_be_changed_only_in_the_listed_namespaces(self):
        rights = {(each["metadata"].get("namespace", "everywhere"), verb, *rule.get("resourceNames", []))
                  for each in self.render({"models": EVERYTHING["models"]}) for rule in each.get("rules", [])
                  if "persistentvolumeclaims" in rule["resources"] for verb in rule["verbs"]}
        self.assertEqual(rights, {("everywhere", "create"), ("everywhere", "get", "a"), ("x", "patch", "a"), ("7", "patch", "a")})

    def test_the_taint_has_ten_minutes_by_default(self):
        for flags, seconds in (([], 600), (["--set=startupTaintTimeoutSeconds=0"], 0)):
            self.assertEqual(json.loads(value_of("controller", pod_named(self.render({}, *flags), "p2p-controller")))["taint_timeout"], seconds)

    def test_private_images_are_served_only_for_the_listed_registries_and_with_a_key(self):
        for listed in ([], ["a.example", "b.example:5000"]):
            words = pod_named(self.render({"registries": EVERYTHING["registries"], "servePrivate": listed}), "p2p-agent")["containers"][0]["args"]
            self.assertEqual([value for flag, value in zip(words, words[1:]) if flag == "--serve-private"], listed)
            self.assertIn("--cluster-key", words)

    def test_uniform_access_reaches_the_agent(self):
        for listed in ([], ["s3://bucket", "gs://bucket/a b/"]):
            words = pod_named(self.render({"uniformAccess": listed}), "p2p-agent")["containers"][0]["args"]
            self.assertEqual([value for flag, value in zip(words, words[1:]) if flag == "--uniform-access"], listed)
            self.assertIn("--cluster-key", words)

    def test_models_change_no_pod_of_an_agent_and_no_immutable_object(self):
        without, with_model = (self.render({"models": models}) for models in ([], EVERYTHING["models"]))
        self.assertEqual(pod_named(without, "p2p-agent"), pod_named(with_model, "p2p-agent"))
        self.assertEqual([each for each in with_model if each["kind"].startswith("PersistentVolume")], [])

    def test_a_volume_is_only_where_the_agents_are(self):
        linux, served = ("kubernetes.io/os", "In", ["linux"]), ("p2p-model/m", "NotIn", ["absent"])
        terms = [{"matchExpressions": [{"key": "gpu", "operator": "Exists", "values": []}]}, {"matchFields": [{"key": "metadata.name"}]}]
        for agent, expected in (({}, [[linux]]), ({"tolerations": []}, [[linux, served]]),
                                ({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}},
                                 [[linux, served, ("gpu", "Exists")], [linux, served]])):
            pod = pod_named(self.render({"agent": agent, "models": [{"name": "m", "source": "hf://a/b"}]}), "p2p-controller")
            model, = json.loads(value_of("controller", pod))["models"]
            self.assertEqual([[tuple(each.values()) for each in term["matchExpressions"]] for term in model["node_terms"]], expected)

    def test_an_upgrade_first_has_every_pod_validated(self):
        documents = self.render(EVERYTHING, "--is-upgrade")
        checked = [pod_of(each) for each in documents if each["kind"] == "ReplicaSet" and each["spec"]["replicas"] == 0]
        self.assertCountEqual(checked, [pod_of(each) for each in documents if pod_of(each) and "annotations" not in each["metadata"]])

    def test_a_zone_in_the_agents_flags_is_not_fought(self):
        for agent, expected in (({}, True), ({"extraArgs": ["--zone=a"]}, False), ({"extraEnv": [{"name": "P2P_ZONE", "value": "a"}]}, False)):
            self.assertIs(json.loads(pod_named(self.render({"agent": agent}), "p2p-agent")["containers"][1]["args"][-1])["follows_zone"], expected)

    def test_a_model_gets_what_workload_identity_needs(self):
        cases = (("gs://b/m/", "id", False, None), ("gs://b/m/", "", True, None), ("s3://b/m/", "id", True, None), ("az://c/m/", "", True, None),
                 ("az://c/m/", "id", True, "true"), ("https://a.blob.core.windows.net/c/m/", "id", True, "true"))
        documents = self.render({"models": [{"name": f"m{i}", "source": case[0], "serviceAccount": case[1]} for i, case in enumerate(cases)]})
        pods = {each["metadata"]["name"]: each["spec"]["template"] for each in documents if each["kind"] == "DaemonSet"}
        for i, case in enumerate(cases):
            pod = pods[f"p2p-model-m{i}"]
            self.assertEqual((pod["spec"]["hostNetwork"], pod["metadata"]["labels"].get("azure.workload.identity/use")), case[2:], case)

    def test_the_replica_space_follows_the_store_and_may_fill_it(self):
        for store, expected in (({"maxSize": "10GiB"}, "2GiB"), ({"maxSize": "1Gi", "replicaSpace": "1024MiB", "minFree": "5GB"}, "1024MiB")):
            self.assertEqual(value_of("--replica-space", pod_named(self.render({"store": store}), "p2p-agent")), expected)

    def test_the_drain_brings_its_permission_and_its_grace_period(self):
        for values, seconds in (({}, 285), ({"agent": {"drain": {"timeoutSeconds": 600}}}, 645), ({"zoneLabel": ""}, 30),
                                ({"zoneLabel": "", "agent": {"drain": {"enabled": True}}}, 285), ({"agent": {"drain": {"enabled": False}}}, 30)):
            with self.subTest(**values):
                documents, drains = self.render({**values, "store": {"keepRunningImages": False}}), seconds > 30
                pod = pod_named(documents, "p2p-agent")
                agent, _ = pod["containers"]
                self.assertEqual(pod["terminationGracePeriodSeconds"], seconds)
                self.assertEqual(["lifecycle" in agent, "credentials" in str(agent["volumeMounts"])], [drains] * 2)
                reads_nodes = drains or "zoneLabel" not in values
                roles = [each["metadata"]["name"] for each in documents if each["kind"] == "ClusterRole"]
                self.assertEqual(["p2p-agent" in roles, "credentials" in str(pod["volumes"])], [reads_nodes] * 2)

    def test_each_tracker_can_have_a_claim_and_stays_a_deployment(self):
        for keep in (False, True):
            documents = self.render({"tracker": {"persistence": {"enabled": True}}, "store": {"keepOnUninstall": keep}})
            found = {(each["kind"], each["metadata"]["name"]): each for each in documents}
            for name in ("p2p-tracker", "p2p-tracker-2"):
                deployment, claim = found["Deployment", name], found["PersistentVolumeClaim", name]
                self.assertIn({"name": "state", "persistentVolumeClaim": {"claimName": name}}, pod_of(deployment)["volumes"])
                self.assertEqual(deployment["spec"]["strategy"], {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}})
                self.assertEqual("helm.sh/resource-policy" in claim["metadata"].get("annotations", {}), keep)
                self.assertNotIn("storageClassName", claim["spec"])

    def test_values_that_an_earlier_chart_lacks_are_refused_by_name(self):
        """`helm upgrade --reuse-values` leaves them out, and so does null."""
        for missing in ("agent.drain", "agent.nodeResources", "containerd.resources", "controller", "grants.legacy", "helperResources",
                        "startupTaintTimeoutSeconds", "store.criticalFree", "store.keepRunningImages", "store.minSize", "tracker.persistence"):
            with self.subTest(missing):
                self.assertRegex(self.helm({}, f"--set={missing}=null").stderr, rf"{missing}\S* is missing.*--reset-then-reuse-values")

    def test_a_removed_flag_or_variable_is_refused_with_its_new_name(self):
        def model(*flags):
            return {"models": [{"name": "m", "source": "hf://a/b", "extraArgs": flags}]}

        for values, expected in (({"agent": {"extraEnv": [{"name": "P2P_LANES", "value": "2"}]}}, "rename it to P2P_THREADS"),
                                 ({"agent": {"extraEnv": [{"name": "P2P_FETCH_PATIENCE", "value": "2"}]}}, "P2P_FETCH_STALL_TIMEOUT"),
                                 (model("--patience", "5m"), "--stall-timeout"), (model("--patience=5m"), "models[0].extraArgs")):
            with self.subTest(**values):
                self.assertIn(expected, self.helm(values).stderr)
        self.render(model("--stall-timeout", "5m"))

    def test_the_exempt_share_and_the_critical_reserve_reach_the_agent(self):
        for store, expected in (({}, ["10%", "12%"]), ({"minSize": 0, "criticalFree": 0}, ["0", "0"]),
                                ({"minSize": "5GiB", "criticalFree": "17%"}, ["5GiB", "17%"]), ({"minFree": 0}, ["10%", "0"]),
                                ({"minFree": "100GiB"}, ["10%", "60GiB"]), ({"minFree": "7%"}, ["10%", "4.2%"])):
            pod = pod_named(self.render({"store": store}), "p2p-agent")
            self.assertEqual([value_of("--min-size", pod), value_of("--critical-free", pod)], expected)

    def test_pods_are_read_only_to_keep_running_images(self):
        for values, reads in (({}, True), ({"store": {"keepRunningImages": False}}, False), ({"mirror": {"enabled": False}}, False)):
            with self.subTest(**values):
                documents = self.render({"zoneLabel": "", **values})
                rules = [rule for each in documents if each["metadata"]["name"] == "p2p-agent" for rule in each.get("rules", [])]
                self.assertEqual(rules, [{"apiGroups": [""], "resources": ["pods"], "verbs": ["list", "watch"]}] * reads)
                pod = pod_named(documents, "p2p-agent")
                self.assertEqual([each["name"] for each in containers_of(pod) if "credentials" in str(each["volumeMounts"])], ["node"] * reads)
                settings = json.loads(pod["containers"][1]["args"][-1])
                self.assertEqual(("pod_credentials" in settings, bool(settings.get("credentials"))), (reads, False))

    def test_extra_registries_add_to_the_list_and_replace_entries_of_their_hosts(self):
        extra = ["a.example", "docker.io=https://cache.example"]
        default = value_of("--registry", pod_named(self.render({}), "p2p-agent")).split(",")
        for listed, kept in (([], [each for each in default if each != "docker.io"]), (["b.example", "a.example=http://a"], ["b.example"])):
            documents = self.render({"registries": listed, "extraRegistries": extra, "servePrivate": ["a.example"]})
            for name in ("p2p-agent", "p2p-containerd"):
                self.assertEqual(value_of("--registry", pod_named(documents, name)).split(","), kept + extra)

    def test_common_labels_are_on_every_object_and_pod_and_in_no_selector(self):
        for values in (EVERYTHING, NOTHING):
            plain = self.render(values, "--is-upgrade")
            labelled = self.render({**values, "commonLabels": {"team": "007", "release": "all"}}, "--is-upgrade")
            for before, after in zip(plain, labelled, strict=True):
                spec = after.get("spec", {})
                for each in (after, spec.get("template", after)):
                    self.assertEqual(each["metadata"]["labels"]["team"], "007", after["metadata"])
                self.assertLessEqual(before["metadata"]["labels"].items(), after["metadata"]["labels"].items())
                self.assertEqual(spec.get("selector"), before.get("spec", {}).get("selector"))

    def test_each_workload_takes_its_own_usual_values(self):
        def usual(name):
            return {"podLabels": {"own": name}, "resources": {"requests": {"cpu": "3", "memory": "1Gi"}, "limits": {"memory": f"{len(name)}Gi"}},
                    "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": name}]}},
                    "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": len(name)}},
                    "extraVolumes": [{"name": name, "emptyDir": {}}], "extraVolumeMounts": [{"name": name, "mountPath": "/extra"}]}

        names = ("agent", "containerd", "tracker", "controller")
        documents = self.render({**{name: usual(name) for name in names}, "models": [{"name": "m", "source": "hf://a/b", **usual("model-m")}]})
        for name in (*names, "model-m"):
            spec = next(each["spec"] for each in documents if each["metadata"]["name"] == f"p2p-{name}" and pod_of(each))
            pod = spec["template"]["spec"]
            self.assertEqual({"podLabels": {"own": spec["template"]["metadata"]["labels"]["own"]}, "resources": pod["containers"][0]["resources"],
                              "affinity": pod["affinity"], "updateStrategy": spec.get("updateStrategy") or spec["strategy"],
                              "extraVolumes": pod["volumes"][-1:], "extraVolumeMounts": pod["containers"][0]["volumeMounts"][-1:]}, usual(name))

    def test_the_other_containers_take_resources(self):
        documents = self.render({"uninstallHooks": True, "helperResources": {"limits": {"memory": "1Gi"}},
                                 "agent": {"nodeResources": {"limits": {"memory": "2Gi"}}}})
        limits = {each["name"]: each["resources"]["limits"]["memory"] for name in ("p2p-agent", "p2p-cleanup", "p2p-await-cleanup")
                  for each in containers_of(pod_named(documents, name))}
        self.assertEqual(limits, {"agent": "512Mi", "node": "2Gi", **dict.fromkeys(("owner", "prepare", "containerd", "done", "await"), "1Gi")})

    def test_a_node_affinity_narrows_that_of_the_agents_also_for_a_models_volume(self):
        def any_of(*terms):
            terms = [{"matchExpressions": [{"key": key, "operator": "Exists"} for key in keys]} for keys in terms]
            return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}

        for agent in (any_of("a", "b"), {"affinity": any_of("a", "b")}):
            models = [{"name": "m", "source": "hf://a/b", "affinity": any_of("x", "y")}, {"name": "n", "source": "hf://a/b"}]
            documents = self.render({"agent": agent, "containerd": {"affinity": any_of("c")}, "tracker": {"affinity": any_of("t")},
                                     "models": models, "uninstallHooks": True})
            for name, terms in (("agent", "a b"), ("cleanup", "a b"), ("containerd", "ac bc"), ("model-m", "ax ay bx by"), ("model-n", "a b")):
                self.assertEqual(pod_named(documents, f"p2p-{name}")["affinity"], any_of(*terms.split()), name)
            self.assertEqual(set(pod_named(documents, "p2p-tracker")["affinity"]), {"nodeAffinity", "podAntiAffinity"})
            volume = json.loads(value_of("controller", pod_named(documents, "p2p-controller")))["models"][0]
            self.assertEqual(["".join(each["key"] for each in term["matchExpressions"][2:]) for term in volume["node_terms"]],
                             ["ax", "ay", "bx", "by"])

    def test_images_from_0_9_0_on_are_accepted(self):
        for name in ("a.example/p2p:0.9.0", "a.example/p2p:0.10.0", "a.example/p2p:v0.11.0"):
            self.assertIn(f'image: "{name}"', self.helm({"image": name}).stdout)

    def test_bad_values_are_refused_by_name(self):
        for values, expected in (({"image": ""}, "--set image="), ({"image": "a.example/p2p:0.1.0"}, "p2p before 0.9.0"),
                                 ({"image": f"a.example/p2p:v0.8.0@sha256:{'0' * 64}"}, "p2p before 0.9.0"),
                                 ({"models": [{"name": "m", "secret": "s", "namespaces": [f"{n:063}" for n in range(2000)]}]}, "too many"),
                                 ({"priorityClass": {"name": "system-p2p"}}, "reserved"),
                                 ({"servePrivate": ["a.example"]}, "add it to extraRegistries"), ({"startupTaintTimeoutSeconds": -1}, "startupTaint"),
                                 ({"servePrivate": ["ghcr.io"], "mirror": {"enabled": False}}, "needs mirror.enabled"),
                                 ({"uniformAccess": ["s3://bucket/data"]}, "a prefix that ends in"),
                                 ({"registry": []}, "registry"), ({"store": {"path": "/"}}, "path"),
                                 ({"registries": ["https://a.example"]}, "without a scheme"), ({"store": {"maxSize": "much"}}, "maxSize"),
                                 ({"tracker": {"count": 0}}, "tracker.external"), ({"caCertificates": "ca.crt"}, "caCertificates"),
                                 ({"store": {"maxSize": "10GB", "replicaSpace": "10GiB"}}, "cannot be larger"),
                                 ({"store": {"maxSize": "900Gi", "replicaSpace": "1T"}}, "cannot be larger"),
                                 ({"store": {"maxSize": 100}}, "store.maxSize: \"100\" is not a size"),
                                 ({"store": {"path": "/var/lib/containerd"}}, "only p2p uses"),
                                 ({"store": {"path": "/var/lib"}}, "only p2p uses"), ({"store": {"minFree": "120%"}}, "below 100"),
                                 ({"store": {"maxIdle": "long"}}, "not a duration"), ({"containerd": {"hostsDir": "hosts"}}, "absolute path"),
                                 ({"registries": ["*"]}, "two fixed labels"), ({"agent": {"ports": {"grants": 7947}}}, "are both 7947"),
                                 ({"agent": {"drain": {"timeoutSeconds": 0}}}, "timeoutSeconds"),
                                 ({"store": {"minSize": "100%"}}, "store.minSize"), ({"store": {"criticalFree": "much"}}, "store.criticalFree"),
                                 ({"extraRegistries": ["https://a.example"]}, "extraRegistries[0] must be a host"),
                                 ({"commonLabels": {"app.kubernetes.io/name": "a"}}, "commonLabels cannot set"),
                                 ({"tracker": {"podLabels": {"app.kubernetes.io/part-of": "a"}}}, "tracker.podLabels cannot set"),
                                 ({"agent": {"updateStrategy": {"rollingUpdate": {"maxSurge": 1}}}}, "cannot have a maxSurge"),
                                 ({"agent": {"nodeAffinity": {"a": 1}, "affinity": {"nodeAffinity": {"a": 1}}}}, "set only one"),
                                 ({"tracker": {"persistence": {"size": "1GiB"}}}, "not a Kubernetes quantity"),
                                 ({"agent": {"resources": {"limit": {}}}}, "limit"),
                                 ({"tracker": {"resources": {"limits": {"memroy": 1}}}}, "memroy"),
                                 ({"caCertificates": CERTIFICATE + "-----BEGIN PRIVATE KEY-----"}, "private key")):
            with self.subTest(**values):
                done = self.helm(values)
                self.assertNotEqual(done.returncode, 0)
                self.assertIn(expected, done.stderr)


class MockCluster(MockHandler):
    """Has the `objects` of its test, by the end of their paths, and Nodes that never change. The name of a Node says what a patch does."""

    def do_GET(self):
        test = self.server.test
        if "watch=true" in self.path:
            test.ended.wait()
        elif "?" in self.path:
            self.respond_json(200, {"metadata": {"resourceVersion": "1"}, "items": test.nodes if "/nodes?" in self.path else test.pods})
        else:
            self.respond_json(200, test.objects.get(tuple(self.path.split("/")[-2:]), {}))

    def do_PATCH(self):
        name = self.path.split("/")[-1]
        self.server.test.last_patch = json.loads(self.read_body())
        self.server.test.patches.append(name)
        if name == "hanging":
            self.server.test.ended.wait()
        self.respond_json({"failing": 500, "busy": 429}.get(name, 200), {})

    def respond_json(self, status, body):
        self.respond(status, {"Retry-After": "3600"} if status == 429 else {}, json.dumps(body).encode())


@needs("helm", "openssl")
class Controller(Rendering):
    def setUp(self):
        super().setUp()
        self.nodes, self.pods, self.patches, self.last_patch, self.ended = [], [], [], None, threading.Event()
        self.trusted = self.write("pod/credentials/token", "token").with_name("ca.crt")
        make_certificate(self.trusted, self.folder / "api.key")
        tls = (self.trusted, self.folder / "api.key")
        server = serve(self, MockCluster, tls)
        self.addCleanup(self.ended.set)
        self.env.update(KUBERNETES_SERVICE_HOST="127.0.0.1", KUBERNETES_SERVICE_PORT=str(server.server_port))

    def add_node(self, name, age):
        created = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - age))
        self.nodes.append({"metadata": {"name": name, "creationTimestamp": created}, "spec": {"taints": [{"key": "start"}]}})

    def start_controller(self, **values):
        documents = self.render({"startupTaint": "start", **values})
        self.objects = {(f"{each['kind'].lower()}s", each["metadata"]["name"]): {**each, "status": {"replicas": 1}} for each in documents}
        return self.start_container(pod_named(documents, "p2p-controller"), "controller")

    def test_a_node_loses_its_taint_at_the_time_limit_whatever_happens_to_others(self):
        for name in ("busy", "failing", "hanging", "working", "young"):
            self.add_node(name, 0 if name == "young" else 601)
        controller = self.start_controller()
        self.await_report(controller, "failing: .* 500.*working lost the taint start at its time limit: it has no p2p-containerd", "pod/state")
        wait_until(lambda: self.patches.count("failing") >= 3, "the failing node is retried", controller)
        self.assertEqual([self.patches.count(name) for name in ("busy", "hanging", "young")], [1, 1, 0])
        self.assertEqual(controller.stop(), OK)

    def test_without_a_time_limit_the_taint_stays(self):
        self.add_node("old", 10**8)
        self.await_report(self.start_controller(startupTaintTimeoutSeconds=0), "^the node old keeps the taint", "pod/state")
        self.assertEqual(self.patches, [])

    def test_a_renewed_ca_is_read(self):
        renewed = self.trusted.rename(self.folder / "renewed.crt")
        make_certificate(self.trusted, self.folder / "old.key")
        controller = self.start_controller()
        self.await_report(controller, "certificate verification failed", "pod/state")
        renewed.rename(self.trusted)
        self.await_report(controller, "^ok$", "pod/state")

    def test_an_edited_image_or_source_is_reported_and_a_sidecar_or_another_registry_is_not(self):
        controller = self.start_controller(models=[{"name": "m", "source": "hf://org/m"}])
        self.await_report(controller, "^the claim default/m is not p2p's", "pod/state")
        containers = pod_of(self.objects["deployments", "p2p-tracker"])["containers"]
        containers[0]["image"] = f"proxy.example/{containers[0]['image']}"
        containers.insert(0, {"name": "sidecar", "image": "other"})
        pod_of(self.objects["daemonsets", "p2p-agent"])["containers"][0]["image"] = "edited"
        pod_of(self.objects["daemonsets", "p2p-model-m"])["containers"][0]["env"][0]["value"] = "hf://org/edited"
        self.await_report(controller, "DaemonSet p2p-agent differs .*agent.image.*DaemonSet p2p-model-m differs .*P2P_LINK", "pod/state")
        self.assertNotRegex((self.folder / "pod/state/status").read_text(), "p2p-tracker|hf://")

    def test_the_version_label_follows_the_node_and_goes_if_its_agent_does_not_respond(self):
        def install(target):
            (claims / "next").symlink_to(target)
            (claims / "next").rename(claims / "m")

        def await_label(value):
            wait_until(lambda: self.last_patch == {"metadata": {"labels": {"p2p-model/m.version": value}}}, f"the label is {value}", controller)

        claims = self.folder / "node/var/lib/p2p/claims"
        claims.mkdir(parents=True)
        install(f".versions/{'1' * 64}")
        agent = self.start("agent", "--store", claims.with_name("store"), "--socket", "agent.sock", "--listen", "127.0.0.1:0",
                           "--metrics", f"127.0.0.1:{self.ports[7948]}")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        self.nodes = [{"metadata": {"name": "n1", "labels": {"p2p-model/m": "pending", "p2p-model/m.version": "old"},
                                    "creationTimestamp": "2020-01-01T00:00:00Z"}}]
        self.pods = [{"metadata": {"name": name, "labels": {"app.kubernetes.io/name": name}}, "spec": {"nodeName": "n1"},
                      "status": {"hostIP": "127.0.0.1", "containerStatuses": [{"started": True}]}} for name in ("p2p-agent", "p2p-model-m")]
        controller = self.start_controller(models=[{"name": "m", "source": "hf://org/m"}], agent={"ports": {"metrics": self.ports[7948]}})
        await_label("1" * 12)
        install(f".versions/{'2' * 64}")
        await_label("2" * 12)

        install(f".withdrawn/{'2' * 64}")
        self.assertNotIn("p2p_agent_model_version{", get(self.ports[7948], "/metrics")[1])
        agent.stop()
        controller.wait_line(controller.err, lambda line: "cannot read the versions of the models on the node n1" in line)
        await_label(None)
        self.assertNotIn("versions", (self.folder / "pod/state/status").read_text())

    def test_an_uninstall_removes_labels_and_ends_in_spite_of_a_hanging_node(self):
        self.nodes = [{"metadata": {"name": name, "labels": {"p2p-model/m": "ready"}}} for name in ("hanging", "working")]
        values = {"uninstallHooks": True, "containerd": {"setup": False}, "models": EVERYTHING["models"]}
        for seconds, expected in ((5, "may still have labels"), (3600, "all nodes are restored")):
            hook = self.start_container(pod_named(self.render({**values, "uninstallTimeoutSeconds": seconds}), "p2p-await-cleanup"), "await")
            self.assertEqual(hook.wait(), OK)
            self.assertIn(expected, hook.first_line())
            self.nodes = []
        self.assertIn("working", self.patches)


@needs("helm")
class Volumes(Rendering):
    """A model's pod, and the collector in the agent's pod."""

    def setUp(self):
        super().setUp()
        self.claims = self.folder / "node/var/lib/p2p/claims"
        self.start_tracker()
        self.agent = self.start_agent()

    def start_model(self, source, **more):
        self.documents = self.render({"zoneLabel": "", "models": [{"name": "llama", "source": source, **more}]})
        return self.start_container(pod_named(self.documents, "p2p-model-llama"), "model", "model")

    def await_file(self, pod, source):
        def has_it():
            with contextlib.suppress(FileNotFoundError):
                return (self.claims / "llama" / source.name).read_bytes() == source.read_bytes()

        wait_until(has_it, "new pods get the file", pod)
        self.await_report(pod, "^ok$", "model/state")

    def test_a_model_follows_its_source_and_goes_with_its_pin_once_it_is_removed(self):
        source = self.random_file("weights", 100_000)
        origin = Origin(source)
        self.addCleanup(origin.close)
        model = self.start_model(origin.url, refreshSeconds=1)
        self.await_file(model, source)
        origin.replace(self.random_file("weights", 100_000))
        self.await_file(model, source)
        self.assertEqual((self.claims / "llama/weights").stat().st_nlink, 2)
        version = (self.claims / "llama").resolve().name[:12]
        self.assertIn(f'p2p_agent_model_version{{model="llama",version="{version}"}} 1', get(self.ports[7948], "/metrics")[1])
        self.assertEqual((model.stop(), len(os.listdir(self.claims / ".versions"))), (OK, 2))
        self.write("pod/models/names", "")
        loop = self.start_container(pod_named(self.documents, "p2p-agent"), "node")
        wait_until(lambda: not os.listdir(self.claims / ".versions"), "the versions are deleted", loop)
        self.assertEqual(loop.stop(), OK)
        self.assertEqual([name for name in os.listdir(self.claims) if not name.startswith(".")] + os.listdir(self.claims / ".pins"), [])
        self.assertIn("\np2p_agent_contents_pinned 0\n", get(self.ports[7948], "/metrics")[1])

    def test_a_prefix_is_refreshed_only_on_request(self):
        bucket, source = S3({}), self.random_file("weights", 1000)
        self.addCleanup(bucket.close)
        bucket.is_public, bucket.files["data/weights"] = True, source.read_bytes()
        self.write("secrets/login/AWS_ENDPOINT_URL", bucket.url)
        self.write("secrets/login/AWS_EC2_METADATA_DISABLED", "true")
        self.await_file(model := self.start_model("s3://bucket/data/", secret="login"), source)
        model.stop()

        bucket.files["data/weights"] = b"half uploaded"
        (self.folder / "model/state/status").unlink()
        self.await_file(model := self.start_model("s3://bucket/data/", secret="login"), source)
        self.assertEqual((model.stop(), len(os.listdir(self.claims / ".versions"))), (OK, 1))

        source.write_bytes(b"half uploaded")
        self.await_file(self.start_model("s3://bucket/data/", secret="login", refreshSeconds=600), source)

    def test_pods_can_read_the_private_files_of_a_model(self):
        weights = self.random_file("llama/weights", 100_000)
        for path, mode in ((weights, 0o600), (self.random_file("llama/keys/id", 10).parent, 0o700), (weights.parent, 0o700)):
            path.chmod(mode)
        self.await_file(self.start_model(self.seed(weights.parent)[1]), weights)
        self.assertEqual([(self.claims / "llama" / name).stat().st_mode & 0o7 for name in ("", "keys", "keys/id", "weights")], [5, 5, 4, 4])
        self.assertEqual((self.claims / "llama/weights").stat().st_nlink, 2)

    def test_a_refused_token_shows_in_a_metric_until_the_secret_is_rotated(self):
        class Guarded(OriginHandler):
            def do_GET(self):
                super().do_GET() if self.path.endswith(self.server.token) else self.send_error(401)

            do_HEAD = do_GET

        def publish(token):
            server.token, server.data, server.headers = token, self.random_file("weights", 1000).read_bytes(), {"ETag": f'"{token}"'}

        def rotate(token):
            self.write("link", f"http://127.0.0.1:{server.server_port}/weights?token={token}").rename(entry)

        def await_metric(value):
            wait_until(lambda: f'p2p_agent_model_failing{{model="llama"}} {value}' in get(self.ports[7948], "/metrics")[1], f"it is {value}", model)

        server, entry = serve(self, Guarded), self.write("secrets/login/P2P_LINK", "")
        publish("first")
        rotate("first")
        documents = self.render({"models": [{"name": "llama", "secret": "login", "refreshSeconds": 1}]})
        model = self.start_container(pod_named(documents, "p2p-model-llama"), "model", "model")
        self.await_file(model, self.folder / "weights")
        publish("second")
        await_metric(1)
        self.await_report(model, "^ok$", "model/state")
        rotate("second")
        self.await_file(model, self.folder / "weights")
        await_metric(0)

    def test_new_pods_wait_while_a_corrupt_model_cannot_be_repaired(self):
        source, port = self.random_file("model-v1/weights", 300_000), free_port()
        seed = ("seed", source.parent, "--no-agent", "--listen", f"127.0.0.1:{port}", "--cluster-key", self.secrets / "p2p-cluster/cluster.key")
        seeder = self.start(*seed)
        model = self.start_model(seeder.first_line())
        self.await_file(model, source)
        seeder.stop()
        version = (self.claims / "llama").resolve()
        mounted, before = version.stat().st_ino, (version / "weights").stat()
        (version / "weights").chmod(0o644)
        with open(version / "weights", "r+b") as file:
            file.write(b"rot")
        (version / "weights").chmod(before.st_mode)
        os.utime(version / "weights", ns=(before.st_atime_ns, before.st_mtime_ns))
        self.run_p2p("verify", version.name, "--stall-timeout", 1, "--agent", self.folder / "node/run/p2p/agent.sock")
        self.await_report(model, "corrupt", "model/state")
        self.assertFalse((self.claims / "llama").exists())
        self.start(*seed).first_line()
        self.await_file(model, source)
        self.assertEqual((self.claims / "llama").stat().st_ino, mounted)

    def test_an_unreadable_stamp_is_reported_and_a_corrupt_one_is_made_again(self):
        source = self.random_file("model-v1/weights", 1000)
        model = self.start_model(self.on_agent("seed", source.parent))
        self.await_file(model, source)
        stamp, = (self.claims / ".stamps").iterdir()
        right = stamp.read_text()
        (self.folder / "loop").symlink_to(stamp.name)
        (self.folder / "loop").rename(stamp)
        self.await_report(model, stamp.name, "model/state")
        self.assertTrue(stamp.is_symlink() and (self.claims / "llama/weights").exists())
        self.write("corrupt", "corrupt").rename(stamp)
        wait_until(lambda: len(stamp.read_text()) == len(right), "the stamp is made again", model)
        self.await_file(model, source)

    def test_a_model_of_version_0_3_is_ready_without_its_origin_and_its_agent(self):
        self.agent.stop()
        self.write(f"node/var/lib/p2p/claims/.versions/{'1' * 64}/weights", "weights")
        (self.claims / "llama").symlink_to(f".versions/{'1' * 64}")
        recorded = subprocess.run(["sha256sum"], input="hf://org/model\n--except\na b\n", capture_output=True, text=True).stdout
        self.write("node/var/lib/p2p/claims/.sources/llama", recorded)
        for flags, expected in ((["--except", "a b"], "^ok$"), ([], "new pods get the previous version")):
            model = self.start_model("hf://org/model", extraArgs=flags)
            self.await_report(model, expected, "model/state")
            self.assertEqual((model.stop(), (self.claims / "llama/weights").read_text()), (OK, "weights"))


class Image(EndToEnd):
    def test_it_has_what_the_mirror_mounts_and_the_chart_need(self):
        self.assertLessEqual({"ca-certificates", "libcurl4", "fuse3", "util-linux"}, set(image.packages()))
        self.assertRegex(image.CONTAINERFILE.read_text(), r"apt-get install .* \$PACKAGES")

    @needs("skopeo")
    def test_skopeo_reads_our_archive_and_we_read_skopeos(self):
        ours = oci.Image("arm64", {"Entrypoint": ["/usr/bin/p2p"]}, (oci.Layer.of(oci.tar_of({"usr/bin/p2p": b"binary"})),))
        ours.write(self.folder / "ours.tar")
        copy = self.start("--insecure-policy", "copy", "oci-archive:ours.tar", "oci-archive:theirs.tar", binary="skopeo")
        self.assertEqual(copy.wait(), OK, copy.error_text())
        self.assertEqual(oci.Image.read(self.folder / "theirs.tar"), ours)


if __name__ == "__main__":
    unittest.main()
