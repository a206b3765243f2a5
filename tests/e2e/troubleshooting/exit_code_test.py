"""Which failure gives which exit code, from which command: the same everywhere, as the README lists them."""

import contextlib
import os
import pathlib
import socket
import unittest

from tests.kit.harness import CORRUPT, EXISTS, FAILED, LIMIT, MALFORMED, OK, REFUSED, UNREACHABLE, USAGE, EndToEnd
from tests.kit.ports import reserved_address

LINKED = ("fetch", "inspect", "verify", "lookup", "members", "reachability")


class ExitCodes(EndToEnd):
    def setUp(self):
        super().setUp()
        self.source = self.random_file("source.bin", 100_000)
        self.env["P2P_STALL_TIMEOUT"] = "0.5"

    def command(self, name, link):
        """A command that is given a link."""
        return {"fetch": ["fetch", link, "-o", "got", "--listen", "127.0.0.1:0"], "verify": ["verify", link, "other"]}.get(name, [name, link])

    def check(self, rows, env=None):
        for code, *arguments in rows:
            with self.subTest(arguments=arguments):
                result = self.run_p2p(*arguments, env=env)
                self.assertEqual(result.wait(), code, result.error_text())
                if code != OK and arguments[0] != "verify":
                    self.assertNotEqual(result.error_text(), "")

    def start_agent(self):
        agent = self.start("agent", "--store", "store", "--socket", "sock", "--listen", "127.0.0.1:0")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        return {"P2P_AGENT": "sock"}

    def test_a_link_that_is_none_is_malformed(self):
        for link in ("nonsense", "p2p://short#x", "p2p://" + "A" * 43 + "/x=1#" + "A" * 43):
            # What begins otherwise is a path there.
            rows = [(MALFORMED, *self.command(name, link)) for name in LINKED if name != "inspect" or link.startswith("p2p:")]
            self.check([*rows, (MALFORMED, "seed", self.source, "--link", link)])

    def test_where_nobody_answers_is_unreachable(self):
        self.random_file("other", 10)
        seeder, link = self.seed(self.source, listen=reserved_address())
        seeder.stop()
        nobody = reserved_address()
        self.check([(UNREACHABLE, *self.command(name, link)) for name in ("fetch", "inspect", "verify", "lookup")])
        self.check([(UNREACHABLE, "members", "--join", nobody), (UNREACHABLE, "reachability", "--join", nobody)])
        self.check([(UNREACHABLE, *arguments, "--agent", "nowhere.sock") for arguments in (
            ["list"], ["status"], ["gc"], ["pin", "0123"], ["unpin", "0123"], ["rm", "0123"], ["link", "0123"],
            ["seed", self.source], ["fetch", link])])

    def test_a_wrong_secret_is_refused(self):
        self.random_file("other", 10)
        _, link = self.seed(self.source)
        head, secret = link.split("#")
        wrong = head + "#" + ("B" if secret[0] == "A" else "A") + secret[1:]
        self.check([(REFUSED, *self.command(name, wrong)) for name in ("fetch", "inspect", "verify")])

    def test_what_cannot_be_seeded_is_no_malformed_link(self):
        self.env["P2P_CHUNKING"] = "fixed"  # the other cuts allow any name
        (self.folder / "latin").mkdir()
        pathlib.Path(os.fsdecode(bytes(self.folder) + b"/latin/caf\xe9")).write_text("x")
        deep = self.folder / "deep" / "/".join(["d"] * 110)
        deep.mkdir(parents=True)
        (deep / "file").write_text("x")
        for env in ({}, self.start_agent()):
            rows = [(code, "seed", path) for code, path in ((FAILED, "latin"), (LIMIT, "deep"), (FAILED, "missing"))]
            self.check(rows, env)
        _, link = self.seed(self.source)
        self.check([(FAILED, "inspect", "latin"), (LIMIT, "inspect", "deep"), (FAILED, "inspect", "missing"),
                    (CORRUPT, "verify", link, "latin"), (LIMIT, "verify", link, "deep"), (FAILED, "verify", link, "missing")])

    def test_what_is_there_already(self):
        _, link = self.seed(self.source)
        self.random_file("got", 10)
        self.check([(EXISTS, *self.command("fetch", link)), (OK, "keygen", "-o", "key"), (EXISTS, "keygen", "-o", "key")])

    def test_what_does_not_match(self):
        self.random_file("other", 100_000)
        _, link = self.seed(self.source)
        self.check([(CORRUPT, "verify", link, "other"), (OK, "verify", link, self.source)])

    def test_flags_that_make_no_sense(self):
        for flags in (["--chunk-size", "1000"], ["--listen", "nonsense"], ["--tracker", "host:noport"], ["--zone", "a b"],
                      ["--up-limit", "fast"], ["--threads", "0"], ["--threads", "many"], ["--threads", "9" * 30], ["--join", "noport"],
                      ["--gossip", "nonsense"], ["--advertise", "a:b"], ["--cluster-key", "missing"]):
            self.check([(USAGE, "seed", self.source, *flags)])
        for command in LINKED:
            self.check([(USAGE, *self.command(command, "p2p://" + "A" * 43 + "#" + "A" * 43), "--stall-timeout", seconds)
                        for seconds in ("-1", "soon", "nan", "1e300")])

    def test_an_agent_does_the_others_where_one_fails(self):
        env = self.start_agent()
        link = self.run_p2p("seed", self.source, env=env)
        self.assertEqual(link.wait(), OK)
        result = self.run_p2p("rm", "0" * 64, link.out[0], env=env)
        self.assertEqual(result.wait(), USAGE)
        self.assertIn("0" * 64, result.error_text())
        self.assertEqual(len(self.json_list(env)), 0)

    def json_list(self, env):
        result = self.run_p2p("list", "--json", env=env)
        self.assertEqual(result.wait(), OK)
        return result.json_lines()

    def test_answers_of_an_agent_that_make_no_sense(self):
        _, link = self.seed(self.source)
        for arguments in (["list"], ["status"], ["link", "0123"], ["seed", self.source], ["fetch", link, "-o", "got"]):
            for answer in (b'{"event":"done","understands":7}\n', b'{"event":7}\n', b"[]\n", b'{"event":"error","exit_code":"x","message":[]}\n'):
                with socket.socket(socket.AF_UNIX) as server, self.subTest(arguments=arguments, answer=answer):
                    (self.folder / "other.sock").unlink(missing_ok=True)
                    server.bind(str(self.folder / "other.sock"))
                    server.listen()
                    command = self.start(*arguments, "--agent", "other.sock")
                    server.settimeout(0.05)
                    while command.process.poll() is None:  # it requests the status first, on a connection of its own
                        with contextlib.suppress(TimeoutError), server.accept()[0] as client:
                            if client.recv(65536):
                                client.sendall(answer)
                    self.assertEqual(command.wait(), MALFORMED, command.error_text())
                    self.assertIn("invalid response from the agent", command.error_text())


if __name__ == "__main__":
    unittest.main()
