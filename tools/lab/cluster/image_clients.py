#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Real clients pull from real registries through an agent's mirror: what came, and by which way (root).

    image_clients.py [--binary build/release/bin/p2p]

containerd, Podman and Skopeo, each from four of Debian's docker-registry: an open one, one with TLS, one with passwords and one with
tokens. Then the registries are switched off: what comes now comes from the agent. All of it is on loopback and in a folder that goes.
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import gzip
import http.client
import io
import json
import os
import pathlib
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterator

from tests.kit.ports import free_port
from tools.lab.cluster import containerd
from tools.lab.cluster.images import digest
from tools.lab.cluster.network import SKIPPED
from tools.lab.cluster.token_server import TokenServer
from tools.lab.cluster.trees import remove_tree

IMAGE, CREDENTIALS = "team/app", "user:secret"
START_TIMEOUT_S, PULL_TIMEOUT_S = 30, 60
OCI = "application/vnd.oci.image"
ISSUER, SERVICE = "tokens of the lab", "registry"


@dataclasses.dataclass(frozen=True)
class Registry:
    kind: str
    port: int
    private: bool
    tls: bool

    @property
    def name(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def url(self) -> str:
        return f"{'https' if self.tls else 'http'}://{self.name}"


def described(kind: str, data: bytes, **more: object) -> dict[str, object]:
    return {"mediaType": f"{OCI}.{kind}", "digest": digest(data), "size": len(data), **more}


def layer(text: str) -> tuple[bytes, str]:
    """A layer with one file, and the digest of what it unpacks to."""
    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w") as archive:
        entry = tarfile.TarInfo("hello")
        entry.size = len(text)
        archive.addfile(entry, io.BytesIO(text.encode()))
    return gzip.compress(plain.getvalue(), mtime=0), digest(plain.getvalue())


class ClientsLab:
    def __init__(self, folder: pathlib.Path, binary: str, stack: contextlib.ExitStack) -> None:
        self.folder, self.binary, self.stack = folder, binary, stack
        self.certificate, self.key = folder / "certificate.pem", folder / "key.pem"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", self.key, "-out", self.certificate, "-days",
                        "2", "-subj", "/CN=127.0.0.1", "-addext", "subjectAltName=IP:127.0.0.1"], check=True, capture_output=True)
        self.tokens = stack.enter_context(TokenServer(self.certificate, self.key, ISSUER, CREDENTIALS))
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.mirror = free_port()

    def start(self, name: str, port: int, *command: object) -> None:
        log = self.stack.enter_context(open(self.folder / f"{name}.log", "ab"))
        environment = {**os.environ, "XDG_STATE_HOME": str(self.folder / "state"), "SSL_CERT_FILE": str(self.certificate)}
        process = subprocess.Popen([str(part) for part in command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)
        self.processes[name] = process
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        deadline = time.monotonic() + START_TIMEOUT_S
        while time.monotonic() < deadline and process.poll() is None:
            with contextlib.suppress(OSError):
                socket.create_connection(("127.0.0.1", port), 1).close()
                return
            time.sleep(0.05)
        sys.exit(f"{name} does not start: {(self.folder / f'{name}.log').read_text()[-800:]}")

    def start_registry(self, registry: Registry) -> None:
        settings: dict[str, object] = {
            "version": "0.1", "log": {"level": "error", "accesslog": {"disabled": True}},
            "storage": {"filesystem": {"rootdirectory": str(self.folder / f"registry-{registry.kind}")}, "delete": {"enabled": True}},
            "http": {"addr": registry.name}}
        if registry.tls:
            settings["http"] = {"addr": registry.name, "tls": {"certificate": str(self.certificate), "key": str(self.key)}}
        if registry.kind == "password":
            passwords = self.folder / "passwords"
            subprocess.run(["htpasswd", "-Bbc", passwords, *CREDENTIALS.split(":")], check=True, capture_output=True)
            settings["auth"] = {"htpasswd": {"realm": "lab", "path": str(passwords)}}
        if registry.kind == "token":
            settings["auth"] = {"token": {"realm": f"http://127.0.0.1:{self.tokens.port}/token", "service": SERVICE, "issuer": ISSUER,
                                          "rootcertbundle": str(self.certificate)}}
        path = self.folder / f"registry-{registry.kind}.json"  # JSON is YAML
        path.write_text(json.dumps(settings))
        self.start(f"registry-{registry.kind}", registry.port, "docker-registry", "serve", path)

    def start_agent(self, registries: list[Registry]) -> None:
        names = [part for registry in registries for part in ("--registry", f"{registry.name}={registry.url}")]
        self.start("agent", self.mirror, self.binary, "agent", "--store", self.folder / "store", "--socket", self.folder / "agent.sock",
                   "--listen", "127.0.0.1:0", "--images", f"127.0.0.1:{self.mirror}", *names)

    # ---- images

    def push(self, registry: Registry, tag: str, text: str) -> str:
        """An index of two platforms, whose layers hold the text. Returns the digest of the index."""
        folder = self.folder / "layout"
        remove_tree(folder, ignore_errors=True)
        (folder / "blobs" / "sha256").mkdir(parents=True)

        def keep(data: bytes) -> bytes:
            (folder / "blobs" / "sha256" / digest(data).removeprefix("sha256:")).write_bytes(data)
            return data

        manifests = []
        for architecture in ("amd64", "arm64"):
            packed, plain = layer(f"{text} for {architecture}\n")
            config = json.dumps({"architecture": architecture, "os": "linux", "config": {},
                                 "rootfs": {"type": "layers", "diff_ids": [plain]}}).encode()
            manifest = json.dumps({"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json",
                                   "config": described("config.v1+json", keep(config)),
                                   "layers": [described("layer.v1.tar+gzip", keep(packed))]}).encode()
            manifests.append(described("manifest.v1+json", keep(manifest), platform={"architecture": architecture, "os": "linux"}))
        index = keep(json.dumps({"schemaVersion": 2, "mediaType": f"{OCI}.index.v1+json", "manifests": manifests}).encode())
        named = described("index.v1+json", index, annotations={"org.opencontainers.image.ref.name": tag})
        (folder / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [named]}))
        (folder / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')
        done = subprocess.run(["skopeo", "copy", "--all", "--dest-tls-verify=false", *(["--dest-creds", CREDENTIALS] if registry.private else []),
                               f"oci:{folder}:{tag}", f"docker://{registry.name}/{IMAGE}:{tag}"], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            sys.exit(f"the image cannot be pushed to the {registry.kind} registry: {done.stderr[-500:]}")
        return digest(index)

    def delete(self, registry: Registry, name: str) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", registry.port)
        connection.request("DELETE", f"/v2/{IMAGE}/manifests/{name}")
        assert connection.getresponse().status == 202

    # ---- clients: each returns the text of the image that it pulled, or why it did not

    def registries_conf(self, registry: Registry) -> pathlib.Path:
        """What `p2p images setup` writes for Podman and Skopeo."""
        path = self.folder / "registries.conf"
        place = registry.name.replace(":", "__")
        path.write_text(f'[[registry]]\nlocation = "{registry.name}"\ninsecure = true\n[[registry.mirror]]\n'
                        f'location = "127.0.0.1:{self.mirror}/{place}"\ninsecure = true\n')
        return path

    def run(self, command: list[object], **environment: str) -> str | None:
        """Nothing where it went well."""
        done = subprocess.run([str(part) for part in command], capture_output=True, text=True, timeout=PULL_TIMEOUT_S, check=False,
                              env={**os.environ, **environment})
        return None if done.returncode == 0 else f"failed: {done.stderr.strip().splitlines()[-1][-200:]}"

    def skopeo(self, registry: Registry, tag: str) -> str:
        target = self.folder / "skopeo"
        remove_tree(target, ignore_errors=True)
        failure = self.run(["skopeo", "--registries-conf", self.registries_conf(registry), "copy", "--override-arch", "amd64", *(
            ["--src-creds", CREDENTIALS] if registry.private else []), f"docker://{registry.name}/{IMAGE}:{tag}", f"dir:{target}"])
        return failure or text_of((path.read_bytes() for path in target.iterdir()))

    def podman(self, registry: Registry, tag: str) -> str:
        target = self.folder / "podman"
        remove_tree(target, ignore_errors=True)
        failure = self.run(["podman", "--root", target / "root", "--runroot", target / "run", "--storage-driver", "vfs", "pull", "-q", "--arch",
                            "amd64", *(["--creds", CREDENTIALS] if registry.private else []), f"{registry.name}/{IMAGE}:{tag}"],
                           CONTAINERS_REGISTRIES_CONF=str(self.registries_conf(registry)))
        return failure or next(target.glob("root/vfs/dir/*/hello")).read_text().strip()

    def containerd(self, registry: Registry, tag: str) -> str:
        target = self.folder / "containerd"
        if "containerd" in self.processes:  # as a new host has it
            self.processes["containerd"].kill()
            self.processes["containerd"].wait()
            remove_tree(target)
        log = self.stack.enter_context(open(self.folder / "containerd.log", "ab"))
        process = self.processes["containerd"] = subprocess.Popen(containerd.command(target), stdout=log, stderr=log)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        if not containerd.starts(target, START_TIMEOUT_S):
            sys.exit(f"containerd does not start: {(self.folder / 'containerd.log').read_text()[-800:]}")
        certs = target / "certs" / registry.name
        certs.mkdir(parents=True)
        (certs / "hosts.toml").write_text(f'[host."http://127.0.0.1:{self.mirror}"]\n  capabilities = ["pull", "resolve"]\n'
                                          f'[host."{registry.url}"]\n  capabilities = ["pull", "resolve"]\n  ca = "{self.certificate}"\n')
        failure = self.run(["ctr", "--address", target / "containerd.sock", "content", "fetch", "--platform", "linux/amd64", "--hosts-dir",
                            target / "certs", *(["--user", CREDENTIALS] if registry.private else []), f"{registry.name}/{IMAGE}:{tag}"])
        blobs = target / "root" / "io.containerd.content.v1.content" / "blobs" / "sha256"
        return failure or text_of(path.read_bytes() for path in blobs.iterdir())


def text_of(blobs: Iterator[bytes]) -> str:
    """What the layer among them holds."""
    for blob in blobs:
        if blob.startswith(b"\x1f\x8b"):
            with tarfile.open(fileobj=io.BytesIO(blob)) as archive:
                file = archive.extractfile("hello")
                assert file
                return file.read().decode().strip()
    return "failed: there is no layer"


def check(binary: str, folder: pathlib.Path, stack: contextlib.ExitStack) -> bool:
    lab = ClientsLab(folder, binary, stack)
    registries = [Registry(kind, free_port(), kind in ("password", "token"), kind == "TLS") for kind in ("open", "TLS", "password", "token")]
    for registry in registries:
        lab.start_registry(registry)
        lab.push(registry, "v1", "one")
    lab.start_agent(registries)
    clients: dict[str, Callable[[Registry, str], str]] = {"containerd": lab.containerd, "Podman": lab.podman, "Skopeo": lab.skopeo}
    all_right = True

    def row(what: str, expected: Callable[[Registry], str], chosen: list[Registry]) -> None:
        nonlocal all_right
        for name, client in clients.items():
            for registry in chosen:
                got = client(registry, "v1")
                wanted = expected(registry)
                right = got.startswith(wanted)
                all_right &= right
                print(f"{what:34}{name:12}{registry.kind:10}{'as expected' if right else 'WRONG'}: {got}", flush=True)

    row("first pull", lambda _: "one for amd64", registries)
    for registry in registries:
        lab.push(registry, "v1", "two")
    row("after the tag moved", lambda _: "two for amd64", registries)
    opened = registries[0]
    lab.delete(opened, lab.push(opened, "v1", "three"))
    row("after the image was deleted", lambda _: "failed", [opened])
    lab.push(opened, "v1", "two")
    row("and is there again", lambda _: "two for amd64", [opened])
    for registry in registries:
        lab.processes[f"registry-{registry.kind}"].kill()
        lab.processes[f"registry-{registry.kind}"].wait()
    row("with the registry switched off", lambda registry: "failed" if registry.private else "two for amd64", registries)
    return all_right


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", default="build/release/bin/p2p")
    options = parser.parse_args()
    if os.geteuid() != 0:
        print("image_clients: skipped: running containerd needs root", file=sys.stderr)
        return SKIPPED
    # Certificates are looked at by their paths, and sockets have short ones.
    all_right = False
    with contextlib.ExitStack() as stack:
        folder = tempfile.mkdtemp(prefix="p2p-clients-")
        stack.callback(remove_tree, folder, ignore_errors=True)
        all_right = check(str(pathlib.Path(options.binary).resolve()), pathlib.Path(folder), stack)
    return 0 if all_right else 1


if __name__ == "__main__":
    sys.exit(main())
