#include "tools/p2p/releases/rollout_plan.h"

#include "absl/strings/numbers.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"

namespace p2p::cli {
namespace {

// 0 unless the text is a percentage from 0.1% to 100%.
std::uint16_t permille_of(const std::string& text) {
  double percent = 0;
  const bool is_valid = text.ends_with('%') &&
                        absl::SimpleAtod(text.substr(0, text.size() - 1), &percent) &&
                        percent >= 0.1 && percent <= 100;
  return is_valid ? static_cast<std::uint16_t>(10 * percent) : 0;
}

// "5%" or a zone, and then rising percentages.
Status plan_stages(const std::string& text, ListChange& change) {
  std::vector<std::string> stages = {text};
  // The name of a zone may contain commas. A list in the configuration file arrives with spaces.
  const std::string list = absl::StrReplaceAll(text, {{", ", ","}, {" ", ","}});
  if (list.ends_with('%') || list.find("%,") != std::string::npos)
    stages = absl::StrSplit(list, ',');
  if (stages.size() > kMaxCanaryStages)
    return usage_error("--canary: ", stages.size(), " stages, above the limit of ",
                       +kMaxCanaryStages);
  CanaryStage& first = change.release.canary.emplace();
  std::uint16_t before = 0;
  for (const std::string& stage : stages) {
    const bool is_first = &stage == &stages.front();
    if (stage.find_first_not_of("0123456789.,") == std::string::npos)
      return usage_error(
          "--canary takes a percentage like 30%, several like 5%,25%, or a zone, not '", text, "'");
    if (is_first && !stage.ends_with('%')) {
      P2P_ASSIGN(first.zone, parse_zone(stage));
      continue;
    }
    const std::uint16_t permille = permille_of(stage);
    if (permille == 0)
      return usage_error(
          "--canary takes a percentage from 0.1% to 100%, or a zone as its first stage, not '" +
          stage + "'");
    if (permille <= std::exchange(before, permille))
      return usage_error(
          "--canary: each stage includes the earlier ones, so the percentages must rise, "
          "as in 5%,25%,50%");
    (is_first ? first.permille : change.wave_permilles.emplace_back()) = permille;
  }
  return {};
}

}  // namespace

void add_rollout_options(CommandSpec& command, RolloutOptions& options) {
  add_flag_option(command, "--canary PERCENT|ZONE", options.canary,
                  "Release to canaries first: a percentage of the hosts, like 5%, or a zone; "
                  "5%,25%,50% gives several stages. The next hosts "
                  "follow when 90% of a stage are healthy; the rollout stops if more than 10% fail")
      ->formerly("--first")
      ->group(FlagGroup::kRollout)
      ->frequent();
  add_flag_option(
      command, "--bake-time", options.bake_seconds,
      "How long the canaries of each stage must be healthy before the next hosts follow")
      ->time(seconds_from(0))
      ->show_default()
      ->formerly("--well-for")
      ->group(FlagGroup::kRollout);
  add_own_option(command, "--max-unavailable N|PERCENT", &options.max_unavailable,
                 "At most this many hosts, or this percentage, are between their switch and being "
                 "healthy. The rollout stops if so many fail")
      ->group(FlagGroup::kRollout);
}

Status plan_rollout(const RolloutOptions& options, ListChange& change) {
  if (options.canary) {
    P2P_TRY(plan_stages(*options.canary, change));
    change.release.canary->bake_seconds = static_cast<std::uint32_t>(options.bake_seconds);
  }
  if (!options.max_unavailable) return {};
  const std::string& text = *options.max_unavailable;
  change.unavailable_permille = permille_of(text);
  if (change.unavailable_permille > 0 || (absl::SimpleAtoi(text, &change.release.max_unavailable) &&
                                          change.release.max_unavailable > 0))
    return {};
  return usage_error(
      "--max-unavailable takes a number of hosts from 1, or a percentage from 0.1% to 100%, not '" +
      text + "'");
}

}  // namespace p2p::cli
