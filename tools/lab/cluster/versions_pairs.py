"""The pairs of versions that the versions lab sends."""

import pathlib
import random
import shutil
import sys
import sysconfig
from typing import NamedTuple

from tools.lab.bench.mount import DEBIAN_PYTHON
from tools.lab.bench.real_trees import make_venv
from tools.lab.cluster import network
from tools.lab.cluster.change_folder import KIB, MIB
from tools.lab.cluster.trees import remove_tree
from tools.lab.cluster.versions_rows import GO, NODEJS

CONDA_VERSIONS = {GO: ("1.26.2", "1.26.3"), NODEJS: ("20.19.5", "20.20.2")}
VENV_BYTES, VENV_FILES, EDITED_FILES, INSERTED_BYTES = 36 * MIB, 900, 4, 32 * KIB
SMALL_FILE_SIZES, LIBRARY_SIZES = range(KIB, 8 * KIB), range(256 * KIB, 4 * MIB)


class Pair(NamedTuple):
    old: pathlib.Path
    new: pathlib.Path


def conda_pair(package: str, folder: pathlib.Path) -> Pair:
    """Installs the versions that `folder` lacks."""
    old, new = (installed(package, version, folder) for version in CONDA_VERSIONS[package])
    return Pair(old, new)


def installed(package: str, version: str, folder: pathlib.Path) -> pathlib.Path:
    """Every version is installed at one path and then renamed, because conda writes that path into the files."""
    target, prefix = folder / f"{package}-{version}", folder / "installing"
    if target.is_dir():
        return target
    if not shutil.which("micromamba"):
        raise network.CannotRun(f"it needs {target}, or micromamba to install it")

    print(f"installing {package} {version} into {target}", file=sys.stderr)
    folder.mkdir(parents=True, exist_ok=True)
    remove_tree(prefix, ignore_errors=True)
    network.run("micromamba", "create", "-y", "-q", "--no-deps", "--always-copy", "-p", str(prefix), "-c", "conda-forge", f"{package}=={version}")
    remove_tree(prefix / "conda-meta")  # conda's records are not part of the software
    return prefix.rename(target)


def regular_files(folder: pathlib.Path, pattern: str) -> list[pathlib.Path]:
    return sorted(path for path in folder.glob(pattern) if path.is_file() and not path.is_symlink())


def venv_pair(folder: pathlib.Path) -> Pair:
    """The interpreter and some of the system's shared libraries stand in for a venv's compiled packages."""
    old, new = folder / "old", folder / "new"
    make_venv(old, folder)
    native = next(old.glob("lib/*/site-packages")) / "native"
    native.mkdir()
    binary = pathlib.Path(shutil.copy(DEBIAN_PYTHON, native / "core.so"))

    libraries = regular_files(pathlib.Path("/usr/lib", sysconfig.get_config_var("MULTIARCH") or ""), "*.so*")
    for library in (path for path in libraries if path.stat().st_size in LIBRARY_SIZES):
        files = regular_files(old, "**/*")
        for surplus in [path for path in files if path.suffix == ".pyc"][:max(0, len(files) - VENV_FILES)]:
            surplus.unlink()
        if sum(path.stat().st_size for path in files if path.exists()) >= VENV_BYTES:
            break
        shutil.copy(library, native)

    shutil.copytree(old, new, symlinks=True)
    change_venv(new, new / binary.relative_to(old))
    return Pair(old, new)


def change_venv(venv: pathlib.Path, binary: pathlib.Path) -> None:
    rng = random.Random(1)
    small = [path for path in regular_files(venv, "**/*.py") if path.stat().st_size in SMALL_FILE_SIZES]
    *edited, model = rng.sample(small, EDITED_FILES + 1)
    for path in edited:
        path.write_bytes(path.read_bytes().replace(b"\n", b"\n# This line is new.\n", 1))
    model.with_name("added.py").write_bytes(model.read_bytes().swapcase())

    data = binary.read_bytes()
    binary.write_bytes(data[:len(data) // 2] + rng.randbytes(INSERTED_BYTES) + data[len(data) // 2:])
