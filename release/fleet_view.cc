#include "release/fleet_view.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"

namespace p2p {
namespace {

using Verdict = StageTally::Failure;

// Any sample of a larger fleet has at least this many hosts.
constexpr std::size_t kSureSample = kMaxListedCanaries;

bool has_rejected(const HostReport& report) {
  return report.is_legacy() ? report.runs == report.number : report.has_rejected;
}

// Whether the absence of this canary says nothing about the release.
bool is_excused(const HostReport& report, const CanaryStage& plan) {
  if (report.state != FollowerState::kCurrent) return !has_rejected(report);
  return report.has_stopped || report.healthy_seconds >= plan.bake_seconds;
}

std::uint16_t needed_to_recover(const StageTally& tally) {
  return static_cast<std::uint16_t>(std::min(tally.running + (tally.broken + 1) / 2, kSureSample));
}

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

HostReport as_lost(HostReport report) {
  report.state = FollowerState::kFailed;
  report.is_starting = false;
  report.why = report.has_stopped ? "its follower was stopped" : "it has stopped responding";
  return report;
}

void OwnersPoll::merge(const tracker::RolloutStatus& of_owner) {
  if (!status) status = of_owner;
  if (status->serial != of_owner.serial) status->serial = 0;
  status->followers = std::max(status->followers, of_owner.followers);
  status->taken = std::max(status->taken, of_owner.taken);
  status->ahead = std::max(status->ahead, of_owner.ahead);
  status->is_settled |= of_owner.is_settled;
}

std::string StageTally::text() const {
  std::string text = stages > 1 ? absl::StrCat("stage ", stage + 1, " of ", +stages, ": ") : "";
  if (has_failed() && failed == 0)
    return text + "it has failed on canaries that are gone or retrying";
  if (live == 0 && failed == 0 && (!is_vacant || excused > 0))
    return text + "its canaries are gone; start them, publish again, or promote it";
  if (live == 0 && failed == 0) return text + "no canary has reported yet";
  absl::StrAppend(&text, "running on ", running, " of ", hosts,
                  hosts == 1 ? " canary" : " canaries", ", failed on ", failed);
  if (failure != nullptr)
    absl::StrAppend(
        &text, ", including ", failure->name, ": ",
        failure->state == FollowerState::kFailed ? failure->why : as_lost(*failure).why);
  if (unsteady != nullptr) absl::StrAppend(&text, "; ", unsteady->name, ": ", unsteady->why);
  return text;
}

void FleetView::add_outcome(const StageOutcome& outcome) {
  if (outcome.progress() == 0 ||
      (outcomes_.size() >= kMaxKnownHosts && !outcomes_.contains(outcome.attempt)))
    return;
  StageOutcome& known = outcomes_[outcome.attempt];
  if (outcome.progress() > known.progress()) known = outcome;
}

void FleetView::add(const HostReport& report, Time now, const ReportLease& lease) {
  if (report.outcome) add_outcome(*report.outcome);
  if (report.passed != 0) add_outcome({report.passed, kFleetStage});
  if (!lease) return;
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

  const Time sent = now - std::chrono::milliseconds(lease->age_ms);
  const auto known = hosts_.find(report.host);
  if (known == hosts_.end()) {
    if (hosts_.size() < kMaxKnownHosts)
      hosts_.emplace(report.host, Host{report, sent, now, lease->is_connected, polls_});
    return;
  }
  Host& host = known->second;
  if (std::exchange(host.poll, polls_) != polls_) host.is_connected = false;
  // The connection of an earlier run may still seem open.
  if (report.sequence.first > host.report.sequence.first) host.is_connected = false;
  if (report.sequence.first >= host.report.sequence.first) host.is_connected |= lease->is_connected;
  if (report.is_legacy() ? report.since < host.report.since || report == host.report
                         : report.sequence <= host.report.sequence)
    return;
  if (report.state != host.report.state || report.since != host.report.since ||
      report.number != host.report.number)
    host.state_since = now;
  host.report = report;
  host.heard = sent;
}

void FleetView::end_poll() {
  // A host that has left a sample may well be alive.
  if (!is_whole_)
    std::erase_if(hosts_, [&](const auto& entry) { return entry.second.poll != polls_; });
  for (auto& [id, host] : hosts_) host.is_connected &= host.poll == polls_;
  ++polls_;
}

bool FleetView::is_live(const Host& host, Time now) const {
  const HostReport& report = host.report;
  if (!host.is_connected || report.has_stopped) return false;
  if (report.state == FollowerState::kFetching && !report.is_legacy())
    return now - host.heard <= kHostSilence;
  // Earlier versions renew no other report, so their connection has to do.
  return !report.outcome || now - host.heard <= kReportLease;
}

Duration FleetView::silence(const Host& host, Time now) const {
  return now - std::max(host.heard, listening_since_);
}

StageOutcome FleetView::outcome(const Release& release) const {
  const auto found = outcomes_.find(release.attempt());
  StageOutcome known = found != outcomes_.end() ? found->second : StageOutcome{release.attempt()};
  const bool is_promoted = release.canary ? known.stage >= release.canary->stages()
                                          : release.state == ReleaseState::kPromoted;
  if (is_promoted && known.stage < kFleetStage) known = {release.attempt(), kFleetStage};
  return known;
}

HostStanding FleetView::standing(const Host& host, const Release& release, Time now) const {
  const HostReport& report = host.report;
  const bool is_alive = is_live(host, now);
  if (!is_about(report, release)) return is_alive ? HostStanding::kPending : HostStanding::kGone;
  if (report.state == FollowerState::kFailed) {
    // An operator has promoted the release since, so the host is about to try again.
    const bool is_overridden = report.outcome && report.outcome->attempt != release.attempt();
    return !is_alive       ? HostStanding::kGone
           : is_overridden ? HostStanding::kPending
                           : HostStanding::kFailed;
  }
  const std::uint8_t stage = outcome(release).stage;
  const bool is_current = report.state == FollowerState::kCurrent;
  const bool is_in_stage = release.canary && report.is_canary && report.stage == stage;
  if (is_alive && !(is_in_stage && now - host.heard > kHostSilence))
    return is_current ? HostStanding::kHealthy : HostStanding::kPending;
  const bool was_at_risk = report.is_starting && stage != kRolloutComplete &&
                           (!report.outcome || report.outcome->attempt == release.attempt());
  if (silence(host, now) > kHostSilence)
    return was_at_risk ? HostStanding::kLost : HostStanding::kGone;
  return was_at_risk || is_in_stage || !(is_current || report.has_stopped) ? HostStanding::kSilent
                                                                           : HostStanding::kGone;
}

void FleetView::count(StageTally& tally, const Host& host, HostStanding standing,
                      const Release& release, Time now) const {
  const HostReport& report = host.report;
  ++tally.hosts;
  tally.missing += standing == HostStanding::kGone && !report.is_legacy();
  tally.live += standing < HostStanding::kSilent;
  tally.waiting += standing == HostStanding::kPending && report.state == FollowerState::kWaiting;
  if (standing == HostStanding::kFailed || standing == HostStanding::kLost) {
    ++tally.failed;
    tally.broken += standing == HostStanding::kLost || has_rejected(report);
    if (tally.failure == nullptr) tally.failure = &report;
  } else if (standing < HostStanding::kSilent && report.state != FollowerState::kWaiting &&
             !report.why.empty()) {
    tally.unsteady = &report;
  }
  if (standing != HostStanding::kHealthy) return;
  const std::uint32_t healthy = healthy_seconds_of(host, now);
  tally.healthy_seconds = tally.running++ == 0 ? healthy : std::min(tally.healthy_seconds, healthy);
  tally.baked += release.canary && healthy >= release.canary->bake_seconds;
}

StageTally FleetView::tally_canaries(const Release& release, Time now, Pending pending) const {
  const CanaryStage& plan = *release.canary;
  StageTally tally{std::min<std::uint8_t>(outcome(release).stage, plan.stages() - 1),
                   plan.stages()};
  StageTally earlier;
  const bool has_veterans = std::ranges::any_of(hosts_, [&](const auto& entry) {
    return is_canary_of(entry.second.report, release) && !entry.second.report.is_newcomer;
  });
  for (const auto& [id, host] : hosts_) {
    if (!is_canary_of(host.report, release)) continue;
    const HostStanding its = standing(host, release, now);
    if (host.report.is_newcomer && its != HostStanding::kPending &&
        (has_veterans || tally.stage > 0) && release.number > 1 &&
        std::ranges::count(plan.listed, id.rank()) == 0)
      continue;
    if (host.report.stage != tally.stage)
      count(earlier, host, its, release, now);
    else if (its == HostStanding::kGone && is_excused(host.report, plan))
      ++tally.excused;
    else
      count(tally, host, its, release, now);
  }
  tally.is_vacant = tally.hosts == 0;
  std::size_t drawn = tally.stage > 0 && pending == Pending::kOverdue ? 0 : plan.drawn(tally.stage);
  if (!is_whole_) drawn = std::min(drawn, kSureSample);
  tally.hosts = std::max(tally.hosts, drawn - std::min(drawn, tally.excused));
  if (is_over_a_tenth(tally.failed, tally.hosts))
    tally.verdict =
        is_over_a_tenth(tally.broken, tally.hosts) ? Verdict::kProven : Verdict::kUnproven;
  if (tally.verdict == Verdict::kProven) tally.needed = needed_to_recover(tally);

  // The hosts of earlier stages go on checking the release.
  std::size_t drawn_earlier = 0;
  for (std::uint8_t stage = 0; stage < tally.stage; ++stage) drawn_earlier += plan.drawn(stage);
  if (is_over_a_tenth(earlier.broken, std::max(earlier.hosts, drawn_earlier)))
    tally.verdict = Verdict::kProven;
  tally.failed += earlier.failed;
  tally.broken += earlier.broken;
  if (tally.failure == nullptr) tally.failure = earlier.failure;
  return tally;
}

StageTally FleetView::tally_fleet(const Release& release, Time now, Pending pending) const {
  StageTally tally{outcome(release).stage}, newcomers = tally;
  bool has_veterans = false, has_run = false;
  for (const auto& [id, host] : hosts_) {
    const HostReport& report = host.report;
    if (is_about(report, release)) {
      has_veterans |= !report.is_newcomer;
      has_run |= report.state == FollowerState::kCurrent;
    }
    const HostStanding its = standing(host, release, now);
    const bool keeps_away =
        report.state == FollowerState::kWaiting && is_about(report, release) &&
        (report.is_newcomer || report.is_forked || !report.outcome ||
         (report.outcome->stage >= kFleetStage && release.max_unavailable == 0));
    if (its != HostStanding::kGone && !keeps_away)
      count(report.is_newcomer ? newcomers : tally, host, its, release, now);
  }
  const bool is_new_fleet =
      !has_veterans && tally.hosts == 0 && (release.hosts == 0 || release.number == 1);
  if (is_new_fleet) tally = newcomers;
  if (tally.stage == kRolloutComplete) return tally;
  // Hosts that are down are not counted as healthy, but their absence condemns no release.
  const std::size_t fleet =
      is_whole_ ? release.hosts : std::min<std::size_t>(release.hosts, kSureSample);
  const bool is_replaced = pending == Pending::kReplaced && !is_new_fleet;
  if (!is_new_fleet && 2 * tally.broken > std::max(tally.hosts, fleet)) {
    tally.verdict = Verdict::kProven;
    tally.needed = needed_to_recover(tally);
  } else if ((is_replaced ? tally.failed > tally.running : 2 * tally.broken > tally.hosts) &&
             (!has_run || 2 * tally.failed > fleet)) {
    tally.verdict = Verdict::kUnproven;
  }
  return tally;
}

StageTally FleetView::tally(const Release& release, Time now, Pending pending) const {
  StageTally tally =
      release.canary ? tally_canaries(release, now, pending) : tally_fleet(release, now, pending);
  // Failed hosts keep their turns, so no other host can switch.
  if (release.max_unavailable > 0 && tally.broken >= release.max_unavailable && tally.waiting > 0 &&
      tally.verdict < Verdict::kProven && tally.stage != kRolloutComplete) {
    tally.verdict = Verdict::kProven;
    if (!release.canary) tally.needed = needed_to_recover(tally);
  }
  // It hangs on its first hosts, so no rollback may lead to it.
  if (pending == Pending::kReplaced && release.max_unavailable > 0 && !release.canary &&
      tally.running == 0 && tally.waiting > 0 && tally.hosts > tally.waiting &&
      tally.stage != kRolloutComplete)
    tally.verdict = std::max(tally.verdict, Verdict::kUnproven);
  if (tally.running < outcome(release).needed) tally.verdict = Verdict::kRecorded;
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
    const std::uint8_t stage = outcome(release).stage;
    if (stage >= kFleetStage || (release.canary && stage + 1 == release.canary->stages() &&
                                 (tally(release, now).has_passed() ||
                                  (unix_time && have_legacy_hosts_finished(release, *unix_time)))))
      release.apply(ReleaseEvent::kPassed);
  }
}

bool FleetView::has_failed(const Release& release, Time now, Pending pending) const {
  if (!release.canary && release.state != ReleaseState::kPromoted)
    return release.state == ReleaseState::kFailed;
  return tally(release, now, pending).has_failed();
}

ReleaseList FleetView::assess(ReleaseList list, Time now, std::int64_t unix_time) const {
  apply_passes(list, now, unix_time);
  // Hosts report on the newest release only.
  if (const Release* newest = list.newest(); newest != nullptr && has_failed(*newest, now))
    list.apply(newest->tag(), ReleaseEvent::kFailed);
  return list;
}

}  // namespace p2p
