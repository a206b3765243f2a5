"""Private images with real agents: --serve-private in an outage, and layers that are redirected to plain HTTP."""

import concurrent.futures
import json
import os
import subprocess
import threading
import urllib.parse

from tests.e2e.images.images_setup_test import needs
from tests.e2e.images.mirror_test import Scenario
from tests.e2e.upgrade.released_test import OLD, WithLastRelease, both_ways
from tests.kit.harness import USAGE, make_certificate
from tests.kit.ports import reserved_address
from tests.kit.upstream import MANIFEST, Upstream, request, sha256, snapshot
from tests.kit.waiting import LONG_DEADLINE, wait_until

OPT_IN = ("--serve-private", "r.test")
USER = "user:password"
LOGIN = {"Authorization": "Basic dXNlcjpwYXNzd29yZA=="}
HTPASSWD = "user:$2y$05$1Np08q9su2L7E7f0hthilOHJosgO.T3NyvlEvNJtEDczTvLwnj7XK\n"


def demand_login(handler):
    return handler.headers["Authorization"] != LOGIN["Authorization"] and handler.respond(401, {"WWW-Authenticate": 'Basic realm="r"'})


def saved_names(host):
    return (host.store / "names").read_text() if (host.store / "names").exists() else ""


class Private(Scenario):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.upstream.quirk = demand_login
        manifest, (_, layer) = self.upstream.push()
        self.layer = f"blobs/sha256:{sha256(layer)}"
        self.files = {"manifests/v1": manifest, f"manifests/sha256:{sha256(manifest)}": manifest, self.layer: layer}

    def holder(self, *flags):
        host = self.agent("holder", *flags)
        for path, data in self.files.items():
            self.assertEqual(self.get(host, path, **LOGIN).body, data)
        self.wait_stored(host)
        return host

    def assert_serves(self, host):
        for path, data in self.files.items():
            wait_until(lambda: self.get(host, path).body == data, f"{path} is served")

    def assert_serves_nothing(self, host):
        with concurrent.futures.ThreadPoolExecutor() as pool:  # each miss takes seconds
            self.assertEqual(list(pool.map(lambda path: self.get(host, path, **LOGIN).status, self.files)), [503] * 3)

    def restart_without_opt_in(self, host):
        wait_until(lambda: self.layer in saved_names(host), "the records are saved")
        host.agent.stop()
        host.start_agent("--images", host.mirror, "--registry", f"r.test={self.upstream.url}", *self.network_flags)


class Scope(Private):
    def test_it_needs_a_key_and_a_mirrored_registry(self):
        mirror = ("--images", "127.0.0.1:0", "--registry")
        for flags, reason in (((*mirror, f"r.test={self.upstream.url}", "--trust-peers"), "needs --cluster-key"),
                              ((*mirror, f"other.test={self.upstream.url}", *self.key_flags), "is not mirrored"),
                              (self.key_flags, "needs --images")):
            self.assert_refused(self.publisher.start("agent", "--store", "store", "--socket", "sock", *OPT_IN, *flags), (USAGE, reason))

    def test_an_agent_without_the_opt_in_serves_and_offers_nothing(self):
        holder = self.holder(*OPT_IN)
        self.fail_with(503)
        self.assert_serves(holder)
        self.assert_serves_nothing(self.agent("default"))
        self.restart_without_opt_in(holder)
        for host in (holder, self.agent("new", *OPT_IN)):
            self.assertEqual(self.get(host, self.layer).status, 503)

    def test_a_gated_model_is_no_layer(self):
        host, weights = self.holder(*OPT_IN, "--no-remembered-tags"), os.urandom(300_000)
        self.upstream.upload({"weights": weights}, gated=True)
        self.upstream.quirk = lambda handler: "/cdn/" not in handler.path and demand_login(handler)
        self.assertEqual(snapshot(host.mirror, "/hf", **LOGIN), {"weights": weights})
        self.wait_stored(host)
        self.fail_with(503)
        wait_until(lambda: self.get(host, self.layer).status == 200, "a layer is served")
        self.assertEqual(self.get(host, f"blobs/sha256:{sha256(weights)}").status, 503)
        self.assertEqual(request(host.mirror, f"/hf/org/model/resolve/{self.upstream.commit}/weights").status, 503)
        self.assertEqual(self.get(host, "manifests/v1").status, 503)


class Outages(Private):
    def test_a_deletion_that_another_host_found_outlasts_its_restart(self):
        holder, witness = self.holder(*OPT_IN), self.agent("witness", *OPT_IN)
        self.upstream.resources.clear()
        self.assertEqual([self.get(witness, path, **LOGIN).status for path in self.files], [404] * 3)
        self.fail_with(503)
        self.restart(witness)
        for host in (witness, holder):
            self.assert_serves_nothing(host)

    def test_an_image_that_the_runtime_has_from_another_repository_is_recorded(self):
        host = self.holder(*OPT_IN)
        self.upstream.resources.update({path.replace("/app/", "/prod/"): each for path, each in self.upstream.resources.items()})
        self.assertEqual(request(host.mirror, "/v2/prod/manifests/v1?ns=r.test", "HEAD", **LOGIN).status, 200)
        wait_until(lambda: f"prod/{self.layer}" in saved_names(host), "the layer is recorded")
        self.fail_with(503)
        wait_until(lambda: request(host.mirror, f"/v2/prod/{self.layer}?ns=r.test").body == self.files[self.layer], "it is served")

    def test_a_layer_that_containerd_skips_is_stored(self):
        def stored():
            return [each["bytes"] for each in host.run("list", "--json").json_lines() if each["state"] == "complete"]

        host, (_, (_, layer)) = self.agent("a", *OPT_IN), self.upstream.push([5_000_000])
        self.assertEqual(self.get(host, "manifests/v1", **LOGIN).status, 200)
        wait_until(lambda: len(layer) in stored(), "the layer is stored")
        self.fail_with(502)
        self.assertEqual(sha256(self.get(host, f"blobs/sha256:{sha256(layer)}").body), sha256(layer))

    def test_a_proxy_that_refuses_the_tunnel_opens_nothing(self):
        host = self.holder(*OPT_IN)
        wait_until(lambda: self.layer in saved_names(host), "the records are saved")
        host.agent.stop()
        host.env.update(no_proxy="none.test", https_proxy=self.upstream.url)
        host.start_agent("--images", host.mirror, "--registry", f"r.test=https://{self.upstream.address}", *self.network_flags, *OPT_IN)
        self.fail_with(503)
        self.assert_serves(host)
        for status in (302, 403, 429, 511):
            self.fail_with(status)
            self.assertEqual(self.get(host, self.layer).status, 502)

    def test_the_404_of_an_ingress_is_no_deletion(self):
        host = self.holder(*OPT_IN)
        self.fail_with(404)
        self.assertEqual(self.get(host, "manifests/v1").status, 404)
        self.fail_with(503)
        self.assert_serves(host)
        self.upstream.quirk = lambda handler: handler.respond(404, {"Docker-Distribution-Api-Version": "registry/2.0"})
        self.assertEqual(self.get(host, self.layer).status, 404)
        self.fail_with(503)
        self.assertEqual(self.get(host, self.layer).status, 503)

    def test_a_public_tag_that_moved_under_a_rate_limit_does_not_go_back(self):
        self.upstream.quirk = lambda handler: False
        host = self.holder(*OPT_IN)
        manifest, _ = self.upstream.push()
        self.upstream.quirk = lambda handler: not handler.headers["Authorization"] and handler.respond(429)
        self.assertEqual(self.get(host, "manifests/v1", **LOGIN).body, manifest)
        self.wait_stored(host)
        self.fail_with(503)
        wait_until(lambda: self.get(host, "manifests/v1").body == manifest, "the new image is served")

    def test_a_registry_that_hangs_is_down_until_it_responds(self):
        host, released = self.holder(*OPT_IN), threading.Event()
        self.addCleanup(released.set)
        self.upstream.quirk = lambda handler: released.wait() and demand_login(handler)
        self.assert_serves(host)
        released.set()
        wait_until(lambda: [self.get(host, path).status for path in self.files] == [401] * 3, "the refusals are passed on")


class BesideLastRelease(Private, WithLastRelease):
    def test_a_released_agent_takes_nothing_for_public(self):
        holder = self.holder(*OPT_IN)
        self.fail_with(503)
        self.assert_serves(holder)
        with self.by(OLD):
            self.assert_serves_nothing(self.agent("peer"))
            self.restart_without_opt_in(holder)
        self.assert_serves_nothing(holder)
        self.assertEqual(self.get(self.agent("new", *OPT_IN), self.layer).status, 503)

    @both_ways
    def test_an_agent_serves_the_private_image_of_a_peer_in_an_outage(self, first, second):
        with self.by(first):
            self.holder(*OPT_IN)
        self.fail_with(503)
        with self.by(second):
            self.assert_serves(self.agent("peer", *OPT_IN))


@needs("containerd", "ctr", "docker-registry")
class Containerd(Scenario):
    def daemon(self, *command):
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env={**os.environ, "OTEL_TRACES_EXPORTER": "none"})
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    def start_registry(self):
        def responds():
            try:
                return request(self.address, "/v2/").status == 401
            except ConnectionError:
                return False

        self.address = reserved_address()
        (self.folder / "users").write_text(HTPASSWD)
        (self.folder / "registry.yml").write_text(json.dumps({
            "version": "0.1", "http": {"addr": self.address}, "storage": {"inmemory": {}},
            "auth": {"htpasswd": {"realm": "test", "path": str(self.folder / "users")}}}))
        registry = self.daemon("docker-registry", "serve", self.folder / "registry.yml")
        wait_until(responds, "the registry listens")
        return registry

    def push(self, repository, layers):
        """Returns the digest of an index with one image."""
        def put(media_type, data, path):
            self.assertEqual(request(self.address, path, "PUT", data, **LOGIN, **{"Content-Type": media_type}).status, 201)
            return {"mediaType": media_type, "digest": "sha256:" + sha256(data), "size": len(data)}

        def blob(kind, data):
            upload = urllib.parse.urlsplit(request(self.address, f"/v2/{repository}/blobs/uploads/", "POST", **LOGIN).headers["Location"])
            return put("application/vnd.oci.image." + kind, data, f"{upload.path}?{upload.query}&digest=sha256:{sha256(data)}")

        def manifest(media_type, **fields):
            return put(media_type, json.dumps({"schemaVersion": 2, "mediaType": media_type, **fields}).encode(), f"/v2/{repository}/manifests/v1")

        image = manifest(MANIFEST, config=blob("config.v1+json", b"{}"), layers=[blob("layer.v1.tar", each) for each in layers])
        return manifest("application/vnd.oci.image.index.v1+json", manifests=[image])["digest"]

    def runtime(self, host):
        """Starts an empty containerd. Returns a function that pulls, and gives the digests that containerd then has, or its error."""
        folder = self.folder / os.urandom(2).hex()
        (folder / "r.test").mkdir(parents=True)
        (folder / "r.test/hosts.toml").write_text(f'server = "http://{self.address}"\n[host."http://{host.mirror}"]\n')
        (folder / "config.toml").write_text('version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n')
        self.daemon("containerd", "--config", folder / "config.toml", "--root", folder / "root", "--state", folder / "state",
                    "--address", folder / "sock")
        wait_until((folder / "sock").exists, "containerd listens")

        def pull(image, *flags):
            done = subprocess.run(["ctr", "--address", folder / "sock", "content", "fetch", "--hosts-dir", folder, *flags, f"r.test/{image}"],
                                  env={**self.env, "no_proxy": "*"}, capture_output=True, text=True, timeout=LONG_DEADLINE)
            return done.stderr if done.returncode else {path.name for path in folder.glob("root/*/blobs/sha256/*")}
        return pull

    def test_new_and_restarted_nodes_pull_while_the_registry_is_down(self):
        def node(name):
            return self.agent(name, *OPT_IN, url=f"http://{self.address}")

        def assert_pulls(pull, *arguments):
            pulled = pull(*arguments)
            self.assertIsInstance(pulled, set)
            self.assertLessEqual(set(map(sha256, layers)), pulled)

        self.start_cluster(key=True)
        registry, layers = self.start_registry(), [os.urandom(20_000) for _ in range(20)]
        self.push("base", layers[:2])
        digest, first = self.push("app", layers), node("first")
        pull = self.runtime(first)
        self.assertIn(sha256(layers[0]), pull("base:v1", "--user", USER))  # so it never requests these layers from app
        assert_pulls(pull, "app:v1", "--user", USER)
        self.assertRegex(pull("app:v1", "--user", "user:wrong"), "401")
        self.wait_stored(first)
        wait_until(lambda: saved_names(first).count("r.test/app/blobs/") == 1 + len(layers), "all layers are recorded")
        registry.kill()
        registry.wait()

        new = node("new")
        assert_pulls(self.runtime(new), "app:v1", "--user", USER)
        for host in (first, new):
            host.agent.stop()
        for host in (first, new):
            host.restart_agent()
        assert_pulls(self.runtime(first), "app:v1")
        assert_pulls(self.runtime(new), "app:v1", "--user", USER)
        assert_pulls(self.runtime(node("newest")), f"app@{digest}")

        self.assertEqual(new.run("images", "fetch", f"r.test/app@{digest}", "--platform", "all", "--json").json_lines()[-1]["digest"], digest)


class PlainStorage(Private):
    """self.upstream is the storage, to which an HTTPS registry redirects every request."""

    QUERY = "?Credential=a%2Fb&Signature=x%3D"

    def setUp(self):
        super().setUp()
        tls = self.folder / "tls.crt", self.folder / "tls.key"
        make_certificate(*tls)
        self.env["SSL_CERT_FILE"] = str(tls[0])
        self.registry = Upstream(tls)
        self.addCleanup(self.registry.close)
        self.registry.quirk = lambda handler: demand_login(handler) or handler.respond(
            307, {"Location": f"http://{USER}@{self.upstream.address}{handler.path}{self.QUERY}", "Set-Cookie": "session=1"})
        self.host = self.agent("a", url=self.registry.url)

    def test_a_layer_is_read_once_with_its_query_and_no_credentials(self):
        cookies = set()
        self.upstream.quirk = lambda handler: cookies.add(handler.headers["Cookie"])
        for host in (self.host, self.agent("b", url=self.registry.url)):
            self.assertEqual(self.get(host, self.layer, Cookie="own=1", **LOGIN).body, self.files[self.layer])
            self.wait_stored(host)
        self.assertEqual([method for method, _, _ in self.upstream.requests].count("GET"), 1)
        self.assertEqual(({each[1:] for each in self.upstream.requests}, cookies), ({(f"/v2/app/{self.layer}{self.QUERY}", None)}, {None}))

    def test_nothing_else_follows(self):
        for path in {*self.files, "tags/list", "blobs/latest"} - {self.layer}:
            self.assertIn(b"not encrypted", self.get(self.host, path, **LOGIN).body)
        self.assertEqual(self.upstream.requests, [])

    def test_the_storage_cannot_obtain_credentials(self):
        self.upstream.quirk = lambda handler: handler.respond(307, {"Location": f"{self.registry.url}/back"})
        self.assertEqual(self.get(self.host, self.layer, **LOGIN).status, 401)
        self.assertEqual({login for _, path, login in self.registry.requests if path == "/back"}, {None})

        self.registry.quirk = lambda handler: handler.respond(307, {"Location": self.upstream.url + handler.path})
        self.upstream.quirk = lambda handler: handler.respond(401, {"WWW-Authenticate": f'Bearer realm="{self.upstream.url}/token"'})
        response = self.get(self.host, self.layer, Authorization="Bearer mine")
        self.assertEqual((response.status, response.headers["WWW-Authenticate"]), (401, None))
        self.assertEqual({login for _, _, login in self.upstream.requests}, {None})
