// Ignore files, and the patterns that p2p suggests. tests/e2e/folders/tree_test.py compares with
// git.
#include <catch2/catch.hpp>

#include "base/random.h"
#include "content/name_pattern.h"

using namespace p2p;

namespace {

using Patterns = std::vector<std::string>;

Patterns patterns_in(const std::string& text) { return *parse_ignore_file(text); }

}  // namespace

TEST_CASE("an ignore file has comments, blank lines, escapes and trailing spaces") {
  CHECK(patterns_in("# note\n\n   \n\\#a\n!b\n\\!c\nd  \ne\\  \nf\\\\ \n g # h\ni\t") ==
        Patterns{"\\#a", "!b", "\\!c", "d", "e\\ ", "f\\\\", " g # h", "i\t"});
  auto parsed = parse_excludes(patterns_in("\\#a\n\\!c\ne\\  \n*.o\n!keep.o\n"));
  for (const char* name : {"#a", "!c", "e ", "x/y.o"}) CHECK(parsed->match_itself(name, false));
  for (const char* name : {"a", "c", "e", "keep.o"}) CHECK_FALSE(parsed->match_itself(name, false));
}

TEST_CASE("an ignore file is read as editors save it") {
  const std::string utf16(
      "\xff\xfe"
      "a\0\r\0\n\0b\0",
      10);
  for (const std::string& text : Patterns{"a\r\nb\r\n",
                                          "\xef\xbb\xbf"
                                          "a\nb",
                                          "a\rb\r", utf16})
    CHECK(patterns_in(text) == Patterns{"a", "b"});
  CHECK(patterns_in("Icon\r\r\ncaf\xe9\n") == Patterns{"Icon\r", "caf\xe9"});
}

TEST_CASE("a line that can match nothing is skipped in a file, and refused as a flag") {
  for (const std::string& line : Patterns{"./build", "/", "!", "a//b", "../x", "."}) {
    CHECK(patterns_in(line + "\nb\n") == Patterns{"b"});
    CHECK(parse_excludes({line}).error().code == ErrorCode::kUsage);
  }
}

TEST_CASE("excludes are limited in number and size") {
  CHECK(parse_ignore_file(std::string(kMaxIgnoreFileBytes, '#')).has_value());
  CHECK(parse_ignore_file(std::string(kMaxIgnoreFileBytes + 1, '#')).error().code ==
        ErrorCode::kLimit);
  for (Patterns most :
       {Patterns(kMaxExcludes, "a"), Patterns(kMaxExcludeBytes / 1024, std::string(1024, 'a'))}) {
    CHECK(parse_excludes(most).has_value());
    most.emplace_back("a");
    CHECK(parse_excludes(most).error().code == ErrorCode::kLimit);
  }
}

TEST_CASE("a pattern with many double stars does not take exponential time") {
  std::string pattern, path;
  for (int i = 0; i < 40; ++i) pattern += "**/a/", path += "a/a/";
  CHECK_FALSE(NamePattern::parse(pattern + "b")->matches(path + "c", false));
  CHECK(NamePattern::parse(pattern + "b")->matches(path + "b", false));
}

TEST_CASE("random ignore files give valid patterns that are a fixed point") {
  Random random(1);
  const std::string alphabet = "ab/*?[]!#\\ .\n\n";
  for (int round = 0; round < 3000; ++round) {
    std::string text, again;
    for (auto length = random.below(30); length > 0; --length)
      text += alphabet[random.below(alphabet.size())];
    const Patterns patterns = patterns_in(text);
    REQUIRE(parse_excludes(patterns).has_value());
    for (const std::string& pattern : patterns) again += pattern + "\r\n";
    REQUIRE(patterns_in(again) == patterns);
  }
}

TEST_CASE("the suggested pattern is quoted for a shell, and has no control character") {
  CHECK(exclude_argument("caf\u00e9/it's *") == "'/caf\u00e9/it'\\''s \\*'");
  CHECK(exclude_argument("a/Icon\r") == R"x("$(printf '/a/Icon\015')")x");
  CHECK(exclude_argument("../a,b/", true) == R"('!/\../a\,b/')");
  CHECK(exclude_argument("Gr\xf6\xdf%\n") == R"x("$(printf '/Gr\366\337\045[\n]')")x");
}
