"""The life of a fleet: hosts are drained, replaced and retired, the power fails, and a clock is wrong."""

import json
import pathlib
import random
import signal
import time
import unittest.mock

from tests.chaos.data import remove
from tests.chaos.host import GRACE, HOSTS, SHORT_WAIT
from tests.chaos.model import KEPT_ITEMS
from tests.chaos.plan import step
from tests.chaos.steps import outages
from tests.chaos.steps.fetch import collect_fetch
from tests.chaos.steps.replicas import CALM_WAIT, check_references, collect_garbage, corrupt_on, holders, intact_on, network_flags, with_copies
from tests.chaos.steps.store import seed
from tests.chaos.verdict import DEADLINE, EXIT_CODE, KEPT, LIVENESS, SILENT, check, eventually, require
from tests.chaos.world import OWNERS
from tests.kit.harness import OK, UNREACHABLE, USAGE


def requested(world):
    return [kept for kept in world.model.kept.values() if kept.wanted]


def manages_fleet(world):
    return world.key_flags


def stop_clients(world, host):
    if host in world.fetches:
        collect_fetch(world, host)
    if host in world.mounts:
        world.mounts.pop(host).close()
    if host in world.followers:
        world.followers.pop(host).stop()


def start_empty(world, host):
    """A new host takes the address of one that is down, and seeds the same sources."""
    items = sorted(item for seeder, item in world.model.seeded if seeder is host)
    remove(host.store)
    world.model.lose_host(host)
    host.agent.start()
    for item in items:
        seed(world, item)


def await_planners(world):
    """An operator would not start maintenance before all agents have reported."""
    count = len(world.hosts)
    return eventually(lambda: f"{count} agents offer".encode() in (process := world.ci.run("replicas", *network_flags(world))).out
                      + process.err.encode(), CALM_WAIT)


def run_drain(world, host):
    """Returns whether the host may be switched off."""
    model = world.model
    must = model.is_healthy() and len(model.takers() - {host}) >= 2
    had = [kept for kept in requested(world) if host in holders(world, kept)]
    seconds = DEADLINE if must else CALM_WAIT if model.is_calm() and len(model.takers() - {host}) >= 2 else SHORT_WAIT / 2
    model.drained.add(host)
    model.required += must
    # This gives up the host's pins. steps/workers.py checks that they stop a drain without the flag.
    process = host.run("drain", "--force", "--timeout", seconds, seconds=seconds + DEADLINE)
    check(process.code in (OK, UNREACHABLE) or host.full, EXIT_CODE, f"exit code {process.code} in {world.step}", process)
    check(process.code == OK or not must, LIVENESS, "drain does not finish although other hosts have room", process)
    if process.code == OK:
        for kept in had:
            check(set(intact_on(world, kept)) - {host}, KEPT, "drain succeeds while its host has the last copy", process)
    return process.code == OK


@step(0.6, host=HOSTS)
def drain(world, host):
    require(manages_fleet(world) and host.agent.up and host not in world.model.drained)
    run_drain(world, host)


@step(8, host=HOSTS)
def undo_drain(world, host):
    require(host in world.model.drained and host.agent.up and not host.full)
    host.succeed("drain", "--undo")
    world.model.drained.remove(host)


@step(0.7, host=HOSTS, item=KEPT_ITEMS)
def replace_drained(world, host, item):
    """After exit code 0 the host gets no chance to hand over anything else."""
    require(manages_fleet(world) and host.agent.up and not host.full)
    with_copies(world, item)
    if run_drain(world, host):
        stop_clients(world, host)
        outages.kill(world, host.name)
        start_empty(world, host)


@step(0.8, item=KEPT_ITEMS)
def replace_holders(world, item):
    """Each host with a copy gets SIGTERM and is replaced, without a pause between them."""
    model = world.model
    require(model.is_calm() and not model.drained and len(model.takers()) >= 2)
    kept = with_copies(world, item)
    if not await_planners(world):
        return
    for host in intact_on(world, kept):
        # An agent cannot know that another host's copy has rotted, and a small store may have no room.
        if not any(corrupt_on(world, each) for each in requested(world)):
            stop_clients(world, host)
            outages.running(world, host.name).stop(signal.SIGTERM)
            start_empty(world, host)


def listed_states(world, host):
    process = world.ci.run("hosts", "--json", *network_flags(world))
    return {row["state"] for row in map(json.loads, process.out.splitlines()) if row.get("address") == host.listen}


@step(0.6, host=HOSTS, item=KEPT_ITEMS)
def retire_dead(world, host, item):
    """The host dies with its disk. So each requested content needs a wanted replica elsewhere."""
    model = world.model
    require(manages_fleet(world) and model.is_calm() and not model.drained)
    with_copies(world, item, 2)
    if not await_planners(world) or any(host in intact_on(world, kept) and (kept.wanted < 2 or not set(holders(world, kept)) - {host})
                                        for kept in requested(world)):
        return

    def retire():
        return world.ci.run("drain", host.listen, *network_flags(world))

    process = retire()
    check(process.code == USAGE, EXIT_CODE, f"exit code {process.code} for retiring a running host", process)
    stop_clients(world, host)
    outages.kill(world, host.name)
    try:
        model.required += 1
        if not eventually(lambda: retire().code == OK):
            check(False, LIVENESS, "a dead host cannot be retired", retire())
        check(eventually(lambda: "retired" in listed_states(world, host)), SILENT, "hosts does not show a retired host", host.listen)
    finally:
        start_empty(world, host)


@step(0.7, host=HOSTS)
def list_hosts(world, host):
    model = world.model
    require(manages_fleet(world) and host.agent.state != "paused" and model.discovery_works() and model.keys_settled())

    def is_right():
        running = listed_states(world, host) & {"up", "draining"}
        if not host.agent.up:
            return not running
        return running == {"up"} if host not in model.drained else "draining" in running or running and host in model.disturbed

    if not eventually(is_right):
        check(False, SILENT, "hosts is wrong about a host's state", f"{host.name} is {host.agent.state}: {listed_states(world, host)}")


@step(0.5, order=tuple("123456"))
def cut_power(world, order):
    for daemon in world.daemons():  # all first, so that none reacts to the death of another
        if daemon.state != "down":
            daemon.process.popen.kill()
    for daemon in world.services.values():
        world.model.note_outage()
        daemon.stop()
    for host in world.hosts.values():
        stop_clients(world, host)
    for daemon in random.Random(order).sample(list(world.services.values()), len(world.services)):
        daemon.start()
    if world.model.is_calm() and any(kept.link for kept in world.model.kept.values()):
        check_references(world)


@step(0.6, service=OWNERS, item=KEPT_ITEMS)
def advance_clock(world, service, item):
    """A tracker restarts with a clock that is a year ahead. Its next restart corrects the clock."""
    model, tracker = world.model, world.owners.get(service)
    require(world.faketime and not world.members and tracker and model.is_calm())
    with_copies(world, item)
    variables = {"LD_PRELOAD": world.faketime, "FAKETIME": "+365d", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    with unittest.mock.patch.dict(tracker.host.env, variables):
        outages.restart(world, service, "SIGKILL")
    for name in ("faketime_shm", "sem.faketime_sem"):  # libfaketime leaves them behind if its process is killed
        pathlib.Path(f"/dev/shm/{name}_{tracker.process.popen.pid}").unlink(missing_ok=True)
    model.note_wrong_clock(tracker)
    time.sleep(GRACE + 2)  # the agents reconnect, and the tracker waits for one grace period
    collect_garbage(world)


@step(10, service=OWNERS)
def correct_clock(world, service):
    require(service in world.owners and world.model.has_wrong_clock(world.owners[service]))
    outages.restart(world, service, "SIGKILL")
