"""Runs commands with a deadline, and describes what they gave."""

import dataclasses
import hashlib
import os
import subprocess
import time

from tests.kit.ports import is_listening
from tests.kit.waiting import eventually

DEADLINE = float(os.environ.get("P2P_DEADLINE", "90"))  # a command that takes longer hangs


@dataclasses.dataclass
class Outcome:
    """Only the status and the data are compared."""
    status: str  # "ok", "failed" or "hung"
    data: object = None  # after a failure: its kind, if the client's callers can act on that
    message: str = dataclasses.field(default="", compare=False)
    seconds: float = dataclasses.field(default=0, compare=False)

    def __str__(self):
        return f"{self.status} in {self.seconds:.1f} s: {str(self.data or '')[:400]} {self.message[-400:] if self.status != 'ok' else ''}"


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def files_in(folder):
    return {str(path.relative_to(folder)): sha256(path.read_bytes())[:12] for path in sorted(folder.rglob("*")) if path.is_file()}


def run(command, result, env, stdin=b""):
    """`result` gets the standard output of a successful command, and returns the data to compare."""
    started = time.monotonic()
    try:
        done = subprocess.run([str(word) for word in command], input=stdin, capture_output=True, timeout=DEADLINE, env={**os.environ, **env})
    except subprocess.TimeoutExpired as error:
        return Outcome("hung", None, (error.stderr or b"").decode(errors="replace"), DEADLINE)
    seconds, message = time.monotonic() - started, " ".join(done.stderr.decode(errors="replace").split())
    if done.returncode:
        return Outcome("failed", "crashed" if done.returncode < 0 else None, f"{message} (exit code {done.returncode})", seconds)
    return Outcome("ok", result(done.stdout), message, seconds)


def wait_for_port(port, process):
    is_settled = eventually(lambda: process.poll() is not None or is_listening(port), DEADLINE)
    if not is_settled or process.returncode is not None:
        raise RuntimeError(f"{process.args} does not listen on port {port}")
