"""The released versions, from tests/released/releases.txt, and queries on them."""

import sys
from collections.abc import Callable

from tests.kit.checkout import ROOT

LIST = ROOT / "tests/released/releases.txt"
# By commit, oldest first.
VERSIONS: dict[str, str] = dict(line.split() for line in LIST.read_text().splitlines() if line and not line.startswith("#"))
COMMITS = tuple(VERSIONS)
LAST_RELEASE = COMMITS[-1]


def position_of(commit: str) -> int:
    if commit not in VERSIONS:
        raise ValueError(f"{commit} is not in {LIST}")
    return COMMITS.index(commit)


def is_since(commit: str, first: str) -> bool:
    """Whether `commit` is the release `first` or a later one."""
    return position_of(commit) >= position_of(first)


def commits(*, since: str = COMMITS[0], before: str | None = None) -> tuple[str, ...]:
    return COMMITS[position_of(since):position_of(before) if before else None]


def for_releases(*, since: str, before: str | None = None) -> Callable[[type], type]:
    """Runs a test class with each of these releases, which it finds in its attribute `commit`.

    The class is named after the first, as in Beside95243c0. Each later release gets a subclass in the same module, such as Beside724bd89.
    """
    def add_subclasses(first: type) -> type:
        module, prefix = sys.modules[first.__module__], first.__name__.removesuffix(since)
        assert prefix != first.__name__, f"the name {first.__name__} must end in {since}"
        setattr(first, "commit", since)

        for commit in commits(since=since, before=before)[1:]:
            setattr(module, prefix + commit, type(prefix + commit, (first,), {"commit": commit, "__module__": first.__module__}))
        return first
    return add_subclasses
