"""The rows of the sync lab that count the origin's requests and bytes."""

import argparse
import concurrent.futures
import itertools
import os
import threading
import time
import urllib.parse

from tools.lab.cluster.origin_log import PORTS, OriginLog, Traffic
from tools.lab.cluster.s3 import start_agents
from tools.lab.cluster.s3_testbed import BUCKET, SERVER, TIMEOUT_S, S3Testbed, read_tree
from tools.lab.cluster.testbed import Command, Failed
from tools.lab.cluster.trees import remove_tree

PREFIX = f"s3://{BUCKET}/data/"
# Whether the hosts start together, and how many URLs each fetches at once.
ORDERS = {"in turn": (False, 1), "together": (True, 1), "together, 8": (True, 8), "together, 100": (True, 100)}
LOG_PERIOD_S = 0.5
MAX_LOG_COMMANDS = 4


def details(traffic: Traffic, size: int) -> str:
    return "; ".join(f"{count} x {kind}: {traffic.body_bytes[kind] / size:.2f}" for kind, count in sorted(traffic.requests.items()))


def measure_urls(bed: S3Testbed, options: argparse.Namespace) -> None:
    origin = OriginLog(bed)
    print(f"  {'server':10} {'order':14} seconds  copies  with headers  requests, and their copies")
    for server, order in itertools.product(options.server or PORTS, options.order or ORDERS):
        is_together, at_once = ORDERS[order]
        with bed.trial():
            flags, urls = start_agents(bed, options.binary), bed.work / "urls"
            urls.write_text("".join(f"{origin.folder_url(server)}{name if server == 's3' else urllib.parse.quote(name)}\n" for name in bed.names))
            commands = [Command(host, ["xargs", "-a", urls, "-d", "\n", "-n", 1, "-P", at_once, options.binary, "fetch", "--quiet", *flags[host],
                                       "-o", f"{bed.copy_on(host)}/"], origin.variables) for host in bed.hosts]
            for host in bed.hosts:
                bed.copy_on(host).mkdir()
            before = bed.network.counters()[SERVER][0]
            seconds = sum(max(bed.run_together(group, TIMEOUT_S)) for group in ([commands] if is_together else [[each] for each in commands]))
            sent = bed.network.counters()[SERVER][0] - before
            if any(read_tree(bed.copy_on(host)) != read_tree(bed.sources) for host in bed.hosts):
                raise Failed("a copy differs from the files")
        traffic, size = origin.take(), bed.load.size
        print(f"  {server:10} {order:14} {seconds:7.1f} {traffic.body_bytes.total() / size:7.2f} {sent / size:13.2f}  {details(traffic, size)}",
              flush=True)


def measure_readme(bed: S3Testbed, options: argparse.Namespace) -> None:
    origin, flags, copies = OriginLog(bed), start_agents(bed, options.binary), 0.0
    for host in bed.hosts:
        readme = {"README.md": os.urandom(1000)}
        bed.change_objects(PREFIX, readme)
        command = Command(host, [options.binary, "fetch", PREFIX, "-o", bed.copy_on(host), *flags[host]], origin.variables)
        seconds = bed.run_together([command], TIMEOUT_S)[0]
        if read_tree(bed.copy_on(host)) != read_tree(bed.sources) | readme:
            raise Failed(f"the copy on {host} differs from the objects")
        copies += origin.take().body_bytes.total() / bed.load.size
        print(f"  {host}: {seconds:.1f} s; the origin has sent {copies:.2f} copies so far", flush=True)


def measure_log(bed: S3Testbed, options: argparse.Namespace) -> None:
    host, origin = bed.hosts[0], OriginLog(bed)
    ways: dict[str, list[object]] = {"agent": start_agents(bed, options.binary)[host], "no agent": ["--no-agent"]}
    versions: list[bytes] = []
    done = threading.Event()

    def write_log() -> None:
        versions.append(os.urandom(1000 + len(versions)))
        bed.change_objects(PREFIX, {"tb/events": versions[-1]})

    def keep_writing() -> None:
        due = time.monotonic()
        while not done.wait((due := due + LOG_PERIOD_S) - time.monotonic()):
            write_log()

    def sync(way: str) -> None:
        """Repeats a command that fails, as a job would."""
        began, codes = time.monotonic(), list[int]()
        while len(codes) < MAX_LOG_COMMANDS and 0 not in codes:
            codes.append(bed.run_on(host, "timeout", TIMEOUT_S, options.binary, "fetch", PREFIX, "-o", bed.copy_on(host), "--update", *ways[way],
                                    variables=origin.variables).returncode)
        print(f"  {way:8} {'ends' if 0 in codes else 'does not end'}: exit codes {codes} in {time.monotonic() - began:.1f} s, "
              f"{origin.take().body_bytes.total() / bed.load.size:.2f} copies", flush=True)
        found = read_tree(bed.copy_on(host))
        if 0 in codes and (found.pop("tb/events", None) not in versions or found != read_tree(bed.sources)):
            raise Failed("a file is no version of its object")
        remove_tree(bed.copy_on(host), ignore_errors=True)

    write_log()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(keep_writing)
        try:
            for way in ways:
                sync(way)
        finally:
            done.set()
        writer.result()


def measure_again(bed: S3Testbed, options: argparse.Namespace) -> None:
    host, origin, flags = bed.hosts[0], OriginLog(bed), start_agents(bed, options.binary)
    for label in ("first", "again"):
        command = Command(host, [options.binary, "fetch", PREFIX, "-o", bed.copy_on(host), *flags[host]], origin.variables)
        seconds = bed.run_together([command], TIMEOUT_S)[0]
        if read_tree(bed.copy_on(host)) != read_tree(bed.sources):
            raise Failed("the copy differs from the objects")
        remove_tree(bed.copy_on(host))
        traffic = origin.take()
        print(f"  {label}: {seconds:.1f} s, {traffic.requests.total()} requests ({details(traffic, bed.load.size)})", flush=True)
