#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Kills an agent by SIGKILL in the middle of copying out, pinning, seeding and removing, and looks whether it lost
anything: what a command said with exit code 0 must hold after the restart, without hashing anything again, and a command
that was cut off must do its work when it is typed again."""

import argparse
import json
import os
import pathlib
import random
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

from tools.lab.bench import measure

CONTENTS = 6
FILES = 60  # of a content
FILE_BYTES = 40_000
OPERATIONS = ("copy-out", "pin", "seed", "remove")


class Lost(Exception):
    pass


class Host:
    """An agent that is started and killed, and what its commands were promised."""

    def __init__(self, binary: pathlib.Path, folder: pathlib.Path, random_numbers: random.Random) -> None:
        self.binary, self.folder, self.random = binary, folder, random_numbers
        self.socket = folder / "agent.sock"
        self.env = {key: value for key, value in os.environ.items() if not key.startswith("P2P_")}
        self.env |= {"XDG_STATE_HOME": str(folder / "state"), "P2P_AGENT": str(self.socket)}
        self.agent: subprocess.Popen[bytes] | None = None
        self.promised: dict[str, dict[str, bool]] = {}  # id: pinned, and whether the agent must have it whole
        self.longest = dict.fromkeys(OPERATIONS, 0.05)  # seconds until a kill, at most

    def start(self) -> None:
        self.agent = subprocess.Popen([self.binary, "agent", "--store", self.folder / "store", "--socket", self.socket,
                                       "--listen", "127.0.0.1:0"], env=self.env, stderr=open(self.folder / "log", "ab"))
        deadline = time.monotonic() + 30
        while self.command("list").wait() != 0:
            if self.agent.poll() is not None or time.monotonic() > deadline:
                raise Lost("the agent does not come back")
            time.sleep(0.01)

    def command(self, *arguments: object) -> subprocess.Popen[bytes]:
        return subprocess.Popen([self.binary, *map(str, arguments)], env=self.env, stdout=subprocess.PIPE,
                                stderr=subprocess.DEVNULL)

    def contents(self) -> dict[str, dict[str, object]]:
        text, _ = self.command("list", "--json").communicate()
        return {entry["id"]: entry for entry in map(json.loads, text.splitlines())}

    def kill_during(self, operation: str, *arguments: object) -> int:
        """The command's exit code. The agent dies at any moment of its usual time, or shortly after."""
        assert self.agent
        begun = time.monotonic()
        process = self.command(*arguments)
        delay = self.random.uniform(0, self.longest[operation])
        while process.poll() is None and time.monotonic() - begun < delay:
            time.sleep(0.0005)
        # So that about two in three are cut off, however fast the machine is.
        self.longest[operation] *= 1.05 if process.poll() is None else 0.9
        self.agent.kill()
        self.agent.wait()
        process.communicate()
        return process.returncode

    def check(self) -> None:
        """After a restart: everything promised is there, as promised, and nothing is hashed again."""
        found = self.contents()
        for name, promise in self.promised.items():
            entry = found.get(name)
            if entry is None:
                raise Lost(f"{name[:12]} is gone")
            if promise["whole"] and (entry["state"] != "complete" or entry["activity"] == "checking" or entry["problem"]):
                raise Lost(f"{name[:12]} was complete, and is {entry['state']}, {entry['activity']} {entry['problem']}")
            if entry["pinned"] != promise["pinned"]:
                raise Lost(f"{name[:12]} is {'' if entry['pinned'] else 'not '}pinned")


def same(one: pathlib.Path, other: pathlib.Path) -> bool:
    return subprocess.run(["diff", "-r", one, other], capture_output=True, check=False).returncode == 0


class Kills:
    """One operation after another on random contents, each cut off by a kill of the agent."""

    def __init__(self, host: Host, links: dict[str, tuple[str, pathlib.Path]], own: list[pathlib.Path]) -> None:
        self.host, self.links, self.own = host, links, own
        self.cut_off = dict.fromkeys(OPERATIONS, 0)
        self.steps: dict[str, Callable[[], None]] = {
            "copy-out": self.copy_out, "pin": self.pin, "seed": self.seed, "remove": self.remove}

    def run(self, operation: str) -> None:
        self.steps[operation]()
        self.host.check()

    def copy_out(self) -> None:
        name, (link, source) = self.host.random.choice(list(self.links.items()))
        target = self.host.folder / "out"
        code = self.host.kill_during("copy-out", "fetch", link, "-o", target)
        if code != 0:
            self.cut_off["copy-out"] += 1
        self.host.start()
        if code != 0 and self.host.command("fetch", link, "-o", target).wait() != 0:
            raise Lost(f"{name[:12]} cannot be copied out again")
        if not same(source, target):
            raise Lost(f"{name[:12]} was copied out otherwise than it is")
        measure.remove_tree(target)
        self.host.promised.setdefault(name, {"pinned": False})["whole"] = True

    def pin(self) -> None:
        stored = [name for name in self.host.promised if name in self.links]
        if not stored:
            return self.copy_out()
        name = self.host.random.choice(stored)
        wanted = not self.host.promised[name]["pinned"]
        code = self.host.kill_during("pin", "pin" if wanted else "unpin", name)
        self.host.start()
        if code == 0:
            self.host.promised[name]["pinned"] = wanted
        else:
            self.cut_off["pin"] += 1
            self.host.promised[name]["pinned"] = bool(self.host.contents()[name]["pinned"])
        return None

    def seed(self) -> None:
        path = self.host.random.choice(self.own)
        (path / "version").write_text(str(self.host.random.random()))  # another content each time
        before = set(self.host.contents())
        code = self.host.kill_during("seed", "seed", path)
        self.host.start()
        if code != 0:
            self.cut_off["seed"] += 1
            if self.host.command("seed", path).wait() != 0:
                raise Lost(f"{path.name} cannot be seeded again")
        found = self.host.contents()
        served = [name for name, entry in found.items() if entry["source"] == str(path)]
        if len(served) != 1 or served[0] in before:
            raise Lost(f"{path.name} is served as {len(served)} contents, {'the old' if served else 'no'} one")
        for name in before - set(found):
            self.host.promised.pop(name, None)  # the version before of this path
        self.host.promised[served[0]] = {"pinned": False, "whole": True}

    def remove(self) -> None:
        if not self.host.promised:
            return self.copy_out()
        name = self.host.random.choice(list(self.host.promised))
        code = self.host.kill_during("remove", "rm", name)
        self.host.start()
        there = name in self.host.contents()
        if code == 0 and there:
            raise Lost(f"{name[:12]} was removed, and is back")
        if code != 0:
            self.cut_off["remove"] += 1
        if not there:
            del self.host.promised[name]
        return None


def make_folder(path: pathlib.Path) -> pathlib.Path:
    path.mkdir()
    for number in range(FILES):
        (path / f"file-{number}").write_bytes(os.urandom(FILE_BYTES))
    return path


def extend(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--kills", type=int, default=600)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))


def sections(options: argparse.Namespace) -> Iterator[measure.Section]:
    numbers = random.Random(options.seed)
    print(f"--seed {options.seed}", file=sys.stderr)
    with measure.scratch_folder() as folder:
        host = Host(options.binary, folder, numbers)
        links, seeders = {}, []
        for number in range(CONTENTS):
            source = make_folder(folder / f"content-{number}")
            seeder = measure.Seeder(options.binary, source, folder / "seeders", "--no-agent")
            seeders.append(seeder)
            text = subprocess.run([options.binary, "inspect", seeder.link, "--json"], capture_output=True, check=True).stdout
            links[json.loads(text)["content"]] = (seeder.link, source)
        own = [make_folder(folder / f"own-{number}") for number in range(2)]
        kills = Kills(host, links, own)
        counts, lost = dict.fromkeys(OPERATIONS, 0), []
        host.start()
        try:
            for number in range(options.kills):
                operation = OPERATIONS[number % len(OPERATIONS)]
                counts[operation] += 1
                try:
                    kills.run(operation)
                except Lost as what:
                    lost.append(f"{operation} {number}: {what}")
                    print(lost[-1], file=sys.stderr, flush=True)
                    host.promised = {name: {"pinned": bool(entry["pinned"]), "whole": entry["state"] == "complete"}
                                     for name, entry in host.contents().items()}
        finally:
            if host.agent:
                host.agent.kill()
                host.agent.wait()
            for seeder in seeders:
                seeder.stop()
    rows = [[name, counts[name], kills.cut_off[name], sum(text.startswith(name) for text in lost)] for name in OPERATIONS]
    yield measure.Section(
        "An agent that is killed", ["killed during", "kills", "of them before the answer", "lost something"], rows,
        [measure.Target("nothing lost", f"{len(lost)} of {sum(counts.values())} kills lost something", not lost)],
        f"SIGKILL at a random moment of a command, {FILES} files of {FILE_BYTES // 1000} KB a content; after each restart "
        "all that any command was promised is held against what the agent has.")


if __name__ == "__main__":
    measure.main(__doc__, sections, extend)
