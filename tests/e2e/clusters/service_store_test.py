"""What root sets up for the agent's service, in namespaces with a mock of systemctl. `./dev lab guest` has the real one."""

import json
import os
import re
import shutil
import subprocess
import unittest

from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY, EndToEnd
from tests.kit.waiting import LONG_DEADLINE

DEPLOY = ROOT / "tools/deploy"
UNIT = "/etc/systemd/system/p2p-agent.service"
DROP_IN = "/etc/systemd/system/p2p-agent.service.d/p2p-store.conf"
SYSTEMCTL = f"""#!/bin/sh
echo "$*" >>/run/systemctl.log
case $1$2 in
  show--value) cat {UNIT} {DROP_IN} 2>/dev/null | sed -n "s/^${{3#*=}}=//p" | tr -d '"' ;;
  show*) printf 'LoadState=loaded\\nActiveState=active\\n' ;;
esac
"""
HOST = """
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
ip link set lo up
mount -t tmpfs -o mode=755 none /run; mkdir -p /run/systemd/system /run/bin /run/upper /run/work
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
cp -r "$DEPLOY" /run/deploy; touch /run/bin/p2p; mount --bind "$BINARY" /run/bin/p2p; install systemctl /run/bin
for folder in /srv /home /var/lib /var/log /usr/local/lib; do mount -t tmpfs -o mode=755,size=64m none $folder; done
rm -rf /etc/p2p /etc/systemd/system/p2p-*; cp /run/deploy/systemd/* /etc/systemd/system; install -m 666 /dev/null /run/systemctl.log
export PATH=/run/bin:$PATH HOME=/home; cd /srv
agent="setpriv --reuid p2p --regid p2p --clear-groups env STATE_DIRECTORY=/var/lib/p2p RUNTIME_DIRECTORY=/run/p2p
       p2p agent --config /etc/p2p/agent.toml"
"""


@unittest.skipUnless(os.geteuid() == 0, "needs root")
class Service(EndToEnd):
    def run_host(self, script):
        (self.folder / "systemctl").write_text(SYSTEMCTL)
        done = subprocess.run(["unshare", "-mn", "bash", "-ec", HOST + script], cwd=self.folder, text=True, timeout=LONG_DEADLINE,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              env={"PATH": os.environ["PATH"], "LANG": "C.UTF-8", "BINARY": BINARY, "DEPLOY": DEPLOY})
        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def test_init_sets_the_owner_the_sandbox_and_the_mount_order(self):
        said = self.run_host(f"""
            mount -o remount,size=200m /srv; p2p init --store '100% data/p2p/'
            stat -c %U:%G:%a '100% data/p2p'; cat {DROP_IN} /etc/p2p/agent.toml
            : >/run/systemctl.log; script -qec 'p2p init' /dev/null; cat /run/systemctl.log""")
        for expected in ("p2p:p2p:750", 'RequiresMountsFor="/srv/100%% data/p2p"', 'ReadWritePaths="-/srv/100%% data/p2p"',
                         'store = "/srv/100% data/p2p"', 'replica-space = "100MiB"',
                         "`sudo p2p join`)\np2p join\np2p-invite:", "\nsudo p2p join\np2p-invite:"):
            self.assertIn(expected, said)
        self.assertNotIn("restart", said)

    def test_commands_find_the_service_if_systemd_sets_no_variables(self):
        said = self.run_host("""
            install -d -o 4000 /run/p2p /var/lib/p2p
            XDG_STATE_HOME=/var/lib setpriv --reuid 4000 p2p agent &
            until p2p status; do sleep 0.1; done""")
        self.assertRegex(said, "store +/var/lib/p2p/agent/store:")

    def test_a_closed_home_stays_closed(self):
        said = self.run_host(f"install -d -m 750 -o 4000 /home/ann; p2p init --store /home/ann/big/p2p; stat -c %u:%a /home/ann; cat {DROP_IN}")
        for expected in ("4000:750", 'TemporaryFileSystem="/home/ann:ro"', 'BindPaths="-/home/ann/big/p2p"'):
            self.assertIn(expected, said)

    def test_an_unfit_folder_is_refused_before_any_change(self):
        said = self.run_host("""
            touch thesis
            for store in /srv /tmp/p2p-store a:b; do p2p init --store $store || echo "code $?"; done
            test ! -e /etc/p2p; test -O thesis""")
        self.assertEqual(re.findall(r"code (\d+)", said), ["7", "2", "2"])

    def test_a_much_larger_disk_is_mentioned(self):
        for own, other, kind, is_mentioned in (("1g", "5g", "xfs", True), ("1g", "4g", "xfs", False), ("64m", "1g", "ext4", False),
                                               ("1g", "5g", "nfs4", False)):
            said = self.run_host(f"""
                mount -o remount,size={own} /var/lib; mount -o remount,size={other} /srv
                echo '2 1 8:1 / /srv rw - {kind} /dev/sdb rw' >/run/table; mount --bind /run/table /proc/$$/mountinfo; exec p2p init""")
            self.assertEqual("--store /srv/p2p" in said, is_mentioned, said)

    def test_the_agent_and_doctor_blame_the_sandbox_only_if_it_is_the_cause(self):
        agent, doctor, cured, broken_disk = self.run_host("""
            p2p init; echo 'store = "/srv/p2p"' >>/etc/p2p/agent.toml; mkdir p2p
            mount -o remount,bind,ro /srv; ! $agent; mount -o remount,bind,rw /srv; echo ===
            ! p2p doctor; echo ===
            p2p set-store; ! p2p doctor; echo ===
            mount -o remount,ro /srv; ! $agent""").split("===")
        for said in (agent, doctor):
            self.assertRegex(said, r"sandbox makes the store /srv/p2p read-only[^`]*`sudo p2p set-store /srv/p2p`")
        self.assertNotIn("sandbox", cured + broken_disk)
        self.assertIn("Read-only file system", broken_disk)

    def test_deploy_sh_follows_the_configured_store(self):
        said = self.run_host(f"""
            p2p init >/dev/null 2>&1; cd /run/deploy; printf '[agent]\\nstore = "/srv/p2p"\\n' >agent.toml
            sh install.sh; sh install.sh; stat -c %U /srv/p2p; rm {DROP_IN}; sh install.sh
            echo '[agent]' >agent.toml; sh install.sh; test ! -e {DROP_IN}""")
        self.assertEqual(said.split(), ["installed", "unchanged", "p2p", "installed", "installed"])

    def install_with_unit(self, edit, owner, store="/srv/p2p"):
        """Returns the result of install.sh, the store's owner and mode, and the drop-in's path if there is one."""
        return self.run_host(f"""
            p2p init >/dev/null 2>&1; useradd -u 4000 -g users operator4000; sed -i '{edit}' {UNIT}
            mkdir -m 770 {store}; chown {owner} {store}
            cd /run/deploy; printf '[agent]\\nstore = "{store}"\\n' | tee /etc/p2p/agent.toml >agent.toml
            sh install.sh; stat -c '%u:%g %a' {store}; ls {DROP_IN} 2>/dev/null || true""").split()

    def test_deploy_sh_leaves_a_store_alone_that_the_service_can_use(self):
        numeric = "s/^User=.*/User=4000/"
        for edit, owner in ((numeric, "4000:0"), ("s/^User=.*/User=4001/", "4001:0"), ("/^User=/d", "0:0"), ("s/^Group=.*/Group=3000/", "0:3000"),
                            ("/^Group=/a SupplementaryGroups=users 3000", "0:3000"), (f"{numeric}; s/--config /--config=/", "4000:0"),
                            (f"{numeric}; s|^ExecStart=.*|ExecStart=/opt/wrapper|", "4000:0")):
            with self.subTest(edit):
                self.assertEqual(self.install_with_unit(f"s|^UMask=|ReadWritePaths=/srv\\n&|; {edit}", owner), ["unchanged", owner, "770"])

    def test_deploy_sh_sets_up_a_store_that_an_adapted_unit_cannot_use(self):
        edit = "s/^User=.*/User=4000/; s/^Group=.*/Group=3000/; s/--config /--config=/"
        self.assertEqual(self.install_with_unit(edit, "0:0"), ["installed", "4000:3000", "750", DROP_IN])
        self.assertEqual(self.install_with_unit(edit, "4000:0"), ["installed", "4000:0", "770", DROP_IN])
        self.assertEqual(self.install_with_unit(f"{edit}; s/=strict/=full/", "4000:0", "/home/p2p"), ["installed", "4000:0", "770", DROP_IN])

    def test_a_unit_with_another_configuration_is_not_set_up(self):
        said = self.run_host(f"""
            p2p init; echo 'store = "/srv/p2p"' >>/etc/p2p/agent.toml; sed -i 's|--config .*|--config=/opt/agent.toml|' {UNIT}
            for command in init set-store 'set-store /srv/p2p'; do p2p $command || echo "code $?"; done; test ! -e /srv/p2p""")
        self.assertEqual(re.findall(r"code (\d+)", said), ["7"] * 3)

    @unittest.skipUnless(shutil.which("ansible-playbook"), "needs ansible-playbook")
    def test_ansible_follows_the_configured_store(self):
        plays = [{"hosts": "localhost", "gather_facts": False, "roles": ["p2p"], "vars": {"p2p_agent_flags": flags}}
                 for flags in ({"store": "/srv/p2p"}, {"store": "/srv/p2p"}, {}, {})]
        said = self.run_host(f"""
            p2p init; sed -i "s/^User=.*/User=$(id -u p2p)/; s/--config /--config=/" {UNIT}; p2p agent --store other 2>log &
            cd /run/deploy/ansible; echo '{json.dumps(plays)}' >test.yml; ansible-playbook -c local -i localhost, test.yml
            test "$(stat -c %U /srv/p2p)" = p2p; test ! -e {DROP_IN}""")
        self.assertEqual(re.findall(r"for its store\].*\n(\w+)", said), ["changed", "ok", "changed", "ok"], said)

    def test_every_command_tells_a_user_outside_the_group_how_to_join_it(self):
        commands = ["list", "status", "list --agent /run/p2p/agent.sock", "hosts", "replicas", "drain", "doctor", "members", "gc", "link f", "pin f",
                    "seed f", "fetch $link", "fetch $name", "fetch f", "inspect $link", "verify $link", "verify $link f", "lookup $link",
                    "grant $link", "replicate $link --copies 1", "releases $name", "deploy /home/d release $link", "follow $name --into /home/f",
                    "publish app f --key key", "mount $link /home/m", "images fetch localhost/a:1"]
        said = self.run_host("""
            wait_for() { for _ in $(seq 200); do grep -qs "$1" $2 && return; sleep 0.05; done; }
            p2p init; install -d -o p2p /run/p2p /var/lib/p2p; echo text >f; p2p keygen --publisher -o key
            p2p tracker --config /etc/p2p/tracker.toml >tracker 2>&1 & wait_for tracking tracker
            $agent 2>agent & wait_for started agent
            link=$(p2p seed f); name=$(p2p publish app f --key key); mkdir /home/m; chown -R 4000 /home key
            try() {
                setpriv --reuid 4000 --regid 4000 --clear-groups p2p "$@" >log 2>&1 & wait_for usermod log
                kill -9 $! 2>/dev/null || true; echo ===; cat log; rm log
            }
            """ + "".join(f"try {command}\n" for command in commands))
        for command, output in zip(commands, said.split("===")[1:], strict=True):
            with self.subTest(command):
                self.assertIn("sudo usermod -aG p2p $USER", output)


if __name__ == "__main__":
    unittest.main()
