"""The ranges of a large object grow, but keep no read waiting."""

import time
import unittest

from tests.e2e.object_stores.object_store_test import ObjectStore
from tests.kit.hosts import MIB, needs_fuse
from tests.kit.object_stores import BLOCK, S3
from tests.kit.waiting import wait_until

SIZE = 256 * MIB
FIRST_CONNECTIONS = 8


def block_at(offset):
    return offset.to_bytes(8) * (BLOCK // 8)


@needs_fuse
class Ranges(ObjectStore):
    def respond(self, request):
        """Only the first range is fast, so the total rate alone would keep all ranges at their minimum."""
        if "list-type" in request.query:
            return request.reply(200, f"<ListBucketResult><Contents><Key>big</Key><Size>{SIZE}</Size><ETag>v1</ETag></Contents></ListBucketResult>")
        if request.command == "HEAD":
            return request.begin(200, SIZE, {"ETag": '"v1"'})

        first, end = request.requested_range(SIZE)
        if end > 1:
            self.ranges.append((first, end))
        request.begin(206, end - first, {"ETag": '"v1"', "Content-Range": f"bytes {first}-{end - 1}/{SIZE}"})
        for at in range(first, end, BLOCK):
            request.wfile.write(block_at(at)[:end - at])
            time.sleep(0.1 if first else 0)

    def test_a_read_near_the_end_of_a_long_range_gets_a_short_one(self):
        self.ranges, s3 = [], self.own(S3({}))
        s3.respond, self.env["AWS_ENDPOINT_URL"] = self.respond, s3.url
        mount = self.host().mount("s3://bucket/", self.folder / "at")
        wait_until(lambda: len(self.ranges) > FIRST_CONNECTIONS, "the fast connection has its second range", mount)
        first, end = max(self.ranges, key=lambda each: each[1] - each[0])
        if end - first < 4 * MIB:
            self.skipTest("the machine is too busy for a fast range")

        with open(self.folder / "at/big", "rb", buffering=0) as file:
            file.seek(end - MIB)
            self.assertEqual(file.read(8), block_at(end - MIB)[:8])
        self.assertTrue([each for each in self.ranges if first < each[0] < end], self.ranges)


if __name__ == "__main__":
    unittest.main()
