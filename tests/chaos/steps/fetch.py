"""The ways to get a content by its link."""

import collections
import os

from tests.chaos.data import CHUNK, CONTENTS, FOLDERS, ITEMS, main_file, read_tree, remove, summary
from tests.chaos.host import HOSTS, SHORT_WAIT
from tests.chaos.plan import RARELY, YES_NO, step
from tests.chaos.verdict import BYTES, DEADLINE, DESTROYS, LIVENESS, SILENT, check, eventually, require
from tests.kit.harness import OK

VIA = ("agent", "agent", "agent", "alone")
SLOTS = ("1", "2")
COPIES = ("auto", "auto", "none", "link")

Running = collections.namedtuple("Running", "process item via target")


def target_of(host, item, slot):
    return host.disk / f"{'folder' if item in FOLDERS else 'file'}{slot}"


def fetch_arguments(world, host, item, via):
    require(item in world.model.links and (via == "alone" or host.agent.up))
    return ["fetch", world.model.links[item], *host.via(via), *["--linger", "0"] * (via == "alone")]


def copy_flags(host, via, copy, target):
    """Also notes the target for the invariants."""
    if via != "agent" or copy == "auto":
        return []
    host.world.model.copies[copy].add((host, target))
    if copy == "link":
        host.world.model.linked.add(target)
    return ["--copy", copy]


def check_target(host, process, target, allowed, what, before=None):
    """After success the target is one of the `allowed` trees. After a failure it may also be as it was `before`."""
    found = read_tree(target)
    if found not in allowed:
        detail = f"{target} has {summary(found)}, expected {summary(allowed[-1])}\n{process}"
        check(process.code != OK, BYTES, f"exit code 0 with wrong bytes for {what}", detail)
        check(found == before, DESTROYS if before else BYTES, "a failed fetch left its target neither old nor new", detail)
    return found


def fetch_into(world, host, item, target, run):
    before = read_tree(target)
    world.model.user_files.pop(target, None)
    process = run()
    if "no space for a second copy" in process.err:
        world.model.linked.add(target)
    found = check_target(host, process, target, [CONTENTS[item]], "a link", before)
    if found:
        world.model.user_files[target] = found
    else:
        remove(target)


@step(14, host=HOSTS, item=ITEMS, via=VIA, slot=SLOTS, copy=("auto", "auto", "auto", "copy", "link", "none"), old=("delete", "overwrite", "reuse"))
def fetch(world, host, item, via, slot, copy, old):
    model, target = world.model, target_of(host, item, slot)
    arguments = [*fetch_arguments(world, host, item, via), "-o", target]
    if old == "delete" or not target.exists():
        remove(target)
        model.linked.discard(target)
    else:
        arguments += ["--overwrite", *["--from", target] * (old == "reuse")]
    arguments += copy_flags(host, via, copy, target)
    fetch_into(world, host, item, target, lambda: host.transfer(*arguments, must=model.must_get(host, item, via)))


@step(3, host=HOSTS, item=ITEMS, via=VIA, slot=SLOTS, after=("0.01", "0.02", "0.05", "0.2"), copy=COPIES)
def kill_fetch(world, host, item, via, slot, after, copy):
    """A later fetch into the same slot resumes."""
    target = target_of(host, item, slot)
    arguments = [*fetch_arguments(world, host, item, via), "-o", target, "--overwrite", *["--down-limit", "1MB/s"] * (via == "alone")]
    arguments += copy_flags(host, via, copy, target)
    fetch_into(world, host, item, target, lambda: host.run(*arguments, seconds=float(after)))


@step(1, host=HOSTS, item=ITEMS, via=VIA)
def overwrite_partial(world, host, item, via):
    """Another program writes into the data of a running fetch. Guarantee 1 covers that between two of p2p's own writes."""
    require(world.model.must_get(host, item, via))
    target, name = world.new_path(host.folder), main_file(CONTENTS[item])
    staged = target.with_name(f".{target.name}.p2p-partial") / "data" / name
    process = host.start(*fetch_arguments(world, host, item, via), "-o", target, "--down-limit", "1MB/s", *["--copy", "none"] * (via == "agent"))
    eventually(lambda: staged.exists() and process.is_idle() or target.exists(), 1)
    try:
        with open(staged, "r+b", buffering=0) as file:
            before, was_idle = file.read()[5:], process.is_idle()
            file.seek(0)
            file.write(b"other")
            os.utime(file.fileno(), (0, 0))  # the kernel's clock may not have ticked since p2p's write
            is_covered = was_idle and process.is_idle() and file.read() == before != CONTENTS[item][name][5:]
    except FileNotFoundError:
        is_covered = True
    host.check_exit(process.finish(SHORT_WAIT))
    if is_covered:
        check_target(host, process, target, [CONTENTS[item]], "a link")
    remove(target)


@step(4, host=HOSTS, item=ITEMS, via=VIA)
def start_fetch(world, host, item, via):
    """Runs beside the following steps, and waits for a source without a timeout."""
    require(host not in world.fetches)
    target = host.disk / "background"
    arguments = [*fetch_arguments(world, host, item, via), "-o", target, "--stall-timeout", "0", *["--down-limit", "300kB/s"] * (via == "alone")]
    remove(target)
    world.fetches[host] = Running(host.start(*arguments), item, via, target)


def collect_fetch(world, host, seconds=0):
    process, item, _, target = world.fetches.pop(host)
    host.check_exit(process.finish(seconds))
    check_target(host, process, target, [CONTENTS[item]], "a link")


@step(1, host=HOSTS)
def await_fetch(world, host):
    require(host in world.fetches)
    process, item, via, _ = world.fetches[host]
    must = world.model.must_get(host, item, via) and item not in world.model.relinked
    collect_fetch(world, host, DEADLINE if must else 0)
    check(not (must and process.killed), LIVENESS, "a waiting fetch does not finish once it has a source", process)


@step(4, host=HOSTS, item=ITEMS, limit=("--down-limit", "--peer-down-limit", "--up-limit", "--peer-up-limit"), rate=("1MB/s", "400kB/s"))
def fetch_with_options(world, host, item, limit, rate):
    """The agent honours the options, also in a download that it shares with another request."""
    target = world.new_path(host.folder)
    arguments = [*fetch_arguments(world, host, item, "agent"), "-o", target, limit, rate, "--origin-connections", "2"]
    process = host.transfer(*arguments, must=world.model.must_get(host, item))
    check_target(host, process, target, [CONTENTS[item]], "a link with request options")
    remove(target)
    ignored = "own setting applies" in process.err or f"{limit} is set" in process.err
    check(not ignored, SILENT, "the agent does not take the options of a request", process)


@step(3, host=HOSTS, item=FOLDERS, via=VIA, typo=RARELY)
def fetch_part(world, host, item, via, typo):
    arguments = [*fetch_arguments(world, host, item, via), "--only", "main.*", *["--only", "*.typo"] * (typo == "yes")]
    target = world.new_path(host.folder)
    process = host.transfer(*arguments, "-o", target, must=world.model.must_get(host, item, via))
    check_target(host, process, target, [{"main.bin": CONTENTS[item]["main.bin"]}], "a part")
    remove(target)
    check(typo == "no" or process.code != OK or "*.typo" in process.err, SILENT, "a pattern that matches nothing passes silently", process)


@step(3, host=HOSTS, item=ITEMS, via=VIA)
def stream(world, host, item, via):
    name = main_file(CONTENTS[item])
    arguments = [*fetch_arguments(world, host, item, via), "-o", "-", *["--only", name] * bool(name)]
    process = host.transfer(*arguments, must=world.model.must_get(host, item, via))
    data = CONTENTS[item][name]
    check(process.out == data if process.code == OK else data.startswith(process.out), BYTES, "wrong bytes on stdout", process)


@step(4, host=HOSTS, item=ITEMS, ranged=YES_NO)
def get_content(world, host, item, ranged):
    require(host.agent.up and item in world.model.links)
    name = main_file(CONTENTS[item])
    path = f"/content/{world.model.content_id(item)}/{name}".rstrip("/")
    data, first = CONTENTS[item][name], CHUNK - 10

    def attempt(timeout):
        status, body = host.get(host.http, path, timeout, {"Range": f"bytes={first}-"} if ranged == "yes" else {})
        complete = status in (200, 206) and body is not None
        check(not complete or body == (data if status == 200 else data[first:]), BYTES, "wrong bytes from /content", path)
        return complete

    host.retry(attempt, world.model.serves(host, item), "/content does not serve a stored content")


@step(3, host=HOSTS, item=ITEMS, slot=SLOTS)
def verify(world, host, item, slot):
    target = target_of(host, item, slot)
    require(host.agent.up and item in world.model.links and target in world.model.user_files)
    intact = world.model.user_files[target] == CONTENTS[item]
    process = host.transfer("verify", world.model.links[item], target, must=intact and world.model.must_get(host, item))
    check(intact or process.code != OK, BYTES, "verify accepts a wrong copy", process)
