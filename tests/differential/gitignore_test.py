"""`--gitignore` includes the same files as `git ls-files --others --exclude-standard`, in random trees with nested .gitignore files."""

import os
import random
import re
import shutil
import subprocess
import unittest

from tests.kit.harness import OK, EndToEnd

# A folder's name becomes a part of the patterns of its .gitignore, so many of them look like patterns.
FOLDERS = ["a", "b", "tree", "[a]", "*", "!b", "#a", "a b", "b ", "a,b", "- a", "\u00e9"]
FILES = [*FOLDERS, "ab", "a.o", "b.o", "+ a", "{a,b}", ".a", "a\\b", "]", "-", "1"]
WORDS = [*FILES, *["a", "b", "*", "**"] * 4, "***", "a*", "**a", "a**", "*.o", "*.{o,a}", "?", "??", ".*", ".", "..", "", " a", "~", ".gitignore",
         "[ab]", "[!a]*", "[^a]", "[a-c]", "[]]", "[a-]", "[c-a]", "[a", "[[:digit:]]", "[[:none:]]", "[a/b]", "[^/]*",
         "b\\ ", "\\#a", "\\!b", "\\[a]", "\\*", "a\\\\b", "a\\"]


def random_line(chance):
    start = chance.choice(["", "", "", "", "!", "!", "/", "!/", "./", "- ", "+ "])
    words = chance.choices(WORDS, k=chance.choice([1, 1, 1, 1, 2, 2, 3]))
    line = start + "/".join(words) + chance.choice(["", "", "", "", "/", "  ", "/ ", "\t"])
    # Contrary to its manual, git 2.39 lets `a**/b` match `ab` and `a/a/b`.
    return re.sub(r"(?<=[^/*])\*\*+", "*", line)


def write_tree(top, chance):
    """Returns the text of each .gitignore."""
    folders = [top]
    top.mkdir()
    for _ in range(25):
        folders.append(chance.choice(folders) / chance.choice(FOLDERS))
        folders[-1].mkdir(exist_ok=True)
    for _ in range(150):
        if not os.path.lexists(path := chance.choice(folders) / chance.choice(FILES)):
            path.touch() if chance.random() < 0.9 else path.symlink_to(".")

    texts = {}
    for folder in [top, *chance.sample(folders, 12)]:
        lines = [random_line(chance) for _ in range(chance.randrange(1, 8))]
        text = chance.choice(["", "", "\ufeff"]) + chance.choice(["\n", "\n", "\r\n"]).join([*lines, *chance.choice([[], [""]])])
        (folder / ".gitignore").write_bytes(text.encode())
        texts[str(folder.relative_to(top))] = text
    return texts


@unittest.skipUnless(shutil.which("git"), "git is not installed")
class Gitignore(EndToEnd):
    def git(self, tree, *arguments):
        env = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
        return subprocess.run(["git", *arguments], cwd=tree, env=env, check=True, capture_output=True, encoding="utf-8").stdout

    def test_random_trees(self):
        tree, ignored = self.folder / "tree", 0
        seeds = range(int(os.environ.get("P2P_IGNORE_ROUNDS", "40")))
        for seed in seeds:
            texts = write_tree(tree, random.Random(seed))
            self.git(tree, "init", "-q", "--template=")
            kept = set(self.git(tree, "ls-files", "-z", "--others", "--exclude-standard").split("\0")[:-1])
            ignored += self.git(tree, "ls-files", "-z", "--others").count("\0") - len(kept)

            with self.subTest(seed=seed):
                process = self.run_p2p("inspect", tree, "--gitignore", "--files", "--json", "--no-agent")
                self.assertEqual((process.wait(), process.error_text()), (OK, ""), texts)
                ours = {entry["path"] for entry in process.json_lines()[0].get("files", []) if entry["kind"] != "folder"}
                self.assertEqual(ours, kept, texts)
            shutil.rmtree(tree)
        self.assertGreater(ignored, 10 * len(seeds))
