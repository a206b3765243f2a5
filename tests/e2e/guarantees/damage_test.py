"""Damaged stores, wrong origins and stalling peers: a success has the right bytes, and a bad copy is fetched again."""

import contextlib
import http.client
import os
import shutil
import signal

from tests.kit.harness import OK, UNREACHABLE, flip_bytes
from tests.kit.hosts import CHUNK, MIB, Host, Hosts, digest, files_in, http_get, needs_fuse
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import DEADLINE, wait_until
from tests.kit.wire import Relay

MODEL = "/hf/team/model/resolve/main/data.bin"


def rot(path):
    """Flips one bit, and keeps the size and the time."""
    with open(path, "rb") as file:
        flip_bytes(path, [os.lseek(file.fileno(), 0, os.SEEK_DATA) + 999])


def truncate(path):
    os.truncate(path, 500)


DAMAGES = (rot, truncate, os.remove)


def damage_below(folder, how, name):
    [path] = [each for each in files_in(folder) if each.name == name and not {"removed", "damaged"} & set(each.parts)]
    path.chmod(0o644)
    how(path)


def drop_page_cache(root):
    for path in files_in(root):
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def wait_served(host):
    wait_until(lambda: all(each["activity"] == "serving" for each in host.listed().values()), "all is served")


class Contents(Hosts):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.source = self.random_folder("source", MIB)
        self.relay, self.link = self.serve_link(self.source)
        self.host = Host(self, "host")
        self.at = self.folder / "mounted"

    def check_repairs(self, read, restart=False):
        self.host.start_agent(*self.network_flags).run("fetch", self.link, "--store-only")
        read()
        for how in DAMAGES:
            damage_below(self.host.store, how, "a.bin")
            if restart:
                self.host.agent.stop(signal.SIGKILL)
                self.host.restart_agent()
            read()
            wait_served(self.host)
        self.assertRegex(http_get(self.host.http, "/metrics")[1].decode(), r"p2p_agent_damaged_copies_total [1-9]")
        self.assert_copies(self.relay, self.source, most=2)  # intact files are not fetched again

    def read_by_http(self):
        status, body = http_get(self.host.http, f"/content/{self.link[6:49]}/a.bin")
        self.assertEqual((status, digest(body)), (200, digest((self.source / "a.bin").read_bytes())))

    def test_http_repairs(self):
        self.check_repairs(self.read_by_http)

    def test_http_repairs_after_a_restart(self):
        self.check_repairs(self.read_by_http, restart=True)

    def test_a_repair_leaves_a_linked_copy_alone(self):
        got = self.folder / "got"
        self.host.start_agent(*self.network_flags).run("fetch", self.link, "-o", got, "--copy", "link")
        damage_below(got, rot, "a.bin")
        changed = digest((got / "a.bin").read_bytes())
        self.read_by_http()
        self.assertEqual(digest((got / "a.bin").read_bytes()), changed)
        self.assert_copies(self.relay, self.source, most=1.1)

    def test_a_fetch_repairs(self):
        def read():
            self.host.run("fetch", self.link, "-o", self.folder / "got", "--overwrite")
            self.assert_files(self.source, self.folder / "got")
        self.check_repairs(read)

    @needs_fuse
    def test_a_live_mount_repairs(self):
        def read():
            if not self.at.exists():
                self.host.mount(self.link, self.at)
            drop_page_cache(self.at)
            self.assert_files(self.source, self.at)
        self.check_repairs(read)

    @needs_fuse
    def test_a_mount_repairs_its_own_partial_cache(self):
        for how in DAMAGES:
            mount = self.host.mount(self.link, self.at, "--on-demand", "--only", "a.bin", *self.network_flags)
            for _ in range(2):
                drop_page_cache(self.at)
                self.assert_files(self.source, self.at, ["a.bin"])
                with contextlib.suppress(ValueError):  # a deleted file stays readable while it is open
                    damage_below(self.host.folder, how, "a.bin")
            self.assertEqual(mount.stop(), OK)

    @needs_fuse
    def test_a_mount_without_a_source_fails_only_the_damaged_file(self):
        self.host.start_agent("--max-size", "4MiB", *self.network_flags).run("fetch", self.link, "--store-only")
        self.stop_seeder()
        damage_below(self.host.store, rot, "a.bin")
        self.host.mount(self.link, self.at, "--stall-timeout", "1")
        self.assertRaises(OSError, (self.at / "a.bin").read_bytes)
        self.assert_files(self.source / "b.bin", self.at / "b.bin")

    def test_two_damaged_copies_repair_each_other(self):
        hosts = {"a.bin": self.host, "c.bin": Host(self, "other")}
        for host in hosts.values():
            host.start_agent(*self.network_flags).run("fetch", self.link, "--store-only")
        self.stop_seeder()
        for name, host in hosts.items():
            damage_below(host.store, rot, name)
        fetches = {host: host.start("fetch", self.link, "-o", host.folder / "got") for host in hosts.values()}
        for host, fetch in fetches.items():
            self.assertEqual(fetch.wait(), OK)
            self.assert_files(self.source, host.folder / "got")

    def test_a_store_that_is_emptied_under_the_agent_works_on(self):
        self.host.start_agent(*self.network_flags).run("fetch", self.link, "--store-only")
        shutil.rmtree(self.host.store)
        self.host.run("fetch", self.link, "-o", self.folder / "got")
        self.assert_files(self.source, self.folder / "got")

    def test_seeding_a_good_path_replaces_a_damaged_copy(self):
        self.host.start_agent(*self.network_flags).run("fetch", self.link, "--store-only")
        self.stop_seeder()
        damage_below(self.host.store, rot, "a.bin")
        self.host.run("seed", self.source, "--chunk-size", CHUNK)
        Host(self, "other").run("fetch", self.link, "-o", self.folder / "got", *self.network_flags)
        self.assert_files(self.source, self.folder / "got")

    def test_a_seeded_path_gets_its_manifest_back(self):
        link = self.host.start_agent(*self.network_flags).run("seed", self.source).first_line()
        self.host.agent.stop()
        damage_below(self.host.store, truncate, "manifest")
        self.host.restart_agent()
        wait_until(lambda: self.host.listed()["source"]["activity"] == "idle", "the damage is found")
        self.host.run("fetch", link, "-o", self.folder / "got")
        self.assert_files(self.source, self.folder / "got")

    def test_a_waiting_fetch_returns_to_an_agent_that_lacked_the_content(self):
        self.stop_seeder()
        link = self.host.start_agent(*self.network_flags).run("seed", self.source).first_line()
        self.host.run("rm", "source")
        fetch = Host(self, "other").start("--verbose", "fetch", link, "-o", self.folder / "got", *self.network_flags)
        fetch.wait_line(fetch.err, lambda line: "does not serve" in line)
        self.host.run("seed", self.source)
        self.assertEqual(fetch.wait(), OK)

    def test_a_detached_fetch_by_a_dead_link_blocks_no_other(self):
        self.host.start_agent(*self.network_flags).run("fetch", f"{self.link[:49]}#{'A' * 43}", "--detach")
        self.host.run("fetch", self.link, "-o", self.folder / "got")
        self.assert_files(self.source, self.folder / "got")

    def test_a_damaged_release_does_not_become_current(self):
        app, second = self.folder / "app", self.serve_link(self.random_folder("second", 1000))[1]
        self.host.start_agent(*self.network_flags).run("deploy", app, "release", self.link)
        first = (app / "current").resolve()
        self.host.run("deploy", app, "release", second)
        (first / "upload").write_text("data")
        damage_below(first, rot, "a.bin")
        self.assert_refused(self.host.start("deploy", app, "rollback", second), (8, "previous release .* is corrupt"))
        self.host.run("deploy", app, "release", first.name)
        self.assert_files(self.source, app / "current")
        self.assertEqual([path.read_text() for path in app.glob("releases/.*damaged*/upload")], ["data"])

        self.host.run("deploy", app, "release", second)
        damage_below(first, os.remove, "a.bin")
        self.host.run("deploy", app, "rollback", second)
        self.assert_files(self.source, app / "current")

        self.host.run("deploy", app, "release", second)
        (first / "a.bin").write_text("rewritten by the application")
        os.utime(first / "a.bin", (0, 0))  # as cp -p does
        self.assertIn("the changes are kept", self.host.run("deploy", app, "rollback", second).error_text())

    @needs_fuse
    def test_a_mounted_part_repairs(self):
        mount = self.host.start_agent(*self.network_flags).mount(self.link, self.at, "--only", "a.bin")
        mount.wait_line(mount.err, lambda line: "download complete" in line)
        damage_below(self.host.store, rot, "a.bin")
        self.assert_files(self.source, self.at, ["a.bin"])

    def test_a_resumed_fetch_hashes_what_it_kept(self):
        self.relay.hold_at(2 * MIB)
        got = self.host.folder / "got"
        fetch = self.host.start("fetch", self.link, "-o", got, *self.network_flags)
        wait_until(lambda: self.relay.is_holding() and list(self.host.folder.glob(".got*/journal")), "there is a journal", fetch)
        fetch.stop(signal.SIGKILL)
        for path in self.host.folder.glob(".got*/**/*.bin"):
            rot(path)
        self.relay.reset()
        self.host.run("fetch", self.link, "-o", got, *self.network_flags)
        self.assert_files(self.source, got)

    @needs_fuse
    def test_a_changed_file_has_another_time_and_hosts_agree(self):
        def time_on(name, link):
            Host(self, name).mount(link, self.folder / f"{name}.mounted", *self.network_flags)
            return int((self.folder / f"{name}.mounted/a.bin").stat().st_mtime)
        first = time_on("one", self.link)
        self.assertEqual(time_on("two", self.link), first)
        self.stop_seeder()
        self.random_folder("source", MIB)
        self.assertNotEqual(time_on("three", self.serve_link(self.source)[1]), first)


class Blobs(Hosts):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.source = self.random_file("source/data.bin", 2 * MIB + 1000)
        self.data = self.source.read_bytes()
        self.origin = self.serve_url(self.source)

    def start_mirror(self, name):
        host = Host(self, name)
        host.mirror = reserved_address()
        return host.start_agent("--images", host.mirror, "--hub", f"http://{self.origin.address}",
                                "--registry", f"r.test=http://{self.origin.address}", *self.network_flags)

    def get(self, host, **headers):
        connection = http.client.HTTPConnection(host.mirror, timeout=DEADLINE)
        self.addCleanup(connection.close)
        connection.request("GET", MODEL, headers=headers)
        return connection.getresponse()

    def check_pull(self, host):
        self.assertEqual(digest(self.get(host).read()), digest(self.data))
        wait_served(host)

    def test_a_damaged_file_is_read_from_its_origin_again(self):
        host = self.start_mirror("host")
        self.check_pull(host)
        for restart in (False, True):
            for how in DAMAGES:
                damage_below(host.store, how, "data")
                if restart:
                    host.agent.stop()
                    host.restart_agent()
                self.check_pull(host)

    def test_a_damaged_copy_stalls_no_other_host(self):
        holder = self.start_mirror("holder")
        self.check_pull(holder)
        for how in DAMAGES:
            damage_below(holder.store, how, "data")
            other = self.start_mirror(how.__name__)
            self.check_pull(other)
            self.assertNotIn("corrupt chunk", other.agent.error_text())
            holder.agent.stop()
            holder = other

    def test_the_stall_timeout_ends_the_retries_of_an_origin_that_is_down(self):
        fetch = ("fetch", self.origin.url, "--sha256", self.origin.sha256)
        holder = self.start_mirror("holder")
        holder.run(*fetch, "--store-only")
        damage_below(holder.store, rot, "data")
        self.origin.close()
        failed = Host(self, "host").start(*fetch, "-o", self.folder / "got", "--stall-timeout", "1s", *self.network_flags)
        self.assert_refused(failed, (UNREACHABLE, "cannot read " + self.origin.url))
        self.assertNotIn("consecutive attempts", failed.error_text())

    def test_a_stalling_peer_does_not_block_the_origin(self):
        port = free_port()
        relay = self._own(Relay(port), hold_at=MIB)
        holder = Host(self, "holder")
        socket = holder.folder / "agent.sock"
        agent = holder.start("agent", "--store", holder.store, "--socket", socket, "--listen", f"127.0.0.1:{port}",
                             "--advertise", relay.address, *self.network_flags)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        del holder.env["P2P_NO_AGENT"]
        holder.run("fetch", self.origin.url, "--sha256", self.origin.sha256, "--store-only", "--agent", socket)
        self.check_pull(self.start_mirror("host"))
        self.assertGreater(relay.sent, 0)

    def test_a_lying_peer_does_not_block_the_origin(self):
        # The liar reads half of a wrong file under the right digest, and so never gets to check it.
        wrong = self.serve_url(self.random_file("wrong/data.bin", len(self.data)), hold_at=MIB)
        fetch = self.start_mirror("liar").start("fetch", wrong.url, "--sha256", self.origin.sha256, "--store-only")
        wait_until(wrong.is_holding, "the liar has chunks", fetch)
        host = self.start_mirror("host")
        fetch = host.start("fetch", self.origin.url, "--sha256", self.origin.sha256, "-o", self.folder / "got")
        # The liar can win the turn of the retry too and stall once more, so each attempt has its own deadline.
        wait_until(lambda: "retrying without the chunks that this peer signed" in host.agent.error_text(), "the host retries", fetch)
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assertEqual(digest((self.folder / "got").read_bytes()), digest(self.data))

    def test_a_failed_repair_keeps_the_pin(self):
        host = self.start_mirror("host")
        fetch = ("fetch", self.origin.url, "--sha256", self.origin.sha256)
        host.run(*fetch, "--store-only", "--pin")
        damage_below(host.store, rot, "data")
        self.origin._server.data = self.data[::-1]
        self.assert_refused(host.start(*fetch, "-o", self.folder / "got"), (8, "SHA-256"))
        self.origin.replace(self.source)
        host.run(*fetch, "-o", self.folder / "got")
        self.assertTrue(host.listed()[self.origin.url]["pinned"])

    def test_a_pinned_url_stays_until_its_next_version_is_complete(self):
        self.origin.replace(self.source, etag=False)
        host = self.start_mirror("host")
        host.run("fetch", self.origin.url, "--store-only", "--pin")
        first = host.listed()[self.origin.url]["id"]
        self.origin.hold_at(self.origin.sent + MIB)
        fetch = host.start("fetch", self.origin.url, "--store-only")
        wait_until(self.origin.is_holding, "half is read", fetch)
        self.assertIn(first, [each["id"] for each in host.run("list", "--json").json_lines()])
        self.origin.release()
        self.assertEqual(fetch.wait(), OK)
        self.assertEqual([(each["id"] == first, each["pinned"]) for each in host.run("list", "--json").json_lines()], [(False, True)])

    def test_no_response_completes_with_a_wrong_byte(self):
        host = self.start_mirror("host")
        self.origin._server.data = bytes([self.data[0] ^ 1]) + self.data[1:]
        for headers in ({"Range": "bytes=0-"}, {}):
            self.origin.hold_at(self.origin.sent + MIB)
            response = self.get(host, **headers)
            self.assertEqual(len(response.read(1000)), 1000)
            self.origin.release()
            self.assertRaises((http.client.IncompleteRead, ConnectionError), response.read)
        self.assertEqual(self.get(host).status, 502)
        # A client that resumes has the wrong byte already, so it gets the whole file.
        self.origin.replace(self.source)
        response = self.get(host, Range="bytes=1000-")
        self.assertEqual((response.status, digest(response.read())), (200, digest(self.data)))
