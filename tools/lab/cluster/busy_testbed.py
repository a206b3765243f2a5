"""The hosts of one run of the busy lab: their links, their source files, and what is measured on them."""

import collections
import contextlib
import filecmp
import os
import pathlib
import random
import re
import shutil
import statistics
import string
import time
from collections.abc import Callable

from tools.lab.cluster import network
from tools.lab.cluster.busy_loads import Load
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.lab import cpu_times, write_random
from tools.lab.cluster.nat_network import NatNetwork
from tools.lab.cluster.scenario import Link, chunk_rule
from tools.lab.cluster.testbed import Failed, Testbed

SEEDER, TRACKER = "seeder", "tracker"
TRACKER_RATE = 10e9 / 8
OUTSIDE_SEEDER_FACTOR = 5  # the seeder's rate as a multiple of a site's
BURST_S = 4e-3


class BusyTestbed(Testbed):
    def __init__(self, load: Load, congestion: str, parent: str, logs: pathlib.Path | None) -> None:
        self.load = load
        self.hosts = [f"host-{number + 1}" for number in range(load.hosts)]
        sites = {f"site-{number + 1}": self.hosts[number * load.hosts // load.sites:(number + 1) * load.hosts // load.sites]
                 for number in range(load.sites)}
        self._receivers = list(sites) or self.hosts
        rates = {TRACKER: TRACKER_RATE, SEEDER: load.rate * (OUTSIDE_SEEDER_FACTOR if sites else 1), **dict.fromkeys(self._receivers, load.rate)}
        shaping = network.Shaping(load.queue_ms / 1e3, load.burst_kib << 10, BURST_S, trains=False)
        self.holders = [SEEDER, *self.hosts[:min(load.holders, load.hosts) - 1]]
        links = {name: Link(up=rate * (load.holder_share if name in self.holders else 1), down=rate) for name, rate in rates.items()}
        super().__init__(NatNetwork(links, sites, congestion, shaping), parent, logs)
        self.sources = self.folder / "sources"
        self.sources.mkdir()

    def new_source(self, size: int) -> pathlib.Path:
        """A file of random bytes. Its name has no digits, so that agents do not take it for a version of another."""
        if size * (self.load.hosts + 1) > shutil.disk_usage(self.folder).free:
            raise Failed(f"{self.folder.parent} has no room for {self.load.hosts + 1} copies of {size >> 20} MiB; pass --folder")
        path = self.sources / "".join(random.choices(string.ascii_lowercase, k=12))
        write_random(path, size)
        return path

    def measure(self, transfer: Callable[[], list[float]]) -> Figures:
        """`transfer` returns the seconds until each fetch was complete."""
        before = self._counters()
        times = transfer()
        used = {key: value - before[key] for key, value in self._counters().items()}
        load = self.load
        chunks = load.hosts * sum(size / min(size, chunk_rule(size)) for size in load.sizes())
        return {"bound_s": load.bound_s, "last_s": max(times), "last_by_bound": max(times) / load.bound_s,
                "median_by_bound": statistics.median_high(times) / load.bound_s,
                "seeder_copies": used["sent"] / load.size, "received_copies": used["received"] / load.size,
                "cpu_s_per_gib": used["cpu_s"] / (load.hosts * load.size / 2**30), "switches_per_chunk": used["switches"] / chunks,
                "cpu_idle": used["idle_ticks"] / max(1, used["ticks"]), "commands_cpu_s": used["commands_cpu_s"], "lab_cpu_s": used["lab_cpu_s"]}

    def _counters(self) -> dict[str, float]:
        counters: dict[str, float] = collections.defaultdict(float)
        ports = self.network.counters()
        counters["sent"] = sum(ports[name][0] for name in self.holders)
        counters["received"] = statistics.fmean(ports[name][1] for name in self._receivers if name not in self.holders)
        counters["idle_ticks"], counters["ticks"] = cpu_times()
        counters["lab_cpu_s"] = time.process_time()
        counters["commands_cpu_s"] = os.times().children_user + os.times().children_system
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise Failed(f"{name} exited with code {process.returncode}: {self.log_of(name)[-800:]}")
            proc = pathlib.Path(f"/proc/{process.pid}")
            user, system = (proc / "stat").read_text().rpartition(")")[2].split()[11:13]
            counters["cpu_s"] += (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")
            for thread in (proc / "task").iterdir():
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has just ended
                    counters["switches"] += sum(map(int, re.findall(r"ctxt_switches:\s+(\d+)", (thread / "status").read_text())))
        return counters


def verify(copy: pathlib.Path, source: pathlib.Path) -> None:
    if source.is_dir():
        for each in source.iterdir():
            verify(copy / each.name, each)
    elif not copy.is_file() or not filecmp.cmp(copy, source, shallow=False):
        raise Failed(f"{copy} is missing or differs from {source}")
