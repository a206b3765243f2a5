"""The cluster from one terminal: `lookup` and `hosts`, and the hosts that `--copies all` leaves out."""

import signal
import socket
import unittest

from tests.e2e.replicas.replicas_test import Cluster
from tests.e2e.upgrade.released_test import WithLastRelease, both_ways
from tests.kit.harness import OK, USAGE
from tests.kit.hosts import MIB
from tests.kit.waiting import wait_until

NO_LIMITS = {"up": 0, "down": 0, "peer_up": 0, "peer_down": 0}


class Terminal(Cluster):
    def hosts(self):
        return {row["address"]: row for row in self.ci_run("hosts", "--json").json_lines()}

    def start_transfer(self):
        """One host has the content, and two need minutes for it."""
        self.source_host = self.holder()
        self.fetchers = [self.holder("--down-limit", rate) for rate in ("40kB/s", "160kB/s")]
        self.link = self.source_host.run("seed", self.random_file("build", 32 * MIB)).first_line()
        for host in self.fetchers:
            host.run("fetch", self.link, "--detach")

    def peers(self, host):
        return [row for row in host.run("lookup", self.link, "--json", *self.network_flags).json_lines() if "peer" in row]


class Lookup(Terminal):
    def test_hosts_have_names_rates_and_current_figures(self):
        self.start_tracker()
        self.start_transfer()
        order = [host.address for host in (*self.fetchers, self.source_host)]

        def is_current(host):
            entry = self.fetchers[1].listed().get("build", {"bytes_verified": 0})
            least, rows = 100 * entry["bytes_verified"] // (32 * MIB), self.peers(host)
            return ([row["peer"] for row in rows] == order and rows[1]["have_percent"] >= least > 0 and
                    all(row["fresh"] and row["host"] == socket.gethostname() for row in rows) and
                    0 < (rows[0]["down_bytes_per_second"] or 0) < (rows[1]["down_bytes_per_second"] or 0))

        for host in (self.source_host, self.publisher):
            wait_until(lambda: is_current(host), "the slowest host is first, with its figures")

        self.fetchers[1].agent.process.send_signal(signal.SIGSTOP)
        watch = self.source_host.start("lookup", "build", "--watch")
        watch.wait_line(watch.out, lambda line: order[1] in line and "(stale)" in line)
        self.fetchers[1].agent.process.send_signal(signal.SIGCONT)
        for host in self.fetchers:
            host.run("rm", "build")
        self.assertEqual(watch.wait(), OK)
        self.assertIn("0 fetching, 1 complete", "\n".join(watch.out[-4:-1]))


class Hosts(Terminal):
    def test_hosts_that_are_down_are_named_and_not_listed_as_up(self):
        self.start_tracker()
        up, down = self.holder("--zone", "a", "--up-limit", "5MB/s"), self.holder("--zone", "b", "--replica-grace", "2s")
        wait_until(lambda: [self.hosts()[host.address]["rate_limits"] for host in (up, down)] == [NO_LIMITS | {"up": 5_000_000}, NO_LIMITS],
                   "the agents report their limits")
        self.assertIn("up 5.00 MB/s", "\n".join(self.ci_run("hosts", "--zone", "a").out[:-1]))
        self.assertEqual(self.ci_run("hosts", "--names").out[:-1], [socket.gethostname()])
        self.assertEqual(self.ci_run("seed", self.source, "--copies", "all", "--json").json_lines()[-1]["down_hosts"], [])

        down.agent.stop(signal.SIGKILL)
        wait_until(lambda: self.hosts()[down.address]["state"] == "down", "the host is down")
        build = self.random_file("build", 1000)
        self.assertIn(f"1 more host is down: {socket.gethostname()}", self.ci_run("seed", build, "--copies", "all").error_text())
        wait_until(lambda: self.hosts()[down.address]["last_seen_seconds"] > 3, "its grace period is over")
        done = up.run("replicate", "build", "--copies", "all", "--wait", "--json").json_lines()[-1]
        self.assertEqual((done["down_host_count"], done["down_hosts"]), (1, [{"name": socket.gethostname(), "address": down.address, "zone": "b"}]))
        self.assertEqual(up.run("replicate", "build", "--copies", "all", "--zone", "a", "--json").json_lines()[-1]["down_hosts"], [])

        self.assertEqual([any(self.ci_run("hosts", "--names", "--zone", zone).out) for zone in "abc"], [True, False, False])
        self.assert_refused(self.ci("hosts", "--names", "--json"), (USAGE, "cannot be combined"))

    def test_the_short_help_has_the_flags_for_a_bad_day(self):
        for command, flag in (("fetch", "--dry-run"), ("cp", "--dry-run"), ("publish", "--rollback"), ("follow", "--rollback-on-failure")):
            self.assertRegex("\n".join(self.publisher.run(command, "--help").out[:-1]), rf"(?m)^ {{6}}{flag}\s")


class BesideLastRelease(WithLastRelease, Terminal):
    def setUp(self):
        super().setUp()
        del self.host  # it hides the method that holder() needs

    @both_ways
    def test_a_tracker_and_agents_of_either_version_show_the_hosts(self, tracking, holding):
        def download_limits():
            return sorted(row["rate_limits"]["down"] for row in self.hosts().values())

        def has_figures(rows):
            return (len(rows) == 3 and all(row["fresh"] and row["host"] == socket.gethostname() for row in rows) and
                    all(row["down_bytes_per_second"] for row in rows[:2]))

        with self.by(tracking):
            self.start_tracker()
        with self.by(holding):
            self.start_transfer()

        for asking in (tracking, holding):
            with self.by(asking):
                self.assertEqual(download_limits(), [0, 40_000, 160_000])
                self.assertEqual(self.ci_run("seed", self.random_file(asking, 100), "--copies", "all", "--json").json_lines()[-1]["down_hosts"], [])
                for host in (self.source_host, self.publisher):
                    wait_until(lambda: has_figures(self.peers(host)), "the hosts have names and rates")


if __name__ == "__main__":
    unittest.main()
