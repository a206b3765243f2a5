// MovedRange: bytes of a content that are the same as some of an earlier version.
#pragma once

#include <vector>

#include "base/id.h"
#include "content/layout.h"

namespace p2p {

struct MovedRange {
  std::uint64_t offset = 0, earlier_offset = 0, bytes = 0;

  std::uint64_t end() const { return offset + bytes; }
  // Its part within [from, to), which it must overlap.
  MovedRange clipped(std::uint64_t from, std::uint64_t to) const {
    from = std::max(from, offset);
    return {from, earlier_offset + from - offset, std::min(to, end()) - from};
  }
};

// Ranges that somebody has found to be the same in two versions, by hashing a copy.
struct ProvenRanges {
  ContentId earlier;  // see id_of_hashes()
  std::vector<MovedRange> ranges;
};
// Only the longest are sent to an agent.
inline constexpr std::size_t kMaxProvenRanges = 1000;

// Identifies the bytes of a content by its chunk hashes.
ContentId id_of_hashes(const std::vector<Digest>& hashes);
// The bytes that both have, from the same places. `claimed` need not be valid.
std::vector<MovedRange> common_ranges(const std::vector<MovedRange>& own,
                                      const std::vector<MovedRange>& claimed);

// Joins `next` to the last range if it continues that in both versions.
void append_moved(std::vector<MovedRange>& ranges, const MovedRange& next);

// The chunk of the earlier version with exactly the bytes of `chunk`, which must lie in `range`.
std::optional<ChunkIndex> earlier_chunk(const Layout& layout, ChunkIndex chunk,
                                        const MovedRange& range, const Layout& earlier);

// The hash of each chunk that lies in one range, and was a chunk of the earlier version too. The
// other hashes are all zeros.
std::vector<Digest> carried_hashes(const Layout& layout, const std::vector<MovedRange>& ranges,
                                   const Layout& earlier,
                                   const std::vector<Digest>& earlier_hashes);

}  // namespace p2p
