"""CMake uses a shared library if the static one does not link, and cpack then refuses to make a package."""

import os
import subprocess
import unittest

from tests.kit.checkout import ROOT
from tests.kit.harness import EndToEnd

# It fails as on Fedora without libstdc++-static, and as on Ubuntu 26.04, whose libcrypto.a needs a further library.
COMPILER = """#!/bin/sh
case " $* " in *" -static-libstdc++ "* | *"/libcrypto.a "*) exit 1 ;; esac
exec c++ "$@"
"""


class StaticLinking(EndToEnd):
    def call(self, *command):
        return subprocess.run(command, cwd=self.folder, env=os.environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def test_only_the_failing_libraries_are_shared(self):
        compiler = self.folder / "compiler"
        compiler.write_text(COMPILER)
        compiler.chmod(0o755)
        configured = self.call("cmake", "-S", ROOT, "-B", ".", "-G", "Ninja", "-DBUILD_TESTING=OFF", f"-DCMAKE_CXX_COMPILER={compiler}")
        self.assertEqual(configured.returncode, 0, configured.stdout)
        self.assertIn("Cannot link libstdc++ statically", configured.stdout)

        link = self.call("ninja", "-t", "commands", "-s", "bin/p2p").stdout
        self.assertRegex(link, r"/libcrypto\.so")
        self.assertRegex(link, r"/libsodium\.a")
        self.assertNotRegex(link, r"-static-libstdc|/libcrypto\.a")

        packed = self.call("cpack")
        self.assertNotEqual(packed.returncode, 0)
        self.assertIn("could not be linked statically: libstdc++, libcrypto", " ".join(packed.stdout.split()))


if __name__ == "__main__":
    unittest.main()
