"""Commands on a host of `p2p init` or `p2p join` that cannot leave all their work to its agent."""

import time
import unittest

from tests.e2e.clusters.init_test import Cluster
from tests.e2e.upgrade.released_test import OLD, WithLastRelease
from tests.kit.harness import BINARY, MALFORMED, OK, USAGE, port_of
from tests.kit.hosts import MIB, wait_release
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

    def test_a_seed_beside_the_agent_has_the_key(self):
        self.run_agent(self.first)
        piped = self.first.start("-c", 'exec "$0" seed - <"$1"', BINARY, self.source / "a.bin", binary="sh")
        self.assert_only_members_fetch(piped.first_line(), "piped")
        self.assert_only_members_fetch(self.first.start("seed", self.source, "--listen", "127.0.0.1:0").first_line(), "listening")

    def test_seed_and_publish_have_the_key_while_the_agent_is_down(self):
        name = self.run_agent(self.first).run(*self.publish).first_line()
        self.first.agent.stop()
        del self.first.env["P2P_AGENT"]
        for number, arguments in enumerate(([self.source / "a.bin"], [self.source / "b.bin", *LIMIT], [self.source / "a.bin", self.source / "deep"])):
            self.assert_only_members_fetch(self.first.start("seed", *arguments).first_line(), f"got-{number}")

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
