#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""What an agent's registry mirror costs a host that is alone: the time of small layers, and the agent's memory.

    mirror.py [--binary build/release/bin/p2p]

A docker-registry (Debian's), an agent and this script, all on loopback. 100 layers of 10 KiB are read one after another, from the
registry and through the mirror, each for the first time; then 20 layers of 32 MiB at once, while the agent's memory is watched.
"""

from __future__ import annotations

import argparse
import concurrent.futures
import hashlib
import http.client
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

from tests.kit.ports import free_port, is_listening
from tests.kit.waiting import eventually

SMALL, SMALL_BYTES = 100, 10 * 1024
LARGE, LARGE_BYTES = 20, 32 << 20
START_TIMEOUT_S = 30
REPOSITORY = "team/app"
REGISTRY = """version: 0.1
storage: {{filesystem: {{rootdirectory: {folder}}}}}
http: {{addr: "127.0.0.1:{port}"}}
log: {{accesslog: {{disabled: true}}, level: error}}
"""


def wait_for(port: int) -> None:
    if not eventually(lambda: is_listening(port), START_TIMEOUT_S, pause=0.05):
        sys.exit(f"nothing listens at port {port}")


def push(connection: http.client.HTTPConnection, data: bytes) -> str:
    name = f"sha256:{hashlib.sha256(data).hexdigest()}"
    connection.request("POST", f"/v2/{REPOSITORY}/blobs/uploads/")
    begun = connection.getresponse()
    begun.read()
    place = str(begun.headers["Location"]).split("://", 1)[-1]
    place = place[place.index("/"):]
    connection.request("PUT", f"{place}&digest={name}", data, {"Content-Type": "application/octet-stream"})
    done = connection.getresponse()
    done.read()
    if done.status != 201:
        sys.exit(f"the registry refuses a layer: {done.status}")
    return name


def read(connection: http.client.HTTPConnection, name: str, query: str = "") -> float:
    """Seconds that it took; the bytes are checked."""
    began = time.monotonic()
    connection.request("GET", f"/v2/{REPOSITORY}/blobs/{name}{query}")
    answer = connection.getresponse()
    hasher = hashlib.sha256()
    while block := answer.read(1 << 20):
        hasher.update(block)
    took = time.monotonic() - began
    if answer.status != 200 or f"sha256:{hasher.hexdigest()}" != name:
        sys.exit(f"{name} came wrong: status {answer.status}")
    return took


def resident_mib(process: int) -> float:
    for line in pathlib.Path(f"/proc/{process}/status").read_text().splitlines():
        if line.startswith("RssAnon"):
            return int(line.split()[1]) / 1024
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", default="build/release/bin/p2p")
    binary = str(pathlib.Path(parser.parse_args().binary).resolve())
    with tempfile.TemporaryDirectory() as text:
        folder = pathlib.Path(text)
        registry_port, mirror_port, peer_port = free_port(), free_port(), free_port()
        (folder / "registry.yml").write_text(REGISTRY.format(folder=folder / "registry", port=registry_port))
        registry = f"127.0.0.1:{registry_port}"
        environment = {**os.environ, "XDG_STATE_HOME": str(folder / "state")}
        processes = [
            subprocess.Popen(["docker-registry", "serve", str(folder / "registry.yml")]),
            subprocess.Popen([binary, "--quiet", "agent", "--store", "store", "--socket", "agent.sock", "--listen",
                              f"127.0.0.1:{peer_port}", "--images", f"127.0.0.1:{mirror_port}", "--registry",
                              f"{registry}=http://{registry}"], cwd=folder, env=environment)]
        try:
            wait_for(registry_port)
            wait_for(mirror_port)
            straight = http.client.HTTPConnection("127.0.0.1", registry_port)
            mirror = http.client.HTTPConnection("127.0.0.1", mirror_port)
            small = [push(straight, os.urandom(SMALL_BYTES)) for _ in range(SMALL)]
            by_itself = [read(straight, name) for name in small]
            through = [read(mirror, name, f"?ns={registry}") for name in small]
            print(f"{SMALL} layers of {SMALL_BYTES >> 10} KiB, medians: {statistics.median(by_itself) * 1e3:.1f} ms each from the "
                  f"registry, {statistics.median(through) * 1e3:.1f} ms through the mirror; the slowest "
                  f"{max(through) * 1e3:.1f} ms")
            large = [push(straight, os.urandom(LARGE_BYTES)) for _ in range(LARGE)]
            most = before = resident_mib(processes[1].pid)
            with concurrent.futures.ThreadPoolExecutor(LARGE) as pool:
                reads = [pool.submit(read, http.client.HTTPConnection("127.0.0.1", mirror_port), name, f"?ns={registry}")
                         for name in large]
                while not all(each.done() for each in reads):
                    most = max(most, resident_mib(processes[1].pid))
                    time.sleep(0.02)
                took = max(each.result() for each in reads)
            print(f"{LARGE} layers of {LARGE_BYTES >> 20} MiB at once: {took:.1f} s; the agent takes {most:.0f} MiB at most, "
                  f"{before:.0f} MiB before")
        finally:
            for process in processes:
                process.kill()
                process.wait()
    return 0


if __name__ == "__main__":
    sys.exit(main())
