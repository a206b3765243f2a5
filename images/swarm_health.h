// SwarmHealth: remembers that downloads into the store stall, so that only the first request waits
// long for one. Thread-safe.
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "images/waiting.h"
#include "net/disk_thread.h"

namespace p2p::images {

// A download without a new chunk for this long has stalled. Hosts need up to 1.5 s to agree on
// which of them reads the origin.
inline constexpr Duration kStallTime = std::chrono::milliseconds(2500);
// The same within kStallMemory of a stall.
inline constexpr Duration kKnownStallTime = std::chrono::milliseconds(400);
inline constexpr Duration kStallMemory = std::chrono::minutes(10);

class SwarmHealth {
 public:
  explicit SwarmHealth(std::shared_ptr<Waiting> waiting) : waiting_(std::move(waiting)) {}

  Duration stall_time() const;
  // The blob has had `stored` bytes for `waited`. A wait shorter than kStallTime proves nothing, so
  // the blob is watched for the rest of it, and progress ends the fault.
  void on_stall(const engine::BlobSource& blob, std::uint64_t stored, Duration waited);

 private:
  const std::shared_ptr<Waiting> waiting_;
  std::atomic<Time> stalls_until_ = Time::min();
  std::atomic<bool> is_watching_ = false;
  net::DiskThread watcher_;
};

}  // namespace p2p::images
