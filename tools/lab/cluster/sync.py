#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Measures what the second version costs: `p2p fetch --update --delete` beside `s5cmd sync --delete`, against a MinIO server.

  agents     3 hosts with agents, 20 objects of 2 MiB
  alone      the same on one host without an agent
  many       one host without an agent, 100,000 objects of 1 KiB
  nightly    the memory of an agent over 30 syncs of 20,000 objects, each with one new object
  hub        a model of 20 files on a mock hub, through an agent, beside `hf download`
  readme     3 hosts fetch a prefix one after another, and its README changes in between
  log        a prefix with a log that is rewritten twice a second, over a link of 100 Mbit/s
  again      a host copies 1,000 objects of 1 KiB out of its store again
  urls       3 hosts each fetch the same 100 URLs of 64 KiB
  pinned     one host has 24 objects of 1 MiB pinned, and 4 fetch their shards by --only, in three jobs
  epochs     4 hosts fetch their shards of 40 objects of 1 MiB, which are then dealt anew
  staggered  4 hosts sync 24 objects of 1 MiB in turn, twice, and an object is added before each sync
  skipped    a copy of 12 objects of 2 MiB has skipped the store, one is replaced, and a new host syncs
  unshared   the time to fetch an object that none of 4 peers has
  histories  no figures: in random histories of a prefix, compares p2p with s5cmd, and on small disks with p2p without an agent

Needs root, nginx, and minio, s5cmd and hf, which it installs from conda-forge if micromamba is there.
Exit code 1: a fetch failed, or a copy differs. 77: the lab cannot run here.
"""

import argparse
import collections
import dataclasses
import os
import pathlib
import shutil
import statistics
import sys
import time
from collections.abc import Callable

from tests.kit.object_stores import Hub
from tools.lab.cluster import network
from tools.lab.cluster.origin_log import PORTS
from tools.lab.cluster.s3 import BUILD, start_agents
from tools.lab.cluster.s3_testbed import BUCKET, MIB, SERVER, TIMEOUT_S, Load, S3Testbed, find_tools, read_tree
from tools.lab.cluster.sync_histories import compare_histories
from tools.lab.cluster.sync_origin import ORDERS, measure_again, measure_log, measure_readme, measure_urls
from tools.lab.cluster.sync_sharing import measure_epochs, measure_pinned, measure_skipped, measure_staggered, measure_unshared
from tools.lab.cluster.testbed import Command, Failed, executable, positive, run_lab

NIGHTS, IDLE_S = 30, 3
ROWS = {"agents": Load(20, 40, hosts=3, uses_agents=True), "alone": Load(20, 40), "many": Load(100_000, 100_000 / 1024),
        "nightly": Load(20_000, 20_000 / 1024, uses_agents=True),
        "hub": Load(1, 1, uses_agents=True), "readme": Load(20, 40, hosts=3, uses_agents=True),
        "log": Load(20, 40, mbit=100, uses_agents=True), "again": Load(1000, 1000 / 1024, uses_agents=True),
        "pinned": Load(24, 24, hosts=5, uses_agents=True), "epochs": Load(40, 40, hosts=4, uses_agents=True),
        "staggered": Load(24, 24, hosts=4, uses_agents=True), "unshared": Load(12, 12, hosts=5, uses_agents=True),
        "skipped": Load(12, 24, hosts=2, uses_agents=True, flags=("--max-size", "12MiB")),
        "urls": Load(100, 100 / 16, hosts=3, uses_agents=True), "histories": Load(1, 1, hosts=2, uses_agents=True)}


def stored_bytes(bed: S3Testbed) -> int:
    files = (path.stat() for path in bed.store_on(bed.hosts[0]).rglob("*") if path.is_file())
    return sum({status.st_ino: status.st_size for status in files}.values())


def print_costs(rounds: int, changes: dict[str, Callable[[], object]], run: dict[str, Callable[[], list[float]]], headings: str) -> None:
    results = collections.defaultdict(list)
    for each in run.values():
        each()  # the first copy
    for number in range(rounds):
        for change, apply in changes.items():
            apply()
            for name in list(run)[::-1 if number % 2 else 1]:
                results[change, name].append(run[name]())
    print(f"  {'':22} {headings}")
    for (change, name), runs in results.items():
        print(f"  {change:16}{name:6}", *(f"{statistics.median(column):13.2f}" for column in zip(*runs)), flush=True)


def start_updates(bed: S3Testbed, binary: str) -> dict[str, list[object]]:
    """Returns each host's command, without the URL."""
    flags = start_agents(bed, binary) if bed.load.uses_agents else {}
    return {host: [binary, "fetch", "-o", bed.copy_on(host), "--update", "--delete", *flags.get(host, ["--no-agent"])] for host in bed.hosts}


def measure_nightly(bed: S3Testbed, options: argparse.Namespace) -> None:
    host, prefix = bed.hosts[0], f"s3://{BUCKET}/data/"
    command = Command(host, [*start_updates(bed, options.binary)[host], prefix])
    expected = read_tree(bed.sources)
    for night in range(1, NIGHTS + 1):
        added = {f"night-{night}": os.urandom(1000)}
        bed.change_objects(prefix, added)
        expected |= added
        seconds = bed.run_together([command], TIMEOUT_S)[0]
        if night in (1, 2, NIGHTS // 2, NIGHTS):
            time.sleep(IDLE_S)
            print(f"  sync {night:2}: {seconds:5.1f} s; then the agent has {bed.memory_mib(host, 'VmRSS'):.0f} MiB, "
                  f"after a peak of {bed.memory_mib(host, 'VmHWM'):.0f} MiB", flush=True)
    if read_tree(bed.copy_on(host)) != expected:
        raise Failed("the copy differs from the objects")


def measure_prefix(bed: S3Testbed, options: argparse.Namespace) -> None:
    fetch = start_updates(bed, options.binary)
    prefix, size = f"s3://{BUCKET}/data/", bed.load.object_bytes
    for host in bed.hosts:  # s5cmd would take minutes for the first copy of many objects
        shutil.copytree(bed.sources, bed.work / f"other-{host}", copy_function=shutil.copyfile)

    def cost(commands: list[Command]) -> list[float]:
        before, stored = bed.network.counters(), stored_bytes(bed)
        seconds = max(bed.run_together(commands, TIMEOUT_S))
        after = bed.network.counters()
        return [seconds, (after[SERVER][0] - before[SERVER][0]) / MIB, max(after[host][1] - before[host][1] for host in bed.hosts) / MIB,
                (stored_bytes(bed) - stored) / MIB]

    print_costs(options.rounds, {"no change": lambda: None, "one changed": lambda: bed.change_objects(prefix, {bed.names[0]: os.urandom(size - 7)}),
                                 "one added": lambda: bed.change_objects(prefix, {"new": os.urandom(size)}),
                                 "one deleted": lambda: bed.change_objects(prefix, {"new": None})},
                {"p2p": lambda: cost([Command(host, [*fetch[host], prefix]) for host in bed.hosts]),
                 "s5cmd": lambda: cost([bed.s5cmd_sync(host, prefix) for host in bed.hosts])},
                "      seconds   origin, MiB received, MiB   stored, MiB")
    if any(read_tree(bed.copy_on(host)) != read_tree(bed.work / f"other-{host}") for host in bed.hosts):
        raise Failed("the copies of p2p and s5cmd differ")


def measure_hub(bed: S3Testbed, options: argparse.Namespace) -> None:
    host, fetch = bed.hosts[0], start_updates(bed, options.binary)
    with network.inside(bed.network.namespace(host)):
        hub = Hub({f"shard-{number}.bin": os.urandom(2 * MIB) for number in range(20)})
    hub.storage.url = hub.storage.url.replace("127.0.0.1", "localhost")  # hf tells a CDN from the hub by its host name

    def cost(*words: object) -> list[float]:
        sent, stored = hub.sent + hub.storage.sent, stored_bytes(bed)
        seconds = bed.run_together([Command(host, words, {"HF_ENDPOINT": hub.url, "HF_HUB_DISABLE_TELEMETRY": "1"})], TIMEOUT_S)[0]
        return [seconds, (hub.sent + hub.storage.sent - sent) / MIB, (stored_bytes(bed) - stored) / MIB]

    print_costs(options.rounds, {"README changed": lambda: hub.push({**hub.files, "README.md": os.urandom(1000)}),
                                 "one changed": lambda: hub.push({**hub.files, "shard-3.bin": os.urandom(2 * MIB)})},
                {"p2p": lambda: cost(*fetch[host], "hf://org/model"), "hf": lambda: cost(bed.tools["hf"], "download", "org/model")},
                "      seconds   origin, MiB   stored, MiB")
    hub.close()
    if read_tree(bed.copy_on(host)) != hub.files:
        raise Failed("the copy differs from the model")


def run(options: argparse.Namespace) -> int:
    for row in options.rows or ROWS:
        tools = find_tools(options.tools, {"hf": "huggingface_hub"} if row == "hub" else {})
        print(row, flush=True)
        load = ROWS[row]
        if row == "urls":
            load = dataclasses.replace(load, hosts=options.hosts or load.hosts, mib=load.objects * options.kib / 1024 if options.kib else load.mib)
        with S3Testbed(load, tools, options.folder, options.keep_logs / row if options.keep_logs else None) as bed:
            bed.start_server()
            if row == "urls":  # starts new agents for each figure
                measure_urls(bed, options)
                continue
            with bed.trial():
                {"hub": measure_hub, "readme": measure_readme, "log": measure_log, "again": measure_again,
                 "pinned": measure_pinned, "epochs": measure_epochs, "staggered": measure_staggered,
                 "skipped": measure_skipped, "unshared": measure_unshared,
                 "nightly": measure_nightly, "histories": compare_histories}.get(row, measure_prefix)(bed, options)
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="all by default")
    parser.add_argument("--binary", type=executable, default=str(BUILD / "release/bin/p2p"))
    parser.add_argument("--tools", type=pathlib.Path, default=BUILD / "s3-tools", metavar="FOLDER", help="conda environment with the other programs")
    parser.add_argument("--rounds", type=positive(int), default=3, help="of each change; the figures are medians (default: 3)")
    parser.add_argument("--histories", type=positive(int), default=500, help="(default: 500)")
    parser.add_argument("--seed", type=int, default=1, help="of the first history (default: 1)")
    parser.add_argument("--hosts", type=positive(int), help="in the urls row")
    parser.add_argument("--kib", type=positive(int), help="of each file in the urls row")
    parser.add_argument("--server", action="append", choices=PORTS, help="in the urls row; may be repeated (default: all)")
    parser.add_argument("--order", action="append", choices=ORDERS, help="in the urls row; may be repeated (default: all)")
    parser.add_argument("--keep-logs", type=pathlib.Path, metavar="FOLDER", help="keep the logs of each row in a subfolder")
    parser.add_argument("--folder", default="/dev/shm", help="for objects, stores and copies (default: %(default)s)")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"there is no row {', '.join(sorted(unknown))}")
    return run_lab("sync", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
