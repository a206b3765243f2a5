"""Makes archives in the formats of `docker save` and of OCI image layouts."""

import gzip
import io
import json
import os
import tarfile

from tests.kit.upstream import MANIFEST, sha256

INDEX = "application/vnd.oci.image.index.v1+json"
OWN = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]


def digest(data):
    return "sha256:" + sha256(data)


def tar(files):
    """A value that is a str is the target of a symlink."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            if isinstance(data, str):
                entry.type, entry.linkname, data = tarfile.SYMTYPE, data, b""
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return out.getvalue()


def layer(size=50_000):
    return tar({os.urandom(4).hex(): os.urandom(size)})


def config_of(layers, architecture=OWN):
    return json.dumps({"os": "linux", "architecture": architecture, "config": {"Healthcheck": {"Test": ["CMD", "probe"]}},
                       "rootfs": {"type": "layers", "diff_ids": list(map(digest, layers))}}).encode()


def docker_files(layers, compress=bytes):
    """The format before Docker 25, in which a repeated layer is a symlink."""
    files = {f"{i}/layer.tar": compress(data) if layers.index(data) == i else f"../{layers.index(data)}/layer.tar" for i, data in enumerate(layers)}
    config = config_of(layers)
    entry = {"Config": f"{sha256(config)}.json", "RepoTags": ["app:1"], "Layers": list(files)}
    return {**files, entry["Config"]: config, "manifest.json": json.dumps([entry]).encode()}


class Layout:
    """Its methods return descriptors. The JSON is indented, so that any rewrite would change a digest."""

    def __init__(self):
        self.blobs = {}

    def add(self, data, media_type):
        self.blobs[digest(data)] = data
        return {"mediaType": media_type, "digest": digest(data), "size": len(data)}

    def document(self, media_type, **keys):
        return self.add(json.dumps({"schemaVersion": 2, "mediaType": media_type, **keys}, indent=3).encode(), media_type)

    def image(self, layers, architecture=OWN, config=None):
        made = self.document(MANIFEST, config=self.add(config or config_of(layers, architecture), "application/vnd.oci.image.config.v1+json"),
                             layers=[self.add(gzip.compress(data, mtime=0), "application/vnd.oci.image.layer.v1.tar+gzip") for data in layers])
        return {**made, "platform": {"os": "linux", "architecture": architecture}}

    def index(self, *entries):
        return self.document(INDEX, manifests=entries)

    def parts(self, image):
        manifest = json.loads(self.blobs[image["digest"]])
        return [manifest["config"], *manifest["layers"]]

    def files(self, *entries, without=()):
        absent = {each["digest"] for each in without}
        return {**{"blobs/" + name.replace(":", "/"): data for name, data in self.blobs.items() if name not in absent},
                "index.json": json.dumps({"schemaVersion": 2, "manifests": entries}).encode(), "oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}
