// The scenarios of the replica simulator. Both throw ReplicaViolation.
#pragma once

#include <cstddef>
#include <cstdint>

namespace p2p::sim {

struct ChurnFigures {
  std::size_t lost = 0;        // contents without any copy at the end
  double replacing_ratio = 0;  // bytes moved over bytes of the lost copies
  double zone_loss_ratio = 0;
  double zone_repair_seconds = 0;  // from the loss of the zone until all have three copies
  double fullest_over_mean = 0;    // replicas of a host, before the faults
};

// Five zones, two planners, three copies of each content. A tenth of the agents is replaced one by
// one, then one zone is lost.
ChurnFigures run_replica_churn(std::uint64_t seed, std::size_t agents, std::size_t contents);

// A small cluster under random requests and faults. Returns how many requests were checked. Checks
// that no copy is dropped before its replacement is complete, and after the faults that
//   - each confirmed request has exactly its copies, spread over the zones;
//   - no confirmed withdrawal has any;
//   - a restart of every process then moves no data.
std::size_t run_replica_history(std::uint64_t seed, bool traces = false);

}  // namespace p2p::sim
