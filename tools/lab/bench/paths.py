#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""One file from a far host to this one: over a path with delay and loss, beside curl and aria2 (root).

    paths.py [--binary build/release/bin/p2p] [--rounds N] [--path NAME]... [--only PART]...
    paths.py --only NAT                                    a fetcher that can open no extra connections
    paths.py --random 20      random paths, p2p beside curl
    paths.py --fair           how much of a path a download by curl gets while another program uses it too

Two network namespaces, each behind a token bucket, and VDE's wirefilter between them: it holds each packet for half of the round
trip and loses some. All connections take the path's congestion control, and no program may change it unless the path is `free`.
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import os
import pathlib
import random
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator

from tools.lab.bench import measure
from tools.lab.cluster import network

NEAR, FAR, WIRE = "near", "far", "wire"
ADDRESSES = {NEAR: "10.78.0.1", FAR: "10.78.0.2"}
TRACKER_PORT, SEED_PORT, CLOSED_PORT, HTTP_PORT, TLS_PORT = 7000, 7001, 7002, 8080, 8443
# A run may take this long: the slowest known one takes 132 s.
PATIENCE_S = 300
CURLS, ARIA2 = ("curl", "curl, TLS 1.3"), "aria2, 4 connections"
# These run only if --only names them.
BEHIND_NAT = "sender behind NAT"


@dataclasses.dataclass(frozen=True)
class Path:
    name: str
    mbit: float
    round_trip_ms: float
    loss_percent: float
    mib: float
    congestion: str = "cubic"
    free: bool = False  # may programs choose another congestion control?
    # p2p is to take no longer than these together: seconds, round trips, and `factor` times what another program took.
    most_s: float = 0
    most_trips: int = 0
    factor: float = 0
    beside: str = ""
    # Left out unless --only names them: with losses and cubic, one run of curl takes minutes.
    skipped: tuple[str, ...] = ("curl, TLS 1.3",)

    def text(self) -> str:
        choice = ", bbr allowed" if self.free else ""
        size = f"{self.mib:g} MiB" if self.mib >= 1 else f"{self.mib * 1024:g} KiB"
        return (f"{self.mbit:g} Mbit/s, {self.round_trip_ms:g} ms, {self.loss_percent:g} % loss, {size}, "
                f"{self.congestion}{choice}")


PATHS = (
    Path("region", 200, 40, 0.1, 60, most_s=5),
    Path("ocean", 100, 100, 0.5, 30, most_s=10, skipped=CURLS),
    Path("region-free", 200, 40, 0.1, 60, free=True, skipped=(*CURLS, ARIA2)),
    Path("ocean-free", 100, 100, 0.5, 30, free=True, skipped=(*CURLS, ARIA2)),
    Path("region-bbr", 200, 40, 0.1, 60, "bbr", factor=1.03, beside="curl", most_trips=2),
    Path("ocean-bbr", 100, 100, 0.5, 30, "bbr", factor=1.03, beside="curl", most_trips=2),
    Path("clean", 200, 40, 0, 60),
    Path("small", 100, 100, 0, 1 / 1024, factor=1, beside="curl, TLS 1.3", most_trips=1, most_s=0.02, skipped=("curl", ARIA2)),
)


# Without losses the link is what holds back; with them it is not full.
FAIR_PATHS = ("clean", "region", "ocean")
HEAD_START_S = 1


class Wire:
    """Two hosts and the path between them; gone at the end of `with`."""

    def __init__(self, path: Path, folder: pathlib.Path) -> None:
        self.path, self.folder = path, folder
        self._stack = contextlib.ExitStack()

    def namespace(self, host: str) -> str:
        return f"{network.PREFIX}-{os.getpid()}-{host}"

    def __enter__(self) -> Wire:
        try:
            self._make()
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def _make(self) -> None:
        for host in (NEAR, FAR, WIRE):
            name = self.namespace(host)
            network.run("ip", "netns", "add", name)
            self._stack.callback(network.remove, name)
            network.run("ip", "-n", name, "link", "set", "lo", "up")
        wire = self.namespace(WIRE)
        for host in (NEAR, FAR):
            network.run("ip", "-n", wire, "-batch", "-", text=f"""
                tuntap add tap-{host} mode tap
                link add br-{host} type bridge stp_state 0 mcast_snooping 0
                link add {host} type veth peer name eth0 netns {self.namespace(host)}
                link set tap-{host} master br-{host} up
                link set {host} master br-{host} up
                link set br-{host} up""".strip())
            lock = "" if self.path.free else "lock "
            network.run("ip", "-n", self.namespace(host), "-batch", "-", text=f"""
                address add {ADDRESSES[host]}/24 dev eth0 noprefixroute
                link set eth0 up
                route add 10.78.0.0/24 dev eth0 congctl {lock}{self.path.congestion}""".strip())
            network.run("tc", "-n", self.namespace(host), "qdisc", "add", "dev", "eth0", "root", "tbf", "rate",
                        f"{self.path.mbit:g}mbit", "burst", str(max(network.BURST_BYTES, int(self.path.mbit * 125e3 * 2e-3))),
                        "latency", "50ms")
        switch = self.folder / "switch"
        self.start(WIRE, ["vde_switch", "--hub", "--tap", f"tap-{NEAR}", "--sock", str(switch)], stdin=subprocess.PIPE)
        deadline = time.monotonic() + 5
        while not switch.exists() and time.monotonic() < deadline:
            time.sleep(0.02)
        self.start(WIRE, ["wirefilter", "-v", f"{switch}:tap://tap-{FAR}", "-d", f"{self.path.round_trip_ms / 2:g}", "-l",
                          f"{self.path.loss_percent:g}"], stdin=subprocess.PIPE)

    def start(self, host: str, command: list[str], **options: object) -> subprocess.Popen[str]:
        """Until the end of `with`."""
        settings: dict[str, object] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL,
                                       "text": True, **options}
        process = subprocess.Popen(command, preexec_fn=network.within(self.namespace(host)), **settings)  # type: ignore[call-overload]
        self._stack.callback(process.wait)
        self._stack.callback(process.terminate)
        return process  # type: ignore[no-any-return]

    def timed(self, command: list[str], **options: object) -> float:
        """Seconds from start to exit, on the near host."""
        began = time.monotonic()
        done = subprocess.run(command, preexec_fn=network.within(self.namespace(NEAR)), stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=PATIENCE_S, check=False, **options)  # type: ignore[call-overload]
        took = time.monotonic() - began
        if done.returncode != 0:
            sys.exit(f"{command[0]} failed: {done.stderr.strip()[-500:]}")
        return took


def seed(wire: Wire, folder: pathlib.Path, binary: str, port: int, *flags: str) -> str:
    """Returns the link."""
    seeder = wire.start(FAR, [binary, "-q", "seed", str(folder / "file.bin"), "--listen", f"{ADDRESSES[FAR]}:{port}", *flags],
                        env={**os.environ, "XDG_STATE_HOME": str(folder / f"state-{port}")}, stdout=subprocess.PIPE)
    assert seeder.stdout
    return seeder.stdout.readline().strip()


def seed_behind_nat(wire: Wire, folder: pathlib.Path, binary: str) -> str:
    """The seeder accepts no connections, so it dials the fetchers that a tracker names."""
    network.run("ip", "netns", "exec", wire.namespace(FAR), "nft", "-f", "-", text=f"""
        add table inet nat_like
        add chain inet nat_like input {{ type filter hook input priority 0; }}
        add rule inet nat_like input tcp dport {CLOSED_PORT} tcp flags & (syn | ack) == syn drop""".strip())
    tracker = f"{ADDRESSES[NEAR]}:{TRACKER_PORT}"
    wire.start(NEAR, [binary, "-q", "tracker", "--listen", tracker], env={**os.environ, "XDG_STATE_HOME": str(folder / "state")})
    return seed(wire, folder, binary, CLOSED_PORT, "--tracker", tracker)


def contenders(wire: Wire, folder: pathlib.Path, binary: str) -> dict[str, list[str]]:
    """name -> what the near host runs to get the file."""
    link, link_behind_nat = seed(wire, folder, binary, SEED_PORT), seed_behind_nat(wire, folder, binary)
    wire.start(FAR, measure.nginx_command(folder, folder, f"{ADDRESSES[FAR]}:{HTTP_PORT}", f"{ADDRESSES[FAR]}:{TLS_PORT}"))
    target = str(folder / "target")
    url = f"http://{ADDRESSES[FAR]}:{HTTP_PORT}/file.bin"
    wire.timed(["curl", "-sSI", "--retry", "20", "--retry-delay", "1", "--retry-connrefused", url])
    fetch = ["-q", "fetch", "--no-agent", "--linger", "0", "--overwrite", "-o", target]
    return {
        "p2p": [binary, *fetch, link],
        BEHIND_NAT: [binary, *fetch, link_behind_nat],
        "curl": ["curl", "-sS", "-o", target, url],
        "curl, TLS 1.3": ["curl", "-sSk", "-o", target, f"https://{ADDRESSES[FAR]}:{TLS_PORT}/file.bin"],
        ARIA2: ["aria2c", "-q", "-x4", "-s4", "-k1M", "--file-allocation=none", "--allow-overwrite=true",
                "-d", str(folder), "-o", "target", url],
    }


def times(path: Path, options: argparse.Namespace) -> dict[str, list[float]]:
    """Each contender's seconds, in turn."""
    with measure.scratch_folder() as folder, Wire(path, folder) as wire:
        (folder / "file.bin").write_bytes(os.urandom(int(path.mib * (1 << 20))))
        wanted = {name: command for name, command in contenders(wire, folder, options.binary).items()
                  if (any(part in name for part in options.only) if options.only else name not in (*path.skipped, BEHIND_NAT))}
        runs: dict[str, list[float]] = {name: [] for name in wanted}
        for _ in range(options.rounds):
            for name, command in wanted.items():
                (folder / "target").unlink(missing_ok=True)
                runs[name].append(wire.timed(command))
                if (folder / "target").read_bytes() != (folder / "file.bin").read_bytes():
                    sys.exit(f"{name}: other bytes came")
        return runs


def random_path(seed: int) -> Path:
    """Around the named ones."""
    dice = random.Random(seed)
    mbit = round(10 ** dice.uniform(1, 2.4))
    round_trip = round(10 ** dice.uniform(0.5, 2.2))
    loss = round(dice.choice([0, 10 ** dice.uniform(-2, 0)]), 3)
    # A few seconds' worth for an undisturbed connection.
    return Path(f"random {seed}", mbit, round_trip, loss, max(1, round(mbit / 8 * dice.uniform(1, 4))), free=dice.random() < 0.3)


def seconds_beside(path: Path, options: argparse.Namespace) -> dict[str, list[float]]:
    """How long curl takes for a third of the file while each of the others fetches all of it; "": while nobody does."""
    with measure.scratch_folder() as folder, Wire(path, folder) as wire:
        (folder / "file.bin").write_bytes(os.urandom(int(path.mib * (1 << 20))))
        (folder / "part.bin").write_bytes(os.urandom(int(path.mib * (1 << 20) / 3)))
        others = contenders(wire, folder, options.binary)
        curl = ["curl", "-sS", "-o", str(folder / "part"), f"http://{ADDRESSES[FAR]}:{HTTP_PORT}/part.bin"]
        took: dict[str, list[float]] = {name: [] for name in ("", "curl", "p2p", ARIA2)}
        for _ in range(options.rounds):
            for name, seconds in took.items():
                (folder / "target").unlink(missing_ok=True)
                other = wire.start(NEAR, others[name]) if name else None
                time.sleep(HEAD_START_S)
                seconds.append(wire.timed(curl))
                if other:
                    other.kill()
                    other.wait()
        return took


def fair_sections(options: argparse.Namespace) -> Iterator[measure.Section]:
    rows = []
    for path in [path for path in PATHS if path.name in (options.path or FAIR_PATHS)]:
        took = seconds_beside(path, options)
        rows += [["" if name else path.name, "" if name else path.text(), name or "nobody", measure.spread(seconds)]
                 for name, seconds in took.items()]
    yield measure.Section("A download beside others on the same path", ["path", "", "beside", "curl's time for a third of the file, s"], rows,
                          [], note=f"The other program begins {HEAD_START_S} s earlier.")


def target(path: Path, runs: dict[str, list[float]]) -> measure.Target | None:
    """None where nothing is asked for, or one of the two did not run."""
    if not (path.most_s or path.beside) or not {"p2p", path.beside or "p2p"} <= runs.keys():
        return None
    parts = {f"{path.factor:g} × {path.beside}": path.factor * statistics.median(runs.get(path.beside, [0])),
             f"{path.most_trips} × {path.round_trip_ms:g} ms": path.most_trips * path.round_trip_ms / 1000,
             f"{path.most_s:g} s": path.most_s}
    most, took = sum(parts.values()), statistics.median(runs["p2p"])
    rule = " + ".join(text for text, seconds in parts.items() if seconds)
    return measure.Target(f"{path.name}: at most {rule} = {most:.3f} s", f"{took:.3f} s", took <= most)


def sections(options: argparse.Namespace) -> Iterator[measure.Section]:
    try:
        network.check_possible()
        network.remove_dead_labs()
    except network.CannotRun as reason:
        print(f"paths are left out: {reason}", file=sys.stderr)
        return
    if options.fair:
        yield from fair_sections(options)
        return
    chosen = [random_path(seed) for seed in range(options.random)] if options.random else \
        [path for path in PATHS if not options.path or path.name in options.path]
    columns = ("p2p", *CURLS, ARIA2, *((BEHIND_NAT,) if options.only else ()))
    rows: list[list[str]] = []
    reached: list[measure.Target] = []
    for path in chosen:
        runs = times(path, options)
        rows.append([f"`{path.name}`: {path.text()}", *(measure.spread(runs[name]) if name in runs else "" for name in columns)])
        reached += filter(None, [target(path, runs)])
        print(f"{path.text()}: " + "; ".join(f"{name} {measure.spread(seconds)}" for name, seconds in runs.items()),
              file=sys.stderr, flush=True)
    yield measure.Section(
        "Latency and packet loss", ["path and congestion control", *columns], rows, reached,
        note=f"Seconds from start to exit; {options.rounds} rounds. Two network namespaces are each behind a token bucket with a queue of 50 ms. "
        "VDE's wirefilter between them delays and drops packets in both directions.")


def extend(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--path", action="append", choices=[path.name for path in PATHS])
    parser.add_argument("--only", action="append", help="contenders whose name has this in it")
    parser.add_argument("--fair", action="store_true", help="measure a download by curl beside the others")
    parser.add_argument("--random", type=int, default=0, metavar="N", help="N random paths in place of the named ones")
    parser.set_defaults(rounds=3)


if __name__ == "__main__":
    measure.main(__doc__, sections, extend)
