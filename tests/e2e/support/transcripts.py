"""Reads, runs, compares and rewrites the manual's transcripts, which are its `console` blocks. See docs/testing.md."""

import dataclasses
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import time

from tests.e2e.cp.cp_test import RSH
from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY, OK
from tests.kit.hosts import Hosts
from tests.kit.waiting import DEADLINE, Poll

PAGES = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", ROOT / "lib/release/rollouts.md", *sorted((ROOT / "docs").glob("*.md"))]
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```", re.M | re.S)
PROMPT = re.compile(r"^([\w-]*)\$ +(.*)\n", re.M)
REWRITE = bool(os.environ.get("P2P_REWRITE_MANUAL"))
SETTLE_SECONDS = 3  # before a rewrite accepts the new output of a query

# These differ between runs. Sizes, counts, paths, hosts and words are compared.
VARIABLE = [
    (r"(?<= )\d+\.\d+\.\d+(\+\S+)?(?=\s)", "VERSION"),
    (r"(?<=[/@#])[\w-]{43,}|\b[0-9a-f]{8,64}\b", "ID"),
    (r"(?<=\nprocess) +\d+", " ID"),
    (r"(?<=\non disk) +[\d.]+ \w+", " SIZE"),  # depends on the file system
    (r"(?<=\d:)[3-6]\d{4}\b", "PORT"),
    (r"\b[\d.]+ [kMG]?B/s", "RATE"),
    (r"\b(\d{4}-\d\d-\d\d[ T])?\d\d:\d\d(:\d\d(\.\d+)?)?\b|\b[\d.]+ (ms|s|min|h)( \d+ (s|min))?\b", "TIME"),
    (r" +", " "),  # columns are as wide as their values
]

# Transcripts leave these lines out. Intermediate progress depends on the machine's speed, and the rest on its packages.
OMITTED = re.compile(
    r"^p2p \S+ info: (running on \d|halted, waiting for |serving release |the tracker or member may have just started"
    r"|\S+: (\d+) of (?!\2 )\d+ copies).*\n"
    r"|^(ok|info) +(runtime|fuse|libcurl) .*\n( +-> .*\n)?"
    r"|^(containerd:|Podman and CRI-O:|Docker:|runtime +no containerd,) .*\n",
    re.M,
)

# Gives a host its own name and folders. The sizes are only limits, and make the free space the same on every machine.
BOOT = """
hostname "$1"
mount -t tmpfs -o mode=755 tmpfs /usr/local/bin
cp ssh /usr/local/bin/
touch /usr/local/bin/p2p
mount --bind "$2" /usr/local/bin/p2p
mount --bind hosts /etc/hosts
for folder in /home /srv /run; do mount -t tmpfs -o size=500G,mode=755 tmpfs $folder; done
for folder in /etc/p2p /etc/containerd /etc/containers /etc/docker; do [ ! -d $folder ] || mount -t tmpfs tmpfs $folder; done
mkdir /home/ann
ip link set lo up
ip link add eth0 type veth peer name "to-$1" netns "$3"
ip address add "$4/24" dev eth0
ip link set eth0 up
nsenter -t "$3" -n ip link set "to-$1" master switch up
"""


def masked(output):
    for pattern, name in VARIABLE:
        output = re.sub(pattern, name, output)
    return output


@dataclasses.dataclass
class Step:
    host: str
    command: str
    output: str
    offset: int  # of the output in the page


def steps_of(text):
    steps = []
    for block in BLOCK.finditer(text):
        if block[1] == "console":
            prompts = list(PROMPT.finditer(text, *block.span(2)))
            if not prompts or prompts[0].start() != block.start(2):
                raise ValueError(f"a transcript must begin with a prompt: {block[2]}")
            for prompt, end in zip(prompts, [each.start() for each in prompts[1:]] + [block.end(2)]):
                steps.append(Step(prompt[1] or "here", prompt[2], text[prompt.end():end], prompt.end()))
    return steps


def scenario_of(page):
    return "test_" + page.stem.lower().replace("-", "_")


def text_of(lines):
    return OMITTED.sub("", "".join(line.rstrip() + "\n" for line in lines if line is not None))


class Scenario(Hosts):
    """A test is named after a page, and must run all of its steps in order.

    Each prompt is a host with its own namespaces, on a network without outside routes. So commands run as they are printed,
    except for the placeholders in `values`.
    """

    maxDiff = None

    def setUp(self):
        super().setUp()
        as_root, self._as_root = (["-r"], ["-U", "--preserve-credentials"]) if os.geteuid() else ([], [])
        # A host's mounts may hide the folder for sanitizer reports.
        self.env = {key: value + ":log_path=stderr" for key, value in self.env.items() if key.endswith("SAN_OPTIONS")}
        self.env |= {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/home/ann", "HOSTS": str(self.folder / "logins"),
                     "P2P_TEST_RECONNECT_TIME": "1"}
        if not shutil.which("ip") or subprocess.run(["unshare", *as_root, "-num", "true"], capture_output=True).returncode:
            self.skipTest("needs ip, and root or user namespaces")
        [self._page] = [page for page in PAGES if scenario_of(page) == self._testMethodName]
        self._noise.seed(self._page.name)  # the id of a test depends on how it is started
        self._text = self._page.read_text()
        self._steps, self._results, self._hosts, self.values = steps_of(self._text), [], {}, {}
        (self.folder / "hosts").write_text("127.0.0.1 localhost\n")
        for name, script in {"rsh": RSH, "ssh": f'#!/bin/sh\nshift $(($# - 2))\nexec sh {self.folder}/rsh "$1" sh -c "$2"\n'}.items():
            (self.folder / name).write_text(script)
            (self.folder / name).chmod(0o755)
        self._switch = self._hold(["unshare", *as_root, "-n"], "ip link add switch up type bridge")

    def _callTestMethod(self, method):
        super()._callTestMethod(method)
        self.assertEqual([step.command for step in self._steps], [], "the scenario does not run these commands")
        # A page is rewritten from one run, so that its ids and times agree.
        if REWRITE and any(masked(step.output) != masked(output) for step, output in self._results):
            for step, output in reversed(self._results):
                self._text = self._text[:step.offset] + output + self._text[step.offset + len(step.output):]
            self._page.write_text(self._text)

    def _hold(self, unshare, script, *arguments):
        """Returns the id of a process that keeps the new namespaces alive."""
        process = self.start(*unshare[1:], "sh", "-ec", f"{script}\necho $$; exec sleep 3600", "sh", *arguments, binary=unshare[0])
        return process.first_line()

    def boot(self, *hosts):
        for host in (host for host in hosts if host not in self._hosts):
            address = f"192.0.2.{len(self._hosts) + 1}"
            with open(self.folder / "hosts", "a") as file:
                file.write(f"{address} {host} {host}.example\n")
            self._hosts[host] = self._hold(["nsenter", "-t", self._switch, *self._as_root, "-n", "unshare", "-num"], BOOT,
                                           host, os.path.abspath(BINARY), self._switch, address)
            login = self.folder / "logins" / host / "login"
            login.parent.mkdir(parents=True)
            login.write_text(f"ENTER='nsenter -t {self._hosts[host]} -n -u -m'\n")

    def path(self, host, path):
        """Where the test sees a host's file. A relative path is in the home folder."""
        self.boot(host)
        return pathlib.Path(f"/proc/{self._hosts[host]}/root" + os.path.join(self.env["HOME"], path))

    def spawn(self, host, command):
        """Starts a command that the page does not show."""
        self.boot(host)
        command = re.sub(r"[A-Z][A-Z-]+", lambda word: shlex.quote(self.values.get(word[0], word[0])), command)
        process = self.start("-t", self._hosts[host], *self._as_root, "-n", "-u", "-m", "bash", "-o", "pipefail", "-c", f"cd; exec 2>&1; {command}",
                             binary="nsenter", start_new_session=True)
        process.error_text = lambda: text_of(process.out)  # both streams, in the order that a terminal shows
        self.addCleanup(lambda: process.process.poll() is None and os.killpg(process.process.pid, signal.SIGKILL))
        return process

    def shell(self, host, command, code=OK):
        process = self.spawn(host, command)
        self.assertEqual(process.wait(), code, command)
        return text_of(process.out)

    def daemon(self, host, command, ready):
        """Returns the output up to the first line that matches `ready`, and leaves the command running."""
        process = self.last_daemon = self.spawn(host, command)
        last = process.out.index(process.wait_line(process.out, re.compile(ready).search))
        return text_of(process.out[:last + 1])

    def next_command(self):
        return self._steps[0].command

    def step(self, code=OK):
        """Runs the page's next command to its end, and returns its output."""
        step = self._steps.pop(0)
        return self._compare(step, self.shell(step.host, step.command, code))

    def daemon_step(self, ready):
        step = self._steps.pop(0)
        return self._compare(step, self.daemon(step.host, step.command, ready))

    def query_step(self, code=OK):
        """Repeats the next command until it prints what the page shows, since hosts report their state in the background."""
        step, poll = self._steps.pop(0), Poll()
        deadline = time.monotonic() + (SETTLE_SECONDS if REWRITE else DEADLINE)
        while masked(output := self.shell(step.host, step.command, code)) != masked(step.output) and time.monotonic() < deadline:
            poll.pause()
        return self._compare(step, output)

    def _compare(self, step, output):
        if not REWRITE:
            self.assertEqual(masked(step.output), masked(output), f"{self._page.name}: {step.command}\nP2P_REWRITE_MANUAL=1 rewrites the page")
        self._results.append((step, output))
        return output
