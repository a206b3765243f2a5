#include "tools/lab/sim/tuning_flags.h"

#include <tuple>
#include <type_traits>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "tools/lab/sim/scenario.h"

namespace p2p::sim {
namespace {

using peer::Tuning;

#define P2P_NAMED_FIELDS(...)                         \
  static constexpr const char* kNames = #__VA_ARGS__; \
  auto values() { return std::tie(__VA_ARGS__); }

struct NamedTuning : Tuning {
  P2P_NAMED_FIELDS(degree, max_neighbours, chunks_per_place, most_places, fast_degree, far_degree,
                   max_dialing, max_addresses, few_whole, few_useful, search_time, keep_alive,
                   silence, tell_interval, first_window_chunks, min_window_chunks, window_time,
                   least_relay_window, served_at_once, rate_interval, site_activity, few_windows,
                   read_ahead_windows, filling_share, ordered_share, min_ordered_bytes,
                   min_sent_ahead, max_sent_ahead, waste_share, overdue_factor, overdue_floor,
                   stuck_after, max_stuck_factor, max_frame_gap, shared_endgame_delay, first_slots,
                   upload_slots, seeder_slots, sends_per_slot, shared_source_slots,
                   slot_timeout_factor, min_slot_timeout, max_slot_timeout, send_mean_parts,
                   sends_per_fair_send, slow_ratio, fast_ratio, min_slow_time, quick_ratio,
                   slow_share, contest_time, chunks_per_trial_slot, uplink_step, uplink_gain,
                   avoided_ratio, idle_link, turn_spacing, transfers_per_turn, min_turn_spacing,
                   min_transfers_per_turn, urgent_size_ratio, exclusive_time, exclusive_pause,
                   urgent_weight, similar_rank, similar_speed, speed_decay, pipelined_chunks,
                   busy_share, min_probe_period, rounds_in_period, periods_per_probe, rate_noise,
                   scale_decay, limited_rate_weight, free_rate_weight)

  // Calls `visit` with the name and the value of each field.
  void for_each(auto&& visit) {
    const std::vector<std::string> names = absl::StrSplit(kNames, ", ");
    auto name = names.begin();
    std::apply([&](auto&... value) { (visit(*name++, value), ...); }, values());
  }
};

template <typename Value>
Result<Value> parse_tuned(const std::string& text) {
  if constexpr (std::is_same_v<Value, Duration>) {
    return parse_duration(text);
  } else {
    Value value{};
    if constexpr (std::is_integral_v<Value>) {
      if (absl::SimpleAtoi(text, &value)) return value;
    } else if (absl::SimpleAtod(text, &value)) {
      return value;
    }
    return usage_error("not a number of that field's type: '", text, "'");
  }
}

std::string tuned_text(Duration value) { return absl::StrCat(value.count() / 1000, "us"); }
std::string tuned_text(auto value) { return absl::StrCat(value); }

}  // namespace

Status set_tuning(const std::string& assignment, Tuning& tuning) {
  const std::pair<std::string, std::string> parts = absl::StrSplit(assignment, '=');
  NamedTuning named{tuning};
  Status status = usage_error("peer/tuning.h has no field '", parts.first, "'");
  named.for_each([&]<typename Value>(const std::string& name, Value& value) {
    if (name != parts.first) return;
    const Result<Value> parsed = parse_tuned<Value>(parts.second);
    if (parsed) value = *parsed;
    status = parsed ? Status() : parsed.error();
  });
  tuning = static_cast<const Tuning&>(named);
  return status;
}

std::vector<std::string> changed_tuning(const Tuning& tuning) {
  const auto assignments = [](NamedTuning named) {
    std::vector<std::string> all;
    named.for_each([&](const std::string& name, auto value) {
      all.push_back(name + "=" + tuned_text(value));
    });
    return all;
  };
  std::vector<std::string> changed = assignments({tuning});
  for (const std::string& usual : assignments({})) std::erase(changed, usual);
  return changed;
}

}  // namespace p2p::sim
