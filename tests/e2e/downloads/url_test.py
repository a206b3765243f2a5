"""Files that lie on a web server: one host reads them there, the others get them from each other."""

import hashlib
import itertools
import shutil
import signal
import time

from tests.e2e.agent.agent_test import Agents
from tests.e2e.clusters.gossip_test import free_gossip_port
from tests.kit.harness import CORRUPT, INTERRUPTED, OK, REFUSED, UNREACHABLE, USAGE, EndToEnd, flip_bytes
from tests.kit.http_mock import MockHandler, MockServer
from tests.kit.ports import free_port
from tests.kit.waiting import DEADLINE, eventually


class WebServer:
    """Serves bytes that a test may change, with strong ETags and ranges, and counts what it sends."""

    def __init__(self, data, bytes_per_second=None, with_tags=True, with_ranges=True):
        self.data, self.sent = data, 0
        self.becomes = None  # (after so many bytes, other data), and the connection breaks
        self.stalls_at = None  # the response stops at this offset until the client disconnects
        self.error_status = None
        outer = self

        class Handler(MockHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self):
                if outer.error_status:
                    self.send_error(outer.error_status)
                    return
                data, first, end = outer.data, 0, len(outer.data)
                tag = f'"{hashlib.sha256(data).hexdigest()[:16]}"'
                status, headers = 200, {"ETag": tag} if with_tags else {}
                wanted = self.requested_range(len(data))
                if with_ranges and wanted and self.headers.get("If-Range", tag) == tag:
                    first, end = wanted
                    status, headers["Content-Range"] = 206, f"bytes {first}-{end - 1}/{len(data)}"
                self.send_head(status, headers, end - first)
                for at in range(first, end if self.command == "GET" else first, 65536):
                    if outer.stalls_at is not None and at >= outer.stalls_at:
                        self.rfile.read()
                        return
                    block = data[at:min(at + 65536, end)]
                    self.wfile.write(block)
                    outer.sent += len(block)
                    if outer.becomes and outer.sent >= outer.becomes[0]:
                        outer.data, outer.becomes = outer.becomes[1], None
                        self.close_connection = True
                        return
                    if bytes_per_second:
                        time.sleep(len(block) / bytes_per_second)  # the rate of the server, not a wait for anything

            do_HEAD = do_GET

        self.server = MockServer(Handler)
        self.url = f"{self.server.url}/files/big.bin"

    def close(self):
        self.server.close()


class UrlTest(EndToEnd):
    def serve(self, size, **options):
        data = self.random_file("source.bin", size).read_bytes()
        server = WebServer(data, **options)
        self.addCleanup(server.close)
        return server, data

    def fetch_url(self, url, *arguments):
        return self.start("fetch", url, "--no-agent", "--listen", "127.0.0.1:0", *arguments)

    def test_a_file_comes_under_its_own_name_and_its_digest_is_told(self):
        server, data = self.serve(3_000_000)
        fetched = self.fetch_url(server.url)
        self.assertEqual(fetched.wait(), OK, fetched.error_text())
        self.assertEqual((self.folder / "big.bin").read_bytes(), data)
        self.assertIn(hashlib.sha256(data).hexdigest(), fetched.error_text())
        self.assertIn("from the origin", fetched.error_text())

    def test_several_hosts_ask_the_server_once(self):
        for known in (False, True):
            server, data = self.serve(6_000_000, bytes_per_second=6_000_000)
            _, tracker = self.tracker()
            more = ["--sha256", hashlib.sha256(data).hexdigest()] if known else ["--trust-peers"]
            fetches = [self.fetch_url(server.url, "-o", f"copy-{known}-{number}", "--tracker", tracker, *more)
                       for number in range(4)]
            for number, fetched in enumerate(fetches):
                self.assertEqual(fetched.wait(), OK, fetched.error_text())
                self.assertEqual((self.folder / f"copy-{known}-{number}").read_bytes(), data)
            self.assertLess(server.sent, 1.5 * len(data))

    def assert_shared(self, server, data, find, after_start=lambda: None):
        """Four hosts that find each other so get it, and the server sends it about once."""
        fetches = [self.fetch_url(server.url, "-o", f"copy-{number}", "--trust-peers", *find) for number in range(4)]
        fetches[0].wait_line(fetches[0].err, lambda line: "MiB" in line or "looking" in line or "fetched" in line)
        after_start()
        for number, fetched in enumerate(fetches):
            self.assertEqual(fetched.wait(), OK, fetched.error_text())
            self.assertEqual((self.folder / f"copy-{number}").read_bytes(), data)
        self.assertLess(server.sent, 1.5 * len(data))

    def test_one_of_two_trackers_dies_while_it_is_read(self):
        server, data = self.serve(9_000_000, bytes_per_second=3_000_000)
        (dies, first), (_, second) = self.tracker(), self.tracker()
        self.assert_shared(server, data, ["--tracker", first, "--tracker", second, "--verbose"], lambda: dies.stop(signal.SIGKILL))

    def test_hosts_of_a_cluster_without_a_tracker_share_it(self):
        server, data = self.serve(6_000_000, bytes_per_second=3_000_000)
        place = f"127.0.0.1:{free_gossip_port()}"
        member = self.start("node", "--gossip", place, "--listen", "127.0.0.1:0")
        self.assertEqual(member.first_line(), place)
        self.assert_shared(server, data, ["--join", place, "--verbose"])

    def test_what_is_not_the_wanted_file_is_not_kept(self):
        server, _ = self.serve(1_000_000)
        fetched = self.fetch_url(server.url, "-o", "copy", "--sha256", "ab" * 32)
        self.assertEqual(fetched.wait(), CORRUPT)
        self.assertIn("checksum mismatch", fetched.error_text())
        self.assertEqual([path.name for path in self.folder.iterdir() if "copy" in path.name], [])

    def test_a_file_that_changes_in_the_middle_is_an_error(self):
        server, data = self.serve(4_000_000)
        server.becomes = (1_000_000, data[::-1])
        fetched = self.fetch_url(server.url, "-o", "copy")
        self.assertEqual(fetched.wait(), CORRUPT, fetched.error_text())
        self.assertIn("changed while it was read", fetched.error_text())
        self.assertEqual([path.name for path in self.folder.iterdir() if "copy" in path.name], [])

    def stop_at_90_percent(self, server, number, *arguments):
        server.stalls_at = len(server.data) * 9 // 10
        fetched = self.fetch_url(server.url, "-o", "copy", *arguments)
        self.wait_for_partial(server.stalls_at)
        fetched.stop(number)
        self.assertEqual(fetched.wait(), -number if number == signal.SIGKILL else INTERRUPTED)
        server.stalls_at = None
        return fetched.error_text()

    def wait_for_partial(self, size):
        data = self.folder / ".copy.p2p-partial/data"
        self.assertTrue(eventually(lambda: data.exists() and data.stat().st_size >= size, DEADLINE, pause=0.01))

    def assert_completes(self, server, *arguments):
        fetched = self.fetch_url(server.url, "-o", "copy", *arguments)
        self.assertEqual(fetched.wait(), OK, fetched.error_text())
        self.assertEqual((self.folder / "copy").read_bytes(), server.data)
        self.assertFalse((self.folder / ".copy.p2p-partial").exists())
        (self.folder / "copy").unlink()
        return fetched.error_text()

    def test_resumes_by_digest_or_strong_etag(self):
        for number, by_digest in itertools.product((signal.SIGINT, signal.SIGKILL), (False, True)):
            with self.subTest(signal=number, by_digest=by_digest):
                server, data = self.serve(10_000_000, with_tags=not by_digest)
                digest = ["--sha256", hashlib.sha256(data).hexdigest()] if by_digest else []
                errors = self.stop_at_90_percent(server, number, *digest)
                self.assertEqual("is kept" in errors, number == signal.SIGINT)
                self.assertIn("resuming", self.assert_completes(server, *digest))
                self.assertLessEqual(server.sent, 1.05 * len(data))

    def test_does_not_resume_a_file_that_may_have_changed(self):
        for with_tags in (False, True):
            with self.subTest(with_tags=with_tags):
                server, data = self.serve(2_000_000, with_tags=with_tags)
                self.stop_at_90_percent(server, signal.SIGKILL)
                server.data = data[::-1]
                self.assertNotIn("resuming", self.assert_completes(server))

    def test_keeps_nothing_that_it_cannot_resume(self):
        server, _ = self.serve(2_000_000, with_tags=False)
        self.assertNotIn("is kept", self.stop_at_90_percent(server, signal.SIGINT))
        self.assertFalse((self.folder / ".copy.p2p-partial").exists())

    def test_a_server_without_ranges_fills_all_gaps_in_one_limited_pass(self):
        server, data = self.serve(10_000_000, with_ranges=False)
        digest = ("--sha256", hashlib.sha256(data).hexdigest())
        self.stop_at_90_percent(server, signal.SIGKILL, *digest)
        flip_bytes(self.folder / ".copy.p2p-partial/data", [5_000_000])
        server.sent, began = 0, time.monotonic()
        self.assertIn("resuming", self.assert_completes(server, "--down-limit", "10MB/s", *digest))
        self.assertGreater(time.monotonic() - began, 0.9)
        self.assertLessEqual(server.sent, len(data))

    def test_download_limits_apply_to_the_server(self):
        server, _ = self.serve(1_000_000)
        for flag in ("--down-limit", "--peer-down-limit"):
            began = time.monotonic()
            self.assert_completes(server, flag, "1MB/s")
            self.assertGreater(time.monotonic() - began, 0.9, flag)  # a lower bound holds under any load

    def test_a_limited_read_outlasts_the_timeout_and_can_be_interrupted(self):
        server, _ = self.serve(10_000_000)
        fetched = self.fetch_url(server.url, "-o", "copy", "--down-limit", "20kB/s", "--stall-timeout", "2s")
        self.wait_for_partial(1)  # the first chunk takes over three seconds
        fetched.stop(signal.SIGINT)
        self.assertEqual(fetched.wait(), INTERRUPTED, fetched.error_text())

    def test_a_server_that_is_down_differs_from_one_that_refuses(self):
        server, _ = self.serve(1000)
        for status, code in {403: REFUSED, 404: USAGE, 408: UNREACHABLE, 429: UNREACHABLE, 503: UNREACHABLE}.items():
            server.error_status = status
            fetched = self.fetch_url(server.url, "--stall-timeout", "1s")
            self.assertEqual(fetched.wait(), code, fetched.error_text())
            self.assertIn(f"status {status}", fetched.error_text())

    def test_refusals_say_what_to_do(self):
        server, _ = self.serve(1000)
        closed = f"http://127.0.0.1:{free_port()}/x"
        for arguments, code, text in [
                ((closed,), UNREACHABLE, "onnect"),
                ((server.url, "--sha256", "12"), USAGE, "64 hexadecimal digits"),
                (("p2p://AAAA#B", "--sha256", "ab" * 32), USAGE, "--sha256 applies only")]:
            refused = self.fetch_url(*arguments)
            self.assertEqual(refused.wait(), code, refused.error_text())
            self.assertIn(text, refused.error_text())


class UrlByAgentTest(Agents):
    def test_a_backup_can_be_restored_into_a_running_store(self):
        source = self.random_file("source.bin", 300_000)
        server = WebServer(source.read_bytes())
        self.addCleanup(server.close)
        for name in ("seeder", "lost", "new"):
            self.agent(name)
        sources = {"by-url": server.url, "by-link": self.seeded(source)}
        for what in sources.values():
            self.assertEqual(self.fetch_by("lost", what, "--store-only").wait(), OK)
        for name in ("seeder", "lost"):
            self.assertEqual(self.agents[name].stop(signal.SIGTERM), OK)
        shutil.copytree(self.folder / "lost.store/contents", self.folder / "new.store/contents", dirs_exist_ok=True)
        for name, what in sources.items():
            self.assert_fetched(self.fetch_by("new", what, "-o", name), source, self.folder / name)

    def test_the_agent_of_the_host_fetches_it_and_keeps_it(self):
        data = self.random_file("source.bin", 2_000_000).read_bytes()
        server = WebServer(data)
        self.addCleanup(server.close)
        self.agent("host")
        for name in ("one", "two"):
            fetched = self.fetch_by("host", server.url, "-o", name)
            self.assertEqual(fetched.wait(), OK, fetched.error_text())
            self.assertEqual((self.folder / name).read_bytes(), data)
        self.assertEqual(server.sent, len(data) + 2)  # each fetch confirms the ETag by a GET of one byte
        self.assertEqual(list(self.contents("host")), [server.url])
        refused = self.ask("host", "link", server.url)
        self.assertEqual(refused.wait(), USAGE)
        self.assertIn("has no link", refused.error_text())
