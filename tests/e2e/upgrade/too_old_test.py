"""Programs before 0.9.0 are refused in every role. Both sides name the upgrade step, and nothing is deleted."""

import os
import unittest

from tests.e2e.cp.cp_agents_test import SOURCE, WithAgents
from tests.kit.harness import BINARY, FAILED, OK, UNREACHABLE, USAGE
from tests.kit.hosts import Host, Hosts
from tests.kit.ports import free_port, reserved_address
from tests.kit.released_binaries import NoBinary, released_binary
from tests.kit.waiting import wait_until

STEP = "before 0.9.0; upgrade all hosts to 0.9.0 first"
SHORT = ("--stall-timeout", "3")


def output_of(process):
    return "\n".join(filter(None, process.out))


class OldHost(Host):
    def start(self, *arguments, **options):
        return super().start(*arguments, binary=self.test.old_binary, **options)


class Beside(Hosts):
    commit = "3e1a047"  # 0.8.0
    old_short = SHORT

    @classmethod
    def setUpClass(cls):
        try:
            cls.old_binary = str(released_binary(cls.commit))
        except NoBinary as why:
            raise unittest.SkipTest(str(why))

    def setUp(self):
        super().setUp()
        self.old, self.new = OldHost(self, "old"), Host(self, "new")
        self.data = self.random_file("data", 100_000)
        self.new.run("keygen", "-o", "other.key")
        self.key = ("--cluster-key", self.folder / "other.key")

    def assert_names_the_step(self, process, code=None):
        self.assertIn(process.wait(), (code,) if code else range(1, 10), process.error_text())
        self.assertIn(STEP, process.error_text())

    def start_tracker(self, host):
        address = reserved_address()
        tracker = host.start("tracker", "--listen", address)
        tracker.wait_line(tracker.err, lambda line: address in line)
        return tracker, address


class Peers:
    def test_an_old_seeder(self):
        link = self.old.start("seed", self.data).first_line()
        self.assert_names_the_step(self.new.start("fetch", link, "-o", "got", *SHORT), UNREACHABLE)

    def test_an_old_fetcher(self):
        seeder = self.new.start("seed", self.data)
        self.assert_names_the_step(self.old.start("fetch", seeder.first_line(), "-o", "got", *self.old_short))
        seeder.wait_line(seeder.err, lambda line: STEP in line)
        self.assertFalse((self.folder / "got").exists())

    def test_an_old_tracker(self):
        _, address = self.start_tracker(self.old)
        seeder = self.new.start("seed", self.data, "--tracker", address)
        seeder.wait_line(seeder.err, lambda line: STEP in line)
        doctor = self.new.start("doctor", "--tracker", address, "--json")
        doctor.wait()
        self.assertIn(("tracker", "older"), [(each["check"], each["cause"]) for each in doctor.json_lines() if "check" in each])


class Roles(Peers, Beside):
    def test_an_old_host_at_a_new_tracker(self):
        tracker, address = self.start_tracker(self.new)
        seeder = self.old.start("seed", self.data, "--tracker", address)
        for process in (tracker, seeder):
            process.wait_line(process.err, lambda line: STEP in line)

    def test_an_old_agent(self):
        self.old.start_agent()
        link = self.old.run("seed", self.data).first_line()
        self.new.env = self.old.env
        for command in (["list"], ["rm", "data"], ["gc"], ["fetch", link, "-o", "got"], ["deploy", "app", "release", link]):
            self.assert_names_the_step(self.new.start(*command), USAGE)
        doctor = self.new.start("doctor")
        self.assertNotEqual(doctor.wait(), OK)
        self.assertIn(STEP, output_of(doctor))
        self.assertIn("data", output_of(self.old.run("list")))

    def test_an_old_command(self):
        self.new.start_agent()
        link = self.new.run("seed", self.data).first_line()
        self.old.env = self.new.env
        for command in (["list"], ["rm", "data"], ["gc"], ["fetch", link, "-o", "got"]):
            self.assert_names_the_step(self.old.start(*command))
        self.assertIn("data", self.new.listed())


class FirstRelease(Peers, Beside):
    commit = "1cb07e5"
    old_short = ("--patience", "3")

    def test_an_old_command(self):
        """It asks for no status, and its `list` and `rm` are those of today."""
        del self.new.env["P2P_LISTEN"]
        link = self.new.start_agent().run("seed", self.data).first_line()
        self.old.env = self.new.env
        for command in (["fetch", link, "-o", "got"], ["seed", self.data], ["pin", "data"], ["unpin", "data"]):
            self.assert_names_the_step(self.old.start(*command))


class Cluster(Beside):
    def test_a_grant_port(self):
        for agent, client in ((self.old, Host(self, "new pod")), (self.new, OldHost(self, "old pod"))):
            port = reserved_address()
            agent.start_agent(*self.key, "--grants", port)
            grant = agent.run("grant", agent.run("seed", self.data).first_line()).first_line()
            del client.env["P2P_NO_AGENT"]
            self.assert_names_the_step(client.start("fetch", grant, "-o", "got", "--agent", "tcp://" + port, *SHORT), USAGE)

    def test_members_and_doctor_name_an_old_member(self):
        first, service = f"127.0.0.1:{free_port()}", reserved_address()
        self.new.start_agent(*self.key, "--gossip", first)
        self.old.start_agent(*self.key, "--gossip", f"127.0.0.1:{free_port()}", "--join", first, listen=service)
        wait_until(lambda: f"{service} runs a version of p2p {STEP}" in self.new.run("members").error_text(), "members names it")
        doctor = self.new.start("doctor")
        doctor.wait()
        self.assertIn(f"{service} runs a version of p2p {STEP}", output_of(doctor))

    def test_a_replica_stays_beside_a_refused_holder(self):
        self.start_cluster(key=True)
        flags = (*self.network_flags, "--replica-space", "10MiB")
        holder = Host(self, "holder").start_agent(*flags)
        self.old.start_agent(*flags)
        self.old.run("seed", self.random_file("theirs", 1000))
        self.new.start_agent(*self.network_flags).run("seed", self.data, "--copies", "1")

        self.old.agent.wait_line(self.old.agent.err, lambda line: STEP in line)
        self.assertTrue(holder.listed()["data"]["replica"])
        self.assertEqual(list(self.old.listed()), ["theirs"])


class Cp(Beside, WithAgents):
    def test_an_old_host_as_target_and_as_source(self):
        self.use_own_p2p("old", self.old_binary)
        results = self.cp("model", "old,new:", code=FAILED)
        self.assertIn(STEP, results["old"]["message"])
        self.assertFalse((self.hosts / "old/model").exists())
        self.assert_same(self.source, self.hosts / "new/model")

        self.assert_names_the_step(self.start("cp", f"old:{self.source}", "back", "--rsh", self.rsh))
        self.assertFalse((self.folder / "back/model").exists())

    def test_an_old_host_gets_this_binary_if_it_can_run_it(self):
        self.login("old", f"PATH={os.path.dirname(self.old_binary)}:$PATH")
        self.cp("model", "old:")
        self.assert_same(self.source, self.hosts / "old/model")
        self.assertEqual(len(list(self.hosts.glob("cache/p2p/bin/*"))), 1)

    def test_an_old_coordinator(self):
        """It discards the host's refusal, and so cannot name the step."""
        self.use_own_p2p("new", BINARY)
        process = self.start("cp", "model", "new:", "--rsh", self.rsh, binary=self.old_binary)
        self.assert_refused(process, (FAILED, "new: .*install p2p"))
        self.assertFalse((self.hosts / "new/model").exists())

    def test_hosts_go_on_without_old_agents(self):
        self.start_agents([SOURCE, "a"], binary=self.old_binary)
        self.assert_copied(process := self.start_cp("model", "a:"), "a")
        self.assertRegex(process.error_text(), "warning: a: copying without the agent and its limits: ")
        self.assertIn(STEP, process.error_text())


if __name__ == "__main__":
    unittest.main()
