// The op "drain" of an agent's socket (agent/control.h).
//
//   drain   undo, timeout. Events: progress, with replicas (at the start), remaining, moving and
//           reason; done, with replicas, draining, saved, and the titles of the pinned and seeded
//           contents that are no replicas as `unreplicated`
#pragma once

#include "agent/call.h"
#include "replica/holder_service.h"

namespace p2p::replica {

inline constexpr char kDrainOp[] = "drain";

// The engine and the holder must outlive the service and its sessions.
agent::Service drain_service(engine::LocalEngine& engine, HolderService& holder);

// The host goes on draining if the call ends early. A timeout of 0 is none.
std::unique_ptr<agent::Call> start_drain(const agent::Callee& callee, bool undoes,
                                         double timeout_seconds, agent::CallHandlers handlers);

}  // namespace p2p::replica
