// Backend: the engine that fetches and serves releases.
#pragma once

#include <optional>
#include <vector>

#include "agent/client.h"
#include "engine/durable_handle.h"

namespace p2p::release {

struct Backend {
  // Called only when data has to move. The engine must outlive all handles.
  engine::FindEngine engine;
  // The host's agent. Releases that it fetches are pinned there while they are kept, so that they
  // are served even while no follower runs.
  std::optional<agent::Client> agent = std::nullopt;
  bool uses_agent = false;  // if false, the agent is only told to unpin removed releases
  std::vector<HostPort> trackers = {};  // in addition to those of links
  net::BandwidthLimits limits = {};     // of each request
  // Takes over a fetch that the agent's store cannot hold. Null without a rate limit: released
  // versions ran only such commands in their own process.
  engine::FindEngine own_engine = nullptr;
  bool has_cluster_key = false;  // for `own_engine`

  std::optional<agent::Client> engine_agent() const { return uses_agent ? agent : std::nullopt; }
};

}  // namespace p2p::release
