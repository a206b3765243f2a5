"""Compares the two runs of a script."""

import collections

from tests.kit.harness import DISK_FULL, LIMIT, OK
from tests.upgrade.commands import ON_DISK
from tests.upgrade.jobs import job_of
from tests.upgrade.scripts import LISTED, has_jobs

# `old` and `new` are the fact's values in the two runs, or None. The lines and the records of the runs end with the step that differs.
Difference = collections.namedtuple("Difference", "theme lines old_steps new_steps fact old new")
Failure = collections.namedtuple("Failure", "step kind details")


def kind_of(fact):
    return fact.split()[0]


def is_lasting(fact):
    """The other facts describe one command."""
    return kind_of(fact) in (*ON_DISK, "host", "build")


def differing(old, new):
    """A later version may add JSON keys, and may save a download."""
    facts = [fact for fact in old | new if fact in old or not fact.startswith(("key ", "value "))]
    return {fact: (old.get(fact), new.get(fact)) for fact in facts if old.get(fact) != new.get(fact) and (fact != "downloads" or new.get(fact))}


def is_refused_now(old, new):
    return old["facts"].get("exit") == OK and new["facts"].get("exit") != OK


def correction_for(difference, corrections):
    """A new refusal needs a correction that says `refuses`, and must have changed no file."""
    is_refusal = is_refused_now(difference.old_steps[-1], difference.new_steps[-1])
    if is_refusal:
        changed = differing(*(record["facts"] for record in difference.new_steps[-2:]))
        if any(kind_of(fact) in ON_DISK for fact in changed):
            return None

    return next((each for each in corrections if each.refuses == is_refusal and each.covers(difference)), None)


def failure_of(differences):
    _, lines, old_steps, new_steps = differences[0][:4]
    kinds = {kind_of(each.fact) for each in differences}
    first = next((kind for kind in ("exit", "file", "plan") if kind in kinds), min(kinds))
    problem = "refused, and no correction allows that" if is_refused_now(old_steps[-1], new_steps[-1]) else f"'{first}' differs"
    details = [f"{each.fact}: {each.old!r} on the last release, {each.new!r} after the upgrade" for each in differences
               if first != "exit" or not each.fact.startswith(("key ", "value "))]
    return Failure(len(lines) - 1, f"{lines[-1].split()[0]}: {problem}", details)


def compare(script, old_steps, new_steps, corrections=()):
    """Returns the first Failure or None, and the corrections that were needed.

    Once a correction has left a job with different files in the two runs, only the other jobs are compared.
    """
    _, theme = script[0].split()
    used, before, diverged = set(), {}, set()
    for step, (old, new) in enumerate(zip(old_steps, new_steps)):
        for run, record in (("released", old), ("upgraded", new)):
            if "stuck" in record["facts"]:
                return Failure(step, f"the {run} run is stuck", [record["facts"]["stuck"]]), used

        now, unexplained = differing(old["facts"], new["facts"]), []
        for fact, values in now.items():
            was_explained = is_lasting(fact) and before.get(fact) == values
            if was_explained or job_of(fact if is_lasting(fact) else script[step]) in diverged:
                continue
            difference = Difference(theme, script[:step + 1], old_steps[:step + 1], new_steps[:step + 1], fact, *values)
            if correction := correction_for(difference, corrections):
                used.add(correction)
            else:
                unexplained.append(difference)

        if unexplained:
            return failure_of(unexplained), used
        if any(each.final for each in used):
            break
        before = now
        diverged |= {job_of(fact) for fact in now if is_lasting(fact)} - {None}
    return None, used


def skips_the_store(line, before, facts):
    """A content that does not fit the store is not refused, but served from its target."""
    if not line.startswith(("fetch", "deploy")) or "--copy none" in line:
        return False
    return any(fact.startswith("host ") and "in place" in state and before.get(fact) != state for fact, state in facts.items())


def limit_reached_at(script, steps):
    """The first step that shows the theme's limit at work, or None."""
    for step in range(1, len(steps)):
        before, facts = steps[step - 1]["facts"], steps[step]["facts"]
        if "releases" in script[0]:
            numbers = [int(value) for fact, value in facts.items() if fact.endswith(".number") and fact.startswith("value ")]
            if len(numbers) == LISTED and max(numbers) > LISTED:
                return step
        elif facts.get("exit") in (LIMIT, DISK_FULL) or skips_the_store(script[step], before, facts):
            return step
        elif script[step].startswith(("fetch", "deploy")) and any(fact.startswith("host ") and fact not in facts for fact in before):
            return step
    return None


def check_limit(script, steps):
    """A script must go on for as many steps as it took to reach its limit."""
    def count(lines):
        return sum(not line.startswith(("setup", "export", "upgrade")) for line in lines)

    if has_jobs(script[0].split()[1]):
        return None
    step = limit_reached_at(script, steps)
    if step is None or count(script) < 2 * count(script[:step + 1]):
        return Failure(len(script) - 1, "the script does not reach its limit in its first half", [f"it does at step {step}"] * bool(step))
    return None
