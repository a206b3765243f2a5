"""A path that is seeded night after night: `seed --keep` and `--for`, the warnings without them, and the times of versions."""

import unittest

from tests.e2e.replicas.replicas_test import Cluster
from tests.e2e.upgrade.released_test import OLD, Versions, WithLastRelease, both_ways
from tests.kit.harness import LIMIT, UNREACHABLE, USAGE
from tests.kit.ports import reserved_address
from tests.kit.waiting import wait_until

TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d"


class Nightly(Cluster):
    def seed_on(self, host, path, *flags):
        """Returns the content's id, and keeps the process in self.last."""
        self.last = host.run("seed", path, "--copies", 1, "--json", *flags, *self.network_flags)
        return self.last.json_lines()[0]["id"]

    def night(self, *flags, path="build", host=None):
        return self.seed_on(host or self.publisher, self.random_file(path, 100_000), *flags)

    def requested(self):
        return {row["content"]: row for row in self.ci_run("replicas", "--json").json_lines()}


class Keep(Nightly):
    def setUp(self):
        super().setUp()
        self.start_tracker()

    def test_only_keep_withdraws_and_it_takes_the_oldest(self):
        holder = self.holder()
        nights = [self.night()]
        self.assertNotIn("earlier", self.last.error_text())
        nights += [self.night(), self.night("--for", "1d"), self.night()]
        self.assertRegex(self.last.error_text(), "warning: .* 2 earlier versions of .*build for ever")
        self.assertEqual(set(self.requested()), set(nights))

        self.assertEqual(len([line for line in holder.run("list").out if line and line[-19:-15].isdigit()]), 4)
        self.assertRegex("\n".join(self.ci_run("replicas").out[:-1]), f"REQUESTED(\n.* {TIME}){{4}}\n")
        self.assert_refused(holder.start("link", "build"), (USAGE, f"matches 4 contents.*added {TIME}"))
        self.assert_refused(self.ci("replicate", "build", "--copies", 0), (USAGE, f"matches 4 requests.*{TIME}"))

        nights.append(self.night("--keep", 2))
        self.assertEqual(self.last.json_lines()[-1]["withdrawn"], nights[:2])
        self.assertEqual({content: row["owner"] for content, row in self.requested().items()}, dict.fromkeys(nights[2:], "operator"))
        (self.folder / "build").rename(self.folder / "moved")
        (self.folder / "build").mkdir()
        self.assert_refused(self.ci("seed", "build", "--copies", 1, "--keep", 0), (USAGE, "is empty"))
        self.assertEqual(set(self.requested()), set(nights[2:]))
        (self.folder / "build").rmdir()
        (self.folder / "moved").rename(self.folder / "build")
        self.seed_on(self.publisher, "./build", "--keep", 0)
        self.assertEqual(set(self.requested()), {nights[-1]})

    def test_no_other_request_is_withdrawn(self):
        self.holder()
        other_host = self.host()
        spared = [self.night(path="elsewhere/build"), self.night(host=other_host), self.night()]
        self.ci_run("replicate", spared[-1], "--copies", 1)
        spared.append(self.night())
        self.seed_on(other_host, self.folder / "build")
        spared.append(self.night(path="elsewhere/build"))
        (self.folder / "elsewhere/build").rename(self.folder / "build")
        self.seed_on(self.publisher, "build")

        self.night()
        newest = self.night("--keep", 0)
        self.assertIn("spares 1 version", self.last.error_text())
        self.assertEqual(set(self.requested()), {*spared, newest})

    def test_nothing_is_withdrawn_for_a_build_that_does_not_fit(self):
        self.holder(space="250KB")
        nights = [self.night(), self.night()]
        failed = self.ci("seed", self.random_file("build", 100_000), "--copies", 1, "--keep", 0)
        self.assert_refused(failed, (LIMIT, f"2 earlier versions.*p2p replicate {nights[0][:12]} --copies 0"))
        self.assertEqual(set(self.requested()), set(nights))

    def test_keep_needs_every_tracker_but_the_warning_does_not(self):
        self.holder()
        first, down = self.night(), ("--tracker", reserved_address())
        second = self.night(*down)
        self.assertIn("1 earlier version", self.last.error_text())
        stopped = self.ci("seed", "build", "--copies", 1, "--keep", 0, *down)
        self.assert_refused(stopped, (UNREACHABLE, "is replicated, but --keep has stopped"))
        self.assertEqual(set(self.requested()), {first, second})

    def test_for_shortens_no_request_and_keep_is_typed(self):
        self.holder()
        first = self.night()
        self.seed_on(self.publisher, "build", "--for", "1h")
        self.assertIn("longer than --for", self.last.error_text())
        (self.folder / "p2p.toml").write_text("[seed]\nkeep = 0\n")
        second = self.night("--for", "1h", "--config", "p2p.toml")
        self.assertEqual({content: bool(row["expires"]) for content, row in self.requested().items()}, {first: False, second: True})
        self.assert_refused(self.ci("seed", "build", "--keep", 1), (USAGE, "needs --copies"))
        self.assert_refused(self.ci("seed", "-", "--copies", 1, "--keep", 1), (USAGE, "needs a path"))

    def test_a_seed_says_when_a_link_has_lost_its_only_source(self):
        def reseed():
            process = host.run("seed", self.random_file("build", 1000))
            return process.first_line(), process.error_text()

        host, other = self.holder(), self.holder()
        reseed()
        link, said = reseed()
        self.assertRegex(said, f"warning: .*earlier link of {TIME} .* has lost its only source")
        other.run("fetch", link, "--store-only")
        wait_until(lambda: sum(bool(row.get("complete")) for row in host.run("lookup", link, "--json").json_lines()) == 2, "two copies")
        self.assertNotIn("warning", reseed()[1])


class Signed(Nightly):
    def test_a_key_withdraws_its_own_versions_from_any_host(self):
        for name in ("operator", "job"):
            self.publisher.run("keygen", "--publisher", "-o", f"{name}.key")
        operators = ("--operators", self.publisher.run("keys", "list", "operator.key").first_line())
        self.tracker_flags = ("--tracker", self.tracker(*self.key_flags, *operators)[1])
        holder = self.holder(*operators)

        newest = {}
        for key in ("operator.key", "job.key"):
            self.night("--operator-key", key, host=holder)
            newest[key] = self.night("--operator-key", key, "--keep", 0)
            self.assertEqual(set(self.requested()), set(newest.values()))

        row = self.requested()[newest["job.key"]]
        self.assertNotEqual(row["id"], row["content"])
        self.assertRegex(row["owner"], "^a user on ")
        shown, = (line.split()[0] for line in holder.run("replicas").out if line and row["owner"] in line)
        holder.run("fetch", shown, "-o", holder.got)
        self.assertEqual(holder.got.read_bytes(), (self.folder / "build").read_bytes())
        self.assertEqual(holder.run("link", row["id"], "--json").json_lines()[0]["id"], row["content"])
        self.assertTrue(any(peer.get("complete") for peer in holder.run("lookup", shown, "--json").json_lines()))
        self.assert_refused(holder.start("link", "0123456789ab"), (USAGE, "no content with the name or id"))


class BesideLastRelease(WithLastRelease, Nightly):
    def setUp(self):
        super().setUp()
        del self.host  # it hides the method that holder() needs

    @both_ways
    def test_keep_withdraws_the_versions_that_the_other_version_has_seeded(self, first, second):
        with self.by(first):
            self.start_tracker()
            holder = self.holder()
        for host in (self.publisher, holder):
            with self.by(first):
                earlier = self.night(host=host)
            with self.by(second):
                newest = self.night("--keep", 0, host=host)
                self.assertEqual(self.last.json_lines()[-1]["withdrawn"], [earlier])
                self.assertEqual(self.requested()[newest]["owner"], "operator")
                self.assertNotIn(earlier, self.requested())


class RequestOf3e1a047(Versions, Nightly):
    """Version 0.8.0 did not record the path of a request. Its cluster has ended before the new binary starts."""

    commit = "3e1a047"

    def test_keep_spares_it(self):
        del self.host  # it hides the method that holder() needs
        with self.by(OLD):
            self.start_tracker()
            holder = self.holder()
            unmarked = self.night()
        for process in (holder.agent, self.tracker_process):
            process.stop()
        self.start_tracker()
        self.wait_reporting(holder.restart_agent())

        self.night()
        newest = self.night("--keep", 0)
        self.assertEqual({content: row["owner"] for content, row in self.requested().items()}, dict.fromkeys((unmarked, newest), "operator"))


if __name__ == "__main__":
    unittest.main()
