"""Who a redis server lets in, and what a tracker says where it does not."""

import unittest

from tests.e2e.clusters.store_test import Redis
from tests.kit.harness import EndToEnd
from tests.kit.ports import free_port

# What a user of the server needs; docs/clusters.md has the same.
RIGHTS = "~p2p:* &p2p:* +ping +select +time +hset +hdel +hscan +pexpire +publish +subscribe +unsubscribe"


class Access(EndToEnd):
    def setUp(self):
        super().setUp()
        self.port = free_port()

    def redis(self, *arguments):
        server = Redis(self.folder, self.port, *arguments)

        def end():
            server.process.kill()
            server.wait()
            server.process.stdout.close()
            server.process.stderr.close()

        self.addCleanup(end)
        return server

    def sharing(self, before, text, after=""):
        """A tracker that is to say this, with what stands before the store's host."""
        tracker, address = self.tracker("--store", f"redis://{before}127.0.0.1:{self.port}{after}")
        tracker.wait_line(tracker.err, lambda line: line is not None and text in line)
        self.assertNotIn("s3cret", tracker.error_text())
        return tracker, address

    def test_a_password_for_a_server_without_one_is_no_wrong_one(self):
        self.redis()
        tracker, _ = self.sharing(":s3cret@", "requires no password, although one is configured")
        tracker.wait_line(tracker.err, lambda line: line is not None and "sharing peers through" in line)
        self.assertNotIn("rejected", tracker.error_text())

    def test_who_is_refused_learns_what_is_missing(self):
        self.redis("--requirepass", "s3cret")
        self.sharing(":other@", "rejected the password")
        self.sharing("nobody:s3cret@", "rejected the user name or password")
        self.sharing("", "requires a password (--store-password-file)")
        self.sharing("default:s3cret@", "sharing peers through")

    def test_a_user_needs_no_more_rights_than_are_named(self):
        redis = self.redis()
        self.assertEqual(redis.ask("ACL", "SETUSER", "p2p", "on", ">s3cret", *RIGHTS.split()), b"+OK\r\n")
        self.assertEqual(redis.ask("ACL", "SETUSER", "default", "off"), b"+OK\r\n")
        self.sharing(":s3cret@", "requires a user name as well as the password")
        trackers = [self.sharing("p2p:s3cret@", "sharing peers through", "/2") for _ in range(2)]
        source = self.random_file("source.bin", 300_000)
        _, link = self.seed(source, "--tracker", trackers[0][1])
        content, secret = link.split("/")[2], link.partition("#")[2]
        link = f"p2p://{content}/t={trackers[1][1]}#{secret}"
        self.assert_fetched(self.fetch(link, "copy.bin"), source, self.folder / "copy.bin")
        for tracker, _ in trackers:
            self.assertNotRegex(tracker.error_text(), "NOPERM|warning")


if __name__ == "__main__":
    unittest.main()
