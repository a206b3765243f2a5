// The length of the next range that a connection requests from a blob's origin.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/time.h"
#include "base/units.h"

namespace p2p::peer {

// A range lasts about this long: long against a round trip, and short against the whole.
// The last ones are shorter, so that the connections end together.
inline constexpr double kRangeSeconds = 1, kLastRangeSeconds = 0.25;
inline constexpr std::uint64_t kMinRangeBytes = kMiB, kMaxRangeBytes = 64 * kMiB;

// A bulk range lasts between these times at the best rate that one connection has reached.
inline constexpr double kMinBulkSeconds = 0.5, kMaxBulkSeconds = 2;
inline constexpr std::uint64_t kMaxBulkRangeBytes = 32 * kMiB;
// A blob has at least this many, so that further connections find work.
inline constexpr std::uint64_t kMinBulkRanges = 32;

// Keeps the connections close together, so the blob arrives nearly in order. `rate` is that of all
// connections, in bytes a second.
inline std::uint64_t paced_range_bytes(double rate, unsigned connections,
                                       std::uint64_t unleased_bytes) {
  const double all = std::clamp(static_cast<double>(unleased_bytes) / 2, rate * kLastRangeSeconds,
                                rate * kRangeSeconds);
  return std::clamp(static_cast<std::uint64_t>(all) / connections, kMinRangeBytes, kMaxRangeBytes);
}

// Longer ranges, which save requests where the order does not matter.
class BulkRangeSize {
 public:
  explicit BulkRangeSize(std::uint64_t blob_bytes)
      : max_bytes_(std::min(kMaxBulkRangeBytes, blob_bytes / kMinBulkRanges)) {}

  // Connections that fall behind the best rate share a full link or CPU. Their ranges can be
  // longer, since the last ones speed up as the others end. Where each has a limit of its own, they
  // do not.
  void on_range_read(std::uint64_t bytes, Duration elapsed) {
    if (bytes < kMinRangeBytes || elapsed <= Duration::zero()) return;  // it shows only the latency
    const double rate = static_cast<double>(bytes) / to_seconds(elapsed);
    best_rate_ = std::max(best_rate_, rate);
    seconds_ = std::min(kMinBulkSeconds * best_rate_ / rate, kMaxBulkSeconds);
  }

  // 0 until a range has been read.
  std::uint64_t bytes() const {
    return std::min(max_bytes_, static_cast<std::uint64_t>(best_rate_ * seconds_));
  }

 private:
  std::uint64_t max_bytes_;
  double best_rate_ = 0, seconds_ = 0;
};

}  // namespace p2p::peer
