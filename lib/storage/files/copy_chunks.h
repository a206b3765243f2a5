// The loop that copies chunks into a store, and out of one.
#pragma once

#include <functional>
#include <stop_token>

#include "content/chunk_reader.h"

namespace p2p {

// Enough to hide the hashing behind the writes, which a file system serialises for each file.
inline constexpr unsigned kCopyThreads = 3;

// Reads a chunk into the buffer, verifies it, and writes it. False: the chunk is skipped.
using CopyChunk = std::function<Result<bool>(ChunkIndex, MutableBytes)>;

// Returns the chunks that were copied, or the first error. Blocks.
Result<Bitfield> copy_chunks(const Layout& layout, const Bitfield& chunks, const CopyChunk& copy,
                             const std::stop_token& stop, unsigned threads = kCopyThreads);

}  // namespace p2p
