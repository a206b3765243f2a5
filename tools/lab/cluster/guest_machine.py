"""A virtual machine under qemu, on the switch of a lab's network."""

import pathlib
import shlex
import subprocess

from tools.lab.cluster import network
from tools.lab.cluster.guest_image import ADDRESS, USER, Image
from tools.lab.cluster.testbed import Failed, Testbed

OTHER = "other"  # the lab's second host, a namespace of this machine
MEMORY, DATA_DISK_SIZE = "2G", "200G"  # the disk is sparse
BOOT_TIMEOUT_S, COMMAND_TIMEOUT_S = 600, 300
KERNEL_ARGUMENTS = "root=LABEL=system console=ttyS0 quiet mitigations=off cryptomgr.notests no_timer_check"


class Machine:
    """Starts with fresh disks, which last until the testbed ends."""

    def __init__(self, bed: Testbed, image: Image, emulates: bool) -> None:
        self.bed, self.image = bed, image
        self._accelerators = "tcg" if emulates else "kvm:tcg"  # qemu uses the first that it can initialise
        self.door = bed.folder / "ssh"  # a script that takes the arguments of ssh; the host is `guest`
        self._system_disk, self._data_disk = bed.folder / "system.qcow2", bed.folder / "data.raw"

        network.run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", str(image.disk), str(self._system_disk))
        network.run("mkfs.ext4", "-L", "data", "-T", "largefile4", "-J", "size=32", str(self._data_disk), DATA_DISK_SIZE)
        network.run("ip", "-n", bed.network.namespace(network.SWITCH), "-batch", "-", text="tuntap add guest mode tap\nlink set guest master br0 up")
        self._write_door()

    def _write_door(self) -> None:
        # A login takes seconds under emulation, so each user's commands share one.
        settings = {"HostName": ADDRESS, "IdentityFile": f'"{self.image.login_key}"', "IdentityAgent": "none", "BatchMode": "yes",
                    "UserKnownHostsFile": f'"{self.image.known_hosts}"', "UpdateHostKeys": "no", "KexAlgorithms": "curve25519-sha256",
                    "ControlMaster": "auto", "ControlPath": f'"{self.bed.folder}/login-%r"', "ControlPersist": COMMAND_TIMEOUT_S,
                    "ConnectTimeout": 30, "ServerAliveInterval": 30, "LogLevel": "error", "User": USER}
        config = self.bed.folder / "ssh_config"
        config.write_text("".join(f"{name} {value}\n" for name, value in settings.items()))

        command = ["ip", "netns", "exec", self.bed.network.namespace(OTHER), "ssh", "-F", str(config)]
        self.door.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        self.door.chmod(0o700)

    def boot(self) -> None:
        options = [("-machine", f"accel={self._accelerators}"), ("-cpu", "Nehalem"), ("-m", MEMORY), ("-display", "none"), ("-serial", "stdio"),
                   ("-kernel", self.image.kernel), ("-initrd", self.image.initrd), ("-append", KERNEL_ARGUMENTS),
                   ("-drive", f"if=virtio,cache=unsafe,format=qcow2,file={self._system_disk}"),
                   ("-drive", f"if=virtio,cache=unsafe,format=raw,file={self._data_disk}"),
                   ("-nic", "tap,ifname=guest,script=no,downscript=no,model=virtio-net-pci"), ("-device", "virtio-rng")]
        self.bed.start("console", network.SWITCH, "qemu-system-x86_64", "-nodefaults", "-no-reboot", *(word for pair in options for word in pair))
        self.bed.wait_until("console", lambda: self._ssh("guest", "true").returncode == 0, BOOT_TIMEOUT_S, pause_s=1)
        self.run("systemctl is-system-running --wait || { systemctl --failed; false; }")

    def reboot(self) -> None:
        self.attempt("sudo systemctl reboot")  # the connection may end before the command does
        try:
            self.bed.processes["console"].wait(BOOT_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            raise Failed(f"the guest did not shut down in {BOOT_TIMEOUT_S} s") from None
        self.cut_power()
        self.boot()

    def cut_power(self) -> None:
        """Loses the guest's page cache. A disk's own cache is not modelled."""
        self.bed.kill("console")
        self.log_out()

    def log_out(self) -> None:
        for socket in self.bed.folder.glob("login-*"):
            self._ssh("-S", str(socket), "-O", "exit", "guest")

    def upload(self, source: pathlib.Path, target: str) -> None:
        if (done := self._ssh("guest", f"cat >{target}", data=source.read_bytes())).returncode != 0:
            raise Failed(f"cannot copy {source} to the guest: {done.stderr}")

    def attempt(self, script: str, user: str = USER) -> subprocess.CompletedProcess[str]:
        """Runs a bash script in the user's home, up to the first command that fails."""
        with open(self.bed.folder / "commands.log", "a") as log:
            print(f"{user}$ {script}", file=log, flush=True)
            done = self._ssh(f"{user}@guest", f"set -eo pipefail\n{script}")
            print(f"{done.stdout}{done.stderr}[exit code {done.returncode}]\n", file=log)
        return done

    def run(self, script: str, user: str = USER) -> str:
        """As attempt(), but raises Failed, or returns stdout."""
        done = self.attempt(script, user)
        if done.returncode != 0:
            raise Failed(f"`{script}` exited with code {done.returncode}: {(done.stdout + done.stderr).strip()[-800:]}")
        return done.stdout.strip()

    def _ssh(self, *arguments: str, data: bytes = b"") -> subprocess.CompletedProcess[str]:
        try:
            done = subprocess.run([self.door, *arguments], input=data, capture_output=True, timeout=COMMAND_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            raise Failed(f"`{arguments[-1]}` did not end in {COMMAND_TIMEOUT_S} s") from None
        return subprocess.CompletedProcess(done.args, done.returncode, done.stdout.decode(errors="replace"), done.stderr.decode(errors="replace"))
