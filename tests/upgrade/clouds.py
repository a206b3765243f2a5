"""A bucket in each of the three clouds, and the steps that change them.

The first folder of a key is the object's kind. Only `plain` objects have an MD5. In S3 the others are `encrypted` by KMS or `multipart`,
at Google `composite`, and in Azure `unhashed`.
"""

import hashlib
import json
import os
import time

from tests.kit.cloud_stores import Azure, Google
from tests.kit.object_stores import S3, Handler
from tests.upgrade.sources import bytes_at, bytes_of, time_at

CLONED_BYTES = 4096
BEFORE_ALL_OBJECTS = 10 ** 9


class AmazonHandler(Handler):
    def begin(self, status, length, headers):
        super().begin(status, length, headers | {"Server": "AmazonS3"})  # only a known server's ETag proves that a file differs


class S3Bucket(S3):
    def __init__(self):
        super().__init__({}, handler=AmazonHandler)
        self.stated = {}
        self.headers_of = self.stated.get
        self.env = {"AWS_ENDPOINT_URL": self.url, "AWS_REGION": self.REGION, "AWS_ACCESS_KEY_ID": "ann",
                    "AWS_SECRET_ACCESS_KEY": self.secret_of("ann"), "AWS_SESSION_TOKEN": self.token_of("ann"), "AWS_EC2_METADATA_DISABLED": "true"}

    def put(self, key, data, now):
        self.files[key], self.times[key] = data, now
        self.stated[key] = {"x-amz-server-side-encryption": "AES256"}
        if key.startswith("encrypted/"):
            self.stated[key] = {"x-amz-server-side-encryption": "aws:kms", "ETag": '"%s"' % hashlib.md5(b"%d" % now + data).hexdigest()}
        elif key.startswith("multipart/") and data:
            parts = data[:len(data) * 2 // 3], data[len(data) * 2 // 3:]
            self.part_sizes[key] = list(map(len, parts))
            self.stated[key]["ETag"] = '"%s-2"' % hashlib.md5(b"".join(hashlib.md5(part).digest() for part in parts)).hexdigest()

    def version(self, key):
        return self.times[key]


class GoogleBucket(Google):
    def __init__(self, folder):
        super().__init__({}, folder)
        self.times = {}
        self.env["GOOGLE_APPLICATION_CREDENTIALS"] = str(folder / "google.json")
        self.log_in()

    def log_in(self, **settings):
        (self.folder / "google.json").write_text(json.dumps(self.user() | settings))

    def put(self, key, data, now):
        self.files[key], self.times[key] = data, now

    def version(self, key):
        return self.times[key]

    def resource(self, key):
        date = time.strftime("%FT%T.000Z", time.gmtime(self.times[key]))
        return super().resource(key) | {"generation": str(self.times[key] * 10 ** 6), "timeCreated": date, "updated": date}

    def checksums(self, key):
        return {name: value for name, value in super().checksums(key).items() if name == "crc32c" or key.startswith("plain/")}

    def respond(self, request):
        if request.headers["x-goog-user-project"] == "refused":
            return request.reply(403, '{"error": {"code": 403, "message": "ann does not have serviceusage.services.use access to the project"}}')
        return super().respond(request)


class AzureBucket(Azure):
    def __init__(self):
        super().__init__({})
        self.env["AZURE_STORAGE_KEY"] = self.KEY

    def put(self, key, data, _):
        self.files[key] = data
        if key.startswith("unhashed/"):
            self.md5s[key] = ""

    def version(self, key):
        return hashlib.md5(self.files[key]).hexdigest()


class Clouds:
    def __init__(self, home, work):
        self.work, self.step = work, 0
        self.buckets = {"s3": S3Bucket(), "gs": GoogleBucket(home), "az": AzureBucket()}
        self.env = {name: value for bucket in self.buckets.values() for name, value in bucket.env.items()}

    def close(self):
        for bucket in self.buckets.values():
            bucket.close()

    def begin(self, step):
        self.step = step
        for bucket in self.buckets.values():
            bucket.ranges.clear()

    def has_sent_objects(self):
        """In this step. The one byte of an access check does not count."""
        return any(bucket.ranges for bucket in self.buckets.values())

    def locate(self, url):
        scheme, prefix = url.split("://bucket/")
        return self.buckets[scheme], prefix

    def objects(self, url):
        """The bytes and the version of each object of a prefix, without folder markers."""
        bucket, prefix = self.locate(url)
        return {key.removeprefix(prefix): (data, bucket.version(key)) for key, data in bucket.files.items()
                if key.startswith(prefix) and not key.endswith("/")}

    def upload(self, url, name, data):
        bucket, prefix = self.locate(url)
        bucket.put(prefix + name, data, time_at(self.step))

    def do_put(self, url, *names):
        """The empty name is the prefix's folder marker."""
        for name in names:
            self.upload(url, name, bytes_at(self.step, os.path.basename(name)))

    def do_reupload(self, url, name, more=b""):
        if found := self.objects(url).get(name):
            self.upload(url, name, found[0] + more)

    def do_grow(self, url, name):
        self.do_reupload(url, name, b"grown\n")

    def do_drop(self, url, *names):
        bucket, prefix = self.locate(url)
        for name in names:
            bucket.files.pop(prefix + name, None)

    def do_quota(self, project):
        self.buckets["gs"].log_in(quota_project_id=project)

    def do_download(self, url, target, age):
        """Copies a prefix as another tool would. The files are from `now`, or `older` than their objects."""
        for name, (data, _) in self.objects(url).items():
            path = self.work / target / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)
            if age == "older":
                os.utime(path, (BEFORE_ALL_OBJECTS,) * 2)

    def do_clone(self, prefix, state):
        """Makes a prefix in S3 and a copy of it. Unless the copy is to be equal, one file is changed."""
        for kind in ("plain", "encrypted"):
            for name in "abc":
                self.upload(f"s3://bucket/{kind}/{prefix}/", name, bytes_of(prefix + name, CLONED_BYTES))
        self.do_download(f"s3://bucket/plain/{prefix}/", prefix, "now")

        data = (self.work / prefix / "a").read_bytes()
        (self.work / prefix / "a").write_bytes({"equal": data, "longer": data + b"more", "altered": data[::-1]}[state])
