"""Hosts with several addresses, and paths that fail. Each host is a network namespace."""

import pathlib
import re
import unittest

from tests.e2e.clusters.sites_test import MISSING, Namespace
from tests.kit.harness import BINARY, OK, UNREACHABLE
from tests.kit.hosts import MIB, Hosts
from tests.kit.waiting import wait_until


@unittest.skipIf(MISSING, MISSING)
class Addresses(Hosts):
    def setUp(self):
        super().setUp()
        self.source = self.random_file("source", 8 * MIB)
        self.router = Namespace(self)
        self.router.shell("ip addr add 10.1.0.1/24 dev lan")
        self.first, self.second = (Namespace(self, self.router, f"10.1.0.{host}") for host in (2, 3))
        self.target = self.second.folder / "got"

    def start_seeder(self, *flags):
        """The kernel reports a new link's carrier up to a second late, and a link names only addresses that have one."""
        for host in (self.first, self.second):
            wait_until(lambda host=host: all("UP" in line.split() for line in host.shell("ip -br link show type veth").splitlines()), "links are up")
        self.seeder = self.first.start(BINARY, "seed", self.source, "--no-agent", "--verbose", *flags)
        self.link = self.seeder.first_line()

    def start_fetch(self, *flags):
        return self.second.start(BINARY, "fetch", self.link, "-o", self.target, "--no-agent", "--verbose", *flags)

    def start_slow_fetch(self):
        self.first.shell("tc qdisc add dev uplink root tbf rate 1mbit burst 8kb latency 100ms")
        self.start_seeder()
        fetch = self.start_fetch()
        wait_until(lambda: self.second.received() > MIB // 8, "data flows", fetch)
        return fetch

    def add_fast_network(self):
        self.first.shell(f"""ip link add fast up type veth peer name fast netns {self.second.pid}; ip addr add 10.2.0.2/24 dev fast
            tc qdisc add dev uplink root tbf rate 4mbit burst 8kb latency 100ms""")
        self.second.shell("ip addr add 10.2.0.3/24 dev fast; ip link set fast up")
        self.source = self.random_file("large", 32 * MIB)

    def start_tracker(self, host):
        """Returns the flags for its cluster key."""
        key = ["--cluster-key", self.folder / "key"]
        self.assertEqual(self.run_p2p("keygen", "-o", key[1]).wait(), OK)
        host.start(BINARY, "tracker", "--listen", ":7000", *key).first_line()
        return key

    def drop_seeders_from_link(self):
        """As in the link of a replica, only the tracker can then name a holder."""
        self.link = re.sub(r"/s=[^/#]*", "", self.link)
        self.assertNotIn("10.1.0.2", self.link)

    def test_a_fetch_finds_a_faster_network_that_nobody_has_listed(self):
        self.add_fast_network()
        key = self.start_tracker(self.second)
        self.start_seeder("--tracker", "10.1.0.3:7000", *key)
        self.drop_seeders_from_link()
        self.assert_fetched(self.start_fetch(*key), self.source, self.target)
        self.assertLess(self.second.received(), 16 * MIB)

    @unittest.skipUnless(pathlib.Path("/proc/sys/net/ipv6").exists(), "this system has no IPv6")
    def test_a_host_without_ipv6_reaches_a_holder_that_is_listed_by_ipv6(self):
        self.router.shell("ip addr add 2001:db8::1/64 dev lan nodad")
        self.first.shell("ip addr add 2001:db8::2/64 dev uplink nodad")
        self.second.shell("nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c tcp flags == syn drop'")
        key = self.start_tracker(self.router)
        self.start_seeder("--tracker", "[2001:db8::1]:7000", *key)
        self.drop_seeders_from_link()
        self.assert_fetched(self.start_fetch("--tracker", "10.1.0.1:7000", *key), self.source, self.target)

    def test_a_fetch_finds_the_faster_network(self):
        self.add_fast_network()
        self.start_seeder()
        self.assert_fetched(self.start_fetch(), self.source, self.target)
        self.assertLess(self.second.received(), 16 * MIB)

    def test_a_connection_from_a_lost_address_ends(self):
        fetch = self.start_slow_fetch()
        self.second.shell("ip addr flush dev uplink; ip addr add 10.1.0.4/24 dev uplink")
        fetch.wait_line(fetch.err, lambda line: "lost a peer" in line and "has lost the address" in line)
        self.first.shell("tc qdisc del dev uplink root")
        self.assert_fetched(fetch, self.source, self.target)

    def test_a_dead_path_ends_and_is_dialled_again(self):
        fetch = self.start_slow_fetch()
        self.router.shell(f"ip link set {self.second.port} nomaster")
        self.seeder.wait_line(self.seeder.err, lambda line: "has stopped acknowledging packets" in line)
        self.first.shell("tc qdisc del dev uplink root")
        self.router.shell(f"ip link set {self.second.port} master lan")
        self.assert_fetched(fetch, self.source, self.target)

    def test_a_path_that_drops_large_packets_is_named(self):
        self.second.shell("nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c ip length gt 1380 drop'")
        self.start_seeder()
        fetch = self.start_fetch("--stall-timeout", "4s")
        doctor = self.second.start(BINARY, "doctor", self.link, "--json")
        self.assertEqual(fetch.wait(), UNREACHABLE)
        self.assertIn("MTU", fetch.error_text())
        doctor.wait_line(doctor.out, lambda line: '"no_data"' in line and "MTU" in line)

    @unittest.skipUnless(pathlib.Path("/proc/sys/net/ipv6").exists(), "this system has no IPv6")
    def test_an_ipv4_listener_is_listed_by_ipv4_at_a_tracker_with_ipv6(self):
        for host, number in ((self.first, 2), (self.second, 3)):
            host.shell(f"ip addr add 2001:db8::{number}/64 dev uplink nodad")
        key = self.start_tracker(self.second)
        self.start_seeder("--listen", "0.0.0.0:7947", "--tracker", "[2001:db8::3]:7000", *key)
        wait_until(lambda: "10.1.0.2:7947" in self.second.run(BINARY, "lookup", self.link, "--no-agent", *key), "the seeder is listed")

    @unittest.skipUnless(pathlib.Path("/proc/sys/net/ipv6").exists(), "this system has no IPv6")
    def test_a_member_responds_at_its_second_address_under_bindv6only(self):
        self.first.shell("ip addr add 10.1.0.50/24 dev uplink; echo 1 >/proc/sys/net/ipv6/bindv6only")
        self.first.start(BINARY, "node", "--gossip", ":7946").first_line()
        self.assertIn(":7946", self.second.run(BINARY, "members", "--join", "10.1.0.50:7946"))


if __name__ == "__main__":
    unittest.main()
