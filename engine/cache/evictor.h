// Evictor: keeps the cache within its limits and its disk. The policy itself is in retention.h.
//
// For want of room it gives up, in this order: unused entries, the least recently used first; older
// versions and damaged copies that downloads reuse; chunks of on-demand mounts. Pinned entries
// stay, and nothing is evicted for a request that would not fit anyway. The disk reserve only
// causes evictions: no request is refused for it.
#pragma once

#include <functional>
#include <set>

#include "engine/cache/disk_reserve.h"
#include "engine/cache/retention.h"
#include "engine/cache_entry.h"
#include "engine/lifetime.h"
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
  DiskReserve min_free = {};
};

struct Shortage {
  std::uint64_t bytes = 0;
  // Set if only the reserve is short; see to_restore_reserve(). Otherwise a request needs all of
  // `bytes`, and freeing less is useless.
  std::optional<std::uint64_t> spared_bytes = std::nullopt;
  std::string reason = {};  // ends the log line of each eviction
};
// Frees space on the cache's disk outside the cache, if it can.
using Reclaim = std::function<void(const Shortage&)>;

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
  // Makes room for a copy outside the cache. False if it goes to another device or cannot fit.
  bool make_room_for_copy(std::uint64_t device, std::uint64_t bytes);
  void enforce_limits();
  void evict_unused();

  // Guesses older versions of the entry by name. They stay in the cache while room permits.
  void borrow_older(CacheEntry& entry);
  // Opens these on a worker thread. Null if there are none.
  std::function<Result<std::unique_ptr<OldContents>>()> older_versions_of(
      const CacheEntry& entry) const;
  std::set<ContentId> borrowed() const;

 private:
  enum class View { kSizes, kDisk, kDiskAtBest };
  std::vector<Kept> kept(View view, const CacheEntry* except = nullptr) const;
  RetentionLimits retention() const;
  Room room_for(const CacheEntry& entry, std::uint64_t bytes) const;
  // `incoming` bytes are about to be written, for `entry` if that is not null. Returns what the
  // reserve still lacks.
  Shortage keep_reserve(std::uint64_t incoming, const CacheEntry* entry = nullptr);
  void check_reserve();
  bool give_up_more(CacheEntry& entry);
  Error no_room(const CacheEntry& entry, std::uint64_t bytes) const;
  void evict(const std::vector<ContentId>& ids, const std::string& reason);

  Contents& contents_;
  Cache& cache_;
  CacheLimits limits_;
  const Reclaim reclaim_;
  bool is_probing_disk_ = false, is_below_reserve_ = false;
  Lifetime lifetime_;
};

}  // namespace p2p::engine
