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
        self.write("build/demo/build.ninja", "")
        self.write("tools/demo.sh", "").chmod(0o755)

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
        self.assertEqual(self.installed("test", "all"), LARGE)
        self.assertEqual(self.installed("prepare"), LARGE)

    def test_a_yes_installs_them(self):
        self.assertEqual(self.installed("test", "all", typed="y\n"), LARGE)
        self.assertRegex(self.shown, "chromium.*docker.*podman.*prometheus")

    def test_a_no_is_remembered(self):
        self.assertEqual(self.installed("test", "all", typed="n\n"), set())
        self.assertEqual(self.installed("test", "all", typed="y\n"), set())
        self.assertNotIn("[y/N]", self.shown)
        self.assertIn("To be asked again", self.shown)
        self.assertEqual(self.installed("test", "all"), set())

    def test_it_asks_also_if_the_output_goes_to_a_log(self):
        self.assertEqual(self.installed("test", "all", typed="n\n", logged=True), set())
        self.assertRegex(self.shown, "Install .*docker")

    def test_the_short_tests_ask_nothing_and_install_what_the_demo_does(self):
        demo, test = (re.findall(r"apt-get .* install .*", self.dev(command, typed="")) for command in ("demo", "test"))
        self.assertEqual(test, demo)
        self.assertNotIn("[y/N]", self.shown)
        self.assertEqual(self.installed("test"), set())


class Selection(Scratch):
    def test_a_filter_stays_within_the_library_that_was_built(self):
        self.write("tests/storage/CMakeLists.txt", "p2p_test(\n  storage a_test.cc)")
        self.assertRegex(self.dev("test", "unit", "storage", "a|b"), r"(?s)--target storage_tests.* -R \^storage:\.\*\(a\|b\)\n")

    def test_a_mistyped_argument_is_refused(self):
        self.write("tests/net/CMakeLists.txt", "p2p_test(net a_test.cc)")
        for arguments in ("unit nett", "unit net -R x", "unit net x y", "quick", "--quick", "quik"):
            self.assertNotIn("--test-dir", self.dev("test", *arguments.split(), code=1))


class Builds(Scratch):
    def steps(self, *arguments, code=0):
        calls = re.sub(r" (--parallel \d+|--output-junit \S+|--output-on-failure|--no-tests=error|--progress)", "", self.dev(*arguments, code=code))
        return re.findall(r"^(?:cmake --build|ctest --test-dir) (.*)", calls, re.M)

    def test_the_short_tests_share_the_build_of_the_demo(self):
        self.assertEqual(self.steps("demo"), ["build/demo --target p2p"])
        self.assertEqual(self.steps("test"), ["build/demo --target short_test_programs", "build/demo -L ^short$"])
        self.assertNotIn("cmake -S", self.log.read_text())

    def test_the_short_tests_use_an_existing_optimised_build(self):
        self.write("build/release/bin/p2p", "").chmod(0o755)
        self.assertEqual(self.steps("test"), ["build/release --target short_test_programs", "build/release -L ^short$"])

    def test_a_failed_short_test_fails_the_command(self):
        self.write("bin/ctest", "#!/bin/sh\nexit 8\n")
        self.dev("test", code=8)
        self.assertIn("./dev test all", self.shown.splitlines()[-2])

    def test_other_selections_use_the_optimised_build(self):
        self.assertEqual(self.steps("test", "-R", "x"), ["build/release", "build/release -R x"])
        self.assertEqual(self.steps("test", "all"), ["build/release --target all labs", "build/release"])

    def test_a_failed_installation_fails_the_command(self):
        self.write("bin/sudo", '#!/bin/sh\ncase "$*" in *podman*) exit 100 ;; tee*) cat >/dev/null ;; esac\n')
        self.assertEqual(self.steps("test", "all", code=1), ["build/release --target all labs"])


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
