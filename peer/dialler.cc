#include "peer/dialler.h"

#include <algorithm>
#include <utility>

#include "base/backoff.h"

namespace p2p::peer {
namespace {

// Without evidence of a source, a host must meet many peers before its stall timeout.
constexpr Duration kUrgentSearchInterval = std::chrono::seconds(1);

Time now_if(bool condition) { return condition ? Time::min() : kNever; }

}  // namespace

// --- inputs

void Dialler::add(const FoundPeer& peer, Time now) {
  const Scope scope = peer.scope == Scope::kFar && !has_zone_ ? Scope::kNear : peer.scope;
  const bool is_late = peer.scope == Scope::kNear && first_list_at_ <= now;
  Address* const address = addresses_.add(peer.endpoint, scope, {is_late ? now : kNever});
  if (address == nullptr || scope == Scope::kLocal) return;
  address->may_be_source |= peer.is_complete && !address->peer;

  // The other hosts of a burst have not failed to reach this one; they have dialled another peer.
  if (is_complete_ && !peer.is_complete && !is_ramping())
    reach_out_.on_seekers({peer.endpoint}, now);
}

void Dialler::add_found(const std::vector<FoundPeer>& found, Time now) {
  for (const FoundPeer& peer : found) add(peer, now);
  if (is_ramping() || std::ranges::count(found, Scope::kNear, &FoundPeer::scope) > 0)
    first_list_at_ = std::min(first_list_at_, now);
  wake_by(now);
}

void Dialler::add_hearsay(const std::vector<Endpoint>& endpoints, Time now) {
  for (const Endpoint& endpoint : endpoints)
    addresses_.add(endpoint, Scope::kNear, {first_list_at_ <= now ? now : kNever});
  if (!endpoints.empty()) first_list_at_ = std::min(first_list_at_, now);
}

void Dialler::add_fast(const std::vector<Endpoint>& endpoints, Time now) {
  for (const Endpoint& endpoint : endpoints) {
    if (introduced_ == tuning_.max_neighbours) return;
    Address* const address = addresses_.add(endpoint, Scope::kNear);
    if (address == nullptr || std::exchange(address->is_fast, true)) continue;
    ++introduced_;
    if (address->is_idle()) address->state = Address::Untried{};
    wake_by(now);
  }
}

void Dialler::on_responded(const PeerConnection& connection) {
  if (!connection.dialled) return;
  const auto& dial = std::get<Address::Dialling>(addresses_.find(*connection.dialled)->state);
  if (dial.counted_as == Scope::kLocal) host_.local_dials.refund();
}

void Dialler::on_joined(const PeerConnection& neighbour, Time now) {
  // A local peer does not show whether hosts outside can reach this one.
  if (neighbour.scope == Scope::kLocal) return;
  const IpAddress& from = neighbour.remote.address;
  neighbour.is_outbound ? reach_out_.on_answered(from, now) : reach_out_.on_came(from, now);
}

void Dialler::on_heartbeat(Time now) {
  if (!is_complete_ && (!is_supplied_ || supply_.room_age(now))) wake_by(now);
}

// The search interval doubles with each dial, and shrinks by the time for which this host is fed.
// So it follows the time between chunks where all wait for the source.
void Dialler::set_hunger(Hunger hunger, Time now) {
  if (hunger == hunger_) return;
  if (hunger > hunger_) wake_by(now + kSearchInterval);
  const bool was_hungry = std::exchange(hunger_, hunger) != Hunger::kFed;
  if (was_hungry == is_hungry()) return;

  const Duration lasted = now - std::exchange(hunger_since_, now);
  if (was_hungry) return;
  search_interval_ = std::max(kSearchInterval, search_interval_ - lasted);
  search_at_ = now + search_interval_;
}

void Dialler::set_complete(Time now) {
  is_complete_ = true;
  wake_by(now);
}

void Dialler::end_ramp(Time now) {
  ramp_ = {};
  wake_by(now);
}

// --- the choice

std::optional<Dialler::Choice> Dialler::poll(const Swarm* swarm, Time now) {
  if (!addresses_.take_news() && now < wake_at_) return std::nullopt;
  wake_at_ = ramp_.update(is_complete_ || connections_.dialled_neighbours() > 0, now);
  is_supplied_ = now < supply_.supplied_until() && (swarm == nullptr || swarm->role(now).relays);
  if (is_supplied_) wake_by(supply_.supplied_until());
  wants_room_ = is_supplied_ && supply_.room_age(now) && swarm != nullptr && !swarm->has_source();

  for (const Quota quota :
       {Quota::kSite, Quota::kRamp, Quota::kSource, Quota::kRoom, Quota::kFast, Quota::kFar,
        Quota::kNear, Quota::kMoreFar, Quota::kSearch, Quota::kSeeker}) {
    const Time opens = opens_at(quota);
    if (opens > now) wake_by(opens);
    const Address* const best = opens <= now ? best_due(quota, now) : nullptr;
    if (best == nullptr) continue;

    Choice choice{best->endpoint, {}};
    const bool needs_place = quota != Quota::kSite && quota != Quota::kFast;
    if (needs_place && links() >= tuning_.max_neighbours && links() > dials()) {
      choice.replaced = admission_.make_place_for_dial(swarm, now);
      if (!choice.replaced) {
        wake_by(now + kSearchInterval);
        break;
      }
    }
    start(quota, *best, now);
    return choice;
  }

  if (dials() == 0 && first_list_at_ <= now && first_dials_ended_at_ == kNever)
    wake_at_ = first_dials_ended_at_ = now;
  return std::nullopt;
}

Time Dialler::opens_at(Quota quota) const {
  if (is_complete_ != (quota == Quota::kSeeker)) return kNever;
  const std::size_t neighbours = connections_.neighbours().size();
  const std::size_t local = addresses_.has_local() ? connections_.neighbours_in(Scope::kLocal) : 0;
  const std::size_t local_dials = addresses_.dials(Scope::kLocal);
  const bool may_dial = !is_ramping() && dials() < tuning_.max_dialing;

  switch (quota) {
    case Quota::kSite: {
      const bool wants_more =
          local + local_dials < tuning_.degree || (is_hungry() && local_dials == 0);
      const bool has_place = neighbours + local_dials < tuning_.max_neighbours;
      return addresses_.has_local() && wants_more && has_place ? host_.local_dials.next_at()
                                                               : kNever;
    }
    case Quota::kRamp:
      // The first dial waits for an owner's list.
      return now_if(is_ramping() && (ramp_.dials() > 1 || first_list_at_ != kNever) &&
                    connections_.dialled_neighbours() + dials() + local_dials < ramp_.dials());
    case Quota::kSource:
      return needs_source() && !is_ramping() ? hunger_since_ + kSearchInterval : kNever;
    case Quota::kRoom:
      return now_if(wants_room_ && may_dial && dials() == 0);
    case Quota::kFast:
      return now_if(introduced_ > 0 && !is_ramping() && links() < tuning_.most_places);
    case Quota::kFar:
      return now_if(may_dial && has_zone_ && links_in(Scope::kFar) < tuning_.far_degree);
    case Quota::kNear: {
      // Local neighbours fill the degree only while there are enough links out of the site.
      const std::size_t counted = neighbours - local >= tuning_.far_degree ? local : 0;
      return now_if(may_dial && links_in(Scope::kNear) + counted < tuning_.degree &&
                    links() < tuning_.max_neighbours);
    }
    case Quota::kMoreFar:
      return now_if(may_dial && has_zone_ && links() < tuning_.degree);
    case Quota::kSearch:
      return may_dial ? search_opens_at() : kNever;
    case Quota::kSeeker:
      return may_dial && links() - local < tuning_.degree ? reach_out_.next_timeout() : kNever;
  }
  return kNever;
}

// Only a starved host gives up a neighbour for its search.
Time Dialler::search_opens_at() const {
  if (!is_hungry() || links() < tuning_.degree) return kNever;
  if (hunger_ != Hunger::kStarved && links() >= tuning_.max_neighbours) return kNever;
  // A supplied host waits for the source, as all others do. Its dials would only displace peers.
  return is_supplied_ ? std::max(search_at_, hunger_since_ + kLastSearchInterval) : search_at_;
}

std::optional<std::int64_t> Dialler::rank(Quota quota, const Address& address) const {
  const auto rank_if = [](bool condition, std::int64_t rank) {
    return condition ? std::optional(rank) : std::nullopt;
  };
  const bool is_far = address.scope == Scope::kFar;
  const bool is_public = address.scope != Scope::kLocal || address.lasting;
  const std::int64_t failures = address.failures;
  const bool is_untried_source = needs_source() && address.may_be_source && failures == 0;
  const std::int64_t usual = is_untried_source ? -1 : failures;

  switch (quota) {
    case Quota::kSite:
      return rank_if(address.scope == Scope::kLocal, failures);
    case Quota::kRamp: {
      // Only the last dial prefers the link's seeders.
      const bool is_avoided = address.lasting == (ramp_.dials() < kRampDials);
      return rank_if(is_public, 4 * failures + (is_avoided ? 2 : 0) + (is_far ? 1 : 0));
    }
    case Quota::kSource:
      return rank_if(address.lasting || address.is<Address::Refused>() ||
                         (address.may_be_source && address.peer),
                     usual);
    case Quota::kRoom:
      return rank_if(!is_far && (!address.has_delivered || is_hungry()) &&
                         (address.lasting || address.may_be_source),
                     failures);
    case Quota::kFast:
      return rank_if(address.is_fast && address.failures < kMaxFailures, failures);
    case Quota::kFar:
    case Quota::kMoreFar:
      return rank_if(is_far, usual);
    case Quota::kNear:
      return rank_if(is_public && !is_far, usual);
    case Quota::kSearch:
      return rank_if(is_public, is_far && !is_untried_source ? usual + kMaxFailures : usual);
    case Quota::kSeeker:
      break;  // in the order of ReachOut
  }
  return std::nullopt;
}

const Address* Dialler::next_seeker(Time now) {
  const std::optional<Endpoint> seeker = reach_out_.next(now);
  const Address* const address = seeker ? addresses_.find(*seeker) : nullptr;
  if (address != nullptr && address->is_idle()) return address;
  wake_by(reach_out_.next_timeout());
  return nullptr;
}

const Address* Dialler::best_due(Quota quota, Time now) {
  if (quota == Quota::kSeeker) return next_seeker(now);

  const Address* best = nullptr;
  std::pair<std::int64_t, double> best_order;
  for (const Address& address : addresses_.all()) {
    const auto its_rank = address.is_idle() ? rank(quota, address) : std::nullopt;
    if (!its_rank) continue;
    // A first refusal says little beside the news of room.
    const bool is_invited =
        quota == Quota::kRoom && address.is<Address::Refused>() && address.failures == 1;
    if (const Time at = is_invited ? now : due(address, now); at > now) {
      wake_by(at);
    } else if (const std::pair order(*its_rank, address.jitter);
               best == nullptr || order < best_order) {
      best = &address;
      best_order = order;
    }
  }
  return best;
}

Time Dialler::due(const Address& address, Time now) const {
  if (const auto* const untried = std::get_if<Address::Untried>(&address.state))
    return untried->listed_late == kNever ? now : end_of_crossing_wait(untried->listed_late, now);
  if (const auto* const refused = std::get_if<Address::Refused>(&address.state))
    return refused->due;

  // Between half and all of the wait, so that hosts that failed together do not retry together.
  const auto& failed = std::get<Address::Failed>(address.state);
  const auto jittered = [&](Duration wait) {
    return from_seconds(to_seconds(wait) * (1 + address.jitter) / 2);
  };
  const Time usual =
      failed.since + jittered(Backoff(kFirstRedial, kLastRedial).after(address.failures));
  if (!address.lasting || !is_hungry()) return usual;
  return std::min(usual, std::max(failed.since, hunger_since_) + jittered(kFirstRedial));
}

// In a large swarm the later peers may choose others, and waiting would leave the first hosts
// connected only among themselves. Nor does a host wait for a peer that may be its only source.
Time Dialler::end_of_crossing_wait(Time listed, Time now) const {
  const bool is_starting = now - first_list_at_ < kCrossingDialWait;
  const bool is_needy =
      is_starting ? links() == 0 : connections_.neighbours().empty() || hunger_ == Hunger::kStarved;
  if (is_needy || addresses_.all().size() > tuning_.degree) return now;

  // While a swarm starts, the dials of later peers take about as long as this host's first ones.
  const Time longest = listed + kCrossingDialWait;
  if (first_dials_ended_at_ == kNever) return longest;
  const Time from = std::max(listed, first_dials_ended_at_);
  return std::min(longest, from + 2 * (from - first_list_at_));
}

void Dialler::start(Quota quota, const Address& address, Time now) {
  if (quota == Quota::kSite) host_.local_dials.take(now);
  if (quota == Quota::kSearch) {
    const bool has_source = now < supply_.alive_until();
    search_interval_ =
        std::min(2 * search_interval_, has_source ? kLastSearchInterval : kUrgentSearchInterval);
    search_at_ = now + search_interval_;
  }

  const bool is_site = quota == Quota::kSite, is_far = address.scope == Scope::kFar;
  addresses_.on_dialling(address.endpoint,
                         is_site ? Scope::kLocal : (is_far ? Scope::kFar : Scope::kNear));
}

bool Dialler::is_starving() const {
  if (hunger_ == Hunger::kStarved && !is_supplied_) return true;
  return wants_room_ && std::ranges::none_of(addresses_.all(), [](const Address& each) {
           return each.may_be_source || each.lasting;
         });
}

std::size_t Dialler::wanted() const {
  if (is_complete_ || (is_ramping() && !connections_.neighbours().empty())) return 0;
  // Those at hand may be of this host's own group, or dead.
  if (needs_source() || is_starving()) {
    const auto is_dead = [](const Address& each) { return !each.peer && each.failures > 0; };
    const auto dead = static_cast<std::size_t>(std::ranges::count_if(addresses_.all(), is_dead));
    return std::min(tuning_.degree + dead, std::max(tuning_.degree, kMaxPeersInMessage));
  }

  std::size_t have = links_in(Scope::kNear);
  for (const Address& address : addresses_.all()) {
    if (have >= tuning_.degree) break;
    have += address.is_idle() && address.scope == Scope::kNear ? 1 : 0;
  }
  return tuning_.degree - std::min(have, tuning_.degree);
}

}  // namespace p2p::peer
