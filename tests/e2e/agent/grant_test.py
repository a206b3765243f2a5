"""A pod, which has neither the cluster key nor the agent's files, gets one content from its node's agent by a grant."""

import base64
import json
import os
import signal
import socket
import unittest

from tests.e2e.upgrade.released_test import free_gossip_port
from tests.kit.harness import INTERRUPTED, OK, REFUSED, UNREACHABLE, USAGE, Proxy, flip_bytes
from tests.kit.hosts import MIB, Host, Hosts, files_in, http_get, needs_fuse
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import DEADLINE, wait_until


class Grants(Hosts):
    def setUp(self):
        super().setUp()
        self.start_cluster(key=True)
        self.model = self.random_folder("model", MIB)
        (self.model / "a.bin").chmod(0o755)
        (self.model / "latest").symlink_to("deep/c.bin")
        self.port = free_port()
        self.node = Host(self, "node")
        self.pod = Host(self, "pod")
        del self.pod.env["P2P_NO_AGENT"]
        self.pod.env |= {"P2P_AGENT": f"tcp://[127.0.0.1]:{self.port}", "XDG_STATE_HOME": "/dev/null/state"}

    def start_node(self, *flags):
        self.node.start_agent(*self.network_flags, "--grants", f"127.0.0.1:{self.port}", *flags)

    def grant(self, link, *flags):
        return self.publisher.run("grant", link, *flags, *self.key_flags).first_line()

    def stored_grant(self):
        """Another agent holds the model, and its publisher is gone."""
        link = self.serve_link(self.model)[1]
        holder = Host(self, "holder").start_agent(*self.network_flags)
        holder.run("fetch", link, "--store-only")
        self.stop_seeder()
        self.start_node()
        return holder.run("grant", "model").first_line()

    def request(self, **request):
        """The events of one request at the grant port, up to the last."""
        events = []
        with socket.create_connection(("127.0.0.1", self.port), DEADLINE) as connection, connection.makefile() as lines:
            connection.sendall(json.dumps(request).encode() + b"\n")
            while not events or events[-1]["event"] not in ("done", "error", "ready"):
                events.append(json.loads(lines.readline()))
        return events

    def test_pods_share_one_download_and_can_run_again(self):
        grant = self.pod.env["P2P_LINK"] = self.stored_grant()
        pods = [self.pod.start("fetch", "-o", name, "--update", "--delete") for name in ("one", "two")]
        for pod, name in zip(pods, ("one", "two")):
            self.assert_fetched(pod, self.model, self.folder / name)
        self.assertLess(self.node.run("status", "--json").json_lines()[0]["received_bytes"], 4 * MIB)
        self.pod.run("fetch", "-o", "one", "--update", "--delete")
        (self.folder / "one/b.bin").unlink()
        flip_bytes(self.folder / "one/a.bin", [5])
        self.assert_fetched(self.pod.start("fetch", "-o", "one", "--update", "--delete"), self.model, self.folder / "one")
        summary = self.pod.run("fetch", "-o", "part", "--only", "b.bin").error_text()
        self.assertRegex(summary, "fetched part: 1 of .* from the agent")
        self.assertNotIn("on this host", summary)
        self.assert_files(self.model, self.folder / "part", ["b.bin"])
        self.assert_fetched(self.node.start("fetch", grant, "-o", "local"), self.model, self.folder / "local")
        for process in self.processes:
            self.assertNotIn(grant.partition("#")[2], process.error_text())

    def test_a_grant_opens_nothing_else(self):
        grant = self.stored_grant()
        other = self.node.run("seed", self.random_file("other.bin", 1000)).first_line()
        origin = self.serve_url(self.random_file("layer", 1000))
        self.node.run("fetch", origin.url, "--store-only")
        blob, = (entry["id"] for entry in self.node.listed().values() if entry["name"] != "other.bin")
        blob_link = "p2p://" + base64.urlsafe_b64encode(bytes.fromhex(blob)).decode().rstrip("=")
        for link in (other, f"{other}#{grant.partition('#')[2]}", grant.partition("#")[0], self.grant(blob_link)):
            self.assert_refused(self.pod.start("fetch", link, "-o", "got"), (REFUSED, "p2p grant"))
        for command in (["list"], ["fetch", grant, "--pin"], ["fetch", origin.url], ["grant", other], ["replicate", grant, "--copies", "1"]):
            self.assert_refused(self.pod.start(*command), (USAGE, "grant port"))
        for op in ("list", "find", "link", "grant", "gc", "seed", "supply"):
            self.assertEqual([event["event"] for event in self.request(op=op, id="other.bin", link=other)], ["error"])
        self.assertEqual(set(self.request(op="status", version="99.0.0")[0]), {"event", "instance", "understands"})

        with socket.create_server(("127.0.0.1", 0)) as bait:
            address = f"127.0.0.1:{bait.getsockname()[1]}"
            self.pod.run("fetch", grant.replace("#", f"/t={address}/s={address}#"), "-o", "got")
            bait.setblocking(False)
            self.assertRaises(BlockingIOError, bait.accept)
        self.assertIn("needs encryption", self.request(op="fetch", tell_open=True, link=grant, pin=True)[-1]["message"])
        self.assertFalse(self.node.listed()["model"]["pinned"])

    def test_the_pod_takes_no_data_that_is_changed_on_the_wire(self):
        def change(data, down):
            """Only the content's data comes in pieces of this size. The first is changed."""
            if changed or not down or len(data) < 10_000:
                return data
            changed.append(data)
            return data[:5000] + bytes([data[5000] ^ 1]) + data[5001:]

        grant, changed, proxy = self.stored_grant(), [], Proxy(change=change)
        self.addCleanup(proxy.close)
        proxy.target_port = self.port
        pod = self.pod.start("fetch", grant, "-o", "got", "--agent", f"tcp://127.0.0.1:{proxy.port}")
        self.assert_fetched(pod, self.model, self.folder / "got")
        self.assertTrue(changed)

    def test_a_pod_waits_for_the_agent_and_outlasts_its_restarts(self):
        relay, link = self.serve_link(self.model, hold_at=MIB)
        grant = self.grant(link)
        pod, deleted = (self.pod.start("fetch", grant, "-o", name, "--update") for name in ("got", "never"))
        for each in (pod, deleted):
            each.wait_line(each.err, lambda line: "waiting for the agent" in line)
        self.assertEqual(deleted.stop(), INTERRUPTED)
        self.assert_refused(self.pod.start("fetch", grant, "--stall-timeout", "0.1"), (UNREACHABLE, "--grants"))
        self.start_node()
        for restarts, number in enumerate((signal.SIGKILL, signal.SIGTERM)):
            wait_until(lambda: pod.error_text().count("has restarted") == restarts and relay.is_holding(), "the pod fetches", pod)
            self.node.agent.stop(number)
            self.node.restart_agent()
        relay.release()
        self.assert_fetched(pod, self.model, self.folder / "got")

    def test_removing_its_key_ends_a_grant_in_use(self):
        relay, link = self.serve_link(self.model, hold_at=MIB)
        self.start_node()
        pod = self.pod.start("fetch", self.grant(link), "-o", "got")
        wait_until(relay.is_holding, "the agent fetches", pod)
        self.publisher.run("keygen", "-o", "new.key")
        os.replace(self.folder / "new.key", self.key_flags[1])
        self.assert_refused(pod, (REFUSED, "key rotation"))

    def test_neither_a_grant_nor_its_data_cross_the_wire_in_clear(self):
        shared = self.stored_grant()
        individual = self.grant(shared, "--for", "1h", *self.tracker_flags)
        proxy = Proxy()
        self.addCleanup(proxy.close)
        proxy.target_port, self.pod.env["P2P_AGENT"] = self.port, f"tcp://127.0.0.1:{proxy.port}"
        for name, grant in (("one", shared), ("two", individual)):
            self.assert_fetched(self.pod.start("fetch", grant, "-o", name), self.model, self.folder / name)
        proxy.change = lambda data, down: data.replace(b'"encrypt"', b'"unknown"')
        for grant in (shared, individual):
            self.assert_refused(self.pod.start("fetch", grant, "-o", "three"), (USAGE, "before 0.9.0"))
        for secret in (shared[-20:].encode(), individual[-20:].encode(), b"deep/c.bin", (self.model / "b.bin").read_bytes()[1000:1016]):
            self.assertFalse(secret in proxy.recorded)

    def test_an_expiry_and_a_revocation_end_a_running_fetch(self):
        relay, link = self.serve_link(self.model, hold_at=MIB)
        self.start_node()
        made = [self.node.run("grant", link, "--for", time, "--json").json_lines()[0] for time in ("2s", "1h", "1h")]
        expiring, revoked, other = (self.pod.start("fetch", each["grant"], "-o", each["grant_id"]) for each in made)
        self.node.agent.wait_line(self.node.agent.err, lambda line: f"grant {made[1]['grant_id']} reads model" in line)
        admin = Host(self, "admin").start_agent(*self.network_flags)
        admin.run("grant", "--revoke", made[1]["grant_id"])
        self.assert_refused(revoked, (REFUSED, "is revoked"))
        self.assert_refused(expiring, (REFUSED, "has expired"))
        relay.release()
        self.assert_fetched(other, self.model, self.folder / made[2]["grant_id"])
        for wrong in ("model", link, f"{link}#{'A' * 43}"):
            self.assertEqual(admin.start("grant", "--revoke", wrong).wait(), USAGE)

    def test_a_revocation_reaches_an_agent_that_was_down_and_outlasts_the_tracker(self):
        grant = self.grant(self.stored_grant().split("#")[0], "--for", "1h")
        tracker = next(each for each in self.processes if "tracker" in each.process.args)
        self.pod.run("fetch", grant, "-o", "first")
        self.node.agent.stop(signal.SIGKILL)
        admin = Host(self, "admin").start_agent(*self.network_flags)
        admin.run("grant", "--revoke", grant)
        self.assert_refused(admin.start("grant", grant, "--for", "1h"), (REFUSED, "is revoked"))
        for _ in range(2):
            self.node.restart_agent()
            self.assert_refused(self.pod.start("fetch", grant, "-o", "got"), (REFUSED, "is revoked"))
            tracker.stop()
            self.node.agent.stop()
        self.assert_refused(admin.start("grant", "--revoke", self.grant(grant.split("#")[0], "--for", "1h")), (UNREACHABLE, "revoked on this host"))

    def states(self, host, *flags):
        return {row["grant_id"]: row["state"] for row in host.run("grant", "--list", "--json", *flags).json_lines()}

    def test_a_host_without_an_agent_lists_and_revokes(self):
        link = self.serve_link(self.model)[1]
        self.start_node()
        kept, revoked = (self.publisher.run("grant", link, "--for", "1h", "--json", *self.key_flags).json_lines()[0] for _ in range(2))
        self.assert_refused(self.publisher.start("grant", "--revoke", revoked["grant"], *self.key_flags), (UNREACHABLE, "--tracker"))
        self.publisher.run("keygen", "-o", "other.key")
        other = ("--cluster-key", "other.key")
        self.assert_refused(self.publisher.start("grant", "--revoke", kept["grant_id"], *self.tracker_flags, *other), (REFUSED, "not revoked"))
        self.publisher.run("grant", "--revoke", revoked["grant"], *self.network_flags)
        self.node.agent.wait_line(self.node.agent.err, lambda line: f"has revoked grant {revoked['grant_id']}" in line)
        self.assert_refused(self.pod.start("fetch", revoked["grant"], "-o", "got"), (REFUSED, "is revoked"))
        for flags, state in ((self.network_flags, "active"), (self.key_flags, "unknown"), (other, "other-key")):
            self.assertEqual(self.states(self.publisher, *flags), {kept["grant_id"]: state, revoked["grant_id"]: "revoked"})
        self.assertEqual(self.states(self.node), {revoked["grant_id"]: "revoked"})
        self.assertRegex(str(self.publisher.run("grant", "--list", *self.network_flags).out), f"{kept['grant_id']} +active +{kept['id'][:12]}")

    def test_revocations_pass_through_gossip_members(self):
        join = ("--join", f"127.0.0.1:{free_gossip_port()}")
        self.tracker_flags = ("--gossip", join[1])
        self.start_node()
        self.node.run("seed", self.model)
        made = self.node.run("grant", "model", "--for", "1h", "--json").json_lines()[0]
        self.publisher.run("grant", "--revoke", made["grant"], *join, *self.key_flags)
        self.node.agent.wait_line(self.node.agent.err, lambda line: "has revoked grant" in line)
        for host, flags in ((self.node, ()), (Host(self, "other"), (*join, *self.key_flags))):
            self.assertEqual(self.states(host, *flags), {made["grant_id"]: "revoked"})
        # Each of two members is the other's only owner.
        second = self.node.run("grant", "model", "--for", "1h", "--json").json_lines()[0]["grant_id"]
        Host(self, "admin").start_agent(*join, *self.key_flags).run("grant", "--revoke", second)
        self.node.agent.wait_line(self.node.agent.err, lambda line: f"has revoked grant {second}" in line)

    def test_the_oldest_grants_leave_the_list(self):
        link = self.serve_link(self.model)[1]
        first = self.publisher.run("grant", link, "--for", "1h", "--json", *self.key_flags).json_lines()[0]
        oldest, = self.publisher.folder.glob("state/p2p/grants/*")
        for number in range(9999):
            oldest.with_name(f"{first['grant_id']}.{number:064x}.key").touch()
        os.utime(oldest, (0, 0))
        self.grant(link, "--for", "1h")
        self.assertEqual((len(os.listdir(oldest.parent)), oldest.exists()), (10000, False))

    def test_a_revoked_grant_is_not_renewed(self):
        link = self.serve_link(self.model)[1]
        expired, revoked_and_expired, revoked = (self.grant(link, "--for", time) for time in ("1s", "1s", "1h"))
        for grant in (revoked_and_expired, revoked):
            self.publisher.run("grant", "--revoke", grant, *self.network_flags)
        wait_until(lambda: len(self.states(self.publisher, *self.network_flags)) == 2, "the short grants have expired")
        admin, laptop = Host(self, "admin").start_agent(*self.network_flags), Host(self, "laptop")
        for host, flags in ((admin, ()), (admin, self.key_flags), (laptop, self.network_flags)):
            for grant in (revoked_and_expired, revoked):
                self.assert_refused(host.start("grant", grant, "--for", "1h", *flags), (REFUSED, "is revoked"))
            host.run("grant", expired, "--for", "1h", *flags)
        self.assert_refused(self.publisher.start("grant", revoked, "--for", "1h", *self.key_flags), (REFUSED, "is revoked"))
        self.assert_refused(laptop.start("grant", expired, "--for", "1h", *self.key_flags), (USAGE, "cannot tell whether.*pass --tracker"))
        laptop.env["P2P_TRACKER"] = self.tracker_flags[1]
        self.assert_refused(laptop.start("grant", revoked, "--for", "1h", *self.key_flags), (REFUSED, "is revoked"))

    def test_no_grant_is_renewed_without_the_list_of_revocations(self):
        link, address = self.serve_link(self.model)[1], self.tracker_flags[1]
        valid, revoked = (self.grant(link, "--for", "1h") for _ in range(2))
        self.start_node()
        self.publisher.run("grant", "--revoke", revoked, *self.network_flags)
        self.node.agent.wait_line(self.node.agent.err, lambda line: "has revoked grant" in line)
        self.publisher.run("keygen", "-o", "other.key")
        foreign = self.tracker("--cluster-key", "other.key")[1]
        self.stop_tracker()
        laptop, unknown = Host(self, "laptop"), (UNREACHABLE, "cannot tell whether")
        cases = [
            (laptop, valid, (), {"P2P_TRACKER": address}, unknown),
            (laptop, valid, (), {"P2P_JOIN": f"127.0.0.1:{free_gossip_port()}"}, unknown),
            (self.node, valid, (), {"P2P_TRACKER": address}, unknown),
            (laptop, valid, self.tracker_flags, {}, unknown),
            (laptop, valid, ("--tracker", foreign), {}, (REFUSED, "cannot tell whether")),
            (self.publisher, revoked, (), {"P2P_TRACKER": address}, (REFUSED, "is revoked")),
            (self.node, revoked, (), {"P2P_TRACKER": address}, (REFUSED, "is revoked"))]
        # Most of them wait for a timeout, so they run at once.
        started = [self.start("grant", grant, "--for", "1h", *flags, *self.key_flags, env=host.env | env) for host, grant, flags, env, _ in cases]
        for process, (*_, outcome) in zip(started, cases):
            self.assert_refused(process, outcome)
            self.assertEqual(process.out, [None])

    def stop_tracker(self):
        next(each for each in self.processes if "tracker" in each.process.args).stop()

    def stopped_after_a_revocation(self):
        """The node's file of revoked grants, a revoked grant and a valid one."""
        self.start_node()
        self.node.run("seed", self.model)
        revoked, valid = (self.node.run("grant", "model", "--for", "1h").first_line() for _ in range(2))
        self.node.run("grant", "--revoke", revoked)
        self.node.agent.stop()
        return self.node.store / "revoked", revoked, valid

    def test_grants_are_refused_while_the_revocations_are_unreadable(self):
        file, revoked, valid = self.stopped_after_a_revocation()
        file.rename(self.folder / "aside")
        file.symlink_to(self.folder / "volume")
        self.node.restart_agent()
        self.node.agent.wait_line(self.node.agent.err, lambda line: "has revoked grant" in line)
        self.assert_refused(self.pod.start("fetch", valid, "-o", "got"), (UNREACHABLE, "cannot read its list of revoked grants"))
        self.node.agent.stop()
        self.assertTrue(file.is_symlink())
        self.stop_tracker()
        self.node.restart_agent()
        self.assertIn(str(file), self.node.agent.error_text())
        self.assert_refused(self.pod.start("fetch", revoked, "-o", "got"), (UNREACHABLE, "cannot read its list"))
        (self.folder / "aside").rename(self.folder / "volume")
        self.node.agent.wait_line(self.node.agent.err, lambda line: "no longer unreadable" in line)
        self.assert_refused(self.pod.start("fetch", revoked, "-o", "got"), (REFUSED, "is revoked"))
        self.pod.run("fetch", valid, "-o", "got")

    def test_the_tracker_restores_truncated_revocations(self):
        self.tracker_flags = ("--tracker", reserved_address())
        tracker = self.tracker(*self.key_flags, listen=self.tracker_flags[1])[0]
        file, revoked, valid = self.stopped_after_a_revocation()
        tracker.stop()
        file.write_text(file.read_text().splitlines(keepends=True)[0])
        for _ in range(2):
            self.node.agent.stop()
            self.node.restart_agent()
            self.assert_refused(self.pod.start("fetch", revoked, "-o", "got"), (UNREACHABLE, "corrupt list of revoked grants"))
        self.tracker(*self.key_flags, listen=self.tracker_flags[1])
        wait_until(lambda: not file.with_suffix(".corrupt").exists(), "the list is restored", self.node.agent)
        self.assert_refused(self.pod.start("fetch", revoked, "-o", "got"), (REFUSED, "is revoked"))
        self.pod.run("fetch", valid, "-o", "got")

    def test_without_a_tracker_the_operator_restores_corrupt_revocations(self):
        self.tracker_flags = ()
        file, revoked, valid = self.stopped_after_a_revocation()
        file.write_text("")
        self.node.restart_agent()
        self.assert_refused(self.pod.start("fetch", revoked, "-o", "got"), (UNREACHABLE, "corrupt list"))
        self.node.run("grant", "--revoke", revoked)
        file.with_suffix(".corrupt").unlink()
        self.node.agent.wait_line(self.node.agent.err, lambda line: "accepting grants again" in line)
        self.assert_refused(self.pod.start("fetch", revoked, "-o", "got"), (REFUSED, "is revoked"))
        self.pod.run("fetch", valid, "-o", "got")

    def test_legacy_grants_can_be_turned_off(self):
        link = self.serve_link(self.model)[1]
        self.start_node("--no-legacy-grants")
        self.assert_refused(self.pod.start("fetch", self.grant(link), "-o", "got"), (REFUSED, "--for"))
        grant = self.grant(link, "--for", "1h")
        self.assert_fetched(self.pod.start("fetch", grant, "-o", "got"), self.model, self.folder / "got")
        self.assertIn("needs encryption", self.request(op="fetch", tell_open=True, link=grant, encrypted=True)[-1]["message"])
        self.node.agent.wait_line(self.node.agent.err, lambda line: "refused 127.0.0.1: grant" in line)

    @needs_fuse
    def test_two_pods_mount_a_grant_from_a_file(self):
        (self.folder / "link").write_text(self.stored_grant() + "\n")
        mounts = [self.pod.mount("@./link", self.folder / name, "--on-demand") for name in ("one", "two")]
        self.node.agent.stop(signal.SIGKILL)
        self.node.restart_agent()
        for mount, name in zip(mounts, ("one", "two")):
            self.assert_same(self.model, self.folder / name)
            self.assertEqual(mount.stop(), OK)
            self.assertEqual(files_in(self.folder / name), [])

    def test_a_web_server_is_not_taken_for_an_agent(self):
        grant = self.grant(self.serve_link(self.model)[1])
        address = self.serve_url(self.model / "a.bin").address
        fetch = self.pod.start("fetch", grant, "-o", "one", "--agent", f"tcp://{address}", "--stall-timeout", "0.1")
        self.assertNotEqual(fetch.wait(), 0)
        self.assertIn("check that this is the port of the agent's --grants", fetch.error_text())


class Addresses(Hosts):
    def test_the_same_flags_work_on_nodes_of_either_family(self):
        self.publisher.run("keygen", "-o", "cluster.key")
        key, source = ("--cluster-key", "cluster.key"), self.random_file("data", 1000)
        tracker, tracker_metrics = free_port(), free_port()
        self.tracker(*key, "--metrics", f":{tracker_metrics}", listen=f":{tracker}")
        for name, ip in (("four", "127.0.0.1"), ("six", "::1")):
            with self.subTest(ip):
                for role in ("seeder", "node"):
                    peers, metrics, http, grants = (free_port() for _ in range(4))
                    agent = self.start("agent", "--store", name + role, "--socket", f"{role}-{name}.sock", *key, "--listen", f":{peers}",
                                       "--advertise", f"[{ip}]:{peers}", "--tracker", f"[{ip}]:{tracker}", "--metrics",
                                       f"[{ip}]:{metrics}", "--http", f"[{ip}]:{http}", "--grants", f"[{ip}]:{grants}")
                    agent.wait_line(agent.err, lambda line: "an agent with" in line)
                link = self.run_p2p("seed", source, "--agent", f"seeder-{name}.sock").first_line()
                grant = self.publisher.run("grant", link, *key).first_line()
                self.assert_fetched(self.start("fetch", grant, "-o", name, "--agent", f"tcp://[{ip}]:{grants}"), source, self.folder / name)
                for port in (metrics, http, tracker_metrics):
                    self.assertEqual(http_get(f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}", "/readyz")[0], 200)
                source = self.random_file("other", 1000)

    def test_grants_need_a_cluster_key(self):
        agent = self.start("agent", "--store", "store", "--socket", "s", "--listen", "127.0.0.1:0", "--grants", "127.0.0.1:0")
        self.assert_refused(agent, (USAGE, "--grants needs --cluster-key"))


if __name__ == "__main__":
    unittest.main()
