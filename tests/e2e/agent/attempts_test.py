"""What follows a failed attempt: a command skips the store, waits for the agent, runs without it, or fails with the real cause."""

import concurrent.futures
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import unittest

from tests.e2e.agent.own_target_test import LINK, URL, Sources, inodes
from tests.e2e.agent.small_store_test import NOTICE
from tests.e2e.object_stores.live_objects_test import cases
from tests.e2e.object_stores.sync_test import PREFIX, stored_bytes
from tests.e2e.support.builds import Builds
from tests.kit.harness import BINARY, CORRUPT, DISK_FULL, LIMIT, OK, REFUSED, UNREACHABLE, flip_bytes
from tests.kit.hosts import MIB, needs_fuse, wait_release
from tests.kit.object_stores import Mock
from tests.kit.ports import free_port
from tests.kit.waiting import DEADLINE, eventually, wait_until

WEB, PART, ARCHIVE = "web", "part", "archive"
COPY = ("--copy", "copy")
WAITING, RESTARTED, BYPASSED = "waiting for the agent", "the agent has restarted; retrying", "running without the agent"
AGENT_IS_UP = "the agent is up"
PROXY_ADVICE = "(?s)has http_proxy, but the agent has no proxy.*systemctl edit"
FULL_STORE = "no space|only to the target|unpinning"
NOBODY = 65534


def wait_log(process, text):
    process.wait_line(process.err, lambda line: text in line)


class Attempts(Sources):
    def setUp(self):
        super().setUp()
        self.env = {name: value for name, value in self.env.items() if not name.lower().endswith("_proxy")}
        self.env["P2P_TEST_RECONNECT_TIME"] = "0"

    def offer(self, kind, hold_at=None):
        """Serves 1.7 MiB. Returns the byte counter, the source with its flags, and the expected files."""
        if kind == WEB:
            origin = self.serve_url(path := self.random_file("model.bin", self.total()), hold_at)
            return origin, (origin.url,), {".": path.read_bytes()}
        if kind == ARCHIVE:
            origin, link = self._serve(("seed", self.write_files(), "--archive"), hold_at)
            return origin, (link,), self.files
        if kind == PART:
            origin, link = self.serve(LINK, hold_at)
            return origin, (link, "--only", "*.bin"), {name: data for name, data in self.files.items() if name.endswith(".bin")}

        origin, source = self.serve(kind, hold_at)
        return origin, (source,), self.files

    def binary_after(self, script):
        """A stand-in for the binary, which first runs the script in a mount namespace of its own."""
        command = ("unshare", "-m", "sh", "-ec", f'{script}; exec "$@"', "sh")
        if subprocess.run([*command, "true"], capture_output=True).returncode:
            self.skipTest(f"cannot run this in a mount namespace: {script}")
        return Builds.launcher(self, "launcher", *command, BINARY)


class SameDisk(Attempts):
    """The disk of the store and the target has space for one copy, but not for two."""

    def tight_host(self):
        return self.host_on_disk(3 * MIB).start_agent("--min-free", 0)

    def assert_skips_store(self, host, command, kind, *flags, **options):
        origin, source, files = self.offer(kind)
        arguments = (*source, "-o", host.got) if command == "fetch" else (host.got, "release", *source)
        said = host.run(command, *arguments, *flags, **options).error_text()

        self.assertRegex(said, f"the agent's store has no space for .*, so it {NOTICE}")
        self.assertNotIn(BYPASSED, said)
        self.assert_has(host.got if command == "fetch" else (host.got / "current").resolve(), files)
        self.assertEqual(stored_bytes(host), 0)
        self.assertLess(origin.sent, 1.5 * self.total(), "the store was skipped only after the download")

    @cases(*(("fetch", kind) for kind in (LINK, PART, WEB, URL)), ("deploy", LINK))
    def test_a_real_copy_skips_the_store(self, command, kind):
        self.assert_skips_store(self.tight_host(), command, kind, *COPY)

    @cases(("fetch", ARCHIVE), ("deploy", ARCHIVE), ("fetch", PART))
    def test_a_content_that_is_never_linked_skips_the_store(self, command, kind):
        self.put("unselected")
        self.assert_skips_store(self.tight_host(), command, kind)

    @unittest.skipUnless(os.geteuid() == 0, "needs root, to run a command as another user")
    @cases(*(("fetch", kind) for kind in (LINK, PART, WEB, URL)), ("deploy", LINK))
    def test_another_user_skips_the_store(self, command, kind):
        if pathlib.Path("/proc/sys/fs/protected_hardlinks").read_text() == "0\n":
            self.skipTest("any user may hard-link any file here")
        host = self.tight_host()
        self.folder.chmod(0o755)
        for path in (host.folder, host.folder / "tmp", host.folder / "agent.sock"):
            path.chmod(0o777)
        host.env |= {"XDG_STATE_HOME": str(host.folder / "theirs"), "HOME": str(host.folder)}

        self.assert_skips_store(host, command, kind, binary=self.public_binary(), user=NOBODY, group=NOBODY)

    @cases((LINK,), (WEB,), (URL,))
    def test_the_agents_user_gets_hard_links(self, kind):
        host, (_, source, files) = self.tight_host(), self.offer(kind)
        self.assertNotIn(NOTICE, host.run("fetch", *source, "-o", host.got).error_text())
        self.assert_has(host.got, files)
        self.assertLessEqual(inodes(host.got), inodes(host.store))

    def test_a_content_that_fits_twice_is_stored(self):
        self.sync(host := self.host_on_disk(5 * MIB).start_agent("--min-free", 0), *COPY)
        self.assertEqual(stored_bytes(host), self.total())

    @cases((LINK,), (URL,))
    def test_a_pin_fails(self, kind):
        host, (_, source, _) = self.tight_host(), self.offer(kind)
        self.assert_refused(host.start("fetch", *source, "-o", host.got, *COPY, "--pin"), (DISK_FULL, "no space"))
        self.assertFalse(host.got.exists())


class SkippedStore(Attempts):
    def small_host(self):
        return self.host().start_agent("--min-free", 0, "--max-size", "512KiB")

    def lose_agent(self, host, kind, *flags, ending=signal.SIGKILL):
        """Ends the agent in the middle of a download. Returns the waiting fetch, and the expected files."""
        origin, source, files = self.offer(kind, hold_at=MIB)
        fetch = host.start("fetch", *source, "-o", host.got, *flags)
        wait_log(fetch, NOTICE)
        wait_until(lambda: origin.sent >= MIB, "the download stalls", fetch)

        host.agent.stop(ending)
        origin.release() if kind == URL else origin.reset()
        wait_log(fetch, WAITING)
        return fetch, files

    @cases(*((kind, signal.SIGKILL) for kind in (LINK, PART, WEB, URL)), (PART, signal.SIGTERM), (URL, signal.SIGTERM))
    def test_a_fetch_survives_a_restart(self, kind, ending):
        fetch, files = self.lose_agent(host := self.small_host(), kind, "--stall-timeout", DEADLINE, ending=ending)
        host.restart_agent()

        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assertIn(RESTARTED, fetch.error_text())
        self.assertNotIn(BYPASSED, fetch.error_text())
        self.assert_has(host.got, files)

    @cases((PART,), (WEB,), (URL,))
    def test_a_fetch_goes_on_alone_if_the_agent_stays_down(self, kind):
        fetch, files = self.lose_agent(host := self.small_host(), kind, "--stall-timeout", "10s")
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assertIn(BYPASSED, fetch.error_text())
        self.assert_has(host.got, files)

    @cases((URL, True), (LINK, False))
    def test_the_agent_flag_or_a_whole_link_fails_if_the_agent_stays_down(self, kind, has_flag):
        host = self.small_host()
        fetch, _ = self.lose_agent(host, kind, "--stall-timeout", "10s", *["--agent", host.env["P2P_AGENT"]] * has_flag)
        self.assert_refused(fetch, (UNREACHABLE, "agent"))
        self.assertNotIn(BYPASSED, fetch.error_text())
        self.assertFalse(host.got.exists())

    @cases((URL,), (LINK,), (PART,))
    def test_a_fetch_survives_the_deletion_of_the_copy_that_it_reads(self, kind):
        for number in range(1000):  # so that the copy is still running at the deletion
            self.put(f"small/{number}.bin", os.urandom(10))
        host, (_, source, files) = self.small_host(), self.offer(kind)
        host.run("fetch", source[0], "-o", first := host.folder / "first")

        fetch = host.start("fetch", *source, "-o", host.got)
        eventually(lambda: fetch.process.poll() is not None or any(host.folder.glob(".got.*")), DEADLINE, pause=0.001)
        fetch.process.send_signal(signal.SIGSTOP)
        shutil.rmtree(first)
        fetch.process.send_signal(signal.SIGCONT)

        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assert_has(host.got, files)

    def test_the_deletion_of_a_copy_that_is_being_read_does_not_overfill_the_store(self):
        host, (origin, (url,), _) = self.small_host(), self.offer(WEB)
        host.run("fetch", url, "-o", first := host.folder / "first")

        # This stands for a command that is about to copy the file.
        with socket.socket(socket.AF_UNIX) as command, command.makefile("r") as lines:
            command.settimeout(DEADLINE)
            command.connect(host.env["P2P_AGENT"])
            request = {"op": "fetch", "url": url, "tell_open": True, "has_fallback": True, "store_only": False}
            command.sendall(json.dumps(request).encode() + b"\n")
            self.assertIn("ready", (json.loads(line)["event"] for line in lines))

            first.unlink()
            host.run("list")  # the agent notices the deletion
            self.assertIn("no space in the store", lines.readline())
        self.assertLess(origin.sent, 1.5 * self.total())

    @cases((WEB,), (URL,), (PART,))
    def test_parallel_jobs_delete_their_copies_at_once(self, kind):
        for number in range(60):
            self.put(f"small/{number}.bin", os.urandom(10))
        host, (_, source, files) = self.small_host(), self.offer(kind)

        def job(number):
            (folder := host.folder / f"job{number}").mkdir()
            host.run("fetch", *source, "-o", folder / "got")
            self.assert_has((folder / "got").rename(folder / "deleted"), files)  # the path vanishes before the slow comparison
            shutil.rmtree(folder)

        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            list(pool.map(job, range(18)))


@needs_fuse
class Mounts(Attempts):
    @cases(("put", "added"), ("put", "d/4.bin"), ("drop", "d/4.bin"))
    def test_a_bucket_keeps_its_listing_across_a_restart(self, change, changed):
        host, listed = self.host(agent=True), dict(self.files)
        self.s3.hold_at(MIB // 4)
        mount = host.mount(PREFIX, at := self.folder / "mounted")
        wait_until(self.s3.holding.is_set, "the download stalls", mount)

        host.agent.stop()
        getattr(self, change)(changed)
        self.s3.release()
        host.restart_agent()

        for name in sorted(listed.keys() - {changed}):
            self.assertTrue((at / name).read_bytes() == listed[name], name)
        self.assertEqual({str(path.relative_to(at)) for path in at.rglob("*")}, {"d", *listed})
        self.assertIsNone(mount.process.poll(), mount.error_text())
        self.assertEqual(mount.stop(), OK)


class Followers(Attempts):
    """They start before their agent, on a host without its systemd unit."""

    def start_follower(self, host, name, into, *flags):
        """It finds no agent of this machine, but that of `host` at the default path."""
        env = {key: value for key, value in host.env.items() if key not in ("P2P_NO_AGENT", "P2P_AGENT", "P2P_LISTEN")}
        env |= {"XDG_RUNTIME_DIR": str(host.folder), "PATH": f"{host.folder}:{self.env['PATH']}"}
        follower = self.start("follow", name, "--into", into, *flags, env=env, binary=host.isolated)
        follower.wait_line(follower.err, lambda line: "tracker" in line or "is current" in line)
        return follower

    def host_and_name(self):
        self.start_cluster(key=True)
        host = self.host()
        (host.folder / "p2p").symlink_to(".")
        (host.folder / "systemctl").symlink_to("/bin/false")
        host.isolated = self.binary_after("mount -t tmpfs none /run")
        return host, self.serve_name(self.write_files())[1]

    def test_only_a_follower_that_needs_the_agent_and_may_use_it_switches(self):
        host, name = self.host_and_name()
        forbidden = self.start_follower(host, name, "forbidden", "--no-agent")
        independent = self.start_follower(host, name, "independent", *self.key_flags)
        wait_release(independent, 1)
        keyless = self.start_follower(host, name, host.got)

        host.start_agent(*self.network_flags)
        wait_log(keyless, AGENT_IS_UP)
        wait_release(keyless, 1)
        self.assert_has((host.got / "current").resolve(), self.files)
        self.assertTrue(host.listed()["model"]["pinned"])

        self.stop_seeder()
        self.change_readme()
        self.serve_name(self.write_files())
        for follower in (keyless, independent):
            wait_release(follower, 2)
        for follower in (forbidden, independent):
            self.assertIsNone(follower.process.poll())
            self.assertNotIn(AGENT_IS_UP, follower.error_text())
        self.assertFalse((self.folder / "forbidden/current").exists())


class Access(Attempts):
    def proxied_host(self):
        """It has a copy of the prefix. Only its shell has the proxy, without which the endpoint is unreachable."""
        host, endpoint = self.host(agent=True), f"http://127.0.0.1:{free_port()}"

        def respond_as_proxy(request):
            request.decoded = request.decoded.removeprefix(endpoint)
            self.respond(request)
        self.s3.respond = respond_as_proxy

        host.env |= {"AWS_ENDPOINT_URL": endpoint, "http_proxy": self.s3.url, "no_proxy": ""}
        del host.env["P2P_STALL_TIMEOUT"]  # it would wait for the endpoint
        self.write_files().rename(host.got)
        return host

    @staticmethod
    def comparison(command, host):
        return ("verify", PREFIX, host.got) if command == "verify" else ("fetch", PREFIX, "-o", host.got, "--update", "--dry-run", "--rehash")

    def hide_md5s(self):
        """A comparison then has to read the objects."""
        self.s3.headers_of = lambda key: {"ETag": f'"version-{self.s3.times[key]}"'}

    @cases(("verify",), ("fetch",))
    def test_a_comparison_uses_the_shells_proxy(self, command):
        self.hide_md5s()
        host = self.proxied_host()
        self.assertIn(BYPASSED, host.run(*self.comparison(command, host)).error_text())

        flip_bytes(host.got / "d/3.bin", [5])
        process = host.start(*self.comparison(command, host))
        self.assertEqual(process.wait(), CORRUPT if command == "verify" else OK, process.error_text())
        self.assertIn("d/3.bin", f"{process.out}{process.err}")

    @cases(("verify",), ("fetch",))
    def test_a_comparison_with_the_agent_flag_gives_the_proxy_advice(self, command):
        self.s3.headers_of = lambda _: {"Server": "AmazonS3"}  # without checksums, the agent is left out
        host = self.proxied_host()
        process = host.start(*self.comparison(command, host), "--agent", host.env["P2P_AGENT"])
        self.assert_refused(process, (UNREACHABLE, PROXY_ADVICE))
        self.assertNotIn(BYPASSED, process.error_text())

    def test_replicate_gives_the_proxy_advice(self):
        self.start_cluster(key=True)
        self.assert_refused(self.proxied_host().start("replicate", PREFIX, "--copies", 1), (UNREACHABLE, PROXY_ADVICE))

    def assert_verify_needs(self, host, *flags):
        self.hide_md5s()
        self.write_files().rename(host.got)
        self.assertEqual(host.start("verify", PREFIX, host.got).wait(), REFUSED)
        host.run("verify", PREFIX, host.got, *flags)

    @cases((False,), (True,))
    def test_verify_takes_a_header(self, agent):
        self.s3.respond = lambda request: self.respond(request) if request.headers["X-Team"] == "blue" else request.reply(403)
        self.assert_verify_needs(self.host(agent), "--header", "X-Team: blue")

    @cases((False,), (True,))
    def test_verify_takes_no_sign_request(self, agent):
        self.s3.respond = lambda request: request.reply(403) if "Authorization" in request.headers else self.respond(request)
        self.assert_verify_needs(self.log_in(self.host(agent), "ann"), "--no-sign-request")


class OtherLimits(Attempts):
    """They share exit code 9 with a full store, but more space would not help."""

    @cases(("got",), ("-",))
    def test_large_headers_are_no_full_store(self, target):
        origin = self.own(Mock({}))
        origin.respond = lambda request: request.reply(200, "data", {f"X-Padding-{number}": "x" * 9000 for number in range(32)})
        fetch = self.host(agent=True).start("fetch", f"{origin.url}/file", "-o", target)
        self.assert_refused(fetch, (LIMIT, "headers"))
        self.assertNotRegex(fetch.error_text(), FULL_STORE)

    def test_the_memory_limit_is_no_full_store_and_unpins_nothing(self):
        limited = self.binary_after("grep -q ^0:: /proc/self/cgroup; mount -t tmpfs none /sys/fs/cgroup; echo 134217728 >/sys/fs/cgroup/memory.max")
        self.start_cluster(key=True)
        host, follower = self.host().start_agent(*self.network_flags, binary=limited), None
        timeout = ("--stall-timeout", "10s")  # the agent waits so long for a peer with a smaller manifest

        def pins():
            return {entry["id"] for entry in host.run("list", "--json").json_lines() if entry["pinned"]}

        for number in (1, 2):
            host.run("deploy", "deployed", "release", self.serve_link(self.random_folder(f"deployed{number}", 0))[1], "--keep", 2)
            _, name = self.serve_name(self.random_folder(f"followed{number}", 0))
            follower = follower or host.follow(name, host.got, "--keep", 2, *timeout)
            wait_release(follower, number)
            self.stop_seeder()
        self.assertEqual(len(before := pins()), 4)

        large = self.random_file("large/file", 100).parent
        (deep := large.joinpath(*["d" * 250] * 14)).mkdir(parents=True)
        for number in range(20_000):  # 67 MiB of paths; the limit applies only to large manifests
            os.mknod(deep / str(number), 0o644)
        _, link = self.serve_link(large)
        commands = [host.start("fetch", link, "-o", "fetched", *timeout), host.start("deploy", "deployed", "release", link, "--keep", 2, *timeout)]
        self.serve_name(large)

        for process in commands:
            self.assert_refused(process, (LIMIT, "memory limit here is 128 MiB"))
        wait_log(follower, "memory limit here is 128 MiB")
        for process in (*commands, follower):
            self.assertNotRegex(process.error_text(), FULL_STORE)
        self.assertLessEqual(before, pins())


if __name__ == "__main__":
    unittest.main()
