// How a command fetches a content by itself: the flags that `p2p fetch` and `p2p mount` share.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "node/fetch.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/gossip_options.h"
#include "tools/p2p/limit_options.h"

namespace p2p::cli {

struct FetchingOptions {
  std::string link, listen, cluster_key, zone;
  std::vector<std::string> trackers;
  double patience_seconds = 30;
  unsigned lanes = default_lanes();
  GossipOptions gossip;
  LimitOptions limits;
};

// All but --patience, whose meaning each command explains.
void add_fetching_options(CommandSpec& command, FetchingOptions& options);
// Of the content that the link names.
Status take_link(const FetchingOptions& options, const std::optional<Secret>& cluster_key,
                 net::FetchConfig& config);
// Whom it meets, and how; after the link.
Status take_network(const FetchingOptions& options, const std::optional<Secret>& cluster_key,
                    net::FetchConfig& config);

}  // namespace p2p::cli
