"""The mirror with real agents: what works directly works through it, and outages leave pulled data available."""

import concurrent.futures
import contextlib
import http.client
import os
import threading
import time

from tests.kit.hosts import MIB, Host, Hosts, http_get
from tests.kit.object_stores import S3
from tests.kit.ports import free_port, reserved_address
from tests.kit.upstream import REGISTRY, Upstream, request, sha256, snapshot
from tests.kit.waiting import DEADLINE, wait_until
from tests.kit.wire import Relay

TOKEN = {"Authorization": "Bearer hf_secret"}


class Scenario(Hosts):
    def setUp(self):
        super().setUp()
        self.upstream = Upstream()
        self.addCleanup(self.upstream.close)

    def agent(self, name, *flags, url=None):
        host = Host(self, name)
        host.mirror, url = reserved_address(), url or self.upstream.url
        host.env["no_proxy"] = "*"
        return host.start_agent("--images", host.mirror, "--registry", f"r.test={url}", "--hub", url, *self.network_flags, *flags)

    def get(self, host, path, **headers):
        return request(host.mirror, f"/v2/app/{path}?ns=r.test", **headers)

    def pull(self, host, manifest, blobs):
        self.assertEqual(self.get(host, "manifests/v1").body, manifest)
        for blob in blobs:
            self.assertEqual(sha256(self.get(host, f"blobs/sha256:{sha256(blob)}").body), sha256(blob))

    def metric(self, host, name):
        return next(float(line.split()[1]) for line in http_get(host.http, "/metrics")[1].decode().splitlines() if line.startswith(name + " "))

    def fail_with(self, status):
        self.upstream.quirk = lambda handler: handler.respond(status)

    def show_page(self, kind="text/html", body=b"<html>"):
        self.upstream.quirk = lambda handler: handler.respond(200, {"Content-Type": kind}, body)

    def restart(self, host):
        host.agent.stop()
        host.restart_agent()

    def wait_stored(self, host):
        wait_until(lambda: all(each["state"] == "complete" for each in host.run("list", "--json").json_lines()), "all is stored")

    def stalling_holder(self, hold_at):
        """An agent whose peers get `hold_at` bytes from it, and then nothing."""
        port, host = free_port(), Host(self, "holder")
        relay = self._own(Relay(port), hold_at)
        host.mirror, host.env["no_proxy"] = reserved_address(), "*"
        host.agent = host.start("agent", "--store", host.store, "--socket", host.folder / "sock", "--listen", f"127.0.0.1:{port}", "--advertise",
                                relay.address, "--images", host.mirror, "--registry", f"r.test={self.upstream.url}", *self.network_flags)
        host.agent.wait_line(host.agent.err, lambda line: "an agent with" in line)
        return host


class Registries(Scenario):
    def test_a_layer_that_does_not_fit_the_store_is_forwarded(self):
        host = self.agent("a", "--max-size", "1MiB")
        self.pull(host, *self.upstream.push([3 * MIB]))
        self.assertGreater(self.metric(host, "p2p_images_forwarded_total"), 0)

    def test_a_layer_continues_from_the_registry_when_its_peer_stalls(self):
        self.start_cluster()
        image = self.upstream.push([4 * MIB])
        self.pull(self.stalling_holder(MIB), *image)
        host = self.agent("a")
        self.pull(host, *image)
        self.assertGreater(self.metric(host, "p2p_images_forwarded_total"), 0)

    def test_forwarded_layers_count_towards_origin_connections(self):
        host, (_, (_, large)) = self.agent("a", "--max-size", "8MiB", "--origin-connections", 2), self.upstream.push([40 * MIB])
        s3 = S3({"object": os.urandom(4 * MIB)})
        self.addCleanup(s3.close)
        s3.is_public = True
        host.env["AWS_ENDPOINT_URL"] = s3.url
        with contextlib.closing(http.client.HTTPConnection(host.mirror, timeout=DEADLINE)) as slow:
            slow.request("GET", f"/v2/app/blobs/sha256:{sha256(large)}?ns=r.test")
            response = slow.getresponse()
            host.run("fetch", "s3://bucket/object", "--store-only", "--no-sign-request")
            self.assertEqual({start for _, start in s3.ranges}, {0})
            self.assertEqual(sha256(response.read()), sha256(large))

    def test_300_parallel_requests_succeed(self):
        host, (_, blobs) = self.agent("a"), self.upstream.push([10_000] * 9)
        start = threading.Barrier(300)

        def get(number):
            blob = blobs[number % len(blobs)]
            start.wait()
            return self.get(host, f"blobs/sha256:{sha256(blob)}").body == blob

        with concurrent.futures.ThreadPoolExecutor(300) as pool:
            self.assertEqual(sum(pool.map(get, range(300))), 300)


class Tags(Scenario):
    def test_a_remembered_tag_is_logged_counted_and_optional(self):
        host, strict = self.agent("a"), self.agent("strict", "--no-remembered-tags")
        manifest, blobs = self.upstream.push()
        for each in (host, strict):
            self.pull(each, manifest, blobs)
        self.fail_with(429)
        self.assertEqual(self.get(host, "manifests/v1").status, 429)
        self.fail_with(503)
        self.pull(host, manifest, blobs)
        self.assertEqual(self.metric(host, "p2p_images_remembered_total"), 1)
        host.agent.wait_line(host.agent.err, lambda line: "serving the cached r.test/app:v1 from" in line)
        self.assertEqual(self.get(strict, "manifests/v1").status, 503)
        self.assertEqual(self.get(strict, f"manifests/sha256:{sha256(manifest)}").body, manifest)

    def test_an_outage_is_one_whatever_the_name_of_the_image(self):
        host = self.agent("a")
        manifest, blobs = self.upstream.push(repository="kube-proxy")
        files = {"manifests/v1": manifest, **{f"blobs/sha256:{sha256(blob)}": blob for blob in blobs}}
        for after_pull in (self.upstream.close, lambda: None):
            for path, data in files.items():
                self.assertTrue(request(host.mirror, f"/v2/kube-proxy/{path}?ns=r.test").body == data, path)
            self.wait_stored(host)
            after_pull()

    def test_a_moved_tag_does_not_move_back_in_an_outage(self):
        self.start_cluster(key=True)
        outdated, current, reader = (self.agent(name) for name in ("outdated", "current", "reader"))
        self.pull(outdated, *self.upstream.push([1000]))
        self.wait_stored(outdated)
        outdated.agent.stop()
        time.sleep(1)  # records have whole seconds
        moved = self.upstream.push([2000])
        self.pull(current, *moved)
        self.wait_stored(current)
        self.fail_with(503)
        self.pull(reader, *moved)
        self.wait_stored(reader)
        current.agent.stop()
        outdated.restart_agent()
        self.pull(reader, *moved)
        time.sleep(10)  # kNewerRecordInterval, after which peers are asked again
        self.pull(reader, *moved)

    def test_the_rollback_of_a_tag_survives_a_restart(self):
        self.start_cluster(key=True)
        host, other = self.agent("a"), self.agent("b")
        good = self.upstream.push([1000])
        before = dict(self.upstream.resources)
        self.pull(host, *good)
        time.sleep(1)  # records have whole seconds
        self.pull(other, *self.upstream.push([2000]))
        time.sleep(1)
        self.upstream.resources.update(before)
        self.pull(host, *good)
        self.wait_stored(host)
        self.restart(host)
        self.fail_with(503)
        self.pull(host, *good)

    def test_a_withdrawn_tag_does_not_return_from_any_host(self):
        self.start_cluster(key=True)
        holders, witness = [self.agent(name) for name in "abc"], self.agent("witness")
        manifest, blobs = self.upstream.push()
        for host in holders:
            self.pull(host, manifest, blobs)
        self.upstream.quirk = lambda handler: handler.respond(404, REGISTRY)
        self.assertEqual(self.get(witness, "manifests/v1").status, 404)
        withdrawn = int(time.time())
        self.fail_with(503)
        self.restart(witness)
        new = self.agent("new")
        for host in (witness, new, holders[0]):
            self.assertEqual(self.get(host, "manifests/v1").status, 503)
        self.assertEqual(self.get(new, f"manifests/sha256:{sha256(manifest)}").body, manifest)

        wait_until(lambda: time.time() >= withdrawn + 1, "a record can be newer")
        self.upstream.quirk = lambda _: False
        self.pull(holders[1], manifest, blobs)
        self.fail_with(503)
        self.pull(holders[1], manifest, blobs)


class Refusals(Scenario):
    def test_any_refusal_ends_anonymous_access_to_stored_layers(self):
        host = self.agent("a")
        manifest, blobs = self.upstream.push()
        for status, path in ((401, "manifests/v1"), (403, "tags/list"), (404, "manifests/v1")):
            with self.subTest(status):
                self.upstream.quirk = lambda _: False
                self.pull(host, manifest, blobs)
                self.fail_with(status)
                for each in (path, f"blobs/sha256:{sha256(blobs[1])}", f"manifests/sha256:{sha256(manifest)}"):
                    self.assertEqual(self.get(host, each).status, status)

    def test_only_a_clear_refusal_withdraws_a_tag(self):
        host, tokens = self.agent("a"), Upstream()
        self.addCleanup(tokens.close)
        challenge = {"WWW-Authenticate": f'Bearer realm="{tokens.url}/token"'}
        old_client = {"Accept": "application/vnd.docker.distribution.manifest.v2+json"}
        image = self.upstream.push()
        for why, status, headers, token_status, client, is_withdrawn in (
                ("deleted", 404, REGISTRY, None, {}, True),
                ("an ingress", 404, {}, None, {}, False),
                ("a format that the client does not take", 404, REGISTRY, None, old_client, False),
                ("a firewall", 403, {}, None, {}, False),
                ("private, with passwords", 401, {"WWW-Authenticate": 'Basic realm="r"'}, None, {}, True),
                ("a busy token server", 401, challenge, 429, {}, False),
                ("private, with no anonymous token", 401, challenge, 403, {}, True),
                ("private, with a useless token", 403, challenge, 200, {}, True)):
            with self.subTest(why):
                self.upstream.quirk = lambda _: False
                self.pull(host, *image)
                self.upstream.quirk = lambda handler: handler.respond(status, headers)
                tokens.quirk = lambda handler: handler.respond(token_status, body=b'{"token": "t"}')
                self.assertEqual(self.get(host, "manifests/v1", **client).status, status)
                self.fail_with(503)
                self.assertEqual(self.get(host, "manifests/v1").status, 503 if is_withdrawn else 200)


class Proxies(Scenario):
    def test_the_page_of_a_proxy_replaces_no_tag(self):
        host, image = self.agent("a"), self.upstream.push()
        self.pull(host, *image)
        for kind, body in (("text/html", b"<html>"), ("application/json", b'{"status": "maintenance"}')):
            self.show_page(kind, body)
            self.assertEqual(self.get(host, "manifests/v1").status, 502)
        self.fail_with(503)
        self.pull(host, *image)

    def test_the_page_of_a_proxy_makes_no_repository_public(self):
        host, (manifest, blobs) = self.agent("a"), self.upstream.push()
        self.pull(host, manifest, blobs)
        layer = f"blobs/sha256:{sha256(blobs[1])}"
        self.fail_with(401)
        self.assertEqual(self.get(host, "manifests/v1").status, 401)
        for path in ("manifests/v1", f"manifests/sha256:{sha256(manifest)}", layer):
            with self.subTest(path):
                self.show_page()
                self.assertEqual(self.get(host, path).status, 502)
                self.fail_with(401)
                self.assertEqual(self.get(host, layer).status, 401)

    def test_an_image_with_the_headers_of_a_page_is_stored(self):
        host, image = self.agent("a"), self.upstream.push()
        self.upstream.resources = {path: ({"Content-Type": "text/html"}, data) for path, (_, data) in self.upstream.resources.items()}
        self.assertEqual(self.get(host, f"blobs/sha256:{sha256(image[1][0])}").body, image[1][0])  # before a manifest states its length
        self.pull(host, *image)
        self.wait_stored(host)
        self.fail_with(503)
        self.pull(host, *image)

    def test_a_backend_that_hangs_is_down_although_its_front_end_responds(self):
        host, released, image = self.agent("a"), threading.Event(), self.upstream.push()
        self.addCleanup(released.set)
        self.pull(host, *image)
        self.wait_stored(host)
        _, (_, uncached) = self.upstream.push()
        self.upstream.quirk = lambda handler: handler.path != "/v2/" and not released.wait()
        self.pull(host, *image)
        count, up = len(self.upstream.requests), 'p2p_images_upstream_up{kind="registry",upstream="r.test"}'
        wait_until(lambda: any(path != "/v2/" for _, path, _ in self.upstream.requests[count:]), "a request is repeated")
        self.assertEqual(self.metric(host, up), 0)
        threading.Timer(3, released.set).start()
        self.assertTrue(self.get(host, f"blobs/sha256:{sha256(uncached)}").body == uncached)
        wait_until(lambda: self.metric(host, up) == 1, "the registry is up")

    def test_the_timeouts_of_a_gateway_are_not_awaited_for_each_layer(self):
        host, image = self.agent("a"), self.upstream.push()
        self.pull(host, *image)
        self.wait_stored(host)
        self.upstream.quirk = lambda handler: time.sleep(2) or handler.respond(504)
        self.pull(host, *image)
        self.assertEqual(self.get(host, f"blobs/sha256:{sha256(b'absent')}").status, 502)  # the 504 would be passed on


class Hubs(Scenario):
    def setUp(self):
        super().setUp()
        self.files = {"config.json": b"{}", "empty": b"", "a b/tokenizer.json": os.urandom(100_000), "weights.bin": os.urandom(MIB)}

    def test_three_hosts_send_no_more_requests_than_direct_ones(self):
        self.start_cluster(key=True)
        self.files.update({f"{number}.json": os.urandom(100) for number in range(3)})
        self.upstream.upload(self.files)
        self.assertTrue(snapshot(self.upstream.address, "", **TOKEN) == self.files)
        direct = len(self.upstream.requests)
        self.upstream.requests.clear()
        for name in "abc":
            self.assertTrue(snapshot(self.agent(name).mirror, "/hf", **TOKEN) == self.files)
        self.assertLessEqual(len(self.upstream.requests), 3 * direct)
        self.assertEqual([path for _, path, login in self.upstream.requests if bool(login) != ("/resolve/" in path) and "/api/" not in path], [])

    def test_a_public_model_survives_an_outage_and_a_restart(self):
        self.start_cluster(key=True)
        self.upstream.upload(self.files)
        host, absent = self.agent("a"), "/hf/org/model/resolve/main/adapter.json"
        snapshot(host.mirror, "/hf", **TOKEN)
        request(host.mirror, absent, "HEAD")
        self.wait_stored(host)
        self.fail_with(503)
        host.agent.stop()
        host.restart_agent()
        self.assertTrue(snapshot(host.mirror, "/hf") == self.files)
        self.assertEqual(request(host.mirror, "/hf/org/model/resolve/main/config.json").body, b"{}")
        self.assertEqual(request(host.mirror, absent, "HEAD").headers["X-Error-Code"], "EntryNotFound")
        peer = self.agent("b")
        wait_until(lambda: request(peer.mirror, f"/hf/org/model/resolve/{self.upstream.commit}/weights.bin").body == self.files["weights.bin"],
                   "a peer has the file")

    def test_the_page_of_a_proxy_replaces_no_response(self):
        self.upstream.upload(self.files)
        host = self.agent("a")
        snapshot(host.mirror, "/hf")
        self.show_page()
        for path in ("api/models/org/model/revision/main", "org/model/resolve/main/config.json"):
            self.assertEqual(request(host.mirror, f"/hf/{path}").body, b"<html>")
        self.show_page("application/json", b'{"status": "maintenance"}')
        request(host.mirror, "/hf/api/models/org/model/revision/main")
        self.wait_stored(host)
        self.fail_with(503)
        self.assertTrue(snapshot(host.mirror, "/hf") == self.files)

    def test_a_withdrawn_branch_does_not_return(self):
        host, info, file = self.agent("a"), "/hf/api/models/org/model/revision/main", "/hf/org/model/resolve/main/config.json"
        self.upstream.upload({"config.json": b"{}"})

        def answer(status, code=None):
            return lambda handler: handler.respond(status, {"X-Error-Code": code} if code else {})

        for why, quirk, path, headers, is_withdrawn in (
                ("deleted, seen by a file", answer(404, "RevisionNotFound"), file, {}, True),
                ("deleted, seen by the API", answer(404, "RevisionNotFound"), info, TOKEN, True),
                ("private", answer(401, "RepoNotFound"), file, {}, True),
                ("gated", answer(403, "GatedRepo"), file, TOKEN, True),
                ("an ingress", answer(404), file, {}, False),
                ("a wrong token", answer(401), file, TOKEN, False),
                ("a firewall", answer(403), info, {}, False),
                ("private, seen by its owner", lambda handler: not handler.headers["Authorization"] and handler.respond(401), file, TOKEN, True)):
            with self.subTest(why):
                self.upstream.quirk = lambda _: False
                snapshot(host.mirror, "/hf")
                self.upstream.quirk = quirk
                request(host.mirror, path, **headers)
                self.fail_with(503)
                self.assertEqual([request(host.mirror, each).status for each in (info, file)], [503 if is_withdrawn else 200] * 2)
        self.assertEqual(request(host.mirror, file.replace("main", self.upstream.commit)).body, b"{}")

    def test_any_refusal_ends_the_access_that_a_head_has_shown(self):
        self.upstream.upload(self.files)
        host, path = self.agent("a"), "/hf/org/model/resolve/main/"
        self.assertEqual(request(host.mirror, path + "config.json", "HEAD", **TOKEN).status, 200)
        self.fail_with(403)
        for name in ("empty", "config.json"):
            self.assertEqual(request(host.mirror, path + name, **TOKEN).status, 403)

    def test_any_refusal_ends_the_sharing_of_a_repository_as_public(self):
        self.upstream.upload({"config.json": b"{}"})
        host = self.agent("a")
        snapshot(host.mirror, "/hf", **TOKEN)
        self.upstream.upload({"secret.json": b"[]"})
        self.upstream.quirk = lambda handler: not handler.headers["Authorization"] and handler.respond(401)
        path = f"/hf/org/model/resolve/{self.upstream.commit}/secret.json"
        self.assertEqual([request(host.mirror, path, **headers).status for headers in ({}, TOKEN)], [401, 200])
        self.fail_with(503)
        self.assertEqual(request(host.mirror, path).status, 503)

    def test_a_fetch_through_the_mirror_reuses_files_and_survives_an_outage(self):
        host = self.agent("a")
        host.env["HF_ENDPOINT"] = f"http://{host.mirror}/hf"
        for commit in ("first", "second"):
            self.upstream.upload({"config.json": commit.encode(), "weights.bin": self.files["weights.bin"]})
            self.upstream.requests.clear()
            host.run("fetch", "hf://org/model", "-o", host.folder / commit)
            self.wait_stored(host)
        self.assertEqual([path for _, path, _ in self.upstream.requests if "/cdn/" in path], [])
        self.fail_with(503)
        host.run("fetch", "hf://org/model", "-o", host.folder / "later")
        self.assertEqual((host.folder / "later/config.json").read_bytes(), b"second")

    def test_a_gated_model_is_forwarded_with_its_token_and_never_remembered(self):
        self.upstream.upload(self.files, gated=True)
        self.upstream.quirk = lambda handler: "/resolve/" in handler.path and not handler.headers["Authorization"] and handler.respond(401)
        host = self.agent("a", "--max-size", "500KiB")
        self.assertTrue(snapshot(host.mirror, "/hf", **TOKEN) == self.files)
        for status in (401, 503):
            for name in ("config.json", "weights.bin"):
                self.assertEqual(request(host.mirror, f"/hf/org/model/resolve/{self.upstream.commit}/{name}").status, status)
            self.fail_with(503)
