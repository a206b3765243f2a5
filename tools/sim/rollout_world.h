// One random history of a name in virtual time: operators publish good and bad releases, roll back
// and promote, while hosts, owners and publishers fail. Followers and publishers are the product's
// cores. Owners and connections are modelled, so that nothing has to be signed. Earlier
// versions are the same cores, limited to the formats of that version.
#pragma once

#include <cstdint>
#include <ostream>

#include "tools/sim/rollout_checker.h"

namespace p2p::sim {

struct RolloutCounts {
  std::uint64_t commands = 0, failed_commands = 0, rewrites = 0, faults = 0, switches = 0;
  std::uint64_t passed_stages = 0, rolled_out = 0, failed_rollouts = 0;
  std::uint64_t limited_switches = 0, forks = 0, upgrades = 0;
};

// Adds to `counts`, and throws RolloutViolation. `trace`, if set, gets a line for each event.
void run_rollout_history(std::uint64_t seed, RolloutCounts& counts, std::ostream* trace = nullptr);

}  // namespace p2p::sim
