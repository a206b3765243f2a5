"""What the test knows from the steps so far, and so which operations must succeed. It never asks p2p."""

import collections
import math
import time

from tests.chaos.data import SEEDED_BY, content_id
from tests.chaos.references import Kept
from tests.kit.harness import DISK_FULL, LIMIT

# Seconds in which every running process has read a changed key file, even on a loaded machine.
KEY_DELAY = 15
KEPT_ITEMS = ("kept-1", "kept-2")


class Model:
    def __init__(self, world):
        self.world = world
        self.required = 0  # operations that had to succeed

        self.user_files = {}  # path -> the tree that must be there
        self.linked = set()  # paths for which the user asked for hard links, or was warned of them
        self.copies = collections.defaultdict(set)  # a value of --copy -> each (host, target) that has ever had it
        self.archives = set()  # links whose updates set modes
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

        self.kept = {item: Kept(item) for item in KEPT_ITEMS}  # contents that only replicas hold
        self.shared_pins = {}  # host -> the Kept that only a pin on that host holds
        self.drained = set()  # hosts
        self.wrong_clocks = set()  # processes of trackers
        self.has_lost_host = False
        self.small_releases = 0  # that steps/refusals.py has published

        self.name_link = None
        self.releases = []  # the tree of every attempt to publish
        self.name_known = False  # the last attempt succeeded, and no fault can have lost its record or its data
        self.damaged_releases = set()  # installed folders that the test has damaged through a hard link

    def content_id(self, item):
        return content_id(self.links[item])

    def forget(self, host, item):
        self.seeded.discard((host, item))
        self.pinned.discard((host, item))

    def note_outage(self):
        """A tracker keeps names on disk. Members do too, but a record's owners change with the membership."""
        if self.world.members:
            self.name_known = False

    def all_kept(self):
        return [*self.kept.values(), *self.shared_pins.values()]

    def forget_names(self):
        self.name_known = False
        for kept in self.kept.values():
            kept.name_links.clear()

    def lose_host(self, host):
        for pairs in (self.seeded, self.pinned, self.damaged, self.bad_records):
            pairs -= {pair for pair in pairs if pair[0] is host}
        for kept in self.all_kept():
            kept.lose_host(host)
        self.drained.discard(host)
        self.has_lost_host = True
        self.name_known &= host.name != "a"  # its store may hold the only copy of the newest release
        if self.world.members:
            self.forget_names()  # it may have been the last owner of a record

    def note_wrong_clock(self, tracker):
        self.wrong_clocks.add(tracker.process)
        self.forget_names()  # records expire by the tracker's clock

    def has_wrong_clock(self, tracker):
        return tracker.state != "down" and tracker.process in self.wrong_clocks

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
        daemons = self.world.services if self.world.members else self.world.owners
        return all(daemon.up and not self.has_wrong_clock(daemon) for daemon in daemons.values())

    def is_calm(self):
        """The cluster has a key, and no fault is active."""
        return (bool(self.world.key_flags) and self.keys_settled() and self.discovery_works() and
                all(host.agent.up and not host.full for host in self.world.hosts.values()))

    def is_healthy(self):
        """Two holders and a planner work, and no fault can make them back off."""
        return (self.is_calm() and not (self.rotated or self.disturbed or self.drained or self.has_lost_host) and
                all(map(self.has_room, self.world.hosts.values())))

    def takers(self):
        """The hosts that can take a replica."""
        return {host for host in self.world.hosts.values() if host not in self.drained and self.can_receive(host)}

    def has_room(self, host):
        """Pins, mounts, followers and running fetches can use up a small store."""
        return not host.full and "--max-size" not in host.agent_options

    def can_receive(self, host, via="agent"):
        return host.agent.up and self.has_room(host) if via == "agent" else not host.full

    def serves(self, host, item):
        if not host.agent.up or (host, item) in self.damaged | self.bad_records:
            return False
        if (host, item) in self.seeded:
            return True  # the link has its address
        return (host, item) in self.pinned and item not in self.relinked and self.discovery_works()

    def must_get(self, host, item, via="agent"):
        if item in self.once_open:
            return False
        return self.can_receive(host, via) and any(self.serves(each, item) for each in self.world.hosts.values())

    def must_download(self, host, via="agent"):
        """The state of peers and trackers does not matter: they never block the way to the origin."""
        return self.can_receive(host, via) and self.world.origin.healthy

    def must_get_release(self, host, via="agent"):
        return self.name_known and self.discovery_works() and self.world.hosts["a"].agent.up and self.can_receive(host, via)

    def seeder(self, item):
        return self.world.hosts[SEEDED_BY[item]]
