"""The parts of the upgrade test that need no binary."""

import unittest
from unittest import mock

from tests.kit.releases import COMMITS, is_since
from tests.upgrade import scripts
from tests.upgrade.commands import matches
from tests.upgrade.corrections import Correction
from tests.upgrade.verdicts import check_limit, compare


def records(*all_facts, free_bytes=0):
    return [{"facts": facts, "log": [], "free_bytes": free_bytes} for facts in ({}, *all_facts)]


def stored(*names):
    return {f"host {name}": "complete" for name in names}


class Scripts(unittest.TestCase):
    def test_every_commit_gets_every_theme_that_it_offers(self):
        wanted = {f"setup {commit} {name}" for commit in COMMITS for name, theme in scripts.THEMES.items()
                  if is_since(commit, theme.first)}
        self.assertEqual({scripts.draw(seed)[0] for seed in range(5000)}, wanted)

    def test_each_part_is_upgraded_once_and_steps_follow(self):
        for script in map(scripts.draw, range(1000)):
            parts = [part for line in script if line.startswith("upgrade") for part in line.split()[1:]]
            self.assertCountEqual(parts, ("tracker", "agents", "commands"))
            self.assertFalse(script[-1].startswith("upgrade"))


class Verdicts(unittest.TestCase):
    def test_json_keys_may_be_added_but_not_removed(self):
        script, few, more = ["setup 724bd89 copies", "list --json"], {"key a.id": True}, {"key a.id": True, "key a.pins": True}
        self.assertIsNone(compare(script, records(few), records(more))[0])
        self.assertEqual(compare(script, records(more), records(few))[0].step, 1)

    def test_a_run_that_is_stuck_fails_even_if_both_are(self):
        stuck = records({"stuck": "timed out"})
        self.assertIsNotNone(compare(["setup 724bd89 copies", "restart"], stuck, stuck)[0])

    def test_a_correction_covers_only_its_commit_its_direction_and_its_target(self):
        def agrees(commit, old, new):
            return not compare([f"setup {commit} copies", "fetch @dir1 -o copy --except '*,v'"], records(old), records(new))[0]

        refused, fetched = {"exit": 2}, {"exit": 0, "file copy/a": "data"}
        self.assertTrue(agrees("6581126", refused, fetched))
        self.assertFalse(agrees("6581126", fetched, refused))
        self.assertFalse(agrees("724bd89", refused, fetched))
        self.assertFalse(agrees("6581126", refused, fetched | {"file copy2/a": "data"}))

    def test_the_reserve_may_evict_only_the_oldest_contents_and_only_as_many_as_it_needs(self):
        def agrees(last_line, *kept, free_bytes=400_000):
            script = ["setup 95243c0 reserve", "fetch @a", "fetch @b", last_line]
            before = stored("a"), stored("a", "b")
            return not compare(script, records(*before, stored("a", "b", "c")), records(*before, stored(*kept), free_bytes=free_bytes))[0]

        self.assertTrue(agrees("fetch @c", "b", "c"))
        self.assertFalse(agrees("fetch @c", "a", "c"))
        self.assertFalse(agrees("fetch @c", "c", free_bytes=700_000))
        self.assertFalse(agrees("upgrade agents", "b", "c"))

    def test_a_deployment_may_unpin_only_its_own_releases_for_space(self):
        def agrees(*pinned):
            script = ["setup 724bd89 deployments", "deploy app release @new", "gc"]
            old = {"exit": 9, "file app/releases/own": "folder", "host own": "complete, pinned", "host other": "complete, pinned"}
            new = {"exit": 0, "file app/current": "link to releases/new"} | {f"host {name}": "complete, pinned" for name in pinned}
            return not compare(script, records(old, old), records(new, new))[0]

        self.assertTrue(agrees("new", "other"))
        self.assertFalse(agrees("new", "own"))

    def test_a_refused_rollback_may_succeed_only_with_the_missing_file_put_back(self):
        def agrees(**changes):
            script = ["setup 9568d6f hooks", "remove app/current/logs/build.log", "deploy app rollback @bad"]
            before = {"file app/current": "link to releases/bad", "file app/history": "good\nbad\n", "file app/releases/good": "folder"}
            after = before | {"exit": 0, "file app/current": "link to releases/good"} | {f"file app/{path}": data for path, data in changes.items()}
            return not compare(script, records(before, before | {"exit": 8}), records(before, after))[0]

        put_back = {"releases/good/logs/build.log": "built good\n"}
        self.assertTrue(agrees(**put_back))
        self.assertFalse(agrees())
        self.assertFalse(agrees(**put_back, stray="data"))

    def test_a_listed_release_may_make_way_only_for_the_target_of_a_rollback(self):
        def agrees(listed):
            script = ["setup 6581126 releases", "publish --back", "releases"]
            old, new = ({f"value {number}.content": content for number, content in each.items()} for each in ({2: "b", 3: "a"}, listed))
            return not compare(script, records({}, old), records({}, new))[0]

        self.assertTrue(agrees({1: "a", 3: "a"}))
        self.assertFalse(agrees({1: "c", 3: "a"}))
        self.assertFalse(agrees({3: "a"}))

    def test_a_dry_run_must_account_for_each_file_that_it_no_longer_calls_replaced(self):
        def agrees(commit, plan, flags="", **counts):
            script = [f"setup {commit} dry-runs", "clone a longer", f"fetch s3://bucket/encrypted/a/ -o a --update --dry-run{flags}"]
            copy = {"file a/longer": "data and more", "file a/equal": "data"}
            both = copy | {"exit": 0, "object longer": "data", "object equal": "data", "plan longer": "replace"}
            old = both | {"plan equal": "replace", "value done.updated.replaced": "2"}
            new = both | plan | {f"value done.updated.{key}": str(count) for key, count in counts.items()}
            return not compare(script, records(copy, old), records(copy, new))[0]

        unverified = {"plan equal": "unverified"}
        self.assertTrue(agrees("e5ca2ea", unverified, replaced=1, unverified=1))
        self.assertTrue(agrees("e5ca2ea", {}, " --rehash", replaced=1))
        self.assertFalse(agrees("e5ca2ea", unverified, replaced=1))
        self.assertFalse(agrees("e5ca2ea", unverified | {"plan longer": "unverified"}, replaced=0, unverified=2))
        self.assertFalse(agrees("e5ca2ea", unverified, " --rehash", replaced=1, unverified=1))
        self.assertFalse(agrees("6581126", unverified, replaced=1, unverified=1))

    def test_a_download_may_be_saved_but_not_added(self):
        script = ["setup 2c84110 syncs", "fetch az://bucket/plain/job1/ -o job1 --update"]
        downloads, saves = (records({"exit": 0, "downloads": each}) for each in (True, False))
        self.assertIsNone(compare(script, downloads, saves)[0])
        self.assertIsNotNone(compare(script, saves, downloads)[0])

    def test_an_azure_file_may_be_downloaded_only_if_it_is_older_than_its_blob(self):
        def agrees(commit, age):
            url = "az://bucket/plain/job1/"
            script = [f"setup {commit} syncs", f"download {url} job1 {age}", f"fetch {url} -o job1 --update"]
            copy = {"exit": 0, "file job1/a": "data", "object a": "data"}
            return not compare(script, *(records(copy, copy | {"downloads": each}) for each in (False, True)))[0]

        self.assertTrue(agrees("e5ca2ea", "older"))
        self.assertFalse(agrees("e5ca2ea", "newer"))
        self.assertFalse(agrees("2c84110", "older"))

    def test_a_script_must_reach_its_limit_in_its_first_half(self):
        script = ["setup 724bd89 max-size", *["fetch"] * 4]
        self.assertIsNone(check_limit(script, records(stored("a"), stored("b"), stored("c"), stored("d"))))
        self.assertIsNotNone(check_limit(script, records(stored("a"), stored("a"), stored("c"), stored("d"))))
        self.assertIsNone(check_limit(script, records(stored("a"), *[stored("a") | {"host b": "complete, in place"}] * 3)))
        self.assertIsNotNone(check_limit(script, records(*[stored("a")] * 4)))


class Refusals(unittest.TestCase):
    SYNC = "fetch s3://bucket/plain/job1/ -o job1 --update --delete"
    COPY = {"file job1/a": "data", "file job1/b": "data"}

    def agrees(self, line, before, old, new):
        return not compare(["setup e5ca2ea syncs", "write", line], records(before, old | {"exit": 0}), records(before, new | {"exit": 2}))[0]

    def test_the_released_run_must_show_the_loss(self):
        self.assertTrue(self.agrees(self.SYNC, self.COPY, {}, self.COPY))
        self.assertFalse(self.agrees(self.SYNC, self.COPY, self.COPY, self.COPY))
        self.assertFalse(self.agrees(self.SYNC + " --max-delete 9", self.COPY, {}, self.COPY))

    def test_a_refused_command_must_change_nothing(self):
        self.assertFalse(self.agrees(self.SYNC, self.COPY, {}, {"file job1/a": "data"}))

    def test_a_correction_without_a_loss_excuses_no_refusal(self):
        for loss in (None, "a file"):
            with mock.patch("tests.upgrade.verdicts.CORRECTIONS", [Correction(("e5ca2ea",), lambda _: True, False, loss)]):
                self.assertEqual(self.agrees("gc", {}, {}, {}), bool(loss))

    def test_cp_may_refuse_a_new_folder_only_inside_its_namesake(self):
        for folder in ("app", "run"):
            before = {"file job1/app": "folder", "file job1/app/a": "new", f"file hosts/a/job1/{folder}/a": "old"}
            copied = before | {f"file hosts/a/job1/{folder}/app/a": "new"}
            self.assertEqual(self.agrees(f"cp job1/app/ a:job1/{folder}/", before, copied, before), folder == "app")

    def test_the_other_jobs_are_still_compared(self):
        def agrees(last_line):
            old, new = records(self.COPY, {"exit": 0}, {"exit": 0}), records(self.COPY, *[self.COPY | {"exit": 2}] * 2)
            return not compare(["setup e5ca2ea syncs", "write", self.SYNC, last_line], old, new)[0]

        self.assertTrue(agrees(self.SYNC))
        self.assertFalse(agrees(self.SYNC.replace("job1", "job2")))

    def test_a_command_that_is_no_longer_refused_must_write_the_right_files(self):
        def agrees(**written):
            script = ["setup 2c84110 cp", "write", "cp job1/app/ a:job1/run/ --exclude secret"]
            before = {"file job1/app": "folder", "file job1/app/a": "new", "file job1/app/secret": "key"}
            new = before | {"exit": 0} | {f"file hosts/a/job1/run/app/{name}": data for name, data in written.items()}
            return not compare(script, records(before, before | {"exit": 2}), records(before, new))[0]

        self.assertTrue(agrees(a="new"))
        self.assertFalse(agrees(a="other"))
        self.assertFalse(agrees(a="new", secret="key"))
        self.assertFalse(agrees())

    def test_cp_may_go_ahead_only_above_an_empty_namesake(self):
        def agrees(inside):
            script = ["setup 2c84110 cp", "write", "cp job1/app a:job1/run -T"]
            before = {"file job1/app": "folder", "file job1/app/a": "new", "file hosts/a/job1/run/app": "folder"} | inside
            copied = before | {"exit": 0, "file hosts/a/job1/run/a": "new"}
            return not compare(script, records(before, before | {"exit": 2}), records(before, copied))[0]

        self.assertTrue(agrees({}))
        self.assertFalse(agrees({"file hosts/a/job1/run/app/a": "old"}))

    def test_cp_may_delete_above_a_copy_only_if_an_exclude_protects_it(self):
        def agrees(pattern, is_kept):
            script = ["setup 2c84110 cp", "write", f"cp job1/app/ a:job1/run -T --update --delete --exclude {pattern}"]
            source, copy = {"file job1/app": "folder", "file job1/app/a": "new"}, {"file hosts/a/job1/run/app/a": "old"}
            copied = source | (copy if is_kept else {}) | {"exit": 0, "file hosts/a/job1/run/a": "new"}
            return not compare(script, records(source | copy, source | copy | {"exit": 2}), records(source | copy, copied))[0]

        self.assertTrue(agrees("/app", is_kept=True))
        self.assertFalse(agrees("/app", is_kept=False))
        self.assertFalse(agrees("/logs", is_kept=False))


class Patterns(unittest.TestCase):
    def test_gitignore_syntax(self):
        for pattern, matched, other in (("*.log", "a/b.log", "a.log.1"), ("/app", "app/a", "cmd/app"), ("logs/", "a/logs/b", "a/logs"),
                                        ("a/b", "a/b", "c/a/b"), ("**/a/b", "c/a/b", "a/c/b"), ("/a/**", "a/b/c", "a/")):
            self.assertEqual((matches(pattern, matched), matches(pattern, other)), (True, False), pattern)


if __name__ == "__main__":
    unittest.main()
