"""Fetches of s3:// and hf:// URLs. The faults of their origin are in web.py."""

import itertools
import unittest.mock

from tests.chaos.data import CHUNK, read_tree, remove
from tests.chaos.host import HOSTS
from tests.chaos.origin import HUB_TOKEN, REPOSITORIES, corrupt, is_private
from tests.chaos.plan import RARELY, step
from tests.chaos.steps.fetch import COPIES, VIA, check_target, copy_flags
from tests.chaos.verdict import ACCESS, check, require
from tests.kit import object_stores
from tests.kit.harness import OK

SELECTIONS = ("all", "all", "file", "only")


def select(root, tree, selection):
    """The arguments that fetch this selection, and the tree that they must give."""
    if selection == "file":
        return [root + "main.bin"], {"": tree["main.bin"]}
    if selection == "only":
        return [root, "--only", "*.bin"], {name: data for name, data in tree.items() if name.endswith(".bin")}
    return [root], tree


def undetectable(origin, tree):
    """The tree with any of the wrong bytes that the origin has sent under a right ETag. The last one is the tree itself."""
    choices = [[corrupt(data), data] if len(data) > CHUNK and data in origin.corrupted else [data] for data in tree.values()]
    return [dict(zip(tree, each)) for each in itertools.product(*choices)]


def fetch_url(world, host, via, copy, arguments, variables, allowed_trees, is_denied):
    """`allowed_trees` is called after the fetch. Only the command gets the `variables`."""
    require((via == "alone" or host.agent.up))
    target = host.disk / "objects"
    arguments = ["fetch", *arguments, "-o", target, *host.via(via), *["--linger", "0", *world.discovery_flags] * (via == "alone")]
    arguments += copy_flags(host, via, copy, target)
    must = world.model.must_download(host, via) and not is_denied
    remove(target)
    with unittest.mock.patch.dict(host.env, variables):
        # If the stored copy came wrong from the origin, its repair brings other bytes. That fails the command once.
        process = host.transfer(*arguments, must=must and len(allowed_trees()) == 1)
        if must and process.code != OK:
            remove(target)
            process = host.transfer(*arguments, must=True)
    check(not is_denied or process.code != OK and read_tree(target) is None, ACCESS, "a caller whom the origin refuses gets data", process)
    check_target(host, process, target, allowed_trees(), arguments[1].partition(":")[0] + "://")


@step(6, host=HOSTS, via=VIA, selection=SELECTIONS, caller=("ann", "ann", "bob", "anonymous", "eve"), copy=COPIES)
def fetch_from_s3(world, host, via, selection, caller, copy):
    """Eve may list the bucket, but not read main.bin."""
    origin, s3 = world.origin, object_stores.S3
    variables = {"AWS_ENDPOINT_URL": origin.s3.url, "AWS_EC2_METADATA_DISABLED": "true"}
    if caller != "anonymous":
        variables |= {"AWS_ACCESS_KEY_ID": caller, "AWS_SECRET_ACCESS_KEY": s3.secret_of(caller), "AWS_SESSION_TOKEN": s3.token_of(caller)}
    arguments, tree = select("s3://bucket/data/", origin.current("bucket"), selection)
    fetch_url(world, host, via, copy, arguments, variables, lambda: undetectable(origin, tree), caller == "eve")


@step(5, host=HOSTS, via=VIA, selection=SELECTIONS, item=REPOSITORIES, anonymous=RARELY, copy=COPIES)
def fetch_from_hub(world, host, via, selection, item, anonymous, copy):
    variables = {"HF_ENDPOINT": world.origin.hubs[item].url, "HF_TOKEN": "" if anonymous == "yes" else HUB_TOKEN}
    arguments, tree = select("hf://org/model/", world.origin.current(item), selection)
    fetch_url(world, host, via, copy, arguments, variables, lambda: [tree], anonymous == "yes" and is_private(item))
