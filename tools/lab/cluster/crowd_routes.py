"""How the file reaches the hosts of the crowd lab. Each route starts its daemons and fetches first, and then measures the transfer."""

import base64
import pathlib
import time
from collections.abc import Callable, Sequence

from tests.kit.checkout import python_command
from tools.lab.cluster.busy_libtorrent import PYTHON
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.crowd_rows import Route
from tools.lab.cluster.crowd_testbed import FILE_NAME, CrowdTestbed, Transfer
from tools.lab.cluster.deployment import Deployment
from tools.lab.cluster.home_testbed import SOURCE, TRACKER
from tools.lab.cluster.lab import GOSSIP_PORT

FETCH_STARTS_PER_S = 200
LIBTORRENT = python_command(pathlib.Path(__file__).resolve().with_name("crowd_libtorrent.py"), interpreter=PYTHON)


class Crowd(Deployment):
    _bed: CrowdTestbed

    def __init__(self, bed: CrowdTestbed, binary: str) -> None:
        super().__init__(bed, binary, bed.row.timeout_s, servers=[SOURCE, TRACKER, *bed.holders])

    def run(self) -> Figures:
        routes: dict[Route, Callable[[], Figures]] = {
            Route.DIRECT: self._direct, Route.TRACKER: self._by_tracker, Route.GOSSIP: self._by_gossip, Route.AGENTS: self._by_agents,
            Route.FOLLOW: self._follow, Route.REPLICAS: self._replicas, Route.CP: self._cp, Route.HOLDERS: self._from_holders}
        self._make_cluster_key()
        return routes[self._bed.row.route]()

    # ---- routes ----

    def _direct(self) -> Figures:
        return self._seed_and_fetch([])

    def _by_tracker(self) -> Figures:
        self._start_tracker()
        return self._seed_and_fetch(self._cluster)

    def _by_gossip(self) -> Figures:
        member = f"{self._bed.network.address(TRACKER)}:{GOSSIP_PORT}"
        self._start(TRACKER, TRACKER, "node", "--gossip", member, *self._key)
        self._bed.first_line(TRACKER)
        return self._seed_and_fetch(["--gossip", f":{GOSSIP_PORT}", "--join", member, *self._key])

    def _by_agents(self) -> Figures:
        self._start_tracker()
        self._start_agents([SOURCE, *self._bed.hosts])
        return self._seed_and_fetch([])

    def _from_holders(self) -> Figures:
        bed = self._bed
        self._start_tracker()
        self._start_holders(bed.holders)
        link = self._output_of("seed", bed.original, "--copies", len(bed.holders), *self._cluster).strip()

        self._start_fetches(self._cluster)
        return bed.measure(lambda: begin_fetches(bed, link))

    def _follow(self) -> Figures:
        """A small first release shows that every follower is connected."""
        bed = self._bed
        self._start_tracker()
        self._output_of("keygen", "--publisher", "-o", "publisher.key")
        flags = ["--key", "publisher.key", *self._cluster]
        first = bed.home(SOURCE) / "first"
        first.mkdir()
        (first / "marker").write_text("first")
        self._start("first-publisher", SOURCE, "publish", "app", first, *flags)
        name = bed.first_line("first-publisher")

        for host in bed.hosts:
            self._start(host, host, "follow", name, "--into", "app", "--json", *self._key)
        for host in bed.hosts:
            bed.wait_until(host, (bed.home(host) / "app/current/marker").exists, bed.row.timeout_s)
        bed.processes["first-publisher"].terminate()
        bed.processes["first-publisher"].wait()

        def has_failed(host: str) -> bool:
            return any(event.get("state") == "failed" and event["release"] > 1 for event in bed.new_events(host))

        def begin() -> Transfer:
            self._start(SOURCE, SOURCE, "publish", "app", bed.original.parent, *flags)
            bed.first_line(SOURCE)
            return Transfer(lambda host: bed.home(host) / "app/current" / FILE_NAME, has_failed=has_failed)

        return bed.measure(begin)

    def _replicas(self) -> Figures:
        bed = self._bed
        self._start_tracker()
        self._start_holders(bed.hosts)

        def begin() -> Transfer:
            self._start(SOURCE, SOURCE, "seed", bed.original, "--copies", "all", *self._cluster)
            content = base64.urlsafe_b64decode(bed.first_line(SOURCE).removeprefix("p2p://")[:43] + "=").hex()
            return Transfer(lambda host: bed.home(host) / f"store/contents/{content}/data", command=SOURCE)

        return bed.measure(begin)

    def _cp(self) -> Figures:
        bed = self._bed
        self._prepare_cp(bed.hosts, bed.row.login_s)

        def begin() -> Transfer:
            self._start_cp(SOURCE, bed.original, f":{FILE_NAME}")
            return Transfer(lambda host: bed.home(host) / FILE_NAME, command=SOURCE)

        return bed.measure(begin)

    # ---- steps ----

    def _seed_and_fetch(self, flags: Sequence[str]) -> Figures:
        def begin() -> Transfer:
            self._start(SOURCE, SOURCE, "seed", self._bed.original, *flags)
            return begin_fetches(self._bed, self._bed.first_line(SOURCE))

        self._start_fetches(flags)
        return self._bed.measure(begin)

    def _start_fetches(self, flags: Sequence[str]) -> None:
        """Each fetch waits for the link on stdin, so that all begin at once."""
        row = self._bed.row
        if row.fault:
            flags = [*flags, "--json", "--stall-timeout", f"{row.stall_timeout_s:g}s"]
        for host in self._bed.hosts:
            self._start(host, host, "fetch", "-", *flags)
        time.sleep(1 + len(self._bed.hosts) / FETCH_STARTS_PER_S)


def begin_fetches(bed: CrowdTestbed, link: str) -> Transfer:
    for host in bed.slow:
        bed.send_line(host, link)
    time.sleep(bed.row.head_start_s)
    for host in bed.hosts[len(bed.slow):]:
        bed.send_line(host, link)
    return Transfer(lambda host: bed.home(host) / FILE_NAME)


def run_p2p(binary: str, bed: CrowdTestbed) -> Figures:
    return Crowd(bed, binary).run()


def run_libtorrent(bed: CrowdTestbed) -> Figures:
    """Every host has the torrent before the clock starts."""
    torrents, tracker = bed.folder / "torrents", bed.network.address(TRACKER)
    bed.launch(TRACKER, TRACKER, *LIBTORRENT, "tracker", torrents, bed.original.parent, tracker, is_server=True)
    bed.first_line(TRACKER)

    for host in [SOURCE, *bed.hosts]:
        bed.launch(host, host, *LIBTORRENT, "peer", torrents, bed.original.parent.name, tracker, bed.network.address(host), is_server=host == SOURCE)
    for host in [SOURCE, *bed.hosts]:
        bed.first_line(host)
    bed.send_line(SOURCE, "")
    bed.wait_until(SOURCE, (bed.home(SOURCE) / FILE_NAME).exists)
    return bed.measure(lambda: begin_fetches(bed, ""))
