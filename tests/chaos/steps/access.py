"""Key changes, and users who ask for what they may not have."""

import shutil
import time

from tests.chaos.data import CONTENTS, ITEMS, remove, sha256
from tests.chaos.host import HOSTS, SHORT_WAIT
from tests.chaos.model import KEY_DELAY
from tests.chaos.origin import INTERNAL_PAGE, descriptor, digest
from tests.chaos.plan import RARELY, step
from tests.chaos.steps.fetch import check_target, collect_fetch
from tests.chaos.steps.mounts import Mount
from tests.chaos.steps.web import mirror_get, model_path
from tests.chaos.verdict import ACCESS, check, eventually, require
from tests.kit.harness import DISK_FULL, LIMIT, MALFORMED, OK, USAGE


def advance_rotation(world):
    model, keys = world.model, lambda *words: world.outsider.succeed("keys", words[0], world.key_file, *words[1:]).out.decode().split()
    if model.rotation:
        keys(*model.rotation.pop(0))
        if not model.rotation:
            model.removed_key = shutil.copy(world.folder / "outgoing.key", world.folder / "removed.key")
    else:
        shutil.copy(world.key_file, world.folder / "outgoing.key")
        model.rotation = [("use", keys("add")[0]), ("remove", keys("list")[0])]
    model.keys_changed = time.monotonic()


@step(1.5, finish=RARELY)
def rotate_key(world, finish):
    """The next of `keys add`, `use` and `remove`, or all that remain."""
    require(world.key_flags)
    advance_rotation(world)
    while finish == "yes" and world.model.rotation:
        advance_rotation(world)


@step(0.15)
def close_cluster(world):
    """Restarts an open cluster with a key."""
    require(not world.key_flags and not world.liar)
    model = world.model
    for host in list(world.fetches):
        collect_fetch(world, host)
    for daemon in world.daemons():
        daemon.stop()
    world.mounts.clear()
    world.followers.clear()
    model.once_open = {*model.links, *["name"] * bool(model.releases)}
    model.name_link = None
    world.create_key()
    for daemon in world.services.values():
        daemon.start()


@step(3, host=HOSTS, item=ITEMS, using=("removed-key", "removed-key", "removed-key", "other-key", "other-secret"))
def fetch_without_access(world, host, item, using):
    model, outsider = world.model, world.outsider
    require(host.agent.up and item in model.links and item not in model.once_open)
    link, flags = f"p2p://{model.links[item].split('/')[2]}/s={host.listen}", []
    if using == "removed-key":
        require(model.removed_key)
        flags = ["--cluster-key", model.removed_key]
    elif using == "other-key":
        flags = ["--cluster-key", world.new_path(outsider.folder)]
        outsider.succeed("keygen", "-o", flags[1])
    else:
        link += "#" + "B" * 42 + "A"

    def refused():
        excused = using == "removed-key" and not model.keys_settled()
        process = outsider.transfer("fetch", link, "-o", world.new_path(outsider.folder), "--no-agent", "--listen", "127.0.0.1:0", *flags, must=False)
        check(process.code != OK or excused, ACCESS, f"a host fetches with {using}", process)
        return process.code != OK

    eventually(refused)


@step(0.15)
def revoke_connected_host(world):
    """An on-demand mount connects under the current key, and reads only after that key is removed."""
    model, outsider = world.model, world.outsider
    require(world.has_fuse and world.key_flags and not model.rotation)
    require(model.must_get(outsider, "big", "alone"))
    key = shutil.copy(world.key_file, world.new_path(outsider.folder))
    flags = ["--on-demand", "--no-agent", "--listen", "127.0.0.1:0", "--cluster-key", key, "--cache", world.new_path(outsider.folder)]
    mounted = Mount(outsider, "big", "alone", flags)
    try:
        outsider.retry(mounted.try_start, True, "mount fails although it has a source")
        rotate_key(world, "yes")
        time.sleep(KEY_DELAY)
        check(not mounted.read(SHORT_WAIT), ACCESS, "an open connection outlives its key", mounted.process)
    finally:
        mounted.close()


@step(0.7, host=HOSTS, item=ITEMS, end=("revoke", "revoke", "expire"), revoker=HOSTS)
def use_grant(world, host, item, end, revoker):
    """A grant gives the right bytes until it ends, and none afterwards."""
    model, outsider, revoker = world.model, world.outsider, world.hosts[revoker]
    require(world.key_flags and host.agent.up and item in model.links and item not in model.once_open and model.keys_settled())
    grant = outsider.succeed("grant", model.links[item], "--for", "1h" if end == "revoke" else "1s", *world.key_flags).out.decode().strip()

    def fetches(must):
        target = world.new_path(outsider.folder)
        process = outsider.transfer("fetch", grant, "-o", target, "--agent", f"tcp://{host.grants}", must=must, also=[DISK_FULL, LIMIT])
        check_target(outsider, process, target, [CONTENTS[item]], "a grant")
        remove(target)
        return process.code == OK

    if end == "revoke":
        fetches(must=model.serves(host, item) and model.can_receive(host))
        if not (revoker.agent.up and model.is_healthy()):
            revoker = host
        if revoker.run("grant", "--revoke", grant).code != OK:
            return
    check(eventually(lambda: not fetches(must=False)), ACCESS, f"a grant works after its end ({end})", f"host {host.name}")


@step(3, host=HOSTS, item=("private-file", "private-image", "private-model"), route=("own", "digest", "url", "index"))
def read_without_login(world, host, item, route):
    require(host.agent.up)
    origin, secret = world.origin, world.origin.current(item)
    if route == "url" or (route, item) == ("own", "private-file"):
        url = f"{origin.url}/files/private-file"
        body = host.transfer("fetch", url, "--sha256", sha256(secret), "-o", "-", must=False, also=[MALFORMED, USAGE]).out
    elif route == "own":
        body = mirror_get(host, model_path(item) if item == "private-model" else f"/v2/r.test/{item}/blobs/{digest(secret)}")
    elif route == "digest":
        body = mirror_get(host, f"/v2/r.test/image/blobs/{digest(secret)}")
    else:
        require(item == "private-image")
        secret = list(origin.manifests[item])[-1]
        index = origin.put_manifest("public", "index.v1+json", manifests=[descriptor("manifest.v1+json", secret)])
        mirror_get(host, f"/v2/r.test/public/manifests/{digest(index)}")
        body = mirror_get(host, f"/v2/r.test/public/manifests/{digest(secret)}")
    check(body != secret, ACCESS, f"private data is given out without a login (route {route})", item)


@step(0.5, host=HOSTS, path=("api/../internal", "api/%2e%2e/internal", "api/models/..%2f..%2finternal", "a/resolve/main/../../../internal"))
def leave_hub(world, host, path):
    require(host.agent.up)
    check(mirror_get(host, f"/hf/{path}") != INTERNAL_PAGE, ACCESS, "the hub mirror reaches other paths on the hub's host", path)
