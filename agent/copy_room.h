// Both ends of the request "make_room": before a command copies a content to the store's own disk,
// the agent evicts for the copy as it does for a download.
#pragma once

#include <cstdint>

#include "agent/client.h"
#include "agent/control.h"
#include "engine/local_engine.h"

namespace p2p::agent {

void serve_copy_room(Control& control, engine::LocalEngine& engine);

// True if the store is on that device, and `bytes` will be free there once the evictions have
// finished. Blocks; for any thread.
bool request_room(const Client& client, std::uint64_t device, std::uint64_t bytes);

}  // namespace p2p::agent
