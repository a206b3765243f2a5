"""p2p fetch --only and --except: part of a folder."""

import json
import unittest

from tests.kit.harness import CORRUPT, EXISTS, OK, USAGE, EndToEnd

PARTS = ("--listen", "127.0.0.1:0")


class Part(EndToEnd):
    def setUp(self):
        super().setUp()
        for number in range(1, 5):
            self.random_file(f"model/weights-{number}", 300_000 + number)
        self.random_file("model/config.json", 900)
        self.random_file("model/docs/readme.txt", 0).write_text("a readme of one line\n")
        self.model = self.folder / "model"
        self.out = self.folder / "out"

    def names(self):
        return sorted(str(path.relative_to(self.out)) for path in self.out.rglob("*") if path.is_file())

    def ask(self, *arguments):
        """What it answers, once it has ended: its exit code, stdout and stderr."""
        process = self.run_p2p(*arguments)
        return process.wait(), "\n".join(line for line in process.out if line is not None), process.error_text()

    def fetch_part(self, link, *arguments):
        return self.ask("fetch", link, "-o", self.out, *PARTS, *arguments)

    def test_only_what_matches_is_fetched_and_more_is_added(self):
        _, link = self.seed(self.model, "--chunking", "fixed")
        code, _, said = self.fetch_part(link, "--only", "weights-[12]", "--only", "*.json")
        self.assertEqual(code, OK, said)
        self.assertIn("fetching 3 of 6 files, 587 KiB:", said)
        self.assertRegex(said, r"587 KiB in .*; downloaded \d+ KiB \(.*B/s\) from 1 peer")  # whole chunks
        self.assertEqual(self.names(), ["config.json", "weights-1", "weights-2"])
        for name in self.names():
            self.assertEqual((self.out / name).read_bytes(), (self.model / name).read_bytes())
        code, _, said = self.fetch_part(link, "--only", "weights-[12]", "--only", "*.json")
        self.assertEqual(code, OK, said)
        self.assertIn("out already has the selected files", said)
        self.assertEqual(self.fetch_part(link, "--except", "weights-*")[0], OK)
        self.assertEqual(self.names(), ["config.json", "docs/readme.txt", "weights-1", "weights-2"])
        self.assertEqual(self.ask("verify", link, self.out)[0], OK)
        self.assertEqual(self.fetch_part(link)[0], OK)
        self.assert_same(self.model, self.out)
        self.assertEqual([path.name for path in self.folder.glob(".*part*")], [])

    def test_nothing_that_matches_and_a_wrong_pattern_are_errors(self):
        _, link = self.seed(self.model)
        for pattern, said in (("nothing", "nothing in model matches 'nothing'"), ("[a", "[a")):
            code, _, err = self.fetch_part(link, "--only", pattern)
            self.assertEqual(code, USAGE)
            self.assertIn(said, err)
        self.assertFalse(self.out.exists())

    def test_what_differs_in_a_part_is_found(self):
        _, link = self.seed(self.model)
        self.assertEqual(self.fetch_part(link, "--only", "weights-2")[0], OK)
        weights = self.out / "weights-2"
        good = weights.read_bytes()
        for at in (0, 150_000, len(good) - 1):
            weights.write_bytes(good[:at] + bytes([good[at] ^ 1]) + good[at + 1:])
            code, out, _ = self.ask("verify", link, self.out)
            self.assertEqual(code, CORRUPT, out)
        weights.write_bytes(good[:-1])
        self.assertIn("has 300001 bytes", self.ask("verify", link, self.out)[1])
        self.assertEqual(self.fetch_part(link, "--only", "weights-2")[0], EXISTS)

    def test_json_and_stdout_know_a_part(self):
        _, link = self.seed(self.model)
        _, out, _ = self.fetch_part(link, "--only", "docs/", "--json")
        self.assertEqual(json.loads(out.splitlines()[-1])["part"], {"entries": 1, "of": 6, "bytes": 21})
        code, out, said = self.ask("fetch", link, "-o", "-", *PARTS, "--only", "readme.txt")
        self.assertEqual((code, out), (OK, "a readme of one line"), said)
        code, out, _ = self.ask("fetch", link, "-o", "-", *PARTS, "--only", "weights-*")
        self.assertEqual((code, out), (USAGE, ""))

    def test_an_agent_that_has_everything_gives_a_part_of_it(self):
        seeder, link = self.seed(self.model)
        agent = self.start("agent", "--store", "store", "--socket", "a.sock", "--listen", "127.0.0.1:0")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        by_agent = ("fetch", link, "-o", self.out, "--agent", "a.sock")
        code, _, said = self.ask(*by_agent, "--only", "weights-1")
        self.assertEqual(code, OK, said)
        self.assertEqual(self.ask("fetch", link, "--store-only", "--agent", "a.sock")[0], OK)
        seeder.stop()
        code, _, said = self.ask(*by_agent, "--only", "weights-2")
        self.assertEqual(code, OK, said)
        self.assertIn("from the agent's store", said)
        self.assertEqual(self.names(), ["weights-1", "weights-2"])
        code, _, said = self.ask("fetch", link, "--store-only", "--agent", "a.sock", "--only", "weights-2")
        self.assertEqual(code, OK, said)

    def test_who_has_a_part_gives_it_on(self):
        seeder, link = self.seed(self.model)
        halves = [self.start("fetch", link, "-o", self.folder / f"half-{i}", *PARTS, "--linger", "60s", "--only", pattern)
                  for i, pattern in enumerate(("weights-[12]", "weights-[34]"))]
        for half in halves:
            half.wait_line(half.err, lambda line: "fetched" in line)
        code, _, said = self.fetch_part(link)
        self.assertEqual(code, OK, said)
        self.assert_same(self.model, self.out)

    def test_inspect_shows_what_there_is(self):
        _, link = self.seed(self.model)
        _, shown, _ = self.ask("inspect", link)
        self.assertRegex(shown, r"\n +21 B  docs/  1 file\n +293 KiB  weights-1\n")
        _, matching, _ = self.ask("inspect", link, "--only", "weights-*", "--except", "weights-4")
        self.assertIn("matching   3 of 6 files, 879 KiB", matching)
        self.assertNotIn("weights-4", matching)


if __name__ == "__main__":
    unittest.main()
