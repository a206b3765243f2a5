// When an agent unloads the file list of a content, and what it keeps of it. No I/O, and no clock.
#pragma once

#include <cstddef>
#include <memory>

#include "base/time.h"
#include "content/manifest.h"

namespace p2p::engine {

// A shorter list takes little more memory than the rest of its entry.
inline constexpr std::size_t kMinUnloadedEntries = 100;
inline constexpr std::size_t kSampledEntries = 16;

struct UnloadedList {
  std::size_t entries = 0;
  // The manifest's name, root and chunk size, its first chunk hashes, and some of its files with
  // data, beginning with the first. It is no valid manifest.
  std::shared_ptr<const Manifest> sample;

  static UnloadedList of(const Manifest& manifest);
};

// Most contents are not used again soon after their download, so the first timeout is short.
inline constexpr Duration kFirstListTimeout = std::chrono::seconds(1);
inline constexpr Duration kLaterListTimeout = std::chrono::minutes(1);
// About ten times the time that it takes to load an entry.
inline constexpr Duration kListTimeoutPerEntry = std::chrono::microseconds(10);

class ListTimer {
 public:
  // Call it at each tick. True once the list has been idle for its timeout.
  bool has_expired(bool is_idle, std::size_t entries, Time now);
  void on_used() { idle_since_ = kNever; }

  // The list was reloaded, or its download will probably be retried.
  void expect_more_uses() { expects_more_uses_ = true; }
  bool expects_more_uses() const { return expects_more_uses_; }

 private:
  Time idle_since_ = kNever;
  bool expects_more_uses_ = false;
};

}  // namespace p2p::engine
