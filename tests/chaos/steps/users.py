"""Users of one agent, who must not get at each other's restricted contents."""

import contextlib
import os
import subprocess

from tests.chaos.data import content_id, noise, read_tree, remove
from tests.chaos.host import HOSTS, Host
from tests.chaos.plan import step
from tests.chaos.steps import outages
from tests.chaos.steps.fetch import check_target
from tests.chaos.steps.large_contents import seeded
from tests.chaos.steps.store import entries
from tests.chaos.verdict import ACCESS, LIVENESS, check, require
from tests.kit.harness import OK

ANN, BOB = 4001, 4002


class User(Host):
    """Runs commands with another uid, which may open the socket of `host`."""

    def __init__(self, host, uid, binary):
        super().__init__(host.world, host.world.new_path(host.world.folder).name)
        self._binary = host.binary | {"path": binary}
        self.env["P2P_AGENT"] = str(host.socket)
        self.launcher = ["setpriv", f"--reuid={uid}", f"--regid={uid}", f"--groups={host.socket.stat().st_gid}"]
        for path in (self.folder, self.disk):
            os.chown(path, uid, uid)

    @property
    def binary(self):
        return self._binary


@contextlib.contextmanager
def public_binary(host):
    """The build folder may be private. A mount takes no space, unlike a copy."""
    path = host.world.new_path(host.world.folder) / "p2p"
    path.parent.mkdir()
    path.touch()
    subprocess.run(["mount", "--bind", host.binary["path"], path], check=True)
    try:
        yield path
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


@step(0.5, host=HOSTS, by=("SIGKILL", "SIGKILL", "SIGTERM"))
def keep_users_apart(world, host, by):
    """Ann fetches a private file. Bob cannot list, fetch or remove it, also after a restart of the agent, until he has its link."""
    require(world.has_users and host.version == "tested" and world.model.can_receive(host) and world.model.keys_settled())
    name = f"keys-of-{world.new_path(world.folder).name}"
    tree = {"id": noise(name, 1000)}

    def fetch(user, source):
        process = user.transfer("fetch", source, "-o", target := world.new_path(user.folder), must=True)
        check_target(user, process, target, [tree], "a restricted content")

    def check_only_for_ann():
        check(content not in (listed := entries(bob)), ACCESS, "a user can list another's restricted content", listed)
        process = bob.run("fetch", name, "-o", target := world.new_path(bob.folder))
        check(process.code != OK and read_tree(target) is None, ACCESS, "a user can fetch another's restricted content by its name", process)
        process = bob.run("rm", name)
        check(process.code != OK, ACCESS, "a user can remove another's restricted content", process)

        check(content in (listed := entries(ann)), LIVENESS, "a user cannot list their own restricted content", listed)
        fetch(ann, name)

    with public_binary(host) as binary:
        ann, bob = User(host, ANN, binary), User(host, BOB, binary)
        with seeded(world, tree, name, {"id": 0o600}) as link:
            fetch(ann, link)
        content = content_id(link)

        check_only_for_ann()
        outages.restart(world, host.name, by)
        check_only_for_ann()
        fetch(bob, link)

    host.run("rm", content)
    for user in (ann, bob):
        remove(user.folder)
