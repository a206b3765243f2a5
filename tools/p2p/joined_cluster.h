// This host's cluster key and trackers, for commands that do not get them from the host's agent.
//
// Call the functions that change options only after choose_agent(), since a command that has a
// cluster key of its own bypasses the agent.
#pragma once

#include <optional>
#include <vector>

#include "engine/request.h"
#include "release/name_link.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

// These add the cluster's key and trackers. They change nothing if this user cannot read them, if
// the command has another key, or if its subject belongs to other trackers or members: those of an
// open cluster refuse a peer that has a key.
void use_joined_cluster(NetworkOptions& options, const Link& link);
void use_joined_cluster(NetworkOptions& options, const NameLink& link);
void use_joined_cluster(NetworkOptions& options, const engine::Request& request);
// `owners`: the trackers or members that the command names; none stands for this host's cluster.
void use_joined_cluster(NetworkOptions& options, const std::vector<HostPort>& owners);
// For work that is impossible without a key, such as a replica request.
void use_joined_cluster(NetworkOptions& options);

// For a command that makes a link. If this host may have a key, it fails unless the options then
// have one.
Status require_joined_cluster(NetworkOptions& options);

// Whether a rate limit is given to this command, and not to all commands of the host.
bool has_own_limits(const NetworkOptions& options);
// As choose_agent(). If this host has a key, it returns no agent that lacks one, and the agent is
// to apply the command's own limits: the firewall admits the agent's port.
Result<std::optional<client::Client>> choose_seeding_agent(const NetworkOptions& options,
                                                           AgentUse use);

}  // namespace p2p::cli
