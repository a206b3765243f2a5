// Finds out whether a target can share its data with the agent's store, or competes for its space.
#pragma once

#include <filesystem>
#include <optional>

#include "engine/request.h"

namespace p2p::client {

// Both are true if they cannot tell.
bool may_clone(const std::filesystem::path& agent_store, const std::filesystem::path& folder);
bool may_share_disk(const std::filesystem::path& agent_store, const engine::Target& target);

// Nothing if the copy takes no space on the store's disk.
std::optional<engine::PlannedCopy> plan_copy(const std::filesystem::path& agent_store,
                                             const engine::Target& target);

// Nothing for a target that the user or a release wants to be a copy of the store's.
std::optional<engine::TargetOffer> offer_target(const std::filesystem::path& agent_store,
                                                const engine::Target& target);

}  // namespace p2p::client
