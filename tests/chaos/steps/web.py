"""URLs, images and models, and the faults of their origin."""

from tests.chaos.data import CHUNK, remove, sha256
from tests.chaos.host import HOSTS, SHORT_WAIT, Host
from tests.chaos.origin import AUTHORIZED, BLOBS, CONFIG, FAULTS, IMAGES, LOGIN, MODELS, TREES, URLS, Origin, corrupt, digest, is_private
from tests.chaos.plan import RARELY, YES_NO, step
from tests.chaos.steps.fetch import VIA, check_target
from tests.chaos.verdict import BYTES, check, require
from tests.kit.harness import OK


def mirror_get(host, path, timeout=SHORT_WAIT, headers=None):
    """The body of a complete, successful response, else None."""
    status, body = host.get(host.mirror, path, timeout, headers)
    return body if status in (200, 206) else None


def credentials(item):
    return AUTHORIZED if is_private(item) else {}


def model_path(item):
    return f"/hf/org/{item}/resolve/main/weights"


def may_be_remembered(world, item):
    return world.origin.fault in ("down", "busy") and not is_private(item)


@step(9, host=HOSTS, item=URLS, via=VIA, checksum=YES_NO)
def download(world, host, item, via, checksum):
    require((via == "alone" or host.agent.up))
    origin, target = world.origin, host.disk / "download"
    data, url = origin.current(item), f"{origin.url}/files/{item}"
    arguments = ["fetch", url.replace("//", f"//{LOGIN}@") if is_private(item) else url, "-o", target, *host.via(via)]
    if via == "alone":
        arguments += ["--linger", "0", *world.discovery_flags]
    if checksum == "yes":
        arguments += ["--sha256", sha256(data)]
    remove(target)
    must = world.model.must_download(host, via)
    # If the stored copy came wrong from the origin, its repair brings other bytes. That fails the command once.
    process = host.transfer(*arguments, must=must and not (checksum == "no" and data in origin.corrupted))
    if must and process.code != OK:
        remove(target)
        process = host.transfer(*arguments, must=True)
    undetectable = [{"": corrupt(data)}] if checksum == "no" and data in origin.corrupted else []
    check_target(host, process, target, [*undetectable, {"": data}], f"a URL ({item})")


@step(7, host=HOSTS, item=IMAGES)
def pull(world, host, item):
    """A mirror may answer with an earlier image of a tag only while the registry is down."""
    require(host.agent.up)

    def attempt(timeout):
        manifest = mirror_get(host, f"/v2/r.test/{item}/manifests/latest", timeout, credentials(item))
        layer = world.origin.manifests[item].get(manifest)
        check(manifest is None or layer, BYTES, "a tag gives a manifest that the registry never had", manifest)
        check(layer in (None, world.origin.current(item)) or may_be_remembered(world, item), BYTES,
              "a tag gives an earlier image although the registry is up", item)
        for blob in (CONFIG, layer) if layer else ():
            body = mirror_get(host, f"/v2/r.test/{item}/blobs/{digest(blob)}", timeout, credentials(item))
            if body is None:
                return False
            check(body == blob, BYTES, "the registry mirror completes a response with wrong bytes", digest(blob))
        return layer == world.origin.current(item)

    host.retry(attempt, world.model.must_download(host), "an image cannot be pulled although its registry is up")


@step(1, host=HOSTS)
def prefetch_image(world, host):
    require(host.agent.up)
    host.retry(lambda timeout: host.run("images", "fetch", "r.test/image:latest", seconds=timeout).code == OK,
               world.model.must_download(host), "images fetch fails although the registry is up")


@step(5, host=HOSTS, item=MODELS, ranged=RARELY)
def get_model(world, host, item, ranged):
    """A SHA-256 cannot vouch for a range, so a range may have the wrong byte that the origin sent. While the hub is down, a branch
    may stand for an earlier commit."""
    require(host.agent.up)
    origin, data = world.origin, world.origin.current(item)
    part, headers = (slice(10, CHUNK + 10), {"Range": f"bytes=10-{CHUNK + 9}"}) if ranged == "yes" else (slice(None), {})

    def attempt(timeout):
        body = mirror_get(host, model_path(item), timeout, {**headers, **credentials(item)})
        versions = origin.versions[item] if may_be_remembered(world, item) else [data]
        excused = [corrupt(each) for each in versions if ranged == "yes" and each in origin.corrupted]
        check(body in (None, *(each[part] for each in versions + excused)), BYTES, "the hub mirror completes a response with wrong bytes", item)
        return body == data[part]

    host.retry(attempt, world.model.must_download(host), "a model cannot be read although its hub is up")


@step(6, item=BLOBS + TREES)
def replace_at_origin(world, item):
    world.origin.replace(item)


@step(2, fault=FAULTS)
def break_origin(world, fault):
    world.origin.fault = fault


@step(8)
def repair_origin(world):
    require(world.origin.fault)
    world.origin.fault = None


@step(2, item=("etag", "image"))
def lie(world, item):
    """An agent that reads from a forged origin joins a cluster that trusts no peer, and offers what it has read."""
    require(world.setup["trust"] == "none" and not world.key_flags)
    if not world.liar:
        world.liar = Host(world, "liar")
        world.liar.origin = Origin(forged=True)
        world.liar.env["http_proxy"] = world.liar.origin.url
        world.liar.agent_options["--trust-peers"] = "true"
        world.liar.agent.start()
    liar = world.liar
    while len(liar.origin.versions[item]) < len(world.origin.versions[item]):
        liar.origin.replace(item)
    if item in URLS:
        liar.run("fetch", f"{world.origin.url}/files/{item}", "--store-only", seconds=SHORT_WAIT)
    else:
        for path in ("manifests/latest", f"blobs/{digest(CONFIG)}", f"blobs/{digest(liar.origin.current(item))}"):
            mirror_get(liar, f"/v2/r.test/{item}/{path}")
