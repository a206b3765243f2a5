// The eviction policy of a store, without clock or disk. Entries that are pinned or in use stay. Of
// the others, superseded versions are evicted first, then the least recently used, and those of
// running images last.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "base/id.h"
#include "base/time.h"

namespace p2p::engine {

struct Kept {
  ContentId content;
  std::uint64_t bytes = 0;        // as the store's limit counts it: all that it is to have
  std::uint64_t disk_bytes = 0;   // that it takes now, and that are free when it is gone
  std::int64_t idle_seconds = 0;  // since somebody used it
  std::int64_t last_used = 0;  // seconds since 1970: for the order of those that are idle as long
  bool pinned = false;
  bool in_use = false;   // being fetched, read or copied out, or by a peer that lacks chunks
  bool growing = false;  // being fetched: it is going to take all of its bytes
  bool is_blob = false;  // its number has a limit of its own
  Time touched = {};     // orders the uses within one second
  // Set only for a folder of many files: what all its versions have in common.
  std::optional<std::uint64_t> series = std::nullopt;
  std::uint64_t whole_bytes = 0;     // with the files that it shares
  std::uint64_t overhead_bytes = 0;  // of its folders, records and blocks, which `bytes` leaves out
  bool is_running = false;           // a part of an image that a pod runs
  bool is_superseded = false;        // see engine/cache/superseded.h
};

// The bytes of the files that exactly these entries have.
using SharedBytes = std::map<std::set<ContentId>, std::uint64_t>;
// Counts each shared file only for the entry that is evicted last, since only that frees it. An
// entry that is not in `kept` stays.
void count_shared_once(std::vector<Kept>& kept, const SharedBytes& shared);

struct RetentionLimits {
  std::uint64_t max_bytes = 0;        // of all contents together; 0: no limit
  std::int64_t max_idle_seconds = 0;  // one that nobody used for so long goes; 0: never
  std::size_t max_contents = 0;       // 0: no limit
  std::size_t max_blobs = 0;          // which do not count as contents; 0: no limit
};

// For what is to come.
struct SpaceNeed {
  std::uint64_t bytes = 0;          // as the store's limit counts it
  std::uint64_t missing_bytes = 0;  // that are not on the disk yet
  std::size_t contents = 0;
  std::optional<std::uint64_t> free_bytes;  // of the disk; where the file system says it
  std::size_t blobs = 0;
};

// What goes now: all that is idle for too long, then as much as is needed to be within the limits.
std::vector<ContentId> to_remove(const std::vector<Kept>& kept, const RetentionLimits& limits);

// Returns the entries to evict to make space, counting running downloads too. Returns
// std::nullopt if no eviction would free enough.
std::optional<std::vector<ContentId>> free_space(const std::vector<Kept>& kept,
                                                 const RetentionLimits& limits,
                                                 const SpaceNeed& need);

// Versions of a folder share their files, so only their overhead bounds their number. A version is
// superseded if another of its series was used later, and has most of its bytes. A blob without
// stored bytes needs only the later use. Returns the superseded versions to evict in order to free
// `bytes`, or as much of it as possible.
std::vector<ContentId> to_limit_overhead(const std::vector<Kept>& kept, const SharedBytes& shared,
                                         std::uint64_t bytes);
// Adds their overhead to what the superseded versions free on the disk.
std::vector<Kept> with_freed_overhead(std::vector<Kept> kept, const SharedBytes& shared);

// An entry counts as recently used for this long.
inline constexpr std::int64_t kRecentSeconds = 600;

// The entries to evict in order to free `bytes` for the disk reserve, or as much of it as possible.
// Recently used entries are spared, newest first, until they add up to `spared_bytes`. So a content
// can be used after its fetch even if other data keeps the disk fuller than the reserve allows.
// The newest of any age are spared within `exempt_bytes`. Running images stay, and count towards
// that.
std::vector<ContentId> to_restore_reserve(const std::vector<Kept>& kept, std::uint64_t bytes,
                                          std::uint64_t spared_bytes,
                                          std::uint64_t exempt_bytes = 0);
// The same, but it spares nothing.
std::vector<ContentId> to_free_disk(const std::vector<Kept>& kept, std::uint64_t bytes);

}  // namespace p2p::engine
