// Starts a tracker behind a listener. It holds who is in which swarm, in memory, and no
// content. Several may share what they know through a store.
#pragma once

#include <memory>
#include <optional>

#include "crypto/keyring.h"
#include "node/node.h"

namespace p2p::node {

struct TrackerDaemonConfig {
  Endpoint listen;
  Keyring cluster_keys;  // holders of any may announce; without one, anyone who speaks p2p
  std::optional<redis::StoreAddress> store;
  // Of one address other than loopback; its other limits are in proportion. 0: no limits but those
  // of one connection and of the whole tracker.
  unsigned handshakes_per_second = net::kHandshakesPerSecond;
};

inline constexpr unsigned kMaxHandshakesPerSecond = 1'000'000;

// Sets what one address may do and have: the defaults are for kHandshakesPerSecond, and go with it
// up and down, so that a tracker for ten times the hosts behind one address lets them announce too.
void set_address_limits(unsigned handshakes_per_second, net::TransportConfig& transport,
                        tracker::OwnerConfig& owner);

Result<std::unique_ptr<Node>> start_tracker(net::Loop& loop, const TrackerDaemonConfig& config);

}  // namespace p2p::node
