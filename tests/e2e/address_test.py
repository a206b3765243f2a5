"""Which addresses links name, and that a seeder which moves is found again: on hosts of their own, without the network."""

import os
import re
import shutil
import subprocess
import unittest

from harness import BINARY, EndToEnd


def can_make_hosts():
    """Network namespaces take root, or user namespaces."""
    return subprocess.run(["unshare", "-rn", "ip", "link", "set", "lo", "up"], capture_output=True).returncode == 0


@unittest.skipUnless(shutil.which("ip") and can_make_hosts(), "this machine lets nobody make network namespaces")
class Addresses(EndToEnd):
    def run_host(self, script):
        """Runs a shell script as a host with nothing but its loopback; $P2P is the binary."""
        self.random_file("f", 300_000)
        done = subprocess.run(["unshare", "-rn", "bash", "-ec",
                               "trap 'kill $(jobs -p) 2>/dev/null || true' EXIT; ip link set lo up; interface() { ip link add $1 type bridge; "
                               "ip addr add $2 dev $1; ip link set $1 up; }; " + script],
                              capture_output=True, text=True, cwd=self.folder, timeout=100,
                              env={**self.env, "P2P": BINARY, "P2P_NO_AGENT": "1", "PATH": os.environ["PATH"]})
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def seeders(self, interfaces):
        said = self.run_host(interfaces + ": >said; $P2P seed f >said 2>&1 & "
                             "while kill -0 $! && ! grep -q seeding said; do sleep 0.05; done; cat said")
        return re.findall(r"s=([0-9.]+):", said), said

    def test_of_many_networks_the_one_that_leads_to_others_is_named(self):
        bridges = "".join(f"interface br{i} 172.{17 + i}.0.1/16; " for i in range(16))
        found, _ = self.seeders("interface lan 192.168.1.5/24; ip route add default via 192.168.1.1; " + bridges)
        self.assertEqual(found, ["192.168.1.5"])

    def test_two_hosts_on_a_cable_have_link_local_addresses_alone(self):
        found, said = self.seeders("interface cable 169.254.7.2/16; ")
        self.assertEqual(found, ["169.254.7.2"])
        self.assertNotIn("warning", said)
        found, _ = self.seeders("interface cable 169.254.7.2/16; interface lan 10.0.0.5/24; ip route add default via 10.0.0.1; ")
        self.assertEqual(found, ["10.0.0.5"])

    def test_who_has_no_network_is_told_that_nobody_can_use_the_link(self):
        found, said = self.seeders("")
        self.assertEqual(found, ["127.0.0.1"])
        self.assertIn("works on this host only", said)

    def test_a_host_that_listens_on_a_second_network_is_listed_there(self):
        said = self.run_host("""
            wait_for() { for _ in $(seq 200); do grep -q "$1" $2 && return; sleep 0.05; done; cat $2; exit 1; }
            interface lan 192.0.2.5/24; interface data 198.51.100.5/24
            $P2P tracker --listen 0.0.0.0:7001 >open 2>&1 & wait_for 7001 open
            $P2P seed f --tracker 192.0.2.5:7001 --listen 198.51.100.5:7946 >log 2>&1 & wait_for "may not reach it" log
            $P2P keygen -o key; export P2P_CLUSTER_KEY=key
            $P2P tracker --listen 0.0.0.0:7000 >t 2>&1 & wait_for 7000 t
            $P2P seed f --tracker 192.0.2.5:7000 --listen 198.51.100.5:7947 >link 2>seeding & wait_for p2p: link
            link=$(sed 's#/s=[^/]*##' link)
            $P2P fetch "$link" -o got; cmp f got; $P2P lookup "$link" """)
        self.assertIn("198.51.100.5:7947", said)

    def test_a_seeder_that_gets_another_address_is_found_before_a_fetch_gives_up(self):
        said = self.run_host("""
            wait_for() { for _ in $(seq 200); do grep -q "$1" $2 && return; sleep 0.05; done; cat $2; exit 1; }
            unshare -n sleep 90 & other=$!
            until [ "$(readlink /proc/$other/ns/net)" != "$(readlink /proc/$$/ns/net)" ]; do sleep 0.02; done
            there="nsenter --net=/proc/$other/ns/net"  # no function: the trap would end its shell, not what that runs
            ip link add v0 type veth peer name v0 netns $other
            ip addr add 192.0.2.5/24 dev v0; ip link set v0 up
            $there ip link set lo up; $there ip addr add 192.0.2.6/24 dev v0; $there ip link set v0 up
            $there $P2P tracker --listen 0.0.0.0:7000 >t 2>&1 & wait_for 7000 t
            $P2P seed f --tracker 192.0.2.6:7000 >link 2>log & wait_for p2p: link
            ip addr add 192.0.2.77/24 dev v0; ip addr del 192.0.2.5/24 dev v0
            ip addr add 192.0.2.77/24 dev v0 2>/dev/null || true
            $there $P2P fetch "$(head -1 link)" -o got; cmp f got; cat log""")
        self.assertIn("address is now 192.0.2.77", said)


if __name__ == "__main__":
    unittest.main()
