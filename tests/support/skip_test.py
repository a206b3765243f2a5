"""CTest shows a skip as a skip, a skip hides no failure, and the summary has the reasons and the counts."""

import collections
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

HERE = pathlib.Path(__file__).resolve().parent
PYTHON_SAMPLES = """
import unittest
class passes(unittest.TestCase):
    def test_a(self): pass
class skips(passes):
    def test_b(self): self.skipTest("no server")
class skips_all(passes):
    @classmethod
    def setUpClass(cls): raise unittest.SkipTest("no server")
class skips_and_fails(passes):
    def test_b(self): self.skipTest("no disk")
    def test_c(self): self.fail()
class empty(unittest.TestCase): pass
"""


class Skips(unittest.TestCase):
    def check(self, command, outcomes, summary):
        """`command` runs a sample when its name is appended."""
        with tempfile.TemporaryDirectory() as folder:
            pathlib.Path(folder, "samples.py").write_text(PYTHON_SAMPLES)
            pathlib.Path(folder, "CTestTestfile.cmake").write_text("".join(
                f"add_test({name} {command}{name})\nset_tests_properties({name} PROPERTIES SKIP_RETURN_CODE 77)\n" for name in outcomes))
            output = subprocess.run(["ctest", "--output-junit", "Testing/Temporary/results.xml"], cwd=folder,
                                    env={**os.environ, "PYTHONPATH": folder}, capture_output=True, text=True).stdout
            self.assertEqual(dict(re.findall(r"Test +#\d+: (\w+) [.* ]+(\w+)", output)), outcomes)
            printed = subprocess.check_output([sys.executable, HERE / "skip_summary.py", folder], text=True)
            self.assertEqual(" ".join(printed.split()), summary)

            counts = collections.Counter(outcomes.values())
            printed = subprocess.check_output([sys.executable, HERE / "count_summary.py", folder], text=True)
            self.assertEqual(printed.splitlines()[-1],
                             f"Tests: {counts['Passed']} passed, {counts['Skipped']} skipped in whole or in part, {counts['Failed']} failed")

    def test_catch(self):
        self.check(f'"{os.environ["P2P_SKIP_SAMPLES"]}" ',
                   {"passes": "Passed", "skips": "Skipped", "skips_and_fails": "Failed", "fails_77_times": "Failed"},
                   "Skips: 2 1 no disk skips_and_fails 1 no server skips")

    def test_unittest(self):
        self.check(f'"{sys.executable}" "{HERE}/run_unittest.py" samples.',
                   {"passes": "Passed", "skips": "Skipped", "skips_all": "Skipped", "skips_and_fails": "Failed", "empty": "Failed"},
                   "Skips: 3 1 no disk skips_and_fails 2 no server skips skips_all")
