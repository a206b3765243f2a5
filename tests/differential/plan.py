"""A plan is a client and its quirks. Each quirk has a generator of its own, so a new quirk leaves the others of a seed as they were."""

import dataclasses
import random

from tests.differential.quirks import REQUEST, SERVER, SETUP

QUIRKS = REQUEST + SERVER + SETUP


@dataclasses.dataclass(frozen=True)
class Plan:
    client: str
    quirks: dict

    def __getitem__(self, name):
        """The variant, "yes" for a quirk without variants, or "" if it was not drawn."""
        assert any(name == row[0] for row in QUIRKS), name
        return self.quirks.get(name, "")

    @property
    def hub_path(self):
        return "/artifactory/api/hub" if self["base-path"] else ""

    def without(self, *names):
        return Plan(self.client, {name: variant for name, variant in self.quirks.items() if name not in names})

    def with_plain_server(self):
        return self.without(*(row[0] for row in SERVER), *([] if self["private"] else ["wrong-password"]))

    def text(self):
        return " ".join(name if variant == "yes" else f"{name}={variant}" for name, variant in self.quirks.items())


def draw(seed, clients):
    client = random.Random(seed).choices(clients, [client.weight for client in clients])[0]
    # Many quirks at once mostly make the direct client fail, which shows little.
    density = random.Random(f"{seed} density").choice([0.4, 0.7, 1])
    quirks = {}
    for name, tags, percent, variants in QUIRKS:
        generator = random.Random(f"{seed} {name}")
        if client.has(tags) and generator.random() * 100 < percent * density:
            quirks[name] = generator.choice(variants.split() or ["yes"])
    return Plan(client.name, quirks)


def each_alone(client):
    return [Plan(client.name, {name: variant}) for name, tags, _, variants in QUIRKS if client.has(tags)
            for variant in dict.fromkeys(variants.split() or ["yes"])]


def parse(client, words):
    """The inverse of Plan.text()."""
    quirks = {}
    for word in words:
        name, _, variant = word.partition("=")
        if not any(name == known and client.has(tags) and variant in (variants.split() or [""]) for known, tags, _, variants in QUIRKS):
            raise ValueError(f"{client.name} has no quirk {word}; see quirks.py")
        quirks[name] = variant or "yes"
    return Plan(client.name, quirks)
