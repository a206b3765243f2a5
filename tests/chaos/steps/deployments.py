"""Hooks and kept releases: a failing --before changes nothing, a slow one is not cut off, and --shared data outlasts every release."""

import contextlib
import os
import pathlib
import signal
import time

from tests.chaos.data import content_id, noise, read_tree, remove, summary, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.steps.outcomes import ROLLOUT_FAILED, disturb, expecting, ship_stable
from tests.chaos.steps.owners import require_pair, seeded
from tests.chaos.steps.replicas import source_of
from tests.chaos.steps.rollouts import service_of
from tests.chaos.verdict import BYTES, DEADLINE, DESTROYS, EXIT_CODE, LIVENESS, ORDERS, check, eventually
from tests.kit.harness import CORRUPT, FAILED, OK

SHARED = ("--shared", "log", "--shared", "conf/env", "--shared", "uploads/")


def state_of(folder):
    """The current release, the history, and which of its releases are on disk."""
    history = (folder / "history").read_text().split()
    return os.readlink(folder / "current"), history, [each for each in history if (folder / "releases" / each).exists()]


@contextlib.contextmanager
def application(world, host, has_empty_log=False):
    """Yields a new folder, and the links of three releases that are in the host's store."""
    other = require_pair(world, host)
    folder, links = world.new_path(host.folder), []
    with contextlib.ExitStack() as stack:
        for number in range(3):
            log = b"" if has_empty_log else b"%d" % number
            tree = {"main.bin": noise(f"{folder.name} {number}", 1000), "log/published": log, "conf/env": b"%d" % number,
                    "cache/routes": b"routes %d" % number}
            path = stack.enter_context(source_of(other, folder.name, tree))
            links.append(stack.enter_context(seeded(other, path)))
            stack.callback(host.run, "rm", links[-1])
            host.transfer("fetch", links[-1], "--store-only", must=True)
        stack.callback(remove, folder)
        yield folder, links


def kill_in_hook(host, hook, *arguments):
    process = host.start(*arguments, hook, "kill -KILL $PPID").finish(DEADLINE)
    check(process.code == -signal.SIGKILL and not process.killed, LIVENESS, "a deployment does not reach its hook", process)


def kill_after(host, delay, *arguments):
    process = host.start(*arguments)
    time.sleep(int(delay.removesuffix("ms")) / 1000)
    host.check_exit(process.finish(0))


def is_running(script):
    """A hook outlives a deployment that is killed."""
    for command in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if script.encode() in command.read_bytes():
                return True
    return False


@step(0.4, host=HOSTS, how=("fails", "killed"), keep=("2", "1"))
def deploy_with_failing_before(world, host, how, keep):
    with application(world, host) as (folder, links):
        runs = world.new_path(host.folder)
        before = ["--before", f"cat conf/env >>{runs}"]
        for link in links[:2]:
            host.transfer("deploy", folder, "release", link, "--keep", "2", *before, must=True)

        state, release = state_of(folder), ["deploy", folder, "release", links[2]]
        if how == "killed":
            kill_in_hook(host, "--before", *release, "--keep", keep)
        else:
            process = host.run(*release, "--keep", keep, "--before", "false", "--then", f"echo then >>{runs}")
            check(process.code == FAILED, EXIT_CODE, f"exit code {process.code} in {world.step}", process)
        check(state_of(folder) == state, DESTROYS, "a failed --before changes a deployment", f"{state} to {state_of(folder)}")

        for link in (links[2], links[1]):
            host.transfer("deploy", folder, "release", link, "--keep", "2", *before, must=True)
        check(runs.read_text() == "012", ORDERS, "--before does not succeed once for each installed release", runs.read_text())


@step(0.5, host=HOSTS, kill=("never", "before", "then", "10ms", "30ms", "100ms"))
def deploy_with_shared_data(world, host, kill):
    with application(world, host) as (folder, links):
        expected = {"log/published": b"0", "conf/env": b"0"}

        def use_data():
            """Writes through the current release, as the application would."""
            written = {f"{name}/{len(expected)}": b"data" for name in ("log", "uploads")}
            write_tree(folder / "current", written)
            expected.update(written)
            found = read_tree(folder / "shared")
            check(found == expected, DESTROYS, "shared data is lost or changed", f"{summary(found)} instead of {summary(expected)}")
            check(read_tree(folder / "current/conf/env") == {"": b"0"}, BYTES, "a release does not see a shared file")

        for link in links:
            release = ["deploy", folder, "release", link, "--keep", "2", *(SHARED if link == links[0] else ())]
            if kill.endswith("ms"):
                kill_after(host, kill, *release)
            elif kill != "never":
                kill_in_hook(host, f"--{kill}", *release)
            if (folder / "current").exists():
                use_data()
            host.transfer(*release, must=True)
            use_data()

        host.succeed("deploy", folder, "rollback", content_id(links[2]))
        check((folder / "current").resolve().name == content_id(links[1]), ORDERS, "a rollback misses the previous release")
        use_data()

        host.transfer("deploy", folder, "release", links[0], "--keep", "1", must=True)
        check(not (folder / "releases" / content_id(links[1])).exists(), LIVENESS, "a release with shared paths is not pruned")
        use_data()


@step(0.4, host=HOSTS, log=("empty", "filled"), hook=("links", "moves", "links_file", "renders", "overwrites"),
      kill=("never", "10ms", "30ms", "100ms"))
def roll_back_with_changing_hook(world, host, log, hook, kill):
    """Most of these hooks destroy the data if they run on what they have left behind."""
    with application(world, host, has_empty_log=log == "empty") as (folder, links):
        data = folder / "data"
        script = {"links": f"rm -rf log/; ln -s {data} log", "moves": f"rm -f {data}/env; mv conf/env {data}/",
                  "links_file": f"ln -sf {data}/env conf/env", "renders": f"cat conf/env >{data}/env; ln -sf {data}/env conf/env",
                  "overwrites": f"cat conf/env >{data}/env; echo used >conf/env"}[hook]
        then = ("--then", f'cd "$P2P_RELEASE_PATH" || exit; {script}')
        write_tree(data, {"env": b"data"})
        for link in links[:2]:
            host.transfer("deploy", folder, "release", link, *then, must=True)

        rollback = ("deploy", folder, "rollback", content_id(links[1]), *then)
        if kill != "never":
            kill_after(host, kill, *rollback)
            check(eventually(lambda: not is_running(script)), LIVENESS, "a hook does not end")
        host.transfer(*rollback, must=True)
        host.transfer("deploy", folder, "release", links[0], *then, must=True)

        check((folder / "current").resolve().name == content_id(links[0]), ORDERS, "another release is current")
        expected = {"env": b"data" if hook.startswith("links") else b"0"}
        check(read_tree(data) == expected, DESTROYS, "a hook has run again without its input", summary(read_tree(data)))


@step(0.3, host=HOSTS, current=YES_NO, kill=("never", "10ms", "30ms", "100ms"))
def deploy_edited_release(world, host, current, kill):
    with application(world, host) as (folder, links):
        release = ("deploy", folder, "release", links[0])
        host.transfer(*release, must=True)
        first = (folder / "current").resolve()
        expected = read_tree(first)
        remove(first / "conf/env")
        write_tree(first, {"conf/env": b"edited"})
        if current == "no":
            host.transfer("deploy", folder, "release", links[1], must=True)

        state, process = state_of(folder), host.run(*release)
        check(process.code == CORRUPT and state_of(folder) == state, EXIT_CODE, "an edited release is accepted", process)
        if kill != "never":
            kill_after(host, kill, *release, "--overwrite")
        host.transfer(*release, "--overwrite", must=True)
        check(read_tree(first) == expected, BYTES, "--overwrite does not restore a release", summary(read_tree(first)))
        kept = {path.read_bytes() for path in folder.glob("releases/.*.replaced-*/conf/env")}
        check(kept == {b"edited"}, DESTROYS, "--overwrite loses an edit", kept)


@step(0.4, host=HOSTS, way=("rollback", "release"), shares=YES_NO, kill=("never", "10ms", "30ms", "100ms"))
def return_to_cleared_cache(world, host, way, shares, kill):
    with application(world, host) as (folder, links):
        runs = world.new_path(host.folder)
        flags = ("--before", f"cat cache/routes >>{runs}", *SHARED * (shares == "yes"))
        host.transfer("deploy", folder, "release", links[0], *flags, must=True)
        first = (folder / "current").resolve()
        write_tree(first, {"own": b"data"})
        expected = read_tree(first)
        remove(first / "cache")
        host.transfer("deploy", folder, "release", links[1], *flags, must=True)

        change = ("deploy", folder, way, content_id(links[way == "rollback"]), *flags)
        if kill != "never":
            kill_after(host, kill, *change)
        host.transfer(*change, must=True)
        check((folder / "current").resolve() == first, ORDERS, "another release is current")
        found = read_tree(first)
        check(found == expected, BYTES, "a repaired release differs", f"{summary(found)} instead of {summary(expected)}")
        check(runs.read_text() == "routes 0routes 1", ORDERS, "--before runs again in a repaired release", runs.read_text())


@step(0.3, plan=("baked", "waves", "limited", "all"), event=("none", "restart", "crash"), way_out=("fix", "rollback"))
def ship_with_failing_before(world, plan, event, way_out):
    service = service_of(world)
    stable, number = ship_stable(service)
    states = {each.host.disk: state_of(each.host.disk) for each in service.followers.values()}

    def reached():
        return [place for place, each in service.followers.items() if (service.unprepared / each.host.name).exists()]

    remove(service.unprepared)
    service.unprepared.mkdir()
    with expecting(service, stable, number):
        build = service.publish("first", plan, "unprepared", "--wait")
        job = service.seeders[-1]
        check(build and eventually(reached), LIVENESS, "no host runs --before", job)
        disturb(service, event, reached()[0])
        check(job.finish(2 * DEADLINE).code == ROLLOUT_FAILED, ORDERS, "a failing --before does not fail --wait", job)

    most = {"all": len(states), "limited": 2}.get(plan, 1)
    check(len(reached()) <= most, ORDERS, "--before runs outside its stage or turn", reached())
    for folder, state in states.items():
        check(state_of(folder) == state, DESTROYS, "a failed --before changes a follower's releases", f"{state} to {state_of(folder)}")

    if way_out == "fix":
        service.await_build(service.publish("first", plan))
    else:
        service.orders.give(stable)
        job = service.machine("first").run("publish", "service", "--rollback", number, "--wait", "--key", service.key, *service.flags)
        check(job.code == OK, LIVENESS, "a rollback fails after a failed --before", job)


@step(0.3, order=("release", "rollback"))
def order_during_slow_before(world, order):
    service = service_of(world)
    stable, number = ship_stable(service)
    followers = service.followers.values()

    def all_have(mark):
        return all((service.slow / f"{each.host.name}.{mark}").exists() for each in followers)

    remove(service.slow)
    write_tree(service.slow, {"hold": b""})
    with expecting(service, stable, number) as allowed:
        try:
            build = service.publish("first", "all", "slow")
            check(build and eventually(lambda: all_have("begun")), LIVENESS, "a host does not run --before", service.seeders[-1])
            if order == "release":
                allowed.add(end := service.publish("first", "all"))
                found = f"found release {service.releases()[-1]['number']} "
                check(end and eventually(lambda: all(found in each.process.err for each in followers)), LIVENESS,
                      "a follower misses an order during --before", service.seeders[-1])
            else:
                service.orders.give(end := stable)
                job = service.machine("first").run("publish", "service", "--rollback", number, "--wait", "--key", service.key, *service.flags)
                check(job.code == OK, LIVENESS, "hosts that run the ordered release do not report it during --before", job)
        finally:
            remove(service.slow / "hold")

        check(eventually(lambda: all_have("ended")), DESTROYS, "a new order cuts off --before", os.listdir(service.slow))
        service.await_build(end)
