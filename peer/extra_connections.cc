#include "peer/extra_connections.h"

#include <algorithm>

namespace p2p::peer {

void ExtraConnections::on_neighbour(ConnectionId first, const PeerId& peer, bool listens) {
  peers_.emplace(first, Peer{peer, listens});
}

void ExtraConnections::on_data(ConnectionId connection, Time now) {
  if (const auto found = peers_.find(first_of(connection)); found != peers_.end())
    found->second.last_data = now;
}

ExtraConnections::Changes ExtraConnections::update(ConnectionProbe::Observation seen, Time now) {
  const auto peers = std::max(static_cast<unsigned>(peers_.size()), 1U);
  seen.limit = peers > kMaxProbedPeers ? 1 : std::max(seen.limit / peers, 1U);
  seen.threads = (seen.threads + peers - 1) / peers;
  seen.is_changing = std::ranges::any_of(extras_, [](const auto& each) {
    return each.second.state == State::kDialling || each.second.state == State::kRetired;
  });
  probe_.update(seen, now);
  Changes changes;
  const auto is_open = [](const auto& each) { return each.second.state == State::kOpen; };
  if (probe_.wanted() == 1 && std::ranges::none_of(extras_, is_open)) return changes;
  for (auto& [first, peer] : peers_) {
    unsigned count = 1;
    for (auto& [id, extra] : extras_) {
      if (extra.first != first || extra.state > State::kOpen) continue;
      if (++count <= probe_.wanted() || extra.state != State::kOpen) continue;
      extra.state = State::kRetired;
      changes.retired.push_back(id);
    }
    const bool may_dial =
        peer.listens && now >= peer.not_before && now < peer.last_data + kExtraActivity;
    for (; count < probe_.wanted() && may_dial; ++count) changes.dials.push_back({first});
  }
  return changes;
}

void ExtraConnections::on_dialled(ConnectionId first, ConnectionId extra, bool is_path) {
  extras_.emplace(extra, Extra{first, is_path ? State::kPath : State::kDialling});
}

bool ExtraConnections::on_joined(ConnectionId extra, const PeerId& peer) {
  const auto first =
      std::ranges::find_if(peers_, [&](const auto& each) { return each.second.id == peer; });
  if (first == peers_.end()) return false;
  if (const auto dialled = extras_.find(extra); dialled != extras_.end()) {
    if (dialled->second.state == State::kDialling) dialled->second.state = State::kOpen;
    return dialled->second.first == first->first;
  }
  const auto accepted = std::ranges::count_if(extras_, [&](const auto& each) {
    return each.second.first == first->first && each.second.state == State::kAccepted;
  });
  const std::size_t most =
      peers_.size() > kMaxProbedPeers ? kMaxAddressesInJoin : kMaxProbedConnections;
  if (static_cast<std::size_t>(accepted) + 1 >= most) return false;
  extras_.emplace(extra, Extra{first->first, State::kAccepted});
  return true;
}

std::vector<ConnectionId> ExtraConnections::on_closed(ConnectionId connection, Time now) {
  if (const auto extra = extras_.extract(connection); extra && extra.mapped().state <= State::kOpen)
    if (const auto peer = peers_.find(extra.mapped().first); peer != peers_.end())
      peer->second.not_before = now + kExtraRedialPause;
  peers_.erase(connection);
  std::vector<ConnectionId> orphans;
  for (const auto& [id, extra] : extras_)
    if (extra.first == connection) orphans.push_back(id);
  return orphans;
}

ConnectionId ExtraConnections::first_of(ConnectionId connection) const {
  const auto found = extras_.find(connection);
  return found == extras_.end() ? connection : found->second.first;
}

}  // namespace p2p::peer
