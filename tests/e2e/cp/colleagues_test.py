"""Several users of one machine: project groups, each other's unfinished updates, unreadable files, and the agent's store."""

import os
import pathlib
import shutil
import signal
import subprocess
import time
import unittest

from tests.e2e.folders.archives import Archives, HostOf, needs_root
from tests.kit.harness import CORRUPT, EXISTS, FAILED, OK, USAGE
from tests.kit.hosts import MIB
from tests.kit.waiting import wait_until

PROJECT, EVERYONE = 4100, 4200
SHELL = """sh -c 'exec "$1"'"""


@needs_root
class Colleagues(Archives):
    def setUp(self):
        super().setUp()
        self.ann, self.bob = self.user(4001), self.user(4002)
        self.source, self.out = self.folder / "set", self.folder / "out"
        self.copy = self.out / "set"
        self.out.mkdir()
        self.out.chmod(0o777)
        for name in ("labels", "raw/scan"):
            self.random_file(f"set/{name}", 1000)

    def user(self, number, groups=(PROJECT,)):
        host = HostOf(self, "-".join(map(str, (number, *groups))), {"user": number, "group": EVERYONE, "extra_groups": groups, "umask": 0o002})
        host.env |= {"PATH": f"{pathlib.Path(self.shared_binary).parent}:{os.defpath}", "HOME": str(host.folder)}
        return host

    def shell(self, script):
        subprocess.run(["sh", "-ec", script], cwd=self.folder, check=True)

    def cp(self, host, *flags, code=OK, sources=(), shell=SHELL):
        process = host.start("cp", *(sources or [self.source]), f"node:{self.out}/", "--rsh", shell, *flags)
        self.assertEqual(process.wait(), code, process.error_text())
        return process.error_text()

    def names(self):
        return sorted(str(path.relative_to(self.copy)) for path in self.copy.rglob("*"))


class Groups(Colleagues):
    def setUp(self):
        super().setUp()
        self.shell(f"chown -R 4001:{PROJECT} set; chmod -R g=u,o= set; chmod g+s set set/raw")

    def groups(self, top=None):
        return {path.stat().st_gid for path in (top or self.copy, *(top or self.copy).rglob("*"))}

    def modes(self):
        return {path.stat().st_mode & 0o777 for path in (self.copy, *self.copy.rglob("*"))}

    def check_nights(self, copy, group, modes):
        """Each run after the first finds a new folder, a new file and a changed one."""
        shutil.rmtree(self.copy, ignore_errors=True)
        for flags in ((), ("--update",), ("--overwrite",), ("--update",)):
            copy(*flags)
            self.assertEqual((self.groups(), self.modes()), ({group}, modes), flags)
            self.shell("new=$(mktemp -up set); cp -a set/raw $new; cp -a set/labels $new.txt; date +%N >set/labels")

    def test_new_entries_keep_their_group(self):
        for script in ("true", "chmod -R g-s set"):
            self.shell(script)
            self.check_nights(lambda *flags: self.cp(self.ann, *flags), PROJECT, {0o770, 0o660})

    def test_another_group_gets_no_more_than_others(self):
        outsider = self.user(4001, groups=())
        self.check_nights(lambda *flags: self.cp(outsider, *flags), EVERYONE, {0o700, 0o600})
        self.cp(outsider, "--update")
        self.assertRegex(self.cp(outsider, "--update"), r"\A[^\n]* is up to date on 1 host\Z")

    def test_the_copy_of_a_setgid_folder_opens_no_later_file_to_the_primary_group(self):
        self.shell("chmod o=rx set set/raw")
        outsider = self.user(4001, groups=())
        self.check_nights(lambda *flags: self.cp(outsider, *flags), EVERYONE, {0o755, 0o600})

    def test_a_setgid_parent_gives_its_group_with_the_modes_of_the_source(self):
        self.shell("chgrp 4300 out; chmod g+s out")
        member = self.user(4001, groups=(4300,))
        self.check_nights(lambda *flags: self.cp(member, *flags), 4300, {0o770, 0o660})

    def test_an_archive_follows_the_same_rule(self):
        for host, group, modes in ((self.bob, PROJECT, {0o770, 0o660}), (self.user(4003, groups=()), EVERYONE, {0o700, 0o600})):
            def fetch(*flags):
                _, link = self.serve_archive(self.source)
                host.run("fetch", link, "-o", self.copy, *flags)
                host.run("verify", link, self.copy)
                self.stop_seeder()

            self.check_nights(fetch, group, modes)

    def test_an_outsider_reads_nothing_while_the_copy_arrives(self):
        self.shell(f"chmod -R g-s set; yes secret | head -c 2M >set/raw/scan; mkdir -m 777 {self.copy}; chown 4001 {self.copy}")
        for flags in (("--update",), ("--overwrite",), ()):
            process = self.ann.start("cp", self.source, f"node:{self.out}/", "--rsh", SHELL, "--up-limit", "2MB/s", *flags)
            while process.process.poll() is None:
                found = subprocess.run(["grep", "-rlsF", "secret", self.out], capture_output=True, user=4003, group=EVERYONE, extra_groups=())
                self.assertEqual(found.stdout, b"")
                time.sleep(0.02)
            self.assertEqual(process.wait(), OK, process.error_text())
            self.shell("yes secret $(date +%N) | head -c 2M >set/raw/scan" + "; rm -r out/set" * ("--overwrite" in flags))

    def test_the_group_goes_by_its_name_on_the_host(self):
        self.shell("chgrp -R daemon set; printf 'daemon:x:4500:\\nother:x:1:\\n' >group")
        root = self.user(0)
        for member_of, group in ((4500, 4500), (1, EVERYONE)):
            shutil.rmtree(self.copy, ignore_errors=True)
            said = self.cp(root, shell=f"unshare -m sh -c 'mount --bind {self.folder}/group /etc/group; "
                                       f"exec setpriv --reuid 4001 --groups {member_of} sh'")
            self.assertEqual((self.groups(), "not in the group daemon" in said), ({group}, group == EVERYONE))


class Updates(Colleagues):
    def setUp(self):
        super().setUp()
        self.shell(f"chgrp {PROJECT} out; chmod 2775 out; chmod -R g+w set")
        self.cp(self.ann)
        self.shell("echo new >set/raw/scan; touch -d yesterday set/labels set/raw")

    def test_a_colleagues_folder_may_be_more_closed_than_the_source(self):
        self.copy.chmod(0o2770)
        self.cp(self.bob, "--update")
        self.assertEqual(((self.copy / "raw/scan").read_text(), self.copy.stat().st_mode & 0o7777), ("new\n", 0o2770))

    def test_a_colleagues_file_becomes_executable(self):
        for name, flags in (("labels", ()), ("raw/scan", ("--archive",))):
            self.cp(self.ann, "--overwrite")
            (self.source / name).chmod(0o775)
            _, link = self._serve(("seed", self.source, *flags), None)
            self.bob.run("fetch", link, "-o", self.copy, "--update")
            self.assertEqual((self.copy / name).stat().st_mode & 0o777, 0o775)

    def test_a_colleagues_file_that_cannot_be_replaced_keeps_its_mode(self):
        self.cp(self.ann, "--update")
        (self.source / "raw/scan").chmod(0o775)
        _, link = self._serve(("seed", self.source), None)
        for mode in (0o2750, 0o3770):
            (self.copy / "raw").chmod(mode)
            self.bob.run("fetch", link, "-o", self.copy, "--update")
            self.assertFalse((self.copy / "raw/scan").stat().st_mode & 0o111)

    def test_an_unwritable_folder_can_be_left_out(self):
        self.shell("chmod g-w set/raw out/set/raw")
        self.assertRegex(self.cp(self.bob, "--update", code=FAILED), "raw/scan.*partly updated.*--except")
        self.cp(self.bob, "--update", "--except", "raw")

    def test_a_fetch_leaves_the_times_of_a_colleagues_files(self):
        _, link = self._serve(("seed", self.source, "--archive"), None)
        fetch = self.bob.start("fetch", link, "-o", self.copy, "--update")
        self.assertEqual(fetch.wait(), OK, fetch.error_text())
        self.assertIn("keep their times and modes", fetch.error_text())
        self.assertEqual((self.copy / "raw/scan").read_text(), "new\n")


class Interruptions(Colleagues):
    def test_only_a_running_update_blocks_a_colleague(self):
        self.shell(f"chgrp {PROJECT} out; chmod 2775 out; chmod -R g+w set")
        self.cp(self.ann)
        shutil.copytree(self.source, large := self.folder / "large")
        self.random_file("large/shard", 4 * MIB)
        (_, held), (_, link) = self.serve_link(large, hold_at=2 * MIB), self.serve_link(self.source / "raw")
        running, partial = self.ann.start("fetch", held, "-o", self.copy, "--update"), self.copy / ".p2p-update.p2p-partial"
        wait_until(lambda: any(partial.glob("data/*")), "the update has data", running)
        self.assert_refused(self.bob.start("fetch", link, "-o", self.copy, "--update"), (EXISTS, "another user"))
        running.stop(signal.SIGINT)
        left = sorted(partial.rglob("*"))

        self.bob.run("fetch", link, "-o", self.copy, "--overwrite")
        self.assertEqual((sorted(os.listdir(self.copy)), os.listdir(self.out)), ([partial.name, "scan"], ["set"]))
        self.assertIn("another user's unfinished download", self.cp(self.bob, "--update", "--delete"))
        self.assertEqual(sorted(partial.rglob("*")), left)
        self.cp(self.ann, "--update")
        self.assertEqual(self.names(), ["labels", "raw", "raw/scan"])


class Unreadable(Colleagues):
    def setUp(self):
        super().setUp()
        self.shell("mkdir -m 700 set/closed; touch set/closed/inner; install -m 600 set/labels set/weights; ln -s nowhere set/dangling")

    def test_the_rest_is_copied_and_nothing_deleted(self):
        self.assertIn("--skip-unreadable", self.cp(self.ann, code=FAILED))
        self.assertEqual(os.listdir(self.out), [])
        said = self.cp(self.ann, "-L", "--skip-unreadable", code=CORRUPT)
        self.assertRegex(said, "(?s)set/closed.*set/dangling.*set/weights.*skipped 3 unreadable paths")
        self.assertEqual(self.names(), ["labels", "raw", "raw/scan"])

        self.shell("touch out/set/weights out/set/surplus")
        for flags in (("--update", "--delete"), ("--overwrite",)):
            labels = self.random_file("set/labels", 10).read_bytes()
            self.cp(self.ann, "-L", "--skip-unreadable", *flags, code=CORRUPT)
            self.assertEqual((self.names(), (self.copy / "labels").read_bytes()), (["labels", "raw", "raw/scan", "surplus", "weights"], labels))

        self.shell("chmod -R a+rX set")
        self.cp(self.ann, "--skip-unreadable", "--update", "--delete")
        self.assertNotIn("surplus", self.names())

    def test_some_of_several_sources_are_skipped(self):
        self.assertIn("skipped 3", self.cp(self.ann, "-L", "--skip-unreadable", sources=sorted(self.source.iterdir()), code=CORRUPT))
        self.assertEqual(sorted(os.listdir(self.out)), ["labels", "raw"])

    def test_files_that_are_left_out_need_not_be_readable(self):
        for flags in (("--only", "/raw/"), ("--only", "scan", "--except", "closed/"), ("--except", "[cdlw]*")):
            shutil.rmtree(self.copy, ignore_errors=True)
            self.assertNotIn("warning", self.cp(self.ann, "-L", *flags))
            self.assertEqual(self.names(), ["raw", "raw/scan"])
            self.assertIn("up to date", self.cp(self.ann, "-L", "--update", "--delete", *flags))
        for pattern in ("scan", "/c*/inner", "/**/scan"):
            self.assertIn("set/closed", self.cp(self.ann, "--only", pattern, code=FAILED))
        self.assertIn("nothing in set matches", self.cp(self.ann, "--only", "/absent", code=USAGE))


if __name__ == "__main__":
    unittest.main()
