"""Every file of docs/formats.md when it is unreadable, truncated or absent, and an agent without free descriptors."""

import collections
import contextlib
import ctypes
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import subprocess
import unittest

from tests.e2e.replicas.retention_test import Fleet, findings
from tests.e2e.upgrade.released_test import free_gossip_port
from tests.kit.checkout import ROOT
from tests.kit.harness import CORRUPT, FAILED, OK, REFUSED, UNREACHABLE, flip_bytes
from tests.kit.hosts import CHUNK, MIB, files_in, samples, wait_release
from tests.kit.object_stores import Hub
from tests.kit.ports import reserved_address
from tests.kit.upstream import Upstream, request
from tests.kit.waiting import wait_until

# An unreadable STATE file is reported and stays as it is. An unreadable DERIVED file is made again from the data.
STATE, DERIVED = "state", "derived"
File = collections.namedtuple("File", "row group pattern kind")
FILES = [File(*each) for each in (  # `row` is how its row in docs/formats.md begins
    ("[manifest]", "Store", "store/contents/{link}/manifest", STATE),
    ("cache entry", "Store", "store/contents/{link}/holding", STATE),
    ("hash cache", "Store", "store/contents/{link}/files", DERIVED),
    ("file index", "Store", "store/contents/{link}/index", DERIVED),
    ("proofs", "Store", "store/contents/{blob}/proofs", STATE),
    ("file list of a public", "Store", "store/contents/*/tree-*", STATE),
    ("suspect files", "Store", "store/suspects", STATE),
    ("clock", "Store", "store/clock", STATE),
    ("image tags", "Store", "store/names", STATE),
    ("detached fetches", "Store", "store/detached", STATE),
    ("names that were published", "Cluster", "store/published", STATE),
    ("revoked grants", "Cluster", "store/revoked", STATE),
    ("replica requests", "Cluster", "store/replicas", STATE),
    ("whether a host is drained", "Cluster", "store/replica-extras", STATE),
    ("a planner's requests", "Tracker", "state/p2p/trackers/*/replicas", STATE),
    ("signed records of names", "Tracker", "state/p2p/trackers/*/names", STATE),
    ("identity and epoch", "Member", "state/p2p/members/*.json", STATE),
    ("known members", "Member", "state/p2p/members/*.members", STATE),
    ("newest signed record", "Follower", "app/.last-word", STATE),
    ("a follower's rollout state", "Follower", "app/.rollout", STATE),
    ("a follower's host key", "Follower", "app/.host-key", STATE),
    ("signed record that lists", "Follower", "app/.records/{link}", STATE),
    ("signed record that lists", "Follower", "app/.records/{link}.manifest", STATE),
    ("signed record that lists", "Follower", "app/.records/{link}.stamps", DERIVED),
    ("path record", "Follower", "app/.records/{link}.paths", DERIVED),
    ("the shared paths of a release", "Follower", "app/.records/{link}.shared", DERIVED),
    ("history of a folder", "Deployment", "app/history", STATE),
    ("newest signed record", "Publisher", "state/p2p/names/*.word", STATE),
    ("link of a published", "Publisher", "state/p2p/names/*.link", STATE),
    ("publisher key", "Publisher", "publisher.key", STATE),
    ("key file", "Publisher", "cluster.key", STATE),
    ("secret and port of a seed", "Seed", "state/p2p/seeds/*.json", STATE),
    ("hash cache", "Seed", "state/p2p/hashes/*.hashes", DERIVED),
    ("manifest of an update", "Update", "state/p2p/hashes/*.manifest", DERIVED),
    ("manifest of an update", "Update", "state/p2p/hashes/*.copy", DERIVED),
    ("selection record", "Part", ".got.p2p-part", STATE),
    ("partial folder", "Resume", ".got.p2p-partial/content", STATE),
    ("journal", "Resume", ".got.p2p-partial/journal", DERIVED),
    ("[proof journal]", "ResumeUrl", ".got.p2p-partial/journal", STATE),
)]
# These rows describe the files above, or no file.
OTHER_ROWS = ("models of the Helm chart",  # kubernetes_test.Volumes
              "manifest with", "manifest of an [archive]", "key `", "keys `", "the blob kind", "a mount's cache", "marker of", "a user's grants",
              "the mirror's second entry",  # images_setup_test
              "large contents whose target",  # large_test
              "replaced folders",  # placeholders_test
              "the versions of a path",  # user_paths_test
              "a hook's changes", "the state of `--before`",  # applications_test
              "that a pending `--then`",  # deploy/service_test
              "listing of a mounted",  # attempts_test.Mounts
              "chunks that an on-demand mount",  # on_demand_test
              "the path of a store",  # init_test.Recovery
              "the service's access",  # service_store_test
              "signature of", "a turn of `cp`", "a user's key",
              "the address of a host's own", "the name of the host")  # init_test.Invites


def obey_file_modes():
    """Root's child processes lose CAP_DAC_OVERRIDE and CAP_DAC_READ_SEARCH."""
    capbset_drop = 24
    for capability in (1, 2) if os.geteuid() == 0 else ():
        if ctypes.CDLL(None).prctl(capbset_drop, capability, 0, 0, 0) != 0:
            raise unittest.SkipTest("cannot drop root's right to read all files")


class Table(unittest.TestCase):
    def test_it_has_every_row_of_the_manual(self):
        page = (ROOT / "docs/formats.md").read_text()
        rows = re.findall(r"^\| (.*?) \|", page.split("## On disk")[1].split("###")[0], re.M)[1:]
        known = (*(file.row for file in FILES), *OTHER_ROWS)
        self.assertEqual([row for row in rows if not row.startswith(known)], [])
        self.assertEqual([start for start in known if not any(row.startswith(start) for row in rows)], [])
        self.assertEqual([file for file in FILES if not issubclass(globals()[file.group], Faults)], [])


class Setting(Fleet):
    def setUp(self):
        obey_file_modes()
        super().setUp()
        self.machine, self.ids = self.host(), {}

    def attempt(self, *arguments):
        process = self.machine.start(*arguments)
        process.wait()
        return process

    def fetch_by_grant(self, grant, address):
        self.count += 1
        return self.run_p2p("fetch", grant, "-o", f"got{self.count}", "--agent", f"tcp://{address}", "--stall-timeout", 1).wait()

    def new_file(self):
        self.count += 1
        return self.random_file(f"new/{self.count}", 10)


class Faults:
    """A group writes its files in setUp(). Its use() runs whatever reads and saves them, and returns the exit codes."""

    def each_file(self):
        """Restores the host's folder before each."""
        before = self.folder / "before"
        subprocess.run(["cp", "-a", self.machine.folder, before], check=True)
        for file in (file for file in FILES if file.group == type(self).__name__):
            print(file.pattern, flush=True)
            path, = self.machine.folder.glob(file.pattern.format(**self.ids))
            self.first_process = len(self.processes)
            yield file, path
            for process in self.processes[self.first_process:]:
                self.assertTrue(process.wait() >= 0 or process.wait() == -signal.SIGKILL, "a process crashed")
            subprocess.run(["chmod", "-R", "u+rwX", self.machine.folder], check=True)
            shutil.rmtree(self.machine.folder)
            subprocess.run(["cp", "-a", before, self.machine.folder], check=True)

    def log(self):
        return "\n".join(process.error_text() for process in self.processes[self.first_process:])

    def test_an_unreadable_file_is_reported_and_kept(self):
        for file, path in self.each_file():
            data, inode = path.read_bytes(), path.stat().st_ino
            path.chmod(0)
            codes = self.use()
            if file.kind == DERIVED:
                self.assertEqual(set(codes), {OK}, self.log())
                continue
            self.assertRegex(self.log(), re.escape(path.name) + ".*Permission denied")
            self.assertEqual(path.stat().st_ino, inode)
            path.chmod(0o600)
            self.assertEqual(path.read_bytes(), data)
            self.assertEqual(set(self.use()), {OK}, self.log())

    def test_a_truncated_file_is_rebuilt_or_named(self):
        for _, path in self.each_file():
            os.truncate(path, path.stat().st_size // 2)
            if set(self.use()) != {OK}:
                self.assertIn("already exists" if path.name == ".got.p2p-part" else path.name, self.log())

    def test_an_absent_file_is_no_error(self):
        for _, path in self.each_file():
            path.unlink()
            codes = self.use()
            self.assertEqual(set(codes) == {OK}, path.suffix != ".key" and path.name != ".got.p2p-part", self.log())


class Store(Faults, Setting):
    def setUp(self):
        super().setUp()
        self.upstream, self.mirror = self.own(Upstream()), reserved_address()
        self.link, self.url = self.serve_link(self.source)[1], self.serve_url(self.source / "a.bin").url
        self.machine.env["HF_ENDPOINT"] = self.own(Hub({"config.json": b"{}"})).url
        self.machine.start_agent(*self.network_flags, "--images", self.mirror, "--registry", f"r.test={self.upstream.url}").agent.stop()
        self.assertEqual(set(self.use()), {OK})
        records = {path.parent.name: json.loads(path.read_text())["name"] for path in self.machine.store.glob("contents/*/holding")}
        self.ids = {key: next(id for id, each in records.items() if each == name) for key, name in (("link", "app"), ("blob", self.url))}
        flip_bytes(shutil.copytree(self.source, self.folder / "corrupt") / "a.bin", [0])
        self.machine.restart_agent()
        self.assertEqual(self.attempt("verify", self.link, self.folder / "corrupt").wait(), CORRUPT)
        self.machine.agent.stop()

    def use(self):
        self.machine.restart_agent()
        self.upstream.push((10,))
        self.assertEqual(request(self.mirror, "/v2/app/manifests/v1?ns=r.test").status, 200)
        commands = [(self.link, "--pin"), (self.url, "--pin"), (self.url, "--detach"), ("hf://org/model", "--pin")]
        return [*(self.attempt("fetch", "--store-only", *each).wait() for each in commands), self.machine.agent.stop()]

    def test_an_entry_is_served_with_its_pins_once_it_can_be_read(self):
        self.stop_seeder()
        for name in ("holding", "manifest"):
            path = self.machine.store / "contents" / self.ids["link"] / name
            path.chmod(0)
            self.machine.restart_agent().run("gc")
            wait_until(lambda: self.machine.listed()["app"]["problem_kind"] == "unreadable", "it is reported")
            path.chmod(0o600)
            wait_until(lambda: self.machine.listed()["app"]["activity"] == "serving", "it is served again")
            self.assertEqual(self.machine.listed()["app"]["owners"], ["operator"])
            self.assert_fetchable(self.link)
            self.machine.agent.stop()

    def test_an_unreadable_store_is_not_taken_for_an_empty_one(self):
        (self.machine.store / "contents").chmod(0o300)
        self.machine.restart_agent()  # which sets the folder's mode
        self.assertLessEqual({self.ids["link"], self.ids["blob"]}, {row["id"] for row in self.machine.run("list", "--json").json_lines()})


class Cluster(Faults, Setting):
    def setUp(self):
        super().setUp()
        self.grants = reserved_address()
        self.machine.start_agent(*self.network_flags, "--replica-space", "20MiB", "--grants", self.grants)
        self.link = self.ci_run("seed", self.source, "--copies", 1, "--for", "1d").first_line()
        self.revoked = self.machine.run("grant", self.link, "--for", "1d").first_line()
        self.machine.run("grant", "--revoke", self.revoked)
        self.machine.agent.stop(signal.SIGKILL)
        self.assertEqual(set(self.use()), {OK})

    def use(self):
        has_list = (self.machine.store / "replicas").exists()
        self.machine.restart_agent().run("gc")
        self.assertTrue("app" in self.machine.listed() or not has_list, "the replica is evicted")
        grant = self.publisher.run("grant", self.link, "--for", "1d", *self.key_flags).first_line()
        name = f"name{self.count}"
        codes = [self.attempt("grant", "--revoke", grant).wait(),
                 self.attempt("publish", name, self.new_file(), "--key", "publisher.key").wait()]
        self.assertIn(self.fetch_by_grant(self.revoked, self.grants), (REFUSED, UNREACHABLE))
        if not any(path.stat().st_mode & 0o777 == 0 for path in self.machine.store.glob("published")):
            wait_until(lambda: f"{name}@" in self.published(), "the name is saved")
        self.machine.agent.stop(signal.SIGKILL)
        return codes

    def published(self):
        with contextlib.suppress(FileNotFoundError):
            return (self.machine.store / "published").read_text()
        return ""

    def test_names_from_before_and_during_the_fault_are_both_kept(self):
        before = self.published()
        (self.machine.store / "published").chmod(0)
        self.machine.restart_agent().run("publish", "later", self.new_file(), "--key", "publisher.key")
        (self.machine.store / "published").chmod(0o600)
        wait_until(lambda: "later@" in self.published(), "the new name is saved")
        self.assertIn(before, self.published())


class Tracker(Faults, Setting):
    def setUp(self):
        super().setUp()
        self.tracker_process.stop()
        self.start_own_tracker()
        self.keeper = self.holder()
        self.name = self.publish("app", self.source, "--copies", 1)
        self.tracker_process.stop()

    def start_own_tracker(self):
        self.tracker_process = self.machine.start("tracker", "--listen", self.tracker_flags[1], *self.key_flags)
        self.tracker_process.first_line()

    def use(self):
        self.start_own_tracker()
        return [self.tracker_process.stop()]  # it saves both files at every start

    def test_the_state_returns_without_a_restart(self):
        self.keeper.agent.stop(signal.SIGKILL)
        paths = list(self.machine.folder.glob("state/p2p/trackers/*/[nr]*s"))
        for path in paths:
            path.chmod(0)
        self.start_own_tracker()
        self.assert_refused(self.ci("releases", self.name, "--stall-timeout", 1), (UNREACHABLE, "cannot read its saved names"))
        for path in paths:
            path.chmod(0o600)
        wait_until(lambda: self.tracker_process.error_text().count("no longer unreadable") == 2, "both files are read")
        self.assertIn("app", self.rows())
        self.assertEqual(len(self.ci_run("releases", self.name, "--json").json_lines()), 1)


class Member(Faults, Setting):
    def setUp(self):
        super().setUp()
        self.first, self.port = f"127.0.0.1:{free_gossip_port()}", free_gossip_port()
        self.publisher.start("node", "--gossip", self.first, *self.key_flags)
        node = self.start_node()
        wait_until(lambda: list(self.machine.folder.glob("state/p2p/members/*.members")), "the members are saved", node)
        node.stop()

    def start_node(self):
        node = self.machine.start("node", "--gossip", f"127.0.0.1:{self.port}", "--join", self.first, *self.key_flags)
        node.wait_line(node.err, lambda line: "member listening" in line)
        return node

    def use(self):
        return [self.start_node().stop()]


class Follower(Faults, Setting):
    def setUp(self):
        super().setUp()
        runner = self.plain_agent()
        self.name = runner.run("publish", "app", self.source, "--key", "publisher.key").first_line()
        self.ids = {"link": runner.listed()["app"]["id"]}
        self.use()

    def use(self):
        follower = self.machine.follow(self.name, self.machine.folder / "app", *self.key_flags)
        with contextlib.suppress(AssertionError):  # it has refused to start
            wait_release(follower, 1)
            follower.wait_line(follower.err, lambda line: "serving release 1" in line)
            self.assert_files(self.source, self.machine.folder / "app/current")
        return [follower.stop()]


class Deployment(Faults, Setting):
    def setUp(self):
        super().setUp()
        self.runner = self.plain_agent()
        self.use()

    def use(self):
        link = self.runner.run("seed", self.new_file()).first_line()
        return [self.attempt("deploy", self.machine.folder / "app", "release", link, *self.network_flags).wait()]


class Publisher(Faults, Setting):
    def setUp(self):
        super().setUp()
        self.holder()
        for name in ("publisher.key", "cluster.key"):
            shutil.copy(self.folder / name, self.machine.folder)
        self.use()

    def use(self):
        flags = (*self.tracker_flags, "--cluster-key", self.machine.folder / "cluster.key")
        return [self.attempt("publish", "app", self.new_file(), "--copies", 1, "--key", self.machine.folder / "publisher.key", *flags).wait(),
                self.attempt("releases", "app", *flags).wait()]


class Seed(Faults, Setting):
    def setUp(self):
        super().setUp()
        self.source = self.random_file("large", 2 * MIB)
        os.utime(self.source, (1, 1))
        wait_until(lambda: self.use() and list(self.machine.folder.glob("state/p2p/hashes/*.hashes")), "the hashes are saved")

    def use(self):
        seeder = self.machine.start("seed", self.source)
        with contextlib.suppress(AssertionError):  # it has refused to start
            seeder.first_line()
        return [seeder.stop()]


class Fetches(Faults):
    def fetch_again(self, *flags):
        code = self.attempt("fetch", self.link, "-o", self.machine.got, *self.key_flags, *flags).wait()
        if code == OK:
            self.assert_same(self.source, self.machine.got)
        return [code]


class Update(Fetches, Setting):
    def setUp(self):
        super().setUp()
        self.source = self.random_folder("large", MIB)
        self.link = self._serve(("seed", self.source, "--exclude", "*.log"), None)[1]
        shutil.copytree(self.older_version(self.source), self.machine.got)
        self.use()

    def use(self):
        return self.fetch_again("--update")


class Part(Fetches, Setting):
    def setUp(self):
        super().setUp()
        self.link = self.serve_link(self.source)[1]
        self.machine.run("fetch", self.link, "-o", self.machine.got, "--only", "a.bin", *self.key_flags)

    def use(self):
        return self.fetch_again()


class Resume(Fetches, Setting):
    def setUp(self):
        super().setUp()
        self.source = self.random_file("large", 4 * MIB)
        relay, self.link = self.serve()
        fetch = self.machine.start("fetch", self.link, "-o", self.machine.got, *self.key_flags)
        wanted = samples(self.source)
        wait_until(lambda: self.machine.bytes_on_disk(wanted) >= MIB and list(self.machine.folder.glob(".got*/journal")), "a part is stored", fetch)
        fetch.stop(signal.SIGINT)
        relay.release()

    def serve(self):
        return self.serve_link(self.source, hold_at=2 * MIB)

    def use(self):
        return self.fetch_again()


class ResumeUrl(Resume):
    def serve(self):
        origin = self.serve_url(self.source, hold_at=3 * MIB)
        return origin, origin.url


class Doubts(Setting):
    """Errors that say nothing about stored data."""

    @contextlib.contextmanager
    def descriptors(self, free):
        pid = self.machine.agent.process.pid
        used = {int(name) for name in os.listdir(f"/proc/{pid}/fd")}
        limit = [number for number in range(max(used) + free + 2) if number not in used][free]
        before = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (limit, before[1]))
        yield
        resource.prlimit(pid, resource.RLIMIT_NOFILE, before)

    def test_a_seed_does_not_delete_a_copy_that_it_cannot_check(self):
        link = self.serve_link(self.source)[1]
        self.machine.start_agent(*self.network_flags).run("fetch", link, "--store-only", "--pin")
        self.stop_seeder()
        seed = ("seed", self.source, "--chunk-size", CHUNK)
        needs_pipe = b"__ubsan_handle" in pathlib.Path(self.binary).read_bytes()  # to check a pointer, or it reports a false error
        for free in () if needs_pipe else range(1, 8):
            with self.descriptors(free):
                self.attempt(*seed)
        stored = next(path for path in files_in(self.machine.store) if path.name == "b.bin")
        stored.chmod(0)
        self.assertRegex(self.attempt(*seed).error_text(), "cannot check the store's copy .*Permission denied")
        stored.chmod(0o444)
        self.source = self.source.rename(self.folder / "moved")
        self.assert_fetchable(link)

    def test_an_unreadable_pinned_copy_is_served_again_without_a_peer(self):
        link = self.serve_link(self.source)[1]
        self.machine.start_agent(*self.network_flags).run("fetch", link, "--store-only", "--pin")
        self.stop_seeder()
        stored = next(path for path in files_in(self.machine.store) if path.name == "b.bin")
        stored.chmod(0)
        self.assert_refused(self.attempt("verify", "app"), (FAILED, "b.bin: Permission denied"))
        self.assertEqual(self.machine.listed()["app"]["problem_kind"], "unreadable")
        stored.chmod(0o444)
        wait_until(lambda: self.machine.listed()["app"]["activity"] == "serving", "it is served again")
        self.assert_fetchable(link)

    def test_a_deployment_that_cannot_see_its_release_fails(self):
        deploy = ("deploy", self.folder / "site", "release", self.serve_link(self.source)[1], *self.key_flags)
        self.machine.run(*deploy)
        (self.folder / "site/releases").chmod(0)
        self.assert_refused(self.attempt(*deploy), (FAILED, "Permission denied"))

    def test_a_seeded_path_is_not_forgotten_while_it_is_unreadable(self):
        self.machine.start_agent(*self.network_flags)
        link = self.machine.run("seed", self.source).first_line()
        second = shutil.copytree(self.source, self.folder / "volume/app")
        self.machine.run("seed", second)
        second.parent.chmod(0)
        wait_until(lambda: self.machine.listed()["app"]["source"] == str(self.source), "the first path takes over")
        second.parent.chmod(0o700)
        self.source = self.source.rename(self.folder / "moved")
        wait_until(lambda: self.machine.listed()["app"]["source"] == str(second), "the second path takes over")
        self.assert_fetchable(link)

    def test_a_grant_is_refused_while_the_revocations_are_unreadable(self):
        grants = reserved_address()
        self.machine.start_agent(*self.network_flags, "--grants", grants).run("seed", self.source)
        valid, revoked = (self.machine.run("grant", "app", "--for", "1d").first_line() for _ in range(2))
        self.machine.run("grant", "--revoke", revoked)
        for process in (self.machine.agent, self.tracker_process):
            process.stop()
        (self.machine.store / "revoked").chmod(0)
        self.machine.restart_agent()
        self.assertEqual({self.fetch_by_grant(grant, grants) for grant in (valid, revoked)}, {UNREACHABLE})
        self.assertIn(("disk", "unreadable"), [(each.get("check"), each.get("cause")) for each in findings(self.machine)])
        (self.machine.store / "revoked").chmod(0o600)
        wait_until(lambda: self.fetch_by_grant(valid, grants) == OK, "grants work again")
        self.assertEqual(self.fetch_by_grant(revoked, grants), REFUSED)


if __name__ == "__main__":
    unittest.main()
