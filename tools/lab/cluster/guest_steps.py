"""The steps of the guest lab. Each returns what it has shown, or raises Failed."""

import contextlib
import hashlib
import itertools
import json
import os
import pathlib
import re
import shlex
import shutil
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from tests.kit.checkout import ROOT
from tests.kit.waiting import eventually
from tools.lab.cluster import network
from tools.lab.cluster.guest_image import ADDRESS, USER
from tools.lab.cluster.guest_machine import OTHER, Machine
from tools.lab.cluster.testbed import Command, Failed, Testbed

MIB = 1 << 20
NOBODY = 65534
TIMEOUT_S, LARGE_FETCH_TIMEOUT_S = 120, 3600
CHART_MEMORY = 512 * MIB
WORK = f"/mnt/data/{USER}"  # the user's folder on the large disk
CONFIG = "/etc/p2p/agent.toml"

# Like a training job: it appends to a log, and replaces a checkpoint that it still has open.
JOB = """
for ((step = 0; ; step++)); do
  echo $step >>log
  exec 3<checkpoint
  printf "$step\\n%.0s" {1..1000} >checkpoint.tmp
  mv checkpoint.tmp checkpoint
  sleep 0.3
done
"""


class Content(NamedTuple):
    link: str
    digests: dict[str, str]  # by path


def check(holds: object, complaint: str) -> None:
    if not holds:
        raise Failed(complaint)


def recipe(page: str, heading: str) -> str:
    """The commands of the first code block below a heading of the manual."""
    block = re.search(rf"^#+ {heading}\n.*?^```\w*\n(.*?)^```", (ROOT / "docs" / page).read_text(), re.MULTILINE | re.DOTALL)
    commands = re.findall(r"^\w*\$ (.*)", block[1], re.MULTILINE) if block else []
    check(commands, f"docs/{page} has no commands below '{heading}'")
    return "\n".join(commands)


class GuestLab:
    def __init__(self, bed: Testbed, guest: Machine, package: pathlib.Path) -> None:
        self.bed, self.guest, self.package = bed, guest, package
        self.other_home, self.other_door = bed.folder / "home", bed.folder / OTHER
        self._serials = itertools.count(1)

    def boot(self) -> str:
        self.set_up_other_host()
        self.guest.boot()
        self.guest.upload(self.package, "/var/tmp/p2p.deb")
        self.guest.run(f"sudo apt-get install --yes /var/tmp/p2p.deb; sudo install -d -o {USER} -g {USER} {WORK}")
        return self.guest.run('echo "$(p2p --version | sed 1q) on Linux $(uname -r)"')

    def set_up_other_host(self) -> None:
        """Its commands do not run as root, since `join` would then configure this machine."""
        network.run("dpkg-deb", "--extract", str(self.package), str(self.bed.folder / "package"))
        self.bed.folder.chmod(0o711)
        self.make_other_home()

        command = ["nsenter", f"--net=/run/netns/{self.bed.network.namespace(OTHER)}",
                   "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--pdeathsig=keep",
                   "env", "--ignore-environment", f"--chdir={self.other_home}", f"HOME={self.other_home}", f"XDG_RUNTIME_DIR={self.other_home}",
                   f"PATH={self.bed.folder}/package/usr/bin:/usr/bin:/bin"]
        self.other_door.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        self.other_door.chmod(0o700)

    def make_other_home(self) -> None:
        shutil.rmtree(self.other_home, ignore_errors=True)
        self.other_home.mkdir(0o700)
        os.chown(self.other_home, NOBODY, NOBODY)

    def on_other(self, *words: object) -> str:
        return self.bed.output_of(Command(OTHER, [self.other_door, *words])).strip()

    def unique(self, name: str) -> str:
        return f"{name}-{next(self._serials)}"

    def query(self, command: str) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.guest.run(f"p2p {command} --json").splitlines()]

    def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        check(eventually(condition, TIMEOUT_S, pause=1), f"timed out after {TIMEOUT_S} s waiting for {what}")

    def wait_for_both_hosts(self) -> None:
        """A host whose identity has changed would be listed twice."""
        self.wait_for("exactly two hosts, both up", lambda: [host["state"] for host in self.query("hosts")] == ["up", "up"])

    def make_cluster(self, flags: str = "") -> str:
        """Replaces an earlier cluster. Returns what `init` has printed."""
        if "agent" in self.bed.processes:
            self.bed.kill("agent")
            self.make_other_home()
            self.guest.run("sudo dpkg --purge p2p; sudo rm -rf /etc/p2p /etc/systemd/system/p2p-*; sudo dpkg --install /var/tmp/p2p.deb")

        printed = self.guest.run(f"sudo p2p init --for 1h {flags} 2>&1")
        invites = re.findall(r"p2p-invite://\S+", printed)
        check(invites, f"init printed no invite: {printed}")

        [command] = json.loads(self.on_other("p2p", "join", invites[0], "--json"))["commands"]
        self.bed.start("agent", OTHER, self.other_door, *shlex.split(command))
        self.wait_for_both_hosts()
        return printed

    def need_cluster(self) -> None:
        if "agent" not in self.bed.processes:
            self.make_cluster()

    def need_nfs(self) -> None:
        """The guest mounts its own export at /mnt/nfs."""
        self.guest.run(f"""if mountpoint -q /mnt/nfs; then exit; fi
            sudo install -d -o {USER} /mnt/data/export /mnt/nfs
            echo '/mnt/data/export 127.0.0.1(rw,no_subtree_check)' | sudo tee /etc/exports
            sudo systemctl start nfs-server
            sudo mount -t nfs 127.0.0.1:/mnt/data/export /mnt/nfs""")

    def offer(self, sizes: Mapping[str, int], *flags: str) -> Content:
        """Seeds a folder of random files on the other host."""
        self.need_cluster()
        folder, digests = self.other_home / self.unique("data"), {}
        for name, size in sizes.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(data := os.urandom(size))
            digests[name] = hashlib.md5(data).hexdigest()
        return Content(shlex.quote(self.on_other("p2p", "seed", folder, *flags).split()[0]), digests)

    def digests_in(self, folder: str) -> dict[str, str]:
        """Of the guest's files, except hidden ones."""
        lines = self.guest.run(f"cd {folder}; find . -name '.?*' -prune -o -type f -exec md5sum {{}} +").splitlines()
        return {path.removeprefix("./"): digest for digest, path in map(str.split, lines)}

    def fetch(self, content: Content, target: str, flags: str = "") -> str:
        printed = self.guest.run(f"p2p fetch {content.link} -o {target} {flags} 2>&1")
        check(self.digests_in(target) == content.digests, f"{target} differs from its source after: {printed}")
        return printed

    def make_folder(self, parent: str) -> str:
        folder = f"{parent}/{self.unique('model')}"
        self.guest.run(f"mkdir {folder}; head -c 2M /dev/urandom >{folder}/weights")
        return folder

    def check_served(self, link: str, folder: str) -> None:
        """The other host must be able to fetch this folder of make_folder()."""
        copy = self.other_home / self.unique("copy")
        self.on_other("p2p", "fetch", link, "-o", copy)
        check({"weights": hashlib.md5((copy / "weights").read_bytes()).hexdigest()} == self.digests_in(folder), f"the copy of {folder} differs")

    @contextlib.contextmanager
    def running(self, script: str, redirections: str = "") -> Iterator[None]:
        """The files of `redirections` are open before the block begins, and closed after it."""
        process = self.guest.run(f"exec {redirections}; bash -c {shlex.quote(script)} >/dev/null 2>&1 & echo $!")
        try:
            yield
        finally:
            self.guest.run(f"kill {process}; tail --pid {process} -f /dev/null")

    @contextlib.contextmanager
    def keeping_the_store(self) -> Iterator[None]:
        """Checks that pins, replicas and the host's identity outlast the block, which restarts the agent."""
        def kept() -> dict[str, object]:
            return {row["id"]: (row["pins"], row["replica"], row["state"]) for row in self.query("list") if row["pinned"] or row["replica"]}

        def names() -> set[tuple[str, str]]:
            return {(host["name"], host["address"]) for host in self.query("hosts")}

        pinned, replicated = self.offer({"pinned": MIB}), self.offer({"replicated": MIB}, "--copies", "2")
        self.guest.run(f"p2p fetch {pinned.link} --store-only --pin")
        contents, hosts = kept(), names()
        check(len(contents) >= 2, f"the store keeps only {contents}")

        yield

        self.wait_for_both_hosts()
        check(names() == hosts, f"the hosts are no longer {hosts}")
        self.wait_for("the same pins and replicas", lambda: kept() == contents)
        for content in (pinned, replicated):
            self.fetch(content, self.unique("kept"))
        check(self.query("status")[0]["received_bytes"] == 0, "the agent has downloaded its contents again")

    def init(self) -> str:
        """`sudo p2p init` on a host whose name maps to 127.0.1.1; a second host joins"""
        printed = self.make_cluster()
        self.guest.run("p2p doctor")
        check(f"{ADDRESS}:7947" in self.on_other("p2p", "hosts"), "the other host does not know the guest's address")
        check("sudo p2p join" in printed, f"init does not say to join with sudo: {printed}")
        check("--store" in printed and "/mnt/data" in printed, f"init does not mention the larger disk: {printed}")
        return "two hosts are up, and doctor finds no problem"

    def group(self) -> str:
        """a user outside the group p2p is told to run usermod, and that helps"""
        content, user = self.offer({"file": MIB}), self.unique("user")
        self.guest.run(f"sudo useradd --create-home --shell /bin/bash {user}")

        advice = "sudo usermod -aG p2p $USER"
        commands = ("status", "list", "hosts", "replicas", "doctor", f"fetch {content.link}")
        for command in commands:
            printed = self.guest.attempt(f"p2p {command} 2>&1", user).stdout
            check(advice in printed, f"`p2p {command}` does not advise `{advice}`: {printed}")

        self.guest.run(advice.replace("$USER", user))
        self.guest.log_out()
        self.guest.run(f"p2p fetch {content.link}", user)
        return f"{len(commands)} commands give the advice"

    def seed(self) -> str:
        """the README's seed and fetch, in a home of mode 0750"""
        check(self.guest.run("stat -c %a .") == "750", "the home has another mode")
        self.fetch(self.offer({"weights": 2 * MIB}), self.unique("fetched"))

        folder = self.make_folder(".")
        self.check_served(self.guest.run(f"p2p seed {folder} --copies 2").split()[0], folder)
        return "a folder went each way"

    def publish(self) -> str:
        """publishes from the home and from /tmp, which the agent cannot read"""
        self.need_cluster()
        name = self.unique("app")
        self.guest.run(f"p2p keygen --publisher -o {name}.key")

        for parent in (".", "/tmp"):
            folder = self.make_folder(parent)
            self.check_served(self.guest.run(f"p2p publish {name} {folder} --key {name}.key").split()[0], folder)
        return "the other host fetched both releases"

    def large(self) -> str:
        """fetches and deploys more than the store's disk has room for"""
        fetched, deployed = (self.offer({"shard": 48 * MIB}) for _ in range(2))
        store, app = self.query("status")[0]["store"], f"/dev/shm/{self.unique('app')}"
        filler = f"{os.path.dirname(store)}/filler"
        self.guest.run(f"sudo fallocate -l $(($(sudo df -B1 --output=avail {store} | tail -1) - {24 * MIB})) {filler}")

        try:
            printed = self.fetch(fetched, f"/dev/shm/{self.unique('large')}")
            check("store" in printed, f"fetch does not say that the store has no copy: {printed}")
            self.guest.run(f"p2p deploy {app} release {deployed.link}")
            check(self.digests_in(f"{app}/current") == deployed.digests, "the release differs from its source")
        finally:
            self.guest.run(f"sudo rm {filler}")
        return "48 MiB arrived twice, with 24 MiB free for the store"

    def unmount(self) -> str:
        """unmounts a disk from which the agent has served a seeded folder"""
        self.need_cluster()
        disk = f"{WORK}/{self.unique('disk')}"
        self.guest.run(f"mkdir {disk}; /sbin/mkfs.ext4 -q -E root_owner {disk}.raw 32M; sudo mount {disk}.raw {disk}")
        folder = self.make_folder(disk)
        self.check_served(self.guest.run(f"p2p seed {folder}").split()[0], folder)
        check(folder in [row["source"] for row in self.query("list")], "the agent does not serve the folder in place")

        self.wait_for("umount to succeed", lambda: self.guest.attempt(f"sudo umount {disk}").returncode == 0)
        # The agent has a mount namespace of its own, in which the disk must be gone too.
        self.wait_for("the device to be free", lambda: not self.guest.run(f"sudo losetup --associated {disk}.raw"))
        return "the idle agent has released the disk"

    def nfs(self) -> str:
        """overwrites, updates, verifies, seeds and deploys on NFS while a program has the old files open"""
        self.need_nfs()
        parent = f"/mnt/nfs/{self.unique('nfs')}"
        self.guest.run(f"mkdir {parent}")
        first = self.offer({"data": MIB, "gone/deep/file": 9, "folder-then-file/file": 9})
        later = [self.offer({"data": MIB, "folder-then-file": 9}) for _ in range(2)]

        def holding_open(folder: str) -> contextlib.AbstractContextManager[None]:
            return self.running("sleep infinity", " ".join(f"{number}<{folder}/{path}" for number, path in enumerate(first.digests, 3)))

        for flags in ("--overwrite", "--update --delete"):
            target = f"{parent}/{self.unique('copy')}"
            self.fetch(first, target)
            with holding_open(target):
                for content in later:
                    self.fetch(content, target, flags)
                    self.guest.run(f"p2p verify {content.link} {target}")
                check(self.guest.run(f"find {parent} -name '.nfs*'"), "NFS has made no placeholder")
                check(".nfs" not in self.guest.run(f"p2p inspect {parent} --files"), "a placeholder would be seeded")
            self.fetch(later[-1], target, flags)
            left = self.guest.run(f"find {parent} -name '.*'")
            check(not left, f"{flags} has left {left}")

        deploy = f"p2p deploy {parent}/app --keep 1 release"
        self.guest.run(f"{deploy} {first.link}")
        with holding_open(f"{parent}/app/current"):
            self.guest.run(f"{deploy} {later[0].link}")
        self.guest.run(f"{deploy} {later[1].link}")
        releases = self.guest.run(f"find {parent}/app/releases -mindepth 1 -maxdepth 1 -type d").split()
        check(len(releases) == 1, f"deploy has left {releases}")
        return "no placeholder blocked a command, and none is left"

    def job(self) -> str:
        """`p2p cp` of a folder on NFS that a job is writing to"""
        self.need_nfs()
        self.guest.run("mkdir -p .ssh; install -m 600 /dev/null .ssh/id_ed25519")
        self.guest.upload(self.guest.image.login_key, ".ssh/id_ed25519")
        self.guest.upload(self.guest.image.known_hosts, ".ssh/known_hosts")
        folder, copy = self.make_folder("/mnt/nfs"), f"{WORK}/{self.unique('job')}"
        weights = self.digests_in(folder)["weights"]

        with self.running(f"cd {folder}; touch checkpoint; {JOB}"):
            self.wait_for("the job", lambda: self.guest.attempt(f"test -s {folder}/checkpoint").returncode == 0)
            logged = self.guest.run(f"cat {folder}/log")
            self.guest.run(f"p2p cp -T {folder} {ADDRESS}:{copy} --stall-timeout {TIMEOUT_S}s")  # emulation makes a login slow

        log, checkpoint = self.guest.run(f"cat {copy}/log"), self.guest.run(f"cat {copy}/checkpoint").split()
        check(log.startswith(logged) and self.guest.run(f"cat {folder}/log").startswith(log), "the copy of the log is too short, or differs")
        check(len(checkpoint) == 1000 and len(set(checkpoint)) == 1, "the copy of the checkpoint is not one whole version")
        check(self.digests_in(copy)["weights"] == weights, "the copy of the unchanged file differs")
        check(not self.guest.run(f"find {copy} -name '.nfs*'"), "a placeholder was copied")
        return "the log and one whole checkpoint arrived"

    def sandbox(self) -> str:
        """the agent and doctor explain a store that systemd's sandbox makes read-only"""
        self.need_cluster()
        previous, store = self.query("status")[0]["store"], f"/mnt/data/{self.unique('store')}"
        cure = f"sudo p2p set-store {store}"
        self.guest.run(f"""sudo systemctl stop p2p-agent
            sudo cp -aT {previous} {store}
            sudo sed -i.before -e '/^store *=/d' -e '/^\\[agent]/a store = "{store}"' {CONFIG}""")

        try:
            check(self.guest.attempt("sudo systemctl restart p2p-agent").returncode != 0, "the agent has started")
            for command in ("sudo journalctl --sync; sudo journalctl --unit p2p-agent --lines 20", "p2p doctor", "sudo p2p doctor"):
                printed = self.guest.attempt(command).stdout
                check("sandbox" in printed and cure in printed, f"`{command}` does not name the cause and the cure: {printed}")

            self.guest.run(f"{cure}; sudo systemctl restart p2p-agent")
            check(self.query("status")[0]["store"] == store, "the cure has not helped")
        finally:
            self.guest.run(f"sudo mv {CONFIG}.before {CONFIG}; sudo p2p set-store; sudo systemctl reset-failed; sudo systemctl restart p2p-agent")
        return "both name the cure, which works"

    def move(self) -> str:
        """moves the store by the commands of docs/clusters.md"""
        with self.keeping_the_store():
            self.guest.run(recipe("clusters.md", "Move the store").replace(" /data/", " /mnt/data/"))
        store = self.query("status")[0]["store"]
        check(store.startswith("/mnt/data/"), f"the store is at {store}")
        self.fetch(self.offer({"new": MIB}), self.unique("new"), "--pin")
        return f"pins, replicas and identity are in {store}"

    def reboot(self) -> str:
        """the services return after a reboot, with all that they kept"""
        with self.keeping_the_store():
            self.guest.reboot()
        return "nothing was downloaded again"

    def power(self) -> str:
        """cuts the power while an update replaces files, and just after another fetch has succeeded"""
        sizes = {f"{number:03}": 16 << 10 for number in range(400)}
        old, new, small = self.offer(sizes), self.offer(sizes), self.offer({"file": MIB})
        target, finished = f"{WORK}/{self.unique('updated')}", self.unique("finished")
        self.fetch(old, target)

        # The update is stopped after its first rename. The sync makes the renames durable, but not data that p2p has failed to sync.
        self.guest.run(f"""ln {target}/000 {target}.first
            nice -n 19 p2p fetch {new.link} -o {target} --update >/dev/null 2>&1 &
            while [[ {target}/000 -ef {target}.first ]]; do kill -0 $!; sleep 0.01; done
            kill -STOP $!
            sync {target}
            p2p fetch {small.link} -o {finished}""")
        self.guest.cut_power()
        self.guest.boot()

        found = self.digests_in(target)
        damaged = [name for name in sizes if found.get(name) not in (old.digests[name], new.digests[name])]
        replaced = len(found.items() & new.digests.items())
        check(not damaged, f"these files are neither old nor new: {damaged}")
        check(0 < replaced < len(sizes), f"the cut missed the update: {replaced} files are new")
        check(self.digests_in(finished) == small.digests, "a fetch that had succeeded was lost")

        self.fetch(new, target, "--update")
        check(not self.guest.run(f"find {target} -name '.*'"), "the second update has left its partial folder")
        return f"{replaced} of {len(sizes)} files were new and the others old; the same command finished the update"

    def store(self) -> str:
        """a new cluster by `sudo p2p init --store`"""
        store = f"/mnt/data/{self.unique('store')}"
        self.make_cluster(f"--store {store}")
        self.fetch(self.offer({"file": MIB}), self.unique("stored"), "--pin")

        [status] = self.query("status")
        check(status["store"] == store and status["stored_bytes"] >= MIB, f"{status['store']} has {status['stored_bytes']} bytes")
        self.guest.run("p2p doctor")
        return f"the service writes to {store}"

    def memory(self) -> str:
        """only if named, since it takes long: a content of ten times the chart's memory limit"""
        self.make_cluster(f"--store /mnt/data/{self.unique('store')}")
        self.guest.run(f"sudo systemctl set-property --runtime p2p-agent MemoryMax={CHART_MEMORY} MemorySwapMax=0; sudo systemctl restart p2p-agent")
        self.wait_for_both_hosts()
        group = "/sys/fs/cgroup/system.slice/p2p-agent.service"
        agent = self.guest.run(f"cat {group}/cgroup.procs")

        content = self.offer({f"shard-{number}": CHART_MEMORY // 2 for number in range(20)})
        began = time.monotonic()
        self.guest.run(f"p2p fetch {content.link} --store-only --detach")
        while [row["state"] for row in self.query("list")] != ["complete"]:
            check(time.monotonic() - began < LARGE_FETCH_TIMEOUT_S, "the fetch did not end")
            time.sleep(20)

        check(self.guest.run(f"cat {group}/cgroup.procs") == agent, "the agent has been restarted")
        events = dict(map(str.split, self.guest.run(f"cat {group}/memory.events").splitlines()))
        check(int(events["max"]) > 0, "the agent has not reached its limit")
        peak_kib = int(self.guest.run(f"grep VmHWM /proc/{agent}/status").split()[1])
        return f"{10 * CHART_MEMORY // MIB} MiB arrived in {time.monotonic() - began:.0f} s; the peak without page cache was {peak_kib >> 10} MiB"


STEPS = {step.__name__: step for step in (GuestLab.init, GuestLab.group, GuestLab.seed, GuestLab.publish, GuestLab.large, GuestLab.unmount,
                                          GuestLab.nfs, GuestLab.job, GuestLab.sandbox, GuestLab.move, GuestLab.reboot, GuestLab.power,
                                          GuestLab.store, GuestLab.memory)}
DEFAULT_STEPS = [name for name in STEPS if name != "memory"]
