// The ops that show and change the agent's store (agent/control.h). With "make_room" the agent
// evicts for a command's copy on the store's disk, as it does for a download.
#pragma once

#include "agent/control.h"
#include "engine/local_engine.h"

namespace p2p::agent {

// The engine has a cache, and outlives `control`.
void serve_store(Control& control, engine::LocalEngine& engine);

}  // namespace p2p::agent
