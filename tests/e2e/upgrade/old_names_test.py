"""The former name of a flag is refused on the command line, in files and in variables. The error names the new one."""

import signal
import unittest

from tests.kit.harness import OK, USAGE, EndToEnd

RENAMED = {"--canary": "--first", "--bake-time": "--well-for", "--rollback": "--back", "--stall-timeout": "--patience", "--threads": "--lanes"}


def variable(*words):
    return "_".join(["P2P", *words]).replace("--", "").replace("-", "_").upper()


class OldNames(EndToEnd):
    def error(self, *arguments, config="", **env):
        (self.folder / "c.toml").write_text(config)
        result = self.run_p2p(*arguments, "--config", "c.toml", env=env)
        self.assertEqual(result.wait(), USAGE, result.error_text())
        return result.error_text()

    def test_on_the_command_line(self):
        for flag, old in RENAMED.items():
            for words in ([old, "5"], [old + "=5"]):
                self.assertIn(f"Unknown flag '{old}' for `p2p publish`. Did you mean '{flag}'?", self.error("publish", "app", *words))

    def test_in_a_file(self):
        for flag, old in RENAMED.items():
            self.assertRegex(self.error("publish", "app", config=f'[publish]\n{old[2:]} = "5"'),
                             rf"line 2 of c.toml.*unknown flag publish.{old[2:]}\s+Did you mean '{flag[2:]}'\?")

    def test_in_a_variable(self):
        for flag in ("--canary", "--bake-time", "--stall-timeout", "--threads"):
            for command in ((), ("publish",)):
                old, new = variable(*command, RENAMED[flag]), variable(*command, flag)
                self.assertIn(f"{old} is no longer supported; rename it to {new}", self.error("publish", "app", **{old: "5"}))

    def test_in_a_setting_that_a_follower_inherits_from_fetch(self):
        self.assertIn("Did you mean 'threads'?", self.error("follow", "x", config="[fetch]\nlanes = 2"))
        self.assertIn("P2P_FETCH_LANES is no longer supported; rename it to P2P_FETCH_THREADS", self.error("follow", "x", P2P_FETCH_LANES="2"))

    def test_a_variable_without_effect_is_ignored(self):
        """The invalid value shows which setting was taken."""
        self.assertIn("'98'", self.error("agent", "--threads", "98", P2P_LANES="2"))
        self.assertIn("'98'", self.error("agent", config="[agent]\nthreads = 98", P2P_LANES="2"))
        self.assertIn("P2P_THREADS: '98'", self.error("agent", P2P_LANES="2", P2P_THREADS="98"))
        self.assertIn("P2P_AGENT_THREADS: '98'", self.error("agent", P2P_AGENT_LANES="2", P2P_AGENT_THREADS="98"))
        self.assertEqual(self.run_p2p("keygen", "-o", "key", env={"P2P_LANES": "2", "P2P_PATIENCE": "2"}).wait(), OK)

    def test_a_variable_that_would_override_the_new_name_is_refused(self):
        self.assertIn("P2P_AGENT_LANES is no longer supported", self.error("agent", P2P_AGENT_LANES="2", P2P_THREADS="98"))

    def test_a_reload_names_the_new_key_and_the_agent_goes_on(self):
        config = self.folder / "c.toml"
        config.write_text("[agent]\nthreads = 1\n")
        agent = self.start("agent", "--store", "s", "--socket", "sock", "--listen", "127.0.0.1:0", "--config", config)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)

        config.write_text("[agent]\nlanes = 1\n")
        agent.process.send_signal(signal.SIGHUP)
        agent.wait_line(agent.err, lambda line: "Did you mean 'threads'?" in line)
        self.assertEqual(self.run_p2p("status", "--agent", "sock").wait(), OK)


if __name__ == "__main__":
    unittest.main()
