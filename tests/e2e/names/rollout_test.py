"""A CI job ships releases: publish --wait, health checks, rollbacks, and keys in variables."""

import json
import signal
import subprocess
import unittest

from tests.e2e.troubleshooting.doctor_test import SLOW_DISK_ENV
from tests.kit.harness import DISK_FULL, OK
from tests.kit.hosts import Host, Hosts, wait_release
from tests.kit.waiting import wait_until

FAILED, TIMED_OUT, SUPERSEDED, HOSTS_FAILED = 10, 11, 12, 13


class Rollouts(Hosts):
    key = True

    def setUp(self):
        super().setUp()
        self.start_cluster(key=self.key)
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
        self.jobs = 0

    def build(self, text):
        folder = self.folder / text
        if not folder.exists():
            self.random_file(f"{text}/data", 300_000)
            (folder / "text").write_text(text)
        return folder

    def job(self, *arguments):
        """Publishes from a fresh machine, which has the keys in variables."""
        self.jobs += 1
        machine = Host(self, f"job-{self.jobs}")
        machine.env["P2P_KEY"] = (self.folder / "publisher.key").read_text().replace("\n", ("\n", " ", "\\n")[self.jobs % 3])
        if self.key:
            machine.env["P2P_CLUSTER_KEY"] = self.key_flags[1].read_text()
        return machine.start("publish", "app", *arguments, *self.tracker_flags)

    def follow(self, link, name, *flags):
        return Host(self, name).follow(link, self.folder / name / "app", *self.key_flags,
                                       *(flag.replace("TEXT", f"{self.folder}/{name}/app/current/text") for flag in flags))

    def runs(self, *names):
        return sorted((self.folder / name / "app/current/text").read_text() for name in names)

    def releases(self, link):
        return self.publisher.run("releases", link, "--json", *self.key_flags).json_lines()

    def assert_ends(self, process, code, *texts):
        self.assertEqual(process.wait(), code, process.error_text())
        for text in texts:
            self.assertIn(text, process.error_text())


class FailedHosts(Rollouts):
    def test_one_failed_host_in_ten_has_its_own_exit_code(self):
        link = self.job(self.build("one")).first_line()
        followers = [self.follow(link, f"h{number}", "--then", f"test {number} != 0 || grep -q one TEXT") for number in range(11)]
        for follower in followers:
            wait_release(follower, 1)

        job = self.job(self.build("two"), "--wait", "--json")
        self.assert_ends(job, HOSTS_FAILED, "failed on 1", "--max-failed 1")
        done = job.json_lines()[-1]
        self.assertEqual((done["outcome"], done["cause"], done["state"]), ("hosts_failed", "hosts_failed", "promoted"))

        wait = ("releases", link, "--wait", "--json", *self.key_flags)
        for tolerance in ("1", "10%"):
            self.assert_ends(self.publisher.start(*wait, "--max-failed", tolerance), OK)

        followers[1].stop()
        followers[2].stop(signal.SIGKILL)
        wait_until(lambda: [host["state"] for host in self.releases(link)[-1]["hosts"]].count("current") == 8, "two hosts are not current")
        job = self.publisher.start(*wait, "--timeout", "3s")
        self.assertNotEqual(job.wait(), OK)
        self.assertEqual(sorted(host["state"] for host in job.json_lines()[-1]["down_hosts"]), ["down", "stopped"])


class Pipeline(Rollouts):
    def test_a_good_a_bad_and_a_fixed_release(self):
        first = self.job(self.build("good"), "--canary", "1%", "--bake-time", "0", "--wait")
        link = first.first_line()
        for name in "ab":
            wait_release(self.follow(link, name, "--check", "cat TEXT; grep -qv bad TEXT", "--check-interval", "0.1",
                                     "--rollback-on-failure", "--keep", "1"), 1)
        self.assert_ends(first, OK, "release 1 of app is rolled out")

        staged = ("--canary", "50%", "--bake-time", "1", "--wait")
        bad = self.job(self.build("bad"), *staged, "--json")
        self.assert_ends(bad, FAILED, "canary stage: 1 of 2 hosts", "failed: its check failed", "> bad")
        done = bad.json_lines()[-1]
        self.assertEqual((done["outcome"], [host["output"] for host in done["failed_hosts"]]), ("failed", ["bad"]))
        self.assertEqual(done["cause"], "rollout_failed")
        wait_until(lambda: self.runs("a", "b") == ["good"] * 2, "the canary has rolled back")
        self.assert_ends(self.publisher.start("releases", link, "--wait", *self.key_flags), FAILED)

        self.assert_ends(self.job(self.build("fixed"), *staged), OK, "running on 2 of 2 hosts")
        self.assertEqual(self.runs("a", "b"), ["fixed"] * 2)
        self.assertEqual([release["state"] for release in self.releases(link)], ["promoted", "failed", "promoted"])
        for key in (self.key_flags[1], self.folder / "publisher.key"):
            for process in self.processes:
                self.assertNotIn(key.read_text().split()[-1], process.error_text())

    def test_copies_outlive_the_job_and_are_withdrawn_with_the_release(self):
        for name in ("holder-1", "holder-2"):
            Host(self, name).start_agent(*self.network_flags, "--replica-space", "100MiB")
        first = self.job(self.build("1"), "--copies", "2")
        self.assert_ends(first, OK, "2 of 2 copies")
        wait_release(self.follow(first.first_line(), "a"), 1)
        for text in "23456789":
            last = self.job(self.build(text), "--copies", "2", *(("--canary", "nowhere") if text > "2" else ()))
            self.assert_ends(last, OK)
        self.assertIn("withdrew the replicas of release 3", last.error_text())
        listed = self.publisher.run("replicas", "--json", *self.network_flags).json_lines()
        self.assertEqual(sorted(line["name"] for line in listed if "name" in line), list("12456789"))
        self.assertNotIn(self.job(self.build("10"), "--copies", "3", "--timeout", "2").wait(), (OK, TIMED_OUT))
        self.assertEqual(self.releases(first.first_line())[-1]["number"], 9)

    def test_a_wait_times_out_or_is_superseded_and_an_operator_promotes(self):
        self.assert_ends(self.job(self.build("one"), "--wait", "--timeout", "2"), TIMED_OUT)
        waiting = self.job(self.build("two"), "--canary", "nowhere", "--wait")
        link = waiting.first_line()
        self.job(self.build("three"), "--canary", "nowhere")
        self.assert_ends(waiting, SUPERSEDED, "no host in zone nowhere")
        self.follow(link, "a")
        self.assert_ends(self.job("--promote", "--wait"), OK, "release 3 of app is promoted")
        self.assertEqual(self.runs("a"), ["three"])

    def test_a_command_that_hangs_is_shown_and_times_out(self):
        link = self.job(self.build("one")).first_line()
        patient = self.follow(link, "a", "--then", "sleep 300")
        wait_until(lambda: [host["state"] for host in self.releases(link)[0]["hosts"]] == ["starting"], "it is shown")
        self.assertEqual(patient.stop(), OK)
        for name in "bc":
            self.follow(link, name, "--then", "echo migrating; sleep 300", "--then-timeout", "1")
        wait_until(lambda: self.releases(link)[0]["state"] == "failed", "it has timed out")
        self.assert_ends(self.job("--confirm", "--wait"), FAILED, "its command timed out", "> migrating")

    def test_a_daemon_of_the_command_may_write_after_the_follower_has_ended(self):
        link = self.job(self.build("one")).first_line()
        follower = self.follow(link, "a", "--then", "(while kill -0 $FOLLOWER; do sleep 0.1; done; echo still running) &")
        wait_release(follower, 1)
        follower.process.terminate()
        follower.process.wait()
        follower.wait_line(follower.err, lambda line: "still running" in line)


class OpenCluster(Rollouts):
    key = False

    def with_agent(self, name, *flags):
        return Host(self, name).start_agent(*self.tracker_flags, *flags)

    def publish(self, host, *arguments):
        return host.run("publish", "app", *arguments, "--key", "publisher.key").first_line()

    def test_the_same_bytes_from_another_agent_stay_fetchable_from_the_hosts(self):
        first, second, web = (self.with_agent(name) for name in ("ci-1", "ci-2", "web"))
        link = self.publish(first, self.build("one"))
        wait_release(web.follow(link, "web/app"), 1)
        self.publish(second, self.build("one"), "--wait")
        for machine in (first, second):
            machine.agent.stop(signal.SIGKILL)
        wait_release(self.follow(link, "late"), 2)

    def test_a_rollback_restores_files_that_a_bad_release_has_overwritten(self):
        link = self.job(self.build("good")).first_line()
        wait_release(self.follow(link, "a"), 1)
        kept = (self.folder / "a/app/current").resolve()
        self.assert_ends(self.job(self.build("bad"), "--wait"), OK)
        (kept / "text").write_text("overwritten")
        self.assert_ends(self.job("--rollback", "--wait"), OK)
        self.assertEqual(self.runs("a"), ["good"])

    def test_new_hosts_and_fetch_avoid_a_promoted_release_that_fails_everywhere(self):
        link = self.job(self.build("good")).first_line()
        wait_release(self.follow(link, "a", "--then", "grep -q good TEXT"), 1)
        self.job(self.build("bad")).first_line()
        wait_until(lambda: self.releases(link)[-1]["state"] == "failed", "it has failed")
        wait_release(self.follow(link, "b"), 1)
        self.publisher.run("fetch", link, "-o", "got")
        self.assertEqual([(self.folder / "got/text").read_text(), *self.runs("b")], ["good"] * 2)

    def test_a_store_for_two_releases_does_not_stop_a_follower(self):
        link = self.job(self.build("1")).first_line()
        web = self.with_agent("web", "--max-size", "800KiB")
        wait_release(web.follow(link, "web/app"), 1)
        for text in "234":
            self.assert_ends(self.job(self.build(text), "--wait"), OK)
        self.assertEqual({name for name, entry in web.listed().items() if entry["pinned"]}, {"3", "4"})

    def test_an_agent_gives_a_restarted_tracker_the_name_again(self):
        tracker = self.processes[0]
        machine = self.with_agent("ci")
        link = self.publish(machine, self.build("one"))
        wait_until((machine.store / "published").exists, "the agent has saved the name")
        for process in (tracker, machine.agent):
            process.stop(signal.SIGKILL)
        self.tracker(listen=self.tracker_flags[1])
        machine.restart_agent()
        wait_until(lambda: self.releases(link), "the tracker has the name")

    def test_the_agent_keeps_the_last_good_release_of_a_reused_folder(self):
        machine, build = self.with_agent("ci"), self.build("build")
        for text, flags in (("good", ()), ("bad", ("--canary", "nowhere")), ("worse", ("--canary", "nowhere"))):
            (build / "text").write_text(text)
            link = self.publish(machine, build, *flags)
        self.assertEqual([entry["pinned"] for entry in machine.run("list", "--json").json_lines()].count(True), 2)
        wait_release(self.follow(link, "a"), 1)
        self.assertEqual(self.runs("a"), ["good"])

    def test_a_publish_through_an_agent_with_a_full_disk_names_the_cause(self):
        machine = Host(self, "ci")
        machine.store.mkdir(parents=True, exist_ok=True)
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "none", machine.store], capture_output=True).returncode:
            self.skipTest("cannot mount a tmpfs")
        self.addCleanup(subprocess.run, ["umount", "--lazy", machine.store])
        machine.start_agent(*self.tracker_flags)
        self.assertRaises(OSError, (machine.store / "filler").write_bytes, bytes(2 << 20))
        # The agent drops the content before or after the command asks for a pin.
        for job in [machine.start("publish", "app", self.build(text), "--key", "publisher.key") for text in "abcdefghijkl"]:
            self.assert_ends(job, DISK_FULL, "No space left")

    def test_an_agent_with_a_slow_disk_copies_a_release_into_its_store(self):
        machine = Host(self, "ci")
        machine.env.update(SLOW_DISK_ENV)
        self.publish(machine.start_agent(*self.tracker_flags), self.build("one"))
        self.assertEqual(machine.listed()["one"]["source"], "")

    def test_concurrent_jobs_are_all_listed_at_two_trackers(self):
        self.tracker_flags += ("--tracker", self.tracker()[1])
        jobs = [self.job(self.build(text), "--note", text, "--json") for text in "abcd"]
        links = {json.loads(job.first_line())["link"] for job in jobs}
        self.assertEqual(sorted(release["note"] for release in self.releases(*links)), list("abcd"))


if __name__ == "__main__":
    unittest.main()
