// Which of the contents that an agent has are older versions of one that it is to fetch, as far as
// names and sizes say. A policy without clock or disk. To be wrong costs time: all of them is read,
// and nothing of it found.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/id.h"
#include "content/manifest.h"
#include "engine/cache_entry.h"

namespace p2p::engine {

// So many are searched, those that came last.
inline constexpr std::size_t kMaxOlder = 2;
// Versions of one thing are about as large: one has at most so many times the bytes of the other.
inline constexpr std::uint64_t kMaxOlderRatio = 2;
// A smaller content is fetched sooner than searched for.
inline constexpr std::uint64_t kMinOlderBytes = 1024 * 1024;

struct Version {
  ContentId content;
  std::string name;
  std::uint64_t bytes = 0;
  std::int64_t added = 0;  // seconds since 1970
  bool resembles = false;  // the wanted content, whatever their names
};

// What the names of all versions of a thing begin with: the letters before the first digit, in
// lower case. "Linux-6.1.tar", "linux-6.2" and "linux" are versions of "linux". A name that begins
// with a digit, like a date, is known by all its letters.
std::string stem_of(std::string_view name);

// Which part of a thing that name is of: "-00001-of-00030" of "model-00001-of-00030.safetensors",
// ".part1" of "thing.part1.rar". Empty where it is a whole. Only equal parts are versions of one
// another.
std::string_view part_of(std::string_view name);

// Whether a sample finds an equal chunk, or mostly equal paths.
bool resembles(const Manifest& wanted, const Manifest& other);

// The youngest first.
std::vector<ContentId> older_versions(const Version& wanted, std::vector<Version> others);

// Whether all of the entry can serve as an older version. An updated target may be the very one
// that a download replaces, so only its stored chunks can.
bool lends_whole(const CacheEntry& entry);

// The newest versions of `wanted` among `stored`, at most kMaxOlder. `wanted` needs its manifest.
std::vector<ContentId> newest_versions(const CacheEntry& wanted,
                                       const std::vector<const CacheEntry*>& stored);

}  // namespace p2p::engine
