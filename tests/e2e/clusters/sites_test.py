"""Two sites behind NAT with the same private range, and trackers and a seeder outside. Each host is a network namespace."""

import os
import pathlib
import shutil
import subprocess
import unittest

from tests.e2e.clusters.store_test import SERVER
from tests.kit.harness import BINARY, OK
from tests.kit.hosts import MIB, Hosts
from tests.kit.waiting import wait_until

PUBLIC = "198.51.100.1"
SIZE = 4 * MIB


def what_is_missing():
    if os.geteuid() != 0:
        return "NAT between network namespaces needs root"
    for tool in ("ip", "tc", "nft", "nsenter", "curl"):
        if not shutil.which(tool):
            return f"{tool} is not installed"
    probe = subprocess.run(["unshare", "-n", "nft", "add table ip t; add chain ip t c { type nat hook postrouting priority 100; }"],
                           capture_output=True, text=True)
    return probe.returncode and f"cannot set up NAT in a network namespace: {probe.stderr.strip()}"


MISSING = what_is_missing()


class Namespace:
    """Has a bridge `lan` for the namespaces below it, and an `uplink` to the bridge of its parent."""

    def __init__(self, test, parent=None, address=None):
        self.test = test
        holder = test.start("-n", "sh", "-c", "echo ready; exec sleep 600", binary="unshare")
        holder.first_line()
        self.pid = holder.process.pid
        self.port = f"v{self.pid}"
        self.folder = test.folder / str(self.pid)
        self.folder.mkdir()
        self.shell("ip link set lo up; ip link add lan up type bridge")
        if parent:
            parent.shell(f"ip link add {self.port} type veth peer name uplink netns {self.pid}; ip link set {self.port} master lan up")
            self.shell(f"ip addr add {address}/24 dev uplink; ip link set uplink up; ip route add default via {address.rsplit('.', 1)[0]}.1")

    def start(self, *command):
        return self.test.start("-n", "-t", self.pid, *command, binary="nsenter", env={"XDG_STATE_HOME": str(self.folder)})

    def run(self, *command):
        process = self.start(*command)
        self.test.assertEqual(process.wait(), OK, process.error_text())
        return "\n".join(filter(None, process.out))

    def shell(self, script):
        return self.run("sh", "-ec", script)

    def received(self):
        return int(pathlib.Path(f"/proc/{self.pid}/net/dev").read_text().split("uplink:")[1].split()[0])


@unittest.skipIf(MISSING, MISSING)
class Sites(Hosts):
    def setUp(self):
        super().setUp()
        self.source = self.random_file("source", SIZE)
        self.outside = Namespace(self)
        self.outside.shell(f"ip addr add {PUBLIC}/24 dev lan")

    def site(self, number, *hosts):
        """The router, followed by the hosts."""
        router = Namespace(self, self.outside, f"198.51.100.{number}")
        router.shell("""ip addr add 192.168.1.1/24 dev lan; echo 1 >/proc/sys/net/ipv4/ip_forward
            nft 'add table ip t; add chain ip t c { type nat hook postrouting priority 100; }; add rule ip t c oifname uplink masquerade'""")
        return router, *(Namespace(self, router, f"192.168.1.{host}") for host in hosts)

    def start_tracker(self, port, *flags):
        tracker = self.outside.start(BINARY, "tracker", "--listen", f"{PUBLIC}:{port}", *flags)
        return tracker, tracker.first_line()

    def start_seeder(self, *flags):
        self.seeder = self.outside.start(BINARY, "seed", self.source, "--no-agent", "--listen", f"{PUBLIC}:7947", *flags)
        self.link = self.seeder.first_line()

    def fetch_and_stay(self, host, *flags):
        target = host.folder / "got"
        fetch = host.start(BINARY, "fetch", self.link, "-o", target, "--no-agent", "--linger", 600, "--verbose", *flags)
        wait_until(target.exists, "the fetch is complete", fetch)
        self.assert_same(self.source, target)
        return fetch

    def fetch_by_agent(self, host, *flags):
        socket = host.folder / "socket"
        agent = host.start(BINARY, "agent", "--store", host.folder / "store", "--socket", socket, "--verbose", *flags)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        host.run(BINARY, "fetch", self.link, "-o", host.folder / "got", "--agent", socket)
        self.assert_same(self.source, host.folder / "got")
        return agent

    def test_agents_share_within_their_site_and_local_addresses_stay_there(self):
        self.outside.run(BINARY, "keygen", "-o", "key")
        key = ("--cluster-key", "key")
        _, tracker = self.start_tracker(7000, "--http", "127.0.0.1:7001", *key)
        self.start_seeder("--tracker", tracker, *key)
        (_, a1, a2), (_, b1, b2) = self.site(11, 21, 22), self.site(12, 22, 23)
        for host in (a1, b1):
            self.fetch_by_agent(host, *key)
        self.seeder.stop()
        self.fetch_by_agent(a2, *key)
        log = self.fetch_by_agent(b2, *key).error_text()
        self.assertIn("192.168.1.22", log)
        self.assertNotIn("192.168.1.21", log)

        api = "curl -sf --noproxy '*' 127.0.0.1:7001/api/swarms"
        for shown in (a1.run(BINARY, "lookup", self.link, "--no-agent", *key),
                      self.outside.shell(f"{api}/$({api} | grep -oE '[0-9a-f]{{64}}' | head -1)")):
            self.assertIn("198.51.100.11", shown)
            self.assertNotIn("192.168.", shown)

    def test_the_link_of_a_seeder_is_enough(self):
        self.start_seeder()
        router, first, second = self.site(11, 21, 22)
        self.fetch_and_stay(first, "--zone", "office")
        self.outside.shell(f"tc qdisc add dev {router.port} root tbf rate 1mbit burst 16kb latency 100ms")
        self.fetch_and_stay(second, "--zone", "office")
        self.assertTrue(SIZE < router.received() < 1.5 * SIZE, router.received() / SIZE)

    @unittest.skipUnless(os.path.exists(SERVER), "redis is not installed")
    def test_trackers_that_share_a_store_introduce_hosts(self):
        redis = self.outside.start("bash", "-c", f"exec -a redis-server {SERVER} --bind 127.0.0.1 --save ''")
        redis.wait_line(redis.out, lambda line: "Ready to accept connections" in line)
        trackers = [self.start_tracker(port, "--store", "redis://127.0.0.1:6379")[1] for port in (7000, 7001)]
        self.start_seeder()
        _, first, second, third = self.site(11, 21, 22, 23)
        holder = self.fetch_and_stay(first, "--tracker", trackers[0])
        self.seeder.stop()
        self.fetch_and_stay(second, "--tracker", trackers[1])  # this tracker reads the store
        holder.stop()
        self.fetch_and_stay(third, "--tracker", trackers[0])  # this one was subscribed

    def test_isolated_hosts_fetch_from_outside(self):
        self.start_seeder()
        router, *hosts = self.site(11, 21, 22)
        for host in hosts:
            router.shell(f"ip link set {host.port} type bridge_slave isolated on")
            fetch = self.fetch_and_stay(host)
        fetch.wait_line(fetch.err, lambda line: "behind the same NAT" in line)
        self.assertGreater(router.received(), 2 * SIZE)

    def test_a_seeder_behind_nat_dials_out_after_a_visit_from_inside(self):
        _, tracker = self.start_tracker(7000)
        _, seeder, colleague = self.site(2, 5, 6)
        self.link = seeder.start(BINARY, "seed", self.source, "--no-agent", "--tracker", tracker).first_line()
        for host in (colleague, Namespace(self, self.outside, "198.51.100.3")):
            host.run(BINARY, "fetch", self.link, "-o", host.folder / "got", "--no-agent")
            self.assert_same(self.source, host.folder / "got")


if __name__ == "__main__":
    unittest.main()
