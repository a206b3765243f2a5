"""The files in build/package, unpacked outside the checkout. `./dev package --check` runs this, and ctest does not.

P2P_ARCH is their architecture. Packages for another one run under qemu, against this machine's binary.
"""

import os
import platform
import re
import shutil
import subprocess
import unittest

from tests.e2e.cp import cp_test
from tests.e2e.support.builds import Builds, glibc_needed_by, run, unpack
from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY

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

    def test_they_need_only_glibc_2_28(self):
        self.assertIn("libc6 (>= 2.28)", run("dpkg-deb", "--field", package(DEB), "Depends"))
        self.assertIn("libc.so.6(GLIBC_2.28)(64bit)", run("rpm", "-qp", "--requires", package(RPM)))
        self.assertNotIn("aarch64" if ARCH == "amd64" else "x86-64", run("rpm", "-qp", "--requires", package(RPM)))
        binary = unpack(package(TARBALL), self.folder / "unpacked") / "bin/p2p"
        self.assertEqual(glibc_needed_by(binary), "2.28")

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


# Since Linux 6.7, a user namespace can have its own binfmt_misc. The magic is the ELF machine of arm64.
WITH_QEMU = ("unshare", "--map-root-user", "--mount", "sh", "-ec", r"""mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
    printf %s ':arm64:M:18:\xb7\x00::/usr/bin/qemu-aarch64:' >/proc/sys/fs/binfmt_misc/register
    exec "$@" """, "sh", "env", f"QEMU_LD_PREFIX={ROOT}/build/sysroot-arm64")


class Cp(Builds, cp_test.Copies):
    def setUp(self):
        super().setUp()
        self.prefix = WITH_QEMU if IS_CROSS else ()
        if subprocess.run([*self.prefix, "true"], capture_output=True).returncode:
            self.skipTest("running binaries of arm64 needs user namespaces and Linux 6.7")
        for host in ("a", "b"):
            self.login(host, f'mkdir -p bin; echo "echo Linux {MACHINE}" >bin/uname; chmod +x bin/uname; PATH=$PWD/bin:$PATH')

    def assert_copies_with(self, binary):
        self.binary = self.launcher("launcher", *self.prefix, binary)
        for host in self.cp(self.source, "a,b:."):
            self.assert_same(self.source, self.hosts / host / "model")
        sent, = self.hosts.glob("cache/p2p/bin/*")
        self.assertEqual(run(*self.prefix, sent, "version"), run(*self.prefix, binary, "version"))

    if IS_CROSS:
        def test_hosts_of_both_architectures(self):
            folder = unpack(package(DEB), self.folder / "unpacked") / "bin"
            native = folder / f"p2p-{platform.machine()}"
            if not native.exists():  # it is there after --arch both
                shutil.copy(BINARY, native)
            (folder / f"p2p-{MACHINE}").symlink_to("p2p")
            for binary in (folder / "p2p", native):
                self.binary = self.launcher("launcher", *self.prefix, binary)
                for host in self.cp(self.source, f"a,native:{binary.name}"):
                    self.assert_same(self.source, self.hosts / host / binary.name / "model")
                self.assertEqual(len({path.read_bytes()[18] for path in self.hosts.glob("cache/p2p/bin/*")}), 2)
                shutil.rmtree(self.hosts / "cache")

    def test_the_deb(self):
        self.assert_copies_with(unpack(package(DEB), self.folder / "unpacked") / "bin/p2p")

    @unittest.skipUnless(os.geteuid() == 0, "rpm --root needs root")
    def test_the_rpm_in_an_empty_root(self):
        """The root has no shell for the scripts; package_test.py runs those."""
        rpm = ("rpm", "--root", self.folder / "root")
        run(*rpm, "--install", "--nodeps", "--noscripts", "--ignorearch", package(RPM))
        self.assertEqual(run(*rpm, "--verify", "--nodeps", "p2p"), "")
        self.assert_copies_with(self.folder / "root/usr/bin/p2p")


if __name__ == "__main__":
    unittest.main()
