// Chooses the requests to withdraw so that a new one fits. It does no I/O.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "agent/replica_responses.h"

namespace p2p::replica {

// The event "host" of the op "hosts". `p2p hosts` shows only the keys of its base.
struct ListedHost : agent::ListedAgent {
  std::optional<std::uint64_t> capacity_bytes = {};  // see Health
  friend void json_fields(auto& f, ListedHost& r) {
    json_fields(f, static_cast<agent::ListedAgent&>(r));
    P2P_KEYS(kOptional, capacity_bytes);
  }
};

// All events of that op.
struct SpaceListing {
  std::vector<agent::ListedRequest> requests;
  std::vector<ListedHost> hosts;
  agent::ClusterSummary cluster;
};

struct WantedCopies {
  std::string content;  // its id in hex
  std::uint64_t bytes = 0;
  std::uint32_t copies = 0;  // or kAllHosts
};

// Returns the ids among `spare` whose withdrawal gives enough hosts the space for one copy each.
// It prefers earlier ids, and returns none that the others make unnecessary. The result is empty if
// the copies fit already, and nullopt if they would not fit even without all of `spare`.
std::optional<std::vector<std::string>> plan_withdrawals(const SpaceListing& listing,
                                                         const WantedCopies& wanted,
                                                         std::vector<std::string> spare);

}  // namespace p2p::replica
