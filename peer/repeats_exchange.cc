#include "peer/repeats_exchange.h"

#include <algorithm>
#include <utility>

#include "base/take_front.h"

namespace p2p::peer {

Duration repeats_timeout(std::size_t files) {
  constexpr Duration kLeast = std::chrono::seconds(2), kMost = std::chrono::seconds(10);
  constexpr Duration kPerFile = std::chrono::microseconds(100);
  return std::min(kMost, kLeast + kPerFile * static_cast<std::int64_t>(files));
}

void RepeatsExchange::want(Duration timeout, Time now) {
  wants_ = true;
  timeout_ = timeout;
  advance(now);
}

void RepeatsExchange::set_complete(bool was_list_wrong) {
  is_complete_ = true;
  wants_ = false;
  wake_at_ = kNever;
  if (was_list_wrong) list_.reset();
}

void RepeatsExchange::on_ready(ConnectionId connection, bool is_complete, Time now) {
  neighbours_.emplace(connection, Neighbour{is_complete});
  advance(now);
}

void RepeatsExchange::on_disconnected(ConnectionId connection, Time now) {
  neighbours_.erase(connection);
  if (asked_ == connection) asked_.reset();
  advance(now);
}

void RepeatsExchange::on_request(ConnectionId connection) {
  const auto found = neighbours_.find(connection);
  if (found == neighbours_.end() || found->second.has_list) return;
  if (list_ || !is_complete_) return respond(connection, found->second);
  found->second.awaits_list = true;
  if (!std::exchange(is_finding_, true)) actions_.emplace_back(FindRepeats{});
}

void RepeatsExchange::on_found(RepeatList list) {
  list_ = std::move(list);
  for (auto& [connection, neighbour] : neighbours_)
    if (std::exchange(neighbour.awaits_list, false)) respond(connection, neighbour);
}

void RepeatsExchange::respond(ConnectionId connection, Neighbour& neighbour) {
  neighbour.has_list = list_.has_value();
  actions_.emplace_back(
      SendMessage{connection, Repeats{list_.has_value(), list_.value_or(RepeatList())}});
}

void RepeatsExchange::on_response(ConnectionId connection, const Repeats& response, Time now) {
  const auto found = neighbours_.find(connection);
  if (!wants_ || found == neighbours_.end() || !std::exchange(found->second.owes_response, false))
    return;
  found->second.not_before = now + kRepeatsRetry;
  if (asked_ == connection) asked_.reset();
  if (response.is_known) {
    list_ = response.runs;
    wants_ = false;
    actions_.emplace_back(RepeatsReceived{});
  }
  advance(now);
}

void RepeatsExchange::advance(Time now) {
  wake_at_ = kNever;
  if (!wants_) return;
  const bool is_overdue = now >= deadline_ && !std::exchange(is_past_deadline_, true);
  if (is_overdue) asked_.reset();
  if (!asked_) ask_next(now);
  if (!is_past_deadline_) wake_at_ = std::min(wake_at_, deadline_);
  if (is_overdue) actions_.emplace_back(RepeatsOverdue{});
}

// Complete neighbours come first, then the one that was asked least recently.
void RepeatsExchange::ask_next(Time now) {
  const auto rank = [](const Neighbour& each) {
    return std::pair(each.not_before, !each.is_complete);
  };
  std::pair<const ConnectionId, Neighbour>* best = nullptr;
  for (auto& each : neighbours_) {
    const Neighbour& neighbour = each.second;
    if (is_past_deadline_ && neighbour.was_asked) continue;
    if (best == nullptr || rank(neighbour) < rank(best->second)) best = &each;
  }
  if (best == nullptr) return;
  if (best->second.not_before > now) {
    wake_at_ = best->second.not_before;
    return;
  }
  asked_ = best->first;
  best->second.was_asked = best->second.owes_response = true;
  if (deadline_ == kNever) deadline_ = now + timeout_;
  actions_.emplace_back(SendMessage{best->first, RepeatsRequest{}});
}

std::optional<RepeatsAction> RepeatsExchange::poll_action() { return take_front(actions_); }

}  // namespace p2p::peer
