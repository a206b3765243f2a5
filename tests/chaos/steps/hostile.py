"""Bad input for the scenario's own daemons. The invariants then check that they run and have not grown."""

import contextlib
import socket

from tests.chaos.data import noise
from tests.chaos.host import HOSTS, SHORT_WAIT
from tests.chaos.origin import OCI, Resource, digest
from tests.chaos.plan import step
from tests.chaos.steps.outages import SERVICES
from tests.chaos.steps.web import mirror_get, model_path
from tests.chaos.verdict import BYTES, check, require

SIZES = {"2^62": 2 ** 62, "2^63": 2 ** 63, "2^64-1": 2 ** 64 - 1, "2^50": 2 ** 50, "2^42": 2 ** 42, "-1": -1, "0": 0, "short": 1000}
MANIFESTS = {"nested": b"[" * 200000, "types": b'{"schemaVersion": 2, "config": 1, "layers": [null, {"digest": 5, "size": "x"}], "manifests": {}}',
             "binary": noise("manifest", 3000), "empty": b""}
GARBAGE = {"random": noise("garbage", 1400), "handshake": b"p2p1" + noise("garbage", 1400), "ones": b"p2p1" + b"\xff" * 1400,
           "datagram": b"\x01" + noise("garbage", 200), "header": b"GET / HTTP/1.1\r\nHost: " + b"x" * 30000,
           "body": b"GET /v2/ HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4611686018427387904\r\n\r\n"}


@step(1.5, host=HOSTS, of=("layer", "model", "url"), size=tuple(SIZES))
def claim_size(world, host, of, size):
    require(host.agent.up and world.origin.healthy)
    origin, name = world.origin, world.new_path(host.folder).name
    data = noise(name, 5000)
    if of == "url":
        origin.resources[f"/files/{name}"] = Resource(data, {"Content-Length": SIZES[size], "ETag": f'"{name}"'})
        host.run("fetch", f"{origin.url}/files/{name}", "--store-only", seconds=SHORT_WAIT)
        return
    if of == "layer":
        origin.put_image(name, data, SIZES[size])
        mirror_get(host, f"/v2/r.test/{name}/manifests/latest")
        body = mirror_get(host, f"/v2/r.test/{name}/blobs/{digest(data)}")
    else:
        origin.put_model(name, data, SIZES[size])
        body = mirror_get(host, model_path(name))
    check(body in (None, data), BYTES, "a mirror completes a response of a wrong length", f"{len(body or '')} of {len(data)} bytes")


@step(0.5, host=HOSTS, shape=tuple(MANIFESTS))
def malformed_manifest(world, host, shape):
    require(host.agent.up and world.origin.healthy)
    headers = {"Content-Type": OCI + "manifest.v1+json", "Docker-Content-Digest": digest(MANIFESTS[shape])}
    world.origin.resources[f"/v2/malformed/manifests/{shape}"] = Resource(MANIFESTS[shape], headers)
    mirror_get(host, f"/v2/r.test/malformed/manifests/{shape}")


@step(2, service=SERVICES, port=("listen", "gossip", "http", "mirror"), shape=tuple(GARBAGE))
def send_garbage(world, service, port, shape):
    require(service in world.services and world.services[service].up)
    daemon = world.services[service]
    address = getattr(daemon.host, port)
    require(any(word.endswith(address) for word in daemon.process.command))  # the daemon listens there
    with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM if port == "gossip" else socket.SOCK_STREAM) as connection:
        connection.settimeout(0.05)
        connection.connect(("127.0.0.1", int(address.partition(":")[2])))
        connection.sendall(GARBAGE[shape])
        connection.recv(1)
