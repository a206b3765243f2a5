#!/usr/bin/env python3
"""The rules that keep the rooms apart, checked on the text of the sources.

    rules.py ROOT         checks a checkout; prints each violation and exits 1 if there is one
    rules.py --self-test  checks that each rule finds what it forbids

The linker enforces the direction of the rooms too, but it sees neither headers nor libraries.
"""

import re
import sys
import tempfile
from pathlib import Path

# What each room may include of the others (itself always). tracker, gossip and peer are siblings:
# node/ composes them. tests/ may include everything.
CORES = {"tracker", "gossip", "peer"}
SHELLS = {"net", "http", "node"}
DATA = {"base", "crypto", "os", "content", "storage"}
BELOW_ENGINE = DATA | CORES | SHELLS | {"origin"}
ROOMS = {
    "base": set(),
    "crypto": {"base"},
    "os": {"base", "crypto"},
    "content": {"base", "crypto", "os"},
    "storage": DATA,
    "tracker": {"base", "crypto"},
    "gossip": {"base", "crypto"},
    "peer": {"base", "crypto", "content"},
    "net": DATA | {"tracker", "peer"},
    "http": {"base", "os", "content", "net"},
    "origin": {"base", "crypto", "os"},
    "mount": {"base", "crypto", "os", "content"},
    "node": BELOW_ENGINE,
    "engine": BELOW_ENGINE,
    "agent": BELOW_ENGINE | {"engine"},
    "client": BELOW_ENGINE | {"engine", "agent"},
    "release": BELOW_ENGINE | {"engine", "agent", "client"},
    "replica": BELOW_ENGINE | {"engine", "agent", "client"},
    "images": {"base", "crypto", "os", "content", "net", "http", "origin", "engine", "agent", "client"},
    "doctor": BELOW_ENGINE | {"engine", "mount", "agent", "client", "release"},
    "copy": BELOW_ENGINE | {"engine", "agent", "client"},
    "kube": BELOW_ENGINE | {"engine", "agent", "client"},
    "tools": BELOW_ENGINE | {"engine", "mount", "agent", "client", "release", "replica", "images", "doctor", "copy", "kube"},
    "tests": BELOW_ENGINE | {"engine", "mount", "agent", "client", "release", "replica", "images", "doctor", "copy", "kube", "tools"},
}

# Libraries that one room hides from the others: header, then where it may be included. Tests may
# include any of them.
LIBRARIES = [
    (re.compile(r"engine/download/download\.h"), re.compile(r"engine/"), "only the engine drives a Download"),
    (re.compile(r"uv\.h|uv/"), re.compile(r"net/"), "libuv belongs to net/"),
    (re.compile(r"hiredis"), re.compile(r"node/server/redis/\w+\.cc"), "hiredis belongs to the sources of node/server/redis/"),
    (re.compile(r"ev(ent2?|http)(\.h|/)"), re.compile(r"http/\w+\.cc"), "libevent belongs to the sources of http/"),
    (re.compile(r"curl/"), re.compile(r"origin/\w+\.cc"), "libcurl belongs to the sources of origin/"),
    (re.compile(r"expat"), re.compile(r"origin/xml\.cc"), "Expat belongs to origin/xml.cc"),
    (re.compile(r"archive(_entry)?\.h"), re.compile(r"images/import/spooled_tar\.cc"), "libarchive belongs to images/import/spooled_tar.cc"),
    (re.compile(r"fuse"), re.compile(r"mount/\w+\.cc"), "libfuse3 belongs to the sources of mount/"),
    (re.compile(r"sodium(\.h|/)"), re.compile(r"crypto/"), "libsodium belongs to crypto/"),
    (re.compile(r"openssl/"), re.compile(r"crypto/"), "OpenSSL belongs to crypto/"),
    (re.compile(r"gcrypt\.h"), re.compile(r"crypto/ocb\.cc"), "libgcrypt belongs to crypto/ocb.cc"),
    (re.compile(r"blake3\.h"), re.compile(r"crypto/"), "BLAKE3 belongs to crypto/"),
    (re.compile(r"msgpack(\.h|/)"), re.compile(r"base/fields\.cc|tests/"), "msgpack belongs to base/fields.cc"),
    (
        re.compile(r"toml\+\+/"),
        re.compile(r"(tools/p2p/parser/config_text|images/setup/runtime_toml)\.cc"),
        "toml++ is included by tools/p2p/parser/config_text.cc and runtime_toml.cc alone",
    ),
    (
        re.compile(r"CLI/"),
        re.compile(r"tools/(p2p/parser/parser|lab/sim/\w*main)\.cc"),
        "CLI11 is slow to compile: declare flags with tools/p2p/parser/command_spec.h",
    ),
    (re.compile(r"spdlog/"), re.compile(r"net/|tools/"), "logging belongs to net/ and tools/"),
]

SOURCE_SUFFIXES = {".h", ".cc"}
# The other rooms are in lib/, which is on the include path. The rules name all as #include does.
AT_ROOT = CORES | {"crypto", "tools", "tests"}

TOUR = "docs/tour.md"
TOUR_STOP = re.compile(r"`([\w:]+)` in \[[^]]+\]\(\.\./([^)]+)\)")

# Chunks have one name. (A block is something else: what a cipher or a hash works on.)
OTHER_NOUN = re.compile(r"piece", re.IGNORECASE)

# Time comes into a core as an argument, and chance from a seeded generator.
CLOCK = re.compile(r"\b(steady_clock|system_clock|clock_gettime|random_device|sleep_for|usleep)\b")
CLOCKLESS = {"base"} | CORES

# std::filesystem::remove_all descends into mounted volumes.
REMOVE_ALL = re.compile(r"\b(fs|filesystem)::remove_all\b")

# Catch2 counts a test that ends after one of these as passed.
SILENT_SKIP = re.compile(r"\b(WARN|SUCCEED)\s*\(")

# An Error's message has paths and URLs, and its wording may change. A match may span lines.
MESSAGE = r"(?:\.|->)message\b(?!\()"
OPERAND = r"(?:[\w.*]|->|\(\))*"
MESSAGE_TEST = re.compile(
    rf"{MESSAGE}\s*(?:[=!]=|\.(?:r?find\w*|starts_with|ends_with|contains|compare)\()"
    rf"|[=!]=\s*{OPERAND}{MESSAGE}"
    rf"|\b(?:StrContains|StartsWith|EndsWith|EqualsIgnoreCase|regex_search|regex_match|strstr|strcmp)\w*\(\s*{OPERAND}{MESSAGE}"
)
# Logging a repeated failure only once does not depend on its wording.
REPEAT_TEST = re.compile(rf"std::exchange\([^,;]+,\s*({OPERAND}{MESSAGE})\)\s*!=\s*\1")

# Commands use the typed clients of the agent's operations.
AGENT_REQUEST = re.compile(r'[{\[]\s*"op"')
# Services use the queries of LocalEngine.
ENGINE_INTERNAL = re.compile(r'\bengine::(Transfer|Context|Contents)\b|"engine/(transfer|context|contents|places|entry_editor)\.h"')
# What another folder's header may include of engine/. None of these includes a private one.
ENGINE_INTERFACE = re.compile(
    r"engine/(engine|local_engine|request|report|seed/seed|reader|read_ahead|network|network_config|fetch_\w+|options_json|proxy_handle|remote_target"
    r"|user|large_content|attempts/(driver|next_attempt)|cache/(entry_record|limits)|download/rate_history)\.h"
)
ENTRY_WRITER = re.compile(r"(?<!const )(?<!const engine::)\bCacheEntry[&*]|const_cast<CacheEntry")
CACHE_ENTRY = re.compile(r"\bCacheEntry\b")
SECOND_SEEDER = re.compile(r"\b(engine::Seed|class Seed|TransientSeed|seed_through)\b")

INCLUDE = re.compile(r'\s*#\s*include\s*([<"])([^>"]+)[>"]')


def check_include(path, quote, header):
    room = path.split("/", 1)[0]
    first = header.split("/", 1)[0] if "/" in header else ""
    if first in ROOMS and first != room and first not in ROOMS[room]:
        yield f"{room}/ may not include {header}"
    if quote == '"' and first not in ROOMS and first != "absl":
        yield f'"{header}" is no path from the root of the checkout or from lib/'
    if room == "tests":
        return
    is_public = path.endswith(".h") and (room != "engine" or ENGINE_INTERFACE.fullmatch(path))
    if is_public and first == "engine" and not ENGINE_INTERFACE.fullmatch(header):
        yield f"{header} is private to engine/ and to sources"
    for pattern, allowed, reason in LIBRARIES:
        if pattern.match(header) and not allowed.match(path):
            yield f"includes {header}: {reason}"


def check_source_line(path, line):
    include = INCLUDE.match(line)
    if include:
        yield from check_include(path, *include.groups())
    if not path.startswith("tests/") and REMOVE_ALL.search(line):
        yield "remove_all crosses mount points: use remove_tree() of os/remove_tree.h"
    if path.startswith("tests/") and SILENT_SKIP.search(line):
        yield "WARN and SUCCEED count as a pass: use skip() of tests/support/skip.h, or INFO"
    if not path.startswith(("origin/", "tests/")) and "origin::Scheme::" in line:
        yield "only origin/ knows the schemes: use scheme_traits()"
    if path.startswith("tools/p2p/") and AGENT_REQUEST.search(line):
        yield "a command builds no request for the agent: use the operation's typed client"
    if not path.startswith(("engine/", "tests/engine/")) and ENGINE_INTERNAL.search(line):
        yield "this is private to engine/: use a query of LocalEngine"
    if not path.startswith(("engine/", "tests/")) and CACHE_ENTRY.search(line):
        yield "CacheEntry is private to engine/: read a ContentReport"
    if path.startswith("engine/") and ENTRY_WRITER.search(line):
        yield "only EntryEditor changes a CacheEntry"
    if SECOND_SEEDER.search(line):
        yield "seed by Engine::seed()"
    if OTHER_NOUN.search(line):
        yield "the noun is chunk, never piece"
    if path.split("/", 1)[0] in CLOCKLESS and CLOCK.search(line):
        yield "a core has no clock and no chance of its own"


def check_file(path, text):
    """Yields (line number, what is wrong) for one file; path is relative to the checkout."""
    for number, line in enumerate(text.splitlines(), 1):
        for problem in check_source_line(path, line):
            yield number, problem
    if not path.startswith("tests/"):
        code = REPEAT_TEST.sub(lambda found: "\n" * found[0].count("\n"), text)
        for found in MESSAGE_TEST.finditer(code):
            yield code.count("\n", 0, found.start()) + 1, "an error's message is for people: test its code or its cause"


def in_checkout(path):
    return path if path.split("/", 1)[0] in AT_ROOT else f"lib/{path}"


def check_tour(root, text):
    for function, path in TOUR_STOP.findall(text):
        definition = re.compile(rf"^\w.*\b{function}\(", re.M)
        if not (root / path).is_file() or not definition.search((root / path).read_text(encoding="utf-8")):
            yield f"{TOUR}: {path} does not define {function}"
    if len(TOUR_STOP.findall(text)) != len(re.findall(r"`\w+::\w+`", text)):
        yield f"{TOUR}: a function lacks the link to its file"


def check_tree(root):
    problems = []
    for room in ROOMS:
        for file in sorted((root / in_checkout(room)).rglob("*")):
            if file.is_file() and file.suffix in SOURCE_SUFFIXES:
                path, text = file.relative_to(root).as_posix(), file.read_text(encoding="utf-8")
                problems += [f"{path}:{line}: {problem}" for line, problem in check_file(path.removeprefix("lib/"), text)]
    problems += [f"lib/{each.name}: is not in ROOMS" for each in root.glob("lib/*") if each.name not in ROOMS.keys() - AT_ROOT]
    if (root / TOUR).is_file():
        problems += check_tour(root, (root / TOUR).read_text(encoding="utf-8"))
    return problems


# path, text, and a part of the message that must appear (None: allowed).
SELF_TESTS = [
    ("tools/p2p/a.cc", 'agent.ask({{"op", "gc"}});\n', "typed client"),
    ("tools/p2p/a.cc", 'request["op"] = "gc";\n', "typed client"),
    ("engine/a.cc", "return scheme == origin::Scheme::kWeb;\n", "scheme_traits"),
    ("agent/a.cc", 'agent.ask({{"op", "gc"}});\n', None),
    ("doctor/a.cc", "const engine::Transfer* transfer;\n", "private to engine/"),
    ("agent/a.cc", '#include "engine/context.h"\n', "private to engine/"),
    ("tests/engine/a.cc", '#include "engine/transfer.h"\n', None),
    ("agent/a.h", '#include "engine/notes.h"\n', "private to engine/"),
    ("engine/local_engine.h", '#include "engine/transfer.h"\n', "private to engine/"),
    ("engine/a.cc", "void grow(CacheEntry& entry);\n", "EntryEditor"),
    ("engine/a.cc", "void show(const CacheEntry& entry);\n", None),
    ("tools/p2p/a.cc", "engine::Seed seeder;\n", "Engine::seed()"),
    ("tools/p2p/a.cc", "engine::SeedRequest request;\n", None),
    ("tools/a.cc", '#include "engine/download/download.h"\n', "only the engine"),
    ("engine/a.cc", '#include "engine/download/download.h"\n', None),
    ("base/a.h", '#include "base/b.h"\n#include <vector>\n', None),
    ("base/a.h", '#include "absl/strings/escaping.h"\n', None),
    ("base/a.h", '#include "crypto/keys.h"\n', "base/ may not include crypto/keys.h"),
    ("content/a.cc", '#include "crypto/digest.h"\n', None),
    ("content/a.cc", "#include <net/loop.h>\n", "content/ may not include net/loop.h"),
    ("tracker/a.cc", '#include "peer/swarm.h"\n', "tracker/ may not include peer/swarm.h"),
    ("tracker/a.cc", '#include "content/link.h"\n', "tracker/ may not include content/link.h"),
    ("peer/a.cc", '#include "content/bitfield.h"\n', None),
    ("peer/a.cc", '  #  include "tracker/owner.h"\n', "peer/ may not include tracker/owner.h"),
    ("net/a.cc", '#include "peer/swarm.h"\n#include <uv.h>\n', None),
    ("net/a.cc", '#include "tools/p2p/commands.h"\n', "net/ may not include tools/"),
    ("net/a.cc", '#include "http/server.h"\n', "net/ may not include http/"),
    ("net/a.cc", '#include "gossip/membership.h"\n', "net/ may not include gossip/"),
    ("http/a.cc", '#include "node/node.h"\n', "http/ may not include node/"),
    ("node/a.cc", '#include "node/server/redis/store.h"\n#include "gossip/membership.h"\n', None),
    ("node/a.cc", "#include <hiredis/hiredis.h>\n", "hiredis"),
    ("net/a.cc", '#include "loop.h"\n', "no path from the root"),
    ("net/a.cc", '#include "tests/support/a.h"\n', "net/ may not include tests/"),
    ("tests/net/a.cc", '#include "tools/p2p/commands.h"\n#include <uv.h>\n', None),
    ("peer/a.cc", "#include <uv.h>\n", "libuv"),
    ("tools/a.cc", "#include <uv.h>\n", "libuv"),
    ("node/server/redis/store.cc", "#include <hiredis/hiredis.h>\n", None),
    ("net/a.cc", "#include <hiredis/hiredis.h>\n", "hiredis"),
    ("node/server/redis/store.h", "#include <hiredis/hiredis.h>\n", "hiredis"),
    ("http/core.cc", "#include <event2/http.h>\n", None),
    ("http/core.h", "#include <event2/http.h>\n", "libevent"),
    ("net/loop.cc", "#include <event2/event.h>\n", "libevent"),
    ("mount/a.cc", '#include "content/manifest.h"\n#include <fuse_lowlevel.h>\n', None),
    ("mount/a.cc", '#include "net/loop.h"\n', "mount/ may not include net/loop.h"),
    ("mount/a.h", "#include <fuse_lowlevel.h>\n", "libfuse3"),
    ("tools/a.cc", "#include <fuse3/fuse.h>\n", "libfuse3"),
    ("node/a.cc", '#include "mount/tree_mount.h"\n', "node/ may not include mount/tree_mount.h"),
    ("tools/a.cc", '#include "mount/tree_mount.h"\n', None),
    ("net/a.cc", "#include <sodium.h>\n", "libsodium"),
    ("net/a.cc", "#include <sodium/core.h>\n", "libsodium"),
    ("content/a.cc", "#include <blake3.h>\n", "BLAKE3"),
    ("crypto/a.cc", "#include <sodium.h>\n#include <blake3.h>\n", None),
    ("base/fields.cc", "#include <msgpack.hpp>\n", None),
    ("peer/message_codec.cc", "#include <msgpack.hpp>\n", "msgpack"),
    ("tools/p2p/parser/parser.cc", "#include <CLI/CLI.hpp>\n", None),
    ("tools/p2p/transfer/seed_command.cc", "#include <CLI/CLI.hpp>\n", "CLI11"),
    ("tools/a.cc", "#include <spdlog/spdlog.h>\n", None),
    ("net/a.cc", "#include <CLI/CLI.hpp>\n", "CLI11"),
    ("tools/p2p/parser/config_text.cc", "#include <toml++/toml.h>\n", None),
    ("images/setup/runtime_toml.cc", "#include <toml++/toml.h>\n", None),
    ("tools/p2p/main.cc", "#include <toml++/toml.h>\n", "toml++"),
    ("crypto/a.cc", "#include <spdlog/spdlog.h>\n", "logging"),
    ("agent/a.cc", "std::filesystem::remove_all(path);\n", "crosses mount points"),
    ("tools/a.cc", "fs::remove_all(path, ignored);\n", "crosses mount points"),
    ("tests/a.cc", "fs::remove_all(path);\n", None),
    ("tests/a.cc", 'if (!root) WARN("needs root");\n', "count as a pass"),
    ("tests/a.cc", 'SUCCEED("needs root");\n', "count as a pass"),
    ("tests/a.cc", 'if (!root) return skip("needs root");\n', None),
    ("images/a.cc", 'absl::StrContains(\n    opened.error().message, "proxy")', "its cause"),
    ("agent/a.cc", "if (why.message == kLost) return;", "its cause"),
    ("agent/a.cc", "if (kLost != why->message) return;", "its cause"),
    ("engine/a.cc", "error.message.find(text)", "its cause"),
    ("tools/a.cc", "error.message.ends_with('.')", "its cause"),
    ("engine/a.cc", "if (std::exchange(last_, why.message) != why.message) log(why.message);", None),
    ("tests/a.cc", 'CHECK(error.message == "a");', None),
    ("peer/a.h", "int first_piece;\n", "never piece"),
    ("peer/a.h", "// Pieces are here.\n", "never piece"),
    ("peer/a.cc", "auto now = std::chrono::steady_clock::now();\n", "no clock"),
    ("net/a.cc", "auto now = std::chrono::steady_clock::now();\n", None),
    ("agent/a.cc", "const engine::CacheEntry* entry;\n", "read a ContentReport"),
    ("unknown/a.cc", "", "is not in ROOMS"),
    (TOUR, "`A::b` in [a.cc](../peer/a.cc)", "does not define A::b"),
    (TOUR, "`A::b` in [tour.md](../docs/tour.md)", "does not define A::b"),
    (TOUR, "void A::b() {}\n`A::b` in [tour.md](../docs/tour.md)", None),
    (TOUR, "`A::b` in a.cc", "lacks the link"),
]


def self_test():
    failures = 0
    for path, text, expected in SELF_TESTS:
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, path if path == TOUR else in_checkout(path))
            file.parent.mkdir(parents=True)
            file.write_text(text, encoding="utf-8")
            problems = check_tree(Path(folder))
        as_expected = not problems if expected is None else any(expected in p for p in problems)
        if not as_expected:
            failures += 1
            print(f"self-test: {path} with {text[:60]!r}: wanted {expected!r}, got {problems}")
    print(f"self-test: {len(SELF_TESTS) - failures} of {len(SELF_TESTS)} as expected")
    return failures == 0


def main(arguments):
    if arguments == ["--self-test"]:
        return 0 if self_test() else 1
    if len(arguments) != 1 or not Path(arguments[0], TOUR).is_file():
        print(__doc__, file=sys.stderr)
        return 2
    problems = check_tree(Path(arguments[0]))
    print("\n".join(problems) or "no violation")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
