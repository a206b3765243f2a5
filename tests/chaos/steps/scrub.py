"""Replicas that rot on disk, and the ways in which p2p finds them."""

from tests.chaos.model import KEPT_ITEMS
from tests.chaos.plan import YES_NO, step
from tests.chaos.steps import outages
from tests.chaos.steps.disk import HOW, damage
from tests.chaos.steps.replicas import await_surplus, change_copies, holders, intact_on, stored_tree, with_copies
from tests.chaos.verdict import BYTES, KEPT, check, eventually, require
from tests.kit.harness import CORRUPT, OK, USAGE

WHICH = ("0", "1")


def damage_one(world, kept, which, how):
    """Returns the host, or None unless there are exactly two copies and both are wanted. So an intact replica always remains."""
    hosts = intact_on(world, kept)
    if kept.wanted != 2 or len(hosts) != 2 or holders(world, kept) != hosts:
        return None
    damage(hosts[int(which)], hosts[int(which)].store / "contents" / kept.id / "data/main.bin", how)
    return hosts[int(which)]


@step(1, item=KEPT_ITEMS, which=WHICH, how=HOW)
def damage_replica(world, item, which, how):
    require(damage_one(world, world.model.kept[item], which, how))


@step(0.6, item=KEPT_ITEMS, which=WHICH)
def lower_beside_corrupt(world, item, which):
    require(world.model.is_calm())
    kept = with_copies(world, item, 2)
    if damage_one(world, kept, which, "flip"):
        change_copies(world, world.ci, item, "1", "alone")
        await_surplus(world, kept)


@step(0.7, item=KEPT_ITEMS, which=WHICH, corrupt=YES_NO)
def verify_stored(world, item, which, corrupt):
    model = world.model
    kept = with_copies(world, item, 2)
    host = damage_one(world, kept, which, "flip") if corrupt == "yes" else next(iter(holders(world, kept)), None)
    if host and kept.wanted == 2 and not model.drained:
        process = host.transfer("verify", kept.id, must=model.is_calm() and model.has_room(host), also=[CORRUPT, USAGE])
        check(process.code != OK or stored_tree(host, kept) == kept.tree, BYTES, "verify accepts a corrupt stored content", process)


@step(0.5, item=KEPT_ITEMS, which=WHICH)
def scrub(world, item, which):
    """Nothing reads the corrupt copy. Its agent continues to scrub during the later steps."""
    model = world.model
    require(model.is_calm() and not model.drained)
    kept = with_copies(world, item, 2)
    host = damage_one(world, kept, which, "flip")
    if host and model.has_room(host):
        if "--scrub-interval" not in host.agent_options:
            host.agent_options["--scrub-interval"] = "2s"
            outages.restart(world, host.name, "SIGKILL")
        model.required += 1
        check(eventually(lambda: len(intact_on(world, kept)) >= 2), KEPT, "scrubbing does not repair a corrupt replica", host.agent.process)
