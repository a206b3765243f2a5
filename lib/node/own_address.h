// Where others find this host, as links and owners are told.
#pragma once

#include <vector>

#include "base/endpoint.h"
#include "node/gossip_service.h"

namespace p2p::node {

// `advertised` with the port of `local` where it has none; where nothing is advertised, the
// addresses that the host knows itself by.
std::vector<HostPort> own_addresses(const std::vector<HostPort>& advertised, const Endpoint& local);
// Those of them that are addresses, not names. Of names alone: what the host knows itself by.
std::vector<Endpoint> own_endpoints(const std::vector<HostPort>& advertised, const Endpoint& local);

// Where it listens for others and no network is there. Who names a loopback address means it.
void warn_without_network(const std::vector<HostPort>& advertised, const Endpoint& local);

// Where who has the link finds the cluster: at this member, or where it found the others.
std::vector<HostPort> member_addresses(const GossipService& gossip,
                                       const std::vector<HostPort>& join);

}  // namespace p2p::node
