// LinkProbe: finds out whether a budget leaves the link idle, as it does when the other ends are
// slow. Nobody tells a host the speed of its link. So the probe doubles the budget when the rate
// changes, and now and then without a reason. It shrinks the budget while the rate stays the same.
#pragma once

#include <cstdint>

#include "base/time.h"

namespace p2p::peer {

class LinkProbe {
 public:
  static constexpr double kMaxScale = 256;

  // The factor for the budget, from 1 to kMaxScale.
  double scale() const { return scale_; }

  // A transfer has ended. `concurrent`: the number under way. `is_limited`: the budget holds others
  // back.
  void on_transferred(std::uint32_t bytes, std::uint32_t concurrent, bool is_limited, Time now);

 private:
  struct Period {
    Time since = kNever;
    std::uint64_t bytes = 0;
    std::uint32_t transfers = 0, limited_transfers = 0;
  };

  void adjust(double rate, bool was_limited);

  double scale_ = 1;
  double best_rate_ = 0;  // decays towards the current rate
  double base_rate_ = 0;  // with the unscaled budget
  std::uint32_t steady_periods_ = 0;
  Period period_;
};

}  // namespace p2p::peer
