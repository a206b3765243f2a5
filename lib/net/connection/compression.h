// Packing: chunk bytes are made smaller by zstd on their way over a slow network, and runs of zeros
// on any network. Hashes, the store and the journal know the plain bytes only.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/limits.h"
#include "base/result.h"
#include "base/time.h"
#include "content/partial_chunk.h"

namespace p2p::net {

// In the offset of a data frame: its payload is one zstd frame. No chunk is as long.
inline constexpr std::uint32_t kCompressedBit = 0x80000000;
// Plain bytes of one compressed frame.
inline constexpr std::uint32_t kPartBytes = kMaxDataPayloadBytes;

struct CompressedPart {
  std::uint32_t plain_bytes = 0;
  std::uint32_t compressed_bytes = 0;  // 0: left uncompressed
};

// kZerosOnly leaves out long runs of zeros and copies the rest, which pays on the fastest link.
enum class Effort { kZerosOnly, kFull };

// Splits the block into parts, and overwrites the start of each part that shrinks enough with its
// compressed form. Returns all parts in order, or none if the block is unchanged.
std::vector<CompressedPart> compress(MutableBytes block, Effort effort = Effort::kFull);

// The payload bytes that a slow connection sends for this data.
std::size_t compressed_size(Bytes data);

// Returns how many bytes came out; an error where that is more than `to` has space for, or the
// bytes are no zstd frame.
Result<std::size_t> decompress(ByteView compressed, MutableBytes to);

// Which blocks of a connection are tried: what has not become smaller for a while is seldom tried
// again. A network that is slow enough for compression leaves time for that.
class CompressionChoice {
 public:
  static constexpr unsigned kMisses = 4;
  static constexpr unsigned kSeldom = 4;

  bool tries_next() { return misses_ < kMisses || ++passed_over_ % kSeldom == 0; }
  void on_tried(bool became_smaller) { misses_ = became_smaller ? 0 : misses_ + 1; }

 private:
  unsigned misses_ = 0, passed_over_ = 0;
};

// LinkSpeed: whether the network holds a connection below about 16 MB/s, so that compression pays.
//
// It counts the time between data frames during which earlier data stayed unacknowledged. Unlike
// SendPace, it therefore sees a slow link whose queue takes every write at once.
class LinkSpeed {
 public:
  // A link is fast if it carries kSampleBytes within kSampleTime.
  static constexpr std::size_t kSampleBytes = std::size_t{1024} * 1024;
  static constexpr Duration kSampleTime = std::chrono::milliseconds(64);
  // Fewer unacknowledged bytes are probably messages that wait for a delayed ACK.
  static constexpr std::size_t kMinBacklogBytes = 1024;

  // Empty until the first sample ends.
  std::optional<bool> is_slow() const { return slow_; }

  // Call before writing a data frame. Returns whether a sample ended.
  bool on_frame(std::size_t bytes, std::size_t unacknowledged, Duration round_trip, Time now) {
    const std::optional<Time> last = std::exchange(last_, now);
    const Duration gap = now - last.value_or(now);
    // Without a backlog, the last frame took about a round trip, and the link was idle after it.
    waited_ += unacknowledged >= kMinBacklogBytes ? gap : std::min(gap, round_trip);
    bytes_ += bytes;
    if (waited_ < kSampleTime && bytes_ < kSampleBytes) return false;
    slow_ = std::exchange(waited_, {}) >= kSampleTime;
    bytes_ = 0;
    return true;
  }

 private:
  std::optional<bool> slow_;
  std::optional<Time> last_;
  Duration waited_{};
  std::size_t bytes_ = 0;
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
