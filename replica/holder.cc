#include "replica/holder.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/units.h"

namespace p2p::replica {
namespace {

// A host whose disk hangs stops its pings, so that its copies are replaced.
constexpr Duration kSaveTimeout = std::chrono::seconds(30);

}  // namespace

Holder::Holder(Hello hello, const std::vector<StoredRequest>& stored, Time now)
    : hello_(std::move(hello)), now_(now), next_ping_(now) {
  for (const StoredRequest& each : stored) {
    const Request& request = *each.request;
    const auto [slot, is_added] = slots_.try_emplace(request.id, Slot{each.request});
    if (!is_added) continue;
    if (request.is_withdrawn()) {
      withdrawals_.emplace(request.version, request.id);
    } else if (each.is_held) {
      set_state(slot->second, CopyState::kFetching);
      slot->second.is_started = true;
      actions_.emplace_back(StartCopy{each.request});
    }
  }
  unsaved_.clear();
}

// ---- sessions ----

void Holder::on_connected(SessionId id, Time now) {
  now_ = now;
  Session& session = sessions_[id];
  for (const auto& [key, slot] : slots_) session.unreported.insert(session.unreported.end(), key);
}

void Holder::on_message(SessionId id, const Message& message, Time now) {
  now_ = now;
  if (const auto* order = std::get_if<Order>(&message)) on_order(sessions_.at(id), *order, now);
  if (const auto* pong = std::get_if<Pong>(&message)) hello_.known_hosts = pong->hosts;
}

void Holder::on_closed(SessionId id, Time now) {
  now_ = now;
  sessions_.erase(id);
}

std::optional<Message> Holder::poll(SessionId id) {
  Session& session = sessions_.at(id);
  if (std::exchange(session.owes_hello, false)) return hello_;
  if (std::exchange(session.owes_ping, false)) return Ping();
  if (has_unsaved_changes()) return std::nullopt;
  while (!session.unreported.empty()) {
    const Slot& slot = slots_.at(session.unreported.extract(session.unreported.begin()).value());
    if (slot.is_checking && !session.owes_synced) continue;
    // The planner forgets its verdict on a copy that is gone.
    if (!slot.is_held()) session.released.erase(slot.request->id);
    return Report{slot.request, slot.state, slot.problem};
  }
  if (std::exchange(session.owes_synced, false)) return Synced();
  return std::nullopt;
}

Time Holder::next_timeout() const {
  return std::min(sessions_.empty() ? kNever : next_ping_,
                  retries_.empty() ? kNever : retries_.begin()->first);
}

void Holder::on_timeout(Time now) {
  now_ = now;
  while (!retries_.empty() && retries_.begin()->first <= now)
    set_state(slots_.at(retries_.begin()->second), CopyState::kNone);
  if (now < next_ping_) return;
  next_ping_ = now + ping_interval(hello_.grace);
  if (!sessions_.empty())
    for (const auto& [id, since] : sessions_.begin()->second.released) drop_if_released(id);
  if (saving_since_ && now - *saving_since_ > kSaveTimeout) return;
  for (auto& [id, session] : sessions_) session.owes_ping = true;
}

void Holder::set_space(std::uint64_t space) {
  if (std::exchange(hello_.space, space) == space) return;
  for (auto& [id, session] : sessions_) session.owes_hello = true;
}

// ---- orders ----

void Holder::on_order(Session& session, const Order& order, Time now) {
  const RequestId id = order.request->id;
  Slot& slot = merge(order.request, now);
  session.unreported.insert(id);
  if (order.verdict == Verdict::kRelease) {
    session.released.emplace(id, now);
    drop_if_released(id);
  } else if (order.verdict == Verdict::kKeep && !slot.request->is_withdrawn()) {
    session.released.erase(id);
    slot.complete_elsewhere = order.complete;
    if (slot.state == CopyState::kNone) hold(slot, now);
    if (slot.state == CopyState::kFetching && order.is_urgent &&
        !std::exchange(slot.is_urgent, true))
      slot.is_started = false;
  }
  while (withdrawals_.size() > kMaxWithdrawals) {
    const RequestId oldest = withdrawals_.extract(withdrawals_.begin()).value().second;
    slots_.erase(oldest);
    for (auto& [key, each] : sessions_) {
      each.unreported.erase(oldest);
      each.released.erase(oldest);
    }
  }
}

Holder::Slot& Holder::merge(const RequestPtr& request, Time now) {
  const auto [found, is_added] = slots_.try_emplace(request->id, Slot{request});
  Slot& slot = found->second;
  if (!is_added) {
    if (!request->supersedes(*slot.request)) return slot;
    withdrawals_.erase({slot.request->version, request->id});
    slot.retry = kFirstCopyRetry;
    const bool stays = slot.is_held() && !request->is_withdrawn();
    if (stays && request->items == slot.request->items) {
      // A download needs the addresses of the new link.
      // An image's tag may have moved away and back, so its record is renewed.
      const bool is_resolved_again = request->resolved != slot.request->resolved;
      if (slot.state == CopyState::kFetching &&
          (request->link != slot.request->link || is_resolved_again))
        slot.is_started = false;
      // The requester may be the last source, and leaves when it hears of enough copies.
      slot.is_checking = slot.state == CopyState::kComplete;
      if (slot.is_checking) actions_.emplace_back(StartCopy{request});
      slot.request = request;
    } else {
      set_state(slot, CopyState::kNone);
      slot.request = request;
      if (stays) hold(slot, now);
    }
  }
  if (request->is_withdrawn()) withdrawals_.emplace(request->version, request->id);
  if (request->purges) actions_.emplace_back(Purge{request});
  unsaved_.insert(request->id);
  report(request->id);
  return slot;
}

void Holder::hold(Slot& slot, Time now) {
  if (footprint_.has_room_for(*slot.request, hello_.space))
    return set_state(slot, CopyState::kFetching);
  fail(slot, {ErrorCode::kLimit, "its replica space of " + format_bytes(hello_.space) + " is full"},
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
  if (slot.is_held() && std::ranges::all_of(sessions_, has_released))
    set_state(slot, CopyState::kNone);
}

// ---- copies ----

void Holder::set_state(Slot& slot, CopyState state) {
  const RequestId& id = slot.request->id;
  const bool was_held = slot.is_held();
  slot.state = state;
  slot.is_checking = false;
  slot.problem.clear();
  retries_.erase({std::exchange(slot.retry_at, kNever), id});
  if (state == CopyState::kFetching) {
    fetching_.insert(id);
  } else {
    fetching_.erase(id);
    slot.is_urgent = false;
  }
  report(id);
  if (was_held == slot.is_held()) return;
  unsaved_.insert(id);
  if (!was_held) return footprint_.add(*slot.request);
  footprint_.remove(*slot.request);
  slot.is_started = false;
  actions_.emplace_back(DropCopy{id});
}

void Holder::fail(Slot& slot, const Error& why, Time now) {
  set_state(slot, why.code == ErrorCode::kUnreachable ? CopyState::kNoSource : CopyState::kFailed);
  slot.problem = why.message;
  slot.retry_at = now + slot.retry;
  slot.retry = std::min(2 * slot.retry, kLastCopyRetry);
  retries_.emplace(slot.retry_at, slot.request->id);
}

void Holder::on_complete(const RequestId& id) {
  const auto found = slots_.find(id);
  if (found == slots_.end() || !(fetching_.contains(id) || found->second.is_checking)) return;
  Slot& slot = found->second;
  slot.retry = kFirstCopyRetry;
  set_state(slot, CopyState::kComplete);
}

void Holder::on_damaged(const RequestId& id) {
  const auto found = slots_.find(id);
  if (found == slots_.end() || found->second.state != CopyState::kComplete) return;
  set_state(found->second, CopyState::kFetching);
  found->second.is_started = false;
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
  if (saved) return;
  // These copies would be forgotten at the next start.
  for (const RequestId& id : ids) on_failed(id, saved.error(), now);
}

void Holder::report(const RequestId& id) {
  for (auto& [key, session] : sessions_) session.unreported.insert(id);
}

std::optional<HolderAction> Holder::poll_action() {
  if (!actions_.empty()) {
    HolderAction action = std::move(actions_.front());
    actions_.pop_front();
    return action;
  }
  if (auto start = next_start()) return *std::move(start);
  if (unsaved_.empty() || saving_since_) return std::nullopt;
  saving_ = std::exchange(unsaved_, {});
  saving_since_ = now_;
  return Save();
}

// Repairs go by how few copies are left. Those with none come last, as their search may be in vain.
std::optional<StartCopy> Holder::next_start() {
  std::size_t repairs = 0, urgent = 0;
  for (const RequestId& id : fetching_)
    if (const Slot& slot = slots_.at(id); slot.is_started) ++(slot.is_urgent ? urgent : repairs);
  const auto rank = [](const Slot& slot) {
    return std::tuple(!slot.is_urgent, slot.complete_elsewhere == 0, slot.complete_elsewhere);
  };
  Slot* next = nullptr;
  for (const RequestId& id : fetching_) {
    Slot& slot = slots_.at(id);
    const bool may_start = slot.is_urgent ? urgent < kUrgentCopiesAtOnce : repairs < kRepairsAtOnce;
    if (!slot.is_started && may_start && (next == nullptr || rank(slot) < rank(*next)))
      next = &slot;
  }
  if (next == nullptr) return std::nullopt;
  next->is_started = true;
  return StartCopy{next->request, next->is_urgent};
}

std::vector<StoredRequest> Holder::stored() const {
  std::vector<StoredRequest> all;
  all.reserve(slots_.size());
  for (const auto& [id, slot] : slots_) all.push_back({slot.request, slot.is_held()});
  return all;
}

std::size_t Holder::count(CopyState state) const {
  return static_cast<std::size_t>(
      std::ranges::count_if(slots_, [&](const auto& each) { return each.second.state == state; }));
}

}  // namespace p2p::replica
