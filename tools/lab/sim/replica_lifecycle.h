// The ordinary life of a fleet, checked against what its operators have asked for.
#pragma once

#include <cstddef>
#include <cstdint>

namespace p2p::sim {

// Owners make, lower, withdraw and purge references, while hosts are replaced, drained and retired,
// disks fill and rot, clocks jump, and the power fails. Returns how many references were checked.
// Throws ReplicaViolation unless
//   - a content with a reference has an intact copy on some disk, at all times;
//   - after the faults each reference has its copies, and no other content is a replica;
//   - a purged content is then on no host.
std::size_t run_replica_lifecycle(std::uint64_t seed, bool traces = false);

}  // namespace p2p::sim
