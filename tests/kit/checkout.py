"""The root of this checkout, and the command for child processes that import from it."""

import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]


def python_command(*arguments: object, interpreter: str = sys.executable) -> list[str]:
    """The command works in any folder and with a cleared environment, and writes no bytecode."""
    return [str(ROOT / "tests/env.sh"), interpreter, "-B", *map(str, arguments)]
