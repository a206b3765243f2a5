#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Boots Debian under qemu, installs the package, uses it as a new administrator would, and prints a table of the results.

Namespaces have no kernel of their own, so they cannot show what NFS, a reboot or a power cut does. Here an ordinary user with a private home
follows the README on Debian 12, and a namespace is the cluster's second host.

{steps}

Each step sets the cluster up first if it needs it. Every run starts with fresh disks, and the guest has no route out of the lab.
A power cut loses the guest's page cache, but does not model a disk's own cache. The guest is its own NFS server and only client.

The first run builds an image from apt's Debian mirror, and keeps it in build/lab/guest. Without KVM, on two busy cores, that takes 2 minutes,
and the default steps about 10. Each run leaves its commands and their output in build/lab/guest-logs.

This lab is not part of `./dev test all` or `./dev lab all`.
Needs root on x86-64. Exit code 0: all passed. 1: a step failed. 77: the lab cannot run here.
"""

import argparse
import contextlib
import os
import pathlib
import platform
import shutil
import signal
import sys
import time
from collections.abc import Callable

from tests.kit.checkout import ROOT
from tools.lab.cluster import network
from tools.lab.cluster.guest_image import USER, cached_image
from tools.lab.cluster.guest_machine import OTHER, Machine
from tools.lab.cluster.guest_steps import DEFAULT_STEPS, STEPS, GuestLab
from tools.lab.cluster.scenario import Link
from tools.lab.cluster.testbed import Failed, Testbed, run_lab

IMAGES, LOGS = ROOT / "build/lab/guest", ROOT / "build/lab/guest-logs"
PROGRAMS = ("dpkg-deb", "mkfs.ext4", "mmdebstrap", "qemu-img", "qemu-system-x86_64", "ssh")
GIGABIT = 125e6


def check_possible() -> None:
    if platform.machine() != "x86_64":
        raise network.CannotRun("the guest needs an x86-64 machine")
    if missing := [program for program in PROGRAMS if not shutil.which(program)]:
        raise network.CannotRun(f"these programs are missing: {', '.join(missing)}")


def run_step(lab: GuestLab, step: Callable[[GuestLab], str]) -> bool:
    start = time.monotonic()
    try:
        result, passed = f"passed: {step(lab)}", True
    except Failed as problem:
        result, passed = f"FAILED: {problem}", False
    print(f"{step.__name__:9} {time.monotonic() - start:5.0f}  {result}", flush=True)
    return passed


def hold(lab: GuestLab) -> None:
    print(f"""
The guest runs until process {os.getpid()} gets Ctrl-C or SIGTERM. As root:

  {lab.guest.door} guest [COMMAND]    ssh to the guest as {USER}, who may use sudo; also USER@guest
  {lab.other_door} COMMAND          runs a command, such as p2p, as an ordinary user of the second host

The guest has a large second disk at /mnt/data. If it shuts down, it is booted again.""", flush=True)
    while True:
        if lab.bed.processes["console"].wait() not in (0, -signal.SIGKILL):
            raise Failed(f"qemu failed: {lab.bed.log_of('console')[-800:]}")
        lab.guest.cut_power()
        with contextlib.suppress(Failed):  # the user may want to examine a service that failed
            lab.guest.boot()


def run(options: argparse.Namespace) -> int:
    check_possible()
    os.umask(0o022)
    image = cached_image(IMAGES)
    steps = [STEPS[name] for name in options.steps or ([] if options.hold else DEFAULT_STEPS)]

    with Testbed(network.Network({OTHER: Link(GIGABIT, GIGABIT)}), None, LOGS) as bed:
        lab = GuestLab(bed, Machine(bed, image, options.no_kvm), options.package)
        try:
            print("STEP    SECONDS  RESULT", flush=True)
            if not run_step(lab, GuestLab.boot):
                return 1
            results = [run_step(lab, step) for step in steps]

            if not all(results):
                (bed.folder / "journal.log").write_text(lab.guest.attempt("sudo journalctl --unit 'p2p-*'").stdout)
                print(f"The logs will be in {LOGS}.", flush=True)
            if options.hold:
                hold(lab)
            return int(not all(results))
        finally:
            lab.guest.log_out()


def main() -> int:
    steps = "\n".join(f"  {name:9} {step.__doc__}" for name, step in STEPS.items())
    parser = argparse.ArgumentParser(description=__doc__.format(steps=steps), formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("steps", nargs="*", metavar="STEP", help="only these, in this order")
    parser.add_argument("--package", type=pathlib.Path, default=max(ROOT.glob("build/deb/p2p_*_amd64.deb"), default=None),
                        help="the Debian package to install; by default `./dev` builds one")
    parser.add_argument("--no-kvm", action="store_true", help="emulate the processor, in a VM whose /dev/kvm cannot boot the guest")
    parser.add_argument("--hold", action="store_true", help="keep the guest up after the named steps, if any, and print how to log in")
    options = parser.parse_args()
    if unknown := set(options.steps) - set(STEPS):
        parser.error(f"there is no step {', '.join(sorted(unknown))}")
    if not options.package or not options.package.is_file():
        parser.error("there is no such package; make one with `./dev deb`")
    return run_lab("guest", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
