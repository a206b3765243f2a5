"""Mocks of Google Cloud Storage and Azure Blob Storage, each with its services for tokens. cloud_clients_test.py checks them."""

import base64
import functools
import gzip
import hashlib
import hmac
import json
import re
import subprocess
import time
import zlib
from email.utils import formatdate
from urllib.parse import parse_qsl, unquote
from xml.sax.saxutils import escape

from tests.kit.object_stores import PAGE, Mock

UPLOAD_TIME = 1369353600  # 24 May 2013
CRC_TABLE = [functools.reduce(lambda crc, _: crc >> 1 ^ (0x82F63B78 if crc & 1 else 0), range(8), byte) for byte in range(256)]


def base64_of(data):
    return base64.b64encode(data).decode()


@functools.cache
def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ CRC_TABLE[(crc ^ byte) & 0xFF]
    return base64_of((crc ^ 0xFFFFFFFF).to_bytes(4, "big"))


@functools.cache
def rsa_key():
    return subprocess.run(["openssl", "genrsa", "2048"], capture_output=True, text=True, check=True).stdout


class Cloud(Mock):
    """The bucket "bucket". A key's version follows from its bytes."""

    def __init__(self, files):
        super().__init__(files)
        self.tokens = []  # all that were issued
        self.expired = set()
        self.is_public = False
        self.has_identity = False  # at the metadata service
        self.damaged = {}  # by key: the bytes that are sent in place of the listed ones
        self.busy = 0  # so many requests to the bucket get status 503
        self.times = {}  # by key: the Unix time of the last change

    def date_of(self, key):
        return formatdate(self.times.get(key, UPLOAD_TIME), usegmt=True)

    def issue(self, request, life):
        self.tokens.append(f"token.of.{len(self.tokens)}.{self.server_port}")
        request.reply(200, json.dumps({"access_token": self.tokens[-1], "token_type": "Bearer", **life}), {"Content-Type": "application/json"})

    def has_token(self, request):
        return request.headers.get("Authorization") in {f"Bearer {token}" for token in self.tokens if token not in self.expired}

    def is_busy(self, request):
        if self.busy > 0:
            self.busy -= 1
            request.reply(503)
            return True
        return False

    def page(self, keys, prefix, position, most):
        """Returns the keys and the next position. The second page is empty, which both services allow."""
        keys, first = sorted(key for key in keys if key.startswith(prefix)), int(position.strip("+/=") or 0)
        end = first + (0 if position.endswith("=") else min(PAGE, most))
        return keys[first:end], "" if end >= len(keys) else f"{end}+/" + ("" if position else "=")


class Google(Cloud):
    REFRESH_TOKEN = "refresh/of+ann"

    def __init__(self, files, folder):
        super().__init__(files)
        self.folder = folder
        self.has_md5 = True  # composite objects have none
        self.lists_checksums = True  # not with a customer's key
        self.states_checksums = True
        self.gzipped = set()  # the keys with Content-Encoding: gzip
        self.env = {"CLOUDSDK_API_ENDPOINT_OVERRIDES_STORAGE": f"{self.url}/storage/v1/", "GCE_METADATA_HOST": f"127.0.0.1:{self.server_port}"}

    def service_account(self):
        """Returns the path of its key file."""
        (self.folder / "rsa.pem").write_text(rsa_key())
        (self.folder / "key.json").write_text(json.dumps({"type": "service_account", "client_email": "ann@example.com", "private_key_id": "1",
                                                          "private_key": rsa_key(), "token_uri": f"{self.url}/token"}))
        return str(self.folder / "key.json")

    def user(self):
        return {"type": "authorized_user", "client_id": "gcloud", "client_secret": "s", "refresh_token": self.REFRESH_TOKEN,
                "token_uri": f"{self.url}/token"}

    def accepts(self, form):
        if form["grant_type"] == "refresh_token":
            return all(form[name] == self.user()[name] for name in ("client_id", "client_secret", "refresh_token"))
        header, claims, signature = (base64.urlsafe_b64decode(part + "==") for part in form["assertion"].split("."))
        header, claims = json.loads(header), json.loads(claims)
        (self.folder / "signature").write_bytes(signature)
        check = subprocess.run(["openssl", "dgst", "-sha256", "-prverify", "rsa.pem", "-signature", "signature"], cwd=self.folder,
                               input=form["assertion"].rpartition(".")[0].encode(), capture_output=True)
        return (check.returncode == 0 and form["grant_type"] == "urn:ietf:params:oauth:grant-type:jwt-bearer" and header["alg"] == "RS256" and
                claims["iss"] == "ann@example.com" and "/auth/devstorage." in claims["scope"] and claims["aud"].endswith("/token") and
                claims["iat"] <= time.time() < claims["exp"] <= claims["iat"] + 3600)

    def resource(self, key):
        data = self.files[key]
        return {"name": key, "size": str(len(data)), "generation": str(zlib.crc32(data) + 1),
                "updated": time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(self.times.get(key, UPLOAD_TIME))),
                **(self.checksums(key) if self.lists_checksums else {})}

    def checksums(self, key):
        data = self.files[key]
        return {"crc32c": crc32c(data), **({"md5Hash": base64_of(hashlib.md5(data).digest())} if self.has_md5 else {})}

    def respond(self, request):
        path, query, as_json = request.path.partition("?")[0], request.query, {"Content-Type": "application/json"}
        if path == "/token":
            is_valid = self.accepts(dict(parse_qsl(request.body.decode())))
            return self.issue(request, {"expires_in": 3599}) if is_valid else request.reply(400, '{"error": "invalid_grant"}')
        if path.startswith("/computeMetadata/v1/instance/service-accounts/default/"):
            if not self.has_identity or request.headers["Metadata-Flavor"] != "Google":
                return request.reply(404)
            if path.endswith("/token"):
                return self.issue(request, {"expires_in": 3599})
            return request.reply(200, '{"email": "default", "scopes": []}', as_json)
        if self.is_busy(request):
            return None
        if not (self.has_token(request) if "Authorization" in request.headers else self.is_public):
            return request.reply(401, '{"error": {"code": 401, "message": "Invalid Credentials"}}', as_json)
        if path == "/storage/v1/b/bucket/o":
            keys, token = self.page(self.files, query.get("prefix", ""), query.get("pageToken", ""), int(query.get("maxResults", PAGE)))
            page = {"kind": "storage#objects", "items": [self.resource(key) for key in keys], "nextPageToken": token}
            return request.reply(200, json.dumps({name: value for name, value in page.items() if value}), as_json)
        found = re.fullmatch("/download/storage/v1/b/bucket/o/([^/]+)", path)
        key = unquote(found[1]) if found and query.get("alt") == "media" else None
        if key not in self.files:
            return request.reply(404, "No such object")
        resource, data = self.resource(key), self.damaged.get(key, self.files[key])
        if query.get("ifGenerationMatch", resource["generation"]) != resource["generation"]:
            return request.reply(412)
        request.stated = {"ETag": f"of-metadata-{time.time()}", "x-goog-generation": resource["generation"],
                          "x-goog-stored-content-length": resource["size"], "Last-Modified": self.date_of(key),
                          "x-goog-stored-content-encoding": "gzip" if key in self.gzipped else "identity"}
        if "Range" not in request.headers and self.states_checksums:
            request.stated["x-goog-hash"] = ",".join(f"{name.removesuffix('Hash')}={value}" for name, value in self.checksums(key).items())
        if key in self.gzipped and "gzip" in request.headers.get("Accept-Encoding", ""):
            request.stated["Content-Encoding"] = "gzip"
        elif key in self.gzipped:
            data = gzip.decompress(data)
            del request.headers["Range"]
        return request.reply_file(data)


class Azure(Cloud):
    """The account "acct". A key that ends in "/" is a folder of a hierarchical namespace."""

    KEY, SAS = base64_of(b"the key of the account"), "sv=2021-12-02&sr=c&sp=rl&sig=signature%2Bof%2Fann%3D"
    ASSERTION, CLIENT_SECRET, APP_HEADER = "assertion.of.the.pod", "secret~of+ann", "header-of-the-app"
    SIGNED = ("Content-Encoding Content-Language Content-Length Content-MD5 Content-Type Date If-Modified-Since If-Match If-None-Match "
              "If-Unmodified-Since Range").split()

    def __init__(self, files):
        super().__init__(files)
        self.archived = set()
        self.md5s = {}  # by key: the Content-MD5 that a client has set
        self.env = {"AZURE_STORAGE_ACCOUNT": "acct", "AZURE_STORAGE_SERVICE_ENDPOINT": f"{self.url}/acct", "AZURE_AUTHORITY_HOST": f"{self.url}/",
                    "AZURE_POD_IDENTITY_AUTHORITY_HOST": self.url}

    def signature(self, request):
        lines = [request.command, *(request.headers.get(name, "") for name in self.SIGNED),
                 *(f"{name}:{value}" for name, value in sorted(request.headers.items()) if name.startswith("x-ms-")),
                 "/acct" + request.path.partition("?")[0], *(f"{name}:{value}" for name, value in sorted(request.query.items()))]
        return base64_of(hmac.digest(base64.b64decode(self.KEY), "\n".join(lines).encode(), "sha256"))

    def refusal(self, request):
        authorization = request.headers.get("Authorization", "")
        if authorization.startswith("Bearer"):
            return None if self.has_token(request) else (401, "InvalidAuthenticationInfo")
        if authorization or "sig" in request.query:
            is_valid = authorization == f"SharedKey acct:{self.signature(request)}" if authorization else request.path.endswith(self.SAS)
            return None if is_valid else (403, "AuthenticationFailed")
        return None if self.is_public else (409, "PublicAccessNotPermitted")

    @staticmethod
    def fail(request, status, code):
        request.reply(status, f"\ufeff<Error><Code>{code}</Code><Message>No.\nRequestId:1</Message></Error>", {"x-ms-error-code": code})

    def respond_with_token(self, request):
        form, life = dict(parse_qsl(request.body.decode())), {"expires_in": "3599", "expires_on": str(int(time.time()) + 3599)}
        if request.decoded == "/tenant/oauth2/v2.0/token":
            life = {"expires_in": 3599}
            is_valid = ((form["grant_type"], form["client_id"], form["scope"]) == ("client_credentials", "ann", "https://storage.azure.com/.default")
                        and (form.get("client_assertion") == self.ASSERTION or form.get("client_secret") == self.CLIENT_SECRET))
        else:
            is_valid = request.query["resource"].rstrip("/") == "https://storage.azure.com" and (
                request.headers["X-IDENTITY-HEADER"] == self.APP_HEADER if request.decoded == "/app/token" else
                request.decoded == "/metadata/identity/oauth2/token" and self.has_identity and request.headers["Metadata"] == "true")
        return self.issue(request, life) if is_valid else request.reply(400, '{"error": "invalid_request"}')

    def respond(self, request):
        if not request.decoded.startswith("/acct/"):
            return self.respond_with_token(request)
        if self.is_busy(request):
            return None
        if refusal := self.refusal(request):
            return self.fail(request, *refusal)
        container, slash, name = request.decoded.removeprefix("/acct/").partition("/")
        blobs = {key.removesuffix("/"): (data, f"0x{zlib.crc32(data):X}", self.md5s.get(key, base64_of(hashlib.md5(data).digest())),
                                         key.endswith("/"))
                 for key, data in self.files.items()}
        if container != "bucket":
            return self.fail(request, 404, "ContainerNotFound")
        if not slash and (request.query["restype"], request.query["comp"]) == ("container", "list"):
            return self.list_blobs(request, blobs)
        if name not in blobs or name in self.archived:
            return self.fail(request, *((409, "BlobArchived") if name in blobs else (404, "BlobNotFound")))
        data, etag, md5, is_folder = blobs[name]
        request.stated = {"ETag": f'"{etag}"', "Last-Modified": self.date_of(name),
                          "x-ms-blob-content-md5" if "Range" in request.headers else "Content-MD5": md5,
                          **({"x-ms-meta-hdi_isfolder": "true"} if is_folder else {})}
        return request.reply_file(self.damaged.get(name, data))

    def list_blobs(self, request, blobs):
        query, xml = request.query, ""
        names, marker = self.page(blobs, query.get("prefix", ""), query.get("marker", ""), int(query.get("maxresults", PAGE)))
        for name in names:
            data, etag, md5, is_folder = blobs[name]
            metadata = "<hdi_isfolder>true</hdi_isfolder>" if is_folder and query.get("include") == "metadata" else ""
            xml += (f"<Blob><Name>{escape(name)}</Name><Properties><Last-Modified>{self.date_of(name)}</Last-Modified><Etag>{etag}</Etag>"
                    f"<Content-Length>{len(data)}</Content-Length><Content-MD5>{md5}</Content-MD5><BlobType>BlockBlob</BlobType>"
                    f"<AccessTier>{'Archive' if name in self.archived else 'Hot'}</AccessTier></Properties><Metadata>{metadata}</Metadata></Blob>")
        request.reply(200, f'\ufeff<?xml version="1.0" encoding="utf-8"?><EnumerationResults ContainerName="bucket">'
                           f"<Prefix>{escape(query.get('prefix', ''))}</Prefix><Blobs>{xml}</Blobs>"
                           f"<NextMarker>{marker}</NextMarker></EnumerationResults>", {"Content-Type": "application/xml"})
