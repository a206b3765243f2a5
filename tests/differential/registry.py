"""A registry with one repository and a token service: the pull and discovery parts of the OCI distribution specification."""

import re
import urllib.parse

from tests.differential.artifacts import OCI, Artifacts, digest
from tests.differential.server import Response
from tests.differential.upstream import PASSWORD, Upstream, as_json, basic, redirect

ROUTE = re.compile(r"/v2/(.+)/(manifests|blobs|tags|referrers)/([^/]+)")
EXPIRING_TOKEN_USES = 4


def error(status, code, **headers):
    return as_json({"errors": [{"code": code, "message": code.lower().replace("_", " ")}]}, status, **headers)


class Registry(Upstream):
    content = staticmethod(Artifacts.image)

    def __init__(self, plan):
        self.host = "registry.test:5000" if plan["port"] else "registry.test"
        self.repository = plan["repository"] or "team/app"
        self.tag = (plan["tag"] or "1.0.0").replace("longest", "t" * 128)
        self._store, self._tokens = Artifacts(plan), {}
        super().__init__(plan)

    def publish(self):
        top = self.content(self._store, self.version)
        self.reference = "@" + top["digest"] if self.plan["by-digest"] else ":" + self.tag
        self._tags = {tag: top["digest"] for tag in (self.tag, "0.1.0", "0.2.0", "0.3.0", f"0.4.{self.version}")}
        signatures = [{**self._store.manifest("manifest", artifactType=kind, subject=top, config=self._store.blob(kind, b"{}"), layers=[]),
                       "artifactType": kind} for kind in ("application/x.signature", "application/x.sbom", "application/x.scan")]
        self._referrers = {top["digest"]: signatures}
        if self.plan["no-referrers"]:
            self._tags[top["digest"].replace(":", "-")] = self._store.manifest("index", manifests=signatures)["digest"]

    def respond(self, request):
        if request.route == "/token":
            return self._token(request)
        if request.route.startswith("/foreign/"):
            return Response(200, self._store.blobs[request.route.removeprefix("/foreign/")])
        found = ROUTE.fullmatch(request.route)
        if (self.plan["gateway"] or self.plan["forwarded"] and found) and request.host == "registry.test":
            return redirect(307, f"https://other.test{request.path}")
        response = self._refusal(request, found and found[1]) or (self._content(request, *found.groups()) if found else as_json({}))
        response.headers["Docker-Distribution-Api-Version"] = "registry/2.0"
        return response

    def _token(self, request):
        kind, form = self.plan["token"], urllib.parse.parse_qs(request.body.decode() or urllib.parse.urlsplit(request.path).query)
        if request.command == "POST" and kind == "no-post":
            return Response(404)
        if form.get("service") != ["the registry"] or (self.plan["challenge"] == "query" and request.query.get("tenant") != "a"):
            return error(400, "UNSUPPORTED")
        login = basic(form["password"][0]) if "password" in form else request.authorization
        if login != basic(PASSWORD) and (login or kind == "login-only"):
            return error(401, "UNAUTHORIZED")
        token = f"token{next(self._serial)}-{PASSWORD if login else 'anonymous'}" + "x" * (7000 if kind == "long" else 0)
        self._tokens[f"Bearer {token}"] = {"login": bool(login), "scopes": " ".join(form.get("scope", [])).split(), "uses": 0}
        return as_json({"access_token" if kind == "access_token" or request.command == "POST" else "token": token, "expires_in": 300})

    def _refusal(self, request, name):
        if self.private == "basic":
            return None if request.authorization == basic(PASSWORD) else error(401, "UNAUTHORIZED", **{"WWW-Authenticate": 'Basic realm="x"'})
        if self.plan["open"] and not self.private:
            return None
        token = self._tokens.get(request.authorization)
        if not token:
            return self._challenge(name)
        token["uses"] += 1
        if self.plan["token"] == "expiring" and token["uses"] > EXPIRING_TOKEN_USES:
            return self._challenge(name, "invalid_token")
        if name and not any(scope.startswith(f"repository:{name}:") for scope in token["scopes"]):
            return self._challenge(name, "insufficient_scope")
        if name and self.private and not token["login"]:
            return error(int(self.plan["denial"]), "DENIED") if self.plan["denial"] else self._challenge(name, "insufficient_scope")
        if self.plan["anonymous-429"] and not token["login"] and "/manifests/" in request.route and request.command == "GET":
            return error(429, "TOOMANYREQUESTS", **{"Retry-After": 1})
        return None

    def _challenge(self, name, reason=None):
        kind = self.plan["challenge"]
        realm = f"https://{self.host if self.plan['own-realm'] else 'auth.test'}/token{'?tenant=a' if kind == 'query' else ''}"
        fields = {"realm": realm, "service": "the registry", "error": reason,
                  "scope": name and kind != "no-scope" and f"repository:{name}:pull" + (",push" if kind == "reordered" else "")}
        parts = [f'{key}="{value}"' for key, value in fields.items() if value]
        text = ("bearer " if kind == "lower-case" else "Bearer ") + (", ".join(reversed(parts)) if kind == "reordered" else ",".join(parts))
        return error(401, "UNAUTHORIZED", **{"WWW-Authenticate": ["Negotiate", text] if kind == "two" else text})

    def _content(self, request, name, kind, reference):
        reference = urllib.parse.unquote(reference)
        if name != self.repository or not self.exists:
            return error(404, "NAME_UNKNOWN")
        if kind == "manifests":
            return self._manifest(request, self._tags.get(reference, reference))
        if kind == "tags":
            return self.page(request, sorted(self._tags), lambda tags: {"name": name, "tags": tags})
        if kind == "referrers":
            if self.plan["no-referrers"]:
                return Response(404, b"404 page not found")
            response = self.page(request, self._referrers.get(reference, []),
                                 lambda entries: {"schemaVersion": 2, "mediaType": OCI["index"], "manifests": entries})
            response.headers["Content-Type"] = OCI["index"]
            return response
        data = self._store.blobs.get(reference)
        if data is None or (self.plan["missing"] and len(data) > 100_000):
            return error(404, "BLOB_UNKNOWN")
        return self.deliver(request, data, {"Docker-Content-Digest": reference})

    def _manifest(self, request, reference):
        kind = self.plan["manifest"]
        if kind == "no-head" and request.command == "HEAD":
            return error(405, "UNSUPPORTED")
        media_type, data = self._store.manifests.get(reference, (None, None))
        if not data or (kind == "strict-accept" and media_type not in ",".join(request.headers.get_all("Accept", []))):
            return error(404, "MANIFEST_UNKNOWN")
        if kind == "redirected" and "hop" not in request.query:
            return redirect(307, f"{request.route}?hop=1")
        headers = {"Content-Type": media_type + ("; charset=utf-8" if kind == "charset" else "")}
        if kind != "no-digest":
            headers.update({"Docker-Content-Digest": digest(data), "ETag": f'"{digest(data)}"'})
        return Response(200, data, headers, "chunked" if kind == "chunked" and request.command == "GET" else "")


class FileRegistry(Registry):
    content = staticmethod(Artifacts.files)


class ChartRegistry(Registry):
    content = staticmethod(Artifacts.chart)
