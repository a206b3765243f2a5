"""Contents of many files, whose lists an agent unloads while they are idle."""

import os
import time

from tests.chaos.data import noise, remove, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.steps.fetch import check_target
from tests.chaos.steps.prefixes import can_fetch
from tests.chaos.verdict import require

FILES = 120  # above kMinUnloadedEntries


@step(0.5, host=HOSTS, pause=("1", "2", "3"), again=YES_NO)
def fetch_idle_content(world, host, pause, again):
    """The shorter pauses race with the unloading."""
    require(can_fetch(host, "agent") and world.model.keys_settled())
    folder = world.new_path(host.folder)
    tree = {f"small/{number}": os.urandom(10) for number in range(FILES)} | {"main.bin": noise(folder.name)}
    write_tree(folder / "data", tree)
    link = host.succeed("seed", folder / "data").out.decode().strip()
    time.sleep(int(pause))

    if again == "yes":
        link = host.succeed("seed", folder / "data").out.decode().strip()
    for way in ("alone", "agent"):
        process = host.transfer("fetch", link, "-o", folder / way, *host.via(way), must=True)
        check_target(host, process, folder / way, [tree], "an idle content")
    host.succeed("rm", link)
    remove(folder)
