#include "tools/lab/sim/tuning_flags.h"

#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "tools/lab/sim/scenario.h"

namespace p2p::sim {
namespace {

using peer::Tuning;

struct TuningField {
  std::string_view name;
  std::variant<int Tuning::*, std::uint32_t Tuning::*, std::uint64_t Tuning::*, double Tuning::*,
               Duration Tuning::*>
      member;
};

#define P2P_TUNED(name) \
  TuningField { #name, &Tuning::name }
constexpr std::array kTuningFields{P2P_TUNED(degree),
                                   P2P_TUNED(max_neighbours),
                                   P2P_TUNED(far_degree),
                                   P2P_TUNED(max_dialing),
                                   P2P_TUNED(max_addresses),
                                   P2P_TUNED(few_whole),
                                   P2P_TUNED(few_useful),
                                   P2P_TUNED(search_time),
                                   P2P_TUNED(keep_alive),
                                   P2P_TUNED(silence),
                                   P2P_TUNED(tell_interval),
                                   P2P_TUNED(first_window_chunks),
                                   P2P_TUNED(min_window_chunks),
                                   P2P_TUNED(window_time),
                                   P2P_TUNED(least_relay_window),
                                   P2P_TUNED(served_at_once),
                                   P2P_TUNED(rate_interval),
                                   P2P_TUNED(site_activity),
                                   P2P_TUNED(few_windows),
                                   P2P_TUNED(read_ahead_windows),
                                   P2P_TUNED(filling_share),
                                   P2P_TUNED(ordered_share),
                                   P2P_TUNED(min_ordered_bytes),
                                   P2P_TUNED(min_sent_ahead),
                                   P2P_TUNED(max_sent_ahead),
                                   P2P_TUNED(waste_share),
                                   P2P_TUNED(overdue_factor),
                                   P2P_TUNED(overdue_floor),
                                   P2P_TUNED(stuck_after),
                                   P2P_TUNED(max_stuck_factor),
                                   P2P_TUNED(max_frame_gap),
                                   P2P_TUNED(shared_endgame_delay),
                                   P2P_TUNED(first_slots),
                                   P2P_TUNED(upload_slots),
                                   P2P_TUNED(seeder_slots),
                                   P2P_TUNED(sends_per_slot),
                                   P2P_TUNED(shared_source_slots),
                                   P2P_TUNED(slot_timeout_factor),
                                   P2P_TUNED(min_slot_timeout),
                                   P2P_TUNED(max_slot_timeout),
                                   P2P_TUNED(send_mean_parts),
                                   P2P_TUNED(sends_per_fair_send),
                                   P2P_TUNED(idle_link),
                                   P2P_TUNED(turn_spacing),
                                   P2P_TUNED(transfers_per_turn),
                                   P2P_TUNED(min_turn_spacing),
                                   P2P_TUNED(min_transfers_per_turn),
                                   P2P_TUNED(urgent_size_ratio),
                                   P2P_TUNED(exclusive_time),
                                   P2P_TUNED(exclusive_pause),
                                   P2P_TUNED(urgent_weight),
                                   P2P_TUNED(similar_rank),
                                   P2P_TUNED(similar_speed),
                                   P2P_TUNED(speed_decay),
                                   P2P_TUNED(pipelined_chunks),
                                   P2P_TUNED(busy_share),
                                   P2P_TUNED(min_probe_period),
                                   P2P_TUNED(rounds_in_period),
                                   P2P_TUNED(periods_per_probe),
                                   P2P_TUNED(rate_noise),
                                   P2P_TUNED(scale_decay),
                                   P2P_TUNED(limited_rate_weight),
                                   P2P_TUNED(free_rate_weight)};
#undef P2P_TUNED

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
  const auto* const field = std::ranges::find(kTuningFields, parts.first, &TuningField::name);
  if (field == kTuningFields.end())
    return usage_error("peer/tuning.h has no field '", parts.first, "'");

  return std::visit(
      [&]<typename Value>(Value Tuning::*member) -> Status {
        P2P_ASSIGN(tuning.*member, parse_tuned<Value>(parts.second));
        return {};
      },
      field->member);
}

std::vector<std::string> changed_tuning(const Tuning& tuning) {
  std::vector<std::string> changed;
  for (const TuningField& field : kTuningFields)
    std::visit(
        [&](auto member) {
          if (tuning.*member != peer::kDefaultTuning.*member)
            changed.push_back(
                absl::StrCat(std::string(field.name), "=", tuned_text(tuning.*member)));
        },
        field.member);
  return changed;
}

}  // namespace p2p::sim
