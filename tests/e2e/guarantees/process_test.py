"""Started in a state that a process seldom has: closed descriptors, a full disk at stdout, limits, a reader that has gone."""

import fcntl
import os
import resource
import signal
import socket
import subprocess
import unittest
import urllib.request

from tests.kit.harness import BINARY, CORRUPT, DISK_FULL, FAILED, LIMIT, MALFORMED, OK, USAGE, EndToEnd
from tests.kit.ports import free_port
from tests.kit.waiting import DEADLINE

MIB = 1024 * 1024
# Has no account.
COMMON_USER = 42421


class Started(EndToEnd):
    def run_in(self, *arguments, prepare=None, env=None, **streams):
        """Runs to its end; `prepare` is called in the new process. Streams that are not given are empty or collected."""
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **streams}
        return subprocess.run([BINARY, *map(str, arguments)], env={**self.env, **(env or {})}, cwd=self.folder,
                              preexec_fn=prepare, timeout=DEADLINE, check=False, **streams)

    def as_common_user(self, more=lambda: None):
        """A `prepare` for run_in(), for tests that run as root, and the folder of that user."""
        theirs = self.folder / "theirs"
        self.folder.chmod(0o755)
        theirs.mkdir(exist_ok=True)
        os.chown(theirs, COMMON_USER, COMMON_USER)
        self.env |= {"XDG_STATE_HOME": str(theirs / "state"), "TMPDIR": str(theirs)}

        def prepare():
            more()
            os.setgroups([])
            os.setgid(COMMON_USER)
            os.setuid(COMMON_USER)

        return prepare, theirs

    def agent(self):
        process = self.start("agent", "--store", "store", "--socket", "sock", "--listen", "127.0.0.1:0")
        process.wait_line(process.err, lambda line: "an agent with" in line)
        return process


class FewDescriptors(Started):
    def test_idle_clients_of_http_leave_descriptors_to_commands_and_to_monitoring(self):
        ports = [free_port(), free_port()]
        agent = subprocess.Popen([BINARY, "agent", "--store", "store", "--socket", "sock", "--listen", "127.0.0.1:0",
                                  "--http", f"127.0.0.1:{ports[0]}", "--metrics", f"127.0.0.1:{ports[1]}"],
                                 env=self.env, cwd=self.folder, stderr=subprocess.PIPE,
                                 preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256)))
        self.addCleanup(agent.stderr.close)
        self.addCleanup(agent.wait)
        self.addCleanup(agent.kill)
        while b"an agent with" not in agent.stderr.readline():
            self.assertIsNone(agent.poll())
        for port in ports:
            for _ in range(240):
                self.addCleanup(socket.create_connection(("127.0.0.1", port), timeout=DEADLINE).close)
        for port in ports:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/healthz", timeout=DEADLINE) as answer:
                self.assertEqual(answer.status, 200)
        result = self.run_in("list", "--agent", "sock")
        self.assertEqual(result.returncode, OK, result.stderr)
        # What remains is as much as the connections of peers and the files of contents may take.
        self.assertLessEqual(len(os.listdir(f"/proc/{agent.pid}/fd")), 64)


class ClosedStreams(Started):
    def test_a_fetch_needs_none_of_the_three_streams(self):
        source = self.random_file("source.bin", 300_000)
        _, link = self.seed(source)
        for closed in ([0], [1], [2], [0, 1, 2]):
            def prepare(closed=closed):
                for fd in closed:
                    os.close(fd)
            target = self.folder / f"got{closed}"
            result = self.run_in("fetch", link, "-o", target, "--listen", "127.0.0.1:0", prepare=prepare)
            self.assertEqual(result.returncode, OK, (closed, result.stderr))
            self.assert_same(source, target)

    def test_an_answer_that_has_nowhere_to_go_is_an_error(self):
        result = self.run_in("keygen", prepare=lambda: os.close(1))
        self.assertEqual(result.returncode, FAILED)
        self.assertEqual(result.stderr, b"p2p: cannot write to stdout: it is closed\n")

    def test_a_link_cannot_be_read_from_a_closed_stdin(self):
        result = self.run_in("fetch", "-", prepare=lambda: os.close(0))
        self.assertEqual(result.returncode, FAILED)
        self.assertEqual(result.stderr, b"p2p: cannot read stdin: it is closed\n")


class Answers(Started):
    """What is asked for goes to stdout: all of it, or the exit code says so."""

    def assert_full(self, *arguments, env=None):
        with open("/dev/full", "wb") as full:
            result = self.run_in(*arguments, stdout=full, env=env)
        self.assertEqual(result.returncode, DISK_FULL, (arguments, result.stderr))
        self.assertIn(b"cannot write to stdout: No space left on device", result.stderr)

    def test_each_command_says_when_a_full_disk_takes_its_answer(self):
        source = self.random_file("source.bin", 100_000)
        seeder, link = self.seed(source)
        self.assertEqual(self.run_p2p("keygen", "-o", "key").wait(), OK)
        for arguments in (["--help"], ["--version"], ["seed", "--help"], ["keygen"], ["keys", "list", "key"], ["keys", "add", "key"],
                          ["inspect", source], ["inspect", link], ["inspect", "--json", source], ["verify", link, source],
                          ["completion", "bash"], ["man"], ["man", "--list"], ["seed", source, "--listen", "127.0.0.1:0"],
                          ["fetch", link, "-o", "streamed", "--json"], ["fetch", link, "-o", "-"]):
            self.assert_full(*arguments)
        # What was done all the same is whole.
        self.assert_same(source, self.folder / "streamed")
        self.assertEqual(len((self.folder / "key").read_text().split()), 2)
        self.assertEqual(seeder.stop(), OK)

    def test_the_commands_of_an_agent_say_so_too(self):
        self.agent()
        source = self.random_file("source.bin", 100_000)
        env = {"P2P_AGENT": "sock"}
        content = self.run_p2p("seed", source, env=env)
        self.assertEqual(content.wait(), OK)
        for arguments in (["list"], ["list", "--json"], ["status"], ["status", "--json"], ["gc"], ["seed", source],
                          ["link", content.out[0]]):
            self.assert_full(*arguments, env=env)

    def test_what_failed_keeps_its_own_exit_code(self):
        source = self.random_file("source.bin", 100_000)
        _, link = self.seed(source)
        with open("/dev/full", "wb") as full:
            self.assertEqual(self.run_in("verify", link, self.random_file("other", 100_000), stdout=full).returncode, CORRUPT)

    def test_a_seeder_of_a_known_link_needs_no_stdout(self):
        source = self.random_file("source.bin", 100_000)
        first, link = self.seed(source)
        with open("/dev/full", "wb") as full:
            second = subprocess.Popen([BINARY, "seed", source, "--link", link, "--listen", "127.0.0.1:0"], env=self.env,
                                      stdin=subprocess.DEVNULL, stdout=full, stderr=subprocess.PIPE, text=True)
        self.addCleanup(second.communicate)
        self.addCleanup(second.kill)
        self.assertIn("cannot write to stdout", second.stderr.readline())
        self.assertIn("seeding source.bin", second.stderr.readline())
        second.send_signal(signal.SIGTERM)
        self.assertEqual(second.wait(DEADLINE), OK)

    def test_a_reader_that_has_enough_is_no_error(self):
        for i in range(2000):
            (self.folder / "tree" / f"{i:0200}").mkdir(parents=True)
        process = subprocess.Popen([BINARY, "inspect", "tree", "--files"], env=self.env, cwd=self.folder,
                                   stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.assertIn(b"content", process.stdout.readline())
        process.stdout.close()
        process.stdout = None
        _, err = process.communicate(timeout=DEADLINE)
        self.assertEqual((process.returncode, err), (OK, b""))

    def test_a_seeder_lives_on_after_its_link_was_read(self):
        source = self.random_file("source.bin", 100_000)
        seeder = subprocess.Popen([BINARY, "seed", source, "--listen", "127.0.0.1:0"], env=self.env, stdout=subprocess.PIPE,
                                  stderr=subprocess.DEVNULL, text=True)
        self.addCleanup(seeder.wait)
        self.addCleanup(seeder.kill)
        link = seeder.stdout.readline().strip()
        seeder.stdout.close()
        self.assert_fetched(self.fetch(link, self.folder / "got"), source, self.folder / "got")
        seeder.send_signal(signal.SIGTERM)
        self.assertEqual(seeder.wait(DEADLINE), OK)

    def test_a_stdout_that_does_not_block_loses_nothing(self):
        for i in range(2000):
            (self.folder / "tree" / f"{i:0200}").mkdir(parents=True)
        expected = self.run_in("inspect", "tree", "--files").stdout
        reader, writer = os.pipe()
        os.set_blocking(writer, False)
        self.assertGreater(len(expected), 2 * fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ))
        process = subprocess.Popen([BINARY, "inspect", "tree", "--files"], env=self.env, cwd=self.folder, stdout=writer)
        self.addCleanup(process.wait)
        os.close(writer)
        with open(reader, "rb") as pipe:
            self.assertTrue(pipe.read() == expected)
        self.assertEqual(process.wait(DEADLINE), OK)

    def test_a_full_disk_at_stderr_stops_nobody(self):
        source = self.random_file("source.bin", 100_000)
        _, link = self.seed(source)
        with open("/dev/full", "wb") as full:
            result = self.run_in("fetch", link, "-v", "-o", "got", "--listen", "127.0.0.1:0", stderr=full)
        self.assertEqual(result.returncode, OK)
        self.assert_same(source, self.folder / "got")


class Stdin(Started):
    def test_a_first_line_that_does_not_end_is_no_link_and_no_key(self):
        self.assertEqual(self.run_p2p("keygen", "-o", "key").wait(), OK)
        for arguments in (["fetch", "-"], ["inspect", "-"], ["verify", "-", "key"], ["keys", "add", "key", "-"]):
            with open("/dev/zero", "rb") as endless:
                result = self.run_in(*arguments, stdin=endless)
            self.assertEqual(result.returncode, MALFORMED, (arguments, result.stderr))
            self.assertIn(b"the first line on stdin has more than", result.stderr)

    def test_each_command_takes_one_line_of_a_pipe_and_leaves_the_next(self):
        sources = [self.random_file(f"source{i}", 1000 + i) for i in range(2)]
        links = [self.seed(source)[1] for source in sources]
        reader, writer = os.pipe()
        os.write(writer, "".join(link + "\n" for link in links).encode())
        os.close(writer)
        self.addCleanup(os.close, reader)
        for source in sources:
            self.assertEqual(self.run_in("fetch", "-", "--listen", "127.0.0.1:0", "-o", f"got-{source.name}", stdin=reader).returncode, OK)
            self.assert_same(source, self.folder / f"got-{source.name}")


class Limits(Started):
    def test_a_file_size_limit_is_an_error_and_no_death(self):
        _, link = self.seed(self.random_file("source.bin", 4 * MIB))
        result = self.run_in("fetch", link, "-o", "got", "--listen", "127.0.0.1:0",
                             prepare=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (MIB, MIB)))
        self.assertEqual(result.returncode, LIMIT, result.stderr)
        self.assertIn(b"File too large", result.stderr)

    @unittest.skipUnless(os.geteuid() == 0, "needs root to become a user whose threads are counted")
    def test_where_no_thread_can_be_started_a_fetch_says_so_or_does_without(self):
        source = self.random_file("source.bin", 300_000)
        _, link = self.seed(source)
        prepare, theirs = self.as_common_user(lambda: resource.setrlimit(resource.RLIMIT_NPROC, (3, 3)))
        for output in (theirs / "got", "-"):
            result = self.run_in("fetch", link, "-o", output, "--listen", "127.0.0.1:0", prepare=prepare)
            self.assertIn(result.returncode, (OK, FAILED), result.stderr)
            if result.returncode == FAILED:
                self.assertIn(b"thread", result.stderr)


class Secrets(Started):
    def dumps_core(self, env):
        process = subprocess.Popen([BINARY, "seed", self.folder / "source.bin", "--listen", "127.0.0.1:0"], cwd=self.folder,
                                   env={**self.env, **env}, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                                   preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_CORE, resource.getrlimit(resource.RLIMIT_CORE)[1:] * 2))
        with process.stdout:
            self.assertTrue(process.stdout.readline())
            process.send_signal(signal.SIGABRT)
            _, status = os.waitpid(process.pid, 0)
            process.returncode = -os.WTERMSIG(status)
        self.assertEqual(os.WTERMSIG(status), signal.SIGABRT)
        return os.WCOREDUMP(status)

    def test_memory_is_dumped_only_where_that_is_asked_for(self):
        self.random_file("source.bin", 1000)
        self.assertFalse(self.dumps_core({}))
        if not self.dumps_core({"P2P_CORE_DUMPS": "1"}):
            self.skipTest("this system writes no core files")

    @unittest.skipUnless(os.geteuid() == 0, "runs as a common user already: the tests of the agent show the same")
    def test_a_common_user_s_agent_still_finds_its_own_descriptors(self):
        """The kernel gives what it tells of a process without dumps to root."""
        source = self.random_file("source.bin", 300_000)
        _, link = self.seed(source)
        prepare, theirs = self.as_common_user()
        port = free_port()
        agent = subprocess.Popen([BINARY, "agent", "--store", theirs / "store", "--socket", "sock", "--listen", "127.0.0.1:0", "--http",
                                  f"127.0.0.1:{port}"], env=self.env, cwd=theirs, stderr=subprocess.PIPE, text=True, preexec_fn=prepare)
        self.addCleanup(agent.communicate)
        self.addCleanup(agent.kill)
        while "an agent with" not in agent.stderr.readline():
            self.assertIsNone(agent.poll())
        result = self.run_in("fetch", link, "--agent", theirs / "sock", "-o", theirs / "got", "--copy", "link", prepare=prepare)
        self.assertEqual(result.returncode, OK, result.stderr)
        self.assert_same(source, theirs / "got")
        self.assertEqual((theirs / "got").stat().st_nlink, 2)
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=DEADLINE) as answer:
            metrics = dict(line.rsplit(" ", 1) for line in answer.read().decode().splitlines() if line[0] != "#")
        for name in ("process_open_fds", "process_resident_memory_bytes", "process_start_time_seconds"):
            self.assertGreater(float(metrics[name]), 0, name)


class Manager(Started):
    def test_a_busy_service_manager_holds_nobody_up_and_hears_all_in_the_end(self):
        name = str(self.folder / "notify")
        manager, sender = (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(2))
        with manager, sender:
            manager.bind(name)
            manager.settimeout(DEADLINE)
            sender.setblocking(False)
            with self.assertRaises(BlockingIOError):  # until it takes no more
                while True:
                    sender.sendto(b"full", name)
            tracker = self.start("tracker", "--listen", "127.0.0.1:0", env={"NOTIFY_SOCKET": name})
            tracker.first_line()
            tracker.wait_line(tracker.err, lambda line: "tracking on" in line)
            tracker.process.send_signal(signal.SIGHUP)
            while (message := manager.recv(1000)) == b"full":
                pass
            self.assertEqual(message, b"READY=1")
            self.assertTrue(manager.recv(1000).startswith(b"RELOADING=1"))
            self.assertEqual(manager.recv(1000), b"READY=1")


class States(Started):
    def seed_with(self, env):
        self.random_file("source.bin", 1000)
        seeder = self.start("seed", "source.bin", "--listen", "127.0.0.1:0", env=env)
        return seeder, seeder.first_line()

    def test_a_seeder_without_a_place_for_its_state_warns_and_seeds(self):
        seeder, link = self.seed_with({"XDG_STATE_HOME": "/proc/nowhere"})
        seeder.wait_line(seeder.err, lambda line: "the link will change next time" in line)
        self.assert_fetched(self.fetch(link, self.folder / "got"), self.folder / "source.bin", self.folder / "got")

    def test_a_state_that_cannot_be_read_is_an_error_since_old_links_depend_on_it(self):
        seeder, _ = self.seed_with({})
        seeder.stop()
        state, = (self.folder / "state/p2p/seeds").glob("*.json")
        state.unlink()
        state.mkdir()
        result = self.run_p2p("seed", "source.bin", "--listen", "127.0.0.1:0")
        self.assertEqual(result.wait(), FAILED)
        self.assertIn(str(state), result.error_text())


class Ends(Started):
    def test_without_memory_it_ends_with_a_message(self):
        self.random_file("source.bin", 4 * MIB)

        def run_within(size, *arguments):
            return self.run_in(*arguments, prepare=lambda: resource.setrlimit(resource.RLIMIT_AS, (size, size)))

        step = MIB // 8
        enough = next((size for size in range(8 * MIB, 40 * MIB, step) if run_within(size, "--version").returncode == OK), None)
        if enough is None:
            self.skipTest("a sanitizer needs more than any limit")
        ends = [run_within(size, "inspect", "source.bin") for size in range(enough, enough + 4 * MIB, step)]
        self.assertEqual({end.returncode for end in ends}, {OK, FAILED})
        for end in ends:
            if end.returncode == FAILED:
                self.assertRegex(end.stderr, b"out of memory|Cannot allocate memory")

    def test_a_terminal_that_hangs_up_ends_a_seeder_in_order(self):
        seeder, _ = self.seed(self.random_file("source.bin", 1000))
        seeder.wait_line(seeder.err, lambda line: "seeding source.bin" in line)
        self.assertEqual(seeder.stop(signal.SIGHUP), OK)

    def test_nohup_keeps_a_seeder_alive(self):
        source = self.random_file("source.bin", 1000)
        seeder = subprocess.Popen([BINARY, "seed", source, "--listen", "127.0.0.1:0"], env=self.env, text=True,
                                  stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                                  preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_IGN))
        self.addCleanup(seeder.stdout.close)
        self.addCleanup(seeder.wait)
        self.addCleanup(seeder.kill)
        link = seeder.stdout.readline().strip()
        seeder.send_signal(signal.SIGHUP)
        self.assert_fetched(self.fetch(link, self.folder / "got"), source, self.folder / "got")

    def test_a_configuration_that_never_ends_is_refused(self):
        result = self.run_in("--config", "/dev/zero", "keygen")
        self.assertEqual(result.returncode, USAGE)
        self.assertIn(b"--config: the file is larger than", result.stderr)


if __name__ == "__main__":
    unittest.main()
