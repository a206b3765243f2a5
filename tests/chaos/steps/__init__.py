"""Importing this package registers all steps. It also has the fixed steps that open and close each scenario."""

from tests.chaos.data import ITEMS
from tests.chaos.steps import (access, addresses, bucket_mounts, busy, changes, copies, crowds, deployments, disk, doubts, fetch,  # noqa: F401
                               fleet, hostile, idle_lists, imports, large_contents, messages, mounts, names, objects, older_versions,
                               only_copies, outages, outcomes, owners, prefixes, privacy, refusals, registries, replicas, rollouts, rules, scrub,
                               second_runs, store, system_disks, targets, updates, users, volumes, web, workers)

OPENING = [f"seed item={item}" for item in ITEMS]


def closing(world):
    """Ends all faults. The model then requires every fetch that has a source to finish."""
    yield "repair_origin"
    yield from (f"free_disk host={host}" for host in world.hosts)
    yield from (f"recover service={service}" for service in world.services)
    yield from (f"correct_clock service={service}" for service in world.owners)
    yield from (f"undo_drain host={host}" for host in world.hosts)
    yield "enlarge_store"
    yield from OPENING
    yield from ("evict_unreferenced", "check_references", "await_replicas")
    yield "publish_too_large"  # few random steps find the cluster calm enough for it
    yield "publish"
    if world.service:
        yield "ship_fix"
    for host in world.hosts:
        yield from (f"{name} host={host}" for name in ("await_fetch", "await_release", "read_mount", "list_store", "download", "pull", "get_model"))
        yield from (f"{name} host={host}" for name in ("fetch_from_s3", "fetch_from_hub", "update_from_url"))
        yield from (f"fetch host={host} item={item}" for item in ITEMS)
