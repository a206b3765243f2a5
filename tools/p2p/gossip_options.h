// The flags of who is a member of a cluster: --gossip and --join.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "node/gossip_service.h"
#include "tools/p2p/commands.h"

namespace p2p::cli {

struct GossipOptions {
  std::string gossip;
  std::vector<std::string> join;

  bool given() const { return !gossip.empty() || !join.empty(); }
};

// The members that --join and a link name. kUsage.
Result<std::vector<HostPort>> parse_join(const std::vector<std::string>& texts,
                                         const std::vector<HostPort>& of_link);
void add_gossip_options(CommandSpec& command, GossipOptions& options);

struct Membership {
  node::GossipConfig config;
  KeyPair identity;
};

// What they ask for; nothing where neither they nor the link name a cluster. `cluster_key` is the
// path of the key file, empty for an open cluster. `advertised`: the address that others reach this
// host at, where it is given.
Result<std::optional<Membership>> membership_of(const GossipOptions& options,
                                                const std::vector<HostPort>& of_link,
                                                const std::string& cluster_key,
                                                const std::optional<IpAddress>& advertised);

}  // namespace p2p::cli
