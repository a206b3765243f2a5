"""The parts of the upgrade test that need no binary."""

import unittest

from tests.upgrade import scripts
from tests.upgrade.breaks import CHANGELOG, MIN_STEP_WORDS, Correction, current_version, missing_steps, section_of
from tests.upgrade.commands import Copy, CopyOfTwo, Sync, matches
from tests.upgrade.corrections import CORRECTIONS
from tests.upgrade.verdicts import check_limit, compare

STEP = "To empty the target, pass `--max-delete`"


def anything(_):
    return True


def records(*all_facts):
    return [{"facts": facts, "log": []} for facts in ({}, *all_facts)]


def stored(*names):
    return {f"host {name}": "complete" for name in names}


class Scripts(unittest.TestCase):
    def test_every_theme_is_drawn(self):
        self.assertEqual({scripts.draw(seed)[0] for seed in range(1000)}, {f"setup {name}" for name in scripts.THEMES})

    def test_each_part_is_upgraded_once_and_steps_follow(self):
        for script in map(scripts.draw, range(1000)):
            parts = [part for line in script if line.startswith("upgrade") for part in line.split()[1:]]
            self.assertCountEqual(parts, ("tracker", "agents", "commands"))
            self.assertFalse(script[-1].startswith("upgrade"))


class Verdicts(unittest.TestCase):
    def test_json_keys_may_be_added_but_not_removed(self):
        script, few, more = ["setup copies", "list --json"], {"key a.id": True}, {"key a.id": True, "key a.pins": True}
        self.assertIsNone(compare(script, records(few), records(more))[0])
        self.assertEqual(compare(script, records(more), records(few))[0].step, 1)

    def test_a_run_that_is_stuck_fails_even_if_both_are(self):
        stuck = records({"stuck": "timed out"})
        self.assertIsNotNone(compare(["setup copies", "restart"], stuck, stuck)[0])

    def test_a_download_may_be_saved_but_not_added(self):
        script = ["setup syncs", "fetch az://bucket/plain/job1/ -o job1 --update"]
        downloads, saves = (records({"exit": 0, "downloads": each}) for each in (True, False))
        self.assertIsNone(compare(script, downloads, saves)[0])
        self.assertIsNotNone(compare(script, saves, downloads)[0])

    def test_a_script_must_reach_its_limit_in_its_first_half(self):
        script = ["setup max-size", *["fetch"] * 4]
        self.assertIsNone(check_limit(script, records(stored("a"), stored("b"), stored("c"), stored("d"))))
        self.assertIsNotNone(check_limit(script, records(stored("a"), stored("a"), stored("c"), stored("d"))))
        self.assertIsNone(check_limit(script, records(stored("a"), *[stored("a") | {"host b": "complete, in place"}] * 3)))
        self.assertIsNotNone(check_limit(script, records(*[stored("a")] * 4)))


class Changelog(unittest.TestCase):
    def test_the_current_version_has_the_step_of_every_correction(self):
        self.assertTrue(section_of(CHANGELOG.read_text(), current_version()).strip(), "the changelog has no section for this version")
        self.assertEqual(missing_steps(CORRECTIONS), [])

    def test_a_step_counts_only_in_the_section_of_its_version(self):
        def is_accepted(changelog):
            return not missing_steps([Correction(anything, STEP, gain="speed")], changelog, "1.2.3")

        self.assertTrue(is_accepted(f"# Changes\n\n## 1.2.3\n\n### What to do\n\n- {STEP}.\n\n## 1.2.2\n"))
        self.assertTrue(is_accepted("## 1.2.3 (unreleased)\n- " + STEP.replace(", ", ",\n  ")))
        for changelog in ("", "## 1.2.3\nFaster.", f"## 1.2.3\nFaster.\n## 1.2.2\n{STEP}", f"{STEP}\n## 1.2.3\n", f"## 1.2.30\n{STEP}"):
            self.assertFalse(is_accepted(changelog), changelog)

    def test_a_correction_needs_a_step_and_either_a_loss_or_a_gain(self):
        Correction(anything, "word " * MIN_STEP_WORDS, loss="a file")
        self.assertRaisesRegex(ValueError, "quote", Correction, anything, "word " * (MIN_STEP_WORDS - 1), loss="a file")
        self.assertRaisesRegex(ValueError, "either", Correction, anything, STEP)
        self.assertRaisesRegex(ValueError, "either", Correction, anything, STEP, loss="a file", gain="speed")


class Corrections(unittest.TestCase):
    SYNC = "fetch s3://bucket/plain/job1/ -o job1 --update --delete"
    COPY = {"file job1/a": "data", "file job1/b": "data"}
    # The example in corrections.py.
    EMPTY_PREFIX = Correction(lambda sync: not sync.wanted and sync.deleted(sync.old) and sync.is_about_result(), STEP,
                              loss="all files of a target", refuses=True, of=Sync)

    @staticmethod
    def agrees(correction, line, before, old, new):
        return not compare(["setup syncs", "write", line], records(before, old), records(before, new), [correction])[0]

    def test_a_prevented_loss_must_show_in_the_released_run(self):
        refused = self.COPY | {"exit": 2}
        self.assertTrue(self.agrees(self.EMPTY_PREFIX, self.SYNC, self.COPY, {"exit": 0}, refused))
        self.assertFalse(self.agrees(self.EMPTY_PREFIX, self.SYNC, self.COPY, self.COPY | {"exit": 0}, refused))
        self.assertFalse(self.agrees(self.EMPTY_PREFIX, "gc", self.COPY, {"exit": 0}, refused))

    def test_a_gain_covers_only_the_facts_that_its_function_accepts(self):
        unpins = Correction(lambda step: step.words[0] == "seed" and step.kind == "host", STEP, gain="space")
        old, new = {"exit": 0, "host a": "complete, pinned"}, {"exit": 0, "host a": "complete"}
        self.assertTrue(self.agrees(unpins, "seed a", {}, old, new))
        self.assertFalse(self.agrees(unpins, "gc", {}, old, new))
        self.assertFalse(self.agrees(unpins, "seed a", {}, old, new | {"file a": "data"}))

    def test_either_kind_excuses_a_refusal_only_if_it_says_so(self):
        for kind in ({"loss": "a file"}, {"gain": "speed"}):
            for refuses in (False, True):
                correction = Correction(anything, STEP, refuses=refuses, **kind)
                self.assertEqual(self.agrees(correction, "gc", {}, {"exit": 0}, {"exit": 2}), refuses)
                self.assertEqual(self.agrees(correction, "gc", {}, {"exit": 2}, {"exit": 0}), not refuses)

    def test_a_refused_command_must_change_nothing(self):
        self.assertFalse(self.agrees(self.EMPTY_PREFIX, self.SYNC, self.COPY, {"exit": 0}, {"exit": 2, "file job1/a": "data"}))

    def test_the_other_jobs_are_still_compared(self):
        def agrees(last_line):
            old, new = records(self.COPY, {"exit": 0}, {"exit": 0}), records(self.COPY, *[self.COPY | {"exit": 2}] * 2)
            return not compare(["setup syncs", "write", self.SYNC, last_line], old, new, [self.EMPTY_PREFIX])[0]

        self.assertTrue(agrees(self.SYNC))
        self.assertFalse(agrees(self.SYNC.replace("job1", "job2")))

    def test_only_a_final_correction_ends_the_comparison(self):
        for final in (False, True):
            correction = Correction(lambda step: step.words == ["gc"], STEP, gain="space", final=final)
            runs = records(stored("a"), stored("a", "b")), records({}, {})
            self.assertEqual(compare(["setup copies", "gc", "restart"], *runs, [correction])[0] is None, final)

    def test_a_cp_is_carried_out_only_with_the_right_files(self):
        for of, sources in ((Copy, "job1/app/"), (CopyOfTwo, "job1/app/ job1/app/.gitignore")):
            goes_ahead = Correction(lambda cp: cp.is_carried_out() and cp.is_about_result(), STEP, gain="fewer refusals", of=of)
            before = {"file job1/app": "folder", "file job1/app/a": "new", "file job1/app/secret": "key"}
            for written in ({"a": "new"}, {"a": "other"}, {"a": "new", "secret": "key"}, {}):
                new = before | {"exit": 0} | {f"file hosts/a/job1/run/app/{name}": data for name, data in written.items()}
                agrees = self.agrees(goes_ahead, f"cp {sources} a:job1/run/ --exclude secret", before, before | {"exit": 2}, new)
                self.assertEqual(agrees, written == {"a": "new"}, (sources, written))


class Patterns(unittest.TestCase):
    def test_gitignore_syntax(self):
        for pattern, matched, other in (("*.log", "a/b.log", "a.log.1"), ("/app", "app/a", "cmd/app"), ("logs/", "a/logs/b", "a/logs"),
                                        ("a/b", "a/b", "c/a/b"), ("**/a/b", "c/a/b", "a/c/b"), ("/a/**", "a/b/c", "a/")):
            self.assertEqual((matches(pattern, matched), matches(pattern, other)), (True, False), pattern)


if __name__ == "__main__":
    unittest.main()
