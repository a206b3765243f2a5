"""Oversized and odd input on HTTP and on the agent's socket neither ends a daemon nor fills its memory."""

import contextlib
import json
import socket

from tests.kit.hosts import MIB, Host, Hosts, http_get
from tests.kit.waiting import DEADLINE

# More than the kernel's socket buffers hold.
FLOOD_BYTES = 48 * MIB


class Limits(Hosts):
    def test_http_input_that_is_not_parsed_is_capped(self):
        self.start_cluster(key=True)
        host = Host(self, "host").start_agent(*self.network_flags)
        pipelined = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
        chunked = b"POST / HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n"
        for address in (self.tracker_http, host.http):
            for head, filler in ((b"", pipelined), (chunked, b"0")):
                with socket.create_connection(address.split(":"), DEADLINE) as client, self.assertRaises(ConnectionError):
                    client.sendall(head + filler * (FLOOD_BYTES // len(filler)))
            self.assertEqual(http_get(address, "/healthz")[0], 200)

    def test_the_agent_outlives_odd_values_in_every_key_of_its_requests(self):
        self.start_cluster(key=True)
        host = Host(self, "host").start_agent(*self.network_flags)
        path = self.random_folder("folder", 1000)
        link = host.run("seed", path).first_line()
        understood = host.run("status", "--json").json_lines()[0]["understands"]
        long_path = f"{self.folder}/{'x' * 5000}"
        values = (None, -1, 2**64 - 1, 1e308, "", "a\0b", "a/../b", long_path, [], [""], [long_path], [{}],
                  {"path": long_path, "name": "/", "manifest": long_path}, {"path": str(path), "name": ".."},
                  [{"bytes": 2**62, "chunk_bytes": 0, "only": ["["], "except": [""]}])
        valid = {"link": link, "path": str(path), "timeout": 0.1}
        for op in ("fetch", "seed", "find", "link", "pin", "read", "supply", "name", "members", "lookup"):
            for key in understood[op]:
                for value in values:
                    with socket.socket(socket.AF_UNIX) as client, contextlib.suppress(ConnectionResetError):
                        client.settimeout(DEADLINE)
                        client.connect(host.env["P2P_AGENT"])
                        client.sendall(json.dumps({"op": op, **valid, key: value}).encode() + b"\n")
                        client.recv(1)
                    self.assertIsNone(host.agent.process.poll(), (op, key, value))
        host.run("status")
