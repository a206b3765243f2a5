// SupplyWatch: a host's evidence that a source of its missing data is alive and sends, although
// nothing arrives here. Sans-IO.
//
// A source that sends, and each host that receives from one, starts a Heartbeat every few seconds.
// Only hosts that fetch every chunk pass it on. So a host that hears heartbeats is *supplied*: all
// data will reach it through its neighbours, and it need not look for others. But it dials
// the source again if a heartbeat says that the source's uplink has room.
//
// A host that is refused for lack of a slot *waits for its turn*, if the refusal says that a source
// sends. That evidence is not passed on, since no data flows by way of a refused host.
//
// Evidence ends one stall timeout after the source's last data, at the latest.
#pragma once

#include <algorithm>
#include <optional>

#include "base/endpoint.h"
#include "base/time.h"
#include "peer/swarm_types.h"

namespace p2p::peer {

inline constexpr Duration kHeartbeatInterval = std::chrono::seconds(5);
// Long enough that a heartbeat may be skipped.
inline constexpr Duration kHeartbeatLife = std::chrono::seconds(12);
// The longest that a refused host waits before it dials again.
inline constexpr Duration kMaxTurnWait = std::chrono::seconds(30);

class SupplyWatch {
 public:
  void set_stall_timeout(Duration timeout) { turn_wait_ = std::min(timeout, kMaxTurnWait); }
  Duration turn_wait() const { return turn_wait_; }

  // A source sent data at `sent_at`, as we know from this neighbour; 0: it is this host. Returns
  // whether that is news for the other neighbours.
  bool on_heartbeat(ConnectionId from, Time sent_at, Time now) {
    const bool is_news = sent_at >= sent_at_ + kHeartbeatInterval - kEarly;
    const bool is_fresh = now < sent_at + life();
    if (!is_fresh || (!is_news && supplier_)) return false;
    supplier_ = from;
    if (is_news) sent_at_ = sent_at;
    return is_news;
  }
  void on_disconnected(ConnectionId connection) {
    if (supplier_ == connection) supplier_.reset();
  }
  // Nothing unless this host is supplied.
  std::optional<Duration> heartbeat_age(Time now) const {
    if (!supplier_ || now >= sent_at_ + life()) return std::nullopt;
    return now - sent_at_;
  }
  Time supplied_until() const { return supplier_ ? sent_at_ + life() : Time::min(); }

  // A source had room on its uplink at that time. Returns whether that is news. Ages omit the time
  // in queues, so without a pause the same news could circle for ever.
  bool on_room(Time at, Time now) {
    const bool was_known = room_age(now).has_value();
    room_at_ = std::max(room_at_, at);
    if (was_known || !room_age(now) || now < room_news_at_ + kHeartbeatInterval) return false;
    room_news_at_ = now;
    return true;
  }
  // Returns whether there was room.
  bool end_room(Time now) {
    const bool was_known = room_age(now).has_value();
    room_at_ = Time::min();
    return was_known;
  }
  // Nothing if that is too long ago.
  std::optional<Duration> room_age(Time now) const {
    if (now >= room_at_ + kHeartbeatInterval + kEarly) return std::nullopt;
    return now - room_at_;
  }

  // The peer had no free slot, and its source sent data at `sent_at`.
  void on_refused(const Endpoint& peer, Time sent_at) {
    if (sent_at < refusal_.sent_at) return;
    refusal_ = {peer, sent_at};
  }
  // A dial or a connection has ended in another way.
  void on_failed(const Endpoint& peer) {
    if (peer == refusal_.peer) refusal_ = {};
  }
  // The time at which all evidence of a source ends.
  Time alive_until() const { return std::max(supplied_until(), refusal_.sent_at + turn_wait_); }

 private:
  // Heartbeats arrive with jitter.
  static constexpr Duration kEarly = std::chrono::seconds(1);

  struct Refusal {
    Endpoint peer;
    Time sent_at = Time::min();
  };

  Duration life() const { return std::min(kHeartbeatLife, turn_wait_); }

  Duration turn_wait_ = kMaxTurnWait;
  Time sent_at_ = Time::min();            // of the latest heartbeat
  std::optional<ConnectionId> supplier_;  // that brought it
  Time room_at_ = Time::min(), room_news_at_ = Time::min();
  Refusal refusal_;  // with the latest evidence
};

}  // namespace p2p::peer
