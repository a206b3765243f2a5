#include "tools/lab/sim/follow_scenarios.h"

#include <cmath>

#include "absl/strings/str_cat.h"
#include "gossip/ownership.h"
#include "tools/lab/sim/follow_world.h"

namespace p2p::sim {
namespace {

using namespace std::chrono_literals;

// As node::kTrackerSpread and node::kMaxMemberConnections, which are the shell's.
constexpr std::size_t kTrackers = 2;
constexpr std::size_t kPlacesOfMember = 10'000;

FollowConfig follow_config_of(const ClusterScenario& scenario) {
  FollowConfig config;
  config.seed = scenario.seed;
  config.hosts = scenario.members;
  config.loss = scenario.loss;
  return config;
}

Figures news(const FollowConfig& config) {
  FollowWorld world(config, [](std::size_t, const Release&) { return true; });
  world.publish();
  world.run_for(1min);
  const std::vector<Duration> heard = world.heard_after();
  if (heard.size() < config.hosts)
    throw ClusterBroken(
        absl::StrCat(config.hosts - heard.size(), " hosts have not heard of it after a minute"));
  Figures figures;
  for (const double share : {0.5, 0.999, 1.0}) {
    const auto place =
        static_cast<std::size_t>(std::ceil(share * static_cast<double>(heard.size()))) - 1;
    figures.emplace_back(absl::StrCat("known to ", 100 * share, " %, s"), to_seconds(heard[place]));
  }
  return figures;
}

}  // namespace

Figures news_at_trackers(const ClusterScenario& scenario) {
  FollowConfig config = follow_config_of(scenario);
  config.owners = config.spread = kTrackers;
  return news(config);
}

// Some members hold contents, and take fewer connections.
Figures news_at_members(const ClusterScenario& scenario) {
  FollowConfig config = follow_config_of(scenario);
  config.owners = 2 * gossip::kOwners;
  config.spread = gossip::kOwnersOfOne;
  config.at_random = true;
  config.places = kPlacesOfMember;
  return news(config);
}

Figures bad_release_in_steps(const ClusterScenario& scenario) {
  constexpr std::uint16_t kTwentieth = 50;
  std::uint64_t bad = 0;
  FollowWorld world(follow_config_of(scenario),
                    [&](std::size_t, const Release& release) { return release.number != bad; });
  world.publish();
  world.run_for(1min);
  bad = 2;
  world.publish(CanaryStage{kTwentieth, "", 60});
  world.run_for(30min);
  const std::size_t switched = world.switched_to(bad);
  const std::size_t first = world.canaries();
  const std::uint64_t good = world.publish();
  world.run_for(1min);
  return {{"canaries", static_cast<double>(first)},
          {"hosts that had the bad release after 30 min", static_cast<double>(switched)},
          {"hosts with the next one a minute later", static_cast<double>(world.switched_to(good))}};
}

}  // namespace p2p::sim
