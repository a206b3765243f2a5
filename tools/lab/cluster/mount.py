#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Measures `p2p mount s3:// --on-demand` through agents with a tracker ("this") beside `rclone mount --vfs-cache-mode full` ("other").
The server is MinIO as from a cloud: TLS, 30 ms, and 700 Mbit/s for each connection. Readers compare each file with its source.
CPU time is that of the mounts and their agents.

  shards   one host reads 8 objects of 128 MiB, one after another
  small    one host reads 10,000 objects of 100 KiB, one after another
  epochs   4 hosts with stores of a third of 96 objects each read a quarter, and then at once the next host's quarter
  footer   one host reads the last 64 KiB of an object of 512 MiB

Needs root, FUSE, and minio, s5cmd and rclone, which it installs from conda-forge if micromamba is there.
Exit code 1: a read failed, timed out or gave wrong bytes. 77: the lab cannot run here.
"""

import argparse
import dataclasses
import functools
import os
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable

from tools.lab.cluster.comparison import OTHER, THIS, Comparison, Figures, Trial
from tools.lab.cluster.s3 import BUILD, cpu_s, far, peak_mib, start_agents
from tools.lab.cluster.s3_testbed import BUCKET, MIB, SERVER, Load, S3Testbed, find_tools
from tools.lab.cluster.testbed import Command, executable, positive, run_lab, touch_free_memory

ROWS = {"shards": Load(objects=8, mib=1024), "small": Load(objects=10_000, mib=976.5625), "epochs": Load(objects=96, mib=384, hosts=4),
        "footer": Load(objects=1, mib=512)}
COLUMNS = {"last_s": "last, s", "copies": "copies read", "sent_mib": "sent, MiB", "requests": "requests", "cpu_s": "CPU, s", "peak_mib": "peak, MiB"}
FOOTER_BYTES = 64 * 1024
SETTLE_S = 5  # for a download that goes on after the read of a footer
TIMEOUT_S = 1800
READER = """
import sys
mounted, sources, offset, *names = sys.argv[1:]
for name in names:
    with open(f"{mounted}/{name}", "rb") as found, open(f"{sources}/{name}", "rb") as wanted:
        found.seek(int(offset)), wanted.seek(int(offset))
        while block := wanted.read(1 << 20):
            assert found.read(1 << 20) == block, name
"""


def mount_p2p(binary: str, bed: S3Testbed) -> None:
    for host, flags in start_agents(bed, binary, with_tracker=True).items():
        bed.start(f"mount-{host}", host, binary, "mount", f"s3://{BUCKET}/data/", bed.copy_on(host), "--on-demand", *flags)


def mount_rclone(bed: S3Testbed) -> None:
    """Without --use-server-modtime, rclone would send a second request for each object."""
    for host in bed.hosts:
        bed.copy_on(host).mkdir()
        bed.start(f"mount-{host}", host, bed.tools["rclone"], "mount", f":s3:{BUCKET}/data", bed.copy_on(host), "--read-only", "--use-server-modtime",
                  "--s3-provider=Minio", "--s3-env-auth", f"--s3-endpoint={bed.endpoint}", "--vfs-cache-mode=full", "--cache-dir", bed.store_on(host))


def read_epoch(bed: S3Testbed, epoch: int, readers: int, offset: int) -> float:
    commands, count = [], len(bed.hosts)
    for number, host in enumerate(bed.hosts):
        share = bed.names[(number + epoch) % count::count]
        commands += [Command(host, [sys.executable, "-S", "-c", READER, bed.copy_on(host), bed.sources, offset, *share[reader::readers]])
                     for reader in range(readers)]
    return max(bed.run_together(commands, TIMEOUT_S))


def measure(bed: S3Testbed, row: str, readers: int) -> Figures:
    for host in bed.hosts:
        bed.wait_until(f"mount-{host}", lambda: os.path.exists(bed.copy_on(host) / bed.names[0]))
    touch_free_memory(2 * bed.load.size)
    requests, before = bed.requests(), bed.network.counters()[SERVER][0]

    offset = max(0, bed.load.object_bytes - FOOTER_BYTES) if row == "footer" else 0
    last_s = sum(read_epoch(bed, epoch, readers, offset) for epoch in range(2 if row == "epochs" else 1))
    if row == "footer":
        time.sleep(SETTLE_S)

    sent = bed.network.counters()[SERVER][0] - before
    clients = [process.pid for name, process in bed.processes.items() if name.removeprefix("mount-") in bed.hosts]
    return {"last_s": last_s, "copies": sent / bed.load.size, "sent_mib": sent / MIB, "requests": bed.requests() - requests,
            "cpu_s": sum(map(cpu_s, clients)), "peak_mib": max(map(peak_mib, clients))}


def run_trial(bed: S3Testbed, row: str, readers: int, mount: Callable[[S3Testbed], None], _logs: pathlib.Path | None) -> Figures:
    with bed.trial():
        try:
            mount(bed)
            return measure(bed, row, readers)
        finally:
            for host in bed.hosts:
                subprocess.run(["umount", "--lazy", bed.copy_on(host)], capture_output=True)


def load_of(row: str, options: argparse.Namespace) -> Load:
    usual = ROWS[row]
    objects = options.objects if options.objects and usual.objects > 1 else usual.objects
    load = dataclasses.replace(usual, objects=objects, mib=options.mib or usual.mib * objects / usual.objects)
    share = options.store or (1 / 3 if row == "epochs" else 0)
    return far(load, ("--min-free=0", *[f"--max-size={int(load.size * share)}"] * bool(share)))


def run(options: argparse.Namespace) -> int:
    tools = find_tools(options.tools, {} if options.no_rclone else {"rclone": "rclone"})
    table = Comparison(COLUMNS, options.rounds, options.json, None)
    for row in options.rows or ROWS:
        load = load_of(row, options)
        with S3Testbed(load, tools, options.folder, options.keep_logs / row if options.keep_logs else None) as bed:
            bed.start_server()
            trials: dict[str, Trial] = {THIS: functools.partial(run_trial, bed, row, options.readers, functools.partial(mount_p2p, options.binary))}
            if not options.no_rclone:
                trials[OTHER] = functools.partial(run_trial, bed, row, options.readers, mount_rclone)
            table.run(row, str(load), trials)
    return int(table.failed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="all by default")
    parser.add_argument("--binary", type=executable, default=str(BUILD / "release/bin/p2p"))
    parser.add_argument("--tools", type=pathlib.Path, default=BUILD / "s3-tools", metavar="FOLDER", help="conda environment with the programs")
    parser.add_argument("--rounds", type=positive(int), default=3, help="runs of each contender; the figures are medians (default: 3)")
    parser.add_argument("--no-rclone", action="store_true", help="measure only p2p")
    parser.add_argument("--objects", type=positive(int), help="in the rows with several; they keep their size unless --mib is set")
    parser.add_argument("--mib", type=positive(float), help="of all objects together")
    parser.add_argument("--readers", type=positive(int), default=1, help="processes on each host (default: 1)")
    parser.add_argument("--store", type=positive(float), metavar="SHARE", help="the share of the objects that fits into an agent's store, like 0.5")
    parser.add_argument("--folder", default="/dev/shm", help="for objects and stores (default: %(default)s)")
    parser.add_argument("--keep-logs", type=pathlib.Path, metavar="FOLDER", help="keep the logs of each row in a subfolder")
    parser.add_argument("--json", action="store_true", help="one JSON line for each row and contender")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"there is no row {', '.join(sorted(unknown))}")
    return run_lab("mount", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
