#include "copy/several_sources.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::copy;

namespace {

using Texts = std::vector<std::string>;

}  // namespace

TEST_CASE("the excludes of several sources begin with a source's name") {
  const std::pair<std::string, Texts> rows[] = {
      {"*.log", {"*.log"}},
      {"/model/logs/", {"/logs/"}},
      {"!/m*/keep", {"!/keep"}},
      {"/data/logs", {}},
      {"model/logs", {"**/model/logs", "/logs"}},
  };
  for (const auto& [pattern, within] : rows) {
    CAPTURE(pattern);
    CHECK(patterns_within({pattern}, "model", false).value() == within);
  }
  CHECK(patterns_within({"/logs"}, "model", true).value() == Texts{"/logs"});
}

TEST_CASE("an exclude that begins above the sources has a likely meaning within one") {
  CHECK(stray_patterns({"*.log", "/model/a", "/srv/model/a", "~/a", "out/a"}, {"x/model/"},
                       "out/") == Texts{"/srv/model/a", "~/a", "out/a"});
  CHECK(stray_meaning("/srv/model/a", "x/model", false).value().meant == "/a");
  CHECK(stray_meaning("/a", "x/model", true).value().meant == "/a");
  CHECK_FALSE(stray_meaning("/a", "x/model", false));
}
