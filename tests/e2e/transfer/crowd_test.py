"""More hosts than a seeder has slots or connections for: they wait their turn, and the operator sees that."""

import collections
import itertools
import json
import re
import resource
import signal
import unittest

from tests.e2e.upgrade.released_test import NEW, OLD, Versions, WithLastRelease
from tests.kit.harness import UNREACHABLE, port_of
from tests.kit.hosts import CHUNK, MIB, Host
from tests.kit.ports import free_port
from tests.kit.waiting import DEADLINE, wait_until

CROWD = 25
SLOTS = 18  # Tuning::max_neighbours
# Below kSettled, after which a waiting host may get a slot, and well above a loaded machine's time for 25 handshakes.
STALL_TIMEOUT = 9
# The seeder sends one copy a second, so the closed hosts in its slots need two stall timeouts.
SIZE, RATE = MIB, "1MiB/s"
LARGE_CHUNK = SIZE // 4  # a seeder gains a slot with each chunk that it has sent
# One copy takes 16 s. Hosts that can reach each other need no more than that.
SLOW_RATE = "64KiB/s"
LONGEST_SILENCE = 90  # after which a host drops a connected peer; only then does its stall timeout run
# A loaded machine may write a line this many seconds after it has read the clock.
WAIT_LOG_INTERVAL, LOG_DELAY = 10, 2

TURN = "waiting for its turn"
WAIT = re.compile(f"{TURN}|looking for peers|no peer has the missing data|no data is arriving|fetching the manifest")
REFUSAL = re.compile("no free slot|no place free")  # the second is the wording of early releases

Fetch = collections.namedtuple("Fetch", "process target")


def closed_address():
    """A listener that no peer finds. Its host dials from 127.0.0.1, so peers try this port there, and are refused."""
    return f"127.0.0.2:{free_port()}"


def events(process, kind):
    return [event for event in process.json_lines() if event["event"] == kind]


def seconds_of_day(log_line):
    hours, minutes, seconds = log_line.split()[1].split(":")
    return int(hours) * 3600 + int(minutes) * 60 + float(seconds)


class Crowd(Versions):
    def setUp(self):
        super().setUp()
        self.source = self.random_file("source.bin", SIZE)
        self.fetches = []

    def start_seeder(self, rate, *flags, chunk_size=CHUNK, **options):
        self.seeder = self.publisher.start("seed", self.source, "--up-limit", rate, "--chunk-size", chunk_size, *self.network_flags,
                                           *flags, **options)
        line = self.seeder.first_line()
        self.link = json.loads(line)["link"] if "--json" in flags else line
        self.seeder_address = f"127.0.0.1:{port_of(self.link)}"

    def new_hosts(self, count):
        return [Host(self, f"host{len(self.fetches) + number}") for number in range(count)]

    def start_fetch(self, host, *flags):
        target = host.folder / "copy.bin"
        self.fetches.append(Fetch(host.start("fetch", self.link, "-o", target, *flags), target))
        return self.fetches[-1].process

    def start_closed_crowd(self):
        for host in self.new_hosts(CROWD):
            self.start_fetch(host, "--listen", closed_address(), "--stall-timeout", STALL_TIMEOUT)

    def waiting_logs(self):
        return [log for fetch in self.fetches if TURN in (log := fetch.process.error_text())]

    def assert_all_fetched(self):
        for process, target in self.fetches:
            self.assert_fetched(process, self.source, target)

    def assert_waited_in_turn(self):
        self.assertGreaterEqual(len(self.waiting_logs()), CROWD - SLOTS)
        for process, _ in self.fetches:
            log = process.error_text()
            self.assertNotRegex(log, r"seeder \S+ is unreachable")
            # Before its first refusal, a host may truly report that the closed hosts are unreachable.
            self.assertNotRegex(log.partition(TURN)[2], "unreachable|no peer has the missing data")

            times = [seconds_of_day(line) for line in log.splitlines() if WAIT.search(line)]
            for earlier, later in zip(times, times[1:]):
                self.assertGreater((later - earlier) % (24 * 3600), WAIT_LOG_INTERVAL - LOG_DELAY, log)

    def assert_all_counted(self):
        count = len(self.fetches)
        wait_until(lambda: any(event["done"] >= count for event in events(self.seeder, "progress")),
                   f"the seeder counts {count} finished hosts", self.seeder)
        self.seeder.stop()

        last = events(self.seeder, "progress")[-1]
        self.assertEqual((last["done"], last["downloading"], last["fetchers"]), (count, 0, []))
        self.assertEqual((len(events(self.seeder, "fetched")), events(self.seeder, "left")), (count, []))


class Closed(Crowd):
    def test_hosts_beyond_the_seeders_slots_wait_their_turn(self):
        self.start_seeder(RATE, "--json", chunk_size=LARGE_CHUNK)
        self.start_closed_crowd()

        self.assert_all_fetched()
        self.assert_waited_in_turn()
        self.assert_all_counted()


class ClosedAgents(Crowd):
    def test_agents_of_a_cluster_wait_their_turn(self):
        self.start_cluster(key=True)
        hosts = [host.start_agent(*self.network_flags, listen=closed_address()) for host in self.new_hosts(CROWD)]
        self.start_seeder(RATE, "--json", chunk_size=LARGE_CHUNK)
        for host in hosts:
            self.start_fetch(host, "--stall-timeout", STALL_TIMEOUT)

        self.assert_all_fetched()
        self.assert_waited_in_turn()
        self.assert_all_counted()


class LostSeeder(Crowd):
    def assert_crowd_gives_up_after(self, number):
        self.start_seeder(SLOW_RATE, "--json")  # no host finishes, however late the signal is
        self.start_closed_crowd()
        wait_until(lambda: len(self.waiting_logs()) >= CROWD - SLOTS, "hosts wait for their turn", *(each.process for each in self.fetches))
        self.seeder.process.send_signal(number)

        for process, target in self.fetches:
            process.process.wait(LONGEST_SILENCE + DEADLINE)
            self.assertEqual(process.wait(), UNREACHABLE, process.error_text())
            self.assertFalse(target.exists())

            error = process.error_text().splitlines()[-1]
            self.assertRegex(error, r"^p2p: timed out .*--stall-timeout")
            self.assertEqual(set(re.findall(r"127\.0\.0\.\d+:\d+", error)), {self.seeder_address}, error)
            self.assertLess(len(error), 320, error)


class KilledSeeder(LostSeeder):
    def test_every_fetch_gives_up_and_names_the_seeder(self):
        self.assert_crowd_gives_up_after(signal.SIGKILL)


class FrozenSeeder(LostSeeder):
    """The seeder has reported a long queue, so the hosts in its slots wait for the whole of LONGEST_SILENCE."""

    def test_every_fetch_gives_up_and_names_the_seeder(self):
        self.assert_crowd_gives_up_after(signal.SIGSTOP)


class FewDescriptors(Crowd):
    def test_a_seeder_that_is_the_tracker_serves_more_hosts_than_it_has_connections(self):
        open_files, connections = 128, 40  # by plan_descriptors() and the constructor of Transport
        self.start_seeder(SLOW_RATE, "--json", preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files)))
        for host in self.new_hosts(connections + 10):
            self.start_fetch(host, "--stall-timeout", STALL_TIMEOUT)

        self.assert_all_fetched()
        self.assert_all_counted()


class Rates(Crowd):
    def test_both_sides_count_bytes_before_a_chunk_is_complete(self):
        chunk_size = 4 * MIB
        self.source = self.random_file("large.bin", 2 * chunk_size)
        self.start_seeder("32KiB/s", "--json", chunk_size=chunk_size)  # a chunk takes two minutes
        fetch = self.start_fetch(self.host, "--json")

        def has_grown(process, key):
            return len({event.get(key, 0) for event in events(process, "progress")} - {0}) >= 3

        wait_until(lambda: has_grown(self.seeder, "bytes_sent"), "the seeder's bytes_sent grows", self.seeder, fetch)
        wait_until(lambda: has_grown(fetch, "bytes_in_flight"), "the fetch's bytes_in_flight grows", self.seeder, fetch)

        sent, received = events(self.seeder, "progress"), events(fetch, "progress")
        for counts in ([event["bytes_sent"] for event in sent], [event.get("bytes_in_flight", 0) for event in received]):
            self.assertEqual(counts, sorted(counts))
            self.assertLess(counts[-1], chunk_size)
        self.assertEqual(received[-1]["bytes_verified"], 0)
        for progress in (sent, received):
            self.assertGreater(max(event["bytes_per_second"] for event in progress), 0)


class SeederOfLastRelease(WithLastRelease, Crowd):
    def test_new_hosts_wait_their_turn_at_a_released_seeder(self):
        with self.by(OLD):
            self.start_seeder(RATE, "--verbose", chunk_size=LARGE_CHUNK)
        self.start_closed_crowd()

        self.assert_all_fetched()
        self.assert_waited_in_turn()
        self.seeder.stop()
        self.assert_no_violation(*self.processes)


class BesideLastRelease(WithLastRelease, Crowd):
    def start_mixed(self, count):
        """Returns the fetches of each version."""
        started = {OLD: [], NEW: []}
        for host, version in zip(self.new_hosts(count), itertools.cycle(started)):
            with self.by(version):
                started[version].append(self.start_fetch(host, "--verbose", "--stall-timeout", DEADLINE))
        return started

    def test_released_and_new_hosts_share_a_full_seeder(self):
        self.start_seeder(SLOW_RATE, "--verbose", chunk_size=LARGE_CHUNK)  # it sends for three heartbeat intervals
        self.start_mixed(SLOTS)
        wait_until(lambda: self.seeder.error_text().count("connected to peer") >= SLOTS, "the seeder is full", self.seeder)
        latecomers = self.start_mixed(CROWD - SLOTS)

        self.assert_all_fetched()
        self.seeder.stop()
        self.assert_no_violation(*self.processes)
        for version, fetches in latecomers.items():
            refusals = [line for fetch in fetches for line in fetch.error_text().splitlines() if REFUSAL.search(line)]
            self.assertTrue(any(self.seeder_address in line for line in refusals), f"the seeder has refused no {version} host")


if __name__ == "__main__":
    unittest.main()
