#include <catch2/catch.hpp>

#include "tools/sim/replica_scenarios.h"

using namespace p2p::sim;

TEST_CASE("replaced hosts and a lost zone lose nothing, and move little more than they must") {
  const ChurnFigures figures = run_replica_churn(1, 100, 300);
  CHECK(figures.lost == 0);
  CHECK(figures.replacing_ratio == Approx(1.1).margin(0.101));
  CHECK(figures.zone_loss_ratio == Approx(1.1).margin(0.101));
}

TEST_CASE("random histories of requests and faults end with the right copies") {
  std::size_t checked = 0;
  for (std::uint64_t seed = 1; seed <= 100; ++seed) {
    CAPTURE(seed);
    checked += run_replica_history(seed);
  }
  CHECK(checked > 100);
}

TEST_CASE("a planner with an outdated view makes no holder drop a needed copy") {
  for (const std::uint64_t seed : {1096, 2168, 3007, 3887})
    CHECK_NOTHROW(run_replica_history(seed));
}
