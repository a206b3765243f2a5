// The pinned and seeded contents that would be lost with this host. A drain moves only replicas.
#pragma once

#include <set>
#include <string>

#include "tools/p2p/network_options.h"

namespace p2p::cli {

// Fails if a manual pin, a publisher's pin or a seeded path has no complete copy on another host
// that stays or at its origin, or if the cluster cannot tell. Skips the contents in `settled`, and
// adds those that need no second check: an origin does not drain, and a drain hands replicas over
// with better evidence. Blocks.
Status check_pins_have_copies(const client::Client& agent, std::set<std::string>& settled);

// Whether another running host has all of the content. Blocks.
Result<bool> has_other_copy(const client::Client& agent, const Link& link);

}  // namespace p2p::cli
