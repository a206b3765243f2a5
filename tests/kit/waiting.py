"""Waits for conditions by polling."""

import os
import time
from collections.abc import Callable
from typing import TypeVar

# Nothing here takes longer than seconds; a run that hits this hangs.
DEADLINE = float(os.environ.get("P2P_DEADLINE", "60"))
# For a whole script, or a program that computes for long, such as Ansible or Chromium. Beside other tests, these take minutes.
LONG_DEADLINE = 15 * DEADLINE

Value = TypeVar("Value")


class Poll:
    """Paces a loop that waits for a condition. A costly condition, such as one that starts p2p, is checked less often as the wait goes on."""

    SHORTEST, LONGEST = 0.02, 0.5

    def __init__(self):
        self._started = self._resumed = time.monotonic()

    def pause(self):
        """Returns False once DEADLINE has passed."""
        now = time.monotonic()
        waited, cost = now - self._started, now - self._resumed
        time.sleep(max(self.SHORTEST, min(waited / 5, 20 * cost, self.LONGEST)))
        self._resumed = time.monotonic()
        return waited <= DEADLINE


def wait_until(condition, what, *processes):
    """Returns the first true value of `condition`. Fails early if one of the processes has failed."""
    poll = Poll()
    while not (value := condition()):
        for process in processes:
            if process.process.poll():
                raise AssertionError(f"exit code {process.wait()} while waiting until {what}: {process.error_text()}")
        if not poll.pause():
            raise AssertionError(f"timed out waiting until {what}")
    return value


def eventually(condition: Callable[[], Value], seconds: float, pause: float = 0.02, longest_pause: float | None = None) -> Value:
    """Polls until `condition` is true or `seconds` have passed, and returns its last value. The caller reports a timeout.

    Only a call that starts after the deadline can end the wait with a false value.
    The pause is constant, which keeps measured times comparable, unless `longest_pause` lets it grow.
    """
    deadline = time.monotonic() + seconds
    while True:
        late = time.monotonic() > deadline
        if (value := condition()) or late:
            return value

        time.sleep(pause)
        if longest_pause:
            pause = min(pause * 1.5, longest_pause)
