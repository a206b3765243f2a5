// The clients of the ops of agent/grant_service.h.
#pragma once

#include "agent/grant.h"
#include "client/call.h"

namespace p2p::client {

// Blocks.
Result<Link> request_grant(const Client& agent, const Link& link,
                           std::optional<std::int64_t> expiry);
// With `grant`, the callee checks that it is one.
std::unique_ptr<Call> start_revocation(const Callee& callee, const agent::GrantId& id,
                                       const std::optional<Link>& grant, CallHandlers handlers);
// The result has the ids under "revoked". With `renewed`, it fails unless that may be renewed.
std::unique_ptr<Call> read_revocations(const Callee& callee,
                                       const std::optional<agent::GrantId>& renewed,
                                       CallHandlers handlers);

}  // namespace p2p::client
