"""The results of released versions that were wrong, and so may differ after an upgrade.

Each function takes a Difference, and returns true only for the old, wrong result together with the right one.
With `of`, it gets only the steps of that class of commands.py, as an instance.

If a released version carried a command out and it is refused now, only a correction with a `loss` applies. Its function must check that
this very command would cause that loss. That the user may have meant something else is no loss.
"""

import collections
import functools
import posixpath
import re

from tests.kit.harness import CORRUPT, DISK_FULL, EXISTS, LIMIT, OK, REFUSED, USAGE
from tests.upgrade.commands import Copy, CopyOfTwo, Sync, files_in, has_old_agent
from tests.upgrade.scripts import CLEARED_FILE
from tests.upgrade.sources import BYTES, DISK_BYTES

# After a correction that is `final`, the two hosts differ in so much that the rest of the script is not compared.
Correction = collections.namedtuple("Correction", "commits covers final loss")
CORRECTIONS = []


def correction(*commits, final=False, loss=None, of=None):
    def register(function):
        @functools.wraps(function)
        def covers_command(difference):
            return of.fits(difference.lines[-1]) and function(of(difference))

        CORRECTIONS.append(Correction(commits, covers_command if of else function, final, loss))
    return register


def exits(difference):
    return tuple(steps[-1]["facts"].get("exit") for steps in (difference.old_steps, difference.new_steps))


def is_result_of_fetch(difference):
    """The command's exit code, its JSON or its target, but not the store or other files."""
    target = re.search(r" -o (\S+)", difference.lines[-1])[1]
    return re.match(rf"exit$|key |value |file {target}(/|$)", difference.fact)


@correction("95243c0")
def a_stored_folder_is_a_folder(difference):
    """`fetch --json` said `"folder": false` of a folder that the agent already had."""
    return re.match(r"fetch (@dir|\$APP)", difference.lines[-1]) and difference[-3:] == ("value done.folder", "false", "true")


@correction("95243c0")
def a_download_has_the_name_of_its_file(difference):
    """With an agent, `fetch --json` gave the URL as the name, and without one the file's name, as all later versions do."""
    return difference.fact == "value done.name" and "$WEB" in difference.lines[-1] and difference.old.endswith("/" + difference.new[1:])


@correction("1cb07e5", "95243c0")
def a_failed_fetch_leaves_no_pin(difference):
    """Version 0.1.0 kept the pin of a `fetch --pin` that the store had no space for, and so an entry that nothing evicts."""
    if difference.old == "partial, pinned, problem" and difference.new is None:  # evicted later
        return difference.new_steps[-2]["facts"].get(difference.fact) == "partial, problem"
    return ("--pin" in difference.lines[-1] and exits(difference) == (LIMIT, LIMIT) and
            (difference.old, difference.new) == ("partial, pinned, problem", "partial, problem"))


@correction("1cb07e5", "95243c0", final=True)
def a_refused_fetch_takes_no_space(difference):
    """Version 0.1.0 counted the empty entry of a fetch that it had refused with its full size, and so evicted or refused more."""
    has_empty_entry = any(str(state).startswith("partial") for state in difference.old_steps[-2]["facts"].values())
    keeps_more = difference.fact.startswith("host ") and (difference.old is None or str(difference.old).startswith("partial") or
                                                          "partial, problem" in difference.new_steps[-1]["facts"].values())
    return has_empty_entry and difference.lines[-1].startswith("fetch") and (exits(difference) == (LIMIT, OK) or keeps_more)


@correction("95243c0", "724bd89", "6581126", final=True)
def a_fetch_onto_an_existing_target_changes_nothing(difference):
    """They failed only after the download had begun, and had evicted other contents. The first release did not."""
    return (exits(difference) == (EXISTS, EXISTS) and difference.fact.startswith("host ") and
            difference.new == difference.new_steps[-2]["facts"].get(difference.fact))


@correction("724bd89", final=True)
def an_old_agent_gets_no_default_login(difference):
    """It would send the login before the server has asked for one. So a newer command fetches alone, and leaves the store as it is."""
    entries = [line for line in difference.lines if line.startswith("netrc")]
    return (has_old_agent(difference) and entries[-1:] == ["netrc default"] and "/private/" in difference.lines[-1] and
            exits(difference) == (OK, OK) and not difference.fact.startswith(("file ", "key ")))


@correction("724bd89")
def a_release_has_a_request_of_its_own(difference):
    """Version 0.2.0 gave it the id of the content, and so that of the operator's request, which it overwrote."""
    return (difference.theme == "replicated-releases" and difference.lines[-1].startswith("replicas") and
            (difference.fact, difference.new) == (f"value {difference.old and difference.old[1:-1]}.id", '"ID"'))


@correction("1cb07e5", "95243c0")
def new_contents_restore_the_disk_reserve(difference):
    """Version 0.1.0 filled the disk. Now a fetch evicts the least recently used contents until a fifth of it is free, and no more."""
    def last_line(name, command):
        return max(number for number, line in enumerate(difference.lines) if re.match(rf"{command}.*\b{name}\b", line))

    def unpinned(record):
        return [fact.split()[1] for fact, state in record["facts"].items() if fact.startswith("host ") and state == "complete"]

    # The agent's periodic check may finish a fetch's evictions during a later command. An upgrade alone must evict nothing.
    causes = [line for line in difference.lines if line.startswith(("fetch", "upgrade", "restart"))]
    if difference.theme != "reserve" or not causes or not causes[-1].startswith("fetch"):
        return False
    after = difference.new_steps[-1]
    kept = unpinned(after)
    if (difference.old, difference.new) == (None, "complete"):  # a newer content has gone in its place, while this one was pinned
        was_pinned = any(re.match(rf"unpin %?{difference.fact.split()[1]}\b", line) for line in difference.lines)
        return was_pinned and bool(set(unpinned(difference.old_steps[-1])) - set(kept))
    if (difference.old, difference.new) != ("complete", None):
        return False
    return (difference.fact.startswith("host ") and after["free_bytes"] < DISK_BYTES / 5 + BYTES and
            all(last_line(name, "") > last_line(difference.fact.split()[1], "fetch") for name in kept))


@correction("724bd89", loss="the host's own .env")
def a_list_of_patterns_is_refused(difference):
    """`--except logs,.env` matched nothing, so `--delete` removed the files that it was meant to protect. Now nothing changes."""
    if "--except logs,.env" not in difference.lines[-1] or exits(difference) != (OK, USAGE):
        return False
    deleted = difference.old_steps[-2]["facts"].keys() - difference.old_steps[-1]["facts"].keys()
    return any(fact.endswith("/.env") for fact in deleted) and is_result_of_fetch(difference)


@correction("724bd89", "6581126", final=True)
def a_deployment_unpins_its_old_releases_for_space(difference):
    """Versions 0.2.0 and 0.3.0 refused a release while others that the folder no longer needs filled the store."""
    command, facts = re.match(r"deploy (\w+) release @(\w+)", difference.lines[-1]), difference.new_steps[-1]["facts"]
    return (command and exits(difference) == (LIMIT, OK) and facts.get(f"file {command[1]}/current") == f"link to releases/{command[2]}" and
            (not difference.fact.startswith("file ") or difference.fact.startswith(f"file {command[1]}/")) and
            (not difference.fact.startswith("host ") or difference.old != "complete, pinned" or
             f"file {command[1]}/releases/{difference.fact.split()[1]}" in difference.old_steps[-1]["facts"]))


@correction("1cb07e5", "95243c0", "724bd89", "6581126", "e5ca2ea", "2c84110", final=True)
def a_content_that_does_not_fit_the_store_goes_to_its_target(difference):
    """Versions up to 0.5.0 refused it, or fetched it without the agent, which then did not serve it."""
    line, (old_exit, new_exit) = difference.lines[-1], exits(difference)
    command = re.match(r"fetch .* -o (\S+)", line) or re.match(r"deploy (\w+) release", line)
    if not command or "--pin" in line or new_exit != OK:
        return False

    was_refused = old_exit in (LIMIT, DISK_FULL)
    if not difference.fact.startswith("host "):
        return was_refused and re.match(rf"exit$|downloads$|key |value |file {command[1]}(/|$)", difference.fact)
    if difference.old in (None, "partial, problem"):
        return difference.new in (None, "complete, in place")
    # A deployment that succeeds also unpins its oldest release.
    return was_refused and line.startswith("deploy") and (difference.old, difference.new) == ("complete, pinned", "complete")


@correction("724bd89")
def a_rollback_pins_the_last_two_good_releases(difference):
    """Version 0.2.0 promised this, but the publisher did not pin a release again whose pin had ended."""
    pinned = [fact for fact, state in difference.new_steps[-1]["facts"].items() if fact.startswith("build ") and "pinned" in state]
    return difference.lines[-1] == "publish --back" and difference.fact in pinned and difference.old == "complete" and len(pinned) <= 2


@correction("724bd89", final=True)
def a_release_that_most_hosts_never_ran_is_no_fallback(difference):
    """While one of two followers is silent, the publisher pins the last release that both ran, in place of the one before the newest."""
    old, new = (sorted(int(fact.removeprefix("build dir")) for fact, state in steps[-1]["facts"].items()
                       if fact.startswith("build dir") and "pinned" in state) for steps in (difference.old_steps, difference.new_steps))
    return (any(line.startswith("silence SIGSTOP") for line in difference.lines) and difference.lines[-1].startswith("publish sources/") and
            difference.fact.startswith("build ") and len(old) == len(new) == 2 and new[0] < old[0] and new[1] == old[1])


@correction("95243c0", "724bd89", "6581126", final=True)
def a_rollback_keeps_its_fallback_listed(difference):
    """A full list dropped the release that a rollback restores, and kept a later one that the rollback had marked as failed."""
    def listed(steps):
        found = ((re.fullmatch(r"value (\d+)\.content", fact), value) for fact, value in steps[-1]["facts"].items())
        return {int(number[1]): content for number, content in found if number}

    old, new = listed(difference.old_steps), listed(difference.new_steps)
    kept, dropped = new.keys() - old.keys(), old.keys() - new.keys()
    return (difference.lines[-1] == "releases" and "publish --back" in difference.lines and len(kept) == len(dropped) > 0 and
            max(kept) < min(old) and new[max(kept)] in old.values() and difference.new is None and
            any(re.match(rf"(key|value) {number}\.", difference.fact) for number in dropped))


@correction("6581126")
def a_pattern_may_contain_a_comma(difference):
    """Version 0.3.0 refused `--except '*,v'`, which 0.2.0 took."""
    return "--except '*,v'" in difference.lines[-1] and exits(difference) == (USAGE, OK) and is_result_of_fetch(difference)


@correction("6581126")
def netrc_has_a_default_entry(difference):
    """Version 0.3.0 ignored it, and 0.2.0 did not."""
    entries = [line for line in difference.lines if line.startswith("netrc")]
    return (entries[-1:] == ["netrc default"] and "/private/" in difference.lines[-1] and exits(difference) == (REFUSED, OK) and
            is_result_of_fetch(difference))


@correction("6581126")
def a_removed_deployment_is_freed(difference):
    """In 0.3.0 its releases stayed pinned after `unpin` and `gc`, which freed them in 0.2.0."""
    return difference.fact.startswith("left ") and (difference.old, difference.new) == ("complete, pinned", None)


# Kept releases

def returned_to(difference):
    """The folder of the kept release that the upgraded run has made current with all its files, or None."""
    before, after = (record["facts"] for record in difference.new_steps[-2:])
    if not difference.lines[-1].startswith("deploy app") or after["exit"] != OK:
        return None

    good = after["file app/current"].removeprefix("link to releases/")
    action, named = re.match(r"deploy app (\w+) [@%](\w+)", difference.lines[-1]).groups()
    is_ordered = good == named if action == "release" else before["file app/history"].split()[-2:] == [good, named]
    folder = f"file app/releases/{good}"
    return folder if is_ordered and folder in before and after.get(f"{folder}/{CLEARED_FILE}") == f"built {good}\n" else None


def was_refused_or_replaced(difference, folder):
    """A new copy printed the event `fetched`, and left the old one beside it."""
    if exits(difference)[0] == CORRUPT:
        return re.match(rf"exit$|key |value |file app/(current|history)$|{folder}/", difference.fact)
    set_aside = folder.replace("releases/", "releases/.") + ".damaged"
    return re.match(rf"(key|value) fetched\.|{re.escape(set_aside)}", difference.fact)


@correction("db85a9e", final=True)
def a_linked_file_is_no_damage(difference):
    """After `ln -sf` on a published file, 0.7.0 refused a rollback and fetched a kept release again. Version 0.6.0 did neither."""
    folder = returned_to(difference)
    is_linked = folder and difference.new_steps[-2]["facts"][f"{folder}/LICENSE"].startswith("link to ")
    return is_linked and was_refused_or_replaced(difference, folder)


@correction("9568d6f", "db85a9e", final=True)
def missing_files_are_put_back(difference):
    """Both refused the rollback, and replaced the whole folder for a release."""
    folder = returned_to(difference)
    return folder and f"{folder}/{CLEARED_FILE}" not in difference.new_steps[-2]["facts"] and was_refused_or_replaced(difference, folder)


# `cp` of 0.4.0

@correction("e5ca2ea", of=Copy, loss="the existing copy, which is one folder below the target, or the files beside it")
def cp_does_not_delete_the_copy_from_above(cp):
    """`cp app host:/srv -T --delete` removed /srv/app."""
    return cp.exits == (OK, USAGE) and cp.is_above_the_copy() and cp.deleted(cp.old) and cp.is_about_result()


@correction("e5ca2ea", of=Copy, loss="the files in NAME/NAME of the existing copy")
def cp_does_not_delete_a_folder_of_the_copy(cp):
    """`cp app/ host:/srv/app --delete`, as typed for rsync, replaced the package /srv/app/app by the whole project."""
    return cp.exits == (OK, USAGE) and cp.deletes_own_package() and cp.deleted(cp.old) and cp.is_about_result()


@correction("e5ca2ea", of=Copy, loss="the update: the existing copy keeps its old files, and gets a second copy inside it")
def cp_does_not_nest_a_copy_in_the_copy(cp):
    """`cp app/ host:/srv/app --update`, as typed for rsync, wrote /srv/app/app and reported success."""
    return cp.exits == (OK, USAGE) and cp.is_below_the_copy() and cp.is_about_result()


@correction("e5ca2ea", of=Copy, loss="a file or folder that an exclude names is sent to the hosts")
def cp_sends_no_file_that_an_exclude_names(cp):
    """Version 0.4.0 sent app/logs despite the pattern /app/logs, and a single file despite any --exclude."""
    return cp.exits == (OK, USAGE) and cp.sends_excluded_file() and cp.is_about_result()


@correction("e5ca2ea", of=Copy)
def those_refusals_come_before_other_failures(cp):
    """Version 0.4.0 failed too, but at a later check."""
    is_refused = cp.is_above_the_copy() or cp.is_below_the_copy() or cp.deletes_own_package() or cp.sends_excluded_file()
    return is_refused and cp.exits[1] == USAGE and (cp.is_about_output() or cp.is_about_new_parent())


@correction("e5ca2ea", of=Copy)
def cp_spares_what_rsync_would(cp):
    """With the exclude tmp/cache, 0.4.0 deleted var/tmp/cache."""
    if cp.exits == (LIMIT, OK):
        return not cp.exceeds_max_delete() and cp.is_carried_out() and cp.is_about_result()
    spared = cp.deleted(cp.old) - cp.deleted(cp.new)
    return spared and cp.is_carried_out() and (cp.is_about(spared) or cp.is_count_of("deleted"))


@correction("e5ca2ea", of=Copy)
def cp_keeps_the_mode_of_an_existing_top_folder(cp):
    """Version 0.4.0 gave it the source's mode. Now it gains no permission, and a warning says so. It loses only what a private source withholds."""
    if cp.difference.fact != f"mode {cp.target}" or cp.difference.fact not in cp.before["facts"] or not cp.is_folder:
        return False
    found, wanted, now = (int(record["facts"][cp.difference.fact], 8) for record in (cp.before, cp.old, cp.new))
    shut_out = sum(bits for bits in (0o070, 0o007) if not wanted & bits)
    has_warned = any("more closed than its source" in line for line in cp.new["log"])
    return now == found & ~shut_out and (has_warned or not wanted & ~now)


@correction("e5ca2ea", "2c84110", of=Copy)
def a_pattern_that_matches_nothing_is_not_refused(cp):
    """Both refused --delete with the pattern app/logs for the target app, even if no such file was to be copied or deleted."""
    start = posixpath.basename(cp.target)
    rests = [pattern.removeprefix(start) for pattern in cp.patterns if pattern.rstrip("/").startswith(f"{start}/")]
    is_idle = rests and not any(map(cp.would_matter, rests))
    return cp.exits[0] == USAGE and cp.deletes and is_idle and cp.is_carried_out() and cp.is_about_result()


# `cp` of 0.5.0

@correction("2c84110", of=Copy)
def cp_writes_where_the_manual_says(cp):
    """Version 0.5.0 refused to add a folder beside files of the same names, and to update a copy that has a folder of its own name."""
    is_new = not cp.has("--update", "--overwrite", "-T") and not cp.has_same_name
    is_the_copy = not cp.has("-T") and len(cp.held_by(cp.inner)) > len(cp.held_by(cp.destination))
    return cp.is_folder and cp.exits[0] == USAGE and (is_new or is_the_copy) and cp.is_carried_out() and cp.is_about_result()


@correction("2c84110", of=Copy)
def an_empty_folder_is_no_copy(cp):
    """Version 0.5.0 took an empty folder with the source's name for the copy, and refused -T above it."""
    is_empty = cp.before["facts"].get(f"file {cp.inner}") == "folder" and not files_in(cp.before, cp.inner)
    return cp.has("-T") and is_empty and cp.exits[0] == USAGE and cp.is_carried_out() and cp.is_about_result()


@correction("2c84110", of=Copy)
def a_delete_that_removes_nothing_is_not_refused(cp):
    """Version 0.5.0 refused -T --delete above an existing copy, even if an exclude such as /app protected all of that copy."""
    is_harmless = cp.has("-T") and cp.deletes and files_in(cp.before, cp.inner) and not cp.surplus()
    return is_harmless and cp.exits[0] == USAGE and cp.is_carried_out() and cp.is_about_result()


@correction("2c84110", of=Copy)
def an_exclude_of_the_sources_name_does_not_stop_deletion(cp):
    """With /app in the .gitignore of app, 0.5.0 deleted nothing."""
    if not cp.deletes or cp.deleted(cp.old) or not cp.excludes_own_name():
        return False
    return cp.exits[0] == OK and cp.is_carried_out() and (cp.is_about(cp.deleted(cp.new)) or cp.is_count_of("deleted"))


@correction("2c84110", of=Copy, loss="more files than --max-delete allows")
def max_delete_limits_that_deletion(cp):
    """Version 0.5.0 stayed below the limit only because it deleted nothing."""
    return cp.exits == (OK, LIMIT) and cp.excludes_own_name() and cp.exceeds_max_delete() and cp.is_about_result()


@correction("2c84110", of=CopyOfTwo)
def an_idle_pattern_need_not_name_a_source(cp):
    """With several sources, 0.5.0 refused a pattern like /coverage, even if it matched nothing."""
    strays = [pattern for pattern in cp.patterns if pattern.startswith("/") and pattern.split("/")[1] != cp.name]
    is_idle = strays and not any(map(cp.would_matter, strays))
    return cp.exits[0] == USAGE and is_idle and cp.is_carried_out() and cp.is_about_result()


@correction("e5ca2ea", "2c84110", of=Copy)
def a_named_file_is_copied_despite_a_gitignore(cp):
    """Version 0.5.0 refused it, and 0.4.0 did with --overwrite."""
    if cp.is_folder or not cp.is_excluded(cp.name) or cp.sends_excluded_file():
        return False
    if cp.exits == (USAGE, EXISTS):
        return cp.is_carried_out() and cp.is_about_output()
    return cp.exits == (USAGE, OK) and cp.new["facts"].get(f"file {cp.target}") == cp.new["facts"][f"file {cp.source}"] and cp.is_about_result()


@correction("2c84110", of=Copy)
def same_owner_sets_the_group_of_the_top_folder(cp):
    """Version 0.5.0 left that of an existing folder, which locked the source's group out."""
    return cp.has("--same-owner") and cp.difference.fact == f"group {cp.target}" and cp.difference.new == cp.new["facts"][f"group {cp.source}"]


# Syncs

@correction("e5ca2ea", of=Sync, loss="all files of the copy")
def a_folder_marker_alone_does_not_empty_a_copy(sync):
    """A producer that rewrites a prefix leaves it so for a while. Now only --max-delete allows the deletion."""
    return sync.exits == (OK, USAGE) and not sync.wanted and not sync.has("--max-delete") and sync.deleted(sync.old) and sync.is_about_result()


@correction("2c84110", of=Sync)
def max_delete_lets_a_folder_marker_empty_a_copy(sync):
    """Version 0.5.0 refused that with any flags."""
    if sync.wanted or not sync.has("--max-delete") or not sync.is_about_result():
        return False
    return sync.exits[0] == USAGE and sync.is_carried_out()


@correction("724bd89", "6581126", of=Sync)
def a_dry_run_downloads_nothing(sync):
    """They downloaded each object whose ETag is no MD5. Now that needs --rehash, and otherwise its file is listed as unverified."""
    cannot_tell = sync.object_kind == "encrypted" and not sync.has("--rehash")
    return cannot_tell and sync.changes_plan(lambda _, old, new: (old, new) == (None, "unverified"))


@correction("e5ca2ea", of=Sync)
def a_file_that_was_not_compared_is_not_replaced(sync):
    """A dry run of 0.4.0 counted it as replaced, even with --rehash, and trusted a CRC. Now it is compared, or unverified if nothing tells."""
    def is_right(path, old, new):
        if new is None:
            return old == "replace" and sync.is_equal(path)
        was_assumed = sync.has_only_weak_evidence(path) if old is None else sync.was_not_compared(path)
        return was_assumed and not sync.has("--rehash") and new == ("replace" if sync.record_shows_other_version(path) else "unverified")

    if sync.difference.fact == "key change.detail":
        return any(map(sync.was_not_compared, sync.wanted))
    return sync.changes_plan(is_right)


@correction("e5ca2ea", of=Sync)
def a_file_without_evidence_is_downloaded(sync):
    """Version 0.4.0 trusted a CRC alone, and Azure's Content-MD5 even for an older file or with --rehash. A dry run downloaded nothing."""
    rehashes = sync.has("--rehash") and (sync.is_dry or sync.scheme == "az" or sync.object_kind == "composite")
    return sync.kind == "downloads" and (rehashes or (not sync.is_dry and any(map(sync.has_only_weak_evidence, sync.selected()))))


@correction("2c84110", of=Sync)
def a_refused_quota_project_is_left_out(sync):
    """Version 0.5.0 failed, although the login could read the bucket without it."""
    projects = [line for line in sync.difference.lines if line.startswith("quota")]
    if sync.scheme != "gs" or projects[-1:] != ["quota refused"] or sync.exits[0] != REFUSED:
        return False
    is_empty = sync.exits[1] == USAGE and not sync.selected()
    return (is_empty and sync.is_about_output()) or (sync.is_carried_out() and sync.is_about_result())


@correction("2c84110", of=Sync)
def a_dry_run_uses_the_record_and_azures_md5(sync):
    """Version 0.5.0 called a file unverified although its object had a new version, or a matching Content-MD5."""
    def is_right(path, old, new):
        if sync.record_shows_other_version(path):
            return (old, new) == ("unverified", "replace")
        return (old, new) == ("unverified", None) and (sync.scheme, sync.object_kind) == ("az", "plain") and sync.is_equal(path)

    return sync.changes_plan(is_right)
