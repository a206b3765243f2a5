"""The Helm chart, the plain manifests and the image, without a cluster. `./dev lab kubernetes` runs them on one."""

import base64
import http.server
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import ssl
import stat
import subprocess
import sys
import threading
import time
import unittest

import yaml

from command_help import all_commands, command_help
from harness import BINARY, DEADLINE, FAILED, OK, REFUSED, UNREACHABLE, EndToEnd, free_port
from hosts import wait_until
from http_test import get
from mount_test import what_is_missing
from wire import Origin

try:
    import kubernetes.client
except ImportError:
    kubernetes = None

ROOT = pathlib.Path(__file__).resolve().parents[2]
CHART, MANIFESTS = ROOT / "tools/deploy/helm/p2p", ROOT / "tools/deploy/kubernetes"
PATH = os.pathsep.join([os.environ["PATH"], str(ROOT / "build/helm/bin")])
sys.path.append(str(ROOT / "tools/kubernetes"))

import image  # noqa: E402
import oci  # noqa: E402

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
    return unittest.skipIf(missing, f"there is no {' and no '.join(missing)} here (./dev prepare installs helm by micromamba, others by apt)")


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
        folders["/host"] = self.folder / "node"

        def local(text):
            text = re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), text)
            text = re.sub(rf"(?<![\w/])({'|'.join(folders)})(?=/|$)", lambda found: str(folders[found[1]]), text)
            text = re.sub(r"p2p-tracker\.p2p\.svc(?=:)", "127.0.0.1", text)
            return re.sub(rf"(^|:)({'|'.join(map(str, self.ports))})$", lambda found: f"{found[1]}{self.ports[int(found[2])]}", text)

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
        return self.start(*arguments, *map(local, container.get("args", [])), env=variables, binary=program)

    def start_tracker(self):
        tracker = self.start_container(pod_named(manifest("tracker.yaml"), "p2p-tracker"), "tracker", "tracker")
        tracker.first_line()
        return tracker

    def start_agent(self):
        pod = pod_named(manifest("agent.yaml"), "p2p-agent")
        self.write("pod/config/agent.toml", "")
        self.assertEqual(self.start_container(pod, "certificates").wait(), OK)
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
                    arguments = ["images", "setup"] * (each["name"] == "setup") + each.get("args", [])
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


@needs("curl", "jq")
class Scripts(Kubernetes):
    CONFIG = "version = 2\n"

    def start_setup(self, systemctl):
        """`systemctl` is the script that restarts containerd."""
        self.config = self.write("node/etc/containerd/config.toml", self.CONFIG)
        running = self.folder / "node/run/containerd/containerd.sock"
        running.parent.mkdir(parents=True)
        os.mknod(running, stat.S_IFSOCK | 0o600)
        os.utime(running, (0, 0))
        self.stub("nsenter", f'case "$*" in *restart*) echo restart >>restarts; {systemctl};; esac')
        self.stub("sleep", "exec /bin/sleep 0.1")
        return self.start_container(pod_named(manifest("containerd.yaml"), "p2p-containerd"), "setup", "setup")

    def test_setup_restarts_containerd_once_reports_problems_and_stays_until_the_cleanup(self):
        setup = self.start_setup("/bin/sleep 0.1; touch node/run/containerd/containerd.sock")
        for expected, remedy in (("does not respond", self.start_agent), ("reaches no tracker", self.start_tracker)):
            setup.wait_line(setup.out, lambda line: expected in line)
            remedy()
        setup.wait_line(setup.out, lambda line: line == "ok")
        self.assertEqual(setup.stop(), OK)
        self.assertEqual((self.folder / "restarts").read_text(), "restart\n")
        self.assertIn(f"127.0.0.1:{self.ports[7949]}", (self.config.parent / "certs.d/registry.example/hosts.toml").read_text())
        self.assertEqual(self.start_container(pod_of(manifest("uninstall/cleanup.yaml")[0]), "containerd").wait(), OK)
        self.assertEqual((os.listdir(self.config.parent), self.config.read_text()), (["config.toml"], self.CONFIG))

    def test_setup_rolls_back_if_containerd_does_not_start(self):
        setup = self.start_setup("! grep -q config_path node/etc/containerd/config.toml")
        setup.wait_line(setup.out, lambda line: "was rolled back" in line)
        self.assertEqual(((self.folder / "restarts").read_text(), self.config.read_text()), ("restart\n" * 2, self.CONFIG))

    def test_the_zone_is_that_of_the_label_and_stays_while_the_api_is_down(self):
        self.write("pod/credentials/token", "token")
        pod = pod_named(manifest("agent.yaml"), "p2p-agent")
        for response, expected in (('{"metadata": {}}', "[agent]\n"),
                                   ('{"metadata": {"labels": {"topology.kubernetes.io/zone": "a"}}}', '[agent]\nzone = "a"\n'),
                                   ("", '[agent]\nzone = "a"\n')):
            self.stub("curl", f"echo '{response}' | grep .")
            self.assertEqual(self.start_container(pod, "zone").wait(), OK)
            self.assertEqual((self.folder / "pod/config/agent.toml").read_text(), expected)


class MockServer(http.server.ThreadingHTTPServer):
    """Responds to a GET of `path` with `response`, a status and a body."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            server = self.server
            status, body = server.response if (self.path, self.headers["Authorization"]) == server.expected else (400, "")
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())
            server.requests.release()

        def log_message(self, *_):
            pass

    def __init__(self, test, port, path, authorization=None, tls=None):
        super().__init__(("127.0.0.1", port), self.Handler)
        self.expected, self.response, self.requests = (path, authorization), (503, ""), threading.Semaphore(0)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def await_requests(self, count):
        while self.requests.acquire(blocking=False):
            pass
        for _ in range(count):
            assert self.requests.acquire(timeout=DEADLINE), "no request came"


@needs("curl", "jq", "openssl")
class Drain(Kubernetes):
    """The agent's lifecycle hooks, with a mock of the API server."""

    CORDONED = {"spec": {"unschedulable": True}}
    IN_SERVICE = {"spec": {"taints": [{"key": "nvidia.com/gpu", "effect": "NoSchedule"}]},
                  "status": {"conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady"}]}}
    DRAIN = "drain --quiet --timeout 240s"

    def setUp(self):
        super().setUp()
        certificate = self.write("pod/credentials/token", "token").with_name("ca.crt")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=api", "-addext", "subjectAltName=IP:127.0.0.1",
                        "-keyout", self.folder / "api.key", "-out", certificate], check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, self.folder / "api.key")
        self.api = MockServer(self, 0, "/api/v1/nodes/n1", "Bearer token", tls)
        self.env.update(KUBERNETES_SERVICE_HOST="127.0.0.1", KUBERNETES_SERVICE_PORT=str(self.api.server_port),
                        P2P_AGENT=str(self.folder / "node/run/p2p/agent.sock"))
        self.marker = self.folder / "node/var/lib/p2p/state/drained-by-hook"
        self.addCleanup(self.marker.unlink, missing_ok=True)  # ends the background loop
        self.stub("sleep", "exec /bin/sleep 0.1")

    def set_node(self, node):
        self.api.response = (node, "") if isinstance(node, int) else (200, json.dumps(node))

    def hook(self, name):
        return self.start_container(pod_named(manifest("agent.yaml"), "p2p-agent"), "agent", hook=name).wait()

    def mock_agent(self, metrics="p2p_agent_draining 0", exit_code=OK):
        self.agent = MockServer(self, self.ports[7948], "/metrics")
        self.agent.response = (200, f"# TYPE p2p_agent_draining gauge\n{metrics}\n")
        (self.folder / "bin/p2p").unlink()
        self.stub("p2p", f'echo "$*" >>calls; exit {exit_code}')
        self.write("calls", "")

    def calls(self):
        lines = (self.folder / "calls").read_text().splitlines()
        self.write("calls", "")
        return lines

    def await_undo(self):
        deadline = time.monotonic() + DEADLINE
        while self.marker.exists():
            self.assertLess(time.monotonic(), deadline, "the drain was not undone")
            time.sleep(0.05)

    def test_only_a_node_that_is_going_away_is_drained(self):
        def not_ready(message):
            return {"status": {"conditions": [{"type": "Ready", "status": "False", "reason": "KubeletNotReady", "message": message}]}}

        self.mock_agent()
        leaving = [self.CORDONED, 404, {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}, not_ready("[PLEG, node is shutting down]"),
                   *({"spec": {"taints": [{"key": "a"}, {"key": key}]}} for key in ("ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"))]
        staying = [{}, self.IN_SERVICE, not_ready("container runtime is down"),
                   {"spec": {"taints": [{"key": "DeletionCandidateOfClusterAutoscaler"}]}}]
        for nodes, expected in ((staying, (OK, [], False)), ([403, 500], (FAILED, [], False)), (leaving, (OK, [self.DRAIN], True))):
            for node in nodes:
                with self.subTest(node=node):
                    self.set_node(node)
                    self.assertEqual((self.hook("preStop"), self.calls(), self.marker.exists()), expected)

    def test_a_drain_that_timed_out_is_undone_once_the_agent_is_up_and_the_node_in_service(self):
        self.mock_agent(exit_code=UNREACHABLE)
        self.set_node(self.CORDONED)
        self.assertEqual((self.hook("preStop"), self.calls()), (UNREACHABLE, [self.DRAIN]))
        self.stub("p2p", 'echo "$*" >>calls')
        self.agent.response = (503, "")
        self.assertEqual(self.hook("postStart"), OK)
        self.agent.await_requests(2)
        self.agent.response = (200, "p2p_agent_draining 1\n")
        for node in (self.CORDONED, 500):
            self.set_node(node)
            self.api.await_requests(3)
            self.assertEqual(self.calls(), [])
        self.set_node(self.IN_SERVICE)
        self.await_undo()
        self.assertEqual(self.calls(), ["drain --undo"])

    def test_the_drain_of_an_operator_is_awaited_and_not_undone(self):
        self.mock_agent("p2p_agent_draining 1")
        self.set_node(self.CORDONED)
        self.assertEqual((self.hook("preStop"), self.calls(), self.marker.exists()), (OK, [self.DRAIN], False))
        self.set_node(self.IN_SERVICE)
        self.assertEqual((self.hook("postStart"), self.calls()), (OK, []))

    def test_an_agent_that_cannot_drain_or_does_not_respond_just_stops(self):
        self.mock_agent("p2p_agent_peers 0")
        self.set_node(self.CORDONED)
        for response in (self.agent.response, (503, "")):
            self.agent.response = response
            self.assertEqual((self.hook("preStop"), self.calls(), self.marker.exists()), (OK, [], False))

    def test_a_real_agent_hands_over_its_replica_and_returns_to_service(self):
        self.start_tracker()
        agent = self.start_agent()
        key = ("--cluster-key", self.secrets / "p2p-cluster/cluster.key", "--tracker", f"127.0.0.1:{self.ports[7000]}")
        seeder = self.run_p2p("seed", self.random_file("model", 1000), "--copies", 1, "--no-agent", *key)
        self.assertEqual(seeder.wait(), OK, seeder.error_text())
        port = free_port()
        other = self.start("agent", "--store", "other", "--socket", "other.sock", "--listen", "127.0.0.1:0", "--replica-space", "1MiB",
                           "--metrics", f"127.0.0.1:{port}", *key)
        other.wait_line(other.err, lambda line: "an agent with" in line)
        self.set_node(self.CORDONED)
        self.assertEqual(self.hook("preStop"), OK)
        self.assertIn('\np2p_agent_replicas{state="complete"} 1\n', get(port, "/metrics")[1])
        self.assertEqual(agent.stop(), OK)
        self.assertEqual(self.hook("postStart"), OK)
        self.start_agent()
        self.assertIn("\np2p_agent_draining 1\n", get(self.ports[7948], "/metrics")[1])
        self.set_node(self.IN_SERVICE)
        self.await_undo()
        self.assertIn("\np2p_agent_draining 0\n", get(self.ports[7948], "/metrics")[1])


@needs("helm")
class Chart(Kubernetes):
    def helm(self, values, *flags):
        file = self.write("values.json", json.dumps({"image": "own.example:5000/p2p:1", **values}))
        return subprocess.run(["helm", "template", "p2p", CHART, "--namespace=007", f"--values={file}", *flags], env=self.env,
                              capture_output=True, text=True)

    def render(self, values, *flags):
        done = self.helm(values, *flags)
        self.assertEqual(done.returncode, 0, done.stderr)
        return [document for document in yaml.safe_load_all(done.stdout) if document]

    def test_the_plain_manifests_and_the_version_are_current(self):
        check = self.start(ROOT / "tools/kubernetes/manifests.py", "--check", binary=sys.executable)
        self.assertEqual(check.wait(), OK, check.error_text())
        self.assertEqual(yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"], self.run_p2p("--version").first_line().split()[1])

    @unittest.skipUnless(kubernetes, "there is no Python module kubernetes here (Debian: python3-kubernetes)")
    def test_all_values_and_none_give_valid_objects(self):
        everything, nothing = self.render(EVERYTHING), self.render(NOTHING)
        self.assert_well_formed(everything + nothing)
        self.assertEqual({each["kind"] for each in nothing}, {"DaemonSet", "Deployment", "Service", "ServiceAccount"})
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

    @needs("jq")
    def test_a_model_follows_its_source_and_unused_versions_go(self):
        self.start_tracker()
        self.start_agent()
        self.stub("sleep", "exec /bin/sleep 0.1")
        source = self.random_file("weights", 100_000)
        origin = Origin(source)
        self.addCleanup(origin.close)
        documents = self.render({"models": [{"name": "llama", "source": origin.url}]})
        pods = [self.start_container(pod_named(documents, f"p2p-{name}"), container, container)
                for name, container in (("model-llama", "model"), ("collector", "collector"))]
        claims = self.folder / "node/var/lib/p2p/claims"
        for _ in range(2):
            wait_until(lambda: (claims / "llama").exists() and (claims / "llama/weights").read_bytes() == source.read_bytes(), "it is there", *pods)
            self.assertEqual((claims / "llama/weights").stat().st_nlink, 2)
            origin.replace(self.random_file("weights", 100_000))
        wait_until(lambda: sum("deleted version" in line for line in pods[1].out) == 2, "the old versions are deleted", *pods)
        self.assertEqual([len(os.listdir(claims / name)) for name in (".versions", ".pins")], [1, 1])
        self.assertTrue((self.folder / "model/state/ready").exists())
        self.assertEqual([pod.stop() for pod in pods], [OK, OK])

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
                documents, drains = self.render(values), seconds > 30
                pod = pod_named(documents, "p2p-agent")
                agent, = pod["containers"]
                self.assertEqual(pod["terminationGracePeriodSeconds"], seconds)
                self.assertEqual(["lifecycle" in agent, "credentials" in str(agent["volumeMounts"])], [drains] * 2)
                reads_nodes = drains or "zoneLabel" not in values
                self.assertEqual(["ClusterRole" in {each["kind"] for each in documents}, "credentials" in str(pod["volumes"])], [reads_nodes] * 2)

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

    def test_values_that_version_0_2_lacks_have_their_defaults_after_reuse_values(self):
        for tracker in ({}, {"persistence": {"enabled": True}}):
            values = {"clusterKey": {"existingSecret": "mine"}, "tracker": tracker}
            missing = "tracker.persistence.size" if tracker else "tracker.persistence"
            self.assertEqual(self.render(values, f"--set=agent.drain=null,{missing}=null"), self.render(values))

    def test_bad_values_are_refused_by_name(self):
        for values, expected in (({"image": ""}, "--set image="), ({"registry": []}, "registry"), ({"store": {"path": "/"}}, "path"),
                                 ({"registries": ["https://a.example"]}, "without a scheme"), ({"store": {"maxSize": "much"}}, "maxSize"),
                                 ({"tracker": {"count": 0}}, "tracker.external"), ({"caCertificates": "ca.crt"}, "caCertificates"),
                                 ({"store": {"maxSize": "10GB", "replicaSpace": "10GiB"}}, "cannot be larger"),
                                 ({"store": {"maxSize": "900Gi", "replicaSpace": "1T"}}, "cannot be larger"),
                                 ({"store": {"maxSize": 100}}, "store.maxSize: \"100\" is not a size"),
                                 ({"store": {"path": "/var/lib/containerd"}}, "only p2p uses"),
                                 ({"store": {"path": "/var/lib"}}, "only p2p uses"), ({"store": {"minFree": "120%"}}, "below 100"),
                                 ({"store": {"maxIdle": "long"}}, "not a duration"), ({"containerd": {"hostsDir": "hosts"}}, "absolute path"),
                                 ({"registries": ["*"]}, "no wildcard"), ({"agent": {"ports": {"grants": 7947}}}, "are both 7947"),
                                 ({"agent": {"drain": {"timeoutSeconds": 0}}}, "timeoutSeconds"),
                                 ({"tracker": {"persistence": {"size": "1GiB"}}}, "not a Kubernetes quantity"),
                                 ({"agent": {"resources": {"limit": {}}}}, "limit"),
                                 ({"tracker": {"resources": {"limits": {"memroy": 1}}}}, "memroy"),
                                 ({"caCertificates": CERTIFICATE + "-----BEGIN PRIVATE KEY-----"}, "private key")):
            with self.subTest(**values):
                done = self.helm(values)
                self.assertNotEqual(done.returncode, 0)
                self.assertIn(expected, done.stderr)


class Image(EndToEnd):
    def test_it_has_what_the_mirror_mounts_and_the_scripts_need(self):
        self.assertLessEqual({"ca-certificates", "libcurl4", "fuse3", "curl", "jq", "util-linux"}, set(image.packages()))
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
