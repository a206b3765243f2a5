// A folder that matches the current release keeps its id, although the same flags once gave other
// ids: with fixed cuts, without the excludes, or without marks for a group.
#pragma once

#include "tools/p2p/transfer/seed_command.h"

namespace p2p::cli {

// Changes the options so that they give the release's id, if the path has its files. `walked` is
// what they find there. Fails only if it is interrupted. Blocks.
Status keep_current_id(SeedOptions& options, const Manifest& walked, const Link& release,
                       const std::optional<client::Client>& agent);

}  // namespace p2p::cli
