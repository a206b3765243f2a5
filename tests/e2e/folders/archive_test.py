"""Archives in mounts, in the agent and in releases: who gets their metadata, and who can read their private files."""

import json
import os
import stat
import subprocess
import unittest

from tests.e2e.folders.archives import AGENT, STRANGER, USER, Archives, HostOf, needs_root
from tests.e2e.support.random_tree import ACCESS_ACL, CAPABILITY, FILE, FOLDER, NET_RAW, Node, RandomTree, acl, snapshot, write_tree
from tests.kit.harness import OK
from tests.kit.hosts import MIB, http_get, needs_fuse, wait_release
from tests.kit.waiting import wait_until

SECRET = b"the private text"


def application():
    """Read-only folders, private files and hard links."""
    data = Node(FILE, 0o444, os.urandom(MIB), xattrs={"user.origin": b"build"})
    return {"": Node(FOLDER, 0o555), "a.key": Node(FILE, 0o600, SECRET), "closed": Node(FOLDER, 0o500),
            "closed/inner": Node(FILE, 0o644, SECRET + b" too"), "lib": Node(FOLDER, 0o555), "lib/data": data, "lib/link": data,
            "public": Node(FILE, 0o644, b"the public text")}


def privileged_application():
    return {**application(), "tool": Node(FILE, 0o6755, b"tool", owner=(1234, 4321), xattrs={CAPABILITY: NET_RAW}),
            "shared": Node(FILE, 0o640, b"by an ACL", owner=(0, USER["group"]), xattrs={ACCESS_ACL: acl(STRANGER["user"], 4)})}


def files_with(text, folder, user):
    """The names of the files below `folder` in which this user can find `text`."""
    found = subprocess.run(["grep", "-rlsF", text, folder], capture_output=True, text=True, **user)
    return sorted(os.path.basename(line) for line in found.stdout.splitlines())


class Privileges(Archives):
    def assert_unprivileged(self, folder, uid):
        for path, found in snapshot(folder).items():
            self.assertEqual((found.status.st_uid, found.status.st_mode & (stat.S_ISUID | stat.S_ISGID),
                              found.xattrs.keys() & {CAPABILITY, ACCESS_ACL}), (uid, 0, set()), path)

    @needs_root
    def test_root_gets_owners_and_privileges_only_on_request(self):
        source = write_tree(privileged_application(), self.folder / "source")
        _, link = self.serve_archive(source)
        host = HostOf(self, "host")
        host.env["P2P_SAME_OWNER"] = host.env["P2P_FETCH_SAME_OWNER"] = "true"
        host.run("deploy", host.folder / "plain", "release", link)
        self.assert_unprivileged(host.folder / "plain/releases", 0)
        del host.env["P2P_FETCH_SAME_OWNER"]
        host.run("fetch", link, "-o", host.copy)
        self.assert_unprivileged(host.copy, 0)
        host.start_agent().run("deploy", host.folder / "owned", "release", link, "--same-owner")
        self.assert_archive(source, host.folder / "owned/current", has_owners=True)
        self.assert_unprivileged(host.store, AGENT["user"])

    @needs_root
    def test_no_other_user_can_read_a_private_file_during_or_after_a_fetch(self):
        source = write_tree(application(), self.folder / "source")
        for has_agent in (False, True):
            with self.subTest(has_agent=has_agent):
                host = HostOf(self, f"host-{has_agent}")
                if has_agent:
                    host.start_agent()
                _, link = self.serve_archive(source)
                fetch = host.start("fetch", link, "-o", host.copy)
                while fetch.process.poll() is None:
                    self.assertEqual(files_with(SECRET, host.folder, USER), [])
                self.assertEqual(fetch.wait(), OK, fetch.error_text())
                self.assertEqual(files_with(SECRET, host.folder, USER), [])
                self.assertEqual(files_with(SECRET, host.folder, {}), sorted(["a.key", "inner"] * (1 + has_agent)))
                self.assertEqual(files_with("the public text", host.copy, USER), ["public"])
                self.stop_seeder()

    def test_http_refuses_private_files_and_does_not_list_them(self):
        source = write_tree(application(), self.folder / "source")
        host = HostOf(self, "host").start_agent()
        for path in (source, source / "a.key"):
            host.run("fetch", self.serve_archive(path)[1], "--store-only")
        folder, file = (f"/content/{host.listed()[name]['id']}" for name in ("source", "a.key"))
        self.assertEqual(http_get(host.http, f"{folder}/public"), (200, b"the public text"))
        self.assertEqual([each["path"] for each in json.loads(http_get(host.http, folder)[1])["files"]],
                         ["lib/data", "lib/link", "public"])
        for path in (f"{folder}/a.key", f"{folder}/closed/inner", file, f"{file}/"):
            for headers in ({}, {"Range": "bytes=0-3"}):
                self.assertEqual(http_get(host.http, path, headers)[0], 403, path)

    @needs_root
    @needs_fuse
    def test_a_mount_has_the_metadata_of_a_random_tree(self):
        for has_owners in (False, True):
            source = write_tree(RandomTree(7, has_owners).nodes, self.folder / f"source-{has_owners}")
            at = self.folder / f"mounted-{has_owners}"
            mount = HostOf(self, f"host-{has_owners}").mount(self.serve_archive(source)[1], at, *["--same-owner"] * has_owners)
            self.assert_archive(source, at, has_owners)
            for path, found in snapshot(at).items():
                self.assertEqual(found.status.st_nlink, len(found.names), path)
            self.assertEqual(mount.stop(), OK)

    @needs_root
    @needs_fuse
    def test_a_mount_for_all_users_enforces_modes_and_acls(self):
        _, link = self.serve_archive(write_tree(privileged_application(), self.folder / "source"))
        host, plain, owned = HostOf(self, "host"), self.folder / "plain", self.folder / "owned"
        mounts = host.mount(link, plain, "--allow-others"), host.mount(link, owned, "--allow-others", "--same-owner")
        self.assert_unprivileged(plain, 0)
        for folder in (plain, owned):
            self.assertEqual(files_with(SECRET, folder, {}), ["a.key", "inner"])  # the kernel has them cached now
            self.assertEqual(files_with("text", folder, STRANGER), ["public"])
        self.assertEqual(files_with("text", host.folder, STRANGER), [])
        self.assertEqual([files_with("by an ACL", folder, user) for folder in (plain, owned) for user in (STRANGER, USER)],
                         [[], [], ["shared"], []])
        self.assertEqual([mount.stop() for mount in reversed(mounts)], [OK, OK])


class Releases(Archives):
    def publish(self, nodes, number):
        if number == 1:
            self.publisher.run("keygen", "--publisher", "-o", "publisher.key")
        source = write_tree({**nodes, "version": Node(FILE, 0o644, b"%d" % number)}, self.folder / f"build-{number}")
        self.relay, self.link = self._serve(("publish", "app", source, "--archive", "--key", "publisher.key"), None)

    def current_release(self, app):
        """The folder of the last release in the history, at which `current` must point."""
        name = "releases/" + (app / "history").read_text().split()[-1]
        self.assertEqual(os.readlink(app / "current"), name)
        return app / name

    def assert_current(self, follower, host, number, build, **options):
        wait_release(follower, number)
        self.assert_archive(self.folder / f"build-{build}", self.current_release(host.folder / "app"), **options)

    def check_follower(self, has_agent):
        self.start_cluster(key=True)
        nodes, host, late = application(), HostOf(self, "host", USER), HostOf(self, "late", USER)
        flags = ("--keep", "2", *host.join_cluster(has_agent))
        self.publish(nodes, 1)
        first = host.follow(self.link, host.folder / "app", *flags)
        self.assert_current(first, host, 1, build=1)
        for number in (2, 3):
            self.stop_seeder()
            self.publish(nodes, number)
            self.assert_current(first, host, number, build=number)
            self.assertLess(self.relay.sent, MIB // 4, "the older release was not reused")
        wait_until(lambda: len(os.listdir(host.folder / "app/releases")) == 2, "release 1 is removed", first)

        self.stop_seeder()
        self.assertEqual(first.stop(), OK)
        if has_agent:
            self.assertEqual(host.agent.stop(), OK)
            host.restart_agent()
        second = host.follow(self.link, host.folder / "app", *flags)
        for number in (2, 3):
            second.wait_line(second.err, lambda line: f"serving release {number}" in line)
        late.run("fetch", self.link, "--release", "2", "-o", late.copy, *late.join_cluster(has_agent))
        self.assert_archive(self.folder / "build-2", late.copy)
        self.publisher.run("publish", "app", "--rollback", "--key", "publisher.key", *self.network_flags)
        self.assert_current(second, host, 4, build=2)
        for follower in (first, second):
            self.assertNotRegex(follower.error_text(), "corrupt|modified|cannot|not verified")

    def test_a_follower_reuses_serves_verifies_and_removes_archives(self):
        self.check_follower(has_agent=False)

    def test_the_same_with_an_agent(self):
        self.check_follower(has_agent=True)

    @needs_root
    def test_a_follower_restores_owners_on_request(self):
        self.start_cluster()
        self.publish(privileged_application(), 1)
        host = HostOf(self, "host")
        self.assert_current(host.follow(self.link, host.folder / "app", "--same-owner"), host, 1, build=1, has_owners=True)

    @needs_root
    def test_a_user_rolls_back_to_and_removes_a_release_with_files_that_only_root_can_read(self):
        host = HostOf(self, "host", USER)
        app, nodes = host.folder / "app", {**application(), "shadow": Node(FILE, 0, b"x"), "drop": Node(FOLDER, 0o311),
                                           "drop/file": Node(FILE, 0o644, b"y")}
        sources = [write_tree(each, self.folder / f"build-{i}") for i, each in enumerate((nodes, application()))]
        links = [self.serve_archive(source)[1] for source in sources]
        for link in links:
            host.run("deploy", app, "release", link)
        host.run("deploy", app, "rollback", links[1])
        self.assert_archive(sources[0], self.current_release(app))
        host.run("deploy", app, "release", links[1], "--keep", "1")
        self.assertEqual(len(os.listdir(app / "releases")), 1)


if __name__ == "__main__":
    unittest.main()
