"""Files that are deleted while open. bindfs keeps them under a hidden name, as NFS does; `./dev lab guest nfs` tests NFS itself."""

import shutil
import subprocess
import unittest

from tests.kit.harness import OK, EndToEnd
from tests.kit.waiting import Poll

PLACEHOLDER = ".fuse_hidden0000abcd00000001"


class Placeholders(EndToEnd):
    def setUp(self):
        super().setUp()
        self.export, self.view = self.folder / "export", self.folder / "view"
        for each in (self.export, self.view):
            each.mkdir()
        command = ["bindfs", "-o", "attr_timeout=0,entry_timeout=0", self.export, self.view]
        if not shutil.which("bindfs") or subprocess.run(command).returncode:
            self.skipTest("needs bindfs")
        self.addCleanup(subprocess.run, ["umount", "-l", self.view])
        self.target = self.view / "app"

    def succeed(self, *arguments):
        process = self.run_p2p(*arguments)
        self.assertEqual(process.wait(), OK, (process.out, process.error_text()))
        return "\n".join(filter(None, process.out))

    def version(self, name, *paths):
        for path in paths:
            self.random_file(f"{name}/{path}", 100)
        return self.seed(self.folder / name)[1]

    def install(self, link, *flags):
        self.succeed("fetch", link, "-o", self.target, *flags)
        self.succeed("verify", link, self.target)

    def open_in_target(self, path):
        return self.enterContext(self.random_file(self.target / path, 100).open("rb"))

    def placeholders(self):
        return list(self.export.rglob(".fuse_hidden*"))

    def check_two_versions(self, *flags):
        files = [self.open_in_target(path) for path in ("data", "gone/deep/file", "folder-then-file/file")]
        for name in ("v2", "v3"):
            self.install(link := self.version(name, "data", "folder-then-file"), *flags)
        self.assertGreaterEqual(len(self.placeholders()), len(files))
        self.assertNotIn("fuse_hidden", self.succeed("inspect", self.view, "--files"))

        for file in files:
            self.assertEqual(len(file.read()), 100)
            file.close()
        poll = Poll()
        while self.placeholders():
            self.assertTrue(poll.pause())
        self.install(link, *flags)
        self.assertEqual(list(self.export.rglob(".*")), [])

    def test_overwrite(self):
        self.check_two_versions("--overwrite")

    def test_update_with_delete(self):
        self.check_two_versions("--update", "--delete")

    def test_a_folder_with_only_a_placeholder_is_empty(self):
        self.open_in_target("data/file")
        (self.target / "data/file").unlink()
        self.install(self.version("v2", "data"), "--update")

    def test_delete_removes_an_abandoned_placeholder_without_counting_it(self):
        self.install(link := self.version("v1", "data"))
        (self.export / "app" / PLACEHOLDER).touch()
        self.install(link, "--update", "--delete", "--max-delete", "0")
        self.assertEqual(self.placeholders(), [])

    def test_a_content_may_have_such_names(self):
        link = self.version("v1", PLACEHOLDER, ".nfs" + "0" * 24, ".fuse_hidden_notes")
        for _ in range(2):
            self.install(link, "--update", "--delete")
            self.assert_same(self.folder / "v1", self.target)

    def test_other_files_in_the_trash_stay(self):
        self.open_in_target("data")
        self.install(link := self.version("v2", "data"), "--overwrite")
        (notes := self.placeholders()[0].with_name("notes")).touch()
        self.install(link, "--overwrite")
        self.assertTrue(notes.exists())


if __name__ == "__main__":
    unittest.main()
