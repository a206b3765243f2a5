"""No copy is more open than its source, or than the top that it replaces: not while it arrives, and not after a kill."""

import contextlib
import os
import pathlib
import signal
import stat

from tests.chaos.data import CHUNK, noise, read_tree, remove, summary, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import step
from tests.chaos.steps.changes import SLOW, Copy
from tests.chaos.verdict import ACCESS, BYTES, DEADLINE, LIVENESS, check, eventually
from tests.kit.harness import OK

TREE = {".env": noise("a password", 1000), "keys/id": noise("a key", CHUNK), "public.bin": noise("public", 3 * CHUNK)}
SECRET_STARTS = {TREE[name][:32] for name in (".env", "keys/id")}
MODES = {".env": 0o640, "keys": 0o750}
WAYS = {"new": (), "update": ("--update", "--delete"), "overwrite": ("--overwrite",)}


def exposed_secrets(folder):
    """The files with private bytes that all users can reach from `folder`, under whatever name."""
    found = []
    with contextlib.suppress(OSError):  # p2p moves files meanwhile
        for path in folder.iterdir() if folder.stat().st_mode & stat.S_IXOTH else ():
            found += exposed_secrets(path) if path.is_dir() else [path] * is_exposed_secret(path)
    return found


def is_exposed_secret(path: pathlib.Path):
    with contextlib.suppress(OSError), open(path, "rb") as file:
        # The bytes come first, since a file may become private before it gets them.
        return file.read(32) in SECRET_STARTS and bool(os.fstat(file.fileno()).st_mode & stat.S_IROTH) and is_reachable(path)
    return False


def is_reachable(path):
    """Looks again, since a folder may have been closed after it was listed."""
    return bool(path.parent.stat().st_mode & stat.S_IXOTH)


@step(2, host=HOSTS, route=("alone", "agent", "cp"), way=tuple(WAYS), top=("755", "750"), ending=("none", "SIGKILL"))
def copy_private_entries(world, host, route, way, top, ending):
    copy = Copy(world, host, route)
    if way != "new":
        write_tree(copy.target, {name: b"old" for name in TREE})
        copy.target.chmod(int(top, 8))

    def check_closed():
        exposed = [path for place in (copy.target.parent, host.store) for path in exposed_secrets(place)]
        check(not exposed, ACCESS, "a copy is more open than its source", exposed)

    with copy.command(TREE, "files", *SLOW, modes=MODES) as arguments:
        arguments += WAYS[way]
        if way == "update" and route != "cp" and host.version == "tested":  # the last release closes existing paths unasked
            arguments += ["--private", "keep"]
        if ending == "SIGKILL":
            process = host.start(*arguments)
            eventually(lambda: check_closed() or process.code is not None or any(copy.target.parent.rglob("*.p2p-partial")))
            process.popen.send_signal(signal.SIGKILL)
            host.check_no_crash(process.finish(DEADLINE), signal.SIGKILL)
            check_closed()
            arguments += ["--update"] * (way == "new")

        process = host.start(*arguments)
        eventually(lambda: check_closed() or process.code is not None)
        host.check_exit(process.finish(DEADLINE))
        if process.code != OK:  # an earlier fault may have delayed it
            process = host.run(*arguments) if route == "cp" else host.transfer(*arguments, must=True)

    check(process.code == OK, LIVENESS, "the copy of private entries fails", process)
    check((found := read_tree(copy.target)) == TREE, BYTES, "the copy of private entries has wrong bytes", summary(found))
    check_closed()
    gained = copy.target.stat().st_mode & 0o77 & ~int(top, 8)
    check(way == "new" or not gained, ACCESS, "the top of a target has gained permissions", oct(gained))
    remove(copy.target)
