"""`p2p cp` between hosts that have agents."""

import json
import math
import mmap
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
import unittest

from tests.e2e.cp import cp_live_test, cp_test
from tests.e2e.upgrade.released_test import NEW, OLD, WithLastRelease, both_ways, free_gossip_port
from tests.kit.harness import BINARY, CORRUPT, EXISTS, INTERRUPTED, OK, USAGE, flip_bytes
from tests.kit.hosts import MIB, http_get, samples
from tests.kit.ports import reserved_address
from tests.kit.waiting import DEADLINE, wait_until

FALLBACK = "copying without the agent and its limits: "
SOURCE = "source"
SLOW = "100kB/s"  # the copy lasts until the test ends it, or the agent with this limit


class WithAgents(cp_test.Copies):
    def setUp(self):
        super().setUp()
        self.agents = {}
        (self.folder / "agents").mkdir()
        (self.folder / "programs").mkdir()
        (self.folder / "programs/p2p").symlink_to(BINARY)
        self.env |= {"P2P_AGENT": str(self.socket_of(SOURCE)), "PATH": f"{self.folder}/programs:{self.env['PATH']}"}
        self.rsh.write_text(self.rsh.read_text().replace("home=$HOSTS/$1\n", f"home=$HOSTS/$1\nP2P_AGENT={self.socket_of('$1')}\n"))

    def socket_of(self, host):
        return self.folder / f"agents/{host}.sock"

    def start_agents(self, hosts, *flags, listen="127.0.0.1:0", enter=(), **options):
        for host in hosts:
            words = ["agent", "--store", f"agents/{host}", "--socket", self.socket_of(host), "--listen", listen, "--min-free", "0", *flags]
            if enter:
                words, options["binary"] = [*enter[1:], options.get("binary", BINARY), *words], shutil.which(enter[0])
            self.agents[host] = self.start(*words, **options)
        for host in hosts:
            self.agents[host].wait_line(self.agents[host].err, lambda line: "an agent with" in line)

    def on(self, host, *arguments):
        return self.run_p2p(*arguments, env={"P2P_AGENT": str(self.socket_of(host))})

    def ask(self, host, request):
        """Returns the agent's first event."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(DEADLINE)
            connection.connect(str(self.socket_of(host)))
            connection.sendall(json.dumps(request).encode() + b"\n")
            return json.loads(connection.makefile().readline())

    def status(self, host):
        return self.ask(host, {"op": "status", "version": "test"})

    def wait_receiving(self, host):
        wait_until(lambda: self.status(host)["received_bytes"] > 0, f"the agent of {host} receives")

    def assert_copied(self, process, hosts):
        self.assertEqual(process.wait(), OK, process.error_text())
        for host in hosts:
            self.assert_same(self.source, self.hosts / host / "model")

    def assert_nothing_stays(self):
        for host in self.agents:
            self.assertEqual(self.on(host, "list", "--json").json_lines(), [])
            self.assertFalse(samples(self.source) & samples(self.folder / "agents" / host))


class Routes(WithAgents):
    def test_hosts_with_and_without_agents_mix(self):
        self.start_agents("ab")
        for target in ("first", "second"):
            self.cp("model", f"a,b,c:{target}")
            self.assertEqual(self.process.error_text(), "")
            for host in "abc":
                self.assert_same(self.source, self.hosts / host / target / "model")
            if SOURCE not in self.agents:
                self.start_agents([SOURCE])

        self.assertGreaterEqual(self.status(SOURCE)["sent_bytes"], 3 * MIB)
        self.assertGreaterEqual(min(self.status(host)["received_bytes"] for host in "ab"), 6 * MIB)
        self.assert_nothing_stays()

    def test_no_agent_leaves_all_agents_out(self):
        self.start_agents([SOURCE, "a"])
        self.cp("model", "a:", "--no-agent")
        self.assertEqual((self.status(SOURCE)["sent_bytes"], self.status("a")["received_bytes"]), (0, 0))

    def test_the_limit_of_an_agent_holds_on_either_side(self):
        for host, flag in (("a", "--down-limit"), (SOURCE, "--up-limit")):
            self.start_agents([host], flag, "2MB/s")
            self.cp("model", "a:" if host == "a" else "b:")
            self.assertGreater(self.process.json_lines()[-1]["seconds"], 1.2)

    def test_up_limit_is_for_all_sources_together(self):
        self.start_agents([SOURCE])
        self.cp(*(self.random_file(f"part{number}", MIB // 2) for number in range(6)), "a:", "--up-limit", "2MB/s")
        self.assertGreater(self.process.json_lines()[-1]["seconds"], 1.2)
        self.assertGreaterEqual(self.status(SOURCE)["sent_bytes"], 3 * MIB)

    def test_an_update_sends_only_changes_and_keeps_excluded_files(self):
        self.start_agents([SOURCE, "a"])
        self.cp("model", "a:")
        log, before = self.random_file("hosts/a/model/own.log", 10), self.status("a")["received_bytes"]
        flip_bytes(self.source / "weights", [2 * MIB])
        self.cp("model", "a:", code=EXISTS)

        result = self.cp("model", "a:", "--update", "--delete", "--exclude", "*.log")["a"]
        self.assertEqual(result["updated"]["replaced"], 1)
        self.assertTrue(0 < self.status("a")["received_bytes"] - before == result["bytes_fetched"] < MIB)
        log.unlink()
        self.assert_same(self.source, self.hosts / "a/model")

    def test_a_host_that_is_done_serves_later_ones(self):
        self.start_agents([SOURCE], "--up-limit", "2MB/s")
        self.start_agents("ab")
        self.login("b", f"until [ -e {self.hosts}/a/model ]; do sleep 0.05; done")
        self.cp("model", "a,b:", "--only", "weights")
        self.assertGreater(self.status("a")["sent_bytes"], 0)

    def test_the_host_of_the_source_is_a_target_too(self):
        self.start_agents([SOURCE, "a"])
        self.assert_copied(process := self.start_cp("model", f"{SOURCE},a:"), [SOURCE, "a"])
        self.assertEqual(process.error_text(), "")

    def test_a_target_beside_the_source_does_not_double_its_limit(self):
        self.start_agents([SOURCE], "--up-limit", "3MB/s")
        self.login("a", f"until [ -e {self.hosts}/{SOURCE}/model ]; do sleep 0.05; done")
        self.assert_copied(process := self.start_cp("model", f"{SOURCE},a:"), [SOURCE, "a"])
        beside_agent = 20_000 * process.json_lines()[-1]["seconds"] + MIB // 4
        self.assertGreater(self.status(SOURCE)["sent_bytes"], 6 * MIB - beside_agent)

    def test_an_interrupted_copy_resumes(self):
        self.start_agents([SOURCE, "a"])
        process = self.start_cp("model", "a:", "--up-limit", SLOW)
        process.wait_line(process.out, lambda line: json.loads(line).get("bytes_verified", 0) >= MIB // 8)
        self.assertEqual(process.stop(signal.SIGINT), INTERRUPTED)
        self.assert_nothing_stays()
        self.assertLess(self.cp("model", "a:")["a"]["bytes_fetched"], 3 * MIB)

    def test_hosts_come_from_stdin(self):
        def run(source, text):
            return subprocess.run([BINARY, "cp", source, ":", "--hosts", "-", "--rsh", self.rsh], input=text, text=True, env=self.env,
                                  cwd=self.folder, capture_output=True, timeout=DEADLINE)

        self.assertEqual(run("model", "a\n# down: b\nc[1-2]").returncode, OK)
        self.assertEqual(sorted(copy.parent.name for copy in self.hosts.glob("*/model")), ["a", "c1", "c2"])
        for source, text, reason in (("model", "", "no hosts"), ("model", "a;b\n", "--hosts"), ("-", "a\n", "not both")):
            self.assertEqual((done := run(source, text)).returncode, USAGE)
            self.assertIn(reason, done.stderr)


class Fallbacks(WithAgents):
    def check_loss(self, host, number, reason):
        self.start_agents([host], "--up-limit", SLOW, "--down-limit", SLOW)
        self.start_agents({SOURCE, "a"} - {host})
        process = self.start_cp("model", "a,b:")
        self.wait_receiving("a")
        self.agents[host].process.send_signal(number)

        self.assert_copied(process, "ab")
        self.assertRegex(process.error_text(), rf"\A[^\n]*warning: {'' if host == SOURCE else host + ': '}{FALLBACK}{reason}\Z")

    def test_a_host_goes_on_when_its_agent_stops(self):
        self.check_loss("a", signal.SIGTERM, "it has stopped")

    def test_all_go_on_when_the_agent_of_the_source_dies(self):
        self.check_loss(SOURCE, signal.SIGKILL, "it has stopped")

    def test_a_host_goes_on_when_its_agent_hangs(self):
        self.check_loss("a", signal.SIGSTOP, "it is not responding")
        self.assertIn(FALLBACK + "it is not responding", self.said("model", "a:again"))

    def test_more_sources_than_an_agent_takes(self):
        self.start_agents([SOURCE])
        files = [self.random_file(f"many/{number}", 10) for number in range(129)]
        self.assertIn(FALLBACK + "it takes at most 128 sources", self.said(*files, "a:many"))
        self.assert_same(self.folder / "many", self.hosts / "a/many")


class Privacy(WithAgents):
    def check_hidden(self, *discovery):
        """The agents also serve a public content, by which each way of asking is shown to work."""
        self.run_p2p("keygen", "-o", "key")
        ports = {host: (reserved_address(), reserved_address(), reserved_address()) for host in (SOURCE, "a")}
        for (host, (peers, http, grants)), flags in zip(ports.items(), discovery):
            self.start_agents([host], "--cluster-key", "key", "--http", http, "--grants", grants, "--verbose", *flags, listen=peers)
        public = self.on(SOURCE, "seed", self.random_file("public", 100)).first_line()
        self.assertEqual(self.on("a", "fetch", public, "--store-only").wait(), OK)

        # The host that is stuck keeps the others serving. The test plays the user of cp to learn the link.
        self.rsh.write_text(self.rsh.read_text().replace('exec $ENTER "$@"', 'exec sh -c "tee $home/frames | sh | cat"'))
        process = self.start_cp("model", "a,stuck:", "--stall-timeout", "0")
        process.wait_line(process.out, lambda line: '"event":"host"' in line)
        self.link = (self.hosts / "a/frames").read_bytes().split(b'"link":"')[1].split(b'"')[0].decode()
        private, content = self.link.split("#")[0], self.on("a", "inspect", self.link, "--no-agent", "--json").json_lines()[0]["content"]
        self.assertGreaterEqual(self.status("a")["received_bytes"], 3 * MIB, (process.out[-3:], process.err))

        briefly = ("--stall-timeout", "0.3")
        for host, (peers, http, grants) in ports.items():
            listed, = self.on(host, "list", "--json").json_lines()
            self.assertEqual((listed["name"], self.status(host)["contents"]), ("public", 1))
            for name in ("model", content):
                for command in ("pin", "link", "rm", "verify", "grant"):
                    self.assertNotEqual(self.on(host, command, name).wait(), OK, command)

            self.assertEqual([http_get(http, f"/content/{each}")[0] for each in (listed["id"], content, f"{content}/weights")], [200, 404, 404])
            self.assertNotRegex(http_get(http, "/")[1].decode() + http_get(http, "/metrics")[1].decode(), f'"model"|weights|{content[:12]}')

            for link, is_open in ((public, True), (private, False)):
                link = f"{link.split('/s=')[0].split('/t=')[0].split('/m=')[0]}/s={peers}"
                grant = self.on(host, "grant", link, "--for", "1h").first_line()
                for number, way in enumerate(([link], [link, "--no-agent", "--cluster-key", "key"], [grant, "--agent", f"tcp://{grants}"])):
                    fetch = self.on(host, "fetch", *way, "-o", output := f"got-{host}-{is_open}-{number}", *briefly * (not is_open))
                    self.assertEqual((fetch.wait() == OK, (self.folder / output).exists()), (is_open, is_open), (way, fetch.error_text()))

        # Even its link brings it into no store, and disturbs no agent.
        self.assertEqual(self.on("a", "fetch", self.link, "--store-only").wait(), EXISTS)
        for host in ports:
            self.assertFalse(samples(self.source) & samples(self.folder / "agents" / host))
            self.assertNotRegex(self.agents[host].error_text(), "model|weights")
        self.assertNotIn(FALLBACK, process.error_text())
        return process

    def test_no_user_of_the_socket_the_key_a_grant_or_http_finds_a_copy(self):
        self.run_p2p("keygen", "-o", "key")
        _, tracker = self.tracker("--cluster-key", "key", "--http", page := reserved_address())
        process = self.check_hidden(*[("--tracker", tracker)] * 2)
        swarms = json.loads(http_get(page, "/api/swarms")[1])["swarms"]
        public, = (each["swarm"] for each in self.on("a", "list", "--json").json_lines() if each["name"] == "public")
        self.assertEqual([each["id"] for each in swarms if each["complete"]], [public])

        process.stop(signal.SIGINT)
        self.assertNotEqual(self.run_p2p("fetch", self.link, "-o", "late", "--no-agent", "--stall-timeout", "0.3").wait(), OK)

    def test_none_does_in_a_gossip_cluster(self):
        first, second = (f"127.0.0.1:{free_gossip_port()}" for _ in range(2))
        self.check_hidden(("--gossip", first), ("--gossip", second, "--join", first))

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_agents_need_no_access_to_the_files(self):
        self.folder.chmod(0o755)
        self.source.chmod(0o700)
        os.chown(self.folder / "agents", 4120, 4120)
        binary = shutil.copy(BINARY, self.folder / "p2p")
        for host in (SOURCE, "a"):
            self.start_agents([host], binary=binary, enter=["setpriv", "--reuid=4120", "--regid=4120", "--clear-groups"])

        self.assert_copied(process := self.start_cp("model", "a,b:"), "ab")
        self.assertEqual(process.error_text(), "")
        self.assertEqual({(each.stat().st_uid, each.stat().st_mode & 0o77) for each in self.hosts.glob("*/model")}, {(0, 0)})
        self.assertGreaterEqual(min(self.status(SOURCE)["sent_bytes"], self.status("a")["received_bytes"]), 3 * MIB)
        self.assert_nothing_stays()


@unittest.skipIf(subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode, "needs network namespaces")
class Networks(WithAgents):
    def test_agents_that_cannot_reach_the_source_share_what_comes_through_ssh(self):
        site = subprocess.Popen([*cp_test.Tunnels.ISOLATED, sys.executable, "-uc", "print(); input()"], stdin=subprocess.PIPE,
                                stdout=subprocess.PIPE, env=self.env)
        self.addCleanup(site.communicate, b"\n")
        site.stdout.readline()
        self.env["ENTER"] = f"nsenter --net=/proc/{site.pid}/ns/net"
        self.start_agents([SOURCE], "--up-limit", "3MB/s")
        for host in "ab":
            self.start_agents(host, enter=self.env["ENTER"].split())

        self.assert_copied(process := self.start_cp("model", "a,b:"), "ab")
        self.assertEqual(process.error_text(), "")
        self.assertGreaterEqual(self.status(SOURCE)["sent_bytes"], 3 * MIB)
        self.assertGreater(sum(self.status(host)["sent_bytes"] for host in "ab"), 0)

    def test_a_source_leaves_an_agent_that_has_a_network_of_its_own(self):
        self.start_agents([SOURCE], enter=cp_test.Tunnels.ISOLATED)
        self.assert_copied(process := self.start_cp("model", "a:"), "a")
        self.assertIn(FALLBACK + "this login cannot reach its port", process.error_text())


class Everywhere(WithAgents):
    """Runs the tests of another class with agents at the source and on its usual hosts."""

    def setUp(self):
        super().setUp()
        self.start_agents([SOURCE, "a", "b"])
        self.addCleanup(lambda: self.assertEqual([each.process.poll() for each in self.agents.values()], [None] * 3))

    def leftovers(self):
        return [words for words in super().leftovers() if b"\0agent\0" not in words]


class Changes(Everywhere, cp_live_test.Changes):
    def test_bytes_that_change_under_the_same_times_are_noticed(self):
        with open(self.checkpoint, "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
            mapped.write(b"the page is dirty from now on")
            time.sleep(0.05)
            self.copy_with_change(lambda: mapped.write(b"and the times stay"), "model", "a:", code=CORRUPT)
        self.assertGreater(self.status(SOURCE)["sent_bytes"], 0)


class BesideLastRelease(WithLastRelease, WithAgents):
    @both_ways
    def test_a_copy_and_its_update_go_through_agents_of_both_versions(self, coordinator, other):
        """Each host is named after the version of its command, and then of its agent."""
        hosts = {f"{command}-{agent}": (command, agent) for command in (OLD, NEW) for agent in (OLD, NEW)}
        self.start_agents([SOURCE], binary=self.binaries[other])
        for host, (command, agent) in hosts.items():
            self.use_own_p2p(host, self.binaries[command])
            self.start_agents([host], binary=self.binaries[agent])

        # On a loaded machine, a first copy may receive a chunk from several peers.
        for flags, least, most in (((), 3 * MIB, math.inf), (("--update", "--delete"), 1, MIB)):
            flip_bytes(self.source / "weights", [2 * MIB])
            before = {host: self.status(host)["received_bytes"] for host in hosts}
            with self.by(coordinator):
                self.assert_copied(process := self.start_cp("model", ",".join(hosts) + ":", *flags), hosts)
            self.assertEqual(process.error_text(), "")
            for host in hosts:
                received = self.status(host)["received_bytes"] - before[host]
                self.assertTrue(least <= received < most, (host, flags, received))

        self.assertGreaterEqual(self.status(SOURCE)["sent_bytes"], 3 * MIB)
        self.assert_nothing_stays()
