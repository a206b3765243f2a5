// SendPace: how far ahead of the network a connection's data may be committed. What is committed
// cannot be taken back by a Cancel or overtaken by a message, and its sender counts it as sent; so
// it should last for a few milliseconds and no longer. Too little would idle a fast link.
#pragma once

#include <algorithm>
#include <bit>
#include <cstddef>
#include <utility>

#include "base/time.h"

namespace p2p::net {

class SendPace {
 public:
  static constexpr std::size_t kLeastBytes = 8 * 1024;
  static constexpr std::size_t kMostBytes = 2 * 1024 * 1024;
  static constexpr std::size_t kFastBytes = 256 * 1024;
  // Before anything is measured.
  static constexpr std::size_t kFirstBytes = 32 * 1024;
  // What is ahead lasts about this long.
  static constexpr Duration kAhead = std::chrono::milliseconds(8);
  // Beyond kFastBytes it lasts only this long: fetchers assume that little is committed when they
  // cancel a chunk. Above 1 Gbit/s that still saves wake-ups.
  static constexpr Duration kFastAhead = std::chrono::milliseconds(2);
  // A rate is taken over at least this long.
  static constexpr Duration kMeasured = std::chrono::milliseconds(10);

  // Each frame costs a write, a wake-up and an event, so frames grow to this size even on a slow
  // connection. The kernel fills a segment of that size whatever its limit of unsent bytes is.
  static constexpr std::size_t kEfficientFrameBytes = std::size_t{64} * 1024;
  // But they last only about this long, since the receiver sees progress frame by frame.
  static constexpr Duration kFrameTime = std::chrono::milliseconds(100);

  // The kernel is given more while it holds less than this unsent. A power of two, so that it moves
  // seldom.
  std::size_t ahead_bytes() const { return ahead_bytes_; }
  // Maximum payload of a data frame.
  std::size_t frame_bytes() const { return std::max(frame_bytes_, ahead_bytes_); }

  // A write begins, after another or after a pause.
  void on_write(Time now) {
    if (busy_) return;
    busy_ = true;
    begin_sample(now);
  }
  // The kernel took this much. Returns whether ahead_bytes() changed.
  bool on_written(std::size_t bytes, Time now) {
    bytes_ += bytes;
    const Duration took = now - since_;
    if (took < kMeasured) return false;
    const double rate = static_cast<double>(bytes_) / to_seconds(took);
    const auto bytes_in = [rate](Duration time, double most) {
      return std::bit_ceil(
          static_cast<std::size_t>(std::clamp<double>(rate * to_seconds(time), kLeastBytes, most)));
    };
    const std::size_t ahead =
        std::max(bytes_in(kAhead, kFastBytes), bytes_in(kFastAhead, kMostBytes));
    const bool is_lower_bound = has_awaited_disk_;
    begin_sample(now);
    if (is_lower_bound && ahead < std::max(ahead_bytes_, kFastBytes)) return false;
    frame_bytes_ = bytes_in(kFrameTime, kEfficientFrameBytes);
    return std::exchange(ahead_bytes_, ahead) != ahead_bytes_;
  }
  // The kernel has sent what it took. This measures a connection whose writes never block.
  bool on_drained(Time now) { return busy_ && bytes_ >= kLeastBytes && on_written(0, now); }
  // Nothing is left to write: the time until the next is not the network's.
  void on_idle() { busy_ = false; }
  // The next data is still being read, as it often is on a link that is faster than the reads. The
  // sample goes on, but can only show that the link is fast.
  void on_disk_wait() { has_awaited_disk_ = true; }

 private:
  void begin_sample(Time now) {
    since_ = now;
    bytes_ = 0;
    has_awaited_disk_ = false;
  }

  std::size_t ahead_bytes_ = kFirstBytes, frame_bytes_ = kFirstBytes;
  bool busy_ = false, has_awaited_disk_ = false;
  Time since_;
  std::size_t bytes_ = 0;
};

}  // namespace p2p::net
