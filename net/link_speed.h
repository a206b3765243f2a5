// LinkSpeed: whether the network holds a connection below about 16 MB/s, so that compression pays.
//
// It counts the time between data frames during which earlier data stayed unacknowledged. Unlike
// SendPace, it therefore sees a slow link whose queue takes every write at once.
#pragma once

#include <algorithm>
#include <cstddef>
#include <optional>
#include <utility>

#include "base/time.h"

namespace p2p::net {

class LinkSpeed {
 public:
  // A link is fast if it carries kSampleBytes within kSampleTime.
  static constexpr std::size_t kSampleBytes = std::size_t{1024} * 1024;
  static constexpr Duration kSampleTime = std::chrono::milliseconds(64);
  // Fewer unacknowledged bytes are probably messages that wait for a delayed ACK.
  static constexpr std::size_t kMinBacklogBytes = 1024;

  // Empty until the first sample ends.
  std::optional<bool> is_slow() const { return slow_; }

  // Call before writing a data frame. Returns whether a sample ended.
  bool on_frame(std::size_t bytes, std::size_t unacknowledged, Duration round_trip, Time now) {
    const std::optional<Time> last = std::exchange(last_, now);
    const Duration gap = now - last.value_or(now);
    // Without a backlog, the last frame took about a round trip, and the link was idle after it.
    waited_ += unacknowledged >= kMinBacklogBytes ? gap : std::min(gap, round_trip);
    bytes_ += bytes;
    if (waited_ < kSampleTime && bytes_ < kSampleBytes) return false;
    slow_ = std::exchange(waited_, {}) >= kSampleTime;
    bytes_ = 0;
    return true;
  }

 private:
  std::optional<bool> slow_;
  std::optional<Time> last_;
  Duration waited_{};
  std::size_t bytes_ = 0;
};

}  // namespace p2p::net
