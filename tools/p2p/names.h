// How commands reach the owners of a name: through the agent if it can do that, otherwise directly
// with the key of --cluster-key.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "release/name_owners.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

// "-" reads it from stdin, which keeps its secret out of the process list.
Result<NameLink> read_name_link(const std::string& argument);

// The sessions follow changes of the cluster key.
Result<release::OpenSession> name_sessions(const NetworkOptions& options,
                                           const std::optional<client::Client>& agent);
Result<release::NameOwners> name_owners(const NameLink& link, const NetworkOptions& options,
                                        const std::optional<client::Client>& agent,
                                        Duration timeout);
// The same for a command that only reads. It falls back on the agent's present trackers.
Result<release::NameOwners> name_reader(const NameLink& link, const NetworkOptions& options,
                                        const std::optional<client::Client>& agent,
                                        Duration timeout);

// The link of a release; 0 is the last good one. Blocks, for ever if `timeout` is 0. kUsage if the
// name does not list the release.
Result<Link> resolve_name(const NameLink& link, std::uint64_t release,
                          const NetworkOptions& options, const std::optional<client::Client>& agent,
                          Duration timeout);

}  // namespace p2p::cli
