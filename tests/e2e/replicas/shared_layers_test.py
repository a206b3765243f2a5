"""Replicas of images that share a layer."""

import os
import time

from tests.e2e.images.import_test import Imports
from tests.e2e.replicas.replicas_test import SHORT_GRACE
from tests.kit.saved_images import docker_files, layer
from tests.kit.waiting import wait_until


def largest_file(host):
    return max((path for path in host.store.glob("contents/**/*") if path.is_file()), key=lambda path: path.stat().st_size)


class SharedLayers(Imports):
    def import_builds(self, hosts):
        """Makes four requests, and returns the layers of the last build."""
        base = layer(400_000)
        for tag in "01":
            self.imported(docker_files(layers := [base, layer()]), name=f"p2p.invalid/app:{tag}", copies=len(hosts))
        for host in hosts:
            self.wait_complete(host, 4)
        return layers

    def wait_complete(self, host, count):
        wait_until(lambda: self.replica_status(host)["complete"] == count, f"{count} copies are complete", host.agent)

    def test_a_lost_layer_counts_against_each_image_as_soon_as_it_is_found(self):
        self.start_tracker()
        self.import_builds([host := self.mirror()])
        os.truncate(largest_file(host), 1)
        host.start("verify", max(host.run("list", "--json").json_lines(), key=lambda row: row["bytes"])["id"])
        self.wait_complete(host, 0)

    def test_a_lost_layer_is_replaced_after_a_restart(self):
        self.start_tracker()
        host, other = self.mirror(*SHORT_GRACE), self.mirror()
        layers = self.import_builds([host, other])
        victim = largest_file(host)
        host.agent.stop()
        victim.unlink()
        host.restart_agent()
        wait_until(victim.exists, "the layer that was lost before the start is back", host.agent)
        self.wait_complete(host, 4)

        host.agent.stop()
        self.wait_reporting(host.restart_agent())
        host.run("gc")
        self.assertEqual(len(host.run("list", "--json").json_lines()), 7)
        victim.unlink()
        wait_until(victim.exists, "the layer that was lost after the start is back", host.agent)
        self.assertEqual(self.pull(host), layers)

    def test_a_drain_hands_over_all_images_and_their_idle_time_starts_with_the_withdrawal(self):
        self.start_tracker()
        layers = self.import_builds([old := self.mirror()])
        new = self.mirror()
        old.run("drain")
        old.agent.stop()
        self.assertEqual(self.pull(new), layers)

        used = int(time.time())
        wait_until(lambda: int(time.time()) > used, "the next second")
        for name in self.rows():
            self.ci_run("replicate", name, "--copies", 0)
        self.assertEqual({(row["replica"], row["last_used"] > used) for row in new.run("list", "--json").json_lines()}, {(False, True)})
