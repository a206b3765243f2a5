"""Agents, trackers and members that are killed, paused, restarted and upgraded."""

import signal
import time

from tests.chaos.host import HOSTS
from tests.chaos.plan import step
from tests.chaos.verdict import require
from tests.chaos.world import OWNERS

SERVICES = HOSTS + OWNERS


def running(world, service):
    require(service in world.services and world.services[service].up)
    world.model.note_outage()
    return world.services[service]


@step(1.2, service=SERVICES)
def kill(world, service):
    running(world, service).stop()


@step(0.8, service=SERVICES)
def pause(world, service):
    running(world, service).pause()


@step(2.5, service=SERVICES, by=("SIGKILL", "SIGKILL", "SIGTERM"))
def restart(world, service, by):
    daemon = running(world, service)
    daemon.stop(signal.Signals[by])
    daemon.start()


@step(50, service=SERVICES)
def recover(world, service):
    require(service in world.services and not world.services[service].up)
    daemon = world.services[service]
    if daemon.state == "down":
        daemon.start()
    else:
        daemon.resume()
        if world.model.rotated:
            world.model.keys_changed = time.monotonic()  # it could not read the key file meanwhile


@step(0.5, service=HOSTS)
def reload(world, service):
    require(world.services[service].up)
    world.hosts[service].succeed("status")  # its signal handlers are installed by now
    world.services[service].process.popen.send_signal(signal.SIGHUP)


@step(0.5, service=("c", "t2"))
def upgrade(world, service):
    require(service in world.services and world.services[service].host.version == "released")
    daemon = running(world, service)
    daemon.stop()
    daemon.host.version = "tested"
    daemon.start()
