// Which requests an agent understands (agent/control.h), and with which keys. Agents skip keys
// that they do not know: one that is older than a command would do something else than what was
// asked. So each agent tells in its status what it understands, and a command looks there before it
// asks for anything that the first released agent (1cb07e5) did not have.
#pragma once

#include <functional>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <string>

#include "base/result.h"

namespace p2p::agent {

// The keys of each request, beside "op".
using Requests = std::map<std::string, std::set<std::string>>;

// Of the first released agent, which does not tell them. All later ones have them too.
const Requests& first_requests();
// Of this version: whatever Control reads stands here.
Requests own_requests();
// A hash of own_requests().
const std::string& own_requests_tag();

// Would the agent do exactly this? Its status is asked for where the first released one would not.
Status check_understood(const nlohmann::json& request,
                        const std::function<Result<nlohmann::json>()>& ask_status);

}  // namespace p2p::agent
