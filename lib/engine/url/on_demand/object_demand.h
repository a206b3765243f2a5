// ObjectDemand: decides from the reads of an object how much of it to download, and which reads
// wait for its checksum. It has no I/O and no clock.
//
// The kernel caches all that it has read, and does not ask for it again. So the decisions depend on
// all unchecked reads, whichever program has made them, and however long ago; see ServedChunks.
#pragma once

#include <cstdint>

#include "base/units.h"
#include "content/bitfield.h"
#include "engine/request.h"

namespace p2p::engine {

// An object up to this size is downloaded and checked before any read returns.
inline constexpr std::uint64_t kMaxCheckedFirstBytes = 32 * kMiB;
// A larger one is sampled: it comes in aligned blocks, so that few reads cost a request.
inline constexpr std::uint64_t kOnDemandBlockBytes = 2 * kMiB;
inline constexpr std::uint64_t kHeaderBytes = 2 * kMiB;

class ObjectDemand {
 public:
  explicit ObjectDemand(std::uint64_t object_bytes)
      : object_bytes_(object_bytes),
        touched_(block_at(object_bytes + kOnDemandBlockBytes - 1)),
        awaits_check_(is_checked_first()) {}

  // These two restore the reads of earlier requests.
  void count_earlier_reads(std::uint64_t bytes) { read_bytes_ += bytes; }
  void touch(std::uint64_t offset, std::uint64_t bytes) {
    for (ChunkIndex block = block_at(offset); block <= block_at(offset + bytes - 1); ++block)
      touched_.set(block);
  }

  // Returns whether the read, of at least one byte, waits for the checksum. It does if most of the
  // object was read and the kernel may have all that follows, so that a program cannot finish with
  // wrong bytes.
  bool on_read(std::uint64_t offset, std::uint64_t bytes) {
    read_bytes_ += bytes;
    touch(offset, bytes);

    const ChunkIndex last = block_at(offset + bytes - 1);
    const bool finishes = is_mostly_touched() && read_bytes_ > object_bytes_ / 2 &&
                          touched_.next_clear(last) >= touched_.size();
    awaits_check_ |= finishes;
    return is_checked_first() || finishes;
  }

  Demand demand() const {
    if (awaits_check_) return Demand::kNow;
    return reads_on() || is_mostly_touched() ? Demand::kBackground : Demand::kOnRead;
  }
  bool is_checked_first() const { return object_bytes_ <= kMaxCheckedFirstBytes; }
  bool was_read_whole() const { return read_bytes_ >= object_bytes_; }

 private:
  static ChunkIndex block_at(std::uint64_t offset) {
    return static_cast<ChunkIndex>(offset / kOnDemandBlockBytes);
  }
  bool is_mostly_touched() const { return touched_.count() > touched_.size() / 2; }
  // The reads go past the header, and have skipped no block.
  bool reads_on() const {
    return read_bytes_ > kHeaderBytes && touched_.next_clear(0) == touched_.count();
  }

  std::uint64_t object_bytes_, read_bytes_ = 0;
  Bitfield touched_;  // by block
  bool awaits_check_;
};

}  // namespace p2p::engine
