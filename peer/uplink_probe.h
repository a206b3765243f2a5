// UplinkProbe: finds out whether a swarm's uploads fill the uplink, and with how many slots.
// Sans-IO.
//
// It compares the rates of rounds, in which each flow sends about one chunk. If more flows have
// sent more, the receivers are the limit, and it adds slots.
#pragma once

#include <cstdint>

#include "base/time.h"
#include "peer/tuning.h"

namespace p2p::peer {

class UplinkProbe {
 public:
  struct Observation {
    // In all. Buffers distort the first, and Haves that come together the second.
    std::uint64_t sent_bytes = 0, confirmed_bytes = 0;
    std::uint32_t flows = 1;         // neighbours that were being sent to
    bool is_short_of_slots = false;  // another one waits
    bool lacks_demand = false;       // most neighbours have requested nothing
  };

  // `makes_trials`: while neighbours wait, it also adds slots without evidence, ever less often.
  UplinkProbe(const Tuning& tuning, bool makes_trials)
      : tuning_(tuning), makes_trials_(makes_trials) {}

  // After each Have that confirms chunks.
  void on_sent(const Observation& seen, Time now);

  // It takes two rounds in a row, since a crowd responds to it.
  bool has_room() const { return rounds_with_room_ >= 2; }
  // 0 unless the usual number is too small.
  std::uint32_t slots() const { return slots_; }

 private:
  struct Round {
    Time since = kNever;
    std::uint64_t sent_before = 0, confirmed_before = 0;
    std::uint32_t sends = 0, flows = 0;                  // the flows are summed over the sends
    bool is_short_of_slots = true, lacks_demand = true;  // throughout
  };

  void end_round(double rate, double flows);

  const Tuning& tuning_;
  const bool makes_trials_;
  Round round_;
  double last_rate_ = 0, last_flows_ = 0, best_rate_ = 0;
  std::uint32_t slots_ = 0, proven_slots_ = 0;
  // Rounds that were short of slots since the last trial, and how many the next one takes.
  std::uint32_t short_rounds_ = 0, rounds_per_trial_ = 2;
  bool has_gained_ = false;  // when the flows last grew
  std::uint64_t rounds_with_room_ = 0;
};

}  // namespace p2p::peer
