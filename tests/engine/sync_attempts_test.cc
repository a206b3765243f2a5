#include "engine/url/sync/sync_attempts.h"

#include <catch2/catch.hpp>

#include "content/layout.h"
#include "tests/support/temp_folder.h"

using namespace p2p;
using namespace p2p::engine;

namespace {

// Whatever size is listed, the origin sends one byte.
struct Prefix {
  explicit Prefix(std::vector<origin::Object> objects) {
    const auto read = [](std::uint64_t, MutableBytes out) {
      std::ranges::fill(out, 'x');
      return Status();
    };
    listing.request.local_file = std::make_shared<origin::LocalFile>(origin::LocalFile{1, read});
    listing.objects = std::move(objects);
  }
  // Fails an attempt with the current listing.
  std::string fail(std::set<std::string> paths) {
    listing.stale->paths = std::move(paths);
    attempts.on_listed(std::make_shared<origin::Listing>(listing));
    Error why;
    return attempts.on_failed(why) ? "again" : why.message;
  }
  std::string spool() {
    const auto count = [this](std::size_t bytes) {
      received += bytes;
      return Status();
    };
    const auto list_again = [this] { return Result<origin::Listing>(listing); };
    return attempts.prepare(client, listing, list_again, {folder.path(), 1, count}).value();
  }
  std::string spooled() const {
    std::string paths;
    for (const auto& [path, place] : attempts.spooled()) paths += path;
    return paths;
  }

  const p2p::test::TempFolder folder;
  origin::Client client;
  origin::Listing listing{.is_folder = true};
  SyncAttempts attempts;
  std::size_t received = 0;
};

}  // namespace

TEST_CASE("changed objects are spooled and named within their limits") {
  Prefix prefix({});
  prefix.fail({});
  prefix.listing.objects = {{"large", {kMaxSpooledBytes + 1}}};
  for (int i = 0; i < 2000; ++i) prefix.listing.objects.push_back({std::to_string(i), {1}});
  CHECK_THAT(prefix.spool(),
             Catch::Contains("0 (new), 1 (new)") && Catch::EndsWith("and 1901 more"));
  CHECK(prefix.attempts.spooled().size() == 2000);
  CHECK_FALSE(prefix.attempts.spooled().contains("large"));
}

TEST_CASE("the small neighbours of a changed object are spooled too, and only once") {
  constexpr std::uint64_t kLarge = std::uint64_t{2} * kMinChunkBytes;
  Prefix prefix({{"a", {1}},
                 {"b", {kLarge}},
                 {"c", {1}},
                 {"d", {1}},
                 {"e", {1}},
                 {"f", {kLarge}},
                 {"g", {1}}});
  prefix.fail({"d"});
  prefix.spool();
  CHECK(prefix.spooled() == "cde");
  prefix.fail({"g"});
  prefix.listing.objects[3].state.etag = "\"later\"";
  CHECK(prefix.spool().empty());
  CHECK(prefix.spooled() == "cdeg");
  CHECK(prefix.received == 4);
}

TEST_CASE("attempts count for each object") {
  Prefix prefix({{"a", {1}}, {"b", {kMaxSpooledBytes + 1}}});
  for (unsigned i = 1; i < kMaxObjectAttempts; ++i)
    for (const char* path : {"c", "b", "a"}) CHECK(prefix.fail({path}) == "again");
  prefix.spool();
  CHECK_THAT(prefix.fail({"b"}), Catch::EndsWith("pass --except '/b'"));
  CHECK_THAT(prefix.fail({"a"}), Catch::Contains("checksum") && !Catch::Contains("--except"));
}
