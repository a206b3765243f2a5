#include "copy/rsync_patterns.h"

#include <catch2/catch.hpp>

#include "absl/strings/str_join.h"
#include "content/name_pattern.h"

using namespace p2p;
using namespace p2p::copy;

namespace {

bool is_spared(const std::string& pattern, const std::string& path) {
  return NamePatterns::parse(rsync_readings({pattern}, "model").value())->match(path, false);
}

}  // namespace

TEST_CASE("rsync's readings of a pattern cover what .gitignore's does not") {
  CHECK(is_spared("a/b", "deep/a/b"));
  CHECK(is_spared("/model/logs/", "logs/x"));
  CHECK(is_spared("*/cache", "cache"));
  CHECK(is_spared("/a**.log", "a/b/c.log"));
  CHECK(is_spared("a\\b", "a\\b"));
  CHECK_FALSE(is_spared("/a/b", "deep/a/b"));
  CHECK(rsync_readings({"*.log", "logs/", "/top"}, "model")->empty());
  CHECK(rsync_readings({"/model", "model/", "m*"}, "model")->empty());
  CHECK(rsync_readings({"a/b", "!c"}, "model")->empty());
}

TEST_CASE("spellings that only rsync has are translated or refused") {
  CHECK(absl::StrJoin(accept_rsync_spellings({"- *.log", "logs/***"}), " ") == "*.log logs/");
  CHECK(rsync_includes({"a", "+ /model/keep/"}).at(0).meant == "keep");
  std::string stars = "a";
  for (std::size_t count = 0; count < kMaxInnerDoubleStars; ++count) stars += "**a";
  CHECK(rsync_readings({stars}, ""));
  CHECK(rsync_readings({stars + "**a"}, "").error().code == ErrorCode::kLimit);
}
