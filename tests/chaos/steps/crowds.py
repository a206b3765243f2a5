"""More fetches of one content than its only source has slots for."""

import random
import time

from tests.chaos.data import CHUNK, remove, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import step
from tests.chaos.steps import outages
from tests.chaos.steps.busy import FAULTS
from tests.chaos.steps.fetch import check_target
from tests.chaos.verdict import DEADLINE, EXIT_CODE, LIVENESS, check, eventually, require
from tests.kit.harness import OK, UNREACHABLE

CROWD = 25
SLOTS = 18  # Tuning::max_neighbours; a source has more only for a larger content, or with room on its uplink
# A loaded machine can take five seconds to answer a crowd's handshakes. Only the latecomers need a timeout that is
# shorter than their wait, which lasts until the source replaces a neighbour (kSettled, 10 s).
STALL_TIMEOUT, LATECOMERS_STALL_TIMEOUT = 20, 8
SIZE, SLOW_RATE = 12 * CHUNK, f"{CHUNK}B/s"
# A host dials from 127.0.0.1, so peers do not find a listener on another address.
LISTEN = {"closed": "127.0.0.2:0", "open": "127.0.0.1:0"}


@step(0.4, host=HOSTS, ports=("closed", "closed", "open"), fault=("none", *FAULTS), service=outages.SERVICES)
def fetch_in_crowd(world, host, ports, fault, service):
    """Slow fetches fill the agent of `host`, and further ones must wait their turn. Then `service` fails until all have ended."""
    model, client = world.model, world.ci
    require(model.can_receive(host) and model.keys_settled())
    require(fault == "none" or service in world.services and world.services[service].up)
    require((fault, service) != ("pause", host.name))  # its neighbours would wait for up to 90 s; `e2e: crowd FrozenSeeder` covers that
    folder = world.new_path(world.folder)
    tree = {"": random.Random(folder.name).randbytes(SIZE)}
    write_tree(folder / "source", tree)
    link = host.succeed("seed", folder / "source").out.decode().strip()
    # Sanitized processes can keep each other from running for longer than the usual timeout.
    latecomers_timeout = STALL_TIMEOUT if client.binary["sanitized"] else LATECOMERS_STALL_TIMEOUT
    fetches = {}  # by target

    def start(count, timeout, *flags):
        for target in [world.new_path(folder) for _ in range(count)]:
            fetches[target] = client.start("fetch", link, "-o", target, "--no-agent", "--listen", LISTEN[ports], *world.key_flags,
                                           "--stall-timeout", timeout, "--json", *flags)

    try:
        start(SLOTS, STALL_TIMEOUT, "--down-limit", SLOW_RATE)
        eventually(lambda: all(b'"progress"' in process.out or process.code is not None for process in fetches.values()))
        start(CROWD - SLOTS, latecomers_timeout)
        if fault != "none":
            FAULTS[fault](world, service)
            model.note_step()
        judge_crowd(client, fetches, tree, has_source=host.agent.up)
    finally:
        for process in fetches.values():
            process.finish(0)

    if fault != "none":
        outages.recover(world, service)
    host.run("rm", link)  # the model assumes that the disks have room
    remove(folder)


@step(0.2, host=HOSTS)
def fetch_beside_slow_hosts(world, host):
    """Rate-limited fetches, which would take four minutes, have the first places at the agent of `host`."""
    model, client = world.model, world.ci
    require(model.can_receive(host) and model.keys_settled())
    folder = world.new_path(world.folder)
    tree = {"": random.Random(folder.name).randbytes(SIZE)}
    write_tree(folder / "source", tree)
    link = host.succeed("seed", folder / "source").out.decode().strip()

    def start(target, *flags):
        return client.start("fetch", link, "-o", target, "--no-agent", *world.key_flags, "--json", *flags)

    slow = [start(world.new_path(folder), "--down-limit", f"{SIZE // 240}B/s") for _ in range(SLOTS + 2)]
    try:
        eventually(lambda: all(process.out or process.code is not None for process in slow))
        target = world.new_path(folder)
        judge_crowd(client, {target: start(target)}, tree, has_source=True)
    finally:
        for process in slow:
            process.finish(0)

    host.run("rm", link)
    remove(folder)


def judge_crowd(client, fetches, tree, has_source):
    """The link names the source, so no other service matters."""
    deadline = time.monotonic() + DEADLINE
    client.world.model.required += has_source * len(fetches)
    for target, process in fetches.items():
        client.check_exit(process.finish(max(0, deadline - time.monotonic())))
        check_target(client, process, target, [tree], "a host of a crowd")
        check(not process.killed, LIVENESS, "a fetch in a crowd hangs", process)
        check(process.code == OK or not has_source, LIVENESS, "a fetch in a crowd gives up although it has a source", process)
        check(process.code in (OK, UNREACHABLE), EXIT_CODE, f"exit code {process.code} in a crowd that has lost its source", process)
