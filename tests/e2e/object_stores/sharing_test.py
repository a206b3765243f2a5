"""An object that an agent of the cluster serves is not read from the bucket again, whichever listing has brought it."""

import os
import signal
import threading
import unittest

from tests.e2e.object_stores.live_objects_test import Live
from tests.e2e.object_stores.sync_test import OBJECT, PREFIX, PROBES
from tests.e2e.upgrade.released_test import OLD, WithLastRelease, free_gossip_port
from tests.kit.harness import OK, USAGE
from tests.kit.hosts import MIB, http_get
from tests.kit.ports import reserved_address
from tests.kit.waiting import wait_until

SHARD = 20_000
FIRST_PAGE_TABLES, MAX_TAPS, MIN_LENT_BYTES = 8, 64, 16 * MIB
MAX_LENDERS, MAX_OFFERED_TOPICS = 64, 256


class Shards(Live):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)

    def put_shards(self, count):
        names = [f"shard-{number}" for number in range(count)]
        for name in names:
            self.put(name, os.urandom(SHARD))
        return names

    def deal(self, hands, reads):
        """Each host fetches its objects, all at once."""
        before, target = self.s3.sent, f"hand-{len(self.processes)}"
        fetches = [host.start("fetch", PREFIX, "-o", host.folder / target, *(f"--only=/{name}" for name in names)) for host, names in hands.items()]
        for fetch, (host, names) in zip(fetches, hands.items()):
            self.assertEqual(fetch.wait(), OK, fetch.error_text())
            self.assert_has(host.folder / target, {name: self.files[name] for name in names})
        self.assertAlmostEqual(self.s3.sent - before, reads, delta=PROBES)


class Selections(Shards):
    def test_shards_come_from_a_pinned_prefix(self):
        names, hosts = self.put_shards(9), [self.host(agent=True) for _ in range(3)]
        self.host(agent=True).run("fetch", PREFIX, "--store-only", "--pin")
        while names:
            self.deal({host: [names.pop()] for host in hosts}, reads=0)

    def test_shards_are_dealt_anew(self):
        names, hosts = self.put_shards(16), [self.host(agent=True) for _ in range(4)]
        self.deal({host: names[4 * number:][:4] for number, host in enumerate(hosts)}, reads=16 * SHARD)
        self.deal({host: names[number::4] for number, host in enumerate(hosts)}, reads=0)

    def test_shards_are_found_by_gossip(self):
        self.tracker_flags = ("--gossip", first := f"127.0.0.1:{free_gossip_port()}")
        self.sync(self.host(agent=True))
        self.tracker_flags = ("--join", first)
        self.deal({self.host(agent=True): ["d/1.bin"]}, reads=0)

    def test_a_frozen_peer_does_not_hide_the_others(self):
        frozen, holder = self.host(agent=True), self.host(agent=True)
        self.deal({frozen: ["d/0.bin"], holder: ["d/1.bin"]}, reads=2 * OBJECT)
        frozen.agent.process.send_signal(signal.SIGSTOP)
        del self.env["P2P_TEST_WAIT_FOR_NOTES"]
        self.deal({self.host(agent=True): ["d/0.bin", "d/1.bin"]}, reads=OBJECT)

    def test_a_forwarded_table_of_a_removed_prefix_does_not_hide_a_holder(self):
        whole, part = self.host(agent=True), self.host(agent=True)
        self.sync(whole)
        self.deal({part: ["d/0.bin"]}, reads=0)
        whole.run("rm", PREFIX)
        self.deal({self.host(agent=True): ["d/0.bin", "d/1.bin"]}, reads=OBJECT)

    def test_a_holder_that_cannot_be_dialled_still_lends(self):
        self.sync(self.host().start_agent(*self.network_flags, "--advertise", reserved_address()))

        def borrows():
            host, before = self.host(), self.s3.sent
            host.run("fetch", PREFIX + "d/1.bin", "-o", host.got, *self.network_flags)
            return self.s3.sent - before < PROBES

        wait_until(borrows, "the holder has dialled in time")


class Keys(Shards):
    def test_a_prefix_comes_from_more_single_keys_than_it_may_tap_at_once(self):
        names, holder = self.put_shards(MAX_TAPS + 2), self.host(agent=True)
        for name in names:
            holder.run("fetch", PREFIX + name, "--store-only")
        self.deal({self.host(agent=True): names}, reads=0)

    def test_a_prefix_comes_from_the_folders_and_keys_below_it_after_a_restart(self):
        for name in ("e/f/kept", "e/f/removed"):
            self.put(name)
        self.drop("README.md")
        holder = self.host(agent=True)
        for name in ("d/", "e/f/kept", "e/f/removed"):
            holder.run("fetch", PREFIX + name, "--store-only")
        holder.agent.stop()
        holder.restart_agent()
        wait_until(lambda: all(row["activity"] == "serving" for row in holder.listed().values()), "all is served", holder.agent)
        holder.run("rm", PREFIX + "e/f/removed")
        self.sync(self.host(agent=True), reads=OBJECT)

    def test_single_keys_come_from_any_of_many_selections(self):
        names, holder, host = self.put_shards(FIRST_PAGE_TABLES + 2), self.host(agent=True), self.host(agent=True)
        for name in names:
            self.deal({holder: [name]}, reads=SHARD)
        for name in names:
            self.assert_reads(host, PREFIX + name, "-o", host.folder / name, reads=0)
            self.assertEqual((host.folder / name).read_bytes(), self.files[name])

    def test_a_single_key_is_lent_while_it_is_downloaded(self):
        first, second = self.host(agent=True), self.host(agent=True)
        arrived, gate = threading.Event(), threading.Event()
        self.addCleanup(gate.set)
        self.before_first_read("d/5.bin", lambda: (arrived.set(), gate.wait()))
        fetches = [first.start("fetch", PREFIX + "d/5.bin", "-o", first.got)]
        wait_until(arrived.is_set, "the first host reads its object", *fetches)
        fetches.append(second.start("fetch", PREFIX, "-o", second.got))
        wait_until(lambda: "d/4.bin" in self.requests, "the second host reads the others", *fetches)
        gate.set()
        self.assertEqual([each.wait() for each in fetches], [OK, OK])
        self.assert_has(second.got, self.files)
        self.assertAlmostEqual(self.s3.sent, self.total(), delta=PROBES)

    def test_single_keys_take_what_an_unfinished_prefix_has(self):
        first, second = self.host(agent=True), self.host(agent=True)
        arrived, gate = threading.Event(), threading.Event()
        self.addCleanup(gate.set)
        self.before_first_read("d/4.bin", lambda: (arrived.set(), gate.wait()))
        fetch = first.start("fetch", PREFIX, "-o", first.got, "--origin-connections", 1)
        wait_until(arrived.is_set, "the first host has four objects", fetch)
        self.assert_reads(second, PREFIX + "d/1.bin", "--store-only", reads=0)
        self.assert_reads(second, PREFIX + "d/5.bin", "--store-only", reads=OBJECT)


class Syncs(Shards):
    def test_staggered_syncs_read_only_the_changes(self):
        hosts = [self.host(agent=True) for _ in range(3)]
        self.sync(hosts[0])
        for number, host in enumerate(2 * hosts):
            self.put(f"new-{number}")
            self.put("index", os.urandom(SHARD))
            self.sync(host, reads=OBJECT + SHARD)

    def test_a_copy_that_has_skipped_the_store_is_served_after_a_change(self):
        holder = self.host().start_agent(*self.network_flags, "--max-size", 3 * OBJECT)
        self.sync(holder)

        def is_announced():
            swarms = [row["swarm"] for row in holder.run("list", "--json").json_lines() if row["state"] == "complete"]
            return swarms and all(http_get(self.tracker_http, f"/api/swarms/{swarm}")[0] == 200 for swarm in swarms)

        for change, reads in ((lambda: self.put("d/2.bin"), OBJECT), (lambda: self.drop("d/3.bin"), 0), (lambda: None, 0)):
            change()
            self.sync(holder, reads=reads)
            # An agent paces its announces, and a sync without a download does not wait for the tracker.
            wait_until(is_announced, "the tracker knows the new version")
            self.sync(self.host(), *self.network_flags, reads=0)

    def test_the_store_gets_a_whole_version_by_default(self):
        self.put("large", os.urandom(MIN_LENT_BYTES))
        self.sync(holder := self.host(agent=True))
        self.put("d/0.bin", os.urandom(SHARD))
        self.sync(holder, reads=SHARD)
        self.assertIn(self.total(), [row["bytes"] for row in holder.run("list", "--json").json_lines()])

    def test_the_store_gets_only_the_changes_of_a_large_prefix_and_serves_the_rest(self):
        self.put("large", os.urandom(MIN_LENT_BYTES))
        self.sync(holder := self.host().start_agent(*self.network_flags, "--store-changes"))
        self.put("d/0.bin", os.urandom(SHARD))
        self.sync(holder, reads=SHARD)
        self.sync(self.host(), *self.network_flags, reads=0)

        self.assert_refused(holder.start("pin", PREFIX), (USAGE, "--store-only --pin"))
        self.assert_reads(holder, PREFIX, "--store-only", "--pin", reads=0)
        rows = holder.run("list", "--json").json_lines()
        self.assertEqual(sorted((row["bytes"], row["pinned"]) for row in rows),
                         [(SHARD, False), (self.total(), True), (self.total() - SHARD + OBJECT, False)])


class Limits(Shards):
    def test_the_newest_of_too_many_prefixes_is_offered(self):
        holder, names = self.host(agent=True), [f"day={number}/" for number in range(MAX_OFFERED_TOPICS + 1)]
        for name in names:
            self.put(name + "part", os.urandom(SHARD))
            holder.run("fetch", PREFIX + name, "--store-only")

        def borrows():
            host, before = self.host(), self.s3.sent
            host.run("fetch", PREFIX + names[-1] + "part", "-o", host.got, *self.network_flags)
            return self.s3.sent - before < PROBES

        wait_until(borrows, "the holder has ranked its prefixes")

    def test_a_version_that_is_spread_over_too_many_entries_is_stored_whole(self):
        self.put("large", os.urandom(MIN_LENT_BYTES))
        holder = self.host().start_agent(*self.network_flags, "--store-changes")
        for night in range(MAX_LENDERS + 2):
            self.put(f"night-{night}", os.urandom(SHARD))
            holder.run("fetch", PREFIX, "-o", holder.got, "--update")
        whole = [row["bytes"] for row in holder.run("list", "--json").json_lines() if row["bytes"] > MIN_LENT_BYTES]
        self.assertEqual((len(whole), max(whole)), (2, self.total()))


class BesideLastRelease(WithLastRelease, Shards):
    def setUp(self):
        super().setUp()
        del self.host  # the attribute of Versions hides the method

    def old_host(self):
        with self.by(OLD):
            return self.host(agent=True)

    def test_several_released_agents_lend(self):
        self.deal({self.old_host(): ["d/0.bin"], self.old_host(): ["d/1.bin"]}, reads=2 * OBJECT)

        def borrows():
            host, before = self.host(), self.s3.sent
            host.run("fetch", PREFIX, "--only", "[01].bin", "-o", host.got, *self.network_flags)
            return self.s3.sent - before < PROBES

        wait_until(borrows, "both have offered their notes")

    def test_a_released_agent_finds_the_prefix_among_many_selections(self):
        names, holder = self.put_shards(FIRST_PAGE_TABLES + 1), self.host(agent=True)
        self.sync(holder)
        for name in names:
            self.deal({holder: [name]}, reads=0)
        self.deal({self.old_host(): ["d/1.bin"]}, reads=0)


if __name__ == "__main__":
    unittest.main()
