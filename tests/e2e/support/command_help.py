"""The commands and flags of p2p as --help-all says them: what completions and manual pages are compared with."""

import dataclasses
import re
import subprocess

from tests.kit.harness import BINARY


@dataclasses.dataclass
class Command:
    words: list  # without p2p
    help: str
    arguments: list
    flags: list  # its own long ones
    values: dict  # the placeholders of those that take a value
    global_flags: list  # of the commands above it
    commands: list


_texts = {}  # by command; the whole tree takes some forty processes


def command_help(env, words=()):
    if words not in _texts:
        _texts[words] = subprocess.run([BINARY, *words, "--help-all"], env={**env, "COLUMNS": "10000"}, capture_output=True, text=True,
                                       check=True).stdout
    text = _texts[words]
    sections = dict(re.findall(r"^(\S.*):\n((?:  .*\n)+)", text, re.M))
    outer, arguments, _ = (sections.pop(title, "") for title in ("Global flags", "Arguments", "Example"))
    own = "".join(sections.values())
    flag = r"^  (?:-\w, |    )(--[\w-]+)(?: (\S+))?\s+(.*)"
    flags = re.findall(flag, own, re.M)
    return Command(list(words), text.splitlines()[0], re.findall(r"^  ([A-Z-]+)", arguments, re.M), [name for name, _, _ in flags],
                   {name: value for name, value, _ in flags if value},
                   [name for name, _, _ in re.findall(flag, outer, re.M)],
                   [command_help(env, (*words, name)) for name in re.findall(r"^  ([a-z][\w-]*)", own, re.M)])


def all_commands(command):
    return [command] + [below for one in command.commands for below in all_commands(one)]
