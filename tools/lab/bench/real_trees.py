#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Real folders, sparse images, updates and kills, each beside `rsync -aHSX` (root, /dev/fuse).

Both programs fetch from a server that runs already: `p2p seed`, and an rsync daemon, which does not encrypt. They run in a network
namespace of their own, whose loopback counts the bytes on the wire.
"""

import argparse
import contextlib
import ctypes
import dataclasses
import functools
import os
import pathlib
import random
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

from tools.lab.bench import measure, mount, paths, update_kills
from tools.lab.bench.folder import make_tree
from tools.lab.cluster import network

P2P, RSYNC = "p2p", "rsync"
RSYNC_COMMAND = ("rsync", "-aHSX", "--numeric-ids")
RSYNC_PORT = 8730
NOBODY = 65534
MIB = 1 << 20
SCATTERED_BLOCK = 64 << 10
CHANGED_FILES = 10
CLONE_NEWNET = 0x40000000
PARTS = ("real", "sparse", "update", "import", "kills")

Command = list[str | pathlib.Path]


@dataclasses.dataclass
class Run:
    wall: float
    wire: int
    result: int  # what the benchmark counts at the target


def run(*command: str | pathlib.Path, user: int | None = None) -> str:
    done = subprocess.run(command, capture_output=True, text=True, user=user, group=user, cwd="/")
    if done.returncode != 0:
        sys.exit(f"{command[0]} failed: {done.stderr.strip()[-500:]}")
    return done.stdout.strip()


@contextlib.contextmanager
def own_loopback() -> Iterator[None]:
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as home:
        if libc.unshare(CLONE_NEWNET) != 0:
            sys.exit(f"cannot make a network namespace: {os.strerror(ctypes.get_errno())}")
        try:
            run("ip", "link", "set", "lo", "up")
            yield
        finally:
            libc.setns(home.fileno(), CLONE_NEWNET)


def wire_bytes() -> int:
    lines = pathlib.Path("/proc/thread-self/net/dev").read_text().splitlines()
    return next(int(line.split(":")[1].split()[0]) for line in lines if line.strip().startswith("lo:"))


def rsync_daemon(folder: pathlib.Path, address: str) -> Command:
    """Serves `folder` as the module `all`."""
    config = folder / "rsyncd.conf"
    config.write_text(f"uid = 0\ngid = 0\nuse chroot = no\nnumeric ids = yes\nmunge symlinks = no\nreverse lookup = no\n"
                      f"log file = /dev/null\n[all]\npath = {folder}\n")
    return ["rsync", "--daemon", "--no-detach", f"--config={config}", f"--address={address}", f"--port={RSYNC_PORT}"]


class Servers(contextlib.ExitStack):
    """Serves paths below a scratch folder by both programs, until it is closed."""

    def __init__(self, binary: str, in_memory: bool) -> None:
        super().__init__()
        self.binary = binary
        self.folder: pathlib.Path = self.enter_context(measure.scratch_folder(in_memory))
        self.folder.chmod(0o755)
        self.enter_context(own_loopback())
        self.callback(measure.stop, subprocess.Popen(rsync_daemon(self.folder, "127.0.0.1"), stdin=subprocess.DEVNULL))
        measure.wait_for_port(RSYNC_PORT)
        self.seeders = self.enter_context(contextlib.ExitStack())
        self.seed_seconds = 0.0

    def target(self, program: str) -> pathlib.Path:
        return self.folder / "targets" / program

    def clear_targets(self) -> None:
        measure.remove_tree(self.folder / "targets", ignore_errors=True)
        (self.folder / "targets").mkdir()

    def serve(self, source: pathlib.Path, seed_flags: tuple[str, ...] = ("--archive",), updates: bool = False) -> dict[str, Command]:
        """Returns each program's command that copies `source` to its target."""
        began = time.monotonic()
        seeder = measure.Seeder(self.binary, source, self.folder / "state", "--no-agent", *seed_flags)
        self.seed_seconds = time.monotonic() - began
        self.seeders.callback(seeder.stop)
        url = f"rsync://127.0.0.1:{RSYNC_PORT}/all/{source.relative_to(self.folder)}{'/' if source.is_dir() else ''}"
        fetch: Command = ["env", f"XDG_STATE_HOME={self.folder / 'fetcher-state'}", self.binary, "-q", "fetch", seeder.link,
                          "--no-agent", "--listen", "127.0.0.1:0", "-o", self.target(P2P)]
        return {P2P: [*fetch, *(["--same-owner"] if seed_flags else []), *(["--update", "--delete"] if updates else [])],
                RSYNC: [*RSYNC_COMMAND, *(["--delete"] if updates else []), url, self.target(RSYNC)]}

    def timed(self, command: Command, count: Callable[[], int]) -> Run:
        run("sync", "-f", self.folder)
        before = wire_bytes()
        wall = measure.timed(command).wall
        return Run(wall, wire_bytes() - before, count())

    def copy_in_turn(self, commands: dict[str, Command], rounds: int, count: Callable[[pathlib.Path], int]) -> dict[str, list[Run]]:
        """Leaves the copies of the last round."""
        runs: dict[str, list[Run]] = {program: [] for program in commands}
        for _ in range(rounds):
            self.clear_targets()
            for program, command in commands.items():
                runs[program].append(self.timed(command, functools.partial(count, self.target(program))))
        return runs


def walls(runs: list[Run]) -> str:
    return str(measure.spread([each.wall for each in runs]))


def wire_mib(runs: list[Run]) -> float:
    return statistics.median(each.wire for each in runs) / MIB


def differences(source: pathlib.Path, target: pathlib.Path) -> int:
    """Lines of `rsync -aHXnci`, except those of devices, sockets and FIFOs."""
    lines = run("rsync", "-aHXnci", "--numeric-ids", "--delete", f"{source}/", f"{target}/").splitlines()
    return sum(line[1] not in "DS" for line in lines)


def make_root(source: pathlib.Path, cache: pathlib.Path) -> None:
    if not (cache / "root").exists():
        measure.remove_tree(cache / "root.new", ignore_errors=True)
        run("debootstrap", "--variant=minbase", "--include=iputils-ping", "bookworm", cache / "root.new")  # ping has a capability
        (cache / "root.new").rename(cache / "root")
    run("cp", "-a", cache / "root", source)


def runs_chroot(copy: pathlib.Path) -> bool:
    return "1 received" in run("chroot", f"--userspec={NOBODY}:{NOBODY}", copy, "ping", "-c1", "127.0.0.1")


@contextlib.contextmanager
def postgres(data: pathlib.Path) -> Iterator[Callable[..., str]]:
    """Runs a server on `data`, and yields a function that runs its client programs."""
    programs = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent

    def program(name: str, *arguments: str | pathlib.Path) -> str:
        return run("env", "PGHOST=127.0.0.1", "PGDATABASE=postgres", "LC_ALL=C", programs / name, *arguments, user=NOBODY)

    if not data.exists():
        data.mkdir()
        os.chown(data, NOBODY, NOBODY)
        program("initdb", "--no-sync", data)
    program("pg_ctl", "start", "-D", data, "-l", "/dev/null", "-o", "-k ''")
    try:
        yield program
    finally:
        program("pg_ctl", "stop", "-D", data)


def make_database(source: pathlib.Path, _: pathlib.Path) -> None:
    with postgres(source) as program:
        program("pgbench", "--initialize", "--scale=5")


def runs_postgres(copy: pathlib.Path) -> bool:
    with postgres(copy) as program:
        return program("psql", "-Atc", "select count(*) from pgbench_accounts") == "500000"


def make_venv(source: pathlib.Path, _: pathlib.Path) -> None:
    run(mount.DEBIAN_PYTHON, "-m", "venv", source)


def runs_python(copy: pathlib.Path) -> bool:
    return run(copy / "bin/python", "-c", "import pip; print(pip.__file__)").startswith(str(copy))


def real_folders(options: argparse.Namespace) -> measure.Section:
    rows, targets = [], []
    options.cache.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name, make, program, works in (("a debootstrap root", make_root, "chroot", runs_chroot),
                                       ("a PostgreSQL data folder", make_database, "PostgreSQL", runs_postgres),
                                       ("a venv", make_venv, "Python", runs_python)):
        with Servers(options.binary, in_memory=False) as servers:
            source = servers.folder / "source"
            make(source, options.cache)
            runs = servers.copy_in_turn(servers.serve(source), options.rounds, functools.partial(differences, source))
            found, has_run = max(each.result for each in runs[P2P]), works(servers.target(P2P))
            rows.append([name, f"{servers.seed_seconds:.2f}", walls(runs[P2P]), walls(runs[RSYNC]),
                         f"{wire_mib(runs[P2P]):.0f}", f"{wire_mib(runs[RSYNC]):.0f}", found, "yes" if has_run else "no"])
            targets.append(measure.Target(f"{name}: no difference, and {program} runs on the copy",
                                          f"{found} differences; {'runs' if has_run else 'fails'}", found == 0 and has_run))
    return measure.Section(
        "Real folders beside rsync",
        ["", "seed, s", "p2p, s", "rsync, s", "p2p's wire, MiB", "rsync's wire, MiB", "differences", "the copy runs"], rows, targets,
        f"`seed --archive` and `fetch --same-owner` beside `rsync -aHSX` from a daemon, over loopback to the disk; {options.rounds} rounds. "
        "p2p encrypts, and syncs before it exits; rsync does neither. Differences are the lines of `rsync -aHXnci`, except special files.")


def write_image(path: pathlib.Path, size: int, offsets: list[int]) -> None:
    with open(path, "wb") as file:
        file.truncate(size)
        for offset in offsets:
            os.pwrite(file.fileno(), os.urandom(SCATTERED_BLOCK), offset)


def disk_bytes_of_copy(source: pathlib.Path, offsets: list[int], copy: pathlib.Path) -> int:
    with open(source, "rb") as ours, open(copy, "rb") as theirs:
        if copy.stat().st_size != source.stat().st_size or any(
                os.pread(ours.fileno(), SCATTERED_BLOCK, at) != os.pread(theirs.fileno(), SCATTERED_BLOCK, at) for at in offsets):
            sys.exit(f"{copy} differs from its source")
    return copy.stat().st_blocks * 512


def sparse_images(options: argparse.Namespace) -> measure.Section:
    size, data, rounds = options.image_mib * MIB, options.data_mib * MIB, min(options.rounds, 3)
    blocks, filled = size // SCATTERED_BLOCK, data // SCATTERED_BLOCK
    rows, targets = [], []
    for name, places in (("in one place", list(range(blocks // 2, blocks // 2 + filled))),
                         ("scattered", random.Random(1).sample(range(blocks), filled))):
        with Servers(options.binary, in_memory=True) as servers:
            source, offsets = servers.folder / "image", [place * SCATTERED_BLOCK for place in places]
            write_image(source, size, offsets)
            runs = servers.copy_in_turn(servers.serve(source, ()), rounds, functools.partial(disk_bytes_of_copy, source, offsets))
        disks = {program: max(each.result for each in runs[program]) for program in runs}
        rows += [[f"{name}, {program}", f"{servers.seed_seconds:.2f}" if program == P2P else "", walls(runs[program]),
                  f"{wire_mib(runs[program]):.0f}", f"{disks[program] / MIB:.0f}"] for program in runs]
        disk, wire, wall = disks[P2P] / data, wire_mib(runs[P2P]) * MIB / data, measure.ratio(runs[P2P], runs[RSYNC], "wall")
        targets += [measure.Target(f"{name}: disk and wire within 1.1 times the data", f"{disk:.2f} and {wire:.2f}", max(disk, wire) <= 1.1),
                    measure.Target(f"{name}: less than rsync's time", f"{wall:.2f}", wall < 1)]
    return measure.Section(
        "A sparse image beside rsync", ["", "seed, s", "copy, s", "wire, MiB", "disk, MiB"], rows, targets,
        f"{options.image_mib} MiB with {options.data_mib} MiB of random data, in one place or scattered in blocks of "
        f"{SCATTERED_BLOCK >> 10} KiB. Over loopback to tmpfs; {rounds} rounds. `rsync -aHSX` does not compress, so it sends the zeros.")


def stamps_of(root: pathlib.Path) -> set[tuple[int, int]]:
    statuses = (os.stat(os.path.join(folder, name)) for folder, _, names in os.walk(root) for name in names)
    return {(status.st_ino, status.st_ctime_ns) for status in statuses}


def update_in_turn(servers: Servers, source: pathlib.Path, flags: tuple[str, ...], rounds: int) -> dict[str, dict[str, list[Run]]]:
    """Each round seeds a new version. A Run's result is the number of files that it has written or touched."""
    servers.clear_targets()
    for command in servers.serve(source, flags, updates=True).values():
        run(*command)
    files, dice = sorted(source.glob("*/*/*")), random.Random(len(flags))
    runs: dict[str, dict[str, list[Run]]] = {case: {P2P: [], RSYNC: []} for case in ("changed", "again")}
    for _ in range(rounds):
        servers.seeders.close()
        for path in dice.sample(files, CHANGED_FILES):
            path.write_bytes(os.urandom(path.stat().st_size + dice.randrange(1, 10_000)))
        commands = servers.serve(source, flags, updates=True)
        for program, command in commands.items():
            target = servers.target(program)
            before = stamps_of(target)
            runs["changed"][program].append(servers.timed(command, lambda: len(stamps_of(target) - before)))
            runs["again"][program].append(servers.timed(command, lambda: 0))
    run("diff", "-r", source, servers.target(P2P))
    return runs


def updates(options: argparse.Namespace) -> measure.Section:
    rows, targets = [], []
    with Servers(options.binary, in_memory=False) as servers:
        source = make_tree(servers.folder / "tree", options.files, 4096)
        for name, flags in (("with `--archive`", ("--archive",)), ("without", ())):
            cases = update_in_turn(servers, source, flags, options.rounds)
            runs = cases["changed"]
            written = {program: max(each.result for each in runs[program]) for program in runs}
            rows += [[f"{name}, {program}", walls(runs[program]), f"{wire_mib(runs[program]):.1f}", written[program],
                      walls(cases["again"][program])] for program in runs]
            wall = measure.ratio(runs[P2P], runs[RSYNC], "wall")
            targets += [measure.Target(f"{name}: writes only the changed files", str(written[P2P]), written[P2P] == CHANGED_FILES),
                        measure.Target(f"{name}: at most rsync's time", f"{wall:.2f}", wall <= 1)]
    return measure.Section(
        "An update beside rsync", ["", "s", "wire, MiB", "files written", "the same command again, s"], rows, targets,
        f"{CHANGED_FILES} of {options.files} files of 4 KiB change their data and size. `fetch --update --delete` beside "
        f"`rsync -aHSX --delete`, over loopback to the disk, with warm caches; {options.rounds} rounds, each with a new version. "
        f"A file counts as written if its inode or ctime has changed. Seeding a version takes {servers.seed_seconds:.1f} s, which is not counted.")


def python_import(options: argparse.Namespace) -> measure.Section:
    imported, whole, copied = [], [], []
    with measure.scratch_folder() as folder:
        library = folder / "library"
        mount.copy_python_library(library)
        with mount.Bench(folder, options.binary, library, mount.HUNDRED_MEGABIT, seed_flags=("--archive",)) as bench:
            far, near = (network.within(bench.namespace(host)) for host in (paths.FAR, paths.NEAR))
            bench.stack.callback(measure.stop, subprocess.Popen(rsync_daemon(folder, bench.address), stdin=subprocess.DEVNULL, preexec_fn=far))
            for _ in range(options.rounds):
                with bench.mounted() as mounted:
                    began = time.monotonic()
                    imported.append(mount.import_json(mounted))
                    bench.wait_until_whole()
                    whole.append(time.monotonic() - began)
                url = f"rsync://{bench.address}:{RSYNC_PORT}/all/library/"
                copied.append(measure.timed([*RSYNC_COMMAND, url, folder / "copy"], preexec_fn=near).wall)
                measure.remove_tree(folder / "copy")
    share = statistics.median(one / all_ for one, all_ in zip(imported, whole))
    return measure.Section(
        "Mount: starting a program from an archive", ["`import json` from the mount, s", "whole download, s", "rsync of the folder, s"],
        [[measure.spread(imported), measure.spread(whole), measure.spread(copied)]],
        [measure.Target("at most a tenth of the time of the whole", f"{share:.3f}", share <= 0.1)],
        f"Debian's Python library, seeded with `--archive` and mounted with an empty cache, over 100 Mbit/s with a round trip of 1 ms; "
        f"{options.rounds} rounds.")


def kills(options: argparse.Namespace) -> measure.Section:
    with Servers(options.binary, in_memory=True) as servers:
        sources = update_kills.make_versions(servers.folder / "sources")
        commands = [servers.serve(source, updates=True) for source in sources]
        outcomes = {}
        for program, count in ((P2P, options.kills), (RSYNC, options.kills // 5)):
            measure.remove_tree(servers.folder / "targets", ignore_errors=True)
            outcomes[program] = update_kills.kill_updates(
                lambda version: subprocess.Popen(commands[version][program], start_new_session=True),
                sources, servers.target(program), count)
    ours = outcomes[P2P]
    for fault in ours.faults:
        print(fault, file=sys.stderr)
    return measure.Section(
        "Killed updates", ["", "kills", "that left both old and new files", "faults"],
        [[program, each.kills, each.mixed, len(each.faults)] for program, each in outcomes.items()],
        [measure.Target(f"{options.kills} kills: each file is old or new, and the next run completes",
                        f"{len(ours.faults)} faults", ours.kills == options.kills and not ours.faults)],
        f"SIGKILL during an update of {update_kills.FILES} files, of which half change their data. Half of the kills come at a random time, and "
        "half just after a random file was replaced. A fault is a file whose data, mode and time are those of neither version, or a next run "
        "that does not complete.")


def sections(options: argparse.Namespace) -> Iterator[measure.Section]:
    missing = [program for program in ("rsync", "debootstrap", "ip") if not shutil.which(program)]
    if missing or os.geteuid() != 0:
        print(f"trees: not measured: it needs {' and '.join(missing) or 'root'}", file=sys.stderr)
        return
    for part, section in zip(PARTS, (real_folders, sparse_images, updates, python_import, kills)):
        if part in options.part:
            yield section(options)


def extend(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--part", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--image-mib", type=int, default=20 << 10)
    parser.add_argument("--data-mib", type=int, default=200)
    parser.add_argument("--files", type=int, default=50_000)
    parser.add_argument("--kills", type=int, default=300)
    parser.add_argument("--cache", type=pathlib.Path, default=pathlib.Path.home() / ".cache/p2p-bench",
                        help="where the debootstrap root is kept")


if __name__ == "__main__":
    measure.main(__doc__, sections, extend)
