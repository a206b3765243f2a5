// The ops "replicas" and "hosts" of an agent's socket (agent/control.h). A command without an agent
// calls the same services on its own engine.
//
//   replicas    trackers. Events: request for each, as tally_json() with `hosts`; done
//   hosts       trackers, and the fields of HostsQuery. Events: those, and host for each, as
//               host_json()
//
// The event done is an overview_json() with retired_followers, running_followers, and `planners`:
// the address, clock_ahead_seconds, knows_hosts and state_problem of each that has responded.
#pragma once

#include "agent/call.h"
#include "engine/local_engine.h"

namespace p2p::replica {

inline constexpr char kReplicasOp[] = "replicas";
inline constexpr char kHostsOp[] = "hosts";

// The engine must outlive the services and their sessions.
agent::Service replicas_service(engine::LocalEngine& engine);
agent::Service hosts_service(engine::LocalEngine& engine);

// ---- clients ----

struct HostsQuery {
  std::vector<std::string> trackers = {};
  bool with_requests = false;
  // Retires the dead hosts of this name, and of this address if there is one. Only they are listed.
  std::string retire = {}, address = {};
  double timeout_seconds = 0;  // for the first response; 0: the default
};

std::unique_ptr<agent::Call> list_requests(const agent::Callee& callee,
                                           const std::vector<std::string>& trackers,
                                           agent::CallHandlers handlers);
std::unique_ptr<agent::Call> list_hosts(const agent::Callee& callee, const HostsQuery& query,
                                        agent::CallHandlers handlers);

}  // namespace p2p::replica
