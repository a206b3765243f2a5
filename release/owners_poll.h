// OwnersPoll: the end of one round of reading the hosts' reports from the owners of a name.
#pragma once

#include <optional>

#include "base/time.h"
#include "tracker/announcer.h"

namespace p2p {

// After this long, every host that has lost an owner has tried to reconnect.
inline constexpr Duration kReconnectTime = tracker::kLastRetry + std::chrono::seconds(1);

struct OwnersPoll {
  bool is_complete = false;  // every owner has responded
  // The shortest among the owners that have responded. Unknown if one is of version 95243c0.
  std::optional<Duration> uptime = std::nullopt;
};

}  // namespace p2p
