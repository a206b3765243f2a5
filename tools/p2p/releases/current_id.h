// A folder that matches the current release keeps its id, although the same flags once gave other
// ids: with fixed cuts, without the excludes, or without marks for a group.
#pragma once

#include "tools/p2p/transfer/seed_command.h"

namespace p2p::cli {

// Returns the tree options that give the release's id, or else those of `options`. `walked` is what
// these find at the path. Fails only if it is interrupted. Blocks.
Result<TreeOptions> tree_for_current_id(const SeedOptions& options, const Manifest& walked,
                                        const Link& release,
                                        const std::optional<client::Client>& agent);

}  // namespace p2p::cli
