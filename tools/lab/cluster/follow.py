#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Hosts that follow a name, on this one machine: how soon are they at a new release, whatever happens to them?

    tools/lab/cluster/follow.py [--binary build/release/bin/p2p] [--hosts 20] [--kills 500] [--only release,steps]

Each host is a network namespace behind a link of its own (fleet.py). One publishes under a name, the others follow it:

  release   a new version of 48 MiB: when has the last host switched?
  absent    a host that was off for three versions is started again: when is it at the newest?
  steps     a bad version goes to a fifth of the hosts first: which have switched when these have failed?
  waves     a version goes out with --max-unavailable 2, and the tracker is killed meanwhile: how many hosts are down at once?
  full      a host whose disk has no room for a version keeps what it has, and gets the version once there is room
  clock     a host whose clock is a year behind, and one whose clock is a year ahead, follow like the others
  words     somebody who can write to the trackers' store puts a forged, an old and a half-signed word there: who believes it?
  kills     followers are killed (-9) at random moments while versions come: what does `current` name then?

Needs root and Linux; where it cannot run it says why and exits with 77. Exit code 1: a host was not where it should be. `clock`
needs Debian's faketime, `words` its redis-server; without them they are skipped (exit code 77). `./dev lab follow` installs both.
"""


import argparse
import itertools
import os
import pathlib
import random
import re
import subprocess
import sys
import tempfile
import time

from tests.kit.checkout import ROOT
from tools.lab.cluster import network
from tools.lab.cluster.fleet import RATE, Fleet
from tools.lab.cluster.trees import remove_tree

MIN_HOSTS = 4  # `clock` takes the third and the fourth
QUERY_INTERVAL_S = 0.5
VERSION_BYTES = 48 * 2**20
SMALL_BYTES = 100_000
SIGNATURE_BYTES = 64  # at the end of a word


def release(fleet: Fleet) -> str:
    began = time.monotonic()
    version = fleet.publish(VERSION_BYTES)
    published = time.monotonic() - began
    took = fleet.wait(lambda: fleet.all_name(version))
    return (f"all {len(fleet.hosts)} hosts at a version of 48 MiB after {took:.2f} s; its bytes alone take "
            f"{VERSION_BYTES / RATE:.2f} s (and {published:.2f} s to hash and sign it)")


def absent(fleet: Fleet) -> str:
    host = fleet.hosts[0]
    fleet.end(host)
    for _ in range(3):
        version = fleet.publish(SMALL_BYTES)
    fleet.follow(host)
    took = fleet.wait(lambda: fleet.all_name(version))
    return f"after three versions at the newest {took:.2f} s after its start"


def steps(fleet: Fleet) -> str:
    # A zone, since a share of few hosts may select none or all of them.
    canaries = fleet.hosts[:max(1, len(fleet.hosts) // 5)]
    for host in canaries:
        fleet.end(host)
        fleet.follow(host, flags=("--zone", "canaries"))
    bad = fleet.publish(SMALL_BYTES, "--canary", "canaries", "--bake-time", "0", bad=True)
    fleet.wait(lambda: fleet.states(bad).count("failed") >= len(canaries), QUERY_INTERVAL_S)
    time.sleep(15)  # several polls of the canaries
    switched = [host for host in fleet.hosts if fleet.current(host) == bad]
    if switched != canaries:
        raise SystemExit(f"steps: {switched} have the bad version, but the canaries are {canaries}")
    return f"{len(switched)} of {len(fleet.hosts)} hosts had a bad version, its canaries"


def waves(fleet: Fleet) -> str:
    log = fleet.folder / "switches"
    for host in fleet.hosts:
        fleet.end(host)
        fleet.follow(host, then=f"echo 1 >>{log}; sleep 1; echo -1 >>{log}")
    version = fleet.publish(SMALL_BYTES)
    fleet.wait(lambda: fleet.states(version).count("current") == len(fleet.hosts), QUERY_INTERVAL_S)
    results = []
    for outage in (False, True):
        log.write_text("")
        version = fleet.publish(SMALL_BYTES, "--canary", "5%,25%", "--bake-time", "1", "--max-unavailable", "2")
        began = time.monotonic()
        fleet.wait(lambda: log.read_text().split().count("1") >= len(fleet.hosts) // 2)
        fleet.end("publisher")
        if outage:
            fleet.end("tracker")
            fleet.track()
        fleet.wait(lambda: log.read_text().split().count("-1") == len(fleet.hosts))
        most = max(itertools.accumulate(map(int, log.read_text().split())))
        if most > 2 or not fleet.all_name(version):
            raise SystemExit(f"waves: {most} hosts were between switch and healthy, or one lacks the version")
        results.append(f"at most {most} of {len(fleet.hosts)} hosts between switch and healthy, {time.monotonic() - began:.1f} s in all")
    for host in fleet.hosts:
        fleet.end(host)
        fleet.follow(host)
    return "; with the tracker killed: ".join(results)


def full(fleet: Fleet) -> str:
    host = fleet.hosts[1]
    fleet.end(host)
    disk = fleet.folder / host / "srv"
    remove_tree(disk)
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", disk], check=True)
    try:
        before = fleet.publish(SMALL_BYTES)
        fleet.follow(host)
        fleet.wait(lambda: fleet.all_name(before))
        version = fleet.publish(8 * 2**20)
        fleet.wait(lambda: "failed" in fleet.states(version), QUERY_INTERVAL_S)
        if fleet.current(host) != before:
            raise SystemExit("full: the host has lost the version that it had")
        subprocess.run(["mount", "-o", "remount,size=64m", disk], check=True)
        took = fleet.wait(lambda: fleet.all_name(version))
        return f"kept its version while there was no room, and had the next {took:.2f} s after there was"
    finally:
        fleet.end(host)
        subprocess.run(["umount", "--lazy", disk], check=True)
        fleet.follow(host)


def clock(fleet: Fleet) -> str:
    libraries = sorted(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    if not libraries:
        raise network.CannotRun("faketime is not installed")
    wrong = {host: {"LD_PRELOAD": str(libraries[0]), "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
             for host, offset in zip(fleet.hosts[2:4], ("-365d", "+365d"))}
    for host, environment in wrong.items():
        fleet.end(host)
        fleet.follow(host, environment)
    for _ in range(2):
        version = fleet.publish(SMALL_BYTES)
        took = fleet.wait(lambda: fleet.all_name(version))
    warned = ["has not renewed its signed record for" in fleet.log(host) for host in wrong]
    for host in wrong:
        fleet.end(host)
        fleet.follow(host)
    if warned != [False, True]:
        raise SystemExit(f"clock: a host a year behind and one a year ahead say that the name is stale: {warned}")
    return f"hosts a year behind and ahead are at a new version with the others, after {took:.2f} s; the latter warns"


def words(fleet: Fleet) -> str:
    if "store" not in fleet.running:
        raise network.CannotRun("redis-server is not installed")
    found = re.search(rb"p2p:name:[0-9a-f]{64}", fleet.ask_store("KEYS", "p2p:name:*"))
    if not found:
        raise SystemExit("words: the store has no name")
    key = found.group()

    def stored() -> bytes:
        return fleet.ask_store("HGET", key, "word").split(b"\r\n", 1)[1][:-2]

    old = stored()
    version = fleet.publish(SMALL_BYTES)
    fleet.wait(lambda: fleet.all_name(version))
    true = stored()
    half = len(true) // 2
    false = {"a forged": true[:half] + bytes([true[half] ^ 1]) + true[half + 1:], "an old": old,
             "a half-signed": true[:-SIGNATURE_BYTES] + bytes(SIGNATURE_BYTES)}
    for what, word in false.items():
        fleet.ask_store("HSET", key, "word", word)
        fleet.ask_store("PUBLISH", "p2p:names:0", word)
        # The tracker forgets all, and has what it hears from the store and from the hosts.
        fleet.end("tracker")
        fleet.track()
        time.sleep(2)
        if not fleet.all_name(version):
            raise SystemExit(f"words: {what} word moved a host")
    version = fleet.publish(SMALL_BYTES)
    fleet.wait(lambda: fleet.all_name(version))
    return f"{', '.join(false)} word in the trackers' store moved nobody, and the next version came to all"


def kills(fleet: Fleet, count: int) -> str:
    chance = random.Random(1)
    version = fleet.version
    for kill in range(count):
        if kill % 10 == 0:
            version = fleet.publish(SMALL_BYTES)
        host = chance.choice(fleet.hosts)
        time.sleep(chance.random() * 0.1)
        fleet.end(host)
        if fleet.current(host) == 0:
            raise SystemExit(f"{host} has no version after a kill")
        fleet.follow(host)
    took = fleet.wait(lambda: fleet.all_name(version))
    for host in fleet.hosts:
        fleet.current(host)
    return f"after {count} kills `current` always named a whole version; all at the newest {took:.2f} s later"


def main() -> int:
    trials = {"release": release, "absent": absent, "steps": steps, "waves": waves, "full": full, "clock": clock, "words": words}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", default=os.environ.get("P2P_BINARY", ROOT / "build/release/bin/p2p"))
    parser.add_argument("--hosts", type=int, default=20)
    parser.add_argument("--kills", type=int, default=500)
    parser.add_argument("--only", default=",".join([*trials, "kills"]), help="of the list above")
    options = parser.parse_args()
    if options.hosts < MIN_HOSTS:
        parser.error(f"--hosts must be at least {MIN_HOSTS}")
    only = options.only.split(",")
    if unknown := set(only) - {*trials, "kills"}:
        parser.error(f"there is no {', '.join(unknown)}")
    try:
        network.check_possible()
        network.remove_dead_labs()
    except network.CannotRun as why:
        print(f"follow: skipped: {why}", file=sys.stderr)
        return network.SKIPPED
    folder = pathlib.Path(tempfile.mkdtemp(prefix="p2p-follow-", dir="/dev/shm"))
    fleet = Fleet(str(pathlib.Path(options.binary).resolve()), options.hosts, folder)
    status = 0
    with fleet.network:
        try:
            fleet.begin(SMALL_BYTES)
            for name, trial in trials.items():
                try:
                    if name in only:
                        print(f"{name}: {trial(fleet)}", flush=True)
                except network.CannotRun as why:
                    print(f"{name}: skipped: {why}", file=sys.stderr)
                    status = network.SKIPPED
            if "kills" in only:
                print(f"kills: {kills(fleet, options.kills)}", flush=True)
        finally:
            for host in list(fleet.running):
                fleet.end(host)
    remove_tree(folder, ignore_errors=True)
    return status


if __name__ == "__main__":
    sys.exit(main())
