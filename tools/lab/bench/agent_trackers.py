#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""An agent with many contents that is restarted several times in a row, and its tracker with the limits that it has by default:
how long it takes until all contents are announced, how many connections the tracker turned away, and what the agent holds open.

Both run in network namespaces of their own, since a tracker has no limits for loopback. Needs root. With --binaries several versions are compared.
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import time
import urllib.request
from collections.abc import Iterator

from tests.kit.waiting import eventually
from tools.lab.bench import measure
from tools.lab.cluster import network

TRACKER_PORT = 7000
HTTP = "127.0.0.1:7001"
MIB = 1 << 20


class Cable:
    """Two hosts as network namespaces with a cable between them, and nothing else. Made by `with`; gone afterwards."""

    HOSTS = ("tracker", "agent")

    def namespace(self, host: str) -> str:
        return f"{network.PREFIX}-{os.getpid()}-{host}"

    def address(self, host: str) -> str:
        return f"{network.NETWORK_START}.0.{self.HOSTS.index(host) + 1}"

    def __enter__(self) -> "Cable":
        try:
            for host in self.HOSTS:
                network.run("ip", "netns", "add", self.namespace(host))
            one, other = map(self.namespace, self.HOSTS)
            network.run("ip", "-n", one, "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", other)
            for host in self.HOSTS:
                network.run("ip", "-n", self.namespace(host), "-batch", "-",
                            text=f"address add {self.address(host)}/24 dev eth0\nlink set lo up\nlink set eth0 up")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for host in self.HOSTS:
            network.remove(self.namespace(host))


class TrackerLab:
    """A tracker, and an agent that can be restarted."""

    def __init__(self, binary: str, tracker_binary: str, folder: pathlib.Path, cable: "Cable",
                 descriptors: int | None) -> None:
        self.tracker_binary = tracker_binary
        self.binary, self.folder, self.cable, self.descriptors = binary, folder, cable, descriptors
        self.socket = folder / "agent.sock"
        self.env = {**os.environ, "XDG_STATE_HOME": str(folder / "state"), "P2P_AGENT": str(self.socket)}
        self.agent: subprocess.Popen[bytes]
        self.tracker: subprocess.Popen[bytes]
        # A thread that looks from within the tracker's host.
        self.beside_tracker = concurrent.futures.ThreadPoolExecutor(
            1, initializer=network.enter, initargs=(cable.namespace("tracker"),))

    def start(self, host: str, *command: object, limit: int | None = None) -> "subprocess.Popen[bytes]":
        limited = ["prlimit", f"--nofile={limit}"] if limit else []
        return subprocess.Popen([*limited, *map(str, command)], env=self.env, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                stderr=subprocess.DEVNULL, preexec_fn=network.within(self.cable.namespace(host)))

    def start_tracker(self) -> None:
        self.tracker = self.start("tracker", self.tracker_binary, "-q", "tracker", "--listen", f"0.0.0.0:{TRACKER_PORT}",
                                  "--http", HTTP)
        eventually(lambda: self.metrics(), 10)

    def start_agent(self, *arguments: str, limit: int | None = None) -> None:
        self.agent = self.start("agent", self.binary, "-q", "agent", "--store", self.folder / "store", "--socket",
                                self.socket, "--listen", "0.0.0.0:7946", *arguments, limit=limit)

    def stop_agent(self) -> None:
        self.agent.send_signal(signal.SIGTERM)
        self.agent.wait()

    def metrics(self) -> dict[str, float]:
        """{name with its labels: value} of the tracker; nothing while it does not answer."""
        def read() -> dict[str, float]:
            with contextlib.suppress(OSError):
                text = urllib.request.urlopen(f"http://{HTTP}/metrics", timeout=5).read().decode()
                return {name: float(value) for name, value in re.findall(r"^(\w+(?:\{.*\})?) (\S+)$", text, re.M)}
            return {}
        return self.beside_tracker.submit(read).result()

    def sum(self, name: str) -> int:
        return int(sum(value for key, value in self.metrics().items() if key.partition("{")[0] == name))

    def fill(self, contents: int) -> None:
        """Seeds so many small files."""
        self.start_agent()
        eventually(self.socket.exists, 10)
        files = self.folder / "files"
        files.mkdir()
        for number in range(contents):
            path = files / str(number)
            path.write_text(str(number))
            subprocess.run([self.binary, "-q", "seed", path], env=self.env, check=True, stdout=subprocess.DEVNULL)
        self.stop_agent()

    def restart(self, contents: int, patience: int) -> list[object]:
        """A row of the table: the agent starts, is looked at, and stops."""
        before = self.sum("p2p_connections_turned_away_total")
        began = time.monotonic()
        address = f"{self.cable.address('tracker')}:{TRACKER_PORT}"
        self.start_agent("--tracker", address, limit=self.descriptors)
        whole = eventually(lambda: self.sum("p2p_tracker_peers") >= contents, patience)
        took = time.monotonic() - began
        announced, connections = self.sum("p2p_tracker_peers"), self.sum("p2p_connections_open")
        descriptors = len(os.listdir(f"/proc/{self.agent.pid}/fd"))
        status = pathlib.Path(f"/proc/{self.agent.pid}/status").read_text()
        resident = int(re.findall(r"VmRSS:\s+(\d+)", status)[0]) * 1024
        listed = subprocess.run([self.binary, "list", "--json"], env=self.env, capture_output=True, timeout=60)
        self.stop_agent()
        away = self.sum("p2p_connections_turned_away_total") - before
        return [f"{took:.1f} s" if whole else f"{announced} after {patience} s", connections, away, descriptors,
                f"{resident / MIB:.0f}", len(listed.stdout.splitlines())]

    def stop(self) -> None:
        for name in ("agent", "tracker"):
            process = getattr(self, name, None)
            if process and process.poll() is None:
                process.kill()
                process.wait()
        self.beside_tracker.shutdown()


def sections(options: argparse.Namespace) -> Iterator[measure.Section]:
    rows: list[list[object]] = []
    refused = 0
    for binary in options.binaries or [options.binary]:
        with measure.scratch_folder() as folder, Cable() as cable:
            binary = os.path.abspath(binary)
            lab = TrackerLab(binary, options.tracker_binary or binary, folder, cable, options.descriptors)
            try:
                lab.start_tracker()
                lab.fill(options.contents)
                for start in range(1, options.restarts + 1):
                    row = lab.restart(options.contents, options.patience)
                    refused += int(str(row[2]))
                    rows.append([pathlib.Path(binary).name, start, *row])
            finally:
                lab.stop()
    yield measure.Section(
        f"An agent with {options.contents} contents, restarted {options.restarts} times in a row",
        ["", "start", "all announced after", "connections of the tracker", "turned away", "descriptors of the agent",
         "resident, MiB", "contents in `p2p list`"], rows,
        [measure.Target("no connection turned away", f"{refused}", refused == 0)],
        "One tracker with default limits, on another host."
        + (f" The agent may open {options.descriptors} files." if options.descriptors else ""))


def extend(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--binaries", nargs="+", help="several, to compare them")
    parser.add_argument("--tracker-binary", help="for a tracker of another version")
    parser.add_argument("--contents", type=int, default=1000)
    parser.add_argument("--restarts", type=int, default=4)
    parser.add_argument("--patience", type=int, default=60, help="seconds that a start is given")
    parser.add_argument("--descriptors", type=int, help="hard limit of the agent's open files")


if __name__ == "__main__":
    measure.main(__doc__, sections, extend)
