"""What the test knows from the steps so far, and so which operations must succeed. It never asks p2p."""

import base64
import math
import time

from data import SEEDED_BY
from e2e import DISK_FULL, LIMIT

# Seconds in which every running process has read a changed key file, even on a loaded machine.
KEY_DELAY = 15


class Model:
    def __init__(self, world):
        self.world = world
        self.required = 0  # operations that had to succeed

        self.user_files = {}  # path -> the tree that must be there
        self.linked = set()  # paths for which the user asked for hard links, or was warned of them
        self.mtimes = {}  # (item, file) -> the time that mounts show

        self.links = {}  # item -> its newest link
        self.relinked = set()  # items that have had several secrets, so that their holders may be in different swarms
        self.seeded, self.pinned = set(), set()  # (host, item)
        self.damaged, self.bad_records = set(), set()  # (host, item) whose data, or whose metadata, the test has damaged
        self.disturbed = set()  # hosts whose disk has had a fault

        self.rotation = []  # the `p2p keys` commands that remain
        self.removed_key = None  # a key file
        self.keys_changed = -math.inf
        self.once_open = set()  # items, and "name", from before the cluster got its key

        self.kept = {}  # link -> tree, of contents that only replicas hold

        self.name_link = None
        self.releases = []  # the tree of every attempt to publish
        self.name_known = False  # the last attempt succeeded, and no fault can have lost its record or its data
        self.damaged_releases = set()  # installed folders that the test has damaged through a hard link

    def content_id(self, item):
        return base64.urlsafe_b64decode(self.links[item].removeprefix("p2p://")[:43] + "=").hex()

    def forget(self, host, item):
        self.seeded.discard((host, item))
        self.pinned.discard((host, item))

    def note_outage(self, daemon):
        if self.world.members or daemon in self.world.owners.values():
            self.name_known = False

    def note_step(self):
        for host, mount in self.world.mounts.items():
            if not self.has_room(host):
                mount.may_exit_with = {DISK_FULL, LIMIT}  # see docs/mount.md
        for host, follower in self.world.followers.items():
            follower.backing_off |= not self.must_get_release(host, follower.via)

    @property
    def rotated(self):
        return self.keys_changed > -math.inf

    def keys_settled(self):
        return time.monotonic() > self.keys_changed + KEY_DELAY

    def discovery_works(self):
        return all(daemon.up for daemon in (self.world.services if self.world.members else self.world.owners).values())

    def has_room(self, host):
        """Pins, mounts, followers and running fetches can use up a small store."""
        return not host.full and "--max-size" not in host.agent_options

    def reliable(self, host):
        """Released versions have known faults after damage and key rotation."""
        return host.tested or not (host in self.disturbed or self.rotated)

    def can_receive(self, host, via="agent"):
        return self.reliable(host) and (host.agent.up and self.has_room(host) if via == "agent" else not host.full)

    def serves(self, host, item):
        if not host.agent.up or not self.reliable(host) or (host, item) in self.damaged | self.bad_records:
            return False
        if (host, item) in self.seeded:
            return True  # the link has its address
        return (host, item) in self.pinned and item not in self.relinked and self.discovery_works()

    def must_get(self, host, item, via="agent"):
        if item in self.once_open or item in self.relinked and not host.tested:
            return False
        return self.can_receive(host, via) and any(self.serves(each, item) for each in self.world.hosts.values())

    def must_download(self, host, via="agent"):
        """The state of peers and trackers does not matter: they never block the way to the origin."""
        return host.tested and self.can_receive(host, via) and self.world.origin.healthy

    def must_get_release(self, host, via="agent"):
        return host.tested and self.name_known and self.discovery_works() and self.world.hosts["a"].agent.up and self.can_receive(host, via)

    def seeder(self, item):
        return self.world.hosts[SEEDED_BY[item]]
