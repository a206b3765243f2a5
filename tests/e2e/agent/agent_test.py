"""The agent of a host: its store, its commands, and what becomes of it when it dies."""

import contextlib
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import unittest
import urllib.error
import urllib.parse
import urllib.request

from tests.kit.harness import EXISTS, INTERRUPTED, LIMIT, MALFORMED, OK, UNREACHABLE, USAGE, EndToEnd, Process, Proxy, flip_bytes
from tests.kit.ports import reserved_address
from tests.kit.waiting import DEADLINE, wait_until


class Agents(EndToEnd):
    def agent(self, name, *arguments):
        """An agent with a store and a socket of this name, once it answers."""
        process = self.start("agent", "--store", f"{name}.store", "--socket", f"{name}.sock",
                             "--listen", "127.0.0.1:0", *arguments)
        process.wait_line(process.err, lambda line: "an agent with" in line)
        self.agents[name] = process
        return process

    def setUp(self):
        super().setUp()
        self.agents = {}

    def ask(self, name, command, *arguments):
        process = self.run_p2p(command, *arguments, "--agent", f"{name}.sock")
        return process

    def contents(self, name):
        process = self.ask(name, "list", "--json")
        self.assertEqual(process.wait(), OK, process.error_text())
        return {content["name"]: content for content in process.json_lines()}

    def fetch_by(self, name, link, *arguments):
        return self.run_p2p("fetch", link, *arguments, "--agent", f"{name}.sock")

    def seeded(self, path, *arguments):
        process = self.ask("seeder", "seed", path, *arguments)
        self.assertEqual(process.wait(), OK, process.error_text())
        return process.first_line()


class Names(Agents):
    def test_commands_take_the_names_and_ids_that_are_shown(self):
        self.agent("seeder")
        path = self.random_file("big.iso", 1000)
        link = self.seeded(path)
        content = self.contents("seeder")["big.iso"]
        inspected = self.run_p2p("inspect", link, "--json")
        self.assertEqual(inspected.wait(), OK, inspected.error_text())
        self.assertEqual(inspected.json_lines()[0]["swarm"], content["swarm"])
        for shown in ("big.iso", content["id"][:12], content["swarm"][:8], content["swarm"], path, link):
            answer = self.ask("seeder", "link", shown)
            self.assertEqual((answer.wait(), answer.out[0]), (OK, link), f"{shown}: {answer.error_text()}")
        self.assert_fetched(self.fetch_by("seeder", "big.iso", "-o", "copy"), path, self.folder / "copy")
        unknown = self.fetch_by("seeder", "other.iso", "-o", "copy")
        self.assertEqual(unknown.wait(), MALFORMED)
        self.assertIn("no content with the name or id prefix 'other.iso'", unknown.error_text())

    def test_a_name_that_two_contents_have_lists_both_with_their_ids(self):
        self.agent("seeder")
        for folder in "ab":
            self.seeded(self.random_file(f"{folder}/notes.txt", 1000))
        listed = self.ask("seeder", "list", "--json")
        self.assertEqual(listed.wait(), OK)
        removed = self.ask("seeder", "rm", "notes.txt")
        self.assertEqual(removed.wait(), USAGE)
        for content in listed.json_lines():
            self.assertIn(content["id"][:12], removed.error_text())
            self.assertIn(content["source"], removed.error_text())

    def test_a_seeded_file_that_is_gone_is_said_to_be_at_once(self):
        self.agent("seeder")
        path = self.random_file("file", 1000)
        data = path.read_bytes()
        self.seeded(path)
        path.unlink()
        content = self.contents("seeder")["file"]
        self.assertEqual(content["problem_kind"], "missing")
        self.assertIn("no longer exists; restore it", content["problem"])
        path.write_bytes(b"something")
        content = self.contents("seeder")["file"]
        self.assertEqual(content["problem_kind"], "changed")
        self.assertIn("it had 1000 bytes", content["problem"])
        self.assertIn(" 0 complete", "\n".join(self.ask("seeder", "status").out[:-1]))
        path.write_bytes(data)
        self.assertEqual(self.contents("seeder")["file"]["problem"], "")

    def test_a_file_that_is_gone_from_a_seeded_folder_is_named(self):
        self.agent("seeder")
        path = self.random_file("tree/deep/file", 1000)
        self.random_file("tree/other", 1000)
        self.seeded(self.folder / "tree")
        path.rename(self.folder / "away")
        content = self.contents("seeder")["tree"]
        self.assertEqual(content["problem_kind"], "missing")
        self.assertIn("tree/deep/file", content["problem"])
        (self.folder / "away").rename(path)
        self.assertEqual(self.contents("seeder")["tree"]["problem"], "")

    def test_who_fetches_by_an_agent_hears_what_it_waits_for(self):
        self.agent("host")
        seeder, link = self.seed(self.random_file("file", 1000), listen=reserved_address())
        seeder.stop()
        fetch = self.fetch_by("host", link, "-o", "copy", "--json", "--stall-timeout", "5")
        self.assertEqual(fetch.wait(), UNREACHABLE)
        waits = [line for line in fetch.json_lines() if line["event"] == "waiting"]
        self.assertEqual(waits[0]["waits_for"], "looking for peers")
        self.assertIn("is unreachable", waits[-1]["because"])
        self.assertLess(waits[-1]["gives_up_in_seconds"], 5)


class SeveralPaths(Agents):
    """Only the agents have the cluster key."""

    def setUp(self):
        super().setUp()
        self.assertEqual(self.run_p2p("keygen", "-o", "cluster.key").wait(), OK)
        self.key = ("--cluster-key", "cluster.key")
        self.paths = [self.random_file("src/one/a.bin", 300_000), self.random_file("src/two/tree/b.bin", 70_000).parent]
        self.random_file("src/one/unrelated", 10)
        self.expected = self.folder / "expected"
        shutil.copytree(self.paths[1], self.expected / "tree")
        shutil.copy(self.paths[0], self.expected)

    def assert_closed_and_served(self, link):
        self.assertNotIn("#", link)
        self.agent("host", *self.key)
        self.assert_fetched(self.fetch_by("host", link, "-o", "got"), self.expected, self.folder / "got")

    def test_the_agent_takes_them_over_and_serves_them_after_a_restart(self):
        flags = (*self.key, "--advertise", "127.0.0.1")
        seeder = self.agent("seeder", *flags)
        self.seeded(*self.paths, "--name", "both")
        self.assertEqual(seeder.stop(), OK)
        self.agent("seeder", *flags)
        self.assertEqual(self.contents("seeder")["both"]["problem"], "")
        self.assertEqual(self.ask("seeder", "status", "--json").json_lines()[0]["stored_bytes"], 0)
        self.assert_closed_and_served(self.ask("seeder", "link", "both").first_line())
        os.utime(self.paths[0], (1, 1))  # makes the agent verify the files
        self.assert_fetched(self.fetch_by("seeder", "both", "-o", "own"), self.expected, self.folder / "own")
        self.paths[0].unlink()
        self.assertIn("src/one/a.bin", self.contents("seeder")["both"]["problem"])

    def test_only_the_same_paths_replace_a_content(self):
        self.agent("seeder", *self.key)
        first, second, third = (self.random_file(f"flat/{name}", 1000) for name in "abc")
        self.seeded(first.parent)
        self.seeded(first, second, "--name", "ab")
        self.seeded(first, third, "--name", "ac")
        self.assertEqual(set(self.contents("seeder")), {"flat", "ab", "ac"})
        self.assertEqual(self.fetch_by("seeder", "ac", "-o", "got").wait(), OK)
        self.assertEqual(sorted(os.listdir(self.folder / "got")), ["a", "c"])
        third.write_bytes(b"changed")
        self.seeded(first, third, "--name", "ac2")
        self.assertEqual(set(self.contents("seeder")), {"flat", "ab", "ac2"})

    def test_without_the_flag_the_command_stays_and_the_seeding_ends_with_it(self):
        self.agent("seeder", *self.key)
        seed = self.start("seed", *self.paths, "--json", env={"P2P_AGENT": "seeder.sock"})
        self.assert_closed_and_served(json.loads(seed.first_line())["link"])
        seed.wait_line(seed.out, lambda line: json.loads(line)["event"] == "fetched")
        seed.wait_line(seed.out, lambda line: json.loads(line).get("bytes_sent", 0) >= 370_000)
        self.assertEqual(seed.stop(), OK, seed.error_text())
        wait_until(lambda: not self.contents("seeder"), "the agent to stop seeding")

    def test_a_command_that_stays_leaves_a_lasting_seed_of_the_same_content_alone(self):
        self.agent("seeder", *self.key)
        self.seeded(self.expected)
        before = self.contents("seeder")["expected"]
        job = shutil.copytree(self.expected, self.folder / "job")
        seed = self.start("seed", *job.iterdir(), "--name", "expected", env={"P2P_AGENT": "seeder.sock"})
        link = seed.first_line()
        self.assertEqual(seed.stop(), OK, seed.error_text())
        shutil.rmtree(job)
        self.assertEqual(self.contents("seeder")["expected"]["source"], before["source"])
        self.assert_closed_and_served(link)

    def test_a_command_that_stays_leaves_a_detached_fetch_of_the_same_content_alone(self):
        self.agent("seeder", *self.key)
        gone, link = self.seed(*self.paths, "--name", "both", "--no-agent", *self.key)
        gone.stop()
        self.assertEqual(self.ask("seeder", "fetch", link, "--detach").wait(), OK)
        seed = self.start("seed", *self.paths, "--name", "both",
                          env={"P2P_AGENT": "seeder.sock", "P2P_CLUSTER_KEY": str(self.key[1]), "XDG_STATE_HOME": str(self.folder / "job")})
        self.assert_fetched(self.fetch(seed.first_line(), "got", *self.key), self.expected, self.folder / "got")
        self.assertIn("running without the agent", seed.error_text())
        self.assertEqual(seed.stop(), OK, seed.error_text())
        self.assertEqual([entry["state"] for entry in self.contents("seeder").values()], ["wanted"])

    def test_a_command_that_stays_fails_when_the_agent_stops(self):
        seeder = self.agent("seeder", *self.key)
        seed = self.start("seed", *self.paths, env={"P2P_AGENT": "seeder.sock"})
        seed.wait_line(seed.err, lambda line: "through the agent" in line)
        seeder.stop()
        self.assertEqual(seed.wait(), UNREACHABLE, seed.error_text())

    def test_without_a_key_or_an_agent_the_command_serves_them_by_the_same_link_each_time(self):
        self.agent("seeder")
        links = set()
        for socket_path in ("seeder.sock", "dead.sock"):
            seed = self.start("seed", *self.paths, env={"P2P_AGENT": socket_path})
            links.add(seed.first_line())
            self.assertEqual(self.contents("seeder"), {})
            self.assertEqual(seed.stop(), OK, seed.error_text())
        self.assertEqual(len(links), 1)

    def test_too_many_for_the_agent_are_refused_or_served_by_the_command(self):
        self.agent("seeder", *self.key)
        # The limit is on the bytes of the paths below their common folder, so long paths reach it with few files.
        deep = self.folder.joinpath(*["d" * 250] * 10)
        files = [self.random_file(deep / f"{number:0250}", 1) for number in range(400)]
        files.append(self.random_file("shallow", 1))
        paths = [file.relative_to(self.folder) for file in files]
        (self.folder / "many").mkdir()
        for file in files:
            shutil.copy(file, self.folder / "many")
        refused = self.ask("seeder", "seed", *paths)
        self.assertEqual(refused.wait(), LIMIT, refused.error_text())
        seed = self.start("seed", *paths, env={"P2P_AGENT": "seeder.sock", "P2P_CLUSTER_KEY": str(self.key[1])})
        self.assert_fetched(self.fetch(seed.first_line(), "got", *self.key), self.folder / "many", self.folder / "got")
        self.assertIn("running without the agent", seed.error_text())
        self.assertEqual(self.contents("seeder"), {})

    def test_replicas_are_made_through_the_agent(self):
        flags = (*self.key, "--tracker", self.tracker(*self.key)[1], "--replica-space", "10MiB")
        self.agent("seeder", *flags)
        seed = self.run_p2p("seed", *self.paths, "--copies", "1", env={"P2P_AGENT": "seeder.sock"})
        self.assertEqual(seed.wait(), OK, seed.error_text())
        shutil.rmtree(self.folder / "src")
        self.assert_closed_and_served(seed.first_line())


class Store(Agents):
    def test_what_is_fetched_stays_in_the_store_and_comes_out_of_it_as_it_was(self):
        source = self.folder / "tree"
        (source / "sub").mkdir(parents=True)
        self.random_file("tree/a", 300_000)
        tool = self.random_file("tree/sub/tool", 1000)
        tool.chmod(0o755)
        (source / "empty").touch()
        (source / "hollow").mkdir()
        (source / "link").symlink_to("sub/tool")
        self.agent("seeder")
        self.agent("host")
        link = self.seeded(source)
        for mode in ("auto", "link", "copy"):
            self.assert_fetched(self.fetch_by("host", link, "-o", f"out-{mode}", "--copy", mode), source,
                                self.folder / f"out-{mode}")
        self.assertEqual(self.contents("host")["tree"]["state"], "complete")
        # A copy is its own; a link is the store's, which nobody is to write to.
        self.assertEqual((self.folder / "out-copy/a").stat().st_nlink, 1)
        self.assertTrue((self.folder / "out-copy/a").stat().st_mode & 0o200)
        self.assertGreater((self.folder / "out-link/a").stat().st_nlink, 1)
        self.assertFalse((self.folder / "out-link/a").stat().st_mode & 0o222)

    def test_a_copy_of_what_a_host_seeds_itself_is_not_the_same_file(self):
        source = self.random_file("file", 100_000)
        self.agent("seeder")
        link = self.seeded(source)
        self.assert_fetched(self.fetch_by("seeder", link, "-o", "copy"), source, self.folder / "copy")
        before = source.read_bytes()
        with open(self.folder / "copy", "r+b") as copy:
            copy.write(b"mine")
        self.assertEqual(source.read_bytes(), before)

    def test_commands_in_other_folders_find_a_store_that_was_named_by_a_relative_path(self):
        source = self.random_file("file", 100_000)
        self.agent("seeder")
        self.agent("host")
        link = self.seeded(source)
        elsewhere = self.folder / "elsewhere"
        elsewhere.mkdir()
        fetched = Process(["fetch", link, "-o", "copy", "--agent", self.folder / "host.sock"], self.env, elsewhere)
        self.addCleanup(fetched.stop)
        self.assert_fetched(fetched, source, elsewhere / "copy")

    def test_an_agent_killed_by_sigkill_serves_what_it_had_without_hashing_it(self):
        source = self.random_file("big", 40_000_000)
        self.agent("seeder")
        host = self.agent("host")
        link = self.seeded(source)
        self.assertEqual(self.fetch_by("host", link, "--store-only").wait(), OK)
        host.stop(signal.SIGKILL)
        # Damage that leaves no trace: who hashed it would notice.
        stored = next((self.folder / "host.store/contents").glob("*/data"))
        stored.chmod(0o644)
        flip_bytes(stored, [5])
        stored.chmod(0o444)
        again = self.agent("host")
        content = self.contents("host")["big"]
        self.assertEqual((content["state"], content["activity"]), ("complete", "serving"))
        self.assertNotIn("verifying", again.error_text())

    def test_what_a_command_has_ended_with_success_for_outlives_sigkill(self):
        self.agent("seeder")
        host = self.agent("host")
        for name in ("pinned", "gone"):
            link = self.seeded(self.random_file(name, 1000))
            self.assertEqual(self.fetch_by("host", link, "--store-only").wait(), OK)
        identity = {name: content["id"] for name, content in self.contents("host").items()}
        for asked in (("pin", identity["pinned"]), ("rm", identity["gone"]),
                      ("seed", self.random_file("mine", 1000)), ("unpin", identity["pinned"])):
            self.assertEqual(self.ask("host", *asked).wait(), OK)
            host.stop(signal.SIGKILL)
            host = self.agent("host")
            contents = self.contents("host")
            self.assertEqual(contents["pinned"]["pinned"], asked[0] != "unpin")
            self.assertEqual("gone" in contents, asked[0] == "pin")
            self.assertEqual("mine" in contents, asked[0] in ("seed", "unpin"))

    def test_what_was_wanted_when_the_agent_was_killed_is_fetched_after_its_restart(self):
        source = self.random_file("big", 8_000_000)
        proxy = Proxy(bytes_per_second=2_000_000)
        _, link = self.seed_behind(proxy, source, "--no-agent")
        host = self.agent("host")
        self.assertEqual(self.fetch_by("host", link, "--detach").wait(), OK)
        self.wait_for(lambda: self.contents("host").get("big", {}).get("bytes_verified", 0) > 0)
        host.stop(signal.SIGKILL)
        self.agent("host")
        self.assert_fetched(self.fetch_by("host", link, "-o", "got"), source, self.folder / "got")

    def test_a_stored_file_that_somebody_changed_is_found_and_fetched_again(self):
        source = self.random_file("big", 3_000_000)
        self.agent("seeder")
        self.agent("host")
        link = self.seeded(source)
        self.assertEqual(self.fetch_by("host", link, "--store-only").wait(), OK)
        stored = next((self.folder / "host.store/contents").glob("*/data"))
        stored.chmod(0o644)
        stored.write_bytes(b"something else")
        self.assert_fetched(self.fetch_by("host", link, "-o", "got"), source, self.folder / "got")

    def test_the_least_recently_used_goes_first_and_never_what_is_pinned(self):
        self.agent("seeder")
        self.agent("host", "--max-size", "2500KiB")
        for name in ("one", "two", "three", "four"):
            link = self.seeded(self.random_file(name, 1 << 20))
            pin = ["--pin"] if name == "one" else []
            self.assertEqual(self.fetch_by("host", link, "--store-only", *pin).wait(), OK)
        self.assertEqual(set(self.contents("host")), {"one", "four"})
        # Nothing that may go would make room enough.
        refused = self.fetch_by("host", self.seeded(self.random_file("large", 2 << 20)), "--store-only")
        self.assertEqual(refused.wait(), LIMIT)
        self.assertIn("pinned or in use", refused.error_text())
        self.assertEqual(self.contents("host")["large"]["problem_kind"], "no-room")
        self.assertIn("--max-size", refused.error_text())
        self.assertTrue({"one", "four"} <= set(self.contents("host")))
        # The limit is taken over from the file at SIGHUP; gc removes the rest.
        self.assertEqual(self.ask("host", "gc").wait(), OK)
        self.assertEqual([name for name, each in self.contents("host").items() if each["state"] == "complete"],
                         ["one"])
        self.assertEqual(self.ask("host", "unpin", link.split("/")[2][:10]).wait(), USAGE)
        self.assertEqual(self.ask("host", "unpin", self.contents("host")["one"]["id"][:12]).wait(), OK)
        self.assertEqual(self.ask("host", "gc").wait(), OK)
        self.assertEqual(self.contents("host"), {})

    def test_sighup_takes_over_a_changed_configuration_and_refuses_a_wrong_one(self):
        config = self.folder / "agent.toml"
        config.write_text('[agent]\nmax-size = "4MiB"\n')
        process = self.start("agent", "--config", config, "--store", "s", "--socket", "host.sock",
                             "--listen", "127.0.0.1:0")
        process.wait_line(process.err, lambda line: "an agent with" in line)
        config.write_text('[agent]\nmax-size = "12 bananas"\n')
        process.process.send_signal(signal.SIGHUP)
        process.wait_line(process.err, lambda line: "reload failed" in line)
        self.assertEqual(json.loads(self.ask("host", "status", "--json").first_line())["max_bytes"], 4 << 20)
        config.write_text('[agent]\nmax-size = "8MiB"\nzone = "elsewhere"\n')
        process.process.send_signal(signal.SIGHUP)
        process.wait_line(process.err, lambda line: "restart the agent" in line)
        self.assertEqual(json.loads(self.ask("host", "status", "--json").first_line())["max_bytes"], 8 << 20)

    def test_a_stored_folder_of_which_a_part_was_changed_is_mended_with_what_is_still_good(self):
        self.random_file("tree/a", 2_000_000)
        self.random_file("tree/sub/b", 2_000_001)
        self.agent("seeder")
        self.agent("host")
        link = self.seeded(self.folder / "tree")
        self.assertEqual(self.fetch_by("host", link, "--store-only").wait(), OK)
        stored = next((self.folder / "host.store/contents").glob("*/data"))
        content = (stored / "a").read_bytes()
        (stored / "a").chmod(0o644)
        (stored / "a").write_bytes(content[:1_000_000] + b"odd" + content[1_000_003:] + b"more")
        fetch = self.fetch_by("host", link, "-o", "got", "--json")
        self.assert_fetched(fetch, self.folder / "tree", self.folder / "got")
        done = fetch.json_lines()[-1]
        self.assertLess(done["bytes_fetched"], 200_000)
        self.assertEqual(done["bytes_reused"] + done["bytes_fetched"], done["bytes_total"])
        self.assertEqual([path.name for path in stored.parent.glob("d*")], ["data"])

    def wait_for(self, test):
        """Asks until it is so: each question is a process and its answer, so this does not spin."""
        for _ in range(2000):
            if test():
                return
        self.fail("it did not come to be")


class Stopping(Agents):
    """The agent reports its stop as an interruption, which is none of the command."""

    def test_a_seed_exits_as_unreachable(self):
        agent = self.agent("seeder", "--up-limit", "100kB/s")
        fetch = self.start("fetch", self.seeded(self.random_file("file", 2_000_000)), "-o", "copy", "--json")
        fetch.wait_line(fetch.out, lambda line: json.loads(line).get("bytes_verified", 0) > 0)
        agent.process.terminate()  # it goes on serving that fetch for a while
        agent.wait_line(agent.err, lambda line: "stopping" in line)
        seed = self.ask("seeder", "seed", self.random_file("other", 1000))
        self.assertEqual(seed.wait(), UNREACHABLE, seed.error_text())

    def test_a_repair_exits_as_unreachable(self):
        agent = self.agent("host")
        seeder, link = self.seed(self.random_file("file", 70_001))
        self.assertEqual(self.fetch_by("host", link, "--store-only").wait(), OK)
        seeder.stop()
        data, = (path for path in (self.folder / "host.store").rglob("*") if path.stat().st_size == 70_001)
        data.chmod(0o600)
        data.write_bytes(os.urandom(70_001))

        verify = self.start("verify", "file", "--agent", "host.sock")
        wait_until(lambda: self.contents("host")["file"]["state"] != "complete", "the repair", verify)
        agent.stop()
        self.assertEqual(verify.wait(), UNREACHABLE, verify.error_text())


class OlderVersions(Agents):
    def setUp(self):
        super().setUp()
        self.agent("seeder")

    def versions(self, added=b""):
        """Two releases of a file: in the second nearly all has moved by an odd number of bytes."""
        old = self.random_file("thing-1.0.bin", 5_000_000)
        new = self.folder / "thing-1.1.bin"
        content = old.read_bytes()
        new.write_bytes(b"odd" + content[:2_000_000] + content[2_000_777:] + added)
        return old, new

    def have(self, path):
        self.assertEqual(self.fetch_by("host", self.seeded(path), "--store-only").wait(), OK)

    def fetched(self, path):
        """Fetched by the agent, and how."""
        fetch = self.fetch_by("host", self.seeded(path), "-o", "got", "--overwrite", "--json")
        self.assert_fetched(fetch, path, self.folder / "got")
        return fetch.json_lines()[-1]

    def status(self):
        return json.loads(self.ask("host", "status", "--json").first_line())

    def test_an_agent_takes_from_its_store_what_a_new_release_shares_with_the_last(self):
        old, new = self.versions()
        host = self.agent("host")
        self.have(old)
        self.have(self.random_file("else-1.0.bin", 5_000_000))
        before = self.status()
        done = self.fetched(new)
        self.assertLess(done["bytes_fetched"], 100_000)
        self.assertEqual(done["bytes_older"] + done["bytes_fetched"], done["bytes_total"])
        after = self.status()
        self.assertEqual(after["older_bytes"] - before["older_bytes"], done["bytes_older"])
        self.assertEqual(after["received_bytes"] - before["received_bytes"], done["bytes_fetched"])
        self.assertEqual(self.contents("host")["thing-1.1.bin"]["bytes_older"], done["bytes_older"])
        self.assertNotIn("searching else", host.error_text())

    def test_a_folder_takes_from_the_folder_of_the_last_release(self):
        for name in ("a", "sub/b", "sub/c"):
            data = self.random_file(f"tree-1/{name}", 1_000_001).read_bytes()
            path = self.folder / "tree-2" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data[:400_000] + b"changed" + data[400_000:])
        self.agent("host")
        self.have(self.folder / "tree-1")
        self.assertLess(self.fetched(self.folder / "tree-2")["bytes_fetched"], 100_000)

    def test_where_nothing_is_alike_nothing_is_searched(self):
        host = self.agent("host")
        self.have(self.random_file("thing-1.0.bin", 5_000_000))
        done = self.fetched(self.random_file("else-1.1.bin", 5_000_000))
        self.assertEqual((done["bytes_older"], done["bytes_fetched"]), (0, 5_000_000))
        self.assertNotIn("searching", host.error_text())

    def test_an_older_version_that_is_damaged_or_gone_costs_no_more_than_bytes(self):
        old, new = self.versions()
        self.agent("host")
        self.have(old)
        stored = next((self.folder / "host.store/contents").glob("*/data"))
        stored.chmod(0o644)
        flip_bytes(stored, [1_000_000, 3_500_000])
        self.assertLess(self.fetched(new)["bytes_fetched"], 1_000_000)
        for data in (self.folder / "host.store/contents").glob("*/data"):
            data.unlink()
        newer = self.folder / "thing-1.2.bin"
        newer.write_bytes(new.read_bytes() + b"more")
        self.assertEqual(self.fetched(newer)["bytes_older"], 0)

    def test_an_older_version_is_not_removed_while_a_fetch_takes_from_it(self):
        old, new = self.versions(added=os.urandom(4_500_000))
        self.agent("host")
        self.have(old)
        proxy = Proxy(bytes_per_second=2_000_000)
        _, link = self.seed_behind(proxy, new, "--no-agent")
        fetch = self.start("fetch", link, "-o", "got", "--json", "--agent", "host.sock")
        fetch.wait_line(fetch.out, lambda line: '"bytes_verified":0' not in line)
        self.assertTrue(self.contents("host")["thing-1.0.bin"]["in_use"])
        self.assertEqual(self.ask("host", "gc").wait(), OK)
        self.assertIn("thing-1.0.bin", self.contents("host"))
        self.assert_fetched(fetch, new, self.folder / "got")
        self.assertFalse(self.contents("host")["thing-1.0.bin"]["in_use"])
        self.assertEqual(self.ask("host", "gc").wait(), OK)
        self.assertNotIn("thing-1.0.bin", self.contents("host"))

    def test_where_there_is_no_room_beside_the_older_version_it_goes_first(self):
        old, new = self.versions()
        self.agent("host", "--max-size", "6MiB")
        self.have(old)
        self.assertEqual(self.fetched(new)["bytes_older"], 0)
        self.assertEqual(set(self.contents("host")), {"thing-1.1.bin"})


class Http(Agents):
    def served(self, *arguments, name="host"):
        """An agent with HTTP, and where that is."""
        process = self.agent(name, "--http", "127.0.0.1:0", *arguments)
        line = process.wait_line(process.err, lambda line: "contents and metrics at" in line)
        return line.split("metrics at ")[1].rstrip("/")

    def get(self, url, **headers):
        """Status, headers and body."""
        request = urllib.request.Request(url, headers=headers)
        try:
            with urllib.request.urlopen(request, timeout=DEADLINE) as answer:
                return answer.status, answer.headers, answer.read()
        except urllib.error.HTTPError as refusal:
            return refusal.code, refusal.headers, refusal.read()

    def test_a_file_is_read_whole_or_in_ranges_by_any_spelling_of_its_id(self):
        source = self.random_file("big", 3_000_000)
        self.agent("seeder")
        url = self.served()
        link = self.seeded(source)
        self.assertEqual(self.fetch_by("host", link, "--store-only").wait(), OK)
        identity = self.contents("host")["big"]["id"]
        for spelling in (identity, identity[:8], link.split("/")[2]):
            status, headers, body = self.get(f"{url}/content/{spelling}")
            self.assertEqual((status, headers["Content-Length"]), (200, "3000000"))
            self.assertTrue(body == source.read_bytes())
        data = source.read_bytes()
        for text, wanted in (("bytes=0-0", data[:1]), ("bytes=1000000-2000000", data[1000000:2000001]),
                             ("bytes=2999999-", data[-1:]), ("bytes=-500", data[-500:])):
            status, headers, body = self.get(f"{url}/content/{identity}", Range=text)
            self.assertEqual((status, body == wanted), (206, True), text)
        self.assertEqual(self.get(f"{url}/content/{identity}", Range="bytes=3000000-")[0], 416)
        self.assertEqual(self.get(f"{url}/content/{identity}/x")[0], 404)
        self.assertEqual(self.get(f"{url}/content/0123456789")[0], 404)
        self.assertEqual(self.get(f"{url}/content/")[0], 404)

    def test_the_files_of_a_folder_are_listed_and_read(self):
        self.random_file("tree/a", 100_000)
        self.random_file("tree/sub/with blank", 200_000)
        self.random_file("tree/empty", 0)
        self.agent("seeder")
        url = self.served()
        self.assertEqual(self.fetch_by("host", self.seeded(self.folder / "tree"), "--store-only").wait(), OK)
        place = f"{url}/content/{self.contents('host')['tree']['id']}"
        listed = json.loads(self.get(place)[2])
        self.assertEqual({file["path"]: file["bytes"] for file in listed["files"]},
                         {"a": 100_000, "sub/with blank": 200_000, "empty": 0})
        for path in listed["files"]:
            status, _, body = self.get(place + "/" + urllib.parse.quote(path["path"]))
            self.assertEqual((status, body == (self.folder / "tree" / path["path"]).read_bytes()), (200, True), path)
        for path in ("/../../etc/passwd", "/sub", "/a/", "/b"):
            self.assertEqual(self.get(place + path)[0], 404, path)

    def test_what_is_still_being_fetched_is_streamed_as_it_comes(self):
        source = self.random_file("big", 6_000_000)
        proxy = Proxy(bytes_per_second=2_000_000)
        _, link = self.seed_behind(proxy, source, "--no-agent")
        url = self.served()
        self.assertEqual(self.fetch_by("host", link, "--detach").wait(), OK)
        with urllib.request.urlopen(f"{url}/content/{link.split('/')[2]}", timeout=DEADLINE) as answer:
            first = answer.read(65536)
            self.assertEqual(self.contents("host")["big"]["activity"], "fetching")
            self.assertTrue(first + answer.read() == source.read_bytes())

    def test_a_fetch_that_ends_cuts_who_reads_it_and_what_is_read_is_not_removed(self):
        source = self.random_file("big", 6_000_000)
        proxy = Proxy(bytes_per_second=1_000_000)
        _, link = self.seed_behind(proxy, source, "--no-agent")
        url = self.served()
        fetch = self.start("fetch", link, "--store-only", "--json", "--agent", "host.sock")
        fetch.wait_line(fetch.out, lambda line: '"progress"' in line)
        with urllib.request.urlopen(f"{url}/content/{link.split('/')[2]}", timeout=DEADLINE) as answer:
            answer.read(1000)
            self.assertEqual(self.ask("host", "rm", link).wait(), USAGE)
            self.assertEqual(fetch.stop(signal.SIGINT), INTERRUPTED)
            with self.assertRaises(http.client.IncompleteRead):
                answer.read()
        self.assertEqual(self.get(f"{url}/content/{link.split('/')[2]}")[0], 503)

    def test_metrics_and_health(self):
        seeder = self.served(name="seeder")
        url = self.served("--max-size", "1GiB")
        self.assertEqual(self.fetch_by("host", self.seeded(self.random_file("x", 1000)), "--store-only").wait(), OK)
        self.assertIn("p2p_agent_sent_bytes_total 1000", self.get(f"{seeder}/metrics")[2].decode())
        metrics = self.get(f"{url}/metrics")[2].decode()
        for line in ('p2p_agent_contents{activity="serving"} 1', "p2p_agent_store_bytes 1000",
                     "p2p_agent_store_limit_bytes 1073741824", 'p2p_agent_fetches_total{outcome="complete"} 1',
                     "p2p_agent_received_bytes_total 1000",
                     "p2p_agent_older_bytes_total 0"):
            self.assertIn(line, metrics)
        with self.subTest("promtool"):
            if not shutil.which("promtool"):
                self.skipTest("promtool is not installed (Debian: prometheus)")
            checked = subprocess.run(["promtool", "check", "metrics"], input=metrics, text=True, capture_output=True)
            self.assertEqual((checked.returncode, checked.stdout, checked.stderr), (0, "", ""))
        self.assertEqual(self.get(f"{url}/healthz")[0], 200)
        self.assertEqual(self.get(f"{url}/readyz")[0], 200)
        self.assertEqual(self.get(f"{url}/elsewhere")[0], 404)
        self.assertEqual(self.get(f"{url}/metrics", Host="evil.example")[0], 421)


class Commands(Agents):
    def test_without_an_agent_its_commands_say_what_to_do_and_fetch_does_it_itself(self):
        lonely = self.run_p2p("list", env={"XDG_RUNTIME_DIR": str(self.folder)})
        if lonely.wait() == OK:
            self.skipTest("an agent of this very host answers at /run/p2p")
        self.assertEqual(lonely.wait(), UNREACHABLE)
        self.assertIn("start `p2p agent`", lonely.error_text())
        named = self.run_p2p("fetch", "p2p://" + "A" * 43 + "#" + "A" * 43, "--agent", "nowhere.sock")
        self.assertEqual(named.wait(), UNREACHABLE)
        self.assertIn("nowhere.sock", named.error_text())
        source = self.random_file("small", 1000)
        _, link = self.seed(source)
        self.assert_fetched(self.run_p2p("fetch", link, "-o", "got"), source, self.folder / "got")

    def test_the_variable_for_the_agent_s_place_forces_nobody_to_use_it(self):
        self.agent("host")
        self.env["P2P_AGENT"] = str(self.folder / "host.sock")
        source = self.random_file("file", 100_000)
        seeder = self.start("seed", source, "--listen", "127.0.0.1:0")
        self.assert_fetched(self.run_p2p("fetch", seeder.first_line(), "-o", "copy", "--listen", "127.0.0.1:0"), source,
                            self.folder / "copy")
        self.assertFalse(self.contents("host"))

    def test_two_fetches_of_one_content_are_one_and_an_interrupted_one_leaves_the_other(self):
        source = self.random_file("big", 6_000_000)
        proxy = Proxy(bytes_per_second=3_000_000)
        _, link = self.seed_behind(proxy, source, "--no-agent")
        self.agent("host")
        first = self.start("fetch", link, "-o", "one", "--json", "--agent", "host.sock")
        second = self.start("fetch", link, "-o", "two", "--json", "--agent", "host.sock")
        first.wait_line(first.out, lambda line: '"progress"' in line)
        second.wait_line(second.out, lambda line: '"progress"' in line)
        self.assertEqual(first.stop(signal.SIGINT), INTERRUPTED)
        self.assert_fetched(second, source, self.folder / "two")
        self.assertFalse((self.folder / "one").exists())

    def test_a_fetch_that_nobody_waits_for_any_more_ends_and_is_gone_on_with_later(self):
        source = self.random_file("big", 6_000_000)
        proxy = Proxy(bytes_per_second=3_000_000)
        seeder, link = self.seed_behind(proxy, source, "--no-agent")
        host = self.agent("host")
        fetch = self.start("fetch", link, "-o", "got", "--json", "--agent", "host.sock")
        fetch.wait_line(fetch.out, lambda line: '"bytes_verified":0' not in line)
        self.assertEqual(fetch.stop(signal.SIGTERM), INTERRUPTED)
        host.wait_line(host.err, lambda line: "no request needs it" in line)
        self.assertEqual(self.contents("host")["big"]["state"], "partial")
        self.assert_fetched(self.fetch_by("host", link, "-o", "got"), source, self.folder / "got")

    def test_each_fetch_gives_up_when_its_own_patience_ends_whoever_else_waits(self):
        nobody = "p2p://" + "A" * 43 + "/s=127.0.0.1:1#" + "A" * 43
        host = self.agent("host")
        self.assertEqual(self.fetch_by("host", nobody, "--store-only", "--detach").wait(), OK)
        # Beside one that waits for ever.
        hasty = self.fetch_by("host", nobody, "-o", "hasty", "--stall-timeout", "1")
        self.assertEqual(hasty.wait(), UNREACHABLE)
        self.assertRegex(hasty.error_text(), "after 1.* waiting for a peer with the missing data")
        self.assertEqual([each["state"] for each in self.contents("host").values()], ["wanted"])
        self.assertEqual(host.stop(signal.SIGTERM), OK)
        # Beside one that began it and waits for less, and as the last.
        self.agent("other")
        first = self.start("fetch", nobody, "-o", "first", "--stall-timeout", "1", "--agent", "other.sock")
        second = self.start("fetch", nobody, "-o", "second", "--stall-timeout", "4", "--agent", "other.sock")
        self.assertEqual(first.wait(), UNREACHABLE)
        self.assertIsNone(second.process.poll())
        self.assertEqual(second.wait(), UNREACHABLE)
        self.assertRegex(second.error_text(), "after 4.* waiting for a peer with the missing data")
        self.assertEqual([each["state"] for each in self.contents("other").values()], ["partial"])

    def test_a_target_that_is_there_is_refused_before_anything_is_fetched(self):
        link = "p2p://" + "A" * 43 + "/s=127.0.0.1:1#" + "A" * 43
        self.agent("host")
        self.random_file("there", 10)
        self.assertEqual(self.fetch_by("host", link, "-o", "there").wait(), EXISTS)

    def test_a_seed_is_served_from_where_it_lies_also_after_a_restart_and_a_change_is_said(self):
        source = self.random_file("mine", 2_000_000)
        os.utime(source, (1_600_000_000, 1_600_000_000))
        seeder = self.agent("seeder")
        link = self.seeded(source)
        self.assertEqual(self.contents("seeder")["mine"]["source"], str(source))
        port = link.split("/s=")[1].split("#")[0]
        seeder.stop()
        again = self.start("agent", "--store", "seeder.store", "--socket", "seeder.sock", "--listen", port)
        again.wait_line(again.err, lambda line: "an agent with 1 content " in line)
        self.assertEqual(self.ask("seeder", "link", link).first_line(), link)
        self.assert_fetched(self.run_p2p("fetch", link, "-o", "got", "--no-agent"), source, self.folder / "got")
        # Seeded again when it has changed, it is another content, and the old one is gone.
        self.random_file("mine", 2_000_000)
        self.assertNotEqual(self.seeded(source), link)
        self.assertEqual(len(self.contents("seeder")), 1)

    def test_sigterm_serves_on_until_those_who_fetch_are_done(self):
        source = self.random_file("big", 6_000_000)
        # Everybody reaches it through the proxy, as its link and its announces say.
        proxy = Proxy(bytes_per_second=3_000_000)
        self.addCleanup(proxy.close)
        seeder = self.start("agent", "--store", "seeder.store", "--socket", "seeder.sock", "--listen",
                            f"127.0.0.1:{proxy.target_port}", "--advertise", f"127.0.0.1:{proxy.port}")
        seeder.wait_line(seeder.err, lambda line: "an agent with" in line)
        fetch = self.fetch(self.seeded(source), "got", "--linger", "0")
        fetch.wait_line(fetch.out, lambda line: json.loads(line).get("bytes_verified"))
        self.assertEqual(seeder.stop(signal.SIGTERM), OK)
        self.assert_fetched(fetch, source, self.folder / "got")

    def test_nonsense_over_the_socket_is_answered_and_harms_nothing(self):
        self.agent("host")
        for said in (b"\n", b"{}\n", b"[" * 60_000 + b"\n", b'{"op":"dance"}\n', b'{"op":"pin","owner":"","id":7}\n',
                     b'{"op":"fetch"}\n', b'{"op":"fetch","tell_open":true,"link":"p2p://x"}\n',
                     b'{"op":"seed","tell_refused":true,"path":"relative"}\n',
                     b'{"op":"rm","id":"0123"}\n', b"\xff\xfe\n"):
            with socket.socket(socket.AF_UNIX) as client:
                client.settimeout(DEADLINE)
                client.connect(str(self.folder / "host.sock"))
                client.sendall(said)
                answer = client.makefile().readline()
                self.assertEqual(json.loads(answer)["event"], "error", said)
        with socket.socket(socket.AF_UNIX) as client:  # a line that does not end
            client.settimeout(DEADLINE)
            client.connect(str(self.folder / "host.sock"))
            try:
                client.sendall(b"x" * 3_000_000)
                self.assertEqual(client.recv(1), b"")
            except (BrokenPipeError, ConnectionResetError):
                pass
        self.assertEqual(self.ask("host", "status").wait(), OK)

    def test_an_agent_of_a_later_version_is_understood_as_far_as_it_goes(self):
        def with_a_new_key(request):
            with socket.socket(socket.AF_UNIX) as agent, agent.makefile("rb") as lines:
                agent.connect(str(self.folder / "host.sock"))
                agent.sendall(request)
                return json.loads(lines.readline()) | {"key_of_a_later_version": 1}

        self.agent("host")
        for respond, code in ((with_a_new_key, OK), (lambda _: {"event": "done", "understands": 7}, MALFORMED)):
            with socket.socket(socket.AF_UNIX) as server:
                (self.folder / "other.sock").unlink(missing_ok=True)
                server.bind(str(self.folder / "other.sock"))
                server.listen()
                server.settimeout(0.05)
                status = self.start("status", "--agent", "other.sock")
                while status.process.poll() is None:
                    with contextlib.suppress(TimeoutError), server.accept()[0] as client, client.makefile("rb") as lines:
                        if request := lines.readline():
                            client.sendall(json.dumps(respond(request)).encode() + b"\n")
            self.assertEqual(status.wait(), code, status.error_text())
            self.assertEqual("same version" in status.error_text(), code == MALFORMED)

    def test_a_second_agent_on_the_same_store_or_socket_is_refused(self):
        self.agent("host")
        for arguments in (["--store", "host.store", "--socket", "other.sock"],
                          ["--store", "other.store", "--socket", "host.sock"]):
            second = self.run_p2p("agent", *arguments, "--listen", "127.0.0.1:0")
            self.assertEqual(second.wait(), EXISTS, second.error_text())


if __name__ == "__main__":
    unittest.main()
