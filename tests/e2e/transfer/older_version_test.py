"""A sender encodes an update against the older version that the receiver has too."""

import itertools
import json
import shutil
import socket
import unittest

from tests.e2e.cp.cp_test import Copies
from tests.e2e.folders.changes_test import size_of, splice
from tests.e2e.replicas.replicas_test import Cluster
from tests.e2e.upgrade.released_test import WithLastRelease, both_ways, for_each
from tests.kit.compiled import FAULTS, compiled, spoil
from tests.kit.harness import OK, USAGE
from tests.kit.hosts import MIB, Host, Hosts, files_in, wait_release
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import wait_until
from tests.kit.wire import Relay

KIB = 1024
# Senders use no older version on a link as fast as loopback.
LIMIT = ("--up-limit", "20MB")
# An engine looks for a similar content only from 1 MiB.
FILES = {"bin/app": 800_000, "lib/libx.so": 400_000, "lib/plugin.so": 30_000}
# The least and the most bytes on the wire, as shares of the content's size.
ENCODED, COMPRESSED, ANY = (0.01, 0.15), (0.3, 0.7), (0.01, 1.1)


class Updates(Hosts):
    """`old` and `new` are two builds on the sender's disk. A TCP relay in front of each sender counts its bytes."""

    def setUp(self):
        super().setUp()
        self.old, self.new = self.build("app-1", 1), self.build("app-2", 2)

    def build(self, name, version, files=FILES):
        for path, size in files.items():
            self.write(f"{name}/{path}", compiled(path, size, version))
        return self.folder / name

    def write(self, name, data):
        path = self.random_file(name, 0)
        path.write_bytes(data)
        return path

    def counted(self):
        """Returns a relay, and the address at which the process behind it must listen."""
        port = free_port()
        return self._own(Relay(port), None), f"127.0.0.1:{port}"

    def send(self, host, *command, limit=LIMIT):
        """Starts a command that serves without an agent. Returns its link."""
        host.relay, listen = self.counted()
        host.sender = host.start(*command, "--listen", listen, "--advertise", host.relay.address, *limit, *self.network_flags)
        return host.sender.first_line()

    def start_sending_agent(self, host, *flags, limit=LIMIT):
        host.relay, listen = self.counted()
        return host.start_agent("--advertise", host.relay.address, *limit, *self.network_flags, *flags, listen=listen)

    def receiver(self, name="receiver", agent=False):
        """The host has its own copy of the older version at `host.old`."""
        host = Host(self, name)
        host.old, host.got = host.folder / self.old.name, host.folder / "got"
        (shutil.copytree if self.old.is_dir() else shutil.copy)(self.old, host.old)
        return host.start_agent(*self.network_flags) if agent else host

    def fetched(self, host, link, *flags):
        """Returns the last event."""
        return host.run("fetch", link, "--json", "--linger", "0", *flags, *self.key_flags).json_lines()[-1]

    def assert_share(self, sent, shares):
        share = sent / size_of(self.new)
        self.assertTrue(shares[0] <= share <= shares[1], f"{sent} bytes, or {share:.3f} of the content, were sent; expected {shares}")

    def assert_update(self, host, link, sender, shares=ENCODED, way="--from"):
        """Returns the last event."""
        before, target = sender.relay.sent, host.got if way == "--from" else host.old
        done = self.fetched(host, link, "-o", target, *(("--from", host.old) if way == "--from" else ("--update", "--delete")))
        self.assert_same(self.new, target)
        self.assert_share(sender.relay.sent - before, shares)
        return done


class Seeds(Updates):
    def test_seed_from_serves_each_kind_of_receiver(self):
        for number, (agent, way) in enumerate(itertools.product((False, True), ("--from", "--update"))):
            with self.subTest(agent=agent, way=way):
                link = self.send(self.publisher, "seed", self.new, "--from", self.old)
                done = self.assert_update(self.receiver(f"receiver{number}", agent), link, self.publisher, way=way)
                self.assertAlmostEqual(done["bytes_wire"], self.publisher.relay.sent, delta=16 * KIB)
                self.assertGreaterEqual(done["bytes_fetched"], size_of(self.new))

    def test_an_update_is_only_compressed_unless_both_sides_have_the_older_version(self):
        link = self.send(self.publisher, "seed", self.new)
        self.assert_update(self.receiver(), link, self.publisher, COMPRESSED)

        link = self.send(self.publisher, "seed", self.new, "--from", self.old)
        self.assert_share(self.fetched(Host(self, "fresh"), link, "-o", "fresh/got")["bytes_wire"], COMPRESSED)
        self.assert_same(self.new, self.folder / "fresh/got")

    def test_seed_from_through_an_agent_takes_a_relative_path(self):
        link = self.start_sending_agent(self.publisher).run("seed", self.new, "--from", self.old.name).first_line()
        self.assert_update(self.receiver(), link, self.publisher)

    def test_seed_from_refuses_a_missing_path(self):
        for host in (self.publisher, Host(self, "cached").start_agent()):
            self.assert_refused(host.start("seed", self.new, "--from", "nowhere"), (USAGE, "--from: nowhere does not exist"))

    def test_an_agent_uses_another_seeded_path_and_a_receiver_its_store(self):
        sender, host = self.start_sending_agent(self.publisher), Host(self, "receiver").start_agent()
        for source in (self.old, self.new):
            before = sender.relay.sent
            self.fetched(host, sender.run("seed", source).first_line(), "-o", host.folder / source.name)
        self.assert_same(self.new, host.folder / self.new.name)
        self.assert_share(sender.relay.sent - before, ENCODED)

    def test_an_agent_uses_a_stored_version(self):
        sender = self.start_sending_agent(Host(self, "sender"))
        sender.run("fetch", self.send(self.publisher, "seed", self.old), "--store-only")
        self.assert_update(self.receiver(), sender.run("seed", self.new).first_line(), sender)

    def test_deploy_uses_the_earlier_release(self):
        for host in (Host(self, "plain"), Host(self, "cached").start_agent()):
            for flags in ((self.old,), (self.new, "--from", self.old)):
                host.run("deploy", host.folder / "app", "release", self.send(self.publisher, "seed", *flags), "--linger", "0")
            self.assert_files(self.new, host.folder / "app/current")
            self.assert_share(self.publisher.relay.sent, ENCODED)

    def test_the_final_line_shows_the_wire_bytes_if_they_differ(self):
        link, host = self.send(self.publisher, "seed", self.new, "--from", self.old), self.receiver()
        for flags in (("-o", host.got, "--from", host.old), ("-o", host.old, "--update")):
            self.assertRegex(host.run("fetch", link, *flags).error_text(), r"(?m)^.*(fetched|updated) .*; [\d.]+ KiB on the wire$")

        link = self.send(self.publisher, "seed", self.random_file("noise", MIB))
        self.assertNotIn("on the wire", host.run("fetch", link, "-o", host.folder / "noise").error_text())


class Shapes(Updates):
    def assert_insertion(self, unchanged, shares):
        """Inserts 1 MiB near the start of a single file. So many bytes after the insertion are the same in both versions."""
        at, old, new = 100_000, compiled("image", 8 * MIB, 1), compiled("image", 8 * MIB, 2)
        self.old = self.write("image-1", old)
        self.new = self.write("image-2", new[:at] + compiled("inserted", MIB, 1) + old[at:at + unchanged] + new[at + unchanged:])
        for number, flags in enumerate(((), ("--chunk-size", "4MiB"))):
            with self.subTest(flags=flags):
                link = self.send(self.publisher, "seed", self.new, "--from", self.old, *flags)
                self.assert_update(self.receiver(f"receiver{number}"), link, self.publisher, shares, "--update")

    def test_an_unchanged_run_shows_where_the_older_data_has_moved(self):
        self.assert_insertion(512 * KIB, (0.01, 0.2))

    def test_a_misplaced_prefix_costs_no_more_than_compression(self):
        self.assert_insertion(0, (0.01, 0.45))

    def test_files_are_paired_across_versions_and_hashes_in_their_names(self):
        # The sizes change too, since files of equal size are paired whatever their names.
        for version, release, digest in ((1, "1.2", "3f2a9c"), (2, "1.3", "b81e07")):
            self.write(f"named-{version}/lib/x-{release}/libx.so.{release}", compiled("libx", 500_000 + 999 * version, version))
            self.write(f"named-{version}/web/main.{digest}.js", compiled("main", 400_000 + 999 * version, version))
        self.old, self.new = self.folder / "named-1", self.folder / "named-2"
        link = self.send(self.publisher, "seed", self.new, "--from", self.old)
        for way in ("--from", "--update"):
            with self.subTest(way=way):
                self.assert_update(self.receiver(f"receiver{way}"), link, self.publisher, way=way)


class Fleets(Updates, Cluster):
    def setUp(self):
        super().setUp()
        self.start_tracker()
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")

    def publish(self, source, *flags):
        return self.publisher.run("publish", "app", source, "--key", "publisher.key", *flags).first_line()

    def assert_relayed(self, link):
        """The seeder leaves first. A sender may dial the receiver and so bypass a counting relay, so the receiver counts."""
        self.assertEqual(self.publisher.sender.stop(), OK)
        host = self.receiver()
        self.assert_share(self.fetched(host, link, "-o", host.got, "--from", host.old)["bytes_wire"], ENCODED)
        self.assert_same(self.new, host.got)

    def assert_follower_updates(self, sender, *flags, agent=False):
        host = self.host()
        host.env["P2P_ADVERTISE"] = reserved_address()  # a sender that dialled this host would bypass its relay
        if agent:
            host.start_agent(*self.network_flags)
        follower = host.follow(self.publish(self.old, *flags), host.folder / "app", *self.key_flags)
        wait_release(follower, 1)
        before = sender.relay.sent
        shutil.rmtree(self.old)

        self.publish(self.new, *flags)
        wait_release(follower, 2)
        self.assert_files(self.new, host.folder / "app/current")
        self.assert_share(sender.relay.sent - before, ENCODED)

    @for_each(lambda: ((False,), (True,)))
    def test_a_publisher_encodes_for_a_follower(self, agent):
        self.start_sending_agent(self.publisher)
        self.assert_follower_updates(self.publisher, agent=agent)

    def test_a_download_goes_on_while_publish_moves_the_files_into_the_store(self):
        sender = self.start_sending_agent(self.publisher, limit=("--up-limit", "2MB"))
        source = self.random_file("build/data", 4 * MIB).parent
        expected, host = shutil.copytree(source, self.folder / "expected"), self.host()
        host.env["P2P_ADVERTISE"] = reserved_address()
        sender.relay.hold_at(256 * KIB)
        link = sender.run("seed", source).first_line()
        fetch = host.start("fetch", link, "-o", host.folder / "got", "-v", *self.key_flags)
        wait_until(sender.relay.is_holding, "the download has begun", fetch)

        # This is the last step of `publish`. Its first would seed the path anew, which ends all connections.
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(sender.folder / "agent.sock"))
            client.sendall(json.dumps({"op": "copy_in", "id": sender.run("list", "--json").json_lines()[0]["id"]}).encode() + b"\n")
            self.assertEqual(json.loads(client.makefile().readline())["event"], "done")
        shutil.rmtree(source)
        sender.relay.release()
        self.assert_fetched(fetch, expected, host.folder / "got")
        self.assertEqual(fetch.error_text().count("connected to peer"), 1, fetch.error_text())

    def test_a_large_release_takes_no_edited_bytes_from_the_last_one(self):
        """From 16 MiB, a release copies its unchanged chunks during the download."""
        sender, host = self.start_sending_agent(self.publisher), self.host().start_agent(*self.network_flags)
        weights = self.random_file("app-1/weights", 17 * MIB)
        shutil.copy(weights, self.new)
        host.run("deploy", host.folder / "app", "release", sender.run("seed", self.old).first_line())
        spoil(host.folder / "app/current/weights", "rotten")

        host.run("deploy", host.folder / "app", "release", sender.run("seed", self.new).first_line())
        self.assert_files(self.new, host.folder / "app/current")

    def test_a_replica_holder_encodes_for_a_publisher_without_the_older_version(self):
        holder = self.start_sending_agent(self.host(), "--replica-space", "20MiB")
        self.wait_reporting(holder)
        self.assert_follower_updates(holder, "--copies", "1", *self.network_flags)

    def test_a_relay_without_an_agent_encodes_after_its_own_update(self):
        link, relay = self.send(self.publisher, "seed", self.new, "--from", self.old), self.receiver("relay")
        fetch = relay.start("fetch", link, "-o", relay.got, "--from", relay.old, "--json", "--linger", "10m", *LIMIT, *self.key_flags)
        fetch.wait_line(fetch.out, lambda line: '"done"' in line)
        self.assert_relayed(link)

    def test_a_relay_with_an_agent_encodes_after_its_own_update(self):
        relay = self.host().start_agent(*LIMIT, *self.network_flags)
        for source in (self.old, self.new):
            link = self.send(self.publisher, "seed", source)
            relay.run("fetch", link, "-o", relay.folder / source.name)
        self.assert_relayed(link)


class Faults(Updates):
    """A fault in an older version costs only bytes."""

    def test_the_sides_have_different_older_versions(self):
        link = self.send(self.publisher, "seed", self.new, "--from", self.build("app-0", 0))
        self.assert_update(self.receiver(), link, self.publisher, COMPRESSED)

    @for_each(lambda: itertools.product(("sender", "receiver"), FAULTS))
    def test_a_file_is_spoiled_before_the_transfer(self, side, fault):
        link, host = self.send(self.publisher, "seed", self.new, "--from", self.old), self.receiver()
        spoil((self.old if side == "sender" else host.old) / "lib/libx.so", fault)
        # The other files are two thirds of the content, and must still be encoded.
        self.assert_update(host, link, self.publisher, (0.01, 0.3), "--update")

    def test_the_path_of_seed_from_is_deleted(self):
        link, host = self.send(self.publisher, "seed", self.new, "--from", self.old), self.receiver()
        shutil.rmtree(self.old)
        self.assert_update(host, link, self.publisher, COMPRESSED)

    @for_each(lambda: [*itertools.product(("sender", "receiver"), FAULTS, (False,)), ("receiver", "changed", True), ("receiver", "truncated", True)])
    def test_all_files_are_spoiled_during_the_transfer(self, side, fault, agent):
        # The sender's limit keeps it from encoding everything into the socket's buffer before the fault.
        limit = ("--up-limit", "500kB") if side == "sender" else LIMIT
        link = self.send(self.publisher, "seed", self.new, "--from", self.old, "--chunk-size", "64KiB", limit=limit)
        host, relay = self.receiver(agent=agent), self.publisher.relay
        relay.hold_at(16 * KIB)
        fetch = host.start("fetch", link, "-o", host.got, "--from", host.old)
        wait_until(relay.is_holding, "the first chunks have been sent", fetch)

        for path in files_in(self.old if side == "sender" else host.old):
            spoil(path, fault)
        relay.release()
        self.assert_fetched(fetch, self.new, host.got)
        self.assert_share(relay.sent, ANY)
        self.assertNotRegex(fetch.error_text() + self.publisher.sender.error_text(), "banned|corrupt|violation")


class SmallChanges(Updates, Copies):
    """Four small files are edited, one is added, and 32 KiB are inserted into a binary. The source has only the new version."""

    # This is twice the bytes that have changed, with the edited files counted whole.
    MOST = 2 * (32 + 5 * 3) * KIB

    def setUp(self):
        super().setUp()
        self.old = self.build("venv-1", 1, {"bin/python": 2 * MIB, **{f"lib/{number}.py": 3000 + number for number in range(60)}})
        self.new = shutil.copytree(self.old, self.folder / "venv")
        for number in (3, 17, 31, 58):
            splice(self.new / f"lib/{number}.py", 1000, 10, 50)
        self.random_file("venv/lib/added.py", 3000)
        splice(self.new / "bin/python", 700_001, 0, 32 * KIB)

    def test_fetch_update(self):
        for agent in (False, True):
            with self.subTest(agent=agent):
                link, host = self.send(self.publisher, "seed", self.new), self.receiver(f"receiver{agent}", agent)
                self.assert_update(host, link, self.publisher, (0.01, self.MOST / size_of(self.new)), "--update")

    def test_cp(self):
        copy = shutil.copytree(self.old, self.hosts / "a/venv")
        self.assertLess(self.cp(self.new, "a:.", "--update", *LIMIT)["a"]["bytes_fetched"], self.MOST)
        self.assert_same(self.new, copy)


class BesideLastRelease(WithLastRelease, Updates):
    @both_ways
    def test_an_update_is_encoded_for_a_receiver_of_the_other_version(self, sending, receiving):
        for number, agent in enumerate((False, True)):
            with self.by(sending):
                link = self.send(self.publisher, "seed", self.new, "--from", self.old)
            with self.by(receiving):
                host = self.receiver(f"receiver{number}", agent)
            with self.by(sending if agent else receiving):
                done = self.assert_update(host, link, self.publisher)
            self.assertAlmostEqual(done["bytes_wire"], self.publisher.relay.sent, delta=16 * KIB)
            self.assert_no_violation(self.publisher.sender)

    @both_ways
    def test_seed_from_works_through_an_agent_of_the_other_version(self, agent, command):
        with self.by(agent):
            self.start_sending_agent(self.publisher)
        with self.by(command):
            link = self.publisher.run("seed", self.new, "--from", self.old).first_line()
            self.assert_update(self.receiver(), link, self.publisher)


if __name__ == "__main__":
    unittest.main()
