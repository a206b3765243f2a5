"""Scenarios that span several commands: a host downloads a chunk once, whatever asks for it and whatever dies meanwhile."""

import concurrent.futures
import http.client
import json
import os
import pathlib
import random
import resource
import signal
import subprocess
import time
import unittest

from tests.e2e.troubleshooting.doctor_test import SLOW_DISK_ENV
from tests.kit.harness import BINARY, CORRUPT, LIMIT, OK, UNREACHABLE, USAGE, flip_bytes
from tests.kit.hosts import (COPIES_WITH_READERS, IN_FLIGHT, MIB, NO_FUSE, Host, Hosts, digest, files_in, http_get, needs_fuse, samples, wait_mounted,
                             wait_release)
from tests.kit.ports import reserved_address
from tests.kit.waiting import DEADLINE, wait_until

NOBODY = 65534


class Scenario(Hosts):
    def setUp(self):
        # Created first, so that it is joined after the processes that its tasks wait for have ended.
        self.background = concurrent.futures.ThreadPoolExecutor()
        self.addCleanup(self.background.shutdown)
        super().setUp()
        self.host = Host(self, "host")
        self.got = self.host.folder / "got"
        self.at = self.folder / "mounted"

    def serve_folder(self, file_bytes=MIB, hold_at=None, **options):
        self.source = self.random_folder("source/data", file_bytes, **options)
        self.relay, self.link = self.serve_link(self.source, hold_at)

    def wait_held(self, *processes):
        """Waits until the relay holds the stream and the host has written what it received."""
        wait_until(self.relay.is_holding, "the relay holds the stream", *processes)
        wanted = samples(self.source)
        wait_until(lambda: self.host.bytes_on_disk(wanted) >= self.relay.sent - IN_FLIGHT, "the received data is on disk", *processes)

    def read_large_mount(self, *flags, after_each_file=lambda: None):
        """Reads an on-demand mount of 24 MiB twice."""
        self.serve_folder(2 * MIB, files=[f"{number:02}.bin" for number in range(12)])
        mount = self.host.mount(self.link, self.at, "--on-demand", *flags)
        for path in sorted(files_in(self.source)) * 2:
            with open(self.at / path.name, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)  # or the page cache would serve the second pass
                self.assertEqual(digest(file.read()), digest(path.read_bytes()), path.name)
            after_each_file()
        # More than one copy proves eviction. Much more than two means that read-ahead is evicted before it is read.
        self.assert_copies(self.relay, self.source, least=1.4, most=3)
        return mount

    def fetch_beside_large_mount(self):
        other = self.random_file("source/other.bin", 5 * MIB)
        self.host.run("fetch", self.serve_link(other)[1], "-o", self.got)
        self.assert_files(other, self.got)
        self.assert_files(self.source, self.at)


class Commands(Scenario):
    def test_inspect_and_verify_take_listed_names_and_ids(self):
        self.serve_folder()
        self.host.start_agent().run("fetch", self.link, "-o", self.got, "--copy", "copy")
        self.relay.close()
        entry = self.host.listed()["data"]
        for name in ("data", entry["id"][:12]):
            self.assertEqual(self.host.run("inspect", name, "--json").json_lines()[0]["swarm"], entry["swarm"])
            self.host.run("verify", name, self.got)
        flip_bytes(self.got / "b.bin", [1000])
        self.assertEqual(self.host.start("verify", "data", self.got).wait(), CORRUPT)

    def test_inspect_and_verify_use_the_agents_key_and_fetch_no_data(self):
        self.start_cluster(key=True)
        self.serve_folder()
        self.host.start_agent(*self.network_flags)
        self.assertEqual(self.host.run("inspect", self.link, "--json").json_lines()[0]["name"], "data")
        self.host.run("verify", self.link, self.source)
        self.assert_copies(self.relay, self.source, least=0, most=0.01)

    def test_a_network_flag_bypasses_the_agent_and_the_command_says_so(self):
        self.serve_folder()
        self.host.start_agent()
        for flag, value in (("--gossip", "127.0.0.1:0"), ("--listen", "127.0.0.1:0")):
            target = self.folder / f"got{flag}"
            self.assertRegex(self.host.run("fetch", self.link, "-o", target, flag, value).error_text(), f"(?=.*{flag}).*agent")
            self.assert_files(self.source, target)
        self.assertEqual(self.host.listed(), {})

    def test_a_network_flag_is_refused_with_an_explicit_agent(self):
        self.serve_folder()
        self.host.start_agent()
        refused = self.host.start("fetch", self.link, "-o", self.got, "--listen", "127.0.0.1:0", "--agent", self.host.env["P2P_AGENT"])
        self.assert_refused(refused, (USAGE, "(?=.*--listen).*agent"))


class Limits(Scenario):
    """At SLOW the folder takes longer than any test may."""

    SLOW = ("--down-limit", "20kB/s")

    def setUp(self):
        super().setUp()
        self.serve_folder(2 * MIB)

    def assert_slow(self):
        wait_until(lambda: self.host.listed().get("data", {}).get("bytes"), "the download has begun")
        time.sleep(1.5)
        self.assertLess(self.host.listed()["data"]["bytes_verified"], MIB)

    def test_a_limit_does_not_hold_up_another_fetch_of_the_content(self):
        self.host.start_agent().start("fetch", self.link, "--store-only", *self.SLOW)
        self.assert_slow()
        self.host.start("fetch", self.link, "--store-only", "--down-limit", "30kB/s")
        self.assert_slow()
        self.assert_fetched(self.host.start("fetch", self.link, "-o", self.got), self.source, self.got)

    def test_a_limit_leaves_other_contents_alone(self):
        self.host.start_agent().start("fetch", self.link, "--store-only", *self.SLOW)
        self.assert_slow()
        other = self.random_file("source/other.bin", 5 * MIB)
        self.host.run("fetch", self.serve_link(other)[1], "-o", self.got)
        self.assert_files(other, self.got)

    def test_a_request_cannot_raise_the_agents_limit(self):
        self.host.start_agent(*self.SLOW).start("fetch", self.link, "--store-only", "--down-limit", "1GB/s")
        self.assert_slow()

    def test_a_shared_variable_limits_a_request(self):
        self.host.start_agent().env["P2P_DOWN_LIMIT"] = self.SLOW[1]
        self.host.start("fetch", self.link, "-o", self.got)
        self.assert_slow()

    def test_a_detached_fetch_keeps_its_limit_across_a_restart(self):
        self.host.start_agent().run("fetch", self.link, "--detach", *self.SLOW)
        self.assert_slow()
        self.host.agent.stop()
        self.host.restart_agent()
        self.assert_slow()

    def test_a_content_that_the_store_cannot_hold_is_fetched_all_the_same(self):
        self.host.start_agent("--max-size", "1MiB").run("fetch", self.link, "-o", self.got, "--down-limit", "1GB/s")
        self.assert_files(self.source, self.got)


class LimitsWithASmallStore(Hosts):
    """A command with a rate limit works whatever the agent's store can hold."""

    def test_a_limited_deploy_uses_its_own_key_if_the_agent_has_another(self):
        self.start_cluster(key=True)
        source = self.random_folder("data", MIB)
        link = self.publisher.start_agent(*self.network_flags).run("seed", source).first_line()
        self.publisher.run("keygen", "-o", "other.key")
        host = Host(self, "host").start_agent("--cluster-key", "other.key")
        (host.folder / "p2p").mkdir()
        (host.folder / "p2p/agent.sock").symlink_to(host.env.pop("P2P_AGENT"))
        host.env.update(P2P_CLUSTER_KEY=str(self.key_flags[1]), XDG_RUNTIME_DIR=str(host.folder))
        del host.env["P2P_LISTEN"]
        host.run("deploy", "deployed", "release", link, "--down-limit", "1GB/s")
        self.assert_same(source, (self.folder / "deployed/current").resolve())

    def test_commands_with_the_key_fall_back_to_their_own_process(self):
        self.start_cluster(key=True)
        source, limit = self.random_folder("data", MIB), ("--down-limit", "1GB/s")
        self.publisher.start_agent(*self.network_flags).run("keygen", "--publisher", "-o", "publisher.key")
        link = self.publisher.run("seed", source).first_line()
        name = self.publisher.run("publish", "app", source, "--key", "publisher.key").first_line()
        host = Host(self, "host").start_agent(*self.network_flags, "--max-size", "1MiB")
        self.assertEqual(host.start("deploy", "keyless", "release", link, "--pin", *limit).wait(), LIMIT)
        # With P2P_AGENT, fetch and deploy would not read the shared variable.
        (host.folder / "p2p").mkdir()
        (host.folder / "p2p/agent.sock").symlink_to(host.env.pop("P2P_AGENT"))
        host.env.update(P2P_CLUSTER_KEY=str(self.key_flags[1]), XDG_RUNTIME_DIR=str(host.folder))
        del host.env["P2P_LISTEN"]
        self.assertIn("no space", host.run("fetch", link, "-o", "fetched", *limit).error_text())
        host.run("deploy", "deployed", "release", link, *limit)
        follower = host.follow(name, "followed", *limit)
        wait_release(follower, 1)
        self.assertEqual(follower.stop(), OK)
        for copy in ("fetched", "deployed/current", "followed/current"):
            self.assert_same(source, (self.folder / copy).resolve())
        with self.subTest("mount"):
            if NO_FUSE:
                self.skipTest(NO_FUSE)
            (self.folder / "mounted").mkdir()
            host.mount(link, self.folder / "mounted", *limit)
            self.assert_same(source, self.folder / "mounted")


class Parts(Scenario):
    def test_a_slow_pipe_survives_a_restart_of_the_agent(self):
        self.serve_folder()
        self.host.start_agent()
        command = [BINARY, "fetch", self.link, "--only", "a.bin", "-o", "-", "--agent", self.host.folder / "agent.sock"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=self.env) as fetch:
            self.assertTrue(any(line.startswith(b"fetched") for line in fetch.stderr))
            self.host.agent.stop()
            self.host.restart_agent()
            data, errors = fetch.communicate(timeout=DEADLINE)
        self.assertEqual((fetch.returncode, digest(data)), (OK, digest((self.source / "a.bin").read_bytes())), errors)

    def test_a_stored_part_is_served_by_http_again_after_a_pause(self):
        self.serve_folder()
        self.host.start_agent().run("fetch", self.link, "--store-only", "--only", "a.bin")
        for _ in range(2):
            status, body = http_get(self.host.http, f"/content/{self.host.listed()['data']['id']}/a.bin")
            self.assertEqual((status, digest(body)), (200, digest((self.source / "a.bin").read_bytes())))
            wait_until(lambda: not self.host.listed()["data"]["in_use"], "the reader has left")

    def test_files_that_the_target_has_are_not_fetched_again(self):
        self.serve_folder()
        part = ("fetch", self.link, "-o", self.got, "--except", "b.bin")
        self.host.start_agent().run(*part)
        self.host.run("gc")
        before = self.relay.sent
        self.host.run(*part)
        self.assertLess(self.relay.sent - before, IN_FLIGHT)
        (self.got / "a.bin").unlink()
        self.host.run(*part)
        self.assert_files(self.source, self.got, ["a.bin", "deep/c.bin"])

    def test_an_unused_part_makes_room_for_another(self):
        self.serve_folder()
        self.host.start_agent("--max-size", "1500KiB")
        for name in ("a.bin", "b.bin"):
            self.host.run("fetch", self.link, "-o", self.got, "--only", name)
        self.assert_files(self.source, self.got, ["a.bin", "b.bin"])

    def test_a_part_that_finds_damage_repairs_the_whole_content(self):
        self.serve_folder()
        self.host.start_agent().run("fetch", self.link, "--store-only", "--pin")
        stored = next(self.host.folder.glob("store/contents/*/data/b.bin"))
        stored.chmod(0o644)
        stored.write_bytes(bytes(stored.stat().st_size))
        self.host.run("fetch", self.link, "-o", self.got, "--only", "a.bin")
        wait_until(lambda: self.host.listed()["data"]["state"] == "complete", "the content is whole again")
        self.assert_files(self.source, stored.parent)

    def start_part(self, name):
        return self.host.start("fetch", self.link, "-o", self.folder / name, "--only", name, "--json")

    def assert_two_parts(self, fetches, lost_bytes):
        """The second part restarts the transfer, which loses what is in flight."""
        for name, fetch in fetches.items():
            self.assertEqual(fetch.wait(), OK, fetch.error_text())
            self.assert_files(self.source, self.folder / name, [name])
        self.assert_copies(self.relay, self.source, least=2 / 3, most=0.7 + lost_bytes / (6 * MIB))
        self.assertEqual([entry["state"] == "complete" for entry in self.host.listed().values()], [False])

    def test_two_parts_at_once_share_one_entry(self):
        self.serve_folder(2 * MIB, hold_at=MIB)
        self.host.start_agent()
        fetches = {name: self.start_part(name) for name in ("a.bin", "b.bin")}
        for fetch in fetches.values():
            fetch.first_line()
        self.relay.release()
        self.assert_two_parts(fetches, lost_bytes=MIB)

    def test_a_second_part_keeps_the_progress_of_the_first(self):
        self.serve_folder(2 * MIB, hold_at=MIB)
        self.host.start_agent()
        fetches = {"a.bin": self.start_part("a.bin")}
        self.wait_held(fetches["a.bin"])
        fetches["b.bin"] = self.start_part("b.bin")
        fetches["b.bin"].first_line()
        self.relay.reset()
        self.assert_two_parts(fetches, lost_bytes=IN_FLIGHT)

    def test_a_part_survives_a_killed_agent_and_is_completed_by_its_listed_name(self):
        self.serve_folder()
        self.host.start_agent().run("fetch", self.link, "--store-only", "--only", "b.bin")
        self.host.agent.stop(signal.SIGKILL)
        self.host.restart_agent().run("fetch", "data", "-o", self.got)
        self.assert_files(self.source, self.got)
        self.assert_copies(self.relay, self.source)

    def test_a_part_is_recorded_before_its_fetch_ends(self):
        self.serve_folder()
        self.host.env |= SLOW_DISK_ENV
        self.host.start_agent().run("fetch", self.link, "--store-only", "--only", "b.bin")
        self.host.agent.stop(signal.SIGKILL)
        self.assertEqual([json.loads(record.read_text())["name"] for record in self.host.store.rglob("holding")], ["data"])

    def test_a_stored_part_needs_no_peer_and_never_passes_for_the_whole(self):
        self.serve_folder()
        self.host.start_agent().run("fetch", self.link, "--store-only", "--only", "b.bin")
        self.stop_seeder()
        self.assertEqual(self.host.start("fetch", self.link, "-o", self.got, "--stall-timeout", "1").wait(), UNREACHABLE)
        self.assertFalse(self.got.exists())
        self.host.run("fetch", self.link, "-o", self.got, "--only", "b.bin")
        self.assert_files(self.source, self.got, ["b.bin"])


class Resume(Scenario):
    """The process that downloads is killed at 90 %."""

    def serve_file(self, etag):
        self.source = self.random_file("source/data.bin", 10 * MIB + 1000)
        self.relay = self.serve_url(self.source, hold_at=9 * MIB, etag=etag)

    def kill(self, process):
        self.wait_held(process)
        process.stop(signal.SIGKILL)

    def kill_fetch(self, *flags):
        """Returns the command line."""
        command = ("fetch", self.relay.url, "-o", self.got, *flags)
        first = self.host.start(*command)
        self.kill(self.host.agent or first)
        self.assertNotEqual(first.stop(), OK)
        self.relay.reset()
        if self.host.agent:
            self.host.restart_agent()
        return command

    def check_url(self, by_digest):
        self.serve_file(etag=not by_digest)
        self.host.run(*self.kill_fetch(*(("--sha256", self.relay.sha256) if by_digest else ())))
        self.assert_files(self.source, self.got)
        self.assert_copies(self.relay, self.source)

    def test_a_url_resumes_by_its_digest(self):
        self.check_url(by_digest=True)

    def test_a_url_resumes_by_its_etag(self):
        self.check_url(by_digest=False)

    def test_an_agent_resumes_a_url_by_its_digest(self):
        self.host.start_agent()
        self.check_url(by_digest=True)

    def test_an_agent_resumes_a_url_by_its_etag(self):
        self.host.start_agent()
        self.check_url(by_digest=False)

    def check_changed_file(self, etag):
        self.serve_file(etag)
        command = self.kill_fetch()
        changed = self.random_file("source/changed.bin", self.source.stat().st_size)
        self.relay.replace(changed, etag)
        self.host.run(*command)
        self.assert_files(changed, self.got)

    def test_a_url_starts_over_when_its_etag_changes(self):
        self.check_changed_file(etag=True)

    def test_a_url_without_digest_or_etag_starts_over(self):
        self.check_changed_file(etag=False)

    def test_an_agent_starts_over_without_digest_or_etag(self):
        self.host.start_agent()
        self.check_changed_file(etag=False)

    def check_mirror(self, path):
        mirror, origin = reserved_address(), f"http://{self.relay.address}"
        self.host.start_agent("--images", mirror, "--registry", f"registry.test={origin}", "--hub", origin)
        first = self.background.submit(http_get, mirror, path)
        self.kill(self.host.agent)
        self.assertIsInstance(first.exception(DEADLINE), (http.client.HTTPException, ConnectionError))
        self.relay.reset()
        self.host.restart_agent()
        status, body = http_get(mirror, path)
        self.assertEqual((status, digest(body)), (200, digest(self.source.read_bytes())), body[:200])
        self.assert_copies(self.relay, self.source)

    def test_a_layer_resumes_through_the_registry_mirror(self):
        self.serve_file(etag=False)
        self.check_mirror(f"/v2/team/app/blobs/sha256:{self.relay.sha256}?ns=registry.test")

    def test_a_model_file_resumes_through_the_hub_mirror(self):
        self.serve_file(etag=True)
        self.check_mirror("/hf/team/model/resolve/main/weights.bin")


class OriginDown(Scenario):
    """One host has a file that is known by its digest, and the web server has gone."""

    def setUp(self):
        super().setUp()
        self.start_cluster()
        self.source = self.random_file("source/data.bin", MIB + 1000)
        self.origin = self.serve_url(self.source)
        self.holder = Host(self, "holder").start_agent(*self.network_flags)
        self.holder.run("fetch", self.origin.url, "--sha256", self.origin.sha256, "--store-only")
        self.origin.close()

    def check_fetch(self, host, *flags):
        host.run("fetch", self.origin.url, "--sha256", self.origin.sha256, "-o", self.got, *flags)
        self.assert_files(self.source, self.got)

    def test_the_file_comes_from_the_store(self):
        self.check_fetch(self.holder)

    def test_the_file_comes_from_the_store_after_a_restart(self):
        self.holder.agent.stop(signal.SIGKILL)
        self.check_fetch(self.holder.restart_agent())

    def test_the_file_comes_from_a_peer(self):
        self.check_fetch(self.host, *self.network_flags)

    def test_the_file_comes_from_a_peer_through_an_agent(self):
        self.check_fetch(self.host.start_agent(*self.network_flags))

    def test_a_file_that_no_peer_has_is_unreachable(self):
        fetch = self.host.start("fetch", self.origin.url, "--sha256", "ab" * 32, "-o", self.got, "--stall-timeout", "1", *self.network_flags)
        self.assertEqual(fetch.wait(), UNREACHABLE, fetch.error_text())
        self.assertFalse(self.got.exists())


@needs_fuse
class Mounts(Scenario):
    def test_part_mount_and_whole_fetch_move_one_copy(self):
        self.serve_folder(2 * MIB)
        self.host.start_agent().run("fetch", self.link, "-o", self.folder / "part", "--only", "a.bin")
        self.assert_files(self.source, self.folder / "part", ["a.bin"])
        self.assert_copies(self.relay, self.source, least=1 / 3, most=0.36)
        self.host.mount(self.link, self.at, "--on-demand")
        for name in ("a.bin", "b.bin"):
            self.assert_files(self.source / name, self.at / name)
        self.host.run("fetch", self.link, "-o", self.got)
        self.assert_files(self.source, self.got)
        self.assert_files(self.source, self.at)
        self.assert_copies(self.relay, self.source)

    @unittest.skipIf(b"__asan_init" in pathlib.Path(BINARY).read_bytes(), "UBSan needs a descriptor for its own checks")
    def test_a_mount_outlasts_its_agents_lack_of_descriptors(self):
        self.serve_folder()
        mount = self.host.start_agent().mount(self.link, self.at, "--on-demand")
        pid = self.host.agent.process.pid
        before = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, before[1]))
        try:
            read = self.background.submit(self.assert_files, self.source, self.at)
            self.host.agent.wait_line(self.host.agent.err, lambda line: "failed" in line and "Too many open files" in line)
        finally:
            resource.prlimit(pid, resource.RLIMIT_NOFILE, before)
        read.exception(DEADLINE)  # a read during the fault may fail
        self.assert_files(self.source, self.at)
        self.assertEqual(mount.stop(), OK)

    def check_several(self, ending, *flags):
        """The first of three mounts ends while a third of the content is still missing."""
        self.serve_folder(2 * MIB, hold_at=4 * MIB)
        first = self.host.mount(self.link, self.at, *flags)
        others = {at: self.host.start_mount(self.link, at, *flags) for at in (self.folder / "second", self.folder / "third")}
        for mount in others.values():
            wait_mounted(mount)
        self.wait_held(first)
        reads = [self.background.submit(self.assert_files, self.source, at) for at in others]
        self.assertEqual(first.stop(ending), OK if ending == signal.SIGTERM else -ending)
        self.relay.reset()
        for read in reads:
            read.result(DEADLINE)
        # The readers may cancel any request for the last third, which is then sent again. Starting over would take 1.67 copies.
        self.assert_copies(self.relay, self.source, most=1.5)
        for mount in others.values():
            self.assertEqual(mount.stop(), OK)

    def test_mounts_of_an_agent_outlive_the_first(self):
        self.host.start_agent()
        self.check_several(signal.SIGTERM)

    def test_mounts_of_an_agent_outlive_a_killed_first(self):
        self.host.start_agent()
        self.check_several(signal.SIGKILL)

    def test_mounts_of_one_cache_outlive_the_first(self):
        self.check_several(signal.SIGTERM, "--cache", self.host.folder / "shared")

    def test_mounts_of_one_cache_outlive_a_killed_first(self):
        self.check_several(signal.SIGKILL, "--cache", self.host.folder / "shared")

    def check_restart(self, ending):
        """A read is waiting when the agent ends, and a file that was opened before stays readable."""
        self.start_cluster(key=True)
        self.serve_folder(2 * MIB, hold_at=MIB)
        mount = self.host.start_agent(*self.network_flags).mount(self.link, self.at, "--on-demand")
        with open(self.at / "deep/c.bin", "rb") as opened:
            read = self.background.submit(self.assert_files, self.source / "a.bin", self.at / "a.bin")
            self.wait_held(mount)
            self.host.agent.stop(ending)
            self.relay.reset()
            self.host.restart_agent()
            read.result(DEADLINE)
            self.assertEqual(digest(opened.read()), digest((self.source / "deep/c.bin").read_bytes()))
        self.assert_files(self.source, self.at)
        self.assert_copies(self.relay, self.source, most=COPIES_WITH_READERS)
        self.assertEqual(mount.stop(), OK)

    def test_a_mount_survives_a_restart_of_the_agent(self):
        self.check_restart(signal.SIGTERM)

    def test_a_mount_survives_a_killed_agent(self):
        self.check_restart(signal.SIGKILL)

    def test_reads_fail_while_the_agent_hangs_and_work_afterwards(self):
        self.serve_folder()
        mount = self.host.start_agent().mount(self.link, self.at, "--on-demand", "--stall-timeout", "3")
        self.host.agent.process.send_signal(signal.SIGSTOP)
        try:
            self.assertIsInstance(self.background.submit((self.at / "a.bin").read_bytes).exception(DEADLINE), OSError)
        finally:
            self.host.agent.process.send_signal(signal.SIGCONT)
        mount.wait_line(mount.err, lambda line: "read failed: the agent is not responding" in line)
        mount.wait_line(mount.err, lambda line: "reconnected" in line)
        self.assert_files(self.source, self.at)

    def test_a_url_without_a_version_is_read_again_while_it_is_mounted(self):
        source = self.random_file("source/file.bin", MIB)
        origin = self.serve_url(source, etag=False)
        self.host.start_agent().mount(origin.url, self.at)
        self.host.run("fetch", origin.url, "-o", self.got)
        self.assert_same(source, self.got)
        self.assertGreaterEqual(origin.sent, 2 * MIB)
        # A handle reconnects by its id, so no later download may have the same one.
        before = {entry["id"] for entry in self.host.run("list", "--json").json_lines()}
        self.host.run("fetch", origin.url, "--store-only")
        after = {entry["id"] for entry in self.host.run("list", "--json").json_lines()}
        self.assertEqual((len(before), len(after), len(before & after)), (2, 2, 1))

    def test_hosts_with_small_stores_read_at_random_from_each_other(self):
        self.start_cluster(key=True)
        self.serve_folder(4 * MIB)
        data = {path.relative_to(self.source): path.read_bytes() for path in files_in(self.source)}

        def read(at, seed):
            chance = random.Random(seed)
            for _ in range(40):
                name, offset, size = chance.choice(sorted(data)), chance.randrange(4 * MIB), chance.randrange(1, 100_000)
                with open(at / name, "rb", buffering=0) as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
                    self.assertEqual(digest(os.pread(file.fileno(), size, offset)), digest(data[name][offset:offset + size]))

        hosts = [Host(self, name).start_agent("--max-size", "4MiB", *self.network_flags) for name in ("a", "b", "c")]
        for host in hosts:
            host.mount(self.link, host.folder / "mounted", "--on-demand")
        for reader in [self.background.submit(read, host.folder / "mounted", seed) for seed, host in enumerate(hosts * 4)]:
            reader.result(DEADLINE)

    def test_a_mount_larger_than_the_store_evicts_and_leaves_room_for_a_fetch(self):
        def check_size():
            self.assertLessEqual(self.host.bytes_on_disk(samples(self.source)), 12 * MIB)

        self.host.start_agent("--max-size", "10MiB")
        self.read_large_mount(after_each_file=check_size)
        self.assertNotEqual(self.host.start("fetch", self.link, "--store-only", "--pin").wait(), OK)
        self.assertFalse(self.host.listed()["data"]["pinned"])
        self.fetch_beside_large_mount()

    def check_bypass(self, *flags):
        self.serve_folder()
        self.host.start_agent().mount(self.link, self.at, *flags)
        self.assert_files(self.source, self.at)
        self.assertEqual(self.host.listed(), {})

    def test_a_mount_with_its_own_cache_bypasses_the_agent(self):
        self.check_bypass("--cache", self.folder / "own")
        self.assertTrue(samples(self.source) <= samples(self.folder / "own"))

    def test_a_mount_bypasses_the_agent_on_request(self):
        self.check_bypass("--no-agent")

    def test_an_earlier_release_is_mounted_through_a_named_agent(self):
        self.start_cluster(key=True)
        first, second = (self.random_folder(f"source/{name}", 100_000) for name in ("first", "second"))
        self.serve_name(first)
        _, name = self.serve_name(second)
        socket = self.host.start_agent(*self.network_flags).env["P2P_AGENT"]
        self.host.env["P2P_AGENT"] = str(self.folder / "absent.sock")
        self.host.mount(name, self.at, "--release", "1", "--agent", socket)
        self.assert_files(first, self.at)

    def test_a_url_with_another_digest_is_not_mounted(self):
        origin = self.serve_url(self.random_file("source/data.bin", MIB))
        mount = self.host.start_mount(origin.url, self.at, "--sha256", "ab" * 32)
        self.assertEqual(mount.wait(), CORRUPT, mount.error_text())
        self.assertNotIn("is mounted at", mount.error_text())


@unittest.skipUnless(os.geteuid() == 0, "only root can mount a tmpfs and switch users")
class AsRoot(Scenario):
    def small_disk(self):
        disk = self.host.folder / "disk"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "none", disk], check=True)
        self.addCleanup(subprocess.run, ["umount", "-l", disk], check=True)
        return disk

    @needs_fuse
    def test_a_mount_larger_than_the_caches_disk_evicts(self):
        self.assertEqual(self.read_large_mount("--cache", self.small_disk()).stop(), OK)

    @needs_fuse
    def test_a_mount_larger_than_the_agents_disk_evicts_and_leaves_room_for_a_fetch(self):
        self.host.store = self.small_disk() / "store"
        self.host.start_agent()
        self.read_large_mount()
        self.fetch_beside_large_mount()

    def test_an_older_version_that_the_agent_cannot_read_is_reused(self):
        self.start_cluster()
        self.serve_folder()
        older = self.older_version(self.source)
        for path in (older, *files_in(older)):
            path.chmod(0o700)
        self.folder.chmod(0o755)
        try:
            for path in (self.host.folder, self.host.folder / "tmp"):
                os.chown(path, NOBODY, NOBODY)
        except OSError as error:
            self.skipTest(f"there is no second user here: {error}")
        self.host.start_agent(*self.network_flags, binary=self.public_binary(), user=NOBODY, group=NOBODY, extra_groups=())
        self.host.run("fetch", self.link, "-o", self.got, "--from", older)
        self.assert_files(self.source, self.got)
        self.assert_copies(self.relay, self.source, least=0.5, most=0.56)
        self.assertEqual([entry["state"] for entry in self.host.listed().values()], ["complete"])


if __name__ == "__main__":
    unittest.main()
