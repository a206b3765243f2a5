"""Draws a script from a seed. A script is a list of lines: `setup THEME`, then steps.

A step is a p2p command on the host, or one of the actions in player.py, edits.py and clouds.py.
In a command, @NAME is the link of a content, %NAME its id, $WEB the web server, $APP the link of the published name, and $grantN a grant.
"""

import collections
import random

from tests.upgrade import jobs

# Contents that fit under --max-size and the disk reserve, replicas that fit the replica space, and releases that a name lists.
CAPACITY, REPLICAS, LISTED = 4, 3, 8
# The order in which the parts of the cluster are upgraded. The follower is restarted with the agents.
UPGRADES = (["tracker agents commands"],) * 5 + (["tracker agents", "commands"], ["commands", "tracker agents"], ["tracker", "agents commands"])
LINKING_HOOK = "--then 'ln -sf bin/tool app/current/LICENSE'"
CLEARED_FILE = "logs/build.log"


class Author:
    """Each method that a theme names yields the lines of one operation, or none if the operation makes no sense now."""

    def __init__(self, rng, theme):
        self.rng, self.theme = rng, theme
        self.count, self.used, self.pinned, self.targets, self.replicated = 0, [], [], [], []
        self.deployed = {"app": [], "shop": []}
        self.published = 0
        self.grants, self.revocable, self.revoked, self.clones = [], [], [], {}

    def maybe(self, chance, text):
        return text if self.rng.random() < chance else ""

    def new(self, kind="dir"):
        self.count += 1
        return f"{kind}{self.count}"

    def use(self, name):
        self.used = [each for each in self.used if each != name] + [name]
        return name

    def recent(self):
        """Now and then a content that has been evicted."""
        return self.rng.choice(self.used[-CAPACITY - 1:])

    def refer(self, name):
        return name if self.rng.random() < 0.7 else f"%{name}"

    def may_pin(self):
        """Pins that ate into the disk reserve would leave evictions to the agent's timer."""
        return self.theme != "reserve" or len(self.pinned) < CAPACITY - 1

    def new_target(self):
        self.targets.append(f"copy{self.count}-{self.rng.randrange(1000)}")
        return self.targets[-1]

    # The store

    def store(self):
        name = self.use(self.new(self.rng.choice(("dir", "file"))))
        pin = self.maybe(0.2 * self.may_pin(), " --pin")
        self.pinned += [name] * bool(pin)
        yield f"fetch @{name} {self.rng.choice(('--store-only', f'-o {name}'))}{pin} --json"

    def again(self):
        if self.used:
            yield f"fetch @{self.use(self.rng.choice(self.used))} --store-only --json"

    def pin(self):
        if self.used and self.may_pin():
            self.pinned.append(self.recent())
            yield f"pin {self.refer(self.pinned[-1])} --json"

    def unpin(self):
        if self.pinned:
            name = self.rng.choice(self.pinned)
            self.pinned = [each for each in self.pinned if each != name]
            yield f"unpin {self.refer(name)} --json"

    def rm(self):
        if self.used:
            name = self.recent()
            self.used = [each for each in self.used if each != name]
            self.pinned = [each for each in self.pinned if each != name]
            yield f"rm {self.refer(name)} --json"

    def gc(self):
        yield "gc --json"

    def seed(self):
        yield f"seed sources/{self.use(self.new())} --json"

    def look(self):
        yield self.rng.choice(("list --json", "status --json"))

    def restart(self):
        yield "restart"

    # Copies

    def copy(self):
        line = f"fetch @{self.use(self.new())} -o {self.new_target()} --json"
        yield from [line] * (1 + (len(self.targets) % 3 == 1))

    def overwrite(self):
        if self.targets:
            yield f"fetch @{self.use(self.new())} -o {self.rng.choice(self.targets)}{self.maybe(0.7, ' --overwrite')} --json"

    def alone(self):
        """The content is not fetched again, since the host's agent would count as its user if it served the command."""
        yield f"fetch @{self.new()} -o {self.new_target()} --no-agent --cluster-key ../cluster.key --json"

    def part(self):
        selection = self.rng.choice(("--only '*.txt'", "--only bin/ --only LICENSE", "--except '*.log'", "--except data.bin"))
        yield f"fetch @{self.use(self.new())} -o part{self.count} {selection} --json"

    def update(self):
        if self.targets:
            target = self.rng.choice(self.targets)
            if self.rng.random() < 0.7:
                yield f"litter {target} {' '.join(self.rng.sample(('junk.tmp', '.env', 'logs/old.log', 'bin/old'), 2))}"
            flags = self.maybe(0.7, " --delete") + self.rng.choice(("", "", " --except '*.log'", " --except .env --except logs", " --only bin/"))
            yield f"fetch @{self.use(self.new())} -o {target} --update{flags} --json"

    def comma(self):
        """A pattern with a comma may be refused, so this leaves the store alone and its target is not used again."""
        if self.targets:
            target = self.targets.pop(self.rng.randrange(len(self.targets)))
            yield f"litter {target} junk.tmp .env{self.maybe(0.2, ' notes.txt,v')}"
            pattern = self.rng.choice(("'*,v'", "'*,v'", "logs,.env"))
            yield f"fetch @{self.new()} -o {target} --update --delete --except {pattern} --no-agent --cluster-key ../cluster.key --json"

    def url(self):
        name = self.new("file")
        yield f"fetch $WEB/public/{name} {self.rng.choice(('--store-only', '--store-only --pin', f'-o {name}', f'-o {name} --no-agent'))} --json"

    def login(self):
        name, entry = self.new("file"), self.rng.choice(("machine", "default", "default", "other"))
        yield f"netrc {entry}"
        yield f"fetch $WEB/private/{name} -o {name}{self.maybe(0.5, ' --no-agent')} --json"

    # Dry runs

    def preview(self):
        if self.targets:
            target = self.rng.choice(self.targets)
            yield f"litter {target} {self.rng.choice(('junk.tmp', 'LICENSE'))}"
            yield (f"fetch @{self.new()} -o {target} --update --dry-run{self.maybe(0.5, ' --delete')}{self.maybe(0.3, ' --rehash')} "
                   "--no-agent --cluster-key ../cluster.key --json")

    def drift(self):
        """Checks a copy of a prefix that another tool has made."""
        if not self.clones or self.rng.random() < 0.7:
            name = self.new("prefix")
            self.clones[name] = self.rng.choice(("equal", "equal", "longer", "altered"))
            yield f"clone {name} {self.clones[name]}"
        name, kind = self.rng.choice(sorted(self.clones)), self.rng.choice(("plain", "encrypted", "encrypted"))
        # Only --rehash downloads an object whose ETag is no MD5, and so finds a change that keeps the size.
        rehash = self.maybe(1 if (kind, self.clones[name]) == ("encrypted", "altered") else 0.25, " --rehash")
        yield f"fetch s3://bucket/{kind}/{name}/ -o {name} --update --dry-run{rehash} --no-agent --json"

    # Grants

    def issue(self, source, is_revocable):
        """The host asks its agent, and the laptop has the cluster key, and mostly names the tracker."""
        name, host = self.new("grant"), self.rng.choice(("host", "laptop"))
        names_tracker = host == "laptop" and self.rng.random() < 0.9
        return name, f"issue {name} {host} {source}{' --for 1h' * is_revocable}{' --tracker 127.0.0.1:7000' * names_tracker}"

    def grant(self, source=None):
        if self.used:
            is_revocable = source is not None or self.rng.random() < 0.8
            name, line = self.issue(source or f"@{self.recent()}", is_revocable)
            self.grants.append(name)
            self.revocable += [name] * is_revocable
            yield line

    def renew(self):
        if not self.grants:
            yield from self.grant()
        if self.grants:
            old = self.rng.choice(self.grants)
            # The renewal of a revoked grant may be refused, so its result is not used.
            yield from [self.issue(f"${old}", True)[1]] if old in self.revoked else self.grant(f"${old}")

    def revoke(self):
        if self.revocable:
            self.revoked.append(self.revocable.pop(self.rng.randrange(len(self.revocable))))
            yield f"revoke ${self.revoked[-1]}"

    def redeem(self):
        if self.grants:
            yield f"redeem ${self.rng.choice(self.grants)} {self.new('pod')}"

    # Deployments

    def release(self):
        folder = "shop" if self.rng.random() < 0.15 else "app"
        self.deployed[folder].append(self.new())
        self.use(self.deployed[folder][-1])
        keep = self.rng.choice(("", "", " --keep 2")) if folder == "app" else " --keep 1"
        yield f"deploy {folder} release @{self.deployed[folder][-1]}{keep} --json"

    def redeploy(self):
        if self.deployed["app"]:
            yield f"deploy app release @{self.rng.choice(self.deployed['app'][-CAPACITY - 1:])} --json"

    def rollback(self):
        if self.deployed["app"]:
            yield f"deploy app rollback @{self.deployed['app'][-1]} --json"

    def linked_release(self):
        self.deployed["app"].append(self.new())
        yield f"deploy app release @{self.deployed['app'][-1]} {LINKING_HOOK} --json"

    def linked_return(self):
        """To the previous release, by either command."""
        if len(self.deployed["app"]) > 1:
            bad, good = self.deployed["app"].pop(), self.deployed["app"][-1]
            change = self.rng.choice((f"rollback @{bad}", f"release @{good}", f"release %{good}"))
            yield f"deploy app {change} {LINKING_HOOK} --json"

    def clear_cache(self):
        if self.deployed["app"]:
            yield f"remove app/current/{CLEARED_FILE}"
            yield from self.linked_release()

    def status(self):
        yield "deploy app status --json"

    def retire(self):
        folder = self.rng.choice(sorted(self.deployed))
        if self.deployed[folder]:
            self.deployed[folder] = []
            yield f"retire {folder}"

    # Replicas

    def replicate(self):
        self.replicated.append(name := self.use(self.new()))
        yield self.rng.choice((f"replicate @{name} --copies 1 --wait --json", f"replicate @{name} --copies all --wait --json",
                               f"seed sources/{name} --copies 1 --agent ../build.sock --json"))

    def withdraw(self):
        if self.replicated:
            name = self.replicated.pop(self.rng.randrange(min(REPLICAS, len(self.replicated))))
            yield f"replicate @{name} --copies 0{self.maybe(0.3, ' --purge')} --json"

    def replicas(self):
        yield "replicas --json"

    # Names

    def publish(self, step="publish"):
        self.published += 1
        yield f"{step} sources/{self.new()}" + " --copies 1" * (self.theme == "replicated-releases")
        if self.published == 1 and self.theme == "releases":
            # A follower uses its releases in no fixed order, so the store may have room for only one that it does not keep.
            yield f"follow --keep {CAPACITY - 1}"
        if self.published == LISTED + 1:
            yield "releases"

    def silence(self):
        if self.published:
            yield from self.publish("silence " + self.rng.choice(("SIGTERM", "SIGSTOP", "SIGKILL")))

    def back(self):
        if self.published > 1:
            yield "publish --rollback"

    def latest(self):
        if self.published:
            yield f"fetch $APP -o {self.new('latest')} --json"

    def releases(self):
        if self.published:
            yield "releases"


# `fills` operations `fill` reach the limit. The others have weights; those of `freeing` come only after that.
Theme = collections.namedtuple("Theme", "weight fill fills others freeing")
# These themes have no limit to reach.
JobTheme = collections.namedtuple("JobTheme", "weight job")
STORE = {"again": 3, "pin": 2, "unpin": 2, "seed": 1, "look": 2, "restart": 1}, {"rm": 2, "gc": 1}
THEMES = {
    "max-size": Theme(3, "store", CAPACITY + 1, *STORE),
    "reserve": Theme(3, "store", CAPACITY + 2, *STORE),
    "copies": Theme(3, "copy", CAPACITY + 1,
                    {"update": 4, "comma": 3, "login": 3, "url": 2, "part": 2, "overwrite": 1, "alone": 1, "restart": 1}, {}),
    "dry-runs": Theme(1.5, "copy", CAPACITY + 1, {"drift": 5, "preview": 2, "update": 1}, {}),
    "grants": Theme(1.5, "store", CAPACITY + 1, {"grant": 2, "renew": 4, "revoke": 2, "redeem": 3, "restart": 1}, {}),
    "deployments": Theme(4, "release", CAPACITY + 1, {"redeploy": 2, "rollback": 2, "status": 1, "look": 1, "restart": 1},
                         {"retire": 4, "gc": 1, "store": 1, "pin": 1, "unpin": 1}),
    "hooks": Theme(2, "linked_release", CAPACITY + 1, {"linked_return": 4, "clear_cache": 1, "status": 1}, {}),
    "replicas": Theme(2, "replicate", REPLICAS + 1, {"replicas": 2, "pin": 1, "unpin": 1, "gc": 2, "restart": 1},
                      {"withdraw": 10, "rm": 1}),
    "releases": Theme(1, "publish", LISTED + 1, {"back": 3, "silence": 3, "latest": 1, "releases": 1, "gc": 1, "restart": 1}, {}),
    "replicated-releases": Theme(0.5, "publish", LISTED + 1, {"releases": 1, "replicas": 1, "gc": 1, "restart": 1}, {}),
    "cp": JobTheme(10, jobs.Copy),
    "syncs": JobTheme(7, jobs.Sync),
}
OTHERS_PER_HALF = 4
JOBS_PER_SCRIPT = 5


def has_jobs(name):
    return isinstance(THEMES[name], JobTheme)


def draw_jobs(rng, name):
    """The jobs take turns at random, so the upgrade finds each at another point."""
    pending = [THEMES[name].job(rng, f"job{number + 1}").lines() for number in range(JOBS_PER_SCRIPT)]
    turns = [lines for lines in pending for _ in lines]
    rng.shuffle(turns)
    return [lines.pop(0) for lines in turns]


def draw_halves(rng, name):
    """The first half of a script reaches its theme's limit. The second does as much again."""
    author, theme = Author(rng, name), THEMES[name]

    def others(weights, count):
        return rng.choices(list(weights), list(weights.values()), k=count)

    def half(operations):
        rng.shuffle(operations)
        return [line for operation in operations for line in getattr(author, operation)()]

    steps = half([theme.fill] * theme.fills + others(theme.others, OTHERS_PER_HALF - 1))
    rest = half([theme.fill] * (theme.fills - 1) + others(theme.others | theme.freeing, OTHERS_PER_HALF + 1))
    rest += half([theme.fill])
    while len(rest) < len(steps):
        rest += half(others(theme.others | theme.freeing, 1))
    return steps + rest


def draw(seed, name=None):
    """With a given theme, a seed keeps its script when other themes are added."""
    rng = random.Random(seed)
    themes = [name] if name else list(THEMES)
    name = rng.choices(themes, [THEMES[each].weight for each in themes])[0]

    steps = (draw_jobs if has_jobs(name) else draw_halves)(rng, name)
    stages = rng.choice(UPGRADES)
    # Any step may come first after the upgrade. Most often there is much old state, and much still to do.
    latest = len(steps) * 2 // 3 if has_jobs(name) else len(steps)
    places = sorted(int(rng.triangular(1, latest)) for _ in stages)
    for place, parts in reversed(list(zip(places, stages))):
        steps.insert(place, f"upgrade {parts}")
    return [f"setup {name}", *["export"] * (rng.random() < 0.5), *steps]
