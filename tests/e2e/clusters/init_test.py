"""`p2p init` and `p2p join` without systemd, and what workers and operators may do in such a cluster."""

import base64
import json
import os
import re
import shlex
import shutil
import signal
import struct
import subprocess
import time
import unittest

from tests.e2e.reference.json_test import documented
from tests.e2e.upgrade.released_test import OLD, WithLastRelease
from tests.kit.harness import BINARY, EXISTS, MALFORMED, OK, REFUSED, UNREACHABLE, USAGE
from tests.kit.hosts import MIB, Host, Hosts
from tests.kit.ports import free_port
from tests.kit.waiting import wait_until


@unittest.skipIf(os.geteuid() == 0 and os.path.exists("/run/systemd/system"), "would set up this machine's services")
class Cluster(Hosts):
    def setUp(self):
        super().setUp()
        self.source = self.random_folder("app", MIB // 4)
        self.first = self.new_host("first")
        self.invite = shlex.split(self.first.run("init", "--for", "never").first_line())[-1]
        self.tracker_process = self.start_tracker(self.first)

    def new_host(self, name):
        """An operator has chosen its ports."""
        host = Host(self, name)
        host.config = host.folder / "config/p2p"
        host.config.mkdir(parents=True)
        host.env = {"XDG_CONFIG_HOME": str(host.config.parent), "XDG_STATE_HOME": str(host.folder / "state"),
                    "P2P_AGENT": str(host.folder / "agent.sock")}
        (host.config / "agent.toml").write_text(f'[agent] # mine\nlisten = "127.0.0.1:{free_port()}"\nreplica_grace = "2s"\n'
                                                f'socket = "{host.env["P2P_AGENT"]}"')
        (host.config / "tracker.toml").write_text(f'[tracker]\nlisten = "127.0.0.1:{free_port()}"\n')
        return host

    def start_tracker(self, host, *flags):
        tracker = host.start("tracker", "--config", host.config / "tracker.toml", *flags)
        tracker.first_line()
        return tracker

    def run_agent(self, host):
        host.agent = host.start("agent", "--config", host.config / "agent.toml")
        host.agent.wait_line(host.agent.err, lambda line: "started an agent" in line)
        wait_until(lambda: host.run("status", "--json").json_lines()[0]["replicas"]["planners"], "the agent reports", host.agent)
        return host

    def worker(self, name):
        host = self.new_host(name)
        host.run("join", self.invite)
        return self.run_agent(host)

    def files(self, host):
        return {path.name: path.read_text() for path in host.config.iterdir()}

    def expiring_invite(self, host, time="1h"):
        return host.run("init", "--for", time, "--json").json_lines()[0]["invite"]

    def copies(self):
        return sorted(row["wanted"] for row in self.first.run("replicas", "--json").json_lines())

    def assert_exits(self, code, host, *arguments):
        process = host.start(*arguments)
        self.assertEqual(process.wait(), code, process.error_text())
        return process.error_text()


class Setup(Cluster):
    def test_commands_need_no_flag_and_both_are_safe_to_repeat(self):
        hosts = [self.run_agent(self.first), self.worker("b")]
        link = hosts[1].run("seed", self.source, "--copies", 2).first_line()
        self.assertNotIn("#", link)
        self.first.run("fetch", link, "-o", self.first.folder / "got")
        self.assert_same(self.source, self.first.folder / "got")
        self.assertEqual([row["enforces_operators"] for row in hosts[1].run("hosts", "--json").json_lines()], [True, True])
        before = list(map(self.files, hosts))
        [printed] = self.first.run("init", "--for", "never", "--json").json_lines()
        self.assertEqual((printed["invite"], set(printed)), (self.invite, documented("init")))
        hosts[1].run("join", self.invite)
        self.assertEqual(list(map(self.files, hosts)), before)
        self.assertNotIn("operator.key", before[1])

    def test_another_cluster_is_left_alone(self):
        other = self.new_host("other")
        other_invite = json.loads(other.run("init", "--json").first_line())["invite"]
        worker = self.worker("b")
        before = self.files(worker)
        self.assert_exits(EXISTS, worker, "join", other_invite)
        self.assert_exits(EXISTS, worker, "init")
        self.assertEqual(self.files(worker), before)

    def test_join_changes_nothing_unless_the_cluster_accepts_it(self):
        host = self.new_host("b")
        before = self.files(host)
        self.assert_exits(MALFORMED, host, "join", self.invite[:-5])
        self.assert_exits(REFUSED, host, "join", self.invite[:-43] + "A" * 43)
        self.tracker_process.stop()
        port = self.invite.split("#")[0].rsplit(":", 1)[1]
        for invite in (self.invite, self.expiring_invite(self.first)):
            self.assertRegex(self.assert_exits(UNREACHABLE, host, "join", invite), f"TCP port {port}.*--advertise")
        self.assertEqual(self.files(host), before)

    def test_a_second_tracker_reaches_the_others_by_its_invite(self):
        second = self.new_host("b")
        invite = json.loads(second.run("join", self.invite, "--with-tracker", "--json").first_line())["invite"]
        self.start_tracker(second)
        self.first.run("join", invite)
        self.assertEqual(len(self.run_agent(self.first).run("status", "--json").json_lines()[0]["trackers"]), 2)

    def test_an_id_works_or_the_error_says_how_to_get_the_link(self):
        maker = self.worker("maker")  # its requests have other ids than their contents
        maker.run("seed", self.source, "--copies", 1)
        [row] = maker.run("replicas", "--json").json_lines()
        request, content = row["id"][:12], row["content"][:12]
        other = self.worker("b")
        for command in ("link", "inspect", "lookup", "grant", "fetch --no-agent -o direct"):
            for host, text in ((maker, request), (other, request), (other, content)):
                host.run(*command.split(), text, *(("--overwrite",) if "-o" in command.split() else ()))
        for command in ("fetch", "link", "pin", "inspect", "verify", "lookup", "grant", "fetch --no-agent", f"deploy {self.folder}/d release"):
            process = other.start(*command.split(), "0123456789ab")
            self.assertNotEqual(process.wait(), OK, command)
            self.assertIn("`p2p link NAME`", process.error_text(), command)
        other.run("deploy", self.folder / "d", "release", content)
        self.assertIn(row["content"], other.run("deploy", self.folder / "d", "path", content, "--no-agent").first_line())

    def test_doctor_and_hints_name_the_commands_of_stopped_services(self):
        self.tracker_process.stop()
        commands = self.first.run("init", "--json").json_lines()[0]["commands"]
        self.assertIn(commands[1], self.assert_exits(UNREACHABLE, self.first, "status"))
        del self.first.env["P2P_AGENT"]
        doctor = self.first.start("doctor", "--json")
        self.assertNotEqual(doctor.wait(), OK)
        advice = {row["check"]: row["advice"] for row in doctor.json_lines() if row["status"] == "problem"}
        self.assertIn(commands[0], advice["tracker"])
        self.assertIn(commands[1], advice["agent"])

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_hosts_that_share_a_home_keep_separate_stores(self):
        def start(name):
            return self.first.start("--uts", "sh", "-c", 'hostname "$0" && exec "$@"', name, BINARY, "agent", "--listen", "127.0.0.1:0",
                                    "--socket", f"{name}.sock", binary="unshare")

        def stores(*names):
            agents, found = [], {}
            for name in names:
                agents.append(start(name))
                agents[-1].wait_line(agents[-1].err, lambda line: "started an agent" in line)
                found[name] = self.first.run("status", "--json", "--agent", f"{name}.sock").json_lines()[0]["store"]
            self.assertEqual(start(names[0]).wait(), EXISTS)
            for agent in agents:
                agent.stop()
            return found

        first = stores("a", "b")
        self.assertEqual(first["a"], str(self.first.folder / "state/p2p/agent/store"))
        self.assertNotEqual(first["a"], first["b"])
        self.assertEqual(stores("b", "a"), first)
        self.assertEqual(stores("renamed")["renamed"], first["a"])

    def test_a_cluster_has_at_most_32_operators(self):
        ids = [f"{number + 1:064x}" for number in range(33)]
        self.tracker_process.stop()
        for service, ready in (("tracker", lambda process: process.first_line()),
                               ("agent", lambda process: process.wait_line(process.err, lambda line: "started an agent" in line))):
            command = (service, "--config", self.first.config / f"{service}.toml", "--operators")
            self.assertIn("--operators: at most 32 are allowed", self.assert_exits(USAGE, self.first, *command, ",".join(ids)))
            ready(self.first.start(*command, ",".join(ids[:32])))
        wait_until(lambda: [row["enforces_operators"] for row in self.first.run("hosts", "--json").json_lines()] == [True], "the agent reports")
        joined = self.new_host("b")
        joined.run("join", self.invite)
        self.assertCountEqual(re.findall("[0-9a-f]{64}", (joined.config / "agent.toml").read_text()), ids[:32])


class Invites(Cluster):
    def test_join_reads_an_invite_without_the_key_from_stdin(self):
        key = self.files(self.first)["cluster.key"]
        command, invite = self.first.run("init").out[:-1]
        expiry, = struct.unpack_from(">I", base64.urlsafe_b64decode(invite.strip().split("#")[1] + "="))
        self.assertAlmostEqual(expiry - time.time(), 24 * 3600, delta=600)
        self.assertEqual(command.strip(), "p2p join")
        host = self.new_host("b")
        joined = subprocess.run([BINARY, "join", "--with-tracker"], input=f"{command}\n{invite}", env=host.env, text=True, capture_output=True)
        self.assertEqual(joined.returncode, OK, joined.stderr)
        self.assertEqual(self.files(host)["cluster.key"], key)
        self.assertNotIn(key.strip(), invite + joined.stdout + joined.stderr)
        self.start_tracker(host)
        self.tracker_process.stop()
        self.invite = joined.stdout.split()[-1]
        self.worker("c")

    def test_an_invite_ends_with_its_time_its_operator_and_its_key(self):
        short, invite = self.expiring_invite(self.first, "1s"), self.expiring_invite(self.first)
        host = self.new_host("b")
        before = self.files(host)
        self.assert_exits(MALFORMED, host, "join", invite.replace("127.0.0.1", "127.0.0.2"))
        time.sleep(2.1)
        self.assertIn("has expired", self.assert_exits(REFUSED, host, "join", short))
        self.first.run("join", short)

        keys = self.first.config / "cluster.key"
        old_key, old_id = keys.read_text(), self.first.run("keys", "list", keys).first_line()[:8]
        self.first.run("keys", "use", keys, self.first.run("keys", "add", keys).first_line())
        self.tracker_process.stop()
        tracker = self.start_tracker(self.first, "--operators", "1" * 64)
        self.assertIn("lacks the invite's operator", self.assert_exits(REFUSED, host, "join", invite))
        self.assertEqual(self.files(host), before)
        tracker.stop()
        self.start_tracker(self.first)
        host.run("join", invite)
        self.assertEqual(self.files(host)["cluster.key"], old_key)
        self.first.run("keys", "remove", keys, old_id)
        wait_until(lambda: host.start("join", invite).wait() == REFUSED, "the tracker has dropped the key")
        self.assertIn("does not have the invite's cluster key", self.assert_exits(REFUSED, self.new_host("c"), "join", invite))

    def test_an_unreadable_address_or_host_name_is_reported(self):
        address, name = self.first.config / "tracker-address", self.first.folder / "state/p2p/agent/host"
        address.unlink()
        for path, command in ((address, ("init", "--advertise", "a.example")), (name, ("agent", "--config", self.first.config / "agent.toml"))):
            path.mkdir(parents=True)
            process = self.first.start(*command)
            self.assertNotEqual(process.wait(), OK)
            self.assertIn(str(path), process.error_text())

    def test_advertise_replaces_only_the_own_address(self):
        def trackers(host, *arguments):
            return re.findall(r"t=([^:]+):", host.run(*arguments, "--json").json_lines()[0]["invite"])

        second = self.new_host("b")
        self.assertEqual(trackers(second, "join", self.invite, "--with-tracker", "--advertise", "b.example"), ["127.0.0.1", "b.example"])
        self.assertEqual(trackers(second, "init", "--advertise", "c.example"), ["127.0.0.1", "c.example"])
        self.assertEqual(trackers(self.first, "init", "--advertise", "a.example"), ["a.example"])
        (self.first.config / "tracker-address").unlink()  # as after version 0.4.0
        self.assertEqual(trackers(self.first, "init", "--advertise", "d.example"), ["d.example"])
        self.assertEqual(trackers(self.first, "init"), ["d.example"])
        self.first.run("init", "--advertise", "192.0.2.77")
        self.assertIn("is not this host's", self.first.run("init").error_text())


class Recovery(Cluster):
    """The recipes of docs/clusters.md."""

    def lose_the_first_host(self, *command):
        self.run_agent(self.first)
        survivor, other = self.worker("b"), self.worker("c")
        link = self.first.run("seed", self.source, "--copies", 3).first_line()
        before, backup = self.files(survivor), self.first.config / "operator.key"
        for process in (self.tracker_process, self.first.agent, survivor.agent, other.agent):
            process.stop(signal.SIGKILL)
        self.invite = survivor.run(*command, "--json").json_lines()[0]["invite"]
        self.assertEqual(self.files(survivor)["cluster.key"], before["cluster.key"])
        self.assertNotIn("operator.key", self.files(survivor))
        self.start_tracker(survivor)
        other.run("join", self.invite)
        self.first = self.run_agent(survivor)
        self.run_agent(other)
        new = self.worker("d")
        new.run("fetch", link, "-o", "got")
        self.assert_same(self.source, self.folder / "got")
        self.assertEqual(self.copies(), [3])
        self.assert_exits(REFUSED, survivor, "replicate", link, "--copies", 0)
        survivor.run("replicate", link, "--copies", 0, "--operator-key", backup)

    def test_init_replaces_a_lost_first_host(self):
        self.lose_the_first_host("init", "--for", "1h")

    def test_join_with_a_tracker_does_too(self):
        self.lose_the_first_host("join", self.invite, "--with-tracker")

    def test_a_host_leaves_and_its_replicas_stay(self):
        host = self.worker("b")
        link = host.run("seed", self.source, "--copies", 1).first_line()
        self.run_agent(self.first)
        host.run("drain")
        host.agent.stop()
        shutil.rmtree(host.config)
        shutil.rmtree(host.folder / "state")
        self.first.run("fetch", link, "-o", "got")
        self.assert_same(self.source, self.folder / "got")
        self.assertNotEqual(host.run("init", "--for", "never", "--json").json_lines()[0]["invite"][-43:], self.invite[-43:])

    def test_a_moved_store_keeps_pins_replicas_and_the_identity(self):
        self.run_agent(self.first)
        host, store = self.new_host("b"), self.folder / "small disk/p2p"
        host.run("join", self.invite, "--store", store)
        self.run_agent(host)
        link = self.first.run("seed", self.source, "--copies", 2).first_line()
        host.run("fetch", self.first.run("seed", self.random_folder("pinned", 1000)).first_line(), "--pin", "-o", "pin")
        self.first.agent.stop(signal.SIGKILL)  # so that nothing can be fetched again

        def kept():
            return sorted((row["name"], row["state"], row["pinned"], row["replica"]) for row in host.run("list", "--json").json_lines())

        before = kept()
        for new in (self.folder / "large", self.folder / "larger"):
            host.agent.stop()
            subprocess.run(["cp", "-aT", store, new], check=True)
            [printed] = host.run("set-store", new, "--json").json_lines()
            self.assertEqual((printed, set(printed)), ({"store": str(new), "changed": True}, documented("set-store")))
            self.run_agent(host)
            shutil.rmtree(store)
            store = new
            wait_until(lambda: kept() == before, "the contents are intact")
            self.assertEqual(len(host.run("hosts", "--json").json_lines()), 2)
        host.run("fetch", link, "-o", "got")
        self.assert_same(self.source, self.folder / "got")

        host.agent.stop()
        self.assert_exits(EXISTS, host, "set-store", self.source)
        self.assertIn(f"stay in {store}", host.run("join", self.invite, "--store", "empty").error_text())
        self.assertEqual(len(self.run_agent(host).run("hosts", "--json").json_lines()), 2)

    def test_a_store_that_was_set_by_hand_keeps_the_identity(self):
        self.run_agent(self.first).agent.stop()
        with open(self.first.config / "agent.toml", "a") as config:
            config.write(f'\nstore = "{self.folder}/new"\n')
        self.first.run("set-store")
        self.assertEqual(len(self.run_agent(self.first).run("hosts", "--json").json_lines()), 1)

    def test_a_new_key_shuts_out_a_stolen_host(self):
        self.run_agent(self.first)
        stolen, other = self.worker("stolen"), self.worker("other")
        keys = self.first.config / "cluster.key"
        old, new = (self.first.run("keys", edit, keys).first_line()[:8] for edit in ("list", "add"))
        self.first.run("keys", "use", keys, new)
        self.first.run("keys", "remove", keys, old)
        shutil.copy(keys, other.config)
        for host in (self.first, other):
            wait_until(lambda host=host: new in host.run("status", "--json").first_line(), "the agent has the new key")
        wait_until(lambda: stolen.start("join", self.invite).wait() == REFUSED, "the tracker has the new key")
        link = self.first.run("seed", self.source).first_line()
        other.run("fetch", link, "-o", "got")
        self.assertIn(stolen.start("fetch", link, "-o", "loot", "--stall-timeout", 1).wait(), (REFUSED, UNREACHABLE))
        self.assert_exits(EXISTS, stolen, "init")
        self.assert_exits(REFUSED, stolen, "join", self.invite, "--with-tracker")


class Operators(Cluster):
    def setUp(self):
        super().setUp()
        self.run_agent(self.first)
        self.maker, self.other = self.worker("maker"), self.worker("other")
        self.link = self.maker.run("seed", self.source, "--copies", 2).first_line()

    def test_only_its_maker_and_an_operator_weaken_a_request(self):
        request = self.first.run("replicas", "--json").json_lines()[0]["id"]
        for name in (self.link, "app", request):
            for flags in ([0], [1], [0, "--purge"], [2, "--for", "1h"], [2, "--zone", "z"]):
                self.assert_exits(REFUSED, self.other, "replicate", name, "--copies", *flags)
        self.assert_exits(REFUSED, self.maker, "replicate", self.link, "--copies", 0, "--purge")
        self.other.run("replicate", self.link, "--copies", 3, "--wait")
        self.assertEqual(self.copies(), [2, 3])
        for _ in range(2):
            self.other.run("replicate", self.link, "--copies", 0)
        self.assertEqual(self.copies(), [2])
        self.first.run("seed", self.source, "--copies", 1)
        self.assertEqual(self.copies(), [1, 2])
        self.assertIn("replaces the request for a user", self.first.run("replicate", "app", "--copies", 1).error_text())
        self.assertEqual(self.copies(), [1])
        self.maker.run("replicate", self.link, "--copies", 0)
        self.assertEqual(self.copies(), [1])
        self.other.run("replicate", self.link, "--copies", 0, "--purge", "--operator-key", self.first.config / "operator.key")
        wait_until(lambda: not any(host.listed() for host in (self.first, self.other)), "the content is purged")
        signer = self.first.run("keys", "list", self.first.config / "operator.key").first_line()[:8]
        self.tracker_process.wait_line(self.tracker_process.err, lambda line: "purged" in line and f"signed by operator {signer}" in line)

    def test_a_publisher_withdraws_its_own_from_any_host_and_an_expiry_needs_nobody(self):
        self.maker.run("replicate", self.link, "--copies", 2, "--for", "1s")
        wait_until(lambda: not self.copies(), "the request has expired")
        self.maker.run("keygen", "--publisher", "-o", "ci.key")
        self.maker.run("publish", "app", self.source, "--key", "ci.key", "--copies", 1)
        self.other.run("publish", "app", self.random_folder("next", 1000), "--key", "ci.key", "--copies", 2, "--start-over")
        self.assertEqual(self.copies(), [2])

    def test_a_replaced_key_ends_with_its_id(self):
        old, new = self.first.config / "operator.key", self.folder / "new.key"
        self.first.run("keygen", "--publisher", "--root", f"{old}.root", "-o", new)
        old_id, new_id = (self.first.run("keys", "list", key).first_line() for key in (old, new))
        self.assertNotEqual(old_id, new_id)
        for copies, key in ((1, new), (3, old)):
            self.other.run("replicate", "app", "--copies", copies, "--operator-key", key, "--wait")
            self.assertEqual(self.copies(), [copies])
        address = self.other.run("status", "--json").json_lines()[0]["addresses"][0]
        hosts = self.first, self.maker, self.other
        for config in self.folder.glob("*/config/p2p/*.toml"):
            config.write_text(config.read_text().replace(old_id, new_id))
        self.tracker_process.stop()
        self.start_tracker(self.first)
        for host in hosts:
            host.agent.stop(signal.SIGKILL)
            self.run_agent(host)
        for code, key in ((REFUSED, old), (OK, new)):
            self.assert_exits(code, self.other, "replicate", self.link, "--copies", 0, "--purge", "--operator-key", key)
        self.other.agent.stop(signal.SIGKILL)
        wait_until(lambda: "down" in [row["state"] for row in self.first.run("hosts", "--json").json_lines()], "the host is down")
        for code, key in ((REFUSED, old), (OK, new)):
            self.assert_exits(code, self.maker, "drain", address, "--operator-key", key)

    def test_a_new_publisher_key_withdraws_the_requests_of_the_old_one(self):
        self.maker.run("replicate", self.link, "--copies", 0)
        self.maker.run("keygen", "--publisher", "-o", "1.key")
        for copies in (1, 2, 3):
            self.maker.env["P2P_KEY"] = " ".join((self.folder / f"{copies}.key").read_text().split())
            self.maker.run("publish", "app", self.random_folder(f"build-{copies}", 1000), "--copies", copies, "--start-over")
            self.assertEqual(self.copies(), [copies])
            self.maker.run("keygen", "--publisher", "--root", "1.key.root", "-o", f"{copies + 1}.key")

    def test_only_an_operator_retires_a_host(self):
        address = self.other.run("status", "--json").json_lines()[0]["addresses"][0]
        self.other.agent.stop(signal.SIGKILL)
        wait_until(lambda: "down" in [row["state"] for row in self.first.run("hosts", "--json").json_lines()], "the host is down")
        self.assert_exits(REFUSED, self.maker, "drain", address)
        self.assert_exits(OK, self.first, "drain", address)

    def test_a_holder_with_another_list_is_named(self):
        self.first.run("replicate", "app", "--copies", 3, "--wait")
        self.other.agent.stop()
        config = self.other.config / "agent.toml"
        config.write_text(re.sub("[0-9a-f]{64}", "0" * 64, config.read_text()))
        self.assertIn("other `operators`", self.other.run("join", self.invite).error_text())
        self.run_agent(self.other)
        self.assertIn("another list of operators", self.assert_exits(REFUSED, self.first, "replicate", "app", "--copies", 0))

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_seed_and_publish_bring_files_that_the_agent_cannot_read(self):
        self.maker.agent.stop()
        os.chown(self.source, 1, 1)
        self.source.chmod(0o700)
        self.maker.agent = self.maker.start("--bounding-set=-dac_override,-dac_read_search", BINARY, "agent", "--config",
                                            self.maker.config / "agent.toml", binary="setpriv")
        self.maker.agent.wait_line(self.maker.agent.err, lambda line: "started an agent" in line)
        limited = self.maker.start("seed", self.source, "--up-limit", "10MB/s")
        self.assertNotIn("#", limited.first_line())
        self.assertEqual(limited.stop(), OK)
        self.assertNotIn("#", self.maker.run("seed", self.source).first_line())
        self.maker.run("keygen", "--publisher", "-o", "ci.key")
        self.maker.run("publish", "app", self.source, "--key", "ci.key", "--copies", 1)

    def test_hosts_shows_who_does_not_enforce(self):
        self.other.agent.stop()
        config = self.other.config / "agent.toml"
        config.write_text(config.read_text().replace("operators", "#operators"))
        self.run_agent(self.other)
        rows = self.first.run("hosts", "--json").json_lines()
        self.assertEqual(["does not enforce" in row["problem"] for row in rows if not row["enforces_operators"]], [True])


class BesideLastRelease(WithLastRelease, Cluster):
    def check_expiring_invite(self):
        """The version that prints the invite also joins with it."""
        late = self.new_host("late")
        late.run("join", self.expiring_invite(self.first))
        self.assertEqual(*(host.run("keys", "list", host.config / "cluster.key").out for host in (late, self.first)))

    def test_both_versions_accept_the_invites_and_signed_requests_of_the_other(self):
        self.run_agent(self.first)
        with self.by(OLD):
            maker = self.worker("maker")
            link = maker.run("seed", self.source, "--copies", 2).first_line()
        self.assert_exits(REFUSED, self.worker("other"), "replicate", link, "--copies", 0)
        self.tracker_process.stop()
        with self.by(OLD):
            self.start_tracker(self.first)
            invite = self.first.run("init", "--for", "never", "--json").json_lines()[0]["invite"]
        self.assertEqual(invite, self.invite)
        self.check_expiring_invite()
        wait_until(lambda: self.first.start("replicas").wait() == OK and self.copies() == [2], "the released tracker has the request")
        wait_until(lambda: maker.run("status", "--json").json_lines()[0]["replicas"]["planners"], "the agent reports again")
        maker.run("replicate", link, "--copies", 0)
        self.assertEqual(self.copies(), [])

    def test_a_new_tracker_accepts_a_released_expiring_invite(self):
        with self.by(OLD):
            self.check_expiring_invite()

    def test_both_versions_join_with_an_invite_of_several_addresses(self):
        for number, invite in enumerate((self.invite, self.expiring_invite(self.first))):
            invite = re.sub(r"/t=([^#]+)", r"/t=\1/s=\1/s=127.0.0.2:7000", invite)
            self.new_host(f"new-{number}").run("join", invite)
            with self.by(OLD):
                self.new_host(f"old-{number}").run("join", invite)
