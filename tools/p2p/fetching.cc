#include "tools/p2p/fetching.h"

#include "node/own_address.h"
#include "tools/p2p/names.h"

namespace p2p::cli {

void add_fetching_options(CommandSpec& command, FetchingOptions& options) {
  add_list_option(command, "--tracker", options.trackers,
                  "A tracker (HOST:PORT) to ask beside those of the link; may be repeated");
  add_gossip_options(command, options.gossip);
  add_flag_option(command, "--listen", options.listen,
                  "ADDR:PORT to listen on; any free port by default");
  add_file_option(command, "--cluster-key", options.cluster_key, "Key file of `p2p keygen`");
  add_flag_option(command, "--zone", options.zone,
                  "Where this host is, like rack-17: little is fetched from other zones");
  add_limit_options(command, options.limits);
  add_flag_option(command, "--lanes", options.lanes, "Worker threads, 1 to 64")->range(1u, 64u);
}

Status take_link(const FetchingOptions& options, const std::optional<Secret>& cluster_key,
                 net::FetchConfig& config) {
  P2P_ASSIGN(config.link, read_content_link(options.link, options.cluster_key,
                                            from_seconds(options.patience_seconds)));
  P2P_ASSIGN(config.psk, peer_secret(config.link, cluster_key));
  return {};
}

Status take_network(const FetchingOptions& options, const std::optional<Secret>& cluster_key,
                    net::FetchConfig& config) {
  config.tracker_psk = cluster_key.value_or(open_tracker_key());
  P2P_ASSIGN(config.more_trackers, parse_trackers(options.trackers));
  P2P_ASSIGN(auto membership,
             membership_of(options.gossip, config.link.members, options.cluster_key, {}));
  if (membership) {
    config.gossip = std::move(membership->config);
    config.identity = membership->identity;
  }
  if (!options.listen.empty()) {
    P2P_ASSIGN(config.listen, parse_listen(options.listen));
  }
  config.patience = from_seconds(options.patience_seconds);
  P2P_ASSIGN(config.zone, parse_zone(options.zone));
  config.lanes = options.lanes;
  P2P_ASSIGN(config.limits, parse_limits(options.limits));
  return {};
}

}  // namespace p2p::cli
