"""Measures the mirror's latency under faults, and its requests to a hub. It is no part of the suite, since it depends on an idle machine.

    P2P_BINARY=build/release/bin/p2p python3 -m tests.e2e.images.mirror_figures

A pull makes containerd's requests, and goes to the registry after each error. It prints the extra time of three pulls in a row.
"""

import concurrent.futures
import os
import signal
import socket
import time
import unittest
import urllib.parse

from tests.e2e.images.mirror_test import TOKEN, Scenario
from tests.kit.hosts import MIB
from tests.kit.upstream import request, sha256, snapshot

LAYERS = [2 * MIB] * 3


class Figures(Scenario):
    def timed_pull(self, addresses, manifest, blobs):
        def get(path, method="GET"):
            for address in addresses:
                response = request(address, f"/v2/app/{path}?ns=r.test", method)
                if response.status == 307:  # to a storage that only the agent cannot reach
                    response = request(self.upstream.address, urllib.parse.urlsplit(response.headers["Location"]).path + "?ns=r.test")
                if response.status == 200:
                    return response.body
            self.fail(path)

        start = time.monotonic()
        get("manifests/v1", "HEAD")
        self.assertEqual(get(f"manifests/sha256:{sha256(manifest)}"), manifest)
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            for group in (blobs[:1], blobs[1:]):
                self.assertTrue(list(pool.map(get, [f"blobs/sha256:{sha256(blob)}" for blob in group])) == group)
        return time.monotonic() - start

    def report(self, host, images=None):
        extra = []
        for image in images or [self.upstream.push(LAYERS) for _ in range(3)]:
            extra.append(self.timed_pull([host.mirror, self.upstream.address], *image) - self.timed_pull([self.upstream.address], *image))
        print(f"\n{self._testMethodName[5:].replace('_', ' ')}:", ", ".join(f"{each:.1f} s" for each in extra), flush=True)

    def silent_address(self, accepts):
        """Takes connections and never responds, or drops them as a firewall does."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0), backlog=1000 if accepts else 0))
        if not accepts:
            self.enterContext(socket.create_connection(listener.getsockname()))
        return f"127.0.0.1:{listener.getsockname()[1]}"

    def pulled_by(self, holder):
        images = [self.upstream.push(LAYERS) for _ in range(3)]
        for image in images:
            self.timed_pull([holder.mirror], *image)
        return images

    def test_no_fault(self):
        self.start_cluster()
        self.report(self.agent("a"))

    def test_tracker_refuses(self):
        self.report(self.agent("a", "--tracker", "127.0.0.1:1"))

    def test_tracker_hangs(self):
        self.report(self.agent("a", "--tracker", self.silent_address(accepts=True)))

    def check_lost_peer(self, number):
        self.start_cluster()
        holder = self.agent("holder")
        images = self.pulled_by(holder)
        holder.agent.process.send_signal(number)
        self.addCleanup(holder.agent.process.kill)
        self.report(self.agent("a"), images)

    def test_peer_is_dead(self):
        self.check_lost_peer(signal.SIGKILL)

    def test_peer_is_frozen(self):
        self.check_lost_peer(signal.SIGSTOP)

    def test_peer_stalls_within_a_layer(self):
        self.start_cluster()
        self.report(self.agent("a"), self.pulled_by(self.stalling_holder(MIB)))

    def test_store_is_full(self):
        self.start_cluster()
        self.report(self.agent("a", "--max-size", "1MiB"))

    def test_store_is_gone(self):
        self.start_cluster()
        host = self.agent("a")
        os.rename(host.store, host.folder / "moved")
        host.store.touch()
        self.report(host)

    def check_way_out(self, address):
        self.start_cluster(key=True)
        self.report(self.agent("a", url=f"http://{address}"))

    def test_way_out_refuses(self):
        self.check_way_out("127.0.0.1:1")

    def test_way_out_drops_packets(self):
        self.check_way_out(self.silent_address(accepts=False))

    def test_way_out_hangs(self):
        self.check_way_out(self.silent_address(accepts=True))

    def test_way_to_the_storage_drops_packets(self):
        self.start_cluster()
        storage = self.silent_address(accepts=False)
        self.upstream.quirk = lambda handler: ("/blobs/" in handler.path and "ns=" not in handler.path
                                               and handler.respond(307, {"Location": f"http://{storage}{handler.path}"}))
        self.report(self.agent("a"))

    def test_hub_requests(self):
        self.start_cluster()
        hosts = [self.agent(name) for name in "abc"]
        for headers in ({}, TOKEN):
            self.upstream.upload({str(number): os.urandom(size) for number, size in enumerate([500] * 4 + [100_000, 4 * MIB, 4 * MIB])})
            counts = []
            for endpoints in ([(self.upstream.address, "")] * 3, [(host.mirror, "/hf") for host in hosts]):
                self.upstream.requests.clear()
                with concurrent.futures.ThreadPoolExecutor(3) as pool:
                    list(pool.map(lambda endpoint, headers=headers: snapshot(*endpoint, **headers), endpoints))
                at_cdn = sum("/cdn/" in path for _, path, _ in self.upstream.requests)
                counts.append(f"{len(self.upstream.requests) - at_cdn} to the hub and {at_cdn} to its CDN")
            print(f"\na snapshot on 3 hosts, {'with' if headers else 'without'} a token: direct {counts[0]}; mirror {counts[1]}", flush=True)


if __name__ == "__main__":
    unittest.main()
