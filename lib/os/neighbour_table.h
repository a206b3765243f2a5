// The kernel's tables of link-layer addresses (ARP and NDP). By default each holds 1,024, and a
// host on a larger subnet cannot reach further peers while it is full.
#pragma once

#include <filesystem>
#include <optional>
#include <string>

namespace p2p {

struct NeighbourOverflow {
  std::string what, advice;
};

// Set if a table has overflowed, and is still at least half full. `root` has /proc. Containers
// usually cannot see the tables.
std::optional<NeighbourOverflow> find_neighbour_overflow(const std::filesystem::path& root = "/");

}  // namespace p2p
