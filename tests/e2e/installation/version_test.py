"""A package from a later commit sorts higher, however its source was obtained."""

import os
import re
import shutil
import subprocess
import unittest

from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY, EndToEnd

NOW = 1_800_000_000


class Version(EndToEnd):
    def setUp(self):
        super().setUp()
        self.env = {"PATH": os.environ["PATH"], "HOME": str(self.folder)}
        self.source = self.folder / "source"
        (self.source / "cmake").mkdir(parents=True)
        (self.source / "cmake/archived_commit.txt").write_text("$Format:%ct %H$\n")
        shutil.copy(ROOT / ".gitattributes", self.source)
        self.binary = self.random_file("build/bin/p2p", 1)
        self.generated = self.folder / "build/commit.cc"
        (self.folder / "print.cmake").write_text(f'include("{ROOT}/cmake/package_version.cmake")\n'
                                                 f'p2p_package_version(v 0.2.0 "{self.folder}/build")\nmessage(STATUS ${{v}})\n')
        self.call("git", "init")
        self.call("git", "add", ".")

    def call(self, *command, **env):
        return subprocess.run(command, cwd=self.source, env={**self.env, **env}, check=True, capture_output=True,
                              text=True).stdout.strip()

    def commit(self, time):
        self.call("git", "-c", "user.name=a", "-c", "user.email=a@p2p.example", "commit", "--allow-empty", "-am", "change",
                  GIT_COMMITTER_DATE=f"{time} +0000")
        return self.version(self.source)

    def version(self, source, built=NOW):
        os.utime(self.binary, (built, built))
        self.call("cmake", f"-DSOURCE={source}", f"-DOUTPUT={self.folder}/build", "-P", ROOT / "cmake/revision.cmake")
        return self.call("cmake", "-P", self.folder / "print.cmake").split()[1]

    def assert_ascending(self, *versions):
        for older, newer in zip(versions, versions[1:]):
            self.assertEqual(subprocess.call(["dpkg", "--compare-versions", older, "lt", newer]), 0, (older, newer))
            if shutil.which("rpm"):
                self.assertEqual(self.call("rpm", "--eval", f"%{{lua:print(rpm.vercmp('{older}', '{newer}'))}}"), "-1", (older, newer))

    def test_the_program_prints_its_version(self):
        self.assertRegex(self.call(BINARY, "--version"), r"^p2p (?!0\.1\.0)\d+\.\d+\.\d+( \([0-9a-f]{7}(-dirty)?\))?$")

    def test_the_changelog_ascends_to_the_programs_version(self):
        versions = re.findall(r"(?m)^p2p \((.+)\)", (ROOT / "tools/deploy/debian/changelog").read_text())
        self.assertEqual(versions[0], self.call(BINARY, "--version").split()[1])
        self.assert_ascending(f"{versions[1]}+{NOW}", f"{versions[0]}+{NOW - 1}")

    def test_commits_ascend_within_one_second_and_with_a_wrong_clock(self):
        self.assert_ascending("0.1.0", *map(self.commit, [NOW] * 12 + [NOW - 500, NOW + 1]))

    def test_a_shallow_clone_and_an_archive_have_the_version_of_their_commit(self):
        self.commit(NOW)
        version = self.commit(NOW + 1)
        self.call("git", "clone", "--depth=1", self.source.as_uri(), "../shallow")
        self.call("sh", "-c", "git archive --prefix=archive/ HEAD | tar -x")
        self.commit(NOW + 2)
        self.assertEqual(self.version(self.folder / "shallow"), version)
        self.assertEqual(self.version(self.source / "archive"), version)

    def test_changed_and_unknown_sources_ascend_by_build_time(self):
        first = self.commit(NOW)
        (self.source / ".gitattributes").write_text("")
        self.assert_ascending(first, self.version(self.source, NOW + 8), self.version(self.source, NOW + 9), self.commit(NOW + 1))
        shutil.rmtree(self.source / ".git")
        self.assert_ascending(first, self.version(self.source, NOW + 8), self.version(self.source, NOW + 9))
        self.assertIn('return "";', self.generated.read_text())

    def test_only_a_new_commit_causes_a_recompilation(self):
        self.commit(NOW)
        os.utime(self.generated, (1, 1))
        self.version(self.source)
        self.assertEqual(self.generated.stat().st_mtime, 1)
        self.commit(NOW)
        self.assertIn(self.call("git", "rev-parse", "HEAD")[:7], self.generated.read_text())


if __name__ == "__main__":
    unittest.main()
