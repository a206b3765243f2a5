"""The real clients. Each function makes one pull into an empty folder: through `pull.host`, or directly if that is None."""

import dataclasses
import json
import os
import pathlib
import re
import shutil
import subprocess
import urllib.parse

from tests.differential.hub import Hub
from tests.differential.processes import DEADLINE, Outcome, files_in, run, sha256
from tests.differential.registry import ChartRegistry, FileRegistry, Registry
from tests.differential.upstream import PASSWORD, USER, basic
from tests.differential.web import Web
from tools.lab.cluster import containerd

HERE = pathlib.Path(__file__).resolve().parent


class Pull:
    def __init__(self, upstream, host, folder, stranger):
        self.upstream, self.plan, self.host, self.folder, self.out = upstream, upstream.plan, host, folder, folder / "out"
        self.out.mkdir(parents=True)
        self.password = None
        if (self.plan["private"] or self.plan["login"]) and not stranger:
            self.password = "hf_wrong" if self.plan["wrong-password"] else PASSWORD
        self.env = {"HOME": str(folder)}

    def run(self, *command, result=None, stdin=b""):
        return run(command, result or (lambda _: files_in(self.out)), self.env, stdin)

    def _log_in(self, registry):
        logins = {registry: {"auth": basic(self.password).split()[1]}} if self.password else {}
        path = self.folder / "config.json"
        path.write_text(json.dumps({"auths": logins}))
        self.env.update(DOCKER_CONFIG=str(self.folder), REGISTRY_AUTH_FILE=str(path), HELM_REGISTRY_CONFIG=str(path))

    def configured(self):
        """The image's own name, for a runtime that is configured to try the mirror first."""
        settings = self.folder / "etc/containers/registries.conf.d/001-p2p.conf"
        if self.host:
            self.host.runtime_settings(self.upstream.host, self.folder)
        self.env["CONTAINERS_REGISTRIES_CONF"] = str(settings) if self.host else os.devnull
        self._log_in(self.upstream.host)
        return f"{self.upstream.host}/{self.upstream.repository}{self.upstream.reference}"

    def addressed(self):
        """The repository's name below the mirror, for a client that knows no mirrors, and so cannot fall back."""
        self._log_in(self.host.mirror if self.host else self.upstream.host)
        registry = f"{self.host.mirror}/{self.upstream.host.replace(':', '__')}" if self.host else self.upstream.host
        return f"{registry}/{self.upstream.repository}"

    def if_mirrored(self, flag):
        return [flag] if self.host else []

    def hub_endpoint(self):
        return f"http://{self.host.mirror}/hf" if self.host else f"{self.upstream.scheme}://hub.test{self.upstream.plan.hub_path}"


def ctr(pull):
    image, home = pull.configured(), pull.folder / "containerd"
    daemon = subprocess.Popen(containerd.command(home), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        if not containerd.starts(home, DEADLINE):
            raise RuntimeError("containerd does not start")
        return pull.run("ctr", "--address", home / "containerd.sock", "content", "fetch", "--platform", "linux/amd64", "--hosts-dir",
                        pull.folder / "etc/containerd/certs.d", *(["--user", f"{USER}:{pull.password}"] if pull.password else []), image,
                        result=lambda _: sorted(files_in(home / "root/io.containerd.content.v1.content/blobs").values()))
    finally:
        daemon.kill()
        daemon.wait()


def podman(pull):
    return pull.run("podman", "--root", pull.out, "--runroot", pull.folder / "run", "--tmpdir", pull.folder / "tmp", "--storage-driver", "vfs",
                    "--events-backend", "none", "pull", "-q", "--arch", "amd64", pull.configured(),
                    result=lambda image_id: (image_id.decode()[:12], sorted(set(files_in(pull.out / "vfs/dir").values()))))


def skopeo(pull):
    image = pull.configured()
    return pull.run("skopeo", "--registries-conf", pull.env["CONTAINERS_REGISTRIES_CONF"], "--insecure-policy", "copy", "--all",
                    f"docker://{image}", f"dir:{pull.out}")


def skopeo_tags(pull):
    pull.password = None  # Skopeo logs in only if /v2/ challenges it. That path names no registry, so the mirror has no challenge to pass on.
    return pull.run("skopeo", "list-tags", *pull.if_mirrored("--tls-verify=false"), f"docker://{pull.addressed()}",
                    result=lambda text: json.loads(text)["Tags"])


def crane_pull(pull):
    return pull.run("crane", "pull", "--format", "oci", pull.addressed() + pull.upstream.reference, pull.out,
                    result=lambda _: sorted(files_in(pull.out / "blobs").values()))


def crane_ls(pull):
    return pull.run("crane", "ls", pull.addressed(), result=bytes.split)


def oras_pull(pull):
    return pull.run("oras", "pull", *pull.if_mirrored("--plain-http"), "-o", pull.out, pull.addressed() + pull.upstream.reference)


def oras_discover(pull):
    return pull.run("oras", "discover", *pull.if_mirrored("--plain-http"), "--format", "json", pull.addressed() + pull.upstream.reference,
                    result=lambda text: sorted(set(re.findall(rb"sha256:(\w{12})", text))))


def helm(pull):
    return pull.run("helm", "pull", *pull.if_mirrored("--plain-http"), "-d", pull.out, f"oci://{pull.addressed()}")


def huggingface(action):
    def client(pull):
        hub = pull.upstream
        pull.env.update(HF_ENDPOINT=pull.hub_endpoint(), HF_TOKEN=pull.password or "", HF_HUB_DISABLE_XET="1", HF_HUB_DISABLE_PROGRESS_BARS="1",
                        HF_HUB_DISABLE_TELEMETRY="1")
        python = pathlib.Path(shutil.which("hf")).with_name("python3")
        outcome = pull.run(python, HERE / "hub_client.py", action, hub.repository, hub.revision, hub.file_name, result=bytes.decode)
        if kind := re.search(r" kind=(\w+) \(exit", outcome.message):
            outcome.data = kind[1]
        return outcome
    return client


def curl(pull, *arguments):
    """As persistent as curl gets. Permanent errors are retried only in a plan with faults, to save time."""
    faults = pull.plan["fault"] or pull.plan["first-request"]
    retries = [] if pull.upstream.down else ["--retry", "2", "--retry-delay", "1", *(["--retry-all-errors"] if faults else [])]
    return pull.run("curl", "-fsSLg", "--netrc-optional", *retries, "-o", pull.out / "file", *arguments,
                    result=lambda _: sha256((pull.out / "file").read_bytes()))


def hub_curl(pull):
    hub = pull.upstream
    url = f"{pull.hub_endpoint()}/{hub.repository}/resolve/{urllib.parse.quote(hub.revision, safe='')}/{urllib.parse.quote(hub.file_name)}"
    return curl(pull, url, *(["-H", f"Authorization: Bearer {pull.password}"] if pull.password else []),
                *(["--range", pull.plan["range"]] if pull.plan["range"] else []))


def web_request(pull):
    """The URL, and the flags that curl and `p2p fetch` have in common."""
    plan, login = pull.plan, pull.password and pull.plan["private"]
    host = plan["host"] or "web.test"
    user = f"{USER}:{pull.password}@" if login == "userinfo" else ""
    url = urllib.parse.urlsplit(f"{'https' if ':5000' in host else pull.upstream.scheme}://{user}{host}/files/{pull.upstream.ending}")
    if login == "query":
        url = url._replace(query=f"{url.query}&token={pull.password}".lstrip("&"))
    if login == "netrc":
        (pull.folder / ".netrc").write_text(f"machine {url.hostname}\n  login {USER}\n  password {pull.password}\n")
    bearer = f"Authorization: Bearer {pull.password}"
    (pull.folder / "headers").write_text(f"Accept: application/octet-stream\n{bearer}\n")
    header = {"header": bearer, "header-file": f"@{pull.folder / 'headers'}", "api-key": f"X-Api-Key: {pull.password}",
              "cookie": f"Cookie: session={pull.password}"}.get(login)
    return url.geturl(), ["--header", header] if header else []


def fetch(pull):
    plan, (url, flags) = pull.plan, web_request(pull)
    expected = {"right": sha256(pull.upstream.data), "wrong": "0" * 64}.get(plan["sha256"])
    if plan["untrusted"]:
        pull.env["SSL_CERT_FILE"] = "/etc/ssl/certs/ca-certificates.crt"
    if not pull.host:
        outcome = curl(pull, url, *flags)
        return Outcome("failed", None, "wrong SHA-256") if expected and outcome.data not in (None, expected) else outcome
    pull.env["XDG_STATE_HOME"] = str(pull.host.folder / "state")
    if not plan["no-agent"]:
        pull.env["P2P_AGENT"] = str(pull.host.folder / "socket")  # the flag would forbid the command to do without the agent
    flags += ["--stall-timeout", "3"] if pull.upstream.down else []  # by default it retries for 30 s
    outcome = pull.run(pull.host.binary, "fetch", "-" if plan["url-on-stdin"] else url, "-o", "-" if plan["stdout"] else pull.out / "file", *flags,
                       *pull.host.fetch_flags, *(["--sha256", expected] if expected else []), stdin=f"{url}\n".encode(),
                       result=lambda output: sha256(output if plan["stdout"] else (pull.out / "file").read_bytes()))
    if PASSWORD in outcome.message:
        pull.upstream.leaks.append(f"fetch printed the caller's credentials: {outcome.message}")
    return outcome


@dataclasses.dataclass(frozen=True)
class Client:
    name: str
    pull: object
    upstream: type
    programs: str
    tags: str  # choose its quirks
    weight: int

    def has(self, tags):
        return bool({"all", self.name, *self.tags.split()} & set(tags.split()))

    def absent(self):
        return [program for program in self.programs.split() if not shutil.which(program)]


CLIENTS = {client.name: client for client in [
    Client("ctr", ctr, Registry, "ctr containerd", "registry image fallback", 5),
    Client("podman", podman, Registry, "podman", "registry image fallback", 2),
    Client("skopeo", skopeo, Registry, "skopeo", "registry image fallback", 3),
    Client("skopeo-tags", skopeo_tags, Registry, "skopeo", "registry listing", 1),
    Client("crane-pull", crane_pull, Registry, "crane", "registry image", 3),
    Client("crane-ls", crane_ls, Registry, "crane", "registry listing", 1),
    Client("oras-pull", oras_pull, FileRegistry, "oras", "registry", 2),
    Client("oras-discover", oras_discover, FileRegistry, "oras", "registry listing", 1),
    Client("helm", helm, ChartRegistry, "helm", "registry listing", 1),
    Client("hf-snapshot", huggingface("snapshot"), Hub, "hf", "hub", 3),
    Client("hf-file", huggingface("file"), Hub, "hf", "hub", 2),
    Client("hf-ranges", huggingface("ranges"), Hub, "hf", "hub", 2),
    Client("hf-paths", huggingface("paths"), Hub, "hf", "hub listing", 1),
    Client("hub-curl", hub_curl, Hub, "curl", "hub", 2),
    Client("fetch", fetch, Web, "curl", "web", 12),
]}
