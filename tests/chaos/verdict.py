"""The ways in which a step can end other than by passing."""

import os

from tests.kit import waiting

BYTES = "guarantee 1 (right bytes)"
DESTROYS = "guarantee 2 (destroys nothing)"
ACCESS = "guarantee 3 (access)"
DAEMONS = "guarantee 4 (daemons survive)"
SILENT = "guarantee 5 (says so)"
KEPT = "guarantee 6 (keeps what was asked)"
ORDERS = "guarantee 7 (orders decide what runs)"
LIVENESS = "liveness"
EXIT_CODE = "unexpected exit code"
TEST_ERROR = "error in the test"
KINDS = (BYTES, DESTROYS, ACCESS, DAEMONS, SILENT, KEPT, ORDERS, LIVENESS, EXIT_CODE, TEST_ERROR)

# Seconds for anything that must happen. Covers a 30 s announce interval after a 20 s reconnect delay, on a loaded machine.
DEADLINE = float(os.environ.get("P2P_DEADLINE", 90))


class Violation(Exception):
    """`rule` has no variable parts, so that it identifies the same fault in another run."""

    def __init__(self, kind, rule, detail=""):
        super().__init__(f"{kind}: {rule}: {detail}")
        self.kind, self.rule, self.detail = kind, rule, str(detail)


class NotApplicable(Exception):
    """The step's precondition does not hold. The step has done nothing and is not counted."""


def require(precondition):
    if not precondition:
        raise NotApplicable


def check(condition, kind, rule, detail=""):
    if not condition:
        raise Violation(kind, rule, detail)


def eventually(condition, seconds=DEADLINE):
    return waiting.eventually(condition, seconds, pause=0.01, longest_pause=1)
