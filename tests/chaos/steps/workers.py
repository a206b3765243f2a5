"""Clusters of their own from `p2p init`, whose replicas must outlive hostile workers, old keys and the first host."""

import json
import shutil
import signal

from tests.chaos.data import CONTENTS, FOLDERS, read_tree, write_tree
from tests.chaos.plan import YES_NO, step
from tests.chaos.processes import Daemon
from tests.chaos.verdict import ACCESS, KEPT, LIVENESS, check, eventually
from tests.kit.harness import OK

ATTACKS = {"purge": ("0", "--purge"), "withdraw": ("0",), "lower": ("1",), "expire": ("2", "--for", "1s")}


def configure(host, service, **settings):
    file = host.folder / ".config/p2p" / f"{service}.toml"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"[{service}]\n" + "".join(f'{name} = "{value}"\n' for name, value in settings.items()))
    return Daemon(host, lambda: [service, "--config", file], "an agent with" if service == "agent" else "info")


@step(0.2, item=FOLDERS, command=("init", "join"))
def first_host_is_lost(world, item, command):
    """A survivor becomes the tracker, and admits a host by an expiring invite. The first host's operator key is then replaced."""
    first, survivor, newcomer = [world.new_host() for _ in range(3)]
    lost, tracker = (configure(host, "tracker", listen=host.http) for host in (first, survivor))
    agents = [configure(host, "agent", listen=host.listen, socket=host.socket, store=host.store, **{"replica-space": "8MiB"})
              for host in (survivor, newcomer)]
    old_key, new_key, source = first.folder / ".config/p2p/operator.key", first.folder / "new.key", survivor.folder / "app"
    write_tree(source, CONTENTS[item])
    invite = json.loads(first.succeed("init", "--for", "1h", "--json").out)["invite"]
    try:
        lost.start()
        survivor.succeed("join", invite)
        agents[0].start()
        link = survivor.succeed("seed", source, "--copies", "1", "--operator-key", old_key).out.decode().strip()
        for daemon in (lost, agents[0]):
            daemon.stop(signal.SIGKILL)
        first.succeed("keygen", "--publisher", "--root", f"{old_key}.root", "-o", new_key)
        config = survivor.folder / ".config/p2p/agent.toml"
        config.write_bytes(config.read_bytes().replace(*(first.succeed("keys", "list", key).out.strip() for key in (old_key, new_key))))
        arguments = ("--for", "1h") if command == "init" else (invite, "--with-tracker")
        invite = json.loads(survivor.succeed(command, *arguments, "--json").out)["invite"]
        tracker.start()
        agents[0].start()
        newcomer.succeed("join", invite)
        agents[1].start()
        process = newcomer.run("replicate", link, "--copies", "0", "--purge", "--operator-key", old_key)
        check(process.code != OK, KEPT, "a replaced key may purge", process)
        process = newcomer.succeed("fetch", link, "-o", newcomer.folder / "got")
        check(read_tree(newcomer.folder / "got") == CONTENTS[item], KEPT, "a replica has not outlived the first host", process)
        newcomer.succeed("replicate", link, "--copies", "0", "--purge", "--operator-key", new_key)
    finally:
        for daemon in (*agents, lost, tracker):
            if daemon.up:
                daemon.stop(signal.SIGKILL)


@step(0.2, item=FOLDERS, attack=tuple(ATTACKS), amnesia=YES_NO)
def worker_purges_and_replays(world, item, attack, amnesia):
    """The worker replays an operator's purge from a backup of its store. `amnesia`: to a tracker that has lost its state."""
    first, holder, worker = hosts = [world.new_host() for _ in range(3)]
    tracker = configure(first, "tracker", listen=first.http)
    agents = [configure(host, "agent", listen=host.listen, socket=host.socket, store=host.store,
                        **{"replica-space": "0" if host is worker else "8MiB"}) for host in hosts]
    invite = json.loads(first.succeed("init", "--json").out)["invite"]
    try:
        tracker.start()
        for host, agent in zip(hosts, agents):
            host.succeed("join", invite)
            agent.start()
        source, backup = first.folder / "app", worker.folder / "backup"
        write_tree(source, CONTENTS[item])

        def replicate():
            seeded = []
            check(eventually(lambda: seeded.append(first.run("seed", source, "--copies", "2")) or seeded[-1].code == OK), LIVENESS,
                  "an operator cannot replicate", seeded[-1])
            return seeded[-1].out.decode().strip()

        link = replicate()
        first.succeed("replicate", link, "--copies", "0", "--purge")
        check(eventually((worker.store / "replicas").exists), LIVENESS, "a worker does not hear of a purge", agents[2].process)
        shutil.copy(worker.store / "replicas", backup)
        agents[2].stop(signal.SIGKILL)
        replicate()
        shutil.copy(backup, worker.store / "replicas")
        if amnesia == "yes":
            tracker.stop(signal.SIGKILL)
            shutil.rmtree(first.folder / ".local/state/p2p/trackers")
            tracker.start()
        agents[2].start()
        check(eventually(lambda: b'"complete":2' in first.run("replicas", "--json").out), KEPT, "a replayed purge has ended a request",
              tracker.process)
        process = worker.run("replicate", link, "--copies", *ATTACKS[attack])
        check(process.code != OK, KEPT, f"a worker may {attack} the replicas of an operator", process)
        for host in (first, holder):
            host.succeed("gc")
            check([read_tree(data) for data in host.store.glob("contents/*/data")] == [CONTENTS[item]], KEPT,
                  "a worker has destroyed a replica", host.run("list"))
    finally:
        for daemon in (*agents, tracker):
            if daemon.up:
                daemon.stop(signal.SIGKILL)


@step(0.2, item=FOLDERS, agent=YES_NO)
def limited_seed_is_pinned_and_drained(world, item, agent):
    """A joined host's link needs the key, with or without its agent. The only pin of it must stop a drain."""
    first, holder, outsider = [world.new_host() for _ in range(3)]
    tracker = configure(first, "tracker", listen=first.http)
    agents = [configure(host, "agent", listen=host.listen, socket=host.socket, store=host.store) for host in (first, holder)]
    write_tree(first.folder / "app", CONTENTS[item])
    seeder = Daemon(first, lambda: ["seed", first.folder / "app", "--up-limit", "50MB/s"], "stop with Ctrl-C")
    invite = json.loads(first.succeed("init", "--json").out)["invite"]
    try:
        tracker.start()
        holder.succeed("join", invite)
        holder.store.mkdir(mode=0o777, exist_ok=True)
        for daemon in (*agents[agent == "no":], seeder):
            daemon.start()
        check(holder.store.stat().st_mode & 0o007 == 0, ACCESS, "a store is open to other users", agents[1].process)

        link = seeder.process.out.decode().split()[0]
        process = outsider.run("fetch", link, "-o", outsider.folder / "got", "--no-agent", "--stall-timeout", "1")
        check(process.code != OK, ACCESS, "a host without the key fetches the seed of a joined host", process)
        holder.succeed("fetch", link, "--store-only", "--pin")
        for daemon in (seeder, agents[0]):
            if daemon.up:
                daemon.stop(signal.SIGKILL)

        process = holder.run("drain")
        check(process.code != OK, KEPT, "drain succeeds while a pin is the only copy", process)
        holder.succeed("drain", "--force")
    finally:
        for daemon in (seeder, *agents, tracker):
            if daemon.up:
                daemon.stop(signal.SIGKILL)


@step(0.2, item=FOLDERS, killed=YES_NO)
def store_is_moved(world, item, killed):
    """The recipe of docs/clusters.md, on the host with the only replica."""
    host = world.new_host()
    tracker = configure(host, "tracker", listen=host.http)
    agent = configure(host, "agent", listen=host.listen, socket=host.socket, **{"replica-space": "8MiB"})
    source, moved = host.folder / "app", host.folder / "moved"
    write_tree(source, CONTENTS[item])
    host.succeed("init", "--store", host.store)
    try:
        tracker.start()
        agent.start()
        link = host.succeed("seed", source, "--copies", "1").out.decode().strip()
        agent.stop(signal.SIGKILL if killed == "yes" else signal.SIGTERM)

        shutil.copytree(host.store, moved, symlinks=True)
        host.succeed("set-store", moved)
        for folder in (host.store, source):
            shutil.rmtree(folder)
        agent.start()

        host.succeed("gc")
        process = host.succeed("fetch", link, "-o", host.folder / "got")
        check(read_tree(host.folder / "got") == CONTENTS[item], KEPT, "a replica has not outlived the move of its store", process)
        check(eventually(lambda: [json.loads(row)["state"] for row in host.run("hosts", "--json").out.splitlines()] == ["up"]), KEPT,
              "a host has lost its identity with the move of its store", tracker.process)
    finally:
        for daemon in (agent, tracker):
            if daemon.up:
                daemon.stop(signal.SIGKILL)
