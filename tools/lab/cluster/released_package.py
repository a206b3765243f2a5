"""The Debian package of a release, from its binary and its commit's packaging, without compiling p2p."""

import lzma
import os
import pathlib
import subprocess

from tests.kit.checkout import ROOT
from tests.kit.releases import VERSIONS
from tools.lab.cluster.network import CannotRun

# The released binary replaces the placeholder before cpack runs.
PROJECT = """cmake_minimum_required(VERSION 3.22)
project(p2p VERSION {version} LANGUAGES C)
file(WRITE placeholder.c "int main(void) {{}}")
add_executable(p2p placeholder.c)
set(CMAKE_SKIP_INSTALL_ALL_DEPENDENCY ON)
add_subdirectory(tools/deploy)
"""


def make(commit: str, folder: pathlib.Path) -> pathlib.Path:
    """Returns the package. The release's `p2p` and `tools/deploy` stay in the folder."""
    binary = pathlib.Path(os.environ.get("P2P_RELEASED", ROOT.parent / "shared/release")) / f"p2p-{commit}.xz"
    if not binary.exists():
        raise CannotRun(f"there is no released binary at {binary}; P2P_RELEASED may name its folder")
    sources = subprocess.run(["git", "archive", commit, "tools/deploy", "cmake", "CHANGELOG.md"], cwd=ROOT, capture_output=True)
    if sources.returncode != 0:
        raise CannotRun(f"commit {commit} is not in this clone")
    folder.mkdir()
    subprocess.run(["tar", "-x"], input=sources.stdout, cwd=folder, check=True)
    (folder / "CMakeLists.txt").write_text(PROJECT.format(version=VERSIONS[commit]))
    subprocess.run(["cmake", f"-DSOURCE={folder}", f"-DOUTPUT={folder}", "-P", folder / "cmake/revision.cmake"], check=True)
    subprocess.run(["cmake", "-G", "Ninja", "."], cwd=folder, check=True, stdout=subprocess.DEVNULL)
    (folder / "p2p").write_bytes(lzma.decompress(binary.read_bytes()))
    (folder / "p2p").chmod(0o755)
    subprocess.run(["cpack"], cwd=folder, check=True, stdout=subprocess.DEVNULL)
    return next(folder.glob("*.deb"))
