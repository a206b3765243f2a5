// Commands that use an agent by its grant port: --agent tcp://HOST:PORT.
#pragma once

#include "tools/p2p/engine_choice.h"

namespace p2p::cli {

bool names_grant_port(const AgentOptions& options);

// As plan_job(). Waits up to the request's timeout for an agent that is not up yet.
Result<Job> plan_granted_job(const SourceOptions& source, engine::Request request,
                             const NetworkOptions& options);

}  // namespace p2p::cli
