"""Commands that must be refused. losses.py then shows whether they have taken anything away."""

from tests.chaos.data import CHUNK, noise
from tests.chaos.host import HOSTS, REPLICA_SPACE
from tests.chaos.model import KEPT_ITEMS
from tests.chaos.plan import step
from tests.chaos.steps.names import await_membership
from tests.chaos.steps.replicas import WAYS, holders, may_publish, network_flags, publish_tree, publisher_key, source_of, usable, with_copies
from tests.chaos.verdict import EXIT_CODE, check, require
from tests.kit.harness import EXISTS, LIMIT, OK, REFUSED, UNREACHABLE, USAGE

FULL_NAME = "crowded"
# The last two releases never give up their replicas.
RELEASES_WITH_A_SPARE = 3
# After a fault, agents and members may still be reconnecting.
CLUSTER_FAULTS = (UNREACHABLE, REFUSED, EXISTS)


def refuse(host, *arguments, codes):
    process = host.run(*arguments)
    check(process.code in codes, EXIT_CODE, f"exit code {process.code} in {host.world.step}", process)


def with_releases(world):
    """Returns the start of a `publish` command for a name whose releases have only their replicas."""
    model = world.model
    require(may_publish(world))
    if world.members:
        await_membership(world)
    for number in range(model.small_releases, RELEASES_WITH_A_SPARE):
        model.small_releases += publish_tree(world, FULL_NAME, "small", {"": noise(f"small-{number}", 100)}, 1).code == OK
    return ["publish", FULL_NAME, "--key", publisher_key(world), "--listen", "127.0.0.1:0", *network_flags(world)]


@step(0.7, copies=("1", "1", "2"))
def publish_too_large(world, copies):
    """The release is larger than the replica space of any host, though not than that of all together."""
    command = with_releases(world)
    with source_of(world.ci, "large", {"": noise("large", REPLICA_SPACE + CHUNK)}) as path:
        refuse(world.ci, *command, path, "--copies", copies, codes=(LIMIT, *CLUSTER_FAULTS))


@step(0.4, order=("rollback", "promote", "empty"))
def publish_bad_order(world, order):
    command = with_releases(world)
    with source_of(world.ci, "build", {"file": b""}) as path:
        (path / "file").unlink()
        refuse(world.ci, *command, *([path] if order == "empty" else [f"--{order}", 1000]), codes=(USAGE, *CLUSTER_FAULTS))


@step(0.4, host=HOSTS, item=KEPT_ITEMS, via=WAYS)
def replicate_to_too_many(world, host, item, via):
    """It has no timeout, since a request that outlived its command could never be met."""
    require(usable(world, host, via) and world.model.is_healthy())
    kept = with_copies(world, item)
    refuse(host, "replicate", kept.link, "--copies", len(HOSTS) + 1, "--for", "30d", "--wait", *network_flags(world, via),
           codes=(LIMIT, *CLUSTER_FAULTS))


@step(0.7, item=KEPT_ITEMS)
def remove_replica(world, item):
    """The operator has pinned it too. `rm` succeeds if the copy has just been released."""
    kept = world.model.kept[item]
    require(kept.wanted and world.model.is_healthy())
    hosts = holders(world, kept)
    require(hosts)
    for command in ("pin", "rm", "unpin"):
        hosts[0].run(command, kept.id)


@step(1, host=HOSTS, command=("rm", "unpin", "pin"))
def name_unknown_content(world, host, command):
    require(host.agent.up)
    refuse(host, command, "no-such-content", codes=[USAGE])
