"""Guarantee 6 on real agents with a cluster key: references, purges, drains, scrubbing and control state."""

import glob
import json
import os
import shutil
import signal
import subprocess
import unittest

from tests.e2e.replicas.replicas_test import SHORT_GRACE, Cluster
from tests.e2e.upgrade.released_test import OLD, Versions, WithLastRelease, both_ways, free_gossip_port
from tests.kit.harness import CORRUPT, DISK_FULL, OK, UNREACHABLE, USAGE
from tests.kit.hosts import MIB, files_in, http_get, wait_release
from tests.kit.object_stores import S3
from tests.kit.ports import reserved_address
from tests.kit.releases import LAST_RELEASE, VERSIONS
from tests.kit.waiting import wait_until

FAKETIME = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
A_YEAR_AHEAD = {"LD_PRELOAD": "".join(FAKETIME[:1]), "FAKETIME": "+365d", "FAKETIME_DONT_FAKE_MONOTONIC": "1",
                "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}


def rot(host):
    """Flips a bit of a stored file, and keeps its size and modification time."""
    path = next(path for path in files_in(host.store) if path.name == "a.bin")
    times, data = path.stat(), bytearray(path.read_bytes())
    data[1000] ^= 1
    path.chmod(0o644)
    path.write_bytes(data)
    os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))
    return path


def findings(host):
    doctor = host.start("doctor", "--json")
    doctor.wait()
    return doctor.json_lines()


class Fleet(Cluster):
    def setUp(self):
        super().setUp()
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
        self.start_tracker()

    def plain_agent(self, *flags):
        host = self.host().start_agent(*self.network_flags, *flags)
        self.wait_reporting(host)
        return host

    def publish(self, name, path, *flags):
        return self.ci_run("publish", name, path, "--key", "publisher.key", *flags).first_line()

    def requests(self):
        return self.ci_run("replicas", "--json").json_lines()

    def hosts(self):
        return {row["address"]: row for row in self.ci_run("hosts", "--json").json_lines()}

    def metrics(self):
        return http_get(self.tracker_http, "/metrics")[1].decode()

    def wait_logged(self, text):
        self.tracker_process.wait_line(self.tracker_process.err, lambda line: text in line)


class References(Fleet):
    def test_each_owner_ends_only_its_own_request(self):
        hosts = [self.holder(*SHORT_GRACE) for _ in range(4)]
        prod = self.publish("prod", self.source, "--copies", 2)
        self.publish("staging", self.source, "--copies", 2)
        link = self.ci_run("seed", self.source, "--copies", 1, "--for", "2s").first_line()
        self.assertEqual(len(self.holders(hosts)), 2)
        self.wait_logged("for operator were withdrawn on expiry")
        self.assertIn("its replicas for name prod", self.ci_run("replicate", link, "--copies", 0).error_text())
        for number in range(8):
            self.publish("staging", self.random_file(f"builds/{number}", 10), "--copies", 1)
        row, = (row for row in self.requests() if row["name"] == "app")
        self.assertRegex(row["owner"], r"^name prod \(\w+\), release 1$")
        self.assertEqual(self.holders(hosts)[0].listed()["app"]["owners"], ["replica for " + row["owner"]])
        for host in hosts:
            host.run("gc")
        self.assert_fetchable(prod)

        self.ci_run("replicate", "app", "--copies", 3, "--wait")
        self.assertEqual(sorted(row["wanted"] for row in self.requests() if row["name"] == "app"), [2, 3])
        self.ci_run("replicate", row["id"][:12], "--copies", 0)
        self.assertEqual([row["owner"] for row in self.requests() if row["name"] == "app"], ["operator"])

    def test_overlapping_commands_that_fail_set_no_expiry(self):
        self.holder()
        self.ci_run("seed", self.source, "--copies", 1)
        expires = self.rows()["app"]["expires"]
        first = self.ci("replicate", "app", "--copies", 2, "--wait", "--for", "1h")
        wait_until(lambda: self.rows()["app"]["wanted"] == 2 or first.process.poll(), "the first request is made")
        self.assertNotIn(OK, (self.ci("replicate", "app", "--copies", 3, "--wait", "--for", "1h").wait(), first.wait()))
        self.assertEqual(self.rows()["app"]["expires"], expires)

    def test_concurrent_releases_show_their_own_numbers(self):
        self.holder()
        jobs = [self.ci("publish", "app", self.random_file(name, 10), "--copies", 1, "--key", "publisher.key", "--json") for name in "ab"]
        self.assertEqual([job.wait() for job in jobs], [OK, OK])
        numbers = {event["content"]: event["release"] for job in jobs for event in job.json_lines() if event["event"] == "published"}
        self.assertEqual({row["content"]: int(row["owner"].split()[-1]) for row in self.requests()}, numbers)

    def test_the_request_of_a_killed_publish_ends(self):
        self.holder()
        self.publish("app", self.random_file("first", 10), "--copies", 1)
        holder = self.holder()
        holder.agent.process.send_signal(signal.SIGSTOP)
        killed = self.ci("publish", "app", self.random_file("killed", 10), "--copies", 2, "--key", "publisher.key")
        wait_until(lambda: self.rows().get("killed", {}).get("complete"), "it has a copy")
        killed.stop(signal.SIGKILL)
        holder.agent.process.send_signal(signal.SIGCONT)
        for number in range(2, 11):
            self.publish("app", self.random_file(f"build{number}", 10), "--copies", 1)
        self.assertEqual(set(self.rows()), {f"build{number}" for number in range(3, 11)})

    def test_the_request_of_a_killed_publish_gives_way_to_a_release(self):
        self.plain_agent("--replica-space", "1MiB")
        self.publish("app", self.random_file("first", 10), "--copies", 1)
        holder = self.plain_agent("--replica-space", "1MiB")
        holder.agent.process.send_signal(signal.SIGSTOP)
        killed = self.ci("publish", "app", self.random_file("killed", 700_000), "--copies", 2, "--key", "publisher.key")
        wait_until(lambda: self.rows().get("killed", {}).get("complete"), "it has a copy")
        killed.stop(signal.SIGKILL)
        holder.agent.process.send_signal(signal.SIGCONT)
        self.publish("app", self.random_file("second", 10), "--copies", 1)
        self.publish("app", self.random_file("third", 700_000), "--copies", 2)
        self.assertEqual(set(self.rows()), {"first", "second", "third"})

    def test_a_rollback_pins_a_release_whose_pin_had_ended(self):
        runner = self.plain_agent()
        for number in range(1, 4):
            runner.run("publish", "app", self.random_folder(f"build{number}", 10), "--key", "publisher.key")
        self.assertFalse(runner.listed()["build1"]["pinned"])
        runner.run("publish", "app", "--rollback", 1, "--key", "publisher.key")
        runner.run("gc")
        self.assertTrue(runner.listed()["build1"]["pinned"])

    def test_replicas_shows_one_content(self):
        self.holder()
        link = self.ci_run("seed", self.source, "--copies", 1).first_line()
        self.ci_run("seed", self.random_file("other", 10), "--copies", 1)
        for text in ("app", link, self.rows()["app"]["id"][:8]):
            self.assertEqual([row["name"] for row in self.ci_run("replicas", text, "--json").json_lines()], ["app"])
        self.assertNotEqual(self.ci("replicas", "absent").wait(), OK)

    def test_each_owner_ends_only_its_own_pin(self):
        runner, host = self.plain_agent(), self.plain_agent()
        for name in ("prod", "app"):
            link = runner.run("publish", name, self.source, "--key", "publisher.key").first_line()
        content = runner.listed()["app"]["id"]
        follower = host.follow(link, self.folder / "followed", "--keep", 1)
        wait_release(follower, 1)
        self.assertIn("still kept: follower of", host.run("unpin", content).error_text())
        host.run("pin", content)
        for number in range(2, 6):
            runner.run("publish", "app", self.random_folder(f"build{number}", 10), "--key", "publisher.key")
            wait_release(follower, number)
        wait_until(lambda: host.listed()["app"]["owners"] == ["operator"], "the follower has removed its pin")
        listed = runner.listed()
        self.assertRegex(" ".join(listed["app"]["owners"]), r"^name prod \(\w+\), release 1$")
        self.assertEqual([listed[f"build{number}"]["pinned"] for number in range(2, 6)], [False, False, True, True])
        self.assertIn("pinned for name prod", runner.run("rm", "app").error_text())


class Deployments:
    """self.target deploys what self.runner seeds."""

    def deploy(self, name, *flags, folder="apps/shop"):
        link = self.runner.run("seed", self.random_file(name, MIB)).first_line()
        return self.target.run("deploy", self.folder / folder, "release", link, *flags)

    def pinned(self):
        return {name for name, entry in self.target.listed().items() if entry["pinned"]}


class Folders(Deployments, Fleet):
    """The pin of a deployment ends with its release, and not before."""

    def setUp(self):
        super().setUp()
        self.runner, self.target = self.plain_agent(), self.host()

    def mount(self, path, size="10m"):
        path.mkdir(parents=True, exist_ok=True)
        if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "none", path], capture_output=True).returncode:
            self.skipTest("cannot mount a tmpfs")
        self.addCleanup(subprocess.run, ["umount", "-l", path], capture_output=True)

    def test_the_agent_ends_the_pins_of_removed_releases(self):
        self.target.start_agent(*self.network_flags)
        self.deploy("a")
        self.deploy("b", folder="apps/other")
        self.deploy("c", folder="third")
        shutil.rmtree(self.folder / "apps/shop")
        self.target.run("gc")
        self.assertEqual(set(self.target.listed()), set("bc"))
        self.target.agent.stop()
        shutil.rmtree(self.folder / "apps")
        self.target.restart_agent()
        wait_until(lambda: self.pinned() == {"c"}, "the pin ends without a command")

    def test_a_repeated_deployment_restores_the_pins_of_a_moved_folder(self):
        self.target.start_agent(*self.network_flags)
        self.deploy("a")
        self.deploy("b")
        (self.folder / "apps").rename(self.folder / "moved")
        repeated = self.target.run("deploy", self.folder / "moved/shop", "release", self.target.listed()["b"]["id"])
        self.assertIn("unchanged", repeated.out[0])
        self.target.run("gc")
        self.assertEqual([entry["owners"] for entry in self.target.listed().values()], [[f"follower of {self.folder}/moved/shop"]] * 2)

    def test_a_pin_stays_while_its_volume_is_unmounted(self):
        self.mount(self.folder / "volume")
        (self.folder / "apps").mkdir()
        subprocess.run(["mount", "--bind", self.folder / "volume", self.folder / "apps"], check=True)
        self.target.start_agent(*self.network_flags)
        self.deploy("a")
        self.target.run("gc")
        subprocess.run(["umount", "-l", self.folder / "apps"], check=True)
        self.target.run("gc")
        self.assertEqual(self.pinned(), {"a"})

    def test_commands_end_the_pins_of_a_folder_that_the_agent_cannot_see(self):
        self.target.start_agent(*self.network_flags, "--max-size", "2.5MiB").agent.stop()
        (self.folder / "apps").mkdir()
        if subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode:
            self.skipTest("cannot make a mount namespace")
        hidden = self.folder / "hidden"
        hidden.write_text(f'#!/bin/sh\nexec unshare -m sh -c \'mount -t tmpfs none apps && exec "$@"\' sh {self.binary} "$@"\n')
        self.target.agent = self.start(hidden, "agent", *self.target._agent_flags, env=self.target.env, binary="/bin/sh")
        self.target.agent.wait_line(self.target.agent.err, lambda line: "an agent with" in line)
        self.deploy("a")
        self.deploy("b")
        self.target.run("gc")
        self.assertEqual(self.pinned(), set("ab"))
        shutil.rmtree(self.folder / "apps/shop")
        self.assertFalse(self.target.run("unpin", "a", "--json").json_lines()[0].get("other_owners"))
        self.assertEqual(self.pinned(), {"b"})
        self.deploy("c", "--agent", self.target.env["P2P_AGENT"])
        self.deploy("d", "--agent", self.target.env["P2P_AGENT"])
        self.assertEqual(self.pinned(), set("cd"))

    def test_a_failed_unpin_is_repeated(self):
        self.mount(self.folder / "disk")
        self.target.store = self.folder / "disk/store"
        self.target.start_agent(*self.network_flags, "--min-free", 0)
        self.deploy("a")
        full = self.deploy("b", "--keep", 1, "--then", f"cat /dev/zero >{self.folder}/disk/filler; true")
        self.assertIn("cannot be unpinned", full.error_text())
        (self.folder / "disk/filler").unlink()
        self.deploy("c", "--keep", 1)
        self.assertEqual((self.pinned(), len(os.listdir(self.folder / "apps/shop/releases"))), ({"c"}, 1))


class Seeds(Fleet):
    def test_two_seeds_of_one_path_coexist_until_it_changes(self):
        host = self.plain_agent()
        whole = host.run("seed", self.source).first_line()
        host.run("seed", self.source, "--name", "small", "--exclude", "b.bin")
        self.assert_fetchable(whole)
        self.random_file("app/b.bin", 5)
        self.assertIn("no longer served", host.run("seed", self.source, "--name", "next").error_text())
        self.assertEqual(sorted(host.listed()), ["next", "small"])

    def test_the_same_bytes_at_a_second_path_do_not_end_the_first_seed(self):
        host = self.plain_agent()
        link = host.run("seed", self.source).first_line()
        host.run("seed", shutil.copytree(self.source, host.folder / "app"))
        self.assertEqual(len(host.listed()["app"]["owners"]), 2)
        host.agent.stop()
        shutil.rmtree(host.folder / "app")
        host.restart_agent()
        self.assert_fetchable(link)

    def test_a_path_that_is_gone_or_changed_blocks_no_fetch(self):
        for change in (shutil.rmtree, lambda path: (path / "a.bin").write_bytes(b"x" * (MIB // 4 + 1000))):
            builder, other = self.plain_agent(), self.plain_agent()
            workspace = shutil.copytree(self.source, builder.folder / "app")
            link = builder.run("seed", workspace).first_line()
            other.run("fetch", link, "--store-only")
            change(workspace)
            builder.run("fetch", link, "-o", builder.got)
            self.assert_files(self.source, builder.got)

    def test_a_path_that_comes_back_is_served_again(self):
        host = self.plain_agent()
        link = host.run("seed", self.source).first_line()
        self.source.rename(self.folder / "unmounted")
        self.assert_refused(host.start("fetch", link, "--store-only", "--stall-timeout", 1), (UNREACHABLE, ""))
        (self.folder / "unmounted").rename(self.source)
        wait_until(lambda: host.listed()["app"]["activity"] == "serving", "the path is served")
        self.assert_fetchable(link)


class Purges(Fleet):
    def test_a_purge_reaches_every_agent_and_overrides_a_release(self):
        holder, cache, down, pinned = self.holder(), self.plain_agent(), self.plain_agent(), self.plain_agent()
        link = self.publish("prod", self.source, "--copies", 1)
        for host in (cache, down, pinned):
            host.run("fetch", link, "--store-only")
        pinned.run("pin", "app")
        down.agent.stop()
        said = self.ci_run("replicate", "app", "--copies", 0, "--purge").error_text()
        for expected in ("also withdrew its replicas for name prod", "keeps it for operator", "is down"):
            self.assertIn(expected, said)
        self.assertEqual((holder.listed(), cache.listed(), self.requests()), ({}, {}, []))
        self.wait_logged(f"were purged by {os.uname().nodename} (127.0.0.1)")
        self.ci_run("replicate", "app", "--copies", 0)

        cache.run("fetch", pinned.run("link", "app").first_line(), "--store-only")
        for process in (self.tracker_process, holder.agent, cache.agent, pinned.agent):
            process.stop(signal.SIGKILL)
        self.start_tracker()
        down.restart_agent()
        wait_until(lambda: not down.listed(), "the agent that was down has evicted it")
        self.wait_reporting(cache.restart_agent())
        pinned.restart_agent().run("unpin", "app")
        wait_until(lambda: not pinned.listed(), "the purge applies after the pin")
        self.assertIn("app", cache.listed())


class Drain(Fleet):
    def test_drain_succeeds_only_when_others_have_the_copies(self):
        first, second = self.holder(), self.holder()
        link = self.ci_run("seed", self.source, "--copies", 2).first_line()
        self.assert_refused(first.start("drain", "--timeout", 1), (UNREACHABLE, "needs 2 copies elsewhere: only 1 agent"))
        first.agent.stop()
        self.assertTrue(self.replica_status(first.restart_agent())["draining"])
        damaged, third = rot(second), self.holder()
        done = first.run("drain", "--json").json_lines()[-1]
        self.assertEqual((done["event"], done["draining"]), ("done", True))
        self.assertEqual(damaged.read_bytes(), (self.source / "a.bin").read_bytes())
        self.assertEqual((self.holders([third]), self.hosts()[first.address]["state"]), ([third], "draining"))
        third.agent.stop(signal.SIGKILL)
        wait_until(lambda: self.hosts()[first.address]["replicas"] == 1, "the drained copy is needed again")
        self.assert_refused(first.start("drain", "--timeout", 1), (UNREACHABLE, "is down"))
        third.restart_agent()
        first.run("drain", "--undo")
        self.ci_run("replicate", link, "--copies", 3, "--wait")

    def pinned_only_copy(self, host):
        link = self.serve_link(self.source)[1]
        host.run("fetch", link, "--store-only", "--pin")
        self.stop_seeder()
        return link

    def test_a_manual_pin_needs_a_copy_on_a_host_that_stays(self):
        first, second = self.holder(), self.holder()
        link, only_copy = self.pinned_only_copy(first), (USAGE, "only copy of 1 pinned or seeded content: app .*--force")
        self.assert_refused(first.start("drain"), only_copy)
        self.assertFalse(self.replica_status(first)["draining"])

        second.run("fetch", link, "--store-only", "--pin")
        wait_until(lambda: first.start("drain").wait() == OK, "the tracker lists the second copy")
        wait_until(lambda: self.hosts()[first.address]["state"] == "draining", "the tracker knows of the drain")
        self.assert_refused(second.start("drain"), only_copy)
        self.assertEqual(len(second.run("drain", "--force", "--json").json_lines()[-1]["unreplicated"]), 1)

    def test_a_seeded_path_and_a_published_release_need_another_copy(self):
        first, _ = self.holder(), self.holder()
        first.run("seed", self.source)
        first.run("publish", "site", self.random_file("build", 10), "--key", "publisher.key")
        self.assert_refused(first.start("drain"), (USAGE, "only copy of 2 pinned or seeded contents"))
        for name in ("app", "build"):
            first.run("replicate", name, "--copies", 1, "--wait")
        first.run("drain")

    def test_a_deleted_path_is_no_copy(self):
        first = self.holder()
        first.run("seed", self.source)
        (self.source / "a.bin").unlink()
        self.assert_refused(first.start("drain"), (USAGE, "only copy of 1 "))
        shutil.rmtree(self.source)
        first.run("drain")

    def test_a_url_is_no_only_copy_while_its_origin_has_that_version(self):
        first, path = self.holder(), self.source / "a.bin"
        for has_digest, has_etag in ((False, True), (True, True), (True, False)):
            origin = self.serve_url(path, etag=has_etag)
            first.run("fetch", origin.url, "--store-only", "--pin", *(("--sha256", origin.sha256) if has_digest else ()))
            self.assertEqual(first.run("drain").error_text().count("to compare it"), int(has_digest))

            origin.replace(self.source / "b.bin", has_etag)
            self.assert_refused(first.start("drain"), (USAGE, "only copy of 1 "))
            first.run("rm", origin.url)

    def test_a_selection_of_a_prefix_needs_only_its_own_objects(self):
        first, s3 = self.holder(), self.own(S3({"data/a.bin": b"first", "data/deep/b.bin": b"second", "data/notes": b"third"}))
        first.env["AWS_ENDPOINT_URL"] = s3.url
        self.log_in(first, "ann")
        first.run("fetch", "s3://bucket/data/", "--only", "*.bin", "--store-only", "--pin")
        s3.files |= {"data/notes": b"changed", "data/added": b"new"}
        first.run("drain")

        first.env["AWS_SECRET_ACCESS_KEY"] = "wrong"
        self.assert_refused(first.start("drain"), (USAGE, "(?s)cannot tell whether s3://bucket/data/ .*only copy of 1 "))
        self.log_in(first, "ann")
        del s3.files["data/deep/b.bin"]
        self.assert_refused(first.start("drain"), (USAGE, "only copy of 1 "))

    def test_the_pin_of_a_deployment_stops_no_drain(self):
        first = self.holder()
        first.run("deploy", self.folder / "srv", "release", self.serve_link(self.source)[1], "--pin")
        self.stop_seeder()
        first.run("drain")

    def test_a_running_seeder_is_another_copy(self):
        first = self.holder()
        first.run("fetch", self.serve_link(self.source)[1], "--store-only", "--pin")
        first.run("drain")

    def test_a_replica_request_saves_a_manual_pin(self):
        first, _ = self.holder(), self.holder()
        link = self.pinned_only_copy(first)
        first.run("replicate", "app", "--copies", 1, "--wait")
        first.run("drain")
        first.agent.stop(signal.SIGKILL)
        self.assert_fetchable(link)

    def test_a_manual_pin_is_not_given_up_while_the_tracker_is_down(self):
        first = self.holder()
        self.pinned_only_copy(first)
        self.tracker_process.stop()
        self.assert_refused(first.start("drain"), (UNREACHABLE, "cannot tell whether other hosts have"))

    def test_each_drain_verifies_the_other_copies_again(self):
        first = self.holder()
        link = self.ci_run("seed", self.source, "--copies", 1).first_line()
        second = self.holder()
        first.run("drain")
        rot(second)
        first.run("drain")
        first.agent.stop(signal.SIGKILL)
        self.assert_fetchable(link)

    def test_a_stopping_agent_does_not_count_on_silent_holders(self):
        old = [self.holder() for _ in range(3)]
        self.ci_run("seed", self.source, "--copies", 3)
        spare = self.holder()
        for host in old[1:]:
            host.agent.process.send_signal(signal.SIGSTOP)
        self.assertEqual(old[0].agent.stop(), OK)
        self.assertEqual(self.holders([spare]), [spare])

    def test_a_stopping_agent_hands_over_only_the_last_copy(self):
        old = [self.holder() for _ in range(3)]
        link = self.ci_run("seed", self.source, "--copies", 3).first_line()
        new = self.holder()
        self.assertEqual(old[0].agent.stop(), OK)
        self.wait_reporting(old[0].restart_agent())
        self.assertEqual(new.listed(), {})
        for host in old:
            self.assertEqual(host.agent.stop(), OK)
        self.assertEqual(self.holders([new]), [new])
        self.assert_fetchable(link)

    def test_a_stopping_agent_waits_for_a_replacement_that_is_just_starting(self):
        old = self.holder()
        link = self.ci_run("seed", self.source, "--copies", 1).first_line()
        old.agent.process.terminate()
        self.holder()
        self.assertEqual(old.agent.wait(), OK)
        self.assert_fetchable(link)

    def test_a_stopping_agent_waits_for_the_repair_of_the_only_other_copy(self):
        hosts = [self.holder() for _ in range(2)]
        link = self.ci_run("seed", self.source, "--copies", 2).first_line()
        rot(hosts[0])
        self.assertEqual(hosts[1].agent.stop(), OK)
        self.assert_fetchable(link)

    def test_a_dead_host_is_retired_at_once(self):
        hosts = [self.holder() for _ in range(4)]
        name = self.publish("app", self.source, "--copies", 3)
        dead = self.holders(hosts)[0]
        follower = dead.follow(name, self.folder / "followed")
        wait_release(follower, 1)
        self.assert_refused(self.ci("drain", dead.address), (USAGE, "is up"))
        for wrong in ("nobody", ""):
            self.assert_refused(self.ci("drain", wrong), (USAGE, "p2p hosts"))
        for process in (follower, dead.agent):
            process.stop(signal.SIGKILL)
        wait_until(lambda: self.hosts()[dead.address]["state"] == "down", "it is down")
        self.assertEqual(self.ci_run("drain", dead.address, "--json").json_lines()[-1]["followers"], 1)
        self.wait_copies(hosts, 3)
        self.wait_logged(f"({dead.address}): the host was retired")
        self.ci_run("drain", dead.address)
        self.assertEqual(self.hosts()[dead.address]["state"], "retired")

    def test_the_dead_follower_of_a_host_that_is_up_again_can_be_retired(self):
        host = self.holder()
        follower = host.follow(self.publish("app", self.source, "--copies", 1), self.folder / "followed")
        wait_release(follower, 1)
        follower.stop(signal.SIGKILL)

        def retires():
            drain = self.ci("drain", self.hosts()[host.address]["name"])
            self.assert_refused(drain, (USAGE, "is up"))
            return "retired the dead followers" in drain.error_text()
        wait_until(retires, "the follower is retired")
        self.assertFalse(retires())
        self.assertEqual(self.hosts()[host.address]["state"], "up")


class Damage(Fleet):
    def test_scrubbing_repairs_a_pin(self):
        source, host = self.plain_agent(), self.plain_agent("--scrub-interval", "1s")
        host.run("fetch", source.run("seed", self.source).first_line(), "--store-only", "--pin")
        rot(host)
        host.agent.wait_line(host.agent.err, lambda line: "repairing app" in line)
        wait_until(lambda: host.listed()["app"]["state"] == "complete", "it is repaired")
        source.agent.stop()
        self.assertFalse(host.run("verify", "app", "--json").json_lines()[0]["repaired"])

    def test_scrubbing_goes_on_after_the_clock_has_lost_time(self):
        source, host = self.plain_agent(), self.plain_agent("--scrub-interval", "1s")

        def restart_at(seconds):
            host.agent.stop()
            (host.store / "clock").write_text(f"{seconds}\n")
            host.restart_agent()
        restart_at(600)
        host.run("fetch", source.run("seed", self.source).first_line(), "--store-only", "--pin")
        restart_at(0)
        wait_until(lambda: host.listed()["app"]["state"] == "complete", "it is served")
        rot(host)
        host.agent.wait_line(host.agent.err, lambda line: "repairing app" in line)

    def test_verify_repairs_a_stored_content_or_fails(self):
        source, host = self.plain_agent(), self.plain_agent()
        link = source.run("seed", self.source).first_line()
        host.run("fetch", link, "--store-only")
        self.assertIn("matches", host.run("verify", link).first_line())
        rot(host)
        self.assertIn("is repaired", host.run("verify", "app").first_line())
        source.agent.stop()
        rot(host)
        self.assert_refused(host.start("verify", "app", "--stall-timeout", 1), (CORRUPT, "could not be repaired"))
        self.assert_refused(self.publisher.start("verify", link), (USAGE, "PATH is required"))

    def test_a_surplus_copy_is_dropped_only_after_the_other_is_verified(self):
        hosts = [self.holder(*SHORT_GRACE) for _ in range(2)]
        link = self.ci_run("seed", self.source, "--copies", 1).first_line()
        preferred, = self.holders(hosts)
        self.ci_run("replicate", link, "--copies", 2, "--wait")
        rot(preferred)
        self.ci_run("replicate", link, "--copies", 1)
        wait_until(lambda: sum(host.listed()["app"]["replica"] for host in hosts) == 1, "one copy is dropped")
        for host in hosts:
            host.run("gc")
        self.assert_fetchable(link)

    def test_a_seed_does_not_leave_on_the_word_of_a_rotten_copy(self):
        host = self.holder()
        self.ci_run("seed", self.source, "--copies", 1)
        rot(host)
        self.assert_fetchable(self.ci_run("seed", self.source, "--copies", 1).first_line())

    def test_replicas_outlast_a_lost_key_and_a_corrupt_list(self):
        host = self.holder()
        link = self.ci_run("seed", self.source, "--copies", 1).first_line()
        for process in (self.tracker_process, host.agent):
            process.stop(signal.SIGKILL)
        host.start_agent().run("gc")
        (host.store / "replicas").write_text("")
        for _ in range(2):
            host.agent.stop()
            host.start_agent(*self.network_flags, "--replica-space", "20MiB").run("gc")
        self.assert_refused(host.start("drain", "--timeout", 1), (UNREACHABLE, "Do not switch this host off"))
        self.start_tracker()
        self.assert_fetchable(link)

    def test_a_full_disk_drops_no_replica_and_gets_no_new_one(self):
        host = self.host()
        host.store.mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "none", host.store], capture_output=True).returncode:
            self.skipTest("cannot mount a tmpfs")
        self.addCleanup(subprocess.run, ["umount", "-l", host.store])
        self.wait_reporting(host.start_agent(*self.network_flags, "--replica-space", "6MiB"))
        link = self.ci_run("seed", self.source, "--copies", 1).first_line()
        subprocess.run(["dd", "if=/dev/zero", f"of={host.store}/logs"], capture_output=True)
        self.ci_run("replicate", link, "--copies", 1, "--wait")
        host.run("verify", "app")
        host.run("gc")
        self.assert_fetchable(link)
        roomy = self.holder("--min-free", 0)
        wait_until(lambda: any("--min-free" in row["problem"] for row in self.hosts().values()), "the disk is reported")
        for number in range(4):
            self.ci_run("seed", self.random_file(f"more/{number}", 10), "--copies", 1)
        self.assertEqual((len(roomy.listed()), host.agent.error_text().count("keeping a replica")), (4, 1))

        rot(host)
        self.assert_refused(host.start("verify", "app"), (DISK_FULL, "corrupt, and its repair needs space"))
        self.assertEqual(len([path for path in files_in(host.store) if path.suffix == ".bin"]), 3)
        self.assertIn("cannot write to its disk", host.run("drain", "--undo").error_text())


class ControlState(Fleet):
    def state_folder(self):
        return self.folder / "state/p2p/trackers" / self.tracker_flags[1].replace(":", "-")

    def test_the_tracker_alone_remembers_requests_and_names(self):
        host = self.holder(*SHORT_GRACE)
        name = self.publish("app", self.source, "--copies", 1)
        for process in (self.tracker_process, host.agent):
            process.stop(signal.SIGKILL)
        (host.store / "replicas").unlink()
        self.start_tracker()
        self.assertIn("p2p_replica_requests 1\n", self.metrics())
        self.wait_reporting(host.restart_agent())
        self.assert_fetchable(name)
        wait_until(lambda: self.holders([host]), "the data is a replica again")

    def test_a_tracker_runs_on_with_a_corrupt_or_unwritable_folder(self):
        host = self.holder()
        self.ci_run("seed", self.source, "--copies", 1)
        self.assertIn("p2p_state_failing 0\n", self.metrics())
        self.tracker_process.stop()
        (self.state_folder() / "replicas").write_text("garbage")
        self.start_tracker()
        self.wait_logged("replicas is corrupt")
        self.assertIn("p2p_state_failing 1\n", self.metrics())
        self.assertEqual((self.state_folder() / "replicas.corrupt").read_text(), "garbage")

        self.tracker_process.stop()
        shutil.rmtree(self.state_folder())
        self.state_folder().touch()
        self.start_tracker()
        self.ci_run("seed", self.source, "--copies", 1)
        self.assertIn("state_not_saved", [row.get("cause") for row in findings(host)])
        self.state_folder().unlink()
        wait_until(lambda: "p2p_state_failing 0\n" in self.metrics(), "the state is saved again")

    def test_another_cluster_at_the_same_port_starts_empty(self):
        host = self.holder()
        self.ci_run("seed", self.source, "--copies", 1)
        for process in (self.tracker_process, host.agent):
            process.stop()
        self.publisher.run("keygen", "-o", "other.key")
        self.key_flags = ("--cluster-key", self.folder / "other.key")
        self.start_tracker()
        self.assertIn("p2p_replica_requests 0\n", self.metrics())

    def test_a_member_remembers_requests_and_lists_hosts(self):
        gossip = f"127.0.0.1:{free_gossip_port()}"
        self.tracker_flags = ("--join", gossip)
        node = self.start("node", "--gossip", gossip, *self.key_flags)
        node.first_line()
        host = self.holder()
        self.ci_run("seed", self.source, "--copies", 1)
        self.assertEqual(self.hosts()[host.address]["replicas"], 1)
        for process in (node, host.agent):
            process.stop(signal.SIGKILL)
        self.start("node", "--gossip", gossip, *self.key_flags).first_line()
        self.assertEqual(list(self.rows()), ["app"])

    @unittest.skipUnless(FAKETIME, "needs libfaketime")
    def test_a_wrong_clock_ends_no_request_and_is_reported(self):
        second = reserved_address()
        self.tracker_flags += ("--tracker", second)
        self.start("tracker", "--listen", second, *self.key_flags, env=A_YEAR_AHEAD).first_line()
        hosts = [self.holder(*SHORT_GRACE) for _ in range(2)]
        self.wait_reporting(hosts[1], 2)
        self.publisher.run("seed", self.source, "--copies", 2, "--for", "30d", *self.tracker_flags[:2], *self.key_flags)
        self.ci_run("seed", self.random_file("short", 10), "--copies", 1)
        self.publisher.run("replicate", "short", "--copies", 1, "--for", "4s", *self.tracker_flags[:2], *self.key_flags)
        wait_until(lambda: "short" not in self.rows(), "a request that is due has expired")
        self.assertEqual(self.holders(hosts), hosts)
        self.assertIn("trackers_differ", [row.get("cause") for row in findings(hosts[0])])


class HostsAndDoctor(Fleet):
    def test_hosts_lists_every_agent(self):
        holder, cache = self.holder("--zone", "a"), self.plain_agent()
        self.ci_run("seed", self.source, "--copies", 1)
        rows = self.hosts()
        row = rows.pop(holder.address)
        self.assertEqual([row[key] for key in ("zone", "state", "replicas", "space_bytes")], ["a", "up", 1, 20 * MIB])
        self.assertIn(row["version"], self.publisher.run("--version").first_line())
        self.assertEqual([(row["space_bytes"], row["free_bytes"] > 0) for row in rows.values()], [(0, True)])
        self.assertEqual(len(list(filter(None, cache.run("hosts").out))), 3)
        self.assertEqual(json.loads(http_get(self.tracker_http, "/api/replicas")[1])["agent_count"], 2)
        self.assertIn("1 agent offers", str(cache.run("replicas").out))
        self.key_flags[1].write_text("not a key")
        wait_until(lambda: "key file is invalid" in str(cache.run("hosts").out), "the key file is reported")
        wait_until(lambda: "p2p_key_file_invalid 1\n" in self.metrics(), "the tracker reports its key file")

    def test_doctor_reports_missing_copies_and_a_missing_planner(self):
        def causes(host):
            return {(row["status"], row["cause"]) for row in findings(host) if row.get("check") == "replicas"}

        hosts, cache = [self.holder("--min-free", 0) for _ in range(2)], self.plain_agent()
        self.ci_run("seed", self.source, "--copies", 2)
        self.assertEqual(causes(cache), {("ok", "")})
        hosts[0].agent.stop()
        self.assertEqual(causes(cache), {("warning", "missing_copies")})
        hosts[1].agent.stop()
        self.assertIn("no other running host has 1 replica", hosts[1].agent.error_text())
        self.assertEqual(causes(cache), {("problem", "unavailable")})
        self.tracker_process.stop()
        self.assertEqual(causes(hosts[0].restart_agent()), {("problem", "no_planner")})


class BesideLastRelease(WithLastRelease, Fleet):
    def setUp(self):
        super().setUp()
        del self.host  # the attribute of Versions hides the method of Cluster

    @both_ways
    def test_owners_and_drain_work_with_a_tracker_or_a_holder_of_either_version(self, tracking, holding):
        self.tracker_process.stop()
        with self.by(tracking):
            self.start_tracker()
        first = self.holder(*SHORT_GRACE)
        name = self.publish("prod", self.source, "--copies", 1)
        self.ci_run("seed", self.source, "--copies", 1)
        self.ci_run("replicate", self.requests()[0]["content"], "--copies", 0)
        self.assertRegex(" ".join(row["owner"] for row in self.requests()), "^name prod .*$")
        with self.by(holding):
            self.holder(*SHORT_GRACE)
        first.run("drain")
        first.agent.stop(signal.SIGKILL)
        self.assert_fetchable(name)
        self.assertEqual(VERSIONS[LAST_RELEASE] in [row["version"] for row in self.hosts().values()], holding == OLD)

    def test_an_old_follower_leaves_the_pin_of_the_operator(self):
        runner = self.plain_agent()
        host = self.host().start_agent(*self.network_flags)
        for number in (1, 2, 3, 4):
            name = runner.run("publish", "app", self.random_file(f"build{number}", 10), "--key", "publisher.key").first_line()
            if number == 1:
                with self.by(OLD):
                    follower = host.follow(name, self.folder / "followed", "--keep", 1)
            wait_release(follower, number)
            if number == 1:
                host.run("pin", "build1")
        wait_until(lambda: not host.listed()["build2"]["pinned"], "the follower has removed its pins")
        self.assertEqual(host.listed()["build1"]["owners"], ["operator"])


class Upgraded724bd89(Deployments, Versions, Fleet):
    """A whole cluster of that release writes pins and requests, and has ended before the new binary starts. 0.2.0 gave them no owners."""

    commit = "724bd89"

    def setUp(self):
        with self.by(OLD):
            super().setUp()
            del self.host
            self.runner, self.target = self.host().start_agent(*self.network_flags), self.host()

    def upgrade(self, *others):
        hosts = [host for host in (self.runner, self.target, *others) if host.agent]
        for process in (*(host.agent for host in hosts), self.tracker_process):
            process.stop()
        self.start_tracker()
        for host in hosts:
            self.wait_reporting(host.restart_agent())

    def test_a_follower_adopts_its_pins(self):
        def publish(number):
            return self.runner.run("publish", "app", self.random_file(f"build{number}", MIB), "--key", "publisher.key").first_line()

        host, into = self.target, self.folder / "followed"
        with self.by(OLD):
            name = publish(1)
            follower = host.start_agent(*self.network_flags, "--max-size", "3.5MiB").follow(name, into, "--keep", 5)
        wait_release(follower, 1)
        follower.stop()
        self.upgrade()

        follower = host.follow(name, into, "--keep", 5)
        for number in (2, 3, 4):
            publish(number)
            wait_release(follower, number)
            if number < 4:
                self.assertEqual(host.listed()["build1"]["owners"], [f"follower of {into}"])
        self.assertEqual(self.pinned(), {"build2", "build3", "build4"})

    def test_deployments_go_on_in_a_store_of_four_releases(self):
        with self.by(OLD):
            self.target.start_agent(*self.network_flags, "--max-size", "4.2MiB")
            for name in "abcd":
                self.deploy(name)
        self.upgrade()
        for name in "efgh":
            self.deploy(name, "--agent", self.target.env["P2P_AGENT"])
            self.assertEqual([entry["owners"] for entry in self.target.listed().values() if entry["pinned"]],
                             [[f"follower of {self.folder}/apps/shop"]] * 3)

    def test_a_publisher_ends_its_earlier_pins(self):
        def publish(number):
            self.target.run("publish", "app", self.random_file(f"build{number}", 10), "--key", "publisher.key")

        with self.by(OLD):
            self.target.start_agent(*self.network_flags)
            publish(1)
            publish(2)
        self.upgrade()
        publish(3)
        self.assertEqual(self.pinned(), {"build2", "build3"})
        self.assertRegex(" ".join(self.target.listed()["build2"]["owners"]), r"^name app \(\w+\), release 2$")

    def test_a_publisher_ends_its_earlier_requests_and_not_the_operators(self):
        old = [self.random_file(name, 10) for name in ("dropped", "repeated", "kept")]
        with self.by(OLD):
            holder = self.holder()
            for path in old:
                self.publish("app", path, "--copies", 1)
        self.upgrade(holder)
        self.ci_run("replicate", "kept", "--copies", 1)
        self.publish("app", old[1], "--copies", 1)
        for number in range(8):
            self.publish("app", self.random_file(f"build{number}", 10), "--copies", 1)
        self.assertEqual({name: row["owner"] for name, row in self.rows().items() if not name.startswith("build")}, {"kept": "operator"})


class Upgraded6581126(Upgraded724bd89):
    commit = "6581126"

    def test_the_operators_request_stays_when_the_names_was_withdrawn(self):
        with self.by(OLD):
            holder = self.holder()
            self.publish("app", self.source, "--copies", 1)
            own = self.rows()["app"]["id"]
            self.ci_run("replicate", "app", "--copies", 1)
            self.ci_run("replicate", own, "--copies", 0)
        self.upgrade(holder)
        for number in range(8):
            self.publish("app", self.random_file(f"build{number}", 10), "--copies", 1)
        self.assertEqual(self.rows()["app"]["owner"], "operator")


class Upgraded3e1a047(Upgraded6581126):
    commit = "3e1a047"


class UpgradedLastRelease(Upgraded6581126):
    commit = LAST_RELEASE


if __name__ == "__main__":
    unittest.main()
