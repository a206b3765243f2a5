"""`p2p cp` to many hosts: its logins, the limits of the source, and the uploads of the binary."""

import collections
import os
import shutil
import unittest

from tests.e2e.cp.cp_test import RSH, Copies
from tests.kit.harness import BINARY, OK, UNREACHABLE

DROP = 'echo "kex_exchange_identification: Connection closed by remote host" >&2; exit 255'
REFUSE = 'echo "me@$host: Permission denied (publickey)." >&2; exit 255'

# One server for all names. Each login appends the number of logins in progress to `counts`.
GATEWAY = """#!/bin/sh
exec 9>>lock; flock 9
count=$(($(ls logins | wc -l) + 1))
echo $count >>counts
if [ $count -gt {limit} ]; then touch dropped; {drop}; fi
touch logins/$1; exec 9>&-
{login}
rm logins/$1
"""


class ManyHosts(Copies):
    def setUp(self):
        super().setUp()
        self.file = self.random_file("file", 1000)
        (programs := self.folder / "bin").mkdir()
        (programs / "p2p").symlink_to(BINARY)
        self.env["PATH"] = f"{programs}:{self.env['PATH']}"

    def lines_of(self, name):
        return (self.folder / name).read_text().splitlines()


class Logins(ManyHosts):
    def use_gateway(self, login, limit=1000):
        (self.folder / "logins").mkdir(exist_ok=True)
        (self.folder / "counts").write_text("")
        self.rsh.write_text(GATEWAY.format(limit=limit, drop=DROP, login=login) + RSH)

    def test_fanout_fixes_the_number_of_logins_at_once(self):
        for fanout in (2, 14):
            # Without the flag, a login that is silent for over a second would let another one start.
            self.use_gateway(f"until grep -qx {fanout} counts; do sleep 0.1; done; sleep 1.2")
            self.assertEqual(len(self.cp(self.file, f"h[1-{fanout + 2}]:", "--fanout", fanout)), fanout + 2)
            self.assertEqual(max(map(int, self.lines_of("counts"))), fanout)

    def test_a_login_that_has_timed_out_is_tried_once_more(self):
        self.rsh.write_text('#!/bin/sh\necho $1 >>tries; [ $1 = late ] && [ $(grep -c late tries) = 2 ] || exec sleep 100\n' + RSH)
        results = self.cp(self.file, "late,never:", "--stall-timeout", "5", code=UNREACHABLE)
        self.assertEqual(({host: each["ok"] for host, each in results.items()}, sorted(self.lines_of("tries"))),
                         ({"late": True, "never": False}, ["late", "late", "never", "never"]))

    def test_a_gateway_that_drops_logins_above_ten_loses_no_host(self):
        # The first login widens the queue, and the others stay until that has overloaded the gateway.
        self.use_gateway("[ $1 = h1 ] || until [ -e dropped ]; do sleep 0.1; done; sleep 0.1", limit=10)
        self.cp(self.file, "h[1-30]:")
        self.assertEqual([copy.read_bytes() for copy in self.hosts.glob("h*/file")], [self.file.read_bytes()] * 30)
        self.assertGreater(len(self.lines_of("counts")), 30)


@unittest.skipUnless(shutil.which("ssh"), "there is no ssh")
class Refusals(ManyHosts):
    """The real ssh only evaluates its configuration. In the stand-in, a host's name says how its login ends."""

    def setUp(self):
        super().setUp()
        self.env.pop("SSH_ASKPASS", None)
        (self.folder / "config").write_text("User me\n")
        (ssh := self.folder / "bin/ssh").write_text(f"""#!/bin/sh
case $1 in -G) exec {shutil.which("ssh")} "$@" ;; -Ocheck) exit 1 ;; -Oexit) exit 0 ;; esac
for word; do
  [ "$previous" != -E ] || exec 2>>"$word"
  [ "$word" = sh ] || host=$word
  previous=$word
done
echo $host >>tries
case $host in refusing*) {REFUSE} ;; dropping*) {DROP} ;; esac
[ $1 = -fN ] || exec {self.rsh} $host sh
""")
        ssh.chmod(0o755)

    def count_logins(self, hosts, *flags):
        (self.folder / "tries").write_text("")
        # With a terminal, cp would try the jump host once more, to let it prompt.
        self.process = self.start("cp", self.file, f"{hosts}:", "-F", "config", *flags, start_new_session=True)
        self.assertEqual(self.process.wait(), UNREACHABLE, self.process.error_text())
        return collections.Counter(self.lines_of("tries"))

    def test_behind_a_jump_host_only_a_dropped_login_is_retried(self):
        self.assertEqual(self.count_logins("a,refusing,dropping", "-J", "gate"), {"gate": 1, "a": 1, "refusing": 1, "dropping": 3})
        self.assertRegex(self.process.error_text(), "refusing: .*Permission denied")

    def test_a_jump_host_is_probed_again_only_if_it_has_dropped_the_login(self):
        for jump, probes in (("refusing-gate", 1), ("dropping-gate", 3)):
            self.assertEqual(self.count_logins("dropping", "-J", jump), {jump: probes, "dropping": 1})
            self.assertIn(f"cannot log in to the jump host {jump}", self.process.error_text())

    def test_a_refused_key_is_not_retried_after_widening(self):
        self.assertEqual(set(self.count_logins("a,refusing[1-40]").values()), {1})


class Limits(ManyHosts):
    def check_shortage(self, advice, *wrapper, binary=BINARY):
        """No login ever succeeds, and each shell is one process."""
        process = self.start(*wrapper[1:], binary, "cp", self.file, "h[1-80]:", "--rsh", "exec sh -c 'exec sleep 1000'", "--json",
                             "--stall-timeout", "1000", binary=shutil.which(wrapper[0]))

        self.assertRegex(process.wait_line(process.err, lambda line: True), f"the shells of 80 hosts need about .*{advice}")
        self.assertRegex(process.wait_line(process.out, lambda line: '"event":"host"' in line), advice)

    def test_too_few_open_files_are_named_in_a_warning_and_in_a_failure(self):
        self.check_shortage("open files here, but 64 are allowed; raise `ulimit -Hn`", "prlimit", "--nofile=64")

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_too_few_processes_are_named_in_a_warning_and_in_a_failure(self):
        user = 4119  # the limit counts all processes of a user, so no other test has this one
        os.chown(self.folder, user, user)
        self.check_shortage("processes here, .* raise `ulimit -u`", "prlimit", "--nproc=40", "setpriv", f"--reuid={user}", f"--regid={user}",
                            "--clear-groups", binary=shutil.copy(BINARY, self.folder / "p2p"))

    def test_a_low_soft_limit_is_raised_without_a_warning(self):
        process = self.start("--nofile=40:", BINARY, "cp", self.file, "h[1-20]:", "--rsh", self.rsh, binary=shutil.which("prlimit"))
        self.assertEqual(process.wait(), OK, process.error_text())
        self.assertNotIn("warning", process.error_text())


class Uploads(Copies):
    def test_over_fifty_uploads_of_the_binary_get_one_notice(self):
        # The hosts hang up once they have requested the binary, which saves a gigabyte of copies.
        self.rsh.write_text(f"#!/bin/sh\nprintf '\\np2p-cp: send {os.uname().machine}\\n'; exec head -c 100000 >/dev/null\n")
        self.assertNotIn("lack this version", self.said("model", "h[1-50]:", code=UNREACHABLE))

        notices = [line for line in self.said("model", "h[1-55]:", code=UNREACHABLE).splitlines() if "lack this version" in line]
        self.assertEqual(len(notices), 1)
        self.assertRegex(notices[0], "over 50 hosts .* each gets .*iB from this host.* A shared home or an installed p2p")
