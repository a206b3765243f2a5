"""Random histories of a prefix. Each fetch is compared with s5cmd, and with the same command without an agent on an equal disk."""

import argparse
import collections
import contextlib
import os
import pathlib
import random
import shutil
import subprocess
from collections.abc import Iterator

from tools.lab.cluster import network
from tools.lab.cluster.s3 import start_agents
from tools.lab.cluster.s3_testbed import BUCKET, MIB, SERVER, TIMEOUT_S, S3Testbed, Tree, read_tree
from tools.lab.cluster.testbed import Command, Failed
from tools.lab.cluster.trees import remove_tree

NAMES = ("a", "b.bin", "c d+%41", "sub/a", "sub/deep/grüße", "sub.txt", "z/last")
SIZES = (0, 1, 1000, 1000, 65_536, 70_000, 70_000, 300_000)
# A small disk has room for some whole MiB, and for the small files and all records. So a few pages never decide whether a fetch fits.
SMALL_DISK_SIZES = (0, 1000, MIB, MIB, MIB, 2 * MIB)
SLACK_BYTES = 3 * MIB // 4
DISK_BYTES = 24 * MIB
DISK_FULL = 6


def delivered(copy: pathlib.Path) -> Tree:
    """Without the partial download that a failed fetch may leave."""
    return {name: data for name, data in read_tree(copy).items() if ".p2p-" not in name}


def differences(one: Tree, other: Tree) -> list[str]:
    return sorted({name for name, _ in one.items() ^ other.items()})


class History:
    def __init__(self, bed: S3Testbed, binary: str, agents: dict[str, list[object]], seed: int) -> None:
        self.bed, self.binary, self.agents = bed, binary, agents
        self.rng, self.prefix = random.Random(seed), f"s3://{BUCKET}/history-{seed}/"
        self.copy = self.rng.choice(("auto", "none", "none", "link"))
        self.free_bytes = self.rng.choice((0, self.rng.randint(2, 8) * MIB + SLACK_BYTES))  # 0: the whole disk
        self.objects: Tree = {}
        self.story = [f"--seed {seed}, {self.free_bytes or 'all'} bytes free"]
        self.outcomes = collections.Counter[str]()

    def copies_on(self, host: str) -> tuple[pathlib.Path, pathlib.Path]:
        """The one under test, and the one without an agent."""
        return self.bed.copy_on(host), self.bed.disk_of(f"{host}-alone") / "copy"

    def clear_disks(self) -> None:
        remove_tree(self.bed.work / f"other-{SERVER}", ignore_errors=True)
        for host in self.bed.hosts:
            self.bed.output_of(Command(host, [self.binary, "gc", *self.agents[host]]))
            for disk in (copy.parent for copy in self.copies_on(host)):
                for path in set(disk.iterdir()) - {self.bed.store_on(host)}:
                    remove_tree(path) if path.is_dir() else path.unlink()
                if self.free_bytes:
                    with open(disk / "filler", "wb") as filler:
                        os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(disk).free - self.free_bytes)

    def change_prefix(self) -> None:
        rng, objects = self.rng, self.objects
        sizes, zeros = (SMALL_DISK_SIZES, bytes(1000)) if self.free_bytes else (SIZES, bytes(70_000))
        changes: dict[str, bytes | None] = {} if objects else {"stays": b"both programs refuse an empty prefix"}
        for name in rng.sample(NAMES, rng.randint(1, 3 if objects else len(NAMES))):
            same_size, fresh = rng.randbytes(len(objects.get(name, b"new"))), rng.randbytes(rng.choice(sizes))
            changes[name] = rng.choice([None, same_size, fresh, rng.choice([zeros, *objects.values()]), *[fresh] * 3 * bool(self.free_bytes)])
        self.bed.change_objects(self.prefix, changes)
        self.objects = {name: data for name, data in (objects | changes).items() if data is not None}
        self.story.append(f"new sizes: { {name: data if data is None else len(data) for name, data in changes.items()} }")

    def act_as_user(self, host: str) -> list[str]:
        """Changes the copies. Returns the flags of the next fetch."""
        theirs = self.bed.work / f"other-{SERVER}"
        if self.rng.random() < 0.2:
            self.story.append(f"{host}: gc")
            self.bed.output_of(Command(host, [self.binary, "gc", *self.agents[host]]))
        if self.rng.random() < 0.3:
            self.story.append(f"{host}: delete the file a, and add a stray one")
            for copy in (*self.copies_on(host), theirs):
                copy.mkdir(exist_ok=True)
                (copy / "a").unlink(missing_ok=True)
                with contextlib.suppress(OSError):  # a failed fetch has filled the disk
                    (copy / "stray").write_text("surplus")
        # Only an update, none and link promise to need no space for a second copy.
        way = "update" if self.copy == "auto" else self.rng.choice(("update", "update", "overwrite", "delete"))
        if way == "delete":
            self.story.append(f"{host}: delete the copy")
            for copy in self.copies_on(host):
                remove_tree(copy, ignore_errors=True)
            return []
        return ["--update", "--delete"] if way == "update" else ["--overwrite"]

    def fetch(self, host: str, copy: pathlib.Path, flags: list[object]) -> subprocess.CompletedProcess[bytes]:
        free = shutil.disk_usage(copy.parent).free
        done = self.bed.run_on(host, "timeout", TIMEOUT_S, self.binary, "fetch", self.prefix, "-o", copy, *flags)
        self.story.append(f"{host}, {free} bytes free: fetch {' '.join(map(str, flags))}: exit code {done.returncode}")
        if done.returncode:
            self.story.append(f"  {done.stderr.decode(errors='replace').strip()[-400:]}")
        self.check(done.returncode == 0 or done.returncode == DISK_FULL and self.free_bytes, "the fetch fails")
        wrong = differences(read_tree(copy), self.objects)
        self.check(done.returncode or not wrong, f"the copy of p2p differs in {wrong}")
        return done

    def step(self) -> bool:
        """Returns whether the two disks are still equal."""
        self.change_prefix()
        host = self.rng.choice(self.bed.hosts)
        flags, (ours, alone) = self.act_as_user(host), self.copies_on(host)
        self.bed.output_of(self.bed.s5cmd_sync(SERVER, self.prefix))
        wrong = differences(read_tree(self.bed.work / f"other-{SERVER}"), self.objects)
        self.check(not wrong, f"the copy of s5cmd differs in {wrong}")
        way: list[object] = ["--no-agent"] if self.rng.random() < 0.2 else ["--copy", self.copy, *self.agents[host]]
        if way == ["--no-agent"] and self.free_bytes:  # such a fetch does not make the agent evict
            self.bed.output_of(Command(host, [self.binary, "gc", *self.agents[host]]))
        expected, code = self.fetch(host, alone, [*flags, "--no-agent"]).returncode, self.fetch(host, ours, [*flags, *way]).returncode
        if expected and not code and self.copy != "none":  # hard links to an older version take no space
            self.outcomes["fit only with an agent"] += 1
            return False
        self.check(code == expected, f"exit code {code}, but {expected} without an agent")
        wrong = differences(delivered(ours), delivered(alone))
        self.check(not wrong, f"the copy differs from that without an agent in {wrong}")
        self.outcomes["found no space either way" if code else "succeeded"] += 1
        return True

    def check(self, condition: object, problem: str) -> None:
        if not condition:
            raise Failed("\n    ".join([problem, *self.story]))

    def run(self) -> None:
        self.clear_disks()
        for _ in range(self.rng.randint(2, 5)):
            if not self.step():
                break


@contextlib.contextmanager
def small_disk(folder: pathlib.Path) -> Iterator[None]:
    folder.mkdir(exist_ok=True)
    network.run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "none", str(folder))
    try:
        yield
    finally:
        network.run("umount", "--lazy", str(folder))


def compare_histories(bed: S3Testbed, options: argparse.Namespace) -> None:
    outcomes, failures = collections.Counter[str](), 0
    with contextlib.ExitStack() as disks:
        for host in bed.hosts:
            disks.enter_context(small_disk(bed.disk_of(host)))
            disks.enter_context(small_disk(bed.disk_of(f"{host}-alone")))
        agents = start_agents(bed, options.binary)
        for seed in range(options.seed, options.seed + options.histories):
            history = History(bed, options.binary, agents, seed)
            try:
                history.run()
            except Failed as problem:
                failures += 1
                print(f"  {problem}", flush=True)
            outcomes += history.outcomes
    print(f"  {options.histories} histories from seed {options.seed}. Fetches:", ", ".join(f"{count} {what}" for what, count in outcomes.items()))
    if failures:
        raise Failed(f"{failures} histories failed")
