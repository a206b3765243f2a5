// Warns before a cluster or a store reaches a limit on the number of things that it keeps.
#pragma once

#include "agent/replica_responses.h"
#include "doctor/finding.h"

namespace p2p::doctor {

inline constexpr std::uint64_t kLimitWarningPercent = 80;

Findings judge_replica_limits(const agent::ClusterListing& listing);
// `kept` counts the entries that cannot be evicted. `what`: "contents" or "image blobs".
Findings judge_entry_limit(std::uint64_t kept, std::uint64_t limit, const char* what);

}  // namespace p2p::doctor
