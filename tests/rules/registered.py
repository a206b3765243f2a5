#!/usr/bin/env python3
"""Checks that a CTest entry runs every test: each Python test class and method, and each C++ file with test cases.

    registered.py ROOT BUILD  checks a checkout against its build folder; exits 1 if a test is in no entry

ROOT must be in PYTHONPATH, as tests/env.sh sets it.
"""

import ast
import collections
import json
import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

RUNNER = "run_unittest.py"
CATCH_TEST = re.compile(r"^(\w*TEST_CASE\w*|SCENARIO)\(", re.M)
RUN_ELSEWHERE = {
    "tests/e2e/installation/shipped_test.py",  # `./dev package --check` runs it, on the packages that it has built
    "tests/e2e/images/mirror_figures.py",  # a benchmark, which needs an idle machine
}
UNITY_INCLUDE = re.compile(r'^#include "(.+\.cc)"', re.M)


def ctest_entries(build):
    # CTest replaces the log in the folder that it is run in, even if it only lists.
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "CTestTestfile.cmake").write_text(f"subdirs([=[{build}]=])\n")
        listed = subprocess.run(["ctest", "--show-only=json-v1"], cwd=folder, check=True, stdout=subprocess.PIPE)
    entries = json.loads(listed.stdout)["tests"]
    for entry in entries:
        entry["properties"] = {each["name"]: each["value"] for each in entry.get("properties", ())}
    return [entry for entry in entries if not entry["properties"].get("DISABLED")]


def unregistered_cpp(root, build, entries):
    # An entry runs a program by its command or through a variable. Catch2 adds a placeholder for a program that is not built yet.
    words = {word for entry in entries for word in (*entry.get("command", ()), *entry["properties"].get("ENVIRONMENT", ()))}
    programs = {os.path.basename(word) for word in words} | {entry["name"].partition("_NOT_BUILT")[0] for entry in entries}
    compiled = set()
    for unit in json.loads((build / "compile_commands.json").read_text()):
        if re.search(r"CMakeFiles/([^/]+)\.dir/", unit["command"])[1] in programs:
            source = Path(unit["file"]).resolve()
            compiled |= {source, *(root / path for path in UNITY_INCLUDE.findall(source.read_text()))}
    return [f"{path.relative_to(root)}: no CTest entry runs this file" for path in sorted(root.glob("tests/**/*.cc"))
            if path not in compiled and CATCH_TEST.search(path.read_text())]


def cases_in(suite):
    return [case for each in suite for case in cases_in(each)] if isinstance(suite, unittest.TestSuite) else [suite]


def place_of(test_class):
    return Path(sys.modules[test_class.__module__].__file__).resolve(), test_class.__name__


def collect_tests(root, names):
    """Returns the tests that these names select, their definitions, and all tests of the checkout. Each is (file, class, method).

    A method is defined in one class, and is a test of each class that inherits it.
    """
    loader = unittest.TestLoader()
    selected = cases_in(loader.loadTestsFromNames(names))
    modules = [".".join(path.relative_to(root).with_suffix("").parts) for path in root.glob("tests/**/*_test.py")]
    present = cases_in(loader.loadTestsFromNames(modules))
    if loader.errors:
        raise ImportError("\n".join(loader.errors))

    def tests(cases):
        return {(*place_of(type(case)), case._testMethodName) for case in cases}

    defined = {(*place_of(next(each for each in type(case).__mro__ if case._testMethodName in vars(each))), case._testMethodName)
               for case in selected}
    return tests(selected), defined, tests(present)


def written_tests(path):
    """Yields (file, class, method) of each function that is named like a test, even if unittest cannot find it."""
    text = path.read_text()
    for scope in ast.walk(ast.parse(text)) if "def test" in text else ():
        if isinstance(scope, (ast.Module, ast.ClassDef, ast.FunctionDef)):
            yield from ((path, getattr(scope, "name", path.stem), each.name) for each in scope.body
                        if isinstance(each, ast.FunctionDef) and each.name.startswith("test_"))


def unregistered_python(root, entries):
    commands = [[os.path.basename(word) for word in entry.get("command", ())] for entry in entries]
    names = [name for command in commands if RUNNER in command for name in command[command.index(RUNNER) + 1:]]
    selected, defined, present = collect_tests(root, names)
    written = collections.Counter(test for path in root.glob("tests/**/*.py") for test in written_tests(path))
    problems = dict.fromkeys((present - selected) | (written.keys() - defined), "no CTest entry runs")
    problems |= {test: "a later definition hides" for test, count in written.items() if count > 1}
    return [f"{path.relative_to(root)}: {problem} {name}.{method}" for (path, name, method), problem in sorted(problems.items())
            if path.relative_to(root).as_posix() not in RUN_ELSEWHERE]


def main(arguments):
    if len(arguments) != 2:
        print(__doc__, file=sys.stderr)
        return 2
    sys.dont_write_bytecode = True
    root, build = (Path(each).resolve() for each in arguments)
    os.environ.setdefault("P2P_BINARY", str(build / "bin/p2p"))  # test modules read it when they are imported
    entries = ctest_entries(build)
    problems = unregistered_cpp(root, build, entries) + unregistered_python(root, entries)
    print("\n".join(problems) or "every test is in a CTest entry")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
