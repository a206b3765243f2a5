// Judges the replicas of the whole cluster, and its planners.
#pragma once

#include "agent/replica_responses.h"
#include "doctor/finding.h"

namespace p2p::doctor {

// Further requests and hosts with a problem are only counted.
inline constexpr std::size_t kMaxShownRequests = 10;
inline constexpr std::int64_t kMaxPlannerSkewSeconds = 60;

Findings judge_replicas(const agent::ClusterListing& listing);
// For a host that keeps replicas, or offers space for them.
Finding judge_no_planner(const std::string& why);

}  // namespace p2p::doctor
