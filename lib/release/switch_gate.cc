#include "release/switch_gate.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"

namespace p2p {
namespace {

constexpr Duration kTurnPoll = std::chrono::milliseconds(100);
constexpr Duration kHeldTurnPoll = std::chrono::seconds(1);
constexpr Duration kSlowestTurnPoll = std::chrono::seconds(30);
constexpr Duration kTurnPollRetry = std::chrono::seconds(5);
// With a higher limit the polls slow down, so that an owner's load stays the same.
constexpr std::uint32_t kQuickTurns = 16;
// A queue that stands still is polled after this part of that time.
constexpr int kStillPolls = 10;

}  // namespace

void SwitchGate::enter(std::uint32_t limit, Time now, bool holds_turn) {
  limit_ = limit;
  moved_at_ = now;
  opens_at_ = limit == 0 ? now + kClaimTimeout : kNever;
  why_ = limit == 0 ? "it is unhealthy, and waits until the release is healthy on another host"
                    : absl::StrCat("it waits for its turn under --max-unavailable ", limit);
  move_to(limit == 0 || holds_turn ? State::kClaiming : State::kWaiting, now);
}

void SwitchGate::move_to(State state, Time poll_at) {
  serial_ += std::exchange(state_, state) != state;
  poll_at_ = state == State::kOpen ? kNever : poll_at;
  if (state != State::kClaiming) opens_at_ = kNever;
}

void SwitchGate::on_poll_end(const OwnersPoll& poll, bool may_go_on, Time now) {
  if (state_ == State::kIdle || state_ == State::kOpen) return;
  if (limit_ == 0 && may_go_on) return move_to(State::kOpen, kNever);
  const tracker::RolloutStatus& status = poll.status;
  const std::uint32_t position = status.taken + status.ahead;
  if (std::exchange(position_, position) != position) moved_at_ = now;
  const Duration by_position = limit_ == 0
                                   ? kTurnPoll * (status.followers / kQuickTurns)
                                   : kTurnPoll * (1 + status.ahead / limit_) *
                                         (1 + std::min(limit_, status.followers) / kQuickTurns);
  const Time later =
      now + std::min(std::max(by_position, (now - moved_at_) / kStillPolls), kSlowestTurnPoll);
  is_held_ = !may_go_on;
  if (status.serial != serial())
    poll_at_ = later;  // the response is older than the request
  else if (is_held_)
    move_to(State::kWaiting, std::max(later, now + kHeldTurnPoll));
  else if (!status.is_settled || (state_ == State::kClaiming ? status.taken : position) >= limit_)
    move_to(State::kWaiting, later);
  else
    move_to(state_ == State::kClaiming ? State::kOpen : State::kClaiming, now);
}

bool SwitchGate::on_timeout(Time now) {
  if (now >= opens_at_) move_to(State::kOpen, kNever);
  if (now < poll_at_) return false;
  poll_at_ = now + kTurnPollRetry;
  return true;
}

}  // namespace p2p
