// LocalDialBudget: limits how fast a host dials the local addresses of peers behind its NAT, over
// all its contents. A token bucket; sans-IO.
//
// Owners cannot verify these addresses, and hosts with one public address may be isolated from each
// other. A dial that reaches a peer is refunded, so only futile dials use up the budget.
#pragma once

#include <algorithm>
#include <chrono>

#include "base/time.h"

namespace p2p::peer {

inline constexpr int kLocalDialBurst = 16;
inline constexpr Duration kLocalDialInterval = std::chrono::milliseconds(100);

class LocalDialBudget {
 public:
  // False if no dial is allowed before next_at().
  bool take(Time now) {
    if (now < next_at_) return false;
    next_at_ = std::max(next_at_, now - (kLocalDialBurst - 1) * kLocalDialInterval);
    next_at_ += kLocalDialInterval;
    return true;
  }
  // At most once for each successful take().
  void refund() { next_at_ -= kLocalDialInterval; }
  Time next_at() const { return next_at_; }

 private:
  Time next_at_ = Time::min();
};

}  // namespace p2p::peer
