// OriginTurn: which peer of a blob's swarm reads the file from its origin; sans-IO. One does, and
// gives each chunk away as it comes; the others get them from it and from each other.
//
// A peer that reads the file, or has all of it, is a source. It says so again and again (Source,
// with a beat that grows), and each peer passes on what is new to it: so all know that there is a
// source, whether it is their neighbour or not. Where two peers read, the one with the lower id
// goes on. Where the beats have stopped, somebody who lacks chunks that no neighbour has reads on
// from there: neighbours begin one after another, in the order of their ids, until one is heard of.
//
// Order of calls: on_connected() before anything of a connection. set_missing() after each change
// of what is here or at neighbours. StartReading and StopReading take turns; reading that has
// failed is told by on_failed().
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <variant>

#include "base/id.h"
#include "base/time.h"
#include "peer/messages.h"
#include "peer/swarm.h"

namespace p2p::peer {

inline constexpr Duration kSourceBeat = std::chrono::seconds(1);
// A source that was not heard of for so long is gone.
inline constexpr Duration kSourceGone = std::chrono::seconds(5);
// A source that is silent for this long loses its turn.
inline constexpr Duration kSourceSilent = std::chrono::milliseconds(3500);
// The same where its connection with us has ended: it may have been that alone.
inline constexpr Duration kSourceLost = std::chrono::milliseconds(1200);
// Who joins hears of a source in this time, if there is one.
inline constexpr Duration kSourceFirst = std::chrono::milliseconds(1500);
// Between the turns of two neighbours.
inline constexpr Duration kTurnStep = std::chrono::milliseconds(250);
// A source that brings nobody around a new chunk in this time is none.
inline constexpr Duration kSourceIdle = std::chrono::minutes(1);
// Who has failed to read lets others try first.
inline constexpr Duration kFailedPause = std::chrono::seconds(15);

struct StartReading {};
struct StopReading {};
using TurnAction = std::variant<SendMessage, StartReading, StopReading>;

class OriginTurn {
 public:
  // `may_read`: this peer can ask the origin.
  OriginTurn(const PeerId& self, bool may_read, Time now);

  void on_connected(ConnectionId connection, const PeerId& peer, Time now);
  void on_disconnected(ConnectionId connection, Time now);
  void on_source(ConnectionId connection, const Source& source, Time now);

  // Whoever keeps the list of peers knows of nobody else: there is nobody to wait for.
  void on_alone(Time now);
  // Peers have just failed this host for another blob, so it waits less for a source.
  void expect_no_source(Time now);
  // A connection to a peer is still being made, which takes seconds on a busy host. Among few
  // neighbours, the first turn waits for it, up to kSourceGone from the start.
  void on_joining(Time now);
  // Is there a chunk that neither this peer nor a neighbour has?
  void set_missing(bool missing, Time now);
  // This peer, or a neighbour, has a chunk that it had not.
  void on_progress(Time now) { progress_ = now; }
  void on_complete(Time now);
  // It has lost chunks since then, which another peer must now read.
  void on_incomplete();
  // After StartReading: it came to nothing.
  void on_failed(Time now);

  bool reading() const { return reading_; }
  Time next_timeout() const;
  void on_timeout(Time now);
  std::optional<TurnAction> poll_action();

 private:
  struct Heard {
    PeerId peer;
    std::uint32_t beat;
    Time said;   // by the peer itself
    Time until;  // it counts as there
  };
  bool sends_beats() const { return reading_ || complete_; }
  bool has_source(Time now) const { return heard_ && now < heard_->until; }
  void say(ConnectionId connection, const Source& source);
  void tell(const Source& source, std::optional<ConnectionId> but = {});
  Time own_turn() const;
  void begin(Time now);
  void stop();

  const PeerId self_;
  const bool may_read_;
  const Time started_;
  std::map<ConnectionId, PeerId> neighbours_;
  std::optional<Heard> heard_;  // never this peer
  std::set<PeerId> idle_;       // sources that brought nothing
  bool reading_ = false, complete_ = false, missing_ = false;
  std::uint32_t beat_ = 0;
  Time next_beat_ = kNever;
  Time retry_at_ = Time::min();  // the earliest turn after a failed read
  bool is_first_ = false;        // this peer was alone, and no peer has been a source since
  Time vacant_;                  // since then, or from then on, there is no source
  Time progress_;
  std::deque<TurnAction> actions_;
};

}  // namespace p2p::peer
