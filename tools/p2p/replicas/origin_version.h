// Asks the origin of a stored URL whether it still has that version.
#pragma once

#include "client/client.h"
#include "engine/engine.h"

namespace p2p::cli {

// Uses this command's credentials. False for a content that is no URL's, and with a warning if the
// origin cannot tell. Blocks, and fails only with kInterrupted.
Result<bool> is_served_by_origin(const client::Client& agent, const engine::ListedContent& content);

}  // namespace p2p::cli
