#include "node/swarm/segment_index_cache.h"

namespace p2p::node {

SegmentIndexCache& SegmentIndexCache::of_process() {
  static SegmentIndexCache only;
  return only;
}

std::uint64_t SegmentIndexCache::new_owner() {
  const std::lock_guard lock(mutex_);
  return ++owners_;
}

void SegmentIndexCache::erase(std::map<Key, std::list<Entry>::iterator>::iterator at) {
  bytes_ -= at->second->bytes;
  recent_.erase(at->second);
  all_.erase(at);
}

void SegmentIndexCache::keep(std::uint64_t owner, const GroupRun& run, Kept kept) {
  const Key key{owner, run};
  std::size_t bytes = kept.encoded->size();
  if (kept.outline)
    bytes += kept.outline->groups.size() * (sizeof(Segment) + sizeof(std::uint64_t));
  const std::lock_guard lock(mutex_);
  if (const auto old = all_.find(key); old != all_.end()) erase(old);
  while (!recent_.empty() && (bytes_ + bytes > max_bytes_ || all_.size() >= kMaxCachedIndexes))
    erase(all_.find(recent_.back().key));
  recent_.push_front({key, std::move(kept), bytes});
  all_.emplace(key, recent_.begin());
  bytes_ += bytes;
}

SegmentIndexCache::Kept SegmentIndexCache::find(std::uint64_t owner, const GroupRun& run) {
  const std::lock_guard lock(mutex_);
  const auto found = all_.find({owner, run});
  if (found == all_.end()) return {};
  recent_.splice(recent_.begin(), recent_, found->second);
  return found->second->kept;
}

void SegmentIndexCache::forget(std::uint64_t owner) {
  const std::lock_guard lock(mutex_);
  for (auto at = all_.lower_bound({owner, {}}); at != all_.end() && at->first.first == owner;)
    erase(at++);
}

std::size_t SegmentIndexCache::bytes() const {
  const std::lock_guard lock(mutex_);
  return bytes_;
}

}  // namespace p2p::node
