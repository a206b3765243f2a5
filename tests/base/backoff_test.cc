#include "base/backoff.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace std::chrono_literals;

TEST_CASE("backoff doubles up to its limit, and starts again after a reset") {
  Backoff backoff(1s, 5s);
  unsigned failures = 0;
  for (const Duration expected : {1s, 2s, 4s, 5s, 5s}) {
    CHECK(backoff.after(++failures) == expected);
    CHECK(backoff.current() == expected);
    CHECK(backoff.next() == expected);
  }
  CHECK(backoff.after(0) == 1s);
  CHECK(backoff.after(~0u) == 5s);
  backoff.reset();
  CHECK(backoff.next() == 1s);
}

TEST_CASE("backoff jitter is between half and all of the delay") {
  Random random(1);
  for (int i = 0; i < 1000; ++i) {
    const Duration delay = with_jitter(2s, random);
    CHECK((delay >= 1s && delay <= 2s));
  }
}
