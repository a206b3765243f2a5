"""Shortens a failing list of steps by delta debugging."""

import time


def shrink(steps, first_failing, seconds):
    """The last step, which failed, is always kept.

    `first_failing(candidates)` replays lists of steps. It returns the executed steps of one that fails in the same way, or None.
    """
    deadline = time.monotonic() + seconds
    size = len(steps) - 1
    while size and time.monotonic() < deadline:
        *before, last = steps
        candidates = (before[:start] + before[start + size:] + [last]
                      for start in range(0, len(before), size) if time.monotonic() < deadline)
        if shorter := first_failing(candidates):
            steps, size = shorter, min(size, len(shorter) - 1)
        else:
            size //= 2
    return steps


def by_subject(steps):
    """Guesses that are often much shorter: only the steps about the same data as the last, or the same data and host."""
    def mentions_other(line, key):
        return f" {key}=" in line and not any(word.startswith(f"{key}=") and word in steps[-1].split() for word in line.split())

    same_item = [line for line in steps if not mentions_other(line, "item")]
    return [[line for line in same_item if not mentions_other(line, "host")], same_item]
