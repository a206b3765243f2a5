"""Commands that show and change an agent's store."""

import json
import re

from tests.chaos.data import ITEMS
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.verdict import ACCESS, DESTROYS, LIVENESS, SILENT, check, require
from tests.kit.harness import OK


def entries(host):
    return {entry["id"]: entry for entry in map(json.loads, host.succeed("list", "--json").out.splitlines())}


@step(4, item=ITEMS)
def seed(world, item):
    model = world.model
    host = model.seeder(item)
    require(host.agent.up)
    process = host.run("seed", world.source(item))
    if process.code != OK:
        return check(host.full, LIVENESS, "seed fails without a reason", process)
    link = process.out.decode().strip()
    if model.links.get(item, link).partition("#")[2] != link.partition("#")[2]:
        model.relinked.add(item)
    model.links[item] = link
    model.seeded.add((host, item))
    model.damaged.discard((host, item))  # the seeded path is intact
    if "#" not in link:
        model.once_open.discard(item)
    if world.key_flags and "#" in link:
        check(re.search("key|open", process.err), ACCESS, "seed prints an open link in a closed cluster without a warning", process)


@step(4, host=HOSTS, item=ITEMS, pin=YES_NO)
def store(world, host, item, pin):
    model = world.model
    require(host.agent.up and item in model.links)
    process = host.transfer("fetch", model.links[item], "--store-only", *["--pin"] * (pin == "yes"), must=model.must_get(host, item))
    if pin == "yes" and process.code == OK and (host, item) not in model.seeded:
        model.pinned.add((host, item))


@step(1, host=HOSTS, item=ITEMS)
def detach(world, host, item):
    require(host.agent.up and item in world.model.links)
    host.transfer("fetch", world.model.links[item], "--store-only", "--detach", must=world.model.must_get(host, item))


@step(3, host=HOSTS, item=ITEMS)
def unpin(world, host, item):
    require(host.agent.up and (host, item) in world.model.pinned)
    host.run("unpin", world.model.content_id(item))
    world.model.forget(host, item)


@step(3, host=HOSTS, item=ITEMS)
def rm(world, host, item):
    model = world.model
    require(host.agent.up and item in model.links)
    pinned = (host, item) in model.pinned - model.seeded - model.bad_records
    process = host.run("rm", model.content_id(item))
    model.forget(host, item)
    if process.code == OK:
        model.bad_records.discard((host, item))
        check(not pinned or "pin" in process.err, SILENT, "rm removes a pinned content silently", process)


@step(2, host=HOSTS)
def list_store(world, host):
    model = world.model
    require(host.agent.up)
    listed = entries(host)
    for holder, item in (model.pinned | model.seeded) - model.bad_records:
        if holder is host and model.content_id(item) not in listed:
            model.forget(host, item)
            check(False, DESTROYS, "a pinned or seeded content left the store", f"{item} on {host.name}")


@step(3, host=HOSTS)
def gc(world, host):
    require(host.agent.up)
    host.succeed("gc")
    list_store(world, host)


@step(1, host=HOSTS)
def status(world, host):
    require(host.agent.state != "paused")
    process = host.run("status", "--json")
    check((process.code == OK) == host.agent.up, SILENT, "status is wrong about whether the agent runs", process)


@step(0.1)
def enlarge_store(world):
    host = world.hosts["b"]
    require(host.agent.up and host.agent_options.pop("--max-size", None))
    host.agent.stop()
    world.model.note_outage()
    host.agent.start()
