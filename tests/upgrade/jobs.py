"""Draws jobs: a `cp` or a sync that is repeated while its source and its copies change.

The paths and URLs of a job contain its name, such as job3, and no two jobs share a file. The home of the remote host `a` is hosts/a.
"""

import collections
import re
import shlex

# In `files` and `ignored`, NAME is the project's name. `ignored` has the lines for its .gitignore.
Project = collections.namedtuple("Project", "names files ignored")
PROJECTS = (
    Project(("app", "server"), "main.go go.mod NAME cmd/NAME/main.go internal/db/db.go vendor/lib/lib.go bin/start.sh cover.out",
            "/NAME /NAME NAME *.out *.test vendor/ /bin/ go.work"),
    Project(("trainer", "etl"), "setup.py NAME/__init__.py NAME/cli.py NAME/local.py NAME/__pycache__/cli.pyc tests/__init__.py docs/_build/a.html",
            "__pycache__/ *.py[cod] *.egg-info/ /build/ .venv docs/_build/ NAME/local.py /NAME/_version.py"),
    Project(("dist", "site", "build"), "index.html assets/main.js assets/main.js.map blog/index.html node_modules/a/index.js blog/tmp/cache/page",
            "node_modules dist/ /build NAME/ *.map tmp/cache npm-debug.log* .yarn/* /coverage NAME/assets/*.map"),
    Project(("model", "checkpoint-500"), "config.json weights.bin tokenizer.json optimizer.pt runs/1/events onnx/config.json",
            "*.bin *.pt checkpoint-*/ runs/ wandb/ **/events /NAME/*.tmp"),
    Project(("data", "shop"), "config/app.yml config/master.key tmp/.keep tmp/pids/1 storage/a.csv storage/März.csv run.sh",
            "/tmp/* !/tmp/.keep /config/master.key /storage/** data/ data/* /run/*/*.pid /srv/*/cache *.csv"),
)
COMMON_FILES = ("README.md", ".env", ".git/HEAD", "logs/build.log", "release notes.txt")
COMMON_IGNORED = ("# Local files", "", ".env", "*.log", "logs/", ".DS_Store", "*~", ".idea/")
HOSTS_OWN = (".env", "logs/today.log", "uploads/photo", "old.txt", "var/tmp/cache/entry")
EXCLUDES = (".git", "*.log", "/logs", "logs/", ".env", "uploads", "*.bin", "NAME/logs", "/NAME/logs", "tmp/cache", "/NAME/missing")
FOREIGN_GROUP = 3000

# The kinds of objects, which clouds.py describes.
KINDS = {"s3": ("plain", "encrypted", "multipart"), "gs": ("plain", "composite"), "az": ("plain", "plain", "unhashed")}
KEYS = ("config.json", "weights.bin", "vocab.txt", "day=1/part-0.csv", "day=2/part-0.csv", "logs/run.log", "a b+c.txt", "_SUCCESS")


def job_of(text):
    """The job that a line or a fact belongs to, or None."""
    found = re.search(r"\bjob\d+\b", text)
    return found and found[0]


class Job:
    """A subclass has prepare(), run(), and a method for each of its weighted CHANGES. Each yields steps as lists of words."""

    def __init__(self, rng, job):
        self.rng, self.job = rng, job

    def chance(self, probability):
        return self.rng.random() < probability

    def pick(self, weights):
        return self.rng.choices(list(weights), list(weights.values()))[0]

    def some(self, items, least, most):
        return self.rng.sample(items, min(len(items), self.rng.randint(least, most)))

    def lines(self):
        steps = [*self.prepare(), *self.run()]
        for _ in range(self.rng.randint(2, 3)):
            for _ in range(self.rng.randint(0, 2)):
                steps += getattr(self, self.pick(self.CHANGES))()
            steps += self.run()
        return [shlex.join(map(str, words)) for words in steps]


class Copy(Job):
    CHANGES = {"edit": 4, "add": 2, "remove": 4, "rename": 1, "litter": 3, "edit_copy": 1, "chmod_top": 1.5, "chmod_file": 1}
    MODES = {"": 3, "--update": 3, "--update --delete": 6, "--update --delete --max-delete 2": 1, "--update --rehash": 0.5, "--overwrite": 2}

    def __init__(self, *arguments):
        super().__init__(*arguments)
        project = self.rng.choice(PROJECTS)
        self.name = self.rng.choice(project.names)
        self.source = f"{self.job}/{self.name}"
        self.files = self.named(self.some(project.files.split(), 3, 7) + self.some(COMMON_FILES, 0, 3))
        self.ignored = self.named(self.some(COMMON_IGNORED, 1, 4) + self.some(project.ignored.split(), 2, 6))
        self.hosts = self.pick({"a": 5, "a,b": 1})

        self.form, self.mode = self.draw_form(), self.pick(self.MODES)
        self.flags = ["--exclude-from", f"{self.source}/.gitignore"] * self.chance(0.6)
        for pattern in self.named(self.some(EXCLUDES, 1, 2)) * self.chance(0.3):
            self.flags += ["--exclude", pattern]
        self.flags += self.pick({"": 8, "--as-is": 1, "--no-agent": 1, "--same-owner": 4, "-L": 1, "-a": 1, "--except .env": 1}).split()

    def named(self, texts):
        return [text.replace("NAME", self.name) for text in texts]

    def slash(self):
        return self.rng.choice(("", "/"))

    def remote(self, path):
        return f"{self.hosts}:{self.job}/{path}"

    def on_hosts(self, *paths):
        return [f"hosts/{host}/{self.job}/{path}" for host in self.hosts.split(",") for path in paths]

    def draw_form(self):
        """The first two forms write srv/NAME. The others are one folder off if that is the copy."""
        path, *flags = self.pick({"srv": 8, f"srv/{self.name} -T": 4, f"srv/{self.name}": 1.5, "srv -T": 1}).split()
        return [self.source + self.slash(), self.remote(path + self.slash()), *flags]

    def prepare(self):
        yield ["write", *(f"{self.source}/{file}" for file in self.files)]
        yield ["lines", f"{self.source}/.gitignore", *self.ignored]
        if self.chance(0.2):
            yield ["symlink", f"{self.source}/latest", self.files[0]]
        if self.chance(0.2):
            yield ["mkdir", f"{self.source}/empty"]
        if self.chance(0.3):
            yield from self.chmod_top()
        if self.chance(0.8 if "--same-owner" in self.flags else 0.1):
            yield ["chgrp", FOREIGN_GROUP, self.source]

        found = self.pick({"nothing": 3, "folder": 3, "copy": 2, "namesakes": 2, "neighbour": 1})
        if found == "folder":
            yield ["mkdir", *self.on_hosts(f"srv/{self.name}")]
        elif found == "copy":
            yield ["write", *self.on_hosts(*(f"srv/{self.name}/{file}" for file in self.some(self.files, 2, 8)))]
        elif found == "namesakes":  # as a model has those of its checkpoints
            yield ["write", *self.on_hosts(*(f"srv/{file}" for file in self.files if file != self.name))]
        elif found == "neighbour":
            yield ["write", *self.on_hosts("srv/other/README.md", "srv/README.md")]

    def run(self):
        form = self.draw_form() if self.chance(0.15) else self.form
        mode = (self.pick(self.MODES) if self.chance(0.3) else self.mode).split()
        if "--update" in mode and self.chance(0.2):
            yield ["cp", *form, *mode, *self.flags, "--dry-run"]
        yield ["cp", *form, *mode, *self.flags]

        if self.chance(0.2):
            yield ["cp", self.any_file(), self.remote(self.rng.choice(("opt/", "opt/renamed"))), *mode[:1], *self.flags]
        if self.chance(0.1):
            yield from self.add_checkpoint()
        if self.chance(0.1):
            yield ["cp", self.source + self.slash(), f"{self.source}/.gitignore", self.remote("several"), *mode[:2], *self.flags]

    def add_checkpoint(self):
        """Puts a folder with files of the same names into the copy."""
        folder = f"{self.job}/step-{self.rng.randrange(1000)}"
        yield ["write", *(f"{folder}/{file}" for file in self.files)]
        yield ["cp", folder + self.pick({"/": 3, "": 1}), self.remote(f"srv/{self.name}/")]

    def any_file(self):
        return f"{self.source}/{self.rng.choice(self.files)}"

    def take_file(self):
        return f"{self.source}/{self.files.pop(self.rng.randrange(len(self.files)))}"

    def new_file(self):
        self.files.append(f"{self.rng.choice(('', 'extra/'))}new{self.rng.randrange(100)}.txt")
        return f"{self.source}/{self.files[-1]}"

    def edit(self):
        yield [self.rng.choice(("write", "append")), self.any_file()]

    def add(self):
        yield ["write", self.new_file()]

    def remove(self):
        if len(self.files) > 1:
            yield ["remove", self.take_file()]

    def rename(self):
        yield ["move", self.take_file(), self.new_file()]

    def litter(self):
        yield ["write", *self.on_hosts(*(f"srv/{self.name}/{file}" for file in self.some(HOSTS_OWN, 1, 3)))]

    def edit_copy(self):
        yield ["write", *self.on_hosts(f"srv/{self.name}/{self.rng.choice(self.files)}")]

    def chmod_top(self):
        yield ["chmod", self.rng.choice((700, 750, 755, 775)), self.source]

    def chmod_file(self):
        yield ["chmod", self.rng.choice((600, 664, 755)), self.any_file()]


class Sync(Job):
    CHANGES = {"replace": 5, "grow": 1, "upload_again": 1, "add": 2, "remove": 2, "empty": 1.5, "litter": 1.5, "damage": 1.5, "forget": 0.5}
    MODES = {"--update": 3, "--update --delete": 4, "--update --delete --max-delete 100": 2, "--update --delete --allow-empty": 2,
             "--update --delete --max-delete 1": 1, "--overwrite": 1}

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.scheme = self.rng.choice(sorted(KINDS))
        self.url = f"{self.scheme}://bucket/{self.rng.choice(KINDS[self.scheme])}/{self.job}/"
        self.keys = self.some(KEYS, 2, 5)
        self.mode = self.pick(self.MODES)
        self.agent = ["--no-agent"] * self.chance(0.6)
        self.selection = self.pick({"": 8, "--except *.log": 1, "--except .env": 1, "--only *.json --only *.bin --only *.csv": 1}).split()

    def prepare(self):
        folder_marker = [""] * self.chance(0.6)
        yield ["put", self.url, *folder_marker, *self.keys]
        if self.scheme == "gs" and self.chance(0.3):
            yield ["quota", self.rng.choice(("allowed", "refused"))]
        if self.chance(0.3):
            yield ["download", self.url, self.job, self.pick({"now": 3, "older": 1})]

    def run(self):
        mode = (self.pick(self.MODES) if self.chance(0.15) else self.mode).split()
        command = ["fetch", self.url, "-o", self.job, *mode, *self.selection, *self.agent, "--json"]
        if "--update" in mode:
            command += ["--rehash"] * self.chance(0.1)
            yield from [[*command, "--dry-run"]] * self.chance(0.6)
        yield command

    def change_one(self, step):
        if self.keys:
            yield [step, self.url, self.rng.choice(self.keys)]

    def replace(self):
        return self.change_one("put")

    def grow(self):
        return self.change_one("grow")

    def upload_again(self):
        return self.change_one("reupload")

    def add(self):
        self.keys.append(f"day=3/part-{self.rng.randrange(1000)}.csv")
        yield ["put", self.url, self.keys[-1]]

    def remove(self):
        if self.keys:
            yield ["drop", self.url, self.keys.pop()]

    def empty(self):
        if self.keys:
            yield ["drop", self.url, *self.keys]
        self.keys = []

    def litter(self):
        yield ["write", *(f"{self.job}/{file}" for file in self.some(HOSTS_OWN, 1, 2))]

    def damage(self):
        if self.keys:
            yield [self.rng.choice(("write", "append", "remove")), f"{self.job}/{self.rng.choice(self.keys)}"]

    def forget(self):
        yield ["forget"]
