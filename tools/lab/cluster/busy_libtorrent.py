"""The busy lab's "fetch" workload with one libtorrent session on each host."""

import pathlib
import re
import signal
import subprocess
import time

from tests.kit.checkout import python_command
from tools.lab.cluster.busy_loads import Load
from tools.lab.cluster.busy_testbed import SEEDER, BusyTestbed, verify
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.network import CannotRun
from tools.lab.cluster.testbed import Command

PYTHON = "/usr/bin/python3"  # the interpreter that has Debian's modules
PEER = python_command(pathlib.Path(__file__).resolve().with_name("libtorrent_peer.py"), interpreter=PYTHON)


def check_installed() -> None:
    if subprocess.run([PYTHON, "-c", "import libtorrent"], capture_output=True).returncode != 0:
        raise CannotRun("libtorrent is not installed (Debian: python3-libtorrent)")


def supports(load: Load) -> bool:
    return load.workload == "fetch" and not load.sites


def run(bed: BusyTestbed) -> Figures:
    sources = [bed.new_source(size) for size in bed.load.sizes()]
    torrents = bed.folder / "torrents"
    bed.output_of(Command(SEEDER, [*PEER, "create", torrents, bed.sources]))
    everyone = [SEEDER, *bed.hosts]
    addresses = [bed.network.address(host) for host in everyone]
    for number, host in enumerate(everyone):
        bed.start(host, host, *PEER, "run", torrents, bed.sources if host == SEEDER else bed.folder / host, addresses[number], *addresses[:number])
    for host in everyone:
        bed.wait_until(host, lambda: "ready\n" in bed.log_of(host))

    def finish_times(host: str) -> list[float]:
        return [float(text) for text in re.findall(r"finished (\S+)\n", bed.log_of(host))]

    def transfer() -> list[float]:
        began = time.monotonic()
        for host in bed.hosts:
            bed.processes[host].send_signal(signal.SIGUSR1)
        for host in bed.hosts:
            bed.wait_until(host, lambda: len(finish_times(host)) >= len(sources), bed.load.timeout_s)
        return [finished - began for host in bed.hosts for finished in finish_times(host)]

    figures = bed.measure(transfer)
    for host in bed.hosts:
        bed.wait_until(host, lambda: bed.log_of(host).count("flushed\n") >= len(sources))
        for source in sources:
            verify(bed.folder / host / source.name, source)
    return figures
