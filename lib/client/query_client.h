// The client of the ops of agent/queries.h.
#pragma once

#include "agent/queries.h"
#include "client/client.h"

namespace p2p::client {

// Adds the agent's trackers and members. Blocks.
Result<agent::QueryResult> run_query(const Client& agent, const agent::ClusterQuery& query);

}  // namespace p2p::client
