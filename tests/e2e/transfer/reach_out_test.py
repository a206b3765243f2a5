"""A seeder that nobody can connect to: it dials those who want what it has."""

import time
import unittest

from tests.kit.harness import OK, UNREACHABLE, EndToEnd
from tests.kit.ports import reserved_address

MIB = 1024 * 1024


class ReachOut(EndToEnd):
    def setUp(self):
        super().setUp()
        self.source = self.random_file("source.bin", 4 * MIB)
        key = self.folder / "key"
        self.assertEqual(self.run_p2p("keygen", "-o", key).wait(), OK)
        self.keyed = ["--cluster-key", key]
        self.tracker_process, self.address = self.tracker(*self.keyed)

    def seed_unreachable(self, *arguments):
        """As behind address translation: the address that it names takes no connection."""
        return self.seed(self.source, *self.keyed, "--tracker", self.address, "--advertise", reserved_address(), *arguments)

    def test_several_fetchers_get_it_soon(self):
        seeder, link = self.seed_unreachable("--verbose")
        seeder.wait_line(seeder.err, lambda line: ": accepted" in line)
        began = time.monotonic()
        fetches = [self.fetch(link, self.folder / f"got{i}", *self.keyed) for i in range(5)]
        for i, fetch in enumerate(fetches):
            self.assert_fetched(fetch, self.source, self.folder / f"got{i}")
        self.assertLess(time.monotonic() - began, 20)

    def test_who_cannot_be_reached_either_is_told_so(self):
        _, link = self.seed_unreachable()
        agent = self.start("agent", "--store", "store", "--socket", "agent.sock", "--listen", "127.0.0.1:0", *self.keyed,
                           "--advertise", reserved_address())
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        fetch = self.start("fetch", link, "-o", "got", "--agent", "agent.sock", "--stall-timeout", "2")
        self.assertEqual(fetch.wait(), UNREACHABLE, fetch.error_text())
        self.assertIn("a third host", fetch.error_text())


if __name__ == "__main__":
    unittest.main()
