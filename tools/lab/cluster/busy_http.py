"""A plain HTTP server on the lab's seeder, and the busy lab's "fetch" workload with curl."""

import pathlib

from tools.lab.cluster.busy_testbed import SEEDER, BusyTestbed, verify
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.testbed import Command

HTTP_PORT = 8000


def serve_url(bed: BusyTestbed, source: pathlib.Path, more: str = "access_log off;") -> str:
    settings = bed.folder / "nginx.conf"
    settings.write_text(f"daemon off; master_process off; pid {bed.folder}/nginx.pid; error_log stderr; events {{}} "
                        f"http {{ {more} sendfile on; server {{ listen {HTTP_PORT}; root {source.parent}; }} }}")
    bed.start("nginx", SEEDER, "nginx", "-c", settings)
    bed.wait_until("nginx", (bed.folder / "nginx.pid").exists)
    return f"http://{bed.network.address(SEEDER)}:{HTTP_PORT}/{source.name}"


def run(bed: BusyTestbed) -> Figures:
    source = bed.new_source(bed.load.size)
    url = serve_url(bed, source)
    commands = [Command(host, ["curl", "-fs", "-o", bed.folder / host, url]) for host in bed.hosts]
    figures = bed.measure(lambda: bed.run_together(commands, bed.load.timeout_s * bed.load.hosts))
    for host in bed.hosts:
        verify(bed.folder / host, source)
    return figures
