#include "node/table_owners.h"

#include <vector>

#include "gossip/ownership.h"

namespace p2p::node {

TableOwners::TableOwners(GossipService& gossip, const SwarmId& swarm, AnnounceClient& announcer,
                         std::optional<std::uint64_t> order_seed)
    : gossip_(gossip),
      ranking_(swarm, 2 * gossip::kOwners),
      announcer_(announcer),
      order_seed_(order_seed) {
  announcer_.set_on_lost([this](const HostPort& where) { doubt(where); });
}

// A few more than the spread are named, so that an old owner is left only when a new one has
// answered.
void TableOwners::rank(const Secret& psk) {
  std::vector<OwnerAddress> ranked;
  members_.clear();
  // Only those that have answered: anybody could have made up the others.
  for (const gossip::ClaimPtr& owner : gossip_.owners_of(ranking_)) {
    ranked.push_back({{owner->endpoint.address.to_string(), owner->service_port}, psk});
    members_.emplace(ranked.back().where, owner->id);
  }
  if (!order_seed_) return announcer_.set_owners(ranked);
  std::vector<OwnerAddress> mixed;
  for (const std::size_t place : gossip::order_by_lot(ranked.size(), *order_seed_))
    mixed.push_back(ranked[place]);
  announcer_.set_owners(mixed);
}

// Whoever is not reached by TCP is pinged at once: a crash is found sooner than by chance.
void TableOwners::doubt(const HostPort& where) {
  const auto found = members_.find(where);
  if (found != members_.end()) gossip_.doubt(found->second);
}

}  // namespace p2p::node
