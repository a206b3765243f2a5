// Sets the fields of a peer::Tuning by name, for `p2p-sim --set`.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "peer/tuning.h"

namespace p2p::sim {

// `assignment` is NAME=VALUE. A duration has a unit, as in 200ms.
Status set_tuning(const std::string& assignment, peer::Tuning& tuning);
// Returns an assignment for each field that does not have its default.
std::vector<std::string> changed_tuning(const peer::Tuning& tuning);

}  // namespace p2p::sim
