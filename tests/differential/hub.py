"""A model hub with one repository, as huggingface_hub uses it."""

import hashlib
import re
import urllib.parse

from tests.differential.processes import sha256
from tests.differential.server import Response
from tests.differential.upstream import FILE_NAMES, PASSWORD, Upstream, as_json, main_file, redirect

API = re.compile(r"/api/(?:models|datasets)/(?P<name>.+?)(?:/(?P<verb>revision|tree|paths-info)/(?P<revision>[^/]+)(?:/(?P<path>.*))?)?")


def git_hash(data):
    return hashlib.sha1(b"blob %d\0%b" % (len(data), data)).hexdigest()


def error(status, code, **headers):
    return as_json({"error": code}, status, **{"X-Error-Code": code, "X-Error-Message": code, **headers})


class Hub(Upstream):
    def publish(self):
        self.repository = self.plan["repository"] or "org/model"
        self.name = self.repository.removeprefix("datasets/")
        self.file_name = FILE_NAMES[self.plan["file-name"]]
        self.commit = git_hash(b"%d" % self.version)
        self.revision = self.commit if self.plan["revision"] == "commit" else self.plan["revision"] or "main"
        self.large = {self.file_name: main_file(self.plan, self.version), "onnx/small.bin": b"weights" * 99, "onnx/copy.bin": b"weights" * 99}
        self.files = {"config.json": b'{"version": %d}' % self.version, "__init__.py": b"", "vocab.txt": b"word\n" * 30_000, **self.large}

    def respond(self, request):
        base = self.plan.hub_path
        if not request.route.startswith(base + "/"):
            return Response(404, b"No such repository manager")
        request.route, request.path = request.route.removeprefix(base), request.path.removeprefix(base)
        response = self._respond(request)
        for name in {"Location", "Link"} & set(response.headers):
            response.headers[name] = re.sub(r"^(<\w+://hub\.test)?/", rf"\1{base}/", response.headers[name])
        return response

    def _respond(self, request):
        known = request.authorization == f"Bearer {PASSWORD}"
        if self.plan["anonymous-429"] and not known:
            return as_json({"error": "rate limit"}, 429, **{"Retry-After": 0, "RateLimit": '"api";r=0;t=0'})
        if not self.exists or (self.private not in ("", "gated") and not known):
            return error(404 if known else 401, "RepoNotFound")
        if self.plan["renamed"] and f"/{self.name}" in request.route:
            return redirect(307, request.path.replace(f"/{self.name}", "/new/name", 1))
        route = request.route.replace("/new/name", f"/{self.name}", 1)
        cached = re.fullmatch(rf"/api/resolve-cache/\w+/{re.escape(self.name)}/([^/]+)/(.+)", route)
        if found := cached or re.fullmatch(rf"/{re.escape(self.repository)}/resolve/([^/]+)/(.+)", route):
            if self.private and not known:
                return error(401, "GatedRepo")
            revision, path = map(urllib.parse.unquote, found.groups())
            return self._unknown(revision) or self._resolve(request, path, cached)
        if (found := API.fullmatch(route)) and found["name"] == self.name:
            revision, path = (urllib.parse.unquote(found[part] or "") for part in ("revision", "path"))
            return self._unknown(revision or "main") or self._api(request, found["verb"], path)
        return error(404, "RepoNotFound")

    def _unknown(self, revision):
        return None if revision in ("main", self.revision, self.commit) else error(404, "RevisionNotFound")

    def _resolve(self, request, path, cached):
        headers = {"X-Repo-Commit": self.commit}
        if path not in self.files or (self.plan["missing"] and path == self.file_name):
            return error(404, "EntryNotFound", **headers)
        data = self.files[path]
        if path in self.large:
            headers.update({"X-Linked-Etag": f'"{sha256(data)}"', "X-Linked-Size": len(data)})
            if self.plan["xet"]:
                headers.update({"X-Xet-Hash": sha256(data[::-1]), "Link": '<https://hub.test/api/xet-read-token>; rel="xet-auth"'})
            return self.deliver(request, data, headers)
        etag = f'"{git_hash(data)}"'
        if self.plan["resolve-cache"] and not cached:
            name = "new/name" if self.plan["renamed"] else self.name
            target = f"/api/resolve-cache/models/{name}/{self.commit}/{urllib.parse.quote(path, safe='')}?etag={urllib.parse.quote(etag)}"
            return redirect(307, target, {**headers, "X-Linked-Etag": etag})
        return Response(200, data, {**headers, "ETag": f"W/{etag}" if self.plan["etag"] == "weak" else etag, "Content-Type": "text/plain"})

    def _api(self, request, verb, folder):
        folders = {path[:slash.start()] for path in self.files for slash in re.finditer("/", path)}
        entries = [{"type": "directory", "path": path, "oid": git_hash(path.encode()), "size": 0} for path in sorted(folders)]
        for path, data in self.files.items():
            lfs = {"lfs": {"oid": sha256(data), "size": len(data), "pointerSize": 130}} if path in self.large else {}
            entries.append({"type": "file", "path": path, "oid": git_hash(data), "size": len(data), **lfs})
        if verb == "paths-info":
            if request.command != "POST" or "form-urlencoded" not in request.headers.get("Content-Type", ""):
                return error(400, "BadRequest")
            paths = urllib.parse.parse_qs(request.body.decode())["paths"]
            return as_json([entry for entry in entries if entry["path"] in paths])
        if verb == "tree":
            if folder and folder not in folders:
                return error(404, "EntryNotFound")
            below = [entry for entry in entries if entry["path"].startswith(folder + "/" if folder else "")]
            recursive = request.query.get("recursive", "").lower() == "true"
            return self.page(request, [entry for entry in below if recursive or entry["path"].rpartition("/")[0] == folder])
        return as_json({"id": self.name, "sha": self.commit, "private": self.private not in ("", "gated"), "gated": self.private == "gated",
                        "siblings": [{"rfilename": path} for path in self.files]})
