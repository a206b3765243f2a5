"""A target that is written during the agent's download, a target as the only copy, and extra connections."""

import hashlib
import os
import pathlib
import resource
import shutil
import signal
import unittest

from tests.kit.harness import CORRUPT, OK, USAGE, flip_bytes
from tests.kit.hosts import MIB, Host, Hosts, files_in
from tests.kit.ports import reserved_address
from tests.kit.waiting import wait_until

NOBODY = 65534


def bytes_in(folder):
    try:
        return sum(path.stat().st_blocks * 512 for path in files_in(folder)) if folder.exists() else 0
    except FileNotFoundError:  # the fetch has just renamed or removed a file
        return 0


class Fetching(Hosts):
    file_bytes = MIB

    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.host, self.source = Host(self, "host"), self.random_folder("model", self.file_bytes)
        self.got, self.partial = self.host.folder / "got", self.host.folder / ".got.p2p-partial"

    def agent(self, name):
        return Host(self, name).start_agent(*self.network_flags)

    def start_held(self, *arguments):
        fetch = self.host.start("fetch", *arguments, "-o", self.got)
        wait_until(lambda: bytes_in(self.partial) >= MIB // 4, "the target is being written", fetch)
        return fetch


class EarlyCopy(Fetching):
    file_bytes = 6 * MIB

    def setUp(self):
        super().setUp()
        disk = shutil.disk_usage(self.folder)
        if disk.free < disk.total / 8:
            self.skipTest("the disk is too full for a copy during the download")
        self.host.start_agent(*self.network_flags)
        self.flags = ("--copy", "copy", "--down-limit", "8MB/s")

    def test_an_interrupted_copy_leaves_nothing_and_a_suspended_one_delays_nobody(self):
        relay, link = self.serve_link(self.source, hold_at=16 * MIB)
        self.start_held(link, *self.flags).stop(signal.SIGINT)
        self.assertFalse(self.partial.exists())
        relay.release()
        fetch = self.start_held(link, "--copy", "copy", "--down-limit", "1MB/s")
        fetch.process.send_signal(signal.SIGSTOP)
        self.host.run("fetch", link, "--store-only")
        fetch.process.send_signal(signal.SIGCONT)
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assert_files(self.source, self.got)

    def test_a_url_is_placed_only_after_its_check(self):
        (path := self.folder / "file").write_bytes(data := os.urandom(17 * MIB))
        for digest, code in (("0" * 64, CORRUPT), (hashlib.sha256(data).hexdigest(), OK)):
            origin = self.serve_url(path, hold_at=16 * MIB)
            fetch = self.start_held(origin.url, "--sha256", digest, *self.flags)
            origin.release()
            self.assertEqual((fetch.wait(), self.got.exists(), self.partial.exists()), (code, code == OK, False), fetch.error_text())
        self.assertEqual(self.got.read_bytes(), data)

    def test_a_partial_target_that_is_truncated_is_written_again(self):
        for mode in ("copy", "none"):
            (path := self.folder / mode).write_bytes(data := os.urandom(17 * MIB))
            origin = self.serve_url(path, hold_at=8 * MIB)
            fetch = self.start_held(origin.url, "--sha256", hashlib.sha256(data).hexdigest(), "--copy", mode, "--down-limit", "8MB/s")
            os.truncate(self.partial / "data", 0)
            origin.release()
            self.assertEqual(fetch.wait(), OK, fetch.error_text())
            self.assertTrue(self.got.read_bytes() == data)
            self.got.unlink()

    def test_a_partial_target_that_is_overwritten_does_not_come_into_place(self):
        for number, flags in enumerate((["--no-agent", *self.network_flags], ["--copy", "none"], ["--copy", "copy"])):
            (path := self.folder / str(number)).write_bytes(data := os.urandom(17 * MIB))
            relay, link = self.serve_link(path, hold_at=8 * MIB)
            fetch = self.start_held(link, *flags, "--down-limit", "8MB/s")
            with open(self.partial / "data", "r+b", buffering=0) as file:
                file.write(os.urandom(len(data)))
                os.utime(file.fileno(), (0, 0))  # the kernel's clock may not have ticked since p2p's write
            relay.release()
            if fetch.wait() != OK:
                self.assertEqual((fetch.wait(), self.got.exists()), (CORRUPT, False), fetch.error_text())
                self.assertIn("run the same command again", fetch.error_text())
                self.host.run("fetch", link, "-o", self.got, *flags)
            self.assertTrue(self.got.read_bytes() == data)
            self.got.unlink()


class OnlyCopy(Fetching):
    def fetch(self, *arguments):
        return self.host.run("fetch", *arguments, "-o", self.got, "--copy", "none")

    def test_the_target_is_served_while_it_is_unchanged(self):
        self.host.start_agent(*self.network_flags, "--max-size", "1MiB")
        _, link = self.serve_link(self.source)
        self.fetch(link)
        self.stop_seeder()
        self.assertLess(bytes_in(self.host.store), MIB // 4)
        self.assertEqual(self.host.listed()["model"]["source"], str(self.got))
        other = self.agent("other")
        for _ in range(2):
            other.run("gc")
            other.run("fetch", link, "--store-only")
            self.host.agent.stop(signal.SIGKILL)
            self.host.restart_agent()
        flip_bytes(self.got / "a.bin", [5])
        self.fetch(link, "--update")
        self.assertLess(bytes_in(self.host.store), MIB // 4)
        self.host.run("rm", "model")
        self.assert_files(self.source, self.got)
        self.assertEqual((self.got / "a.bin").stat().st_mode, (self.source / "a.bin").stat().st_mode)

    def test_a_url_resumes_in_the_target_and_is_served_from_there(self):
        self.host.start_agent(*self.network_flags)
        path = self.source / "a.bin"
        origin = self.serve_url(path, hold_at=MIB // 2)
        url = (origin.url, "--sha256", hashlib.sha256(path.read_bytes()).hexdigest())
        self.start_held(*url, "--copy", "none").stop(signal.SIGKILL)
        wait_until(lambda: not self.host.listed(), "the entry is gone", self.host.agent)
        origin.release()
        self.assertGreater(self.fetch(*url, "--json").json_lines()[-1]["bytes_reused"], 0)
        self.assertEqual(self.got.read_bytes(), path.read_bytes())
        self.assertEqual(self.agent("other").run("fetch", *url, "--store-only", "--json").json_lines()[-1]["bytes_fetched"], path.stat().st_size)

    def test_another_request_outlives_the_command(self):
        self.host.start_agent(*self.network_flags)
        relay, link = self.serve_link(self.source, hold_at=MIB)
        first = self.start_held(link, "--copy", "none")
        self.host.run("fetch", link, "--detach")
        first.stop(signal.SIGKILL)
        relay.release()
        self.host.run("fetch", link, "-o", self.folder / "second")
        self.assert_files(self.source, self.folder / "second")

    def test_a_failed_write_of_a_url_fails_only_its_own_command(self):
        self.host.start_agent(*self.network_flags)
        path = self.source / "a.bin"
        origin = self.serve_url(path, hold_at=MIB // 2)
        url = (origin.url, "--sha256", hashlib.sha256(path.read_bytes()).hexdigest())
        first = self.start_held(*url, "--copy", "none")
        second = self.host.start("fetch", *url, "-o", self.folder / "second", "--json")
        second.first_line()
        resource.prlimit(first.process.pid, resource.RLIMIT_FSIZE, (MIB // 2, MIB // 2))
        origin.release()
        self.assertEqual(second.wait(), OK, second.error_text())
        self.assertNotEqual(first.wait(), OK)
        self.assertEqual((self.folder / "second").read_bytes(), path.read_bytes())

    def test_store_only_moves_the_content_into_the_store(self):
        self.host.start_agent(*self.network_flags)
        _, link = self.serve_link(self.source)
        self.assert_refused(self.host.start("fetch", link, "-o", self.got, "--copy", "none", "--pin"), (USAGE, "--copy none"))
        self.fetch(link)
        self.stop_seeder()
        self.host.run("fetch", link, "--store-only")
        shutil.rmtree(self.got)
        self.fetch(link)
        self.assert_files(self.source, self.got)

    def test_a_pin_moves_it_too(self):
        self.host.start_agent(*self.network_flags)
        _, link = self.serve_link(self.source)
        self.fetch(link)
        self.stop_seeder()
        self.host.run("pin", "model")
        shutil.rmtree(self.got)
        self.host.run("gc")
        self.fetch(link)
        self.assert_files(self.source, self.got)

    def test_store_only_by_name_moves_it_too(self):
        self.host.start_agent(*self.network_flags)
        _, link = self.serve_link(self.source)
        self.fetch(link)
        self.host.run("fetch", "model", "--store-only")
        self.stop_seeder()
        shutil.rmtree(self.got)
        self.fetch(link)
        self.assert_files(self.source, self.got)

    def test_verify_reports_a_changed_target(self):
        self.host.start_agent(*self.network_flags)
        self.fetch(self.serve_link(self.source)[1])
        flip_bytes(self.got / "a.bin", [5])
        self.assertEqual(self.host.start("verify", "model").wait(), CORRUPT)
        self.assertLess(bytes_in(self.host.store), MIB // 4)

    def test_a_suspended_command_gives_way(self):
        self.host.start_agent(*self.network_flags)
        relay, link = self.serve_link(self.source, hold_at=MIB)
        first = self.start_held(link, "--copy", "none")
        first.process.send_signal(signal.SIGSTOP)
        relay.release()
        self.host.run("fetch", link, "-o", self.folder / "second")
        first.process.send_signal(signal.SIGCONT)
        self.assertEqual(first.wait(), OK, first.error_text())
        self.assert_files(self.source, self.got)

    def test_written_chunks_are_served_without_the_command(self):
        self.host.start_agent(*self.network_flags)
        other = self.agent("other")
        for source in (self.source, self.source / "a.bin"):
            with self.subTest(source.name):
                _, link = self.serve_link(source, hold_at=MIB // 2)
                first = self.start_held(link, "--copy", "none")
                self.stop_seeder()
                wait_until(lambda: self.host.listed()[source.name]["bytes_verified"] <= bytes_in(self.partial), "all is written", first)
                first.process.send_signal(signal.SIGSTOP)
                other.run("fetch", link, "--detach")
                wait_until(lambda: other.listed()[source.name]["bytes_verified"], "a peer gets a chunk", self.host.agent)
                first.stop(signal.SIGKILL)
                shutil.rmtree(self.partial)

    def test_the_agent_needs_no_access_to_the_target(self):
        self.folder.chmod(0o755)
        try:
            for path in (self.host.folder, self.host.folder / "tmp", *self.folder.glob("*.key")):
                os.chown(path, NOBODY, NOBODY)
        except OSError as error:
            self.skipTest(f"there is no second user here: {error}")
        self.host.start_agent(*self.network_flags, binary=self.public_binary(), user=NOBODY, group=NOBODY, extra_groups=())
        self.got = self.folder / "private/got"
        self.got.parent.mkdir(0o700)
        self.assertIn("cannot serve this copy", self.fetch(self.serve_link(self.source)[1]).error_text())
        self.assert_files(self.source, self.got)
        wait_until(lambda: not self.host.listed(), "the entry is gone", self.host.agent)


class Connections(Fetching):
    file_bytes = 4 * MIB

    def test_a_second_connection_is_tried_unless_the_peer_has_a_limit(self):
        def is_tried(*limit):
            seeder = self.publisher.start("seed", self.source, "--listen", reserved_address(), *limit, *self.network_flags)
            fetch = self.host.run("fetch", seeder.first_line(), "-o", self.got, "--overwrite", "--json", "-v", *self.network_flags)
            self.assertLessEqual(max(event.get("peers", 0) for event in fetch.json_lines()), 1)
            self.assert_files(self.source, self.got)
            seeder.stop()
            return "opened an extra connection" in fetch.error_text()

        # A trial needs a download of many round trips, and those are long on a busy machine.
        rate = next((rate for rate in ("5MB/s", "2MB/s", "700kB/s") if is_tried("--up-limit", rate)), None)
        self.assertIsNotNone(rate)
        self.assertFalse(is_tried("--peer-up-limit", rate))

    def test_small_contents_share_the_seeders_load_and_keep_no_connections(self):
        self.key_flags = ()
        self.start_cluster()
        seeder, *hosts = [self.agent(name) for name in "sabc"]
        links = [seeder.run("seed", self.random_file(f"small/{number}", 1000)).first_line() for number in range(150)]
        for host in hosts:
            for link in links:
                host.run("fetch", link, "--detach")
            wait_until(lambda: host.run("status", "--json").json_lines()[0]["complete"] == len(links), "all are fetched", host.agent)
            descriptors = pathlib.Path(f"/proc/{host.agent.process.pid}/fd")
            wait_until(lambda: sum(each.is_socket() for each in descriptors.iterdir()) < 80, "connections are closed", host.agent)
        self.assertLess(seeder.run("status", "--json").json_lines()[0]["sent_bytes"], 1.7 * 1000 * len(links))

    def test_a_fetch_that_waits_with_a_stale_link_gives_way_to_the_new_link(self):
        self.key_flags = ()
        self.start_cluster()
        seeder, host = self.agent("seeder"), self.agent("fetcher")
        stale = host.start("fetch", seeder.run("seed", self.source).first_line(), "--store-only", "--stall-timeout", "0", "--down-limit", "200kB/s")
        wait_until(lambda: host.listed().get("model", {}).get("bytes_verified"), "the fetch has met the seeder", stale)
        seeder.run("rm", "model")
        seeder.agent.stop()
        link = seeder.restart_agent().run("seed", self.source).first_line()
        before = host.listed()["model"]["bytes_verified"]
        fetch = host.start("fetch", link, "-o", self.got)
        wait_until(lambda: host.listed()["model"]["bytes_verified"] > before + MIB // 8, "the download goes on", fetch, stale)
        stale.stop()
        self.assert_fetched(fetch, self.source, self.got)

    def test_a_stale_link_that_nobody_rejects_gives_way_too(self):
        self.key_flags = ()
        self.start_cluster()
        gone, seeder, host = self.agent("gone"), self.agent("seeder"), self.agent("fetcher")
        old = gone.run("seed", self.source).first_line()
        gone.agent.stop()
        stale = host.start("fetch", old, "--store-only", "--stall-timeout", "0")
        wait_until(host.listed, "the fetch has reached the agent", stale)
        link = seeder.run("seed", self.source).first_line()
        host.run("inspect", link)
        self.assert_fetched(host.start("fetch", link, "-o", self.got), self.source, self.got)
        self.assertEqual(stale.wait(), OK)

    def test_a_seeder_that_is_named_during_a_download_is_tried_when_the_first_is_gone(self):
        host = Host(self, "fetcher").start_agent(*self.key_flags)
        first, link = self.seed(self.source, "--no-agent", *self.key_flags, "--up-limit", "200kB/s")
        host.run("fetch", link, "--detach")
        wait_until(lambda: host.listed().get("model", {}).get("bytes_verified"), "the download has a source", host.agent)
        env = {"XDG_STATE_HOME": str(self.folder / "second")}
        second = self.start("seed", self.source, "--no-agent", *self.key_flags, "--listen", "127.0.0.1:0", env=env)
        host.run("fetch", second.first_line(), "--detach")
        first.stop(signal.SIGKILL)
        wait_until(lambda: host.listed()["model"]["state"] == "complete", "the second seeder delivers", host.agent)

    def test_a_wrong_link_does_not_replace_a_detached_fetch(self):
        self.key_flags = ()
        self.start_cluster()
        seeder, host = self.agent("seeder"), self.agent("fetcher")
        link = seeder.run("seed", self.source).first_line()
        seeder.agent.stop()
        host.run("fetch", link, "--detach")
        host.run("fetch", f"{link.partition('#')[0]}#{'B' * 42}A", "--detach")
        seeder.restart_agent()
        wait_until(lambda: host.listed().get("model", {}).get("state") == "complete", "the right link is used", host.agent)

    def test_commands_beyond_the_limit_wait(self):
        self.host.start_agent(*self.network_flags, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (192, 192)))
        relay, link = self.serve_link(self.source, hold_at=MIB)
        fetches = [self.host.start("fetch", link, "--store-only") for _ in range(16)]
        wait_until(lambda: any("maximum number of commands" in each.error_text() for each in fetches), "a command is queued", self.host.agent)
        self.host.run("status")
        relay.release()
        self.assertEqual({each.wait() for each in fetches}, {OK})


if __name__ == "__main__":
    unittest.main()
