"""Where fetched things go: the same by this process and by the agent of the host."""

import subprocess
import unittest

from tests.kit.harness import EXISTS, OK, USAGE, EndToEnd, Process
from tests.kit.waiting import DEADLINE


class Output(EndToEnd):
    def setUp(self):
        super().setUp()
        self.file = self.random_file("source/name.bin", 200_000)
        self.random_file("source/photos/a", 100_000)
        self.random_file("source/photos/sub/b", 1000)
        self.photos = self.folder / "source/photos"
        agent = self.start("agent", "--store", "store", "--socket", "agent.sock", "--listen", "127.0.0.1:0")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        self.links = {path: self.seed(path)[1] for path in (self.file, self.photos)}

    def each_way(self):
        """A folder of its own, and the flags, for a fetch by the process itself and one by the agent."""
        for way, flags in (("process", ("--no-agent", "--listen", "127.0.0.1:0")),
                           ("agent", ("--agent", str(self.folder / "agent.sock")))):
            place = self.folder / way
            place.mkdir()
            with self.subTest(way):
                yield place, flags

    def fetch_in(self, place, source, flags, *arguments):
        process = Process(["fetch", self.links[source], *flags, *arguments], self.env, place)
        for stream in (process.process.stdout, process.process.stderr):
            self.addCleanup(stream.close)
        self.addCleanup(process.stop)
        process.wait()
        return process

    def test_a_folder_takes_what_is_fetched(self):
        for place, flags in self.each_way():
            (place / "there").mkdir()
            (place / "there/kept").write_text("kept")
            for output, target in ((".", "name.bin"), ("there", "there/name.bin"), ("new/", "new/name.bin")):
                self.assert_fetched(self.fetch_in(place, self.file, flags, "-o", output), self.file, place / target)
            for output, target in ((".", "photos"), ("there/", "there/photos"), ("new/er/", "new/er/photos")):
                self.assert_fetched(self.fetch_in(place, self.photos, flags, "-o", output), self.photos,
                                    place / target)
            self.assertEqual((place / "there/kept").read_text(), "kept")

    def test_a_folder_is_replaced_by_no_file_and_no_message_says_how(self):
        for place, flags in self.each_way():
            (place / "name.bin").mkdir()
            (place / "name.bin/thesis").write_text("kept")
            for arguments in ((), ("--overwrite",), ("-o", "."), ("-o", ".", "--overwrite")):
                result = self.fetch_in(place, self.file, flags, *arguments)
                self.assertEqual(result.wait(), EXISTS, result.error_text())
                self.assertIn("is a folder", result.error_text())
                self.assertNotIn("--overwrite", result.error_text())
            self.assertEqual((place / "name.bin/thesis").read_text(), "kept")

    def test_a_folder_is_replaced_by_a_folder_where_that_is_said(self):
        for place, flags in self.each_way():
            (place / "current").mkdir()
            (place / "current/old").write_text("old")
            refused = self.fetch_in(place, self.photos, flags, "-o", "current")
            self.assertEqual(refused.wait(), EXISTS)
            self.assertIn("-o current/", refused.error_text())
            self.assertIn("--update", refused.error_text())
            self.assertIn("--overwrite", refused.error_text())
            self.assert_fetched(self.fetch_in(place, self.photos, flags, "-o", "current", "--overwrite"),
                                self.photos, place / "current")

    def test_a_volume_is_filled_if_it_is_empty(self):
        for place, flags in self.each_way():
            volume = place / "volume"
            volume.mkdir()
            if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", volume],
                              capture_output=True).returncode:
                self.skipTest("needs root and mount to make a volume")
            self.addCleanup(subprocess.run, ["umount", "-l", volume])
            device = volume.stat().st_dev
            self.assert_fetched(self.fetch_in(place, self.photos, flags, "-o", "volume"), self.photos, volume)
            self.assertEqual(volume.stat().st_dev, device)
            refused = self.fetch_in(place, self.photos, flags, "-o", "volume", "--overwrite")
            self.assertEqual(refused.wait(), EXISTS)
            self.assertIn("volume is a mounted volume, which cannot be replaced", refused.error_text())

    def test_what_stays_in_the_store_is_written_nowhere_else_and_that_is_said(self):
        for flag in ("--detach", "--store-only"):
            refused = self.run_p2p("fetch", self.links[self.file], "-o", "x", flag, "--agent", "agent.sock")
            self.assertEqual(refused.wait(), USAGE)
            self.assertIn("omit -o", refused.error_text())

    def test_a_stream_is_called_as_its_content_is(self):
        result = subprocess.run([self.start("--version").process.args[0], "fetch", self.links[self.file], "-o", "-"],
                                env=self.env, cwd=self.folder, capture_output=True, timeout=DEADLINE, check=False)
        self.assertEqual(result.returncode, OK, result.stderr)
        self.assertEqual(result.stdout, self.file.read_bytes())
        self.assertIn(b"fetched name.bin: ", result.stderr)
        self.assertNotIn(b"p2p-fetch", result.stderr)


class Sources(EndToEnd):
    """What real trees hold, and contents of several paths or of none."""

    def test_names_with_a_backslash_are_fetched(self):
        tree = self.folder / "tree"
        self.random_file("tree/system/dev-disk-by\\x2duuid.swap", 1000)
        self.random_file("tree/..\\..\\up", 1000)
        _, link = self.seed(tree)
        self.assert_fetched(self.fetch(link, self.folder / "got"), tree, self.folder / "got")

    def test_names_steer_no_terminal(self):
        self.random_file("tree/a\x1b]0;title\x07\x1b[31m", 1)
        result = self.run_p2p("seed", self.folder / "tree", "--chunking", "fixed")
        self.assertNotEqual(result.wait(), OK)
        self.assertNotIn("\x1b", result.error_text())
        self.assertIn("\\u001b]0;title\\u0007", result.error_text())
        result = self.run_p2p("seed", "no\nsuch\x1bfile")
        self.assertIn("no\\nsuch\\u001bfile", result.error_text())

    def test_several_paths_become_one_folder(self):
        for name in ("1.iso", "2.iso", "other"):
            self.random_file(f"images/{name}", 100_000)
        seeder, link = self.seed(self.folder / "images/1.iso", self.folder / "images/2.iso")
        self.assertEqual(self.run_p2p("fetch", link, "--listen", "127.0.0.1:0", "-o", "got/").wait(), OK)
        seeder.stop()
        (self.folder / "images/other").unlink()
        self.assert_same(self.folder / "images", self.folder / "got/images")
        _, named = self.seed(self.folder / "images/1.iso", self.folder / "images/2.iso", "--name", "release")
        self.assertEqual(self.run_p2p("fetch", named, "--listen", "127.0.0.1:0").wait(), OK)
        self.assert_same(self.folder / "images", self.folder / "release")

    def piped(self, data, *arguments):
        """A seeder of what it reads, and its link."""
        passing = self.folder / "tmp"
        passing.mkdir(exist_ok=True)
        self.env["TMPDIR"] = str(passing)
        seeder = subprocess.Popen([self.start("--version").process.args[0], "seed", "-", "--listen", "127.0.0.1:0",
                                   *arguments], env=self.env, cwd=self.folder, stdin=subprocess.PIPE,
                                  stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=False)
        self.addCleanup(seeder.wait)
        self.addCleanup(seeder.stdout.close)
        self.addCleanup(seeder.kill)
        seeder.stdin.write(data)
        seeder.stdin.flush()
        return seeder, passing

    def test_what_is_piped_in_is_seeded_and_goes_at_the_end(self):
        source = self.random_file("source.tar", 3_000_000)
        for name in ("source.tar", None):
            seeder, passing = self.piped(source.read_bytes(), *(("--name", name) if name else ()))
            seeder.stdin.close()
            link = seeder.stdout.readline().decode().strip()
            self.assertEqual(self.run_p2p("fetch", link, "--listen", "127.0.0.1:0", "-o", "got/").wait(), OK)
            self.assertEqual((self.folder / "got" / (name or "stdin")).read_bytes(), source.read_bytes())
            seeder.terminate()
            self.assertEqual(seeder.wait(DEADLINE), OK)
            self.assertEqual(list(passing.iterdir()), [])

    def test_a_pipe_that_is_cut_off_leaves_nothing(self):
        seeder, passing = self.piped(b"x" * 100)
        while not list(passing.glob("*/stdin")):
            self.assertIsNone(seeder.poll())
        seeder.terminate()
        self.assertNotEqual(seeder.wait(DEADLINE), OK)
        self.assertEqual(list(passing.iterdir()), [])
        seeder.stdin.close()

    def test_verify_tells_what_differs(self):
        source = self.folder / "tree"
        self.random_file("tree/file", 100_000)
        _, link = self.seed(source)
        copy = self.folder / "copy"
        subprocess.run(["cp", "-r", source, copy], check=True)
        with open(copy / "file", "ab") as file:
            file.write(b"more")
        result = self.run_p2p("verify", link, "copy")
        self.assertIn("file: has 100004 bytes, should have 100000", result.out)
        self.assertIn("copy does not match: 1 entry differs; all chunks match", result.out)


if __name__ == "__main__":
    unittest.main()
