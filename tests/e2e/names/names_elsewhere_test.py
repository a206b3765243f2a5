"""Names where no single tracker keeps them: among members of a cluster, and in a store that trackers share."""

import json
import os
import signal
import unittest
import urllib.request

from tests.e2e.clusters.store_access_test import RIGHTS
from tests.e2e.clusters.store_test import SERVER, Redis
from tests.e2e.support import browser
from tests.kit.harness import OK, EndToEnd
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import wait_until


class NamesElsewhere(EndToEnd):
    def setUp(self):
        super().setUp()
        self.into = self.folder / "srv"
        self.finish("keygen", "--publisher", "-o", "publisher.key")

    def finish(self, *arguments):
        process = self.run_p2p(*arguments)
        self.assertEqual(process.wait(), OK, process.error_text())
        return [line for line in process.out if line is not None]

    def publish(self, text, *arguments):
        folder = self.folder / f"version-{text}"
        folder.mkdir()
        (folder / "text").write_text(text)
        process = self.start("publish", "app", folder, "--key", "publisher.key", "--listen", "127.0.0.1:0", *arguments)
        return process, process.first_line()

    def follow(self, link, *arguments):
        return self.start("follow", link, "--into", self.into, *arguments, env={"P2P_NO_AGENT": "true"})

    def wait_current(self, text):
        current = self.into / "current/text"
        wait_until(lambda: current.exists() and current.read_text() == text, f"current is '{text}'")

    def test_members_of_a_cluster_keep_a_name_without_a_tracker(self):
        ports = [free_port() for _ in range(4)]
        join = [argument for port in ports[:2] for argument in ("--join", f"127.0.0.1:{port}")]
        members = [self.start("node", "--gossip", f"127.0.0.1:{port}", "--listen", "127.0.0.1:0", *join) for port in ports]
        for member in members:
            member.first_line()
        _, link = self.publish("one", *join)
        self.assertIn("/j=127.0.0.1:", link)
        self.assertNotIn("/t=", link)
        self.follow(link)
        self.wait_current("one")
        # Whoever owns the name may go: others take their places, and hear of it from the follower.
        members[2].stop(signal.SIGKILL)
        self.assertEqual(self.publish("two", *join)[1], link)
        self.wait_current("two")
        self.assertEqual(len(self.finish("releases", link, "--json")), 2)
        self.finish("fetch", link, "--release", "1", "-o", "first", "--listen", "127.0.0.1:0")
        self.assertEqual((self.folder / "first/text").read_text(), "one")

    def test_trackers_that_share_a_store_know_a_name_after_all_were_restarted(self):
        if not os.path.exists(SERVER):
            self.skipTest("redis-server is not installed")
        redis = Redis(self.folder, free_port())
        self.addCleanup(redis.stop, signal.SIGKILL)
        # A user with no other rights than the peers of contents need.
        self.assertEqual(redis.ask("ACL", "SETUSER", "p2p", "on", ">secret", *RIGHTS.split()), b"+OK\r\n")
        store = f"redis://p2p:secret@127.0.0.1:{redis.port}"
        places = [reserved_address() for _ in range(2)]

        def track():
            trackers = [self.tracker("--store", store, listen=place)[0] for place in places]
            for tracker in trackers:
                tracker.wait_line(tracker.err, lambda line: "sharing peers through" in line)
            return trackers

        trackers = track()
        publisher, link = self.publish("one", "--tracker", places[0])
        # The name's link names one tracker. A host that knows another hears of it all the same.
        other = link.replace(places[0], places[1])
        follower = self.follow(other)
        self.wait_current("one")
        publisher.stop()
        follower.stop()
        for tracker in trackers:
            tracker.stop(signal.SIGKILL)
        track()
        self.assertEqual(len(self.finish("releases", other, "--json")), 1)
        follower = self.follow(other)
        follower.wait_line(follower.err, lambda line: "release 1 of app is current" in line)
        self.publish("two", "--tracker", places[0])
        self.wait_current("two")

    def names_at_tracker(self, *key):
        """Of a tracker whose one follower runs a release."""
        port = free_port()
        _, address = self.tracker("--http", f"127.0.0.1:{port}", *key)
        _, link = self.publish("one", "--tracker", address, *key)
        self.follow(link, *key)
        self.wait_current("one")

        def names():
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/api/names") as answer:
                return json.load(answer)["names"]

        return port, names

    def test_a_tracker_without_a_key_is_not_told_what_hosts_run(self):
        _, names = self.names_at_tracker()
        self.assertEqual(names(), [])

    def test_the_page_of_a_tracker_with_the_clusters_key_shows_the_fleet(self):
        self.finish("keygen", "-o", "cluster.key")
        port, names = self.names_at_tracker("--cluster-key", "cluster.key")
        wait_until(lambda: names() and names()[0]["releases"][0].get("current") == 1, "a host is shown")
        self.assertEqual(names()[0]["name"], "app")
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/api/swarms") as answer:
            self.assertNotIn(names()[0]["id"], [swarm["id"] for swarm in json.load(answer)["swarms"]])
        if why := browser.missing():
            self.skipTest(why)
        page = browser.Browser()
        self.addCleanup(page.close)
        page.open(f"http://127.0.0.1:{port}/")
        page.wait_until("return document.querySelector('#names .release span')?.textContent === 'release 1: 1 current'")
        page.wait_until_drawn("#names canvas")


if __name__ == "__main__":
    unittest.main()
