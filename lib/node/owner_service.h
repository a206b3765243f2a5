// OwnerService: answers announces on a transport's connections. The shell around tracker::Owner.
#pragma once

#include <optional>
#include <string>

#include "net/loop.h"
#include "net/transport/transport.h"
#include "node/replica_owner.h"
#include "node/server/redis/store.h"
#include "node/state_file.h"
#include "tracker/owner.h"

namespace p2p::node {

class OwnerService {
 public:
  // With `share` in the config, what is announced is shared through `store`.
  OwnerService(net::Loop& loop, net::Transport& transport, tracker::OwnerConfig config,
               Random random, std::optional<redis::StoreAddress> store = {});

  // Of a connection that we did not dial for announcing: before the first of its messages, which
  // are of the announce family.
  void on_opened(net::ConnectionId id, const net::Opened& from);
  void on_message(net::ConnectionId id, const tracker::Message& message);
  // Of any connection.
  void on_closed(net::ConnectionId id);
  void set_self(const SwarmId& swarm, std::vector<Endpoint> endpoints, bool complete,
                std::string zone, std::uint16_t have_permille = 0);

  void forget_self(const SwarmId& swarm) { owner_.forget_self(swarm); }
  void trust_advertised_in(const SwarmId& swarm) { owner_.trust_advertised_in(swarm); }

  // Somebody looks at the swarm (tracker/owner.h).
  void watch(const SwarmId& swarm, Duration lease = tracker::kWatchFor) {
    owner_.watch(swarm, net::Loop::now(), lease);
    drain();
  }

  // Null: replica streams are refused. Set it only if all peers need a cluster key.
  void set_replica_owner(ReplicaOwner* replicas) {
    replicas_ = replicas;
    owner_.set_keeps_replicas(replicas != nullptr);
  }
  const ReplicaOwner* replica_owner() const { return replicas_; }

  // Loads the signed records of names from the folder, and saves them there from now on. Blocks.
  void keep_state(const Result<std::filesystem::path>& folder);
  // Empty unless keep_state() was given one.
  const std::filesystem::path& state_folder() const { return state_folder_; }
  // Empty unless a part of the control state cannot be saved, or was corrupt.
  std::string state_problem() const;
  void add_metrics(http::MetricsText& metrics) const;

  tracker::NameTable::Retired retire_followers(const std::string& host) {
    return owner_.retire_followers(host);
  }
  const tracker::Owner& owner() const { return owner_; }
  const redis::RedisStore* store() const { return store_ ? &*store_ : nullptr; }

 private:
  void drain();

  net::Loop& loop_;
  net::Transport& transport_;
  tracker::Owner owner_;
  std::optional<redis::RedisStore> store_;
  ReplicaOwner* replicas_ = nullptr;
  net::Timer timer_;
  std::filesystem::path state_folder_;
  std::string folder_problem_;
  std::uint64_t saved_changes_ = 0;
  std::optional<StateFile> names_file_;
};

}  // namespace p2p::node
