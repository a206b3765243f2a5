"""The rules that all routes share: what is excluded, what is deleted, and who can read a copy. See docs/folders.md."""

import contextlib
import stat
import unittest.mock

from tests.chaos.data import CHUNK, noise, remove, summary, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.permissions import Permissions
from tests.chaos.plan import YES_NO, step
from tests.chaos.steps.changes import ROUTES, Copy
from tests.chaos.steps.copies import shell_in
from tests.chaos.steps.only_copies import OBJECT_BYTES, small_disk
from tests.chaos.steps.prefixes import Bucket
from tests.chaos.steps.system_disks import running
from tests.chaos.steps.updates import ENDINGS, files_at
from tests.chaos.verdict import ACCESS, BYTES, DEADLINE, DESTROYS, EXIT_CODE, LIVENESS, check, eventually, require
from tests.kit.harness import DISK_FULL, EXISTS, FAILED, OK, REFUSED, UNREACHABLE, USAGE
from tests.kit.ports import reserved_address

DELETIONS = {"delete": ["--update", "--delete"], "overwrite": ["--overwrite"], "before": ["--update", "--delete-before"]}


def new_copy(world, host, route):
    require(host.version == "tested")  # the last release has other rules
    return Copy(world, host, route)


def expect(copy, arguments, code):
    """Retries the failures that an earlier fault explains."""
    host, attempts = copy.host, []

    def is_final():
        attempts.append(host.run(*arguments, "--stall-timeout", DEADLINE, seconds=DEADLINE + 30))
        return copy.route != "agent" or attempts[-1].code not in (FAILED, UNREACHABLE, REFUSED)

    eventually(is_final)
    host.world.model.required += 1
    check(attempts[-1].code == code, EXIT_CODE, f"exit code {attempts[-1].code} in {host.world.step}", attempts[-1])
    return attempts[-1]


def check_files(target, wanted, process):
    found = files_at(target)
    detail = f"{target} has {summary(found)}, expected {summary(wanted)}\n{process}"
    check(wanted.keys() <= found.keys(), DESTROYS, "a copy lacks a file that the rules keep", detail)
    check(found == wanted, BYTES, "a copy has other files than the rules allow", detail)


@contextlib.contextmanager
def published(copy, tree, *source_flags):
    """Like Copy.command(), but the link is that of a name, on a tracker of its own."""
    host, tracker, key = copy.host, reserved_address(), copy.root / "publisher.key"
    require(host.world.model.keys_settled())
    write_tree(copy.source, tree)
    host.succeed("keygen", "--publisher", "-o", key)
    with running(host, ["--log-format", "json", "tracker", "--listen", tracker], '"info"'):
        publisher = host.start("publish", "data", copy.source, "--key", key, "--tracker", tracker, *host.via("alone"), *source_flags)
        try:
            eventually(lambda: b"\n" in publisher.out or publisher.code is not None)
            check(publisher.out, LIVENESS, "publish fails without a reason", publisher)
            yield ["fetch", publisher.out.decode().splitlines()[0], "-o", copy.target, *host.via("alone"), "--linger", "0"]
        finally:
            host.check_no_crash(publisher.finish(0))


@step(1, host=HOSTS, route=(*ROUTES, "publish"), given=("flags", "file", "gitignore"), way=tuple(DELETIONS), excluded=("keep", "keep", "delete"),
      kill=ENDINGS)
def copy_with_excludes(world, host, route, given, way, excluded, kill):
    copy = new_copy(world, host, route)
    included = {".gitignore": b"/.env\n", "web/.gitignore": b"uploads/\n", "web/main.bin": noise(copy.root.name)}
    own = {".env": b"the host's", "web/uploads/photo": b"the only copy"}
    tree = included | {".env": b"the developer's", "web/uploads/test": b"a test"}
    write_tree(copy.target, own | {"web/main.bin": b"old", "surplus": b"old"})

    (listing := copy.root / "excludes").write_text("./.env\n- uploads/***\n")
    flags = {"flags": ["--exclude", "/.env", "--exclude", "uploads"], "file": ["--exclude-from", listing], "gitignore": ["--gitignore"]}[given]
    kept = own if excluded == "keep" else {}
    with published(copy, tree, *flags) if route == "publish" else copy.command(tree, "files", *flags) as arguments:
        arguments += DELETIONS[way] + ["--delete-excluded"] * (excluded == "delete")
        if kill != "never" and route != "cp":  # the hosts of a killed cp may still be stopping
            process = host.run(*arguments, seconds=float(kill))
            check(kept.items() <= files_at(copy.target).items(), DESTROYS, "a killed update has lost an excluded file", process)
        check_files(copy.target, included | kept, expect(copy, arguments, OK))


@step(0.5, host=HOSTS, route=ROUTES, way=tuple(DELETIONS), source=("empty", "excluded"), allow=YES_NO)
def copy_empty_source(world, host, route, way, source, allow):
    copy, old = new_copy(world, host, route), {"sub/file": b"the only copy"}
    write_tree(copy.target, old)
    with copy.command({"sub/build.log": b"failed"} if source == "excluded" else {}, "files", "--exclude", "*.log") as arguments:
        process = expect(copy, arguments + DELETIONS[way] + ["--allow-empty"] * (allow == "yes"), OK if allow == "yes" else USAGE)
    check_files(copy.target, {} if allow == "yes" else old, process)


@step(0.5, host=HOSTS, route=ROUTES, old=("extra", "outdated"), kill=ENDINGS)
def update_on_a_small_disk(world, host, route, old, kill):
    """The disk holds only one version."""
    require(world.has_tmpfs)
    copy = new_copy(world, host, route)
    own, tree = {"own.log": b"the only copy"}, {"weights": noise("new weights", 4 * OBJECT_BYTES)}
    before = own | {"weights" if old == "outdated" else "earlier": noise("old weights", 4 * OBJECT_BYTES)}
    copy.target.parent.rmdir()
    with small_disk(copy.target.parent, 6), copy.command(tree, "files", "--exclude", "*.log") as arguments:
        write_tree(copy.target, before)
        check_files(copy.target, before, expect(copy, arguments + DELETIONS["delete"], DISK_FULL))

        arguments += DELETIONS["before"]
        if kill != "never" and route != "cp":
            host.run(*arguments, seconds=float(kill))
        check_files(copy.target, own | tree, expect(copy, arguments, OK))


def width_of(mode):
    """0 if only the owner can read a file, 1 if its group can too, and 2 if everybody can."""
    return 2 if mode & stat.S_IROTH else 1 if mode & stat.S_IRGRP else 0


@step(1.5, host=HOSTS, route=("alone", "agent"), source=("640", "600"), existing=("664", "660", "600", "6755"), top=("755", "2775", "2770"),
      changed=("yes", "yes", "no"), private=("unset", "unset", "keep", "open"))
def update_private_files(world, host, route, source, existing, top, changed, private):
    """The source has two private files, of which the target has one. permissions.py judges the update too."""
    copy = new_copy(world, host, route)
    require(all(folder.stat().st_mode & stat.S_IXOTH for folder in copy.target.parents))
    source, existing, top = (int(mode, 8) for mode in (source, existing, top))
    tree = {"conf": noise(copy.root.name, 100), "new": b"private too", "public": b"new"}
    old = {"conf": b"old" if changed == "yes" else tree["conf"], "public": b"old", "surplus": b"old"}
    write_tree(copy.target, old)
    (copy.target / "conf").chmod(existing)
    copy.target.chmod(top)

    stops = private == "unset" and changed == "yes" and min(width_of(existing), width_of(top)) > width_of(source)
    with copy.command(tree, "files", modes={"conf": source, "new": source}) as arguments:
        process = expect(copy, arguments + DELETIONS["delete"] + ["--private", private] * (private != "unset"), EXISTS if stops else OK)
    check_files(copy.target, old if stops else tree, process)
    if stops:
        return

    new_mode = 0o644 if private == "open" else source if top & stat.S_ISGID else 0o600
    limit = 0o666 if private != "keep" else 0o660 if width_of(source) else 0o600
    found = [stat.S_IMODE((copy.target / "new").stat().st_mode), (copy.target / "conf").stat().st_mode & 0o666]
    check(found == [new_mode, existing & limit], ACCESS, "a private file has the wrong mode", f"{list(map(oct, found))}\n{process}")


@step(0.7, host=HOSTS, change=("none", "rewrite", "delete"), lost=("no", "yes"), mode=("644", "660", "6755"))
def copy_prefix_to_hosts(world, host, change, lost, mode):
    """`cp URL --update` reads only the objects that a host lacks, and its dry run none."""
    copy, reads = new_copy(world, host, "cp"), set()
    targets = [copy.target, copy.root / "b/data"]
    targets[1].parent.mkdir()
    with contextlib.closing(Bucket(world, {"kept.bin": CHUNK, "lost.bin": CHUNK, "changed.bin": CHUNK})) as bucket, \
            unittest.mock.patch.dict(host.env, bucket.variables):
        arguments = ["cp", "-T", bucket.source, "a,b:data", "--rsh", shell_in(world, copy.root), "--no-agent", *DELETIONS["delete"]]
        expect(copy, arguments, OK)
        if change != "none":
            bucket.put("changed.bin", CHUNK if change == "rewrite" else None)
        if lost == "yes":
            remove(targets[1] / "lost.bin")
        (copy.target / "changed.bin").chmod(int(mode, 8))

        bucket.on_request = lambda name, is_read: is_read and reads.add(name)
        before, permissions = files_at(copy.target), Permissions(copy.target)
        check_files(copy.target, before, process := expect(copy, [*arguments, "--dry-run"], OK))
        check(not reads, LIVENESS, "a dry run of cp reads objects", f"{reads}\n{process}")
        permissions.check(process := expect(copy, arguments, OK))

    for target in targets:
        check_files(target, bucket.tree(), process)
    lacking = {"changed.bin"} if change == "rewrite" else set()
    check(reads <= lacking | ({"lost.bin"} if lost == "yes" else set()), LIVENESS, "cp reads objects that all hosts have", f"{reads}\n{process}")
