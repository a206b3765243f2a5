#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Replicas on agents in three zones, with a cluster key. A machine without an agent seeds with --copies, and exits.

  all            `seed --copies all`, beside the bandwidth bound
  kill           3 copies; holders die for good, one after another, until 3 agents are left. Every second one loses its cable instead of
                 its process. After each death another machine fetches the content, and the agents' own stores must have 3 copies again
                 in time
  replace        small contents of 3 copies, and the default grace period. Each host in turn gets SIGTERM, and a new one with an empty
                 store takes its place. Then every content must be fetched intact, and have 3 copies or be on its way there
  replace-drain  the same, but each host runs `p2p drain` first
  power          every process is killed, and they restart in a random order. No request, withdrawal or name may be lost. Then the same,
                 but only the tracker's disk survives; with --gossip, only the members' control state

Each row gets a new cluster. Needs root.
Exit code 1: a command failed, data was wrong or lost, or a repair was late. 77: the lab cannot run here.
"""

import argparse
import collections
import concurrent.futures
import filecmp
import functools
import json
import pathlib
import random
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from typing import Any

from tests.kit.checkout import ROOT
from tests.kit.waiting import eventually
from tools.lab.cluster import network
from tools.lab.cluster.lab import TRACKER_PORT, write_random
from tools.lab.cluster.scenario import Link
from tools.lab.cluster.testbed import Command, Failed, Testbed, executable, positive, run_lab
from tools.lab.cluster.trees import remove_tree

BUILD = ROOT / "build"
TRACKER, CI, USER = "tracker", "ci", "user"
GOSSIP_PORT, ZONES, COPIES = 7946, 3, 3
# A repair may take this much longer than the grace time and the transfer.
SLACK_S = 10
SMALL_MIB = 0.25
COMMANDS_AT_ONCE = 5
# Covers the agents' longest reconnect delay, and gossip's detection of dead members.
SETTLE_S = 90


def settles(condition: Callable[[], object]) -> bool:
    return bool(eventually(condition, SETTLE_S, pause=0.5))


class Cluster(Testbed):
    def __init__(self, options: argparse.Namespace, row: str) -> None:
        self.options, self.binary = options, options.binary
        replaces_hosts = row.startswith("replace")
        names = [f"host-{number + 1}" for number in range(options.hosts * (2 if replaces_hosts else 1))]
        self.hosts, self.spares = names[:options.hosts], names[options.hosts:]
        self.zones = {name: f"zone-{number % options.hosts % ZONES}" for number, name in enumerate(names)}
        self.grace_flags = [] if replaces_hosts else ["--replica-grace", options.grace]
        self.rate = options.mbit * 1e6 / 8
        links = {name: Link(self.rate, self.rate) for name in (TRACKER, CI, USER, *names)}
        super().__init__(network.Network(links), options.folder, options.keep_logs and options.keep_logs / row)
        self.key = self.folder / "cluster.key"

    @property
    def flags(self) -> list[object]:
        if self.options.gossip:
            return ["--join", ",".join(map(self.gossip_address, self.hosts[:16])), "--cluster-key", self.key]
        return ["--tracker", self.tracker_address, "--cluster-key", self.key]

    @property
    def tracker_address(self) -> str:
        return f"{self.network.address(TRACKER)}:{TRACKER_PORT}"

    @property
    def services(self) -> list[str]:
        return [*([] if self.options.gossip else [TRACKER]), *self.hosts]

    def gossip_address(self, host: str) -> str:
        return f"{self.network.address(host)}:{GOSSIP_PORT}"

    def start_all(self) -> None:
        self.output_of(Command(CI, [self.binary, "keygen", "-o", self.key]))
        for name in self.services:
            self.start_service(name)
            if name == TRACKER:
                self.wait_until(TRACKER, lambda: self.tracker_address in self.log_of(TRACKER))
        self.await_agents()

    def start_service(self, name: str) -> None:
        if name == TRACKER:
            self.start(TRACKER, TRACKER, self.binary, "tracker", "--listen", self.tracker_address, "--cluster-key", self.key,
                       variables={"XDG_STATE_HOME": str(self.folder / "tracker-disk")})
            return
        member = ["--gossip", self.gossip_address(name)] if self.options.gossip else []
        self.start(name, name, self.binary, "agent", "--store", self.store(name), "--socket", self.socket(name), *self.flags, *member,
                   "--zone", self.zones[name], "--replica-space", "10GiB", *self.grace_flags)

    def await_agents(self) -> None:
        expected = f"{len(self.hosts)} agents offer".encode()
        if not settles(lambda: expected in self.run_on(USER, self.binary, "replicas", "--no-agent", *self.flags).stdout):
            raise Failed(f"not all {len(self.hosts)} agents have reported to a planner: {self.log_of(self.hosts[0])[-800:]}")

    def store(self, host: str) -> pathlib.Path:
        return self.folder / f"store-{host}"

    def socket(self, host: str) -> pathlib.Path:
        return self.folder / f"{host}.sock"

    def seed(self, name: str, mib: float, copies: object) -> tuple[str, float]:
        """Returns the link, and the seconds until the command has exited."""
        write_random(self.folder / name, int(mib * 2**20))
        began = time.monotonic()
        words = [self.binary, "seed", self.folder / name, "--copies", copies, "--timeout", "5m", "--no-agent", *self.flags]
        link = self.output_of(Command(CI, words))
        return link.strip(), time.monotonic() - began

    def seed_small_contents(self) -> dict[str, str]:
        """Returns the links by name."""
        names = [f"small-{number}" for number in range(self.options.contents)]
        with concurrent.futures.ThreadPoolExecutor(COMMANDS_AT_ONCE) as pool:
            return dict(zip(names, pool.map(lambda name: self.seed(name, SMALL_MIB, COPIES)[0], names)))

    def replicas_on(self, host: str) -> list[str]:
        entries = map(json.loads, self.output_of(Command(host, [self.binary, "list", "--json", "--agent", self.socket(host)])).splitlines())
        return [entry["name"] for entry in entries if entry["replica"] and entry["state"] == "complete"]

    def holders(self, name: str) -> list[str]:
        return [host for host in self.hosts if name in self.replicas_on(host)]

    def requests(self) -> list[dict[str, Any]]:
        """Empty if no planner responds."""
        done = self.run_on(USER, self.binary, "replicas", "--json", "--no-agent", *self.flags)
        return [row for row in map(json.loads, done.stdout.splitlines()) if row["state"] != "withdrawn"] if done.returncode == 0 else []

    def check_fetch(self, link: str, name: str) -> None:
        copy = self.folder / f"fetched-{name}"
        self.output_of(Command(USER, [self.binary, "fetch", link, "-o", copy, "--no-agent", "--linger", 0, *self.flags]))
        if not filecmp.cmp(copy, self.folder / name, shallow=False):
            raise Failed(f"the fetched copy of {name} differs")
        copy.unlink()

    def count_intact(self, links: dict[str, str]) -> int:
        def is_intact(name: str) -> bool:
            try:
                self.check_fetch(links[name], name)
            except Failed as problem:
                print(problem, file=sys.stderr)
                return False
            return True

        with concurrent.futures.ThreadPoolExecutor(COMMANDS_AT_ONCE) as pool:
            return sum(pool.map(is_intact, links))

    def cut_power(self) -> None:
        for process in self.processes.values():  # all first, so that none reacts to the death of another
            process.kill()
        for name in list(self.processes):
            self.kill(name)

    def restore_power(self) -> list[str]:
        """Returns the order of the restarts."""
        order = random.sample(self.services, len(self.services))
        for name in order:
            self.start_service(name)
            time.sleep(random.uniform(0, 1))
        self.await_agents()
        return order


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


def replace_host(cluster: Cluster, old: str, drains: bool) -> float:
    """Returns the seconds until the old agent has exited."""
    began = time.monotonic()
    if drains:
        cluster.output_of(Command(old, [cluster.binary, "drain", "--timeout", "5m", "--agent", cluster.socket(old)]))
    agent = cluster.processes[old]
    agent.terminate()
    try:
        agent.wait(SETTLE_S)
    except subprocess.TimeoutExpired:
        raise Failed(f"{old} still runs {SETTLE_S} s after SIGTERM") from None
    seconds = time.monotonic() - began
    cluster.kill(old)
    remove_tree(cluster.store(old))
    cluster.hosts.remove(old)
    cluster.hosts.append(cluster.spares.pop(0))
    cluster.start_service(cluster.hosts[-1])
    return seconds


def run_replace(cluster: Cluster, drains: bool) -> bool:
    row = "replace-drain" if drains else "replace"
    links = cluster.seed_small_contents()
    times = []
    for old in list(cluster.hosts):
        times.append(replace_host(cluster, old, drains))
        time.sleep(max(0, cluster.options.interval - times[-1]))
    copies = collections.Counter(name for host in cluster.hosts for name in cluster.replicas_on(host))
    spread = collections.Counter(copies[name] for name in links)
    intact = cluster.count_intact(links)

    def count_on_course() -> int:
        return sum(each["wanted"] == COPIES and each["complete"] > 0 and each["state"] in ("ok", "pending") for each in cluster.requests())

    is_on_course = settles(lambda: count_on_course() == len(links))
    print(f"{row}: {len(times)} hosts replaced {cluster.options.interval:g} s apart; one took {statistics.median(times):.1f} s to stop "
          f"({min(times):.1f} to {max(times):.1f}); {intact} of {len(links)} contents fetched intact; {count_on_course()} have {COPIES} copies "
          f"or are pending; contents by copies at the end: {dict(sorted(spread.items()))}", flush=True)
    return intact == len(links) and is_on_course


def check_control_state(cluster: Cluster, expected: Sequence[str], name_link: str) -> None:
    """`expected` has the ids of all requests, sorted."""
    def ids() -> list[str]:
        return sorted(each["id"] for each in cluster.requests())

    def knows_name() -> bool:
        for kind in ("state", "cache"):  # the record must come from the cluster
            remove_tree(cluster.folder / f"{kind}-{USER}", ignore_errors=True)
        done = cluster.run_on(USER, cluster.binary, "releases", name_link, "--json", "--no-agent", "--cluster-key", cluster.key)
        return done.returncode == 0 and b'"content"' in done.stdout

    if not settles(lambda: ids() == expected):
        found = set(ids())
        raise Failed(f"{len(set(expected) - found)} of {len(expected)} requests are lost, and {len(found - set(expected))} withdrawn ones are back")
    if not settles(knows_name):
        raise Failed("the name is lost")


def run_power(cluster: Cluster) -> bool:
    links = cluster.seed_small_contents()
    publisher_key = cluster.folder / "publisher.key"
    cluster.output_of(Command(CI, [cluster.binary, "keygen", "--publisher", "-o", publisher_key]))
    write_random(cluster.folder / "release", int(SMALL_MIB * 2**20))
    words = [cluster.binary, "publish", "app", cluster.folder / "release", "--key", publisher_key, "--copies", COPIES, "--no-agent", *cluster.flags]
    links["release"] = cluster.output_of(Command(CI, words)).splitlines()[0]
    if not settles(lambda: len(cluster.requests()) == len(links)):
        raise Failed(f"the cluster does not list {len(links)} requests")
    expected = sorted(each["id"] for each in cluster.requests())

    # This holder misses the withdrawal, and returns last. It revives the request unless the cluster remembers the withdrawal.
    withdrawn, _ = cluster.seed("withdrawn", SMALL_MIB, COPIES)
    late = cluster.holders("withdrawn")[0]
    cluster.kill(late)
    cluster.hosts.remove(late)
    cluster.output_of(Command(CI, [cluster.binary, "replicate", withdrawn, "--copies", 0, "--no-agent", *cluster.flags]))

    cluster.cut_power()
    order = cluster.restore_power()
    print(f"power: restarted in the order {' '.join(order)}", flush=True)
    check_control_state(cluster, expected, links["release"])
    intact = cluster.count_intact(links)
    print(f"power: all {len(expected)} requests, the withdrawal and the name are kept; {intact} of {len(links)} contents fetched intact", flush=True)

    cluster.cut_power()
    for host in cluster.hosts:
        for path in cluster.store(host).iterdir():
            if not path.is_dir():
                path.unlink()
            elif not (cluster.options.gossip and path.name == "control"):
                remove_tree(path)
    order = cluster.restore_power()
    print(f"power: restarted with empty stores in the order {' '.join(order)}", flush=True)
    check_control_state(cluster, expected, links["release"])
    cluster.hosts.append(late)
    cluster.start_service(late)
    cluster.await_agents()
    if not settles(lambda: "withdrawn" not in cluster.replicas_on(late)):
        raise Failed(f"{late} missed a withdrawal, and still keeps the replica")
    check_control_state(cluster, expected, links["release"])
    print(f"power: all {len(expected)} requests, the withdrawal and the name are kept without the stores", flush=True)
    return intact == len(links)


ROWS: dict[str, Callable[[Cluster], bool]] = {
    "all": run_all,
    "kill": run_kill,
    "replace": functools.partial(run_replace, drains=False),
    "replace-drain": functools.partial(run_replace, drains=True),
    "power": run_power,
}


def run(options: argparse.Namespace) -> int:
    results = []
    for row in options.rows or ROWS:
        with Cluster(options, row) as cluster:
            cluster.start_all()
            results.append(ROWS[row](cluster))
    return int(not all(results))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="all of them by default")
    parser.add_argument("--binary", type=executable, default=str(BUILD / "release/bin/p2p"))
    parser.add_argument("--gossip", action="store_true", help="no tracker: the agents are members, so planners die too")
    parser.add_argument("--hosts", type=positive(int), default=12, help="default: %(default)s")
    parser.add_argument("--mib", type=positive(float), default=128, help="for `all`; `kill` takes a quarter (default: %(default)s)")
    parser.add_argument("--mbit", type=positive(float), default=100, help="of every link (default: %(default)s)")
    parser.add_argument("--grace", type=positive(float), default=5, metavar="SECONDS", help="not for the `replace` rows (default: %(default)s)")
    parser.add_argument("--contents", type=positive(int), default=50, help="for the `replace` rows and `power` (default: %(default)s)")
    parser.add_argument("--interval", type=positive(float), default=10, metavar="SECONDS", help="between replacements (default: %(default)s)")
    parser.add_argument("--rounds", type=positive(int), default=3, help="of `all`; the figure is their median (default: %(default)s)")
    parser.add_argument("--folder", default="/dev/shm", help="for the stores (default: %(default)s)")
    parser.add_argument("--keep-logs", type=pathlib.Path, metavar="FOLDER", help="gets a subfolder for each row")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"there is no row {', '.join(sorted(unknown))}")
    if options.hosts <= COPIES:
        parser.error(f"--hosts must be above {COPIES}")
    return run_lab("replicas", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
