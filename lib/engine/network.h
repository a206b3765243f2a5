// Network: an engine's node, with the host's keys, trackers, zone and limits. Every swarm of the
// engine takes its settings from here.
#pragma once

#include <list>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "engine/cache/entry_record.h"
#include "engine/network_config.h"
#include "node/swarm/offer.h"

namespace p2p::engine {

class Network {
 public:
  Network(net::Loop& loop, NetworkConfig config);
  virtual ~Network() = default;
  // Listens, and joins the cluster.
  Status start(bool is_daemon);

  const NetworkConfig& config() const { return config_; }
  node::Node& node() const { return *node_; }
  Endpoint local() const { return node_->transport().local(); }
  std::shared_ptr<net::Bandwidth> bandwidth() const { return node_->transport().bandwidth(); }
  std::vector<HostPort> addresses() const;
  void set_cluster_keys(const Keyring& keys);
  void on_new_keys(std::function<void(const Keyring&)> handler) {
    on_new_keys_.push_back(std::move(handler));
  }
  // Why the key file cannot be used, so that its last valid keys stay. Empty if it can.
  const std::string& key_file_problem() const { return key_file_problem_; }
  void set_key_file_problem(const std::string& problem) { key_file_problem_ = problem; }
  void set_limits(const net::BandwidthLimits& limits);

  // Those of the running private transfers, once for each; see engine/private_transfers.h.
  std::list<Secret> private_secrets;

  // The secret of the swarms that every host in reach may join.
  Secret public_psk() const;
  bool can_find_peers(const EntryRecord& record) const;
  virtual node::LinkOwners owners_of(const EntryRecord& record) const;
  virtual node::SessionConfig session_config(const EntryRecord& record) const;
  Link link_of(const EntryRecord& record) const;

  // A download holds this token for as long as it, or its last peer, has the content's store open.
  std::shared_ptr<const void> store_token(const ContentId& content);
  // For a worker thread: blocks until the stores that are open now have released their locks.
  std::function<void()> wait_until_closed(const ContentId& content) const;
  // A download of `heir` takes over the files of `content`, and so waits for its stores too.
  void pass_on_stores(const ContentId& content, const ContentId& heir);
  // Each disk job of a download holds this token, since it may outlive the download.
  const std::shared_ptr<const void>& disk_job_token() const { return disk_job_token_; }
  bool has_disk_jobs() const { return disk_job_token_.use_count() > 1; }
  void tick();

 protected:
  // Other settings on the node of `host`. It needs no start() or tick().
  Network(const Network& host, NetworkConfig config)
      : loop_(host.loop_), config_(std::move(config)), node_(host.node_) {}

 private:
  Status listen(const Endpoint& where);

  net::Loop& loop_;
  NetworkConfig config_;
  std::vector<std::function<void(const Keyring&)>> on_new_keys_;
  std::string key_file_problem_;
  std::shared_ptr<node::Node> node_;
  const std::shared_ptr<const void> disk_job_token_ = std::make_shared<char>();
  std::multimap<ContentId, std::weak_ptr<const void>> open_stores_;
};

}  // namespace p2p::engine
