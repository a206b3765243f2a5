// Paces: tells a sender's fast neighbours from its slow ones. Sans-IO.
//
// A chunk's time ends with the neighbour's Have, since a whole chunk may vanish in the buffers of a
// slow path. A chunk that is quicker than usual earns its neighbour the next one at once. A verdict
// compares only chunks that were under way together, since those had an equal claim to the uplink.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "base/time.h"
#include "content/layout.h"
#include "peer/tuning.h"

namespace p2p::peer {

// One neighbour's record. The times are for a chunk of the usual length.
struct Pace {
  // kPromising: one chunk was fast, and the next will tell.
  enum class Kind : std::uint8_t { kUnknown, kPromising, kFast, kSlow };

  bool is_fast() const { return kind == Kind::kFast; }
  bool is_slow() const { return kind == Kind::kSlow; }
  bool skips_line() const { return is_fast() || kind == Kind::kPromising; }

  // Of its two latest chunks. A verdict takes two, since one may compress well.
  Duration worst() const { return std::max(last, before_last); }
  Duration best() const { return before_last == Duration{} ? last : std::min(last, before_last); }

  void on_started(ChunkIndex chunk, Time now);
  // Begins to time the next chunk.
  void restart(Time now);
  // Returns whether the chunk was under way.
  bool take(ChunkIndex chunk);

  Kind kind = Kind::kUnknown;
  bool is_measured = false;
  std::vector<ChunkIndex> under_way;  // started, and not confirmed
  Time since{};                       // when the first of these came to the front
  Duration last{}, before_last{};     // the times of its latest chunks; 0: none
  Duration rival = Duration::max();   // the best time of the others, since then
};

class Paces {
 public:
  explicit Paces(const Tuning& tuning) : tuning_(tuning) {}

  // `size`: the length of the chunks that one Have has confirmed, in usual chunks.
  void on_confirmed(Pace& pace, double size, Time now);
  // Call it after on_confirmed(), for each other neighbour with a chunk under way.
  void compare(Pace& confirmed, Pace& other, Time now);
  // The same for each other neighbour without one.
  void reconsider(Pace& idle);
  // A send to a slow neighbour begins while the uplink is contested.
  void on_slow_turn(Time now);
  void set(Pace& pace, Pace::Kind kind);
  void forget(Pace& pace);

  std::uint32_t slow() const { return slow_; }
  // Whether any neighbour skips the line.
  bool has_fast() const { return fast_ > 0; }
  // Most neighbours are slow, and fast ones are being served. So the slow ones get only a share of
  // the uplink, and one that has not been measured is probably slow too. A few slow ones cost
  // little, and among equals on a full uplink TCP makes a few look slow.
  bool is_contested(Time now) const { return has_both_kinds(now) && 2 * slow_ >= measured_; }
  // The earliest time for the next send to a slow neighbour.
  Time slow_turn_at() const { return std::min(slow_turn_at_, contested_until_); }

 private:
  bool has_both_kinds(Time now) const { return slow_ > 0 && now < contested_until_; }
  bool is_quick(Duration time, double ratio) const;
  bool is_outpaced(Duration time, Duration rival) const;
  bool keeps_up(Duration time) const;
  void lead(const Pace& pace, Time now);

  const Tuning& tuning_;
  std::uint32_t measured_ = 0, slow_ = 0, fast_ = 0;
  Duration lead_time_{}, slow_time_{}, usual_time_{};  // the means of the two kinds, and of all
  Time contested_until_ = Time::min(), slow_turn_at_ = Time::min();
};

}  // namespace p2p::peer
