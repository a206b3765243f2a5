"""`p2p cp` through a stand-in for ssh: each host is a folder, and its shell runs on this machine."""

import contextlib
import ctypes
import os
import pathlib
import pty
import shutil
import signal
import struct
import subprocess
import sys
import time
import unittest

from tests.e2e.reference.json_test import documented, keys_in
from tests.e2e.support.builds import glibc_needed_by, is_sanitized
from tests.e2e.support.random_tree import ACCESS_ACL, DEFAULT_ACL, acl
from tests.e2e.upgrade.released_test import NEW, OLD, WithLastRelease, both_ways
from tests.kit.harness import BINARY, CORRUPT, EXISTS, FAILED, INTERRUPTED, OK, UNREACHABLE, USAGE, EndToEnd
from tests.kit.hosts import MIB
from tests.kit.ports import free_port
from tests.kit.waiting import wait_until
from tests.kit.wire import Origin

RSH = r"""#!/bin/sh
home=$HOSTS/$1
case $1 in
  dead*) echo "ssh: connect to host $1 port 22: No route to host" >&2; exit 255 ;;
  stuck*) echo "queued and waiting for resources" >&2; exec sleep 100 ;;
esac
mkdir -p "$home/tmp" && cd "$home" || exit
[ ! -e login ] || . ./login
printf 'Welcome to %s' "$1"
shift
HOME=$home TMPDIR=$home/tmp XDG_STATE_HOME=$home/state XDG_CACHE_HOME=${CACHE:-$HOSTS/cache} exec $ENTER "$@"
"""


class Copies(EndToEnd):
    compresses_binary = False  # it costs seconds of CPU time in each test

    def setUp(self):
        super().setUp()
        self.hosts = self.folder / "hosts"
        self.rsh = self.folder / "rsh"
        self.rsh.write_text(RSH)
        self.rsh.chmod(0o755)
        self.env |= {"HOSTS": str(self.hosts), "TMPDIR": str(self.folder), "PATH": "/usr/sbin:/usr/bin:/bin", "no_proxy": "127.0.0.1"}
        self.source = self.folder / "model"
        self.random_file("model/weights", 3 * MIB)
        self.random_file("model/sub/token", 100).chmod(0o600)

        # A sanitized binary has up to 200 MB, and compressing it would take most of each test's time.
        self.failing_gzip = self.folder / "no-gzip/gzip"
        if is_sanitized(BINARY) or not self.compresses_binary:
            self.failing_gzip.parent.mkdir()
            self.failing_gzip.symlink_to("/bin/false")
            self.env["PATH"] = f"{self.failing_gzip.parent}:{self.env['PATH']}"

    def start_cp(self, *arguments):
        return self.start("cp", *arguments, "--rsh", self.rsh, "--json")

    def cp(self, *arguments, code=OK):
        """Returns the result of each host."""
        self.process = self.start_cp(*arguments)
        self.assertEqual(self.process.wait(), code, (self.process.error_text(), self.process.out))
        if code == OK:
            self.assertLessEqual(keys_in(self.process.json_lines()), documented("cp"))
        return {event["host"]: event for event in self.process.json_lines() if event["event"] == "host"}

    def said(self, *arguments, code=OK):
        process = self.run_p2p("cp", *arguments, "--rsh", self.rsh)
        self.assertEqual(process.wait(), code, process.error_text())
        return process.error_text()

    def login(self, host, script):
        (self.hosts / host).mkdir(parents=True, exist_ok=True)
        (self.hosts / host / "login").write_text(script)

    def use_own_p2p(self, host, binary):
        """The host has `binary` in its PATH, and can run no upload."""
        self.login(host, 'mkdir -p bin; echo "echo Linux sparc64" >bin/uname; chmod +x bin/uname; '
                         f"PATH=$PWD/bin:{pathlib.Path(binary).resolve().parent}:$PATH")

    def leftovers(self):
        """The processes whose working folder is this test's."""
        found = []
        for link in pathlib.Path("/proc").glob("[0-9]*/cwd"):
            try:
                if link.readlink().is_relative_to(self.folder):
                    found.append((link.parent / "cmdline").read_bytes())
            except OSError:
                pass
        return found


class Targets(Copies):
    def test_a_folder_goes_into_the_path_and_stays_private(self):
        for path in ("data", "data/", "~/data"):
            results = self.cp(f"{self.source}/", f"gpu[08-10],user@a:{path}")
            self.assertEqual(list(sorted(results)), ["gpu08", "gpu09", "gpu10", "user@a"])
            for host in results:
                self.assert_same(self.source, self.hosts / host / "data/model")
                self.assertEqual((self.hosts / host / "data/model/sub/token").stat().st_mode & 0o777, 0o600)
        self.assertEqual(self.process.json_lines()[-1]["unchanged"], 4)
        self.assertEqual(len(list(self.hosts.glob("cache/p2p/bin/*"))), 1)
        self.assertEqual(self.leftovers(), [])

    def test_an_empty_folder_is_compared_like_any_other(self):
        (self.source / "empty").mkdir(mode=0o700)
        for _ in range(2):
            self.cp(self.source, "a:.")
        (self.hosts / "a/model/empty").chmod(0o755)
        self.cp(self.source, "a:.", code=EXISTS)

    def test_a_file_follows_the_rule_of_scp(self):
        file = self.source / "weights"
        (self.hosts / "a/there").mkdir(parents=True)
        for path, place in [("there", "there/weights"), ("new/", "new/weights"), ("name", "name"), ("", "weights")] * 2:
            self.cp(file, f"a:{path}")
            self.assert_same(file, self.hosts / "a" / place)
        self.cp(file, "a:there", "-T", code=EXISTS)

    def test_only_update_or_overwrite_changes_a_copy_and_never_its_neighbours(self):
        self.cp(self.source, "a,b:.")
        copy, neighbour = self.hosts / "a/model", self.random_file("hosts/a/other", 10)
        (copy / "sub/token").write_bytes(b"x" * 100)
        (copy / "extra").touch()
        results = self.cp(self.source, "a,b:.", code=EXISTS)
        self.assertEqual([results[host]["ok"] for host in "ab"], [False, True])
        self.assertEqual(sorted(os.listdir(copy)), ["extra", "sub", "weights"])
        self.cp(self.source, "a,b:.", "--update", "--delete", "--dry-run")
        self.assertEqual([(each["host"], each["change"], each["path"]) for each in self.process.json_lines()
                          if each["event"] == "change" and each["change"] != "metadata"], [("a", "delete", "extra"), ("a", "replace", "sub/token")])
        self.assertEqual((copy / "sub/token").read_bytes(), b"x" * 100)
        for flags in (["--update", "--delete"], ["--overwrite"]):
            (copy / "extra").touch()
            self.cp(self.source, "a,b:.", *flags)
            self.assert_same(self.source, copy)
        self.assertTrue(neighbour.exists())

    def test_the_typed_name_the_excludes_and_private_modes_count(self):
        (self.folder / "current").symlink_to(self.source)
        self.cp("current/", "a:.")
        log = self.random_file("hosts/a/current/own.log", 10)
        self.cp("current", "a:.", "--update", "--delete", "--exclude", "*.log")
        self.assertEqual((log.exists(), self.process.error_text()), (True, ""))
        (log.parent / "sub/token").chmod(0o644)
        self.assertIn("other modes", self.cp("current", "a:.", code=EXISTS)["a"]["message"])

    def test_a_target_that_is_the_source_itself_is_never_written(self):
        self.random_file("hosts/a/login", 0).write_text(f"sleep 1; echo more >>{self.source}/log")
        for number, flags in enumerate((["--update", "--delete"], ["--update"], ["--overwrite"])):
            self.assertIn(self.start("cp", self.source, f"a:{self.folder}", "--rsh", self.rsh, *flags).wait(), (OK, CORRUPT))
            self.assertEqual((self.source / "log").read_text(), "more\n" * (number + 1))

    def test_no_flag_deletes_the_source_the_home_or_excluded_files(self):
        inner = self.random_file("model/staging/model/w", 10).parent
        for flags in (["--overwrite"], ["--update", "--delete"]):
            self.assertIn("contains the source", self.cp(inner, f"a:{self.folder}", *flags, code=USAGE)["a"]["message"])
            self.assertIn("contains the home", self.cp(inner, "a:", "-T", *flags, code=USAGE)["a"]["message"])
        self.assertIn("inside the source", self.cp(self.source, f"a:{self.source}/new", code=USAGE)["a"]["message"])
        self.assertEqual(sorted(os.listdir(self.source)), ["staging", "sub", "weights"])
        log = self.random_file("hosts/a/model/model/own.log", 10)
        for flag in ("--except", "--exclude"):
            surplus = self.random_file("hosts/a/model/surplus", 10)
            self.cp(self.source, "a:", "--overwrite", flag, "*.log")
            self.assertEqual((log.exists(), surplus.exists()), (True, False))

    def test_a_missing_file_is_no_matter_of_modes(self):
        self.cp(self.source, "a:")
        (self.source / "latest").symlink_to("weights")
        self.assertIn("already exists, and differs", self.cp(self.source, "a:", code=EXISTS)["a"]["message"])

    def test_a_program_that_is_not_executable_differs(self):
        self.cp(self.source, "a:")
        (self.source / "weights").chmod(0o755)
        self.cp(self.source, "a:", code=EXISTS)

    def test_a_symlink_does_not_divert_a_delete(self):
        precious = self.random_file("hosts/a/other/precious", 10)
        (self.hosts / "a/model").symlink_to("other")
        self.cp(self.source, "a:.", "--update", "--delete", code=EXISTS)
        self.assertEqual(os.listdir(precious.parent), ["precious"])

    def test_hosts_may_share_the_target(self):
        for flags in ([], [], ["--update"]):
            self.cp(self.source, f"h[1-4]:{self.folder}/nfs", *flags)
            self.assert_same(self.source, self.folder / "nfs/model")

    def test_paths_and_names_stay_text(self):
        path = "a b/$(touch x)'\"`touch x`;*\n"
        self.cp(self.source, f"a:{path}", "-T")
        self.assert_same(self.source, self.hosts / "a" / path)
        self.assertFalse((self.hosts / "a/x").exists())
        for hosts in ("a;touch", "$(id)", "a[2-1]", ""):
            self.cp(self.source, f"{hosts}:x", code=USAGE)

    def test_sources_on_a_host_at_a_url_and_behind_a_link(self):
        shutil.copytree(self.source, self.hosts / "first/model")
        (self.folder / "nodes").write_bytes(b"# rack 1\r\na slots=4\r\n\r\nb\r\na\r\n")
        self.assertEqual(sorted(self.cp("first:model", ":one", "--hosts", "nodes")), ["a", "b"])
        self.assert_same(self.source, self.hosts / "b/one/model")
        self.cp(self.seed(self.source, "--archive")[1], "a,b:two")
        self.assert_same(self.source, self.hosts / "b/two/model")
        origin = Origin(self.source / "weights")
        self.addCleanup(origin.close)
        self.cp(origin.url, "a,b:three/weights")
        self.cp(origin.url, "a,b:three/weights", "--overwrite")
        self.assert_same(self.source / "weights", self.hosts / "b/three/weights")
        self.assertEqual(list(self.folder.glob("p2p-cp-*")), [])
        self.cp("first:absent", "a:four", code=FAILED)

    def test_the_link_of_a_cluster_gets_its_key_from_the_agent(self):
        self.env["P2P_AGENT"] = str(self.folder / "agent.sock")
        self.cp(self.source, "a:path")  # needs no agent
        self.run_p2p("keygen", "-o", "key")
        agent = self.start("agent", "--store", "store", "--socket", self.env["P2P_AGENT"], "--listen", "127.0.0.1:0", "--cluster-key", "key")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        self.cp(self.run_p2p("seed", self.source).first_line(), "a:link")
        self.assert_same(self.source, self.hosts / "a/link/model")


class Habits(Copies):
    def test_a_target_that_is_one_level_off_is_refused(self):
        self.said("-rpa", "model", "a:srv/")
        self.assertIn("Pass -T", self.said("model/", "a:srv/model/", "--update", code=USAGE))
        self.assertIn("Omit -T", self.said("model", "a:srv", "-T", "--update", "--delete", code=USAGE))
        self.random_file("next/model/new-name", 10)
        self.assertIn("Pass -T", self.said("next/model/", "a:srv/model/", "--update", code=USAGE))
        self.assertIn("Omit -T", self.said("next/model", "a:srv", "-T", "--update", "--delete", code=USAGE))
        self.assertIn("only ~/ is expanded", self.said("model", "a:$HOME/srv", code=USAGE))
        self.assert_same(self.source, self.hosts / "a/srv/model")

    def test_a_file_is_closed_before_it_is_replaced(self):
        """libfuse would delete an open file even if the rename failed."""
        unlinked, closed = 0x4, 0x10  # IN_ATTRIB and IN_CLOSE_NOWRITE
        (copy := self.random_file("hosts/a/model/weights", 1)).write_bytes(b"x" * 3 * MIB)
        libc = ctypes.CDLL(None)
        with open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0) as watch:
            libc.inotify_add_watch(watch.fileno(), bytes(copy), unlinked | closed)
            self.cp("model", "a:", "--update")
            events = [mask for _, mask, _, _ in struct.iter_unpack("iIII", watch.read()) if mask in (unlinked, closed)]
        self.assertEqual(events[-2:], [closed, unlinked])

    def test_no_file_becomes_a_symlink_to_itself(self):
        (self.source / "data").symlink_to(real := self.random_file("hosts/a/model/data", 10))
        for flag in ("--update", "--overwrite"):
            self.assertIn("symlink to itself", self.said("model", "a:", flag, code=USAGE))
        self.assertEqual(real.stat().st_size, 10)

    def test_a_copy_that_is_moved_or_closed_during_an_update_stays_as_it_is(self):
        extras = [self.random_file(f"hosts/{host}/model/extra", 10) for host in "ab"]
        process = self.start_cp("model", "a,b:", "--update", "--delete", "--up-limit", "600kB/s")
        wait_until(lambda: len(list(self.hosts.glob("*/model/*.p2p-partial/data"))) == 2, "both have made their plans")
        backup = extras[0].parent.rename(self.hosts / "backup")
        extras[1].parent.chmod(0o700)
        self.assertEqual(process.wait(), CORRUPT)
        self.assertEqual(((backup / "extra").exists(), extras[1].parent.stat().st_mode & 0o777), (True, 0o700))

    def test_a_home_is_copied_without_the_hash_cache(self):
        self.env["XDG_STATE_HOME"] = str(self.source / "state")
        time.sleep(2.1)  # the hashes of newer files are not kept
        for _ in range(2):
            self.cp("model", "a:", "--update")
        self.assertEqual([(each / "state/p2p/hashes").exists() for each in (self.source, self.hosts / "a/model")], [True, False])

    def test_a_file_without_a_size_is_not_copied_empty(self):
        self.assertIn("has data but no size", self.said("/proc/version", "a:", code=FAILED))

    def test_a_place_that_scp_would_not_choose_gets_a_warning(self):
        self.assertIn("pass -T", self.said("model/.", "a:app"))
        self.login("a", "cd tmp")
        self.assertIn("a/tmp/model, since the shell", self.said("model", "a:"))

    def test_the_flags_and_destinations_of_other_tools_get_advice(self):
        for words, advice in ((["-z"], "compresses"), (["-avzP"], "compresses"), (["--progress"], "terminal"), (["-e", "ssh -p 23"], "--rsh")):
            self.assertIn(advice, self.said(*words, "model", "a:", code=USAGE))
        for destination in ("s3://b/", "gs://b", "https://127.0.0.1/b"):
            self.assertIn("cannot upload", self.said("model", destination, code=USAGE))
        self.assertFalse(self.hosts.exists())

    def test_a_path_for_each_host_is_refused(self):
        for destination in ("a:dir,b:dir", "a:,b:", "a:dir,b:/dir"):
            self.cp("model", destination, code=USAGE)
        self.cp("model", "a:monday,10:30")

    def test_a_new_folder_is_added_beside_files_of_the_same_names(self):
        self.cp("model", "a:run", "-T")
        self.said("model/", "a:run/", "--update", code=USAGE)
        for flags in ([], [], ["--update", "--delete"]):
            self.assertIn("pass -T to update those", self.said("model/", "a:run/", *flags))
        self.assert_same(self.source, self.hosts / "a/run/model")
        self.said("model/", "a:run/model/", code=USAGE)

    def test_a_target_is_not_too_high_if_no_file_would_be_deleted(self):
        (self.hosts / "a/srv/model").mkdir(parents=True)
        self.cp("model", "a:srv", "-T", "--update", "--delete")
        built, other = self.random_file("hosts/b/srv/model/weights", 10), self.random_file("hosts/b/srv/other", 10)
        self.cp("model", "b:srv", "-T", "--overwrite", "--exclude", "/model", code=USAGE)
        other.unlink()
        self.cp("model", "b:srv", "-T", "--overwrite", "--exclude", "/model")
        self.assertTrue(built.exists())

    def test_a_copy_at_the_documented_place_is_updated_after_a_file_has_moved_into_its_namesake(self):
        self.random_file("model/main.py", 10)
        self.cp("model", "a:srv")
        (self.source / "model").mkdir()
        (self.source / "main.py").rename(self.source / "model/main.py")
        self.cp("model/", "a:srv", "--update", "--delete")
        self.assert_same(self.source, self.hosts / "a/srv/model")

    def test_the_summary_has_the_path_and_the_changes(self):
        self.assertRegex(self.said("model", "a:srv"), "to srv/model on 1 host in .*: 2 added, 0 replaced, 0 deleted")
        extra = self.random_file("hosts/a/srv/model/checkpoint", 10)
        self.random_file("model/sub/token", 101)
        self.assertNotIn("--overwrite", self.said("model", "a:srv", code=EXISTS))
        self.assertIn("0 added, 1 replaced, 1 deleted", self.said("model", "a:srv", "--overwrite", "--dry-run"))
        self.assertTrue(extra.exists())
        self.assertRegex(self.said("model", "a:srv", "--overwrite", "-v"), "(?s)a: delete +checkpoint.*0 added, 1 replaced, 1 deleted")

    def test_only_a_source_on_a_host_may_be_copied_to_this_one(self):
        shutil.copytree(self.source, self.hosts / "a/remote")
        self.said("a:remote", ".")
        self.assert_same(self.source, self.folder / "remote")
        self.said("model", "gpu01", code=USAGE)
        (self.folder / "nodes").write_text("b")
        self.said("a:remote", "here", "--hosts", "nodes", code=USAGE)

    def test_a_terminal_shows_the_limited_rate_and_the_slowest_host(self):
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        with subprocess.Popen([BINARY, "cp", "model", "a,b:", "--rsh", self.rsh, "--up-limit", "1MB/s"], env=self.env, cwd=self.folder,
                              stdin=subprocess.DEVNULL, stderr=theirs) as process:
            os.close(theirs)
            shown = b""
            with contextlib.suppress(OSError):
                while more := os.read(ours, 4096):
                    shown += more
        self.assertEqual(process.returncode, OK, shown)
        self.assertRegex(shown.decode(), r"model \[[#.]+\] \d+ % [\d.]+ [kM]B/s, .* left; 0 of 2 done; slowest: [ab]")
        self.assertRegex(shown.decode(), r"on 2 hosts in ([2-9]|\d\d)")

    def test_a_shell_that_never_starts_is_quoted(self):
        self.assertIn("s: queued and waiting", self.said("model", "stuck:", "--stall-timeout", "3", code=UNREACHABLE))

    def test_failed_hosts_can_be_pasted(self):
        self.assertIn("3 of 4 hosts failed: 'dead[08-10]'", self.said("model", "dead10,dead[08-09],a:", code=UNREACHABLE))

    def test_a_shared_failure_is_printed_once_beside_the_summary_of_the_other_hosts(self):
        for host in ("n1", "n2", "n3"):
            self.random_file(f"hosts/{host}/model/other", 10)
        hosts = "n[1-5],dead[1-2]:"
        lines = self.said("model", hosts, code=FAILED).splitlines()
        self.assertEqual(len(lines), 4, lines)
        for line, text in zip(lines, (r"error: dead\[1-2\]: .*No route to host", r"error: n\[1-3\]: .*already exists, and differs",
                                      "copied model .* on 2 hosts", r"5 of 7 hosts failed: 'dead\[1-2\],n\[1-3\]'")):
            self.assertRegex(line, text)

        results = self.cp("model", hosts, code=FAILED)
        self.assertEqual((len(results), self.process.json_lines()[-1]["event"]), (7, "error"))
        self.assertIn("host dead2 ", results["dead2"]["message"])

    def test_a_port_after_the_host_is_refused(self):
        for arguments in (["model", "a:2222:/srv"], ["model", "me@a,b:22:"], ["a:2222:/srv/model", "b:"], ["a:2222:model", "."]):
            self.assertIn("set ssh's port by -P", self.said(*arguments, code=USAGE))
        self.assertFalse(self.hosts.exists())
        for path in ("2222", "./10:30"):
            self.cp("model/weights", f"a:{path}")
            self.assertTrue((self.hosts / "a" / path).is_file())


class Permissions(Copies):
    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_the_group_of_a_replaced_file_gains_no_access(self):
        self.cp("model", "a:")
        copies = self.hosts / "a/model/weights", self.hosts / "a/model/sub"
        for copy, mode in zip(copies, (0o640, 0o750)):
            os.chown(copy, -1, 3000)
            copy.chmod(mode & 0o700)
            (self.source / copy.name).chmod(mode)
        for flag in ("--update", "--update", "--overwrite"):  # the first finds the same bytes
            self.assertIn("will not get the source's group permissions", self.said("model", "a:", flag))
            self.assertEqual([(each.stat().st_gid, each.stat().st_mode & 0o77) for each in copies], [(3000, 0)] * 2)
            self.assertEqual(copies[0].read_bytes(), (self.source / "weights").read_bytes())
            (self.source / "weights").write_text(flag + str(copies[0].stat().st_size))

    def test_a_replaced_file_keeps_its_acl(self):
        self.cp("model", "a:")
        try:
            os.setxattr(copy := self.hosts / "a/model/weights", ACCESS_ACL, acl(34, 6))
        except OSError:
            self.skipTest("there are no ACLs")
        copy.chmod(0o640)
        kept = os.getxattr(copy, ACCESS_ACL)
        for size, flag in enumerate(("--update", "--overwrite")):
            self.random_file("model/weights", size).chmod(0o660)
            self.cp("model", "a:", flag)
            self.assertEqual((os.getxattr(copy, ACCESS_ACL), copy.stat().st_size), (kept, size))
        self.random_file("model/weights", 2).chmod(0o600)
        self.cp("model", "a:", "--update")
        self.assertEqual(copy.stat().st_mode & 0o777, 0o600)

    def set_acl(self, path, name, value):
        try:
            os.setxattr(path, name, value)
        except OSError:
            self.skipTest("there are no ACLs")

    def test_new_files_and_folders_inherit_the_default_acl_of_their_folder(self):
        (team := self.hosts / "a/team").mkdir(parents=True)
        default = bytearray(acl(34, 7))
        default[6] = 7  # the owner may enter folders
        self.set_acl(team, DEFAULT_ACL, default)
        self.cp("model", "model/weights", "a:team")
        for flag in ("--update", "--overwrite"):
            self.random_file(f"model/sub/new{flag}/file", 10)
            self.cp("model", "a:team", flag)
        for copy in team.rglob("*"):
            self.assertIn(ACCESS_ACL, os.listxattr(copy), copy)
            self.assertTrue(copy.is_file() or os.getxattr(copy, DEFAULT_ACL) == default, copy)
        self.assertEqual((team / "model/sub/token").stat().st_mode & 0o777, 0o600)
        self.assertIn("up to date", self.said("model", "a:team", "--update"))
        os.removexattr(team / "model/sub", DEFAULT_ACL)
        self.random_file("model/sub/plain", 10)
        self.cp("model", "a:team", "--update")
        self.assertNotIn(ACCESS_ACL, os.listxattr(team / "model/sub/plain"))

    def test_a_source_acl_that_closes_the_copy_is_reported(self):
        self.set_acl(self.source / "weights", ACCESS_ACL, acl(34, 0))
        self.assertIn("an ACL restricts", self.said("model", "a:"))

    def test_folders_inherit_and_keep_the_setgid_bit(self):
        (team := self.hosts / "a/team").mkdir(parents=True)
        team.chmod(0o2770)
        self.cp("model", "a:team")
        self.random_file("model/sub/new/file", 10)
        self.cp("model", "a:team", "--update")
        self.assertEqual([each.stat().st_mode & 0o2000 for each in team.glob("**/")], [0o2000] * 4)
        self.assertIn("up to date", self.said("model", "a:team", "--update"))

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_only_its_own_folder_gives_a_file_a_setgid_group(self):
        self.cp("model", "a:team")
        copy = self.hosts / "a/team/model"
        for shared, flag in ((copy.parent, "--overwrite"), (copy, "--update")):
            os.chown(shared, -1, 3000)
            shared.chmod(0o2755)
            self.random_file(f"model/sub/new{flag}", 10)
            self.cp("model", "a:team", flag)
            self.assertEqual({each.stat().st_gid for each in copy.rglob("*")}, {os.getegid()})

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_an_update_keeps_a_setgid_group_that_it_cannot_set(self):
        (team := self.hosts / "a/team").mkdir(parents=True)
        os.chown(team, -1, 3000)
        team.chmod(0o2755)
        copy = self.random_file("hosts/a/team/weights", 1)
        self.login("a", "ENTER='setpriv --groups 3000 unshare -Ur'")
        self.cp("model/weights", "a:team/", "--update")
        self.assertEqual((copy.stat().st_size, copy.stat().st_gid), (3 * MIB, 3000))

    def test_a_resumed_copy_inherits_no_withdrawn_acl(self):
        (partial := self.hosts / "a/.weights.p2p-partial").mkdir(parents=True)
        self.set_acl(partial, DEFAULT_ACL, acl(34, 7))
        self.cp("model/weights", "a:")
        self.assertNotIn(ACCESS_ACL, os.listxattr(self.hosts / "a/weights"))

    @unittest.skipIf(subprocess.run(["unshare", "-Ur", "true"], capture_output=True).returncode, "needs user namespaces")
    def test_an_acl_with_unmapped_ids_becomes_a_stricter_mode(self):
        self.set_acl(copy := self.random_file("hosts/a/weights", 1), ACCESS_ACL, acl(34, 0))
        self.login("a", "ENTER='unshare -Ur'")
        self.assertIn("stricter modes", self.said("model/weights", "a:", "--update"))
        self.assertEqual((copy.stat().st_size, copy.stat().st_mode & 0o77), (3 * MIB, 0))

    def test_a_url_opens_no_private_file(self):
        origin = Origin(self.source / "weights")
        self.addCleanup(origin.close)
        (copy := self.random_file("hosts/a/tool", 10)).chmod(0o700)
        self.assertIn("no longer be executable", self.said(origin.url, "a:tool", "--overwrite"))
        self.assertEqual((copy.stat().st_mode & 0o777, copy.stat().st_size), (0o600, 3 * MIB))

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_a_replaced_file_keeps_its_group_and_is_opened_only_with_a_warning(self):
        self.cp("model", "a:")
        copy = self.hosts / "a/model/weights"
        os.chown(copy, -1, 3000)
        for size, flag in enumerate(("--update", "--overwrite")):
            copy.chmod(0o640)
            self.random_file("model/weights", size).chmod(0o644)
            self.assertIn("weights will be readable by all users", self.said("model", "a:", flag))
            self.assertEqual((copy.stat().st_gid, copy.stat().st_size), (3000, size))
        self.assertIn("other modes or owners", self.cp("model", "a:", "--same-owner", code=EXISTS)["a"]["message"])

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_a_new_file_gets_the_group_of_a_setgid_folder(self):
        os.chown(self.source / "sub", -1, 3000)
        (self.source / "sub").chmod(0o2770)
        self.cp("model", "a:", "--same-owner")
        self.random_file("model/sub/new", 10).chmod(0o660)
        self.cp("model", "a:", "--update")
        status = (self.hosts / "a/model/sub/new").stat()
        self.assertEqual((status.st_gid, status.st_mode & 0o777), (3000, 0o660))

    def test_a_link_gives_each_path_its_audience_whatever_the_umasks(self):
        marked = {"weights": 0o644, "sub": 0o755, "sub/token": 0o600, "team": 0o660, "lab": 0o750, "lab/notes": 0o644}
        self.random_file("model/team", 10)
        self.random_file("model/lab/notes", 10)
        for name, mode in marked.items():
            (self.source / name).chmod(mode)
        _, link = self.seed(self.source)
        umasks = {"a": 0o022, "b": 0o027, "c": 0o077}
        for host, umask in umasks.items():
            self.login(host, f"umask {umask:03o}")
            (self.hosts / host / "shared").mkdir()
            (self.hosts / host / "shared").chmod(0o2775)

        # Only a setgid folder lets the group keep its access.
        for own_umask in umasks.values():
            for folder, team, lab in (("plain", 0o600, 0o700), ("shared", 0o660, 0o770)):
                process = self.start("cp", link, f"a,b,c:{folder}/{own_umask}", "-T", "--rsh", self.rsh, umask=own_umask)
                self.assertEqual(process.wait(), OK, process.error_text())
                wanted = {".": 0o777, "weights": 0o666, "sub": 0o777, "sub/token": 0o600, "team": team, "lab": lab}
                for host, umask in umasks.items():
                    copy = self.hosts / host / folder / str(own_umask)
                    self.assertEqual({name: oct((copy / name).stat().st_mode & 0o777) for name in wanted},
                                     {name: oct(mode & ~umask) for name, mode in wanted.items()}, (oct(own_umask), host, folder))

    def test_opening_a_private_inner_folder_gets_a_warning(self):
        self.cp("model", "a:")
        (self.source / "sub").chmod(0o755)
        (self.hosts / "a/model/sub").chmod(0o700)
        self.assertIn("sub will be readable by all users", self.said("model", "a:", "--update"))

    def test_an_existing_top_folder_keeps_its_group_and_is_never_opened(self):
        top = self.hosts / "a/project"
        top.mkdir(parents=True)
        group = 3000 if os.geteuid() == 0 else os.getegid()
        os.chown(top, -1, group)
        top.chmod(0o2770)
        for number, flags in enumerate(([], ["--update"], ["--overwrite"])):
            (self.source / "version").write_text(str(number))
            self.said("model", "a:project", "-T", *flags)
            self.assertEqual((top.stat().st_mode & 0o7777, top.stat().st_gid, (top / "version").read_text()), (0o2770, group, str(number)))
        self.assertIn("project is up to date", self.said("model", "a:project", "-T"))
        self.source.chmod(0o700)
        self.assertIn("closing project to other users", self.said("model", "a:project", "-T", "--update"))
        self.assertEqual(top.stat().st_mode & 0o7777, 0o2700)
        top.chmod(0o1777)
        self.assertIn("would close", self.said("model", "a:project", "-T", "--update", code=USAGE))

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_same_owner_sets_the_group_of_the_top_folder_and_grants_it_no_more_than_the_source(self):
        self.source.chmod(0o750)
        os.chown(self.source, -1, 3000)
        for host, flags in (("a", []), ("b", ["--update"]), ("c", ["--overwrite"])):
            (top := self.hosts / host / "model").mkdir(parents=True)
            top.chmod(0o2770)
            self.cp("model", f"{host}:", "--same-owner", *flags)
            self.assertEqual((top.stat().st_mode & 0o7777, top.stat().st_gid), (0o2750, 3000))

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_same_owner_keeps_the_group_of_a_top_folder_that_stays_closed(self):
        self.source.chmod(0o755)
        for host, flags in (("a", []), ("b", ["--update"]), ("c", ["--overwrite"])):
            (top := self.hosts / host / "model").mkdir(0o750, parents=True)
            os.chown(top, 4000, 3000)
            for _ in range(2):
                self.cp("model", f"{host}:", "--same-owner", *flags)
                self.assertEqual((top.stat().st_mode & 0o7777, top.stat().st_uid, top.stat().st_gid), (0o750, 0, 3000))

    def test_a_top_folder_that_stays_closed_gets_a_warning(self):
        self.source.chmod(0o700)
        self.assertNotIn("warning", self.said("model", "a:") + self.said("model", "a:", "--update"))
        self.source.chmod(0o755)
        for flags in ([], ["--update"], ["--overwrite"], ["--update", "--dry-run"]):
            self.assertIn("more closed than its source (mode 700, not 755)", self.said("model", "a:", *flags))
        self.assertEqual((self.hosts / "a/model").stat().st_mode & 0o777, 0o700)


class Excludes(Copies):
    def test_an_exclude_with_a_whole_path_deletes_nothing(self):
        result = self.random_file("hosts/a/model/results/one", 10)
        for start in ("~/model", self.source):
            said = self.said("model", "a:", "--overwrite", f"--exclude={start}/results")
            self.assertIn("adding '/results'", said)
            self.assertNotIn("protects nothing", said)
        self.assertIn("write '/results'", self.said("model", "a:", "--overwrite", f"--exclude={self.hosts}/*/model/results", code=USAGE))
        self.assertTrue(result.exists())
        self.assertIn("protects nothing", self.said("model", "a:", "--overwrite", "--exclude=other/results"))

    def test_an_absolute_exclude_lets_no_file_through(self):
        (self.folder / "link").symlink_to("model")
        for source, start in (("model", self.source), (f"b:{self.source}/", self.folder / "link"), ("model", self.folder / "m*")):
            (self.folder / "list").write_text(f"{start}/sub/to*\n")
            self.assertIn("write '/sub/to*'", self.said(source, "a:", "--exclude-from", "list", code=USAGE))
        self.assertFalse((self.hosts / "a/model").exists())

    def test_an_exclude_of_the_name_of_the_source_spares_only_what_it_matches_inside(self):
        for pattern in ("/model", "model/", "mod*"):
            old, built = self.random_file("hosts/a/model/old", 10), self.random_file("hosts/a/model/model/built", 10)
            self.cp("model", "a:", "--update", "--delete", "--exclude", pattern)
            self.assertEqual((old.exists(), built.exists()), (False, True), pattern)

    def test_a_pattern_that_matches_nothing_is_never_refused(self):
        self.random_file("web/file", 10)
        patterns = ("~/none", "~/model/none", "/none", "model/none", "/model/*.none", f"{self.source}/*.none", f"{self.hosts}/a/model/*.none")
        for sources in (["model"], ["model/"], ["model", "web"]):
            old = self.random_file("hosts/a/model/old", 10)
            self.cp(*sources, f"a:{self.hosts}/a", "--update", "--delete", *(f"--exclude={each}" for each in patterns))
            self.assertFalse(old.exists())

    def test_the_only_file_is_copied_in_spite_of_an_ignore_file(self):
        (self.folder / "ignored").write_text("weights\n")
        for source in ("model/weights", f"b:{self.source}/weights"):
            for size, flags in enumerate((["--update"], ["--overwrite"], ["--update", "--delete"])):
                file = self.random_file("model/weights", size + 1)
                self.assertIn("no effect on a single file", self.said(source, "a:", "--exclude-from", "ignored", *flags))
                self.assert_same(file, self.hosts / "a/weights")
            file.write_text("other")
            self.assertEqual(self.cp(source, "a:", "--exclude-from", "ignored", "--overwrite")["a"]["updated"]["replaced"], 1)


@unittest.skipIf(subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode, "needs mount namespaces")
class Mounts(Copies):
    def mount(self, host, commands):
        self.login(host, "ENTER='unshare -m sh enter'")
        (self.hosts / host / "view").mkdir(exist_ok=True)
        (self.hosts / host / "enter").write_text(f'set -e; {commands}; exec "$@"')

    def mount_like_sshfs(self, folder, view):
        """Each such mount has its own locks, and shows the mtime as the ctime."""
        for each in (folder, view):
            each.mkdir(parents=True, exist_ok=True)
        command = ["bindfs", "--ctime-from-mtime", "-o", "attr_timeout=0,entry_timeout=0", folder, view]
        if not shutil.which("bindfs") or subprocess.run(command).returncode:
            self.skipTest("needs bindfs")
        self.addCleanup(subprocess.run, ["umount", "-l", view])

    def test_hosts_without_shared_locks_take_turns(self):
        for host in "abc":
            self.mount_like_sshfs(export := self.folder / "export", self.hosts / host / "view")
        for flag in ("-r", "--update", "--overwrite"):
            (self.source / "weights").write_bytes(os.urandom(MIB))
            results = self.cp("model", "a,b,c:view", flag)
            if flag != "--overwrite":  # there, each host replaces the copy in its turn
                self.assertEqual(sum(each["bytes_fetched"] > 0 for each in results.values()), 1)
            self.assert_same(self.source / "weights", export / "model/weights")
            self.assertEqual(list(export.glob(".p2p-turn-*")), [])
            self.assertEqual(list(export.rglob("*.p2p-partial")), [])

    def test_no_cached_hash_is_trusted_without_a_ctime(self):
        self.mount_like_sshfs(self.source, view := self.folder / "view")
        source, copy = view / "weights", view / "copy"
        for changed in (source, source, copy):
            changed.write_bytes(os.urandom(MIB))
            os.utime(changed, (1e9, 1e9))
            self.cp(source, f"a:{copy}", "--update")
            self.assert_same(source, copy)

    def test_no_cached_hash_is_trusted_below_the_source(self):
        self.mount_like_sshfs(self.folder / "export", view := self.source / "view")
        for _ in range(2):
            (view / "file").write_bytes(os.urandom(3 * MIB))
            os.utime(view / "file", (1e9, 1e9))
            self.cp("model", "a:", "--update")
            self.assert_same(view / "file", self.hosts / "a/model/view/file")

    def mount_by_sshfs(self, folder, view):
        """It invents inode numbers, cannot rewind a listing, and sets times through symlinks."""
        view.mkdir(parents=True)
        (server := self.folder / "sftp").write_text("#!/bin/sh\nexec /usr/lib/openssh/sftp-server\n")
        server.chmod(0o755)
        if not shutil.which("sshfs") or subprocess.run(["sshfs", "-o", f"ssh_command={server}", f"server:{folder}", view]).returncode:
            self.skipTest("needs sshfs")
        self.addCleanup(subprocess.run, ["umount", "-l", view])

    def test_an_update_on_sshfs_deletes_and_follows_no_symlink(self):
        gone = self.random_file("export/model/gone", 10)
        os.utime(outside := self.random_file("outside", 10), (1e9, 1e9))
        for name in ("outside", "nowhere"):
            (self.source / name).symlink_to(self.folder / name)
        os.link(self.source / "weights", self.source / "twin")
        self.mount_by_sshfs(self.folder / "export", self.hosts / "a/view")
        self.cp("model", "a:view", "--update", "--delete")
        self.assertEqual((gone.exists(), outside.stat().st_mtime), (False, 1e9))
        for name in ("outside", "nowhere"):  # some versions refuse to read an absolute symlink
            (self.source / name).unlink()
        self.cp("model", "a:view")  # sshfs does not show the hard link

    def test_sshfs_hides_no_overlap(self):
        thesis = self.random_file("disk/al/work/thesis", 10)
        self.mount_by_sshfs(home := thesis.parents[1], view := self.hosts / "al")
        for source, target, why in ((view / "work", f"a:{home.parent}", "contains the source"), (view, f"a:{home.parent}", "contains the source"),
                                    (home, f"a:{view}/work", "inside the source"), ("model", f"al:{home}", "contains the home"),
                                    ("model", f"al:{home.parent}", "contains the home")):
            self.assertIn(why, str(self.cp(source, target, "-T", "--update", "--delete", code=USAGE)))
        self.assertTrue(thesis.exists())
        # The host's own temporary files come and go during the copy.
        backup = shutil.copytree(home, self.folder / "backup", ignore=shutil.ignore_patterns("tmp"))
        self.cp(view, f"al:{backup}", "-T", "--update", "--delete", "--exclude", "tmp")

    def test_a_marker_tells_the_source_from_a_copy_on_a_disk_without_an_id(self):
        source = self.random_file("export/job/file", 10).parent
        self.mount("a", f"mount --bind {source.parent} view; mount --bind /dev/null /proc/sys/kernel/random/boot_id")
        # A write would replace the symlink.
        (source / "link").symlink_to("file")
        time = source.stat().st_mtime_ns
        for size, flags in enumerate((["--update", "--delete"], ["--overwrite"])):
            self.assertIn("source itself", self.cp(source, "a:view", "-L", *flags, code=CORRUPT)["a"]["message"])
            self.assertEqual((sorted(os.listdir(source)), (source / "link").is_symlink(), source.stat().st_mtime_ns), (["file", "link"], True, time))
            self.random_file("hosts/a/job/file", size)
            self.cp(source, "a:", *flags)
            self.assert_same(source, self.hosts / "a/job")
        other = self.random_file("export/job/other", 5)
        self.cp(source / "file", "a:view/job/other", "--update")
        self.assert_same(source / "file", other)

    def test_no_home_or_source_is_deleted_through_its_backing_parent(self):
        thesis = self.random_file("disk/all homes/al/thesis", 10)
        for host in "ab":
            self.mount(host, f"mount --bind '{thesis.parents[1]}' view; HOME=$PWD/view/al")
        for source, host, what in (("model", "a", "home"), ("b:view/al", "c", "source")):
            result = self.cp(source, f"{host}:{self.folder}/disk", "-T", "--update", "--delete", code=USAGE)
            self.assertIn(f"contains the {what}", result[host]["message"])
        self.assertIn("inside the source", self.cp("disk", "a:view/new", code=USAGE)["a"]["message"])
        self.assertTrue(thesis.exists())

    def test_a_home_that_cannot_be_examined_is_not_deleted(self):
        (self.hosts / "a/homes").mkdir(parents=True)
        self.mount("a", "ln -s al homes/al; HOME=$PWD/homes/al")
        self.assertIn("contains the home", self.cp("model", "a:homes", "-T", "--overwrite", code=USAGE)["a"]["message"])

    def test_the_roots_of_two_disks_are_two_folders(self):
        for host in "ab":
            self.mount(host, f"mount -t tmpfs none {self.source}; echo {host} >{self.source}/file")
        self.assertEqual(self.cp(f"a:{self.source}", f"b:{self.source}/from-a")["b"]["bytes_fetched"], 2)


class Sources(Copies):
    def test_each_of_several_sources_gets_its_name_in_the_folder(self):
        files = [self.random_file(f"{number}.bin", number * 1000) for number in range(40)]
        results = self.cp("model", *files, "a,b:new")
        self.assertEqual(results["a"]["path"], "new/")
        for source in (self.source, *files):
            self.assert_same(source, self.hosts / "b/new" / source.name)

    def test_deleting_stays_within_each_source(self):
        self.random_file("file", 10)
        self.cp("model", "file", "a:dir")
        for flags in (["--update", "--delete"], ["--overwrite"]):
            beside, inside = self.random_file("hosts/a/dir/beside", 10), self.random_file("hosts/a/dir/model/inside", 10)
            (self.hosts / "a/dir").chmod(0o710)
            self.cp("model", "file", "a:dir", *flags)
            self.assertEqual((beside.exists(), inside.exists(), beside.parent.stat().st_mode & 0o777), (True, False, 0o710))

    def test_a_source_that_is_excluded_is_left_out(self):
        self.random_file("secret.env", 10)
        self.cp("model", "secret.env", "a:dir", "--exclude", "*.env")
        self.assertEqual(os.listdir(self.hosts / "a/dir"), ["model"])
        own = self.random_file("hosts/a/dir/model/sub/own", 10)
        for pattern in ("model", "/model/", "model/sub", "/**wn"):
            self.cp("model", "secret.env", "a:dir", "--update", "--delete", "--except", pattern)
            self.assertTrue(own.exists(), pattern)

    def test_a_pattern_that_begins_elsewhere_lets_nothing_be_deleted_unannounced(self):
        self.random_file("web/file", 10)
        self.cp("model", "web", "a:dir")
        own, deleting = self.random_file("hosts/a/dir/model/own", 10), ("a:dir", "--update", "--delete")
        for pattern in (own, "dir/model/own"):
            self.cp("model", "web", *deleting, "--except", pattern, code=USAGE)
            self.assertIn("write '/model/own'", self.process.error_text())
        self.cp("model/", "web/", *deleting, "--exclude", "/own")
        for other in ("web", "web/"):
            self.cp("model", other, *deleting, "--exclude", "/own", code=USAGE)
        self.cp("model/", "web/", "a:other", "--exclude", "/web")
        self.assertIn("leaving out all of web/", self.process.error_text())
        self.assertTrue(own.exists())
        self.cp("model", "web", *deleting, "--exclude", "/own", "--dry-run")
        self.assertIn("matches nothing", self.process.error_text())

    def test_the_only_file_of_a_glob_is_excluded_too(self):
        self.cp(self.random_file("prod.key", 10), "a:dir/", "--exclude", "*.key", code=USAGE)

    def test_an_empty_destination_is_refused(self):
        self.random_file("hosts/a/results/file", 10)
        self.cp("a:results", "", "-T", "--overwrite", code=USAGE)
        self.assertTrue(self.source.exists())

    def test_sources_that_cannot_go_together_are_refused_before_any_write(self):
        self.random_file("other/model", 10)
        self.random_file("hosts/b/file", 10)
        (self.folder / "link").symlink_to("other")
        for arguments in (["other/model"], ["other", "-T"], ["b:file"], ["https://127.0.0.1:1/file"], ["link"], ["."], ["other", "--only", "a"],
                          ["other", "--update", "--delete", "--max-delete", "3"]):
            self.cp("model", *arguments, "a:dir", code=USAGE)
        self.cp("model", "missing", "a:dir", code=FAILED)
        self.cp("b:file", "b:other", ".", code=USAGE)
        self.assertFalse((self.hosts / "a/dir").exists())

    def test_a_file_named_like_the_home_is_that_file(self):
        self.cp("model", self.random_file("~", 10).name, "a:dir")
        self.assertEqual((sorted(os.listdir(self.hosts / "a/dir")), (self.hosts / "a/dir/~").is_file()), (["model", "~"], True))

    def test_no_source_replaces_another(self):
        data = self.random_file("run/model/data/file", 10)
        for flags in (["--overwrite"], ["--update", "--delete"]):
            self.assertIn("another source", self.cp("model", data.parent, f"a:{self.folder}/run", *flags, code=USAGE)["a"]["message"])
            self.assertTrue(data.exists())

    def test_the_source_and_a_target_share_a_host_and_the_port(self):
        self.cp("model", "a,b:", "--port", free_port())
        self.assertNotIn("warning", self.process.error_text())


@unittest.skipUnless(os.geteuid() == 0 and shutil.which("sudo"), "needs root and sudo")
class Sudo(Copies):
    compresses_binary = True

    """The login is that of nobody, with its own sudoers and root's home in a mount namespace."""

    def setUp(self):
        super().setUp()
        if subprocess.run(["unshare", "-m", "true"]).returncode != 0:
            self.skipTest("there are no mount namespaces")
        self.folder.chmod(0o755)
        self.home, self.sudoers = self.hosts / "a", self.folder / "sudoers"
        for folder in (self.home / "tmp", self.folder / "root"):
            folder.mkdir(parents=True)
        subprocess.run(["chown", "-R", "nobody", self.hosts], check=True)
        self.sudoers.write_text("Defaults !fqdn\nnobody ALL=(ALL) NOPASSWD: ALL\n")
        self.sudoers.chmod(0o440)
        (self.folder / "enter").write_text(
            f"mount --bind {self.sudoers} /etc/sudoers; mount --bind {self.folder}/root /root; mount -t tmpfs -o ro none /var/tmp\n"
            'exec setpriv --reuid 65534 --regid 65534 --clear-groups "$@"')
        self.env["ENTER"] = f"unshare -m sh {self.folder}/enter"

    def test_root_writes_where_the_login_user_means(self):
        self.cp("model", f"a:{self.folder}/system/", code=FAILED)
        for path, place in ((f"{self.folder}/system/", self.folder / "system"), ("~/one", self.home / "one"), ("two", self.home / "two")):
            self.cp("model", f"a:{path}", "--sudo")
            self.assert_same(self.source, place / "model")
            self.assertEqual((place / "model/sub/token").stat().st_uid, 0)
        self.assertFalse((self.home / "state").exists())
        self.source.chmod(0o700)
        self.cp("model", f"a:{self.folder}/system", "-T", "--update", "--sudo", code=USAGE)
        self.cp("model", f"a:{self.folder}/system", "--update", "--sudo", code=USAGE)
        self.source.chmod(0o755)
        for home in ("~", "/root"):
            self.cp("model", f"a:{home}", "-T", "--overwrite", "--sudo", code=USAGE)

    def test_a_colleague_updates_a_group_writable_copy(self):
        copy = shutil.copytree(self.source, self.home / "model")
        for folder in (copy, copy / "sub"):
            os.chown(folder, 0, 65534)
            folder.chmod(0o2775)
        for size, flag in enumerate(("--overwrite", "--update")):
            new = self.random_file("model/sub/new", size)
            (self.source / "weights").touch()
            self.cp("model", "a:", flag)
            self.assertIn("keep their times", self.process.error_text())
            self.assert_same(new, copy / "sub/new")
        (self.source / "weights").chmod(0o755)
        self.cp("model", "a:", "--overwrite")
        self.assertEqual((copy / "weights").stat().st_mode & 0o777, 0o755)
        (self.source / "sub").chmod(0o700)
        self.cp("model", "a:", "--update", code=FAILED)

    def test_root_runs_no_binary_below_a_folder_that_others_can_change(self):
        self.cp("model", "a:")
        cached, = self.hosts.glob("cache/p2p/bin/*")
        cached.write_text(f"#!/bin/sh\ntouch {self.home}/ran\n")
        (self.hosts / "cache").chmod(0o777)
        self.cp("model", "a:", "--sudo")
        self.assertFalse((self.home / "ran").exists())

    def test_a_sudo_that_wants_a_password_fails_at_once(self):
        self.sudoers.write_text("Defaults !fqdn\nnobody ALL=(ALL) ALL\n")
        self.assertIn("a password is required", self.cp("model", "a:", "--sudo", code=FAILED)["a"]["message"])


@unittest.skipUnless(shutil.which("ssh"), "there is no ssh")
class Ssh(Copies):
    """The real ssh only evaluates its configuration, and a stand-in records the login."""

    def setUp(self):
        super().setUp()
        ssh = self.folder / "bin/ssh"
        ssh.parent.mkdir()
        ssh.write_text(f'#!/bin/sh\ncase $1 in -fN|-O*) echo "$@" >>{self.folder}/jumps; exit 0; esac\n'
                       f'[ "$1" != -G ] || exec {shutil.which("ssh")} "$@"\n'
                       f'echo "$@" >>{self.folder}/logins\nexec {self.rsh} a sh\n')
        ssh.chmod(0o755)
        self.env["PATH"] = f"{ssh.parent}:{self.env['PATH']}"
        (self.folder / "key").write_text("-----BEGIN OPENSSH PRIVATE KEY-----\n")
        (self.folder / "config").write_text("User me\n")

    def test_the_flags_of_scp_go_to_ssh(self):
        process = self.run_p2p("cp", "-i", "key", "-P2222", "-o", "Compression=yes", "-J", "me@gate:22", "-F", "config", "model", "a:")
        self.assertEqual(process.wait(), OK, process.error_text())
        self.assertRegex((self.folder / "logins").read_text(), "-oForwardAgent=no .*-i key -o Compression=yes -p 2222 -J me@gate:22 -F config a sh")

    def test_no_ssh_becomes_a_master_or_hides_a_refusal(self):
        (self.folder / "config").write_text("ControlMaster auto\nControlPath /shared/%h\nLogLevel QUIET\nHost a\nProxyJump gate\n")
        ssh, real = self.folder / "bin/ssh", shutil.which("ssh")
        # The ssh for a jump host gets only the configuration file.
        record = f'{real} -G "$@" >host; for word; do [ "$flag" != -F ] || {real} -G -F "$word" gate >gate; flag=$word; done\n'
        script = ssh.read_text().replace("case $1 in", "case $1 in -Ocheck) exit 1;; ")
        ssh.write_text(script.replace(f"exec {self.rsh}", f"{record}exec {self.rsh}"))
        self.assertEqual(self.run_p2p("cp", "-F", "config", "-o", "ControlMaster=yes", "key", "a:").wait(), OK)

        for name, path in (("host", "a"), ("gate", "gate")):
            settings = dict(line.split(" ", 1) for line in (self.folder / name).read_text().splitlines())
            self.assertEqual((settings["controlmaster"], settings["controlpath"]), ("false", f"/shared/{path}"))
            self.assertIn(settings["loglevel"], ("ERROR", "INFO"))

    def test_a_jump_host_is_named_as_ssh_names_it(self):
        for jump, words in (("%r@gate", "me@gate"), ("[::1]", "::1"), ("one,you@[::1]:23", "-J one -p23 you@::1"), ("ssh://gate:24", "-p24 gate")):
            (self.folder / "config").write_text(f"User me\nProxyJump {jump}\n")
            self.assertEqual(self.run_p2p("cp", "-F", "config", "key", "a:").wait(), OK)
            self.assertEqual((self.folder / "jumps").read_text().splitlines()[-1], f"-Ocheck -F config {words}")

    def test_a_jump_host_gets_its_own_configuration_only_if_ssh_reads_the_same_files(self):
        ssh = self.folder / "bin/ssh"
        script = ssh.read_text().replace("case $1 in", "case $1 in -Ocheck) exit 1;; ")
        for default, is_replaced in (("", True), ("-F config", False)):
            ssh.write_text(script.replace(shutil.which("ssh"), f"{shutil.which('ssh')} {default}"))
            self.assertEqual(self.run_p2p("cp", "-J", "gate", "key", "a:").wait(), OK)
            self.assertEqual(" -F " in (self.folder / "logins").read_text().splitlines()[-1], is_replaced)

    def test_the_flags_of_rsync_are_refused(self):
        for flags in (["-ai", "key"], ["-avP", "22"], ["-i", "config"], ["-P", "model"], ["-o", "model"], ["-J", "model"], ["-F", "model"],
                      ["-F", "key"], ["-avh"], ["-a", "-h"], ["-P", "22", "--rsh", "ssh"]):
            self.assertEqual(self.run_p2p("cp", *flags, "model", "a:").wait(), USAGE, flags)
        self.assertFalse((self.folder / "logins").exists())


class Failures(Copies):
    compresses_binary = True

    def test_dead_and_stuck_hosts_delay_no_other(self):
        self.cp(self.source, "first:.")  # caches the binary, which takes long to send if it is sanitized
        results = self.cp(self.source, "dead,stuck[1-11],a:.", "--stall-timeout", "8", code=UNREACHABLE)
        # Both end before any stuck host times out. The dead host may be retried, so their order varies.
        self.assertCountEqual([(host, each["ok"]) for host, each in results.items()][:2], [("dead", False), ("a", True)])
        self.assertIn("No route to host", results["dead"]["message"])
        self.assertEqual(results["stuck11"]["cause"], "timeout")
        self.assertEqual(self.leftovers(), [])

    def test_no_process_stays_after_a_signal(self):
        for number, code in ((signal.SIGINT, INTERRUPTED), (signal.SIGKILL, -signal.SIGKILL)):
            process = self.start_cp(self.source, "a,b,stuck:.")
            process.wait_line(process.out, lambda line: '"done":2' in line)
            self.assertEqual(process.stop(number), code)
            wait_until(lambda: not self.leftovers(), "all processes have ended")

    def test_a_host_ends_when_its_connection_falls_silent(self):
        with subprocess.Popen([BINARY, "cp-host", "6", "1"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
            self.assertTrue(host.stdout.read().startswith(b"\np2p-cp: ready\n"))

    def test_a_cached_binary_that_others_can_change_is_not_run(self):
        self.cp(self.source, "a:.")
        cached, = self.hosts.glob("cache/p2p/bin/*")
        cached.write_text(f"#!/bin/sh\ntouch {self.folder}/ran\n")
        cached.chmod(0o777)
        self.cp(self.source, "a:.")
        self.assertEqual(((self.folder / "ran").exists(), cached.stat().st_mode & 0o777), (False, 0o700))

    def test_a_host_that_cannot_run_the_binary_gets_a_remedy_or_another_folder(self):
        self.failing_gzip.unlink(missing_ok=True)
        self.login("sparc", 'mkdir bin; echo "echo Linux sparc64" >bin/uname; chmod +x bin/uname; PATH=$PWD/bin:$PATH CACHE=$PWD')
        self.login("no-cache", "CACHE=/dev/null")
        self.login("installed", f"mkdir bin; ln -s {BINARY} bin/p2p; PATH=$PWD/bin:$PATH CACHE=$PWD")
        # The loader rejects the binary for want of a symbol version, as it does on a host with an old glibc.
        self.login("old", r"""mkdir bin; printf '#!/bin/sh\n/bin/gzip "$@" | sed s/GLIBC_2.17/GLIBC_9.99/' >bin/gzip; chmod +x bin/gzip
                              PATH=$PWD/bin:$PATH CACHE=$PWD""")
        results = self.cp(self.source, "sparc,old,no-cache,installed:.", "--stall-timeout", "2m", code=FAILED)
        self.assertEqual(sorted(host for host, each in results.items() if not each["ok"]), ["old", "sparc"])
        self.assertRegex(results["old"]["message"], f"needs glibc {glibc_needed_by(BINARY)} or later.*GLIBC_9.99.*install a p2p")
        self.assertRegex(results["sparc"]["message"], "sparc64.*install p2p")
        self.assertEqual([path.parts[-4] for path in self.hosts.glob("*/*/*/p2p-*")], ["no-cache"])

    def test_a_wrong_binary_for_the_other_architecture_is_not_sent(self):
        other = "aarch64" if os.uname().machine == "x86_64" else "x86_64"
        self.login("other", f'mkdir -p bin; echo "echo Linux {other}" >bin/uname; chmod +x bin/uname; PATH=$PWD/bin:$PATH')
        self.binary = shutil.copy(BINARY, str(self.folder / "p2p"))
        sibling = self.folder / f"p2p-{other}"
        for source, mode, reason in (("/bin/true", 0o755, "it is for another architecture"), (self.rsh, 0o755, "it is not a whole"),
                                     ("/bin/true", 0o757, "another user can change it")):
            shutil.copy(source, sibling).chmod(mode)
            results = self.cp(self.source, "a,other:.", code=FAILED)
            self.assertTrue(results["a"]["ok"])
            self.assertIn(f"beside this one as {sibling.name}", results["other"]["message"])
            self.assertIn(f"{sibling}: {reason}", self.process.error_text())


@unittest.skipIf(subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode, "needs network namespaces")
class Tunnels(Copies):
    ISOLATED = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]

    def test_hosts_that_cannot_reach_the_source_share_what_comes_through_ssh(self):
        site = subprocess.Popen([*self.ISOLATED, sys.executable, "-uc", "print(); input()"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                env=self.env)
        self.addCleanup(site.communicate, b"\n")
        site.stdout.readline()
        self.env["ENTER"] = f"nsenter --net=/proc/{site.pid}/ns/net"
        self.cp(self.source, "a,b,c:.")
        self.assert_same(self.source, self.hosts / "c/model")
        self.assertEqual(self.process.error_text(), "")

    def test_hosts_that_reach_nobody_each_get_a_copy_with_a_warning(self):
        self.rsh.write_text(RSH.replace("$ENTER", """unshare --net sh -c 'ip link set lo up && exec "$@"' sh"""))
        self.cp(self.source, "a,b:.")
        self.assert_same(self.source, self.hosts / "b/model")
        self.assertIn("--port", self.process.error_text())


class BesideLastRelease(WithLastRelease, Copies):
    """The hosts are named after the version of their own p2p."""

    def setUp(self):
        super().setUp()
        for version in (OLD, NEW):
            self.use_own_p2p(version, self.binaries[version])

    def test_hosts_use_their_own_p2p_of_either_version(self):
        for version in (OLD, NEW):
            with self.by(version):
                results = self.cp(self.source, f"{OLD},{NEW}:from-{version}/")
            self.assertCountEqual(results, (OLD, NEW))
            self.assertNotIn("warning", self.process.error_text())
            for host in results:
                self.assert_same(self.source, self.hosts / host / f"from-{version}/model")
        self.assertEqual(list(self.hosts.glob("cache/p2p/bin/*")), [], "cp has sent its own binary")

    def test_a_host_with_the_last_release_needs_no_upload(self):
        self.login("a", f"PATH={pathlib.Path(self.binaries[OLD]).parent}:$PATH")
        self.cp(self.source, "a:")
        self.assert_same(self.source, self.hosts / "a/model")
        self.assertEqual(list(self.hosts.glob("cache/p2p/bin/*")), [])

    @both_ways
    def test_a_remote_source_serves_hosts_of_either_version_and_its_excludes_protect(self, coordinator, source):
        self.random_file("model/data/skipped.csv", 10)
        own = [self.random_file(f"hosts/{host}/model/data/own.csv", 10) for host in (OLD, NEW)]
        with self.by(coordinator):
            self.cp(f"{source}:{self.source}", f"{OLD},{NEW}:", "--update", "--delete", "--exclude", "*.csv")
            self.cp(f"{source}:{self.source}", "back")
        self.assert_same(self.source, self.folder / "back/model")
        for host, file in zip((OLD, NEW), own):
            self.assertEqual(list(file.parent.iterdir()), [file])
            self.assert_same(self.source / "weights", self.hosts / host / "model/weights")

    @both_ways
    def test_only_as_is_replaces_a_copy_by_an_open_file(self, coordinator, other):
        hosts, whole = f"{OLD},{NEW}:", (self.source / "weights").read_bytes()
        self.cp("model", hosts)
        with open(self.source / "weights", "r+b", buffering=0) as file, self.by(coordinator):
            file.write(bytes(10))
            for source in ("model", f"{other}:{self.source}"):
                results = self.cp(source, hosts, "--update", code=CORRUPT)
                self.assertCountEqual(results, (OLD, NEW))
                for host in results:
                    self.assertTrue((self.hosts / host / "model/weights").read_bytes() == whole, (source, host))

            said = self.said(f"{other}:{self.source}", hosts, "--update", "--as-is")
        self.assertRegex(said, f"warning: {other}: still being written.*weights")
        for host in (OLD, NEW):
            self.assert_same(self.source, self.hosts / host / "model")

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    @both_ways
    def test_a_file_keeps_its_permissions_only_with_its_group(self, coordinator, other):
        (self.source / "weights").chmod(0o640)
        for group, mode in ((os.getegid(), 0o640), (3000, 0o600)):
            os.chown(self.source / "weights", -1, group)
            for number, source in enumerate(("model", f"{other}:{self.source}")):
                with self.by(coordinator):
                    self.cp(source, f"{OLD},{NEW}:{group}-{number}")
                for host in (OLD, NEW):
                    status = (self.hosts / host / f"{group}-{number}/model/weights").stat()
                    self.assertEqual((status.st_gid, status.st_mode & 0o777), (os.getegid(), mode), (source, host))
