// The JSON form of a request and of its progress, for the socket and for `fetch --json`. The
// decoders may throw JSON exceptions.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <vector>

#include "engine/engine.h"

namespace p2p::agent {

// Leaves out each key that has its default, so that an older agent takes all that it can do. The
// target stays with the command, and so do the older versions, of which `older` gives the sizes.
nlohmann::json request_json(const engine::Request& request, const std::vector<Layout>& older = {});
// For any request to the agent: only timeouts are fractional, but a decoder may convert such a
// number to an integer, which is undefined unless it fits.
void clamp_fractions(nlohmann::json& json);
Result<engine::Request> request_of(const nlohmann::json& json);
Result<std::vector<Layout>> older_layouts_of(const nlohmann::json& request);
Result<std::vector<HostPort>> trackers_of(const nlohmann::json& request);

nlohmann::json update_json(const UpdateCounts& counts);
nlohmann::json progress_json(const engine::FetchProgress& progress);
engine::FetchProgress progress_of(const nlohmann::json& json);
nlohmann::json wait_json(const engine::FetchWait& wait);
engine::FetchWait wait_of(const nlohmann::json& json);

}  // namespace p2p::agent
