"""Kills updates between two versions of a tree, and checks what they leave. Used by real_trees.py and the end-to-end tests."""

import contextlib
import dataclasses
import os
import pathlib
import random
import signal
import subprocess
import time
from collections.abc import Callable

FILES = 240
TIMEOUT_S = 60
# An update may end before the signal arrives; that try does not count.
TRIES_PER_KILL = 20

FileState = tuple[bytes, int, int]  # data, mode, mtime


@dataclasses.dataclass
class Outcome:
    kills: int = 0
    mixed: int = 0  # kills that left both old and new files
    faults: list[str] = dataclasses.field(default_factory=list)


def make_versions(folder: pathlib.Path) -> list[pathlib.Path]:
    """Half of the files differ in data, size and time. Others differ in mode, are in one version only, or are equal."""
    versions = [folder / name / "tree" for name in ("first", "second")]
    for version, root in enumerate(versions):
        for number in range(FILES):
            kind, path = number % 8, root / f"folder-{number % 7}" / f"file-{number}"
            if kind == 4 + version:
                continue
            variant = version if kind < 4 else 0
            dice = random.Random(2 * number + variant)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(dice.randbytes(dice.randrange(300_000 if number % 40 == 0 else 10_000)))
            path.chmod(0o600 if kind == 0 or (kind == 6 and version) else 0o644)
            os.utime(path, (1_600_000_000 + variant,) * 2)
            if kind == 1:
                os.link(path, path.with_suffix(".link"))
    return versions


def files_of(root: pathlib.Path) -> dict[str, FileState]:
    found = {}
    for path in root.rglob("*"):
        if path.is_file():
            status = path.stat()
            found[str(path.relative_to(root))] = (path.read_bytes(), status.st_mode, status.st_mtime_ns)
    return found


def inode_of(path: pathlib.Path) -> int | None:
    with contextlib.suppress(FileNotFoundError):
        return path.stat().st_ino
    return None


def kill_updates(start: Callable[[int], subprocess.Popen[bytes]], versions: list[pathlib.Path], target: pathlib.Path,
                 kills: int) -> Outcome:
    """`start(i)` begins, in a new session, an update of `target` to versions[i] that deletes other files.

    Half of the kills come at a random time. The others come when a random file is replaced, since that phase is short.
    """
    dice, outcome = random.Random(1), Outcome()
    states = [files_of(version) for version in versions]
    replaced = sorted(path for path in states[0].keys() & states[1].keys() if states[0][path][0] != states[1][path][0])

    def complete(version: int) -> float:
        began = time.monotonic()
        code = start(version).wait(TIMEOUT_S)
        took = time.monotonic() - began
        if code != 0 or files_of(target) != states[version]:
            outcome.faults.append(f"after kill {outcome.kills}: the next update is incomplete, with exit code {code}")
        return took

    target.parent.mkdir(parents=True)
    complete(1)
    seconds = complete(0)
    for attempt in range(kills * TRIES_PER_KILL):
        if outcome.kills == kills:
            break
        version = (attempt + 1) % 2
        watched = target / dice.choice(replaced)
        inode, deadline = inode_of(watched), time.monotonic() + TIMEOUT_S
        process = start(version)
        if outcome.kills % 2 == 0:
            time.sleep(dice.uniform(0, seconds))
        else:
            while inode_of(watched) == inode and process.poll() is None and time.monotonic() < deadline:
                os.sched_yield()
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        if process.wait() == -signal.SIGKILL:
            outcome.kills += 1
            found = files_of(target)
            left = {path: [found.get(path) == state.get(path) for state in states] for path in states[0].keys() | states[1].keys()}
            outcome.faults += [f"kill {outcome.kills}: {path} is neither old nor new" for path in left if not any(left[path])]
            outcome.mixed += [True, False] in left.values() and [False, True] in left.values()
        elif process.returncode != 0:
            outcome.faults.append(f"after kill {outcome.kills}: an update has failed with exit code {process.returncode}")
        else:
            seconds *= 0.9
        complete(version)
    return outcome
