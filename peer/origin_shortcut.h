// OriginShortcut: decides when a host reads chunks from the origin out of turn (see OriginTurn),
// because a read waits far ahead of the host whose turn it is. Sans-IO.
//
// Many hosts may wait at the same place. Their delays differ, so the first one feeds the others,
// and a host leaves the shortcut as soon as a neighbour is ahead of it.
//
// Order of calls: update() whenever the wait changes and several times a second, then is_active().
#pragma once

#include <cstdint>
#include <optional>

#include "base/time.h"

namespace p2p::peer {

// The origin is read in order, so a chunk that is nearer than this comes soon anyway.
inline constexpr std::uint64_t kMinShortcutBytes = std::uint64_t{8} * 1024 * 1024;
// A shortcut reads this much from the awaited chunk on, so that few reads wait for a round trip.
inline constexpr std::uint64_t kShortcutReadAhead = std::uint64_t{2} * 1024 * 1024;
// Each host waits for the delay and a random part of the jitter.
inline constexpr Duration kShortcutDelay = std::chrono::milliseconds(200);
inline constexpr Duration kShortcutJitter = std::chrono::milliseconds(600);

class OriginShortcut {
 public:
  // Offsets of chunks in the blob.
  struct Wait {
    std::uint64_t offset = 0;          // of the most urgent chunk
    bool is_nowhere = false;           // no neighbour has that chunk
    std::uint64_t nowhere_offset = 0;  // of the first chunk that no neighbour has
  };

  explicit OriginShortcut(Duration jitter) : delay_(kShortcutDelay + jitter) {}

  // Nothing while no read waits.
  void update(const std::optional<Wait>& wait, Time now) {
    const bool is_far =
        wait && wait->is_nowhere && wait->offset >= wait->nowhere_offset + kMinShortcutBytes;
    if (is_far && offset_ != wait->offset) since_ = now;
    offset_ = is_far ? std::optional(wait->offset) : std::nullopt;
    if (wait) is_active_ = is_far && (is_active_ || now - since_ >= delay_);
  }

  // Stays true between the waits of a program, so that only its first read is delayed.
  bool is_active() const { return is_active_; }

 private:
  Duration delay_;
  std::optional<std::uint64_t> offset_;
  Time since_{};
  bool is_active_ = false;
};

}  // namespace p2p::peer
