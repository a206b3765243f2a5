"""How a version reaches the hosts of the versions lab. Each route starts its daemons before the clock does."""

import abc
import os
import pathlib

from tools.lab.bench.real_trees import RSYNC_PORT, rsync_daemon
from tools.lab.cluster import busy_libtorrent
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.crowd_routes import LIBTORRENT
from tools.lab.cluster.deployment import Deployment
from tools.lab.cluster.home_testbed import SOURCE, TRACKER
from tools.lab.cluster.versions_pairs import Pair
from tools.lab.cluster.versions_rows import RSYNC, TORRENT
from tools.lab.cluster.versions_testbed import VersionsTestbed, contents_of

COPY = "got"
TIMEOUT_S = 3600


class Route(Deployment, abc.ABC):
    _bed: VersionsTestbed
    holders = 0

    def __init__(self, bed: VersionsTestbed, binary: str, pair: Pair) -> None:
        super().__init__(bed, binary, TIMEOUT_S)
        self._pair = pair
        self._update_flags = ["--update", "--delete"] if pair.new.is_dir() else ["--update"]

    def run(self, updates: bool) -> Figures:
        self._prepare()
        figures = self._step("first", self._pair.old, None)
        return figures | self._step("update", self._pair.new, self._pair.old) if updates else figures

    def _step(self, step: str, version: pathlib.Path, previous: pathlib.Path | None) -> Figures:
        bed = self._bed
        bed.bring_source_to(version)
        figures = bed.measure(step, lambda: self._send(previous))

        for host in bed.hosts:
            bed.verify(self._copy_of(host))
        return figures

    def _prepare(self) -> None:
        """Starts the daemons that serve both versions."""

    @abc.abstractmethod
    def _send(self, previous: pathlib.Path | None) -> None:
        """Returns when every host has the source's data. `previous` is a copy of the version that the hosts have."""

    def _copy_of(self, host: str) -> pathlib.Path:
        return self._bed.home(host) / COPY

    def _await_hosts(self) -> None:
        for host in self._bed.hosts:
            self._bed.finish(host, TIMEOUT_S)

    def _start_cluster(self) -> None:
        self._make_cluster_key()
        self._start_tracker()


class Rsync(Route):
    def _prepare(self) -> None:
        bed = self._bed
        bed.launch(SOURCE, SOURCE, *rsync_daemon(bed.home(SOURCE), bed.network.address(SOURCE)))
        self._module = f"rsync://{bed.network.address(SOURCE)}:{RSYNC_PORT}/all"
        bed.wait_until(SOURCE, lambda: bed.run_on(SOURCE, "rsync", self._module).returncode == 0)

    def _send(self, previous: pathlib.Path | None) -> None:
        bed = self._bed
        url = self._module + contents_of(bed.original).removeprefix(str(bed.home(SOURCE)))
        for host in bed.hosts:
            bed.launch(host, host, "rsync", "-az", "--delete", url, COPY)
        self._await_hosts()


class Torrent(Route):
    """The source packs each version, and a host unpacks it in place of its copy."""

    UNPACK = 'until [ -e "$1" ]; do sleep 0.1; done; rm -rf "$2" && mkdir new && tar --zstd -xf "$1" -C new && mv new/* "$2" && rmdir new'

    def _prepare(self) -> None:
        busy_libtorrent.check_installed()

    def _send(self, previous: pathlib.Path | None) -> None:
        bed = self._bed
        step = "update" if previous else "first"
        data, torrents, archive = bed.home(SOURCE) / step, bed.folder / f"{step}-torrents", f"{step}.tar.zst"
        data.mkdir()
        bed.launch(SOURCE, SOURCE, "tar", "--zstd", "-cf", data / archive, bed.original.name)
        bed.finish(SOURCE, TIMEOUT_S)

        tracker = bed.network.address(TRACKER)
        bed.launch(TRACKER, TRACKER, *LIBTORRENT, "tracker", torrents, data, tracker)
        bed.first_line(TRACKER, TIMEOUT_S)
        peers = {f"{host}-peer": host for host in (SOURCE, *bed.hosts)}
        for name, host in peers.items():
            bed.launch(name, host, *LIBTORRENT, "peer", torrents, step, tracker, bed.network.address(host))
            bed.send_line(name, "")

        for host in bed.hosts:
            bed.launch(host, host, "sh", "-c", self.UNPACK, "sh", archive, COPY)
        self._await_hosts()
        for name in (TRACKER, *peers):
            bed.kill(name)


class Fetch(Route):
    def _send(self, previous: pathlib.Path | None) -> None:
        bed = self._bed
        if SOURCE in bed.processes:  # the previous seeder was told to end before the source changed
            bed.kill(SOURCE)
        self._start(SOURCE, SOURCE, "seed", bed.original, *self._seed_flags(previous))
        link = bed.first_line(SOURCE, TIMEOUT_S)

        for host in bed.hosts:
            self._start(host, host, "fetch", link, "-o", COPY, *self._update_flags)
        self._await_hosts()
        bed.processes[SOURCE].terminate()

    def _seed_flags(self, previous: pathlib.Path | None) -> list[object]:
        return []


class FetchFrom(Fetch):
    def _seed_flags(self, previous: pathlib.Path | None) -> list[object]:
        return ["--from", previous] if previous else []


class Agents(Fetch):
    def _prepare(self) -> None:
        self._start_cluster()
        self._start_agents([SOURCE, *self._bed.hosts])


class Cp(Route):
    def _prepare(self) -> None:
        self._prepare_cp(self._bed.hosts, login_s=0)

    def _send(self, previous: pathlib.Path | None) -> None:
        self._start_cp(SOURCE, "-T", self._bed.original, f":{COPY}", *self._update_flags)
        self._bed.finish(SOURCE, TIMEOUT_S)


class Follow(Route):
    def _prepare(self) -> None:
        """A small first release shows that every follower is connected."""
        bed = self._bed
        self._start_cluster()
        self._start_publisher_side()
        self._start_agents(bed.hosts)

        self._output_of("keygen", "--publisher", "-o", "publisher.key")
        bed.original.mkdir()
        (bed.original / "marker").write_text("first")
        name = self._publish()

        for host in bed.hosts:
            self._start(host, host, "follow", name, "--into", COPY)
        for host in bed.hosts:
            bed.wait_until(host, (self._current(host) / "marker").exists)

    def _start_publisher_side(self) -> None:
        self._start_agents([SOURCE])

    def _publish(self, *flags: object) -> str:
        return self._output_of("publish", "app", self._bed.original, "--key", "publisher.key", *flags).split()[0]

    def _send(self, previous: pathlib.Path | None) -> None:
        before = {host: os.readlink(self._current(host)) for host in self._bed.hosts}
        self._publish()
        for host, release in before.items():
            self._bed.wait_until(host, lambda: os.readlink(self._current(host)) != release, TIMEOUT_S)

    def _current(self, host: str) -> pathlib.Path:
        return self._bed.home(host) / COPY / "current"

    def _copy_of(self, host: str) -> pathlib.Path:
        current = self._current(host)
        return current / self._bed.original.name if self._pair.new.is_file() and current.is_dir() else current


class Replicas(Follow):
    """The publisher has no agent and its data changes in place, so only the holders have the old version."""

    holders = 2

    def _start_publisher_side(self) -> None:
        self._start_holders(self._bed.holders, "1TB")

    def _publish(self, *flags: object) -> str:
        return super()._publish("--copies", self.holders, *self._cluster, *flags)


ROUTES: dict[str, type[Route]] = {RSYNC: Rsync, TORRENT: Torrent, "fetch": Fetch, "from": FetchFrom, "agents": Agents, "follow": Follow, "cp": Cp,
                                  "replicas": Replicas}
