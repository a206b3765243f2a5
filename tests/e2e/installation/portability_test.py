"""The binary runs with the glibc and libcurl of RHEL 8, the oldest supported system."""

import pathlib
import platform
import re
import shutil
import unittest

from tests.e2e.cp.cp_test import Copies
from tests.e2e.support.builds import OLD_GLIBC, OLD_LIBCURL, Builds, glibc_needed_by, run
from tests.kit.harness import BINARY, OK, UNREACHABLE, USAGE
from tests.kit.object_stores import Mock

IS_NEWER_THAN_DEBIAN_12 = tuple(map(int, platform.libc_ver()[1].split("."))) > (2, 36)


@unittest.skipIf(IS_NEWER_THAN_DEBIAN_12, "a binary that is built with a glibc newer than Debian 12's needs that glibc")
class Glibc(Builds, Copies):
    def oldest(self):
        """A copy of the binary that loads the old libraries, also after `cp` has sent it."""
        if not (OLD_GLIBC.exists() and OLD_LIBCURL.exists() and shutil.which("patchelf")):
            self.skipTest("this needs glibc 2.28, libcurl 7.61 and patchelf; ./dev test all installs them, the first two by micromamba")
        run("strip", BINARY, "-o", self.folder / "p2p")
        run("patchelf", "--set-interpreter", OLD_GLIBC / "ld-2.28.so", "--force-rpath", "--set-rpath", f"{OLD_GLIBC}:{OLD_LIBCURL}",
            self.folder / "p2p")
        return str(self.folder / "p2p")

    def test_no_symbol_is_too_new(self):
        self.assertEqual(glibc_needed_by(BINARY), "2.28" if OLD_GLIBC.exists() else "2.34", "see cmake/old_glibc.cmake")

    def test_cp(self):
        self.binary = self.oldest()
        for host in self.cp(self.source, "a,b:."):
            self.assert_same(self.source, self.hosts / host / "model")

    @unittest.skipUnless(shutil.which("strace"), "there is no strace here")
    def test_a_pause_does_not_depend_on_the_wall_clock(self):
        server = Mock({})
        self.addCleanup(server.close)
        server.respond = lambda request: request.reply(503)
        self.binary = self.launcher("traced", "strace", "-f", "-e", "trace=futex", "-o", self.folder / "calls", self.oldest())
        self.assertEqual(self.run_p2p("fetch", server.url + "/file", "--no-agent", "--stall-timeout", "2s").wait(), UNREACHABLE)
        timed = re.findall(r"(FUTEX_WAIT\S*) .*tv_sec", (self.folder / "calls").read_text())
        self.assertEqual(set(timed), {"FUTEX_WAIT_PRIVATE,"})

    def test_exceptions_unwind(self):
        self.assert_catches_exceptions(self.oldest())

    def test_an_agent_fetches_from_peers_and_from_a_url(self):
        oldest = self.oldest()
        host = self.assert_transfers(oldest, oldest)
        file = self.random_file("file.bin", 300_000)
        host.run("fetch", self.serve_url(file).url, "-o", "downloaded.bin")
        self.assert_same(file, self.folder / "downloaded.bin")
        mapped = pathlib.Path(f"/proc/{host.agent.process.pid}/maps").read_text()
        for library in (OLD_GLIBC / "libc.so.6", OLD_LIBCURL / "libcurl.so.4"):
            self.assertIn(str(library.resolve()), mapped)


class Libcurl(Builds):
    def test_one_that_lacks_functions_is_refused_with_the_minimum_version(self):
        mapped = pathlib.Path("/proc/self/maps").read_text().split()
        shutil.copy(next(path for path in mapped if path.endswith("/libm.so.6")), self.folder / "libcurl.so.4")
        origin = self.serve_url(self.random_file("file.bin", 10))
        process = self.run_p2p("fetch", origin.url, "-o", "copy", "--no-agent", env={"LD_LIBRARY_PATH": str(self.folder)})
        self.assertEqual(process.wait(), USAGE)
        self.assertRegex(process.error_text(), r"libcurl.*too old.*7\.61")


class Libgcrypt(Builds):
    def test_a_host_without_it_uses_another_cipher(self):
        if " aes " not in pathlib.Path("/proc/cpuinfo").read_text():
            self.skipTest("this machine has no AES instructions")
        mapped = pathlib.Path("/proc/self/maps").read_text().split()
        shutil.copy(next(path for path in mapped if path.endswith("/libm.so.6")), self.folder / "libgcrypt.so.20")
        source = self.random_file("file.bin", 300_000)
        link = self.serve_link(source)[1]
        for cipher, env in (("AES-256-OCB", {}), ("AES-256-GCM", {"LD_LIBRARY_PATH": str(self.folder)})):
            process = self.run_p2p("-v", "fetch", link, "-o", cipher, "--no-agent", env=env)
            self.assertEqual(process.wait(), OK, process.error_text())
            self.assertIn(f"({cipher})", process.error_text())
            self.assert_same(source, self.folder / cipher)


if __name__ == "__main__":
    unittest.main()
