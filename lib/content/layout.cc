#include "content/layout.h"

namespace p2p {

std::uint32_t pick_chunk_bytes(std::uint64_t total_bytes, std::uint64_t wanted_chunks) {
  std::uint32_t chunk_bytes = kMinChunkBytes;
  while (chunk_bytes < kMaxChunkBytes && total_bytes > wanted_chunks * chunk_bytes)
    chunk_bytes *= 2;
  return chunk_bytes;
}

}  // namespace p2p
