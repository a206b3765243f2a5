"""./dev in a scratch repository, where the programs that it would run only record their arguments."""

import os
import pathlib
import pty
import re
import subprocess
import tempfile
import unittest

DEV = pathlib.Path(__file__).resolve().parents[2] / "dev"
RELEASES = "tests/released/releases.txt"
RECORDERS = ("sudo", "cmake", "ctest", "clang-format", "clang-tidy", "micromamba", "helm", "systemctl")
ANSWERS = {"id": "echo 1000", "dpkg-query": "true", "apt-cache": "echo Candidate: 1"}  # not root, and no package is installed
LARGE = {"docker-ce", "podman", "chromium-driver", "promtool"}


class Scratch(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.log = self.root / "calls"
        for name, body in ({name: f'echo {name} "$@" >>{self.log}' for name in RECORDERS} | ANSWERS).items():
            # A pipe into sudo must not break.
            self.write(f"bin/{name}", f'#!/bin/sh\n{body}\n[ "$1" != tee ] || cat >/dev/null\n').chmod(0o755)
        self.write("dev", DEV.read_text())
        self.write(RELEASES, "1cb07e5 0.1.0\n")
        self.write("build/release/compile_commands.json", "[]")

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def dev(self, *arguments, typed=None, code=0, logged=False):
        """Returns what it has run. With `typed`, it runs on a terminal, and self.shown is what appeared there."""
        self.log.write_text("")
        ours, theirs = pty.openpty()
        with open(ours, "r+b", buffering=0) as terminal, open(theirs, "r+b", buffering=0) as device:
            terminal.write((typed or "").encode())
            streams = {"stdin": subprocess.DEVNULL, "stderr": device} if typed is None else {"stdin": device, "stderr": device}
            streams |= {"stderr": subprocess.DEVNULL} if logged else {}
            done = subprocess.run(["bash", self.root / "dev", *arguments], env={"PATH": f"{self.root}/bin:{os.defpath}"}, timeout=60, **streams)
            device.write(b"END")
            self.shown = ""
            while not self.shown.endswith("END"):
                self.shown += terminal.read(4096).decode()
        self.assertEqual(done.returncode, code, self.shown)
        return self.log.read_text()


class Packages(Scratch):
    def installed(self, *arguments, **options):
        words = set(" ".join(re.findall(r"apt-get .* install (.*)", self.dev(*arguments, **options))).split())
        self.assertIn("g++", words)
        return words & LARGE

    def test_without_a_terminal_all_is_installed(self):
        self.assertEqual(self.installed("test"), LARGE)
        self.assertEqual(self.installed("prepare"), LARGE)

    def test_a_yes_installs_them(self):
        self.assertEqual(self.installed("test", typed="y\n"), LARGE)
        self.assertRegex(self.shown, "chromium.*docker.*podman.*prometheus")

    def test_a_no_is_remembered(self):
        self.assertEqual(self.installed("test", typed="n\n"), set())
        self.assertEqual(self.installed("test", "all", typed="y\n"), set())
        self.assertNotIn("[y/N]", self.shown)
        self.assertIn("To be asked again", self.shown)
        self.assertEqual(self.installed("test"), set())

    def test_it_asks_also_if_the_output_goes_to_a_log(self):
        self.assertEqual(self.installed("test", typed="n\n", logged=True), set())
        self.assertRegex(self.shown, "Install .*docker")

    def test_the_quick_tests_need_none(self):
        self.assertEqual(self.installed("test", "quick"), set())


class Selection(Scratch):
    def test_a_filter_stays_within_the_library_that_was_built(self):
        self.write("tests/storage/CMakeLists.txt", "p2p_test(\n  storage a_test.cc)")
        self.assertRegex(self.dev("test", "unit", "storage", "a|b"), r"(?s)--target storage_tests.* -R \^storage:\.\*\(a\|b\)\n")

    def test_a_mistyped_argument_is_refused(self):
        self.write("tests/net/CMakeLists.txt", "p2p_test(net a_test.cc)")
        for arguments in ("unit nett", "unit net -R x", "unit net x y", "quick -LE sim", "--quick", "quik"):
            self.assertNotIn("--test-dir", self.dev("test", *arguments.split(), code=1))


class FirstRun(Scratch):
    def steps(self, *arguments, code=0):
        return re.findall(r"^(?:cmake --build|ctest --test-dir) \S+ --parallel \d+(?: --output\S+ \S+)? ?(.*)", self.dev(*arguments, code=code), re.M)

    def test_two_runs_share_all_tests(self):
        first, *together, last = self.steps("test")
        self.assertEqual(first, "--target end_to_end_programs")
        self.assertCountEqual(together, ["", last.replace(" -E ", " -R ")])

    def test_a_failure_of_the_first_run_is_kept(self):
        failed = self.write("build/release/Testing/Temporary/LastTestsFailed.log", "")
        self.write("bin/ctest", f'#!/bin/sh\ncase "$*" in *" -R "*) echo 1:early >{failed}; exit 8 ;; esac\n')
        self.dev("test", code=8)
        self.assertEqual(failed.read_text(), "1:early\n")

    def test_a_unit_test_that_does_not_compile_fails_the_command(self):
        self.write("bin/cmake", '#!/bin/sh\ncase "$*" in --build*--target* | -S*) ;; *) echo no such member; exit 1 ;; esac\n')
        self.dev("test", code=1)
        self.assertIn("no such member", self.shown)

    def test_a_failed_installation_fails_the_command(self):
        self.write("bin/sudo", '#!/bin/sh\ncase "$*" in *podman*) exit 100 ;; tee*) cat >/dev/null ;; esac\n')
        self.assertEqual(self.steps("test", code=1), ["--target end_to_end_programs"])

    def test_later_runs_and_selections_are_not_split(self):
        self.assertEqual(self.steps("test", "-R", "x")[1:], ["", "-R x"])
        self.write("build/release/bin/base_tests", "")
        self.assertEqual(self.steps("test")[1:], ["", "-LE ^extended$"])


class Lint(Scratch):
    def commit(self):
        for command in ("init -q", "add -A . :!build :!calls", "-c user.name=test -c user.email=test@test commit -q --allow-empty -m test"):
            subprocess.run(["git", *command.split()], cwd=self.root, check=True, env={"PATH": os.defpath})
        return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=self.root, text=True).strip()

    def linted(self, mode):
        return set(re.findall(r"^clang-tidy .* lib/a/(\w+)\.cc$", self.dev("lint", mode), re.M))

    def test_changed_files_and_those_that_include_them_are_checked(self):
        first = self.commit()
        for name, included in {"used.h": "", "user.cc": "a/used.h", "edited.cc": "", "other.cc": ""}.items():
            self.write(f"lib/a/{name}", f'#include "{included}"\n')
        self.write("dev", re.sub(r"(?<=LINTED_SINCE=)\w+", first, DEV.read_text()))
        self.write(RELEASES, f"# a comment\n{first} 0.1.0\n{self.commit()} 0.2.0\n")
        self.assertEqual(self.linted("changed"), set())
        for name in ("used.h", "edited.cc"):
            self.write(f"lib/a/{name}", "// changed\n")
        self.assertEqual(self.linted("changed"), {"user", "edited"})
        self.assertEqual(self.linted("new"), {"user", "edited", "other"})
        self.write(".clang-tidy", "")
        self.commit()
        self.assertEqual(self.linted("changed"), {"user", "edited", "other"})


if __name__ == "__main__":
    unittest.main()
