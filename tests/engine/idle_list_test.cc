#include "engine/idle_list.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::engine;

TEST_CASE("a list stays longer if it is large, or was needed again") {
  const auto seconds_until_expiry = [](ListTimer timer, std::size_t entries) {
    int second = 0;
    while (!timer.has_expired(true, entries, Time() + std::chrono::seconds(second))) ++second;
    return second;
  };
  ListTimer timer;
  CHECK(seconds_until_expiry(timer, 20'000) == 1);
  CHECK(seconds_until_expiry(timer, kMaxEntries) == 100);
  timer.expect_more_uses();
  CHECK(seconds_until_expiry(timer, 20'000) == 60);

  CHECK_FALSE(timer.has_expired(true, 1, Time()));
  CHECK_FALSE(timer.has_expired(false, 1, Time() + kLaterListTimeout));
  CHECK_FALSE(timer.has_expired(true, 1, Time() + kLaterListTimeout));
}

TEST_CASE("an unloaded list keeps a few files with data, from the first on") {
  Manifest manifest{Manifest::Root::kFolder, "set"};
  for (std::uint64_t i = 0; i < 1000; ++i)
    manifest.entries.push_back({.path = std::to_string(i), .size_bytes = i / 3});

  const UnloadedList list = UnloadedList::of(manifest);
  CHECK(list.entries == 1000);
  CHECK(list.sample->entries.size() == kSampledEntries);
  CHECK(list.sample->entries.front().path == "3");
}
