"""The metrics behind the alerts recover when the cause has ended, without another request."""

import os
import unittest

from tests.e2e.images.mirror_test import Scenario
from tests.e2e.replicas.retention_test import A_YEAR_AHEAD, FAKETIME
from tests.kit.harness import OK, flip_bytes
from tests.kit.hosts import MIB, Host, http_get
from tests.kit.ports import free_port, reserved_address
from tests.kit.upstream import Upstream, request
from tests.kit.waiting import wait_until

PROBLEMS = "p2p_agent_contents_with_problems"


class Recovery(Scenario):
    def clock(self):
        """Returns the environment for a process, and a function that sets its clocks ahead by some seconds."""
        def set_ahead(seconds):
            (self.folder / "clock.new").write_text(f"+{seconds}\n")
            os.replace(self.folder / "clock.new", self.folder / "clock")

        set_ahead(0)
        return {"LD_PRELOAD": FAKETIME[0], "ASAN_OPTIONS": A_YEAR_AHEAD["ASAN_OPTIONS"], "FAKETIME_NO_CACHE": "1",
                "FAKETIME_TIMESTAMP_FILE": str(self.folder / "clock")}, set_ahead

    def test_registries_hubs_and_token_servers_are_probed(self):
        tokens, guarded = Upstream(), Upstream()
        for server in (tokens, guarded):
            self.addCleanup(server.close)
        guarded.quirk = lambda handler: handler.respond(401, {"WWW-Authenticate": f'Bearer realm="{tokens.url}/token"'})
        tokens.quirk = lambda handler: handler.respond(503)
        host = self.agent("a", "--registry", f"guarded.test={guarded.url}")
        self.fail_with(429)
        for path in ("/v2/r.test/app/manifests/v1", "/v2/guarded.test/app/manifests/v1", "/hf/api/models"):
            request(host.mirror, path)

        def states():
            return [self.metric(host, f'p2p_images_upstream_up{{kind="{kind}",upstream="{name}"}}')
                    for kind, name in (("registry", "r.test"), ("hub", self.upstream.url), ("registry", "guarded.test"))]

        self.assertEqual(states(), [0, 0, 0])
        tokens.requests.clear()
        self.upstream.quirk = lambda _: False
        wait_until(lambda: tokens.requests and states() == [1, 1, 0], "only the token server still fails")
        tokens.quirk = lambda _: False
        wait_until(lambda: states() == [1, 1, 1], "all are up")

    def test_a_failed_fetch_is_no_lasting_problem(self):
        link = self.serve_link(self.random_file("file", 2 * MIB), hold_at=MIB)[1]
        host = self.agent("a")
        self.assertNotEqual(host.start("fetch", link, "--store-only", "--stall-timeout", "1s").wait(), OK)
        wait_until(lambda: host.listed()["file"]["problem"], "the failure is listed")
        self.assertEqual(self.metric(host, PROBLEMS), 0)

    @unittest.skipUnless(FAKETIME, "needs libfaketime")
    def test_a_restored_seeded_file_is_verified_again(self):
        host, path = Host(self, "a"), self.random_file("file", 1000)
        host.env |= {"LD_PRELOAD": FAKETIME[0], "ASAN_OPTIONS": A_YEAR_AHEAD["ASAN_OPTIONS"], "FAKETIME": "+0 x10", "NO_FAKE_STAT": "1"}
        host.start_agent()
        del host.env["LD_PRELOAD"]
        host.run("seed", path)
        original = path.read_bytes()
        flip_bytes(path, [0])
        self.assertNotEqual(host.start("verify", "file").wait(), OK)
        self.assertEqual(self.metric(host, PROBLEMS), 1)
        path.write_bytes(original)
        wait_until(lambda: self.metric(host, PROBLEMS) == 0, "the problem is gone")

    @unittest.skipUnless(FAKETIME, "needs libfaketime")
    def test_corrupt_control_state_is_reported_for_an_hour(self):
        port, metrics = free_port(), reserved_address()
        folder = self.folder / f"state/p2p/trackers/127.0.0.1-{port}"
        folder.mkdir(parents=True)
        (folder / "names").write_text("garbage")
        env, set_ahead = self.clock()
        self.start("tracker", "--listen", f"127.0.0.1:{port}", "--metrics", metrics, env=env).first_line()
        for seconds, value in ((0, 1), (3000, 1), (3700, 0)):
            set_ahead(seconds)
            self.assertIn(f"\np2p_state_failing {value}\n", http_get(metrics, "/metrics")[1].decode())
