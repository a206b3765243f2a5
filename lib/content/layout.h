// Chunk arithmetic. A content is one run of bytes, cut into chunks: either of equal size but for
// the last, or at listed offsets (content/file_cuts.h). Only Layout converts offsets and chunks.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/limits.h"

namespace p2p {

using ChunkIndex = std::uint32_t;

// The borders of chunks of unequal lengths. Copies share the list.
class ChunkCuts {
 public:
  explicit ChunkCuts(const std::vector<std::uint32_t>& lengths);

  std::vector<std::uint32_t> lengths() const;
  // The offset of each chunk, and then the end of the last.
  const std::vector<std::uint64_t>& offsets() const { return *offsets_; }
  bool operator==(const ChunkCuts& other) const { return offsets() == other.offsets(); }

 private:
  std::shared_ptr<const std::vector<std::uint64_t>> offsets_;
};

struct Layout {
  std::uint64_t total_bytes = 0;
  std::uint32_t chunk_bytes = kMinChunkBytes;  // no chunk is longer
  std::optional<ChunkCuts> cuts = std::nullopt;

  // 0 for an empty content.
  ChunkIndex chunk_count() const {
    if (cuts) return static_cast<ChunkIndex>(cuts->offsets().size() - 1);
    return static_cast<ChunkIndex>(total_bytes / chunk_bytes + (total_bytes % chunk_bytes != 0));
  }
  // Past the last chunk, it is at least total_bytes.
  std::uint64_t offset_of(ChunkIndex chunk) const {
    if (cuts) return cuts->offsets()[std::min(chunk, chunk_count())];
    return std::uint64_t{chunk} * chunk_bytes;
  }
  std::uint64_t end_of(ChunkIndex chunk) const {
    return std::min(offset_of(chunk + 1), total_bytes);
  }
  std::uint32_t length_of(ChunkIndex chunk) const {
    P2P_CHECK(chunk < chunk_count());
    return static_cast<std::uint32_t>(end_of(chunk) - offset_of(chunk));
  }

  // The chunk that holds this byte, the byte's offset in it, and the bytes from there to its end.
  ChunkIndex chunk_at(std::uint64_t offset) const;
  std::uint32_t within_chunk(std::uint64_t offset) const {
    return static_cast<std::uint32_t>(offset - offset_of(chunk_at(offset)));
  }
  std::uint64_t left_in_chunk(std::uint64_t offset) const {
    return end_of(chunk_at(offset)) - offset;
  }
  // The chunks [first, end) that hold any of the bytes [from, to), and those that hold no others.
  std::pair<ChunkIndex, ChunkIndex> chunks_touching(std::uint64_t from, std::uint64_t to) const;
  std::pair<ChunkIndex, ChunkIndex> chunks_within(std::uint64_t from, std::uint64_t to) const;

  // For estimates by a number of chunks. At least 1.
  std::uint32_t usual_length() const;
  // Whether the cuts cover exactly the content, with no chunk empty or too long.
  bool has_valid_cuts() const;
  bool operator==(const Layout&) const = default;
};

// A power of two between the limits.
inline bool is_valid_chunk_size(std::uint64_t bytes) {
  return bytes >= kMinChunkBytes && bytes <= kMaxChunkBytes && (bytes & (bytes - 1)) == 0;
}

// A prototype of the schedule lost 9 % with 256 chunks and 3 % with 1,024; past 2,048 there is
// little left to win.
inline constexpr std::uint64_t kWantedChunks = 2048;

// The chunk size rule: the smallest size that cuts the content into at most `wanted_chunks`, within
// the limits. Many chunks shorten the start of a swarm (a relay passes whole chunks on); few keep
// the bookkeeping small.
inline std::uint32_t pick_chunk_bytes(std::uint64_t total_bytes,
                                      std::uint64_t wanted_chunks = kWantedChunks) {
  std::uint32_t chunk_bytes = kMinChunkBytes;
  while (chunk_bytes < kMaxChunkBytes && total_bytes > wanted_chunks * chunk_bytes)
    chunk_bytes *= 2;
  return chunk_bytes;
}

}  // namespace p2p
