#include "agent/service_status.h"

namespace p2p::agent {

ServiceRow service_row(const std::string& kind, const std::string& address,
                       const net::ServiceHealth& health) {
  return {kind, address, std::string(health.state_name()), health.reason(),
          to_seconds(health.down_for(net::Loop::now()))};
}

std::vector<ServiceRow> service_rows(node::Node& node) {
  std::vector<ServiceRow> rows;
  const auto add = [&](const char* kind, const net::ServiceTable& table) {
    for (const auto& [address, health] : table.services())
      rows.push_back(service_row(kind, address, health));
  };
  if (node.tracker_monitor()) add("tracker", node.tracker_monitor()->check());
  if (node.gossip()) add("member", node.gossip()->joins());
  return rows;
}

void add_service_metrics(http::MetricsText& metrics, node::Node& node) {
  const auto add = [&](const char* label, const net::ServiceTable& table) {
    for (const auto& [address, health] : table.services())
      if (health.state() != net::ServiceHealth::State::kUnknown)
        metrics.sample(health.is_down() ? 0 : 1, {{label, address}});
  };
  metrics.gauge("p2p_agent_tracker_up", "1 while the tracker accepts this agent's requests.");
  if (node.tracker_monitor()) add("tracker", node.tracker_monitor()->check());
  metrics.gauge("p2p_agent_member_up", "1 while a live member is at this --join address.");
  if (node.gossip()) add("member", node.gossip()->joins());
}

}  // namespace p2p::agent
