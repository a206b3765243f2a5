#include "peer/peer_book.h"

#include <algorithm>
#include <tuple>

#include "base/backoff.h"
#include "base/private_address.h"
#include "base/take_front.h"

namespace p2p::peer {
namespace {

constexpr std::size_t kMaxEvicted = 100;
// A site keeps this many connections when it gives up places for other sites.
constexpr std::ptrdiff_t kMinLinksOfSite = 2;

// The whole crowd would dial a source's neighbours, which must pass its first chunks on.
constexpr std::size_t kPeersInSourceRefusal = 3;
// Without evidence of a source, a host must meet many peers before its stall timeout.
constexpr Duration kUrgentSearchInterval = std::chrono::seconds(1);
// A refused host waits at least this many times as long as its dial took.
constexpr int kDialsPerTurnWait = 20;

std::uint32_t whole_milliseconds(Duration time) {
  const auto count = std::chrono::ceil<std::chrono::milliseconds>(time).count();
  return static_cast<std::uint32_t>(std::clamp<std::int64_t>(count, 0, UINT32_MAX));
}

// How many neighbours have the public address of `peer`.
std::ptrdiff_t links_of_site(const auto& neighbours, const auto& peer) {
  if (peer.local || !peer.listens || peer.listens->address.is_loopback()) return 0;
  return std::ranges::count_if(neighbours, [&](const auto& other) {
    return other.listens && other.listens->address == peer.listens->address;
  });
}

// The newest inbound neighbour of the site with the most links, if that has more than `least`.
std::optional<std::size_t> newest_of_largest_site(const auto& neighbours, std::ptrdiff_t least) {
  std::optional<std::size_t> found;
  for (std::size_t i = neighbours.size(); i-- > 0;) {
    const std::ptrdiff_t links = links_of_site(neighbours, neighbours[i]);
    if (links <= least || neighbours[i].dialled) continue;
    least = links;
    found = i;
  }
  return found;
}

}  // namespace

PeerBook::PeerBook(PeerBookConfig config, Random random, Time now)
    : config_(std::move(config)), random_(random.fork("peer book")) {
  if (!config_.local_dials) config_.local_dials = std::make_shared<LocalDialBudget>();
  if (config_.ramps) {
    ramp_ = DialRamp(now);
    dial(now);
  }
}

// --- candidates

PeerBook::Candidate* PeerBook::find_candidate(const Endpoint& endpoint) {
  const auto found = by_endpoint_.find(endpoint);
  return found == by_endpoint_.end() ? nullptr : &candidates_[found->second];
}

// Null when the book is full of better ones.
PeerBook::Candidate* PeerBook::add_candidate(const Endpoint& endpoint, bool lasting) {
  if (!endpoint.is_dialable()) return nullptr;
  Candidate* known = find_candidate(endpoint);
  if (known == nullptr) {
    if (candidates_.size() >= config_.max_candidates && !make_room()) return nullptr;
    by_endpoint_.emplace(endpoint, candidates_.size());
    candidates_.emplace_back().endpoint = endpoint;
    known = &candidates_.back();
  }
  known->is_source |= lasting && !known->lasting;
  known->lasting |= lasting;
  return known;
}

// Forgets the candidate that failed most often, dead ones first. False when none has failed.
bool PeerBook::make_room() {
  std::optional<std::size_t> worst;
  const auto badness = [&](std::size_t i) {
    return candidates_[i].dead ? kMaxFailures + 1 : candidates_[i].failures;
  };
  for (std::size_t i = 0; i < candidates_.size(); ++i) {
    const Candidate& candidate = candidates_[i];
    if (candidate.lasting || candidate.is_full || candidate.dialling || candidate.connected ||
        badness(i) == 0)
      continue;
    if (!worst || badness(i) > badness(*worst)) worst = i;
  }
  if (worst) drop_candidate(*worst);
  return worst.has_value();
}

void PeerBook::drop_candidate(std::size_t index) {
  by_endpoint_.erase(candidates_[index].endpoint);
  if (index + 1 < candidates_.size()) {
    candidates_[index] = candidates_.back();
    by_endpoint_[candidates_[index].endpoint] = index;
  }
  candidates_.pop_back();
}

void PeerBook::on_candidates(const std::vector<Endpoint>& endpoints, bool lasting, Time now) {
  const bool may_cross = !lasting && first_list_at_ <= now;
  if (!lasting && !endpoints.empty()) first_list_at_ = std::min(first_list_at_, now);
  for (const Endpoint& endpoint : endpoints) {
    const bool is_new = find_candidate(endpoint) == nullptr;
    Candidate* candidate = add_candidate(endpoint, lasting);
    if (candidate != nullptr && is_new && may_cross)
      candidate->not_before = now + kCrossingDialWait;
    if (candidate != nullptr && !candidate->dialling && !candidate->connected)
      candidate->far = false;
  }
  dial(now);
}

void PeerBook::on_sources(const std::vector<Endpoint>& endpoints) {
  for (const Endpoint& endpoint : endpoints)
    if (Candidate* candidate = find_candidate(endpoint); candidate && !candidate->peer)
      candidate->is_source = true;
}

// While a swarm starts, the dials of later peers take about as long as ours did. In a large swarm
// they may choose others, and waiting would leave the first hosts connected only among themselves.
void PeerBook::shorten_crossing_waits(Time now) {
  if (first_list_at_ > now) return;
  const Duration age = now - first_list_at_;
  const bool is_starting = age < kCrossingDialWait;
  const bool is_large = candidates_.size() > config_.degree;
  if (is_starting && dialling_ > 0 && !is_large) return;
  const bool is_needy =
      is_large || neighbours_.empty() || (!is_starting && hunger_ == Hunger::kStarved);
  if (!is_starting && !is_needy) return;
  const Time until = is_needy ? now : now + 2 * age;
  for (Candidate& candidate : candidates_)
    if (candidate.failures == 0) candidate.not_before = std::min(candidate.not_before, until);
}

void PeerBook::on_far_candidates(const std::vector<Endpoint>& endpoints, Time now) {
  for (const Endpoint& endpoint : endpoints) {
    Candidate* candidate = add_candidate(endpoint, false);
    // What the link names, and what is being dialled, stays what it was counted as.
    if (candidate != nullptr && !candidate->lasting && !candidate->dialling)
      candidate->far = !config_.zone.empty();
  }
  if (is_ramping()) first_list_at_ = std::min(first_list_at_, now);
  dial(now);
}

void PeerBook::on_local_candidates(const std::vector<Endpoint>& endpoints, Time now) {
  for (const Endpoint& endpoint : endpoints) {
    knows_local_ = true;
    if (Candidate* candidate = add_candidate(endpoint, false)) candidate->local = true;
    for (Neighbour& neighbour : neighbours_) neighbour.local |= neighbour.listens == endpoint;
  }
  dial(now);
}

bool PeerBook::is_lasting(const Endpoint& endpoint) const {
  const auto found = by_endpoint_.find(endpoint);
  return found != by_endpoint_.end() && candidates_[found->second].lasting;
}

bool PeerBook::is_local(const Endpoint& endpoint) const {
  const auto found = by_endpoint_.find(endpoint);
  return found != by_endpoint_.end() && candidates_[found->second].local;
}

bool PeerBook::is_local(ConnectionId neighbour) const {
  return std::ranges::any_of(neighbours_, [&](const Neighbour& each) {
    return each.connection == neighbour && each.local;
  });
}

void PeerBook::on_seekers(const std::vector<Endpoint>& endpoints, Time now) {
  if (!complete_) return;
  // The other hosts of a burst have not failed to reach us; they have dialled another peer.
  if (is_ramping()) return;
  reach_out_.on_seekers(endpoints, now);
  dial(now);
}

// 1 s, 2 s, 4 s ... 1 min, each between half and all of it, so that many who failed at once do not
// come back at once.
Duration PeerBook::backoff(unsigned failures) {
  return with_jitter(Backoff(kFirstRedial, kLastRedial).after(failures), random_);
}

void PeerBook::fail(const Endpoint& endpoint, Time now) {
  Candidate* candidate = find_candidate(endpoint);
  if (candidate == nullptr) return;
  supply_.on_failed(endpoint);
  candidate->is_full = false;
  ++candidate->failures;
  if (!candidate->lasting && candidate->failures >= kMaxFailures) {
    drop_candidate(static_cast<std::size_t>(candidate - candidates_.data()));
    return;
  }
  candidate->not_before =
      now + backoff(is_hungry() && candidate->lasting ? 1 : candidate->failures);
}

// A crowd makes the peer's handshakes slow, so their time is a measure of its size.
void PeerBook::await_turn(Candidate& candidate, Time source_sent_at, Duration dial_time, Time now) {
  supply_.on_refused(candidate.endpoint, source_sent_at);
  candidate.is_full = true;
  candidate.failures = std::min(candidate.failures + 1, kMaxFailures);

  const Duration doubled = Backoff(kFirstRedial, kLastRedial).after(candidate.failures);
  const Duration wait = std::max(doubled, kDialsPerTurnWait * dial_time);
  candidate.not_before = now + with_jitter(std::min(wait, supply_.turn_wait()), random_);
}

void PeerBook::end_dial(Candidate& candidate) {
  candidate.dialling = false;
  if (std::exchange(candidate.on_local_budget, false)) {
    --dialling_local_;
    return;
  }
  --dialling_;
  dialling_far_ -= candidate.far;
}

void PeerBook::on_dial_failed(const Endpoint& endpoint, bool for_good, Time now) {
  Candidate* candidate = find_candidate(endpoint);
  if (candidate != nullptr && candidate->dialling) {
    end_dial(*candidate);
    candidate->dead |= for_good;
    const Duration dial_time = now - candidate->dialled_at;
    const bool is_lasting = candidate->lasting;
    if (!for_good) fail(endpoint, now);
    // A crowd may have made the handshake time out. If all came back together, it would again.
    if (is_lasting && dial_time >= kFirstRedial) {
      const Duration spread = std::min(2 * dial_time, supply_.turn_wait() / 3);
      candidate->not_before += from_seconds(to_seconds(spread) * random_.unit());
    }
  }
  dial(now);
}

// A busy source cannot say whether it sends, so it is taken to.
void PeerBook::on_dial_busy(const Endpoint& endpoint, Time now) {
  Candidate* candidate = find_candidate(endpoint);
  if (candidate == nullptr || !candidate->dialling || !candidate->is_source)
    return on_dial_failed(endpoint, false, now);

  end_dial(*candidate);
  await_turn(*candidate, now, now - candidate->dialled_at, now);
  dial(now);
}

bool PeerBook::is_usable(const Candidate& candidate) const {
  if (candidate.dialling || candidate.connected || candidate.dead) return false;
  if (!candidate.peer) return true;
  // With a forwarded port both addresses of a local peer work, and the two connections would keep
  // replacing each other.
  const auto is_other_path = [&](const Neighbour& neighbour) {
    return neighbour.local != candidate.local && neighbour.peer == *candidate.peer;
  };
  return !is_banned(*candidate.peer) &&
         !(knows_local_ && std::ranges::any_of(neighbours_, is_other_path));
}

bool PeerBook::is_far(const Neighbour& neighbour) const {
  return !neighbour.local && !config_.zone.empty() && neighbour.zone != config_.zone;
}

std::size_t PeerBook::far_neighbours() const {
  return static_cast<std::size_t>(
      std::count_if(neighbours_.begin(), neighbours_.end(),
                    [&](const Neighbour& neighbour) { return is_far(neighbour); }));
}

std::size_t PeerBook::local_neighbours() const {
  if (!knows_local_) return 0;
  return static_cast<std::size_t>(std::ranges::count(neighbours_, true, &Neighbour::local));
}

std::size_t PeerBook::near_links() const {
  return neighbours_.size() - far_neighbours() - local_neighbours() + dialling_ - dialling_far_;
}

// Up to the degree; and beyond it now and then while we are hungry. Far ones up to their own
// degree, and up to the whole of it where there are no near ones.
PeerBook::Wish PeerBook::wish(Time now) {
  if (complete_ || dialling_ >= config_.max_dialing) return {};
  const std::size_t links = neighbours_.size() + dialling_;
  const std::size_t near = near_links();
  const std::size_t local = local_neighbours();
  // Local neighbours fill the degree only while there are enough links out of the site.
  const bool has_way_out = neighbours_.size() - local >= config_.far_degree;
  Wish wish;
  wish.near = near + (has_way_out ? local : 0) < config_.degree && links < config_.max_neighbours;
  wish.far_last = links - near - local >= config_.far_degree;
  wish.far = !config_.zone.empty() && (!wish.far_last || links < config_.degree);
  if (!is_hungry() || links < config_.degree) return wish;
  if (hunger_ != Hunger::kStarved && links >= config_.max_neighbours) return wish;
  // A supplied host waits for the source, as all others do. Its dials would only displace peers.
  const Time search_at =
      is_supplied_ ? std::max(search_at_, hunger_since_ + kLastSearchInterval) : search_at_;
  wish.search = now >= search_at;
  if (!wish.search) wake_at_ = std::min(wake_at_, search_at);
  return wish;
}

// At the cap somebody goes who is not busy, by lot: in a search nobody has anything for us, and one
// of many near ones is worth less than a far one. Of those that are far only where all are. Nobody
// goes where all are busy.
void PeerBook::make_place_for_dial(Time now) {
  if (neighbours_.size() + dialling_ < config_.max_neighbours || neighbours_.empty()) return;
  const bool all_far = far_neighbours() == neighbours_.size();
  std::optional<std::size_t> goes;
  std::uint64_t ties = 0;
  for (std::size_t i = 0; i < neighbours_.size(); ++i) {
    if (!all_far && is_far(neighbours_[i])) continue;
    if (is_busy_ && is_busy_(neighbours_[i].connection)) continue;
    if (random_.below(++ties) == 0) goes = i;
  }
  if (!goes) return;
  close(neighbours_[*goes], ByeReason::kFull, "looking for a peer with more chunks", now);
  leave(*goes, now);
}

// The search interval doubles with each dial, and shrinks by the time for which we are fed. So it
// follows the time between chunks where the source is what all wait for.
void PeerBook::set_hunger(Hunger hunger, Time now) {
  const bool was_hungry = is_hungry();
  hunger_ = hunger;
  if (was_hungry == is_hungry()) return;
  const Duration lasted = now - std::exchange(hunger_since_, now);
  if (was_hungry) return;

  for (Candidate& candidate : candidates_)
    if (candidate.lasting && !candidate.is_full)
      candidate.not_before = std::min(candidate.not_before, now + backoff(1));
  search_interval_ = std::max(kSearchInterval, search_interval_ - lasted);
  search_at_ = now + search_interval_;
  wake_at_ = std::min(wake_at_, now + kSearchInterval);
}

// Those that failed least come first, by lot among equals.
void PeerBook::dial(Time now) {
  wake_at_ = kNever;
  for (const Neighbour& neighbour : neighbours_)
    wake_at_ = std::min(wake_at_, neighbour.next_peers);
  if (complete_) {
    wake_at_ = std::min(wake_at_, ramp_.update(true, now));
    return dial_seekers(now);
  }
  is_supplied_ = now < supply_.supplied_until() && role_().relays;
  if (is_supplied_) wake_at_ = std::min(wake_at_, supply_.supplied_until());

  shorten_crossing_waits(now);
  if (knows_local_) dial_local(now);
  if (is_ramping()) dial_ramp(now);
  if (is_ramping()) return;
  if (needs_source()) dial_sources(now);

  for (Wish wants = wish(now); wants.is_any(); wants = wish(now)) {
    const auto is_wished = [&](const Candidate& candidate) {
      return candidate.far ? wants.far : wants.near;
    };
    const auto rank = [&](const Candidate& candidate) {
      if (needs_source() && candidate.is_source && candidate.failures == 0) return 0u;
      return 1 + candidate.failures + (candidate.far && wants.far_last ? kMaxFailures : 0);
    };
    Candidate* best = nullptr;
    std::uint64_t ties = 0;
    Time next = kNever;
    for (Candidate& candidate : candidates_) {
      if (candidate.local && !candidate.lasting) continue;
      if (!is_usable(candidate) || !(wants.search || is_wished(candidate))) continue;
      if (candidate.not_before > now) {
        next = std::min(next, candidate.not_before);
        continue;
      }
      if (best != nullptr && rank(candidate) > rank(*best)) continue;
      if (best == nullptr || rank(candidate) < rank(*best)) ties = 0;
      if (random_.below(++ties) == 0) best = &candidate;
    }
    if (best == nullptr) {
      wake_at_ = std::min(wake_at_, next);
      return;
    }
    const bool is_search = !is_wished(*best);
    if (!dial_if_possible(Endpoint(best->endpoint), now)) return;
    if (is_search) {
      const Duration longest = has_live_source(now) ? kLastSearchInterval : kUrgentSearchInterval;
      search_interval_ = std::min(2 * search_interval_, longest);
      search_at_ = now + search_interval_;
    }
  }
}

// These dials wait for no others: where no host accepts connections, those take all their time.
void PeerBook::dial_sources(Time now) {
  std::vector<Endpoint> due;
  for (const Candidate& candidate : candidates_) {
    if (!(candidate.lasting || candidate.is_full) || !is_usable(candidate)) continue;
    const Time at = std::max(candidate.not_before, hunger_since_ + kSearchInterval);
    if (at <= now)
      due.push_back(candidate.endpoint);
    else
      wake_at_ = std::min(wake_at_, at);
  }
  for (const Endpoint& endpoint : due)
    if (!dial_if_possible(endpoint, now)) return;
}

bool PeerBook::dial_if_possible(const Endpoint& endpoint, Time now) {
  find_candidate(endpoint)->dialling = true;
  const std::size_t links = neighbours_.size() + dialling_;
  make_place_for_dial(now);  // moves candidates
  Candidate& candidate = *find_candidate(endpoint);
  if (links >= config_.max_neighbours && links == neighbours_.size() + dialling_ &&
      !neighbours_.empty()) {
    candidate.dialling = false;
    wake_at_ = std::min(wake_at_, now + kSearchInterval);
    return false;
  }

  start_dial(candidate, now);
  return true;
}

void PeerBook::start_dial(Candidate& candidate, Time now) {
  candidate.dialling = true;
  candidate.dialled_at = now;
  ++dialling_;
  dialling_far_ += candidate.far;
  actions_.push_back(Dial{candidate.endpoint});
}

// The first dial waits for an owner's list. Only the last one prefers the link's seeders.
void PeerBook::dial_ramp(Time now) {
  const auto dialled = static_cast<std::size_t>(std::ranges::count_if(
      neighbours_, [](const Neighbour& each) { return each.dialled.has_value(); }));
  wake_at_ = std::min(wake_at_, ramp_.update(dialled > 0, now));
  const bool is_first = ramp_.dials() == 1;
  if (!is_ramping() || dialled + dialing() >= ramp_.dials() || (is_first && first_list_at_ > now))
    return;
  const auto rank = [&](const Candidate& each) {
    return std::tuple(each.failures, each.lasting == (ramp_.dials() < kRampDials), each.far);
  };
  Candidate* best = nullptr;
  std::uint64_t ties = 0;
  for (Candidate& candidate : candidates_) {
    if ((candidate.local && !candidate.lasting) || !is_usable(candidate) ||
        candidate.not_before > now)
      continue;
    if (best != nullptr && rank(candidate) > rank(*best)) continue;
    if (best == nullptr || rank(candidate) < rank(*best)) ties = 0;
    if (random_.below(++ties) == 0) best = &candidate;
  }
  if (best == nullptr) return;
  start_dial(*best, now);
}

void PeerBook::end_ramp(Time now) {
  if (std::exchange(ramp_, {}).is_active()) dial(now);
}

// Up to the degree, and while we are hungry one at a time beyond it.
void PeerBook::dial_local(Time now) {
  while (neighbours_.size() + dialling_local_ < config_.max_neighbours &&
         (local_neighbours() + dialling_local_ < config_.degree ||
          (is_hungry() && dialling_local_ == 0))) {
    Candidate* best = nullptr;
    for (Candidate& candidate : candidates_) {
      if (!candidate.local || !is_usable(candidate)) continue;
      if (candidate.not_before > now)
        wake_at_ = std::min(wake_at_, candidate.not_before);
      else if (best == nullptr || candidate.failures < best->failures)
        best = &candidate;
    }
    if (best == nullptr) return;
    if (!config_.local_dials->take(now)) {
      wake_at_ = std::min(wake_at_, config_.local_dials->next_at());
      return;
    }
    best->dialling = best->on_local_budget = true;
    best->dialled_at = now;
    ++dialling_local_;
    actions_.push_back(Dial{best->endpoint});
  }
}

void PeerBook::dial_seekers(Time now) {
  while (dialling_ < config_.max_dialing &&
         neighbours_.size() - local_neighbours() + dialling_ < config_.degree) {
    const std::optional<Endpoint> seeker = reach_out_.next(now);
    if (!seeker) {
      wake_at_ = std::min(wake_at_, reach_out_.next_timeout());
      return;
    }
    Candidate* candidate = add_candidate(*seeker, false);
    if (candidate == nullptr || !is_usable(*candidate)) continue;
    start_dial(*candidate, now);
  }
}

// --- neighbours

PeerBook::Neighbour* PeerBook::find_neighbour(ConnectionId connection) {
  const auto found = std::ranges::find(neighbours_, connection, &Neighbour::connection);
  return found == neighbours_.end() ? nullptr : &*found;
}

// Where our neighbours can be dialled, for `reader` to know.
std::vector<Endpoint> PeerBook::known_to(const Neighbour& reader) const {
  const auto& place = reader.dialled ? reader.dialled : reader.listens;
  const bool on_loopback = place && place->address.is_loopback();
  // Covers the peers of our site that no owner has introduced, such as those that came by our link.
  const bool is_outside = !place || (!on_loopback && !is_private(place->address));
  std::vector<Endpoint> known;
  for (const Neighbour& neighbour : neighbours_) {
    if (neighbour.connection == reader.connection || !neighbour.listens) continue;
    if (neighbour.listens->address.is_loopback() && !on_loopback) continue;
    if (neighbour.peer == reader.peer || neighbour.local) continue;
    if (is_outside && is_private(neighbour.listens->address)) continue;
    if (!reader.zone.empty() && neighbour.zone != reader.zone) continue;
    known.push_back(*neighbour.listens);
    if (known.size() == kMaxPeersInMessage) break;
  }
  return known;
}

void PeerBook::close(const Neighbour& who, ByeReason reason, std::string text, Time now) {
  Close close{who.connection, Bye{reason, std::move(text)}, {}};
  if (reason == ByeReason::kFull) {
    close.known = known_to(who);
    const SupplyRole role = role_();
    if (role.source_silence && close.known.size() > kPeersInSourceRefusal) {
      random_.shuffle(close.known);
      close.known.resize(kPeersInSourceRefusal);
    }

    const auto silence = role.source_silence ? role.source_silence
                         : role.relays       ? supply_.heartbeat_age(now)
                                             : std::nullopt;
    if (silence) close.bye.source_silence_ms = whole_milliseconds(*silence);
  }
  actions_.push_back(std::move(close));
}

// Takes a neighbour out; its place may be dialled again after a while.
void PeerBook::leave(std::size_t index, Time now) {
  const Neighbour gone = neighbours_[index];
  neighbours_.erase(neighbours_.begin() + static_cast<std::ptrdiff_t>(index));
  supply_.on_disconnected(gone.connection);
  for (const auto& place : {gone.dialled, gone.listens}) {
    if (!place) continue;
    Candidate* candidate = find_candidate(*place);
    if (candidate == nullptr || !candidate->connected) continue;
    candidate->connected = false;
    // A connection that held for a while says that the place is good.
    if (now - gone.since >= kSettled) {
      candidate->failures = 0;
      candidate->is_source = gone.has_sent;
    }
    if (gone.refused_with)
      await_turn(*candidate, *gone.refused_with, gone.dial_time, now);
    else
      fail(*place, now);
  }
}

// Of two connections to one peer, which goes? Returns whether the newcomer stays.
bool PeerBook::settle_duplicate(const Neighbour& newcomer, Time now) {
  const auto old = std::ranges::find(neighbours_, newcomer.peer, &Neighbour::peer);
  if (old == neighbours_.end()) return true;
  const bool new_is_ours = newcomer.dialled.has_value();
  const bool old_is_ours = old->dialled.has_value();
  const bool ours_stays = config_.self < newcomer.peer;
  const bool new_stays =
      new_is_ours != old_is_ours ? new_is_ours == ours_stays : now - old->since >= kSettled;
  if (!new_stays) return false;
  close(*old, ByeReason::kDuplicate, "duplicate connection", now);
  leave(static_cast<std::size_t>(old - neighbours_.begin()), now);
  return true;
}

// At the cap: somebody goes who has settled and is not busy. Those who came to us first: whom we
// dialled ourselves no crowd of newcomers should drive out, busy or not, as long as they are no
// more than half our degree.
bool PeerBook::make_place(const Neighbour& newcomer, Time now) {
  if (neighbours_.size() < config_.max_neighbours) return true;
  while (!evicted_.empty() && now - evicted_.front().at >= kEvictedFor) evicted_.pop_front();
  if (std::any_of(evicted_.begin(), evicted_.end(),
                  [&](const Evicted& evicted) { return evicted.peer == newcomer.peer; }))
    return false;
  // The hosts of a site share one uplink, so a site must not take all places while another waits.
  // This may cut off a chunk, but it stops once the places are spread.
  const std::ptrdiff_t links = links_of_site(neighbours_, newcomer);
  if (newcomer.listens && links < static_cast<std::ptrdiff_t>(config_.far_degree)) {
    if (const auto goes =
            newest_of_largest_site(neighbours_, std::max(links + 1, kMinLinksOfSite))) {
      close(neighbours_[*goes], ByeReason::kFull, "replaced by a peer from another site", now);
      leave(*goes, now);
      return true;
    }
  }
  const auto has_settled = [&](const Neighbour& neighbour) {
    return now - neighbour.since >= kSettled;
  };
  const bool ours = std::none_of(neighbours_.begin(), neighbours_.end(),
                                 [&](const auto& one) { return !one.dialled && has_settled(one); });
  const auto dialled =
      std::count_if(neighbours_.begin(), neighbours_.end(),
                    [](const Neighbour& neighbour) { return neighbour.dialled.has_value(); });
  if (ours && static_cast<std::size_t>(dialled) <= config_.degree / 2) return false;
  std::optional<std::size_t> goes;
  std::uint64_t ties = 0;
  for (std::size_t i = 0; i < neighbours_.size(); ++i) {
    const Neighbour& neighbour = neighbours_[i];
    if (neighbour.dialled.has_value() != ours || !has_settled(neighbour)) continue;
    if (is_busy_ && is_busy_(neighbour.connection)) continue;
    if (random_.below(++ties) == 0) goes = i;
  }
  if (!goes) return false;
  evicted_.push_back({neighbours_[*goes].peer, now});
  if (evicted_.size() > kMaxEvicted) evicted_.pop_front();
  close(neighbours_[*goes], ByeReason::kFull, "replaced by a new peer", now);
  leave(*goes, now);
  return true;
}

bool PeerBook::on_joined(ConnectionId connection, const PeerId& peer,
                         std::optional<Endpoint> dialled, std::optional<Endpoint> listens,
                         const std::string& zone, Time now, bool says_local) {
  if (listens && !listens->is_dialable()) listens.reset();
  Candidate* candidate = dialled ? find_candidate(*dialled) : nullptr;
  Duration dial_time{};
  if (candidate != nullptr && candidate->dialling) {
    dial_time = now - candidate->dialled_at;
    if (candidate->on_local_budget) config_.local_dials->refund();
    end_dial(*candidate);
  }
  const bool local = dialled ? is_local(*dialled) : says_local || (listens && is_local(*listens));
  knows_local_ |= local;
  const Neighbour newcomer{connection,           peer,  dialled,  listens, zone, now,
                           now + kPeersInterval, local, dial_time};
  const auto refuse = [&](ByeReason reason, std::string text, bool for_good) {
    Candidate* place = dialled ? find_candidate(*dialled) : nullptr;
    if (place != nullptr) {
      place->peer = peer;
      place->dead |= for_good;
      if (!for_good && !place->connected) fail(*dialled, now);
    }
    close(newcomer, reason, std::move(text), now);
    dial(now);
    return false;
  };
  if (peer == config_.self) return refuse(ByeReason::kSelf, "both ends are the same peer", true);
  if (is_banned(peer)) return refuse(ByeReason::kBanned, "banned for a corrupt chunk", false);
  if (!settle_duplicate(newcomer, now))
    return refuse(ByeReason::kDuplicate, "duplicate connection", false);
  if (!make_place(newcomer, now)) return refuse(ByeReason::kFull, "no free slot", false);

  // A local peer does not show that hosts outside can reach us.
  if (!local) dialled ? reach_out_.on_answered(now) : reach_out_.on_came(now);
  neighbours_.push_back(newcomer);
  for (const auto& place : {dialled, listens}) {
    if (!place) continue;
    Candidate* known = add_candidate(*place, false);
    if (known == nullptr) continue;
    known->connected = true;
    known->peer = peer;
    known->local |= local;
    if (!known->dialling) known->far = is_far(newcomer) && !known->lasting;
  }
  send_peers(neighbours_.back(), now);
  send_heartbeat(neighbours_.back(), now);
  dial(now);
  return true;
}

void PeerBook::on_disconnected(ConnectionId connection, Time now) {
  const Neighbour* neighbour = find_neighbour(connection);
  if (neighbour != nullptr) leave(static_cast<std::size_t>(neighbour - neighbours_.data()), now);
  dial(now);
}

void PeerBook::on_full(ConnectionId connection, const Bye& bye, Time now) {
  Neighbour* const neighbour = find_neighbour(connection);
  const bool is_candidate =
      neighbour != nullptr && neighbour->dialled && find_candidate(*neighbour->dialled) != nullptr;
  if (is_candidate && bye.source_silence_ms)
    neighbour->refused_with = now - std::chrono::milliseconds(*bye.source_silence_ms);
}

// --- heartbeats

void PeerBook::on_heartbeat(ConnectionId connection, const Heartbeat& heartbeat, Time now) {
  if (!complete_ && find_neighbour(connection) != nullptr)
    pass_on(connection, now - std::chrono::milliseconds(heartbeat.age_ms), now);
}

void PeerBook::on_source_progress(const SourceProgress& progress, Time now) {
  Neighbour* const neighbour = find_neighbour(progress.connection);
  if (neighbour != nullptr) neighbour->has_sent = true;
  if (neighbour != nullptr || progress.connection == 0) pass_on(progress.connection, now, now);
}

void PeerBook::pass_on(ConnectionId from, Time sent_at, Time now) {
  if (supply_.on_heartbeat(from, sent_at, now))
    for (const Neighbour& neighbour : neighbours_)
      if (neighbour.connection != from) send_heartbeat(neighbour, now);
  if (!complete_ && !is_supplied_) dial(now);
}

void PeerBook::send_heartbeat(const Neighbour& to, Time now) {
  const std::optional<Duration> age = supply_.heartbeat_age(now);
  if (!age) return;
  if (const SupplyRole role = role_(); role.relays || role.source_silence)
    actions_.push_back(SendHeartbeat{to.connection, {whole_milliseconds(*age)}});
}

void PeerBook::ban(const PeerId& peer) {
  if (!banned_.insert(peer).second) return;
  banned_order_.push_back(peer);
  if (banned_order_.size() <= kMaxBanned) return;
  banned_.erase(banned_order_.front());
  banned_order_.pop_front();
}

bool PeerBook::is_banned(const PeerId& peer) const { return banned_.contains(peer); }

void PeerBook::set_complete(Time now) {
  complete_ = true;
  dial(now);
}

std::size_t PeerBook::wanted() const {
  if (complete_ || (is_ramping() && !neighbours_.empty())) return 0;
  if (needs_source()) return config_.degree;  // those at hand may be of our own group
  const auto at_hand = static_cast<std::size_t>(
      std::count_if(candidates_.begin(), candidates_.end(), [&](const Candidate& candidate) {
        return is_usable(candidate) && !candidate.far && !candidate.local;
      }));
  const std::size_t have = near_links() + at_hand;
  return have >= config_.degree ? 0 : config_.degree - have;
}

std::size_t PeerBook::neighbours() const { return neighbours_.size(); }
std::size_t PeerBook::dialing() const { return dialling_ + dialling_local_; }

bool PeerBook::has_candidates() const {
  return std::any_of(candidates_.begin(), candidates_.end(),
                     [&](const Candidate& candidate) { return is_usable(candidate); });
}

void PeerBook::send_peers(Neighbour& neighbour, Time now) {
  neighbour.next_peers = now + kPeersInterval;
  std::vector<Endpoint> known = known_to(neighbour);
  if (!known.empty() && !is_ramping())
    actions_.push_back(SendPeers{neighbour.connection, std::move(known)});
}

Time PeerBook::next_timeout() const { return wake_at_; }

void PeerBook::on_timeout(Time now) {
  if (now < wake_at_) return;
  for (Neighbour& neighbour : neighbours_)
    if (neighbour.next_peers <= now) send_peers(neighbour, now);
  dial(now);
}

std::optional<PeerBookAction> PeerBook::poll_action() { return take_front(actions_); }

}  // namespace p2p::peer
