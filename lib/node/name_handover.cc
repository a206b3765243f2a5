#include "node/name_handover.h"

#include <utility>
#include <vector>

#include "absl/hash/hash.h"
#include "gossip/ownership.h"

namespace p2p::node {

NameHandover::NameHandover(net::Loop& loop, const tracker::NameTable& table, GossipService& gossip,
                           OwnerConnections& connections, const net::ClusterKeys& keys)
    : loop_(loop), table_(table), gossip_(gossip), connections_(connections), keys_(keys) {}

// The connection may stay open for other swarms, and the owner would go on counting a follower.
NameHandover::Name::~Name() {
  if (client) client->stop();
}

void NameHandover::on_announce(const SwarmId& id) {
  const Bytes& record = table_.signed_record(id);
  if (record.empty()) return;
  const std::size_t hash = absl::Hash<Bytes>()(record);
  if (const auto known = names_.find(id); known != names_.end()) {
    if (known->second.record_hash == hash) return;
    names_.erase(known);
  }
  names_[id].record_hash = hash;
  schedule();
}

void NameHandover::on_cluster_changed() {
  for (auto& [id, name] : names_) name.is_due = true;
  if (!names_.empty()) schedule();
}

void NameHandover::schedule() {
  if (!std::exchange(is_scheduled_, true)) timer_.arm(net::Loop::now() + kHandoverInterval);
}

void NameHandover::run_round() {
  is_scheduled_ = false;
  std::erase_if(names_,
                [&](const auto& entry) { return table_.signed_record(entry.first).empty(); });
  auto next = names_.upper_bound(cursor_);
  for (std::size_t seen = 0, handled = 0; seen < names_.size(); ++seen, ++next) {
    if (next == names_.end()) next = names_.begin();
    if (!next->second.is_due) continue;
    if (handled++ == kNamesPerHandover) return schedule();
    cursor_ = next->first;
    hand_over(next->first, next->second);
  }
}

void NameHandover::hand_over(const SwarmId& id, Name& name) {
  name.is_due = false;
  const auto before = std::exchange(name.owners, {});
  std::vector<OwnerAddress> waiting;
  if (!name.ranking) name.ranking.emplace(id, gossip::kOwners);
  for (const gossip::ClaimPtr& owner : gossip_.owners_of(*name.ranking)) {
    const HostPort where{owner->endpoint.address.to_string(), owner->service_port};
    Recipient& recipient = name.owners[where] = {{owner->id, owner->epoch}};
    if (const auto known = before.find(where);
        known != before.end() && known->second.member == recipient.member)
      recipient = known->second;
    if (!recipient.has_responded) waiting.push_back({where, keys_.current().front()});
  }
  if (name.client) name.client->set_owners(waiting);
  if (waiting.empty()) name.client.reset();
  if (waiting.empty() || name.client) return;
  tracker::AnnouncerConfig config{.swarm = id, .spread = 0};
  name.client =
      std::make_unique<AnnounceClient>(loop_, connections_, waiting, config, Random(random_seed()),
                                       [](const std::vector<tracker::PeerRecord>&) {});
  name.client->set_word(table_.signed_record(id));
  // A client must not be changed from its own callback, so the next round leaves this owner.
  name.client->set_on_word([this, &name](const HostPort& owner, const std::optional<Bytes>&) {
    name.owners[owner].has_responded = name.is_due = true;
    schedule();
  });
}

}  // namespace p2p::node
