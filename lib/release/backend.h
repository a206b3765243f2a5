// Backend: the engine that fetches and serves releases.
#pragma once

#include <optional>
#include <vector>

#include "client/job.h"

namespace p2p::release {

struct Backend {
  // The engine in this process. Called only when data has to move; it must outlive all handles.
  engine::FindEngine own_engine;
  // The host's agent. Releases that it fetches are pinned there while they are kept, so that they
  // are served even while no follower runs.
  std::optional<client::Client> agent = std::nullopt;
  bool uses_agent = false;  // if false, the agent is only told to unpin removed releases
  std::vector<HostPort> trackers = {};  // in addition to those of links
  net::BandwidthLimits limits = {};     // of each request
  // Only with a rate limit: such a command may fall back to its own process.
  engine::Bypass bypass = engine::Bypass::kNever;
  bool has_cluster_key = false;  // for `own_engine`

  std::optional<client::Client> engine_agent() const { return uses_agent ? agent : std::nullopt; }
  client::Job job_for(const Link& link) const {
    return {{.source = link, .trackers = trackers, .limits = limits},
            engine_agent(),
            bypass,
            has_cluster_key};
  }
};

}  // namespace p2p::release
