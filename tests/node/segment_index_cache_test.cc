#include "node/swarm/segment_index_cache.h"

#include <catch2/catch.hpp>

using namespace p2p;
using node::SegmentIndexCache;

namespace {

SegmentIndexCache::Kept detail(std::size_t bytes) {
  return {nullptr, std::make_shared<const Bytes>(bytes)};
}

}  // namespace

TEST_CASE("the segment indexes of all contents share one bound, what was asked for last stays") {
  SegmentIndexCache cache(1000);
  const std::uint64_t one = cache.new_owner(), other = cache.new_owner();
  cache.keep(one, {0, 5}, detail(400));
  cache.keep(other, {0, 5}, detail(400));
  CHECK(cache.find(one, {0, 5}).encoded);
  cache.keep(other, {5, 5}, detail(400));
  CHECK(cache.bytes() == 800);
  CHECK(cache.find(one, {0, 5}).encoded);
  CHECK_FALSE(cache.find(other, {0, 5}).encoded);
  cache.keep(one, {0, 5}, detail(300));  // in place of the old
  CHECK(cache.bytes() == 700);
  cache.keep(one, {9, 1}, detail(5000));  // alone, however large
  CHECK(cache.bytes() == 5000);
  cache.forget(other);
  CHECK(cache.find(one, {9, 1}).encoded);
  cache.forget(one);
  CHECK(cache.bytes() == 0);
}

TEST_CASE("a segment index counts with what is made of it") {
  SegmentIndexCache cache(1000);
  const auto outline =
      std::make_shared<const Outline>(std::vector<Segment>(10, Segment{kMaxGroupBytes, 1}));
  cache.keep(cache.new_owner(), {},
             {outline, std::make_shared<const Bytes>(encode_outline(*outline))});
  CHECK(cache.bytes() >= 10 * (sizeof(Segment) + kGroupRecordBytes));
}

TEST_CASE("tiny details are limited by their number") {
  SegmentIndexCache cache;
  const std::uint64_t owner = cache.new_owner();
  for (std::uint32_t i = 0; i <= node::kMaxCachedIndexes; ++i) cache.keep(owner, {i, 1}, detail(1));
  CHECK(cache.bytes() == node::kMaxCachedIndexes);
  CHECK_FALSE(cache.find(owner, {0, 1}).encoded);
}
