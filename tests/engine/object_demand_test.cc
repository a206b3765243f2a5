// How much of an object an on-demand mount downloads.
#include "engine/on_demand/object_demand.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::engine;

TEST_CASE("every read of a small object waits for its checksum") {
  ObjectDemand object(kMaxCheckedFirstBytes, true);
  CHECK(object.demand() == Demand::kNow);
  CHECK(object.on_read(0, 1, {}));
  CHECK(ObjectDemand(kMaxCheckedFirstBytes + 1, true).demand() == Demand::kOnRead);
  CHECK(ObjectDemand(kMaxCheckedFirstBytes + 1, false).demand() == Demand::kBackground);
}

TEST_CASE("a large object is sampled for its header and its footer") {
  constexpr std::uint64_t kSize = 100 * kMiB;
  ObjectDemand object(kSize, true);
  CHECK_FALSE(object.on_read(0, kHeaderBytes, {}));
  CHECK_FALSE(object.on_read(kSize - kFooterBytes, kFooterBytes, {}));
  CHECK(object.demand() == Demand::kOnRead);

  SECTION("until more is read") {
    CHECK_FALSE(object.on_read(kSize - kFooterBytes - 1, 1, {}));
    CHECK(object.demand() == Demand::kBackground);
  }
  SECTION("for a limited time after the first answer") {
    const Time answered = Time() + 2 * kMaxSampleTime;
    object.on_answered(answered);
    object.on_read(kSize - 1, 1, answered + kMaxSampleTime / 2);
    CHECK(object.demand() == Demand::kOnRead);
    object.on_read(kSize - 1, 1, answered + kMaxSampleTime);
    CHECK(object.demand() == Demand::kBackground);
  }
  SECTION("and its end waits for the checksum once most of it is read") {
    CHECK_FALSE(object.on_read(kHeaderBytes, kSize / 2, {}));
    CHECK(object.on_read(kSize - 1, 1, {}));
    CHECK(object.demand() == Demand::kNow);
  }
}
