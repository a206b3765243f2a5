"""What people type and save: links as they are pasted, configurations, variables, spellings, and the answers to mistakes."""

import json
import os
import signal
import subprocess
import unittest

from tests.kit.harness import BINARY, OK, USAGE, EndToEnd
from tests.kit.ports import free_port, reserved_address


class Typed(EndToEnd):
    def refused(self, *arguments, env=None, code=USAGE):
        """The whole of the error text."""
        result = self.run_p2p(*arguments, env=env)
        self.assertEqual(result.wait(), code, result.error_text())
        return result.error_text()

    def tracker_says(self, *arguments, env=None):
        """The line in which a tracker says where it is, once it runs."""
        process = self.start("tracker", *arguments, env=env)
        line = process.wait_line(process.err, lambda line: "tracking on" in line)
        process.stop()
        return line

    def write(self, name, text):
        path = self.folder / name
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        return path


class Links(Typed):
    def test_a_pasted_link_is_taken_from_an_argument_a_variable_and_stdin(self):
        source = self.random_file("source.bin", 100_000)
        _, link = self.seed(source)
        pasted = [f"<{link}>.", f"\ufeff“{link}”", link[:50] + "\r\n" + link[50:]]
        for number, text in enumerate(pasted):
            self.assert_fetched(self.fetch(text, f"argument-{number}"), source, self.folder / f"argument-{number}")
            result = self.run_p2p("fetch", "-o", f"variable-{number}", "--listen", "127.0.0.1:0", env={"P2P_LINK": text})
            self.assert_fetched(result, source, self.folder / f"variable-{number}")
            for encoding in ("utf-8", "utf-16"):
                target = self.folder / f"{encoding}-{number}"
                done = subprocess.run([BINARY, "fetch", "-", "-o", target], input=(text + "\n").encode(encoding), env=self.env,
                                      capture_output=True)
                self.assertEqual(done.returncode, OK, done.stderr)
                self.assert_same(source, target)
        self.assertEqual(self.run_p2p("verify", source, env={"P2P_LINK": link}).wait(), OK)
        # Without quotes a shell takes it apart.
        result = self.run_p2p("fetch", link[:50], link[50:90], link[90:], "-o", "words", "--listen", "127.0.0.1:0")
        self.assert_fetched(result, source, self.folder / "words")

    def test_no_message_repeats_a_secret(self):
        link = "p2p://" + "A" * 43 + "/s=127.0.0.1:1#" + "PDw8" * 10 + "PDw"
        secret = link.split("#")[1]
        for arguments in (("fetch", "out", link), ("fetch", link, link), (link,), ("fetsh", link), ("seed", link),
                          ("fetch", link + "x"), ("inspect", f"<{link[:-1]}>"), ("fetch", "x", secret), ("keygen", link),
                          ("fetch", "x", "--tracker", link), ("fetch", "--" + link), ("fetch", link, "--threads", link),
                          ("tracker", "--listen", link), ("fetch", link.split("#")[0], "#" + secret), ("seed", "x", link),
                          ("tracker", "--store", link), ("verify", "x", link), ("rm", link), ("seed", "x", "--zone", link)):
            with self.subTest(arguments=[each.replace(secret, "SECRET") for each in arguments]):
                result = self.run_p2p(*arguments, env={"XDG_RUNTIME_DIR": str(self.folder), "P2P_STALL_TIMEOUT": "100ms"})
                self.assertNotEqual(result.wait(), OK)
                self.assertNotIn(secret[:20], result.error_text())


class Messages(Typed):
    def test_a_mistyped_command_or_flag_is_named_and_the_right_one_too(self):
        self.assertIn("Unknown command 'fetsh'. Did you mean 'fetch'?", self.refused("fetsh", "x"))
        self.assertIn("Unknown command 'ad' for `p2p keys`. Did you mean 'add'?", self.refused("keys", "ad", "x"))
        self.assertIn("Unknown flag '--ovrwrite' for `p2p fetch`. Did you mean '--overwrite'?",
                      self.refused("fetch", "x", "--ovrwrite"))
        self.assertIn("`p2p fetch` has this flag", self.refused("seed", "x", "--stall-timeout", "3"))
        self.assertIn("socket with --agent", self.refused("list", "--socket", "sock"))
        self.assertIn("put it after the command", self.refused("--chunk-size", "64KiB", "seed", "x"))

    def test_a_synonym_is_answered_with_the_right_word(self):
        for arguments, meant in ((("fetch", "x", "--exclude", "a"), "--except"), (("verify", "x", "y", "--except", "a"), "--exclude"),
                                 (("fetch", "x", "--timeout", "1"), "--stall-timeout"), (("fetch", "x", "--checksum", "a"), "--sha256"),
                                 (("fetch", "x", "-n"), "--dry-run"), (("ls",), "list")):
            self.assertIn(f"Did you mean '{meant}'?", self.refused(*arguments))

    def test_an_error_names_the_next_step(self):
        self.write("c.toml", 'max-size = "1GiB"')
        for arguments, text in ((("agent", "--config", "c.toml"), "put it under [agent]"), (("deploy", "app", "rollback"), "the bad release"),
                                (("images", "setup", "--root", "nope"), "nope does not exist"), (("releases", "app"), "`p2p publish` prints"),
                                (("list", "--agent", "127.0.0.1:1"), "write tcp://127.0.0.1:1"),
                                (("fetch", "p2p://" + "A" * 43 + "#" + "A" * 43, "--no-agent", "--stall-timeout", "0.1"), "`p2p grant`")):
            result = self.run_p2p(*arguments)
            self.assertNotEqual(result.wait(), OK)
            self.assertIn(text, result.error_text())

    def test_a_dry_run_warns_of_a_trailing_slash(self):
        for name in ("tree", "copy"):
            (self.folder / name).mkdir()
        self.write("tree/file", "text")
        _, link = self.seed(self.folder / "tree")
        result = self.run_p2p("fetch", link, "-o", "copy/", "--update", "--dry-run")
        self.assertEqual(result.wait(), OK, result.error_text())
        self.assertIn("without a trailing '/'", result.error_text())

    def test_an_unknown_command_with_json_prints_an_error_event(self):
        result = self.run_p2p("lsit", "--json")
        self.assertEqual((result.wait(), [each["event"] for each in result.json_lines()]), (USAGE, ["error"]))

    def test_a_wrong_value_is_answered_in_plain_words(self):
        for arguments, text in ((("fetch", "x", "--copy", "hardlink"),
                                 "--copy: 'hardlink' is not valid. Use auto, clone, link, copy or none."),
                                (("seed", "x", "--threads", "99"), "--threads: '99' is not an integer from 1 to 64."),
                                (("seed", "x", "--threads", "two"), "--threads: 'two' is not an integer from 1 to 64."),
                                (("--log-format", "xml", "gc"), "--log-format: 'xml' is not valid. Use text or json."),
                                (("fetch", "x", "--stall-timeout", "long"), "--stall-timeout: invalid duration 'long'"),
                                (("agent", "--max-idle", "30"), "--max-idle: 30 needs a unit; write 30d"),
                                (("fetch",), "`p2p fetch` needs LINK"), (("keys",), "needs a command: list, add, use or remove"),
                                (("seed", "x", "--listen"), "'--listen' needs a value"),
                                (("gc", "now"), "`p2p gc` takes no argument: remove 'now'."),
                                (("seed", "x", "--zone", "a", "--zone", "b"), "--zone: given 2 times, but takes one value."),
                                (("tracker", "--cluster-key", ""), "--cluster-key: the value is empty"),
                                (("tracker", "--cluster-key=", "--http", ":0"), "--cluster-key: the value is empty")):
            with self.subTest(arguments=arguments):
                self.assertIn(text, self.refused(*arguments))

    def test_an_empty_path_is_named_as_such(self):
        for command in ("seed", "inspect"):
            self.assertIn("a path is empty", self.refused(command, ""))

    def test_help_is_found_wherever_it_is_looked_for(self):
        whole, fetch = self.run_p2p("--help").out, self.run_p2p("fetch", "--help").out
        self.assertEqual(self.run_p2p("help").out, whole)
        for arguments in (("help", "fetch"), ("fetch", "help")):
            self.assertEqual(self.run_p2p(*arguments).out, fetch)
        self.assertIn("[env: P2P_LINK]", "\n".join(fetch[:-1]))
        self.assertEqual(self.run_p2p().out, whole)
        self.assertIn("Unknown command 'fetsh'", self.refused("help", "fetsh"))

    def test_what_stands_where_host_and_port_are_wanted_is_understood_or_named(self):
        self.write("x", "x")
        self.assertIn("leave out the 'http://'", self.refused("seed", "x", "--tracker", "http://tracker.example:7000"))
        self.assertIn("write it like [::1]:7000", self.refused("seed", "x", "--join", "::1"))
        self.assertIn("an IP address of this host is required", self.refused("tracker", "--listen", "host.example:0"))
        for place in ("localhost", "", "*", "127.0.0.1", "[::]"):
            port = free_port()
            self.assertIn(f":{port}", self.tracker_says("--listen", f"{place}:{port}", "--http", f"{place}:0"))
        port = free_port()
        self.assertIn(f":{port}", self.tracker_says("--listen", port))


class Files(Typed):
    def test_a_configuration_is_read_as_editors_and_people_write_it(self):
        port = free_port()
        plain = f'[tracker]\nlisten = "127.0.0.1:{port}"\nhttp-host = []\n'
        for name, text in {"plain": plain, "crlf": plain.replace("\n", "\r\n"), "mark": "\ufeff" + plain,
                           "utf-16": plain.encode("utf-16"), "latin-1": plain.encode() + b"# B\xfcro\n",
                           "unquoted": f"[tracker]\nlisten = 127.0.0.1:{port}\n", "semicolon": "; note\n" + plain,
                           "case": f'[Tracker]\nListen = "127.0.0.1:{port}"\n',
                           "common": plain + 'verbose = true\nquiet = false\n'}.items():
            with self.subTest(name):
                self.assertIn(f"127.0.0.1:{port}", self.tracker_says("--config", self.write("c.toml", text)))

    def test_what_is_there_twice_is_a_list_or_told(self):
        config = self.write("c.toml", '[tracker]\nlisten = "127.0.0.1:0"\nlisten = "127.0.0.1:1"\nhttp = "127.0.0.1:0"\n'
                                      'http-host = "a.example"\nhttp-host = "b.example"\n')
        tracker = self.start("tracker", "--config", config)
        tracker.wait_line(tracker.err, lambda line: "listen is already set in line 2" in line)
        self.assertNotIn("http-host", tracker.wait_line(tracker.err, lambda line: "tracking on" in line))

    def test_flags_that_all_commands_have_may_stand_in_any_section(self):
        config = self.write("c.toml", '[tracker]\nlisten = "127.0.0.1:0"\nlog-format = "json"\n')
        self.assertEqual(json.loads(self.tracker_says("--config", config))["level"], "info")

    def test_the_variable_for_the_configuration_is_read_as_the_flag_is(self):
        key = self.folder / "key"
        self.run_p2p("keygen", "-o", key)
        config = self.write("c.toml", f'[tracker]\nlisten = "127.0.0.1:0"\ncluster-key = "{key}"\n')
        self.assertIn("cluster key required", self.tracker_says(env={"P2P_CONFIG": str(config)}))
        self.assertIn("P2P_CONFIG: cannot read missing.toml", self.refused("tracker", env={"P2P_CONFIG": "missing.toml"}))
        self.assertIn("--config: cannot read .", self.refused("tracker", "--config", "."))

    def test_a_mistake_is_told_with_its_place(self):
        for line, text in (('threads = "many"', "line 2 of c.toml, threads: 'many' is not an integer from 1 to 64"),
                           ('max-size = "12 bananas"', "line 2 of c.toml, max-size: invalid size"),
                           ('cluster-key = ""', "line 2 of c.toml, cluster-key: the value is empty"),
                           ("cluster-key = []", "line 2 of c.toml, cluster-key: the value is empty"),
                           ('zoen = "x"', "line 2 of c.toml, --config: unknown flag agent.zoen\nDid you mean 'zone'?")):
            self.write("c.toml", f"[agent]\n{line}\n")
            with self.subTest(line):
                self.assertIn(text, self.refused("agent", "--config", "c.toml", "--store", "s", "--socket", "sock"))
        self.assertIn("P2P_THREADS: 'many' is not an integer", self.refused("agent", env={"P2P_THREADS": "many"}))

    def test_a_reload_says_what_was_read_and_what_does_not_count(self):
        own = ("--store", "s", "--socket", "sock", "--listen", "127.0.0.1:0")
        agent = self.start("agent", *own)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        agent.process.send_signal(signal.SIGHUP)
        agent.wait_line(agent.err, lambda line: "nothing to reload" in line)
        agent.stop()
        config = self.write("c.toml", '[agent]\nmax-size = "1GiB"\n')
        agent = self.start("agent", *own, "--config", config, "--max-size", "2GiB")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        agent.process.send_signal(signal.SIGHUP)
        agent.wait_line(agent.err, lambda line: "max-size in line 2 of" in line and "the command line overrides it" in line)

    def test_a_size_that_can_hardly_be_meant_is_questioned(self):
        agent = self.start("agent", "--store", "s", "--socket", "sock", "--listen", "127.0.0.1:0", "--max-size", "200")
        agent.wait_line(agent.err, lambda line: "did you mean 200GiB?" in line)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)

    def test_key_files_are_read_as_editors_write_them(self):
        self.run_p2p("keygen", "-o", "key")
        key = (self.folder / "key").read_text()
        for name, text in {"mark": "\ufeff" + key, "utf-16": key.encode("utf-16"), "crlf": key.replace("\n", "\r\n"),
                           "latin-1": b"# B\xfcro\n" + key.encode(), "quotes": '"' + key.replace("\n", '"\n'),
                           "curly": "\u201c" + key.replace("\n", "\u201d\n")}.items():
            with self.subTest(name):
                self.assertEqual(self.run_p2p("keys", "list", self.write(name, text)).out,
                                 self.run_p2p("keys", "list", "key").out)


class OneEnvironment(Typed):
    def test_each_command_takes_what_makes_sense_for_it(self):
        source = self.random_file("source.bin", 100_000)
        _, link = self.seed(source)
        host = {"P2P_STORE": str(self.folder / "store"), "P2P_STORE_PASSWORD_FILE": "none", "P2P_HTTP_HOST": "host.example",
                "P2P_LINK": link, "P2P_THREADS": "", "P2P_OUTPUT": str(self.folder) + "/", "P2P_ADVERTISE": "host.example:7947",
                "P2P_TRACKER_LISTEN": "127.0.0.1:0", "P2P_AGENT_LISTEN": "127.0.0.1:0", "P2P_SOCKET": "sock"}
        self.assertIn("open to all", self.tracker_says(env=host))
        agent = self.start("agent", env=host)
        self.assertIn(str(self.folder / "store"), agent.wait_line(agent.err, lambda line: "an agent with" in line))
        other = self.random_file("other.bin", 1000)
        seeder = self.start("seed", other, "--no-agent", "--listen", "127.0.0.1:0", env=host)
        self.assertNotEqual(seeder.first_line().split("/")[2], link.split("/")[2])
        again = self.start("seed", source, "--no-agent", "--listen", "127.0.0.1:0", env=host)
        self.assertEqual(again.first_line().split("#")[1], link.split("#")[1])
        member = self.start("node", "--gossip", "127.0.0.1:0", env=host)
        member.first_line()
        self.assertEqual(len(self.run_p2p("keygen", env=host).out[0]), 43)
        # The key is for the daemons; the agent has it.
        through = host | {"P2P_AGENT": "sock", "P2P_CLUSTER_KEY": "none", "P2P_OUTPUT": "got", "P2P_JSON": "1"}
        self.assert_fetched(self.run_p2p("fetch", env=through), source, self.folder / "got")

    def test_the_agent_does_what_only_its_own_variables_speak_against(self):
        self.run_p2p("keygen", "-o", "key")
        source = self.random_file("source.bin", 100_000)
        host = {"XDG_RUNTIME_DIR": str(self.folder / "run"), "P2P_LISTEN": reserved_address(), "P2P_CLUSTER_KEY": "key",
                "P2P_UP_LIMIT": "100MB/s"}
        (self.folder / "run/p2p").mkdir(parents=True)
        agent = self.start("agent", "--store", "store", "--socket", "run/p2p/agent.sock", env=host)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        seeded = self.run_p2p("seed", source, env=host)
        self.assertIn("the agent seeds", seeded.error_text())
        result = self.run_p2p("fetch", seeded.out[0], "-o", "got", "--json", env=host)
        self.assert_fetched(result, source, self.folder / "got")
        self.assertIn("which the agent seeds", result.error_text())
        # The agent has no such setting, so it cannot be meant for it.
        alone = self.run_p2p("fetch", seeded.out[0], "-o", "alone", env=host | {"P2P_LISTEN": "", "P2P_GOSSIP": "127.0.0.1:0"})
        self.assert_fetched(alone, source, self.folder / "alone")
        self.assertIn("running without the agent: P2P_GOSSIP is set", alone.error_text())

    def test_the_name_for_one_command_counts_more(self):
        env = {"P2P_LISTEN": "127.0.0.1:1", "P2P_TRACKER_LISTEN": "127.0.0.1:0"}
        self.assertIn("tracking on 127.0.0.1:", self.tracker_says(env=env))


class Places(Typed):
    def test_an_agent_makes_the_folder_of_its_socket(self):
        home = self.folder / "home"
        home.mkdir()
        self.folder.chmod(0o755)
        home.chmod(0o777)
        # Root's agent would listen in /run/p2p, which is this host's.
        user = {"user": 65534, "group": 65534, "extra_groups": []} if os.geteuid() == 0 else {}
        for run, socket in ((None, ".local/state/p2p/agent.sock"), (home / "run", "run/p2p/agent.sock")):
            env = {"HOME": str(home)} | ({"XDG_RUNTIME_DIR": str(run)} if run else {})
            with self.subTest(socket), subprocess.Popen([BINARY, "agent", "--listen", "127.0.0.1:0", "--store", "store"], env=env,
                                                        cwd=home, stderr=subprocess.PIPE, text=True, **user) as agent:
                try:
                    self.assertIn(f"{home}/{socket} for this host", next(line for line in agent.stderr if "closed the store" not in line))
                    status = subprocess.run([BINARY, "status"], env=env, capture_output=True, text=True, **user)
                    self.assertIn(f"{home}/store", status.stdout, status.stderr)
                finally:
                    agent.terminate()

    def test_a_home_that_cannot_be_written_is_no_hindrance(self):
        source = self.random_file("source.bin", 2_000_000)
        env = {"HOME": "/proc/nonexistent", "XDG_STATE_HOME": ""}
        seeder = self.start("seed", source, "--no-agent", "--listen", "127.0.0.1:0", env=env)
        link = seeder.first_line()
        result = self.run_p2p("fetch", link, "-o", "got", "--no-agent", env=env)
        self.assert_fetched(result, source, self.folder / "got")


if __name__ == "__main__":
    unittest.main()
