"""Requests for copies, by the operator and by names. references.py records them, and the disks show whether they are honoured."""

import contextlib
import json
import signal
import time
import unittest.mock

from tests.chaos.data import ITEMS, noise, read_tree, remove, write_tree
from tests.chaos.host import GRACE, HOSTS, SHORT_WAIT
from tests.chaos.model import KEPT_ITEMS
from tests.chaos.plan import YES_NO, step
from tests.chaos.references import OPERATOR
from tests.chaos.steps import outages
from tests.chaos.steps.disk import fill
from tests.chaos.steps.names import await_membership
from tests.chaos.verdict import BYTES, DEADLINE, EXIT_CODE, KEPT, LIVENESS, Violation, check, eventually, require
from tests.kit.harness import EXISTS, LIMIT, OK, REFUSED, UNREACHABLE

WAYS = ("agent", "alone")
NAMES = ("prod", "staging")
RELEASES_LISTED = 8
# For a command in a calm cluster, in which an earlier fault may still make a host back off.
CALM_WAIT = 4


def network_flags(world, via="alone"):
    return [] if via == "agent" else ["--no-agent", *world.key_flags, *world.discovery_flags]


def request(host, *arguments, must, has_timeout=True):
    """A request may fail for a fault, or because agents have not reconnected yet."""
    def run(timeout, seconds):
        return host.run(*arguments, *["--timeout", timeout] * has_timeout, seconds=seconds)

    if not must:
        seconds = CALM_WAIT if host.world.model.is_calm() else SHORT_WAIT
        process = run(seconds - SHORT_WAIT / 2, seconds)
        check(process.killed or process.code in (OK, UNREACHABLE, REFUSED, EXISTS, LIMIT), EXIT_CODE,
              f"exit code {process.code} in {host.world.step}", process)
        return process
    attempts = []
    host.world.model.required += 1
    eventually(lambda: attempts.append(run(DEADLINE / 2, DEADLINE)) or attempts[-1].code == OK)
    check(attempts[-1].code == OK, LIVENESS, f"exit code {attempts[-1].code} in {host.world.step} in a healthy cluster", attempts[-1])
    return attempts[-1]


def usable(world, host, via="alone"):
    return world.key_flags and (via == "alone" or host.agent.up)


def stored_tree(host, kept):
    with contextlib.suppress(OSError):  # the agent may remove it meanwhile
        return kept.link and read_tree(host.store / "contents" / kept.id / "data")


def intact_on(world, kept):
    """By the disks alone."""
    return [host for host in world.hosts.values() if stored_tree(host, kept) == kept.tree]


def corrupt_on(world, kept):
    """Includes the hosts that are still fetching."""
    return [host for host in world.hosts.values() if (tree := stored_tree(host, kept)) and tree != kept.tree]


def lists_replica(host, kept):
    """Steps use this to time a fault, or to choose one that the cluster can survive. No verdict depends on it."""
    rows = map(json.loads, host.run("list", "--json").out.splitlines()) if host.agent.up else ()
    return any(row.get("id") == kept.id and row.get("replica") and row["state"] == "complete" for row in rows)


def holders(world, kept):
    return [host for host in intact_on(world, kept) if lists_replica(host, kept)]


def collect_garbage(world):
    """A copy that has lost its protection stays on disk until this runs."""
    for host in world.hosts.values():
        if host.agent.up:
            host.succeed("gc")


def check_fetch(host, link, tree, rule, via="agent"):
    target = host.world.new_path(host.folder)
    flags = [*host.via(via), *["--linger", "0", *host.world.discovery_flags] * (via == "alone")]
    try:
        process = host.transfer("fetch", link, "-o", target, *flags, must=True)
    except Violation as violation:
        raise Violation(KEPT, rule, violation.detail) if violation.kind == LIVENESS else violation
    check(read_tree(target) == tree, BYTES, "a kept content has other bytes than were seeded", process)
    remove(target)


@contextlib.contextmanager
def source_of(host, name, tree):
    path = host.world.new_path(host.folder) / name
    write_tree(path, tree)
    try:
        yield path
    finally:
        remove(path.parent)


@step(2.5, host=HOSTS, item=ITEMS, copies=("1", "2", "all", "0", "purge"), via=WAYS)
def replicate(world, host, item, copies, via):
    require(usable(world, host, via) and item in world.model.links)
    withdraws = copies in ("0", "purge")
    flags = ["--copies", "0", "--purge"] if copies == "purge" else ["--copies", copies, "--wait"]
    must = world.model.is_healthy() and (withdraws or item not in world.model.relinked and world.model.must_get(host, item, via))
    request(host, "replicate", world.model.links[item], *flags, *network_flags(world, via), must=must)


@step(1.5, host=HOSTS, item=KEPT_ITEMS, via=WAYS, copies=("2", "2", "1"))
def seed_copies(world, host, item, via, copies):
    """The request is for 30 days, which only a wrong clock can make pass."""
    kept = world.model.kept[item]
    require(usable(world, host, via) and not host.full)
    flags = network_flags(world, via) + ["--listen", "127.0.0.1:0"] * (via == "alone")
    with source_of(host, item, kept.tree) as path:
        process = request(host, "seed", path, "--copies", copies, "--for", "30d", *flags, must=world.model.is_healthy())
    if process.code == OK:
        kept.link = process.out.decode().strip()
    kept.request(OPERATOR, int(copies), process.code == OK)


def with_copies(world, item, copies=1):
    """The content, with requests for at least so many copies. Seeds it if need be, so that a step does not depend on a rare earlier one."""
    kept = world.model.kept[item]
    if kept.wanted < copies:
        require(world.model.is_calm() and len(world.model.takers()) >= 2)
        seed_copies(world, world.ci, item, "alone", "2")
    return kept


@step(1.5, host=HOSTS, item=KEPT_ITEMS, copies=("1", "2", "0", "0", "purge"), via=WAYS)
def change_copies(world, host, item, copies, via):
    kept = world.model.kept[item]
    require(usable(world, host, via) and kept.wanted)
    flags = {"0": ["0"], "purge": ["0", "--purge"]}.get(copies, [copies, "--for", "30d", "--wait"])
    process = request(host, "replicate", kept.link, "--copies", *flags, *network_flags(world, via), must=world.model.is_healthy())
    if copies == "purge":
        kept.purge(process.code == OK)
    else:
        kept.request(OPERATOR, int(copies), process.code == OK)


def publisher_key(world):
    key = world.ci.folder / "publisher.key"
    if not key.exists():
        world.ci.succeed("keygen", "--publisher", "-o", key)
    return key


def publish_tree(world, owner, name, tree, copies):
    key = publisher_key(world)
    with source_of(world.ci, name, tree) as path:
        return request(world.ci, "publish", owner, path, "--key", key, "--copies", copies, "--listen", "127.0.0.1:0", *network_flags(world),
                       must=world.model.is_healthy(), has_timeout=False)


def may_publish(world):
    return usable(world, world.ci) and world.model.is_calm() and len(world.model.takers()) >= 2


@step(1, item=KEPT_ITEMS, name=NAMES, copies=("2", "1"))
def publish_copies(world, item, name, copies):
    kept, owner = world.model.kept[item], f"{name}-{item}"
    require(may_publish(world) and kept.link)
    if world.members:
        await_membership(world)
    process = publish_tree(world, owner, item, kept.tree, copies)
    kept.request(owner, int(copies), process.code == OK)
    if process.code == OK:
        kept.name_links[owner] = process.out.decode().splitlines()[0]


@step(0.5, item=KEPT_ITEMS, leaves=(OPERATOR, OPERATOR, "staging"))
def share_content(world, item, leaves):
    """The name prod and other owners ask for one content. The operator withdraws, and staging publishes until it is off its list."""
    kept = world.model.kept[item]
    require(may_publish(world))
    seed_copies(world, world.ci, item, "alone", "2")
    if not kept.wanted:
        return
    publish_copies(world, item, "prod", "1")
    change_copies(world, world.ci, item, "0", "alone")
    if leaves == "staging":
        publish_copies(world, item, "staging", "2")
        owner = f"staging-{item}"
        kept.request(owner, 0, True)
        kept.name_links.pop(owner, None)
        for number in range(RELEASES_LISTED):
            if publish_tree(world, owner, "next", {"": noise(f"next-{number % 2}", 100)}, 1).code != OK:
                break
    await_surplus(world, kept)


def await_surplus(world, kept):
    """Gives the cluster the time to drop copies, and then evicts them."""
    eventually(lambda: time.sleep(SHORT_WAIT / 2) or sum(lists_replica(host, kept) for host in world.hosts.values()) <= kept.wanted, 2 * GRACE)
    collect_garbage(world)


@step(0.6, item=KEPT_ITEMS)
def fill_all_disks(world, item):
    """All disks fill up, and the operator repeats the request, which the agents then cannot record."""
    require(world.has_tmpfs and world.model.is_calm())
    kept = with_copies(world, item)
    for host in world.hosts.values():
        fill(host, 0)
    if kept.wanted:
        change_copies(world, world.ci, item, str(kept.wanted), "alone")
        time.sleep(SHORT_WAIT)
        collect_garbage(world)


@step(0.6, host=HOSTS, item=KEPT_ITEMS, by=("SIGKILL", "SIGTERM"), space=YES_NO)
def purge_without(world, host, item, by, space):
    """The host is down during the purge. It has the content as a replica or a cache entry, and returns with or without replica space."""
    require(world.model.is_calm())
    kept = with_copies(world, item, 2)
    if kept.wanted:
        host.transfer("fetch", kept.link, "--store-only", must=False)
        outages.running(world, host.name).stop(signal.Signals[by])
        process = world.ci.run("replicate", kept.link, "--copies", "0", "--purge", *network_flags(world), seconds=CALM_WAIT)
        kept.purge(process.code == OK)
        try:
            with unittest.mock.patch.dict(host.agent_options, {} if space == "yes" else {"--replica-space": "0"}):
                host.agent.start()
            check_purged(world, kept)
        finally:
            if space == "no" and host.agent.up:
                outages.restart(world, host.name, "SIGKILL")


def check_purged(world, kept):
    def remaining():
        return [host.name for host in intact_on(world, kept)]

    if kept.purged and not eventually(lambda: not remaining()):
        kept.purged = False
        check(False, KEPT, "a purged content stays on a host", f"{kept.name} on {remaining()}")


def listed_requests(world):
    process = world.ci.run("replicas", "--json", *network_flags(world))
    return [row for row in map(json.loads, process.out.splitlines()) if row["state"] != "withdrawn"] if process.code == OK else None


def listing_fault(rows, kept):
    if rows is None:
        return "no planner lists the requests"
    owners = [row["owner"] for row in rows if row["content"] == kept.id]
    if not all(any(owner in listed for listed in owners) for owner in kept.requests):
        return "a request has ended without its owner"
    if kept.purged and owners or kept.withdrawn and OPERATOR in owners:
        return "a withdrawn request is back"


@step(0.7)
def check_references(world):
    """Requests, withdrawals, purges and names are as the operator has left them, and the contents are served."""
    model = world.model
    contents = [kept for kept in model.kept.values() if kept.link]
    require(contents and model.is_calm())
    for kept in contents:
        if not eventually(lambda: not listing_fault(listed_requests(world), kept)):
            rows = listed_requests(world)
            rule, detail = listing_fault(rows, kept), f"{kept.name} ({kept.id}) has the requests {kept.requests}; listed: {rows}"
            kept.forget()
            kept.withdrawn = kept.purged = False
            check(not rule, KEPT, rule, detail)
        check_purged(world, kept)
        if kept.wanted:
            check_fetch(world.ci, kept.link, kept.tree, "a requested content is not served", "alone")
        for owner, link in list(kept.name_links.items()):
            if not eventually(lambda: kept.id.encode() in world.new_host().run("releases", link, "--json", "--no-agent", *world.key_flags).out):
                del kept.name_links[owner]
                check(False, KEPT, "a name has lost its release", link)


@step(1)
def evict_unreferenced(world):
    """The invariants then show whether a reference has lost its last copy."""
    require(any(kept.wanted or kept.pins for kept in world.model.all_kept()))
    collect_garbage(world)


@step(0.05)
def await_replicas(world):
    model = world.model
    requested = [kept for kept in model.kept.values() if kept.wanted]
    require(requested and model.is_calm() and not model.drained and all(map(model.has_room, world.hosts.values())))
    for kept in requested:
        for holder in corrupt_on(world, kept):  # unless the agent scrubs, a flipped bit is found only when it is read
            check_fetch(holder, kept.link, kept.tree, "a requested content is not served")

    def are_complete():
        states = {row["state"] for row in listed_requests(world) or () for kept in requested if row.get("content", row["id"]) == kept.id}
        return states == {"ok"} and all(len(intact_on(world, kept)) >= kept.wanted for kept in requested)

    # A host that has failed twice for a fault is chosen again after two minutes.
    if not any(eventually(are_complete) for _ in range(3)):
        check(False, LIVENESS, "lost replicas are not replaced", listed_requests(world))
    for kept in requested:
        check_fetch(world.hosts["a"], kept.link, kept.tree, "a requested content is not served")
