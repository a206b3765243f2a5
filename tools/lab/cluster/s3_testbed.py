"""The hosts of one row of the S3 lab, and a MinIO server with their objects."""

import contextlib
import dataclasses
import filecmp
import http.client
import os
import pathlib
import shutil
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence

from tools.lab.cluster import network
from tools.lab.cluster.comparison import Figures
from tools.lab.cluster.lab import cpu_times, write_random
from tools.lab.cluster.scenario import Link
from tools.lab.cluster.testbed import Command, Failed, Testbed, touch_free_memory
from tools.lab.cluster.trees import remove_tree

SERVER, TRACKER = "server", "tracker"
MINIO_PORT, RELAY_PORT = 9000, 9100
BUCKET = "lab"
KEY_ID, SECRET = "lab-key", "lab-secret"
FAST_MBIT = 20_000.0
TIMEOUT_S = 600
ESTABLISHED = "01"
MIB = 2**20
SYSTEM_BUNDLE = pathlib.Path("/etc/ssl/certs/ca-certificates.crt")

Tree = dict[str, bytes]


@dataclasses.dataclass(frozen=True)
class Load:
    objects: int
    mib: float  # of all objects together
    hosts: int = 1
    mbit: float = FAST_MBIT  # of each host, and of the server
    connection_mbit: float = 0  # 0: no cap
    delay_ms: float = 0  # needs a cap
    has_tls: bool = False
    has_crc: bool = False  # uploaded by the AWS CLI, which adds a checksum
    uses_agents: bool = False
    flags: tuple[str, ...] = ()  # of the process that reads the origin

    @property
    def object_bytes(self) -> int:
        return max(1, int(self.mib * MIB / self.objects))

    @property
    def size(self) -> int:
        return self.objects * self.object_bytes

    def __str__(self) -> str:
        cap = f", {self.connection_mbit:g} Mbit/s for each connection" if self.connection_mbit else ""
        cap += f", {self.delay_ms:g} ms" * bool(self.delay_ms) + ", TLS" * self.has_tls + ", with a CRC" * self.has_crc
        return f"{self.hosts} host(s), {self.objects} object(s), {self.mib:g} MiB, links of {self.mbit:g} Mbit/s{cap}"


def read_tree(root: pathlib.Path) -> Tree:
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


def find_tools(folder: pathlib.Path, more: Mapping[str, str] = {}) -> dict[str, str]:
    """Paths of minio, s5cmd, and `more` programs, which map to their packages. Installs them into `folder` if they are neither there nor in PATH."""
    packages = {"minio": "minio-server", "s5cmd": "s5cmd", **more}

    def found() -> dict[str, str]:
        search = os.pathsep.join([str(folder.resolve() / "bin"), os.environ.get("PATH", os.defpath)])
        return {name: path for name in packages if (path := shutil.which(name, path=search))}

    if len(found()) < len(packages) and shutil.which("micromamba"):
        print(f"installing {', '.join(packages)} from conda-forge into {folder}", file=sys.stderr)
        action = "install" if (folder / "conda-meta").is_dir() else "create"
        network.run("micromamba", action, "-y", "-q", "-p", str(folder.resolve()), "-c", "conda-forge", *packages.values())
    if len(found()) < len(packages):
        raise network.CannotRun(f"it needs {', '.join(packages)} in PATH, or micromamba to install them")
    return found()


class S3Testbed(Testbed):
    def __init__(self, load: Load, tools: dict[str, str], parent: str, logs: pathlib.Path | None) -> None:
        self.load, self.tools = load, tools
        self.hosts = [f"host-{number + 1}" for number in range(load.hosts)]
        rates = {TRACKER: FAST_MBIT, **dict.fromkeys([SERVER, *self.hosts], load.mbit)}
        links = {name: Link(mbit * 1e6 / 8, mbit * 1e6 / 8) for name, mbit in rates.items()}
        super().__init__(network.Network(links, shaping=network.Shaping(trains=load.mbit < FAST_MBIT)), parent, logs)
        self.sources, self.work = self.folder / "sources", self.folder / "work"
        self.port = RELAY_PORT if load.connection_mbit else MINIO_PORT
        self.scheme, self.certificates = "https" if load.has_tls else "http", self.folder / "certificates"
        self.endpoint = f"{self.scheme}://{self.network.address(SERVER)}:{self.port}"
        # Neither the user's AWS settings nor a proxy apply in the lab.
        self._environment = {"PATH": os.environ.get("PATH", os.defpath), "HOME": str(self.folder), "AWS_EC2_METADATA_DISABLED": "true",
                             "AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": "us-east-1",
                             "AWS_ENDPOINT_URL": self.endpoint, "S3_ENDPOINT_URL": self.endpoint}
        # Keys that a wrong encoding or signature would fail on.
        self.names = [f"part {number:05}+%41.bin" for number in range(load.objects)]

    def start_server(self) -> None:
        if self.load.size * (2 * self.load.hosts + 2) > shutil.disk_usage(self.folder).free:
            raise Failed(f"{self.folder.parent} has no room for the objects and their copies; pass --folder")
        if self.load.has_tls:
            self._make_certificate()
        self.start("minio", SERVER, self.tools["minio"], "server", "--quiet", "--address", f":{MINIO_PORT}", "--certs-dir", self.certificates,
                   self.folder / "minio", variables={"MINIO_ROOT_USER": KEY_ID, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_BROWSER": "off",
                                                     "MINIO_UPDATE": "off", "MINIO_PROMETHEUS_AUTH_TYPE": "public"})
        self.sources.mkdir()
        for name in self.names:
            write_random(self.sources / name, self.load.object_bytes)
        self.wait_until("minio", lambda: self._get("/minio/health/cluster") is not None)
        self._upload_sources()
        if self.load.connection_mbit:
            self.start("relay", SERVER, sys.executable, "-B", pathlib.Path(__file__).with_name("pacing_relay.py"), RELAY_PORT, MINIO_PORT,
                       int(self.load.connection_mbit * 1e6 / 8), self.load.delay_ms / 1000)
            self.wait_until("relay", lambda: "listening" in self.log_of("relay"))

    @contextlib.contextmanager
    def trial(self) -> Iterator[None]:
        """Removes the processes and files of one contender, but keeps the server."""
        servers = set(self.processes)
        for host in self.hosts:
            self.disk_of(host).mkdir(parents=True)
        try:
            yield
        finally:
            for name in set(self.processes) - servers:
                self.kill(name)
            remove_tree(self.work)

    def copy_on(self, host: str) -> pathlib.Path:
        return self.disk_of(host) / "copy"

    def store_on(self, host: str) -> pathlib.Path:
        return self.disk_of(host) / "store"

    def disk_of(self, host: str) -> pathlib.Path:
        return self.work / f"disk-{host}"

    def change_objects(self, prefix: str, changes: Mapping[str, bytes | None]) -> None:
        """None deletes an object."""
        lines = []
        for number, (name, data) in enumerate(changes.items()):
            (self.work / f"upload-{number}").write_bytes(data or b"")
            lines.append(f"rm --raw '{prefix}{name}'" if data is None else f"cp --raw '{self.work}/upload-{number}' '{prefix}{name}'")
        (self.work / "commands").write_text("\n".join(lines) + "\n")
        self.output_of(Command(SERVER, [self.tools["s5cmd"], "--log", "error", "run", self.work / "commands"]))

    def s5cmd_sync(self, host: str, prefix: str) -> Command:
        return Command(host, [self.tools["s5cmd"], "--log", "error", "sync", "--delete", f"{prefix}*", f"{self.work}/other-{host}/"])

    def measure(self, commands: Sequence[Command]) -> Figures:
        """Runs a command on each host, and verifies the copies."""
        done, connections = threading.Event(), [0]

        def sample() -> None:
            while not done.wait(0.25):
                connections.append(self._connections())

        sampler = threading.Thread(target=sample)
        touch_free_memory(self.load.size * len(self.hosts))
        requests, before = self.requests(), os.times()
        sent, (idle, ticks) = self.network.counters()[SERVER][0], cpu_times()
        sampler.start()
        try:
            last_s = max(self.run_together(commands, TIMEOUT_S))
        finally:
            done.set()
            sampler.join()
        after, (idle_after, ticks_after) = os.times(), cpu_times()
        figures = {"last_s": last_s, "copies": (self.network.counters()[SERVER][0] - sent) / self.load.size,
                   "cpu_s": after.children_user + after.children_system - before.children_user - before.children_system,
                   "requests": self.requests() - requests,
                   "connections": max(connections), "cpu_idle": (idle_after - idle) / max(1, ticks_after - ticks)}
        if self.load.mbit < FAST_MBIT:
            figures["last_by_bound"] = last_s / (self.load.size * 8 / (self.load.mbit * 1e6))
        for host in self.hosts:
            self._verify(self.copy_on(host))
        return figures

    def _upload_sources(self) -> None:
        def on_server(tool: str, *words: object) -> str:
            local = dict.fromkeys(["S3_ENDPOINT_URL", "AWS_ENDPOINT_URL"], f"{self.scheme}://127.0.0.1:{MINIO_PORT}")
            return self.output_of(Command(SERVER, [self.tools[tool], *words], local))

        on_server("s5cmd", "mb", f"s3://{BUCKET}")
        if not self.load.has_crc:
            on_server("s5cmd", "--log", "error", "--numworkers", 16, "cp", f"{self.sources}/", f"s3://{BUCKET}/data/")
            return

        trust = ["--ca-bundle", self.certificates / "public.crt"] if self.load.has_tls else []
        on_server("aws", *trust, "s3", "cp", "--only-show-errors", "--recursive", self.sources, f"s3://{BUCKET}/data/")
        head = on_server("aws", *trust, "s3api", "head-object", "--bucket", BUCKET, "--key", f"data/{self.names[0]}", "--checksum-mode", "ENABLED")
        if '"ChecksumCRC' not in head:
            raise Failed("the objects have no CRC; this row needs a newer AWS CLI or MinIO")

    def _verify(self, copy: pathlib.Path) -> None:
        if len(self.names) == 1:
            is_same = copy.is_file() and filecmp.cmp(copy, self.sources / self.names[0], shallow=False)
        else:
            is_same = subprocess.run(["diff", "-rq", copy, self.sources], capture_output=True).returncode == 0
        if not is_same:
            raise Failed(f"{copy} is missing or differs from the objects")

    def _connections(self) -> int:
        tables = pathlib.Path(f"/proc/{self.processes['minio'].pid}/net").glob("tcp*")
        lines = [line for table in tables for line in table.read_text().splitlines()[1:]]
        return sum(fields[1].endswith(f":{self.port:04X}") and fields[3] == ESTABLISHED for fields in map(str.split, lines))

    def _make_certificate(self) -> None:
        """The clients trust it together with the system's bundle, which they must parse as usual."""
        self.certificates.mkdir()
        public, bundle = self.certificates / "public.crt", self.folder / "bundle.crt"
        network.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=lab", "-out", str(public),
                    "-keyout", str(self.certificates / "private.key"), "-addext", f"subjectAltName=IP:127.0.0.1,IP:{self.network.address(SERVER)}")
        bundle.write_bytes(SYSTEM_BUNDLE.read_bytes() + public.read_bytes())
        self._environment["SSL_CERT_FILE"] = str(bundle)

    def requests(self) -> float:
        lines = (self._get("/minio/metrics/v3/api/requests") or "").splitlines()
        if not (counts := [float(line.split()[-1]) for line in lines if line.startswith("minio_api_requests_total")]):
            raise Failed("this MinIO does not count its requests; it needs version 3 of the metrics")
        return sum(counts)

    def _get(self, path: str) -> str | None:
        connection = http.client.HTTPConnection("127.0.0.1", MINIO_PORT, timeout=5)
        if self.load.has_tls:
            context = ssl.create_default_context(cafile=self.certificates / "public.crt")
            connection = http.client.HTTPSConnection("127.0.0.1", MINIO_PORT, timeout=5, context=context)

        with network.inside(self.network.namespace(SERVER)), contextlib.suppress(OSError), contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else None
        return None
