#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Measures one transfer between two hosts on a fast link.

  flows      the link limits each TCP connection, as clouds do; beside aria2 with eight connections, and libtorrent
  shared     the same link without that limit, where one connection is right
  link       no limit: the cost of a GiB from a seeder, without agents, with them, and with --copy none
  url        the same from nginx; beside curl, which verifies nothing

CPU is that of both ends, without nginx. `busiest` is the share of the thread that took the most of it. `written` is in copies of
the content, and is 0 on tmpfs. `connections` includes those for announces.
Needs root. Exit code 1: a fetch failed or gave wrong bytes. 77: a row cannot run here.
"""

import argparse
import contextlib
import functools
import hashlib
import mmap
import os
import pathlib
import statistics
import sys
import time

from tests.kit.checkout import ROOT
from tools.lab.cluster import busy_libtorrent, network
from tools.lab.cluster.busy_http import serve_url
from tools.lab.cluster.busy_loads import Load
from tools.lab.cluster.busy_testbed import SEEDER, BusyTestbed, Failed, verify
from tools.lab.cluster.busy_workloads import Agents, Binaries
from tools.lab.cluster.comparison import Comparison, Figures, Trial
from tools.lab.cluster.network import machine_congestion
from tools.lab.cluster.testbed import Command, executable, positive, run_lab, touch_free_memory

LINK_COLUMNS = {"last_s": "time, s", "by_bound": "time/bound", "connections": "connections"}
COST_COLUMNS = {"s_per_gib": "s/GiB", "cpu_s_per_gib": "CPU s/GiB", "busiest": "busiest", "written": "written", "connections": "connections"}
ROUTES = {"flows": ("direct", "agents", "aria2", "libtorrent"), "shared": ("direct",), "link": ("direct", "agents", "copy-none"),
          "url": ("direct", "agents", "copy-none", "curl")}
FETCHER, SAMPLE_S, FLOW_CLASSES = "host-1", 0.02, 128


def shape(bed: BusyTestbed, row: str, flow_mbit: float) -> None:
    """Flows are told apart by seven bits of the fetcher's port."""
    if row == "shared":
        return
    for host in (SEEDER, FETCHER):
        network.run("tc", "-n", bed.network.namespace(host), "qdisc", "del", "dev", "eth0", "root")
        network.run("tc", "-n", bed.network.namespace(network.SWITCH), "qdisc", "del", "dev", bed.network.port(host), "root")
    rules = ["qdisc add dev eth0 root handle 1: htb", f"class add dev eth0 parent 1: classid 1:1 htb rate {bed.load.mbit}mbit burst 256k cburst 256k"]
    for number in range(FLOW_CLASSES):
        flow = f"1:{number + 2:x}"
        rules += [f"class add dev eth0 parent 1:1 classid {flow} htb rate 8kbit ceil {flow_mbit}mbit cburst 64k quantum 65536",
                  f"qdisc add dev eth0 parent {flow} bfifo limit 400k",
                  f"filter add dev eth0 parent 1: protocol ip prio 1 u32 match ip dport {2 * number} 0xfe flowid {flow}"]
    if row == "flows":
        network.run("tc", "-n", bed.network.namespace(SEEDER), "-batch", "-", text="\n".join(rules))


def thread_times(bed: BusyTestbed) -> dict[pathlib.Path, float]:
    times = {}
    for name, process in bed.processes.items():
        with contextlib.suppress(OSError, IndexError):  # a thread has just ended
            for path in pathlib.Path(f"/proc/{process.pid}/task").glob("*/schedstat") if name != "nginx" else ():
                times[path] = int(path.read_text().split()[0]) / 1e9
    return times


def written_bytes(bed: BusyTestbed) -> int:
    texts = [pathlib.Path(f"/proc/{process.pid}/io").read_text() for process in bed.processes.values()]
    return sum(int(text.split("\nwrite_bytes:")[1].split()[0]) for text in texts)


def measure(bed: BusyTestbed, command: Command) -> Figures:
    before, written, sockets = thread_times(bed), written_bytes(bed), [0]
    after = dict(before)
    began = time.monotonic()
    bed.start("fetch", command.host, *command.words, variables=command.variables)
    fetch = bed.processes["fetch"]
    while not os.waitid(os.P_PID, fetch.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
        if time.monotonic() - began > bed.load.timeout_s + 20 * bed.load.bound_s:
            raise Failed("the fetch timed out")
        after |= thread_times(bed)
        with contextlib.suppress(OSError):
            names, values = [line.split() for line in pathlib.Path(f"/proc/{fetch.pid}/net/snmp").read_text().splitlines() if line[:4] == "Tcp:"]
            sockets.append(int(values[names.index("CurrEstab")]))
        time.sleep(SAMPLE_S)
    wall_s, written, gib = time.monotonic() - began, written_bytes(bed) - written, bed.load.size / 2**30
    if fetch.wait() != 0:
        raise Failed(bed.log_of("fetch")[-800:])
    used = [seconds - before.get(path, 0) for path, seconds in after.items()]
    return {"last_s": wall_s, "by_bound": wall_s / bed.load.bound_s, "s_per_gib": wall_s / gib, "cpu_s_per_gib": sum(used) / gib,
            "busiest": max(used) / sum(used), "written": written / bed.load.size, "connections": statistics.median_high(sockets)}


def fetch_command(bed: BusyTestbed, row: str, route: str, binary: str, source: pathlib.Path, copy: pathlib.Path) -> Command:
    if route == "aria2":
        return Command(FETCHER, ["aria2c", "-x8", "-s8", "-k1M", "-d", copy.parent, "-o", copy.name, serve_url(bed, source)])
    if route == "curl":
        return Command(FETCHER, ["curl", "-fs", "-o", copy, serve_url(bed, source)])
    agents = Agents(bed, Binaries(binary, [binary])) if route != "direct" else None
    if row == "url":
        with source.open("rb") as data:
            what = [serve_url(bed, source), "--sha256", hashlib.file_digest(data, "sha256").hexdigest()]
    elif agents:
        what = [agents.seed(source).link]
    else:
        bed.start("seed", SEEDER, binary, "seed", source, "--no-agent", "--quiet")
        bed.wait_until("seed", lambda: "p2p://" in bed.log_of("seed"))
        what = [next(word for word in bed.log_of("seed").split() if word.startswith("p2p://"))]
    words = ["fetch", *what, "-o", copy, *["--copy", "none"] * (route == "copy-none")]
    return agents.command(FETCHER, *words) if agents else Command(FETCHER, [binary, *words, "--no-agent"])


def trial(options: argparse.Namespace, load: Load, row: str, route: str, binary: str, logs: pathlib.Path | None) -> Figures:
    with BusyTestbed(load, options.congestion, options.folder, logs) as bed:
        shape(bed, row, options.flow_mbit)
        if route == "libtorrent":
            return busy_libtorrent.run(bed)
        source, copy = bed.new_source(load.size), bed.folder / "copy"
        command = fetch_command(bed, row, route, binary, source, copy)
        os.sync()
        touch_free_memory(min(3 * load.size, os.sysconf("SC_AVPHYS_PAGES") * mmap.PAGESIZE // 2))
        figures = measure(bed, command)
        verify(copy, source)
        return figures


def run(options: argparse.Namespace) -> int:
    failed = False
    for row in options.rows or ROUTES:
        is_shaped = row in ("flows", "shared")
        load = Load(hosts=1, mib=options.mib or (128 if is_shaped else 1024), mbit=options.mbit, burst_kib=256)
        trials: dict[str, Trial] = {route: functools.partial(trial, options, load, row, route, options.binary) for route in ROUTES[row]}
        if options.beside:
            trials |= {f"other, {route}": functools.partial(trial, options, load, row, route, options.beside) for route in ROUTES[row][:2]}
        table = Comparison(LINK_COLUMNS if is_shaped else COST_COLUMNS, options.rounds, options.json, options.keep_logs)
        table.run(row, f"{load.mib:g} MiB" + (f", {load.mbit:g} Mbit/s" if is_shaped else ""), trials)
        failed |= bool(table.failed)
    return int(failed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW")
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--beside", type=executable, metavar="BINARY", help="another p2p to compare with")
    parser.add_argument("--rounds", type=positive(int), default=3, help="runs of each contender; the figures are medians (default: 3)")
    parser.add_argument("--mib", type=positive(float), help="default: 128 for flows and shared, else 1024")
    parser.add_argument("--mbit", type=positive(float), default=400, help="of the link (default: %(default)s)")
    parser.add_argument("--flow-mbit", type=positive(float), default=50, help="of each connection (default: %(default)s)")
    parser.add_argument("--threads", type=positive(int), help="of each p2p process")
    parser.add_argument("--congestion", metavar="NAME", default=machine_congestion())
    parser.add_argument("--folder", default="/dev/shm", help="for the source, the store and the copy (default: %(default)s)")
    parser.add_argument("--keep-logs", type=pathlib.Path, metavar="FOLDER")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROUTES):
        parser.error(f"unknown row: {', '.join(unknown)}")
    if options.threads:
        os.environ["P2P_THREADS"] = str(options.threads)
    return run_lab("fast", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
