"""What a registry holds: an image, a Helm chart or plain files."""

import gzip
import hashlib
import io
import json
import tarfile

from tests.differential.upstream import main_file

OCI = {"index": "application/vnd.oci.image.index.v1+json", "manifest": "application/vnd.oci.image.manifest.v1+json",
       "config": "application/vnd.oci.image.config.v1+json", "layer": "application/vnd.oci.image.layer.v1.tar+gzip"}
DOCKER = {"index": "application/vnd.docker.distribution.manifest.list.v2+json", "manifest": "application/vnd.docker.distribution.manifest.v2+json",
          "config": "application/vnd.docker.container.image.v1+json", "layer": "application/vnd.docker.image.rootfs.diff.tar.gzip"}


def digest(data, algorithm="sha256"):
    return f"{algorithm}:{hashlib.new(algorithm, data).hexdigest()}"


def tar(files):
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return stream.getvalue()


def pack(data):
    return gzip.compress(data, 0, mtime=0)


class Artifacts:
    """Blobs and manifests by their digests. The methods that add something return its descriptor."""

    def __init__(self, plan):
        self.plan, self.blobs, self.manifests = plan, {}, {}
        self.types = DOCKER if plan["format"] == "docker" else OCI

    def blob(self, media_type, data, algorithm="sha256", **more):
        self.blobs[digest(data, algorithm)] = data
        return {"mediaType": media_type, "digest": digest(data, algorithm), "size": len(data), **more}

    def manifest(self, kind, **fields):
        typed = {} if self.plan["format"] == "untyped" else {"mediaType": self.types[kind]}
        data = json.dumps({"schemaVersion": 2, **typed, **fields}, indent=3).encode()
        self.manifests[digest(data)] = self.types[kind], data
        return {"mediaType": self.types[kind], "digest": digest(data), "size": len(data)}

    def files(self, version):
        files = {"data.bin": main_file(self.plan, version), "empty": b""}
        layers = [self.blob("application/octet-stream", data, annotations={"org.opencontainers.image.title": name}) for name, data in files.items()]
        return self.manifest("manifest", artifactType="application/x.files", config=self.blob("application/vnd.oci.empty.v1+json", b"{}"),
                             layers=layers)

    def chart(self, version):
        about = json.dumps({"apiVersion": "v2", "name": "app", "version": "1.0.0"}).encode()
        chart = pack(tar({"app/Chart.yaml": about, "app/data": main_file(self.plan, version)}))
        return self.manifest("manifest", config=self.blob("application/vnd.cncf.helm.config.v1+json", about),
                             layers=[self.blob("application/vnd.cncf.helm.chart.content.v1.tar+gzip", chart)])

    def image(self, version):
        image = self._platform("amd64", main_file(self.plan, version))
        if not self.plan["index"]:
            return image
        entries = {"arm64": self._platform("arm64", b"other"), "amd64": image}
        if self.plan["index"] == "attested":
            entries["unknown"] = self.manifest("manifest", config=self.blob(self.types["config"], b"{}"),
                                               layers=[self.blob("application/vnd.in-toto+json", b"[]")])
        return self.manifest("index", manifests=[{**entry, "platform": {"architecture": name, "os": "unknown" if name == "unknown" else "linux"}}
                                                 for name, entry in entries.items()])

    def _platform(self, architecture, data):
        kind, base = self.plan["layers"], tar({"base": b"shared by all versions"})
        more = {"repeated": [base], "many": [tar({f"file{number}": b"x"}) for number in range(30)]}.get(kind, [])
        archives = [base, tar({"data": data}), *more]
        layers = [self.blob(self.types["layer"], pack(archive), "sha512" if kind == "sha512" else "sha256") for archive in archives]
        if kind == "uncompressed":
            layers[1] = self.blob(self.types["layer"][:-len("+gzip")], archives[1])
        if kind == "foreign":
            layers[0]["urls"] = [f"https://other.test/foreign/{layers[0]['digest']}"]
        config = {"architecture": architecture, "os": "linux", "config": {}, "rootfs": {"type": "layers", "diff_ids": list(map(digest, archives))}}
        padding = {"annotations": {"sbom": "x" * 3_500_000}} if self.plan["large-manifest"] else {}
        return self.manifest("manifest", config=self.blob(self.types["config"], json.dumps(config).encode()), layers=layers, **padding)
