"""Runs contenders in turn, and prints their medians and ratios as a table or as JSON lines."""

import json
import pathlib
import statistics
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from tools.lab.cluster.lab import Failed

THIS, OTHER = "this", "other"
NAME_WIDTH = 20

Figures = dict[str, float]  # always has "last_s"
Trial = Callable[[pathlib.Path | None], Figures]  # takes the folder for its logs


class Target(NamedTuple):
    text: str
    misses: Callable[[Sequence[Figures]], list[str]]  # says how a contender's runs fall short; empty if they meet the target


def medians(runs: Sequence[Figures]) -> Figures:
    return {key: statistics.median(run[key] for run in runs) for key in runs[0]}


def ratios(runs: Sequence[Figures], base: Sequence[Figures]) -> Figures:
    """The median of the ratios within each round, which cancels slow changes of the machine's load."""
    return {key: statistics.median(run[key] / other[key] for run, other in zip(runs, base))
            for key in runs[0] if all(other.get(key) for other in base)}


def number_text(value: float) -> str:
    return str(value) if isinstance(value, int) else f"{value:.2f}"


class Comparison:
    def __init__(self, columns: Mapping[str, str], rounds: int, as_json: bool, logs: pathlib.Path | None) -> None:
        """`columns` maps the keys of figures to their headings."""
        self._columns, self._rounds, self._as_json, self._logs = columns, rounds, as_json, logs
        self.failed = False

    def run(self, row: str, description: str, trials: Mapping[str, Trial], target: Target | None = None,
            base: str | None = None) -> dict[str, list[Figures]]:
        """Returns the runs by contender. A contender that fails once is reported and gets no figures.

        If `base` names a contender, the figures of the others are also printed as ratios to its figures.
        """
        runs: dict[str, list[Figures]] = {name: [] for name in trials}
        for number in range(self._rounds):
            for name in list(runs)[::-1 if number % 2 else 1]:
                try:
                    runs[name].append(trials[name](self._logs / f"{row}-{name}-{number + 1}" if self._logs else None))
                except Failed as problem:
                    print(f"FAILED: {row}, {name}, round {number + 1}: {problem}", file=sys.stderr)
                    self.failed = True
                    del runs[name]
        if self._as_json:
            for name, each in runs.items():
                relative = {"by_other": ratios(each, runs[OTHER])} if OTHER in runs and name != OTHER else {}
                relative |= {f"by_{base}": ratios(each, runs[base])} if base in runs and name != base else {}
                verdict = {"target": target.text, "met": not target.misses(each), "misses": target.misses(each)} if target else {}
                print(json.dumps({"row": row, "load": description, "contender": name, **verdict, **medians(each), **relative, "runs": each}),
                      flush=True)
        elif runs:
            self._print_table(f"{row}: {description}", runs, target, base)
        return runs

    def _print_table(self, title: str, runs: Mapping[str, Sequence[Figures]], target: Target | None, base: str | None) -> None:
        columns = {key: heading for key, heading in self._columns.items() if any(key in each[0] for each in runs.values())}

        def cells(figures: Figures) -> list[str]:
            return [(number_text(figures[key]) if key in figures else "-").rjust(len(heading)) for key, heading in columns.items()]

        quotients = [(name, OTHER) for name in runs if name.startswith(THIS) and OTHER in runs]
        quotients += [(name, base) for name in runs if base and base in runs and name != base]
        width = max([NAME_WIDTH, *(len(f"  {name} / {divisor}") for name, divisor in quotients)])

        print(title)
        print("".ljust(width), *columns.values(), "last of each round, s", sep="  ")
        for name, each in runs.items():
            print(f"  {name}".ljust(width), *cells(medians(each)), " ".join(f"{run['last_s']:.2f}" for run in each), sep="  ")
        for name, divisor in quotients:
            print(f"  {name} / {divisor}".ljust(width), *cells(ratios(runs[name], runs[divisor])), sep="  ")
        if target:
            print(f"  target: {target.text}")
            for name, each in runs.items():
                misses = target.misses(each)
                print(f"  {name}: {'MISSED: ' + '; '.join(misses) if misses else 'met'}")
        print(flush=True)
