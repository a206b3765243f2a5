"""Unpacks the archives of tests/released, which its README.md describes."""

import base64
import re
import tarfile

from tests.kit.checkout import ROOT
from tests.kit.hosts import Host, Hosts, files_in
from tests.kit.waiting import wait_until
from tests.released import contents


def files_with_key(store, key_file):
    """The files that have one of the keys: as in the key file, raw, or in hexadecimal."""
    forms = []
    for line in key_file.read_bytes().split():
        raw = base64.urlsafe_b64decode(line + b"=")
        forms += [line, raw, raw.hex().encode(), raw.hex().upper().encode()]
    return [str(path.relative_to(store)) for path in files_in(store) if path.is_file() and any(form in path.read_bytes() for form in forms)]


class Archive(Hosts):
    """Starts each test with the files that the release `commit` has stored, and with a tracker that knows nothing."""

    commit = None
    archives = ROOT / "tests/released"
    make_sources = staticmethod(contents.make)

    def setUp(self):
        super().setUp()
        self.env["P2P_CHUNKING"] = "fixed"  # as in the stored contents, whose ids the tests compute again
        self.host = Host(self, "host")
        self.got, self.at, self.sources = self.folder / "got", self.folder / "mounted", self.folder / "sources"
        self.sources.mkdir()
        self.make_sources(self.sources)

        with tarfile.open(self.archives / f"{self.commit}.tar.xz") as archive:
            archive.extractall(self.folder)
        # Pins, seeded paths and updated copies name their folder.
        for entry in self.folder.glob("*/contents/*/holding"):
            entry.write_text(entry.read_text().replace(f"{contents.HOST_ROOT}/", f"{self.folder}/"))
        self.links = dict(line.split() for line in (self.folder / "links").read_text().splitlines())
        self.start_cluster()

    def open_store(self, name, *flags, complete, host=None):
        """Starts an agent on a stored store. Returns its contents by name, once `complete` of them are complete."""
        host = host or self.host
        host.store = self.folder / name
        host.start_agent(*flags)

        def settled():
            listed = host.listed()
            states = [entry["state"] for entry in listed.values()]
            return states.count("complete") == complete and "checking" not in states and listed

        return wait_until(settled, f"{complete} contents are complete", host.agent)

    def use_stored_key(self):
        """Replaces the tracker by one of the stored cluster."""
        self.key_flags = ("--cluster-key", self.folder / "cluster.key")
        self.tracker_flags = ("--tracker", self.tracker(*self.key_flags)[1])

    def assert_start_removes_key(self, name, *flags, complete):
        """The agent must not wait for its stop, which may be a crash."""
        store, key = self.folder / name, self.folder / "cluster.key"
        self.assertNotEqual(files_with_key(store, key), [])
        self.use_stored_key()
        self.open_store(name, *self.network_flags, *flags, complete=complete)
        wait_until(lambda: not files_with_key(store, key), "no file has the key", self.host.agent)

    def seed_again(self, name):
        """A seeder of the content under its first secret. It lies elsewhere than it did then."""
        _, link = self.seed(self.sources / name, "--chunk-size", "64KiB", "--no-agent", *self.tracker_flags)
        self.assertEqual(re.sub("/[st]=[^#]*", "", link), re.sub("/s=[^#]*", "", self.links[name]))
        return link

    def link_without_peers(self, name):
        """The stored link, with this test's empty tracker in place of its addresses."""
        return re.sub("/[st]=[^#]*", f"/t={self.tracker_flags[1]}", self.links[name])

    def use_stored_publisher(self):
        self.publisher.env["XDG_STATE_HOME"] = str(self.folder / "publisher-state")
        self.publisher.env["P2P_TEST_RECONNECT_TIME"] = "1"  # the tracker is new, and no follower has lost an earlier one

    def publish(self, *arguments, key="publisher.key"):
        """Continues the stored name `app`. Returns its link."""
        self.use_stored_publisher()
        link = self.publisher.start("publish", "app", *arguments, "--key", key, *self.tracker_flags).first_line()
        self.assertEqual(link, self.link_without_peers("app"))
        return link


class HostArchive(Archive):
    """The same for the deployments and interrupted transfers in hosts/."""

    archives = ROOT / "tests/released/hosts"
    make_sources = staticmethod(contents.make_for_hosts)

    def setUp(self):
        super().setUp()
        self.stored_key = ("--cluster-key", self.folder / "cluster.key")

    def build(self, number):
        return self.sources / contents.BUILDS[number - 1]

    def id_of(self, number):
        return re.search("[0-9a-f]{64}", self.host.run("inspect", self.build(number)).first_line())[0]

    def seed_build(self, number):
        return self.seed(self.build(number), "--no-agent")[1]

    def deploy(self, name, *arguments):
        """Returns the lines of its stdout."""
        return self.host.run("deploy", self.folder / name, *arguments).out[:-1]

    def text_of(self, path):
        return (self.folder / path).read_text()

    def assert_kept(self, name, *numbers):
        """The deployment has these builds, and the last is current."""
        *earlier, current = map(self.id_of, numbers)
        self.assertEqual(self.deploy(name, "status"), [*(f"before {each}" for each in earlier), f"current {current}"])
        for file in ("version", "server"):
            self.assertEqual((self.folder / name / "current" / file).read_bytes(), (self.build(numbers[-1]) / file).read_bytes())

    def owners(self, host=None):
        """The owners of each pinned content, by its name."""
        return {name: entry["owners"] for name, entry in (host or self.host).listed().items() if entry["pinned"]}

    def pins_of(self, name, *numbers):
        return {self.build(number).name: [f"follower of {self.folder / name}"] for number in numbers}
