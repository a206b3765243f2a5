"""Seeded random trees with metadata, and their comparison with a copy."""

import dataclasses
import os
import pathlib
import random
import stat
import struct
import subprocess

FILE, FOLDER, SYMLINK = "file", "folder", "symlink"
ACCESS_ACL, DEFAULT_ACL, CAPABILITY = "system.posix_acl_access", "system.posix_acl_default", "security.capability"
NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)  # cap_net_raw=ep; see linux/capability.h
HOLE = 256 * 1024
SECOND = 10**9
# "a-", "a/" and "a0" are neighbours in a manifest's order.
NAMES = ("a", "a-", "a0", ".hidden", "with space", "é", "-dash", "x" * 200)
# For manifests with cuts. The last two look like escapes of the first.
ODD_NAMES = tuple(map(os.fsdecode, (b"caf\xe9", b"Icon\r", b"two\nlines", b"\x1b[31m", b"\xff" * 200, b"caf\\xe9", b"caf%E9")))
TARGETS = (b"a", b"..", b"../a0", b"/nonexistent/target", b"a/./b")


def acl(user, permissions):
    """user::rw-, user:USER:PERMISSIONS, group::---, mask::rwx, other::---; see linux/posix_acl_xattr.h."""
    entries = ((0x01, 6, -1), (0x02, permissions, user), (0x04, 0, -1), (0x10, 7, -1), (0x20, 0, -1))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


@dataclasses.dataclass(eq=False)
class Node:
    """Hard links are several paths with one Node."""
    kind: str
    mode: int
    data: bytes = b""  # of a symlink: its target
    mtime_ns: int = 1_600_000_000 * SECOND + 1
    owner: tuple = (-1, -1)
    xattrs: dict = dataclasses.field(default_factory=dict)


def write_tree(nodes, root):
    """`nodes` maps paths to Nodes; "" is the root."""
    root.parent.mkdir(parents=True, exist_ok=True)
    written = {}
    for name, node in sorted(nodes.items()):
        path = root / name
        if node in written:
            os.link(written[node], path)
        elif node.kind == FOLDER:
            path.mkdir()
        elif node.kind == SYMLINK:
            os.symlink(node.data, path)
        else:
            path.write_bytes(node.data)
        written[node] = path
    for node, path in reversed(written.items()):
        os.chown(path, *node.owner, follow_symlinks=False)
        if node.kind != SYMLINK:
            for name, value in node.xattrs.items():
                os.setxattr(path, name, value)
            path.chmod(node.mode)
        os.utime(path, ns=(node.mtime_ns, node.mtime_ns), follow_symlinks=False)
    return root


class RandomTree:
    """`is_privileged` adds the metadata that only `--same-owner` restores, and modes that only root can read."""

    def __init__(self, seed, is_privileged, size=40, odd_names=()):
        self._names, self._targets = NAMES + odd_names, TARGETS + tuple(map(os.fsencode, odd_names))
        self.dice, self.is_privileged = random.Random(seed), is_privileged
        self.nodes = {"": self._node(FOLDER)}
        self._count = 0
        self._fixed_folders = set()
        for _ in range(size):
            self._add()

    def mutate(self, replaces_folders, changes=15):
        """Unless `replaces_folders`, no folder that has entries now becomes a file or symlink."""
        self._fixed_folders = set() if replaces_folders else {os.path.dirname(path) for path in self.nodes}
        for _ in range(changes):
            change = self.dice.choice((self._add, self._remove, self._rename, self._change_type, self._change_metadata,
                                       self._change_data, self._flip_byte, self._split_link, self._join_link))
            change()

    def _pick(self, *kinds, but=()):
        paths = [path for path, node in self.nodes.items() if node.kind in kinds and path not in but]
        return self.dice.choice(paths) if paths else None

    def _new_path(self):
        folder = self._pick(FOLDER, but=[path for path in self.nodes if len(path) > 1000])
        self._count += 1
        path = os.path.join(folder, self.dice.choice(self._names))
        # Only the first version uses bare names, so that no later entry takes the path of a removed one.
        return path if self._count <= 20 and path not in self.nodes else f"{path}.{self._count}"

    def _data(self):
        dice = self.dice
        if dice.random() < 0.15:
            return b"".join(dice.choice((bytes(HOLE), dice.randbytes(5000))) for _ in range(3))
        return dice.randbytes(dice.choice((0, 1, dice.randrange(5000), 65536, dice.randrange(200_000))))

    def _node(self, kind):
        dice = self.dice
        node = Node(kind, 0o777, mtime_ns=dice.choice((0, -86_400 * SECOND + 5, 2**32 * SECOND + 999_999_999,
                                                       dice.randrange(2**60), dice.randrange(2**60))))
        if self.is_privileged:
            node.owner = (dice.choice((0, 1, 1234, 65534)), dice.choice((0, 5, 4321)))
        if kind == SYMLINK:
            node.data = dice.choice(self._targets)
            return node
        node.xattrs = {f"user.{dice.choice('abc')}": dice.randbytes(dice.choice((0, 3, 200))) for _ in range(dice.choice((0, 0, 2)))}
        if kind == FOLDER:
            node.mode = dice.choice((0o755, 0o755, 0o700, 0o555, 0o500, 0o1777, 0o2775))
        else:
            node.mode, node.data = dice.choice((0o644, 0o755, 0o600, 0o400, 0o444, 0o666, 0o510)), self._data()
        if self.is_privileged:
            node.mode = dice.choice((node.mode, node.mode, node.mode | 0o4000, node.mode | 0o2000, dice.randrange(0o10000)))
            for name in (ACCESS_ACL, DEFAULT_ACL if kind == FOLDER else CAPABILITY):
                if dice.random() < 0.2:
                    node.xattrs[name] = NET_RAW if name == CAPABILITY else acl(dice.choice((7, 8)), dice.randrange(8))
        return node

    def _add(self):
        path, other, choice = self._new_path(), self._pick(FILE), self.dice.random()
        if other and choice < 0.15:
            self.nodes[path] = self.nodes[other]
        elif other and choice < 0.25:
            self.nodes[path] = dataclasses.replace(self._node(FILE), data=self.nodes[other].data)
        else:
            self.nodes[path] = self._node(self.dice.choice((FILE, FILE, FILE, FILE, FOLDER, FOLDER, SYMLINK)))

    def _take(self, path):
        return {name: self.nodes.pop(name) for name in list(self.nodes) if name == path or name.startswith(path + "/")}

    def _remove(self):
        if path := self._pick(FILE, FOLDER, SYMLINK, but=[""]):
            self._take(path)

    def _rename(self):
        if path := self._pick(FILE, FOLDER, SYMLINK, but=[""]):
            taken, new = self._take(path), self._new_path()
            self.nodes.update({new + name.removeprefix(path): node for name, node in taken.items()})

    def _change_type(self):
        if path := self._pick(FILE, FOLDER, SYMLINK, but={"", *self._fixed_folders}):
            kind = self._take(path)[path].kind
            node = self.nodes[path] = self._node(self.dice.choice([other for other in (FILE, FOLDER, SYMLINK) if other != kind]))
            if node.kind == FOLDER:
                self.nodes[f"{path}/inner"] = self._node(FILE)

    def _change_metadata(self):
        node = self.nodes[self._pick(FILE, FOLDER, SYMLINK)]
        field = self.dice.choice(("mode", "mtime_ns", "owner", "xattrs"))
        setattr(node, field, getattr(self._node(node.kind), field))

    def _change_data(self):
        if path := self._pick(FILE, SYMLINK):
            node, other = self.nodes[path], self._node(self.nodes[path].kind)
            node.data, node.mtime_ns = node.data[:self.dice.randrange(100_000)] + other.data, other.mtime_ns

    def _flip_byte(self):
        """The size and the time stay, as in a reproducible build."""
        if (path := self._pick(FILE)) and (data := bytearray(self.nodes[path].data)):
            data[self.dice.randrange(len(data))] ^= 1
            self.nodes[path].data = bytes(data)

    def _split_link(self):
        nodes = list(self.nodes.values())
        if path := self._pick(FILE, but=[path for path, node in self.nodes.items() if nodes.count(node) == 1]):
            self.nodes[path] = dataclasses.replace(self.nodes[path])

    def _join_link(self):
        if path := self._pick(FILE):
            self.nodes[path] = self.nodes[self._pick(FILE)]


@dataclasses.dataclass
class Found:
    status: os.stat_result
    data: bytes
    xattrs: dict
    names: tuple = ()  # all paths of this inode in the tree

    @property
    def contents(self):
        return stat.S_IFMT(self.status.st_mode), self.data, self.names

    @property
    def metadata(self):
        return self.status.st_mode, self.status.st_uid, self.status.st_gid, self.status.st_mtime_ns, self.xattrs


def snapshot(root):
    """Maps each relative path to a Found."""
    found, names = {}, {}
    for path in (root, *(pathlib.Path(folder, name) for folder, folders, files in os.walk(root) for name in folders + files)):
        status, name = path.lstat(), str(path.relative_to(root))
        data = os.readlink(bytes(path)) if path.is_symlink() else path.read_bytes() if path.is_file() else b""
        xattrs = {} if path.is_symlink() else {key: os.getxattr(path, key) for key in os.listxattr(path)}
        found[name] = Found(status, data, xattrs)
        names.setdefault(status.st_ino, []).append(name)
    for each in found.values():
        each.names = tuple(sorted(names[each.status.st_ino]))
    return found


def rsync_differences(source, target, *flags):
    """What rsync would change in `target`, comparing all bytes, and times to the nanosecond."""
    done = subprocess.run(["rsync", "-aHAXnci", "--numeric-ids", "--modify-window=-1", *flags, f"{source}/", f"{target}/"],
                          capture_output=True, text=True, errors="backslashreplace")
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()
