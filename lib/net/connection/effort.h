// Chooses how hard a sender compresses: as hard as its spare CPU allows while the link stays busy.
// No I/O, and no clock.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "base/time.h"

namespace p2p::net {

// In ascending order of CPU time. kZerosOnly leaves out long runs of zeros and copies the rest,
// which pays on the fastest link.
enum class Effort : std::uint8_t { kZerosOnly, kFastest, kFast, kNormal, kHigh };

// LinkRate: the bytes per second that a link carries while it has data. The time in which it waits
// for the sender does not count, so a slow compressor does not make the link look slow.
class LinkRate {
 public:
  // A sample ends with either of these.
  static constexpr std::size_t kSampleBytes = std::size_t{1024} * 1024;
  static constexpr Duration kSampleTime = std::chrono::milliseconds(32);
  // Needless compression costs milliseconds, and missing it can cost seconds. So a link starts as
  // a slow one. The time per byte is averaged, so a burst into a buffer does not make it a fast
  // one.
  static constexpr double kFirstRate = 25e6, kSampleWeight = 1.0 / 3;

  double bytes_per_second() const { return rate_; }
  // The link was busy for `busy` with the frame before. Frames of several connections may overlap.
  // Returns whether a sample has ended.
  bool on_frame(std::size_t bytes, Duration busy, Time now);

 private:
  double rate_ = kFirstRate;
  std::optional<Time> since_;
  Duration busy_{};
  std::size_t bytes_ = 0;
};

// EffortControl: serves all connections of one worker thread, since they share its link and its
// compressor.
class EffortControl {
 public:
  // The shares of a core that compression may take: on a busy host, and at most.
  static constexpr double kLeastShare = 0.1, kMostShare = 0.9;
  static constexpr Duration kIdleSampleTime = std::chrono::milliseconds(100);

  // `own` is the rate of the connection, whose path may be much slower than the host's link.
  Effort effort_for(const LinkRate& own) const;
  // The same for the next block, but some blocks get the next effort if the CPU suffices for those.
  Effort next_effort(const LinkRate& own);
  // Whether encoding against a prefix is quicker than sending the plain bytes.
  bool takes_prefix(const LinkRate& own) const;

  void on_frame(std::size_t bytes, Duration busy, Time now);
  // A block has shrunk. `took` includes the time in which other programs had the core.
  void on_compressed(Effort effort, std::size_t plain_bytes, std::size_t compressed_bytes,
                     Duration took);

  bool wants_idle_time(Time now) const { return !idle_at_ || now - *idle_at_ >= kIdleSampleTime; }
  // See read_idle_time(). Without it, only the compressor's speed shows that the host is busy.
  void on_idle_time(std::optional<Duration> idle, Time now);

 private:
  // The share of a core that this effort needs to compress so many bytes a second.
  double load_of(Effort effort, double plain_rate) const;

  LinkRate link_;
  double ratio_ = 3;             // of plain to compressed bytes
  double slowness_ = 1;          // of this host, compared with the nominal speeds
  bool has_compressed_ = false;  // in the link's current sample
  double spare_ = kMostShare;    // of a core, including the compressor's own use
  double credit_ = 0;            // blocks that may get the next effort
  std::optional<Time> idle_at_;
  std::optional<Duration> idle_;  // at that time
  Duration compressing_{};        // since then
};

// CompressionChoice: skips more and more blocks of a connection while none of them shrinks.
class CompressionChoice {
 public:
  static constexpr unsigned kMisses = 4, kMaxSkipped = 64;

  // Returns the effort for the next block.
  Effort limit(Effort effort);
  void on_tried(bool has_shrunk) { misses_ = has_shrunk ? 0 : misses_ + 1; }

 private:
  unsigned misses_ = 0, skipped_ = 0;
};

}  // namespace p2p::net
