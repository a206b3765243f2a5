"""What a step was asked to do and what it did, for corrections.py. This follows the manual, and reads no message."""

import fnmatch
import posixpath
import shlex

from tests.kit.harness import EXISTS, LIMIT, OK

# The kinds of facts that are about a path.
ON_DISK = ("file", "mode", "group", "time")


def below(record, start):
    """The facts that begin with `start`, by the rest of their names."""
    return {fact.removeprefix(start): value for fact, value in record["facts"].items() if fact.startswith(start)}


def files_in(record, folder):
    return {path: state for path, state in below(record, f"file {folder}/").items() if state != "folder"}


def is_within(path, folder):
    return f"{path}/".startswith(f"{folder}/")


def matches(pattern, path):
    """Whether a .gitignore pattern matches a file or one of its folders. The path of a folder ends in a slash."""
    def from_here(globs, names):
        if not globs:
            return bool(names) or not pattern.endswith("/")
        if globs[0] == "**" and globs[1:]:
            return any(from_here(globs[1:], names[skipped:]) for skipped in range(len(names)))
        return any(names[:1]) and fnmatch.fnmatchcase(names[0], globs[0]) and from_here(globs[1:], names[1:])

    is_anchored = "/" in pattern.rstrip("/")
    return from_here(["**"] * (not is_anchored) + pattern.strip("/").split("/"), path.split("/"))


class Step:
    """The last step of a Difference. `exits` has the exit codes of the released and the upgraded run; `kind` and `path` split the fact."""

    @staticmethod
    def fits(line):
        return True

    def __init__(self, difference):
        self.difference, self.words = difference, shlex.split(difference.lines[-1])
        self.before, self.old, self.new = difference.new_steps[-2], difference.old_steps[-1], difference.new_steps[-1]
        self.exits = self.old["facts"].get("exit"), self.new["facts"].get("exit")
        self.kind, _, self.path = difference.fact.partition(" ")

    def has(self, *flags):
        return any(flag in self.words for flag in flags)

    def values(self, *flags):
        return [value for flag, value in zip(self.words, self.words[1:]) if flag in flags]

    def is_about_output(self):
        return self.kind in ("exit", "key", "value", "plan", "downloads")


class Command(Step):
    """A step that writes a folder. A subclass sets `target`, `wanted` (the source's files) and `patterns` (its excludes)."""

    def __init__(self, difference):
        super().__init__(difference)
        self.is_dry, self.deletes = self.has("--dry-run"), self.has("--delete", "--overwrite")

    def is_excluded(self, path):
        matching = [pattern for pattern in self.patterns if matches(pattern.removeprefix("!"), path)]
        if matching and not matching[-1].startswith("!"):
            return True
        return self.has("--only") and not any(matches(pattern, path) for pattern in self.values("--only"))

    def selected(self):
        return {path: state for path, state in self.wanted.items() if not self.is_excluded(path)}

    def surplus(self):
        """The files that --delete is to remove."""
        return {path for path in files_in(self.before, self.target) if path not in self.wanted and not self.is_excluded(path)}

    def exceeds_max_delete(self):
        """The limit also counts the folders that become empty."""
        kept = files_in(self.before, self.target).keys() - self.surplus() | self.selected().keys()
        doomed = [path for path in below(self.before, f"file {self.target}/") if not any(is_within(file, path) for file in kept)]
        return not self.is_dry and any(len(doomed) > int(limit) for limit in self.values("--max-delete"))

    def is_carried_out(self):
        """Whether the upgraded run has written the selected files and deleted the surplus, or has stopped where its flags say."""
        found, now = files_in(self.before, self.target), files_in(self.new, self.target)
        if self.exits[1] == LIMIT:
            return now == found and self.exceeds_max_delete()
        if self.exits[1] == EXISTS:
            return now == found and f"file {self.target}" in self.before["facts"] and not self.has("--update", "--overwrite")

        surplus = self.surplus() if self.deletes else set()
        if self.exits[1] != OK or self.deleted(self.new) != surplus:
            return False
        if self.is_dry:
            return all(f"plan {path}" in self.new["facts"] for path in self.selected().keys() - found.keys())
        return now == {path: state for path, state in found.items() if path not in surplus} | self.selected()

    def deleted(self, run):
        """The files of the target that a run has deleted, or in a dry run would."""
        if self.is_dry:
            return {path for path in files_in(self.before, self.target) if run["facts"].get(f"plan {path}") == "delete"}
        return files_in(self.before, self.target).keys() - files_in(run, self.target).keys()

    def is_about_new_parent(self):
        return is_within(posixpath.dirname(self.target), self.path) and self.difference.fact not in self.before["facts"]

    def is_about_result(self):
        """Whether the fact is about the command's output, its target, or a folder that it has made for that."""
        if self.kind not in ON_DISK:
            return self.is_about_output()
        return not self.is_dry and (is_within(self.path, self.target) or self.is_about_new_parent())


class Copy(Command):
    """A `cp` of one source. A job's hosts are alike, so this looks at the host of the fact, or else at the first."""

    @staticmethod
    def fits(line):
        return line.startswith("cp ") and ":" in shlex.split(line)[2]

    def __init__(self, difference):
        super().__init__(difference)
        self.source, self.has_slash = self.words[1].rstrip("/"), self.words[1].endswith("/")
        self.name = posixpath.basename(self.source)
        self.is_folder = self.before["facts"].get(f"file {self.source}") == "folder"
        self.wanted = files_in(self.before, self.source)
        if self.has("-L"):
            self.wanted = {path: self.wanted.get(state.removeprefix("link to "), state) for path, state in self.wanted.items()}

        host = self.path.split("/")[1] if self.path.startswith("hosts/") else "a"
        remote_path = next(word for word in self.words if ":" in word).partition(":")[2]
        self.destination = f"hosts/{host}/{remote_path.rstrip('/')}"
        inner = f"{self.destination}/{self.name}"
        goes_inside = not self.has("-T") and (self.is_folder or remote_path.endswith("/"))
        self.target = inner if goes_inside else self.destination

        lines = [line for file in self.values("--exclude-from") for line in self.before["facts"].get(f"file {file}", "").splitlines()]
        self.patterns = [line for line in lines if line and not line.startswith("#")] + self.values("--exclude", "--except")

    def rsync_protects(self, path):
        """rsync matches a/b at any depth, and its paths begin with the source's name. A match of that name alone does not count."""
        if any(pattern.startswith("!") for pattern in self.patterns):
            return False
        readings = [pattern if pattern.startswith("/") else f"**/{pattern}" for pattern in self.patterns]
        name = "" if self.has_slash and self.has("-T") else f"{self.name}/"
        return any(matches(each, name + path) and not matches(each, name) for each in readings)

    def missed_files(self):
        """The included files that a pattern would match without the source's name at its start."""
        if self.before["facts"].get(f"file {self.source}/{self.name}") == "folder":
            return set()
        meant = [f"/{rest}" for first, _, rest in (pattern.lstrip("/").partition("/") for pattern in self.patterns) if first == self.name and rest]
        if any(pattern.startswith("!") for pattern in self.patterns):
            meant = [pattern for pattern in meant if pattern != "/*"]
        return {path for path in self.selected() if any(matches(pattern, path) for pattern in meant)}

    def surplus(self):
        return {path for path in super().surplus() if not self.rsync_protects(path)}


class CopyOfTwo(Copy):
    """A `cp` of a folder and its .gitignore. Its patterns begin with a source's name."""

    @staticmethod
    def fits(line):
        return line.startswith("cp ") and not Copy.fits(line)

    def is_excluded(self, path):
        def applies(pattern):
            pattern = pattern if pattern.startswith("/") else f"**/{pattern}"
            return matches(pattern, f"{self.name}/{path}") or (self.has_slash and matches(pattern, path))

        matching = [pattern for pattern in self.patterns if applies(pattern.removeprefix("!"))]
        return bool(matching) and not matching[-1].startswith("!")

    def is_about_result(self):
        return super().is_about_result() or self.path == f"{self.destination}/.gitignore"


class Sync(Command):
    """A `fetch` of a prefix."""

    @staticmethod
    def fits(line):
        return line.startswith("fetch ") and "://bucket/" in line

    def __init__(self, difference):
        super().__init__(difference)
        self.scheme, _, _, self.object_kind = self.words[1].replace(":", "").split("/")[:4]
        self.target, = self.values("-o")
        self.wanted, self.patterns = below(self.new, "object "), self.values("--except")
