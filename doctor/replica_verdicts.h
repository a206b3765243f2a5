// Judges the replicas of the whole cluster, and its planners.
#pragma once

#include <nlohmann/json.hpp>
#include <vector>

#include "doctor/finding.h"

namespace p2p::doctor {

// Further requests and hosts with a problem are only counted.
inline constexpr std::size_t kMaxShownRequests = 10;
inline constexpr std::int64_t kMaxPlannerSkewSeconds = 60;

// The arguments are the events of the op "hosts" (replica/list_service.h).
Findings judge_replicas(const std::vector<nlohmann::json>& requests,
                        const std::vector<nlohmann::json>& hosts, const nlohmann::json& cluster);
// For a host that keeps replicas, or offers space for them.
Finding judge_no_planner(const std::string& why);

}  // namespace p2p::doctor
