"""Mocks of S3, which checks signatures, and of a model hub."""

import email.utils
import hashlib
import hmac
import json
import re
import sys
import threading
import time
from urllib.parse import parse_qsl, quote, quote_plus, unquote
from xml.sax.saxutils import escape

from tests.kit.http_mock import MockHandler, MockServer
from tests.kit.waiting import DEADLINE

PAGE = 3  # entries in a page of a listing
BLOCK = 16384


class Handler(MockHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    stated = {}  # further headers of a file

    def do_GET(self):
        path, _, query = self.path.partition("?")
        self.decoded, self.query = unquote(path), dict(parse_qsl(query, keep_blank_values=True))
        self.body = self.read_body()
        self.server.respond(self)

    do_HEAD = do_POST = do_PUT = do_DELETE = do_GET

    def begin(self, status, length, headers):
        self.send_response_only(status)
        for name, value in {"Date": self.date_time_string(), "Content-Length": length, **headers}.items():
            self.send_header(name, value)
        self.end_headers()

    def reply(self, status, text="", headers={}):
        self.begin(status, len(text.encode()), headers)
        if self.command != "HEAD":
            self.wfile.write(text.encode())

    def reply_file(self, data):
        headers = {"ETag": etag_of(data), "Accept-Ranges": "bytes", **self.stated}
        if self.headers.get("If-Match", headers["ETag"]) != headers["ETag"]:
            return self.reply(412)
        first, end, wanted = 0, len(data), self.requested_range(len(data))
        if wanted:  # S3 ignores If-Range
            first, end = wanted[0], min(end, wanted[1])
            if first >= end:
                return self.reply(416)
            headers["Content-Range"] = f"bytes {first}-{end - 1}/{len(data)}"
        if self.command == "GET" and end > 1:
            self.server.ranges.append((self.decoded, first))
            self.server.starts.setdefault(self.headers.get("x-amz-security-token"), []).append(first)
        self.begin(206 if wanted else 200, end - first, headers)
        for at in range(first, end, BLOCK) if self.command != "HEAD" else ():
            block = data[at:min(end, at + BLOCK)]
            if not self.server.admit(len(block)):
                self.close_connection = True
                return
            self.wfile.write(block)


def etag_of(data):
    return f'"{hashlib.md5(data).hexdigest()}"'


class Mock(MockServer):
    def __init__(self, files, handler=Handler, poll=0.02):
        super().__init__(handler, poll=poll)
        self.files = files
        self.sent = 0  # bytes of files
        self.ranges = []  # the path and first byte of each GET of a file, but for probes
        self.starts = {}  # those first bytes, by the caller's S3 token
        self.holding = threading.Event()
        self._error = None
        self._limit, self._lock, self._released = None, threading.Lock(), threading.Event()

    def hold_at(self, count):
        """Responses stall once `count` bytes have been sent. release() cuts those, and serves new ones."""
        self._limit = count

    def release(self):
        self._limit = None
        self._released.set()

    def admit(self, count):
        with self._lock:
            if self._limit is None or self.sent < self._limit:
                self.sent += count
                return True
        self.holding.set()
        self._released.wait(DEADLINE)
        return False

    def handle_error(self, *_):
        self._error = self._error or sys.exception()

    def close(self):
        """Raises a handler's exception. To p2p it was a dropped connection, which a retry hides."""
        self.release()
        super().close()
        if self._error:
            raise self._error


class S3(Mock):
    """The bucket "bucket". A key's secret is secret_of() it, and its session token is token_of() it."""

    REGION = "eu-west-1"

    def __init__(self, files, **options):
        super().__init__(files, **options)
        self.denied = {}  # by key id, or None for anonymous callers: the objects that it may HEAD, but not GET
        self.expired = set()
        self.is_public = False
        self.times, self.part_sizes = {}, {}  # by key
        self.headers_of = lambda key: {}  # an ETag there is listed too

    @staticmethod
    def secret_of(key_id):
        return f"secret/of+{key_id}"

    @staticmethod
    def token_of(key_id):
        return f"session/of+{key_id}="

    def respond(self, request):
        key = request.decoded.removeprefix("/bucket").removeprefix("/")
        if problem := self._refusal(request, key):
            status, code = problem
            return request.reply(status, f"<Error><Code>{code}</Code><Region>{self.REGION}</Region></Error>", {"x-amz-bucket-region": self.REGION})
        if "list-type" in request.query:
            return request.reply(200, self._page(request.query))
        if key not in self.files:
            return request.reply(404, "<Error><Code>NoSuchKey</Code></Error>")
        if "partNumber" in request.query:
            if key not in self.part_sizes:
                return request.reply(501)
            *before, size = self.part_sizes[key][:int(request.query["partNumber"])]
            return request.begin(206, size, {"Content-Range": f"bytes {sum(before)}-{sum(before) + size - 1}/{len(self.files[key])}"})
        has_checksum = request.headers["x-amz-checksum-mode"] == "ENABLED" and "Range" not in request.headers
        request.stated = {name: value for name, value in self.headers_of(key).items() if has_checksum or "checksum" not in name}
        if key in self.times:
            request.stated["Last-Modified"] = email.utils.formatdate(self.times[key], usegmt=True)
        request.reply_file(self.files[key])

    def _refusal(self, request, key):
        signed = re.fullmatch(r"AWS4-HMAC-SHA256 Credential=([^/]+)/(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)",
                              request.headers.get("Authorization", ""))
        if not signed:
            return None if self.is_public else (403, "AccessDenied")
        key_id, scope, names, signature = signed.groups()
        if scope.split("/")[1] != self.REGION:
            return 400, "AuthorizationHeaderMalformed"
        required = {name.lower() for name in request.headers if name.lower().startswith("x-amz-")} | {"host"}
        if not required <= set(names.split(";")) or signature != self._signature(request, key_id, scope, names):
            return 403, "SignatureDoesNotMatch"
        if request.headers["x-amz-security-token"] != self.token_of(key_id):
            return 400, "InvalidToken"
        if key_id in self.expired:
            return 400, "ExpiredToken"
        return (403, "AccessDenied") if request.command == "GET" and key in self.denied.get(key_id, ()) else None

    def _signature(self, request, key_id, scope, names):
        query = "&".join(f"{quote(name, safe='')}={quote(value, safe='')}" for name, value in sorted(request.query.items()))
        lines = "".join(f"{name}:{request.headers[name]}\n" for name in names.split(";"))
        canonical = "\n".join([request.command, quote(request.decoded), query, lines, names, request.headers["x-amz-content-sha256"]])
        code = f"AWS4{self.secret_of(key_id)}".encode()
        for part in [*scope.split("/"), "\n".join(["AWS4-HMAC-SHA256", request.headers["x-amz-date"], scope,
                                                   hashlib.sha256(canonical.encode()).hexdigest()])]:
            code = hmac.digest(code, part.encode(), "sha256")
        return code.hex()

    def _version(self, key):
        modified = time.strftime("<LastModified>%FT%T.000Z</LastModified>", time.gmtime(self.times[key])) if key in self.times else ""
        return f"<ETag>{escape(self.headers_of(key).get('ETag') or etag_of(self.files[key]))}</ETag>{modified}"

    def _page(self, query):
        after = bytes.fromhex(query.get("continuation-token", "+/=")[3:]).decode()
        keys = sorted(key for key in self.files if key.startswith(query["prefix"]) and key > after)
        contents = "".join(f"<Contents><Key>{quote_plus(key, safe='/')}</Key><Size>{len(self.files[key])}</Size>"
                           f"{self._version(key)}</Contents>" for key in keys[:PAGE])
        last = keys[PAGE - 1].encode().hex() if keys[PAGE:] else ""
        more = last and f"<IsTruncated>true</IsTruncated><NextContinuationToken>+/={last}</NextContinuationToken>"
        return f"<ListBucketResult>{contents}{more}<EncodingType>url</EncodingType></ListBucketResult>"


class Hub(Mock):
    """The model org/model. Its *.bin files are in LFS, and lie on another host."""

    def __init__(self, files, token=None, **options):
        """With a `token`, the model is gated."""
        super().__init__(files, **options)
        self.token = token
        self.storage = Storage(files, **options)
        self.push(files)

    def push(self, files):
        """Moves the branch main to a commit with these files."""
        self.files = self.storage.files = files
        self.entries = [self._entry(path, data) for path, data in sorted(files.items())]
        self.commit = hashlib.sha1(json.dumps(self.entries).encode()).hexdigest()

    @staticmethod
    def _entry(path, data):
        entry = {"type": "file", "path": path, "size": len(data), "oid": hashlib.sha1(b"blob %d\0" % len(data) + data).hexdigest()}
        lfs = {"oid": hashlib.sha256(data).hexdigest(), "size": len(data), "pointerSize": 130}
        return {**entry, "oid": "0" * 40, "lfs": lfs} if path.endswith(".bin") else entry

    def respond(self, request):
        api, files = "/api/models/org/model/", f"/org/model/resolve/{self.commit}/"
        if request.decoded in (api[:-1], f"{api}revision/main", f"{api}revision/{self.commit}"):
            return request.reply(200, json.dumps({"id": "org/model", "sha": self.commit, "private": False, "gated": bool(self.token) and "auto"}))
        if request.decoded == f"{api}tree/{self.commit}":
            end = int(request.query.get("cursor", 0)) + PAGE
            link = {"Link": f'<{self.url}{request.decoded}?cursor={end}>; rel="next"'} if self.entries[end:] else {}
            return request.reply(200, json.dumps(self.entries[end - PAGE:end]), link)
        if request.decoded == f"{api}paths-info/{self.commit}":
            wanted = dict(parse_qsl(request.body.decode()))["paths"]
            return request.reply(200, json.dumps([entry for entry in self.entries if entry["path"] == wanted]))
        path = request.decoded.removeprefix(files)
        if path not in self.files:
            return request.reply(404, headers={"X-Error-Code": "EntryNotFound"})
        if self.token and request.headers["Authorization"] != f"Bearer {self.token}":
            return request.reply(401, headers={"X-Error-Code": "GatedRepo"})
        request.stated = {"X-Repo-Commit": self.commit}
        if path.endswith(".bin"):
            lfs = next(entry["lfs"] for entry in self.entries if entry["path"] == path)
            request.stated |= {"X-Linked-Etag": f'"{lfs["oid"]}"', "X-Linked-Size": lfs["size"]}
            return request.reply(302, headers={**request.stated, "Location": f"{self.storage.url}/{quote(path)}?Signature=1"})
        request.reply_file(self.files[path])

    def close(self):
        self.storage.close()
        super().close()


class Storage(Mock):
    """Like S3, it rejects a presigned request that also has an Authorization header."""

    def respond(self, request):
        if "Authorization" in request.headers:
            return request.reply(400)
        request.reply_file(self.files[request.decoded[1:]])
