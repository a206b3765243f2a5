"""Servers that let a test count and stall a transfer without relying on p2p's own reports."""

import contextlib
import hashlib
import math
import socket
import threading
import time

from tests.kit.http_mock import MockHandler, MockServer

BLOCK = 16384


def shut_down(*sockets):
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


class Relay:
    """A TCP relay in front of a loopback port. `sent` counts the bytes that it has passed from there to its clients."""

    def __init__(self, target_port, ip="127.0.0.1"):
        self.sent = 0
        self.first_data_time = None  # when `sent` exceeded what handshakes and headers take
        self._target_port = target_port
        self._limit = math.inf
        self._clients = set()
        self._changed = threading.Condition()
        self._listener = socket.create_server((ip, 0), family=socket.AF_INET6 if ":" in ip else socket.AF_INET)
        self.ip, self.port = ip, self._listener.getsockname()[1]
        self.address = f"[{ip}]:{self.port}" if ":" in ip else f"{ip}:{self.port}"
        threading.Thread(target=self._accept, daemon=True).start()

    def hold_at(self, count):
        """Stalls all connections once `sent` has reached `count`."""
        with self._changed:
            self._limit = count
            self._changed.notify_all()

    def is_holding(self):
        return self.sent >= self._limit

    def release(self):
        self.hold_at(math.inf)

    def reset(self):
        """Drops all connections, so that bytes held for a dead client are never counted, and ends the hold."""
        with self._changed:
            shut_down(*self._clients)
            self._clients.clear()
            self.release()

    def close(self):
        shut_down(self._listener)
        self._listener.close()
        self.reset()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                with self._changed:
                    self._clients.add(client)
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self._target_port)) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            upstream = threading.Thread(target=self._pass_up, args=(client, server), daemon=True)
            upstream.start()
            with contextlib.suppress(OSError):
                while (data := server.recv(BLOCK)) and self._admit(client, len(data)):
                    client.sendall(data)
            shut_down(client, server)
            upstream.join()

    @staticmethod
    def _pass_up(client, server):
        with contextlib.suppress(OSError):
            while data := client.recv(BLOCK):
                server.sendall(data)
        shut_down(client, server)

    def _admit(self, client, count):
        with self._changed:
            self._changed.wait_for(lambda: not self.is_holding() or client not in self._clients)
            if client not in self._clients:
                return False
            self.sent += count
            if self.first_data_time is None and self.sent > BLOCK:
                self.first_data_time = time.monotonic()
            return True


class OriginHandler(MockHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        data, headers = memoryview(self.server.data), {"Accept-Ranges": "bytes", **self.server.headers}
        if self.headers.get("If-Range") in (None, headers.get("ETag")):
            status, range_headers, body = self.range_response({}, data)
            self.respond(status, headers | range_headers, body)
        else:
            self.respond(200, headers, data)

    do_HEAD = do_GET


class Origin(Relay):
    """A web server behind a relay. It serves one file at every path, with the headers of a registry and of a model hub."""

    def __init__(self, path, etag=True):
        self._server = MockServer(OriginHandler)
        super().__init__(self._server.server_port)
        self.url = f"http://{self.address}/files/{path.name}"
        self.replace(path, etag)

    def replace(self, path, etag=True):
        data = path.read_bytes()
        self.sha256 = hashlib.sha256(data).hexdigest()
        self._server.data = data
        self._server.headers = {"Docker-Content-Digest": f"sha256:{self.sha256}", "X-Repo-Commit": "c" * 40,
                                "X-Linked-ETag": f'"{self.sha256}"', "X-Linked-Size": len(data),
                                **({"ETag": f'"{self.sha256[:32]}"'} if etag else {})}

    def close(self):
        super().close()
        self._server.close()
