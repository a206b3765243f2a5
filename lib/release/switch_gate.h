// SwitchGate: holds back a host that has a release on disk until it may switch. It does no I/O.
//
// A host first reports that it is switching, and then reads the owners' counts. So the owners know
// of a host that its release takes down at once. And of any two hosts with an owner in common, one
// sees the other, which keeps --max-unavailable without a coordinator.
//
//   waiting    until few enough hosts have a turn or wait before this one; only under a limit
//   claiming   until the owners have the claim. Back to waiting if others were quicker,
//              or if the hosts that have switched are not healthy
#pragma once

#include <cstdint>
#include <string>

#include "release/fleet_view.h"

namespace p2p {

// If no owner responds for this long, a host switches without a limit, or rolls back, by itself.
inline constexpr Duration kClaimTimeout = std::chrono::seconds(3);

class SwitchGate {
 public:
  enum class State { kIdle, kWaiting, kClaiming, kOpen };

  // `limit` 0: none. A host that `holds_turn` claims it again without queueing.
  void enter(std::uint32_t limit, Time now, bool holds_turn = false);
  void leave() { move_to(State::kIdle, kNever); }
  // `may_go_on`: FleetView::may_spread(), or without a limit FleetView::may_skip_queue().
  void on_poll_end(const OwnersPoll& poll, bool may_go_on, Time now);
  // True if the owners are to be polled.
  bool on_timeout(Time now);
  Time next_timeout() const { return std::min(poll_at_, opens_at_); }

  State state() const { return state_; }
  // Its polls must read the reports, and not only the owners' counts.
  bool is_next() const {
    return state_ == State::kClaiming || (state_ == State::kWaiting && is_held_);
  }
  std::uint32_t limit() const { return limit_; }
  std::uint32_t serial() const { return state_ == State::kIdle || limit_ == 0 ? 0 : serial_; }
  const std::string& why() const { return why_; }

 private:
  void move_to(State state, Time poll_at);

  State state_ = State::kIdle;
  std::uint32_t limit_ = 0, serial_ = 0;
  std::uint32_t position_ = 0;
  bool is_held_ = false;  // by the health of other hosts
  Time moved_at_{};       // when the position last changed
  Time poll_at_ = kNever, opens_at_ = kNever;
  std::string why_;
};

}  // namespace p2p
