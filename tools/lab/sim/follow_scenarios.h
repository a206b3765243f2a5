// What is tried on simulated hosts that follow a name (follow_world.h).
#pragma once

#include "tools/lab/sim/cluster_scenarios.h"

namespace p2p::sim {

// One publishes; how long until the others know, by two trackers or by the members that own the
// name in the hash table.
Figures news_at_trackers(const ClusterScenario& scenario);
Figures news_at_members(const ClusterScenario& scenario);

// A bad release goes to a twentieth of the hosts first.
Figures bad_release_in_steps(const ClusterScenario& scenario);

}  // namespace p2p::sim
