"""A lab network for thousands of hosts: each has a /30 link of its own to one router, which has no other link."""

import pathlib
import shutil
import subprocess
from collections.abc import Mapping, Sequence

from tools.lab.cluster import network
from tools.lab.cluster.nat_network import NatNetwork
from tools.lab.cluster.scenario import Link

LINKS_PER_OCTET = 64
ROUTER_HARDWARE_ADDRESS = "02:77:00:01:00:00"
# Otherwise each link sends router solicitations, and adds entries to the neighbour table.
NO_IPV6 = {"ipv6/conf/all/disable_ipv6": 1, "ipv6/conf/default/disable_ipv6": 1}
MIN_BURST_KIB, MIN_QUEUE_KIB = 8, 48
FIREWALL = """
table inet host {
    chain inbound {
        type filter hook input priority filter; policy drop
        iifname lo accept
        ct state { established, related } accept
    }
}
"""


def token_bucket(device: str, kbit: int) -> str:
    """The bucket holds 4 ms and the queue 50 ms, but on slow links a fixed number of packets."""
    burst_kib, queue_kib = max(MIN_BURST_KIB, kbit // 2000), max(MIN_QUEUE_KIB, kbit // 160)
    return f"qdisc add dev {device} root tbf rate {kbit}kbit burst {burst_kib}kb limit {queue_kib}kb"


def batch(tool: str, lines: Sequence[str]) -> None:
    """Runs in the caller's namespace. `ip -n` would copy the mount of every namespace for each call."""
    if lines:
        network.run(tool, "-batch", "-", text="\n".join(lines))


class CrowdNetwork(NatNetwork):
    """All namespaces share the kernel's neighbour table, which by default ends at 1,024 entries. Permanent entries do not count,
    and a routed link needs only two, where a switch would need one for each pair of hosts."""

    def __init__(self, kbit: Mapping[str, int | None], firewalled: Sequence[str], sites: Mapping[str, Sequence[str]], congestion: str) -> None:
        """`kbit` has the rate of each link in both directions, or None for no limit."""
        if firewalled and not shutil.which("nft"):
            raise network.CannotRun("nft is not installed (Debian: nftables)")
        super().__init__(dict.fromkeys(kbit, Link(0, 0)), sites, congestion, network.Shaping())
        self._kbit, self._firewalled = kbit, frozenset(firewalled)
        self._numbers = {host: number for number, host in enumerate(kbit)}
        if not sites:
            self.address_start = network.NETWORK_START

    def address(self, host: str) -> str:
        return self._address_on_link(host, 2)

    def port(self, host: str) -> str:
        return f"p{self._numbers[host]}"

    def has_carrier(self) -> bool:
        """The kernel activates the queues of new links a moment later, and drops their packets until then."""
        with network.inside(self.namespace(network.SWITCH)):
            return network.run("ip", "-brief", "link", "show", "type", "veth").split().count("UP") == len(self.names)

    def sent_bytes(self, host: str) -> int:
        """Counted after the host's token bucket. Unlike counters(), this does not read every link."""
        return self._device_counters(host)[8]

    def received_bytes(self, host: str) -> int:
        return self._device_counters(host)[0]

    def unplug(self, hosts: Sequence[str]) -> None:
        """The router drops their packets in both directions, and sends no ICMP error."""
        with network.inside(self.namespace(network.SWITCH)):
            batch("ip", [f"rule add {end} {self.address(host)} blackhole" for host in hosts for end in ("from", "to")])

    def _device_counters(self, host: str) -> list[int]:
        with network.inside(self.namespace(host)):
            table = pathlib.Path("/proc/thread-self/net/dev").read_text()
        return [int(field) for field in table.partition("eth0:")[2].split()[:16]]

    def accepted_connections(self, host: str) -> int:
        with network.inside(self.namespace(host)):
            table = pathlib.Path("/proc/thread-self/net/snmp").read_text()
        names, values = (line.split() for line in table.splitlines() if line.startswith("Tcp:"))
        return int(values[names.index("PassiveOpens")])

    def __exit__(self, *_: object) -> None:
        subprocess.run(["ip", "-force", "-batch", "-"], input="".join(f"netns del {name}\n" for name in self._made), text=True, capture_output=True)
        self._made.clear()

    def _address_on_link(self, host: str, end: int) -> str:
        high, low = divmod(self._numbers[host], LINKS_PER_OCTET)
        return f"{self.address_start}.{high}.{4 * low + end}"

    def _make(self) -> None:
        self._made.extend(map(self.namespace, [network.SWITCH, *self.names]))
        batch("ip", [f"netns add {name}" for name in self._made])

        self._make_router()
        for host in self.names:
            self._make_host(host)
        for gateway, hosts in self.sites.items():
            self._make_site(self.namespace(gateway), hosts)

    def _make_router(self) -> None:
        router = self.namespace(network.SWITCH)
        self._set(router, {**NO_IPV6, "ipv4/ip_forward": 1})

        plan = []
        for host in self.names:
            port, hardware = self.port(host), self.hardware_address(host)
            plan += [f"link add {port} address {ROUTER_HARDWARE_ADDRESS} type veth peer name eth0 address {hardware} netns {self.namespace(host)}",
                     f"address add {self._address_on_link(host, 1)}/30 dev {port}", f"link set {port} up",
                     f"neigh add {self.address(host)} lladdr {hardware} dev {port} nud permanent"]
        with network.inside(router):
            batch("ip", plan)
            batch("tc", [token_bucket(self.port(host), kbit) for host, kbit in self._kbit.items() if kbit])

    def _make_host(self, host: str) -> None:
        self._set(self.namespace(host), NO_IPV6)

        router = self._address_on_link(host, 1)
        with network.inside(self.namespace(host)):
            batch("ip", [f"address add {self.address(host)}/30 dev eth0", "link set lo up", "link set eth0 up",
                         f"neigh add {router} lladdr {ROUTER_HARDWARE_ADDRESS} dev eth0 nud permanent",
                         f"route add default via {router} congctl {self.congestion}"])
            if kbit := self._kbit[host]:
                batch("tc", [token_bucket("eth0", kbit)])
            if host in self._firewalled:
                network.run("nft", FIREWALL)
