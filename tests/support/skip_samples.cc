// Input for skip_test.py. Some of these fail on purpose.
#include <catch2/catch.hpp>

#include "tests/support/skip.h"

TEST_CASE("passes") { CHECK(true); }

TEST_CASE("skips") { p2p::test::skip("no server"); }

TEST_CASE("skips_and_fails") {
  p2p::test::skip("no disk");
  CHECK(false);
}

TEST_CASE("fails_77_times") {
  for (int i = 0; i < 77; ++i) CHECK(false);
}
