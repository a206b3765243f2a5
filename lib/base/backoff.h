// Exponential backoff. It only computes delays: the caller owns the clock and the timer.
#pragma once

#include <algorithm>

#include "base/random.h"
#include "base/time.h"

namespace p2p {

// Between half and all of `delay`, so that hosts that failed together do not retry together.
inline Duration with_jitter(Duration delay, Random& random) {
  return from_seconds(to_seconds(delay) * (0.5 + random.unit() / 2));
}

class Backoff {
 public:
  constexpr Backoff(Duration first, Duration longest)
      : first_(first), longest_(longest), current_(first) {}

  Duration current() const { return current_; }
  // Returns the current delay, and doubles it for the next failure.
  Duration next() { return std::exchange(current_, std::min(2 * current_, longest_)); }
  void reset() { current_ = first_; }

  // The delay after that many consecutive failures, for callers that keep only the count.
  Duration after(unsigned failures) const {
    Duration delay = first_;
    for (; failures > 1 && delay < longest_; --failures) delay *= 2;
    return std::min(delay, longest_);
  }

 private:
  Duration first_, longest_, current_;
};

}  // namespace p2p
