#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Hosts that all pull one image from one registry at the same moment: straight, or through their p2p agents.

Each host is a network namespace with a link of its own and a real containerd, and the registry is Debian's docker-registry.
Nothing of it leads out of this machine.

    images.py --binary build/release/bin/p2p [--hosts 12] [--ways straight,p2p,killed,late]
    images.py --hosts 6 --layers 24 --layer-mib 3 --ways p2p --beside OTHER/p2p --rounds 3
    images.py --slow --ways p2p --rounds 3

Ways: "straight" from the registry; "p2p" through the agents; "killed": the agent that reads from the registry is killed when
half of the image has come; "late": one more host, after "p2p", with the registry switched off, by the image's tag.

Through agents the time is split: `start` is when the median host has the manifest and the config, and `first layer` and `last byte` are
when all hosts have one layer and all layers. After that containerd stores the rest, and with --unpack also unpacks it. If `CPU idle` is near
0, the run measured this machine's CPUs and not the links.
"""

from __future__ import annotations

import argparse
import datetime
import functools
import gzip
import hashlib
import io
import json
import os
import pathlib
import re
import statistics
import subprocess
import sys
import tarfile
import time
import urllib.request
from typing import Any

from tests.kit.waiting import eventually
from tools.lab.cluster import comparison, containerd, network, scenario
from tools.lab.cluster.lab import cpu_times
from tools.lab.cluster.testbed import START_TIMEOUT_S, Failed, Testbed, executable, positive, run_lab
from tools.lab.cluster.trees import remove_tree

TRACKER_PORT, AGENT_PORT, MIRROR_PORT, REGISTRY_PORT = 7000, 7947, 7949, 5000
IMAGE, TAG = "team/app", "v1"
# A pull may take this many times the bound, and this much longer.
PATIENCE_FACTOR, PATIENCE_S = 20, 60
WAYS = ("straight", "p2p", "killed", "late")
COLUMNS = {"last_s": "last, s", "last_by_bound": "last/bound", "median_s": "median, s", "registry_copies": "copies sent",
           "start_s": "start, s", "first_layer_s": "first layer, s", "last_byte_by_bound": "last byte/bound", "agents_cpu_s": "agents' CPU, s",
           "cpu_s_per_gib": "CPU, s/GiB", "cpu_idle": "CPU idle"}
# Two cores keep up with these links.
SLOW = {"mbit": 10.0, "layer_mib": 7, "unpack": True}
MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"
CONFIG_TYPE = "application/vnd.oci.image.config.v1+json"
LAYER_TYPE = "application/vnd.oci.image.layer.v1.tar+gzip"
REGISTRY_CONFIG = """version: 0.1
storage: {{filesystem: {{rootdirectory: {folder}}}, delete: {{enabled: true}}}}
http: {{addr: "0.0.0.0:{port}"}}
log: {{accesslog: {{disabled: false}}, level: error}}
"""


class ImagesLab(Testbed):
    """A registry, a tracker and hosts with containerd."""

    def __init__(self, options: argparse.Namespace, binary: str, logs: pathlib.Path | None) -> None:
        self.options = options
        self.binary = binary
        self.rate = options.mbit * 1e6 / 8
        link = scenario.Link(self.rate, self.rate)
        self.hosts = [f"host-{number + 1}" for number in range(options.hosts + 1)]  # the last comes late
        super().__init__(network.Network({name: link for name in ["tracker", "registry", *self.hosts]}), options.folder, logs)
        self.key = self.folder / "cluster.key"

    def wait_for(self, host: str, url: str) -> None:
        """Until it answers, whatever that is."""
        probe = ("curl", "-s", "-o", "/dev/null", "--max-time", "2", url)
        if not eventually(lambda: self.run_on(host, *probe).returncode == 0, START_TIMEOUT_S, pause=0.1):
            raise Failed(f"{url} on {host} does not answer")

    # ---- the registry and its image

    def registry(self) -> str:
        return f"{self.network.address('registry')}:{REGISTRY_PORT}"

    def start_registry(self) -> None:
        config = self.folder / "registry.yml"
        config.write_text(REGISTRY_CONFIG.format(folder=self.folder / "registry", port=REGISTRY_PORT))
        self.start("registry", "registry", "docker-registry", "serve", config)
        self.wait_for("registry", f"http://127.0.0.1:{REGISTRY_PORT}/v2/")

    def make_image(self) -> int:
        """Layers that nothing could make smaller, by the registry's own upload. Returns the bytes of the image."""
        archives = [archive_of(f"data-{number}", os.urandom(self.options.layer_mib << 20)) for number in range(self.options.layers)]
        layers = [gzip.compress(each, compresslevel=0) for each in archives]
        config = json.dumps({"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": list(map(digest, archives))}}).encode()
        manifest = json.dumps({
            "schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": descriptor(CONFIG_TYPE, config),
            "layers": [descriptor(LAYER_TYPE, layer) for layer in layers]}).encode()
        namespace = self.network.namespace("registry")
        child = os.fork()
        if child == 0:  # the registry is reached from its own host alone
            try:
                network.enter(namespace)
                base = f"http://127.0.0.1:{REGISTRY_PORT}/v2/{IMAGE}"
                for blob in [config, *layers]:
                    begun = request("POST", f"{base}/blobs/uploads/", b"")
                    request("PUT", f"{begun}&digest={digest(blob)}", blob, "application/octet-stream")
                request("PUT", f"{base}/manifests/{TAG}", manifest, MANIFEST_TYPE)
                os._exit(0)
            except BaseException as problem:
                print(problem, file=sys.stderr)
                os._exit(1)
        if os.waitpid(child, 0)[1] != 0:
            raise Failed("the image could not be pushed")
        return sum(map(len, [config, manifest, *layers]))

    # ---- hosts

    def start_containerd(self, host: str) -> None:
        folder = self.folder / f"containerd-{host}"
        self.start(f"containerd-{host}", host, *containerd.command(folder))
        if not containerd.starts(folder, START_TIMEOUT_S):
            raise Failed(f"containerd does not start: {self.log_of(f'containerd-{host}')[-500:]}")

    def hosts_folder(self, host: str, mirror: bool) -> pathlib.Path:
        """What containerd reads of the registry: the mirror first, where there is one."""
        folder = self.folder / f"certs-{host}-{'p2p' if mirror else 'straight'}"
        of_registry = folder / self.registry()
        of_registry.mkdir(parents=True, exist_ok=True)
        servers = [f"http://127.0.0.1:{MIRROR_PORT}"] if mirror else []
        text = "".join(f'[host."{server}"]\n  capabilities = ["pull", "resolve"]\n'
                       for server in [*servers, f"http://{self.registry()}"])
        (of_registry / "hosts.toml").write_text(text)
        return folder

    def start_agent(self, host: str) -> None:
        self.start(f"agent-{host}", host, self.binary, "--log-format", "json", "agent", "--store", self.folder / f"store-{host}",
                   "--socket", self.folder / f"{host}.sock", "--listen", f"{self.network.address(host)}:{AGENT_PORT}", "--tracker",
                   f"{self.network.address('tracker')}:{TRACKER_PORT}", "--images", f"127.0.0.1:{MIRROR_PORT}",
                   "--registry", f"{self.registry()}=http://{self.registry()}", "--cluster-key", self.key)
        self.wait_for(host, f"http://127.0.0.1:{MIRROR_PORT}/v2/")

    def pull(self, host: str, mirror: bool) -> subprocess.Popen[bytes]:
        certs = self.hosts_folder(host, mirror)
        socket = self.folder / f"containerd-{host}" / "containerd.sock"
        name = f"pull-{host}"
        verb = ["images", "pull", "--snapshotter", "native"] if self.options.unpack else ["content", "fetch"]
        self.start(name, host, "ctr", "--address", socket, *verb, "--hosts-dir", certs,
                   f"{self.registry()}/{IMAGE}:{TAG}")
        return self.processes.pop(name)

    def clear_containerd(self, host: str) -> None:
        """As a new host has it: nothing of the image."""
        self.kill(f"containerd-{host}")
        remove_tree(self.folder / f"containerd-{host}")
        self.start_containerd(host)

    # ---- runs

    def reader(self) -> str | None:
        """The host whose agent reads most of the image from the registry, as its access log has it."""
        count: dict[str, int] = {}
        for address in re.findall(r"^(\S+) - .*GET /v2/\S+/blobs/", self.log_of("registry"), re.MULTILINE):
            count[address] = count.get(address, 0) + 1
        for host in self.hosts:
            if self.network.address(host) == max(count, key=lambda each: count[each], default=None):
                return host
        return None

    def agents_cpu_s(self) -> float:
        stats = [pathlib.Path(f"/proc/{process.pid}/stat").read_text() for name, process in self.processes.items() if name.startswith("agent-")]
        return sum(int(ticks) for stat in stats for ticks in stat.rpartition(")")[2].split()[11:13]) / os.sysconf("SC_CLK_TCK")

    def split_time(self, hosts: list[str], began: float, bound_s: float) -> dict[str, float]:
        """From the agents' logs. A host fetches the manifest and the config before the layers."""
        ends = []
        for host in hosts:
            lines = [json.loads(line) for line in self.log_of(f"agent-{host}").splitlines() if '"fetched blob' in line]
            times = [datetime.datetime.fromisoformat(line["time"]).timestamp() - began for line in lines]
            ends.append([each for each in times if each > 0])
        if any(len(each) != self.options.layers + 2 for each in ends):
            raise Failed("an agent has not logged each blob of the image once")
        return {"start_s": statistics.median(each[1] for each in ends), "first_layer_s": max(each[2] for each in ends),
                "last_byte_by_bound": max(each[-1] for each in ends) / bound_s}

    def pull_all(self, hosts: list[str], mirror: bool, image_bytes: int, kill_reader: bool = False) -> dict[str, Any]:
        bound_s = image_bytes / self.rate
        before = self.network.counters()
        (idle, ticks), cpu_s = cpu_times(), self.agents_cpu_s()
        began, began_at = time.monotonic(), time.time()
        pulls = {host: self.pull(host, mirror) for host in hosts}
        done: dict[str, float] = {}
        killed: str | None = None
        samples = [(0.0, before)]
        while len(done) < len(pulls):
            now = time.monotonic() - began
            if now - samples[-1][0] >= 1:
                samples.append((now, self.network.counters()))
            if now > PATIENCE_FACTOR * bound_s + PATIENCE_S:
                raise Failed(f"{len(pulls) - len(done)} pulls are not done after {now:.0f} s")
            for host, process in pulls.items():
                if host not in done and process.poll() is not None:
                    if process.returncode != 0:
                        raise Failed(f"the pull of {host} failed: {self.log_of(f'pull-{host}')[-800:]}")
                    done[host] = now
            if kill_reader and killed is None and self.network.counters()["registry"][0] - before["registry"][0] > image_bytes / 2:
                if killed := self.reader():
                    self.kill(f"agent-{killed}")
            time.sleep(0.02)
        if kill_reader and killed is None:
            raise Failed("no agent reads from the registry")
        after, (idle_after, ticks_after) = self.network.counters(), cpu_times()
        costs = {"cpu_idle": (idle_after - idle) / max(1, ticks_after - ticks)}
        if mirror and not kill_reader:
            costs |= {"agents_cpu_s": self.agents_cpu_s() - cpu_s, **self.split_time(hosts, began_at, bound_s)}
            costs["cpu_s_per_gib"] = costs["agents_cpu_s"] / (len(hosts) * image_bytes / 2**30)
        times = sorted(done.values())
        others = [took for host, took in done.items() if host != killed]
        if self.options.timeline:
            self.show_timeline(samples)
        return {"hosts": len(hosts), "bound_s": bound_s, "first_s": times[0], "median_s": times[len(times) // 2],
                "last_s": max(others), "last_by_bound": max(others) / bound_s,
                "registry_copies": (after["registry"][0] - before["registry"][0]) / image_bytes, "killed": killed,
                "killed_s": done[killed] if killed else None, **costs}

    def show_timeline(self, samples: list[tuple[float, dict[str, tuple[int, int]]]]) -> None:
        """How much of its link each host used, second by second: what it sent and was sent."""
        print("second  registry " + " ".join(f"{host:>9}" for host in self.hosts))
        for (start, before), (end, after) in zip(samples, samples[1:]):
            used = {host: [(after[host][way] - before[host][way]) / (end - start) / self.rate for way in (0, 1)]
                    for host in after}
            print(f"{end:6.1f} {used['registry'][0]:9.0%} " +
                  " ".join(f"{used[host][0]:4.0%}/{used[host][1]:4.0%}" for host in self.hosts))


def archive_of(name: str, data: bytes) -> bytes:
    entry, buffer = tarfile.TarInfo(name), io.BytesIO()
    entry.size = len(data)
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        archive.addfile(entry, io.BytesIO(data))
    return buffer.getvalue()


def digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def descriptor(media_type: str, data: bytes) -> dict[str, Any]:
    return {"mediaType": media_type, "digest": digest(data), "size": len(data)}


def request(method: str, url: str, body: bytes, media_type: str = "") -> str:
    headers = {"Content-Type": media_type} if media_type else {}
    with urllib.request.urlopen(urllib.request.Request(url, body, headers, method=method)) as answer:
        return str(answer.headers.get("Location", ""))


class Figures(dict[str, dict[str, Any]]):
    """By way; each is shown as soon as it is there."""

    def __init__(self, as_json: bool) -> None:
        super().__init__()
        self.as_json = as_json

    def __setitem__(self, way: str, each: dict[str, Any]) -> None:
        super().__setitem__(way, each)
        if self.as_json:
            print(json.dumps({"way": way, **each}), flush=True)
            return
        if len(self) == 1:
            print(f"{'way':10}{'hosts':>6}{'bound':>9}{'first':>9}{'median':>9}{'last':>9}{'last/bound':>12}{'copies sent':>13}")
        print(f"{way:10}{each['hosts']:6}{each['bound_s']:8.1f}s{each['first_s']:8.1f}s{each['median_s']:8.1f}s"
              f"{each['last_s']:8.1f}s{each['last_by_bound']:12.2f}{each['registry_copies']:13.2f}", flush=True)
        if "start_s" in each:
            print(f"{'':10}" + "; ".join(f"{COLUMNS[key]} {each[key]:.2f}" for key in list(COLUMNS)[4:]), flush=True)
        if each["killed"]:
            print(f"{'':10}the host whose agent was killed: {each['killed_s']:.1f} s", flush=True)


def run(options: argparse.Namespace, binary: str, logs: pathlib.Path | None, figures: dict[str, dict[str, Any]]) -> None:
    with ImagesLab(options, binary, logs) as lab:
        lab.run_on("tracker", lab.binary, "keygen", "-o", lab.key).check_returncode()
        lab.start_registry()
        image_bytes = lab.make_image()
        everyone, late = lab.hosts[:-1], lab.hosts[-1]
        for host in everyone:
            lab.start_containerd(host)
        if "straight" in options.ways:
            figures["straight"] = lab.pull_all(everyone, False, image_bytes)
        for way in ("p2p", "killed"):
            if way not in options.ways:
                continue
            lab.start("tracker", "tracker", lab.binary, "tracker", "--listen", f"0.0.0.0:{TRACKER_PORT}", "--cluster-key", lab.key)
            for host in everyone:
                lab.clear_containerd(host)
                lab.start_agent(host)
            figures[way] = lab.pull_all(everyone, True, image_bytes, way == "killed")
            if way == "p2p" and "late" in options.ways:
                lab.start_containerd(late)
                lab.start_agent(late)
                lab.network.cut("registry")
                figures["late"] = lab.pull_all([late], True, image_bytes)
                lab.network.join("registry")
            if logs:
                for host in lab.hosts:
                    said = lab.run_on(host, lab.binary, "images", "--agent", lab.folder / f"{host}.sock")
                    (logs / f"images-{way}-{host}.txt").write_bytes(said.stdout + said.stderr)
            for name in [name for name in lab.processes if name.startswith(("agent-", "tracker"))]:
                lab.kill(name)
            for folder in lab.folder.glob("store-*"):
                remove_tree(folder)


def trial(options: argparse.Namespace, way: str, binary: str, logs: pathlib.Path | None) -> comparison.Figures:
    figures: dict[str, dict[str, Any]] = {}
    ways = ["p2p", "late"] if way == "late" else [way]
    run(argparse.Namespace(**{**vars(options), "ways": ways}), binary, logs, figures)
    return {key: value for key, value in figures[way].items() if isinstance(value, float)}


def report(options: argparse.Namespace) -> int:
    if not options.beside and options.rounds == 1:
        run(options, options.binary, options.keep_logs, Figures(options.json))
        return 0
    table = comparison.Comparison(COLUMNS, options.rounds, options.json, options.keep_logs)
    binaries = {comparison.THIS: options.binary, comparison.OTHER: options.beside}
    for way in options.ways:
        table.run(way, f"{options.hosts} hosts, {options.layers} layers of {options.layer_mib} MiB, {options.mbit:g} Mbit/s",
                  {name: functools.partial(trial, options, way, binary) for name, binary in binaries.items() if binary})
    return int(table.failed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=executable, default="build/release/bin/p2p")
    parser.add_argument("--beside", type=executable, metavar="BINARY", help="another p2p to compare with")
    parser.add_argument("--rounds", type=positive(int), default=1, help="runs of each binary; the figures are medians")
    parser.add_argument("--hosts", type=int, default=12)
    parser.add_argument("--mbit", type=float, default=50, help="of every link")
    parser.add_argument("--layers", type=int, default=3)
    parser.add_argument("--layer-mib", type=int, default=32)
    parser.add_argument("--unpack", action="store_true", help="containerd also unpacks the layers")
    parser.add_argument("--slow", action="store_true", help="the same as --mbit 10 --layer-mib 7 --unpack")
    parser.add_argument("--ways", default=WAYS, type=lambda text: text.split(","))
    parser.add_argument("--folder", help="for all files of the run; the system's for temporary files by default")
    parser.add_argument("--keep-logs", type=pathlib.Path, help="a folder for the logs of all processes")
    parser.add_argument("--timeline", action="store_true", help="how much of its link each host used, second by second")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.slow:
        vars(options).update(SLOW)
    if unknown := set(options.ways) - set(WAYS):
        parser.error(f"unknown way {', '.join(sorted(unknown))}; choose from {', '.join(WAYS)}")
    return run_lab("images", lambda: report(options))


if __name__ == "__main__":
    sys.exit(main())
