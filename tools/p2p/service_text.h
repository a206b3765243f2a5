// Status lines and warnings about the agent's remote services (agent/service_status.h).
#pragma once

#include <string>

#include "client/client.h"
#include "content/link.h"

namespace p2p::cli {

// A line for each service.
std::string service_lines(const std::vector<agent::ServiceRow>& rows);

// Warns of the link's trackers, and of the --join addresses, that fail the agent. Waits briefly for
// trackers that the agent has only just contacted.
void warn_of_failing_services(const client::Client& agent, const Link& link);

}  // namespace p2p::cli
