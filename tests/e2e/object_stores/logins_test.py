"""The logins of aws, gcloud and az, by stand-ins for these programs, and a proxy that only the shell has."""

import json
import socket
import unittest

from tests.e2e.object_stores.cloud_store_test import Clouds
from tests.kit.cloud_stores import Azure, Google
from tests.kit.harness import OK, REFUSED, UNREACHABLE, USAGE
from tests.kit.hosts import MIB
from tests.kit.object_stores import S3, Mock
from tests.kit.ports import free_port
from tests.kit.waiting import wait_until


class AnyLogin:
    def setUp(self):
        super().setUp()
        self.files["big.bin"] = self.objects["data/big.bin"] = bytes(range(251)) * (MIB // 251)
        self.cloud = self.own(self.make_cloud())
        (self.folder / "bin").mkdir()
        self.program, self.calls, self.output = self.folder / "bin" / self.COMMAND.split()[0], self.folder / "calls", self.folder / "output"
        self.program.write_text(f'#!/bin/sh\necho "${{0##*/}} $*" >>{self.calls}\n/bin/cat {self.output} || ! echo "log in again" >&2\n')
        self.program.chmod(0o755)
        self.cloud.env["PATH"] = str(self.program.parent)
        self.output.write_text(self.issue("first-login"))

    def test_the_command_runs_the_cli_and_renews_its_token(self):
        host = self.caller(agent=True)
        self.cloud.hold_at(MIB // 2)
        fetch = host.start("fetch", self.url, "-o", host.got)
        wait_until(self.cloud.holding.is_set, "the response stalls", fetch)
        self.output.write_text(self.issue("second-login"))
        self.cloud.expired.add("first-login")
        self.cloud.release()
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assert_has(host.got, self.files)
        self.assertEqual(self.calls.read_text().splitlines(), [self.COMMAND] * 2)
        self.output.unlink()
        self.assert_nowhere("first-login", "second-login")

    def test_a_failed_login_says_why_and_leaves_a_public_bucket_readable(self):
        self.output.unlink()
        host = self.caller()
        self.assert_refused(host.start("fetch", self.url, "-o", host.got), (REFUSED, "log in again"))
        self.cloud.is_public = True
        self.assert_fetches(host, self.url)
        self.program.unlink()
        self.assert_fetches(host, self.url)

    def test_a_refusal_names_what_was_sent(self):
        self.cloud.expired.add("first-login")
        for host in (self.caller(), self.caller(agent=True)):
            self.assert_refused(host.start("fetch", self.url), (REFUSED, f"the request had .*{self.NAME}"))
            fetch = host.start("fetch", self.url, "--header", "Authorization: Bearer outdated")
            self.assert_refused(fetch, (REFUSED, "the request had Authorization from --header"))
            self.assertNotRegex(fetch.error_text(), "outdated|not signed|credentials were used")


class LastResort(AnyLogin):
    def test_what_worked_without_the_cli_does_not_run_it(self):
        for self.cloud.is_public, self.cloud.has_identity in ((True, False), (False, True)):
            self.assert_fetches(self.caller(), self.url)
        self.assertFalse(self.calls.exists())


class Aws(AnyLogin, Clouds):
    url, COMMAND, NAME = "s3://bucket/data/", "aws configure export-credentials --profile work --format process", "profile 'work'"

    def make_cloud(self):
        cloud, self.config = S3(self.objects), self.folder / "config"
        cloud.env = {"AWS_ENDPOINT_URL": cloud.url, "AWS_PROFILE": "work", "AWS_CONFIG_FILE": str(self.config)}
        self.config.write_text("[profile work]\nsso_session = org\n")
        return cloud

    def issue(self, name):
        return json.dumps({"Version": 1, "AccessKeyId": name, "SecretAccessKey": S3.secret_of(name), "SessionToken": S3.token_of(name)})

    def test_each_kind_of_profile(self):
        for settings in ("sso_start_url = a", "login_session = a", "role_arn = a\nmfa_serial = b"):
            self.config.write_text(f"[profile work]\n{settings}\n")
            self.assert_fetches(self.caller(), self.url)
        self.program.unlink()
        self.assert_refused(self.caller().start("fetch", self.url), (USAGE, "needs the program aws"))
        self.assert_fetches(self.log_in(self.caller(), "ann"), self.url)


class Gcloud(LastResort, Clouds):
    url, COMMAND, NAME = "gs://bucket/data/", "gcloud auth print-access-token", "login of gcloud"

    def make_cloud(self):
        return Google(self.objects, self.folder)

    def issue(self, name):
        self.cloud.tokens.append(name)
        return name + "\n"

    def test_stale_credentials_name_the_command_that_renews_them(self):
        file = self.folder / "adc.json"
        file.write_text(json.dumps(self.cloud.user() | {"refresh_token": "revoked"}))
        self.assert_refused(self.caller(GOOGLE_APPLICATION_CREDENTIALS=str(file)).start("fetch", self.url),
                            (REFUSED, "`gcloud auth application-default login`, and set GOOGLE_APPLICATION_CREDENTIALS"))
        self.cloud.expired.add("first-login")
        self.assert_refused(self.caller().start("fetch", self.url), (REFUSED, "`gcloud auth login`"))

    def test_external_accounts_and_impersonation(self):
        file = self.folder / "adc.json"
        for kind in ("external_account", "external_account_authorized_user", "impersonated_service_account"):
            file.write_text(json.dumps({"type": kind}))
            self.assert_fetches(self.caller(GOOGLE_APPLICATION_CREDENTIALS=str(file)), self.url)
        self.assertEqual(self.calls.read_text(), "gcloud auth application-default print-access-token\n" * 3)

        self.output.unlink()
        self.cloud.has_identity = True  # it must not stand in
        self.assert_refused(self.caller(GOOGLE_APPLICATION_CREDENTIALS=str(file)).start("fetch", self.url), (REFUSED, "log in again"))


class Az(LastResort, Clouds):
    url, COMMAND, NAME = "az://bucket/data/", "az account get-access-token --resource https://storage.azure.com/ --output json", "login of az"

    def make_cloud(self):
        return Azure(self.objects)

    def issue(self, name):
        self.cloud.tokens.append(name)
        return json.dumps({"accessToken": name, "expires_on": 4070908800})

    def test_with_a_client_id_the_login_stands_in_only_for_a_missing_identity(self):
        host = self.caller(AZURE_CLIENT_ID="ann", AZURE_TENANT_ID="tenant")
        for self.cloud.has_identity in (True, False):
            self.assert_fetches(host, self.url)
            self.assertEqual(self.calls.exists(), not self.cloud.has_identity)

        self.output.unlink()
        self.cloud.is_public = True
        self.assert_refused(host.start("fetch", self.url), (REFUSED, "managed identity: .* 400.*login of az: .*log in again"))

    def test_the_login_does_not_stand_in_for_a_busy_identity(self):
        self.cloud.respond_with_token = lambda request: request.reply(429, headers={"Retry-After": "3600"})
        self.assert_refused(self.caller(AZURE_CLIENT_ID="ann").start("fetch", self.url), (UNREACHABLE, "managed identity"))
        self.assertFalse(self.calls.exists())

    def test_its_configuration_names_the_account(self):
        (self.folder / "config").write_text(f"[storage]\naccount = acct\nkey = {Azure.KEY}\nservice_endpoint = {self.cloud.url}/acct\n")
        self.assert_fetches(self.caller(AZURE_CONFIG_DIR=str(self.folder), AZURE_STORAGE_ACCOUNT="", AZURE_STORAGE_SERVICE_ENDPOINT=""), self.url)
        self.assertFalse(self.calls.exists())


class Proxies(Clouds):
    def setUp(self):
        super().setUp()
        self.env = {name: value for name, value in self.env.items() if not name.lower().endswith("_proxy")}
        self.cloud = self.own(Mock({}))
        self.cloud.respond = lambda request: request.reply_file(b"data")
        self.cloud.env = {"http_proxy": self.cloud.url, "no_proxy": ""}
        self.shell = self.caller(agent=True)

    def test_the_agent_tries_a_silent_route_once(self):
        silent = self.own(socket.create_server(("127.0.0.1", 0)))  # it never answers the handshake
        dead = f"http://127.0.0.1:{free_port()}"
        self.shell.env |= {"https_proxy": dead, "AWS_ENDPOINT_URL": f"https://127.0.0.1:{silent.getsockname()[1]}"}
        fetch = self.shell.start("fetch", "s3://bucket/a")
        wait_until(lambda: "running without the agent" in fetch.error_text(), "the agent gives up", fetch)
        silent.setblocking(False)
        silent.accept()[0].close()
        self.assertRaises(BlockingIOError, silent.accept)

    def test_fetch_and_doctor_name_the_difference_and_the_cure(self):
        url, advice = f"http://127.0.0.1:{free_port()}/file", "(?s)has http_proxy, but the agent has no proxy.*systemctl edit"
        self.assertRegex(self.shell.run("fetch", url, "-o", self.shell.got).error_text(), advice)
        self.assertEqual(self.shell.got.read_bytes(), b"data")
        self.assert_refused(self.shell.start("fetch", url, "--store-only"), (UNREACHABLE, advice))
        for arguments in ((), (url,)):
            (doctor := self.shell.start("doctor", *arguments)).wait()
            self.assertRegex(str(doctor.out), advice)
        self.assertIn("the agent gets no response", str(doctor.out))

    def test_an_agent_with_a_route_of_its_own_is_used_and_waits_for_a_busy_server(self):
        busy = [503, 503]
        self.cloud.respond = lambda request: request.reply(busy.pop()) if busy else request.reply_file(b"data")
        self.assertNotIn("proxy", self.shell.run("fetch", self.cloud.url + "/file", "-o", self.shell.got).error_text())
        self.assertEqual(len(self.shell.listed()), 1)


if __name__ == "__main__":
    unittest.main()
