"""`p2p replicate IMAGE` on real agents: logins, platforms, shared layers, and pulls from the holders' mirrors."""

import base64
import json
import os
import signal
import subprocess
import threading
import time
import unittest
import unittest.mock
import urllib.parse

from tests.e2e.images.images_setup_test import needs
from tests.e2e.replicas.replicas_test import Cluster
from tests.e2e.replicas.retention_test import A_YEAR_AHEAD, FAKETIME
from tests.kit.harness import REFUSED, UNREACHABLE, USAGE, make_certificate
from tests.kit.hosts import files_in, http_get
from tests.kit.ports import reserved_address
from tests.kit.saved_images import INDEX, OWN
from tests.kit.upstream import MANIFEST, Upstream, request, sha256
from tests.kit.waiting import DEADLINE, wait_until

PASSWORD, REFRESH_TOKEN = "correct-horse-battery", "refresh+token/1"
AUTH = base64.b64encode(f"ann:{PASSWORD}".encode()).decode()
APP = "r.test/app:v1"


class Registry(Upstream):
    """Once `is_private` is set, it demands a token from a second server, as Docker Hub does."""

    def __init__(self):
        super().__init__()
        self.token_server, self.tokens, self.is_private = Upstream(), set(), False
        self.token_server.quirk, self.quirk = self.give_token, self.check_token

    def close(self):
        super().close()
        self.token_server.close()

    def give_token(self, handler):
        login, form = handler.headers["Authorization"], urllib.parse.parse_qs(handler.body.decode())
        token = os.urandom(16).hex()
        if login == "Basic " + AUTH or form.get("refresh_token") == [REFRESH_TOKEN]:
            self.tokens.add("Bearer " + token)
        elif login or form:
            return handler.respond(401)
        return handler.respond(200, body=json.dumps({"access_token" if form else "token": token}).encode())

    def check_token(self, handler):
        if not self.is_private or handler.headers["Authorization"] in self.tokens:
            return False
        return handler.respond(401, {"WWW-Authenticate": f'Bearer realm="{self.token_server.url}/token",service="r.test"'})

    def put(self, repository, media_type, data, tag=None):
        digest = "sha256:" + sha256(data)
        is_manifest = media_type in (MANIFEST, INDEX)
        for name in filter(None, (digest, tag)):
            self.resources[f"/v2/{repository}/{'manifests' if is_manifest else 'blobs'}/{name}"] = (
                {"Content-Type": media_type, "Docker-Content-Digest": digest}, data)
        return {"mediaType": media_type, "digest": digest, "size": len(data)}

    def push_image(self, repository="app", shared=(), architectures=("amd64", "arm64", "s390x"), attested=False):
        """Moves the tag v1 to a new index. Returns it, and the layers by architecture."""
        layers, entries = {}, []
        for architecture in architectures:
            platform, layers[architecture] = {"os": "linux", "architecture": architecture}, [*shared, os.urandom(100_000)]
            config = json.dumps({**platform, "id": os.urandom(8).hex()}).encode()
            manifest = {"schemaVersion": 2, "mediaType": MANIFEST, "config": self.put(repository, "application/vnd.oci.image.config.v1+json", config),
                        "layers": [self.put(repository, "application/vnd.oci.image.layer.v1.tar", layer) for layer in layers[architecture]]}
            entries.append({**self.put(repository, MANIFEST, json.dumps(manifest).encode()), "platform": platform})
        if attested:
            entries += [self.attest(repository, entry["digest"]) for entry in entries]
        index = json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": entries}).encode()
        self.put(repository, INDEX, index, "v1")
        return index, layers

    def attest(self, repository, digest):
        """Returns the entry that buildx adds to an index for the manifest with this digest."""
        config, statement = (self.put(repository, kind, json.dumps({kind: digest}).encode())
                             for kind in ("application/vnd.oci.image.config.v1+json", "application/vnd.in-toto+json"))
        manifest = {"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [statement]}
        return {**self.put(repository, MANIFEST, json.dumps(manifest).encode()), "platform": {"os": "unknown", "architecture": "unknown"},
                "annotations": {"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": digest}}

    def blob_reads(self):
        return [path.rpartition(":")[2] for method, path, _ in self.requests if method == "GET" and "/blobs/" in path]

    def go_down(self):
        self.quirk = lambda handler: handler.respond(503)


class Images(Cluster):
    def setUp(self):
        super().setUp()
        self.start_tracker()
        self.registry = Registry()
        self.addCleanup(self.registry.close)
        self.registry_flags = ("--registry", f"r.test={self.registry.url}")
        self.home = self.folder / "home"
        self.home.mkdir()
        self.env = {key: value for key, value in self.env.items() if key not in ("REGISTRY_AUTH_FILE", "DOCKER_CONFIG", "DOCKER_AUTH_CONFIG")}
        self.env |= {"HOME": str(self.home), "XDG_RUNTIME_DIR": str(self.home / "run"), "XDG_CONFIG_HOME": str(self.home / ".config"),
                     "PATH": f"{self.home}:{os.environ['PATH']}"}

    def mirror(self, *more, space="20MiB"):
        address = reserved_address()
        flags = ("--images", address, *self.registry_flags, *more)
        host = self.holder(*flags, space=space) if space else self.host().start_agent(*self.network_flags, *flags)
        host.mirror = address
        return host

    def start_mirror(self, host, *flags):
        host.mirror = reserved_address()
        host.start_agent(*self.network_flags, "--images", host.mirror, *self.registry_flags, *flags)

    def warm(self, image=APP, *flags, copies="all"):
        return self.ci_run("replicate", image, "--copies", copies, *self.registry_flags, *flags)

    def write_logins(self, path=".docker/config.json", **sections):
        (self.home / path).parent.mkdir(parents=True, exist_ok=True)
        (self.home / path).write_text(json.dumps(sections))

    def get(self, host, path, repository="app", **headers):
        return request(host.mirror, f"/v2/{repository}/{path}?ns=r.test", **headers)

    @staticmethod
    def replica_sizes(host):
        return sorted(each["bytes"] for each in host.run("list", "--json").json_lines() if each["replica"] and each["state"] == "complete")

    def skopeo(self, host, *flags):
        """Returns the digests of what it has pulled from the host's mirror, or its error."""
        target = self.folder / f"pulled-{os.urandom(4).hex()}"
        done = subprocess.run(["skopeo", "--insecure-policy", "copy", "--src-tls-verify=false", *flags,
                               f"docker://{host.mirror}/{APP}", f"dir:{target}"],
                              env={**self.env, "no_proxy": "*"}, capture_output=True, text=True, timeout=DEADLINE)
        return done.stderr if done.returncode else {sha256(path.read_bytes()) for path in files_in(target)}

    def start_containerd(self, host):
        """Returns a function that pulls from the host's mirror alone."""
        folder = self.folder / "containerd"
        folder.mkdir()
        (folder / "config.toml").write_text('version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n')
        daemon = subprocess.Popen(["containerd", "--config", folder / "config.toml", "--root", folder / "root", "--state", folder / "state",
                                   "--address", folder / "sock"], stderr=subprocess.DEVNULL)
        self.addCleanup(daemon.wait)
        self.addCleanup(daemon.terminate)
        wait_until((folder / "sock").exists, "containerd listens")
        fetch = ["ctr", "--address", folder / "sock", "content", "fetch", "--plain-http"]
        return lambda *flags, image=APP: subprocess.run([*fetch, *flags, f"{host.mirror}/{image}"],
                                                        env={**self.env, "no_proxy": "*"}, capture_output=True, text=True, timeout=DEADLINE)


class Public(Images):
    @needs("skopeo")
    def test_a_warmed_image_is_pulled_without_the_registry(self):
        hosts = [self.mirror(), self.mirror()]
        layer, = self.registry.push_image()[1][OWN]
        self.warm()
        self.assertEqual(files_in(self.publisher.folder / "tmp"), [])
        self.assertEqual(([APP], 2), (list(hosts[0].listed()), self.rows()[APP]["complete"]))
        self.assertIn(sha256(layer), self.skopeo(hosts[0]))
        self.assertEqual(len(self.registry.blob_reads()), 2)  # the requester's: the config and the layer
        self.registry.go_down()
        self.assertIn(sha256(layer), self.skopeo(hosts[1]))

    def test_p2p_images_tells_the_registry_from_peers_and_a_challenge_from_a_failure(self):
        first, second = self.mirror(), self.mirror()
        layer, = self.registry.push_image()[1][OWN]
        for host, expected in ((first, "0 B from peers, 97.7 KiB from registries"), (second, "97.7 KiB from peers, 0 B from registries")):
            self.assertEqual(self.get(host, f"blobs/sha256:{sha256(layer)}").body, layer)
            wait_until(lambda: expected in str(host.run("images").out), expected)
        self.registry.push_image("private")
        self.registry.is_private = True
        self.registry.tokens.add("Bearer mine")
        for headers, status in (({}, 401), ({"Authorization": "Bearer mine"}, 200)):
            self.assertEqual(self.get(first, "manifests/v1", "private", **headers).status, status)
            self.assertEqual("private:v1: needed a valid login" in str(first.run("images").out), status == 401)
        self.assertNotIn("fell back", str(first.run("images").out))

    def test_agents_without_a_mirror_request_and_hold_it_for_those_with_one(self):
        holder, requester = self.holder(), self.host(agent=True)
        index, layers = self.registry.push_image()
        done = requester.run("replicate", APP, "--copies", 1, "--wait", "--platform", "s390x,linux/arm64", *self.registry_flags)
        self.assertIn("leaving out the platforms linux/amd64;", done.error_text())
        self.assertEqual(list(self.rows()), [APP + " --platform linux/arm64 --platform linux/s390x"])
        self.assertEqual(len(self.replica_sizes(holder)), 7)
        self.assert_refused(requester.start("images", "fetch", APP), (USAGE, "--images"))
        requester.agent.stop()
        self.registry.go_down()
        worker = self.mirror(space=None)
        wait_until(lambda: self.get(worker, "manifests/v1").body == index, "the holder tells the tag")
        self.assertEqual(self.get(worker, f"blobs/sha256:{sha256(layers['s390x'][0])}").body, layers["s390x"][0])
        self.assert_refused(worker.start("replicate", APP, "--copies", 1), (UNREACHABLE, "503"))
        self.ci_run("replicate", APP, "--copies", 0, "--platform", "arm64", "--platform", "s390x")
        self.assertEqual(self.rows(), {})

    def test_a_moved_tag_replaces_the_request_but_not_a_newer_record(self):
        host = self.mirror()
        self.registry.push_image()
        host.run("replicate", APP, "--copies", 1, "--wait")
        second = self.registry.push_image(shared=[os.urandom(50_000)])[0]
        self.warm()
        warmed = int(time.time())
        self.assertEqual((list(self.rows()), self.replica_sizes(host)[-2:], len(self.replica_sizes(host))), ([APP], [50_000, 100_000], 5))
        self.registry.go_down()
        self.assertEqual(self.get(host, "manifests/v1").body, second)

        self.registry.quirk = self.registry.check_token
        third = self.registry.push_image()[0]
        wait_until(lambda: time.time() >= warmed + 1, "a record can be newer")
        self.assertEqual(self.get(host, "manifests/v1").body, third)
        self.registry.go_down()
        self.ci_run("replicate", self.rows()[APP]["id"], "--copies", 1, "--wait")
        host.agent.stop()
        self.wait_reporting(host.restart_agent())
        self.assertEqual(self.get(host, "manifests/v1").body, third)

        self.registry.quirk = self.registry.check_token
        self.registry.put("app", INDEX, second, "v1")
        self.warm()
        self.registry.go_down()
        wait_until(lambda: self.get(host, "manifests/v1").body == second, "the tag is rolled back")

    def test_a_purge_spares_the_layers_of_another_image(self):
        host, base = self.mirror(), os.urandom(200_000)
        self.registry.push_image(shared=[base])
        layers = self.registry.push_image("other", [base])[1]
        self.warm()
        self.warm("r.test/other:v1", "--platform", "all")
        self.registry.go_down()
        self.ci_run("replicate", APP, "--copies", 0, "--purge")
        wait_until(lambda: len(host.run("list", "--json").json_lines()) == 11, "only the other image is left")
        self.assertEqual((len(self.replica_sizes(host)), [row["state"] for row in self.rows().values()]), (11, ["ok"]))
        for layer in layers["s390x"]:
            self.assertEqual(self.get(host, f"blobs/sha256:{sha256(layer)}", "other").body, layer)

    def test_names_and_errors(self):
        # A sanitized binary may spend its whole connect timeout on parsing the system's certificates.
        self.env["SSL_CERT_FILE"] = str(self.folder / "ca.pem")
        make_certificate(self.folder / "ca.pem", self.folder / "ca.key")
        host, hub = self.mirror(), ("--registry", f"docker.io={self.registry.url}")
        host.run("seed", self.source, "--name", "build:42")
        host.run("replicate", "build:42", "--copies", 1, "--wait", *hub)
        self.assertEqual(list(self.rows()), ["build:42"])
        self.ci_run("replicate", "build:42", "--copies", 0, *hub)
        self.assertEqual((self.rows(), self.registry.requests), ({}, []))
        self.registry.push_image("org/p2p")
        self.assertEqual(host.run("images", "fetch", "r.test/org/p2p:v1", "--platform", "all", "--json").json_lines()[-1]["blobs"], 6)
        for arguments, *refusal in [(("r.test/org/p2p:v1", "--platform", "riscv64"), USAGE, "no image for linux/riscv64"),
                                    (("r.test/org/p2p:v2",), UNREACHABLE, "r.test/org/p2p:v2.*404"),
                                    ((f"{self.registry.address}/app:v1",), UNREACHABLE, r"--registry \S+=http://"),
                                    ((APP, "--platform", "a/b/c/d"), USAGE, "--platform"),
                                    ((APP, "--registry", "r.test=ftp://x"), USAGE, "--registry"),
                                    ((self.registry.url, "--platform", "all"), USAGE, "only to images")]:
            with self.subTest(arguments=arguments):
                self.assert_refused(host.start("replicate", *arguments, "--copies", 1), tuple(refusal))

    def test_the_timeout_covers_each_step(self):
        host, released = self.holder(), threading.Event()
        self.addCleanup(released.set)
        self.registry.quirk = lambda _: released.wait()
        seeder = self.ci("seed", self.source)
        link = seeder.first_line()
        seeder.stop()
        (self.home / "docker-credential-slow").write_text("#!/bin/sh\nexec sleep 600\n")
        (self.home / "docker-credential-slow").chmod(0o755)
        self.write_logins(credHelpers={"r.test": "slow"})
        flags = ("--copies", 1, "--timeout", 1, *self.registry_flags, "--registry", f"open.test={self.registry.url}")
        reasons = {"open.test/app:v1": "still downloading", self.registry.url + "/file": "still downloading", APP: "helper", link: ""}
        commands = [(start("replicate", source, *flags), reason) for start in (self.ci, host.start) for source, reason in reasons.items()]
        for command, reason in commands:
            self.assert_refused(command, (UNREACHABLE, "timed out after 1.*" + reason))
        self.assertEqual(files_in(self.publisher.folder / "tmp"), [])


class AirGap(Images):
    def pull_other_tags(self, host):
        """More than an agent remembers, all newer than the replicated one."""
        began = int(time.time())
        wait_until(lambda: time.time() >= began + 1, "a record can be newer")
        index = self.registry.push_image("other")[0]
        for number in range(1010):
            self.registry.put("other", INDEX, index, f"t{number}")
            self.assertEqual(self.get(host, f"manifests/t{number}", "other").status, 200)

    def restart_a_year_later(self, holder, swarms):
        """After a power cut, only the tracker and this holder return. Returns a new host with an empty store."""
        for process in self.processes:
            process.stop(signal.SIGKILL)
        with unittest.mock.patch.dict(self.env, A_YEAR_AHEAD, NO_FAKE_STAT="1"):
            self.start_tracker()
            self.wait_reporting(holder.restart_agent())
            holder.run("gc")
            new = self.mirror(space=None)
        wait_until(lambda: f"\np2p_tracker_swarms {swarms}\n".encode() in http_get(self.tracker_http, "/metrics")[1], "all is announced again")
        return new

    @needs("skopeo", "containerd", "ctr")
    @unittest.skipUnless(FAKETIME, "needs libfaketime")
    def test_a_replicated_image_reaches_new_hosts_without_its_registry(self):
        holder = self.mirror()
        index, layers = self.registry.push_image()
        self.warm(APP, "--platform", "all")
        self.pull_other_tags(holder)
        self.registry.close()
        self.assertIn(sha256(layers[OWN][0]), self.skopeo(self.mirror(space=None)))
        late_holder = self.mirror()
        wait_until(lambda: self.rows()[APP + " --platform all"]["complete"] == 2, "the new holder has a copy")

        self.registry_flags = ("--registry", f"r.test=https://{'x' * 64}.invalid")  # too long for a DNS label, so no query is sent
        new = self.restart_a_year_later(holder, swarms=10 + 1000)  # blobs and tags
        pull = self.start_containerd(new)
        for image in (APP, f"r.test/app@sha256:{sha256(index)}"):
            pulled = pull("--platform", f"linux/{OWN}", image=image)
            self.assertEqual(pulled.returncode, 0, pulled.stderr)

        pulled = self.skopeo(self.restart_a_year_later(late_holder, swarms=10 + 1), "--all")
        for layer, in layers.values():
            self.assertIn(sha256(layer), pulled)

    @needs("skopeo")
    def test_a_new_host_finds_many_layers_within_the_announce_rate(self):
        self.mirror()
        layers = self.registry.push_image(shared=[os.urandom(1000) for _ in range(25)])[1][OWN]
        self.warm()
        self.registry.close()
        pulled = self.skopeo(self.mirror(space=None))
        for layer in layers:
            self.assertIn(sha256(layer), pulled)

    def test_a_failed_request_leaves_the_tag_with_its_replica(self):
        holder = self.mirror()
        index = self.registry.push_image()[0]
        self.warm()
        layer, = self.registry.push_image()[1][OWN]
        del self.registry.resources[f"/v2/app/blobs/sha256:{sha256(layer)}"]
        self.assert_refused(holder.start("replicate", APP, "--copies", 1), (UNREACHABLE, "404"))
        self.registry.go_down()
        self.assertEqual(self.get(holder, "manifests/v1").body, index)

    def test_a_replica_does_not_revive_a_withdrawn_tag(self):
        holder = self.mirror()
        index = self.registry.push_image()[0]
        self.warm()
        del self.registry.resources["/v2/app/manifests/v1"]
        self.assertEqual(self.get(holder, "manifests/v1").status, 404)
        self.registry.go_down()
        holder.agent.stop()
        self.wait_reporting(holder.restart_agent())
        self.assertEqual(self.get(holder, "manifests/v1").status, 503)
        self.assertEqual(self.get(holder, f"manifests/sha256:{sha256(index)}").body, index)
        successor = self.mirror()
        wait_until(lambda: self.rows()[APP]["complete"] == 2, "the new holder has a copy")
        wait_until(lambda: any("0" * 64 in path.read_text() for path in successor.folder.rglob("names")), "it has saved the withdrawal")
        holder.agent.stop(signal.SIGKILL)
        self.assertEqual(self.get(successor, "manifests/v1").status, 503)


class Private(Images):
    def setUp(self):
        super().setUp()
        self.registry.is_private = True
        self.layer, = self.registry.push_image()[1][OWN]

    def assert_no_secret(self, *hosts):
        written = [path.read_bytes() for host in hosts for path in files_in(host.folder) if path.is_file()]
        written += [process.error_text().encode() for process in self.processes]
        secrets = [PASSWORD, AUTH, REFRESH_TOKEN, *(token.split()[1] for token in self.registry.tokens)]
        self.assertEqual([secret for secret in secrets if any(secret.encode() in each for each in written)], [])

    @needs("skopeo", "containerd", "ctr")
    def test_a_warmed_image_still_needs_a_login(self):
        host = self.mirror()
        pull = self.start_containerd(host)
        self.assert_refused(self.ci("replicate", APP, "--copies", 1, *self.registry_flags), (REFUSED, "docker login r.test"))
        self.write_logins(auths={"r.test": {"auth": AUTH}})
        self.warm()
        self.assertRegex(self.skopeo(host, "--src-no-creds"), "unauthorized|authentication required")
        self.assertRegex(pull().stderr, "401|denied")
        self.assertEqual(self.get(host, f"blobs/sha256:{sha256(self.layer)}").status, 401)
        self.registry.requests.clear()
        pulled = pull("--user", f"ann:{PASSWORD}", "--platform", f"linux/{OWN}")
        self.assertEqual(pulled.returncode, 0, pulled.stderr)
        self.assertIn(self.layer, [path.read_bytes() for path in (self.folder / "containerd").rglob(sha256(self.layer))])
        self.assertNotIn(sha256(self.layer), self.registry.blob_reads())
        self.registry.go_down()
        for path in ("manifests/v1", f"blobs/sha256:{sha256(self.layer)}"):
            self.assertEqual(self.get(host, path).status, 503)
        self.assert_no_secret(host, self.publisher)

    def test_a_replica_brings_and_protects_the_records_of_serve_private(self):
        opt_in = ("--serve-private", "r.test")
        holder, strict = self.mirror(*opt_in), self.mirror()
        self.write_logins(auths={"r.test": {"auth": AUTH}})
        self.warm()
        began = int(time.time())
        wait_until(lambda: time.time() >= began + 1, "a record can be newer")
        self.registry.quirk = lambda handler: handler.respond(200 if handler.headers["Authorization"] else 401, {}, b"x")
        for number in range(1010):
            path = f"/v2/other/blobs/sha256:{number + 1:064}?ns=r.test"
            self.assertEqual(request(holder.mirror, path, "HEAD", Authorization="Bearer x").status, 200)
        self.registry.quirk = lambda handler: handler.respond(502)
        for host in (holder, self.mirror(*opt_in, space=None)):
            refused = host.start("images", "fetch", APP)
            self.assert_refused(refused, (UNREACHABLE, f"run: p2p images fetch {APP}@sha256:"))
            self.assertEqual(host.run("images", "fetch", refused.error_text().split()[-1], "--json").json_lines()[-1]["blobs"], 2)
        self.assertEqual(self.get(strict, "manifests/v1").status, 502)

    def test_logins_of_docker_and_podman(self):
        host, helper = self.mirror(), self.home / "docker-credential-test"
        helper.write_text(f'''#!/bin/sh
case "$1 $(cat)" in
"get r.test") echo '{{"Username": "<token>", "Secret": "{REFRESH_TOKEN}"}}';;
"get https://index.docker.io/v1/") echo '{{"Username": "ann", "Secret": "{PASSWORD}"}}';;
*) echo credentials not found in native keychain; exit 1;;
esac''')
        helper.chmod(0o755)
        self.write_logins(auths={"r.test": {"username": "ann", "password": "stale-password"}})
        self.assert_refused(host.start("images", "fetch", APP), (REFUSED, r"login from \S+config.json.*log in again"))
        self.write_logins("run/containers/auth.json", auths={"r.test/app": {"auth": AUTH}})
        host.run("images", "fetch", APP)
        self.write_logins("run/containers/auth.json", credsStore="missing")
        self.write_logins(credHelpers={"r.test": "test"})
        self.assertIn("docker-credential-missing", host.run("replicate", APP, "--copies", 1).error_text())
        self.registry.push_image("library/debian")
        self.write_logins(credsStore="test", auths={"https://index.docker.io/v1/": {}})
        host.run("replicate", "debian:v1", "--copies", 1, "--registry", f"docker.io={self.registry.url}")
        self.assertEqual(sorted(self.rows()), ["docker.io/library/debian:v1", APP])
        self.assert_no_secret(host)

    def test_a_token_that_expires_is_renewed(self):
        def expire_at_the_layer(handler):
            if handler.command == "GET" and handler.path.endswith(sha256(self.layer)) and not expired:
                expired.append(self.registry.tokens.clear())
            return self.registry.check_token(handler)

        host, expired = self.holder(), []
        self.registry.quirk = expire_at_the_layer
        self.publisher.env["DOCKER_AUTH_CONFIG"] = json.dumps({"auths": {"r.test": {"auth": AUTH}}})
        self.warm()
        self.assertEqual((len(expired), self.replica_sizes(host)[-1]), (1, len(self.layer)))


class Logins(Images):
    @needs("skopeo")
    def test_skopeo_logs_in_through_the_prefix(self):
        host, self.registry.is_private = self.mirror(), True
        layer, = self.registry.push_image()[1][OWN]
        self.assertIn(sha256(layer), self.skopeo(host, "--src-creds", f"ann:{PASSWORD}"))
        for flags in (("--src-creds", "ann:wrong"), ("--src-no-creds",)):
            self.assertRegex(self.skopeo(host, *flags), "unauthorized|authentication required")

    def test_a_used_up_quota_refuses_only_the_get_of_a_manifest(self):
        def limit(handler):
            if handler.path == "/v2/":
                return handler.respond(401, {"WWW-Authenticate": f'Bearer realm="{self.registry.token_server.url}/token"'})
            is_pull = handler.command == "GET" and "/manifests/" in handler.path
            return is_pull and handler.headers["Authorization"] not in self.registry.tokens and handler.respond(429)

        host, self.registry.quirk = self.mirror(), limit
        index, _ = self.registry.push_image()
        self.assert_refused(host.start("images", "fetch", APP), (UNREACHABLE, "limit of pulls is reached.*docker login"))
        self.assertEqual(self.get(host, "manifests/v1").status, 429)
        self.write_logins(auths={"r.test": {"auth": AUTH}})
        host.run("images", "fetch", APP)
        self.assertEqual(self.get(self.mirror(), "manifests/v1").body, index)
