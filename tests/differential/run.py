#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../env.sh" python3 -B "$0" "$@"'
"""Runs real clients directly and through p2p, against upstreams with random quirks, and compares the outcomes (root).

Exit code 0: no difference; 1: a difference; 77: no difference, but something was skipped.
"""

import argparse
import collections
import json
import os
import pathlib
import random
import shlex
import shutil
import subprocess
import sys
import textwrap
import time

from tests.differential.clients import CLIENTS, HERE
from tests.differential.plan import draw, each_alone, parse
from tests.kit.checkout import ROOT, python_command

NAMESPACES = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
SKIPPED = 77


def seeds(text):
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=pathlib.Path, default=ROOT / "build/release/bin/p2p")
    parser.add_argument("--seeds", type=seeds, nargs="+", metavar="N[-M]", help="100 new ones by default")
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=list(CLIENTS), metavar="NAME", help=", ".join(CLIENTS))
    parser.add_argument("--quirks", nargs="*", metavar="NAME[=VARIANT]", help="run each client once with exactly these, in place of seeds")
    parser.add_argument("--sweep", action="store_true", help="add each quirk in turn to those of --quirks, in place of seeds")
    parser.add_argument("--without", nargs="+", default=[], metavar="NAME", help="drop these quirks, to look past a known difference")
    parser.add_argument("--shrink", action="store_true", help="after a difference, drop each quirk that it does not need")
    parser.add_argument("--max-delay", type=float, metavar="SECONDS", help="also fail if p2p adds more to a pull; needs an idle machine")
    parser.add_argument("--verbose", action="store_true", help="print the outcomes, the upstream's requests and the agents' logs")
    return parser, parser.parse_args()


def obstacle():
    if os.geteuid():
        return "the differential test needs root"
    if absent := [program for program in ("unshare", "ip", "openssl") if not shutil.which(program)]:
        return f"the differential test needs {', '.join(absent)}"
    probe = subprocess.run([*NAMESPACES, "true"], capture_output=True, text=True)
    return probe.returncode and f"the differential test needs namespaces: {probe.stderr.strip()}"


def run_case(plan, options):
    env = {name: os.environ[name] for name in ("PATH", "P2P_DEADLINE", "ASAN_OPTIONS", "UBSAN_OPTIONS", "TSAN_OPTIONS") if name in os.environ}
    done = subprocess.run([*NAMESPACES, *python_command(HERE / "case.py"), options.binary.resolve(), plan.client, *plan.text().split()],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, env={**env, "LANG": "C.UTF-8"})
    if done.returncode or "Traceback" in done.stderr:
        return {"problems": [f"the test itself failed: {done.stderr[-2000:]}"], "verdicts": [], "details": []}
    report = json.loads(done.stdout)
    if options.max_delay is not None and report["delay"] > options.max_delay:
        report["problems"].append(f"p2p added {report['delay']:.1f} s")
    return report


def shrink(plan, report, options):
    for name in list(plan.quirks):
        smaller = run_case(plan.without(name), options)
        if smaller["problems"]:
            plan, report = plan.without(name), smaller
    return plan, report


def plans(options):
    clients = [CLIENTS[name] for name in options.clients]
    if options.sweep:
        return [("sweep", parse(client, [*(options.quirks or []), plan.text()])) for client in clients for plan in each_alone(client)]
    if options.quirks is not None:
        return [("given", parse(client, options.quirks)) for client in clients]
    start = random.randrange(10**9)
    return [(f"seed {seed}", draw(seed, clients)) for span in options.seeds or [range(start, start + 100)] for seed in span]


def main():
    parser, options = arguments()
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    try:
        cases = [(label, plan.without(*options.without)) for label, plan in plans(options)]
    except ValueError as error:
        parser.error(str(error))
    if reason := obstacle():
        print(f"SKIPPED: {reason}")
        return SKIPPED
    verdicts, skips, failed = collections.Counter(), collections.Counter(), 0
    for label, plan in cases:
        if absent := CLIENTS[plan.client].absent() + (["nginx"] if plan["http2"] and not shutil.which("nginx") else []):
            skips[absent[0]] += 1
            continue
        started = time.monotonic()
        report = run_case(plan, options)
        verdicts.update(report["verdicts"])
        result = "FAILED" if report["problems"] else "passed"
        print(f"{result} {label} in {time.monotonic() - started:.1f} s: {plan.client} {plan.text()}", flush=True)
        if report["problems"]:
            failed += 1
            if options.shrink:
                plan, report = shrink(plan, report, options)
            repeat = ["--binary", str(options.binary), "--verbose", "--clients", plan.client, "--quirks", *plan.text().split()]
            print(textwrap.indent("\n".join([*report["problems"], f"repeat: ./dev differential {shlex.join(repeat)}"]), "    "), flush=True)
        if options.verbose:
            print(textwrap.indent("\n".join(report["details"]), "    "), flush=True)
    print("pulls:", ", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common()))
    for program, count in skips.items():
        print(f"SKIPPED: {count} differential cases need {program}")
    print(f"{len(cases) - failed - skips.total()} passed, {failed} failed, {skips.total()} skipped")
    return 1 if failed else SKIPPED if skips else 0


if __name__ == "__main__":
    sys.exit(main())
