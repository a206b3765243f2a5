"""Names: p2p publish, follow, releases, and fetch by the link of a name."""

import json
import os
import random
import signal
import time
import unittest

from tests.kit.harness import OK, REFUSED, UNREACHABLE, USAGE, EndToEnd
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import DEADLINE, wait_until


class Names(EndToEnd):
    def setUp(self):
        super().setUp()
        self.port = free_port()
        self.track()
        self.key()
        self.into = self.folder / "srv"

    def track(self):
        self.tracking, self.address = self.tracker(listen=f"127.0.0.1:{self.port}")

    def ask(self, *arguments):
        process = self.run_p2p(*arguments)
        return process.wait(), [line for line in process.out if line is not None], process.error_text()

    def key(self, name="publisher.key", *arguments):
        self.assertEqual(self.ask("keygen", "--publisher", "-o", name, *arguments)[0], OK)

    def publish(self, text, *arguments, key="publisher.key", **options):
        """Seeds a folder with this text in it under the name `app`, and gives the name's link."""
        folder = self.folder / f"version-{text}"
        folder.mkdir(exist_ok=True)
        (folder / "text").write_text(text)
        process = self.start("publish", "app", folder, "--key", key, "--tracker", self.address,
                             "--listen", "127.0.0.1:0", *arguments, **options)
        self.publishing = process
        return process.first_line()

    def again(self, *arguments, key="publisher.key"):
        return self.ask("publish", "app", "--key", key, "--tracker", self.address, *arguments)

    def follow(self, link, *arguments, into=None):
        return self.start("follow", link, "--into", into or self.into, *arguments, env={"P2P_NO_AGENT": "true"})

    def wait_current(self, text, into=None):
        current = (into or self.into) / "current/text"
        wait_until(lambda: current.exists() and current.read_text() == text, f"current is '{text}'")

    def fleet(self, link, *arguments):
        """Two hosts of the zone `canary` and three others, with their folders."""
        hosts = []
        for number in range(5):
            into = self.folder / f"host-{number}"
            zone = ("--zone", "canary") if number < 2 else ()
            hosts.append((self.follow(link, *zone, *(word.replace("INTO", str(into)) for word in arguments), into=into), into))
        for process, _ in hosts:
            process.wait_line(process.err, lambda line: "release 1 of app is current in" in line)
        return hosts

    def test_a_host_follows_a_name_wherever_it_moves(self):
        self.env["P2P_LISTEN"] = reserved_address()  # of each fetch, while the release before is offered to others
        link = self.publish("one", "--note", "the first")
        follower = self.follow(link, "--then", f"cat {self.into}/current/text >> {self.folder}/switched")
        self.wait_current("one")
        self.assertEqual(self.publish("two"), link)
        self.wait_current("two")
        code, out, _ = self.again("--rollback")
        self.assertEqual((code, out), (OK, [link]))
        self.wait_current("one")
        follower.wait_line(follower.err, lambda line: "release 3 of app is current" in line)
        self.assertEqual((self.folder / "switched").read_text(), "onetwoone")
        self.assertEqual(follower.stop(), OK)
        _, releases, _ = self.ask("releases", link, "--json")
        self.assertEqual(len(releases), 3)
        self.assertEqual(self.ask("fetch", link, "--release", "2", "-o", "second", "--listen", "127.0.0.1:0")[0], OK)
        self.assertEqual((self.folder / "second/text").read_text(), "two")
        self.assertEqual(self.ask("verify", link, self.into / "current")[0], OK)
        self.assertIn(json.loads(releases[0])["content"], " ".join(self.ask("inspect", link)[1]))

    def test_a_tracker_that_forgot_hears_from_followers_and_newcomers_from_it(self):
        link = self.publish("one")
        follower = self.follow(link)
        self.wait_current("one")
        self.tracking.stop(signal.SIGKILL)
        self.track()
        deadline = time.monotonic() + DEADLINE
        while not self.ask("releases", link, "--json")[1]:
            self.assertLess(time.monotonic(), deadline)
        follower.stop()
        self.assertEqual(len(self.ask("releases", link, "--json")[1]), 1)

    def test_who_was_off_is_brought_to_the_newest_and_never_back(self):
        link = self.publish("one")
        follower = self.follow(link)
        self.wait_current("one")
        follower.stop()
        for text in ("two", "three", "four"):
            self.publish(text)
        follower = self.follow(link)
        self.wait_current("four")
        self.assertEqual(len(list((self.into / "releases").iterdir())), 2)
        follower.stop()
        # A tracker that knows nothing, or an old word only, changes nothing.
        self.tracking.stop(signal.SIGKILL)
        self.track()
        follower = self.follow(link)
        follower.wait_line(follower.err, lambda line: "release 4 of app is current" in line)
        self.wait_current("four")

    def test_a_key_of_another_publisher_and_a_replaced_one_move_nothing(self):
        link = self.publish("one")
        self.key("thief.key")
        self.assertNotEqual(self.publish("bad", key="thief.key"), link)
        self.key("next.key", "--root", "publisher.key.root")
        self.assertEqual(self.publish("two", key="next.key"), link)
        code, _, said = self.again("--rollback")
        self.assertEqual(code, REFUSED, said)
        self.assertIn("has since appointed another key", said)
        self.assertEqual(len(self.ask("releases", link, "--json")[1]), 2)

    def test_another_key_says_that_it_starts_a_new_link(self):
        def said(number, text, **options):
            self.publish(text, **options)
            self.publishing.wait_line(self.publishing.err, lambda line: f"published release {number} of app" in line)
            return self.publishing.error_text()

        self.assertNotIn("warning", said(1, "one"))
        self.assertNotIn("new link", said(2, "two"))
        for key in ("other.key", "fresh.key"):
            self.key(key)
        self.assertRegex(said(1, "two", key="other.key"), "warning: this --key starts a new link.*--root")
        self.assertIn("this is a new link", said(1, "two", key="fresh.key", env={"XDG_STATE_HOME": str(self.folder / "elsewhere")}))

    def test_what_a_thief_published_with_a_stolen_key_is_forgotten_with_the_key(self):
        link = self.publish("one")
        follower = self.follow(link)
        self.wait_current("one")
        self.publish("bad", env={"XDG_STATE_HOME": str(self.folder / "elsewhere")})
        self.wait_current("bad")
        self.key("next.key", "--root", "publisher.key.root")
        self.publish("two", "--note", "safe again", "--start-over", key="next.key")
        self.wait_current("two")
        notes = [json.loads(release)["note"] for release in self.ask("releases", link, "--json")[1]]
        self.assertEqual(notes, ["safe again"])
        self.assertIn("to roll back to", self.again("--rollback", key="next.key")[2])
        follower.stop()

    def test_a_release_that_cannot_be_had_leaves_what_was_current(self):
        link = self.publish("one")
        follower = self.follow(link, "--then", f"test ! -e {self.folder}/broken")
        self.wait_current("one")
        (self.folder / "broken").touch()
        self.publish("two")
        follower.wait_line(follower.err, lambda line: "is current, but its command failed" in line)
        (self.folder / "broken").unlink()
        follower.wait_line(follower.err, lambda line: "release 2 of app is current" in line)

    def test_followers_that_are_killed_at_any_moment_leave_a_whole_version(self):
        chance = random.Random(7)
        link = self.publish("0")
        for number in range(1, 9):
            follower = self.follow(link)
            if number % 2 == 0:
                self.publish(str(number))
            time.sleep(chance.random() * 0.25)  # the moment of the kill, not a wait for anything
            follower.process.kill()
            follower.wait()
            if (self.into / "current").is_symlink():
                text = (self.into / "current/text").read_text()
                self.assertEqual(text, str(int(text)))
        self.follow(link)
        self.wait_current("8")

    def test_hosts_follow_those_of_the_first_step_once_these_are_well(self):
        link = self.publish("one")
        hosts = self.fleet(link)
        self.publish("two", "--canary", "canary", "--bake-time", "1")
        for _, into in hosts[:2]:
            self.wait_current("two", into)
        self.assertEqual([(into / "current/text").read_text() for _, into in hosts[2:]], ["one"] * 3)
        for _, into in hosts[2:]:
            self.wait_current("two", into)

    def test_hosts_have_a_release_from_each_other_when_the_publisher_has_gone(self):
        link = self.publish("one")
        hosts = self.fleet(link)
        self.publish("two", "--canary", "canary", "--bake-time", "2")
        for _, into in hosts[:2]:
            self.wait_current("two", into)
        self.publishing.process.kill()
        for _, into in hosts[2:]:
            self.wait_current("two", into)

    def test_going_back_passes_over_what_failed_and_what_was_gone_back_from(self):
        link = self.publish("one")
        hosts = self.fleet(link, "--then", "! grep -q bad INTO/current/text")
        self.publish("bad", "--canary", "canary", "--bake-time", "0")
        hosts[2][0].wait_line(hosts[2][0].err, lambda line: "keeping the current release" in line)
        self.publish("two")
        for text in ("three", None, None):
            self.publish(text) if text else self.assertEqual(self.again("--rollback")[0], OK)
        for _, into in hosts:
            self.wait_current("one", into)
        self.assertIn("to roll back to", self.again("--rollback")[2])

    def test_a_folder_follows_one_name_and_once(self):
        link = self.publish("one")
        self.follow(link)
        self.wait_current("one")
        self.assertIn("another `p2p follow` is running", self.ask("follow", link, "--into", self.into)[2])
        self.key("other.key")
        other = self.publish("two", key="other.key")
        elsewhere = self.folder / "elsewhere"
        self.follow(other, into=elsewhere)
        self.wait_current("two", elsewhere)
        (elsewhere / ".last-word").rename(self.folder / "word")
        (self.folder / "third").mkdir()
        (self.folder / "word").rename(self.folder / "third/.last-word")
        self.assertIn("already follows another name", self.ask("follow", link, "--into", "third")[2])

    def test_a_bad_release_stops_at_the_first_step_and_is_told(self):
        (self.folder / "version-now").mkdir()
        link = self.publish("one")
        hosts = self.fleet(link, "--then", f"! grep -rq bad {self.folder}/version-now")
        (self.folder / "version-now/text").write_text("bad")
        self.publish("bad", "--canary", "canary", "--bake-time", "0", "--note", "7.2")
        for process, _ in hosts[2:]:
            process.wait_line(process.err, lambda line: "keeping the current release" in line and "its command failed" in line)
        self.assertEqual([(into / "current/text").read_text() for _, into in hosts[2:]], ["one"] * 3)
        for process, _ in hosts[:2]:
            process.wait_line(process.err, lambda line: "is current, but its command failed" in line)
        _, releases, _ = self.ask("releases", link, "--json")
        states = [host["state"] for host in json.loads(releases[-1])["hosts"]]
        self.assertEqual(sorted(states), ["failed"] * 2 + ["waiting"] * 3)
        _, shown, _ = self.ask("releases", link)
        self.assertRegex("\n".join(shown), "2 failed, 3 waiting")
        self.assertEqual(self.again("--rollback")[0], OK)
        for _, into in hosts:
            self.wait_current("one", into)

    def test_a_release_that_nobody_has_is_left_for_the_next(self):
        link = self.publish("one")
        follower = self.follow(link)
        self.wait_current("one")
        self.publish("two")
        self.publishing.process.kill()
        follower.wait_line(follower.err, lambda line: "found release 2 of" in line)
        self.publish("three")
        self.wait_current("three")

    def test_what_cannot_be_is_said(self):
        cases = [(("publish", "a b", "x", "--key", "publisher.key", "--tracker", self.address), USAGE, "is not a valid name"),
                 (("publish", "app", "--key", "publisher.key", "--tracker", self.address), USAGE, "give exactly one of PATH"),
                 (("publish", "app", "x", "--key", "publisher.key", "--tracker", self.address, "--canary", "30"), USAGE, "like 30%"),
                 (("publish", "app", "x", "--key", "publisher.key", "--tracker", self.address, "--canary", ""), USAGE, "like 30%"),
                 (("publish", "app", ".", "--key", "publisher.key.root", "--tracker", self.address), USAGE, "p2p publisher 1"),
                 (("publish", "app", "x", "--key", "publisher.key"), USAGE, "--tracker or --join is required"),
                 (("publish", "app", "--rollback", "--key", "publisher.key", "--tracker", self.address), USAGE, "to roll back to"),
                 (("publish", "app", "x", "--key", "publisher.key.root", "--tracker", self.address), USAGE, "p2p publisher 1")]
        for arguments, code, said in cases:
            with self.subTest(said=said):
                got, _, text = self.ask(*arguments)
                self.assertEqual(got, code, text)
                self.assertIn(said, text)
        link = self.publish("one")
        for arguments, said in ((("seed", ".", "--link", link), "this is the link of a name"),
                                (("releases", link[:60]), "incomplete name link"),
                                (("fetch", link, "--release", "9"), "release 9 of app was not found")):
            self.assertIn(said, self.ask(*arguments)[2])
        moved = link.replace(self.address, reserved_address())
        self.assertIn("1 current", self.ask("releases", moved, "--tracker", self.address)[1][1])
        self.tracking.stop()
        code, _, text = self.ask("releases", link, "--stall-timeout", "1")
        self.assertEqual(code, UNREACHABLE, text)
        follower = self.follow(link)
        follower.wait_line(follower.err, lambda line: "no tracker is available for app" in line)
        self.track()
        self.publish("one")
        self.wait_current("one")
        self.assertEqual(os.stat(self.folder / "publisher.key").st_mode & 0o077, 0)


if __name__ == "__main__":
    unittest.main()
