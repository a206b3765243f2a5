// Network: an engine's node, with the host's keys, trackers, zone and limits. Every swarm of the
// engine takes its settings from here.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "engine/cache/holding.h"
#include "engine/network_config.h"
#include "node/offer.h"

namespace p2p::net {
class Download;
struct DownloadConfig;
}  // namespace p2p::net

namespace p2p::engine {

class Network {
 public:
  Network(net::Loop& loop, NetworkConfig config);
  ~Network();
  // Listens, and joins the cluster.
  Status start(bool is_daemon);

  const NetworkConfig& config() const { return config_; }
  net::Node& node() const { return *node_; }
  std::vector<HostPort> addresses() const;
  void set_cluster_keys(const Keyring& keys);
  void on_new_keys(std::function<void(const Keyring&)> handler) {
    on_new_keys_.push_back(std::move(handler));
  }
  // Why the key file cannot be used, so that its last valid keys stay. Empty if it can.
  const std::string& key_file_problem() const { return key_file_problem_; }
  void set_key_file_problem(const std::string& problem) { key_file_problem_ = problem; }
  void set_limits(const net::BandwidthLimits& limits);

  // The secret of the swarms that every host in reach may join.
  Secret public_psk() const;
  bool can_find_peers(const Holding& holding) const;
  net::LinkOwners owners_of(const Holding& holding) const;
  net::OfferConfig offer_config(const Holding& holding) const;
  net::DownloadConfig download_config(const Holding& holding) const;
  Link link_of(const Holding& holding) const;

  // Ends the download, drops its swarm, and keeps it until its disk jobs are done.
  void retire(const ContentId& content, std::unique_ptr<net::Download> download);
  // For a worker thread: blocks while retired downloads, or their last peers, hold the content's
  // store and its lock.
  std::function<void()> wait_until_closed(const ContentId& content) const;
  bool has_disk_jobs() const;
  void tick();

 private:
  Status listen(const Endpoint& where);
  std::vector<Endpoint> advertised() const;

  net::Loop& loop_;
  NetworkConfig config_;
  std::vector<std::function<void(const Keyring&)>> on_new_keys_;
  std::string key_file_problem_;
  std::unique_ptr<net::Node> node_;
  std::vector<std::unique_ptr<net::Download>> retired_;
  std::multimap<ContentId, std::weak_ptr<const void>> open_stores_;
};

}  // namespace p2p::engine
