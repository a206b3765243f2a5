#include <catch2/catch.hpp>

#include "base/units.h"
#include "tests/replica/samples.h"
#include "tools/lab/sim/replica_lifecycle.h"
#include "tools/lab/sim/replica_scenarios.h"
#include "tools/lab/sim/replica_world.h"

using namespace p2p;
using namespace p2p::replica;
using namespace p2p::replica::test;
using namespace p2p::sim;
using namespace std::chrono_literals;

namespace {

// A download of its content takes several leases.
struct SlowJob {
  SlowJob() {
    for (int i = 0; i < 3; ++i) world.add_agent("", 100 * kGiB);
  }
  std::function<void()> start(std::uint32_t copies) {
    const Change change{
        .request = content_request(1, copies, 30 * kGiB), .waits = true, .is_only_source = true};
    return world.request(change,
                         [this](const Result<Tally>& done) { successes += done.has_value(); });
  }
  std::size_t requests() const { return world.planner(0)->request_count(); }

  ReplicaWorld world{1, 2, kDefaultGrace};
  int successes = 0;
};

}  // namespace

TEST_CASE("a job that is killed before its first copy leaves no request") {
  SlowJob job;
  const auto kill = job.start(2);
  job.world.run_for(2 * kLease);
  kill();
  CHECK(job.requests() == 1);
  job.world.run_for(kLease + ping_interval(kDefaultGrace));
  CHECK(job.requests() == 0);
}

TEST_CASE("the request of a job that succeeds stays, also beside a job that is killed") {
  SlowJob job;
  job.start(2);
  SECTION("alone") {}
  SECTION("a second job succeeds") {
    job.start(2);
    job.successes = -1;
  }
  SECTION("a second job is killed") {
    job.world.run_for(1s);
    const auto kill = job.start(3);
    job.world.run_for(1s);
    kill();
  }
  job.world.run_for(1h);
  CHECK(job.successes == 1);
  CHECK(job.world.holders(content_request(1, 2).id).size() >= 2);
}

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

TEST_CASE("in the life of a fleet, no content with a reference is lost") {
  std::size_t checked = 0;
  for (std::uint64_t seed = 1; seed <= 100; ++seed) {
    CAPTURE(seed);
    checked += run_replica_lifecycle(seed);
  }
  CHECK(checked > 100);
}

TEST_CASE("a planner with an outdated view makes no holder drop a needed copy") {
  for (const std::uint64_t seed : {1096, 2168, 3007, 3887})
    CHECK_NOTHROW(run_replica_history(seed));
}
