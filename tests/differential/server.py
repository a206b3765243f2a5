"""The HTTP server in front of an upstream: ports, TLS, and the quirks of framing and connections."""

import contextlib
import dataclasses
import http.server
import socket
import ssl
import subprocess
import threading
import time
import urllib.parse

from tests.differential.processes import wait_for_port

HOSTS = ["registry.test", "other.test", "auth.test", "cdn.test", "hub.test", "web.test"]
BLOCK = 1 << 16
NGINX = """daemon off; master_process off; pid {folder}/nginx.pid; error_log {folder}/nginx.log; events {{}}
http {{ access_log off; client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder}; uwsgi_temp_path {folder};
  scgi_temp_path {folder}; large_client_header_buffers 4 32k;
  server {{ listen [::]:443 ssl http2 ipv6only=off; listen [::]:5000 ssl http2 ipv6only=off; ssl_certificate {pem}; ssl_certificate_key {pem};
    location / {{ proxy_pass http://127.0.0.1; proxy_http_version 1.1; proxy_set_header Host $http_host; proxy_buffering off;
      proxy_buffer_size 64k; proxy_buffers 4 64k; }} }} }}
"""


@dataclasses.dataclass
class Response:
    status: int
    body: bytes = b""
    headers: dict = dataclasses.field(default_factory=dict)
    framing: str = ""  # "chunked" or "close" in place of Content-Length
    before_block: object = None  # is called with each block's offset; may wait, or raise ConnectionError


def make_certificate(pem):
    """One file with the key and a self-signed certificate for all hosts."""
    names = ",".join([f"DNS:{host}" for host in HOSTS] + ["IP:127.0.0.1", "IP:::1"])
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", pem, "-out", pem,
                    "-days", "2", "-subj", "/CN=test", "-addext", f"subjectAltName={names}"], check=True, capture_output=True)


class Request(http.server.BaseHTTPRequestHandler):
    """Unlike MockHandler, this handler lets a ConnectionError escape, so that Server cuts the connection without TLS's close_notify."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        self.route, self.query = url.path, dict(urllib.parse.parse_qsl(url.query))
        self.host = self.headers.get("Host", "").lower().removesuffix(":5000")
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.authorization = self.headers.get("Authorization", "")
        line = f"{time.monotonic() - self.server.started:5.2f} {self.headers.get('User-Agent', '')[:12]:12} {self.command} {self.host}"
        line += f"{self.path[:110]} {self.headers.get('Range', '')} {self.authorization[:14]}"
        try:
            response = self.server.upstream.handle(self)
        except ConnectionError:
            self.server.log.append(f"{line} -> hung up")
            raise
        self.server.log.append(f"{line} -> {response.status}")
        self._send(response, self.server.upstream.plan)

    do_HEAD = do_POST = do_GET

    def _send(self, response, plan):
        old = plan["connection"] == "http1.0"
        framing = "close" if old and response.framing else response.framing
        headers = {"Date": self.date_time_string(), **response.headers}
        if framing == "chunked":
            headers["Transfer-Encoding"] = "chunked"
        elif not framing:
            headers.setdefault("Content-Length", len(response.body))
        if framing == "close" or plan["connection"] == "close":
            headers["Connection"] = "close"
        self.close_connection |= framing == "close" or bool(plan["connection"])
        if plan["headers"] == "large":
            headers["Content-Security-Policy"] = "default-src" + " a.test" * 3000
        if plan["headers"] == "early-hints" and not old and not plan["http2"]:
            self.wfile.write(b"HTTP/1.1 103 Early Hints\r\nLink: </style.css>; rel=preload\r\n\r\n")
        lines = [f"HTTP/1.{0 if old else 1} {response.status} {http.HTTPStatus(response.status).phrase}"]
        for name, values in headers.items():
            lines += [f"{name.lower() if plan['headers'] == 'lower-case' else name}: {value}"
                      for value in (values if isinstance(values, list) else [values])]
        self.wfile.write("\r\n".join([*lines, "", ""]).encode())
        if self.command == "HEAD":
            return
        for offset in range(0, len(response.body), BLOCK):
            if response.before_block:
                response.before_block(offset)
            block = response.body[offset:offset + BLOCK]
            self.wfile.write(b"%x\r\n%b\r\n" % (len(block), block) if framing == "chunked" else block)
        if framing == "chunked":
            self.wfile.write(b"0\r\n\r\n")


class Server:
    """Serves all HOSTS on port 80, and with TLS on 443 and 5000. For HTTP/2, nginx has those two."""

    def __init__(self, upstream, pem, folder):
        self.upstream, self.log, self.started = upstream, [], time.monotonic()
        self._listeners, self._connections, self._nginx = [], [], None
        self._listen(80, None)
        if upstream.plan["http2"]:
            (folder / "nginx.conf").write_text(NGINX.format(folder=folder, pem=pem))
            self._nginx = subprocess.Popen(["nginx", "-e", folder / "nginx.log", "-c", folder / "nginx.conf"])
            wait_for_port(5000, self._nginx)
        else:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(pem)
            self._listen(443, tls)
            self._listen(5000, tls)

    def _listen(self, port, tls):
        listener = socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True, backlog=512)
        self._listeners.append(listener)

        def accept():
            with contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=self._serve, args=(*listener.accept(), tls), daemon=True).start()
        threading.Thread(target=accept, daemon=True).start()

    def _serve(self, connection, address, tls):
        with contextlib.suppress(OSError):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with tls.wrap_socket(connection, server_side=True) if tls else connection as stream:
                self._connections.append(stream)
                Request(stream, address, self)
                if tls:
                    stream.settimeout(0.1)
                    stream.unwrap()  # without close_notify, a body that ends with the connection counts as cut

    def close(self):
        if self._nginx:
            self._nginx.kill()
            self._nginx.wait()
        for each in self._listeners + self._connections:
            with contextlib.suppress(OSError):
                socket.socket.shutdown(each, socket.SHUT_RDWR)
        for listener in self._listeners:
            listener.close()
