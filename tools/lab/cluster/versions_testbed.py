"""The hosts of one run of the versions lab, the source's data, and what is measured on them."""

import os
import pathlib
import statistics
import subprocess
import time
from collections.abc import Callable, Sequence

from tools.lab.cluster import network
from tools.lab.cluster.change_folder import KIB, MIB
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.cp import SETTLE_SECONDS
from tools.lab.cluster.home_testbed import SOURCE, TRACKER, HomeTestbed
from tools.lab.cluster.lab import Failed, cpu_times
from tools.lab.cluster.scenario import Link
from tools.lab.cluster.trees import remove_tree
from tools.lab.cluster.versions_rows import Setting

# The bucket holds 1 KiB for each Mbit/s. A smaller one would split offloaded packets, which costs the hosts' CPU time.
SHAPING = network.Shaping(queue_s=20e-3, burst_s=KIB * 8 / 1e6, trains=False)


class VersionsTestbed(HomeTestbed):
    def __init__(self, setting: Setting, holders: int, parent: str, logs: pathlib.Path | None) -> None:
        self.hosts = [f"host-{number + 1}" for number in range(setting.hosts)]
        self.holders = [f"holder-{number + 1}" for number in range(holders)]
        rate = setting.mbit * 1e6 / 8
        links = dict.fromkeys([SOURCE, TRACKER, *self.holders, *self.hosts], Link(rate, rate))
        super().__init__(network.Network(links, congestion=network.machine_congestion(), shaping=SHAPING), parent, logs)

        self.original = self.home(SOURCE) / "app"
        for host in links:
            self.home(host).mkdir()

    def bring_source_to(self, version: pathlib.Path) -> None:
        """Only the files that change get new times, as after a build."""
        if version.is_file() and self.original.is_dir():
            remove_tree(self.original)
        self._check("rsync", "-rlpc", "--delete", contents_of(version), self.original)
        self._sync()
        time.sleep(SETTLE_SECONDS)

    def measure(self, step: str, send: Callable[[], None]) -> Figures:
        """The clock runs from the source's command to the last host, and includes a final sync. Bytes are the mean over the hosts."""
        before, busy_s, began = self.network.counters(), busy_seconds(), time.monotonic()
        send()
        self._sync()
        seconds, busy_s, after = time.monotonic() - began, busy_seconds() - busy_s, self.network.counters()

        def received(hosts: Sequence[str]) -> list[int]:
            return [after[host][1] - before[host][1] for host in hosts]

        mean = statistics.fmean(received(self.hosts))
        figures = {"s": seconds, "cpu_s": busy_s, "mib": mean / MIB, "kib": mean / KIB}
        if len(self.hosts) > 1:
            figures["most_mib"] = max(received(self.hosts)) / MIB
        if self.holders:
            figures["holder_mib"] = statistics.fmean(received(self.holders)) / MIB
        return {f"{step}_{key}": value for key, value in figures.items()} | {"last_s": seconds}

    def verify(self, copy: pathlib.Path) -> None:
        self._check("diff", "--recursive", "--brief", "--no-dereference", self.original, copy.resolve())

    def _sync(self) -> None:
        self._check("sync", "--file-system", self.folder)

    def _check(self, program: str, *arguments: str | pathlib.Path) -> None:
        done = subprocess.run([program, *arguments], capture_output=True, text=True, errors="replace")
        if done.returncode != 0:
            raise Failed(f"{program} exited with code {done.returncode}: {(done.stdout + done.stderr)[:800]}")


def contents_of(path: pathlib.Path) -> str:
    """rsync copies a folder's contents only if the path ends with a slash."""
    return f"{path}/" if path.is_dir() else str(path)


def busy_seconds() -> float:
    """The CPU time of the whole machine, which includes the kernel's work for the links."""
    idle, total = cpu_times()
    return (total - idle) / os.sysconf("SC_CLK_TCK")
