"""Builds the cluster of a set-up, and holds everything that steps act on."""

import pathlib

from tests.chaos.data import CONTENTS, write_tree
from tests.chaos.host import HOSTS, Host
from tests.chaos.model import Model
from tests.chaos.origin import Origin
from tests.chaos.processes import Daemon, Processes

OWNERS = ("t1", "t2")  # trackers, or members without contents
SMALL_STORE = "1200KiB"  # holds any one content, but not all


class World:
    def __init__(self, job, setup):
        self.folder = pathlib.Path.cwd()
        self.binaries, self.has_fuse, self.has_tmpfs = job["binaries"], job["fuse"], job["tmpfs"]
        self.faketime, self.has_veth, self.has_ipv6, self.has_users = job["faketime"], job["veth"], job["ipv6"], job["users"]
        self.setup = setup if "released" in self.binaries else {**setup, "mixed": "no"}
        self.older = "released" if self.setup["mixed"] == "yes" else "tested"
        self.members = setup["discovery"] == "members"
        self.processes = Processes(self.folder / "output", job.get("trace"))
        self.model = Model(self)
        self.origin = Origin()
        self.key_file, self.key_flags = self.folder / "cluster.key", []
        self._paths = 0

        names = HOSTS + (OWNERS[:1] if setup["discovery"] == "tracker" else OWNERS)
        everyone = {name: Host(self, name, self.older if name in ("c", "t2") else "tested") for name in names}
        self.hosts = {name: everyone[name] for name in HOSTS}
        self.outsider = Host(self, "outsider")  # has no agent and no current key
        self.ci = Host(self, "ci")  # has the key, and no agent
        self.owners = {name: self._owner(host) for name, host in everyone.items() if name in OWNERS}
        self.discovery_flags = [f"--join={each.host.gossip}" if self.members else f"--tracker={each.host.listen}" for each in self.owners.values()]
        self.services = {**self.owners, **{name: host.agent for name, host in self.hosts.items()}}
        self.mounts, self.followers, self.fetches = {}, {}, {}  # by host
        self.liar = None
        self.service = None  # steps/rollouts.py
        self.step = None  # the name of the running step

    def _owner(self, host):
        def arguments():
            role = ["node", "--gossip", host.gossip, *self.discovery_flags] if self.members else ["tracker", "--http", host.http]
            return ["--log-format", "json", *role, "--listen", host.listen, *self.key_flags]
        return Daemon(host, arguments, '"info"')

    def start(self):
        self.folder.chmod(0o755)  # otherwise every target would be private
        for item, tree in CONTENTS.items():
            self.add_source(item, tree)
        if self.setup["trust"] == "key":
            self.create_key()
        self.hosts["b"].agent_options["--down-limit"] = "3MB/s"  # so that faults hit running transfers
        if self.setup["store"] == "small":
            self.hosts["b"].agent_options["--max-size"] = SMALL_STORE
        for host in self.hosts.values():
            if self.setup["trust"] == "peers":
                host.agent_options["--trust-peers"] = "true"
            if self.has_tmpfs:
                host.mount_disk()
        for daemon in self.services.values():
            daemon.start()

    def create_key(self):
        self.outsider.succeed("keygen", "-o", self.key_file)
        self.key_flags = ["--cluster-key", self.key_file]

    def source(self, item):
        return self.folder / "sources" / item

    def add_source(self, item, tree):
        write_tree(self.source(item), tree)
        self.model.user_files[self.source(item)] = tree

    def new_host(self):
        """A machine that remembers nothing."""
        return Host(self, self.new_path(self.folder).name)

    def new_path(self, folder):
        self._paths += 1
        return folder / f"path{self._paths}"

    def daemons(self):
        return [*self.services.values(), *self.mounts.values(), *self.followers.values()]

    def all_daemons(self):
        return self.daemons() + (self.service.daemons() if self.service else [])

    def logs(self):
        return "\n".join(f"[{daemon.host.name}, {daemon.state}] {daemon.process}" for daemon in self.all_daemons() if daemon.process)
