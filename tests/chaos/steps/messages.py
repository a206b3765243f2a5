"""Situations that p2p has to report."""

import re

from tests.chaos.data import ITEMS
from tests.chaos.host import HOSTS
from tests.chaos.plan import step
from tests.chaos.steps.fetch import fetch_arguments
from tests.chaos.steps.web import mirror_get
from tests.chaos.verdict import SILENT, check, eventually, require
from tests.kit.harness import OK


def has_warned(daemon, *subjects):
    """Any time since it started counts, because repeated warnings are suppressed."""
    return any(re.search("warn|error", line) and any(subject in line for subject in subjects) for line in daemon.process.err.splitlines())


@step(6, host=HOSTS)
def diagnose_tracker(world, host):
    tracker = world.owners["t1"]
    require(not world.members and tracker.state == "down" and any(world.model.serves(host, item) for item in ITEMS))
    shown = eventually(lambda: f"{tracker.host.listen}: down" in host.succeed("status").out.decode())
    check(shown, SILENT, "status does not show a dead tracker", host.agent.process)
    check(eventually(lambda: has_warned(host.agent, tracker.host.listen)), SILENT, "an agent does not log its dead tracker", host.agent.process)
    follower = world.followers.get(host)
    if follower and follower.up:
        check(eventually(lambda: has_warned(follower, tracker.host.listen)), SILENT, "a follower does not log its dead tracker", follower.process)


@step(6, host=HOSTS)
def diagnose_registry(world, host):
    require(world.origin.fault == "down" and host.agent.up)

    def logged():
        mirror_get(host, "/v2/r.test/unseen/manifests/latest")
        return has_warned(host.agent, "r.test", world.origin.url.removeprefix("http://"))

    check(eventually(logged), SILENT, "a mirror does not log its unreachable registry", host.agent.process)


@step(0.3, host=HOSTS, item=ITEMS)
def ambiguous_rate(world, host, item):
    arguments = [*fetch_arguments(world, host, item, "alone"), "-o", world.new_path(host.folder), "--down-limit", "80Mb/s"]
    process = host.transfer(*arguments, must=world.model.must_get(host, item, "alone"))
    check(process.code != OK or "bit" in process.err, SILENT, "Mb/s is read as bytes silently", process)
