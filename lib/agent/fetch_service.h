// The agent's end of a handle: the op "fetch", and the channels "read" and "supply"
// (agent/control.h).
#pragma once

#include "agent/control.h"
#include "engine/local_engine.h"

namespace p2p::agent {

// Returns the request that may run in place of an untrusted client's.
using Admit = std::function<Result<nlohmann::json>(const nlohmann::json& request)>;

// The engine has a cache, and outlives `control`. With `admit`, clients are not trusted: they learn
// no paths, and a session ends within a second once its request is no longer admitted.
void serve_fetches(Control& control, engine::LocalEngine& engine, Admit admit = nullptr);

}  // namespace p2p::agent
