"""The busy lab: its loads, its statistics, and small runs with real agents."""

import contextlib
import io
import json
import pathlib
import shlex
import subprocess
import tempfile
import unittest

from tests.kit.checkout import ROOT, python_command
from tests.kit.harness import BINARY
from tests.kit.waiting import LONG_DEADLINE
from tools.lab.bench import run as bench
from tools.lab.cluster import busy_loads, comparison
from tools.lab.cluster.network import SKIPPED

TOOLS = ROOT / "tools/lab"


class Figures(unittest.TestCase):
    def test_random_loads_are_valid_and_repeatable(self):
        for seed in range(500):
            load = busy_loads.random_load(seed)
            load.validate()
            self.assertEqual(load, busy_loads.load_of(f"random-{seed}"))
            self.assertTrue(20 <= load.queue_ms <= 200)
            self.assertAlmostEqual(sum(load.sizes()), load.size, delta=load.count)

    def test_impossible_loads_are_refused(self):
        for fields in ({"hosts": busy_loads.MAX_HOSTS + 1}, {"workload": "exchange", "hosts": 1}, {"sites": 9}, {"mib": 1, "contents": 1025}):
            self.assertRaises(ValueError, busy_loads.Load(**fields).validate)

    def test_contenders_swap_places_and_ratios_are_taken_within_rounds(self):
        seconds = iter([1, 2, 3, 9, 4, 16])
        with contextlib.redirect_stdout(io.StringIO()) as out:
            comparison.Comparison({}, 3, True, None).run("row", "", dict.fromkeys(("this", "other"), lambda _: {"last_s": next(seconds)}))
        this, other = map(json.loads, out.getvalue().splitlines())
        self.assertEqual((this["last_s"], other["last_s"], this["by_other"]), (4, 3, {"last_s": 0.5}))

    def test_a_benchmark_rewrites_only_its_section_and_leaves_out_its_targets(self):
        page = "# Head\n\n## By hand\n\nText.\n\n## Memory\n\nOld.\n"
        section = bench.measure.Section("Memory", ["MiB"], [[17]], [bench.measure.Target("at most 64", "17", True)], "Method.")
        self.assertEqual(bench.with_sections(page, [section]), page.replace("Old.\n", "Method.\n\n| MiB |\n|---|\n| 17 |\n"))


class Runs(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def lab(self, *arguments, binary=BINARY):
        command = [*python_command(TOOLS / "cluster/busy.py"), *arguments, "--binary", binary, "--folder", self.folder, "--json",
                   "--rounds=1", "--hosts=2", "--contents=2", "--mib=0.5"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(process.terminate)
        out, err = process.communicate(timeout=LONG_DEADLINE)
        if process.returncode == SKIPPED:
            self.skipTest(err.strip())
        self.assertEqual([*self.folder.glob("p2plab-*"), *pathlib.Path("/run/netns").glob(f"p2plab-{process.pid}-*")], [])
        return process.returncode, list(map(json.loads, out.splitlines())), err

    def test_bytes_are_counted_and_logs_are_kept(self):
        for row, fewest_copies in (("many-20", 1), ("sites", 2)):  # sites cannot reach each other
            with self.subTest(row):
                code, lines, err = self.lab(row, "--keep-logs", self.folder)
                self.assertEqual(code, 0, err)
                self.assertGreaterEqual(lines[0]["seeder_copies"], fewest_copies)
                self.assertGreaterEqual(lines[0]["received_copies"], 1)
                self.assertTrue((self.folder / f"{row}-this-1/host-2.log").read_text())

    def test_a_fetch_that_delivers_nothing_gets_no_figures(self):
        broken = self.folder / "broken"
        broken.write_text(f'#!/bin/sh\n[ "$1" = fetch ] || exec {shlex.quote(str(BINARY))} "$@"\n')
        broken.chmod(0o755)
        code, lines, err = self.lab("one", "--beside", BINARY, binary=broken)
        self.assertEqual((code, [line["contender"] for line in lines]), (1, ["other"]), err)
        self.assertIn("is missing or differs", err)


if __name__ == "__main__":
    unittest.main()
