"""The crowd lab: its verdicts, and small runs with real hosts."""

import json
import pathlib
import subprocess
import tempfile
import unittest

from tests.kit.checkout import ROOT, python_command
from tests.kit.harness import BINARY
from tests.kit.waiting import LONG_DEADLINE
from tools.lab.cluster.crowd_rows import ROWS, rows_named
from tools.lab.cluster.network import SKIPPED


class Verdicts(unittest.TestCase):
    def assert_each_misses(self, row, met, **worse):
        self.assertEqual(ROWS[row].misses([met]), [])
        for key, value in worse.items():
            self.assertEqual(len(ROWS[row].misses([met, {**met, key: value}])), 1, key)

    def test_each_part_of_a_target_can_be_missed(self):
        self.assert_each_misses("slow-tracker", {"complete": 250, "gave_up": 0, "last_by_bound": 3, "accepts_per_host": 4},
                                complete=249, gave_up=1, last_by_bound=3.1, accepts_per_host=4.1, command_failed=1)
        self.assert_each_misses("unequal-slow", {"complete": 4, "gave_up": 0, "slow_by_bound": 1.5}, slow_by_bound=1.6)
        self.assert_each_misses("cp-logins", {"complete": 256, "gave_up": 0, "last_s": 9}, last_s=9.1)
        self.assert_each_misses("frozen-direct", {"exited_unreachable": 250, "shortest_wait_s": 30, "longest_wait_s": 150}, longest_wait_s=153)
        self.assert_each_misses("killed-direct", {"exited_unreachable": 250, "shortest_wait_s": 30, "longest_wait_s": 60},
                                exited_unreachable=249, shortest_wait_s=27, longest_wait_s=63)

    def test_closed_hosts_need_a_copy_each(self):
        self.assertAlmostEqual(ROWS["slow-tracker"].bound_s, 21, delta=0.1)
        self.assertAlmostEqual(ROWS["closed-200"].bound_s, 83.9, delta=0.1)
        self.assertAlmostEqual(ROWS["closed-holders"].bound_s, 83.9, delta=0.1)

    def test_a_first_word_selects_its_rows(self):
        self.assertEqual([rows_named(name) for name in ("killed", "large-1000", "kill")], [["killed-tracker", "killed-direct"], ["large-1000"], []])


class Runs(unittest.TestCase):
    def lab(self, *arguments):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        command = python_command(ROOT / "tools/lab/cluster/crowd.py", *arguments, "--binary", BINARY, "--folder", folder, "--json", "--hosts=2")
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(process.terminate)
        out, err = process.communicate(timeout=LONG_DEADLINE)
        if process.returncode == SKIPPED:
            self.skipTest(err.strip())
        self.assertEqual([*folder.iterdir(), *pathlib.Path("/run/netns").glob(f"p2plab-{process.pid}-*")], [])
        return process.returncode, list(map(json.loads, out.splitlines())), err

    def test_closed_hosts_get_their_copies_from_the_source(self):
        code, lines, err = self.lab("closed-24", "closed-nat", "--mib=0.25", "--check")
        self.assertEqual((code, [line["complete"] for line in lines]), (0, [2, 2]), err)
        for line in lines:
            self.assertGreaterEqual(line["source_copies"], 2)
            self.assertGreaterEqual(line["source_accepts"], 2)

    def test_a_miss_fails_only_with_check(self):
        """No transfer of 1 KiB comes near its bound of 4 ms."""
        for flags, expected in (([], 0), (["--check"], 1)):
            code, lines, err = self.lab("medium", "--mib=0.001", *flags)
            self.assertEqual((code, [line["met"] for line in lines]), (expected, [False]), err)


if __name__ == "__main__":
    unittest.main()
