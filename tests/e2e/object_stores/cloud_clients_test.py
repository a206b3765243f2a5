"""Checks p2p against Azurite, and the mocks of cloud_stores.py against the official clients. All run in a network namespace without routes.

It needs root, `azurite-blob` in the PATH (npm: azurite), and in P2P_CLOUD_PYTHON a Python with google-cloud-storage, azure-storage-blob and
azure-identity.
"""

import base64
import ctypes
import gzip
import hashlib
import json
import os
import shutil
import subprocess
import sys
import time
import unittest

from tests.e2e.object_stores.cloud_store_test import Clouds
from tests.kit.cloud_stores import Azure, Google
from tests.kit.harness import CORRUPT, REFUSED, USAGE
from tests.kit.hosts import MIB
from tests.kit.ports import free_port
from tests.kit.waiting import DEADLINE

PYTHON = os.environ.get("P2P_CLOUD_PYTHON", sys.executable)
CLONE_NEWNET = 0x40000000

READ_GOOGLE = """
import hashlib, json, os, sys
from google.api_core import exceptions
from google.auth import compute_engine
from google.cloud import storage
from google.oauth2 import credentials, service_account
user = {name: value for name, value in json.loads(sys.argv[3]).items() if name != "type"}
for login in service_account.Credentials.from_service_account_file(sys.argv[2]), credentials.Credentials(None, **user), compute_engine.Credentials():
    login._universe_domain_cached = True
    client = storage.Client("project", login, client_options={"api_endpoint": sys.argv[1]})
    print(json.dumps({blob.name: hashlib.md5(blob.download_as_bytes(raw_download=True, checksum="crc32c", if_generation_match=blob.generation))
                      .hexdigest() for blob in client.list_blobs("bucket", prefix="data/")}))
blob = client.bucket("bucket").blob("data/text")
assert blob.download_as_bytes(checksum="crc32c") == b"text" and blob.generation
assert blob.download_as_bytes(start=1, end=2, raw_download=True) == b"\\x8b\\x08"
for name, generation, error in ("data/text", 1, exceptions.PreconditionFailed), ("none", None, exceptions.NotFound), \\
                               ("database", None, storage.exceptions.DataCorruption):
    try:
        client.bucket("bucket").blob(name).download_as_bytes(if_generation_match=generation, checksum="crc32c")
        sys.exit(f"no {error}")
    except error:
        pass
"""

LIST_AZURE = """
import json, sys
from azure.identity import ManagedIdentityCredential
from azure.storage.blob import ContainerClient
container = ContainerClient(sys.argv[1], "bucket", {"account_name": "acct", "account_key": sys.argv[2]})
print(json.dumps({blob.name + ("/" if blob.metadata else ""): bytes(blob.content_settings.content_md5).hex()
                  for blob in container.list_blobs("data/", include=["metadata"])}))
print(json.dumps(ManagedIdentityCredential().get_token("https://storage.azure.com/.default").token))
"""

FILL_AZURITE = """
import datetime, json, pathlib, sys
from azure.storage.blob import BlobServiceClient, ContentSettings, generate_container_sas
service = BlobServiceClient.from_connection_string(sys.argv[1], max_single_put_size=1 << 20, max_block_size=1 << 20)
for container in service.create_container("bucket"), service.create_container("public", public_access="container"):
    for path in pathlib.Path("source").rglob("*"):
        name = f"data/{path.relative_to('source')}"
        container.upload_blob(name, *((b"",) if path.is_dir() else (path.read_bytes(),)), metadata={"hdi_isfolder": "true"} if path.is_dir() else {})
container.upload_blob("damaged", b"bytes").set_http_headers(ContentSettings(content_md5=bytearray(16)))
container.upload_blob("cold", b"bytes").set_standard_blob_tier("Archive")
for hours in 1, -1:
    print(json.dumps(generate_container_sas("acct", "bucket", service.credential.account_key, permission="rl",
                                            expiry=datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=hours))))
"""

REPLACE_BLOB = """
import sys
from azure.storage.blob import BlobClient
BlobClient.from_connection_string(sys.argv[1], "bucket", "data/a b.txt").upload_blob(b"n" * 1000, overwrite=True)
"""


def setUpModule():
    if subprocess.run([PYTHON, "-c", "import google.cloud.storage, azure.storage.blob, azure.identity"], capture_output=True).returncode != 0:
        raise unittest.SkipTest("there are no Python clients of Google and Azure here; P2P_CLOUD_PYTHON may name a Python with them")
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        raise unittest.SkipTest("a network namespace needs root")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


class OfficialClients(Clouds):
    def script(self, text, *arguments, **variables):
        done = subprocess.run([PYTHON, "-c", text, *arguments], env=self.env | {"no_proxy": "127.0.0.1"} | variables, cwd=self.folder,
                              capture_output=True, text=True, timeout=DEADLINE)
        self.assertEqual(done.returncode, 0, done.stderr)
        return [json.loads(line) for line in done.stdout.splitlines()]

    def md5s(self):
        return {key: hashlib.md5(data).hexdigest() for key, data in self.objects.items() if key.startswith("data/")}

    def test_the_client_of_google_accepts_the_mock(self):
        self.objects["data/text"] = gzip.compress(b"text")
        cloud = self.own(Google(self.objects, self.folder))
        cloud.has_identity, cloud.gzipped, cloud.damaged = True, {"data/text"}, {"database": b"damaged"}
        self.assertEqual(self.script(READ_GOOGLE, cloud.url, cloud.service_account(), json.dumps(cloud.user()), **cloud.env), [self.md5s()] * 3)

    def test_the_client_of_azure_accepts_the_mock(self):
        del self.objects["data/"]
        cloud = self.own(Azure(self.objects))
        cloud.has_identity = True
        self.assertEqual(self.script(LIST_AZURE, f"{cloud.url}/acct", Azure.KEY, **cloud.env), [self.md5s(), *cloud.tokens])

    def start_azurite(self):
        """Returns its endpoint. It takes tokens only by HTTPS."""
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "tls.key", "-out", "tls.pem", "-subj", "/CN=azurite",
                        "-addext", "subjectAltName=IP:127.0.0.1"], cwd=self.folder, capture_output=True, check=True)
        self.env |= dict.fromkeys(("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"), str(self.folder / "tls.pem"))
        port = free_port()
        azurite = self.start("--blobPort", port, "--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--oauth", "basic",
                             "--cert", "tls.pem", "--key", "tls.key", binary="azurite-blob", env={"AZURITE_ACCOUNTS": f"acct:{Azure.KEY}"})
        azurite.wait_line(azurite.out, lambda line: "successfully listens" in line)
        return f"https://127.0.0.1:{port}/acct"

    @unittest.skipUnless(shutil.which("azurite-blob"), "there is no azurite-blob here (npm: azurite)")
    def test_azurite(self):
        endpoint = self.start_azurite()
        self.files["big.bin"] = os.urandom(20 * MIB)
        (self.folder / "source/void").mkdir(parents=True)
        for name, data in self.files.items():
            (self.folder / "source" / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / "source" / name).write_bytes(data)
        connection = f"AccountName=acct;AccountKey={Azure.KEY};BlobEndpoint={endpoint}"
        sas, expired = self.script(FILL_AZURITE, connection)
        self.cloud = self.own(Azure({}))  # only for its metadata service
        self.cloud.env["AZURE_STORAGE_SERVICE_ENDPOINT"] = endpoint

        for agent in (False, True):
            host = self.caller(agent, AZURE_STORAGE_CONNECTION_STRING=connection)
            self.assert_fetches(host, "az://bucket/data/")
            self.assertTrue((host.got / "void").is_dir())
        for name, data in self.files.items():
            host.run("fetch", f"az://bucket/data/{name}", "-o", host.folder / "one", "--overwrite")
            self.assertTrue((host.folder / "one").read_bytes() == data)
        self.assert_refused(host.start("fetch", "az://bucket/data/deep"), (USAGE, "is a prefix"))
        self.assert_refused(host.start("fetch", "az://public/damaged"), (CORRUPT, "its MD5 is"))
        self.assert_refused(host.start("fetch", "az://public/cold"), (REFUSED, "rehydrate"))
        self.assert_refused(host.start("fetch", "az://none/"), (USAGE, "ContainerNotFound"))

        anonymous = self.caller()
        self.assert_fetches(anonymous, "az://public/data/")
        self.assert_fetches(anonymous, f"https://acct.blob.core.windows.net/bucket/data/?{sas}")
        self.assert_refused(anonymous.start("fetch", "az://bucket/data/"), (REFUSED, "no Azure credentials"))
        self.assert_refused(anonymous.start("fetch", f"az://bucket/data/?{expired}"), (REFUSED, "the SAS must"))
        self.assert_refused(self.caller(AZURE_STORAGE_KEY="YQ==").start("fetch", "az://bucket/data/"), (USAGE, "name and key"))

        now = int(time.time())
        claims = {"aud": "https://storage.azure.com/", "iss": "https://sts.windows.net/tenant/", "iat": now, "nbf": now, "exp": now + 600}
        token = ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in ({"alg": "RS256"}, claims, ""))
        self.cloud.respond = lambda request: request.reply(200, json.dumps({"access_token": token, "expires_in": "600"}))
        self.assert_fetches(self.caller(), "az://bucket/data/")

        self.script(REPLACE_BLOB, connection)
        host.run("fetch", "az://bucket/data/", "-o", host.got, "--update")
        self.assert_has(host.got, self.files | {"a b.txt": b"n" * 1000})


if __name__ == "__main__":
    unittest.main()
