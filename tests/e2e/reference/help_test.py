"""--help: its groups, and how it fits a terminal."""

import fcntl
import os
import pty
import re
import struct
import subprocess
import termios
import unittest

from tests.e2e.support.command_help import all_commands, command_help
from tests.kit.harness import BINARY, EndToEnd


def split_examples(text):
    """The text without its examples, and the examples."""
    examples = re.search(r"^Example:\n(  .*\n)+", text, re.M)[0]
    return text.replace(examples, ""), examples


def width(text):
    return max(map(len, text.splitlines()))


class Help(EndToEnd):
    def setUp(self):
        super().setUp()
        self.env.pop("COLUMNS", None)

    def help(self, *words, **variables):
        return subprocess.check_output([BINARY, *words, "--help"], env=self.env | variables, text=True)

    def on_terminal(self, columns, **variables):
        master, terminal = pty.openpty()
        self.addCleanup(os.close, master)
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 24, columns, 0, 0))
        subprocess.run([BINARY, "list", "--help"], env=self.env | variables, stdout=terminal, check=True)
        os.close(terminal)
        text = b""
        while not text.endswith(b"p2p list\r\n"):
            text += os.read(master, 65536)
        return text.decode().replace("\r", "")

    def test_every_width_has_the_same_words_and_whole_examples(self):
        for command in all_commands(command_help(self.env)):
            wide, examples = split_examples(self.help(*command.words, COLUMNS="10000"))
            self.assertLessEqual(width(examples), 80, command.words)
            self.assertIn(" ".join(["p2p", *command.words[:1]]), examples)
            for columns in (40, 66, 80):
                with self.subTest(command=command.words, columns=columns):
                    text, same = split_examples(self.help(*command.words, COLUMNS=str(columns)))
                    self.assertEqual((text.split(), same), (wide.split(), examples))
                    self.assertLessEqual(width(text), columns)

    def test_the_width_is_columns_or_the_terminal_or_80(self):
        self.assertEqual(self.on_terminal(50), self.help("list", COLUMNS="50"))
        self.assertEqual(self.on_terminal(50, COLUMNS="120"), self.help("list", COLUMNS="120"))
        self.assertEqual(self.on_terminal(0), self.help("list", COLUMNS="80"))
        for columns in ("", "0", "-1", "wide", "9" * 30):
            self.assertEqual(self.help("list", COLUMNS=columns), self.help("list", COLUMNS="80"))
        self.assertEqual(self.help("list", COLUMNS="1"), self.help("list", COLUMNS="30"))

    def test_the_help_of_a_command_is_short_and_names_every_flag(self):
        for command in all_commands(command_help(self.env))[1:]:
            with self.subTest(command=command.words):
                text = self.help(*command.words)
                self.assertLessEqual(text.count("\n"), 55)
                self.assertEqual({*command.flags, *command.global_flags} - {"--help", *text.split()}, set())

    def test_a_selection_flag_works_or_its_error_names_one_that_does(self):
        selectors = {"--only", "--except", "--exclude"}
        for command in all_commands(command_help(self.env)):
            own = selectors.intersection(command.flags)
            for flag in selectors - own if own else ():
                with self.subTest(command=command.words, flag=flag):
                    self.assertRegex(self.run_p2p(*command.words, f"{flag}=x").error_text(), "|".join(own))

    def test_flags_and_commands_are_grouped(self):
        sections = dict(re.findall(r"^(\S.*):\n((?:  .*\n)+)", self.help("fetch", "--help-all"), re.M))
        self.assertEqual(list(sections)[:2], ["Arguments", "Common flags"])
        self.assertTrue(sections["Common flags"].startswith("  -o, --output PATH"))
        self.assertIn("--up-limit RATE", sections["Rate limits and threads"])
        self.assertIn("--agent SOCKET", sections["Agent"])
        self.assertEqual(re.findall(r"^(\S.*):$", self.help("list"), re.M), ["Flags", "Global flags", "Example"])
        self.assertIn("\nTransfer files:\n  seed ", self.help())


if __name__ == "__main__":
    unittest.main()
