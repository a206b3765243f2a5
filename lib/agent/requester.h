// Who has sent a request. The kernel tells the Control, which adds it to the request's JSON.
#pragma once

#include <nlohmann/json.hpp>

#include "base/result.h"
#include "engine/user.h"

namespace p2p::agent {

// For a connected Unix socket. Errors: kIo.
Result<engine::Requester> requester_at(int socket);

// Replaces whatever the client has claimed.
void set_requester(nlohmann::json& request, const engine::Requester& user);
engine::Requester requester_of(const nlohmann::json& request);

}  // namespace p2p::agent
