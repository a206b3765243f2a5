"""Simulated hosts on loopback, each with its own folders and perhaps an agent, and the sources that they fetch from."""

import contextlib
import hashlib
import http.client
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import unittest

from tests.kit.fuse import what_is_missing
from tests.kit.harness import BINARY, OK, EndToEnd
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import DEADLINE
from tests.kit.wire import Origin, Relay

MIB = 1024 * 1024
CHUNK = 64 * 1024
# Bytes that have crossed the wire but cannot be on disk yet, because their chunks are incomplete.
IN_FLIGHT = 3 * CHUNK
# A waiting read cancels requests for other chunks. Those that were already sent cross the wire again later.
COPIES_WITH_READERS = 1.25
SAMPLE_STEP, SAMPLE_BYTES = 16384, 16

NO_FUSE = what_is_missing()
needs_fuse = unittest.skipIf(NO_FUSE, NO_FUSE)


def http_get(address, path, headers=None):
    """Status and body. Follows no redirect and uses no proxy."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=DEADLINE)) as connection:
        connection.request("GET", path, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.read()


def files_in(root):
    return [root] if root.is_file() else [pathlib.Path(folder, name) for folder, _, names in os.walk(root) for name in names]


def digest(data):
    return len(data), hashlib.sha256(data).hexdigest()


def samples(*roots):
    """A few bytes from every SAMPLE_STEP of each file. They identify random data wherever p2p stores it."""
    found = set()
    for path in (path for root in roots for path in files_in(root)):
        with contextlib.suppress(OSError), open(path, "rb", buffering=0) as file:  # p2p renames files meanwhile
            size = os.fstat(file.fileno()).st_size
            found.update(os.pread(file.fileno(), SAMPLE_BYTES, offset) for offset in range(0, size, SAMPLE_STEP))
    return found


def wait_mounted(process):
    process.wait_line(process.err, lambda line: "is mounted at" in line)
    return process


def wait_release(follower, number):
    follower.wait_line(follower.err, lambda line: f"release {number} of app is current" in line)


class Host:
    """Its commands use its agent once that is started, and never look for another."""

    def __init__(self, test, name):
        self.test = test
        self.folder = test.folder / name
        self.store = self.folder / "store"
        self.agent = None
        self.http = reserved_address()
        (self.folder / "tmp").mkdir(parents=True)
        self.env = {"XDG_STATE_HOME": str(self.folder / "state"), "XDG_CACHE_HOME": str(self.folder / "cache"),
                    "TMPDIR": str(self.folder / "tmp"), "P2P_NO_AGENT": "true", "P2P_LISTEN": "127.0.0.1:0",
                    "P2P_STALL_TIMEOUT": str(DEADLINE / 2), "no_proxy": "127.0.0.1"}

    def start(self, *arguments, **options):
        return self.test.start(*arguments, env=self.env, **options)

    def run(self, *arguments, **options):
        """Runs a command that must succeed."""
        process = self.start(*arguments, **options)
        self.test.assertEqual(process.wait(), OK, process.error_text())
        return process

    def start_agent(self, *flags, listen=None, **options):
        self.env.pop("P2P_NO_AGENT", None)
        self.env["P2P_AGENT"] = str(self.folder / "agent.sock")
        self._agent_flags = ("--store", self.store, "--socket", self.env["P2P_AGENT"], "--listen", listen or reserved_address(),
                             "--http", self.http, *flags)
        return self.restart_agent(**options)

    def restart_agent(self, **options):
        """Starts the agent with its previous flags. The previous process must have ended."""
        self.agent = self.start("agent", *self._agent_flags, **options)
        self.agent.wait_line(self.agent.err, lambda line: "an agent with" in line)
        return self

    def listed(self):
        return {entry["name"]: entry for entry in self.run("list", "--json").json_lines()}

    def start_mount(self, source, at, *flags):
        self.test.addCleanup(subprocess.run, ["fusermount3", "-uz", at], capture_output=True)
        return self.start("mount", source, at, *flags)

    def mount(self, source, at, *flags):
        """`at` must be outside the host's folder, which bytes_on_disk() reads."""
        return wait_mounted(self.start_mount(source, at, *flags))

    def follow(self, link, into, *flags):
        follower = self.start("follow", link, "--into", into, *flags)
        self.test.addCleanup(follower.stop)  # SIGKILL would orphan the child processes of a follower
        return follower

    def bytes_on_disk(self, wanted):
        """How much of the data with these samples() is in the agent's store or, without an agent, anywhere on the host."""
        return len(wanted & samples(self.store if self.agent else self.folder)) * SAMPLE_STEP


class Hosts(EndToEnd):
    """A failed test shows the logs of all its processes, and a sanitizer report in any of them fails the test."""

    def setUp(self):
        super().setUp()
        self.processes = []
        self.key_flags, self.tracker_flags = (), ()
        self.publisher = Host(self, "publisher")
        self.addCleanup(self.assert_no_sanitizer_report)

    def start(self, *arguments, **options):
        self.processes.append(super().start(*arguments, **options))
        return self.processes[-1]

    def assert_no_sanitizer_report(self):
        for process in self.processes:
            if re.search(r"(ERROR|WARNING): \w+Sanitizer|runtime error:", process.error_text()):
                self.fail(process.error_text())

    def _callTestMethod(self, method):
        try:
            method()
        except (AssertionError, LookupError, OSError, ValueError) as error:
            logs = [f"$ {' '.join(map(str, each.process.args))}\n{each.error_text()[-2000:]}" for each in self.processes if each.error_text()]
            raise AssertionError("\n\n".join([str(error), *logs])) from error

    @property
    def network_flags(self):
        return (*self.tracker_flags, *self.key_flags)

    def start_cluster(self, key=False):
        if key:
            self.publisher.run("keygen", "-o", "cluster.key")
            self.key_flags = ("--cluster-key", self.folder / "cluster.key")
        self.tracker_http = reserved_address()
        self.tracker_flags = ("--tracker", self.tracker("--http", self.tracker_http, *self.key_flags)[1])

    def public_binary(self):
        """A copy that every user can run: the build folder may be private, and the test's folder mounted noexec."""
        folder = tempfile.mkdtemp(prefix="p2p-e2e-")
        self.addCleanup(shutil.rmtree, folder)
        copy = shutil.copy(BINARY, folder)
        for path in (folder, copy):
            os.chmod(path, 0o755)
        return copy

    def random_folder(self, name, file_bytes, files=("a.bin", "b.bin", "deep/c.bin")):
        """The files are slightly longer than `file_bytes`, so that neighbours share a chunk."""
        for file in files:
            self.random_file(f"{name}/{file}", file_bytes + 1000)
        return self.folder / name

    def older_version(self, source):
        """A copy under an unrelated name, in which the second half of each file differs."""
        older = self.folder / "previous"
        for path in files_in(source):
            data, copy = path.read_bytes(), older / path.relative_to(source)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(data[:len(data) // 2] + os.urandom(len(data) // 2))
        return older

    def serve_link(self, path, hold_at=None):
        """Seeds `path`. Returns the relay in front of the seeder, and the link."""
        return self._serve(("seed", path), hold_at)

    def serve_name(self, path, hold_at=None):
        """Publishes `path` as the next release of `app`. Returns the relay in front of the publisher, and the name's link."""
        if not (self.folder / "publisher.key").exists():
            self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
        return self._serve(("publish", "app", path, "--key", "publisher.key"), hold_at)

    def serve_url(self, path, hold_at=None, etag=True):
        return self._own(Origin(path, etag), hold_at)

    def _own(self, relay, hold_at):
        self.addCleanup(relay.close)
        if hold_at:
            relay.hold_at(hold_at)
        return relay

    def _serve(self, command, hold_at):
        port = free_port()
        relay = self._own(Relay(port), hold_at)
        self.seeder = self.publisher.start(*command, "--listen", f"127.0.0.1:{port}", "--advertise", relay.address,
                                           "--chunk-size", CHUNK, *self.network_flags)
        return relay, self.seeder.first_line()

    def stop_seeder(self):
        self.seeder.stop(signal.SIGKILL)

    def assert_files(self, source, target, names=None):
        """`target` has exactly these files of the folder `source`; by default all."""
        wanted = [source / name for name in names] if names else files_in(source)
        self.assertEqual({str(path.relative_to(target)): digest(path.read_bytes()) for path in files_in(target)},
                         {str(path.relative_to(source)): digest(path.read_bytes()) for path in wanted})

    def assert_copies(self, relay, source, least=1.0, most=1.05):
        """The lower bound proves that no data bypassed the relay."""
        copies = relay.sent / sum(path.stat().st_size for path in files_in(source))
        print(f"{copies:.3f} copies ", end="", flush=True)
        self.assertTrue(least <= copies <= most, f"{copies:.3f} copies crossed the wire, expected {least:.3f} to {most:.3f}")

    def assert_refused(self, process, *refusals):
        """Each refusal is an exit code and a pattern for stderr. One of them must match."""
        code, text = process.wait(), process.error_text()
        self.assertTrue(any(code == wanted and re.search(reason, text) for wanted, reason in refusals),
                        f"exit code {code}, expected one of {refusals}: {text}")
