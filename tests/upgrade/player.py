"""Plays scripts on a tracker, a build host and a host, and records what each step has done.

It runs in namespaces of its own, so ports and paths are fixed. Each line of stdin is a job, and each line of stdout its result.
"""

import contextlib
import functools
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import zlib

from tests.kit.harness import UNREACHABLE, Process
from tests.kit.waiting import DEADLINE, eventually
from tests.upgrade import sources
from tests.upgrade.clouds import Clouds
from tests.upgrade.edits import Edits
from tests.upgrade.scripts import CAPACITY, LISTED, REPLICAS, has_jobs

HOME = pathlib.Path("/run/p2p-upgrade")
WORK, DISK = HOME / "work", HOME / "disk"
TRACKER, GRANT_PORT, DOWN = "127.0.0.1:7000", "127.0.0.1:7003", "127.0.0.1:7009"
# Stands in for ssh. The hosts have the command's own p2p in their PATH, since sending it would cost more than all the copies.
RSH = f"""#!/bin/sh
home={WORK}/hosts/$1 state={HOME}/remote/$1
shift
cd "$home" && exec env -i HOME="$home" XDG_STATE_HOME="$state" XDG_CACHE_HOME="$state" PATH="{HOME}/remote:$PATH" "$@"
"""
# What a host may have set for other commands. Each value would change the result of a command that began to read it.
EXPORTED = {"P2P_TRACKER": DOWN, "P2P_JOIN": DOWN, "P2P_LISTEN": TRACKER, "P2P_GOSSIP": TRACKER, "P2P_AGENT": "missing.sock",
            "P2P_CLUSTER_KEY": "missing.key", "P2P_KEY": "missing.key", "P2P_OUTPUT": "elsewhere", "P2P_STORE": "elsewhere", "P2P_FROM": "missing",
            "P2P_ONLY": "nothing", "P2P_EXCEPT": "*", "P2P_OVERWRITE": "true", "P2P_PIN": "true", "P2P_MAX_SIZE": "1", "P2P_THEN": "false"}
MAX_SIZE = ("--max-size", int((CAPACITY + 0.5) * sources.BYTES))
LIMITS = {"max-size": MAX_SIZE, "copies": MAX_SIZE, "deployments": MAX_SIZE, "releases": MAX_SIZE, "reserve": (), "cp": (), "syncs": (),
          "hooks": MAX_SIZE, "dry-runs": MAX_SIZE, "grants": (*MAX_SIZE, "--grants", GRANT_PORT),
          "replicas": ("--replica-space", int((REPLICAS + 0.5) * sources.BYTES)),
          "replicated-releases": ("--replica-space", int((LISTED + 1.5) * sources.BYTES))}
CONTENT_ID = re.compile("[0-9a-f]{64}")
SET_ASIDE = re.compile(r"\.damaged-[0-9a-f]+")  # a replaced release; the suffix is random
# Events that come or not, depending on time.
PASSING_EVENTS = {"progress", "waiting", "copies"}
# Keys whose values are compared too.
STABLE_KEYS = {"name", "id", "content", "folder", "bytes_total", "sha256", "entries", "of", "added", "replaced", "unverified", "deleted", "outcome",
               "current", "previous", "number", "release", "last_good", "wanted", "was_requested", "purged", "removed", "exit_code"}


class Stuck(Exception):
    pass


def wait_for(condition, what):
    if not (value := eventually(condition, DEADLINE, pause=0.002, longest_pause=0.5)):
        raise Stuck(f"timed out waiting until {what}")
    return value


def ask(agent, op, **keys):
    """A request to an agent's socket, which costs far less than a command."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(DEADLINE)
        connection.connect(str(HOME / f"{agent}.sock"))
        connection.sendall(json.dumps({"op": op, **keys}).encode() + b"\n")
        with connection.makefile() as lines:
            for answer in map(json.loads, lines):
                if answer["event"] == "done":
                    return answer
                if answer["event"] == "error":
                    raise Stuck(f"the agent of '{agent}' refuses '{op}': {answer['message']}")
    raise Stuck(f"the agent of '{agent}' does not answer '{op}'")


@functools.cache
def variables_of(binary, command):
    """Those that its help lists."""
    done = subprocess.run([binary, command, "--help-all"], env={}, capture_output=True, text=True, check=True)
    return set(re.findall(r"P2P_\w+", done.stdout))


def ignored_variables(binary, command):
    """Those of EXPORTED that this version reads in other commands only."""
    known = set().union(*(variables_of(binary, other) for other in ("fetch", "agent", "publish", "follow")))
    return {name: value for name, value in EXPORTED.items() if name in known - variables_of(binary, command)}


@contextlib.contextmanager
def tmpfs(path, size):
    path.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "none", path], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


class Cluster:
    def __init__(self, job):
        _, self.theme = job["script"][0].split()
        self.job = job
        self.binaries = dict.fromkeys(("tracker", "agents", "commands"), job["released"])
        self.daemons, self.links, self.names = {}, {}, {}
        self.name_link, self.release, self.follow_flags = None, 0, None
        self.grants, self.has_exported = {}, False
        self.seen, self.log, self.printed, self.clock = {}, [], [], 0
        self.clouds = Clouds(HOME, WORK) if self.theme in ("dry-runs", "syncs") else None
        self.has_replicas = "--replica-space" in LIMITS[self.theme]
        self.key = ("--cluster-key", HOME / "cluster.key")

    def environment(self, host):
        return {"PATH": os.environ["PATH"], "HOME": str(HOME / host), "XDG_STATE_HOME": str(HOME / host / "state")}

    # Daemons

    def start(self, name, part, *arguments, env=None, host=None):
        binary = self.binaries[part]
        self.daemons[name] = Process(arguments, self.environment(host or name) | (env or {}), WORK, binary, binary)
        return self.daemons[name]

    def stop(self, *names):
        for name in names:
            if daemon := self.daemons.pop(name, None):
                self.seen[f"exit of {name}"] = daemon.stop()
                daemon.close()

    def start_tracker(self):
        self.start("tracker", "tracker", "tracker", "--listen", TRACKER, *self.key).first_line()

    def fast_clock(self):
        """Variables for a clock that gains a second in each step."""
        return {"LD_PRELOAD": self.job["faketime"], "FAKETIME_TIMESTAMP_FILE": str(HOME / "clock"), "FAKETIME_NO_CACHE": "1",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}

    def start_agents(self, *names):
        # A store orders its entries by whole seconds after a restart, so none may be equal.
        clock = self.fast_clock()
        store = DISK if self.theme == "reserve" else HOME / "host"
        flags = {"build": ("--store", HOME / "build/store", "--listen", "127.0.0.1:7001"),
                 "host": ("--store", store / "store", "--listen", "127.0.0.1:7002", *LIMITS[self.theme])}
        for name in names:
            agent = self.start(name, "agents", "agent", "--socket", HOME / f"{name}.sock", "--tracker", TRACKER, *self.key, *flags[name],
                               env=clock if name == "host" and not self.has_replicas else {})
            agent.wait_line(agent.err, lambda line: "an agent with" in line)
            self.contents(name)

    def start_follower(self):
        if self.follow_flags:
            self.start("follower", "agents", "follow", self.name_link, "--into", "followed", *self.follow_flags, host="host",
                       env={"P2P_AGENT": str(HOME / "host.sock")})

    def tick(self):
        self.clock += 1
        (HOME / "clock.new").write_text(f"+{self.clock}\n")
        (HOME / "clock.new").rename(HOME / "clock")
        if self.clouds:
            self.clouds.begin(self.clock)

    # Commands

    def run(self, *arguments, host="host"):
        env = (ignored_variables(self.job["released"], arguments[0]) if self.has_exported else {}) | self.environment(host)
        if self.clouds:
            # An update does not record a file that has changed in the last two seconds, so results would depend on the machine's speed.
            env |= self.clouds.env | self.fast_clock()
        if host in ("host", "build") and "--no-agent" not in arguments:
            env["P2P_AGENT"] = str(HOME / f"{host}.sock")
        done = subprocess.run([self.binaries["commands"], *map(str, arguments)], env=env, cwd=WORK, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=DEADLINE)
        self.log += done.stderr.splitlines()
        return done

    def require(self, *arguments, host="build"):
        if code := self.run(*arguments, host=host).returncode:
            raise Stuck(f"`p2p {arguments[0]}` exits with {code}")

    def source(self, name):
        if not (path := HOME / "sources" / name).exists():
            sources.make(path)
        return path

    def expand(self, word):
        if word.startswith("@"):
            if word not in self.links:
                self.links[word] = ask("build", "seed", tell_refused=True, cuts_at_files=True, path=str(self.source(word[1:])))["link"]
            return self.links[word]
        if word.startswith("%"):
            return next((content for content, name in self.names.items() if name == word[1:]), "0" * 64)
        if word == "$APP":
            return str(self.name_link)
        if word.startswith("$grant"):
            return self.grants.get(word[1:], word)
        if word.startswith("sources/"):
            return self.source(word.removeprefix("sources/"))
        return word.replace("$WEB", "http://%s:%d" % sources.WEB)

    def command(self, *words, host="host"):
        done = self.run(*map(self.expand, words), host=host)
        self.seen["exit"] = done.returncode
        if "--json" in words:
            self.printed = [json.loads(line) for line in done.stdout.splitlines()]
            self.log += [each["message"] for each in self.printed if each.get("event") == "host" and "message" in each]
        return done

    def command_once_connected(self, *words):
        """The agent gives up on its tracker after a few seconds, which may be too few after a restart on a busy machine."""
        return wait_for(lambda: (done := self.command(*words)).returncode != UNREACHABLE and done, "the agent reaches the tracker")

    # The steps that are not plain commands

    def do_export(self):
        """From now on, each command gets the variables that it ignores in the released version."""
        self.has_exported = True

    def do_upgrade(self, *parts):
        """The run that stays on the released binary restarts the same daemons."""
        self.binaries |= dict.fromkeys(parts, self.job["tested"])
        if "agents" in parts:
            self.stop("follower", "host", "build")
        if "tracker" in parts:
            self.stop("tracker")
            self.start_tracker()
        if "agents" in parts:
            self.start_agents("build", "host")
            self.start_follower()

    def do_restart(self):
        self.stop("follower", "host")
        self.start_agents("host")
        self.start_follower()

    def do_litter(self, target, *files):
        for path in (WORK / target / file for file in files if (WORK / target).is_dir()):
            path.parent.mkdir(exist_ok=True)
            path.write_text("the user's\n")

    def do_netrc(self, entry):
        start = {"machine": f"machine {sources.WEB[0]}", "other": "machine other.example", "default": "default"}[entry]
        (netrc := HOME / "host/.netrc").touch(0o600)
        netrc.write_text(f"{start} login {sources.USER} password {sources.PASSWORD}\n")

    def do_forget(self):
        """The state folder is lost, as in a new container."""
        shutil.rmtree(HOME / "host/state", ignore_errors=True)

    def do_cp(self, *words):
        (HOME / "remote/p2p").unlink(missing_ok=True)
        (HOME / "remote/p2p").symlink_to(self.binaries["commands"])
        self.command("cp", *words, "--rsh", str(HOME / "rsh"), "--json")

    def do_issue(self, name, host, *words):
        words = ("grant", *words, "--json")
        done = self.command_once_connected(*words) if host == "host" else self.command(*words, "--cluster-key", "../cluster.key", host=host)
        if done.returncode == 0:
            self.grants[name] = self.printed[0]["grant"]

    def do_revoke(self, grant):
        self.command_once_connected("grant", "--revoke", grant, "--json")

    def do_redeem(self, grant, target):
        self.command("fetch", grant, "-o", target, "--agent", f"tcp://{GRANT_PORT}", "--json", host="pod")

    def do_retire(self, folder):
        """Deletes a deployment and frees its releases. Those that `unpin` and `gc` leave are recorded, and then removed by force."""
        releases = sorted(path.name for path in (WORK / folder).glob("releases/[!.]*"))
        shutil.rmtree(WORK / folder, ignore_errors=True)
        self.seen["exit"] = max([self.run("unpin", release).returncode for release in releases] + [self.run("gc").returncode])
        for entry in self.contents("host"):
            if entry["id"] in releases:
                self.seen[f"left {entry['name']}"] = describe(entry)
                self.require("rm", entry["id"], host="host")

    def do_publish(self, *words):
        done = self.command("publish", "app", *words, "--key", "../publisher.key", "--json", host="build")
        if link := re.search(r'p2p://[^"\s]+', done.stdout):  # also if --wait has timed out
            self.name_link = link[0]
            self.release += 1

    def do_silence(self, signal_name, source):
        """A second follower starts or returns, catches up, and gets the signal. Then a publisher waits for the next release."""
        def both_have_reported():
            releases = map(json.loads, self.run("releases", self.name_link, "--json").stdout.splitlines())
            return [host["state"] for each in releases if each.get("number") == self.release for host in each["hosts"]
                    if not host.get("stopped")] == ["current"] * 2

        second = self.start("second", "agents", "follow", self.name_link, "--into", HOME / "second/app", "--no-agent", *self.key)
        second.wait_line(second.err, lambda line: re.search(f"release {self.release} of app is (already )?current", line))
        wait_for(both_have_reported, "both followers have reported")
        if signal_name == "SIGSTOP":  # as after a power cut, its connections stay open, and it counts as live for 45 s or more
            second.process.send_signal(signal.SIGSTOP)
            self.do_publish(source, "--wait", "--timeout", "1s")
            # How far the other follower has come by then depends on time.
            self.printed = [{key: value for key, value in each.items() if key in ("event", "outcome", "exit_code")} for each in self.printed]
        else:
            second.stop(signal.Signals[signal_name])
            self.do_publish(source, "--wait")
        self.daemons.pop("second").close()

    def do_follow(self, *flags):
        self.follow_flags = self.name_link and flags
        self.start_follower()

    def do_releases(self):
        if self.name_link:
            self.command("releases", "$APP", "--json")

    # Observations

    def contents(self, agent):
        """The agent's entries, once it has finished its work on them."""
        def at_rest():
            entries = ask(agent, "list")["contents"]
            may_be_used = agent == "build" or self.has_replicas or "follower" in self.daemons
            if self.has_replicas and any(is_about_to_go(agent, each) for each in entries):
                return False
            return all(each["activity"] not in ("checking", "fetching") and (may_be_used or not each["in_use"]) for each in entries) and [entries]

        entries, = wait_for(at_rest, f"the agent of '{agent}' is at rest")
        # The versions of a prefix share a name, and are stored only if a sync has needed their bytes.
        entries = [entry for entry in entries if "://bucket/" not in entry["name"]]
        self.names |= {entry["id"]: entry["name"] for entry in entries}
        return entries

    def store(self, agent):
        return {entry["name"]: describe(entry) for entry in self.contents(agent)}

    def replicas_agree(self):
        if not ask("host", "replica_status")["planners"]:
            return False
        done = self.run("replicas", "--json")
        wanted = {(row["name"], row["state"]) for row in map(json.loads, done.stdout.splitlines() * (done.returncode == 0))}
        return done.returncode == 0 and wanted == {(entry["name"], "ok") for entry in self.contents("host") if entry["replica"]}

    def settle(self, step):
        if follower := self.daemons.get("follower"):
            follower.wait_line(follower.err, lambda line: re.search(f"release {self.release} of app is (already )?current", line))
        if self.has_replicas and step in ("setup", "upgrade", "restart", "publish", "replicate", "seed", "rm"):
            wait_for(self.replicas_agree, "the host has the replicas that are requested")

    def record_printed(self, step):
        if step == "list":  # its entries are compared already
            self.seen["list is right"] = {each["name"]: describe(each) for each in self.printed} == self.store("host")
            self.seen |= {f"key list.{key}": True for each in self.printed for key in each}
            return
        for each in self.printed:
            if each.get("event") == "change" and each["change"] != "metadata":
                self.seen[f"plan {each['path'].rstrip('/')}"] = each["change"]
            if each.get("event") not in PASSING_EVENTS:
                self.record_json(str(each.get("event") or each.get("name") or each.get("number") or step), each)

    def record_json(self, prefix, value):
        for key, each in value.items():
            self.seen[f"key {prefix}.{key}"] = True
            if isinstance(each, dict):
                self.record_json(f"{prefix}.{key}", each)
            elif key in STABLE_KEYS and (key != "added" or prefix.endswith("updated")):
                self.seen[f"value {prefix}.{key}"] = self.with_names(json.dumps(each))

    def with_names(self, text):
        """The ids of URLs and requests depend on keys, which each run makes anew."""
        return CONTENT_ID.sub(lambda match: self.names.get(match[0], "ID"), text)

    def describe_bytes(self, data):
        return self.with_names(data.decode(errors="replace")) if len(data) < 2000 else f"{len(data)} bytes, CRC {zlib.crc32(data):08x}"

    def record_prefix(self, before, url, *flags):
        """The fact `downloads` says that an update has read objects although it has written no new bytes."""
        for name, (data, version) in self.clouds.objects(url).items():
            self.seen |= {f"object {name}": self.describe_bytes(data), f"version {name}": version}
        has_changed_files = any(before.get(fact) != state for fact, state in self.seen.items() if fact.startswith("file "))
        self.seen["downloads"] = "--update" in flags and self.clouds.has_sent_objects() and not has_changed_files
        self.seen.pop("key done.bytes_origin", None)  # omitted if 0

    def record_metadata(self, name, entry):
        status = entry.stat(follow_symlinks=False)
        self.seen |= {f"mode {name}": f"{status.st_mode & 0o7777:o}", f"group {name}": status.st_gid}
        if self.theme == "cp" and entry.is_file(follow_symlinks=False):
            self.seen[f"time {name}"] = status.st_mtime

    def record_files(self, folder):
        for entry in os.scandir(folder):
            name = SET_ASIDE.sub(".damaged", self.with_names(entry.path.removeprefix(f"{WORK}/")))
            if name.startswith(("app/.", "shop/.", "followed/.")) or name.endswith((".p2p-part", ".originals")):  # p2p's own records
                continue
            if entry.is_symlink():
                state = "link to " + self.with_names(os.readlink(entry))
            elif entry.is_dir():
                state = "folder"
                self.record_files(entry.path)
            else:
                with open(entry, "rb", buffering=0) as file:
                    state = self.describe_bytes(file.read())
                state = "executable " * bool(entry.stat().st_mode & 0o100) + state
            self.seen[f"file {name}"] = state
            if has_jobs(self.theme):
                self.record_metadata(name, entry)

    def action(self, name):
        for actor in (self, Edits(WORK, self.clock), self.clouds):
            if method := getattr(actor, f"do_{name}", None):
                return method
        return functools.partial(self.command, name)

    def step(self, line):
        """Returns the facts that are compared, and the messages for reports."""
        before, self.seen, self.log, self.printed = self.seen, {}, [], []
        name, *words = shlex.split(line)
        self.tick()
        try:
            self.action(name)(*words)
            self.settle(name)
            for agent in ("host", "build") if "releases" in self.theme else ("host",):
                self.seen |= {f"{agent} {content}": state for content, state in self.store(agent).items()}
            self.record_printed(name)
            self.record_files(WORK)
            if name == "fetch" and "://bucket/" in words[0]:
                self.record_prefix(before, *words)
        except (Stuck, AssertionError, OSError, subprocess.TimeoutExpired) as error:
            self.seen = {"stuck": str(error)[:200]}
            self.log += [f"{name}: {line}" for name, daemon in self.daemons.items() for line in daemon.err[-6:] if line]
        return {"facts": self.seen, "log": self.log[-30:]}

    def do_setup(self, *_):
        self.require("keygen", "-o", HOME / "cluster.key")
        if "releases" in self.theme:
            self.require("keygen", "--publisher", "-o", HOME / "publisher.key")
        if self.theme == "cp":
            (HOME / "rsh").write_text(RSH)
            (HOME / "rsh").chmod(0o755)
            for folder in (HOME / "remote", WORK / "hosts/a", WORK / "hosts/b"):
                folder.mkdir(parents=True)
        self.start_tracker()
        self.start_agents("build", "host")


def is_about_to_go(agent, entry):
    """A purged content stays while it is pinned, and for up to a second afterwards."""
    with contextlib.suppress(FileNotFoundError):
        record = json.loads((HOME / agent / "store/contents" / entry["id"] / "holding").read_text())
        return record.get("transient") and not (entry["pinned"] or entry["in_use"])


def describe(entry):
    marks = {"pinned": entry["pinned"], "replica": entry.get("replica"), "in place": entry["source"],
             "problem": entry["problem"]}
    return ", ".join([entry["state"], *(mark for mark, is_set in marks.items() if is_set)])


def play(job):
    steps = []
    with tmpfs(HOME, "1g"), tmpfs(DISK, sources.DISK_BYTES):
        for name in ("work", "sources", "host", "build", "tracker", "laptop", "pod", "second"):
            (HOME / name).mkdir()
        cluster = Cluster(job)
        try:
            for line in job["script"]:
                steps.append(cluster.step(line))
                if "stuck" in steps[-1]["facts"]:
                    break
        finally:
            for daemon in cluster.daemons.values():
                daemon.close()
            if cluster.clouds:
                cluster.clouds.close()
    return steps


if __name__ == "__main__":
    os.umask(0o022)
    sources.serve()
    with tmpfs(HOME.parent, "1m"):  # also hides the socket of this machine's agent
        for request in sys.stdin:
            print(json.dumps(play(json.loads(request))), flush=True)
