// The agent's configuration, for `p2p doctor`.
#pragma once

#include <string>

#include "doctor/host_verdicts.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

struct AgentConfig : NetworkOptions {
  std::string store, socket;
  bool is_in_use =
      false;  // the file names a cluster, a store or a mirror; the packaged one does not
  doctor::RestartSettings settings = {};
};

// Reads a file as `p2p agent --config FILE` would, and checks its values. Opens no other file. Call
// it while no other thread reads origins().
Result<AgentConfig> read_agent_config(const std::string& file);

}  // namespace p2p::cli
