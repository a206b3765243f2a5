#!/usr/bin/env python3
"""Replicas on agents in three zones, with a cluster key. A machine without an agent seeds with --copies, and exits.

  all    `seed --copies all`, beside the bandwidth bound
  kill   3 copies; holders die for good, one after another, until 3 agents are left. Every second one loses its cable instead of its
         process. After each death another machine fetches the content, and the agents' own stores must have 3 copies again in time

Needs root. Exit code 1: a command failed, data was wrong, or a repair was late. 77: the lab cannot run here.
"""

import argparse
import filecmp
import json
import pathlib
import statistics
import sys
import time

sys.dont_write_bytecode = True

import network  # noqa: E402
from lab import TRACKER_PORT, write_random  # noqa: E402
from scenario import Link  # noqa: E402
from testbed import Command, Failed, Testbed, executable, positive, run_lab  # noqa: E402

BUILD = pathlib.Path(__file__).resolve().parents[2] / "build"
TRACKER, CI, USER = "tracker", "ci", "user"
GOSSIP_PORT, ZONES, COPIES = 7946, 3, 3
# A repair may take this much longer than the grace time and the transfer.
SLACK_S = 10
ROWS = ("all", "kill")


class Cluster(Testbed):
    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.binary = options, options.binary
        self.hosts = [f"host-{number + 1}" for number in range(options.hosts)]
        self.rate = options.mbit * 1e6 / 8
        links = {name: Link(self.rate, self.rate) for name in (TRACKER, CI, USER, *self.hosts)}
        super().__init__(network.Network(links), options.folder, options.keep_logs)
        self.flags: list[object] = []

    def start_all(self) -> None:
        key = self.folder / "cluster.key"
        self.output_of(Command(CI, [self.binary, "keygen", "-o", key]))
        if self.options.gossip:
            self.flags = ["--join", ",".join(f"{self.network.address(host)}:{GOSSIP_PORT}" for host in self.hosts[:16])]
        else:
            address = f"{self.network.address(TRACKER)}:{TRACKER_PORT}"
            self.start(TRACKER, TRACKER, self.binary, "tracker", "--listen", address, "--cluster-key", key)
            self.wait_until(TRACKER, lambda: address in self.log_of(TRACKER))
            self.flags = ["--tracker", address]
        self.flags += ["--cluster-key", key]
        for number, host in enumerate(self.hosts):
            member = ["--gossip", f"{self.network.address(host)}:{GOSSIP_PORT}"] if self.options.gossip else []
            self.start(host, host, self.binary, "agent", "--store", self.folder / f"store-{host}", "--socket", self.socket(host), *self.flags,
                       *member, "--zone", f"zone-{number % ZONES}", "--replica-space", "10GiB", "--replica-grace", self.options.grace)
        expected = f"{len(self.hosts)} agents offer".encode()
        self.wait_until(self.hosts[0], lambda: expected in self.run_on(USER, self.binary, "replicas", "--no-agent", *self.flags).stdout)

    def socket(self, host: str) -> pathlib.Path:
        return self.folder / f"{host}.sock"

    def seed(self, name: str, mib: float, copies: object) -> tuple[str, float]:
        """Returns the link, and the seconds until the command has exited."""
        write_random(self.folder / name, int(mib * 2**20))
        began = time.monotonic()
        words = [self.binary, "seed", self.folder / name, "--copies", copies, "--timeout", "5m", "--no-agent", *self.flags]
        link = self.output_of(Command(CI, words))
        return link.strip(), time.monotonic() - began

    def holders(self, name: str) -> list[str]:
        def holds(host: str) -> bool:
            entries = map(json.loads, self.output_of(Command(host, [self.binary, "list", "--json", "--agent", self.socket(host)])).splitlines())
            return any(entry["name"] == name and entry["replica"] and entry["state"] == "complete" for entry in entries)
        return [host for host in self.hosts if holds(host)]

    def check_fetch(self, link: str, name: str) -> None:
        copy = self.folder / "fetched"
        self.output_of(Command(USER, [self.binary, "fetch", link, "-o", copy, "--no-agent", "--linger", 0, *self.flags]))
        if not filecmp.cmp(copy, self.folder / name, shallow=False):
            raise Failed(f"the fetched copy of {name} differs")
        copy.unlink()


def run_all(cluster: Cluster) -> bool:
    mib, times = cluster.options.mib, []
    bound_s = mib * 2**20 / cluster.rate
    for number in range(cluster.options.rounds):
        name = f"all-{number}"
        link, seconds = cluster.seed(name, mib, "all")
        if cluster.holders(name) != cluster.hosts:
            raise Failed(f"seed --copies all has exited, but only {cluster.holders(name)} have it")
        times.append(seconds)
        cluster.output_of(Command(CI, [cluster.binary, "replicate", link, "--copies", 0, "--purge", "--no-agent", *cluster.flags]))
        (cluster.folder / name).unlink()
    median = statistics.median(times)
    print(f"all: {len(cluster.hosts)} agents have {mib:g} MiB after {median:.1f} s ({min(times):.1f} to {max(times):.1f}); "
          f"the bound is {bound_s:.1f} s: {median / bound_s:.2f} times", flush=True)
    return True


def run_kill(cluster: Cluster) -> bool:
    name, mib = "kept", cluster.options.mib / 4
    transfer_s = mib * 2**20 / cluster.rate
    allowed_s = cluster.options.grace + transfer_s + SLACK_S
    link, _ = cluster.seed(name, mib, COPIES)
    times: list[float] = []
    while len(cluster.hosts) > COPIES:
        victim = cluster.holders(name)[len(times) % COPIES]
        if is_silent := len(times) % 2 == 1:
            cluster.network.cut(victim)
        cluster.kill(victim)
        began = time.monotonic()
        cluster.hosts.remove(victim)
        cluster.check_fetch(link, name)
        cluster.wait_until(cluster.hosts[0], lambda: len(cluster.holders(name)) >= COPIES, 10 * allowed_s)
        times.append(time.monotonic() - began)
        fate = "lost its cable" if is_silent else "was killed"
        print(f"kill: {victim} {fate}; fetchable; {COPIES} copies again after {times[-1]:.1f} s", flush=True)
    cluster.check_fetch(link, name)
    print(f"kill: the slowest repair took {max(times):.1f} s; grace {cluster.options.grace:g} s + transfer {transfer_s:.1f} s + {SLACK_S} s "
          f"= {allowed_s:.1f} s", flush=True)
    return max(times) <= allowed_s


def run(options: argparse.Namespace) -> int:
    with Cluster(options) as cluster:
        cluster.start_all()
        results = [step(cluster) for row, step in zip(ROWS, (run_all, run_kill)) if row in (options.rows or ROWS)]
    return int(not all(results))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="both by default")
    parser.add_argument("--binary", type=executable, default=str(BUILD / "release/bin/p2p"))
    parser.add_argument("--gossip", action="store_true", help="no tracker: the agents are members, so planners die too")
    parser.add_argument("--hosts", type=positive(int), default=12, help="default: %(default)s")
    parser.add_argument("--mib", type=positive(float), default=128, help="for `all`; `kill` takes a quarter (default: %(default)s)")
    parser.add_argument("--mbit", type=positive(float), default=100, help="of every link (default: %(default)s)")
    parser.add_argument("--grace", type=positive(float), default=5, metavar="SECONDS", help="default: %(default)s")
    parser.add_argument("--rounds", type=positive(int), default=3, help="of `all`; the figure is their median (default: %(default)s)")
    parser.add_argument("--folder", default="/dev/shm", help="for the stores (default: %(default)s)")
    parser.add_argument("--keep-logs", type=pathlib.Path, metavar="FOLDER")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"there is no row {', '.join(sorted(unknown))}")
    if options.hosts <= COPIES:
        parser.error(f"--hosts must be above {COPIES}")
    return run_lab("replicas", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
