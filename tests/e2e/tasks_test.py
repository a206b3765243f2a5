"""Runs the examples of docs/tasks.md on loopback. Each test is named after a heading, and must run all commands below it, in order."""

import contextlib
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import tarfile
import unittest

from harness import BINARY, OK, EndToEnd, Process, free_port
from hosts import wait_until

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs/tasks.md"


def examples():
    """The lines of the page's code blocks, by the name of the test that runs them."""
    found, test, in_block = {}, None, False
    for line in PAGE.read_text().splitlines():
        if line.lstrip().startswith("```"):
            in_block = not in_block
        elif in_block and line:
            found.setdefault(test, []).append(line)
        elif line.startswith("#"):
            test = "_".join(["test", *re.findall(r"\w+", line.lower())])
    return found


def close_pipeline(shell):
    if shell.process.poll() is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.process.pid, signal.SIGKILL)
    shell.close()


class Page(unittest.TestCase):
    def test_every_section_with_examples_has_a_test(self):
        self.assertCountEqual(examples(), unittest.defaultTestLoader.getTestCaseNames(Tasks))

    def test_no_example_is_outside_a_code_block(self):
        self.assertEqual(re.findall(r"`[^`\n]*\bp2p \w+ [^`\n]+`", PAGE.read_text()), [], "move these into a code block, so that they are run")


class Tasks(EndToEnd):
    def setUp(self):
        super().setUp()
        self.lines = examples()[self._testMethodName]
        for name in ("bin", "here", "there", "tracker", "host"):
            (self.folder / name).mkdir()
        (self.folder / "bin/p2p").symlink_to(os.path.abspath(BINARY))
        self.here, self.there, self.srv = (self.folder / name for name in ("here", "there", "srv"))
        self.source = self.here / "FOLDER"
        for name in ("model-00001.bin", "model-00005.bin", "tokenizer/vocabulary"):
            self.random_file(self.source / name, 200_000)
        (self.source / "config.json").write_text('{\n"version": 2\n}\n')
        self.address = f"127.0.0.1:{free_port()}"
        self.values = {"0.0.0.0:7000": self.address, "tracker.example:7000": self.address, "/srv": str(self.srv)}
        self.socket = str(self.folder / "agent.sock")
        self.env.update(PATH=f"{self.folder / 'bin'}:{self.env['PATH']}", P2P_LISTEN="127.0.0.1:0", P2P_NO_AGENT="true")

    def tearDown(self):
        self.assertEqual(self.lines, [], "these examples were not run")

    def start_next(self):
        """Starts the next example in the folder of its prompt's host, by default `there`. Only `host` uses an agent."""
        prompt, command = self.lines.pop(0).split("$ ", 1)
        home = self.folder / (prompt or "there")
        command = re.sub("|".join(map(re.escape, self.values)), lambda match: shlex.quote(self.values[match[0]]), command)
        env = {**self.env, "XDG_STATE_HOME": str(home / "state")}
        if prompt == "host":
            env.update(P2P_NO_AGENT="", P2P_SOCKET=self.socket, P2P_AGENT=self.socket, P2P_MIN_FREE="0")
        shell = Process(["-o", "pipefail", "-c", command], env, home, "bash", "bash", start_new_session=True)
        self.addCleanup(close_pipeline, shell)
        return shell

    def run_next(self):
        """Runs the next example to its end, and returns its stdout."""
        shell = self.start_next()
        self.assertEqual(shell.wait(), OK, f"{shell.process.args[-1]}\n{shell.error_text()}")
        return "\n".join(filter(None, shell.out))

    def seed_next(self):
        self.values["LINK"] = self.start_next().first_line()
        return self.values["LINK"]

    def fetch_next(self, target):
        self.run_next()
        self.assert_same(self.source, target)

    def provide(self, path):
        """Seeds the LINK of a section that shows no seeder."""
        seeder, self.values["LINK"] = self.seed(path)
        return seeder

    def older_version(self, path):
        shutil.copytree(self.source, path)
        (path / "config.json").write_text("{}\n")
        return path

    def ask_agent(self, *arguments):
        return self.run_p2p(*arguments, "--agent", self.socket, env={"P2P_NO_AGENT": ""})

    def test_copy_to_many_hosts(self):
        ssh = self.folder / "bin/ssh"
        ssh.write_text(f'#!/bin/sh\nshift $(($# - 2))\nmkdir -p {self.folder}/"$1" && cd {self.folder}/"$1" && exec sh\n')
        ssh.chmod(0o755)
        self.values = {"FOLDER": str(self.source), "'web[01-20]:/srv'": "web[01-02]:srv"}
        for _ in range(2):
            self.random_file(self.source / "config.json", 100)
            process = self.start_next()
            self.assertEqual(process.wait(), OK, process.error_text())
            self.assert_same(self.source, self.folder / "web02/srv/FOLDER")

    def test_make_a_cluster(self):
        """Without root's services, as clusters.md describes it."""
        if os.geteuid() == 0 and os.path.exists("/run/systemd/system"):
            self.lines = []
            self.skipTest("would set up this machine's services")
        self.lines = [re.sub(r"^first\$ sudo", "here$", re.sub(r"^other\$ sudo", "there$", line)) for line in self.lines]
        del self.env["P2P_LISTEN"], self.env["P2P_NO_AGENT"]
        self.env |= {"P2P_AGENT": "agent.sock", "P2P_SOCKET": "agent.sock"}

        def run_next(host):
            self.env["XDG_CONFIG_HOME"] = str(host)
            process = self.start_next()
            self.assertEqual(process.wait(), OK, process.error_text())
            return process

        for host in (self.here, self.there):
            (host / "p2p").mkdir()
            (host / "p2p/tracker.toml").write_text(f'[tracker]\nlisten = "{self.address}"\n')
            (host / "p2p/agent.toml").write_text(f'[agent]\nlisten = "127.0.0.1:{free_port()}"\nsocket = "{host}/agent.sock"\n'
                                                 f'store = "{host}/store"\n')
        self.values["'INVITE'"] = run_next(self.here).out[1]
        self.start("tracker", "--config", self.here / "p2p/tracker.toml").first_line()
        run_next(self.there)
        for host in (self.here, self.there):
            agent = self.start("agent", "--config", host / "p2p/agent.toml")
            agent.wait_line(agent.err, lambda line: "started an agent" in line)
        self.values["LINK"] = run_next(self.here).first_line()
        run_next(self.there)
        self.assert_same(self.source, self.there / "FOLDER")
        self.assertEqual(run_next(self.here).out[1:3][-1].count(" up "), 1)

    def test_send_a_file_or_folder(self):
        self.seed_next()
        for target in (self.there / "FOLDER", self.srv / "FOLDER", self.srv / "new"):
            self.fetch_next(target)
        self.run_next()

    def test_send_several_paths_or_stdin(self):
        for name in ("a.iso", "b.iso"):
            shutil.copy(self.random_file(f"images/{name}", 100_000), self.here)
        self.assert_fetched(self.fetch(self.seed_next(), "there/"), self.folder / "images", self.there / "images")
        (self.folder / "backup.tar").write_bytes(subprocess.check_output(["tar", "c", "FOLDER"], cwd=self.here))
        self.assert_fetched(self.fetch(self.seed_next(), "there/"), self.folder / "backup.tar", self.there / "backup.tar")

    def test_run_a_tracker(self):
        self.assertEqual(self.start_next().first_line(), self.address)
        self.assertIn(f"/t={self.address}", self.seed_next())
        self.fetch_next(self.there / "FOLDER")

    def test_run_an_agent_on_each_host(self):
        self.tracker(listen=self.address)
        seeder = self.provide(self.source)
        self.srv.mkdir()
        agent = self.start_next()
        wait_until(lambda: self.ask_agent("status").wait() == OK, "the agent responds", agent)
        self.fetch_next(self.srv / "data")
        self.values["ID"] = self.run_next().splitlines()[1].split()[0]
        self.run_next()
        # The pin survives an eviction, and the agent serves the content without the seeder.
        seeder.stop()
        self.assertEqual(self.ask_agent("gc").wait(), OK)
        self.assert_fetched(self.fetch(self.values["LINK"], "copy", "--tracker", self.address), self.source, self.folder / "copy")

    def test_secure_the_cluster_with_a_key(self):
        self.run_next()
        for host in ("tracker", "there"):
            shutil.copy(self.here / "cluster.key", self.folder / host)
        self.assertEqual(self.start_next().first_line(), self.address)
        self.assertNotEqual(self.fetch(self.seed_next(), "without-key").wait(), OK)
        self.fetch_next(self.there / "FOLDER")

    def test_fetch_only_what_has_changed(self):
        self.provide(self.source)
        self.fetch_next(self.older_version(self.there / "app"))

    def test_switch_versions_and_roll_back_on_one_host(self):
        self.provide(self.source)
        self.older_version(self.there / "app-1.4")
        self.fetch_next(self.there / "app-1.5")
        for expected in (self.source, self.older_version(self.folder / "old")):
            self.run_next()
            self.assert_same(expected, (self.there / "current").resolve())

    def test_fetch_part_of_a_folder(self):
        self.provide(self.source)
        self.assertIn("tokenizer/vocabulary", self.run_next())
        for skipped in (["model-00005.bin", "tokenizer"], ["model-00005.bin"]):
            expected = shutil.copytree(self.source, self.folder / "expected", ignore=shutil.ignore_patterns(*skipped), dirs_exist_ok=True)
            self.run_next()
            self.assert_same(expected, self.there / "model")
        self.assertTrue((self.there / ".model.p2p-part").exists())

    def test_stream_to_stdout(self):
        with tarfile.open(self.here / "backup.tar", "w") as archive:
            archive.add(self.source, "FOLDER")
        self.provide(self.here / "backup.tar")
        self.fetch_next(self.there / "FOLDER")
        self.provide(self.source)
        self.assertEqual(self.run_next(), '"version": 2')

    def test_limit_bandwidth(self):
        self.seed_next()
        self.fetch_next(self.there / "FOLDER")


if __name__ == "__main__":
    unittest.main()
