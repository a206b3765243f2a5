"""How `fetch` reads a web server: parallel ranges, busy servers, credentials, and responses without a length."""

import hashlib
import os
import subprocess
import threading
import time
import unittest

from tests.e2e.agent.agent_test import Agents
from tests.kit.harness import CORRUPT, OK, REFUSED, UNREACHABLE, USAGE
from tests.kit.http_mock import MockHandler, MockServer
from tests.kit.ports import free_port
from tests.kit.waiting import DEADLINE, wait_until

MIB = 1 << 20
LARGE = 24 * MIB  # files from 16 MiB on are split


class Handler(MockHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        origin = self.server
        with origin.lock:
            origin.requests.append(self.headers)
            origin.paths.append(self.path)
            origin.active += 1
        try:
            if not origin.quirk(self):
                self.send_file(origin.data)
        finally:
            with origin.lock:
                origin.active -= 1

    do_HEAD = do_GET

    def span(self):
        return self.requested_range(len(self.server.data))

    def is_later_range(self):
        return bool(self.span()) and self.span()[0] > 0

    def send_body(self, body):
        origin = self.server
        for at in range(0, len(body), 65536):
            block = body[at:at + 65536]
            self.wfile.write(block)
            with origin.lock:
                origin.sent += len(block)
                origin.peak = max(origin.peak, origin.active)
            time.sleep(len(block) / origin.rate)  # the cap of each connection

    def send_file(self, data, etag='"one"', ranges=True):
        headers = {"ETag": etag, "Accept-Ranges": "bytes"}
        if not (ranges and self.span()):
            return self.respond(200, headers, data)
        first, end = self.span()
        return self.respond(206, {**headers, "Content-Range": f"bytes {first}-{end - 1}/{len(data)}"}, data[first:end])

    def send_unsized(self, data):
        self.close_connection = True
        return self.respond(200, {"Content-Length": None}, data)


class Origin(MockServer):
    """`quirk` gets each request's handler, and returns true if it has responded."""

    def __init__(self, size, quirk, rate, port):
        self.data, self.quirk, self.rate = os.urandom(size), quirk, rate
        self.lock, self.requests, self.paths = threading.Lock(), [], []
        self.sent = self.active = self.peak = 0
        super().__init__(Handler, port)  # last, since a client may already be retrying this port
        self.url += "/file"

    def sha256(self):
        return hashlib.sha256(self.data).hexdigest()


class WebOrigin(Agents):
    def origin(self, size, quirk=lambda request: False, rate=1e9, port=0):
        origin = Origin(size, quirk, rate, port)
        self.addCleanup(origin.close)
        return origin

    def fetched(self, url, *arguments, code=OK, env=None):
        """Returns the copy's bytes, or the error text if `code` is not OK."""
        done = self.run_p2p("fetch", url, "-o", "copy", "--overwrite", *arguments, env=env)
        self.assertEqual(done.wait(), code, done.error_text())
        return (self.folder / "copy").read_bytes() if code == OK else done.error_text()

    def assert_file(self, origin, *arguments, url=None, env=None):
        self.assertTrue(self.fetched(url or origin.url, *arguments, env=env) == origin.data)

    def engines(self):
        self.agent("host")
        return ["--no-agent"], ["--agent", "host.sock"]


class Outages(WebOrigin):
    def test_a_server_that_is_down_is_awaited_only_with_a_stall_timeout(self):
        port = free_port()
        url = f"http://127.0.0.1:{port}/file"
        self.agent("host")
        waiting = []
        for number, env in enumerate(({"P2P_NO_AGENT": "true"}, {"P2P_AGENT": "host.sock"})):
            error = self.fetched(url, code=UNREACHABLE, env=env)
            self.assertIn("pass --stall-timeout", error)
            self.assertEqual(error.count(url), 1, error)
            self.assertNotIn("pass --stall-timeout", self.fetched(url, "--stall-timeout", "0.2", code=UNREACHABLE, env=env))
            waiting.append(self.start("fetch", url, "-o", f"late-{number}", "--stall-timeout", "0", env=env))
        for fetch in waiting:
            fetch.wait_line(fetch.err, lambda line: "retrying until" in line)
        origin = self.origin(1000, port=port)
        for number, fetch in enumerate(waiting):
            self.assertEqual(fetch.wait(), OK, fetch.error_text())
            self.assertEqual((self.folder / f"late-{number}").read_bytes(), origin.data)

    def test_a_cached_file_is_found_by_its_checksum(self):
        origin = self.origin(1000)
        self.agent("host")
        flags = ("--agent", "host.sock", "--sha256", origin.sha256())
        [done] = [each for each in self.run_p2p("fetch", origin.url, "--json", *flags).json_lines() if each["event"] == "done"]
        self.assertIn(done["id"], [each["id"] for each in self.run_p2p("list", "--json", "--agent", "host.sock").json_lines()])
        self.assertIn("by its checksum", self.run_p2p("fetch", origin.url + "-other", *flags).error_text())
        self.assertIn("has no mirror", self.run_p2p("images", "--agent", "host.sock").error_text())


class Ranges(WebOrigin):
    def test_capped_connections_are_multiplied_up_to_the_limit(self):
        for rate in (6e6, 2e6, 0.5e6):  # until the cap is the limit, and not the CPU
            origin = self.origin(LARGE, rate=rate)
            self.assert_file(origin, "--origin-connections", "3")
            if origin.peak >= 3:
                break
        self.assertIn(origin.peak, (3, 4))  # the server may not have noticed a closed connection yet
        self.assertLess(origin.sent, 1.1 * LARGE)
        later = [each for each in origin.requests if each.get("Range", "bytes=0-0") != "bytes=0-0"]
        self.assertEqual({each["If-Range"] for each in later}, {'"one"'})

    def test_a_file_without_a_version_takes_one_request(self):
        origin = self.origin(LARGE, lambda request: request.send_file(origin.data, etag=None), rate=40e6)
        self.assert_file(origin)
        self.assertEqual(origin.sent, LARGE)
        self.assertEqual([each["Range"] for each in origin.requests], [None, None])

    def test_the_first_connection_finishes_alone_if_further_ones_fail(self):
        other = os.urandom(LARGE)
        faults = {"refused": lambda request: time.sleep(0.5) or request.respond(403),  # after the first has caught up
                  "limited": lambda request: request.respond(503),
                  "ignored": lambda request: request.send_file(request.server.data, ranges=False),
                  "replaced": lambda request: request.send_file(other, etag='"two"')}
        for name, fault in faults.items():
            with self.subTest(name):
                origin = self.origin(LARGE, lambda request, fault=fault: request.is_later_range() and fault(request), 20e6)
                self.assert_file(origin)

    def test_ranges_of_two_versions_are_never_joined(self):
        other = os.urandom(LARGE)
        origin = self.origin(LARGE, lambda request: len(origin.requests) > 5 and request.send_file(other, '"two"'), 6e6)
        self.assertIn("changed while it was read", self.fetched(origin.url, code=CORRUPT))
        self.assertEqual(list(self.folder.glob("*copy*")), [])

    def test_hosts_that_share_a_file_all_end_when_it_is_replaced(self):
        other = os.urandom(LARGE)
        replaced = threading.Event()

        def quirk(request):
            if replaced.is_set():
                return request.send_file(other, '"two"')
            write = request.wfile.write

            def write_until_replaced(block):
                # Headers and probes pass, so that a host that starts late can still join.
                if origin.sent > LARGE / 4 and len(block) > 4096:
                    replaced.wait(DEADLINE)
                    raise ConnectionError
                return write(block)

            request.wfile.write, request.close_connection = write_until_replaced, True
            return False

        origin = self.origin(LARGE, quirk, 6e6)
        _, tracker = self.tracker()
        for host in "ab":
            self.agent(host, "--tracker", tracker, "--trust-peers")
        fetches = {host: self.start("fetch", origin.url, "-o", host, "--agent", f"{host}.sock") for host in "ab"}
        for host in fetches:
            wait_until(lambda host=host: any(each["bytes_verified"] for each in self.contents(host).values()), f"{host} has a part of the file")
        wait_until(lambda: origin.sent > LARGE / 4, "the origin has paused")
        replaced.set()
        for host, fetch in fetches.items():
            self.assertEqual(fetch.wait(), CORRUPT, fetch.error_text())
            self.assertFalse((self.folder / host).exists())

    def test_servers_behind_one_name_have_etags_of_their_own(self):
        for etag_of in (lambda count: count, lambda count: count > 3 and count % 3):
            def backend(request, etag_of=etag_of):
                return request.send_file(request.server.data, f'"{etag_of(len(request.server.requests)):d}"')

            self.assert_file(self.origin(LARGE, backend, 20e6))

    def test_further_ranges_go_to_the_target_of_a_redirect_until_it_expires(self):
        def storage(request):
            self.assertIsNone(request.headers["Authorization"])
            return cdn.paths.count(request.path) > 3 and request.respond(403)

        cdn = self.origin(LARGE, storage, rate=8e6)
        front = self.origin(0, lambda request: request.respond(302, {"Location": f"{cdn.url}?{len(front.paths)}"}))
        self.assert_file(cdn, "--sha256", cdn.sha256(), "--header", "Authorization: Bearer x", url=front.url)
        self.assertGreater(len(cdn.requests), len(front.requests))


class Requests(WebOrigin):
    def test_an_outage_in_the_middle_of_a_file_is_waited_for(self):
        """The long Retry-After makes the reader give up at once, which otherwise takes most of a minute."""
        def break_off(request):
            if request.span() == (0, 1) or not faults:
                return False
            request.close_connection = True
            if faults.pop(0) == "busy":
                return request.respond(503, {"Retry-After": 600})
            return request.respond(200, {"ETag": '"one"', "Content-Length": MIB}, origin.data[:MIB // 2])

        faults = ["cut", "busy"]
        origin = self.origin(MIB, break_off)
        fetch = self.run_p2p("fetch", origin.url, "-o", "got", "--no-agent", "--stall-timeout", "5m")
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assertIn("cannot read a file from its origin", fetch.error_text())
        self.assertEqual((self.folder / "got").read_bytes(), origin.data)

    def test_a_busy_server_is_retried_after_its_retry_after(self):
        times = []

        def busy(request):
            if request.command == "GET":
                times.append(time.monotonic())
            return len(times) < 2 and request.respond(429, {"Retry-After": 1})

        self.assert_file(self.origin(1000, busy))
        self.assertGreaterEqual(times[1] - times[0], 1)

    def test_a_file_that_differs_in_each_response_arrives_as_one_of_them(self):
        origin = self.origin(0, lambda request: request.respond(200, body=b"x" * 1000 * len(origin.requests)))
        for engine in self.engines():
            self.assertEqual(self.fetched(origin.url, *engine), b"x" * 1000 * len(origin.requests))

    def test_a_response_without_a_length(self):
        origin = self.origin(3 * MIB + 1, lambda request: request.send_unsized(origin.data))
        for engine in self.engines():
            self.assert_file(origin, *engine)
            self.assertIn("checksum mismatch", self.fetched(origin.url, *engine, "--sha256", "ab" * 32, code=CORRUPT))
            self.assert_file(origin, *engine, "--sha256", origin.sha256())
        self.assertEqual(list(self.folder.glob("**/*spool*")), [])

    def test_a_file_that_does_not_fit_the_store_goes_only_to_the_target(self):
        agent = self.agent("host", "--max-size", "1MiB")
        for origin in self.origin(3 * MIB), self.origin(3 * MIB, lambda request: request.send_unsized(request.server.data)):
            self.assert_file(origin, env={"P2P_AGENT": "host.sock"})
        self.assertEqual([each for each in self.contents("host").values() if not each["source"]], [], agent.error_text())

    def test_a_url_from_stdin(self):
        origin = self.origin(1000)
        fetch = subprocess.run([self.binary, "fetch", "-", "-o", "copy"], input=f"{origin.url}?token={'t' * 5000}\r\n", text=True,
                               capture_output=True, cwd=self.folder, env=self.env, timeout=DEADLINE)
        self.assertEqual(fetch.returncode, OK, fetch.stderr)
        self.assertEqual((self.folder / "copy").read_bytes(), origin.data)

    def test_headers_and_netrc_reach_the_server_and_nothing_else(self):
        accepted = ("Bearer s3cr3t-t0ken", "Basic bWU6czNjcjN0LXQwa2Vu")
        origin = self.origin(1000, lambda request: request.headers["Authorization"] not in accepted and request.respond(401))
        (self.folder / "headers").write_text("Authorization: Bearer s3cr3t-t0ken\r\n")
        (self.folder / "netrc").write_text("machine 127.0.0.1 login me password s3cr3t-t0ken\n")
        for engine in self.engines():
            self.assert_file(origin, *engine, "--header", "Authorization: Bearer s3cr3t-t0ken")
            self.assert_file(origin, *engine, "--header", "@headers")
            self.assert_file(origin, *engine, env={"NETRC": "netrc"})
            self.assertIn("--header", self.fetched(origin.url, *engine, code=REFUSED))
        stored = b"".join(each.read_bytes() for each in (self.folder / "host.store").rglob("*") if each.is_file())
        for secret in ("s3cr3t", "bWU6czNjcjN0"):
            self.assertNotIn(secret, self.agents["host"].error_text() + stored.decode("latin-1"))

    def test_netrc_logins_go_only_to_named_hosts_and_never_with_a_presigned_url(self):
        def quirk(request):
            if request.path == "/moved":
                return request.respond(302 if request.headers["Authorization"] else 401, {"Location": "/file?sv=1&sig=a"})
            return request.headers["Authorization"] and request.respond(403 if request.path == "/denied" else 400)

        origin = self.origin(1000, quirk)
        (self.folder / "default").write_text("default login anonymous password me@example.org\n")
        (self.folder / "named").write_text("machine 127.0.0.1 login me password s3cr3t\n")
        named = {"NETRC": "named"}
        for engine in self.engines():
            self.assert_file(origin, *engine, env={"NETRC": "default"})
            self.assert_file(origin, *engine, url=origin.url + "?X-Amz-Signature=a", env=named)
            self.assert_file(origin, *engine, url=origin.url.replace("/file", "/moved"), env=named)
            self.assertIn("login from netrc was sent", self.fetched(origin.url, *engine, code=USAGE, env=named))
            self.assertIn("login from netrc was sent", self.fetched(origin.url.replace("/file", "/denied"), *engine, code=REFUSED, env=named))

    def test_the_default_login_of_netrc_goes_only_to_a_url_that_asks_for_it(self):
        login = "Basic bWU6czNjcjN0"
        other = self.origin(1000, lambda request: request.respond(401))
        places = {"/away": other.url, "/moved": "/file", "/closed/away": other.url, "/closed/moved": "/file"}

        def quirk(request):
            if request.path.startswith("/open") or (request.path == "/get" and request.command == "HEAD"):
                return request.respond(200, {}, request.server.data)
            if request.path in places and (request.headers["Authorization"] or "closed" not in request.path):
                return request.respond(302, {"Location": places[request.path]})
            return request.headers["Authorization"] != login and request.respond(401, {"WWW-Authenticate": "Basic"})

        def logins_for(path, *engine, code):
            first = len(origin.paths)
            self.fetched(origin.url.replace("/file", path), *engine, code=code, env=env)
            return {path for path, headers in zip(origin.paths[first:], origin.requests[first:]) if headers["Authorization"]}

        origin, env = self.origin(1000, quirk), {"NETRC": "netrc"}
        (self.folder / "netrc").write_text("machine elsewhere login a password b\ndefault login me password s3cr3t\n")
        for engine in self.engines():
            self.assert_file(origin, *engine, env=env)
            self.assertEqual(logins_for("/get", *engine, "--sha256", origin.sha256(), code=OK), {"/get"})
            self.assertEqual(logins_for("/open", *engine, code=OK), set())
            for path in ("/away", "/moved", "/file?X-Amz-Signature=a"):
                self.assertEqual(logins_for(path, *engine, code=REFUSED), set())
            for path in ("/closed/away", "/closed/moved"):
                self.assertEqual(logins_for(path, *engine, code=REFUSED), {path})
            self.assertIn("add a machine entry", self.fetched(origin.url.replace("/file", "/moved"), *engine, code=REFUSED, env=env))
            self.assertIn("Is a directory", self.fetched(origin.url, *engine, code=REFUSED, env={"NETRC": "."}))
        self.assertEqual([headers for headers in other.requests if headers["Authorization"]], [])
        listed = self.run_p2p("list", "--json", "--agent", "host.sock").json_lines()
        self.assertNotIn("public", [each["access"] for each in listed if not each["name"].endswith("/open")])
        origin.rate = 100  # so that the request is still on disk
        origin.data = os.urandom(100_000)
        origin.quirk = lambda request: False
        self.assertEqual(self.run_p2p("fetch", origin.url, "--detach", "--agent", "host.sock", env=env).wait(), OK)
        stored = b"".join(each.read_bytes() for each in (self.folder / "host.store").glob("*") if each.is_file())
        self.assertIn(origin.url.encode(), stored)
        self.assertNotIn(login.split()[1].encode(), stored)

    def test_a_failure_has_the_same_cause_with_and_without_an_agent(self):
        origin = self.origin(0, lambda request: request.respond(int(request.path[1:])))
        failures = {origin.url.replace("file", str(status)): expected for status, expected in
                    {404: (USAGE, "not_found"), 400: (USAGE, "usage"), 403: (REFUSED, "access_denied"), 503: (UNREACHABLE, "server_busy")}.items()}
        failures[f"http://127.0.0.1:{free_port()}/proxy"] = (UNREACHABLE, "connection_refused")
        self.agent("host")
        for engine in (["--no-agent", "-o", "copy"], ["--agent", "host.sock", "--store-only"]):
            for url, expected in failures.items():
                event = self.run_p2p("fetch", url, "--json", "--stall-timeout", "0.2", *engine).json_lines()[-1]
                self.assertEqual((event["exit_code"], event["cause"]), expected, (engine, event))

    def test_a_refusal_gives_the_reason_and_fitting_advice(self):
        body = b"<Error><Code>AccessDenied</Code><Message>Request has expired: s3cr3t/t0ken</Message></Error>"
        origin = self.origin(0, lambda request: request.respond(403, {"Content-Type": "application/xml"}, body))
        presigned = self.fetched(origin.url + "?X-Amz-Signature=s3cr3t%2Ft0ken", code=REFUSED)
        with_token = self.fetched(origin.url, "--header", "Authorization: Bearer s3cr3t/t0ken", code=REFUSED)
        self.assertRegex(presigned, r"403 AccessDenied \(Request has expired.*request a new one")
        self.assertIn("Check the credentials", with_token)
        self.assertNotIn("s3cr3t", presigned + with_token)

    def test_a_header_that_selects_the_content_is_part_of_its_identity(self):
        origin = self.origin(4, lambda request: request.send_file(request.headers.get("X-Version", "none").encode()))
        self.agent("host")
        for version in ("1.00", "2.00"):
            self.assertEqual(self.fetched(origin.url, "--agent", "host.sock", "--header", f"X-Version: {version}"), version.encode())

    def test_hosts_with_a_cluster_key_share_a_file_under_presigned_urls_of_their_own(self):
        origin = self.origin(MIB, lambda request: "X-Amz-Signature=good" not in request.path and request.respond(403))
        self.assertEqual(self.run_p2p("keygen", "-o", "key").wait(), OK)
        _, tracker = self.tracker("--cluster-key", "key")
        for host in "ab":
            self.agent(host, "--tracker", tracker, "--cluster-key", "key")
            self.assert_file(origin, "--agent", f"{host}.sock", url=f"{origin.url}?X-Amz-Date={host}&X-Amz-Signature=good{host}")
        self.assertLess(origin.sent, 1.1 * MIB)
        self.fetched(f"{origin.url}?X-Amz-Signature=bad", "--agent", "b.sock", code=REFUSED)
        self.assert_file(origin, "--agent", "b.sock", url=f"{origin.url}?versionId=2&X-Amz-Signature=good")
        self.assertGreater(origin.sent, 2 * MIB)


if __name__ == "__main__":
    unittest.main()
