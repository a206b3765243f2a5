#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../tests/env.sh" python3 -B "$0" "$@"'
"""Builds the OCI image of p2p without a container engine, and prints the path of its archive.

The first layer has files of Debian 12: the packages that the Containerfile names, a shell and basic tools, but no package manager.
It is built at most once a day. The second layer has p2p. No program of the image is run, so any architecture can be built.
"""

import argparse
import datetime
import fnmatch
import io
import os
import pathlib
import re
import subprocess
import sys
import tarfile
import tempfile

from tests.kit.checkout import ROOT
from tools.kubernetes.oci import Image, Layer, tar_of

CONTAINERFILE = ROOT / "tools/deploy/kubernetes/Containerfile"
SUITE = "bookworm"
BASE_PACKAGES = ("base-files", "coreutils", "dash", "grep", "tar", "util-linux")  # the Containerfile's base image has these
LEFT_OUT = ("dev/*", "etc/apt", "etc/apt/*", "etc/hostname", "etc/resolv.conf", "usr/lib/*/gconv/*", "usr/share/doc/*/*", "usr/share/info/*",
            "usr/share/locale/*", "usr/share/man/*", "var/cache/*", "var/lib/apt/*", "var/log/*")
KEPT = "usr/share/doc/*/copyright"
# Vulnerability scanners read the list of packages, which extraction alone does not write.
WRITE_STATUS = ('for deb in "$1"/var/cache/apt/archives/*.deb; do dpkg-deb --field "$deb" && printf "Status: install ok installed\\n\\n"; done '
                '>"$1/packages"')
ARCHITECTURES = {62: "amd64", 183: "arm64"}  # by e_machine of the ELF header


class BuildError(Exception):
    pass


def run(*command: object) -> bytes:
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True)
    except OSError as error:
        raise BuildError(f"cannot run {words[0]}: {error.strerror}") from error
    if done.returncode != 0:
        raise BuildError(f"{words[0]} exited with code {done.returncode}: {done.stderr.decode(errors='replace').strip()[-1500:]}")
    return done.stdout


def packages() -> list[str]:
    return sorted([*BASE_PACKAGES, *re.findall(r'^ARG PACKAGES="(.*)"$', CONTAINERFILE.read_text(), re.M)[0].split()])


def base_entry(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    name = entry.name.removeprefix("./")
    if any(fnmatch.fnmatch(name, pattern) for pattern in LEFT_OUT) and not fnmatch.fnmatch(name, KEPT):
        return None
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    entry.mode = 0o1777 if name in ("tmp", "var/tmp") else entry.mode & 0o755 | (0o555 if entry.isdir() else 0o444)
    return entry


def base_tar(architecture: str) -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)  # apt downloads as another user
        root = pathlib.Path(folder, "root")
        sources = run(ROOT / "dev", "internal-debian-sources", SUITE).decode().splitlines()
        run("mmdebstrap", "--variant=extract", f"--mode={'root' if os.geteuid() == 0 else 'chrootless'}", f"--architectures={architecture}",
            "--skip=check/qemu", f"--include={','.join(packages())}", f"--extract-hook={WRITE_STATUS}", SUITE, root, *sources)
        # The packages' installation scripts would write these files.
        (root / "var/lib/dpkg").mkdir(parents=True, exist_ok=True)
        (root / "packages").rename(root / "var/lib/dpkg/status")
        roots = sorted((root / "usr/share/ca-certificates").rglob("*.crt"))
        (root / "etc/ssl/certs/ca-certificates.crt").write_bytes(b"".join(path.read_bytes().rstrip() + b"\n" for path in roots))
        (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\np2p:x:10001:10001::/var/lib/p2p:/bin/sh\n")
        (root / "etc/group").write_text("root:x:0:\np2p:x:10001:\n")
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            archive.add(root, ".", filter=base_entry)
        return buffer.getvalue()


def base_layer(architecture: str, cache: pathlib.Path) -> Layer:
    path = cache / f"base-{architecture}.tar"
    key = {"date": datetime.date.today().isoformat(), "packages": packages(), "recipe": pathlib.Path(__file__).read_text()}
    if not path.exists() or Image.read(path).config != key:
        print(f"image: extracting Debian {SUITE} for {architecture}", file=sys.stderr)
        cache.mkdir(parents=True, exist_ok=True)
        Image(architecture, key, (Layer.of(base_tar(architecture)),)).write(path.with_suffix(".new"))
        path.with_suffix(".new").rename(path)
    return Image.read(path).layers[0]


def files_of_package(package: pathlib.Path) -> dict[str, bytes]:
    with tempfile.TemporaryDirectory() as folder:
        run("dpkg-deb", "--extract", package, folder)
        root = pathlib.Path(folder)
        if not (root / "usr/bin/p2p").is_file():
            raise BuildError(f"{package} has no /usr/bin/p2p")
        return {str(path.relative_to(root)): path.read_bytes() for path in [root / "usr/bin/p2p", *sorted(root.glob("usr/share/doc/p2p/*"))]}


def files_of_binary(binary: pathlib.Path) -> dict[str, bytes]:
    with tempfile.TemporaryDirectory() as folder:
        stripped = pathlib.Path(folder, "p2p")
        run("strip", "-o", stripped, binary)
        return {"usr/bin/p2p": stripped.read_bytes(), "usr/share/doc/p2p/copyright": (ROOT / "tools/deploy/debian/copyright").read_bytes()}


def build(files: dict[str, bytes], cache: pathlib.Path) -> Image:
    binary = files["usr/bin/p2p"]
    architecture = ARCHITECTURES.get(int.from_bytes(binary[18:20], "little"))
    if not binary.startswith(b"\x7fELF") or not architecture:
        raise BuildError(f"p2p must be a Linux binary for {' or '.join(ARCHITECTURES.values())}")
    config = {"Entrypoint": ["/usr/bin/p2p"], "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
              "Labels": {"org.opencontainers.image.title": "p2p"}}
    return Image(architecture, config, (base_layer(architecture, cache), Layer.of(tar_of(files))))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--package", type=pathlib.Path, help="a Debian package of p2p; by default the one for this machine in build/deb")
    source.add_argument("--binary", type=pathlib.Path, help="a p2p binary for this machine, in place of a package")
    parser.add_argument("--output", type=pathlib.Path, help="the archive to write; build/image/p2p-ARCHITECTURE.tar by default")
    parser.add_argument("--push", metavar="REGISTRY/NAME:TAG", help="also push the image by skopeo, with the login of Docker or Podman")
    options = parser.parse_args()
    try:
        if not (options.binary or options.package):
            built = sorted(ROOT.glob(f"build/deb/p2p_*_{run('dpkg', '--print-architecture').decode().strip()}.deb"), key=os.path.getmtime)
            if not built:
                raise BuildError("there is no package in build/deb; run ./dev deb, or pass --package or --binary")
            options.package = built[-1]
        image = build(files_of_binary(options.binary) if options.binary else files_of_package(options.package), ROOT / "build/image")
        output = options.output or ROOT / f"build/image/p2p-{image.architecture}.tar"
        image.write(output)
        print(output)
        if options.push:
            run("skopeo", "copy", f"oci-archive:{output}", f"docker://{options.push}")
            print(f"image: pushed {options.push}", file=sys.stderr)
    except (BuildError, OSError) as error:
        print(f"image: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
