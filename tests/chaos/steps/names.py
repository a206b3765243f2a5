"""One name, which host a publishes and all hosts may follow."""

import signal

from data import program, read_tree, remove
from e2e import OK, USAGE
from host import HOSTS
from plan import step
from processes import Daemon
from steps.fetch import VIA, check_target
from verdict import LIVENESS, SILENT, check, eventually, require


class Follower(Daemon):
    def __init__(self, host, via):
        self.via, self.current = via, host.disk / "app/current"
        self.backing_off = False  # a fault may have made it wait for minutes before it retries the newest release
        super().__init__(host, lambda: ["follow", host.world.model.name_link, "--into", self.current.parent, *host.via(via)])


def await_membership(world):
    """A record goes to the members that own it at that moment. So an outage ends only when they all see each other again."""
    addresses = [daemon.host.gossip for daemon in world.services.values()]

    def sees_all(member):
        alive = world.outsider.run("members", "--join", member, "--status", "alive", *world.key_flags).out.decode()
        return all(address in alive for address in addresses)

    check(eventually(lambda: all(map(sees_all, addresses))), LIVENESS, "members do not find each other again")


def publish_next(world, *flags, strict):
    model, host, key = world.model, world.hosts["a"], world.folder / "publisher.key"
    require(host.agent.up and "name" not in model.once_open)
    require(not (host.released and world.members))  # its publish cannot use the agent's members
    trackers = world.discovery_flags if host.released else []
    if not key.exists():
        host.succeed("keygen", "--publisher", "-o", key)
    name = f"release-{len(model.releases) + 1}"
    model.releases.append(program(name))
    world.add_source(name, model.releases[-1])
    healthy = model.discovery_works() and model.can_receive(host)
    if healthy and world.members:
        await_membership(world)
    process = host.transfer("publish", "app", world.source(name), "--key", key, *trackers, *flags,
                            must=strict and healthy, also=[] if strict else [USAGE])
    model.name_known = healthy and process.code == OK
    if process.code == OK:
        model.name_link = process.out.decode().splitlines()[0]
    for follower in world.followers.values():
        follower.backing_off = False
    return process


@step(2)
def publish(world):
    publish_next(world, strict=True)


@step(0.2)
def publish_without_canaries(world):
    process = publish_next(world, "--well-for", "10m", strict=False)
    check(process.code != OK or "--first" in process.err, SILENT, "--well-for without --first passes silently", process)


@step(3, host=HOSTS, via=VIA)
def follow(world, host, via):
    require(world.model.name_link and host.tested and host not in world.followers and not host.full and host.agent.up)
    world.followers[host] = Follower(host, via)
    world.followers[host].start()


@step(1, host=HOSTS, by=("SIGKILL", "SIGTERM"))
def stop_follower(world, host, by):
    require(host in world.followers)
    world.followers.pop(host).stop(signal.Signals[by])


@step(3, host=HOSTS)
def await_release(world, host):
    model, follower = world.model, world.followers.get(host)
    require(follower and follower.up and not follower.backing_off and model.must_get_release(host, follower.via))
    require(str(follower.current.resolve()) not in model.damaged_releases)
    model.required += 1
    check(eventually(lambda: read_tree(follower.current) == model.releases[-1]), LIVENESS, "a follower misses the newest release", follower.process)
    host.transfer("releases", model.name_link, must=True)


@step(2, host=HOSTS, via=VIA)
def fetch_name(world, host, via):
    model = world.model
    require(model.name_link and not host.basic and host.agent.up)
    target, must = world.new_path(host.folder), model.must_get_release(host, via)
    process = host.transfer("fetch", model.name_link, "-o", target, *host.via(via), must=must,
                            also=[] if model.name_known and model.discovery_works() else [USAGE])  # restarted trackers have lost the record
    check_target(host, process, target, model.releases, "a name")
    remove(target)
