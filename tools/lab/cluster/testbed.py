"""A lab's network, scratch folder and processes, and their clean-up."""

from __future__ import annotations

import argparse
import contextlib
import math
import mmap
import os
import pathlib
import selectors
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Self

from tests.kit.waiting import eventually
from tools.lab.cluster import network
from tools.lab.cluster.lab import Failed
from tools.lab.cluster.trees import mount_points, remove_tree

START_TIMEOUT_S = 30
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Command(NamedTuple):
    host: str
    words: Sequence[object]
    variables: Mapping[str, str] = {}


class Testbed:
    """A context manager that leaves no process, mount, namespace or file, except the logs if `logs` names a folder."""

    def __init__(self, lab_network: network.Network, parent: str | None, logs: pathlib.Path | None) -> None:
        if logs:
            logs.mkdir(parents=True, exist_ok=True)
        self.network = lab_network
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix=f"{network.PREFIX}-", dir=parent)).resolve()
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self._logs = logs
        self._environment = dict(os.environ)

    def __enter__(self) -> Self:
        try:
            self.network.__enter__()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        try:
            for process in self.processes.values():  # all first: a reader of a mount may only end after its server
                process.kill()
            for process in self.processes.values():
                process.wait()
            for point in mount_points():
                if point.is_relative_to(self.folder):
                    subprocess.run(["umount", "--lazy", point], capture_output=True)
            self.network.__exit__()
            if self._logs:
                for log in self.folder.glob("*.log"):
                    shutil.copy(log, self._logs)
        finally:
            remove_tree(self.folder, ignore_errors=True)
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def start(self, name: str, host: str, *words: object, variables: Mapping[str, str] = {}) -> None:
        """Starts a process that ends with the lab, even if the lab is killed."""
        self.processes[name] = self._spawn(name, Command(host, words, variables), network.die_with_parent)

    def kill(self, name: str) -> None:
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def log_of(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(errors="replace")

    def memory_mib(self, name: str, field: str) -> float:
        """`field` is one of /proc/PID/status, such as VmRSS."""
        words = pathlib.Path(f"/proc/{self.processes[name].pid}/status").read_text().split()
        return int(words[words.index(f"{field}:") + 1]) / 1024

    def wait_until(self, name: str, condition: Callable[[], object], timeout_s: float = START_TIMEOUT_S, pause_s: float = 0.02) -> None:
        """Fails early if the process `name` exits."""
        def holds() -> bool:
            if condition():
                return True
            if (code := self.processes[name].poll()) is not None:
                raise Failed(f"{name} exited with code {code}: {self.log_of(name)[-800:]}")
            return False

        if not eventually(holds, timeout_s, pause_s):
            raise Failed(f"timed out after {timeout_s:.0f} s waiting for {name}: {self.log_of(name)[-800:]}")

    def run_on(self, host: str, *words: object, variables: Mapping[str, str] = {}) -> subprocess.CompletedProcess[bytes]:
        with network.inside(self.network.namespace(host)):
            return subprocess.run([str(word) for word in words], stdin=subprocess.DEVNULL, capture_output=True, env=self._variables(host, variables))

    def output_of(self, command: Command) -> str:
        done = self.run_on(command.host, *command.words, variables=command.variables)
        if done.returncode != 0:
            raise Failed(f"{' '.join(done.args)} exited with code {done.returncode} on {command.host}: {done.stderr.decode(errors='replace')}")
        return done.stdout.decode()

    def run_together(self, commands: Sequence[Command], timeout_s: float) -> list[float]:
        """Starts the commands in order, without waiting. Returns the seconds from the first start to each exit, ascending."""
        times: list[float] = []
        with selectors.DefaultSelector() as selector, contextlib.ExitStack() as handles:
            def collect(wait_s: float) -> None:
                for key, _ in selector.select(wait_s):
                    times.append(time.monotonic() - began)
                    selector.unregister(key.fd)
                    name, host = key.data
                    if code := self.processes.pop(name).wait():
                        raise Failed(f"a command exited with code {code} on {host}: {self.log_of(f'commands-{host}')[-800:]}")

            began = time.monotonic()
            for number, command in enumerate(commands):
                name = f"command-{number}"
                # Without preexec_fn, subprocess uses vfork, which takes far less CPU from the processes under test.
                self.processes[name] = self._spawn(f"commands-{command.host}", command, None)
                handle = os.pidfd_open(self.processes[name].pid)
                handles.callback(os.close, handle)
                selector.register(handle, selectors.EVENT_READ, (name, command.host))
                collect(0)
            while running := len(commands) - len(times):
                if (left_s := began + timeout_s - time.monotonic()) <= 0:
                    raise Failed(f"{running} of {len(commands)} commands did not finish in {timeout_s:.0f} s")
                collect(left_s)
        return times

    def _variables(self, host: str, more: Mapping[str, str]) -> dict[str, str]:
        return {**self._environment, "XDG_STATE_HOME": f"{self.folder}/state-{host}", "XDG_CACHE_HOME": f"{self.folder}/cache-{host}", **more}

    def _spawn(self, log_name: str, command: Command, preexec: Callable[[], None] | None) -> subprocess.Popen[bytes]:
        with open(f"{self.folder}/{log_name}.log", "ab", buffering=0) as log, network.inside(self.network.namespace(command.host)):
            return subprocess.Popen([str(word) for word in command.words], stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                    env=self._variables(command.host, command.variables), preexec_fn=preexec)


def touch_free_memory(size: int) -> None:
    """A VM may return free memory to its host after two seconds. The first use of such a page then costs more than its transfer."""
    mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_POPULATE).close()


def executable(path: str) -> str:
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file")
    return os.path.abspath(path)


def positive(kind: Callable[[str], float]) -> Callable[[str], float]:
    def number(text: str) -> float:
        if not 0 < kind(text) < math.inf:
            raise argparse.ArgumentTypeError(f"{text} is not a positive number")
        return kind(text)
    return number


def has_parts(name: str, selector: str) -> bool:
    """A selector such as `cp/mixed` matches the rows whose names have all its parts, in any order."""
    return set(selector.split("/")) <= set(name.split("/"))


def run_lab(name: str, body: Callable[[], int]) -> int:
    """Runs `body` if this machine can hold a lab, and returns the exit code."""
    for number in STOP_SIGNALS:
        signal.signal(number, lambda caught, _: sys.exit(128 + caught))
    try:
        network.check_possible()
        network.remove_dead_labs()
        return body()
    except network.CannotRun as reason:
        print(f"{name}: skipped: {reason}", file=sys.stderr)
        return network.SKIPPED
    except Failed as problem:
        print(f"{name}: {problem}", file=sys.stderr)
        return 1
