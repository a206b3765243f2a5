#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../env.sh" /usr/bin/python3 -B "$0" "$@"'
"""Runs random scripts twice, on the last release and with an upgrade in between, and compares the results. See docs/testing.md."""

import argparse
import collections
import concurrent.futures as futures
import hashlib
import json
import os
import pathlib
import queue
import random
import resource
import shlex
import signal
import subprocess
import sys
import time

from tests.chaos.machine import NAMESPACES, why_not
from tests.chaos.shrink import shrink
from tests.kit.checkout import python_command
from tests.kit.released_binaries import NoBinary, released_binary
from tests.kit.releases import LAST_RELEASE
from tests.upgrade import scripts
from tests.upgrade.breaks import missing_steps
from tests.upgrade.corrections import CORRECTIONS
from tests.upgrade.verdicts import check_limit, compare

HERE = pathlib.Path(__file__).resolve().parent
JOBS_PER_CORE = 8  # scripts with names and replicas mostly wait
SKIPPED = 77
MAX_DETAILS = 12
SETUPS = {f"setup {name}" for name in scripts.THEMES}
# A change to one of these outdates the results in --cache.
RECORDER = ("player.py", "sources.py", "edits.py", "clouds.py", "../kit/object_stores.py", "../kit/cloud_stores.py")


class CannotRun(Exception):
    pass


def positive(text):
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def script_of(text):
    lines = [line.strip() for line in text.replace("\n", ";").split(";") if line.strip()]
    if not lines or lines[0] not in SETUPS:
        raise argparse.ArgumentTypeError("a script starts with 'setup THEME'")
    return lines


def seed_of(text):
    """Returns the script's name and its lines."""
    seed, *setup = text.split(":")
    if setup and " ".join(["setup", *setup]) not in SETUPS:
        raise argparse.ArgumentTypeError(f"write SEED, or SEED:THEME with one of {', '.join(scripts.THEMES)}")
    return f"seed {text}", scripts.draw(int(seed), *setup)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", required=True, help="the p2p to upgrade to; 'same' restarts the released binary, which tests this test")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--seed", type=int, help="the first seed; further scripts count up from it (default: a random one)")
    mode.add_argument("--seeds", type=seed_of, nargs="+", metavar="SEED[:THEME]", help="run exactly these")
    mode.add_argument("--replay", type=script_of, metavar="SCRIPT", help="run a script that a failure printed")
    parser.add_argument("--scripts", type=positive, default=100, help="how many to run (default: 100)")
    parser.add_argument("--themes", nargs="+", choices=scripts.THEMES, default=scripts.THEMES, help="skip the seeds of other themes")
    parser.add_argument("--jobs", type=positive, default=JOBS_PER_CORE * len(os.sched_getaffinity(0)), help="runs at once")
    parser.add_argument("--cache", type=pathlib.Path, metavar="FOLDER", help="keep the results of the released runs here, and reuse them")
    parser.add_argument("--shrink", type=float, default=0, metavar="SECONDS", help="time for shortening a script of each kind of failure")
    parser.add_argument("--trace", action="store_true", help="print each step with its messages and changes, for both runs")
    options = parser.parse_args()
    if options.binary != "same":
        options.binary = os.path.abspath(options.binary)
        if not os.path.isfile(options.binary) or not os.access(options.binary, os.X_OK):
            parser.error(f"{options.binary} is not an executable file")
    return options


def chosen_scripts(options):
    if options.replay:
        return {"replay": options.replay}
    if options.seeds:
        return dict(options.seeds)
    chosen, seed = {}, random.randrange(10 ** 9) if options.seed is None else options.seed
    while len(chosen) < options.scripts:
        script = scripts.draw(seed)
        if script[0].split()[1] in options.themes:
            chosen[f"seed {seed}"] = script
        seed += 1
    return chosen


class Players:
    """Processes of player.py, each in its own namespaces. A player takes one run after another, since starting it costs as much as ten steps."""

    def __init__(self, options):
        self._options, self._idle, self._all = options, queue.SimpleQueue(), []
        self._prefix = ["unshare", *(["--map-root-user"] if os.geteuid() else []), *NAMESPACES]
        if obstacle := why_not(*self._prefix, "mount", "-t", "tmpfs", "none", "/run"):
            raise CannotRun(f"no namespaces; run it as root: {obstacle}")
        self._faketime = next(map(str, pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")), None)
        if not self._faketime:
            raise CannotRun("there is no libfaketime")
        self._released = str(released_binary(LAST_RELEASE))
        self._recorder = LAST_RELEASE.encode() + b"".join((HERE / name).read_bytes() for name in RECORDER)

    def _play(self, script, tested):
        released = self._released
        try:
            player = self._idle.get_nowait()
        except queue.Empty:
            player = subprocess.Popen([*self._prefix, *python_command(HERE / "player.py")], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                      text=True)
            self._all.append(player)
        job = {"script": script, "released": released, "tested": released if tested == "same" else tested, "faketime": self._faketime}
        print(json.dumps(job), file=player.stdin, flush=True)
        result = player.stdout.readline()
        if not result:
            raise RuntimeError(f"player.py has ended in {'; '.join(script)}")
        self._idle.put(player)
        return json.loads(result)

    def upgraded(self, script):
        return self._play(script, self._options.binary)

    def released(self, script):
        if not self._options.cache:
            return self._play(script, "same")
        path = self._options.cache / f"{hashlib.sha256(self._recorder + repr(script).encode()).hexdigest()}.json"
        if path.exists():
            return json.loads(path.read_text())
        steps = self._play(script, "same")
        if "stuck" not in steps[-1]["facts"]:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.with_suffix(".new").write_text(json.dumps(steps))
            path.with_suffix(".new").rename(path)
        return steps

    def close(self, is_done):
        for player in self._all:
            player.stdin.close() if is_done else player.kill()
        for player in self._all:
            player.wait()


def both_runs(pool, players, all_scripts):
    """Yields the two runs of each script, in order."""
    pending = collections.deque((pool.submit(players.released, script), pool.submit(players.upgraded, script)) for script in all_scripts)
    while pending:
        yield [run.result() for run in pending.popleft()]


def print_trace(script, *runs):
    for step, line in enumerate(script):
        print(f"{step:3} {line}")
        for label, steps in zip(("released", "upgraded"), runs):
            if step < len(steps):
                before, facts = steps[step - 1]["facts"] if step else {}, steps[step]["facts"]
                changes = [f"{fact}: {facts.get(fact, 'gone')}" for fact in before | facts
                           if (fact == "exit" and facts.get(fact)) or (fact.startswith(("host", "build")) and before.get(fact) != facts.get(fact))]
                changes += [f"{fact}: {change}" for fact, change in facts.items() if fact.startswith("plan ")]
                print(*(f"      {label}: {text}\n" for text in changes + steps[step]["log"]), sep="", end="")


def print_failure(options, name, script, failure, runs):
    print(f"\nFAILED {name}, {script[0]}, step {failure.step}: {script[failure.step]}\n  {failure.kind}")
    for detail in failure.details[:MAX_DETAILS]:
        print(f"    {detail}")
    for label, steps in zip(("released", "upgraded"), runs):
        for line in steps[failure.step]["log"]:
            print(f"  {label}: {line}")
    again = f"--{name.replace('seed', 'seeds')}" if name != "replay" else f"--replay {shlex.quote('; '.join(script))}"
    print(f"  tests/upgrade/run.py --binary {shlex.quote(options.binary)} --trace {again}\n")


def print_shortened(pool, players, options, script, failure):
    def first_failing(candidates):
        for candidate in ([script[0], *lines] for lines in candidates):
            found, _ = compare(candidate, *next(both_runs(pool, players, [candidate])), CORRECTIONS)
            if found and found.kind == failure.kind:
                return candidate[1:found.step + 1]
        return None

    lines = shrink(script[1:failure.step + 1], first_failing, options.shrink)
    text = shlex.quote(";\n    ".join([script[0], *lines]))
    print(f"{failure.kind}, in {len(lines)} steps:\n  tests/upgrade/run.py --binary {shlex.quote(options.binary)} --trace --replay {text}")


def test(pool, players, options, chosen):
    failures, corrected = collections.defaultdict(list), collections.Counter()
    for (name, script), runs in zip(chosen.items(), both_runs(pool, players, chosen.values())):
        if options.trace:
            print_trace(script, *runs)
        failure, corrections = compare(script, *runs, CORRECTIONS)
        failure = failure or (not options.replay and check_limit(script, runs[0]))
        corrections = [each.name + " (compared only up to it)" * each.final for each in corrections]
        corrected.update(corrections)
        if failure:
            print_failure(options, name, script, failure, runs)
            failures[script[0], failure.kind].append((name, script, failure))
        else:
            print(f"{name}: {script[0]}: {len(script) - 1} steps agree", *sorted(corrections), sep="; ")
    for cases in failures.values() if options.shrink else ():
        print_shortened(pool, players, options, *min(cases, key=lambda case: case[2].step)[1:])
    print(f"\n{len(chosen) - sum(map(len, failures.values()))} of {len(chosen)} scripts agree")
    for correction, count in sorted(corrected.items()):
        print(f"{count:5} with the corrected result {correction}")
    for (setup, kind), cases in sorted(failures.items()):
        print(f"{len(cases):5} FAILED {setup}: {kind}: {', '.join(name for name, _, _ in cases[:5])}")
    return 1 if failures else 0


def main():
    options = parse_options()
    if problems := missing_steps(CORRECTIONS):
        sys.exit("\n".join(problems))

    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    chosen, started, code = chosen_scripts(options), time.monotonic(), None
    try:
        players = Players(options)
    except (CannotRun, NoBinary) as reason:
        print(f"SKIPPED: {reason}")
        return SKIPPED
    # A user namespace has only one group.
    playable = {name: [line for line in script if os.geteuid() == 0 or not line.startswith("chgrp")] for name, script in chosen.items()}
    pool = futures.ThreadPoolExecutor(options.jobs)
    try:
        code = test(pool, players, options, playable)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
        players.close(is_done=code is not None)
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    print(f"{time.monotonic() - started:.0f} s, {usage.ru_utime + usage.ru_stime:.0f} s of CPU")
    if playable != chosen:
        print("SKIPPED: the steps that change a group need root")
        return code or SKIPPED
    return code


if __name__ == "__main__":
    sys.exit(main())
