// The ops "replicas" and "hosts" of an agent's socket (agent/control.h). A command without an agent
// calls the same services on its own engine.
#pragma once

#include "client/call.h"
#include "engine/local_engine.h"

namespace p2p::replica {

// The engine must outlive the services and their sessions.
agent::Service replicas_service(engine::LocalEngine& engine);
agent::Service hosts_service(engine::LocalEngine& engine);

}  // namespace p2p::replica
