"""Commands and daemons. Their output goes to files, so no thread has to read it."""

import contextlib
import itertools
import os
import pathlib
import re
import resource
import signal
import subprocess
import sys
import time

from tests.chaos.verdict import DEADLINE, LIVENESS, check, eventually

# Protects the machine from a daemon that allocates whatever a remote size says.
DATA_LIMIT = 2 << 30
# After SIGTERM an agent may take so many seconds to hand over its replicas.
HANDOVER = 25


class Process:
    def __init__(self, command, env, stem):
        self.command = [str(word) for word in command]
        self._out, self._err = stem.with_suffix(".out"), stem.with_suffix(".err")
        self.started, self.killed, self._seen = time.monotonic(), False, 0
        with open(self._out, "wb") as out, open(self._err, "wb") as err:
            self.popen = subprocess.Popen(self.command, env=env, stdin=subprocess.DEVNULL, stdout=out, stderr=err)

    @property
    def code(self):
        return self.popen.poll()

    @property
    def out(self):
        return self._out.read_bytes()

    @property
    def err(self):
        return self._err.read_text(errors="replace")

    def is_idle(self):
        """Whether each thread is waiting for an event, and so is not in the middle of a write."""
        with contextlib.suppress(OSError):  # it has just ended
            return all("\nState:\tS" in (task / "status").read_text() for task in pathlib.Path(f"/proc/{self.popen.pid}/task").iterdir())
        return False

    def new_lines(self):
        """The complete lines of stderr since the previous call."""
        if self._err.stat().st_size == self._seen:
            return []
        lines = self._err.read_bytes()[self._seen:].split(b"\n")[:-1]
        self._seen += sum(len(line) + 1 for line in lines)
        return lines

    def finish(self, seconds):
        """Kills the process if it takes longer."""
        try:
            self.popen.wait(seconds)
        except subprocess.TimeoutExpired:
            self.popen.kill()
            self.killed = self.popen.wait() == -signal.SIGKILL
        return self

    def __str__(self):
        state = "killed by the test" if self.killed else "running" if self.code is None else f"exit code {self.code}"
        return "\n    ".join([f"$ {' '.join(self.command)}: {state}", *self.err.splitlines()[-12:]])


class Processes:
    def __init__(self, folder, tracing):
        folder.mkdir()
        self._folder, self._tracing, self._numbers = folder, tracing, itertools.count()
        self._env = {key: value for key, value in os.environ.items() if key == "PATH" or key.endswith("SAN_OPTIONS")}

    def start(self, command, env=None):
        return Process(command, {**self._env, **(env or {})}, self._folder / str(next(self._numbers)))

    def trace(self, event):
        if self._tracing:
            print(time.strftime("%T"), event, file=sys.stderr)


class Daemon:
    """A process that must run until the test ends it. `arguments()` is called at each start; `ready` is a pattern for its log."""

    def __init__(self, host, arguments, ready=""):
        self.host, self._arguments, self._ready = host, arguments, ready
        self.process, self.state = None, "down"
        self.may_exit_with = set()

    @property
    def up(self):
        return self.state == "up"

    def try_start(self, seconds=DEADLINE):
        self.process = self.host.start(*self._arguments())
        if not self.host.binary["sanitized"]:
            with contextlib.suppress(ProcessLookupError):
                resource.prlimit(self.process.popen.pid, resource.RLIMIT_DATA, (DATA_LIMIT, DATA_LIMIT))
        eventually(lambda: self.process.code is not None or re.search(self._ready, self.process.err), seconds)
        if re.search(self._ready, self.process.err):
            self.state = "up"
        else:
            self.process.finish(0)
        return self.up

    def start(self):
        check(self.try_start(), LIVENESS, "a daemon does not start", self.process)

    def stop(self, number=signal.SIGKILL):
        if self.state != "down":
            self.state = "down"
            self.process.popen.send_signal(number)
            self.process.popen.send_signal(signal.SIGCONT)
            check(not self.process.finish(HANDOVER + DEADLINE).killed, LIVENESS, "a daemon does not stop", self.process)
            self.host.check_no_crash(self.process, number)

    def pause(self):
        self.process.popen.send_signal(signal.SIGSTOP)
        self.state = "paused"

    def resume(self):
        self.process.popen.send_signal(signal.SIGCONT)
        self.state = "up"

    def open_paths(self):
        """That of a deleted file ends in " (deleted)"."""
        paths = []
        with contextlib.suppress(OSError):  # it has just ended
            for entry in os.scandir(f"/proc/{self.process.popen.pid}/fd"):
                with contextlib.suppress(FileNotFoundError):
                    paths.append(os.readlink(entry))
        return paths

    def usage(self):
        """Peak memory in KiB, threads, and open files. Only for a process that has not been reaped."""
        proc = pathlib.Path(f"/proc/{self.process.popen.pid}")
        usage = {key: int(value) for key, value in re.findall(r"\n(VmHWM|Threads):\s+(\d+)", (proc / "status").read_text())}
        with contextlib.suppress(PermissionError):  # it has just ended
            usage["files"] = len(os.listdir(proc / "fd"))
        return usage
