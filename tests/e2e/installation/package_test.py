"""The .deb, the .rpm and the tarball: their contents and their scripts. shipped_test.py runs transfers with them."""

import gzip
import os
import pathlib
import re
import shutil
import subprocess
import tarfile
import tempfile
import unittest

from tests.e2e.support.builds import pack, run, unpack
from tests.e2e.support.command_help import command_help
from tests.kit.checkout import ROOT
from tests.kit.harness import BINARY, EndToEnd

BUILD = os.environ.get("P2P_BUILD", str(ROOT / "build/release"))
TOOLS = ("cpack", "dpkg-deb", "dpkg-shlibdeps", "gzip", "readelf")
MISSING = [tool for tool in TOOLS if not shutil.which(tool)]
DEPLOY = ROOT / "tools/deploy"
DEPLOYED = [*DEPLOY.glob("*.sh"), *(path for folder in ("ansible", "helm", "kubernetes") for path in (DEPLOY / folder).rglob("*")
                                    if not path.is_dir())]


class Prefix(EndToEnd):
    def test_what_is_installed_below_a_folder_lies_there_alone_and_runs(self):
        place = self.folder / "place"
        said = run("cmake", "--install", BUILD, "--prefix", place)
        for path in re.findall(r"-- (?:Installing|Up-to-date): (.+)", said):
            self.assertTrue(pathlib.Path(path).is_relative_to(place), path)
        self.assertEqual(run(place / "bin/p2p", "--version"), run(BINARY, "--version"))
        for service in ("agent", "tracker"):
            unit = (place / f"lib/systemd/system/p2p-{service}.service").read_text()
            self.assertIn(f"ExecStart={place}/bin/p2p {service} --config {place}/etc/p2p/{service}.toml\n", unit)
            self.assertTrue((place / f"etc/p2p/{service}.toml").exists())


@unittest.skipIf(MISSING, f"not installed: {', '.join(MISSING)}; no package is made")
class Package(EndToEnd):
    @classmethod
    def setUpClass(cls):
        folder = pathlib.Path(tempfile.mkdtemp(prefix="p2p-deb-"))
        cls.addClassCleanup(shutil.rmtree, folder, True)
        cls.deb = pack(BUILD, "DEB", folder / "out", "-D", "CPACK_DEBIAN_COMPRESSION_TYPE=none")  # xz takes 18 s; shipped_test.py has it
        run("dpkg-deb", "--raw-extract", cls.deb, folder / "root")
        cls.root, cls.control = folder / "root", folder / "root/DEBIAN"

    def field(self, name):
        return run("dpkg-deb", "--field", self.deb, name).strip()

    def changelog(self):
        return gzip.decompress((self.root / "usr/share/doc/p2p/changelog.gz").read_bytes()).decode()

    def test_it_holds_the_files_it_should_and_no_others(self):
        commands = command_help(self.env).commands
        pages = ["p2p.1.gz", *(f"p2p-{command.words[0]}.1.gz" for command in commands)]
        expected = ["etc/p2p/agent.toml", "etc/p2p/tracker.toml",
                    "usr/lib/systemd/system/p2p-agent.service", "usr/lib/systemd/system/p2p-tracker.service",
                    "usr/bin/p2p",
                    "usr/share/bash-completion/completions/p2p",
                    "usr/share/fish/vendor_completions.d/p2p.fish",
                    "usr/share/zsh/vendor-completions/_p2p",
                    "usr/share/doc/p2p/CHANGELOG.md", "usr/share/doc/p2p/changelog.gz", "usr/share/doc/p2p/copyright",
                    *(f"usr/share/man/man1/{page}" for page in pages),
                    *(f"usr/share/p2p/deploy/{path.relative_to(DEPLOY).as_posix()}" for path in DEPLOYED)]
        found = [path.relative_to(self.root).as_posix() for path in self.root.rglob("*")
                 if not path.is_dir() and self.control not in path.parents]
        self.assertEqual(sorted(found), sorted(expected))

    def test_all_of_it_is_of_root_and_for_everybody_to_read(self):
        for line in run("dpkg-deb", "--contents", self.deb).splitlines():
            mode, owner, _, _, _, path = line.split(None, 5)
            self.assertEqual(owner, "root/root", path)
            if mode[0] == "l":
                continue
            executable = mode[0] == "d" or path == "./usr/bin/p2p" or path.endswith(".sh") and "/helm/" not in path
            self.assertEqual(mode[1:], "rwxr-xr-x" if executable else "rw-r--r--", path)

    def test_its_program_runs_and_is_stripped(self):
        program = self.root / "usr/bin/p2p"
        self.assertEqual(run(program, "--version"), run(BINARY, "--version"))
        self.assertNotIn(".symtab", run("readelf", "--section-headers", "--wide", program))

    def test_it_needs_no_library_but_that_of_c(self):
        needed = {re.split(r"[ (]", name.strip())[0] for name in self.field("Depends").split(",")}
        self.assertEqual(needed, {"adduser", "init-system-helpers", "libc6"})
        for library in re.findall(r"Shared library: \[(.*)]", run("readelf", "--dynamic", BINARY)):
            self.assertRegex(library, r"^(ld-linux|lib(c|m|dl|pthread|rt)\.so)")

    def test_it_demands_no_newer_glibc_than_its_program(self):
        minor = max(map(int, re.findall(r"GLIBC_2\.(\d+)", run("readelf", "--version-info", BINARY))))
        self.assertIn(f"libc6 (>= 2.{minor})", self.field("Depends"))

    def test_its_version_and_date_are_those_of_the_program(self):
        said, version = run(BINARY, "--version"), self.field("Version")
        self.assertEqual(version.split("+")[0], said.split()[1])
        self.assertEqual(re.findall(r"\.g(\w{7})", version), re.findall(r"\((\w{7})", said))
        date = run(BINARY, "man").split(".TH P2P 1 ")[1].split()[0]
        first = self.changelog().split("\n -- ")
        self.assertIn(f"p2p ({version})", first[0])
        day = run("date", "-u", "-d", first[1].split("  ")[1].splitlines()[0], "+%F").strip()
        self.assertEqual(day, date)

    def test_its_pages_and_completions_are_what_the_program_prints(self):
        share = self.root / "usr/share"
        for page in (share / "man/man1").iterdir():
            name = page.name.removesuffix(".1.gz")
            self.assertEqual(gzip.decompress(page.read_bytes()).decode(), run(BINARY, "man", name))
        for shell, file in (("bash", "bash-completion/completions/p2p"), ("zsh", "zsh/vendor-completions/_p2p"),
                            ("fish", "fish/vendor_completions.d/p2p.fish")):
            self.assertEqual((share / file).read_text(), run(BINARY, "completion", shell))

    def test_what_an_administrator_changes_is_a_conffile(self):
        self.assertEqual((self.control / "conffiles").read_text().split(), ["/etc/p2p/agent.toml", "/etc/p2p/tracker.toml"])

    def test_its_scripts_make_the_user_and_enable_nothing(self):
        for name in ("preinst", "postinst", "prerm", "postrm"):
            script = self.control / name
            self.assertEqual(script.stat().st_mode & 0o777, 0o755)
            run("sh", "-n", script)
            self.assertNotRegex(script.read_text(), r"\b(enable|unmask|restart [^|]*--now)\b")
        self.assertIn("adduser --system --group", (self.control / "postinst").read_text())

    @unittest.skipUnless(shutil.which("deb-systemd-helper") and shutil.which("systemctl"),
                         "there is no deb-systemd-helper or no systemctl here (Debian: init-system-helpers, systemd)")
    def test_purging_it_leaves_no_service_that_starts_when_it_is_back(self):
        root, units = self.folder / "host", ("p2p-agent.service", "p2p-tracker.service")
        shutil.copytree(self.root / "usr/lib", root / "usr/lib")
        (root / "var/lib/p2p/store").mkdir(parents=True)
        # The scripts as dpkg runs them for another root than this host's; the user is there.
        (self.folder / "getent").write_text("#!/bin/sh\n")
        (self.folder / "getent").chmod(0o755)
        env = {**os.environ, "DPKG_ROOT": str(root), "DPKG_MAINTSCRIPT_PACKAGE": "p2p",
               "PATH": f"{self.folder}:{os.environ['PATH']}"}
        started = root / "etc/systemd/system/multi-user.target.wants"
        run("sh", self.control / "postinst", "configure", env=env)
        self.assertFalse(started.exists())
        run("systemctl", f"--root={root}", "enable", *units)
        run("sh", self.control / "postinst", "configure", "0.1.0", env=env)
        self.assertEqual({link.name for link in started.iterdir()}, set(units))
        run("sh", self.control / "prerm", "remove", env=env)
        shutil.rmtree(root / "usr")
        run("sh", self.control / "postrm", "remove", env=env)
        self.assertEqual({link.name for link in started.iterdir()}, set(units))
        run("sh", self.control / "postrm", "purge", env=env)
        self.assertEqual([path for path in root.rglob("*") if not path.is_dir()], [])
        self.assertFalse((root / "var/lib/p2p").exists())

    @unittest.skipUnless(os.geteuid() == 0, "only root can install a package")
    def test_dpkg_keeps_the_installed_version_while_a_file_has_a_removed_name(self):
        root = self.folder / "host"
        (root / "var/lib/dpkg").mkdir(parents=True)
        unpack_deb = ("dpkg", f"--root={root}", f"--log={root}/log", "--force-script-chrootless", "--unpack", self.deb)
        run(*unpack_deb)
        program = (root / "usr/bin/p2p").stat().st_ino

        (root / "etc/p2p/own.toml").write_text("[fetch]\npatience = 5\n")
        done = subprocess.run(unpack_deb, capture_output=True, text=True)
        self.assertIn("/etc/p2p/own.toml, line 2: replace the key patience by stall-timeout", done.stderr)
        self.assertEqual((done.returncode, (root / "usr/bin/p2p").stat().st_ino), (1, program))

        (root / "etc/p2p/own.toml").write_text("[fetch]\nstall-timeout = 5\n")
        run(*unpack_deb)

    def test_the_libraries_within_it_are_named_with_their_licences(self):
        text = (self.root / "usr/share/doc/p2p/copyright").read_text()
        for library in ("libuv1-dev", "libsodium-dev", "libssl-dev", "libabsl-dev", "libhiredis-dev", "libevent-dev"):
            self.assertIn(f"\n======== {library} ========\n", text)
        link_command = run("ninja", "-C", BUILD, "-t", "commands", "-s", "bin/p2p")
        archives = set(re.findall(r" (/usr/\S+\.a)\b", link_command))
        packages = {line.split(":")[0] for line in run("dpkg-query", "--search", *archives).splitlines()}
        self.assertIn("libzstd-dev", packages)
        for package in packages:
            self.assertIn(f"\n======== {package.replace('libblake3', 'lib*blake3')} ========\n", text)


class RemovedNames(EndToEnd):
    """The script that both packages run before an upgrade, on a root of the test's own."""

    UNITS = "etc/systemd/system"

    def check(self, files, *arguments):
        """Returns the exit code, and the advice for each place."""
        root = pathlib.Path(tempfile.mkdtemp(dir=self.folder))
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        done = subprocess.run(["sh", DEPLOY / "debian/preinst", *(arguments or ("upgrade", "0.9.0"))], env={**self.env, "DPKG_ROOT": str(root)},
                              capture_output=True, text=True)
        self.assertNotIn("SECRET", done.stdout + done.stderr)
        return done.returncode, dict(re.findall(r"(?m)^p2p: /(\S+, line \d+): replace .* by (\S+)$", done.stderr))

    def test_each_place_is_named_with_the_new_name(self):
        files = {f"{self.UNITS}/model-files.service": "[Service]\nExecStart=/usr/bin/p2p mount - /srv/model --patience 5m\n",
                 f"{self.UNITS}/p2p-agent.service.d/own.conf": "[Service]\nEnvironmentFile=-/etc/default/own\nEnvironment=P2P_AGENT_LANES=2\n",
                 f"{self.UNITS}/sync.service": "ExecStart=p2p fetch p2p://id#SECRET --config /opt/own.toml \\\n  --patience=30\n",
                 "etc/p2p/follow/app": "exec p2p follow - --into '/srv/app' '--patience' '1m' <<'LINK'\np2p://app@id#SECRET\nLINK\n",
                 "etc/default/own": "P2P_PATIENCE=5m\nP2P_WELL_FOR=1m\n",
                 "etc/p2p/agent.toml": "[agent]\n  Lanes = 2\n",
                 "opt/own.toml": 'fetch.patience = "1m"\n[publish]\nwell_for = "1m"\nfirst = "5%"\n'}
        self.assertEqual(self.check(files), (1, {
            f"{self.UNITS}/model-files.service, line 2": "--stall-timeout", f"{self.UNITS}/p2p-agent.service.d/own.conf, line 3": "THREADS",
            f"{self.UNITS}/sync.service, line 2": "--stall-timeout", "etc/p2p/follow/app, line 1": "--stall-timeout",
            "etc/default/own, line 1": "STALL_TIMEOUT", "etc/default/own, line 2": "BAKE_TIME", "etc/p2p/agent.toml, line 2": "threads",
            "opt/own.toml, line 1": "stall-timeout", "opt/own.toml, line 3": "bake-time", "opt/own.toml, line 4": "canary"}))

    def test_comments_and_other_programs_do_not_stop_an_upgrade(self):
        files = {f"{self.UNITS}/train.service": "ExecStart=/opt/train --patience 5\n",
                 f"{self.UNITS}/own.service": "# --patience 5m\nEnvironmentFile=-/missing\nExecStart=p2p fetch --stall-timeout 5m\n",
                 f"{self.UNITS}/own.service.bak": "ExecStart=p2p fetch --patience 5m\n",
                 "etc/p2p/follow/app": "exec p2p follow - '--then' 'git diff --patience HEAD'\n",
                 "etc/p2p/agent.toml": '[agent]\n#lanes = 2\nzone = "first"\n'}
        self.assertEqual(self.check(files), (0, {}))
        self.assertEqual(self.check({}), (0, {}))

    def test_only_an_upgrade_is_checked(self):
        for argument, code in (("install", 0), ("abort-upgrade", 0), ("1", 0), ("2", 1)):
            self.assertEqual(self.check({"etc/p2p/agent.toml": "lanes = 2\n"}, argument)[0], code, argument)

    def test_no_shipped_file_has_a_removed_name(self):
        files = {f"etc/p2p/follow/{number}": path.read_text() for number, path in enumerate((*DEPLOYED, *DEPLOY.glob("systemd/*")))}
        self.assertEqual(self.check(files | {f"etc/p2p/{path.name}": path.read_text() for path in DEPLOY.glob("etc/*")}), (0, {}))


class Tarball(EndToEnd):
    def test_it_is_one_folder_of_root_that_runs_where_it_is_unpacked(self):
        tarball = pack(BUILD, "External", self.folder / "out")
        with tarfile.open(tarball) as archive:
            self.assertEqual({(member.name.split("/")[0], member.uid, member.gid) for member in archive},
                             {(tarball.name.removesuffix(".tar.gz"), 0, 0)})
        place = unpack(tarball, self.folder / "unpacked")
        self.assertEqual(run(place / "bin/p2p", "--version"), run(BINARY, "--version"))
        self.assertIn("ExecStart=/usr/local/bin/p2p agent --config /usr/local/etc/p2p/agent.toml\n",
                      (place / "lib/systemd/system/p2p-agent.service").read_text())
        self.assertTrue((place / "etc/p2p/agent.toml").exists())
        self.assertEqual([path for path in place.rglob("*") if not path.exists()], [])  # dangling symlinks


# Runs a command on an overlay of this machine's root file system, in which systemd appears to run.
IN_SCRATCH_ROOT = """
cd "$0"
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
mount --rbind /dev root/dev
mount --bind files root/mnt
mkdir -p root/run/systemd/system
exec chroot root env PATH=/usr/sbin:/usr/bin "$@"
"""


@unittest.skipUnless(shutil.which("rpmbuild"), "there is no rpmbuild here (Debian: rpm)")
class Rpm(EndToEnd):
    UNITS = "p2p-agent.service p2p-tracker.service"

    @classmethod
    def setUpClass(cls):
        cls.packages = pathlib.Path(tempfile.mkdtemp(prefix="p2p-rpm-"))
        cls.addClassCleanup(shutil.rmtree, cls.packages, True)
        cls.rpm = pack(BUILD, "RPM", cls.packages / "1")

    def query(self, *flags):
        return run("rpm", "-qp", *flags, self.rpm).splitlines()

    def on_host(self, *command):
        return run("unshare", "--mount", "sh", "-ec", IN_SCRATCH_ROOT, self.folder, *command)

    def test_it_owns_only_its_own_folders(self):
        listed = [line.split(" ", 2) for line in self.query("--qf", "[%{FILEMODES:perms} %{FILEUSERNAME} %{FILENAMES}\n]")]
        self.assertEqual({owner for _, owner, _ in listed}, {"root"})
        self.assertEqual([path for mode, _, path in listed if mode[0] == "d" and "/p2p" not in path], [])
        self.assertLessEqual({"/etc/p2p", "/usr/bin/p2p", "/usr/lib/systemd/system/p2p-agent.service", "/usr/share/man/man1/p2p.1.gz",
                              "/usr/share/zsh/site-functions/_p2p", "/usr/share/p2p/deploy/deploy.sh"}, {path for _, _, path in listed})

    def test_it_requires_only_the_base_system(self):
        for requirement in self.query("--requires"):
            self.assertRegex(requirement, r"^(/bin/sh|/usr/bin/env|shadow-utils)$|^(config|rpmlib|rtld)\(|^(lib(c|dl|m|pthread|rt)|ld-linux\S*)\.so")
        self.assertIn("libcurl.so.4()(64bit)", self.query("--recommends"))

    def test_install_upgrade_and_erase(self):
        for name in ("root", "upper", "work", "files"):
            (self.folder / name).mkdir()
        try:
            self.on_host("true")
        except AssertionError:
            self.skipTest("cannot mount an overlay of / here, which needs root")
        files, etc = self.folder / "files", self.folder / "upper/etc/p2p"
        shutil.copy(self.rpm, files / "1.rpm")
        shutil.copy(pack(BUILD, "RPM", self.packages / "2", "-D", "CPACK_RPM_PACKAGE_RELEASE=2"), files / "2.rpm")
        (files / "systemctl").write_text('#!/bin/sh\necho "$*" >>/mnt/calls\n')
        (files / "systemctl").chmod(0o755)

        def systemctl_calls_of_rpm(*arguments):
            (files / "calls").write_text("")
            # rpm's database knows nothing of Debian's packages, hence --nodeps.
            self.on_host("rpm", "--nodeps", "--define", "_install_script_path /mnt:/usr/sbin:/usr/bin", *arguments)
            return (files / "calls").read_text().splitlines()

        self.assertEqual(systemctl_calls_of_rpm("-i", "/mnt/1.rpm"), [])
        self.assertRegex(self.on_host("getent", "passwd", "p2p"), r"^p2p:x:\d{1,3}:\d{1,3}::/var/lib/p2p:\S*/nologin$")
        self.assertEqual(self.on_host("id", "-gn", "p2p"), "p2p\n")
        self.assertEqual(self.on_host("p2p", "--version"), run(BINARY, "--version"))
        self.assertEqual(self.query("--qf", "[%{FILEFLAGS:fflags} %{FILENAMES}\n]")[1:3],
                         ["cn /etc/p2p/agent.toml", "cn /etc/p2p/tracker.toml"])  # %config(noreplace)

        (etc / "agent.toml").write_text("[agent]\nlanes = 2\n")
        with self.assertRaisesRegex(AssertionError, "/etc/p2p/agent.toml, line 2: replace the key lanes by threads"):
            systemctl_calls_of_rpm("-U", "/mnt/2.rpm")
        self.assertEqual(((files / "calls").read_text(), self.on_host("rpm", "-q", "--qf", "%{RELEASE}", "p2p")), ("", "1"))

        (etc / "agent.toml").write_text("# edited\n")
        self.assertEqual(systemctl_calls_of_rpm("-U", "/mnt/2.rpm"), ["daemon-reload", f"try-restart {self.UNITS}"])
        self.assertEqual((etc / "agent.toml").read_text(), "# edited\n")
        self.assertEqual(systemctl_calls_of_rpm("-e", "p2p"),
                         [f"--no-reload disable {self.UNITS}", f"stop {self.UNITS}", "daemon-reload"])
        self.assertEqual([path.name for path in etc.iterdir()], ["agent.toml.rpmsave"])
        self.assertEqual(list((self.folder / "upper/usr").rglob("*p2p*")), [])


if __name__ == "__main__":
    unittest.main()
