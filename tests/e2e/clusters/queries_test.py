"""`lookup`, `members` and `reachability` through the agent, and how commands choose whether to use it."""

import json
import os
import random
import resource
import signal
import socket
import unittest

from tests.kit.harness import FAILED, MALFORMED, OK, UNREACHABLE, USAGE, port_of
from tests.kit.hosts import Host, Hosts
from tests.kit.waiting import DEADLINE, wait_until

MAX_QUERIES = 8
MAX_QUERY_ADDRESSES = 128
BYPASSED = "running without the agent"


class WithAgent(Hosts):
    def setUp(self):
        super().setUp()
        self.host = Host(self, "host")
        self.source = self.random_file("data.bin", 100_000)

    def peers(self, *arguments):
        return [row["peer"] for row in self.host.run("lookup", "--json", *arguments).json_lines() if row.get("complete")]

    def wait_peers(self, *arguments):
        wait_until(lambda: self.peers(*arguments), "the seeder has announced")
        return self.peers(*arguments)

    def start_gossip(self):
        """A closed cluster whose first member is the agent. Returns the second member."""
        self.start_cluster(key=True)
        self.host.start_agent("--gossip", "127.0.0.1:0", *self.key_flags)
        self.first = self.members()[0]
        node = self.publisher.start("node", "--gossip", "127.0.0.1:0", "--join", self.first, *self.key_flags)
        wait_until(lambda: node.first_line() in self.members(), "the node has joined", node)
        return node

    def members(self, *flags):
        return [row["address"] for row in self.host.run("members", "--json", *flags).json_lines()]


class PathsAreBytes(WithAgent):
    def test_seeds_targets_and_pins_below_a_latin1_folder_survive_a_restart(self):
        below = self.folder / os.fsdecode(b"caf\xe9")
        below.mkdir()
        seeded = self.source.rename(below / "data.bin")
        self.start_cluster(key=True)
        self.host.start_agent(*self.network_flags)
        link = self.host.run("seed", seeded).first_line()
        self.host.run("fetch", self.serve_link(self.random_file("only", 100_000))[1], "-o", below / "only", "--copy", "none")
        self.host.run("deploy", below / "app", "release", self.serve_link(self.random_file("app", 100_000))[1])
        self.host.agent.stop()
        self.host.restart_agent()
        self.host.run("unpin", "app")
        self.host.run("verify", "only")
        self.assertEqual({row["name"]: (row["state"], row["pinned"], row["problem"]) for row in self.host.run("list", "--json").json_lines()},
                         {"data.bin": ("complete", False, ""), "only": ("complete", False, ""), "app": ("complete", True, "")})
        Host(self, "other").run("fetch", link, "-o", self.folder / "copy", *self.key_flags)
        self.assertEqual((self.folder / "copy").read_bytes(), seeded.read_bytes())


class Queries(WithAgent):
    def test_lookup_uses_the_agents_key_and_tracker(self):
        self.start_cluster(key=True)
        self.host.start_agent(*self.network_flags)
        link = self.host.run("seed", self.source).first_line()
        peers = self.wait_peers(link)
        without_tracker = "/".join(link.split("/")[:3]) + "/s=127.0.0.1:1"
        for subject in (without_tracker, "data.bin", self.host.listed()["data.bin"]["id"][:12]):
            self.assertEqual(self.peers(subject), peers)
        self.assertEqual(self.host.run("lookup", link).out, self.host.run("lookup", link, *self.key_flags).out)
        self.assertEqual(self.host.start("lookup", link, "--no-agent").wait(), MALFORMED)

    def test_lookup_takes_the_link_of_a_name(self):
        self.start_cluster(key=True)
        name = self.serve_name(self.random_folder("app", 1000))[1]
        peers = self.wait_peers(name, *self.key_flags)
        self.host.start_agent(*self.network_flags)
        self.assertEqual(self.peers(name), peers)

    def test_links_from_outside_the_agents_cluster_are_found(self):
        self.start_cluster(key=True)
        self.host.start_agent(*self.network_flags)
        direct = self.seed(self.source, "--no-agent")[1]
        self.assertEqual(self.wait_peers(direct), [f"127.0.0.1:{port_of(direct)}"])
        tracked = self.seed(self.random_file("other.bin", 1000), "--no-agent", "--tracker", self.tracker()[1])[1]
        self.assertEqual(len(self.wait_peers(tracked)), 1)

    def test_gossip_cluster_needs_no_flags(self):
        node = self.start_gossip()
        self.assertEqual(self.members(), self.members("--join", self.first, *self.key_flags))
        self.assertEqual(self.members("--status", "dead"), [])
        self.assertEqual(self.host.run("reachability").first_line(), "2 of 2 members reachable")
        self.host.run("seed", self.source)
        self.assertEqual(len(self.wait_peers("data.bin")), 1)
        node.stop(signal.SIGKILL)
        check = self.host.start("reachability", "--json")
        self.assertEqual(check.wait(), FAILED)
        self.assertEqual([row["address"] for row in check.json_lines()], [node.first_line()])


class Protocol(WithAgent):
    def request(self, **request):
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(DEADLINE)
            connection.connect(self.host.env["P2P_AGENT"])
            stream = connection.makefile("rwb", buffering=0)
        self.addCleanup(stream.close)
        stream.write(json.dumps(request).encode() + b"\n")
        return stream

    def first_event(self, **request):
        with self.request(**request) as stream:
            return json.loads(stream.readline())

    def test_a_command_of_another_version_gets_the_full_status(self):
        self.start_gossip()
        for more in ({}, {"brief": "another version's tag"}):
            status = self.first_event(op="status", version="99.0.0", **more)
            self.assertLessEqual({"understands", "contents", "addresses", "rate_limits"}, set(status))
            self.assertNotIn("brief", status)

    def silent_member(self):
        member = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.addCleanup(member.close)
        member.settimeout(DEADLINE)
        member.bind(("127.0.0.1", 0))
        return member, f"127.0.0.1:{member.getsockname()[1]}"

    def test_rows_come_in_pages_without_the_key(self):
        self.start_gossip()
        stream = self.request(op="members", join=[self.first], timeout=DEADLINE, page_rows=1)
        events = [json.loads(stream.readline())]
        while events[-1]["event"] == "rows":
            stream.write(b"{}\n")
            events.append(json.loads(stream.readline()))
        self.assertEqual([(event["event"], len(event.get("rows", []))) for event in events], [("rows", 1), ("rows", 1), ("done", 0)])
        self.assertNotIn(max((self.folder / "cluster.key").read_text().split(), key=len), json.dumps(events))

    def test_queries_are_limited_and_end_with_their_client_or_agent(self):
        self.host.start_agent()
        streams = []
        for _ in range(MAX_QUERIES):
            member, address = self.silent_member()
            streams.append(self.request(op="members", join=[address], timeout=3600))
            member.recv(2000)
        short = {"op": "reachability", "join": [address], "timeout": 0.1}
        self.assertIn(f"already running {MAX_QUERIES} queries", self.first_event(**short)["message"])
        streams.pop().close()
        wait_until(lambda: "no cluster member responded" in self.first_event(**short)["message"], "a query is accepted")
        self.assertEqual(self.host.agent.stop(), OK)

    def test_an_agent_that_is_short_of_descriptors_refuses_and_lives(self):
        self.host.start_agent("--threads", "1")
        resource.prlimit(self.host.agent.process.pid, resource.RLIMIT_NOFILE, (32, 32))
        refusal = self.first_event(op="members", join=[self.silent_member()[1]], timeout=1)
        self.assertIn("too few file descriptors", refusal["message"])
        self.assertEqual(self.host.agent.stop(), OK)

    def test_bad_requests_get_an_error(self):
        self.host.start_agent()
        address = self.silent_member()[1]
        too_many = self.first_event(op="members", timeout=1, join=[address] * (MAX_QUERY_ADDRESSES + 1))
        self.assertIn(f"more than {MAX_QUERY_ADDRESSES} addresses", too_many["message"])
        chance = random.Random(1)
        for _ in range(60):
            request = {"op": chance.choice(["members", "reachability", "lookup"]), "join": [address], "timeout": 1}
            request[chance.choice(["join", "known", "timeout"])] = chance.choice([-1, 1e300, "text", {}, [1], [""], [":"]])
            self.assertIn(self.first_event(**request)["exit_code"], (MALFORMED, USAGE), request)
        self.host.run("status")


class Choice(WithAgent):
    def seed_log(self, *flags):
        seeder = self.host.start("seed", self.source, *flags)
        seeder.wait_line(seeder.err, lambda line: "stop with Ctrl-C" in line or "the agent seeds" in line)
        return seeder.error_text()

    def test_the_flag_that_bypasses_a_running_agent_is_named(self):
        self.assertNotIn(BYPASSED, self.seed_log("--listen", "127.0.0.1:0"))
        self.host.start_agent()
        self.assertIn(f"{BYPASSED}: --listen is set", self.seed_log("--listen", "127.0.0.1:0"))

    def test_overridden_flags_get_a_warning(self):
        self.host.start_agent("--zone", "here")
        self.assertNotIn("warning", self.seed_log("--zone", "here"))
        for flag, value in (("--zone", "there"), ("--threads", "1")):
            self.assertIn(f"{flag}: the agent's own setting applies", self.seed_log(flag, value))

    def test_a_dead_socket_fails_a_query_only_if_it_was_typed(self):
        link = self.seed(self.source, "--no-agent")[1]
        self.host.start_agent().agent.stop()
        self.assertEqual(len(self.wait_peers(link)), 1)
        self.assertEqual(self.host.start("lookup", link, "--agent", self.host.env["P2P_AGENT"]).wait(), UNREACHABLE)


if __name__ == "__main__":
    unittest.main()
