// Which files of a content patterns choose, and the chunks that hold them.
#include "content/part.h"

#include <catch2/catch.hpp>
#include <cstdio>
#include <fstream>
#include <set>

#include "base/random.h"
#include "content/name_pattern.h"
#include "tests/content/support.h"
#include "tests/support/skip.h"
#include "tests/support/temp_folder.h"

using namespace p2p;
using namespace p2p::test;

namespace {

bool matches(const std::string& pattern, const std::string& path, bool is_folder = false) {
  auto patterns = NamePatterns::parse({pattern});
  REQUIRE(patterns);
  return patterns->match(path, is_folder);
}

std::string refusal(const std::string& pattern) {
  const auto parsed = NamePattern::parse(pattern);
  return parsed ? "" : parsed.error().message;
}

// What git says of the paths; empty where there is no git.
std::optional<std::set<std::string>> ignored_by_git(const std::filesystem::path& folder,
                                                    const std::vector<std::string>& patterns,
                                                    const std::set<std::string>& paths) {
  std::ofstream ignore(folder / ".gitignore");
  for (const std::string& pattern : patterns) ignore << pattern << '\n';
  ignore.close();
  std::ofstream list(folder / ".git" / "paths");
  for (const std::string& path : paths) list << path << '\n';
  list.close();
  const std::string command =
      "cd '" + folder.string() +
      "' && git check-ignore --no-index --stdin < .git/paths 2>&1; [ $? -lt 2 ]";
  std::FILE* const output = popen(command.c_str(), "r");
  REQUIRE(output != nullptr);
  std::set<std::string> found;
  char line[256];
  while (std::fgets(line, sizeof line, output)) {
    std::string path = line;
    path.pop_back();
    found.insert(path);
  }
  if (pclose(output) != 0) return std::nullopt;
  return found;
}

}  // namespace

TEST_CASE("a pattern matches as a line of a .gitignore does") {
  CHECK(matches("*.json", "a.json"));
  CHECK(matches("*.json", "deep/down/a.json"));
  CHECK_FALSE(matches("*.json", "a.json5"));
  CHECK(matches("model-0000[1-4]*", "model-00003-of-00030.safetensors"));
  CHECK_FALSE(matches("model-0000[1-4]*", "model-00005-of-00030.safetensors"));
  CHECK(matches("docs/*.txt", "docs/a.txt"));
  CHECK_FALSE(matches("docs/*.txt", "docs/more/a.txt"));
  CHECK_FALSE(matches("docs/*.txt", "old/docs/a.txt"));
  CHECK(matches("/a", "a/b/c"));
  CHECK_FALSE(matches("/b", "a/b/c"));
  CHECK(matches("b", "a/b/c"));
  CHECK(matches("b/", "a/b/c"));
  CHECK_FALSE(matches("b/", "a/b"));
  CHECK(matches("b/", "a/b", true));
  CHECK(matches("a/**/d", "a/d"));
  CHECK(matches("a/**/d", "a/b/c/d"));
  CHECK(matches("a/**", "a/b"));
  CHECK_FALSE(matches("a/**", "a", true));
  CHECK(matches(".*", ".hidden"));
  CHECK(matches("\\!now", "!now"));
}

TEST_CASE("a pattern that can match nothing is refused") {
  CHECK(refusal("*.json") == "");
  for (const char* pattern : {"", "!", "/", "a//b", "../a", "a/./b"}) {
    INFO(pattern);
    CHECK(refusal(pattern).find("the pattern '" + std::string(pattern) + "' ") == 0);
  }
}

TEST_CASE("random patterns match what git would ignore") {
  const TempFolder folder;
  const std::string make = "git -C '" + folder.path().string() + "' init -q 2>/dev/null";
  if (std::system(make.c_str()) != 0) return skip("there is no git");
  Random random(22);
  const auto text_of_parts = [&](const std::vector<std::string>& from, std::size_t most) {
    std::string text;
    for (std::size_t left = 1 + random.below(most); left > 0; --left) {
      text += from[random.below(from.size())];
      if (left > 1) text += '/';
    }
    return text;
  };
  for (int round = 0; round < 60; ++round) {
    std::vector<std::string> patterns;
    for (std::size_t left = 1 + random.below(4); left > 0; --left) {
      std::string pattern =
          text_of_parts({"a", "b", "ab", "a*", "*", "?b", "**", "[ab]", "*b*"}, 4);
      if (random.below(4) == 0) pattern.insert(0, "/");
      if (random.below(4) == 0) pattern += "/";
      if (random.below(5) == 0) pattern.insert(0, "!");
      patterns.push_back(pattern);
    }
    std::set<std::string> paths;
    for (int i = 0; i < 60; ++i) paths.insert(text_of_parts({"a", "b", "ab", "ba", "aab"}, 5));
    const auto ignored = ignored_by_git(folder.path(), patterns, paths);
    if (!ignored) return skip("git does not say what it ignores");
    auto ours = NamePatterns::parse(patterns);
    REQUIRE(ours);
    for (const std::string& path : paths) {
      INFO(patterns[0] << " " << (patterns.size() > 1 ? patterns[1] : "") << " "
                       << (patterns.size() > 2 ? patterns[2] : "") << ": " << path);
      CHECK(ours->match(path, false) == ignored->contains(path));
    }
  }
}

TEST_CASE("a part has the chunks that hold some of it, and no others") {
  const std::uint64_t chunk = kMinChunkBytes;
  const Manifest manifest = folder_of({file("a.json", chunk / 2), file("big.bin", 3 * chunk),
                                       file("empty.json", 0), file("last.json", chunk)});
  const auto json = choose_part(manifest, {{"*.json"}, {}});
  REQUIRE(json);
  CHECK(json->entries == 3);
  CHECK(json->bytes == chunk / 2 + chunk);
  const Bitfield chunks = json->chunks(manifest);
  REQUIRE(chunks.size() == 5);
  CHECK(chunks.test(0));
  CHECK_FALSE(chunks.test(1));
  CHECK_FALSE(chunks.test(2));
  CHECK(chunks.test(3));
  CHECK(chunks.test(4));

  const auto rest = choose_part(manifest, {{}, {"*.json"}});
  REQUIRE(rest);
  CHECK(rest->entries == 1);
  CHECK(rest->chunks(manifest).count() == 4);
  Part both = *json;
  both.add(manifest, *rest);
  CHECK(both.all());
  CHECK(both.bytes == manifest.layout().total_bytes);
  CHECK(both.chunks(manifest).all());
}

TEST_CASE("a part of nothing is an error that names the patterns") {
  const Manifest manifest = folder_of({file("a.json", 1)});
  const auto none = choose_part(manifest, {{"*.yaml"}, {}});
  REQUIRE_FALSE(none);
  CHECK(none.error().code == ErrorCode::kUsage);
  CHECK(none.error().message.find("matches '*.yaml'") != std::string::npos);
}
