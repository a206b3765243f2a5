#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../env.sh" /usr/bin/python3 -B "$0" "$@"'
"""Searches for violations of p2p's guarantees with random commands and faults. See docs/chaos.md."""

import argparse
import collections
import concurrent.futures as futures
import contextlib
import itertools
import os
import pathlib
import random
import shlex
import signal
import sys
import tempfile
import time

from tests.chaos import steps  # noqa: F401 (registers the steps)
from tests.chaos import plan
from tests.chaos.machine import Machine
from tests.chaos.shrink import by_subject, shrink
from tests.chaos.verdict import KINDS

STEPS_PER_SEED = 150
JOBS_PER_CORE = 8  # a scenario mostly waits for timeouts
SKIPPED = 77


def positive(text):
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def step_list(text):
    lines = [line.strip() for line in text.replace("\n", ";").split(";") if line.strip()]
    try:
        names = [plan.parse(line)[0] for line in lines]
    except ValueError as error:
        raise argparse.ArgumentTypeError(error)
    if names[:1] != ["setup"] or "setup" in names[1:]:
        raise argparse.ArgumentTypeError("'setup' must come first, and only once")
    return lines


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", required=True, type=lambda path: pathlib.Path(path).resolve(), help="the p2p to test")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--seed", type=int, default=1, help="the first seed; further scenarios count up from it (default: 1)")
    mode.add_argument("--fresh", action="store_true", help="start at a random seed")
    mode.add_argument("--replay", type=step_list, metavar="STEPS", help="run the steps that a failure printed")
    mode.add_argument("--check-machine", action="store_true", help=f"exit with {SKIPPED} if this machine has to skip something")
    parser.add_argument("--steps", type=positive, default=4500, help=f"random steps in all, {STEPS_PER_SEED} for each seed (default: 4500)")
    parser.add_argument("--jobs", type=positive, default=JOBS_PER_CORE * len(os.sched_getaffinity(0)), help="scenarios to run at once")
    parser.add_argument("--keep-going", action="store_true", help="continue after violations, and count them by guarantee")
    parser.add_argument("--shrink", type=float, metavar="SECONDS",
                        help="time for shortening each failure (default: 180, or 0 with --keep-going and --replay)")
    parser.add_argument("--without", action="append", default=[], metavar="TEXT", help="draw no step that contains this text; may be repeated")
    parser.add_argument("--trace", action="store_true", help="print every step, command and result")
    parser.add_argument("--stats", action="store_true", help="print the count and the time of each kind of step")
    options = parser.parse_args()
    if not options.binary.is_file() or not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is not an executable file")
    if options.fresh:
        options.seed = random.randrange(10 ** 9)
    if options.shrink is None:
        options.shrink = 0 if options.keep_going or options.replay else 180
    return options


def run_all(machine, jobs, at_once):
    """Yields (job, report) as scenarios end. Closing the generator cancels the rest."""
    jobs, running = iter(jobs), {}
    with futures.ThreadPoolExecutor(at_once) as pool:
        try:
            while True:
                running.update({pool.submit(machine.run, **job): job for job in itertools.islice(jobs, at_once - len(running))})
                if not running:
                    return
                for done in futures.wait(running, return_when=futures.FIRST_COMPLETED).done:
                    yield running.pop(done), done.result()
        finally:
            while futures.wait(running, timeout=0.05).not_done:
                machine.cancel()


def search(machine, options):
    """Returns the reports of the scenarios that ended."""
    common = {"keep_going": options.keep_going, "trace": options.trace, "without": options.without}
    if options.replay:
        jobs = [{"setup": options.replay[0], "replay": options.replay[1:], **common}]
    else:
        jobs = [{"setup": plan.draw_setup(seed), "seed": seed, "count": min(STEPS_PER_SEED, options.steps - done), **common}
                for seed, done in enumerate(range(0, options.steps, STEPS_PER_SEED), options.seed)]
    reports = []
    with contextlib.closing(run_all(machine, jobs, options.jobs)) as results:
        for job, report in results:
            report["name"] = f"seed {job['seed']}" if "seed" in job else "replay"
            reports.append(report)
            outcome = "; ".join(violation["rule"] for violation in report["violations"]) or "ok"
            print(f"{report['name']}: {report['setup']}: {len(report['steps'])} steps in {sum(report['seconds']):.0f} s: {outcome}")
            if report["violations"] and not options.keep_going:
                break
    return reports


def print_failure(machine, options, report, violation):
    def first_failing(candidates):
        jobs = ({"setup": report["setup"], "replay": lines, "keep_going": options.keep_going} for lines in candidates)
        with contextlib.closing(run_all(machine, jobs, options.jobs)) as results:
            return next((found["steps"] for _, result in results for found in result["violations"] if found["rule"] == violation["rule"]), None)

    lines = violation["steps"]
    print(f"\nFAILED {report['name']}, step {len(lines)}: {violation['kind']}: {violation['rule']}")
    print(*lines[-1:], violation["detail"], violation["logs"], sep="\n")
    if options.shrink and lines:
        lines = shrink(first_failing(by_subject(lines)) or lines, first_failing, options.shrink)
    script = shlex.quote(";\n    ".join([report["setup"], *lines]))
    print(f"Replay {len(lines)} of {len(violation['steps'])} steps:")
    print(f"  tests/chaos/run.py --binary {shlex.quote(str(options.binary))}{' --keep-going' * options.keep_going} --replay {script}")


def print_stats(reports):
    times = {name: [] for name in sorted(plan.STEPS)}
    for report in reports:
        for line, seconds in zip(report["steps"], report["seconds"]):
            times[line.split()[0]].append(seconds)
    for name, each in times.items():
        print(f"{name:24} {len(each):6} times {sum(each):7.1f} s, longest {max(each, default=0):.1f} s")


def test(machine, options):
    started = time.monotonic()
    reports = search(machine, options)
    seconds = time.monotonic() - started
    found = collections.defaultdict(list)
    for report in reports:
        for violation in report["violations"]:
            found[violation["kind"], violation["rule"]].append((report, violation))
    for cases in found.values():
        print_failure(machine, options, *min(cases, key=lambda case: len(case[1]["steps"])))
    if options.stats:
        print_stats(reports)
    print(f"\n{sum(len(report['steps']) for report in reports)} steps in {len(reports)} scenarios and {seconds:.0f} s; "
          f"{sum(report['required'] for report in reports)} operations had to succeed. Violations:")
    for kind in KINDS:
        counts = {rule: len(cases) for (its_kind, rule), cases in found.items() if its_kind == kind}
        print(f"{sum(counts.values()):5} {kind}", *(f"{count:11} {rule}" for rule, count in counts.items()), sep="\n")
    return 1 if found else 0


def main():
    options = parse_options()
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    with tempfile.TemporaryDirectory(prefix="p2p-chaos-") as scratch:
        machine = Machine(options.binary, pathlib.Path(scratch))
        code = (SKIPPED if machine.skipped else 0) if options.check_machine else test(machine, options)
    for reason in machine.skipped:
        print(f"SKIPPED: {reason}")
    return code


if __name__ == "__main__":
    sys.exit(main())
