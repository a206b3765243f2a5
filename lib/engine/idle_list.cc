#include "engine/idle_list.h"

#include <algorithm>

namespace p2p::engine {

UnloadedList UnloadedList::of(const Manifest& manifest) {
  auto sample =
      std::make_shared<Manifest>(Manifest{manifest.root, manifest.name, manifest.chunk_bytes});

  const std::size_t count = manifest.entries.size();
  for (std::size_t i = 0; i < count; ++i) {
    if (manifest.entries[i].size_bytes == 0) continue;
    sample->entries.push_back(manifest.entries[i]);
    i += count / kSampledEntries;
  }

  for (std::size_t i = 0; i < std::min(manifest.chunk_hashes.size(), kSampledEntries); ++i)
    sample->chunk_hashes.push_back(manifest.chunk_hashes[i]);
  return {count, std::move(sample)};
}

bool ListTimer::has_expired(bool is_idle, std::size_t entries, Time now) {
  idle_since_ = is_idle ? std::min(idle_since_, now) : kNever;
  const Duration timeout = std::max(expects_more_uses_ ? kLaterListTimeout : kFirstListTimeout,
                                    kListTimeoutPerEntry * static_cast<std::int64_t>(entries));
  return is_idle && now - idle_since_ >= timeout;
}

}  // namespace p2p::engine
