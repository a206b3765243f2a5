#include "peer/origin_ranges.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <numeric>
#include <vector>

#include "base/random.h"
#include "peer/origin_range_size.h"

using namespace p2p;
using namespace p2p::peer;

namespace {

constexpr std::uint64_t kRangeChunk = kMinChunkBytes;

OriginRanges ranges_of(const std::vector<std::uint64_t>& sizes) {
  const Layout layout{std::accumulate(sizes.begin(), sizes.end(), std::uint64_t{0}), kRangeChunk};
  OriginRanges ranges(layout, sizes);
  ranges.set_wanted(Bitfield(layout.chunk_count(), true));
  return ranges;
}

std::vector<std::uint64_t> bounds(const std::optional<OriginRanges::Range>& range) {
  if (!range) return {};
  return {range->object, range->first, range->end};
}

using Bounds = std::vector<std::uint64_t>;

}  // namespace

TEST_CASE("origin ranges follow each other, and end with their object") {
  OriginRanges ranges = ranges_of({10, 0, 3 * kRangeChunk});
  CHECK(bounds(ranges.take(kRangeChunk)) == Bounds{0, 0, 10});
  CHECK(bounds(ranges.take(kRangeChunk)) == Bounds{2, 10, 2 * kRangeChunk});
  CHECK(bounds(ranges.take(9 * kRangeChunk)) == Bounds{2, 2 * kRangeChunk, 3 * kRangeChunk + 10});
  CHECK_FALSE(ranges.has_work());
}

TEST_CASE("an awaited chunk gets the next origin range, unless the origin ignores ranges") {
  OriginRanges ranges = ranges_of({100 * kRangeChunk});
  ranges.set_urgent({99, 50});
  CHECK(bounds(ranges.take(1)) == Bounds{0, 99 * kRangeChunk, 100 * kRangeChunk});
  CHECK(ranges.has_urgent_work());
  ranges.read_in_order();
  CHECK_FALSE(ranges.has_urgent_work());
  CHECK(bounds(ranges.take(1)) == Bounds{0, 0, 99 * kRangeChunk});
}

TEST_CASE("an origin range spans short gaps and ends before long ones") {
  OriginRanges ranges = ranges_of({100 * kRangeChunk});
  constexpr ChunkIndex kGap = kMaxOriginGap / kRangeChunk;
  Bitfield wanted(100);
  for (const ChunkIndex chunk : {1U, kGap + 2, 2 * kGap + 4}) wanted.set(chunk);
  ranges.set_wanted(wanted);
  CHECK(bounds(ranges.take(100 * kRangeChunk)) == Bounds{0, kRangeChunk, (kGap + 3) * kRangeChunk});
  CHECK(ranges.take(100 * kRangeChunk)->first == (2 * kGap + 4) * kRangeChunk);
}

TEST_CASE("an open origin range grows up to the next, and past it once that is given back") {
  OriginRanges ranges = ranges_of({10 * kRangeChunk});
  auto open = *ranges.take(kRangeChunk);
  const auto next = *ranges.take(kRangeChunk);
  ranges.extend(open, 5 * kRangeChunk);
  CHECK(open.end == next.first);
  ranges.give_back(next.first, next.end);
  ranges.extend(open, 5 * kRangeChunk);
  CHECK(open.end == 5 * kRangeChunk);
}

TEST_CASE("origin ranges deliver each byte once, whatever fails or changes") {
  for (std::uint64_t seed = 1; seed <= 300; ++seed) {
    CAPTURE(seed);
    Random random(seed);
    std::vector<std::uint64_t> sizes(1 + random.below(12));
    for (auto& size : sizes) size = random.below(random.chance(0.5) ? 3 : 20 * kRangeChunk);
    OriginRanges ranges = ranges_of(sizes);
    const Layout layout{ranges.end_of(sizes.size() - 1), kRangeChunk};
    if (layout.total_bytes == 0) continue;
    std::vector<OriginRanges::Range> leased;
    std::vector<std::pair<std::uint64_t, std::uint64_t>> delivered;
    Bitfield complete(layout.chunk_count());
    constexpr int kSteps = 200;
    for (int step = 0; step <= kSteps || ranges.has_work() || !leased.empty(); ++step) {
      if (step == kSteps || (step < kSteps && random.chance(0.1))) {
        Bitfield wanted(layout.chunk_count());
        for (ChunkIndex i = 0; i < wanted.size(); ++i)
          if (step == kSteps || random.chance(0.5)) wanted.set(i);
        ranges.set_wanted(wanted);
        ranges.set_urgent({static_cast<ChunkIndex>(random.below(wanted.size()))});
        if (random.chance(0.05)) ranges.read_in_order();
      }
      if (leased.size() < 4)
        if (const auto range = ranges.take(random.below(5 * kRangeChunk))) leased.push_back(*range);
      if (leased.empty()) continue;
      std::swap(leased[random.below(leased.size())], leased.back());
      OriginRanges::Range& range = leased.back();
      if (random.chance(0.2)) ranges.extend(range, range.end + random.below(2 * kRangeChunk));
      REQUIRE((ranges.start_of(range.object) <= range.first && range.first < range.end &&
               range.end <= ranges.end_of(range.object)));
      const auto chunk = static_cast<ChunkIndex>(range.first / kRangeChunk);
      std::uint64_t end = std::min(range.end, layout.offset_of(chunk + 1));
      const bool breaks = random.chance(0.1);
      if (breaks) end -= random.below(end - range.first);
      if (ranges.begin_slice(chunk)) {
        delivered.emplace_back(range.first, end);
        if (ranges.deliver(chunk, end - range.first)) REQUIRE(complete.set(chunk));
      } else {
        ranges.give_back(range.first, end);
      }
      range.first = end;
      if (breaks) ranges.give_back(end, range.end);
      if (breaks || end == range.end) leased.pop_back();
    }
    std::ranges::sort(delivered);
    std::uint64_t position = 0;
    for (const auto& [first, end] : delivered) REQUIRE(first == std::exchange(position, end));
    CHECK(position == layout.total_bytes);
    CHECK(complete.all());
    CHECK(ranges.unleased_bytes() == 0);
  }
}

TEST_CASE("a paced range follows each connection's rate, and shrinks towards the end") {
  CHECK(paced_range_bytes(0, 8, 1024 * kMiB) == kMinRangeBytes);
  CHECK(paced_range_bytes(128 * kMiB, 8, 1024 * kMiB) == 16 * kMiB);
  CHECK(paced_range_bytes(128 * kMiB, 8, 32 * kMiB) == 4 * kMiB);
  CHECK(paced_range_bytes(1024 * kMiB, 1, 1024 * kMiB) == kMaxRangeBytes);
}

TEST_CASE("a bulk range grows as connections slow each other down") {
  BulkRangeSize size(1024 * kMiB);
  size.on_range_read(kMinRangeBytes - 1, std::chrono::milliseconds(1));
  CHECK(size.bytes() == 0);

  for (const auto& [seconds, mib] : {std::pair(1, 4U), {2, 8U}, {100, 16U}, {1, 4U}}) {
    size.on_range_read(8 * kMiB, std::chrono::seconds(seconds));
    CHECK(size.bytes() == mib * kMiB);
  }
}

TEST_CASE("a bulk range leaves work for further connections, and has a maximum") {
  const auto bytes_for = [](std::uint64_t blob_bytes) {
    BulkRangeSize size(blob_bytes);
    size.on_range_read(kMiB, std::chrono::milliseconds(1));
    return size.bytes();
  };
  CHECK(bytes_for(kMinBulkRanges * kMiB) == kMiB);
  CHECK(bytes_for(8192 * kMiB) == kMaxBulkRangeBytes);
}
