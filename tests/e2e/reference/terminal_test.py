"""What seed and fetch show on a terminal, wide and narrow, and what they say where there is none."""

import fcntl
import os
import pty
import re
import struct
import termios
import threading
import time
import unicodedata
import unittest

from tests.kit.harness import BINARY, OK, UNREACHABLE, EndToEnd
from tests.kit.ports import reserved_address
from tests.kit.waiting import DEADLINE

CTRL_C = b"\x03"


def width(text):
    """In columns: what East Asian scripts write takes two."""
    return sum(2 if unicodedata.east_asian_width(character) in "WF" else 1 for character in text)


class Terminal:
    """p2p on a terminal of its own."""

    def __init__(self, arguments, env, cwd, columns):
        ours, theirs = pty.openpty()
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
        self.keys = ours
        self.seen = ""
        self.changed = threading.Condition()
        self.pid = os.fork()
        if self.pid == 0:
            os.login_tty(theirs) if hasattr(os, "login_tty") else self._take(theirs)
            os.chdir(cwd)
            os.execve(BINARY, [BINARY, *map(str, arguments)], env)
        os.close(theirs)
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    @staticmethod
    def _take(terminal):
        os.setsid()
        fcntl.ioctl(terminal, termios.TIOCSCTTY, 0)
        for number in range(3):
            os.dup2(terminal, number)

    def _read(self):
        raw = b""
        while True:
            try:
                more = os.read(self.keys, 65536)
            except OSError:  # the last process has closed it
                more = b""
            with self.changed:
                raw += more
                self.seen = raw.decode(errors="ignore")
                self.changed.notify_all()
            if not more:
                return

    def lines(self):
        """Each as it was drawn, also over another."""
        return [line for line in re.split(r"[\r\n]+", self.seen.replace("\x1b[K", "")) if line]

    def wait_for(self, pattern):
        end = time.monotonic() + DEADLINE
        with self.changed:
            while not (found := re.search(pattern, self.seen)):
                if not self.changed.wait(end - time.monotonic()):
                    raise AssertionError(f"no {pattern} in {self.lines()[-20:]}")
            return found.group(0)

    def press(self, keys):
        os.write(self.keys, keys)

    def wait(self):
        code = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        self.reader.join()
        os.close(self.keys)
        return code


class OnATerminal(EndToEnd):
    def on_terminal(self, columns, *arguments):
        return Terminal(arguments, self.env, self.folder, columns)

    def test_a_seeder_shows_who_fetches_and_ends_at_once_when_asked_twice(self):
        self.random_file("f", 4_000_000)
        seeder = self.on_terminal(100, "seed", "f", "--listen", "127.0.0.1:0", "--up-limit", "400KB/s")
        link = seeder.wait_for(r"p2p://\S+")
        seeder.wait_for("no peers yet")
        fetcher = self.fetch(link, "copy")
        seeder.wait_for(r"1 downloading: 127\.0\.0\.1 [1-9]\d? %  [\d.]+ kB/s")
        seeder.press(CTRL_C)
        seeder.wait_for(r"127\.0\.0\.1 \d+ % is still downloading")
        before = len(seeder.seen)
        seeder.wait_for(r"(?s).{%d}.*1 downloading" % before)  # it goes on
        seeder.press(CTRL_C)
        self.assertEqual(seeder.wait(), OK)
        fetcher.stop()

    def test_a_seeder_that_is_asked_to_end_serves_who_fetches_to_the_end(self):
        source = self.random_file("f", 1_000_000)
        seeder = self.on_terminal(100, "seed", "f", "--listen", "127.0.0.1:0", "--up-limit", "400KB/s")
        link = seeder.wait_for(r"p2p://\S+")
        fetcher = self.fetch(link, "copy")
        seeder.wait_for("1 downloading")
        seeder.press(CTRL_C)
        self.assert_fetched(fetcher, source, self.folder / "copy")
        self.assertEqual(seeder.wait(), OK)

    def test_nobody_is_waited_for_where_nobody_fetches(self):
        self.random_file("f", 1000)
        seeder = self.on_terminal(80, "seed", "f", "--listen", "127.0.0.1:0")
        seeder.wait_for("no peers yet")
        seeder.press(CTRL_C)
        self.assertEqual(seeder.wait(), OK)

    def test_a_narrow_terminal_keeps_the_figures_and_shortens_the_name(self):
        name = "照片和很长的名字的文件夹里的东西.zip"
        self.random_file(name, 1_500_000)
        _, link = self.seed(name, "--up-limit", "500KB/s")
        fetcher = self.on_terminal(40, "fetch", link, "-o", "copy", "--listen", "127.0.0.1:0")
        self.assertEqual(fetcher.wait(), OK)
        drawn = [line for line in fetcher.lines() if " % " in line or line.endswith(" %")]
        self.assertTrue(any(re.match(r"照片\S*….*zip  \d+\.\d %  \S+ kB/s  .* left$", line) for line in drawn), drawn)
        for line in drawn:
            self.assertLess(width(line), 40, line)

    def test_a_narrow_terminal_says_until_when_a_fetch_waits(self):
        self.random_file("f", 3_000_000)
        seeder, link = self.seed("f", "--up-limit", "1MB/s", listen=reserved_address())
        fetcher = self.on_terminal(50, "fetch", link, "-o", "copy", "--listen", "127.0.0.1:0", "--stall-timeout", "4")
        fetcher.wait_for(r"[1-9]\S* %")
        seeder.stop()
        fetcher.wait_for(r"timeout in \d")
        self.assertEqual(fetcher.wait(), UNREACHABLE)

    def test_who_waits_hears_for_what_and_until_when(self):
        self.random_file("f", 1000)
        _, tracker = self.tracker()
        address = re.search(r"127\.0\.0\.1:\d+", tracker).group(0)
        seeder, link = self.seed("f", "--tracker", address, listen=reserved_address())
        seeder.stop()
        began = time.monotonic()
        fetcher = self.on_terminal(120, "fetch", link, "-o", "copy", "--listen", "127.0.0.1:0", "--stall-timeout", "4")
        fetcher.wait_for(rf"looking for peers: queried {address}, seeder 127\.0\.0\.1:\d+ is unreachable; timeout in 3")
        self.assertLess(time.monotonic() - began, 10)
        self.assertEqual(fetcher.wait(), UNREACHABLE)


class WithoutATerminal(EndToEnd):
    def test_the_log_says_who_has_got_all_of_it(self):
        source = self.random_file("f", 100_000)
        seeder, link = self.seed("f")
        self.assert_fetched(self.fetch(link, "copy"), source, self.folder / "copy")
        seeder.wait_line(seeder.err, lambda line: "127.0.0.1 has the whole content" in line)
        self.assertNotIn("\x1b", seeder.error_text())

    def test_the_log_says_once_what_a_fetch_waits_for(self):
        self.random_file("f", 1000)
        seeder, link = self.seed("f", listen=reserved_address())
        seeder.stop()
        fetcher = self.start("fetch", link, "-o", "copy", "--stall-timeout", "4", "--listen", "127.0.0.1:0")
        self.assertEqual(fetcher.wait(), UNREACHABLE)
        self.assertEqual(fetcher.error_text().count("looking for peers"), 1, fetcher.error_text())

    def test_a_program_reads_who_fetches_as_json(self):
        self.random_file("f", 1_000_000)
        seeder = self.start("seed", "f", "--listen", "127.0.0.1:0", "--json", "--up-limit", "500KB/s")
        seeder.first_line()
        link = seeder.json_lines()[0]["link"]
        self.assertEqual(self.fetch(link, "copy").wait(), OK)
        seeder.wait_line(seeder.out, lambda line: '"fetched"' in line)
        self.assertEqual(seeder.stop(), OK)
        lines = seeder.json_lines()
        self.assertTrue(any(line["event"] == "progress" and line["fetchers"] and
                            line["fetchers"][0]["address"] == "127.0.0.1" for line in lines), lines)
        failed = self.run_p2p("seed", "nothing", "--json")
        self.assertEqual(failed.json_lines()[-1]["event"], "error")


if __name__ == "__main__":
    unittest.main()
