// NetworkConfig: how an engine meets other hosts.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "crypto/keyring.h"
#include "net/connection/connection_limits.h"
#include "net/transport/bandwidth.h"
#include "node/gossip_service.h"
#include "peer/swarm_types.h"

namespace p2p::engine {

inline constexpr unsigned kDefaultOriginConnections = 64;
inline constexpr unsigned kMaxOriginConnections = 256;

struct NetworkConfig {
  // Nothing: the engine accepts no connections, and only observes the gossip cluster.
  std::optional<Endpoint> listen;
  std::vector<HostPort> advertised;  // how others reach this host; port 0: the one listened on
  std::vector<HostPort> trackers;    // used in addition to those of links
  Keyring cluster_keys;
  std::optional<node::GossipConfig> gossip;
  KeyPair identity = KeyPair::random();
  std::string zone;
  unsigned threads = 1;
  net::BandwidthLimits limits;
  std::uint16_t preferred_port = 0;  // used if it is free and `listen` names none
  bool answers_announces = false;    // links name this host as a seeder
  net::ConnectionTimeouts timeouts;
  Duration stall_timeout = peer::kSilentSourceTimeout;
  bool trusts_peers = false;  // --trust-peers; see engine/access.h
  unsigned origin_connections = kDefaultOriginConnections;
  // Peers may announce through a tunnel, so a seeder hands out the addresses that they advertise.
  bool trusts_advertised = false;
  // The caller replaces a content whose files change, so a seeder's failed reads get no warning.
  bool expects_changes = false;
};

}  // namespace p2p::engine
