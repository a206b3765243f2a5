// TimeLimit: a command's --timeout, which its steps share.
#pragma once

#include <algorithm>

#include "base/units.h"
#include "net/loop.h"

namespace p2p::replica {

class TimeLimit {
 public:
  // Counts from now. 0: no limit.
  explicit TimeLimit(double seconds = 0)
      : total_(from_seconds(seconds)),
        deadline_(seconds > 0 ? net::Loop::now() + total_ : kNever) {}

  Time deadline() const { return deadline_; }
  bool has_passed() const { return net::Loop::now() >= deadline_; }
  // Zero only if there is no limit.
  Duration left() const {
    if (deadline_ == kNever) return Duration::zero();
    return std::max<Duration>(deadline_ - net::Loop::now(), std::chrono::milliseconds(1));
  }
  Error timed_out(const std::string& state) const {
    return unreachable_error(Cause::kTimeout,
                             "timed out after " + format_duration(total_) + ": " + state);
  }

 private:
  Duration total_;
  Time deadline_;
};

}  // namespace p2p::replica
