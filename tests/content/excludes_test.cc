// The parsers of excludes, and the patterns that p2p suggests. tests/e2e/folders/tree_test.py
// compares with git.
#include <fnmatch.h>

#include <catch2/catch.hpp>

#include "base/random.h"
#include "content/exclude_list.h"
#include "content/name_pattern.h"

using namespace p2p;

namespace {

using Patterns = std::vector<std::string>;

Patterns patterns_in(const std::string& text) { return parse_exclude_file(text).value(); }

std::string random_text(Random& random, std::string_view alphabet, std::size_t most) {
  std::string text(random.below(most + 1), ' ');
  for (char& each : text) each = alphabet[random.below(alphabet.size())];
  return text;
}

std::string random_path(Random& random) {
  std::string path = "a";
  for (auto depth = random.below(4); depth > 0; --depth)
    path.insert(0, random_text(random, "ab,", 1) + (random.chance(0.5) ? "a/" : "b/"));
  return path;
}

}  // namespace

TEST_CASE("an exclude may be spelled as for find or rsync") {
  const std::pair<const char*, const char*> rows[] = {
      {"*.log", "*.log"}, {"./x", "/x"},   {"./a/b/", "/a/b/"},   {"!./x", "!/x"},
      {"- x", "x"},       {"- ./x", "/x"}, {"logs/***", "logs/"}, {"- /logs/***", "/logs/"},
      {"**/***", "*"},    {"-x", "-x"},    {"+x", "+x"},          {"\\+ x", "\\+ x"},
      {".x", ".x"},       {"#x", "#x"},
  };
  for (const auto& [text, pattern] : rows) {
    CAPTURE(text);
    CHECK(parse_exclude(text).value_or("refused") == pattern);
  }
  CHECK_THAT(parse_exclude("+ keep").error().message, Catch::Contains("write '!keep'"));
}

TEST_CASE("an exclude file has comments, blank lines, escapes and trailing spaces") {
  CHECK(patterns_in("# note\n\n   \n\\#a\n!b\n\\!c\nd  \ne\\  \nf\\\\ \n g # h\ni\t") ==
        Patterns{"\\#a", "!b", "\\!c", "d", "e\\ ", "f\\\\", " g # h", "i\t"});
  auto parsed = parse_excludes(patterns_in("\\#a\n\\!c\ne\\  \n*.o\n!keep.o\n"));
  for (const char* name : {"#a", "!c", "e ", "x/y.o"}) CHECK(parsed->match_itself(name, false));
  for (const char* name : {"a", "c", "e", "keep.o"}) CHECK_FALSE(parsed->match_itself(name, false));
}

TEST_CASE("an exclude file is read as editors save it") {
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

TEST_CASE("an unusable exclude is refused, in a file with its line number") {
  for (const std::string& line : Patterns{"+ a", "./", "/", "!", "a//b", "../x", "."}) {
    CAPTURE(line);
    CHECK(parse_exclude(line).error().code == ErrorCode::kUsage);

    const std::string text = "# note\r\n\r\na\r\n" + line + "\r\n/\r\n";
    std::string utf16 = "\xff\xfe";
    for (const char each : text) utf16 += {each, '\0'};
    for (const std::string& bytes : {text, "\xef\xbb\xbf" + text, utf16}) {
      const Error why = parse_exclude_file(bytes).error();
      CHECK(why.code == ErrorCode::kUsage);
      CHECK_THAT(why.message, Catch::StartsWith("line 4: ") && Catch::Contains("'" + line + "'"));
    }
  }
  CHECK(parse_exclude_file("\xff\xfe\x01\xd8").error().code == ErrorCode::kMalformed);
}

TEST_CASE("the lines of a .gitignore become patterns from the top of the tree") {
  struct Row {
    std::string text;
    Patterns at_top, in_folder;
  };
  const Row rows[] = {
      {"*.o\n!keep.o\n", {"*.o", "!keep.o"}, {"/d/**/*.o", "!/d/**/keep.o"}},
      {"out/\n/out\na/b", {"out/", "/out", "/a/b"}, {"/d/**/out/", "/d/out", "/d/a/b"}},
      {"\xef\xbb\xbf# note\r\n\r\nx  \r\n", {"x"}, {"/d/**/x"}},
      {"- x\n+ y\n", {"- x", "+ y"}, {"/d/**/- x", "/d/**/+ y"}},
      {"a**b\nc/***\n", {"a*b", "/c/**"}, {"/d/**/a*b", "/d/c/**"}},
      {"a,b\n[a,b]\n", {"a\\,b", "[a,b]"}, {"/d/**/a\\,b", "/d/**/[a,b]"}},
      {"[a/]x\na\\/b\n[/]\n", {"/[a]x", "/a/b"}, {"/d/[a]x", "/d/a/b"}},
      {"./x\n/\n!\na//b\n../x\n[a\nb\\\n", {}, {}},
  };
  for (const Row& row : rows) {
    CAPTURE(row.text);
    CHECK(parse_gitignore(row.text, "") == row.at_top);
    CHECK(parse_gitignore(row.text, "d") == row.in_folder);
  }
  CHECK(parse_gitignore("/x", "[id]/a*,b") == Patterns{"/\\[id]/a\\*\\,b/x"});
}

TEST_CASE("a random .gitignore matches the same paths in any folder, and none outside of it") {
  Random random(2);
  int matched = 0;
  for (int round = 0; round < 1500; ++round) {
    const std::string text = random_text(random, "aab//***?[]!,\\ \n\n", 12);
    CAPTURE(text);
    NamePatterns at_top = parse_excludes(parse_gitignore(text, "")).value();
    NamePatterns nested = parse_excludes(parse_gitignore(text, "b/[a]*")).value();
    REQUIRE_FALSE(nested.match("b/[a]*", true));

    for (int i = 0; i < 5; ++i) {
      const std::string path = random_path(random);
      const bool is_folder = random.chance(0.5), is_ignored = at_top.match(path, is_folder);
      CAPTURE(path, is_folder);
      REQUIRE(nested.match("b/[a]*/" + path, is_folder) == is_ignored);
      REQUIRE_FALSE(nested.match("b/a/" + path, is_folder));
      matched += is_ignored;
    }
  }
  CHECK(matched > 100);
}

TEST_CASE("excludes are limited in number and size") {
  CHECK(parse_exclude_file(std::string(kMaxIgnoreFileBytes, '#')).has_value());
  CHECK(parse_exclude_file(std::string(kMaxIgnoreFileBytes + 1, '#')).error().code ==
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

TEST_CASE("a random exclude file is refused, or gives a valid pattern for each of its lines") {
  Random random(1);
  int accepted = 0;
  for (int round = 0; round < 3000; ++round) {
    std::string text;
    std::size_t lines = 0;
    for (auto count = random.below(4); count > 0; --count) {
      const std::string line = random_text(random, "ab/*?[]!#\\ .-+", 8);
      lines += !line.starts_with('#') && line.find_first_not_of(' ') != line.npos;
      text += line + (random.chance(0.5) ? "\n" : "\r\n");
    }
    CAPTURE(text);

    const auto patterns = parse_exclude_file(text);
    if (!patterns) {
      REQUIRE_THAT(patterns.error().message, Catch::StartsWith("line "));
      continue;
    }
    ++accepted;
    REQUIRE(patterns->size() == lines);
    REQUIRE(parse_excludes(*patterns).has_value());
  }
  CHECK(accepted > 1000);
}

TEST_CASE("a pattern for a name matches as fnmatch() does") {
  Random random(3);
  for (int round = 0; round < 5000; ++round) {
    const std::string pattern = "a" + random_text(random, "ab*?[]\\", 3),
                      name = "a" + random_text(random, "ab]*", 2);
    for (const std::string& each : {pattern, "*" + pattern}) {
      CAPTURE(each, name);
      const bool matches = fnmatch(each.c_str(), name.c_str(), 0) == 0;
      REQUIRE(NamePattern::parse(each)->matches("d/" + name, false) == matches);
      REQUIRE(NamePattern::parse("/d/" + each)->matches("d/" + name, false) == matches);
    }
  }
}

TEST_CASE("the last pattern that matches decides, and weak patterns come first") {
  Random random(4);
  const Patterns names = {"a", "a", "b", "\\a", "*", "**", "?a", "b*"};
  for (int round = 0; round < 1000; ++round) {
    Patterns all(1 + random.below(6));
    for (std::string& pattern : all) {
      pattern = random.chance(0.4) ? "!" : "";
      for (auto depth = random.below(3); depth > 0; --depth)
        pattern += names[random.below(names.size())] + "/";
      pattern += names[random.below(names.size())];
    }
    const auto first_strong = all.begin() + static_cast<std::ptrdiff_t>(random.below(all.size()));
    NamePatterns patterns = NamePatterns::parse({first_strong, all.end()}).value();
    for (auto each = all.begin(); each != first_strong; ++each)
      patterns.add_weak(NamePattern::parse(*each).value());

    const std::string path = random_path(random);
    bool is_matched = false;
    for (const std::string& each : all)
      if (NamePattern::parse(each)->matches(path, false)) is_matched = !each.starts_with('!');
    CAPTURE(all, path);
    REQUIRE(patterns.match_itself(path, false) == is_matched);
  }
}

TEST_CASE("the suggested pattern is quoted for a shell, and has no control character") {
  CHECK(exclude_argument("caf\u00e9/it's *") == "'/caf\u00e9/it'\\''s \\*'");
  CHECK(exclude_argument("a/Icon\r") == R"x("$(printf '/a/Icon\015')")x");
  CHECK(exclude_argument("../a,b/", true) == R"('!/\../a\,b/')");
  CHECK(exclude_argument("Gr\xf6\xdf%\n") == R"x("$(printf '/Gr\366\337\045[\n]')")x");
}
