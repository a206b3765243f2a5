#include "release/wait_rules.h"

#include <algorithm>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "base/counted.h"

namespace p2p {
namespace {

std::size_t count_up(const std::vector<HostReport>& hosts, const RolloutProgress& progress) {
  return static_cast<std::size_t>(std::ranges::count_if(
      hosts, [&](const HostReport& host) { return !progress.silent.contains(host.host); }));
}

bool were_failed_hosts_unhealthy_before(const RolloutProgress& progress) {
  if (progress.failed.empty()) return false;
  const bool is_new_fleet = progress.current == 0 && progress.failed.front().has_just_joined;
  return !is_new_fleet && std::ranges::all_of(progress.failed, &HostReport::is_newcomer);
}

// A host that has failed before the switch, as in --before, still runs the release that it had.
std::string advice_on_failed_rollback(const RolloutProgress& progress) {
  const Release& order = progress.release;
  const auto has_not_switched = [&](const HostReport& host) {
    return host.runs != order.number && host.runs != order.restores;
  };
  const auto first = std::ranges::find_if(progress.failed, has_not_switched);
  if (first == progress.failed.end())
    return "It restores an earlier release, so look for an outage; the hosts stay on it";

  const auto hosts =
      static_cast<std::size_t>(std::count_if(first, progress.failed.end(), has_not_switched));
  return absl::StrCat(counted(hosts, "host"), " could not switch back, and ", first->name,
                      " still runs ",
                      first->runs == 0 ? "what it ran" : absl::StrCat("release ", first->runs),
                      ". Such hosts retry; fix the cause that their logs name, or publish a fix");
}

}  // namespace

Result<Tolerance> Tolerance::parse(const std::string& text) {
  Tolerance tolerance;
  const bool is_valid = text.ends_with('%')
                            ? absl::SimpleAtod(text.substr(0, text.size() - 1), &tolerance.percent)
                            : absl::SimpleAtoi(text, &tolerance.hosts);
  if (is_valid && tolerance.percent >= 0 && tolerance.percent <= 100) return tolerance;
  return usage_error("--max-failed takes a number of hosts, or a percentage from 0% to 100%, not '",
                     text, "'");
}

bool Tolerance::is_exceeded(const RolloutProgress& progress) const {
  const std::size_t failed = count_up(progress.failed, progress);
  const std::size_t up = progress.current + failed + count_up(progress.pending, progress);
  return failed > hosts && static_cast<double>(100 * failed) > percent * static_cast<double>(up);
}

Time WaitOptions::deadline(Time start, const Release& release) const {
  if (timeout_seconds)
    return *timeout_seconds == 0 ? kNever : start + from_seconds(*timeout_seconds);
  return start + kDefaultRolloutTimeout +
         std::chrono::seconds(std::min<std::uint64_t>(
             release.canary ? std::uint64_t{release.canary->bake_seconds} * release.canary->stages()
                            : 0,
             UINT32_MAX));
}

bool has_ended(const RolloutProgress& progress, const Tolerance& tolerance) {
  if (progress.awaits_retry && tolerance.is_exceeded(progress)) return false;
  return progress.outcome != RolloutProgress::Outcome::kRunning;
}

WaitEnding ending_of(const RolloutProgress& progress, const Tolerance& tolerance) {
  switch (progress.outcome) {
    case RolloutProgress::Outcome::kRolledOut:
      if (tolerance.is_exceeded(progress))
        return {kHostsFailed, "hosts_failed", "is rolled out, but some hosts have failed"};
      return {kOk, "rolled_out", "is rolled out"};
    case RolloutProgress::Outcome::kFailed:
      return {kRolloutFailed, "failed", "has failed"};
    case RolloutProgress::Outcome::kSuperseded:
      return {kSuperseded, "superseded", "was superseded by a later release"};
    case RolloutProgress::Outcome::kRunning:
      break;
  }
  return {kTimedOut, "timed_out", "is not rolled out after --timeout, and its rollout continues"};
}

std::vector<HostReport> late_hosts(const RolloutProgress& progress) {
  if (progress.outcome != RolloutProgress::Outcome::kRunning) return {};
  std::vector<HostReport> late = progress.pending;
  // In the canary stage the other hosts are meant to wait.
  if (progress.bake_seconds)
    std::erase_if(late,
                  [](const HostReport& host) { return host.state == FollowerState::kWaiting; });
  return late;
}

std::string closing_text(const std::string& name, const RolloutProgress& progress,
                         const Tolerance& tolerance) {
  const WaitEnding ending = ending_of(progress, tolerance);
  std::string text =
      absl::StrCat("release ", progress.release.number, " of ", name, " ", ending.text, ": ",
                   progress.text.empty() ? "no reports could be read" : progress.text);
  if (!progress.down.empty())
    absl::StrAppend(&text, "; ", progress.down.size(), " more stopped or down, such as ",
                    progress.down.front().name);
  if (ending.code == kHostsFailed)
    absl::StrAppend(&text, ". Repair those hosts, or accept them with --max-failed ",
                    count_up(progress.failed, progress));
  if (ending.code == kRolloutFailed && progress.release.state == ReleaseState::kPromoted &&
      progress.current >= progress.failed.size())
    absl::StrAppend(&text, ". It stays promoted, because at least half of the hosts are healthy");
  if (std::ranges::any_of(progress.failed, &HostReport::is_forked))
    absl::StrAppend(&text, ". To end the fork, publish a release with --start-over");
  else if (ending.code == kRolloutFailed && were_failed_hosts_unhealthy_before(progress))
    absl::StrAppend(
        &text, ". The failed hosts were not healthy before it either",
        progress.release.restores != 0 || progress.release.state != ReleaseState::kPromoted
            ? ""
            : ", so it stays promoted; unless they recover, publish a fix or roll back");
  else if (ending.code == kRolloutFailed && progress.release.restores != 0)
    absl::StrAppend(&text, ". ", advice_on_failed_rollback(progress));
  else if (ending.code == kRolloutFailed && progress.last_good != 0)
    absl::StrAppend(&text, ". Publish a fix, or roll all hosts back to release ",
                    progress.last_good, " with `p2p publish ", name, " --rollback ",
                    progress.last_good, "` and the same key and tracker flags");
  return text;
}

}  // namespace p2p
