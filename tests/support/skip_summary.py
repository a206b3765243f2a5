#!/usr/bin/env python3
"""skip_summary.py BUILD-FOLDER: prints the number of skips in the last CTest run, and their reasons."""

import collections
import pathlib
import re
import sys

SKIPPED_PREFIX = "SKIPPED: "
SKIPPED_EXIT_CODE = 77


def summary(log):
    tests_by_reason = collections.defaultdict(list)
    test = None
    for line in log.splitlines():
        if heading := re.fullmatch(r"\d+/\d+ Test: (.*)", line):
            test = heading[1]
        elif line.startswith(SKIPPED_PREFIX):
            tests_by_reason[line.removeprefix(SKIPPED_PREFIX)].append(test)
    lines = [f"Skips: {sum(map(len, tests_by_reason.values()))}"]
    for reason, tests in sorted(tests_by_reason.items()):
        lines.append(f"{len(tests):5}  {reason}")
        lines.extend(f"         {test}" for test in sorted(set(tests)))
    return "\n".join(lines)


if __name__ == "__main__":
    print(summary(pathlib.Path(sys.argv[1], "Testing/Temporary/LastTest.log").read_text(errors="replace")))
