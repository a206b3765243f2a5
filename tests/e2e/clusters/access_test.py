"""Access follows the key file as it is now: key rotation, unusable key files, and closing an open cluster."""

import hashlib
import unittest

from tests.e2e.upgrade.released_test import OLD, Versions, WithLastRelease, free_gossip_port
from tests.kit.harness import OK, REFUSED, USAGE
from tests.kit.hosts import MIB, Host, wait_release
from tests.kit.ports import reserved_address
from tests.kit.waiting import wait_until

# A rotation from key a to key b. Each letter is a line of the key file.
STAGES = ("a", "ab", "ba", "b")


class KeyedHost(Host):
    """A host with its own key file."""

    def __init__(self, test, keys):
        test.host_count += 1
        super().__init__(test, f"host{test.host_count}")
        self.key_file = self.folder / "cluster.key"
        self.key = ("--cluster-key", self.key_file) if keys else ()
        self.got = self.folder / "got"
        self.set_keys(keys)

    def set_keys(self, keys, *processes):
        """Waits until the processes have taken the keys over."""
        def changes(process):
            return process.error_text().count("reloaded the cluster keys")

        before = [changes(process) for process in processes]
        staged = self.folder / "staged.key"
        staged.write_text("".join(self.test.keys[name] for name in keys))
        staged.replace(self.key_file)
        for process, count in zip(processes, before):
            wait_until(lambda: changes(process) > count, "the keys are taken over", process)

    def start_fetch(self, source, *flags):
        return self.start("fetch", source, "-o", self.got, *self.key, *flags)

    def status(self):
        return self.run("status", "--json").json_lines()[0]


class Access(Versions):
    def setUp(self):
        super().setUp()
        self.host_count, self.keys = 0, {}
        for name in "ab":
            self.host.run("keygen", "-o", name)
            self.keys[name] = (self.folder / name).read_text()
        self.source = self.random_file("data.bin", MIB)

    def agent_with(self, keys, *flags):
        host = KeyedHost(self, keys)
        return host.start_agent(*host.key, *flags)

    def tracker_with(self, keys):
        """Returns the flag that names the tracker."""
        self.tracker_host = KeyedHost(self, keys)
        self.tracker_process, address = self.tracker(*self.tracker_host.key)
        return "--tracker", address

    def restart_with(self, host, keys, *flags):
        """The agent keeps its address, so that its links still lead to it."""
        address = host.status()["addresses"][0]
        host.agent.stop()
        host.set_keys(keys)
        host.agent = host.start("agent", "--store", host.store, "--socket", host.env["P2P_AGENT"], "--listen", address,
                                *(("--cluster-key", host.key_file) if keys else ()), *flags)
        host.agent.wait_line(host.agent.err, lambda line: "an agent with" in line)

    def assert_gets(self, keys, source, *flags):
        host = KeyedHost(self, keys)
        self.assert_fetched(host.start_fetch(source, *flags), self.source, host.got)

    def assert_is_refused(self, keys, link):
        fetch = KeyedHost(self, keys).start_fetch(link)
        self.assertEqual(fetch.wait(), REFUSED, fetch.error_text())

    def publish(self, host, *flags):
        if not (self.folder / "publisher.key").exists():
            host.run("keygen", "--publisher", "-o", "publisher.key")
        return host.start("publish", "app", self.source, "--key", "publisher.key", *host.key, *flags)


def without_seeders(link):
    return "/".join(part for part in link.split("/") if not part.startswith("s="))


class Rotation(Access):
    def rotate(self, host, link, *processes):
        for stage in STAGES[1:]:
            host.set_keys(stage, *processes)
            for keys in STAGES:
                (self.assert_gets if set(keys) & set(stage) else self.assert_is_refused)(keys, link)

    def test_a_seeder_serves_the_hosts_that_share_a_key(self):
        host = KeyedHost(self, "a")
        seeder = host.start("seed", self.source, *host.key)
        self.rotate(host, seeder.first_line(), seeder)

    def test_an_agent_is_found_through_a_tracker_at_every_stage(self):
        host = KeyedHost(self, "a")
        tracker, address = self.tracker(*host.key)
        host.start_agent(*host.key, "--tracker", address)
        self.rotate(host, without_seeders(host.run("seed", self.source).first_line()), tracker, host.agent)
        self.assertNotIn("is failing", host.agent.error_text())

    def test_members_need_only_one_key_in_common(self):
        member, join = KeyedHost(self, "a"), f"127.0.0.1:{free_gossip_port()}"
        node = member.start("node", "--gossip", join, *member.key)
        host = self.agent_with("a", "--gossip", "127.0.0.1:0", "--join", join)
        link = without_seeders(host.run("seed", self.source).first_line())
        self.assert_gets("ba", link)
        host.set_keys("ab", host.agent)
        member.set_keys("b", node)
        self.assert_gets("b", link)
        self.assertNotEqual(host.start("members", "--no-agent", "--join", join, "--cluster-key", "a").wait(), OK)

    def test_lookup_finds_peers_under_a_further_key(self):
        host = self.agent_with("a", *self.tracker_with("a"))
        link, other = host.run("seed", self.source).first_line(), KeyedHost(self, "ba")
        self.assert_gets("a", without_seeders(link))
        self.assertIn(host.status()["addresses"][0], str(other.run("lookup", link, *other.key).out))

    def start_slow_fetch(self, keys):
        """Returns the seeding host, and a host that is connected under key a and takes minutes."""
        seeder = self.agent_with("ab", "--up-limit", "64KiB/s")
        link = seeder.run("seed", self.random_file("large.bin", 16 * MIB)).first_line()
        fetcher = self.agent_with(keys)
        fetcher.run("fetch", link, "--detach")
        wait_until(lambda: self.verified(fetcher), "data arrives")
        return seeder, fetcher

    @staticmethod
    def verified(host):
        return sum(entry["bytes_verified"] for entry in host.listed().values())

    def test_a_removed_key_is_cut_off_and_the_new_key_resumes(self):
        seeder, fetcher = self.start_slow_fetch("a")
        seeder.set_keys("b", seeder.agent)
        wait_until(lambda: fetcher.listed()["large.bin"]["peers"] == 0, "the connection is closed")
        before = self.verified(fetcher)
        fetcher.set_keys("b", fetcher.agent)
        wait_until(lambda: self.verified(fetcher) > before, "the fetch resumes")

    def test_a_transfer_continues_under_the_remaining_key(self):
        seeder, fetcher = self.start_slow_fetch("ab")
        seeder.set_keys("b", seeder.agent)
        before = self.verified(fetcher)
        wait_until(lambda: self.verified(fetcher) > before + MIB / 4, "the fetch continues")

    def test_a_key_change_while_the_agent_is_down(self):
        host = self.agent_with("a")
        link = host.run("seed", self.source).first_line()
        self.restart_with(host, "b")
        self.assert_gets("b", link)
        self.assert_is_refused("a", link)

    def test_a_follower_with_a_removed_key_hears_of_no_release(self):
        tracker = self.tracker_with("ab")
        publisher = self.publish(KeyedHost(self, "ab"), *tracker)
        stale, current = KeyedHost(self, "a"), KeyedHost(self, "ab")
        followers = [host.follow(publisher.first_line(), host.got, *host.key) for host in (stale, current)]
        for follower in followers:
            wait_release(follower, 1)
        self.tracker_host.set_keys("b", self.tracker_process)
        self.source = self.random_file("next.bin", MIB)
        self.publish(KeyedHost(self, "ab"), *tracker)
        wait_release(followers[1], 2)
        self.assertNotIn("release 2", followers[0].error_text())
        stale.set_keys("b")
        wait_release(followers[0], 2)


class KeyFile(Access):
    def test_an_unusable_file_is_reported_and_changes_nothing(self):
        host = self.agent_with("a")
        link, names = host.run("seed", self.source).first_line(), host.status()["cluster_keys"]
        for text, reason in (("", "no key found"), (self.keys["b"] + "junk\n", "line 2"), (None, "No such file")):
            host.key_file.unlink() if text is None else host.key_file.write_text(text)
            host.agent.wait_line(host.agent.err, lambda line: "keeping the current ones" in line and reason in line)
            self.assertIn(reason, str(host.run("status").out))
            self.assertEqual(host.status()["cluster_keys"], names)
            self.assertEqual(host.run("seed", self.source).first_line(), link)
            self.assert_gets("a", link)
            self.assert_is_refused("b", link)
            second = self.host.start("agent", "--store", "other", "--socket", "other.sock", *host.key)
            self.assertEqual(second.wait(), USAGE)
        host.set_keys("b", host.agent)
        self.assertEqual(host.status()["key_file_problem"], "")
        self.assert_gets("b", link)

    def test_an_agent_without_its_key_serves_closed_contents_to_nobody(self):
        host = self.agent_with("a")
        link = host.run("seed", self.source).first_line()
        self.restart_with(host, "")
        self.assertIn("has no --cluster-key", host.agent.error_text())
        self.assertEqual(host.listed()["data.bin"]["access"], "none")
        self.assert_is_refused("a", link)
        self.restart_with(host, "a")
        self.assert_gets("a", link)


class Closing(Access):
    def assert_closes(self, host, close):
        link = host.run("link", "data.bin").first_line()
        closed_link = link.split("#")[0]
        self.restart_with(host, "a")
        self.assertTrue(host.listed()["data.bin"]["open"])
        self.assertIn(": open: ", str(host.run("list").out))
        self.assert_gets("", link)
        process = close(closed_link)
        for _ in range(2):
            self.assertEqual(host.listed()["data.bin"]["access"], "key")
            self.assertNotIn(": open: ", str(host.run("list").out))
            self.assert_is_refused("", link)
            self.assert_gets("a", closed_link)
            self.restart_with(host, "a")
        return process

    def agent_with_a_copy(self):
        host = self.agent_with("")
        seeder, link = self.seed(self.source)
        host.run("fetch", link, "-o", host.got)
        seeder.stop()
        return host

    def test_seed_closes_a_path_and_a_stored_copy(self):
        with_path = self.agent_with("")
        with_path.run("seed", self.source)
        for host in (with_path, self.agent_with_a_copy()):
            seed = self.assert_closes(host, lambda _: host.run("seed", self.source))
            self.assertNotIn("#", seed.first_line())
            self.assertIn("its old open link no longer works", seed.error_text())

    def test_a_fetch_by_the_closed_link_closes_the_copy(self):
        host = self.agent_with_a_copy()
        self.assert_closes(host, lambda link: host.run("fetch", link, "-o", "again"))

    def test_seeding_an_open_link_warns_and_opens_no_closed_content(self):
        link, host = self.seed(self.source)[1], self.agent_with("a")
        self.assertIn("is open", host.run("seed", self.source, "--link", link).error_text())
        host.run("seed", self.source)
        self.assertIn("keeps its existing link", host.run("seed", self.source, "--link", link).error_text())
        self.assertFalse(host.listed()["data.bin"]["open"])

    def test_a_public_blob_follows_the_key(self):
        host, origin = self.agent_with("", *self.tracker_with("")), self.serve_url(self.source)
        source = (origin.url, "--sha256", hashlib.sha256(self.source.read_bytes()).hexdigest())
        host.run("fetch", *source, "-o", host.got)
        self.assertEqual([entry["access"] for entry in host.listed().values()], ["public"])
        tracker = self.tracker_with("ab")
        self.restart_with(host, "a", *tracker)
        self.assertEqual([entry["access"] for entry in host.listed().values()], ["key"])
        origin.close()
        self.assert_gets("a", *source, *tracker)
        host.set_keys("b", host.agent)
        self.assert_gets("b", *source, *tracker)

    def test_a_file_that_no_digest_proves_does_not_enter_the_cluster(self):
        host = self.agent_with("", "--trust-peers", *self.tracker_with(""))
        host.run("fetch", self.serve_url(self.source).url, "-o", host.got)
        self.assertEqual([entry["access"] for entry in host.listed().values()], ["public"])
        self.restart_with(host, "a")
        self.assertEqual([entry["access"] for entry in host.listed().values()], ["none"])

    def test_followers_close_a_release_that_is_published_again(self):
        address = reserved_address()
        tracker, _ = self.tracker(listen=address)
        publisher = self.publish(KeyedHost(self, ""), "--tracker", address)
        name, with_agent, alone = publisher.first_line(), self.agent_with(""), KeyedHost(self, "a")
        for host in (with_agent, alone):
            follower = host.follow(name, host.got)
            wait_release(follower, 1)
            follower.stop()
        publisher.stop()
        tracker.stop()
        self.tracker(*alone.key, listen=address)
        self.restart_with(with_agent, "a")
        followers = [with_agent.follow(name, with_agent.got), alone.follow(name, alone.got, *alone.key)]
        for follower in followers:
            follower.wait_line(follower.err, lambda line: "serving release 1" in line)
        publisher = self.publish(KeyedHost(self, "a"), "--tracker", address)
        for follower in followers:
            follower.wait_line(follower.err, lambda line: "serving release 2" in line)
        self.assertEqual([entry["access"] for entry in with_agent.listed().values()], ["key"])
        for process in (publisher, followers[0], with_agent.agent):
            process.stop()
        self.assert_gets("a", name)

    def test_rm_says_that_a_content_was_pinned(self):
        self.assertEqual(self.agent_with_a_copy().run("rm", "data.bin").error_text(), "")
        host = self.agent_with_a_copy()
        host.run("pin", "data.bin")
        self.assertRegex(host.run("rm", "data.bin").error_text(), "removed data.bin .* was pinned")
        self.assertEqual(host.listed(), {})


class BesideLastRelease(WithLastRelease, Access):
    def test_released_hosts_fetch_under_either_key(self):
        with self.by(OLD):
            tracker = self.tracker_with("ab")
        host = self.agent_with("a", *tracker)
        link = without_seeders(host.run("seed", self.source).first_line())
        for stage in ("ab", "ba"):
            host.set_keys(stage, host.agent)
            with self.by(OLD):
                for keys in STAGES:
                    self.assert_gets(keys, link)

    def test_a_released_agent_is_a_source_and_its_store_follows_the_keys_after_the_upgrade(self):
        tracker = self.tracker_with("ab")
        with self.by(OLD):
            host = self.agent_with("a", *tracker)
        link = host.run("seed", self.source).first_line()
        host.set_keys("ba", host.agent)
        self.assert_gets("ba", link)
        self.assert_gets("ba", without_seeders(link))
        self.restart_with(host, "b", *tracker)
        self.assert_gets("b", without_seeders(link))
        self.assert_is_refused("a", link)
        with self.by(OLD):
            self.restart_with(host, "b", *tracker)
            self.assert_gets("b", link)


class StoreOf3e1a047(Access):
    """Version 0.8.0 saved the cluster key in each cache entry."""

    commit = "3e1a047"

    def test_it_follows_the_keys_after_the_upgrade(self):
        with self.by(OLD):
            host = self.agent_with("a")
            link = host.run("seed", self.source).first_line()
            address = host.status()["addresses"][0]
        host.agent.stop()

        host.set_keys("b")
        host.start_agent(*host.key, listen=address)
        self.assert_gets("b", link)
        self.assert_is_refused("a", link)


if __name__ == "__main__":
    unittest.main()
