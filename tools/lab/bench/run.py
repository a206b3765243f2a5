#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Runs the benchmarks, all or those named, and prints their figures and targets.

    run.py [--rounds N] [NAME...]     a name is that of a file here; all of them by default
"""

import argparse
import importlib
import os
import pathlib
import platform

from tools.lab.bench import measure

BENCHMARKS = ("hashing", "folder", "announces", "paths", "mount", "trees")
MODULES = {"trees": "real_trees"}


def machine():
    model, memory = "an unknown processor", 0
    for line in pathlib.Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            model = line.split(":", 1)[1].strip()
    for line in pathlib.Path("/proc/meminfo").read_text().splitlines():
        if line.startswith("MemTotal:"):
            memory = round(int(line.split()[1]) / (1 << 20))
    control = pathlib.Path("/proc/sys/net/ipv4/tcp_congestion_control").read_text().strip()
    return (f"{os.cpu_count()} cores of {model}, {memory} GiB, Linux {platform.release().split('-')[0]}, "
            f"congestion control {control}")


def run(name, rounds):
    module = importlib.import_module("tools.lab.bench." + MODULES.get(name, name))
    parser = measure.arguments(name)
    getattr(module, "extend", lambda _: None)(parser)
    for section in module.sections(parser.parse_args(["--rounds", str(rounds)] if rounds else [])):
        print(section.markdown(), flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False)
    parser.add_argument("names", nargs="*", choices=[[], *BENCHMARKS], metavar="NAME")
    parser.add_argument("--rounds", type=int)
    options = parser.parse_args()
    for name in options.names or BENCHMARKS:
        run(name, options.rounds)
    print(f"Machine: {machine()}")


if __name__ == "__main__":
    main()
