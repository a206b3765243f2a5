"""What the registry, the hub and the web server have in common: versions, faults, a CDN, and the way in which a file is sent."""

import base64
import email.utils
import gzip
import itertools
import json
import random
import re
import time

from tests.differential.processes import sha256
from tests.differential.server import BLOCK, Response

THROTTLED_ABOVE = 10_000_000
USER, PASSWORD = "user", "hf_SecretOfTheCaller"
FILE_NAMES = {"": "data.bin", "blank": "my data.bin", "plus": "a+b=c&d.bin", "percent": "100%25 %2F.bin", "unicode": "模型-é.bin",
              "resolve": "a/resolve/main/b.bin", "dots": "a..b/...bin", "hash": "a#b?c.bin"}


def basic(password):
    return "Basic " + base64.b64encode(f"{USER}:{password}".encode()).decode()


def main_file(plan, version):
    return random.Random(version).randbytes(int(plan["size"] or 3_000_000))


def as_json(value, status=200, **headers):
    return Response(status, json.dumps(value).encode(), {"Content-Type": "application/json", **headers})


def redirect(status, location, headers=()):
    return Response(status, b"Redirecting", {"Location": location, **dict(headers)})


def failure(kind):
    if kind == "hang-up":
        raise ConnectionAbortedError
    wait = email.utils.formatdate(time.time() + 2, usegmt=True) if kind == "429-date" else 1
    return Response(int(kind[:3]), b"<html>Try again</html>", {"Retry-After": wait} if kind[:3] in ("429", "503") else {})


class Upstream:
    """A subclass has respond(request), and publish(), which makes the content of self.version."""

    def __init__(self, plan):
        self.plan, self.version, self.down, self.leaks = plan, 1, False, []
        self.private, self.exists = plan["private"], plan["missing"] != "name"
        self.scheme = "http" if plan["plain-http"] else "https"
        self.halfway = lambda: None  # is called in the middle of a large response
        self._signed, self._serial, self._busy_until = {}, itertools.count(), 0
        self.publish()
        self.arm_faults()

    def arm_faults(self):
        self._faults = {name: self.plan[name] for name in ("fault", "range-fault", "first-request", "quota")}

    def between_pulls(self):
        event = self.plan["then"]
        if event == "moved":
            self.version += 1
            self.publish()
        self.exists &= event != "deleted"
        if event == "made-private":
            self.private = self.private or "token"
        self.down = bool(self.plan["outage"])
        self.arm_faults()

    def handle(self, request):
        if self.down:
            return Response(503, b"<html>Down</html>")
        if self.plan["slow"]:
            time.sleep(1.5 if "/manifests/" in request.route else 0.2)
        if kind := self._faults.pop("first-request", ""):
            return failure(kind)
        response = self._cdn(request) if request.host == "cdn.test" else self.respond(request)
        if self.plan["encoding"] == "negotiated" and response.status == 200 and "gzip" in request.headers.get("Accept-Encoding", ""):
            response.body = gzip.compress(response.body, 1, mtime=0)
            response.headers.update({"Content-Encoding": "gzip", "Vary": "Accept-Encoding"})
        return response

    def deliver(self, request, data, headers=()):
        """The response for a layer or file that the caller may have. `headers` are the upstream's own, which its CDN does not send."""
        hops = int(request.query.get("hop", 0))
        if self.plan["redirect"] and hops < (6 if self.plan["redirect"] == "chain" else 1):
            query = "".join(f"&{name}={value}" for name, value in request.query.items() if name == "token")
            return redirect(int(self.plan["redirect"].replace("chain", "302")), f"{request.route}?hop={hops + 1}{query}")
        if not self.plan["cdn"]:
            response = self.file(request, data)
            response.headers.update(headers if response.status < 300 else ())
            return response
        path = f"/store/{sha256(data)[:16]}"
        if self.plan["cdn"] != "plain":
            path += f"?Credential=a%2Fb%2Bc&Signature={next(self._serial)}~x%3D"
        self._signed[path] = data
        scheme = "http" if self.plan["plain-cdn"] else self.scheme
        return redirect(302 if request.host == "hub.test" else 307, f"{scheme}://cdn.test{path}", headers)

    def _cdn(self, request):
        if request.authorization:
            self.leaks.append(f"the CDN got the header Authorization: {request.authorization[:40]}")
            return Response(400, b"Only one auth mechanism allowed")
        if request.path not in self._signed or (self.plan["cdn"] == "get-only" and request.command != "GET"):
            return Response(403, b"SignatureDoesNotMatch")
        data = self._signed[request.path]
        if self.plan["cdn"] == "single-use" and request.command == "GET":
            self._signed.pop(request.path, None)
        return self.file(request, data)

    def file(self, request, data):
        plan, head = self.plan, self.plan["head"] if request.command == "HEAD" else ""
        if head.isdigit() or head == "hang-up":
            return failure(head)
        if request.command == "GET" and self._faults.pop("quota", ""):
            return Response(429, b"Too many requests", {"RateLimit": '"resolvers";r=0;t=1'})
        if plan["needs-range"] and request.command == "GET" and "Range" not in request.headers:
            return Response(400, b"Too large")
        fault = self._faults.pop("fault", "") if request.command == "GET" and len(data) > 4 * BLOCK else ""
        if not fault and re.match(r"bytes=[1-9]", request.headers.get("Range", "")):
            fault = self._faults.pop("range-fault", "")
        if fault[:3].isdigit() or fault == "hang-up":
            return failure(fault)
        if plan["one-connection"] and time.monotonic() < self._busy_until:
            return failure(plan["one-connection"])
        headers = {"Content-Type": "application/octet-stream", **self._validators(data)}
        if plan["encoding"] == "labelled":
            headers["Content-Encoding"] = "gzip"
        if len(data) > 4 * BLOCK and (plan["corrupt"] or fault == "corrupt"):
            data = data[:-BLOCK] + bytes([data[-BLOCK] ^ 1]) + data[1 - BLOCK:]
        response = Response(200, data, headers) if fault == "whole" else self._ranged(request, data, headers)
        response.framing = "close" if head == "no-length" else plan["framing"]
        if head == "length-0":
            response.body, response.framing = b"", ""
        response.before_block = lambda offset: self._before_block(offset, len(response.body), fault, len(data) > THROTTLED_ABOVE)
        return response

    def modified(self, data):
        return 1_600_000_000 + self.version

    def _validators(self, data):
        tag = sha256(data)[:32]
        etag = {"": f'"{tag}"', "weak": f'W/"{tag}"', "unquoted": tag, "none": None,
                "changing": f'"{tag}-{next(self._serial) % 3}"',  # servers behind a load balancer, each with its own inode number
                "constant": 'W/"1"'}[self.plan["etag"]]
        return {"ETag": etag, "Last-Modified": email.utils.formatdate(self.modified(data), usegmt=True)} if etag else {}

    def _ranged(self, request, data, headers):
        """RFC 9110, sections 13 and 14."""
        kind, etag = self.plan["ranges"], headers.get("ETag", "W/")
        strong = [] if etag.startswith("W/") else [etag]
        if kind != "unadvertised":
            headers["Accept-Ranges"] = "none" if kind == "none" else "bytes"
        wanted = re.fullmatch(r"bytes=(\d*)-(\d*)", request.headers.get("Range", ""))
        if kind != "no-conditions":
            if request.headers.get("If-Match", "*") not in ["*", *strong]:
                return Response(412)
            if request.headers.get("If-Range") not in [None, headers.get("Last-Modified"), *strong]:
                wanted = None
        if not wanted or kind in ("none", "ignored") or request.command == "HEAD":
            return Response(200, data, headers)
        if kind == "refused":
            return Response(501, b"Range is not implemented")
        first = int(wanted[1]) if wanted[1] else max(0, len(data) - int(wanted[2]))
        end = min(len(data), int(wanted[2]) + 1) if wanted[1] and wanted[2] else len(data)
        if first >= end:
            return Response(416, b"", {"Content-Range": f"bytes */{len(data)}"})
        if kind == "short":
            end = min(end, first + 1_000_000)
        headers["Content-Range"] = f"bytes {first}-{end - 1}/{'*' if kind == 'unknown-total' else len(data)}"
        return Response(206, data[first:end], headers)

    def _before_block(self, offset, size, fault, throttled):
        last = (size - 1) // BLOCK * BLOCK
        self._busy_until = 0 if offset == last else time.monotonic() + 0.05
        if throttled:
            time.sleep(0.004)
        if offset and offset == size // 2 // BLOCK * BLOCK:
            self.halfway()
            if fault == "cut":
                raise ConnectionAbortedError
            if fault == "stall":
                time.sleep(3)
        if fault == "cut-late" and offset == last:
            raise ConnectionAbortedError

    def page(self, request, items, wrap=lambda items: items):
        """A listing, in pages of two items if the plan has pages."""
        if not self.plan["pages"]:
            return as_json(wrap(items))
        start = int(request.query.get("cursor", "0=").removesuffix("="))
        base = f"{self.scheme}://{request.headers['Host']}" if self.plan["pages"] == "absolute" or request.host == "hub.test" else ""
        query = "&recursive=true" if request.query.get("recursive", "").lower() == "true" else ""
        link = {"Link": f'<{base}{request.route}?cursor={start + 2}%3D{query}>; rel="next"'} if start + 2 < len(items) else {}
        return as_json(wrap(items[start:start + 2]), **link)
