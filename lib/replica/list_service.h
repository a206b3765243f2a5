// The ops "replicas" and "hosts" of an agent's socket (agent/control.h). A command without an agent
// calls the same services on its own engine.
#pragma once

#include "agent/replica_responses.h"
#include "client/call.h"
#include "engine/local_engine.h"

namespace p2p::replica {

// The event "request". `p2p replicas` shows only the keys of its base, since a link may have a
// secret.
struct LinkedRequest : agent::ListedRequest {
  std::string link = {};  // see Request::link
  friend void json_fields(auto& f, LinkedRequest& r) {
    json_fields(f, static_cast<agent::ListedRequest&>(r));
    P2P_KEYS(kSparse, link);
  }
};

// The engine must outlive the services and their sessions.
agent::Service replicas_service(engine::LocalEngine& engine);
agent::Service hosts_service(engine::LocalEngine& engine);

}  // namespace p2p::replica
