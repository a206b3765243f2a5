// ObjectDemand: decides from a program's reads how much of an object to download, and which reads
// wait for its checksum. It has no I/O and no clock.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/units.h"
#include "engine/request.h"

namespace p2p::engine {

// An object up to this size is downloaded and checked before any read returns.
inline constexpr std::uint64_t kMaxCheckedFirstBytes = 32 * kMiB;
// A larger one is sampled: only the blocks that are read are downloaded. It is downloaded whole
// once a program has read more than a header's worth of what precedes the footer.
inline constexpr std::uint64_t kHeaderBytes = 2 * kMiB, kFooterBytes = 16 * kMiB;
// Sampling ends after this long, since other hosts may be waiting for this one to read the origin.
inline constexpr Duration kMaxSampleTime = std::chrono::seconds(10);

class ObjectDemand {
 public:
  ObjectDemand(std::uint64_t object_bytes, bool may_sample)
      : object_bytes_(object_bytes),
        demand_(is_checked_first() ? Demand::kNow
                : may_sample       ? Demand::kOnRead
                                   : Demand::kBackground) {}

  // Returns whether the read waits for the checksum. The end of an object that was mostly read
  // does, so that a program cannot finish with wrong bytes.
  bool on_read(std::uint64_t offset, std::uint64_t bytes, Time now) {
    read_bytes_ += bytes;
    if (offset + kFooterBytes < object_bytes_) body_bytes_ += bytes;

    const bool finishes = offset + bytes == object_bytes_ && read_bytes_ > object_bytes_ / 2;
    if (is_checked_first() || finishes) {
      demand_ = Demand::kNow;
      return true;
    }

    const bool is_sample = body_bytes_ <= kHeaderBytes && now < sample_until_;
    if (demand_ == Demand::kOnRead && !is_sample) demand_ = Demand::kBackground;
    return false;
  }
  void on_answered(Time now) { sample_until_ = std::min(sample_until_, now + kMaxSampleTime); }

  Demand demand() const { return demand_; }
  bool is_checked_first() const { return object_bytes_ <= kMaxCheckedFirstBytes; }
  bool was_read_whole() const { return read_bytes_ >= object_bytes_; }

 private:
  std::uint64_t object_bytes_, read_bytes_ = 0, body_bytes_ = 0;
  Demand demand_;
  Time sample_until_ = kNever;
};

}  // namespace p2p::engine
