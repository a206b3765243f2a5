#include "tools/lab/sim/follow_world.h"

#include <catch2/catch.hpp>
#include <random>

using namespace p2p;
using namespace p2p::sim;
using namespace std::chrono_literals;

namespace {

// Another one each time; it is shown where a check fails.
std::uint64_t fresh_seed() { return std::random_device{}(); }

}  // namespace

TEST_CASE("all hosts that follow a name hear of a release, whatever is lost on the way") {
  FollowConfig config;
  config.seed = fresh_seed();
  CAPTURE(config.seed);
  config.hosts = 200;
  config.loss = 0.1;
  SECTION("at two trackers") {}
  SECTION("at members that have places for a third of them each") {
    config.owners = 6;
    config.at_random = true;
    config.places = 100;
  }
  FollowWorld world(config, [](std::size_t, const Release&) { return true; });
  const std::uint64_t release = world.publish();
  world.run_for(1min);
  CHECK(world.heard_after().size() == config.hosts);
  CHECK(world.switched_to(release) == config.hosts);
}

TEST_CASE(
    "a release goes to all hosts after a good canary stage, and to no other after a bad one") {
  FollowConfig config;
  config.seed = fresh_seed();
  CAPTURE(config.seed);
  config.hosts = 100;
  config.loss = 0.02;
  const bool by_members = GENERATE(false, true);
  if (by_members) {
    config.owners = 6;
    config.at_random = true;
  }
  std::uint64_t bad = 0;
  FollowWorld world(config,
                    [&](std::size_t, const Release& release) { return release.number != bad; });
  world.publish();
  world.run_for(1min);
  const std::uint64_t good = world.publish(CanaryStage{200, "", 30});
  const std::size_t first = world.canaries();
  world.run_for(20s);
  CHECK(world.switched_to(good) == first);
  world.run_for(5min);
  CHECK((world.switched_to(good) == config.hosts || first == 0));
  bad = world.publish(CanaryStage{200, "", 30});
  world.run_for(30min);
  CHECK(world.switched_to(bad) == world.canaries());
}
