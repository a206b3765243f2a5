// AllowedReads: the objects that an origin has let a caller read. It is never saved. Thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <mutex>
#include <vector>

#include "crypto/digest.h"
#include "crypto/keys.h"

namespace p2p::engine {

// At 8 bytes each. One more makes it forget all others.
inline constexpr std::size_t kMaxAllowedReads = 2'000'000;

class AllowedReads {
 public:
  // Stands for one caller's read of one version of an object. Callers cannot predict it.
  std::uint64_t tag(const Digest& caller, const Digest& file_key) const {
    Hasher hasher;
    for (const ByteView part : {secret_.view(), caller.view(), file_key.view()})
      hasher.update(part);
    return get_u64(hasher.finish().bytes.data());
  }
  bool has(std::uint64_t tag) const {
    const std::lock_guard lock(mutex_);
    return std::ranges::binary_search(tags_, tag);
  }
  void add(std::vector<std::uint64_t> tags) {
    std::ranges::sort(tags);
    const std::lock_guard lock(mutex_);
    if (tags_.size() + tags.size() > kMaxAllowedReads) tags_.clear();
    const auto added = tags_.insert(tags_.end(), tags.begin(), tags.end());
    std::inplace_merge(tags_.begin(), added, tags_.end());
  }

 private:
  const Secret secret_ = Secret::random();
  mutable std::mutex mutex_;
  std::vector<std::uint64_t> tags_;  // sorted; guarded by mutex_
};

}  // namespace p2p::engine
