"""Commands on a host with a cluster key that cannot leave all their work to its agent."""

import os
import shutil
import time
import unittest

from tests.e2e.clusters.init_test import Cluster
from tests.e2e.object_stores.live_objects_test import cases
from tests.e2e.support.builds import Builds
from tests.e2e.upgrade.released_test import OLD, WithLastRelease
from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY, MALFORMED, OK, USAGE, port_of
from tests.kit.hosts import MIB, Host, Hosts, wait_release
from tests.kit.ports import reserved_address

LIMIT = ("--up-limit", "500kB/s")
# The source has 770 kB, and a bucket's first burst is free. A busy machine only takes longer.
LEAST_SECONDS = 0.8


class Joined(Cluster):
    def setUp(self):
        super().setUp()
        self.member = self.worker("member")
        self.first.env["XDG_RUNTIME_DIR"] = str(self.first.folder / "tmp")
        self.first.run("keygen", "--publisher", "-o", "ci.key")
        self.publish = ("publish", "app", self.source, "--key", "ci.key")

    def assert_only_members_fetch(self, link, name):
        self.assertNotIn("#", link)
        self.assertIn("/t=", link)
        self.member.run("fetch", link, "-o", name)
        self.assert_exits(MALFORMED, self.publisher, "fetch", link, "-o", "loot")

    def assert_limited_at_the_agents_port(self, process, link_of=lambda link: link):
        link = process.first_line()
        process.wait_line(process.err, lambda line: "through the agent" in line)
        [address] = self.first.run("status", "--json").json_lines()[0]["addresses"]
        self.assertEqual(port_of(link_of(link)), int(address.rsplit(":", 1)[1]))
        began = time.monotonic()
        self.member.run("fetch", link, "-o", "got")
        self.assertGreater(time.monotonic() - began, LEAST_SECONDS)
        self.assert_same(self.source, self.folder / "got")
        self.assertIsNone(process.process.poll())
        process.stop()
        self.assertEqual(process.wait(), OK, process.error_text())


class Seeding(Joined):
    def test_the_agent_applies_the_limit_of_seed_while_that_runs(self):
        self.run_agent(self.first)
        self.assert_limited_at_the_agents_port(self.first.start("seed", self.source, *LIMIT))

    def test_the_agent_applies_the_limit_of_publish(self):
        self.run_agent(self.first)
        self.assert_limited_at_the_agents_port(self.first.start(*self.publish, *LIMIT), lambda _: self.first.run("link", "app").first_line())

    def test_copies_are_made_under_a_limit(self):
        self.run_agent(self.first)
        self.assert_only_members_fetch(self.first.run("seed", self.source, "--copies", 2, "--up-limit", "10MB/s").first_line(), "got")

    def test_a_name_keeps_its_link_while_the_agent_is_down(self):
        name = self.run_agent(self.first).run(*self.publish).first_line()
        self.first.agent.stop()
        del self.first.env["P2P_AGENT"]
        newer = self.random_folder("newer", 1000)
        self.assertEqual(self.first.start("publish", "app", newer, "--key", "ci.key").first_line(), name)
        self.member.run("fetch", name, "-o", "release")
        self.assert_same(newer, self.folder / "release")
        self.assertNotEqual(self.publisher.start("fetch", name, "-o", "loot", "--stall-timeout", 1).wait(), OK)

    def test_an_agent_without_the_key_makes_no_link(self):
        self.first.start_agent()
        self.assertIn("no cluster key", self.assert_exits(USAGE, self.first, "seed", self.source, "--agent", self.first.env["P2P_AGENT"]))
        self.assert_only_members_fetch(self.first.start("seed", self.source).first_line(), "got")

    def test_without_the_key_only_no_agent_makes_a_link(self):
        del self.first.env["P2P_AGENT"]
        (self.first.config / "cluster.key").rename(self.folder / "elsewhere")
        for command in (("seed", self.source), (*self.publish, "--tracker", reserved_address())):
            process = self.first.start(*command)
            self.assertNotEqual(process.wait(), OK)
            self.assertEqual((process.out, "--no-agent" in process.error_text()), ([None], True))

        (self.folder / "elsewhere").rename(self.first.config / "cluster.key")
        self.publisher.run("fetch", self.first.start("seed", self.source, "--no-agent").first_line(), "-o", "got")


AGENT, OWN, REFUSED, OPEN = "served by the agent", "served with the key", "refused", "open"
SETUPS = ("init", "Ansible", "deploy.sh", "flags")
# Arguments, and the outcome for each of SETUPS.
WITH_AGENT = (
    (("seed", "app", *LIMIT),                   (AGENT, AGENT, AGENT, AGENT)),
    (("seed", "app/a.bin", "app/deep"),         (AGENT, AGENT, AGENT, AGENT)),
    (("publish", "app", "app/deep", *LIMIT),    (AGENT, AGENT, AGENT, AGENT)),
    (("seed", "-"),                             (OWN, OWN, OWN, REFUSED)),
    (("seed", "app", "--listen", ":0"),         (OWN, OWN, OWN, REFUSED)),
    (("publish", "piped", "-"),                 (OWN, OWN, OWN, REFUSED)),
    (("seed", "app", "--no-agent"),             (OPEN, OPEN, OPEN, OPEN)),
)
WITHOUT_AGENT = (
    (("seed", "app/b.bin"),                     (OWN, OWN, OWN, REFUSED)),
    (("seed", "app/b.bin", "app/deep", *LIMIT), (OWN, OWN, OWN, REFUSED)),
    (("publish", "down", "app/a.bin"),          (OWN, OWN, OWN, REFUSED)),
)
UNIT = "systemd/system/p2p-agent.service"


@unittest.skipUnless(os.geteuid() == 0, "needs root")
class Setups(Hosts):
    """The host has its own /etc, and its commands cannot read other users' private files."""

    launcher = Builds.launcher

    def setUp(self):
        super().setUp()
        self.random_folder("app", 1000)
        self.publisher.run("keygen", "--publisher", "-o", "ci.key")
        self.publisher.run("keygen", "-o", key := self.folder / "cluster.key")
        self.key_flags = ("--cluster-key", key)
        self.tracker_address = reserved_address()

        self.host = Host(self, "host")
        self.etc, self.config = self.host.folder / "etc", self.host.folder / "config/p2p"
        for folder in (self.etc / "p2p", self.etc / f"{UNIT}.d", self.config):
            folder.mkdir(parents=True)
        shutil.copy(ROOT / "tools/deploy/etc/agent.toml", self.etc / "p2p")
        shutil.copy(ROOT / "tools/deploy/systemd/p2p-agent.service", self.etc / UNIT)
        self.host.env = {"XDG_CONFIG_HOME": str(self.config.parent), "XDG_STATE_HOME": str(self.host.folder / "state"),
                         "XDG_RUNTIME_DIR": str(self.host.folder / "tmp"), "P2P_KEY": "ci.key"}
        self.socket = self.host.folder / "tmp/p2p/agent.sock"
        self.socket.parent.mkdir()
        self.on_host = self.launcher(
            "on-host", "unshare", "-m", "sh", "-c", f'mount -t overlay none -o lowerdir={self.etc}:/etc /etc && exec "$0" "$@" <app/a.bin',
            "setpriv", "--bounding-set=-dac_override,-dac_read_search", BINARY)

    def on(self, *arguments):
        return self.host.start(*arguments, binary=self.on_host)

    def set_up(self, way):
        """Returns the agent's flags."""
        if way == "init":
            (self.config / "tracker.toml").write_text(f'[tracker]\nlisten = "{self.tracker_address}"\n')
            self.host.run("init")
            shutil.copy(self.config / "cluster.key", self.folder)
            (self.config / "joined").unlink()
            return "--config", self.config / "agent.toml"
        if way == "flags":
            (self.etc / f"{UNIT}.d/override.conf").write_text(f"[Service]\nEnvironment=P2P_CLUSTER_KEY={self.key_flags[1]}\n")
            return *self.key_flags, "--tracker", self.tracker_address

        shutil.copy(self.key_flags[1], self.etc / "p2p")
        if way == "deploy.sh":  # with --key, and without --agent
            return "--cluster-key", "/etc/p2p/cluster.key", "--tracker", self.tracker_address
        (self.etc / "p2p/agent.toml").write_text(f'[agent]\ncluster-key = "/etc/p2p/cluster.key"\ntracker = ["{self.tracker_address}"]\n')
        return "--config", "/etc/p2p/agent.toml"

    def run_agent(self, *flags):
        agent = self.on("agent", "--socket", self.socket, "--listen", "127.0.0.1:0", *flags)
        agent.wait_line(agent.err, lambda line: "started an agent" in line)
        return agent

    def assert_outcome(self, expected, *arguments):
        process = self.on(*arguments, "--tracker", self.tracker_address) if arguments[0] == "publish" else self.on(*arguments)
        if expected == REFUSED:
            self.assert_refused(process, (USAGE, "cluster key.*--cluster-key FILE.*--no-agent"))
            return self.assertEqual(process.out, [None])

        link = process.first_line()
        summary = process.wait_line(process.err, lambda line: "stop with Ctrl-C" in line)
        self.assertEqual("through the agent" in summary, expected == AGENT, arguments)
        fetch = ("fetch", link, "-o", f"got-{len(self.processes)}")
        if expected != OPEN:
            self.assertNotEqual(self.publisher.start(*fetch, "--stall-timeout", 1).wait(), OK, arguments)
        self.publisher.run(*fetch, *(() if expected == OPEN else self.key_flags))
        self.assertEqual(process.stop(), OK, process.error_text())

    @cases(*((way,) for way in SETUPS))
    def test_only_no_agent_makes_an_open_link(self, way):
        flags = self.set_up(way)
        self.tracker(*self.key_flags, listen=self.tracker_address)
        agent = self.run_agent(*flags)
        for table in (WITH_AGENT, WITHOUT_AGENT):
            for arguments, outcomes in table:
                self.assert_outcome(outcomes[SETUPS.index(way)], *arguments)
            agent.stop()

    def test_a_host_without_a_key_stays_open(self):
        for folder in (self.config, self.etc / "p2p"):
            (folder / "joined").touch()
        self.assert_outcome(OPEN, "seed", "app")

        (self.etc / f"{UNIT}.d/proxy.conf").write_text("[Service]\nEnvironmentFile=/etc/proxy\n")
        self.run_agent()
        for arguments in (("app", *LIMIT), ("-",), ("app/a.bin", "app/deep")):
            self.assert_outcome(OPEN, "seed", *arguments)
        self.assertIn("#", self.on("seed", "app").first_line())

    def test_an_agent_with_flags_alone_is_enough_evidence(self):
        self.run_agent(*self.key_flags)
        self.assert_outcome(AGENT, "seed", "app", *LIMIT)
        self.assert_outcome(REFUSED, "seed", "-")
        self.assert_outcome(OWN, "seed", "-", *self.key_flags)
        self.assert_outcome(OPEN, "seed", "app", *LIMIT, "--link", self.publisher.start("seed", "app").first_line())

        self.host.env["P2P_AGENT"] = str(self.socket)
        os.chown(self.socket, 1, 1)
        self.assert_outcome(REFUSED, "seed", "app", *LIMIT)

    def test_the_key_of_the_environment_counts_while_the_named_agent_is_down(self):
        self.host.env |= {"P2P_AGENT": str(self.socket), "P2P_CLUSTER_KEY": "cluster.key"}
        self.assert_outcome(OWN, "seed", "app", *LIMIT)
        self.host.env["P2P_CLUSTER_KEY"] = (self.folder / "cluster.key").read_text()
        self.assert_outcome(REFUSED, "seed", "app", *LIMIT)

    def test_an_unreadable_path_is_not_taken_for_a_missing_key(self):
        for path in (self.config, self.etc / "p2p", self.etc / "p2p/agent.toml", self.etc / UNIT, self.etc / f"{UNIT}.d"):
            mode = path.stat().st_mode
            path.chmod(0)
            self.assert_outcome(REFUSED, "seed", "app")
            path.chmod(mode)

        self.config.parent.chmod(0)  # another user's home
        self.assert_outcome(OPEN, "seed", "app")
        (self.etc / "p2p/cluster.key").symlink_to("/not/mounted")
        self.assert_outcome(REFUSED, "seed", "app")


class OtherCommands(Joined):
    def setUp(self):
        super().setUp()
        del self.first.env["P2P_AGENT"]

    def test_they_have_the_key_and_the_trackers_without_an_agent(self):
        link, name = (self.member.run(*command).first_line() for command in (("seed", self.source), self.publish))
        bare = link.split("/t=")[0]
        self.first.run("fetch", bare, "-o", "got")
        self.assert_same(self.source, self.folder / "got")
        grant = self.first.run("grant", link, "--for", "1h").first_line()
        for command in (("verify", bare, "got"), ("inspect", bare), ("lookup", bare), ("hosts",), ("replicas",), ("releases", name),
                        ("fetch", name, "-o", "named", "--no-agent"), ("deploy", "deployed", "release", link), ("grant", grant, "--for", "1h"),
                        ("replicate", link, "--copies", 1, "--wait")):
            self.first.run(*command)

    def test_a_follower_starts_without_the_agent(self):
        wait_release(self.first.follow(self.member.run(*self.publish).first_line(), self.folder / "followed"), 1)

    def test_an_open_cluster_stays_usable(self):
        self.start_cluster()
        link = self.publisher.start("seed", self.source, *self.tracker_flags).first_line()
        only_tracker = f"{link.split('/s=')[0]}#{link.split('#')[1]}"
        self.first.run("fetch", only_tracker, "-o", "got")
        self.first.run("fetch", self.serve_name(self.random_folder("release", 1000))[1], "-o", "named")
        self.assertIn("#", self.first.start("seed", "got", "--link", link).first_line())

    def test_an_unreadable_key_does_not_stop_them(self):
        (self.first.config / "cluster.key").unlink()
        self.first.run("fetch", self.serve_url(self.random_file("file", MIB)).url, "-o", "got")


class BesideLastRelease(WithLastRelease, Joined):
    def test_a_released_agent_applies_the_limit(self):
        with self.by(OLD):
            self.run_agent(self.first)
        self.assert_limited_at_the_agents_port(self.first.start("seed", self.source, *LIMIT))


if __name__ == "__main__":
    unittest.main()
