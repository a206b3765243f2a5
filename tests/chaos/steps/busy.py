"""Many transfers at once, which compete for each agent's upload slots and request budget."""

import collections
import itertools
import random
import string
import time

from tests.chaos.data import CHUNK, remove, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import step
from tests.chaos.steps import outages
from tests.chaos.steps.fetch import check_target
from tests.chaos.verdict import DEADLINE, LIVENESS, check, require
from tests.kit.harness import OK

FAULTS = {"pause": outages.pause, "kill": outages.kill}

Content = collections.namedtuple("Content", "seeder link tree")
Fetch = collections.namedtuple("Fetch", "host content target process")


def seed_new_content(seeder, folder, rng):
    source = folder / "".join(rng.choices(string.ascii_lowercase, k=12))
    tree = {"": rng.randbytes(rng.randint(100, rng.choice((1, 6, 12)) * CHUNK))}
    write_tree(source, tree)
    return Content(seeder, seeder.succeed("seed", source).out.decode().strip(), tree)


def await_fetches(fetches, rule, may_fail=False):
    deadline = time.monotonic() + DEADLINE
    for host, content, target, process in fetches:
        host.check_exit(process.finish(max(0, deadline - time.monotonic())))
        check_target(host, process, target, [content.tree], "one of many links")
        if may_fail and process.code > OK:
            process = host.transfer("fetch", content.link, "-o", target, "--overwrite", must=True)
            check_target(host, process, target, [content.tree], "one of many links")
        else:
            host.world.model.required += 1
            check(process.code == OK, LIVENESS, rule, process)


@step(1.5, host=HOSTS, fault=tuple(FAULTS), count=("9", "24"), after=("0", "0.05", "0.2"))
def fetch_many(world, host, fault, count, after):
    """Each host seeds new contents and fetches all the others, while the agent of `host` fails and later recovers."""
    hosts = world.hosts.values()
    require(all(map(world.model.can_receive, hosts)) and world.model.keys_settled())
    folder = world.new_path(world.folder)
    rng = random.Random(folder.name)
    contents = [seed_new_content(seeder, folder, rng) for seeder in itertools.islice(itertools.cycle(hosts), int(count))]
    fetches = []
    for content, fetcher in itertools.product(contents, hosts):
        if fetcher is not content.seeder:
            target = world.new_path(folder)
            fetches.append(Fetch(fetcher, content, target, fetcher.start("fetch", content.link, "-o", target, "--stall-timeout", "0")))
    try:
        time.sleep(float(after))
        FAULTS[fault](world, host.name)
        world.model.note_step()
        await_fetches([each for each in fetches if host not in (each.host, each.content.seeder)], "a failed peer blocks fetches from other peers")
        outages.recover(world, host.name)
        await_fetches([each for each in fetches if each.content.seeder is host], "a fetch does not finish once its seeder is back")
        await_fetches([each for each in fetches if each.host is host], "a fetch hangs after its agent is back", may_fail=True)
    finally:
        for each in fetches:
            each.process.finish(0)
    for content, holder in itertools.product(contents, hosts):  # the model assumes that the disks have room
        holder.run("rm", content.link)
    remove(folder)


@step(0.3, host=HOSTS, fault=tuple(FAULTS), copy=("copy", "none"), after=("0.3", "1", "2"))
def fetch_large(world, host, fault, copy, after):
    """Large and slow enough for extra connections, and for a copy during the download. The agent of `host` fails meanwhile."""
    seeder, fetcher = world.hosts["c"], world.hosts["a"]
    require(all(map(world.model.can_receive, world.hosts.values())) and world.model.keys_settled())
    folder = world.new_path(world.folder)
    # Zeros make it large without filling the store's disk.
    tree = {"": random.Random(folder.name).randbytes(64 * CHUNK) + bytes(200 * CHUNK)}
    write_tree(folder / "large", tree)
    content = Content(seeder, seeder.succeed("seed", folder / "large").out.decode().strip(), tree)
    process = fetcher.start("fetch", content.link, "-o", folder / "copy", "--copy", copy, "--down-limit", "1.5MB/s", "--stall-timeout", "0")
    try:
        time.sleep(float(after))
        FAULTS[fault](world, host.name)
        world.model.note_step()
        outages.recover(world, host.name)
        await_fetches([Fetch(fetcher, content, folder / "copy", process)], "a large fetch does not finish after an outage", host is fetcher)
    finally:
        process.finish(0)
    for holder in (fetcher, seeder):
        holder.run("rm", content.link)
    remove(folder)
