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

from tests.kit.harness import OK, USAGE
from tests.upgrade.breaks import Correction
from tests.upgrade.commands import Copy, Sync

CORRECTIONS = []


def correction(**fields):
    return lambda function: CORRECTIONS.append(Correction(function, **fields))


@correction(step="Correct an exclude or `--except` that now exits with 2", loss="a file that was meant to be excluded reaches the hosts",
            refuses=True, of=Copy)
def an_exclude_that_misses_its_file_is_refused(copy):
    return copy.exits[1] == USAGE and bool(copy.missed_files()) and copy.is_about_result()


@correction(step="`cp` now refuses it at the source, without `host` events", gain="one refusal, before any host is changed", of=Copy)
def the_source_refuses_before_the_hosts(copy):
    return copy.exits[1] == USAGE and bool(copy.missed_files()) and copy.is_about_output()


@correction(step="`--overwrite` now keeps them, and what `--except` matches", loss="the host's files that --except matches", of=Sync)
def overwrite_keeps_what_except_matches(sync):
    has_lost_one = any(map(sync.is_excluded, sync.deleted(sync.old)))
    return sync.has("--overwrite") and sync.exits == (OK, OK) and has_lost_one and sync.is_carried_out() and sync.is_about_result()


@correction(step="`app/*` in the folder app is accepted", gain="a project's .gitignore may have the project's name", of=Copy)
def a_gitignore_may_name_its_project(copy):
    return f"{copy.name}/*" in copy.patterns and copy.exits[0] == USAGE and copy.is_carried_out() and copy.is_about_result()
