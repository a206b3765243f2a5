// The health of an agent's trackers and --join addresses, for its status and its metrics.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include "http/metrics.h"
#include "node/node.h"

namespace p2p::agent {

// An array of objects: kind, address, state, problem, down_seconds.
nlohmann::json services_json(net::Node& node);
void add_service_metrics(net::MetricsText& metrics, net::Node& node);

}  // namespace p2p::agent
