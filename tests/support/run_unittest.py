#!/usr/bin/env python3
"""Like `python3 -m unittest -v`, but reports skips as docs/testing.md describes, and fails if there is no test."""

import os
import sys
import unittest

from skip_summary import SKIPPED_EXIT_CODE, SKIPPED_PREFIX


def main():
    # Hundreds of entries import the same modules. Their bytecode is kept outside the sources.
    if build := os.environ.get("P2P_BUILD"):
        sys.pycache_prefix, sys.dont_write_bytecode = os.path.join(build, "pycache"), False
    result = unittest.main(module=None, exit=False, verbosity=2).result
    for _, reason in result.skipped:
        print(SKIPPED_PREFIX + " ".join(reason.split()))
    if not result.wasSuccessful():
        return 1
    if result.skipped:
        return SKIPPED_EXIT_CODE
    return 0 if result.testsRun else "no test was found"


if __name__ == "__main__":
    sys.exit(main())
