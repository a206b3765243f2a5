#include "client/query_client.h"

namespace p2p::client {
namespace {

agent::QueryRequest with_agent_network(agent::QueryRequest request,
                                       const agent::AgentStatus& status) {
  // A link may name another cluster, whose members must not be mixed with the agent's.
  if (request.join.empty()) {
    request.join = status.join;
    if (status.gossip) request.join.push_back(*status.gossip);
  }
  if (request.op == "lookup") request.host_trackers = status.trackers;
  if (!request.host_trackers.empty() || !request.join.empty()) request.known.clear();
  return request;
}

}  // namespace

Result<agent::QueryResult> run_query(const Client& agent, const agent::ClusterQuery& query) {
  nlohmann::json rows = nlohmann::json::array();
  const auto on_event = [&](const nlohmann::json& event, Connection& connection) {
    if (agent::name_of_event(event) != "rows") return;
    for (const nlohmann::json& row : event.at("rows")) rows.push_back(row);
    connection.send(nlohmann::json::object());
  };

  auto result =
      agent.ask(with_agent_network(agent::query_request(query), agent.status()), on_event);
  if (result) (*result)["rows"] = std::move(rows);
  return decode_response<agent::QueryResult>(result);
}

}  // namespace p2p::client
