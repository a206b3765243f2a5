// The limits of a cache, and the space that they leave.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "base/result.h"

namespace p2p::engine {

// By default a kubelet evicts pods when less than 15 % of the image file system is free.
inline constexpr const char* kDefaultMinFree = "20%";
inline constexpr std::int64_t kDefaultScrubSeconds = std::int64_t{30} * 24 * 3600;

// A part of a cache's disk, such as the space that it tries to keep free (--min-free).
struct DiskReserve {
  std::uint64_t bytes = 0;
  double percent = 0;
  bool is_default = false;             // not set by the user
  std::uint64_t ceiling = UINT64_MAX;  // see Evictor::start()

  // "20%", "50GiB" or "0". Errors: kUsage.
  static Result<DiskReserve> parse(const std::string& text, const char* flag = "--min-free");
  // At most `disk_bytes`.
  std::uint64_t bytes_on(std::uint64_t disk_bytes) const;
};

inline constexpr std::size_t kMaxContents = 20'000;
// In addition to the contents: an image has a dozen.
inline constexpr std::size_t kMaxBlobs = 20'000;
inline constexpr std::size_t kMaxNotes = 1000;  // with the open questions: each takes a swarm

// 0 means no limit.
struct CacheLimits {
  std::uint64_t max_bytes = 0;
  std::int64_t max_idle_seconds = 0;
  DiskReserve min_free = {};
  std::int64_t scrub_seconds = 0;  // see Scrubber
  DiskReserve min_size = {};       // of unpinned entries; `min_free` evicts only what exceeds it
  DiskReserve critical_free = {};  // nothing is stored in this space, and only pins stay

  // With less free space, other data is in the way.
  std::uint64_t expected_free(std::uint64_t disk_bytes) const;
};

// UINT64_MAX: unknown, or no limit.
struct StoreSpace {
  std::uint64_t free_bytes = UINT64_MAX, reserve_bytes = 0;  // of the disk
  // The size of all replicas that the store could have, with and without using the reserve.
  std::uint64_t capacity = UINT64_MAX, roomy_capacity = UINT64_MAX;
  std::uint64_t pinned_replica_bytes = 0;  // their space stays in use after a withdrawal
};

struct Shortage {
  std::uint64_t bytes = 0;
  // Set if only the reserve is short; see to_restore_reserve(). Otherwise a request needs all of
  // `bytes`, and freeing less is useless.
  std::optional<std::uint64_t> spared_bytes = std::nullopt;
  std::string reason = {};  // ends the log line of each eviction
};
// Frees space on the cache's disk outside the cache, if it can. Runs on a worker thread.
using Reclaim = std::function<void(const Shortage&)>;

}  // namespace p2p::engine
