"""registered.py finds each kind of test that no CTest entry runs, in a small checkout with a build folder."""

import json
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

CATCH = 'TEST_CASE("a") {}\n'
PYTHON = """import unittest
class Shared:
    def test_shared(self): pass
class Listed(Shared, unittest.TestCase):
    def test_own(self): pass
"""
FILES = {"tests/a/whole_test.py": PYTHON, "tests/a/split_test.py": PYTHON, "tests/a/alone_test.cc": CATCH, "tests/a/batched_test.cc": CATCH,
         "tests/__init__.py": "", "tests/a/helper.cc": "", "build/Unity/batch.cc": '#include "tests/a/batched_test.cc"\n'}


def python_entry(name, properties=""):
    return (f"add_test({name} {sys.executable} run_unittest.py tests.a.{name})\n"
            f"set_tests_properties({name} PROPERTIES WORKING_DIRECTORY @ROOT@/tests/a {properties})\n")


class Registered(unittest.TestCase):
    def problems(self, files, targets={}, entries=""):
        entries += python_entry("whole_test") + python_entry("split_test.Listed") + "add_test(a /bin/true)\nadd_test(b_NOT_BUILT-1 none)\n"
        targets = {"tests/a/alone_test.cc": "true", "build/Unity/batch.cc": "b"} | targets
        units = [{"file": f"@ROOT@/{path}", "command": f"c++ -o CMakeFiles/{target}.dir/a.o"} for path, target in targets.items()]
        with tempfile.TemporaryDirectory() as root:
            for path, text in (FILES | files | {"build/CTestTestfile.cmake": entries, "build/compile_commands.json": json.dumps(units)}).items():
                Path(root, path).parent.mkdir(parents=True, exist_ok=True)
                Path(root, path).write_text(text.replace("@ROOT@", root))
            done = subprocess.run([sys.executable, Path(__file__).with_name("registered.py"), root, f"{root}/build"],
                                  env={**os.environ, "PYTHONPATH": root}, capture_output=True, text=True)
            self.assertFalse(Path(root, "build/Testing").exists(), "it has touched the logs of the running CTest")
        problems = [line for line in done.stdout.splitlines() if line.startswith("tests/")]
        self.assertEqual((done.returncode, done.stderr), (1 if problems else 0, ""))
        return problems

    def test_registered_and_exempt_tests_pass(self):
        self.assertEqual(self.problems({"tests/e2e/installation/shipped_test.py": PYTHON}), [])

    def test_python_files_classes_and_methods(self):
        problems = self.problems({
            "tests/a/split_test.py": PYTHON + "class Heir(Shared, unittest.TestCase): pass\nclass Unused:\n    def test_a(self): pass\n",
            "tests/a/whole_test.py": PYTHON + "    def test_own(self):\n        def test_nested(self): pass\ndef test_free(): pass\n",
            "tests/a/disabled_test.py": "from tests.a import whole_test\nclass Heir(whole_test.Shared, whole_test.unittest.TestCase): pass\n",
            "tests/a/misnamed.py": "class A:\n    def test_a(self): pass\n",
            "tests/b/whole_test.py": PYTHON}, entries=python_entry("disabled_test", "DISABLED TRUE"))
        self.assertEqual(problems, [
            "tests/a/disabled_test.py: no CTest entry runs Heir.test_shared",
            "tests/a/misnamed.py: no CTest entry runs A.test_a",
            "tests/a/split_test.py: no CTest entry runs Heir.test_shared",
            "tests/a/split_test.py: no CTest entry runs Unused.test_a",
            "tests/a/whole_test.py: a later definition hides Listed.test_own",
            "tests/a/whole_test.py: no CTest entry runs test_own.test_nested",
            "tests/a/whole_test.py: no CTest entry runs whole_test.test_free",
            "tests/b/whole_test.py: no CTest entry runs Listed.test_own",
            "tests/b/whole_test.py: no CTest entry runs Listed.test_shared",
            "tests/b/whole_test.py: no CTest entry runs Shared.test_shared"])

    def test_cpp_files_without_a_target_or_an_entry(self):
        problems = self.problems({"tests/a/loose_test.cc": CATCH, "tests/a/idle_test.cc": CATCH}, {"tests/a/idle_test.cc": "idle"})
        self.assertEqual(problems, [f"tests/a/{name}_test.cc: no CTest entry runs this file" for name in ("idle", "loose")])


if __name__ == "__main__":
    unittest.main()
