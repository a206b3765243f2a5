// Cuts a folder into chunks at the borders of its files. A file that changes its size then changes
// only the chunks near it, and all others keep their hashes.
#pragma once

#include <vector>

#include "content/manifest.h"

namespace p2p {

// With H as half of `chunk_bytes`, it cuts:
//
//   - before and after each file of at least H bytes;
//   - after a smaller file if its path's hash modulo H is below its size, so on average
//     every H bytes;
//   - whenever a chunk is full.
//
// H doubles until there are at most `max_chunks`, so all fits that fits with chunks of equal size.
// Content ids depend on this rule.
ChunkCuts cut_at_files(const std::vector<Entry>& entries, std::uint32_t chunk_bytes,
                       std::size_t max_chunks = kMaxChunks);

}  // namespace p2p
