#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Deployments as they are in earnest: 20 hosts with systemd and sshd, Ansible and ssh, a full disk, a power cut, Prometheus.

    tools/lab/cluster/deploy.py [--until STEP | --only STEP] [--hosts 20] [--package build/deb/p2p_*.deb] [--debian build/lab/debian]

Each host is a Debian in namespaces (host.py) at a cable of its own (network.py). Beside them are a tracker's host, and
`control`, from which Ansible, deploy.sh and Prometheus reach the others, and whose agent seeds: it has this machine's files.
The steps, each on what the ones before left:

  install    cluster.yml on hosts that have nothing
  first      the first version
  again      both playbooks once more: no host reports a change
  absent     a new version while two hosts are off; they get it when they are on again
  rollback   to the first version; and once more, without a change
  full       a pinned version for which one host's store is too small: it says so, the others have it, and it gets it with more room
  killed     the seeder's agent is killed as soon as one host has it all; the others get the rest from each other
  metrics    promtool on what each tells, and a Prometheus that scrapes them all
  ssh        the same hosts by deploy.sh: p2p on the one that lost it, a version, a rollback
  pipeline   the hosts follow a name; fresh machines publish a good, a bad and a fixed release with --copies 3 --wait
  upgrade    deploy.sh upgrades the tracker and all hosts from the package of the last release, with the seeder gone: stores, pins,
             replicas and rollouts in their canary stage must survive; needs the released binary in P2P_RELEASED
  init       on three hosts with new disks, a user runs `sudo p2p init` and `sudo p2p join`, from the bare binary and from the
             package; commands then need no flag, also after a restart and a power cut, and only the operator can purge

Every copy is compared with what was released. Needs root and Linux, mmdebstrap, Ansible, an ssh client and Prometheus; where
it cannot run it says why and exits with 77. Exit code 1: a step went wrong, and how; what the programs said is in the file
that is named then.
"""

import argparse
import concurrent.futures
import contextlib
import filecmp
import glob
import json
import os
import pathlib
import random
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

from tests.kit.checkout import ROOT
from tests.kit.releases import LAST_RELEASE
from tests.kit.waiting import eventually
from tools.lab.cluster import host, network, released_package
from tools.lab.cluster.scenario import Link
from tools.lab.cluster.trees import remove_tree

DEPLOY = ROOT / "tools/deploy"
LOG = ROOT / "build/lab/deploy.log"  # of a run that failed
REFUSED, DISK_FULL, ROLLOUT_FAILED = 5, 6, 10  # exit codes of p2p
MIN_HOSTS = 3  # `absent` switches two off
TRACKER_PORT, AGENT_HTTP_PORT, TRACKER_HTTP_PORT, PROMETHEUS_PORT = 7000, 7948, 9090, 9091
APP = "/srv/app"
SHOP = "/srv/shop"  # follows a name
RATE = 100e6 / 8  # of each cable, both ways
SLOW_RATE = RATE / 2  # of the last host's: who is not complete when others are
VERSION_BYTES = 48 * 2**20
# How much the host with a full disk has for its store.
SMALL_DISK = "20m"


class Failed(Exception):
    """A step went wrong; the text says how."""


def check(holds, complaint):
    if not holds:
        raise Failed(complaint)


class DeployLab:
    """The hosts, and what the steps do with them. Made by `with`; gone afterwards, however it ends."""

    def __init__(self, options, folder):
        self.folder = folder
        self.package = options.package
        self.binary = options.binary
        self.names = [f"host-{number + 1}" for number in range(options.hosts)]
        self.debian = options.debian
        self.log = open(folder / "log", "ab", buffering=0)
        links = {name: Link(RATE, RATE) for name in ["control", "tracker", *self.names]}
        links[self.names[-1]] = Link(SLOW_RATE, SLOW_RATE)
        self.network = network.Network(links)
        self.versions = {}  # number -> the folder that is released
        self.agent = None

    def __enter__(self):
        self.cleanup = contextlib.ExitStack()
        try:
            self._make()
        except BaseException:
            self.cleanup.close()
            raise
        return self

    def __exit__(self, *_):
        self.cleanup.close()

    def _make(self):
        self.cleanup.enter_context(self.network)
        self.in_switch = self.cleanup.enter_context(concurrent.futures.ThreadPoolExecutor(
            1, initializer=network.enter, initargs=(self.network.namespace(network.SWITCH),)))
        self.cleanup.callback(self._end_control)
        # Playbooks and scripts find the binary in PATH, whatever its own name is.
        (self.folder / "bin").mkdir()
        (self.folder / "bin/p2p").symlink_to(self.binary)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.folder / "key"], check=True)
        self.hosts = {}
        self.boot_new(["tracker", *self.names])
        (self.folder / "ssh_config").write_text(
            "".join(f"Host {name}\n  HostName {one.address}\n" for name, one in self.hosts.items()) +
            f"Host *\n  User {host.USER}\n  IdentityFile {self.folder}/key\n  UserKnownHostsFile {self.folder}/known_hosts\n"
            f"  StrictHostKeyChecking yes\n  BatchMode yes\n  ConnectTimeout 5\n")
        self.on_control(self.binary, "keygen", "-o", self.folder / "cluster.key")
        self._write_inventory()
        (self.folder / "hosts").write_text("".join(f"{name}\n" for name in self.names))

    def boot_new(self, names: list[str]) -> None:
        """Boots these hosts from new disks, in place of any that had their names."""
        base = host.base_system(self.debian)
        for name in names:
            if name in self.hosts:
                self.hosts[name].switch_off()
                remove_tree(self.folder / name)
            one = host.Host(self.network, name, base, self.folder / name, (self.folder / "key.pub").read_text())
            self.hosts[name] = one
            self.cleanup.callback(one.switch_off)
            one.switch_on()
        for name in names:
            self.hosts[name].wait_until_up()
        (self.folder / "known_hosts").write_text(
            "".join(f"{one.address} {one.public_key}\n" for one in self.hosts.values()))

    def _write_inventory(self):
        hosts = "\n".join(f"{name} ansible_host={self.hosts[name].address}" for name in self.names)
        (self.folder / "inventory.ini").write_text(f"""[p2p_trackers]
tracker ansible_host={self.hosts['tracker'].address}
[p2p_hosts]
{hosts}
[all:vars]
ansible_python_interpreter=/usr/bin/python3
p2p_package={self.package}
p2p_key={self.folder}/cluster.key
p2p_folder={APP}
p2p_tracker_addresses=["{self.hosts['tracker'].address}:{TRACKER_PORT}"]
p2p_agent_flags={{"http": "0.0.0.0:{AGENT_HTTP_PORT}", "replica-space": "1GiB"}}
p2p_tracker_flags={{"http": "0.0.0.0:{TRACKER_HTTP_PORT}"}}
""")

    # ---- on control ----

    def environment(self):
        return {**os.environ, "HOME": str(self.folder), "XDG_STATE_HOME": str(self.folder / "state"),
                "P2P_AGENT": str(self.folder / "agent.sock"), "PATH": f"{self.folder}/bin:{os.environ['PATH']}",
                "ANSIBLE_CONFIG": str(DEPLOY / "ansible/ansible.cfg"), "ANSIBLE_STDOUT_CALLBACK": "default",
                "ANSIBLE_SSH_ARGS": f"-F {self.folder}/ssh_config -o ControlMaster=auto -o ControlPersist=60s",
                "LC_ALL": "C.UTF-8",  # Ansible refuses other encodings
                "ANSIBLE_NOCOLOR": "1", "ANSIBLE_FORKS": str(len(self.names)),
                "P2P_SSH": f"ssh -F {self.folder}/ssh_config"}

    def start_on_control(self, *command, stdout=None):
        self.log.write(f"\n$ {' '.join(map(str, command))}\n".encode())
        return subprocess.Popen([*map(str, command)], stdin=subprocess.DEVNULL, stdout=stdout or self.log, stderr=self.log,
                                env=self.environment(), cwd=self.folder,
                                preexec_fn=network.within(self.network.namespace("control")))

    def on_control(self, *command, may_fail=False):
        """What it printed. Its output is in the log as well."""
        process = self.start_on_control(*command, stdout=subprocess.PIPE)
        output = process.communicate()[0]
        self.log.write(output)
        check(may_fail or process.returncode == 0, f"{' '.join(map(str, command))}: exit code {process.returncode}")
        return output.decode()

    def _end_control(self):
        """What ssh and Ansible left running there, for the next time, goes too."""
        listed = subprocess.run(["ip", "netns", "pids", self.network.namespace("control")], capture_output=True, text=True)
        for pid in listed.stdout.split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)

    def start_play(self, playbook, **variables):
        arguments = []
        for name, value in variables.items():
            # Ansible reads NAME=VALUE as a string, so a list needs JSON.
            arguments += ["-e", json.dumps({f"p2p_{name}": value}) if isinstance(value, list) else f"p2p_{name}={value}"]
        return self.start_on_control("ansible-playbook", "-i", self.folder / "inventory.ini", DEPLOY / "ansible" / playbook,
                                     *arguments, stdout=subprocess.PIPE)

    def end_play(self, process, expect_failed=()):
        """Gives host -> {"ok": ..., "changed": ..., "unreachable": ..., "failed": ...}, and what Ansible printed. The hosts of
        expect_failed, and no other, must have failed."""
        output = process.communicate()[0]
        self.log.write(output)
        output = output.decode()
        check("PLAY RECAP" in output, f"ansible-playbook ended with exit code {process.returncode}")
        recap = {}
        for line in output[output.rindex("PLAY RECAP"):].splitlines()[1:]:
            name, _, counts = line.partition(" : ")
            if counts:
                recap[name.strip()] = {key: int(value) for key, value in re.findall(r"(\w+)=(\d+)", counts)}
        for name, counts in recap.items():
            bad = counts["failed"] + counts["unreachable"]
            check(bool(bad) == (name in expect_failed), f"ansible-playbook {'fails' if bad else 'does not fail'} on {name}")
        return recap, output

    def play(self, playbook, expect_failed=(), **variables):
        return self.end_play(self.start_play(playbook, **variables), expect_failed)

    def changed(self, recap):
        return sorted(name for name, counts in recap.items() if counts["changed"])

    # ---- versions ----

    def make_version(self, number, like=None):
        """Random bytes, in a few files of different sizes; or `like` another version, with some bytes put in and some changed."""
        folder = self.folder / f"version-{number}"
        (folder / "bin").mkdir(parents=True)
        dice = random.Random(number)
        if like:
            model = (self.versions[like] / "bin/model").read_bytes()
            place = len(model) // 3
            (folder / "bin/model").write_bytes(model[:place] + dice.randbytes(12345) + model[place:])
        else:
            (folder / "bin/model").write_bytes(dice.randbytes(VERSION_BYTES))
        for part in range(20):
            (folder / f"part-{part}").write_bytes(dice.randbytes(part * 1000))
        (folder / "run.sh").write_text(f"#!/bin/sh\necho version {number}\n")
        (folder / "run.sh").chmod(0o755)
        (folder / "latest").symlink_to("bin/model")
        self.versions[number] = folder
        return folder

    def start_agent(self):
        """The one that seeds."""
        self.agent = self.start_on_control(
            self.binary, "agent", "--store", self.folder / "store", "--socket", self.folder / "agent.sock",
            "--listen", f"{self.network.address('control')}:7947",
            "--tracker", f"{self.hosts['tracker'].address}:{TRACKER_PORT}", "--cluster-key", self.folder / "cluster.key")
        wait_for(lambda: (self.folder / "agent.sock").exists(), 20, "the seeder's agent does not start")

    def kill_agent(self):
        self.agent.kill()
        self.agent.wait()
        (self.folder / "agent.sock").unlink()

    def wait_for_agent(self, name):
        def answers():
            with contextlib.suppress(subprocess.CalledProcessError):
                return self.hosts[name].run("p2p", "status")

        wait_for(answers, 60, f"{name}'s agent does not answer")

    def id_of(self, number):
        return json.loads(self.on_control(self.binary, "inspect", "--json", self.versions[number]))["content"]

    def check_current(self, number, names=None):
        """That these hosts run this version, byte for byte."""
        wanted = self.versions[number]
        identity = self.id_of(number)
        for name in names or self.names:
            one = self.hosts[name]
            target = os.readlink(one.path(f"{APP}/current"))
            check(target == f"releases/{identity}", f"{name}: current is {target}, not version {number}")
            there = one.path(f"{APP}/{target}")
            files = sorted(path.relative_to(wanted) for path in wanted.rglob("*"))
            check(files == sorted(path.relative_to(there) for path in there.rglob("*")), f"{name}: other files are there")
            for file in files:
                if (wanted / file).is_file() and not (wanted / file).is_symlink():
                    check(filecmp.cmp(wanted / file, there / file, shallow=False), f"{name}: {file} differs")
            check(os.access(there / "run.sh", os.X_OK), f"{name}: run.sh cannot be executed")

    def counters(self):
        """host -> (bytes it sent, bytes it was sent), since the start."""
        return self.in_switch.submit(self.network.counters).result()

    def copies_sent_by_control(self, before):
        return (self.counters()["control"][0] - before) / VERSION_BYTES


# ---- the steps: each gets the lab, and says in a line what it saw ----


def install(lab):
    recap, _ = lab.play("cluster.yml")
    check(lab.changed(recap) == sorted(lab.names + ["tracker"]), f"cluster.yml changed only {lab.changed(recap)}")
    lab.start_agent()
    for name in lab.names:
        user = lab.hosts[name].run("ps", "-o", "user=", "-C", "p2p").strip()
        check(user == "p2p", f"{name}: the agent runs as '{user}'")
    return f"{len(lab.names)} agents and a tracker run by systemd, as the user p2p"


def first(lab):
    before = lab.counters()["control"][0]
    start = time.monotonic()
    recap, _ = lab.play("release.yml", path=lab.make_version(1))
    seconds = time.monotonic() - start
    check(lab.changed(recap) == sorted(lab.names), f"release.yml changed only {lab.changed(recap)}")
    lab.check_current(1)
    return (f"{VERSION_BYTES / 2**20:g} MiB on {len(lab.names)} hosts in {seconds:.0f} s of Ansible; the seeder sent "
            f"{lab.copies_sent_by_control(before):.2f} copies, Ansible's ssh with them")


def again(lab):
    for playbook, variables in (("cluster.yml", {}), ("release.yml", {"path": lab.versions[1]})):
        recap, _ = lab.play(playbook, **variables)
        check(not lab.changed(recap), f"{playbook}: {lab.changed(recap)} report a change")
    return "no change reported, by either playbook"


def absent(lab):
    off = lab.names[-2:]
    for name in off:
        lab.hosts[name].switch_off()
    version = lab.make_version(2, like=1)
    before = lab.counters()
    recap, _ = lab.play("release.yml", expect_failed=off, path=version)
    check(lab.changed(recap) == sorted(set(lab.names) - set(off)), f"release.yml changed only {lab.changed(recap)}")
    lab.check_current(2, [name for name in lab.names if name not in off])
    received = max(lab.counters()[name][1] - before[name][1] for name in lab.names)
    check(received < VERSION_BYTES / 8, f"a host received {received / 2**20:.1f} MiB, though it has nearly all of it")
    for name in off:
        lab.hosts[name].switch_on()
    for name in off:
        lab.hosts[name].wait_until_up()
        lab.wait_for_agent(name)
    lab.check_current(1, off)
    recap, _ = lab.play("release.yml", path=version)
    check(lab.changed(recap) == sorted(off), f"release.yml, once more, changed {lab.changed(recap)}")
    lab.check_current(2)
    return (f"{len(lab.names) - 2} hosts had it, then {' and '.join(off)}, which were off. Of {VERSION_BYTES / 2**20:g} MiB, of "
            f"which the version before has nearly all, no host received more than {received / 2**20:.1f} MiB")


def rollback(lab):
    bad = lab.id_of(2)
    recap, _ = lab.play("rollback.yml", bad=bad)
    check(lab.changed(recap) == sorted(lab.names), f"rollback.yml changed only {lab.changed(recap)}")
    lab.check_current(1)
    recap, _ = lab.play("rollback.yml", bad=bad)
    check(not lab.changed(recap), f"rollback.yml, once more: {lab.changed(recap)} report a change")
    return "all back at the version before; once more: no change"


def full(lab):
    name = lab.names[6 % len(lab.names)]
    one = lab.hosts[name]
    store = "/var/lib/p2p/store"
    one.run("systemctl", "stop", "p2p-agent")
    one.run("mount", "-t", "tmpfs", "-o", f"size={SMALL_DISK}", "tmpfs", store)
    one.run("chown", "p2p:p2p", store)
    one.run("systemctl", "start", "p2p-agent")
    lab.wait_for_agent(name)
    version = lab.make_version(3)
    # Without --pin, a release that does not fit the store goes straight to its folder.
    recap, said = lab.play("release.yml", expect_failed=[name], path=version, fetch_flags=["--pin"])
    check(lab.changed(recap) == sorted(set(lab.names) - {name}), f"release.yml changed only {lab.changed(recap)}")
    failure = re.search(rf"^fatal: \[{name}\]: FAILED! => (.*)", said, re.MULTILINE)
    result = json.loads(failure[1]) if failure else {}
    check(result.get("rc") == DISK_FULL and result.get("stderr"), f"{name}'s disk is full, but its task ended with {result}")
    lab.check_current(3, [other for other in lab.names if other != name])
    lab.check_current(1, [name])
    one.run("systemctl", "stop", "p2p-agent")
    one.run("umount", store)
    one.run("systemctl", "start", "p2p-agent")
    lab.wait_for_agent(name)
    recap, _ = lab.play("release.yml", path=version)
    check(lab.changed(recap) == [name], f"release.yml, with room for it, changed {lab.changed(recap)}")
    lab.check_current(3)
    return f'{name} said "{result["stderr_lines"][-1]}", and stayed at its version; the others have theirs; with room it has it too'


def killed(lab):
    version = lab.make_version(4)
    target = f"{APP}/releases/{lab.id_of(4)}"
    link = lab.on_control(lab.binary, "seed", version).splitlines()[0]
    before = lab.counters()["control"][0]
    play = lab.start_play("release.yml", link=link)

    def complete():
        return [name for name in lab.names if lab.hosts[name].path(target).exists()]

    while not complete():
        check(play.poll() is None, "the play ended, and no host has the version")
        time.sleep(0.01)
    lab.kill_agent()
    done, copies = complete(), lab.copies_sent_by_control(before)
    check(len(done) < len(lab.names), "all were complete before the seeder was killed")
    lab.end_play(play)
    lab.check_current(4)
    lab.start_agent()
    return (f"killed when {', '.join(done)} had it all, and {copies:.2f} copies, Ansible's ssh with them, had left the seeder's "
            f"host; now all of {len(lab.names)} have it")


def metrics(lab):
    targets = [f"{lab.hosts[name].address}:{AGENT_HTTP_PORT}" for name in lab.names]
    targets.append(f"{lab.hosts['tracker'].address}:{TRACKER_HTTP_PORT}")
    for target in targets:
        told = lab.on_control("curl", "-sSf", f"http://{target}/metrics")
        checked = subprocess.run(["promtool", "check", "metrics"], input=told, capture_output=True, text=True)
        said = (checked.stdout + checked.stderr).strip()
        check(checked.returncode == 0 and not said, f"promtool, of {target}: {said}")
    (lab.folder / "prometheus.yml").write_text(json.dumps({
        "global": {"scrape_interval": "1s"},
        "scrape_configs": [{"job_name": "p2p", "static_configs": [{"targets": targets}]}]}))
    lab.start_on_control("prometheus", f"--config.file={lab.folder}/prometheus.yml",
                         f"--storage.tsdb.path={lab.folder}/prometheus",
                         f"--web.listen-address=127.0.0.1:{PROMETHEUS_PORT}")

    def query(expression):
        told = lab.on_control("curl", "-sG", f"http://127.0.0.1:{PROMETHEUS_PORT}/api/v1/query", "--data-urlencode",
                              f"query={expression}", may_fail=True)
        result = json.loads(told)["data"]["result"] if told.startswith("{") else []
        return float(result[0]["value"][1]) if result else 0

    wait_for(lambda: query("sum(up)") == len(targets), 60, "Prometheus does not reach all of them")
    wait_for(lambda: query("sum(p2p_agent_contents)") >= len(lab.names), 10, "by Prometheus no agent has a content")
    swarms, received = query("p2p_tracker_swarms"), query("sum(p2p_agent_received_bytes_total)")
    return (f"promtool is silent; Prometheus scrapes {len(targets)} of {len(targets)}: {swarms:.0f} swarms, "
            f"{received / 2**30:.1f} GiB received")


def ssh(lab):
    deploy = DEPLOY / "deploy.sh"
    everything = f"{len(lab.names)} of {len(lab.names)}"
    bare = lab.hosts[lab.names[0]]
    configuration = lab.folder / "agent.toml"
    shutil.copy(bare.path("/etc/p2p/agent.toml"), configuration)
    bare.run("dpkg", "--purge", "p2p")
    for outcome, count in (("installed", 1), ("unchanged", len(lab.names))):
        said = lab.on_control(deploy, lab.folder / "hosts", "install", "--package", lab.package,
                              "--key", lab.folder / "cluster.key", "--agent", configuration)
        check(f"{outcome}: {count} of {len(lab.names)}" in said, f"deploy.sh install: {said[-300:]}")
    version = lab.make_version(5)
    for outcome in ("released", "unchanged"):
        said = lab.on_control(deploy, lab.folder / "hosts", "release", APP, version)
        check(re.search(f"{outcome} [0-9a-f]{{12}}: {everything}", said), f"deploy.sh release: {said[-300:]}")
    lab.check_current(5)
    kept = {len(list(lab.hosts[name].path(f"{APP}/releases").iterdir())) for name in lab.names}
    check(kept == {3}, f"{kept} versions are kept, not 3")
    for outcome in ("rolled back to", "unchanged"):
        said = lab.on_control(deploy, lab.folder / "hosts", "rollback", APP, version)
        check(re.search(f"{outcome} [0-9a-f]{{12}}: {everything}", said), f"deploy.sh rollback: {said[-300:]}")
    lab.check_current(4)
    return (f"installed on {bare.name} again, nothing to do on the others; a version released and rolled back, each once more "
            "without a change; 3 versions are kept")


def run_job(lab: DeployLab, name: str, program: str, *flags: str) -> tuple[int, list[dict]]:
    """Publishes a program from a machine that has no agent, no files but the build, and the keys in variables."""
    home = lab.folder / f"job-{name}"
    (home / "build").mkdir(parents=True)
    (home / "build/data").write_bytes(random.Random(name).randbytes(VERSION_BYTES // 8))
    (home / "build/version").write_text(name)
    (home / "build/run.sh").write_text(f"#!/bin/sh\n{program}\n")
    (home / "build/run.sh").chmod(0o755)
    environment = {"HOME": str(home), "P2P_NO_AGENT": "true", "P2P_KEY": (lab.folder / "publisher.key").read_text(),
                   "P2P_CLUSTER_KEY": (lab.folder / "cluster.key").read_text()}
    command = [lab.binary, "publish", "shop", "build", "--tracker", f"{lab.hosts['tracker'].address}:{TRACKER_PORT}",
               "--copies", "3", "--timeout", "5m", "--json", *flags]
    lab.log.write(f"\n$ {' '.join(command)}\n".encode())
    job = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=lab.log, env=environment, cwd=home,
                         preexec_fn=network.within(lab.network.namespace("control")))
    lab.log.write(job.stdout)
    remove_tree(home)
    return job.returncode, [json.loads(line) for line in job.stdout.splitlines()]


def pipeline(lab: DeployLab) -> str:
    works, crashes = "exec sleep infinity", "sleep 1; exit 1"
    staged = ("--canary", "20%", "--bake-time", "10", "--wait")

    def versions() -> set[str]:
        return {lab.hosts[name].run("cat", f"{SHOP}/current/version") for name in lab.names}

    lab.on_control(lab.binary, "keygen", "--publisher", "-o", "publisher.key")
    code, events = run_job(lab, "first", works)
    check(code == 0, f"the first release: exit code {code}")
    link = events[0]["link"]
    for name in lab.names:
        lab.hosts[name].run("sh", "-c", f"printf '[Service]\\nExecStart={SHOP}/current/run.sh\\n' >/etc/systemd/system/shop.service")
    flags = ["--then-timeout", "1m", "--check", "systemctl is-active shop", "--check-interval", "1", "--rollback-on-failure"]
    variables = {"p2p_name_link": link, "p2p_folder": SHOP, "p2p_then": "systemctl restart shop", "p2p_follow_flags": flags}
    lab.end_play(lab.start_on_control("ansible-playbook", "-i", lab.folder / "inventory.ini", DEPLOY / "ansible/follow.yml",
                                      "-e", json.dumps(variables), stdout=subprocess.PIPE))
    lab.on_control(lab.binary, "releases", link, "--wait", "--timeout", "2m")
    check(versions() == {"first"}, f"with the publisher gone, the hosts run {versions()}")

    told = []
    for name, program, expected, running in (("good", works, 0, "good"), ("bad", crashes, ROLLOUT_FAILED, "good"),
                                             ("fixed", works, 0, "fixed")):
        start = time.monotonic()
        code, events = run_job(lab, name, program, *staged)
        told.append(f"{name}: exit code {code} after {time.monotonic() - start:.0f} s")
        check(code == expected, f"the {name} release: exit code {code}, not {expected}")
        failed = events[-1]["failed_hosts"]
        check(bool(failed) == (code != 0) and len(failed) <= max(1, round(len(lab.names) / 5)), f"the {name} release failed on {failed}")
        check(all("failed" in each["output"] for each in failed), f"the check's output is missing: {failed}")
        if code == 0:
            check(versions() == {name}, f"the {name} release is rolled out, but the hosts run {versions()}")
        wait_for(lambda: versions() == {running}, 30, f"after the {name} release the hosts do not all run '{running}'")
    for name in lab.names:
        lab.hosts[name].run("systemctl", "is-active", "shop")
    return "; ".join(told)


class Upgrade:
    """Installs the last release on all hosts, gives them state with that release's own tools, and upgrades them."""

    BAKE_S = 60  # must outlast the upgrade of all hosts
    COPIES = 2
    # The hook of each name's canary release. The bad one fails only after the upgrade.
    HOOKS = {"good": "true", "bad": "until [ -e /srv/upgraded ]; do sleep 1; done; false"}

    def __init__(self, lab: DeployLab) -> None:
        self.lab, self.folder = lab, lab.folder / LAST_RELEASE
        self.package = released_package.make(LAST_RELEASE, self.folder)
        self.old, self.old_deploy = self.folder / "p2p", self.folder / "tools/deploy/deploy.sh"
        self.agents = [lab.hosts[name] for name in lab.names]
        self.tracker = f"{lab.hosts['tracker'].address}:{TRACKER_PORT}"
        self.links: dict[str, str] = {}  # of contents and names
        self.canaries: dict[str, list[str]] = {}

    def run(self) -> str:
        self.install_release()
        self.fill_stores()
        holders = self.holders()
        check(len(holders) == self.COPIES, f"before the upgrade, the replicas are on {holders}")
        self.start_rollouts()
        self.upgrade()
        self.finish_rollouts()
        self.check_stores(holders, "upgrade")
        self.reboot()
        self.check_stores(holders, "reboot")
        return "stores, pins, replicas, rollouts"

    def reboot(self) -> None:
        for one in self.lab.hosts.values():
            one.switch_off()
            one.switch_on()
        for one in self.lab.hosts.values():
            one.wait_until_up()
        for name in self.lab.names:
            self.lab.wait_for_agent(name)

    def install_release(self) -> None:
        for one in self.lab.hosts.values():
            one.run("sh", "-ec", "for unit in $(ls /etc/p2p/follow); do systemctl disable --now follow-$unit; done; "
                                 "dpkg --purge p2p; rm -rf /etc/p2p /srv/*")
        key = 'cluster-key = "/etc/p2p/cluster.key"\n'
        (self.folder / "tracker.toml").write_text(f'[tracker]\nlisten = "0.0.0.0:{TRACKER_PORT}"\n{key}')
        (self.folder / "agent.toml").write_text(f'[agent]\ntracker = ["{self.tracker}"]\n{key}replica-space = "1GiB"\n')
        for hosts, service in (("trackers", "tracker"), ("hosts", "agent")):
            self.lab.on_control(self.old_deploy, hosts, "install", "--package", self.package, "--key", "cluster.key",
                                f"--{service}", self.folder / f"{service}.toml")

    @contextlib.contextmanager
    def serving(self, name: str, *command: object, hook: str = "true") -> Iterator[subprocess.Popen]:
        """Runs the release's `seed` or `publish` on a new folder, and kills it after the block."""
        source = self.folder / name
        source.mkdir(exist_ok=True)
        (source / "data").write_bytes(random.randbytes(2**20))
        (source / "hook").write_text(hook)
        with self.lab.start_on_control(self.old, *command, source, "--no-agent", "--tracker", self.tracker, "--cluster-key", "cluster.key",
                                       stdout=subprocess.PIPE) as process:
            try:
                self.links[name] = process.stdout.readline().decode().strip()
                check(self.links[name], f"{command[0]} printed no link for {name}")
                yield process
            finally:
                process.kill()

    @staticmethod
    def listed(one: host.Host, *command: str) -> list[dict]:
        return [json.loads(line) for line in one.run("p2p", *command, "--json").splitlines()]

    def store(self, one: host.Host) -> dict[str, dict]:
        return {each["name"]: each for each in self.listed(one, "list") if each["state"] == "complete"}

    def holders(self) -> list[str]:
        return [one.name for one in self.agents if self.store(one).get("replicated", {}).get("replica")]

    def fill_stores(self) -> None:
        """Only one host gets the cached and the pinned content, so that no peer can repair a loss."""
        one = self.agents[0]
        with self.serving("cached", "seed"), self.serving("pinned", "seed"):
            for name in ("cached", "pinned"):
                one.run("p2p", "fetch", self.links[name], "-o", f"/srv/{name}")
        one.run("p2p", "pin", self.store(one)["pinned"]["id"])
        with self.serving("deployed", "seed"):
            self.lab.on_control(self.old_deploy, "hosts", "release", APP, self.links["deployed"])
        with self.serving("replicated", "seed", "--copies", self.COPIES) as seeder:
            wait_for(lambda: seeder.poll() == 0, 60, "seed --copies does not succeed")

    def check_stores(self, holders: list[str], event: str) -> None:
        one = self.agents[0]
        pins = {name: each["pinned"] for name, each in self.store(one).items() if name in ("cached", "pinned")}
        check(pins == {"cached": False, "pinned": True}, f"after the {event}, the contents and their pins are {pins}")
        copies = [(one.name, name) for name in pins] + [(holder, "replicated") for holder in holders]
        for holder, name in copies:
            result = self.listed(self.lab.hosts[holder], "verify", name)[-1]
            check(result["matches"] and not result["repaired"], f"after the {event}, verify on {holder} gives {result}")
        for name in {name for _, name in copies}:
            copy = self.folder / f"{name}-after-{event}"
            self.lab.on_control(self.lab.binary, "fetch", self.links[name], "-o", copy, "--no-agent", "--cluster-key", "cluster.key")
            self.lab.on_control("diff", "-r", self.folder / name, copy)
        wanted = [("ok", self.COPIES, self.COPIES)]
        wait_for(lambda: [(each["state"], each["wanted"], each["complete"]) for each in self.listed(one, "replicas")] == wanted,
                 60, f"after the {event}, the tracker does not count {self.COPIES} replicas")
        check(self.holders() == holders, f"after the {event}, the replicas are on {self.holders()}, not {holders}")

    def switched(self, name: str) -> list[str]:
        """The hosts that have the name's newest release as `current`."""
        wanted = (self.folder / name / "data").read_bytes()
        return [one.name for one in self.agents if (data := one.path(f"/srv/{name}/current/data")).exists() and data.read_bytes() == wanted]

    def start_rollouts(self) -> None:
        key = self.folder / "publisher.key"
        self.lab.on_control(self.old, "keygen", "--publisher", "-o", key)
        for name in self.HOOKS:
            with self.serving(name, "publish", name, "--key", key):
                self.lab.on_control(self.old_deploy, "hosts", "follow", f"/srv/{name}", self.links[name], "--then", f"sh /srv/{name}/current/hook")
                wait_for(lambda: self.switched(name) == self.lab.names, 60, f"{name}: the first release does not reach all hosts")
        for name, hook in self.HOOKS.items():
            with self.serving(name, "publish", name, "--key", key, "--canary", "1%", "--bake-time", self.BAKE_S, hook=hook):
                wait_for(lambda: self.switched(name), 60, f"{name}: no canary gets the release")
            self.canaries[name] = self.switched(name)

    def finish_rollouts(self) -> None:
        for name, canaries in self.canaries.items():
            for one in self.agents:
                self.check_restarted(one, f"follow-{name}")
            check(self.switched(name) == canaries != self.lab.names, f"{name}: the canary stage ended before the upgrade did")
        for one in self.agents:
            one.path("/srv/upgraded").touch()
        for name in self.HOOKS:
            outcome, hosts = ("failed", self.canaries[name]) if name == "bad" else ("rolled_out", self.lab.names)
            output = self.lab.on_control(self.lab.binary, "releases", self.links[name], "--wait", "--timeout", 3 * self.BAKE_S, "--json",
                                         "--cluster-key", "cluster.key", may_fail=True)
            done = json.loads(output.splitlines()[-1])
            check(done.get("outcome") == outcome, f"{name}: the outcome is not {outcome}: {done}")
            check(self.switched(name) == hosts, f"{name}: the release is on {self.switched(name)}, not {hosts}")

    def check_restarted(self, one: host.Host, unit: str) -> None:
        pid = one.run("systemctl", "show", "--value", "-p", "MainPID", unit).strip()
        running, old = one.run(f"/proc/{pid}/exe", "--version"), self.lab.on_control(self.old, "--version")
        check(old != running == one.run("p2p", "--version"), f"{one.name}: after the upgrade, {unit} runs {running.strip()}")

    def upgrade(self) -> None:
        for hosts, service, names in (("trackers", "tracker", ["tracker"]), ("hosts", "agent", self.lab.names)):
            for outcome in ("installed", "unchanged"):
                output = self.lab.on_control(DEPLOY / "deploy.sh", hosts, "install", "--package", self.lab.package)
                check(f"{outcome}: {len(names)} of {len(names)}" in output, f"deploy.sh install: {output[-300:]}")
            for one in (self.lab.hosts[name] for name in names):
                self.check_restarted(one, f"p2p-{service}")
                file = f"{service}.toml"
                check(one.path(f"/etc/p2p/{file}").read_text() == (self.folder / file).read_text(), f"{one.name}: the upgrade changed {file}")


def upgrade(lab: DeployLab) -> str:
    (lab.folder / "trackers").write_text("tracker\n")
    version = lab.make_version(6)
    lab.kill_agent()
    kept = Upgrade(lab).run()

    lab.start_agent()
    lab.on_control(DEPLOY / "deploy.sh", "hosts", "release", APP, version)
    lab.check_current(6)
    return f"kept from {LAST_RELEASE}: {kept}"


class Login:
    """One ssh connection of the ordinary user. All its commands have the groups that the user had when it began."""

    TIMEOUT_S = 90

    def __init__(self, lab: DeployLab, name: str) -> None:
        self.lab, self.name, self.host = lab, name, lab.hosts[name]
        socket = pathlib.Path(tempfile.mkdtemp(dir=lab.folder)) / "ssh"
        self.ssh = ("ssh", "-F", lab.folder / "ssh_config", "-S", socket)
        connection = lab.start_on_control(*self.ssh, "-M", "-N", name)
        lab.cleanup.callback(connection.wait)
        lab.cleanup.callback(connection.kill)
        wait_for(socket.exists, 30, f"{name}: the user cannot log in")

    def run(self, command: str, code: int = 0) -> str:
        """Returns the stdout of a command that must exit with `code`."""
        start = self.lab.log.tell()
        process = self.lab.start_on_control(*self.ssh, self.name, f"timeout {self.TIMEOUT_S} {command}", stdout=subprocess.PIPE)
        output = process.communicate()[0]
        self.lab.log.write(output)
        said = (self.lab.folder / "log").read_bytes()[start:].decode().split("\n", 2)[-1].strip()
        check(process.returncode == code, f"{self.name}: `{command}` exits with {process.returncode}, not {code}: {said[-500:]}")
        return output.decode()

    def listed(self, command: str) -> list[dict]:
        return [json.loads(line) for line in self.run(f"p2p {command} --json").splitlines()]


class InitAndJoin:
    """The first host has the binary in PATH. The second has it in the user's home, and adds a tracker. The third has the package."""

    def __init__(self, lab: DeployLab) -> None:
        self.lab = lab
        self.names = lab.names[:3]
        self.units = dict(zip(self.names, (["p2p-agent", "p2p-tracker"], ["p2p-agent", "p2p-tracker"], ["p2p-agent"])))
        lab.boot_new(self.names)
        self.logins = self.log_in()
        self.folders = 0

    def log_in(self) -> list[Login]:
        return [Login(self.lab, name) for name in self.names]

    def run(self) -> None:
        first, second, third = self.logins
        shutil.copy(self.lab.binary, first.host.path("/usr/local/bin/p2p"))
        shutil.copy(self.lab.binary, second.host.path(f"/home/{host.USER}/p2p"))
        shutil.copy(self.lab.package, third.host.path("/root/p2p.deb"))
        third.run("sudo dpkg -i /root/p2p.deb")
        invite = self.set_up()
        with self.during("after init and join"):
            self.check_cluster(self.logins)
            self.check_purge()
        with self.during("repeating init and join"):
            before = self.state()
            check(self.set_up() == invite, "the invite is another")
            changed = {key for key, _ in before.items() ^ self.state().items()}
            check(not changed, f"these changed: {sorted(changed)}")
        for login in self.logins:
            login.run("sudo systemctl restart p2p-agent")
        with self.during("after a restart of the agents, in a new login"):
            self.check_cluster(self.log_in())
        with self.during("after a restart of the agents, in the login that ran sudo"):
            for login in self.logins:
                check("p2p" not in login.run("id -Gn").split(), f"{login.name}: this login has the group p2p, so it proves nothing")
            self.check_cluster(self.logins)
        with self.during("after a power cut"):
            for login in self.logins:
                login.host.switch_off()
                login.host.switch_on()
            for login in self.logins:
                login.host.wait_until_up()
                with contextlib.suppress(subprocess.CalledProcessError):  # any failed unit makes the system "degraded"
                    login.host.run("systemctl", "is-system-running", "--wait")
            self.check_cluster(self.log_in())

    @staticmethod
    @contextlib.contextmanager
    def during(stage: str) -> Iterator[None]:
        try:
            yield
        except Failed as error:
            raise Failed(f"{stage}: {error}") from error

    def set_up(self) -> str:
        """Returns the command that joins with both trackers."""
        first, second, third = self.logins
        join = first.run("sudo p2p init --for never").strip()
        check(shlex.split(join)[:2] == ["p2p", "join"], f"init prints {join!r}")
        join_both = second.run(f"sudo ./{join} --with-tracker").strip()
        check(all(login.host.address in join_both for login in (first, second)), f"join --with-tracker prints {join_both!r}")
        for login in (third, first):
            login.run(f"sudo {join_both}")
        return join_both

    def state(self) -> dict[str, str]:
        """The files that init and join write, and the run of each service."""
        found = {}
        for name, units in self.units.items():
            one = self.lab.hosts[name]
            files = one.run("find", "/etc/p2p", "/etc/systemd/system", "/etc/passwd", "/etc/group", "/usr/local/bin", "-type", "f",
                            "-printf", "%p %U:%G %m ", "-exec", "sha256sum", "{}", ";")
            found |= {f"{name}:{line.split()[0]}": line for line in files.splitlines()}
            found |= {f"{name}:{unit}": one.run("systemctl", "show", "-p", "InvocationID", unit) for unit in units}
        return found

    def check_cluster(self, logins: list[Login]) -> None:
        """Each host's user seeds a new folder, and the others fetch it."""
        for login in logins:
            for unit in ("p2p-agent", "p2p-tracker"):
                state = set(login.run(f"systemctl show -p ActiveState -p UnitFileState -p User {unit}").split())
                runs = {"ActiveState=active", "UnitFileState=enabled"}
                check(state == {*runs, "User=p2p"} if unit in self.units[login.name] else not state & runs, f"{login.name}: {unit} has {state}")
            login.run("p2p status")
            wait_for(lambda: [(row["state"], row["enforces_operators"]) for row in login.listed("hosts")] == [("up", True)] * len(logins),
                     60, f"{login.name}: `p2p hosts` does not list {len(logins)} hosts that are up and enforce the operators")
        for seeder, copies in zip(logins, (2, 2, 1)):  # with one copy, a fetch must use the network
            name, link = self.seed(seeder, copies)
            for fetcher in (login for login in logins if login is not seeder):
                fetcher.run(f"p2p fetch {link} -o {name}")
                self.lab.on_control("diff", "-r", *(login.host.path(f"/home/{host.USER}/{name}") for login in (seeder, fetcher)))

    def seed(self, login: Login, copies: int) -> tuple[str, str]:
        """Returns the name of a new folder in the user's home, and its link as a shell word."""
        self.folders += 1
        name = f"folder-{self.folders}"
        login.run(f"mkdir {name} && head -c 1M /dev/urandom >{name}/data")
        link = login.run(f"p2p seed {name} --copies {copies}").strip()
        check(link.startswith("p2p://") and "#" not in link, f"{login.name}: seed prints {link!r}, which is no link of a closed cluster")
        check(len(self.holders(name)) >= copies, f"{login.name}: seed has ended, and only {self.holders(name)} have a replica")
        return name, shlex.quote(link)

    def holders(self, content: str) -> list[str]:
        return [name for name in self.names
                if any(each["name"] == content and each["replica"] for each in Upgrade.listed(self.lab.hosts[name], "list"))]

    def check_purge(self) -> None:
        operator, *workers = self.logins
        name, link = self.seed(operator, 2)
        purge, holders = f"p2p replicate {link} --copies 0 --purge", self.holders(name)
        for worker in workers:
            worker.run(purge, REFUSED)
            worker.run(f"sudo {purge}", REFUSED)
        check(self.holders(name) == holders, f"after the refused purges, the replicas are on {self.holders(name)}, not {holders}")
        operator.run(purge)
        wait_for(lambda: not self.holders(name), 60, "the operator's purge leaves replicas")


def init(lab: DeployLab) -> str:
    InitAndJoin(lab).run()
    return "three hosts need no flag, also after a restart and a power cut; a repeat changes nothing; only the operator purges"


STEPS = (install, first, again, absent, rollback, full, killed, metrics, ssh, pipeline, upgrade, init)


def wait_for(holds, seconds, complaint):
    check(eventually(holds, seconds, pause=0.1), complaint)


def parse_arguments(arguments):
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--until", metavar="STEP", choices=[step.__name__ for step in STEPS], default=STEPS[-1].__name__,
                        help="the last step that is done")
    parser.add_argument("--only", metavar="STEP", choices=["pipeline", "upgrade", "init"],
                        help="do this step alone, after `install` if it needs that")
    parser.add_argument("--hosts", type=int, default=20)
    parser.add_argument("--package", default=next(iter(glob.glob(str(ROOT / "build/deb/*.deb"))), None))
    parser.add_argument("--binary", default=ROOT / "build/release/bin/p2p")
    parser.add_argument("--debian", type=pathlib.Path, default=ROOT / "build/lab/debian", help="made where it is not there yet")
    parser.add_argument("--folder", default="/dev/shm", help="where the hosts' disks lie for the time")
    options = parser.parse_args(arguments)
    if not options.package:
        parser.error("there is no package; make it (./dev deb) or name it by --package")
    if options.hosts < MIN_HOSTS:
        parser.error(f"--hosts must be at least {MIN_HOSTS}")
    # Commands run in the lab's folder.
    options.package, options.binary = os.path.abspath(options.package), os.path.abspath(options.binary)
    return options


def check_possible():
    network.check_possible()
    for program, package in (("mmdebstrap", "mmdebstrap"), ("ansible-playbook", "ansible-core"), ("ssh", "openssh-client"),
                             ("promtool", "prometheus"), ("prometheus", "prometheus"), ("curl", "curl"),
                             ("nsenter", "util-linux")):
        if not shutil.which(program):
            raise network.CannotRun(f"there is no '{program}' here (Debian: {package})")
    host.unified_cgroups()


def main(arguments):
    options = parse_arguments(arguments)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda caught, _: sys.exit(128 + caught))
    folder = pathlib.Path(tempfile.mkdtemp(prefix="p2plab-", dir=options.folder))
    keep_log = False
    try:
        check_possible()
        network.remove_dead_labs()
        host.remove_dead_cgroups()
        start = time.monotonic()
        with DeployLab(options, folder) as lab:
            print(f"  {'boot':9} {time.monotonic() - start:5.0f} s  {len(lab.hosts)} hosts", flush=True)
            for step in (step for step in STEPS if options.only in (None, step.__name__) or (step is install and options.only != "init")):
                start = time.monotonic()
                told = step(lab)
                print(f"  {step.__name__:9} {time.monotonic() - start:5.0f} s  {told}", flush=True)
                if step.__name__ == options.until:
                    break
    except network.CannotRun as error:
        print(f"deploy: skipped: {error}", file=sys.stderr)
        return network.SKIPPED
    except (Failed, TimeoutError, subprocess.CalledProcessError) as error:
        keep_log = True
        print(f"deploy: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    finally:
        if keep_log:
            LOG.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(folder / "log", LOG)
            print(f"deploy: what the programs said is in {LOG}", file=sys.stderr)
        remove_tree(folder, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
