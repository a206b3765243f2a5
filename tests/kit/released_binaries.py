"""Finds the released binaries, and unpacks each once for all tests."""

import fcntl
import hashlib
import lzma
import os
import pathlib

from tests.kit.checkout import ROOT

SHARED = ROOT.parent / "shared/release"
# The folder with p2p-COMMIT.xz.
RELEASED = pathlib.Path(os.environ.get("P2P_RELEASED", SHARED if SHARED.exists() else ROOT / "build/released"))


class NoBinary(Exception):
    pass


def released_binary(commit):
    archive = (RELEASED.parent if RELEASED.is_file() else RELEASED) / f"p2p-{commit}.xz"
    if not archive.exists():
        raise NoBinary(f"there is no released binary at {archive}; `./dev released {commit}` builds it, or P2P_RELEASED may name its folder")
    compressed = archive.read_bytes()
    folder = ROOT / "build/released" / f"{commit}-{hashlib.sha256(compressed).hexdigest()[:16]}"
    folder.mkdir(parents=True, exist_ok=True)
    binary = folder / "p2p"  # `follow` of 95243c0 needs this name
    with open(archive, "rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not binary.exists():
            partial = folder / "partial"
            partial.write_bytes(lzma.decompress(compressed))
            partial.chmod(0o755)
            partial.rename(binary)
    return binary
