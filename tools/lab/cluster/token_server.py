"""Who gives out the tokens of a private registry, for whoever has the password: the registry believes what it signs.

The format is that of the registry's own documentation: a JSON Web Token by RS256, whose header carries the certificate.
"""

from __future__ import annotations

import base64
import json
import pathlib
import subprocess
import time
import urllib.parse

from tests.kit.http_mock import MockHandler, MockServer

LIFE_S = 300


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class TokenServer:
    """`with TokenServer(...)`. `certificate` and `key`: PEM files, the first of which the registry trusts."""

    def __init__(self, certificate: pathlib.Path, key: pathlib.Path, issuer: str, credentials: str) -> None:
        self.key, self.issuer = key, issuer
        der = subprocess.run(["openssl", "x509", "-in", str(certificate), "-outform", "DER"], capture_output=True, check=True).stdout
        self.header = {"typ": "JWT", "alg": "RS256", "x5c": [base64.b64encode(der).decode()]}
        self.authorization = "Basic " + base64.b64encode(credentials.encode()).decode()
        server = self

        class Handler(MockHandler):
            def do_GET(self) -> None:  # noqa: N802 - the library's name
                allowed = self.headers.get("Authorization") == server.authorization
                query = urllib.parse.parse_qs(urllib.parse.urlsplit(self.path).query)
                body = json.dumps({"token": server.token(query)} if allowed else {"errors": [{"code": "UNAUTHORIZED"}]}).encode()
                self.respond(200 if allowed else 401, {"Content-Type": "application/json"}, body)

            def do_POST(self) -> None:  # noqa: N802
                """containerd tries this newer way first, and takes a 404 for an older server."""
                self.read_body()
                self.respond(404)

        self.server = MockServer(Handler)
        self.port = self.server.server_address[1]

    def token(self, query: dict[str, list[str]]) -> str:
        access = []
        for scope in query.get("scope", []):
            kind, name, actions = scope.rsplit(":", 2) if scope.count(":") > 2 else scope.split(":")
            access.append({"type": kind, "name": name, "actions": actions.split(",")})
        now = int(time.time())
        claims = {"iss": self.issuer, "sub": "user", "aud": query.get("service", [""])[0], "iat": now, "nbf": now - 10,
                  "exp": now + LIFE_S, "jti": str(time.monotonic_ns()), "access": access}
        signed = f"{encoded(json.dumps(self.header).encode())}.{encoded(json.dumps(claims).encode())}"
        signature = subprocess.run(["openssl", "dgst", "-sha256", "-sign", str(self.key)], input=signed.encode(), capture_output=True,
                                   check=True).stdout
        return f"{signed}.{encoded(signature)}"

    def __enter__(self) -> TokenServer:
        return self

    def __exit__(self, *_: object) -> None:
        self.server.close()
