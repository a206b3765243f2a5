#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""`p2p cp` to hosts with real sshd, beside parallel scp, parallel rsync and pdcp (root).

    cp.py [file | update | firewall] [--hosts 16] [--mib 256] [--mbit 100] [--rounds 3] [--only p2p]

file      one file to all hosts
update    8 hosts have 20,000 small files, and one of them changes; beside `rsync -a` to all hosts at once
firewall  one file to all hosts, which accept only ssh and the agents' port

All hosts run agents of one cluster. The contender `p2p` passes --no-agent, and `agents` does not.

The time counts from the command's start, with p2p's binary cached on the hosts. The bound is the size divided by the rate.
"""

import argparse
import filecmp
import functools
import os
import pathlib
import shlex
import shutil
import statistics
import sys
import time
from collections.abc import Callable

from tests.kit.checkout import ROOT
from tools.lab.cluster import network
from tools.lab.cluster.lab import Failed
from tools.lab.cluster.scenario import Link
from tools.lab.cluster.testbed import Command, Testbed, executable, positive, run_lab

SOURCE = "source"
MOST_BOUNDS, MOST_COPIES = 1.25, 1.3
MOST_WITH_AGENTS = 1.1  # times the figure without them
MOST_COPIES_BEHIND_FIREWALL = 2
FIREWALL = ("table inet lab { chain input { type filter hook input priority 0; policy drop; "
            "iif lo accept; ct state established,related accept; tcp dport { 22, 7947 } accept; }; }")
UPDATED_HOSTS, SMALL_FILE_BYTES, FILES_PER_FOLDER = 8, 2000, 100
SETTLE_SECONDS = 2.5  # p2p trusts no hash of a file that is younger


def start_sshd(bed: Testbed, hosts: list[str]) -> pathlib.Path:
    """Each host has its own folder at the same path, `home`. Returns a folder with an ssh that reaches them."""
    folder = bed.folder
    for name in ("user-key", "host-key"):
        network.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / name))
    (folder / "sshd.conf").write_text(f"HostKey {folder}/host-key\nAuthorizedKeysFile {folder}/user-key.pub\nStrictModes no\nPidFile none\n"
                                      f"SetEnv HOME={folder}/home P2P_AGENT={folder}/home/agent.sock\nSubsystem sftp internal-sftp\n")
    (folder / "ssh.conf").write_text("".join(f"Host {host}\nHostName {bed.network.address(host)}\n" for host in hosts) +
                                     f"Host *\nIdentityFile {folder}/user-key\nUserKnownHostsFile {folder}/known\n"
                                     "StrictHostKeyChecking accept-new\nLogLevel error\nKexAlgorithms curve25519-sha256\n")
    for name in ("home", "bin", *hosts):
        (folder / name).mkdir()
    (folder / "bin/ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {folder}/ssh.conf "$@"\n')
    (folder / "bin/ssh").chmod(0o755)
    for host in hosts:
        bed.start(host, host, "unshare", "--mount", "sh", "-c",
                  f"mount -t tmpfs none /run && mkdir /run/sshd && mount --bind {folder}/{host} {folder}/home && "
                  f"exec /usr/sbin/sshd -De -f {folder}/sshd.conf")
    for host in hosts:
        bed.wait_until(host, lambda: "listening" in bed.log_of(host))
    return folder / "bin"


def start_agents(bed: Testbed, binary: str, hosts: list[str]) -> dict[str, str]:
    """Returns the variables with which the source finds its agent. Its tracker is on the source's host."""
    key, tracker = bed.folder / "cluster.key", f"{bed.network.address(SOURCE)}:7000"
    (bed.folder / SOURCE).mkdir()
    bed.output_of(Command(SOURCE, [binary, "keygen", "-o", key]))
    bed.start("tracker", SOURCE, binary, "tracker", "--listen", tracker, "--cluster-key", key)
    for host in (SOURCE, *hosts):
        bed.start(f"agent-{host}", host, binary, "agent", "--store", bed.folder / f"store-{host}", "--socket", bed.folder / host / "agent.sock",
                  "--tracker", tracker, "--cluster-key", key)
    for host in (SOURCE, *hosts):
        bed.wait_until(f"agent-{host}", lambda: "an agent with" in bed.log_of(f"agent-{host}"))
    return {"P2P_AGENT": str(bed.folder / SOURCE / "agent.sock")}


def check_agents_were_used(bed: Testbed) -> None:
    if "without the agent" in (log := bed.log_of(f"commands-{SOURCE}")):
        raise Failed(f"a host has left its agent: {log[-800:]}")


def missed(target: str) -> int:
    print(f"cp: missed the target of {target}", file=sys.stderr)
    return 1


def contenders(binary: str, file: pathlib.Path, target: pathlib.Path, hosts: list[str], ssh: pathlib.Path) -> dict[str, list[str]]:
    def in_parallel(command: str) -> list[str]:
        return ["sh", "-c", f"printf '%s\\n' {' '.join(hosts)} | xargs -P 0 -I HOST {command} {shlex.quote(str(file))} HOST:{target}"]

    return {"p2p": [binary, "cp", str(file), f"{','.join(hosts)}:{target}", "--no-agent"],
            "agents": [binary, "cp", str(file), f"{','.join(hosts)}:{target}"],
            "scp": in_parallel(f"scp -q -S {ssh}"),
            "rsync": in_parallel("rsync"),
            "pdcp": ["pdcp", "-R", "ssh", "-w", ",".join(hosts), str(file), str(target)]}


def measure_file(options: argparse.Namespace, has_firewall: bool = False) -> int:
    if has_firewall and not shutil.which("nft"):
        raise network.CannotRun("nft is not installed (Debian: nftables)")
    only = options.only or ["agents"] * has_firewall
    hosts = [f"host{number}" for number in range(options.hosts)]
    rate, size = options.mbit * 1e6 / 8, int(options.mib * (1 << 20))
    with Testbed(network.Network({name: Link(rate, rate) for name in (SOURCE, *hosts)}), options.folder, None) as bed:
        programs = start_sshd(bed, hosts)
        variables = {"PATH": f"{programs}:{os.environ['PATH']}"} | start_agents(bed, options.binary, hosts)
        for host in (SOURCE, *hosts) * has_firewall:
            bed.output_of(Command(host, ["nft", FIREWALL.replace("22,", "22, 7000,") if host == SOURCE else FIREWALL]))
        file = bed.folder / "data"
        bed.output_of(Command(SOURCE, [options.binary, "cp", bed.folder / "ssh.conf", f"{','.join(hosts)}:~/"], variables))
        print(f"| command{' behind a firewall' * has_firewall} | seconds | times the bound | copies that the source sent |\n|---|---|---|---|")
        figures = {}
        for name, words in contenders(options.binary, file, bed.folder / "home/data", hosts, programs / "ssh").items():
            if only and name not in only:
                continue
            times, copies = [], []
            for _ in range(options.rounds):
                file.write_bytes(os.urandom(size))
                before = bed.network.counters()[SOURCE][0]
                times += bed.run_together([Command(SOURCE, words, variables)], 60 + 2 * len(hosts) * size / rate)
                copies.append((bed.network.counters()[SOURCE][0] - before) / size)
                for host in hosts:
                    if not filecmp.cmp(file, bed.folder / host / "data", shallow=False):
                        raise Failed(f"{name} left wrong bytes on {host}")
                    (bed.folder / host / "data").unlink()
            bounds, sent = statistics.median(times) * rate / size, statistics.median(copies)
            print(f"| {name} | {statistics.median(times):.1f} | {bounds:.2f} | {sent:.2f} |", flush=True)
            figures[name] = bounds, sent
        check_agents_were_used(bed)
    return judge_file(figures, has_firewall) if options.check else 0


def judge_file(figures: dict[str, tuple[float, float]], has_firewall: bool) -> int:
    """`figures` has each contender's time in bounds, and the copies that the source sent."""
    alone, agents = figures.get("p2p"), figures.get("agents")
    if has_firewall:
        return missed(f"{MOST_COPIES_BEHIND_FIREWALL} copies behind a firewall") if agents and agents[1] > MOST_COPIES_BEHIND_FIREWALL else 0
    if alone and (alone[0] > MOST_BOUNDS or alone[1] > MOST_COPIES):
        return missed(f"{MOST_BOUNDS} times the bound and {MOST_COPIES} copies")
    if alone and agents and any(each > MOST_WITH_AGENTS * other for each, other in zip(agents, alone)):
        return missed(f"{MOST_WITH_AGENTS} times the figures without agents")
    return 0


def measure_update(options: argparse.Namespace) -> int:
    hosts = [f"host{number}" for number in range(min(options.hosts, UPDATED_HOSTS))]
    rate = options.mbit * 1e6 / 8
    with Testbed(network.Network({name: Link(rate, rate) for name in (SOURCE, *hosts)}), options.folder, None) as bed:
        variables = {"PATH": f"{start_sshd(bed, hosts)}:{os.environ['PATH']}"} | start_agents(bed, options.binary, hosts)
        tree, home = bed.folder / "tree", bed.folder / "home"
        names = [f"{number // FILES_PER_FOLDER}/{number}" for number in range(options.files)]
        for name in names:
            (tree / name).parent.mkdir(parents=True, exist_ok=True)
            (tree / name).write_bytes(os.urandom(SMALL_FILE_BYTES))
        commands = {"p2p": [options.binary, "cp", str(tree), f"{','.join(hosts)}:{home}/p2p", "--update", "--no-agent"],
                    "agents": [options.binary, "cp", str(tree), f"{','.join(hosts)}:{home}/agents", "--update"],
                    "rsync": ["sh", "-c", f"printf '%s\\n' {' '.join(hosts)} | xargs -P 0 -I HOST rsync -a {tree} HOST:{home}/rsync"]}

        def run(name: str) -> float:
            seconds = bed.run_together([Command(SOURCE, commands[name], variables)], 300)[0]
            if not all(filecmp.cmp(changed, bed.folder / host / name / changed.relative_to(bed.folder), shallow=False) for host in hosts):
                raise Failed(f"{name} left wrong bytes")
            return seconds

        changed = tree / names[len(names) // 2]
        times: dict[str, list[float]] = {name: [] for name in commands}
        for _ in range(2 + options.rounds):
            changed.write_bytes(os.urandom(SMALL_FILE_BYTES))
            time.sleep(SETTLE_SECONDS)
            for name in commands:
                filecmp.clear_cache()
                times[name].append(run(name))
        # Other bytes with an equal size and time, at the source and then on a host.
        for file in (changed, bed.folder / hosts[0] / "p2p" / changed.relative_to(bed.folder)):
            before = file.stat()
            file.write_bytes(os.urandom(SMALL_FILE_BYTES))
            os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
            filecmp.clear_cache()
            run("p2p")
        medians = {name: statistics.median(each[2:]) for name, each in times.items()}
        print("| one of many files changes | seconds |\n|---|---|\n" + "\n".join(f"| {name} | {each:.2f} |" for name, each in medians.items()))
        check_agents_were_used(bed)
        if options.check and medians["agents"] > MOST_WITH_AGENTS * medians["p2p"]:
            return missed(f"{MOST_WITH_AGENTS} times the time of an update without agents")
        if options.check and medians["p2p"] > medians["rsync"]:
            print("cp: an update is slower than rsync's", file=sys.stderr)
            return 1
        return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("row", nargs="?", choices=("file", "update", "firewall"), help="default: all")
    parser.add_argument("--files", type=positive(int), default=20_000)
    parser.add_argument("--binary", type=executable, default=str(ROOT / "build/release/bin/p2p"))
    parser.add_argument("--hosts", type=positive(int), default=16)
    parser.add_argument("--mib", type=positive(float), default=256)
    parser.add_argument("--mbit", type=positive(float), default=100)
    parser.add_argument("--rounds", type=positive(int), default=3)
    parser.add_argument("--only", action="append", choices=("p2p", "agents", "scp", "rsync", "pdcp"))
    parser.add_argument("--check", action="store_true", help="fail if p2p misses its target")
    parser.add_argument("--folder", default="/dev/shm", help="for the files of all hosts (default: %(default)s)")
    options = parser.parse_args()
    rows: dict[str, Callable[[argparse.Namespace], int]] = {
        "file": measure_file, "update": measure_update, "firewall": functools.partial(measure_file, has_firewall=True)}
    return run_lab("cp", lambda: max(measure(options) for row, measure in rows.items() if options.row in (None, row)))


if __name__ == "__main__":
    sys.exit(main())
