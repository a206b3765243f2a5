"""What the source includes, what is deleted, and who can read the copy. rules_test.py runs each row through every route that can meet it.

A new rule gets a row here, and not a test of one command.
"""

from tests.e2e.folders.situations import TOP, Situation, Trait, changes_nothing, file, folder, gives, refused
from tests.kit.harness import DISK_FULL, EXISTS, LIMIT, USAGE
from tests.kit.hosts import MIB

LINK, ARCHIVE, BUCKET, EXCEPT = Trait.LINK, Trait.ARCHIVE, Trait.BUCKET, Trait.EXCEPT
PUBLISHED, RELEASE = Trait.PUBLISHED, Trait.RELEASE
UPDATE, MIRROR, MAKE_ROOM = "--update", "--update --delete", "--update --delete-before"


def exclude(*patterns):
    return tuple(word for pattern in patterns for word in ("--exclude", pattern))


def listed(*lines):
    return {"sent_with": ("--exclude-from", "list"), "files": {"list": "".join(f"{line}\n" for line in lines)}}


CODE = {"main.py": "new"}
APP = CODE | {".env": "laptop", "uploads/sample": "sample"}
OWN = {".env": "production", "uploads/1.jpg": "photo"}
OLD = {"main.py": "old", "stale": "stale"}
SITE = OWN | OLD
PROTECTED = gives(CODE | OWN)
BOTH = exclude(".env", "uploads")

GITIGNORE = ("--gitignore",)
TRACKED = CODE | {".gitignore": ".env\n*.log\n", "web/.gitignore": "/dist\n!keep.log\n", "web/keep.log": "kept", "web/src/dist": "kept",
                  "dist": "kept"}
CHECKOUT = TRACKED | {".git/HEAD": "laptop", ".env": "laptop", "web/a.log": "laptop", "web/dist/a.js": "laptop"}
IGNORED = {".git/HEAD": "host", ".env": "production", "web/b.log": "host", "web/dist/b.js": "host"}
GIT_SPELLINGS = {".gitignore": "- a\n./b\n+ c\na,b\napp/c\n", "a": "a", "b": "b", "c": "c"}

INCLUDES = (
    Situation("a new copy lacks what is excluded", APP, None, "", gives(CODE), sent_with=BOTH, is_checked=True),
    Situation("the stock .gitignore for Python has no list", CODE, {"old.py": "old", "a.py,cover": "own"}, MIRROR,
              gives(CODE | {"a.py,cover": "own"}), sent_with=exclude("*.py,cover")),
    Situation("excludes protect the host's files", APP, SITE, MIRROR, PROTECTED, sent_with=BOTH, is_checked=True),
    Situation("excludes protect files that the source lacks", CODE, SITE, MIRROR, PROTECTED, sent_with=exclude(".env", "uploads/")),
    Situation("an exclude protects a file in a deleted folder", CODE, {"gone/today.log": "a", "gone/old.log": "b", "gone/other": "c"}, MIRROR,
              gives(CODE | {"gone/today.log": "a"}), sent_with=exclude("*.log", "!old.log")),
    Situation("a new exclude protects what an earlier run has sent", APP | {".env": "changed"}, APP | OLD, MIRROR, gives(APP), sent_with=BOTH,
              is_second_run=True, is_checked=True),
    Situation("./x in a flag means /x", APP | {"sub/.env": "sent"}, SITE, MIRROR, gives(CODE | OWN | {"sub/.env": "sent"}),
              sent_with=exclude("./.env", "./uploads")),
    Situation("./x in a file means /x", APP, SITE, MIRROR, PROTECTED, **listed("./.env", "./uploads")),
    Situation("a file has the rules of rsync", APP, SITE, MIRROR, PROTECTED, **listed("# of the host", "- /.env", "", "- uploads/***")),
    Situation("a new copy obeys every spelling", APP | {"a.log": "log"}, None, "", gives(CODE), **listed("./.env", "- /uploads/", "*.log")),
    Situation("a flag adds to the configuration", APP | {"a.log": "log"}, SITE, MIRROR, PROTECTED,
              sent_with=exclude("*.log"), configured={"exclude": [".env", "/uploads"]}),
    Situation("a file adds to the configuration's file", APP, SITE, MIRROR, PROTECTED, sent_with=("--exclude-from", "list"),
              files={"list": ".env\n", "usual": "uploads\n"}, configured={"exclude-from": ["usual"]}),
    Situation("a flag overrides the configuration", APP, None, "", gives(CODE | {".env": "laptop"}),
              sent_with=exclude("!.env"), configured={"exclude": [".env", "uploads"]}),
    Situation("an include of rsync is an error", APP, None, "", refused(USAGE, r"list\b.*\b3\b"), **listed("# rules", ".env", "+ nothing")),
    Situation("an unusable line is an error", APP, SITE, MIRROR, refused(USAGE, r"list\b.*\b2\b"), **listed("uploads", "../app/.env")),
    Situation("a list with commas is refused", APP, SITE, MIRROR, refused(USAGE, r"\.env,uploads", "repeat"), sent_with=exclude(".env,uploads")),
    Situation("a list in braces is refused without --delete", APP, None, "", refused(USAGE, "repeat"), {EXCEPT: gives(APP, "warning")},
              sent_with=exclude("{.env,uploads}")),
    Situation("a comma in a name is no list", CODE | {"a,b": "x", "main.py,v": "x"}, None, "", gives(CODE), sent_with=exclude("a,b", "*,v")),
    Situation("a pattern that begins with the folder's name is refused", APP, SITE, UPDATE, refused(USAGE, r"'/\.env'"),
              sent_with=exclude("app/.env")),
    Situation("a pattern that begins with the folder's path is refused", APP, None, "", refused(USAGE, r"'/\.env'"), **listed("{source}/.env"),
              not_for=BUCKET),
    Situation("a list that misses only the host's files deletes none of them", CODE, SITE, MIRROR, refused(USAGE, "repeat"),
              {LINK: gives(CODE | OWN, "not deleting")}, sent_with=exclude(".env,uploads")),
    Situation("the folder's name before a host's file spares that", CODE, SITE, MIRROR, gives(CODE | OWN, "not deleting"),
              sent_with=exclude("/app/.env", "app/uploads")),
    Situation("the folder's path before a host's file spares that", CODE, SITE, MIRROR, gives(CODE | OWN, "'/uploads'"),
              **listed(".env", "{source}/uploads"), not_for=BUCKET),
    Situation("a line that matches nothing gets no warning", CODE, {"stale": "stale"}, MIRROR, gives(CODE, never_says="warning|node_modules"),
              **listed("node_modules/", "/build/*.o", "*,cover")),
    Situation("--gitignore reads nested files", CHECKOUT, None, "", gives(TRACKED), sent_with=GITIGNORE),
    Situation("--gitignore protects the host's files", CHECKOUT, IGNORED | {"web/src/stale": "stale", "other/dist": "stale"}, MIRROR,
              gives(TRACKED | IGNORED), sent_with=GITIGNORE, is_checked=True),
    Situation("--gitignore has no spellings and no refusals", GIT_SPELLINGS | {"- a": "x", "+ c": "x"}, None, "", gives(GIT_SPELLINGS),
              sent_with=GITIGNORE),
    Situation("a flag overrides --gitignore", CHECKOUT, None, "", gives(TRACKED | {".env": "laptop"}), sent_with=GITIGNORE + exclude("!.env")),
    Situation("only --gitignore reads .gitignore", CHECKOUT, None, "", gives(CHECKOUT)),
)

EMPTY = refused(USAGE, "--allow-empty")
SHARD, NEXT_SHARD, LAST_SHARD = (file(text, size=2 * MIB) for text in ("first", "second", "third"))

DELETES = (
    Situation("without a flag, a copy that differs stays", CODE, OLD, "", refused(EXISTS, "--update")),
    Situation("an update deletes nothing", CODE, OLD, UPDATE, gives(OLD | CODE)),
    Situation("--overwrite deletes what is extra", APP, OLD, "--overwrite", gives(CODE), sent_with=BOTH),
    Situation("--overwrite keeps what is excluded", APP, SITE, "--overwrite", PROTECTED, sent_with=BOTH),
    Situation("--overwrite keeps what git ignores", CHECKOUT, IGNORED | OLD, "--overwrite", gives(TRACKED | IGNORED), sent_with=GITIGNORE),
    Situation("--delete-excluded with --update", APP, SITE, "--update --delete-excluded", gives(CODE), sent_with=BOTH),
    Situation("--delete-excluded with --overwrite", APP, SITE, "--overwrite --delete-excluded", gives(CODE), sent_with=BOTH),
    Situation("no file replaces a folder with an excluded file", {"logs": "new"}, {"logs/a.log": "host"}, MIRROR, refused(EXISTS, "logs"),
              sent_with=exclude("*.log")),
    Situation("no file overwrites an excluded folder", {"cache": "new"}, {"cache/a": "host"}, "--overwrite", refused(EXISTS, "cache"),
              sent_with=exclude("cache/")),

    Situation("an empty source deletes nothing", {}, OLD, MIRROR, EMPTY),
    Situation("an empty source overwrites nothing", {}, OLD, "--overwrite", EMPTY),
    Situation("a source of empty folders deletes nothing first", {"mnt/disk": folder()}, OLD, MAKE_ROOM, EMPTY),
    Situation("a source whose files are all excluded deletes nothing", {"a.log": "log"}, OLD, MIRROR, EMPTY,
              {EXCEPT: refused(USAGE, "select nothing")}, sent_with=exclude("*.log")),
    Situation("--allow-empty empties a copy, but for its excluded files", {}, SITE, f"{MIRROR} --allow-empty", gives(OWN),
              {EXCEPT: refused(USAGE, "select nothing")}, sent_with=BOTH),
    Situation("--allow-empty with --overwrite", {}, OLD, "--overwrite --allow-empty", gives({})),
    Situation("an empty source that would delete no file is no error", {}, OWN, MIRROR, changes_nothing(), {BUCKET: refused(USAGE)},
              sent_with=BOTH),
    Situation("an empty source is copied, but not deployed", {}, None, "", gives({}), {RELEASE: EMPTY}, not_for=BUCKET),
    Situation("--allow-empty deploys an empty source", {}, None, "--allow-empty", gives({}), needs=RELEASE),
    Situation("an empty file is a file", {"done": ""}, OLD, MIRROR, gives({"done": ""})),

    Situation("--delete-before keeps what is excluded", APP, SITE, MAKE_ROOM, PROTECTED, sent_with=BOTH),
    Situation("--delete-before obeys --max-delete", CODE, SITE, f"{MAKE_ROOM} --max-delete 1", refused(LIMIT, "--max-delete")),
    Situation("--delete-before obeys --dry-run", CODE, OLD, f"{MAKE_ROOM} --dry-run", changes_nothing("stale")),
    Situation("a full disk loses nothing, and names --delete-before", {"2": NEXT_SHARD}, {"1": SHARD}, MIRROR,
              refused(DISK_FULL, "--delete-before"), disk=3 * MIB),
    Situation("a disk that is full of outdated files names --delete-before", {"1": NEXT_SHARD}, {"1": SHARD}, UPDATE,
              refused(DISK_FULL, "--delete-before"), disk=3 * MIB),
    Situation("--delete-before makes room for other names", {"2": NEXT_SHARD}, {"1": SHARD}, MAKE_ROOM, gives({"2": NEXT_SHARD}), disk=3 * MIB),
    Situation("--delete-before makes room for the same names", {"1": NEXT_SHARD}, {"1": SHARD}, MAKE_ROOM, gives({"1": NEXT_SHARD}), disk=3 * MIB),
    Situation("--delete-before frees the space of a copy that p2p has made", {"1": NEXT_SHARD, "3": LAST_SHARD}, {"1": SHARD, "2": SHARD},
              MAKE_ROOM, gives({"1": NEXT_SHARD, "3": LAST_SHARD}), disk=5 * MIB, is_second_run=True),
    Situation("--delete-before frees a disk without a free block", {"2": NEXT_SHARD}, {"1": SHARD, "2": NEXT_SHARD}, MAKE_ROOM,
              gives({"2": NEXT_SHARD}), disk=4 * MIB + 8192),
    Situation("--delete-before keeps outdated files if the disk is too small anyway", {"1": NEXT_SHARD, "2": LAST_SHARD},
              {"1": SHARD}, MAKE_ROOM, refused(DISK_FULL), disk=3 * MIB),
    Situation("--delete-before keeps extra files if the disk is too small anyway", {"2": NEXT_SHARD, "3": LAST_SHARD},
              {"1": SHARD}, MAKE_ROOM, refused(DISK_FULL, "nothing was deleted"), disk=3 * MIB),
    Situation("--delete-before takes no room from excluded files", {"2": NEXT_SHARD}, {"own": SHARD}, MAKE_ROOM, refused(DISK_FULL), disk=3 * MIB,
              sent_with=exclude("own")),
    Situation("--delete-before keeps the mode and owner of an outdated file", {"1": NEXT_SHARD},
              {"1": file("first", 0o664, owner=(4001, 4001), size=2 * MIB)}, MAKE_ROOM,
              gives({"1": file("second", 0o664, owner=(4001, 4001), size=2 * MIB)}),
              {ARCHIVE: gives({"1": file("second", owner=(4001, 4001), size=2 * MIB)})}, disk=3 * MIB),
)

SERVICE, TEAM = (4001, 4001), 4100
MEMBER, COLLEAGUE = (4001, TEAM), (4002, TEAM)
OPEN = ("--private", "open")
STOPS = refused(EXISTS, "weights", "--private keep", "--private open", may_keep_download=True)

AUDIENCES = {"all": "a", "group": file("g", 0o640), "owner": file("o", 0o600), "run": file("r", 0o700), "keys": folder(0o700), "keys/id": "k",
             "team": folder(0o750), "team/notes": "n"}
FOR_THE_OWNER = AUDIENCES | {"group": file("g", 0o600), "team": folder(0o700)}
SETGID = AUDIENCES | {TOP: folder(0o2755), "keys": folder(0o2700), "team": folder(0o2750)}
USUAL = {"all": "a", "group": "g", "owner": "o", "run": file("r", 0o755), "keys/id": "k", "team/notes": "n"}
MODEL = {"config": "new", "weights": file("new", 0o600)}
SERVED = {"config": "old", "weights": "old"}
UPDATED = {"config": "new", "weights": "new"}


def team_folder(text, owner=None):
    return {TOP: folder(0o2770, owner=owner), "table": file(text, 0o660, owner=owner)}


def takes(tree):
    return {ARCHIVE: gives(tree)}


ACCESS = (
    Situation("a new path has the audience of its source", AUDIENCES, None, "", gives(FOR_THE_OWNER), takes(AUDIENCES)),
    Situation("seed names its private paths", MODEL, None, "", gives(MODEL, "private.*weights.*--private open"), needs=LINK,
              not_for=ARCHIVE | PUBLISHED),
    Situation("the umask 027 narrows a new path", {"sub/a": "a"}, None, "",
              gives({TOP: folder(0o750), "sub": folder(0o750), "sub/a": file("a", 0o640)}), takes({"sub/a": "a"}), umask=0o027),
    Situation("the umask 007 widens no private path", MODEL, None, "", gives(MODEL | {TOP: folder(0o770), "config": file("new", 0o660)}),
              takes(MODEL), umask=0o007),
    Situation("a private top makes a new copy private", CODE | {TOP: folder(0o700)}, None, "", gives(CODE | {TOP: folder(0o700)}),
              {PUBLISHED: gives(CODE), RELEASE: gives(CODE)}),
    Situation("a single private file stays private", {TOP: file("key", 0o600)}, None, "", gives({TOP: file("key", 0o600)}), not_for=PUBLISHED),
    Situation("a group keeps its access below a setgid folder", SETGID, {TOP: folder(0o2755)}, UPDATE, gives(SETGID)),
    Situation("a group keeps its access below a default ACL", AUDIENCES, {TOP: folder(has_default_acl=True)}, UPDATE, gives(AUDIENCES)),
    Situation("the umask narrows the access of a group", team_folder("new"), {TOP: folder(0o2770)}, UPDATE,
              gives(team_folder("new") | {"table": file("new", 0o640)}), takes(team_folder("new")), umask=0o027),
    Situation("a new private file in an open folder is named", MODEL, {"config": "old"}, UPDATE, gives(MODEL, "weights.* private"), takes(MODEL)),
    Situation("a new file is private if its folder is so only at the source", {"keys": folder(0o700), "keys/id": "k"}, {"keys": folder()}, UPDATE,
              gives({"keys/id": file("k", 0o600)}), takes({"keys": folder(0o700), "keys/id": "k"})),

    Situation("an existing path keeps its read and write bits", {"a": "new", "b": "new", "c": "same", "d/e": "new"},
              {"a": file("old", 0o600), "b": file("old", 0o664), "c": file("same", 0o660), "d": folder(0o770), "d/e": file("old", 0o444)}, UPDATE,
              gives({"a": file("new", 0o600), "b": file("new", 0o664), "c": file("same", 0o660), "d": folder(0o770), "d/e": file("new", 0o444)}),
              takes({"a": "new", "b": "new", "c": "same", "d/e": "new"})),
    Situation("the umask narrows no existing path", CODE, {"main.py": "old"}, UPDATE, gives(CODE), umask=0o077),
    Situation("the executable bit follows the source", {"a": file("new", 0o755), "b": "new", "c": file("same", 0o755)},
              {"a": file("old", 0o640), "b": file("old", 0o775), "c": "same"}, UPDATE,
              gives({"a": file("new", 0o750), "b": file("new", 0o664), "c": file("same", 0o755)}),
              takes({"a": file("new", 0o755), "b": "new", "c": file("same", 0o755)})),
    Situation("new bytes are neither setuid nor setgid", {"a": file("new", 0o755), "b": file("new", 0o6755), "c": file("new", 0o6755)},
              {"a": file("old", 0o6755), "b": file("old", 0o6755)}, UPDATE, gives(dict.fromkeys("abc", file("new", 0o755)))),
    Situation("new bytes have no capability, nor the setuid bit of a service", {"a": "new", "b": "new"},
              {"a": file("old", has_capability=True), "b": file("old", 0o4644, owner=SERVICE)}, UPDATE,
              gives({"a": "new", "b": file("new", owner=SERVICE)})),
    Situation("a build in a private top closes no site", CODE | {TOP: folder(0o700)}, {"main.py": "old"}, MIRROR, gives(CODE),
              takes(CODE | {TOP: folder(0o700)})),
    Situation("--overwrite makes a new copy, also of a private top", CODE | {TOP: folder(0o700)}, OLD, "--overwrite",
              gives(CODE | {TOP: folder(0o700)}, "private"), takes(CODE | {TOP: folder(0o700)}) | {PUBLISHED: gives(CODE)}),
    Situation("--overwrite closes a private file", MODEL, SERVED, "--overwrite", gives(MODEL)),
    Situation("--overwrite closes a private file beside excluded ones", MODEL, SERVED | OWN, "--overwrite", gives(MODEL | OWN), sent_with=BOTH),
    Situation("--overwrite closes a private top with excluded files", CODE | {TOP: folder(0o700)}, SITE, "--overwrite",
              gives(CODE | OWN | {TOP: folder(0o700)}), {PUBLISHED: PROTECTED}, sent_with=BOTH),
    Situation("a path that changes its kind is new", {"a": file("new", 0o600), "b": folder(0o700), "b/c": "new"}, {"a/old": "old", "b": "old"},
              MIRROR, gives({"a": file("new", 0o600), "b": folder(0o700), "b/c": "new"})),
    Situation("an update opens no top", CODE, OLD | {TOP: folder(0o750)}, MIRROR, gives(CODE | {TOP: folder(0o750)})),
    Situation("--overwrite opens no top", CODE, OLD | {TOP: folder(0o700)}, "--overwrite", gives(CODE | {TOP: folder(0o700)})),
    Situation("--overwrite opens no single file", {TOP: "new"}, {TOP: file("old", 0o640)}, "--overwrite", gives({TOP: file("new", 0o640)})),
    Situation("an update opens no single file", {TOP: "new"}, {TOP: file("old", 0o600)}, UPDATE, gives({TOP: file("new", 0o600)})),

    Situation("a team's folder stays the team's", team_folder("new") | {"added": file("new", 0o660)}, team_folder("old"), UPDATE,
              gives(team_folder("new") | {"added": file("new", 0o660)}), umask=0o007),
    Situation("a colleague locks no team out", team_folder("new", MEMBER), team_folder("old", MEMBER), UPDATE,
              gives(team_folder("new", MEMBER) | {"table": file("new", 0o660, owner=COLLEAGUE)}), umask=0o007, user=(4002, 4002, TEAM)),
    Situation("a colleague keeps the group without a setgid folder", {TOP: folder(0o775), "table": file("new", 0o664)},
              {TOP: folder(0o775, owner=MEMBER), "table": file("old", 0o664, owner=MEMBER)}, UPDATE,
              gives({TOP: folder(0o775, owner=MEMBER), "table": file("new", 0o664, owner=COLLEAGUE)}), user=(4002, 4002, TEAM)),
    Situation("a colleague updates a team's folder that root owns", team_folder("new", MEMBER),
              team_folder("old", MEMBER) | {TOP: folder(0o2775, owner=(0, TEAM))}, UPDATE,
              gives({TOP: folder(0o2775, owner=(0, TEAM)), "table": file("new", 0o660, owner=COLLEAGUE)}), umask=0o007, user=(4002, 4002, TEAM)),
    Situation("a service keeps its key", {"key": file("new", 0o600)}, {TOP: folder(owner=SERVICE), "key": file("old", 0o600, owner=SERVICE)}, UPDATE,
              gives({TOP: folder(owner=SERVICE), "key": file("new", 0o600, owner=SERVICE)})),
    Situation("a service keeps a single file that is overwritten", {TOP: "new"}, {TOP: file("old", owner=SERVICE)}, "--overwrite",
              gives({TOP: file("new", owner=SERVICE)})),
    Situation("--same-owner gives the owner of the source", {"key": file("new", owner=MEMBER)}, {"key": file("old", owner=SERVICE)},
              "--update --same-owner", gives({"key": file("new", owner=MEMBER)}), needs=ARCHIVE),
    Situation("who has planted a file does not get its successor", {"a": folder(0o1777), "a/key": "new", "b": folder(0o777), "b/key": "new"},
              {"a": folder(0o1777), "a/key": file("x", owner=SERVICE), "b": folder(0o777), "b/key": file("x", owner=SERVICE)}, UPDATE,
              gives({"a": folder(0o1777), "a/key": "new", "b": folder(0o777), "b/key": "new"})),
    Situation("who has planted a single file does not get its successor", {TOP: "new"}, {TOP: file("x", owner=SERVICE)}, "--overwrite",
              gives({TOP: "new"}), above=0o1777),
    Situation("the owner of a sticky folder keeps a file there", {"a": folder(0o1777), "a/key": "new"},
              {"a": folder(0o1777, owner=SERVICE), "a/key": file("old", owner=SERVICE)}, UPDATE,
              gives({"a": folder(0o1777, owner=SERVICE), "a/key": file("new", owner=SERVICE)})),

    Situation("an update that would leak stops", MODEL, SERVED | OLD, MIRROR, STOPS, takes(MODEL)),
    Situation("it stops before --delete-before", MODEL, SERVED | OLD, MAKE_ROOM, STOPS, takes(MODEL)),
    Situation("a dry run tells of the stop", MODEL, SERVED, f"{UPDATE} --dry-run", STOPS, {ARCHIVE: changes_nothing()}),
    Situation("it stops for a copy that p2p has made", {"weights": file("new", 0o600, size=MIB)}, {"weights": file("old", size=MIB)}, UPDATE, STOPS,
              takes({"weights": file("new", 0o600, size=MIB)}), is_second_run=True),
    Situation("it stops for a group's file", {"weights": file("new", 0o640)}, {"weights": "old"}, UPDATE, STOPS,
              takes({"weights": file("new", 0o640)})),
    Situation("it stops for an owner's file that a group reads", MODEL, {"weights": file("old", 0o640)}, UPDATE, STOPS, takes(MODEL)),
    Situation("it stops for a file in a private folder", {"keys": folder(0o700), "keys/weights": "new"}, {"keys/weights": "old"}, UPDATE, STOPS,
              takes({"keys": folder(0o700), "keys/weights": "new"})),
    Situation("it stops for a single file", {TOP: file("new", 0o600)}, {TOP: "old"}, UPDATE, refused(EXISTS, "--private keep", "--private open"),
              takes({TOP: file("new", 0o600)}), not_for=PUBLISHED),
    Situation("nothing leaks in a closed home", MODEL, SERVED, UPDATE, gives(UPDATED), takes(MODEL), above=0o700),
    Situation("nothing leaks below a closed top", MODEL, SERVED | {TOP: folder(0o700)}, UPDATE, gives(UPDATED | {TOP: folder(0o700)}),
              takes(MODEL | {TOP: folder(0o700)})),
    Situation("a group's file does not leak in a group's home", {"weights": file("new", 0o640)}, {"weights": "old"}, UPDATE,
              gives({"weights": "new"}), takes({"weights": file("new", 0o640)}), above=0o750),
    Situation("an owner's file would leak in a group's home", MODEL, SERVED, UPDATE, STOPS, takes(MODEL), above=0o750),
    Situation("an unchanged file stops no update, and is named", MODEL, SERVED | {"weights": "new"}, UPDATE,
              gives(UPDATED, "weights.*private at the source"), takes(MODEL), is_checked=True),

    Situation("--private keep closes the paths", AUDIENCES, USUAL | {"owner": "old", "group": "old"}, "--update --private keep", gives(AUDIENCES),
              needs=LINK, not_for=ARCHIVE),
    Situation("--private keep closes no top", MODEL | {TOP: folder(0o700)}, SERVED, "--update --private keep", gives(MODEL),
              needs=LINK, not_for=ARCHIVE),
    Situation("--private open updates them, and widens none", MODEL | {"added": file("new", 0o600), "key": file("new", 0o600)},
              SERVED | {"key": file("old", 0o600)}, "--update --private open", gives(UPDATED | {"added": "new", "key": file("new", 0o600)}),
              needs=LINK, not_for=ARCHIVE),
    Situation("so does --private open at the source", MODEL | {"added": file("new", 0o600), "key": file("new", 0o600)},
              SERVED | {"key": file("old", 0o600)}, UPDATE, gives(UPDATED | {"added": "new", "key": file("new", 0o600)}),
              sent_with=OPEN, needs=LINK, not_for=ARCHIVE),
    Situation("--private open gives a new copy the usual modes", AUDIENCES | {TOP: folder(0o700)}, None, "--private open", gives(USUAL),
              needs=LINK, not_for=ARCHIVE | RELEASE),
    Situation("--private open at the source gives a new copy the usual modes", AUDIENCES | {TOP: folder(0o700)}, None, "", gives(USUAL),
              sent_with=OPEN, needs=LINK, not_for=ARCHIVE),
)

TABLE = INCLUDES + DELETES + ACCESS
