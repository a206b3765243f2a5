"""Renamed flags: the old name works in files and variables, and --patience also on the command line.

An invalid value shows which setting was taken.
"""

import signal
import unittest

from tests.e2e.support.command_help import all_commands, command_help
from tests.kit.harness import USAGE, EndToEnd

RENAMED = {"--canary": "--first", "--bake-time": "--well-for", "--rollback": "--back", "--stall-timeout": "--patience", "--threads": "--lanes"}


def variable(*words):
    return "_".join(["P2P", *words]).replace("--", "").replace("-", "_").upper()


class OldNames(EndToEnd):
    def error(self, *arguments, config="", **env):
        (self.folder / "c.toml").write_text(config)
        result = self.run_p2p(*arguments, "--config", "c.toml", env=env)
        self.assertEqual(result.wait(), USAGE, result.error_text())
        return result.error_text()

    def test_only_patience_is_still_a_flag(self):
        found = {}
        for command in all_commands(command_help(self.env)):
            self.assertEqual(command.old_names, {flag: "--patience" for flag in command.flags if flag == "--stall-timeout"})
            found |= command.old_names
        self.assertEqual(found, {"--stall-timeout": "--patience"})
        self.assertIn("--stall-timeout: ", self.error("publish", "app", "--patience", "x"))

    def test_a_deleted_flag_names_the_new_one(self):
        for flag in ("--canary", "--bake-time", "--rollback", "--threads"):
            for words in ([RENAMED[flag], "5"], [RENAMED[flag] + "=5"]):
                self.assertIn(f"Unknown flag '{RENAMED[flag]}' for `p2p publish`. Did you mean '{flag}'?", self.error("publish", "app", *words))

    def test_both_names_work_in_files_and_variables(self):
        for flag in ("--bake-time", "--stall-timeout", "--threads"):
            for name in (flag, RENAMED[flag]):
                with self.subTest(name):
                    self.assertIn(f"line 2 of c.toml, {flag[2:]}: ", self.error("publish", "app", config=f'[publish]\n{name[2:]} = "x"'))
                    own = variable("publish", name)
                    self.assertIn(f"{own}: ", self.error("publish", "app", **{own: "x"}))
                    shared = variable(name)
                    self.assertIn(f"{shared}: ", self.error("publish", "app", **{shared: "x"}))

    def test_canary_and_rollback(self):
        publish = ("publish", "app", "--key", "none")
        for canary, rollback in (("--canary", "--rollback"), ("--first", "--back")):
            self.assertIn("--canary takes", self.error(*publish, config=f'[publish]\n{rollback[2:]} = true\n{canary[2:]} = "5"'))
            self.assertIn("--canary takes", self.error(*publish, "--rollback", **{variable("publish", canary): "5"}))
        self.assertIn("--canary takes", self.error(*publish, "--rollback", P2P_FIRST="5"))

    def test_a_follower_inherits_both_names_from_fetch(self):
        for name in ("threads", "lanes"):
            self.assertIn("line 2 of c.toml", self.error("follow", "x", config=f"[fetch]\n{name} = 99", P2P_LANES="98"))
            inherited, own = variable("fetch", name), variable("follow", name)
            self.assertIn(f"{inherited}: '99'", self.error("follow", "x", P2P_LANES="98", **{inherited: "99"}))
            self.assertIn(f"{own}: '97'", self.error("follow", "x", config="[fetch]\nthreads = 99", **{own: "97"}))

    def test_both_names_at_once(self):
        self.assertIn("--stall-timeout: given 2 times", self.error("fetch", "x", "--patience", "1", "--stall-timeout", "2"))
        self.assertIn("'99'", self.error("agent", config="[agent]\nlanes = 99\nthreads = 98"))
        self.assertIn("'97'", self.error("agent", "--threads", "97", config="[agent]\nlanes = 98"))
        self.assertIn("P2P_AGENT_THREADS: '98'", self.error("agent", P2P_AGENT_LANES="99", P2P_AGENT_THREADS="98"))
        self.assertIn("P2P_THREADS: '98'", self.error("agent", P2P_LANES="99", P2P_THREADS="98"))
        self.assertIn("P2P_AGENT_LANES: '99'", self.error("agent", P2P_AGENT_LANES="99", P2P_THREADS="98"))

    def test_a_reload_takes_the_other_name_for_the_same_setting(self):
        config = self.folder / "c.toml"
        config.write_text("[agent]\nlanes = 1\n")
        agent = self.start("agent", "--store", "s", "--socket", "sock", "--listen", "127.0.0.1:0", "--config", config)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        config.write_text("[agent]\nthreads = 1\n")
        agent.process.send_signal(signal.SIGHUP)
        agent.wait_line(agent.err, lambda line: str(config) in line)
        self.assertNotRegex(agent.error_text(), "threads|lanes")
        config.write_text("[agent]\nlanes = 2\n")
        agent.process.send_signal(signal.SIGHUP)
        agent.wait_line(agent.err, lambda line: "threads has changed" in line)


if __name__ == "__main__":
    unittest.main()
