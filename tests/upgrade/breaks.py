"""An ordered break: a result that may differ from the last release's, because the changelog tells users what to do about it."""

import dataclasses
import re
from collections.abc import Callable

from tests.kit.checkout import ROOT
from tests.upgrade.commands import Step

CHANGELOG = ROOT / "CHANGELOG.md"
# A shorter quotation could match the changelog by chance.
MIN_STEP_WORDS = 5


@dataclasses.dataclass(frozen=True)
class Correction:
    """corrections.py explains the fields."""

    function: Callable
    step: str
    loss: str = ""
    gain: str = ""
    refuses: bool = False
    final: bool = False
    of: type = Step

    def __post_init__(self):
        if bool(self.loss) == bool(self.gain):
            raise ValueError(f"{self.name} must name either the loss that it prevents or the gain")
        if len(self.step.split()) < MIN_STEP_WORDS:
            raise ValueError(f"{self.name} must quote at least {MIN_STEP_WORDS} words of its upgrade step")

    @property
    def name(self):
        return self.function.__name__

    def covers(self, difference):
        return self.of.fits(difference.lines[-1]) and self.function(self.of(difference))


def current_version():
    return re.search(r'kProgramVersion.*"([0-9.]+)"', (ROOT / "lib/base/version.h").read_text())[1]


def section_of(changelog, version):
    """The text below the heading that starts with this version, up to the next version's. Empty if there is none."""
    found = re.search(rf"^## {re.escape(version)}(?![\w.]).*?$(.*?)(?=^## |\Z)", changelog, re.MULTILINE | re.DOTALL)
    return found[1] if found else ""


def missing_steps(corrections, changelog=None, version=None):
    """A message for each correction whose step is not in the version's section. Line breaks do not count."""
    def words(text):
        return " ".join(text.split())

    if not corrections:
        return []
    version = version or current_version()
    section = words(section_of(CHANGELOG.read_text() if changelog is None else changelog, version))
    return [f"{each.name}: the section {version} of {CHANGELOG.name} lacks the step '{each.step}'; add it, or delete the correction"
            for each in corrections if words(each.step) not in section]
