"""Imports over many builds: rollbacks, --for, --keep, the mirror's lists, and a change of operators."""

import concurrent.futures
import json
import signal

from tests.e2e.images.import_test import APP, Imports
from tests.kit.harness import LIMIT, OK, REFUSED, UNREACHABLE, USAGE
from tests.kit.ports import reserved_address
from tests.kit.saved_images import Layout, digest, docker_files, layer
from tests.kit.upstream import request
from tests.kit.waiting import wait_until

REPOSITORY = "p2p.invalid/app"


class Builds(Imports):
    """A cluster with a key and operators."""

    def setUp(self):
        super().setUp()
        self.use_operator("operator.key")

    def use_operator(self, file):
        self.publisher.run("keygen", "--publisher", "-o", file)
        self.env["P2P_OPERATORS"] = self.publisher.run("keys", "list", file).first_line()
        self.signed = ("--operator-key", self.folder / file)

    def mirror(self, *flags, **options):
        return super().mirror("--operators", self.env["P2P_OPERATORS"], *flags, **options)

    def build(self, tag, *flags, **options):
        """Imports a new image, and returns its name by digest."""
        return f"{REPOSITORY}@" + self.imported(docker_files([layer(100)]), *self.signed, *flags, name=f"{REPOSITORY}:{tag}", **options)

    def tag(self, source, tag, *flags, host=None):
        run = host.run if host else self.ci_run
        return run("images", "import", source, "--as", f"{REPOSITORY}:{tag}", "--json", *self.signed, *flags).json_lines()[-1]

    def digests(self):
        return {name for name in self.rows() if "@" in name}

    def resolved(self, host, tag="1"):
        return f"{REPOSITORY}@" + digest(self.get(host, f"manifests/{tag}").body)


class Rollback(Builds):
    def test_a_tag_moves_without_data(self):
        self.start_tracker()
        holder, _, importer = self.mirror(), self.mirror(), self.mirror(space="0")
        layout, layers = Layout(), [layer()]
        own, absent = layout.image(layers), layout.image([layer()], "s390x")
        first = f"{REPOSITORY}@" + self.imported(layout.files(layout.index(own, absent), without=[absent]), *self.signed, copies=2)
        second = self.build("1", copies=2)

        self.assertEqual(self.tag(APP, "bad", host=importer)["complete"], 2)
        self.tag(first, "1", host=importer)
        self.assertEqual((self.resolved(holder), self.resolved(holder, "bad"), importer.listed()), (first, second, {}))
        self.assertEqual(self.pull(importer, own["digest"]), layers)
        for host in (holder, importer):
            self.assertIn(b'fetches_total{outcome="failed"} 0', request(host.http, "/metrics").body)

        for source, flags, refusal in ((second, (), (REFUSED, "--operator-key")), (second, (*self.signed, "--copies", 3), (LIMIT, "only 2")),
                                       (f"{REPOSITORY}:none", self.signed, (USAGE, "neither a file nor"))):
            self.assert_refused(self.ci("images", "import", source, "--as", APP, *flags), refusal)
        self.assertEqual((self.resolved(holder), self.rows()[second]["wanted"]), (first, 2))

        self.ci_run("replicate", second, "--copies", 0, *self.signed)
        self.ci_run("images", "import", second, "--as", "p2p.invalid/other:1", *self.signed)
        self.assertEqual(self.digests(), {first, second.replace("/app", "/other")})

    def test_an_expiry_only_grows_and_a_tag_keeps_its_image(self):
        self.start_tracker()
        holder = self.mirror()
        lasting, daily = self.build("1"), self.build("daily", "--for", "1d")
        before = {name: row["expires"] for name, row in self.rows().items()}
        self.assertEqual({name for name in before if before[name]}, {daily, f"{REPOSITORY}:daily"})

        for source, tag in ((lasting, "1"), (daily, "daily"), (lasting, "brief")):
            self.tag(source, tag, "--for", "5s")
        brief = self.build("1", "--for", "5s")
        wait_until(lambda: {name: row["expires"] for name, row in self.rows().items()} == before, "the brief requests expire")
        holder.run("gc")
        self.assertEqual((len(self.pull(holder, brief.split("@")[1])), self.get(holder, "manifests/brief").status), (1, 404))
        self.assertEqual(self.tag(daily, "daily")["expires"], 0)


class Keep(Builds):
    def test_digests_rank_by_when_a_tag_last_named_them(self):
        self.start_tracker()
        holder = self.mirror()
        for _ in range(2):
            self.imported(docker_files([layer(100)]), *self.signed, name=f"{REPOSITORY}/tools:1")
        others = self.digests()
        production, deleted, changed = self.build("prod"), self.build("gone"), self.build("1")
        self.ci_run("replicate", changed, "--copies", 1, *self.signed)
        self.tag(changed, "1")
        builds = [self.build("1", host=holder) for _ in range(3)]
        self.ci_run("replicate", f"{REPOSITORY}:gone", "--copies", 0, *self.signed)

        (self.folder / "p2p.toml").write_text('[images.import]\nkeep = 0\nfor = "1s"\n')
        self.env.update(P2P_KEEP="0", P2P_FOR="1s", P2P_IMAGES_IMPORT_KEEP="0")
        self.assertNotIn("withdrawn", self.tag(APP, "prod", "--config", self.folder / "p2p.toml"))
        self.assert_refused(self.start_import(docker_files([]), "--keep", 0, *self.signed, copies=2), (LIMIT, "only 1"))

        self.assertEqual(self.tag(APP, "prod", "--keep", 2, host=holder)["withdrawn"], builds[:2])
        job = self.ci_run("images", "import", APP, "--as", APP, "--keep", 0, *self.signed)
        self.assertRegex(job.error_text(), f"(?s)withdrew {deleted}.*withdrew {production}.*spares 1 digest")
        self.assertEqual(self.digests(), {*others, changed, builds[2]})

    def test_the_store_lists_owners_without_their_stamps(self):
        self.start_tracker()
        holder = self.mirror()
        self.build("1"), self.build("1")
        owners = {owner for row in holder.run("list", "--json").json_lines() for owner in row["owners"]}
        self.assertEqual({owner for owner in owners if "tag" in owner}, {"replica for tag 1"})

    def test_concurrent_imports_keep_each_others_images(self):
        self.start_tracker()
        self.mirror()
        for _ in range(2):
            jobs = [self.start_import(docker_files([layer(100)]), "--keep", 0, *self.signed, name=f"{REPOSITORY}:{tag}") for tag in range(4)]
            self.assertEqual([job.wait() for job in jobs], [OK] * 4)
            self.assertEqual(self.digests(), {f"{REPOSITORY}@{job.first_line()}" for job in jobs})

    def test_nothing_is_withdrawn_while_a_tracker_is_down(self):
        self.start_tracker()
        self.mirror()
        builds = {self.build("1"), self.build("1")}
        job = self.ci("images", "import", APP, "--as", APP, "--json", *self.signed, "--keep", 0, "--tracker", reserved_address())
        self.assert_refused(job, (UNREACHABLE, "is imported, but --keep has stopped"))
        done, error = job.json_lines()[-2:]
        self.assertIn("cannot list all versions", done["keep_problem"])
        self.assertEqual(error["event"], "error")
        self.assertEqual(self.digests(), builds)

    def test_gossip_members_list_and_withdraw(self):
        self.tracker_flags = ("--gossip", address := reserved_address())
        first = self.mirror()
        self.tracker_flags = ("--join", address)
        self.build("1", host=first)
        self.assertEqual({self.build("1", "--keep", 0)}, self.digests())
        self.assertEqual(json.loads(self.get(first, "tags/list").body)["tags"], ["1"])


class Reports(Builds):
    def test_the_mirror_lists_tags_and_knows_what_is_absent(self):
        self.start_tracker()
        holder, reader = self.mirror(), self.mirror(space="0")
        kept = self.build("1").split("@")[1]
        for tag in ("b", "a"):
            self.tag(APP, tag)

        for path, name in ((f"/v2/{REPOSITORY}/tags/list?", REPOSITORY), ("/v2/app/tags/list?ns=p2p.invalid&", "app")):
            first, none = request(reader.mirror, path + "n=2"), request(reader.mirror, path + "n=0")
            last = request(reader.mirror, first.headers["Link"][1:].removesuffix('>; rel="next"'))
            self.assertEqual([json.loads(page.body) for page in (first, last, none)],
                             [{"name": name, "tags": tags} for tags in (["1", "a"], ["b"], [])])
            self.assertEqual((last.headers["Link"], none.headers["Link"], request(reader.mirror, path + "n=x").status), (None, None, 400))
        self.assertEqual(request(reader.mirror, "/v2/p2p.invalid/ap/tags/list").status, 404)

        referrers = self.get(reader, f"referrers/{kept}")
        self.assertEqual((referrers.headers["Content-Type"], json.loads(referrers.body)["manifests"]),
                         ("application/vnd.oci.image.index.v1+json", []))
        layout = Layout()
        index = self.imported(layout.files(layout.index(layout.image([layer(100)]))), *self.signed, name=f"{REPOSITORY}:{kept.replace(':', '-')}")
        self.assertEqual(digest(self.get(reader, f"referrers/{kept}").body), index)

        def statuses(*paths):
            with concurrent.futures.ThreadPoolExecutor(len(paths)) as pool:
                return list(pool.map(lambda path: self.get(reader, path).status, paths))

        self.mirror()
        holder.agent.stop(signal.SIGKILL)
        self.assertEqual(statuses(f"manifests/{kept}", f"manifests/{digest(b'')}", f"blobs/{digest(b'')}", "referrers/x"), [502, 404, 404, 400])
        self.tracker_process.stop()
        self.assertEqual(statuses("tags/list", f"manifests/{digest(b'')}"), [502, 502])

    def test_a_tag_of_a_removed_operator_is_reported_and_renewed(self):
        self.start_tracker()
        holder = self.mirror()
        earlier, later = self.build("1", "--for", "1d"), self.build("1", "--for", "1d")
        for process in (holder.agent, self.tracker_process):
            process.stop(signal.SIGKILL)
        self.use_operator("new.key")
        self.start_tracker()
        self.wait_reporting(holder.start_agent(*self.network_flags, "--replica-space", "20MiB", "--operators", self.env["P2P_OPERATORS"]))
        reader = self.mirror(space="0")

        self.assertRegex("\n".join(filter(None, reader.run("replicas", APP).out)), "(?s) unsigned .*renew it with `p2p replicate")
        doctor = holder.start("doctor", "--json")
        doctor.wait()
        self.assertIn("unsigned_tag", json.dumps(doctor.json_lines()))
        self.assert_refused(self.ci("images", "import", APP, "--as", f"{REPOSITORY}:2", *self.signed), (REFUSED, "is not signed"))

        before = self.rows()[APP]
        self.ci_run(*before["renewal"].split()[1:], *self.signed)
        after = self.rows()[APP]
        self.assertEqual((self.resolved(reader), "renewal" in after, after["expires"] >= before["expires"]), (later, False, True))
        self.assertEqual(self.tag(earlier, "1", "--keep", 0)["withdrawn"], [later])

    def test_only_a_lost_import_counts_for_the_alerts(self):
        def gauges():
            lines = request(self.tracker_http, "/metrics").body.decode().splitlines()
            return [line.split()[1] for line in lines if line.startswith("p2p_replica_requests_")]

        self.start_tracker()
        holder = self.mirror("--down-limit", "50KB/s")
        self.build("1")
        job = self.start_import(docker_files([layer(8_000_000)]), *self.signed)
        wait_until(lambda: sorted(row["fetching"] for row in self.rows().values()) == [0, 0, 1], "the copy has begun", job)
        self.assertEqual(gauges(), ["0", "0"])
        job.stop(signal.SIGINT)
        holder.agent.stop(signal.SIGKILL)
        wait_until(lambda: gauges() == ["2", "2"], "the lost tag and digest are counted")
