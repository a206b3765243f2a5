"""A cluster goes from the last release to this version host by host, during transfers and releases. P2P_UPGRADE_HOSTS sets its size."""

import os
import re
import unittest

from tests.e2e.upgrade.released_test import NEW, OLD, WithLastRelease
from tests.kit.harness import OK
from tests.kit.hosts import MIB, Host, samples
from tests.kit.ports import reserved_address
from tests.kit.waiting import DEADLINE, wait_until

HOSTS = int(os.environ.get("P2P_UPGRADE_HOSTS", "4"))
COPIES = 3


class Rolling(WithLastRelease):
    def setUp(self):
        super().setUp()
        self.hosts = [Host(self, f"host{number}") for number in range(HOSTS)]
        self.version_of, self.followers, self.release = dict.fromkeys(self.hosts, OLD), {}, 0
        self.key_flags, self.tracker_flags = ("--cluster-key", self.folder / "cluster.key"), ("--tracker", reserved_address())
        self.numbers = {version: self.start("--version", binary=binary).first_line().split()[1] for version, binary in self.binaries.items()}

        with self.by(OLD):
            self.publisher.run("keygen", "-o", "cluster.key")
            self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
            self.start_tracker()
            for host in self.hosts:
                host.start_agent(*self.network_flags, "--replica-space", "50MiB")
            self.wait_versions()

            self.replicated = self.random_folder("replicated", MIB // 4)
            self.replica_link = self.publisher.run("seed", self.replicated, "--copies", COPIES, *self.network_flags).first_line()
            self.name = self.start_release().first_line()
            for host in self.hosts:
                self.start_follower(host)
        self.assert_all_have_the_release()

    def start_tracker(self):
        self.tracking = self.tracker(*self.key_flags, listen=self.tracker_flags[1])[0]

    def start_follower(self, host):
        self.followers[host] = host.follow(self.name, host.folder / "app")

    def rows(self, command):
        return self.publisher.run(command, "--json", *self.network_flags).json_lines()

    def wait_versions(self):
        """The tracker lists every host as up, with the version that it runs."""
        def listed():
            return sorted(row["version"] for row in self.rows("hosts") if row["state"] == "up")

        wait_until(lambda: listed() == sorted(self.numbers[version] for version in self.version_of.values()), "all hosts have reported")

    def start_release(self, *flags):
        self.release += 1
        self.build = self.random_folder(f"build{self.release}", 100_000)
        return self.publisher.start("publish", "app", self.build, "--key", "publisher.key", "--copies", COPIES, *flags, *self.network_flags)

    def assert_all_have_the_release(self):
        for host, follower in self.followers.items():
            follower.wait_line(follower.err, lambda line: re.search(f"release {self.release} of app is (already )?current", line))
            self.assert_files(self.build, host.folder / "app/current")

    def upgrade_host(self, host):
        self.assertEqual([process.stop() for process in (self.followers[host], host.agent)], [OK, OK])
        self.version_of[host] = NEW
        host.restart_agent()
        self.start_follower(host)

    def upgrade_tracker(self):
        self.assertEqual(self.tracking.stop(), OK)
        self.start_tracker()

    def during_work(self, upgrade, host):
        """Calls `upgrade` while the host and its neighbours have half of a new file, and a release is being published.

        A command ends when its agent stops, so the host's own fetch is detached. The versions take turns as seeder and publisher.
        """
        source, place = self.random_file(f"data{self.release}", 2 * MIB), self.hosts.index(host)
        neighbours = self.hosts[place - 1], self.hosts[(place + 1) % HOSTS]
        with self.by((OLD, NEW)[self.release % 2]):
            relay, link = self.serve_link(source, hold_at=MIB)

        def fetch(host, *flags):
            with self.by(self.version_of[host]):
                return host.start("fetch", link, "--stall-timeout", 2 * DEADLINE, *flags)

        self.assertEqual(fetch(host, "--store-only", "--detach").wait(), OK)
        fetches = {each: fetch(each, "-o", each.folder / source.name) for each in neighbours}
        wanted = samples(source)
        wait_until(lambda: relay.is_holding() and all(each.bytes_on_disk(wanted) for each in (host, *neighbours)), "all have begun",
                   *fetches.values())
        with self.by((NEW, OLD)[self.release % 2]):
            publish = self.start_release("--wait")
        publish.first_line()

        upgrade()
        self.assertEqual([each.process.poll() for each in fetches.values()], [None, None], "the transfers outlast the upgrade")
        relay.release()

        wait_until(lambda: host.listed()[source.name]["state"] == "complete", "the detached fetch has finished", host.agent)
        fetches[host] = fetch(host, "-o", host.folder / source.name)
        for each, process in fetches.items():
            self.assert_fetched(process, source, each.folder / source.name)
        self.assertEqual(publish.wait(), OK, publish.error_text())
        self.assert_all_have_the_release()
        self.wait_versions()
        self.assertEqual(self.seeder.stop(), OK)

    def assert_replicas_are_whole(self):
        wait_until(lambda: all(row["state"] == "ok" and row["complete"] >= COPIES for row in self.rows("replicas")), "no copy is missing")
        holders = [host for host in self.hosts if host.listed().get("replicated", {}).get("replica")]
        self.assertGreaterEqual(len(holders), COPIES)
        for host in holders:
            result = host.run("verify", "replicated", "--json").json_lines()[-1]
            self.assertEqual((result["matches"], result["repaired"]), (True, False))

        self.host.run("fetch", self.replica_link, "-o", self.got, *self.network_flags)
        self.assert_files(self.replicated, self.got)

    def test_no_transfer_release_or_replica_fails(self):
        for number, host in enumerate(self.hosts):
            if number == HOSTS // 2:  # so that each version of the tracker serves a mixed cluster
                self.during_work(self.upgrade_tracker, host)
            self.during_work(lambda: self.upgrade_host(host), host)

        self.assert_replicas_are_whole()
        self.assertEqual([process.stop() for process in (*self.followers.values(), *(host.agent for host in self.hosts))], [OK] * 2 * HOSTS)
        self.assert_no_violation(*self.processes)
        for process in self.processes:
            self.assertNotRegex(process.error_text(), " error: |failed on [1-9]")


if __name__ == "__main__":
    unittest.main()
