#!/usr/bin/env python3
"""count_summary.py BUILD-FOLDER: prints the slow tests of the last CTest run, and its counts. CTest's own count takes a skip for a pass."""

import collections
import pathlib
import sys
from xml.etree import ElementTree

SLOW_SECONDS = 120
MAX_SLOW_TESTS = 10


def outcome(test):
    # CTest also reports a missing program as skipped, but then fails.
    skipped = test.find("skipped")
    if skipped is not None and skipped.get("message").startswith("SKIP_"):
        return "skipped"
    return "passed" if test.get("status") == "run" else "failed"


def summary(tests):
    slowest = sorted(((float(test.get("time")), test.get("name")) for test in tests), reverse=True)[:MAX_SLOW_TESTS]
    lines = [f"{seconds:5.0f} s  {name}" for seconds, name in slowest if seconds > SLOW_SECONDS]
    if lines:
        lines.insert(0, "Slowest tests:")

    counts = collections.Counter(map(outcome, tests))
    lines.append(f"Tests: {counts['passed']} passed, {counts['skipped']} skipped in whole or in part, {counts['failed']} failed")
    return "\n".join(lines)


if __name__ == "__main__":
    print(summary(ElementTree.parse(pathlib.Path(sys.argv[1], "Testing/Temporary/results.xml")).findall("testcase")))
