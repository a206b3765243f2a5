"""Checks that run after every step. Each reports a fault once, so that a scenario can continue."""

import collections
import contextlib
import json
import os

from tests.chaos.data import files_below, read_tree, summary
from tests.chaos.steps.fetch import collect_fetch
from tests.chaos.steps.replicas import intact_on
from tests.chaos.verdict import BYTES, DAEMONS, DESTROYS, KEPT, LIVENESS, SILENT, check, Violation, eventually

# Far above the needs of a few small contents. VmHWM is in KiB.
USAGE_LIMITS = {"VmHWM": 400 * 1024, "Threads": 200, "files": 500}
# Seconds after which no peer is still reading a target.
IDLE_AFTER = 15


def daemons_run_within_limits(world):
    for daemon in world.all_daemons():
        if daemon.state == "down":
            continue
        if daemon.process.code is not None:
            daemon.state = "down"
            check(daemon.process.code in daemon.may_exit_with, DAEMONS, "a daemon ended by itself", daemon.process)
        elif not daemon.host.binary["sanitized"]:
            usage = daemon.usage()
            if any(value > USAGE_LIMITS[key] for key, value in usage.items()):
                daemon.stop()
                check(False, DAEMONS, "a daemon grew beyond its limits", f"{usage}\n{daemon.process}")


def finished_fetches_are_right(world):
    for host, fetch in list(world.fetches.items()):
        if fetch.process.code is not None:
            collect_fetch(world, host)


def user_files_are_unchanged(world):
    for path, tree in world.model.user_files.items():
        if (found := read_tree(path)) != tree:
            del world.model.user_files[path]
            raise Violation(DESTROYS, "a user's file changed", f"{path} had {summary(tree)}, and now has {summary(found)}")


def agents_let_go_of_targets(world):
    targets = world.model.copies["none"]
    for host in {host for host, _ in targets if host.agent.up}:
        roots = tuple(f"{target}/" for owner, target in targets if owner is host)

        def held():
            return [path for path in host.agent.open_paths() if f"{path.removesuffix(' (deleted)')}/".startswith(roots)]

        if not eventually(lambda: not held(), IDLE_AFTER):
            targets -= {pair for pair in targets if pair[0] is host}
            raise Violation(LIVENESS, "an agent holds a descriptor in an idle --copy none target", held())


def shared_inodes(root):
    """(device, inode) -> the mode, for each file that has a name outside `root`."""
    found, names = {}, collections.Counter()
    for path in files_below(root) or [root]:
        with contextlib.suppress(FileNotFoundError):
            if (status := path.stat()).st_nlink > 1 and path.is_file():
                found[status.st_dev, status.st_ino] = status
                names[status.st_dev, status.st_ino] += 1
    return {inode: status.st_mode for inode, status in found.items() if status.st_nlink > names[inode]}


def links_share_nothing_writable(world):
    model = world.model
    for host, target in list(model.copies["link"]):
        if shared := shared_inodes(target):
            own = (model.user_files.keys() | {path for _, path in model.copies["none"]}) - model.linked - {target}  # seeded paths too
            others = [path for path in own if shared.keys() & shared_inodes(path).keys()]
            if others or any(mode & 0o222 for mode in shared.values()):
                model.copies["link"].remove((host, target))
                raise Violation(DESTROYS, "a --copy link file shares its inode with a seeded or writable file", f"{target} with {others}")


def followers_run_published_releases(world):
    for host, follower in world.followers.items():
        release = os.path.realpath(follower.current)
        if follower.current.is_symlink() and release not in world.model.damaged_releases:
            found = read_tree(release)
            if found not in world.model.releases and release == os.path.realpath(follower.current):
                world.model.damaged_releases.add(release)
                check(False, BYTES, "a follower's current release was never published", f"{release} has {summary(found)}")


def references_have_copies(world):
    for kept in world.model.all_kept():
        # The disks are read one after another, so a single pass can miss a copy that moves.
        if kept.wanted and not eventually(lambda: intact_on(world, kept), 0.2):
            detail = f"{kept.name} ({kept.id}) has the requests {kept.requests}"
            kept.forget()
            raise Violation(KEPT, f"the last intact copy of a requested content is gone after {world.step}", detail)
        for host, owner in kept.pins:
            if host not in intact_on(world, kept):
                kept.forget()
                raise Violation(KEPT, "a pin has ended without its owner", f"{kept.id} on {host.name}, pinned by {owner}")


def hosts_follow_orders(world):
    if world.service:
        world.service.read_log()


def logs_are_json(world):
    for daemon in world.services.values():
        for line in daemon.process.new_lines():
            try:
                json.loads(line)
            except ValueError:
                check(False, SILENT, "--log-format json wrote a plain line", line)


INVARIANTS = (daemons_run_within_limits, finished_fetches_are_right, user_files_are_unchanged, agents_let_go_of_targets,
              links_share_nothing_writable, followers_run_published_releases, references_have_copies, hosts_follow_orders, logs_are_json)
