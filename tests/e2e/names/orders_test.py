"""Guarantee 7 on real processes with a cluster key: waves, numbered orders, forks, leases, and what operators see."""

import json
import shutil
import signal
import unittest

from tests.e2e.names.rollout_test import FAILED, TIMED_OUT, Rollouts
from tests.e2e.support import browser
from tests.e2e.upgrade.released_test import OLD, Versions, WithLastRelease, both_ways, free_gossip_port
from tests.kit.harness import EXISTS, MALFORMED, OK, UNREACHABLE, USAGE
from tests.kit.hosts import Host, http_get, wait_release
from tests.kit.ports import reserved_address
from tests.kit.waiting import wait_until


class Fleet(Rollouts):
    def start_cluster(self, key):
        self.publisher.run("keygen", "-o", "cluster.key")
        self.key_flags = ("--cluster-key", self.folder / "cluster.key")
        self.tracker_http = reserved_address()
        self.tracker_flags = ("--tracker", reserved_address())
        self.start_tracker()

    def start_tracker(self):
        self.tracking = self.tracker("--http", self.tracker_http, *self.key_flags, listen=self.tracker_flags[1])[0]

    def begin(self, names, then="true", *flags, agents=False):
        """Hosts at the release "one". Their command logs its start and its end, and has $HOST and the release's $TEXT."""
        self.link, self.log = self.job(self.build("one")).first_line(), self.folder / "log"
        self.then, self.flags = then, flags
        self.hosts = {name: Host(self, name) for name in names}
        for host in self.hosts.values() if agents else ():
            host.start_agent(*self.network_flags)
        self.followers = {name: self.join(name) for name in names}
        for follower in self.followers.values():
            wait_release(follower, 1)
        wait_until(lambda: self.states() == ["current"] * len(names), "all have reported")
        self.log.write_text("")

    def join(self, name):
        host = self.hosts.get(name) or self.hosts.setdefault(name, Host(self, name))
        command = f"HOST={name}; TEXT=$(cat {host.folder}/app/current/text); echo + >>{self.log}; {self.then} && echo - >>{self.log}"
        return host.follow(self.link, host.folder / "app", "--zone", name, "--then", command, *self.flags, *(() if host.agent else self.key_flags))

    def states(self):
        return sorted(host["state"] for host in self.releases(self.link)[-1]["hosts"])

    def most_unavailable(self):
        marks = self.log.read_text().split()
        return max(marks[:end].count("+") - marks[:end].count("-") for end in range(len(marks) + 1))

    def cut_power(self, loses_disk=False):
        for process in self.processes:
            process.process.kill()
        for process in self.processes:
            process.wait()
        if loses_disk:
            shutil.rmtree(self.folder / "state/p2p/trackers")
        self.start_tracker()

    def rollout_findings(self, name):
        doctor = self.hosts[name].start("doctor", "--json", *self.network_flags)
        doctor.wait()
        return {row["cause"] for row in doctor.json_lines() if row["check"] == "rollout"}

    def metric(self, name):
        lines = http_get(self.tracker_http, "/metrics")[1].decode().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith(f'p2p_rollout_{name}{{name="app"'))


class Waves(Fleet):
    def test_hosts_prefetch_and_take_turns_without_the_publisher(self):
        self.begin("abcdef", f"until test $TEXT = one -o -e {self.folder}/go; do sleep 0.1; done; sleep 0.3", agents=True)
        job = self.job(self.build("two"), "--canary", "17%,50%", "--bake-time", "1", "--max-unavailable", "34%")
        for follower in self.followers.values():
            follower.wait_line(follower.err, lambda line: "fetched two" in line)
        job.wait_line(job.err, lambda line: "published release 2" in line)
        wait_until(lambda: self.runs(*"abcdef").count("two") == 1, "the canary has switched")
        job.stop(signal.SIGKILL)
        self.assertRegex(job.error_text(), "(?s)canary stage 2: 3 of 6 hosts.*at most 2 hosts")
        (self.folder / "go").touch()
        self.assert_ends(self.hosts["a"].start("releases", "app", "--wait"), OK, "running on 6 of 6 hosts")
        self.assertLessEqual(self.most_unavailable(), 2)
        self.assertEqual([each.error_text().count("fetched two") for each in self.followers.values()], [1] * 6)

    def test_a_failing_wave_halts_the_rest(self):
        self.begin("abcd", "test $TEXT = one -o $HOST = a")
        self.assert_ends(self.job(self.build("two"), "--canary", "a,50%", "--bake-time", "0", "--wait"), FAILED, "stage 2 of 2")
        self.assertEqual(self.runs(*"abcd"), ["one", "one", "two", "two"])

    def test_hosts_that_roll_back_keep_their_turns_and_do_not_block_the_fix(self):
        self.begin("abcde", "test $TEXT != bad", "--rollback-on-failure")
        self.assert_ends(self.job(self.build("bad"), "--max-unavailable", "2", "--wait"), FAILED, "failed on 2", "--rollback 1")
        self.assert_ends(self.job(self.build("fixed"), "--max-unavailable", "1", "--wait"), OK, "5 of 5")
        self.assertEqual(sum("its command failed" in each.error_text() for each in self.followers.values()), 2)

    def test_bad_releases_in_a_row_break_the_same_host(self):
        self.begin("abcd", "test $TEXT = one")
        for number in range(3):
            self.assert_ends(self.job(self.build(f"bad{number}"), "--max-unavailable", "1", "--wait"), FAILED)
        self.assertEqual(self.runs(*"abcd"), ["bad2", "one", "one", "one"])

    def test_a_host_that_was_already_sick_halts_nothing(self):
        self.begin("abcd", "test $TEXT = one -o $HOST != a")
        self.assert_ends(self.job(self.build("two"), "--wait"), FAILED, "It stays promoted")
        self.assert_ends(self.job(self.build("three"), "--max-unavailable", "1", "--wait"), FAILED, "running on 3 of 4", "not healthy before")

    def test_a_halted_rollback_does_not_condemn_its_target(self):
        self.begin("abc", f"test ! -e {self.folder}/broken")
        self.assert_ends(self.job(self.build("two"), "--wait"), OK)
        (self.folder / "broken").touch()
        self.assert_ends(self.job("--rollback", "1", "--max-unavailable", "1", "--wait"), FAILED)
        (self.folder / "broken").unlink()
        self.assert_ends(self.job("--rollback", "1", "--max-unavailable", "1", "--wait"), OK, "3 of 3")

    def test_a_release_that_hangs_on_its_first_host_is_no_rollback_target(self):
        self.begin("abc", "{ test $TEXT != hangs || sleep 300; }")
        self.job(self.build("hangs"), "--max-unavailable", "1")
        wait_until(lambda: self.states() == ["starting", "waiting", "waiting"], "it hangs")
        self.job(self.build("next"), "--canary", "nowhere").first_line()
        self.assertEqual([each["state"] for each in self.releases(self.link)], ["promoted", "promoted", "canary"])
        self.assert_ends(self.job("--rollback", "--wait"), OK)
        self.assertEqual(self.runs(*"abc"), ["one"] * 3)

    def test_members_keep_the_limit_without_a_tracker(self):
        self.tracker_flags = ("--join", f"127.0.0.1:{free_gossip_port()}")
        for gossip in (self.tracker_flags[1], *(f"127.0.0.1:{free_gossip_port()}" for _ in range(2))):
            self.start("node", "--gossip", gossip, "--listen", "127.0.0.1:0", *self.network_flags).first_line()
        self.begin("abcd", "sleep 0.3")
        self.assert_ends(self.job(self.build("two"), "--max-unavailable", "1", "--wait"), OK, "4 of 4")
        self.assertEqual(self.most_unavailable(), 1)

    def test_wrong_plans_are_refused(self):
        for flags, text in ((("--canary", "25%,5%"), "must rise"), (("--canary", "5%,"), "like 30%"), (("--canary", "5,25%"), "like 30%"),
                            (("--canary", "5%,rack"), "first stage"), (("--canary", ",".join(f"{n}%" for n in range(1, 18))), "limit of 16"),
                            (("--max-unavailable", "0"), "from 1"), (("--max-unavailable", "101%"), "from 1")):
            self.assert_ends(self.job(self.build("one"), *flags), USAGE, text)
        self.assert_ends(self.job("--confirm", "--start-over"), USAGE, "needs the PATH")


class Numbers(Fleet):
    def test_a_rollback_is_safe_to_retry_and_to_race(self):
        self.begin("a", f'echo "$P2P_PREVIOUS_RELEASE_NUMBER>$P2P_RELEASE_NUMBER" >>{self.folder}/moves', "--check",
                   f"cat $P2P_RELEASE_PATH/text $P2P_PREVIOUS_RELEASE_PATH/text >>{self.folder}/checked; true")
        for text in ("two", "three"):
            self.assert_ends(self.job(self.build(text), "--wait"), OK)
        for job in [self.job("--rollback", "2", "--wait") for _ in range(3)]:
            self.assert_ends(job, OK)
        self.assert_ends(self.job("--rollback=2"), OK, "nothing to roll back")
        self.assertEqual((self.folder / "moves").read_text().split(), [">1", "1>2", "2>3", "3>4"])
        self.assertTrue((self.folder / "checked").read_text().endswith("twothree"))
        self.assert_ends(self.job("--rollback", "3"), USAGE, "was rolled back")
        self.assert_ends(self.job("--rollback", "9"), USAGE, "was not found")
        self.assert_ends(self.job(self.build("fix"), "--wait"), OK)
        self.assert_ends(self.job("--rollback", "2"), EXISTS, "pass --rollback 4")

    def test_a_rollback_of_an_unchanged_build_ends_its_canary_stage(self):
        self.begin("ab", agents=True)
        build = self.build("two")
        self.assert_ends(self.job(build, "--wait"), OK)
        self.job(build, "--canary", "50%").first_line()
        switches = self.log.read_text()

        self.assert_ends(self.job("--rollback", "--wait"), OK, "changes no file. To leave that content, pass --rollback 1")
        self.assertEqual([each["state"] for each in self.releases(self.link)], ["promoted", "promoted", "failed", "promoted"])
        self.assertEqual(self.log.read_text(), switches)

        self.assert_ends(self.job("--rollback", "1", "--wait"), OK)
        releases = self.releases(self.link)
        self.assertEqual(releases[-1]["content"], releases[0]["content"])

    def test_a_promotion_names_its_release_and_needs_its_content(self):
        self.begin("a")
        self.job(self.build("two"), "--canary", "nowhere").first_line()
        third = self.job(self.build("three"), "--canary", "nowhere")
        third.first_line()
        self.assertIn("--release newest", self.publisher.run("fetch", self.link, "-o", "good", *self.key_flags).error_text())
        self.publisher.run("fetch", self.link, "--release", "newest", "-o", "new", *self.key_flags)
        self.assertEqual((self.folder / "new/text").read_text(), "three")
        self.assert_ends(self.job("--promote", "2"), EXISTS, "release 3 has replaced it")
        third.stop()
        self.assert_ends(self.job("--promote", "3", "--stall-timeout", "5"), UNREACHABLE, "cannot be fetched")
        self.job(self.build("four"), "--canary", "nowhere").first_line()
        for _ in range(2):
            self.assert_ends(self.job("--promote", "4", "--wait"), OK, "1 of 1")

    def test_a_rollback_needs_its_content(self):
        first = self.job(self.build("one"))
        link = first.first_line()
        self.job(self.build("two")).first_line()
        first.stop()
        self.assert_ends(self.job("--rollback", "--stall-timeout", "5"), UNREACHABLE, "release 1 of app cannot be fetched")
        self.assertEqual([each["state"] for each in self.releases(link)], ["promoted"] * 2)


class History(Fleet):
    def publish(self, *arguments):
        return self.publisher.start("publish", "app", *arguments, "--key", "publisher.key", *self.network_flags)

    def test_a_host_keeps_its_release_in_a_fork_until_the_operator_starts_over(self):
        self.begin("a")
        self.assert_ends(self.publish(self.build("two"), "--wait"), OK)
        self.assert_ends(self.job(self.build("three"), "--wait"), OK)
        self.cut_power(loses_disk=True)
        self.assert_ends(self.publish(self.build("next"), "--canary", "10%"), UNREACHABLE, "may be stale")
        self.assertEqual(self.releases(self.link), [])
        self.assert_ends(self.publish("--confirm"), OK)
        follower = self.join("a")
        follower.wait_line(follower.err, lambda line: "has forked" in line)
        wait_until(lambda: self.rollout_findings("a") == {"left_behind"}, "doctor reports it")
        self.assertEqual(self.metric("behind_hosts"), 1)
        self.assert_ends(self.publish(self.build("next")), EXISTS, "--start-over")
        self.assertEqual(self.runs("a"), ["three"])
        self.assert_ends(self.publish(self.build("next"), "--start-over", "--wait"), OK)
        self.assertEqual((self.runs("a"), len(self.releases(self.link))), (["next"], 1))

    def test_a_stale_history_regains_a_rollback_from_a_host(self):
        self.begin("a")
        self.assert_ends(self.publish(self.build("bad"), "--wait"), OK)
        self.assert_ends(self.job("--rollback", "--wait"), OK)
        self.cut_power(loses_disk=True)
        self.assert_ends(self.publish("--confirm"), OK)
        self.join("a")
        wait_until(lambda: [each["state"] for each in self.releases(self.link)] == ["promoted", "failed"], "it has regained the rollback")
        wait_release(self.join("b"), 1)
        self.assertEqual(self.runs(*"ab"), ["one"] * 2)

    def test_a_new_key_continues_the_history(self):
        self.begin("a")
        self.assert_ends(self.job(self.build("two"), "--wait"), OK)
        (self.folder / "publisher.key").unlink()
        self.publisher.run("keygen", "--publisher", "--root", "publisher.key.root", "-o", "publisher.key")
        self.assert_ends(self.job(self.build("three"), "--wait"), OK, "If that key was stolen", "release 3 of app is rolled out")
        self.assert_ends(self.job("--rollback", "--wait"), OK)
        self.assertEqual(self.runs("a"), ["two"])

    def test_the_tracker_alone_remembers_that_a_stage_has_passed(self):
        self.begin("ab")
        self.job(self.build("two"), "--canary", "a", "--bake-time", "0")
        wait_until(lambda: self.runs("b") == ["two"] and self.states() == ["current"] * 2, "the stage has passed")
        self.tracking.stop()
        self.cut_power()
        self.assertEqual([(each["state"], each["hosts"]) for each in self.releases(self.link)], [("promoted", [])] * 2)


class Leases(Fleet):
    def test_a_release_that_kills_its_hosts_has_failed(self):
        self.begin("abc", "{ test $TEXT = one -o $HOST = a || kill -9 $FOLLOWER; }")
        job = self.job(self.build("two"), "--wait")
        for name in "bc":
            self.followers[name].wait()
        job.wait_line(job.err, lambda line: "has failed" in line)
        self.assert_ends(job, FAILED, "it has stopped responding", "running on 1 of 3")
        self.assertEqual((self.releases(self.link)[-1]["state"], self.metric("failed_hosts")), ("failed", 2))

    def test_hosts_that_are_gone_count_neither_way(self):
        self.begin("ab", "test ${#HOST} = 1")
        self.assert_ends(self.job(self.build("two"), "--wait"), OK)
        broken = [self.join(f"broken{number}") for number in range(3)]
        wait_until(lambda: self.states().count("failed") == 3, "they have failed")
        for follower in (*broken, self.followers["b"]):
            follower.stop(signal.SIGKILL)
        wait_until(lambda: self.states() == ["current"] + ["down"] * 4, "their reports have expired")
        self.assertEqual(self.rollout_findings("a"), {"follower_down", "stuck"})
        self.assert_ends(self.job("--confirm", "--wait", "--timeout", "2"), TIMED_OUT, "halted, waiting for", "it has stopped responding")
        self.followers["b"] = self.join("b")
        wait_until(lambda: self.states().count("current") == 2, "the tracker has heard of it")
        self.followers["b"].stop()
        self.assert_ends(self.job("--confirm", "--wait"), OK, "running on 1 of 1 host")
        wait_release(self.join("c"), 2)


class Visibility(Fleet):
    def test_doctor_and_metrics_report_a_failed_canary(self):
        self.begin("ab", "test $TEXT = one")
        self.assertEqual((self.rollout_findings("b"), self.metric("hosts"), self.metric("stalled_seconds")), ({""}, 2, 0))
        self.assert_ends(self.publisher.start("releases", "app"), MALFORMED, "publishes or follows here")
        self.job(self.build("two"), "--canary", "a", "--bake-time", "0")
        wait_until(lambda: self.metric("failed_hosts") == 1 and self.metric("stalled_seconds") > 0, "the metrics show it")
        self.assertEqual(self.rollout_findings("b"), {"follower_failed", "stuck"})

    def test_the_page_shows_stages_failures_and_a_download_without_a_source(self):
        if why := browser.missing():
            self.skipTest(why)
        self.begin("ab", "test $TEXT != bad")
        page = browser.Browser()
        self.addCleanup(page.close)
        page.open(f"http://{self.tracker_http}/")

        def wait_shown(where, pattern):
            page.wait_until(f"return new RegExp({json.dumps(pattern)}).test(document.querySelector('{where}').textContent)")

        self.job(self.build("two"), "--canary", "a,100%", "--bake-time", "10m")
        wait_shown("#names", r"release 2 is in canary stage 1 of 2\s*9 min \d+ s of bake time left")
        self.job(self.build("bad"), "--canary", "a")
        wait_shown("#names", r"release 3 has failed in canary stage 1 of 1.+: its command failed")
        seeder, link = self.seed(self.build("lost"), "--no-agent", *self.network_flags, listen=reserved_address())
        seeder.stop()
        self.publisher.start("fetch", link, "-o", "got", "--stall-timeout", "0", *self.key_flags)
        wait_shown("#swarms", "no source")


class FolderOf95243c0(Versions, Fleet):
    """A whole cluster of that release writes the followers' folders, and has ended before the new binary starts."""

    commit = "95243c0"

    def test_an_outcome_survives_the_upgrade_of_all_followers(self):
        def publish(text, *flags):
            return self.publisher.start("publish", "app", self.build(text), "--key", "publisher.key", *flags, *self.network_flags)

        self.log, self.then, self.flags, self.hosts = "/dev/null", "true", (), {}
        self.tracking.stop()
        with self.by(OLD):
            self.start_tracker()
            self.link = publish("one").first_line()
            followers = [self.join(name) for name in "ab"]
            for follower in followers:
                wait_release(follower, 1)
            publish("two", "--first", "a", "--well-for", "1")  # that release's names of --canary and --bake-time
        for follower in followers:
            wait_release(follower, 2)
        for follower in followers:
            follower.stop()

        self.cut_power()
        wait_release(self.join("b"), 2)
        wait_until(lambda: [each["state"] for each in self.releases(self.link)] == ["promoted"] * 2, "the outcome is known")


class FolderOf724bd89(FolderOf95243c0):
    commit = "724bd89"


class BesideLastRelease(WithLastRelease, Fleet):
    @both_ways
    def test_followers_of_both_versions_take_turns_in_waves(self, tracking, publishing):
        with self.by(tracking):
            self.tracking.stop()
            self.start_tracker()
        self.begin("ab", "sleep 0.2")
        with self.by(OLD):
            self.followers |= {name: self.join(name) for name in "cd"}
        wait_until(lambda: self.states() == ["current"] * 4, "all have reported")
        self.log.write_text("")
        with self.by(publishing):
            self.assert_ends(self.job(self.build("two"), "--canary", "c,50%", "--bake-time", "0", "--max-unavailable", "1", "--wait"), OK)
        for follower in self.followers.values():
            wait_release(follower, 2)
        self.assertEqual(self.most_unavailable(), 1)

    def test_a_canary_that_is_upgraded_during_its_command_fails_the_release(self):
        go = self.folder / "go"
        self.begin("b", f"until test $TEXT = one -o -e {go}; do sleep 0.1; done; test $TEXT = one")
        self.addCleanup(go.touch)
        with self.by(OLD):
            canary = self.join("a")
        wait_release(canary, 1)
        wait_until(lambda: self.states() == ["current"] * 2, "it has reported")
        self.log.write_text("")
        job = self.job(self.build("bad"), "--canary", "a", "--bake-time", "0", "--wait")
        wait_until(self.log.read_text, "the command runs")
        canary.stop()
        go.touch()
        self.join("a")
        self.assert_ends(job, FAILED)
        self.assertEqual((self.releases(self.link)[-1]["state"], self.runs("a", "b")), ("failed", ["bad", "one"]))


if __name__ == "__main__":
    unittest.main()
