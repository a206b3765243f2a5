"""Prefixes that change while they are read or between two hosts, and workers that share a target. Each step has a bucket of its own."""

import contextlib
import itertools
import json
import subprocess
import threading
import unittest.mock

from tests.chaos.data import CHUNK, CONTENTS, noise, read_tree, remove, summary
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.steps.fetch import COPIES, VIA, check_target, copy_flags, fetch_arguments
from tests.chaos.verdict import ACCESS, BYTES, DEADLINE, LIVENESS, SILENT, check, eventually, require
from tests.kit import object_stores
from tests.kit.harness import LIMIT, OK, USAGE

WORKERS = 3
SHARD_BYTES = 9 * CHUNK  # two of them are worth a search among peers


class Bucket(object_stores.S3):
    """Calls `on_request(name, is_read)` before each response for an object. No two responses overlap."""

    def __init__(self, world, sizes, parent=""):
        super().__init__({})
        self.is_public, self.on_request = True, lambda name, is_read: None
        self.prefix, self.versions, self._turn = f"{parent}{world.new_path(world.folder).name}/", {}, threading.RLock()
        self.source = f"s3://bucket/{self.prefix}"
        self.variables = {"AWS_ENDPOINT_URL": self.url, "AWS_EC2_METADATA_DISABLED": "true"}
        for name, size in sizes.items():
            self.put(name, size)

    def put(self, name, size):
        """None deletes the object."""
        versions, key = self.versions.setdefault(name, []), self.prefix + name
        with self._turn:
            versions.append(None if size is None else noise.__wrapped__(f"{key} {len(versions)}", size))
            self.files = {each: data for each, data in (self.files | {key: versions[-1]}).items() if data is not None}
            self.times[key] = 1e9 + len(versions)

    def tree(self):
        return {key.removeprefix(self.prefix): data for key, data in self.files.items()}

    def respond(self, request):
        with self._turn:
            if "list-type" not in request.query:
                self.on_request(request.decoded.partition(self.prefix)[2], request.command == "GET" and request.headers["Range"] != "bytes=0-0")
            super().respond(request)

    def damage(self, name):
        """The next read of the object has wrong bytes, under an ETag that is known to be the MD5."""
        key, respond, left = self.prefix + name, self.respond, [None]

        def once(request):
            with self._turn:
                if not (left and request.decoded.endswith(key) and request.command == "GET" and request.headers["Range"] != "bytes=0-0"):
                    return respond(request)
                left.pop()
                request.stated = {"Server": "AmazonS3", "ETag": object_stores.etag_of(self.files[key]),
                                  "Last-Modified": request.date_time_string(self.times[key])}
                request.reply_file(bytes(byte ^ 1 for byte in self.files[key]))

        self.respond, self.headers_of = once, lambda _: {"Server": "AmazonS3"}

    def arguments(self, host, via):
        """Like "alone", "apart" uses no agent, but it also meets no peers."""
        return ["fetch", self.source, *host.via(via), *["--linger", "0"] * (via != "agent"), *host.world.discovery_flags * (via == "alone")]

    def fetch(self, host, via, target, *flags):
        """Only once, since the command itself must try again."""
        with unittest.mock.patch.dict(host.env, self.variables):
            return host.run(*self.arguments(host, via), "-o", target, *flags, "--stall-timeout", DEADLINE)


def can_fetch(host, via):
    return host.world.model.can_receive(host, via)


@step(1, host=HOSTS, via=VIA, copy=COPIES, update=YES_NO, file=("log", "b.bin"), how=("changes", "grows", "vanishes", "flickers"),
      when=("read", "check", "other"))
def fetch_changing_prefix(world, host, via, copy, update, file, how, when):
    """The object changes at its own read, at the first request for any object, or at the read of another. One that flickers does so each time."""
    require(can_fetch(host, via))
    target, sizes = world.new_path(host.disk), {"a.bin": 2 * CHUNK + 10, "b.bin": CHUNK + 20, "log": 100, "z/last.bin": CHUNK}
    with contextlib.closing(Bucket(world, sizes)) as bucket:
        def change(name, is_read):
            is_due = when == "check" or is_read and (name == file) == (when == "read")
            if is_due and (how == "flickers" or len(bucket.versions[file]) == 1):
                bucket.put(file, {"vanishes": None, "grows": sizes[file] + CHUNK}.get(how, sizes[file]))

        bucket.on_request = change
        process = bucket.fetch(host, via, target, *copy_flags(host, via, copy, target), *["--update"] * (update == "yes"))
    world.model.required += 1
    check(process.code == OK, LIVENESS, "one changing object fails the fetch of a prefix", process)
    found = read_tree(target) or {}
    is_whole = found.keys() <= sizes.keys() and all(found.get(name) in versions for name, versions in bucket.versions.items())
    check(is_whole, BYTES, "a file is no whole version of its object", f"{target} has {summary(found)}\n{process}")
    check(found.get(file) == bucket.versions[file][0] or file in process.err.partition("changed after the listing")[2], SILENT,
          "an object that changed after the listing is not named", process)
    remove(target)


@step(1, host=HOSTS, via=VIA, copy=COPIES, producers=YES_NO, damaged=("log/7", "a.bin", "none"))
def fetch_live_prefix(world, host, via, copy, producers, damaged):
    """Producers rewrite another small object at every third request, and one response is damaged."""
    require(can_fetch(host, via))
    logs = [f"log/{number}" for number in range(20)]
    target, requests = world.new_path(host.disk), itertools.count()
    with contextlib.closing(Bucket(world, {"a.bin": 3 * CHUNK, **dict.fromkeys(logs, 3000), "z.bin": 6 * CHUNK})) as bucket:
        def produce(*_):
            if (number := next(requests)) % 3 == 0 and producers == "yes":
                bucket.put(logs[number * 7 % len(logs)], 3000 + number)

        bucket.on_request = produce
        if damaged != "none":
            bucket.damage(damaged)
        process = bucket.fetch(host, via, target, *copy_flags(host, via, copy, target))
    world.model.required += 1
    check(process.code == OK, LIVENESS, "producers or one damaged response fail the fetch of a prefix", process)
    found = read_tree(target) or {}
    is_whole = found.keys() == bucket.versions.keys() and all(data in bucket.versions[name] for name, data in found.items())
    check(is_whole, BYTES, "a file is no whole version of its object", f"{target} has {summary(found)}\n{process}")
    remove(target)


@step(0.5, host=HOSTS, via=VIA, limit=("none", "1", "2"), allow=("no", "yes"))
def sync_drained_prefix(world, host, via, limit, allow):
    """Only the folder marker is left, which empties the copy only with --allow-empty, and within --max-delete."""
    require(can_fetch(host, via))
    target = world.new_path(host.disk)
    with contextlib.closing(Bucket(world, {"a": 10, "b": 20})) as bucket:
        first, tree = bucket.fetch(host, via, target), bucket.tree()
        check(first.code == OK, LIVENESS, "the fetch of a prefix fails", first)
        for name, size in {"": 0, "a": None, "b": None}.items():
            bucket.put(name, size)
        process = bucket.fetch(host, via, target, "--update", "--delete", *["--max-delete", limit] * (limit != "none"),
                               *["--allow-empty"] * (allow == "yes"))

    world.model.required += 1
    wanted = USAGE if allow == "no" else LIMIT if limit == "1" else OK
    check(process.code == wanted, LIVENESS, "the sync of a drained prefix ignores its flags", process)
    check((read_tree(target) or {}) == ({} if process.code == OK else tree), BYTES, "the copy of a drained prefix has the wrong files", process)
    remove(target)


@step(0.5, host=HOSTS, first=HOSTS)
def serve_copy_of_another_tool(world, host, first):
    """The `first` host confirms a copy that it has not downloaded. In a calm cluster, it then serves that."""
    first, model = world.hosts[first], world.model
    require(can_fetch(host, "agent") and can_fetch(first, "agent") and host is not first)
    must_share = model.is_calm() and not model.rotated

    def shares():
        own, other = (world.new_path(each.disk) for each in (first, host))
        with contextlib.closing(Bucket(world, {"one.bin": 2 * CHUNK, "two.bin": CHUNK + 1})) as bucket:
            try:
                own.mkdir()
                for name, data in bucket.tree().items():
                    (own / name).write_bytes(data)
            except OSError:
                remove(own)
                require(False)
            for each, target, flags in ((first, own, ("--update", "--copy", "none")), (host, other, ())):
                process = bucket.fetch(each, "agent", target, *flags)
                check(process.code == OK, LIVENESS, "a fetch fails beside the copy of another tool", process)
                check_target(each, process, target, [bucket.tree()], "the copy of another tool")
        for target in (own, other):
            remove(target)
        return bucket.sent < CHUNK

    model.required += 1
    check(eventually(lambda: shares() or not must_share), LIVENESS, "a confirmed only copy is not served")


@step(0.7, host=HOSTS, first=HOSTS, copy=COPIES, change=("replace", "add", "delete"))
def fetch_other_listing(world, host, first, copy, change):
    """A small object changes after the `first` host has fetched the prefix. In a calm cluster, the origin sends the others once."""
    first, model = world.hosts[first], world.model
    require(can_fetch(host, "agent") and can_fetch(first, "agent"))
    must_share = model.is_calm() and not model.rotated

    def shares():
        targets = [world.new_path(each.disk) for each in (first, host)]
        with contextlib.closing(Bucket(world, {"README": 100, "one.bin": SHARD_BYTES, "two.bin": SHARD_BYTES})) as bucket:
            for each, target in zip((first, host), targets):
                if target is targets[1]:
                    bucket.put("NOTES" if change == "add" else "README", None if change == "delete" else 200)
                sent = bucket.sent
                process = bucket.fetch(each, "agent", target, *copy_flags(each, "agent", copy, target))
                check(process.code == OK, LIVENESS, "the fetch of a prefix fails beside another listing", process)
                check_target(each, process, target, [bucket.tree()], "another listing")
        for target in targets:
            remove(target)
        return bucket.sent - sent < CHUNK

    model.required += 1
    check(eventually(lambda: shares() or not must_share), LIVENESS, "hosts with different listings do not share their objects")


@step(1, host=HOSTS, first=HOSTS, copy=COPIES, uniform=YES_NO, denied=("none", "last", "all"))
def fetch_with_few_requests(world, host, first, copy, uniform, denied):
    """The `first` host has the prefix. Below uniform/, one readable object opens all of them."""
    first, s3 = world.hosts[first], object_stores.S3
    require(can_fetch(host, "agent") and can_fetch(first, "agent") and not (uniform == "yes" and denied == "last"))
    own, target, probes = world.new_path(first.disk), world.new_path(host.disk), []
    with contextlib.closing(Bucket(world, dict.fromkeys("abcdefgh", CHUNK // 3), "uniform/" * (uniform == "yes"))) as bucket:
        process = bucket.fetch(first, "agent", own)
        check(process.code == OK, LIVENESS, "the fetch of a prefix fails", process)

        bucket.denied["eve"] = {"none": (), "last": {bucket.prefix + "h"}, "all": set(bucket.files)}[denied]
        bucket.variables |= {"AWS_ACCESS_KEY_ID": "eve", "AWS_SECRET_ACCESS_KEY": s3.secret_of("eve"), "AWS_SESSION_TOKEN": s3.token_of("eve")}
        bucket.on_request = lambda name, is_read: is_read or probes.append(name)
        process = bucket.fetch(host, "agent", target, *copy_flags(host, "agent", copy, target))

    world.model.required += 1
    if denied == "none":
        check(process.code == OK, LIVENESS, "the fetch of a prefix fails for a second caller", process)
        check_target(host, process, target, [bucket.tree()], "a second caller")
        is_uniform = uniform == "yes" and any("--uniform-access" in word for word in host.agent.process.command)
        check(len(probes) <= (1 if is_uniform else len(bucket.files)), LIVENESS, "the access check costs too many requests", probes)
    else:
        check(process.code != OK and read_tree(target) is None, ACCESS, "a caller whom the origin refuses gets data", process)
    for path in (own, target):
        remove(path)


@step(0.5, host=HOSTS, via=VIA, login=("valid", "ended"), public=YES_NO)
def fetch_with_cli_login(world, host, via, login, public):
    require(can_fetch(host, via))
    tools, target, s3 = world.new_path(world.folder), world.new_path(host.disk), object_stores.S3
    keys = json.dumps({"Version": 1, "AccessKeyId": "sso", "SecretAccessKey": s3.secret_of("sso"), "SessionToken": s3.token_of("sso")})
    tools.mkdir()
    (tools / "config").write_text("[default]\nsso_session = org\n")
    (tools / "aws").write_text(f"#!/bin/sh\necho '{keys}'; [ {login} = valid ]\n")
    (tools / "aws").chmod(0o755)
    with contextlib.closing(Bucket(world, dict.fromkeys("ab", CHUNK))) as bucket:
        bucket.is_public = public == "yes"
        bucket.variables |= {"PATH": f"{tools}:/usr/bin:/bin", "AWS_CONFIG_FILE": str(tools / "config"), "AWS_ACCESS_KEY_ID": ""}
        process = bucket.fetch(host, via, target)

    world.model.required += 1
    if login == "valid" or bucket.is_public:
        check(process.code == OK, LIVENESS, "a fetch fails with the login of the AWS CLI", process)
        check_target(host, process, target, [bucket.tree()], "a login")
    else:
        check(process.code != OK and read_tree(target) is None, ACCESS, "a caller without a login gets data", process)
    for path in (tools, target):
        remove(path)


@step(0.5, host=HOSTS, how=("grows", "vanishes"))
def mount_changing_prefix(world, host, how):
    """A log changes at its first read. It shares a chunk with both other files."""
    require(world.has_fuse and can_fetch(host, "agent") and "--max-size" not in host.agent_options)
    point = world.new_path(host.folder)
    with contextlib.closing(Bucket(world, {"a.bin": CHUNK + 10, "log": 100, "z.bin": CHUNK})) as bucket:
        bucket.on_request = lambda name, is_read: is_read and name == "log" and bucket.put(name, 200 if how == "grows" else None)
        with unittest.mock.patch.dict(host.env, bucket.variables):
            mount = host.start("mount", bucket.source, point)
        eventually(lambda: mount.code is not None or "is mounted at" in mount.err)
        cat = world.processes.start(["cat", point / "a.bin", point / "z.bin"]).finish(DEADLINE)
        subprocess.run(["umount", "--lazy", point], capture_output=True)
        host.check_exit(mount.finish(DEADLINE))

    world.model.required += 1
    check(cat.code == OK, LIVENESS, "a changed object makes other files of a mount unreadable", mount)
    check(cat.out == bucket.tree()["a.bin"] + bucket.tree()["z.bin"], BYTES, "wrong bytes from a mount", mount)


@step(1.5, host=HOSTS, via=(*VIA, "both"), copy=COPIES, item=("prefix", "prefix", "app-1", "disk"), flag=("update", "overwrite", "none", "parts"))
def fetch_by_workers(world, host, via, copy, item, flag):
    """The bucket responds once the other workers wait. With a link, one may start after the first has ended, and so needs a flag.

    "parts": no flag, and each worker selects other files.
    """
    is_flagged = flag in ("update", "overwrite")
    selections = [("--only", "a.bin"), ("--only", "b/"), ()] if flag == "parts" else [()] * WORKERS
    ways = [("agent", "alone")[number % 2] if via == "both" else via for number in range(WORKERS)]
    require(all(can_fetch(host, way) and (item == "prefix" or is_flagged and world.model.must_get(host, item, way)) for way in ways))
    require(item == "prefix" or world.model.keys_settled())
    target, may_respond = world.new_path(host.disk), threading.Event()
    with contextlib.closing(Bucket(world, {"a.bin": 2 * CHUNK, "b/c.bin": CHUNK + 1})) as bucket:
        bucket.on_request = lambda *_: may_respond.wait(DEADLINE)
        commands = [[*(bucket.arguments(host, way) if item == "prefix" else fetch_arguments(world, host, item, way)), "-o", target,
                     *copy_flags(host, way, copy, target), *[f"--{flag}"] * is_flagged, *selection, "--stall-timeout", DEADLINE]
                    for way, selection in zip(ways, selections)]
        with unittest.mock.patch.dict(host.env, bucket.variables):
            workers = [host.start(*command) for command in commands]
        if item == "prefix":
            eventually(lambda: sum(each.code is not None or "waiting for another process" in each.err for each in workers) >= WORKERS - 1)
        may_respond.set()
        for worker in workers:
            host.check_exit(worker.finish(DEADLINE))
    world.model.required += 1
    for worker in workers:
        check(worker.code == OK, LIVENESS, "a worker fails beside another that fetches the same", worker)
    check_target(host, workers[0], target, [bucket.tree() if item == "prefix" else CONTENTS[item]], "several workers")
    size = sum(map(len, bucket.files.values()))
    check(bucket.sent < size + CHUNK, LIVENESS, "workers with one target download it again", f"{bucket.sent} bytes for {size}")
    remove(target)
