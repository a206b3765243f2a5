"""Hubs, object stores and registries as they really behave, against mocks."""

import gzip
import hashlib
import os
import time
import unittest
import urllib.request

from tests.e2e.object_stores.object_store_test import ObjectStore
from tests.kit.harness import REFUSED
from tests.kit.hosts import MIB, http_get
from tests.kit.object_stores import S3, Hub, Mock, etag_of
from tests.kit.ports import reserved_address


def intercept(mock, handler):
    """`handler` returns the arguments of a reply, or nothing to let the mock respond. Returns the list of all requested paths."""
    respond, paths = getattr(mock, "respond", None), []

    def wrapper(request):
        paths.append(request.decoded)
        request.reply(*reply) if (reply := handler(request)) else respond(request)

    mock.respond = wrapper
    return paths


class Quirks(ObjectStore):
    def fetch_all(self, url, agent=False, **variables):
        host = self.host(agent)
        host.env |= variables
        host.run("fetch", url, "-o", host.got, "--stall-timeout", "1")
        self.assert_has(host.got, self.files)

    def mirror(self, *flags):
        address = reserved_address()
        self.host().start_agent("--images", address, *flags)
        return address

    def bucket(self):
        s3 = self.own(S3(self.files))
        s3.is_public, self.env["AWS_ENDPOINT_URL"] = True, s3.url
        return s3

    def test_a_rate_limit_window_is_no_timeout(self):
        for part in ("/tree/", "a b.txt"):
            hub, refused = self.own(Hub(self.files)), []

            def limit(request):
                if part in request.decoded and (not refused or time.monotonic() < refused[0] + 2):
                    refused.append(time.monotonic())
                    return 429, "", {"RateLimit": '"other";r=9;t=800, "api";r=0;t=2'}

            intercept(hub, limit)
            self.fetch_all("hf://org/model", HF_ENDPOINT=hub.url)
            self.assertEqual(len(refused), 1)

    def test_a_file_that_needs_a_range(self):
        self.files = {"model.bin": os.urandom(1000)}
        hub = self.own(Hub(self.files))
        intercept(hub.storage, lambda request: "Range" not in request.headers and [400])
        self.fetch_all("hf://org/model", HF_ENDPOINT=hub.url)

    def test_an_expired_login_is_renewed_and_a_gate_is_checked_once(self):
        self.start_cluster(key=True)
        hub = self.own(Hub(self.files, "new"))
        for name, text in (("token", "old"), ("stored_tokens", "[me]\nhf_token = old\nexpires_at = 1000\n"), ("hf", "#!/bin/sh\necho new\n")):
            (self.folder / name).write_text(text)
        (self.folder / "hf").chmod(0o755)
        for _ in range(2):
            paths = intercept(hub, lambda request: None)
            self.fetch_all("hf://org/model", True, HF_ENDPOINT=hub.url, HF_HOME=str(self.folder), PATH=str(self.folder))
        self.assertEqual(sum("/resolve/" in path for path in paths), 2)

    def test_the_mirror_forwards_uploads_and_short_ranges_to_a_hub_with_a_path(self):
        hub = self.own(Hub(self.files))

        def below_path(request):
            request.decoded = request.decoded.partition("/api/hub")[2]
            return request.command != "GET" and (200, f"{request.command} {request.decoded} {len(request.body)}")

        intercept(hub, below_path)
        mirror = self.mirror("--hub", f"{hub.url}/api/hub/")
        for method, path in (("POST", "/oauth/token"), ("PUT", "/api/models/org/model/settings"), ("DELETE", "/api/repos/delete")):
            request = urllib.request.Request(f"http://{mirror}/hf{path}", bytes(12 * MIB), method=method)
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
                self.assertEqual(response.read().decode(), f"{method} {path} {12 * MIB}")
        path, data = f"/hf/org/model/resolve/{hub.commit}/big.bin", self.files["big.bin"]
        self.assertEqual((http_get(mirror, path, {"Range": "bytes=-100"}), hub.storage.sent), ((206, data[-100:]), 100))
        for _ in range(2):
            self.assertTrue(http_get(mirror, path) == (200, data))
        before = hub.storage.sent
        self.assertEqual((http_get(mirror, path, {"Range": "bytes=5-9"}), hub.storage.sent), ((206, data[5:10]), before))

    def test_a_registry_with_a_path_that_redirects_to_another(self):
        gateway, registry, tokens = self.own(Mock({})), self.own(Mock({})), []

        def serve(request):
            tokens.append(request.headers["Authorization"])
            if request.decoded == "/token":
                return 200, '{"token": "anonymous"}'
            if tokens[-1] != "Bearer anonymous":
                return 401, "", {"WWW-Authenticate": f'Bearer realm="{registry.url}/token"'}
            return 200, "layer"

        def redirect(request):
            if "private" in request.decoded and request.headers["Authorization"] != "Bearer own":
                return [401]
            return 307, "", {"Location": f"{registry.url}/v2/any"}

        intercept(registry, serve)
        paths = intercept(gateway, redirect)
        mirror = self.mirror("--registry", f"a.test={gateway.url}/repository/x,b.test={gateway.url}/v2/project")
        blob = "blobs/sha256:" + hashlib.sha256(b"layer").hexdigest()
        for name, prefix in (("a.test", "/repository/x/v2"), ("b.test", "/v2/project")):
            self.assertEqual(http_get(mirror, f"/v2/app/{blob}?ns={name}"), (200, b"layer"))
            self.assertIn(f"{prefix}/app/{blob}", paths)
        self.assertEqual(http_get(mirror, f"/v2/private/{blob}?ns=a.test", {"Authorization": "Bearer own"})[0], 401)
        self.assertNotIn("Bearer own", tokens)

    def test_an_object_that_the_store_decompresses_and_a_throttled_role(self):
        stored = self.files["labels"] = gzip.compress(b"text" * 100)
        s3, sts = self.bucket(), self.own(Mock({}))
        s3.headers_of = lambda key: {"Content-Encoding": "gzip"} if key == "labels" else {}
        plain = 200, "text" * 100, {"ETag": "W/" + etag_of(stored), "x-goog-stored-content-encoding": "gzip"}
        intercept(s3, lambda request: "labels" in request.decoded and "Accept-Encoding" not in request.headers and plain)
        issued = f"<AccessKeyId>k</AccessKeyId><SecretAccessKey>{s3.secret_of('k')}</SecretAccessKey><SessionToken>{s3.token_of('k')}</SessionToken>"
        replies = [(200, f"<R>{issued}</R>"), *((400, f"<Error><Code>{code}</Code></Error>") for code in ("Throttling", "IDPCommunicationError"))]
        intercept(sts, lambda request: replies.pop())
        (self.folder / "identity").write_text("token")
        self.fetch_all("s3://bucket/", AWS_ENDPOINT_URL_STS=sts.url, AWS_ROLE_ARN="role", AWS_WEB_IDENTITY_TOKEN_FILE=str(self.folder / "identity"))
        self.assertEqual(replies, [])

    def test_an_archived_object_is_reported_before_the_download(self):
        self.files["z-cold"] = b"frozen"
        s3 = self.bucket()
        s3._version = lambda key, version=s3._version: version(key) + "<StorageClass>GLACIER</StorageClass>" * (key == "z-cold")
        intercept(s3, lambda request: "z-cold" in request.decoded and (403, "<Error><Code>InvalidObjectState</Code></Error>"))
        for host in (self.host(), self.host(agent=True)):
            self.assert_refused(host.start("fetch", "s3://bucket/", "-o", host.got), (REFUSED, "z-cold.*restore.*--except"))
        self.assertLess(s3.sent, 100)


if __name__ == "__main__":
    unittest.main()
