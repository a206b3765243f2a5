// The part of Owner that hands out further addresses of a host: that within its NAT (see owner.h),
// and those in other networks.
#include <algorithm>

#include "base/private_address.h"
#include "tracker/owner.h"

namespace p2p::tracker {
namespace {

PeerRecord local_record(const TableEntry& peer, const TableEntry& reader) {
  PeerRecord record{peer.site->local, peer.complete};
  record.far = !reader.zone.empty() && reader.zone != peer.zone;
  record.local = true;
  return record;
}

}  // namespace

bool Owner::accepts_site(const SiteAddress& site, const Endpoint& listed_at) const {
  const IpAddress& local = site.local.address;
  if (listed_at.port == 0 || site.local == listed_at || local == site.public_address) return false;
  if (is_confined(local)) return false;
  return config_.trust_advertised || is_private(local);
}

void Owner::add_site_peers(std::vector<PeerRecord>& peers, const SwarmId& swarm,
                           const TableEntry& asker) {
  std::vector<PeerRecord> local;
  std::size_t near_left = kSitePeers, far_left = asker.gateway ? kFarPeers : 0;
  for (const TableEntry& peer : table_.sample_site(swarm, asker.peer)) {
    const PeerRecord record = local_record(peer, asker);
    std::size_t& left = record.far ? far_left : near_left;
    if (left == 0) continue;
    --left;
    local.push_back(record);
  }
  // Drops from the front, because a gateway's few far peers are at the end.
  const std::size_t kept = std::min(peers.size(), kMaxPeersInMessage - local.size());
  peers.erase(peers.begin(), peers.end() - static_cast<std::ptrdiff_t>(kept));
  peers.insert(peers.end(), local.begin(), local.end());
}

std::vector<Endpoint> Owner::other_addresses(const TableEntry& source, const Connection& to) const {
  const auto connection = connections_.find(source.connection);
  if (connection == connections_.end()) return {};

  std::vector<Endpoint> others = connection->second.addresses;
  std::erase_if(others, [&](const Endpoint& each) {
    return each == source.endpoint || !means_same_host(each.address, to.observed) ||
           (source.site && is_private(each.address));
  });
  return others;
}

// The asker may lack the family in which a source is listed, and should not have to starve first.
void Owner::add_other_family(std::vector<PeerRecord>& peers, const SwarmId& swarm,
                             const Connection& to) {
  const auto is_foreign = [&](const Endpoint& each) {
    return each.address.is_v4() != to.observed.is_v4();
  };
  if (std::ranges::none_of(peers, is_foreign, &PeerRecord::endpoint)) return;

  for (const TableEntry& source : table_.sample_sources(swarm, to.observed)) {
    const auto listed = std::ranges::find(peers, source.endpoint, &PeerRecord::endpoint);
    if (listed == peers.end() || !is_foreign(source.endpoint)) continue;
    const bool is_far = listed->far;
    for (const Endpoint& other : other_addresses(source, to))
      if (!is_foreign(other) && peers.size() < kMaxPeersInMessage)
        peers.push_back({other, true, is_far});
  }
}

void Owner::push_site_news(const SwarmId& swarm, const TableEntry& newcomer) {
  if (!newcomer.site) return;
  std::size_t told = 0;
  for (const TableEntry& reader : table_.sample_site(swarm, newcomer.peer)) {
    if (reader.complete || !is_connected(reader)) continue;
    const PeerRecord record = local_record(newcomer, reader);
    if (record.far && !(reader.gateway && (newcomer.gateway || newcomer.complete))) continue;
    push(swarm, reader.peer, record);
    if (++told == kNewsPeers) return;
  }
}

void Owner::on_stored_site(const SwarmId& swarm, const StoredPeer& stored, Time now, Heard heard) {
  advance(now);
  const auto followed = followed_.find(swarm);
  auto entry = table_.find(swarm, stored.peer);
  if (followed == followed_.end() || !entry || entry->connection != kFromStore) return;
  if (entry->endpoint != stored.endpoint || entry->site == stored.site) return;
  if (!stored.site || !accepts_site(*stored.site, stored.endpoint)) return;
  entry->site = stored.site;
  table_.set_site(swarm, stored.peer, *stored.site);
  if (!followed->second.loading && heard == Heard::kAsNews) push_site_news(swarm, *entry);
}

}  // namespace p2p::tracker
