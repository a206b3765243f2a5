// Packing: chunk bytes are made smaller by zstd on their way over a slow network, and runs of zeros
// on any network. Hashes, the store and the journal know the plain bytes only.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "base/bytes.h"
#include "base/limits.h"
#include "base/result.h"
#include "content/partial_chunk.h"

namespace p2p::net {

// In the offset of a data frame: its payload is one zstd frame. No chunk is as long.
inline constexpr std::uint32_t kPackedBit = 0x80000000;
// Plain bytes of one packed frame.
inline constexpr std::uint32_t kPartBytes = kMaxDataPayloadBytes;

struct PackedPart {
  std::uint32_t plain_bytes = 0;
  std::uint32_t packed_bytes = 0;  // 0: left uncompressed
};

// kZerosOnly leaves out long runs of zeros and copies the rest, which pays on the fastest link.
enum class Effort { kZerosOnly, kFull };

// Splits the block into parts, and overwrites the start of each part that shrinks enough with its
// compressed form. Returns all parts in order, or none if the block is unchanged.
// If `ranges` is given, the block is their concatenation, and no part spans two of them.
std::vector<PackedPart> pack(MutableBytes block, std::span<const ByteRange> ranges = {},
                             Effort effort = Effort::kFull);

// The payload bytes that a slow connection sends for this data.
std::size_t packed_size(Bytes data);

// Returns how many bytes came out; an error where that is more than `to` has room for, or the bytes
// are no zstd frame.
Result<std::size_t> unpack(ByteView packed, MutableBytes to);

// Which blocks of a connection are tried: what has not become smaller for a while is seldom tried
// again. A network that is slow enough for packing leaves time for that.
class PackChoice {
 public:
  static constexpr unsigned kMisses = 4;
  static constexpr unsigned kSeldom = 4;

  bool tries_next() { return misses_ < kMisses || ++passed_over_ % kSeldom == 0; }
  void on_tried(bool became_smaller) { misses_ = became_smaller ? 0 : misses_ + 1; }

 private:
  unsigned misses_ = 0, passed_over_ = 0;
};

}  // namespace p2p::net
