// p2p fetch --update --dry-run: lists what an update would change.
#pragma once

#include "tools/p2p/engine_choice.h"

namespace p2p::cli {

// Writes nothing at the target. Fetches the chunks that tell a changed file from its unchanged
// neighbours. Blocks.
Status preview_update(Job job, const NetworkOptions& options, bool as_json);

}  // namespace p2p::cli
