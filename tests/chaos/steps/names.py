"""One name, which host a publishes and all hosts may follow."""

import json
import signal

from tests.chaos.data import program, read_tree, remove
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.processes import Daemon
from tests.chaos.steps.fetch import VIA, check_target
from tests.chaos.verdict import BYTES, EXIT_CODE, LIVENESS, SILENT, check, eventually, require
from tests.kit.harness import OK, USAGE

ROLLOUT_FAILED, TIMED_OUT = 10, 11


class Follower(Daemon):
    def __init__(self, host, via, careful):
        self.via, self.current = via, host.disk / "app/current"
        self.backing_off = False  # a fault may have made it wait for minutes before it retries the newest release
        flags = ["--then", "true", "--then-timeout", "5m", "--check", f"test ! -e {self.current}/bad", "--rollback-on-failure"] if careful else []
        super().__init__(host, lambda: ["follow", host.world.model.name_link, "--into", self.current.parent, *flags, *host.via(via)])


def await_membership(world):
    """A record goes to the members that own it at that moment. So an outage ends only when they all see each other again."""
    addresses = [daemon.host.gossip for daemon in world.services.values()]

    def sees_all(member):
        alive = world.outsider.run("members", "--join", member, "--status", "alive", *world.key_flags).out.decode()
        return all(address in alive for address in addresses)

    check(eventually(lambda: all(map(sees_all, addresses))), LIVENESS, "members do not find each other again")


def publish_next(world, *flags, strict, extra_files=()):
    model, host, key = world.model, world.hosts["a"], world.folder / "publisher.key"
    require(host.agent.up and "name" not in model.once_open)
    if not key.exists():
        host.succeed("keygen", "--publisher", "-o", key)
    name = f"release-{len(model.releases) + 1}"
    model.releases.append(program(name) | dict.fromkeys(extra_files, b""))
    world.add_source(name, model.releases[-1])
    healthy = model.discovery_works() and model.can_receive(host)
    if healthy and world.members:
        await_membership(world)
    process = host.transfer("publish", "app", world.source(name), "--key", key, *flags,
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
    process = publish_next(world, "--bake-time", "10m", strict=False)
    check(process.code != OK or "--canary" in process.err, SILENT, "--bake-time without --canary passes silently", process)


def require_calm_name(world):
    """The newest release is the last good one, and no follower has a reason to fail."""
    model, host = world.model, world.hosts["a"]
    require(model.must_get_release(host) and model.keys_settled())
    require(all(each.up and not each.backing_off and not model.damaged_releases for each in world.followers.values()))
    require(not model.disturbed)


def change_name(world, *flags):
    return world.hosts["a"].transfer("publish", "app", "--key", world.folder / "publisher.key", *flags, must=True)


@step(1, staged=YES_NO)
def publish_and_wait(world, staged):
    require_calm_name(world)
    if not world.followers:
        follow(world, world.hosts["a"], "agent", "yes")
    publish_next(world, *(("--canary", "50%", "--bake-time", "1") if staged == "yes" else ()), strict=True)
    process = world.hosts["a"].run("releases", world.model.name_link, "--wait", "--timeout", "60")
    check(process.code in (OK, ROLLOUT_FAILED, TIMED_OUT), EXIT_CODE, f"exit code {process.code} in {world.step}", process)
    world.model.name_known = process.code == OK
    if process.code == OK:
        check(any(read_tree(each.current) == world.model.releases[-1] for each in world.followers.values()), BYTES,
              "--wait reports a rollout that no host has", process)


@step(1)
def publish_and_promote(world):
    require_calm_name(world)
    publish_next(world, "--canary", "no-such-zone", strict=True)
    process = world.hosts["a"].run("publish", "app", "--key", world.folder / "publisher.key", "--confirm", "--wait", "--timeout", "0.5")
    check(process.code != OK, SILENT, "--wait reports a rollout without a canary", process)
    check(all(read_tree(each.current) != world.model.releases[-1] for each in world.followers.values()), BYTES, "a host skips the canary stage")
    change_name(world, "--promote")


@step(1)
def publish_bad_and_roll_back(world):
    require_calm_name(world)
    model, good = world.model, world.model.releases[-1]
    for _ in range(2):
        publish_next(world, "--canary", "1%", "--bake-time", "1h", strict=True, extra_files=["bad"])
    affected = [each for each in world.followers.values() if (each.current / "bad").exists()]
    check(len(affected) <= 1, BYTES, "bad releases reach more hosts than the canary share")
    process = change_name(world, "--rollback")
    model.releases.append(good)
    listed = [json.loads(line) for line in world.hosts["a"].transfer("releases", model.name_link, "--json", must=True).out.splitlines()]
    check(listed[-1]["content"] == listed[-4]["content"], BYTES, "--rollback does not go to the last good release", process)
    # The publisher's agent has the release only if it still seeds it.
    model.name_known = world.hosts["a"].run("link", listed[-1]["content"]).code == OK


@step(3, host=HOSTS, via=VIA, careful=YES_NO)
def follow(world, host, via, careful):
    require(world.model.name_link and host not in world.followers and not host.full and host.agent.up)
    world.followers[host] = Follower(host, via, careful == "yes")
    (follower := world.followers[host]).start()
    # It refuses to start if the next step fills the disk first.
    eventually(lambda: (follower.current.parent / ".host-key").exists() or follower.process.code is not None)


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
    host.transfer("releases", model.name_link, *([] if follower.via == "agent" else ["--no-agent", *world.key_flags]), must=True)


@step(2, host=HOSTS, via=VIA)
def fetch_name(world, host, via):
    model = world.model
    require(model.name_link and host.agent.up)
    target, must = world.new_path(host.folder), model.must_get_release(host, via)
    process = host.transfer("fetch", model.name_link, "-o", target, *host.via(via), must=must,
                            also=[] if model.name_known and model.discovery_works() else [USAGE])  # restarted trackers have lost the record
    check_target(host, process, target, model.releases, "a name")
    remove(target)
