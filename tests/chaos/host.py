"""A host: its folders, its version of p2p and its agent, and how its commands and requests are judged."""

import collections
import contextlib
import http.client
import re
import subprocess
import time

from tests.chaos.losses import Losses
from tests.chaos.permissions import Permissions, plain_update_target
from tests.chaos.processes import Daemon
from tests.chaos.verdict import DAEMONS, DEADLINE, EXIT_CODE, LIVENESS, SILENT, check, eventually
from tests.kit.harness import CORRUPT, DISK_FULL, FAILED, LIMIT, OK, REFUSED, UNREACHABLE
from tests.kit.ports import reserved_address

HOSTS = ("a", "b", "c")
DISK_BYTES = 32 << 20
REPLICA_SPACE = 8 << 20
# Contents above this size are large. Outside steps/large_contents.py only `fetch_large` has one, and it passes --copy.
LARGE_BYTES = 2 << 20
# For operations that may fail: p2p's --stall-timeout, and the time after which the test kills them, as an impatient user would.
SHORT_PATIENCE, SHORT_WAIT = 0.3, 1
# The shortest of p2p's fixed timeouts. A failure that took longer may be due to the machine's load, and is retried.
SHORTEST_TIMEOUT = 2
GRACE = 3  # --replica-grace, in seconds

Response = collections.namedtuple("Response", "status body")  # the body is None unless the response was complete


class Host:
    def __init__(self, world, name, version="tested"):
        self.world, self.name, self.version = world, name, version
        self.folder = world.folder / name
        self.disk = self.folder / "disk"
        self.disk.mkdir(parents=True)
        self.store, self.socket = self.disk / "store", self.folder / "sock"
        self.listen, self.gossip, self.http, self.mirror, self.grants = (reserved_address() for _ in range(5))
        self.env = {"HOME": str(self.folder), "TMPDIR": str(self.folder), "XDG_RUNTIME_DIR": str(self.folder),
                    "XDG_CACHE_HOME": str(self.disk / "cache"), "P2P_AGENT": str(self.socket), "P2P_CHUNKING": world.setup["cuts"],
                    "P2P_TEST_LARGE_BYTES": str(LARGE_BYTES)}
        self.origin, self.agent_options = world.origin, {}
        self.agent = Daemon(self, self._agent_arguments, "an agent with")
        self.full = False
        self.launcher = []  # a command that starts the binary

    @property
    def binary(self):
        return self.world.binaries[self.version]

    def mount_disk(self):
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "none", self.disk], check=True)

    def _agent_arguments(self):
        options = {"--store": self.store, "--socket": self.socket, "--listen": self.listen, "--http": self.http, "--images": self.mirror,
                   "--registry": f"r.test={self.origin.url}", "--hub": self.origin.url, **self.agent_options}
        if self.world.key_flags:
            space = "1MiB" if "--max-size" in options else f"{REPLICA_SPACE >> 20}MiB"
            options = {"--replica-space": space, "--replica-grace": f"{GRACE}s", **options}
            options["--grants"] = self.grants
            options["--uniform-access"] = "s3://bucket/uniform/"
        if self.world.members:
            options["--gossip"] = self.gossip
        return ["--log-format", "json", "agent", *self.world.discovery_flags, *self.world.key_flags,
                *(f"{flag}={value}" for flag, value in options.items())]

    def via(self, way):
        """The flags of a command that works through the "agent", or "alone"."""
        return [] if way == "agent" else ["--no-agent", "--listen", "127.0.0.1:0", *self.world.key_flags]

    def check_no_crash(self, process, signal_sent=0):
        crashed = process.code < 0 and not process.killed and process.code != -signal_sent
        if crashed or re.search(r"(ERROR|WARNING): \w+Sanitizer|runtime error:", process.err):
            check(False, DAEMONS, "a process crashed", f"{process}\n{process.err[-6000:]}")

    def check_exit(self, process):
        self.world.processes.trace(process)
        self.check_no_crash(process)
        check(process.code <= 0 or process.err.strip() or process.out, SILENT, "a command failed without a message", process)

    def start(self, *arguments):
        return self.world.processes.start([*self.launcher, self.binary["path"], *arguments], dict(self.env))

    def run(self, *arguments, seconds=DEADLINE):
        judges = [Losses(self, arguments)]
        if self.version == "tested" and (target := plain_update_target(self.world.model, arguments)):
            judges.append(Permissions(target))

        process = self.start(*arguments).finish(seconds)
        self.check_exit(process)
        check(seconds < DEADLINE or not process.killed, LIVENESS, "a command hangs", process)
        for judge in judges:
            judge.check(process)
        return process

    def succeed(self, *arguments):
        process = self.run(*arguments)
        check(process.code == OK, LIVENESS, f"{arguments[0]} fails without a reason", process)
        return process

    def transfer(self, *arguments, must, also=()):
        """Runs a command that needs the network. It `must` succeed, or else may fail with the codes that faults explain, or `also`."""
        model = self.world.model
        if not must:
            process = self.run(*arguments, "--stall-timeout", SHORT_PATIENCE, seconds=SHORT_WAIT)
            allowed = {OK, FAILED, UNREACHABLE, REFUSED, CORRUPT, *also, *(() if model.has_room(self) else (DISK_FULL, LIMIT))}
            check(process.killed or process.code in allowed, EXIT_CODE, f"exit code {process.code} in {self.world.step}", process)
            return process
        attempts = []

        def is_final():
            settled = model.keys_settled()
            attempts.append(process := self.run(*arguments, "--stall-timeout", DEADLINE, seconds=DEADLINE + 30))
            return process.code == OK or time.monotonic() - first > DEADLINE or settled and time.monotonic() - process.started < SHORTEST_TIMEOUT

        first = time.monotonic()
        model.required += 1
        eventually(is_final)
        check(attempts[-1].code == OK, LIVENESS, f"exit code {attempts[-1].code} in {self.world.step} although it has a source", attempts[-1])
        return attempts[-1]

    def retry(self, attempt, must, rule, detail=lambda: ""):
        """For HTTP clients and readers of mounts, which retry by themselves. `attempt(timeout)` returns whether it succeeded."""
        if not must:
            return attempt(SHORT_WAIT)
        self.world.model.required += 1
        check(eventually(lambda: attempt(DEADLINE / 2)), LIVENESS, rule, f"host {self.name} {detail()}")
        return True

    def get(self, address, path, timeout=SHORT_WAIT, headers=None):
        status = body = None
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(http.client.HTTPConnection(address, timeout=timeout)) as to:
            to.request("GET", path, headers=headers or {})
            response = to.getresponse()
            status = response.status
            body = response.read()
        self.world.processes.trace(f"GET {path} at {self.name}: {status}, {'incomplete' if body is None else body if status >= 400 else len(body)}")
        return Response(status, body)
