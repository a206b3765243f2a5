// The health of an agent's trackers and --join addresses, for its status and its metrics.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>

#include "http/metrics.h"
#include "net/service_health.h"
#include "node/node.h"

namespace p2p::agent {

// An object: kind, address, state, problem, down_seconds.
nlohmann::json service_json(const std::string& kind, const std::string& address,
                            const net::ServiceHealth& health);
// An array of those.
nlohmann::json services_json(node::Node& node);
void add_service_metrics(http::MetricsText& metrics, node::Node& node);

}  // namespace p2p::agent
