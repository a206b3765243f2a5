#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Runs the benchmarks, all or those named, and prints their figures and targets.

    run.py [--rounds N] [--page] [NAME...]     a name is that of a file here; all of them by default

--page writes their sections into docs/performance.md. The page's other sections are written by hand.
"""

import argparse
import importlib
import os
import pathlib
import platform
import subprocess

from tests.kit.checkout import ROOT
from tools.lab.bench import measure

# In the order of the page.
BENCHMARKS = ("hashing", "folder", "announces", "paths", "mount", "trees")
MODULES = {"trees": "real_trees"}
PAGE = ROOT / "docs" / "performance.md"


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


def commit():
    def git(*arguments):
        return subprocess.run(["git", "-C", PAGE.parent, *arguments], capture_output=True, text=True).stdout.strip()

    changed = [line for line in git("status", "--porcelain").splitlines() if not line.endswith("docs/performance.md")]
    return (git("rev-parse", "--short", "HEAD") or "unknown") + (" with changes" if changed else "")


def run(name, rounds):
    module = importlib.import_module("tools.lab.bench." + MODULES.get(name, name))
    parser = measure.arguments(name)
    getattr(module, "extend", lambda _: None)(parser)
    for section in module.sections(parser.parse_args(["--rounds", str(rounds)] if rounds else [])):
        print(section.markdown(), flush=True)
        yield section


def with_sections(page, sections):
    """The page with these in the place of those of the same title; new ones at its end."""
    head, *parts = ("\n" + page).split("\n## ")
    titles = [part.splitlines()[0] for part in parts]
    for section in sections:
        text = section.markdown(with_targets=False).removeprefix("## ")
        if section.title in titles:
            parts[titles.index(section.title)] = text
        else:
            titles.append(section.title)
            parts.append(text)
    return "\n## ".join(part.rstrip("\n") + "\n" for part in (head, *parts)).lstrip("\n")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False)
    parser.add_argument("names", nargs="*", choices=[[], *BENCHMARKS], metavar="NAME")
    parser.add_argument("--rounds", type=int)
    parser.add_argument("--page", action="store_true", help="put the sections of those named into the page")
    options = parser.parse_args()
    revision = commit()
    for name in options.names or BENCHMARKS:
        for section in run(name, options.rounds):
            if options.page:
                section.note += f" Measured by `./dev bench {name}` at commit {revision}."
                PAGE.write_text(with_sections(PAGE.read_text(), [section]))
    print(f"Machine: {machine()}")


if __name__ == "__main__":
    main()
