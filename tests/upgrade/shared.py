"""The helpers that this test shares with tests/e2e and tests/chaos."""

import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "tests/e2e"), str(ROOT / "tests/chaos")]

from cloud_stores import Azure, Google  # noqa: E402,F401
from harness import DEADLINE, DISK_FULL, EXISTS, LIMIT, OK, REFUSED, UNREACHABLE, USAGE, Process  # noqa: E402,F401
from machine import NAMESPACES, why_not  # noqa: E402,F401
from object_stores import S3, Handler  # noqa: E402,F401
from released_binaries import NoBinary, released_binary  # noqa: E402,F401
from shrink import shrink  # noqa: E402,F401
