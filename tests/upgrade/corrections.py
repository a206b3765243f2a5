"""The results that may differ from those of the last release. A release empties this list.

Write one function for each ordered break:

    @correction(step="To empty the target, pass `--max-delete`", loss="all files of a target", refuses=True, of=Sync)
    def an_empty_prefix_deletes_nothing(sync):
        return not sync.wanted and sync.deleted(sync.old) and sync.is_about_result()

The function is called for each fact that differs after a step, and returns true only for the old result together with the ordered one.

step     a quotation of what users must do, from the current version's section of CHANGELOG.md
loss     the loss that the break prevents. The function must check that this very command would cause it
gain     instead of `loss`: what users gain, such as a safer or faster default
refuses  the last release carried the command out, and it fails now. Other corrections excuse no refusal
final    afterwards the two runs differ in so much that the rest of the script is not compared
of       the class of commands.py whose steps the function gets, as an instance; by default Step, for all
"""

from tests.kit.harness import EXISTS, LIMIT, OK, USAGE
from tests.upgrade.breaks import Correction
from tests.upgrade.commands import Copy, Sync

CORRECTIONS = []


def correction(**fields):
    return lambda function: CORRECTIONS.append(Correction(function, **fields))


@correction(step="Pass `--tracker` or `--join` when you renew a grant", gain="a revoked grant stays revoked", refuses=True, final=True)
def a_renewal_needs_the_revocations(step):
    is_renewal = step.words[0] == "issue" and step.words[3].startswith("$grant")
    return is_renewal and step.words[2] == "laptop" and not step.has("--tracker") and step.is_about_output()


@correction(step="if a copy needs the permissions of a group that you are not in there",
            gain="no access for another group than the source's", of=Copy)
def another_group_gets_no_more_than_others(copy):
    modes = [run["facts"].get(f"mode {copy.path}") for run in (copy.old, copy.new)]
    if copy.kind != "mode" or None in modes or copy.has("--same-owner"):
        return False
    old, new = (int(mode, 8) for mode in modes)
    has_other_group = copy.new["facts"].get(f"group {copy.path}") != copy.new["facts"].get(f"group {copy.source}")
    return has_other_group and new & ~0o70 == old & ~0o70 and new & ~old == 0 and old & (old & 0o7) << 3 & ~new == 0


@correction(step="Test for the path yourself if `fetch` must fail for any existing target", gain="a script can run a fetch again")
def an_equal_target_is_up_to_date(step):
    lines = [line for line in step.difference.lines if not line.startswith("upgrade ")]
    is_repeated = step.words[0] == "fetch" and lines[-2:-1] == lines[-1:]
    return is_repeated and step.exits == (EXISTS, OK) and step.is_about_output()


ALLOW_EMPTY = "Pass `--allow-empty` to empty the copy of a prefix"


@correction(step=ALLOW_EMPTY, loss="all files of a target", refuses=True, of=Sync)
def max_delete_empties_no_copy(sync):
    is_refused = sync.has("--max-delete") and sync.exits[1] == USAGE
    return is_refused and not sync.selected() and bool(sync.deleted(sync.old)) and sync.is_about_result()


@correction(step=ALLOW_EMPTY, gain="the refusal names the empty prefix, and not the limit", of=Sync)
def an_empty_prefix_is_refused_before_the_limit(sync):
    return sync.exits == (LIMIT, USAGE) and not sync.selected() and sync.is_about_output()


REHASH = "Give `verify URL PATH` and `--rehash` a route to the bucket"


@correction(step=REHASH, gain="an object without a checksum is compared with its origin", of=Sync)
def rehash_reads_the_origin(sync):
    return sync.has("--rehash") and sync.kind == "downloads"


@correction(step=REHASH, gain="an object without a checksum is compared with its origin", of=Sync)
def the_agent_has_no_record_of_a_rehash(sync):
    """Once the user's own record is lost too, nothing vouches for the files that `--rehash` has read."""
    earlier = sync.difference.lines[:-1]
    rehashed = [number for number, line in enumerate(earlier) if sync.words[1] in line.split() and "--rehash" in line.split()]
    if not rehashed or "forget" not in earlier[rehashed[0]:]:
        return False
    is_unverified = sync.new["facts"].get(sync.difference.fact) == "unverified" or sync.path.endswith(".unverified")
    return sync.kind == "downloads" or is_unverified
