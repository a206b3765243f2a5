#include "engine/cache/retention.h"

#include <algorithm>
#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;
using namespace p2p::engine;

namespace {

ContentId id(std::uint8_t number) {
  ContentId made;
  made.bytes[0] = number;
  return made;
}

Kept kept(std::uint8_t number, std::uint64_t bytes, std::int64_t idle_seconds) {
  Kept one;
  one.content = id(number);
  one.bytes = one.disk_bytes = bytes;
  one.idle_seconds = idle_seconds;
  return one;
}

SpaceNeed need_of(std::uint64_t bytes) { return {bytes, bytes, 1, {}}; }

using Removed = std::optional<std::vector<ContentId>>;
const Removed kNothing = std::vector<ContentId>();

}  // namespace

TEST_CASE("what was used longest ago goes first, and no more than is needed") {
  const std::vector<Kept> all = {kept(1, 10, 100), kept(2, 10, 300), kept(3, 10, 200)};
  const RetentionLimits limits{30, 0, 0};
  CHECK(to_remove(all, limits).empty());
  CHECK(to_remove(all, {15, 0, 0}) == std::vector{id(2), id(3)});
  CHECK(free_space(all, limits, need_of(5)) == Removed({id(2)}));
  CHECK(free_space(all, limits, need_of(15)) == Removed({id(2), id(3)}));
}

TEST_CASE("of those that are idle as long the machine's clock says which was used first") {
  std::vector<Kept> all = {kept(1, 10, 0), kept(2, 10, 0)};
  all[0].last_used = 2000;
  all[1].last_used = 1000;
  CHECK(free_space(all, {20, 0, 0}, need_of(5)) == Removed({id(2)}));
}

TEST_CASE("nothing goes for what does not fit anyway") {
  std::vector<Kept> all = {kept(1, 10, 100), kept(2, 10, 300), kept(3, 10, 200)};
  CHECK(free_space(all, {30, 0, 0}, need_of(31)) == std::nullopt);
  all[0].pinned = true;
  CHECK(free_space(all, {30, 0, 0}, need_of(21)) == std::nullopt);
  CHECK(free_space(all, {}, {100, 100, 1, 79}) == std::nullopt);
  CHECK(free_space(all, {}, {100, 100, 1, 80}) == Removed({id(2), id(3)}));
}

TEST_CASE("what is on the disk already needs no space of it") {
  const std::vector<Kept> all = {kept(1, 10, 100)};
  CHECK(free_space(all, {}, {100, 5, 1, 5}) == kNothing);
  CHECK(free_space(all, {}, {100, 6, 1, 5}) == Removed({id(1)}));
}

TEST_CASE("what is being fetched gets the space that it lacks still") {
  std::vector<Kept> all = {kept(1, 10, 100), kept(2, 50, 0)};
  all[1].disk_bytes = 20;
  all[1].in_use = all[1].growing = true;
  CHECK(free_space(all, {}, {5, 5, 1, 35}) == kNothing);
  CHECK(free_space(all, {}, {5, 5, 1, 34}) == Removed({id(1)}));
  CHECK(free_space(all, {}, {5, 5, 1, 24}) == std::nullopt);
}

TEST_CASE("what would leave its bytes on the disk does not go for the disk's sake") {
  std::vector<Kept> all = {kept(1, 10, 300), kept(2, 10, 200)};
  all[0].disk_bytes = 0;
  CHECK(free_space(all, {}, {5, 5, 1, 0}) == Removed({id(2)}));
  CHECK(free_space(all, {20, 0, 0}, {5, 5, 1, 10}) == Removed({id(1)}));
}

TEST_CASE("what is pinned or in use stays, whatever the limits say") {
  std::vector<Kept> all = {kept(1, 10, 1000), kept(2, 10, 999), kept(3, 10, 998)};
  all[0].pinned = true;
  all[1].in_use = true;
  CHECK(to_remove(all, {1, 1, 1}) == std::vector{id(3)});
}

TEST_CASE("what nobody used for the time allowed goes, and at that very second") {
  const std::vector<Kept> all = {kept(1, 10, 50), kept(2, 10, 49)};
  CHECK(to_remove(all, {0, 51, 0}).empty());
  CHECK(to_remove(all, {0, 50, 0}) == std::vector{id(1)});
  CHECK(to_remove(all, {0, 49, 0}) == std::vector{id(1), id(2)});
}

TEST_CASE("no more contents stay than may be") {
  const std::vector<Kept> all = {kept(1, 0, 1), kept(2, 0, 3), kept(3, 0, 2)};
  CHECK(to_remove(all, {0, 0, 3}).empty());
  CHECK(free_space(all, {0, 0, 3}, need_of(0)) == Removed({id(2)}));
}

TEST_CASE("without limits everything stays") {
  CHECK(to_remove({kept(1, UINT64_MAX / 2, INT64_MAX)}, {}).empty());
  CHECK(free_space({kept(1, UINT64_MAX / 2, INT64_MAX)}, {}, need_of(1'000'000)) == kNothing);
}

TEST_CASE("of a thousand random stores each has space where it can, and loses nothing where not") {
  Random random(7);
  for (int round = 0; round < 1000; ++round) {
    std::vector<Kept> all;
    const auto count = static_cast<std::uint8_t>(random.below(20));
    for (std::uint8_t i = 0; i < count; ++i) {
      all.push_back(kept(i, random.below(100), static_cast<std::int64_t>(random.below(50))));
      all.back().pinned = random.below(4) == 0;
      all.back().in_use = random.below(4) == 0;
    }
    const RetentionLimits limits{1 + random.below(600), 0, 0};
    const SpaceNeed need{random.below(100), random.below(100), 1, random.below(100)};
    std::uint64_t fixed = need.bytes, loose = 0;
    for (const Kept& one : all) (one.pinned || one.in_use ? fixed : loose) += one.bytes;
    const bool can = fixed <= limits.max_bytes && need.missing_bytes <= *need.free_bytes + loose;
    const auto removed = free_space(all, limits, need);
    REQUIRE(removed.has_value() == can);
    if (!can) continue;
    std::uint64_t left = need.bytes, freed = 0;
    std::int64_t longest_left = -1, shortest_gone = INT64_MAX;
    for (const Kept& one : all) {
      const bool gone = std::find(removed->begin(), removed->end(), one.content) != removed->end();
      const bool may_go = !one.pinned && !one.in_use;
      REQUIRE((!gone || may_go));
      (gone ? freed : left) += one.bytes;
      if (gone) shortest_gone = std::min(shortest_gone, one.idle_seconds);
      if (!gone && may_go && one.bytes > 0) longest_left = std::max(longest_left, one.idle_seconds);
    }
    CHECK(left <= limits.max_bytes);
    CHECK(need.missing_bytes <= *need.free_bytes + freed);
    CHECK(longest_left <= shortest_gone);
  }
}

TEST_CASE(
    "the disk reserve evicts the oldest entries, and spares a bounded amount of recent ones") {
  std::vector<Kept> all = {kept(1, 10, kRecentSeconds + 1), kept(2, 10, kRecentSeconds),
                           kept(3, 10, kRecentSeconds - 1), kept(4, 50, 0), kept(5, 10, 0)};
  all[3].touched += std::chrono::milliseconds(1);
  CHECK(to_restore_reserve(all, 0, 0).empty());
  CHECK(to_restore_reserve(all, 10, 0) == std::vector{id(1)});
  CHECK(to_restore_reserve(all, 1000, 1000) == std::vector{id(1), id(2)});
  CHECK(to_restore_reserve(all, 1000, 60) == std::vector{id(1), id(2), id(3)});
  CHECK(to_restore_reserve(all, 1000, 59) == std::vector{id(1), id(2), id(3), id(5)});
  all[0].pinned = all[1].in_use = true;
  all[2].disk_bytes = 0;
  CHECK(to_restore_reserve(all, 1000, 0) == std::vector{id(5), id(4)});
}

TEST_CASE("the newest entries within the exempt share stay in spite of the reserve") {
  std::vector<Kept> all = {kept(1, 10, 4000), kept(2, 10, 3000), kept(3, 10, 2000), kept(4, 10, 0)};
  CHECK(to_restore_reserve(all, 1000, 10, 30) == std::vector{id(1)});
  CHECK(to_restore_reserve(all, 1000, 10, 29) == std::vector{id(1), id(2)});
  CHECK(to_restore_reserve(all, 5, 0, 10) == std::vector{id(1)});
}

TEST_CASE("a running image outlasts the reserve and all others, but not a full disk") {
  std::vector<Kept> all = {kept(1, 20, 0), kept(2, 10, 3000), kept(3, 10, 0)};
  all[0].is_running = true;
  CHECK(to_restore_reserve(all, 1000, 0) == std::vector{id(2), id(3)});
  CHECK(to_restore_reserve(all, 1000, 0, 30) == std::vector{id(2)});
  CHECK(to_remove(all, {25, 0, 0}) == std::vector{id(2), id(3)});
  CHECK(to_free_disk(all, 20) == std::vector{id(2), id(3)});
  CHECK(to_free_disk(all, 21) == std::vector{id(2), id(3), id(1)});
}

TEST_CASE("the overhead evicts only superseded versions without a reference") {
  std::vector<Kept> all;
  for (std::uint8_t number = 0; number < 6; ++number) {
    all.push_back(kept(number, 10, 100 - number));
    all.back().series = std::min<std::uint64_t>(number, 2);
    all.back().overhead_bytes = 10;
    all.back().whole_bytes = 100;
  }
  all[0].series.reset();
  all[2].pinned = true;
  const SharedBytes shared = {{{id(0), id(1), id(2), id(3), id(4), id(5)}, 51}};
  CHECK(to_limit_overhead(all, shared, 0).empty());
  CHECK(to_limit_overhead(all, shared, 20) == std::vector{id(3)});
  CHECK(to_limit_overhead(all, shared, 1000) == std::vector{id(3), id(4)});

  // Half of the bytes are too few, and an unrelated folder in between does not matter.
  CHECK(to_limit_overhead(all, {{{id(3), id(4), id(5)}, 50}}, 1000).empty());
  CHECK(to_limit_overhead(all, {{{id(3), id(4), id(5)}, 1}, {{id(3), id(5)}, 90}}, 1000) ==
        std::vector{id(3)});

  for (Kept& one : all) one.disk_bytes = 0;  // the pinned version has all files
  CHECK(to_restore_reserve(with_freed_overhead(all, shared), 100, 0) == std::vector{id(3), id(4)});
}

TEST_CASE("a superseded version goes before contents that were used longer ago") {
  std::vector<Kept> all = {kept(1, 10, 100), kept(2, 10, 300), kept(3, 10, 200)};
  all[0].is_superseded = true;
  CHECK(to_remove(all, {15, 0, 0}) == std::vector{id(1), id(2)});
}
