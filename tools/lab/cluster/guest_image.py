"""Builds the Debian system that the guest lab boots. It has no p2p, so one image serves all builds."""

import fcntl
import hashlib
import pathlib
import shutil
import subprocess
from typing import NamedTuple

from tests.kit.checkout import ROOT
from tools.lab.cluster import network
from tools.lab.cluster.trees import remove_tree

SUITE = "bookworm"
ADDRESS = f"{network.NETWORK_START}.1.1"
USER = "alice"
SYSTEM_DISK_SIZE = "3G"
PACKAGES = ("adduser", "ca-certificates", "curl", "dbus", "e2fsprogs", "fuse3", "iproute2", "libpam-systemd", "linux-image-cloud-amd64",
            "nfs-kernel-server", "openssh-server", "procps", "psmisc", "rsync", "sudo", "systemd-sysv", "zstd")

# These exist before the packages are installed. A small initrd shortens each boot.
EARLY_FILES = {
    "etc/initramfs-tools/conf.d/lab": "MODULES=list\nRESUME=none\n",
    "usr/share/initramfs-tools/modules.d/lab": "ext4\nvirtio_blk\nvirtio_pci\n",
}
FILES = {
    "etc/hostname": "guest\n",
    "etc/hosts": "127.0.0.1 localhost\n127.0.1.1 guest\n",  # as Debian's installer writes it
    "etc/resolv.conf": "",
    "etc/apt/sources.list": "",
    "etc/fstab": "LABEL=system / ext4 defaults 0 1\nLABEL=data /mnt/data ext4 defaults 0 2\n",
    "etc/systemd/network/lab.network": f"[Match]\nDriver=virtio_net\n\n[Network]\nAddress={ADDRESS}/16\nLinkLocalAddressing=no\n",
    "etc/sudoers.d/lab": f"{USER} ALL=(ALL:ALL) NOPASSWD: ALL\n",
    "etc/ssh/sshd_config.d/lab.conf": "AuthorizedKeysFile /etc/ssh/lab_key.pub\n",
    "etc/nfs.conf.d/lab.conf": "[nfsd]\ngrace-time=10\nlease-time=10\n",
}
SETUP = f"""
useradd --create-home --key HOME_MODE=0750 --shell /bin/bash {USER}
mkdir /mnt/data
systemctl enable systemd-networkd
systemctl disable nfs-server apt-daily.timer apt-daily-upgrade.timer e2scrub_reap
"""


class Image(NamedTuple):
    disk: pathlib.Path
    kernel: pathlib.Path
    initrd: pathlib.Path
    login_key: pathlib.Path
    known_hosts: pathlib.Path


def write_files(root: pathlib.Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).unlink(missing_ok=True)  # a symlink could lead out of the root
        (root / name).write_text(text)


def install_debian(root: pathlib.Path) -> None:
    sources = network.run(str(ROOT / "dev"), "internal-debian-sources", SUITE).splitlines()
    if not sources:
        raise network.CannotRun("apt has no Debian mirror; add one, and run apt-get update")

    write_files(root, EARLY_FILES)
    # With a mount namespace of its own, an interrupted installation leaves no mount behind.
    command = ["unshare", "--mount", "mmdebstrap", "--variant=minbase", "--architectures=amd64", "--skip=check/empty",
               f"--include={','.join(PACKAGES)}"]
    done = subprocess.run([*command, SUITE, str(root), *sources], stdin=subprocess.DEVNULL, capture_output=True, text=True, umask=0o022)
    if done.returncode != 0:
        raise network.CannotRun(f"mmdebstrap could not install Debian: {done.stderr[-800:]}")


def build(image: Image, root: pathlib.Path) -> None:
    install_debian(root)
    write_files(root, FILES)
    network.run("chroot", str(root), "sh", "-ec", SETUP)

    network.run("ssh-keygen", "-t", "ed25519", "-N", "", "-C", "lab", "-f", str(image.login_key))
    shutil.copy(image.login_key.with_suffix(".pub"), root / "etc/ssh/lab_key.pub")
    image.known_hosts.write_text("* " + (root / "etc/ssh/ssh_host_ed25519_key.pub").read_text())

    shutil.copy(max(root.glob("boot/vmlinuz-*")), image.kernel)
    shutil.copy(max(root.glob("boot/initrd.img-*")), image.initrd)
    network.run("mkfs.ext4", "-L", "system", "-d", str(root), str(image.disk), SYSTEM_DISK_SIZE)
    remove_tree(root)


def cached_image(cache: pathlib.Path) -> Image:
    """Builds the image unless `cache` has one of this recipe."""
    recipe = repr((SUITE, SYSTEM_DISK_SIZE, PACKAGES, EARLY_FILES, FILES, SETUP))
    folder = cache / hashlib.sha256(recipe.encode()).hexdigest()[:16]
    image = Image(*(folder / name for name in Image._fields))

    cache.mkdir(parents=True, exist_ok=True)
    with open(cache / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "complete").exists():
            print(f"Building the guest's image in {folder}, once.", flush=True)
            remove_tree(folder, ignore_errors=True)
            build(image, folder / "root")
            (folder / "complete").touch()
    return image
