#include "peer/admission.h"

#include <algorithm>

namespace p2p::peer {
namespace {

constexpr std::size_t kMaxEvicted = 100;
// A site keeps this many connections when it gives up places for other sites.
constexpr std::size_t kMinLinksOfSite = 2;

}  // namespace

std::optional<Disconnect> Admission::admit(const PeerConnection& newcomer, const Swarm* swarm,
                                           Time now) {
  const PeerId& peer = newcomer.remote.peer;
  if (peer == self_)
    return Disconnect{newcomer.id, {ByeReason::kSelf, "both ends are the same peer"}};
  if (banned_.contains(peer))
    return Disconnect{newcomer.id, {ByeReason::kBanned, "banned for a corrupt chunk"}};
  if (const PeerConnection* const old = connections_.neighbour(peer))
    return settle_duplicate(*old, newcomer, now);

  const std::size_t places = swarm == nullptr ? tuning_.max_neighbours : swarm->places();
  if (connections_.neighbours().size() <
      std::max(places, newcomer.is_fast ? tuning_.most_places : 0))
    return std::nullopt;
  return make_place(newcomer, swarm, now)
      .value_or(Disconnect{newcomer.id, {ByeReason::kFull, "no free slot"}});
}

// Of two crossing dials, that of the smaller id stays. A peer that dials again may have restarted.
Disconnect Admission::settle_duplicate(const PeerConnection& old, const PeerConnection& newcomer,
                                       Time now) const {
  const bool ours_stays = self_ < newcomer.remote.peer;
  const bool new_stays = newcomer.is_outbound != old.is_outbound
                             ? newcomer.is_outbound == ours_stays
                             : old.is_settled(now);
  return {new_stays ? old.id : newcomer.id, {ByeReason::kDuplicate, "duplicate connection"}};
}

std::optional<Disconnect> Admission::make_place(const PeerConnection& newcomer, const Swarm* swarm,
                                                Time now) {
  std::erase_if(evicted_, [&](const Evicted& each) { return now - each.at >= kEvictedFor; });
  if (std::ranges::count(evicted_, newcomer.remote.peer, &Evicted::peer) > 0) return std::nullopt;
  if (const PeerConnection* const goes = of_largest_site(newcomer))
    return Disconnect{goes->id, {ByeReason::kFull, "replaced by a peer from another site"}};

  // Inbound neighbours go first, and a crowd must leave half the degree to this host's own dials.
  const bool is_outbound = std::ranges::none_of(connections_.neighbours(), [&](const auto* each) {
    return !each->is_outbound && each->is_settled(now);
  });
  if (is_outbound && connections_.dialled_neighbours() <= tuning_.degree / 2) return std::nullopt;
  const bool keeps_fast = 2 * static_cast<std::size_t>(std::ranges::count(
                                  connections_.neighbours(), true, &PeerConnection::is_fast)) <
                          connections_.neighbours().size();
  const PeerConnection* const goes = draw_idle(
      [&](const auto& each) {
        return each.is_outbound == is_outbound && each.is_settled(now) &&
               !(each.is_fast && keeps_fast);
      },
      swarm, now);
  if (goes == nullptr) return std::nullopt;

  if (evicted_.size() == kMaxEvicted) evicted_.erase(evicted_.begin());
  evicted_.push_back({goes->remote.peer, now});
  return Disconnect{goes->id, {ByeReason::kFull, "replaced by a new peer"}};
}

// The hosts of a site share one uplink, so a site must not take all places while another waits. Its
// newest inbound connection goes. That may cut off a chunk, but stops once the places are spread.
const PeerConnection* Admission::of_largest_site(const PeerConnection& newcomer) const {
  const std::size_t own = links_of_site(newcomer);
  if (!newcomer.listens || own >= tuning_.far_degree) return nullptr;

  const PeerConnection* found = nullptr;
  std::size_t least = std::max(own + 1, kMinLinksOfSite) + 1;
  for (const PeerConnection* each : connections_.neighbours()) {
    const std::size_t links = links_of_site(*each);
    if (links < least || each->is_outbound) continue;
    least = links;
    found = each;
  }
  return found;
}

// Counts the neighbours that have the public address of `peer`.
std::size_t Admission::links_of_site(const PeerConnection& peer) const {
  if (peer.scope == Scope::kLocal || !peer.listens || peer.listens->address.is_loopback()) return 0;
  return static_cast<std::size_t>(
      std::ranges::count_if(connections_.neighbours(), [&](const auto* each) {
        return each->listens && each->listens->address == peer.listens->address;
      }));
}

// One of many near neighbours is worth less than a far one.
std::optional<Disconnect> Admission::make_place_for_dial(const Swarm* swarm, Time now) {
  const bool are_all_far =
      connections_.neighbours_in(Scope::kFar) == connections_.neighbours().size();
  const PeerConnection* const goes = draw_idle(
      [&](const auto& each) { return are_all_far || each.scope != Scope::kFar; }, swarm, now);
  if (goes == nullptr) return std::nullopt;
  return Disconnect{goes->id, {ByeReason::kFull, "looking for a peer with more chunks"}};
}

const PeerConnection* Admission::draw_idle(
    absl::FunctionRef<bool(const PeerConnection&)> is_eligible, const Swarm* swarm, Time now) {
  const PeerConnection* drawn = nullptr;
  std::uint64_t count = 0;
  for (const PeerConnection* each : connections_.neighbours()) {
    if (!is_eligible(*each) || (swarm != nullptr && swarm->is_busy_with(each->id, now))) continue;
    if (random_.below(++count) == 0) drawn = each;
  }
  return drawn;
}

void Admission::ban(const PeerId& peer) {
  if (!banned_.insert(peer).second) return;
  banned_in_order_.push_back(peer);
  if (banned_in_order_.size() <= kMaxBanned) return;
  banned_.erase(banned_in_order_.front());
  banned_in_order_.erase(banned_in_order_.begin());
}

}  // namespace p2p::peer
