"""A node's disk in the Kubernetes lab: a small file system that containerd, the kubelet and the store share."""

import contextlib
import os
import pathlib
import subprocess
import threading
from collections.abc import Iterator

from tools.lab.cluster import network

DISK_BYTES = 2 << 30
SAMPLE_INTERVAL_S = 0.02


class Disk:
    """Shares are in percent of the capacity, and count what an ordinary user cannot write to, as the kubelet does."""

    def __init__(self, folder: pathlib.Path) -> None:
        """Mounts it on a new folder. The loop device and its file end with the mount."""
        self.folder = folder
        self.peak = 0.0  # of the last watched()
        backing = folder.with_suffix(".disk")
        folder.mkdir()
        with open(backing, "wb") as file:
            file.truncate(DISK_BYTES)
        # With a journal, the blocks of a deleted file would be free only after the next commit.
        for command in (["mkfs.ext4", "-q", "-m0", "-O^has_journal", str(backing)], ["mount", "-oloop", str(backing), str(folder)]):
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
            if done.returncode != 0:
                raise network.CannotRun(f"it needs ext4 on a loop device: {done.stderr.strip()}")
        backing.unlink()
        status = os.statvfs(folder)
        self.capacity = status.f_blocks * status.f_frsize
        self._filler = folder / "other-data"
        self._filler.touch()

    def bytes_of(self, share: float) -> int:
        return round(self.capacity * share / 100)

    def used(self) -> float:
        status = os.statvfs(self.folder)
        return 100 * (1 - status.f_bavail / status.f_blocks)

    def fill(self, share: float) -> None:
        """Grows or shrinks a file that neither p2p nor the kubelet can delete, until the disk is this full or the file is empty."""
        size = max(0, self._filler.stat().st_size + self.bytes_of(share - self.used()))
        with open(self._filler, "r+b") as file:
            file.truncate(size)
            if size:
                os.posix_fallocate(file.fileno(), 0, size)

    @contextlib.contextmanager
    def watched(self) -> Iterator[None]:
        """Sets `peak`. The kubelet looks only every 10 s, so it could miss one."""
        done = threading.Event()

        def sample() -> None:
            while not done.wait(SAMPLE_INTERVAL_S):
                self.peak = max(self.peak, self.used())

        self.peak = self.used()
        thread = threading.Thread(target=sample)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
