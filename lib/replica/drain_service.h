// The op "drain" of an agent's socket (agent/control.h).
#pragma once

#include "agent/call.h"
#include "replica/holder_service.h"

namespace p2p::replica {

// The engine and the holder must outlive the session.
agent::Started start_drain(engine::LocalEngine& engine, HolderService& holder,
                           const agent::DrainRequest& request, const agent::Tell& tell);

}  // namespace p2p::replica
