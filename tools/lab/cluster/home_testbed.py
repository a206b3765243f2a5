"""A testbed in which each host has a home folder, and its processes inherit none of the caller's settings."""

import collections
import contextlib
import json
import os
import pathlib
import subprocess
from collections.abc import Mapping
from typing import Any

from tests.kit.waiting import eventually
from tools.lab.cluster import network
from tools.lab.cluster.lab import Failed
from tools.lab.cluster.testbed import START_TIMEOUT_S, Testbed

SOURCE, TRACKER = "source", "tracker"
# The sources and the tracker would have machines of their own, so the hosts must not take their CPU.
SERVER_NICENESS = -20


class HomeTestbed(Testbed):
    def __init__(self, lab_network: network.Network, parent: str | None, logs: pathlib.Path | None) -> None:
        super().__init__(lab_network, parent, logs)
        self._read_offsets: dict[str, int] = collections.defaultdict(int)

    def home(self, host: str) -> pathlib.Path:
        return self.folder / host

    def launch(self, name: str, host: str, *words: object, variables: Mapping[str, str] = {}, is_server: bool = False) -> None:
        """Unlike start(), gives the process a pipe as stdin, the host's home, and none of the caller's settings."""
        def set_up_process() -> None:
            network.die_with_parent()
            if is_server:
                with contextlib.suppress(PermissionError):  # a container may lack CAP_SYS_NICE
                    os.setpriority(os.PRIO_PROCESS, 0, SERVER_NICENESS)
            self._limit_process(host)

        with (open(self._output_path(name), "wb") as out, open(self.folder / f"{name}.log", "wb") as log,
              network.inside(self.network.namespace(host))):
            self.processes[name] = subprocess.Popen([str(word) for word in words], stdin=subprocess.PIPE, stdout=out, stderr=log,
                                                    cwd=self.home(host), env={**self._variables_of(host), **variables}, preexec_fn=set_up_process)

    def send_line(self, name: str, line: str) -> None:
        """Also closes the process's stdin."""
        pipe = self.processes[name].stdin
        assert pipe
        with contextlib.suppress(BrokenPipeError), pipe:  # a process that has exited is counted later
            pipe.write(f"{line}\n".encode())

    def first_line(self, name: str, timeout_s: float = START_TIMEOUT_S) -> str:
        self.wait_until(name, lambda: "\n" in self._output_path(name).read_text(), timeout_s)
        return self._output_path(name).read_text().partition("\n")[0]

    def finish(self, name: str, timeout_s: float = START_TIMEOUT_S) -> str:
        """Returns the output of a process that must succeed."""
        if not eventually(lambda: self.processes[name].poll() is not None, timeout_s, 0.02) or self.processes[name].returncode != 0:
            raise Failed(f"{name} failed or did not end in {timeout_s:.0f} s: {self.log_of(name)[-800:]}")
        return self._output_path(name).read_text()

    def new_events(self, name: str) -> list[dict[str, Any]]:
        """The complete JSON lines that the process has printed since the last call."""
        with open(self._output_path(name), "rb") as out:
            out.seek(self._read_offsets[name])
            lines = [line for line in out if line.endswith(b"\n")]
        self._read_offsets[name] += sum(map(len, lines))
        return [json.loads(line) for line in lines]

    def _output_path(self, name: str) -> pathlib.Path:
        return self.folder / f"{name}.stdout.log"

    def _variables_of(self, host: str) -> dict[str, str]:
        return {"HOME": str(self.home(host)), "PATH": os.environ["PATH"]}

    def _limit_process(self, host: str) -> None:
        """A subclass may set resource limits here. This method runs in each new process, before its program starts."""


def agent_of(host: str) -> str:
    """The name of the host's agent among the processes."""
    return f"{host}-agent"
