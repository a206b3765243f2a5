"""Fetches of gs:// and az:// URLs, against mocks."""

import gzip
import json
import os
import shutil
import unittest

from tests.e2e.cp.cp_test import RSH
from tests.e2e.object_stores.object_store_test import ObjectStore
from tests.e2e.upgrade.released_test import NEW, OLD, WithLastRelease
from tests.kit.cloud_stores import Azure, Google
from tests.kit.harness import CORRUPT, OK, REFUSED, USAGE
from tests.kit.hosts import MIB, needs_fuse
from tests.kit.object_stores import S3
from tests.kit.waiting import wait_until

needs_openssl = unittest.skipUnless(shutil.which("openssl"), "there is no openssl here")


class Clouds(ObjectStore):
    def setUp(self):
        super().setUp()
        self.env = {name: value for name, value in self.env.items()
                    if not name.startswith(("AZURE_", "IDENTITY_", "MSI_", "DEFAULT_IDENTITY_", "GOOGLE_", "CLOUDSDK_", "GCE_", "NO_GCE_",
                                            "STORAGE_EMULATOR_"))}
        self.files["big.bin"] = self.files["big.bin"][:2 * MIB + 1]
        self.objects = {"data/": b"", "data/void/": b"", "data/deep/": b"", "database": b"outside",
                        **{f"data/{name}": data for name, data in self.files.items()}}

    def caller(self, agent=False, **variables):
        host = self.host(agent)
        host.env |= self.cloud.env | variables
        return host

    def assert_fetches(self, host, url):
        host.run("fetch", url, "-o", host.got, "--overwrite")
        self.assert_has(host.got, self.files)


class AnyCloud:
    """The tests for both stores. The host's identity at the metadata service has access."""

    def test_objects_and_prefixes(self):
        self.cloud.busy = 1
        for host in (self.caller(), self.caller(agent=True)):
            for name in ("big.bin", "empty", "100%41.txt", "what?#&=.txt"):
                host.run("fetch", self.url + name, "-o", host.folder / name)
                self.assertTrue((host.folder / name).read_bytes() == self.files[name])
            self.assert_fetches(host, self.url)
            self.assertTrue((host.got / "void").is_dir())
        self.assert_refused(host.start("fetch", self.url + "deep"), (USAGE, f"write {self.url}deep/"))
        self.assert_refused(host.start("fetch", self.url + "*.txt"), (USAGE, "--only"))
        self.assert_nowhere(*self.cloud.tokens)

    def test_update_verify_inspect_and_cp(self):
        host = self.caller()
        self.assert_fetches(host, self.url)
        self.cloud.files["data/a b.txt"] = self.files["a b.txt"] = os.urandom(1000)
        del self.cloud.files["data/a+b.txt"], self.files["a+b.txt"]
        self.assert_refused(host.start("verify", self.url, host.got), (CORRUPT, ""))
        before = self.cloud.sent
        host.run("fetch", self.url, "-o", host.got, "--update", "--delete")
        self.assertLess(self.cloud.sent - before, 1100)
        self.assert_has(host.got, self.files)
        host.run("verify", self.url, host.got)
        self.assertIn("big.bin", str(host.run("inspect", self.url, "--files").out))
        (self.folder / "rsh").write_text(RSH)
        host.env["HOSTS"] = str(self.folder / "hosts")
        host.run("cp", self.url, "a:copy", "--rsh", f"sh {self.folder}/rsh")
        self.assert_has(self.folder / "hosts/a/copy/data", self.files)

    @needs_fuse
    def test_mount(self):
        mount = self.caller().mount(self.url, self.folder / "at")
        self.assert_has(self.folder / "at", self.files)
        mount.stop()

    @needs_fuse
    def test_mount_on_demand(self):
        host = self.caller(agent=True)
        mount = host.mount(self.url, self.folder / "at", "--on-demand")
        self.assertEqual(self.cloud.sent, 0)
        self.assert_has(self.folder / "at", self.files)
        fetched = host.run("fetch", self.url + "big.bin", "--store-only", "--json").json_lines()[-1]
        self.assertEqual([entry["id"] for entry in host.run("list", "--json").json_lines() if entry["name"].endswith("big.bin")], [fetched["id"]])
        mount.stop()

    def test_damaged_bytes_fail_the_checksum(self):
        self.cloud.damaged["data/a b.txt"] = bytes(1000)
        host = self.caller()
        for url in (self.url, self.url + "a b.txt"):
            self.assert_refused(host.start("fetch", url, "-o", host.got), (CORRUPT, f"its {self.CHECKSUM} is"))
            self.assertFalse(host.got.exists())

    def test_two_versions_of_an_object_are_never_mixed(self):
        host = self.caller(agent=True)
        self.cloud.hold_at(MIB // 2)
        fetch = host.start("fetch", self.url + "big.bin", "-o", host.got)
        wait_until(self.cloud.holding.is_set, "the response stalls", fetch)
        data = self.cloud.files["data/big.bin"] = self.files["big.bin"][::-1]
        self.cloud.release()
        if fetch.wait() != OK:
            self.assert_refused(fetch, (CORRUPT, "changed while it was read"))
            host.run("fetch", self.url + "big.bin", "-o", host.got)
        self.assertTrue(host.got.read_bytes() == data)

    def test_a_token_is_renewed_during_a_fetch(self):
        host = self.caller(agent=True)
        self.cloud.hold_at(MIB // 2)
        fetch = host.start("fetch", self.url, "-o", host.got)
        wait_until(self.cloud.holding.is_set, "the response stalls", fetch)
        self.cloud.expired.update(self.cloud.tokens)
        self.cloud.release()
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assert_has(host.got, self.files)
        self.assertEqual(len(self.cloud.tokens), 2)

    def test_the_second_host_of_a_cluster_gets_the_data_from_the_first_but_needs_access(self):
        self.start_cluster(key=True)
        first, second = self.caller(agent=True), self.caller(agent=True)
        self.assert_fetches(first, self.url)
        self.assert_fetches(second, self.url)
        self.assertLess(self.cloud.sent, 1.05 * sum(map(len, self.files.values())))
        self.cloud.has_identity = False
        self.assert_refused(second.start("fetch", self.url, "--store-only"), (REFUSED, "no (Google|Azure) credentials were used"))
        self.cloud.is_public = True
        self.assert_fetches(second, self.url)
        self.assert_nowhere(*self.cloud.tokens)


class GoogleStorage(AnyCloud, Clouds):
    url, CHECKSUM = "gs://bucket/data/", "CRC32C"

    def setUp(self):
        super().setUp()
        self.files["big.bin"] = self.objects["data/big.bin"] = bytes(range(251)) * (2 * MIB // 251)  # the mock's CRC is slow, and cached
        self.cloud = self.own(Google(self.objects, self.folder))
        self.cloud.has_identity = True

    @needs_openssl
    def test_key_files_and_the_login_of_gcloud(self):
        self.cloud.has_identity = False
        self.assert_fetches(self.caller(GOOGLE_APPLICATION_CREDENTIALS=self.cloud.service_account()), self.url)
        login = self.folder / ".config/gcloud/application_default_credentials.json"
        login.parent.mkdir(parents=True)
        login.write_text(json.dumps(self.cloud.user()))
        host = self.caller()
        self.assert_fetches(host, self.url)
        login.write_text(json.dumps(self.cloud.user() | {"refresh_token": "revoked"}))
        self.assert_refused(host.start("fetch", self.url),
                            (REFUSED, "application_default_credentials.json: .* invalid_grant.*application-default login`"))
        self.cloud.accepts = lambda form: False
        self.assert_refused(self.caller(GOOGLE_APPLICATION_CREDENTIALS=self.cloud.service_account()).start("fetch", self.url),
                            (REFUSED, "gcloud iam service-accounts keys create"))
        self.assert_nowhere(Google.REFRESH_TOKEN, *self.cloud.tokens)

    def test_an_object_with_gzip_arrives_as_it_is_stored(self):
        data = self.cloud.files["data/big.bin"] = self.files["big.bin"] = gzip.compress(self.files["big.bin"], 0)
        self.cloud.gzipped.add("data/big.bin")
        host = self.caller()
        self.assert_fetches(host, self.url)
        self.assertGreater(max(start for _, start in self.cloud.ranges), 0)
        host.run("fetch", self.url + "big.bin", "-o", host.folder / "one")
        self.assertTrue((host.folder / "one").read_bytes() == data)


class AzureStorage(AnyCloud, Clouds):
    url, CHECKSUM = "az://bucket/data/", "MD5"

    def setUp(self):
        super().setUp()
        self.cloud = self.own(Azure(self.objects))
        self.cloud.has_identity = True

    def test_each_source_of_credentials(self):
        self.cloud.has_identity = False
        (self.folder / "assertion").write_text(Azure.ASSERTION + "\n")
        application = {"AZURE_CLIENT_ID": "ann", "AZURE_TENANT_ID": "tenant"}
        endpoint = f"BlobEndpoint={self.cloud.url}/acct"
        for variables in ({"AZURE_STORAGE_KEY": Azure.KEY}, {"AZURE_STORAGE_SAS_TOKEN": Azure.SAS},
                          {"AZURE_STORAGE_CONNECTION_STRING": f"AccountName=acct;AccountKey={Azure.KEY};{endpoint};"},
                          {"AZURE_STORAGE_CONNECTION_STRING": f"{endpoint};SharedAccessSignature={Azure.SAS}"},
                          application | {"AZURE_FEDERATED_TOKEN_FILE": str(self.folder / "assertion")},
                          application | {"AZURE_CLIENT_SECRET": Azure.CLIENT_SECRET},
                          {"IDENTITY_ENDPOINT": f"{self.cloud.url}/app/token", "IDENTITY_HEADER": Azure.APP_HEADER}):
            with self.subTest(variables=list(variables)):
                self.assert_fetches(self.caller(**variables), self.url)

    def test_errors_say_what_to_do(self):
        self.cloud.archived.add("data/deep/er/grüße.txt")
        host = self.caller()
        self.assert_refused(host.start("fetch", self.url, "-o", host.got), (REFUSED, "rehydrate .* --except"))
        self.assert_refused(host.start("fetch", "az://acct/bucket/"), (USAGE, "container's name"))
        self.assert_refused(host.start("fetch", self.url + "?sig=old"), (REFUSED, r"AuthenticationFailed \(No.\); the SAS must"))
        self.assert_refused(self.caller(AZURE_STORAGE_KEY="YQ==").start("fetch", self.url), (REFUSED, "name and key"))

    def test_a_sas_in_a_url_stays_with_the_command_and_its_agent(self):
        self.cloud.has_identity = False
        self.start_cluster(key=True)
        first, second = self.caller(), self.caller()
        for host in (first, second):
            host.start_agent(*self.network_flags, "--verbose", "--replica-space", "100MB")
        https, abfss = (f"{url}?{Azure.SAS}" for url in ("https://acct.blob.core.windows.net/bucket/data/*",
                                                         "abfss://bucket@acct.dfs.core.windows.net/data/"))
        first.run("replicate", https, "--copies", "all", "--wait")
        self.assert_fetches(second, abfss)
        self.assertLess(self.cloud.sent, 1.05 * sum(map(len, self.files.values())))
        for command in (("list",), ("replicas",), ("verify", https, second.got), ("inspect", https), ("fetch", https, "--only", "none")):
            second.start(*command).wait()
        self.assert_refused(second.start("fetch", https, "--detach"), (USAGE, "--detach cannot be used with credentials"))
        first.run("replicate", abfss, "--copies", 0)
        self.assert_nowhere("sig=", "signature%2B")


class BesideLastRelease(WithLastRelease, Clouds):
    def setUp(self):
        super().setUp()
        del self.host  # the attribute of Versions hides the method

    def test_credentials_of_azure_are_relayed_both_ways(self):
        self.cloud = self.own(Azure(self.objects))
        for agent, command in ((OLD, NEW), (NEW, OLD)):
            with self.by(agent):
                host = self.caller(agent=True, AZURE_STORAGE_KEY=Azure.KEY)
            with self.by(command):
                self.assert_fetches(host, "az://bucket/data/")
                self.assertEqual(len(host.listed()), 1)

    def test_credentials_of_s3_are_relayed_both_ways(self):
        s3 = self.own(S3(self.objects))
        for agent, command in ((OLD, NEW), (NEW, OLD)):
            with self.by(agent):
                host = self.host(agent=True)
            host.env |= {"AWS_ENDPOINT_URL": s3.url, "AWS_ACCESS_KEY_ID": "ann", "AWS_SECRET_ACCESS_KEY": S3.secret_of("ann"),
                         "AWS_SESSION_TOKEN": S3.token_of("ann")}
            with self.by(command):
                self.assert_fetches(host, "s3://bucket/data/")
                self.assertEqual(len(host.listed()), 1)


if __name__ == "__main__":
    unittest.main()
