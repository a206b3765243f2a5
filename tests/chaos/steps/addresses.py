"""Seeders with several addresses. Each runs outside the cluster's discovery, so only its link leads to it."""

import contextlib
import dataclasses
import json
import os
import pathlib
import re
import subprocess
from collections.abc import Iterator, Sequence

from tests.chaos.data import CHUNK, noise, remove, write_tree
from tests.chaos.host import HOSTS, Host
from tests.chaos.plan import step
from tests.chaos.processes import Daemon, Process
from tests.chaos.steps.fetch import check_target
from tests.chaos.verdict import DEADLINE, EXIT_CODE, LIVENESS, SILENT, TEST_ERROR, check, eventually, require
from tests.chaos.world import World
from tests.kit.harness import OK, UNREACHABLE
from tests.kit.wire import Relay

SIZE = 12 * CHUNK
# Each relay stalls after so many bytes. Three of them cannot deliver all, so a fault always hits a running fetch.
HOLD_AT = SIZE // 4
LOOPBACK = ("127.0.0.2", "::1", "127.0.0.1")
REMOVABLE = ("192.0.2.1", "192.0.2.2")
# For a fetch that will lose all addresses. A loaded machine can take five seconds for the handshake before that.
LAST_PATIENCE = 8


@dataclasses.dataclass
class Seed:
    link: str
    tree: dict[str, bytes]
    target: pathlib.Path


def usable(world: World, ip: str) -> str:
    """A plan depends on its seed alone, so it names IPv6 also on a machine without it."""
    return "127.0.0.3" if ":" in ip and not world.has_ipv6 else ip


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


@contextlib.contextmanager
def seeding(seeder: Host, *flags: str) -> Iterator[Seed]:
    source, tree = seeder.folder / "source", {"": noise(seeder.name, SIZE)}
    write_tree(source, tree)
    daemon = Daemon(seeder, lambda: ["seed", source, "--no-agent", *seeder.world.key_flags, *flags], "info: seeding")
    daemon.start()
    assert daemon.process
    try:
        yield Seed(daemon.process.out.decode().strip(), tree, seeder.folder / "copy")
        check(daemon.process.code is None, LIVENESS, "a seeder with several addresses ends by itself", daemon.process)
    finally:
        daemon.stop()
        remove(seeder.folder)


@contextlib.contextmanager
def seeding_behind_relays(world: World, ips: Sequence[str]) -> Iterator[tuple[Seed, list[Relay]]]:
    """The seeder advertises a relay at each of `ips`, so that its addresses can fail one by one."""
    seeder = world.new_host()
    with contextlib.ExitStack() as stack:
        relays = [stack.enter_context(contextlib.closing(Relay(port_of(seeder.listen), ip))) for ip in ips]
        for relay in relays:
            relay.hold_at(HOLD_AT)
        seed = stack.enter_context(seeding(seeder, "--listen", seeder.listen, *(f"--advertise={relay.address}" for relay in relays)))
        named = re.findall(r"/s=([^/#]+)", seed.link)
        check(sorted(named) == sorted(f"{relay.ip}:{relay.port}" for relay in relays), LIVENESS, "a link names other addresses than its seeder's",
              f"{named}\n{ips}")
        yield seed, relays


@contextlib.contextmanager
def fetching(host: Host, via: str, seed: Seed, patience: float = DEADLINE) -> Iterator[Process]:
    # The seeder sees relayed hosts at 127.0.0.1, and would get past its dead addresses by dialling a listener there.
    flags = [] if via == "agent" else ["--no-agent", "--listen", "127.0.0.2:0", "--verbose", *host.world.key_flags]
    process = host.start("fetch", seed.link, "-o", seed.target, "--json", "--stall-timeout", patience, *flags)
    try:
        yield process
    finally:
        process.finish(0)


def await_stall(process: Process, relays: Sequence[Relay]) -> Relay:
    """Returns the relay that carries the data."""
    eventually(lambda: process.code is not None or any(relay.sent >= HOLD_AT for relay in relays))
    busiest = max(relays, key=lambda relay: relay.sent)
    check(busiest.sent >= HOLD_AT, LIVENESS, "a fetch uses no working address of its link", process)
    return busiest


def judge(host: Host, process: Process, seed: Seed, has_source: bool = True) -> None:
    host.world.model.required += has_source
    host.check_exit(process.finish(DEADLINE))
    check_target(host, process, seed.target, [seed.tree], "a seeder with several addresses")
    check(not process.killed, LIVENESS, "a fetch from several addresses hangs", process)
    if not has_source:
        check(process.code == UNREACHABLE, EXIT_CODE, f"exit code {process.code} after all addresses of a seeder have died", process)
        return
    check(process.code == OK, LIVENESS, "a fetch gives up although one address of its seeder works", process)
    done = json.loads(process.out.splitlines()[-1])
    check(done["peers"] == 1, SILENT, "a fetch counts the addresses of one seeder as several peers", f"{done}\n{process}")


def run_ip(arguments: str) -> str:
    env = {"PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
    return subprocess.run(["ip", *arguments.split()], env=env, stdout=subprocess.PIPE, text=True, check=True).stdout


@contextlib.contextmanager
def interface(name: str, ips: Sequence[str]) -> Iterator[None]:
    """p2p watches only the addresses of interfaces that have a carrier and are not loopback. Both ends stay in the scenario's namespace."""
    run_ip(f"link add {name} type veth peer name {name}-end")
    try:
        for ip in ips:
            run_ip(f"address add {ip}/32 dev {name}")
        for end in (name, f"{name}-end"):
            run_ip(f"link set {end} up")
        check(eventually(lambda: "UP" in run_ip(f"-brief link show {name}").split()), TEST_ERROR, "a new interface gets no carrier")
        yield
    finally:
        run_ip(f"link delete {name}")


@step(3, host=HOSTS, via=("agent", "alone"), first=LOOPBACK, state=("works", "refuses", "silent"), dies=("none", "used", "used", "all"))
def fetch_by_addresses(world: World, host: Host, via: str, first: str, state: str, dies: str) -> None:
    """The link names three addresses, of which the `first` is in `state` from the start. During the transfer, the used one `dies`, or all."""
    require(world.model.can_receive(host, via) and world.model.keys_settled())
    require(dies != "all" or via == "alone")  # the seeder can dial an agent
    ips = [usable(world, ip) for ip in sorted(LOOPBACK, key=lambda ip: ip != first)]
    with seeding_behind_relays(world, ips) as (seed, relays):
        if state == "refuses":
            relays[0].close()
        elif state == "silent":
            relays[0].hold_at(0)
        working = relays if state == "works" else relays[1:]

        with fetching(host, via, seed, LAST_PATIENCE if dies == "all" else DEADLINE) as process:
            used = await_stall(process, working)
            for relay in relays:
                if dies == "all" or dies == "used" and relay is used:
                    relay.close()
            for relay in working:
                relay.release()
            judge(host, process, seed, has_source=dies != "all")
    if via == "agent":
        host.run("rm", seed.link)  # the model assumes that the disks have room


@step(1.5)
def lose_address(world: World) -> None:
    """A connection to a local address also comes from it. So the fetcher loses its own end, and no reset tells it."""
    require(world.has_veth and world.model.keys_settled())
    with interface("spare", REMOVABLE), seeding_behind_relays(world, REMOVABLE) as (seed, relays), fetching(world.ci, "alone", seed) as process:
        run_ip(f"address delete {await_stall(process, relays).ip}/32 dev spare")
        for relay in relays:
            relay.release()
        judge(world.ci, process, seed)
        # The fetch would also finish after a timeout, and the time says little on a loaded machine.
        check("has lost the address" in process.err, LIVENESS, "a connection from a lost address stays until a timeout", process)


@step(1.5, host=HOSTS, listen=("::", "0.0.0.0"), at=LOOPBACK, by=("seeder", "member"))
def fetch_at_any_address(world: World, host: Host, listen: str, at: str, by: str) -> None:
    """The seeder listens on all addresses. The link names only the one `at`, as that of a seeder or of a gossip member."""
    require(world.model.can_receive(host, "alone") and world.model.keys_settled())
    require(listen == "::" or ":" not in at)
    seeder = world.new_host()
    everywhere = "[::]" if listen == "::" and world.has_ipv6 else "0.0.0.0"
    port, gossip_port = port_of(seeder.listen), port_of(seeder.gossip)
    gossip = ["--gossip", f"{everywhere}:{gossip_port}"] if by == "member" else []
    with seeding(seeder, "--listen", f"{everywhere}:{port}", *gossip) as seed:
        only = f"j={usable(world, at)}:{gossip_port}" if gossip else f"s={usable(world, at)}:{port}"
        seed.link = re.sub(r"(/[sj]=[^/#]+)+", f"/{only}", seed.link)
        with fetching(host, "alone", seed) as process:
            judge(host, process, seed)
