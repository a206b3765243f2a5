"""A replica and a grant of a folder that is cut at file borders."""

import unittest

from tests.e2e.replicas.withdrawal_test import Releases
from tests.kit.ports import free_port


class Grants(Releases):
    def test_a_pod_fetches_a_replica_by_a_grant(self):
        holder, pod, port = self.holder(), self.host(), free_port()
        self.ci_run("seed", self.source, "--copies", 1)
        self.plain_agent("--grants", f"127.0.0.1:{port}")
        del pod.env["P2P_NO_AGENT"]
        pod.env["P2P_AGENT"] = f"tcp://127.0.0.1:{port}"
        grant = holder.run("grant", "app").first_line()

        pod.run("fetch", grant, "-o", "part", "--only", "b.bin")
        self.assert_files(self.source, self.folder / "part", ["b.bin"])
        pod.run("fetch", grant, "-o", pod.got)
        self.assert_files(self.source, pod.got)


if __name__ == "__main__":
    unittest.main()
