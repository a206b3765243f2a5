// The grant port: the agent's socket protocol (agent/control.h) over TCP, for clients that are not
// trusted, such as pods. It has four ops:
//
//   status     "understands", and an "instance" that changes when the agent restarts
//   fetch      needs a grant (agent/grant.h) as its "link"; responses name no path of the agent
//   read       the channel of such a fetch
//   encrypt    takes a closed "link" and a "grant_id". An empty greeting follows, then the
//              handshake of net/encrypted_stream.h with the grant's secret, and inside it one of
//              the other ops
#pragma once

#include <memory>

#include "agent/call.h"
#include "agent/client.h"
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
  bool refuses_legacy = false;  // shared grants, and clients without encryption
};

// The engine has a cache, and outlives the result. kUsage if it has no cluster key.
Result<std::unique_ptr<Control>> open_grant_port(engine::LocalEngine& engine, const Endpoint& where,
                                                 GrantPolicy policy);

// The op "grant" and those two, on the agent's own socket.
void serve_grant_requests(Control& control, engine::LocalEngine& engine, GrantPolicy policy);
// Fails if the grant port would not accept this grant of a current key.
Status check_grant(const GrantId& id, const GrantPolicy& policy);

// kUsage if the agent is too old for the op.
Status check_op(const Client& agent, const char* op);
// Blocks.
Result<Link> request_grant(const Client& agent, const Link& link,
                           std::optional<std::int64_t> expiry);
// With `grant`, the callee checks that it is one.
std::unique_ptr<Call> start_revocation(const Callee& callee, const GrantId& id,
                                       const std::optional<Link>& grant, CallHandlers handlers);
// The result has the ids under "revoked". With `renewed`, it fails unless that may be renewed.
std::unique_ptr<Call> read_revocations(const Callee& callee, const std::optional<GrantId>& renewed,
                                       CallHandlers handlers);

}  // namespace p2p::agent
