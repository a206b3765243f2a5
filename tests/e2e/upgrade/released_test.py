"""This version beside the last release, in every role."""

import contextlib
import functools
import itertools
import json
import os
import shutil
import signal
import socket
import time
import unittest

from tests.e2e.clusters.store_test import Redis
from tests.kit.harness import BINARY, OK, Proxy
from tests.kit.hosts import IN_FLIGHT, MIB, Host, Hosts, needs_fuse, samples, wait_release
from tests.kit.ports import free_port, reserved_address
from tests.kit.released_binaries import NoBinary, released_binary
from tests.kit.releases import LAST_RELEASE, is_since
from tests.kit.waiting import DEADLINE, Poll, wait_until

OLD, NEW = "released", "new"


def for_each(cases):
    """Runs a test with each of these, as a subtest of its own."""
    def of(test):
        @functools.wraps(test)
        def run(self):
            for case in cases():
                with self.subTest(case=[str(part) for part in case]):
                    test(self, *case)
                self.doCleanups()
                self.setUp()
        return run
    return of


both_ways = for_each(lambda: ((OLD, NEW), (NEW, OLD)))


def free_gossip_port():
    with contextlib.closing(socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Versions(Hosts):
    """Starts processes of either version: of that which by() names."""

    commit = None  # of the released binary that a subclass needs

    @classmethod
    def setUpClass(cls):
        cls.binaries = {NEW: BINARY}
        if not cls.commit:
            return
        try:
            cls.binaries[OLD] = str(released_binary(cls.commit))
        except NoBinary as why:
            raise unittest.SkipTest(str(why))

    def setUp(self):
        super().setUp()
        self.host = Host(self, "host")
        self.got, self.at = self.folder / "got", self.folder / "mounted"

    @contextlib.contextmanager
    def by(self, version):
        before, self.binary = self.binary, self.binaries[version]
        try:
            yield
        finally:
            self.binary = before

    def start(self, *arguments, env=None, binary=None, **options):
        if env and "P2P_STALL_TIMEOUT" in env and (binary or self.binary) == self.binaries.get(OLD) and not is_since(self.commit, "7a118de"):
            env = dict(env)
            env["P2P_PATIENCE"] = env.pop("P2P_STALL_TIMEOUT")  # up to 0.8.0, the shared variable has only this name
        return super().start(*arguments, env=env, binary=binary, **options)

    def agent(self, *arguments):
        """An agent on the store and socket of the test, once it answers."""
        process = self.start("agent", "--store", "store", "--socket", "agent.sock", "--listen", "127.0.0.1:0", *arguments)
        process.wait_line(process.err, lambda line: "an agent with" in line)
        return process

    def asked(self, command, *arguments):
        """What a command says that the agent carries out."""
        process = self.run_p2p(command, *arguments, "--agent", "agent.sock")
        self.assertEqual(process.wait(), OK, process.error_text())
        return process.out[:-1]

    def stored(self):
        """What the agent has, by name."""
        return {one["name"]: one for one in map(json.loads, self.asked("list", "--json"))}

    def wait_stored(self, is_right):
        poll = Poll()
        while not is_right(stored := self.stored()):
            self.assertTrue(poll.pause(), stored)
        return stored

    def assert_no_violation(self, *processes):
        for process in processes:
            self.assertNotRegex(process.error_text(), "violation|bad message|malformed|another version|same version|incompatible protocol")


class WithLastRelease(Versions):
    commit = LAST_RELEASE


class Peers(WithLastRelease):
    @for_each(lambda: (case for case in itertools.product((OLD, NEW), repeat=3) if len(set(case)) > 1))
    def test_a_seeder_a_tracker_and_a_fetcher_of_any_version_work_together(self, seeding, tracking, fetching):
        source = self.random_file("source.bin", 300_000)
        with self.by(tracking):
            tracker, address = self.tracker("--verbose")
        with self.by(seeding):
            seeder, link = self.seed(source, "--tracker", address, "--verbose")
        head, secret = link.split("#")
        with self.by(fetching):
            fetcher = self.fetch(head.split("/s=")[0] + "#" + secret, self.folder / "got", "--verbose")
            self.assert_fetched(fetcher, source, self.folder / "got")
        seeder.stop()
        tracker.stop()
        self.assert_no_violation(seeder, tracker, fetcher)

    def test_a_part_is_fetched_from_the_released_version_and_given_to_it(self):
        for name in ("a", "b", "c"):
            self.random_file(f"tree/{name}", 400_000)
        with self.by(OLD):
            seeder, link = self.seed(self.folder / "tree")
        parts = [self.fetch(link, self.folder / name, "--only", name, "--linger", "60s") for name in ("a", "b")]
        for part, name in zip(parts, ("a", "b")):
            part.wait_line(part.out, lambda line: '"done"' in line)
            self.assertEqual([path.name for path in (self.folder / name).iterdir()], [name])
            self.assertEqual((self.folder / name / name).read_bytes(), (self.folder / "tree" / name).read_bytes())
        with self.by(OLD):
            self.assert_fetched(self.fetch(link, self.folder / "whole"), self.folder / "tree", self.folder / "whole")
        self.assert_no_violation(seeder, *parts)

    @both_ways
    def test_fetchers_of_both_versions_share_what_they_have(self, seeding, _):
        source = self.random_file("source.bin", 6 * MIB)
        with self.by(seeding):
            seeder, link = self.seed_behind(Proxy(bytes_per_second=6 * MIB), source, "--verbose")
        fetchers = []
        for i, binary in enumerate((OLD, NEW, OLD, NEW)):
            with self.by(binary):
                fetchers.append(self.fetch(link, self.folder / f"got{i}", "--verbose"))
        for i, fetcher in enumerate(fetchers):
            self.assert_fetched(fetcher, source, self.folder / f"got{i}")
        seeder.stop()
        self.assert_no_violation(seeder, *fetchers)

    @both_ways
    def test_identical_files_and_zeros_arrive_in_a_swarm_of_both_versions(self, seeding, _):
        data = os.urandom(300_000) + bytes(50_000)
        for name in "abcdef":
            self.random_file(f"tree/{name}", 0).write_bytes(data)
        with self.by(seeding):
            seeder, link = self.seed(self.folder / "tree", "--verbose")
        fetchers = []
        for i, binary in enumerate((NEW, OLD, NEW)):
            with self.by(binary):
                fetchers.append(self.fetch(link, self.folder / f"got{i}", "--verbose"))
        for i, fetcher in enumerate(fetchers):
            self.assert_fetched(fetcher, self.folder / "tree", self.folder / f"got{i}")
        seeder.stop()
        self.assert_no_violation(seeder, *fetchers)

    @both_ways
    def test_what_an_older_version_of_the_content_shares_is_not_fetched(self, seeding, fetching):
        older = self.random_file("older.bin", 4 * MIB)
        data = older.read_bytes()
        source = self.folder / "source.bin"
        source.write_bytes(data[:MIB] + b"changed" + data[MIB:])
        with self.by(seeding):
            _, link = self.seed(source)
        with self.by(fetching):
            fetcher = self.fetch(link, self.folder / "got", "--from", older)
        self.assert_fetched(fetcher, source, self.folder / "got")
        self.assertGreater(fetcher.json_lines()[-1]["bytes_older"], 3 * MIB)

    @both_ways
    def test_members_of_both_versions_are_one_cluster(self, first, second):
        key = self.folder / "cluster.key"
        with self.by(first):
            self.assertEqual(self.run_p2p("keygen", "-o", key).wait(), OK)
        places = []
        for binary in (first, second, first, second):
            place = f"127.0.0.1:{free_gossip_port()}"
            with self.by(binary):
                node = self.start("node", "--gossip", place, "--listen", "127.0.0.1:0", "--cluster-key", key,
                                  *(("--join", places[0]) if places else ()),
                                  env={"XDG_STATE_HOME": str(self.folder / f"host{len(places)}")})
                self.assertEqual(node.first_line(), place)
            places.append(place)
        for binary, place in zip((first, second), places):
            with self.by(binary):
                self.wait_alive(places, place, key)
        source = self.random_file("source.bin", 300_000)
        with self.by(first):
            _, link = self.seed(source, "--join", places[1], "--cluster-key", key)
        with self.by(second):
            fetcher = self.fetch(link, self.folder / "got", "--join", places[0], "--cluster-key", key)
        self.assert_fetched(fetcher, source, self.folder / "got")

    def wait_alive(self, places, at, key):
        deadline = time.monotonic() + DEADLINE
        while True:
            listing = self.run_p2p("members", "--json", "--join", at, "--cluster-key", key)
            self.assertEqual(listing.wait(), OK, listing.error_text())
            alive = {member["address"] for member in listing.json_lines() if member["status"] == "alive"}
            if alive == set(places):
                return
            self.assertLess(time.monotonic(), deadline, alive)

    @both_ways
    def test_an_agent_is_asked_by_commands_of_the_other_version(self, serving, asking):
        source = self.random_file("source.bin", 300_000)
        with self.by(serving):
            agent = self.agent()
        with self.by(asking):
            link, = self.asked("seed", source)
            _, other = self.seed(self.random_file("other.bin", 200_000), "--no-agent")
            self.asked("fetch", other, "--store-only", "--pin")
            self.asked("fetch", other, "-o", "got")
            self.assert_same(self.folder / "other.bin", self.folder / "got")
            self.assertTrue(self.stored()["other.bin"]["pinned"])
            identity = self.stored()["other.bin"]["id"]
            self.asked("unpin", identity)
            self.assertFalse(self.stored()["other.bin"]["pinned"])
            self.assertEqual(self.asked("link", self.stored()["source.bin"]["id"]), [link])
            self.assertIn("2", " ".join(self.asked("status")))
            self.asked("rm", identity)
            self.asked("gc")
            self.assertEqual(set(self.stored()), {"source.bin"})
        agent.stop()

    @both_ways
    def test_trackers_of_both_versions_share_one_store(self, writing, reading):
        source = self.random_file("source.bin", 300_000)
        server = Redis(self.folder, free_port())
        self.addCleanup(lambda: (server.process.kill(), server.wait(), server.process.stdout.close(),
                                 server.process.stderr.close()))
        addresses = []
        for binary in (writing, reading):
            with self.by(binary):
                tracker, address = self.tracker("--store", f"redis://127.0.0.1:{server.port}/0")
                tracker.wait_line(tracker.err, lambda line: "sharing peers through" in line)
                addresses.append(address)
        _, link = self.seed(source, "--tracker", addresses[0])
        head, secret = link.split("#")
        fetcher = self.fetch(f"{head.split('/t=')[0]}/t={addresses[1]}#{secret}", self.folder / "got")
        self.assert_fetched(fetcher, source, self.folder / "got")

    @both_ways
    def test_a_store_goes_from_one_version_to_the_other_and_back(self, first, second):
        for name in ("kept", "other", "lies"):
            self.random_file(name, 300_000)
        big = self.random_file("big", 3 * MIB)
        time.sleep(2.1)  # younger files are hashed again
        slow = Proxy(bytes_per_second=MIB // 2)
        with self.by(first):
            agent = self.agent()
            for name, pin in (("kept", ("--pin",)), ("other", ())):
                _, link = self.seed(self.folder / name, "--no-agent")
                self.asked("fetch", link, "--store-only", *pin)
            self.asked("seed", self.folder / "lies")
            _, link = self.seed_behind(slow, big, "--no-agent")
            self.asked("fetch", link, "--store-only", "--detach")
            self.wait_stored(lambda stored: stored.get("big", {}).get("bytes_verified", 0) > 0)
            agent.stop()
        for binary in (second, first):
            with self.by(binary):
                agent = self.agent()
                stored = self.wait_stored(lambda stored: stored.get("big", {}).get("bytes_verified", 0) > 0 and all(
                    stored.get(name, {}).get("state") == "complete" for name in ("kept", "other", "lies")))
                self.assertEqual({name: one["pinned"] for name, one in stored.items()},
                                 {"kept": True, "other": False, "lies": False, "big": False})
                # What was sealed by one is not hashed by the other.
                self.assertNotRegex(agent.error_text(), "checking|verifying")
                if binary == first:
                    self.asked("fetch", link, "-o", "got")
                    self.assert_same(big, self.folder / "got")
                agent.stop()

    @both_ways
    def test_a_fetch_that_one_version_began_is_finished_by_the_other(self, first, second):
        source = self.random_file("source.bin", 12 * MIB)
        _, link = self.seed_behind(Proxy(bytes_per_second=4 * MIB), source, "--chunk-size", "64KiB")
        with self.by(first):
            killed = self.fetch(link, self.folder / "got")
            killed.wait_line(killed.out, lambda line: json.loads(line)["bytes_verified"] > 6 * MIB)
            killed.stop(signal.SIGKILL)
        with self.by(second):
            again = self.fetch(link, self.folder / "got")
            self.assert_fetched(again, source, self.folder / "got")
        self.assertGreater(again.json_lines()[-1]["bytes_reused"], 6 * MIB)

    @both_ways
    def test_a_content_keeps_its_link_and_its_hashes(self, first, second):
        source = self.random_file("source.bin", 2 * MIB)
        time.sleep(2.1)  # younger files are hashed again
        with self.by(first):
            seeder, link = self.seed(source)
            seeder.stop()
        with self.by(second):
            seeder, again = self.seed(source)
            self.assertEqual(link, again)
            seeder.wait_line(seeder.err, lambda line: "hashed 0 B of" in line or "nothing has changed" in line)

    @both_ways
    def test_a_member_keeps_its_identity(self, first, second):
        place = f"127.0.0.1:{free_gossip_port()}"
        identities = []
        for binary in (first, second):
            with self.by(binary):
                node = self.start("node", "--gossip", place)
                node.first_line()
                identities += [member["id"] for member in
                               self.run_p2p("members", "--json", "--join", place).json_lines()]
                node.stop()
        self.assertEqual(len(identities), 2)
        self.assertEqual(*identities)

    @both_ways
    def test_a_url_is_shared_between_versions(self, holding, fetching):
        self.start_cluster()
        source = self.random_file("source.bin", MIB)
        origin = self.serve_url(source)
        with self.by(holding):
            Host(self, "holder").start_agent(*self.network_flags).run("fetch", origin.url, "--sha256", origin.sha256, "--store-only")
        with self.by(fetching):
            self.host.run("fetch", origin.url, "--sha256", origin.sha256, "-o", self.got, *self.network_flags)
        self.assert_files(source, self.got)
        self.assert_copies(origin, source)

    @both_ways
    def test_a_url_without_a_digest_is_shared_between_versions_under_a_key(self, holding, fetching):
        self.start_cluster(key=True)
        source = self.random_file("source.bin", MIB)
        origin = self.serve_url(source)
        with self.by(holding):
            Host(self, "holder").start_agent(*self.network_flags).run("fetch", origin.url, "--store-only")
        with self.by(fetching):
            self.host.run("fetch", origin.url, "-o", self.got, *self.network_flags)
        self.assert_files(source, self.got)
        self.assert_copies(origin, source)

    @both_ways
    def test_a_part_is_extended_by_the_other_version(self, first, second):
        source = self.random_folder("source/data", MIB)
        relay, link = self.serve_link(source)
        for version, name in ((first, "a.bin"), (second, "b.bin")):
            with self.by(version):
                self.host.run("fetch", link, "--only", name, "-o", self.got)
        self.assert_files(source, self.got, ["a.bin", "b.bin"])
        self.assert_copies(relay, source, least=2 / 3, most=0.75)


class Agents(WithLastRelease):
    """Commands and stores of one version with the agent of the other."""

    def beside_agent(self, version):
        self.source = self.random_folder("source/data", MIB)
        self.relay, self.link = self.serve_link(self.source)
        with self.by(version):
            self.host.start_agent()

    @both_ways
    def test_a_part_is_fetched_and_then_pinned_whole(self, agent, command):
        self.beside_agent(agent)
        with self.by(command):
            self.host.run("fetch", self.link, "--only", "b.bin", "-o", self.got)
            self.assert_files(self.source, self.got, ["b.bin"])
            self.assert_copies(self.relay, self.source, least=1 / 3, most=0.4)

            self.host.run("fetch", self.link, "--store-only")
            self.host.run("pin", "data")
            entry = self.host.listed()["data"]
        self.assertEqual((entry["state"], entry["owners"]), ("complete", ["operator"]))

    @both_ways
    def test_a_part_is_copied_from_an_agent_that_has_the_whole(self, agent, command):
        self.beside_agent(agent)
        with self.by(command):
            self.host.run("fetch", self.link, "--store-only")
            self.stop_seeder()
            for number, source in enumerate((self.link, self.host.listed()["data"]["id"][:12])):
                self.host.run("fetch", source, "--only", "b.bin", "-o", f"got{number}")
                self.assert_files(self.source, self.folder / f"got{number}", ["b.bin"])

    @both_ways
    def test_an_older_version_is_reused(self, agent, command):
        self.beside_agent(agent)
        with self.by(command):
            self.host.run("fetch", self.link, "--from", self.older_version(self.source), "-o", self.got)
        self.assert_files(self.source, self.got)
        self.assert_copies(self.relay, self.source, least=0.5, most=0.56)

    @both_ways
    def test_an_updated_copy_is_served_and_its_pin_outlasts_it(self, agent, command):
        self.beside_agent(agent)
        copy = self.older_version(self.source)
        with self.by(command):
            self.host.run("fetch", self.link, "-o", copy, "--update", "--delete")
            self.assert_files(self.source, copy)
            self.assert_copies(self.relay, self.source, least=0.5, most=0.56)
            self.stop_seeder()

            self.host.run("pin", "data")
            shutil.rmtree(copy)
            self.host.run("fetch", self.link, "-o", self.got)
        self.assert_files(self.source, self.got)

    @both_ways
    def test_commands_of_both_versions_fetch_to_one_target(self, first, second):
        source = self.random_folder("source/data", MIB)
        relay, link = self.serve_link(source, hold_at=MIB)
        with self.by(first):
            fetches = [self.host.start_agent().start("fetch", link, "-o", self.got)]
        wait_until(relay.is_holding, "the first fetch has begun", *fetches)
        with self.by(second):
            fetches.append(later := self.host.start("fetch", link, "-o", self.got))
        later.wait_line(later.err, lambda line: "waiting" in line)

        relay.release()
        for fetch in fetches:
            self.assert_fetched(fetch, source, self.got)
        self.assert_copies(relay, source)

    @both_ways
    def test_stdout_works(self, agent, command):
        self.beside_agent(agent)
        file = self.source / "b.bin"
        for source in ((self.link, "--only", "b.bin"), (self.serve_link(file)[1],), (self.serve_url(file).url,)):
            with open(self.got, "wb") as out, self.by(command):
                self.host.run("fetch", *source, "-o", "-", stdout=out)
            self.assert_files(file, self.got)

    @both_ways
    def test_inspect_and_verify_fetch_no_data(self, agent, command):
        self.beside_agent(agent)
        with self.by(command):
            self.assertEqual(self.host.run("inspect", self.link, "--json").json_lines()[0]["name"], "data")
            self.host.run("verify", self.link, self.source)
            self.assertEqual(self.host.listed(), {})
        self.assert_copies(self.relay, self.source, least=0, most=0.01)

    @needs_fuse
    @both_ways
    def test_a_mount_works(self, agent, command):
        self.beside_agent(agent)
        for flags in (("--on-demand",), ()):
            with self.by(command):
                mount = self.host.mount(self.link, self.at, *flags)
            self.assert_files(self.source, self.at)
            self.assertEqual(mount.stop(), OK)

    def test_a_follower_works_beside_an_old_agent(self):
        self.start_cluster()
        self.beside_agent(OLD)
        wait_release(self.host.follow(self.serve_name(self.source)[1], self.got), 1)
        self.assert_files(self.source, self.got / "current")
        self.assertEqual(self.host.listed()["data"]["state"], "complete")

    def downgrade(self, ending):
        """Replaces the new agent, whose store has some of `source`, by the old one."""
        self.assertTrue(0 < self.host.bytes_on_disk(samples(self.source)) < 5 * MIB)
        self.host.agent.stop(ending)
        self.relay.close()
        with self.by(OLD):
            self.host.restart_agent()
            wait_until(lambda: "checking" not in self.states(), "the old agent has read its store")
            self.assertNotIn("complete", self.states())

    def states(self):
        return {entry["state"] for entry in self.host.listed().values()}

    def check_partial_entry(self, fill, ending):
        self.start_cluster()
        self.source = self.random_folder("source/data", 2 * MIB)
        self.relay, link = self.serve_link(self.source)
        self.host.start_agent()
        fill(link)
        self.stop_seeder()
        self.downgrade(ending)
        relay, link = self.serve_link(self.source)
        with self.by(OLD):
            self.host.run("fetch", link, "-o", self.got)
        self.assert_files(self.source, self.got)
        self.assert_copies(relay, self.source, least=1 / 6)
        # After another upgrade, leftovers of the partial entry do not hide that it is complete.
        self.stop_seeder()
        self.host.agent.stop(ending)
        self.host.restart_agent().run("fetch", link, "-o", "again")
        self.assert_files(self.source, self.folder / "again")

    def test_an_old_agent_does_not_take_a_part_for_the_whole(self):
        self.check_partial_entry(lambda link: self.host.run("fetch", link, "--store-only", "--pin", "--only", "b.bin"), signal.SIGTERM)

    @needs_fuse
    def test_an_old_agent_does_not_take_what_a_mount_read_for_the_whole(self):
        def fill(link):
            mount = self.host.mount(link, self.at, "--on-demand")
            self.assert_files(self.source / "deep/c.bin", self.at / "deep/c.bin")
            mount.stop()

        self.check_partial_entry(fill, signal.SIGKILL)

    def test_an_old_agent_does_not_take_an_unfinished_url_for_the_whole(self):
        self.source = self.random_file("source/data.bin", 4 * MIB)
        self.relay = self.serve_url(self.source, hold_at=2 * MIB)
        fetch = self.host.start_agent().start("fetch", self.relay.url, "--sha256", self.relay.sha256, "--store-only")
        wait_until(lambda: self.host.bytes_on_disk(samples(self.source)) >= 2 * MIB - IN_FLIGHT, "half is stored", fetch)
        self.downgrade(signal.SIGTERM)
        with self.by(OLD):
            self.host.run("fetch", self.serve_url(self.source).url, "--sha256", self.relay.sha256, "-o", self.got)
        self.assert_files(self.source, self.got)

    @both_ways
    def test_a_url_is_fetched_and_kept_by_an_agent_of_the_other_version(self, first, second):
        source = self.random_file("source.bin", MIB)
        origin = self.serve_url(source)
        self.host.env["P2P_TRUST_PEERS"] = "true"  # without a key or a digest, the agent would not keep the file
        for serving, asking in ((first, second), (second, first)):
            with self.by(serving):
                self.host.start_agent()
            with self.by(asking):
                self.host.run("fetch", origin.url, "-o", asking)
            self.assert_files(source, self.folder / asking)
            self.host.agent.stop()
        self.assert_copies(origin, source)

    def test_an_old_command_does_not_take_a_new_agents_part_for_the_whole(self):
        source = self.random_folder("source/data", MIB)
        _, link = self.serve_link(source)
        self.host.start_agent().run("fetch", link, "--only", "a.bin", "-o", "first")
        with self.by(OLD):
            self.host.run("fetch", link, "--only", "b.bin", "-o", "second")
            self.host.run("fetch", link, "-o", self.got)
        self.assert_files(source, self.folder / "second", ["b.bin"])
        self.assert_files(source, self.got)

    @both_ways
    def test_an_unfinished_url_is_resumed_by_an_agent_of_the_other_version(self, first, second):
        source = self.random_file("source.bin", 10 * MIB)
        origin = self.serve_url(source, hold_at=9 * MIB)
        command = ("fetch", origin.url, "--sha256", origin.sha256, "-o", self.got)
        with self.by(first):
            fetcher = self.host.start_agent().start(*command)
        wait_until(lambda: self.host.bytes_on_disk(samples(source)) >= 8 * MIB, "most of the file is stored", fetcher)
        self.host.agent.stop()
        self.assertNotEqual(fetcher.stop(), OK)
        origin.reset()
        with self.by(second):
            self.host.restart_agent().run(*command)
        self.assert_files(source, self.got)
        self.assert_copies(origin, source, most=1.25)

    @both_ways
    def test_an_archive_and_its_grant_outlive_a_change_of_version(self, first, second):
        self.start_cluster(key=True)
        source, grants = self.random_folder("source/data", MIB), reserved_address()
        os.utime(source / "a.bin", (1000, 1000))
        with self.by(first):
            seeder, link = self.seed(source, "--archive", "--no-agent", *self.network_flags)
            self.host.start_agent(*self.network_flags, "--grants", grants).run("fetch", link, "--store-only")
            grant = self.host.run("grant", "data").first_line()
        seeder.stop()
        self.host.agent.stop()
        with self.by(second):
            self.host.restart_agent()
        pod = Host(self, "pod")
        del pod.env["P2P_NO_AGENT"]
        with self.by(first):
            pod.run("fetch", grant, "--agent", f"tcp://{grants}", "-o", self.got)
        self.assert_files(source, self.got)
        self.assertEqual((self.got / "a.bin").stat().st_mtime, 1000)


class Names(WithLastRelease):
    def publish(self, version, number):
        with self.by(version):
            return self.serve_name(self.random_folder(f"build-{number}", 100_000))[1]

    def roll_back(self, version):
        with self.by(version):
            self.publisher.run("publish", "app", "--rollback", "--key", "publisher.key", *self.network_flags)

    def follow(self, version, link, host=None):
        host = host or self.host
        with self.by(version):
            return host.follow(link, host.folder / "app", *self.key_flags)

    def assert_current(self, follower, number, build=None, host=None):
        wait_release(follower, number)
        self.assert_files(self.folder / f"build-{build or number}", (host or self.host).folder / "app/current")

    @for_each(lambda: (case for case in itertools.product((OLD, NEW), repeat=3) if len(set(case)) > 1))
    def test_a_publisher_a_tracker_and_a_follower_of_any_version_work_together(self, publishing, tracking, following):
        with self.by(tracking):
            self.start_cluster(key=tracking == publishing)
        link = self.publish(publishing, 1)
        follower = self.follow(following, link)
        self.assert_current(follower, 1)
        self.assertEqual(self.publish(publishing, 2), link)
        self.assert_current(follower, 2)
        with self.by(following):
            self.host.run("fetch", link, "--release", "1", "-o", self.got, *self.key_flags)
        self.assert_files(self.folder / "build-1", self.got)
        self.assert_no_violation(*self.processes)

    @both_ways
    def test_a_publisher_and_a_follower_change_version_and_roll_back(self, first, second):
        self.start_cluster()
        links = set()
        for number, version in enumerate((first, second), start=1):
            links.add(self.publish(version, number))
            self.assertEqual(len(links), 1)
            follower = self.follow(version, *links)
            self.assert_current(follower, number)
            self.assertEqual(follower.stop(), OK)
            self.stop_seeder()
        self.roll_back(first)
        self.assert_current(self.follow(first, *links), 3, build=1)

    @both_ways
    def test_a_follower_gets_a_release_from_one_of_the_other_version(self, first, second):
        self.start_cluster()
        link = self.publish(first, 1)
        self.assert_current(self.follow(first, link), 1)
        self.stop_seeder()
        late = Host(self, "late")
        self.assert_current(self.follow(second, link, late), 1, host=late)

    @both_ways
    def test_a_canary_of_one_version_releases_a_follower_of_the_other(self, first, second):
        self.start_cluster()
        link = self.publish(first, 1)
        canary = Host(self, "canary")
        canary.env["P2P_ZONE"] = "rack-7"
        followers = {canary: self.follow(second, link, canary), self.host: self.follow(first, link)}
        for host, follower in followers.items():
            self.assert_current(follower, 1, host=host)
        self.publisher.env.update(P2P_PUBLISH_CANARY="rack-7", P2P_PUBLISH_BAKE_TIME="1")
        self.publish(first, 2)
        for host, follower in followers.items():
            self.assert_current(follower, 2, host=host)

    def test_an_old_follower_uses_a_new_agent(self):
        self.start_cluster()
        self.host.start_agent(*self.network_flags)
        self.assert_current(self.follow(OLD, self.publish(NEW, 1)), 1)
        self.assertEqual([(entry["state"], entry["pinned"]) for entry in self.host.listed().values()], [("complete", True)])

    @both_ways
    def test_a_publisher_seeds_through_an_agent_of_the_other_version(self, serving, publishing):
        self.start_cluster()
        source = self.random_folder("build-1", 100_000)
        with self.by(serving):
            self.publisher.start_agent(*self.network_flags)
        with self.by(publishing):
            self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
            link = self.publisher.run("publish", "app", source, "--key", "publisher.key", *self.tracker_flags).first_line()
        self.assert_current(self.follow(NEW, link), 1)


if __name__ == "__main__":
    unittest.main()
