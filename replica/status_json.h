// The state of requests as `p2p replicas --json` and the tracker's page show it. It has no secrets.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include "replica/messages.h"

namespace p2p::replica {

nlohmann::json tally_json(const Tally& tally);
nlohmann::json location_json(const Location& location);
nlohmann::json host_json(const HostRow& row);
nlohmann::json overview_json(const Overview& overview);

}  // namespace p2p::replica
