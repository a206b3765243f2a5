"""The rows of the sync lab in which hosts with different listings share objects."""

import argparse
import os
import random
import signal
import statistics
import time
from collections.abc import Mapping, Sequence

from tools.lab.cluster.origin_log import OriginLog
from tools.lab.cluster.s3 import start_agents
from tools.lab.cluster.s3_testbed import MIB, TIMEOUT_S, S3Testbed, read_tree
from tools.lab.cluster.sync_origin import PREFIX
from tools.lab.cluster.testbed import Command, Failed
from tools.lab.cluster.trees import remove_tree

MOST_SHARE, JOBS = 0.05, 3
# An agent takes a moment to notice that its only copy has changed.
NOTICE_S = 4


class Cluster:
    def __init__(self, bed: S3Testbed, binary: str) -> None:
        self.bed, self.binary, self.objects = bed, binary, read_tree(bed.sources)
        self.origin, self.flags = OriginLog(bed), start_agents(bed, binary)

    def command(self, host: str, *flags: object) -> Command:
        return Command(host, [self.binary, "fetch", PREFIX, *flags, *self.flags[host]], self.origin.variables)

    def put(self, name: str) -> None:
        self.objects[name] = os.urandom(self.bed.load.object_bytes)
        self.bed.change_objects(PREFIX, {name: self.objects[name]})

    def sync(self, host: str) -> None:
        self.bed.output_of(self.command(host, "-o", self.bed.copy_on(host), "--update", "--delete"))
        self.verify(host, list(self.objects))

    def deal(self, hands: Mapping[str, Sequence[str]]) -> float:
        """Each host fetches its objects, all at once. Returns the seconds."""
        commands = [self.command(host, "-o", self.bed.copy_on(host), *(f"--only=/{name}" for name in names)) for host, names in hands.items()]
        seconds = max(self.bed.run_together(commands, TIMEOUT_S))
        for host, names in hands.items():
            self.verify(host, names)
            remove_tree(self.bed.copy_on(host))
        return seconds

    def verify(self, host: str, names: Sequence[str]) -> None:
        if read_tree(self.bed.copy_on(host)) != {name: self.objects[name] for name in names}:
            raise Failed(f"the copy on {host} differs from the objects")

    def report(self, most_bytes: float) -> None:
        """Prints what the bucket has sent since the last take()."""
        sent = self.origin.take().body_bytes.total()
        print(f"  the bucket has sent {sent / MIB:.2f} MiB, with listings; at most {most_bytes / MIB:.2f}:",
              "met" if sent <= most_bytes else "MISSED", flush=True)


def hands_of(hosts: Sequence[str], names: Sequence[str]) -> dict[str, Sequence[str]]:
    return {host: names[number::len(hosts)] for number, host in enumerate(hosts)}


def measure_pinned(bed: S3Testbed, options: argparse.Namespace) -> None:
    cluster = Cluster(bed, options.binary)
    bed.output_of(cluster.command(bed.hosts[0], "--store-only", "--pin"))
    cluster.origin.take()
    for job in range(JOBS):
        cluster.deal(hands_of(bed.hosts[1:], bed.names[job::JOBS]))
    cluster.report(MOST_SHARE * bed.load.size)


def measure_epochs(bed: S3Testbed, options: argparse.Namespace) -> None:
    cluster = Cluster(bed, options.binary)
    cluster.deal(hands_of(bed.hosts, bed.names))
    cluster.origin.take()
    cluster.deal(hands_of(bed.hosts, random.Random(options.seed).sample(bed.names, len(bed.names))))
    cluster.report(MOST_SHARE * bed.load.size)


def measure_staggered(bed: S3Testbed, options: argparse.Namespace) -> None:
    cluster, turns = Cluster(bed, options.binary), [*bed.hosts, *bed.hosts]
    cluster.sync(bed.hosts[0])
    cluster.origin.take()
    for number, host in enumerate(turns):
        cluster.put(f"new-{number}")
        cluster.sync(host)
    cluster.report((1 + MOST_SHARE) * len(turns) * bed.load.object_bytes)


def measure_skipped(bed: S3Testbed, options: argparse.Namespace) -> None:
    cluster = Cluster(bed, options.binary)
    cluster.sync(bed.hosts[0])
    cluster.put(bed.names[0])
    cluster.sync(bed.hosts[0])
    time.sleep(NOTICE_S)
    cluster.origin.take()
    cluster.sync(bed.hosts[1])
    cluster.report(bed.load.object_bytes)


def measure_unshared(bed: S3Testbed, options: argparse.Namespace) -> None:
    cluster, names = Cluster(bed, options.binary), list(bed.names)
    cluster.deal({host: [names.pop()] for host in bed.hosts})

    def report(situation: str) -> None:
        seconds = [cluster.deal({bed.hosts[0]: [names.pop()]}) for _ in range(JOBS)]
        print(f"  {situation}: {statistics.median(seconds):.2f} s", flush=True)

    report("all peers respond")
    bed.processes[bed.hosts[-1]].send_signal(signal.SIGSTOP)
    try:
        report("one is frozen")
    finally:
        bed.processes[bed.hosts[-1]].send_signal(signal.SIGCONT)
