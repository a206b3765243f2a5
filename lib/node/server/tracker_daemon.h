// TrackerDaemon: a tracker behind a listener. It holds who is in which swarm, in memory, and no
// content. Several may share what they know through a store.
#pragma once

#include <memory>
#include <optional>

#include "crypto/keyring.h"
#include "node/node.h"
#include "node/server/tracker_http.h"

namespace p2p::node {

struct TrackerDaemonConfig {
  Endpoint listen;
  Keyring cluster_keys;  // holders of any may announce; without one, anyone who speaks p2p
  std::optional<redis::StoreAddress> store;
  // Of one address other than loopback; its other limits are in proportion. 0: no limits but those
  // of one connection and of the whole tracker.
  unsigned handshakes_per_second = net::kHandshakesPerSecond;
  std::optional<TrackerHttpConfig> http;
};

inline constexpr unsigned kMaxHandshakesPerSecond = 1'000'000;

// Sets what one address may do and have: the defaults are for kHandshakesPerSecond, and go with it
// up and down, so that a tracker for ten times the hosts behind one address lets them announce too.
void set_address_limits(unsigned handshakes_per_second, net::TransportConfig& transport,
                        tracker::OwnerConfig& owner);

class TrackerDaemon {
 public:
  TrackerDaemon(net::Loop& loop, TrackerDaemonConfig config);
  // The endpoint it listens on.
  Result<Endpoint> start();
  // From now on holders of these may connect; others are cut off. A closed tracker stays
  // closed and an open one open: neither ring is empty, or both.
  void set_cluster_keys(const Keyring& keys);
  // From start() until run() returns.
  Node& node() { return *node_; }
  // Runs the loop until stop().
  void run();
  void stop();

 private:
  net::Loop& loop_;
  TrackerDaemonConfig config_;
  std::unique_ptr<Node> node_;
  std::unique_ptr<TrackerHttp> http_;
};

}  // namespace p2p::node
