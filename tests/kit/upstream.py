"""A registry and a model hub in one server, and the requests that their clients make."""

import collections
import contextlib
import hashlib
import http.client
import json
import os
import urllib.parse

from tests.kit.http_mock import MockHandler, MockServer
from tests.kit.waiting import DEADLINE

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
REGISTRY = {"Docker-Distribution-Api-Version": "registry/2.0"}
LARGE_BYTES = 200_000  # a hub keeps longer files at its CDN
Response = collections.namedtuple("Response", "status headers body")


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def request(address, path, method="GET", body=None, **headers):
    with contextlib.closing(http.client.HTTPConnection(address, timeout=DEADLINE)) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())


class Handler(MockHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        self.body = self.read_body()
        self.server.requests.append((self.command, self.path, self.headers["Authorization"]))
        if self.server.quirk(self):
            return
        path = urllib.parse.unquote(urllib.parse.urlsplit(self.path).path)
        if path not in self.server.resources:
            commit = self.server.commit if "/resolve/" in path else None
            self.respond(404, {"X-Error-Code": "EntryNotFound", "X-Repo-Commit": commit} if commit else REGISTRY)
            return
        headers, data = self.server.resources[path]
        if "Location" in headers:
            self.respond(302, headers)
        else:
            self.respond(*self.range_response(headers, data))

    do_CONNECT = do_HEAD = do_POST = do_GET


class Upstream(MockServer):
    """`quirk` sees each request first, and returns true if it has responded. The CDN is the same server by the name localhost."""

    def __init__(self, tls=None, port=0):
        super().__init__(Handler, port, tls)
        self.cdn = f"http://localhost:{self.server_port}"
        self.resources, self.requests, self.commit = {"/v2/": ({}, b"{}")}, [], None
        self.quirk = lambda _: False

    def push(self, sizes=(300_000,), repository="app"):
        """Moves the tag v1 to a new image. Returns its manifest, and its config and layers."""
        blobs = [json.dumps({"id": os.urandom(8).hex()}).encode(), *map(os.urandom, sizes)]
        items = [{"digest": "sha256:" + sha256(blob), "size": len(blob)} for blob in blobs]
        manifest = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, "config": items[0], "layers": items[1:]}).encode()
        for blob, item in zip(blobs, items):
            self.resources[f"/v2/{repository}/blobs/{item['digest']}"] = ({}, blob)
        for name in ("v1", "sha256:" + sha256(manifest)):
            headers = {"Content-Type": MANIFEST, "Docker-Content-Digest": "sha256:" + sha256(manifest)}
            self.resources[f"/v2/{repository}/manifests/{name}"] = (headers, manifest)
        return manifest, blobs

    def upload(self, files, gated=False):
        """Moves the branch main of org/model to a commit with these files."""
        self.commit, tree = os.urandom(20).hex(), []
        for name, data in files.items():
            oid = hashlib.sha1(b"blob %d\0" % len(data) + data).hexdigest()
            headers = {"X-Repo-Commit": self.commit, "ETag": f'"{oid}"'}
            tree.append({"type": "file", "path": name, "size": len(data), "oid": oid})
            if len(data) > LARGE_BYTES:
                self.resources[f"/cdn/{sha256(data)}"] = ({}, data)
                headers.update({"X-Linked-ETag": f'"{sha256(data)}"', "X-Linked-Size": len(data),
                                "Location": f"{self.cdn}/cdn/{sha256(data)}?signature=1"})
            for revision in ("main", self.commit):
                self.resources[f"/org/model/resolve/{revision}/{name}"] = (headers, data)
        info = {"id": "org/model", "sha": self.commit, "private": False, "gated": gated and "auto",
                "siblings": [{"rfilename": name} for name in files]}
        for path, value in (("", info), ("/revision/main", info), (f"/tree/{self.commit}", tree)):
            self.resources["/api/models/org/model" + path] = ({"Content-Type": "application/json"}, json.dumps(value).encode())


def snapshot(address, prefix, **headers):
    """The files of org/model, by the requests of huggingface_hub's snapshot_download()."""
    def get(path, method="GET"):
        response = request(address, prefix + path, method, **headers)
        if response.status >= 400:
            raise AssertionError(f"{method} {path}: {response.status} {response.body[:200]}")
        return response

    commit, files = json.loads(get("/api/models/org/model/revision/main").body)["sha"], {}
    for entry in json.loads(get(f"/api/models/org/model/tree/{commit}?recursive=True").body):
        path = f"/org/model/resolve/{commit}/{urllib.parse.quote(entry['path'])}"
        location = urllib.parse.urlsplit(get(path, "HEAD").headers.get("Location", ""))
        files[entry["path"]] = request(location.netloc, location.path).body if location.netloc else get(path).body
    return files
