"""The helpers that this test shares with tests/e2e."""

import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/e2e"))

import object_stores  # noqa: E402,F401
from harness import (CORRUPT, DISK_FULL, EXISTS, FAILED, LIMIT, MALFORMED, OK, REFUSED, UNREACHABLE, USAGE,  # noqa: E402,F401
                     flip_bytes, free_port, make_certificate, memory_folder)
from released_binaries import NoBinary, released_binary  # noqa: E402,F401
from saved_images import docker_files, tar  # noqa: E402,F401
from upstream import Upstream  # noqa: E402,F401
