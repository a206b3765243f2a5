"""Which addresses links name, and that a seeder which moves is found again: on hosts of their own, without the network."""

import os
import re
import shutil
import subprocess
import unittest

from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY, EndToEnd
from tests.kit.waiting import LONG_DEADLINE

# `beside NAME HERE THERE` makes a host on a cable of its own, with these addresses at its ends. $NAME runs a command there.
CLUSTER = r"""
    wait_for() { for _ in $(seq 400); do grep -qs "$1" $2 && return; sleep 0.05; done; cat $2; exit 1; }
    beside() {
        unshare -mn sleep 90 & local pid=$!
        until [ "$(cat /proc/$pid/comm)" = sleep ]; do sleep 0.02; done
        local run="nsenter -t $pid -m -n --wd=$PWD env XDG_CONFIG_HOME=$PWD/$1 XDG_STATE_HOME=$PWD/$1"
        ip link add name to-$1 type veth peer name eth0 netns $pid; ip addr add $2 dev to-$1; ip link set to-$1 up
        $run sh -ec "mount -t tmpfs none /run; ip link set lo up; ip addr add $3 dev eth0; ip link set eth0 up"
        until ip link show to-$1 | grep -q 'state UP' && $run ip link show eth0 | grep -q 'state UP'; do sleep 0.05; done
        printf -v $1 %s "$run"
    }
    names() { echo "$1" >"hosts $1"; $2 mount --bind "$PWD/hosts $1" /etc/hosts; }
    serve() { ${!2} $P2P $1 --config $2/p2p/$1.toml >$1.$2 2>&1 & wait_for 'started an\|tracking on' $1.$2; }
    mount -t tmpfs none /run; unset P2P_NO_AGENT; export XDG_CONFIG_HOME=$PWD/first; first=
"""


def can_make_hosts():
    """Network namespaces take root, or user namespaces."""
    return subprocess.run(["unshare", "-rn", "ip", "link", "set", "lo", "up"], capture_output=True).returncode == 0


@unittest.skipUnless(shutil.which("ip") and can_make_hosts(), "this machine lets nobody make network namespaces")
class Addresses(EndToEnd):
    def run_host(self, script):
        """Runs a shell script as a host with nothing but its loopback; $P2P is the binary."""
        self.random_file("f", 300_000)
        done = subprocess.run(["unshare", "-rmn", "bash", "-ec",
                               "trap 'kill $(jobs -p) 2>/dev/null || true' EXIT; ip link set lo up; interface() { ip link add $1 type bridge; "
                               "ip addr add $2 dev $1; ip link set $1 up; }; " + script],
                              capture_output=True, text=True, cwd=self.folder, timeout=LONG_DEADLINE,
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

    def test_a_host_whose_name_maps_to_loopback_is_listed_at_its_real_address(self):
        for loopback in ("127.0.1.1", "::1"):
            for owner, flag in (("tracker --listen", "--tracker"), ("node --gossip", "--join")):
                with self.subTest(loopback=loopback, owner=owner):
                    said = self.run_host(CLUSTER + f"""
                        beside b 192.0.2.1/24 192.0.2.2/24; names '{loopback} head'; names '192.0.2.1 head' "$b"; rm -f owner link got
                        $P2P {owner} :7000 >owner 2>&1 & wait_for 7000 owner
                        $P2P seed f {flag} head:7000 --listen :7947 >link 2>log & wait_for p2p: link
                        link=$(sed 's,/s=[^/#]*,,' link)
                        $b $P2P fetch "$link" -o got
                        # A seeder that has only just joined may have announced itself to no other member yet.
                        timeout 30 sh -c "until $b $P2P lookup '$link' --json | grep '[{{,].peer.:'; do sleep 0.2; done" """)
                    self.assertIn("192.0.2.1:7947", said)

    def test_such_a_name_still_leads_to_a_tracker_on_loopback(self):
        self.run_host(CLUSTER + """
            interface lan 192.0.2.1/24; names '127.0.0.1 head'
            $P2P tracker --listen 127.0.0.1:7000 >owner 2>&1 & wait_for 7000 owner
            $P2P seed f --tracker head >link 2>log & wait_for p2p: link
            $P2P fetch "$(sed 's,/s=[^/#]*,,' link)" -o got; cmp f got""")

    def test_an_invite_works_from_each_network_of_the_first_host(self):
        self.run_host(CLUSTER + """
            beside b 192.0.2.1/24 192.0.2.2/24; beside c 198.51.100.1/24 198.51.100.2/24
            $P2P init >lasting; $P2P init --for 1h >expiring; serve tracker first; serve agent first
            $b $P2P join <lasting; $c $P2P join <expiring; $c $P2P join <lasting; serve agent c
            $P2P keygen --publisher -o key; $c $P2P fetch "$($P2P publish app f --key key)" -o got; cmp f got
            $c $P2P join --with-tracker <expiring >second; serve tracker c; $P2P join <second""")
        trackers = {host: re.findall(r"([0-9.]+):7000", (self.folder / host / "p2p/agent.toml").read_text()) for host in ("first", "b", "c")}
        self.assertEqual(trackers, {"first": ["192.0.2.1", "198.51.100.2"], "b": ["192.0.2.1"], "c": ["198.51.100.1", "198.51.100.2"]})

    def test_the_gossip_example_of_the_manual_works_with_only_ipv6(self):
        section = (ROOT / "docs/clusters.md").read_text().split("## Without a tracker")[1]
        node, seed, _, members = re.findall(r"^\w\$ p2p (.*)", section, re.M)[:4]
        said = self.run_host(CLUSTER + f"""
            names '2001:db8:1::1 a.example'; beside b '2001:db8:1::1/64 nodad' '2001:db8:1::2/64 nodad'; mv f big.iso
            $P2P node --gossip 0.0.0.0:7945 >log 2>&1 & wait_for 'pass --gossip :7945' log
            $P2P {node} >owner 2>&1 & wait_for 7946 owner
            $b $P2P {seed} >link 2>seeding & wait_for p2p: link
            $P2P fetch "$(sed 's,/s=[^/#]*,,' link)" -o got; cmp big.iso got; $P2P {members}""")
        self.assertIn("[2001:db8:1::2]:7946", said)


if __name__ == "__main__":
    unittest.main()
