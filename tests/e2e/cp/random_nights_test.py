"""Nightly updates by `p2p cp` with random changes, selections and homes. Each must be right, and read little.

P2P_TREE_SEEDS=N tries N series of nights in each set-up instead of one.
"""

import collections
import os
import random
import shutil
import time
import unittest

from tests.e2e.cp.cp_test import Copies
from tests.e2e.folders.archives import needs_root
from tests.e2e.support.random_tree import rsync_differences
from tests.kit.hosts import MIB

SEEDS = int(os.environ.get("P2P_TREE_SEEDS", "1"))
HOSTS = ("a", "b")
FOLDERS, FILES, NIGHTS = 12, 3, 6
SETTLE_SECONDS = 2.1
# A changed file is hashed, received, searched for moved data, and perhaps sent on.
READS_OF_A_CHANGE, OTHER_BYTES = 4, 4 * MIB

# Each host has its own disk at one path, and notes the bytes that it has read.
LOGIN = r"""#!/bin/bash
[ -n "$ON_HOST" ] || ON_HOST=1 exec unshare -m "$0" "$@"
host=$1; shift
mount --bind "$HOSTS/disk-$host" "$HOSTS/scratch" || exit 255
export HOME=$HOSTS/home${OWN_HOMES:+-$host} XDG_CACHE_HOME=$HOSTS/cache
export XDG_STATE_HOME=$HOME/state
mkdir -p "$HOME"; cd
[ ! -e "$HOSTS/saved" ] || { sleep 1; mv "$HOSTS/saved" "$(cat "$HOSTS/saved-as")" 2>/dev/null; }
"$@"; code=$?
awk '/^rchar/ {print $2}' /proc/$$/io >"$HOSTS/read-$host"; exit $code
"""


@needs_root
class RandomNights(Copies):
    def check(self, first_seed, own_homes):
        self.rsh.write_text(LOGIN)
        self.env["OWN_HOMES"] = "1" if own_homes else ""
        for folder in ("scratch", *(f"disk-{host}" for host in HOSTS)):
            (self.hosts / folder).mkdir(parents=True)
        for seed in range(first_seed, first_seed + SEEDS):
            with self.subTest(seed=seed):
                self.check_nights(seed)

    def check_nights(self, seed):
        self.dice, self.data = random.Random(seed), self.folder / f"data-{seed}"
        self.changed = collections.Counter()  # bytes by folder, until an update has selected it
        for folder in range(FOLDERS):
            (self.data / f"v{folder}").mkdir(parents=True)
            for name in range(FILES):
                (self.data / f"v{folder}/f{name}").write_bytes(self.dice.randbytes(MIB + self.dice.randrange(5000)))
        self.update()

        changes = [self.add, self.rewrite_unseen, self.damage_a_copy, self.link_a_version, self.link_a_version, self.save_during_update]
        self.dice.shuffle(changes)
        for night in range(NIGHTS):
            folder = f"v{self.dice.randrange(FOLDERS)}"
            changes[night](folder)
            selects = night < NIGHTS - 1 and self.dice.random() < 0.4
            time.sleep(SETTLE_SECONDS)
            self.check_update((folder,) if selects else (), f"night {night}: {changes[night].__name__} in {folder}")

    def update(self, *flags):
        self.cp(self.data, f"{','.join(HOSTS)}:{self.hosts}/scratch/", "--update", "--delete", *flags)

    def check_update(self, only, what):
        self.update(*(flag for folder in only for flag in ("--only", f"/{folder}")))
        changed = sum(self.changed.pop(folder, 0) for folder in only or list(self.changed))
        for host in HOSTS:
            copy = self.hosts / f"disk-{host}" / self.data.name
            for folder in only or (".",):
                self.assertEqual(rsync_differences(self.data / folder, copy / folder, "--delete", "--omit-dir-times"), [], what)
            self.assertLessEqual(int((self.hosts / f"read-{host}").read_text()), READS_OF_A_CHANGE * changed + OTHER_BYTES, what)

    def note(self, folder, size=MIB):
        self.changed[folder] += size
        self.changed["latest"] += size * (self.data / "latest").exists()

    def add(self, folder):
        (self.data / folder / "new").write_bytes(self.dice.randbytes(MIB))
        self.note(folder)

    def flip_byte(self, path):
        """The size and the time stay."""
        before, data = path.stat(), bytearray(path.read_bytes())
        data[self.dice.randrange(len(data))] ^= 1
        path.write_bytes(data)
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))

    def rewrite_unseen(self, folder):
        self.flip_byte(self.data / folder / "f1")
        self.note(folder)

    def damage_a_copy(self, folder):
        self.flip_byte(self.hosts / f"disk-{self.dice.choice(HOSTS)}" / self.data.name / folder / "f2")
        self.note(folder)

    def link_a_version(self, folder):
        shutil.rmtree(self.data / "latest", ignore_errors=True)
        shutil.copytree(self.data / folder, self.data / "latest", copy_function=os.link)
        # The new names are read neither from the network nor from the disk, but the old ones are.
        self.changed["latest"] += MIB

    def save_during_update(self, folder):
        for path in (self.data / folder / "last", self.hosts / "saved"):
            path.write_bytes(self.dice.randbytes(2 * MIB))
        (self.hosts / "saved-as").write_text(str(self.data / folder / "last"))
        self.note(folder, 2 * MIB)

    def test_with_one_home(self):
        self.check(1_000, own_homes=False)

    def test_with_a_home_each(self):
        self.check(2_000, own_homes=True)


class Explanations(Copies):
    def text_of(self, *arguments):
        process = self.start(*arguments, "--rsh", self.rsh)
        self.assertEqual(process.wait(), 0, process.error_text())
        return process.error_text()

    def test_a_verbose_update_says_why_it_has_hashed_everything(self):
        self.cp(self.source, "a:")
        shutil.rmtree(self.hosts / "a/state/p2p/hashes")
        time.sleep(SETTLE_SECONDS)
        self.assertIn("again, because the state folder has no hashes", self.text_of("-v", "cp", self.source, "a:", "--update"))
        self.assertNotIn("again, because", self.text_of("-v", "cp", self.source, "a:", "--update"))

    def test_an_exclude_is_reported_only_if_it_matches_on_neither_side(self):
        self.random_file("model/.git/HEAD", 10)
        self.cp(self.source, "a:", "--exclude", ".git")
        update = ("cp", self.source, "a:", "--update", "--delete")
        self.assertNotIn("warning", self.text_of(*update, "--exclude", ".git"))
        self.assertIn("matches --exclude '.gti', so it protects nothing", self.text_of(*update, "--exclude", ".git", "--exclude", ".gti"))


if __name__ == "__main__":
    unittest.main()
