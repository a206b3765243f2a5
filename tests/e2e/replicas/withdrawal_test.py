"""A publish or a follower ends older references only where that frees the space it needs, and restores them if it fails."""

import contextlib
import os
import signal
import unittest

from tests.e2e.replicas.retention_test import Fleet
from tests.kit.harness import INTERRUPTED, LIMIT, OK, REFUSED, USAGE
from tests.kit.hosts import wait_release
from tests.kit.waiting import wait_until

KB = 1000


class Releases(Fleet):
    """Release N is the file vN."""

    def start_publish(self, number, size, *flags):
        return self.ci("publish", "app", self.random_file(f"v{number}", size), "--key", "publisher.key", *flags)

    def publish_all(self, numbers, size, *flags):
        """Returns the name's link."""
        return [self.publish("app", self.random_file(f"v{number}", size), "--copies", 1, *flags) for number in numbers][0]

    def replicated(self):
        """The numbers of the releases that have the name's request and all their copies."""
        return sorted(int(row["owner"].split()[-1]) for row in self.requests() if row["owner"] != "operator" and row["state"] == "ok")

    def assert_withdraws_nothing(self, publish, code, reason):
        self.assert_refused(publish, (code, reason))
        self.assertNotIn("withdrew", publish.error_text())

    @contextlib.contextmanager
    def piped_publish(self, data, *flags):
        """Yields after the publish has passed its first checks, since it reads stdin only then. The data must exceed a pipe's buffer."""
        fifo = self.folder / f"fifo{len(self.processes)}"
        os.mkfifo(fifo)
        publish = self.publisher.start("-c", f'exec "$@" <{fifo}', "sh", self.binary, "publish", "app", "-", "--key", "publisher.key",
                                       *flags, *self.network_flags, binary="/bin/sh")
        with open(fifo, "wb") as pipe:
            pipe.write(data)
            pipe.flush()
            yield publish

    def replace_key(self):
        self.publisher.run("keygen", "--publisher", "--root", "publisher.key.root", "-o", "next.key")
        self.ci_run("publish", "app", "--confirm", "--key", "next.key")


class Refusals(Releases):
    def test_a_release_that_fits_on_no_single_host_withdraws_nothing(self):
        """One host has the replica space for it, but a pin takes half of its store."""
        hosts = [self.holder(space="1MB"), self.holder(space="1MB"), self.holder("--max-size", "2MB", space="1550kB")]
        hosts[2].run("fetch", hosts[0].run("seed", self.random_file("pinned", 1000 * KB)).first_line(), "--store-only", "--pin")
        for host in hosts[:2]:
            host.run("drain")
        link = self.publish_all(range(1, 5), 100 * KB)
        for host in hosts[:2]:
            host.run("drain", "--undo")
        self.assert_withdraws_nothing(self.start_publish(5, 1500 * KB, "--copies", 1), LIMIT, "nothing was published")
        for host in hosts:
            host.run("gc")
        self.ci_run("fetch", link, "--release", 1, "-o", "got")
        self.assertEqual(self.replicated(), [1, 2, 3, 4])

    def test_a_replica_that_its_host_has_pinned_counts_as_no_space(self):
        holder = self.holder("--max-size", "1MB", space="1MB")
        self.publish_all([1], 600 * KB)
        holder.run("pin", "v1")
        self.publish_all(range(2, 5), 10 * KB)
        self.assert_withdraws_nothing(self.start_publish(5, 600 * KB, "--copies", 1), LIMIT, "nothing was published")
        self.assertEqual(self.replicated(), [1, 2, 3, 4])

    def test_a_publish_that_has_become_invalid_withdraws_nothing(self):
        self.holder(space="700kB")
        self.publish_all(range(1, 4), 200 * KB)
        with self.piped_publish(os.urandom(200 * KB), "--copies", 1) as publish:
            self.replace_key()
        self.assert_withdraws_nothing(publish, REFUSED, "nothing was published: this --key no longer signs")
        self.assertEqual(self.replicated(), [1, 2, 3])

    def test_a_refused_publish_of_the_same_bytes_leaves_their_copies(self):
        self.holder(), self.holder()
        data = os.urandom(200 * KB)
        with self.piped_publish(data, "--copies", 2) as publish:
            pass
        self.assertEqual(publish.wait(), OK)
        with self.piped_publish(data, "--copies", 1) as publish:
            self.replace_key()
        self.assert_refused(publish, (REFUSED, "no longer signs"))
        self.assertEqual([(row["wanted"], row["owner"].split()[-1]) for row in self.requests()], [(2, "1")])

    def test_a_refused_publish_ends_no_pin(self):
        first, second = self.plain_agent(), self.plain_agent()
        for number, host in enumerate((first, second, second), 1):
            host.run("publish", "app", self.random_file(f"v{number}", 10), "--key", "publisher.key")
        self.assert_refused(first.start("publish", "app", self.source, "--copies", 0, "--key", "publisher.key"), (USAGE, "at least 1"))
        self.assertTrue(first.listed()["v1"]["pinned"])


class Choices(Releases):
    def test_only_releases_that_free_space_on_a_suitable_host_are_withdrawn(self):
        """Release 1 is on a host that is too small, the operator keeps the copy of 2, and 3 is too small to matter."""
        self.holder(space="100kB")
        self.publish_all([1], 100 * KB)
        self.holder(space="900kB")
        for number, size in enumerate((200 * KB, 10 * KB, 200 * KB, 200 * KB, 200 * KB), 2):
            self.publish_all([number], size)
        self.ci_run("replicate", "v2", "--copies", 1, "--wait")
        self.publish_all([7], 200 * KB)
        self.assertEqual(self.replicated(), [1, 2, 3, 5, 6, 7])

    def test_the_fallback_and_a_release_that_a_host_runs_stay(self):
        """The host stays on release 1, and the fallback is 3, since no later release leaves its canary stage."""
        self.holder(space="1100kB")
        follower = self.host().follow(self.publish_all([1], 200 * KB), self.folder / "followed", *self.key_flags)
        wait_release(follower, 1)
        follower.stop()
        self.publish_all([2, 3], 200 * KB)
        self.publish_all([4, 5, 6], 200 * KB, "--canary", "nowhere")
        self.assertEqual(self.replicated(), [1, 2, 3, 5, 6])
        self.assert_withdraws_nothing(self.start_publish(7, 400 * KB, "--copies", 1), LIMIT, "replica space")


class Failures(Releases):
    def test_a_publish_that_fails_later_restores_what_survives_and_names_what_is_lost(self):
        holder = self.holder(space="2100kB")
        link = self.publish_all(range(1, 5), 500 * KB)
        publish = self.start_publish(5, 1000 * KB, "--copies", 1, "--up-limit", "20kB/s")
        publish.wait_line(publish.err, lambda line: "withdrew the replicas of release 2" in line)
        wait_until(lambda: holder.start("rm", "v1").wait() == OK, "release 1 is evicted")
        self.assertEqual(publish.stop(signal.SIGINT), INTERRUPTED)
        self.assertRegex(publish.error_text(), "(?s)release 1 of app is lost.*requested the replicas of release 2 again")
        wait_until(lambda: self.replicated() == [2, 3, 4], "release 2 has its replica")
        self.assertEqual(set(self.rows()), {"v2", "v3", "v4"})
        holder.run("gc")
        self.ci_run("fetch", link, "--release", 2, "-o", "got")

    def test_a_follower_pins_its_releases_again_if_the_new_one_does_not_fit(self):
        runner, host = self.plain_agent(), self.plain_agent("--max-size", "1MB")
        for number, size in enumerate((10 * KB, 10 * KB, 10 * KB, 2000 * KB), 1):
            link = runner.run("publish", "app", self.random_file(f"v{number}", size), "--key", "publisher.key").first_line()
            if number == 1:
                follower = host.follow(link, self.folder / "followed", "--keep", 4)
            wait_release(follower, number)
        wait_until(lambda: {name for name, entry in host.listed().items() if entry["pinned"]} == {"v1", "v2", "v3"}, "all pins are back")


if __name__ == "__main__":
    unittest.main()
