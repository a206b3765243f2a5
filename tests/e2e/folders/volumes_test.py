"""Neither p2p nor its scripts delete or move a volume that is mounted inside a tree."""

import subprocess
import unittest

from tests.kit.checkout import ROOT, python_command
from tests.kit.harness import BINARY, EXISTS, OK, EndToEnd
from tests.kit.waiting import DEADLINE


class Volumes(EndToEnd):
    def setUp(self):
        super().setUp()
        self.rows = self.random_file("volume/rows", 100)

    def with_mount(self, source, point, *command, env=None):
        """Runs the command in a mount namespace in which `source` is bound to `point`."""
        done = subprocess.run(["unshare", "-rm", "sh", "-ec", 'mount --bind "$1" "$2"; shift 2; exec "$@"', "sh",
                               source, point, *command], cwd=self.folder, capture_output=True, text=True,
                              env={**self.env, "P2P_NO_AGENT": "1", **(env or {})}, timeout=DEADLINE)
        self.assertEqual(self.rows.stat().st_size, 100)
        return done

    def test_overwrite_refuses_a_tree_with_a_mount_inside(self):
        _, link = self.seed(self.random_file("new/program", 10).parent, "--no-agent")
        old = self.random_file("app/data/file", 20)
        for source, point in (("volume", "app/data"), ("volume/rows", "app/data/file")):
            done = self.with_mount(source, point, BINARY, "fetch", link, "-o", "app", "--overwrite", "--listen", "127.0.0.1:0")
            self.assertEqual(done.returncode, EXISTS, done.stderr)
            self.assertIn(f"{point} is a mount point", done.stderr)
            self.assertTrue(old.exists())
            self.assertEqual(list(self.folder.glob(".app*")), [])

    def test_purging_the_package_leaves_volumes(self):
        state = "a [host]/var/lib/p2p"
        for point in (state, f"{state}/store/a\\b c\nd"):
            plain = self.random_file(f"{state}/store/.plain/file", 1)
            (self.folder / point).mkdir(exist_ok=True)
            done = self.with_mount("volume", point, "sh", ROOT / "tools/deploy/debian/postrm", "purge",
                                   env={"DPKG_ROOT": str(self.folder / "a [host]")})
            self.assertEqual(done.returncode, OK, done.stderr)
            self.assertIn("is a mount point", done.stderr)
            self.assertEqual(plain.exists(), point == state)

    def test_labs_leave_volumes(self):
        self.random_file("a lab/disk/file", 1)
        self.random_file("a/file", 1)
        program = "from tools.lab.cluster import trees; trees.remove_tree('a'); trees.remove_tree('a lab')"
        done = self.with_mount("volume", "a lab/disk", *python_command("-c", program))
        self.assertIn("disk is a mount point", done.stderr)
        self.assertFalse((self.folder / "a").exists())


if __name__ == "__main__":
    unittest.main()
