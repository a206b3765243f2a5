"""Draws a set-up and steps from a seed. Both are lines of the form `name key=value ...`."""

import collections
import random

YES_NO = ("no", "yes")
RARELY = ("no", "no", "no", "yes")
SETUP = {
    "discovery": ("tracker", "trackers", "members"),
    "trust": ("key", "key", "key", "none", "none", "peers"),
    "mixed": YES_NO,  # whether host c and the second tracker run the last release
    "store": ("unlimited", "unlimited", "small"),
    "cuts": ("fixed", "files", "files"),  # of all seeds and releases
}
# Chance that an argument repeats its previous value. Most faults show only when several steps touch the same host and data.
LOCALITY = 0.5
# Each run scales each step's weight by one of these, so that some runs lack a step and others are full of it.
EMPHASES = (0.1, 1, 1, 3)

Kind = collections.namedtuple("Kind", "function weight choices")
STEPS = {}


def step(weight, **choices):
    """Registers `function(world, **arguments)`. The first choice of an argument is its default in a line."""
    def register(function):
        assert function.__name__ not in STEPS
        STEPS[function.__name__] = Kind(function, weight, choices)
        return function
    return register


def parse(line):
    name, *words = line.split()
    if name != "setup" and name not in STEPS:
        raise ValueError(f"unknown step '{name}'")
    choices = SETUP if name == "setup" else STEPS[name].choices
    arguments = {key: values[0] for key, values in choices.items()}
    for word in words:
        key, _, value = word.partition("=")
        if value not in choices.get(key, ()):
            raise ValueError(f"'{name}' does not take '{word}'")
        arguments[key] = value
    return name, arguments


def format_line(name, arguments):
    return " ".join([name, *(f"{key}={value}" for key, value in arguments.items())])


def draw_setup(seed):
    rng = random.Random(f"setup {seed}")
    return format_line("setup", {key: rng.choice(values) for key, values in SETUP.items()})


def draw_steps(seed):
    """An endless stream that depends on the seed alone. The run leaves out the steps that are not applicable."""
    rng = random.Random(seed)
    names = sorted(STEPS)
    weights = [STEPS[name].weight * rng.choice(EMPHASES) for name in names]
    previous = {}
    while True:
        name = rng.choices(names, weights)[0]
        arguments = {key: previous[key] if previous.get(key) in values and rng.random() < LOCALITY else rng.choice(values)
                     for key, values in STEPS[name].choices.items()}
        previous.update(arguments)
        yield format_line(name, arguments)
