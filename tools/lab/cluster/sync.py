#!/usr/bin/env python3
"""Measures what the second version costs: `p2p fetch --update --delete` beside `s5cmd sync --delete`, against a MinIO server.

  agents     3 hosts with agents, 20 objects of 2 MiB
  alone      the same on one host without an agent
  many       one host without an agent, 100,000 objects of 1 KiB
  hub        a model of 20 files on a mock hub, through an agent, beside `hf download`
  histories  no figures: compares the copies of both programs in random histories of a prefix

Needs root, and minio, s5cmd and hf, which it installs from conda-forge if micromamba is there.
Exit code 1: a fetch failed, or a copy differs. 77: the lab cannot run here.
"""

import argparse
import collections
import os
import pathlib
import random
import shutil
import statistics
import sys
from collections.abc import Callable

sys.dont_write_bytecode = True
sys.path.append(str(pathlib.Path(__file__).resolve().parents[3] / "tests/e2e"))

import network  # noqa: E402
from object_stores import Hub  # noqa: E402
from s3 import BUILD, start_agents  # noqa: E402
from s3_testbed import BUCKET, SERVER, TIMEOUT_S, Load, S3Testbed, find_tools  # noqa: E402
from testbed import Command, Failed, executable, positive, run_lab  # noqa: E402
from trees import remove_tree  # noqa: E402

ROWS = {"agents": Load(20, 40, hosts=3, uses_agents=True), "alone": Load(20, 40), "many": Load(100_000, 100_000 / 1024),
        "hub": Load(1, 1, uses_agents=True), "histories": Load(1, 1, hosts=2, uses_agents=True)}
NAMES = ("a", "b.bin", "c d+%41", "sub/a", "sub/deep/grüße", "sub.txt", "z/last")
SIZES = (0, 1, 1000, 1000, 65_536, 70_000, 70_000, 300_000)
MIB = 2**20

Tree = dict[str, bytes]


def read_tree(root: pathlib.Path) -> Tree:
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


def stored_bytes(bed: S3Testbed) -> int:
    files = (path.stat() for path in (bed.work / f"store-{bed.hosts[0]}").rglob("*") if path.is_file())
    return sum({status.st_ino: status.st_size for status in files}.values())


def change_objects(bed: S3Testbed, prefix: str, changes: dict[str, bytes | None]) -> None:
    lines = []
    for number, (name, data) in enumerate(changes.items()):
        (bed.work / f"upload-{number}").write_bytes(data or b"")
        lines.append(f"rm --raw '{prefix}{name}'" if data is None else f"cp --raw '{bed.work}/upload-{number}' '{prefix}{name}'")
    (bed.work / "commands").write_text("\n".join(lines) + "\n")
    bed.output_of(Command(SERVER, [bed.tools["s5cmd"], "--log", "error", "run", bed.work / "commands"]))


def s5cmd_sync(bed: S3Testbed, host: str, prefix: str) -> Command:
    return Command(host, [bed.tools["s5cmd"], "--log", "error", "sync", "--delete", f"{prefix}*", f"{bed.work}/other-{host}/"])


def print_costs(rounds: int, changes: dict[str, Callable[[], object]], run: dict[str, Callable[[], list[float]]], headings: str) -> None:
    results = collections.defaultdict(list)
    for each in run.values():
        each()  # the first copy
    for number in range(rounds):
        for change, apply in changes.items():
            apply()
            for name in list(run)[::-1 if number % 2 else 1]:
                results[change, name].append(run[name]())
    print(f"  {'':22} {headings}")
    for (change, name), runs in results.items():
        print(f"  {change:16}{name:6}", *(f"{statistics.median(column):13.2f}" for column in zip(*runs)), flush=True)


def measure_prefix(bed: S3Testbed, fetch: dict[str, list[object]], options: argparse.Namespace) -> None:
    prefix, size = f"s3://{BUCKET}/data/", bed.load.object_bytes
    for host in bed.hosts:  # s5cmd would take minutes for the first copy of many objects
        shutil.copytree(bed.sources, bed.work / f"other-{host}", copy_function=shutil.copyfile)

    def cost(commands: list[Command]) -> list[float]:
        before, stored = bed.network.counters(), stored_bytes(bed)
        seconds = max(bed.run_together(commands, TIMEOUT_S))
        after = bed.network.counters()
        return [seconds, (after[SERVER][0] - before[SERVER][0]) / MIB, max(after[host][1] - before[host][1] for host in bed.hosts) / MIB,
                (stored_bytes(bed) - stored) / MIB]

    print_costs(options.rounds, {"no change": lambda: None, "one changed": lambda: change_objects(bed, prefix, {bed.names[0]: os.urandom(size - 7)}),
                                 "one added": lambda: change_objects(bed, prefix, {"new": os.urandom(size)}),
                                 "one deleted": lambda: change_objects(bed, prefix, {"new": None})},
                {"p2p": lambda: cost([Command(host, [*fetch[host], prefix]) for host in bed.hosts]),
                 "s5cmd": lambda: cost([s5cmd_sync(bed, host, prefix) for host in bed.hosts])},
                "      seconds   origin, MiB received, MiB   stored, MiB")
    if any(read_tree(bed.copy_on(host)) != read_tree(bed.work / f"other-{host}") for host in bed.hosts):
        raise Failed("the copies of p2p and s5cmd differ")


def measure_hub(bed: S3Testbed, fetch: dict[str, list[object]], options: argparse.Namespace) -> None:
    host = bed.hosts[0]
    with network.inside(bed.network.namespace(host)):
        hub = Hub({f"shard-{number}.bin": os.urandom(2 * MIB) for number in range(20)})
    hub.storage.url = hub.storage.url.replace("127.0.0.1", "localhost")  # hf tells a CDN from the hub by its host name

    def cost(*words: object) -> list[float]:
        sent, stored = hub.sent + hub.storage.sent, stored_bytes(bed)
        seconds = bed.run_together([Command(host, words, {"HF_ENDPOINT": hub.url, "HF_HUB_DISABLE_TELEMETRY": "1"})], TIMEOUT_S)[0]
        return [seconds, (hub.sent + hub.storage.sent - sent) / MIB, (stored_bytes(bed) - stored) / MIB]

    print_costs(options.rounds, {"README changed": lambda: hub.push({**hub.files, "README.md": os.urandom(1000)}),
                                 "one changed": lambda: hub.push({**hub.files, "shard-3.bin": os.urandom(2 * MIB)})},
                {"p2p": lambda: cost(*fetch[host], "hf://org/model"), "hf": lambda: cost(bed.tools["hf"], "download", "org/model")},
                "      seconds   origin, MiB   stored, MiB")
    hub.close()
    if read_tree(bed.copy_on(host)) != hub.files:
        raise Failed("the copy differs from the model")


def compare_history(bed: S3Testbed, fetch: dict[str, list[object]], seed: int) -> None:
    rng, prefix = random.Random(seed), f"s3://{BUCKET}/history-{seed}/"
    objects: Tree = {}
    theirs = bed.work / f"other-{SERVER}"
    for step in range(rng.randint(2, 5)):
        changes: dict[str, bytes | None] = {} if objects else {"stays": b"both programs refuse an empty prefix"}
        for name in rng.sample(NAMES, rng.randint(1, 3 if objects else len(NAMES))):
            same_size = rng.randbytes(len(objects.get(name, b"new")))
            changes[name] = rng.choice([None, same_size, rng.randbytes(rng.choice(SIZES)), rng.choice([bytes(70_000), *objects.values()])])
        change_objects(bed, prefix, changes)
        objects = {name: data for name, data in (objects | changes).items() if data is not None}
        host = rng.choice(bed.hosts)
        command, ours = [*fetch[host], prefix], bed.copy_on(host)
        if rng.random() < 0.3:
            command[command.index("--agent"):-1] = ["--no-agent"]
        elif rng.random() < 0.2:
            bed.output_of(Command(host, [command[0], "gc", *command[-3:-1]]))
        for copy in (ours, theirs) if rng.random() < 0.3 else ():
            copy.mkdir(exist_ok=True)
            (copy / "a").unlink(missing_ok=True)
            (copy / "stray").write_text("surplus")
        bed.run_together([Command(host, command), s5cmd_sync(bed, SERVER, prefix)], TIMEOUT_S)
        for program, copy in (("p2p", ours), ("s5cmd", theirs)):
            if wrong := sorted({name for name, _ in read_tree(copy).items() ^ objects.items()}):
                raise Failed(f"--seed {seed}, step {step + 1}: the copy of {program} differs in {wrong}")
    for copy in (theirs, *map(bed.copy_on, bed.hosts)):
        remove_tree(copy, ignore_errors=True)


def compare_histories(bed: S3Testbed, fetch: dict[str, list[object]], options: argparse.Namespace) -> None:
    for seed in range(options.seed, options.seed + options.histories):
        compare_history(bed, fetch, seed)
    print(f"  {options.histories} histories from seed {options.seed}: the copies are equal")


def run(options: argparse.Namespace) -> int:
    for row in options.rows or ROWS:
        tools = find_tools(options.tools, {"hf": "huggingface_hub"} if row == "hub" else {})
        print(row, flush=True)
        with S3Testbed(ROWS[row], tools, options.folder, None) as bed:
            bed.start_server()
            with bed.trial():
                flags = start_agents(bed, options.binary) if bed.load.uses_agents else {}
                fetch = {host: [options.binary, "fetch", "-o", bed.copy_on(host), "--update", "--delete", *flags.get(host, ["--no-agent"])]
                         for host in bed.hosts}
                {"hub": measure_hub, "histories": compare_histories}.get(row, measure_prefix)(bed, fetch, options)
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="all by default")
    parser.add_argument("--binary", type=executable, default=str(BUILD / "release/bin/p2p"))
    parser.add_argument("--tools", type=pathlib.Path, default=BUILD / "s3-tools", metavar="FOLDER", help="conda environment with the other programs")
    parser.add_argument("--rounds", type=positive(int), default=3, help="of each change; the figures are medians (default: 3)")
    parser.add_argument("--histories", type=positive(int), default=500, help="(default: 500)")
    parser.add_argument("--seed", type=int, default=1, help="of the first history (default: 1)")
    parser.add_argument("--folder", default="/dev/shm", help="for objects, stores and copies (default: %(default)s)")
    options = parser.parse_intermixed_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"there is no row {', '.join(sorted(unknown))}")
    return run_lab("sync", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
