#include "release/fleet_view.h"

#include <algorithm>

#include "absl/strings/str_cat.h"

namespace p2p {
namespace {

bool is_canary_of(const HostReport& report, const Release& release) {
  if (!is_about(report, release)) return false;
  if (!report.is_legacy()) return report.is_canary;
  const CanaryStage& stage = *release.canary;
  return report.state != FollowerState::kWaiting &&
         stage.includes(report.host, release.content, stage.zone);
}

// A follower of 95243c0 sends no sign of life, so its report can only be watched for the bake time.
std::uint32_t healthy_seconds_of(const FleetView::Host& host, Time now) {
  if (!host.report.is_legacy()) return host.report.healthy_seconds;
  return static_cast<std::uint32_t>(to_seconds(now - host.state_since));
}

}  // namespace

bool is_about(const HostReport& report, const Release& release) {
  return report.number == release.number && (report.is_legacy() || report.release == release.tag());
}

std::string CanaryTally::text() const {
  if (reported == 0 && failed == 0) return "no canary has reported yet";
  std::string text = absl::StrCat("running on ", running, " of ", canaries,
                                  canaries == 1 ? " canary" : " canaries", ", failed on ", failed);
  if (failure != nullptr) absl::StrAppend(&text, ", including ", failure->name, ": ", failure->why);
  if (unsteady != nullptr) absl::StrAppend(&text, "; ", unsteady->name, ": ", unsteady->why);
  return text;
}

void FleetView::add(const HostReport& report, Time now) {
  // A follower that changed its version has left a report under its other id.
  const HostId legacy_id{report.host.key, 0};
  if (report.is_legacy()) {
    const auto next = hosts_.upper_bound(legacy_id);
    if (next != hosts_.end() && next->first.key == legacy_id.key &&
        next->second.report.since >= report.since)
      return;
  } else if (const auto old = hosts_.find(legacy_id);
             old != hosts_.end() && old->second.report.since <= report.since) {
    hosts_.erase(old);
  }

  const auto known = hosts_.find(report.host);
  if (known == hosts_.end()) {
    if (hosts_.size() < kMaxKnownHosts) hosts_.emplace(report.host, Host{report, now, now});
    return;
  }
  Host& host = known->second;
  if (report.is_legacy() ? report.since < host.report.since || report == host.report
                         : report.sequence <= host.report.sequence)
    return;
  if (report.state != host.report.state || report.since != host.report.since ||
      report.number != host.report.number)
    host.state_since = now;
  host.report = report;
  host.heard = now;
}

CanaryTally FleetView::tally(const Release& release, Time now) const {
  CanaryTally tally;
  for (const auto& [id, host] : hosts_) {
    if (!is_canary_of(host.report, release)) continue;
    ++tally.reported;
    if (host.report.state != FollowerState::kFailed && !host.report.why.empty())
      tally.unsteady = &host.report;
    if (host.report.state == FollowerState::kFailed) {
      ++tally.failed;
      if (tally.failure == nullptr) tally.failure = &host.report;
    } else if (host.report.state == FollowerState::kCurrent) {
      const std::uint32_t healthy = healthy_seconds_of(host, now);
      tally.healthy_seconds =
          tally.running++ == 0 ? healthy : std::min(tally.healthy_seconds, healthy);
      tally.baked += healthy >= release.canary->bake_seconds;
    }
  }
  std::size_t drawn = release.canary->canaries;
  if (scope_ == Scope::kCanaries) drawn = std::min(drawn, kMaxListedCanaries);
  tally.canaries = std::max(tally.reported, drawn);
  return tally;
}

// Followers of 95243c0 do not say that a stage has passed. It has, if nearly all hosts run the
// release and the bake time is over by the wall clock.
bool FleetView::have_legacy_hosts_finished(const Release& release, std::int64_t unix_time) const {
  std::size_t all = 0, current = 0;
  for (const auto& [id, host] : hosts_) {
    if (!is_about(host.report, release)) continue;
    if (host.report.is_canary) return false;
    ++all;
    current += host.report.is_legacy() && host.report.state == FollowerState::kCurrent;
  }
  return (release.canary->canaries == 0 || release.canary->needs_volunteer()) && all > 0 &&
         !is_over_a_tenth(all - current, all) &&
         unix_time - release.time >= release.canary->bake_seconds;
}

void FleetView::apply_passes(ReleaseList& list, Time now,
                             std::optional<std::int64_t> unix_time) const {
  for (Release& release : list.releases) {
    if (next_state(release.state, ReleaseEvent::kPassed) == release.state) continue;
    const ReleaseTag tag = release.tag();
    const bool is_known = std::ranges::any_of(
        hosts_, [&](const auto& entry) { return entry.second.report.passed == tag; });
    if (is_known ||
        (release.canary && (tally(release, now).has_passed() ||
                            (unix_time && have_legacy_hosts_finished(release, *unix_time)))))
      release.apply(ReleaseEvent::kPassed);
  }
}

bool FleetView::has_failed(const Release& release, Time now, bool is_latest_record) const {
  if (release.canary) return tally(release, now).has_failed();
  if (release.state != ReleaseState::kPromoted) return release.state == ReleaseState::kFailed;
  std::size_t failed = 0, others = 0;
  for (const auto& [id, host] : hosts_) {
    const HostReport& report = host.report;
    if (!is_about(report, release)) continue;
    const bool has_rejected =
        report.is_legacy() ? report.runs == report.number : report.has_rejected;
    if (report.state == FollowerState::kFailed && (has_rejected || is_latest_record))
      ++failed;
    else if (report.state != FollowerState::kWaiting)
      others +=
          report.state == FollowerState::kCurrent || !(is_latest_record || report.has_stopped);
  }
  return failed > others;
}

ReleaseList FleetView::assess(ReleaseList list, Time now, std::int64_t unix_time) const {
  apply_passes(list, now, unix_time);
  // Hosts report on the newest release only.
  if (const Release* newest = list.newest(); newest != nullptr && has_failed(*newest, now))
    list.apply(newest->tag(), ReleaseEvent::kFailed);
  return list;
}

}  // namespace p2p
