// Tuning: the numbers of the scheduler. The product uses the defaults.
#pragma once

#include <cstddef>

namespace p2p::peer {

struct Tuning {
  // A host dials until it has this many neighbours.
  std::size_t degree = 9;
  // It admits up to this many. With 50, a simulated swarm lost a fifth of its speed, since the
  // links of hosts with few neighbours were not all used.
  std::size_t max_neighbours = 18;
  // It dials this many in other zones, unless it knows too few in its own.
  std::size_t far_degree = 3;
  std::size_t max_dialing = 8;
  std::size_t max_addresses = 2000;
};

}  // namespace p2p::peer
