#include "doctor/rollout_verdicts.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/units.h"

namespace p2p::doctor {
namespace {

std::string example_of(const std::vector<HostReport>& hosts) {
  const HostReport& host = hosts.front();
  return absl::StrCat(hosts.size() == 1 ? "" : counted(hosts.size(), "host") + ", such as ",
                      host.name, ": ",
                      host.why.empty() ? absl::StrCat("it is ", state_text(host)) : host.why);
}

}  // namespace

Findings judge_rollout(const std::string& name, const ReleaseList& releases, const FleetView& fleet,
                       Time now, std::int64_t unix_time, const std::string& halted) {
  if (releases.newest() == nullptr) return {};
  const Release& release = *releases.newest();
  const auto age_of = [&](std::int64_t time) { return std::chrono::seconds(unix_time - time); };
  std::vector<HostReport> failed, down, behind, waiting;
  std::size_t healthy = 0;
  std::int64_t moved = release.time;
  for (const auto& [id, host] : fleet.hosts()) {
    const HostReport& report = host.report;
    const HostStanding standing = fleet.standing(host, release, now);
    if (standing >= HostStanding::kTroubled && standing <= HostStanding::kEvidence)
      failed.push_back(as_failed(report));
    else if (!fleet.is_live(host, now) && !report.has_stopped)
      down.emplace_back(report).why = "it has stopped responding";
    if (standing == HostStanding::kHealthy) {
      ++healthy;
      moved = std::max(moved, report.since);
    }
    if (standing != HostStanding::kPending) continue;
    if (report.is_failing)
      failed.emplace_back(report).why = absl::StrCat("it is not healthy on release ", report.runs);
    if (report.state == FollowerState::kWaiting && is_about(report, release) && !report.is_forked)
      waiting.push_back(report);
    else if (report.is_forked || age_of(std::max(report.since, release.time)) > kRolloutStall)
      behind.push_back(report);
  }

  Findings findings;
  const std::string title = absl::StrCat("release ", release.number, " of ", name);
  const auto warn = [&](const char* cause, const std::string& message, const std::string& advice) {
    findings.push_back({"rollout", Level::kWarning, cause, name, title + message, advice});
  };
  if (!failed.empty())
    warn("follower_failed", ": a follower fails on " + example_of(failed),
         "see `p2p releases`, and the follower's log on that host");
  if (!down.empty())
    warn("follower_down", ": a follower is down on " + example_of(down),
         "start it again, or retire a host that is gone with `p2p drain HOST`");
  if (!behind.empty())
    warn("left_behind", " has not reached " + example_of(behind),
         behind.front().is_forked ? "publish a release with --start-over"
                                  : "run `p2p doctor` on that host");
  const std::chrono::seconds bake(release.canary ? release.canary->bake_seconds : 0);
  const std::string stage = release.canary ? fleet.tally(releases, now).text() : "";
  const std::string orders =
      releases.advised_rollback() ? "a fix, --rollback or --promote" : "a fix or --promote";
  const std::string advice = "repair its hosts, or run `p2p publish` with " + orders;
  if (release.state == ReleaseState::kFailed)
    warn("stuck", " has failed, and no further host installs it", advice);
  else if (!halted.empty())
    warn("stuck", " is " + halted,
         "it resumes by itself when that cause ends; or run `p2p publish` with " + orders);
  else if (release.canary && age_of(moved) > kHostSilence &&
           fleet.tally(releases, now, FleetView::Absent::kLeftOut).hosts == 0)
    warn("stuck", " has no live canary", advice);
  else if ((release.canary || !waiting.empty()) && age_of(moved) > bake + kRolloutStall)
    warn("stuck",
         absl::StrCat(" has made no progress for ", format_duration(age_of(moved)), ": ",
                      release.canary ? stage : example_of(waiting)),
         advice);
  if (findings.empty())
    findings.push_back({"rollout", Level::kOk, "", name,
                        title + (release.canary ? " is with its canaries: " + stage
                                                : " runs on " + counted(healthy, "host"))});
  return findings;
}

}  // namespace p2p::doctor
