// A folder that has not changed since its release must keep that release's id, also if the default
// cuts would give it another. Otherwise all hosts would install it again, and run their hooks.
#pragma once

#include "tools/p2p/transfer/seed_command.h"

namespace p2p::cli {

// Whether the path of `options` has the id of `release` with --chunking fixed. False if the user
// has chosen the cuts. Fails only if it is interrupted.
Result<bool> matches_with_fixed_cuts(const SeedOptions& options, const Link& release,
                                     const std::optional<client::Client>& agent);

}  // namespace p2p::cli
