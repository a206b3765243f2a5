"""The base of the mock HTTP servers. A mock adds only its routes and its faults."""

import contextlib
import http.server
import re
import ssl
import threading


class MockHandler(http.server.BaseHTTPRequestHandler):
    """Logs nothing and ignores broken connections, since tests kill clients. It speaks HTTP/1.0 unless a subclass sets `protocol_version`."""

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()

    def log_message(self, *_):
        pass

    def read_body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def requested_range(self, size):
        """Returns the Range header as (first, end), or None. An open range ends at `size`; any other may exceed it."""
        found = re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", ""))
        return found and (int(found[1]), int(found[2] or size - 1) + 1)

    def range_response(self, headers, data):
        """Returns the status, headers and body for the requested range of `data`. The caller checks If-Range."""
        wanted = self.requested_range(len(data))
        if not wanted:
            return 200, headers, data

        first, end = wanted[0], min(wanted[1], len(data))
        if first >= end:
            return 416, {"Content-Range": f"bytes */{len(data)}"}, b""
        return 206, {**headers, "Content-Range": f"bytes {first}-{end - 1}/{len(data)}"}, data[first:end]

    def send_head(self, status, headers, length):
        """`headers` may override Content-Length. A header with the value None is omitted."""
        self.send_response(status)
        for name, value in {"Content-Length": length, **dict(headers)}.items():
            if value is not None:
                self.send_header(name, value)
        self.end_headers()

    def send_body(self, body):
        self.wfile.write(body)

    def respond(self, status, headers=(), body=b""):
        """Returns True, so that a quirk can respond and report that in one expression."""
        self.send_head(status, headers, len(body))
        if self.command != "HEAD":
            self.send_body(body)
        return True


class MockServer(http.server.ThreadingHTTPServer):
    """Serves on loopback, in background threads, from its construction until close()."""

    request_queue_size = 1024

    def __init__(self, handler, port=0, tls=None, poll=0.02):
        """`tls` has the files of a certificate and its key. close() takes up to `poll` seconds."""
        super().__init__(("127.0.0.1", port), handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"{'https' if tls else 'http'}://{self.address}"

        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*tls)
            self.socket = context.wrap_socket(self.socket, server_side=True)

        threading.Thread(target=self.serve_forever, args=(poll,), daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()
