// A prefix is data of an older version that both sides of a connection have, and against which the
// sender encodes a chunk (docs/protocol.md, section 8.10).
//
// A peer can test a guess of a prefix. So a prefix consists of fixed blocks: a range that could
// move would let the peer add one unknown byte at a time to bytes that it knows.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "content/byte_runs.h"
#include "content/layout.h"

namespace p2p {

// The last block of a file also has the rest, and a shorter file is one block.
inline constexpr std::uint32_t kPrefixBlockBytes = 16 * 1024;
// A shorter file is too easy to guess, and has no block.
inline constexpr std::uint32_t kMinPrefixFileBytes = 2048;
// The limit for all offers on one connection, which must fit into its send queue. Chunks beyond it
// get no prefix.
inline constexpr std::size_t kMaxPrefixSpans = 32'768;

// Consecutive blocks of the older file that is the predecessor of a manifest's entry.
struct PrefixSpan {
  std::uint32_t entry = 0, first_block = 0, blocks = 1;
  bool operator==(const PrefixSpan&) const = default;
};

// A receiver's prefix for one chunk: the bytes of the spans, in their order.
struct PrefixOffer {
  ChunkIndex chunk = 0;
  std::uint64_t tag = 0;  // see PrefixKey
  std::vector<PrefixSpan> spans = {};
  bool operator==(const PrefixOffer&) const = default;
};

inline std::uint64_t max_prefix_bytes(const Layout& layout) {
  return 2 * std::uint64_t{layout.chunk_bytes} + 16 * kPrefixBlockBytes;
}

inline std::uint64_t prefix_blocks_of(std::uint64_t file_bytes) {
  if (file_bytes < kMinPrefixFileBytes) return 0;
  return std::max<std::uint64_t>(file_bytes / kPrefixBlockBytes, 1);
}

// Returns the span's bytes within a file of this size, or nothing if the file lacks a block.
inline std::optional<ByteRun> run_of_span(const PrefixSpan& span, std::uint64_t file_bytes) {
  const std::uint64_t blocks = prefix_blocks_of(file_bytes),
                      end = std::uint64_t{span.first_block} + span.blocks;
  if (span.blocks == 0 || end > blocks) return std::nullopt;

  const std::uint64_t offset = std::uint64_t{span.first_block} * kPrefixBlockBytes;
  return ByteRun{offset, (end == blocks ? file_bytes : end * kPrefixBlockBytes) - offset};
}

}  // namespace p2p
