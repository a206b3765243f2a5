"""One HTTP server in the roles of web server, registry and model hub, and the mocks of S3 and hf://, all with switchable faults."""

import base64
import collections
import email.utils
import json
import platform
import time
import urllib.parse

from tests.chaos.data import CHUNK, noise, program, sha256
from tests.kit import object_stores
from tests.kit.http_mock import MockHandler, MockServer

URLS = ("etag", "dated", "bare", "head-zero", "private-file")  # named after how the server treats them
IMAGES = ("image", "private-image")
MODELS = ("model", "private-model")
BLOBS = URLS + IMAGES + MODELS
REPOSITORIES = ("repository", "private-repository")
TREES = ("bucket", *REPOSITORIES)
HUB_TOKEN = "hf_chaos_token"
FAULTS = ("wrong", "wrong", "slow", "cut", "stall", "busy", "down")
LOGIN = "user:password"
AUTHORIZED = {"Authorization": "Basic " + base64.b64encode(LOGIN.encode()).decode()}
OCI = "application/vnd.oci.image."
CONFIG = b'{"architecture": "amd64", "os": "linux"}'
INTERNAL_PAGE = b"a page on the hub's host that is not part of the hub"

Resource = collections.namedtuple("Resource", "body headers")


def digest(data):
    return "sha256:" + sha256(data)


def descriptor(kind, data, size=None):
    return {"mediaType": OCI + kind, "digest": digest(data), "size": len(data) if size is None else size}


def corrupt(data):
    return data[:CHUNK] + bytes([data[CHUNK] ^ 1]) + data[CHUNK + 1:]


def is_private(name):
    return "private" in name


class Origin:
    """A `forged` origin has other bytes under the same URLs, ETags and tags."""

    def __init__(self, forged=False):
        self._forged = forged
        self.fault = None
        self.resources = {"/v2/": Resource(b"{}", {}), "/internal": Resource(INTERNAL_PAGE, {})}
        self.versions = collections.defaultdict(list)  # item -> its bytes or its tree, oldest first
        self.manifests = collections.defaultdict(dict)  # image -> manifest -> layer
        self.corrupted = set()  # bodies that have been sent with a wrong byte
        options = {"handler": type("OwnStoreHandler", (StoreHandler,), {"origin": self}), "poll": 60}
        self.s3 = object_stores.S3({}, **options)
        self.s3.is_public, self.s3.denied = True, {"eve": {"data/main.bin"}}
        self.hubs = {item: object_stores.Hub({}, HUB_TOKEN if is_private(item) else None, **options) for item in REPOSITORIES}
        for item in BLOBS + TREES:
            self.replace(item)
        self.url = MockServer(type("OwnHandler", (Handler,), {"origin": self}), poll=60).url

    @property
    def healthy(self):
        return self.fault in (None, "slow")

    def current(self, item):
        return self.versions[item][-1]

    def replace(self, item, tree=None):
        """Publishes `tree`, or a new version of the same length."""
        number = len(self.versions[item])
        data = tree or (program(f"{item[:12]} {number}") if item in TREES else noise(f"{item} {number} {self._forged}"))
        self.versions[item].append(data)
        if item == "bucket":
            self.s3.times |= {f"data/{name}": 1e9 + number for name, each in data.items() if self.s3.files.get(f"data/{name}") != each}
            self.s3.files = {f"data/{name}": each for name, each in data.items()}
        elif item in REPOSITORIES:
            self.hubs[item].push(data)
        elif item in IMAGES:
            self.put_image(item, data)
        elif item in MODELS:
            self.put_model(item, data)
        else:
            validators = {"bare": {}, "dated": {"Last-Modified": email.utils.formatdate(1e9 + 3600 * number, usegmt=True)}}
            etag = sha256(f"{item} {number}".encode())[:32]
            self.resources[f"/files/{item}"] = Resource(data, validators.get(item, {"ETag": f'"{etag}"'}))

    def put_manifest(self, image, kind, **fields):
        text = json.dumps({"schemaVersion": 2, "mediaType": OCI + kind, **fields}).encode()
        for name in ("latest", digest(text)):
            self.resources[f"/v2/{image}/manifests/{name}"] = Resource(text, {"Content-Type": OCI + kind, "Docker-Content-Digest": digest(text)})
        return text

    def put_image(self, image, layer, size=None):
        for blob in (layer, CONFIG):
            self.resources[f"/v2/{image}/blobs/{digest(blob)}"] = Resource(blob, {"Docker-Content-Digest": digest(blob)})
        config, layers = descriptor("config.v1+json", CONFIG), [descriptor("layer.v1.tar", layer, size)]
        self.manifests[image][self.put_manifest(image, "manifest.v1+json", config=config, layers=layers)] = layer

    def put_attested_image(self, image, layer, statement):
        """Returns the digests of the image's manifest and of its attestation."""
        def entry(data, **fields):
            self.put_image(image, data)
            return descriptor("manifest.v1+json", self.resources[f"/v2/{image}/manifests/latest"].body) | fields

        own = entry(layer, platform={"os": "linux", "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]})
        attestation = entry(statement, platform={"os": "unknown", "architecture": "unknown"},
                            annotations={"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": own["digest"]})
        self.put_manifest(image, "index.v1+json", manifests=[own, attestation])
        return own["digest"], attestation["digest"]

    def put_model(self, model, data, size=None):
        etag, commit = f'"{sha256(data)}"', sha256(data)[:40]
        headers = {"X-Repo-Commit": commit, "ETag": etag, "X-Linked-Etag": etag, "X-Linked-Size": len(data) if size is None else size}
        for revision in ("main", commit):
            self.resources[f"/org/{model}/resolve/{revision}/weights"] = Resource(data, headers)


class Handler(MockHandler):
    origin: Origin

    def do_GET(self):
        fault = self.origin.fault
        if fault == "down":
            self.close_connection = True
        elif fault == "busy":
            self.respond(503)
        else:
            self.serve()

    do_HEAD = do_GET

    def serve(self):
        path = urllib.parse.urlsplit(self.path).path  # a proxy request has the whole URL
        if is_private(path) and self.headers["Authorization"] != AUTHORIZED["Authorization"]:
            return self.respond(401, {"WWW-Authenticate": 'Basic realm="chaos"'})
        if path not in self.origin.resources:
            return self.respond(404)
        if path.endswith("head-zero") and self.command == "HEAD":
            return self.respond(200)
        self.send_resource(*self.origin.resources[path], has_ranges=not path.endswith("bare"))

    def send_resource(self, body, headers, has_ranges=True):
        fault = self.origin.fault
        if fault == "wrong" and len(body) > CHUNK:
            self.origin.corrupted.add(body)
            body = corrupt(body)
        if not has_ranges or self.headers["If-Range"] not in (None, *headers.values()):
            return self.respond(200, headers, body, fault)
        self.respond(*self.range_response(headers, body), fault)

    def respond(self, status, headers=(), body=b"", fault=None):
        self.send_head(status, headers, len(body))
        for offset in range(0, len(body) if self.command == "GET" else 0, CHUNK):
            if offset and fault == "cut":
                self.close_connection = True
                return
            while offset and self.origin.fault == "stall":
                time.sleep(0.05)
            if fault == "slow":
                time.sleep(0.05)
            self.wfile.write(body[offset:offset + CHUNK])


class StoreHandler(Handler, object_stores.Handler):
    """Adds the origin's faults to a mock of an object store."""

    do_POST = Handler.do_GET
    serve = object_stores.Handler.do_GET

    def respond(self, status, *rest):
        self.close_connection |= status == 503  # the request's body is unread
        super().respond(status, *rest)

    def reply_file(self, data):
        self.send_resource(data, {"ETag": object_stores.etag_of(data)})
