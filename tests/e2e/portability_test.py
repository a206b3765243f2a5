"""The binary runs with the glibc and libcurl of RHEL 9, the oldest supported system."""

import pathlib
import platform
import shutil
import unittest

from builds import OLDEST_LIB64, OLDEST_LIBRARIES, Builds, run, symbols_newer_than_oldest_glibc
from harness import BINARY, OK, USAGE

IS_NEWER_THAN_DEBIAN_12 = tuple(map(int, platform.libc_ver()[1].split("."))) > (2, 36)


@unittest.skipIf(IS_NEWER_THAN_DEBIAN_12, "a binary that is built with a glibc newer than Debian 12's needs that glibc")
class Glibc(Builds):
    def oldest(self):
        loader = OLDEST_LIB64 / "ld-linux-x86-64.so.2"
        if not loader.exists() or platform.machine() != "x86_64":
            self.skipTest("there is no glibc 2.34 for x86-64 here; ./dev test installs it by micromamba")
        self.assertIn("version 2.34", run(loader, "--version"))
        return self.launcher("oldest", loader, "--library-path", f"{OLDEST_LIB64}:{OLDEST_LIBRARIES}/lib", BINARY)

    def test_no_symbol_is_newer_than_2_34(self):
        self.assertEqual(symbols_newer_than_oldest_glibc(BINARY), [], "see cmake/glibc_compat.c")

    def test_exceptions_unwind_on_2_34(self):
        self.assert_catches_exceptions(self.oldest())

    def test_an_agent_fetches_from_peers_and_from_a_url_on_2_34(self):
        oldest = self.oldest()
        host = self.assert_transfers(oldest, oldest)
        file = self.random_file("file.bin", 300_000)
        host.run("fetch", self.serve_url(file).url, "-o", "downloaded.bin")
        self.assert_same(file, self.folder / "downloaded.bin")
        mapped = pathlib.Path(f"/proc/{host.agent.process.pid}/maps").read_text()
        for library in (OLDEST_LIB64 / "libc.so.6", OLDEST_LIBRARIES / "lib/libcurl.so.4"):
            self.assertIn(str(library.resolve()), mapped)


class Libcurl(Builds):
    def test_one_that_lacks_functions_is_refused_with_the_minimum_version(self):
        mapped = pathlib.Path("/proc/self/maps").read_text().split()
        shutil.copy(next(path for path in mapped if path.endswith("/libm.so.6")), self.folder / "libcurl.so.4")
        origin = self.serve_url(self.random_file("file.bin", 10))
        process = self.run_p2p("fetch", origin.url, "-o", "copy", "--no-agent", env={"LD_LIBRARY_PATH": str(self.folder)})
        self.assertEqual(process.wait(), USAGE)
        self.assertRegex(process.error_text(), r"libcurl.*too old.*7\.68")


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
