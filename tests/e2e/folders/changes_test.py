"""An update costs what has changed: cuts at file borders, reuse, and resuming across versions."""

import json
import os
import pathlib
import random
import shutil
import signal
import time
import unittest

from tests.e2e.cp.cp_test import Copies
from tests.e2e.upgrade.released_test import NEW, OLD, Versions, WithLastRelease, both_ways
from tests.kit.harness import CORRUPT, FAILED, OK, USAGE
from tests.kit.hosts import CHUNK, MIB, NO_FUSE, Host, Hosts, files_in, http_get, wait_release
from tests.kit.waiting import wait_until

SETTLE_SECONDS = 2.1  # a younger file's stamp proves nothing


def bytes_read(process):
    return int(pathlib.Path(f"/proc/{process.process.pid}/io").read_text().split()[1])


def splice(path, offset, removed, added):
    data = path.read_bytes()
    path.write_bytes(data[:offset] + os.urandom(added) + data[offset + removed:])


def size_of(folder):
    return sum(path.stat().st_size for path in files_in(folder))


class Folders(Hosts):
    def setUp(self):
        super().setUp()
        self.source, self.got = self.folder / "data", self.folder / "got"
        self.config = self.random_file("data/config", 700)
        self.large = self.random_file("data/large", 6 * MIB + 5)
        rng = random.Random(1)
        for number in range(60):
            self.random_file(f"data/parts/{number}", rng.choice((3000, 20_000, 100_000)) + number)
        self.cut("files")

    def cut(self, chunking):
        self.publisher.env["P2P_CHUNKING"] = chunking


class Cuts(Folders):
    def inspect(self, *flags):
        return Host(self, f"inspector{len(self.processes)}").run("inspect", *flags, "--json").json_lines()[0]

    def test_the_flag_changes_the_id_of_a_folder_only(self):
        (settings := self.folder / "p2p.toml").write_text('[inspect]\nchunking = "fixed"\n')
        self.assertEqual(self.inspect(self.source), self.inspect(self.source, "--chunking", "files"))
        cut = self.inspect(self.source)
        self.assertEqual(cut["chunking"], "files")
        self.assertEqual(self.inspect(self.serve_link(self.source)[1])["content"], cut["content"])
        self.assertNotEqual(self.inspect(self.source, "--config", settings)["content"], cut["content"])
        self.assertEqual(self.inspect(self.large), self.inspect(self.large, "--chunking", "fixed"))
        self.assert_refused(self.start("seed", self.source, "--chunking", "file"), (USAGE, "fixed or files"))

    def test_verify_and_a_second_seeder_find_the_cuts_of_a_link_without_a_peer(self):
        self.start_cluster(key=True)
        plain, seeder = Host(self, "plain"), Host(self, "seeder").start_agent(*self.network_flags)
        for chunking, other in (("files", "fixed"), ("fixed", "files")):
            self.cut(chunking)
            link = self.serve_link(self.source)[1]
            self.stop_seeder()
            plain.run("verify", link, self.source, *self.key_flags)
            seeder.run("seed", self.source, "--link", link, "--chunking", other)
            plain.run("fetch", link, "-o", chunking, *self.key_flags)
            splice(self.folder / chunking / "large", MIB, 1, 1000)
            self.assertEqual(plain.start("verify", link, chunking, *self.key_flags).wait(), CORRUPT)

    def test_selections_and_deltas_work_between_the_cuts(self):
        for host in (Host(self, "plain"), Host(self, "cached").start_agent()):
            got = host.folder / "got"
            for number, chunking in enumerate(("files", "fixed", "files", "files")):
                self.cut(chunking)
                splice(self.large, MIB, 0, 100)
                relay, link = self.serve_link(self.source)
                host.run("fetch", link, "-o", got, "--update")
                self.assert_files(self.source, got)
                self.assertTrue(number == 0 or relay.sent < 3 * CHUNK, relay.sent)
            for pattern in ("parts/7", "config"):
                host.run("fetch", link, "-o", host.folder / "some", "--only", pattern)
            self.assert_files(self.source, host.folder / "some", ["config", "parts/7"])
            host.run("verify", link, host.folder / "some")

    @unittest.skipIf(NO_FUSE, NO_FUSE)
    def test_a_mount_reads_on_demand(self):
        self.random_file(os.fsdecode(b"data/caf\xe9"), 10)
        relay, link = self.serve_link(self.source)
        Host(self, "host").start_agent().mount(link, self.got, "--on-demand")
        self.assertTrue((self.got / "parts/7").read_bytes() == (self.source / "parts/7").read_bytes())
        self.assertLess(relay.sent, MIB)
        self.assert_files(self.source, self.got)


class Names(Hosts, Copies):
    NAMES = [os.fsdecode(each) for each in (b"caf\xe9", b"caf\xe8", b"Icon\r", b"\x1b[2J\nforged/\xff", b"C:", b"\xe2\x80\xaetxt")]

    def setUp(self):
        super().setUp()
        for name in self.NAMES:
            self.random_file(f"model/{name}", 10)
        (self.source / "link").symlink_to(self.NAMES[3])

    def assert_harmless(self, process):
        self.assertNotRegex("\n".join(filter(None, process.out)) + process.error_text(), "[\x1b\r\u202e]|\nforged")

    def test_cp_copies_updates_and_deletes_them(self):
        self.cp("model", "a:")
        self.assert_same(self.source, self.hosts / "a/model")
        self.cp(*(f"./model/{name.split('/')[0]}" for name in self.NAMES), "a:several")
        self.assertCountEqual(os.listdir(self.hosts / "a/several"), [name.split("/")[0] for name in self.NAMES])

        (self.source / self.NAMES[0]).unlink()
        (self.source / self.NAMES[3]).write_text("changed")
        self.cp("model", "a:", "--update", "--delete", "--dry-run")
        self.assert_harmless(self.run_p2p("cp", "model", "a:", "--update", "--delete", "-v", "--rsh", self.rsh))
        self.assert_same(self.source, self.hosts / "a/model")

    def test_seed_refuses_them_only_with_fixed_chunks(self):
        self.assert_refused(self.start("seed", self.source, "--chunking", "fixed"), (FAILED, "--chunking files"))
        link = self.publisher.start_agent().run("seed", self.source).first_line()
        host, got = Host(self, "host").start_agent(), self.folder / "got"
        host.run("fetch", link, "-o", got, "--only", self.NAMES[0])
        host.run("verify", link, got)
        host.run("fetch", link, "-o", got)
        self.assert_same(self.source, got)

        for flags in ([], ["--files"], ["--files", "--json"]):
            self.assert_harmless(shown := host.run("inspect", link, *flags))
        content = shown.json_lines()[0]["content"]
        self.assertIn("Icon\r", [each["path"] for each in json.loads(http_get(host.http, f"/content/{content}/")[1])["files"]])
        self.assertEqual(http_get(host.http, f"/content/{content}/caf%E9")[1], (got / self.NAMES[0]).read_bytes())

        host.run("verify", link, got)
        (got / self.NAMES[3]).unlink()
        self.assertEqual((verify := host.start("verify", link, got)).wait(), CORRUPT)
        self.assert_harmless(verify)


class ManyFiles(Copies):
    def test_the_shortcuts_for_unchanged_files_hide_no_change(self):
        self.env["XDG_STATE_HOME"] = str(self.folder / "state")
        for number in range(10_000):
            (self.source / f"sub/{number}").write_text("first")
        copy = self.hosts / "a/model"
        for _ in range(2):
            splice(self.source / "sub/token", 0, 0, 1)
            self.cp("model", "a:", "--update")
            time.sleep(SETTLE_SECONDS)

        try:
            os.setxattr(self.source / "sub/1", "user.note", b"new")
        except OSError as why:
            self.skipTest(f"no extended attributes: {why}")
        os.setxattr(copy / "sub/2", "user.note", b"stray")
        for path in (self.source / "sub/3", copy / "sub/4"):
            before = path.stat()
            path.write_text("other")
            os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
        time.sleep(SETTLE_SECONDS)
        for _ in range(2):
            self.cp("model", "a:", "--update")
            self.assert_same(self.source, copy)
            self.assertEqual((os.getxattr(copy / "sub/1", "user.note"), os.listxattr(copy / "sub/2")), (b"new", []))


class Reads(Folders):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.publisher.start_agent(*self.network_flags)
        self.host = Host(self, "host").start_agent(*self.network_flags)

    def cost_of(self, step):
        """The passes over the folder of both agents."""
        time.sleep(SETTLE_SECONDS)
        agents = (self.publisher.agent, self.host.agent)
        before = [bytes_read(each) for each in agents]
        step()
        return [(bytes_read(each) - then) / size_of(self.source) for each, then in zip(agents, before)]

    def pin(self):
        self.host.run("fetch", self.publisher.run("seed", self.source).first_line(), "-o", self.got, "--update", "--pin")
        self.assert_files(self.source, self.got)

    def test_a_pinned_update_links_the_other_files_unread(self):
        self.cost_of(self.pin)
        splice(self.config, 0, 0, 1)
        self.assertLess(max(self.cost_of(self.pin)), 0.1)
        times = [json.loads(path.read_text())["verified_at"] for path in self.host.store.glob("contents/*/holding")]
        self.assertEqual(times, [times[0]] * 2)

        before = self.large.stat()
        splice(self.large, MIB, 100, 100)
        os.utime(self.large, ns=(before.st_atime_ns, before.st_mtime_ns))
        self.pin()

    def test_with_fixed_cuts_only_the_target_is_hashed_again(self):
        self.cut("fixed")
        self.pin()
        splice(self.config, 0, 0, 1)
        splice(self.source / "parts/30", 0, 10, 10)
        self.assertLess(self.cost_of(self.pin)[1], 0.2)
        for entry in self.host.run("list", "--json").json_lines():
            self.assertFalse(self.host.run("verify", entry["id"], "--json").json_lines()[-1]["repaired"])

    def test_damage_that_was_linked_unread_reaches_no_copy(self):
        self.pin()
        stored = next(self.host.store.glob("contents/*/data/large"))
        before = stored.stat()
        stored.chmod(0o644)
        splice(stored, MIB, 100, 100)
        stored.chmod(0o444)
        os.utime(stored, ns=(before.st_atime_ns, before.st_mtime_ns))
        splice(self.config, 0, 0, 1)
        shutil.rmtree(self.got)
        self.pin()

    def test_a_release_costs_the_publisher_one_pass(self):
        self.publisher.run("keygen", "--publisher", "-o", "key")
        time.sleep(SETTLE_SECONDS)
        publish = ("publish", "app", self.source, "--key", "key")
        follower = self.host.follow(self.publisher.run(*publish).first_line(), self.got)
        wait_release(follower, 1)
        splice(self.config, 0, 0, 1)
        source, target = self.cost_of(lambda: (self.publisher.run(*publish), wait_release(follower, 2)))
        self.assertTrue(0.9 < source < 1.2 and target < 0.1, (source, target))
        self.assert_files(self.source, self.got / "current")

    def test_a_seeder_indexes_only_the_missing_ranges(self):
        shutil.copytree(self.source, older := self.folder / "older")
        splice(self.large, 5 * MIB, 0, 100)
        link = self.publisher.run("seed", self.source).first_line()
        source, _ = self.cost_of(lambda: self.host.run("fetch", link, "-o", self.got, "--from", older, "--json"))
        self.assertLess(source, 0.25)
        self.assertLess(self.processes[-1].json_lines()[-1]["bytes_fetched"], CHUNK)
        self.assert_files(self.source, self.got)


class Resume(Folders):
    flags = ()

    def make_host(self, name):
        return Host(self, name)

    def test_only_what_is_missing_or_changed_is_sent(self):
        changes = {"a new file": lambda: self.random_file(f"data/a{len(self.processes)}", 1000),
                   "an edit": lambda: splice(self.large, MIB, 1000, 1000),
                   "an insertion": lambda: splice(self.large, MIB, 0, 1000),
                   "a removal": lambda: splice(self.large, MIB, 1000, 0),
                   "a rename": lambda: (parts := next(self.source.glob("parts*"))).rename(f"{parts}x")}
        for number, (name, change) in enumerate(changes.items()):
            for chunking, updates in (("files", number % 2 == 0), ("fixed", number % 2 == 1)):
                with self.subTest(change=name, chunking=chunking):
                    self.cut(chunking)
                    self.resume_after(change, updates)

    def resume_after(self, change, updates):
        host = self.make_host(f"host{len(self.processes)}")
        got = host.folder / "got"
        if updates:
            got.mkdir()
        relay, link = self.serve_link(self.source, hold_at=6 * MIB)
        fetch = host.start("fetch", link, "-o", got, "--update", "--json", *self.flags)
        wait_until(relay.is_holding, "the relay holds")
        # The hold may leave several chunks incomplete.
        wait_until(lambda: any(each.get("bytes_verified", 0) > 5 * MIB for each in fetch.json_lines()), "most has arrived")
        fetch.stop(signal.SIGINT)
        self.stop_seeder()
        arrived = max(each.get("bytes_verified", 0) for each in fetch.json_lines())

        change()
        relay, link = self.serve_link(self.source)
        host.run("fetch", link, "-o", got, "--update", *self.flags)
        self.stop_seeder()
        self.assert_files(self.source, got)
        self.assertLess(relay.sent, 1.1 * (size_of(self.source) - arrived) + 2 * CHUNK)
        self.assertEqual(list(host.folder.glob("*.p2p-partial")), [])


class ResumeThroughAnAgent(Resume):
    def make_host(self, name):
        return Host(self, name).start_agent()


class ResumeTheOnlyCopy(ResumeThroughAnAgent):
    flags = ("--copy", "none")


class UnfinishedCopy(Versions, Copies):
    def check_resumed_after_a_change(self, version, host, *flags):
        """`version` begins the copy, and has ended before the new binary finishes it."""
        self.random_file("model/weights", 8 * MIB)
        if flags:
            (self.hosts / host / "model").mkdir(parents=True)
        with self.by(version):
            process = self.start_cp("model", f"{host}:", "--up-limit", "2MB/s", *flags)
        wait_until(lambda: any(each.get("bytes_verified", 0) > 4 * MIB for each in process.json_lines()), "half has arrived")
        process.stop(signal.SIGINT)
        arrived = max(each.get("bytes_verified", 0) for each in process.json_lines())

        splice(self.source / "sub/token", 0, 0, 1)
        self.assertLess(self.cp("model", f"{host}:", *flags)[host]["bytes_fetched"], 8 * MIB - arrived + 2 * CHUNK)
        self.assert_same(self.source, self.hosts / host / "model")


class UnfinishedCopyOf3e1a047(UnfinishedCopy):
    commit = "3e1a047"

    def test_it_is_resumed_after_a_change(self):
        self.check_resumed_after_a_change(OLD, "a")
        self.check_resumed_after_a_change(OLD, "b", "--update")


class BesideLastRelease(WithLastRelease, UnfinishedCopy):
    def test_an_unfinished_cp_is_resumed_after_a_change(self):
        self.check_resumed_after_a_change(OLD, "a")
        self.check_resumed_after_a_change(OLD, "b", "--update")
        self.check_resumed_after_a_change(NEW, "c")

    def test_deltas_work_with_released_seeders_and_agents(self):
        shutil.copytree(self.source, older := self.folder / "older")
        splice(self.source / "weights", MIB, 0, 100)
        for number, (seeder, agent, command) in enumerate(((OLD, NEW, NEW), (NEW, OLD, NEW), (NEW, NEW, OLD))):
            with self.by(seeder):
                relay, link = self.serve_link(self.source)
            with self.by(agent):
                host = Host(self, f"host{number}").start_agent()
            with self.by(command):
                self.assertEqual(host.start("fetch", link, "-o", self.got, "--overwrite", "--from", older).wait(), OK)
            self.assert_files(self.source, self.got)
            self.assertLess(relay.sent, CHUNK)

    @both_ways
    def test_file_cuts_pass_through_an_agent_of_the_other_version(self, commands, agent):
        with self.by(agent):
            self.host.start_agent()
        with self.by(commands):
            self.host.run("fetch", self.seed(self.source, "--chunking", "files", "--no-agent")[1], "-o", self.got)
        self.assert_files(self.source, self.got)
