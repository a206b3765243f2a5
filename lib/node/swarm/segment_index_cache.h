// SegmentIndexCache: the segment indexes, and details of them, that all contents of a process keep
// for those who have an older version. What was asked for longest ago is forgotten; it can be made
// again.
#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <utility>

#include "base/bytes.h"
#include "content/outline.h"

namespace p2p::node {

// In all. A single segment index may be larger: then it is the only one.
inline constexpr std::size_t kMaxCachedIndexBytes = 64 * 1024 * 1024;
// Peers choose the details, which may be ten bytes long and cost twenty times that to keep.
inline constexpr std::size_t kMaxCachedIndexes = 65'536;

class SegmentIndexCache {
 public:
  struct GroupRun {
    std::uint32_t first = 0, count = 0;
    std::uint64_t scope = 0;  // of their segment index
    auto operator<=>(const GroupRun&) const = default;
  };
  struct Kept {
    std::shared_ptr<const Outline> outline;  // null with a detail
    std::shared_ptr<const Bytes> encoded;
  };

  explicit SegmentIndexCache(std::size_t max_bytes = kMaxCachedIndexBytes)
      : max_bytes_(max_bytes) {}
  static SegmentIndexCache& of_process();

  // All thread-safe. A run of no groups stands for the segment index itself.
  std::uint64_t new_owner();
  void keep(std::uint64_t owner, const GroupRun& run, Kept kept);
  // Nulls where it is not there, or not any more.
  Kept find(std::uint64_t owner, const GroupRun& run);
  void forget(std::uint64_t owner);
  std::size_t bytes() const;

 private:
  using Key = std::pair<std::uint64_t, GroupRun>;
  struct Entry {
    Key key;
    Kept kept;
    std::size_t bytes;
  };
  void erase(std::map<Key, std::list<Entry>::iterator>::iterator at);

  const std::size_t max_bytes_;
  mutable std::mutex mutex_;
  // All guarded by mutex_.
  std::uint64_t owners_ = 0;
  std::size_t bytes_ = 0;
  std::list<Entry> recent_;  // the most recently used first
  std::map<Key, std::list<Entry>::iterator> all_;
};

}  // namespace p2p::node
