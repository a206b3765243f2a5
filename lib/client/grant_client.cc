#include "client/grant_client.h"

#include "agent/grant_service.h"

namespace p2p::client {

std::unique_ptr<Call> start_revocation(const Callee& callee, const agent::GrantId& id,
                                       const std::optional<Link>& grant, CallHandlers handlers) {
  return std::make_unique<Call>(callee,
                                agent::RevokeRequest{id.hex(), grant ? grant->to_string() : ""},
                                std::move(handlers), agent::own_revoke_service);
}

std::unique_ptr<Call> read_revocations(const Callee& callee,
                                       const std::optional<agent::GrantId>& renewed,
                                       CallHandlers handlers) {
  return std::make_unique<Call>(callee, agent::RevocationsRequest{renewed ? renewed->hex() : ""},
                                std::move(handlers), agent::own_revocations_service);
}

Result<Link> request_grant(const Client& agent, const Link& link,
                           std::optional<std::int64_t> expiry) {
  return agent.ask_for<Link>(agent::GrantRequest{link, expiry}, "grant");
}

}  // namespace p2p::client
