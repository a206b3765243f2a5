#!/usr/bin/env python3
"""Generates the plain manifests in tools/deploy/kubernetes from the Helm chart. Needs helm in PATH."""

import argparse
import pathlib
import re
import subprocess
import sys
from typing import NamedTuple

DEPLOY = pathlib.Path(__file__).resolve().parents[1] / "deploy"
CHART = DEPLOY / "helm/p2p"
# One tracker, and a key that the operator makes, as in earlier releases.
VALUES = ("image=registry.example/p2p:0.10.0", "tracker.count=1", "clusterKey.existingSecret=p2p-cluster")
NO_PRIORITY = ("priorityClass.create=false", "priorityClass.name=")  # the class is in agent.yaml, which may be applied later


class Manifest(NamedTuple):
    templates: tuple[str, ...]
    header: str
    values: tuple[str, ...] = ()


MANIFESTS = {
    "tracker.yaml": Manifest(("tracker.yaml",), """\
The tracker. It may move and restart: to keep its state meanwhile, replace the emptyDir `state` by a volume. Before you apply it, once:

  p2p keygen -o cluster.key
  kubectl create namespace p2p
  kubectl -n p2p create secret generic p2p-cluster --from-file=cluster.key""", NO_PRIORITY),
    "agent.yaml": Manifest(("priorityclass.yaml", "agent.yaml"), """\
An agent on every node, in the node's network. Port 7947 must be open between nodes. Where Pod Security is enforced:

  kubectl label namespace p2p pod-security.kubernetes.io/enforce=privileged"""),
    "containerd.yaml": Manifest(("containerd.yaml",), """\
Optional: makes containerd pull through the agent's mirror. It restarts containerd once on a node that has no config_path yet.
Its --registry must match that of agent.yaml."""),
    "uninstall/cleanup.yaml": Manifest(("cleanup.yaml",), """\
Restores containerd's configuration and DELETES THE STORE on every node. Delete agent.yaml and containerd.yaml first, then:

  kubectl apply -f cleanup.yaml && kubectl -n p2p rollout status daemonset/p2p-cleanup --timeout 2m; kubectl delete -f cleanup.yaml""",
                                       ("uninstallHooks=true", "store.keepOnUninstall=false")),
    "uninstall/restore.yaml": Manifest(("cleanup.yaml",), """\
As cleanup.yaml, but it keeps the stores.""", ("uninstallHooks=true",)),
}


def generate(manifest: Manifest) -> str:
    command = ["helm", "template", "p2p", str(CHART), "--namespace=p2p", *(f"--set={value}" for value in VALUES + manifest.values),
               *(f"--show-only=templates/{name}" for name in manifest.templates)]
    rendered = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    rendered = re.sub(r"(?m)^# Source: .*\n|^  annotations:\n(    helm\.sh/.*\n)+| +$", "", rendered)
    # Versions of Helm differ in blank lines between documents.
    documents = [document.strip() + "\n" for document in re.split(r"(?m)^---\n", rendered) if document.strip()]
    header = f"Generated from the Helm chart by `./dev manifests`; see docs/kubernetes.md.\n\n{manifest.header}"
    return "".join(f"# {line}".rstrip() + "\n" for line in header.splitlines()) + "---\n".join(documents)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and exit with 1 if a manifest is out of date")
    options = parser.parse_args()
    for name, manifest in MANIFESTS.items():
        path, text = DEPLOY / "kubernetes" / name, generate(manifest)
        if not options.check:
            path.write_text(text)
        elif path.read_text() != text:
            print(f"{path} is out of date: change the chart, and run ./dev manifests", file=sys.stderr)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
