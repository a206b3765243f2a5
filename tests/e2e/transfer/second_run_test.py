"""A fetch onto an existing target: it succeeds if that equals the content, and changes nothing in any case."""

import os
import unittest

from tests.e2e.object_stores.object_store_test import ObjectStore
from tests.kit.harness import EXISTS, flip_bytes
from tests.kit.hosts import CHUNK, files_in
from tests.kit.object_stores import S3

UNCHANGED = {"added": 0, "replaced": 0, "metadata": 0, "deleted": 0}


def stamps(root):
    return {path: (path.stat().st_ino, path.stat().st_ctime_ns) for path in files_in(root)}


class SecondRun(ObjectStore):
    def setUp(self):
        super().setUp()
        self.source = self.random_folder("app", 2 * CHUNK)

    def assert_up_to_date(self, host, *fetch):
        before = stamps(host.got)
        self.assertIn("is up to date", host.run(*fetch).error_text())
        done = host.run(*fetch, "--json").json_lines()[-1]
        self.assertEqual((done["event"], done["updated"], stamps(host.got)), ("done", UNCHANGED, before))

    def assert_differs(self, host, *fetch):
        before = stamps(host.got)
        self.assert_refused(host.start(*fetch), (EXISTS, "already exists"))
        self.assertEqual(stamps(host.got), before)

    def test_an_equal_copy_of_a_link_is_up_to_date(self):
        links = [self.seed(*arguments)[1] for arguments in ([self.source], [self.source, "--archive"], [self.source / "a.bin"])]
        for host in (self.host(), self.host(agent=True)):
            for number, link in enumerate(links):
                host.got = host.folder / f"got{number}"
                host.run("fetch", link, "-o", host.got)
                self.assert_up_to_date(host, "fetch", link, "-o", host.got)
            self.assert_up_to_date(host, "fetch", links[0], "-o", host.folder / "got0", "--only", "b.bin")

        self.assert_up_to_date(host, "fetch", links[2], "-o", host.got, "--copy", "none")
        host.run("fetch", links[2], "-o", host.got, "--pin")
        self.assertTrue(host.listed()["a.bin"]["pinned"])

    def test_any_difference_is_refused(self):
        def rot(path):
            times = path.stat()
            flip_bytes(path, [CHUNK])
            os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))

        link = self.seed(self.source)[1]
        edits = (rot, lambda path: path.unlink(), lambda path: path.chmod(0o755), lambda path: path.with_name("extra").touch())
        for host in (self.host(), self.host(agent=True)):
            for number, edit in enumerate(edits):
                host.got = host.folder / f"got{number}"
                host.run("fetch", link, "-o", host.got)
                edit(host.got / "b.bin")
                self.assert_differs(host, "fetch", link, "-o", host.got)

    def test_without_a_source_only_a_stored_content_can_be_compared(self):
        seeder, link = self.seed(self.source / "a.bin")
        host = self.host(agent=True)
        host.run("fetch", link, "-o", host.got)
        seeder.stop()

        self.assert_up_to_date(host, "fetch", link, "-o", host.got)
        host.run("rm", link)
        again = host.start("fetch", link, "-o", host.got, "--stall-timeout", 0.5)
        self.assert_refused(again, (EXISTS, "already exists.*could not be compared"))

    def test_a_url_is_compared_with_its_origin(self):
        web = self.serve_url(self.source / "a.bin")
        store = self.own(S3({f"app/{path.name}": path.read_bytes() for path in files_in(self.source)}))
        for agent in (False, True):
            for url, file in ((web.url, ""), ("s3://bucket/app/", "b.bin")):
                host = self.log_in(self.host(agent), "ann")
                host.env["AWS_ENDPOINT_URL"] = store.url
                host.run("fetch", url, "-o", host.got)
                self.assert_up_to_date(host, "fetch", url, "-o", host.got)
                flip_bytes(host.got / file, [CHUNK])
                self.assert_differs(host, "fetch", url, "-o", host.got)


if __name__ == "__main__":
    unittest.main()
