// Budget: limits the flows in one direction of a host's link, over all swarms; sans-IO. A flow is a
// swarm's connection to a peer while it carries chunks. TCP shares a link equally among flows.
//
// Each swarm holds a Claim with a rank: its priority, then the bytes that it has left. A claim may
// use a flow unless better claims have reached the limit for the host, or for that peer. Much
// worse claims do not count, so an urgent swarm never waits. Nor do much slower claims count
// for other peers: their bottleneck is not this link. A swarm that is alone is not limited.
// Claims that are held back take turns at an extra flow, so none starves.
//
// Order of calls, in each input of a swarm: begin(), add_flow() for its flows if is_shared(),
// acquire() before each transfer, end().
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <vector>

#include "base/time.h"
#include "peer/messages.h"
#include "peer/scheduler.h"

namespace p2p::peer {

// LinkProbe: finds out whether a budget leaves the link idle, as it does when the other ends are
// slow. Nobody tells a host the speed of its link. So the probe doubles the budget when the rate
// changes, and now and then without a reason. It shrinks the budget while the rate stays the same.
class LinkProbe {
 public:
  static constexpr double kMaxScale = 256;

  explicit LinkProbe(const Tuning& tuning = kDefaultTuning) : tuning_(tuning) {}
  // Forgets all measurements.
  void restart();

  // The factor for the budget, from 1 to kMaxScale.
  double scale() const { return scale_; }

  // A transfer has ended. `concurrent`: the number under way. `is_limited`: the budget holds others
  // back.
  void on_transferred(std::uint32_t bytes, std::uint32_t concurrent, bool is_limited, Time now);

 private:
  struct Period {
    Time since = kNever;
    std::uint64_t bytes = 0;
    std::uint32_t transfers = 0, limited_transfers = 0;
  };

  void adjust(double rate, bool was_limited);

  const Tuning& tuning_;
  double scale_ = 1;
  double best_rate_ = 0;  // decays towards the current rate
  double base_rate_ = 0;  // with the unscaled budget
  std::uint32_t steady_periods_ = 0;
  Period period_;
};

// The length of a turn at the extra flow. A waiting swarm retries this often.
inline constexpr Duration kBudgetTurn = std::chrono::milliseconds(100);
// A waiting claim gets a turn this often; and if so many wait that turns would fill the link, this
// often.
inline constexpr Duration kBudgetWait = std::chrono::seconds(4);
inline constexpr Duration kMaxBudgetWait = std::chrono::seconds(20);

class Budget {
 public:
  struct Config {
    // The limits before LinkProbe scales them.
    int host_flows, peer_flows;
    Duration idle_after;  // a claim without progress for this long does not use the link
  };
  struct Rank {
    Priority priority = Priority::kNormal;
    std::uint64_t bytes_left = 0;
    auto operator<=>(const Rank&) const = default;
  };
  struct Usage {
    std::uint32_t in_flight = 0;  // chunks
    // An upload claim also counts its open requests, and notes whether one is for a chunk that has
    // not left this host before.
    std::uint32_t load = 0;
    bool has_first_copies = false;
    // See SwarmState::is_warming_up(). Only much worse claims wait for such flows.
    bool is_warming_up = false;
  };

  class Claim {
   public:
    Claim(Budget& budget, SwarmTag tag, std::uint64_t content_bytes)
        : budget_(budget), tag_(tag), content_bytes_(content_bytes) {}
    Claim(const Claim&) = delete;
    ~Claim();

    void begin(Rank rank, Time now);
    void add_flow(const PeerId& peer);
    // False: the transfer must wait until poll_woken() names the swarm, or for kBudgetTurn.
    bool acquire(const PeerId& peer, Time now);
    void end(Usage usage);

    void on_progress(Time now) { progress_at_ = now; }
    void on_transferred(std::uint32_t bytes, Time now);

    bool is_waiting() const { return !awaited_.empty(); }
    // Whether acquire() has failed for the peer since begin().
    bool waits_for(const PeerId& peer) const;
    // Whether another swarm uses the budget or waits for it.
    bool is_shared() const { return budget_.claims_.size() > (is_listed_ ? 1 : 0); }
    // Whether one with a better rank is making progress.
    bool is_outranked(Time now) const;
    // Whether one of those is about as urgent, or more.
    bool has_rival() const;
    // An urgent claim has just taken the link. Until the queues have drained, the time of a chunk
    // says nothing about a peer.
    bool is_handing_over(Time now) const { return now < budget_.exclusive_until_; }
    // Chunks that all swarms have moved since the link was idle. They share one slow start.
    std::uint64_t host_transfers() const { return budget_.transfers_; }
    std::uint32_t load_of_others() const { return budget_.load_ - usage_.load; }
    // Whether a transfer to the peer would take the link from another swarm's first copies.
    bool would_delay_first_copies(const PeerId& peer, Priority priority) const;

   private:
    friend class Budget;
    using PeerKey = std::uint64_t;
    bool is_idle(Time now) const { return now - progress_at_ >= budget_.config_.idle_after; }
    Rank worst_rival(Priority priority) const;
    // Whether its uploads queue on their connections, which they keep busy alone.
    bool is_pipelined() const;
    double flow_seconds(Time now) const;
    bool is_much_faster_than(const Claim& other, Time now) const;
    // How many flows each of a better claim's counts as; nullopt if it has the link to itself.
    std::optional<int> weight_of(const Claim& better, bool is_peer_used, Time now) const;
    bool has_space(PeerKey peer, Time now) const;
    bool takes_turn(PeerKey peer, Time now);

    Budget& budget_;
    const SwarmTag tag_;
    const std::uint64_t content_bytes_;
    Rank rank_;
    Usage usage_;
    bool is_listed_ = false;
    std::vector<PeerKey> flows_, earlier_flows_, awaited_;
    Time progress_at_{};
    // Decaying sums while the budget is shared. Their ratio is the speed of one flow.
    double flow_bytes_ = 0, flow_seconds_ = 0;
    Time measured_at_{};
    // The current wait for a turn began then, at this count of the host's transfers.
    Time waits_since_ = kNever;
    std::uint64_t waits_since_transfer_ = 0;
    PeerKey turn_peer_ = 0;
    Time turn_until_ = Time::min();
  };

  explicit Budget(Config config, const Tuning& tuning = kDefaultTuning)
      : config_(config), tuning_(tuning), probe_(tuning) {}

  // The best waiting claim that may go on.
  std::optional<SwarmTag> poll_woken(Time now);

 private:
  void list(Claim& claim);
  void unlist(Claim& claim);

  std::vector<Claim*> claims_;  // with transfers or waiting, the best first
  std::uint32_t load_ = 0;
  bool may_wake_ = false;  // a flow has ended since poll_woken() was last empty
  std::uint64_t transfers_ = 0;
  Time transferred_at_{};
  Time last_turn_at_{};
  std::uint64_t last_turn_transfer_ = 0;
  Time exclusive_until_{}, next_exclusive_{};
  Config config_;
  const Tuning& tuning_;
  LinkProbe probe_;
};

}  // namespace p2p::peer
