"""The files in build/package, unpacked outside the checkout. `./dev package --check` runs this, and ctest does not.

P2P_ARCH is their architecture. Packages for another one run under qemu, against this machine's binary.
"""

import os
import platform
import re
import unittest

from builds import ROOT, Builds, run, symbols_newer_than_oldest_glibc, unpack
import cp_test
from harness import BINARY

PACKAGES = ROOT / "build/package"
ARCH = os.environ.get("P2P_ARCH", "amd64")
MACHINE = {"amd64": "x86_64", "arm64": "aarch64"}[ARCH]
IS_CROSS = MACHINE != platform.machine()
DEB, RPM, TARBALL = f"p2p_*_{ARCH}.deb", f"p2p-*.{MACHINE}.rpm", f"p2p-*-linux-{MACHINE}.tar.gz"


def package(pattern):
    path, = PACKAGES.glob(pattern)
    return path


class Shipped(Builds):
    def program(self, pattern, page_bytes=4096):
        binary = unpack(package(pattern), self.folder / "unpacked") / "bin/p2p"
        if not IS_CROSS:
            return str(binary)
        # glibc puts thread-local data in the rest of the loader's last page, which qemu 7.2 takes for unmapped if pages are
        # large. With this tunable the data does not fit there.
        return self.launcher("emulated", f"qemu-{MACHINE}", "-L", ROOT / f"build/sysroot-{ARCH}", "-p", page_bytes,
                             "-E", "GLIBC_TUNABLES=glibc.rtld.optional_static_tls=65536", binary)

    def test_the_checksums_cover_all_packages(self):
        verified = re.findall(r"(?m)^(.*): OK$", run("sha256sum", "--check", "SHA256SUMS", cwd=PACKAGES, env={"LC_ALL": "C"}))
        self.assertEqual(sorted(verified), sorted(path.name for path in PACKAGES.glob("p2p*")))

    def test_they_need_only_glibc_2_34(self):
        self.assertIn("libc6 (>= 2.34)", run("dpkg-deb", "--field", package(DEB), "Depends"))
        self.assertIn("libc.so.6(GLIBC_2.34)(64bit)", run("rpm", "-qp", "--requires", package(RPM)))
        binary = unpack(package(TARBALL), self.folder / "unpacked") / "bin/p2p"
        self.assertEqual(symbols_newer_than_oldest_glibc(binary), [])

    def test_exceptions_unwind(self):
        self.assert_catches_exceptions(self.program(TARBALL))

    def test_the_deb_fetches(self):
        self.assert_transfers(BINARY, self.program(DEB))

    def test_the_deb_seeds(self):
        self.assert_transfers(self.program(DEB), BINARY)

    def test_the_rpm_seeds_and_fetches(self):
        program = self.program(RPM)
        self.assert_transfers(program, program)

    def test_the_tarball_seeds_and_fetches(self):
        program = self.program(TARBALL, page_bytes=65536)  # under qemu, as on some arm64 kernels
        self.assert_transfers(program, program)


@unittest.skipIf(IS_CROSS, "cp runs its own binary on the hosts")
class Cp(cp_test.Copies):
    def assert_copies_with(self, binary):
        self.binary = str(binary)
        for host in self.cp(self.source, "a,b:."):
            self.assert_same(self.source, self.hosts / host / "model")
        sent, = self.hosts.glob("cache/p2p/bin/*")
        self.assertEqual(run(sent, "version"), run(binary, "version"))

    def test_the_deb(self):
        self.assert_copies_with(unpack(package(DEB), self.folder / "unpacked") / "bin/p2p")

    @unittest.skipUnless(os.geteuid() == 0, "rpm --root needs root")
    def test_the_rpm_in_an_empty_root(self):
        """The root has no shell for the scripts; package_test.py runs those."""
        rpm = ("rpm", "--root", self.folder / "root")
        run(*rpm, "--install", "--nodeps", "--noscripts", package(RPM))
        self.assertEqual(run(*rpm, "--verify", "--nodeps", "p2p"), "")
        self.assert_copies_with(self.folder / "root/usr/bin/p2p")


if __name__ == "__main__":
    unittest.main()
