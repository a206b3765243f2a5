"""Finds out what this machine supports, and runs each scenario in its own process and namespaces."""

import contextlib
import json
import os
import pathlib
import signal
import subprocess
import tempfile
import threading

from tests.chaos.verdict import TEST_ERROR
from tests.kit.checkout import ROOT, python_command
from tests.kit.harness import memory_folder
from tests.kit.released_binaries import NoBinary, released_binary
from tests.kit.releases import LAST_RELEASE

NAMESPACES = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
              "sh", "-c", 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@"', "sh"]
FUSE_PROBE = "import sys; from tests.kit import fuse; sys.exit(fuse.what_is_missing())"
VETH_PROBE = "PATH=$PATH:/usr/sbin:/sbin ip link add type veth"
AS_OTHER_USER = ["setpriv", "--reuid=4001", "--regid=4001", "--clear-groups"]
IPV6_PROBE = "import socket, sys; sys.tracebacklimit = 0; socket.socket(socket.AF_INET6).bind(('::1', 0))"


def why_not(*command):
    """None if the command succeeds."""
    try:
        done = subprocess.run(command, capture_output=True, text=True)
    except OSError as error:
        return str(error)
    return (done.stderr.strip() or f"exit code {done.returncode}") if done.returncode else None


def describe(binary):
    data = binary.read_bytes()
    return {"path": str(binary), "sanitized": b"__asan_init" in data or b"__tsan_init" in data}


class Machine:
    def __init__(self, binary, scratch):
        self.skipped = []
        self._running, self._lock = set(), threading.Lock()
        self._prefix = ["unshare", *(["--map-root-user"] if os.geteuid() else []), *NAMESPACES]
        no_namespaces = why_not(*self._prefix, "true")
        if not self._supports("network isolation", no_namespaces):
            self._prefix = []
        tested = describe(binary)
        user_probe = ["ls", "-d", f"{memory_folder() or tempfile.gettempdir()}/."]  # the scenarios' folders are there
        self._abilities = {
            "tmpfs": self._supports("full disks", no_namespaces or why_not(*self._prefix, "mount", "-t", "tmpfs", "none", scratch)),
            "fuse": self._supports("mounts", no_namespaces or why_not(*self._prefix, *python_command("-c", FUSE_PROBE))),
            "veth": self._supports("lost addresses", no_namespaces or why_not(*self._prefix, "sh", "-c", VETH_PROBE)),
            "ipv6": self._supports("IPv6 addresses", why_not(*self._prefix, *python_command("-c", IPV6_PROBE))),
            "users": self._supports("other users", no_namespaces or why_not(*self._prefix, *AS_OTHER_USER, *user_probe)),
            "faketime": self._faketime(tested),
            "binaries": {"tested": tested, **self._released()},
        }

    def _supports(self, feature, obstacle):
        if obstacle:
            self.skipped.append(f"{feature}: {obstacle}")
        return not obstacle

    def _faketime(self, binary):
        library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
        # A sanitizer's runtime must be the first library, so only the other builds test clocks.
        if self._supports("wrong clocks", not library and "there is no libfaketime") and not binary["sanitized"]:
            return str(library)

    def _released(self):
        try:
            return {"released": describe(released_binary(LAST_RELEASE))}
        except NoBinary as why:
            self._supports("hosts on the last release", why)
            return {}

    def run(self, **job):
        """Returns the report of scenario.py. May be called from several threads."""
        with tempfile.TemporaryDirectory(prefix="p2p-chaos-", dir=memory_folder()) as folder:
            process = subprocess.Popen([*self._prefix, *python_command(ROOT / "tests/chaos/scenario.py")], cwd=folder,
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True)
            with self._lock:
                self._running.add(process)
            try:
                output = process.communicate(json.dumps({**self._abilities, **job}))[0]
            finally:
                with self._lock:
                    self._running.remove(process)
                    self._kill(process)
        if process.returncode == 0:
            return json.loads(output)
        failure = {"kind": TEST_ERROR, "rule": "the scenario hung or was killed", "detail": process.returncode, "steps": [], "logs": ""}
        return {"setup": job["setup"], "steps": [], "seconds": [], "required": 0, "violations": [failure]}

    def cancel(self):
        with self._lock:
            for process in self._running:
                self._kill(process)

    @staticmethod
    def _kill(process):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
