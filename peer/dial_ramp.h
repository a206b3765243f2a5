// DialRamp: lets a download start with one connection, and adds more only while it waits. Sans-IO.
//
// A handshake with each neighbour costs more than a small content does. If each fetcher dials one
// peer that announced before it, the fetchers form a tree, and the seeder sends about one copy.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/time.h"

namespace p2p::peer {

// A larger content gains more from many neighbours than they cost.
inline constexpr std::uint64_t kMaxRampBytes = std::uint64_t{512} * 1024;
// Until the next dial, without and with a response to the earlier ones.
inline constexpr Duration kRampDialWait = std::chrono::seconds(1);
inline constexpr Duration kRampDataWait = std::chrono::seconds(3);
// After this many dials the ramp ends.
inline constexpr std::size_t kRampDials = 3;

class DialRamp {
 public:
  DialRamp() = default;  // has ended
  explicit DialRamp(Time now) : dials_(1), since_(now) {}

  bool is_active() const { return dials_ <= kRampDials; }
  std::size_t dials() const { return dials_; }
  // Returns when to call it again.
  Time update(bool has_response, Time now) {
    const Duration wait = has_response ? kRampDataWait : kRampDialWait;
    if (is_active() && now >= since_ + wait) {
      ++dials_;
      since_ = now;
    }
    return is_active() ? since_ + wait : kNever;
  }

 private:
  std::size_t dials_ = kRampDials + 1;
  Time since_;
};

// A tree has a longer tail than a mesh, so a host ramps only while it starts many downloads.
class DownloadBurst {
 public:
  static constexpr int kFreeStarts = 4;
  static constexpr Duration kRefill = std::chrono::seconds(1);

  // Returns whether this download is part of a burst.
  bool on_start(Time now) {
    busy_until_ = std::min(std::max(busy_until_, now) + kRefill, now + 2 * kFreeStarts * kRefill);
    return busy_until_ > now + kFreeStarts * kRefill;
  }

 private:
  Time busy_until_ = Time::min();
};

}  // namespace p2p::peer
