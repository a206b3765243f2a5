"""Updates of compressible data, while the older version of a sender, a relay or a receiver is missing, changed or rotten."""

import contextlib
import threading

from tests.chaos.data import CHUNK, files_below, remove, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import step
from tests.chaos.steps.fetch import check_target
from tests.chaos.verdict import LIVENESS, check, eventually, require
from tests.kit.compiled import FAULTS, compiled, spoil

# An engine looks for a similar content only from 1 MiB.
FILES = {"bin/app": 11 * CHUNK, "lib/libx.so": 6 * CHUNK + 500, "lib/plugin.so": 5000}
# At this rate, an update that is encoded against the older version takes about 0.2 s.
RATE = "500kB/s"
WHEN = ("before", "before", "0.05", "0.1", "0.2")
# Where a host has the older version, and whether its agent does the work.
SENDERS = ("from", "agent-from", "agent-seed", "agent-store")
RECEIVERS = ("from", "update", "agent-from", "agent-update", "agent-store")


class Update:
    """Two builds that no other step knows. Leaving the context ends their processes and removes them from all hosts."""

    def __init__(self, world):
        self.world, self.root = world, world.new_path(world.folder)
        self.old, self.new = ({name: compiled(f"{self.root.name} {name}", size, version) for name, size in FILES.items()} for version in (1, 2))
        self.cleanups = contextlib.ExitStack()

    def __enter__(self):
        self.cleanups.callback(remove, self.root)
        return self

    def __exit__(self, *_):
        self.cleanups.close()

    def write(self, tree):
        path = self.world.new_path(self.root) / ("build-1" if tree is self.old else "build-2")
        write_tree(path, tree)
        return path

    def start(self, host, *arguments, ready):
        """Starts a command that keeps serving, and waits for `ready` in its output."""
        process = host.start(*arguments, *host.via("alone"))
        self.cleanups.callback(lambda: host.check_no_crash(process.finish(0)))
        eventually(lambda: ready in process.out or process.code is not None)
        check(ready in process.out, LIVENESS, f"{arguments[0]} fails without a reason", process)
        return process

    def seed_alone(self, host, tree, *flags):
        """Returns the seeder and its link."""
        seeder = self.start(host, "seed", self.write(tree), *flags, ready=b"\n")
        return seeder, seeder.out.decode().strip()

    def seed_by_agent(self, host, path, *flags):
        link = host.succeed("seed", path, *flags).out.decode().strip()
        self.remove_later(host, link)
        return link

    def remove_later(self, host, link):
        self.cleanups.callback(host.run, "rm", link)

    def give_older(self, host, way):
        """Returns the folder that has the host's older files."""
        if way != "agent-store":
            return self.write(self.old)

        seeder, link = self.seed_alone(host, self.old)
        self.remove_later(host, link)
        host.transfer("fetch", link, "--store-only", must=True)
        seeder.finish(0)
        return host.store

    def older_files(self, folder):
        """Finds the two large files by their first bytes, since a store has other names for them."""
        starts, found = {data[:32] for data in self.old.values() if len(data) > CHUNK}, []
        for path in files_below(folder):
            with contextlib.suppress(OSError), open(path, "rb", buffering=0) as file:
                if file.read(32) in starts:
                    found.append(path)
        return found

    @contextlib.contextmanager
    def fault(self, folder, fault, when):
        """Spoils the older files in `folder` before the block, or so many seconds into it."""
        paths = self.older_files(folder) if folder else []

        def strike():
            for path in paths:
                with contextlib.suppress(FileNotFoundError):  # the agent may have evicted the file
                    spoil(path, fault)

        timer = threading.Timer(0 if when == "before" else float(when), strike)
        timer.start()
        if when == "before":
            timer.join()
        try:
            yield
        finally:
            timer.join()

    def receive(self, host, way, link, older):
        target = older if way.endswith("update") else self.world.new_path(self.root)
        # Losses watches the files below a Path, and would blame the command for the test's own deletions.
        flags = ["--update"] if way.endswith("update") else ["--from", str(older)] * way.endswith("from")
        if via(way) == "agent":
            self.remove_later(host, link)
        else:
            flags += [*host.via("alone"), "--linger", "0"]

        process = host.transfer("fetch", link, "-o", target, *flags, "--down-limit", RATE, must=True)
        check_target(host, process, target, [self.new], "an update against an older version")


def via(way):
    return "agent" if way.startswith("agent") else "alone"


def require_hosts(world, *pairs):
    """Each pair is a host and its way. One agent cannot have two roles, since it would send nothing."""
    agents = [host for host, way in pairs if via(way) == "agent"]
    require(len(set(agents)) == len(agents) and all(world.model.can_receive(host, via(way)) for host, way in pairs))


@step(2, host=HOSTS, way=RECEIVERS, sender=HOSTS, source=SENDERS, side=("sender", "receiver", "sender", "receiver", "none"), fault=FAULTS, when=WHEN)
def update_compiled(world, host, way, sender, source, side, fault, when):
    sender = world.hosts[sender]
    require_hosts(world, (host, way), (sender, source))
    require(side != "receiver" or when == "before" or not way.endswith("update"))  # a target that changes meanwhile is no older version

    with Update(world) as update:
        older = {"sender": update.give_older(sender, source), "receiver": update.give_older(host, way)}
        flags = ["--from", older["sender"]] if source.endswith("from") else []
        if source == "agent-seed":
            update.seed_by_agent(sender, older["sender"])
        if source == "from":
            link = update.seed_alone(sender, update.new, *flags, "--up-limit", RATE)[1]
        else:
            link = update.seed_by_agent(sender, update.write(update.new), *flags)

        with update.fault(older.get(side), fault, when):
            update.receive(host, way, link, older["receiver"])


@step(1, host=HOSTS, way=RECEIVERS, relay=HOSTS, source=("from", "agent-store"), seeder=("gone", "slow"), fault=FAULTS, when=WHEN)
def relay_compiled(world, host, way, relay, source, seeder, fault, when):
    """The relay's older version has the fault. Either the seeder has left, or it is slow and the relay is still updating."""
    relay = world.hosts[relay]
    require_hosts(world, (host, way), (relay, source))
    require(world.model.discovery_works() and world.model.keys_settled())

    with Update(world) as update:
        relayed, older = update.give_older(relay, source), update.give_older(host, way)
        # Only this seeder joins the cluster. Each killed member delays the discovery of the contents that it owned.
        origin, link = update.seed_alone(world.ci, update.new, "--from", update.write(update.old), "--up-limit", RATE, *world.discovery_flags)
        if source == "from":
            target = world.new_path(update.root)
            process = update.start(relay, "fetch", link, "-o", target, "--from", relayed, "--json", "--linger", "1h",
                                   ready=b'"done"' if seeder == "gone" else b"\n")
        else:
            update.remove_later(relay, link)
            relay.transfer("fetch", link, "--store-only" if seeder == "gone" else "--detach", must=True)
        if seeder == "gone":
            origin.finish(0)

        with update.fault(relayed, fault, when):
            update.receive(host, way, link, older)
        if source == "from":
            eventually(lambda: b'"done"' in process.out or process.code is not None)
            check(b'"done"' in process.out, LIVENESS, "a relay does not finish its own update", process)
            check_target(relay, process, target, [update.new], "a relay's own update")
