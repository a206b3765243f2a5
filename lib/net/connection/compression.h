// Compression of chunks and messages by zstd while the link is the limit, and of runs of zeros on
// any link. Hashes, the store and the journal know only the plain bytes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/limits.h"
#include "base/result.h"
#include "base/time.h"
#include "content/partial_chunk.h"
#include "net/connection/effort.h"

namespace p2p::net {

// Flags in the offset of a data frame, which no chunk is long enough to need. With the first, the
// payload is one zstd frame. With both, it is a PrefixedFrame.
inline constexpr std::uint32_t kCompressedBit = 0x80000000, kPrefixBit = 0x40000000;
// Plain bytes of one compressed frame.
inline constexpr std::uint32_t kPartBytes = kMaxDataPayloadBytes;

struct CompressedPart {
  std::uint32_t plain_bytes = 0;
  std::uint32_t compressed_bytes = 0;  // 0: left uncompressed
  bool has_prefix = false;
};

// A chunk's prefix (content/prefix.h), and a block's place in what is sent of that chunk. Each part
// is encoded against the range at the same relative place in the prefix.
struct PrefixUse {
  ByteView bytes;
  std::uint64_t tag = 0;
  std::uint32_t offset = 0, sent_bytes = 0;
};

// Splits the block into parts, and overwrites the start of each part that shrinks enough with its
// compressed form. Returns all parts in order, or none if the block is unchanged. With a prefix,
// the effort is always kNormal.
std::vector<CompressedPart> compress(MutableBytes block, Effort effort = Effort::kFast,
                                     const std::optional<PrefixUse>& prefix = std::nullopt);

// The bytes that are sent for these parts.
std::size_t payload_of(const std::vector<CompressedPart>& parts);

// The payload bytes that a slow connection sends for this data.
std::size_t compressed_size(Bytes data, const std::optional<PrefixUse>& prefix = std::nullopt);

// Appends one zstd frame. Returns false, and leaves `out` as it is, unless the bytes shrink enough.
bool append_compressed(ByteView plain, Bytes& out);

// An error unless the zstd frame declares a size from 1 to `most`.
Result<Bytes> decompress_message(ByteView compressed, std::size_t most);

// Returns how many bytes came out; an error where that is more than `to` has space for, or the
// bytes are no zstd frame.
Result<std::size_t> decompress(ByteView compressed, MutableBytes to, ByteView prefix = {});

// The payload of a data frame with kPrefixBit: u64 tag, the window's u32 offset and u32 length, and
// a zstd frame.
struct PrefixedFrame {
  static constexpr std::size_t kHeaderBytes = 16;

  // The payload must be shorter than its plain bytes, which bounds the memory that it holds.
  static Result<PrefixedFrame> parse(ByteView payload);
  // Writes the plain bytes to `ranges` of the chunk. False if they do not come out.
  bool decode(ByteView prefix, MutableBytes chunk) const;

  std::uint64_t tag = 0;
  ByteRange window;  // of the prefix
  std::uint32_t plain_bytes = 0;
  Bytes compressed;
  std::vector<ByteRange> ranges = {};  // set by the inbox
};

// ReceiverLoad: whether a worker thread is too busy to read what the network delivers. To a sender
// that looks like a slow link, but decompression would only take more of the CPU that is lacking.
class ReceiverLoad {
 public:
  static constexpr Duration kSampleTime = std::chrono::milliseconds(250);
  // The thread is overloaded below the first share of idle time, until it is above the second.
  static constexpr double kOverloadedIdle = 0.1, kRelievedIdle = 0.5;

  bool is_overloaded() const { return is_overloaded_; }

  // `idle`: the total time that the thread has waited for events. Returns whether is_overloaded()
  // has changed.
  bool update(Duration idle, Time now) {
    if (since_ != kNever && now - since_ < kSampleTime) return false;
    const Time since = std::exchange(since_, now);
    const double idled = to_seconds(idle - std::exchange(idle_, idle));
    const bool was_overloaded = is_overloaded_;
    is_overloaded_ = since != kNever && idled < (was_overloaded ? kRelievedIdle : kOverloadedIdle) *
                                                    to_seconds(now - since);
    return is_overloaded_ != was_overloaded;
  }

 private:
  Time since_ = kNever;
  Duration idle_{0};
  bool is_overloaded_ = false;
};

}  // namespace p2p::net
