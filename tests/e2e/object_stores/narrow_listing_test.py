"""--only lists just the folders that it names, with the outcome of a whole listing."""

import random
import re
import shutil
import unittest

from tests.e2e.object_stores.cloud_store_test import Clouds
from tests.kit.cloud_stores import Azure, Google
from tests.kit.harness import OK, REFUSED, USAGE
from tests.kit.object_stores import S3

MAX_STEMS = 32
DAY_7 = ("day=7/a", "day=7/b.tmp", "day=7/h=1/a", "day=7/h=2/a")
OTHERS = ("day=70/a", "day=8/a", "day=8/x,y", "old/day=7/a", "s*r/a", "top")


def only(*patterns):
    return [f"--only={pattern}" for pattern in patterns]


class AnyStore:
    def setUp(self):
        super().setUp()
        self.cloud = self.own(self.make_cloud({"data/day=7/": b"", "data/void/": b"", **{f"data/{name}": b"x" for name in DAY_7 + OTHERS}}))
        self.cloud.is_public = True
        self.listed, self.statuses = set(), {}  # the prefixes of listings, but for probes; and the errors for prefixes
        self.serve, self.cloud.respond = self.cloud.respond, self.respond
        self.user = self.caller()

    def respond(self, request):
        prefix = request.query.get("prefix")
        if prefix and "1" not in map(request.query.get, ("max-keys", "maxResults", "maxresults")):
            self.listed.add(prefix.removeprefix("data/"))
        return request.reply(self.statuses[prefix]) if prefix in self.statuses else self.serve(request)

    def fetch(self, *flags, url=None):
        self.listed.clear()
        (fetch := self.user.start("fetch", url or self.url, "-o", self.user.got, "--no-sign-request", *flags)).wait()
        return fetch

    def assert_gets(self, names, *flags):
        fetch = self.fetch(*flags)
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assert_has(self.user.got, dict.fromkeys(names, b"x"))
        return fetch.error_text()

    def test_only_the_named_folders_are_listed(self):
        for patterns, listed, names in ((["/day=7/"], {"day=7/"}, DAY_7),
                                        (["/day=7/", "day=7/h=1/", "/old/"], {"day=7/", "old/"}, (*DAY_7, "old/day=7/a")),
                                        (["/day=7*/*", "!h=*", "!*.tmp"], {"day=7"}, ("day=7/a", "day=70/a")),
                                        (["day=7/"], {""}, (*DAY_7, "old/day=7/a"))):
            self.assert_gets(names, "--overwrite", *only(*patterns))
            self.assertEqual(self.listed, listed)

    def test_an_empty_folder_arrives(self):
        self.assert_gets(["top"], *only("/void/", "/top"))
        self.assertTrue((self.user.got / "void").is_dir())

    def test_delete_removes_only_what_the_folder_has_lost(self):
        self.assert_gets(DAY_7 + OTHERS)
        del self.cloud.files["data/day=7/a"], self.cloud.files["data/top"]
        self.assert_gets(DAY_7[1:] + OTHERS, "--update", "--delete", *only("/day=7/"))
        self.assertEqual(self.listed, {"day=7/"})

    def test_keys_that_spell_the_folder_differently_are_found(self):
        for key in ("data//day=7/h=1/b", "data/./day=7/h=1/b", "data/day=7//h=1/b"):
            self.cloud.files[key] = b"x"
            self.assert_gets(["day=7/h=1/a", "day=7/h=1/b"], "--update", "--delete", *only("/day=7/h=1/"))
            del self.cloud.files[key]

    def test_errors_are_those_of_the_whole_prefix(self):
        self.assert_refused(self.fetch(*only("/day=9/")), (USAGE, "select nothing"))
        self.assert_refused(self.fetch(*only("/day=7/"), url=self.url + "typo/"), (USAGE, "there are no objects under"))
        self.assert_refused(self.fetch(*only("/day=7/"), url=self.url + "top"), (USAGE, "is a single file"))
        self.cloud.is_public = False
        self.assert_refused(self.fetch(*only("/day=7/")), (REFUSED, f"cannot list {self.url} "))


class AtS3(AnyStore, Clouds):
    url = "s3://bucket/data/"

    def make_cloud(self, objects):
        cloud = S3(objects)
        cloud.env = {"AWS_ENDPOINT_URL": cloud.url}
        return cloud

    def test_a_pattern_is_unmatched_only_if_the_whole_prefix_lacks_it(self):
        flags = ("--update", "--delete", *only("/day=7/"))
        self.assertIn("matches --only '/day=9/'", self.assert_gets(DAY_7, *flags, *only("/day=9/")))
        (self.user.got / "day=7/x").write_text("surplus")
        self.assert_refused(self.fetch(*flags, "--except", "x,z"), (USAGE, "x,z"))
        self.assertNotIn("matches", self.assert_gets(DAY_7, *flags, "--except", "x,y"))

    def test_in_doubt_the_whole_prefix_is_listed(self):
        for prefix, status, is_whole in (("data//", 400, False), ("data//", 403, True), ("data/./", 500, True), ("data/day=7/", 400, True)):
            self.statuses = {prefix: status}
            self.assert_gets(DAY_7, "--overwrite", *only("/day=7/"))
            self.assertEqual("" in self.listed, is_whole, self.statuses)

    def test_many_patterns_list_their_common_folder(self):
        names = [f"many/{number:02}" for number in range(MAX_STEMS + 1)]
        self.cloud.files |= {f"data/{name}": b"x" for name in names}
        for chosen, listed in ((names[1:], set(names[1:])), (names, {"many/"})):
            self.assert_gets(chosen, "--overwrite", *only(*chosen))
            self.assertEqual(self.listed, listed)

    def test_random_patterns_select_what_they_do_in_a_whole_listing(self):
        def outcome(patterns):
            shutil.rmtree(self.user.got, ignore_errors=True)
            fetch = self.fetch(*only(*patterns))
            return fetch.wait(), sorted(self.user.got.rglob("*")), re.findall("nothing in .*", fetch.error_text())

        def pattern():
            path = "/".join(rng.choice(DAY_7 + OTHERS).split("/")[:rng.randint(1, 3)])
            at = rng.choice([at for at, letter in enumerate(path) if letter != "/"])
            wildcard = rng.choice((path[at], "*", "?", f"[{path[at]}]", "\\" + path[at]))
            return rng.choice(("/", "/", "/", "", "!/")) + path[:at] + wildcard + path[at + 1:] + rng.choice(("", "", "/", "/**"))

        rng, narrowed = random.Random(1), 0
        for _ in range(25):
            patterns = [pattern() for _ in range(rng.randint(1, 3))]
            self.statuses = {"data//": 403}
            whole = outcome(patterns)
            self.statuses = {}
            self.assertEqual(outcome(patterns), whole, patterns)
            narrowed += whole[0] == OK and "" not in self.listed
        self.assertGreater(narrowed, 2)


class AtGoogle(AnyStore, Clouds):
    url = "gs://bucket/data/"

    def make_cloud(self, objects):
        return Google(objects, self.folder)


class AtAzure(AnyStore, Clouds):
    url, make_cloud = "az://bucket/data/", Azure


if __name__ == "__main__":
    unittest.main()
