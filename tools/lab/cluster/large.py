#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Runs agents at their limits, and prints what that costs.

  contents   one agent seeds 20,000 small contents, and another fetches them all, lists them and restarts
  sparse     a sparse file of 200 GiB, with 1 MiB of data in each GiB
  origin     four hosts fetch 1.25 GiB from a web server that limits the rate of each connection
  planner    what 300 idle agents with replica space cost their tracker

Needs root, and nginx for `origin`. Exit code 1: a fetch failed or gave wrong bytes. 77: the lab cannot run here.
"""

import argparse
import collections
import json
import os
import pathlib
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from tests.kit.checkout import ROOT
from tools.lab.cluster.busy_http import serve_url
from tools.lab.cluster.busy_loads import Load
from tools.lab.cluster.busy_testbed import SEEDER, TRACKER, BusyTestbed, Failed, verify
from tools.lab.cluster.busy_workloads import TRACKER_PORT, Agents, Binaries
from tools.lab.cluster.fast import FETCHER
from tools.lab.cluster.testbed import executable, positive, run_lab

MIB, GIB = 2**20, 2**30


def usage(bed: BusyTestbed, name: str) -> str:
    process = pathlib.Path(f"/proc/{bed.processes[name].pid}")
    peak_kib = int((process / "status").read_text().split("VmHWM:")[1].split()[0])
    ticks = sum(map(int, (process / "stat").read_text().split()[13:15]))
    return f"{name}: {peak_kib // 1024} MiB at most, {len(os.listdir(process / 'fd'))} descriptors, {ticks / 100:.1f} s of CPU"


def call(bed: BusyTestbed, host: str, **request: object) -> dict[str, str]:
    """Speaks to the socket, since 40,000 commands would take most of the time."""
    with socket.socket(socket.AF_UNIX) as agent:
        agent.settimeout(120)
        agent.connect(f"{bed.folder}/{host}.sock")
        agent.sendall(json.dumps(request).encode() + b"\n")
        last: dict[str, str] = next(event for event in map(json.loads, agent.makefile()) if event.get("event") not in ("progress", "waiting", "open"))
    if last.get("event") not in ("done", "ready"):
        raise Failed(str(last))
    return last


def contents(bed: BusyTestbed, agents: Agents, options: argparse.Namespace) -> None:
    def move(number: int) -> None:
        source = bed.sources / str(number)
        source.write_bytes(os.urandom(1000))
        link = call(bed, SEEDER, op="seed", tell_refused=True, path=str(source))["link"]
        if pathlib.Path(call(bed, FETCHER, op="fetch", tell_open=True, link=link)["data"]).read_bytes() != source.read_bytes():
            raise Failed(f"wrong bytes for content {number}")

    def serves_all() -> bool:
        listed = bed.run_on(FETCHER, options.binary, "list", "--json", "--agent", f"{bed.folder}/{FETCHER}.sock")
        return bool(listed.stdout.count(b'"serving"') == options.contents)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(move, range(options.contents)))
    print(usage(bed, FETCHER), flush=True)
    agent = bed.processes.pop(FETCHER)
    words = pathlib.Path(f"/proc/{agent.pid}/cmdline").read_text().split("\0")[:-1]
    agent.kill()
    agent.wait()
    began = time.monotonic()
    bed.start(FETCHER, FETCHER, *words)
    bed.wait_until(FETCHER, serves_all, 120)
    print(f"all are listed and served {time.monotonic() - began:.1f} s after a restart")


def sparse(bed: BusyTestbed, agents: Agents, options: argparse.Namespace) -> None:
    source, copy = bed.sources / "sparse", bed.folder / "copy"
    ends = range(GIB, options.gib * GIB + 1, GIB)
    with source.open("wb") as file:
        for end in ends:
            os.pwrite(file.fileno(), os.urandom(MIB), end - MIB)
    bed.run_together([agents.command(FETCHER, "fetch", agents.seed(source).link, "-o", copy)], 600)
    with source.open("rb") as one, copy.open("rb") as other:
        if any(os.pread(one.fileno(), 3 * MIB, end - 2 * MIB) != os.pread(other.fileno(), 3 * MIB, end - 2 * MIB) for end in ends):
            raise Failed("the copy differs")


def origin(bed: BusyTestbed, agents: Agents, options: argparse.Namespace) -> None:
    source, log = bed.new_source(5 * GIB // 4), bed.folder / "access.log"
    url = serve_url(bed, source, f"log_format sent '$remote_addr $body_bytes_sent'; access_log {log} sent; limit_rate 1m;")
    bed.run_together([agents.command(host, "fetch", url, "-o", bed.folder / f"copy-{host}", "--copy", "link") for host in bed.hosts], 600)
    for host in bed.hosts:
        verify(bed.folder / f"copy-{host}", source)
    copies: dict[str, float] = collections.defaultdict(float)
    for address, sent in map(str.split, log.read_text().splitlines()):
        copies[address] += int(sent) / source.stat().st_size
    print(f"the server sent {sum(copies.values()):.2f} copies:", ", ".join(f"{share:.2f}" for share in copies.values()))


def planner(bed: BusyTestbed, agents: Agents, options: argparse.Namespace) -> None:
    tracker = pathlib.Path(f"/proc/{bed.processes[TRACKER].pid}")

    def kib() -> int:
        return int((tracker / "status").read_text().split("RssAnon:")[1].split()[0])

    def cpu_ns() -> int:
        return int((tracker / "schedstat").read_text().split()[0])

    kib_before = kib()
    for number in range(options.agents):
        own = bed.folder / f"idle-{number}"
        bed.start(own.name, FETCHER, options.binary, "agent", "--store", own, "--socket", f"{own}.sock", "--listen", ":0", "--replica-space", "1MiB",
                  "--tracker", f"{bed.network.address(TRACKER)}:{TRACKER_PORT}", "--cluster-key", bed.folder / "cluster.key")
        time.sleep(0.1)  # the tracker limits the handshakes of one address
    bed.wait_until(TRACKER, lambda: bed.output_of(agents.command(SEEDER, "hosts", "--json")).count('"up"') == options.agents + 2, 120)
    ns_before = cpu_ns()
    time.sleep(60)
    print(f"each agent costs the tracker {(kib() - kib_before) / options.agents:.1f} KiB, "
          f"and {(cpu_ns() - ns_before) / 1e6 / options.agents:.2f} ms of CPU a minute")


ROWS = {"contents": contents, "sparse": sparse, "origin": origin, "planner": planner}


def run(options: argparse.Namespace) -> int:
    for row in options.rows or ROWS:
        with BusyTestbed(Load(hosts=4 if row == "origin" else 1, mib=1, mbit=10_000, burst_kib=4096), "cubic", options.folder, None) as bed:
            began = time.monotonic()
            ROWS[row](bed, Agents(bed, Binaries(options.binary, [options.binary])), options)
            print(f"{row}: {time.monotonic() - began:.1f} s; {usage(bed, SEEDER)}; {usage(bed, FETCHER)}", flush=True)
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW")
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--contents", type=positive(int), default=20_000)
    parser.add_argument("--agents", type=positive(int), default=300)
    parser.add_argument("--gib", type=positive(int), default=200, help="of the sparse file")
    parser.add_argument("--folder", default="/dev/shm", help="for sources, stores and copies (default: %(default)s)")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"unknown row: {', '.join(unknown)}")
    return run_lab("large", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
