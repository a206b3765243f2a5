"""The hosts of one run of the crowd lab, their processes, and what is measured on them."""

import filecmp
import pathlib
import resource
import shutil
import statistics
import time
from collections.abc import Callable, Collection
from typing import NamedTuple

from tests.kit.waiting import eventually
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.crowd_network import CrowdNetwork
from tools.lab.cluster.crowd_rows import EXIT_UNREACHABLE, HOLDERS, Inbound, Route, Row
from tools.lab.cluster.home_testbed import SOURCE, TRACKER, HomeTestbed, agent_of
from tools.lab.cluster.lab import Failed, cpu_times, write_random
from tools.lab.cluster.testbed import START_TIMEOUT_S

FILE_NAME = "data"
POLL_S = 0.25
# A command on the source may still wait for reports after the last copy.
COMMAND_END_S = 60


class Transfer(NamedTuple):
    """A transfer that has begun."""
    copy_of: Callable[[str], pathlib.Path]  # the file that appears when a host is complete
    command: str | None = None  # the process that ends when all hosts are complete; None if the source keeps running
    has_failed: Callable[[str], bool] = lambda host: False  # for hosts that retry, and so do not exit


class Settings(NamedTuple):
    congestion: str
    folder: str
    is_verbose: bool


class CrowdTestbed(HomeTestbed):
    """A host's fetch or follower is the process with the host's name."""

    network: CrowdNetwork

    def __init__(self, row: Row, settings: Settings, logs: pathlib.Path | None) -> None:
        self.row, self._is_verbose = row, settings.is_verbose
        self.hosts = [f"host-{number + 1}" for number in range(row.hosts + row.slow_hosts + row.unplugged_hosts)]
        self.slow = self.hosts[:row.slow_hosts]
        self._unplugged: list[str] = []
        self.holders = [f"holder-{number + 1}" for number in range(HOLDERS)] if row.route is Route.HOLDERS else []
        self._senders = self.holders or [SOURCE]
        if row.size * (len(self.hosts) + 1) * (2 if row.route is Route.AGENTS else 1) > shutil.disk_usage(settings.folder).free:
            raise Failed(f"{settings.folder} has no room for the copies of {row.hosts} hosts; pass --folder")

        sites = {f"gateway-of-{host}": [host] for host in self.hosts} if row.inbound is Inbound.NAT else {}
        kbit: dict[str, int | None] = {TRACKER: None}
        kbit |= {host: row.source_kbit for host in [SOURCE, *self.holders]}
        kbit |= {host: row.host_kbit for host in sites or self.hosts}
        kbit |= dict.fromkeys(self.slow, row.slow_kbit)
        firewalled = self.hosts if row.inbound is Inbound.FIREWALL else []
        super().__init__(CrowdNetwork(kbit, firewalled, sites, settings.congestion), settings.folder, logs)
        self.original = self.home(SOURCE) / "release" / FILE_NAME

    def prepare(self) -> None:
        for host in [SOURCE, TRACKER, *self.holders, *self.hosts]:
            self.home(host).mkdir()
        self.original.parent.mkdir()
        write_random(self.original, self.row.size)
        if not eventually(self.network.has_carrier, START_TIMEOUT_S, POLL_S):
            raise Failed("the links did not come up")

    # ---- processes ----

    def _variables_of(self, host: str) -> dict[str, str]:
        return super()._variables_of(host) | ({"P2P_VERBOSE": "1"} if self._is_verbose and host in self._senders else {})

    def _limit_process(self, host: str) -> None:
        if host == SOURCE and self.row.source_files:
            resource.setrlimit(resource.RLIMIT_NOFILE, (self.row.source_files,) * 2)

    def _exit_code(self, name: str | None) -> int | None:
        return self.processes[name].poll() if name in self.processes else None

    # ---- measurements ----

    def measure(self, begin: Callable[[], Transfer]) -> Figures:
        """The clock starts before `begin`, so it includes the start of the source."""
        before, began = self._counters(), time.monotonic()
        transfer = begin()
        if self.row.fault:
            times, outcome = self._watch_exits(began, before["sent"])
        else:
            times, outcome = self._watch_copies(began, transfer), {}
        used = {key: value - before[key] for key, value in self._counters().items()}
        timed = [host for host in self.hosts if host not in (*self.slow, *self._unplugged)]
        seconds = [times[host] - self.row.head_start_s for host in timed if host in times] or [time.monotonic() - began]
        if self.row.max_slow_times_bound:
            outcome["slow_by_bound"] = max(times.get(host, self.row.timeout_s) for host in self.slow) / self.row.slow_bound_s

        complete = [host for host in timed if transfer.copy_of(host).exists()]
        for host in self.hosts:
            if transfer.copy_of(host).exists() and not filecmp.cmp(transfer.copy_of(host), self.original, shallow=False):
                raise Failed(f"the copy of {host} differs from the original")
        gave_up = {host for host in self.hosts if self._exit_code(host) or transfer.has_failed(host)} - set(self._unplugged)
        if transfer.command:
            eventually(lambda: self._exit_code(transfer.command) is not None, COMMAND_END_S if len(complete) == len(self.hosts) else 0, POLL_S)
            outcome["command_failed"] = int(self._exit_code(transfer.command) != 0)
            if self._exit_code(transfer.command) is not None:
                gave_up |= set(self.hosts) - set(complete)

        row = self.row
        figures = {"hosts": row.hosts, "complete": len(complete), "gave_up": len(gave_up), "bound_s": row.bound_s,
                   "median_s": statistics.median_high(seconds), "last_s": max(seconds),
                   "source_copies": used["sent"] / row.size, "source_accepts": used["accepts"], "accepts_per_host": used["accepts"] / row.hosts,
                   "cpu_idle": used["idle_ticks"] / max(1, used["ticks"]), **outcome}
        if row.bound_s:
            figures["last_by_bound"] = max(seconds) / row.bound_s
        if row.route is not Route.CP:  # its hosts report to the command, and have no log
            figures["log_lines_per_host"] = used["log_lines"] / row.hosts
        return figures

    def _watch_copies(self, began: float, transfer: Transfer) -> dict[str, float]:
        """Returns the seconds until each host was complete."""
        times: dict[str, float] = {}
        pending = {host: transfer.copy_of(host) for host in self.hosts if host not in self.slow or self.row.max_slow_times_bound}
        if self.row.unplugged_hosts:
            time.sleep(self.row.bound_s / 4)
            self._unplugged = sorted(self.hosts, key=self.network.received_bytes)[-self.row.unplugged_hosts:]
            self.network.unplug(self._unplugged)
            pending = {host: copy for host, copy in pending.items() if host not in self._unplugged}
        while pending and time.monotonic() - began < self.row.timeout_s:
            time.sleep(POLL_S)
            has_command_ended = self._exit_code(transfer.command) is not None
            for host, copy in list(pending.items()):
                has_ended = has_command_ended or self._exit_code(host) is not None  # first, since the copy precedes the exit
                if copy.exists():
                    times[host] = time.monotonic() - began
                if has_ended or host in times:
                    del pending[host]
        return times

    def _watch_exits(self, began: float, sent_before: float) -> tuple[dict[str, float], Figures]:
        """Applies the row's fault. Returns the seconds until each fetch exited, and how long the fetches waited.

        Hosts go on exchanging what the source has sent. So the shortest wait counts from a host's own last data, and the longest from
        the last data of any host.
        """
        assert self.row.fault
        self.wait_until(SOURCE, lambda: self._sent_bytes() - sent_before >= self.row.size / 2, self.row.timeout_s, 0.05)
        self.processes[SOURCE].send_signal(self.row.fault)

        last_data = dict.fromkeys(self.hosts, time.monotonic())
        fetched = dict.fromkeys(self.hosts, 0)
        exits: dict[str, float] = {}
        while len(exits) < len(self.hosts) and time.monotonic() - began < self.row.timeout_s:
            for host in set(self.hosts) - set(exits):
                if self._exit_code(host) is not None:
                    exits[host] = time.monotonic()
                if (latest := max((event.get("bytes_fetched", 0) for event in self.new_events(host)), default=0)) > fetched[host]:
                    fetched[host], last_data[host] = latest, time.monotonic()
            time.sleep(POLL_S)

        ends = {host: exits.get(host, time.monotonic()) for host in self.hosts}
        return ({host: end - began for host, end in ends.items()},
                {"exited_unreachable": sum(self._exit_code(host) == EXIT_UNREACHABLE for host in exits),
                 "shortest_wait_s": min(ends[host] - last_data[host] for host in self.hosts),
                 "longest_wait_s": max(ends.values()) - max(last_data.values())})

    def _sent_bytes(self) -> int:
        return sum(self.network.sent_bytes(host) for host in self._senders)

    def _log_lines(self, names: Collection[str]) -> int:
        return sum(self.log_of(name).count("\n") for name in names if name in self.processes)

    def _counters(self) -> dict[str, float]:
        idle_ticks, ticks = cpu_times()
        return {"sent": self._sent_bytes(), "accepts": sum(map(self.network.accepted_connections, self._senders)),
                "log_lines": self._log_lines([*self.hosts, *map(agent_of, self.hosts)]), "idle_ticks": idle_ticks, "ticks": ticks}
