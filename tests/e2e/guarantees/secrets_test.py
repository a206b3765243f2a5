"""No message contains a secret, whichever argument, variable or configuration key it was put into."""

import concurrent.futures
import json
import os
import pathlib
import re
import subprocess
import tempfile
import unittest

from tests.e2e.support.command_help import all_commands, command_help
from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY, OK, EndToEnd, Process
from tests.kit.waiting import DEADLINE

KEY = "q7Zk2LmX9vBn4RtY8wCe1HsJ6uDf3GaP0oNi5KxVbTQ"
DASHED_KEY = "-Wd4_hR8yNc2Ep6-LzA1sVm9Xo3Jt7Bq5GkU0fYiCeM"
PASSWORD = "zebra7quartz!mango"
ID = "Hn3Vb8Qe1Tz6Ky0Mw5Rc9Xa2Lp7Df4Sg_Ju-Bo3NiEw"
LINK = f"p2p://{ID}/s=127.0.0.1:1#{KEY}"
SECRETS = {
    "cluster key": DASHED_KEY,
    "publisher key": f"p2p publisher 1\nroot {'0' * 64}\nserial 1\nappointed {'0' * 128}\nsigner {KEY}\nnames {DASHED_KEY}",
    "root key": f"p2p publisher root 1\nkey {KEY}\nnames {DASHED_KEY}",
    "link": LINK,
    "URL": f"https://me:{PASSWORD}@127.0.0.1:1/file",
    "redis URL": f"redis://:{PASSWORD}@127.0.0.1:1",
}
LEAK = re.compile("|".join(re.escape(secret[at:at + 10]) for secret in (KEY, DASHED_KEY, PASSWORD)
                           for at in range(len(secret) - 9)), re.I)

# Valid values for the other arguments, so that a command gets as far as using the secret.
OTHER_LINK = f"p2p://{ID}/s=127.0.0.1:1#{'A' * 43}"
POSITIONALS = {"LINK": OTHER_LINK, "LINK-OR-PATH": "../data", "PATH": "../data", "FILE": "../cluster.key", "DIR": ".",
               "NAME-LINK": f"p2p://app@{ID}/t=127.0.0.1:1#{'A' * 43}"}
FLAGS = {"publish": {"--key": "../publisher.key", "--tracker": "127.0.0.1:1"}, "follow": {"--into": "app"},
         "agent": {"--store": "store", "--socket": "socket"}, "node": {"--gossip": "127.0.0.1:0"},
         "members": {"--join": "127.0.0.1:1"}, "images setup": {"--root": "."}}
# Some secrets are taken for host names. There is no route here, and no socket of a resolver or an agent.
ISOLATED = ["-rmn", "sh", "-ec", 'ip link set lo up; mount -t tmpfs none /run; echo ready; exec sleep 3600']
# A command that accepts the value may run for ever. It is stopped once it sleeps at so many polls in a row.
IDLE_POLLS, POLL_SECONDS = 4, 0.05


def cases_of(command, positionals):
    """Yields (arguments, variables, configuration) with a secret in each place that the command has."""
    def line(skip=None, values=None):
        flags = [f"{flag}={value}" for flag, value in FLAGS.get(" ".join(command.words), {}).items() if flag != skip]
        flags += [flag for flag in ("--json", "--dry-run") if flag in command.flags]
        return [*command.words, *flags, *(values or valid)]

    valid = [POSITIONALS.get(name, "app") for name in positionals]
    kinds = list(SECRETS.values())
    for secret in [KEY, *kinds]:
        for at in range(len(valid) + 1):
            yield line(values=[*valid[:at], secret, *valid[at + 1:]]), {}, None
    for number, flag in enumerate(flag for flag in command.flags if flag not in ("--help", "--help-all")):
        others = line(skip=flag) or ["list"]
        for secret in kinds:
            yield [*others, f"{flag}={secret}"], {}, None
        # These take the same path after parsing, so one kind for each flag is enough.
        secret, name = kinds[number % len(kinds)], flag[2:]
        yield others, {"P2P_" + name.upper().replace("-", "_"): secret}, None
        yield others, {}, f"{'.'.join([*command.words, name])} = {json.dumps(secret)}\n"


class Secrets(EndToEnd):
    def setUp(self):
        super().setUp()
        self.random_file("data", 10)
        self.assertEqual(self.run_p2p("keygen", "--publisher", "-o", "publisher.key").wait(), OK)
        self.assertEqual(self.run_p2p("keygen", "-o", "cluster.key").wait(), OK)
        holder = Process(ISOLATED, self.env, self.folder, "unshare", "unshare")
        self.enterContext(holder.process)
        self.addCleanup(holder.stop)
        holder.first_line()
        self.enter = ["nsenter", "-t", str(holder.process.pid), "-U", "-m", "-n", "--preserve-credentials"]

    def messages(self, arguments, variables=None, configuration=None, may_stay=False):
        """The command's stderr, and the error events on its stdout."""
        home = tempfile.mkdtemp(dir=self.folder)
        env = {**self.env, "P2P_VERBOSE": "1", "P2P_STALL_TIMEOUT": "100ms", **(variables or {})}
        env.update(dict.fromkeys(("HOME", "TMPDIR", "XDG_STATE_HOME", "XDG_CACHE_HOME", "XDG_RUNTIME_DIR"), home))
        if configuration:
            pathlib.Path(home, "p2p.toml").write_text(configuration)
            env["P2P_CONFIG"] = "p2p.toml"
        with subprocess.Popen([*self.enter, f"--wd={home}", BINARY, *arguments], env=env, text=True, errors="replace",
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            idle = 0
            for _ in range(int(DEADLINE / POLL_SECONDS)):
                try:
                    out, err = process.communicate(timeout=POLL_SECONDS)
                    return err + "".join(line for line in out.splitlines() if '"error"' in line)
                except subprocess.TimeoutExpired:
                    idle = idle + 1 if ") S " in pathlib.Path(f"/proc/{process.pid}/stat").read_text() else 0
                    if may_stay and idle == IDLE_POLLS:
                        process.kill()
            process.kill()
        self.fail(f"{arguments} does not end")

    def test_every_kind_of_secret_in_every_place(self):
        cases = [(["list"], {}, form % secret) for secret in SECRETS.values()
                 for form in ("%s\n", "[%s]\n", '"%s" = 1\n', "[list]\nagent = %s\n")]
        for command in all_commands(command_help(self.env)):
            cases += cases_of(command, command.arguments)
        with concurrent.futures.ThreadPoolExecutor(min(16, 4 * os.cpu_count())) as pool:
            said = list(pool.map(lambda case: self.messages(*case, may_stay=True), cases))
        leaks = [f"{case}: {line}" for case, text in zip(cases, said) for line in text.splitlines() if LEAK.search(line)]
        self.assertFalse(len(leaks), "\n".join(leaks))
        self.assertGreater(sum("[redacted]" in text for text in said), len(cases) // 4)

    def test_a_key_in_place_of_a_path_is_called_that(self):
        publish = ["publish", "app", "../data", "--tracker", "127.0.0.1:1"]
        for case in (([*publish, "--key", (self.folder / "publisher.key").read_text()],),
                     (["seed", "../data", "--cluster-key", KEY + "\n"],),
                     (["tracker"], {}, f'[tracker]\ncluster-key = "{KEY}"\n'),
                     (["keys", "list", KEY],),
                     (["keygen", "--publisher", "-o", "new.key", "--root", SECRETS["root key"]],)):
            self.assertIn("a key was given in place of a path", self.messages(*case))

    def test_a_password_in_place_of_its_file_is_not_repeated(self):
        said = self.messages(["tracker", "--store", "redis://127.0.0.1:1", "--store-password-file", "hunter2"])
        self.assertIn("not the password", said)
        self.assertNotIn("hunter2", said)

    def test_ids_and_paths_stay_readable(self):
        for path in ("0123456789abcdef" * 4, "models/Meta-Llama-3-70B-Instruct-quantized-int8-v4", f"p2p://{ID}"):
            self.assertIn(path, self.messages(["keys", "list", path]))

    def test_the_deploy_script_repeats_no_secret(self):
        script = ROOT / "tools/deploy/deploy.sh"
        (self.folder / "hosts").write_text("host\n")
        for secret in SECRETS.values():
            done = subprocess.run([*self.enter, script, self.folder / "hosts", "install", "--key", secret], env=self.env,
                                  capture_output=True, text=True)
            self.assertIn("cannot read the file", done.stderr)
            self.assertNotRegex(done.stderr, LEAK)


if __name__ == "__main__":
    unittest.main()
