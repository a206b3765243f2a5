"""What a tracker and an agent say over HTTP, and logs that machines read."""

import contextlib
import http.client
import json
import re
import shutil
import socket
import subprocess
import unittest
import urllib.error
import urllib.request

from tests.e2e.agent.agent_test import Agents
from tests.kit.harness import OK, USAGE, EndToEnd
from tests.kit.ports import free_port


def get(port, path, **headers):
    """Status and text."""
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", headers=headers)
    try:
        with urllib.request.urlopen(request, timeout=20) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def samples(text):
    """{name with labels: value}"""
    return {key: float(value) for key, value in
            (line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))}


class HttpTest(EndToEnd):
    def tracker_with_http(self, *arguments):
        port = free_port()
        process, address = self.tracker("--http", f"127.0.0.1:{port}", *arguments)
        return process, address, port

    def metrics(self, port):
        status, text = get(port, "/metrics")
        self.assertEqual(status, 200)
        return samples(text)

    def test_metrics_count_what_happened(self):
        _, address, port = self.tracker_with_http()
        before = self.metrics(port)
        self.assertEqual(before["p2p_tracker_swarms"], 0)
        source = self.random_file("a.bin", 300_000)
        _, link = self.seed(source, "--tracker", address)
        target = self.folder / "copy.bin"
        self.assert_fetched(self.fetch(link, target), source, target)
        after = self.metrics(port)
        self.assertEqual(after["p2p_tracker_swarms"], 1)
        self.assertEqual(after['p2p_tracker_peers{complete="true"}'], 1)
        self.assertGreaterEqual(after['p2p_tracker_announces_total{event="started"}'], 2)
        self.assertGreaterEqual(after['p2p_tracker_announces_total{event="stopped"}'], 1)
        self.assertGreaterEqual(after["p2p_tracker_handouts_total"], 2)
        self.assertEqual(after["p2p_tracker_refusals_total"], 0)
        self.assertGreaterEqual(after["p2p_connections_open"], 1)
        self.assertGreater(after["process_resident_memory_bytes"], 1e6)

    def test_prometheus_finds_nothing_to_complain_of(self):
        if not shutil.which("promtool"):
            self.skipTest("promtool is not installed (Debian: prometheus)")
        _, _, port = self.tracker_with_http("--store", f"redis://127.0.0.1:{free_port()}")
        _, text = get(port, "/metrics")
        check = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True)
        self.assertEqual((check.returncode, check.stdout, check.stderr), (0, "", ""))

    def test_a_tracker_that_answers_is_healthy_and_ready(self):
        _, _, port = self.tracker_with_http()
        self.assertEqual(get(port, "/healthz"), (200, "ok\n"))
        self.assertEqual(get(port, "/readyz"), (200, "ready\n"))
        self.assertEqual(get(port, "/no-such-page")[0], 404)
        self.assertEqual(get(port, "/healthz", Host="evil.example")[0], 421)

    def test_without_its_store_a_tracker_is_healthy_and_not_ready(self):
        _, _, port = self.tracker_with_http("--store", f"redis://127.0.0.1:{free_port()}")
        self.assertEqual(get(port, "/healthz")[0], 200)
        status, why = get(port, "/readyz")
        self.assertEqual(status, 503)
        self.assertIn("store", why)
        self.assertEqual(self.metrics(port)["p2p_store_up"], 0)

    def test_other_names_are_answered_where_they_are_given(self):
        _, _, port = self.tracker_with_http("--http-host", "tracker.example")
        self.assertEqual(get(port, "/healthz", Host="tracker.example:80")[0], 200)

    def test_at_the_address_for_metrics_there_is_nothing_else(self):
        metrics, page = free_port(), free_port()
        self.tracker("--metrics", f"127.0.0.1:{metrics}", "--http", f"127.0.0.1:{page}", "--http-host", "tracker.svc")
        for port in (metrics, page):
            for path in ("/metrics", "/healthz", "/readyz"):
                self.assertEqual(get(port, path)[0], 200)
            self.assertEqual(get(port, "/metrics", Host="tracker.svc:9090")[0], 200)
            self.assertEqual(get(port, "/metrics", Host="evil.example")[0], 421)
        for path in ("/", "/api/swarms", "/page.js"):
            self.assertEqual(get(metrics, path)[0], 404)
        self.assertEqual(get(page, "/")[0], 200)

    def test_two_addresses_that_overlap_are_told_apart_before_anything_starts(self):
        for command in ("tracker", "agent"):
            process = self.run_p2p(command, "--http", "127.0.0.1:7948", "--metrics", "0.0.0.0:7948")
            self.assertEqual(process.wait(), USAGE)
            self.assertIn("overlap", process.error_text())

    def test_a_file_of_the_page_is_sent_again_only_where_it_is_another(self):
        _, _, port = self.tracker_with_http()
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=20) as answer:
            tag = answer.headers["ETag"]
        self.assertEqual(get(port, "/", **{"If-None-Match": f'"x", W/{tag}'}), (304, ""))
        self.assertEqual(get(port, "/", **{"If-None-Match": '"x"'})[0], 200)

    def test_nothing_is_listened_on_unless_it_is_asked_for(self):
        process, _ = self.tracker()
        process.wait_line(process.err, lambda line: "tracking on" in line)
        self.assertNotIn("http", process.error_text())

    def test_an_address_that_is_taken_ends_the_tracker_with_its_name(self):
        with contextlib.closing(socket.create_server(("127.0.0.1", 0))) as taken:
            port = taken.getsockname()[1]
            process = self.run_p2p("tracker", "--listen", "127.0.0.1:0", "--http", f"127.0.0.1:{port}")
        self.assertNotEqual(process.wait(), 0)
        self.assertIn(f"127.0.0.1:{port}", process.error_text())
        self.assertEqual(self.run_p2p("tracker", "--http", "nonsense").wait(), USAGE)


class AgentHttp(Agents):
    """Contents over HTTP. A header that proxies add stands for all that comes from other hosts."""

    ELSEWHERE = {"X-Forwarded-For": "192.0.2.1"}

    def setUp(self):
        super().setUp()
        self.agent("seeder")
        self.ports = {flag: free_port() for flag in ("--http", "--metrics")}
        self.agent("host", *(word for flag, port in self.ports.items() for word in (flag, f"127.0.0.1:{port}")))
        self.source = self.random_file("big", 3_000_000)
        self.link = self.seeded(self.source)
        self.assertEqual(self.fetch_by("host", self.link, "--store-only").wait(), OK)
        self.id = self.contents("host")["big"]["id"]

    def request(self, path, method="GET", **headers):
        """Status, headers and body."""
        connection = http.client.HTTPConnection("127.0.0.1", self.ports["--http"], timeout=20)
        self.addCleanup(connection.close)
        connection.request(method, path, headers={name.replace("_", "-"): value for name, value in headers.items()})
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read()

    def test_other_hosts_name_a_content_by_its_whole_id_and_learn_nothing_by_less(self):
        spelled = self.link.split("/")[2]
        for whole in (self.id, self.id.upper(), spelled):
            self.assertEqual(self.request(f"/content/{whole}", **self.ELSEWHERE)[0], 200, whole)
        refusals = {self.request(f"/content/{part}", **self.ELSEWHERE)[::2]
                    for part in (self.id[:4], self.id[:63], spelled[:42], "0000", "f" * 63, "", "x")}
        self.assertEqual([status for status, _ in refusals], [403])  # one and the same for all
        self.assertEqual(self.request(f"/content/{'0' * 64}", **self.ELSEWHERE)[0], 404)
        self.assertEqual(self.request(f"/content/{self.id[:4]}")[0], 200)
        # By the host's name a proxy may have asked, so the refusal says how to ask here.
        status, _, text = self.request(f"/content/{self.id[:4]}", Host=socket.gethostname())
        self.assertEqual(status, 403)
        self.assertIn(b"through localhost or a loopback address", text)

    def test_at_the_address_for_metrics_there_are_no_contents(self):
        for path in ("/metrics", "/healthz", "/readyz"):
            self.assertEqual(get(self.ports["--metrics"], path)[0], 200)
        self.assertEqual(get(self.ports["--metrics"], f"/content/{self.id}")[0], 404)

    def test_conditions_and_ranges_are_as_rfc_9110_has_them(self):
        path, data = f"/content/{self.id}", self.source.read_bytes()
        status, headers, body = self.request(path)
        self.assertEqual((status, headers["Accept-Ranges"], headers["Last-Modified"]), (200, "bytes", None))
        tag = headers["ETag"]
        self.assertRegex(tag, '^"[^"]+"$')
        for named in (tag, f"W/{tag}", f'"x", {tag}', "*"):
            for method in ("GET", "HEAD"):
                status, headers, body = self.request(path, method, If_None_Match=named, Range="bytes=0-1")
                self.assertEqual((status, headers["ETag"], body), (304, tag, b""), named)
                self.assertIn("immutable", headers["Cache-Control"])
        self.assertEqual(self.request(path, If_None_Match='"x"')[0], 200)
        self.assertEqual(self.request(path, If_Match='"x"')[0], 412)
        for if_range, wanted in ((tag, (206, data[:2])), ('"x"', (200, data)), (f"W/{tag}", (200, data))):
            status, _, body = self.request(path, Range="bytes=0-1", If_Range=if_range)
            self.assertTrue((status, body) == wanted, if_range)
        status, headers, _ = self.request(path, "HEAD", Range="bytes=0-1")
        self.assertEqual((status, headers["Content-Length"], headers["Content-Range"]), (200, "3000000", None))
        status, headers, _ = self.request(path, Range="bytes=3000000-")
        self.assertEqual((status, headers["Content-Range"]), (416, "bytes */3000000"))


class LogTest(EndToEnd):
    def test_json_logs_are_an_object_a_line_with_the_time_in_utc(self):
        source = self.random_file("a.bin", 1000)
        seeder, link = self.seed(source, "--log-format", "json", "-v")
        seeder.wait_line(seeder.err, lambda line: "seeding" in line)
        fetcher = self.start("fetch", link, "-o", self.folder / "copy", env={"P2P_LOG_FORMAT": "json"})
        self.assertEqual(fetcher.wait(), 0)
        seeder.stop()
        lines = [json.loads(line) for line in seeder.err if line]
        self.assertGreater(len(lines), 1)
        for line in lines:
            self.assertEqual(list(line), ["time", "level", "message"])
            self.assertRegex(line["time"], r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$")
            self.assertIn(line["level"], ("debug", "info", "warning", "error"))
        secret = re.sub(".*#", "", link)
        self.assertNotIn(secret, seeder.error_text())

    def test_the_error_that_ends_a_command_is_such_a_line_too(self):
        process = self.run_p2p("fetch", "p2p://nonsense", "--log-format", "json")
        self.assertEqual(process.wait(), 3)
        line = json.loads(process.error_text())
        self.assertEqual(line["level"], "error")
        self.assertIn("link", line["message"])

    def test_a_name_with_quotes_is_a_valid_line(self):
        source = self.folder / "q\"\u00e9.bin"
        source.write_bytes(b"x")
        seeder, _ = self.seed(source, "--log-format", "json")
        line = json.loads(seeder.wait_line(seeder.err, lambda text: "seeding" in text))
        self.assertIn("q\"\u00e9.bin", line["message"])


if __name__ == "__main__":
    unittest.main()
