// The part of `p2p hosts` that `p2p drain HOST` shares.
#pragma once

#include "tools/p2p/replica_call.h"

namespace p2p::cli {

// As run_hosts_query(), but fails if all planners are too old to list their hosts.
Result<agent::ClusterListing> read_hosts(const agent::HostsRequest& query,
                                         const NetworkOptions& options,
                                         const std::optional<agent::Client>& agent);

}  // namespace p2p::cli
