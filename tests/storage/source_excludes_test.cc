#include "storage/scan/source_excludes.h"

#include <catch2/catch.hpp>

#include "content/exclude_list.h"
#include "storage/scan/walk.h"
#include "tests/support/file_tree.h"
#include "tests/support/temp_folder.h"

using namespace p2p;
using namespace p2p::test;

namespace {

namespace fs = std::filesystem;
using Texts = std::vector<std::string>;

struct ExcludedSource {
  Result<SourceExcludes> excludes(Texts patterns, bool gitignore = false) const {
    return source_excludes({top}, {std::move(patterns), gitignore, false, "app"});
  }

  // Without the .gitignore files.
  Texts included(const Texts& patterns) const {
    const TreeOptions tree{.excludes = excludes(patterns, true).value().patterns};
    const Walked walked = walk_paths({top}, {.tree = tree}).value();
    Texts paths;
    for (const Entry& entry : walked.manifest.entries)
      if (entry.is_file() && !entry.path.ends_with(".gitignore")) paths.push_back(entry.path);
    return paths;
  }

  TempFolder temp;
  const fs::path top = temp / "app";
};

}  // namespace

TEST_CASE_METHOD(ExcludedSource,
                 "a deeper .gitignore overrides a higher one, and given excludes override both") {
  write_tree(top, {{".gitignore", "*.log\n/out/\n!.git\n"},
                   {".git/HEAD", ""},
                   {"a.log", ""},
                   {"a.tmp", ""},
                   {"out/.gitignore", "!*\n"},
                   {"out/x", ""},
                   {"web/.gitignore", "!keep.log\n*.tmp\n"},
                   {"web/.git", ""},
                   {"web/a.log", ""},
                   {"web/a.tmp", ""},
                   {"web/keep.log", ""},
                   {"web/out/x", ""}});
  CHECK(included({}) == Texts{"a.tmp", "web/keep.log", "web/out/x"});
  CHECK(included({"keep.log", "!/a.log", "!/out/"}) ==
        Texts{"a.log", "a.tmp", "out/x", "web/out/x"});

  CHECK(excludes({"web"}, true)->patterns == Texts{"*.log", "/out/", "!.git", ".git", "web"});
  CHECK(excludes({"web"})->patterns == Texts{"web"});
}

TEST_CASE_METHOD(ExcludedSource,
                 "a .gitignore is never refused for its syntax, nor read through a symlink") {
  write_tree(top, {{".gitignore", "+ a\n./a\na,b\napp/a\n"},
                   {"a", ""},
                   {"d/.gitignore/x", ""},
                   {"e/x", ""},
                   {"e/list", "x\n"}});
  fs::create_symlink("list", top / "e/.gitignore");
  CHECK(included({}) == Texts{"a", "d/.gitignore/x", "e/list", "e/x"});
  CHECK(excludes({}, true)->warnings.empty());
}

TEST_CASE_METHOD(ExcludedSource,
                 "the .gitignore of a linked folder counts only with --dereference") {
  write_tree(temp.path(), {{"app/a", ""}, {"other/.gitignore", "/x\n"}});
  fs::create_symlink("../other", top / "link");
  fs::create_symlink(".", top / "loop");
  CHECK(excludes({}, true)->patterns == Texts{".git"});
  CHECK(source_excludes({top}, {{}, true, true})->patterns == Texts{"/link/x", ".git"});
}

TEST_CASE_METHOD(ExcludedSource,
                 "with several paths, a .gitignore applies below the name of its own") {
  write_tree(temp.path(), {{"app/.gitignore", "/x\n"}, {"lib/.gitignore", "y\n"}, {"notes", ""}});
  CHECK(source_excludes({top, temp / "lib", temp / "notes"}, {{}, true})->patterns ==
        Texts{"/app/x", "/lib/**/y", ".git"});
}

TEST_CASE_METHOD(ExcludedSource, "the limits of excludes cover all .gitignore files together") {
  std::string half;
  for (std::size_t i = 0; i < kMaxExcludes / 2; ++i) half += "/x\n";
  write_tree(top, {{"a/.gitignore", half}, {"b/.gitignore", half.substr(3)}});
  CHECK(excludes({}, true)->patterns.size() == kMaxExcludes);
  CHECK(excludes({"y"}, true).error().code == ErrorCode::kLimit);

  write_tree(top, {{"c/.gitignore", half}});
  CHECK(excludes({}, true).error().code == ErrorCode::kLimit);
  CHECK(excludes({"a", "b"}, true));

  write_tree(top, {{".gitignore", std::string(kMaxIgnoreFileBytes + 1, '#')}});
  CHECK_THAT(excludes({"a", "b"}, true).error().message,
             Catch::StartsWith((top / ".gitignore").string() + " is larger"));
}

TEST_CASE_METHOD(ExcludedSource, "an exclude is refused only for a file that would be included") {
  write_tree(top, {{".gitignore", ".env\n"}, {".env", ""}, {"deep/a/b", ""}});
  for (const std::string& pattern : Texts{".env,uploads", "app/.env", top / ".env"}) {
    CAPTURE(pattern);
    const Error why = excludes({pattern}).error();
    CHECK(why.code == ErrorCode::kUsage);
    CHECK_THAT(why.message, Catch::StartsWith((top / ".env").string() + ": "));
    CHECK(excludes({pattern, ".env"}));
    CHECK(excludes({pattern}, true));
  }

  CHECK(excludes({"a/b"})->warnings.size() == 1);
  CHECK(excludes({"missing", "x,y", "x/y"})->warnings.empty());
}

TEST_CASE_METHOD(ExcludedSource,
                 "an exclude that begins with the source's path also protects the hosts' files") {
  write_tree(top, {{"a", ""}});
  const SourceExcludes found = excludes({top / "uploads"}).value();
  CHECK(found.patterns == Texts{top / "uploads", "/uploads"});
  CHECK_THAT(found.warnings.at(0), Catch::EndsWith("adding '/uploads'"));
}
