#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""What an agent still does while the disk under one of its seeded paths does not answer, as a dead network mount: how long
each takes while all disks are well, and while one hangs. Needs root and /dev/fuse; runs in a mount namespace of its own."""

import argparse
import contextlib
import os
import pathlib
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

from tests.kit.checkout import python_command
from tests.kit.waiting import eventually
from tools.lab.bench import measure, stuck_disk

MIB = 32  # of each content
GIVEN_UP = 25.0  # seconds
STOPS = "the agent stops"


class Agent:
    def __init__(self, binary: str, folder: pathlib.Path) -> None:
        self.binary, self.folder = binary, folder
        self.env = {key: value for key, value in os.environ.items() if not key.startswith("P2P_")}
        self.env |= {"XDG_STATE_HOME": str(folder / "state"), "P2P_AGENT": str(folder / "agent.sock")}
        self.port = measure.free_port()  # links name it, also after a restart
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self.process = subprocess.Popen([self.binary, "-q", "agent", "--store", self.folder / "store", "--socket",
                                         self.folder / "agent.sock", "--listen", f"127.0.0.1:{self.port}"],
                                        env=self.env, stderr=subprocess.DEVNULL)
        eventually(lambda: self.run("list") is not None, GIVEN_UP)

    def stop(self) -> None:
        assert self.process
        self.process.send_signal(signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(GIVEN_UP)
            return
        self.process.kill()
        self.process.wait()

    def run(self, *arguments: object) -> str | None:
        """What a command prints; None where it fails or takes too long."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            ended = subprocess.run([self.binary, *map(str, arguments)], env=self.env, capture_output=True, text=True,
                                   timeout=GIVEN_UP, check=False)
            return ended.stdout if ended.returncode == 0 else None
        return None

    def ask_of(self, link: str) -> subprocess.Popen[bytes]:
        """A fetch of another host, which nobody waits for."""
        target = self.folder / f"unfinished-{time.monotonic_ns()}"
        return subprocess.Popen([self.binary, "-q", "fetch", link, "--no-agent", "-o", target], env=self.env,
                                stderr=subprocess.DEVNULL)


def seconds(work: Callable[[], object]) -> float | None:
    begun = time.monotonic()
    return time.monotonic() - begun if work() is not None else None


def shown(value: float | None) -> str:
    return f"{value:.2f}" if value is not None else f"not within {GIVEN_UP:.0f} s"


def look(agent: Agent, link: str, folder: pathlib.Path) -> dict[str, float | None]:
    """Each thing that has nothing to do with the disk that may hang."""
    fresh = measure.random_file(folder / f"fresh-{time.monotonic_ns()}", MIB)
    target = folder / "fetched"

    def fetch(*arguments: str) -> object:
        measure.remove_tree(target, ignore_errors=True)
        target.unlink(missing_ok=True)
        return agent.run("-q", "fetch", link, "-o", target, *arguments)

    return {"`p2p list`": seconds(lambda: agent.run("list")),
            "another host fetches a content on a good disk": seconds(lambda: fetch("--no-agent")),
            "a fetch out of the store": seconds(fetch),
            "`p2p seed` of a file on a good disk": seconds(lambda: agent.run("seed", fresh))}


def restart(agent: Agent) -> dict[str, float | None]:
    def stop() -> bool:
        agent.stop()
        return True

    def start() -> object:
        agent.start()
        return agent.run("list")

    stopped = seconds(stop)
    return {STOPS: stopped, "it starts, until it answers": seconds(start)}


def sections(options: argparse.Namespace) -> Iterator[measure.Section]:
    if "P2P_OWN_MOUNTS" not in os.environ:  # once more, where nobody else meets the mount
        os.environ["P2P_OWN_MOUNTS"] = "1"
        os.execvp("unshare", ["unshare", "--mount", *python_command(*sys.argv)])
    with measure.scratch_folder() as folder:
        (folder / "disk").mkdir()
        (folder / "mount").mkdir()
        for number in range(6):
            measure.random_file(folder / "disk" / f"far-{number}", MIB)
        disk = stuck_disk.StuckDisk(folder / "disk", folder / "mount")
        agent = Agent(options.binary, folder)
        agent.start()
        far = [agent.run("seed", folder / "mount" / f"far-{number}") for number in range(5)]
        seeder = measure.Seeder(options.binary, measure.random_file(folder / "near", MIB), folder / "seeder", "--no-agent")
        agent.run("fetch", seeder.link, "--store-only")
        near = (agent.run("link", seeder.link) or "").strip()
        seeder.stop()
        well = look(agent, near, folder) | restart(agent)

        disk.hang()
        stuck = [agent.ask_of((link or "").strip()) for link in far]  # more than there are threads for all
        stuck.append(subprocess.Popen([options.binary, "seed", folder / "mount" / "far-5"], env=agent.env,
                                      stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        time.sleep(1)
        hanging = look(agent, near, folder) | restart(agent)
        again = look(agent, near, folder)
        for process in stuck:
            process.kill()
            process.wait()
        disk.heal()
        agent.stop()
        disk.close()
    rows = [[name, shown(well[name]), shown(hanging[name]), shown(again[name]) if name in again else ""] for name in well]
    # It serves on for 10 s while somebody fetches, and the services have 30 s to stop.
    good = all(value is not None and (name == STOPS or value < 3 * (well[name] or 0) + 1)
               for name, value in (hanging | again).items())
    yield measure.Section("An agent beside a dead mount",
                          ["seconds", "all disks are well", "one hangs", "one hangs, after a restart"], rows,
                          [measure.Target("nothing else waits for the disk that hangs", "see above", good)],
                          f"Five files of {MIB} MiB are seeded from a mount that then answers nothing, and five hosts ask "
                          "for them; the other contents lie elsewhere.")


if __name__ == "__main__":
    measure.main(__doc__, sections)
