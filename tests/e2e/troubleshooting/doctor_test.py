"""`p2p doctor` names the cause in broken set-ups, and raises no alarm in healthy ones."""

import contextlib
import os
import pathlib
import shlex
import signal
import socket
import threading
import unittest

from tests.e2e.clusters import sites_test
from tests.e2e.upgrade.released_test import OLD, WithLastRelease
from tests.kit.harness import BINARY, FAILED, OK, USAGE, Proxy, flip_bytes
from tests.kit.hosts import CHUNK, MIB, Host, Hosts
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import wait_until

SLOW_DISK = pathlib.Path(os.environ.get("P2P_BUILD", pathlib.Path(BINARY).parents[1]), "tests/e2e/libslow_disk.so")
SLOW_DISK_ENV = {"LD_PRELOAD": str(SLOW_DISK), "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}


class Report:
    def __init__(self, process):
        self.code = process.wait()
        self.findings = process.json_lines()
        self.text = "\n".join(filter(None, process.out + process.err))

    def of(self, check):
        return [(each["status"], each["cause"]) for each in self.findings if each["check"] == check]

    def alarms(self):
        """Other tests may leave dead mounts on this machine."""
        return [(each["status"], each["check"], each["cause"]) for each in self.findings
                if each["status"] in ("warning", "problem") and each["cause"] != "dead_mount"]


class Doctor(Hosts):
    def setUp(self):
        super().setUp()
        self.env = {key: value for key, value in self.env.items() if not key.lower().endswith("_proxy") and key != "SSL_CERT_FILE"}
        (self.folder / "root").mkdir()
        self.env.update(P2P_DOCTOR_ROOT=str(self.folder / "root"), P2P_DOCTOR_TIMEOUT="20", P2P_AGENT_MIN_FREE="0")
        self.host = Host(self, "patient")

    def doctor(self, *arguments, host=None, **options):
        return Report((host or self.host).start("doctor", "--json", *arguments, **options))

    def assert_alarms(self, report, *alarms):
        """The report has these alarms and no others, and the exit code that goes with them."""
        self.assertEqual(report.alarms(), [tuple(each.split()) for each in alarms], report.text)
        self.assertEqual(report.code, FAILED if any(each.startswith("problem") for each in alarms) else OK, report.text)
        for finding in report.findings:
            self.assertEqual(sorted(finding), ["advice", "cause", "check", "message", "status", "subject"])
            self.assertTrue(finding["advice"] or finding["status"] not in ("warning", "problem"), finding)

    def new_key(self, name):
        self.publisher.run("keygen", "-o", name)
        return self.folder / name

    def serve(self, *flags, size=CHUNK):
        self.seeder, link = self.seed(self.random_file("model.bin", size), "--chunk-size", CHUNK, *self.network_flags, *flags)
        return link

    def mirror_flags(self):
        self.mirror = reserved_address()
        return "--images", self.mirror, "--registry", reserved_address()


class Healthy(Doctor):
    def test_a_closed_cluster_with_agents(self):
        self.start_cluster(key=True)
        self.publisher.start_agent(*self.network_flags)
        self.host.start_agent(*self.network_flags)
        link = self.publisher.run("seed", self.random_file("model.bin", MIB)).first_line()
        wait_until(lambda: "complete" in str(self.host.run("lookup", link).out), "the seeder is announced")
        report = self.doctor(link)
        self.assert_alarms(report)
        for check in ("agent", "key", "tracker", "disk", "peers", "space"):
            self.assertEqual(report.of(check), [("ok", "")], report.text)
        self.assertEqual(report.of("inbound"), [("unknown", "same_host")])
        self.assertIn("1.00 MiB", report.text)
        self.assertNotIn((self.folder / "cluster.key").read_text().split()[-1], report.text)
        wait_until(lambda: self.host.listed() == {}, "the agent has nothing of the content")
        self.assertEqual(self.host.run("status", "--json").json_lines()[0]["received_bytes"], 0)

        self.host.run("fetch", link, "--store-only")
        self.assert_alarms(self.doctor("model.bin"))
        self.assertRegex("\n".join(self.host.run("doctor").out[:-1]), r"(?s)^ok +agent .*\n\nno problems")

    def test_a_cluster_of_members(self):
        key, first = ("--cluster-key", self.new_key("cluster.key")), reserved_address()
        self.publisher.start_agent("--gossip", first, "--join", first, *key)
        self.host.start_agent("--gossip", reserved_address(), "--join", first, *key)
        for host in (self.publisher, self.host):
            wait_until(lambda: self.doctor(host=host).of("inbound") == [("unknown", "same_host")], "the other member connects back")
            self.assert_alarms(self.doctor(host=host))

    def test_a_host_without_an_agent(self):
        self.start_cluster()
        link = self.serve()
        wait_until(lambda: "complete" in str(self.host.run("lookup", link).out), "the seeder is announced")
        (self.folder / "p2p.toml").write_text(f'[fetch]\ntracker = "{self.tracker_flags[1]}"\n')
        report = self.doctor(link, "--config", "p2p.toml")
        self.assert_alarms(report)
        self.assertEqual([report.of(check) for check in ("tracker", "inbound", "peers", "space", "fetch")],
                         [[("ok", "")], [("unknown", "same_host")], [("ok", "")], [("ok", "")], [("info", "no_agent")]])
        self.assertNotIn(link.split("#")[1], report.text)
        self.assertEqual(self.host.start("doctor", "--timeout", "601").wait(), USAGE)


class Broken(Doctor):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)

    def test_the_agent_hangs_dies_and_is_gone(self):
        agent = self.host.start_agent(*self.network_flags).agent
        agent.process.send_signal(signal.SIGSTOP)
        self.assertEqual(self.doctor("--timeout", "0.5").of("agent"), [("problem", "timeout")])
        agent.stop(signal.SIGKILL)
        self.assert_alarms(self.doctor(), "problem agent stale_socket")
        os.remove(self.host.env["P2P_AGENT"])
        self.assert_alarms(self.doctor(), "problem agent not_running")

    def test_the_user_may_not_use_the_socket(self):
        self.host.start_agent(*self.network_flags)
        os.chmod(self.host.env["P2P_AGENT"], 0)
        os.chmod(self.folder, 0o755)
        other_user = {"user": 65534, "binary": self.public_binary()} if os.geteuid() == 0 else {}
        report = self.doctor(*self.tracker_flags, **other_user)
        self.assert_alarms(report, "problem agent no_permission")
        self.assertEqual(report.of("tracker"), [("unknown", "key_missing")])

    def test_the_configuration_would_keep_the_agent_from_starting(self):
        config = self.folder / "agent.toml"
        config.write_text(f'[agent]\ntracker = "{self.tracker_flags[1]}"\ncluster-key = "missing.key"\n')
        self.host.start_agent("--config", "agent.toml", *self.key_flags)
        good = config.read_text()
        self.assert_alarms(self.doctor())
        config.write_text(good + 'zone = "elsewhere"\n')
        self.assert_alarms(self.doctor(), "warning config needs_restart")
        config.write_text(good + 'max-size = "plenty"\n')
        report = self.doctor()
        self.assert_alarms(report, "problem config invalid")
        self.assertIn("line 4", report.text)
        config.write_text(good + 'max-size = "1GiB"\nreplica-space = "2GiB"\n')
        self.assert_alarms(self.doctor(), "problem config invalid")
        config.write_text(good)
        self.host.agent.stop()
        self.assert_alarms(self.doctor("--config", config), "problem agent not_running", "problem key unusable")

    def test_each_tracker_is_judged(self):
        silent, other = (self.enterContext(socket.create_server(("127.0.0.1", 0))) for _ in range(2))

        def greet():
            while other.fileno() >= 0:
                with contextlib.suppress(OSError), other.accept()[0] as client:
                    client.sendall(b"SSH-2.0-test\r\n")
                    client.recv(1000)
        threading.Thread(target=greet, daemon=True).start()
        agent = self.publisher.start_agent(*self.key_flags).run("status", "--json").json_lines()[0]["addresses"][0]
        broken = {reserved_address(): "refused", f"127.0.0.1:{other.getsockname()[1]}": "wrong_service", agent: "rejected",
                  "x" * 64 + ".invalid:7000": "dns"}  # a label that is too long fails without a query
        flags = [word for address in broken for word in ("--tracker", address)]
        self.host.start_agent(*flags, *self.key_flags)
        self.assert_alarms(self.doctor(), *(f"problem tracker {cause}" for cause in broken.values()))
        self.assert_alarms(self.doctor(*self.tracker_flags), *(f"warning tracker {cause}" for cause in broken.values()))
        report = self.doctor("--no-agent", "--timeout", "0.5", "--tracker", f"127.0.0.1:{silent.getsockname()[1]}")
        self.assertEqual(report.of("tracker"), [("problem", "timeout")])

    def test_the_key_is_missing_wrong_or_unexpected(self):
        self.assert_alarms(self.doctor(*self.tracker_flags), "problem tracker key_missing")
        self.assert_alarms(self.doctor("--tracker", self.tracker()[1], *self.key_flags), "problem tracker key_unexpected")
        self.host.start_agent(*self.tracker_flags, "--cluster-key", self.new_key("other.key"))
        self.assert_alarms(self.doctor(), "problem tracker key_rejected")
        self.assert_alarms(self.doctor(*self.key_flags), "problem key differs", "problem tracker key_rejected")

    def test_the_key_file_is_damaged_under_the_agent(self):
        self.host.start_agent(*self.network_flags)
        (self.folder / "cluster.key").write_text("not a key\n")
        wait_until(lambda: self.doctor().code == FAILED, "the agent has noticed")
        self.assert_alarms(self.doctor(), "problem key unusable")

    def test_no_member_is_at_the_join_address(self):
        self.host.start_agent("--gossip", reserved_address(), "--join", reserved_address(), *self.key_flags)
        self.assertEqual(self.doctor().of("member"), [("problem", "refused")])

    def test_the_advertised_port_is_wrong(self):
        self.host.start_agent(*self.network_flags, "--advertise", reserved_address())
        self.assert_alarms(self.doctor(), "problem inbound wrong_advertise")

    def test_the_disk_is_below_its_reserve(self):
        self.host.start_agent(*self.network_flags, "--min-free", "1000TiB")
        self.assert_alarms(self.doctor(), "warning disk below_reserve")

    def test_the_mirror_lacks_certificates_and_its_proxy(self):
        self.host.env.update(SSL_CERT_FILE=str(self.folder / "missing.pem"), https_proxy=f"http://me:hunter2222@127.0.0.1:{free_port()}")
        self.host.start_agent(*self.network_flags, *self.mirror_flags())
        del self.host.env["SSL_CERT_FILE"], self.host.env["https_proxy"]
        report = self.doctor()
        self.assert_alarms(report, "problem libcurl no_certificates", "problem proxy unreachable")
        self.assertNotIn("hunter2222", report.text)

    def test_the_runtime_is_not_set_up_for_the_mirror(self):
        flags = self.mirror_flags()
        self.host.start_agent(*self.network_flags, *flags)
        self.host.env["KUBERNETES_SERVICE_HOST"] = "127.0.0.1"
        report = self.doctor()
        del self.host.env["KUBERNETES_SERVICE_HOST"]
        self.assertEqual(report.of("registry") + report.of("runtime"), [("unknown", "not_asked"), ("unknown", "not_found")])
        self.assertIn("p2p-containerd pod", report.text)
        self.assertNotIn("modprobe", report.text)
        (self.folder / "root/etc/containerd").mkdir(parents=True)
        report = self.doctor()
        self.assert_alarms(report, "problem runtime not_set_up")
        self.host.run(*shlex.split(report.text.split("run `p2p ")[1].split("`")[0]))
        report = self.doctor()
        self.assert_alarms(report)
        self.assertEqual(report.of("mirror") + report.of("runtime"), [("ok", "")] * 2)
        without_mirror = Host(self, "plain").start_agent(*self.network_flags)
        self.assert_alarms(self.doctor(host=without_mirror), "warning runtime no_mirror")
        with open(self.folder / "root/etc/containerd/config.toml", "a") as config:
            config.write('[plugins."io.containerd.grpc.v1.cri".registry.mirrors."a.test"]\n')
        report = self.doctor()
        self.assert_alarms(report, "problem runtime not_set_up")
        self.assertIn("registry.mirrors", report.text)


class Sources(Doctor):
    def test_the_seeder_is_gone_or_the_link_is_wrong(self):
        link = self.serve()
        loopback = "warning inbound loopback"
        self.assert_alarms(self.doctor(link.split("#")[0]), loopback, "problem peers key_missing")
        self.assert_alarms(self.doctor(link.split("#")[0] + "#" + "A" * 43), loopback, "problem peers secret_rejected")
        self.assert_alarms(self.doctor(link[:-3]), loopback, "problem source invalid")
        self.stop_seeder()
        self.assert_alarms(self.doctor(link), loopback, "problem peers seeder_down")

    def test_the_seeded_file_is_damaged_or_gone(self):
        self.start_cluster(key=True)
        self.publisher.start_agent(*self.network_flags)
        self.host.start_agent(*self.network_flags)
        changed, gone = self.random_file("changed.bin", CHUNK), self.random_file("gone.bin", 2 * CHUNK)
        links = [self.publisher.run("seed", path).first_line() for path in (changed, gone)]
        flip_bytes(changed, [5])
        gone.unlink()
        for link in links:
            wait_until(lambda: "complete" in str(self.host.run("lookup", link).out), "the seeder is announced")
        self.assert_alarms(self.doctor(links[0]), "problem peers cannot_serve")
        report = self.doctor(links[1])
        self.assert_alarms(report, "problem peers cannot_serve")
        self.assertIn("cannot read its files", report.text)
        self.assertEqual(self.doctor("gone.bin", host=self.publisher).of("peers"), [("problem", "cannot_serve")])

        self.host.start("fetch", links[1], "--store-only", "--stall-timeout", "0")
        wait_until(lambda: self.doctor().of("fetch") == [("problem", "cannot_serve")], "the running fetch names the seeder")

    def test_one_file_of_a_folder_is_gone(self):
        (self.folder / "tree").mkdir()
        for number in range(40):
            self.random_file(f"tree/{number:02}", CHUNK)
        self.seeder, link = self.seed(self.folder / "tree", "--chunk-size", CHUNK)
        self.assertIn("a sample chunk arrived intact", self.doctor(link).text)
        (self.folder / "tree/25").unlink()
        fetch = self.host.start("fetch", link, "-o", "copy", "--stall-timeout", "1")
        self.assertNotEqual(fetch.wait(), OK)
        wait_until(lambda: self.doctor(link).of("peers") == [("problem", "cannot_serve")], "the seeder offers the chunk that failed")

    def test_a_grant(self):
        self.start_cluster(key=True)
        link = self.serve()
        grant = self.publisher.run("grant", link, *self.key_flags).first_line()
        self.assertEqual(self.doctor(grant).of("peers"), [("unknown", "key_missing")])
        self.publisher.start_agent(*self.network_flags)
        self.host.start_agent(*self.network_flags, "--grants", reserved_address())
        wait_until(lambda: "complete" in str(self.host.run("lookup", link).out), "the seeder is announced")
        report = self.doctor(grant)
        self.assertEqual(report.of("source") + report.of("peers") + report.of("space"), [("ok", "")] * 3, report.text)
        self.assertNotIn(grant.split("#")[1], report.text)
        self.assert_alarms(self.doctor(grant, host=self.publisher), "problem source no_grant_port")

    def test_the_source_does_not_fit(self):
        self.start_cluster(key=True)
        self.host.start_agent(*self.network_flags, "--max-size", "1MiB")
        self.assert_alarms(self.doctor(self.serve(size=2 * MIB)), "problem space max_size")
        self.assert_alarms(self.doctor("no-such-name"), "problem source invalid")

    def test_a_name(self):
        self.start_cluster(key=True)
        self.host.start_agent(*self.network_flags)
        report = self.doctor(self.serve_name(self.random_file("app.bin", CHUNK))[1])
        self.assert_alarms(report)
        self.assertEqual(report.of("peers") + report.of("space"), [("ok", "")] * 2)

    def test_a_url(self):
        self.start_cluster(key=True)
        self.publisher.start_agent(*self.network_flags)
        self.host.start_agent(*self.network_flags)
        origin = self.serve_url(self.random_file("model.bin", MIB))
        report = self.doctor(origin.url)
        self.assert_alarms(report)
        self.assertEqual(report.of("origin") + report.of("peers"), [("ok", ""), ("info", "no_peers")])
        self.assertLess(origin.sent, 4096)
        self.publisher.run("fetch", origin.url, "--store-only")
        wait_until(lambda: self.doctor(origin.url).of("peers") == [("ok", "")], "the other agent is found")

        origin._server.RequestHandlerClass = type("Denying", (origin._server.RequestHandlerClass,), {
            method: lambda handler: handler.send_error(403) for method in ("do_GET", "do_HEAD")})
        report = self.doctor(origin.url + "?token=hunter2222")
        self.assert_alarms(report, "problem origin denied")
        self.assertNotIn("hunter2222", report.text)
        self.assert_alarms(self.doctor(f"http://127.0.0.1:{free_port()}/model.bin"), "problem origin unreachable")

    def test_a_dead_proxy_counts_by_the_route_of_a_fetch(self):
        self.start_cluster()
        url, dead = self.serve_url(self.random_file("model.bin", CHUNK)).url, f"http://127.0.0.1:{free_port()}"
        self.host.start_agent(*self.network_flags)
        other = Host(self, "other")
        for host in (other, self.host):
            host.env.update(http_proxy=dead, no_proxy="")
        other.start_agent(*self.network_flags)
        del other.env["http_proxy"]
        self.assert_alarms(self.doctor(url, host=other), "warning proxy unreachable")
        report = self.doctor(url)
        self.assert_alarms(report, "warning proxy unreachable")
        self.assertEqual(report.of("origin"), [("unknown", "only_agent")])
        self.host.env["no_proxy"] = "127.0.0.1"
        self.assert_alarms(self.doctor(url))


class Bottlenecks(Doctor):
    """Each fetch would take minutes. A stall of the machine can distort one measurement, so there are up to three."""

    def assert_bottleneck(self, source, cause, status="info", flags=()):
        self.host.start("fetch", source, "--store-only", "--stall-timeout", "0", *flags)
        wait_until(lambda: any(each["activity"] == "fetching" for each in self.host.listed().values()), "the fetch runs")
        reports = []
        while len(reports) < 3 and (not reports or reports[-1].of("fetch") != [(status, cause)]):
            reports.append(self.doctor())
        self.assertEqual(reports[-1].of("fetch"), [(status, cause)], "\n\n".join(each.text for each in reports))
        return reports[-1]

    def test_the_download_limit(self):
        self.host.start_agent("--down-limit", "200KB/s", "--peer-down-limit", "10MB/s")
        self.assertIn("--down-limit of 200", self.assert_bottleneck(self.serve(size=16 * MIB), "down_limit").text)

    def test_the_download_limit_of_a_request(self):
        self.host.start_agent()
        report = self.assert_bottleneck(self.serve(size=16 * MIB), "down_limit", flags=("--down-limit", "200KB/s"))
        self.assertIn("a request's --down-limit of 200", report.text)

    def test_the_limit_for_each_peer(self):
        self.host.start_agent("--down-limit", "10MB/s", "--peer-down-limit", "200KB/s")
        self.assert_bottleneck(self.serve(size=16 * MIB), "peer_down_limit")

    def test_a_peer_and_its_upload_limit(self):
        self.host.start_agent("--down-limit", "10MB/s")
        self.publisher.start_agent("--up-limit", "200KB/s")
        self.assert_bottleneck(self.publisher.run("seed", self.random_file("model.bin", 16 * MIB)).first_line(), "peers")
        wait_until(lambda: self.doctor(host=self.publisher).of("upload") == [("info", "up_limit")], "the seeder names its limit")
        self.assertIn("limits     up 200 kB/s, down none; per peer: up none, down none", self.publisher.run("status").out)

    def test_the_origin(self):
        self.host.start_agent()
        slow = Proxy(bytes_per_second=200_000)
        self.addCleanup(slow.close)
        slow.target_port = int(self.serve_url(self.random_file("model.bin", 12 * MIB)).address.split(":")[1])
        self.assert_bottleneck(f"http://127.0.0.1:{slow.port}/model.bin", "origin")

    def test_the_disk(self):
        self.assertTrue(SLOW_DISK.exists())
        self.host.env.update(SLOW_DISK_ENV)
        self.host.start_agent("--down-limit", "1GB/s")
        del self.host.env["LD_PRELOAD"]
        self.assertIn("writes are in progress", self.assert_bottleneck(self.serve(size=64 * MIB), "disk").text)

    def test_no_peer(self):
        self.host.start_agent()
        link = self.serve()
        self.stop_seeder()
        self.assertEqual(self.assert_bottleneck(link, "no_peers", "problem").code, FAILED)


@unittest.skipIf(sites_test.MISSING, sites_test.MISSING)
class Firewall(Doctor):
    def test_a_tracker_on_another_host_connects_back(self):
        outside = sites_test.Namespace(self)
        outside.shell("ip addr add 10.1.0.1/24 dev lan")
        inside = sites_test.Namespace(self, outside, "10.1.0.2")
        key = ("--cluster-key", self.new_key("cluster.key"))
        flags = ("--tracker", outside.start(BINARY, "tracker", "--listen", "10.1.0.1:7000", *key).first_line(), *key)
        for name, listen in (("public", ":7947"), ("private", "127.0.0.1:7948")):
            agent = inside.start(BINARY, "agent", "--store", name, "--socket", f"{name}.sock", "--listen", listen, *flags)
            agent.wait_line(agent.err, lambda line: "an agent with" in line)

        def doctor(*arguments):
            return Report(inside.start(BINARY, "doctor", "--json", *arguments))
        for report in (doctor("--agent", "public.sock"), doctor("--no-agent", *flags)):
            self.assert_alarms(report)
            self.assertEqual(report.of("inbound") + report.of("clock"), [("ok", "")] * 2)
        self.assert_alarms(doctor("--agent", "private.sock"), "problem inbound loopback")
        inside.shell("nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; "
                     "add rule ip t c tcp dport 7947 reject with tcp reset'")
        self.assert_alarms(doctor("--agent", "public.sock"), "problem inbound firewall")

    def test_the_hosts_of_a_link_connect_back(self):
        outside = sites_test.Namespace(self)
        outside.shell("ip addr add 10.1.0.1/24 dev lan")
        inside = sites_test.Namespace(self, outside, "10.1.0.2")
        tracker = outside.start(BINARY, "tracker", "--listen", "10.1.0.1:7000").first_line()
        seed = (BINARY, "seed", self.random_file("model.bin", CHUNK), "--no-agent", "--listen", "10.1.0.1:0")
        links = [outside.start(*seed, *flags).first_line() for flags in ((), ("--tracker", tracker))]
        agent = inside.start(BINARY, "agent", "--store", "store", "--socket", "agent.sock", "--listen", ":7947")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)

        def reports():
            return [Report(inside.start(BINARY, "doctor", "--json", link, *flags))
                    for link in links for flags in (("--agent", "agent.sock"), ("--no-agent", "--listen", ":7948"))]
        for report in reports():
            self.assert_alarms(report)
            self.assertEqual(report.of("inbound"), [("ok", "")], report.text)
        inside.shell("nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; "
                     "add rule ip t c tcp dport { 7947, 7948 } reject with tcp reset'")
        for report in reports():
            self.assert_alarms(report, "warning inbound firewall")
            self.assertRegex(report.text, "accepts no connections.*wait for their turn")


class BesideLastRelease(Doctor, WithLastRelease):
    def test_its_tracker_and_its_agents_raise_no_alarm(self):
        with self.by(OLD):
            self.start_cluster(key=True)
            for host in (self.publisher, self.host):
                host.start_agent(*self.network_flags)
        link = self.publisher.run("seed", self.random_file("model.bin", CHUNK)).first_line()
        wait_until(lambda: "complete" in str(self.host.run("lookup", link).out), "the seeder is announced")
        report = self.doctor(link)
        self.assert_alarms(report)
        self.assertEqual([report.of(check) for check in ("tracker", "peers")], [[("ok", "")]] * 2)


if __name__ == "__main__":
    unittest.main()
