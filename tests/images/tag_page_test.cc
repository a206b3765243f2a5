#include "images/tag_page.h"

#include <catch2/catch.hpp>

#include "base/random.h"

namespace p2p::images {
namespace {

TEST_CASE("the pages of a tag list have each valid tag once, in order") {
  Random random(1);
  for (int round = 0; round < 100; ++round) {
    std::set<std::string> tags;
    for (auto left = random.below(30); left > 0; --left)
      tags.insert(std::to_string(random.below(200)));
    const std::vector<std::string> valid(tags.begin(), tags.end());
    tags.insert("5\r\n");

    const std::uint64_t most = 1 + random.below(8);
    std::vector<std::string> listed;
    for (std::string query = "n=" + std::to_string(most); !query.empty();) {
      const TagPage page = *tag_page(tags, query);
      query = page.next_query;
      REQUIRE((query.empty() ? page.tags.size() <= most : page.tags.size() == most));
      listed.insert(listed.end(), page.tags.begin(), page.tags.end());
    }
    REQUIRE(listed == valid);
  }
}

TEST_CASE("a tag list refuses a malformed query") {
  for (const char* query : {"n=-1", "n=x", "n=99999999999999999999", "last=%z"})
    CHECK_FALSE(static_cast<bool>(tag_page({"a"}, query)));
}

}  // namespace
}  // namespace p2p::images
