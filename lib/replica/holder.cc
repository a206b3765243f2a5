#include "replica/holder.h"

#include <algorithm>
#include <utility>

#include "base/take_front.h"
#include "base/units.h"

namespace p2p::replica {
namespace {

// A host whose disk hangs stops its pings, so that its copies are replaced.
constexpr Duration kSaveTimeout = std::chrono::seconds(30);
// The Pongs tell a draining or stopping host how far it has got.
constexpr Duration kHandoverPing = std::chrono::milliseconds(250);

}  // namespace

Holder::Holder(Hello hello, const HolderState& stored, Time now, HostClock clock)
    : hello_(std::move(hello)),
      clock_(clock),
      space_(hello_.space),
      is_draining_(stored.is_draining),
      now_(now),
      next_ping_(now) {
  for (const StoredRequest& each : stored.requests) {
    const Request& request = *each.request;
    const auto [found, is_added] = slots_.try_emplace(request.id, Slot{each.request});
    if (!is_added) continue;
    Slot& slot = found->second;
    watch_expiry(slot, each.expires_at_uptime);
    if (request.is_withdrawn()) {
      withdrawals_.emplace(request.version, request.id);
    } else if (each.is_held) {
      set_state(slot, CopyState::kFetching);
      set_started(slot, true);
      slot.has_data = true;
      actions_.emplace_back(StartCopy{each.request});
    }
  }
  unsaved_.clear();
  update_hello();
}

// ---- sessions ----

void Holder::on_connected(SessionId id, Time now) {
  now_ = now;
  Session& session = sessions_[id];
  for (const auto& [key, slot] : slots_) session.unreported.insert(session.unreported.end(), key);
}

void Holder::on_message(SessionId id, const Message& message, Time now) {
  now_ = now;
  Session& session = sessions_.at(id);
  if (const auto* order = std::get_if<Order>(&message)) on_order(session, *order, now);
  if (const auto* pong = std::get_if<Pong>(&message)) {
    hello_.known_hosts = pong->hosts;
    session.pong = *pong;
    session.clock_lag = clock_.unix_time - static_cast<std::int64_t>(pong->unix_ms / 1000);
  }
}

void Holder::on_closed(SessionId id, Time now) {
  now_ = now;
  sessions_.erase(id);
}

std::optional<Message> Holder::poll(SessionId id) {
  Session& session = sessions_.at(id);
  if (std::exchange(session.owes_hello, false)) return hello_;
  if (std::exchange(session.owes_health, false) && health_ != Health()) return health_;
  if (std::exchange(session.owes_ping, false)) return Ping();
  if (has_unsaved_changes()) return std::nullopt;
  while (!session.unreported.empty()) {
    const Slot& slot = slots_.at(session.unreported.extract(session.unreported.begin()).value());
    if (slot.is_checking && !session.owes_synced) continue;
    // The planner forgets its verdict on a copy that is gone.
    const RequestId& key = slot.request->id;
    if (slot.state == CopyState::kNone || has_failed(slot.state)) session.released.erase(key);
    // Nobody may rely on a copy that the next start would forget.
    const bool is_verified = !unwritten_.contains(key) && session.verified.erase(key) > 0;
    return Report{slot.request, slot.state, slot.problem, slot.has_expired, is_verified};
  }
  if (std::exchange(session.owes_synced, false)) return Synced();
  return std::nullopt;
}

Time Holder::next_timeout() const {
  return std::min({sessions_.empty() ? kNever : next_ping_,
                   retries_.empty() ? kNever : retries_.begin()->first, save_retry_at_});
}

void Holder::on_timeout(Time now) {
  now_ = now;
  while (!retries_.empty() && retries_.begin()->first <= now) {
    Slot& slot = slots_.at(retries_.begin()->second);
    set_state(slot, slot.has_data ? CopyState::kFetching : CopyState::kNone);
  }
  if (now >= save_retry_at_) {
    save_retry_at_ = kNever;
    unsaved_.insert(unwritten_.begin(), unwritten_.end());
  }
  if (now < next_ping_) return;
  const bool hands_over = hello_.role == Role::kStopping ||
                          (is_draining_ && handover().value_or(Handover()).remaining > 0);
  next_ping_ = now + (hands_over ? kHandoverPing : ping_interval(hello_.grace));
  if (!sessions_.empty())
    for (const auto& [id, since] : sessions_.begin()->second.released) drop_if_released(id);
  if (saving_since_ && now - *saving_since_ > kSaveTimeout) return;
  for (auto& [id, session] : sessions_) session.owes_ping = true;
}

// ---- the host ----

void Holder::set_space(std::uint64_t space) {
  space_ = space;
  update_hello();
}

void Holder::set_draining(bool is_draining) {
  // Each drain needs fresh evidence. The Hello makes a planner verify the other copies again.
  for (auto& [id, session] : sessions_) {
    if (!is_draining || !session.pong) continue;
    session.released.clear();
    session.owes_hello = true;
  }
  next_ping_ = now_;
  if (std::exchange(is_draining_, is_draining) == is_draining) return;
  unsaved_.emplace();
  update_hello();
}

void Holder::set_stopping() {
  hello_.role = Role::kStopping;
  next_ping_ = now_;
  for (auto& [id, session] : sessions_) session.owes_hello = true;
}

// A draining host offers no space, which makes a planner move its copies.
void Holder::update_hello() {
  const Hello before = hello_;
  hello_.space = is_draining_ ? 0 : space_;
  if (hello_.role != Role::kStopping)
    hello_.role = is_draining_                                ? Role::kDraining
                  : space_ == 0 && footprint_.requests() == 0 ? Role::kCache
                                                              : Role::kHolder;
  for (auto& [id, session] : sessions_) session.owes_hello |= hello_ != before;
}

void Holder::set_health(const Health& health) {
  if (std::exchange(health_, health) == health) return;
  for (auto& [id, session] : sessions_) session.owes_health = true;
}

std::optional<Handover> Holder::handover() const {
  Handover worst;
  for (const auto& [id, session] : sessions_) {
    if (!session.pong || session.pong->role != hello_.role) {
      if (hello_.role == Role::kStopping) return std::nullopt;
    } else if (const Handover& told = session.pong->handover;
               std::pair(told.moving, told.remaining) > std::pair(worst.moving, worst.remaining)) {
      worst = told;
    }
  }
  if (hello_.role == Role::kStopping)
    return sessions_.empty() ? std::nullopt : std::optional(worst);
  const auto is_released = [&](const RequestId& id) {
    return !sessions_.empty() && std::ranges::all_of(sessions_, [&](const auto& each) {
      const Session& session = each.second;
      return session.pong && session.released.contains(id);
    });
  };
  worst.remaining = static_cast<std::uint32_t>(std::ranges::count_if(
      slots_, [&](const auto& each) { return each.second.has_data && !is_released(each.first); }));
  return worst;
}

// ---- expiry ----

// The time that is left is taken from the earliest clock, and then counted as uptime.
void Holder::watch_expiry(Slot& slot, std::optional<std::int64_t> at_uptime) {
  const Request& request = *slot.request;
  slot.has_expired = false;
  expiring_.erase({slot.expires_at_uptime, request.id});
  if (request.expires == 0) return;
  std::int64_t lag = 0;
  for (const auto& [id, session] : sessions_) lag = std::max(lag, session.clock_lag);
  std::int64_t left = request.expires - (clock_.unix_time - lag);
  if (left <= 0) left = kMaxExpiryDoubt;
  if (const std::int64_t life = request.expires - static_cast<std::int64_t>(request.version / 1000);
      life > 0)
    left = std::min(left, life);
  slot.expires_at_uptime = at_uptime.value_or(clock_.uptime + left);
  expiring_.emplace(slot.expires_at_uptime, request.id);
}

void Holder::set_clock(HostClock clock) {
  clock_ = clock;
  for (const auto& [at_uptime, id] : expiring_) {
    if (clock.uptime < at_uptime) break;
    Slot& slot = slots_.at(id);
    const bool has_expired = clock.unix_time >= slot.request->expires;
    if (std::exchange(slot.has_expired, has_expired) != has_expired) report(id);
  }
}

// ---- orders ----

// A planner that checks no signatures responds to each report with its own version again.
bool Holder::refuses(Session& session, const RequestPtr& request) {
  const auto known = slots_.find(request->id);
  if (known == slots_.end()) return !authority_.admits(*request, clock_.unix_time);
  const Request& own = *known->second.request;
  if (!request->supersedes(own) || authority_.replaces(*request, own, clock_.unix_time))
    return false;
  if (std::exchange(session.refused[request->id], request->version) != request->version) {
    session.unreported.insert(request->id);
    actions_.emplace_back(Refusal{request});
  }
  return true;
}

void Holder::on_order(Session& session, const Order& order, Time now) {
  if (refuses(session, order.request)) return;
  const RequestId id = order.request->id;
  Slot& slot = merge(order.request, now);
  session.unreported.insert(id);
  if (order.verdict == Verdict::kRelease) {
    session.released.emplace(id, now);
    drop_if_released(id);
  } else if (order.verdict == Verdict::kKeep && !slot.request->is_withdrawn()) {
    // Only a Pong says why a drained copy is needed again.
    if (session.released.erase(id) > 0 && is_draining_) next_ping_ = now;
    if (slot.state == CopyState::kNone) hold(slot, now);
    dequeue(slot);
    slot.complete_elsewhere = order.complete;
    if (slot.state == CopyState::kFetching && order.is_urgent &&
        !std::exchange(slot.is_urgent, true))
      slot.is_started = false;
    enqueue(slot);
  }
  if (order.verifies) slot.check_ordered = now;
  if (order.verifies && slot.state == CopyState::kComplete &&
      session.awaiting_check.insert(id).second && !checking_.contains(id))
    unchecked_.insert(id);
  while (withdrawals_.size() > kMaxWithdrawals) {
    const RequestId oldest = withdrawals_.extract(withdrawals_.begin()).value().second;
    expiring_.erase({slots_.at(oldest).expires_at_uptime, oldest});
    slots_.erase(oldest);
    for (auto& [key, each] : sessions_) {
      each.unreported.erase(oldest);
      each.released.erase(oldest);
      each.refused.erase(oldest);
    }
  }
}

Holder::Slot& Holder::merge(const RequestPtr& request, Time now) {
  const auto [found, is_added] = slots_.try_emplace(request->id, Slot{request});
  Slot& slot = found->second;
  if (!is_added) {
    if (!authority_.replaces(*request, *slot.request, clock_.unix_time)) {
      if (authority_.completes(*request, *slot.request)) slot.request = request;
      return slot;
    }
    withdrawals_.erase({slot.request->version, request->id});
    slot.retry.reset();
    const bool stays = slot.is_held() && !request->is_withdrawn();
    if (stays && request->items == slot.request->items) {
      if (has_failed(slot.state)) set_state(slot, CopyState::kFetching);
      // A download needs the addresses of the new link.
      // An image's tag may have moved away and back, so its record is renewed.
      const bool is_resolved_again = request->resolved != slot.request->resolved;
      if (slot.state == CopyState::kFetching &&
          (request->link != slot.request->link || is_resolved_again))
        set_started(slot, false);
      // The requester may be the last source, and leaves when it hears of enough copies.
      slot.is_checking = slot.state == CopyState::kComplete;
      slot.request = request;
      if (slot.is_checking) actions_.emplace_back(start_of(slot));
    } else {
      set_state(slot, CopyState::kNone);
      slot.request = request;
      if (stays) hold(slot, now);
    }
  }
  watch_expiry(slot);
  if (request->is_withdrawn()) withdrawals_.emplace(request->version, request->id);
  if (request->purges) actions_.emplace_back(Purge{request});
  unsaved_.insert(request->id);
  report(request->id);
  return slot;
}

void Holder::hold(Slot& slot, Time now) {
  if (footprint_.has_space_for(*slot.request, hello_)) return set_state(slot, CopyState::kFetching);
  if (is_draining_) return fail(slot, limit_error("it is draining"), now);
  fail(slot,
       footprint_.requests() >= hello_.max_replicas
           ? limit_error("it has reached its limit of ", hello_.max_replicas, " replicas (",
                         kHowToWithdraw, ")")
           : limit_error("its replica space of ", format_bytes(space_), " is full"),
       now);
}

void Holder::drop_if_released(const RequestId& id) {
  Slot& slot = slots_.at(id);
  const Duration delay = slot.state == CopyState::kComplete
                             ? (kMissedPings + 1) * ping_interval(hello_.grace)
                             : Duration::zero();
  const auto has_released = [&](const auto& each) {
    const auto release = each.second.released.find(id);
    return release != each.second.released.end() && now_ - release->second >= delay;
  };
  // A drained host needs no space, and its copy may yet be the last.
  const bool stays = is_draining_ && slot.state == CopyState::kComplete;
  if (slot.is_held() && !stays && std::ranges::all_of(sessions_, has_released))
    set_state(slot, CopyState::kNone);
}

// ---- copies ----

void Holder::dequeue(const Slot& slot) {
  if (slot.state != CopyState::kFetching) return;
  FetchQueue& queue = slot.is_urgent ? urgent_ : repairs_;
  if (slot.is_started)
    --queue.running;
  else
    queue.waiting.erase({slot.rank(), slot.request->id});
}

void Holder::enqueue(const Slot& slot) {
  if (slot.state != CopyState::kFetching) return;
  FetchQueue& queue = slot.is_urgent ? urgent_ : repairs_;
  if (slot.is_started)
    ++queue.running;
  else
    queue.waiting.emplace(slot.rank(), slot.request->id);
}

void Holder::set_started(Slot& slot, bool is_started) {
  dequeue(slot);
  slot.is_started = is_started;
  enqueue(slot);
}

void Holder::set_state(Slot& slot, CopyState state) {
  const RequestId& id = slot.request->id;
  const bool was_held = slot.is_held();
  dequeue(slot);
  if (slot.state != CopyState::kNone) --counts_[slot.state];
  if (state != CopyState::kNone) ++counts_[state];
  slot.state = state;
  slot.is_checking = false;
  slot.has_data = state == CopyState::kComplete || (slot.has_data && state != CopyState::kNone);
  slot.problem.clear();
  if (state != CopyState::kComplete) {
    unchecked_.erase(id);
    checking_.erase(id);
    for (auto& [key, session] : sessions_) {
      session.awaiting_check.erase(id);
      session.verified.erase(id);
    }
  }
  retries_.erase({std::exchange(slot.retry_at, kNever), id});
  if (state != CopyState::kFetching) slot.is_urgent = slot.is_started = false;
  enqueue(slot);
  report(id);
  if (was_held == slot.is_held()) return;
  unsaved_.insert(id);
  was_held ? footprint_.remove(*slot.request) : footprint_.add(*slot.request);
  if (was_held) actions_.emplace_back(DropCopy{id});
  update_hello();
}

void Holder::fail(Slot& slot, const Error& why, Time now) {
  const bool lacks_source =
      why.code == ErrorCode::kUnreachable || (why.code == ErrorCode::kCorrupt && slot.has_data);
  set_state(slot, lacks_source ? CopyState::kNoSource : CopyState::kFailed);
  slot.problem = why.message;
  slot.retry_at = now + slot.retry.next();
  retries_.emplace(slot.retry_at, slot.request->id);
}

void Holder::on_complete(const RequestId& id) {
  const auto found = slots_.find(id);
  if (found == slots_.end()) return;
  Slot& slot = found->second;
  if (checking_.erase(id) > 0) {
    for (auto& [key, session] : sessions_)
      if (session.awaiting_check.erase(id) > 0) session.verified.insert(id);
  } else if (slot.state != CopyState::kFetching && !slot.is_checking) {
    return;
  }
  slot.retry.reset();
  set_state(slot, CopyState::kComplete);
}

void Holder::on_damaged(const RequestId& id) {
  const auto found = slots_.find(id);
  if (found == slots_.end() || found->second.state != CopyState::kComplete) return;
  set_state(found->second, CopyState::kFetching);
}

void Holder::on_kept(const RequestId& id, const std::string& why) {
  if (const auto found = slots_.find(id); found != slots_.end()) found->second.problem = why;
}

void Holder::on_failed(const RequestId& id, const Error& why, Time now) {
  now_ = now;
  if (const auto found = slots_.find(id); found != slots_.end() && found->second.is_held())
    fail(found->second, why, now);
}

void Holder::on_saved(const Status& saved, Time now) {
  now_ = now;
  saving_since_.reset();
  const std::set<RequestId> ids = std::exchange(saving_, {});
  if (saved) {
    for (const RequestId& id : std::exchange(unwritten_, {}))
      if (slots_.contains(id)) report(id);
    return;
  }
  unwritten_.insert(ids.begin(), ids.end());
  save_retry_at_ = now + kSaveRetry;
  // Another host is a better place for a copy that this one has only begun to fetch.
  for (const RequestId& id : ids) {
    const auto found = slots_.find(id);
    if (found == slots_.end()) continue;
    Slot& slot = found->second;
    if (slot.state == CopyState::kFetching && !slot.has_data) fail(slot, saved.error(), now);
  }
}

void Holder::report(const RequestId& id) {
  for (auto& [key, session] : sessions_) session.unreported.insert(id);
}

std::optional<HolderAction> Holder::poll_action() {
  if (!actions_.empty()) return take_front(actions_);
  if (auto start = next_start()) return *std::move(start);
  if (!unchecked_.empty() && checking_.size() < kChecksAtOnce)
    return start_of(slots_.at(*checking_.insert(unchecked_.extract(unchecked_.begin())).position));
  if (unsaved_.empty() || saving_since_) return std::nullopt;
  saving_ = std::exchange(unsaved_, {});
  saving_since_ = now_;
  return Save();
}

std::optional<StartCopy> Holder::next_start() {
  for (const auto& [queue, most] :
       {std::pair(&urgent_, kUrgentCopiesAtOnce), std::pair(&repairs_, kRepairsAtOnce)}) {
    if (queue->waiting.empty() || queue->running >= most) continue;
    Slot& slot = slots_.at(queue->waiting.begin()->second);
    set_started(slot, true);
    return start_of(slot);
  }
  return std::nullopt;
}

StartCopy Holder::start_of(const Slot& slot) const {
  StartCopy start{slot.request, slot.is_urgent};
  if (checking_.contains(slot.request->id)) start.verifies_after = slot.check_ordered;
  return start;
}

HolderState Holder::stored() const {
  HolderState state{.is_draining = is_draining_};
  state.requests.reserve(slots_.size());
  for (const auto& [id, slot] : slots_) {
    state.requests.push_back({slot.request, slot.is_held()});
    if (slot.request->expires != 0)
      state.requests.back().expires_at_uptime = slot.expires_at_uptime;
  }
  return state;
}

RequestPtr Holder::request(const RequestId& id) const {
  const auto found = slots_.find(id);
  return found != slots_.end() ? found->second.request : nullptr;
}

std::size_t Holder::count(CopyState state) const {
  const auto found = counts_.find(state);
  return found == counts_.end() ? 0 : found->second;
}

}  // namespace p2p::replica
