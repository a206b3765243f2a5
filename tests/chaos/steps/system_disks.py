"""Agents as a service has them: with a small store, a private /tmp, and seeds on disks that come and go."""

import contextlib
import shutil
import signal
import subprocess

from tests.chaos.data import CHUNK, CONTENTS, FOLDERS, noise, remove, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.processes import Daemon
from tests.chaos.steps.fetch import check_target
from tests.chaos.steps.idle_lists import FILES
from tests.chaos.steps.only_copies import small_disk
from tests.chaos.steps.prefixes import Bucket, can_fetch
from tests.chaos.steps.store import entries
from tests.chaos.verdict import DEADLINE, DESTROYS, LIVENESS, SILENT, check, eventually, require
from tests.kit.harness import OK
from tests.kit.ports import reserved_address


@contextlib.contextmanager
def running(host, arguments, ready, launcher=()):
    daemon = Daemon(host, lambda: [*arguments, *host.world.key_flags], ready)
    host.launcher = list(launcher)
    daemon.start()
    host.launcher = []
    try:
        yield daemon
        check(daemon.process.code is None, LIVENESS, "a daemon ends by itself", daemon.process)
    finally:
        daemon.stop()


def own_agent(host, *flags, launcher=()):
    return running(host, ["agent", "--store", host.store, "--socket", host.socket, "--listen", host.listen, *flags], "an agent with", launcher)


@step(0.7, item=FOLDERS, command=("fetch", "deploy"), part=YES_NO)
def fetch_past_small_store(world, item, command, part):
    model = world.model
    require(item in model.links and model.keys_settled())
    host, link = world.new_host(), model.links[item]
    must = model.must_get(host, item, "alone") and model.serves(model.seeder(item), item) and (model.seeder(item), item) in model.seeded
    target = host.disk / "app"
    arguments = ["fetch", link, "-o", target] if command == "fetch" else ["deploy", target, "release", link]
    with own_agent(host, "--max-size", CHUNK // 2):
        process = host.transfer(*arguments, "--agent", host.socket, *["--only", "main.*"] * (part == "yes"), must=must)

    tree = {"main.bin": CONTENTS[item]["main.bin"]} if part == "yes" else CONTENTS[item]
    check_target(host, process, target if command == "fetch" else (target / "current").resolve(), [tree], "a small store")
    check(not must or "only to the target" in process.err, SILENT, "a fetch skips the store silently", process)
    remove(target)


@step(0.4, ending=("kill", "term"), part=YES_NO)
def restart_agent_of_small_store(world, ending, part):
    """The agent restarts during a fetch that has skipped its store. The fetch runs only once, since it must retry by itself."""
    require(world.model.keys_settled())
    host = world.new_host()
    target = host.disk / "got"
    with own_agent(host, "--max-size", CHUNK // 2) as agent, \
            contextlib.closing(Bucket(world, {"a.bin": 3 * CHUNK, "b.bin": 3 * CHUNK, "log": 100})) as bucket:
        host.env |= bucket.variables
        bucket.hold_at(2 * CHUNK)
        process = host.start("fetch", bucket.source, "-o", target, *["--only", "*.bin"] * (part == "yes"), "--stall-timeout", DEADLINE)
        eventually(lambda: bucket.holding.is_set() or process.code is not None)

        agent.stop(signal.SIGKILL if ending == "kill" else signal.SIGTERM)
        bucket.release()
        agent.start()
        host.check_exit(process.finish(DEADLINE))

    world.model.required += 1
    check(process.code == OK, LIVENESS, "an agent's restart fails a fetch that has skipped the store", process)
    tree = {name: data for name, data in bucket.tree().items() if part == "no" or name.endswith(".bin")}
    check_target(host, process, target, [tree], "a small store")
    remove(target)


@step(0.4, pinned=("0", "1"), ending=("SIGKILL", "SIGTERM"))
def pile_up_versions(world, pinned, ending):
    """The bytes of all versions fit into the store, but their blocks do not. The agent restarts while it may be evicting."""
    require(world.model.keys_settled())
    host = world.new_host()
    target, sizes = host.disk / "got", {"main.bin": 2 * CHUNK} | {f"small/{number}": 10 for number in range(FILES)}
    with own_agent(host, "--max-size", 4 * CHUNK) as agent, contextlib.closing(Bucket(world, sizes)) as bucket:
        for night in "0123":
            bucket.put(f"night-{night}", 10)
            process = bucket.fetch(host, "agent", target, "--update", *["--pin"] * (night == pinned))
            check(process.code == OK, LIVENESS, "earlier versions make a store refuse the next", process)
            check_target(host, process, target, [bucket.tree()], "a store with many versions")
            if night == "2":
                agent.stop(signal.Signals[ending])
                agent.start()

        check(eventually(lambda: len(entries(host)) <= 2), LIVENESS, "superseded versions stay in a full store", agent.process)
        kept = entries(host)
        check(sorted(entry["pinned"] for entry in kept.values()) == [False, True], DESTROYS, "the pinned or the last version was evicted", kept)
        for content in kept:
            host.succeed("verify", content)
    remove(target)


@step(0.3, host=HOSTS)
def unmount_seeded_disk(world, host):
    require(world.has_tmpfs and can_fetch(host, "agent"))
    with small_disk(world.new_path(host.folder), 4) as disk:
        write_tree(disk / "data", tree := {"main.bin": noise(disk.name)})
        link = host.succeed("seed", disk / "data").out.decode().strip()
        process = host.transfer("fetch", link, "-o", disk / "copy", must=True)
        check_target(host, process, disk / "copy", [tree], "a seeded path")
        check(eventually(lambda: subprocess.run(["umount", disk], capture_output=True).returncode == 0), LIVENESS,
              "the agent keeps the disk of an idle seed busy")
        host.succeed("rm", link)


@step(0.3, host=HOSTS, flags=("update", "overwrite"))
def replace_open_files(world, host, flags):
    """bindfs keeps a deleted file that is open under a hidden name, as NFS does."""
    require(world.has_fuse and world.has_tmpfs and shutil.which("bindfs") and can_fetch(host, "agent"))
    folder = world.new_path(host.folder)
    export, view = folder / "export", folder / "view"
    write_tree(export / "app", {"main.bin": b"old", "gone/file": b"old"})
    write_tree(folder / "app", tree := {"main.bin": noise(folder.name)})
    link = host.succeed("seed", folder / "app").out.decode().strip()
    fetch = ["fetch", link, "-o", view / "app", *(["--update", "--delete"] if flags == "update" else ["--overwrite"])]

    view.mkdir()
    subprocess.run(["bindfs", "-o", "attr_timeout=0,entry_timeout=0", export, view], check=True)
    try:
        with open(view / "app/main.bin"), open(view / "app/gone/file"):
            host.transfer(*fetch, must=True)
            host.succeed("verify", link, view / "app")
        eventually(lambda: not list(export.rglob(".fuse_hidden*")))
        check_target(host, host.transfer(*fetch, must=True), export / "app", [tree], "a target with open files")
    finally:
        subprocess.run(["umount", "--lazy", view])
    host.succeed("rm", link)
    remove(folder)


@step(0.3, sees=("nothing", "other"))
def publish_from_private_folder(world, sees):
    require(world.has_tmpfs and world.model.keys_settled())
    host, tracker = world.new_host(), reserved_address()
    ours, theirs, key, target = (host.disk / name for name in ("tmp", "private", "publisher.key", "got"))
    write_tree(ours / "build", tree := {"main.bin": noise(host.name)})
    write_tree(theirs / ("build" if sees == "other" else "unrelated"), {"main.bin": b"another build"})
    host.env["P2P_TEST_RECONNECT_TIME"] = "0"
    host.succeed("keygen", "--publisher", "-o", key)

    sandbox = ["unshare", "-m", "sh", "-c", 'mount --bind "$0" "$1" && shift && exec "$@"', theirs, ours]
    with running(host, ["tracker", "--listen", tracker], "tracking on"), own_agent(host, "--tracker", tracker, launcher=sandbox):
        name = host.succeed("publish", "private", ours / "build", "--key", key).out.decode().strip()
        remove(ours / "build")
        process = host.transfer("fetch", name, "-o", target, *host.via("alone"), must=True)
    check_target(host, process, target, [tree], "a release that the agent cannot read")
