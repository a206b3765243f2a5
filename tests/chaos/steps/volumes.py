"""The Helm chart's loop for a model, without Kubernetes."""

import contextlib
import json
import os
import unittest.mock

from tests.chaos.data import CHUNK, read_tree, remove, summary
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.processes import Daemon
from tests.chaos.steps.prefixes import Bucket, can_fetch
from tests.chaos.verdict import BYTES, LIVENESS, check, eventually, require
from tests.kit.harness import OK


@step(0.4, host=HOSTS, damage=("rot", "write", "delete", "add", "rm"), killed=YES_NO)
def repair_model_volume(world, host, damage, killed):
    """A pod that has mounted the version gets the repair too."""
    require(can_fetch(host, "agent"))
    report, claims = world.new_path(host.folder), host.disk / "claims"
    settings = {"name": "m", "refresh": 600, "root": str(host.disk), "socket": str(host.socket), "report": str(report)}
    pod = Daemon(host, lambda: ["kubernetes", "model", json.dumps(settings)])
    with contextlib.closing(Bucket(world, {"weights": 2 * CHUNK, "sub/config": 10})) as bucket:
        def start():
            with unittest.mock.patch.dict(host.env, bucket.variables, P2P_LINK=bucket.source):
                pod.start()

        def is_ready():
            try:
                return read_tree(claims / "m") == bucket.tree() and report.read_text() == "ok\n"
            except FileNotFoundError:  # the repair has just deleted a file
                return False

        def is_removed():
            """A killed pod's own `p2p fetch` may still use the version, since no container ends with the pod here."""
            rm = host.run("rm", version.name, "--json")
            check(rm.code == OK or json.loads(rm.out.splitlines()[-1])["cause"] == "in_use", LIVENESS, "rm fails without a reason", rm)
            return rm.code == OK

        def remove_version():
            check(eventually(is_removed), LIVENESS, "a model stays in use", pod.process)

        start()
        try:
            check(eventually(is_ready), LIVENESS, "a model does not arrive", pod.process)
            version = (claims / "m").resolve()
            weights = version / "weights"
            if killed == "yes":
                pod.stop()
            if damage in ("rot", "write"):
                before = weights.stat()
                weights.chmod(0o644)
                with open(weights, "r+b") as file:
                    file.write(b"corrupt")
                weights.chmod(before.st_mode)
                if damage == "rot":
                    os.utime(weights, ns=(before.st_atime_ns, before.st_mtime_ns))
                    host.run("verify", version.name, "--stall-timeout", 0.3)
            elif damage == "rm":
                remove_version()
                weights.unlink()
            else:
                weights.unlink() if damage == "delete" else (version / "stray").write_text("stray")
            if killed == "yes":
                start()
            check(eventually(is_ready), LIVENESS, "a model's files are not repaired", pod.process)
            check(read_tree(version) == bucket.tree(), BYTES, "a running pod keeps a corrupt model", summary(read_tree(version)))
        finally:
            pod.stop()
    remove_version()
    remove(claims)
