#!/usr/bin/env python3
"""failure_summary.py BUILD-FOLDER: repeats why each test of the last CTest run failed, which is otherwise lost among those that passed."""

import pathlib
import re
import sys

MAX_LINES = 25


def without_library_frames(text):
    """Python's own frames would push the error's message, which comes last, out of the summary."""
    return re.sub(r'^  File "[^"]*/lib/python3[^\n]*\n(    [^\n]*\n)*', "", text, flags=re.M)


def summary(log):
    lines = []
    for name, output in re.findall(r"^\d+/\d+ Test: ([^\n]*)\n(.*?)^\"\1\" end time", log, re.M | re.S):
        if re.search(r"^Test Failed\.$", output, re.M):
            cause = re.search(r"^(FAIL:|ERROR:|FAILED seed) |^.*(FAILED:|Sanitizer|runtime error:)", output, re.M)
            shown = without_library_frames(output[cause.start():]).splitlines()[:MAX_LINES] if cause else output.splitlines()[-MAX_LINES:]
            lines += [f"== failed: {name}", *(line[:300] for line in shown)]
    return "".join(line + "\n" for line in lines)


if __name__ == "__main__":
    print(summary(pathlib.Path(sys.argv[1], "Testing/Temporary/LastTest.log").read_text(errors="replace")), end="")
