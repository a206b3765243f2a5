"""The deploy scripts and Ansible: the flags that they pass on, short ids, the output of hooks, and hosts that are too old."""

import json
import os
import shutil
import subprocess
import unittest

from tests.e2e.deploy.release_test import DEPLOY, Releases
from tests.kit.harness import BINARY, FAILED, OK, USAGE, Process
from tests.kit.waiting import LONG_DEADLINE

BEFORE = "echo \"it's 100%\" $PWD `id` \\ &\nwait"
SHARED = ["log/", "it's a *"]
FLAGS = ["--shared", SHARED[0], "--shared", SHARED[1], "--before", BEFORE]
JOINED = [f"--before={BEFORE}", *(f"--shared={path}" for path in SHARED)]
NAME = "p2p://app@key"
UPGRADE_STEP = "a version of p2p before 0.9.0; upgrade all hosts to 0.9.0 first"
HOST_FAILED = 2  # exit code of ansible-playbook
HOOK_TEXT = "{{ 6 * 7 }} {% if %} $(echo shell) & %s User#find_by_email_address"


class MockPrograms(Releases):
    def setUp(self):
        super().setUp()
        (self.folder / "hosts").write_text("web-1\n")
        self.program("programs/ssh-here", f'shift; umask 022; PATH={self.folder}/remote:$PATH exec sh -c "$*"')
        self.program("programs/sudo", 'shift; exec "$@"')
        self.program("programs/systemctl", '[ "$2" != is-enabled ]')
        self.env |= {"P2P_SSH": "ssh-here", "FOLLOW_ROOT": str(self.folder)}

    def program(self, name, text):
        path = self.folder / name
        path.parent.mkdir(exist_ok=True)
        path.unlink(missing_ok=True)
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)

    def mock_p2p(self, place, version="0.9.0"):
        """It records the arguments of all calls but --version."""
        self.program(f"{place}/p2p", f'if [ "$1" = --version ]; then echo "p2p {version}"; exit; fi\n'
                                     f'printf "%s\\0" "$@" >>{self.folder}/{place}/arguments; read -r link; echo released')

    def hooks(self, link):
        """A --before and a --then. The first prints `link`, and the second omits its final newline."""
        (self.folder / "text").write_text(f"{HOOK_TEXT}\n{link}\n")
        return f"cat {self.folder}/text", "printf reloaded >&2"

    def arguments(self, place):
        return (self.folder / place / "arguments").read_text().split("\0")[:-1]


class Scripts(MockPrograms):
    def deploy(self, action, *arguments, code=OK):
        done = self.script("deploy.sh", "hosts", action, self.app, *arguments)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def test_a_rollback_takes_the_short_id_of_the_summary(self):
        good, bad = (self.deploy("release", self.version(number)[1]).splitlines()[-1].split()[1].rstrip(":") for number in range(2))
        self.assertIn(f"unchanged {bad}: 1 of 1", self.deploy("rollback", good))
        for mistyped in ("0123456789ab", "0123" * 16):
            self.assertIn(f"no host has a release {mistyped}", self.deploy("rollback", mistyped, code=USAGE))
        self.deploy("rollback", bad[:7], code=USAGE)
        self.assertIn(f"rolled back to {good}: 1 of 1", self.deploy("rollback", bad))
        self.assertIn(f"unchanged {good}: 1 of 1", self.deploy("rollback", bad))

    def test_a_rollback_by_a_path_fails_if_the_build_has_changed(self):
        self.deploy("release", self.version(0)[1])
        source, link, _ = self.version(1)
        self.deploy("release", link)
        (source / "test.log").write_text("passed\n")
        self.assertIn("no host has a release with today's content", self.deploy("rollback", source, code=USAGE))
        (source / "test.log").unlink()
        self.assertIn("rolled back to", self.deploy("rollback", source))

    def test_a_rollback_passes_a_host_that_never_had_the_release(self):
        (_, first, old), (_, second, new) = (self.version(number) for number in range(2))
        self.deploy("release", first)
        shutil.copytree(self.app, self.folder / "behind", symlinks=True)
        self.deploy("release", second)

        (self.folder / "hosts").write_text("app\nbehind\n")
        self.program("programs/ssh-here", f'exec sh -c "$(printf %s "$2" | sed "s,{self.app},{self.folder}/$1,")"')
        for outcome in ("rolled back to", "unchanged"):
            said = self.deploy("rollback", new)
            self.assertCountEqual([line for line in said.splitlines() if not line.endswith("of 2")],
                                  [f"app: {outcome} {old}", f"behind: unchanged {old}"])

    def test_a_release_takes_the_id_of_a_kept_release(self):
        (_, first, old), (_, second, new) = (self.version(number) for number in range(2))
        self.deploy("release", first)
        self.deploy("release", second)
        for seeder in self.seeders:
            seeder.stop()

        for given, identity in ((old, old), (new[:12], new), (old[:8], old)):
            self.assertIn(f"released {identity[:12]}: 1 of 1", self.deploy("release", given))
        self.deploy("release", new[:7], code=USAGE)
        for unknown in ("0123456789ab", "0123" * 16):
            self.deploy("release", unknown, code=FAILED)
        self.assertEqual(self.current(), "0")

    def test_an_existing_path_takes_precedence_over_an_id(self):
        _, link, identity = self.version(0)
        self.deploy("release", link)
        shutil.copytree(self.version(1)[0], self.folder / identity[:12])
        self.deploy("release", identity[:12])
        self.assertEqual(self.current(), "1")

    def test_private_files_need_a_flag(self):
        self.program("programs/ssh-here", 'shift; umask 022; exec sh -c "$*"')  # a login does not inherit the script's umask
        (folder := self.version(0)[0]).chmod(0o700)
        self.deploy("release", folder)
        (folder / "number").chmod(0o600)
        self.assertIn("--private keep", self.deploy("release", folder, code=USAGE))
        link = self.seed(folder)[1]
        for flags in ((), ("--private", "open")):
            self.assertIn("--private keep", self.deploy("release", link, *flags, code=FAILED))
        self.assertEqual(len(self.there()), 1)

        for release, *separator in ((link, "--"), (link,), (folder,)):
            self.deploy("release", release, *separator, "--private", "keep")
            self.assertEqual([(self.app / "current" / name).stat().st_mode & 0o777 for name in ("", "number")], [0o755, 0o600])
        self.assertIn("rolled back", self.deploy("rollback", folder))
        self.deploy("release", self.version(1)[1])
        self.deploy("release", folder, "--private", "open")
        self.assertEqual((self.app / "current/number").stat().st_mode & 0o777, 0o644)
        self.assertIn("rolled back", self.deploy("rollback", folder))

    def test_an_empty_build_is_refused(self):
        (build := self.folder / "build").mkdir()
        (self.folder / "latest").symlink_to(build)
        for path in (build, "latest"):
            self.assertIn("is empty; refusing", self.deploy("release", path, code=USAGE))
        self.assertFalse(self.app.exists())

        (build / ".hidden").touch()
        self.deploy("release", build)

    def test_a_rollback_by_path_finds_a_release_with_fixed_chunks_only_by_the_variable(self):
        self.deploy("release", self.version(0)[1])
        folder = self.version(1)[0]
        self.deploy("release", self.seed(folder, "--chunking", "fixed")[1])
        self.assertIn("take the id from", self.deploy("rollback", folder, code=USAGE))

        self.env["P2P_CHUNKING"] = "fixed"
        for outcome in ("rolled back", "unchanged"):
            self.assertIn(outcome, self.deploy("rollback", folder))
            self.assertEqual(self.current(), "0")

    def test_a_warning_is_shown_after_a_success(self):
        (self.app / "shared/uploads").mkdir(parents=True)
        self.deploy("release", self.version(0)[1], "--then", f"ln -s ../../shared/uploads {self.app}/current/")
        self.assertRegex(self.deploy("release", self.version(1)[1]), "web-1: .*warning: .*--shared uploads")

    def test_shared_paths_are_kept_and_edits_are_refused(self):
        for number, (flags, is_shared) in enumerate(((("--shared", "uploads/"), True), ((), True), (("--unshare", "uploads"), False))):
            self.deploy("release", link := self.version(number)[1], *flags)
            self.assertEqual((self.app / "current/uploads").is_symlink(), is_shared)

        (self.app / "current/number").write_text("edited")
        self.assertIn("exit code 8", self.deploy("release", link, code=FAILED))
        self.assertIn("moved the edited", self.deploy("release", link, "--overwrite", "--keep", "2"))
        self.assertEqual(self.current(), "2")

    def test_the_output_of_hooks_goes_to_stderr(self):
        (_, first, old), (_, second, new) = (self.version(number) for number in range(2))
        self.assertEqual(self.script("deploy.sh", "hosts", "release", self.app, first).stderr, "")

        before, then = self.hooks(second)
        public, secret = second.split("#")
        released = self.script("deploy.sh", "hosts", "release", self.app, second, "--before", before)
        self.assertEqual(released.stdout, f"web-1: released {new}\nreleased {new[:12]}: 1 of 1\n")
        self.assertIn(f"web-1: {HOOK_TEXT}\nweb-1: {public}#[redacted]\n", released.stderr)
        self.assertNotIn(secret, released.stderr)

        rolled_back = self.script("deploy.sh", "hosts", "rollback", self.app, second, "--then", then)
        self.assertEqual(rolled_back.stdout, f"web-1: rolled back to {old}\nrolled back to {old[:12]}: 1 of 1\n")
        self.assertRegex(rolled_back.stderr, r"(?m)^web-1: reloaded\n")

    def test_the_flags_reach_deploy(self):
        self.mock_p2p("programs")
        for action in ("release", "rollback"):
            self.deploy(action, "p2p://id", *FLAGS, "--", "--pin")
            self.assertCountEqual(self.arguments("programs")[-4:], [*JOINED, "--pin"])
        self.assertIn("needs a value", self.release("release", "p2p://id", *FLAGS, "--shared", code=USAGE))

    def test_the_flags_reach_the_follower(self):
        self.mock_p2p("programs")
        self.deploy("follow", NAME, *FLAGS)
        subprocess.run(["sh", self.folder / "etc/p2p/follow/app"], env=self.env, check=True, capture_output=True)
        self.assertEqual(self.arguments("programs")[-len(FLAGS):], FLAGS)

    def test_a_host_before_0_9_0_is_refused_before_anything_changes(self):
        for version in ("0.1.0", "0.8.0 (3e1a047)"):
            self.mock_p2p("remote", version)
            for arguments in (("release", NAME), ("rollback", NAME), ("status",), ("follow", NAME)):
                with self.subTest(version=version, action=arguments[0]):
                    self.assertIn(f"{self.folder}/remote/p2p is {UPGRADE_STEP}", self.deploy(*arguments, code=FAILED))
        self.assertFalse((self.folder / "remote/arguments").exists())
        self.assertFalse((self.folder / "etc").exists())

    def test_later_versions_are_accepted(self):
        for version in ("0.10.0", "0.11.0 (0123abc)", "1.0.0"):
            self.mock_p2p("remote", version)
            for arguments in (("release", NAME), ("follow", NAME)):
                with self.subTest(version=version, action=arguments[0]):
                    self.deploy(*arguments)

    def test_no_removed_name_is_written_to_a_host(self):
        """The mock accepts them, as 0.9.0 does."""
        self.mock_p2p("remote")
        for flags in (("--patience", "5m"), ("--patience=5m",)):
            self.assertIn("write --stall-timeout", self.deploy("follow", NAME, "--", *flags, code=FAILED))
        self.assertFalse((self.folder / "etc").exists())

        self.program("programs/ssh-here", f"touch {self.folder}/contacted")
        (self.folder / "agent.toml").write_text("[agent]\nLanes = 2\n")
        done = self.script("deploy.sh", "hosts", "install", "--agent", "agent.toml")
        self.assertEqual((done.returncode, (self.folder / "contacted").exists()), (USAGE, False))
        self.assertIn("rename it to threads", done.stderr)

    def test_a_package_replaces_only_0_9_0_or_later(self):
        installed = self.folder / "installed"
        (self.folder / "p2p.deb").write_text("!<arch>\n")
        for name, text in (("id", "echo 0"), ("dpkg-deb", "echo 1"), ("dpkg-query", "exit 1"), ("apt-get", f"touch {installed}")):
            self.program(f"remote/{name}", text)

        for version, is_accepted in (("0.8.0", False), ("0.9.0", True), ("0.10.0", True)):
            with self.subTest(version):
                installed.unlink(missing_ok=True)
                self.mock_p2p("remote", version)
                done = self.script("deploy.sh", "hosts", "install", "--package", "p2p.deb")
                self.assertEqual((done.returncode, installed.exists()), (OK if is_accepted else FAILED, is_accepted), done.stderr)
                self.assertEqual(UPGRADE_STEP in done.stderr, not is_accepted)


@unittest.skipUnless(shutil.which("ansible-playbook"), "ansible-playbook is not installed")
class Playbooks(MockPrograms):
    """A playbook takes seconds of CPU time, so these tests are several classes, which run side by side."""

    def setUp(self):
        super().setUp()
        self.playbooks = shutil.copytree(DEPLOY / "ansible", self.folder / "ansible")
        for path in self.playbooks.rglob("*.yml"):
            path.write_text(path.read_text().replace("/usr/local/lib", str(self.folder)))
        self.installed = self.folder / "p2p-release.sh"

    def play(self, *arguments, hosts=None, code=OK, **variables):
        variables = {"ansible_connection": "local", "ansible_become": False, "ansible_python_interpreter": "{{ ansible_playbook_python }}",
                     "ansible_remote_tmp": str(self.folder), "ansible_pipelining": True, "p2p_folder": str(self.app)} | variables
        (self.playbooks / "hosts.json").write_text(json.dumps({"p2p_hosts": {"hosts": hosts or {"web-1": {}}, "vars": variables}}))

        done = subprocess.run(["ansible-playbook", "-i", "hosts.json", "--forks", "1", *arguments], cwd=self.playbooks,
                              env=self.env | {"ANSIBLE_HOME": str(self.folder)}, input="", capture_output=True, text=True,
                              timeout=LONG_DEADLINE)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr


class Installation(Playbooks):
    def test_the_playbooks_install_their_script(self):
        (source, first, old), (_, second, new) = (self.version(number) for number in range(2))
        self.play("release.yml", "rollback.yml", "--check", p2p_link=first, p2p_bad=new)
        self.play("release.yml", "--check", "-e", f"p2p_path={source}")
        self.assertIn("--limit", self.play("release.yml", "--limit", "web-1", "--check", "-e", f"p2p_path={source}", code=HOST_FAILED))
        self.assertFalse(self.installed.exists() or self.app.exists())

        self.play("release.yml", p2p_link=first)
        self.assertEqual(self.current(), "0")
        self.release("release", second)
        self.installed.unlink()
        self.play("rollback.yml", p2p_bad=new)
        self.assertEqual(self.current(), "0")
        self.assertNotIn("changed: ", self.play("release.yml", "rollback.yml", p2p_link=old, p2p_bad=new))


class Versions(Playbooks):
    def test_a_host_before_0_9_0_is_refused_before_anything_changes(self):
        self.mock_p2p("programs", "0.8.0 (3e1a047)")
        for playbook in ("release.yml", "rollback.yml", "follow.yml", "cluster.yml", "model.yml"):
            with self.subTest(playbook):
                # In a dry run, a playbook that lacked the check could not change this machine.
                said = self.play(playbook, "--check", code=HOST_FAILED, p2p_link="x", p2p_bad="x", p2p_name_link="x")
                self.assertIn(UPGRADE_STEP, said)
                self.assertNotIn("changed: ", said)

    def test_the_version_check_passes_later_versions_and_a_host_without_p2p(self):
        hosts = {version: {"is_installed": True} for version in ("0.9.0", "0.10.0")}
        for version in hosts:
            self.mock_p2p(version, version)
        (self.playbooks / "check.yml").write_text(json.dumps([{
            "hosts": "p2p_hosts", "gather_facts": False, "environment": {"PATH": f"{self.folder}/{{{{ inventory_hostname }}}}"},
            "tasks": [{"import_tasks": "roles/p2p/tasks/version.yml"}, {"assert": {"that": "(p2p_version.rc == 0) == is_installed"}}]}]))
        self.play("check.yml", hosts={**hosts, "bare": {"is_installed": False}})

    def test_a_removed_flag_is_refused_before_anything_changes(self):
        said = self.play("cluster.yml", "--check", code=HOST_FAILED, p2p_agent_flags={"lanes": 2})
        self.assertIn("p2p_agent_flags has lanes, which p2p no longer accepts; rename it to threads", said)
        self.assertNotIn("changed: ", said)

    def test_the_script_of_an_earlier_version_is_replaced(self):
        self.program(self.installed.name, "read -r link; echo unchanged")
        self.mock_p2p("programs")
        self.play("release.yml", p2p_link="x")
        self.assertEqual(self.installed.read_text(), (DEPLOY / "release.sh").read_text())


class Builds(Playbooks):
    def test_private_files_need_p2p_private(self):
        (self.version(0)[0] / "number").chmod(0o600)
        link = self.seed(self.folder / "v0")[1]
        self.assertIn("-e p2p_private=keep", self.play("release.yml", code=HOST_FAILED, p2p_link=link))
        self.play("release.yml", p2p_link=link, p2p_private="keep")
        self.assertEqual((self.app / "current/number").stat().st_mode & 0o777, 0o600)

    def join(self, *wrapper):
        """Joins this machine to a cluster, and starts its agent through `wrapper`."""
        (config := self.folder / "config/p2p").mkdir(parents=True)
        self.assertEqual(self.run_p2p("keygen", "-o", key := config / "cluster.key").wait(), OK)
        tracker = self.tracker("--cluster-key", key)[1]
        (config / "agent.toml").write_text(f'[agent]\ncluster-key = "{key}"\ntracker = ["{tracker}"]\n')

        del self.env["P2P_NO_AGENT"]
        self.env |= {"P2P_AGENT": str(self.folder / "sock"), "XDG_CONFIG_HOME": str(config.parent)}
        agent = Process([*wrapper, BINARY, "agent", "--config", config / "agent.toml", "--store", "store", "--socket", "sock",
                         "--listen", "127.0.0.1:0"], self.env, self.folder, executable="env", called="env")
        self.addCleanup(agent.close)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)

    @unittest.skipUnless(os.geteuid() == 0, "only root can make a file of another user")
    def test_a_path_that_the_agent_cannot_read_is_released(self):
        secret = self.random_file("build/.env", 100)
        secret.chmod(0o600)
        os.chown(secret, 2001, 2001)
        self.join("setpriv", "--bounding-set=-dac_override,-dac_read_search")

        said = self.play("release.yml", "-e", f"p2p_path={secret.parent}", code=HOST_FAILED)
        self.assertIn("-e p2p_private=keep", said)
        self.assertNotIn("--private", said)
        for private, mode in (("keep", 0o600), ("open", 0o644)):
            said = self.play("release.yml", "-e", f"p2p_path={secret.parent}", "-e", f"p2p_private={private}")
            self.assert_same(secret, self.app / "current/.env")
            self.assertEqual((self.app / "current/.env").stat().st_mode & 0o777, mode)
        self.assertIn("store still pins 1 earlier version", said)

    def test_an_empty_build_is_refused(self):
        (build := self.folder / "build").mkdir()
        self.assertIn("is empty; refusing", self.play("release.yml", "-e", f"p2p_path={build}", code=HOST_FAILED))
        self.assertFalse(self.installed.exists() or self.app.exists())


class Rollbacks(Playbooks):
    def test_a_rollback_fails_only_if_no_host_has_the_id(self):
        (_, first, _), (_, second, new) = (self.version(number) for number in range(2))
        self.release("release", first)
        shutil.copytree(self.app, self.folder / "behind", symlinks=True)
        self.release("release", second)

        hosts = {"behind": {"p2p_folder": str(self.folder / "behind")}, "web-1": {}}
        self.assertIn("no host has a release", self.play("rollback.yml", hosts=hosts, code=HOST_FAILED, p2p_bad="0123456789ab"))
        self.play("rollback.yml", hosts=hosts, p2p_bad=new)
        self.assertEqual(self.current(), "0")

    def test_p2p_link_may_be_the_short_id_of_a_kept_release(self):
        versions = [self.version(number) for number in range(2)]
        for _, link, _ in versions:
            self.release("release", link)
        self.play("release.yml", "-e", f"p2p_link={versions[0][2][:8]}")
        self.assertEqual(self.current(), "0")

    def test_the_output_of_hooks_is_shown_as_it_is(self):
        (_, first, _), (_, second, _) = (self.version(number) for number in range(2))
        self.release("release", first)
        before, then = self.hooks(second)
        public, secret = second.split("#")

        said = self.play("release.yml", p2p_link=second, p2p_before=before)
        self.assertIn(f'"{HOOK_TEXT}"', said)
        self.assertIn(f'"{public}#[redacted]"', said)
        self.assertNotIn(secret, said)
        self.assertIn('"reloaded"', self.play("rollback.yml", p2p_bad=second, p2p_then=then))

    def test_without_a_hook_only_warnings_are_shown(self):
        (self.app / "shared/uploads").mkdir(parents=True)
        self.release("release", self.version(0)[1], "--then", f"ln -s ../../shared/uploads {self.app}/current/")
        said = self.play("release.yml", p2p_link=self.version(1)[1])
        self.assertRegex(said, r'"msg": \[\s*"p2p [0-9:.]+ warning: .*--shared uploads.*"\s*\]')


class SharedPaths(Playbooks):
    def test_shared_paths_stay_until_p2p_unshare_ends_them(self):
        self.release("release", self.version(0)[1], "--shared", "uploads/", "--shared", "db/")
        self.play("release.yml", p2p_link=self.version(1)[1], p2p_unshare=["db"])
        self.assertEqual([(self.app / "current" / name).is_symlink() for name in ("uploads", "db")], [True, False])

    def test_several_paths_in_one_text_are_refused(self):
        link = self.version(0)[1]
        for playbook, name, text in (("release.yml", "p2p_shared", "a/,b/"), ("rollback.yml", "p2p_unshare", "a,b"),
                                     ("follow.yml", "p2p_shared", "[a/]")):
            with self.subTest(playbook):
                # In a dry run, a playbook that lacked the check could not change this machine.
                said = self.play(playbook, "--check", "-e", f"{name}={text}", code=HOST_FAILED, p2p_link=link, p2p_bad=link, p2p_name_link=NAME)
                self.assertIn(f"{name} is the text '{text}'", said)

        self.play("release.yml", "-e", "p2p_shared=log/", p2p_link=link)
        self.play("release.yml", "-e", '{"p2p_shared": ["a,b/"]}', p2p_link=self.version(1)[1])
        self.assertEqual(sorted(os.listdir(self.app / "shared")), ["a,b", "log"])

    def test_ansible_passes_the_flags(self):
        self.mock_p2p("programs")
        for script in (self.playbooks / "roles/p2p/files/release.sh", self.folder / "follow.sh"):
            shutil.copy(self.folder / "programs/p2p", script)
        hosts = {"plain": {}, "flags": {"p2p_shared": SHARED, "p2p_before": BEFORE}}
        self.play("release.yml", "rollback.yml", "follow.yml", hosts=hosts, p2p_folder="/app", p2p_link="x", p2p_bad="x", p2p_name_link="x")
        calls = ((["release", "-", "--keep", "3", "--private", "refuse"], ["--"]), (["rollback", "-"], []),
                 (["follow", "-", "--keep", "3"], []))
        self.assertEqual(self.arguments("programs"),
                         [word for head, tail in calls for flags in ([], FLAGS) for word in ("/app", *head, *flags, *tail)])


if __name__ == "__main__":
    unittest.main()
