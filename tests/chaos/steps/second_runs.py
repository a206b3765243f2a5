"""Commands that a script runs again: a fetch onto its own copy, and the nightly seed of one path."""

import json

from tests.chaos.data import CONTENTS, ITEMS, content_id, noise, read_tree, remove, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import step
from tests.chaos.steps.fetch import SLOTS, VIA, fetch, fetch_arguments, target_of
from tests.chaos.steps.replicas import WAYS, check_fetch, listed_requests, network_flags, request, usable
from tests.chaos.verdict import DESTROYS, KEPT, SILENT, check, eventually, require
from tests.kit.harness import EXISTS, OK

NIGHTS = 3


@step(1.5, host=HOSTS, item=ITEMS, via=VIA, slot=SLOTS)
def fetch_again(world, host, item, via, slot):
    """The target may be an intact copy, an edited one, or that of another content."""
    target = target_of(host, item, slot)
    if not target.exists():
        fetch(world, host, item, via, slot, "auto", "delete")
    require(target in world.model.user_files)
    before = read_tree(target)
    is_equal = before == CONTENTS[item]
    process = host.transfer(*fetch_arguments(world, host, item, via), "-o", target, also=[EXISTS],
                            must=is_equal and world.model.must_get(host, item, via))
    check(read_tree(target) == before, DESTROYS, "a repeated fetch has changed its target", process)
    check(is_equal or process.code != OK, SILENT, "fetch called a target that differs up to date", process)


@step(0.4, host=HOSTS, via=WAYS, keep=("0", "1"))
def seed_nightly(world, host, via, keep):
    """check_references shows whether --keep has withdrawn a request of another path."""
    require(usable(world, host, via) and not host.full and world.model.is_calm() and len(world.model.takers()) >= 2)
    path = world.new_path(host.folder) / "nightly"
    flags = network_flags(world, via) + ["--listen", "127.0.0.1:0"] * (via == "alone")
    nights = []
    for night in range(NIGHTS):
        tree = {"main.bin": noise(f"{path}-{night}", 1000)}
        remove(path)
        write_tree(path, tree)
        process = request(host, "seed", path, "--copies", "2", "--keep", keep, "--json", *flags, must=world.model.is_healthy())
        if process.code != OK:
            break
        nights.append((json.loads(process.out.splitlines()[0])["link"], tree))
    remove(path.parent)

    if len(nights) == NIGHTS and world.model.is_healthy():
        check_nights(world, nights, int(keep))
    for link, _ in nights:
        request(world.ci, "replicate", link, "--copies", "0", *network_flags(world), must=False)


def check_nights(world, nights, keep):
    ids = [content_id(link) for link, _ in nights]

    def requested():
        listed = {row["content"] for row in listed_requests(world) or ()}
        return [each for each in ids if each in listed]

    check(eventually(lambda: requested() == ids[-1 - keep:]), KEPT, "--keep has not left exactly the newest versions", f"{requested()} of {ids}")
    for link, tree in nights[-1 - keep:]:
        check_fetch(world.ci, link, tree, "a version that --keep has kept is not served", "alone")
