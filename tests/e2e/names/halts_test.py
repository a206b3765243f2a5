"""Events that say nothing about a release delay a rollout, but do not change how it ends."""

import json
import signal
import unittest

from tests.e2e.names.orders_test import Fleet
from tests.e2e.names.rollout_test import FAILED, TIMED_OUT
from tests.kit.harness import LIMIT, OK
from tests.kit.hosts import Host, http_get, wait_release
from tests.kit.waiting import wait_until


class Checked(Fleet):
    def begin_checked(self, names, then="true", **options):
        """All checks fail while self.outage exists, and count their failures there."""
        self.outage = self.folder / "outage"
        check = f"! echo 2>/dev/null >>{self.outage}/$FOLLOWER"
        self.begin(names, then, "--check", check, "--check-interval", "0.3", "--rollback-on-failure", **options)

    def end_outage(self, hosts):
        wait_until(lambda: sum(path.stat().st_size > 4 for path in self.outage.glob("*")) == hosts, "all hosts have failed")
        self.outage.rename(self.folder / "ended")

    def release_states(self):
        return [each["state"] for each in self.releases(self.link)]

    def halt(self):
        return self.releases(self.link)[-1]["halted"]


class Outages(Checked):
    def test_an_outage_halts_a_canary_stage_and_is_shown(self):
        self.begin_checked("abc", f"{{ test $TEXT$HOST != twoa || mkdir {self.folder}/outage; }}")
        job = self.job(self.build("two"), "--canary", "a", "--bake-time", "2", "--wait")
        wait_until(lambda: "fail too" in self.halt(), "releases shows the halt")
        self.assertIn("its check failed", self.halt())
        job.wait_line(job.err, lambda line: "halted, waiting for" in line)
        self.assertIn("stuck", self.rollout_findings("b"))
        wait_until(lambda: json.loads(http_get(self.tracker_http, "/api/names")[1])["names"][0]["rollout"]["halted"], "the page shows the halt")
        self.end_outage(3)
        self.assert_ends(job, OK, "3 of 3")
        self.assertEqual((self.runs(*"abc"), self.halt()), (["two"] * 3, ""))

    def test_nobody_rolls_a_rollback_back(self):
        self.begin_checked("abc")
        for text in ("two", "three"):
            self.assert_ends(self.job(self.build(text), "--wait"), OK)
        self.outage.mkdir()
        self.assert_ends(self.job("--rollback", "2"), OK)
        wait_until(lambda: self.runs(*"abc") == ["two"] * 3 and self.states() == ["failed"] * 3, "the rollback fails everywhere")
        self.end_outage(3)
        wait_until(lambda: self.states() == ["current"] * 3, "all have recovered")
        self.assertEqual((self.runs(*"abc"), self.release_states()), (["two"] * 3, ["promoted", "promoted", "failed", "promoted"]))


class Verdicts(Checked):
    def test_a_deploy_an_outage_and_a_hotfix_fail_no_release(self):
        self.outage = self.folder / "outage"
        self.begin("abc", "true", "--check", f"! echo 2>/dev/null >>{self.outage}/$FOLLOWER", "--check-interval", "0.3")
        self.assert_ends(self.job(self.build("two"), "--wait"), OK)
        self.assertTrue(500 < self.releases(self.link)[-1]["probation_seconds_left"] <= 600)
        self.assertIn("its probation ends in", "".join(self.publisher.run("releases", self.link, *self.key_flags).out[:-1]))
        self.outage.mkdir()
        wait_until(lambda: self.states() == ["failed"] * 3 and self.release_states()[-1] == "failed", "it shows as failed")
        self.assert_ends(self.job("--confirm", "--wait"), FAILED)
        self.assert_ends(self.job(self.build("three"), "--wait"), FAILED, "stays the fallback", "not healthy before it either")
        self.assertIn("release 2", self.publisher.run("fetch", self.link, "-o", "good", *self.key_flags).error_text())
        self.end_outage(3)
        wait_until(lambda: self.states() == ["current"] * 3, "all have recovered")
        wait_release(self.join("new"), 3)
        self.assertEqual(self.release_states(), ["promoted"] * 3)

    def test_a_hotfix_moves_no_healthy_host_to_the_release_that_has_failed(self):
        self.begin("abc", "true", "--check", f"test ! -e {self.folder}/broken-$P2P_RELEASE_NUMBER", "--check-interval", "0.3")
        self.assert_ends(self.job(self.build("two"), "--wait"), OK)
        (self.folder / "broken-2").touch()
        wait_until(lambda: self.release_states()[-1] == "failed", "it shows as failed")
        wait_release(self.join("new"), 1)
        wait_until(lambda: any(host["runs"] == 1 for host in self.releases(self.link)[-1]["hosts"]), "the new host has reported")
        job = self.job(self.build("three"), "--canary", "a")
        job.wait_line(job.err, lambda line: "published release 3" in line)
        self.assertEqual(self.release_states(), ["promoted", "failed", "canary"])

    def test_no_host_takes_a_turn_while_another_fails_checks(self):
        marks = f"{self.folder}/$FOLLOWER.marks"
        flaps = f"test $P2P_RELEASE_NUMBER = 1 -o -e {self.folder}/go || {{ echo >>{marks}; test $(($(wc -l <{marks}) % 2)) = 1; }}"
        self.begin("abcd", "sleep 1", "--check", flaps, "--check-interval", "0.2")
        job = self.job(self.build("two"), "--max-unavailable", "1", "--wait", "--timeout", "6")
        self.assert_ends(job, TIMED_OUT, "one of its last three checks has failed")
        self.assertEqual(self.runs(*"abcd"), ["one", "one", "two", "two"])
        (self.folder / "go").touch()
        self.assert_ends(self.job("--confirm", "--wait"), OK, "4 of 4")


class Fetches(Checked):
    def test_hosts_that_cannot_fetch_halt_a_release_without_canaries(self):
        self.begin("ab")
        for name in "ab":
            self.followers[name].stop()
        job = self.job(self.build("two"))
        job.wait_line(job.err, lambda line: "published release 2" in line)
        job.stop()
        for name in "ab":
            self.hosts[name].env["P2P_TIMEOUT"] = "1"
            self.join(name)
        wait_until(lambda: "halted" in self.halt(), "releases shows the halt")
        wait_until(lambda: '"halted":true' in http_get(self.tracker_http, "/api/names")[1].decode().replace(" ", ""), "so does the page")


class Canaries(Checked):
    def test_another_host_replaces_a_canary_that_is_shut_down(self):
        self.begin_checked("abcd", f"until test $TEXT = one -o -e {self.folder}/go; do sleep 0.1; done")
        job = self.job(self.build("two"), "--canary", "25%", "--bake-time", "1", "--wait")
        canary, = wait_until(lambda: [name for name in "abcd" if self.runs(name) == ["two"]], "the canary has switched")
        self.followers[canary].stop()
        (self.folder / "go").touch()
        self.assert_ends(job, OK, "3 of 3")

    def test_a_returning_host_skips_a_release_that_has_failed_on_the_others(self):
        self.begin_checked("abcd", "test $TEXT != bad")
        self.followers["d"].stop()
        self.job(self.build("bad"))
        wait_until(lambda: self.release_states()[1:] == ["failed"] and self.states().count("failed") == 3, "it has failed")
        late = self.join("d")
        late.wait_line(late.err, lambda line: "fails on other hosts" in line or "has failed" in line)
        self.assertEqual(self.runs("d"), ["one"])
        self.assertNotIn("its command failed", late.error_text())


class Trackers(Checked):
    def add_tracker(self):
        return self.tracker(*self.key_flags)

    def test_followers_use_the_present_trackers_of_their_agents(self):
        self.begin("ab", agents=True)
        self.tracker_flags = ("--tracker", self.add_tracker()[1])
        for host in self.hosts.values():
            host.agent.stop()
            host.start_agent(*self.network_flags)
        self.tracking.stop()
        job = self.job(self.build("two"), "--wait")
        self.assert_ends(job, OK)
        wait_until(lambda: self.runs(*"ab") == ["two"] * 2, "both have the release")
        self.assertEqual(len(self.hosts["a"].run("releases", self.link, "--json").json_lines()), 2)
        self.hosts["a"].run("fetch", self.link, "-o", "once")

    def test_a_canary_whose_agent_is_stopped_does_not_pass_for_dead(self):
        self.begin("ab", agents=True)
        self.job(self.build("two"), "--canary", "a", "--bake-time", "10m")
        wait_until(lambda: self.runs("a") == ["two"] and self.states() == ["current", "waiting"], "the canary bakes")
        self.hosts["a"].agent.stop()
        wait_until(lambda: "its agent was shut down" in self.halt(), "releases shows the halt")
        self.assertIn("stuck", self.rollout_findings("b"))
        self.hosts["a"].restart_agent()
        wait_until(lambda: self.states() == ["current", "waiting"], "it is back")

    def test_a_frozen_tracker_does_not_hold_up_turns(self):
        frozen, address = self.add_tracker()
        self.tracker_flags += ("--tracker", address)
        self.begin("abc")
        frozen.process.send_signal(signal.SIGSTOP)
        self.addCleanup(frozen.process.kill)
        self.job(self.build("two"), "--canary", "a", "--bake-time", "0", "--max-unavailable", "1")
        wait_until(lambda: self.runs(*"abc") == ["two"] * 3, "all have the release")
        self.assertEqual(self.most_unavailable(), 1)

    def test_a_wait_does_not_succeed_while_most_hosts_are_unheard(self):
        self.begin("abc")
        for name in "bc":
            self.followers[name].stop(signal.SIGKILL)
        wait_until(lambda: self.states() == ["current", "down", "down"], "they are down")
        self.job(self.build("two"))
        wait_release(self.followers["a"], 2)
        self.assert_ends(self.publisher.start("releases", self.link, "--wait", "--timeout", "5", *self.key_flags), TIMED_OUT,
                         "waiting for most hosts that ran release 1", "p2p drain HOST")
        self.assertIn("waiting for most hosts", self.releases(self.link)[-1]["halted"])
        self.assertIn("stuck", self.rollout_findings("a"))
        self.join("b")
        self.assert_ends(self.publisher.start("releases", self.link, "--wait", *self.key_flags), OK)


class Publishers(Fleet):
    def replicated(self):
        return sorted(row["name"] for row in self.publisher.run("replicas", "--json", *self.network_flags).json_lines())

    def test_warnings_about_a_lost_limit_and_rolled_back_bytes(self):
        self.begin("a")
        self.assert_ends(self.job(self.build("two"), "--max-unavailable", "1", "--wait"), OK)
        self.assert_ends(self.job("--rollback", "--wait"), OK, "does not carry over", "--max-unavailable 1 with --rollback")
        self.assert_ends(self.job(self.build("two"), "--wait"), OK, "release 2 of app had the same content")

    def test_the_oldest_releases_give_up_their_replicas_for_a_new_one(self):
        Host(self, "holder").start_agent(*self.network_flags, "--replica-space", "1300KiB")
        for text in "12345":
            last = self.job(self.build(text), "--copies", "1")
            self.assert_ends(last, OK)
        self.assertIn("withdrew the replicas of release 1, to free replica space", last.error_text())
        self.assertEqual(self.replicated(), list("2345"))

        self.random_file("large/more", 900_000)
        self.assert_ends(self.job(self.build("large"), "--copies", "1"), LIMIT)
        self.assert_ends(self.job(self.build("6"), "--copies", "2"), LIMIT)
        self.assertEqual(self.replicated(), list("2345"))


if __name__ == "__main__":
    unittest.main()
