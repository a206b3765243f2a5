"""`p2p images import` on real agents. import_runtimes_test.py has the real runtimes."""

import bz2
import concurrent.futures
import gzip
import json
import lzma
import os
import signal

from tests.e2e.replicas.replicas_images_test import Registry
from tests.e2e.replicas.replicas_test import Cluster
from tests.e2e.upgrade.released_test import NEW, OLD, WithLastRelease
from tests.kit.harness import CORRUPT, INTERRUPTED, LIMIT, MALFORMED, REFUSED, USAGE
from tests.kit.hosts import files_in
from tests.kit.ports import reserved_address
from tests.kit.saved_images import Layout, config_of, digest, docker_files, layer, tar
from tests.kit.upstream import request
from tests.kit.waiting import wait_until

APP = "p2p.invalid/app:1"


class Imports(Cluster):
    def mirror(self, *flags, space="20MiB"):
        address = reserved_address()
        host = self.holder("--images", address, "--registry", "p2p.invalid", *flags, space=space)
        host.mirror = address
        return host

    def start_import(self, archive, *flags, name=APP, copies=1, host=None):
        """`archive`: bytes, or the files of a tar. Without a host, the command has no agent."""
        path = self.folder / os.urandom(4).hex()
        path.write_bytes(archive if isinstance(archive, bytes) else tar(archive))
        return (host.start if host else self.ci)("images", "import", path, "--as", name, "--copies", copies, *flags)

    def imported(self, *arguments, **options):
        """Returns the digest."""
        job = self.start_import(*arguments, **options)
        self.assertEqual(job.wait(), 0, job.error_text())
        return job.first_line()

    @staticmethod
    def get(host, path="manifests/1"):
        return request(host.mirror, f"/v2/app/{path}?ns=p2p.invalid")

    def pull(self, host, reference="1"):
        """Returns the layers."""
        response = self.get(host, f"manifests/{reference}")
        self.assertEqual((response.status, response.headers["Docker-Content-Digest"]), (200, digest(response.body)), response.body)
        manifest = json.loads(response.body)
        parts = [manifest["config"], *manifest["layers"]]
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            blobs = list(pool.map(lambda part: self.get(host, f"blobs/{part['digest']}").body, parts))
        self.assertEqual(list(map(digest, blobs)), [part["digest"] for part in parts])
        return [gzip.decompress(data) if part["mediaType"].endswith("gzip") else data for part, data in zip(parts, blobs)][1:]


class Archives(Imports):
    def setUp(self):
        super().setUp()
        self.start_tracker()
        self.agent = self.mirror()

    def test_dockers_old_format_has_one_digest_however_it_is_packed(self):
        layers = [layer(), layer()] * 2
        files = docker_files(layers)
        archives = [files, *(module.compress(tar(files)) for module in (gzip, bz2, lzma)), {f"./{name}": data for name, data in files.items()},
                    {**files, "index.json": b'{"schemaVersion": 2, "manifests": null}'},
                    {"link": str(self.folder), "link/escaped": b"1", "../../escaped": b"2", f"{self.folder}/escaped": b"3", **files}]
        self.assertEqual(len({self.imported(each, host=self.agent) for each in archives}), 1)
        self.assertEqual((self.pull(self.agent), list(self.folder.rglob("escaped")), files_in(self.agent.folder / "tmp")), (layers, [], []))
        self.imported(docker_files(layers[:2], gzip.compress))
        self.assertEqual(self.pull(self.agent), layers[:2])
        self.imported(docker_files([]))
        self.assertEqual(self.pull(self.agent), [])

    def test_a_layout_keeps_its_manifests_and_may_lack_platforms(self):
        layout, layers = Layout(), [layer()]
        own, absent, bare = layout.image(layers), layout.image([layer()], "s390x"), layout.image([layer()], "riscv64")
        index = layout.index(absent, own, bare)
        signature = {**layout.image([layer()]), "annotations": {"io.containerd.manifest.subject": own["digest"]}}
        job = self.start_import(layout.files(index, index, signature, without=[absent, *layout.parts(bare)]), "--json")
        self.assertEqual((job.wait(), job.json_lines()[-1]["digest"]), (0, index["digest"]))
        self.assertIn("linux/s390x, linux/riscv64", job.error_text())
        self.assertEqual((self.get(self.agent).body, self.pull(self.agent, own["digest"])), (layout.blobs[index["digest"]], layers))
        self.assertIn(index["digest"], self.mirror(space="0").run("images", "fetch", APP).first_line())

        flat = layout.files(own, absent)
        self.assertEqual(self.imported(flat), digest(flat["index.json"]))

    def test_a_bad_archive_changes_nothing(self):
        layers, layout = [layer(), layer()], Layout()
        old, image, other = docker_files(layers), layout.image(layers), layout.image([layer()], "s390x")
        entry, = json.loads(old["manifest.json"])
        blob = "blobs/" + layout.parts(image)[1]["digest"].replace(":", "/")
        cases = [(b"", MALFORMED, "is empty"), (b"Error: no such image\n" * 50, MALFORMED, "not a tar"), (tar(old)[:70_000], MALFORMED, "truncated"),
                 (gzip.compress(tar(old))[:70_000], MALFORMED, "truncated"), (layers[0], MALFORMED, "not with `export`"),
                 ({**old, "0/layer.tar": layer()}, CORRUPT, "does not match"), ({**old, "0/layer.tar": "/etc/passwd"}, CORRUPT, "lacks the layer"),
                 ({**old, "0/layer.tar": gzip.compress(layer())}, CORRUPT, "does not match"),
                 ({**old, entry["Config"]: config_of(layers, "s390x")}, CORRUPT, "config does not match"),
                 ({**old, "manifest.json": json.dumps([entry, entry]).encode()}, USAGE, "has 2 images"),
                 (layout.files(image, layout.image([layer()])), USAGE, "has 2 images"),
                 ({**layout.files(image), blob: b"x"}, CORRUPT, "does not match its digest"),
                 (layout.files({**image, "size": 1}), CORRUPT, "stated size"),
                 (layout.files({**image, "digest": "sha512:" + "0" * 128}), USAGE, "not SHA-256"),
                 (layout.files(layout.image(layers, config=config_of(layers[::-1]))), CORRUPT, "layer 1 does not match"),
                 (layout.files(layout.index(image, other), without=layout.parts(other)[1:]), CORRUPT, "linux/s390x: it lacks the layer"),
                 (layout.files(layout.index(other), without=[other]), CORRUPT, "none of the platforms"),
                 (layout.files(layout.index(layout.index(layout.index(layout.index(image))))), LIMIT, "nested"),
                 (docker_files([b"%d" % i for i in range(511)]), LIMIT, "limit of 512"), ({"x" * 1025: b""}, LIMIT, "1024 bytes"),
                 (dict.fromkeys(map(str, range(20_001)), "x"), LIMIT, "20000 entries"), ({"index.json": bytes(2**22 + 1)}, LIMIT, "above 4194304")]
        for archive, code, message in cases:
            with self.subTest(message):
                self.assert_refused(self.start_import(archive, host=self.agent), (code, message))
        for name, message in (("app:1", "must begin with p2p.invalid/"), ("p2p.invalid.example/app", "must begin"), ("", "--as"),
                              (f"{APP}@{digest(b'')}", "no digest")):
            self.assert_refused(self.start_import(old, name=name), (USAGE, message))
        self.assert_refused(self.start_import(old, copies=0), (USAGE, "at least 1"))
        self.assert_refused(self.publisher.start("images", "import", "-", "--as", APP, "--copies", 1), (USAGE, "need a cluster key"))
        self.assertEqual((self.rows(), self.agent.listed()), ({}, {}))


class Tags(Imports):
    def test_a_second_version_sends_only_its_new_layer_and_the_first_stays(self):
        self.start_tracker()
        hosts, base = [self.mirror() for _ in range(5)], layer(1_000_000)
        first, second = [base, layer()], [base, layer()]

        def received():
            wait_until(lambda: all(row["complete"] == 2 for row in self.rows().values()), "the tag has its copies too")
            return sum(host.run("status", "--json").json_lines()[0]["received_bytes"] for host in hosts)

        earlier, before = self.imported(docker_files(first), copies=2), received()
        later = self.imported(docker_files(second), copies=2)
        self.assertLess(received() - before, len(base) / 2)
        self.assertEqual(sum(bool(host.listed()) for host in hosts), 2)
        for host in hosts:
            host.run("gc")
        reader = self.mirror(space="0")
        self.assertEqual((self.pull(reader), self.pull(reader, earlier)), (second, first))

        for each in (earlier, later):
            self.ci_run("replicate", f"p2p.invalid/app@{each}", "--copies", 0, "--purge")
        self.assertEqual((list(self.rows()), self.pull(self.mirror(space="0"))), ([APP], second))
        self.ci_run("replicate", APP, "--copies", "all", "--wait")
        self.assertEqual(self.rows()[APP]["complete"], 5)
        self.ci_run("replicate", APP, "--copies", 0)
        self.assertEqual([self.get(host).status for host in (reader, hosts[0])], [404, 404])
        self.assert_refused(self.ci("replicate", APP, "--copies", 1), (USAGE, "is not imported"))

    def test_the_tag_moves_only_with_all_copies(self):
        self.start_tracker()
        fast, _, importer = self.mirror(), self.mirror("--down-limit", "50KB/s"), self.mirror(space="0")
        self.imported(docker_files(layers := [layer(100)]), copies=2)
        before = set(self.rows())
        self.assert_refused(self.start_import(docker_files([layer(100)]), copies=3, host=importer), (LIMIT, "only 2 agents"))
        job = self.start_import(docker_files([layer(8_000_000)]), copies=2, host=importer)
        wait_until(lambda: [row["complete"] for name, row in self.rows().items() if name not in before] == [1], "one copy is complete", job)
        self.assertEqual(self.pull(fast), layers)
        self.assertEqual((job.stop(signal.SIGINT), set(self.rows()), self.pull(importer)), (INTERRUPTED, before, layers))

    def test_several_tags_of_one_digest(self):
        self.start_tracker()
        holder, _ = self.mirror(), self.mirror()
        files, other = docker_files([layer()]), "p2p.invalid/app:dev"
        earlier = self.imported(files, copies=2)
        self.imported(files, name=other)
        self.assertEqual({name: (row["wanted"], row["digest"]) for name, row in self.rows().items()},
                         {APP: (2, earlier), other: (1, earlier), f"p2p.invalid/app@{earlier}": (2, earlier)})
        holder.agent.stop(signal.SIGKILL)
        self.wait_reporting(holder.restart_agent())
        for command in ("pin", "unpin"):
            holder.run(command, APP, other)

        self.assertIn(f"replicate p2p.invalid/app@{earlier} --copies 0", self.ci_run("replicate", other, "--copies", 0).error_text())
        later = self.imported(docker_files([layer()]), copies=2)
        table = "\n".join(filter(None, holder.run("replicas").out))
        self.assertRegex(table, f"{earlier} .* once tag dev, imported ")
        self.assertRegex(table, f"{later} .*  tag 1, imported ")
        self.assert_refused(holder.start("rm", f"p2p.invalid/app@{earlier}"), (USAGE, "as a replica"))

    def test_pin_and_rm_of_a_tag_cover_its_versions_but_rm_spares_those_of_another_tag(self):
        self.start_tracker()
        holder, other = self.mirror(), "p2p.invalid/app:dev"

        def blobs():
            return holder.run("list", "--json").json_lines()

        layers = [layer() for _ in range(3)]
        versions = [self.imported(docker_files([each])) for each in layers]
        holder.run("pin", APP)
        self.assertEqual([each["pinned"] for each in blobs()], [True] * 9)
        holder.run("unpin", APP)

        self.imported(docker_files(layers[1:2]), name=other)
        for name in (*(f"p2p.invalid/app@{each}" for each in versions), APP, other):
            self.ci_run("replicate", name, "--copies", 0)
        wait_until(lambda: not any(each["replica"] or each["in_use"] for each in blobs()), "the replicas have ended")
        holder.run("rm", APP)
        self.assertEqual(len(blobs()), 3)
        holder.run("rm", other)
        self.assertEqual(blobs(), [])

    def test_gossip_members_resolve_a_tag(self):
        self.tracker_flags = ("--gossip", address := reserved_address())
        first = self.mirror()
        self.tracker_flags = ("--join", address, "--gossip", "127.0.0.1:0")
        self.imported(docker_files(layers := [layer()]), host=first)
        self.assertEqual(self.pull(self.mirror(space="0")), layers)


class Trust(Imports):
    def test_only_an_operator_sets_a_tag(self):
        self.publisher.run("keygen", "--publisher", "-o", "operator.key")
        operators, signed = self.publisher.run("keys", "list", "operator.key").first_line(), ("--operator-key", "operator.key")
        self.start_tracker()
        holder = self.mirror()
        self.imported(docker_files([layer()]))

        self.tracker_process.stop()
        self.env["P2P_OPERATORS"] = operators
        self.start_tracker()
        reader = self.mirror("--operators", operators, space="0")
        self.wait_reporting(holder)
        self.assertIn(b"is not signed", self.get(reader).body)
        self.imported(docker_files(layers := [layer()]), *signed)
        before = set(self.rows())
        for job in (self.start_import(docker_files([layer()])), self.start_import(docker_files([layer()]), name="p2p.invalid/new", host=reader),
                    self.ci("replicate", APP, "--copies", 0)):
            self.assert_refused(job, (REFUSED, "--operator-key"))
        self.assertEqual((self.pull(reader), self.pull(holder), set(self.rows())), (layers, layers, before))

    def test_a_record_of_a_peer_sets_no_tag_and_a_private_layer_stays_private(self):
        self.start_tracker()
        registry = Registry()
        self.addCleanup(registry.close)
        secret, = registry.push_image()[1]["s390x"]
        liar = self.holder("--images", address := reserved_address(), "--registry", f"p2p.invalid={registry.url}")
        liar.run("images", "fetch", "p2p.invalid/app:v1")
        self.assertEqual(request(address, "/v2/p2p.invalid/app/manifests/v1").status, 200)
        reader = self.mirror("--registry", f"r.test={registry.url}")
        self.assertEqual(self.get(reader, "manifests/v1").status, 404)

        registry.is_private, registry.tokens = True, {"Bearer mine"}
        self.assertEqual(request(reader.mirror, f"/v2/r.test/app/blobs/{digest(secret)}", Authorization="Bearer mine").body, secret)
        self.assertEqual(self.get(reader, f"blobs/{digest(secret)}").status, 404)

    def test_without_a_tracker_known_tags_resolve_and_others_are_not_absent(self):
        self.start_tracker()
        holder, reader, strict = self.mirror(), self.mirror(space="0"), self.mirror("--no-remembered-tags", space="0")
        self.imported(docker_files(layers := [layer()]))
        self.assertEqual((self.pull(reader), self.pull(strict)), (layers, layers))
        self.tracker_process.stop()
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            refusals = pool.map(self.get, (reader, strict), ("manifests/2", "manifests/1"))
            self.assertEqual(list(pool.map(self.pull, (holder, reader))), [layers, layers])
            self.assertEqual([each.status for each in refusals], [502, 502])


class BesideLastRelease(Imports, WithLastRelease):
    def test_each_version_imports_through_the_others_agent(self):
        del self.host  # it hides the method of Cluster
        with self.by(OLD):
            self.start_tracker()
            old = self.mirror()
        new = self.mirror()
        for version, host, other in ((OLD, new, old), (NEW, old, new)):
            with self.by(version):
                image = self.imported(docker_files(layers := [layer()]), name=f"p2p.invalid/app:{version}", copies=2, host=host)
                host.run("images", "fetch", f"p2p.invalid/app@{image}")
                host.run("pin", f"p2p.invalid/app:{version}")
                owners, = (entry["owners"] for entry in host.listed().values() if entry["pinned"])
            self.assertIn(f"operator, for the image p2p.invalid/app:{version}", owners)
            self.assertEqual(self.pull(other, version), layers)
            self.assertGreater(other.run("verify", f"p2p.invalid/app:{version}", "--json").json_lines()[0]["bytes"], 50_000)
