// The health of an agent's trackers and --join addresses, for its status and its metrics.
#pragma once

#include <string>

#include "agent/responses.h"
#include "http/metrics.h"
#include "net/service_health.h"
#include "node/node.h"

namespace p2p::agent {

ServiceRow service_row(const std::string& kind, const std::string& address,
                       const net::ServiceHealth& health);
std::vector<ServiceRow> service_rows(node::Node& node);
void add_service_metrics(http::MetricsText& metrics, node::Node& node);

}  // namespace p2p::agent
