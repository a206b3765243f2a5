// MovedRange: bytes of a content that are the same as some of an earlier version.
#pragma once

#include <vector>

#include "base/id.h"
#include "content/layout.h"

namespace p2p {

struct MovedRange {
  std::uint64_t offset = 0, earlier_offset = 0, bytes = 0;

  std::uint64_t end() const { return offset + bytes; }
};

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
