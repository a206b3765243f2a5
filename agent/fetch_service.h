// The agent's end of a handle: the op "fetch", and the channels "read" and "supply"
// (agent/control.h).
#pragma once

#include "agent/control.h"
#include "engine/local_engine.h"

namespace p2p::agent {

// The engine has a cache, and outlives `control`.
void serve_fetches(Control& control, engine::LocalEngine& engine);

}  // namespace p2p::agent
