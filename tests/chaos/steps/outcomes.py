"""Properties of rollouts: harmless events change no outcome, every rollout ends, and a release that degrades is caught."""

import contextlib
import signal

from tests.chaos.data import remove
from tests.chaos.plan import step
from tests.chaos.steps.rollouts import PLACES, service_of, ship_fix
from tests.chaos.verdict import DEADLINE, LIVENESS, ORDERS, check, eventually, require
from tests.kit.harness import OK

ROLLOUT_FAILED = 10
FAILED_CHECKS = 4  # one more than it takes to fail a host


def await_health(service):
    def is_stable():
        hosts = [host for newest in service.releases()[-1:] for host in newest["hosts"]]
        return sum(host["state"] == "current" and not host["stopped"] for host in hosts) == len(PLACES)

    check(eventually(is_stable), LIVENESS, "healthy hosts are not shown as running")


def ship_stable(service):
    """Returns the build and its number, once a publisher can see that it is healthy on all hosts."""
    ship_fix(service.world, "first", "all")
    await_health(service)
    return *service.orders.builds[-1], service.releases()[-1]["number"]


def end_outage(service):
    """Once all hosts have noticed it."""
    def have_noticed():
        return all((path := service.outage / each.host.name).exists() and path.stat().st_size >= FAILED_CHECKS for each in service.followers.values())

    have_all = eventually(have_noticed)
    service.outage.rename(service.outage.with_name("ended"))
    remove(service.outage.with_name("ended"))
    check(have_all, LIVENESS, "a follower has stopped checking")


@contextlib.contextmanager
def expecting(service, stable, number):
    """Hosts may move only to the next order or to `stable`, whose state must not change."""
    service.read_log()
    service.orders.allowed = {stable}
    try:
        yield service.orders.allowed
    finally:
        service.orders.allowed = None
    states = {each["number"]: each["state"] for each in service.releases()}
    check(states.get(number) == "promoted", ORDERS, "a report changes the state of an earlier release", states)


def restart(daemon, number=signal.SIGKILL):
    daemon.stop(number)
    daemon.start()


def disturb(service, event, place):
    """`place` is the first to have started the release."""
    follower = service.followers[place]
    if event in ("restart", "crash", "scale_in"):
        service.stop(follower, signal.SIGKILL if event == "crash" else signal.SIGTERM)
        if event == "scale_in":
            service.followers[place] = service.follow(place)
        else:
            follower.start()
    elif event == "outage":
        end_outage(service)
    elif event == "agent":
        restart(service.agent)
    elif event == "tracker":
        restart(service.trackers[0])
    elif event == "check":
        marks = service.marks / follower.host.name
        marks.touch()
        eventually(lambda: marks.stat().st_size > 0, DEADLINE / 6)
        marks.unlink()


@step(0.7, event=("restart", "crash", "scale_in", "outage", "agent", "tracker", "check", "command"),
      plan=("baked", "baked", "all", "waves", "limited"),
      quality=("good", "good", "bad"))
def ship_through(world, event, plan, quality):
    # With all hosts on the release, an outage cannot be told from a bad one.
    require(event != "outage" or (plan, quality) == ("baked", "good"))
    require(event != "command" or quality == "good")
    service = service_of(world)
    stable, number = ship_stable(service)
    with expecting(service, stable, number) as allowed:
        build = service.publish("first", plan, {"outage": "outage", "command": "once"}.get(event, quality), "--wait")
        job = service.seeders[-1]
        check(build, LIVENESS, "a release cannot be published to a healthy fleet", job)
        allowed.add(build)

        def first_place():
            service.read_log()
            return [place for place, each in service.followers.items() if build in service.orders.started.get(each.host.name, ())]

        places = eventually(first_place)
        check(places, LIVENESS, "no host starts a release", job)
        disturb(service, event, places[0])
        check(not job.finish(2 * DEADLINE).killed, LIVENESS, "a rollout does not end", job)
        check(job.code == (OK if quality == "good" else ROLLOUT_FAILED), ORDERS, "a harmless event changes the result of --wait", job)
        end = build if quality == "good" else stable
        check(eventually(lambda: service.all_run(end)), ORDERS, "a harmless event changes where the fleet ends", f"{end}: {service.orders.running}")


@step(0.2)
def roll_back_in_outage(world):
    service = service_of(world)
    stable, number = ship_stable(service)
    ship_stable(service)
    with expecting(service, stable, number):
        service.outage.mkdir()
        service.orders.give(stable)
        job = service.machine("first").run("publish", "service", "--rollback", number, "--key", service.key, *service.flags)
        check(job.code == OK, LIVENESS, "a rollback fails although its release has a source", job)
        service.await_build(stable)
        for path in service.outage.iterdir():
            path.unlink()
        end_outage(service)
        service.await_build(stable)


@contextlib.contextmanager
def without_rollbacks(service):
    def restart_followers(rolls_back):
        service.rolls_back = rolls_back
        for follower in service.followers.values():
            service.stop(follower, signal.SIGTERM)
            follower.start()

    restart_followers(False)
    try:
        yield
    finally:
        restart_followers(True)


@step(0.2, plan=("baked", "all"))
def ship_in_outage(world, plan):
    service = service_of(world)
    with without_rollbacks(service):
        stable, number = ship_stable(service)
        with expecting(service, stable, number) as allowed:
            service.outage.mkdir()
            try:
                check(eventually(lambda: service.releases()[-1]["state"] == "failed" and
                                 sum(host["state"] == "failed" for host in service.releases()[-1]["hosts"]) >= len(PLACES)),
                      LIVENESS, "an outage in probation is not shown")
                build = service.publish("first", plan, "good", "--wait")
                check(build, LIVENESS, "a release cannot be published in an outage", service.seeders[-1])
                allowed.add(build)
                eventually(lambda: service.seeders[-1].code is not None, FAILED_CHECKS + 1)
            finally:
                end_outage(service)
            # --wait may have given up, and the hosts have the only copies.
            service.await_build(build)
            check(eventually(lambda: service.releases()[-1]["state"] == "promoted"), ORDERS, "an outage fails a good release for good")
            await_health(service)


@step(0.2)
def degrade_first_canary(world):
    service = service_of(world)
    stable, number = ship_stable(service)
    with expecting(service, stable, number) as allowed:
        build = service.publish("first", "stages")
        check(build, LIVENESS, "a release cannot be published to a healthy fleet", service.seeders[-1])
        allowed.add(build)

        def reached():
            service.read_log()
            return [host for host, builds in service.orders.started.items() if build in builds]

        first = eventually(reached)
        check(eventually(lambda: len(reached()) > 1), LIVENESS, "the second stage does not begin")
        marks = service.marks / first[0]
        marks.touch()
        try:
            has_passed = eventually(lambda: len(reached()) > 2, 8)
        finally:
            marks.unlink()
        check(not has_passed, ORDERS, "a stage passes while the first canary fails checks")
        service.await_build(build)


@step(0.2)
def roll_back_beside_flaky_host(world):
    service = service_of(world)
    stable, number = ship_stable(service)
    with expecting(service, stable, number) as allowed:
        build = service.publish("first", "held")
        check(build, LIVENESS, "a release cannot be published to a healthy fleet", service.seeders[-1])
        allowed.add(build)
        check(eventually(lambda: service.read_log() or build in service.orders.running.values()), LIVENESS, "no host starts a release")
        marks = next(service.marks / each.host.name for each in service.followers.values() if service.orders.running[each.host.name] == stable)
        marks.touch()
        try:
            check(eventually(lambda: marks.stat().st_size >= FAILED_CHECKS), LIVENESS, "a follower has stopped checking")
            service.orders.give(stable)
            job = service.machine("first").run("publish", "service", "--rollback", number, "--max-unavailable", 1,
                                               "--key", service.key, *service.flags)
            check(job.code == OK, LIVENESS, "a rollback fails although its release has a source", job)
            service.await_build(stable)
        finally:
            marks.unlink()
