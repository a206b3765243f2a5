#include "replica/time_limit.h"

#include <catch2/catch.hpp>

namespace p2p::replica {

TEST_CASE("a time limit of 0 never passes") {
  const TimeLimit limit(0);
  CHECK(limit.deadline() == kNever);
  CHECK_FALSE(limit.has_passed());
  CHECK(limit.left() == Duration::zero());
}

TEST_CASE("each step gets the rest of a time limit") {
  const TimeLimit limit(3600);
  CHECK_FALSE(limit.has_passed());
  CHECK(limit.left() <= std::chrono::hours(1));
  CHECK(limit.left() > std::chrono::minutes(30));
}

TEST_CASE("a time limit that has passed does not turn into no limit") {
  const TimeLimit limit(1e-6);
  while (!limit.has_passed()) continue;
  CHECK(limit.left() == std::chrono::milliseconds(1));
  CHECK(limit.timed_out("still downloading").code == ErrorCode::kUnreachable);
  CHECK(limit.timed_out("still downloading").cause == Cause::kTimeout);
}

}  // namespace p2p::replica
