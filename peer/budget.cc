#include "peer/budget.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "absl/container/inlined_vector.h"
#include "base/bytes.h"

namespace p2p::peer {
namespace {

std::uint64_t key_of(const PeerId& peer) { return get_u64(peer.bytes.data()); }

bool has_key(const std::vector<std::uint64_t>& keys, std::uint64_t key) {
  return std::ranges::find(keys, key) != keys.end();
}

}  // namespace

void LinkProbe::restart() {
  scale_ = 1;
  best_rate_ = base_rate_ = 0;
  steady_periods_ = 0;
  period_ = {};
}

void LinkProbe::on_transferred(std::uint32_t bytes, std::uint32_t concurrent, bool is_limited,
                               Time now) {
  if (period_.since == kNever) {
    period_.since = now;
    return;
  }
  period_.bytes += bytes;
  period_.limited_transfers += is_limited;
  const Duration length = now - period_.since;
  if (++period_.transfers < tuning_.rounds_in_period * concurrent ||
      length < tuning_.min_probe_period)
    return;
  adjust(static_cast<double>(period_.bytes) / to_seconds(length),
         2 * period_.limited_transfers > period_.transfers);
  period_ = {now};
}

void LinkProbe::adjust(double rate, bool was_limited) {
  const bool has_changed =
      rate > tuning_.rate_noise * best_rate_ || tuning_.rate_noise * rate < best_rate_;
  const double weight = was_limited ? tuning_.limited_rate_weight : tuning_.free_rate_weight;
  best_rate_ = std::max(rate, best_rate_ + weight * (rate - best_rate_));
  if (base_rate_ == 0) base_rate_ = rate;
  if (scale_ < 2 || 2 * rate < base_rate_)
    base_rate_ = std::min((base_rate_ + rate) / 2, best_rate_);
  const bool grows =
      was_limited && (has_changed || ++steady_periods_ % tuning_.periods_per_probe == 0);
  // New flows fill socket buffers, which looks like a higher rate for a while. So the scale may not
  // run ahead of what it has gained.
  const double most = std::clamp(2 * best_rate_ / base_rate_, 2.0, kMaxScale);
  const bool has_paid = rate > tuning_.rate_noise * base_rate_;
  scale_ = std::clamp(scale_ * (grows ? 2 : has_paid ? tuning_.scale_decay : 0), 1.0, most);
}

Budget::Claim::~Claim() {
  begin(rank_, measured_at_);
  end({});
}

void Budget::Claim::begin(Rank rank, Time now) {
  if (is_shared()) flow_seconds_ = flow_seconds(now);
  measured_at_ = now;
  if (rank != rank_ && is_shared()) budget_.unlist(*this);
  rank_ = rank;
  earlier_flows_.swap(flows_);
  flows_.clear();
  awaited_.clear();
}

void Budget::Claim::add_flow(const PeerId& peer) {
  if (!has_key(flows_, key_of(peer))) flows_.push_back(key_of(peer));
}

bool Budget::Claim::acquire(const PeerId& peer, Time now) {
  if (budget_.claims_.empty() && now - budget_.transferred_at_ >= budget_.tuning_.idle_link) {
    budget_.transfers_ = 0;
    budget_.probe_.restart();
  }
  budget_.list(*this);
  if (is_shared() && !has_space(key_of(peer), now) && !takes_turn(key_of(peer), now)) {
    awaited_.push_back(key_of(peer));
    return false;
  }
  if (is_shared() && !has_rival()) {
    if (now >= budget_.next_exclusive_)
      budget_.exclusive_until_ = now + budget_.tuning_.exclusive_time;
    budget_.next_exclusive_ = now + budget_.tuning_.exclusive_pause;
  }
  add_flow(peer);
  progress_at_ = now;
  return true;
}

void Budget::Claim::end(Usage usage) {
  budget_.load_ += usage.load - usage_.load;
  budget_.may_wake_ |= usage_.in_flight > 0 && usage.in_flight == 0;
  usage_ = usage;
  usage.in_flight > 0 || is_waiting() ? budget_.list(*this) : budget_.unlist(*this);
  // A request that was cancelled or rejected may come back, and its wait goes on.
  if (!is_waiting() && usage.in_flight > 0) waits_since_ = kNever;
  for (const PeerKey peer : earlier_flows_) budget_.may_wake_ |= !has_key(flows_, peer);
}

bool Budget::Claim::waits_for(const PeerId& peer) const { return has_key(awaited_, key_of(peer)); }

// Beside worse ranks than this, the claim is urgent.
Budget::Rank Budget::Claim::worst_rival(Priority priority) const {
  return {priority, budget_.tuning_.urgent_size_ratio * content_bytes_};
}

bool Budget::Claim::is_outranked(Time now) const {
  for (const Claim* other : budget_.claims_) {
    if (other == this || other->rank_ >= rank_) break;
    if (!other->is_idle(now)) return true;
  }
  return false;
}

bool Budget::Claim::has_rival() const {
  if (!is_shared()) return false;
  const Claim* const best = budget_.claims_[budget_.claims_.front() == this ? 1 : 0];
  return best->rank_ <= worst_rival(rank_.priority);
}

bool Budget::Claim::is_pipelined() const {
  return usage_.load > 0 && usage_.in_flight >= budget_.tuning_.pipelined_chunks * flows_.size();
}

double Budget::Claim::flow_seconds(Time now) const {
  return flow_seconds_ + static_cast<double>(flows_.size()) * to_seconds(now - measured_at_);
}

// A claim that has not been measured may try one flow.
bool Budget::Claim::is_much_faster_than(const Claim& other, Time now) const {
  if (flow_seconds_ == 0) return flows_.empty() && other.flow_seconds(now) > 0;
  return flow_bytes_ * other.flow_seconds(now) >
         budget_.tuning_.similar_speed * other.flow_bytes_ * flow_seconds(now);
}

std::optional<int> Budget::Claim::weight_of(const Claim& better, bool is_peer_used,
                                            Time now) const {
  if (better.usage_.in_flight == 0 || better.is_idle(now)) return 0;
  const bool is_exclusive = now < budget_.exclusive_until_;
  if (!is_exclusive && !is_peer_used && !better.flows_.empty() && is_much_faster_than(better, now))
    return 0;
  if (rank_ <= better.worst_rival(better.rank_.priority))
    return better.usage_.is_warming_up ? 0 : 1;
  // Also before its first chunk, so that the queues on the link drain.
  if (is_exclusive) return std::nullopt;
  return budget_.tuning_.urgent_weight;
}

bool Budget::Claim::has_space(PeerKey peer, Time now) const {
  const Config& config = budget_.config_;
  const double host_limit = config.host_flows * budget_.probe_.scale();
  const auto peer_limit = static_cast<int>(config.peer_flows * budget_.probe_.scale());
  const bool is_new = !has_key(flows_, peer);
  int of_host = static_cast<int>(flows_.size()) - !is_new, of_peer = 0;
  // Flows to a slow peer pile up. Those beyond its limit must not hold others back.
  absl::InlinedVector<PeerKey, 32> counted;
  // All flows to one peer may share a bottleneck, whatever their speeds.
  bool is_peer_used = false;
  for (auto each = budget_.claims_.begin(); *each != this && !is_peer_used; ++each)
    is_peer_used = has_key((*each)->flows_, peer);
  auto next = budget_.claims_.begin();
  for (; *next != this; ++next) {
    const Claim& better = **next;
    if (has_key(better.awaited_, peer)) return false;
    const auto weight = weight_of(better, is_peer_used, now);
    if (!weight) return false;
    if (*weight == 0) continue;
    for (const PeerKey other : better.flows_) {
      if (std::ranges::count(counted, other) >= peer_limit) continue;
      counted.push_back(other);
      of_host += *weight;
      if (other == peer)
        of_peer += std::max(*weight, better.is_pipelined() ? config.peer_flows : 1);
    }
    if (of_host >= host_limit || of_peer >= peer_limit) return false;
  }
  // Similar ranks keep overtaking each other, and each would add its flows. A pipelined flow would
  // take too long to hand over.
  const Rank similar{rank_.priority, rank_.bytes_left * budget_.tuning_.similar_rank};
  while (is_new && of_peer < peer_limit && ++next != budget_.claims_.end() &&
         (*next)->rank_ <= similar)
    of_peer += has_key((*next)->flows_, peer) && !(*next)->is_idle(now) &&
               !(*next)->is_pipelined() && !(*next)->usage_.is_warming_up;
  return of_peer < peer_limit;
}

bool Budget::Claim::takes_turn(PeerKey peer, Time now) {
  if (has_key(flows_, peer)) return false;
  if (now < turn_until_) return peer == turn_peer_;
  if (waits_since_ == kNever) {
    waits_since_ = now;
    waits_since_transfer_ = budget_.transfers_;
  }
  const Duration waited = now - waits_since_;
  const auto others = static_cast<std::uint32_t>(budget_.claims_.size() - 1);
  const bool is_due =
      now >= budget_.exclusive_until_ && waited >= others * budget_.tuning_.turn_spacing &&
      budget_.transfers_ - waits_since_transfer_ >= others * budget_.tuning_.transfers_per_turn;
  const bool is_spaced =
      now - budget_.last_turn_at_ >= budget_.tuning_.min_turn_spacing ||
      budget_.transfers_ - budget_.last_turn_transfer_ >= budget_.tuning_.min_transfers_per_turn;
  if (!is_due && waited < (is_spaced ? kBudgetWait : kMaxBudgetWait)) return false;
  budget_.last_turn_at_ = now;
  budget_.last_turn_transfer_ = budget_.transfers_;
  waits_since_ = kNever;
  turn_peer_ = peer;
  turn_until_ = now + kBudgetTurn;
  return true;
}

void Budget::Claim::on_transferred(std::uint32_t bytes, Time now) {
  if (is_shared()) {
    flow_bytes_ = budget_.tuning_.speed_decay * flow_bytes_ + bytes;
    flow_seconds_ *= budget_.tuning_.speed_decay;
  }
  std::uint32_t concurrent = 0;
  bool is_limited = false;
  for (const Claim* claim : budget_.claims_) {
    is_limited |= claim->is_waiting();
    if (!claim->is_idle(now)) concurrent += claim->usage_.in_flight;
  }
  budget_.probe_.on_transferred(bytes, concurrent, is_limited, now);
  ++budget_.transfers_;
  budget_.transferred_at_ = now;
}

bool Budget::Claim::would_delay_first_copies(const PeerId& peer, Priority priority) const {
  bool has_rival = false;
  std::size_t flows = 0;
  for (const Claim* other : budget_.claims_) {
    flows += other->flows_.size();
    if (other == this || !other->usage_.has_first_copies || other->rank_ > worst_rival(priority))
      continue;
    if (has_key(other->flows_, key_of(peer)) || other->waits_for(peer)) return true;
    has_rival = true;
  }
  return has_rival && static_cast<double>(flows) >= budget_.tuning_.busy_share *
                                                        budget_.config_.host_flows *
                                                        budget_.probe_.scale();
}

void Budget::list(Claim& claim) {
  if (std::exchange(claim.is_listed_, true)) return;
  const auto precedes = [](const Claim* a, const Claim* b) {
    return std::tie(a->rank_, a->tag_) < std::tie(b->rank_, b->tag_);
  };
  claims_.insert(std::ranges::upper_bound(claims_, &claim, precedes), &claim);
}

void Budget::unlist(Claim& claim) {
  if (std::exchange(claim.is_listed_, false)) std::erase(claims_, &claim);
}

std::optional<SwarmTag> Budget::poll_woken(Time now) {
  if (!may_wake_) return std::nullopt;
  for (Claim* claim : claims_) {
    const auto has_space = [&](Claim::PeerKey peer) { return claim->has_space(peer, now); };
    if (std::ranges::none_of(claim->awaited_, has_space)) continue;
    claim->awaited_.clear();
    return claim->tag_;
  }
  may_wake_ = false;
  return std::nullopt;
}

}  // namespace p2p::peer
