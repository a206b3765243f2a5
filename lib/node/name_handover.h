// NameHandover: a member sends each signed record that it keeps to the present owners of its name.
//
// A publisher writes once, to the owners in its view of the cluster. Other members own the name
// when that view was partial, when parts of the cluster merge, and when members join or die.
#pragma once

#include <cstddef>
#include <map>
#include <memory>

#include "node/announce_client.h"
#include "node/gossip_service.h"
#include "tracker/name_table.h"

namespace p2p::node {

// Finding a name's owners reads the whole member table, so the work is spread over rounds.
inline constexpr Duration kHandoverInterval = std::chrono::milliseconds(500);
inline constexpr std::size_t kNamesPerHandover = 32;

class NameHandover {
 public:
  // All arguments must outlive it.
  NameHandover(net::Loop& loop, const tracker::NameTable& table, GossipService& gossip,
               OwnerConnections& connections, const net::ClusterKeys& keys);

  // The table may have a newer record of this name.
  void on_announce(const SwarmId& id);
  // The members or the cluster keys have changed.
  void on_cluster_changed();

 private:
  struct Recipient {
    gossip::MemberKey member;  // a restarted member has lost the record
    bool has_responded = false;
  };
  struct Name {
    ~Name();

    std::size_t record_hash = 0;
    bool is_due = true;
    std::optional<gossip::Ranking> ranking;
    std::map<HostPort, Recipient> owners;
    std::unique_ptr<AnnounceClient> client;  // null once all owners have responded
  };

  void schedule();
  void run_round();
  void hand_over(const SwarmId& id, Name& name);

  net::Loop& loop_;
  const tracker::NameTable& table_;
  GossipService& gossip_;
  OwnerConnections& connections_;
  const net::ClusterKeys& keys_;
  std::map<SwarmId, Name> names_;
  SwarmId cursor_ = {};  // the next round starts after this name
  bool is_scheduled_ = false;
  net::Timer timer_{loop_, [this] { run_round(); }};
};

}  // namespace p2p::node
