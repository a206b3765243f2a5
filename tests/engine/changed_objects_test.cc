#include "engine/changed_objects.h"

#include <catch2/catch.hpp>

#include "tests/support/temp_folder.h"

using namespace p2p;
using namespace p2p::engine;

TEST_CASE("changed objects are spooled and named within their limits") {
  const p2p::test::TempFolder folder;
  const auto read = [](std::uint64_t, MutableBytes out) {
    std::ranges::fill(out, 'x');
    return Status();
  };
  origin::Listing listing{.is_folder = true};
  listing.request.local_file = std::make_shared<origin::LocalFile>(origin::LocalFile{1, read});
  listing.objects = {{"large", {kMaxSpooledBytes + 1}}};
  std::size_t count = 1;
  std::string left = "--except '/large'";
  SECTION("by size") {}
  SECTION("by number") {
    count = kMaxSpooledObjects + 1;
    left = "--except '/1000' " + left;
  }
  for (std::size_t i = 0; i < count; ++i) listing.objects.push_back({std::to_string(i), {1}});
  origin::Client client;
  const auto changes = spool_changes(client, listing, {}, folder.path(), {});
  REQUIRE(changes);
  CHECK(changes->spooled.size() == std::min(count, kMaxSpooledObjects));
  CHECK_THAT(changes->advice, Catch::EndsWith("pass " + left));
  CHECK_THAT(changes->warning,
             Catch::EndsWith(count == 1 ? "0 (new), large (new)" : "and 902 more"));
}
