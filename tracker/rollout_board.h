// RolloutBoard: an owner's share in the rollouts of one name. It counts the hosts that have a turn
// under --max-unavailable, and keeps the report with the furthest outcome. It decides nothing, and
// cannot read that report: see release/switch_gate.h and release/fleet_view.h.
#pragma once

#include <cstdint>
#include <map>

#include "tracker/announcer.h"
#include "tracker/messages.h"

namespace p2p::tracker {

// After this long, every host that has lost an owner has tried to reconnect.
inline constexpr Duration kReconnectTime = kLastRetry + std::chrono::seconds(1);

class RolloutBoard {
 public:
  struct Outcome {
    std::uint32_t release = 0, progress = 0;  // as in RolloutMark
    Bytes sealed = {};
  };

  RolloutBoard() = default;
  RolloutBoard(RolloutBoard&&) = default;
  RolloutBoard& operator=(RolloutBoard&&) = default;

  // A publisher has waited for the hosts of a restarted owner, so they need not wait again.
  void on_publisher();
  // `changed`: when this report first arrived. `record`: the number of the owner's signed record.
  // True if outcome() has changed.
  bool on_report(const PeerId& follower, const FollowerReport& report, std::uint64_t record,
                 Time changed, Time now);
  // The follower keeps its turn, since the release may have taken its host down.
  void disconnect(const PeerId& follower);
  void erase(const PeerId& follower);

  bool is_connected(const PeerId& follower) const;
  // It has gone, and its host has reported since under another id, as after a restart.
  bool is_replaced(const PeerId& follower) const;
  // Whether the follower has a turn, and was neither shut down nor replaced by a later run.
  bool has_turn(const PeerId& follower) const;
  RolloutStatus status(const PeerId& asker, Time now) const;
  const Outcome& outcome() const { return outcome_; }
  void restore(Outcome outcome) { outcome_ = std::move(outcome); }

 private:
  struct Follower {
    Turn turn;
    Time changed;
    bool is_connected = false;
  };
  // By Turn::host, so that a restarted follower replaces its earlier entry.
  using Hosts = std::map<std::uint64_t, const Follower*>;

  static void remove(Hosts& hosts, const Follower& follower);

  std::map<PeerId, Follower> followers_;
  Hosts waiting_, holding_, latest_;
  std::uint32_t connected_ = 0;
  Time settled_at_ = kNever;
  Outcome outcome_;
};

}  // namespace p2p::tracker
