"""Runs `rsync -r` and `p2p cp` with the same random arguments. Where they differ, p2p must have done no harm."""

import contextlib
import os
import random
import re
import shutil
import subprocess
import unittest

from tests.e2e.cp.cp_live_test import growing, running
from tests.e2e.cp.cp_test import Copies
from tests.kit.harness import CORRUPT, EXISTS, OK, USAGE

FIRST_SEED, SEEDS = int(os.environ.get("P2P_CP_FIRST_SEED", "1")), int(os.environ.get("P2P_CP_SEEDS", "80"))
FOLDERS, FILES = ("logs", "a", "model"), ("x.log", ".env", "b c", "cache", "y\\z")
GLOBS = ("*", "*.log", "**", "**.log", "l**", "a**e", "?", "[a-m]*", "***")


def draw_tree(rng):
    return {"/".join([*rng.choices(FOLDERS, k=rng.choice((0, 0, 1, 1, 2))), rng.choice(FILES)]) for _ in range(rng.randint(1, 9))}


def draw_exclude(rng):
    names = [*rng.choices(FOLDERS + GLOBS[:3:2], k=rng.choice((0, 1, 1, 2))), rng.choice(rng.choice((FILES, FOLDERS, GLOBS)))]
    return rng.choice(("", "", "", "- ")) + rng.choice(("", "", "/", "/model/", "model/")) + "/".join(names) + rng.choice(("", "", "", "/"))


def write_tree(root, paths, text):
    root.mkdir(parents=True, exist_ok=True)
    for path in paths:
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)


def files_in(root):
    return {path.relative_to(root).as_posix(): path.read_text() for path in root.rglob("*") if path.is_file()}


def modes_in(root):
    return {path.relative_to(root).as_posix(): path.stat().st_mode & 0o7777 for path in root.rglob("*") if path.is_dir()}


@unittest.skipUnless(shutil.which("rsync"), "there is no rsync")
class BesideRsync(Copies):
    def test_no_habit_does_harm(self):
        codes = []
        for seed in range(FIRST_SEED, FIRST_SEED + SEEDS):
            with self.subTest(P2P_CP_FIRST_SEED=seed):
                codes.append(self.compare(random.Random(seed)))
        self.assertGreaterEqual(codes.count(OK), SEEDS // 3, "most commands were refused")

    def compare(self, rng):
        ours, theirs, source = self.folder / "ours", self.folder / "theirs", draw_tree(rng)
        for folder in (self.source, ours, theirs):
            shutil.rmtree(folder, ignore_errors=True)
        write_tree(self.source, source, "new")
        write_tree(ours / "srv", (), "")
        for place in rng.sample(("srv", "srv/model", "srv/model/model", "srv/copy"), rng.choice((0, 1, 1, 1, 2))):
            write_tree(ours / place, {path for path in sorted(source) if rng.random() < 0.8} | draw_tree(rng), "old")
            (ours / place).chmod(rng.choice((0o755, 0o700, 0o2770)))
        shutil.copytree(ours, theirs)
        before, modes = files_in(ours), modes_in(ours)

        typed = rng.choice(("model", "model/", "./model", "model/."))
        target = rng.choice(("srv", "srv", "srv/model", "srv/model", "srv/copy")) + rng.choice(("", "/", "/."))
        target = target if (ours / target).is_dir() else target.removesuffix("/.")
        flags = rng.choice(([], ["--update"], ["--update", "--delete"], ["--update", "--delete"], ["--overwrite"])) + ["-T"] * (rng.random() < 0.4)
        patterns = [draw_exclude(rng) for _ in range(rng.choice((0, 1, 1, 2)))]
        (self.folder / "patterns").write_text("".join(f"{each}\n" for each in patterns))
        excludes = ["--exclude-from=patterns"] if rng.random() < 0.3 else [f"--exclude={each}" for each in patterns]
        # No pattern excludes the only source itself.
        itself = ["--include=/model/"] * ("-T" not in flags and typed.endswith("model"))
        subprocess.run(["rsync", "-rI", *["--delete"] * bool({"--delete", "--overwrite"} & set(flags)), *itself, *excludes,
                        "model/" if "-T" in flags else typed, f"{theirs}/{target}"], cwd=self.folder, check=True, capture_output=True)
        process = self.run_p2p("cp", typed, f"a:{ours}/{target}", *flags, *excludes, "--rsh", self.rsh)
        after, wanted = files_in(ours), files_in(theirs)
        story = f"cp {typed} {target} {flags} {patterns}\nsource: {sorted(source)}\nbefore: {sorted(before)}\n{process.error_text()}"

        self.assertIn(process.wait(), (OK, USAGE, EXISTS), story)
        if process.wait() != OK:
            self.assertEqual((after, modes_in(ours)), (before, modes), story)
            return process.wait()
        top = os.path.normpath(re.search(rf"{ours}/(\S+) (on|is up)", process.error_text().splitlines()[-1])[1])
        self.assertEqual((before.keys() - after.keys()) & wanted.keys(), set(), f"deleted\n{story}")
        for path, mode in modes_in(ours).items():
            if path in modes and not path.startswith(top + "/"):
                self.assertEqual(mode, modes[path], f"{path} has another mode\n{story}")
        stale = {path for path in before if wanted.get(path) == "new" and after.get(path) == "old"}
        if stale and patterns:
            # .gitignore's "/a" and "a/**/b" exclude more than rsync's, and an excluded file is meant to stay as it is.
            self.run_p2p("cp", typed, f"a:{ours}/fresh", "-T", *excludes, "--rsh", self.rsh).wait()
            excluded = source - files_in(ours / "fresh").keys()
            stale = {path for path in stale if not any(path.endswith("/" + each) for each in excluded)}
        if stale:
            self.assertIn("-T", process.error_text(), f"stale: {stale}\n{story}")
        if not patterns:
            self.assertEqual({after.get(f"{top}/{path}") for path in source}, {"new"}, story)
        return OK

    def test_several_sources_delete_and_exclude_as_in_rsync(self):
        for seed in range(FIRST_SEED, FIRST_SEED + SEEDS // 4):
            with self.subTest(P2P_CP_FIRST_SEED=seed):
                self.compare_glob(random.Random(seed))

    def compare_glob(self, rng):
        ours, theirs, source = self.folder / "ours", self.folder / "theirs", draw_tree(rng) | {"logs/x.log", "cache"}
        for folder in (self.source, ours, theirs):
            shutil.rmtree(folder, ignore_errors=True)
        write_tree(self.source, source, "new")
        write_tree(ours, source | draw_tree(rng) | draw_tree(rng), "old")
        shutil.copytree(ours, theirs)
        before, names = files_in(ours), sorted(f"model/{each.name}" for each in self.source.iterdir())
        excludes = [f"--exclude={draw_exclude(rng)}" for _ in range(rng.choice((0, 1, 1, 2)))]
        subprocess.run(["rsync", "-rI", "--delete", *excludes, *names, theirs], cwd=self.folder, check=True, capture_output=True)
        flags = rng.choice((["--update", "--delete"], ["--overwrite"]))
        process = self.run_p2p("cp", *names, f"a:{ours}", *flags, *excludes, "--rsh", self.rsh)
        after, wanted = files_in(ours), files_in(theirs)
        story = f"cp {flags} {excludes}\nsource: {sorted(source)}\nbefore: {sorted(before)}\n{process.error_text()}"
        self.assertIn(process.wait(), (OK, USAGE), story)
        self.assertEqual((before.keys() - after.keys()) & wanted.keys(), set(), story)
        if process.wait() == USAGE and "does not begin with a source's name" in story:
            self.assertEqual(after, before, story)
        elif not re.search(r"\*\*|\\", "".join(excludes)):
            self.assertEqual(after, wanted, story)


class LiveWriter:
    """Changes a folder as a job does, and remembers each version that a file has had."""

    def __init__(self, rng, root):
        self.rng, self.root, self.versions, self.removed = rng, root, {}, set()
        habits = (self.append, self.rewrite, self.replace, self.remove, None, None)
        self.habits = {path: rng.choice(habits) for path in sorted(draw_tree(rng) | draw_tree(rng))}
        write_tree(root, self.habits, "")
        for path in self.habits:
            self.rewrite(path)
        self.at_start = {path: (root / path).read_bytes() for path in self.habits}

    def new_version(self, path):
        data = self.rng.randbytes(self.rng.choice((10, 70_000, 1_100_000)) + self.rng.choice((0, 0, 7)))
        self.versions.setdefault(path, set()).add(hash(data))
        return data

    def append(self, path):
        with open(self.root / path, "ab") as file:
            file.write(self.rng.randbytes(50))

    def rewrite(self, path):
        (self.root / path).write_bytes(self.new_version(path))

    def replace(self, path):
        (temporary := self.root.with_name("next")).write_bytes(self.new_version(path))
        temporary.replace(self.root / path)

    def remove(self, path):
        self.removed.add(path)
        (self.root / path).unlink(missing_ok=True)

    def step(self, _):
        path, habit = self.rng.choice(list(self.habits.items()))
        if habit:
            habit(path)

    def has_written(self, path, data):
        if self.habits[path] == self.append:
            return data.startswith(self.at_start[path]) and (self.root / path).read_bytes().startswith(data)
        return hash(data) in self.versions[path]


@unittest.skipUnless(shutil.which("rsync"), "there is no rsync")
class BesideRsyncWithAWriter(Copies):
    def test_every_file_that_rsync_brings_arrives_whole(self):
        for seed in range(FIRST_SEED, FIRST_SEED + SEEDS // 8):
            with self.subTest(P2P_CP_FIRST_SEED=seed):
                self.compare(random.Random(seed))

    def compare(self, rng):
        copies = [self.hosts / host / "model" for host in ("a", "b", "rsync")]
        for folder in (self.source, *copies):
            shutil.rmtree(folder, ignore_errors=True)
        flags = rng.choice(([], ["--update"], ["--update", "--delete"], ["--overwrite"]))
        deletes = bool({"--delete", "--overwrite"} & set(flags))
        for copy in copies if flags else ():
            write_tree(copy, ["surplus"], "old")

        writer = LiveWriter(rng, self.source)
        with running(writer.step, rng.choice((0.01, 0.1))):
            process = self.run_p2p("cp", "model", "a,b:", *flags, "--up-limit", "10MB/s", "--rsh", self.rsh)
            subprocess.run(["rsync", "-r", "--mkpath", *["--delete"] * deletes, f"{self.source}/", copies[2]], capture_output=True)
        first, second, theirs = ({str(each.relative_to(copy)): each.read_bytes() for each in copy.rglob("*") if each.is_file()} for copy in copies)
        story = f"cp {flags}\n{process.error_text()}"

        has_vanished = "vanished during the copy" in story
        is_withheld = deletes and has_vanished
        self.assertEqual(process.wait(), CORRUPT if has_vanished else OK, story)
        self.assertEqual("surplus" in first.keys() | second.keys(), is_withheld or "surplus" in theirs, story)
        self.assertLessEqual((theirs.keys() | writer.habits.keys()) - writer.removed, first.keys() & second.keys(), story)
        for path in first.keys() - {"surplus"}:
            self.assertTrue(writer.has_written(path, first[path]), f"{path} is no whole version\n{story}")
            self.assertTrue(second.get(path, first[path]) == first[path], f"the hosts differ in {path}\n{story}")


@unittest.skipUnless(shutil.which("rsync"), "there is no rsync")
class BesideRsyncWithOpenFiles(Copies):
    """Writers truncate, append or save under a temporary name, and are still at work during both copies."""

    def test_it_differs_from_rsync_only_by_keeping_whole_versions(self):
        for seed in range(FIRST_SEED, FIRST_SEED + SEEDS // 20):
            with self.subTest(P2P_CP_FIRST_SEED=seed):
                self.compare(random.Random(seed))

    def compare(self, rng):
        ours, theirs = self.hosts / "a/model", self.folder / "theirs"
        habits = {f"{rng.choice(FOLDERS)}/data.{number}": rng.choice(("truncate", "append", "rename")) for number in range(rng.randint(1, 3))}
        line, flags = rng.choice(("row\n", "row\0")), rng.choice((["--update"], ["--update", "--delete"], ["--overwrite"]))
        whole, deletes = line * 500_000 + "END", flags != ["--update"]
        for folder in (self.source, ours, theirs):
            shutil.rmtree(folder, ignore_errors=True)
            write_tree(folder, habits, whole)
            write_tree(folder, ["config"], str(folder))

        with contextlib.ExitStack() as writers:
            for path, habit in habits.items():
                if habit == "rename":
                    (self.source / path).unlink()
                name, mode = path + ".tmp" * (habit == "rename"), "ab" if habit == "append" else "wb"
                writers.enter_context(growing(self.source / name, mode, line.encode(), first=2000))
            process = self.run_p2p("cp", "model", "a:", *flags, "--rsh", self.rsh)
            subprocess.run(["rsync", "-rI", *["--delete"] * deletes, f"{self.source}/", theirs], check=True)

        after, wanted, story = files_in(ours), files_in(theirs), f"{habits} {line!r} {flags}\n{process.error_text()}"
        lost_by_rsync = {path for path in habits if not wanted.get(path, "").startswith(whole)}
        has_half_binary = "\0" in line and set(habits.values()) != {"append"}
        self.assertEqual(process.wait(), CORRUPT if lost_by_rsync or has_half_binary else OK, story)
        self.assertEqual(after.keys(), wanted.keys() | lost_by_rsync, story)
        for path, text in after.items():
            self.assertTrue(text == whole if path in lost_by_rsync else wanted[path].startswith(text), f"{path}\n{story}")
            self.assertTrue(habits.get(path) != "append" or len(text) > len(whole), f"{path}\n{story}")

        for temporary in self.source.rglob("*.tmp"):
            temporary.rename(temporary.with_suffix(""))
        self.cp("model", "a:", "--update", "--delete")
        self.assert_same(self.source, ours)


if __name__ == "__main__":
    unittest.main()
