"""Imported images, in a cluster of their own from `p2p init`: a tag names the last import that has succeeded, whole."""

import json
import shutil
import signal

from tests.chaos.data import noise
from tests.chaos.plan import YES_NO, step
from tests.chaos.steps.web import mirror_get
from tests.chaos.steps.workers import configure
from tests.chaos.verdict import BYTES, KEPT, LIVENESS, check, eventually
from tests.kit.harness import OK
from tests.kit.saved_images import docker_files, tar


def check_pull(host, reference, layers):
    def attempt(timeout):
        manifest = mirror_get(host, f"/v2/p2p.invalid/app/manifests/{reference}", timeout)
        if manifest is None:
            return False
        got = [mirror_get(host, f"/v2/p2p.invalid/app/blobs/{layer['digest']}", timeout) for layer in json.loads(manifest)["layers"]]
        check(None in got or got == layers, BYTES, "an imported image has the layers of another import", reference)
        return got == layers

    host.retry(attempt, True, "an imported image cannot be pulled")


def roll_back(operator, worker, digest, layers, how):
    """Only --keep may end a request, and only that of an untagged digest."""
    def requests():
        return {row["name"]: row["expires"] for row in map(json.loads, operator.succeed("replicas", "--json").out.splitlines())}

    tag, source = "p2p.invalid/app:1", f"p2p.invalid/app@{digest}"
    check(eventually(lambda: b"2 agents offer" in operator.run("replicas").out), LIVENESS, "agents do not report", source)
    before = requests()
    flags = {"rollback": (), "rollback-for": ("--for", "1s"), "rollback-keep": ("--keep", 0)}[how]
    process = operator.run("images", "import", source, "--as", tag, *flags)
    check(process.code == OK, LIVENESS, "an operator cannot roll an import back", process)
    check(requests() == ({tag: 0, source: 0} if how == "rollback-keep" else before), KEPT, f"wrong requests after a {how}", process)

    operator.succeed("gc")
    check_pull(worker, "1", layers)
    worker.retry(lambda timeout: b'["1"]' in (mirror_get(worker, "/v2/p2p.invalid/app/tags/list", timeout) or b""), True, "the tag is not listed")


@step(0.3, second=("moves", "moves", "by-worker", "truncated", "too-many-copies"), event=("none", "restart", "amnesia", "holder-lost"),
      pulled=YES_NO, then=("nothing", "rollback", "rollback-for", "rollback-keep"))
def import_image(world, second, event, pulled, then):
    first, holder, worker = hosts = [world.new_host() for _ in range(3)]
    tracker = configure(first, "tracker", listen=first.http)
    agents = [configure(host, "agent", listen=host.listen, socket=host.socket, store=host.store, images=host.mirror, registry="p2p.invalid",
                        **{"replica-space": "0" if host is worker else "8MiB"}) for host in hosts]
    invite = json.loads(first.succeed("init", "--json").out)["invite"]
    old, new = ([noise("base"), noise(top)] for top in ("old", "new"))

    def run_import(host, layers, copies=2, length=None):
        (archive := world.new_path(host.folder)).write_bytes(tar(docker_files(layers))[:length])
        return host.run("images", "import", archive, "--as", "p2p.invalid/app:1", "--copies", copies)

    try:
        tracker.start()
        for host, agent in zip(hosts, agents):
            host.succeed("join", invite)
            agent.start()
        check(eventually(lambda: b"2 agents offer" in first.run("replicas").out), LIVENESS, "agents do not report", tracker.process)
        earlier = run_import(first, old)
        check(earlier.code == OK, LIVENESS, "an operator cannot import an image", earlier)
        if pulled == "yes":
            check_pull(worker, "1", old)

        later = run_import(worker if second == "by-worker" else first, new, 2 + (second == "too-many-copies"),
                           1000 if second == "truncated" else None)
        check((later.code == OK) == (second == "moves"), KEPT, f"exit code {later.code} for a second import: {second}", later)

        if event == "holder-lost":
            agents[0].stop(signal.SIGKILL)
        elif event != "none":
            for daemon in (tracker, *agents):
                daemon.stop(signal.SIGKILL)
            if event == "amnesia":
                shutil.rmtree(first.folder / ".local/state/p2p/trackers")
            for daemon in (tracker, *agents):
                daemon.start()
        holder.succeed("gc")
        check_pull(worker, "1", new if second == "moves" else old)
        check_pull(worker, earlier.out.decode().strip(), old)
        if then != "nothing":
            if event == "holder-lost":
                agents[0].start()
            roll_back(first, worker, earlier.out.decode().strip(), old, then)
    finally:
        for daemon in (tracker, *agents):
            daemon.stop(signal.SIGKILL)
