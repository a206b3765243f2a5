"""A lab network in which some hosts are NAT gateways, each with a private LAN behind it."""

import shutil
from collections.abc import Mapping, Sequence

from tools.lab.cluster import network
from tools.lab.cluster.scenario import Link

LAN_START = "192.168.1"  # the same in every site
FIREWALL = """
table ip gateway {
    chain outbound {
        type nat hook postrouting priority srcnat
        oifname eth0 masquerade
    }
    chain inbound {
        type filter hook forward priority filter
        iifname eth0 ct state != { established, related } drop
    }
}
"""


class NatNetwork(network.Network):
    """LANs are not shaped, and gateways forward no port."""

    address_start = "198.18"  # reserved for benchmarks, and outside the private ranges

    def __init__(self, links: Mapping[str, Link], sites: Mapping[str, Sequence[str]], congestion: str, shaping: network.Shaping) -> None:
        """`sites` maps a gateway, which is one of `links`, to the hosts behind it."""
        if sites and not shutil.which("nft"):
            raise network.CannotRun("nft is not installed (Debian: nftables)")
        super().__init__(links, congestion=congestion, shaping=shaping)
        self.sites = sites

    def _make(self) -> None:
        super()._make()
        for gateway, hosts in self.sites.items():
            self._make_site(self.namespace(gateway), hosts)

    def _make_site(self, gateway: str, hosts: Sequence[str]) -> None:
        plan = ["link add lan type bridge", f"address add {LAN_START}.1/24 dev lan", "link set lan up"]
        for number, host in enumerate(hosts):
            self._add_namespace(host)
            plan += [f"link add p{number} type veth peer name eth0 netns {self.namespace(host)}", f"link set p{number} master lan up"]
        network.run("ip", "-n", gateway, "-batch", "-", text="\n".join(plan))
        self._set(gateway, {"ipv4/ip_forward": 1, "bridge/bridge-nf-call-iptables": 0})
        with network.inside(gateway):
            network.run("nft", FIREWALL)
        for number, host in enumerate(hosts):
            network.run("ip", "-n", self.namespace(host), "-batch", "-", text="\n".join([
                f"address add {LAN_START}.{number + 2}/24 dev eth0 noprefixroute", "link set lo up", "link set eth0 up",
                f"route add {LAN_START}.0/24 dev eth0 congctl {self.congestion}",
                f"route add default via {LAN_START}.1 congctl {self.congestion}"]))
