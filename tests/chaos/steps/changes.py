"""Copies by `fetch` and `cp` that resume after their source has changed, and copies of odd file names."""

import contextlib
import os
import signal

from tests.chaos.data import CHUNK, noise, read_tree, remove, summary, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import step
from tests.chaos.steps.copies import SHELL
from tests.chaos.verdict import BYTES, DEADLINE, EXIT_CODE, LIVENESS, check, eventually, require
from tests.kit.harness import OK
from tests.kit.hosts import SAMPLE_STEP, samples

ROUTES = ("alone", "agent", "cp")
SLOW = ("--up-limit", "500kB/s")
FIRST = {"a.log": b"one line\n", "large.bin": noise("large", 5 * CHUNK), "z/last.bin": noise("last", CHUNK + 500)}
CHANGED = {
    "grow": FIRST | {"a.log": b"one line\nand another\n"},
    "insert": FIRST | {"large.bin": b"a header" + FIRST["large.bin"]},
    "rewrite": FIRST | {"large.bin": noise("rewritten", 5 * CHUNK)},
    "rename": {name.replace("large", "z/moved"): data for name, data in FIRST.items()},
    "delete": {name: data for name, data in FIRST.items() if name != "large.bin"},
}
ODD_NAMES = {"latin1": b"caf\xe9", "return": b"Icon\r", "newline": b"two\nlines", "escape": b"\x1b[31m", "long": b"\xff" * 255}


class Copy:
    """A source with a seeder of its own."""

    def __init__(self, world, host, route):
        require(world.model.can_receive(host, "agent" if route == "agent" else "alone"))
        self.host, self.route, self.root = host, route, world.new_path(host.folder)
        self.source, self.target = self.root / "data", self.root / "a/data"
        self.target.parent.mkdir(parents=True)
        (self.root / "bin").mkdir()
        (self.root / "bin/p2p").symlink_to(host.binary["path"])

    @contextlib.contextmanager
    def command(self, tree, cuts, *source_flags, modes=None):
        """Yields the arguments that copy `tree`. `cp` chooses its own cuts."""
        remove(self.source)
        self.source.mkdir()
        write_tree(self.source, tree)
        for name, mode in (modes or {}).items():
            (self.source / name).chmod(mode)
        if self.route == "cp":
            yield ["cp", self.source, "a:.", "--rsh", f"RECEIVERS={self.root} PATH={self.root}/bin:{os.defpath} {SHELL}", *source_flags]
            return

        seeder = self.host.start("seed", self.source, "--chunking", cuts, "--no-agent", "--listen", "127.0.0.1:0", *source_flags)
        try:
            eventually(lambda: seeder.out.endswith(b"\n") or seeder.code is not None)
            check(seeder.out, LIVENESS, "seed fails without a reason", seeder)
            yield ["fetch", seeder.out.decode().strip(), "-o", self.target, *self.host.via(self.route), *["--linger", "0"] * (self.route == "alone")]
        finally:
            self.host.check_no_crash(seeder.finish(0))

    def complete(self, tree, cuts):
        with self.command(tree, cuts) as arguments:
            arguments += ["--update", "--delete"] * self.target.exists()
            process = self.host.run(*arguments) if self.route == "cp" else self.host.transfer(*arguments, must=True)

        check(process.code == OK, EXIT_CODE, f"exit code {process.code} in {self.host.world.step}", process)
        found = read_tree(self.target)
        check(found == tree, BYTES, f"exit code 0 with wrong bytes in {self.host.world.step}", f"{summary(found)!a}\n{process}")
        return process


@step(2, host=HOSTS, route=ROUTES, change=tuple(CHANGED), first=("files", "fixed"), second=("files", "fixed"), ending=("SIGKILL", "SIGINT"))
def resume_after_a_change(world, host, route, change, first, second, ending):
    copy = Copy(world, host, route)
    with copy.command(FIRST, first, *SLOW) as arguments:
        wanted, process = samples(copy.source), host.start(*arguments)
        places = [copy.target.parent, *[host.store] * (route == "agent")]
        eventually(lambda: process.code is not None or len(wanted & samples(*places)) * SAMPLE_STEP >= 2 * CHUNK)
        process.popen.send_signal(signal.Signals[ending])
        host.check_no_crash(process.finish(DEADLINE), signal.Signals[ending])
        check(not process.killed, LIVENESS, "a command hangs", process)
        world.processes.trace(process)

    copy.complete(CHANGED[change], second)


@step(1, host=HOSTS, route=ROUTES, odd=tuple(ODD_NAMES))
def copy_odd_names(world, host, route, odd):
    copy, name = Copy(world, host, route), os.fsdecode(ODD_NAMES[odd])
    for tree in ({name: b"a file", f"old/{name}": noise("odd")}, {f"{name}/{name}": noise("odd"), "plain": b"a file"}):
        process = copy.complete(tree, "files")
        check(ODD_NAMES[odd].decode(errors="replace") not in process.err, BYTES, "a message has the raw bytes of a name", process)
