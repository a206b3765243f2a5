// TableOwners: tells an announcer which members of the cluster own its swarm in the hash table, as
// members come and go.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "node/announce_client.h"
#include "node/gossip_service.h"

namespace p2p::node {

class TableOwners {
 public:
  // Both must outlive it. `order_seed`: in an order of its own (gossip::order_by_lot).
  TableOwners(GossipService& gossip, const SwarmId& swarm, AnnounceClient& announcer,
              std::optional<std::uint64_t> order_seed = {});

  // The members or their key have changed.
  void rank(const Secret& psk);

 private:
  void doubt(const HostPort& where);

  GossipService& gossip_;
  gossip::Ranking ranking_;
  AnnounceClient& announcer_;
  std::optional<std::uint64_t> order_seed_;
  std::map<HostPort, PeerId> members_;
};

}  // namespace p2p::node
