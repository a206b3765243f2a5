// The op "replicate" of an agent's socket (agent/control.h). A command without an agent calls the
// same service on its own engine.
//
// Its events are "waiting", with a message; "progress", a RequestRow; and "done". The further line
// {"interrupt": true} ends the wait with an error.
#pragma once

#include "agent/replica_responses.h"
#include "client/call.h"
#include "engine/local_engine.h"

namespace p2p::replica {

using ReplicateOrder = agent::ReplicateRequest;

// The engine must outlive the service and its sessions.
agent::Service replicate_service(engine::LocalEngine& engine);

// The trackers of the op and the engine, or else those of a link. kUsage without a cluster key, or
// if there can be no planner.
Result<std::vector<HostPort>> planning_trackers(const engine::LocalEngine& engine,
                                                const std::vector<std::string>& of_op,
                                                const std::vector<HostPort>& of_link = {});

// ---- clients ----

// An interrupted call ends once a request that cannot be met any more is taken back.
std::unique_ptr<client::Call> start_order(const client::Callee& callee, ReplicateOrder order,
                                          client::CallHandlers handlers);

// Fails for a grant port, and for an agent without a cluster key.
Status check_agent(const client::Client& agent);

}  // namespace p2p::replica
