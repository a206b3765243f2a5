"""Tests the parts that a passing run never exercises: replaying and shrinking."""

import itertools
import math
import random
import unittest

from tests.chaos import steps  # noqa: F401 (registers the steps)
from tests.chaos import plan
from tests.chaos.shrink import by_subject, shrink


def drawn(seed):
    return [plan.draw_setup(seed), *itertools.islice(plan.draw_steps(seed), 500)]


class Plans(unittest.TestCase):
    def test_the_seed_decides_the_plan(self):
        self.assertEqual(drawn(1), drawn(1))
        self.assertNotEqual(drawn(1), drawn(2))

    def test_every_step_is_drawn_and_can_be_replayed(self):
        lines = [line for seed in range(60) for line in drawn(seed)]
        self.assertEqual({line.split()[0] for line in lines}, {"setup", *plan.STEPS})
        for line in lines:
            self.assertEqual(plan.format_line(*plan.parse(line)), line)

    def test_misspelt_steps_are_refused(self):
        for line in ("fetsh", "fetch host=z", "fetch hots=a", "fetch host"):
            self.assertRaises(ValueError, plan.parse, line)


class Shrinking(unittest.TestCase):
    def test_only_the_needed_steps_remain(self):
        for seed in range(50):
            needed = {*random.Random(seed).sample(range(99), seed % 6), 99}
            found = shrink(list(range(100)), lambda candidates: next(filter(needed.issubset, candidates), None), math.inf)
            self.assertEqual(found, sorted(needed))

    def test_a_failure_that_does_not_repeat_keeps_its_steps(self):
        self.assertEqual(shrink([1, 2, 3], lambda _: None, math.inf), [1, 2, 3])

    def test_first_guesses_drop_other_hosts_and_items(self):
        lines = ["seed item=disk", "gc host=b", "seed item=big", "rotate_key", "fetch host=a item=big"]
        self.assertEqual(by_subject(lines), [lines[2:], lines[1:]])
