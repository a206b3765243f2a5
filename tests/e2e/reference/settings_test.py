"""Flags, variables and files that may not mean what they seem to: p2p takes the safe reading, and warns."""

import contextlib
import json
import os
import pty
import re
import shutil
import socket
import subprocess
import time
import unittest

from tests.e2e.support.builds import Builds
from tests.e2e.transfer.address_test import can_make_hosts
from tests.kit.harness import BINARY, EXISTS, OK, REFUSED, UNREACHABLE, USAGE
from tests.kit.hosts import Host, needs_fuse, wait_release
from tests.kit.waiting import DEADLINE


def warnings(process):
    return [line.split(" warning: ", 1)[1] for line in process.error_text().splitlines() if " warning: " in line]


class Settings(Builds):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.source = self.random_folder("model", 0)
        self.publisher.start_agent(*self.network_flags)
        self.link = self.publisher.run("seed", self.source).first_line()
        self.host = Host(self, "host")
        self.host.env["P2P_CLUSTER_KEY"] = str(self.key_flags[1])
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")

    def publish(self, *arguments, key="publisher.key"):
        return self.publisher.run("publish", "app", *arguments, "--key", key)

    def write(self, name, text):
        (self.folder / name).write_text(text)
        return name

    def assert_warns(self, process, *texts):
        """There is one warning for each text, and no other."""
        found = warnings(process)
        self.assertEqual(len(found), len(texts), found)
        for text in texts:
            self.assertIn(text, "\n".join(found))


class Switches(Settings):
    def test_an_empty_value_does_not_switch_a_flag_on(self):
        mine = self.random_file("out/mine", 10)
        configs = [self.write(f"{number}.toml", f"[fetch]\noverwrite = {value}\n")
                   for number, value in enumerate(('""', "''", '" "', '[""]', ""))]
        for flag in ("--overwrite=", *(f"--config={config}" for config in configs)):
            with self.subTest(flag):
                self.assert_refused(self.host.start("fetch", self.link, "-o", "out", flag), (EXISTS, "overwrite has an empty value"))
        config = self.write("braces.toml", '[fetch]\noverwrite = "{}"\n')
        self.assert_refused(self.host.start("fetch", self.link, "-o", "out", "--config", config), (USAGE, "line 2 .*overwrite"))
        for value in ("", " ", "False", "false\r"):
            self.host.env["P2P_OVERWRITE"] = value
            self.assertEqual(self.host.start("fetch", self.link, "-o", "out").wait(), EXISTS, value)
        self.assertTrue(mine.exists())
        self.host.run("fetch", self.link, "-o", "out", "--config", self.write("on.toml", "[fetch]\noverwrite = true\n"))
        self.assert_files(self.source, mine.parent)

    def test_false_in_capitals_is_off_when_other_variables_depend_on_it(self):
        self.host.start_agent(*self.network_flags)
        self.host.env |= {"P2P_NO_AGENT": "False", "P2P_UP_LIMIT": "1MB/s"}
        self.host.run("fetch", self.link, "--store-only")
        self.assertIn("model", self.host.listed())


class Patterns(Settings):
    FLAGS = ("--only", "a.*", "--only", "*.typo", "--only", "deep/", "--only", "!b.bin", "--except", "b.bin/", "--except", "/b.bin")
    WARNINGS = ("matches --only '*.typo';", "matches --except 'b.bin/';")

    def test_fetch_and_inspect_name_the_patterns_that_match_nothing(self):
        for command in (("inspect", self.source), ("inspect", self.link), ("fetch", self.link, "-o", "out", "-q")):
            self.assert_warns(self.host.run(*command, *self.FLAGS), *self.WARNINGS)
        self.assert_files(self.source, self.folder / "out", ["a.bin", "deep/c.bin"])

    def test_a_follower_names_them(self):
        follower = self.host.follow(self.publish(self.source).first_line(), self.folder / "srv", *self.FLAGS)
        wait_release(follower, 1)
        for text in self.WARNINGS:
            self.assertIn(text, follower.error_text())

    @needs_fuse
    def test_a_mount_names_them(self):
        self.assert_warns(self.host.mount(self.link, self.folder / "mounted", *self.FLAGS), *self.WARNINGS)

    def test_a_long_list_is_cut_short(self):
        flags = [f"--except=typo{number}" for number in range(13)]
        self.assert_warns(self.host.run("inspect", self.link, *flags), "'typo9' and 3 more")


class PatternsWithAgent(Patterns):
    def setUp(self):
        super().setUp()
        self.host.start_agent(*self.network_flags)

    def test_a_fetch_into_the_store_names_them(self):
        self.assert_warns(self.host.run("fetch", self.link, "--store-only", *self.FLAGS), *self.WARNINGS)

    def test_the_agent_names_those_of_a_detached_fetch(self):
        self.host.run("fetch", self.link, "--detach", *self.FLAGS)
        self.host.agent.wait_line(self.host.agent.err, lambda line: self.WARNINGS[0] in line)


class NoEffect(Settings):
    def test_a_typed_flag_without_effect_is_named(self):
        self.assert_warns(self.publish(self.source, "--bake-time", "1m"), "--bake-time has no effect without --canary")
        self.assert_warns(self.publish("--confirm", "--note", "text", "--rehash"), "--note has no", "--rehash has no")
        for host, *command, flag in ((self.host, "fetch", self.link, "-o", "first", "--copy=copy"),
                                     (self.publisher, "fetch", self.link, "-o", "second", "--linger=1"),
                                     (self.publisher, "fetch", self.link, "--store-only", "--overwrite"),
                                     (self.publisher, "fetch", self.link, "--detach", "--linger=1"),
                                     (self.host, "inspect", self.link, "--chunk-size=1MiB"),
                                     (self.host, "inspect", self.link, "--agent=none.sock"),
                                     (self.host, "inspect", self.source, "--stall-timeout=1"),
                                     (self.host, "deploy", "srv", "release", self.link, "--copy=copy"),
                                     (self.host, "deploy", "srv", "status", "--only=a"),
                                     (self.publisher, "list", "--verbose")):
            with self.subTest(command=command[0], flag=flag):
                self.assert_warns(host.run(*command, flag, "-q"), flag.split("=")[0] + " has no effect")

    def test_defaults_and_effective_flags_are_not(self):
        self.publisher.env["P2P_PUBLISH_BAKE_TIME"] = "1m"
        self.assert_warns(self.publish(self.source))
        self.assert_warns(self.publish(self.random_file("next", 10), "--canary", "10%", "--bake-time", "1m"))

    def test_an_agent_names_such_lines_of_its_configuration(self):
        config = self.write("agent.toml", '[agent]\nhub = "http://127.0.0.1:1"\n')
        self.assert_warns(self.host.start_agent("--config", config).agent, "--hub has no effect without --images")


class Values(Settings):
    def test_a_rate_that_looks_like_bits_gets_a_warning(self):
        for number, rate in enumerate(("8Mb/s", "1 Gb / s", "800kb", "8mb/sec")):
            self.assert_warns(self.host.run("fetch", self.link, "-o", number, "--down-limit", rate), f"{rate} is read as bytes")
        for number, rate in enumerate(("8MB/s", "8Mbit/s", "8Mbps", "8M", "0"), 10):
            self.assert_warns(self.host.run("fetch", self.link, "-o", number, "--down-limit", rate))
        self.host.env["P2P_UP_LIMIT"] = "8Mb/s"
        self.assert_warns(self.host.start_agent().agent, "P2P_UP_LIMIT: 8Mb/s is read as bytes")

    def test_a_time_that_looks_like_months_gets_a_warning(self):
        grant = self.publisher.run("grant", "model", "--for", "6M", "--json")
        self.assert_warns(grant, "--for: 6M is read as minutes")
        self.assertLess(grant.json_lines()[0]["expires"], time.time() + 400)
        for text in ("6m", "6MIN", "1H30M"):
            self.assert_warns(self.publisher.run("grant", "model", "--for", text))
        config = self.write("agent.toml", '[agent]\nmax-idle = "6M"\nmax-size = "600M"\n')
        self.assert_warns(self.host.start_agent("--config", config).agent, "max-idle: 6M is read as minutes")

    def test_canary_stages_may_be_a_list(self):
        name = self.publish(self.source).first_line()
        for number, stages in enumerate(('["5%", "25%"]', '["rack-1", "5%", "25%"]'), 2):
            config = self.write("p2p.toml", f"[publish]\ncanary = {stages}\n")
            self.publish(self.random_folder(f"build{number}", 0), "--config", config)
            self.assertEqual(self.publisher.run("releases", name, "--json").json_lines()[-1]["stages"], number)

    @unittest.skipUnless(shutil.which("ip") and can_make_hosts(), "needs network namespaces")
    def test_a_tracker_without_a_port_gets_the_default_one(self):
        host = Host(self, "other")
        host.env["P2P_TRACKER"] = "127.0.0.1"
        config = self.write("p2p.toml", '[seed]\ntracker = ["::1", "[::ffff:127.0.0.2]"]\n')
        # A namespace of its own, since the port is fixed.
        alone = self.launcher("alone", "unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$0" "$@"', BINARY)
        for flags, expected in (((), ["127.0.0.1:7000"]), (("--config", config), ["::1:7000", "127.0.0.2:7000"]),
                                (("--tracker", "localhost,localhost:1"), ["localhost:7000", "localhost:1"])):
            link = host.start("seed", self.source, *flags, binary=alone).first_line()
            self.assertCountEqual(re.findall("/t=([^/#]+)", link), expected)
        self.assert_refused(host.start("seed", self.source, "--tracker", "7000"), (USAGE, "HOST:PORT"))

    def test_a_publisher_key_and_its_root_survive_editors(self):
        link = self.publish(self.source).first_line()
        edits = (lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
                 lambda text: text.replace("\n", "\r\n").encode("utf-16"),
                 lambda text: ("\n# production\n" + text).replace(" ", "\t ").replace("\n", " \n  ").encode(),
                 lambda text: text.strip().replace(" ", "\u00a0").encode())
        for number, edit in enumerate(edits):
            key, root = self.folder / f"{number}.key", self.folder / "edited.root"
            root.write_bytes(edit((self.folder / "publisher.key.root").read_text()))
            self.publisher.run("keygen", "--root", root, "-o", key)
            key.write_bytes(edit(key.read_text()))
            self.assertEqual(self.publish("--confirm", key=key).first_line(), link)
        empty = self.write("empty.key", "\n")
        self.assert_refused(self.publisher.start("publish", "app", "--confirm", "--key", empty), (USAGE, "does not begin with"))


class Variables(Settings):
    def test_unrelated_variables_break_no_command_of_the_first_release(self):
        self.host.env |= {"P2P_RELEASE": "v1", "P2P_SHA256": "ab" * 32, "P2P_METRICS": "true", "P2P_IMAGES": "/srv/images",
                          "P2P_REGISTRY": "registry.example", "P2P_PUBLISHER": "acme", "P2P_ROOT": str(self.folder), "P2P_NAME": "team/app"}
        self.assert_warns(self.host.run("fetch", self.link, "-o", "out"), "P2P_RELEASE is ignored", "P2P_SHA256 is ignored")
        piped = subprocess.run([BINARY, "fetch", "-", "-o", self.folder / "piped"], input=self.link, text=True, capture_output=True,
                               env=self.env | self.host.env, timeout=DEADLINE)
        self.assertEqual(piped.returncode, OK, piped.stderr)
        self.assert_warns(self.host.run("keygen"), "P2P_PUBLISHER", "P2P_ROOT")
        self.assert_warns(self.host.start_agent().agent, "P2P_METRICS", "P2P_IMAGES", "P2P_REGISTRY")
        self.assert_warns(self.host.run("seed", self.source), "P2P_NAME")

    def test_they_still_apply_where_they_can(self):
        name = self.publish(self.source).first_line()
        self.publish(self.random_file("next", 10))
        self.host.env["P2P_RELEASE"] = "1"
        self.host.run("fetch", name, "-o", "out")
        self.assert_files(self.source, self.folder / "out")
        self.host.env["P2P_RELEASE"] = "v1"
        self.assert_refused(self.host.start("fetch", name), (USAGE, "P2P_RELEASE"))
        self.host.env["P2P_FETCH_RELEASE"] = "v1"
        self.assert_refused(self.host.start("fetch", self.link), (USAGE, "P2P_FETCH_RELEASE"))


class OtherKey(Settings):
    def setUp(self):
        super().setUp()
        self.publisher.run("keygen", "-o", "other.key")

    def test_an_agent_with_another_key_is_not_used(self):
        self.publisher.env["P2P_CLUSTER_KEY"] = "cluster.key"
        self.assert_warns(self.publisher.run("fetch", self.link, "-o", "same"))
        secret = self.random_file("secret", 10)
        for key in ("other.key", (self.folder / "other.key").read_text()):
            self.publisher.env["P2P_CLUSTER_KEY"] = key
            for command in (("seed", secret), ("publish", "app", secret, "--key", "publisher.key"), ("fetch", self.link, "--store-only")):
                self.assert_refused(self.publisher.start(*command, "--agent", self.publisher.env["P2P_AGENT"]),
                                    (USAGE, "but the agent uses its own.*unset P2P_CLUSTER_KEY"))
        self.assertEqual(set(self.publisher.listed()), {"model"})

    def test_a_seed_keeps_its_key_beside_the_default_agent(self):
        self.host.env.update(XDG_RUNTIME_DIR=str(self.folder), P2P_AGENT="", P2P_NO_AGENT="")
        agent = self.host.start("agent", "--store", self.host.store, "--listen", "127.0.0.1:0", "--cluster-key", "other.key",
                                "--socket", self.folder / "p2p/agent.sock")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        seeder = self.host.start("seed", self.random_file("secret", 10))
        self.publisher.run("fetch", seeder.first_line(), "-o", "got")
        self.assertIn("running without the agent: P2P_CLUSTER_KEY has", seeder.error_text())
        self.assertEqual(self.host.listed(), {})

    def test_a_grant_is_not_revoked_in_another_cluster(self):
        self.publisher.env["P2P_CLUSTER_KEY"] = "other.key"
        grant = self.publisher.run("grant", self.link, "--json")
        self.assert_warns(grant, "agent does not have")
        revoke = self.publisher.start("grant", "--revoke", grant.json_lines()[0]["grant_id"])
        self.assert_refused(revoke, (USAGE, "another cluster key.*--tracker"))

    def test_a_name_needs_no_timeout_to_tell_that_the_key_is_rejected(self):
        name = self.publish(self.source).first_line()
        del self.host.env["P2P_CLUSTER_KEY"], self.host.env["P2P_STALL_TIMEOUT"]
        for command in ("releases", "fetch"):
            missing = self.host.start(command, name, "--json", "--stall-timeout", "1h")
            self.assert_refused(missing, (REFUSED, "requires a cluster key"))
            self.assertEqual(missing.json_lines()[-1]["exit_code"], REFUSED)
        publish = self.host.start("publish", "app", self.source, "--key", "publisher.key", *self.tracker_flags, "--stall-timeout", "1h")
        self.assert_refused(publish, (REFUSED, "requires a cluster key"))
        self.assert_refused(self.host.start("releases", name, "--cluster-key", "other.key"), (REFUSED, "rejected this host's cluster key"))


class SilentAgent(Settings):
    def test_its_contents_are_not_taken_for_malformed_links(self):
        with socket.socket(socket.AF_UNIX) as server:
            server.bind(str(self.folder / "mute.sock"))
            server.listen()
            grant = self.host.start("grant", "model", "--agent", "mute.sock")
            server.settimeout(0.1)
            while grant.process.poll() is None:
                with contextlib.suppress(TimeoutError):
                    server.accept()[0].close()
        self.assert_refused(grant, (UNREACHABLE, "agent"))


class KeyText(Settings):
    def test_every_command_takes_the_text_of_the_key_from_its_variable(self):
        text = self.key_flags[1].read_text()
        self.host.env["P2P_CLUSTER_KEY"] = text
        commands = [self.host.run(*arguments) for arguments in (
            ("fetch", self.link, "-o", "got"), ("inspect", self.link), ("verify", self.link, "got"), ("lookup", self.link),
            ("grant", self.link), ("replicas", *self.tracker_flags))]
        for arguments in (("tracker",), ("seed", "got"), ("node", "--gossip", "127.0.0.1:0")):
            commands.append(self.host.start(*arguments))
            commands[-1].first_line()
        commands += [self.host.start_agent().agent, self.host.run("fetch", self.link, "--store-only")]
        for command in commands:
            self.assertNotIn(text.split()[-1], f"{command.out}{command.err}")

    def test_a_damaged_key_is_refused_and_not_shown(self):
        key = self.key_flags[1].read_text().split()[-1]
        for text in (f"{key}\n{key[:30]}", key[:-1], key[:-1].lower()):
            self.host.env["P2P_CLUSTER_KEY"] = text
            refused = self.host.start("fetch", self.link)
            self.assert_refused(refused, (USAGE, "P2P_CLUSTER_KEY is not a cluster key"))
            self.assertNotIn(text[:30], refused.error_text())


class Home(Settings):
    def test_a_tilde_is_the_home_folder_wherever_a_path_is_set(self):
        home = self.folder / "home"
        home.mkdir()
        (home / "key").write_text(self.key_flags[1].read_text())
        (home / "p2p.toml").write_text('[fetch]\noutput = "~/by-file"\n')
        self.host.env |= {"HOME": str(home), "P2P_CLUSTER_KEY": "~/key"}
        self.host.run("fetch", self.link, "--config=~/p2p.toml")
        self.host.run("fetch", self.link, "--output=~/by-flag", "--from=~/by-file")
        self.host.run("fetch", self.link, "-o", "~other")
        for copy in (home / "by-file", home / "by-flag", self.folder / "~other"):
            self.assert_files(self.source, copy)
        self.host.env["HOME"] = ""
        self.assert_refused(self.host.start("fetch", self.link), (USAGE, "P2P_CLUSTER_KEY.*HOME is not set"))
        self.assertFalse((self.folder / "~").exists())


class JsonLog(Settings):
    def levels(self, text):
        return {json.loads(line)["level"] for line in text.splitlines()}

    def test_summaries_are_json(self):
        for command in (("fetch", self.link, "-o", "out", "--only", "a.*"), ("keygen", "-o", "other.key"), ("keys", "add", "other.key"),
                        ("publish", "app", self.source, "--key", "publisher.key"), ("deploy", "srv", "release", self.link)):
            self.assertEqual(self.levels(self.publisher.run(*command, "--log-format", "json").error_text()), {"info"})

    def test_usage_errors_are_json(self):
        config = self.write("c.toml", 'log-format = "json"\n')
        for flags, env in ((["--log-format", "json"], {}), (["--log-format=JSON"], {}), (["--config", config], {}), ([], {"P2P_LOG_FORMAT": "json"})):
            for mistake in (["--typo"], ["--threads", "0"], ["--zone"]):
                process = self.start("fetch", self.link, *flags, *mistake, env=self.host.env | env)
                self.assertEqual((process.wait(), self.levels(process.error_text())), (USAGE, {"error"}))

    def test_a_terminal_gets_no_progress_line(self):
        terminal, stderr = pty.openpty()
        self.addCleanup(os.close, terminal)
        self.addCleanup(os.close, stderr)
        subprocess.run([BINARY, "fetch", self.link, "-o", self.folder / "out", "--log-format", "json"], stderr=stderr, check=True,
                       env=self.env | self.host.env, timeout=DEADLINE)
        self.assertEqual(self.levels(os.read(terminal, 65536).decode()), {"info"})
