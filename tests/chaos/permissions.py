"""Judges a plain update: an existing path keeps its read and write bits, and new bytes get no setuid or setgid bit."""

import contextlib
import stat

from tests.chaos.data import sha256
from tests.chaos.verdict import ACCESS, check

READ_WRITE, SET_ID = 0o666, stat.S_ISUID | stat.S_ISGID


def plain_update_target(model, arguments):
    """None unless the command is a `fetch --update` that nothing allows to change modes."""
    if arguments[0] != "fetch" or "--update" not in arguments or arguments[1] in model.archives:
        return None
    values = dict(zip(arguments, arguments[1:]))
    return None if values.get("--private") == "keep" else values["-o"]


def modes_at(target):
    """path -> its mode, and the hash of a file that is setuid or setgid. Leaves out p2p's own working files."""
    modes = {}
    with contextlib.suppress(OSError):  # another fetch may be writing there
        for path in (each for each in (target, *target.rglob("*")) if ".p2p-" not in str(each)):
            mode = path.lstat().st_mode
            modes[path] = mode, sha256(path.read_bytes()) if stat.S_ISREG(mode) and mode & SET_ID else None
    return modes


class Permissions:
    """Create it before the update starts."""

    def __init__(self, target):
        self.target, self.before = target, modes_at(target)

    def check(self, process):
        for path, (mode, set_id_bytes) in modes_at(self.target).items():
            old_mode, old_bytes = self.before.get(path, (0, None))
            detail = f"{path} had the mode {old_mode:o}, and has {mode:o}\n{process}"
            check(set_id_bytes in (None, old_bytes), ACCESS, "a plain update has left a setuid or setgid bit on new bytes", detail)
            check(stat.S_IFMT(mode) != stat.S_IFMT(old_mode) or mode & READ_WRITE == old_mode & READ_WRITE, ACCESS,
                  "a plain update has changed the read or write bits of an existing path", detail)
