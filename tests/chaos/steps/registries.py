"""Private and attested images while their registry is down, and layers that an HTTPS registry redirects to plain HTTP."""

import contextlib
import json
import socket
import unittest.mock

from tests.chaos.data import noise
from tests.chaos.host import HOSTS
from tests.chaos.origin import AUTHORIZED, digest
from tests.chaos.plan import step
from tests.chaos.steps.outages import restart
from tests.chaos.steps.web import mirror_get
from tests.chaos.verdict import ACCESS, BYTES, DEADLINE, KEPT, check, require
from tests.kit.harness import OK, make_certificate
from tests.kit.upstream import Upstream


@contextlib.contextmanager
def configured(world, hosts, options, env=()):
    """Restarts the agents with these settings, and afterwards without them."""
    with contextlib.ExitStack() as stack:
        for host in dict.fromkeys(hosts):
            stack.callback(restart, world, host.name, "SIGKILL")
            stack.enter_context(unittest.mock.patch.dict(host.agent_options, options))
            stack.enter_context(unittest.mock.patch.dict(host.env, env))
            restart(world, host.name, "SIGKILL")
        yield


def read(host, path, data, must, rule, headers=None):
    def attempt(timeout):
        body = mirror_get(host, f"/v2/{path}?ns=r.test", timeout, headers)
        check(body in (None, data), BYTES, "the registry mirror completes a response with wrong bytes", path)
        return body == data

    host.retry(attempt, must, rule)


def check_refused(host, path, why):
    check(mirror_get(host, f"/v2/r.test/{path}", 2) is None, ACCESS, f"a private layer is served {why}", f"host {host.name}")


@step(0.5, host=HOSTS, reader=HOSTS, outage=("down", "busy"), event=("none", "restart", "delete"))
def serve_private(world, host, reader, outage, event):
    model, origin, reader = world.model, world.origin, world.hosts[reader]
    require(model.is_calm() and all(model.must_download(each) and model.has_room(each) for each in (host, reader)))
    image = f"private-{world.new_path(world.folder).name}"
    origin.put_image(image, layer := noise(image))
    path = f"{image}/blobs/{digest(layer)}"
    files = {f"{image}/manifests/latest": next(iter(origin.manifests[image])), path: layer}
    with unittest.mock.patch.object(origin, "fault", None):
        with configured(world, (host, reader), {"--serve-private": "r.test"}):
            for name, data in files.items():
                read(host, name, data, True, "an image cannot be pulled although its registry is up", AUTHORIZED)
            check_refused(reader, path, "although its registry refuses")
            # A forwarded file may be missing from the store.
            is_stored = sum(image in line and '"complete"' in line for line in host.succeed("list", "--json").out.decode().splitlines()) == 2
            if event == "delete":
                del origin.resources[f"/v2/{path}"], files[path]
                mirror_get(reader, f"/v2/r.test/{path}", DEADLINE, AUTHORIZED)
            origin.fault = outage
            if event == "restart":
                restart(world, host.name, "SIGTERM")
            for name, data in files.items():
                read(reader, name, data, is_stored, "--serve-private does not serve a recorded image")
            if event == "delete":
                check_refused(reader, path, "after it was found deleted")
            check_refused(reader, f"image/blobs/{digest(layer)}", "from another repository")
        check_refused(host, path, "without --serve-private")


@step(0.5, host=HOSTS)
def pull_from_plain_storage(world, host):
    """The origin is the storage, with whatever fault it has. It would accept the login, which must not reach it."""
    require(host.agent.up and not host.full)
    origin, tls = world.origin, [world.new_path(world.folder) for _ in range(2)]
    make_certificate(*tls)
    with contextlib.closing(Upstream(tls)) as registry:
        registry.quirk = lambda handler: handler.respond(307, {"Location": f"{origin.url}{handler.path}?signature=1"})
        with configured(world, [host], {"--registry": f"r.test={registry.url}"}, {"SSL_CERT_FILE": str(tls[0])}):
            layer = origin.current("image")
            read(host, f"image/blobs/{digest(layer)}", layer, world.model.must_download(host), "a layer on plain HTTP cannot be pulled")
            secret = mirror_get(host, f"/v2/r.test/private-image/blobs/{digest(origin.current('private-image'))}", headers=AUTHORIZED)
            check(secret is None, ACCESS, "a login follows a redirect to plain HTTP", f"host {host.name}")


@step(0.5, host=HOSTS, command=("rm", "unpin"), event=("none", "restart"))
def pin_image(world, host, command, event):
    """Two images have the same config, which is named after the second."""
    require(world.model.is_calm() and world.model.must_download(host) and world.model.has_room(host))
    first, second = (f"pinned-{world.new_path(world.folder).name}" for _ in range(2))
    with unittest.mock.patch.object(world.origin, "fault", None):
        for image in (first, second):
            world.origin.put_image(image, noise(image))
            host.succeed("images", "fetch", f"r.test/{image}")
            host.succeed("pin", f"r.test/{image}")
    if event == "restart":
        restart(world, host.name, "SIGKILL")
    host.succeed(command, f"r.test/{second}")
    rows = [json.loads(line) for line in host.succeed("list", "--json").out.splitlines()]
    kept = [row for row in rows if row["state"] == "complete" and f"r.test/{first}:" in str(row["owners"])]
    # The config has a second entry if a private image has brought it too. The three blobs differ in size.
    check(len({row["bytes"] for row in kept}) == 3, KEPT, "a pinned image loses a blob with another image", kept)
    host.succeed("unpin", f"r.test/{first}")


def report_running(host, images):
    """As the pod beside the agent does on a Kubernetes node."""
    with socket.socket(socket.AF_UNIX) as agent, agent.makefile("rb") as responses:
        agent.settimeout(DEADLINE)
        agent.connect(str(host.socket))
        agent.sendall(json.dumps({"op": "images_running", "images": images, "disk_pressure": False}).encode() + b"\n")
        response = json.loads(responses.readline())
    check(response["event"] == "done", KEPT, "the agent refuses the list of running images", response)


@step(0.5, host=HOSTS, reader=HOSTS, outage=("down", "busy"), event=("none", "restart"))
def run_image(world, host, reader, outage, event):
    model, origin, reader = world.model, world.origin, world.hosts[reader]
    require(model.is_calm() and all(model.must_download(each) and model.has_room(each) for each in (host, reader)))
    image = f"running-{world.new_path(world.folder).name}"
    origin.put_image(image, layer := noise(image))
    manifest = next(iter(origin.manifests[image]))
    with unittest.mock.patch.object(origin, "fault", None):
        host.succeed("images", "fetch", f"r.test/{image}")
        report_running(host, [{"name": f"r.test/{image}", "digest": digest(manifest)}])
        origin.fault = outage
        if event == "restart":
            restart(world, host.name, "SIGTERM")
        host.succeed("gc")
        for path, data in {f"{image}/manifests/latest": manifest, f"{image}/blobs/{digest(layer)}": layer}.items():
            read(reader, path, data, True, "a running image is missing in an outage")

    report_running(host, [])


@step(0.5, host=HOSTS, outage=("down", "busy"), event=("none", "SIGTERM", "SIGKILL"))
def pull_attested_image(world, host, outage, event):
    """Sends the requests that Docker 29.1 and later add to a pull."""
    require(world.model.is_calm() and world.model.must_download(host) and world.model.has_room(host))
    origin, image = world.origin, f"attested-{world.new_path(world.folder).name}"
    own, attestation = origin.put_attested_image(image, noise(image), statement := noise(f"{image} statement"))
    with unittest.mock.patch.object(origin, "fault", None):
        host.succeed("images", "fetch", f"r.test/{image}")
        host.succeed("pin", f"r.test/{image}")
        origin.fault = outage
        if event != "none":
            restart(world, host.name, event)

        prefetch = host.run("images", "fetch", f"r.test/{image}")
        check(prefetch.code != OK, BYTES, "images fetch takes a remembered tag", prefetch)
        for path in (f"{image}/manifests/latest", f"{image}/manifests/{attestation}", f"{image}/blobs/{digest(statement)}"):
            read(host, path, origin.resources[f"/v2/{path}"].body, True, "a pinned image or its attestation is missing in an outage")

        def referrers(subject, client, timeout):
            return mirror_get(host, f"/v2/{image}/referrers/{subject}?ns=r.test", timeout, {"User-Agent": client})

        host.retry(lambda timeout: referrers(attestation, "docker/29.1.0", timeout) is not None, True,
                   "Docker gets no referrers of an attestation in an outage")
        for subject, client in ((own, "docker/29.1.0"), (attestation, "cosign/v3")):
            check(referrers(subject, client, 2) is None, BYTES, "an outage makes a signature look absent", client)
    host.succeed("unpin", f"r.test/{image}")
