"""Judges what a command has taken away: a refused one ends no reference, and none deletes a file unless its flags allow that."""

import json
import math
import os
import pathlib
import re
import time

from tests.chaos.verdict import DEADLINE, DESTROYS, KEPT, check, eventually
from tests.kit.harness import EXISTS, LIMIT, MALFORMED, OK, REFUSED, USAGE

# With other exit codes, a command may have done its work, or a part of it.
REFUSALS = (USAGE, MALFORMED, REFUSED, EXISTS, LIMIT)
# Listing the references before every other command too would double the number of processes.
CHANGE_PINS = {"publish", "deploy", "seed", "replicate", "pin", "unpin", "rm", "drain", "--pin"}
CHANGE_REQUESTS = {"publish", "replicate", "drain", "rm", "--copies"}
# A command goes unjudged if the listing before it takes longer, in seconds.
LISTING_WAIT = 2
# A request that expires within so many seconds may be the lease of a killed command.
LEASE = 3600


class Losses:
    """Create it before the command starts."""

    def __init__(self, host, arguments):
        self.host, self.model, self.arguments = host, host.world.model, arguments
        self.words = {word for word in arguments if isinstance(word, str)}
        self.files = self._files()
        self.pins = self._pins(LISTING_WAIT) if self.words & CHANGE_PINS else None
        self.requests = self._requests(LISTING_WAIT) if self.words & CHANGE_REQUESTS else None

    def check(self, process):
        deleted = sorted(str(path) for path in self.files if not os.path.lexists(path) and not self._may_delete(path, process))
        check(not deleted, DESTROYS, "a command has deleted a file that its flags do not allow it to", f"{deleted}\n{process}")
        if process.code in REFUSALS:
            self._check_none_ended(self.pins, self._pins, "a refused command has ended a pin or a seed", process)
            self._check_none_ended(self.requests, self._requests, "a refused command has ended or lowered a replica request", process)

    def _files(self):
        """Those at and below the command's paths, without p2p's own working files."""
        roots = [word for word in self.arguments if isinstance(word, pathlib.Path)]
        paths = [pathlib.Path(folder, name) for root in roots for folder, _, names in os.walk(root) for name in names]
        return [path for path in paths + list(filter(os.path.isfile, roots)) if ".p2p-" not in str(path)]

    def _values(self, flag):
        return [value for word, value in zip(self.arguments, self.arguments[1:]) if word == flag]

    def _may_delete(self, path, process):
        if self.arguments[0] == "deploy":
            return path.is_relative_to(self.arguments[1]) and process.code not in REFUSALS
        target = next((each for each in self._values("-o") if path.is_relative_to(each)), None)
        if not target:
            return False
        if "--overwrite" in self.words:
            return process.code not in REFUSALS
        is_excluded = any(path.is_relative_to(target / pattern) for pattern in self._values("--except"))
        return bool(self.words & {"--delete", "--delete-before"}) and not is_excluded and self._values("--max-delete") != ["0"]

    @staticmethod
    def _check_none_ended(before, read, rule, process):
        """`read` returns each reference with its strength, or None if it cannot tell."""
        def strength_of(reference, now):
            # A holder of a replica copies its seeded path into the store, and pins that in place of the seed.
            content, owner = reference
            is_seed = str(owner).startswith("seed of ")
            return now.get(reference, now.get((content, "operator"), 0) if is_seed else 0)

        def ended():
            now = read(DEADLINE)
            return [] if now is None else [reference for reference, strength in before.items() if strength_of(reference, now) < strength]

        # A second planner may hear of a restored request a moment later.
        if before and not eventually(lambda: not ended()):
            check(False, KEPT, rule, f"{ended()}\n{process}")

    @staticmethod
    def _rows(host, seconds, *arguments):
        """None after a warning too, such as that the agents have not reported yet."""
        process = host.start(*arguments, "--json").finish(seconds)
        return list(map(json.loads, process.out.splitlines())) if process.code == OK and "warning" not in process.err else None

    def _pins(self, seconds):
        host = self.host
        if not host.agent.up or host in self.model.disturbed or (rows := self._rows(host, seconds, "list")) is None:
            return None
        return {(row["id"], re.sub(r", release \d+$", "", owner)): 1 for row in rows for owner in row.get("owners", ()) if self._lasts(owner)}

    def _lasts(self, owner):
        """Whether only a command can end the reference. Planners move replicas, and a running follower ends its own pins."""
        if owner.startswith("seed of "):
            return pathlib.Path(owner.removeprefix("seed of ")) in self.model.user_files
        if owner.startswith("follower of "):
            folder = pathlib.Path(owner.removeprefix("follower of "))
            return folder.exists() and folder != self.host.disk / "app"
        return not owner.startswith("replica")

    def _requests(self, seconds):
        world = self.host.world
        if self.host not in (world.ci, *world.hosts.values()) or not (self.model.is_calm()):
            return None
        rows = self._rows(world.ci, seconds, "replicas", "--no-agent", *world.key_flags, *world.discovery_flags)
        if rows is None:
            return None
        lasting = [row for row in rows if not 0 < row["expires"] < time.time() + LEASE]
        return {(row["id"], row["zone"]): math.inf if row["all"] else row["wanted"] for row in lasting}
