"""What hosts accept from peers, web servers, registries and hubs, and whom they give it to."""

import contextlib
import hashlib
import http.client
import json
import os
import random
import socket

from tests.kit.harness import CORRUPT, OK, REFUSED
from tests.kit.hosts import Host, Hosts, http_get
from tests.kit.http_mock import MockHandler, MockServer
from tests.kit.ports import reserved_address
from tests.kit.waiting import DEADLINE

SIZE = 300_000
LOGIN = {"Authorization": "Basic dXNlcjp3b3Jk"}  # user:word


def sha256(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


class Handler(MockHandler):
    """Paths with "private" need a login or a signature."""

    def do_GET(self):
        server, (path, _, query) = self.server, self.path.partition("?")
        server.requests.append(self.path)
        if server.status or path not in server.files:
            return self.respond(server.status or 404)
        if "private" in path and self.headers["Authorization"] != LOGIN["Authorization"] and not query.startswith("signature="):
            return self.respond(401, {"WWW-Authenticate": 'Basic realm="r"'})
        data = server.files[path]
        headers = {"Accept-Ranges": "bytes", "Docker-Content-Digest": sha256(data), **server.headers}
        if self.command == "HEAD":
            return self.respond(200, {"Content-Length": len(data), **headers, **server.head_headers})
        wanted = self.requested_range(len(data))
        if wanted and not data:
            return self.respond(416)
        if wanted:
            first, end = wanted
            return self.respond(206, {"Content-Range": f"bytes {first}-{end - 1}/{len(data)}", **headers}, data[first:end])
        server.downloads += 1
        if server.after_cut:
            server.files[path], server.after_cut = server.after_cut, None
            return self.respond(200, {"Content-Length": len(data), **headers}, data[:len(data) // 2])
        return self.respond(200, headers, data)

    do_HEAD = do_GET


class Server(MockServer):
    """A web server, registry and hub. Its ETag is constant, so a host that read an earlier file acts as a lying peer."""

    def __init__(self):
        super().__init__(Handler)
        self.files, self.headers, self.head_headers = {}, {"ETag": '"one"'}, {}
        self.requests, self.downloads = [], 0
        self.status = None  # of all responses
        self.after_cut = None  # the next download breaks half-way, and the file becomes this

    def put(self, path="/f"):
        self.files[path] = os.urandom(SIZE)
        return self.files[path]

    def push_manifest(self, repository, manifest):
        text = json.dumps(manifest).encode()
        for reference in ("v1", sha256(text)):
            self.files[f"/v2/{repository}/manifests/{reference}"] = text
        return text

    def push(self, repository="app", stated_size=SIZE):
        blob = os.urandom(SIZE)
        self.files[f"/v2/{repository}/blobs/{sha256(blob)}"] = blob
        return self.push_manifest(repository, {"config": {"digest": sha256(blob), "size": stated_size}, "layers": []}), blob


class Scenario(Hosts):
    def setUp(self):
        super().setUp()
        self.server = Server()
        self.addCleanup(self.server.close)
        self.url = self.server.url + "/f"

    def agent(self, name, *flags):
        host = Host(self, name)
        host.mirror = reserved_address()
        return host.start_agent("--images", host.mirror, "--registry", f"r.test={self.server.url}", "--hub", self.server.url,
                                *self.network_flags, *flags)

    def assert_fetches(self, host, data, url, *flags):
        host.run("fetch", url, "-o", host.folder / "got", "--overwrite", *flags)
        self.assertEqual(sha256((host.folder / "got").read_bytes()), sha256(data))

    def assert_logs(self, host, text):
        host.agent.wait_line(host.agent.err, lambda line: text in line)

    def pull(self, host, path, headers=()):
        """The body, or None if the mirror refuses."""
        with contextlib.closing(http.client.HTTPConnection(host.mirror, timeout=DEADLINE)) as connection:
            connection.request("GET", f"/v2/r.test/{path}", headers=dict(headers))
            response = connection.getresponse()
            return response.read() if response.status == 200 else None


class Peers(Scenario):
    def test_a_url_comes_from_an_open_cluster_only_with_the_flag(self):
        self.start_cluster()
        claimed = self.server.put()
        self.assert_fetches(self.agent("liar", "--trust-peers"), claimed, self.url)
        real, careful = self.server.put(), self.agent("careful")
        self.assert_fetches(careful, real, self.url)
        self.assert_logs(careful, "--trust-peers")
        self.assertIn("own setting applies", careful.run("fetch", self.url, "--store-only", "--trust-peers").error_text())
        self.assert_fetches(Host(self, "plain"), real, self.url, *self.network_flags)
        self.assert_fetches(self.agent("trusting", "--trust-peers"), claimed, self.url)

    def test_a_url_is_shared_under_a_key(self):
        self.start_cluster(key=True)
        data, first = self.server.put(), self.agent("a")
        for host in (first, first, self.agent("b")):
            self.assert_fetches(host, data, self.url)
        self.assertEqual(self.server.downloads, 1)

    def check_trust_ends(self, key, *fetch_flags):
        host = self.agent("a", "--trust-peers")
        self.assert_fetches(host, self.server.put(), self.url, *fetch_flags)
        host.agent.stop()
        self.start_cluster(key)
        host.start_agent(*self.network_flags)
        real = self.server.put()
        for each in (self.agent("b"), host):
            self.assert_fetches(each, real, self.url)
        return host

    def test_a_stored_claim_is_not_used_without_the_flag(self):
        self.check_trust_ends(False)

    def test_a_stored_claim_does_not_enter_a_closed_cluster(self):
        self.check_trust_ends(True)

    def test_a_pinned_claim_is_kept_but_not_used(self):
        host = self.check_trust_ends(True, "--pin")
        self.assertEqual(sorted(each["pinned"] for each in host.run("list", "--json").json_lines()), [False, True])

    def hold_image_during_outage(self):
        manifest, _ = self.server.push()
        holder = self.agent("holder")
        holder.run("images", "fetch", "r.test/app:v1")
        self.server.status = 503
        return holder, manifest

    def test_a_tag_comes_from_an_open_cluster_only_with_the_flag(self):
        self.start_cluster()
        holder, manifest = self.hold_image_during_outage()
        careful = self.agent("careful")
        self.assertEqual(self.pull(holder, "app/manifests/v1"), manifest)
        self.assertIsNone(self.pull(careful, "app/manifests/v1"))
        self.assert_logs(careful, "--trust-peers")
        self.assertEqual(self.pull(careful, f"app/manifests/{sha256(manifest)}"), manifest)
        self.assertEqual(self.pull(self.agent("trusting", "--trust-peers"), "app/manifests/v1"), manifest)

    def test_a_tag_is_shared_under_a_key(self):
        self.start_cluster(key=True)
        _, manifest = self.hold_image_during_outage()
        self.assertEqual(self.pull(self.agent("b"), "app/manifests/v1"), manifest)

    def test_damaged_tag_records_are_skipped(self):
        holder, manifest = self.hold_image_during_outage()
        holder.agent.stop()
        record = (holder.store / "names").read_text()
        released = {key: value for key, value in json.loads(record).items() if key != "check"}
        (holder.store / "names").write_text('{"name": 1}\n' + record.replace(":v1", ":v3") + json.dumps(released))
        holder.restart_agent()
        self.assertIsNone(self.pull(holder, "app/manifests/v3"))
        self.assertEqual(self.pull(holder, "app/manifests/v1"), manifest)


class WebServers(Scenario):
    def test_get_overrules_head(self):
        host = self.agent("a")
        for number, wrong in enumerate(({"Content-Length": 0}, {"Content-Length": 7}, {"Content-Length": 2 * SIZE}, {"ETag": '"0"'})):
            self.server.headers, self.server.head_headers = {"ETag": f'"{number}"'}, wrong
            self.assert_fetches(host, self.server.put(), self.url)
        self.server.files["/f"] = b""
        self.assert_fetches(host, b"", self.url)

    def test_a_one_time_link_gets_one_get(self):
        self.server.headers = {"Accept-Ranges": "none"}
        self.assert_fetches(Host(self, "a"), self.server.put(), self.url)
        self.assertEqual((len(self.server.requests), self.server.downloads), (2, 1))

    def test_weak_validators_do_not_select_a_stored_copy(self):
        host = self.agent("a")
        self.server.headers = {"ETag": 'W/"one"', "Last-Modified": "Sun, 06 Nov 1994 08:49:37 GMT"}
        for _ in range(2):
            self.assert_fetches(host, self.server.put(), self.url)

    def test_a_dropped_connection_continues_only_with_the_same_file(self):
        self.server.headers = {}
        for host in (Host(self, "plain"), self.agent("a")):
            data = self.server.after_cut = self.server.put()
            self.assert_fetches(host, data, self.url)
            self.server.after_cut = data[::-1]
            self.assert_refused(host.start("fetch", self.url, "-o", "spliced"), (CORRUPT, "changed while it was read"))
            self.assertFalse((self.folder / "spliced").exists())


class Logins(Scenario):
    def check_private_url(self, key, downloads):
        self.start_cluster(key)
        data, url = self.server.put("/private"), self.server.url + "/private"
        digest = ("--sha256", sha256(data))
        first, second = self.agent("a", "--trust-peers"), self.agent("b", "--trust-peers")
        self.assert_fetches(first, data, url.replace("//", "//user:word@"), *digest)
        self.assert_fetches(second, data, url + "?signature=1", *digest)
        self.assertEqual(self.server.downloads, downloads)
        self.assert_refused(first.start("fetch", url, "--store-only", *digest), (REFUSED, "401"))
        self.server.status = 503
        self.assertIsNone(self.pull(second, f"any/blobs/{sha256(data)}"))

    def test_a_private_url_is_not_shared_without_a_key(self):
        self.check_private_url(key=False, downloads=2)

    def test_a_private_url_is_shared_under_a_key_with_callers_that_have_access(self):
        self.check_private_url(key=True, downloads=1)

    def test_a_query_that_is_not_needed_leaves_a_file_public(self):
        self.start_cluster()
        data = self.server.put()
        for name in "ab":
            self.assert_fetches(self.agent(name), data, self.url + "?download=true", "--sha256", sha256(data))
        self.assertEqual(self.server.downloads, 1)

    def test_a_public_index_does_not_expose_a_private_manifest(self):
        host, (manifest, _) = self.agent("a"), self.server.push("private")
        self.assertEqual(self.pull(host, "private/manifests/v1", LOGIN), manifest)
        index = self.server.push_manifest("app", {"manifests": [{"digest": sha256(manifest), "size": len(manifest)}]})
        self.assertEqual(self.pull(host, "app/manifests/v1"), index)
        self.assertIsNone(self.pull(host, f"app/manifests/{sha256(manifest)}"))

    def test_no_route_passes_dot_segments_upstream(self):
        host, draw = self.agent("a"), random.Random(1)
        routes = ("/hf/api/x{}admin", "/hf/o/m/raw/main{}admin", "/hf/o/m/resolve/main/x{}admin", "/hf/o{}m/resolve/main/f",
                  "/v2/r.test/app{}x/manifests/v1", "/v2/r.test/app/manifests/v1{}x", "/v2/app/manifests/v1?ns=r.test{}x")
        for _ in range(200):
            before, after = draw.choices(("/", "%2f", "%2F", "%5c", "%252f"), k=2)
            dots = "".join(draw.choices((".", "%2e", "%2E", "%252e"), k=2)) + draw.choice(("", ";x"))
            path = draw.choice(routes).format(before + dots + after)
            self.assertIn(http_get(host.mirror, path)[0], (400, 404), path)
        self.assertEqual(http_get(host.mirror, "/hf/api/" + "x" * 8192)[0], 414)
        self.assertEqual(self.server.requests, [])
        data = self.server.put("/o/m/raw/main/..a/.b..c")
        self.assertEqual(http_get(host.mirror, "/hf/o/m/raw/main/..a/.b..c"), (200, data))


class Sizes(Scenario):
    def test_impossible_lengths_are_overruled_by_the_file(self):
        host, model = self.agent("a"), self.server.put("/o/m/resolve/main/f")
        for size in (0, 2 ** 43 - 2 ** 31, 2 ** 43, 2 ** 62, 2 ** 64 - 1):
            manifest, blob = self.server.push(stated_size=size)
            self.assertEqual(self.pull(host, "app/manifests/v1"), manifest)
            self.assertTrue(self.pull(host, f"app/blobs/{sha256(blob)}") == blob, size)
            self.server.headers = {"X-Repo-Commit": "c" * 40, "X-Linked-ETag": sha256(model), "X-Linked-Size": size}
            self.assertTrue(http_get(host.mirror, "/hf/o/m/resolve/main/f") == (200, model), size)
        self.server.put()
        self.server.headers = {"ETag": '"one"', "Content-Range": f"bytes 0-0/{2 ** 62}"}
        for each in (host, Host(self, "plain")):
            fetch = each.start("fetch", self.url)
            self.assertNotEqual(fetch.wait(), OK)
            self.assertIn("above the limit", fetch.error_text())
        self.assertEqual(host.agent.stop(), OK)

    def test_a_huge_manifest_is_forwarded_and_not_stored(self):
        host, manifest = self.agent("a"), self.server.push_manifest("app", {"manifests": [], "padding": "x" * 2 ** 22})
        self.assertTrue(self.pull(host, "app/manifests/v1") == manifest)
        self.assertEqual(host.listed(), {})

    def test_a_registry_may_respond_to_head_with_length_0(self):
        host, (manifest, blob) = self.agent("a"), self.server.push("private")
        self.server.head_headers = {"Content-Length": 0}
        self.assertEqual(self.pull(host, "private/manifests/v1", LOGIN), manifest)
        self.assertEqual(self.pull(host, f"private/blobs/{sha256(blob)}", LOGIN), blob)

    def send(self, host, text):
        client = socket.socket(socket.AF_UNIX)
        client.connect(host.env["P2P_AGENT"])
        client.settimeout(DEADLINE)
        client.sendall(text.encode() + b"\n")
        return client

    def test_a_deeply_nested_request_is_refused(self):
        with self.send(self.agent("a"), '{"op": "fetch", "id": "x", "present": ' + "[" * 30_000 + "]" * 30_000 + "}") as client:
            self.assertIn(b"nested too deeply", client.recv(1000))

    def test_abandoned_urls_do_not_pile_up(self):
        host = self.agent("a")
        with socket.create_server(("127.0.0.1", 0)) as silent, contextlib.ExitStack() as waiting:
            request = json.dumps({"op": "fetch", "tell_open": True, "url": f"http://127.0.0.1:{silent.getsockname()[1]}/f"})

            def ask(count, clients):
                # In batches, so that all have asked before the first lookups time out, also on a busy machine.
                for client in [clients.enter_context(self.send(host, request + '\n{"ping": true}')) for _ in range(count)]:
                    client.recv(1000)

            ask(64, waiting)  # they take all threads, so that the abandoned ones stay queued
            for _ in range(11):
                with contextlib.ExitStack() as abandoned:
                    ask(100, abandoned)
            with self.send(host, request) as client:
                self.assertIn(b"1024 URL lookups are already pending", client.recv(1000))


class Upstreams(Scenario):
    def test_a_client_cannot_resume_a_model_file_after_wrong_bytes(self):
        host, path = self.agent("a"), "/o/m/resolve/main/f"
        data = self.server.put(path)
        self.server.headers = {"X-Repo-Commit": "c" * 40, "X-Linked-ETag": sha256(data), "X-Linked-Size": SIZE}
        self.server.put(path)
        with contextlib.suppress(http.client.HTTPException, ConnectionError):
            self.assertNotEqual(http_get(host.mirror, "/hf" + path)[0], 200)
        self.server.files[path] = data
        for wanted, status, body in (("1000-", 200, data), ("10-19", 206, data[10:20])):
            with contextlib.closing(http.client.HTTPConnection(host.mirror, timeout=DEADLINE)) as connection:
                connection.request("GET", "/hf" + path, headers={"Range": f"bytes={wanted}"})
                response = connection.getresponse()
                self.assertEqual((response.status, sha256(response.read())), (status, sha256(body)))

    def test_an_outage_and_its_end_are_reported(self):
        host = self.agent("a")
        for kind, name, path in (("registry", "r.test", "/v2/r.test/app/manifests/v1"), ("hub", self.server.url, "/hf/api/models")):
            warning = f"{kind} {name} is failing"
            for self.server.status, is_up in ((503, False), (404, True)):
                for _ in range(3):
                    http_get(host.mirror, path)
                self.assertIn(f'p2p_images_upstream_up{{kind="{kind}",upstream="{name}"}} {is_up:d}', http_get(host.http, "/metrics")[1].decode())
                for command in ("images", "status"):
                    self.assertIn(f"{name}: {'up' if is_up else 'down'}", str(host.run(command).out))
            self.assert_logs(host, f"{kind} {name} has recovered")
            self.assertEqual(host.agent.error_text().count(warning), 1)
