"""Mounts: one for each host at a time."""

import signal
import subprocess

from tests.chaos.data import CONTENTS, ITEMS
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.processes import Daemon
from tests.chaos.steps.fetch import VIA
from tests.chaos.verdict import BYTES, check, eventually, require
from tests.kit.harness import OK

MOUNT_PATIENCE = 3


class Mount(Daemon):
    def __init__(self, host, item, via, flags):
        self.item, self.via, self.point = item, via, host.world.new_path(host.folder)
        arguments = ["mount", host.world.model.links[item], self.point, "--stall-timeout", MOUNT_PATIENCE, *flags]
        super().__init__(host, lambda: arguments, "is mounted at")

    def path(self, name):
        return self.point / (name or self.item)

    def read(self, timeout):
        """Returns whether all files could be read. Another process reads, since a read can block."""
        tree, processes = CONTENTS[self.item], self.host.world.processes
        cat = processes.start(["cat", *map(self.path, tree)]).finish(timeout)
        processes.trace(cat)
        check(cat.code != OK or cat.out == b"".join(tree.values()), BYTES, "wrong bytes from a mount", self.process)
        return cat.code == OK

    def close(self, number=signal.SIGKILL):
        self.stop(number)
        subprocess.run(["umount", "--lazy", self.point], capture_output=True)


def check_times(model, mounted):
    for name, data in CONTENTS[mounted.item].items():
        try:
            mtime = int(mounted.path(name).stat().st_mtime)
        except OSError as error:
            return check(eventually(lambda: mounted.process.code is not None), BYTES, "a running mount lacks a file", error)
        check(model.mtimes.setdefault((mounted.item, name), mtime) == mtime, BYTES, "mounts show different times for one file", name)
        for other, tree in CONTENTS.items():
            if name and tree.get(name, data) != data:
                check(model.mtimes.get((other, name)) != mtime, BYTES, "a changed file has the same time in a mount", name)


@step(4, host=HOSTS, item=ITEMS, via=VIA, lazy=YES_NO)
def mount(world, host, item, via, lazy):
    require(world.has_fuse and host not in world.mounts and item in world.model.links and (via == "alone" or host.agent.up))
    mounted = Mount(host, item, via, [*host.via(via), *["--on-demand"] * (lazy == "yes")])
    if host.retry(mounted.try_start, world.model.must_get(host, item, via), "mount fails although it has a source", lambda: mounted.process):
        world.mounts[host] = mounted
        check_times(world.model, mounted)
    else:
        mounted.close()
        host.check_exit(mounted.process)


@step(7, host=HOSTS)
def read_mount(world, host):
    require(host in world.mounts and world.mounts[host].up)
    mounted = world.mounts[host]
    must = world.model.must_get(host, mounted.item, mounted.via) and mounted.item not in world.model.relinked
    host.retry(lambda timeout: mounted.read(timeout) or mounted.process.code is not None, must, "a mount cannot be read although it has a source")


@step(3, host=HOSTS, by=("SIGTERM", "SIGKILL"))
def unmount(world, host, by):
    require(host in world.mounts)
    world.mounts.pop(host).close(signal.Signals[by])
