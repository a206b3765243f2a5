"""`p2p cp` to three hosts, whose shells run on this machine and use the cluster's agents. They keep one target across all steps."""

import contextlib
import os
import signal
import threading

from tests.chaos.data import CONTENTS, FOLDERS, noise, read_tree, summary, write_tree
from tests.chaos.host import HOSTS
from tests.chaos.plan import YES_NO, step
from tests.chaos.steps.outages import running
from tests.chaos.steps.updates import ENDINGS, OWN, files_at
from tests.chaos.verdict import BYTES, DEADLINE, DESTROYS, EXIT_CODE, LIVENESS, check, eventually, require
from tests.kit.harness import CORRUPT, EXISTS, OK, UNREACHABLE

RECEIVERS = ("a", "b", "c")
SHELL = """sh -c 'cd "$RECEIVERS/$0" && P2P_AGENT=$AGENTS/$0/sock exec "$1"'"""


def shell_in(world, root):
    return f"RECEIVERS={root} AGENTS={world.folder} PATH={root}/bin:{os.defpath} {SHELL}"


@step(1, host=HOSTS, item=FOLDERS, update=YES_NO, dead=("no", "no", "yes"), kill=ENDINGS, several=YES_NO)
def copy_to_hosts(world, host, item, update, dead, kill, several):
    root, source = world.folder / "receivers", world.new_path(host.folder) / "app"
    write_tree(source, CONTENTS[item])
    if not root.exists():
        for name in RECEIVERS:
            write_tree(root / name, OWN)
        (root / "bin").mkdir()
        (root / "bin/p2p").symlink_to(host.binary["path"])
    before = {name: files_at(root / name / "app") for name in RECEIVERS}
    shell = shell_in(world, root)
    notes = [source.with_name("notes")] * (several == "yes")
    for note in notes:
        note.write_text("the same in every step")
    process = host.run("cp", *notes, source, ",".join(RECEIVERS + ("dead",) * (dead == "yes")) + ":.", "--rsh", shell,
                       *["--update", "--delete"] * (update == "yes"), seconds=DEADLINE if kill == "never" else float(kill))
    wanted = CONTENTS[item]
    for name in RECEIVERS:
        found = files_at(root / name / "app")
        detail = f"{name} had {summary(before[name])}, has {summary(found)}\n{process}"
        check(read_tree(root / name / "logs") == {"today": OWN["logs/today"]}, DESTROYS, "cp changed a neighbour of its target", detail)
        if kill != "never":
            continue  # the hosts may still be stopping
        is_refused = update == "no" and before[name] and not wanted.items() <= before[name].items()
        check(is_refused or (found == wanted if update == "yes" else wanted.items() <= found.items()), BYTES,
              "cp left a host without its copy", detail)
        check(process.code != OK or wanted.items() <= found.items(), BYTES, "exit code 0 with wrong bytes for cp", detail)
        check(process.code != OK or all((root / name / note.name).read_text() == note.read_text() for note in notes), BYTES,
              "exit code 0 without one of several sources", detail)
    allowed = (UNREACHABLE,) if dead == "yes" else (OK,)
    check(kill != "never" or process.code in allowed + (EXISTS, 1) * (update == "no"), EXIT_CODE, f"exit code {process.code} of cp", process)


@step(1.5, host=HOSTS, service=HOSTS, by=("SIGKILL", "SIGTERM", "none"), restarts=("yes", "no"), update=YES_NO)
def copy_through_agents(world, host, service, by, restarts, update):
    """Each receiver has the agent of its namesake, whatever the state of that. One agent stops during the copy."""
    require(world.services[service].up)
    root = world.new_path(world.folder)
    files = {"secret-of-cp": noise(str(root), 600_000), "sub/small": b"new"}
    write_tree(source := root / "run", files)
    for name in RECEIVERS:
        write_tree(root / name, OWN | {"run/sub/small": b"old", "run/surplus": b""} if update == "yes" else OWN)
    (root / "bin").mkdir()
    (root / "bin/p2p").symlink_to(host.binary["path"])

    process = host.start("cp", source, ",".join(RECEIVERS) + ":.", "--rsh", shell_in(world, root), "--up-limit", "600kB/s",
                         *["--update", "--delete"] * (update == "yes"))
    eventually(lambda: process.code is not None or any(root.glob("*/*.p2p-partial")) or any(root.glob("*/run/*.p2p-partial")))
    for each in world.hosts.values():
        if each.agent.up:
            check(b'"name":"run"' not in each.succeed("list", "--json").out, BYTES, "an agent lists a content of cp", process)
    if by != "none":
        agent = running(world, service)
        agent.stop(signal.Signals[by])
        if restarts == "yes":
            agent.start()

    host.check_exit(process.finish(DEADLINE))
    check(process.code == OK, LIVENESS, f"exit code {process.code} of cp through agents", process)
    for name in RECEIVERS:
        check(files_at(root / name / "run") == files, BYTES, "cp through agents left another tree", process)
        check(read_tree(root / name / "logs") == {"today": OWN["logs/today"]}, DESTROYS, "cp changed a neighbour of its target", process)
        check(not any(world.hosts[name].store.rglob("secret-of-cp")), BYTES, "a store has a file of cp", process)


@step(1, host=HOSTS, item=FOLDERS, update=YES_NO)
def copy_a_running_job(world, host, item, update):
    root = world.new_path(host.folder)
    write_tree(source := root / "run", CONTENTS[item])
    for name in RECEIVERS:
        write_tree(root / name / ("run" if update == "yes" else "other"), OWN)
    (root / "bin").mkdir()
    (root / "bin/p2p").symlink_to(host.binary["path"])

    versions, stop = [bytes([number]) * (1_100_000 + number) for number in range(1, 8)], threading.Event()

    # cp must read the file between two writes, and otherwise rightly exits with 8.
    pause = 0.5 if host.binary["sanitized"] else 0.03

    def train():
        while not stop.wait(pause):
            versions.append(versions.pop(0))
            (source / "last.ckpt").write_bytes(versions[0])

    (source / "last.ckpt").write_bytes(versions[0])
    (job := threading.Thread(target=train)).start()
    try:
        process = host.run("cp", source, ",".join(RECEIVERS) + ":.", "--rsh", shell_in(world, root),
                           *["--update", "--delete"] * (update == "yes"))
    finally:
        stop.set()
        job.join()

    check(process.code == OK, EXIT_CODE, f"exit code {process.code} of cp beside a job", process)
    copies = [files_at(root / name / "run") for name in RECEIVERS]
    checkpoints = {copy.pop("last.ckpt", None) for copy in copies}
    check(len(checkpoints) == 1 and checkpoints <= set(versions), BYTES, "the hosts lack one whole version of a rewritten file", process)
    check(all(copy == CONTENTS[item] for copy in copies), BYTES, "a rewritten file has cost other files", process)


@step(1, host=HOSTS, item=FOLDERS, text=YES_NO)
def copy_during_a_save(world, host, item, text):
    root = world.new_path(host.folder)
    write_tree(source := root / "run", CONTENTS[item])
    earlier = {"step1/state.saved": b"whole", "stale.other": b"", "last.saved": b"short, but whole"}
    write_tree(root / "a/run", earlier)
    (root / "bin").mkdir()
    (root / "bin/p2p").symlink_to(host.binary["path"])

    with open(source / "step2.saved.tmp", "wb", buffering=0) as file, open(source / "last.saved", "wb", buffering=0) as rewritten:
        file.write(fragment := (b"row\n" if text == "yes" else b"row\0") * 2000)
        rewritten.write(fragment)
        process = host.run("cp", source, "a:.", "--rsh", shell_in(world, root), "--update", "--delete")

    found = files_at(root / "a/run")
    check(earlier.items() <= found.items(), DESTROYS, "cp deleted or replaced the last whole checkpoint", process)
    check(found == CONTENTS[item] | earlier | {"step2.saved.tmp": fragment}, BYTES, "a half saved file has cost other files", process)
    check(process.code == CORRUPT, EXIT_CODE, f"exit code {process.code} of cp that withheld deletions", process)


@step(0.5, host=HOSTS, item=FOLDERS, text=YES_NO, overwrite=YES_NO)
def copy_open_files_as_they_are(world, host, item, text, overwrite):
    root, fragment = world.new_path(host.folder), (b"row\n" if text == "yes" else b"row\0") * 2000
    write_tree(source := root / "run", CONTENTS[item])
    write_tree(root / "a", OWN | {"run/restarted.saved": fragment * 2, "run/earlier.saved": b"whole"})
    (root / "bin").mkdir()
    (root / "bin/p2p").symlink_to(host.binary["path"])

    with open(source / "restarted.saved", "wb", buffering=0) as file:
        file.write(fragment)
        process = host.run("cp", source, "a:.", "--rsh", shell_in(world, root), "--as-is",
                           *(["--overwrite"] if overwrite == "yes" else ["--update", "--delete"]))

    check(read_tree(root / "a/logs") == {"today": OWN["logs/today"]}, DESTROYS, "cp changed a neighbour of its target", process)
    check(files_at(root / "a/run") == CONTENTS[item] | {"restarted.saved": fragment}, BYTES, "cp --as-is left another tree", process)
    check(process.code == OK, EXIT_CODE, f"exit code {process.code} of cp --as-is", process)


@step(0.5, host=HOSTS, item=FOLDERS, overwrite=YES_NO)
def copy_without_an_unreadable_file(world, host, item, overwrite):
    root, earlier = world.new_path(host.folder), {"unreadable": b"the only copy", "surplus": b""}
    files = {name: data for name, data in CONTENTS[item].items() if isinstance(data, bytes)} | {"readable": b"new"}
    write_tree(source := root / "run", files)
    (source / "unreadable").symlink_to("nowhere")  # root can read any file
    write_tree(root / "a/run", earlier)
    (root / "bin").mkdir()
    (root / "bin/p2p").symlink_to(host.binary["path"])

    process = host.run("cp", source, "a:.", "--rsh", shell_in(world, root), "-L", "--skip-unreadable",
                       *(["--overwrite"] if overwrite == "yes" else ["--update", "--delete"]))
    found = files_at(root / "a/run")
    check(earlier.items() <= found.items(), DESTROYS, "cp deleted files although it has skipped one", process)
    check(found == files | earlier, BYTES, "an unreadable file has cost other files", process)
    check(process.code == CORRUPT, EXIT_CODE, f"exit code {process.code} of cp that skipped a file", process)


@step(0.5, host=HOSTS, item=FOLDERS, overwrite=YES_NO)
def copy_files_of_another_group(world, host, item, overwrite):
    root = world.new_path(host.folder)
    write_tree(source := root / "run", CONTENTS[item] | {"team/notes": b"for the team"})
    write_tree(root / "a", OWN)
    (root / "bin").mkdir()
    (root / "bin/p2p").symlink_to(host.binary["path"])
    for path, mode in (("team", 0o750), ("team/notes", 0o660)):
        (source / path).chmod(mode)
        with contextlib.suppress(OSError):  # a user namespace may have only one group
            os.chown(source / path, -1, 3000)

    for flags in ([], ["--overwrite" if overwrite == "yes" else "--update"]):
        process = host.run("cp", source, "a:.", "--rsh", shell_in(world, root), *flags)
        check(process.code == OK, EXIT_CODE, f"exit code {process.code} of cp for another group", process)
        for path in ("team", "team/notes"):
            original, copy = (source / path).stat(), (root / "a/run" / path).stat()
            allowed = original.st_mode if copy.st_gid == original.st_gid else original.st_mode & ~0o70
            check(copy.st_mode == allowed, BYTES, "a copy is open to another group than its source", process)
