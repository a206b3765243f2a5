// LostTargets: the large contents whose served target has gone. A host that asks for one again
// relies on the cache, as a CI job that wipes its workspace does, so the store then keeps it.
#pragma once

#include <deque>

#include "base/id.h"
#include "net/state/saved_state.h"

namespace p2p::engine {

class Cache;

// The oldest are forgotten first, which costs one more download.
inline constexpr std::size_t kMaxLostTargets = 1024;

class LostTargets {
 public:
  LostTargets(net::Loop& loop, Cache& cache);

  void add(const ContentId& id);
  bool contains(const ContentId& id) const;

 private:
  Cache& cache_;
  net::SavedState file_;
  std::deque<ContentId> ids_;
};

}  // namespace p2p::engine
