"""Runs one plan inside namespaces of its own, and prints a report as JSON: case.py BINARY CLIENT [QUIRK]..."""

import concurrent.futures
import contextlib
import functools
import json
import os
import pathlib
import subprocess
import sys
import threading
import time

from tests.differential.clients import CLIENTS, Pull
from tests.differential.cluster import Cluster
from tests.differential.plan import parse
from tests.differential.rules import judge
from tests.differential.server import HOSTS, Server, make_certificate

WORK = pathlib.Path("/run/differential")
PEM = WORK / "test.pem"


def isolate():
    """All files of the case are in memory, and go with its mount namespace."""
    for folder in ("/run", "/var/lib/containers"):  # Podman and Skopeo remember there where they saw a layer
        os.makedirs(folder, exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "none", folder], check=True)
    WORK.mkdir()
    (WORK / "hosts").write_text(f"127.0.0.1 localhost {' '.join(HOSTS)}\n")
    subprocess.run(["mount", "--bind", WORK / "hosts", "/etc/hosts"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    make_certificate(PEM)
    os.environ.update(SSL_CERT_FILE=str(PEM), HOME=str(WORK), AWS_EC2_METADATA_DISABLED="true")


class Story:
    """Two pulls from a new upstream, by clients without a cache, with the plan's events between them."""

    def __init__(self, plan, name, cluster=None):
        self._client, self._folder = CLIENTS[plan.client], WORK / name
        self._folder.mkdir()
        self.upstream = self._client.upstream(plan)
        hosts = cluster.hosts if cluster else [None]
        with contextlib.closing(Server(self.upstream, PEM, self._folder)) as server:
            self.log = server.log
            self.first = self._first_pulls(plan, hosts)
            if plan["past-outage"]:
                self.upstream.down = True
                self._pull("ignored", hosts[-1])
            self.log.append("second pull")
            self.upstream.between_pulls()
            if plan["outage"] == "refused":
                server.close()
            if cluster:
                cluster.between_pulls()
            self.second = self._pull("second", hosts[-1], stranger=plan["then"] in ("stranger", "made-private"))

    def _pull(self, name, host, stranger=False):
        return self._client.pull(Pull(self.upstream, host, self._folder / name, stranger))

    def _first_pulls(self, plan, hosts):
        if len(hosts) == 1 or plan["hosts"] not in ("together", "peer-killed-midway"):
            return [self._pull("first", hosts[0])]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            if plan["hosts"] == "together":
                return list(pool.map(self._pull, ("first", "beside"), hosts))
            halfway = threading.Event()

            def kill_the_reader():
                if not halfway.is_set():
                    halfway.set()
                    time.sleep(1)  # for the other host to join; the outcome must be right whether it has or not
                    hosts[0].kill()
            self.upstream.halfway = kill_the_reader
            pool.submit(self._pull, "doomed", hosts[0]).add_done_callback(lambda _: halfway.set())
            halfway.wait()
            return [self._pull("first", hosts[1])]


def compare(binary, plan):
    client = CLIENTS[plan.client]
    direct = Story(plan, "direct")
    cluster = Cluster(binary, plan, WORK / "cluster")
    through = Story(plan, "through", cluster)
    plain = functools.cache(lambda: Story(plan.with_plain_server(), "plain"))
    problems, verdicts, pulls = [*cluster.problems(), *([] if direct.upstream.leaks else through.upstream.leaks)], [], []
    delay = 0
    for second, expected, outcome in [*((False, direct.first[0], each) for each in through.first), (True, direct.second, through.second)]:
        def right(first=not second):
            return plain().first[0] if first else plain().second
        acceptable, verdict = judge(plan, client, second, expected, outcome, right, through.first[0].status == "ok")
        verdicts.append(f"both {outcome.status}" if verdict == "equal" else verdict)
        pulls.append(f"{'second' if second else 'first'} pull: {verdict}\n  direct:  {expected}\n  through: {outcome}")
        if outcome == expected:
            delay = max(delay, outcome.seconds - expected.seconds)
        problems += [] if acceptable else pulls[-1:]
    # A runtime falls back to the registry, so equal outcomes alone would not show that the mirror works at all.
    if not plan.quirks.keys() - {"trust"} and not (direct.second.status == "ok" and (client.has("web listing") or cluster.hosts[0].bytes_mirrored())):
        problems.append(f"a pull without quirks fails, or bypasses the mirror: {direct.second}")
    return {"problems": problems, "verdicts": verdicts, "delay": delay,
            "details": [*pulls, "direct requests:", *direct.log, "requests with p2p:", *through.log, *cluster.logs()]}


if __name__ == "__main__":
    if os.getpid() != 1:
        sys.exit("case.py mounts file systems, and is to be started by run.py")
    isolate()
    print(json.dumps(compare(sys.argv[1], parse(CLIENTS[sys.argv[2]], sys.argv[3:]))), flush=True)
    os._exit(0)  # server threads may still be sending
