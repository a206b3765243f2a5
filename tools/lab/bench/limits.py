#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""How exactly limits of bandwidth are kept: one process that is limited, one or four others at its other side that are not.

What counts is what the limits count, every byte on the TCP connections: what the limited process wrote to (wchar of
/proc/PID/io), or read from (rchar), as the kernel has it. A seeder writes to nothing else, a fetch reads nothing else, but for
a few bytes. Each figure is of some seconds of steady flow, which begin a second after the first bytes. The last limits are an
agent's, changed by SIGHUP while it serves or fetches.
"""

import collections
import contextlib
import os
import pathlib
import signal
import statistics
import subprocess
import time

from tools.lab.bench import measure

# Bytes a second, and how many are at the other side after one alone: at the highest rates more would measure the machine.
RATES = ((50_000, 4), (1_000_000, 4), (20_000_000, 4), (200_000_000, None))
CHANGES = (20_000_000, 1_000_000, 200_000_000, 50_000, 0, 20_000_000)  # 0: none
MOST_OFF = 5  # per cent
DEADLINE = 60  # for the first bytes
# A seeder begins with few at a time: until it has opened a slot for each, each one's limit is not what holds it up.
FIRST, FIRST_OF_EACH = 30_000, 400_000
SETTLES = 1.0  # what the system's buffers take at once, and what a start costs
CHANGE_SETTLES = 0.5
# A frame that was sealed at the old rate goes out after the change, and is then paid for at the new one.
LARGEST_FRAME = 128 * 1024


def counted(pid, name):
    for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines():
        if line.startswith(name):
            return int(line.split()[1])
    raise SystemExit(f"the kernel does not count {name} of a process")


class Direction:
    """One way of flow at the process that is limited."""

    def __init__(self, flag, counter):
        self.flag, self.counter = flag, counter

    def bytes_of(self, pid):
        return counted(pid, self.counter)

    def rate_of(self, pid, seconds):
        begin, before = time.monotonic(), self.bytes_of(pid)
        time.sleep(seconds)
        return (self.bytes_of(pid) - before) / (time.monotonic() - begin)


UP, DOWN = Direction("up-limit", "wchar:"), Direction("down-limit", "rchar:")


def stop_at_once(process):
    process.send_signal(signal.SIGKILL)
    process.wait()


class Bench:
    def __init__(self, options, folder):
        self.options, self.folder = options, folder
        self.env = {**os.environ, "XDG_STATE_HOME": str(folder / "state"), "P2P_NO_AGENT": "true"}

    def source(self, rate):
        """A content that lasts for longer than is measured. It is random, since zeros are not sent."""
        size = 64 << 20
        while size < rate * (self.options.seconds + 4) and size < 8 << 30:
            size *= 2
        path = self.folder / f"random-{size >> 20}"
        return path if path.exists() else measure.random_file(path, size >> 20)

    def seeder(self, running, source, *flags):
        seeder = measure.Seeder(self.options.binary, source, self.folder / "state", *flags)
        running.callback(stop_at_once, seeder.process)
        return seeder

    def fetch(self, running, link, number, *flags):
        target = self.folder / f"target-{number}"
        running.callback(self.remove, target)
        process = subprocess.Popen([self.options.binary, "-q", "fetch", link, "-o", target, "--listen", "127.0.0.1:0", *flags],
                                   env=self.env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        running.callback(stop_at_once, process)
        return process

    @staticmethod
    def remove(target):
        for left in target.parent.glob(f"*{target.name}*"):
            measure.remove_tree(left) if left.is_dir() else left.unlink()

    def start(self, running, way, others, rate, *flags):
        """The process that is limited, once it runs."""
        source = self.source(rate * others)
        if way is UP:
            limited = self.seeder(running, source, *flags)
            for number in range(others):
                self.fetch(running, limited.link, number)
            return limited.pid
        link = []
        for _ in range(others):
            seeder = self.seeder(running, source, *(["--link", link[0]] if link else []))
            link = [seeder.link]
        return self.fetch(running, link[0], 0, *flags).pid

    @staticmethod
    def wait_for_flow(way, pid, others, first_bytes):
        before, deadline = way.bytes_of(pid), time.monotonic() + DEADLINE
        while way.bytes_of(pid) - before < first_bytes * others:
            if time.monotonic() > deadline:
                raise SystemExit(f"nothing flows with {way.flag}")
            time.sleep(0.01)
        time.sleep(SETTLES)

    def reached(self, way, flag, rate, others):
        total = rate * (others if flag.startswith("--peer") else 1)
        with contextlib.ExitStack() as running:
            pid = self.start(running, way, others, total // others, flag, f"{rate}B/s")
            self.wait_for_flow(way, pid, others, FIRST_OF_EACH if total > rate else FIRST)
            return way.rate_of(pid, self.options.seconds), total

    def changes(self, way):
        """Of an agent, with each limit that its file is given while it runs: (asked, reached)."""
        rate = max(CHANGES)
        with contextlib.ExitStack() as running:
            config, socket = self.folder / "agent.toml", self.folder / f"agent-{way.flag}.sock"

            def limit(asked):
                config.write_text(f'[agent]\n{way.flag} = "{asked}B/s"\n')

            limit(CHANGES[0])
            agent = subprocess.Popen([self.options.binary, "-q", "--config", config, "agent",
                                      "--store", self.folder / f"store-{way.flag}", "--socket", socket,
                                      "--listen", "127.0.0.1:0"], env=self.env, stderr=subprocess.DEVNULL)
            running.callback(stop_at_once, agent)
            while not socket.exists():
                time.sleep(0.01)
            source = self.source(2 * rate)  # for all of them
            with_agent = {**self.env, "P2P_AGENT": str(socket), "P2P_NO_AGENT": "false"}
            if way is UP:
                link = subprocess.run([self.options.binary, "-q", "seed", source], env=with_agent, check=True, text=True,
                                      stdout=subprocess.PIPE).stdout.split()[0]
                self.fetch(running, link, 0)
            else:
                link = self.seeder(running, source).link
                subprocess.run([self.options.binary, "-q", "fetch", link, "--store-only", "--detach"], env=with_agent,
                               check=True)
            self.wait_for_flow(way, agent.pid, 1, FIRST)
            yield CHANGES[0], way.rate_of(agent.pid, self.options.seconds)
            for asked in CHANGES[1:]:
                limit(asked)
                agent.send_signal(signal.SIGHUP)
                time.sleep(CHANGE_SETTLES + (LARGEST_FRAME / asked if asked else 0))
                yield asked, way.rate_of(agent.pid, 1 if asked == 0 else self.options.seconds)


def shown(rate):
    return f"{rate / 1e3:g} KB/s" if rate < 1e6 else f"{rate / 1e6:g} MB/s"


def sections(options):
    cases = collections.defaultdict(list)  # by row: (limit, measured rate)
    with measure.scratch_folder() as folder:
        bench = Bench(options, folder)
        for way in (UP, DOWN):
            for flag in (f"--{way.flag}", f"--peer-{way.flag}"):
                for rate, more in RATES:
                    for others in filter(None, (1, more)):
                        runs = [bench.reached(way, flag, rate, others) for _ in range(options.rounds)]
                        cases[f"`{flag}`"].append((runs[0][1], statistics.median(reached for reached, _ in runs)))
            cases[f"an agent's `--{way.flag}`, changed by SIGHUP"] = [case for case in bench.changes(way) if case[0] > 0]
    yield section(cases, options)


def section(cases, options):
    errors = {name: [100 * (reached / limit - 1) for limit, reached in each] for name, each in cases.items()}
    rows = [[name, len(each), f"{min(each):+.1f} % to {max(each):+.1f} %"] for name, each in errors.items()]
    worst = max(abs(error) for each in errors.values() for error in each)
    return measure.Section(
        "Rate limits", ["limit", "cases", "measured rate against the limit"], rows,
        [measure.Target(f"within {MOST_OFF} % of the limit", f"{worst:.1f} % off at most", worst <= MOST_OFF)],
        f"Limits from {shown(RATES[0][0])} to {shown(RATES[-1][0])}, with one peer and with four, over loopback. Each case counts all bytes on the "
        f"limited process's TCP connections for {options.seconds:g} s of steady flow. After SIGHUP, counting starts half a second later, plus the "
        "time of one frame.")


def extend(parser):
    parser.add_argument("--seconds", type=float, default=5)
    parser.set_defaults(rounds=1)


if __name__ == "__main__":
    measure.main(__doc__, sections, extend)
