"""p2p warns of set-ups that would break a deployment later."""

import itertools
import py_compile
import unittest

from tests.e2e.troubleshooting import doctor_test
from tests.kit.harness import OK, Proxy
from tests.kit.hosts import Hosts


class RoundRobin(Proxy):
    def __init__(self, addresses):
        self.ports = itertools.cycle(int(address.rpartition(":")[2]) for address in addresses)
        super().__init__()

    target_port = property(lambda self: next(self.ports), lambda self, port: None)


class Trackers(doctor_test.Doctor):
    def test_doctor_warns_of_several_trackers_at_one_address(self):
        addresses = [self.tracker()[1] for _ in range(2)]
        for count, alarms in ((1, []), (2, ["warning tracker load_balanced"])):
            balancer = RoundRobin(addresses[:count])
            self.addCleanup(balancer.close)
            self.assert_alarms(self.doctor("--tracker", f"127.0.0.1:{balancer.port}"), *alarms)

    def test_a_tracker_without_listen_says_that_its_port_is_random(self):
        for flags in (("--listen", "127.0.0.1:0"), ()):
            tracker = self.start("tracker", *flags)
            address = tracker.first_line()
            self.assertEqual(tracker.stop(), OK)
            self.assertEqual(list(filter(None, tracker.out)), [address])
            self.assertEqual("--listen :7000" in tracker.error_text(), not flags)


class Bytecode(Hosts):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.publisher.run("keygen", "--publisher", "-o", "signing")
        self.publisher.env["P2P_TEST_RECONNECT_TIME"] = "1"

    def assert_warnings(self, *network):
        cases = (("CHECKED_HASH", (), 0), ("TIMESTAMP", ("--archive",), 0), ("TIMESTAMP", ("--exclude", "__pycache__"), 0),
                 ("TIMESTAMP", (), 1))
        for number, (mode, flags, warnings) in enumerate(cases):
            tree = self.folder / f"app{number}"
            tree.mkdir()
            (tree / "app.py").write_text("answer = 1\n")
            for module in range(100):  # more than are sampled
                py_compile.compile(tree / "app.py", tree / f"__pycache__/m{module}.pyc",
                                   invalidation_mode=py_compile.PycInvalidationMode[mode])
            publish = self.publisher.start("publish", tree.name, tree, "--key", "signing", *network, *flags)
            publish.first_line()
            publish.stop()
            self.assertEqual(publish.error_text().count("Python bytecode"), warnings, (mode, flags))

    def test_publish_warns_without_an_agent(self):
        self.assert_warnings(*self.network_flags, "--listen", "127.0.0.1:0")

    def test_publish_warns_with_an_agent(self):
        self.publisher.start_agent(*self.network_flags)
        self.assert_warnings()


if __name__ == "__main__":
    unittest.main()
