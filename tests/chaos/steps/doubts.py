"""Faults that say nothing about stored data: unreadable files and a full descriptor table. Also files that are cut short."""

import contextlib
import os
import resource
import time

from tests.chaos.data import CONTENTS, ITEMS, files_below, remove
from tests.chaos.host import HOSTS, SHORT_PATIENCE, SHORT_WAIT
from tests.chaos.plan import step
from tests.chaos.steps.fetch import check_target
from tests.chaos.steps.outages import running
from tests.chaos.steps.store import entries
from tests.chaos.verdict import DESTROYS, SILENT, check, eventually, require
from tests.kit.harness import OK

STATE_FILES = ("clock", "names", "published", "detached", "revoked", "replicas", "replica-extras")
OBEY_MODES = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"]


def try_commands(world, host, item):
    """Each may fail, but none may give wrong bytes. The invariants check that every reference still has its copy."""
    target = world.new_path(host.folder)
    process = host.run("fetch", world.model.links[item], "-o", target, "--stall-timeout", SHORT_PATIENCE, seconds=SHORT_WAIT)
    if process.code == OK:
        check_target(host, process, target, [CONTENTS[item]], "a fetch during a fault")
    remove(target)
    host.run("gc", seconds=SHORT_WAIT)


def pins_of(host):
    return {key: entry["pins"] for key, entry in entries(host).items() if entry["state"] == "complete" and "operator" in entry["pins"]}


def check_pins(host, before, fault):
    check(eventually(lambda: all("operator" in entries(host).get(key, {}).get("pins", ()) for key in before)),
          DESTROYS, f"a pin is lost after {fault}", before)


@step(3, host=HOSTS, item=ITEMS, name=(*STATE_FILES, "holding", "holding", "manifest"))
def restart_with_unreadable_file(world, host, item, name):
    model = world.model
    require(item in model.links and model.can_receive(host) and host not in model.disturbed)
    pins = pins_of(host)
    path = host.store / name if name in STATE_FILES else host.store / "contents" / model.content_id(item) / name
    require(path.exists() and (name in STATE_FILES or model.content_id(item) in pins))
    # The agent computes the same manifest again from a folder that it seeds.
    require(name != "manifest" or not entries(host)[model.content_id(item)]["source"])
    running(world, host.name).stop()
    before = path.stat()
    path.chmod(0)
    host.launcher = OBEY_MODES if os.geteuid() == 0 else []
    try:
        host.agent.start()
        host.launcher = []
        try_commands(world, host, item)
        check(eventually(lambda: str(path) in host.agent.process.err + str(entries(host))), SILENT, "an unreadable file is not reported", path)
        check(os.path.samestat(before, path.stat()), DESTROYS, "an unreadable file is replaced", path)
    finally:
        host.launcher = []
        path.chmod(before.st_mode)
    if name not in STATE_FILES:
        check(eventually(lambda: entries(host)[model.content_id(item)]["problem_kind"] != "unreadable"), DESTROYS, "an entry stays unreadable", path)
    else:
        check(eventually(lambda: "no longer unreadable" in host.agent.process.err or name.startswith("replica")),
              DESTROYS, "a file is not read again", path)
    check_pins(host, pins, "an unreadable file")
    host.agent.stop()  # later steps expect an agent with root's rights
    host.agent.start()


@step(2, host=HOSTS, item=ITEMS, free=("0", "1", "2", "3", "5", "8"))
def exhaust_descriptors(world, host, item, free):
    model = world.model
    require(item in model.links and model.can_receive(host) and not host.binary["sanitized"])  # UBSan needs a pipe
    pins, pid = pins_of(host), host.agent.process.popen.pid
    used = {int(name) for name in os.listdir(f"/proc/{pid}/fd")}
    before = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, ([number for number in range(max(used) + 10) if number not in used][int(free)], before[1]))
    model.note_outage()
    try:
        try_commands(world, host, item)
        if (host, item) in model.seeded:
            host.run("seed", world.source(item), seconds=SHORT_WAIT)
    finally:
        resource.prlimit(pid, resource.RLIMIT_NOFILE, before)
    check_pins(host, pins, "a lack of descriptors")


@step(1.5, host=HOSTS, name=STATE_FILES[:5])
def restart_with_truncated_file(world, host, name):
    """The list of replicas is left to the fleet's steps, since its loss keeps all contents for 15 minutes."""
    require(world.model.can_receive(host) and (host.store / name).exists())
    pins = pins_of(host)
    running(world, host.name).stop()
    os.truncate(host.store / name, (host.store / name).stat().st_size // 2)
    host.agent.start()
    check_pins(host, pins, "a truncated file")


@step(1, host=HOSTS, item=ITEMS)
def truncate_during_fetch(world, host, item):
    require(item in world.model.links and world.model.must_get(host, item, "alone"))
    target = world.new_path(host.folder)
    process = host.start("fetch", world.model.links[item], "-o", target, *host.via("alone"), "--down-limit", "1MB/s")
    partial = target.with_name(f".{target.name}.p2p-partial")
    while process.code is None and time.monotonic() < process.started + 2 * SHORT_WAIT:
        with contextlib.suppress(OSError):
            if written := [path for path in files_below(partial) if "data" in path.relative_to(partial).parts and path.stat().st_blocks]:
                os.truncate(written[0], 0)
                break
        time.sleep(0.005)
    host.check_exit(process.finish(5 * SHORT_WAIT))
    if process.code == OK:
        check_target(host, process, target, [CONTENTS[item]], "a fetch whose partial file was truncated")
    remove(target)
    remove(partial)
