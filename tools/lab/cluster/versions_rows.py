"""The rows of the versions lab, and the target of each."""

import enum
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from tools.lab.cluster.comparison import Figures, medians, ratios

GO, NODEJS, VENV, OWN = "go", "nodejs", "venv", "own"
RSYNC, TORRENT = "rsync", "torrent"
EVERY_ROUTE = ("fetch", "from", "agents", "follow", "cp")
CROWD_HOSTS, CROWD_MBIT, CROWD_MIB, REPLICA_FOLLOWERS = 8, 20, 7.5, 2


class Figure(enum.StrEnum):
    FIRST_S = "first_s"
    FIRST_MIB = "first_mib"
    UPDATE_S = "update_s"
    UPDATE_MIB = "update_mib"
    UPDATE_KIB = "update_kib"

    @property
    def unit(self) -> str:
        return {"s": "s", "mib": "MiB", "kib": "KiB"}[self.partition("_")[2]]

    @property
    def needs_update(self) -> bool:
        return self.startswith("update")


class Setting(NamedTuple):
    """The rows of one setting share their runs."""
    pair: str
    mbit: int
    hosts: int = 1

    def __str__(self) -> str:
        return f"{self.pair}-{self.mbit}mbit-{self.hosts}"


class Result(NamedTuple):
    value: float
    ratio: float | None
    is_met: bool


class Row(NamedTuple):
    kind: str
    setting: Setting
    route: str
    figure: Figure
    limit: float | None  # None: the row only reports its figure
    is_relative: bool = True  # False: the limit is in the figure's unit, and the row needs no run of its base
    base: str = RSYNC  # the route that the ratio refers to

    @property
    def name(self) -> str:
        return f"{self.setting.pair}/{self.kind}/{self.route}"

    @property
    def routes(self) -> tuple[str, ...]:
        return (self.base, self.route) if self.is_relative else (self.route,)

    def result(self, runs: Mapping[str, Sequence[Figures]]) -> Result | None:
        """Returns None if a run that the row needs has failed."""
        if not set(self.routes) <= runs.keys():
            return None

        value = medians(runs[self.route])[self.figure]
        ratio = ratios(runs[self.route], runs[self.base])[self.figure] if self.is_relative else None
        return Result(value, ratio, self.limit is None or (value if ratio is None else ratio) <= self.limit)


# Each kind of row has a rate in Mbit/s, a figure, and for each route the limit of that figure's ratio to rsync.
KINDS: dict[str, tuple[int, Figure, dict[str, float]]] = {
    "first-bytes": (200, Figure.FIRST_MIB, dict.fromkeys(EVERY_ROUTE, 1.15)),
    "first-time": (200, Figure.FIRST_S, {"fetch": 1.1, "cp": 1.1}),
    "first-time-1g": (1000, Figure.FIRST_S, {"fetch": 1.0, "cp": 1.0}),
    "update-bytes": (200, Figure.UPDATE_MIB, {"fetch": 1.15, "agents": 1.15, "cp": 1.15}),
    "delta-bytes": (200, Figure.UPDATE_MIB, {"from": 0.45, "follow": 0.45}),
    "delta-bytes-40": (40, Figure.UPDATE_MIB, {"from": 0.45, "follow": 0.45}),
    "delta-time": (40, Figure.UPDATE_S, {"from": 0.55, "follow": 0.8}),
    "delta-time-1g": (1000, Figure.UPDATE_S, {"follow": 2}),
}


def rows_of(pair: str) -> Iterator[Row]:
    if pair == VENV:
        yield from (Row("small", Setting(pair, 200), route, Figure.UPDATE_KIB, 2) for route in EVERY_ROUTE)
        return

    for kind, (mbit, figure, limits) in KINDS.items():
        yield from (Row(kind, Setting(pair, mbit), route, figure, limit) for route, limit in limits.items())
    for kind, figure in (("agents-first", Figure.FIRST_S), ("agents-update", Figure.UPDATE_S)):
        yield Row(kind, Setting(pair, 200), "agents", figure, 1.15, base="fetch")
    yield Row("replicas", Setting(pair, 200, REPLICA_FOLLOWERS), "replicas", Figure.UPDATE_MIB, 0.45)
    if pair != GO:
        crowd = Setting(pair, CROWD_MBIT, CROWD_HOSTS)
        yield Row("crowd", crowd, "follow", Figure.UPDATE_MIB, CROWD_MIB if pair == NODEJS else None, is_relative=False)
        for kind, setting in (("peers-one", Setting(pair, CROWD_MBIT)), ("peers-crowd", crowd)):
            yield from (Row(kind, setting, route, Figure.UPDATE_S, None, is_relative=route != TORRENT) for route in ("fetch", "from", TORRENT))
