"""Steps that put the user's own files and settings at risk."""

import os
import tomllib

from tests.chaos.data import CHUNK, CONTENTS, ITEMS, main_file, read_tree, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import step
from tests.chaos.steps.fetch import SLOTS, VIA, fetch_arguments, target_of
from tests.chaos.verdict import DESTROYS, SILENT, check, require
from tests.kit.harness import EXISTS, OK, USAGE, flip_bytes

PRECIOUS = b"the user's only copy"


@step(6, host=HOSTS, item=ITEMS, slot=SLOTS)
def edit_copy(world, host, item, slot):
    """The invariants then show whether another copy has changed too."""
    target = target_of(host, item, slot)
    file = target / main_file(CONTENTS[item])
    require(target in world.model.user_files and target not in world.model.linked and os.access(file, os.W_OK) and file.stat().st_size > CHUNK)
    if file.stat().st_nlink > 1:
        world.model.damaged.update((host, each) for each in ITEMS)
    flip_bytes(file, [CHUNK])
    os.utime(file)
    world.model.user_files[target] = read_tree(target)


@step(1.5, host=HOSTS, item=ITEMS, via=VIA, overwrite=("unset", "false", "empty"))
def fetch_onto_existing(world, host, item, via, overwrite):
    arguments = fetch_arguments(world, host, item, via)
    target, config = world.new_path(host.folder), host.folder / "config.toml"
    tree = {main_file(CONTENTS[item]): PRECIOUS}
    write_tree(target, tree)
    config.write_text("[fetch]\n" + {"unset": "", "false": "overwrite = false\n", "empty": 'overwrite = ""\n'}[overwrite])
    process = host.transfer(*arguments, "-o", target, "--config", config, must=False, also=[EXISTS, USAGE])
    check(read_tree(target) == tree, DESTROYS, "fetch replaced a target without --overwrite", process)
    check(process.code != OK, SILENT, "fetch left its target alone and exited with 0", process)


@step(0.7, host=HOSTS, via=VIA, through=("symlink", "path"))
def fetch_onto_device(world, host, via, through):
    """A FIFO stands in for a block device, which only the real root can create."""
    arguments = fetch_arguments(world, host, "disk", via)
    target = node = world.new_path(host.folder)
    os.mkfifo(node)
    if through == "symlink":
        target = world.new_path(host.folder)
        target.symlink_to(node)
    process = host.transfer(*arguments, "-o", target, "--overwrite", must=False, also=[EXISTS, USAGE])
    check(target.is_fifo(), DESTROYS, "--overwrite replaced a special file or the link to it", process)


@step(0.3, prefix=("*.corp.test", "*.test", "registry.corp.test"))
def setup_blocked_registry(world, prefix):
    root = world.new_path(world.folder)
    write_tree(root, {"etc/containers/registries.conf": f'[[registry]]\nprefix = "{prefix}"\nblocked = true\n'.encode()})
    process = world.outsider.run("images", "setup", "--podman", "--root", root, "--registry", "registry.corp.test")
    rules = [rule for file in root.rglob("*.conf") for rule in tomllib.loads(file.read_text()).get("registry", [])]
    check(rules and all(rule.get("blocked") for rule in rules), DESTROYS, "images setup unblocked a registry", process)
