"""The life of a service: four followers with trackers of their own, so that these can lose their disks."""

import json
import pathlib
import signal
import time
import unittest.mock

from tests.chaos.data import remove
from tests.chaos.orders import Orders
from tests.chaos.plan import RARELY, YES_NO, step
from tests.chaos.processes import Daemon
from tests.chaos.verdict import DEADLINE, EXIT_CODE, LIVENESS, ORDERS, check, eventually
from tests.kit.harness import EXISTS, OK, UNREACHABLE, USAGE

PLACES = tuple("0123")  # the first has an agent, and the last may run the last release
MACHINES = ("first", "second", "fresh", "released")
PLANS = {"all": [], "held": ["--canary", "25%", "--bake-time", "1h"], "canary": ["--canary", "25%", "--bake-time", "0"],
         "waves": ["--canary", "25%,50%", "--bake-time", "0", "--max-unavailable", "1"], "limited": ["--max-unavailable", "2"],
         "baked": ["--canary", "25%", "--bake-time", "2"], "stages": ["--canary", "25%,50%", "--bake-time", "3"]}


class Service:
    def __init__(self, world):
        self.world, self.orders, self.link = world, Orders(), None
        self.machines = {name: world.new_host() for name in MACHINES}
        self.machines["released"].version = world.older
        first = self.machines["first"]
        self.unprepared = first.folder / "unprepared"  # --before fails for builds of this name, and leaves its host's name there
        self.slow = first.folder / "slow"  # --before of builds of this name runs while `hold` is there, and marks its start and end
        self.root, self.key, self.log, self.seen = first.folder / "publisher.root", first.folder / "publisher", first.folder / "log", 0
        first.succeed("keygen", "--publisher", "-o", self.key)
        first.succeed("keygen", "-o", first.folder / "cluster")
        self.log.touch()
        self.outage = first.folder / "outage"  # while this folder exists, each check fails and leaves its host's name there
        self.marks = first.folder / "marks"
        self.marks.mkdir()
        self.rolls_back = True  # for followers that start from now on
        self.key_flags = ["--cluster-key", first.folder / "cluster"]
        self.trackers = [Daemon(host, lambda host=host: ["tracker", "--listen", host.listen, *self.key_flags], "info")
                         for host in (world.new_host(), world.new_host())]
        self.flags = [*self.key_flags, *(f"--tracker={each.host.listen}" for each in self.trackers)]
        host = world.new_host()
        self.agent = Daemon(host, lambda: ["agent", "--store", host.store, "--socket", host.socket, "--listen", host.listen, *self.flags],
                            "an agent with")
        self.followers, self.seeders = {}, []

    def begin(self):
        for daemon in self.daemons():
            daemon.start()
        build = self.publish("first", "all")
        check(build, LIVENESS, "the first release cannot be published", self.seeders[-1])
        for place in PLACES:
            self.followers[place] = self.follow(place, self.world.older if place == PLACES[-1] else "tested")
        self.await_build(build)

    def daemons(self):
        return [*self.trackers, self.agent, *self.followers.values()]

    def follow(self, place, version="tested", is_broken=False):
        host = self.world.new_host()
        host.version = version
        via = ["--agent", self.agent.host.socket] if place == "0" else self.key_flags
        del host.env["P2P_AGENT"]

        def arguments():
            then = (f"b=$(cat {host.disk}/current/build); echo start {host.name} $b >>{self.log}; sleep 0.1; "
                    f"echo end {host.name} >>{self.log}; case $b in *bad*) false;; *once*) ! mkdir {self.outage}-$b;; "
                    f"*outage*) ! mkdir {self.outage}-$b || mkdir {self.outage}; esac")
            # While its marks exist, a host fails every second check.
            marks = f"{self.marks}/{host.name}"
            probe = (f"! echo 2>/dev/null >>{self.outage}/{host.name} && "
                     f"{{ test ! -e {marks} || [ $(($(echo >>{marks}; wc -l <{marks}) % 2)) = 0 ]; }}")
            before = (f"if grep -q unprepared build; then touch {self.unprepared}/{host.name}; sleep 1; false; "
                      f"elif grep -q slow build; then cd {self.slow}; touch {host.name}.begun; "
                      f"while test -e hold; do sleep 0.1; done; touch {host.name}.ended; fi")
            return ["follow", self.link, "--into", host.disk, *via, "--then", "false" if is_broken else then, "--before", before,
                    *["--rollback-on-failure"] * self.rolls_back, "--check", probe, "--check-interval", "1"]

        follower = Daemon(host, arguments)
        follower.start()
        return follower

    def machine(self, name):
        host = self.world.new_host() if name == "fresh" else self.machines[name]
        host.env["P2P_NO_AGENT"] = "true"
        return host

    def publish(self, machine, plan, quality="good", *flags):
        """Returns the build, or None if it was refused. The last three go on being seeded."""
        host, build = self.machine(machine), f"{quality}{len(self.orders.builds)}"
        (host.folder / build).mkdir()
        (host.folder / build / "build").write_text(build)
        self.orders.give(build)
        if "--max-unavailable" in PLANS[plan]:
            self.orders.limits[build] = int(PLANS[plan][-1])
        process = host.start("publish", "service", host.folder / build, "--key", self.key, "--listen", "127.0.0.1:0", *self.flags,
                             *PLANS[plan], *flags)
        self.seeders.append(process)
        for seeder in self.seeders[:-3]:
            seeder.finish(0)
        check(eventually(lambda: process.out or process.code is not None), LIVENESS, "a command hangs", process)
        if not process.out:
            check(process.code in (UNREACHABLE, EXISTS), EXIT_CODE, f"exit code {process.code} in {self.world.step}", process)
            return None
        self.link = process.out.decode().strip()
        return build

    def releases(self):
        return list(map(json.loads, self.machine("first").run("releases", self.link, "--json", *self.key_flags).out.splitlines()))

    def is_forked(self):
        return any(host.get("forked") and host["state"] != "down" and not host["stopped"] for each in self.releases() for host in each["hosts"])

    def all_run(self, build):
        self.read_log()
        return all(self.orders.running.get(each.host.name) == build for each in self.followers.values()) and not self.orders.switching

    def await_build(self, build):
        self.world.model.required += 1
        check(eventually(lambda: self.all_run(build)), LIVENESS, "a follower misses a good release", f"{build}: {self.orders.running}")

    def read_log(self):
        for line in self.log.read_text().split("\n")[self.seen:-1]:
            self.seen += 1
            event, host, *rest = line.split()
            self.orders.on_start(host, rest[0]) if event == "start" else self.orders.on_end(host, event == "killed")

    def stop(self, follower, number=signal.SIGKILL):
        follower.stop(number)
        with open(self.log, "a") as log:
            print("killed", follower.host.name, file=log)


def service_of(world):
    if not world.service:
        world.service = Service(world)
        world.service.begin()
    return world.service


@step(1.5, machine=MACHINES, plan=tuple(PLANS)[:-1], quality=("good", "good", "bad"))
def ship(world, machine, plan, quality):
    service_of(world).publish(machine, plan, quality)


@step(0.6, machine=MACHINES[:3], plan=("all", "limited"))
def ship_fix(world, machine, plan):
    """Whatever has happened, a good release reaches all hosts. After a fork it takes --start-over."""
    service = service_of(world)
    build = service.publish(machine, plan)
    if not build or eventually(lambda: service.all_run(build) or service.is_forked() and "forked") == "forked":
        build = service.publish(machine, plan, "good", "--start-over")
    service.await_build(build)


@step(0.3)
def ship_again_and_cancel(world):
    service = service_of(world)
    ship_fix(world, "first", "all")
    (good,), host = service.orders.builds[-1], service.machine("first")
    content, publish = service.releases()[-1]["content"], ["publish", "service", "--key", service.key, *service.flags]

    rerun = host.start(*publish, host.folder / good, "--listen", "127.0.0.1:0", *PLANS["held"])
    service.seeders.append(rerun)
    check(eventually(lambda: rerun.out), LIVENESS, "an unchanged build cannot be published", rerun)

    job = host.run(*publish, "--rollback")
    check(job.code == OK, EXIT_CODE, "the rollback of an unchanged build is refused", job)
    newest = service.releases()[-1]
    check((newest["state"], newest["content"]) == ("promoted", content), ORDERS, "a cancelled rerun leaves the last good release", job)
    service.await_build(good)


@step(0.4)
def ship_and_roll_back_twice(world):
    service = service_of(world)
    ship_fix(world, "first", "all")
    (good,), number = service.orders.builds[-1], service.releases()[-1]["number"]
    service.publish("second", "all")
    service.orders.give(good)
    jobs = [service.machine("fresh").start("publish", "service", "--rollback", number, "--key", service.key, *service.flags) for _ in range(2)]
    for job in jobs:
        check(job.finish(DEADLINE).code == OK, LIVENESS, "a rollback fails although its release has a source", job)
    service.await_build(good)
    check(service.releases()[-1]["number"] == number + 2, ORDERS, "a repeated rollback adds a second release", jobs[0])


@step(0.3, machine=MACHINES[:3])
def roll_back_blindly(world, machine):
    service = service_of(world)
    service.orders.give(*set().union(*service.orders.builds))
    service.orders.limits.clear()
    process = service.machine(machine).run("publish", "service", "--rollback", "--key", service.key, "--stall-timeout", 3, *service.flags)
    check(process.code in (OK, USAGE, UNREACHABLE, EXISTS), EXIT_CODE, f"exit code {process.code} in {world.step}", process)


@step(0.3, machine=MACHINES[:3])
def replace_publisher_key(world, machine):
    service = service_of(world)
    ship_fix(world, "second", "all")
    service.key = world.new_path(service.root.parent)
    service.machine("first").succeed("keygen", "--publisher", "--root", service.root, "-o", service.key)
    service.publish(machine, "held")


@step(0.5, place=PLACES, by=("SIGTERM", "SIGKILL"), keeps_disk=YES_NO)
def replace_follower(world, place, by, keeps_disk):
    """With its disk, this is a restart or an upgrade."""
    service = service_of(world)
    follower = service.followers[place]
    service.stop(follower, signal.Signals[by])

    def shown():
        return sum(host["state"] == "current" and not host["stopped"] for each in service.releases()[-1:] for host in each["hosts"])

    try:
        check(eventually(lambda: shown() < len(PLACES), DEADLINE / 6), ORDERS, "a host that is gone is shown as running")
    finally:
        if keeps_disk == "yes":
            follower.host.version = "tested"
            follower.start()
        else:
            service.followers[place] = service.follow(place)


@step(0.2)
def try_broken_machines(world):
    service = service_of(world)
    ship_fix(world, "first", "all")
    broken = [service.follow("new", is_broken=True) for _ in range(len(PLACES) + 1)]
    eventually(lambda: all("failed" in each.process.err for each in broken))
    for each in broken:
        each.stop(signal.SIGTERM)
    check(service.releases()[-1]["state"] == "promoted", ORDERS, "terminated machines condemn a good release")
    service.publish("first", "held")


@step(0.15, tracker=("0", "1"))
def restart_service_tracker(world, tracker):
    daemon = service_of(world).trackers[int(tracker)]
    daemon.stop()
    daemon.start()


@step(0.15, loses_disks=YES_NO, machine=MACHINES[:3], plan=("held", "all"), wrong_clock=RARELY)
def cut_service_power(world, loses_disks, machine, plan, wrong_clock):
    """The trackers and a publisher are back before the hosts."""
    service = service_of(world)
    for seeder in service.seeders:
        seeder.finish(0)
    for daemon in service.daemons():
        service.stop(daemon)
    for tracker in service.trackers:
        if loses_disks == "yes":
            remove(tracker.host.folder / ".local")
        tracker.start()
    clock = {"LD_PRELOAD": world.faketime, "FAKETIME": "+1h", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
    with unittest.mock.patch.dict(service.machines[machine].env, clock if wrong_clock == "yes" and world.faketime else {}):
        service.publish(machine, plan)
    for name in ("faketime_shm", "sem.faketime_sem"):
        pathlib.Path(f"/dev/shm/{name}_{service.seeders[-1].popen.pid}").unlink(missing_ok=True)
    for daemon in (service.agent, *service.followers.values()):
        daemon.start()
    time.sleep(1)
