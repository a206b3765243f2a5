// How much of an object an on-demand mount downloads.
#include "engine/url/on_demand/object_demand.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::engine;

namespace {

constexpr std::uint64_t kSize = 100 * kMiB, kBlock = kOnDemandBlockBytes;

// Reads block after block, and returns the offset of the first read that waits, or else `end`.
std::uint64_t read_until_held(ObjectDemand& object, std::uint64_t offset, std::uint64_t end) {
  while (offset < end && !object.on_read(offset, kBlock)) offset += kBlock;
  return offset;
}

}  // namespace

TEST_CASE("every read of a small object waits for its checksum") {
  ObjectDemand object(kMaxCheckedFirstBytes);
  CHECK(object.demand() == Demand::kNow);
  CHECK(object.on_read(0, 1));
  CHECK(ObjectDemand(kMaxCheckedFirstBytes + 1).demand() == Demand::kOnRead);
}

TEST_CASE("a large object is downloaded whole while a program reads on from its start") {
  ObjectDemand object(kSize);
  CHECK_FALSE(object.on_read(0, kHeaderBytes));
  CHECK(object.demand() == Demand::kOnRead);
  CHECK_FALSE(object.on_read(kHeaderBytes, 1));
  CHECK(object.demand() == Demand::kBackground);
  CHECK_FALSE(object.on_read(kSize - 1, 1));
  CHECK(object.demand() == Demand::kOnRead);
}

TEST_CASE("a large object is sampled until most of its blocks are touched") {
  ObjectDemand object(kSize);
  for (std::uint64_t end = kSize; end > 0; end -= 2 * kBlock) {
    CHECK_FALSE(object.on_read(end - 1, 1));
    CHECK(object.demand() == Demand::kOnRead);
  }
  CHECK_FALSE(object.on_read(kSize - kBlock - 1, 1));
  CHECK(object.demand() == Demand::kBackground);
}

TEST_CASE("the last read that the kernel needs of a large object waits for its checksum") {
  ObjectDemand object(kSize);
  SECTION("in order") { CHECK(read_until_held(object, 0, kSize) == kSize - kBlock); }
  SECTION("after its footer") {
    CHECK(read_until_held(object, kSize - 20 * kBlock, kSize) == kSize);
    CHECK(read_until_held(object, kBlock, kSize) == kSize - 21 * kBlock);
  }
  SECTION("with its start last") {
    CHECK(read_until_held(object, kSize / 2, kSize) == kSize);
    CHECK(object.on_read(kSize / 2 - kBlock, kBlock));
  }
  SECTION("after the reads of an earlier request") {
    object.touch(kBlock, kSize - kBlock);
    object.count_earlier_reads(kSize - kBlock);
    CHECK(object.on_read(0, kBlock));
  }
  CHECK(object.demand() == Demand::kNow);
}
