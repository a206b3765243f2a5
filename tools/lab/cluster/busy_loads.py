"""The loads of the busy lab, as data: the named rows, and random loads around them."""

import dataclasses
import math
import random
import re

MAX_HOSTS = 250  # a site's LAN is a /24
MIN_CONTENT_BYTES = 1024
# Random loads stay below this sum of all hosts' rates, so that the links are the limit on two cores.
MAX_RANDOM_TOTAL_MBIT = 500
# A run is a cliff if it takes longer than this multiple of the bound, plus the start-up time.
CLIFF_FACTOR, CLIFF_START_S = 1.4, 0.5


@dataclasses.dataclass(frozen=True)
class Load:
    workload: str = "fetch"  # a key of busy_workloads.WORKLOADS
    hosts: int = 8  # without the seeder
    contents: int = 1
    mib: float = 64  # that each host fetches in total
    mbit: float = 50  # of each host, or of each site
    queue_ms: float = 50
    burst_kib: int = 32
    sites: int = 0
    tracker: bool = True
    size_spread: float = 1  # contents differ in size by up to this factor
    seed: int = 0
    holders: int = 1  # the seeder, and the first hosts
    holder_share: float = 1  # of the rate, for their uplinks

    @property
    def rate(self) -> float:
        return self.mbit * 1e6 / 8

    @property
    def size(self) -> int:
        return int(self.mib * 2**20)

    @property
    def bound_s(self) -> float:
        return self.size / self.rate / min(1, self.holders * self.holder_share)

    @property
    def timeout_s(self) -> float:
        """Also suffices if hosts share nothing."""
        return 60 + (self.hosts + 4) * self.bound_s

    @property
    def count(self) -> int:
        """The number of contents, or files of a mount, that a host fetches."""
        return {"exchange": self.hosts - 1, "older": 1, "folder": 1}.get(self.workload, self.contents)

    def sizes(self) -> list[int]:
        rng = random.Random(f"sizes {self.seed}")
        weights = [self.size_spread ** rng.random() for _ in range(self.count)]
        unit = (self.size - self.count * MIN_CONTENT_BYTES) / sum(weights)
        return [MIN_CONTENT_BYTES + int(weight * unit) for weight in weights]

    def is_cliff(self, last_s: float) -> bool:
        return last_s > CLIFF_FACTOR * self.bound_s + CLIFF_START_S

    def validate(self) -> None:
        fewest = max(self.sites, 2 if self.workload == "exchange" else 1)
        if not fewest <= self.hosts <= MAX_HOSTS:
            raise ValueError(f"needs {fewest} to {MAX_HOSTS} hosts")
        if self.size < self.count * MIN_CONTENT_BYTES:
            raise ValueError(f"needs at least {MIN_CONTENT_BYTES} bytes for each content")

    def __str__(self) -> str:
        sites = f" in {self.sites} sites" if self.sites else ""
        unequal = f" ({min(self.sizes()) >> 10} to {max(self.sizes()) >> 10} KiB)" if self.size_spread > 1 else ""
        return (f"{self.workload}, hosts {self.hosts}{sites}, files {self.count}{unequal}, {self.mib:g} MiB, {self.mbit:g} Mbit/s, "
                f"queue {self.queue_ms:g} ms, bound {self.bound_s:.2f} s{'' if self.tracker else ', no tracker'}")


SITES = Load(sites=2, mib=16, mbit=20, queue_ms=100, burst_kib=64)
ROWS = {
    "one": Load(),
    "many-20": Load(contents=20),
    "many-60": Load(contents=60),
    "many-200": Load(contents=200, mib=25),
    "folder": Load("folder"),
    "holders": Load("holders", hosts=12, mib=32, holders=3, holder_share=0.2),
    "exchange": Load("exchange"),
    "small": Load(mib=4),
    "hotfix": Load("hotfix", mib=4),
    "sites": SITES,
    "sites-link": dataclasses.replace(SITES, tracker=False),
    "mount": Load("mount", hosts=1, contents=8, mib=38, mbit=100, queue_ms=20, burst_kib=128),
    "older": Load("older", hosts=1, mib=12, queue_ms=100, burst_kib=128),
}


def random_load(seed: int) -> Load:
    rng = random.Random(seed)

    def log_uniform(low: float, high: float) -> int:
        return round(math.exp(rng.uniform(math.log(low), math.log(high))))

    hosts = rng.randint(3, 14)
    mbit = log_uniform(10, MAX_RANDOM_TOTAL_MBIT // hosts)
    load = Load(hosts=hosts, mbit=mbit, mib=round(rng.uniform(5, 11) * mbit * 1e6 / 8 / 2**20), queue_ms=log_uniform(20, 200), seed=seed)
    shape = rng.choices(["flat", "exchange", "sites"], [4, 1, 1])[0]
    if shape == "exchange":
        return dataclasses.replace(load, workload="exchange")
    if shape == "sites":
        return dataclasses.replace(load, sites=rng.randint(1, 3), contents=log_uniform(1, 8), tracker=rng.random() < 0.5)
    return dataclasses.replace(load, contents=log_uniform(2, 80), size_spread=rng.choice([1, 10, 1000]))


def load_of(row: str) -> Load:
    if found := re.fullmatch(r"random-(\d+)", row):
        return random_load(int(found[1]))
    if row not in ROWS:
        raise ValueError(f"unknown row; choose from {', '.join(ROWS)}, random-SEED, all")
    return ROWS[row]
