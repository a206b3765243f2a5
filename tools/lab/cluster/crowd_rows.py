"""The rows of the crowd lab, and the target of each."""

import dataclasses
import enum
import math
import signal
from collections.abc import Iterator, Sequence

from tools.lab.cluster.comparison import Figures

MAX_HOSTS = 4000
HOLDERS = 3
DEFAULT_STALL_TIMEOUT_S = 30
IDLE_TIMEOUT_S = 90  # after which the neighbours of a frozen source drop it, in released versions too
EXIT_UNREACHABLE = 4
# A fetch prints its progress twice a second, and the lab reads that with a delay of its own.
STALL_TOLERANCE_S = 2


class Route(enum.StrEnum):
    DIRECT = "direct"
    TRACKER = "tracker"
    GOSSIP = "gossip"
    AGENTS = "agents"
    FOLLOW = "follow"
    REPLICAS = "replicas"
    CP = "cp"
    HOLDERS = "holders"


class Inbound(enum.StrEnum):
    OPEN = "open"
    FIREWALL = "firewalled"
    NAT = "NATed"


@dataclasses.dataclass(frozen=True)
class Row:
    route: Route
    hosts: int
    mib: float
    host_kbit: int | None  # None: the links are not shaped
    source_kbit: int | None
    inbound: Inbound = Inbound.OPEN
    source_files: int | None = None  # the source's limit of open files
    fault: signal.Signals | None = None  # sent to the source when it has sent half a copy
    stall_timeout_s: float = DEFAULT_STALL_TIMEOUT_S  # passed only in the rows with a fault
    login_s: float = 0.3  # of the stand-in for ssh, in the route cp
    slow_hosts: int = 0  # beside `hosts`; a run ends without them, unless it has max_slow_times_bound
    slow_kbit: int = 0
    head_start_s: float = 0  # of the slow hosts
    unplugged_hosts: int = 0  # beside `hosts`; those that have received most lose all packets after a quarter of the bound
    max_slow_times_bound: float | None = None
    max_seconds: float | None = None
    max_times_bound: float | None = None
    max_accepts_per_host: float | None = None

    @property
    def size(self) -> int:
        return int(self.mib * 2**20)

    @property
    def bound_s(self) -> float:
        """Hosts that cannot reach each other need one copy each from the sources. Without any rate limit, the bound is 0."""
        copies = 1.0 if self.inbound is Inbound.OPEN else self.hosts / (HOLDERS if self.route is Route.HOLDERS else 1)
        return self.size * 8 / 1000 / min((self.source_kbit or math.inf) / copies, self.host_kbit or math.inf)

    @property
    def timeout_s(self) -> float:
        """Far above the target, so that a miss still has figures."""
        if self.fault:
            return self.bound_s + 3 * self.stall_timeout_s + 150
        bound_s = self.slow_bound_s if self.max_slow_times_bound else self.bound_s
        return bound_s * (6 if self.inbound is Inbound.OPEN else 2) + 60 + self.hosts / 5

    @property
    def slow_bound_s(self) -> float:
        return self.size * 8 / 1000 / self.slow_kbit

    def __str__(self) -> str:
        links, source_link = (f"at {kbit} kbit/s" if kbit else "without a rate limit" for kbit in (self.host_kbit, self.source_kbit))
        parts = [f"{self.route}, {self.hosts} {self.inbound} hosts {links}", f"{self.mib:g} MiB", f"source {source_link}"]
        if self.route is Route.CP:
            parts.append(f"logins of {self.login_s:g} s")
        if self.slow_hosts:
            parts.append(f"{self.slow_hosts} more at {self.slow_kbit} kbit/s that start {self.head_start_s:g} s earlier")
        if self.unplugged_hosts:
            parts.append(f"{self.unplugged_hosts} more that are unplugged")
        if self.source_files:
            parts.append(f"with {self.source_files} open files")
        if self.fault:
            parts.append(f"{self.fault.name} after half a copy")
        return ", ".join(parts)

    @property
    def longest_wait_s(self) -> float:
        return 2 * self.stall_timeout_s + (IDLE_TIMEOUT_S if self.fault == signal.SIGSTOP else 0)

    @property
    def target(self) -> str:
        if self.fault:
            return f"every fetch exits with {EXIT_UNREACHABLE}, {self.stall_timeout_s:g} to {self.longest_wait_s:g} s after the data has stopped"
        parts = ["all finish and none gives up"]
        if self.max_seconds:
            parts.append(f"within {self.max_seconds:g} s")
        if self.max_times_bound:
            parts.append(f"within {self.max_times_bound:g} times the bound")
        if self.max_slow_times_bound:
            parts.append(f"the slow hosts within {self.max_slow_times_bound:g} times theirs")
        if self.max_accepts_per_host:
            parts.append(f"the source accepts at most {self.max_accepts_per_host:g} connections for each host")
        return ", ".join(parts)

    def misses(self, runs: Sequence[Figures]) -> list[str]:
        """The target must hold in every round."""
        judge = self._misses_after_fault if self.fault else self._misses_of_transfer
        return [miss for figures in runs for miss in judge(figures)]

    def _misses_of_transfer(self, figures: Figures) -> Iterator[str]:
        if figures["complete"] < self.hosts:
            yield f"{figures['complete']} of {self.hosts} finished"
        if figures["gave_up"]:
            yield f"{figures['gave_up']} gave up"
        if figures.get("command_failed"):
            yield "the source's command failed or did not end"
        if self.max_seconds and figures["last_s"] > self.max_seconds:
            yield f"{figures['last_s']:.1f} s"
        if self.max_times_bound and figures["last_by_bound"] > self.max_times_bound:
            yield f"{figures['last_by_bound']:.2f} times the bound"
        if self.max_slow_times_bound and figures["slow_by_bound"] > self.max_slow_times_bound:
            yield f"the slow hosts took {figures['slow_by_bound']:.2f} times their bound"
        if self.max_accepts_per_host and figures["accepts_per_host"] > self.max_accepts_per_host:
            yield f"{figures['accepts_per_host']:.1f} connections for each host"

    def _misses_after_fault(self, figures: Figures) -> Iterator[str]:
        if figures["exited_unreachable"] < self.hosts:
            yield f"{figures['exited_unreachable']} of {self.hosts} exited with {EXIT_UNREACHABLE}"
        if figures["shortest_wait_s"] < self.stall_timeout_s - STALL_TOLERANCE_S:
            yield f"a fetch exited after only {figures['shortest_wait_s']:.1f} s"
        if figures["longest_wait_s"] > self.longest_wait_s + STALL_TOLERANCE_S:
            yield f"a fetch still ran after {figures['longest_wait_s']:.1f} s"


def _closed(route: Route, hosts: int, mib: float, inbound: Inbound = Inbound.FIREWALL) -> Row:
    """The sizes give a bound of about 80 s, so the last hosts wait for longer than the stall timeout."""
    return Row(route, hosts, mib, 20_000, 20_000, inbound)


def _slow(route: Route) -> Row:
    return Row(route, 250, 2, 800, 800)


def _large(hosts: int, source_files: int | None = None) -> Row:
    return Row(Route.DIRECT, hosts, 2, None, 8000, source_files=source_files)


ROWS = {
    "closed-24": _closed(Route.TRACKER, 24, 8),
    "closed-200": _closed(Route.TRACKER, 200, 1),
    "closed-nat": _closed(Route.AGENTS, 200, 1, Inbound.NAT),
    "closed-follow": _closed(Route.FOLLOW, 200, 1),
    "closed-replicas": _closed(Route.REPLICAS, 200, 1),
    "closed-holders": _closed(Route.HOLDERS, 200, 3),
    **{f"slow-{route}": dataclasses.replace(_slow(route), max_times_bound=3, max_accepts_per_host=4) for route in (Route.TRACKER, Route.DIRECT)},
    **{f"slow-{route}": _slow(route) for route in (Route.GOSSIP, Route.AGENTS, Route.FOLLOW, Route.REPLICAS, Route.CP)},
    "medium": Row(Route.TRACKER, 120, 8, 2000, 2000, max_times_bound=1.65),
    "unequal-10": Row(Route.TRACKER, 4, 16, 10_000, 10_000, slow_hosts=36, slow_kbit=1000, head_start_s=3, max_times_bound=1.5),
    "unequal-50": Row(Route.TRACKER, 4, 128, 100_000, 100_000, slow_hosts=20, slow_kbit=2000, max_times_bound=1.5),
    "unequal-agents": Row(Route.AGENTS, 4, 32, 50_000, 50_000, slow_hosts=20, slow_kbit=400, head_start_s=5, max_times_bound=2),
    "unequal-small": Row(Route.TRACKER, 4, 4, 10_000, 10_000, slow_hosts=20, slow_kbit=400, head_start_s=5, max_times_bound=3),
    "unequal-slow": Row(Route.TRACKER, 4, 8, 20_000, 20_000, slow_hosts=36, slow_kbit=2000, max_slow_times_bound=1.5),
    "unplugged": Row(Route.TRACKER, 34, 8, 4000, 4000, unplugged_hosts=14, max_times_bound=1.8),
    "handshakes": Row(Route.DIRECT, 250, 0.25, None, 200),
    "large-1000": _large(1000),
    "large-1500": _large(1500),
    "large-1000-nofile": _large(1000, 1024),
    "large-1500-nofile": _large(1500, 1024),
    "cp-1100": Row(Route.CP, 1100, 1, None, None),
    "cp-1500": Row(Route.CP, 1500, 1, None, None),
    "cp-logins": Row(Route.CP, 256, 1, None, None, login_s=0.9, max_seconds=9),
    "cp-uplink": Row(Route.CP, 250, 8, None, 4000, max_times_bound=1.5),
    **{f"{name}-{route}": dataclasses.replace(_slow(route), fault=fault)
       for name, fault in (("killed", signal.SIGKILL), ("frozen", signal.SIGSTOP)) for route in (Route.TRACKER, Route.DIRECT)},
}


def rows_named(name: str) -> list[str]:
    """`name` is a row, the first word of several, or "all"."""
    return [name] if name in ROWS else [row for row in ROWS if name in ("all", row.partition("-")[0])]
