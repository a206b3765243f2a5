#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Measures `p2p fetch s3://` ("this") beside s5cmd with its defaults ("other"), against a MinIO server, which checks signatures.
CPU time is that of the clients and their agents.

  one          one host without limits, one object of 1 GiB; also through an agent with --copy none
  shards       the same with 16 objects of 64 MiB
  many         the same with 4,000 objects of 64 KiB
  far-one, far-shards, far-many
               those three as from a cloud: TLS with the system's CA bundle, 30 ms, and 700 Mbit/s for each connection
  far-crc      far-one, but the AWS CLI has uploaded the object, so it has a CRC that p2p verifies
  requests     3 hosts with agents, 500 objects of 16 KiB, also as from a cloud
  uniform      the same with --uniform-access
  capped       one host, 1 GiB, 700 Mbit/s for each connection, which is about what S3 gives
  capped-slow  the same at 160 Mbit/s, where a small machine's CPU is not the limit
  small        one host, a prefix of 5,000 objects of 16 KiB
  cluster      8 hosts with agents, a prefix of 20 shards; every link has 100 Mbit/s, the server's too
  memory       an agent with 32 ranges in flight

Needs root, and the programs minio, s5cmd, and aws for far-crc, which it installs from conda-forge if micromamba is there.
Exit code 1: a fetch failed, timed out or gave wrong bytes. 77: the lab cannot run here.
"""

import argparse
import dataclasses
import functools
import os
import pathlib
import sys

from tests.kit.checkout import ROOT
from tools.lab.cluster.comparison import OTHER, THIS, Comparison, Figures, Trial
from tools.lab.cluster.lab import TRACKER_PORT
from tools.lab.cluster.s3_testbed import BUCKET, TRACKER, Load, S3Testbed, find_tools
from tools.lab.cluster.testbed import Command, executable, positive, run_lab

BUILD = ROOT / "build"
UNLIMITED = {"one": Load(objects=1, mib=1024), "shards": Load(objects=16, mib=1024), "many": Load(objects=4000, mib=250)}


def far(load: Load, flags: tuple[str, ...] = ()) -> Load:
    return dataclasses.replace(load, connection_mbit=700, delay_ms=30, has_tls=True, flags=load.flags + flags)


FEW_HOSTS = Load(objects=500, mib=7.8125, hosts=3, uses_agents=True)
ROWS: dict[str, Load] = {
    **UNLIMITED,
    **{f"far-{row}": far(load) for row, load in UNLIMITED.items()},
    "far-crc": dataclasses.replace(far(UNLIMITED["one"]), has_crc=True),
    "requests": far(FEW_HOSTS),
    "uniform": far(FEW_HOSTS, flags=("--uniform-access", f"s3://{BUCKET}/")),
    "capped": Load(objects=1, mib=1024, connection_mbit=700),
    "capped-slow": Load(objects=1, mib=1024, connection_mbit=160),
    "small": Load(objects=5000, mib=78.125),
    "cluster": Load(objects=20, mib=160, hosts=8, mbit=100, uses_agents=True),
    "memory": Load(objects=1, mib=1024, connection_mbit=40, uses_agents=True, flags=("--origin-connections", "32")),
}
COLUMNS = {"last_s": "last, s", "last_by_bound": "last/bound", "copies": "copies read", "requests": "requests", "connections": "connections",
           "cpu_s": "CPU, s", "agent_mib": "agent, MiB", "cpu_idle": "CPU idle"}


def start_agents(bed: S3Testbed, binary: str, with_tracker: bool = False) -> dict[str, list[object]]:
    """Returns the flags by which each host's command reaches its agent."""
    flags: list[object] = []
    if with_tracker or len(bed.hosts) > 1:
        key, address = bed.work / "cluster.key", f"{bed.network.address(TRACKER)}:{TRACKER_PORT}"
        bed.output_of(Command(TRACKER, [binary, "keygen", "-o", key]))
        (bed.folder / f"{TRACKER}.log").unlink(missing_ok=True)
        bed.start(TRACKER, TRACKER, binary, "tracker", "--listen", address, "--cluster-key", key)
        bed.wait_until(TRACKER, lambda: address in bed.log_of(TRACKER))
        flags = ["--tracker", address, "--cluster-key", key]
    sockets = {host: bed.work / f"{host}.sock" for host in bed.hosts}
    for host, socket in sockets.items():
        bed.start(host, host, binary, "agent", "--store", bed.store_on(host), "--socket", socket, *flags, *bed.load.flags)
    for host, socket in sockets.items():
        bed.wait_until(host, lambda: bed.run_on(host, binary, "status", "--agent", socket).returncode == 0)
    return {host: ["--agent", socket] for host, socket in sockets.items()}


def peak_mib(pid: int) -> float:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


def cpu_s(pid: int) -> float:
    return sum(map(int, pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")


def run_p2p(bed: S3Testbed, binary: str, _logs: pathlib.Path | None, is_only_copy: bool = False) -> Figures:
    url = f"s3://{BUCKET}/data/{bed.names[0] if len(bed.names) == 1 else ''}"
    uses_agents, copy = bed.load.uses_agents or is_only_copy, ["--copy", "none"] if is_only_copy else []
    with bed.trial():
        alone: list[object] = ["--no-agent", *bed.load.flags]
        flags = start_agents(bed, binary) if uses_agents else dict.fromkeys(bed.hosts, alone)
        figures = bed.measure([Command(host, [binary, "fetch", url, "-o", bed.copy_on(host), "--quiet", *flags[host], *copy]) for host in bed.hosts])
        if uses_agents:
            figures["agent_mib"] = max(peak_mib(bed.processes[host].pid) for host in bed.hosts)
            figures["cpu_s"] += sum(cpu_s(bed.processes[host].pid) for host in bed.hosts)
        return figures


def run_s5cmd(bed: S3Testbed, flags: list[str], _logs: pathlib.Path | None) -> Figures:
    name, end = (bed.names[0], "") if len(bed.names) == 1 else ("*", "/")
    with bed.trial():
        return bed.measure([Command(host, [bed.tools["s5cmd"], "--log", "error", "cp", *flags, f"s3://{BUCKET}/data/{name}",
                                           f"{bed.copy_on(host)}{end}"]) for host in bed.hosts])


def load_of(row: str, options: argparse.Namespace) -> Load:
    load = ROWS[row]
    return dataclasses.replace(load, mib=options.mib or load.mib, objects=options.objects if options.objects and load.objects > 1 else load.objects,
                               hosts=options.hosts if options.hosts and load.hosts > 1 else load.hosts)


def run(options: argparse.Namespace) -> int:
    rows = options.rows or list(ROWS)
    tools = find_tools(options.tools, {"aws": "awscli"} if any(ROWS[row].has_crc for row in rows) else {})
    table = Comparison(COLUMNS, options.rounds, options.json, None)
    for row in rows:
        load = load_of(row, options)
        with S3Testbed(load, tools, options.folder, options.keep_logs / row if options.keep_logs else None) as bed:
            bed.start_server()
            trials: dict[str, Trial] = {THIS: functools.partial(run_p2p, bed, options.binary)}
            if row in UNLIMITED or row.startswith("far-"):
                trials["this, agent"] = functools.partial(run_p2p, bed, options.binary, is_only_copy=True)
            if options.beside and row != "uniform":
                trials["earlier"] = functools.partial(run_p2p, bed, options.beside)
            if row != "memory" and not options.no_s5cmd:
                trials[OTHER] = functools.partial(run_s5cmd, bed, [])
            if row.startswith("capped") and not options.no_s5cmd:
                trials["s5cmd -c 32 -p 16"] = functools.partial(run_s5cmd, bed, ["-c", "32", "-p", "16"])
            table.run(row, str(load), trials)
    return int(table.failed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="all by default")
    parser.add_argument("--binary", type=executable, default=str(BUILD / "release/bin/p2p"))
    parser.add_argument("--beside", type=executable, metavar="BINARY", help="an earlier p2p to compare with")
    parser.add_argument("--tools", type=pathlib.Path, default=BUILD / "s3-tools", metavar="FOLDER", help="conda environment with minio and s5cmd")
    parser.add_argument("--rounds", type=positive(int), default=3, help="runs of each contender; the figures are medians (default: 3)")
    parser.add_argument("--no-s5cmd", action="store_true", help="measure only p2p; s5cmd takes five minutes in the cluster row")
    parser.add_argument("--mib", type=positive(float), help="total that each host fetches")
    parser.add_argument("--objects", type=positive(int), help="in the rows with a prefix")
    parser.add_argument("--hosts", type=positive(int), help="in the rows with several")
    parser.add_argument("--folder", default="/dev/shm", help="for objects, stores and copies (default: %(default)s)")
    parser.add_argument("--keep-logs", type=pathlib.Path, metavar="FOLDER", help="keep the logs of each row in a subfolder")
    parser.add_argument("--json", action="store_true", help="one JSON line for each row and contender")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"there is no row {', '.join(sorted(unknown))}")
    if not pathlib.Path(options.folder).is_dir():
        parser.error(f"{options.folder} is not a folder")
    return run_lab("s3", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
