#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Runs every lab but `guest` and `large` at its smallest size, one after the other, and prints a table of the results.

This shows that the labs and what they test still work; figures at these sizes mean little. Needs root.
Exit code 0: all passed. 1: a lab failed. 77: none failed, but one could not run here.
"""

import argparse
import pathlib
import signal
import subprocess
import sys
import time

from tests.kit.checkout import ROOT, python_command
from tools.lab.cluster.network import SKIPPED

HERE = pathlib.Path(__file__).resolve().parent
TIMEOUT_S, CLEANUP_TIMEOUT_S = 900, 60
SWARM = ["cluster.py", str(HERE.parent / "scenarios/lab-16.toml"), "--set=peers=3", "--set=size=4MiB", "--set=linger=1s"]
LABS = {
    "swarm": SWARM,
    "gossip": [*SWARM, "--gossip"],
    "busy": ["busy.py", "--hosts=2", "--contents=2", "--mib=1", "--rounds=1", "--random=1", "--libtorrent", "all"],
    "change": ["change.py", "rsync", "files/config", "--mib=4", "--large-mib=8", "--files=200", "--rounds=1"],
    "cp": ["cp.py", "--hosts=2", "--mib=2", "--files=200", "--rounds=1"],
    "crowd": ["crowd.py", "--hosts=3", "--mib=0.25", "--stall-timeout=3", "--libtorrent",
              "closed", "slow", "medium", "large-1000-nofile", "cp-logins", "killed"],
    "disk": ["disk.py", "--hosts=2", "--mib=64", "--files=200", "--rounds=1"],
    "versions": ["versions.py", "--pair", str(HERE.parent / "bench"), str(HERE), "--rounds=1", "first-bytes", "replicas", "venv/from",
                 "peers-one/torrent", "agents-update"],
    "images": ["images.py", "--hosts=2", "--layers=2", "--layer-mib=8"],
    "clients": ["image_clients.py"],
    "s3": ["s3.py", "--hosts=2", "--mib=4", "--objects=3", "--rounds=1"],
    "mount": ["mount.py", "--mib=6", "--objects=12", "--rounds=1"],
    "fast": ["fast.py", "--mib=32", "--rounds=1"],
    "sync": ["sync.py", "agents", "histories", "--rounds=1", "--histories=5"],
    "replicas": ["replicas.py", "--hosts=5", "--mib=4", "--grace=2", "--rounds=1", "--contents=5", "--interval=2"],
    "year": ["year.py", "--count=20", "--idle=1"],
    "follow": ["follow.py", "--hosts=4", "--kills=20"],
    "deploy": ["deploy.py", "--hosts=3"],
    "kubernetes": ["kube.py", "install", "public", "model", "uninstall"],
    "kubernetes-random": ["kube_random.py", "--steps=20"],
}


def run_lab(command: list[str]) -> str:
    """Returns "passed", "skipped", or how it failed."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as lab:
        try:
            code = lab.wait(TIMEOUT_S)
        except subprocess.TimeoutExpired:
            lab.send_signal(signal.SIGINT)  # every lab cleans up after this one
            try:
                lab.wait(CLEANUP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                lab.kill()
            return "FAILED: timed out"
    return {0: "passed", SKIPPED: "skipped"}.get(code, f"FAILED: exit code {code}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("labs", nargs="*", metavar="LAB", help=f"only these, of {', '.join(LABS)}")
    parser.add_argument("--binary", type=pathlib.Path, default=ROOT / "build/release/bin/p2p")
    parser.add_argument("--package", help="the Debian package for `deploy`; the one in build/deb by default")
    options = parser.parse_args()
    if unknown := set(options.labs) - set(LABS):
        parser.error(f"there is no lab {', '.join(sorted(unknown))}")
    results, rows = set(), []
    for name in options.labs or LABS:
        script, *arguments = LABS[name]
        if name == "deploy" and options.package:
            arguments.append(f"--package={options.package}")
        print(f"== {name}: {script} {' '.join(arguments)}", flush=True)
        start = time.monotonic()
        result = run_lab(python_command(HERE / script, *arguments, f"--binary={options.binary.resolve()}"))
        results.add(result)
        rows.append(f"{name:10} {time.monotonic() - start:7.0f}  {result}")
    print("", "LAB        SECONDS  RESULT", *rows, sep="\n")
    if results - {"passed", "skipped"}:
        return 1
    return SKIPPED if "skipped" in results else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
