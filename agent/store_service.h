// The ops that show and change the agent's store: status, list, find, link, seed, pin, unpin, rm
// and gc (agent/control.h).
#pragma once

#include "agent/control.h"
#include "engine/local_engine.h"

namespace p2p::agent {

// The engine has a cache, and outlives `control`.
void serve_store(Control& control, engine::LocalEngine& engine);

}  // namespace p2p::agent
