// A fetch that the agent of this host does: into its store, and from there to where it is to go.
#pragma once

#include <filesystem>
#include <optional>

#include "content/link.h"
#include "node/fetch.h"
#include "storage/store.h"
#include "tools/p2p/agent_client.h"

namespace p2p::cli {

struct AgentFetch {
  Link link;
  // In place of the link; with a SHA-256 that the file is to have, or an empty one.
  std::string url, sha256;
  std::optional<std::filesystem::path> output;  // as place_of() takes it (storage/place.h)
  bool overwrite = false;
  std::optional<PartPatterns> part;  // taken out of the store
  bool store_only = false;           // nothing is taken out of the store
  bool detach = false;               // do not wait
  bool pin = false;
  CopyMode copy = CopyMode::kAuto;
  Duration patience;
};

// Returns when it is in its place, with on_done called; in detached mode at once.
Status fetch_by_agent(AgentClient agent, const AgentFetch& wanted,
                      const net::FetchHandlers& handlers);

}  // namespace p2p::cli
