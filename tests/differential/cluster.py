"""p2p's side of a case: a tracker and one or two hosts, set up and broken as the plan says."""

import contextlib
import os
import pathlib
import re
import signal
import socket
import subprocess
import urllib.request

from tests.differential.processes import wait_for_port
from tests.differential.upstream import PASSWORD, basic

TRACKER_PORT, PROXY_PORT = 7000, 3128


def start(command, log, port, env):
    with open(log, "ab") as output:
        process = subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=env)
    wait_for_port(port, process)
    return process


class Host:
    def __init__(self, cluster, number):
        self.binary, self.folder, self._plan = cluster.binary, cluster.folder / f"host{number}", cluster.plan
        self._port, self._metrics_port = 7100 + number, 7200 + number
        self.mirror, self.agent = f"127.0.0.1:{self._port}", None
        store = self.folder / "store"
        store.mkdir(parents=True)
        if self._plan["no-agent"]:
            self.fetch_flags = ["--no-agent", "--listen", "127.0.0.1:0", "--linger", "0", *cluster.flags]
            return
        self.fetch_flags = []
        if self._plan["store"] == "small-disk":
            subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2m,mode=700", "none", store], check=True)
        mirror = ["--registry", "registry.test", "--registry", "registry.test:5000"]
        self._command = [self.binary, "agent", "--store", store, "--socket", self.folder / "socket", "--listen", "127.0.0.1:0", *cluster.flags,
                         "--images", self.mirror, *mirror,
                         "--hub", f"{'http' if self._plan['plain-http'] else 'https'}://hub.test{self._plan.hub_path}",
                         "--metrics", f"127.0.0.1:{self._metrics_port}", *(["--max-size", "1MiB"] if self._plan["store"] == "small" else [])]
        self.start()

    def start(self):
        env = dict(os.environ)
        if self._plan["own-roots"] or self._plan["untrusted"]:
            del env["SSL_CERT_FILE"]
        if self._plan["no-way-out"]:
            env["https_proxy"] = f"http://127.0.0.1:{PROXY_PORT}"
        self.agent = start(self._command, self.folder / "log", self._port, env)
        wait_for_port(self._metrics_port, self.agent)

    def runtime_settings(self, registry, root):
        """Has `p2p images setup` configure containerd and Podman below `root`."""
        subprocess.run([self.binary, "images", "setup", "--containerd", "--podman", "--root", root, "--mirror", self.mirror, "--registry", registry],
                       check=True, capture_output=True)

    def bytes_mirrored(self):
        with urllib.request.urlopen(f"http://127.0.0.1:{self._metrics_port}/metrics") as response:
            return float(re.search(rb"^p2p_images_sent_bytes_total (\S+)", response.read(), re.M)[1])

    def kill(self):
        agent, self.agent = self.agent, None
        if agent:
            agent.kill()
            agent.wait()


class Cluster:
    """The processes end with the case's PID namespace."""

    def __init__(self, binary, plan, folder):
        self.binary, self.plan, self.folder = binary, plan, folder
        folder.mkdir()
        key = []
        if plan["trust"] == "cluster-key":
            key = ["--cluster-key", folder / "key"]
            subprocess.run([binary, "keygen", "-o", folder / "key"], check=True, capture_output=True)
        self.flags = ["--tracker", f"127.0.0.1:{TRACKER_PORT}", *key, *(["--trust-peers"] if plan["trust"] == "peers" else [])]
        if plan["tracker"] != "dead":
            self.tracker = start([binary, "tracker", "--listen", f"127.0.0.1:{TRACKER_PORT}", *key], folder / "log", TRACKER_PORT, None)
        if plan["no-way-out"] == "silent":
            self._proxy = socket.create_server(("127.0.0.1", PROXY_PORT))
        self.hosts = [Host(self, number) for number in range(2 if plan["hosts"] else 1)]
        if plan["tracker"] == "frozen":
            self.tracker.send_signal(signal.SIGSTOP)

    def between_pulls(self):
        first, last = self.hosts[0], self.hosts[-1]
        if self.plan["hosts"] == "peer-killed":
            first.kill()
        if self.plan["hosts"] == "peer-frozen" and first.agent:
            first.agent.send_signal(signal.SIGSTOP)
        if self.plan["restart"] and last.agent:
            last.kill()
            last.start()

    def problems(self):
        for host in self.hosts:
            if host.agent and host.agent.poll() is not None:
                yield f"an agent ended with code {host.agent.returncode}"
        secrets = PASSWORD.encode(), basic(PASSWORD).split()[1].encode()
        for folder, _, names in os.walk(self.folder):
            for path in (pathlib.Path(folder, name) for name in names):
                with contextlib.suppress(FileNotFoundError):  # the agents still move and evict files
                    if path.is_file() and any(map(path.read_bytes().__contains__, secrets)):
                        yield f"the caller's credentials are in {path}"

    def logs(self):
        return [f"{host.folder.name}: {line}" for host in self.hosts if (host.folder / "log").exists()
                for line in (host.folder / "log").read_text(errors="replace").splitlines()]
