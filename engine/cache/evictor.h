// Evictor: keeps the cache within its limits and its disk. The policy itself is in retention.h.
//
// For want of room it gives up, in this order: unused entries, the least recently used first; older
// versions and damaged copies that downloads reuse; chunks of on-demand mounts. Pinned entries
// stay, and nothing is evicted for a request that would not fit anyway.
#pragma once

#include <functional>
#include <set>

#include "engine/cache/retention.h"
#include "engine/cache_entry.h"
#include "storage/old_contents.h"

namespace p2p::engine {

class Cache;
class Contents;

inline constexpr std::size_t kMaxContents = 1000;
// In addition to the contents: an image has a dozen.
inline constexpr std::size_t kMaxBlobs = 4000;

// 0 means no limit.
struct CacheLimits {
  std::uint64_t max_bytes = 0;
  std::int64_t max_idle_seconds = 0;
};

// Frees this many bytes of the cache's disk outside the cache, if it can.
using Reclaim = std::function<void(std::uint64_t bytes)>;

class Evictor {
 public:
  // `reclaim` may be null.
  Evictor(Contents& contents, Cache& cache, CacheLimits limits, Reclaim reclaim);

  const CacheLimits& limits() const { return limits_; }
  void set_limits(const CacheLimits& limits) { limits_ = limits; }

  // Makes room for the entry to have `bytes` in all. Errors: kLimit, kDiskFull.
  Status reserve(CacheEntry& entry, std::uint64_t bytes);
  // For on-demand reads: reserves about `wanted` bytes beyond `taken`, and at least one chunk.
  // Evicts only unused entries, and leaves some of the disk free.
  Status grow(CacheEntry& entry, std::uint64_t taken, std::uint64_t wanted);
  // Evicts chunks of the on-demand entry that has the most. False if none has any.
  bool evict_chunks(const CacheEntry* except = nullptr);
  // Makes room for one more entry. Errors: kLimit.
  Status admit(bool is_blob);
  void enforce_limits();
  void evict_unused();

  // Guesses older versions of the entry by name. They stay in the cache while room permits.
  void borrow_older(CacheEntry& entry);
  // Opens these and the entry's damaged copy, on a worker thread. Null if there are none.
  std::function<Result<std::unique_ptr<OldContents>>()> older_versions_of(
      const CacheEntry& entry) const;
  std::set<ContentId> borrowed() const;

 private:
  enum class View { kSizes, kDisk, kDiskAtBest };
  std::vector<Kept> kept(View view, const CacheEntry* except = nullptr) const;
  RetentionLimits retention() const;
  Room room_for(const CacheEntry& entry, std::uint64_t bytes) const;
  bool give_up_more(CacheEntry& entry);
  Error no_room(const CacheEntry& entry, std::uint64_t bytes) const;
  void evict(const std::vector<ContentId>& ids, const std::string& reason);

  Contents& contents_;
  Cache& cache_;
  CacheLimits limits_;
  const Reclaim reclaim_;
};

}  // namespace p2p::engine
