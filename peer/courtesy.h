// How long a host that has finished goes on serving its neighbours before its process ends.
#pragma once

#include <algorithm>

#include "base/time.h"

namespace p2p::peer {

// In a simulated swarm with slow hosts, the last of the others then finished a third sooner.
inline constexpr Duration kLeastCourtesy = std::chrono::seconds(2);

// The hosts of a swarm finish within a few chunk times of each other. If each left sooner, the last
// ones would all need the source. It adds at most a tenth to a slow fetch.
inline Duration courtesy_after(Duration fetch_time, double fetched_chunks) {
  constexpr double kChunkTimes = 4, kMostShare = 0.1;
  constexpr Duration kMost = std::chrono::minutes(2);
  const double share = std::min(kChunkTimes / std::max(fetched_chunks, 1.0), kMostShare);
  return std::clamp(from_seconds(to_seconds(fetch_time) * share), kLeastCourtesy, kMost);
}

}  // namespace p2p::peer
