#include "node/server/tracker_daemon.h"

#include <algorithm>

namespace p2p::node {

void set_address_limits(unsigned handshakes_per_second, net::TransportConfig& transport,
                        tracker::OwnerConfig& owner) {
  const bool unlimited = handshakes_per_second == 0;
  const double times = double(unlimited ? kMaxHandshakesPerSecond : handshakes_per_second) /
                       net::kHandshakesPerSecond;
  const auto scaled = [times](std::size_t of_default, std::size_t most) {
    return static_cast<std::size_t>(
        std::clamp(static_cast<double>(of_default) * times, 1.0, static_cast<double>(most)));
  };
  transport.handshakes = net::handshake_limit(handshakes_per_second);
  transport.connections_per_address =
      unlimited ? 0 : scaled(kMaxConnectionsOfAddress, transport.max_connections);
  tracker::TableLimits& limits = owner.limits;
  limits.entries_per_address = scaled(limits.entries_per_address, limits.entries);
  limits.swarms_per_address = scaled(limits.swarms_per_address, limits.swarms);
  limits.subscriptions_per_address = scaled(limits.subscriptions_per_address, limits.subscriptions);
  limits.reports_per_address = scaled(limits.reports_per_address, limits.reports);
  owner.announces.per_second *= times;
  owner.announces.burst = std::max(owner.announces.burst * times, 1.0);
}

Result<std::unique_ptr<Node>> start_tracker(net::Loop& loop, const TrackerDaemonConfig& config) {
  net::TransportConfig transport = short_messages();
  transport.accepted_psks =
      config.cluster_keys.empty() ? std::vector{open_tracker_key()} : config.cluster_keys.secrets();
  transport.max_connections = kMaxTrackerConnections;
  transport.limits_flag = "--handshakes-per-second";
  transport.trades_invites = !config.cluster_keys.empty();
  tracker::OwnerConfig owner;
  set_address_limits(config.handshakes_per_second, transport, owner);
  auto node = std::make_unique<Node>(loop, std::move(transport));
  P2P_TRY(node->transport().listen(config.listen));
  owner.trust_advertised = !config.cluster_keys.empty();
  owner.share = config.store.has_value();
  owner.share_loopback = config.store && config.store->is_loopback();
  node->answer_announces(owner, config.store);
  return node;
}

}  // namespace p2p::node
