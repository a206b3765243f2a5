#!/usr/bin/env python3
"""A mounted folder whose disk can be made to hang, as a dead network mount does: each call that reaches it then waits
until the disk answers again, or for ever.

Speaks the kernel's FUSE protocol on /dev/fuse (include/uapi/linux/fuse.h of Linux, version 7.31), read-only, one flat
folder of files. Needs root, and a mount namespace of one's own, so that nobody else meets the mount.

    stuck_disk.py SOURCE MOUNT_POINT     mounts; SIGUSR1 hangs the disk, SIGUSR2 heals it, SIGTERM ends it
"""

import ctypes
import errno
import os
import pathlib
import select
import signal
import struct
import sys
import threading
from typing import Any

IN_HEADER = struct.Struct("=IIQQIIII")  # length, operation, unique, node, uid, gid, pid, padding
OUT_HEADER = struct.Struct("=IiQ")  # length, error, unique
ATTRIBUTES = struct.Struct("=6Q10I")
ROOT = 1
LOOKUP, FORGET, GETATTR, OPEN, READ, STATFS, RELEASE, FLUSH = 1, 2, 3, 14, 15, 17, 18, 25
INIT, OPENDIR, READDIR, RELEASEDIR, INTERRUPT, BATCH_FORGET = 26, 27, 28, 29, 36, 42
DIRECT_IO = 1  # of OPEN's answer: the page cache would answer in the disk's place
LARGEST_REQUEST = 1 << 20


class StuckDisk:
    """Serves the files of `source` at `mount_point` from a thread, until close()."""

    def __init__(self, source: pathlib.Path, mount_point: pathlib.Path) -> None:
        self.source = source
        self.mount_point = mount_point
        self.names = [""] + sorted(path.name for path in source.iterdir())  # node N is names[N - 1]
        self.healthy = threading.Event()
        self.healthy.set()
        self.device = os.open("/dev/fuse", os.O_RDWR | os.O_CLOEXEC | os.O_NONBLOCK)
        options = f"fd={self.device},rootmode=40000,user_id=0,group_id=0,allow_other"
        libc = ctypes.CDLL(None, use_errno=True)
        if libc.mount(b"stuck", os.fsencode(mount_point), b"fuse.stuck", 0, options.encode()) != 0:
            raise OSError(ctypes.get_errno(), f"cannot mount {mount_point}")
        threading.Thread(target=self._serve, daemon=True).start()

    def hang(self) -> None:
        """What was asked and not answered waits, and can be killed: nobody takes it from the kernel."""
        self.healthy.clear()

    def heal(self) -> None:
        self.healthy.set()

    def close(self) -> None:
        """Whoever still waits gets an error."""
        libc = ctypes.CDLL(None, use_errno=True)
        libc.umount2(os.fsencode(self.mount_point), 2)  # MNT_DETACH
        os.close(self.device)

    def _serve(self) -> None:
        asked = select.poll()
        asked.register(self.device, select.POLLIN)
        while True:
            self.healthy.wait()
            try:
                if asked.poll(20) and self.healthy.is_set():
                    self._answer(os.read(self.device, LARGEST_REQUEST + 4096))
            except BlockingIOError:
                continue
            except OSError as failure:
                if failure.errno not in (errno.EINTR, errno.ENOENT):
                    return

    def _answer(self, request: bytes) -> None:
        _, operation, unique, node, *_ = IN_HEADER.unpack_from(request)
        if operation in (FORGET, BATCH_FORGET, INTERRUPT):
            return
        error, body = 0, b""
        try:
            body = self._do(operation, node, request[IN_HEADER.size:])
        except OSError as failure:
            error = -(failure.errno or errno.EIO)
        try:
            os.write(self.device, OUT_HEADER.pack(OUT_HEADER.size + len(body), error, unique) + body)
        except OSError:
            pass  # who asked was interrupted meanwhile

    def _do(self, operation: int, node: int, body: bytes) -> bytes:
        if operation == INIT:
            major, minor, readahead, _ = struct.unpack_from("=4I", body)
            if major != 7:
                raise OSError(errno.EPROTO, "another FUSE")
            return struct.pack("=4I2H2I2HI28x", 7, min(minor, 31), readahead, 0, 12, 9, 1 << 17, 1, 32, 0, 0)
        if operation == LOOKUP:
            name = os.fsdecode(body.rstrip(b"\0"))
            if name not in self.names[1:]:
                raise FileNotFoundError(errno.ENOENT, name)
            found = self.names.index(name) + 1
            return struct.pack("=4Q2I", found, 0, 0, 0, 0, 0) + self._attributes(found)
        if operation == GETATTR:
            return struct.pack("=Q2I", 0, 0, 0) + self._attributes(node)
        if operation in (OPEN, OPENDIR):
            return struct.pack("=Q2I", node, DIRECT_IO, 0)
        if operation == READ:
            _, offset, size = struct.unpack_from("=2QI", body)
            with open(self._path(node), "rb") as file:
                return os.pread(file.fileno(), size, offset)
        if operation == READDIR:
            return self._entries(*struct.unpack_from("=2QI", body)[1:])
        if operation == STATFS:
            return struct.pack("=5Q4I24x", 1 << 20, 1 << 19, 1 << 19, 1000, 900, 4096, 255, 4096, 0)
        if operation in (RELEASE, RELEASEDIR, FLUSH):
            return b""
        raise OSError(errno.ENOSYS, "not needed here")

    def _path(self, node: int) -> pathlib.Path:
        return self.source / self.names[node - 1]

    def _attributes(self, node: int) -> bytes:
        status: Any = os.stat(self._path(node))
        times = [status.st_atime_ns, status.st_mtime_ns, status.st_ctime_ns]
        return ATTRIBUTES.pack(node, status.st_size, status.st_blocks, *(each // 10**9 for each in times),
                               *(each % 10**9 for each in times), status.st_mode, 1, 0, 0, 0, 4096, 0)

    def _entries(self, offset: int, size: int) -> bytes:
        listed = b""
        for index in range(offset + 1, len(self.names)):
            name = os.fsencode(self.names[index])
            entry = struct.pack("=2Q2I", index + 1, index, len(name), 8) + name
            entry += bytes(-len(entry) % 8)
            if len(listed) + len(entry) > size:
                break
            listed += entry
        return listed


def main() -> None:
    disk = StuckDisk(pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2]))
    signal.signal(signal.SIGUSR1, lambda *_: disk.hang())
    signal.signal(signal.SIGUSR2, lambda *_: disk.heal())
    ended = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ended.set())
    print("mounted", flush=True)
    while not ended.wait(0.2):
        pass
    disk.close()


if __name__ == "__main__":
    main()
