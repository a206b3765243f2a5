#include <catch2/catch.hpp>

#include "engine/cache/cache.h"
#include "engine/transfer.h"

using namespace p2p;
using namespace p2p::engine;
using namespace std::chrono_literals;

TEST_CASE("a store's clock goes on from where it was saved, from whatever time the machine has") {
  const Time start = Time(5h);
  const StoreClock clock(1000, start);
  CHECK(clock.seconds(start) == 1000);
  CHECK(clock.seconds(start + 90s) == 1090);
  CHECK(clock.idle_seconds(1000, start + 90s) == 90);
  CHECK(clock.idle_seconds(10, start) == 990);
}

TEST_CASE("what is not known to have been used long ago counts as used now") {
  const StoreClock clock(1000, Time());
  CHECK(clock.idle_seconds(std::nullopt, Time() + 1h) == 0);
  CHECK(clock.idle_seconds(5000, Time() + 1h) == 0);  // the clock's last hours were lost
  CHECK(StoreClock(-7, Time()).seconds(Time()) == 0);
}

TEST_CASE("whoever comes back from a step finds that another has begun, or the content gone") {
  Stage::Turn first, last;
  {
    Stage stage;
    CHECK(stage.is(Step::kIdle));
    first = stage.begin(Step::kLooking);
    CHECK_FALSE(first.expired());
    last = stage.begin(Step::kLooking);
    CHECK(first.expired());
    CHECK_FALSE(last.expired());
    CHECK_FALSE(stage.turn().expired());
  }
  CHECK(last.expired());
}
