"""Replicas and grants of a folder that is cut at file borders, beside agents of 0.6.0, which cannot read it."""

import shutil
import signal
import unittest

from tests.e2e.replicas.replicas_test import SHORT_GRACE
from tests.e2e.replicas.withdrawal_test import KB, Releases
from tests.kit.harness import LIMIT, UNREACHABLE
from tests.kit.ports import free_port
from tests.kit.released_binaries import NoBinary, released_binary
from tests.kit.waiting import wait_until

CUTS = ("--chunking", "files")


class Grants(Releases):
    def test_a_pod_fetches_a_replica_by_a_grant(self):
        holder, pod, port = self.holder(), self.host(), free_port()
        self.ci_run("seed", self.source, *CUTS, "--copies", 1)
        self.plain_agent("--grants", f"127.0.0.1:{port}")
        del pod.env["P2P_NO_AGENT"]
        pod.env["P2P_AGENT"] = f"tcp://127.0.0.1:{port}"
        grant = holder.run("grant", "app").first_line()

        pod.run("fetch", grant, "-o", "part", "--only", "b.bin")
        self.assert_files(self.source, self.folder / "part", ["b.bin"])
        pod.run("fetch", grant, "-o", pod.got)
        self.assert_files(self.source, pod.got)


class Beside9568d6f(Releases):
    def released(self, start, *arguments):
        """Calls `start` with the binary of 0.6.0."""
        tested = self.binary
        try:
            self.binary = str(released_binary("9568d6f"))
            return start(*arguments)
        except NoBinary as why:
            self.skipTest(str(why))
        finally:
            self.binary = tested

    def old_holder(self):
        return self.released(self.holder, *SHORT_GRACE)

    @staticmethod
    def advice(host):
        return rf"needs p2p 0\.7\.0; upgrade .*{host.address}"

    def placed(self):
        """Includes the hosts that are fetching, or have failed."""
        return [each["address"] for each in self.rows()["app"]["hosts"]]

    def test_copies_avoid_an_earlier_agent_and_a_shortage_names_it(self):
        old, new = self.old_holder(), self.holder()
        link = self.ci_run("seed", self.source, *CUTS, "--copies", 1).first_line()
        self.assert_refused(self.ci("replicate", "app", "--copies", 2, "--wait"), (LIMIT, self.advice(old)))
        self.assert_refused(new.start("drain", "--timeout", 1), (UNREACHABLE, self.advice(old)))
        self.assertEqual((self.placed(), old.listed()), ([new.address], {}))
        self.assert_fetchable(link)

    def test_all_reaches_an_earlier_agent_after_its_upgrade(self):
        old, new = self.old_holder(), self.holder()
        link = self._serve(("seed", self.source, *CUTS), None)[1]
        self.assertRegex(new.run("replicate", link, "--copies", "all", "--wait").error_text(), self.advice(old))
        self.assertEqual(self.placed(), [new.address])

        self.stop_seeder()
        old.agent.stop()
        self.wait_copies([old.restart_agent(), new], 2)

    def test_a_request_keeps_its_mark_through_an_earlier_planner_and_witness(self):
        self.tracker_process.stop()
        self.released(self.start_tracker)
        new = self.holder(*SHORT_GRACE)
        name = self.publish("app", self.source, *CUTS, "--copies", 1)
        self.assert_fetchable(name)
        old = self.old_holder()
        stored = old.store / "replicas"
        wait_until(lambda: stored.exists() and b"p2p://" in stored.read_bytes(), "the earlier agent stores the request")

        for process in (self.tracker_process, new.agent, old.agent):
            process.stop(signal.SIGKILL)
        shutil.rmtree(self.folder / "state/p2p/trackers")
        self.start_tracker()
        self.released(old.restart_agent)
        self.holder(space="1kB")  # the planner expects two hosts
        wait_until(lambda: self.rows().get("app", {}).get("state") == "no-room", "the planner has learnt the request")
        self.assertEqual((self.placed(), old.listed()), ([], {}))

    def test_a_publish_frees_space_although_an_earlier_agent_has_some(self):
        self.holder(space="1MB")
        self.publish_all([1], 600 * KB)
        self.publish_all([2, 3], 10 * KB)
        self.old_holder()
        name = self.publish("app", self.source, *CUTS, "--copies", 1)
        self.assertEqual(self.replicated(), [2, 3, 4])
        self.assert_fetchable(name)


if __name__ == "__main__":
    unittest.main()
