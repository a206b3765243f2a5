// The grant port: the agent's socket protocol (agent/control.h) over TCP, for clients that are not
// trusted, such as pods. It has four ops:
//
//   status     "understands", and an "instance" that changes when the agent restarts
//   fetch      needs encryption, and a grant (agent/grant.h) as its "link"; responses name no path
//   of the agent read       the channel of such a fetch encrypt    takes a closed "link" and a
//   "grant_id". An empty greeting follows, then the
//              handshake of net/sockets/encrypted_stream.h with the grant's secret, and inside it
//              one of the other ops
#pragma once

#include <memory>

#include "agent/control.h"
#include "agent/revocations.h"
#include "engine/local_engine.h"

namespace p2p::agent {

// Apart from the limits of the agent's own socket. A connection outlives its first line only with a
// valid grant. Its read channel takes a thread with a buffer of one chunk.
inline constexpr net::LineLimits kGrantPortLimits{
    .clients = 128, .line_bytes = 64 * 1024, .first_line_time = std::chrono::seconds(10)};

struct GrantPolicy {
  Revocations& revocations;
  bool refuses_legacy = false;  // shared grants
};

// The engine has a cache, and outlives the result. kUsage if it has no cluster key.
Result<std::unique_ptr<Control>> open_grant_port(engine::LocalEngine& engine, const Endpoint& where,
                                                 GrantPolicy policy);

// The op "grant" and those two, on the agent's own socket.
void serve_grant_requests(Control& control, engine::LocalEngine& engine, GrantPolicy policy);
// Fails if the grant port would not accept this grant of a current key.
Status check_grant(const GrantId& id, const GrantPolicy& policy);

// The ops "revoke" and "revocations" for a command without an agent.
Service own_revoke_service(engine::LocalEngine& engine);
Service own_revocations_service(engine::LocalEngine& engine);

}  // namespace p2p::agent
