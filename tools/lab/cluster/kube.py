#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Installs the Helm chart on a real Kubernetes cluster of two nodes, in namespaces of this machine, and prints a table of the results.

{steps}

Each step installs the chart first if it needs it. The lab changes no global setting, and removes the cluster however it ends.

One node runs the machine's containerd, and the other containerd 2, which `./dev` unpacks from Debian forky into build/lab.
Each has a disk of 2 GiB for containerd, the kubelet and the store. The kubelet collects images from 85 % down to 80 %, and evicts pods
from 90 %. It checks only every 10 s, so the steps that fill a disk sample it every 20 ms, and fail if it ever reaches 90 %.
An image "of 5 %" takes that much in containerd, which keeps its layer of 2.5 % both packed and unpacked. The kubelet's collector runs
every five minutes, so `churn` imitates it. `longlived` waits for the real one, and takes 11 minutes.

`./dev lab kubernetes random --help` describes a faster lab, which changes a cluster at random.
Needs root and loop devices. Exit code 0: all passed. 1: a step failed. 77: the lab cannot run here.
"""

import argparse
import contextlib
import pathlib
import signal
import subprocess
import sys
import time

from tests.kit.checkout import ROOT, python_command
from tools.lab.cluster import kube_disk_steps, kube_outage_steps, kube_steps
from tools.lab.cluster.kube_cluster import NODES, PROGRAMS, Cluster
from tools.lab.cluster.kube_control import search_path
from tools.lab.cluster.kube_steps import IMAGE, KubernetesLab
from tools.lab.cluster.testbed import Failed, executable, run_lab

LOGS = ROOT / "build/lab/kubernetes-logs"
DOOR = ROOT / "build/lab/on"
STEPS = {**kube_steps.STEPS, **kube_outage_steps.STEPS, **kube_disk_steps.STEPS}


def build_image(options: argparse.Namespace) -> pathlib.Path:
    source = [f"--binary={options.binary}"] if options.binary else [f"--package={options.package}"] if options.package else []
    built = subprocess.run(python_command(ROOT / "tools/kubernetes/image.py", *source), stdout=subprocess.PIPE, text=True)
    if built.returncode != 0:
        raise Failed("the image could not be built")
    return pathlib.Path(built.stdout.strip())


def hold(lab: KubernetesLab) -> None:
    DOOR.unlink(missing_ok=True)
    DOOR.symlink_to(lab.cluster.door)
    print(f"""
The cluster runs until this process gets Ctrl-C or SIGTERM. As root:

  {DOOR} control kubectl get pods --all-namespaces
  {DOOR} control helm upgrade --install p2p {ROOT}/tools/deploy/helm/p2p --namespace p2p --create-namespace --set image={IMAGE}
  {DOOR} control kubectl run app --image registry.example/app:1
  {DOOR} n1 cat /etc/containerd/config.toml

n2 has the taint dedicated=gpu:NoSchedule, so a pod runs there only with a toleration or `nodeName: n2`.
private.example has the same images, for user:secret. The logs of the registries and the nodes are in {lab.cluster.folder}.""", flush=True)
    try:
        signal.pause()
    finally:
        DOOR.unlink(missing_ok=True)


def run(options: argparse.Namespace) -> int:
    path = search_path(options.programs.resolve(), PROGRAMS)
    image = options.image or build_image(options)
    failed = False
    with Cluster(path, options.ipv6, LOGS, options.containerd_2.resolve(), options.containerd_2_on) as cluster:
        print("STEP      SECONDS  RESULT", flush=True)
        lab = KubernetesLab(cluster, image)
        for step in [KubernetesLab.boot, *(STEPS[name] for name in options.steps or ([] if options.hold else STEPS))]:
            start = time.monotonic()
            try:
                result = f"passed: {step(lab)}"
            except Failed as problem:
                result, failed = f"FAILED: {problem}", True
            print(f"{step.__name__:11} {time.monotonic() - start:5.0f}  {result}", flush=True)
            if failed:
                with contextlib.suppress(OSError):
                    cluster.save_state()
                print(f"The remaining steps did not run. The logs will be in {LOGS}.", flush=True)
                break
        if options.hold:
            hold(lab)
    return int(failed)


def main() -> int:
    steps = "\n".join(f"  {name:12} {step.__doc__}" for name, step in STEPS.items())
    parser = argparse.ArgumentParser(description=__doc__.format(steps=steps), formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("steps", nargs="*", metavar="STEP", help="only these, in this order")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--image", type=pathlib.Path, help="an archive of `./dev image`; by default the lab builds one from build/deb")
    source.add_argument("--package", help="build the image from this Debian package")
    source.add_argument("--binary", type=executable, help="build the image from this binary")
    parser.add_argument("--hold", action="store_true", help="keep the cluster up after the named steps, if any, and print how to use it")
    parser.add_argument("--ipv6", action="store_true", help="give nodes, pods and Services IPv6 addresses")
    parser.add_argument("--programs", type=pathlib.Path, default=ROOT / "build/lab/kubernetes", help="where Kubernetes, Helm and etcd are installed")
    parser.add_argument("--containerd-2", type=pathlib.Path, default=ROOT / "build/lab/containerd-2/bin", metavar="FOLDER",
                        help="where containerd 2, its shim and its ctr are")
    parser.add_argument("--containerd-2-on", choices=NODES, default="n2",
                        help="the node with containerd 2, by default n2; only on n1 must the chart change config.toml")
    options = parser.parse_args()
    if unknown := set(options.steps) - set(STEPS):
        parser.error(f"there is no step {', '.join(sorted(unknown))}")
    if options.image and not options.image.is_file():
        parser.error(f"{options.image} is not a file")
    return run_lab("kubernetes", lambda: run(options))


if __name__ == "__main__":
    sys.exit(main())
