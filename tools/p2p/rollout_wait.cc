#include "tools/p2p/rollout_wait.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/exit_code.h"
#include "net/log.h"
#include "net/loop.h"
#include "tools/p2p/json_output.h"

namespace p2p::cli {
namespace {

using RolloutOutcome = RolloutProgress::Outcome;

// CI systems end a job that prints nothing for long.
constexpr Duration kProgressRepeat = std::chrono::seconds(30);
constexpr std::size_t kMaxNamedHosts = 20;

struct Ending {
  ExitCode code;
  const char* key;
  const char* text;
};

Ending ending_of(RolloutOutcome outcome) {
  switch (outcome) {
    case RolloutOutcome::kRolledOut:
      return {kOk, "rolled_out", "is rolled out"};
    case RolloutOutcome::kFailed:
      return {kRolloutFailed, "failed", "has failed"};
    case RolloutOutcome::kSuperseded:
      return {kSuperseded, "superseded", "was superseded by a later release"};
    case RolloutOutcome::kRunning:
      break;
  }
  return {kTimedOut, "timed_out", "is not rolled out after --timeout, and its rollout continues"};
}

nlohmann::json hosts_json(const std::vector<HostReport>& hosts) {
  nlohmann::json list = nlohmann::json::array();
  for (const HostReport& host : hosts)
    list.push_back({{"host", host.name},
                    {"state", state_text(host)},
                    {"why", host.state == FollowerState::kWaiting ? "" : host.why},
                    {"output", host.output}});
  return list;
}

nlohmann::json progress_event(const char* event, const RolloutProgress& progress) {
  nlohmann::json json = {{"event", event},
                         {"release", progress.release.number},
                         {"state", text_of(progress.release.state)},
                         {"current", progress.current},
                         {"failed", progress.failed.size()},
                         {"pending", progress.pending.size()},
                         {"down", progress.down.size()},
                         {"halted", progress.halted}};
  if (progress.bake_seconds)
    json.update({{"bake_seconds", *progress.bake_seconds},
                 {"healthy_seconds", progress.healthy_seconds},
                 {"stage", progress.stage},
                 {"stages", progress.stages}});
  return json;
}

void name_hosts(const std::vector<HostReport>& hosts) {
  for (std::size_t i = 0; i < std::min(hosts.size(), kMaxNamedHosts); ++i) {
    const HostReport& host = hosts[i];
    net::log_warn(host.state == FollowerState::kFailed
                      ? absl::StrCat(host.name, " failed: ", host.why)
                      : absl::StrCat(host.name, " is ", state_text(host),
                                     host.why.empty() ? "" : ": ", host.why));
    for (const absl::string_view line : absl::StrSplit(host.output, '\n', absl::SkipWhitespace()))
      net::log_warn(absl::StrCat(host.name, "> ", line));
  }
  if (hosts.size() > kMaxNamedHosts)
    net::log_warn(absl::StrCat("and ", hosts.size() - kMaxNamedHosts, " more; --json lists all"));
}

}  // namespace

Time WaitOptions::deadline(Time start, const Release& release) const {
  if (timeout_seconds)
    return *timeout_seconds == 0 ? kNever : start + from_seconds(*timeout_seconds);
  return start + kDefaultRolloutTimeout +
         std::chrono::seconds(std::min<std::uint64_t>(
             release.canary ? std::uint64_t{release.canary->bake_seconds} * release.canary->stages()
                            : 0,
             UINT32_MAX));
}

void add_wait_options(CommandSpec& command, WaitOptions& options, const std::string& prefix) {
  command
      .add_flag("--wait", options.wait,
                "Wait for the rollout to end. Exit codes: 0: rolled out; 10: failed; 11: timed "
                "out; 12: superseded by a later release")
      ->envname(prefix + "WAIT")
      ->group(FlagGroup::kRollout)
      ->frequent();
  command
      .add_option("--timeout", options.timeout_seconds,
                  "Time limit of --wait; 20m plus the bake time by default, 0 waits forever")
      ->envname(prefix + "TIMEOUT")
      ->transform(seconds_from(0))
      ->type_name("TIME")
      ->group(FlagGroup::kRollout);
}

int time_out(const std::string& message) {
  print_json_error(kTimedOut, message);
  net::log_error(message);
  return kTimedOut;
}

RolloutDisplay::RolloutDisplay(std::string name, const Release& release, bool json)
    : name_(std::move(name)), json_(json) {
  last_.release = release;
}

std::string RolloutDisplay::title() const {
  return absl::StrCat("release ", last_.release.number, " of ", name_);
}

void RolloutDisplay::show(const RolloutProgress& progress) {
  const Time now = net::Loop::now();
  const bool is_news = progress.text != last_.text || now >= repeat_at_;
  const bool has_passed = last_.release.canary && progress.release.state == ReleaseState::kPromoted;
  last_ = progress;
  for (std::vector<HostReport>* hosts : {&last_.failed, &last_.pending, &last_.down})
    std::ranges::sort(*hosts, {}, &HostReport::name);
  if (has_passed) net::log_info(title() + " has passed its canary stage");
  if (!is_news || progress.outcome != RolloutOutcome::kRunning) return;
  repeat_at_ = now + kProgressRepeat;
  if (json_) return print_json_event(progress_event("progress", progress));
  std::string text = progress.text;
  if (progress.bake_seconds && progress.current > 0)
    absl::StrAppend(&text, "; healthy for ", progress.healthy_seconds, " of ",
                    *progress.bake_seconds, " s");
  net::log_info(text);
}

int RolloutDisplay::finish() {
  const Ending ending = ending_of(last_.outcome);
  if (json_) {
    nlohmann::json event = progress_event("done", last_);
    event.update({{"outcome", ending.key},
                  {"exit_code", static_cast<int>(ending.code)},
                  {"failed_hosts", hosts_json(last_.failed)},
                  {"pending_hosts", hosts_json(last_.pending)},
                  {"down_hosts", hosts_json(last_.down)}});
    if (ending.code != kOk) event["cause"] = json_cause(ending.code);
    print_json_event(event);
  }
  name_hosts(last_.failed);
  if (ending.code == kTimedOut) {
    // In the canary stage the other hosts are meant to wait.
    std::vector<HostReport> late = last_.pending;
    if (last_.bake_seconds)
      std::erase_if(late,
                    [](const HostReport& host) { return host.state == FollowerState::kWaiting; });
    name_hosts(late);
  }
  std::string text = absl::StrCat(title(), " ", ending.text, ": ",
                                  last_.text.empty() ? "no reports could be read" : last_.text);
  if (!last_.down.empty())
    absl::StrAppend(&text, "; ", last_.down.size(), " more stopped or down, such as ",
                    last_.down.front().name);
  if (ending.code == kRolloutFailed && last_.release.state == ReleaseState::kPromoted &&
      last_.current >= last_.failed.size())
    absl::StrAppend(&text, ". It stays promoted, because at least half of the hosts are healthy");
  if (std::ranges::any_of(last_.failed, &HostReport::is_forked))
    absl::StrAppend(&text, ". To end the fork, publish a release with --start-over");
  else if (ending.code == kRolloutFailed && !last_.failed.empty() &&
           (last_.current > 0 || !last_.failed.front().has_just_joined) &&
           std::ranges::all_of(last_.failed, &HostReport::is_newcomer))
    absl::StrAppend(&text, ". The failed hosts were not healthy before it either");
  else if (ending.code == kRolloutFailed && last_.release.restores != 0)
    absl::StrAppend(
        &text, ". It restores an earlier release, so look for an outage; the hosts stay on it");
  else if (ending.code == kRolloutFailed && last_.last_good != 0)
    absl::StrAppend(&text, ". Publish a fix, or roll all hosts back to release ", last_.last_good,
                    " with `p2p publish ", name_, " --rollback ", last_.last_good,
                    "` and the same key and tracker flags");
  ending.code == kOk ? net::log_info(text) : net::log_error(text);
  return ending.code;
}

}  // namespace p2p::cli
