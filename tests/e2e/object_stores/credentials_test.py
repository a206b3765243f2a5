"""Credentials that are late, rotated or withheld, against mocks."""

import json
import unittest
from urllib.parse import parse_qsl

from tests.e2e.object_stores.object_store_test import ObjectStore
from tests.e2e.upgrade.released_test import NEW, OLD, WithLastRelease
from tests.kit.cloud_stores import Azure, Google
from tests.kit.harness import OK, REFUSED, USAGE
from tests.kit.hosts import MIB, needs_fuse
from tests.kit.object_stores import S3, Mock
from tests.kit.waiting import wait_until

DATA = b"some bytes"


class Late:
    """The metadata service first plays `failures`: a status each, or None for a connection that it closes."""

    failures = ()

    def respond(self, request):
        if not self.failures or not request.decoded.startswith(("/computeMetadata/", "/metadata/")):
            return super().respond(request)
        request.close_connection, status = True, self.failures.pop(0)
        return status and request.reply(status)


class LateGoogle(Late, Google):
    pass


class LateAzure(Late, Azure):
    pass


class BilledGoogle(Google):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.projects = []  # those of each request to the bucket
        self.refusals = {}  # the status, by a request's projects

    def respond(self, request):
        if "/storage/v1/" in request.decoded:
            self.projects.append(projects := tuple(request.headers.get_all("x-goog-user-project", ())))
            if projects in self.refusals and not self.busy:
                return request.reply(self.refusals[projects])
        return super().respond(request)


class AzureWithMsi(Azure):
    """Azure ML's endpoint is /ml, and Cloud Shell's is /shell."""

    SECRET = "secret-of-the-job"

    def respond_with_token(self, request):
        resource = {"resource": "https://storage.azure.com/"}
        is_valid = {"/ml": request.headers["secret"] == self.SECRET and request.query == resource | {"api-version": "2017-09-01", "clientid": "ann"},
                    "/shell": (request.command, request.headers["Metadata"], dict(parse_qsl(request.body.decode()))) == ("POST", "true", resource)}
        if request.decoded not in is_valid:
            return super().respond_with_token(request)
        return self.issue(request, {"expires_in": 3599}) if is_valid[request.decoded] else request.reply(401)


class PrivateSite(Mock):
    """Serves DATA for any login and any URL, so it also stands for a proxy."""

    def __init__(self):
        super().__init__({})
        self.logins = []

    def respond(self, request):
        if "Authorization" not in request.headers:
            return request.reply(401)
        self.logins.append(request.headers["Authorization"])
        return request.reply_file(DATA)


class Callers(ObjectStore):
    def setUp(self):
        super().setUp()
        prefixes = ("AZURE_", "IDENTITY_", "MSI_", "DEFAULT_IDENTITY_", "GOOGLE_", "CLOUDSDK_", "GCE_", "NO_GCE_", "STORAGE_EMULATOR_", "NETRC")
        self.env = {name: value for name, value in self.env.items() if not name.startswith(prefixes)}

    def caller(self, variables, agent=False):
        host = ObjectStore.host(self, agent)
        host.env |= variables
        return host

    def assert_fetches(self, host, url, *flags):
        host.run("fetch", url, "-o", host.got, "--overwrite", *flags)
        self.assertEqual((host.got / "file" if url.endswith("/") else host.got).read_bytes(), DATA)

    def caller_behind_proxy(self, proxy):
        """Its agent uses the proxy too, even for loopback."""
        (self.folder / ".netrc").write_text("default login me password s3cr3t\nmachine named.example login me password other\n")
        return self.caller({"http_proxy": proxy.url, "no_proxy": ""}).start_agent()

    def assert_withholds_default_login(self, host, proxy, *flags):
        self.assert_refused(host.start("fetch", "http://files.example/file", "-o", host.got, *flags),
                            (REFUSED, "No login from netrc was sent: the default entry is not used for plain HTTP"))
        self.assertEqual(proxy.logins, [])

    def billed_google(self):
        google = self.own(BilledGoogle({"file": DATA}, self.folder))
        (self.folder / "login.json").write_text(json.dumps(google.user() | {"quota_project_id": "of-file"}))
        google.env["GOOGLE_APPLICATION_CREDENTIALS"] = str(self.folder / "login.json")
        return google

    def assert_bills(self, google, host, projects, *flags):
        google.projects.clear()
        self.assert_fetches(host, "gs://bucket/", *flags)
        self.assertEqual(set(google.projects), {projects})

    def assert_drops_project(self, google, host, status):
        google.refusals = {("of-file",): status}
        for url, output in (("gs://bucket/", host.got), ("gs://bucket/file", host.got / "file")):
            fetch = host.run("fetch", url, "-o", output, "--overwrite")
            self.assertEqual(fetch.error_text().count("Google refuses the quota project of-file"), 1)
            self.assertEqual((host.got / "file").read_bytes(), DATA)

    def rotate(self, key_id):
        (self.folder / "staged").write_text(f"[default]\naws_access_key_id = {key_id}\naws_secret_access_key = {S3.secret_of(key_id)}\n"
                                            f"aws_session_token = {S3.token_of(key_id)}\n")
        (self.folder / "staged").replace(self.folder / "credentials")

    def s3_caller(self, s3, host):
        self.rotate("first")
        host.env |= {"AWS_ENDPOINT_URL": s3.url, "AWS_SHARED_CREDENTIALS_FILE": str(self.folder / "credentials")}
        return host

    def assert_survives_rotation(self, host):
        s3 = self.own(S3(self.files))
        s3.hold_at(MIB)
        fetch = self.s3_caller(s3, host).start("fetch", "s3://bucket/big.bin", "-o", host.got)
        wait_until(s3.holding.is_set, "the response stalls", fetch)
        self.rotate("second")
        s3.expired.add("first")
        s3.release()
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assertTrue(host.got.read_bytes() == self.files["big.bin"])


class Sources(Callers):
    def test_the_default_login_crosses_no_network_in_plain_text(self):
        proxy, site = self.own(PrivateSite()), self.own(PrivateSite())
        host = self.caller_behind_proxy(proxy)
        for flags in ((), ("--no-agent",)):
            self.assert_withholds_default_login(host, proxy, *flags)
            self.assert_fetches(host, site.url + "/file", *flags)
        self.assertEqual(proxy.logins, [])
        self.assert_fetches(host, "http://named.example/file")

    def test_a_late_metadata_service_is_awaited_only_for_a_private_bucket(self):
        google, azure = self.own(LateGoogle({"file": DATA}, self.folder)), self.own(LateAzure({"file": DATA}))
        for cloud, url, failures in ((google, "gs://bucket/", [None, 503]), (azure, "az://bucket/file", [410, 404])):
            with self.subTest(url=url):
                cloud.has_identity = True
                for agent in (False, True):
                    cloud.failures = list(failures)
                    self.assert_fetches(self.caller(cloud.env, agent), url)
                cloud.is_public, cloud.failures = True, [None, None]
                self.assert_fetches(self.caller(cloud.env), url)
                self.assertEqual(cloud.failures, [None])

    def test_the_identities_of_azure_ml_and_cloud_shell(self):
        azure, url = self.own(AzureWithMsi({"file": DATA})), "az://bucket/file"
        job = azure.env | {"MSI_ENDPOINT": azure.url + "/ml", "MSI_SECRET": azure.SECRET}
        app = {"IDENTITY_ENDPOINT": azure.url + "/app/token", "IDENTITY_HEADER": azure.APP_HEADER}
        self.assert_fetches(self.caller(job | {"DEFAULT_IDENTITY_CLIENT_ID": "ann"}, agent=True), url)
        for variables in (job | {"AZURE_CLIENT_ID": "ann", "DEFAULT_IDENTITY_CLIENT_ID": "bob"}, job | app,
                          azure.env | {"MSI_ENDPOINT": azure.url + "/shell"}):
            self.assert_fetches(self.caller(variables), url)
        host = self.caller(job)
        self.assert_refused(host.start("fetch", url), (REFUSED, "managed identity: the service responded with status 401"))
        azure.is_public = True
        self.assert_fetches(host, url)
        self.assert_nowhere(azure.SECRET, *azure.tokens)

    def test_the_quota_project_of_google(self):
        google = self.billed_google()
        self.assert_bills(google, self.caller(google.env, agent=True), ("of-file",))
        host = self.caller(google.env | {"GOOGLE_CLOUD_QUOTA_PROJECT": "of-variable"})
        self.assert_bills(google, host, ("of-variable",))
        self.assert_bills(google, host, ("of-flag",), "--header", "X-Goog-User-Project: of-flag")
        del host.env["GOOGLE_APPLICATION_CREDENTIALS"]
        google.has_identity = True
        self.assert_bills(google, host, ("of-variable",))
        google.has_identity, google.is_public = False, True
        self.assert_bills(google, host, ())

    def test_a_refused_quota_project_of_the_file_is_dropped(self):
        google = self.billed_google()
        google.busy = 1
        for agent, status in ((False, 403), (True, 403), (False, 400)):
            self.assert_drops_project(google, host := self.caller(google.env, agent), status)
        self.assert_refused(host.start("fetch", "gs://bucket/absent"), (USAGE, "status 404"))

    def test_a_quota_project_stays_if_it_was_chosen_or_is_needed(self):
        google = self.billed_google()
        google.refusals = {("of-file",): 403}
        host, refusal = self.caller(google.env), (REFUSED, "serviceusage.services.use in the quota project")
        self.assert_refused(self.caller(google.env | {"GOOGLE_CLOUD_QUOTA_PROJECT": "of-file"}).start("fetch", "gs://bucket/"), refusal)
        self.assert_refused(host.start("fetch", "gs://bucket/", "--header", "X-Goog-User-Project: of-file"), refusal)
        self.assertNotIn((), google.projects)

        google.refusals[()] = 400  # Requester Pays
        self.assert_refused(host.start("fetch", "gs://bucket/"), refusal)

    def test_the_quota_project_of_the_file_costs_one_request(self):
        google = self.billed_google()
        self.assert_bills(google, self.caller(google.env | {"GOOGLE_CLOUD_QUOTA_PROJECT": "of-variable"}), ("of-variable",))
        requests = len(google.projects)
        self.assert_bills(google, self.caller(google.env), ("of-file",))
        self.assertEqual(len(google.projects), requests + 1)

    def test_a_fetch_reads_a_rotated_file_again(self):
        for agent in (False, True):
            self.assert_survives_rotation(self.caller({}, agent))

    @needs_fuse
    def test_a_mount_reads_a_rotated_file_again(self):
        s3 = self.own(S3(self.files))
        s3.hold_at(MIB)
        mount = self.s3_caller(s3, self.caller({}, agent=True)).mount("s3://bucket/", self.folder / "at")
        wait_until(s3.holding.is_set, "the response stalls", mount)
        self.rotate("second")
        s3.expired.add("first")
        s3.release()
        self.assert_has(self.folder / "at", self.files)
        self.assertIn(S3.token_of("second"), s3.starts)
        mount.stop()


class BesideLastRelease(WithLastRelease, Callers):
    def test_either_side_withholds_the_default_login(self):
        proxy = self.own(PrivateSite())
        for agent, command in ((OLD, NEW), (NEW, OLD)):
            with self.by(agent):
                host = self.caller_behind_proxy(proxy)
            with self.by(command):
                self.assert_withholds_default_login(host, proxy, "--agent", host.env["P2P_AGENT"])

    def test_an_old_agent_gets_no_refused_quota_project(self):
        google = self.billed_google()
        with self.by(OLD):
            host = self.caller(google.env, agent=True)
        self.assert_drops_project(google, host, 403)
        self.assertEqual(len(host.listed()), 2)

    def test_an_old_agent_gets_the_quota_project_and_rotated_keys(self):
        google = self.billed_google()
        with self.by(OLD):
            host = self.caller(google.env, agent=True)
        self.assert_bills(google, host, ("of-file",))
        host.got = host.folder / "big.bin"
        self.assert_survives_rotation(host)
        self.assertEqual(len(host.listed()), 2)


if __name__ == "__main__":
    unittest.main()
