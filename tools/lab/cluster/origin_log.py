"""An nginx beside the lab's MinIO that serves the same objects, and logs each request."""

import collections
import os
import shutil
from typing import NamedTuple

from tools.lab.cluster import network
from tools.lab.cluster.s3_testbed import BUCKET, MINIO_PORT, SERVER, S3Testbed

# "no ranges" states an ETag and ignores Range. "s3" passes its requests on to MinIO.
PORTS = {"nginx": 8080, "no ranges": 8081, "s3": 8082}
CONFIG = """daemon off; master_process off; pid {folder}/nginx.pid; error_log stderr;
events {{ worker_connections 4096; }}
http {{
  log_format lab '$request_method $status $body_bytes_sent $http_range';
  access_log {log} lab;
  client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder}; uwsgi_temp_path {folder}; scgi_temp_path {folder};
  root {root};
  server {{ listen {ports[nginx]} backlog=4096; }}
  server {{ listen {ports[no ranges]} backlog=4096; max_ranges 0; }}
  upstream minio {{ server 127.0.0.1:{minio}; keepalive 64; }}
  server {{
    listen {ports[s3]} backlog=4096;
    proxy_http_version 1.1; proxy_buffering off; proxy_set_header Host $http_host; proxy_set_header Connection "";
    location / {{ proxy_pass http://minio; }}
  }}
}}
"""


class Traffic(NamedTuple):
    """By the kind of request, such as "GET 206, first byte"."""
    requests: collections.Counter[str]
    body_bytes: collections.Counter[str]


class OriginLog:
    def __init__(self, bed: S3Testbed) -> None:
        if not (nginx := shutil.which("nginx", path=os.pathsep.join([os.environ.get("PATH", os.defpath), "/usr/sbin"]))):
            raise network.CannotRun("it needs nginx")
        self._log, self._seen, self._address = bed.folder / "requests", 0, bed.network.address(SERVER)
        self.variables = {"AWS_ENDPOINT_URL": f"http://{self._address}:{PORTS['s3']}"}
        folder = bed.folder / "nginx"
        folder.mkdir()
        (folder / "config").write_text(CONFIG.format(folder=folder, log=self._log, root=bed.sources, ports=PORTS, minio=MINIO_PORT))
        bed.start("nginx", SERVER, nginx, "-e", "stderr", "-c", folder / "config")
        bed.wait_until("nginx", (folder / "nginx.pid").exists)

    def folder_url(self, server: str) -> str:
        return f"s3://{BUCKET}/data/" if server == "s3" else f"http://{self._address}:{PORTS[server]}/"

    def take(self) -> Traffic:
        """The requests since the previous call."""
        lines = self._log.read_text().splitlines()[self._seen:]
        self._seen += len(lines)
        traffic = Traffic(collections.Counter(), collections.Counter())
        for method, status, size, wanted in map(str.split, lines):
            kind = f"{method} {status}" + ", first byte" * (wanted == "bytes=0-0")
            traffic.requests[kind] += 1
            traffic.body_bytes[kind] += int(size)
        return traffic
