#include "peer/uplink_probe.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace p2p::peer {
namespace {

// With fewer sends, chance would decide a round's rate.
constexpr std::uint32_t kMinSendsOfRound = 8;
constexpr std::uint32_t kMaxRoundsPerTrial = 128;

}  // namespace

void UplinkProbe::on_sent(const Observation& seen, Time now) {
  if (round_.since != kNever) {
    round_.sends += 1;
    round_.flows += seen.flows;
    round_.is_short_of_slots &= seen.is_short_of_slots;
    round_.lacks_demand &= seen.lacks_demand;
    const Duration length = now - round_.since;
    if (round_.sends < std::max(seen.flows, kMinSendsOfRound) || length < tuning_.min_probe_period)
      return;

    const std::uint64_t bytes = std::min(seen.sent_bytes - round_.sent_before,
                                         seen.confirmed_bytes - round_.confirmed_before);
    end_round(static_cast<double>(bytes) / to_seconds(length),
              static_cast<double>(round_.flows) / round_.sends);
  }
  round_ = {now, seen.sent_bytes, seen.confirmed_bytes};
}

void UplinkProbe::end_round(double rate, double flows) {
  const bool has_more_flows = last_flows_ > 0 && flows >= tuning_.uplink_gain * last_flows_;
  // The best round alone was too lucky to beat, and the last may have been a stall.
  if (has_more_flows) has_gained_ = rate >= tuning_.uplink_gain * (best_rate_ + last_rate_) / 2;
  if (has_more_flows && has_gained_) {
    proven_slots_ = slots_;
  } else if (has_more_flows) {
    if (std::exchange(slots_, proven_slots_) != proven_slots_) {
      rounds_per_trial_ = std::min(4 * rounds_per_trial_, kMaxRoundsPerTrial);
      best_rate_ = std::max(rate, last_rate_);
    }
  }
  const bool has_room =
      has_gained_ || round_.lacks_demand || rate * tuning_.slow_ratio < best_rate_;
  rounds_with_room_ = has_room ? rounds_with_room_ + 1 : 0;

  short_rounds_ = round_.is_short_of_slots && !has_more_flows ? short_rounds_ + 1 : 0;
  if (round_.is_short_of_slots &&
      (has_room || (makes_trials_ && short_rounds_ >= rounds_per_trial_))) {
    slots_ = static_cast<std::uint32_t>(std::ceil(tuning_.uplink_step * flows));
    short_rounds_ = 0;
  }

  best_rate_ = std::max(best_rate_, rate);
  last_rate_ = rate;
  last_flows_ = flows;
}

}  // namespace p2p::peer
