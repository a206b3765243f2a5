"""The table of matrix_test.py: which combinations run, and which of them must be refused."""

import itertools
import typing

from tests.kit.harness import MALFORMED, UNREACHABLE, USAGE

SOURCES = ("link", "name", "url", "sha256", "listname", "listid")
OUTPUTS = ("path", "stdout", "store", "detached", "mount", "http", "follow")
INTERRUPTIONS = ("", "term", "kill")
PARTS = ("", "only", "except")
BOTH = (False, True)
ABOUT_URL = "(URL|address|web server)"


class Cell(typing.NamedTuple):
    source: str
    output: str
    agent: bool  # if so, only the agent has the tracker, the key, the limit and the zone
    key: bool = False
    interruption: str = ""  # the signal for the process that downloads
    older: bool = False  # --from, or for follow the previous release
    part: str = ""
    extra: str = ""  # limit, zone, ownlimit (always of the command), folder (as the content), or a key of EXTRA_FLAGS in matrix_test.py

    @property
    def name(self):
        return "_".join(filter(None, (self.source, self.output, "agent" if self.agent else "direct", "key" if self.key else "open",
                                      self.interruption, self.older and "older", self.part, self.extra)))

    @property
    def is_url(self):
        return self.source in ("url", "sha256")

    @property
    def is_listed(self):
        return self.source in ("listname", "listid")

    @property
    def is_folder(self):
        return not self.is_url and (self.output != "stdout" or bool(self.part) or self.extra == "folder")

    @property
    def resumes(self):
        return self.agent or self.output != "stdout"

    @property
    def applies(self):
        """A listed content is complete, so it has no download to interrupt or observe. `follow` selects no files."""
        watches_download = self.interruption or self.extra in ("limit", "ownlimit", "zone")
        return not (self.is_listed and watches_download) and not (self.output == "follow" and self.part)

    @property
    def refusals(self):
        """The exit codes and reasons that apply. Empty if the combination must work."""
        follows_no_name = self.output == "follow" and self.source != "name"
        rules = (
            (self.is_url and self.part, USAGE, f"--(only|except).*{ABOUT_URL}"),
            (self.is_url and self.older, USAGE, f"(?=.*--from).*{ABOUT_URL}"),
            (self.is_url and self.extra == "ondemand", USAGE, f"(?=.*--on-demand).*{ABOUT_URL}"),
            (self.older and self.output == "detached", USAGE, "(?=.*--detach).*--from"),
            (self.extra == "target", USAGE, "(?=.*--(store-only|detach)).*-o "),
            (self.extra == "json", USAGE, "--json.*stdout"),
            (self.output == "stdout" and self.is_folder and self.part != "only", USAGE, "(folder|files).*--only"),
            (follows_no_name, USAGE, "name"),
            (follows_no_name, MALFORMED, "name|link"),
            (self.lacks_agent, UNREACHABLE, "no agent"),
            (self.lacks_agent and self.key, USAGE, "--cluster-key.*agent"),
            (self.is_listed and not self.agent, MALFORMED, "link"),
        )
        return [(code, reason) for holds, code, reason in rules if holds]

    @property
    def lacks_agent(self):
        return not self.agent and (self.output in ("store", "detached", "http") or self.extra == "pin")


def cross(*dimensions, **fixed):
    return [cell for values in itertools.product(*dimensions) if (cell := Cell(*values, **fixed)).applies]


def working(cells):
    return [cell for cell in cells if not cell.refusals]


def pairwise(candidates, covered):
    """A greedy choice of cells in which, with `covered`, every possible pair of values occurs with and without an agent."""
    def pairs(cell):
        return {(cell.agent, *pair) for pair in itertools.combinations(enumerate(cell), 2)}

    missing = {cell: pairs(cell) for cell in candidates}
    seen = set().union(*map(pairs, covered))
    while missing := {cell: rest for cell, own in missing.items() if (rest := own - seen)}:
        best = max(missing, key=lambda cell: len(missing[cell]))
        seen = missing[best]
        yield best


def table():
    cells = cross(SOURCES, OUTPUTS, BOTH, BOTH)
    # Each option alone, so that a failure points at its cause.
    for option in ({"interruption": "kill"}, {"older": True}, {"part": "only"}, {"extra": "limit"}, {"extra": "zone"}):
        rows = cross(("link", "sha256"), ("path", "stdout", "mount"), BOTH, **option) + cross(("name",), ("follow",), BOTH, **option)
        cells += rows + cross(("link",), ("store", "detached"), (True,), **option)
    cells += cross(("link", "sha256"), ("path", "stdout", "mount", "store"), (True,), (True,), extra="ownlimit")
    cells += [Cell("link", "detached", True, True, extra="ownlimit"), Cell("name", "follow", True, True, extra="ownlimit")]
    cells += list(pairwise(working(cross(SOURCES, OUTPUTS, BOTH, BOTH, INTERRUPTIONS, BOTH, PARTS)), working(cells)))
    cells += cross(SOURCES, ("mount",), BOTH, extra="ondemand")
    cells += cross(("link", "url"), ("stdout",), BOTH, part="except")
    cells += cross(("link", "url"), ("path",), BOTH, extra="pin") + [Cell("link", "stdout", agent=True, extra="pin")]
    cells += cross(("link",), ("store", "detached"), (True,), extra="target")
    cells += cross(("link",), ("stdout",), BOTH, extra="json")
    cells += cross(("link",), ("stdout",), BOTH, extra="folder")
    return cells


TABLE = table()
