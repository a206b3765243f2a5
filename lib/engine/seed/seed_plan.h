// What a seed does to the entry of its content. Planning changes nothing.
#pragma once

#include "engine/cache_entry.h"
#include "engine/network.h"
#include "engine/seed/seed.h"

namespace p2p::engine {

// These bound the record of one cache entry.
inline constexpr std::size_t kMaxPathListBytes = std::size_t{1024} * 1024;
inline constexpr std::size_t kMaxSparePaths = 16;

struct SeedFacts {
  const SeedRequest& request;
  SeededPath path;
  ContentId content;
  const Manifest& manifest;
  bool is_cached = false;             // the cache has an intact copy
  const CacheEntry* known = nullptr;  // the content's entry, if it has one
  bool is_served = false;
};

struct SeedPlan {
  // The cache's own copy is safer than a path that others may change. It then stays, as a path
  // would.
  enum class Action { kServePath, kKeepCopy, kNothing };
  Action action;
  EntryRecord record = {};  // of the seeded path
  bool has_new_secret = false;
  std::vector<std::string> notes = {};  // for the user
};

// kExists if the paths would displace another entry, and may not.
Result<SeedPlan> plan_seed(const SeedFacts& facts, const Network& network);

}  // namespace p2p::engine
