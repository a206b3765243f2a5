// Evictor: keeps the cache within its limits and its disk. The policy itself is in retention.h.
//
// For want of space it gives up, in this order: unused entries, the least recently used first;
// older versions and damaged copies that downloads reuse; chunks of on-demand mounts. Pinned
// entries stay, and nothing is evicted for a request that would not fit anyway. The disk reserve
// only causes evictions: no request is refused for it. Critical space counts as taken.
//
// A running image gives way neither to the reserve nor to another image, unless that is a pin or a
// replica.
//
// Only measure() touches the disk, on a thread of its own. The other methods use its last result,
// so call it before a decision about space.
#pragma once

#include <functional>
#include <set>

#include "engine/cache/limits.h"
#include "engine/cache/retention.h"
#include "engine/entry_editor.h"
#include "engine/request.h"
#include "net/jobs.h"
#include "net/lifetime.h"
#include "os/disk_space.h"
#include "storage/reuse/shared_files.h"

namespace p2p::engine {

class Cache;
class Contents;

inline constexpr std::int64_t kRunningSeconds = 3600;

class Evictor {
 public:
  // `reclaim` may be null.
  Evictor(net::Loop& loop, Contents& contents, Cache& cache, CacheLimits limits, Reclaim reclaim);

  // Call it once the entries are loaded. Version 0.1.0 kept no reserve, and an upgrade must not
  // empty its store. So if the disk is well short of the default reserve, that is lowered to a
  // little less than is free now, until the entries of earlier versions are used or evicted.
  void start();

  const CacheLimits& limits() const { return limits_; }
  void set_limits(const CacheLimits& limits);

  // These two skip unknown ids. Of entries that are marked together, the first are evicted first.
  void mark_used(const std::vector<ContentId>& ids);
  // Replaces the parts of the running images. The marks last kRunningSeconds, also over a restart.
  // `has_pressure`: the kubelet finds the disk too full, so more of it is critical than was set.
  void set_running(const std::vector<ContentId>& ids, bool has_pressure);

  // Measures the disk, after reclaiming what `needed_bytes` and the reserve lack. `then` runs on
  // the loop, unless the disk hangs or this is gone.
  void measure(std::uint64_t needed_bytes, std::function<void()> then);
  // With what removals will free. Nothing if the file system reports no size.
  std::optional<DiskSpace> disk() const;
  // A store of thousands of entries reuses the result for some seconds.
  StoreSpace space() const;
  // The store's size with its folders, records and whole blocks.
  std::uint64_t disk_bytes() const;
  // On-demand reads of the entry leave this much of the disk free.
  std::uint64_t read_margin(const CacheEntry& entry) const;

  // Frees space for the entry to have `bytes` in all. Errors: kLimit, kDiskFull.
  Status reserve(EntryEditor& edit, std::uint64_t bytes);
  // For on-demand reads: reserves about `wanted` bytes beyond `taken`, and at least one chunk.
  // Evicts only unused entries, and leaves some of the disk free.
  Status grow(EntryEditor& edit, std::uint64_t taken, std::uint64_t wanted);
  // Evicts chunks of the on-demand entry that has the most. False if none has any.
  bool evict_chunks(const CacheEntry* except = nullptr);
  // Frees space for one more entry. Errors: kLimit.
  Status admit(bool is_blob);
  // Whether evictions could free space for both the rest of the entry and its copy.
  bool fits_with_copy(const CacheEntry& entry, std::uint64_t missing_bytes, PlannedCopy copy,
                      std::uint64_t copy_bytes) const;
  // Frees space for a copy outside the cache. False if it goes to another device or cannot fit.
  bool make_space_for_copy(std::uint64_t device, std::uint64_t bytes);
  // Call it after Cache::index() of a new entry. A tick then evicts superseded versions, if
  // disk_bytes() exceeds the limit.
  void on_added();
  void tick();
  void enforce_limits();
  void evict_unused(const Requester& user);

  // Guesses older versions of the entry. They stay in the cache while space permits.
  // It takes the latest unfinished version, and complete ones only `with_complete`.
  void borrow_older(EntryEditor& edit, bool with_complete);
  // Opens these on a worker thread. Null if there are none.
  OpenOldSources older_versions_of(const CacheEntry& entry) const;
  // The entries whose files this one may share.
  std::vector<FileSource> sources_for(const EntryRecord& record, bool with_targets = false) const;
  std::set<ContentId> borrowed() const;

 private:
  enum class View { kSizes, kDisk, kDiskAtBest };
  std::vector<Kept> kept(View view, const CacheEntry* except = nullptr) const;
  Status reserve_exactly(EntryEditor& edit, std::uint64_t bytes);
  bool fits_in_batch(std::uint64_t bytes) const;
  StoreSpace count_space() const;
  bool may_exceed_limits() const;
  void evict_expired();
  void measure_common_files();
  void find_links(bool is_short, std::function<void()> then);
  // Whether this much more fits on the disk, with the reserve intact.
  bool has_spare_disk(std::uint64_t bytes) const;
  RetentionLimits retention() const;
  SpaceNeed need_for(const CacheEntry& entry, std::uint64_t bytes) const;
  bool is_running(const CacheEntry& entry) const;
  bool is_pull(const CacheEntry& entry) const;
  // Without the critical space.
  std::optional<std::uint64_t> free_bytes() const;
  std::uint64_t critical_bytes(const DiskSpace& disk) const;
  void keep_critical_space(std::uint64_t incoming);
  void watch_critical_space();
  std::uint64_t incoming_bytes() const;
  // Returns what the reserve still lacks once all reserved space and `more_bytes` are written.
  Shortage keep_reserve(std::uint64_t more_bytes = 0);
  void check_reserve();
  bool needs_lower_reserve();
  bool give_up_more(EntryEditor& edit);
  Error no_space(const CacheEntry& entry, std::uint64_t bytes) const;
  void evict(const std::vector<ContentId>& ids, const std::string& reason);

  Contents& contents_;
  Cache& cache_;
  CacheLimits limits_;
  const Reclaim reclaim_;
  struct Measurement {
    std::optional<DiskSpace> disk;
    std::uint64_t freed_bytes = 0;  // by removals until then
  };
  Measurement measured_;
  mutable StoreSpace space_;
  mutable Time space_expires_ = Time::min();
  std::uint64_t common_bytes_ = 0;  // see Catalog::common_bytes()
  bool has_new_entry_ = false, are_common_bytes_stale_ = false;
  // Space that the last reservation has freed for the next ones. Any other use of space ends it.
  std::uint64_t batch_bytes_ = 0;
  bool is_checking_reserve_ = false, is_below_reserve_ = false, is_watching_ = false;
  std::int64_t pressure_until_ = 0;  // by the store's clock
  net::JobThreads thread_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
