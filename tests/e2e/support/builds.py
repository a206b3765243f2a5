"""Makes and unpacks packages, and runs transfers between two builds of p2p."""

import functools
import os
import re
import shlex
import subprocess

from tests.kit.checkout import ROOT
from tests.kit.harness import OK, USAGE
from tests.kit.hosts import Host, Hosts

# ./dev installs these.
OLD_GLIBC = ROOT / f"build/glibc-2.28-{os.uname().machine}/{os.uname().machine}-conda-linux-gnu/sysroot/lib64"
OLD_LIBCURL = ROOT / "build/libcurl-7.61/lib"


def run(*command, **how):
    result = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False, **how)
    if result.returncode != 0:
        raise AssertionError(f"{command}: exit code {result.returncode}: {result.stdout[-2000:]}{result.stderr[-2000:]}")
    return result.stdout


def pack(build, generator, folder, *flags):
    run("cpack", "-G", generator, "-B", folder, *flags, cwd=build)
    package, = (path for path in folder.iterdir() if path.suffix in (".deb", ".rpm", ".gz"))
    return package


def unpack(package, folder):
    """Returns the folder that contains bin/."""
    folder.mkdir()
    if package.suffix == ".deb":
        run("dpkg-deb", "--extract", package, folder)
    elif package.suffix == ".rpm":
        run("sh", "-c", 'rpm2archive - <"$0" | tar -xz', package, cwd=folder)
    else:
        run("tar", "-xf", package, cwd=folder)
    return next(folder.glob("*/bin")).parent


def glibc_needed_by(binary):
    return "2." + max(re.findall(r"GLIBC_2\.(\d+)", run("readelf", "--version-info", binary)), key=int)


@functools.cache
def is_sanitized(binary):
    return re.search(r"lib[at]san\.so", run("readelf", "--dynamic", binary)) is not None


class Builds(Hosts):
    def launcher(self, name, *command):
        """A script that runs the command, for use in place of the binary."""
        script = self.folder / name
        script.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
        script.chmod(0o755)
        return str(script)

    def assert_catches_exceptions(self, binary):
        """The flag parser throws on an unknown flag. Without a working unwinder the process would abort."""
        process = self.start("seed", "--no-such-flag", binary=binary)
        self.assertEqual(process.wait(), USAGE, process.error_text())
        self.assertIn("--no-such-flag", process.error_text())

    def assert_transfers(self, seeder, fetcher):
        """`seeder` runs a tracker with a cluster key and seeds a folder. `fetcher` gets it through its own agent, which is returned."""
        source = self.random_folder("source", 100_000, ("a.bin", "größe/日本.bin", "zebra.bin"))
        (source / "log.txt").write_text("".join(f"line {number}\n" for number in range(200_000)))
        (source / "link").symlink_to("a.bin")
        self.binary = seeder
        self.start_cluster(key=True)
        link = self.serve_link(source)[1]
        content = self.publisher.run("inspect", "--json", source).json_lines()[0]["content"]

        self.binary = fetcher
        host = Host(self, "fetcher").start_agent(*self.network_flags)
        # The relay may see nothing: if a dial is slow, the seeder connects to the fetcher itself.
        wire_bytes = host.run("fetch", link, "-o", "copy", "--json").json_lines()[-1]["bytes_wire"]
        self.assert_same(source, self.folder / "copy")
        self.assertIn("source", host.listed())
        self.assertEqual(host.run("inspect", "--json", source).json_lines()[0]["content"], content)
        self.assertTrue(300_000 < wire_bytes < os.path.getsize(source / "log.txt"), f"{wire_bytes} bytes: not compressed")
        self.assertEqual(self.seeder.stop(), OK)
        return host
