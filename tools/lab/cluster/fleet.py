"""A fleet on this one machine: a tracker, a publisher, and hosts that follow its name, each behind a link of its own."""

from __future__ import annotations

import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence

from tests.kit.checkout import python_command
from tests.kit.waiting import eventually
from tools.lab.cluster import network
from tools.lab.cluster.scenario import Link

TRACKER_PORT, SEED_PORT, STORE_PORT = 7000, 7100, 6379
RATE = 100e6 / 8
DEADLINE_S = 120
CHECK = "! grep -q bad"  # what --then runs: it fails for a version that says so


class Fleet:
    def __init__(self, binary: str, count: int, folder: pathlib.Path) -> None:
        self.binary, self.folder = binary, folder
        self.hosts = [f"follower-{number + 1}" for number in range(count)]
        link = Link(RATE, RATE)
        self.network = network.Network({"tracker": link, "publisher": link} | {host: link for host in self.hosts})
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.link = ""
        self.version = 0

    def start(self, host: str, *arguments: object, program: Sequence[str] = (),
              environment: Mapping[str, str] = {}, of: str = "") -> subprocess.Popen[bytes]:
        """`program`: in place of p2p. `of`: the host that it runs on, where that is another."""
        place = self.folder / host
        place.mkdir(exist_ok=True)
        variables = {**os.environ, "XDG_STATE_HOME": str(place / "state"), "P2P_NO_AGENT": "true", **environment}
        with open(place / "log", "ab") as log:
            process = subprocess.Popen([*(program or [self.binary]), *map(str, arguments)], env=variables, cwd=place, stdout=subprocess.PIPE,
                                       stderr=log, preexec_fn=network.within(self.network.namespace(of or host)))
        self.running[host] = process
        return process

    def end(self, host: str) -> None:
        process = self.running.pop(host, None)
        if process:
            process.kill()
            process.wait()

    def track(self) -> None:
        store = ("--store", f"redis://127.0.0.1:{STORE_PORT}") if "store" in self.running else ()
        self.start("tracker", "tracker", "--listen", f"0.0.0.0:{TRACKER_PORT}", *store)

    def begin(self, size: int) -> None:
        """A tracker, with a store where redis-server is installed, and all hosts at a first version of that size."""
        subprocess.run([self.binary, "keygen", "--publisher", "-o", self.folder / "publisher.key"], check=True, stderr=subprocess.DEVNULL)
        if server := shutil.which("redis-server"):
            self.start("store", "--port", STORE_PORT, "--bind", "127.0.0.1", "--save", "", program=[server], of="tracker")
        self.track()
        time.sleep(0.5)
        first = self.publish(size)
        for host in self.hosts:
            self.follow(host)
        self.wait(lambda: self.all_name(first))

    def publish(self, size: int, *arguments: object, bad: bool = False) -> int:
        """The next version, seeded until the one after it. Returns its number."""
        self.version += 1
        content = self.folder / f"version-{self.version}"
        content.mkdir()
        (content / "number").write_text(f"{self.version}{' bad' if bad else ''}")
        (content / "data").write_bytes(os.urandom(size))
        self.end("publisher")
        process = self.start("publisher", "publish", "app", content, "--key", self.folder / "publisher.key", "--tracker",
                             f"{self.network.address('tracker')}:{TRACKER_PORT}", "--listen",
                             f"{self.network.address('publisher')}:{SEED_PORT}", *arguments)
        assert process.stdout
        self.link = process.stdout.readline().decode().strip()
        if not self.link:
            raise SystemExit(f"publish ended with exit code {process.wait()}: {self.log('publisher')[-500:]}")
        return self.version

    def follow(self, host: str, environment: Mapping[str, str] = {}, flags: Sequence[str] = (), then: str = "") -> None:
        into = self.folder / host / "srv"
        self.start(host, "follow", self.link, "--into", into, "--then", then or f"{CHECK} {into}/current/number", *flags, environment=environment)

    def states(self, version: int) -> list[str]:
        """What the hosts report about this version: "current", "failed", "waiting"..."""
        listed = subprocess.check_output([self.binary, "releases", self.link, "--json", "--no-agent"],
                                         preexec_fn=network.within(self.network.namespace("publisher")))
        return [host["state"] for release in map(json.loads, listed.splitlines()) if release["number"] == version for host in release["hosts"]]

    def log(self, host: str) -> str:
        return (self.folder / host / "log").read_text(errors="replace")

    def ask_store(self, *arguments: str | bytes) -> bytes:
        """The raw reply of the store that the tracker has, to one command."""
        child = subprocess.run([*python_command(__file__), *(word.hex() if isinstance(word, bytes) else word.encode().hex()
                                                             for word in arguments)],
                               check=True, capture_output=True, preexec_fn=network.within(self.network.namespace("tracker")))
        return child.stdout

    def current(self, host: str) -> int:
        """The version that it has, whole; 0: none."""
        link = self.folder / host / "srv/current"
        if not link.exists():
            return 0
        current = link.resolve()  # once: what a killed follower had begun may still end
        number = int((current / "number").read_text().split()[0])
        content = self.folder / f"version-{number}"
        if (content / "data").read_bytes() != (current / "data").read_bytes():
            raise SystemExit(f"{host}: current is not whole")
        return number

    def wait(self, is_there: Callable[[], bool], poll_s: float = 0.02) -> float:
        began = time.monotonic()
        if not eventually(is_there, DEADLINE_S, poll_s):
            raise SystemExit(f"not there in {DEADLINE_S} s; the logs are in {self.folder}")
        return time.monotonic() - began

    def all_name(self, version: int) -> bool:
        """Looks at the links alone, which is quick."""
        wanted = (self.folder / f"version-{version}/number").read_text()
        return all(number.exists() and number.read_text() == wanted
                   for number in (self.folder / host / "srv/current/number" for host in self.hosts))


def ask(words: Sequence[bytes]) -> bytes:
    with socket.create_connection(("127.0.0.1", STORE_PORT), timeout=DEADLINE_S) as connection:
        connection.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
        connection.shutdown(socket.SHUT_WR)
        return b"".join(iter(lambda: connection.recv(65536), b""))


if __name__ == "__main__":  # within the tracker's namespace
    sys.stdout.buffer.write(ask([bytes.fromhex(word) for word in sys.argv[1:]]))
