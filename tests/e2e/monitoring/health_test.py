"""Daemons say when a tracker or member fails them, and when it is back."""

import shutil
import signal

from tests.kit.hosts import Host, Hosts, http_get, needs_fuse, wait_release
from tests.kit.ports import reserved_address
from tests.kit.waiting import wait_until


def logged(process, text):
    return process.wait_line(process.err, lambda line: text in line)


class Health(Hosts):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.live, self.other = self.tracker_flags[1], reserved_address()
        self.source = self.random_folder("source", 1000)

    def start_other_tracker(self):
        return self.tracker(*self.key_flags, listen=self.other)[0]

    def assert_state(self, host, kind, address, state):
        def states():
            return {(row["kind"], row["address"]): row["state"] for row in host.run("status", "--json").json_lines()[0]["services"]}

        wait_until(lambda: states()[kind, address] == state, f"{address} is {state}")
        self.assertRegex("\n".join(filter(None, host.run("status").out)), f"{kind} +{address}: {state}")
        self.assertIn(f'p2p_agent_{kind}_up{{{kind}="{address}"}} {int(state == "up")}', http_get(host.http, "/metrics")[1].decode())

    def followers(self, link, *flags):
        """One with an agent and one without, each with its folder."""
        served, alone = Host(self, "served").start_agent(*self.key_flags), Host(self, "alone")
        return [(host.follow(link, host.folder / "app", *flags, *own), host.folder / "app")
                for host, own in ((served, ()), (alone, self.key_flags))]

    def test_an_agent_without_contents_reports_a_dead_tracker_beside_a_live_one(self):
        host = Host(self, "host").start_agent(*self.network_flags, "--tracker", self.other)
        logged(host.agent, f"tracker {self.other} is failing")
        self.assert_state(host, "tracker", self.other, "down")
        self.assert_state(host, "tracker", self.live, "up")
        tracker = self.start_other_tracker()
        logged(host.agent, f"tracker {self.other} has recovered")
        self.assertEqual(host.agent.error_text().count("failing"), 1)
        self.assert_state(host, "tracker", self.other, "up")
        tracker.stop(signal.SIGKILL)
        self.assert_state(host, "tracker", self.other, "down")

    def test_a_tracker_whose_name_does_not_resolve_is_reported(self):
        misspelt = "x" * 64 + ".invalid:7000"  # too long for a DNS label, so no query is sent
        host = Host(self, "host").start_agent(*self.network_flags, "--tracker", misspelt)
        logged(host.agent, f"tracker {misspelt} is failing")
        self.assert_state(host, "tracker", misspelt, "down")

    def test_a_refused_key_is_named_until_the_key_file_is_corrected(self):
        logged(Host(self, "keyless").start_agent(*self.tracker_flags).agent, "it requires a cluster key")
        self.publisher.run("keygen", "-o", "wrong.key")
        host = Host(self, "host").start_agent(*self.tracker_flags, "--cluster-key", "wrong.key")
        logged(host.agent, "it rejected this host's cluster key")
        shutil.copy(self.folder / "cluster.key", self.folder / "right.key")
        (self.folder / "right.key").replace(self.folder / "wrong.key")
        logged(host.agent, f"tracker {self.live} has recovered")

    def test_seed_through_the_agent_warns_only_of_the_trackers_of_its_link(self):
        host = Host(self, "host").start_agent(*self.network_flags)
        self.assertIn(f"tracker {self.other} ", host.run("seed", self.source, "--tracker", self.other).error_text())
        self.assert_state(host, "tracker", self.other, "down")
        self.assertNotIn(self.other, host.run("seed", self.random_file("second", 10)).error_text())
        host.run("rm", "source")
        self.assertNotIn(self.other, str(host.run("status").out))

    @needs_fuse
    def test_a_mount_and_a_seeder_report_a_dead_tracker_of_their_link(self):
        self.tracker_flags += ("--tracker", self.other)
        _, link = self.serve_link(self.source)
        for process in (self.seeder, Host(self, "host").mount(link, self.folder / "mounted", *self.key_flags)):
            logged(process, f"tracker {self.other} is failing")

    def test_a_dead_join_address_is_reported_until_a_member_runs_there(self):
        own = reserved_address()
        host = Host(self, "host").start_agent(*self.key_flags, "--gossip", own, "--join", own, "--join", self.other)
        node = Host(self, "node").start("node", *self.key_flags, "--gossip", "127.0.0.1:0", "--join", self.other)
        for process in (host.agent, node):
            logged(process, f"member {self.other} is failing")
        self.assert_state(host, "member", self.other, "down")
        self.assert_state(host, "member", own, "up")
        self.assertIn(f"member {self.other} is failing", host.run("seed", self.source).error_text())
        Host(self, "late").start("node", *self.key_flags, "--gossip", self.other)
        for process in (host.agent, node):
            logged(process, f"member {self.other} has recovered")
        self.assert_state(host, "member", self.other, "up")

    def test_a_follower_reports_a_tracker_that_dies_later(self):
        tracker, self.tracker_flags = self.start_other_tracker(), ("--tracker", self.other)
        followers = [follower for follower, _ in self.followers(self.serve_name(self.source)[1])]
        for follower in followers:
            wait_release(follower, 1)
        tracker.stop(signal.SIGKILL)
        for follower in followers:
            logged(follower, f"tracker {self.other} is failing")
            logged(follower, "no tracker is available for app")
        self.start_other_tracker()
        for follower in followers:
            logged(follower, f"tracker {self.other} has recovered")

    def test_a_command_names_the_tracker_that_wants_another_key(self):
        link = self.serve_name(self.source)[1]
        host = Host(self, "host")
        host.run("keygen", "-o", "wrong.key")
        for flags, problem in (((), "requires a cluster key; pass --cluster-key FILE"),
                               (("--cluster-key", "wrong.key"), "rejected this host's cluster key; pass the same --cluster-key FILE")):
            logged(host.start("releases", link, *flags), f"no tracker is available for app: tracker {self.live} {problem}")

    def test_a_follower_finds_the_name_at_an_extra_tracker(self):
        link = self.serve_name(self.source)[1].replace(self.live, self.other)
        for follower, _ in self.followers(link, *self.tracker_flags):
            wait_release(follower, 1)
            logged(follower, f"tracker {self.other} is failing")

    def test_a_host_that_was_switched_by_hand_does_not_count_as_running(self):
        link, host, into = self.serve_name(self.source)[1], Host(self, "host"), self.folder / "app"
        wait_release(follower := host.follow(link, into, "--check", "true", "--check-interval", 1, *self.key_flags), 1)
        self.serve_name(self.random_folder("next", 1000))
        wait_release(follower, 2)
        second = (into / "current").resolve()
        host.run("deploy", into, "rollback", second.name)
        wait_until(lambda: "switched by hand" in str(host.run("releases", link, "--json", *self.key_flags).json_lines()), "it is shown", follower)
        self.publisher.run("publish", "app", "--key", "publisher.key", "--promote", *self.network_flags)
        wait_until(lambda: (into / "current").resolve() == second, "a promotion undoes it", follower)

    def test_a_follower_restores_a_deleted_release(self):
        followers = self.followers(self.serve_name(self.source)[1])
        for follower, into in followers:
            wait_release(follower, 1)
            logged(follower, "serving release 1")
            shutil.rmtree((into / "current").resolve())
        for follower, into in followers:
            wait_until(lambda: follower.error_text().count("is current in") == 2, "it is installed again", follower)
            self.assertIn("has disappeared", follower.error_text())
            self.assert_files(self.source, (into / "current").resolve())
