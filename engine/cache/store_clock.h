// StoreClock: for how long agents have run with a store, all together. What nobody uses is removed
// by this clock and not by the machine's, which may be set to any year, by mistake too. It stands
// still while no agent runs: nobody can use a content then.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "base/time.h"

namespace p2p::engine {

class StoreClock {
 public:
  // `before`: seconds, as it was saved last; 0 where that is lost.
  StoreClock(std::int64_t before, Time now)
      : before_(std::max<std::int64_t>(before, 0)), start_(now) {}

  std::int64_t seconds(Time now) const {
    return before_ + std::chrono::duration_cast<std::chrono::seconds>(now - start_).count();
  }
  // For how long nobody has used what was used then. What is not known, or later than the clock,
  // which may have lost its last minutes, counts as used now.
  std::int64_t idle_seconds(std::optional<std::int64_t> used_at, Time now) const {
    return std::max<std::int64_t>(seconds(now) - used_at.value_or(INT64_MAX), 0);
  }

 private:
  std::int64_t before_;
  Time start_;
};

}  // namespace p2p::engine
