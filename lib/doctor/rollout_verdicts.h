// Judges the followers of a name, and the rollout of its newest release.
#pragma once

#include <string>

#include "doctor/finding.h"
#include "release/fleet_view.h"

namespace p2p::doctor {

// A rollout is stuck, and a host left behind, after this time without progress.
inline constexpr Duration kRolloutStall = std::chrono::minutes(20);

// `releases` are in the states that the reports imply. The findings are warnings at most, since
// transfers work all the same.
Findings judge_rollout(const std::string& name, const ReleaseList& releases, const FleetView& fleet,
                       Time now, std::int64_t unix_time, const std::string& halted = "");

}  // namespace p2p::doctor
