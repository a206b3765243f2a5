"""Replicas on real agents with a cluster key: `seed --copies`, `replicate` and `replicas`."""

import json
import os
import shutil
import signal
import time
import unittest

from tests.e2e.object_stores.object_store_test import ObjectStore
from tests.e2e.upgrade.released_test import WithLastRelease, both_ways, free_gossip_port
from tests.kit.harness import CORRUPT, FAILED, INTERRUPTED, LIMIT, OK, UNREACHABLE, USAGE
from tests.kit.hosts import MIB, files_in, http_get
from tests.kit.object_stores import S3, Hub
from tests.kit.ports import reserved_address
from tests.kit.waiting import wait_until

SHORT_GRACE = ("--replica-grace", "2s")


class Cluster(ObjectStore):
    """self.publisher is a machine without an agent."""

    def setUp(self):
        super().setUp()
        self.publisher.run("keygen", "-o", "cluster.key")
        self.key_flags = ("--cluster-key", self.folder / "cluster.key")
        self.source = self.random_folder("app", MIB // 4)

    def start_tracker(self):
        if not self.tracker_flags:
            self.tracker_flags = ("--tracker", reserved_address())
            self.tracker_http = reserved_address()
        self.tracker_process = self.tracker("--http", self.tracker_http, *self.key_flags, listen=self.tracker_flags[1])[0]

    def holder(self, *flags, space="20MiB"):
        host = self.host().start_agent(*self.network_flags, "--replica-space", space, *flags)
        host.address = host.run("status", "--json").json_lines()[0]["addresses"][0]
        self.wait_reporting(host)
        return host

    def wait_reporting(self, host, planners=1):
        wait_until(lambda: self.replica_status(host)["planners"] >= planners, "the agent reports to its planners", host.agent)

    @staticmethod
    def replica_status(host):
        return host.run("status", "--json").json_lines()[0]["replicas"]

    def ci(self, *arguments):
        return self.publisher.start(*arguments, *self.network_flags)

    def ci_run(self, *arguments):
        return self.publisher.run(*arguments, *self.network_flags)

    def rows(self):
        return {row["name"]: row for row in self.ci_run("replicas", "--json").json_lines()}

    def holders(self, hosts, name="app"):
        """By what the agents say themselves."""
        return [host for host in hosts if host.agent.process.poll() is None and
                any(entry["replica"] and entry["state"] == "complete" and not entry["source"]
                    for entry in host.run("list", "--json").json_lines() if entry["name"] == name)]

    def wait_copies(self, hosts, count, name="app"):
        wait_until(lambda: len(self.holders(hosts, name)) == count and self.rows().get(name, {}).get("state") == "ok",
                   f"{name} has {count} copies")
        return self.holders(hosts, name)

    def assert_fetchable(self, link):
        host = self.host()
        host.run("fetch", link, "-o", host.got, *self.network_flags)
        self.assert_files(self.source, host.got)


class Commands(Cluster):
    def setUp(self):
        super().setUp()
        self.start_tracker()

    def test_an_id_works_on_hosts_without_a_copy(self):
        holder, other = self.holder(), self.host(agent=True)
        self.ci_run("seed", self.source, "--copies", 1)
        row = self.rows()["app"]
        shown = row["id"][:12]
        self.assertIn(holder.address, [peer.get("peer") for peer in other.run("lookup", shown, "--json").json_lines()])
        self.assert_fetchable(other.run("link", shown).first_line())
        self.assert_fetchable(shown)
        other.run("fetch", shown, "-o", other.got)
        self.assert_files(self.source, other.got)

    def test_an_id_works_for_a_link_with_a_secret(self):
        self.holder()
        link = self.publisher.start("seed", self.source).first_line()
        self.assertIn("#", link)
        self.ci_run("replicate", link, "--copies", 1, "--wait")
        other = self.host(agent=True)
        listed = other.run("replicas", "--json").first_line()
        self.assertNotIn(link.split("#")[1], listed)
        other.run("fetch", json.loads(listed)["id"], "-o", other.got)
        self.assert_files(self.source, other.got)

    def test_the_id_of_a_url_leads_to_its_name(self):
        holder, origin = self.holder(), self.serve_url(self.source / "a.bin")
        holder.run("replicate", origin.url, "--copies", 1, "--wait")
        self.assert_refused(holder.start("fetch", self.rows()[origin.url]["id"]), (USAGE, f"use its name, {origin.url}"))

    def test_seed_ends_when_the_copies_are_spread_over_zones(self):
        hosts = [self.holder("--zone", zone, *SHORT_GRACE) for zone in "aaabc"]
        link = self.ci_run("seed", self.source, "--copies", 3).first_line()
        holders = self.holders(hosts)
        row = self.rows()["app"]
        self.assertEqual((row["wanted"], row["complete"], row["state"]), (3, 3, "ok"))
        self.assertEqual(sorted(each["zone"] for each in row["hosts"]), ["a", "b", "c"])
        self.assertEqual({each["address"] for each in row["hosts"]}, {host.address for host in holders})
        self.assertIn("3 of 3", hosts[0].run("replicas").out[1])
        for host in hosts:
            host.run("gc")
        self.assert_refused(holders[0].start("rm", "app"), (USAGE, "as a replica"))
        self.assert_fetchable(link)

        self.ci_run("replicate", link, "--copies", 2, "--zone", "a", "--wait")
        self.assertLessEqual(set(self.wait_copies(hosts, 2)), set(hosts[:3]))

    def test_every_route_warns_before_it_replicates_private_files(self):
        def warnings(process):
            return process.error_text().count("has private files")

        holder = self.holder()
        self.assertEqual(warnings(self.ci_run("seed", self.source, "--copies", 1)), 0)
        (self.source / "deep/c.bin").chmod(0o600)
        self.assertEqual(warnings(self.ci_run("seed", self.source, "--copies", 1, "--private", "open")), 0)

        seed = self.ci_run("seed", self.source, "--copies", 1, "--name", "grades")
        self.assertRegex(seed.error_text(), "(?s)warning: grades has private files.* 1 of 1")
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
        publish = ("publish", "app", self.source, "--key", self.folder / "publisher.key", "--copies", 1)
        self.assert_refused(self.ci(*publish), (USAGE, "--private keep"))
        for process in (self.ci_run("replicate", seed.first_line(), "--copies", 1),
                        holder.run("replicate", "grades", "--copies", 1),
                        holder.run("seed", self.source, "--copies", 1),
                        self.ci_run("seed", self.source, "--copies", 1, "--archive"),
                        holder.run(*publish, "--private", "keep")):
            self.assertEqual(warnings(process), 1, process.error_text())

    def test_all_includes_later_hosts_and_a_purge_spares_pins(self):
        hosts = [self.holder() for _ in range(2)]
        bystander = self.host(agent=True)
        bystander.run("seed", self.source)
        events = bystander.run("replicate", "app", "--copies", "all", "--wait", "--json").json_lines()
        self.assertEqual([events[-1][key] for key in ("event", "all", "complete")], ["done", True, 2])
        bystander.run("rm", "app")
        hosts.append(self.holder())
        self.wait_copies(hosts, 3)
        hosts[0].run("pin", "app")
        self.ci_run("replicate", "app", "--copies", 0)
        self.assertEqual([(self.holders(hosts), self.rows())] + ["app" in host.listed() for host in hosts], [([], {}), True, True, True])
        self.ci_run("replicate", "app", "--copies", 0, "--purge")
        wait_until(lambda: ["app" in host.listed() for host in hosts] == [True, False, False], "only the pinned copy is left")

    def test_a_seeded_path_is_copied_into_the_store(self):
        host = self.holder()
        shutil.copytree(self.source, host.folder / "app")
        link = host.run("seed", host.folder / "app", "--copies", 1).first_line()
        shutil.rmtree(host.folder / "app")
        self.assertEqual((self.holders([host]), host.listed()["app"]["pinned"]), ([host], False))
        self.assert_fetchable(link)

    def test_only_a_seed_without_copies_stays_on_its_agent(self):
        holder, runner = self.holder(), self.host(agent=True)
        runner.run("seed", self.source, "--copies", 1)
        wait_until(lambda: not runner.listed(), "the agent has forgotten the path")
        runner.run("seed", self.source)
        runner.run("seed", self.source, "--copies", 1)
        self.assertEqual(runner.listed()["app"]["source"], str(self.source))
        holder.run("seed", self.random_file("own", 1000))
        holder.run("replicate", "own", "--copies", 1, "--wait")
        holder.run("replicate", "own", "--copies", 0, "--purge")
        self.assertTrue(holder.listed()["own"]["pinned"])

    def test_a_request_that_does_not_fit_says_why_and_leaves_nothing(self):
        hosts = [self.holder(), self.holder(space="100KiB")]
        other = self.random_file("other", 1000)
        too_many, too_large = self.ci("seed", other, "--copies", 3), self.ci("seed", self.source, "--copies", 2)
        self.assert_refused(too_many, (LIMIT, "only 2 agents offer replica space"))
        self.assert_refused(too_large, (LIMIT, rf"{hosts[1].address}\) has .* of replica space free"))
        self.assertEqual((self.rows(), self.holders(hosts)), ({}, []))

    def test_a_request_expires(self):
        hosts = [self.holder()]
        link = self.ci_run("seed", self.source, "--copies", 1, "--for", "1h").first_line()
        self.assertGreater(self.rows()["app"]["expires"], 0)
        self.ci_run("replicate", link, "--copies", 1, "--for", "2s")
        wait_until(lambda: not self.rows() and not self.holders(hosts), "the request has expired")

    def test_a_timeout_or_a_signal_takes_back_a_request_without_any_copy(self):
        holder = self.holder("--down-limit", "20KB/s")
        self.assert_refused(self.ci("seed", self.source, "--copies", 1, "--timeout", 2), (UNREACHABLE, "timed out.*0 of 1 copy"))
        self.assertEqual(self.rows(), {})
        wait_until(lambda: [(entry["activity"], entry["problem"]) for entry in holder.run("list", "--json").json_lines()] == [("idle", "")],
                   "the unfinished copy is an ordinary cache entry")
        job = self.host(agent=True).start("seed", self.source, "--copies", 1)
        wait_until(self.rows, "the request is made", job)
        self.assertEqual((job.stop(signal.SIGINT), self.rows()), (INTERRUPTED, {}))

    def test_a_source_that_changes_ends_the_command(self):
        self.holder()
        source = self.random_file("growing", 8 * MIB)
        job = self.ci("seed", source, "--copies", 1, "--up-limit", "500KB/s")
        wait_until(self.rows, "the request is made", job)
        with open(source, "r+b") as file:
            file.write(bytes(8 * MIB))
        self.assert_refused(job, (CORRUPT, "changed.*The request was withdrawn"))

    def test_a_waiting_command_does_not_sit_out_a_grace_time(self):
        hosts = [self.holder(), self.holder()]
        self.ci_run("seed", self.source, "--copies", 1)
        self.holders(hosts)[0].agent.stop()
        self.ci_run("seed", self.source, "--copies", 1, "--timeout", 60)
        self.assertEqual(len(self.holders(hosts)), 1)

    def test_usage_errors(self):
        for arguments, message in [(("seed", self.source, "--copies", 2, *self.tracker_flags), "need a cluster key"),
                                   (("seed", self.source, "--copies", 2, *self.key_flags), "--tracker or --join"),
                                   (("seed", self.source, "--copies", 0), "at least 1"),
                                   (("replicate", "app", "--copies", 1001), "up to 1000"),
                                   (("replicate", "app"), "--copies is required"),
                                   (("replicate", "app", "--copies", 1, "--purge"), "--copies 0"),
                                   (("replicate", "app", "--copies", 1, "--for", 7), "needs a unit"),
                                   (("agent", "--store", "s", "--socket", "a", "--replica-space", "1G"), "--cluster-key"),
                                   (("agent", "--store", "s", "--socket", "a", "--replica-space", "2G", "--max-size", "1G",
                                     *self.network_flags), "--max-size")]:
            with self.subTest(arguments=arguments):
                self.assert_refused(self.publisher.start(*arguments), (USAGE, message))
        self.assert_refused(self.holder().start("replicate", "nothing", "--copies", 1), (USAGE, "or a name or id"))

    def test_general_variables_change_nothing(self):
        hosts = [self.holder("--zone", "a")]
        self.publisher.env |= {"P2P_COPIES": "3", "P2P_ZONE": "b", "P2P_TIMEOUT": "soon", "P2P_ONLY": "*.json"}
        seeder = self.ci("seed", self.source)
        self.ci_run("replicate", seeder.first_line(), "--copies", 1, "--wait")
        self.assertEqual((self.holders(hosts), seeder.process.poll()), (hosts, None))


class Origins(Cluster):
    def setUp(self):
        super().setUp()
        self.start_tracker()
        self.hosts = [self.holder(), self.holder()]

    def test_only_the_requester_reads_a_private_prefix(self):
        s3 = self.own(S3({f"data/{name}": data for name, data in self.files.items()}))
        login = {"AWS_ENDPOINT_URL": s3.url, "AWS_ACCESS_KEY_ID": "ann", "AWS_SECRET_ACCESS_KEY": S3.secret_of("ann"),
                 "AWS_SESSION_TOKEN": S3.token_of("ann")}
        self.publisher.env |= login
        self.ci_run("replicate", "s3://bucket/data/", "--copies", "all")
        self.assertEqual(self.holders(self.hosts, "s3://bucket/data/"), self.hosts)
        self.assertEqual(files_in(self.publisher.folder / "tmp"), [])
        host = self.hosts[0]
        host.env["AWS_ENDPOINT_URL"] = s3.url
        self.assertNotEqual(host.start("fetch", "s3://bucket/data/", "-o", host.got).wait(), OK)
        host.env |= login
        done = host.run("fetch", "s3://bucket/data/", "-o", host.got, "--json").json_lines()[-1]
        self.assert_has(host.got, self.files)
        self.assertEqual(done["bytes_reused"], self.size)
        self.assert_nowhere(S3.secret_of("ann"), S3.token_of("ann"))

    def test_a_repository_is_repaired_without_its_hub(self):
        hub = self.own(Hub(self.files))
        requester = self.host(agent=True)
        requester.env["HF_ENDPOINT"] = hub.url
        source = ("hf://org/model", "--except", "empty")
        requester.run("replicate", *source, "--copies", "all", "--wait")
        requester.agent.stop()
        late = self.holder()
        self.wait_copies([*self.hosts, late], 3, "hf://org/model --except empty")
        late.env["HF_ENDPOINT"] = hub.url
        done = late.run("fetch", *source, "-o", late.got, "--json").json_lines()[-1]
        self.assert_has(late.got, {name: data for name, data in self.files.items() if name != "empty"})
        self.assertEqual(done["bytes_reused"], self.size)
        self.ci_run("replicate", *source, "--copies", 0)
        self.assertEqual(self.rows(), {})

    def test_a_changed_url_replaces_its_request(self):
        origin = self.serve_url(self.random_file("first", MIB))
        self.ci_run("replicate", origin.url, "--copies", 2)
        origin.replace(self.random_file("second", 2 * MIB))
        self.ci_run("replicate", origin.url, "--copies", 2)
        self.assertEqual([(row["bytes"], row["complete"]) for row in self.rows().values()], [(2 * MIB, 2)])
        self.assertEqual(self.replica_status(self.hosts[0])["used_bytes"], 2 * MIB)
        origin.replace(self.random_file("third", MIB), etag=False)
        self.assert_refused(self.ci("replicate", origin.url, "--copies", 2), (USAGE, "--sha256"))
        requester = self.host(agent=True)
        self.assert_refused(requester.start("replicate", origin.url, "--copies", 2), (USAGE, "no strong ETag"))
        self.assertEqual(requester.run("list", "--json").json_lines(), [])

    def test_urls_that_differ_in_their_query_have_different_names(self):
        origin = self.serve_url(self.random_file("first", MIB))
        for url in (origin.url, origin.url + "?token=hunter2"):
            self.ci_run("replicate", url, "--copies", 1)
        self.assertEqual(sorted(self.rows()), [origin.url, origin.url + "?..."])


class Faults(Cluster):
    def setUp(self):
        super().setUp()
        self.start_tracker()

    def test_dead_holders_are_replaced_and_the_tracker_shows_a_shortage(self):
        hosts = [self.holder(*SHORT_GRACE) for _ in range(3)]
        link = self.ci_run("seed", self.source, "--copies", 2).first_line()
        first = self.wait_copies(hosts, 2)
        first[0].agent.stop(signal.SIGKILL)
        self.wait_copies(hosts, 2)
        first[1].agent.process.send_signal(signal.SIGSTOP)  # as after a power cut, its connections stay open
        wait_until(lambda: self.rows()["app"]["state"] == "no-room", "the shortage is known")
        metrics = http_get(self.tracker_http, "/metrics")[1].decode()
        self.assertRegex(metrics, r'(?m)^p2p_replica_requests_short 1$')
        self.assertRegex(metrics, r'(?m)^p2p_replica_missing_copies\{id="\w+",name="app"\} 1$')
        page = json.loads(http_get(self.tracker_http, "/api/replicas")[1])
        self.assertEqual([(row["name"], row["complete"], row["wanted"]) for row in page["short"]], [("app", 1, 2)])
        first[1].agent.process.send_signal(signal.SIGCONT)
        self.wait_copies(hosts, 2)
        self.assert_fetchable(link)

    def test_the_holder_of_a_lost_content_is_named(self):
        hosts = [self.holder(*SHORT_GRACE) for _ in range(2)]
        self.ci_run("seed", self.source, "--copies", 1)
        holder, = self.holders(hosts)
        holder.agent.stop(signal.SIGKILL)
        wait_until(lambda: self.rows()["app"]["state"] == "no-source", "the loss is known")
        self.assertIn(f"({holder.address}) had a copy, and is down", self.rows()["app"]["reason"])
        holder.restart_agent()
        self.wait_copies(hosts, 1)

    def test_restarts_move_no_data_and_revive_no_request(self):
        hosts = [self.holder() for _ in range(4)]
        self.ci_run("seed", self.source, "--copies", 2)
        self.ci_run("seed", self.random_file("old", 1000), "--copies", "all")
        holders = self.holders(hosts)
        off = holders[0]
        off.agent.stop()
        self.assertIn("is down", self.rows()["app"]["reason"])
        self.ci_run("replicate", "old", "--copies", 0)
        for process in (self.tracker_process, *(host.agent for host in hosts)):
            process.stop(signal.SIGKILL)
        self.start_tracker()
        for host in (off, *(host for host in hosts if host is not off)):
            self.wait_reporting(host.restart_agent())
        self.assertEqual(self.wait_copies(hosts, 2), holders)
        wait_until(lambda: not self.holders(hosts, "old"), "the host that was off has dropped the withdrawn copy")
        self.assertEqual(list(self.rows()), ["app"])
        self.assertEqual([host.run("status", "--json").json_lines()[0]["received_bytes"] for host in hosts], [0] * 4)

    def test_lost_data_is_noticed_and_replaced(self):
        hosts = [self.holder(*SHORT_GRACE) for _ in range(2)]
        link = self.ci_run("seed", self.source, "--copies", 2).first_line()
        victim = next(hosts[0].store.glob("contents/*/data/a.bin"))
        os.unlink(victim)
        wait_until(victim.exists, "the deleted file is back")
        self.wait_copies(hosts, 2)
        hosts[1].agent.stop()
        shutil.rmtree(hosts[1].store)
        hosts[1].restart_agent()
        self.wait_copies(hosts, 2)
        hosts[0].agent.stop()
        self.assert_fetchable(link)

    def test_a_command_counts_no_copy_whose_files_are_gone(self):
        hosts = [self.holder(), self.holder()]
        link = self.ci_run("seed", self.source, "--copies", 2).first_line()
        for host in hosts:
            shutil.rmtree(next(host.store.glob("contents/*/data")))
        self.ci_run("seed", self.source, "--copies", 2)
        self.assert_fetchable(link)

    def test_a_full_store_hands_its_copy_to_another_agent(self):
        full, roomy = self.holder("--max-size", "1MiB", "--zone", "a", space="1MiB"), self.holder("--zone", "b")
        roomy_link = roomy.run("seed", self.random_file("pinned", MIB - 1000)).first_line()
        full.run("fetch", roomy_link, "--store-only", "--pin")
        self.assert_refused(self.ci("seed", self.source, "--copies", 2), (LIMIT, "no space"))
        spare = self.holder("--zone", "b")
        self.ci_run("seed", self.source, "--copies", 2)
        self.assertEqual(self.holders([full, roomy, spare]), [roomy, spare])

    def test_a_host_is_drained_only_when_its_copies_are_elsewhere(self):
        config = self.folder / "agent.toml"
        config.write_text('[agent]\nreplica-space = "20MiB"\n')
        drained = self.host().start_agent(*self.network_flags, "--config", config, *SHORT_GRACE)
        self.wait_reporting(drained)
        link = self.ci_run("seed", self.source, "--copies", 1).first_line()
        config.write_text('[agent]\nreplica-space = "0"\n')
        drained.agent.process.send_signal(signal.SIGHUP)
        wait_until(lambda: self.replica_status(drained)["space_bytes"] == 0, "the agent has read its configuration")
        self.assertEqual((self.rows()["app"]["complete"], self.holders([drained])), (1, [drained]))
        wait_until(lambda: "stays until another agent has taken it" in self.rows()["app"]["reason"], "the listing names the copy")
        heir = self.holder()
        wait_until(lambda: not self.holders([drained]), "the drained host has dropped its copy")
        drained.agent.stop()
        self.assertEqual(self.holders([heir]), [heir])
        self.assert_fetchable(link)

    def test_requests_outlive_a_key_rotation(self):
        hosts = [self.holder()]
        link = self.ci_run("seed", self.source, "--copies", "all").first_line()
        old = hosts[0].run("status", "--json").json_lines()[0]["cluster_keys"][0]
        new = self.publisher.run("keys", "add", "cluster.key").first_line().split()[0]
        self.publisher.run("keys", "use", "cluster.key", new)
        self.publisher.run("keys", "remove", "cluster.key", old)
        wait_until(lambda: hosts[0].run("status", "--json").json_lines()[0]["cluster_keys"] == [new], "the agent has the new key")
        self.tracker_process.process.send_signal(signal.SIGHUP)
        hosts.append(self.holder())
        self.wait_copies(hosts, 2)
        self.assert_fetchable(link)

    def test_a_key_rotation_makes_no_surplus_copy(self):
        def set_keys(name, *keys):
            (self.folder / "new").write_text("".join(keys))
            os.replace(self.folder / "new", self.folder / name)

        def reload(process, name, *keys):
            reloads = process.error_text().count("reloaded the cluster keys")
            set_keys(name, *keys)
            process.process.send_signal(signal.SIGHUP)
            wait_until(lambda: process.error_text().count("reloaded the cluster keys") > reloads, "it has the keys", process)

        self.publisher.run("keygen", "-o", "next.key")
        old, new = ((self.folder / name).read_text() for name in ("cluster.key", "next.key"))
        hosts = []
        for number in range(4):
            set_keys(f"{number}.key", old)
            self.key_flags = ("--cluster-key", self.folder / f"{number}.key")
            hosts.append(self.holder())
        self.ci_run("seed", self.source, "--copies", 3)
        holders = self.holders(hosts)
        # Two holders get the new key before the tracker, so their connections for it fall back to the old one.
        early = [(host.agent, f"{hosts.index(host)}.key") for host in holders[:2]]
        late = [(host.agent, f"{number}.key") for number, host in enumerate(hosts) if host not in holders[:2]]
        tracker = (self.tracker_process, "cluster.key")
        for each in early:
            reload(*each, old, new)
        self.tracker_process.wait_line(self.tracker_process.err, lambda line: "was rejected" in line)
        for each in (tracker, *late):
            reload(*each, old, new)
        for keys in ((new, old), (new,)):
            for each in (tracker, *early, *late):
                reload(*each, *keys)
            time.sleep(1)  # agents change their sessions within 250 ms
        self.wait_copies(hosts, 3)
        spare, = set(hosts) - set(holders)
        self.assertNotIn("keeping a replica", spare.agent.error_text())

    def test_an_unreadable_list_of_replicas_is_kept_and_read_later(self):
        host = self.holder()
        self.ci_run("seed", self.source, "--copies", 1)
        host.agent.stop(signal.SIGKILL)
        listed = host.store / "replicas"
        listed.rename(self.folder / "aside")
        listed.symlink_to(self.folder / "volume")
        host.restart_agent().run("gc")
        self.assertIn("list of replicas", self.replica_status(host)["problem"])
        self.assert_refused(host.start("drain"), (FAILED, "list of replicas"))
        self.assertTrue(listed.is_symlink() and "app" in host.listed())
        (self.folder / "aside").rename(self.folder / "volume")
        wait_until(lambda: self.replica_status(host)["complete"] == 1, "it has read the list", host.agent)
        self.wait_copies([host], 1)


class Gossip(Cluster):
    def members(self, count, *flags):
        addresses = [f"127.0.0.1:{free_gossip_port()}" for _ in range(count)]
        self.tracker_flags = ("--join", ",".join(addresses))
        hosts = [self.holder("--gossip", address, *flags) for address in addresses]
        for host in hosts:
            self.wait_reporting(host, min(count, 3))
        return hosts

    def test_copies_survive_the_loss_of_holders_and_planners(self):
        hosts = self.members(5, *SHORT_GRACE)
        link = self.ci_run("seed", self.source, "--copies", 2).first_line()
        for _ in range(2):
            self.wait_copies(hosts, 2)[0].agent.stop(signal.SIGKILL)
        self.wait_copies(hosts, 2)
        self.assert_fetchable(link)

    def test_an_id_works_on_a_member_without_a_copy(self):
        hosts = self.members(2)
        self.ci_run("seed", self.source, "--copies", 1)
        other, = set(hosts) - set(self.wait_copies(hosts, 1))
        shown = self.rows()["app"]["id"][:12]
        self.publisher.run("fetch", other.run("link", shown).first_line(), "-o", "got", *self.key_flags)
        other.run("fetch", shown, "-o", other.got)
        self.assert_files(self.source, other.got)

    def test_one_agent_is_its_own_planner(self):
        host, = self.members(1)
        host.run("seed", self.source, "--copies", 1)
        host.agent.stop(signal.SIGKILL)
        host.restart_agent()
        self.wait_copies([host], 1)
        self.assertRegex(http_get(host.http, "/metrics")[1].decode(), r"(?m)^p2p_replica_requests 1$")


class BesideLastRelease(WithLastRelease, Cluster):
    @both_ways
    def test_replicas_of_a_link_and_a_prefix_outlive_a_change_of_version(self, first, second):
        self.publisher.env["AWS_ENDPOINT_URL"] = self.own(S3({f"data/{name}": data for name, data in self.files.items()})).url
        self.publisher.env |= {"AWS_ACCESS_KEY_ID": "ann", "AWS_SECRET_ACCESS_KEY": S3.secret_of("ann"), "AWS_SESSION_TOKEN": S3.token_of("ann")}
        with self.by(first):
            self.start_tracker()
            self.wait_reporting(self.host.start_agent(*self.network_flags, "--replica-space", "20MiB"))
        with self.by(second):
            link = self.ci_run("seed", self.source, "--copies", 1).first_line()
            self.ci_run("replicate", "s3://bucket/data/", "--copies", 1)
        self.tracker_process.stop()
        self.host.agent.stop()
        with self.by(second):
            self.start_tracker()
            self.host.restart_agent()
        wait_until(lambda: [row["state"] for row in self.rows().values()] == ["ok"] * 2, "both requests are known again")
        self.ci_run("fetch", link, "-o", self.got)
        self.assert_files(self.source, self.got)
        self.assertEqual([(entry["state"], entry["replica"]) for entry in self.host.listed().values()], [("complete", True)] * 2)


if __name__ == "__main__":
    unittest.main()
