"""Runs the table of rules_table.py through each route. P2P_SITUATIONS selects rows by a pattern for their names."""

import dataclasses
import json
import os
import pathlib
import re
import shutil
import subprocess
import unittest

from tests.e2e.folders import situations
from tests.e2e.folders.rules_table import ARCHIVE, BUCKET, EXCEPT, LINK, PUBLISHED, RELEASE, TABLE
from tests.e2e.folders.situations import TOP, Situation, Trait
from tests.kit.harness import OK
from tests.kit.hosts import Host, Hosts
from tests.kit.object_stores import S3
from tests.kit.waiting import wait_until

PARTIAL = ".p2p-update.p2p-partial"
# The host gets a uname for whose answer there is no upload, so it runs the p2p in its PATH.
RSH = """#!/bin/sh
shift
cd "$HOST_HOME" && umask "$HOST_UMASK" || exit
exec $HOST_USER env $HOST_VARIABLES "$@"
"""


@dataclasses.dataclass
class Trial:
    """One situation on one route."""
    situation: Situation
    folder: pathlib.Path
    commands: list = dataclasses.field(default_factory=list)
    link: str | None = None

    def __post_init__(self):
        self.source, self.target, self.home = self.folder / "source/app", self.folder / "host/app", self.folder / "home"
        self.flags = self.situation.flags.split()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for command in reversed(self.commands):
            command.stop()
            command.close()

    def said(self):
        return "\n".join(line for each in self.commands for line in (*each.err, *each.out) if line)


class Route:
    """A route is a test class with this mixin. Its rows share their tracker, agents and bucket."""

    traits = Trait.NONE
    maxDiff = None

    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))
        self.folder.chmod(0o755)
        self.binary = self.public_binary()
        self.host = Host(self, "host")
        self.env["P2P_TEST_RECONNECT_TIME"] = "1"

    def can_meet(self, situation):
        if situation.needs not in self.traits or situation.not_for & self.traits:
            return False
        if RELEASE in self.traits:
            return situation.target is None and not situation.is_single_file
        return BUCKET not in self.traits or situation.fits_a_bucket

    def carry(self, trial):
        """Brings the source to the target. Returns the first exit code that is not 0, or 0."""
        raise NotImplementedError

    def check_copy(self, trial):
        """Only a route that leaves the host a link has more to check."""

    def start_agents(self, *hosts):
        self.start_cluster(key=True)
        for host in hosts:
            host.start_agent(*self.network_flags, "--min-free", "0")
            os.chmod(host.env["P2P_AGENT"], 0o666)

    def source_flags(self, trial, command):
        """Writes the files that the flags name."""
        situation = trial.situation
        for name, text in situation.files.items():
            (self.folder / name).write_text(text.replace("{source}", str(trial.source)))
        if not situation.configured:
            return situation.sent_with
        lines = [f"[{command}]", *(f"{key} = {json.dumps(value)}" for key, value in situation.configured.items())]
        (self.folder / "p2p.toml").write_text("\n".join(lines))
        return (*situation.sent_with, "--config", "p2p.toml")

    def host_variables(self, trial):
        return self.host.env | {name: str(trial.home) for name in ("HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME", "TMPDIR")}

    def start_on_host(self, trial, *arguments):
        user = trial.situation.user
        options = {"user": user[0], "group": user[1], "extra_groups": user[2:]} if user else {}
        trial.commands.append(self.start(*arguments, env=self.host_variables(trial), umask=trial.situation.umask, **options))
        return trial.commands[-1]

    def prepare(self, trial):
        situation = trial.situation
        for folder in (trial.source.parent, trial.target.parent, trial.home):
            folder.mkdir(parents=True)
        if situation.user:
            os.chown(trial.home, *situation.user[:2])
        if situation.disk:
            if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={situation.disk}", "none", trial.target.parent]).returncode:
                self.skipTest("cannot mount a tmpfs")
            self.addCleanup(subprocess.run, ["umount", "--lazy", trial.target.parent])
        trial.target.parent.chmod(situation.above)
        if situation.is_second_run:
            situations.write(situation.target, trial.source, situation.name)
            with Trial(dataclasses.replace(situation, source=situation.target, flags="", sent_with=()), trial.folder) as first:
                self.assertEqual(self.carry(first), OK, first.said())
            shutil.rmtree(trial.source)
        elif situation.target is not None:
            situations.write(situation.target, trial.target, situation.name)
        situations.write(situation.source, trial.source, situation.name)

    def judge(self, trial):
        situation, outcome = trial.situation, trial.situation.outcome_for(self.traits)
        before = situations.read(trial.target)
        code = self.carry(trial)

        said = trial.said()
        self.assertEqual(code, outcome.code, said)
        owner = situation.user[:2] if situation.user else (os.geteuid(), os.getegid())
        wanted = before if outcome.tree is None else situations.describe(outcome.tree, situation.name, owner)
        found = situations.read(trial.target)
        if outcome.may_keep_download and found.get(PARTIAL, "").startswith("700 "):
            found = {name: line for name, line in found.items() if not name.startswith(PARTIAL)}
        self.assertEqual(found, wanted, said)
        for pattern in outcome.says:
            self.assertRegex(said, pattern)
        if outcome.never_says:
            self.assertNotRegex(said, outcome.never_says)
        if situation.is_checked:
            self.check_copy(trial)

    def test_the_table(self):
        chosen = [each for each in TABLE if self.can_meet(each) and re.search(os.environ.get("P2P_SITUATIONS", ""), each.name)]
        if not chosen:
            self.skipTest("this route meets none of the selected situations")
        for number, situation in enumerate(chosen):
            with self.subTest(situation.name):
                if situation.needs_root and os.geteuid() != 0:
                    self.skipTest("only root can mount a disk, or act as other users")
                with Trial(situation, self.folder / f"row{number}") as trial:
                    self.prepare(trial)
                    self.judge(trial)


class ByLink(Route):
    traits = LINK
    seed_flags = fetch_flags = ()

    def offer(self, trial):
        return ("seed", trial.source, *self.seed_flags, *self.source_flags(trial, "seed"))

    def receive(self, trial):
        return self.start_on_host(trial, "fetch", trial.link, "-o", trial.target, *self.fetch_flags, *trial.flags).wait()

    def carry(self, trial):
        trial.commands.append(sender := self.publisher.start(*self.offer(trial)))
        trial.link = wait_until(lambda: sender.out, "the sender prints a link or ends")[0]
        return self.receive(trial) if trial.link else sender.wait()

    def check_copy(self, trial):
        """Only the copy of a plain link is checked after its source has gone."""
        def succeed(*arguments):
            command = self.start_on_host(trial, *arguments)
            self.assertEqual(command.wait(), OK, trial.said())
            return command

        if self.traits & (PUBLISHED | RELEASE):
            succeed("verify", trial.link, trial.target)
            return

        content = succeed("inspect", trial.link, "--json").json_lines()[0]["content"]
        trial.commands[0].stop()
        if self.publisher.agent:
            self.publisher.run("rm", content)
        succeed("verify", trial.link, trial.target)
        if trial.situation.sent_with and ARCHIVE not in self.traits:
            self.assertEqual(succeed("inspect", trial.target, "--json").json_lines()[0]["content"], content)
        self.assertEqual(self.start_on_host(trial, "seed", trial.target, "--link", trial.link).first_line().split("/")[2], trial.link.split("/")[2])


class Fetch(ByLink, Hosts):
    pass


class FetchThroughAgents(ByLink, Hosts):
    def setUp(self):
        super().setUp()
        self.start_agents(self.publisher, self.host)


class FetchTheOnlyCopy(ByLink, Hosts):
    fetch_flags = ("--copy", "none")

    def setUp(self):
        super().setUp()
        self.start_agents(self.host)
        self.seed_flags = self.network_flags


class FetchArchive(ByLink, Hosts):
    traits = LINK | ARCHIVE
    seed_flags = ("--archive",)


class Deploy(ByLink, Hosts):
    traits = LINK | RELEASE

    def receive(self, trial):
        folder, trial.target = trial.target, trial.target / "current"
        return self.start_on_host(trial, "deploy", folder, "release", trial.link, *trial.flags).wait()


class ByName(ByLink):
    def setUp(self):
        super().setUp()
        self.start_cluster()
        self.publisher.run("keygen", "--publisher", "-o", "publisher.key")

    def publish(self, trial, *flags):
        """`publish` wants to be told what to do with private paths."""
        is_private = any(not entry.mode & 0o004 for name, entry in situations.complete(trial.situation.source).items() if name != TOP)
        choice = ("--private", "keep") if is_private and "--private" not in trial.situation.sent_with else ()
        return ("publish", trial.folder.name, trial.source, "--key", "publisher.key", *self.network_flags, *choice, *flags,
                *self.source_flags(trial, "publish"))


class FetchName(ByName, Hosts):
    traits = LINK | PUBLISHED

    def offer(self, trial):
        return self.publish(trial, "--allow-empty")


class Follow(ByName, Hosts):
    traits = LINK | PUBLISHED | RELEASE

    def offer(self, trial):
        return self.publish(trial, *trial.flags)

    def receive(self, trial):
        folder, trial.target = trial.target, trial.target / "current"
        follower = self.start_on_host(trial, "follow", trial.link, "--into", folder)
        follower.wait_line(follower.err, lambda line: "is current" in line)
        return OK


class ByCp(Route):
    traits = ARCHIVE

    def setUp(self):
        super().setUp()
        self.programs = pathlib.Path(self.binary).parent
        for name, text in (("rsh", RSH), ("uname", "#!/bin/sh\necho Linux sparc64\n")):
            (self.programs / name).write_text(text)
            (self.programs / name).chmod(0o755)

    def cp(self, trial, source, *flags):
        user = trial.situation.user
        variables = self.host_variables(trial) | {"PATH": f"{self.programs}:/usr/bin:/bin"}
        env = {"HOST_HOME": str(trial.home), "HOST_UMASK": f"{trial.situation.umask:o}",
               "HOST_VARIABLES": " ".join(f"{name}={value}" for name, value in variables.items()),
               "HOST_USER": f"setpriv --reuid {user[0]} --regid {user[1]} --groups {','.join(map(str, user[2:]))}" if user else ""}
        trial.commands.append(self.start("cp", source, f"node:{trial.target.parent}/", "--rsh", self.programs / "rsh", *flags, *trial.flags,
                                         env=self.publisher.env | env))
        return trial.commands[-1].wait()

    def carry(self, trial):
        return self.cp(trial, trial.source, *self.source_flags(trial, "cp"))


class Cp(ByCp, Hosts):
    pass


class CpThroughAgents(ByCp, Hosts):
    def setUp(self):
        super().setUp()
        self.start_agents(self.publisher, self.host)

    def cp(self, trial, source, *flags):
        code = super().cp(trial, source, *flags)
        self.assertNotIn("without the agent", trial.said())
        return code


class CpLink(ByLink, ByCp, Hosts):
    traits = LINK

    def receive(self, trial):
        return self.cp(trial, trial.link)

    check_copy = Route.check_copy


class FromBucket:
    def setUp(self):
        super().setUp()
        self.s3 = S3({})
        self.addCleanup(self.s3.close)
        self.s3.is_public = True
        self.env = {name: value for name, value in self.env.items() if not name.startswith("AWS_")}
        self.env |= {"HOME": str(self.folder), "AWS_EC2_METADATA_DISABLED": "true", "AWS_ENDPOINT_URL": self.s3.url}

    def upload(self, trial):
        """Returns the URL."""
        prefix = pathlib.PurePath(trial.folder.name, "app")
        self.s3.files = {str(prefix / name): entry.data(trial.situation.name)
                         for name, entry in situations.complete(trial.situation.source).items() if entry.text is not None}
        self.s3.files = self.s3.files or {f"{prefix}/": b""}  # without a marker, an empty folder does not exist
        return f"s3://bucket/{prefix}{'' if trial.situation.is_single_file else '/'}"


class FetchPrefix(FromBucket, Route, Hosts):
    traits = BUCKET | EXCEPT

    def can_meet(self, situation):
        has_other_excludes = situation.configured or {"--exclude-from", "--gitignore"} & set(situation.sent_with)
        return super().can_meet(situation) and not has_other_excludes and "--delete-excluded" not in situation.flags

    def carry(self, trial):
        excepts = ("--except" if word == "--exclude" else word for word in trial.situation.sent_with)
        return self.start_on_host(trial, "fetch", self.upload(trial), "-o", trial.target, *excepts, *trial.flags).wait()


class CpPrefix(FromBucket, ByCp, Hosts):
    traits = BUCKET

    def carry(self, trial):
        return self.cp(trial, self.upload(trial), *self.source_flags(trial, "cp"))


if __name__ == "__main__":
    unittest.main()
