"""`p2p cp` of a folder that a job is writing to."""

import contextlib
import ctypes
import itertools
import mmap
import os
import shutil
import struct
import subprocess
import threading
import time
import uuid

from tests.e2e.cp.cp_test import Copies
from tests.kit.harness import CORRUPT, EXISTS, FAILED, OK, USAGE
from tests.kit.hosts import MIB, files_in
from tests.kit.waiting import wait_until


@contextlib.contextmanager
def running(step, pause):
    """Calls step(1), step(2), ... in the background."""
    stop = threading.Event()

    def repeat():
        for number in itertools.count(1):
            step(number)
            if stop.wait(pause):
                return

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


class Jobs(Copies):
    def setUp(self):
        super().setUp()
        self.env["XDG_STATE_HOME"] = str(self.folder / "state")
        # Too large for a snapshot in the first round, and no multiple of a chunk.
        self.checkpoint = self.random_file("model/a.ckpt", 2 * MIB + 1000)

    def copy_with_change(self, change, *arguments, code=OK, after='"progress"', late="ab"):
        """Runs `change` after the scan, and before the late hosts have logged in. Returns the result of each host."""
        (gate := self.folder / "gate").unlink(missing_ok=True)
        for host in late:
            self.login(host, f"until [ -e {gate} ]; do sleep 0.1; done")
        self.process = self.start_cp(*arguments)
        self.process.wait_line(self.process.out, lambda line: after in line)
        change()
        gate.touch()
        self.assertEqual(self.process.wait(), code, (self.process.error_text(), self.process.out[-3:]))
        self.assertEqual(list(self.hosts.rglob("*.p2p-part*")), [])
        return {event["host"]: event for event in self.process.json_lines() if event["event"] == "host"}

    def rewrite(self):
        self.checkpoint.write_bytes(os.urandom(self.checkpoint.stat().st_size + 777))


class Changes(Jobs):
    def test_a_rewritten_file_arrives_on_all_hosts_and_deletions_follow(self):
        os.link(self.checkpoint, self.source / "sub/best.ckpt")
        self.source.chmod(0o750)
        for flags in ([], ["--update", "--delete"], ["--overwrite"]):
            self.copy_with_change(self.rewrite, "model", "a,b:", *flags)
            self.assertEqual(self.process.error_text(), "")
            for host in "ab":
                self.assert_same(self.source, copy := self.hosts / host / "model")
                self.assertEqual((copy.stat().st_mode & 0o777, (copy / "a.ckpt").stat().st_nlink), (0o750, 2))
                (copy / "surplus").touch()
            self.rewrite()

    def test_a_single_file_and_several_sources(self):
        for folder, others in (("one", []), ("two", ["model/sub", "model/weights"])):
            self.copy_with_change(self.rewrite, self.checkpoint, *others, f"a,b:{folder}/")
            self.assert_same(self.checkpoint, self.hosts / "b" / folder / "a.ckpt")
        self.assert_same(self.source, self.hosts / "a/two")

    def test_hosts_may_share_the_target(self):
        self.copy_with_change(self.rewrite, "model", f"a,b:{self.folder}/nfs")
        self.assert_same(self.source, self.folder / "nfs/model")

    def test_a_host_that_was_done_gets_the_same_version_as_a_late_one(self):
        self.copy_with_change(self.rewrite, "model", "a,b:", after='"done":1', late="b")
        self.assert_same(self.hosts / "a/model", self.hosts / "b/model")

    def test_a_later_round_changes_no_copy_without_update(self):
        self.cp("model", "a:")
        before = self.checkpoint.read_bytes()
        results = self.copy_with_change(self.rewrite, "model", "a,b:", after='"done":1', late="b", code=EXISTS)
        self.assertEqual((results["b"]["ok"], (self.hosts / "a/model/a.ckpt").read_bytes() == before), (True, True))

    def test_a_vanished_file_is_left_out_and_nothing_is_deleted(self):
        results = self.copy_with_change(self.checkpoint.unlink, "model", "c:", late="c", code=CORRUPT)
        self.assertIn("model/a.ckpt, which vanished", results["c"]["message"])
        self.assert_same(self.source, self.hosts / "c/model")
        self.random_file("model/a.ckpt", 2 * MIB)
        self.copy_with_change(self.checkpoint.unlink, "model", "a,b:", "--update", "--delete", "--as-is")
        self.assertIn("leaving out model/a.ckpt", self.process.error_text())
        self.assertEqual(self.process.json_lines()[-1]["bytes"], sum(path.stat().st_size for path in files_in(self.source) if not path.is_symlink()))
        self.assert_same(self.source, self.hosts / "a/model")

        kept = self.random_file("hosts/a/model/best.ckpt", 10)
        for flags in (["--update", "--delete"], ["--overwrite"]):
            self.random_file("model/a.ckpt", 2 * MIB)
            (self.source / "sub/token").write_text(flags[0])
            results = self.copy_with_change(lambda: self.checkpoint.rename(self.source / kept.name), "model", "a,b:", *flags, code=CORRUPT)
            self.assertIn("withheld 1 deletion", results["a"]["message"])
            self.assertEqual((kept.exists(), results["b"]["ok"], (kept.parent / "sub/token").read_text()), (True, False, flags[0]))
            (self.source / kept.name).unlink()

    def test_as_is_accepts_a_vanished_source_unless_it_is_the_only_one(self):
        for folder, flags, code in (("one", [], CORRUPT), ("two", ["--as-is"], OK)):
            self.random_file("model/a.ckpt", 2 * MIB)
            self.copy_with_change(self.checkpoint.unlink, self.checkpoint, "model/sub", f"a:{folder}", *flags, code=code)
            self.assertEqual(os.listdir(self.hosts / "a" / folder), ["sub"])
        self.copy_with_change((self.source / "weights").unlink, "model/weights", "a:dir", "--as-is", code=CORRUPT)

    def test_a_change_in_the_middle_keeps_the_data_that_has_arrived(self):
        for flags in ([], ["--overwrite"], ["--update"]):
            (self.source / "weights").write_bytes(os.urandom(8 * MIB))
            self.rewrite()
            process = self.start_cp("model", "a:", "--up-limit", "3MB/s", *flags)
            wait_until(lambda: any(each.get("bytes_verified", 0) > 5 * MIB for each in process.json_lines()), "half has arrived")
            self.rewrite()
            self.assertEqual(process.wait(), OK, process.error_text())
            self.assert_same(self.source / "weights", self.hosts / "a/model/weights")
            self.assertLess(process.json_lines()[-2]["bytes_fetched"], 13 * MIB)
            self.assertEqual(list(self.hosts.rglob("*.p2p-part*")), [])


class Writers(Jobs):
    def test_a_log_and_a_status_file_cost_nothing_else(self):
        status = self.source / "status.json"
        status.write_text("0" * 100)
        with open(self.checkpoint, "ab", buffering=0) as log:
            def step(number):
                log.write(b"step\n")
                status.write_text(str(number % 10) * 100)

            with running(step, 0.02):
                at_start = self.checkpoint.stat().st_size
                results = self.cp("model", "a,b:", "--up-limit", "5MB/s")
                self.assertRegex(self.process.error_text(), r"\A.*still being written.*: model/a.ckpt\Z")
                self.cp("model", f"a:{self.folder}")  # the source itself

        self.assert_same(copy := self.hosts / "a/model", self.hosts / "b/model")
        self.assertTrue(self.checkpoint.read_bytes().startswith((copy / "a.ckpt").read_bytes()))
        self.assertGreaterEqual((copy / "a.ckpt").stat().st_size, at_start)
        self.assertRegex((copy / "status.json").read_text(), r"^(\d)\1{99}$")
        self.assertLess(results["a"]["bytes_fetched"], 6 * MIB)

    def test_a_file_that_is_never_whole_is_named_and_keeps_its_earlier_copy(self):
        earlier, surplus = self.random_file("hosts/a/model/a.ckpt", 10), self.random_file("hosts/a/model/surplus", 10)
        with open(self.checkpoint, "r+b") as file, running(lambda n: os.pwrite(file.fileno(), os.urandom(100), n % 2 * MIB), 0.01):
            results = self.cp("model", "a,b:", "--overwrite", code=CORRUPT)
            self.cp("model", "c:", "--except", "*.ckpt")
        self.assertRegex(results["a"]["message"], "except model/a.ckpt, which kept changing; withheld 1 deletion")
        self.assertEqual((earlier.stat().st_size, surplus.exists()), (10, True))
        self.checkpoint.unlink()
        for host in "bc":
            self.assert_same(self.source, self.hosts / host / "model")

    def test_a_half_saved_file_replaces_no_longer_copy_but_a_restarted_appended_log_does(self):
        (log := self.source / "train.log").write_text("step\n" * 100)
        self.cp("model", "a:")
        copy, whole = self.hosts / "a/model", self.checkpoint.read_bytes()
        with open(self.checkpoint, "wb", buffering=0) as file, open(log, "ab", buffering=0) as restarted:
            restarted.truncate(0)
            file.write(bytes(MIB))
            restarted.write(b"start\n")
            for arguments in (["model", "a:", "--overwrite"], [self.checkpoint, "a:model/", "--update"]):
                self.assertIn("a.ckpt", self.cp(*arguments, code=CORRUPT)["a"]["message"])
                self.assertEqual(((copy / "a.ckpt").read_bytes() == whole, (copy / log.name).read_text()), (True, "start\n"))
        self.cp("model", "a:", "--update")
        self.assert_same(self.source, copy)

    def test_a_file_that_is_rewritten_longer_with_the_same_ends_before_its_hash_is_not_cut(self):
        read, closed = 0x1, 0x10  # IN_ACCESS and IN_CLOSE_NOWRITE
        old, events = self.checkpoint.read_bytes(), []
        new = old[:4096] + os.urandom(len(old) - 8192) + old[-4096:] + os.urandom(MIB)
        self.login("a", f"until [ -e {self.folder}/gate ]; do sleep 0.1; done")
        libc = ctypes.CDLL(None)

        def has_been_examined():
            events.extend(mask for _, mask, _, _ in struct.iter_unpack("iIII", watch.read() or b""))
            return read in events and closed in events[events.index(read):]

        # The scan hashes nothing while it waits for a whole version of the other file.
        with (open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0) as watch, open(self.source / "weights", "r+b") as other,
              running(lambda _: os.pwrite(other.fileno(), os.urandom(100), 0), 0.01)):
            libc.inotify_add_watch(watch.fileno(), bytes(self.checkpoint), read | closed)
            process = self.start_cp("model", "a:")
            wait_until(has_been_examined, "the scan has noted the size and the ends", process)
            self.checkpoint.write_bytes(new)
        (self.folder / "gate").touch()
        self.assert_fetched(process, self.source, self.hosts / "a/model")

    def test_a_write_through_a_mapping_is_noticed(self):
        with open(self.checkpoint, "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
            mapped.write(b"the page is dirty from now on")
            time.sleep(0.05)
            self.copy_with_change(lambda: mapped.write(b"and the times stay"), "model", "a:", code=CORRUPT)
        self.assert_same(self.source, self.hosts / "a/model")


@contextlib.contextmanager
def growing(path, mode, block, first=1):
    with open(path, mode, buffering=0) as file:
        file.write(block * first)
        with running(lambda _: file.write(block), 0.01):
            yield


class GoodCopies(Jobs):
    def test_a_half_saved_checkpoint_replaces_no_copy_of_any_length(self):
        self.cp("model", "a:")
        copy, whole = self.hosts / "a/model/a.ckpt", self.checkpoint.read_bytes()
        for length in (len(whole), len(whole) + MIB):
            with open(self.checkpoint, "wb", buffering=0) as file:
                file.write(whole[:-1] + bytes([whole[-1] ^ 1]))
                file.truncate(length)
                for arguments in (["model", "a,b:", "--update"], ["model", "a:", "--overwrite"], [self.checkpoint, "a:model/", "--overwrite"]):
                    (self.source / "sub/token").write_text(arguments[1])
                    self.assertRegex(self.cp(*arguments, code=CORRUPT)["a"]["message"], "kept the earlier copy of (model/)?a.ckpt")
                    self.assertTrue(copy.read_bytes() == whole)
            self.assertEqual((copy.parent / "sub/token").read_text(), "a:")
        self.cp("model", "a,b:", "--update")
        self.assert_same(self.source, copy.parent)

    def test_open_text_extends_its_copy_on_each_host_that_has_its_start(self):
        for host, text in (("a", "1,new\n" * 50_000), ("b", "1,old\n"), ("c", "")):
            self.random_file(f"hosts/{host}/model/job.log", 0).write_text(text)
        with growing(self.source / "job.log", "wb", b"1,new\n", first=60_000):
            results = self.cp("model", "a,b,c,d:", "--update", "--delete", code=CORRUPT)
        self.assertEqual([host for host, each in results.items() if not each["ok"]], ["b"])
        self.assertEqual((self.hosts / "b/model/job.log").read_text(), "1,old\n")
        for host in "acd":
            self.assertRegex((self.hosts / host / "model/job.log").read_text(), r"\A(1,new\n){60000,}\Z")

    def test_a_binary_open_file_fails_a_new_copy_too(self):
        with open(self.checkpoint, "wb", buffering=0) as file:
            file.write(bytes(10))
            self.assertRegex(self.cp("model", "a:", code=CORRUPT)["a"]["message"], "open for writing, and binary.*model/a.ckpt")
            self.cp("model", "a:excluded", "--exclude", "*.ckpt")
        self.assert_same(self.source, self.hosts / "a/model")

    def test_a_half_saved_checkpoint_stops_all_deletions(self):
        for flags in (["--update", "--delete"], ["--overwrite"]):
            kept = [self.random_file(f"hosts/a/model/{path}", 10) for path in ("1.pt", "step0/a.pt", "step0/config")]
            gone = [self.random_file(f"hosts/{host}/model/old.bin", 10) for host in "ab"]
            with growing(self.source / "2.pt.tmp", "wb", bytes(5000)), growing(self.source / "events.bin", "ab", bytes(5000)):
                results = self.cp("model", "a,b:", *flags, code=CORRUPT)
            self.assertRegex(results["a"]["message"], "withheld 5 deletions, since a program is writing model/2.pt.tmp ")
            self.assertEqual([path for path in kept + gone if not path.exists()], [])

            (self.source / "2.pt.tmp").rename(self.source / "2.pt")
            self.cp("model", "a,b:", *flags)
            self.assert_same(self.source, self.hosts / "a/model")

    def test_a_checkpoint_that_is_left_out_still_spares_the_last_whole_one(self):
        (self.source / "step2").mkdir()
        for flags in (["--exclude", "*.tmp"], ["--except", "*.tmp"], ["--only", "*.npz", "--only", self.checkpoint.name]):
            self.random_file("model/step2/state.npz.tmp", 10)
            last = self.random_file("hosts/a/model/1.npz", 10)
            self.cp("model", "a:", "--update", "--delete", *flags, code=CORRUPT)
            self.assertTrue(last.exists())

            whole = self.random_file("model/3.npz", 10)
            self.cp("model", "a:", "--update", "--delete", *flags)
            self.assertFalse(last.exists())
            whole.unlink()

    def test_stderr_stops_no_deletion_but_only_extends_its_copy(self):
        log, copy = self.source / "log.txt", self.hosts / "a/model/log.txt"
        for flags, text, code in ((["--update", "--delete"], "first\n", OK), (["--overwrite"], "first\nmore\n", OK),
                                  (["--overwrite"], "a second run\n", CORRUPT)):
            old = self.random_file("hosts/a/model/step1/merges.txt", 10)
            log.write_text(text)
            with open(log, "r+b") as file:
                job = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=file, stderr=file)
            with job:
                self.cp("model", "a:", *flags, code=code)
            self.assertFalse(old.parent.exists())
            self.assertEqual(copy.read_text() == text, code == OK)

    def test_a_dry_run_lists_each_change_once_and_warns_of_withheld_deletions(self):
        self.cp("model", "a:")
        kept = self.random_file("hosts/a/model/old.bin", 10)
        flags = ("--update", "--delete", "--exclude", "*.bak")
        with growing(self.source / "2.csv", "wb", b"1,2\n"):
            self.cp("model", "a:", *flags, "--dry-run")
            changes = [(line["change"], line["path"]) for line in self.process.json_lines() if line["event"] == "change"]
            self.assertCountEqual(changes, [("metadata", "./"), ("add", "2.csv")])
            self.assertRegex(self.process.error_text(), "would withhold 1 deletion, .*model/2.csv")
            self.assertIn("model/2.csv", self.cp("model", "a:", *flags, code=CORRUPT)["a"]["message"])
        self.assertNotIn("nothing in model matches", self.process.error_text())
        self.assertTrue(kept.exists())

    def test_a_rotated_log_and_an_idle_open_file_arrive(self):
        (log := self.source / "access").write_text("GET\n" * 100)
        self.cp("model", "a:")
        with open(log, "ab") as rotated, open(self.checkpoint, "r+b") as idle:
            rotated.truncate(0)
            idle.truncate(MIB)
            os.utime(self.checkpoint, (0, time.time() - 601))
            self.cp("model", "a:", "--update", "--delete")
        self.assert_same(self.source, self.hosts / "a/model")

    def test_files_that_are_left_out_may_vanish(self):
        for number in range(3000):
            (self.source / f"sub/{number}").touch()

        def churn(number):
            (self.source / f"z{number}.tmp").touch()
            (self.source / f"z{number - 1}.tmp").unlink(missing_ok=True)

        with running(churn, 0.001):
            surplus = self.random_file("hosts/a/model/surplus", 10)
            self.cp("model", "a:", "--update", "--delete", "--except", "*.tmp")
        self.assertFalse(surplus.exists())

    def test_every_warning_of_a_remote_source_arrives(self):
        for number in range(300):
            (self.source / f"link{number}").symlink_to("nowhere")
        self.login("a", "exec 2>/dev/null")  # as if stderr came too late
        self.assertEqual(self.said(f"a:{self.source}", "copy", "-L", code=FAILED).count("skip it with --exclude"), 300)


class EditorsAndLocks(Jobs):
    def test_an_open_swap_file_fails_nothing(self):
        names = (".train.py.swp", "sub/.token.swo", ".notes.kate-swp")
        files = [self.enterContext(open(self.source / name, "w+b", buffering=0)) for name in names]
        for flags in ([], ["--update", "--delete"], ["--overwrite"]):
            for file in files:
                os.pwrite(file.fileno(), b"b0VIM 9.0\0" + os.urandom(4086), 0)
            self.cp("model", "a:", *flags)
            self.assertEqual(self.process.error_text(), "")
            self.assert_same(self.source, self.hosts / "a/model")
            for name in ("old.py", ".old.py.swp"):
                self.random_file(f"hosts/a/model/{name}", 10)

    def test_a_lock_fails_nothing_if_it_keeps_and_spares_nothing(self):
        with open(self.source / "job.lock", "wb"), open(self.source / "sub/LOCK", "wb"):
            for flags in ([], ["--update", "--delete"], ["--overwrite"]):
                self.cp("model", "a:", *flags)
                self.assertEqual(self.process.error_text(), "")
                self.assert_same(self.source, self.hosts / "a/model")
                self.random_file("hosts/a/model/old.py", 10)
            self.cp("model/job.lock", "a:", "--update")

    def test_an_empty_open_file_spares_only_its_extension(self):
        for flags in (["--update", "--delete"], ["--overwrite"]):
            last = self.random_file("hosts/a/model/step1/1.pt", 10)
            gone = [self.random_file(f"hosts/{host}/model/old.py", 10) for host in "ab"]
            with open(self.source / "2.pt", "wb"):
                results = self.cp("model", "a,b:", *flags, code=CORRUPT)
            self.assertRegex(results["a"]["message"], r"withheld \d deletion.*\.pt")
            self.assertEqual((results["b"]["ok"], last.exists(), [path.exists() for path in gone]), (True, True, [False] * 2))

    def test_an_empty_open_file_replaces_no_data_unless_it_is_appended_to(self):
        self.cp("model", "a:")
        copy, whole = self.hosts / "a/model/a.ckpt", self.checkpoint.read_bytes()
        with open(self.checkpoint, "wb"):
            for arguments in (["model", "a,b:", "--update"], ["model", "a,b:", "--overwrite"], [self.checkpoint, "a,b:model/", "--update"]):
                results = self.cp(*arguments, code=CORRUPT)
                self.assertRegex(results["a"]["message"], "kept the earlier copy of (model/)?a.ckpt")
                self.assertEqual((results["b"]["ok"], copy.read_bytes() == whole), (True, True))

        with open(self.checkpoint, "ab"):
            self.cp("model", "a:", "--update")
        self.assertEqual(copy.read_bytes(), b"")


class AsIs(Jobs):
    ADVICE = "--as-is .* may replace or delete the last whole checkpoint"

    def test_an_open_event_file_withholds_no_deletion(self):
        (self.folder / "config").write_text("[cp]\nas-is = true\n")
        events, mirror = self.source / "friday.events", ("model", "a:", "--update", "--delete")
        old = self.random_file("hosts/a/model/monday/monday.events", 10)
        with growing(events, "wb", bytes(5000)):
            self.assertRegex(self.said(*mirror, "--dry-run"), f"would withhold .*{self.ADVICE}")
            self.assertRegex(self.said(*mirror, code=CORRUPT), f"withheld .*{self.ADVICE}")
            self.assertTrue(old.exists())

            for flags, variable in ((["--as-is"], ""), (["--config", "config"], ""), ([], "1")):
                self.random_file("hosts/a/model/monday/monday.events", 10)
                self.env["P2P_CP_AS_IS"], at_start = variable, events.stat().st_size
                self.assertRegex(self.said(*mirror, *flags), "warning: .*still being written.*model/friday.events")
                self.assertFalse(old.parent.exists())
                self.assertGreaterEqual((self.hosts / "a/model" / events.name).stat().st_size, at_start)

    def test_a_restarted_file_replaces_a_longer_copy(self):
        metrics, copy = self.source / "metrics.csv", self.hosts / "a/model/metrics.csv"
        for flag in ("--update", "--overwrite"):
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(whole := b"1,old\n" * MIB)
            with growing(metrics, "wb", b"2,new\n", first=1000):
                self.assertRegex(self.said("model", "a:", flag, code=CORRUPT), f"earlier copy of model/metrics.csv, .*{self.ADVICE}")
                self.assertTrue(copy.read_bytes() == whole)
                self.assertRegex(self.said("model", "a:", flag, "--as-is"), "warning: .*model/metrics.csv")
            self.assertRegex(copy.read_text(), r"\A(2,new\n){1000,}\Z")

    def test_a_file_that_is_restarted_during_the_copy_arrives_as_far_as_it_is_written(self):
        with open(self.checkpoint, "r+b", buffering=0) as file:
            self.copy_with_change(lambda: (file.truncate(0), file.write(bytes(5000))), "model", "a,b:", "--as-is")
        self.assert_same(self.source, self.hosts / "b/model")

    def test_an_excluded_temporary_file_withholds_no_deletion(self):
        self.random_file("model/2.npz.tmp", 10)
        last = self.random_file("hosts/a/model/1.npz", 10)
        self.cp("model", "a:", "--update", "--delete", "--exclude", "*.tmp", "--as-is")
        self.assertFalse(last.exists())

    def test_a_vanished_file_still_withholds_deletions(self):
        kept = self.random_file("hosts/a/model/surplus", 10)
        results = self.copy_with_change(self.checkpoint.unlink, "model", "a:", "--update", "--delete", "--as-is", code=CORRUPT)
        self.assertTrue(kept.exists())
        self.assertNotIn("--as-is", results["a"]["message"])


class Surroundings(Jobs):
    def setUp(self):
        super().setUp()
        if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode != 0:
            self.skipTest("mounts need root")

    def enter(self, host, mounts):
        self.login(host, "ENTER='unshare --mount sh ./enter'")
        (self.hosts / host / "enter").write_text(f'{mounts} && exec "$@"')

    def test_the_source_is_recognised_under_another_boot_id(self):
        (boot := self.folder / "boot").write_text(f"{uuid.uuid4()}\n")
        self.enter("a", f"sleep 1; mount --bind {boot} /proc/sys/kernel/random/boot_id")
        (self.folder / "disk").mkdir()
        source, samples = self.source.rename(self.folder / "disk/model"), []

        def step(number):
            samples.append(source / f"sample{number}")
            samples[-1].touch()

        with running(step, 0.05), growing(source / "events", "ab", bytes(10)):
            self.cp(source, f"a:{source.parent}", "--update", "--delete")
        result = self.cp(source / "sub", f"a:{source.parent}", "-T", "--update", "--delete", code=USAGE)
        self.assertIn("contains the source", result["a"]["message"])
        self.assertEqual([each for each in samples if not each.exists()], [])

    def test_only_a_file_that_is_rewritten_in_place_needs_space_for_a_snapshot(self):
        self.enter("s", "mount -t tmpfs -o size=1m none tmp")
        self.checkpoint.write_bytes(os.urandom(33 * MIB))

        def rewrite(number, path=self.checkpoint):
            with open(path, "r+b") as file:
                for offset in range(0, 33 * MIB, 1 << 16):
                    os.pwrite(file.fileno(), b"%8d" % number, offset)

        def replace(number):
            rewrite(number, shutil.copy(self.checkpoint, self.folder / "next"))
            os.replace(self.folder / "next", self.checkpoint)

        with running(replace, 0.3):
            self.cp(f"s:{self.source}", "a:", "--up-limit", "15MB/s")
        data = (self.hosts / "a/model/a.ckpt").read_bytes()
        self.assertEqual(len({data[at:at + 8] for at in range(0, 33 * MIB, 1 << 16)}), 1)

        with running(rewrite, 0.3):
            self.assertIn("TMPDIR", self.cp(f"s:{self.source}", "b:", "--up-limit", "15MB/s", code=CORRUPT)["b"]["message"])
