#include <catch2/catch.hpp>

#include "net/connection/parallel_connections.h"

using namespace p2p;
using namespace p2p::net;
using std::chrono::milliseconds;

TEST_CASE("parallel connections double while the path goes on to hold back, and up to a limit") {
  ParallelCount count;
  Time now{};
  CHECK_FALSE(count.any());
  CHECK(count.on_held_back(0, now) == 4);
  CHECK(count.any());
  // Not before those that were asked for are there.
  CHECK(count.on_held_back(2, now + milliseconds(100)) == 0);
  CHECK(count.on_held_back(4, now + milliseconds(100)) == 4);
  CHECK(count.on_held_back(8, now + milliseconds(200)) == 8);
  CHECK(count.on_held_back(16, now + milliseconds(300)) == 0);
}

TEST_CASE("parallel connections that do not come are not waited for without end") {
  ParallelCount count;
  Time now{};
  CHECK(count.on_held_back(0, now) == 4);
  now += ParallelCount::kTimeout;
  CHECK(count.on_held_back(1, now) == 7);
}
