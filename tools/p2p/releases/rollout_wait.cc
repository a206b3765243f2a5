#include "tools/p2p/releases/rollout_wait.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/exit_code.h"
#include "net/log.h"
#include "net/loop.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/json_output.h"

namespace p2p::cli {
namespace {

// CI systems end a job that prints nothing for long.
constexpr Duration kProgressRepeat = std::chrono::seconds(30);
constexpr std::size_t kMaxNamedHosts = 20;

// The last report of a host that is down says nothing about it now.
const char* present_state(const HostReport& host, const RolloutProgress& progress) {
  const bool is_down = progress.silent.contains(host.host) && !host.has_stopped;
  return is_down && host.state != FollowerState::kFailed ? "down" : state_text(host);
}

nlohmann::json hosts_json(const std::vector<HostReport>& hosts, const RolloutProgress& progress) {
  nlohmann::json list = nlohmann::json::array();
  for (const HostReport& host : hosts)
    list.push_back({{"host", host.name},
                    {"state", present_state(host, progress)},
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

void name_hosts(const std::vector<HostReport>& hosts, const RolloutProgress& progress) {
  for (std::size_t i = 0; i < std::min(hosts.size(), kMaxNamedHosts); ++i) {
    const HostReport& host = hosts[i];
    net::log_warn(host.state == FollowerState::kFailed
                      ? absl::StrCat(host.name, " failed: ", host.why)
                      : absl::StrCat(host.name, " is ", present_state(host, progress),
                                     host.why.empty() ? "" : ": ", host.why));
    for (const absl::string_view line : absl::StrSplit(host.output, '\n', absl::SkipWhitespace()))
      net::log_warn(host.name, "> ", line);
  }
  if (hosts.size() > kMaxNamedHosts)
    net::log_warn("and ", hosts.size() - kMaxNamedHosts, " more; --json lists all");
}

}  // namespace

void add_wait_options(CommandSpec& command, WaitOptions& options) {
  add_own_option(command, "--wait", &options.wait,
                 "Wait for the rollout to end. Exit codes: 0: rolled out; 10: failed; 11: timed "
                 "out; 12: superseded by a later release; 13: rolled out, but some hosts failed")
      ->group(FlagGroup::kRollout)
      ->frequent();
  add_own_option(command, "--timeout", &options.timeout_seconds,
                 "Time limit of --wait; 20m plus the bake time by default, 0 waits forever")
      ->time(seconds_from(0))
      ->group(FlagGroup::kRollout);
  add_own_option(command, "--max-failed N|PERCENT", &options.max_failed,
                 "Let --wait succeed although this many hosts, or this percentage of those that "
                 "are up, have failed; 0 by default")
      ->group(FlagGroup::kRollout);
}

Result<Tolerance> read_tolerance(const WaitOptions& options) {
  if (!options.wait) warn_of_no_effect("--max-failed", "without --wait");
  return Tolerance::parse(options.max_failed);
}

int time_out(const std::string& message) {
  print_json_error(kTimedOut, message);
  net::log_error(message);
  return kTimedOut;
}

void warn_of_root_only(std::vector<HostReport> hosts) {
  if (hosts.empty()) return;
  for (HostReport& host : hosts) host.why.clear();
  net::log_warn("only root can read some files of the current release on ", names_text(hosts),
                ". If your service runs as another user, run `chown USER FOLDER` there for the "
                "folder of --into, `chown -R USER FOLDER/shared` if that exists, and restart the "
                "follower");
}

RolloutDisplay::RolloutDisplay(std::string name, const Release& release, bool json,
                               Tolerance tolerance)
    : name_(std::move(name)), json_(json), tolerance_(tolerance) {
  last_.release = release;
}

void RolloutDisplay::show(const RolloutProgress& progress) {
  const Time now = net::Loop::now();
  const bool is_news = progress.text != last_.text || now >= repeat_at_;
  const bool has_passed = last_.release.canary && progress.release.state == ReleaseState::kPromoted;
  last_ = progress;
  for (std::vector<HostReport>* hosts :
       {&last_.failed, &last_.pending, &last_.down, &last_.root_only})
    std::ranges::sort(*hosts, {}, &HostReport::name);
  if (has_passed)
    net::log_info("release ", last_.release.number, " of ", name_, " has passed its canary stage");
  if (!is_news || has_ended(progress, tolerance_)) return;
  repeat_at_ = now + kProgressRepeat;
  if (json_) return print_json_event(progress_event("progress", progress));
  std::string text = progress.text;
  if (progress.bake_seconds && progress.current > 0)
    absl::StrAppend(&text, "; healthy for ", progress.healthy_seconds, " of ",
                    *progress.bake_seconds, " s");
  net::log_info(text);
}

int RolloutDisplay::finish() {
  const WaitEnding ending = ending_of(last_, tolerance_);
  if (json_) {
    nlohmann::json event = progress_event("done", last_);
    event.update({{"outcome", ending.key},
                  {"exit_code", static_cast<int>(ending.code)},
                  {"failed_hosts", hosts_json(last_.failed, last_)},
                  {"pending_hosts", hosts_json(last_.pending, last_)},
                  {"down_hosts", hosts_json(last_.down, last_)},
                  {"root_only_hosts", hosts_json(last_.root_only, last_)}});
    if (ending.code != kOk) event["cause"] = json_cause(ending.code);
    print_json_event(event);
  }
  name_hosts(last_.failed, last_);
  name_hosts(late_hosts(last_), last_);
  warn_of_root_only(last_.root_only);
  const std::string text = closing_text(name_, last_, tolerance_);
  ending.code == kOk ? net::log_info(text) : net::log_error(text);
  return ending.code;
}

}  // namespace p2p::cli
