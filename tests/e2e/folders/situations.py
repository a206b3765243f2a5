"""The terms of the table in rules_table.py: trees, situations and their outcomes."""

import dataclasses
import enum
import hashlib
import os
import pathlib
import stat
import struct

from tests.e2e.support.random_tree import CAPABILITY, DEFAULT_ACL, NET_RAW
from tests.kit.harness import OK

TOP = "."
# user::rwx, group::r-x, other::r-x; see linux/posix_acl_xattr.h.
USUAL_ACL = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", tag, bits, -1) for tag, bits in ((0x01, 7), (0x04, 5), (0x20, 5)))


class Trait(enum.Flag):
    """What sets a route apart. A route may differ from the others only by a trait that docs/tasks.md names."""
    NONE = 0
    LINK = enum.auto()  # one command makes a link, and another receives it
    ARCHIVE = enum.auto()  # the modes are those of the source
    BUCKET = enum.auto()  # the source has neither modes nor empty folders
    EXCEPT = enum.auto()  # nothing reads the source as a whole, so the excludes are those of `fetch --except`
    PUBLISHED = enum.auto()
    RELEASE = enum.auto()  # each version is a new copy


@dataclasses.dataclass(frozen=True)
class Entry:
    text: str | None  # None for a folder
    mode: int
    owner: tuple[int, int] | None = None  # by default, whoever runs the command
    size: int = 0  # of the noise that follows the text
    has_capability: bool = False
    has_default_acl: bool = False

    def data(self, salt):
        """The salt keeps an agent from having the noise of another situation."""
        return self.text.encode() + hashlib.shake_128(f"{self.text} {salt}".encode()).digest(self.size)


def file(text, mode=0o644, **rest):
    return Entry(text, mode, **rest)


def folder(mode=0o755, **rest):
    return Entry(None, mode, **rest)


def complete(tree):
    """In a tree, a string is a file with the usual mode, and folders with the usual mode are implied."""
    entries = {str(above): folder() for path in tree for above in pathlib.PurePath(path).parents}
    entries |= {path: file(entry) if isinstance(entry, str) else entry for path, entry in tree.items()}
    return {TOP: folder()} | dict(sorted(entries.items()))


def write(tree, top, salt):
    for name, entry in complete(tree).items():
        path = top / name
        if entry.text is None:
            path.mkdir()
        else:
            path.write_bytes(entry.data(salt))
    for name, entry in complete(tree).items():
        path = top / name
        if entry.owner:
            os.chown(path, *entry.owner)
        path.chmod(entry.mode)
        if entry.has_capability:
            os.setxattr(path, CAPABILITY, NET_RAW)
        if entry.has_default_acl:
            os.setxattr(path, DEFAULT_ACL, USUAL_ACL)


def _line(data, mode, owner, has_capability):
    shown = "folder" if data is None else repr(data) if len(data) < 100 else f"{data[:8]!r} {hashlib.sha256(data).hexdigest()[:16]}"
    return f"{mode:o} {owner[0]}:{owner[1]} {shown}{' with a capability' * has_capability}"


def describe(tree, salt, owner):
    """What read() returns for this tree, or for None."""
    return {name: _line(None if entry.text is None else entry.data(salt), entry.mode, entry.owner or owner, entry.has_capability)
            for name, entry in ({} if tree is None else complete(tree)).items()}


def read(top):
    found = {}
    for path in (top, *top.rglob("*")) if top.exists() else ():
        status = path.stat()
        found[str(path.relative_to(top))] = _line(None if path.is_dir() else path.read_bytes(), stat.S_IMODE(status.st_mode),
                                                  (status.st_uid, status.st_gid), CAPABILITY in os.listxattr(path))
    return found


@dataclasses.dataclass(frozen=True)
class Outcome:
    tree: dict | None  # all of the target afterwards; None if nothing has changed
    code: int = OK
    says: tuple[str, ...] = ()  # patterns for the messages of both sides
    never_says: str | None = None
    may_keep_download: bool = False  # in a hidden folder that only the user can enter


def gives(tree, *says, never_says=None):
    return Outcome(tree, OK, says, never_says)


def changes_nothing(*says):
    return Outcome(None, OK, says)


def refused(code, *says, may_keep_download=False):
    return Outcome(None, code, says, may_keep_download=may_keep_download)


@dataclasses.dataclass(frozen=True)
class Situation:
    """The source is the file or folder `app`. In flags and files, {source} stands for its path."""
    name: str
    source: dict
    target: dict | None
    flags: str  # of the command that receives
    outcome: Outcome
    differs: dict[Trait, Outcome] = dataclasses.field(default_factory=dict)  # the first trait that a route has counts
    sent_with: tuple[str, ...] = ()  # the flags of the command that reads the source
    files: dict[str, str] = dataclasses.field(default_factory=dict)  # in that command's working folder
    configured: dict[str, list[str]] = dataclasses.field(default_factory=dict)  # in that command's configuration file
    umask: int = 0o022
    user: tuple[int, ...] | None = None  # who receives: a user, the primary group, and further groups
    above: int = 0o755  # the mode of the folder that holds the target
    disk: int = 0  # the size of a file system of its own for the target
    is_second_run: bool = False  # the route itself has made the target
    is_checked: bool = False  # `verify`, `inspect` and `seed --link` must accept the copy
    needs: Trait = Trait.NONE
    not_for: Trait = Trait.NONE

    @property
    def needs_root(self):
        entries = [*complete(self.source).values(), *complete(self.target or {}).values()]
        return bool(self.user or self.disk or any(entry.owner or entry.has_capability for entry in entries))

    @property
    def is_single_file(self):
        return complete(self.source)[TOP].text is not None

    @property
    def fits_a_bucket(self):
        files = {name: file(entry.text, size=entry.size) for name, entry in complete(self.source).items() if entry.text is not None}
        return complete(files) == complete(self.source)

    def outcome_for(self, traits):
        return next((outcome for trait, outcome in self.differs.items() if trait in traits), self.outcome)
