"""Followers as seeders, and names on hosts where only the agent has the cluster key and the trackers."""

import base64
import json
import os
import shutil
import signal
import socket
import unittest

from tests.kit.harness import MALFORMED, OK, EndToEnd
from tests.kit.ports import free_port, reserved_address
from tests.kit.waiting import DEADLINE, wait_until

SIZE = 2_000_000
NO_AGENT = {"P2P_NO_AGENT": "true"}


class Fleet(EndToEnd):
    def setUp(self):
        super().setUp()
        self.finish("keygen", "--publisher", "-o", "publisher.key")
        self.finish("keygen", "-o", "cluster.key")
        self.key = ("--cluster-key", self.folder / "cluster.key")
        self.tracking, self.address = self.tracker(*self.key)
        self.network = ("--tracker", self.address)
        self.shared = os.urandom(SIZE)

    def finish(self, *arguments, env=NO_AGENT):
        process = self.run_p2p(*arguments, env=env)
        self.assertEqual(process.wait(), OK, process.error_text())
        return process

    def logged(self, process, text):
        return process.wait_line(process.err, lambda line: text in line)

    def build(self, number):
        """Builds share most of their bytes, but not their name."""
        folder = self.random_file(f"{chr(ord('a') + number) * 5}/own", 1000).parent
        (folder / "shared").write_bytes(self.shared)
        return folder

    def assert_served(self, link, folder, *flags):
        self.finish("fetch", link, "-o", "copy", *flags)
        self.assert_same(folder, self.folder / "copy")
        shutil.rmtree(self.folder / "copy")


class WithAgents(Fleet):
    def on(self, host):
        return {"P2P_AGENT": str(self.folder / f"{host}.sock")}

    def agent(self, host, *flags):
        agent = self.start("agent", "--store", f"{host}.store", "--socket", f"{host}.sock", "--listen", "127.0.0.1:0",
                           *self.key, *self.network, *flags)
        self.logged(agent, "an agent with")
        return agent

    def publish(self, folder, *flags):
        return self.finish("publish", "app", folder, "--key", "publisher.key", *flags, env=self.on("ci")).first_line()

    def follow(self, link, *flags):
        return self.start("follow", link, "--into", "srv", *flags, env=self.on("web"))

    def states(self, link):
        newest = self.finish("releases", link, "--json", env=self.on("ci")).json_lines()[-1]
        return [host["state"] for host in newest["hosts"]]

    def test_releases_are_reused_pinned_and_served_after_the_publisher_is_gone(self):
        publisher, _ = self.agent("ci"), self.agent("web")
        builds = [self.build(number) for number in range(3)]
        link = self.publish(builds[0])
        follower = self.follow(link, "--keep", "2")
        self.logged(follower, "release 1 of app is current")
        for number in (2, 3):
            self.assertEqual(self.publish(builds[number - 1]), link)
            self.logged(follower, f"release {number} of app is current")
        received = self.finish("status", "--json", env=self.on("web")).json_lines()[0]["received_bytes"]
        self.assertTrue(SIZE <= received < 1.5 * SIZE, received)
        listed = self.finish("list", "--json", env=self.on("web")).json_lines()
        self.assertEqual({entry["name"] for entry in listed if entry["pinned"]}, {build.name for build in builds[1:]})
        publisher.stop(signal.SIGKILL)
        self.agent("late")
        for number in (2, 3):
            self.finish("fetch", link, "--release", number, "-o", f"copy-{number}", env=self.on("late"))
            self.assert_same(builds[number - 1], self.folder / f"copy-{number}")

    def test_a_follower_waits_for_its_agent_and_survives_its_restart_without_the_store(self):
        publisher = self.agent("ci")
        first = self.build(1)
        link = self.publish(first)
        follower = self.follow(link)
        self.logged(follower, "waiting for the agent")
        agent = self.agent("web")
        self.logged(follower, "serving release 1")
        self.logged(follower, "release 1 of app is current")
        for process in (agent, publisher):
            process.stop(signal.SIGKILL)
        (self.folder / "web.store").rename(self.folder / "lost")
        self.agent("web")
        self.assert_served(link, first, *self.key)
        self.agent("ci")
        wait_until(lambda: self.states(link) == ["current"], "the follower is current")
        self.publish(self.build(2))
        self.logged(follower, "release 2 of app is current")
        self.assertEqual(follower.stop(), OK)

    def test_the_zone_of_the_agent_makes_a_canary_and_other_hosts_follow_it(self):
        self.agent("ci")
        self.agent("web", "--zone", "rack-7")
        link = self.publish(self.build(1), "--canary", "rack-7", "--bake-time", "0")
        other = self.start("follow", link, "--into", "other", env=self.on("ci"))
        self.logged(other, "no canary has reported yet")
        self.logged(self.follow(link), "release 1 of app is current")
        self.logged(other, "release 1 of app is current")

    def test_a_follower_goes_on_after_a_key_rotation(self):
        agents = [self.agent("ci"), self.agent("web")]
        follower = self.follow(self.publish(self.build(1)))
        self.logged(follower, "release 1 of app is current")
        self.tracking.stop(signal.SIGKILL)
        self.finish("keygen", "-o", "next.key")
        (self.folder / "next.key").rename(self.key[1])
        for agent in agents:
            self.logged(agent, "reloaded the cluster keys")
        self.tracker(*self.key, listen=self.address)
        self.publish(self.build(2))
        self.logged(follower, "release 2 of app is current")

    def test_a_follower_serves_its_copy_once_the_published_path_is_gone(self):
        self.agent("ci")
        build = self.build(1)
        link = self.publish(build)
        self.finish("rm", build.name, env=self.on("ci"))
        self.finish("seed", build, env=self.on("ci"))
        self.logged(self.start("follow", link, "--into", "srv", env=self.on("ci")), "serving release 1")
        moved = build.rename(self.folder / "moved")
        wait_until(lambda: "srv" in self.finish("list", "--json", env=self.on("ci")).json_lines()[0]["source"], "the source is in srv")
        self.assert_served(link, moved, *self.key)

    def test_agents_keep_a_name_by_gossip(self):
        first = reserved_address()
        self.network = ()
        publisher = self.agent("ci", "--gossip", first)
        self.agent("web", "--gossip", "127.0.0.1:0", "--join", first)
        link = self.publish(self.build(1))
        self.assertIn(f"/j={first}", link)
        follower = self.follow(link)
        self.logged(follower, "release 1 of app is current")
        wait_until(lambda: self.states(link) == ["current"], "the follower is current")
        self.assertEqual(self.publish(self.build(2)), link)
        self.logged(follower, "release 2 of app is current")
        publisher.stop()  # the only member that the link names
        self.assertEqual(self.finish("releases", link, "--json", env=self.on("web")).json_lines()[-1]["number"], 2)

    def test_a_name_at_an_open_tracker_is_read_beside_an_agent_with_a_key(self):
        self.agent("ci")
        link = self.start("publish", "app", self.build(1), "--key", "publisher.key", "--tracker", self.tracker()[1],
                          env=NO_AGENT).first_line()
        self.assertEqual(self.states(link), [])

    def test_the_agent_refuses_malformed_name_requests_and_goes_on(self):
        agent = self.agent("ci")
        link = self.publish(self.build(1))
        good = {"op": "name", "link": link}
        too_long = {"do": "report", "canary": False, "sealed": base64.b64encode(bytes(401)).decode(),
                    "release": 1, "state": 1, "runs": 1}
        for lines in ([{"op": "name"}], [good | {"link": link[:40]}], [good | {"known": "AAAA"}], [good, {}], [good, too_long]):
            with self.subTest(lines), socket.socket(socket.AF_UNIX) as client:
                client.settimeout(DEADLINE)
                client.connect(self.on("ci")["P2P_AGENT"])
                client.sendall("".join(json.dumps(line) + "\n" for line in lines).encode())
                with client.makefile() as response:
                    self.assertEqual(json.loads(response.readlines()[-1])["exit_code"], MALFORMED)
        self.assertEqual(self.states(link), [])
        self.assertEqual(agent.stop(), OK)


class WithoutAnAgent(Fleet):
    def publish(self, folder):
        publisher = self.start("publish", "app", folder, "--key", "publisher.key", *self.network, *self.key, env=NO_AGENT)
        return publisher, publisher.first_line()

    def follow(self, link, *flags, **env):
        return self.start("follow", link, "--into", "srv", *self.key, *flags, env=NO_AGENT | env)

    def test_a_release_is_served_although_its_application_has_added_a_file(self):
        build = self.build(1)
        publisher, link = self.publish(build)
        follower = self.follow(link)
        self.logged(follower, "release 1 of app is current")
        follower.stop()
        publisher.stop(signal.SIGKILL)
        self.random_file("srv/current/app.log", 100)
        self.logged(self.follow(link), "serving release 1")
        self.assert_served(link, build, *self.key)

    def test_a_follower_installs_a_part_once(self):
        publisher, link = self.publish(self.build(1))
        for _ in range(2):
            follower = self.follow(link, "--then", f"echo ran >> {self.folder}/runs", P2P_FETCH_EXCEPT="shared")
            self.logged(follower, "release 1 of app is current")
            follower.stop()
        self.assertEqual(os.listdir(self.folder / "srv/current"), ["own"])
        self.assertEqual((self.folder / "runs").read_text(), "ran\n")

    def test_every_kept_release_is_served_after_a_restart_even_if_no_longer_listed(self):
        self.key = ()  # so each release has a secret of its own
        self.network = ("--tracker", self.tracker()[1])
        first, last = self.build(1), self.build(2).rename(self.folder / ("long" * 20))
        seeder, first_link = self.seed(first, *self.network)
        seeder.stop()
        publisher, link = self.publish(first)
        follower = self.follow(link, PATH="/nonexistent")  # it needs neither a shell nor another p2p
        self.logged(follower, "release 1 of app is current")
        follower.stop()
        for build in [self.build(3)] + [last] * 7:
            publisher.stop(signal.SIGKILL)
            publisher, _ = self.publish(build)
        self.assertEqual(self.finish("releases", link, "--json").json_lines()[0]["number"], 2)
        follower = self.follow(link)
        self.logged(follower, "release 9 of app is current")
        self.assertRegex(self.logged(follower, "downloaded"), r": 1\.9.*; downloaded [0-9.]+ (KiB|B)$")
        publisher.stop(signal.SIGKILL)
        for _ in range(2):
            self.assert_served(first_link, first)
            self.assert_served(link, last)
            follower.stop(signal.SIGKILL)
            follower = self.follow(link)

    def test_a_new_release_ends_a_command_that_hangs(self):
        _, link = self.publish(self.build(1))
        follower = self.follow(link, "--then", "test -e hung || { touch hung; echo hanging; sleep 300; }")
        self.logged(follower, "hanging")
        self.publish(self.build(2))
        self.logged(follower, "release 2 of app is current")
        self.assertEqual(follower.stop(), OK)  # waits for every process that has its stderr

    def test_variables_and_configuration_of_fetch_apply(self):
        _, link = self.publish(self.build(1))
        port = free_port()
        (self.folder / "p2p.toml").write_text(f'[fetch]\nlisten = "127.0.0.1:{port}"\n')
        for env in ({"P2P_CONFIG": "p2p.toml"}, {"P2P_FETCH_LISTEN": f"127.0.0.1:{port}"}):
            follower = self.follow(link, P2P_ONLY="own", **env)
            self.logged(follower, "serving release 1")
            self.logged(follower, "release 1 of app is current")
            socket.create_connection(("127.0.0.1", port)).close()
            self.assertTrue((self.folder / "srv/current/shared").exists())
            follower.stop()


if __name__ == "__main__":
    unittest.main()
