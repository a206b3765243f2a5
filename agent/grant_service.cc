#include "agent/grant_service.h"

#include <nlohmann/json.hpp>

#include "agent/call.h"
#include "agent/fetch_service.h"
#include "agent/grant.h"
#include "agent/requests.h"
#include "engine/network.h"

namespace p2p::agent {
namespace {

Requests grant_port_requests() {
  // Every fetch request has "pin" and "detach". Commands refuse to set them for a grant port.
  Requests requests = {{"status", {}}, {"read", {"token"}}, {"fetch", {"link", "pin", "detach"}}};
  requests["fetch"].insert(kGrantedKeys.begin(), kGrantedKeys.end());
  return requests;
}

}  // namespace

Result<std::unique_ptr<Control>> open_grant_port(engine::LocalEngine& engine,
                                                 const Endpoint& where) {
  if (engine.network().config().cluster_keys.empty())
    return Error{ErrorCode::kUsage, "--grants needs --cluster-key, from which grants are derived"};
  auto control = std::make_unique<Control>(engine.loop());
  const nlohmann::json status = {{"instance", random_seed()},
                                 {"understands", grant_port_requests()}};
  control->serve("status", [&engine, status](const nlohmann::json&, const Tell& tell) {
    engine.stopping() ? tell(Error{ErrorCode::kUnreachable, "the agent is stopping"})
                      : tell(status);
    return nullptr;
  });
  serve_fetches(*control, engine, [&engine](const nlohmann::json& request) {
    auto granted = granted_request(request, engine.network().config().cluster_keys);
    // The id of a blob follows from its digest, and its origin decides who may read it.
    const auto* const known = granted ? engine.entry(link_in(request)->content) : nullptr;
    return known != nullptr && known->record.is_blob() ? invalid_grant() : granted;
  });
  P2P_TRY(control->listen(where, kGrantPortLimits));
  return control;
}

void serve_grant_requests(Control& control, engine::LocalEngine& engine) {
  control.serve("grant", [&engine](const nlohmann::json& request, const Tell& tell) {
    Result<Link> link = link_in(request);
    if (link) link = make_grant(*link, engine.network().config().cluster_keys);
    link ? tell(nlohmann::json{{"grant", link->to_string()}}) : tell(link.error());
    return nullptr;
  });
}

Result<Link> request_grant(const Client& agent, const Link& link) {
  P2P_ASSIGN(const auto response, agent.ask({{"op", "grant"}, {"link", link.to_string()}}));
  return read_answers([&] { return Link::parse(response.at("grant").get<std::string>()); });
}

}  // namespace p2p::agent
