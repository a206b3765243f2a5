#include "content/exclude_check.h"

#include <catch2/catch.hpp>

#include "tests/content/support.h"

using namespace p2p;

namespace {

using Texts = std::vector<std::string>;

// For the folder /srv/model. As in a walk, a path that ends in '/' is a folder.
ExcludeCheck check_of(const Texts& patterns, const Texts& paths, bool is_copied = true) {
  const auto has_path = [](const std::string& start) { return start == "/srv/model"; };
  ExcludeCheck check(doubts_about(patterns, {"model", has_path}).value());
  NamePatterns excludes = parse_excludes(patterns).value();
  for (std::string path : paths) {
    const bool is_folder = path.ends_with('/');
    if (is_folder) path.pop_back();
    if (excludes.match(path, is_folder))
      check.add_harmless(path, is_folder);
    else
      check.add(path, is_folder, is_copied);
  }
  return check;
}

std::string outcome_of(const ExcludeCheck& check) {
  const auto verdict = check.verdict("");
  return !verdict ? "refuses" : verdict->empty() ? "accepts" : "warns";
}

}  // namespace

TEST_CASE("an exclude is refused if it evidently misses a path, and warned of if it may") {
  struct Row {
    Texts patterns, paths;
    const char *if_copied, *if_deleted;
  };
  const Row rows[] = {
      {{".env,uploads"}, {"a", "uploads/"}, "refuses", "refuses"},
      {{".env, uploads"}, {"uploads/"}, "refuses", "refuses"},
      {{"*.{log,tmp}"}, {"d/a.tmp"}, "refuses", "refuses"},
      {{"a,b", "!c"}, {"a"}, "refuses", "refuses"},
      {{"a,b"}, {"c"}, "accepts", "accepts"},
      {{"*.py,cover"}, {"a.py"}, "accepts", "accepts"},
      {{"a,b"}, {"a", "a,b"}, "warns", "warns"},
      {{"a,b", "a"}, {"a"}, "accepts", "accepts"},
      {{"*.c,v", "*,cover", "[a,b]x", "a\\,b"},
       {"a.c", "v", "cover", "a", "b]x"},
       "accepts",
       "accepts"},

      {{"/srv/model/logs"}, {"logs/"}, "refuses", "refuses"},
      {{"/srv/model/logs"}, {"d/logs/"}, "accepts", "accepts"},
      {{"/srv/model/logs"}, {"logs/", "srv/"}, "warns", "warns"},
      {{"/srv/other/logs"}, {"logs/"}, "accepts", "accepts"},
      {{"model/logs"}, {"logs/"}, "refuses", "warns"},
      {{"/model/logs/"}, {"logs/"}, "refuses", "warns"},
      {{"/model/logs/"}, {"logs"}, "accepts", "accepts"},
      {{"model/logs"}, {"logs/", "model/"}, "warns", "warns"},
      {{"model/*", "/srv/model/**"}, {"a"}, "accepts", "accepts"},
      {{"model/*", "!model/README"}, {"a"}, "accepts", "accepts"},

      {{"a/b"}, {"deep/a/b"}, "warns", "warns"},
      {{"*/cache"}, {"cache"}, "warns", "warns"},
      {{"/a**.log"}, {"a/b/c.log"}, "warns", "warns"},
      {{"a\\b"}, {"a\\b"}, "warns", "warns"},
      {{"/a/b"}, {"deep/a/b"}, "accepts", "accepts"},
      {{"a/b", "!c"}, {"deep/a/b"}, "accepts", "accepts"},
      {{"a/b", "x,y"}, {"deep/a/b", "y"}, "refuses", "refuses"},
  };
  for (const Row& row : rows) {
    CAPTURE(row.patterns, row.paths);
    CHECK(outcome_of(check_of(row.patterns, row.paths)) == row.if_copied);
    CHECK(outcome_of(check_of(row.patterns, row.paths, false)) == row.if_deleted);
  }
}

TEST_CASE("ordinary excludes have no other reading") {
  CHECK(check_of({"*.log", "logs/", "/top", "/a/b", "/model", "model/", "m*"}, {}).empty());
}

TEST_CASE("a refusal names the path, the exclude and its correction") {
  const Error why = check_of({"model/logs"}, {"logs/"}).verdict("/srv/model/").error();
  CHECK(why.code == ErrorCode::kUsage);
  CHECK_THAT(why.message, Catch::StartsWith("/srv/model/logs: the exclude 'model/logs'") &&
                              Catch::EndsWith("write '/logs'"));
}

TEST_CASE(
    "an exclude that begins with the tree's path means the rest, unless the tree has that path") {
  const Texts patterns = {"/srv/model/uploads/", "model/logs", "a,b"};
  CHECK(check_of(patterns, {"x"}).meant_paths() == Texts{"/uploads/"});
  CHECK(check_of(patterns, {"srv/"}).meant_paths().empty());
}

TEST_CASE("the paths of a content show an evident mistake") {
  const Manifest content = test::folder_of({test::file("deep/a/b", 1), test::file("logs/x", 1)});
  const std::pair<Texts, bool> rows[] = {
      {{"logs,tmp"}, false},        {{"model/logs/"}, false}, {{"*.{a,b}", "x,y"}, false},
      {{"logs,tmp", "logs"}, true}, {{"model/tmp"}, true},    {{"a/b"}, true},
  };
  for (const auto& [patterns, is_accepted] : rows) {
    CAPTURE(patterns);
    CHECK(check_excludes(patterns, {"model"}, content).has_value() == is_accepted);
  }
  CHECK(check_excludes({"a,b"}, {"a"}, test::single_file("a", 1)));
}

TEST_CASE("double stars within names are spelled out, up to a limit") {
  CHECK(without_inner_double_stars("a/***/b").value() == Texts{"a/**/b"});
  CHECK(without_inner_double_stars("a**b").value() == Texts{"a*b", "a*/**/*b"});

  std::string stars = "a";
  for (std::size_t count = 0; count < kMaxInnerDoubleStars; ++count) stars += "**a";
  CHECK(doubts_about({stars}, {}));
  CHECK(doubts_about({stars + "**a"}, {}).error().code == ErrorCode::kLimit);
}
