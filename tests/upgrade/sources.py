"""The contents of the scripts, which depend only on their names, and a web server for them."""

import base64
import hashlib

from tests.kit.http_mock import MockHandler, MockServer

# Large enough that the few pages of an entry's metadata, which differ by version, decide no eviction.
BYTES = 256 * 1024
# Less the default reserve of 20 %, the disk holds four contents and a half, with their metadata.
DISK_BYTES = 1560 * 1024
WEIGHTS_BYTES = 80 * 1024  # more than a chunk
WEB = ("127.0.0.1", 8000)
USER, PASSWORD = "ann", "secret"


def bytes_of(name, size=BYTES):
    return hashlib.shake_128(name.encode()).digest(1024) * (size // 1024)


def make(path):
    """A file, or a folder if the name starts with `dir`. Folders share one file, and each has one that the others lack."""
    name = path.name
    if not name.startswith("dir"):
        path.write_bytes(bytes_of(name))
        return
    for file, data in {"data.bin": bytes_of(name, BYTES - 1024), "LICENSE": b"the same in all\n", f"{name}.txt": f"notes of {name}\n".encode(),
                       "bin/tool": f"#!/bin/sh\necho {name}\n".encode(), "logs/build.log": f"built {name}\n".encode()}.items():
        (path / file).parent.mkdir(parents=True, exist_ok=True)
        (path / file).write_bytes(data)
    (path / "bin/tool").chmod(0o755)
    (path / "run").symlink_to("bin/tool")


def bytes_at(step, name):
    """What a step writes to a file or an object. The size depends only on the name."""
    if name in ("", "_SUCCESS", ".keep"):
        return b""
    return bytes_of(f"{name}{step}", WEIGHTS_BYTES) if name.endswith(".bin") else f"{name} of step {step:03}\n".encode()


def time_at(step):
    return 1_600_000_000 + 60 * step


class Web(MockHandler):
    """Serves /public/NAME, and /private/NAME after a login."""

    def do_GET(self):
        _, access, name = self.path.split("/")
        login = "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        if access == "public" or self.headers["Authorization"] == login:
            self.respond(200, {"ETag": f'"{name}"'}, bytes_of(name))
        else:
            self.respond(401, {"WWW-Authenticate": 'Basic realm="files"'}, b"")

    do_HEAD = do_GET


def serve():
    MockServer(Web, port=WEB[1], poll=None)
